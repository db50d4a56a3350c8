//! Executes statements.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use super::{Evaluator, Frame, Output};
use crate::{
    arguments::Arguments,
    ast::{Body, Expr, Load, Loop, Macro, Statement, Target},
    error::{Error, Result, fail, unsupported},
    parser::{self, Template},
    syntax::Syntax,
    value::Value,
};

/// The name under which a block has its name and its place among its versions.
const BLOCK: &str = "block()";

fn assign(target: &Target, value: Value, frame: &Frame) -> Result<()> {
    match target {
        Target::Name(name) => frame.set(name, value),
        Target::Field(name, field) => {
            let Some(Value::Object(fields)) = frame.local(name) else {
                return fail(format!("{name} is no namespace"));
            };
            value.check_depth(0)?;
            fields.borrow_mut().insert(field.clone(), value);
        }
        Target::Tuple(targets) => {
            let items = value.items()?;
            if items.len() != targets.len() {
                return fail(format!("expected {} values, found {}", targets.len(), items.len()));
            }
            targets.iter().zip(items).try_for_each(|it| assign(it.0, it.1, frame))?;
        }
    }
    Ok(())
}

/// The value of `loop`.
fn progress(items: &[Value], index: usize) -> Value {
    let near = |at: Option<usize>, what| {
        at.and_then(|it| items.get(it)).cloned().unwrap_or_else(|| Value::undefined(what))
    };
    let fields = [
        ("index", (index + 1).into()),
        ("index0", index.into()),
        ("revindex", (items.len() - index).into()),
        ("revindex0", (items.len() - index - 1).into()),
        ("first", (index == 0).into()),
        ("last", (index + 1 == items.len()).into()),
        ("length", items.len().into()),
        ("depth", Value::Int(1)),
        ("depth0", Value::Int(0)),
        ("previtem", near(index.checked_sub(1), "loop.previtem")),
        ("nextitem", near(Some(index + 1), "loop.nextitem")),
    ];
    Value::Object(Rc::new(RefCell::new(fields.map(|it| (it.0.to_owned(), it.1)).into())))
}

impl Evaluator {
    /// Executes a template that has blocks of its own.
    pub(super) fn document(
        &mut self,
        template: &Template,
        frame: &Rc<Frame>,
        output: &mut Output,
    ) -> Result<()> {
        let outer = std::mem::take(&mut self.blocks);
        let result = self.inherit(template, frame, output);
        self.blocks = outer;
        result
    }

    /// After `extends`, a template only defines names and blocks for its base.
    fn inherit(
        &mut self,
        template: &Template,
        frame: &Rc<Frame>,
        output: &mut Output,
    ) -> Result<()> {
        for block in &template.blocks {
            self.blocks.entry(block.name.clone()).or_default().push(block.clone());
        }
        let mut base = None;
        for (statement, line) in &template.body {
            let done = match statement {
                Statement::Load { name, how: Load::Extend, .. } if base.is_none() => {
                    self.find(name, frame, false).map(|found| base = found)
                }
                Statement::Text(_) | Statement::Print(_) | Statement::Block(_)
                    if base.is_some() =>
                {
                    Ok(())
                }
                _ if base.is_some() => self.execute(statement, frame, &mut Output::default()),
                _ => self.execute(statement, frame, output),
            };
            done.map_err(|it| it.at(*line))?;
        }
        let Some((name, base)) = base else { return Ok(()) };
        self.nested(|it| it.inherit(&base, frame, output)).map_err(|it| it.within(&name))
    }

    fn body(&mut self, body: &Body, frame: &Rc<Frame>, output: &mut Output) -> Result<()> {
        body.iter().try_for_each(|(statement, line)| {
            self.nested(|it| it.execute(statement, frame, output)).map_err(|it| it.at(*line))
        })
    }

    /// The output of some statements as a value.
    pub(super) fn capture(&mut self, body: &Body, frame: &Rc<Frame>) -> Result<Value> {
        let mut output = Output::default();
        self.body(body, frame, &mut output).map(|()| output.finish())
    }

    fn execute(
        &mut self,
        statement: &Statement,
        frame: &Rc<Frame>,
        output: &mut Output,
    ) -> Result<()> {
        match statement {
            Statement::Text(text) => output.push(text.clone()),
            Statement::Print(expr) => output.push(self.evaluate(expr, frame)?.finished()?),
            Statement::If(branches) => {
                for (condition, body) in branches {
                    if self.evaluate(condition, frame)?.is_true()? {
                        return self.body(body, frame, output);
                    }
                }
                Ok(())
            }
            Statement::For(it) => self.repeat(it, frame, output),
            Statement::Set(target, expr) => assign(target, self.evaluate(expr, frame)?, frame),
            Statement::With(names, body) => {
                let inner = frame.child();
                for (target, expr) in names {
                    assign(target, self.evaluate(expr, frame)?, &inner)?;
                }
                self.body(body, &inner, output)
            }
            Statement::Macro(it) => {
                frame.set(&it.name, Value::Macro(it.clone(), Rc::downgrade(frame)));
                self.kept.push(frame.clone());
                Ok(())
            }
            Statement::Block(it) => self.block(&it.name, 0, frame, output),
            Statement::Load { how: Load::Extend, .. } => unsupported("extends in this place"),
            Statement::Load { name, how, has_context } => {
                let inner = if *has_context { frame.child() } else { frame.without_context() };
                self.load_template((name, how), [frame, &inner], output)
            }
        }
    }

    /// Each iteration has names of its own.
    fn repeat(&mut self, it: &Loop, frame: &Rc<Frame>, output: &mut Output) -> Result<()> {
        let mut items = Vec::new();
        for item in self.evaluate(&it.items, frame)?.items()? {
            self.spend(1)?;
            if let Some(condition) = &it.condition {
                let inner = frame.child();
                assign(&it.target, item.clone(), &inner)?;
                if !self.evaluate(condition, &inner)?.is_true()? {
                    continue;
                }
            }
            items.push(item);
        }
        for (index, item) in items.iter().enumerate() {
            let inner = frame.child();
            inner.set("loop", progress(&items, index));
            assign(&it.target, item.clone(), &inner)?;
            self.body(&it.body, &inner, output)?;
        }
        if items.is_empty() { self.body(&it.otherwise, &frame.child(), output) } else { Ok(()) }
    }

    /// Executes one version of a block. It does not see the names of a loop around it.
    fn block(
        &mut self,
        name: &str,
        version: usize,
        frame: &Rc<Frame>,
        output: &mut Output,
    ) -> Result<()> {
        let block = self.blocks.get(name).and_then(|it| it.get(version)).cloned();
        let block = block.ok_or_else(|| Error::new(format!("no base has the block {name}")))?;
        let mut root = frame;
        while let Some(parent) = &root.parent {
            root = parent;
        }
        let inner = root.child();
        inner.set(BLOCK, Value::pair(name.into(), version.into()));
        self.body(&block.body, &inner, output)
    }

    /// The result of `super()`.
    pub(super) fn base_block(&mut self, frame: &Rc<Frame>) -> Result<Value> {
        let current = frame.local(BLOCK).ok_or_else(|| Error::new("super() needs a block"))?;
        let (current, mut output) = (current.items()?, Output::default());
        let version = usize::try_from(current[1].as_int()?).unwrap_or_default();
        self.block(current[0].as_str()?, version + 1, frame, &mut output).map(|()| output.finish())
    }

    /// The first of the named templates that exists.
    fn find(
        &mut self,
        names: &Expr,
        frame: &Rc<Frame>,
        may_be_missing: bool,
    ) -> Result<Option<(String, Template)>> {
        let names = self.evaluate(names, frame)?;
        let all = if names.is_sequence() { names.items()? } else { vec![names.clone()] };
        for name in all {
            let name = name.as_str()?;
            if let Some(source) = frame.scope().file(name) {
                let syntax = Syntax { first_line: 1, ..frame.context.syntax.clone() };
                let template =
                    parser::with_syntax(&source, syntax).map_err(|it| it.within(name))?;
                return Ok(Some((name.to_owned(), template)));
            }
        }
        if may_be_missing {
            return Ok(None);
        }
        fail(format!("{} is not among its includes; write its name literally", names.text()?))
    }

    fn load_template(
        &mut self,
        (name, how): (&Expr, &Load),
        [frame, inner]: [&Rc<Frame>; 2],
        output: &mut Output,
    ) -> Result<()> {
        // A file with a computed name may exist although the scope does not have it.
        let may_be_missing =
            matches!((how, name), (Load::Include { may_be_missing: true }, Expr::Constant(_)));
        let Some((name, template)) = self.find(name, frame, may_be_missing)? else { return Ok(()) };
        let mut dropped = Output::default();
        let output = if matches!(how, Load::Include { .. }) { output } else { &mut dropped };
        self.document(&template, inner, output).map_err(|it| it.within(&name))?;
        let mut exported: BTreeMap<_, _> = inner.names.borrow().clone();
        exported.retain(|name, _| !name.starts_with('_'));
        match how {
            Load::Module(alias) => frame.set(alias, Value::Object(Rc::new(exported.into()))),
            Load::Names(names) => {
                for (name, alias) in names {
                    let value = exported.get(name).cloned();
                    frame.set(alias, value.unwrap_or_else(|| Value::undefined(name)));
                }
            }
            Load::Include { .. } | Load::Extend => {}
        }
        Ok(())
    }

    pub(super) fn call_macro(
        &mut self,
        it: &Macro,
        home: &Rc<Frame>,
        arguments: Arguments,
    ) -> Result<Value> {
        let (Arguments { positional, mut named }, frame) = (arguments, home.child());
        let mut positional = positional.into_iter();
        for (name, default) in &it.parameters {
            let given = positional
                .next()
                .or_else(|| Some(named.remove(named.iter().position(|it| it.0 == *name)?).1));
            let value = match (given, default) {
                (Some(value), _) => value,
                (None, Some(default)) => self.evaluate(default, &frame)?,
                (None, None) => Value::undefined(name),
            };
            frame.set(name, value);
        }
        if positional.next().is_some() || !named.is_empty() {
            return fail(format!("the macro {} does not take these arguments", it.name));
        }
        self.capture(&it.body, &frame)
    }
}
