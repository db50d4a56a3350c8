//! Creates scratch and swap partitions with systemd-repart(8), and activates them.
//!
//! Each partition has a GPT type that is derived from its name. So repart never mistakes one for
//! another, and a disk that Kraken has partitioned is recognised at the next boot.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_engine::model::{state::State, value::Value};
use xxhash_rust::xxh3::xxh3_64;

use super::network::keys;
use crate::runtime::tool;

/// How the types of our partitions begin.
const TYPE_PREFIX: &str = "6b72616b-656e-4000-8000-";
/// Has the definitions for repart, and a link to the device of each partition.
const RUNTIME: &str = "/run/kraken-disks";
/// How much of each end of a blank disk must be zeros.
const BLANK_BYTES: usize = 1 << 20;
const TOOL_TIMEOUT: Duration = Duration::from_mins(5);

struct Partition<'a> {
    name: &'a str,
    cfg: &'a State,
}

impl<'a> Partition<'a> {
    fn all(cfg: &'a State) -> impl Iterator<Item = Self> {
        keys(cfg, "/boot/disks/").into_iter().map(move |name| Self { name, cfg })
    }

    fn value(&self, key: &str) -> Option<&'a Value> {
        self.cfg.get(&format!("/boot/disks/{}/{key}", self.name))
    }

    fn required(&self, key: &str) -> Result<&'a str, String> {
        self.value(key)
            .and_then(Value::as_str)
            .ok_or_else(|| format!("set boot/disks/{}/{key}", self.name))
    }

    fn format(&self) -> &'a str {
        self.required("format").unwrap_or("ext4")
    }

    fn mount_point(&self) -> Option<&'a Path> {
        self.required("mount").ok().filter(|_| self.format() != "swap").map(Path::new)
    }

    fn type_id(&self) -> String {
        format!("{TYPE_PREFIX}{:012x}", xxh3_64(self.name.as_bytes()) >> 16)
    }

    fn link(&self) -> String {
        format!("{RUNTIME}/{}.device", self.name)
    }

    fn difference(&self) -> String {
        format!("the disk {} is not in use", self.name)
    }

    fn disk(&self) -> Result<PathBuf, String> {
        if self.format() != "swap" {
            self.required("mount")?;
        }
        let device = self.required("device")?;
        fs::canonicalize(device).map_err(|error| format!("{device}: {error}"))
    }

    /// Its file of repart.d(5).
    fn definition(&self) -> String {
        let size =
            self.value("sizeMiB").map(|mib| format!("SizeMinBytes={mib}M\nSizeMaxBytes={mib}M\n"));
        format!(
            "[Partition]\nType={}\nLabel={:.12}\nFormat={}\n{}",
            self.type_id(),
            self.name,
            self.format(),
            size.unwrap_or_default()
        )
    }

    fn is_active(&self) -> bool {
        let Ok(device) = fs::read_link(self.link()) else { return false };
        let (table, start) = match self.format() {
            "swap" => ("/proc/swaps", format!("{} ", device.display())),
            format => {
                let place = fs::canonicalize(self.required("mount").unwrap_or_default())
                    .unwrap_or_default();
                ("/proc/mounts", format!("{} {} {format} ", device.display(), place.display()))
            }
        };
        fs::read_to_string(table)
            .is_ok_and(|table| table.lines().any(|line| line.starts_with(&start)))
    }

    async fn activate(&self, disk: &str) -> Result<(), String> {
        let table = table(disk).await?;
        let (number, _) = table
            .iter()
            .find(|it| it.1 == self.type_id())
            .ok_or("its partition was not created")?;
        let separator = if disk.ends_with(|c: char| c.is_ascii_digit()) { "p" } else { "" };
        let device = format!("{disk}{separator}{number}");
        std::os::unix::fs::symlink(&device, self.link()).map_err(|error| error.to_string())?;
        if self.format() == "swap" {
            return tool::run(&["swapon", &device]).await;
        }
        let place = self.required("mount")?;
        tool::run(&[
            "mount",
            "-t",
            self.format(),
            "-o",
            "nosuid,nodev,X-mount.mkdir",
            &device,
            place,
        ])
        .await?;
        match self.required("mode") {
            Ok(mode) => tool::run(&["chmod", mode, place]).await,
            Err(_) => Ok(()),
        }
    }
}

/// Where the declared disks are mounted.
pub(crate) fn mount_points(cfg: &State) -> Vec<&Path> {
    Partition::all(cfg).filter_map(|it| it.mount_point()).collect()
}

pub(super) fn drift(cfg: &State) -> Vec<String> {
    Partition::all(cfg).filter(|it| !it.is_active()).map(|it| it.difference()).collect()
}

/// Creates and activates all partitions. Returns the errors, by difference.
pub(super) async fn apply(cfg: &State) -> BTreeMap<String, String> {
    let (mut errors, mut disks) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for partition in Partition::all(cfg) {
        match partition.disk() {
            Ok(disk) => disks.entry(disk.display().to_string()).or_default().push(partition),
            Err(why) => errors.extend([(partition.difference(), why)]),
        }
    }
    let mut created = BTreeMap::new();
    for (disk, partitions) in &disks {
        let result = create(disk, partitions).await;
        created.extend(partitions.iter().map(|it| (it.name, (disk, result.clone()))));
    }
    for (partition, rival) in mount_order(cfg) {
        let Some((disk, created)) = created.remove(partition.name) else { continue };
        // Existing partitions are used even if a new one does not fit.
        let result = match rival {
            Some(other) => Err(format!("the disk {other} has the same mount point")),
            None => partition.activate(disk).await.map_err(|why| created.err().unwrap_or(why)),
        };
        errors.extend(result.err().map(|why| (partition.difference(), why)));
    }
    errors
}

/// All partitions, each after those whose mount points lie above its own, and with the name of an
/// earlier one that it would hide.
fn mount_order(cfg: &State) -> Vec<(Partition<'_>, Option<&str>)> {
    let mut all: Vec<_> = Partition::all(cfg).map(|it| (it, None)).collect();
    all.sort_by_key(|it| it.0.mount_point());
    for index in 1..all.len() {
        let (earlier, point) = (&all[index - 1].0, all[index].0.mount_point());
        all[index].1 = (point.is_some() && point == earlier.mount_point()).then_some(earlier.name);
    }
    all
}

/// The number and the type of each partition of a disk.
async fn table(disk: &str) -> Result<Vec<(String, String)>, String> {
    let table = tool::query_within(
        &["partx", "--raw", "--noheadings", "--output=NR,TYPE", disk],
        TOOL_TIMEOUT,
    )
    .await?;
    Ok(table
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(number, id)| (number.into(), id.into()))
        .collect())
}

/// Whether both ends of a disk are zeros. Fails if the disk is in use.
fn has_blank_ends(disk: &str) -> io::Result<bool> {
    let mut file =
        File::options().read(true).custom_flags(nix::fcntl::OFlag::O_EXCL.bits()).open(disk)?;
    let (size, mut bytes, zeros) =
        (file.seek(SeekFrom::End(0))?, vec![0; BLANK_BYTES], vec![0; BLANK_BYTES]);
    for offset in [0, size.saturating_sub(BLANK_BYTES as u64)] {
        file.read_exact_at(&mut bytes, offset)?;
        if bytes != zeros {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The value of repart's `--empty` for a disk, or else what the disk holds.
fn decide(
    signatures: &[&str],
    types: &[String],
    has_blank_ends: bool,
) -> Result<&'static str, String> {
    let is_ours = !types.is_empty() && types.iter().all(|id| id.starts_with(TYPE_PREFIX));
    match signatures.iter().find(|it| !is_ours || !matches!(**it, "gpt" | "PMBR")) {
        Some(signature) => Err(format!("a signature of {signature}")),
        None if is_ours => Ok("refuse"),
        None if has_blank_ends => Ok("require"),
        None => Err("data of an unknown kind".to_owned()),
    }
}

async fn create(disk: &str, partitions: &[Partition<'_>]) -> Result<(), String> {
    let name = disk.trim_start_matches("/dev/");
    // Given a partition, repart could work on the disk around it.
    if name.starts_with('/') || !Path::new("/sys/block").join(name).exists() {
        return Err(format!("{disk} is not a whole disk"));
    }
    let definitions = format!("{RUNTIME}/{name}");
    let write =
        |it: &Partition<'_>| fs::write(format!("{definitions}/{}.conf", it.name), it.definition());
    fs::create_dir_all(&definitions)
        .and_then(|()| partitions.iter().try_for_each(write))
        .map_err(|it| it.to_string())?;
    let is_blank = has_blank_ends(disk).map_err(|error| format!("{disk}: {error}"))?;
    let signatures = tool::query_within(
        &["wipefs", "--no-act", "--noheadings", "--output=TYPE", disk],
        TOOL_TIMEOUT,
    )
    .await?;
    let signatures: Vec<&str> = signatures.split_whitespace().collect();
    let table = if signatures.contains(&"gpt") { table(disk).await? } else { Vec::new() };
    let types: Vec<String> = table.into_iter().map(|(_, id)| id).collect();
    let empty = match decide(&signatures, &types, is_blank) {
        Ok(empty) => empty,
        Err(_) if partitions.iter().all(|it| it.value("wipe") == Some(&true.into())) => "force",
        Err(what) => {
            return Err(format!(
                "{disk} holds {what} and was left alone; to destroy that, set wipe: true"
            ));
        }
    };
    let repart = [
        "systemd-repart",
        "--dry-run=no",
        "--seed=random",
        "--definitions",
        &definitions,
        "--empty",
        empty,
        disk,
    ];
    tool::run_within(&repart, TOOL_TIMEOUT).await?;
    // udev reads the new table again, which removes the devices for a moment.
    tool::run(&["udevadm", "settle"]).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_disk_is_mounted_over_another() {
        let mut cfg = State::new();
        for (name, point) in
            [("cache", "/scratch/cache"), ("scratch", "/scratch"), ("twin", "/scratch/")]
        {
            cfg.put(&format!("/boot/disks/{name}/mount"), Some(point.into()));
        }
        let order: Vec<_> = mount_order(&cfg).into_iter().map(|it| (it.0.name, it.1)).collect();
        assert_eq!(order, [("scratch", None), ("twin", Some("scratch")), ("cache", None)]);
    }

    #[test]
    fn only_blank_disks_and_our_own_are_partitioned() {
        let types = [format!("{TYPE_PREFIX}1"), "0fc63daf-8483-4772-8e79-3d69d8477de4".to_owned()];
        assert_eq!(decide(&[], &[], true), Ok("require"));
        assert_eq!(decide(&["gpt", "PMBR"], &types[..1], false), Ok("refuse"));
        for (signatures, types, is_blank) in [
            (&[][..], &[][..], false),
            (&["btrfs"], &[], true),
            (&["gpt"], &[], false),
            (&["gpt"], &types, false),
            (&["gpt", "linux_raid_member"], &types[..1], false),
        ] {
            assert!(decide(signatures, types, is_blank).is_err(), "{signatures:?}");
        }
    }
}
