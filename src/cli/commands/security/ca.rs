//! `kraken ca`: shows, rotates and recovers the certificate authority.

use hyper::Method;
use kraken_types::view::security::{CaView, RecoveryKey};
use serde_json::json;

use super::{Session, call};
use crate::{exit::Failure, paths, terminal::output::lines};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Print the CA's certificate, for curl, browsers and KRAKEN_CA
    Show,
    /// Replace the CA; the old one stays valid for 30 days
    Rotate {
        /// Also replace the root key, and revoke the old CA and all browser sessions at once
        #[arg(long)]
        compromised: bool,
        /// Continue although no member has the root key; all secrets are lost
        #[arg(long, requires = "compromised")]
        force: bool,
    },
    /// Print the key that decrypts the CA and the secrets in a backup; it works only once
    RecoveryKey,
    /// Give a restored member the recovery key, from standard input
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
                at.say(
                    "the CA is replaced; nodes and logins renew their certificates automatically",
                )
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
