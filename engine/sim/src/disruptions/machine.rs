//! A machine with its jobs and its agent. An image is a number and a word that says how it behaves.

use std::{collections::BTreeMap, sync::Arc};

use kraken_engine::{
    decide::decider::Decider,
    model::{
        attempt::{Attempted, Dispatch},
        batch::{self, ACTIVE, BUSY, CONTACT, DRAIN_STATE, DRAINED, HELD, STATE},
        dsc::{Dsc, Observed, Stamp},
        id::{AttemptId, Name, Revision},
        link::LINK_PATH,
        mutation::Lane,
        object::Object,
        path::Path,
        resource,
        template::NodeEntry,
        value::Value,
    },
    plan::catalog::Catalog,
};

use super::modules::{FIRMWARE, IMAGE, POWER};
use crate::log::millis;

/// How many seconds a switch takes, a job runs, and an image that dies works.
const SWITCH: u64 = 6;
const JOB: u64 = 13;
const LIFE: u64 = 11;

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Machine {
    pub(super) name: Name,
    pub(super) image: String,
    firmware: String,
    /// When it has booted that, or will have.
    booted: u64,
    switch: Option<AttemptId>,
    /// Whether its scheduler has jobs for it.
    pub(super) gets_jobs: bool,
    /// Until when a job runs.
    busy_until: u64,
    pub(super) is_drained: bool,
    /// Whether a person has drained it.
    pub(super) is_held: bool,
    is_off: bool,
    is_dead: bool,
    /// Whether the operator has declared it in its scheduler under another role.
    is_renamed: bool,
    /// Whether somebody works at its console, which revives it whatever it runs.
    pub(super) has_console: bool,
    /// The versions of its things, by name.
    pub(super) things: BTreeMap<String, Option<Value>>,
    /// The decider of its own lane.
    pub(super) agent: Decider,
    pub(super) dsc: Arc<Dsc>,
    stamps: u64,
    revision: Revision,
    /// Whether its deciders have yet to look at it, and whether the leader asks for a report.
    pub(super) is_dirty: bool,
    pub(super) is_asked: bool,
}

impl Machine {
    pub(super) fn new(node: &Object) -> Self {
        let (name, (things, dsc, revision)) = (node.key.name.clone(), <_>::default());
        Self {
            agent: Decider::new(Lane::Itself, name.clone(), millis(0)),
            image: if name.as_str().starts_with('m') { "base good" } else { "compute good" }
                .to_owned(),
            name,
            firmware: "first".to_owned(),
            booted: 0,
            switch: None,
            gets_jobs: true,
            busy_until: 0,
            is_drained: false,
            is_held: false,
            is_off: false,
            is_dead: false,
            is_renamed: false,
            has_console: false,
            things,
            dsc,
            stamps: 0,
            revision,
            is_dirty: true,
            is_asked: true,
        }
    }

    /// The others run jobs.
    pub(super) fn is_member(&self) -> bool {
        self.name.as_str().starts_with('m')
    }

    /// Whether its scheduler refuses to use it.
    fn is_rejected(&self) -> bool {
        self.is_held || self.image.ends_with("misfits")
    }

    pub(super) fn is_up(&self) -> bool {
        self.switch.is_none() && !self.is_dead && !self.is_off
    }

    /// Whether it has a job or may get one.
    pub(super) fn is_in_service(&self, now: u64) -> bool {
        let is_open = !self.is_drained && !self.is_rejected();
        !self.is_member() && self.is_up() && (is_open || now < self.busy_until)
    }

    /// Fails if `nodes("role=c")`, from which its scheduler is configured, drops it too early.
    /// `desired` is the node after all rollouts.
    pub(super) fn check_listed(
        &mut self,
        node: &Object,
        desired: &Object,
        now: u64,
    ) -> Result<(), String> {
        // With the same typo in its label and in the selector, it does not leave its scheduler.
        let stays = batch::has_driver(&desired.cfg) && !batch::is_leaving(&desired.cfg);
        self.is_renamed = (self.is_renamed || stays) && node.labels.values().all(|it| it != "c");
        let is_listed = NodeEntry::of(node, None).labels.values().any(|it| it == "c");
        if self.is_in_service(now) && !is_listed && !self.is_renamed {
            return Err(format!("running work: {} is no longer listed at second {now}", self.name));
        }
        Ok(())
    }

    /// For how many seconds its image has worked.
    pub(super) fn healthy_for(&self, now: u64) -> u64 {
        if self.is_up() && self.image.ends_with("good") { now - self.booted } else { 0 }
    }

    /// Writes what differs from its Dsc.
    pub(super) fn report(&mut self, mut values: Vec<(Path, Option<Value>)>, now: u64) {
        values.retain(|it| self.dsc.value(it.0.as_str()) != it.1.as_ref());
        self.write(values, now);
    }

    fn write(&mut self, values: Vec<(Path, Option<Value>)>, now: u64) {
        for (path, value) in values {
            (self.stamps, self.is_dirty) = (self.stamps + 1, true);
            let stamp = Stamp { ms: self.stamps, counter: 0, writer: self.name.clone() };
            Arc::make_mut(&mut self.dsc)
                .merge(path, Observed { value, stamp, seen_at: millis(now) });
        }
    }

    /// One second. Returns the result of a switch that ends.
    pub(super) fn work(&mut self, node: &Object, now: u64) -> Option<(AttemptId, Attempted)> {
        self.is_dirty |= std::mem::replace(&mut self.revision, node.revision) != node.revision;
        let ended = self.switch.take_if(|_| now >= self.booted);
        self.is_dead =
            self.image.ends_with("dies") && now >= self.booted + LIFE && !self.has_console;
        if self.is_up()
            && self.gets_jobs
            && !self.is_member()
            && !self.is_drained
            && !self.is_rejected()
            && now > self.busy_until
        {
            self.busy_until = now + JOB;
        }
        self.observe(node, now);
        let failure =
            || Attempted::Failed { error: "it does not boot".to_owned(), permanent: true };
        ended.map(|it| {
            (it, if self.image.ends_with("fails") { failure() } else { Attempted::Succeeded })
        })
    }

    fn observe(&mut self, node: &Object, now: u64) {
        let value = |(path, it): (&str, Option<&str>)| (Path::constant(path), it.map(Value::from));
        self.report(vec![value((LINK_PATH, Some(if self.is_up() { "UP" } else { "DOWN" })))], now);
        let asks = |it| batch::has_driver(&node.cfg).then_some(it);
        let state = match () {
            () if self.is_drained => DRAINED,
            () if self.is_rejected() => HELD,
            () => ACTIVE,
        };
        let values = [
            (IMAGE, Some(if self.image.ends_with("fails") { "rescue" } else { &self.image })),
            (POWER, Some("ON")),
            (FIRMWARE, Some(&self.firmware)),
            (CONTACT, asks("OK")),
            (STATE, asks(state)),
            (DRAIN_STATE, asks(if self.is_drained { DRAINED } else { ACTIVE })),
            (BUSY, asks(if now < self.busy_until { "BUSY" } else { "FREE" })),
        ];
        let values = values.map(value).into();
        match (self.is_up(), self.is_up() && std::mem::take(&mut self.is_asked)) {
            (true, true) => self.write(values, now),
            (true, false) => self.report(values, now),
            (false, _) => {}
        }
    }

    /// Begins a step. Returns whether that is done, as all are but a switch.
    pub(super) fn begin(
        &mut self,
        dispatch: &Dispatch,
        node: &Object,
        catalog: &Catalog,
        now: u64,
    ) -> Result<bool, String> {
        match dispatch.instance.mutation.id.name.as_str() {
            "Switch" | "Flash" | "PowerOff" if self.is_up() && now < self.busy_until => {
                return Err(format!(
                    "running work: a job on {} is killed at second {now}",
                    self.name
                ));
            }
            "PowerOff" => {
                self.is_off = true;
                let values = [(POWER, Some("OFF".into())), (IMAGE, None)];
                self.report(values.map(|it| (Path::constant(it.0), it.1)).into(), now);
            }
            "Switch" => {
                self.is_off = false;
                node.cfg.text(IMAGE).unwrap_or_default().clone_into(&mut self.image);
                (self.switch, self.booted) = (Some(dispatch.attempt.clone()), now + SWITCH);
            }
            "Flash" => node.cfg.text(FIRMWARE).unwrap_or_default().clone_into(&mut self.firmware),
            "Apply" => self.apply(dispatch, node, catalog, now)?,
            step => self.is_drained = step == "Drain",
        }
        self.observe(node, now);
        Ok(self.switch.as_ref() != Some(&dispatch.attempt))
    }

    /// Changes a thing. `second` is declared to come after `first`.
    fn apply(
        &mut self,
        dispatch: &Dispatch,
        node: &Object,
        catalog: &Catalog,
        now: u64,
    ) -> Result<(), String> {
        let name = dispatch.instance.bindings.first().map_or_default(ToString::to_string);
        let version = |name: &str| node.cfg.get(&format!("/things/{name}/version")).cloned();
        if name == "second" && self.things.get("first") != Some(&version("first")) {
            return Err(format!("order: {} changes its second thing first", self.name));
        }
        if resource::is_leaving(&node.cfg, &format!("/things/{name}/")) && self.is_in_service(now) {
            return Err(format!("running work: {} loses its {name} at second {now}", self.name));
        }
        self.things.insert(name.clone(), version(&name));
        let goal = catalog
            .node_schema()
            .map(|it| it.goal(&node.cfg.section(&format!("/things/{name}/")), false));
        self.write(goal.into_iter().flatten().map(|(path, it)| (path, Some(it))).collect(), now);
        Ok(())
    }
}
