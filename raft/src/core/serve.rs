//! What this member answers to others.

use std::{
    io,
    sync::{Arc, Once},
};

use kraken_engine::model::{command::PROPOSAL_BYTES_MAX, security::Mode};
use openraft::{
    Snapshot,
    errors::RaftError,
    raft::{VoteRequest, VoteResponse},
};
use tokio::time::Instant;

use super::{Core, Node, propose::Missed};
use crate::{
    machine::{Image, Incoming},
    transport::{Caller, Candidacy, Channel, Greeting, Hello, Reply, Request, Service, VERSION},
    types::{SnapshotMeta, Types, Vote},
};

/// Largest snapshot that is taken in, in bytes.
const SNAPSHOT_BYTES_MAX: u64 = 8 << 30;

/// A snapshot on its way in on one connection.
#[derive(Default)]
pub(crate) struct Session {
    incoming: Option<(Vote, SnapshotMeta, u64, Incoming)>,
}

impl Service for Core {
    type Session = Session;

    fn greet(&self, hello: &Hello, proved: Option<&kraken_tls::Node>) -> Greeting {
        let refuse = |why: String| Greeting::Refused(why);
        if hello.version != VERSION {
            static WARNED: Once = Once::new();
            let why = format!(
                "protocol {} is not supported, only {VERSION}; these releases cannot form a quorum, \
                 so start all members with the newer one",
                hello.version
            );
            WARNED.call_once(|| tracing::warn!(member = hello.from, "refused a member: {why}"));
            return refuse(why);
        }
        let Some(node) = self.node() else {
            return refuse("this server is not a member yet".to_owned());
        };
        let joining = hello.channel == Channel::Membership && hello.cluster == 0;
        if !joining && hello.cluster != node.cluster {
            return refuse(format!("this is cluster {:x}, not {:x}", node.cluster, hello.cluster));
        }
        if hello.to != 0 && hello.to != node.member {
            return refuse(format!("this is member {}, not {}", node.member, hello.to));
        }
        if hello.from == node.member {
            return refuse(format!("member {} is this one", hello.from));
        }
        if hello.from == 0 && !joining {
            return refuse("a member must identify itself".to_owned());
        }
        let checked = proved.map_or(Ok(()), |proved| self.check_key(node, hello, proved));
        checked.map_or_else(refuse, |()| Greeting::Welcome)
    }

    async fn serve(
        self: Arc<Self>,
        caller: Arc<Caller>,
        request: Request,
        session: Option<&mut Session>,
    ) -> Reply {
        let Some(node) = self.node().cloned() else {
            return Reply::Unavailable("this server is not a member yet".to_owned());
        };
        let from = &caller.hello;
        if !caller.may_ask(&request) {
            return Reply::Refused("this request is not allowed on this connection".to_owned());
        }
        if caller.joins_without_key(&request) && self.options.tls.mode() != Mode::Open {
            // Its name would be taken by then, and it could never enrol.
            let why = "members cannot enrol here yet; after a restore, see kraken ca recover";
            return Reply::Unavailable(why.to_owned());
        }
        if let Request::Describe { member, peer } = &request
            && let Err(reply) = Box::pin(node.follow_move(from, *member, peer)).await
        {
            return reply;
        }
        // In boxes, so that the future of each forwarded proposal is not as large as the largest.
        match request {
            Request::Propose(data) if data.bytes().len() > PROPOSAL_BYTES_MAX => {
                Reply::Refused("the proposal is too large".to_owned())
            }
            Request::Propose(data) => {
                let Some(permit) = self.forwarded.admit(&data) else {
                    return Reply::Overloaded;
                };
                match node.appends.submit(data, permit).await {
                    Ok(outcome) => Reply::Outcome(outcome),
                    Err(missed) => reply_missed(missed),
                }
            }
            Request::ReadIndex { standings: true, .. } => {
                let metrics = node.metrics();
                match node.standing_leader(&metrics) {
                    Some(leader) if leader == node.member => {
                        Reply::Standings(node.standings(&metrics))
                    }
                    leader => Reply::NotLeader(leader),
                }
            }
            Request::ReadIndex { lease, .. } => match Box::pin(node.confirm(lease)).await {
                Ok(next) => Reply::ReadIndex(next),
                Err(missed) => reply_missed(missed),
            },
            Request::Note(note) => Reply::Judged(node.judge(from.from, note)),
            request @ (Request::Join(_)
            | Request::Admit { .. }
            | Request::Describe { .. }
            | Request::Remove(_)
            | Request::Lead(_)
            | Request::Promote(_)) => {
                let deadline = Instant::now() + self.options.timers.membership;
                // A member asks its leader and no further; a stranger asks anybody.
                if from.to != 0 {
                    return Box::pin(node.lead_change(request, deadline)).await;
                }
                match Box::pin(self.ask_leader(request, deadline)).await {
                    Ok(reply) => reply,
                    Err(missed) => reply_missed(missed),
                }
            }
            request @ (Request::SnapshotBegin { .. }
            | Request::SnapshotPart(_)
            | Request::SnapshotEnd) => match session {
                Some(session) => Box::pin(node.take_snapshot(request, session)).await,
                None => Reply::Refused("snapshots need a connection of their own".to_owned()),
            },
            Request::Append(_) | Request::Vote(_) | Request::PreVote(_) | Request::Transfer(_) => {
                Box::pin(node.consent(request)).await
            }
        }
    }
}

impl Core {
    fn check_key(
        &self,
        node: &Node,
        hello: &Hello,
        proved: &kraken_tls::Node,
    ) -> Result<(), String> {
        let (metrics, from, name) = (node.metrics(), hello.from, &proved.name);
        if let Some(known) = metrics.membership_config.get_node(&from)
            && known.name != name.as_str()
        {
            return Err(format!("member {from} is {}, and this key belongs to {name}", known.name));
        }
        // A key that only the CA vouches for may be of a leader that joined while this one was
        // away.
        let may_lead = !matches!(hello.channel, Channel::Forward | Channel::Membership)
            && node.standing_leader(&metrics).is_none_or(|leader| leader == from);
        let is_pinned = self.options.tls.anchors().pins.contains_key(&proved.key);
        if is_pinned || may_lead {
            Ok(())
        } else {
            Err(format!("the key of {name} is not known yet"))
        }
    }
}

impl Caller {
    fn joins_without_key(&self, request: &Request) -> bool {
        matches!(request, Request::Join(_)) && self.hello.to == 0 && self.proved.is_none()
    }

    fn may_ask(&self, request: &Request) -> bool {
        let Self { hello, proved } = self;
        let is_of_itself = match (request, proved) {
            // With `to`, a member passes on what it was asked.
            (Request::Join(peer) | Request::Admit { peer, .. }, Some(proved)) if hello.to == 0 => {
                peer.name == proved.name.as_str()
            }
            _ => true,
        };
        request.fits(hello.channel) && (hello.from != 0 || request.is_open()) && is_of_itself
    }
}

fn reply_missed(missed: Missed) -> Reply {
    if missed.unknown { Reply::Unknown(missed.why) } else { Reply::Unavailable(missed.why) }
}

fn failed(error: impl std::fmt::Display) -> Reply {
    Reply::Unavailable(error.to_string())
}

impl Node {
    /// Passes what concerns consensus to its core.
    pub(super) async fn consent(&self, request: Request) -> Reply {
        if let Request::Vote(asked) | Request::PreVote(asked) = &request
            && self.abstention.refuses(asked)
        {
            let vote = self.metrics().vote;
            return Reply::Vote(VoteResponse::new(vote, self.log.last(), false));
        }
        match request {
            Request::Append(request) => {
                self.note_append(&request);
                let appended = self.raft.append_entries(request).await;
                appended.map_or_else(failed_api, |result| Reply::Append(result.into()))
            }
            Request::Vote(asked) => self.vote(asked).await.map_or_else(failed_api, Reply::Vote),
            Request::PreVote(asked) => {
                let request = VoteRequest::new(asked.vote, asked.last_log_id);
                self.raft.pre_vote(request).await.map_or_else(failed_api, Reply::Vote)
            }
            Request::Transfer(request) => {
                let transferred = self.raft.handle_transfer_leader(request).await;
                transferred.map_or_else(failed, Reply::Transferred)
            }
            Request::SnapshotBegin { .. }
            | Request::SnapshotPart(_)
            | Request::SnapshotEnd
            | Request::Propose(_)
            | Request::ReadIndex { .. }
            | Request::Note(_)
            | Request::Join(_)
            | Request::Admit { .. }
            | Request::Describe { .. }
            | Request::Remove(_)
            | Request::Lead(_)
            | Request::Promote(_) => Reply::Refused("this is not a consensus request".to_owned()),
        }
    }

    async fn vote(&self, asked: Candidacy) -> Result<VoteResponse<Types>, RaftError<Types>> {
        let mut request = VoteRequest::new(asked.vote, asked.last_log_id);
        if asked.leadership_transfer {
            // openraft waives a lease only if the request names its holder. A delayed request still
            // cannot depose a later leader, whose term is at least that of the candidate.
            let followed = self.raft.with_raft_state(|state| *state.vote_ref()).await?;
            request.leadership_transfer_from = Some(followed);
        }
        self.raft.vote(request).await
    }

    async fn take_snapshot(&self, request: Request, session: &mut Session) -> Reply {
        let taken = match request {
            Request::SnapshotBegin { vote, meta, bytes } => {
                self.begin_snapshot(session, (vote, meta, bytes))
            }
            Request::SnapshotPart(part) => continue_snapshot(session, &part),
            _ => match session.incoming.take() {
                Some((vote, meta, bytes, incoming)) if incoming.bytes == bytes => {
                    return self.end_snapshot(vote, meta, incoming).await;
                }
                _ => Err(io::Error::other("the snapshot is incomplete")),
            },
        };
        match taken {
            Ok(()) => Reply::Received,
            Err(error) => {
                session.incoming = None;
                failed(error)
            }
        }
    }

    fn begin_snapshot(
        &self,
        session: &mut Session,
        (vote, meta, bytes): (Vote, SnapshotMeta, u64),
    ) -> io::Result<()> {
        if bytes > SNAPSHOT_BYTES_MAX {
            return Err(io::Error::other(format!("a snapshot of {bytes} bytes is too large")));
        }
        session.incoming = Some((vote, meta, bytes, self.snapshots.receive()?));
        Ok(())
    }

    async fn end_snapshot(&self, vote: Vote, meta: SnapshotMeta, incoming: Incoming) -> Reply {
        // Checked before the core sees it: what does not decode must not stop this member.
        let snapshots = Arc::clone(&self.snapshots);
        let check = move || {
            let image = incoming.finish()?;
            snapshots.decode(&image)?;
            io::Result::Ok(image)
        };
        let image: Image = match tokio::task::spawn_blocking(check).await {
            Ok(Ok(image)) => image,
            Ok(Err(error)) => return failed(error),
            Err(error) => return failed(error),
        };
        let snapshot = Snapshot { meta, snapshot: image };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_or_else(failed, Reply::Installed)
    }
}

fn failed_api(error: RaftError<Types>) -> Reply {
    failed(error)
}

fn continue_snapshot(session: &mut Session, part: &[u8]) -> io::Result<()> {
    let (_, _, bytes, incoming) =
        session.incoming.as_mut().ok_or_else(|| io::Error::other("no snapshot was started"))?;
    if incoming.bytes + part.len() as u64 > *bytes {
        return Err(io::Error::other("the snapshot is longer than announced"));
    }
    incoming.write(part)
}
