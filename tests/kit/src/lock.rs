//! Locks on the machine, held against all threads and processes of this user.
//!
//! Clusters share the machine. Benchmarks and emulated machines need all of its processors.

use std::{
    cell::RefCell,
    env,
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};

type Mode = fn(&File) -> io::Result<()>;

thread_local! {
    /// A test that starts a second cluster must not queue behind one that waits for its first.
    static HELD: RefCell<Weak<File>> = const { RefCell::new(Weak::new()) };
}

/// A lock, held until it is dropped.
#[derive(Debug)]
pub struct Lock {
    _file: Arc<File>,
}

impl Lock {
    /// Waits until no cluster runs. No new one starts meanwhile.
    pub fn take() -> Result<Self> {
        ensure!(HELD.with_borrow(Weak::strong_count) == 0, "this thread would wait for itself");
        Self::machine(File::lock)
    }

    /// Waits for those that hold the machine, or are waiting to take it. A test must start all its
    /// clusters on one thread.
    pub fn share() -> Result<Self> {
        HELD.with_borrow(Weak::upgrade)
            .map_or_else(|| Self::machine(File::lock_shared), |file| Ok(Self { _file: file }))
    }

    /// Takes the fixed names and addresses of the test network. Lock the machine first.
    pub(crate) fn network() -> Result<Self> {
        Ok(Self { _file: lock(&path("network"), File::lock)?.into() })
    }

    /// Waits until no test network exists, and keeps this machine's addresses from changing. Lock
    /// the machine first.
    pub(crate) fn steady_network() -> Result<Self> {
        Ok(Self { _file: lock(&path("network"), File::lock_shared)?.into() })
    }

    fn machine(mode: Mode) -> Result<Self> {
        let file = Arc::new(lock_in_turn(&path("cluster"), mode)?);
        HELD.set(Arc::downgrade(&file));
        Ok(Self { _file: file })
    }
}

fn path(name: &str) -> PathBuf {
    env::temp_dir().join(format!("kraken-{name}-{}.lock", nix::unistd::Uid::effective()))
}

/// `flock` alone lets shared locks overtake an exclusive waiter for ever.
fn lock_in_turn(path: &Path, mode: Mode) -> Result<File> {
    let _turn = lock(&path.with_extension("queue"), File::lock)?;
    lock(path, mode)
}

fn lock(path: &Path, mode: Mode) -> Result<File> {
    let (since, context) = (Instant::now(), || format!("cannot lock {}", path.display()));
    let file = File::options().create(true).append(true).open(path).with_context(context)?;
    mode(&file).with_context(context)?;
    // `.ci/run` subtracts this from the test's time.
    if let seconds @ 1.. = since.elapsed().as_secs() {
        kraken_needs::report("queued", format_args!("{seconds} s"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _, sync::Mutex, thread, time::Duration};

    use super::*;

    #[test]
    fn a_shared_lock_does_not_overtake_an_exclusive_waiter() {
        let directory = tempfile::tempdir().unwrap();
        let (path, order) = (directory.path().join("lock"), Mutex::new(Vec::new()));
        let enter = |name, mode| {
            let _held = lock_in_turn(&path, mode).unwrap();
            order.lock().unwrap().push(name);
        };
        let first = lock_in_turn(&path, File::lock_shared).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| enter("exclusive", File::lock));
            let inode = format!(":{} ", first.metadata().unwrap().ino());
            let is_waiter = |line: &str| line.contains("->") && line.contains(&inode);
            while !fs::read_to_string("/proc/locks").unwrap().lines().any(is_waiter) {
                thread::yield_now();
            }
            scope.spawn(|| enter("shared", File::lock_shared));
            // Its chance to overtake.
            thread::sleep(Duration::from_millis(100));
            drop(first);
        });
        assert_eq!(*order.lock().unwrap(), ["exclusive", "shared"]);
    }
}
