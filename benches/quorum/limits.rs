//! How far puts could go on this machine: the same load on replicas that do the least there is to
//! do, beside the peer.

use anyhow::Result;
use kraken::Figure;
use kraken_testkit::bare::{Bare, Spent};

use super::{
    Bench,
    load::{Ask, Plan, drive, run},
    loads::clients,
    pair::Both,
    system::{System, Who},
    times::float,
    wire::{Place, Value, key},
};

/// Measures what is asked for.
pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<()> {
    let name = |clients: usize| format!("limit.{clients}");
    let wanted = clients(bench).iter().copied().filter(|count| bench.wants(&[name(*count)]));
    let wanted: Vec<usize> = wanted.collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let (objects, time) = (bench.objects(), bench.time());
    let held: Vec<_> = (0..objects).map(|at| (key(at), Value::new(0).text().to_owned())).collect();
    let peer = bench.peer().await?;
    for clients in wanted {
        let plan = Plan { ask: Ask::Put, clients, objects, time, rate: None };
        let (mut rates, mut spent) = (Both::new(), Vec::new());
        for _ in 0..bench.runs() {
            let bare = Bare::start(&bench.args.folder, &held)?;
            let outcome = drive(plan, |_| Place::Rest(bare.address(), None), &[]).await;
            spent.push(bare.end()?);
            rates.add(Who::Kraken, outcome?.per_s);
            if let Some(peer) = &peer {
                rates.add(Who::Etcd, run(peer, plan).await?.per_s);
            }
        }
        let rate = rates.figure(&name(clients), "per_s", |rate| *rate);
        let parts = parts(rate.name(), &spent);
        bench.take([vec![rate], parts].concat());
    }
    peer.map_or(Ok(()), System::end)
}

/// The processor time of one put, a row for each part.
fn parts(name: &str, runs: &[Spent]) -> Vec<Figure> {
    let row = |part| {
        let each = |run: &Spent| Some(run.parts.get(part)?.as_secs_f64() * 1e6 / float(run.puts));
        let name = format!("{name}.{part:?}").to_lowercase();
        Figure::of(name, "us", None, runs.iter().filter_map(each))
    };
    runs.first().into_iter().flat_map(|run| run.parts.keys()).map(row).collect()
}
