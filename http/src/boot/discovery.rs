//! Machines that no node describes. Each becomes an object of kind `discovery`, with an address of
//! the pool and what its scout reports, until it is accepted as a node or not seen for a week.

use std::{sync::Arc, time::Duration};

use kraken_actors::quorum::Consistency;
use kraken_engine::{
    model::{
        boot::DISCOVERY_KIND,
        command::{Condition, Op, Precondition, Txn},
        object::{Object, ObjectRef},
        path::Path,
        state::State,
        time::Millis,
        value::Value,
    },
    store::Store,
};
use kraken_provision::{
    net::{
        pool::Pool,
        record::{number, with},
    },
    protocol::{Inventory, ScoutOrder},
};
use kraken_types::{address::Mac, json::flatten};
use serde_json::json;
use tokio::sync::{Mutex, mpsc};

use super::{Boot, machines::Owner};
use crate::problem::Problem;

/// Most discoveries; further machines get no answer.
pub(super) const DISCOVERIES_MAX: usize = 10_000;
/// Cards that wait to be written; those beyond ask again.
const NOTICED_MAX: usize = 1_024;
/// How long a machine may be unseen until it is forgotten, in milliseconds.
const UNSEEN_MS_MAX: i64 = 7 * 24 * 3_600_000;
/// How old the time at which it was seen may be before it is written again, in milliseconds.
const SEEN_STEP_MS: i64 = 12 * 3_600_000;
const EXPIRE_INTERVAL: Duration = Duration::from_hours(1);
const SEEN: &str = "/seenMs";

/// That unknown machines are looked at.
#[derive(Debug)]
pub struct Discovery {
    pool: Option<Pool>,
    notices: mpsc::Sender<Mac>,
    noticed: Mutex<mpsc::Receiver<Mac>>,
}

impl Discovery {
    /// With addresses of a pool, where members give addresses.
    pub fn new(pool: Option<Pool>) -> Self {
        let (notices, noticed) = mpsc::channel(NOTICED_MAX);
        Self { pool, notices, noticed: Mutex::new(noticed) }
    }

    /// An unknown card has asked. DHCP does not wait for the quorum: the card asks again.
    pub(super) fn notice(&self, mac: Mac) {
        self.notices.try_send(mac).ok();
    }
}

impl Boot {
    /// Writes the cards that were noticed, and forgets those that are gone.
    pub(super) async fn discover(&self) {
        let Some(discovery) = &self.discovery else { return };
        let mut noticed = discovery.noticed.lock().await;
        let first = tokio::time::Instant::now() + EXPIRE_INTERVAL;
        let mut expiry = tokio::time::interval_at(first, EXPIRE_INTERVAL);
        loop {
            let done = tokio::select! {
                Some(mac) = noticed.recv() => self.admit(mac, discovery.pool).await,
                _ = expiry.tick() => self.expire().await,
            };
            if let Err(error) = done {
                tracing::debug!(%error, "a discovery was not written; another member may have \
                    written it");
            }
        }
    }

    async fn admit(&self, mac: Mac, pool: Option<Pool>) -> Result<(), Problem> {
        match self.machines.owner(mac).await {
            Owner::Nobody => {}
            // Another has its address: it is made anew when it asks again.
            Owner::Discovered(found)
                if pool.is_some() && self.machines.lent(&found).await.is_none() =>
            {
                return self.commit(forget([&found], "its address is in use")).await;
            }
            _ => return Ok(()),
        }
        let ip = match self.machines.vacancy(mac, pool).await {
            Ok(ip) => ip,
            Err(why) => {
                tracing::warn!(%mac, "ignoring an unknown machine: {why}");
                return Ok(());
            }
        };
        let mut values = vec![(SEEN, number(self.api.clock.wall()).into())];
        if let Some((ip, pool)) = ip.zip(pool) {
            let mask = pool.subnet().net.netmask();
            values.extend([
                ("/ip/ip", ip.to_string().into()),
                ("/ip/subnet", mask.to_string().into()),
            ]);
        }
        let object = ObjectRef::of_fleet(DISCOVERY_KIND, mac.name());
        self.commit(put(object, Condition::Absent, with(State::new(), values))).await
    }

    async fn expire(&self) -> Result<(), Problem> {
        let now = self.api.clock.wall();
        let gone = |store: &Store| expired(store.of_kind(DISCOVERY_KIND), now);
        let txn = self.read(Consistency::Stale, gone).await?;
        if txn.ops.is_empty() { Ok(()) } else { self.commit(txn).await }
    }

    /// Takes what a scout reports.
    pub(super) async fn inventory(
        &self,
        owner: &Owner,
        inventory: &Inventory,
    ) -> Result<ScoutOrder, Problem> {
        let Owner::Discovered(found) = owner else { return Ok(ScoutOrder { reboot: true }) };
        let cfg = reported(&found.cfg, inventory, self.api.clock.wall())?;
        if cfg != found.cfg {
            self.commit(put(found.key.clone(), Condition::Revision(found.revision), cfg)).await?;
        }
        Ok(ScoutOrder { reboot: false })
    }
}

fn unseen_ms(cfg: &State, now: Millis) -> i64 {
    number(now).saturating_sub(cfg.get(SEEN).and_then(Value::as_int).unwrap_or_default())
}

/// The Cfg of a discovery after a report; the same as before while there is nothing new.
fn reported(before: &State, inventory: &Inventory, now: Millis) -> Result<State, Problem> {
    let found = flatten(&json!({ "inventory": inventory }))
        .map_err(|fault| Problem::BadBody(vec![fault]))?;
    let mut cfg = before.clone();
    cfg.unset(&Path::constant("/inventory"));
    let cfg = with(cfg, found.set.iter().map(|(path, value)| (path.as_str(), value.clone())));
    let is_due = unseen_ms(before, now) > SEEN_STEP_MS;
    Ok(with(cfg, is_due.then(|| (SEEN, number(now).into()))))
}

fn expired<'a>(all: impl Iterator<Item = &'a Arc<Object>>, now: Millis) -> Txn {
    let gone = all.filter(|found| unseen_ms(&found.cfg, now) > UNSEEN_MS_MAX);
    forget(gone.take(DISCOVERIES_MAX), "not seen for 7 days")
}

fn forget<'a>(all: impl IntoIterator<Item = &'a Arc<Object>>, why: &str) -> Txn {
    let one = |found: &Arc<Object>| {
        let (object, is) = (found.key.clone(), Condition::Revision(found.revision));
        (Precondition { object: object.clone(), is }, Op::Delete { object, force: true })
    };
    let (preconditions, ops) = all.into_iter().map(one).unzip();
    Txn { preconditions, ops, note: Some(why.to_owned()), ..Txn::default() }
}

fn put(object: ObjectRef, is: Condition, cfg: State) -> Txn {
    Txn {
        preconditions: vec![Precondition { object: object.clone(), is }],
        ops: vec![Op::Put { object, labels: None, owner: None, cfg }],
        note: Some("discovered".to_owned()),
        ..Txn::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::boot::machines::tests::node;

    #[test]
    fn a_scout_that_waits_is_written_twice_a_day_and_one_that_is_gone_forgotten_after_a_week() {
        let at = |ms: i64| Millis::new(ms.unsigned_abs());
        let inventory = Inventory { serial: Some("007".to_owned()), ..Inventory::default() };
        let cfg = reported(&with(State::new(), [(SEEN, 0.into())]), &inventory, at(1)).unwrap();
        assert_eq!(cfg.get("/inventory/serial"), Some(&"007".into()));
        assert_eq!(reported(&cfg, &inventory, at(SEEN_STEP_MS)).unwrap(), cfg);
        assert_ne!(reported(&cfg, &inventory, at(SEEN_STEP_MS + 1)).unwrap(), cfg);
        let found = [Arc::new(Object { cfg, ..(*node("a", 1, &[])).clone() })];
        let gone = |ms| expired(found.iter(), at(ms)).ops.len();
        assert_eq!([UNSEEN_MS_MAX, UNSEEN_MS_MAX + 1].map(gone), [0, 1]);
    }
}
