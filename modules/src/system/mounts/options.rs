//! Compares mount options with those that the kernel reports, and finds those of a remount.

use crate::{runtime::mounts::table::Mount, system::config_file};

/// The options that the kernel reports, each with its opposite.
const FLAGS: [(&str, &str); 8] = [
    ("ro", "rw"),
    ("nosuid", "suid"),
    ("nodev", "dev"),
    ("noexec", "exec"),
    ("noatime", "relatime"),
    ("nodiratime", "diratime"),
    ("sync", "async"),
    ("lazytime", "nolazytime"),
];
/// The file systems that are read-only only if something is wrong, or if that was asked for.
const WRITABLE: [&str; 8] = ["ext2", "ext3", "ext4", "xfs", "btrfs", "tmpfs", "vfat", "f2fs"];

/// The default of an option of tmpfs that a remount can take back.
fn tmpfs_default(name: &str) -> Option<String> {
    let value = match name {
        "size" | "nr_blocks" => return Some("size=50%".to_owned()),
        "huge" => "never".to_owned(),
        "mpol" => "default".to_owned(),
        "nr_inodes" => {
            // One for every second page of 4 KiB.
            let memory = config_file::text("/proc/meminfo").ok()?;
            let total = memory.strip_prefix("MemTotal:")?.split_whitespace().next()?;
            (total.parse::<u64>().ok()? / 8).to_string()
        }
        _ => return None,
    };
    Some(format!("{name}={value}"))
}

pub(super) fn has(options: &str, option: &str) -> bool {
    options.split(',').any(|it| it == option)
}

pub(super) fn is_bind(options: &str) -> bool {
    has(options, "bind") || has(options, "rbind")
}

fn key(option: &str) -> &str {
    option.split('=').next().unwrap_or(option)
}

/// The options with which a file system is mounted.
pub(super) fn reported(mount: &Mount) -> String {
    let own = mount.fs_options.split(',').skip(1);
    // The kernel has no word for it.
    let is_strict = !["relatime", "noatime"].iter().any(|it| has(&mount.options, it));
    [&*mount.options]
        .into_iter()
        .chain(is_strict.then_some("strictatime"))
        .chain(own)
        .collect::<Vec<_>>()
        .join(",")
}

/// The size of a tmpfs in pages of 64 KiB, as the kernel rounds it up.
fn size(options: &str) -> Option<u64> {
    let size = options.rsplit(',').find_map(|it| it.strip_prefix("size="))?.to_ascii_lowercase();
    let digits = size.trim_end_matches(['k', 'm', 'g', 't']);
    let power = ["", "k", "m", "g", "t"].iter().position(|it| *it == &size[digits.len()..])?;
    Some(digits.parse::<u64>().ok()?.checked_mul(1 << (10 * power))?.div_ceil(64 << 10))
}

/// The first declared option that is not in effect, and that only a new mount can set.
pub(super) fn needs_new_mount<'a>(mount: &Mount, options: &'a str) -> Option<&'a str> {
    let defaults = if mount.fs_type == "tmpfs" { "mode=1777,uid=0,gid=0" } else { "" };
    let differs = |option: &str| {
        let (name, declared) = option.split_once('=').unwrap_or((option, ""));
        let actual = |name: &str| {
            let mut all = mount.fs_options.split(',').chain(defaults.split(','));
            all.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
        };
        Some(match name {
            "mode" | "uid" | "gid" | "fmask" | "dmask" | "file_mode" | "dir_mode" | "subvolid" => {
                actual(name)?.parse::<u64>().ok()? != declared.parse::<u64>().ok()?
            }

            "subvol" | "lowerdir" | "upperdir" => {
                actual(name)?.trim_matches('/') != declared.trim_matches('/')
            }
            _ if !mount.fs_type.starts_with("nfs") => false,
            "vers" | "nfsvers" => !actual("vers")?.starts_with(declared),
            "sec" => !declared.split(':').any(|it| actual(name).is_none_or(|found| found == it)),
            "soft" => has(&mount.fs_options, "hard") && !has(options, "hard"),
            "hard" => has(&mount.fs_options, "soft") && !has(options, "soft"),
            _ => false,
        })
    };
    let is_last = |it: &&str| options.rsplit(',').find(|other| key(other) == key(it)) == Some(it);
    options.split(',').filter(is_last).find(|it| !is_bind(options) && differs(it) == Some(true))
}

/// The first option that is declared or implied, and not in effect.
pub(super) fn missing<'a>(mount: &Mount, options: &'a str) -> Option<&'a str> {
    // These imply `nosuid` and `nodev`.
    let is_for_users = ["user", "users", "owner", "group"].iter().any(|it| has(options, it));
    let is_default = |it| it == "rw" || !is_for_users && ["suid", "dev", "exec"].contains(&it);
    let is_writable = WRITABLE.contains(&&*mount.fs_type) && !is_bind(options);
    let differs = |(on, off): (&'static str, &'static str)| {
        let declared = options.rsplit(',').find(|it| [on, off].contains(it));
        let is_on = declared.or((is_writable && is_default(off)).then_some(off))? == on;
        (is_on != (has(&mount.options, on) || has(&mount.fs_options, on))).then_some(if is_on {
            on
        } else {
            off
        })
    };
    // A bind has no file system options of its own.
    let flags = FLAGS.into_iter().take(if is_bind(options) { 6 } else { FLAGS.len() });
    let sizes = size(options).zip(size(&mount.fs_options)).filter(|_| mount.fs_type == "tmpfs");
    let size = sizes.filter(|it| it.0 != it.1).map(|_| "its size");
    flags.into_iter().find_map(differs).or(size).or_else(|| needs_new_mount(mount, options))
}

/// The options of a remount from `old` to `new`. An error names one that only a new mount drops.
pub(super) fn remount(mount: &Mount, old: &str, new: &str) -> Result<String, String> {
    let mut all = vec!["remount".to_owned()];
    let had = |flag| {
        has(old, flag)
            || FLAGS[1..4].iter().any(|it| it.0 == flag)
                && has(&mount.options, flag)
                && !is_bind(new)
    };
    all.extend(
        FLAGS.into_iter().filter(|it| had(it.0) && !has(new, it.0)).map(|it| it.1.to_owned()),
    );
    let is_in = |options: &str, option| options.split(',').any(|it| key(it) == key(option));
    for dropped in old.split(',').filter(|it| !is_in(new, it) && is_in(&mount.fs_options, it)) {
        match tmpfs_default(key(dropped)).filter(|_| mount.fs_type == "tmpfs") {
            Some(default) => all.push(default),
            None if FLAGS.iter().any(|it| [it.0, it.1].contains(&dropped)) => {}
            None => return Err(dropped.to_owned()),
        }
    }
    Ok([&all.join(","), new].join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::mounts::table::mounts;

    #[test]
    fn negotiated_values_count_as_the_declared_ones() {
        let mount = &mounts(b"9 1 0:4 / /m rw - nfs4 a:/b rw,vers=4.2,rsize=8192,hard,sec=sys")[0];
        assert_eq!(missing(mount, "nfsvers=4,rsize=1048576,sec=krb5:sys"), None);
        for option in ["vers=3", "nfsvers=4.1", "soft", "sec=krb5p"] {
            assert_eq!(missing(mount, option), Some(option));
        }
    }

    #[test]
    fn options_are_compared_in_both_directions_and_dropped_ones_are_reset() {
        let mount = &mounts(b"9 1 0:4 / /m rw,noatime - tmpfs tmpfs ro,size=1024k,mode=700")[0];
        for (declared, expected) in [
            ("ro,size=1m", None),
            ("defaults", Some("rw")),
            ("ro,nosuid", Some("nosuid")),
            ("ro,size=2M", Some("its size")),
            ("ro,mode=1,mode=0700,uid=0,gid=adm", None),
            ("ro,uid=5", Some("uid=5")),
        ] {
            assert_eq!(missing(mount, declared), expected, "{declared}");
        }
        assert_eq!(
            remount(mount, "size=1m,noatime,nofail", "nosuid").unwrap(),
            "remount,relatime,size=50%,nosuid"
        );
        assert_eq!(remount(mount, "mode=700", "nosuid").unwrap_err(), "mode=700");
    }
}
