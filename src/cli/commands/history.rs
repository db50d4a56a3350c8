//! `kraken history`: what was written, of one node or of the whole fleet, and who set what stands.

use kraken_client::Client;
use kraken_types::view::{HistoryView, RevisionItem, RevisionList};

use super::diff::{altered, counted, word};
use crate::{
    cli::{
        complete,
        selection::{Scope, Word},
    },
    exit::Failure,
    remote::objects,
    terminal::{
        console::Console,
        look::Look,
        output::{Format, Output, joined, json, lines, yaml},
        printable::printable,
        table,
    },
};

/// Most writes that are shown.
const ITEMS_MAX: usize = 1_000;

/// Show who changed the desired state, and when
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("object").multiple(true).args(["words", "selector"]))]
pub(crate) struct Args {
    /// The object: n1, KIND NAME or KIND/NAME [default: the whole fleet]
    #[arg(value_name = "OBJECT", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// The number of writes to show, newest first
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = read_limit)]
    limit: usize,
    /// Show who set each path of the current desired state
    #[arg(long, requires = "object")]
    blame: bool,
    #[command(flatten)]
    output: Output,
}

fn read_limit(text: &str) -> Result<usize, String> {
    let limit = text.parse().ok().filter(|limit| (1..=ITEMS_MAX).contains(limit));
    limit.ok_or_else(|| format!("write a number from 1 to {ITEMS_MAX}"))
}

impl Args {
    /// Shows.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        if !self.scope.narrows(&self.words) {
            return self.fleet(client, console).await;
        }
        let (kind, name) = self.scope.object(client, &self.words).await?;
        let (kind, name) = (kind.as_str(), name.as_str());
        let history = client.history(kind, name, self.limit);
        let history = objects::about(client, (kind, name), history).await?;
        console.print(match self.output.output {
            Format::Json => json(&history)?,
            Format::Yaml => yaml(&history)?,
            Format::Name => revisions(history.items.iter().map(|item| item.revision)),
            Format::Table | Format::Wide if self.blame => {
                blame(&history, console.look_of(self.output.output))
            }
            Format::Table | Format::Wide => versions(&history, console.look_of(self.output.output)),
        })?;
        Self::note_horizon(history.horizon, console);
        Ok(())
    }

    async fn fleet(&self, client: &Client, console: &Console) -> Result<(), Failure> {
        let list = client.revisions(self.limit).await?;
        console.print(match self.output.output {
            Format::Json => json(&list)?,
            Format::Yaml => yaml(&list)?,
            Format::Name => revisions(list.items.iter().map(|item| item.revision)),
            Format::Table | Format::Wide => writes(&list, console.look_of(self.output.output)),
        })?;
        Self::note_horizon(list.horizon, console);
        Ok(())
    }

    fn note_horizon(horizon: u64, console: &Console) {
        if horizon > 0 {
            console.note(format!("the history of this member begins at revision {horizon}"));
        }
    }
}

fn revisions(revisions: impl Iterator<Item = u64>) -> String {
    lines(revisions.map(|revision| revision.to_string()))
}

fn versions(history: &HistoryView, look: Look) -> String {
    let mut text = Vec::new();
    for item in &history.items {
        let note = item.note.as_ref().map_or_default(|note| format!(": {note}"));
        let (word, by) = (word(item.change), &item.author);
        let head = format!("revision {}  {}  {word} by {by}{note}", item.revision, item.time);
        text.push(printable(&head).into_owned());
        text.extend(altered(&item.alteration, look));
    }
    if text.is_empty() {
        text.push("the history has no write of it".to_owned());
    }
    joined(text)
}

fn blame(history: &HistoryView, look: Look) -> String {
    let mut rows = table::table(["PATH", "VALUE", "REVISION", "TIME", "BY"]);
    for blame in &history.blame {
        let value = super::diff::shown(&blame.value, look);
        let revision = blame.revision.to_string();
        rows.row([&blame.path, &value, &revision, &blame.time, &blame.author].map(table::text));
    }
    if rows.is_empty() {
        return "the history has no write of its current desired state\n".to_owned();
    }
    rows.render(look)
}

fn writes(list: &RevisionList, look: Look) -> String {
    let mut rows = table::table(["REVISION", "TIME", "BY", "CHANGED", "NOTE"]);
    for RevisionItem { revision, time, author, note, changed } in &list.items {
        let (revision, changed) = (revision.to_string(), counted(*changed));
        let note = note.clone().unwrap_or_default();
        rows.row([&revision, time, author, &changed, &note].map(table::text));
    }
    if rows.is_empty() {
        return "the history is empty\n".to_owned();
    }
    rows.render(look)
}
