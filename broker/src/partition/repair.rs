//! A replica's side of the repair of its log: whether it needs one, where the damage is, and the verified reads from
//! which it and the other replicas rebuild their logs. `docs/repair.md` has the steps of a repair. The design is
//! protocol-aware recovery (Alagappan et al., FAST 2018).

use super::removed_segments::OtherCopy;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use crate::event::{DirectoryAction, ReplicaEvent};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::internal::{
    CompactionState, DamageReport, LogCondition, LogDescription, RepairStatus, ReplicaReadResponse,
};
use runtime::disk::DiskWork;
use runtime::{mutated, observe, rand, reachable};
use std::ops::Range;
use storage::{LogError, LogSlice, ReadError};

/// The maximum number of bytes to copy in one read.
const CHUNK_BYTES: usize = 1 << 20;

/// The state of a log that must be rebuilt.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repair {
    /// The leader, with its leader epoch, from whose log this one cannot continue because of compaction.
    pub outdated_by: Option<(BrokerId, LeaderEpoch)>,
    /// Whether an operator has given up the records that no running replica has.
    pub accepts_loss: bool,
    /// The size in bytes that the rebuilt log is expected to reach, if that is more than the current one has.
    pub size_min: u64,
    status: RepairStatus,
    /// Whether the whole log has been verified since the damage was noticed.
    is_located: bool,
    /// The leader epoch in which this replica asks for a successor.
    resigns_in: Option<LeaderEpoch>,
}

impl Replica {
    pub(super) fn describe_log(&self) -> LogDescription {
        LogDescription {
            offsets: self.log.log_start_offset()..self.log.log_end_offset(),
            damage: self.log.damage(),
            condition: match self.repair {
                _ if self.log.is_read_only() => LogCondition::ReadOnly,
                Some(_) => LogCondition::NeedsRepair,
                None if self.log.missing_below().is_some() => LogCondition::NeedsRepair,
                None => LogCondition::Intact,
            },
            epochs: self.log.epochs().iter().map(|entry| (entry.leader_epoch, entry.start_offset)).collect(),
            agreed_epoch: self.last_agreed_epoch(),
            compaction: self.log.compaction_state(),
            size: self.log.size(),
        }
    }

    fn is_damaged(&self) -> bool {
        self.log.needs_repair() || self.repair.is_some_and(|repair| !repair.is_located)
    }
}

impl Partition {
    /// Returns whether the log has damage, located or not, or lacks its first segments.
    pub fn is_damaged(&self) -> bool {
        let replica = self.replica.lock();
        replica.is_damaged() || replica.log.missing_below().is_some()
    }

    /// Returns whether the log has known damage other than missing first segments.
    pub fn is_damaged_after_start(&self) -> bool {
        self.replica.lock().log.is_damaged_after_start()
    }

    /// Returns whether the replica is online, and its log is damaged or outdated.
    pub fn needs_repair(&self) -> bool {
        let replica = self.replica.lock();
        replica.repair.is_some() && !matches!(replica.state.role(), ReplicaRole::Offline)
    }

    /// Describes the damage of the log for an operator, or returns `None` if it needs no repair.
    pub fn damage_report(&self) -> Option<DamageReport> {
        let Replica { repair, log, .. } = &*self.replica.lock();
        repair.map(|repair| DamageReport {
            offsets: log.damage(),
            is_read_only: log.is_read_only(),
            status: repair.status,
        })
    }

    /// Has the whole log verified, and rebuilt if it is damaged.
    pub fn request_repair(&self) {
        self.begin_repair(&mut self.replica.lock(), Repair::default());
    }

    fn begin_repair<'a>(&self, replica: &'a mut Replica, initial: Repair) -> &'a mut Repair {
        if replica.repair.is_none() {
            replica.log.cancel_compaction();
            // The send fails only if the receiver has already stopped.
            let _ = self.context.repairs.send(self.id);
        }
        replica.repair.get_or_insert(initial)
    }

    /// Handles a read that failed verification. The replica keeps its log, and serves the other records.
    pub(super) fn on_damage(&self, replica: &mut Replica, error: &LogError) {
        if replica.repair.is_none() {
            tracing::error!(partition = %self.id, topic = %self.topic, %error, "log corruption detected");
            reachable!("log corruption detected");
            observe::emit(|| ReplicaEvent::CorruptionFound { partition: self.id });
        }
        self.begin_repair(replica, Repair::default());
    }

    /// Starts the repair of damage that log recovery or a truncation has found, and forgets what an earlier leader
    /// has made outdated.
    pub(super) fn update_repair(&self, replica: &mut Replica) {
        if replica.log.needs_repair() {
            self.begin_repair(replica, Repair::default());
        }
        if let Some(repair) = &mut replica.repair {
            repair.outdated_by.take_if(|(leader, epoch)| {
                replica.state.leader() != Some(*leader) || self.unclean_epoch() > Some(*epoch)
            });
        }
    }

    /// Returns the compaction state that a follower's log has once it continues from the leader's. If it cannot, it is
    /// outdated and gets rebuilt: it lacks a tombstone or marker that has expired, or its cleaner has removed records in
    /// favour of later ones that an unclean election has lost.
    pub(super) fn continue_from(&self, replica: &mut Replica, leader: CompactionState) -> Option<CompactionState> {
        let own = replica.log.compaction_state();
        let start = replica.log.log_start_offset();
        let end = replica.log.log_end_offset();
        let is_compacted_ahead = own.compacted_below > end && start < end;
        let lacks_records = is_compacted_ahead && self.may_be_last_copy(replica) && !own.is_confirmed_by(leader);
        let mut continued = own.continued_from(leader, end, start == end);
        if continued.is_none() && replica.log.producers().open_transactions().next().is_none() {
            continued = own.switched_to(leader, end, rand::uuid().as_u64_pair().1);
        }
        let continued = mutated!("follower-skips-expired-tombstone", continued, Some(own));
        let continued = continued.filter(|_| !mutated!("follower-keeps-overcompacted-log", lacks_records, false));
        if continued.is_none() && replica.repair.is_none_or(|repair| repair.outdated_by.is_none()) {
            reachable!("a follower's compacted log is outdated");
            tracing::warn!(partition = %self.id, topic = %self.topic, "compacted log cannot continue from the leader's: rebuilding it");
            let leader = replica.state.leader().map(|leader| (leader, replica.state.leader_epoch()));
            self.begin_repair(replica, Repair { is_located: true, ..Repair::default() }).outdated_by = leader;
        }
        continued.filter(|_| replica.repair.is_none_or(|repair| repair.outdated_by.is_none()))
    }

    /// Ends the repair after a verified copy has replaced the log.
    pub(super) fn end_repair(&self, replica: &mut Replica) {
        if let Some(repair) = replica.repair.take() {
            reachable!("a log was rebuilt");
            // An operator who has seen the error must see its end, at any usual log level.
            tracing::warn!(partition = %self.id, topic = %self.topic, "log repaired");
            replica.agreed_epoch = replica.agreed_epoch.max(repair.outdated_by.map(|(_, epoch)| epoch));
            DirectoryAction::Rebuilt { log_end_offset: replica.log.log_end_offset() }.emit(self.id);
        }
    }

    /// Ends the repair if its cause is gone, for example with a deleted segment. Returns whether none is needed.
    pub fn end_needless_repair(&self) -> bool {
        let replica = &mut *self.replica.lock();
        let is_damaged = replica.is_damaged();
        replica.repair.take_if(|repair| !is_damaged && repair.outdated_by.is_none());
        replica.repair.is_none()
    }

    /// Makes the repair wait for room for a log of at least `bytes`.
    pub fn expect_rebuilt_size(&self, bytes: u64) {
        if let Some(repair) = &mut self.replica.lock().repair {
            repair.size_min = repair.size_min.max(bytes);
        }
    }

    /// Records what the repair is doing, and tells the operator if it cannot go on.
    pub fn set_repair_status(&self, status: RepairStatus) {
        let Replica { repair: Some(repair), log, .. } = &mut *self.replica.lock() else { return };
        let topic = &self.topic;
        let index = self.id.partition;
        let advice = match status {
            _ if std::mem::replace(&mut repair.status, status) == status => return,
            RepairStatus::Rebuilding => return,
            RepairStatus::NoSpace => {
                format!("free {} bytes in its log directory, or move the replica", log.size().max(repair.size_min))
            }
            RepairStatus::NoIntactCopy => format!(
                "no running replica has an intact copy; start the others, or give the records up with \
                 `gregor topic repair {topic} --partition {index} --accept-data-loss`"
            ),
        };
        tracing::error!(partition = %self.id, %topic, damaged_offsets = ?log.damage(), "log cannot be repaired yet: {advice}");
    }

    /// Lets the repair give up the records that no running replica has.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` on a follower, which takes the hole from its leader.
    pub fn accept_data_loss(&self) -> Result<(), ErrorCode> {
        let mut replica = self.replica.lock();
        replica.state.check_epoch(None, true).map_err(|rejection| rejection.error_code())?;
        replica.repair.iter_mut().for_each(|repair| repair.accepts_loss = true);
        Ok(())
    }

    /// Makes a damaged leader ask for a successor in this leader epoch.
    pub fn resign(&self, leader_epoch: LeaderEpoch) {
        self.replica.lock().repair.iter_mut().for_each(|repair| repair.resigns_in = Some(leader_epoch));
    }

    /// Returns whether [`Self::resign`] was called for this leader epoch, and the log still needs repair. Also true
    /// if an in-sync follower has segments that were removed here.
    pub fn resigns_in(&self, leader_epoch: LeaderEpoch) -> bool {
        let replica = self.replica.lock();
        let has_resigned = replica.repair.is_some_and(|repair| repair.resigns_in == Some(leader_epoch));
        has_resigned || replica.other_copy() == Some(OtherCopy::InSync)
    }

    /// Syncs a log with new damage, so that no crash cuts it off there. Returns whether it has any.
    pub async fn sync_new_damage(&self) -> bool {
        let flush = {
            let replica = self.replica.lock();
            replica.repair.filter(|repair| !repair.is_located).map(|_| replica.log.flush())
        };
        let Some(flush) = flush else { return false };
        flush.await.inspect_err(|error| self.on_failure(error)).is_ok()
    }

    /// Verifies the whole log, so that the repair knows what it needs.
    pub async fn locate_damage(&self) {
        let end = self.status().log_end_offset;
        let mut offset = Offset(-1);
        while offset < end
            && let Some(next) = self.scrub(offset).await
        {
            offset = next;
        }
        self.replica.lock().repair.iter_mut().for_each(|repair| repair.is_located = true);
    }

    /// Verifies the segment with `offset`, and returns the offset to verify next, if there is one.
    async fn scrub(&self, offset: Offset) -> Option<Offset> {
        let (scrub, generation) = {
            let replica = self.replica.lock();
            // The log is not compacted during a repair.
            (replica.repair.and(replica.log.scrub(offset))?, replica.log_generation())
        };
        let scrubbed = self.disk().blocking(DiskWork::Maintenance, move || scrub.run()).await.ok()?;
        let mut replica = self.replica.lock();
        match scrubbed {
            _ if replica.log_generation() != generation || replica.repair.is_none() => Some(offset),
            Ok(scrubbed) => {
                let end = scrubbed.offsets.end;
                replica.log.record_damage(scrubbed);
                Some(end)
            }
            Err(error) if error.is_removed_file() => {
                Some(replica.log.log_start_offset()).filter(|start| *start > offset)
            }
            Err(error) => {
                self.fail(&mut replica, &error);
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
        let locate = || {
            let replica = self.replica.lock();
            let found =
                if offsets.is_empty() { Ok(None) } else { replica.log.read_for_copy(offsets.clone(), CHUNK_BYTES) };
            let is_online = !matches!(replica.state.role(), ReplicaRole::Offline);
            is_online.then(|| (found, replica.describe_log(), replica.log_generation()))
        };
        let (found, log, generation) = self.unless_stalled(locate).flatten().ok_or(ErrorCode::KafkaStorageError)?;
        let read = match found {
            Ok(None) => Ok((Vec::new(), offsets.end)),
            Ok(Some(found)) => {
                let reading = move || read_verified(&found, offsets.end);
                self.disk().blocking(DiskWork::InternalRead, reading).await.map_err(|_| ErrorCode::KafkaStorageError)?
            }
            Err(ReadError::Log(error)) => Err(error),
            Err(error) => return Err(error.error_code()),
        };
        match read {
            _ if self.replica.lock().log_generation() != generation => Err(ErrorCode::OffsetOutOfRange),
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
