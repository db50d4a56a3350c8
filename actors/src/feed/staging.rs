//! Advances staged rollouts while this member leads, and records their transitions as events.

mod checks;
mod steps;

use std::{collections::BTreeMap, time::Duration};

use kraken_engine::{
    decide::staging::{Facts, RolloutState, Survey, decide, is_pending},
    fleet::Fleet,
    model::{
        command::{Command, Proposal, engine_at},
        event::{EventKind, Happening},
        id::{Revision, Term, Uid},
        security::By,
        time::Millis,
    },
    store::Store,
};
use tokio::{
    task,
    time::{Instant, sleep},
};

use self::{checks::Checks, steps::Steps};
use crate::{
    feed::FeedOptions,
    quorum::{Consistency, read},
};

/// The time between two decisions.
const INTERVAL: Duration = Duration::from_millis(200);
/// After a longer gap between two decisions, in milliseconds, bakes begin again. The process was
/// stopped, or the clock was set.
const GAP_MS_MAX: u64 = 15_000;

/// One unbroken time of leading.
struct Watch {
    term: Term,
    since: Millis,
    last: Millis,
    /// The revision at which nothing was pending.
    idle_at: Option<Revision>,
    /// For each rollout that is not done: its revision, and the text of its last event.
    reported: BTreeMap<Uid, (Revision, String)>,
    steps: Steps,
    checks: Checks,
}

pub(super) async fn run(options: FeedOptions) {
    let mut watch: Option<Watch> = None;
    loop {
        let (began, now) = (Instant::now(), options.clock.wall());
        let leadership = *options.quorum.leadership().borrow();
        watch.take_if(|it| it.term != leadership.term);
        if leadership.is_me && leadership.is_ready {
            let watch = watch.get_or_insert_with(|| {
                let (term, (reported, steps, checks)) = (leadership.term, <_>::default());
                Watch { term, since: now, last: now, idle_at: None, reported, steps, checks }
            });
            step(&options, watch).await;
        }
        // A large fleet with nodes that stay held must not keep a core busy.
        sleep((began.elapsed() * 10).clamp(INTERVAL, INTERVAL * 10)).await;
    }
}

/// The event of a rollout whose state differs from the reported one.
fn transition(
    reported: &mut BTreeMap<Uid, (Revision, String)>,
    survey: &Survey<'_>,
) -> Option<Happening> {
    let (uid, (text, error)) = (survey.policy.uid, survey.summary());
    let is_news = if survey.state() == RolloutState::Done {
        reported.remove(&uid).is_some()
    } else {
        let now = (survey.revision, text.clone());
        reported.insert(uid, now.clone()) != Some(now)
    };
    is_news.then(|| Happening {
        kind: EventKind::Rollout,
        uid: Some(uid),
        revision: Some(survey.revision),
        attempt: None,
        text: error.map_or_else(|| text.clone(), |why| format!("{text}: {why}")),
    })
}

async fn step(options: &FeedOptions, watch: &mut Watch) -> Option<()> {
    let FeedOptions { quorum, state, clock, node, .. } = options;
    let pending = |store: &Store| {
        if watch.idle_at != Some(store.revision()) && is_pending(store) || watch.steps.is_due(store)
        {
            return Some(store.clone());
        }
        // The end of a rollout has yet to be reported.
        let is_new = watch.idle_at.replace(store.revision()) != Some(store.revision());
        (is_new && !watch.reported.is_empty()).then(|| store.clone())
    };
    let store = read(&**quorum, Consistency::Stale, pending).await.ok()??;
    let (seen, at) = (state.read(Fleet::all_dsc).await.ok()?, clock.wall());
    if at.since_ms(std::mem::replace(&mut watch.last, at)) > GAP_MS_MAX {
        watch.since = at;
    }
    let (watched_since, mut reported) = (watch.since.min(at), watch.reported.clone());
    let (checks, mut steps) = (watch.checks.results(), watch.steps.clone());
    let work = move || {
        let facts = Facts { store: &store, seen: &seen, checks: &checks, now: at, watched_since };
        let (mut policies, mut events, mut due) = (Vec::new(), Vec::new(), Vec::new());
        let advance = decide(facts, |it| {
            due.extend(it.checks().cloned());
            policies.push(it.policy.uid);
            events.extend(transition(&mut reported, it));
        });
        reported.retain(|uid, _| policies.contains(uid));
        events.extend(steps.transitions(facts));
        (advance, events, (reported, steps), due)
    };
    let (advance, events, reported, due) = task::spawn_blocking(work).await.ok()?;
    (watch.reported, watch.steps) = reported;
    watch.checks.run(&options.shell, due);
    for event in events {
        tracing::info!("{}", event.text);
        state.record(event).await;
    }
    let (author, by) = (engine_at(node), Some(By::engine(node)));
    let command = Command::Advance(Box::new(advance?));
    // What is not committed is decided again.
    quorum
        .propose(Proposal { request: None, author, at, command, by })
        .await
        .inspect_err(|error| tracing::info!(%error, "a rollout step was not committed"))
        .ok()
        .map(drop)
}
