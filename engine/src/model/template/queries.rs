//! Which labels of other nodes a template can read through `nodes()`. Where the source leaves that
//! open, it counts as all of them.

use std::collections::BTreeSet;

use super::{after_word, is_word, mentions};
use crate::model::{id::Name, object::Labels, selector::Selector};

/// Filters that turn a list of nodes into another one.
const LIST_FILTERS: [&str; 6] = ["list", "rejectattr", "reverse", "selectattr", "sort", "unique"];
/// Filters that read no more of a list than its names or its length.
const SUMMARY_FILTERS: [&str; 3] = ["count", "fold", "length"];
/// Most uses of variables that are followed in one template.
const USES_MAX: usize = 256;
/// Follows each tag in the result of [`tags`].
const TAG_END: &str = ";";

/// The calls of `nodes()` in a template.
#[derive(Debug)]
pub(crate) struct NodeQueries {
    queries: Vec<Query>,
    /// The labels that it names; `None` if it may read any.
    labels: Option<BTreeSet<String>>,
    names_addresses: bool,
}

#[derive(Debug)]
enum Query {
    All,
    Matching(Selector),
    /// The selector is not a literal.
    Computed,
}

impl NodeQueries {
    /// Scans a template. `None` if it does not call `nodes()`.
    pub(crate) fn of(source: &str) -> Option<Self> {
        // A field of that name, as in `vars.nodes`, is not the function.
        let code = tags(source).replace(".nodes", "._nodes");
        let queries: Vec<Query> = after_word(&code, "nodes").map(query).collect();
        let named: Option<BTreeSet<_>> = after_word(&code, "labels").map(field_name).collect();
        let has_neighbours = ["previtem", "nextitem"].iter().any(|word| mentions(&code, word));
        let mut uses = Uses { code: &code, followed: BTreeSet::new(), left: USES_MAX };
        let labels = named.filter(|_| !has_neighbours && uses.name_fields("nodes", Kind::List));
        let names_addresses =
            ["address", "addresses", "interfaces"].iter().any(|word| mentions(source, word));
        (!queries.is_empty()).then_some(Self { queries, labels, names_addresses })
    }

    /// Whether the result can depend on the addresses of nodes.
    pub(super) fn reads_addresses(&self) -> bool {
        self.names_addresses || self.labels.is_none()
    }

    /// Whether the result can have a node with these labels.
    pub(crate) fn lists(&self, labels: &Labels) -> bool {
        self.queries.iter().any(|it| !matches!(it, Query::Matching(it) if !it.matches(labels)))
    }

    /// The selectors that are literals.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.queries
            .iter()
            .filter_map(|it| if let Query::Matching(it) = it { Some(it) } else { None })
    }

    /// Whether the result can change when the labels of one node do.
    pub(crate) fn depends_on(&self, before: &Labels, after: &Labels) -> bool {
        let is_read = |it: &Name| self.labels.as_ref().is_none_or(|all| all.contains(it.as_str()));
        let mut labels = before.keys().chain(after.keys());
        let changes_value = labels.any(|it| before.get(it) != after.get(it) && is_read(it));
        self.queries.iter().any(|query| match query {
            Query::All => changes_value,
            Query::Matching(it) if it.matches(before) => changes_value || !it.matches(after),
            Query::Matching(it) => it.matches(after),
            Query::Computed => before != after,
        })
    }
}

/// Whether a tag reads a field of this name, other than a label or a variable.
pub(super) fn names_field(source: &str, field: &str) -> bool {
    let code = tags(source);
    after_word(&code, field).any(|rest| {
        let before = &code[..code.len() - rest.len() - field.len()];
        let owner = before.trim_end_matches(['.', '[', '"', '\'']);
        owner != before
            && !rest.starts_with('=')
            && !["labels", "vars"].iter().any(|it| owner.ends_with(it))
    })
}

/// What a variable holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    List,
    Node,
}

/// Follows nodes through `for` and `set`. Any use that it does not know may print all labels.
struct Uses<'a> {
    code: &'a str,
    followed: BTreeSet<(&'a str, Kind)>,
    left: usize,
}

impl<'a> Uses<'a> {
    /// Whether each use of a variable names the fields that it reads.
    fn name_fields(&mut self, variable: &'a str, kind: Kind) -> bool {
        let code = self.code;
        !self.followed.insert((variable, kind))
            || after_word(code, variable).all(|rest| {
                self.left = self.left.saturating_sub(1);
                let before = &code[..code.len() - rest.len() - variable.len()];
                self.left > 0 && (before.ends_with('.') || self.names_field(before, rest, kind))
            })
    }

    fn names_field(&mut self, before: &'a str, rest: &str, kind: Kind) -> bool {
        let mut words = before
            .split(|c: char| c.is_whitespace() || "{%-=".contains(c))
            .rev()
            .filter(|it| !it.is_empty());
        let words = [(); 3].map(|()| words.next().unwrap_or_default());
        let (rest, kind) = if kind == Kind::List { after_list(rest) } else { (rest, kind) };
        let is_last = rest.trim_start_matches([' ', '-']).starts_with(TAG_END);
        match (words, kind) {
            (["for" | "set", ..] | [_, "for", _], _) => true,
            (["if", ..], _) if is_last => true,
            ([name, "set", _], _) if is_last => {
                name.chars().all(is_word) && self.name_fields(name, kind)
            }
            (["in", name, "for"], Kind::List) if is_last || rest.starts_with("if ") => {
                name.chars().all(is_word) && self.name_fields(name, Kind::Node)
            }
            (["in", name, key], Kind::List) if key.ends_with(',') => {
                filter(rest)
                    .is_some_and(|it| it.0 == "groupby" && literal(it.1, '(', ",)").is_some())
                    && self.name_fields(name, Kind::List)
            }
            (["(", ..], Kind::Node) if rest.starts_with(')') => field_name(&rest[1..]).is_some(),
            (_, Kind::List) => filter(rest).is_some_and(|(name, rest)| {
                SUMMARY_FILTERS.contains(&name) || name == "map" && has_literal_attribute(rest)
            }),
            (_, Kind::Node) => field_name(rest).is_some(),
        }
    }
}

/// The name of the filter with which a text begins, and what follows that name.
fn filter(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('|')?.trim_start();
    Some(text.split_at(text.find(|c| !is_word(c))?))
}

/// Whether the arguments of a filter begin with `attribute="NAME"`.
fn has_literal_attribute(arguments: &str) -> bool {
    arguments.strip_prefix("(attribute").and_then(|it| literal(it, '=', ",)")).is_some()
}

/// Skips the arguments and list filters that follow a list, and an index that picks one node.
fn after_list(mut text: &str) -> (&str, Kind) {
    let is_literal = |it: &str| {
        !it.trim_start().starts_with('(')
            || literal(it, '(', ",)").is_some()
            || has_literal_attribute(it)
    };
    loop {
        let arguments = text.strip_prefix('(').and_then(|it| it.split_once(')'));
        text = arguments.map_or(text, |(_, rest)| rest).trim_start();
        let index = text.strip_prefix('[').and_then(|it| it.split_once(']'));
        match (filter(text), index) {
            (Some((name, rest)), _) if LIST_FILTERS.contains(&name) && is_literal(rest) => {
                text = rest;
            }
            (Some(("first" | "last", rest)), _) => return (rest, Kind::Node),
            (_, Some((index, rest))) if index.parse::<i32>().is_ok() => return (rest, Kind::Node),
            _ => return (text, Kind::List),
        }
    }
}

/// The source without the literal text between its tags. Delimiters within strings can only make
/// the result longer.
pub fn tags(source: &str) -> String {
    let starts = source.match_indices('{').map(|(at, _)| at);
    let mut starts = starts.filter(|at| source[at + 1..].starts_with(['{', '%'])).peekable();
    let mut code = String::new();
    while let Some(start) = starts.next() {
        let piece = &source[start..starts.peek().copied().unwrap_or(source.len())];
        let tag = &piece[..piece.rfind("}}").max(piece.rfind("%}")).unwrap_or(piece.len())];
        let is_in_string = ['"', '\''].iter().any(|quote| tag.matches(*quote).count() % 2 == 1);
        code.extend([if is_in_string { piece } else { tag }, TAG_END]);
    }
    code
}

/// The content of a plain string literal that stands alone between `open` and one of `close`.
fn literal<'a>(text: &'a str, open: char, close: &str) -> Option<&'a str> {
    let quoted = text.trim_start().strip_prefix(open)?.trim_start();
    let quote = quoted.chars().next().filter(|c| matches!(c, '"' | '\''))?;
    let (content, rest) = quoted[1..].split_once(quote)?;
    (rest.trim_start().starts_with(|c| close.contains(c)) && !content.contains('\\'))
        .then_some(content)
}

/// Reads what follows the word `nodes`.
fn query(rest: &str) -> Query {
    if rest.starts_with("()") {
        return Query::All;
    }
    literal(rest, '(', ")").and_then(|it| it.parse().ok()).map_or(Query::Computed, Query::Matching)
}

/// Reads the access to a field: `.rack`, `["rack"]` or `.get("rack")`.
fn field_name(rest: &str) -> Option<String> {
    let Some(field) = rest.strip_prefix('.') else {
        return literal(rest, '[', "]").map(str::to_owned);
    };
    let (name, rest) = field.split_at(field.find(|c| !is_word(c)).unwrap_or(field.len()));
    if name == "get" {
        return literal(rest, '(', ",)").map(str::to_owned);
    }
    // In `map(attribute="labels.a-b")`, the name goes on.
    let is_whole =
        !name.is_empty() && !rest.starts_with('-') && !rest.trim_start().starts_with('(');
    is_whole.then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_template_depends_on_the_labels_that_it_selects_by_or_reads() {
        let before: Labels = [(Name::constant("role"), "web".to_owned())].into();
        for (source, expected) in [
            ("# all nodes (web) and labels\n{{ vars.nodes }} {{ node.labels.rack }}", ""),
            ("{% for n in nodes() %}{{ n.address }} has labels\n{% endfor %}", ""),
            ("{{ nodes('role=web') | fold }}", "role"),
            ("{{ nodes( \"rack=new\" ) | fold }}", "rack"),
            ("{% for n in nodes('role=db') %}{{ n.labels.rack }}{% endfor %}", ""),
            ("{% for node in nodes() %}{{ node.labels.rack }}{% endfor %}", "rack"),
            ("{{ nodes()[0].labels['a-b'] }}", "a-b"),
            ("{{ nodes() | sort(attribute='labels.rack') | map(attribute='name') }}", "rack"),
            ("{% set all = nodes() %}{% for h in all if h.address %}{{ h.name }}{% endfor %}", ""),
            ("{% set h = nodes()[0] -%}{{ h['name'] }} {{ vars.items() | tojson }}", ""),
            ("{{ nodes() | sort | join(',') }}", "role rack a-b"),
            ("{% for h in nodes() %}{{ h.name }}{{ h }}{% endfor %}", "role rack a-b"),
            ("{% for h in nodes() %}{{ h[vars.key] }}{% endfor %}", "role rack a-b"),
            ("{% set h = nodes()[0] %}{{ h.items() }}", "role rack a-b"),
            ("{{ nodes() | map(attribute='labels.a-b') }}", "role rack a-b"),
            ("{{ nodes()[0].labels.get('rack', 1) }}", "rack"),
            ("{{ nodes() | selectattr(vars.key) | fold }}", "role rack a-b"),
            ("{{ (nodes() | first).name }}", ""),
            (
                "{% for r, all in nodes() | groupby('labels.rack') %}{{ all | fold }}{% endfor %}",
                "rack",
            ),
            (
                "{% for r, all in nodes() | groupby('labels.rack') %}{{ all }}{% endfor %}",
                "role rack a-b",
            ),
            ("{{ nodes() | map(attribute=vars.key) }}", "role rack a-b"),
            ("{{ nodes()[0]['labels'].rack }}", "role rack a-b"),
            ("{{ nodes() | tojson }}", "role rack a-b"),
            ("{{ nodes('role=' ~ vars.role) | fold }}", "role rack a-b"),
            ("{% set all = nodes %}{{ all('role=web') | fold }}", "role rack a-b"),
            ("{{ '}}' ~ nodes('role=web') | fold ~ '{{' }}", "role"),
        ] {
            let matters = |label: &&str| {
                let mut after = before.clone();
                after.insert(Name::constant(label), "new".to_owned());
                NodeQueries::of(source).is_some_and(|it| it.depends_on(&before, &after))
            };
            let found: Vec<_> = ["role", "rack", "a-b"].into_iter().filter(matters).collect();
            assert_eq!(found.join(" "), expected, "{source}");
        }
    }

    proptest! {
        #[test]
        fn no_text_before_a_call_hides_it(text in r#"(nodes|labels|[{}%()\[\]'". ü\\]){0,30}"#) {
            let source = text + " {{ nodes('a=b') }}";
            let after = [(Name::constant("a"), "b".to_owned())].into();
            prop_assert!(NodeQueries::of(&source).unwrap().depends_on(&Labels::new(), &after));
        }
    }
}
