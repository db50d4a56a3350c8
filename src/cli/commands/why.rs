//! `kraken why`: where a node stands on its way, what it waits for, and who must act.

use std::time::SystemTime;

use kraken_client::Client;
use kraken_types::view::{OtherDeclarationsView, WhyView};

use super::{describe::status_lines, plan};
use crate::{
    cli::{
        complete,
        selection::{Scope, Word},
    },
    exit::Failure,
    remote::objects,
    terminal::{
        age,
        console::Console,
        look::Look,
        output::{Format, Output, json, lines, named, yaml},
        table,
    },
};

/// Characters of a value in the table of differences.
const VALUE_CHARS_MAX: usize = 40;

/// Explain why an object has not converged, and who must act
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The object: n1, KIND NAME or KIND/NAME
    #[arg(value_name = "OBJECT", required_unless_present = "selector", add = complete::which())]
    words: Vec<Word>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    output: Output,
}

impl Args {
    /// Explains.
    pub(crate) async fn run(self, client: &Client, console: &Console) -> Result<(), Failure> {
        let (kind, name) = self.scope.object(client, &self.words).await?;
        let (kind, name) = (kind.as_str(), name.as_str());
        let why =
            objects::about(client, (kind, name), client.why_with_warnings(kind, name)).await?;
        console.print(match self.output.output {
            Format::Json => json(&why)?,
            Format::Yaml => yaml(&why)?,
            Format::Name => format!("{}\n", why.reply.object),
            Format::Table | Format::Wide => {
                let look = console.look_of(self.output.output);
                let warnings = why.warnings.into_iter().map(|text| ("warning", text));
                explain(&why.reply, SystemTime::now(), look) + &named(warnings.collect::<Vec<_>>())
            }
        })
    }
}

/// An explanation in words.
pub(super) fn explain(why: &WhyView, now: SystemTime, look: Look) -> String {
    let mut said = vec![("object", why.object.clone())];
    if why.deleting {
        said.push(("deleting", "yes".to_owned()));
    }
    let link = why.link.as_ref().and_then(|link| link.as_str()).unwrap_or_default();
    said.push(("link", link.to_owned()));
    if let Some(host) = &why.former_host {
        said.push(("still on", host.clone()));
    }
    if let Some(OtherDeclarationsView { node, digest, quorum }) = &why.other_declarations {
        let others = format!("{node} uses the declarations {digest}, and the quorum has {quorum}");
        said.push(("declared", others));
    }
    if let Some(frozen) = &why.frozen {
        let ago = age::since(&frozen.since, now);
        said.push(("frozen", format!("by {} ({}), {ago} ago", frozen.by, frozen.scope)));
    }
    said.extend(why.status.iter().flat_map(|status| status_lines(status, now)));
    said.push(("who acts", why.who_must_act.clone()));
    let mut text = named(said);
    if !why.differences.is_empty() {
        let mut rows = table::table(["PATH", "WANTED", "SEEN", ""]);
        for difference in &why.differences {
            let [mut wanted, mut seen] =
                [&difference.wanted, &difference.seen].map(|of| shown(of, look));
            if is_digest(&difference.path, &difference.wanted) {
                "the declared settings".clone_into(&mut wanted);
                if is_digest(&difference.path, &difference.seen) {
                    "other settings".clone_into(&mut seen);
                }
            }
            let mark = if difference.stale { "stale" } else { " " };
            rows.row([&difference.path, &wanted, &seen, mark].map(table::text));
        }
        text.push('\n');
        text.push_str(&rows.render(look));
    }
    let steps = plan::steps(&why.plan);
    if !steps.is_empty() {
        text.push_str("\nplan:\n");
        text.push_str(&lines(steps));
    }
    text
}

/// Whether a value stands for all settings of a resource.
fn is_digest(path: &str, value: &serde_json::Value) -> bool {
    let is_hash = |it: &str| it.len() == 32 && it.bytes().all(|it| it.is_ascii_hexdigit());
    path.ends_with("/spec") && value.as_str().is_some_and(is_hash)
}

fn shown(value: &serde_json::Value, look: Look) -> String {
    match value {
        serde_json::Value::Null => "unknown".to_owned(),
        serde_json::Value::String(text) => look.short(text, VALUE_CHARS_MAX),
        value => look.short(&value.to_string(), VALUE_CHARS_MAX),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_explanation_names_step_error_retry_and_who_acts() {
        let status = json!({
            "phase": "BackingOff", "revision": 9, "step": "service/Start(web)",
            "reason": null, "waitsFor": null, "since": "1970-01-01T00:00:00.000Z",
            "attempts": 2, "lastError": "command \"nginx\" was not found",
            "nextRetry": "1970-01-01T00:00:40.000Z",
        });
        let why: WhyView = serde_json::from_value(json!({
            "object": "node/n3", "uid": "u3", "revision": 9, "deleting": false, "frozen": null,
            "link": "UP",
            "otherDeclarations": { "node": "n3", "digest": "0a1b", "quorum": "2c3d" },
            "differences": [
                { "path": "/services/web/state", "wanted": "RUN", "seen": null, "stale": false },
                { "path": "/lamp", "wanted": "ON", "seen": "OFF", "stale": true },
            ],
            "status": status,
            "lanes": { "self": null, "quorum": null },
            "plan": { "steps": [], "costMs": 0, "waitsFor": [], "blocked": [] },
            "whoMustAct": "nobody: it is tried again by itself",
        }))
        .unwrap();
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(30);
        insta::assert_snapshot!(explain(&why, now, Look::default()), @r#"
        object:    node/n3
        link:      UP
        declared:  n3 uses the declarations 0a1b, and the quorum has 2c3d
        phase:     BackingOff for 30s, as of revision 9
        step:      service/Start(web)
        failures:  2
        error:     command "nginx" was not found
        retry:     in 10s
        who acts:  nobody: it is tried again by itself

        PATH                  WANTED   SEEN
        /services/web/state   RUN      unknown
        /lamp                 ON       OFF       stale
        "#);
    }
}
