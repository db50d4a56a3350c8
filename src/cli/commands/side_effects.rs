//! Asks a person before a write that stops or removes something as a side effect.

use kraken_client::{Client, Error, Plans};
use kraken_types::view::plan::DryRun;

use crate::{
    exit::Failure,
    terminal::{console::Console, risk::Risk},
};

/// Confirms a write that looks like a typo, also in a script.
#[derive(Debug, clap::Args)]
pub(super) struct Removal {
    /// The number of nodes that are meant to lose a profile or their power
    #[arg(long, value_name = "NODES")]
    pub(super) remove: Option<u32>,
}

/// A client for a plan that only serves this question; `None` if nobody is to be asked.
pub(super) fn planner(client: &Client, yes: bool, console: &Console) -> Option<Client> {
    // The write repeats the warnings.
    (!yes && console.is_typed()).then(|| client.clone().on_warning(|_| {}))
}

/// The whole of a plan. If there is none, the write says what is wrong.
pub(super) async fn whole(plans: Result<Plans, Error>) -> Option<DryRun> {
    plans.ok()?.whole().await.ok()
}

/// Shows the side effects of a plan, and fails unless the person accepts them. Asks again if
/// another write has changed them while the question was open.
pub(super) async fn confirm(
    plan: impl AsyncFn() -> Option<DryRun>,
    console: &Console,
) -> Result<(), Failure> {
    let mut accepted = Vec::new();
    loop {
        let effects = plan().await.map_or_default(|it| it.outlook.side_effects);
        if effects.is_empty() || effects == accepted {
            return Ok(());
        }
        if !accepted.is_empty() {
            console.note("the effects have changed since the question:");
        }
        console.note(effects.join("\n"));
        console.confirm_typed(Risk::Requested { question: "Continue?" })?;
        accepted = effects;
    }
}
