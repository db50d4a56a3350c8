//! Says how the actual state of a resource differs from the desired one.

use std::time::Duration;

use kraken_engine::model::{resource::inspection::Comparison, value::Value};
use similar::TextDiff;

use super::{Actual, Instance, ResourceType};

/// Most lines of one diff.
const DIFF_LINES_MAX: usize = 200;
/// After this time a diff is no longer minimal.
const DIFF_TIMEOUT: Duration = Duration::from_millis(50);
/// The longest value that is quoted in a sentence, in bytes.
const QUOTED_BYTES_MAX: usize = 64;

/// The first lines of a unified diff.
pub fn unified_diff(name: &str, old: &str, new: &str) -> Vec<String> {
    diff_with_context(name, (old, new), 3)
}

/// The same with this many unchanged lines around each change.
pub(super) fn diff_with_context(name: &str, texts: (&str, &str), context: usize) -> Vec<String> {
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(texts.0, texts.1);
    let diff = diff.unified_diff().context_radius(context).header(name, name).to_string();
    let mut all = diff.split_terminator('\n');
    let mut lines: Vec<String> = all.by_ref().take(DIFF_LINES_MAX).map(str::to_owned).collect();
    lines.extend(
        Some(all.count()).filter(|more| *more > 0).map(|more| format!("({more} more lines)")),
    );
    lines
}

pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Int(_), Value::Float(_)) | (Value::Float(_), Value::Int(_)) => {
            one.as_number() == other.as_number()
        }
        _ => one == other,
    }
}

fn quoted(value: &Value) -> Option<String> {
    let text =
        Some(value.to_string()).filter(|it| it.len() <= QUOTED_BYTES_MAX && !it.contains('\n'))?;
    Some(if text.is_empty() || text.trim() != text { format!("{text:?}") } else { text })
}

fn lines(value: &Value) -> String {
    match value {
        Value::List(_) => value.texts().flat_map(|it| [it, "\n"]).collect(),
        _ => value.to_string(),
    }
}

/// Compares the state and the declared settings.
pub(super) fn compare<S>(of: &ResourceType, desired: &Instance<S>, actual: &Actual) -> Comparison {
    let [is, should] = [actual.exists, desired.is_present].map(|it| &of.states[usize::from(!it)]);
    let mut result = Comparison { state: Some(is.clone()), ..Comparison::default() };
    result.differences.extend((is != should).then(|| format!("state is {is}, should be {should}")));
    for (key, wanted) in desired.values.iter().filter(|_| desired.is_present || of.process) {
        let Some(setting) = of.setting_at(key).filter(|it| !it.identity && !it.parameter) else {
            continue;
        };
        let found = actual.settings.as_ref().and_then(|it| it.get(key));
        if found.is_some_and(|it| is_same(it, wanted)) {
            continue;
        }
        let is_secret =
            setting.secret || actual.is_secret || setting.template && desired.has_secrets();
        let both = found.map_or_else(|| Some("not set".to_owned()), quoted).zip(quoted(wanted));
        if both.is_none() && !is_secret && actual.diff.is_empty() {
            let (name, old) = ([&desired.prefix[1..], key].concat(), found.map(lines));
            result.diff.extend(unified_diff(&name, &old.unwrap_or_default(), &lines(wanted)));
        }
        if actual.exists || found.is_some() {
            result.differences.push(match both.filter(|_| !is_secret) {
                Some((is, should)) => format!("{key} is {is}, should be {should}"),
                None => format!("{key} differs"),
            });
        }
    }
    result.differences.extend(actual.drift.iter().cloned());
    result.diff.extend(actual.diff.iter().cloned());
    result.warnings.clone_from(&actual.remarks);
    result.refreshes = !result.differences.is_empty();
    result
}
