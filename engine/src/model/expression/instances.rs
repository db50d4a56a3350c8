//! Makes the instances of one prototype from the outcomes of its expressions.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_64;

use super::{FOR_EACH, FOR_EACH_ITEMS_MAX, ITEM, Outcome, PROTOTYPE, WHEN, is_ansible};
use crate::model::{
    data::Tag,
    manifest::Type,
    path::Path,
    resource::{self, ResourceType, TREE_SEPARATOR},
    schema::Schema,
    state::State,
    template::CONTEXT,
    value::{Finite, LIST_ITEMS_MAX, STRING_BYTES_MAX, Value},
};

/// The longest part of an instance's key that comes from its item, in bytes.
const SLUG_BYTES_MAX: usize = 40;

/// The instances of the prototype with this prefix. An error names the setting.
pub fn instances(
    schema: &Schema,
    cfg: &State,
    prefix: &str,
    outcomes: &[Outcome],
) -> Result<State, String> {
    let of = schema.resource_type(prefix).ok_or("its type is not declared")?;
    if outcomes.len() > FOR_EACH_ITEMS_MAX {
        return Err(format!("forEach is limited to {FOR_EACH_ITEMS_MAX} items"));
    }
    let (mut all, mut order) = (BTreeMap::<String, State>::new(), Vec::new());
    for outcome in outcomes {
        let own = settings(schema, of, (cfg, prefix), outcome)?;
        let name = match outcome.item.first() {
            Some(item) => {
                let slug = slug(&distinction(of, (&own, prefix), outcome, item));
                format!("{}{TREE_SEPARATOR}{slug}/", prefix.trim_end_matches('/'))
            }
            None => prefix.to_owned(),
        };
        let reference = name.trim_matches('/');
        // An undo may have left a tombstone of this very instance.
        if name != prefix && resource::exists(cfg, &name) && !resource::is_leaving(cfg, &name) {
            return Err(format!("{reference} is declared already; rename one of them"));
        }
        if all.get(&name).is_some_and(|it| *it != own) {
            return Err(format!("two items give {reference} different settings; keep one of them"));
        }
        order.extend(all.insert(name.clone(), own).is_none().then_some(name));
    }
    for (earlier, name) in order.iter().zip(order.iter().skip(1)).filter(|_| of.ordered) {
        let (Some(own), path) = (all.get_mut(name), [prefix, "after"].concat()) else { continue };
        let after = own.texts(&path).chain([earlier.trim_matches('/')]);
        own.put(&path, Some(after.map(Value::from).collect()));
    }
    let mut state = State::new();
    for (name, own) in &all {
        for (key, value) in own.below(prefix) {
            let path = Path::new([name, key].concat()).map_err(|it| it.to_string())?;
            state.set(path, value.clone()).map_err(|it| it.to_string())?;
        }
    }
    Ok(state)
}

/// The settings of one instance, at the paths of its prototype.
fn settings(
    schema: &Schema,
    of: &ResourceType,
    (cfg, prefix): (&State, &str),
    outcome: &Outcome,
) -> Result<State, String> {
    let mut own = State::new();
    for (path, value) in cfg.starting_with(prefix) {
        let key = &path.as_str()[prefix.len()..];
        if Tag::of(value) != Some(Tag::Expression) {
            let is_kept = ![WHEN, FOR_EACH, PROTOTYPE].contains(&key);
            own.put(path.as_str(), is_kept.then(|| value.clone()));
            continue;
        }
        let is_needed = key == "state" || of.setting_at(key).is_some_and(|it| it.identity);
        let result = outcome.values.get(key).unwrap_or(&Json::Null);
        if is_needed && (result.is_null() || result == "") {
            return Err(format!("{key}: the result is empty"));
        }
        let rule = schema.rule_at(path).filter(|_| !result.is_null());
        let Some(wanted) = rule.map(|it| &it.value_type) else { continue };
        let is_octal = key == "mode" && is_ansible(cfg, prefix);
        let value = convert(wanted, result, is_octal)
            .and_then(|it| schema.check_set(path, &it).map(|()| it))
            .map_err(|why| format!("{key}: {why}"))?;
        own.put(path.as_str(), Some(value));
    }
    let context = [prefix, CONTEXT].concat();
    let reads_item = own.below(prefix).any(|it| of.is_template(it.0));
    if !reads_item {
        own.put(&context, None);
    } else if let Some(item) = outcome.item.first() {
        let digest = format!("item {:016x}", xxh3_64(item.to_string().as_bytes()));
        let all = own.texts(&context).chain([&*digest]).map(Value::from).collect();
        own.put(&context, Some(all));
        let item = Tag::Ansible.encode(item).map_err(|why| format!("an item: {why}"))?;
        own.put(&[prefix, ITEM].concat(), Some(item));
    }
    Ok(own)
}

/// The result of an expression as a value of a setting. For Ansible, `0644` is a number.
fn convert(wanted: &Type, result: &Json, is_octal: bool) -> Result<Value, String> {
    let text = |json: &Json| match json {
        Json::String(text) if text.len() > STRING_BYTES_MAX => {
            Err(format!("the result is no text of up to {STRING_BYTES_MAX} bytes"))
        }
        Json::String(text) => Ok(Value::from(&**text)),
        Json::Number(number) => match number.as_u64().filter(|_| is_octal) {
            Some(mode) => Ok(format!("{mode:04o}").into()),
            None => Ok(number.to_string().into()),
        },
        _ => Err(format!("the result is {:.80}, and should be a string", json.to_string())),
    };
    match (wanted, result) {
        (Type::Texts, Json::Array(items)) if items.len() > LIST_ITEMS_MAX => {
            Err(format!("a list is limited to {LIST_ITEMS_MAX} items"))
        }
        // An item that is an expression may give several, or none.
        (Type::Texts, Json::Array(items)) => {
            let all = items.iter().filter(|it| !it.is_null());
            let all = all.flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), |it| it));
            all.map(text).collect()
        }
        (Type::Texts, _) => Ok(Value::from_iter([text(result)?])),
        (Type::Text | Type::Enum(_), _) => text(result),
        (_, Json::String(typed)) => Ok(wanted.read(typed)),
        (_, Json::Bool(truth)) => Ok((*truth).into()),
        (_, Json::Number(number)) => {
            let float = || number.as_f64().and_then(Finite::new).map(Value::Float);
            number.as_i64().map(Value::Int).or_else(float).ok_or("it is too large".to_owned())
        }
        _ => text(result),
    }
}

/// What tells an instance from its siblings, wherever its item stands in the list: its identity if
/// that is computed, and the item or its name if the identity is literal or incomplete.
fn distinction(
    of: &ResourceType,
    (own, prefix): (&State, &str),
    outcome: &Outcome,
    item: &Json,
) -> String {
    let name = ["name", "key"].iter().find_map(|it| item.get(it)).unwrap_or(item);
    let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
    let keys = || of.settings.iter().filter(|it| it.1.identity).map(|it| it.0);
    if !keys().any(|it| outcome.values.contains_key(it)) {
        name
    } else if keys().all(|it| own.get(&[prefix, it].concat()).is_some()) {
        of.identity(own, prefix)
    } else {
        format!("{}/{name}", of.identity(own, prefix))
    }
}

/// A text as part of a key. If it does not fit as it is, its end and a digest stand for it.
fn slug(text: &str) -> String {
    let is_kept = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if (1..=SLUG_BYTES_MAX).contains(&text.len()) && text.chars().all(is_kept) {
        return text.to_owned();
    }
    let last = text.rsplit('/').find(|it| !it.is_empty()).unwrap_or_default();
    let last: String = last.chars().filter(|c| is_kept(*c)).take(SLUG_BYTES_MAX - 9).collect();
    format!("{last}-{:08x}", xxh3_64(text.as_bytes()) >> 32)
}
