//! The process of a program, and all that it starts.

use std::{
    error::Error,
    fs, io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::Path,
    process::Stdio,
    rc::Rc,
    time::Duration,
};

use futures_util::FutureExt as _;
use kraken_engine::model::program::ProgramLimits;
use kraken_os::process::PATH_DEFAULT;
use nix::{
    sys::signal::Signal,
    unistd::{Uid, User},
};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};
use xxhash_rust::xxh3::xxh3_64;

use super::{Launch, archive, connection::Peer, session::Session};
use crate::{
    node::service::{members::Members, process::Identity},
    runtime::{
        cgroup::{Group, Place},
        limits::Limit,
        processes,
        shim::{
            call::Call,
            fresh::Owner,
            program::{Setup, VARIABLE},
        },
    },
};

/// The variable by which its processes are known, also to the next agent.
const MARK: &str = "KRAKEN_MODULE";
/// How often processes are counted where the kernel does not limit them.
const COUNT_EVERY: Duration = Duration::from_secs(1);
/// How long its last words are waited for: what it has started may hold the pipe.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// Rounds of killing, and the pause after each.
const KILLS_MAX: usize = 100;
const KILL_PAUSE: Duration = Duration::from_millis(2);

/// The processes of a program, which are killed when this is dropped.
struct Family(Members);

impl Drop for Family {
    fn drop(&mut self) {
        for _ in 0..KILLS_MAX {
            if self.0.signal(Signal::SIGKILL) == 0 {
                break;
            }
            // It blocks, so that the next release finds their ports and files free.
            std::thread::sleep(KILL_PAUSE);
        }
        self.0.group().inspect(|group| group.remove());
    }
}

impl Family {
    /// Ends when there are too many.
    async fn outgrows(&self, limits: Option<ProgramLimits>) -> String {
        let Some(ProgramLimits { processes, .. }) = limits else {
            return std::future::pending().await;
        };
        loop {
            sleep(COUNT_EVERY).await;
            let grouped = self.0.group().map(|group| group.pids().len()).filter(|count| *count > 0);
            let count = grouped.unwrap_or_else(|| self.0.look().len());
            if count > processes as usize {
                return format!(
                    "it has {count} processes, and program.limits.processes is {processes}"
                );
            }
        }
    }
}

fn owner(name: &str) -> Result<Option<Owner>, Box<dyn Error>> {
    let user = User::from_name(name)?.ok_or_else(|| format!("there is no user {name} here"))?;
    let owner = Owner { name: user.name, uid: user.uid.as_raw(), gid: user.gid.as_raw() };
    Ok((user.uid != Uid::effective()).then_some(owner))
}

/// Gives a folder to another user, the folder itself last. Links are not followed, and a file that
/// has a name elsewhere too stays whose it is.
fn give(path: &Path, to: &Owner) -> io::Result<()> {
    let about = fs::symlink_metadata(path)?;
    if about.uid() == to.uid || !about.is_dir() && about.nlink() > 1 {
        return Ok(());
    }
    if about.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), to))?;
    }
    lchown(path, Some(to.uid), Some(to.gid))
}

fn mark_of(data: &Path) -> String {
    let data = std::path::absolute(data).unwrap_or_default();
    format!("{:016x}", xxh3_64(data.as_os_str().as_encoded_bytes()))
}

/// Kills what the program of a data folder has left under an agent that was killed.
pub(crate) fn sweep(data: &Path) {
    let marker = format!("{MARK}={}", mark_of(data));
    let left = processes::running()
        .filter(|it| processes::has_variable(it.pid, |it| it == marker.as_bytes()));
    for main in left.filter_map(|it| Identity::of(it.pid)) {
        drop(Family(Members::marked(main, marker.clone(), None)));
    }
}

/// Whether a control group holds the limits from now on.
fn hold(group: &Group, place: Option<&Place>, limits: ProgramLimits) -> bool {
    let limit = |controller, file, value| Limit {
        key: "limits",
        controller,
        file,
        none: "max",
        value: Some(value),
    };
    // Microseconds of each 100,000. Users of systemd are often not given this controller.
    drop(group.hold_each([limit("cpu", "cpu.max", u64::from(limits.cpu_percent) * 1_000)], place));
    let memory = limit("memory", "memory.max", u64::from(limits.memory_mib) << 20);
    group.hold_each([memory, limit("pids", "pids.max", limits.processes.into())], place).is_ok()
}

fn call(launch: &Launch, data: &Path, mark: &str) -> io::Result<Call> {
    let (spec, folder) = (&launch.program.spec, std::path::absolute(&launch.folder)?);
    let (mut call, home) = (Call::new(&spec.run), data.to_string_lossy());
    if call.program.contains('/') {
        call.program =
            folder.join(call.program.trim_start_matches("./")).to_string_lossy().into_owned();
    }
    // The working folder may be another.
    for argument in &mut call.args {
        if let Some(file) = argument.strip_prefix("./") {
            *argument = folder.join(file).to_string_lossy().into_owned();
        }
    }
    call.folder = spec.workdir.as_ref().map_or(folder, Into::into);
    // The agent's PATH follows the system's, for an interpreter that is only there.
    let path = std::env::var("PATH")
        .map_or(PATH_DEFAULT.to_owned(), |own| format!("{PATH_DEFAULT}:{own}"));
    let env = [("PATH", path.as_str()), ("HOME", &home), ("LANG", "C.UTF-8"), (MARK, mark)];
    call.env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Ok(call)
}

/// Unpacks a program and starts it.
pub(super) fn start(
    launch: &Launch,
    shim: &[String],
    session: &Rc<Session>,
) -> Result<Peer, String> {
    spawn(launch, shim, session).map_err(|why| why.to_string())
}

fn spawn(launch: &Launch, shim: &[String], session: &Rc<Session>) -> Result<Peer, Box<dyn Error>> {
    let (spec, data) = (&launch.program.spec, &session.kit.data);
    let mark = mark_of(data);
    let (marker, place) = (format!("{MARK}={mark}"), Place::find());
    let user = spec.user.as_deref().map(owner).transpose()?.flatten();
    let group = place
        .as_ref()
        .and_then(|place| place.keep(&format!("module-{}", launch.program.manifest.module), &mark));
    group.as_ref().inspect(|group| group.kill());
    sweep(data);
    archive::unpack(&launch.archive, spec, &launch.folder)
        .map_err(|why| format!("its files cannot be used: {why}"))?;
    if let Some(user @ Owner { name, .. }) = &user {
        for folder in [data, &launch.folder] {
            give(folder, user).map_err(|why| format!("cannot run it as {name}: {why}"))?;
        }
    }
    let is_held = group.as_ref().is_some_and(|group| hold(group, place.as_ref(), spec.limits));
    let (rlimits, listens) = ((!is_held).then_some(spec.limits), spec.listens.clone());
    let path = group.as_ref().map(|group| group.path().to_owned());
    let setup = Setup { call: call(launch, data, &mark)?, user, listens, group: path, rlimits };
    let mut command = Command::from(Call { folder: "/".into(), ..Call::new(shim) }.command());
    command.env(VARIABLE, serde_json::to_string(&setup)?).env(MARK, &mark).kill_on_drop(true);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let main = child
        .id()
        .and_then(|pid| Identity::of(pid.try_into().ok()?))
        .ok_or("its process is gone")?;
    let family = Family(Members::marked(main, marker, group));
    let (input, output) = child.stdin.take().zip(child.stdout.take()).ok_or("it has no pipes")?;
    let ended = ended(child, family, rlimits, session.clone()).boxed_local();
    Ok(Peer { input: Box::pin(input), output: Box::pin(output), ended })
}

async fn ended(
    mut child: Child,
    family: Family,
    counted: Option<ProgramLimits>,
    session: Rc<Session>,
) -> String {
    let (errors, own) = (child.stderr.take(), session.clone());
    let logged = session.spawn(async move { own.log.follow(errors?).await.ok() });
    let status = tokio::select! {
        status = child.wait() => status,
        why = family.outgrows(counted) => return why,
    };
    drop(timeout(LAST_WORDS, logged).await);
    if status.as_ref().is_ok_and(std::process::ExitStatus::success) {
        return "it exited with status 0; a program must keep running until its input is closed, \
            as the SDK's run does"
            .to_owned();
    }
    let status = status.map_or_else(|why| why.to_string(), |status| status.to_string());
    format!("it exited ({status}){}", crate::runtime::command::after_colon(&session.log.last()))
}
