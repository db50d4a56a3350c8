//! `kraken get`: objects, one a line, once or as they change.

mod apps;
mod board;
mod site;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use kraken_client::{Client, WatchKind, WatchQuery};
use kraken_engine::model::{id::Name, manifest::NODE_KIND, workload::APPLICATION};
use kraken_types::view::{List, ObjectView};

use self::board::Board;
use crate::{
    cli::{
        complete,
        selection::{Scope, Selection, Word},
    },
    exit::Failure,
    remote::{
        fleet::{self, called, link, reference},
        objects::Objects,
    },
    terminal::{
        age,
        console::Console,
        look::Look,
        output::{Format, Output, joined, json, json_line, lines, yaml},
        table::{self, Widths},
    },
};

/// Characters of a reason in a table.
const REASON_CHARS_MAX: usize = 60;

/// List nodes or other objects
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The kind, such as nodes or groups, or an object as KIND/NAME [default: nodes]
    #[arg(value_name = "KIND", add = complete::kinds())]
    kind_or_object: Option<Word>,
    /// The objects: n1, 'n[1-64,70]', @rack=r1 or NAMESPACE/NAME [default: all]
    #[arg(add = complete::nodes())]
    names: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    output: Output,
    /// List the objects of all namespaces, which is also the default
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "names"])]
    all_namespaces: bool,
    /// Add a column with the labels
    #[arg(long)]
    show_labels: bool,
    /// Keep watching: a terminal shows a live table, and a pipe gets one line per change
    #[arg(short, long)]
    watch: bool,
}

impl Args {
    /// Lists.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let words: Vec<Word> = self.kind_or_object.iter().chain(&self.names).cloned().collect();
        let Selection { kind, objects: names } = self.scope.list_of_kind(client, &words).await?;
        let kind = kind.as_str();
        let typed = words.first().and_then(|it| it.prefix().or(it.bare().map(Name::as_str)));
        let is_alias = kind == APPLICATION
            && !self.scope.has_kind()
            && typed.is_some_and(|it| it != APPLICATION);
        let format = self.output.output;
        let list = Objects::find_fields(client, kind, names.as_ref(), fields(kind, format)).await?;
        let is_for_people = matches!(format, Format::Table | Format::Wide);
        if self.watch && is_for_people && !is_alias && !self.show_labels && console.is_terminal() {
            let query = Objects::listed(names.as_ref());
            return Board { kind: kind.to_owned(), query, format, list }
                .show(client, console)
                .await;
        }
        let mut shown = Shown::new(format, console.look_of(format));
        shown.has_labels = self.show_labels && format == Format::Table;
        shown.is_of_apps = is_alias && format == Format::Table;
        if list.items.is_empty() && is_for_people {
            // Of what was named it is told below that it is missing.
            if self.watch || names.as_ref().and_then(Objects::names).is_none() {
                console.note(nothing(kind, names.is_some()));
            }
        } else {
            console.print(shown.list(&list)?)?;
        }
        if self.watch {
            return Self::follow(client, (kind, names.as_ref()), shown, console).await;
        }
        match names {
            Some(names) => names.require(client, kind, &list).await,
            None => Ok(()),
        }
    }

    /// Prints what changes. Most of what is seen changes nothing that is shown.
    async fn follow(
        client: &Client,
        (kind, names): (&str, Option<&Objects>),
        mut shown: Shown,
        console: &Console,
    ) -> Result<(), Failure> {
        let query = Objects::listed(names);
        let client = fleet::patient(client)?;
        let wanted = WatchQuery {
            kinds: Some(kind.to_owned()),
            names: query.names.clone(),
            ..WatchQuery::default()
        };
        let mut watch = client.watch(wanted).without_resuming();
        loop {
            let line = watch.next().await?;
            let is_meant = |object: &ObjectView| names.is_none_or(|names| names.holds(object));
            if line.object.as_ref().is_some_and(|object| !is_meant(object)) {
                continue;
            }
            match (line.r#type, line.object) {
                (WatchKind::Connected, _) => {
                    let list = client.get_fields(kind, &query, fields(kind, shown.format)).await?;
                    let listed: BTreeSet<String> = list.items.iter().map(called).collect();
                    for (name, _) in shown.faces.extract_if(.., |name, _| !listed.contains(name)) {
                        console.note(format!("{kind}/{name} is no longer in the list"));
                    }
                    for object in list.items {
                        shown.change(&object)?.map_or(Ok(()), |text| console.print(text))?;
                    }
                }
                (WatchKind::Put, Some(object)) => match client.get(kind, &called(&object)).await {
                    Ok(now) => shown.change(&now)?.map_or(Ok(()), |text| console.print(text))?,
                    // It was removed meanwhile, which another line tells.
                    Err(error) if error.code() == Some("no_such_object") => {}
                    Err(error) => return Err(error.into()),
                },
                (WatchKind::Delete, Some(object)) => {
                    shown.faces.remove(&called(&object));
                    let what = if line.left { "no longer matches" } else { "was removed" };
                    console.note(format!("{} {what}", fleet::reference(&object)));
                }
                (WatchKind::Put | WatchKind::Delete, None)
                | (WatchKind::Bookmark | WatchKind::Lagged, _) => {}
            }
        }
    }
}

/// The fields that a list needs, if not all. A node can have tens of thousands of paths.
fn fields(kind: &str, format: Format) -> Option<&'static str> {
    match format {
        Format::Name => Some("name"),
        Format::Table if kind == NODE_KIND => Some("status,labels,dsc/link"),
        Format::Wide if kind == NODE_KIND => Some("status,labels,dsc/link,dsc/host/krakenVersion"),
        Format::Table | Format::Wide | Format::Json | Format::Yaml => None,
    }
}

/// Says that there is nothing, or nothing of what was chosen.
pub(super) fn nothing(kind: &str, is_chosen: bool) -> String {
    match kind {
        NODE_KIND => "there are no such nodes".to_owned(),
        kind if is_chosen => format!("there are no such objects of kind {kind}"),
        kind => format!("there are no objects of kind {kind}"),
    }
}

/// What was printed, so that what changes lines up with it and nothing is printed twice.
struct Shown {
    /// Whether it has the columns of `kraken get app`.
    is_of_apps: bool,
    /// Whether the labels are added as a last column.
    has_labels: bool,
    format: Format,
    look: Look,
    widths: Widths,
    /// Of each object what was printed of it, ages left out: they change by themselves.
    faces: BTreeMap<String, String>,
}

impl Shown {
    fn new(format: Format, look: Look) -> Self {
        Self {
            format,
            look,
            widths: Widths::default(),
            faces: BTreeMap::new(),
            is_of_apps: false,
            has_labels: false,
        }
    }

    fn table(&mut self, items: &[ObjectView]) -> String {
        let look = if self.has_labels { Look::default() } else { self.look };
        let text = if self.is_of_apps {
            apps::rows(items).render_within(look, &mut self.widths)
        } else {
            table(items, self.format, look, &mut self.widths)
        };
        if !self.has_labels {
            return text;
        }
        let mut rows = table::table(["ROW", "LABELS"]);
        let cells = std::iter::once("LABELS".to_owned()).chain(items.iter().map(labels));
        for (line, labels) in text.lines().zip(cells) {
            rows.row([table::text(line), table::text(labels)]);
        }
        lines(rows.render(look).lines().skip(1))
    }

    /// A list in the form that was asked for.
    fn list(&mut self, list: &List<ObjectView>) -> Result<String, Failure> {
        for object in &list.items {
            self.is_news(object)?;
        }
        match self.format {
            Format::Table | Format::Wide => Ok(self.table(&list.items)),
            Format::Json => json(list),
            Format::Yaml => yaml(list),
            Format::Name => Ok(lines(list.items.iter().map(reference))),
        }
    }

    /// One object that has changed, a row without the head, a document or a line; nothing where
    /// what is printed of it has not.
    fn change(&mut self, object: &ObjectView) -> Result<Option<String>, Failure> {
        if !self.is_news(object)? {
            return Ok(None);
        }
        let items = std::slice::from_ref(object);
        Ok(Some(match self.format {
            Format::Table | Format::Wide => {
                let table = self.table(items);
                joined(table.lines().skip(1))
            }
            Format::Json => json_line(object)?,
            Format::Yaml => format!("---\n{}", yaml(object)?),
            Format::Name => lines([reference(object)]),
        }))
    }

    fn is_news(&mut self, object: &ObjectView) -> Result<bool, Failure> {
        let face = match self.format {
            _ if self.is_of_apps => apps::cells(object).join("\n"),
            Format::Table | Format::Wide => {
                let [phase, _, step, reason] = standing(object, SystemTime::UNIX_EPOCH);
                let settings = site::cells(object).unwrap_or_default().join("\n");
                let version = fleet::version(object);
                [link(object), &phase, &step, &reason, &labels(object), &settings, version]
                    .join("\n")
            }
            Format::Json | Format::Yaml => json_line(object)?,
            Format::Name => String::new(),
        };
        Ok(self.faces.insert(called(object), face.clone()) != Some(face))
    }
}

/// A table of objects with few columns or, where it is wide, with many.
fn table(items: &[ObjectView], format: Format, look: Look, widths: &mut Widths) -> String {
    let now = SystemTime::now();
    if format == Format::Wide {
        return wide(items, now).render_within(look, widths);
    }
    if let Some(rows) = site::rows(items) {
        return rows.render_within(look, widths);
    }
    narrow(items, now, look).render_within(look, widths)
}

fn narrow(items: &[ObjectView], now: SystemTime, look: Look) -> table::Rows<6> {
    let mut rows = table::table(["NAME", "LINK", "PHASE", "SINCE", "STEP", "REASON"]);
    for object in items {
        let [phase, since, step, reason] = standing(object, now);
        rows.row([
            table::text(called(object)),
            table::text(link(object)),
            table::phase(&phase),
            table::text(since),
            table::text(step),
            table::text(look.short(&reason, REASON_CHARS_MAX)),
        ]);
    }
    rows
}

fn wide(items: &[ObjectView], now: SystemTime) -> table::Rows<11> {
    let names = [
        "NAME", "LINK", "PHASE", "SINCE", "REVISION", "LABELS", "ATTEMPTS", "STEP", "REASON",
        "UID", "VERSION",
    ];
    let mut rows = table::table(names);
    for object in items {
        let [phase, since, step, reason] = standing(object, now);
        let attempts = object.status.as_ref().map_or_default(|status| status.attempts);
        rows.row([
            table::text(called(object)),
            table::text(link(object)),
            table::phase(&phase),
            table::text(since),
            table::text(object.revision),
            table::text(labels(object)),
            table::text(attempts),
            table::text(step),
            table::text(reason),
            table::text(&object.uid),
            table::text(fleet::version(object)),
        ]);
    }
    rows
}

/// Phase, since when, step, and why.
fn standing(object: &ObjectView, now: SystemTime) -> [String; 4] {
    let Some(status) = &object.status else { return <_>::default() };
    let why = status.last_error.as_ref().or(status.reason.as_ref()).or(status.waits_for.as_ref());
    [
        status.phase.clone(),
        age::since(&status.since, now),
        status.step.clone().unwrap_or_default(),
        why.cloned().unwrap_or_default(),
    ]
}

fn labels(object: &ObjectView) -> String {
    let labels: Vec<String> = object.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    labels.join(",")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn list() -> List<ObjectView> {
        let status = json!({
            "phase": "BackingOff", "revision": 9, "step": "service/Start(web)",
            "reason": null, "waitsFor": null, "since": "2999-01-01T00:00:00.000Z", "attempts": 2,
            "lastError": "command \"nginx\" was not found", "nextRetry": null,
        });
        let node = |name: &str, status: serde_json::Value| {
            json!({
                "kind": "node", "name": name, "uid": "u1", "labels": { "rack": "r1" },
                "owner": null, "revision": 9, "created": "1970-01-01T00:00:00.000Z",
                "dsc": { "link": "UP" }, "status": status,
            })
        };
        let items = [node("n1", status), node("n2", json!(null))];
        serde_json::from_value(json!({ "revision": 9, "items": items, "continue": null })).unwrap()
    }

    fn render(list: &List<ObjectView>, format: Format, look: Look) -> Result<String, Failure> {
        Shown::new(format, look).list(list)
    }

    #[test]
    fn a_list_has_its_forms() {
        insta::assert_snapshot!(render(&list(), Format::Table, Look::default()).unwrap(), @r#"
        NAME   LINK   PHASE        SINCE   STEP                 REASON
        n1     UP     BackingOff   0s      service/Start(web)   command "nginx" was not found
        n2     UP     -            -       -                    -
        "#);
        insta::assert_snapshot!(render(&list(), Format::Wide, Look::default()).unwrap(), @r#"
        NAME   LINK   PHASE        SINCE   REVISION   LABELS    ATTEMPTS   STEP                 REASON                          UID   VERSION
        n1     UP     BackingOff   0s      9          rack=r1   2          service/Start(web)   command "nginx" was not found   u1    -
        n2     UP     -            -       9          rack=r1   0          -                    -                               u1    -
        "#);
        insta::assert_snapshot!(render(&list(), Format::Name, Look::default()).unwrap(), @"
        node/n1
        node/n2
        ");
        let again: List<ObjectView> =
            serde_json::from_str(&render(&list(), Format::Json, Look::default()).unwrap()).unwrap();
        assert_eq!(again, list());
        assert!(render(&list(), Format::Yaml, Look::default()).unwrap().contains("name: n1"));
    }

    #[test]
    fn what_changes_is_one_row_in_line_with_the_list() {
        let mut list = list();
        let mut shown = Shown::new(Format::Table, Look::default());
        shown.list(&list).unwrap();
        let object = &mut list.items[0];
        let mut status = object.status.take().unwrap();
        status.since = "1970-01-01T00:00:00.000Z".to_owned();
        object.status = Some(status.clone());
        assert_eq!(shown.change(object).unwrap(), None, "only its age has changed");
        status.phase = "Stuck".to_owned();
        status.since = "2999-01-01T00:00:00.000Z".to_owned();
        object.status = Some(status);
        let row = "n1     UP     Stuck        0s      service/Start(web)   command \"nginx\" was not \
                   found\n";
        assert_eq!(shown.change(object).unwrap().as_deref(), Some(row));
        assert_eq!(shown.change(object).unwrap(), None);
    }
}
