//! A client process that can be killed and restarted, and the in-flight operations whose outcome a kill leaves unknown.

use super::ClientProgram;
use crate::event::{ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition, RecordTag};
use runtime::{observe, sync::Lock};
use std::{collections::BTreeMap, sync::Arc};

/// The rank of the lock in [`PendingOperations`]. It is a leaf lock.
const RANK: u8 = 95;

/// One client of a scenario's workload, which can be restarted as a new process.
pub struct WorkloadClient {
    /// Creates the program for a new process. Each process gets a new writer and reader id.
    program: Box<dyn Fn() -> ClientProgram + Send>,
    pending: PendingOperations,
    /// Whether faults may kill this client's process.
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

    /// Returns the program for a new process of this client.
    pub fn start(&self) -> ClientProgram {
        (self.program)()
    }

    /// Records that the process was killed: its pending sends get an unknown outcome, and its group member ends.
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

/// The operations of a client that have not completed yet.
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
    /// Registers a record as in flight.
    pub fn send(&self, tag: RecordTag, to: &NamedPartition) {
        self.0.lock().sent.insert(tag, to.clone());
    }

    /// Removes a record whose send has completed, even if with an unknown outcome.
    pub fn complete(&self, tag: RecordTag) {
        self.0.lock().sent.remove(&tag);
    }

    /// Sets the client's current group member, or clears it with `None`.
    pub fn set_member(&self, member: Option<&GroupMember>) {
        self.0.lock().member = member.cloned();
    }
}
