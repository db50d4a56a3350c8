//! `kraken whoami` and `kraken can`.

use kraken_client::encode;
use kraken_engine::model::security::Verb;
use kraken_types::view::security::{CanView, WhoView};

use super::Session;
use crate::{
    exit::{Exit, Failure},
    terminal::output::{Output, named},
};

/// Show your identity and your roles
#[derive(Debug, clap::Args)]
pub(crate) struct Whoami {
    #[command(flatten)]
    output: Output,
}

/// Check a permission of yours; exit with status 4 if it is denied
#[derive(Debug, clap::Args)]
pub(crate) struct Can {
    /// A verb of roles, such as update
    verb: Verb,
    /// KIND/NAME, KIND/NAMESPACE/NAME or secret/NAME [default: everything]
    object: Option<String>,
    /// A path of that object
    path: Option<String>,
}

impl Whoami {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        let who: WhoView = at.client.raw_get("/v1/whoami").await?.json()?;
        let roles = if who.roles.is_empty() { "none".to_owned() } else { who.roles.join("\n") };
        let tolerated =
            if who.is_tolerated { ": roles do not apply to you until it is required" } else { "" };
        at.show(&who, self.output, || {
            named(vec![
                ("subject", who.subject.clone()),
                ("groups", who.groups.join(", ")),
                ("login", who.credential.clone()),
                ("roles", roles),
                ("security", format!("{}{tolerated}", who.mode)),
            ])
        })
    }
}

impl Can {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        let asked =
            [("verb", Some(self.verb.to_string())), ("object", self.object), ("path", self.path)];
        let asked = asked
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", encode(&value?))));
        let path = format!("/v1/can?{}", asked.collect::<Vec<_>>().join("&"));
        match at.client.raw_get(&path).await?.json()? {
            CanView { allowed: true, why } => at.say(format!("yes, {why}")),
            CanView { why, .. } => Err(Failure::new(Exit::Refused, format!("no: {why}"))),
        }
    }
}
