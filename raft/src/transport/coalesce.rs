//! Commit notices that go with the next entries.
//!
//! After each commit the core sends every follower a request without entries. In a stream of writes
//! that is half of all messages, and the next entries, which say the same, follow at once.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::Types;

/// How long a notice waits for entries.
const HOLD: Duration = Duration::from_millis(1);
/// Entries that pay for one notice that has waited in vain. So a client that waits for a follower
/// after each of its writes is delayed less than once in a hundred times.
const MISS_ENTRIES: usize = 128;
/// Most entries that are saved up for that.
const CREDIT_MAX: usize = 4 * MISS_ENTRIES;

type Request = AppendEntriesRequest<Types>;

/// The same requests without the notices that the next request makes needless. The core takes the
/// answer to a request for all before it.
pub(super) fn coalesce(
    requests: impl Stream<Item = Request> + Unpin,
) -> impl Stream<Item = Request> {
    stream::unfold((requests.fuse(), 0), |(mut requests, mut credit)| async move {
        let mut request = requests.next().await?;
        let deadline = Instant::now() + HOLD;
        while request.entries.is_empty() && credit >= MISS_ENTRIES {
            let Ok(Some(next)) = timeout_at(deadline, requests.next()).await else {
                credit -= MISS_ENTRIES;
                break;
            };
            request = next;
        }
        credit = CREDIT_MAX.min(credit + request.entries.len());
        Some((request, (requests, credit)))
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use openraft::entry::RaftEntry as _;

    use super::*;
    use crate::types::{Entry, Vote, log_id};

    /// Has requests with so many entries come at once, and then nothing. Returns the numbers of
    /// those that are sent, each with whether it has waited.
    async fn sent(sizes: &[usize]) -> Vec<(u64, bool)> {
        let request = |(size, number): (&usize, u64)| Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![Entry::new_blank(log_id(1, 1)); *size],
            leader_commit: Some(log_id(1, number)),
        };
        let requests = stream::iter(sizes.iter().zip(0..).map(request)).chain(stream::pending());
        let (mut requests, mut sent, since) =
            (pin!(coalesce(requests)), Vec::new(), Instant::now());
        while let Ok(Some(request)) = timeout_at(since + 9 * HOLD, requests.next()).await {
            sent.push((request.leader_commit.unwrap().index, since.elapsed() >= HOLD));
        }
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_waits_only_in_a_stream_of_writes_and_the_last_is_never_lost() {
        let table = [
            (&[0, 1, 0][..], vec![(0, false), (1, false), (2, false)]),
            (&[MISS_ENTRIES - 1, 0], vec![(0, false), (1, false)]),
            (&[MISS_ENTRIES, 0, 0, 1], vec![(0, false), (3, false)]),
            (&[MISS_ENTRIES, 0, 0], vec![(0, false), (2, true)]),
        ];
        for (sizes, expected) in table {
            assert_eq!(sent(sizes).await, expected, "{sizes:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writes_that_each_wait_for_the_follower_are_rarely_delayed() {
        let (writes, mut written) = tokio::sync::mpsc::channel(2);
        let mut requests = pin!(coalesce(stream::poll_fn(|context| written.poll_recv(context))));
        let mut delayed = 0;
        for size in [1, 0].repeat(10 * MISS_ENTRIES) {
            let (vote, since) = (Vote::new_committed(1, 1), Instant::now());
            let entries = vec![Entry::new_blank(log_id(1, 1)); size];
            writes
                .try_send(Request { vote, prev_log_id: None, entries, leader_commit: None })
                .unwrap();
            assert_eq!(requests.next().await.unwrap().entries.len(), size);
            delayed += usize::from(since.elapsed() >= HOLD);
        }
        assert_eq!(delayed, 10);
    }
}
