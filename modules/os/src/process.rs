//! Runs a command in its own process group, so that a timeout or a cancellation also ends the
//! processes that the command has started.

use std::{
    io,
    pin::pin,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use tokio::{
    net::unix::pipe::Receiver,
    process::{Child, ChildStdin, Command},
    time::{sleep, timeout},
};

/// The `PATH` of commands that do not inherit one.
pub const PATH_DEFAULT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A running command. Dropping it kills its process group, unless [`Self::wait`] has seen it exit.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command. It is consumed, as it would keep the writing ends of its pipes open.
    pub fn spawn(mut command: Command) -> io::Result<Self> {
        // `kill_on_drop` reaches a command that has left its group.
        command.process_group(0).kill_on_drop(true).spawn().map(Self)
    }

    /// Starts a command whose standard output and standard error go to one pipe.
    pub fn spawn_with_output(mut command: Command) -> io::Result<(Self, Receiver)> {
        let (reader, writer) = io::pipe()?;
        command.stdout(writer.try_clone()?).stderr(writer);
        Ok((Self::spawn(command)?, Receiver::from_owned_fd(reader.into())?))
    }

    /// Starts a shell that terminates the group if this program dies, which closes the shell's
    /// input. Dropping the result kills only the shell.
    ///
    /// A parent-death signal would not reach the processes that the command has started.
    pub fn spawn_watchdog(&self, grace: Duration) -> io::Result<Child> {
        let group = self.0.id().ok_or(io::ErrorKind::NotFound)?.cast_signed();
        let script = format!(
            "trap '' HUP TERM; read -r line; kill -TERM 0; sleep {}; kill -KILL 0",
            grace.as_secs()
        );
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &script]).env_clear().env("PATH", PATH_DEFAULT);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.process_group(group).kill_on_drop(true).spawn()
    }

    /// Takes its standard input, if that is piped.
    pub fn take_input(&mut self) -> Option<ChildStdin> {
        self.0.stdin.take()
    }

    /// Waits until it exits. Returns `None` if it still runs after `limit`.
    pub async fn wait(&mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        timeout(limit, self.0.wait()).await.ok().transpose()
    }

    /// Waits until it exits. After `limit`, kills its group and returns `None`.
    pub async fn finish(mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        self.wait(limit).await
    }

    /// Sends SIGTERM to its group, and SIGKILL after `grace`.
    pub async fn terminate(self, grace: Duration) {
        self.signal(Signal::SIGTERM);
        sleep(grace).await;
    }

    fn signal(&self, signal: Signal) {
        // A child has an id only until it is reaped, so the id cannot belong to another group.
        if let Some(pid) = self.0.id().and_then(|pid| i32::try_from(pid).ok()) {
            killpg(Pid::from_raw(pid), signal).ok();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
    }
}

/// Awaits the end of a command while `transfer` reads or writes its pipes. After that, `transfer`
/// gets at most `drain`, because a daemon that the command has started may keep a pipe open.
pub async fn with_pipes<T>(
    ending: impl Future<Output = T>,
    transfer: impl Future<Output = ()>,
    drain: Duration,
) -> T {
    let (mut ending, mut transfer) = (pin!(ending), pin!(transfer));
    tokio::select! {
        ended = &mut ending => {
            timeout(drain, transfer).await.ok();
            ended
        }
        () = &mut transfer => ending.await,
    }
}
