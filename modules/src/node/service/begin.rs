//! The first moments of a service within its own process: it puts itself on record, goes into the
//! control group and becomes the service.
//!
//! Its standard input is a pipe to the agent: closed by the exec all was well, else it carries the
//! error.

use std::{
    convert::Infallible,
    env,
    fs::File,
    io::{self, Write},
    os::{fd::AsFd, unix::process::CommandExt},
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
};

use nix::{
    sys::stat::{Mode, umask},
    unistd::{getppid, setsid},
};

use super::{
    process::Identity,
    record::{self, Folder, RUN_VARIABLE, Record},
    spawn::SECRET_PREFIX,
};
use crate::{
    node::service,
    runtime::{
        cgroup::Group,
        shim::{SHIM_FAILED, call, fresh, program},
    },
};

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{RUN_VARIABLE} does not name a run; this command is for the agent only")]
    NoRun,
    #[error("the run was cancelled before it started")]
    Superseded,
    #[error("the agent that started the run has exited")]
    Orphaned,
    #[error(transparent)]
    Record(#[from] record::Error),
    #[error("cannot open a session: {0}")]
    Session(#[source] io::Error),
    #[error(transparent)]
    Fresh(#[from] fresh::Error),
    #[error("cannot run {program:?} in {folder:?}: {source}")]
    Exec { program: PathBuf, folder: PathBuf, source: io::Error },
}

/// Becomes the service whose run the environment names. Returns only if that fails.
pub(crate) fn begin() -> ExitCode {
    let gate = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let Err(error) = become_service();
    if let Ok(mut gate) = gate {
        // With nobody left to read it, there is nobody to tell.
        drop(gate.write_all(error.to_string().as_bytes()));
    }
    ExitCode::from(SHIM_FAILED)
}

fn become_service() -> Result<Infallible, Error> {
    let run = PathBuf::from(env::var_os(RUN_VARIABLE).ok_or(Error::NoRun)?);
    let (Some(folder), Some(nonce)) = (run.parent(), run.file_name().and_then(|n| n.to_str()))
    else {
        return Err(Error::NoRun);
    };
    setsid().map_err(|errno| Error::Session(errno.into()))?;
    let record = put_on_record(&Folder::at(folder.to_owned()), nonce)?;
    if let Some(group) = record.cgroup.clone().and_then(Group::at)
        && let Err(error) = group.enter()
    {
        // It is found in other ways then, and the agent sees that it is not in the group.
        tracing::debug!(%error, "outside of the control group");
    }
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    fresh::become_fresh(record.launch.user.as_ref())?;
    let launch = record.launch;
    let secrets = env::vars_os().filter_map(|(variable, text)| {
        Some((variable.to_str()?.strip_prefix(SECRET_PREFIX)?.to_owned(), text))
    });
    let source = Command::new(&launch.program)
        .arg0(&launch.name)
        .args(&launch.args)
        .env_clear()
        .envs(&launch.env)
        .envs(secrets)
        .env(RUN_VARIABLE, &run)
        .current_dir(&launch.folder)
        .stdin(Stdio::null())
        .exec();
    Err(Error::Exec { program: launch.program, folder: launch.folder, source })
}

/// Writes who this is into the record of the run, if it still is the run and its agent still lives.
/// The lock makes it one step with the look of any other agent that would start the service.
fn put_on_record(folder: &Folder, nonce: &str) -> Result<Record, Error> {
    let _lock = folder.lock()?;
    let record = folder.read()?.filter(|record| record.nonce == nonce && record.process.is_none());
    let Some(mut record) = record else { return Err(Error::Superseded) };
    record.process = i32::try_from(std::process::id()).ok().and_then(Identity::of);
    folder.write(&record)?;
    // After the record: from here on whoever starts the service finds this process in it. An agent
    // that ended before may have been followed by one that has not found it.
    if getppid().as_raw() != record.agent_pid {
        return Err(Error::Orphaned);
    }
    Ok(record)
}

/// Becomes what the environment says. Returns only if that fails, or its work is done.
pub fn exec_shim() -> ExitCode {
    fresh::close_inherited();
    if env::var_os(call::VARIABLE).is_some() {
        call::answer()
    } else if let Ok(setup) = env::var(program::VARIABLE) {
        program::begin(&setup)
    } else if let Some(path) = env::var_os(service::LOG_VARIABLE) {
        service::write_log(path.as_ref())
    } else {
        service::begin()
    }
}
