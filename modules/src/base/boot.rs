//! What machines boot from the network. Members serve it and see how far they come, in
//! `kraken_http::boot`; the module `power` starts them.

use kraken_engine::model::{
    boot::{
        DISCOVERY_KIND, FETCHED, GATEWAY, IMAGE, PROBLEM, REBOOTED_AT, RECORD_KIND, RELAY, SERVER,
        SPEC, SPEC_INPUTS, STAGE,
    },
    manifest::{Extension, PathSpec, SeenBy, Type},
};

use super::{DRIVER, DRIVERS};

const POWERED: &str = "/physState = POWER_ON";
const REMEDY: &str = "no module boots this machine: set power/driver, or boot it yourself";

fn text(path: &str, doc: &str) -> PathSpec {
    PathSpec::input(path, Type::Text).doc(doc)
}

fn texts(path: &str, doc: &str) -> PathSpec {
    PathSpec::input(path, Type::Texts).doc(doc)
}

fn count(path: &str, doc: &str) -> PathSpec {
    PathSpec::input(path, Type::count()).doc(doc)
}

pub(super) fn nodes() -> Extension {
    let booting = |path, value_type, doc: &str| {
        let path = PathSpec::fact(path, value_type).seen_by(SeenBy::Parent);
        path.known_while("/runState = INIT").doc(doc)
    };
    let stages = Type::enum_of(["ADDRESS", "SCRIPT", "KERNEL", "IMAGE", "AGENT"]);
    let percent = Type::Int { min: 0, max: 100 };
    Extension::new("boot")
        .path(
            PathSpec::input(DRIVER, Type::enum_of(DRIVERS))
                .doc("The power driver. If unset, the power module ignores the machine."),
        )
        .path(
            PathSpec::new(IMAGE, Type::Text)
                .known_while(POWERED)
                .doc("The image that the machine boots and runs.")
                .remedy(REMEDY),
        )
        .path(text("/boot/args/*", "One more argument of its kernel; without a value if empty."))
        .path(text(REBOOTED_AT, "Change it to reboot; `kraken reboot` sets it to the time."))
        .path(text(GATEWAY, "The gateway that DHCP sends it, such as 10.1.0.254."))
        .path(text(RELAY, "The relay from which it fetches its image."))
        .path(
            PathSpec::fact(SPEC, Type::Text)
                .digest_of(&SPEC_INPUTS)
                .known_while(POWERED)
                .doc("The digest of the arguments and the rebootedAt that it was booted with.")
                .remedy(REMEDY),
        )
        .path(booting(STAGE, stages, "Its boot stage."))
        .path(booting(FETCHED, percent, "Download progress of its root file system.").unit("%"))
        .path(booting(PROBLEM, Type::Text, "The error in its boot, if any."))
        .path(PathSpec::fact(SERVER, Type::Text).doc("The boot address of a member or relay."))
}

/// What machines boot, as objects. `kraken_http::api::images` reads them.
pub(super) fn images() -> Extension {
    let files = [
        ("kernel", "the kernel"),
        ("initrd", "the initial RAM file system"),
        ("root", "the root file system, a squashfs, where the image has one"),
    ];
    files.into_iter().fold(Extension::new("images").kind("image"), |extension, (file, what)| {
        let digest = PathSpec::input(&format!("/{file}/sha256"), Type::Text);
        let bytes = PathSpec::input(&format!("/{file}/bytes"), Type::count());
        extension
            .path(digest.doc(&format!("The SHA-256 of {what}.")))
            .path(bytes.unit("bytes").doc(&format!("The size of {what}.")))
    })
}

pub(super) fn records() -> Extension {
    Extension::new("bootrecords")
        .kind(RECORD_KIND)
        .path(text("/token/sha256", "The hash of the last token and the card that got it."))
        .path(count("/token/expiresMs", "Until when it may be used.").unit("ms"))
        .path(text("/token/usedBy", "The hash of the request that used it; empty before."))
        .path(count("/token/unused", "Tokens that were issued since one was used."))
        .path(text("/ran/image", "The image that the machine ran last."))
        .path(texts("/ran/args", "The arguments of its kernel."))
        .path(text("/ran/spec", "Its /boot/spec."))
}

pub(super) fn discoveries() -> Extension {
    Extension::new("discoveries")
        .kind(DISCOVERY_KIND)
        .path(count("/seenMs", "When the machine was last seen, rounded to 12 hours.").unit("ms"))
        .path(text("/ip/ip", "Its address from the pool."))
        .path(text("/ip/subnet", "The mask of its network."))
        .path(text("/inventory/image", "The image whose kernel its scout runs."))
        .path(text("/inventory/serial", "Its serial number."))
        .path(text("/inventory/vendor", "Its vendor."))
        .path(text("/inventory/model", "Its model name."))
        .path(text("/inventory/bmc", "The address of its BMC."))
        .path(text("/inventory/switch", "The switch that it is plugged into, by LLDP."))
        .path(text("/inventory/port", "The port of that switch."))
        .path(text("/inventory/cpu", "The model of its first processor."))
        .path(count("/inventory/cpus", "Processors that are online."))
        .path(count("/inventory/memoryBytes", "The memory that the kernel manages.").unit("bytes"))
        .path(texts("/inventory/disks", "Its disks: name, size in bytes and model."))
        .path(texts("/inventory/cards", "Its network cards: name and MAC address."))
        .path(texts("/inventory/gpus", "Its graphics processors: PCI address, vendor and device."))
}
