//! The step between the agent and what it starts: the agent's own program, called once more, which
//! makes itself ready and then becomes what it is to be. Its pid stays, so that the agent's child
//! is the service, or the command.
//!
//! It does what must happen in the new process and what safe code cannot do between fork and exec.
//! Four things are begun like that: a [module](program), the process of a
//! service, a short [command](call), and what writes the log of
//! a service.

pub(crate) mod call;
pub(crate) mod fresh;
pub(crate) mod program;
pub(crate) mod runnable;

use std::sync::atomic::{AtomicBool, Ordering};

use kraken_template::isolated::loader_arguments;

/// The first argument with which the agent's program must call `exec_shim` and nothing else.
pub const SHIM_ARGUMENT: &str = "service-exec";
/// What the shim ends with when it could not become what it was to, as shells do.
pub(crate) const SHIM_FAILED: u8 = 127;

static IS_OFFERED: AtomicBool = AtomicBool::new(false);

/// Says that this program calls `exec_shim` for [`SHIM_ARGUMENT`]. Where that was not said the
/// commands of execs are started without it, and keep the limits that the agent itself was given.
pub fn offer_shim() {
    IS_OFFERED.store(true, Ordering::Release);
}

/// The command that calls [`exec_shim`], if it does: this program, as it was when it started.
pub(crate) fn offered() -> Option<Vec<String>> {
    IS_OFFERED.load(Ordering::Acquire).then(own)
}

/// The same, where it is known to.
pub(crate) fn own() -> Vec<String> {
    [vec!["/proc/self/exe".to_owned()], loader_arguments(), vec![SHIM_ARGUMENT.to_owned()]].concat()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::process::ExitCode;

    use super::*;
    use crate::node::service::{self, exec_shim};

    /// What it writes before the shim has begun.
    pub(crate) const PREAMBLE: &str = "\nrunning 1 test\n";

    /// The command that calls the shim in tests: the first one below.
    pub(crate) fn command() -> Vec<String> {
        let program = std::env::current_exe().unwrap();
        let test = "runtime::shim::tests::without_a_task_the_shim_becomes_nothing";
        // With one thread, which is the default on one core, it would say the test's name first.
        let how = ["--exact", test, "--nocapture", "--test-threads=2"];
        std::iter::once(program.to_str().unwrap()).chain(how).map(str::to_owned).collect()
    }

    /// Besides its claim, this test is the shim of the others: they start it with a task.
    #[test]
    fn without_a_task_the_shim_becomes_nothing() {
        let has = |variable: &str| std::env::var_os(variable).is_some();
        let code = exec_shim();
        let failed = format!("{code:?}") == format!("{:?}", ExitCode::from(SHIM_FAILED));
        if has("KRAKEN_RUN")
            || has(program::VARIABLE)
            || has(call::VARIABLE)
            || has(service::LOG_VARIABLE)
        {
            std::process::exit(if failed { SHIM_FAILED.into() } else { 0 });
        }
        assert!(failed, "{code:?}");
    }
}
