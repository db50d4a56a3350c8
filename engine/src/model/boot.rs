//! The kinds and paths of machines that boot, which those who serve them and those who switch them
//! both speak of.

use super::{path::Pattern, schema::digest_of, state::State};

/// The kind of the last boot of a node: its token, and what it ran. Named as the node, which owns
/// it.
pub const RECORD_KIND: &str = "bootrecord";
/// The kind of machines that no node describes. Named for the card that asked.
pub const DISCOVERY_KIND: &str = "discovery";

/// The image that a machine boots and runs.
pub const IMAGE: &str = "/image";
/// Below it stand more arguments of its kernel.
pub const ARGS: &str = "/boot/args";
/// The one variable that they may hold.
pub const NODE_VARIABLE: &str = "${node.name}";
/// When it was last asked to boot again.
pub const REBOOTED_AT: &str = "/boot/rebootedAt";
/// The digest of what it was booted with besides its image.
pub const SPEC: &str = "/boot/spec";
/// What that is the digest of.
pub const SPEC_INPUTS: [&str; 3] = ["/boot/args/*", CMDLINE, REBOOTED_AT];
/// Kernel arguments in order. They follow those below [`ARGS`].
pub const CMDLINE: &str = "/boot/cmdline";
/// Identifies the current boot.
pub const BOOT_ID: &str = "/host/bootId";
/// The [`BOOT_ID`] of a system that is shutting down to switch images.
pub const ENDED: &str = "/boot/ended";
/// How the network and the disks differ from the desired state.
pub const DRIFT: &str = "/boot/drift";
/// After an image switch that kept the kernel, this file replaces `/proc/cmdline`.
pub const CMDLINE_FILE: &str = "/run/kraken/cmdline";
/// The same for the kernel's boot id.
pub const BOOT_ID_FILE: &str = "/run/kraken/boot_id";
/// The name under which a node asks for the seed of its own SSH host key.
pub const HOST_KEY_SECRET: &str = "kraken.ssh-host-key";
/// The router that it is told of.
pub const GATEWAY: &str = "/boot/gateway";
/// The relay from which it fetches its image.
pub const RELAY: &str = "/boot/relay";
/// Where a member or a relay serves machines.
pub const SERVER: &str = "/boot/server";
/// How far a boot is.
pub const STAGE: &str = "/boot/stage";
/// How much a machine has of its root file system, in percent.
pub const FETCHED: &str = "/boot/fetched";
/// What has gone wrong in a boot.
pub const PROBLEM: &str = "/boot/problem";

/// The value of [`SPEC`] that a Cfg asks for.
pub fn spec(cfg: &State) -> String {
    let inputs: Vec<Pattern> = SPEC_INPUTS.into_iter().flat_map(Pattern::new).collect();
    digest_of(cfg, &inputs, &Vec::new()).as_str().unwrap_or_default().to_owned()
}

/// Checks the value of a kernel's argument, which becomes one word in the script of a loader.
pub fn check_argument(value: &str) -> Result<(), String> {
    if value.contains(|c: char| c.is_whitespace() || c.is_control() || c == '"') {
        return Err("a kernel argument cannot contain spaces or quotes".to_owned());
    }
    if value.replace(NODE_VARIABLE, "n").contains("${") {
        return Err(format!("unknown variable; the only one is {NODE_VARIABLE}"));
    }
    Ok(())
}

/// Checks one item of [`CMDLINE`].
pub fn check_word(word: &str) -> Result<(), String> {
    check_argument(word)?;
    // iPXE would read anything else as an option, an operator, a comment or a continued line.
    if !word.starts_with(|c: char| c.is_ascii_alphanumeric()) || word.ends_with('\\') {
        return Err(format!("{word:?} is not a kernel argument; write NAME or NAME=VALUE"));
    }
    if word.starts_with("kraken.") {
        return Err(format!("{word} is set by Kraken; remove it"));
    }
    Ok(())
}
