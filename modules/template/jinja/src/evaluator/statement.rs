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
        Target::Name(name) => value.check_depth(0).map(|()| frame.set(name, value))?,
        Target::Field(name, field) => {
            let Some(Value::Object(fields)) = frame.local(name) else {
                return fail(format!("{name} is no namespace"));
            };
            value.check_depth(1)?;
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
        ("changed", Error::new("Kraken does not support loop.changed").into()),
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
                Statement::If(_)
                | Statement::For(_)
                | Statement::With(..)
                | Statement::Load { how: Load::Include { .. }, .. }
                    if base.is_some() =>
                {
                    let mut printed = Output::default();
                    self.execute(statement, frame, &mut printed)?;
                    if printed.values.is_empty() {
                        Ok(())
                    } else {
                        unsupported("output after extends")
                    }
                }
                _ => self.execute(statement, frame, output),
            };
            done.map_err(|it| it.at(*line))?;
        }
        let Some((name, base)) = base else { return Ok(()) };
        self.in_template(|it| it.inherit(&base, frame, output)).map_err(|it| it.within(&name))
    }

    fn body(&mut self, body: &Body, frame: &Rc<Frame>, output: &mut Output) -> Result<()> {
        body.iter().try_for_each(|(statement, line)| {
            self.nested(|it| it.execute(statement, frame, output)).map_err(|it| it.at(*line))
        })
    }

    /// The output of some statements as a value.
    pub(super) fn capture(&mut self, body: &Body, frame: &Rc<Frame>) -> Result<Value> {
        let mut output = Output::default();
        self.body(body, frame, &mut output).and_then(|()| output.finish())
    }

    fn execute(
        &mut self,
        statement: &Statement,
        frame: &Rc<Frame>,
        output: &mut Output,
    ) -> Result<()> {
        match statement {
            Statement::Text(text) => output.push(text.clone()),
            Statement::Print(expr) => output.push(self.evaluate(expr, frame)?),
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
                frame.set(&it.name, self.define(it, frame));
                Ok(())
            }
            Statement::Declare(name) => {
                // Jinja may hide the variable from the start of the block.
                if frame.local(name).is_none() && frame.scope().variable(name).is_some() {
                    let why = format!("{name} is read before it is set; set another name");
                    frame.set(name, Error::new(why).into());
                }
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
        let (source, mut items) = (self.evaluate(&it.items, frame)?, Vec::new());
        source.prepare_reading();
        let changes = source.changes();
        for item in source.items()? {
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
            if it.has_progress {
                inner.set("loop", progress(&items, index));
            }
            assign(&it.target, item.clone(), &inner)?;
            self.body(&it.body, &inner, output)?;
            if source.changes() != changes {
                return unsupported("changing what a loop goes through");
            }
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
        self.block(current[0].as_str()?, version + 1, frame, &mut output)
            .and_then(|()| output.finish())
    }

    /// The first of the named templates that exists.
    fn find(
        &mut self,
        names: &Expr,
        frame: &Rc<Frame>,
        may_be_missing: bool,
    ) -> Result<Option<(String, Template)>> {
        // A file with a computed name may exist although the scope does not have it.
        let is_constant = |it: &Expr| matches!(it, Expr::Constant(_));
        let is_literal =
            is_constant(names) || matches!(names, Expr::List(all) if all.iter().all(is_constant));
        let names = self.evaluate(names, frame)?;
        let all = if names.is_sequence() { names.items()? } else { vec![names.clone()] };
        for name in all.iter().take(if is_literal { usize::MAX } else { 1 }) {
            let name = name.as_str()?;
            if let Some(source) = frame.scope().file(name) {
                let syntax = Syntax { first_line: 1, ..frame.context.syntax.clone() };
                let template =
                    parser::with_syntax(&source, syntax).map_err(|it| it.within(name))?;
                return Ok(Some((name.to_owned(), template)));
            }
        }
        if may_be_missing && is_literal {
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
        let may_be_missing = matches!(how, Load::Include { may_be_missing: true });
        let Some((name, template)) = self.find(name, frame, may_be_missing)? else { return Ok(()) };
        let mut dropped = Output::default();
        let output = if matches!(how, Load::Include { .. }) { output } else { &mut dropped };
        self.in_template(|it| it.document(&template, inner, output))
            .map_err(|it| it.within(&name))?;
        let mut exported: BTreeMap<_, _> = inner.names.borrow().clone();
        exported.retain(|name, _| !name.starts_with('_'));
        for (statement, _) in &template.body {
            match statement {
                Statement::Load { how: Load::Module(alias), .. } => drop(exported.remove(alias)),
                Statement::Load { how: Load::Names(all), .. } => {
                    exported.retain(|name, _| all.iter().all(|it| it.1 != *name));
                }
                _ => {}
            }
        }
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

    pub(super) fn define(&mut self, it: &Rc<Macro>, frame: &Rc<Frame>) -> Value {
        self.macros.push((it.clone(), frame.clone()));
        Value::Macro(self.macros.len() - 1)
    }

    pub(super) fn call_macro(&mut self, index: usize, arguments: Arguments) -> Result<Value> {
        let (it, home) = self.macros[index].clone();
        arguments.all().try_for_each(|it| it.check_depth(0))?;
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
        if it.has_caller && it.parameters.iter().all(|it| it.0 != "caller") {
            let given = named.pop_if(|it| it.0 == "caller");
            frame.set("caller", given.map_or_else(|| Value::undefined("caller"), |it| it.1));
        }
        if positional.next().is_some() || !named.is_empty() {
            return fail(format!("the macro {} does not take these arguments", it.name));
        }
        self.capture(&it.body, &frame)
    }
}
