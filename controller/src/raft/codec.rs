//! Pure. Encodes the log frames, snapshots and messages that can list the members of the quorum.
//!
//! The members of a static quorum are only node ids. The directory ids and addresses of a dynamic quorum follow after
//! the end of the value, so a static quorum writes and sends the same bytes as builds that know no other kind.

use super::{
    members::MemberEndpoint,
    types::{LogEntry, Membership, RaftNode, RaftTypes, SnapshotMeta, StoredMembership},
};
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use protocol::ids::BrokerId;
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;

/// The endpoints of the members, for each membership in a value.
type Endpoints = Vec<BTreeMap<BrokerId, MemberEndpoint>>;

/// A value that contains any number of memberships.
pub trait HasMemberships: Serialize + DeserializeOwned {
    /// Returns the memberships, in order.
    fn memberships(&self) -> Vec<&Membership>;
    /// Calls `edit` for each membership, in the same order.
    fn edit_memberships(&mut self, edit: &mut dyn FnMut(&mut Membership));
}

#[instrumentation::mutate]
impl HasMemberships for LogEntry {
    fn memberships(&self) -> Vec<&Membership> {
        match &self.payload {
            EntryPayload::Membership(membership) => vec![membership],
            EntryPayload::Blank | EntryPayload::Normal(_) => Vec::new(),
        }
    }

    fn edit_memberships(&mut self, edit: &mut dyn FnMut(&mut Membership)) {
        if let EntryPayload::Membership(membership) = &mut self.payload {
            edit(membership);
        }
    }
}

#[instrumentation::mutate]
impl HasMemberships for AppendEntriesRequest<RaftTypes> {
    fn memberships(&self) -> Vec<&Membership> {
        self.entries.iter().flat_map(LogEntry::memberships).collect()
    }

    fn edit_memberships(&mut self, edit: &mut dyn FnMut(&mut Membership)) {
        self.entries.iter_mut().for_each(|entry| entry.edit_memberships(edit));
    }
}

#[instrumentation::mutate]
impl HasMemberships for SnapshotMeta {
    fn memberships(&self) -> Vec<&Membership> {
        vec![self.last_membership.membership()]
    }

    fn edit_memberships(&mut self, edit: &mut dyn FnMut(&mut Membership)) {
        let mut membership = self.last_membership.membership().clone();
        edit(&mut membership);
        self.last_membership = StoredMembership::new(*self.last_membership.log_id(), membership);
    }
}

/// Returns the value's bytes.
#[instrumentation::mutate]
pub fn encode(value: &impl HasMemberships) -> Vec<u8> {
    let endpoints_of = |membership: &Membership| {
        membership.nodes().filter_map(|(id, node)| Some((*id, node.endpoint.clone()?))).collect()
    };
    let endpoints: Endpoints = value.memberships().into_iter().map(endpoints_of).collect();
    let is_static = endpoints.iter().all(BTreeMap::is_empty);
    let bytes = if is_static { postcard::to_stdvec(value) } else { postcard::to_stdvec(&(value, endpoints)) };
    bytes.expect("postcard can encode openraft's types")
}

/// Reads what [`encode`] wrote.
///
/// # Errors
/// The bytes are not such a value.
#[instrumentation::mutate]
pub fn decode<T: HasMemberships>(bytes: &[u8]) -> Result<T, postcard::Error> {
    let (mut value, rest): (T, _) = postcard::take_from_bytes(bytes)?;
    if rest.is_empty() {
        return Ok(value);
    }
    let mut endpoints = postcard::from_bytes::<Endpoints>(rest)?.into_iter();
    let mut is_valid = true;
    value.edit_memberships(&mut |membership| {
        let mut known = endpoints.next().unwrap_or_default();
        let nodes: BTreeMap<_, _> =
            membership.nodes().map(|(id, _)| (*id, RaftNode { endpoint: known.remove(id) })).collect();
        match Membership::new(membership.get_joint_config().clone(), nodes) {
            Ok(complete) => *membership = complete,
            Err(_) => is_valid = false,
        }
    });
    if is_valid { Ok(value) } else { Err(postcard::Error::DeserializeBadEncoding) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{
        members::{Members, tests::voters},
        types::{Vote, log_id},
    };

    fn entry(index: u64, members: &Members) -> LogEntry {
        LogEntry { log_id: log_id(1, index), payload: EntryPayload::Membership(members.to_membership()) }
    }

    fn configured() -> Members {
        Members::configured(&[1, 2].map(|id| (BrokerId(id), format!("c{id}:9093"))).into())
    }

    #[test]
    fn static_members_are_encoded_as_node_ids_only() {
        // The term and index, the variant, one set of two voters, and two nodes.
        assert_eq!(encode(&entry(0, &configured())), [1, 0, 2, 1, 2, 2, 4, 2, 2, 4]);
    }

    #[test]
    fn each_membership_keeps_its_own_endpoints() {
        let blank = LogEntry { log_id: log_id(1, 1), payload: EntryPayload::Blank };
        let request = AppendEntriesRequest::<RaftTypes> {
            vote: Vote::new_committed(1, BrokerId(1)),
            prev_log_id: None,
            entries: vec![entry(0, &configured()), blank, entry(2, &voters(&[1, 2])), entry(3, &voters(&[1, 2, 3]))],
            leader_commit: None,
        };
        let bytes = encode(&request);
        let decoded: AppendEntriesRequest<RaftTypes> = decode(&bytes).unwrap();
        assert_eq!(decoded.memberships(), request.memberships());
        assert!(decode::<AppendEntriesRequest<RaftTypes>>(&bytes[..bytes.len() - 1]).is_err());

        let last_membership = StoredMembership::new(Some(log_id(1, 3)), voters(&[1, 2, 3]).to_membership());
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, 4)), last_membership };
        assert_eq!(decode::<SnapshotMeta>(&encode(&meta)).unwrap().last_membership, meta.last_membership);
    }
}
