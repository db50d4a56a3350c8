//! The filters of Jinja and Ansible. Each module has a table of them by name.

mod json;
pub(crate) mod lists;
pub(crate) mod maps;
pub(crate) mod numbers;
mod selection;
mod text;
mod yaml;

use crate::{
    arguments::Arguments,
    error::{Result, fail, unsupported},
    evaluator::Evaluator,
    value::Value,
};

type Filter = fn(&mut Evaluator, Value, Arguments) -> Result<Value>;
/// Filters, each with its names.
type Table = &'static [(&'static str, Filter)];

/// The filters that take undefined values.
const TOLERANT: Table = &[
    ("default d", |_, input, arguments| {
        let [default, is_for_false] = arguments.bind(["default_value", "boolean"])?;
        let is_replaced = input.is_undefined() || is_for_false.flag(false)? && !input.is_true()?;
        Ok(if is_replaced { default.0.unwrap_or_else(|| "".into()) } else { input })
    }),
    ("mandatory", |_, input, arguments| {
        let [message] = arguments.bind(["msg"])?;
        input.valid().cloned().or_else(|why| fail(message.string(&why.to_string())?))
    }),
    ("ternary", |_, input, arguments| {
        let [yes, no, neither] = arguments.bind(["true_val", "false_val", "none_val"])?;
        match (&input, neither.some()) {
            (Value::None, Some(neither)) => Ok(neither),
            _ if input.is_true()? => yes.required(),
            _ => no.required(),
        }
    }),
];

/// The name of a plugin without the collection that Ansible brings.
pub(crate) fn builtin_name(name: &str) -> &str {
    let short = name.strip_prefix("ansible.builtin.");
    short.or_else(|| name.strip_prefix("ansible.legacy.")).unwrap_or(name)
}

fn find_in(table: Table, name: &str) -> Option<Filter> {
    table.iter().find(|it| it.0.split(' ').any(|it| it == name)).map(|it| it.1)
}

pub(crate) fn find(name: &str) -> Option<Filter> {
    let tables = [
        TOLERANT,
        text::FILTERS,
        numbers::FILTERS,
        lists::FILTERS,
        selection::FILTERS,
        maps::FILTERS,
        json::FILTERS,
        yaml::FILTERS,
    ];
    tables.into_iter().find_map(|it| find_in(it, builtin_name(name)))
}

pub(crate) fn apply(
    evaluator: &mut Evaluator,
    name: &str,
    input: Value,
    arguments: Arguments,
) -> Result<Value> {
    let Some(filter) = find(name) else { return unsupported(format!("the filter {name}")) };
    let input = input.known()?;
    if matches!(input, Value::Blank) {
        return fail(format!("the input of {name} has an `if` without an `else`"));
    }
    if find_in(TOLERANT, builtin_name(name)).is_none() {
        [&input].into_iter().chain(arguments.all()).try_for_each(|it| it.valid().map(drop))?;
    }
    evaluator.spend(if input.is_sequence() { input.length()? / 16 } else { 0 })?;
    evaluator.nested(|it| filter(it, input, arguments))
}
