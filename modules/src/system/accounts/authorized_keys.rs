//! Keeps a marked block in a user's `authorized_keys`, and leaves its other lines alone.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
    time::Duration,
};

use kraken_os::atomic_file;
use nix::{
    fcntl::OFlag,
    unistd::{setfsgid, setfsuid},
};

use crate::{
    runtime::mounts::{Mounts, Touched},
    system::Desired,
};

const BEGIN: &[u8] = b"# BEGIN kraken\n";
const END: &[u8] = b"# END kraken\n";
const FILE_BYTES_MAX: u64 = 1 << 20;
const HOME_TIMEOUT: Duration = Duration::from_secs(5);

/// A file with these keys in its block.
fn with_keys(file: &[u8], keys: &[String]) -> Vec<u8> {
    let lines: Vec<&[u8]> = file.split_inclusive(|byte| *byte == b'\n').collect();
    let is = |line: &[u8], marker: &[u8]| line.trim_ascii() == marker.trim_ascii();
    let end = lines.iter().rposition(|it| is(it, END));
    let block =
        end.and_then(|end| Some((lines[..end].iter().rposition(|it| is(it, BEGIN))?, end + 1)));
    let (start, end) = block.unwrap_or((lines.len(), lines.len()));
    let mut result = lines[..start].concat();
    if !keys.is_empty() {
        result.extend(result.last().filter(|last| **last != b'\n').map(|_| b'\n'));
        result.extend([BEGIN, keys.join("\n").as_bytes(), b"\n", END].concat());
    }
    [result, lines[end..].concat()].concat()
}

/// Returns whether the keys differed. `row` is the user's row of `/etc/passwd`.
pub(super) async fn sync(desired: &Desired, row: &[String], writes: bool) -> Result<bool, String> {
    let Some(keys) = desired.list("authorizedKeys") else { return Ok(false) };
    let keys: Vec<String> = keys.into_iter().map(str::to_owned).collect();
    let ids = row[2].parse::<u32>().ok().zip(row[3].parse::<u32>().ok());
    let (uid, gid) = ids.ok_or("its row in /etc/passwd is invalid")?;
    let directory = Path::new(&row[5]).join(".ssh");
    let (own, shown) = (directory.clone(), directory.display());
    let work = move || {
        // This thread ends after the work. As the user, it cannot be led to other files by a
        // link, and it can write to a home directory on NFS that squashes root.
        setfsgid(gid.into());
        setfsuid(uid.into());
        update(&own, &keys, writes)
    };
    let done = Mounts::of_process().run(&[Touched::Target(&directory)], HOME_TIMEOUT, work).await;
    done.map_err(|error| error.to_string())?
        .map_err(|error| format!("{shown}/authorized_keys: {error}"))
}

fn update(directory: &Path, keys: &[String], writes: bool) -> io::Result<bool> {
    let (path, mut old) = (directory.join("authorized_keys"), Vec::new());
    match fs::File::options()
        .read(true)
        .custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits())
        .open(&path)
    {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        file => drop(file?.take(FILE_BYTES_MAX + 1).read_to_end(&mut old)?),
    }
    if old.len() as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let new = with_keys(&old, keys);
    if writes && new != old {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        atomic_file::replace(&path, &new, 0o600, |_| Ok(()))?;
    }
    Ok(new != old)
}

#[cfg(test)]
mod properties {
    use proptest::prelude::*;

    use super::with_keys;

    proptest! {
        #[test]
        fn only_managed_keys_change(own in "(key\r?\n|\n|# BEGIN kraken\n|\\PC{0,5}\n){0,6}x?") {
            let first = with_keys(own.as_bytes(), &["old".to_owned()]);
            let second = with_keys(&first, &["new".to_owned()]);
            prop_assert_eq!(&second, &with_keys(own.as_bytes(), &["new".to_owned()]));
            prop_assert!(second.starts_with(own.as_bytes()));
            let emptied = with_keys(&second, &[]);
            prop_assert_eq!(emptied.trim_ascii_end(), own.as_bytes().trim_ascii_end());
        }
    }
}
