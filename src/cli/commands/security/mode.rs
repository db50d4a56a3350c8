//! `kraken security`: from open to enabled to required.

use std::time::Duration;

use hyper::Method;
use kraken_engine::model::security::Mode;
use kraken_types::view::security::{MemberSecurity, SecurityView};
use serde_json::json;

use super::{Session, call};
use crate::{
    exit::Failure,
    terminal::{
        age,
        output::{Output, named},
    },
};

/// The status recommends a new CA when the present one expires within this time.
const ROTATE_WITHIN: Duration = Duration::from_hours(90 * 24);

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Show who lacks a key, who connects without TLS, and what roles would refuse
    Status(Output),
    /// Create the CA and move nodes to TLS, without locking anybody out
    Enable,
    /// Accept only TLS from the network, and enforce roles; this cannot be undone
    Require {
        /// Continue although the status lists somebody who would be locked out
        #[arg(long)]
        force: bool,
    },
    /// Undo `enable`: nodes may connect without keys and TLS again
    Disable,
}

impl Verb {
    pub(super) async fn run(self, at: Session<'_>) -> Result<(), Failure> {
        let (mode, force) = match self {
            Self::Status(output) => {
                let status = at.client.raw_get("/v1/security").await?.json()?;
                return at.show(&status, output, || told(&status));
            }
            Self::Enable => (Mode::Enabled, false),
            Self::Require { force } => (Mode::Required, force),
            Self::Disable => (Mode::Open, false),
        };
        at.client
            .send(call(Method::PUT, "mode").json(&json!({ "mode": mode, "force": force })))
            .await?;
        at.say(format!("security is {mode}"))
    }
}

/// Kraken does not renew this certificate, so its own date says nothing about it.
fn format_http_certificate(seconds_left: u64) -> String {
    if seconds_left == 0 {
        return "; http.certificate has expired: replace the file".to_owned();
    }
    format!("; http.certificate expires in {}", age::span(Duration::from_secs(seconds_left)))
}

fn told(status: &SecurityView) -> String {
    let nodes = status.nodes.iter().map(|(state, count)| format!("{count} {state:?}"));
    let member = |member: &MemberSecurity| match member.certificate_seconds_left {
        Some(left) => format!(
            "{}: its certificate expires in {}{}",
            member.name,
            age::span(Duration::from_secs(left)),
            member.http_certificate_seconds_left.map_or_default(format_http_certificate)
        ),
        None if member.answers => format!("{}: it has no certificate", member.name),
        None => format!("{}: it does not answer", member.name),
    };
    let plain: usize = status.members.iter().map(|member| member.plain.len()).sum();
    let ca_left = status.ca_seconds_left.map(Duration::from_secs);
    let ca = match ca_left {
        None => String::new(),
        Some(Duration::ZERO) => "expired; browsers and curl reject the members".to_owned(),
        Some(left) => format!("its certificate expires in {}", age::span(left)),
    };
    let next = match status.mode.as_str() {
        "open" => "kraken security enable",
        _ if status.members.iter().all(|it| !it.has_root_key) => "kraken ca recover",
        _ if ca_left.is_some_and(|left| left < ROTATE_WITHIN) => "kraken ca rotate",
        _ if !status.is_recovery_key_shown => "kraken ca recovery-key, and keep it in a safe",
        "enabled" if status.obstacles.is_empty() => "kraken security require",
        _ => "",
    };
    let plain = if plain == 0 { "none".to_owned() } else { plain.to_string() };
    named(vec![
        ("mode", status.mode.clone()),
        ("nodes", nodes.collect::<Vec<_>>().join(", ")),
        ("plain", status.ca.as_ref().map_or("all".to_owned(), |_| plain)),
        ("CA", ca),
        ("members", status.members.iter().map(member).collect::<Vec<_>>().join("\n")),
        ("to do", status.obstacles.join("\n")),
        ("next", next.to_owned()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_shows_when_the_configured_http_certificate_expires() {
        for (left, expected) in [(5 * 86_400, "expires in 5d"), (0, "has expired")] {
            let member = MemberSecurity {
                certificate_seconds_left: Some(29 * 86_400),
                http_certificate_seconds_left: Some(left),
                ..MemberSecurity::default()
            };
            let text = told(&SecurityView { members: vec![member], ..SecurityView::default() });
            assert!(text.contains(&format!("http.certificate {expected}")), "{text}");
        }
    }
}
