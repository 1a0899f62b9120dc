//! Pure. Describes Raft messages in words, for the trace of a simulated run. An entry is written `index@term`.

use super::{
    admission::VoterStatus,
    network::SnapshotMessage,
    parts::MessagePart,
    reconfiguration::JoinRequest,
    types::{LogId, RaftTypes},
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use protocol::internal::{RaftMessageType, RaftRequest};
use serde::de::DeserializeOwned;

/// Returns the type of a Raft message and its essential fields, or `None` if it is malformed.
pub fn describe_raft_request(request: &RaftRequest) -> Option<String> {
    let body = &request.body;
    let fields = match request.kind {
        RaftMessageType::Vote | RaftMessageType::PreVote => {
            let vote: VoteRequest<RaftTypes> = decode(body)?;
            format!("term {}, last entry {}", vote.vote.leader_id.term, entry(vote.last_log_id))
        }
        RaftMessageType::AppendEntries => append_entries(&decode(body)?),
        RaftMessageType::Snapshot => {
            let snapshot: SnapshotMessage = decode(body)?;
            format!("term {}, up to entry {}", snapshot.vote.leader_id.term, entry(snapshot.meta.last_log_id))
        }
        RaftMessageType::TransferLeader => {
            let transfer: TransferLeaderRequest<RaftTypes> = decode(body)?;
            format!("term {}, to controller {}", transfer.from_leader().leader_id.term, transfer.to_node_id())
        }
        RaftMessageType::Status => status(&decode(body)?),
        RaftMessageType::Part => match decode::<MessagePart>(body)?.completes {
            Some(kind) => format!("that completes {kind:?}"),
            None => "of a large message".to_owned(),
        },
        RaftMessageType::Join => {
            let role = if decode::<JoinRequest>(body)?.wants_vote { "a voter" } else { "an observer" };
            format!("as {role}")
        }
    };
    Some(format!("{:?} {fields}", request.kind))
}

/// Returns what the body of the response to a Raft message says, or `None` if it is malformed.
pub fn describe_raft_response(request: &RaftRequest, body: &[u8]) -> Option<String> {
    let kind = match request.kind {
        RaftMessageType::Part => decode::<MessagePart>(&request.body)?.completes.unwrap_or(RaftMessageType::Part),
        kind => kind,
    };
    Some(match kind {
        RaftMessageType::Vote | RaftMessageType::PreVote => {
            let vote: VoteResponse<RaftTypes> = decode(body)?;
            if vote.vote_granted {
                return Some("granted".to_owned());
            }
            format!("refused, term {}, last entry {}", vote.vote.leader_id.term, entry(vote.last_log_id))
        }
        RaftMessageType::AppendEntries => match decode::<StreamAppendResult<RaftTypes>>(body)? {
            Ok(_) => "ok".to_owned(),
            Err(StreamAppendError::Conflict(at)) => format!("refused, lacks entry {}", entry(Some(at))),
            Err(StreamAppendError::HigherVote(vote)) => format!("refused, term {}", vote.leader_id.term),
        },
        RaftMessageType::Snapshot => {
            format!("term {}", decode::<SnapshotResponse<RaftTypes>>(body)?.vote.leader_id.term)
        }
        RaftMessageType::TransferLeader => match decode::<TransferLeaderResponse<RaftTypes>>(body)? {
            Ok(()) => "ok".to_owned(),
            Err(error) => format!("refused, {error}"),
        },
        RaftMessageType::Status => status(&decode(body)?),
        RaftMessageType::Part => "ok".to_owned(),
        RaftMessageType::Join => match decode::<Result<(), String>>(body)? {
            Ok(()) => "ok".to_owned(),
            Err(reason) => format!("refused, {reason}"),
        },
    })
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    postcard::from_bytes(body).ok()
}

fn entry(id: Option<LogId>) -> String {
    id.map_or("none".to_owned(), |id| format!("{}@{}", id.index, id.committed_leader_id().term))
}

fn append_entries(request: &AppendEntriesRequest<RaftTypes>) -> String {
    let entries = match request.entries.as_slice() {
        [] => "no entries".to_owned(),
        [only] => format!("entry {}", entry(Some(only.log_id))),
        [first, .., last] => format!("entries {} to {}", entry(Some(first.log_id)), entry(Some(last.log_id))),
    };
    let term = request.vote.leader_id.term;
    format!("term {term}, {entries} after {}, committed {}", entry(request.prev_log_id), entry(request.leader_commit))
}

fn status(status: &VoterStatus) -> String {
    let voting = if status.is_voting { "" } else { ", not voting" };
    format!("term {}, last entry {}{voting}", status.progress.term, entry(status.progress.last))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{Vote, log_id};
    use protocol::ids::BrokerId;

    #[test]
    fn refused_vote_shows_both_logs() {
        let vote = VoteRequest::<RaftTypes>::new(Vote::new(4, BrokerId(2)), Some(log_id(2, 6)));
        let body = postcard::to_vec(&vote).unwrap().into();
        let request = RaftRequest { cluster_id: "c".into(), kind: RaftMessageType::Vote, target: BrokerId(1), body };
        let response = VoteResponse::<RaftTypes>::new(Vote::new(3, BrokerId(1)), Some(log_id(3, 9)), false);
        let response = postcard::to_vec(&response).unwrap();

        assert_eq!(describe_raft_request(&request).unwrap(), "Vote term 4, last entry 6@2");
        assert_eq!(describe_raft_response(&request, &response).unwrap(), "refused, term 3, last entry 9@3");
        assert_eq!(describe_raft_response(&request, &[]), None);
    }
}
