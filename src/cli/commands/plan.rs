//! `kraken plan`: which mutations a change would run, where and in what order, before anything
//! runs; or which ones run next for a node.

use std::{path::PathBuf, time::Duration};

use clap::ArgGroup;
use kraken_client::{Client, Error, PlanPart, Plans};
use kraken_engine::model::{
    command::OPS_MAX,
    nodeset,
    workload::{TOSCA, resource},
};
use kraken_types::view::{
    PlanView, StepView,
    plan::{Declares, DryRun, Kind, ObjectPlan, Outlook, Planned},
};

use super::{diff, side_effects};
use crate::{
    cli::{
        checkout::{self, Checkout},
        complete,
        manifests::{Manifests, SetArgs},
        selection::{Scope, Word},
    },
    exit::{Exit, Failure},
    remote::objects,
    terminal::{
        age,
        console::{Console, Progress},
        look::Look,
        output::{Format, Output, json, lines, yaml},
    },
};

/// The arguments of which one must say what to plan.
const SOURCES: [&str; 3] = ["file", "words", "selector"];

/// Show what a file would change, or the next steps of an object
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("what").required(true).multiple(true).args(SOURCES))]
pub(crate) struct Args {
    /// The object whose next steps are shown: n1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    /// The file or folder that would be applied, or - for standard input; may be repeated
    #[arg(short, long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["words", "selector", "namespace"])]
    file: Vec<PathBuf>,
    #[command(flatten)]
    set: SetArgs,
    #[command(flatten)]
    removal: side_effects::Removal,
    /// Exit with status 5 if anything would change
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    output: Output,
}

impl Args {
    /// Plans.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        if self.file.is_empty() {
            let (kind, name) = self.scope.object(client, &self.words).await?;
            let plan = objects::about(client, (&kind, &name), client.plan_of(&kind, &name)).await?;
            console.print(match self.output.output {
                Format::Json => json(&plan)?,
                Format::Yaml => yaml(&plan)?,
                Format::Table | Format::Wide | Format::Name => object_plan(&plan),
            })?;
            return self.exit(!steps(&plan.plan).is_empty());
        }
        let client = &client.removing(self.removal.remove);
        let manifests = Manifests::read(&self.file)?;
        checkout::require_complete(&self.file, &manifests.bundle)?;
        manifests.warn(console);
        if let Some(checkout) = Checkout::of(&self.file, &manifests.bundle, console) {
            checkout.warn_if_stale(client, console).await;
        }
        let named = |error| manifests.failure(error);
        let plans =
            client.plan_set(&manifests.bundle.text, &self.set.query()).await.map_err(named)?;
        self.exit(print(plans, self.output, "kraken apply -f FILE", console, named).await?)
    }

    fn exit(&self, differs: bool) -> Result<(), Failure> {
        if self.exit_code && differs { Err(Failure::silent(Exit::Differs)) } else { Ok(()) }
    }
}

/// What a file is applied with.
const APPLY: &str = "kraken apply";
/// Rows are printed when they are so many bytes.
const ROWS_BYTES: usize = 16 << 10;

/// Shows what a write would do: each object as it comes, with how far planning is.
pub(super) async fn show(
    plans: Plans,
    output: Output,
    command: &str,
    console: &Console,
    named: impl Fn(Error) -> Failure,
) -> Result<(), Failure> {
    print(plans, output, command, console, named).await.map(drop)
}

/// The same; returns whether anything would change.
async fn print(
    mut plans: Plans,
    output: Output,
    command: &str,
    console: &Console,
    named: impl Fn(Error) -> Failure,
) -> Result<bool, Failure> {
    let format = output.output;
    if matches!(format, Format::Json | Format::Yaml) {
        let mut bar = PlanProgress::new(console);
        let planned = plans.whole_with(|done, of| bar.set(done, of)).await.map_err(named)?;
        drop(bar);
        console.print(if format == Format::Json { json(&planned) } else { yaml(&planned) }?)?;
        check_feasible(&planned.outlook)?;
        return Ok(!planned.objects.is_empty() || !planned.outlook.declares.is_empty());
    }
    let (mut bar, mut rows, mut count) = (PlanProgress::new(console), String::new(), 0);
    while let Some(part) = plans.next().await.map_err(&named)? {
        match part {
            PlanPart::Progress { done, of } => bar.set(done, of),
            PlanPart::Object(planned) => {
                bar.clear();
                count += 1;
                match format {
                    Format::Name => rows += &lines([planned.object]),
                    Format::Json | Format::Yaml | Format::Table | Format::Wide => {
                        rows += &lines(row(&planned));
                    }
                }
                if count == 1 || rows.len() >= ROWS_BYTES {
                    console.print(std::mem::take(&mut rows))?;
                }
            }
            PlanPart::End { revision, outlook } => {
                bar.clear();
                if format != Format::Name {
                    console.print(rows + &lines(end(count, revision, &outlook)))?;
                    check_feasible(&outlook)?;
                    console.note(advice(revision, &outlook, command));
                } else if !rows.is_empty() {
                    console.print(rows)?;
                }
                return check_feasible(&outlook)
                    .map(|()| count > 0 || !outlook.declares.is_empty());
            }
        }
    }
    Err(named(plans.cut()))
}

/// Fails if nodes could not do what the write declares.
fn check_feasible(outlook: &Outlook) -> Result<(), Failure> {
    match (outlook.unrenderable.as_slice(), outlook.invalid.as_slice()) {
        ([], []) => Ok(()),
        ([], all) => Err(Failure::failed(format!("cannot apply {}", all.join("; ")))),
        (all, _) => Err(Failure::failed(format!("cannot render {}", all.join("; ")))),
    }
}

/// Prints a whole plan, and fails if nodes could not do what it declares.
pub(super) fn print_whole(planned: &DryRun, console: &Console) -> Result<(), Failure> {
    console.print(told(planned))?;
    check_feasible(&planned.outlook)
}

/// What a write would do, all of it.
pub(super) fn told(planned: &DryRun) -> String {
    let rows = planned.objects.iter().flat_map(row);
    lines(rows.chain(end(planned.objects.len(), planned.revision, &planned.outlook)))
}

/// How far planning is, for a person, once it takes long enough for that to be told.
struct PlanProgress<'a> {
    console: &'a Console,
    progress: Option<Progress>,
}

impl<'a> PlanProgress<'a> {
    fn new(console: &'a Console) -> Self {
        Self { console, progress: None }
    }

    fn set(&mut self, done: usize, of: usize) {
        if of > 0 && self.progress.is_none() {
            self.progress = self.console.bar();
        }
        if let Some(progress) = &mut self.progress {
            progress.set("objects are planned", done, of);
        }
    }

    fn clear(&mut self) {
        self.progress = None;
    }
}

/// How to do what was planned.
fn advice(revision: u64, outlook: &Outlook, command: &str) -> String {
    match outlook.writes {
        0 | 1 => format!("to do exactly this: {command} --expect {revision}"),
        writes => {
            let how = if command.starts_with(APPLY) {
                format!("{command} --parts splits it into {writes}")
            } else {
                format!("send this in {writes} parts, in this order")
            };
            format!("one write takes {OPS_MAX} objects at most: {how}")
        }
    }
}

/// What would be done to one object.
fn row(object: &Planned) -> Vec<String> {
    let mut text = vec![format!("{} {}", word(object.change), object.object)];
    let name = object.object.rsplit('/').next().unwrap_or_default();
    let meant = nodeset::meant(name).filter(|_| object.change == Kind::Create);
    text.extend(meant.map(|set| format!("  this is one name; for several write {set}")));
    text.extend(object.cfg.iter().map(|change| {
        let [from, to] = [&change.from, &change.to].map(|value| {
            match manifest_titles(&change.path, value).as_deref() {
                Some([_]) => "1 object".to_owned(),
                Some(titles) => format!("{} objects", titles.len()),
                None => summary(&change.path, value).unwrap_or_else(|| shown(value)),
            }
        });
        format!("  {}: {from} -> {to}", change.path)
    }));
    text.extend(object.labels.iter().map(|change| {
        let shown = |text: &Option<String>| text.clone().unwrap_or_else(|| "nothing".to_owned());
        format!("  label {}: {} -> {}", change.label, shown(&change.from), shown(&change.to))
    }));
    text.extend(
        object.also.iter().map(|turn| format!("  {}", diff::turned(turn, Look::default()))),
    );
    text.extend(steps(&object.plan));
    text.extend(object.wave.map(|wave| format!("  disrupted in wave {wave}")));
    text.extend(object.held.as_ref().map(|held| format!("  held: {held}")));
    text
}

/// What is told of the whole change.
fn end(count: usize, revision: u64, outlook: &Outlook) -> Vec<String> {
    let changed = match count {
        0 if !outlook.declares.is_empty() => "no object would change".to_owned(),
        0 => "nothing would change".to_owned(),
        1 => "1 object would change".to_owned(),
        changed => format!("{changed} objects would change"),
    };
    let changed = format!("{changed}; Cfg is at revision {revision}");
    let declared = outlook.declares.iter().flat_map(declared);
    declared.chain(waves(outlook)).chain([changed]).collect()
}

/// A module that would be declared, with what it declares.
fn declared(module: &Declares) -> Vec<String> {
    let Declares { module, again, kinds, paths, mutations } = module;
    let kinds: Vec<String> = kinds.iter().cloned().collect();
    let again = if *again { " anew" } else { "" };
    let mut text = vec![format!("declare {module}{again}")];
    for (what, names) in [("kinds", &kinds), ("paths", paths), ("mutations", mutations)] {
        if !names.is_empty() {
            text.push(format!("  {what}: {}", names.join(", ")));
        }
    }
    text
}

/// In how many waves policies let disruptive steps run, and what holds some; nothing, where the
/// change disrupts nothing.
fn waves(outlook: &Outlook) -> Option<String> {
    let mut parts = Vec::new();
    if outlook.wave_count > 0 {
        let ends = age::span(Duration::from_millis(outlook.ends_after_ms.max(1_000)));
        let waves = if outlook.wave_count == 1 { "wave" } else { "waves" };
        parts.push(format!("{} {waves} of disruption, done in about {ends}", outlook.wave_count));
    }
    for (policy, times) in &outlook.pauses {
        let times = if *times == 1 { "once".to_owned() } else { format!("{times} times") };
        parts.push(format!("policy {policy} pauses {times} for an operator"));
    }
    if outlook.held > 0 {
        parts.push(format!("{} held in the current state", outlook.held));
    }
    if outlook.cut {
        parts.push("the last ones are not predicted".to_owned());
    }
    (!parts.is_empty()).then(|| {
        parts.push(format!("{} objects are not touched", outlook.untouched));
        parts.join("; ")
    })
}

fn object_plan(plan: &ObjectPlan) -> String {
    let mut text = vec![format!("{} at revision {}", plan.object, plan.revision)];
    text.extend(steps(&plan.plan));
    if text.len() == 1 {
        text.push("  nothing to do".to_owned());
    }
    lines(text)
}

/// The steps of a plan, one a line, then what stands in its way.
pub(super) fn steps(plan: &PlanView) -> Vec<String> {
    let step = |(number, step): (usize, &StepView)| {
        let cost = age::span(Duration::from_millis(step.cost_ms).max(Duration::from_secs(1)));
        let disruptive = if step.disruptive { ", disruptive" } else { "" };
        format!("  {number}. {} on {}, about {cost}{disruptive}", step.step, step.context)
    };
    let steps = (1..).zip(&plan.steps).map(step);
    let waits = plan.waits_for.iter().map(|waits_for| format!("  waits for {waits_for}"));
    let blocked = plan.blocked.iter().map(|blocked| format!("  cannot: {}", blocked.text));
    plan.moves
        .iter()
        .map(|line| format!("  {line}"))
        .chain(steps)
        .chain(waits)
        .chain(blocked)
        .collect()
}

fn word(change: Kind) -> &'static str {
    match change {
        Kind::Create => "create",
        Kind::Update => "update",
        Kind::Delete => "delete",
    }
}

/// The names of the objects in a value, if it is a Kubernetes manifest.
pub(super) fn manifest_titles(path: &str, value: &serde_json::Value) -> Option<Vec<String>> {
    let title = |item: &serde_json::Value| {
        let object: serde_json::Value = serde_json::from_str(item.as_str()?).ok()?;
        object["apiVersion"].is_string().then(|| resource::title(&object))
    };
    let items = value.as_array().filter(|it| path.ends_with("/manifest") && !it.is_empty())?;
    items.iter().map(title).collect()
}

fn shown(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::Null => "nothing".to_owned(),
        serde_json::Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}

/// Stands for the content of a file that is too long for a line. The plan has its diff.
fn summary(path: &str, value: &serde_json::Value) -> Option<String> {
    if path == TOSCA {
        return Some(format!("({} lines)", value.as_str()?.lines().count()));
    }
    let (_, key) =
        path.strip_prefix("/node").unwrap_or(path).strip_prefix("/files/")?.split_once('/')?;
    match key {
        "base64" => value.as_array().map(|_| "(binary)".to_owned()),
        "content" | "template" => Some(value.as_str()?.lines().count())
            .filter(|it| *it > 1)
            .map(|it| format!("({it} lines)")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_says_what_changes_and_what_runs() {
        let planned: DryRun = serde_json::from_value(json!({
            "revision": 12,
            "objects": [{
                "object": "node/n1",
                "change": "update",
                "cfg": [
                    { "path": "/services/web/state", "from": "RUN", "to": "STOP" },
                    { "path": "/services/web/args", "from": null, "to": ["-v"] },
                ],
                "plan": {
                    "steps": [{
                        "step": "service/Stop(web)", "module": "service", "mutation": "Stop",
                        "bindings": ["web"], "context": "self", "lane": "self",
                        "disruptive": true, "changes": [], "costMs": 500,
                    }],
                    "costMs": 500,
                    "waitsFor": ["node n2: /link = UP"],
                    "blocked": [{ "text": "nothing changes /lamp", "reason": null }],
                },
            }],
        }))
        .unwrap();
        insta::assert_snapshot!(told(&planned), @r#"
        update node/n1
          /services/web/state: RUN -> STOP
          /services/web/args: nothing -> ["-v"]
          1. service/Stop(web) on self, about 1s, disruptive
          waits for node n2: /link = UP
          cannot: nothing changes /lamp
        1 object would change; Cfg is at revision 12
        "#);
    }

    #[test]
    fn what_is_too_much_for_one_write_is_not_advised() {
        let advice =
            |writes, command| advice(12, &Outlook { writes, ..Outlook::default() }, command);
        assert_eq!(advice(1, "kraken set"), "to do exactly this: kraken set --expect 12");
        let parts = "one write takes 10000 objects at most: send this in 3 parts, in this order";
        assert_eq!(advice(3, "kraken set"), parts);
        let parts =
            "one write takes 10000 objects at most: kraken apply -f x --parts splits it into 3";
        assert_eq!(advice(3, "kraken apply -f x"), parts);
    }
}
