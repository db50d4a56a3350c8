//! `kraken secret`: seals what only the nodes that need it are to open.

use std::io::{IsTerminal as _, Read as _, stdin};

use anyhow::Context as _;
use hyper::Method;
use kraken_engine::model::security::SECRET_BYTES_MAX;
use kraken_types::view::List;

use super::{Named, Session, call, cell};
use crate::{
    exit::Failure,
    terminal::output::{Format, Output},
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Encrypt standard input and store it as the next version of a secret
    Set {
        #[command(flatten)]
        named: Named,
        /// Skip the stages of policies, as in an emergency
        #[arg(long)]
        now: bool,
        /// Show what would get the new version, and change nothing
        #[arg(long)]
        plan: bool,
    },
    /// List names and versions; no command prints a secret
    List(Output),
    /// Delete a secret
    Delete {
        #[command(flatten)]
        named: Named,
        /// Show what would lose it, and change nothing
        #[arg(long)]
        plan: bool,
    },
}

/// Shows what uses a secret. `staged` says when the nodes under `stageInputs` get its new version;
/// without it, the secret is to be deleted.
async fn plan(
    at: Session<'_>,
    Named { name }: &Named,
    staged: Option<&str>,
) -> Result<(), Failure> {
    let deletes = staged.is_none();
    let list = call(Method::GET, &format!("secrets?nodesOf={name}"));
    let secrets = at.client.send(list).await?.json::<List<serde_json::Value>>()?.items;
    let Some(secret) = secrets.iter().find(|secret| secret["name"] == name.as_str()) else {
        if deletes {
            return Err(Failure::failed(format!("there is no secret {name}")));
        }
        return at.say(format!("secret {name} would be created"));
    };
    let what = if deletes { "be deleted" } else { "get a new version" };
    let users = match secret["usedBy"].as_array() {
        Some(users) => {
            format!("it is used by\n  {}", users.iter().map(cell).collect::<Vec<_>>().join("\n  "))
        }
        None => "nothing uses it".to_owned(),
    };
    let mut lines = vec![format!("secret {name} would {what}; {users}")];
    for (field, how) in [("nodes", "at once"), ("stagedNodes", staged.unwrap_or_default())] {
        let nodes = secret[field].as_str().filter(|it| !it.is_empty() && !deletes);
        lines.extend(nodes.map(|it| format!("the files on {it} would change {how}")));
    }
    lines.iter().flat_map(|it| it.lines()).try_for_each(|it| at.say(it))
}

impl Verb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Set { named, plan: true, now } => {
                plan(at, &named, Some(if now { "at once" } else { "in stages" })).await
            }
            Self::Delete { named, plan: true } => plan(at, &named, None).await,
            Self::Set { named: Named { name }, .. } if stdin().is_terminal() => Err(
                Failure::usage("a secret comes from a file or a pipe, so that no screen shows it")
                    .hint(format!("kraken secret set {name} < FILE")),
            ),
            Self::Set { named: Named { name }, now, .. } => {
                let (mut input, mut bytes) =
                    (stdin().take(SECRET_BYTES_MAX as u64 + 1), Vec::new());
                input.read_to_end(&mut bytes).context("cannot read standard input")?;
                let put = call(Method::PUT, &format!("secrets/{name}"));
                at.client.urgent(now).send(put.body("application/octet-stream", bytes)).await?;
                at.say(format!("secret {name} is set"))
            }
            Self::List(output) => {
                let (name, version) = (("NAME", "name"), ("VERSION", "version"));
                let verbs = ["audit", "seal"];
                if output.output == Format::Wide {
                    let columns = [name, version, ("USED BY", "usedBy")];
                    at.list_visible("secret", &verbs, output, columns).await
                } else {
                    at.list_visible("secret", &verbs, output, [name, version]).await
                }
            }
            Self::Delete { named: Named { name }, .. } => {
                let secrets = at.items("secret").await?;
                at.delete("secret", Named { name: name.clone() }).await?;
                let secret = secrets.iter().find(|secret| secret["name"] == name.as_str());
                if let Some(users) = secret.and_then(|secret| secret["usedBy"].as_array()) {
                    let users = users.iter().map(cell).collect::<Vec<_>>().join("\n  ");
                    at.console.note(format!(
                        "warning: secret {name} is still used by\n  {users}\nWhat needs it fails \
                         until you set it again: kraken secret set {name} < FILE"
                    ));
                }
                Ok(())
            }
        }
    }
}
