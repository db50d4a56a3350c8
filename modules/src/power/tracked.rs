//! What one member remembers of one machine between two exchanges. Nothing here must survive it.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kraken_actors::module::ObjectView;
use kraken_engine::model::mutex::lock;
use tokio::{
    sync::{Mutex as Turn, watch},
    time::Instant,
};

use super::{driver::Machine, measured::Measured};
use crate::node::thermal::Assessor;

/// Looks without an answer after which a BMC counts as silent.
const MISSED_MAX: u32 = 3;
/// How long after a refusal it is tried again with the same secret: BMCs lock out who guesses.
const REFUSED_PAUSE: Duration = Duration::from_mins(10);
/// The shortest pause between two passes over its sensors.
const MEASURE_INTERVAL: Duration = Duration::from_secs(20);
/// For how long what we said counts more than what is seen, which may be older.
const TOLD: Duration = Duration::from_secs(10);

/// A machine as this member knows it.
pub(super) struct Tracked {
    /// Held during an exchange: there is one at a time.
    pub(super) turn: Turn<()>,
    /// The machine's object, as it was seen last.
    pub(super) view: watch::Sender<Arc<ObjectView>>,
    /// The last sensor readings and their assessor. Held while the sensors are read.
    pub(super) sensors: Turn<(Measured, Assessor)>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    missed: u32,
    refused: Option<(Instant, Machine, String)>,
    ended: Option<String>,
    told: Option<(Instant, String)>,
    looks: bool,
    measured: Option<Instant>,
}

impl Tracked {
    pub(super) fn new(object: Arc<ObjectView>) -> Self {
        Self {
            turn: Turn::new(()),
            view: watch::Sender::new(object),
            sensors: Turn::default(),
            memory: Mutex::default(),
        }
    }

    /// The latest view of the machine's object.
    pub(super) fn latest(&self) -> Arc<ObjectView> {
        self.view.borrow().clone()
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory)
    }

    /// It answered.
    pub(super) fn answered(&self) {
        let mut memory = self.memory();
        (memory.missed, memory.refused) = (0, None);
    }

    /// It did not answer; tells whether that was once too often.
    pub(super) fn missed(&self) -> bool {
        let mut memory = self.memory();
        memory.missed = memory.missed.saturating_add(1);
        memory.missed >= MISSED_MAX
    }

    /// It refused us.
    pub(super) fn refused(&self, machine: &Machine, words: &str) {
        self.memory().refused = Some((Instant::now(), machine.clone(), words.to_owned()));
    }

    /// Why it is not asked now: it refused the same lately.
    pub(super) fn refusal(&self, machine: &Machine) -> Option<String> {
        let memory = self.memory();
        let (at, refused, words) = memory.refused.as_ref()?;
        (refused == machine && at.elapsed() < REFUSED_PAUSE).then(|| words.clone())
    }

    /// An order ends a boot, and what runs is as new.
    pub(super) fn ends(&self, boot: Option<&str>) {
        self.memory().ended = boot.map(str::to_owned);
        self.tells("INIT");
    }

    /// The boot that an order of ours has ended.
    pub(super) fn ended(&self) -> Option<String> {
        self.memory().ended.clone()
    }

    /// We say how far the machine is.
    pub(super) fn tells(&self, run: &str) {
        self.memory().told = Some((Instant::now(), run.to_owned()));
    }

    /// How far we said it was, a moment ago.
    pub(super) fn told(&self) -> Option<String> {
        let memory = self.memory();
        memory.told.as_ref().filter(|(at, _)| at.elapsed() < TOLD).map(|(_, run)| run.clone())
    }

    /// A look is about to begin; false where one waits to begin already.
    pub(super) fn begins_look(&self) -> bool {
        !std::mem::replace(&mut self.memory().looks, true)
    }

    /// Whether its sensors are to be read, which is not done at each look.
    pub(super) fn is_to_be_measured(&self) -> bool {
        self.memory().measured.is_none_or(|last| last.elapsed() >= MEASURE_INTERVAL)
    }

    /// A pass over its sensors has ended.
    pub(super) fn was_measured(&self) {
        self.memory().measured = Some(Instant::now());
    }

    /// What comes from now on needs another look.
    pub(super) fn looks(&self) {
        self.memory().looks = false;
    }
}

#[cfg(test)]
mod tests {
    use kraken_actors::module::{
        fake,
        harness::{Time, run},
    };
    use kraken_engine::model::id::Name;

    use super::*;

    #[test]
    fn silence_counts_from_the_third_time_and_a_refusal_for_ten_minutes() {
        run(Time::Paused, async {
            let tracked = Tracked::new(fake::node("n1"));
            assert_eq!(
                [tracked.missed(), tracked.missed(), tracked.missed()],
                [false, false, true]
            );
            tracked.answered();
            assert!(!tracked.missed());
            let machine = |address: &str| Machine {
                node: Name::new("n1").unwrap(),
                address: address.to_owned(),
                plug: "n1".to_owned(),
                secret: None,
                timeout: None,
            };
            tracked.refused(&machine("a"), "wrong password");
            assert_eq!(tracked.refusal(&machine("a")).as_deref(), Some("wrong password"));
            assert_eq!(tracked.refusal(&machine("b")), None, "another one may not refuse");
            tokio::time::advance(REFUSED_PAUSE).await;
            assert_eq!(tracked.refusal(&machine("a")), None);
        });
    }
}
