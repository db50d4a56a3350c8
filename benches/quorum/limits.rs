//! How far puts could go on this machine: the same load on replicas that do the least there is to
//! do, then with one layer of a member after the other, all by turns with the peer.

use anyhow::Result;
use kraken::Figure;
use kraken_testkit::bare::{Bare, Spent};

use super::{
    Bench,
    layers::{Layer, Layers},
    load::{Ask, Plan, drive, run},
    loads::clients,
    pair::Both,
    system::Who,
    times::float,
    wire::{Place, Value, key},
};

/// The ends of the names of rows, from the bare replicas up to real members.
const ROWS: [&str; 4] = ["", ".consensus", ".store", ".member"];

/// Measures what is asked for.
pub(super) async fn measure(bench: &mut Bench<'_>) -> Result<()> {
    let name = |clients: usize| format!("limit.{clients}");
    let wanted = clients(bench).iter().copied().filter(|count| bench.wants(&[name(*count)]));
    let wanted: Vec<usize> = wanted.collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let (objects, time, folder) = (bench.objects(), bench.time(), &bench.args.folder);
    let held: Vec<_> = (0..objects).map(|at| (key(at), Value::new(0).text().to_owned())).collect();
    let pair = bench.pair().await?;
    pair.fill(objects).await?;
    let consensus = Layers::start(Layer::Consensus, folder, &held).await?;
    let store = Layers::start(Layer::Store, folder, &held).await?;
    for clients in wanted {
        let plan = Plan { ask: Ask::Put, clients, objects, time, rate: None };
        let (mut rates, mut spent) = (ROWS.map(|_| Both::new()), Vec::new());
        for _ in 0..bench.runs() {
            let bare = Bare::start(folder, &held)?;
            let least = drive(plan, |_| Place::Rest(bare.address(), None), &[]).await;
            spent.push(bare.end()?);
            let mut ours = vec![least?, consensus.run(plan).await?, store.run(plan).await?];
            for system in &pair.systems {
                let outcome = run(system, plan).await?;
                match system.who() {
                    Who::Kraken => ours.push(outcome),
                    Who::Etcd => rates.iter_mut().for_each(|row| row.add(Who::Etcd, outcome.per_s)),
                }
            }
            for (row, outcome) in rates.iter_mut().zip(ours) {
                row.add(Who::Kraken, outcome.per_s);
            }
        }
        let figure = |(row, rates): (&str, Both<f64>)| {
            rates.figure(&(name(clients) + row), "per_s", |rate| *rate)
        };
        let mut figures: Vec<Figure> = ROWS.into_iter().zip(rates).map(figure).collect();
        figures.extend(parts(figures[0].name(), &spent));
        bench.take(figures);
    }
    consensus.end().await?;
    store.end().await?;
    pair.end()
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
