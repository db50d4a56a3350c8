//! Parses the statements of a template.

mod expression;

use std::{collections::BTreeSet, rc::Rc};

use crate::{
    ast::{Argument, Body, Expr, Load, Loop, Macro, Statement, Target},
    error::{Result, fail, unsupported},
    lexer::{self, Token},
    syntax::{Origin, Syntax},
    value::Value,
};

/// The deepest nesting of statements and expressions. Each operator of a chain counts as one level,
/// a block as two, and a pair of brackets as four.
pub(crate) const NESTING_MAX: usize = 150;

pub(crate) struct Template {
    pub(crate) body: Body,
    pub(crate) syntax: Syntax,
    /// The line breaks at the end of its source.
    pub(crate) trailing_newlines: usize,
    /// All of its blocks, at any depth.
    pub(crate) blocks: Vec<Rc<Macro>>,
}

struct Parser {
    /// In reverse order, so that the last is the next. [`Token::End`] is never taken.
    tokens: Vec<(Token, usize)>,
    depth: usize,
    blocks: Vec<Rc<Macro>>,
    names: Names,
}

/// The names so far of a template, a loop, a macro or another block with names of its own.
#[derive(Default)]
struct Names {
    /// Those that it reads or sets itself.
    own: BTreeSet<String>,
    /// Those of the blocks within it.
    inner: BTreeSet<String>,
    /// Those that an inner block has used before it first sets them.
    late: Vec<String>,
    /// How many `if` tags are open.
    branches: usize,
}

impl Names {
    fn has(&self, name: &str) -> bool {
        self.own.contains(name) || self.inner.contains(name)
    }

    fn set(&mut self, target: &Target) {
        match target {
            Target::Name(name) => {
                if self.own.insert(name.clone()) && self.branches == 0 && self.inner.contains(name)
                {
                    self.late.push(name.clone());
                }
            }
            Target::Tuple(all) => all.iter().for_each(|it| self.set(it)),
            Target::Field(..) => {}
        }
    }

    fn declare(&self, body: &mut Body) {
        body.splice(..0, self.late.iter().map(|it| (Statement::Declare(it.clone()), 0)));
    }
}

pub(crate) fn trailing_newlines(text: &str) -> usize {
    text.len() - text.trim_end_matches('\n').len()
}

pub(crate) fn template(source: &str, origin: Origin) -> Result<Template> {
    let (syntax, source) = Syntax::of(source, origin)?;
    with_syntax(source, syntax)
}

/// Parses a file that another includes. It has the syntax of that one, and no header.
pub(crate) fn with_syntax(source: &str, syntax: Syntax) -> Result<Template> {
    let mut parser = Parser::new(lexer::template(source, &syntax)?);
    let (mut body, _) = parser.body(&[]).map_err(|it| it.at(parser.line()))?;
    parser.names.declare(&mut body);
    let trailing_newlines = trailing_newlines(source);
    Ok(Template { body, syntax, trailing_newlines, blocks: parser.blocks })
}

pub(crate) fn bare(source: &str) -> Result<Expr> {
    let mut parser = Parser::new(lexer::expression(source)?);
    let expr = parser.expression()?;
    parser.expect(&Token::End).map(|()| expr)
}

impl Parser {
    fn new(mut tokens: Vec<(Token, usize)>) -> Self {
        tokens.reverse();
        Self { tokens, depth: 0, blocks: Vec::new(), names: Names::default() }
    }

    fn peek_at(&self, offset: usize) -> &Token {
        self.tokens.iter().rev().nth(offset).map_or(&Token::End, |it| &it.0)
    }

    fn peek(&self) -> &Token {
        self.peek_at(0)
    }

    fn line(&self) -> usize {
        self.tokens.last().map_or(1, |it| it.1)
    }

    fn next(&mut self) -> Token {
        self.tokens.pop_if(|it| it.0 != Token::End).map_or(Token::End, |it| it.0)
    }

    /// Whether an operator or a keyword comes next.
    fn sees(&self, word: &str) -> bool {
        match self.peek() {
            Token::Name(name) => name == word,
            Token::Operator(operator) => *operator == word,
            _ => false,
        }
    }

    fn take(&mut self, word: &str) -> bool {
        let is_next = self.sees(word);
        if is_next {
            self.next();
        }
        is_next
    }

    fn unexpected<T>(&self, expected: &str) -> Result<T> {
        let found = match self.peek() {
            Token::Name(name) => name,
            Token::Operator(operator) => *operator,
            Token::Close => "the end of the tag",
            Token::End => "the end",
            _ => "a value",
        };
        fail(format!("expected {expected}, found {found}"))
    }

    fn require(&mut self, word: &str) -> Result<()> {
        if self.take(word) { Ok(()) } else { self.unexpected(word) }
    }

    fn expect(&mut self, end: &Token) -> Result<()> {
        if self.peek() != end {
            return self.unexpected("the end of the tag");
        }
        self.next();
        Ok(())
    }

    fn name(&mut self) -> Result<String> {
        let Token::Name(name) = self.peek().clone() else { return self.unexpected("a name") };
        self.next();
        Ok(name)
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > NESTING_MAX { fail("it is nested too deeply") } else { Ok(()) }
    }

    /// Parses something further down. This needs more of the stack than a chain does.
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let depth = self.depth;
        self.depth += 1;
        let parsed = self.descend().and_then(|()| parse(self));
        self.depth = depth;
        parsed
    }

    /// The statements up to one of these tags, and its name.
    fn body(&mut self, ends: &[&str]) -> Result<(Body, String)> {
        let mut body = Body::new();
        loop {
            let line = self.line();
            let statement = match self.next() {
                Token::Text(text) => Statement::Text(text.into()),
                Token::Print => {
                    let expr = self.tuple(true)?;
                    self.expect(&Token::Close).map(|()| Statement::Print(expr))?
                }
                Token::Tag => match self.name()? {
                    name if ends.contains(&&*name) => return Ok((body, name)),
                    name => {
                        let statement = self.nested(|it| it.statement(&name))?;
                        self.expect(&Token::Close).map(|()| statement)?
                    }
                },
                _ if ends.is_empty() => return Ok((body, String::new())),
                _ => return fail(format!("{} is missing", ends[0])),
            };
            body.push((statement, line));
        }
    }

    /// The end of a tag, and the statements up to one of these tags.
    fn block(&mut self, ends: &[&str]) -> Result<(Body, String)> {
        self.take(":");
        self.expect(&Token::Close)?;
        self.body(ends)
    }

    /// The same for a block with names of its own.
    fn scope(&mut self, ends: &[&str]) -> Result<(Body, String, Names)> {
        let outer = std::mem::take(&mut self.names);
        let (mut body, end) = self.block(ends)?;
        let names = std::mem::replace(&mut self.names, outer);
        self.names.inner.extend(names.own.iter().chain(&names.inner).cloned());
        names.declare(&mut body);
        Ok((body, end, names))
    }

    fn statement(&mut self, name: &str) -> Result<Statement> {
        match name {
            "if" => {
                self.names.branches += 1;
                self.branches().inspect(|_| self.names.branches -= 1)
            }
            "for" => self.for_loop(),
            "set" => self.assignment(),
            "with" => self.with(),
            "macro" => {
                let (name, parameters) = (self.name()?, self.parameters()?);
                self.definition(name, parameters, "endmacro").map(Statement::Macro)
            }
            "call" => self.call_block(),
            "filter" => self.captured(true, "endfilter").map(Statement::Print),
            "block" => {
                let name = self.name()?;
                let block = self.definition(name, Vec::new(), "endblock")?;
                self.take(&block.name);
                if self.blocks.iter().any(|it| it.name == block.name) {
                    return fail(format!("the block {} is defined twice", block.name));
                }
                self.blocks.push(block.clone());
                Ok(Statement::Block(block))
            }
            "include" | "extends" | "import" | "from" => self.load(name),
            "autoescape" | "do" | "break" | "continue" | "print" => {
                unsupported(format!("the tag {name}"))
            }
            _ => fail(format!("unexpected tag {name}")),
        }
    }

    fn branches(&mut self) -> Result<Statement> {
        let mut branches = Vec::new();
        loop {
            let condition = self.tuple(false)?;
            let (body, end) = self.block(&["endif", "elif", "else"])?;
            branches.push((condition, body));
            if end == "else" {
                branches.push((Expr::Constant(Value::Bool(true)), self.block(&["endif"])?.0));
            }
            if end != "elif" {
                return Ok(Statement::If(branches));
            }
        }
    }

    fn target(&mut self) -> Result<Target> {
        let mut all = Vec::new();
        loop {
            let one = if self.take("(") {
                let inner = self.nested(Self::target)?;
                self.require(")").map(|()| inner)?
            } else {
                let name = self.name()?;
                if ["true", "True", "false", "False", "none", "None", "loop"].contains(&&*name) {
                    return fail(format!("{name} cannot be set"));
                }
                if self.take(".") { Target::Field(name, self.name()?) } else { Target::Name(name) }
            };
            let has_more = self.take(",");
            if all.is_empty() && !has_more {
                return Ok(one);
            }
            all.push(one);
            if !has_more || self.sees(")") {
                return Ok(Target::Tuple(all));
            }
        }
    }

    fn for_loop(&mut self) -> Result<Statement> {
        let target = self.target()?;
        self.require("in")?;
        let items = self.tuple(false)?;
        let condition = self.take("if").then(|| self.expression()).transpose()?;
        if self.sees("recursive") {
            return unsupported("recursive loops; use a macro");
        }
        let (body, end, names) = self.scope(&["endfor", "else"])?;
        let has_progress = names.has("loop");
        let otherwise = if end == "else" { self.scope(&["endfor"])?.0 } else { Body::new() };
        Ok(Statement::For(Box::new(Loop {
            target,
            items,
            condition,
            body,
            has_progress,
            otherwise,
        })))
    }

    fn assignment(&mut self) -> Result<Statement> {
        let target = self.target()?;
        let value = if self.take("=") { self.tuple(true) } else { self.captured(false, "endset") };
        self.names.set(&target);
        Ok(Statement::Set(target, value?))
    }

    /// The filters in a tag, applied to the output of its block.
    fn captured(&mut self, starts_with_filter: bool, end: &str) -> Result<Expr> {
        let mut filters = Vec::new();
        while filters.is_empty() && starts_with_filter || self.take("|") {
            self.descend()?;
            filters.push(self.filter()?);
        }
        let output = Expr::Captured(self.scope(&[end])?.0);
        Ok(filters.into_iter().fold(output, |input, it| Expr::Filter(input.into(), it.0, it.1)))
    }

    fn with(&mut self) -> Result<Statement> {
        let mut all = Vec::new();
        while *self.peek() != Token::Close {
            if !all.is_empty() {
                self.require(",")?;
            }
            let target = self.target()?;
            self.require("=")?;
            all.push((target, self.expression()?));
        }
        Ok(Statement::With(all, self.scope(&["endwith"])?.0))
    }

    fn parameters(&mut self) -> Result<Vec<(String, Option<Expr>)>> {
        self.require("(")?;
        let all = self.separated(")", |it| {
            Ok((it.name()?, it.take("=").then(|| it.expression()).transpose()?))
        })?;
        if !all.is_sorted_by_key(|it| it.1.is_some()) {
            return fail("parameters with defaults must come last");
        }
        Ok(all)
    }

    fn definition(
        &mut self,
        name: String,
        parameters: Vec<(String, Option<Expr>)>,
        end: &str,
    ) -> Result<Rc<Macro>> {
        let (body, _, names) = self.scope(&[end])?;
        Ok(Rc::new(Macro { name, parameters, body, has_caller: names.has("caller") }))
    }

    fn call_block(&mut self) -> Result<Statement> {
        let parameters = if self.sees("(") { self.parameters()? } else { Vec::new() };
        let Expr::Call(callee, mut arguments) = self.expression()? else {
            return fail("expected the call of a macro");
        };
        let caller = self.definition("caller".to_owned(), parameters, "endcall")?;
        arguments.push(Argument::Named("caller".to_owned(), Expr::Caller(caller)));
        Ok(Statement::Print(Expr::Call(callee, arguments)))
    }

    fn load(&mut self, tag: &str) -> Result<Statement> {
        let name = self.expression()?;
        let how = match tag {
            "extends" => Load::Extend,
            "include" => {
                Load::Include { may_be_missing: self.take("ignore") && self.take("missing") }
            }
            "import" => self.require("as").and_then(|()| self.name()).map(Load::Module)?,
            _ => {
                self.require("import")?;
                let mut names = Vec::new();
                while names.is_empty() || self.take(",") {
                    let name = self.name()?;
                    if name.starts_with('_') {
                        return fail(format!("{name} is private"));
                    }
                    names.push((name.clone(), if self.take("as") { self.name()? } else { name }));
                }
                Load::Names(names)
            }
        };
        let mut has_context = matches!(how, Load::Extend | Load::Include { .. });
        if self.sees("with") || self.sees("without") {
            has_context = self.name()? == "with";
            self.require("context")?;
        }
        Ok(Statement::Load { name, how, has_context })
    }
}
