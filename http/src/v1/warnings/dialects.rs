//! What the default dialect reads differently from Ansible, and braces that nothing evaluates.

use std::collections::BTreeSet;

use kraken_engine::{
    model::{
        data::{self, Tag},
        expression, inherit,
        manifest::NODE_KIND,
        object::Object,
        resource,
        selector::Selector,
        state::State,
        template::{self, has_markup, may_read_variable},
    },
    store::Store,
};

use super::Finding;

const VERSION: &str = "facts.distribution.version";
const REMEDY: &str = "or set `dialect: ansible`";

/// Checks the resources of a node, or of a profile that selects none. Other profiles are checked on
/// their first node.
pub(super) fn traps(store: &Store, object: &Object, found: &mut Vec<Finding>) {
    let Some(schema) = store.catalog().node_schema() else { return };
    let own;
    let (cfg, top) = if object.key.is_node() {
        (&object.cfg, "")
    } else if store.catalog().is_profile(&object.key.kind)
        && !expression::is_ansible(&object.cfg, "/")
        && selects_none(store, object)
    {
        own = of_profile(object);
        (&own, "/node")
    } else {
        return;
    };
    for (prefix, _, source) in template::of_resources(schema, cfg) {
        let is_ansible = expression::is_ansible(cfg, prefix)
            || expression::is_ansible(cfg, "/") && cfg.get(&format!("{prefix}dialect")).is_none();
        let all = if is_ansible { Vec::new() } else { of_template(cfg, source) };
        let name = prefix.trim_matches('/');
        found.extend(all.into_iter().map(|it| {
            Finding::new([top, prefix].concat(), format!("the template of {name} {it}"))
        }));
    }
    for (path, value) in cfg.iter().filter(|_| !expression::is_enabled(&object.cfg)) {
        let is_meant = |it: &str| {
            ["{{ vars.", "{{vars.", "{{ item", "{{item"].iter().any(|start| it.contains(start))
        };
        if value.texts().chain(value.as_str()).any(is_meant)
            && Tag::of(value).is_none()
            && expression::is_expression(schema, path, value)
        {
            let text = format!(
                "{path} is used as it is written, with its braces; only a profile with \
                 `expressions: true` evaluates them"
            );
            let prefix = resource::split(path.as_str()).unwrap_or_default().0;
            found.push(Finding::new([top, prefix].concat(), text));
        }
    }
}

fn selects_none(store: &Store, profile: &Object) -> bool {
    let selector = profile.cfg.text("/selector").and_then(|it| it.parse::<Selector>().ok());
    !store
        .of_kind(NODE_KIND)
        .any(|node| selector.as_ref().is_none_or(|it| it.matches(&node.labels)))
}

fn of_profile(profile: &Object) -> State {
    let mut cfg = State::new();
    for (path, value) in profile.cfg.iter() {
        if let Some(inner) = inherit::node_path(path) {
            cfg.put(inner.as_str(), Some(value.clone()));
        }
    }
    cfg
}

/// The traps of one template, each as the rest of a sentence about it.
fn of_template(cfg: &State, source: &str) -> Vec<String> {
    let (code, mut found) = (template::tags(source), BTreeSet::new());
    if source.starts_with("#jinja2:") {
        found.insert(format!("prints its #jinja2: header and ignores it; remove it, {REMEDY}"));
    }
    if is_ordered_with_a_number(&code, VERSION) {
        found.insert(format!(
            "compares the string {VERSION} with a number, which gives the same result on each \
             node; add `| float`"
        ));
    }
    let bare = bare_names(&code);
    for (path, value) in cfg.below("/vars/") {
        let name = path.split('/').next().unwrap_or_default();
        if bare.contains(name) {
            found.insert(format!("reads {name}, which is undefined; write vars.{name}, {REMEDY}"));
        }
        let written = format!("vars.{}", path.replace('/', "."));
        if !code.contains(&written) || !may_read_variable(source, name) {
            continue;
        }
        if data::strings(value).iter().any(|it| has_markup(it)) {
            found.insert(format!(
                "inserts {written} with its braces, unevaluated; write its value, {REMEDY}"
            ));
        }
        let word =
            value.as_str().filter(|it| ["no", "off"].iter().any(|no| it.eq_ignore_ascii_case(no)));
        if let Some(word) = word.filter(|_| is_tested(&code, &written)) {
            found.insert(format!(
                "takes {written} for true, as {word} is a string; write false, add `| bool`, \
                 {REMEDY}"
            ));
        }
    }
    found.into_iter().collect()
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Whether some code uses a variable as a condition, as it is.
fn is_tested(code: &str, variable: &str) -> bool {
    code.match_indices(variable).any(|(at, _)| {
        let (before, after) =
            (code[..at].trim_end_matches([' ', '(']), &code[at + variable.len()..]);
        [" if", "%if", " elif", " not", " and", " or"].iter().any(|it| before.ends_with(it))
            && !after.starts_with(is_word)
            && !after.trim_start().starts_with(['|', '=', '!', '.', '['])
            && ![" in ", " is ", " not "].iter().any(|it| after.starts_with(it))
    })
}

/// Whether some code tests a value, as it is, for being less or greater than a number.
fn is_ordered_with_a_number(code: &str, value: &str) -> bool {
    code.split(value).skip(1).any(|rest| {
        let operand = rest.trim_start().strip_prefix(['<', '>']).unwrap_or_default();
        operand.trim_start_matches(['=', ' ']).starts_with(|it: char| it.is_ascii_digit())
    })
}

/// The names that some code reads without defining them: no fields, filters, functions or strings.
fn bare_names(code: &str) -> BTreeSet<&str> {
    let (mut read, mut defined, mut quote) =
        (BTreeSet::new(), BTreeSet::from(["node", "vars", "facts", "item", "loop"]), None);
    let (mut is_defining, mut start) = (false, 0);
    for (at, c) in code.char_indices().filter(|it| !is_word(it.1)) {
        let (word, before) = (&code[start..at], code[..start].trim_end());
        let next = code[at..].trim_start();
        match word {
            _ if quote.is_some() => {}
            "for" | "set" | "with" | "macro" | "call" => is_defining = true,
            "in" => is_defining = false,
            _ if is_defining => drop(defined.insert(word)),
            _ if before.ends_with(['.', '|'])
                || before.ends_with(" is")
                || next.starts_with('(') => {}
            _ if next.starts_with('=') && !next.starts_with("==") => {}
            _ => drop(read.insert(word)),
        }
        is_defining &= quote.is_some() || !matches!(c, '=' | ';');
        if matches!(c, '"' | '\'') && quote.is_none_or(|it| it == c) {
            quote = quote.xor(Some(c));
        }
        start = at + c.len_utf8();
    }
    &read - &defined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_traps_get_a_warning() {
        let mut cfg = State::new();
        for (name, value) in [("port", "22"), ("root", "no"), ("bin", "{{ vars.top }}/bin")] {
            cfg.put(&format!("/vars/{name}"), Some(value.into()));
        }
        for (source, expected) in [
            ("{{ port | default(22) }}", Some("write vars.port")),
            ("{% if vars.root %}open{% endif %}", Some("no is a string")),
            ("{{ vars.bin }}", Some("with its braces")),
            ("{% if facts.distribution.version >= 12 %}{% endif %}", Some("with a number")),
            ("{% if facts.distribution.version | float >= 12 %}{% endif %}", None),
            ("#jinja2: lstrip_blocks: True\n", Some("header")),
            (
                "port {{ vars.port }} {{ vars.root }} {{ 'port' }} {{ x.port }} {{ f(port=1) }}",
                None,
            ),
            ("{% for port in vars.all %}{{ port }}{% endfor %}", None),
            (
                "{% set port = 1 %}{{ port }}\
                 {% if vars.root == 'no' or vars.root | bool %}{% endif %}",
                None,
            ),
        ] {
            let found = of_template(&cfg, source);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{source}: {found:?}");
            assert!(expected.is_none_or(|it| found[0].contains(it)), "{source}: {found:?}");
        }
    }
}
