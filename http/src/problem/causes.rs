//! The problems that the errors of other crates are to a client.

use kraken_actors::{quorum::QuorumError, registrar::RegistrarError, state::Stopped};
use kraken_engine::model::command::{Misfit, Refusal};
use kraken_manifest::error::ReadError;
use kraken_types::problem::Fault;

use super::Problem;

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let text = refusal.to_string();
        match refusal {
            Refusal::NoSuchObject(key) => Self::NoSuchObject(key.to_string()),
            Refusal::NoSuchUid(uid) => Self::NoSuchObject(format!("object with uid {uid}")),
            Refusal::Exists(keys) => Self::Exists(keys.iter().map(ToString::to_string).collect()),
            Refusal::Precondition { .. } | Refusal::Overtaken { .. } => {
                Self::PreconditionFailed(text)
            }
            Refusal::Invalid { object, path, why } => {
                let object = Some(object.to_string());
                Self::Invalid(vec![Fault { object, ..Fault::at(path, why) }])
            }
            Refusal::Deleting(key) => Self::Deleting(key.to_string()),
            Refusal::HasGuest { .. } => Self::HasGuest(text),
            Refusal::OwnerCycle(_) | Refusal::Manifest(_) | Refusal::Unfit(_) => {
                Self::Invalid(vec![Fault::new(text)])
            }
            Refusal::Limit { what, limit } if what == "the number of operations" => {
                Self::TooMany { what: "operations".to_owned(), limit }
            }
            Refusal::Limit { .. } => Self::OverLimit(text),
            Refusal::NotFrozen(name) => Self::NotFrozen(name),
            Refusal::StaleTerm { .. } => Self::StaleTerm(text),
            Refusal::Founded => Self::ClusterRefused(text),
            Refusal::InUse { objects, more } => {
                let fault = |misfit: Misfit| {
                    let object = Some(misfit.object.to_string());
                    Fault { object, ..Fault::at(misfit.path, misfit.why) }
                };
                Self::InUse { text, faults: objects.into_iter().map(fault).collect(), more }
            }
            Refusal::Unauthenticated => Self::Unauthenticated(text),
            Refusal::Forbidden(why) => Self::Forbidden(why),
            Refusal::Denied(_) | Refusal::Security(_) => Self::SecurityRefused(text),
            Refusal::NoSuchThing(what) => Self::NoSuchThing(what),
            Refusal::Hazard(_) => Self::InUse { text, faults: Vec::new(), more: 0 },
            Refusal::ImageChanged(image) => {
                Self::Invalid(vec![Fault { object: Some(image.to_string()), ..Fault::new(text) }])
            }
            Refusal::RequestReused => Self::RequestIdReused,
            Refusal::BuiltIn(_) => Self::BuiltIn(text),
            Refusal::NoSuchModule(module) => Self::NoSuchThing(format!("module {module}")),
        }
    }
}

impl From<QuorumError> for Problem {
    fn from(error: QuorumError) -> Self {
        let text = error.to_string();
        match error {
            QuorumError::Unavailable(_) => Self::Unavailable(text),
            QuorumError::Timeout => Self::Timeout(text),
            QuorumError::Overloaded => Self::Overloaded(text),
            QuorumError::TooLarge { limit, .. } => Self::BodyTooLarge { limit },
            QuorumError::BadBackup(why) => Self::BadBackup(why),
            QuorumError::Refused(why) => Self::ClusterRefused(why),
            // Who asked for which revision says so itself.
            QuorumError::Gone { horizon } => Self::Gone { from: 0, oldest: horizon.get() },
        }
    }
}

impl From<Stopped> for Problem {
    fn from(stopped: Stopped) -> Self {
        Self::Unavailable(stopped.to_string())
    }
}

impl From<RegistrarError> for Problem {
    fn from(error: RegistrarError) -> Self {
        match error {
            RegistrarError::Quorum(error) => error.into(),
            RegistrarError::Refused(refusal) => refusal.into(),
            RegistrarError::NoRootKey | RegistrarError::Io(_) => {
                Self::Unavailable(error.to_string())
            }
            RegistrarError::Crypto(error) => error.into(),
        }
    }
}

impl From<kraken_identity::Error> for Problem {
    fn from(error: kraken_identity::Error) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::BadBody(faults) => Self::BadBody(faults),
            ReadError::TooManyDocuments { limit } => {
                Self::TooMany { what: "documents".to_owned(), limit }
            }
            ReadError::BodyTooLarge { limit } => Self::BodyTooLarge { limit },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_of_one_request_suggests_sending_it_in_parts() {
        for (what, expected) in [
            ("the number of labels", "the number of labels is limited to 64; reduce it"),
            ("the number of operations", "operations are limited to 64 in one request; send it"),
        ] {
            let text =
                Problem::from(Refusal::Limit { what: what.to_owned(), limit: 64 }).to_string();
            assert!(text.starts_with(expected), "{text}");
        }
    }
}
