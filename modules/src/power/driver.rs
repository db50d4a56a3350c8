//! What speaks to the hardware of one kind: reads its power and gives it orders. A driver decides
//! nothing and remembers nothing of a machine that another member would have to know.

use std::{collections::BTreeMap, fmt, future::ready, path::Path, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kraken_engine::model::id::Name;

use super::{
    command::Command, config::Config, ipmi::Ipmi, measured::Measured, powerman::Powerman,
    qemu::Hypervisor, redfish::Redfish,
};
use crate::base::DRIVERS;

/// A machine as it is reached: what its node's Cfg says below `/power`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Machine {
    /// The node that it is.
    pub(super) node: Name,
    /// Where whoever switches it is reached, as `host:port`; empty where that needs no address.
    pub(super) address: String,
    /// What it is called there; the node's name unless said otherwise.
    pub(super) plug: String,
    /// What proves that we may.
    pub(super) secret: Option<Secret>,
    /// How long to wait for one answer; `None`: the default of the driver.
    pub(super) timeout: Option<Duration>,
}

/// A user and a password, under the name by which Cfg speaks of them.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Secret {
    /// The name, which may be told.
    pub(super) name: String,
    /// The user there.
    pub(super) user: String,
    /// The password, which is told to nobody else.
    pub(super) password: String,
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret")
            .field("name", &self.name)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// The power of a machine, as it was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    /// It has power.
    On,
    /// It has none.
    Off,
    /// It is being switched on.
    PoweringOn,
    /// It is being shut down or switched off.
    PoweringOff,
}

/// What a machine can be told. Whether it was obeyed is read afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Give it power.
    On,
    /// Take its power away at once.
    Off,
    /// Ask its system to end and to switch itself off.
    Shutdown,
    /// Take its power away and give it again.
    Cycle,
    /// Start it anew without taking its power away.
    Reset,
    /// Boot from the network the next time, and only then. What always does, or cannot be told, has
    /// nothing to do and says so by success.
    BootFromNetwork,
    /// Switch the light by which people find it.
    Light(bool),
}

impl Order {
    /// Whether it is harmless to carry it out twice.
    pub(super) fn is_repeatable(self) -> bool {
        !matches!(self, Self::Cycle | Self::Reset)
    }
}

/// Why nothing was read, or an order was not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// There is no conclusive answer. An order may have been carried out.
    #[error("{0}")]
    Silent(String),
    /// The request was not carried out, and may succeed later.
    #[error("{0}")]
    Busy(String),
    /// Who answers does not let us in.
    #[error("{0}")]
    Refused(String),
    /// Who answers cannot do it, or does not speak as expected.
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

/// One way to switch machines. It limits each request by [`Machine::timeout`]. A machine has one
/// reading or order at a time; a future that is dropped leaves nothing behind.
pub(super) trait Driver: Send + Sync {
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

    /// Gives a machine an order. Success says that the order was taken.
    fn order<'a>(
        &'a self,
        machine: &'a Machine,
        order: Order,
    ) -> BoxFuture<'a, Result<(), Failure>>;

    /// Whether machines at one address wait for each other. One that speaks of many at a time sees
    /// to that itself.
    fn takes_turns(&self) -> bool {
        true
    }
}

/// The drivers, by what `/power/driver` calls them.
pub(super) type Drivers = BTreeMap<&'static str, Arc<dyn Driver>>;

/// All drivers. What one has to keep, it keeps in a folder.
pub(super) fn drivers(config: &Config, folder: &Path) -> Drivers {
    let drivers: [Arc<dyn Driver>; 5] = [
        Arc::new(Command::new(config.command.clone())),
        Arc::new(Ipmi::default()),
        Arc::new(Powerman::default()),
        Arc::new(Hypervisor(config.qemu.clone())),
        Arc::new(Redfish::new(folder)),
    ];
    DRIVERS.into_iter().zip(drivers).collect()
}
