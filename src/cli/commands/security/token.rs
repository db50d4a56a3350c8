//! `kraken token`: tokens by which machines and users join, and programs call.

use std::time::Duration;

use kraken_engine::model::{id::Name, time::whole_ms};
use kraken_types::view::security::{NewToken, TokenView};

use super::{Named, Session};
use crate::{
    exit::Failure,
    terminal::{age, output::Output},
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Create a token and print it; it is shown only once
    Create(Create),
    /// List the tokens that have not expired
    List(Output),
    /// Delete a token; keys that were enrolled with it stay valid
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Who will use the token; an agent is a leaf unless it is a relay
    #[arg(long = "for", value_name = "WHOM")]
    #[arg(value_parser = ["agent", "leaf", "relay", "member", "user", "program"])]
    whom: String,
    /// Its name in lists, bindings and the audit
    #[arg(long)]
    name: Option<Name>,
    /// How long it lasts [default: 1h, and 90d for a program]
    #[arg(long, value_name = "TIME", value_parser = age::read_some)]
    ttl: Option<Duration>,
    /// The nodes that it can enrol, as a node set [default: any that is not in Cfg]
    #[arg(long, value_name = "SET")]
    nodes: Option<String>,
    /// The labels of the nodes that it creates; they can ask for no others
    #[arg(long, value_name = "LABEL=VALUE", value_delimiter = ',', value_parser = label)]
    labels: Vec<(Name, String)>,
    /// How many keys it enrols [default: one for each name]
    #[arg(long, value_name = "N")]
    uses: Option<u32>,
    /// The user that it enrols
    #[arg(long, value_name = "NAME", required_if_eq("whom", "user"))]
    user: Option<Name>,
    /// The groups of that user
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    groups: Vec<Name>,
    /// The role of a program
    #[arg(long, value_name = "NAME")]
    role: Option<Name>,
    /// The namespace to which that role is confined
    #[arg(long, value_name = "NAME", requires = "role")]
    namespace: Option<Name>,
}

fn label(text: &str) -> Result<(Name, String), String> {
    let (label, value) = text.split_once('=').ok_or("write label=value")?;
    Ok((Name::new(label).map_err(|error| error.to_string())?, value.to_owned()))
}

impl Verb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Create(create) => {
                let Create { whom, name, ttl, nodes, labels, uses, user, groups, role, namespace } =
                    create;
                let (ttl_ms, labels) = (ttl.map(whole_ms), labels.into_iter().collect());
                let asked = NewToken {
                    r#for: if whom == "agent" { "leaf".to_owned() } else { whom },
                    name,
                    ttl_ms,
                    nodes,
                    labels,
                    user,
                    groups,
                    uses,
                    role,
                    namespace,
                };
                at.say(
                    at.post("tokens", asked).await?.json::<TokenView>()?.token.unwrap_or_default(),
                )
            }
            Self::List(output) => {
                let columns = [
                    ("NAME", "name"),
                    ("FOR", "for"),
                    ("SCOPE", "scope"),
                    ("USES", "uses"),
                    ("EXPIRES", "expires"),
                    ("MAKER", "maker"),
                ];
                at.list_visible("token", &["audit"], output, columns).await
            }
            Self::Delete(named) => at.delete("token", named).await,
        }
    }
}
