//! Finds the lines of declared drop-ins that have no effect, such as those with a misspelt name,
//! value or command.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::Duration,
};

use kraken_actors::module::resource::Result;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    drop_in::{Program, programs, words},
    systemd::Unit,
};
use crate::runtime::{shim::runnable, tool};

/// How the warning begins that does not count: such a sequence is passed on as written.
const HARMLESS: &str = "Ignoring unknown escape sequences";
/// How the settings begin that a scope has and a slice has not.
const SCOPE_ONLY: [&str; 8] = [
    "Kill",
    "SendSIG",
    "RestartKillSignal",
    "FinalKillSignal",
    "WatchdogSignal",
    "OOMPolicy",
    "Runtime",
    "TimeoutStopSec",
];
/// Where systemd finds a program that is given by name.
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The properties with which a unit's commands see other files than the agent does.
const OWN_FILES: &str = "--property=RootDirectory,RootImage,BindPaths,BindReadOnlyPaths,\
    MountImages,ExtensionImages,ExtensionDirectories,ExecSearchPath";
/// A line before the drop-in that systemd always warns about. The warning shows that it has read
/// the file, which the exit status does not.
const PROBE: &str = "Probe=\n";
/// Each also exists with `-locked`.
const SECURE_BITS: [&str; 4] = ["keep-caps", "no-setuid-fixup", "noroot", "no-cap-ambient-raise"];
const TIMEOUT: Duration = Duration::from_secs(30);
/// Most drop-ins that are remembered as sound.
const SOUND_MAX: usize = 4_096;

/// The digests of the drop-ins that systemd has read without a complaint.
#[derive(Default)]
pub(super) struct Directives(RefCell<BTreeSet<u128>>);

/// The first line of a drop-in that the output of `systemd-analyze verify` reports as unusable.
/// It is an error if the output has no warning about the probe.
fn complaint(output: &str, file: &str) -> Result<Option<String>> {
    let mut warnings = output.lines().filter_map(|line| {
        let (number, text) = line.split_once(file)?.1.strip_prefix(':')?.split_once(' ')?;
        Some((number.trim_end_matches([':', ']']).parse::<usize>().ok()?.checked_sub(1)?, text))
    });
    if !warnings.any(|it| it.0 == 0) {
        return Err(output.lines().next_back().unwrap_or("systemd-analyze printed nothing").into());
    }
    let is_ignored = |text: &str| {
        ["ignor", "invalid section"].iter().any(|it| text.to_lowercase().contains(it))
            && !text.starts_with(HARMLESS)
    };
    let warnings: Vec<_> = warnings.collect();
    // systemd stops reading at a fatal line.
    let name = file.rsplit('/').next().unwrap_or(file);
    let is_fatal =
        |it: &str| it.starts_with(&format!("{name}: Unit configuration has fatal error"));
    let fatal = warnings.last().filter(|_| output.lines().any(is_fatal));
    let found = warnings.iter().find(|it| is_ignored(it.1)).or(fatal);
    Ok(found.map(|(number, text)| format!("line {number}: {text}")))
}

/// The output and the errors of `systemd-analyze`. Only a tool's standard output is read whole.
async fn analyze(arguments: impl IntoIterator<Item = &str>) -> Result<String> {
    let shell = ["sh", "-c", r#"exec systemd-analyze "$@" 2>&1"#, "sh"];
    Ok(tool::output(&shell.into_iter().chain(arguments).collect::<Vec<_>>(), TIMEOUT).await?)
}

/// An unknown capability or secure bit, which systemd skips without a warning.
async fn unknown_word(text: &str) -> Result<Option<String>> {
    let is_bit = |it: &String| SECURE_BITS.contains(&it.strip_suffix("-locked").unwrap_or(it));
    if let Some(word) = words(text, &["SecureBits"]).into_iter().find(|it| !is_bit(it)) {
        return Ok(Some(format!("{word} is not a secure bit")));
    }
    let names = words(text, &["CapabilityBoundingSet", "AmbientCapabilities"]);
    if names.is_empty() {
        return Ok(None);
    }
    let output =
        analyze(["capability", "--"].into_iter().chain(names.iter().map(|it| &**it))).await?;
    Ok(output.lines().find(|it| it.ends_with("not known.")).map(str::to_owned))
}

/// Why a command of a unit's drop-ins cannot run, if one cannot. A program in a temporary folder
/// may be made by an earlier command.
async fn unrunnable(unit: &str, text: &str) -> Result<Option<String>> {
    let show = async |properties| {
        tool::query(&["systemctl", "show", "--value", properties, "--", unit]).await
    };
    for Program(name, is_privileged) in programs(text) {
        if ["/run/", "/var/run/", "/tmp/", "/var/tmp/"].iter().any(|it| name.starts_with(it)) {
            continue;
        }
        let why = match runnable::locate(&name, SEARCH_PATH) {
            Err(why) => why.to_string(),
            Ok(path) if !is_privileged && is_for_root(&path) => {
                let user = show("--property=User").await?;
                let is_root = matches!(user.trim(), "" | "root" | "0");
                // `systemctl show` does not have this deprecated setting.
                let files =
                    tool::query(&["systemctl", "cat", "--", unit]).await.unwrap_or_default();
                if is_root
                    || !words(&[&*files, text].join("\n"), &["PermissionsStartOnly"]).is_empty()
                {
                    continue;
                }
                format!("{} may not execute {name}", user.trim())
            }
            Ok(_) => continue,
        };
        return Ok(show(OWN_FILES).await?.trim().is_empty().then_some(why));
    }
    Ok(None)
}

/// Whether only root may execute a program, or enter one of its directories.
fn is_for_root(program: &Path) -> bool {
    program.ancestors().flat_map(Path::metadata).any(|it| it.uid() == 0 && it.mode() & 0o011 == 0)
}

/// systemd reads no unit file for a scope. A service has all of its settings, and a slice has no
/// others.
async fn verify(unit: &str, text: &str) -> Result<Option<String>> {
    let Some(name) = unit.strip_suffix(".scope") else { return verify_as(unit, text).await };
    let is_shared = |line: &&str| !SCOPE_ONLY.iter().any(|it| line.trim_start().starts_with(it));
    let shared: Vec<&str> =
        text.lines().map(|it| Some(it).filter(is_shared).unwrap_or("#")).collect();
    match verify_as(&format!("{name}.service"), &text.replace("[Scope]", "[Service]")).await? {
        None => verify_as("scope.slice", &shared.join("\n").replace("[Scope]", "[Slice]")).await,
        found => Ok(found),
    }
    .map(|found| found.map(|it| it.replace("[Service]", "[Scope]").replace("[Slice]", "[Scope]")))
}

/// Has systemd read a drop-in as if it were the file of a unit.
async fn verify_as(unit: &str, text: &str) -> Result<Option<String>> {
    let folder = tempfile::tempdir()?;
    // After a colon, `verify` expects an alias.
    let file = folder.path().join(unit.replace(':', "_")).display().to_string();
    kraken_os::private::write(&file, [PROBE, text].concat())?;
    match complaint(&analyze(["verify", "--man=no", &file]).await?, &file)? {
        None => unknown_word(text).await,
        found => Ok(found),
    }
}

/// Says why systemd refuses a unit with its drop-ins, if it does.
pub(super) async fn refusal(unit: &Unit) -> Option<String> {
    let id = matches!(unit.get("LoadState"), "bad-setting" | "error").then_some(unit.get("Id"))?;
    let output = Box::pin(analyze(["verify", "--man=no", "--", id])).await.unwrap_or_default();
    let why =
        output.lines().find_map(|it| it.strip_prefix(id).filter(|it| it.ends_with("Refusing.")));
    Some(format!("systemd cannot load it with its drop-ins{}", why.unwrap_or_default()))
}

impl Directives {
    /// Says so if a line of a unit's drop-ins has no effect, or if that cannot be checked.
    pub(super) async fn drift(
        &self,
        unit: &str,
        declared: &BTreeMap<String, String>,
    ) -> Option<String> {
        // A later one may clear the commands of an earlier one.
        let all: Vec<&str> = declared.values().map(String::as_str).collect();
        match Box::pin(unrunnable(unit, &all.join("\n"))).await {
            Ok(None) => {}
            Ok(Some(why)) => return Some(format!("a command of its drop-ins cannot run: {why}")),
            Err(why) => return Some(format!("its drop-ins cannot be verified: {why}")),
        }
        for (name, text) in declared {
            let digest = xxh3_128([unit, "\n", text].concat().as_bytes());
            if self.0.borrow().contains(&digest) {
                continue;
            }
            match Box::pin(verify(unit, text)).await {
                Ok(None) => {}
                Ok(Some(why)) => {
                    return Some(format!("systemd ignores the drop-in {name} in part; {why}"));
                }
                Err(why) => return Some(format!("the drop-in {name} cannot be verified: {why}")),
            }
            let mut sound = self.0.borrow_mut();
            if sound.len() >= SOUND_MAX {
                sound.clear();
            }
            sound.insert(digest);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_of_the_file_that_has_no_effect_is_a_complaint() {
        for (output, is_ignored) in [
            ("/a:2: Failed to parse service restart specifier, ignoring: allways", true),
            ("/a:2: Unknown section 'Servce'. Ignoring.", true),
            ("/a:1: Special user nobody configured\n/a:2: Invalid section header '[Unit'", true),
            ("/a:2: Failed to parse capability in bounding/ambient set, ignoring: CAP_X", true),
            ("/a:2: Unknown system call group, ignoring: @mont", true),
            ("/a:2: Failed to parse boolean value, ignoring: system call", true),
            ("[/a:2] Unknown lvalue 'Nise' in section 'Service', ignoring", true),
            ("/a:2: Path is not absolute: srv\na: Unit configuration has fatal error", true),
            ("/a:2: Unit uses MemoryLimit=\nb: Unit configuration has fatal error", false),
            ("/a:2: Unit uses MemoryLimit=; please use MemoryMax= instead.", false),
            ("/a:2: Failed to parse system call, ignoring: mont", true),
            ("/a:2: Ignoring unknown escape sequences: \"a\\d\"", false),
            ("/a.d/b.conf:2: Unknown key 'Nise' in section [Service], ignoring.", false),
            ("a: Service has no ExecStart=, ExecStop=, or SuccessAction=. Refusing.", false),
        ] {
            let probe = "/a:1: Assignment outside of section. Ignoring.\n";
            let shifted = output.replace(":2", ":3").replace(":1", ":2");
            let found = complaint(&[probe, &shifted].concat(), "/a").unwrap();
            assert_eq!(found.is_some_and(|it| it.starts_with("line 2: ")), is_ignored, "{output}");
        }
    }

    #[test]
    fn a_file_that_systemd_did_not_read_is_not_sound() {
        for output in ["", "Failed to initialize manager: No space left on device"] {
            assert!(complaint(output, "/a").is_err(), "{output}");
        }
    }
}
