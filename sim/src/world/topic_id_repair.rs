//! The simulated operator's response to a corrupt `partition.metadata`, as `docs/failures.md` prescribes it.
//!
//! A follower copies the partition again, and gets no help. A broker that is listed as the leader and as the only in-sync
//! replica has no leader to copy from, and serves nothing until the operator corrects the file. After an unclean
//! shutdown the partition has no leader instead, because the controller waits to compare that log with the others.

use super::{SimCluster, maintenance::emit_change, refusals::CorruptFile};
use crate::event::{ClusterEvent, DiskChange, OperatorAction};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use runtime::{observe, simulation::disk::FileCorruption};

/// A `partition.metadata` with a flipped bit.
pub(crate) struct CorruptTopicId {
    pub broker: BrokerId,
    pub tp: TopicPartition,
    /// The base offset of the batch that the ledger counts as corrupt in place of the file.
    pub first_batch: Offset,
    pub(super) file: CorruptFile,
}

impl CorruptTopicId {
    /// Corrects the file. Its broker must be stopped.
    pub fn correct(self) {
        let Self { broker, tp, first_batch, file } = self;
        let object = format!("{} of node {broker}", file.path);
        observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb: "correct", object }));

        // An operator writes the id, and deletes the line with the checksum.
        let length = format!("version: 0\ntopic_id: {}\n", tp.topic_id).len() as u64;
        file.disk.corrupt(&file.path, file.flip);
        file.disk.corrupt(&file.path, FileCorruption::LoseTail { length });
        emit_change(broker.0, DiskChange::TopicIdCorrected(tp, first_batch));
    }
}

impl SimCluster {
    /// Takes the corrupt file of one leader that cannot open its log off the operator's list.
    pub(crate) fn take_blocking_topic_id(
        &mut self,
        is_wanted: impl Fn(TopicPartition) -> bool,
    ) -> Option<CorruptTopicId> {
        let mut corrupt_ids = self.disks.corrupt_topic_ids.iter();
        let index = corrupt_ids.position(|corrupt| is_wanted(corrupt.tp) && self.blocks_leader(corrupt))?;
        Some(self.disks.corrupt_topic_ids.remove(index))
    }

    fn blocks_leader(&self, corrupt: &CorruptTopicId) -> bool {
        let ledger = self.ledger();
        let Some(state) = ledger.metadata.image.partition(corrupt.tp) else { return false };
        let leads_alone = state.leader == Some(corrupt.broker) && state.isr.len() == 1;
        let is_awaited = state.leader.is_none() && state.last_known_elr.contains(&corrupt.broker);
        let is_corrupt = ledger.corruption.is_corrupt_at(corrupt.broker, corrupt.tp, corrupt.first_batch);
        let is_current = ledger.replication().is_current(corrupt.broker);
        (leads_alone || is_awaited) && is_corrupt && corrupt.file.is_unchanged() && is_current
    }
}
