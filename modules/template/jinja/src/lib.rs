//! Jinja as ansible-core 2.19 evaluates it: with Python's values, nested variables, and Ansible's
//! filters and tests. A template gives Ansible's bytes, or an error.
//!
//! `tests/cases.txt` has the results that real Ansible gives, and `tests/ansible.py` checks them.

mod arguments;
mod ast;
mod error;
mod evaluator;
mod inspection;
mod lexer;
mod parser;
mod print;
pub mod regex;
mod syntax;
#[cfg(test)]
mod tests;
mod value;

use std::rc::Rc;

pub use self::{
    error::Error,
    inspection::{Uses, files, uses},
};
use self::{
    error::{Result, fail},
    evaluator::Evaluator,
    syntax::Origin,
    value::Value,
};

/// The value of a variable, or the result of an expression.
#[derive(Clone)]
pub enum Data {
    /// Python's `None`.
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Any other number.
    Float(f64),
    /// A string that is never evaluated.
    Text(String),
    /// A string that is evaluated when it is read.
    Template(String),
    /// A list.
    List(Vec<Data>),
    /// A map, in its order.
    Map(Vec<(Data, Data)>),
    /// A map whose order is unknown, with the error for a template that depends on it.
    Unordered(Vec<(Data, Data)>, String),
    /// Some entries of a map, with the error for a template that needs others.
    Partial(Vec<(Data, Data)>, String),
    /// A value that is unknown, with the error for a template that uses it.
    Refused(String),
    /// The variables of a host, as an entry of `hostvars`.
    Host(Rc<dyn Scope>),
}

/// What a template can read.
pub trait Scope {
    /// A variable; `None` if it is undefined.
    fn variable(&self, name: &str) -> Option<Data>;

    /// A file that it includes or looks up.
    fn file(&self, _name: &str) -> Option<String> {
        None
    }

    /// The result of `secret(name)`.
    fn secret(&self, name: &str) -> std::result::Result<String, String> {
        Err(format!("the secret {name} cannot be read here"))
    }
}

/// Checks the syntax of a template.
pub fn check(source: &str) -> Result<()> {
    parser::template(source, Origin::File).map(drop)
}

fn content(value: Value) -> Result<String> {
    match value.finished()? {
        Value::None => Ok(String::new()),
        Value::Blank => fail("the result is an `if` without an `else`"),
        Value::Omit => fail("the result is omit"),
        other => other.text(),
    }
}

/// Renders a file, as Ansible's module `template` does.
pub fn render(source: &str, scope: &Rc<dyn Scope>) -> Result<String> {
    content(Evaluator::default().template(source, Origin::File, scope)?)
}

/// Renders the argument of a task as a string. Unlike in a file, a backslash within `{{ }}` is no
/// escape.
pub fn argument(source: &str, scope: &Rc<dyn Scope>) -> Result<String> {
    content(Evaluator::default().template(source, Origin::Value, scope)?)
}

/// Evaluates the templates in some data. Returns `None` for `omit`.
pub fn value(data: &Data, scope: &Rc<dyn Scope>) -> Result<Option<Data>> {
    match Evaluator::default().load(data, scope).finished()? {
        Value::Omit => Ok(None),
        other => other.to_data().map(Some),
    }
}

/// Evaluates an expression without braces.
pub fn expression(source: &str, scope: &Rc<dyn Scope>) -> Result<Data> {
    Evaluator::default().bare(source, scope)?.finished()?.to_data()
}

/// Evaluates the `when` of a task. As in Ansible, the result must be true or false.
pub fn condition(source: &str, scope: &Rc<dyn Scope>) -> Result<bool> {
    let (mut evaluator, source) = (Evaluator::default(), source.trim());
    // Ansible would evaluate the templates within its strings.
    if syntax::is_template(source.strip_prefix("{{").unwrap_or(source)) {
        return fail("a condition is an expression; write it without {{ }}");
    }
    let result = if source.starts_with("{{") {
        evaluator.template(source, Origin::Value, scope)?
    } else {
        evaluator.bare(source, scope)?.finished()?
    };
    match result {
        Value::Bool(truth) => Ok(truth),
        other => fail(format!(
            "the result is a {}, not true or false; compare it, or add `| bool`",
            other.type_name()
        )),
    }
}
