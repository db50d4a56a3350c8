//! Says how to write a value that has the wrong shape, or the name that another program gives it.

use kraken_engine::model::{
    manifest::{SetBy, Type},
    nearest::nearest,
    path::Path,
    resource::ResourceType,
    schema::Schema,
    value::Value,
};

/// The type, the key that other programs use, and what to write in its place.
const OTHER_NAMES: [(&str, &str, &str); 6] = [
    ("files", "dest", "write path"),
    ("files", "src", "write source, or templateFile for a template"),
    ("files", "group", "write it as part of owner, as in owner: root:adm"),
    ("files", "user", "write owner"),
    ("services", "cmd", "write command"),
    ("services", "environment", "write env"),
];

/// The keys that may be set for a resource of a type, in the order of their declaration.
fn settings<'a>(schema: &'a Schema, of: &ResourceType) -> Vec<&'a str> {
    let (prefix, mut keys) = (format!("/{}/*/", of.name), Vec::new());
    for rule in schema.rules().filter(|it| it.set_by == SetBy::User) {
        let key = rule.pattern.as_str().strip_prefix(&prefix).and_then(|it| it.split('/').next());
        keys.extend(key.filter(|it| !keys.contains(it)));
    }
    keys
}

/// A better message than the store's for a value that it refuses; `None` if there is none.
pub(crate) fn explain(schema: &Schema, path: &Path, value: &Value) -> Option<String> {
    let refusal = schema.check_set(path, value).err()?;
    let segments: Vec<&str> = path.segments().collect();
    let of = schema.resource_type(&format!("{path}/"));
    let scalar = path.parent().and_then(|it| Some((schema.rule_at(&it)?, it)));
    match (&segments[..], of) {
        ([_, _, "state"], Some(of)) if of.explicit_state && !of.states[1].is_empty() => {
            Type::Enum(of.states.to_vec()).check(value).err().map(|why| with_state(why, of, value))
        }
        ([_, _, "state"], Some(of)) => Some(with_state(refusal, of, value)),
        _ if schema.rule_at(path).is_some() => None,
        (["selector", label], _) if scalar.is_some() => {
            Some(format!("a selector is a string, not a mapping; write selector: {label}={value}"))
        }
        _ if scalar.as_ref().is_some_and(|(rule, _)| rule.set_by == SetBy::User) => {
            scalar.map(|(_, parent)| format!("{parent} takes one value, not a mapping"))
        }
        ([name], Some(_)) => {
            let items = value.texts().chain(value.as_str()).take(3);
            let example: Vec<String> = items.map(|it| format!("{it}: {{}}")).collect();
            let example =
                if example.is_empty() { "NAME: {}".to_owned() } else { example.join(", ") };
            Some(format!("{name} is a mapping by name; write {name}: {{{example}}}"))
        }
        ([kind, name], Some(of)) => Some(match settings(schema, of) {
            keys if keys.contains(&"value") => {
                format!("{name} is a mapping of settings; write {name}: {{value: {value}}}")
            }
            keys => format!("{name} is a mapping of settings; {kind} have {}", keys.join(", ")),
        }),
        ([kind, _, key], Some(of)) => unknown_setting(kind, key, &settings(schema, of)),
        ([name], None) if schema.inherits() && !refusal.contains("did you mean") => Some(format!(
            "{refusal}; for a label, use `kraken label`, and for a variable, vars/{name}"
        )),
        _ => None,
    }
}

/// Adds the state that Ansible or systemd would mean by this word.
fn with_state(why: String, of: &ResourceType, value: &Value) -> String {
    let meant = match value.as_str() {
        _ if why.contains("did you mean") => return why,
        Some("started" | "running" | "installed" | "mounted" | "active") => &of.states[0],
        Some("stopped" | "removed" | "unmounted" | "inactive") => &of.states[1],
        _ => return why,
    };
    format!("{why} (did you mean {meant}?)")
}

/// `None` for a typo, which the store's message corrects.
fn unknown_setting(kind: &str, key: &str, keys: &[&str]) -> Option<String> {
    let other = OTHER_NAMES.iter().find(|it| (it.0, it.1) == (kind, key));
    let remedy = match other {
        Some((.., remedy)) => (*remedy).to_owned(),
        None if nearest(key, keys.iter().copied()).is_some() => return None,
        None => format!("they have {}", keys.join(", ")),
    };
    Some(format!("{kind} have no setting {key}; {remedy}"))
}
