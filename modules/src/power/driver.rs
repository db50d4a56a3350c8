//! What speaks to the hardware of one kind: reads its power and gives it orders. A driver decides
//! nothing and remembers nothing of a machine that another member would have to know.

use std::{collections::BTreeMap, fmt, future::ready, path::Path, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kraken_engine::model::id::Name;

use super::{
    command::Command, config::Config, ipmi::Ipmi, measured::Measured, powerapi::PowerApi,
    powerman::Powerman, qemu::Hypervisor, redfish::Redfish,
};
use crate::base::DRIVERS;

/// How a machine is reached: the values below `/power` in its node's Cfg.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Machine {
    /// The node's name.
    pub node: Name,
    /// `power/address`, usually the `host:port` of its BMC; empty if it is not set.
    pub address: String,
    /// `power/plug`, its name at that address; the node's name by default.
    pub plug: String,
    /// The credentials that `power/secret` names.
    pub secret: Option<Secret>,
    /// How long to wait for one answer; `None`: the default of the driver.
    pub timeout: Option<Duration>,
}

/// The credentials for a BMC or power switch.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    /// The name of the secret, which may appear in messages.
    pub name: String,
    /// The user name.
    pub user: String,
    /// The password. Keep it out of errors and logs.
    pub password: String,
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret")
            .field("name", &self.name)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// The power state of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// It has power.
    On,
    /// It has no power.
    Off,
    /// It is being switched on.
    PoweringOn,
    /// It is being shut down or switched off.
    PoweringOff,
}

/// A power command. Kraken reads the power state afterwards to confirm its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Power on.
    On,
    /// Cut the power immediately.
    Off,
    /// Ask the operating system to shut down.
    Shutdown,
    /// Cut the power and restore it.
    Cycle,
    /// Restart without cutting the power.
    Reset,
    /// Boot from the network once. Return `Ok` if the hardware has no such setting.
    BootFromNetwork,
    /// Turn the identify LED on or off.
    Light(bool),
}

impl Order {
    /// Whether it is harmless to carry it out twice.
    pub(super) fn is_repeatable(self) -> bool {
        !matches!(self, Self::Cycle | Self::Reset)
    }
}

/// Why a request failed. The variant decides whether Kraken retries it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// There is no conclusive answer. An order may have been carried out.
    #[error("{0}")]
    Silent(String),
    /// The request was not carried out, and may succeed later.
    #[error("{0}")]
    Busy(String),
    /// The credentials were rejected. This is not retried.
    #[error("{0}")]
    Refused(String),
    /// The hardware returned an error or an unexpected response.
    #[error("{0}")]
    Failed(String),
    /// Repeating the request cannot help, usually because the hardware has no such order.
    #[error("{0}")]
    Permanent(String),
}

impl Failure {
    /// Whether the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        !matches!(self, Self::Refused(_) | Self::Permanent(_))
    }

    /// Marks a failure from before `order` was sent, after which even a restart may be retried.
    pub(super) fn before(self, order: Order) -> Self {
        match self {
            Self::Silent(text) | Self::Failed(text) if !order.is_repeatable() => Self::Busy(text),
            other => other,
        }
    }
}

/// Controls the power of one kind of hardware.
///
/// Kraken sends one request at a time for a machine, and handles retries. The driver must limit
/// each request by [`Machine::timeout`], and its futures must be safe to drop.
pub trait Driver: Send + Sync {
    /// Reads whether a machine has power.
    fn read<'a>(&'a self, machine: &'a Machine) -> BoxFuture<'a, Result<Reading, Failure>>;

    /// Reads the sensors of a machine, if it has any. Readings from before a failure are kept.
    fn measure<'a>(
        &'a self,
        _: &'a Machine,
        _: &'a mut Measured,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(ready(Ok(())))
    }

    /// Whether sensors may be read while another exchange runs, so that they delay no order.
    fn measures_concurrently(&self) -> bool {
        true
    }

    /// Sends a command. `Ok` means that it was accepted, not that it has taken effect.
    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Ends open sessions before the module stops.
    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Whether requests for machines at the same address are sent one at a time.
    fn takes_turns(&self) -> bool {
        true
    }
}

/// The drivers, by what `/power/driver` calls them.
pub(crate) type Drivers = BTreeMap<&'static str, Arc<dyn Driver>>;

/// All drivers. What one has to keep, it keeps in a folder.
pub(super) fn drivers(config: &Config, folder: &Path) -> Drivers {
    let drivers: [Arc<dyn Driver>; 6] = [
        Arc::new(Command::new(config.command.clone())),
        Arc::new(Ipmi::default()),
        Arc::new(PowerApi),
        Arc::new(Powerman::default()),
        Arc::new(Hypervisor(config.qemu.clone())),
        Arc::new(Redfish::new(folder)),
    ];
    DRIVERS.into_iter().zip(drivers).collect()
}
