//! Work on file systems, of which any may stop to answer for good, such as NFS without its server.
//!
//! Each piece of work has a thread of its own and a deadline. What hangs past it goes on hanging,
//! for nothing ends it; but nobody waits for it any more, and until it comes back nothing else is
//! begun on that mount, so that as many threads hang as mounts do, or little more.

mod each;
pub(crate) mod table;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    ffi::OsString,
    fs,
    path::{Component, Path, PathBuf},
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use kraken_actors::throttle::Throttle;
use tokio::{sync::oneshot, time::timeout};

use self::table::{Mount, mount_of, mounts};

/// Most pieces of work that may hang at a time; beyond, none is begun.
const HUNG_MAX: usize = 64;
/// Most links that lead from one to another; see path_resolution(7).
const LINKS_MAX: usize = 40;
/// The kernel's word of this process's mounts. Reading it asks none of them.
const MOUNTINFO: &str = "/proc/self/mountinfo";

/// Work was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unanswered {
    /// A file system did not answer in time, or did not an earlier piece of work.
    #[error("the file system at {} does not answer", .0.display())]
    Hangs(PathBuf),
    /// Whoever knows the users of the machine, such as a directory service, did not answer.
    #[error("the machine's users are not known: the user database does not answer")]
    Names,
    /// Too much hangs.
    #[error("not inspected, as {HUNG_MAX} others wait for file systems that do not answer")]
    Full,
    /// There is no thread, or it did not come to its end.
    #[error("{0}")]
    Lost(String),
}

/// A path that work is about.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Touched<'a> {
    /// What has this name, be it a link.
    Itself(&'a Path),
    /// What the name leads to.
    Target(&'a Path),
}

/// What is done on file systems, and what hangs there.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mounts {
    work: Arc<Mutex<Work>>,
    throttle: Arc<Throttle>,
}

#[derive(Debug, Default)]
struct Work {
    begun: u64,
    running: BTreeMap<u64, Piece>,
}

/// One piece of work that runs.
#[derive(Debug)]
struct Piece {
    due: Instant,
    /// What it touches now; empty while it asks for users.
    at: PathBuf,
    /// Where that lies, once it is overdue.
    mount: Option<Mount>,
}

thread_local! {
    /// The piece of work that this thread does.
    static OWN: RefCell<Option<Own>> = const { RefCell::new(None) };
}

/// One piece of work, as its thread has it.
#[derive(Clone)]
struct Own {
    mounts: Mounts,
    id: u64,
}

/// Takes a piece of work off the list when its thread is done with it, even by a panic.
struct Running(Own);

impl Mounts {
    /// Those of the process, for all modules in it.
    pub(crate) fn of_process() -> Self {
        static ALL: LazyLock<Mounts> = LazyLock::new(Mounts::default);
        ALL.clone()
    }

    /// Does `work`, which touches these paths and what lies beside the last one, unless a file
    /// system of theirs is known to hang. It waits for its turn, and then has `limit` to finish.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        touched: &[Touched<'_>],
        limit: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Unanswered> {
        self.throttle.run(limit / 8, Box::pin(self.run_now(touched, limit, work))).await
    }

    async fn run_now<T: Send + 'static>(
        &self,
        touched: &[Touched<'_>],
        limit: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Unanswered> {
        let paths: Vec<(PathBuf, bool)> = touched.iter().map(Touched::path).collect();
        let running = self.begin(limit)?;
        let id = running.0.id;
        let (tell, told) = oneshot::channel();
        let thread = thread::Builder::new().name("files".to_owned()).spawn(move || {
            let own = &running.0;
            let reached = paths.iter().try_for_each(|(path, follows)| own.reach(path, *follows));
            OWN.set(Some(own.clone()));
            let done = reached.map(|()| work());
            drop(running);
            if tell.send(done).is_err() {
                tracing::debug!(?paths, "a file system answered too late");
            }
        });
        thread.map_err(|error| Unanswered::Lost(format!("cannot start a thread: {error}")))?;
        match timeout(limit, told).await {
            Ok(Ok(done)) => done,
            Ok(Err(_)) => Err(Unanswered::Lost("the work ended without a result".to_owned())),
            Err(_) => Err(self.judge(id)),
        }
    }

    fn begin(&self, limit: Duration) -> Result<Running, Unanswered> {
        let (mut work, now) = (self.lock(), Instant::now());
        if work.running.values().filter(|piece| piece.due <= now).count() >= HUNG_MAX {
            return Err(Unanswered::Full);
        }
        work.begun += 1;
        let id = work.begun;
        work.running.insert(id, Piece { due: now + limit, at: "/".into(), mount: None });
        Ok(Running(Own { mounts: self.clone(), id }))
    }

    /// What a piece of work waits for in vain.
    fn judge(&self, id: u64) -> Unanswered {
        let mounts = read();
        let mut work = self.lock();
        let Some(piece) = work.running.get_mut(&id) else {
            return Unanswered::Lost("it was answered a moment too late".to_owned());
        };
        piece.mount = mount_of(&mounts, &piece.at).cloned();
        match &piece.mount {
            _ if piece.at.as_os_str().is_empty() => Unanswered::Names,
            Some(mount) => Unanswered::Hangs(mount.point.clone()),
            None => Unanswered::Hangs(piece.at.clone()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Work> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Own {
    /// Goes to a path link by link, so that it is known which file system does not answer, and
    /// none is touched that is known not to.
    fn reach(&self, path: &Path, follows: bool) -> Result<(), Unanswered> {
        self.resolve(path, follows).map(drop)
    }

    fn resolve(&self, path: &Path, follows: bool) -> Result<PathBuf, Unanswered> {
        let parts = |path: &Path| -> Vec<OsString> {
            path.components().rev().map(|part| part.as_os_str().to_owned()).collect()
        };
        let (mut at, mut left, mut links) = (PathBuf::from("/"), parts(path), 0);
        while let Some(part) = left.pop() {
            match Path::new(&part).components().next() {
                // Also where a link leads.
                Some(Component::RootDir) => at = "/".into(),
                Some(Component::ParentDir) => drop(at.pop()),
                Some(Component::Normal(name)) => {
                    let next = at.join(name);
                    self.touch(&next)?;
                    let may_lead = links < LINKS_MAX && (follows || !left.is_empty());
                    match may_lead.then(|| fs::read_link(&next)) {
                        Some(Ok(target)) => {
                            left.extend(parts(&target));
                            links += 1;
                        }
                        Some(Err(_)) | None => at = next,
                    }
                }
                Some(Component::CurDir | Component::Prefix(_)) | None => {}
            }
        }
        Ok(at)
    }

    /// Notes what is touched next; refuses it where something hangs already.
    fn touch(&self, path: &Path) -> Result<(), Unanswered> {
        let now = Instant::now();
        let mut work = self.mounts.lock();
        if let Some(piece) = work.running.get_mut(&self.id) {
            path.clone_into(&mut piece.at);
        }
        let is_overdue = |(id, piece): &(&u64, &mut Piece)| **id != self.id && piece.due <= now;
        let mut overdue = work.running.iter_mut().filter(is_overdue).peekable();
        if overdue.peek().is_none() {
            return Ok(());
        }
        let mounts = read();
        let Some(mount) = mount_of(&mounts, path) else { return Ok(()) };
        for (_, piece) in overdue {
            // Whoever waited for it may be gone without a word of where it hangs.
            if piece.mount.is_none() {
                piece.mount = mount_of(&mounts, &piece.at).cloned();
            }
            if piece.mount.as_ref().is_some_and(|hangs| hangs.is(mount)) {
                return Err(Unanswered::Hangs(mount.point.clone()));
            }
        }
        Ok(())
    }
}

impl Touched<'_> {
    /// The path, and whether it is followed.
    fn path(&self) -> (PathBuf, bool) {
        match self {
            Self::Itself(path) => (path.into(), false),
            Self::Target(path) => (path.into(), true),
        }
    }
}

/// Goes to a path that a piece of work touches besides, unless its file system is known to hang.
pub(crate) fn touch(touched: Touched<'_>) -> Result<(), Unanswered> {
    let Some(own) = OWN.with_borrow(Clone::clone) else { return Ok(()) };
    let (path, follows) = touched.path();
    own.reach(&path, follows)
}

/// Asks for users or groups, whom a directory service may know, or not answer: within a piece of
/// work that is told apart from its file systems.
pub(crate) fn ask_names<T>(ask: impl FnOnce() -> T) -> Result<T, Unanswered> {
    let Some(Own { mounts, id }) = OWN.with_borrow(Clone::clone) else { return Ok(ask()) };
    let now = Instant::now();
    let at = {
        let mut work = mounts.lock();
        let asks = |piece: &Piece| piece.due <= now && piece.at.as_os_str().is_empty();
        if work.running.values().any(asks) {
            return Err(Unanswered::Names);
        }
        work.running.get_mut(&id).map(|piece| std::mem::take(&mut piece.at))
    };
    let answer = ask();
    if let (Some(at), Some(piece)) = (at, mounts.lock().running.get_mut(&id)) {
        piece.at = at;
    }
    Ok(answer)
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.mounts.lock().running.remove(&self.0.id);
    }
}

/// The mounts of this process.
pub(crate) fn current() -> Result<Vec<Mount>, String> {
    Ok(mounts(&fs::read(MOUNTINFO).map_err(|error| format!("cannot read {MOUNTINFO}: {error}"))?))
}

fn read() -> Vec<Mount> {
    current().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::fs::symlink,
        sync::mpsc::{SyncSender, sync_channel},
    };

    use super::*;

    const SOON: Duration = Duration::from_millis(50);
    const LATE: Duration = Duration::from_mins(2);

    /// Has a piece of work hang in a folder until something is sent.
    async fn hang(mounts: &Mounts, folder: &Path) -> (SyncSender<()>, Unanswered) {
        let (release, held) = sync_channel(1);
        let waits = mounts.run(&[Touched::Itself(folder)], SOON, move || held.recv()).await;
        (release, waits.unwrap_err())
    }

    async fn answers(mounts: &Mounts, touched: Touched<'_>) -> Result<(), Unanswered> {
        mounts.run(&[touched], LATE, || ()).await
    }

    fn point_of(path: &Path) -> PathBuf {
        mount_of(&read(), path).unwrap().point.clone()
    }

    #[tokio::test]
    async fn what_hangs_is_named_and_holds_up_its_own_mount_alone() {
        let (mounts, folder) = (Mounts::default(), tempfile::tempdir().unwrap());
        let path = folder.path().canonicalize().unwrap();
        let (release, why) = hang(&mounts, &path).await;
        assert_eq!(why, Unanswered::Hangs(point_of(&path)));
        let link = path.join("link");
        symlink("/proc/self", &link).unwrap();
        for touched in [Touched::Itself(&path), Touched::Itself(&link), Touched::Target(&link)] {
            assert_eq!(answers(&mounts, touched).await, Err(why.clone()), "{touched:?}");
        }
        assert_eq!(answers(&mounts, Touched::Target(Path::new("/proc/self"))).await, Ok(()));

        release.send(()).unwrap();
        let begun = Instant::now();
        while answers(&mounts, Touched::Itself(&path)).await.is_err() {
            assert!(begun.elapsed() < LATE);
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn links_are_followed_to_the_mount_that_hangs() {
        let (mounts, folder) = (Mounts::default(), tempfile::tempdir().unwrap());
        let path = folder.path().canonicalize().unwrap();
        let to = path.join("to");
        symlink("/proc/self", &to).unwrap();
        let (release, why) = hang(&mounts, &path.join("to/net/../net")).await;
        assert_eq!(why, Unanswered::Hangs("/proc".into()));
        // Where the link itself lies, all is well.
        assert_eq!(answers(&mounts, Touched::Itself(&to)).await, Ok(()));
        assert_eq!(answers(&mounts, Touched::Target(&to)).await, Err(why));
        release.send(()).unwrap();
    }

    #[tokio::test]
    async fn users_that_nobody_tells_of_hold_up_no_file_system() {
        let mounts = Mounts::default();
        let here = [Touched::Itself(Path::new("/proc"))];
        let (release, held) = sync_channel::<()>(1);
        let waits = mounts.run(&here, SOON, move || ask_names(|| held.recv()).is_ok());
        assert_eq!(waits.await, Err(Unanswered::Names));
        assert_eq!(mounts.run(&here, LATE, || ask_names(|| 7)).await, Ok(Err(Unanswered::Names)));
        assert_eq!(mounts.run(&here, LATE, || 7).await, Ok(7));
        assert_eq!(ask_names(|| 7), Ok(7));
        release.send(()).unwrap();
    }

    #[tokio::test]
    async fn only_a_few_pieces_of_work_run_at_once() {
        let mounts = Mounts::default();
        let all = std::iter::repeat_n(mounts.clone(), 100).map(|own| {
            mounts.run(&[], LATE, move || {
                thread::sleep(Duration::from_millis(5));
                own.lock().running.len()
            })
        });
        let counts = futures_util::future::try_join_all(all).await.unwrap();
        assert!(counts.iter().all(|it| *it <= kraken_actors::throttle::SLOTS), "{counts:?}");
    }

    #[tokio::test]
    async fn no_more_than_so_many_hang() {
        let (mounts, here) = (Mounts::default(), Touched::Itself(Path::new("/proc")));
        let all: Vec<_> = (0..HUNG_MAX).map(|_| mounts.begin(Duration::ZERO).unwrap()).collect();
        assert_eq!(answers(&mounts, here).await, Err(Unanswered::Full));
        drop(all);
        assert_eq!(answers(&mounts, here).await, Ok(()));
    }

    #[tokio::test]
    async fn a_panic_is_told_and_leaves_nothing_behind() {
        let mounts = Mounts::default();
        let here = [Touched::Itself(Path::new("/proc"))];
        let lost = mounts.run(&here, LATE, || assert!(std::hint::black_box(false))).await;
        assert!(matches!(lost, Err(Unanswered::Lost(_))), "{lost:?}");
        assert_eq!(mounts.lock().running.len(), 0);
    }
}
