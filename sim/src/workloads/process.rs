//! A client as a process that can be killed and started again, and the operations that it leaves without an outcome.

use super::ClientProgram;
use crate::event::{ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition, RecordTag};
use runtime::{observe, sync::Lock};
use std::{collections::BTreeMap, sync::Arc};

/// The rank of the lock of [`OpenOperations`]: a leaf.
const RANK: u8 = 95;

/// A client of a scenario.
pub struct WorkloadClient {
    /// The program of a new process. Each process is another writer and reader.
    program: Box<dyn Fn() -> ClientProgram + Send>,
    pending: PendingOperations,
    /// Whether its process may be killed.
    pub may_be_killed: bool,
}

impl WorkloadClient {
    pub(super) fn new(
        may_be_killed: bool,
        pending: PendingOperations,
        program: impl Fn() -> ClientProgram + Send + 'static,
    ) -> Self {
        Self { program: Box::new(program), pending, may_be_killed }
    }

    /// The program of a new process.
    pub fn start(&self) -> ClientProgram {
        (self.program)()
    }

    /// Records the outcome of what the process had begun when it was killed.
    pub fn on_killed(&self) {
        let (sent, member) = {
            let mut pending = self.pending.0.lock();
            (std::mem::take(&mut pending.sent), pending.member.take())
        };
        for (tag, to) in sent {
            observe::emit(|| ClientEvent::SendUnknown { to, tag });
        }
        if let Some(member) = member {
            observe::emit(|| MemberEvent { member, action: MemberAction::Ended });
        }
    }
}

/// The operations of a client that have no outcome yet.
#[derive(Clone)]
pub struct PendingOperations(Arc<Lock<Pending>>);

#[derive(Default)]
struct Pending {
    sent: BTreeMap<RecordTag, NamedPartition>,
    member: Option<GroupMember>,
}

impl Default for PendingOperations {
    fn default() -> Self {
        Self(Arc::new(Lock::new(RANK, Pending::default())))
    }
}

impl PendingOperations {
    /// A record is sent.
    pub fn send(&self, tag: RecordTag, to: &NamedPartition) {
        self.0.lock().sent.insert(tag, to.clone());
    }

    /// The outcome of a record is known, or known to be unknown.
    pub fn complete(&self, tag: RecordTag) {
        self.0.lock().sent.remove(&tag);
    }

    /// The client becomes this member of a group, or leaves it.
    pub fn set_member(&self, member: Option<&GroupMember>) {
        self.0.lock().member = member.cloned();
    }
}
