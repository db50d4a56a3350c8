//! Gives the engine's decisions both Cfg and Dsc, as this member has them.

use kraken_actors::quorum::Consistency;
use kraken_engine::{decide::staging::Facts, fleet::Fleet, store::Store};

use super::call::Call;
use crate::{problem::Problem, wire::offload::offload};

pub(crate) async fn with_facts<T: Send + 'static>(
    call: &Call,
    read: impl FnOnce(Facts<'_>) -> T + Send + 'static,
) -> Result<T, Problem> {
    let store = call.read(Consistency::Linearizable, Store::clone).await?;
    let (seen, now) =
        (call.shared.api.state.read_current(Fleet::all_dsc).await?, call.shared.api.clock.wall());
    offload(move || read(Facts::of(&store, &seen, now))).await
}
