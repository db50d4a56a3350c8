//! `kraken node` and `kraken user`: lists keys, ends them, and decides between two.

use kraken_engine::model::{id::Name, natural::natural, nodeset::expand};
use serde_json::{Value as Json, json};

use super::{Session, cell};
use crate::{
    cli::selection::name_of,
    exit::Failure,
    terminal::output::{Format, Output},
};

/// Digits of a fingerprint that a table shows, and that name a key.
const DIGITS: usize = 12;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeVerb {
    /// List nodes with the state of their keys: Expected, Active, Duplicate or Revoked
    Keys(Output),
    /// Lock nodes out at once, until they are reset
    Revoke(Nodes),
    /// Revoke the keys of nodes, and let them enrol again with a token
    Reset(Nodes),
    /// Choose which of two machines gets the name of a node
    Accept {
        /// The node
        #[arg(value_parser = name_of::<Name>("node"))]
        name: Name,
        /// The key of that machine, as `kraken node keys` shows it
        #[arg(long, value_name = "FINGERPRINT")]
        key: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Nodes {
    /// A name or a node set
    #[arg(value_parser = name_of::<String>("node"))]
    nodes: String,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum UserVerb {
    /// List the keys of users
    Keys(Output),
    /// Revoke all keys, browser sessions and tokens of a user
    Revoke {
        /// The user, or local/NAME
        name: String,
    },
}

async fn keys(at: Session<'_>, of_users: bool) -> Result<Vec<Json>, Failure> {
    let mut keys = at.items("key").await?;
    keys.retain(|key| (key["class"] == "user") == of_users);
    keys.sort_by(|one, other| natural(&cell(&one["name"]), &cell(&other["name"])));
    Ok(keys)
}

fn shortened(keys: &[Json], output: Output) -> Vec<Json> {
    let mut keys = keys.to_vec();
    for key in keys.iter_mut().filter(|_| output.output != Format::Wide) {
        for field in ["key", "claimant"] {
            key[field] = cell(&key[field]).chars().take(DIGITS).collect::<String>().into();
        }
    }
    keys
}

impl NodeVerb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        let (Nodes { nodes }, route, done) = match self {
            Self::Keys(output) => {
                let keys = keys(at, false).await?;
                let columns = [
                    ("NAME", "name"),
                    ("CLASS", "class"),
                    ("STATE", "state"),
                    ("KEY", "key"),
                    ("CLAIMANT", "claimant"),
                ];
                return at
                    .show(&keys, output, || at.table(&shortened(&keys, output), output, columns));
            }
            Self::Accept { name, key } => return accept(at, &name, &key).await,
            Self::Revoke(nodes) => (nodes, "revoke", "is revoked"),
            Self::Reset(nodes) => (nodes, "reset", "can enrol a new key"),
        };
        for node in expand(&nodes).map_err(Failure::usage)? {
            at.post(&format!("nodes/{node}/{route}"), json!({})).await?;
            at.say(format!("{node} {done}"))?;
        }
        Ok(())
    }
}

async fn accept(at: Session<'_>, node: &Name, typed: &str) -> Result<(), Failure> {
    let keys = keys(at, false).await?;
    let own = keys.iter().filter(|key| key["name"] == node.as_str());
    let both = own.flat_map(|key| [cell(&key["key"]), cell(&key["claimant"])]);
    let meant: Vec<String> =
        both.filter(|key| typed.len() >= DIGITS && key.starts_with(typed)).collect();
    let [key] = meant.as_slice() else {
        let words = format!("{typed} is not one of the keys that claim the name {node}");
        return Err(Failure::failed(words).hint("list them: kraken node keys -o wide"));
    };
    at.post(&format!("nodes/{node}/accept"), json!({ "key": key })).await?;
    at.say(format!("{node} has that key"))
}

impl UserVerb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Keys(output) => {
                let (keys, columns) =
                    (keys(at, true).await?, [("NAME", "name"), ("KEY", "key"), ("SINCE", "since")]);
                at.show(&keys, output, || at.table(&shortened(&keys, output), output, columns))
            }
            Self::Revoke { name } => {
                let is_subject = name.starts_with("user/") || name.starts_with("local/");
                let subject = if is_subject { name } else { format!("user/{name}") };
                let is_its = |key: &&Json| key["name"].as_str() == subject.strip_prefix("user/");
                let count = keys(at, true).await.map(|keys| keys.iter().filter(is_its).count());
                at.post("revoke", json!({ "subject": subject })).await?;
                if count.is_ok_and(|count| count == 0) {
                    at.console.note(format!(
                        "{subject} had no key; if that is a surprise, see kraken user keys"
                    ));
                }
                at.say(format!("{subject} is revoked"))
            }
        }
    }
}
