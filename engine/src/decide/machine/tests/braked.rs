//! Rows of the flap brake, of what ends by itself, and of presumptions that outlive their decider.

use super::kit::{Bench, dispatched, told};
use crate::{
    decide::machine::{FLAPS_MAX, RELAPSE_MS, RELAPSE_PAUSE_MS_MAX, WALKED_MAX},
    model::{attempt::Attempted, event::EventKind, mutation::Lane, status::PhaseName},
};

/// Has the fan run, and stop by itself a while later, so often.
fn flapping(bench: &mut Bench, times: u32) {
    for _ in 0..times {
        bench.see("/fan", "RUN");
        bench.said(Attempted::Succeeded);
        bench.look();
        bench.now += 20_000;
        bench.see("/fan", "STOP");
        bench.look();
    }
}

#[test]
fn what_goes_back_and_forth_is_quarantined_with_the_modules_that_change_it() {
    let mut bench = Bench::spinning();
    // Each time it comes back to STOP, and from the second on to RUN.
    flapping(&mut bench, FLAPS_MAX / 2);
    assert_eq!(bench.phase(), PhaseName::InFlight);
    bench.see("/fan", "RUN");
    bench.said(Attempted::Succeeded);
    bench.look();
    bench.now += 20_000;
    bench.see("/fan", "STOP");
    assert!(dispatched(&bench.look()).is_empty());
    assert_eq!(bench.phase(), PhaseName::Quarantined);
    let reason = "/fan reverted more than 6 times in 10 minutes; modules that change it: fan";
    assert_eq!(bench.reason(), reason);
}

#[test]
fn a_flap_brake_is_released_by_news_by_cfg_and_by_a_retry() {
    let pulled = || {
        let mut bench = Bench::spinning();
        flapping(&mut bench, FLAPS_MAX);
        assert_eq!(bench.phase(), PhaseName::Quarantined);
        bench
    };
    let mut bench = pulled();
    bench.now += 3_600_000;
    bench.look();
    assert_eq!(bench.phase(), PhaseName::Quarantined, "time alone changes nothing");
    bench.see("/fan", "FAULTY");
    assert_eq!(dispatched(&bench.look()), ["fan/Clear"]);
    let mut bench = pulled();
    bench.retry_asked();
    assert_eq!(dispatched(&bench.look()), ["fan/Spin"]);
}

#[test]
fn a_fight_over_one_path_stops_nothing_else() {
    let mut bench = Bench::new(Lane::Itself);
    for (at, seen, asked) in [("/lamps/a/state", "ON", "ON"), ("/fan", "STOP", "RUN")] {
        bench.see(at, seen);
        bench.cfg(at, asked);
    }
    bench.look();
    flapping(&mut bench, FLAPS_MAX);
    assert_eq!(bench.phase(), PhaseName::Quarantined);
    bench.see("/lamps/a/state", "OFF");
    assert_eq!(dispatched(&bench.look()), ["lamp/SwitchOn(a)"]);
    bench.see("/lamps/a/state", "ON");
    bench.said(Attempted::Succeeded);
    assert_eq!(bench.phase(), PhaseName::Quarantined, "and is still told of");
}

#[test]
fn what_would_only_be_done_for_the_sake_of_a_fight_is_not_done() {
    let mut bench = Bench::new(Lane::Itself);
    for (at, seen, asked) in [("/hatch", "CLOSED", "CLOSED"), ("/oil", "LOW", "FULL")] {
        bench.see(at, seen);
        bench.cfg(at, asked);
    }
    bench.look();
    for round in 0.. {
        for (at, becomes) in [("/hatch", "OPEN"), ("/oil", "FULL"), ("/hatch", "CLOSED")] {
            bench.see(at, becomes);
            bench.said(Attempted::Succeeded);
        }
        assert_eq!(bench.phase(), PhaseName::Converged, "{round}");
        bench.now += 20_000;
        bench.see("/oil", "LOW");
        if dispatched(&bench.look()).is_empty() {
            break;
        }
    }
    assert_eq!(bench.phase(), PhaseName::Quarantined);
    assert!(bench.reason().starts_with("/oil reverted"), "{}", bench.reason());
}

#[test]
fn more_steps_than_three_times_the_plan_without_an_end_are_too_many() {
    let mut bench = Bench::new(Lane::Itself);
    bench.see("/fan", "FAULTY");
    bench.cfg("/fan", "RUN");
    assert_eq!(dispatched(&bench.look()), ["fan/Clear"]);
    for round in 0..=2 * WALKED_MAX {
        assert_eq!(bench.phase(), PhaseName::InFlight, "{round}");
        bench.see("/fan", "STOP");
        bench.said(Attempted::Succeeded);
        if round < 2 * WALKED_MAX {
            // Too slow to be flapping: it is faulty again before it spins.
            bench.now += 400_000;
            bench.see("/fan", "FAULTY");
            assert_eq!(dispatched(&bench.failed("no")), ["fan/Clear"], "{round}");
        }
    }
    assert_eq!(bench.phase(), PhaseName::Quarantined);
    let reason = "7 steps have changed /fan, although the plan has 2, and it does not converge; \
        the last step was by module fan";
    assert_eq!(bench.reason(), reason);
}

#[test]
fn what_has_ended_again_before_anybody_looked_has_run() {
    let mut bench = Bench::new(Lane::Itself);
    bench.see("/pump/state", "DONE");
    bench.cfg("/pump/state", "RUN");
    assert_eq!(dispatched(&bench.look()), ["pump/Pump"]);
    bench.see("/pump/state", "DONE");
    bench.said(Attempted::Acknowledged);
    for state in ["RUN", "DONE"] {
        bench.see("/pump/state", state);
    }
    bench.said(Attempted::Succeeded);
    assert_eq!((bench.phase(), bench.attempts()), (PhaseName::BackingOff, 1));
    assert_eq!(dispatched(&bench.pass()), ["pump/Pump"]);
    // One that says so and was never there, is waited for.
    bench.see("/pump/state", "DONE");
    bench.said(Attempted::Succeeded);
    assert_eq!(bench.phase(), PhaseName::InFlight);
}

#[test]
fn what_ends_before_its_change_is_seen_is_not_waited_for() {
    let mut bench = Bench::new(Lane::Itself);
    for (path, seen, asked) in [("/pump/state", "RUN", "RUN"), ("/pump/speed", "slow", "fast")] {
        bench.see(path, seen);
        bench.cfg(path, asked);
    }
    assert_eq!(dispatched(&bench.look()), ["pump/Tune"]);
    bench.see("/pump/state", "DONE");
    bench.said(Attempted::Acknowledged);
    assert_eq!(bench.phase(), PhaseName::InFlight, "its module may be starting it anew");
    let ended = bench.said(Attempted::Succeeded);
    let why = "pump/Tune ended, and is not counted: the module reported success, but /pump/state \
        changed again";
    assert_eq!(told(&ended, EventKind::AttemptFailed), [why]);
    assert_eq!(dispatched(&ended), ["pump/Pump"]);
}

#[test]
fn what_ends_by_itself_is_started_again_for_ever() {
    for (lives_ms, stuck) in [100, 5_000, RELAPSE_MS, 90_000, 3_600_000]
        .into_iter()
        .flat_map(|lives_ms| [(lives_ms, false), (lives_ms, true)])
    {
        let mut bench = Bench::new(Lane::Itself);
        if stuck {
            // Of this nothing is known to lead on: the object never converges.
            bench.see("/lamps/b/state", "LOOSE");
            bench.cfg("/lamps/b/state", "ON");
        }
        bench.see("/pump/state", "DONE");
        bench.cfg("/pump/state", "RUN");
        assert_eq!(dispatched(&bench.look()), ["pump/Pump"]);
        for round in 0..100 {
            bench.see("/pump/state", "RUN");
            bench.said(Attempted::Succeeded);
            bench.now += lives_ms;
            bench.see("/pump/state", "DONE");
            bench.see("/pump/exit", "it ended well");
            let ended_at = bench.now;
            let mut started = bench.look();
            if !stuck && lives_ms < RELAPSE_MS {
                assert_eq!(bench.phase(), PhaseName::BackingOff, "{lives_ms} {round}");
                assert_eq!(bench.reason(), "the result of the step did not last: it ended well");
            }
            while dispatched(&started).is_empty() {
                started = bench.pass();
            }
            let pause = bench.now - ended_at;
            let most = if lives_ms < RELAPSE_MS { RELAPSE_PAUSE_MS_MAX } else { 0 };
            assert!(pause <= most, "{pause} ms after {lives_ms} ms, {round}");
        }
    }
}

#[test]
fn a_presumption_outlives_its_decider_until_reality_moves() {
    let mut bench = Bench::switching();
    bench.failed("no");
    assert_eq!(bench.presumes("/lamps/a/state").as_deref(), Some("BROKEN"));
    bench.fail_over();
    bench.look();
    assert_eq!(bench.presumes("/lamps/a/state").as_deref(), Some("BROKEN"));
    bench.see("/lamps/a/state", "ON");
    bench.look();
    assert_eq!(bench.presumes("/lamps/a/state"), None);
    bench.fail_over();
    bench.look();
    assert_eq!(bench.presumes("/lamps/a/state"), None, "what was lifted is lifted for all");
}
