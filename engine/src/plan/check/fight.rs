//! Modules that would fight: two that lead one path, which nobody sets, from the same value to
//! different ones. Where Cfg sets the path, Cfg decides which of them is wanted.

use super::{
    Code, Findings, Kind, Severity,
    guards::{exclude, guards},
};
use crate::{
    model::{
        manifest::SetBy,
        mutation::{Mutation, To},
        path::Pattern,
    },
    plan::catalog::overlapping,
};

pub(super) fn check(kind: &Kind<'_>, findings: &mut Findings<'_>) {
    let mutations = &kind.kind.mutations;
    for (place, mutation) in mutations.iter().enumerate() {
        for other in mutations[..place].iter().filter(|o| o.id.module != mutation.id.module) {
            if let Some(path) = contested(kind, mutation, other) {
                let text = format!(
                    "it changes {path} to another value than {} does from the same value, and \
                     users do not set that path: the two modules would undo each other's work; \
                     let one of them require what the other excludes, or make the path settable",
                    other.id
                );
                let at: &[&str] = &["changes", path.as_str()];
                findings.mutation(Severity::Error, Code::Fight, (mutation, at), text);
            }
        }
    }
}

/// The path that both change, where they can start from the same state and lead it apart.
fn contested<'a>(kind: &Kind<'_>, one: &'a Mutation, other: &Mutation) -> Option<&'a Pattern> {
    let apart = |one: &To, other: &To| match (one, other) {
        (To::Value(one), To::Value(other)) => one != other,
        (To::Cfg, _) | (_, To::Cfg) => false,
    };
    let unset = |path: &Pattern| {
        overlapping(&kind.kind.schema, path)
            .any(|rule| rule.set_by == SetBy::Nobody && rule.digest_of.is_empty())
    };
    let changed = one.changes.iter().find(|change| {
        let others = other.changes.iter().filter(|held| held.path == change.path);
        others.into_iter().any(|held| apart(&change.to, &held.to)) && unset(&change.path)
    })?;
    let (ours, theirs) = (guards(one), guards(other));
    let at_once = !ours.iter().any(|guard| theirs.iter().any(|held| exclude(guard, held)));
    at_once.then_some(&changed.path)
}
