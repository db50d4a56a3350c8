//! The shim becomes the program of a module: with its sockets, within its limits, as its user.

use std::{
    convert::Infallible,
    io::{self, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    path::PathBuf,
    process::ExitCode,
};

use kraken_engine::model::program::ProgramLimits;
use nix::{
    sys::{prctl, signal::Signal},
    unistd::setsid,
};
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{Resource, Rlimit, setrlimit},
};
use serde::{Deserialize, Serialize};

use super::{
    SHIM_FAILED,
    call::Call,
    fresh::{Owner, become_fresh},
};
use crate::runtime::cgroup::Group;

/// The variable that holds a [`Setup`].
pub(crate) const VARIABLE: &str = "KRAKEN_PROGRAM";
/// The first socket, as sd_listen_fds(3) has it.
const FIRST_SOCKET: i32 = 3;

/// What the shim is to become.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) call: Call,
    pub(crate) user: Option<Owner>,
    pub(crate) listens: Vec<String>,
    pub(crate) group: Option<PathBuf>,
    /// Limits that no control group holds.
    pub(crate) rlimits: Option<ProgramLimits>,
}

/// Returns only if it fails.
pub(crate) fn begin(setup: &str) -> ExitCode {
    let Err(error) = become_program(setup);
    drop(writeln!(io::stderr(), "{error}"));
    ExitCode::from(SHIM_FAILED)
}

fn listen(on: &str, number: i32) -> io::Result<OwnedFd> {
    let (protocol, at) = on.split_once('/').unwrap_or_default();
    let everywhere = at.parse().map(|port: u16| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)));
    let address = everywhere.or_else(|_| at.parse()).map_err(io::Error::other)?;
    let socket: OwnedFd = if protocol == "udp" {
        UdpSocket::bind(address)?.into()
    } else {
        TcpListener::bind(address)?.into()
    };
    // All but the standard streams are closed, so each takes the next number.
    if socket.as_raw_fd() != number {
        return Err(io::Error::other("its descriptor is in use"));
    }
    fcntl_setfd(&socket, FdFlags::empty())?;
    Ok(socket)
}

fn become_program(setup: &str) -> Result<Infallible, Box<dyn std::error::Error>> {
    let Setup { call, user, listens, group, rlimits } = serde_json::from_str(setup)?;
    let open = |(on, number): (&String, _)| {
        listen(on, number).map_err(|why| format!("cannot listen on {on}: {why}"))
    };
    let sockets: Vec<OwnedFd> =
        listens.iter().zip(FIRST_SOCKET..).map(open).collect::<Result<_, _>>()?;
    setsid()?;
    if let Some(Err(why)) = group.and_then(Group::at).map(|group| group.enter())
        && rlimits.is_none()
    {
        return Err(format!("cannot enter its control group: {why}").into());
    }
    become_fresh(user.as_ref())?;
    prctl::set_no_new_privs()?;
    // After the change of user, which clears it.
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    let mut command = call.command();
    if !sockets.is_empty() {
        command
            .env("LISTEN_FDS", sockets.len().to_string())
            .env("LISTEN_PID", std::process::id().to_string());
    }
    if let Err(why) = std::fs::metadata(&call.folder) {
        return Err(format!("cannot enter {}: {why}", call.folder.display()).into());
    }
    if let Some(limits) = rlimits {
        // It fails only where a lower limit holds.
        let limit = |resource, most| {
            setrlimit(resource, Rlimit { current: Some(most), maximum: Some(most) }).ok()
        };
        // The kernel counts all processes of a user.
        if user.is_some() {
            limit(Resource::Nproc, limits.processes.into());
        }
        limit(Resource::Data, u64::from(limits.memory_mib) << 20);
    }
    Err(format!("cannot run {}: {}", call.program, command.exec()).into())
}
