//! `kraken ca`: shows, rotates and recovers the certificate authority.

use hyper::Method;
use kraken_types::view::security::{CaView, RecoveryKey};
use serde_json::json;

use super::{Session, call};
use crate::{exit::Failure, paths, terminal::output::lines};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Prints its certificate, for curl, browsers and KRAKEN_CA
    Show,
    /// Replaces it; the old one counts for 30 more days
    Rotate {
        /// Replace the root key too, and end the old CA and all browser sessions at once
        #[arg(long)]
        compromised: bool,
        /// If no member has the root key: give up all secrets
        #[arg(long, requires = "compromised")]
        force: bool,
    },
    /// Prints the key that opens the CA and the secrets in a backup; only once
    RecoveryKey,
    /// Gives a restored member the recovery key, from standard input
    Recover,
}

impl Verb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Show => {
                let ca: CaView = at.client.send(call(Method::GET, "ca")).await?.json()?;
                at.console.print(lines(ca.certificate.lines()))
            }
            Self::Rotate { compromised, force } => {
                at.post("ca/rotate", json!({ "compromised": compromised, "force": force })).await?;
                if compromised {
                    at.console.note("there is a new recovery key: kraken ca recovery-key");
                }
                at.say("the CA is replaced; nodes and logins follow by themselves")
            }
            Self::RecoveryKey => {
                at.say(at.post("ca/recovery-key", json!({})).await?.json::<RecoveryKey>()?.key)
            }
            Self::Recover => {
                at.post("ca/recover", RecoveryKey { key: paths::input()? }).await?;
                at.say("this member has the root key")
            }
        }
    }
}
