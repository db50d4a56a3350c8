//! The paths and mutations of the module `boot`.

use std::time::Duration;

use kraken_engine::model::{
    boot::{CMDLINE, DRIFT, ENDED, IMAGE},
    manifest::{Context, Extension, From, Manifest, MutationSpec, PathSpec, To, Type},
    resource::SITE_EXTENSION,
};

use crate::base::RUN;

pub(super) const SWITCH: &str = "/boot/switch";
pub(super) const NEXT: &str = "/boot/next";
pub(super) const HOST_KEY: &str = "/boot/sshHostKey";
pub(super) const PREFETCH_TIMEOUT: Duration = Duration::from_mins(30);
const SWITCH_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_secs(10);

const BOND_MODES: [&str; 7] = [
    "active-backup",
    "802.3ad",
    "balance-rr",
    "balance-xor",
    "broadcast",
    "balance-tlb",
    "balance-alb",
];

pub(super) fn manifest() -> Manifest {
    let step = |name| {
        // An outdated agent takes no orders, so its machine is power-cycled instead.
        let step = MutationSpec::new(name).context(Context::Node).excludes("/agentOutdated = true");
        step.requires("/link = UP").requires("/power/driver known").requires("/image known")
    };
    let prefetch = step("Prefetch").changes(NEXT, "NONE", "READY").requires("/runState = SYNC");
    let switch = step("Switch").changes(IMAGE, From::Any, To::Cfg).changes(RUN, "SYNC", "INIT");
    let switch = switch.requires("/boot/next = READY").excludes("/power/hold = BUSY");
    [NEXT, ENDED, DRIFT, HOST_KEY, IMAGE]
        .into_iter()
        .fold(Manifest::new("boot"), Manifest::discovers)
        .doc("Switches images, and configures interfaces and disks at boot.")
        .extension(Extension {
            paths: [settings(), network(), facts()].concat(),
            ..Extension::new(SITE_EXTENSION)
        })
        .extension(Extension { paths: recipe(), ..Extension::new(SITE_EXTENSION).kind("image") })
        .mutation(prefetch.timeout(PREFETCH_TIMEOUT).cancellable())
        .mutation(switch.timeout(SWITCH_TIMEOUT).disruptive())
        .poll(POLL_INTERVAL)
}

fn input(path: &str, of: Type, doc: &str) -> PathSpec {
    PathSpec::input(path, of).doc(doc)
}

fn settings() -> Vec<PathSpec> {
    let disk = |key, of, doc| input(&format!("/boot/disks/*/{key}"), of, doc);
    vec![
        input(CMDLINE, Type::Texts, "Kernel arguments, in order; a name may be repeated."),
        input(SWITCH, Type::enum_of(["auto", "kexec", "power"]), "How images are switched."),
        disk("device", Type::Text, "The whole disk that gets this partition."),
        disk("format", Type::enum_of(["ext4", "xfs", "swap"]), "ext4 by default."),
        disk(
            "sizeMiB",
            Type::Int { min: 16, max: 1 << 40 },
            "Its size; by default the free space.",
        ),
        disk("mount", Type::Text, "Where it is mounted."),
        disk("mode", Type::Text, "The permissions of that directory, as 1777."),
        disk("wipe", Type::Bool, "Whether other data on the disk may be destroyed."),
    ]
}

fn network() -> Vec<PathSpec> {
    let of = |key, of, doc| input(&format!("/ipv4/ifaces/*/{key}"), of, doc);
    let hashes = Type::enum_of(["layer2", "layer2+3", "layer3+4"]);
    vec![
        of("bond/members", Type::Texts, "Makes it a bond of these interfaces."),
        of("bond/mode", Type::enum_of(BOND_MODES), "active-backup by default."),
        of("bond/hashPolicy", hashes, "How traffic is spread over the members."),
        of("vlan/parent", Type::Text, "Makes it a VLAN on this interface."),
        of("vlan/id", Type::Int { min: 1, max: 4_094 }, "The VLAN's id."),
        input("/ipv4/routes/*/to", Type::Text, "A network, as 10.5.0.0/16, or default."),
        input("/ipv4/routes/*/via", Type::Text, "The router for it."),
        input("/ipv4/dns/servers", Type::Texts, "The addresses of name servers."),
        input("/ipv4/dns/search", Type::Texts, "The domains that are searched."),
    ]
}

fn facts() -> Vec<PathSpec> {
    let fact = |path, of, doc| PathSpec::fact(path, of).doc(doc);
    vec![
        fact(
            NEXT,
            Type::enum_of(["NONE", "READY", "UNSUPPORTED"]),
            "Whether the desired image is prefetched.",
        ),
        fact(ENDED, Type::Text, "The boot that the last switch has ended."),
        fact(DRIFT, Type::Texts, "How interfaces and disks differ from the desired state."),
        fact(HOST_KEY, Type::Text, "The machine's public SSH host key."),
    ]
}

/// How an image was made, for `kraken image exec`.
fn recipe() -> Vec<PathSpec> {
    vec![
        input("/recipe/init", Type::Text, "Its --init."),
        input("/recipe/kernel", Type::Text, "The release of its kernel."),
        input("/recipe/pinned", Type::Bool, "Whether --kernel-version chose it."),
        input("/recipe/drivers", Type::Texts, "Its --driver."),
    ]
}
