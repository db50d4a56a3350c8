//! The invariants of attempts hold for each resource, under random answers, drift and writes.

use std::{collections::BTreeMap, time::Duration};

use proptest::{collection::vec, prelude::*};

use crate::{
    decide::{
        decider::Decider,
        machine::{Attempted, Effect},
    },
    model::{
        dsc::{Dsc, Observed, Stamp},
        id::{AttemptId, Name, Revision, Uid},
        manifest::{From, Manifest, MutationSpec, PathSpec, To, Type},
        mutation::Lane,
        object::{Frozen, Object, ObjectRef},
        path::Path,
        resource,
        state::State,
        status::PhaseName,
        time::Millis,
    },
    plan::{
        catalog::Catalog,
        singleton::Lease,
        view::{Subject, Unrelated},
    },
};

const FILES: usize = 6;

struct World {
    decider: Decider,
    catalog: Catalog,
    node: Object,
    dsc: Dsc,
    now: Millis,
    running: BTreeMap<usize, AttemptId>,
    phase: PhaseName,
}

impl World {
    /// File `n` comes after file `n / 2`, except for 0 and 1.
    fn new() -> Self {
        let paths = resource::extension("files")
            .path(PathSpec::new("/files/*/state", Type::Text).flaps_max(u32::MAX));
        let write = MutationSpec::new("Write")
            .changes("/files/*/state", From::Any, To::Cfg)
            .timeout(Duration::from_hours(999));
        let manifest = Manifest::new("file")
            .extension(paths)
            .extension(resource::ResourceType::new("files").explicit_state().batch().extension())
            .discovers("/files/*/state")
            .mutation(write);
        let mut cfg = State::new();
        for n in 0..FILES {
            cfg.put(&format!("/files/{n}/state"), Some("a".into()));
            cfg.put(
                &format!("/files/{n}/after"),
                (n > 1).then(|| [format!("files/{}", n / 2).into()].into_iter().collect()),
            );
        }
        let (name, now) = (Name::constant("n1"), Millis::new(1));
        let (labels, owner, revision, generation, deleting, frozen, on_delete, tenure) =
            <_>::default();
        let (uid, key) = (Uid::from_bytes([1; 16]), ObjectRef::of_fleet("node", name.clone()));
        Self {
            decider: Decider::new(Lane::Itself, name, now),
            catalog: Catalog::build(&[manifest]).unwrap(),
            node: Object {
                uid,
                key,
                labels,
                owner,
                created: now,
                revision,
                generation,
                deleting,
                frozen,
                cfg,
                on_delete,
                tenure,
            },
            dsc: Dsc::new(),
            now,
            running: BTreeMap::new(),
            phase: PhaseName::Waiting,
        }
    }

    fn is_converged(&self, n: usize) -> bool {
        self.dsc.value(&format!("/files/{n}/state")) == Some(&"a".into())
            && !self.running.contains_key(&n)
    }

    fn observe(&mut self, n: usize, value: &str) {
        self.now = self.now.after_ms(1);
        let stamp = Stamp { ms: self.now.get(), counter: 0, writer: Name::constant("n1") };
        let observed = Observed { value: Some(value.into()), stamp, seen_at: self.now };
        self.dsc.merge(Path::constant(&format!("/files/{n}/state")), observed);
    }

    fn decide(&mut self, answer: Option<(AttemptId, Attempted)>) {
        let (object, dsc, catalog) = (&self.node, &self.dsc, &self.catalog);
        let subject = Subject {
            object,
            dsc,
            catalog,
            related: &Unrelated,
            not_before: Millis::ZERO,
            lease: Lease::Unbound,
        };
        let effects = match answer {
            Some((attempt, what)) => self.decider.attempted(&attempt, what, subject, self.now),
            None => self.decider.look(subject, self.now),
        };
        let mut begun = Vec::new();
        for effect in effects {
            match effect {
                Effect::Dispatch(dispatch) => {
                    let n = dispatch.instance.bindings[0].parse().unwrap();
                    assert!(self.node.frozen.is_none() && (n < 2 || self.is_converged(n / 2)));
                    assert!(self.running.insert(n, dispatch.attempt.clone()).is_none());
                    begun.push(dispatch.attempt);
                }
                Effect::Publish(_, status) => self.phase = status.phase,
                _ => {}
            }
        }
        let mut declared =
            (0..FILES).filter(|n| self.node.cfg.get(&format!("/files/{n}/state")).is_some());
        assert!(self.phase != PhaseName::Converged || declared.all(|n| self.is_converged(n)));
        for attempt in begun {
            self.decide(Some((attempt, Attempted::Acknowledged)));
        }
    }

    fn end(&mut self, n: usize, succeeds: bool) {
        let Some(attempt) = self.running.remove(&n) else { return };
        self.observe(n, if succeeds { "a" } else { "b" });
        let failed = Attempted::Failed { error: String::new(), permanent: false };
        self.decide(Some((attempt, if succeeds { Attempted::Succeeded } else { failed })));
    }

    fn freeze(&mut self, is_frozen: bool) {
        let revision = Revision::new(self.node.revision.get() + 1);
        let frozen = Frozen { revision, since: self.now, by: String::new(), scope: String::new() };
        (self.node.revision, self.node.frozen) = (revision, is_frozen.then_some(frozen));
    }

    /// Lets the files from `first` on succeed. Only its own timers wake the decider.
    fn settle(&mut self, first: usize) {
        for _ in 0..3 * FILES {
            (first..FILES).for_each(|n| self.end(n, true));
            self.now = self.now.after_ms(20_000);
            if !self.decider.due(self.now).is_empty() {
                self.decide(None);
            }
        }
    }
}

#[test]
fn the_failure_of_earlier_settings_is_not_held_against_new_ones() {
    for (changed, is_retried_at_once) in [(0, true), (1, false)] {
        let mut world = World::new();
        world.observe(0, "b");
        world.decide(None);
        world.node.cfg.put(&format!("/files/{changed}/content"), Some("new".into()));
        world.freeze(false);
        world.decide(None);
        assert!(world.running.contains_key(&0));
        world.end(0, false);
        assert_eq!(world.running.contains_key(&0), is_retried_at_once);
    }
}

#[test]
fn a_step_whose_resource_was_removed_does_not_wait_for_its_report() {
    for is_observed in [false, true] {
        let mut world = World::new();
        (1..FILES).for_each(|n| world.observe(n, "a"));
        if is_observed {
            world.observe(0, "b");
        }
        world.decide(None);
        let attempt = world.running.remove(&0).unwrap();
        world.node.cfg.put("/files/0/state", None);
        world.freeze(false);
        world.decide(Some((attempt, Attempted::Succeeded)));
        assert_eq!(world.decider.attempts().count(), 0, "{is_observed}");
    }
}

#[test]
fn a_late_answer_does_not_hide_the_report_that_ends_a_step() {
    let mut world = World::new();
    (1..FILES).for_each(|n| world.observe(n, "a"));
    world.decide(None);
    let attempt = world.running.remove(&0).unwrap();
    world.decide(Some((attempt.clone(), Attempted::Succeeded)));
    world.observe(0, "a");
    world.decide(Some((attempt.clone(), Attempted::Progressed("begun".into()))));
    world.decide(None);
    assert!(world.decider.attempts().all(|it| *it != attempt));
}

#[test]
fn a_step_that_waits_for_its_report_ends_when_its_predecessor_changes() {
    let mut world = World::new();
    (0..FILES).filter(|n| *n != 4).for_each(|n| world.observe(n, "a"));
    world.decide(None);
    let attempt = world.running.remove(&4).unwrap();
    world.decide(Some((attempt, Attempted::Succeeded)));
    world.observe(2, "b");
    world.decide(None);
    world.end(2, true);
    world.observe(4, "a");
    world.decide(None);
    world.settle(0);
    assert_eq!((world.phase, world.decider.attempts().count()), (PhaseName::Converged, 0));
}

#[test]
fn in_ansibles_dialect_the_order_holds_past_a_converged_resource() {
    for (dialect, waits) in [("kraken", false), ("ansible", true)] {
        let mut world = World::new();
        world.node.cfg.put("/files/4/dialect", Some(dialect.into()));
        (0..FILES).for_each(|n| world.observe(n, if [1, 4].contains(&n) { "b" } else { "a" }));
        world.decide(None);
        assert_eq!(world.running.contains_key(&4), !waits);
        world.end(1, false);
        assert_eq!(world.running.contains_key(&4), !waits);
        world.settle(0);
        assert!(world.is_converged(4));
    }
}

proptest! {
    #[test]
    fn resources_keep_their_order_and_a_hanging_one_holds_up_no_other(
        events in vec((0..6, 0..FILES), 0..80),
    ) {
        let mut world = World::new();
        for (event, n) in events {
            match event {
                0 | 1 => world.end(n, true),
                2 => world.end(n, false),
                3 => world.observe(n, "b"),
                4 => world.freeze(n == 0),
                _ => world.decide(None),
            }
            world.now = world.now.after_ms(700);
        }
        world.freeze(false);
        world.decide(None);
        world.settle(1);
        prop_assert!((1..FILES).all(|n| world.is_converged(n)));
        world.settle(0);
        prop_assert_eq!((world.phase, world.decider.attempts().count()), (PhaseName::Converged, 0));
    }
}
