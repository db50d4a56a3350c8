//! `kraken role`: what may be done, one rule by options or several from a file.

use std::path::PathBuf;

use hyper::Method;
use kraken_engine::model::{
    id::Name,
    path::{InvalidPath, Pattern},
    security::{self, Role, Rule},
    selector::Selector,
};
use serde_json::Value as Json;

use super::{Named, Session, call};
use crate::{exit::Failure, paths, terminal::output::Output};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Create or replace a role
    Set(Set),
    /// List roles with their rules
    List(Output),
    /// Delete a role that no binding uses
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Set {
    /// Its name
    name: Name,
    /// YAML or JSON with a list `rules`; - for standard input
    #[arg(short, long)]
    #[arg(conflicts_with_all = ["verbs", "kinds", "selector", "paths", "except", "secrets"])]
    file: Option<PathBuf>,
    /// read, create, update, delete, freeze, retry, run, use, seal, manage, grant, audit, plan
    #[arg(long, value_delimiter = ',', required_unless_present = "file")]
    verbs: Vec<security::Verb>,
    /// Only on objects of these kinds
    #[arg(long, value_delimiter = ',')]
    kinds: Vec<Name>,
    /// Only on objects whose labels match
    #[arg(short = 'l', long)]
    selector: Option<Selector>,
    /// Only at and below these paths
    #[arg(long, value_delimiter = ',', value_parser = pattern)]
    paths: Vec<Pattern>,
    /// Not at and below these paths
    #[arg(long, value_name = "PATHS", value_delimiter = ',', value_parser = pattern)]
    except: Vec<Pattern>,
    /// Only these secrets; a name may end with *
    #[arg(long, value_delimiter = ',')]
    secrets: Vec<String>,
}

fn pattern(text: &str) -> Result<Pattern, InvalidPath> {
    Pattern::new(format!("/{}", text.strip_prefix('/').unwrap_or(text)))
}

/// The rules of a role, each with the role's name.
fn rules(role: &Json) -> Vec<Json> {
    let mut rules = role["rules"].as_array().cloned().unwrap_or_default();
    for rule in &mut rules {
        rule["name"] = role["name"].clone();
    }
    rules
}

impl Verb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Set(Set { name, file: Some(file), .. }) => {
                let text =
                    if file.as_os_str() == "-" { paths::input()? } else { paths::text(&file)? };
                let put =
                    call(Method::PUT, &format!("roles/{name}")).body("application/yaml", text);
                at.client
                    .send(put)
                    .await
                    .map_err(|error| Failure::from(error).within(file.display()))?;
                at.say(format!("role {name} is set"))
            }
            Self::Set(Set { name, file: None, verbs, kinds, selector, paths, except, secrets }) => {
                let rules = vec![Rule { verbs, kinds, selector, paths, except, secrets }];
                at.set("role", &name, Role { rules }).await
            }
            Self::List(output) => {
                let roles = at.items("role").await?;
                let rules: Vec<Json> = roles.iter().flat_map(rules).collect();
                let columns = [
                    ("NAME", "name"),
                    ("KINDS", "kinds"),
                    ("SELECTOR", "selector"),
                    ("PATHS", "paths"),
                    ("EXCEPT", "except"),
                    ("SECRETS", "secrets"),
                    ("VERBS", "verbs"),
                ];
                at.show(&roles, output, || at.table(&rules, output, columns))
            }
            Self::Delete(named) => at.delete("role", named).await,
        }
    }
}
