//! Drives the engine's steward while this member leads a fleet that has groups, applications, tasks
//! or machines: has it look at what has changed, and proposes and publishes what it decides.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use kraken_engine::{
    decide::steward::{Effects, Steward, World},
    model::{
        command::{Command, Outcome, Proposal, engine_at},
        id::{Name, Term, Uid},
        security::By,
    },
    store::Store,
};
use tokio::{sync::broadcast::error::RecvError, time::sleep};

use crate::{
    feed::FeedOptions,
    quorum::{Consistency, read},
};

/// Objects of one step: a bound on how long others wait for the state.
const STEP_OBJECTS: usize = 1_024;
/// Commands that may be unanswered before it waits.
const FLIGHTS_MAX: usize = 256;
/// Least time between two looks for something to steer, and between two steps that were not due.
const PAUSE: Duration = Duration::from_millis(10);

pub(crate) async fn run(options: FeedOptions) {
    let mut leadership = options.quorum.leadership();
    loop {
        let now = *leadership.borrow_and_update();
        let changes = leadership.wait_for(|next| *next != now).map(|it| it.is_ok());
        tokio::select! {
        () = options.stop.cancelled() => return,
        _ = lead(&options, now.term), if now.is_me && now.is_ready => sleep(PAUSE).await,
        changed = changes => if !changed { return },
        }
    }
}

/// The members, each with whether it is reached.
fn members(options: &FeedOptions) -> BTreeMap<Name, bool> {
    let reached = options.orders.connections().members();
    let names = options.quorum.status().members.into_iter().map(|member| member.name);
    names.map(|name| (name.clone(), name == options.node || reached.contains(&name))).collect()
}

async fn propose(options: &FeedOptions, uid: Uid, command: Command) -> (Uid, Option<Outcome>) {
    let (author, by) = (engine_at(&options.node), Some(By::engine(&options.node)));
    let proposal = Proposal { request: None, at: options.clock.wall(), author, by, command };
    (uid, options.quorum.propose(proposal).await.ok())
}

async fn lead(options: &FeedOptions, term: Term) -> Option<()> {
    let FeedOptions { quorum, state, clock, .. } = options;
    loop {
        let mut commits = quorum.commits();
        if read(&**quorum, Consistency::Stale, Store::has_workloads).await.ok()? {
            break;
        }
        if matches!(commits.recv().await, Err(RecvError::Closed)) {
            return None;
        }
        sleep(PAUSE).await;
    }
    let (dirty, current) =
        (state.watch_objects().await, || read(&**quorum, Consistency::Stale, Store::clone));
    let mut steward = Box::new(Steward::new(term, &current().await.ok()?));
    let (mut flights, mut answers) =
        (FuturesUnordered::new(), Vec::<(Uid, Option<Outcome>)>::new());
    loop {
        // More would keep it from ever deciding in a fleet that is never still.
        if !steward.is_behind() {
            steward.mark(dirty.take());
        }
        let (store, members, clock, answered) =
            (current().await.ok()?, members(options), *clock, std::mem::take(&mut answers));
        let step = state.read(move |fleet| {
            let world = World {
                store: &store,
                seen: fleet.all_seen(),
                members: &members,
                now: clock.moment(),
            };
            for (uid, outcome) in &answered {
                steward.answered(&world, *uid, outcome.as_ref());
            }
            (steward.step(&world, STEP_OBJECTS), steward)
        });
        let (Effects { commands, words, happened }, back) = step.await.ok()?;
        steward = back;
        state.publish_all(words, happened).await;
        flights.extend(commands.into_iter().map(|(uid, command)| propose(options, uid, command)));
        let (idle, has_room) =
            (steward.wake_at().since(clock.steady()), flights.len() < FLIGHTS_MAX);
        if !idle.is_zero() || !has_room {
            tokio::select! {
                Some(answer) = flights.next() => answers.push(answer),
                () = dirty.marked().then(|()| sleep(PAUSE)), if has_room => {}
                () = sleep(idle), if has_room => {}
            }
        }
        answers.extend(std::iter::from_fn(|| flights.next().now_or_never()?));
    }
}
