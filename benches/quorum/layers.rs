//! Three members that have only the lower layers of a real one, in this process, without TLS and
//! behind the least HTTP. However little the layers above cost, puts are no quicker than here.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use kraken_actors::quorum::memory::proposal;
use kraken_engine::model::{
    command::{Command, Op, Outcome, Proposal, Txn},
    id::Name,
    manifest::{Extension, KindSpec, Manifest, PathSpec, Type},
    object::ObjectRef,
    state::State,
};
use kraken_raft::{Bootstrap, Handle, Options};
use kraken_testkit::{
    bare::{Edge, value_of},
    wait_until,
};
use tempfile::TempDir;

use super::{
    load::{self, Plan, TXN_OBJECTS},
    system::{MEMBERS, READY_MAX},
    wire::Place,
};

/// The highest layer that a put passes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Layer {
    /// openraft, the log and the transport: the value is committed, and nothing is done with it.
    Consensus,
    /// It is applied too, with digests, history and snapshots.
    Store,
}

impl Layer {
    fn proposal(self, name: &str, value: &str) -> Result<Proposal> {
        Ok(match self {
            Self::Consensus => {
                Proposal { author: [name, value].concat(), ..proposal(Command::Mark) }
            }
            Self::Store => transaction(vec![put(name, value)?]),
        })
    }
}

/// The members.
pub(super) struct Layers {
    members: Vec<(Handle, Edge)>,
    _folder: TempDir,
}

impl Layers {
    /// Starts them with their data below a folder. A store holds these objects.
    pub(super) async fn start(
        top: Layer,
        folder: &Path,
        objects: &[(String, String)],
    ) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("kraken-bench-").tempdir_in(folder)?;
        let (mut members, mut bootstrap) = (Vec::new(), Bootstrap::Init);
        for name in (1..=MEMBERS).map(|number| format!("m{number}")) {
            let options =
                Options::new(folder.path().join(&name), "127.0.0.1:0".parse()?, name.parse()?);
            let member = Handle::start(Options { bootstrap, ..options }).await?;
            bootstrap = Bootstrap::Join(vec![member.local_addr().to_string()]);
            members.push((member.clone(), serve(top, member)?));
        }
        if let Layer::Store = top {
            fill(&members[0].0, objects).await?;
        }
        Ok(Self { members, _folder: folder })
    }

    /// Puts a load on them, spread as on real members.
    pub(super) async fn run(&self, plan: Plan) -> Result<load::Outcome> {
        let leads = |(member, _): &(Handle, _)| member.watch_leadership().borrow().is_me;
        let look = async || self.members.iter().position(leads).context("nobody does");
        let leader = wait_until("a member leads", READY_MAX, look).await?;
        let place = |client: usize| {
            Place::Rest(self.members[(leader + client) % MEMBERS].1.address(), None)
        };
        load::drive(plan, place, &[]).await
    }

    pub(super) async fn end(self) -> Result<()> {
        for (member, edge) in self.members {
            edge.end()?;
            member.shutdown().await;
        }
        Ok(())
    }
}

fn serve(top: Layer, member: Handle) -> Result<Edge> {
    Edge::start(move |name: String, body: Bytes| {
        let member = member.clone();
        async move { commit(&member, top.proposal(&name, &value_of(&body)?)?).await }
    })
}

async fn fill(member: &Handle, objects: &[(String, String)]) -> Result<()> {
    let data = Extension::new("blobs").kind("blob").path(PathSpec::input("/data", Type::Text));
    let manifests = vec![Manifest::new("blobs").kind(KindSpec::new("blob")).extension(data)];
    commit(member, proposal(Command::Declare { manifests })).await?;
    for some in objects.chunks(usize::try_from(TXN_OBJECTS)?) {
        let ops = some.iter().map(|(name, value)| put(name, value)).collect::<Result<_>>()?;
        commit(member, transaction(ops)).await?;
    }
    Ok(())
}

async fn commit(member: &Handle, proposal: Proposal) -> Result<()> {
    match member.propose(proposal).await? {
        Outcome::Applied { .. } => Ok(()),
        Outcome::Refused(refusal) => bail!(refusal),
    }
}

fn transaction(ops: Vec<Op>) -> Proposal {
    proposal(Command::Txn(Txn { ops, ..Txn::default() }))
}

fn put(name: &str, value: &str) -> Result<Op> {
    let (object, mut cfg) = (ObjectRef::of_fleet("blob", Name::new(name)?), State::new());
    cfg.put("/data", Some(value.into()));
    Ok(Op::Put { object, labels: None, owner: None, cfg })
}
