//! Why the store refuses a proposal.

use serde::{Deserialize, Serialize};

use crate::model::{
    id::{Term, Uid},
    object::ObjectRef,
    path::Path,
    security::Denial,
    state::ShapeError,
};

/// Why the store refused a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// No such object.
    #[error("there is no {0}")]
    NoSuchObject(ObjectRef),
    /// The object has been removed or was never there.
    #[error("there is no object with uid {0}")]
    NoSuchUid(Uid),
    /// Objects that were to be created exist.
    #[error("already exists: {}", list(.0))]
    Exists(Vec<ObjectRef>),
    /// A precondition does not hold.
    #[error("precondition {index} does not hold: {object} {why}")]
    Precondition {
        /// Its place in the transaction, from 0.
        index: u32,
        /// The object it speaks of.
        object: ObjectRef,
        /// What was found instead.
        why: String,
    },
    /// Values do not fit the schema.
    #[error("{object}: {path}: {why}")]
    Invalid {
        /// The object.
        object: ObjectRef,
        /// The path.
        path: String,
        /// What is wrong and what would be right.
        why: String,
    },
    /// The object is being removed.
    #[error("{0} is being deleted; wait until it is gone, or delete it with force")]
    Deleting(ObjectRef),
    /// A node that is to be deleted hosts what must never run twice.
    #[error(
        "{host} hosts {guest}, which must never run twice: give it another host or delete it first"
    )]
    HasGuest {
        /// The node.
        host: ObjectRef,
        /// The first of its guests.
        guest: ObjectRef,
    },
    /// The owner would own itself.
    #[error("{0} would own itself")]
    OwnerCycle(ObjectRef),
    /// A limit.
    #[error("{what} is limited to {limit}")]
    Limit {
        /// What is limited.
        what: String,
        /// To how much.
        limit: u64,
    },
    /// A thaw of what was not frozen in these words.
    #[error("not frozen by that name: {0}")]
    NotFrozen(String),
    /// An intent of another term than its entry's.
    #[error("an intent of term {intent} in an entry of term {entry}")]
    StaleTerm {
        /// The term of the intent.
        intent: Term,
        /// The term of the entry.
        entry: Term,
    },
    /// Manifests that do not fit together.
    #[error("{0}")]
    Manifest(String),
    /// The cluster has its identity already.
    #[error("the cluster was already created")]
    Founded,
    /// A declaration that stored objects do not fit.
    #[error("stored objects would become invalid: {}", misfits(.objects, *.more))]
    InUse {
        /// The first of them, at most [`MISFITS_MAX`].
        objects: Vec<Misfit>,
        /// How many there are besides.
        more: u64,
    },
    /// A module that the release brings itself.
    #[error("module {0} is part of this release and cannot be replaced or withdrawn")]
    BuiltIn(String),
    /// No such module.
    #[error("there is no module {0}")]
    NoSuchModule(String),
    /// The proposer's credential does not count.
    #[error("the credential has expired or was revoked")]
    Unauthenticated,
    /// No role allows it.
    #[error("{0}")]
    Forbidden(String),
    /// A key is not enrolled.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// A change of security that does not fit what there is.
    #[error("{0}")]
    Security(String),
    /// A role, binding or token that is not valid.
    #[error("{0}")]
    Unfit(String),
    /// No such role, binding, token, issuer or secret.
    #[error("there is no {0}")]
    NoSuchThing(String),
    /// The write would end work, lose machines or pass the stages of a rollout.
    #[error("nothing was written, because {0}")]
    Hazard(String),
    /// The write would replace the files of an image.
    #[error("an image cannot be changed; `kraken image add` creates a new version")]
    ImageChanged(ObjectRef),
    /// Another request has used the same id.
    #[error("the request id was used for a different request")]
    RequestReused,
    /// Another commit of the repository was applied after the client had checked its own.
    #[error("nothing was written, because {author} has just applied commit {commit}")]
    Overtaken {
        /// Who applied it.
        author: String,
        /// That commit.
        commit: String,
    },
}

/// An object that a declaration does not fit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Misfit {
    /// The object.
    pub object: ObjectRef,
    /// The path, or `kind`.
    pub path: String,
    /// What does not fit.
    pub why: String,
}

/// Most objects that a refusal lists.
pub const MISFITS_MAX: usize = 20;

fn misfits(objects: &[Misfit], more: u64) -> String {
    let shown = objects.iter().map(|misfit| {
        let Misfit { object, path, why } = misfit;
        format!("{object}: {path}: {why}")
    });
    let mut shown: Vec<String> = shown.collect();
    if more > 0 {
        shown.push(format!("and {more} more"));
    }
    shown.join("; ")
}

impl Refusal {
    /// The refusal of a value that breaks the shape of a state.
    pub fn shape(object: &ObjectRef, path: &Path, error: &ShapeError) -> Self {
        Self::Invalid { object: object.clone(), path: path.to_string(), why: error.to_string() }
    }
}

fn list(objects: &[ObjectRef]) -> String {
    let shown: Vec<String> = objects.iter().take(8).map(ToString::to_string).collect();
    let more = objects.len().saturating_sub(shown.len());
    match more {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
