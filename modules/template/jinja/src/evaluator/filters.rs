//! The filters of Jinja and Ansible. Each module has a table of them by name.

mod json;
pub(crate) mod lists;
pub(crate) mod maps;
pub(crate) mod numbers;
mod selection;
mod text;
mod wrapping;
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

const WITHOUT_ARGUMENTS: &str = "abs basename capitalize checksum count dirname e escape first \
    items last length list lower path_join quote reverse safe sha1 splitext string title \
    type_debug upper urlencode";
/// The filters that take a list with undefined items.
const SELECTIVE: &str = "count extract first last length map reject rejectattr select selectattr";

/// The filters that take undefined values.
const TOLERANT: Table = &[
    ("default d", |_, input, arguments| {
        let [default, is_for_false] = arguments.bind(["default_value", "boolean"])?;
        if let Some(other) = is_for_false.0.as_ref().filter(|it| !matches!(it, Value::Bool(_))) {
            return other.is_no("true or false");
        }
        let is_replaced = input.is_undefined() || is_for_false.flag(false)? && !input.is_true()?;
        Ok(if is_replaced { default.0.unwrap_or_else(|| "".into()) } else { input })
    }),
    ("mandatory", |_, input, arguments| {
        let [message] = arguments.bind(["msg"])?;
        input.valid().cloned().or_else(|why| fail(message.string(&why.to_string())?))
    }),
    ("ternary", |_, input, arguments| {
        let [yes, no, neither] = arguments.bind(["true_val", "false_val", "none_val"])?;
        let (yes, no) = (yes.required()?, no.required()?);
        match (&input, neither.some()) {
            (Value::None, Some(neither)) => Ok(neither),
            _ if input.is_true()? => Ok(yes),
            _ => Ok(no),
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
        wrapping::FILTERS,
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
    let (name, input) = (builtin_name(name), input.known()?);
    let is_among = |names: &str| names.split(' ').any(|it| it == name);
    if is_among(WITHOUT_ARGUMENTS) {
        arguments.clone().none()?;
    }

    evaluator.spend(if input.is_sequence() { input.length()? / 16 } else { 0 })?;
    if find_in(TOLERANT, name).is_some() {
        return filter(evaluator, input, arguments);
    }
    for value in [&input].into_iter().chain(arguments.all()) {
        if !is_among("count length") {
            value.prepare_reading();
        }
        match name {
            "combine" | "dict2items" | "dictsort" | "items" => value.check_values()?,
            _ if is_among(SELECTIVE) => drop(value.valid()?),
            _ => value.check_items()?,
        }
    }
    match input {
        Value::Markup(text) if is_among("e escape indent lower safe string trim upper") => {
            let input = Value::Str(text);
            let result =
                if is_among("e escape") { input } else { filter(evaluator, input, arguments)? };
            Ok(Value::Markup(result.text()?.into()))
        }
        Value::Markup(text) if is_among("b64encode from_json length replace") => {
            filter(evaluator, Value::Str(text), arguments)
        }
        Value::Markup(_) => unsupported(format!("{name} after tojson, escape or safe")),
        Value::Blank if !is_among("lower string trim upper") => {
            fail(format!("the input of {name} has an `if` without an `else`"))
        }
        _ => evaluator.nested(|it| filter(it, input, arguments)),
    }
}
