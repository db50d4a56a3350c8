//! Many worlds: the real engine under seeded faults, without sockets. First safety, then liveness.
//!
//! The same worlds are run each time; `kraken-worlds` looks for others.
//! `KRAKEN_SIM_SEED=7 cargo test --test sim` runs one of them; a failure names its seed.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use kraken_sim::{
    Options,
    invariants::{Trace, Versions, What},
};
use kraken_testkit::worlds::{check, check_as};

/// The worlds that are run every time. Past 99: worlds that once found a defect.
const SEEDS: [u64; 59] = [
    0,
    1,
    2,
    3,
    4,
    5,
    6,
    7,
    8,
    9,
    10,
    11,
    12,
    13,
    14,
    15,
    16,
    17,
    18,
    19,
    102,
    105,
    133,
    257,
    294,
    348,
    483,
    666,
    1013,
    1019,
    1026,
    1030,
    1033,
    1078,
    1096,
    1176,
    1786,
    2025,
    3366,
    3786,
    1_001_453,
    1_002_959,
    7_710_342_715_246_075_813,
    1_795_902_309_006_526_956,
    1_795_903_208_643_081_353,
    1_795_904_437_590_121_340,
    1_795_905_560_538_050_930,
    7_713_352_370_704_082_048,
    1_795_906_750_157_781_125,
    7_723_377_000_130_204_275,
    7_723_446_419_875_078_917,
    7_723_458_647_915_796_030,
    7_723_480_877_744_816_425,
    7_723_481_084_337_722_549,
    7_723_509_895_304_384_234,
    7_723_509_895_304_385_248,
    7_723_509_895_304_387_003,
    7_723_509_895_304_393_604,
    7_723_509_895_304_397_531,
];

/// The seed that was asked for, if one was.
fn asked() -> anyhow::Result<Option<u64>> {
    match std::env::var("KRAKEN_SIM_SEED") {
        Err(_) => Ok(None),
        Ok(text) => Ok(Some(text.parse().context("KRAKEN_SIM_SEED is not a number")?)),
    }
}

/// How often the worlds have done what the invariants about resources judge.
#[derive(Debug, Default)]
struct Coverage {
    /// A write has changed the resources that a node inherits.
    inherited: usize,
    /// It has taken some from the node.
    removed: usize,
    installed: usize,
    held: usize,
    released: usize,
    /// A machine ends with its effective resources, and has some.
    converged: usize,
    /// It ends with others.
    stopped: usize,
}

impl Coverage {
    fn add(&mut self, trace: &Trace) {
        let (mut nodes, none) = (BTreeMap::new(), Versions::new());
        for entry in trace.entries() {
            if let What::Desired { versions, is_held, .. } = &entry.what {
                let before = nodes.insert(&entry.node, (versions, *is_held));
                let (before, was_held) = before.unwrap_or((&none, false));
                self.inherited += usize::from(before != versions);
                self.removed += usize::from(before.keys().any(|it| !versions.contains_key(it)));
                self.held += usize::from(*is_held && !was_held);
                self.released += usize::from(was_held && !is_held && before == versions);
            }
            if let What::Machine { actual, effective, .. } = &entry.what {
                self.converged += usize::from(actual == effective && !actual.is_empty());
                self.stopped += usize::from(actual != effective);
            }
            self.installed += usize::from(matches!(entry.what, What::Installed(_)));
        }
    }
}

/// Checks the known worlds, and that together they exercise profiles, resources and rollouts.
fn check_known(unruly: bool) -> anyhow::Result<()> {
    let check = |seed| check_as(seed, Options { unruly, ..Options::drawn(seed) });
    if let Some(seed) = asked()? {
        check(seed)?;
        return Ok(());
    }
    let mut all = Coverage::default();
    for seed in SEEDS {
        all.add(&check(seed)?.trace);
    }
    let Coverage { inherited, removed, installed, held, released, converged, stopped } = all;
    ensure!(inherited > 200 && removed > 30 && installed > 200, "too few resources: {all:?}");
    ensure!(held > 50 && released > 30, "too few rollouts: {all:?}");
    ensure!(stopped > 0 && converged > stopped, "too few ends of one kind: {all:?}");
    Ok(())
}

#[test]
fn known_worlds_hold_every_invariant_and_come_to_rest() -> anyhow::Result<()> {
    check_known(false)
}

#[test]
fn known_worlds_do_so_with_peers_that_break_the_protocol() -> anyhow::Result<()> {
    check_known(true)
}

#[test]
fn a_world_is_the_same_again() -> anyhow::Result<()> {
    let (one, other) = (check(7)?, check(7)?);
    ensure!(one.trace == other.trace, "two runs of one seed differ");
    Ok(())
}
