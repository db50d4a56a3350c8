//! Parses expressions, with the precedence of Jinja.

use super::Parser;
use crate::{
    ast::{Argument, Expr},
    error::Result,
    lexer::Token,
    value::Value,
};

/// The arithmetic operators, from the weakest to the strongest. All group to the left.
const ARITHMETIC: [&[&str]; 4] = [&["+", "-"], &["~"], &["*", "/", "//", "%"], &["**"]];
const COMPARISONS: [&str; 7] = ["==", "!=", "<=", ">=", "<", ">", "in"];

impl Parser {
    /// One expression, or several with commas. `if` may belong to the statement instead.
    pub(super) fn tuple(&mut self, takes_if: bool) -> Result<Expr> {
        let mut items = Vec::new();
        loop {
            let item = if takes_if { self.expression()? } else { self.nested(Self::or)? };
            let has_comma = self.take(",");
            if items.is_empty() && !has_comma {
                return Ok(item);
            }
            items.push(item);
            if !has_comma || self.sees(")") || *self.peek() == Token::Close {
                return Ok(Expr::Tuple(items));
            }
        }
    }

    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.nested(|it| {
            let mut result = it.or()?;
            while it.take("if") {
                it.descend()?;
                let condition = it.or()?;
                let other = it.take("else").then(|| it.expression()).transpose()?;
                let other = other.unwrap_or(Expr::Constant(Value::Blank));
                result = Expr::If([condition, result, other].into());
            }
            Ok(result)
        })
    }

    /// Operands with any of these operators between them.
    fn chain(
        &mut self,
        operators: &[&'static str],
        operand: impl Fn(&mut Self) -> Result<Expr>,
    ) -> Result<Expr> {
        let (depth, mut left) = (self.depth, operand(self)?);
        while let Some(operator) = operators.iter().find(|it| self.take(it)) {
            self.descend()?;
            left = Expr::Binary(operator, [left, operand(self)?].into());
        }
        self.depth = depth;
        Ok(left)
    }

    fn or(&mut self) -> Result<Expr> {
        self.chain(&["or"], |it| it.chain(&["and"], Self::not))
    }

    fn not(&mut self) -> Result<Expr> {
        if self.take("not") {
            return Ok(Expr::Unary("not", self.nested(Self::not)?.into()));
        }
        let (first, mut rest) = (self.arithmetic(0)?, Vec::new());
        loop {
            let operator = if self.sees("not") && *self.peek_at(1) == Token::Name("in".to_owned()) {
                (self.take("not") && self.take("in")).then_some("not in")
            } else {
                COMPARISONS.into_iter().find(|it| self.take(it))
            };
            match operator {
                Some(operator) => rest.push((operator, self.arithmetic(0)?)),
                None if rest.is_empty() => return Ok(first),
                None => return Ok(Expr::Compare(first.into(), rest)),
            }
        }
    }

    fn arithmetic(&mut self, level: usize) -> Result<Expr> {
        match ARITHMETIC.get(level) {
            Some(operators) => self.chain(operators, |it| it.arithmetic(level + 1)),
            None => self.nested(|it| it.signed().and_then(|operand| it.filters(operand))),
        }
    }

    fn signed(&mut self) -> Result<Expr> {
        match ["-", "+"].into_iter().find(|it| self.take(it)) {
            Some(sign) => Ok(Expr::Unary(sign, self.nested(Self::signed)?.into())),
            None => self.postfix(),
        }
    }

    fn primary(&mut self) -> Result<Expr> {
        if matches!(self.peek(), Token::Operator(it) if !"([{".contains(it))
            || matches!(self.peek(), Token::Close | Token::End)
        {
            return self.unexpected("an expression");
        }
        Ok(match self.next() {
            Token::Name(name) => match &*name {
                "true" | "True" => Expr::Constant(true.into()),
                "false" | "False" => Expr::Constant(false.into()),
                "none" | "None" => Expr::Constant(Value::None),
                _ => {
                    self.names.own.insert(name.clone());
                    Expr::Name(name)
                }
            },
            Token::Str(mut text) => {
                while let Token::Str(more) = self.peek() {
                    text.push_str(more);
                    self.next();
                }
                Expr::Constant(text.into())
            }
            Token::Int(number) => Expr::Constant(Value::Int(number)),
            Token::Float(number) => Expr::Constant(Value::Float(number)),
            Token::Operator("[") => Expr::List(self.separated("]", Self::expression)?),
            Token::Operator("{") => Expr::Map(self.separated("}", |it| {
                let key = it.expression()?;
                it.require(":")?;
                Ok((key, it.expression()?))
            })?),
            _ if self.take(")") => Expr::Tuple(Vec::new()),
            _ => {
                let inner = self.tuple(true)?;
                self.require(")").map(|()| inner)?
            }
        })
    }

    /// Items with commas between them, up to a closing bracket.
    pub(super) fn separated<T>(
        &mut self,
        end: &str,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while !self.take(end) {
            all.push(item(self)?);
            if !self.take(",") && !self.sees(end) {
                return self.unexpected(&format!("a comma or {end}"));
            }
        }
        Ok(all)
    }

    fn postfix(&mut self) -> Result<Expr> {
        let mut expr = self.primary()?;
        loop {
            expr = if self.take(".") {
                match *self.peek() {
                    Token::Int(index) => {
                        self.next();
                        Expr::Item([expr, Expr::Constant(Value::Int(index))].into())
                    }
                    _ => Expr::Attribute(expr.into(), self.name()?),
                }
            } else if self.take("[") {
                self.subscript(expr)?
            } else if self.sees("(") {
                Expr::Call(expr.into(), self.arguments()?)
            } else {
                return Ok(expr);
            };
            self.descend()?;
        }
    }

    fn subscript(&mut self, of: Expr) -> Result<Expr> {
        let bound = |it: &mut Self| {
            let is_open = it.sees(":") || it.sees("]");
            if is_open { Ok(Expr::Constant(Value::None)) } else { it.expression() }
        };
        let start = if self.sees(":") { bound(self)? } else { self.expression()? };
        if self.take("]") {
            return Ok(Expr::Item([of, start].into()));
        }
        self.require(":")?;
        let stop = bound(self)?;
        let step = if self.take(":") { bound(self)? } else { Expr::Constant(Value::None) };
        self.require("]").map(|()| Expr::Slice([of, start, stop, step].into()))
    }

    /// The arguments in parentheses, if those come next.
    fn arguments(&mut self) -> Result<Vec<Argument>> {
        if !self.take("(") {
            return Ok(Vec::new());
        }
        self.separated(")", |it| {
            if it.take("*") || it.take("**") {
                return it.expression().map(Argument::Spread);
            }
            if *it.peek_at(1) != Token::Operator("=") {
                return it.expression().map(Argument::Positional);
            }
            let name = it.name()?;
            it.next();
            Ok(Argument::Named(name, it.expression()?))
        })
    }

    /// The name of a filter or a test. It may be that of a collection's.
    fn plugin(&mut self) -> Result<String> {
        let mut name = self.name()?;
        while self.take(".") {
            name = format!("{name}.{}", self.name()?);
        }
        Ok(name)
    }

    pub(super) fn filter(&mut self) -> Result<(String, Vec<Argument>)> {
        Ok((self.plugin()?, self.arguments()?))
    }

    fn filters(&mut self, mut expr: Expr) -> Result<Expr> {
        loop {
            expr = if self.take("|") {
                let (name, arguments) = self.filter()?;
                Expr::Filter(expr.into(), name, arguments)
            } else if self.take("is") {
                self.test(expr)?
            } else {
                return Ok(expr);
            };
            self.descend()?;
        }
    }

    fn test(&mut self, subject: Expr) -> Result<Expr> {
        let (is_negated, name) = (self.take("not"), self.plugin()?);
        let has_bare_argument = match self.peek() {
            Token::Name(word) => !["else", "or", "and"].contains(&&**word),
            Token::Operator(bracket) => "[{".contains(bracket),
            Token::Str(_) | Token::Int(_) | Token::Float(_) => true,
            _ => false,
        };
        let arguments = if has_bare_argument {
            vec![Argument::Positional(self.postfix()?)]
        } else {
            self.arguments()?
        };
        let test = Expr::Test(subject.into(), name, arguments);
        Ok(if is_negated { Expr::Unary("not", test.into()) } else { test })
    }
}
