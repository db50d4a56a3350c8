//! The global functions, and the lookups that need no controller.

use std::{cell::RefCell, rc::Rc};

use crate::{
    Data, Scope,
    arguments::Arguments,
    error::{Error, Result, fail, unsupported},
    evaluator::{
        Evaluator, Frame,
        filters::{builtin_name, lists::flatten, maps::entries_as_items},
        methods::dictionary,
        operators,
    },
    lexer::is_space,
    syntax::{Origin, is_template},
    value::{ITEMS_MAX, Value, check_size},
};

pub(crate) const LOOKUPS: [&str; 6] = ["vars", "file", "template", "items", "list", "dict"];

/// A scope with the `template_vars` of a lookup.
struct Extended(Rc<dyn Scope>, Vec<(Data, Data)>);

impl Extended {
    fn of(scope: &Rc<dyn Scope>, added: Option<&Value>) -> Result<Rc<dyn Scope>> {
        match added.map(Value::to_data).transpose()? {
            None => Ok(scope.clone()),
            Some(Data::Map(added)) => Ok(Rc::new(Self(scope.clone(), added))),
            Some(_) => fail("template_vars must be a map"),
        }
    }
}

impl Scope for Extended {
    fn variable(&self, name: &str) -> Option<Data> {
        let added = self.1.iter().find(|it| matches!(&it.0, Data::Text(key) if key == name));
        added.map(|it| it.1.clone()).or_else(|| self.0.variable(name))
    }

    fn file(&self, name: &str) -> Option<String> {
        self.0.file(name)
    }

    fn secret(&self, name: &str) -> std::result::Result<String, String> {
        self.0.secret(name)
    }
}

pub(crate) fn call(
    evaluator: &mut Evaluator,
    name: &str,
    arguments: Arguments,
    frame: &Frame,
) -> Result<Value> {
    match name {
        "range" => {
            let bounds = arguments.rest()?.iter().map(Value::as_int).collect::<Result<Vec<_>>>()?;
            let numbers = match bounds[..] {
                [stop] => operators::range(0, stop, 1),
                [start, stop] => operators::range(start, stop, 1),
                [start, stop, step] => operators::range(start, stop, step),
                _ => fail("range takes one to three numbers"),
            };
            let all: Rc<[Value]> = numbers?.take(ITEMS_MAX + 1).map(Value::Int).collect();
            check_size(all.len(), ITEMS_MAX)?;
            evaluator.spend(all.len()).map(|()| Value::Range(all))
        }
        "dict" => dictionary(arguments).map(Value::from),
        "namespace" => {
            let field = |it: &(Value, Value)| {
                it.1.check_depth(1)?;
                Ok((it.0.as_str()?.to_owned(), it.1.clone()))
            };
            let fields =
                dictionary(arguments)?.unordered()?.iter().map(field).collect::<Result<_>>();
            Ok(Value::Object(Rc::new(RefCell::new(fields?))))
        }
        "undef" => {
            let [hint] = arguments.bind(["hint"])?;
            Ok(Value::undefined(&format!("a variable ({})", hint.string("it is required")?)))
        }
        "secret" => {
            let name = arguments.one("name")?;
            frame.scope().secret(name.as_str()?).map(Value::from).map_err(Error::new)
        }
        "lookup" | "query" | "q" => lookup(evaluator, name != "lookup", arguments, frame),
        _ => unsupported(format!("the function {name}")),
    }
}

fn lookup(
    evaluator: &mut Evaluator,
    is_query: bool,
    mut arguments: Arguments,
    frame: &Frame,
) -> Result<Value> {
    let wants_list = arguments.take("wantlist").flag(false)? || is_query;
    let (default, scope) = (arguments.take("default").0, frame.scope());
    let added = arguments.take("template_vars").0;
    let terms = arguments.rest()?;
    let Some((plugin, terms)) = terms.split_first() else { return fail("name a lookup") };
    let (plugin, mut found) = (builtin_name(plugin.as_str()?), Vec::new());
    if !LOOKUPS.contains(&plugin) {
        return unsupported(format!("the lookup {plugin}; put its result into a variable"));
    }
    for term in terms {
        if term.as_str().is_ok_and(is_template) {
            return unsupported("{{ }} within the argument of a lookup; join its parts with ~");
        }
        let file = || {
            let name = term.as_str()?;
            let why = || Error::new(format!("{name} is not among its includes"));
            scope.file(name).ok_or_else(why)
        };
        match plugin {
            "vars" => {
                let name = term.as_str()?;
                let value = evaluator.variable(name, scope).or_else(|| default.clone());
                found.push(value.unwrap_or_else(|| Value::undefined(name)).known()?);
            }
            "file" => found.push(file()?.trim_end_matches(is_space).into()),
            "template" => {
                let scope = Extended::of(scope, added.as_ref())?;
                found
                    .push(evaluator.in_template(|it| it.template(&file()?, Origin::File, &scope))?);
            }
            "dict" => found.extend(entries_as_items(term, ["key", "value"])?),
            "items" => found.extend(flatten(vec![term.valid()?.clone()], Some(1), false)?),
            _ => found.push(term.valid()?.clone()),
        }
    }
    let texts: Result<Vec<&str>> = found.iter().map(Value::as_str).collect();
    Ok(match (&found[..], texts) {
        _ if wants_list || found.is_empty() => Value::from_iter(found),
        ([one], _) => one.clone(),
        (_, Ok(texts)) => texts.join(",").into(),
        _ => Value::from_iter(found),
    })
}
