//! Turns the way in which a command ended into a failure to report.

use std::io;

use super::{
    observation::Checked,
    record::{End, Failure},
};
use crate::runtime::command::{self, Finished};

/// What became of a run of `apply`.
pub(super) fn ended(run: Result<Finished, command::Error>) -> End {
    match run {
        Ok(finished) => {
            let well = finished.status.success();
            let failure = (!well).then(|| failure_of(&finished, "apply"));
            End { exit_code: finished.status.code(), failure }
        }
        Err(error) => End { exit_code: None, failure: Some(failed(error, "apply")) },
    }
}

/// What is wrong after a good run of `apply`, if anything is.
pub(super) fn still_to_do(checked: Option<&Checked>) -> Option<Failure> {
    match checked {
        None | Some(Checked::Passed) => None,
        Some(Checked::Unclear(failure)) => Some(failure.clone()),
        Some(Checked::Failed(failure)) => {
            let error = format!("apply exited with status 0, but {}", failure.error);
            Some(Failure { error, ..failure.clone() })
        }
    }
}

pub(super) fn failure_of(finished: &Finished, what: &str) -> Failure {
    use std::os::unix::process::ExitStatusExt;
    let error = match (finished.status.code(), finished.status.signal()) {
        (Some(code), _) => format!("{what} exited with status {code}"),
        (None, Some(signal)) => format!("{what} was killed by signal {signal}"),
        (None, None) => format!("{what} exited with an unknown status"),
    };
    Failure::printed(error, &finished.output)
}

pub(super) fn failed(error: command::Error, what: &str) -> Failure {
    match error {
        command::Error::TimedOut { limit, output, .. } => {
            let error = format!("{what} did not exit within {limit:?} and was killed");
            Failure::printed(error, &output)
        }
        error @ command::Error::Start { .. } => Failure::told(format!("{what}: {error}")),
    }
}

pub(super) fn is_missing(error: &command::Error) -> bool {
    match error {
        command::Error::Start { source, .. } => {
            matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
        }
        command::Error::TimedOut { .. } => false,
    }
}
