//! What is to be told of a machine, from its power as it was read and from what its agent says.
//! Pure.

use std::time::Duration;

use kraken_actors::module::ObjectView;
use kraken_engine::model::{
    batch,
    boot::{BOOT_ID, ENDED, FETCHED, IMAGE, PROBLEM, STAGE},
    link::LINK_PATH,
    path::Path,
    value::Value,
};

use super::{BMC, ENDED_BOOT, ERROR, HOLD, driver::Reading};
use crate::base::{PHYS, RUN};

/// How long firmware may take until its network card asks.
pub(super) const FIRMWARE_MAX: Duration = Duration::from_mins(4);

const NEVER_ASKED: &str =
    "on for 4m, and it never asked for an address: check its boot order and its cable";

/// Paths with what was seen there; `None`: nothing is known.
pub(super) type Values = Vec<(Path, Option<Value>)>;

/// Paths and values as they are reported.
pub(super) fn values<const N: usize>(values: [(&str, Option<Value>); N]) -> Values {
    // All paths are constant and valid.
    values.into_iter().filter_map(|(path, value)| Some((Path::new(path).ok()?, value))).collect()
}

fn seen<'a>(object: &'a ObjectView, path: &str) -> Option<&'a str> {
    object.dsc.get(path)?.as_str()
}

/// The boot of which the node's agent told last.
pub(super) fn boot(object: &ObjectView) -> Option<&str> {
    seen(object, BOOT_ID)
}

/// Whether an agent is attached that has booted since the last order. `ended`: the boot that an
/// order of ours has ended, which may not have come back to us yet.
pub(super) fn has_booted(object: &ObjectView, ended: Option<&str>) -> bool {
    let Some(boot) = boot(object) else { return false };
    let is_over = Some(boot) == ended
        || [ENDED_BOOT, ENDED].iter().any(|path| Some(boot) == seen(object, path));
    seen(object, LINK_PATH) == Some("UP") && !is_over
}

/// How far a machine with power is. A system that once ran counts as running until the power says
/// otherwise: what its agent does is told by `/link`. `told`: what we said of it a moment ago.
pub(super) fn run_state(object: &ObjectView, ended: Option<&str>, told: Option<&str>) -> String {
    let last = told.or_else(|| seen(object, RUN)).unwrap_or("INIT");
    let is_switching = seen(object, ENDED).is_some_and(|ended| Some(ended) == boot(object));
    let state = match last {
        _ if has_booted(object, ended) => "SYNC",
        "SYNC" if is_switching => "INIT",
        last => last,
    };
    state.to_owned()
}

/// How much a machine has of its image, in percent.
pub(super) fn fetched(object: &ObjectView) -> Option<i64> {
    object.dsc.get(FETCHED).and_then(Value::as_int)
}

/// How far the boot of a machine is, and what hinders it, in words.
pub(super) fn stage(object: &ObjectView, on_for: Duration) -> Option<String> {
    let problem = seen(object, PROBLEM);
    let words = match seen(object, STAGE) {
        Some("ADDRESS") => "it has its address",
        Some("SCRIPT") => "it requested its boot script",
        Some("KERNEL") => "it is starting its kernel",
        Some("IMAGE") => match fetched(object) {
            Some(percent) => &format!("it is fetching its image: {percent} %"),
            None => "it is preparing its image",
        },
        Some("AGENT") => "it is starting its agent",
        _ => return problem.or((on_for >= FIRMWARE_MAX).then_some(NEVER_ASKED)).map(Into::into),
    };
    Some(problem.map_or_else(|| words.to_owned(), |problem| format!("{words}; {problem}")))
}

/// Whether the machine was seen without power.
pub(super) fn is_off(object: &ObjectView) -> bool {
    seen(object, PHYS) == Some("POWER_OFF")
}

/// Whether the machine says which image it runs.
pub(super) fn tells_image(object: &ObjectView) -> bool {
    seen(object, IMAGE).is_some()
}

/// What a look that was answered tells. Of earlier errors, only `boot_error` remains.
pub(super) fn looked(
    object: &ObjectView,
    reading: Reading,
    run: &str,
    boot_error: Option<Value>,
) -> Values {
    let (phys, run) = match reading {
        Reading::On | Reading::PoweringOff => ("POWER_ON", Some(run.into())),
        Reading::Off | Reading::PoweringOn => ("POWER_OFF", None),
    };
    let is_busy = seen(object, LINK_PATH) == Some("UP") && seen(object, "/busy") == Some("BUSY");
    // With a scheduler the engine drains the node and waits, where a hold would leave it no plan.
    let is_drainable = batch::has_driver(&object.cfg) && seen(object, batch::CONTACT).is_some();
    let hold = if is_busy && !is_drainable { "BUSY" } else { "NONE" };
    values([
        (PHYS, Some(phys.into())),
        (RUN, run),
        (BMC, Some("REACHED".into())),
        (ERROR, boot_error),
        (HOLD, Some(hold.into())),
    ])
}

/// Whether a booting machine is past the point at which it asks for its image.
pub(super) fn has_loaded_image(object: &ObjectView) -> bool {
    tells_image(object) || matches!(seen(object, STAGE), Some("KERNEL" | "IMAGE" | "AGENT"))
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::fake;

    use super::*;

    #[test]
    fn a_boot_is_told_by_its_stage_and_what_hinders_it() {
        let bare = fake::node("n1");
        let fetching = fake::seen(&fake::seen(&bare, STAGE, "IMAGE"), FETCHED, 60);
        for (node, on_for, expected) in [
            (&bare, Duration::ZERO, None),
            (&bare, FIRMWARE_MAX, Some(NEVER_ASKED)),
            (&fake::seen(&bare, PROBLEM, "no ip"), FIRMWARE_MAX, Some("no ip")),
            (
                &fake::seen(&fetching, PROBLEM, "slow"),
                FIRMWARE_MAX,
                Some("it is fetching its image: 60 %; slow"),
            ),
        ] {
            assert_eq!(stage(node, on_for).as_deref(), expected);
        }
    }

    #[test]
    fn a_machine_has_booted_when_an_agent_tells_of_another_boot_than_the_ended_one() {
        let node = |link: &str, boot: &str| {
            let node = fake::seen(&fake::node("n1"), LINK_PATH, link);
            fake::seen(&node, BOOT_ID, boot)
        };
        let silent = fake::seen(&fake::node("n1"), LINK_PATH, "UP");
        let ended = fake::seen(&node("UP", "a"), ENDED_BOOT, "a");
        for (object, ours, expected) in [
            (&node("UP", "a"), None, true),
            (&node("UP", "a"), Some("a"), false),
            (&node("UP", "b"), Some("a"), true),
            (&node("DOWN", "b"), Some("a"), false),
            (&silent, None, false),
            (&ended, None, false),
        ] {
            assert_eq!(has_booted(object, ours), expected, "{:?} {ours:?}", object.dsc);
        }
        let lost = fake::seen(&node("DOWN", "a"), RUN, "SYNC");
        assert_eq!(run_state(&lost, None, None), "SYNC", "a lost agent is no lost system");
        assert_eq!(run_state(&lost, Some("a"), Some("INIT")), "INIT", "what was ended is");
        assert_eq!(run_state(&fake::node("n1"), None, None), "INIT");
    }
}
