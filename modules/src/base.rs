//! What every node has, whatever modules run on it: the extensions `node`, `machine` and `ipv4`. A
//! manifest without an actor: the agents themselves see whether a node is attached, the module
//! `host` sees what its system is.
//!
//! | path | values | seen by | meaning |
//! |---|---|---|---|
//! | `/link` | UP, DOWN | the parent | whether the node's agent is attached |
//! | `/arch` | text | the node | the machine's architecture, as `x86_64` |
//! | `/platform` | text | the node | its operating system, as `debian 12` |
//! | `/busy` | FREE, BUSY | the node | whether work that is not ours occupies it |
//!
//! Its machine, which nothing here sees or changes. These are goals all the same: where no module
//! changes them, a node that is asked for one is stuck and says so. A module that does discovers
//! them and declares mutations of them; `sim` shows how.
//!
//! | path | values | seen by | meaning |
//! |---|---|---|---|
//! | `/physState` | POWER_OFF, POWER_ON, POWER_CYCLE, PHYS_HANG, PHYS_ERROR | parent | its power |
//! | `/runState` | INIT, SYNC, ERROR; known while POWER_ON | parent | how far its system is |
//! | `/drainState` | ACTIVE, DRAINED | node | whether it takes work |
//!
//! `/power/driver` says how the machine is switched, by which it is the module `power`'s.
//!
//! What it boots, where it boots from the network, is in `base/boot.rs`.
//!
//! What is asked of its addresses, and nobody sees: inputs of the module `boot` and of DHCP.
//!
//! | path | values | meaning |
//! |---|---|---|
//! | `/ipv4/ifaces/<name>/eth/iface` | text | what the machine itself calls the interface |
//! | `/ipv4/ifaces/<name>/eth/mac` | text | its address of Ethernet, as `aa:bb:cc:00:11:22` |
//! | `/ipv4/ifaces/<name>/eth/mtu` | bytes | the largest packet |
//! | `/ipv4/ifaces/<name>/eth/control` | bool | whether agents speak over it |
//! | `/ipv4/ifaces/<name>/ip/ip` | text | its address, as `10.0.0.1` |
//! | `/ipv4/ifaces/<name>/ip/subnet` | text | the mask of its network, as `255.255.0.0` |

mod boot;

use kraken_engine::model::{
    boot::{FETCHED, PROBLEM, SERVER, STAGE},
    link::{LINK_PATH, OUTDATED_PATH},
    manifest::{Extension, Manifest, PathSpec, SeenBy, Type},
};

/// The power of a node's machine.
pub(crate) const PHYS: &str = "/physState";
/// How the machine is switched; asked for, never seen.
pub(crate) const DRIVER: &str = "/power/driver";
/// How far the machine's system is.
pub(crate) const RUN: &str = "/runState";
/// Whether the node takes work.
pub(crate) const DRAIN: &str = "/drainState";

/// The paths of an image that name its files.
pub(crate) const DIGESTS: [&str; 3] = ["/kernel/sha256", "/initrd/sha256", "/root/sha256"];

/// The manifest of the base extensions.
pub fn base() -> Manifest {
    let extension = Extension::new("node")
        .path(
            PathSpec::fact(LINK_PATH, Type::enum_of(["UP", "DOWN"]))
                .seen_by(SeenBy::Parent)
                .doc("Whether the node's agent is attached."),
        )
        .path(
            PathSpec::fact(OUTDATED_PATH, Type::Bool)
                .seen_by(SeenBy::Parent)
                .doc("Set while its agent is too old to get changes."),
        )
        .path(PathSpec::fact("/arch", Type::Text).doc("The architecture of the machine."))
        .path(PathSpec::fact("/platform", Type::Text).doc("The operating system of the machine."))
        .path(
            PathSpec::fact("/busy", Type::enum_of(["FREE", "BUSY"]))
                .doc("Whether work from outside Kraken occupies the node."),
        );
    Manifest::new("node")
        .doc("The paths that every node has, whichever modules run on it.")
        .extension(extension)
        .extension(machine())
        .extension(boot::nodes())
        .extension(ipv4())
        .extension(boot::images())
        .extension(boot::records())
        .extension(boot::discoveries())
        .discovers(LINK_PATH)
        .discovers(OUTDATED_PATH)
        .discovers(PHYS)
        .discovers(RUN)
        .discovers(DRAIN)
        .discovers(STAGE)
        .discovers(FETCHED)
        .discovers(PROBLEM)
        .discovers(SERVER)
}

fn machine() -> Extension {
    let phys = ["POWER_OFF", "POWER_ON", "POWER_CYCLE", "PHYS_HANG", "PHYS_ERROR"];
    let remedy = |does: &str, do_this: &str| {
        format!("no module {does}: {do_this}, or [modules.sim] to simulate it")
    };
    Extension::new("machine")
        .path(
            PathSpec::new(PHYS, Type::enum_of(phys))
                .seen_by(SeenBy::Parent)
                .doc("The machine's power.")
                .remedy(&remedy("switches this machine", "set power/driver")),
        )
        .path(
            PathSpec::new(RUN, Type::enum_of(["INIT", "SYNC", "ERROR"]))
                .seen_by(SeenBy::Parent)
                .known_while("/physState = POWER_ON")
                .doc("The run state of the operating system.")
                .remedy(&remedy("boots this machine", "set power/driver")),
        )
        .path(
            PathSpec::new(DRAIN, Type::enum_of(["ACTIVE", "DRAINED"]))
                .doc("Whether the node accepts work.")
                .remedy(&remedy("drains this node", "load one that does")),
        )
}

fn ipv4() -> Extension {
    let of = |field: &str, value_type, doc: &str| {
        PathSpec::input(&format!("/ipv4/ifaces/*/{field}"), value_type).doc(doc)
    };
    let mtu = Type::Int { min: 0, max: u32::MAX.into() };
    Extension::new("ipv4")
        .path(of("eth/iface", Type::Text, "The interface's name on the machine."))
        .path(of("eth/mac", Type::Text, "Its MAC address, as aa:bb:cc:00:11:22."))
        .path(of("eth/mtu", mtu, "The MTU.").unit("bytes"))
        .path(of("eth/control", Type::Bool, "Whether agents communicate over it."))
        .path(of("ip/ip", Type::Text, "Its address, as 10.0.0.1."))
        .path(of("ip/subnet", Type::Text, "The mask of its network, as 255.255.0.0."))
}

/// The names of all drivers.
pub(crate) const DRIVERS: [&str; 6] =
    ["command", "ipmi", "powerapi", "powerman", "qemu", "redfish"];

pub(crate) const TEMPERATURES: &str = "/bmc/temperatures/";
