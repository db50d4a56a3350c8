//! `kraken set`: changes paths of Cfg on many nodes at once, all or nothing; or on one object of
//! another kind.

use kraken_client::{Client, WriteQuery};
use kraken_engine::model::path::Path;
use kraken_types::view::write::Written;
use serde_json::{Map, Value as Json};

use super::{
    operands::{self, Which},
    plan, side_effects,
};
use crate::{
    cli::{complete, selection::Scope},
    exit::Failure,
    remote::objects,
    terminal::{console::Console, output::Output},
};

/// Change the desired state of nodes, or of one other object
///
/// All nodes change in one transaction. A value is stored as typed, unless it is in double quotes
/// or brackets, which are read as JSON: 'args=["-p", "80"]' is a list, 'motd="7"' is the string 7,
/// and 'motd="\"7\""' keeps the quotes.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_link_with_quotes, reason = "these are brackets as people type them")]
pub(crate) struct Args {
    /// The objects: n1, 'n[1-64]' or @rack=r1; or one object as KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", add = complete::which())]
    which: String,
    /// The changes: path=value sets a path, and path- removes it from the desired state
    #[arg(value_name = "PATH=VALUE", required_unless_present = "selector")]
    #[arg(add = complete::changes())]
    changes: Vec<String>,
    #[command(flatten)]
    scope: Scope,
    /// Write only if the desired state is still at this revision
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// Do not ask before something is stopped or removed as a side effect
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    removal: side_effects::Removal,
    /// Skip the stages of policies, as in an emergency
    #[arg(long)]
    now: bool,
    /// Show the plan, and change nothing
    #[arg(long)]
    plan: bool,
}

/// One path and what becomes of it.
#[derive(Debug, Clone, PartialEq)]
struct Change {
    path: Path,
    /// As it was typed, or a list; `None` unsets it.
    value: Option<Json>,
    /// What was typed, where its quotes are not part of the value.
    quoted: Option<String>,
}

impl std::str::FromStr for Change {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let path = |text: &str| Path::from_typed(text).map_err(|error| error.to_string());
        match (text.split_once('='), text.strip_suffix('-')) {
            (Some((name, typed)), _) => {
                let path = path(name)?;
                let value = read_value(&path, typed)?;
                // Who writes escapes knows that it is JSON.
                let is_quoted = typed.starts_with('"') && !typed.contains('\\');
                let is_quoted = is_quoted && value.as_str() != Some(typed);
                let quoted = is_quoted.then(|| typed.to_owned());
                Ok(Self { path, value: Some(value), quoted })
            }
            (None, Some(name)) => Ok(Self { path: path(name)?, value: None, quoted: None }),
            (None, None) => Err("write path=value, or path- to unset it".to_owned()),
        }
    }
}

/// A value as people type it: JSON where it is a list or a quoted text, else the text, of which the
/// server knows the type. A variable has no type, so a mistyped list would be stored as a text.
fn read_value(path: &Path, text: &str) -> Result<Json, String> {
    let is_variable = path.segments().any(|it| it == "vars");
    let is_list = |rest: &str| rest.ends_with(']') || rest.trim_start().starts_with(['{', '"']);
    match text.starts_with(['[', '"']).then(|| serde_json::from_str(text)) {
        Some(Ok(json)) => Ok(json),
        Some(Err(error)) if is_variable && text.strip_prefix('[').is_some_and(is_list) => {
            Err(format!(
                "this is not a list in JSON: {error}; write one as {}, or a text as {}",
                setting(path, r#"["a", {"b": 1}]"#),
                setting(path, Json::from(text)),
            ))
        }
        _ => Ok(text.into()),
    }
}

/// A change as it is typed in a shell.
fn setting(path: &Path, value: impl std::fmt::Display) -> String {
    format!("'{}'", format!("{path}={value}").replace('\'', r"'\''"))
}

impl Change {
    /// Says that quotes were read as those of JSON, and how they would be kept.
    fn unquoted(&self) -> Option<String> {
        let (path, typed) = (&self.path, self.quoted.as_ref()?);
        let kept = setting(path, Json::from(typed.as_str()));
        Some(format!(
            "{path}: the quotes around the value are not part of it; to keep them: {kept}"
        ))
    }
}

impl Args {
    /// Sets.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let client = &client.urgent(self.now).removing(self.removal.remove);
        let (which, changes) =
            operands::read(&self.scope, (&self.which, &self.changes), client).await?;
        let patch = merge_patch(&changes)?;
        changes.iter().filter_map(Change::unquoted).for_each(|told| console.note(told));
        let how = WriteQuery { expect: self.expect, typed: true, ..WriteQuery::default() };
        let plans = async |client: &Client| match &which {
            Which::Nodes(nodes) => client.plan_patch_nodes(&nodes.targets(), &patch, &how).await,
            Which::Object { kind, name } => client.plan_patch(kind, name, &patch, &how).await,
        };
        if self.plan {
            let plans = match &which {
                Which::Nodes(nodes) => {
                    objects::somebody(client, nodes).await?;
                    plans(client).await?
                }
                Which::Object { kind, name } => {
                    objects::about(client, (kind, name), plans(client)).await?
                }
            };
            let command = "the same without --plan, with";
            return plan::show(plans, Output::default(), command, console, Failure::from).await;
        }
        if let Some(planner) = side_effects::planner(client, self.yes, console) {
            let plan = async || side_effects::whole(plans(&planner).await).await;
            side_effects::confirm(plan, console).await?;
        }
        let written = match &which {
            Which::Nodes(nodes) => client.patch_nodes(&nodes.targets(), &patch, &how).await?,
            Which::Object { kind, name } => {
                let asked = client.patch(kind, name, &patch, &how);
                objects::about(client, (kind, name), asked).await?
            }
        };
        if let (0, Which::Nodes(nodes)) = (written.changed, &which) {
            objects::somebody(client, nodes).await?;
        }
        console.print(report(&written))
    }
}

/// What a write did, in one line.
pub(crate) fn report(written: &Written) -> String {
    let (revision, changed) = (written.revision, written.changed);
    match changed {
        0 => format!("nothing to change; Cfg is at revision {revision}"),
        1 => format!("revision {revision}: 1 object changed"),
        changed => format!("revision {revision}: {changed} objects changed"),
    }
}

/// The changes as a merge patch (RFC 7386): nested, with null for what is unset.
fn merge_patch(changes: &[Change]) -> Result<Json, Failure> {
    let mut patch = Map::new();
    for Change { path, value, .. } in changes {
        let mut here = &mut patch;
        let parent = path.parent();
        for segment in parent.iter().flat_map(Path::segments) {
            let below = here.entry(segment).or_insert_with(|| Json::Object(Map::new()));
            here = below.as_object_mut().ok_or_else(|| {
                Failure::usage(format!("{path} is below another path that is set"))
            })?;
        }
        let name = path.segments().last().unwrap_or_default().to_owned();
        if here.insert(name, value.clone().unwrap_or_default()).is_some() {
            return Err(Failure::usage(format!("{path} is given twice")));
        }
    }
    Ok(Json::Object(patch))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn patch(changes: &[&str]) -> Result<Json, String> {
        let changes: Vec<Change> =
            changes.iter().map(|text| text.parse()).collect::<Result<_, String>>()?;
        merge_patch(&changes).map_err(|failure| failure.words().unwrap_or_default())
    }

    #[test]
    fn changes_are_one_merge_patch() {
        let changes = [
            "services/web/state=STOP",
            "/services/web/args=[\"-p\", \"80\"]",
            "services/web/stop/graceMs=5",
            "services/web/user-",
            "note=\"7\"",
            "empty=",
        ];
        let expected = json!({
            "services": {
                "web": {
                    "state": "STOP", "args": ["-p", "80"], "stop": { "graceMs": "5" }, "user": null,
                },
            },
            "note": "7",
            "empty": "",
        });
        assert_eq!(patch(&changes).unwrap(), expected);
    }

    #[test]
    fn quotes_that_are_left_out_are_told_with_how_to_keep_them() {
        for (typed, told) in [
            (r#"motd="hello""#, Some(r#"to keep them: '/motd="\"hello\""'"#)),
            (r#"motd="it's""#, Some(r#"to keep them: '/motd="\"it'\''s\""'"#)),
            (r#"motd="\"hello\"""#, None),
            (r#"motd="a" "b""#, None),
            ("motd='x'", None),
            ("motd=7", None),
            (r#"args=["-v"]"#, None),
        ] {
            let change: Change = typed.parse().unwrap();
            let said = change.unquoted().unwrap_or_default();
            assert_eq!(said.is_empty(), told.is_none(), "{typed}: {said}");
            assert!(said.contains(told.unwrap_or_default()), "{typed}: {said}");
        }
        let kept = patch(&[r#"motd="\"hello\"""#]).unwrap();
        assert_eq!(kept, json!({ "motd": "\"hello\"" }));
    }

    #[test]
    fn a_list_of_maps_stays_a_list() {
        let expected = json!({ "vars": { "users": [{ "name": "ann" }] } });
        assert_eq!(patch(&[r#"vars/users=[{"name": "ann"}]"#]), Ok(expected));
    }

    #[test]
    fn a_mistyped_list_is_not_stored_as_the_text_of_a_variable() {
        for typed in [r#"[{"a":1},]"#, "[{name: shop}]", "[a, b]", "['a']", r#"["a", "b""#] {
            for path in ["vars/x", "node/vars/site/x"] {
                let error = patch(&[&format!("{path}={typed}")]).unwrap_err();
                assert!(error.starts_with("this is not a list in JSON"), "{error}");
            }
        }
        let error = patch(&["vars/x=[::1]"]).unwrap_err();
        assert!(error.ends_with(r#"or a text as '/vars/x="[::1]"'"#), "{error}");
        let kept = patch(&[r#"vars/x="[::1]""#, "vars/y=[::1]:80", "args=[a, b]"]);
        let expected = json!({ "vars": { "x": "[::1]", "y": "[::1]:80" }, "args": "[a, b]" });
        assert_eq!(kept, Ok(expected));
    }

    #[test]
    fn mistakes_are_told() {
        for (changes, expected) in [
            (vec!["state"], "write path=value, or path- to unset it"),
            (vec!["a=1", "a=2"], "/a is given twice"),
            (vec!["a=1", "a/b=2"], "/a/b is below another path that is set"),
            (vec!["a/b=1", "a=2"], "/a is given twice"),
            (
                vec!["a b=1"],
                "\"/a b\" is not a path: segments are made of letters, digits, `_`, \
                             `.`, `:` and `-`",
            ),
        ] {
            assert_eq!(patch(&changes).unwrap_err(), expected);
        }
    }

    #[test]
    fn a_write_is_told_in_one_line() {
        let told = |changed| report(&Written { revision: 7, changed, declared: Vec::new() });
        assert_eq!(told(0), "nothing to change; Cfg is at revision 7");
        assert_eq!(told(1), "revision 7: 1 object changed");
        assert_eq!(told(4), "revision 7: 4 objects changed");
    }
}
