//! One request, as handlers see it: its query, its headers, and ways to read and to propose.

mod request_id;
mod trial;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use kraken_actors::quorum::{Consistency, read};
use kraken_engine::{
    model::{
        command::{Command, Outcome, Proposal},
        id::{Epoch, Revision},
        security::{Security, Verb, View},
        span::Micros,
    },
    store::Store,
};
use kraken_types::headers::{AUTHOR_HEADER, TRACEPARENT_HEADER};
use warp::{
    Filter, Rejection,
    filters::BoxedFilter,
    http::{HeaderMap, Method, header},
    path::FullPath,
};

use super::{
    Shared,
    access::Caller,
    memory::{Reservation, Turn},
    metrics,
    spans::Written,
};
use crate::{
    problem::Problem,
    wire::{query::Query, tags::Tags},
};

/// Names the last event that a browser got of a stream.
const LAST_EVENT_ID: &str = "last-event-id";
/// Longest such name in bytes: a node's name and three numbers.
const LAST_EVENT_ID_BYTES_MAX: usize = 1_024;
/// Longest author in bytes.
pub(crate) const AUTHOR_BYTES_MAX: usize = 128;
/// Longest request id in bytes.
pub(crate) const REQUEST_BYTES_MAX: usize = 64;
/// Who asks when nobody says so.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// One request.
pub(crate) struct Call {
    pub(crate) shared: Arc<Shared>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) headers: HeaderMap,
    pub(crate) query: Query,
    /// Which of several writes of the request is made: each has an id of its own.
    pub(crate) part: &'static str,
    /// Its method and path.
    pub(crate) line: String,
    /// A hash of all that it asks for, if it has a request id.
    fingerprint: Option<u64>,
    /// What its path names, in order.
    pub(crate) names: Vec<String>,
    /// When it came.
    pub(crate) came: Micros,
    pub(crate) turn: Turn,
}

/// What a write did.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Done {
    pub(crate) epoch: Epoch,
    pub(crate) revision: Revision,
    pub(crate) changed: usize,
    /// Whether it created objects.
    pub(crate) created: bool,
}

impl Call {
    /// Its path.
    pub(crate) fn path(&self) -> &str {
        self.line.split_once(' ').map_or("", |(_, path)| path)
    }

    /// What its path names last.
    pub(crate) fn name(&self) -> String {
        self.names.last().cloned().unwrap_or_default()
    }

    /// Takes the consistency that the query asks for.
    pub(crate) fn consistency(&mut self) -> Result<Consistency, Problem> {
        let words = [
            ("linearizable", Consistency::Linearizable),
            ("leader", Consistency::Leader),
            ("stale", Consistency::Stale),
        ];
        Ok(self.query.one_of("consistency", &words)?.unwrap_or_default())
    }

    /// Reads the store.
    pub(crate) async fn read<R: Send>(
        &self,
        consistency: Consistency,
        answer: impl FnOnce(&Store) -> R + Send,
    ) -> Result<R, Problem> {
        self.read_store(consistency, self.line.starts_with("GET "), answer).await
    }

    /// Reads the store for a check of other permissions than `read`.
    pub(crate) async fn read_as_caller<R: Send>(
        &self,
        consistency: Consistency,
        answer: impl FnOnce(&Store) -> R + Send,
    ) -> Result<R, Problem> {
        self.read_store(consistency, false, answer).await
    }

    async fn read_store<R: Send>(
        &self,
        consistency: Consistency,
        only_reads: bool,
        answer: impl FnOnce(&Store) -> R + Send,
    ) -> Result<R, Problem> {
        let quorum = &self.shared.api.quorum;
        let (caller, clock) = (&self.caller, self.shared.api.clock);
        let reading = read(quorum.as_ref(), consistency, |store| {
            // A plan is judged by the view too. Who only reads, and may read all, needs no copy.
            Ok(match caller.view(store.security(), clock.wall())? {
                Some(view) if !(only_reads && view.may(Verb::Read)) => answer(&store.seen_by(view)),
                _ => answer(store),
            })
        });
        match tokio::time::timeout(self.shared.limits.quorum_timeout, reading).await {
            Ok(answer) => answer?,
            Err(_) => Err(Problem::Unavailable("the quorum did not answer in time".to_owned())),
        }
    }

    /// Has a command committed.
    pub(crate) async fn propose(&self, command: Command) -> Result<Done, Problem> {
        Ok(self.propose_warned(command).await?.0)
    }

    /// The same, with the warnings of its admission.
    pub(crate) async fn propose_warned(
        &self,
        command: Command,
    ) -> Result<(Done, Vec<String>), Problem> {
        let proposed = self.try_propose(command).await;
        metrics::proposed(match &proposed {
            Ok(_) => metrics::APPLIED,
            Err(problem) => problem.code(),
        });
        proposed
    }

    /// Keys, roles and secrets, with all that is committed.
    pub(crate) async fn security(&self) -> Result<Arc<Security>, Problem> {
        self.read(Consistency::Linearizable, |store| store.security().clone()).await
    }

    /// What roles grant the caller.
    pub(crate) fn rights(&self, security: &Security) -> Result<Arc<View>, Problem> {
        self.caller.rights(security, self.shared.api.clock.wall())
    }

    async fn try_propose(&self, command: Command) -> Result<(Done, Vec<String>), Problem> {
        let api = &self.shared.api;
        let proposal = Proposal {
            request: self.request_id()?,
            by: Some(self.caller.by.clone()),
            author: self.author()?,
            at: api.clock.wall(),
            command,
        };
        self.judge_first(&proposal).await?;
        let proposed = api.clock.micros();
        let proposing = api.quorum.propose(proposal);
        match tokio::time::timeout(self.shared.limits.quorum_timeout, proposing).await {
            Err(_) => Err(Problem::Timeout("the quorum did not answer in time".to_owned())),
            Ok(Err(error)) => Err(error.into()),
            Ok(Ok(outcome)) => {
                let done = self.done(&outcome)?;
                self.tell(&done, proposed);
                match outcome {
                    Outcome::Applied { warnings, .. } => Ok((done, warnings)),
                    Outcome::Refused(refusal) => Err(refusal.into()),
                }
            }
        }
    }

    /// Has spans made of a write.
    fn tell(&self, done: &Done, proposed: Micros) {
        let api = &self.shared.api;
        let cluster = api.spans.cluster(Some(&*api.quorum));
        let Some(cluster) = cluster.filter(|_| done.changed > 0) else { return };
        let (method, path) = self.line.split_once(' ').unwrap_or(("", &self.line));
        let route = (self.shared.route_template)(method, path);
        let caller = self.headers.get(TRACEPARENT_HEADER);
        let written = Written {
            cluster,
            revision: done.revision,
            changed: done.changed as u64,
            author: &self.author().unwrap_or_default(),
            method,
            // Only the old surface has routes that are not in the table.
            route: route.as_deref().unwrap_or("old"),
            caller: caller.and_then(|caller| caller.to_str().ok()),
            came: self.came,
            proposed,
            applied: api.clock.micros(),
        };
        written.tell(&api.spans);
    }

    fn done(&self, outcome: &Outcome) -> Result<Done, Problem> {
        match outcome {
            Outcome::Refused(refusal) => Err(refusal.clone().into()),
            Outcome::Applied { revision, changed, .. } => {
                let created = changed.iter().any(|uid| uid.is_of(*revision));
                let (epoch, revision) = (self.shared.api.quorum.epoch(), *revision);
                Ok(Done { epoch, revision, changed: changed.len(), created })
            }
        }
    }

    fn author(&self) -> Result<String, Problem> {
        let author = self.header(AUTHOR_HEADER, AUTHOR_BYTES_MAX)?;
        Ok(self.caller.author(author, self.shared.api.registrar.tls().mode()))
    }

    /// The text of a header; `None` where it is absent or empty.
    fn header(&self, name: &str, bytes_max: usize) -> Result<Option<&str>, Problem> {
        let Some(value) = self.headers.get(name) else { return Ok(None) };
        let bad = |why: String| Problem::BadHeader { name: name.to_owned(), why };
        let text = value.to_str().map_err(|_| bad("it must be visible ASCII".to_owned()))?.trim();
        if text.len() > bytes_max {
            return Err(bad(format!("it is limited to {bytes_max} bytes")));
        }
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// What `If-Match` asks for: any of its tags may match, RFC 9110, 13.1.1.
    pub(crate) fn if_match(&self) -> Result<Option<IfMatch>, Problem> {
        let wrong = || Problem::BadHeader {
            name: "if-match".to_owned(),
            why: "it must be `*`, or ETags that reads returned".to_owned(),
        };
        let tags = match Tags::read(&self.headers, &header::IF_MATCH).map_err(|_| wrong())? {
            None => return Ok(None),
            Some(Tags::Any) => return Ok(Some(IfMatch::Exists)),
            Some(Tags::These(tags)) => tags,
        };
        let told: Vec<_> = tags.iter().filter_map(|tag| told_by(tag)).collect();
        let (first, _) = told.first().ok_or_else(wrong)?;
        let now = self.shared.api.quorum.epoch();
        let ours = told.iter().filter(|(epoch, _)| epoch.is_none_or(|epoch| epoch == now));
        let ours: BTreeSet<Revision> = ours.map(|(_, revision)| *revision).collect();
        if ours.is_empty() {
            let epoch = first.unwrap_or_default();
            let why = format!("the tag is from epoch {epoch}, and this is epoch {now}");
            return Err(Problem::PreconditionFailed(why));
        }
        Ok(Some(IfMatch::OneOf(ours)))
    }

    /// Of revisions that `If-Match` names the one that is there; where none is, one that is refused
    /// by whoever compares it.
    pub(crate) async fn meet(
        &self,
        named: &BTreeSet<Revision>,
        there: impl FnOnce(&Store) -> Option<Revision> + Send,
    ) -> Result<Revision, Problem> {
        let newest = named.last().copied().unwrap_or_default();
        if named.len() <= 1 {
            return Ok(newest);
        }
        let there = self.read(Consistency::Linearizable, there).await?;
        Ok(there.filter(|there| named.contains(there)).unwrap_or(newest))
    }

    /// Whether `If-None-Match` asks that the object be not there yet.
    pub(crate) fn if_absent(&self) -> Result<bool, Problem> {
        match Tags::read(&self.headers, &header::IF_NONE_MATCH) {
            Ok(None) => Ok(false),
            Ok(Some(Tags::Any)) => Ok(true),
            Ok(Some(Tags::These(_))) | Err(_) => Err(Problem::BadHeader {
                name: "if-none-match".to_owned(),
                why: "for a write it can only be `*`".to_owned(),
            }),
        }
    }

    /// Where a stream was that a browser has lost, as the last event that it got named itself. It
    /// asks with the address with which it began, so that this counts and not what that says.
    pub(crate) fn last_event_id(&self) -> Result<Option<&str>, Problem> {
        self.header(LAST_EVENT_ID, LAST_EVENT_ID_BYTES_MAX)
    }

    /// What is wrong with that where nobody here has named an event so.
    pub(crate) fn no_event_id() -> Problem {
        let why = "give the `id` of an event from this stream, unchanged".to_owned();
        Problem::BadHeader { name: LAST_EVENT_ID.to_owned(), why }
    }

    /// Collects the body of a write within its limits, whether or not it says its length before.
    pub(crate) async fn collect<B: Buf>(
        &mut self,
        body: impl Stream<Item = Result<B, warp::Error>>,
        from: Origin,
    ) -> Result<Bytes, Problem> {
        if from == Origin::Ours {
            self.check_origin()?;
        }
        let limits = &self.shared.limits;
        // More can be planned than can be written at once.
        let is_plan = self.query.is("dryRun", "plan");
        let limit = if is_plan { limits.plan_bytes_max } else { limits.body_bytes_max };
        let too_large = Problem::BodyTooLarge { limit };
        let length = self.headers.get(header::CONTENT_LENGTH);
        let length = length.and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
        if length.is_some_and(|length| length > 2 * limit as u64) {
            return Err(too_large);
        }
        let mut room = self.shared.memory.reserve();
        let body = tokio::time::timeout(limits.body_timeout, gather(body, limit, &mut room)).await;
        let slow = |_| Problem::BodyTooSlow { limit_s: seconds(limits.body_timeout) };
        let body = body.map_err(slow)??.ok_or(too_large)?;
        self.fingerprint = self.fingerprint.map(|head| request_id::with_body(head, &body));
        self.admit_body(&body).await.map(|()| body)
    }

    /// Refuses a write from a page of another site: a browser sends it without asking.
    pub(crate) fn check_origin(&self) -> Result<(), Problem> {
        let Some(origin) = self.headers.get(header::ORIGIN) else { return Ok(()) };
        let origin = origin.to_str().unwrap_or_default();
        if self.shared.limits.origins.iter().any(|known| known.as_str() == origin) {
            return Ok(());
        }
        let host = self.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let from = origin.split_once("://").map(|(_, host)| host);
        if from.is_some() && from == host {
            return Ok(());
        }
        Err(Problem::ForeignOrigin(origin.chars().take(AUTHOR_BYTES_MAX).collect()))
    }
}

/// What a tag of ours tells: the epoch, where it says one, and the revision. What comes after that
/// tells what was seen, which no write compares.
pub(crate) fn told_by(tag: &str) -> Option<(Option<Epoch>, Revision)> {
    let number = |text: &str| {
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u64>().ok().filter(|_| is_number)
    };
    let cfg = tag.split_once('.').map_or(tag, |(cfg, _)| cfg);
    let (epoch, revision) = match cfg.split_once('-') {
        Some((epoch, revision)) => (Some(Epoch::new(number(epoch)?)), revision),
        None => (None, cfg),
    };
    Some((epoch, Revision::new(number(revision)?)))
}

/// What `If-Match` asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum IfMatch {
    /// The object exists.
    Exists,
    /// The object is at one of these revisions, of which there is at least one.
    OneOf(BTreeSet<Revision>),
}

/// Extracts a request without its body. Boxed, as types of filters take long to compile.
pub(crate) fn call(shared: &Arc<Shared>) -> BoxedFilter<(Call,)> {
    let shared = shared.clone();
    let line = warp::method()
        .and(warp::path::full())
        .map(|method: Method, path: FullPath| format!("{method} {}", path.as_str()));
    let query = warp::query::<Vec<(String, String)>>();
    warp::header::headers_cloned()
        .and(line)
        .and(query)
        .and(warp::ext::get())
        .and_then(move |headers: HeaderMap, line: String, pairs, caller| {
            let shared = shared.clone();
            async move {
                let query = Query::new(pairs).map_err(warp::reject::custom)?;
                let came = shared.api.clock.micros();
                let names = Vec::new();
                let fingerprint = request_id::fingerprint(&line, &query, &headers);
                Ok::<_, Rejection>(Call {
                    shared,
                    caller,
                    headers,
                    query,
                    part: "",
                    line,
                    fingerprint,
                    names,
                    came,
                    turn: Turn::new(),
                })
            }
        })
        .boxed()
}

/// Where a request that writes may come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Programs, and the pages that this server serves.
    Ours,
    /// Pages of any site too.
    Any,
}

/// Extracts a request that writes and may come from any page, and its body.
pub(crate) fn call_with_body(shared: &Arc<Shared>) -> BoxedFilter<(Call, Bytes)> {
    call(shared)
        .and(warp::body::stream())
        .and_then(move |mut call: Call, body| async move {
            match call.collect(body, Origin::Any).await {
                Ok(bytes) => Ok((call, bytes)),
                Err(problem) => Err(warp::reject::custom(problem)),
            }
        })
        .untuple_one()
        .boxed()
}

/// Gathers a body; nothing where it is over the limit. What is a little over is read to its end and
/// let go, so that the client comes to read the answer.
async fn gather<B: Buf>(
    body: impl Stream<Item = Result<B, warp::Error>>,
    limit: usize,
    room: &mut Reservation<'_>,
) -> Result<Option<Bytes>, Problem> {
    let mut body = std::pin::pin!(body);
    let mut bytes = BytesMut::new();
    let mut over = 0_usize;
    while let Some(chunk) = body.next().await {
        let mut chunk =
            chunk.map_err(|error| Problem::body(format!("the body ended early: {error}")))?;
        if over > 0 || bytes.len() + chunk.remaining() > limit {
            over += chunk.remaining();
            bytes.clear();
            if over > limit {
                return Ok(None);
            }
            continue;
        }
        let length = chunk.remaining();
        room.grow_to(bytes.len() + length)?;
        bytes.extend_from_slice(&chunk.copy_to_bytes(length));
    }
    Ok((over == 0).then(|| bytes.freeze()))
}

fn seconds(duration: Duration) -> u64 {
    duration.as_secs().max(1)
}
