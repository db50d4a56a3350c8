//! Evaluates expressions.

use std::rc::Rc;

use super::{Evaluator, Frame};
use crate::{
    arguments::Arguments,
    ast::{Argument, Expr},
    error::{Result, fail, unsupported},
    evaluator::{
        filters, functions, methods,
        operators::{self, too_large},
        predicates,
    },
    value::{Map, Value},
};

/// The names that Jinja and Ansible define, and that only a call can use here.
const RESERVED: &str = "range dict namespace lookup query q now undef cycler joiner lipsum \
    varargs kwargs caller self";

/// As in Ansible, a plugin or a function that uses an undefined value has an undefined result.
fn or_undefined(result: Result<Value>) -> Result<Value> {
    result.or_else(|it| if it.is_undefined { Ok(it.into()) } else { Err(it) })
}

/// How an error names an expression.
fn describe(expr: &Expr) -> String {
    match expr {
        Expr::Name(name) => name.clone(),
        Expr::Attribute(of, name) => format!("{}.{name}", describe(of)),
        Expr::Item(it) => format!("{}[{}]", describe(&it[0]), describe(&it[1])),
        Expr::Constant(value) => value.repr().unwrap_or_default(),
        _ => "(..)".to_owned(),
    }
}

impl Evaluator {
    pub(super) fn evaluate(&mut self, expr: &Expr, frame: &Rc<Frame>) -> Result<Value> {
        self.nested(|it| it.value_of(expr, frame))?.known()
    }

    fn evaluate_all(&mut self, all: &[Expr], frame: &Rc<Frame>) -> Result<Vec<Value>> {
        all.iter().map(|it| self.evaluate(it, frame)).collect()
    }

    fn value_of(&mut self, expr: &Expr, frame: &Rc<Frame>) -> Result<Value> {
        match expr {
            Expr::Constant(value) => Ok(value.clone()),
            Expr::Name(name) => self.name(name, frame),
            Expr::List(items) => {
                self.evaluate_all(items, frame).map(|it| Value::from_iter(it).with_literal(true))
            }
            Expr::Tuple(items) => self.evaluate_all(items, frame).map(|it| Value::Tuple(it.into())),
            Expr::Map(entries) => self.map(entries, frame),
            Expr::Attribute(..) | Expr::Item(_) | Expr::Slice(_) => self.part(expr, frame),
            Expr::Unary(operator, operand) => self.unary(operator, operand, frame),
            Expr::Binary(operator, operands) => self.binary(operator, operands, frame),
            Expr::Compare(first, rest) => self.chain(first, rest, frame).map(Value::Bool),
            Expr::If(parts) => {
                let holds = self.evaluate(&parts[0], frame)?.is_true()?;
                self.evaluate(&parts[if holds { 1 } else { 2 }], frame)
            }
            Expr::Call(callee, arguments) => self.call(callee, arguments, frame).map(Value::passed),
            Expr::Caller(it) => Ok(self.define(it, frame)),
            Expr::Filter(input, name, arguments) | Expr::Test(input, name, arguments) => {
                let input = self.evaluate(input, frame)?.passed();
                // A default that is not needed may name a fact that Kraken does not know.
                let is_default =
                    matches!(expr, Expr::Filter(..)) && ["default", "d"].contains(&&**name);
                if is_default
                    && matches!(arguments[..], [Argument::Positional(Expr::Name(_))])
                    && input.is_true().is_ok()
                    && !matches!(input, Value::Blank)
                {
                    return Ok(input);
                }
                let arguments = self.arguments(arguments, frame)?;
                or_undefined(match expr {
                    Expr::Filter(..) => {
                        filters::apply(self, name, input, arguments).map(Value::passed)
                    }
                    _ => predicates::test(name, &input, arguments).map(Value::Bool),
                })
            }
            Expr::Captured(body) => self.capture(body, &frame.child()),
        }
    }

    fn name(&mut self, name: &str, frame: &Frame) -> Result<Value> {
        Ok(match (self.resolve(name, frame), name) {
            (Some(value), _) => value,
            (None, "omit") => Value::Omit,
            (None, "vars") if frame.has_variables => Value::Host(frame.scope().clone()),
            _ if RESERVED.split(' ').any(|it| it == name) => {
                return unsupported(format!("{name} as a value"));
            }
            _ => Value::undefined(name),
        })
    }

    fn map(&mut self, entries: &[(Expr, Expr)], frame: &Rc<Frame>) -> Result<Value> {
        let mut map = Map::default();
        for (key, value) in entries {
            map.insert(self.evaluate(key, frame)?, self.evaluate(value, frame)?)?;
        }
        Ok(Value::from(map).with_literal(true))
    }

    /// An attribute, an item or a slice.
    fn part(&mut self, expr: &Expr, frame: &Rc<Frame>) -> Result<Value> {
        let (of, key) = match expr {
            Expr::Attribute(of, name) => {
                let of = self.evaluate(of, frame)?;
                methods::refuse_as_value(&of, name)?;
                (of, name.as_str().into())
            }
            Expr::Item(it) => (self.evaluate(&it[0], frame)?, self.evaluate(&it[1], frame)?),
            Expr::Slice(it) => {
                let all = self.evaluate_all(&**it, frame)?;
                let bounds = [1, 2, 3].map(|it| all[it].clone());
                return if all[0].is_undefined() {
                    Ok(all[0].clone())
                } else {
                    all[0].slice(bounds)
                };
            }
            _ => return fail("it has no parts"),
        };
        Ok(self.item(&of, &key)?.unwrap_or_else(|| Value::undefined(&describe(expr))))
    }

    /// `of[key]`; `None` if there is no such item.
    pub(crate) fn item(&mut self, of: &Value, key: &Value) -> Result<Option<Value>> {
        let index = |length: usize| {
            let index = key.as_int().ok()?;
            let distance = usize::try_from(index.unsigned_abs()).ok()?;
            if index < 0 { length.checked_sub(distance) } else { Some(distance) }
        };
        let found = match (of, key) {
            (Value::Invalid(_), _) => Some(of.clone()),
            (_, Value::Invalid(_)) => return key.valid().map(|_| None),
            (Value::Blank | Value::Macro(..) | Value::Markup(_), _) => return of.is_no("a map"),
            (Value::Map(map), _) => map.borrow().get(key)?,
            (Value::Object(fields), Value::Str(name)) if !name.starts_with('_') => {
                fields.borrow().get(&**name).cloned()
            }
            (Value::Host(scope), Value::Str(name)) => self.variable(name, scope),
            (Value::List(items), _) => {
                let items = items.borrow();
                index(items.len()).and_then(|it| items.get(it).cloned())
            }
            (Value::Group(parts), Value::Str(name)) => {
                ["grouper", "list"].iter().position(|it| **it == **name).map(|it| parts[it].clone())
            }
            (
                Value::Str(_) | Value::Tuple(_) | Value::Range(_) | Value::Group(_),
                Value::Int(_) | Value::Bool(_),
            ) => {
                let items = of.items()?;
                index(items.len()).and_then(|it| items.get(it).cloned())
            }
            _ => None,
        };
        if let (None, Value::Str(name)) = (&found, key) {
            methods::refuse_as_value(of, name)?;
        }
        if found.as_ref().is_some_and(Value::is_literal)
            && matches!(of, Value::List(_) | Value::Map(_))
            && !of.is_literal()
        {
            of.prepare_reading();
            return self.item(of, key);
        }
        found.map(Value::known).transpose()
    }

    fn unary(&mut self, operator: &str, operand: &Expr, frame: &Rc<Frame>) -> Result<Value> {
        Ok(match (operator, self.evaluate(operand, frame)?) {
            ("not", value) => (!value.is_true()?).into(),
            ("-", Value::Float(number)) => Value::Float(-number),
            ("-", value) => Value::Int(value.as_int()?.checked_neg().ok_or_else(too_large)?),
            (_, value @ Value::Float(_)) => value,
            (_, value) => Value::Int(value.as_int()?),
        })
    }

    fn binary(
        &mut self,
        operator: &str,
        [left, right]: &[Expr; 2],
        frame: &Rc<Frame>,
    ) -> Result<Value> {
        let left = self.evaluate(left, frame)?;
        match operator {
            "and" | "or" if left.is_true()? == (operator == "or") => Ok(left),
            "and" | "or" => self.evaluate(right, frame),
            _ => operators::binary(operator, &left, &self.evaluate(right, frame)?),
        }
    }

    fn chain(&mut self, first: &Expr, rest: &[(&str, Expr)], frame: &Rc<Frame>) -> Result<bool> {
        let mut left = self.evaluate(first, frame)?;
        for (operator, right) in rest {
            let right = self.evaluate(right, frame)?;
            if !operators::compare(operator, &left, &right)? {
                return Ok(false);
            }
            left = right;
        }
        Ok(true)
    }

    fn arguments(&mut self, written: &[Argument], frame: &Rc<Frame>) -> Result<Arguments> {
        let mut all = Arguments::default();
        for argument in written {
            match argument {
                Argument::Positional(it) => all.positional.push(self.evaluate(it, frame)?.passed()),
                Argument::Named(name, it) => {
                    all.named.push((name.clone(), self.evaluate(it, frame)?.passed()));
                }
                Argument::Spread(it) => match self.evaluate(it, frame)? {
                    Value::Map(map) => {
                        for (name, value) in map.borrow().entries()? {
                            all.named.push((name.as_str()?.to_owned(), value.clone()));
                        }
                    }
                    list => all.positional.extend(list.items()?),
                },
            }
        }
        Ok(all)
    }

    fn call(&mut self, callee: &Expr, arguments: &[Argument], frame: &Rc<Frame>) -> Result<Value> {
        let arguments = self.arguments(arguments, frame)?;
        let function = match callee {
            Expr::Name(name) => match frame.local(name) {
                Some(local) => local,
                None if name == "super" => return self.base_block(frame),
                None => return or_undefined(functions::call(self, name, arguments, frame)),
            },
            Expr::Attribute(of, name) => match self.evaluate(of, frame)? {
                of @ Value::Object(_) if name != "cycle" => {
                    self.item(&of, &name.as_str().into())?.unwrap_or_else(|| Value::undefined(name))
                }
                of => return or_undefined(methods::call(self, &of, name, arguments)),
            },
            other => self.evaluate(other, frame)?,
        };
        match &function {
            Value::Macro(index) => or_undefined(self.call_macro(*index, arguments)),
            other => or_undefined(other.is_no("a macro")),
        }
    }
}
