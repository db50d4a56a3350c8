//! Runs one short command to its end: in a process group of its own, within a time limit, keeping
//! only the end of what it printed. Dropping the future kills the group. By way of the shim it
//! begins as a service does, and not with what the agent was given.

use std::{
    collections::VecDeque,
    env, io,
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use kraken_os::process::{Process, with_pipes};
use tokio::{
    io::AsyncReadExt, net::unix::pipe::Receiver, process::Command, runtime::Handle, time::Instant,
};

use super::{
    mounts::{Mounts, Touched, Unanswered, touch},
    shim::call::Call,
};

/// How many bytes of output are kept: the last ones.
pub(crate) const OUTPUT_BYTES_MAX: usize = 4_096;
/// The most that a command may print as data.
const DATA_BYTES_MAX: u64 = 32 << 20;
/// How long a command may take to begin. What is done on a node waits for it, also where its file
/// system never answers.
const START_MAX: Duration = Duration::from_secs(10);
/// How long output is still read after the command itself has ended: what it left running in the
/// background may hold the pipe for ever.
const DRAIN: Duration = Duration::from_millis(50);

/// A command that has ended.
#[derive(Debug)]
pub(crate) struct Finished {
    /// How it ended.
    pub(crate) status: ExitStatus,
    /// The end of what it printed, of both streams.
    pub(crate) output: String,
}

/// A command did not end as commands should.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// It could not be started.
    #[error("cannot run {program:?}: {source}")]
    Start {
        /// The program.
        program: String,
        /// Why.
        source: io::Error,
    },
    /// It took too long and was killed.
    #[error("{program:?} did not exit within {limit:?} and was killed{}", after_colon(output))]
    TimedOut {
        /// The program.
        program: String,
        /// The limit.
        limit: Duration,
        /// The end of what it printed.
        output: String,
    },
}

/// ": text", or nothing where there is no text.
pub(crate) fn after_colon(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

/// Runs a command to its end, by way of the shim where there is one.
pub(crate) async fn run(
    call: &Call,
    shim: Option<&[String]>,
    limit: Duration,
) -> Result<Finished, Error> {
    let not_started = |source| Error::Start { program: call.program.clone(), source };
    let Some(shim) = shim else { return run_with(call, Stdio::null(), limit).await };
    let (command, letter) = call.through(shim).map_err(not_started)?;
    let finished = finish(command.into(), call, limit).await?;
    match letter.failure() {
        Some(source) => Err(not_started(source)),
        None => Ok(finished),
    }
}

/// Runs a command to its end, without the shim, with a standard input.
pub(crate) async fn run_with(
    call: &Call,
    input: Stdio,
    limit: Duration,
) -> Result<Finished, Error> {
    let mut command = call.command();
    command.stdin(input);
    finish(command.into(), call, limit).await
}

/// The same for a command whose standard output is data, which is returned whole.
pub(crate) async fn capture(
    call: &Call,
    input: std::fs::File,
    limit: Duration,
) -> io::Result<(Finished, Vec<u8>)> {
    let ((errors, errors_end), (data, data_end)) = (io::pipe()?, io::pipe()?);
    let mut command = Command::from(call.command());
    command.stdin(input).stdout(data_end).stderr(errors_end);
    let process = Process::spawn(command).map_err(|source| {
        io::Error::other(Error::Start { program: call.program.clone(), source })
    })?;
    let (mut errors, mut data) = (
        Receiver::from_owned_fd(errors.into())?,
        Receiver::from_owned_fd(data.into())?.take(DATA_BYTES_MAX),
    );
    let (mut tail, mut printed) = (Tail::default(), Vec::new());
    let reading = async {
        drop(tokio::join!(tail.read_all(&mut errors), data.read_to_end(&mut printed)));
    };
    let status =
        with_pipes(process.finish(limit), reading, 10 * DRAIN).await?.ok_or_else(|| {
            io::Error::other(format!("{:?} did not exit within {limit:?}", call.program))
        })?;
    Ok((Finished { status, output: tail.text() }, printed))
}

async fn finish(command: Command, call: &Call, limit: Duration) -> Result<Finished, Error> {
    let program = call.program.clone();
    let deadline = Instant::now() + limit;
    let started = start_aside(command, call.command(), limit.min(START_MAX)).await;
    let (process, mut output) =
        started.map_err(|source| Error::Start { program: program.clone(), source })?;
    let mut tail = Tail::default();
    let ending = process.finish(deadline.saturating_duration_since(Instant::now()));
    match with_pipes(ending, tail.read_all(&mut output), DRAIN).await {
        Ok(Some(status)) => Ok(Finished { status, output: tail.text() }),
        Ok(None) => Err(Error::TimedOut { program, limit, output: tail.text() }),
        Err(source) => Err(Error::Start { program, source }),
    }
}

/// Starts a command on a thread of its own: that ends only when its folder is entered and its
/// program read, for which a file system may not answer.
async fn start_aside(
    command: Command,
    sought: std::process::Command,
    limit: Duration,
) -> io::Result<(Process, Receiver)> {
    let runtime = Handle::current();
    let work = move || {
        reach(&sought).map_err(io::Error::other)?;
        let _within = runtime.enter();
        Process::spawn_with_output(command)
    };
    Mounts::of_process().run(&[], limit, work).await.map_err(io::Error::other)?
}

/// Goes where the kernel will look for a command's program, in its order.
fn reach(command: &std::process::Command) -> Result<(), Unanswered> {
    let folder = command.get_current_dir().unwrap_or(Path::new("/"));
    touch(Touched::Target(folder))?;
    let program = Path::new(command.get_program());
    if program.components().count() > 1 {
        return touch(Touched::Target(&folder.join(program)));
    }
    let own = command.get_envs().find(|(name, _)| *name == "PATH").and_then(|(_, value)| value);
    let search = own.map(ToOwned::to_owned).or_else(|| env::var_os("PATH")).unwrap_or_default();
    for folder in env::split_paths(&search) {
        let path = folder.join(program);
        touch(Touched::Target(&path))?;
        if path.exists() {
            break;
        }
    }
    Ok(())
}

#[derive(Default)]
struct Tail {
    bytes: VecDeque<u8>,
}

impl Tail {
    async fn read_all(&mut self, output: &mut Receiver) {
        let mut buffer = vec![0; 1_024];
        while let Ok(count @ 1..) = output.read(&mut buffer).await {
            self.bytes.extend(&buffer[..count]);
            let excess = self.bytes.len().saturating_sub(OUTPUT_BYTES_MAX);
            self.bytes.drain(..excess);
        }
    }

    fn text(&self) -> String {
        let bytes: Vec<u8> = self.bytes.iter().copied().collect();
        String::from_utf8_lossy(&bytes).trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use nix::{sys::signal::Signal, unistd::Pid};

    use super::*;
    use crate::runtime::{processes, shim};

    const LIMIT: Duration = Duration::from_mins(2);

    fn sh(script: &str) -> Call {
        let env = BTreeMap::from([("PATH".to_owned(), "/usr/bin:/bin".to_owned())]);
        let words = ["sh", "-c", script].map(str::to_owned);
        Call { env, folder: "/".into(), ..Call::new(&words) }
    }

    #[tokio::test]
    async fn status_and_both_streams_come_back() {
        let finished = run(&sh("echo out; echo err >&2; exit 3"), None, LIMIT).await.unwrap();
        assert_eq!(finished.status.code(), Some(3));
        assert_eq!(finished.output, "out\nerr");
    }

    #[tokio::test]
    async fn only_the_end_of_a_long_output_is_kept() {
        let script = "i=0; while [ $i -lt 2000 ]; do echo line $i; i=$((i+1)); done";
        let output = run(&sh(script), None, LIMIT).await.unwrap().output;
        assert!(output.len() <= OUTPUT_BYTES_MAX);
        assert!(output.ends_with("line 1999"));
    }

    #[tokio::test]
    async fn what_takes_too_long_is_killed_with_all_it_started() {
        let folder = tempfile::tempdir().unwrap();
        let pid_file = folder.path().join("pid");
        let script = format!("echo begun; sleep 600 & echo $! > {}; wait", pid_file.display());
        let expire = async {
            while !std::fs::read(&pid_file).is_ok_and(|pid| pid.ends_with(b"\n")) {
                tokio::task::yield_now().await;
            }
            // Lets the output be read.
            tokio::time::sleep(Duration::from_millis(10)).await;
            tokio::time::pause();
            tokio::time::advance(LIMIT).await;
            tokio::time::resume();
        };
        let call = sh(&script);
        let error = tokio::join!(run(&call, None, LIMIT), expire).0.unwrap_err();
        assert!(matches!(&error, Error::TimedOut { output, .. } if output == "begun"), "{error}");
        let pid: i32 = std::fs::read_to_string(pid_file).unwrap().trim().parse().unwrap();
        let gone = || processes::stat(pid).is_none_or(|stat| !stat.runs);
        let deadline = std::time::Instant::now() + LIMIT;
        while !gone() {
            assert!(std::time::Instant::now() < deadline, "{pid} still runs");
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn what_stays_in_the_background_does_not_hold_the_answer() {
        let finished = run(&sh("sleep 600 & echo $!"), None, LIMIT).await.unwrap();
        let pid: i32 = finished.output.parse().unwrap();
        nix::sys::signal::kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    }

    #[tokio::test]
    async fn a_missing_program_is_named_by_whichever_way_it_was_sought() {
        let shim = shim::tests::command();
        for shim in [None, Some(shim.as_slice())] {
            let call = Call { program: "/no/such/program".to_owned(), ..sh("") };
            let error = run(&call, shim, LIMIT).await.unwrap_err();
            let Error::Start { program, source } = &error else { panic!("{error}") };
            assert_eq!(program, "/no/such/program");
            assert_eq!(source.kind(), io::ErrorKind::NotFound);
        }
    }

    #[tokio::test]
    async fn by_way_of_the_shim_a_command_is_as_it_would_be_without_but_for_what_the_agent_has() {
        let program = shim::tests::command();
        let script = "env | sort; pwd; cat; cat /proc/self/oom_score_adj; exit 127";
        let direct = run(&sh(script), None, LIMIT).await.unwrap();
        let through = run(&sh(script), Some(&program), LIMIT).await.unwrap();
        assert_eq!(through.status.code(), Some(127));
        assert_eq!(
            through.output.trim_start_matches(shim::tests::PREAMBLE.trim_start()),
            direct.output
        );
        assert!(!through.output.contains("KRAKEN"), "{}", through.output);
        let large = format!("exit 3 # {}", "x".repeat(100_000));
        assert_eq!(run(&sh(&large), Some(&program), LIMIT).await.unwrap().status.code(), Some(3));
    }
}
