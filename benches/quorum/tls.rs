//! What security costs: the same load with TLS, a token and a role, and without any of them.

use anyhow::Result;
use kraken::Figure;

use super::{
    Bench,
    load::{self, Ask, Plan},
    members::{Members, Security},
    system::System,
    wire::Read,
};

const CLIENTS: usize = 64;
const OBJECTS: u64 = 1_000;
const ROWS: [(&str, Ask); 2] =
    [("tls.put.64", Ask::Put), ("tls.read_linearizable.64", Ask::Read(Read::Linearizable))];

/// Each run has new members, first of the one kind and then of the other.
pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<()> {
    let rows: Vec<_> =
        ROWS.into_iter().filter(|(name, _)| bench.wants(&[(*name).to_owned()])).collect();
    let mut rates = vec![[Vec::new(), Vec::new()]; rows.len()];
    for _ in (0..bench.runs()).filter(|_| !rows.is_empty()) {
        for (side, security) in [Security::Required, Security::None].into_iter().enumerate() {
            let system = System::Kraken(Box::new(
                Members::start(bench.program, &bench.args.folder, security).await?,
            ));
            system.all_serve().await?;
            load::fill(&system, OBJECTS).await?;
            for ((_, ask), rates) in rows.iter().zip(&mut rates) {
                let plan = Plan {
                    ask: *ask,
                    clients: CLIENTS,
                    objects: OBJECTS,
                    time: bench.time(),
                    rate: None,
                };
                rates[side].push(load::run(&system, plan).await?.per_s);
            }
            system.end()?;
        }
    }
    for ((name, _), [secured, plain]) in rows.into_iter().zip(rates) {
        bench.take(vec![
            Figure::of(format!("quorum.{name}"), "per_s", None, secured).beside("plain", plain),
        ]);
    }
    Ok(())
}
