//! Finds the mistakes in an expression that MiniJinja passes over. It orders values of different
//! types, and its filters and tests take an undefined value for false. Templates must keep those
//! results, but a condition or a list that rests on them would remove resources.

use std::rc::Rc;

use kraken_jinja::{Data, Scope};
use minijinja::{Error, Value};

use super::{
    ansible::{self, Origin},
    context,
};
use crate::filters::invalid;

/// The variables of the default dialect.
struct Context(Value);

impl Scope for Context {
    fn variable(&self, name: &str) -> Option<Data> {
        let json = context::to_json(&self.0.get_attr(name).ok()?).ok()?;
        Some(ansible::from_json(&json, Origin::Result))
    }
}

/// Evaluates a source with the evaluator of Ansible's dialect, and returns its error if that is
/// about an undefined value or a type. What that evaluator does not support passes.
pub(super) fn check<T>(
    evaluate: fn(&str, &Rc<dyn Scope>) -> Result<T, kraken_jinja::Error>,
    source: &str,
    context: Value,
) -> Result<(), String> {
    let scope: Rc<dyn Scope> = Rc::new(Context(context));
    match evaluate(source, &scope) {
        Err(error) if error.is_about_a_value() => Err(error.to_string()),
        _ => Ok(()),
    }
}

/// The filter `bool`, which refuses a word that is neither true nor false.
pub(super) fn to_bool(value: &Value) -> Result<bool, Error> {
    match &*value.to_string().to_lowercase() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" | "none" | "" if !value.is_undefined() => Ok(false),
        _ if value.is_undefined() => Err(invalid("the value of `bool` is undefined")),
        other => Err(invalid(format!("{other:.80} is neither true nor false"))),
    }
}
