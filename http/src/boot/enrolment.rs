//! How a machine that has booted gets its key.
//!
//! The boot network has no TLS. So the machine makes a join token itself, and claims its boot with
//! the public half: who listens learns nothing that would enrol another key.

use std::{env, process::Stdio, time::Duration};

use kraken_engine::model::{
    object::Object,
    security::{By, Fingerprint, Mode, Operation, Purpose, Token},
};
use kraken_identity::fingerprint;
use kraken_os::process::{Process, with_pipes};
use kraken_provision::protocol::Claim;
use kraken_types::address::Mac;
use serde_json::json;
use tokio::{io::AsyncWriteExt as _, process::Command};

use crate::{api::Api, problem::Problem};

/// How long a machine has from its claim until its agent enrols.
const ENROL_WITHIN: Duration = Duration::from_mins(15);
/// How long the command that attests may take.
const ATTEST_WITHIN: Duration = Duration::from_secs(10);
/// The variables that the attest command inherits. Others may hold the server's credentials.
const INHERITED: &str = "PATH HOME USER LOGNAME SHELL HOSTNAME LANG LANGUAGE LC_* TZ TMPDIR XDG_* \
    HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY http_proxy https_proxy all_proxy no_proxy \
    SSL_CERT_* CURL_CA_BUNDLE REQUESTS_CA_BUNDLE LD_LIBRARY_PATH PYTHONPATH \
    KRAKEN_* ATTEST_*";

fn is_inherited(name: &str) -> bool {
    INHERITED
        .split(' ')
        .any(|it| it.strip_suffix('*').map_or(it == name, |prefix| name.starts_with(prefix)))
}

/// Asks the operator's command, if there is one, whether a machine is what it claims.
pub(super) async fn attest(
    command: &[String],
    node: &Object,
    mac: Mac,
    claim: &Claim,
) -> Result<(), String> {
    let input = json!({ "node": node.key.name, "mac": mac.to_string(), "image": claim.image });
    run(command, &format!("{input}\n"), ATTEST_WITHIN).await
}

async fn run(words: &[String], input: &str, limit: Duration) -> Result<(), String> {
    let Some((program, arguments)) = words.split_first() else { return Ok(()) };
    let cannot_run = |error| format!("attest.command cannot be run: {error}");
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).env_clear();
    command.envs(env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited)));
    let mut process = Process::spawn(command).map_err(cannot_run)?;
    let pipe = process.take_input();
    let writing = async move {
        if let Some(mut pipe) = pipe {
            // It may decide without reading.
            drop(pipe.write_all(input.as_bytes()).await);
        }
    };
    match with_pipes(process.finish(limit), writing, Duration::ZERO).await.map_err(cannot_run)? {
        Some(status) if status.success() => Ok(()),
        Some(status) => Err(format!("attest.command failed: {status}")),
        None => Err(format!("attest.command did not exit within {limit:?}")),
    }
}

/// Registers the machine's token in the place of its last key. Answers the hash of the CA.
pub(super) async fn invite(
    api: &Api,
    node: &Object,
    claim: &Claim,
) -> Result<Option<Fingerprint>, Problem> {
    let anchors = api.registrar.tls().anchors();
    if anchors.mode == Mode::Open {
        return Ok(None);
    }
    // An image of an older release makes no token. Its last key ends all the same.
    let hash = claim.nonce.parse().unwrap_or_else(|_| fingerprint(claim.token.as_bytes()));
    let (name, maker) = (node.key.name.clone(), By::engine(&api.node));
    let purpose = Purpose::for_leaf(name.clone());
    let token = Token {
        hash,
        expires: api.clock.wall().after(ENROL_WITHIN),
        maker: maker.clone(),
        purpose,
    };
    api.registrar.change(&maker, Operation::Boot(name, token)).await?;
    Ok(Some(fingerprint(&anchors.ca)))
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path, time::Instant};

    use tokio::time;

    use super::*;

    const PATIENCE: Duration = Duration::from_mins(2);

    async fn sh(script: &str, file: &Path) -> Result<(), String> {
        let words = ["sh", "-c", script, file.to_str().unwrap()].map(str::to_owned);
        run(&words, "{}\n", PATIENCE).await
    }

    async fn wait_until(what: &str, holds: impl Fn() -> bool) {
        let since = Instant::now();
        while !holds() {
            assert!(since.elapsed() < PATIENCE, "timed out until {what}");
            time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn the_attest_command_inherits_only_listed_variables() {
        for name in ["HOME", "https_proxy", "LC_ALL", "KRAKEN_SERVER", "ATTEST_SWITCH"] {
            assert!(is_inherited(name), "{name}");
        }
        for name in ["OTEL_EXPORTER_OTLP_HEADERS", "NOTIFY_SOCKET", "PATHS"] {
            assert!(!is_inherited(name), "{name}");
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        sh(r#"cat /proc/$$/environ > "$0"; true"#, file.path()).await.unwrap();
        let seen = fs::read_to_string(&file).unwrap();
        for (name, value) in env::vars() {
            let is_seen = seen.split('\0').any(|it| it == format!("{name}={value}"));
            assert_eq!(is_seen, is_inherited(&name), "{name}");
        }
    }

    #[tokio::test]
    async fn a_timeout_kills_the_children_of_the_attest_command() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pid = || fs::read_to_string(&file).unwrap();
        let expire = async {
            wait_until("the child starts", || pid().ends_with('\n')).await;
            time::pause();
            time::advance(PATIENCE).await;
            time::resume();
        };
        let running = sh(r#"sleep 600 & echo $! > "$0"; wait"#, file.path());
        let why = tokio::join!(running, expire).0.unwrap_err();
        assert!(why.contains("did not exit within"), "{why}");
        let stat = format!("/proc/{}/stat", pid().trim());
        let is_gone = || fs::read_to_string(&stat).map_or(true, |it| it.contains(") Z "));
        wait_until("the child exits", is_gone).await;
    }
}
