//! Finds a kernel with its modules, firmware and module options below a root directory.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use kraken_types::blob::Digest;
use sha2::{Digest as _, Sha256};
use walkdir::WalkDir;

use super::tree::resolve;

const MODULES: [&str; 2] = ["lib/modules", "usr/lib/modules"];
const FIRMWARE: [&str; 2] = ["lib/firmware", "usr/lib/firmware"];
/// A file in a later directory hides one of the same name.
const MODPROBE: [&str; 3] = ["lib/modprobe.d", "usr/lib/modprobe.d", "etc/modprobe.d"];

/// The words that mark a kernel for a special purpose.
const VARIANTS: [&str; 5] = ["debug", "dbg", "rt", "64k", "16k"];

/// The paths below a root that are read here.
pub(super) fn paths() -> Vec<&'static str> {
    [&["boot/vmlinuz-*", "etc/alternatives"][..], &MODULES, &FIRMWARE, &MODPROBE].concat()
}

/// Where a path leads if `root` is the root. An absolute link must not lead to the files of this
/// host.
pub(super) fn locate(root: &Path, path: impl AsRef<Path>) -> Option<PathBuf> {
    let inside = resolve(path.as_ref(), |link| fs::read_link(root.join(link)).ok()).ok()?;
    Some(root.join(inside)).filter(|path| path.exists())
}

/// The names in some directories of a root, with their paths on this host.
fn list(root: &Path, directories: &[&str]) -> BTreeMap<String, PathBuf> {
    let mut all = BTreeMap::new();
    for directory in directories {
        let entries =
            locate(root, directory).into_iter().flat_map(fs::read_dir).flatten().flatten();
        for name in entries.flat_map(|entry| entry.file_name().into_string()) {
            let path = locate(root, format!("{directory}/{name}"));
            all.insert(name, path.unwrap_or_default());
        }
    }
    all
}

/// A part of a release. As in RPM, a number is newer than a word: `553.16.1.el8` follows `553.el8`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Segment {
    Word(String),
    Number(u128),
}

/// Orders releases by version, with the kernels for debugging, real time or large pages first.
fn rank(release: &str) -> (bool, Vec<Segment>) {
    let runs = release.as_bytes().chunk_by(|one, other| {
        one.is_ascii_digit() && other.is_ascii_digit()
            || one.is_ascii_alphabetic() && other.is_ascii_alphabetic()
    });
    let runs = runs.filter(|it| it[0].is_ascii_alphanumeric()).map(String::from_utf8_lossy);
    let segments =
        runs.map(|it| it.parse().map_or_else(|_| Segment::Word(it.into()), Segment::Number));
    // EL 8 numbers its real-time patches, as in `553.rt7.342`.
    let mut words = release.split(['+', '-', '.']).map(|it| it.trim_end_matches(char::is_numeric));
    let is_variant = words.any(|it| VARIANTS.contains(&it));
    (!is_variant, segments.collect())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Kernel {
    pub(super) root: PathBuf,
    pub(super) release: String,
    pub(super) file: PathBuf,
    pub(super) modules: PathBuf,
}

impl Kernel {
    /// All readable kernels below a root. The last is the newest one that is not a variant.
    pub(super) fn all(root: &Path) -> Vec<Self> {
        let kernel = |(release, modules): (String, PathBuf)| {
            let places = [
                format!("boot/vmlinuz-{release}").into(),
                modules.strip_prefix(root).ok()?.join("vmlinuz"),
            ];
            // Some distributions let only root read it.
            let file = places
                .iter()
                .filter_map(|path| locate(root, path))
                .find(|file| File::open(file).is_ok())?;
            Some(Self { root: root.to_owned(), release, file, modules })
        };
        let mut all: Vec<Self> = list(root, &MODULES).into_iter().filter_map(kernel).collect();
        all.sort_by_cached_key(|it| rank(&it.release));
        all
    }

    /// Whether a driver is part of the kernel; `None` if it has no list of those.
    pub(super) fn has_built_in(&self, driver: &str) -> Option<bool> {
        let list = fs::read_to_string(self.modules.join("modules.builtin")).ok()?;
        Some(list.lines().any(|it| it.ends_with(&format!("/{driver}.ko"))))
    }

    /// The content of all files in `modprobe.d`.
    pub(super) fn module_options(&self) -> Vec<u8> {
        let files = list(&self.root, &MODPROBE)
            .into_iter()
            .filter(|(name, _)| Path::new(name).extension() == Some("conf".as_ref()));
        files.flat_map(|(_, path)| fs::read(path)).collect::<Vec<_>>().join(&b'\n')
    }

    /// The path in an initrd and on this host of a firmware file, which may be compressed.
    pub(super) fn firmware(&self, name: &str) -> Option<(String, PathBuf)> {
        let names = ["updates/", ""]
            .into_iter()
            .flat_map(|folder| ["", ".xz", ".zst"].map(|suffix| format!("{folder}{name}{suffix}")));
        names.filter(|name| !name.contains("..")).find_map(|name| {
            let file =
                FIRMWARE.iter().find_map(|top| locate(&self.root, format!("{top}/{name}")))?;
            file.is_file().then(|| (format!("lib/firmware/{name}"), file))
        })
    }

    /// A digest of all that stays loaded when only user space restarts.
    pub(super) fn id(&self, preloaded: &[String]) -> Result<Digest> {
        let mut digest =
            Sha256::new_with_prefix(self.module_options()).chain_update(preloaded.join(","));
        // `weak-updates` links to the modules of other kernels.
        let trees = [MODULES, FIRMWARE]
            .into_iter()
            .filter_map(|places| places.iter().find_map(|it| locate(&self.root, it)));
        for top in trees.chain([self.file.clone()]) {
            for entry in WalkDir::new(&top).sort_by_file_name() {
                let entry = entry?;
                digest.update(entry.path().strip_prefix(&top)?.as_os_str().as_bytes());
                if entry.file_type().is_file() {
                    let content = File::open(entry.path()).and_then(Digest::of);
                    digest.update(
                        content
                            .with_context(|| format!("cannot read {}", entry.path().display()))?
                            .as_str(),
                    );
                } else if let Ok(target) = fs::read_link(entry.path()) {
                    digest.update(target.as_os_str().as_bytes());
                }
            }
        }
        Ok(digest.into())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_update_follows_its_release_and_a_variant_comes_first() {
        for (older, newer) in [
            ("4.18.0-553.el8_10.x86_64", "4.18.0-553.16.1.el8_10.x86_64"),
            ("4.18.0-553.16.1.rt7.357.el8_10.x86_64", "4.18.0-553.el8_10.x86_64"),
            ("5.14.0-503.14.1.el9_5.x86_64+debug", "5.14.0-427.13.1.el9_4.x86_64"),
            ("5.14.0-503.el9.aarch64+64k", "5.14.0-503.el9.aarch64"),
            ("6.1.0-9-amd64", "6.1.0-37-amd64"),
            ("6.1.0-37-rt-amd64", "6.1.0-37-amd64"),
            ("6.12.9+bpo-amd64", "6.12.38+deb13-amd64"),
        ] {
            assert!(super::rank(older) < super::rank(newer), "{older} {newer}");
        }
    }
}
