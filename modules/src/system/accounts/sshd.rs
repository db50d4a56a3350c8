//! Finds the files in which sshd looks for a user's keys.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use xxhash_rust::xxh3::xxh3_64;

use super::key_line;
use crate::{runtime::tool, system::config_file};

pub(super) const DEFAULT_FILES: [&str; 2] = [".ssh/authorized_keys", ".ssh/authorized_keys2"];
const FILES: &str = "authorizedkeysfile";
const KEYS: &str = "pubkeyauthentication";
const STRICT: &str = "strictmodes";

/// What sshd does for one user.
#[derive(Clone)]
pub(super) struct Settings {
    /// The files that are the user's alone. The declared keys belong in the first.
    pub(super) files: Vec<PathBuf>,
    /// Whether it ignores a file that others may write to.
    pub(super) is_strict: bool,
    /// Whether it refuses an account with a locked password, as it does without PAM.
    pub(super) checks_lock: bool,
    /// The most that sshd allows the user anywhere.
    pub(super) login: Login,
}

/// Which keys sshd accepts, from none to all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Login {
    /// `PubkeyAuthentication no`.
    Disabled,
    Refused,
    CommandsOnly,
    Allowed,
}

impl Login {
    fn parse(arguments: &[&str]) -> Self {
        match arguments.concat().to_ascii_lowercase().as_str() {
            "no" => Self::Refused,
            "forced-commands-only" => Self::CommandsOnly,
            _ => Self::Allowed,
        }
    }

    /// Why sshd refuses one of these keys, if it does.
    pub(super) fn obstacle<'a>(self, mut keys: impl Iterator<Item = &'a str>) -> Option<String> {
        let why = match self {
            Self::Disabled => {
                return Some("sshd has PubkeyAuthentication no, so it refuses its keys".to_owned());
            }
            Self::Refused => "no, so it refuses its keys",
            Self::CommandsOnly if !keys.all(key_line::may_force_command) => {
                "forced-commands-only, so it refuses its keys without command="
            }
            Self::CommandsOnly | Self::Allowed => return None,
        };
        Some(format!("sshd has PermitRootLogin {why}"))
    }
}

/// For each user: the output of `sshd -T`, and the digest of its inputs.
#[derive(Default)]
pub(super) struct Sshd(RefCell<BTreeMap<String, (u64, String)>>);

/// The keyword of a line in lower case, and its arguments.
fn directive(line: &str) -> Option<(String, Vec<&str>)> {
    let words = line.split([' ', '\t', '=', '"']).filter(|it| !it.is_empty());
    let mut words = words.take_while(|it| !it.starts_with('#'));
    Some((words.next()?.to_ascii_lowercase(), words.collect()))
}

/// The configuration files, in the order in which distributions include them.
fn configuration() -> String {
    let entries = fs::read_dir("/etc/ssh/sshd_config.d").into_iter().flatten().flatten();
    let mut paths: BTreeSet<PathBuf> = entries.map(|it| it.path()).collect();
    paths.retain(|it| it.extension().is_some_and(|it| it == "conf"));
    let all = paths.into_iter().chain(["/etc/ssh/sshd_config".into()]);
    all.flat_map(config_file::text).collect::<Vec<_>>().join("\n")
}

fn is_usual(configuration: &str) -> bool {
    configuration.lines().filter_map(directive).all(|(keyword, arguments)| match &*keyword {
        FILES => arguments == DEFAULT_FILES || arguments == DEFAULT_FILES[..1],
        STRICT | KEYS => arguments == ["yes"],
        "include" => arguments.iter().all(|it| it.contains("sshd_config.d/*.conf")),
        _ => true,
    })
}

/// Whether sshd refuses all keys of a user, from anywhere. `effective` is the output of `sshd -T`.
fn refuses_keys(configuration: &str, effective: &str) -> bool {
    let is_origin = |word: &&str| {
        ["address", "host", "localaddress", "localport", "rdomain"].contains(&&*word.to_lowercase())
    };
    let mut matches = configuration.lines().filter_map(directive).filter(|it| it.0 == "match");
    effective.lines().filter_map(directive).any(|it| it.0 == KEYS && it.1 == ["no"])
        && !matches.any(|it| it.1.iter().any(is_origin))
}

impl Settings {
    /// Reads the lines before the first `Match`. `row` is the user's row of `/etc/passwd`.
    fn parse(text: &str, row: &[String]) -> Self {
        let find = |keyword: &str| {
            let mut global = text.lines().filter_map(directive).take_while(|it| it.0 != "match");
            global.find(|it| it.0 == keyword).map(|it| it.1)
        };
        let is_own = |it: &&str| {
            *it != "none" && !it.starts_with('/')
                || ["%h", "%u", "%U"].iter().any(|t| it.contains(t))
        };
        let expand = |pattern: &str| {
            let path = pattern.replace("%u", &row[0]).replace("%U", &row[2]).replace("%h", &row[5]);
            Path::new(&row[5]).join(path.trim_start_matches("~/"))
        };
        let (patterns, usual) =
            (find(FILES).unwrap_or(DEFAULT_FILES.into()), DEFAULT_FILES.map(expand));
        let mut files: Vec<PathBuf> = patterns.into_iter().filter(is_own).map(expand).collect();
        if files.contains(&usual[0]) {
            files.retain(|it| !usual.contains(it));
            files.splice(..0, usual);
        }
        let checks_lock = !text.is_empty() && find("usepam").is_none_or(|it| it == ["no"]);
        let permits = text.lines().filter_map(directive).filter(|it| it.0 == "permitrootlogin");
        let is_limited = row[2] == "0" && find("permitrootlogin").is_some();
        let login = permits.map(|it| Login::parse(&it.1)).max().filter(|_| is_limited);
        Self {
            files,
            checks_lock,
            login: login.unwrap_or(Login::Allowed),
            is_strict: find(STRICT).is_none_or(|it| it != ["no"]),
        }
    }
}

impl Sshd {
    /// Asks sshd itself if its configuration is unusual, because of `Match` and `Include`.
    pub(super) async fn settings(&self, row: &[String]) -> Settings {
        let (text, name) = (configuration(), &row[0]);
        if is_usual(&text) {
            return Settings::parse(&text, row);
        }
        let groups = config_file::text("/etc/group").unwrap_or_default();
        let digest = xxh3_64([&*text, &groups, &row[3]].concat().as_bytes());
        if self.0.borrow().get(name).is_none_or(|it| it.0 != digest) {
            let connection = format!("user={name},host=localhost,addr=127.0.0.1");
            // If the configuration is invalid, the daemon probably still runs with the last one.
            if let Ok(output) = tool::query(&["sshd", "-T", "-C", &connection]).await {
                self.0.borrow_mut().insert(name.clone(), (digest, output));
            }
        }
        let effective = Settings::parse(self.0.borrow().get(name).map_or(&text, |it| &it.1), row);
        if self.0.borrow().get(name).is_some_and(|it| refuses_keys(&text, &it.1)) {
            return Settings { login: Login::Disabled, ..effective };
        }
        // A `Match` may let root in from other addresses.
        Settings { login: effective.login.max(Settings::parse(&text, row).login), ..effective }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(text: &str) -> Vec<PathBuf> {
        Settings::parse(text, &["ops", "x", "7", "7", "", "/h", ""].map(str::to_owned)).files
    }

    #[test]
    fn only_the_users_own_files_are_listed() {
        let usual = "/h/.ssh/authorized_keys /h/.ssh/authorized_keys2";
        for (text, expected) in [
            ("#AuthorizedKeysFile a\nMatch User b\n AuthorizedKeysFile c", usual),
            ("AuthorizedKeysFile\t/k/%u %h/.ssh/authorized_keys\r\n", &format!("{usual} /k/ops")),
            ("authorizedkeysfile=\"/k/%U\" /k/all # comment", "/k/7"),
            ("AuthorizedKeysFile none", ""),
        ] {
            assert_eq!(files(text), expected.split_whitespace().map(Path::new).collect::<Vec<_>>());
        }
    }

    #[test]
    fn roots_keys_need_a_permit_or_a_command() {
        let root = ["root", "x", "0", "0", "", "/root", ""].map(str::to_owned);
        let (plain, forced) = ("ssh-rsa AAAA command=x", "no-pty,Command=\"a, b\" ssh-rsa AAAA");
        for (text, key, is_refused) in [
            ("PermitRootLogin no", forced, true),
            ("PermitRootLogin forced-commands-only", plain, true),
            ("PermitRootLogin forced-commands-only", forced, false),
            (
                "PermitRootLogin no\nMatch Address ::1\nPermitRootLogin forced-commands-only",
                plain,
                true,
            ),
            ("PermitRootLogin no\nMatch Address ::1\nPermitRootLogin yes", plain, false),
            ("Match Address ::1\nPermitRootLogin no", plain, false),
        ] {
            let obstacle = Settings::parse(text, &root).login.obstacle([key].into_iter());
            assert_eq!(obstacle.is_some(), is_refused, "{text}: {key}");
        }
    }

    proptest::proptest! {
        #[test]
        fn all_paths_are_absolute(text in "AuthorizedKeysFile([ =\"#/~]|%[huU%]|\\PC){0,20}") {
            proptest::prop_assert!(files(&text).iter().all(|it| it.is_absolute()));
        }
    }
}
