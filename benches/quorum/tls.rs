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

/// Both stand all the time, and one is measured while the other rests, by turns.
pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<()> {
    let rows: Vec<_> =
        ROWS.into_iter().filter(|(name, _)| bench.wants(&[(*name).to_owned()])).collect();
    if rows.is_empty() {
        return Ok(());
    }
    let mut systems = Vec::new();
    for security in [Security::Required, Security::None] {
        let members = Members::start(bench.program, &bench.args.folder, security).await?;
        let system = System::Kraken(Box::new(members));
        system.all_serve().await?;
        load::fill(&system, OBJECTS).await?;
        systems.push(system);
    }
    for (name, ask) in rows {
        let plan = Plan { ask, clients: CLIENTS, objects: OBJECTS, time: bench.time(), rate: None };
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..bench.runs() {
            for (system, rates) in systems.iter().zip(&mut rates) {
                rates.push(load::run(system, plan).await?.per_s);
            }
        }
        let [secured, plain] = rates;
        // The speed of a shared machine drifts by more than the two differ.
        let shares: Vec<f64> = secured.iter().zip(&plain).map(|(one, next)| one / next).collect();
        bench.take(vec![
            Figure::of(format!("quorum.{name}"), "per_s", None, secured).beside("plain", plain),
            Figure::of(format!("quorum.{name}.share"), "share", None, shares),
        ]);
    }
    systems.into_iter().try_for_each(System::end)
}
