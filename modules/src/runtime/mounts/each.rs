//! Work on many files in one thread, of which only those on a hanging file system fail.

use std::{
    collections::VecDeque,
    mem,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kraken_engine::model::mutex::lock;

use super::{Mounts, OWN, Own, Unanswered};

struct Progress<I, T> {
    queue: VecDeque<(Arc<Path>, I)>,
    results: Vec<Result<T, Unanswered>>,
}

impl Mounts {
    /// Does `work` for each item, which touches its path. An item that takes longer than `limit`
    /// fails, and another thread continues with the rest.
    pub(crate) async fn run_each<I: Send + 'static, T: Send + 'static>(
        &self,
        items: impl IntoIterator<Item = (Arc<Path>, I)>,
        limit: Duration,
        work: impl Fn(&Path, I) -> T + Clone + Send + 'static,
    ) -> Vec<Result<T, Unanswered>> {
        let (mut queue, mut results) = (items.into_iter().collect::<VecDeque<_>>(), Vec::new());
        let count = queue.len();
        while !queue.is_empty() {
            let shared = Arc::new(Mutex::new(Progress { queue, results }));
            let (theirs, work, until) = (shared.clone(), work.clone(), Instant::now() + limit / 8);
            let outcome = self.run(&[], limit, move || drain(&theirs, until, work)).await;
            let mut progress = lock(&shared);
            (queue, results) = (mem::take(&mut progress.queue), mem::take(&mut progress.results));
            if let Err(error) = outcome
                && (results.len() + queue.len() < count || queue.pop_front().is_some())
            {
                results.push(Err(error));
            }
        }
        results
    }
}

/// Takes items until a deadline, so that a long queue is not mistaken for a hanging file system.
fn drain<I, T>(progress: &Mutex<Progress<I, T>>, until: Instant, work: impl Fn(&Path, I) -> T) {
    let (own, mut parent) = (OWN.with_borrow(Clone::clone), None);
    loop {
        let Some((path, item)) = lock(progress).queue.pop_front() else { return };
        let reached = own.as_ref().map_or(Ok(()), |own| reach(own, &path, &mut parent));
        let result = reached.map(|()| work(&path, item));
        lock(progress).results.push(result);
        if Instant::now() >= until {
            return;
        }
    }
}

/// `last` is the previous parent directory, as it was given and resolved.
fn reach(own: &Own, path: &Path, last: &mut Option<(PathBuf, PathBuf)>) -> Result<(), Unanswered> {
    let Some((parent, name)) = path.parent().zip(path.file_name()) else {
        return own.reach(path, false);
    };
    let known = match last.take().filter(|it| it.0.as_os_str() == parent.as_os_str()) {
        Some(known) => known,
        None => (parent.to_owned(), own.resolve(parent, true)?),
    };
    own.touch(&last.insert(known).1.join(name))
}
