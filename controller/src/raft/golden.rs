//! The bytes of every Raft message and stored value. Most are openraft's types, and postcard writes no field names, so
//! an upgrade of openraft can change them without a compile error.

use super::{
    admission::{QuorumView, RaftProgress, VoterSet, VoterStatus},
    log_store::contents::{FORMAT, LogFrame, LogOwner, LogSummary},
    members::{
        Members,
        tests::{key, voters},
    },
    network::SnapshotMessage,
    parts,
    reconfiguration::JoinRequest,
    types::{EncodedBytes, LogEntry, MetadataBatch, RaftTypes, SnapshotMeta, StoredMembership, Vote, log_id},
};
use bytes::Bytes;
use metadata::{image::MetadataHistory, record::FeatureRange};
use openraft::{
    EntryPayload,
    raft::{
        AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use protocol::{
    ids::{BrokerId, MetadataOffset},
    internal::RaftMessageType,
};
use serde::{Serialize, de::DeserializeOwned};
use std::fmt::Debug;

const ADVICE: &str = "If these bytes change, controllers of two builds cannot form a quorum in a rolling upgrade, or \
    read each other's files. Do not accept a changed line: convert to a type of our own that has the old bytes, and use \
    new bytes only from a new metadata.version level or log format on.";

/// Returns the name and the value's bytes in hexadecimal, and checks that they decode to the value.
fn line<T: Serialize + DeserializeOwned + Debug>(name: &str, value: &T) -> String {
    let bytes = postcard::to_vec(value).unwrap();
    let (decoded, rest) = postcard::take_from_bytes::<T>(&bytes).unwrap();
    assert_eq!((format!("{decoded:?}"), rest.len()), (format!("{value:?}"), 0), "{name}");
    let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{name}: {}", hex.concat())
}

fn assert_golden(name: &str, lines: &[String]) {
    insta::with_settings!({ description => ADVICE, omit_expression => true }, {
        insta::assert_snapshot!(name, lines.join("\n"));
    });
}

fn leader() -> Vote {
    Vote::new_committed(3, BrokerId(1))
}

fn candidate() -> Vote {
    Vote::new(4, BrokerId(5))
}

/// Returns a blank entry, a batch, and the members of a static and of a dynamic quorum.
fn entries() -> [LogEntry; 4] {
    let records = vec![EncodedBytes(Bytes::from_static(b"abc"))];
    let configured = Members::configured(&[1, 2].map(|id| (BrokerId(id), format!("c{id}:9093"))).into());
    [
        (7, EntryPayload::Blank),
        (8, EntryPayload::Normal(MetadataBatch { term: 3, first: MetadataOffset(20), records })),
        (9, EntryPayload::Membership(configured.to_membership())),
        (10, EntryPayload::Membership(voters(&[1]).to_membership())),
    ]
    .map(|(index, payload)| LogEntry { log_id: log_id(3, index), payload })
}

fn snapshot_meta() -> SnapshotMeta {
    let last_membership = StoredMembership::new(Some(log_id(1, 5)), voters(&[1]).to_membership());
    SnapshotMeta { last_log_id: Some(log_id(2, 6)), last_membership }
}

fn status() -> VoterStatus {
    let view = QuorumView {
        directory_id: key(1).directory_id,
        address: "c1:9093".into(),
        is_dynamic: true,
        is_leader: false,
        members: Some(Members { log_id: Some(log_id(1, 5)), ..voters(&[1]) }),
        initial_voters: None,
    };
    VoterStatus {
        node_id: BrokerId(1),
        voters: VoterSet([BrokerId(1)].into()),
        progress: RaftProgress { term: 3, last: Some(log_id(2, 6)) },
        is_voting: true,
        has_history: false,
        history: MetadataHistory::default(),
        metadata_versions: FeatureRange { min: 30, max: 31 },
        view,
    }
}

#[test]
fn requests_keep_their_bytes() {
    let last = Some(log_id(2, 6));
    let vote = VoteRequest::<RaftTypes>::new(candidate(), last);
    let append = AppendEntriesRequest::<RaftTypes> {
        vote: leader(),
        prev_log_id: last,
        entries: entries().into(),
        leader_commit: Some(log_id(1, 5)),
    };
    let image = Bytes::from_static(b"image");
    let part = parts::split((BrokerId(1), 9), RaftMessageType::Snapshot, image.clone(), 3).last().unwrap();
    let lines = [
        line("Vote, PreVote", &vote),
        line("Vote after a transfer", &VoteRequest { leadership_transfer_from: Some(leader()), ..vote }),
        line("AppendEntries", &append),
        line("Snapshot", &SnapshotMessage { vote: leader(), meta: snapshot_meta(), image: EncodedBytes(image) }),
        line("TransferLeader", &TransferLeaderRequest::<RaftTypes>::new(leader(), BrokerId(5), last)),
        line("Status, and its response", &status()),
        line("Part", &part),
        line("Join", &JoinRequest { key: key(1), address: "c1:9093".into(), wants_vote: true }),
    ];
    assert_golden("requests", &lines);
}

#[test]
fn responses_keep_their_bytes() {
    let last = Some(log_id(2, 6));
    let append = line::<StreamAppendResult<RaftTypes>>;
    let transfer = line::<TransferLeaderResponse<RaftTypes>>;
    let vote_changed = TransferLeaderError::VoteChanged { expected: leader(), actual: candidate() };
    let not_flushed = TransferLeaderError::LogNotFlushed { expected: last, actual: Some(log_id(1, 5)) };
    let lines = [
        line("Vote, PreVote", &VoteResponse::<RaftTypes>::new(candidate(), last, true)),
        append("AppendEntries", &Ok(last)),
        append("AppendEntries, conflict", &Err(StreamAppendError::Conflict(log_id(2, 6)))),
        append("AppendEntries, higher vote", &Err(StreamAppendError::HigherVote(candidate()))),
        line("Snapshot", &SnapshotResponse::<RaftTypes>::new(leader())),
        transfer("TransferLeader", &Ok(())),
        transfer("TransferLeader, vote changed", &Err(vote_changed)),
        transfer("TransferLeader, log not flushed", &Err(not_flushed)),
        line("Join", &Ok::<(), String>(())),
        line("Join, refused", &Err::<(), String>("no".into())),
    ];
    assert_golden("responses", &lines);
}

#[test]
fn stored_values_keep_their_bytes() {
    let last = Some(log_id(2, 6));
    let identity = LogOwner { cluster_id: "c".into(), node_id: BrokerId(1) };
    let standing = LogSummary { vote: Some(leader()), committed: Some(log_id(1, 5)), purged: Some(log_id(1, 4)), last };
    let mut lines = vec![
        line("Snapshot header", &snapshot_meta()),
        line("Opened", &LogFrame::Opened { format: FORMAT, identity, standing }),
        line("Vote", &LogFrame::Vote(candidate())),
        line("Truncated", &LogFrame::Truncated(last)),
        line("Purged", &LogFrame::Purged(log_id(1, 4))),
        line("Committed", &LogFrame::Committed(last)),
    ];
    lines.extend(entries().map(|entry| line("Entry", &LogFrame::Entry(entry))));
    assert_golden("stored", &lines);
}
