//! The consensus messages of protocol version 1, byte for byte.

use std::collections::BTreeMap;

use openraft::raft::{ConflictHint, TransferLeaderError};
use serde::de::DeserializeOwned;

use super::*;
use crate::{
    codec::{decode, encode},
    types::{Entry, Membership, Payload, StoredMembership, log_id},
};

/// The escaped encoding of a message, which must also decode without loss.
fn escaped<T: Serialize + DeserializeOwned>(message: &T) -> String {
    let bytes = encode(message).unwrap();
    assert_eq!(encode(&decode::<T>(&bytes).unwrap()).unwrap(), bytes);
    bytes.escape_ascii().to_string()
}

#[test]
fn consensus_messages_are_encoded_as_in_the_first_release() {
    let (vote, log_id) = (Vote::new_committed(3, 1), log_id(3, 7));
    let last = Some(log_id);
    let members = Membership::from(BTreeMap::from([(1, Peer::default())]));
    let payloads = [Payload::Blank, Payload::Membership(members.clone())];
    let entries = payloads.map(|payload| Entry { log_id, payload }).into();
    let append = AppendEntriesRequest { vote, prev_log_id: last, entries, leader_commit: None };
    let transfer = VoteRequest { vote, last_log_id: last, leadership_transfer_from: Some(vote) };
    let meta =
        SnapshotMeta { last_log_id: last, last_membership: StoredMembership::new(last, members) };
    let requests = [
        Request::Append(append),
        Request::Vote(transfer.into()),
        Request::PreVote(VoteRequest::new(vote, last).into()),
        Request::Transfer(TransferLeaderRequest::new(vote, 2, last)),
        Request::SnapshotBegin { vote, meta, bytes: 9 },
    ];
    let hint = Some(ConflictHint::new(vec![log_id]));
    let replies = [
        Reply::Append(Ok(last).into()),
        Reply::Append(Err(AppendError::Conflict { log_id, hint }).into()),
        Reply::Append(Err(AppendError::HigherVote(vote)).into()),
        Reply::Vote(VoteResponse::new(vote, last, true)),
        Reply::Transferred(Ok(())),
        Reply::Transferred(Err(TransferLeaderError::VoteChanged { expected: vote, actual: vote })),
        Reply::Transferred(Err(TransferLeaderError::LogNotFlushed {
            expected: last,
            actual: None,
        })),
        Reply::Installed(SnapshotResponse::new(vote)),
    ];
    let lines: Vec<_> = requests.iter().map(escaped).chain(replies.iter().map(escaped)).collect();
    assert_eq!(lines, include_str!("golden.txt").lines().collect::<Vec<_>>());
}
