//! Runs the user's health checks of a machine, on the node that acts for its provider.

use std::{cell::RefCell, time::Duration};

use kraken_engine::model::state::State;
use tokio::time::Instant;

use crate::{
    node::service::{probe::connect, spec::Probe},
    runtime::tool,
};

/// How long the result of the checks is used.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long each of them may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// What stands for the address of the machine.
const ADDRESS: &str = "{address}";

/// When the checks of a machine last ran, with which settings and address, and why one failed.
#[derive(Default)]
pub(super) struct Health(RefCell<Option<(Instant, Inputs, Option<String>)>>);

type Inputs = (State, Option<String>);

async fn run((cfg, address): &Inputs) -> Result<(), String> {
    // An address comes from a listing, and must not become an option or a part of a path.
    let is_plain = |it: &&str| {
        !it.starts_with('-') && it.chars().all(|c| c.is_ascii_alphanumeric() || ".:-".contains(c))
    };
    let fill = |text: &str, has_brackets: bool| match address.as_deref().filter(is_plain) {
        _ if !text.contains(ADDRESS) => Ok(text.to_owned()),
        Some(it) if has_brackets && it.contains(':') => {
            Ok(text.replace(ADDRESS, &format!("[{it}]")))
        }
        Some(it) => Ok(text.replace(ADDRESS, it)),
        None => Err("its provider lists no address".to_owned()),
    };
    if let Some(text) = cfg.text("/health/tcp") {
        connect(&Probe::Tcp(fill(text, true)?), TIMEOUT).await?;
    }
    if let Some(text) = cfg.text("/health/http") {
        let url = fill(text, true)?.parse().map_err(|error| format!("{text}: {error}"))?;
        connect(&Probe::Http(url), TIMEOUT).await?;
    }
    let words: Result<Vec<_>, _> = cfg.texts("/health/exec").map(|it| fill(it, false)).collect();
    match &words?[..] {
        [] => Ok(()),
        words => tool::run_within(words, TIMEOUT).await,
    }
}

impl Health {
    /// Why a health check in the Cfg of a machine fails, if one does.
    pub(super) async fn failure(&self, cfg: &State, address: Option<&str>) -> Option<String> {
        let inputs = (cfg.section("/health/"), address.map(str::to_owned));
        let known = self.0.borrow().clone();
        if let Some((.., why)) = known.filter(|it| it.0.elapsed() < INTERVAL && it.1 == inputs) {
            return why;
        }
        let why = Box::pin(run(&inputs)).await.err().map(|why| format!("health check: {why:.400}"));
        self.0.replace(Some((Instant::now(), inputs, why.clone())));
        why
    }
}
