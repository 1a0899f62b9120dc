//! A replica's side of the repair of its log: whether it needs one, where the damage is, and the verified reads from
//! which it and the other replicas rebuild their logs. `docs/failures.md` has the operator's view. The design is
//! protocol-aware recovery (Alagappan et al., FAST 2018).

use super::removed_segments::OtherCopy;
use super::stalls::storage_error;
use super::{Partition, Replica};
use crate::event::{DirectoryAction, ReplicaEvent};
use crate::partition::activity::Repair;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::internal::{
    CompactionState, DamageReport, LogCondition, LogDescription, RepairStatus, ReplicaReadResponse,
};
use runtime::disk::{DiskWork, Stalled};
use runtime::{mutant, observe, rand, reachable};
use std::ops::Range;
use storage::{LogError, LogSlice, ReadError};

/// The maximum number of bytes to copy in one read.
const CHUNK_BYTES: usize = 1 << 20;

impl Replica {
    pub(super) fn describe_log(&self) -> LogDescription {
        let condition = if self.log.is_read_only() {
            LogCondition::ReadOnly
        } else if self.activity.repair().is_some() || self.log.missing_below().is_some() {
            LogCondition::NeedsRepair
        } else {
            LogCondition::Intact
        };
        LogDescription {
            offsets: self.log.log_start_offset()..self.log.log_end_offset(),
            damage: self.log.damage(),
            condition,
            epochs: self.log.epochs().iter().map(|entry| (entry.leader_epoch, entry.start_offset)).collect(),
            agreed_epoch: self.last_agreed_epoch(),
            compaction: self.log.compaction_state(),
            size: self.log.size(),
        }
    }

    /// Returns whether the log has damage, located or not, or lacks its first segments.
    pub fn is_damaged(&self) -> bool {
        self.log.needs_repair() || self.activity.has_unlocated_damage() || self.log.missing_below().is_some()
    }

    /// Returns whether the replica is online, and its log is damaged or outdated.
    pub fn needs_repair(&self) -> bool {
        self.activity.repair().is_some() && !self.is_offline()
    }

    /// Describes the damage of the log for an operator, or returns `None` if it needs no repair.
    pub fn damage_report(&self) -> Option<DamageReport> {
        let repair = self.activity.repair()?;
        Some(DamageReport { offsets: self.log.damage(), is_read_only: self.log.is_read_only(), status: repair.status })
    }

    /// Has the whole log verified, and rebuilt if it is damaged.
    pub fn request_repair(&mut self) {
        if self.activity.begin_repair() {
            self.start_repair();
        }
    }

    fn start_repair(&mut self) {
        self.log.cancel_compaction();
        // The send fails only if the receiver has already stopped.
        let _ = self.context.repairs.send(self.id);
    }

    /// Handles a read that failed verification. The replica keeps its log, and serves the other records.
    pub(super) fn on_damage(&mut self, error: &LogError) {
        if self.activity.repair().is_none() {
            tracing::error!(partition = %self.id, topic = %self.topic, %error, "log corruption detected");
            reachable!("log corruption detected");
            observe::emit(|| ReplicaEvent::CorruptionFound { partition: self.id });
        }
        self.request_repair();
    }

    /// Starts the repair of damage that log recovery or a truncation has found, and forgets what an earlier leader
    /// has made outdated.
    pub(super) fn update_repair(&mut self) {
        if self.log.needs_repair() {
            self.request_repair();
        }
        if self.activity.is_outdated() {
            self.activity.on_leader_known(self.state.leader(), self.context.unclean_epoch(self.id));
        }
    }

    /// Returns the compaction state that a follower's log has once it continues from the leader's. If it cannot, it is
    /// outdated and gets rebuilt.
    pub(super) fn continue_from(&mut self, leader: CompactionState) -> Option<CompactionState> {
        let continued = self.continued_compaction(leader);
        if self.activity.is_outdated() {
            return None;
        }
        if continued.is_none() {
            reachable!("a follower's compacted log is outdated");
            tracing::warn!(partition = %self.id, topic = %self.topic, "compacted log cannot continue from the leader's: rebuilding it");
            let leader = self.state.leader().map(|leader| (leader, self.state.leader_epoch()));
            if self.activity.mark_outdated(leader) {
                self.start_repair();
            }
        }
        continued
    }

    /// Returns `None` if the log lacks a tombstone or marker that has expired on the leader, or if its cleaner has
    /// removed records in favour of later ones that an unclean election has lost.
    #[mutant("follower-keeps-overcompacted-log", lacks_records => false)]
    #[mutant("follower-skips-expired-tombstone", continued => Some(own), 3 of 3)]
    fn continued_compaction(&self, leader: CompactionState) -> Option<CompactionState> {
        let own = self.log.compaction_state();
        let end = self.log.log_end_offset();
        let is_empty = self.log.log_start_offset() == end;
        let mut continued = own.continued_from(leader, end, is_empty);
        if continued.is_none() && self.log.producers().open_transactions().next().is_none() {
            continued = own.switched_to(leader, end, rand::uuid().as_u64_pair().1);
        }

        let is_compacted_ahead = own.compacted_below > end && !is_empty;
        let lacks_records = is_compacted_ahead && self.may_be_last_copy() && !own.is_confirmed_by(leader);
        if lacks_records {
            return None;
        }
        continued
    }

    /// Acts on the end of a repair, after a verified copy has replaced the log.
    pub(super) fn on_repaired(&mut self, repair: Repair) {
        reachable!("a log was rebuilt");
        // An operator who has seen the error must see its end, at any usual log level.
        tracing::warn!(partition = %self.id, topic = %self.topic, "log repaired");
        if let Some((_, leader_epoch)) = repair.outdated_by {
            self.agreed_epoch = self.agreed_epoch.max(Some(leader_epoch));
        }
        DirectoryAction::Rebuilt { log_end_offset: self.log.log_end_offset() }.emit(self.id);
    }

    /// Ends the repair if its cause is gone, for example with a deleted segment. Returns whether none is needed.
    pub fn end_needless_repair(&mut self) -> bool {
        self.activity.end_needless_repair(self.log.needs_repair());
        self.activity.repair().is_none()
    }

    /// Makes the repair wait for room for a log of at least `bytes`.
    pub fn expect_rebuilt_size(&mut self, bytes: u64) {
        self.activity.expect_rebuilt_size(bytes);
    }

    /// Records what the repair is doing, and tells the operator if it cannot go on.
    pub fn set_repair_status(&mut self, status: RepairStatus) {
        let Some(repair) = self.activity.set_repair_status(status) else { return };
        let topic = &self.topic;
        let index = self.id.partition;
        let advice = match status {
            RepairStatus::Rebuilding => return,
            RepairStatus::NoSpace => {
                format!("free {} bytes in its log directory, or move the replica", self.log.size().max(repair.size_min))
            }
            RepairStatus::NoIntactCopy => format!(
                "no running replica has an intact copy; start the others, or give the records up with \
                 `gregor topic repair {topic} --partition {index} --accept-data-loss`"
            ),
        };
        tracing::error!(partition = %self.id, %topic, damaged_offsets = ?self.log.damage(), "log cannot be repaired yet: {advice}");
    }

    /// Lets the repair give up the records that no running replica has.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` on a follower, which takes the hole from its leader.
    pub fn accept_data_loss(&mut self) -> Result<(), ErrorCode> {
        self.state.check_epoch(None, true).map_err(|rejection| rejection.error_code())?;
        self.activity.accept_data_loss();
        Ok(())
    }

    /// Makes a damaged leader ask for a successor in this leader epoch.
    pub fn resign(&mut self, leader_epoch: LeaderEpoch) {
        self.activity.resign(leader_epoch);
    }

    /// Returns whether [`Self::resign`] was called for this leader epoch, and the log still needs repair. Also true
    /// if an in-sync follower has segments that were removed here.
    pub fn resigns_in(&self, leader_epoch: LeaderEpoch) -> bool {
        self.activity.has_resigned_in(leader_epoch) || self.other_copy() == Some(OtherCopy::InSync)
    }
}

impl Partition {
    /// Syncs a log with new damage, so that no crash cuts it off there. Returns whether it has any.
    pub async fn sync_new_damage(&self) -> bool {
        let flush = match self.lock() {
            Ok(replica) if replica.activity.has_unlocated_damage() => replica.log.flush(),
            Ok(_) | Err(_) => return false,
        };
        if let Err(error) = flush.await {
            self.on_failure(&error);
            return false;
        }
        true
    }

    /// Verifies the whole log, so that the repair knows what it needs.
    ///
    /// # Errors
    /// If the replica's lock is lost.
    pub async fn locate_damage(&self) -> Result<(), Stalled> {
        let end = self.lock()?.state.log_end_offset();
        let mut offset = Offset(-1);
        while offset < end
            && let Some(next) = self.scrub(offset).await
        {
            offset = next;
        }
        self.lock()?.activity.on_damage_located();
        Ok(())
    }

    /// Verifies the segment with `offset`, and returns the offset to verify next, if there is one.
    async fn scrub(&self, offset: Offset) -> Option<Offset> {
        let (scrub, generation) = {
            let replica = self.lock().ok()?;
            // Only a repair keeps the cleaner from replacing the segment meanwhile.
            replica.activity.repair()?;
            (replica.log.scrub(offset)?, replica.activity.generation())
        };
        let scrubbed = self.disk().blocking(DiskWork::Maintenance, move || scrub.run()).await.ok()?;

        let mut replica = self.lock().ok()?;
        if replica.activity.generation() != generation || replica.activity.repair().is_none() {
            return Some(offset);
        }
        match scrubbed {
            Ok(scrubbed) => {
                let end = scrubbed.offsets.end;
                replica.log.record_damage(scrubbed);
                Some(end)
            }
            Err(error) if error.is_removed_file() => {
                let start = replica.log.log_start_offset();
                (start > offset).then_some(start)
            }
            Err(error) => {
                replica.fail(&error);
                None
            }
        }
    }

    /// Reads verified batches for a future log of this or another replica, and describes the log at that moment.
    ///
    /// # Errors
    /// `KAFKA_STORAGE_ERROR` if the replica is offline or the batches are damaged, which the next description then
    /// shows; `OFFSET_OUT_OF_RANGE` if the log does not have these offsets, or has changed during the read.
    pub async fn read_for_copy(&self, offsets: Range<Offset>) -> Result<ReplicaReadResponse, ErrorCode> {
        self.prefetch(DiskWork::InternalRead, offsets.clone(), CHUNK_BYTES).await;
        let (found, log, generation) = {
            let replica = self.lock_unless_stalled().map_err(storage_error)?;
            if replica.is_offline() {
                return Err(ErrorCode::KafkaStorageError);
            }
            let found =
                if offsets.is_empty() { Ok(None) } else { replica.log.read_for_copy(offsets.clone(), CHUNK_BYTES) };
            (found, replica.describe_log(), replica.activity.generation())
        };
        let read = match found {
            Ok(None) => Ok((Vec::new(), offsets.end)),
            Ok(Some(found)) => {
                let reading = move || read_verified(&found, offsets.end);
                self.disk().blocking(DiskWork::InternalRead, reading).await.map_err(|_| ErrorCode::KafkaStorageError)?
            }
            Err(ReadError::Log(error)) => Err(error),
            Err(error) => return Err(error.error_code()),
        };

        if self.lock().map_err(storage_error)?.activity.generation() != generation {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        match read {
            Ok((records, next_offset)) => {
                Ok(ReplicaReadResponse { error_code: 0, log, records: records.into(), next_offset })
            }
            Err(error) => {
                if self.on_read_error(&error, generation) && error.is_corruption() {
                    // Compaction may have left the rest of the segment at that offset empty.
                    if let Some(next) = self.scrub(offsets.start).await {
                        self.scrub(next).await;
                    }
                }
                Err(error.error_code())
            }
        }
    }
}

/// Returns the batches of `found` that are below `end`, and the offset after them.
fn read_verified(found: &LogSlice, end: Offset) -> Result<(Vec<u8>, Offset), LogError> {
    found.check()?;
    if found.base_offset >= end {
        return Ok((Vec::new(), end));
    }
    found.read().map_err(|error| LogError::io("read", "a segment", error))
}
