//! What a resource in Ansible's dialect can read. Its variables have no prefix and may be templates
//! themselves, so the scan follows them.
//!
//! The result is a template in the default dialect that reads the same. The store puts it into the
//! effective Cfg, where all other scans take it for the resource's source.

use std::collections::BTreeSet;

use super::{has_markup, is_word, mentions, queries::tags, secrets};
use crate::model::{data, expression, state::State, value::Value};

/// The key of a resource that has this template.
pub const READS: &str = "kraken.reads";
/// The words by which a template can compute the name of a variable.
const INDIRECT: [&str; 5] = ["vars", "lookup", "query", "q", "hostvars"];

/// The parts of a value's templates that are evaluated. A header can choose other delimiters.
fn code(value: &Value) -> String {
    let templates = data::strings(value).into_iter();
    let code = templates.map(|it| if it.starts_with("#jinja2:") { it } else { tags(&it) });
    code.collect()
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c| !is_word(c)).filter(|it| !it.is_empty())
}

/// Some code, followed by that of all variables that it can reach.
pub(crate) fn with_variables(cfg: &State, mut all: String) -> String {
    let (mut followed, mut scanned) = (BTreeSet::new(), 0);
    while scanned < all.len() {
        let new = words(&all[scanned..]).filter(|it| followed.insert((*it).to_owned()));
        let paths: Vec<String> = new.map(|name| format!("/vars/{name}")).collect();
        scanned = all.len();
        for path in paths {
            let below = format!("{path}/");
            let values = cfg.get(&path).into_iter().chain(cfg.below(&below).map(|it| it.1));
            let has_code = |it: &&Value| it.sources().any(has_markup);
            all.extend(values.filter(has_code).map(code));
        }
    }
    all
}

/// The names that some code can look up; `None` if it can compute one.
pub fn names(cfg: &State, code: String) -> Option<BTreeSet<String>> {
    let names: BTreeSet<_> = words(&with_variables(cfg, code)).map(str::to_owned).collect();
    INDIRECT.iter().all(|it| !names.contains(*it)).then_some(names)
}

/// Whether some code can read the list of nodes. A field, as in `user.groups`, does not.
pub(super) fn reads_nodes(code: &str) -> bool {
    let code = code.replace(".groups", "._groups");
    ["groups", "hostvars"].iter().any(|it| mentions(&code, it))
}

/// A template that reads what the resource with this prefix can. `is_template` gets a key.
pub fn reads(cfg: &State, prefix: &str, is_template: impl Fn(&str) -> bool) -> String {
    let own = cfg.below(prefix).filter(|it| is_template(it.0) || it.0 == expression::INCLUDES);
    let own = own.map(|it| code(it.1)).chain([tags(&expression::source(cfg, prefix))]);
    let code = with_variables(cfg, own.collect());
    let used: BTreeSet<&str> = words(&code).collect();
    let is_indirect = INDIRECT.iter().any(|it| used.contains(it));
    let has = |start: &str| used.iter().any(|it| it.starts_with(start) && *it != "ansible_managed");
    let parts = [
        (true, "vars"),
        (is_indirect || has("ansible_"), "facts"),
        (has("inventory_hostname"), "node.name"),
        (is_indirect || used.contains("group_names"), "node"),
        (reads_nodes(&code), "nodes()"),
        (is_indirect || used.contains("item"), "item"),
    ];
    let parts = parts.into_iter().filter(|it| it.0).map(|it| it.1.to_owned());
    let named = secrets(&code).collect::<BTreeSet<_>>().into_iter();
    let parts = parts.chain(named.map(|it| format!("secret('{it}')")));
    parts.flat_map(|it| ["{{ ".to_owned(), it, " }}".to_owned()]).collect()
}
