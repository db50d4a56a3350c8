//! Who belongs to the cluster and who may do what: the part of Cfg that holds no objects.
//!
//! It is replicated and backed up with the objects, but no list, selector, rollback or leaf reaches
//! it. Keys, certificates and sealed secrets are opaque here; `kraken-identity` makes them.

mod anchors;
mod caller;
mod fingerprint;
mod operation;
mod pin;
mod registry;
mod restored;
mod role;
mod view;
mod views;

pub use self::{
    anchors::{Anchors, Class, FormerCa, Mode},
    caller::{By, Proof},
    fingerprint::Fingerprint,
    operation::{Authority, Enrolment, NewCa, Operation},
    pin::Pin,
    registry::{Denial, Identity, Issuer, NodeKey, Purpose, Secret, Security, Token},
    role::{BUILT_IN, Binding, Role, Rule, Verb},
    view::{Grant, View},
};

/// Most roles; likewise bindings, issuers and secrets.
pub const DEFINITIONS_MAX: usize = 1_000;
/// Most items of each list in a role, a binding or a token.
pub const ITEMS_MAX: usize = 256;
/// Most tokens that have not expired.
pub const TOKENS_MAX: usize = 100_000;
/// Longest life of a token in milliseconds: a year.
pub const TOKEN_MS_MAX: u64 = 366 * 86_400_000;
/// Largest secret in bytes.
pub const SECRET_BYTES_MAX: usize = 64 << 10;
/// Most bytes of all secrets together: one entry of the log seals them anew.
pub const SECRETS_BYTES_MAX: usize = 6 << 20;
