//! What a template uses, found without evaluating it.

use std::collections::BTreeSet;

use crate::{
    ast::{Argument, Body, Expr, Statement},
    error::Result,
    evaluator::{
        filters::{self, builtin_name},
        functions::LOOKUPS,
        predicates,
    },
    parser,
    syntax::Origin,
    value::Value,
};

/// What a template may use, on any of its branches.
#[derive(Debug, Default)]
pub struct Uses {
    /// The names that it reads, including its own.
    pub names: BTreeSet<String>,
    /// The files that it includes, imports or looks up by a literal name.
    pub files: BTreeSet<String>,
    /// What would be refused, such as `the filter ipaddr`.
    pub unsupported: BTreeSet<String>,
}

/// Inspects a template. Fails for a syntax error.
pub fn uses(source: &str) -> Result<Uses> {
    let mut uses = Uses::default();
    uses.body(&parser::template(source, Origin::File)?.body);
    Ok(uses)
}

/// The files that a template names literally.
pub fn files(source: &str) -> Vec<String> {
    uses(source).map_or_default(|it| Vec::from_iter(it.files))
}

fn literal(expr: &Expr) -> Option<&str> {
    if let Expr::Constant(Value::Str(text)) = expr { Some(text) } else { None }
}

impl Uses {
    fn body(&mut self, body: &Body) {
        for (statement, _) in body {
            match statement {
                Statement::Text(_) | Statement::Declare(_) => {}
                Statement::Print(expr) | Statement::Set(_, expr) => self.expr(expr),
                Statement::If(branches) => {
                    for (condition, body) in branches {
                        self.expr(condition);
                        self.body(body);
                    }
                }
                Statement::For(it) => {
                    self.all([&it.items].into_iter().chain(&it.condition));
                    self.body(&it.body);
                    self.body(&it.otherwise);
                }
                Statement::With(names, body) => {
                    self.all(names.iter().map(|it| &it.1));
                    self.body(body);
                }
                Statement::Macro(it) | Statement::Block(it) => {
                    self.all(it.parameters.iter().flat_map(|it| &it.1));
                    self.body(&it.body);
                }
                Statement::Load { name, .. } => {
                    let names =
                        if let Expr::List(all) = name { all } else { std::slice::from_ref(name) };
                    for name in names {
                        self.file(name);
                    }
                    self.expr(name);
                }
            }
        }
    }

    fn file(&mut self, name: &Expr) {
        match literal(name) {
            Some(name) => self.files.insert(name.to_owned()),
            None => self.unsupported.insert("a file with a computed name".to_owned()),
        };
    }

    fn all<'a>(&mut self, all: impl IntoIterator<Item = &'a Expr>) {
        all.into_iter().for_each(|it| self.expr(it));
    }

    fn expr(&mut self, expr: &Expr) {
        match expr {
            Expr::Constant(_) => {}
            Expr::Name(name) => drop(self.names.insert(name.clone())),
            Expr::List(items) | Expr::Tuple(items) => self.all(items),
            Expr::Map(entries) => self.all(entries.iter().flat_map(|it| [&it.0, &it.1])),
            Expr::Attribute(inner, _) | Expr::Unary(_, inner) => self.expr(inner),
            Expr::Item(parts) | Expr::Binary(_, parts) => self.all(&**parts),
            Expr::Slice(parts) => self.all(&**parts),
            Expr::If(parts) => self.all(&**parts),
            Expr::Compare(first, rest) => self.all(rest.iter().map(|it| &it.1).chain([&**first])),
            Expr::Captured(body) => self.body(body),
            Expr::Caller(it) => self.body(&it.body),
            Expr::Call(inner, arguments)
            | Expr::Filter(inner, _, arguments)
            | Expr::Test(inner, _, arguments) => {
                let values: Vec<&Expr> = arguments
                    .iter()
                    .map(
                        |(Argument::Positional(it)
                         | Argument::Named(_, it)
                         | Argument::Spread(it))| it,
                    )
                    .collect();
                self.plugin(expr, &values);
                self.all(values.into_iter().chain([&**inner]));
            }
        }
    }

    fn plugin(&mut self, call: &Expr, arguments: &[&Expr]) {
        let missing = match call {
            Expr::Filter(_, name, _) if filters::find(name).is_none() => {
                format!("the filter {name}")
            }
            Expr::Test(_, name, _) if !predicates::exists(name) => format!("the test {name}"),
            Expr::Call(callee, _) => match &**callee {
                Expr::Name(name) if ["lookup", "query", "q"].contains(&&**name) => {
                    match arguments.first().and_then(|it| literal(it)).map(builtin_name) {
                        Some("file" | "template") => {
                            return arguments[1..].iter().for_each(|it| self.file(it));
                        }
                        Some(plugin) if LOOKUPS.contains(&plugin) => return,
                        plugin => {
                            format!("the lookup {}", plugin.unwrap_or("with a computed name"))
                        }
                    }
                }
                Expr::Name(name) if ["now", "cycler", "joiner"].contains(&&**name) => {
                    format!("the function {name}")
                }
                _ => return,
            },
            _ => return,
        };
        self.unsupported.insert(missing);
    }
}
