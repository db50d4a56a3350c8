//! Shortens the steps of a run that breaks an invariant.

use std::fmt::{self, Debug};

/// A run in which an invariant does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broken {
    /// The seed that repeats it.
    pub seed: u64,
    /// The invariant, and how it is broken.
    pub why: String,
    /// Its settings, and the fewest of its steps that break one.
    pub steps: Vec<String>,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {} breaks {}", self.seed, self.why)?;
        self.steps.iter().try_for_each(|it| write!(f, "\n  {it}"))
    }
}

/// Runs steps. If that fails, leaves out each one without which it still does.
pub(crate) fn check<S: Clone + Debug>(
    (seed, settings): (u64, impl Debug),
    mut steps: Vec<S>,
    run: impl Fn(&[S]) -> Result<(), String>,
) -> Result<(), Broken> {
    let Err(mut why) = run(&steps) else { return Ok(()) };
    for index in (0..steps.len()).rev() {
        let fewer = [&steps[..index], &steps[index + 1..]].concat();
        if let Err(still) = run(&fewer) {
            (why, steps) = (still, fewer);
        }
    }
    let steps =
        [format!("{settings:?}")].into_iter().chain(steps.iter().map(|it| format!("{it:?}")));
    Err(Broken { seed, why, steps: steps.collect() })
}

/// Fails a test if one of the first seeds breaks an invariant. `KRAKEN_ROLLOUT_SEEDS` gives another
/// count, or a range such as `300..400`.
#[cfg(test)]
pub(crate) fn check_seeds(count: u64, check: fn(u64) -> Result<(), Broken>) {
    let asked = std::env::var("KRAKEN_ROLLOUT_SEEDS").unwrap_or(count.to_string());
    let (from, to) = asked.split_once("..").unwrap_or(("0", &asked));
    let seeds = from.parse().unwrap()..to.parse::<u64>().unwrap();
    let broken: Vec<String> =
        seeds.filter_map(|it| check(it).err()).take(8).map(|it| it.to_string()).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
