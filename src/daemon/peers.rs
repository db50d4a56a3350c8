//! The Raft addresses of the other members that this one has known, in a file of its own, so that
//! it finds its cluster without its log, and after the members in `cluster.join` were replaced.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use kraken_actors::task;
use kraken_raft::Handle;
use kraken_tls::write_private;
use tokio::time::sleep;

/// The file in the data folder. It has one address a line, those of the present members first.
const FILE: &str = "peers";
/// The most addresses that are kept and tried.
const ADDRESSES_MAX: usize = 16;
const POLL_EVERY: Duration = Duration::from_millis(200);

/// The addresses of `first`, then those that the member in a data folder has known.
pub(crate) fn known(first: &[String], data: &Path) -> Vec<String> {
    let kept = fs::read_to_string(data.join(FILE)).unwrap_or_default();
    let (all, mut seen) = (first.iter().map(String::as_str).chain(kept.lines()), BTreeSet::new());
    let distinct = all.filter(|it| seen.insert(*it));
    distinct.take(ADDRESSES_MAX.max(first.len())).map(str::to_owned).collect()
}

/// Keeps the file up to date.
pub(super) async fn keep(raft: Handle, data: PathBuf) {
    let mut written = Vec::new();
    loop {
        let status = raft.status();
        let others = status.members.into_iter().filter(|it| Some(it.id) != status.member);
        let present: Vec<String> = others.map(|it| it.address).collect();
        if present != written {
            written.clone_from(&present);
            let data = data.clone();
            let write = move || {
                write_private(&data, FILE, (known(&present, &data).join("\n") + "\n").as_bytes())
            };
            if let Ok(Err(error)) = task::spawn_blocking(write).await {
                tracing::warn!(%error, "cannot save the addresses of the other members");
            }
        }
        sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_addresses_are_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let kept: Vec<String> = (0..ADDRESSES_MAX).map(|it| format!("m{it}:1")).collect();
        fs::write(folder.path().join(FILE), kept.join("\n")).unwrap();
        assert_eq!(known(&kept[..1], folder.path()), kept);
        assert_eq!(known(&["new:1".to_owned()], folder.path())[1..], kept[..ADDRESSES_MAX - 1]);
    }
}
