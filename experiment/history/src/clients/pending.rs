//! The in-flight operations of a client process, whose outcome a kill leaves unknown.

use crate::event::{
    ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition, RecordTag, TransactionAction, TransactionEvent,
};
use collections::SortedMap;
use runtime::{
    observe,
    sync::{Lock, LockRank},
};
use std::sync::Arc;

/// The operations of a client that have not completed yet.
#[derive(Clone)]
pub struct PendingOperations(Arc<Lock<Pending>>);

#[derive(Default)]
struct Pending {
    sent: SortedMap<RecordTag, NamedPartition>,
    member: Option<GroupMember>,
    transactional_client: Option<u32>,
}

impl Default for PendingOperations {
    fn default() -> Self {
        Self(Arc::new(Lock::new(LockRank::ClientOperations, Pending::default())))
    }
}

impl PendingOperations {
    /// Registers a record as in flight.
    pub fn send(&self, tag: RecordTag, to: &NamedPartition) {
        self.0.lock().sent.insert(tag, to.clone());
    }

    /// Removes a record whose send has completed, even if with an unknown outcome.
    pub fn complete(&self, tag: RecordTag) {
        self.0.lock().sent.remove(&tag);
    }

    /// Returns whether a record is in flight.
    pub fn has_sends(&self) -> bool {
        !self.0.lock().sent.is_empty()
    }

    /// Sets the client's current group member, or clears it with `None`.
    pub fn set_member(&self, member: Option<&GroupMember>) {
        self.0.lock().member = member.cloned();
    }

    /// Notes that the process runs the transactional producers with this writer id.
    pub(super) fn set_transactional(&self, client: u32) {
        self.0.lock().transactional_client = Some(client);
    }

    /// Records that the process is paused, or that it resumes, if it has a group member.
    pub fn set_paused(&self, is_paused: bool) {
        let member = self.0.lock().member.clone();
        if let Some(member) = member {
            let action = if is_paused { MemberAction::Paused } else { MemberAction::Resumed };
            observe::emit(|| MemberEvent { member, action });
        }
    }

    /// Records that the process has ended: its pending sends get an unknown outcome, and its group member and its
    /// transactional producer end.
    pub fn abandon(&self) {
        let Pending { sent, member, transactional_client } = std::mem::take(&mut *self.0.lock());
        for (tag, to) in sent {
            observe::emit(|| ClientEvent::SendUnknown { to, tag });
        }
        if let Some(member) = member {
            observe::emit(|| MemberEvent { member, action: MemberAction::Ended });
        }
        if let Some(client) = transactional_client {
            observe::emit(|| TransactionEvent { client, action: TransactionAction::Ended });
        }
    }
}
