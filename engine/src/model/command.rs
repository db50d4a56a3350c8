//! What is proposed to the quorum, and what admission answers. Every write of Cfg is one of these.

mod intent;
mod refusal;

use std::{io::Write, sync::Arc};

use serde::{Deserialize, Serialize};

pub use self::{
    intent::{CLOCKS_APART_MS_MAX, Intent},
    refusal::{MISFITS_MAX, Misfit, Refusal},
};
use super::workload::Steer;
use crate::model::{
    checkout::Checkout,
    id::{AttemptId, ClusterId, Name, Revision, Term, Uid},
    manifest::Manifest,
    object::{Labels, ObjectRef, OnDelete},
    path::Path,
    program::Declarations,
    security::{By, Operation, Proof},
    selector::Selector,
    shared_values::PackedTxn,
    staging::Advance,
    state::State,
    time::Millis,
    value::Value,
};

/// Largest encoded proposal in bytes.
pub const PROPOSAL_BYTES_MAX: usize = 8 << 20;
/// Most operations of one transaction.
pub const OPS_MAX: usize = 10_000;

/// A command with who proposes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Identity of the request: a retry after a lost answer carries the same and is applied once.
    pub request: Option<RequestId>,
    /// Who asks, for the record.
    pub author: String,
    /// The proposer's clock, in milliseconds since the Unix epoch. Admission reads no clock.
    pub at: Millis,
    /// What is asked.
    pub command: Command,
    /// Who asks, as a member has verified. Roles are held against it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<By>,
}

// These are not generic, so that the program has the large code of the encoding only once.
impl Proposal {
    /// Writes it as named MessagePack.
    pub fn encode(&self, out: &mut dyn Write) -> Result<(), rmp_serde::encode::Error> {
        rmp_serde::encode::write_named(out, self)
    }

    /// Reads what [`encode`](Self::encode) has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, rmp_serde::decode::Error> {
        rmp_serde::from_slice(bytes)
    }

    /// A command with the permissions of the store that admits it, to try it on a copy.
    pub fn trial(command: Command, at: Millis) -> Self {
        let by = Some(By::new("", Proof::Owner));
        Self { request: None, by, author: String::new(), at, command }
    }
}

/// As what the author of a write starts that the engine makes by itself.
const ENGINE: &str = "engine@";

/// The author of the writes that the engine makes by itself at a node.
pub fn engine_at(node: &Name) -> String {
    format!("{ENGINE}{node}")
}

/// Whether a write is one that the engine made by itself.
pub fn is_by_engine(author: &str) -> bool {
    author.starts_with(ENGINE)
}

/// Names one request of one client for the time that it may be repeated.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId(
    /// A string that is unique to the request.
    pub Arc<str>,
);

/// The length of a key with its colon, and the same with a fingerprint.
const KEY_BYTES: usize = 33;
const KEYED_BYTES: usize = KEY_BYTES + 16;

impl RequestId {
    /// The id of one part of a request. The key is a hash of the client's name for the request, and
    /// the fingerprint one of its content. Admission refuses a key with a second fingerprint.
    pub fn keyed(key: u128, fingerprint: u64, part: u128) -> Self {
        Self(format!("{key:032x}:{fingerprint:016x}{part:032x}").into())
    }

    /// The part of such an id. Up to format 4, answers were stored under that alone.
    pub(crate) fn part(&self) -> Option<Self> {
        self.key().and_then(|_| self.0.get(KEYED_BYTES..)).map(|it| Self(it.into()))
    }

    /// The key of such an id, and the same with the fingerprint.
    pub(crate) fn key(&self) -> Option<(&str, &str)> {
        self.0.get(..KEY_BYTES).filter(|it| it.ends_with(':')).zip(self.0.get(..KEYED_BYTES))
    }
}

/// What may be asked of the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first entry: gives the cluster its identity.
    Found {
        /// Chosen at random by the founder.
        cluster: ClusterId,
    },
    /// Raises the feature level, which never falls.
    Raise {
        /// One that every member knows.
        level: u32,
    },
    /// An entry that only takes an index: a fresh member's id, or the first entry of a term.
    Mark,
    /// A transaction over objects.
    Txn(Txn),
    /// Declares the manifests of modules; those of the same module are replaced.
    Declare {
        /// In any order; all or none are taken.
        manifests: Vec<Manifest>,
    },
    /// Freezes objects: nothing is dispatched for them until they are thawed.
    Freeze {
        /// Which.
        targets: Targets,
    },
    /// Takes back freezes.
    Thaw {
        /// Which, in the words in which they were frozen.
        targets: Targets,
    },
    /// Opens intents: commits decisions to disrupt before they are carried out.
    OpenIntents {
        /// The term of the deciding leader; refused in an entry of another term.
        term: Term,
        /// The intents; each is refused by itself where its object has one open.
        intents: Vec<Intent>,
    },
    /// Closes intents whose attempts have ended.
    CloseIntents {
        /// Attempt ids.
        attempts: Vec<AttemptId>,
    },
    /// Has objects tried again: their deciders forget failures, and quarantine ends.
    Retry {
        /// Which; only those that are there now.
        targets: Targets,
    },
    /// Declares manifests of modules that the release does not bring itself; those of the same
    /// module are replaced.
    Add {
        /// In any order; all or none are taken.
        manifests: Vec<Manifest>,
    },
    /// Withdraws what modules declare.
    Withdraw {
        /// The modules.
        modules: Vec<String>,
        /// Also of modules that a release brings: for those that a newer one no longer does.
        force: bool,
    },
    /// Sets decision paths of one object, for the module to which they belong.
    Decide {
        /// The term of the deciding leader; refused in an entry of another term.
        term: Term,
        /// The module; `engine` for the engine's own.
        module: String,
        /// The object.
        uid: Uid,
        /// Its revision when that was decided; refused if it has moved since.
        revision: Revision,
        /// Paths to set.
        set: State,
        /// Paths to unset, each with all below it. Unsets come first.
        unset: Vec<Path>,
    },
    /// Changes keys, tokens, roles or secrets.
    Secure(Box<Operation>),
    /// As [`Add`](Self::Add), of modules of which some are programs.
    Install(Box<Declarations>),
    /// Changes the members of a group.
    Steer(Box<Steer>),
    /// A transaction with large values.
    Packed(Box<PackedTxn>),
    /// Advances staged rollouts.
    Advance(Box<Advance>),
    /// Pauses or resumes the staged rollout of a policy.
    Pause {
        /// The policy.
        policy: Name,
        /// False resumes it.
        is_paused: bool,
    },
    /// Tries the failed changes of a policy's rollout again.
    RetryRollout {
        /// The policy.
        policy: Name,
    },
    /// Lifts the freeze of a restore, and enables the restored credentials. It is proposed only in
    /// an epoch that began with these.
    ConfirmRestore,
}

impl From<Declarations> for Command {
    fn from(declared: Declarations) -> Self {
        if declared.packages.is_empty() {
            Self::Add { manifests: declared.manifests }
        } else {
            Self::Install(Box::new(declared))
        }
    }
}

/// Which objects an operation means.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Targets {
    /// Every object of the fleet, those to come included.
    All,
    /// The objects that match, those to come included.
    Selector(Selector),
    /// These nodes.
    Names(Vec<Name>),
}

/// Preconditions and operations, all or nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    /// What must hold before the operations; evaluated at admission.
    pub preconditions: Vec<Precondition>,
    /// In order.
    pub ops: Vec<Op>,
    /// A word to those who read the history.
    pub note: Option<String>,
    /// The git checkout that it is applied from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkout: Option<Box<Checkout>>,
    /// Whether it deletes objects because manifests lack them, and not by their names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_prune: bool,
    /// From how many nodes it is meant to take profiles or power, where that looks like a typo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removes: Option<u32>,
}

impl Txn {
    /// Whether it skips the stages of rollouts.
    pub fn is_urgent(&self) -> bool {
        self.ops.first() == Some(&Op::Now)
    }
}

impl Command {
    /// Its transaction, if it is one. Large values may be left out.
    pub fn txn(&self) -> Option<&Txn> {
        match self {
            Self::Txn(txn) => Some(txn),
            Self::Packed(packed) => Some(&packed.txn),
            _ => None,
        }
    }

    /// What the history says about it.
    pub fn note(&self) -> Option<String> {
        match self {
            Self::Pause { is_paused, .. } => {
                Some(format!("{} a rollout", if *is_paused { "pauses" } else { "resumes" }))
            }
            Self::ConfirmRestore => Some("confirms the restore".to_owned()),
            Self::Secure(it) => it.written_secret().map(|it| format!("sets the secret {it}")),
            _ => self.txn()?.note.clone(),
        }
    }

    /// The last operation of a rollback or an undo, which marks it as that.
    pub fn undo(&self) -> Option<&Op> {
        self.txn()?.ops.last().filter(|it| matches!(it, Op::Undo { .. }))
    }
}

/// Something that must hold of one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    /// Which object.
    pub object: ObjectRef,
    /// What must hold.
    pub is: Condition,
}

/// What a precondition asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The object exists.
    Exists,
    /// No object has that name.
    Absent,
    /// The object's revision is exactly this.
    Revision(Revision),
    /// The Cfg path holds exactly this; `None`: nothing.
    Value(Path, Option<Value>),
    /// The Cfg path holds something.
    Holds(Path),
    /// What people have set of the object has this digest. The leader's own
    /// writes, such as the steps of a rollout, do not change that.
    Written(u64),
}

/// One operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Creates an object, or replaces the user's part of its Cfg.
    Put {
        /// Which.
        object: ObjectRef,
        /// Labels; `None` leaves those of an existing object.
        labels: Option<Labels>,
        /// The owner by name; `None` leaves that of an existing object.
        owner: Option<ObjectRef>,
        /// The whole Cfg.
        cfg: State,
    },
    /// Sets and unsets paths, leaving all others. Unsets come first.
    Merge {
        /// Which objects; a missing one is refused, an empty selection is not.
        target: Target,
        /// Paths to set.
        set: State,
        /// Paths to unset, each with all below it.
        unset: Vec<Path>,
    },
    /// Sets and removes labels.
    Label {
        /// Which objects.
        target: Target,
        /// Labels to set.
        set: Labels,
        /// Labels to remove.
        unset: Vec<Name>,
    },
    /// Marks an object for removal, or removes it at once.
    Delete {
        /// Which.
        object: ObjectRef,
        /// Remove it without waiting until its absent state is seen.
        force: bool,
    },
    /// Removes a marked object whose absent state has been seen.
    Remove {
        /// Which.
        uid: Uid,
        /// Its revision when that was seen; refused if it has moved since.
        revision: Revision,
    },
    /// Gives an object that must never run twice to the host that its Cfg names.
    Release {
        /// Which.
        uid: Uid,
        /// Its revision when its former host was sure to have stopped it; refused if it has moved
        /// since.
        revision: Revision,
        /// The leader's hybrid clock, in milliseconds: beyond all that was heard of the former
        /// host.
        floor_ms: u64,
    },
    /// Gives an object an owner, or takes it from it.
    Own {
        /// Which.
        object: ObjectRef,
        /// The owner by name; `None`: nobody.
        owner: Option<ObjectRef>,
        /// What becomes of the object when the owner is deleted.
        on_delete: OnDelete,
    },
    /// Has the nodes get the transaction at once, whatever their policies say of stages. It comes
    /// first.
    Now,
    /// Marks the transaction as a rollback or an undo, after which nodes restore the resources that
    /// it takes away.
    Undo {
        /// The revision that a rollback returns to.
        to: Option<Revision>,
        /// The resources whose enforcement has begun and ended since then.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        former: Vec<Former>,
        /// For the undo of a rollout: its policy, and the revision of its first write.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rollout: Option<(Uid, Revision)>,
    },
}

/// Resources that some nodes have enforced earlier.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    /// The profile that had them; `None` if they came from a node's own values or labels.
    pub profile: Option<ObjectRef>,
    /// The nodes, in order.
    pub nodes: Vec<Uid>,
    /// Their [outlines](crate::model::resource::outlines).
    pub resources: State,
}

impl Op {
    /// The kind of its objects, if it names one.
    pub fn kind(&self) -> Option<&Name> {
        match self {
            Self::Put { object, .. } | Self::Delete { object, .. } | Self::Own { object, .. } => {
                Some(&object.kind)
            }
            Self::Merge { target, .. } | Self::Label { target, .. } => match target {
                Target::One(object) => Some(&object.kind),
                Target::Matching { kind, .. } => Some(kind),
            },
            Self::Remove { .. } | Self::Release { .. } | Self::Now | Self::Undo { .. } => None,
        }
    }
}

/// The objects of one operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// Exactly one.
    One(ObjectRef),
    /// All of a kind that match now; resolved at admission.
    Matching {
        /// The kind.
        kind: Name,
        /// Which of it.
        selector: Selector,
    },
}

/// What admission answers to a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Applied.
    Applied {
        /// The revision of the write.
        revision: Revision,
        /// The objects it changed.
        changed: Vec<Uid>,
        /// Attempts whose intents were refused, each with why.
        refused_intents: Vec<(AttemptId, String)>,
        /// What guards have let pass with a warning.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    },
    /// Refused; nothing was changed.
    Refused(Refusal),
}

impl Outcome {
    /// A write without refused intents or warnings.
    pub fn applied(revision: Revision, changed: Vec<Uid>) -> Self {
        Self::Applied { revision, changed, refused_intents: Vec::new(), warnings: Vec::new() }
    }
}
