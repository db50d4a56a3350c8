//! Evaluates templates and the variables that they read.
//!
//! A variable is evaluated whole when it is first read. A part of it that fails becomes an invalid
//! value, so that only a template which uses that part fails, as in Ansible.

mod expression;
pub(crate) mod filters;
mod format;
pub(crate) mod functions;
mod methods;
mod operators;
pub(crate) mod predicates;
mod statement;

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use crate::{
    Data, Scope,
    ast::Macro,
    error::{Error, Result, fail},
    parser::{self, trailing_newlines},
    syntax::{self, Origin, Syntax},
    value::{Gap, Map, TEXT_BYTES_MAX, Value},
};

/// Most expressions, statements and filtered items of one evaluation.
pub(crate) const STEPS_MAX: usize = 5_000_000;
/// The deepest nesting of expressions, statements, macros, includes and variables together.
pub(crate) const EVALUATION_DEPTH_MAX: usize = 200;

/// How many of these levels an included file or the template of a variable counts for.
pub(crate) const TEMPLATE_DEPTH: usize = 4;

/// What all frames of one template share.
struct Context {
    scope: Rc<dyn Scope>,
    syntax: Syntax,
    /// The variables that it has read. It may have changed them since.
    read: RefCell<BTreeMap<String, Value>>,
}

/// The local names of a template, an iteration or a macro.
pub(crate) struct Frame {
    names: RefCell<BTreeMap<String, Value>>,
    parent: Option<Rc<Frame>>,
    context: Rc<Context>,
    /// A template that is imported without context reads no variables.
    has_variables: bool,
}

#[derive(Default)]
pub(crate) struct Evaluator {
    steps: usize,
    depth: usize,
    /// The templates of variables that are being evaluated.
    open: Vec<String>,
    /// How often such a template has needed itself.
    cycles: usize,
    /// Evaluated variables, by the address of their scope and their name.
    variables: BTreeMap<(usize, String), (Rc<dyn Scope>, Value)>,
    /// Each macro with the frame that has defined it.
    macros: Vec<(Rc<Macro>, Rc<Frame>)>,
    /// The versions of each block, from the extending template to its base.
    blocks: BTreeMap<String, Vec<Rc<Macro>>>,
}

/// What a template or a block has printed.
#[derive(Default)]
struct Output {
    /// As in Ansible, a list that changes later is printed as it is at the end.
    values: Vec<Value>,
    bytes: usize,
}

impl Output {
    fn push(&mut self, value: Value) -> Result<()> {
        self.bytes += match &value {
            Value::None => return Ok(()),
            Value::Str(text) => text.len(),
            Value::Omit => 0,
            other => {
                other.check_depth(0)?;
                match other.finished()?.text() {
                    Ok(text) => text.len(),
                    // It may be the only value, which is not printed.
                    Err(_) if self.values.is_empty() => 0,
                    Err(error) => return Err(error),
                }
            }
        };
        self.values.push(value.passed());
        check_result(self.bytes)
    }

    /// A single value keeps its type, and no output at all is `None`.
    fn finish(mut self) -> Result<Value> {
        if self.values.len() < 2 {
            return Ok(self.values.pop().unwrap_or(Value::None));
        }
        let mut text = String::new();
        for value in self.values.iter().filter(|it| !matches!(it, Value::Omit)) {
            text.push_str(&value.finished()?.text()?);
            check_result(text.len())?;
        }
        Ok(text.into())
    }
}

fn check_result(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return fail(format!("the result is limited to {TEXT_BYTES_MAX} bytes"));
    }
    Ok(())
}

impl Frame {
    fn root(scope: &Rc<dyn Scope>, syntax: Syntax) -> Rc<Self> {
        let context = Context { scope: scope.clone(), syntax, read: RefCell::default() };
        let (names, context) = (RefCell::default(), context.into());
        Self { names, parent: None, context, has_variables: true }.into()
    }

    fn child(self: &Rc<Self>) -> Rc<Self> {
        let (context, parent) = (self.context.clone(), Some(self.clone()));
        Self { names: RefCell::default(), parent, context, ..**self }.into()
    }

    fn without_context(&self) -> Rc<Self> {
        let context = self.context.clone();
        Self { names: RefCell::default(), parent: None, context, has_variables: false }.into()
    }

    fn set(&self, name: &str, value: Value) {
        self.names.borrow_mut().insert(name.to_owned(), value);
    }

    fn local(&self, name: &str) -> Option<Value> {
        let own = self.names.borrow().get(name).cloned();
        own.or_else(|| self.parent.as_ref()?.local(name))
    }

    pub(crate) fn scope(&self) -> &Rc<dyn Scope> {
        &self.context.scope
    }
}

impl Evaluator {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            return fail(format!("it takes more than {STEPS_MAX} steps"));
        }
        Ok(())
    }

    pub(crate) fn nested<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.spend(1)?;
        if self.depth >= EVALUATION_DEPTH_MAX {
            return fail("macros, includes or variables are nested too deeply");
        }
        self.depth += 1;
        let result = work(self);
        self.depth -= 1;
        result
    }

    /// The same for another template, which needs more of the stack.
    fn in_template<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.depth += TEMPLATE_DEPTH - 1;
        let result = self.nested(work);
        self.depth -= TEMPLATE_DEPTH - 1;
        result
    }

    pub(crate) fn template(
        &mut self,
        source: &str,
        origin: Origin,
        scope: &Rc<dyn Scope>,
    ) -> Result<Value> {
        if !syntax::is_template(source) {
            return Ok(source.into());
        }
        let template = parser::template(source, origin)?;
        let (frame, mut output) = (Frame::root(scope, template.syntax.clone()), Output::default());
        self.document(&template, &frame, &mut output)?;
        Ok(match output.finish()? {
            // Ansible gives a result at least as many line breaks at its end as its source has.
            Value::Str(text) => {
                let missing = template.trailing_newlines.saturating_sub(trailing_newlines(&text));
                [&*text, &"\n".repeat(missing)].concat().into()
            }
            Value::Markup(text) if template.trailing_newlines > trailing_newlines(&text) => {
                let missing = template.trailing_newlines - trailing_newlines(&text);
                Value::Markup([&*text, &"\n".repeat(missing)].concat().into())
            }
            other => other,
        })
    }

    pub(crate) fn bare(&mut self, source: &str, scope: &Rc<dyn Scope>) -> Result<Value> {
        let frame = Frame::root(scope, Syntax::new(Origin::File));
        self.evaluate(&parser::bare(source).map_err(Error::without_line)?, &frame)
    }

    /// Data with its templates evaluated.
    pub(crate) fn load(&mut self, data: &Data, scope: &Rc<dyn Scope>) -> Value {
        let mut map = |entries: &[(Data, Data)], gap| {
            let entries =
                entries.iter().map(|it| (self.load(&it.0, scope), self.load(&it.1, scope)));
            Map::of(entries).map_or_else(Value::from, |mut map| {
                map.gap = gap;
                map.into()
            })
        };
        match data {
            Data::Null => Value::None,
            Data::Bool(truth) => Value::Bool(*truth),
            Data::Int(number) => Value::Int(*number),
            Data::Float(number) => Value::Float(*number),
            Data::Text(text) => text.as_str().into(),
            Data::Template(text) if !syntax::is_template(text) => text.as_str().into(),
            Data::Map(entries) => map(entries, None),
            Data::Unordered(entries, why) => map(entries, Some(Gap::Order(why.as_str().into()))),
            Data::Partial(entries, why) => map(entries, Some(Gap::Entries(why.as_str().into()))),
            Data::Refused(why) => Error::new(why).into(),
            Data::Host(scope) => Value::Host(scope.clone()),
            Data::List(items) => items.iter().map(|it| self.load(it, scope)).collect(),
            Data::Template(source) if self.open.contains(source) => {
                self.cycles += 1;
                Error::new(format!("{source:.80} refers to itself")).into()
            }
            Data::Template(source) => {
                self.open.push(source.clone());
                let result = self.in_template(|it| it.template(source, Origin::Value, scope));
                self.open.pop();
                result.unwrap_or_else(|it| it.without_line().into())
            }
        }
    }

    /// A copy of a variable, if the scope has it.
    pub(crate) fn variable(&mut self, name: &str, scope: &Rc<dyn Scope>) -> Option<Value> {
        let key = (Rc::as_ptr(scope).addr(), name.to_owned());
        if let Some((_, known)) = self.variables.get(&key) {
            return Some(known.detached());
        }
        let cycles = self.cycles;
        let value = self.load(&scope.variable(name)?, scope);
        if cycles == self.cycles {
            self.variables.insert(key, (scope.clone(), value.detached()));
        }
        Some(value)
    }

    /// What a name stands for in a frame.
    fn resolve(&mut self, name: &str, frame: &Frame) -> Option<Value> {
        let Context { scope, read, .. } = &*frame.context;
        if let Some(local) = frame.local(name) {
            return Some(local);
        }
        if !frame.has_variables {
            return None;
        }
        let known = read.borrow().get(name).cloned();
        known.or_else(|| {
            let value = self.variable(name, scope)?;
            read.borrow_mut().insert(name.to_owned(), value.clone());
            Some(value)
        })
    }
}
