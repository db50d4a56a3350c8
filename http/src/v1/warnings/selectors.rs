//! Warnings about selectors that select nothing, or that a typo makes select too much.

use std::collections::BTreeSet;

use kraken_engine::{
    model::{
        id::Name, manifest::NODE_KIND, nearest::nearest, object::Object, program::PROGRAM_KIND,
        selector::Selector,
    },
    store::{Store, policy::POLICY_KIND},
};

use super::{Finding, Report, Write};

/// Checks the selectors by which a write chooses its objects.
pub(super) fn requested(write: &Write<'_>, report: &mut Report) {
    for (kind, selector) in &write.scope.selectors {
        let check = |store| check(store, kind.as_ref().map(Name::as_str), selector);
        // The write itself may add or remove the label.
        if let Some(text) = check(write.before).filter(|_| check(write.after).is_some()) {
            report.general(text);
        }
    }
}

/// Checks the selector of a policy or a program.
pub(super) fn stored(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let (path, kind) = match object.key.kind.as_str() {
        POLICY_KIND => ("/selector", object.cfg.text("/kind").unwrap_or(NODE_KIND)),
        PROGRAM_KIND => ("/on", NODE_KIND),
        _ => return,
    };
    let text = match object.cfg.text(path).and_then(|text| text.parse().ok()) {
        Some(selector) => check(store, Some(kind), &selector),
        None => (store.shows_all() && store.of_kind(kind).next().is_none())
            .then(|| format!("it selects nothing: there is no {kind}")),
    };
    found.extend(text.map(|text| Finding::new(path, text)));
}

/// The warning for a selector over one kind, or over all kinds.
pub(crate) fn check(store: &Store, kind: Option<&str>, selector: &Selector) -> Option<String> {
    let labels = || {
        let all = kind.is_none().then(|| store.objects()).into_iter().flatten();
        kind.into_iter().flat_map(|kind| store.of_kind(kind)).chain(all).map(|it| &it.labels)
    };
    let visible = if store.shows_all() { "" } else { " that you may read" };
    let noun = format!("{}{visible}", kind.unwrap_or("object"));
    let unknown = selector.terms().find_map(|(name, value)| {
        let values = || labels().filter_map(|it| it.get(name)).map(String::as_str);
        if values().next().is_none() {
            let names = labels().flat_map(|it| it.keys()).map(Name::as_str);
            return Some(with_suggestion(name.as_str(), names.collect()));
        }
        let value = value.filter(|value| !values().any(|it| it == *value))?;
        Some(format!("{name}={}", with_suggestion(value, values().collect())))
    });
    let mut selected = labels().filter(|it| selector.matches(it));
    let Some(unknown) = unknown else {
        return selected.next().is_none().then(|| format!("selector {selector} selects no {noun}"));
    };
    let selected = match selected.count() {
        0 => "nothing".to_owned(),
        count => format!("{count} of {}", labels().count()),
    };
    Some(format!("selector {selector} selects {selected}: no {noun} has the label {unknown}"))
}

fn with_suggestion(given: &str, known: BTreeSet<&str>) -> String {
    match nearest(given, known) {
        Some(near) => format!("{given} (did you mean {near}?)"),
        None => given.to_owned(),
    }
}
