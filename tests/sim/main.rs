//! Many worlds: the real engine under seeded faults, without sockets. First safety, then liveness.
//!
//! The same worlds are run each time; `kraken-worlds` looks for others.
//! `KRAKEN_SIM_SEED=7 cargo test --test sim` runs one of them; a failure names its seed.

use anyhow::{Context, ensure};
use kraken_sim::Options;
use kraken_testkit::worlds::{check, check_as};

/// The worlds that are run every time. Past 99: worlds that once found a defect.
const SEEDS: [u64; 58] = [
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

fn check_known(unruly: bool) -> anyhow::Result<()> {
    let seeds = asked()?.map_or(SEEDS.to_vec(), |seed| vec![seed]);
    for seed in seeds {
        check_as(seed, Options { unruly, ..Options::drawn(seed) })?;
    }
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
