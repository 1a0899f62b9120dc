//! Pure. What is going on with a replica's log, and therefore what else may happen to it now.
//!
//! Slow work on a log runs outside the replica's lock: a flush, a copy, a repair. [`LogActivity`] records when each
//! begins and ends. Any of them can run together.
//!
//! | Activity | Begins with | Ends with | Appends and truncations | A follower's next fetch | Compaction |
//! |---|---|---|---|---|---|
//! | A flush that a commit waits for | `begin_flush` | `end_flush` | go on | waits, unless `fetch_during_flush` | goes on |
//! | The sync of a truncation | `begin_sync` | `end_sync` | the log rejects appends | waits | goes on |
//! | A copy of the log | `pause_compaction` | `resume_compaction` | go on | goes on | waits |
//! | The swap at the end of a move | `freeze` | `unfreeze` | wait | goes on | waits for that copy |
//! | A quarantine | `request_quarantine` | `end_quarantine` | its truncation waits | waits | waits for that copy |
//! | A repair | `begin_repair`, `mark_outdated` | `on_replaced`, `end_needless_repair` | go on, unless outdated | goes on | waits |
//! | Another replica's repair from this log | `on_copied` | a minute later | go on | goes on | keeps tombstones |
//! | The next epoch of the same leader | `begin_next_epoch` | its start | appends wait, but only a second for a manifest | | goes on |
//!
//! Work outside the lock must also learn whether the log is still the one that it has read. It compares the
//! [`LogGeneration`] from before and after.
//!
//! The replica's role is not here: [`super::state`] decides who may append and fetch at all.

use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset};
use protocol::internal::RepairStatus;
use runtime::mutant;
use std::ops::Range;
use std::time::Duration;

/// The fetcher's poll interval while replicated records or a truncation are being synced.
const FLUSH_PAUSE: Duration = Duration::from_millis(5);
/// The fetcher's poll interval while records are being quarantined.
const QUARANTINE_PAUSE: Duration = Duration::from_millis(100);
/// For how long after its last read another replica counts as copying the log.
const COPY_IDLE_MS_MAX: u64 = 60_000;
/// For how long appends wait for the next epoch of the same leader, if that needs the manifest of a tiered partition.
const EPOCH_WAIT_MS_MAX: u64 = 1_000;

/// Changes whenever an offset or a file position of a log may stop naming the same record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogGeneration {
    /// How often records were cut from the log.
    pub truncations: u64,
    /// How often a copy has replaced the log.
    pub replacements: u64,
}

/// The state of a log that must be rebuilt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// The leader, with its leader epoch, from whose log this one cannot continue because of compaction.
    pub outdated_by: Option<(BrokerId, LeaderEpoch)>,
    /// Whether an operator has given up the records that no running replica has.
    pub accepts_loss: bool,
    /// The size in bytes that the rebuilt log is expected to reach, if that is more than the current one has.
    pub size_min: u64,
    /// What the repair is doing or waiting for, for operators.
    pub status: RepairStatus,
    /// Whether the whole log has been verified since the damage was noticed.
    is_located: bool,
    /// The leader epoch in which this replica asks for a successor.
    resigns_in: Option<LeaderEpoch>,
}

/// The tail of a log that has a copy in a `-stray` directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedTail {
    /// From the first copied offset to the log end offset at the time of the copy.
    pub offsets: Range<Offset>,
    /// The log's [`LogGeneration::truncations`] at that time.
    pub truncations: u64,
    /// The replica's leader epoch at that time.
    pub leader_epoch: LeaderEpoch,
}

/// What a follower does next, if it may truncate records only once they are quarantined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuarantineStep {
    /// Copy the records, and call [`LogActivity::end_quarantine`].
    Copy,
    /// Try again when the running copy has ended.
    Wait,
    /// The records have a copy, or there are none.
    Truncate,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Quarantine {
    #[default]
    Idle,
    Copying,
    Copied(QuarantinedTail),
}

/// The work in progress on one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogActivity {
    generation: LogGeneration,
    /// The log end offset after the last truncation, if that has removed no committed record.
    tail_cut_at: Option<Offset>,
    is_flushing: bool,
    fetches_during_flush: bool,
    pending_syncs: usize,
    compaction_pauses: usize,
    is_frozen: bool,
    quarantine: Quarantine,
    repair: Option<Repair>,
    /// When another replica last read batches to rebuild its log.
    copied_at: Option<MonotonicMillis>,
    epoch_deadline: Option<MonotonicMillis>,
}

/// What may happen now.
impl LogActivity {
    /// Returns whether records may be appended or truncated.
    pub fn may_modify(&self) -> bool {
        !self.is_frozen
    }

    /// Returns whether a copy may take the place of the log, which then must not change.
    pub fn may_replace(&self) -> bool {
        self.is_frozen
    }

    /// Returns whether the cleaner may start on the log (`LogManager.abortAndPauseCleaning`).
    pub fn may_compact(&self) -> bool {
        self.compaction_pauses == 0 && self.repair.is_none()
    }

    /// Returns whether compaction may remove old tombstones and markers, after which a partial copy of this log could
    /// not continue.
    pub fn may_expire_tombstones(&self, now: MonotonicMillis) -> bool {
        self.copied_at.is_none_or(|copied_at| now >= copied_at.plus(COPY_IDLE_MS_MAX))
    }

    /// Returns whether a corrupt transaction index may be rebuilt from the records. If those are damaged too, every
    /// attempt could scan a segment in vain.
    pub fn may_rebuild_index(&self) -> bool {
        self.repair.is_none() && self.may_modify()
    }

    /// Returns how long a follower must wait before it fetches, if at all. It must not report records as replicated
    /// during a flush, or as removed before their truncation is durable. During a quarantine, its log is about to be
    /// truncated.
    #[mutant("fetch-before-truncation-sync", self.is_syncing() => false)]
    pub fn fetch_pause(&self) -> Option<Duration> {
        if self.is_flushing && !self.fetches_during_flush || self.is_syncing() {
            return Some(FLUSH_PAUSE);
        }
        if self.quarantine == Quarantine::Copying {
            return Some(QUARANTINE_PAUSE);
        }
        None
    }

    /// Returns for how long an append may still wait for the manifest that the leader's next epoch needs.
    pub fn epoch_wait(&self, now: MonotonicMillis) -> Option<Duration> {
        let deadline = self.epoch_deadline?;
        (now < deadline).then(|| Duration::from_millis(deadline.0 - now.0))
    }

    /// Returns whether a follower in `leader_epoch` is about to truncate records that may be below its high watermark,
    /// and so must not serve consumers.
    pub fn is_discarding(&self, leader_epoch: LeaderEpoch) -> bool {
        match &self.quarantine {
            Quarantine::Idle => false,
            Quarantine::Copying => true,
            Quarantine::Copied(tail) => {
                tail.truncations == self.generation.truncations && tail.leader_epoch == leader_epoch
            }
        }
    }

    /// Returns the value that work outside the lock compares afterwards.
    pub fn generation(&self) -> LogGeneration {
        self.generation
    }

    /// Returns whether a flush that a commit waits for is running.
    pub fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    /// Returns whether a truncation is not durable yet.
    pub fn is_syncing(&self) -> bool {
        self.pending_syncs > 0
    }
}

/// Flushes, copies and truncations.
impl LogActivity {
    /// Returns whether the caller must start the flush. It must not if one is running.
    #[must_use]
    pub fn begin_flush(&mut self) -> bool {
        !std::mem::replace(&mut self.is_flushing, true)
    }

    /// Records that the flush has ended, with or without success, and that no other follows.
    pub fn end_flush(&mut self) {
        assert!(self.is_flushing, "a flush ended that had not begun: {self:?}");
        self.is_flushing = false;
        self.fetches_during_flush = false;
    }

    /// Sets whether a follower goes on fetching during the flush that is running, if any.
    pub fn fetch_during_flush(&mut self, fetches: bool) {
        self.fetches_during_flush = fetches && self.is_flushing;
    }

    /// Records a change that must be durable before the follower fetches again.
    pub fn begin_sync(&mut self) {
        self.pending_syncs += 1;
    }

    /// Records that one such sync has ended, with or without success.
    pub fn end_sync(&mut self) {
        assert!(self.is_syncing(), "a sync ended that had not begun: {self:?}");
        self.pending_syncs -= 1;
    }

    /// Keeps the cleaner away until each call has had its [`Self::resume_compaction`].
    pub fn pause_compaction(&mut self) {
        self.compaction_pauses += 1;
    }

    /// Ends one pause.
    pub fn resume_compaction(&mut self) {
        assert!(self.compaction_pauses > 0, "compaction was resumed without a pause: {self:?}");
        self.compaction_pauses -= 1;
    }

    /// Holds the log still for a swap. Returns false if another move already does.
    #[must_use]
    pub fn freeze(&mut self) -> bool {
        !std::mem::replace(&mut self.is_frozen, true)
    }

    /// Returns whether the log was frozen, in which case the caller wakes the waiting appends.
    #[must_use]
    pub fn unfreeze(&mut self) -> bool {
        std::mem::take(&mut self.is_frozen)
    }

    /// Records a read by another replica that rebuilds its log from this one. It may be in the ISR meanwhile.
    pub fn on_copied(&mut self, now: MonotonicMillis) {
        self.copied_at = Some(now);
    }

    /// Records that the leader has got its next leader epoch.
    pub fn begin_next_epoch(&mut self, now: MonotonicMillis) {
        self.epoch_deadline = Some(now.plus(EPOCH_WAIT_MS_MAX));
    }

    /// Decides how to go on with a truncation that would remove `tail`, which reaches to the log end offset.
    #[must_use]
    #[mutant("truncates-without-copy", tail.is_empty() => true)]
    pub fn request_quarantine(&mut self, tail: Range<Offset>) -> QuarantineStep {
        if tail.is_empty() {
            return QuarantineStep::Truncate;
        }
        let has_copy = match &self.quarantine {
            Quarantine::Idle => false,
            Quarantine::Copying => return QuarantineStep::Wait,
            Quarantine::Copied(copied) => {
                let covers_tail = copied.offsets.start <= tail.start && copied.offsets.end == tail.end;
                covers_tail && copied.truncations == self.generation.truncations
            }
        };
        if has_copy {
            return QuarantineStep::Truncate;
        }
        self.quarantine = Quarantine::Copying;
        QuarantineStep::Copy
    }

    /// Records what the copy has saved, or `None` if it failed or was no longer needed.
    pub fn end_quarantine(&mut self, copied: Option<QuarantinedTail>) {
        assert_eq!(self.quarantine, Quarantine::Copying, "a quarantine ended that had not begun");
        self.quarantine = match copied {
            Some(tail) => {
                assert!(tail.truncations <= self.generation.truncations, "{tail:?} is ahead of {self:?}");
                Quarantine::Copied(tail)
            }
            None => Quarantine::Idle,
        };
    }

    /// Records a truncation, or another change after which a copy of the log must start again.
    pub fn on_truncated(&mut self) {
        assert!(self.may_modify(), "a frozen log was truncated: {self:?}");
        self.generation.truncations += 1;
        self.tail_cut_at = None;
    }

    /// Records that the truncation just now has removed no committed record, and has left the log with this end offset.
    pub fn on_tail_cut(&mut self, log_end_offset: Offset) {
        self.tail_cut_at = Some(log_end_offset);
    }

    /// Returns whether the only change since the generation `earlier` is a cut of the tail, at `offset` or above.
    pub fn has_only_cut_tail(&self, earlier: LogGeneration, offset: Offset) -> bool {
        let next = LogGeneration { truncations: earlier.truncations + 1, ..earlier };
        self.generation == next && self.tail_cut_at.is_some_and(|cut_at| cut_at >= offset)
    }

    /// Records that an operator has removed segment files, which can happen to a frozen log too.
    pub fn on_segments_removed(&mut self) {
        self.generation.truncations += 1;
        self.tail_cut_at = None;
    }

    /// Records that a verified copy has replaced the log, and returns the repair that this ends.
    pub fn on_replaced(&mut self) -> Option<Repair> {
        assert!(self.may_replace(), "a log was replaced without being frozen: {self:?}");
        self.generation.replacements += 1;
        self.repair.take()
    }
}

/// The repair. A change of its details does nothing if none is running, because it may just have ended.
impl LogActivity {
    /// Returns the repair, while the log is damaged or outdated.
    pub fn repair(&self) -> Option<Repair> {
        self.repair
    }

    /// Returns whether damage was noticed, and the log has not been searched for all of it yet.
    pub fn has_unlocated_damage(&self) -> bool {
        self.repair.is_some_and(|repair| !repair.is_located)
    }

    /// Returns whether the log takes no batches from its leader until it is rebuilt.
    pub fn is_outdated(&self) -> bool {
        self.repair.is_some_and(|repair| repair.outdated_by.is_some())
    }

    /// Returns whether [`Self::resign`] was called for this leader epoch, and the log still needs repair.
    pub fn has_resigned_in(&self, leader_epoch: LeaderEpoch) -> bool {
        self.repair.is_some_and(|repair| repair.resigns_in == Some(leader_epoch))
    }

    /// Records that the log may be damaged. Returns whether the repair is new, so that the caller must start it.
    #[must_use]
    pub fn begin_repair(&mut self) -> bool {
        let is_new = self.repair.is_none();
        self.repair.get_or_insert_default();
        is_new
    }

    /// Like [`Self::begin_repair`], for an intact log that cannot continue from that of `leader`.
    #[must_use]
    pub fn mark_outdated(&mut self, leader: Option<(BrokerId, LeaderEpoch)>) -> bool {
        let is_new = self.repair.is_none();
        let repair = self.repair.get_or_insert(Repair { is_located: true, ..Repair::default() });
        repair.outdated_by = leader;
        is_new
    }

    /// Forgets that the log is outdated if the leader's log may be another one now. `unclean_epoch` is the leader
    /// epoch of the last unclean election.
    pub fn on_leader_known(&mut self, leader: Option<BrokerId>, unclean_epoch: Option<LeaderEpoch>) {
        let Some(repair) = &mut self.repair else { return };
        let Some((old_leader, old_epoch)) = repair.outdated_by else { return };
        if leader != Some(old_leader) || unclean_epoch > Some(old_epoch) {
            repair.outdated_by = None;
        }
    }

    /// Records that the whole log has been verified.
    pub fn on_damage_located(&mut self) {
        if let Some(repair) = &mut self.repair {
            repair.is_located = true;
        }
    }

    /// Makes the repair wait for room for a log of at least `bytes`.
    pub fn expect_rebuilt_size(&mut self, bytes: u64) {
        if let Some(repair) = &mut self.repair {
            repair.size_min = repair.size_min.max(bytes);
        }
    }

    /// Records what the repair is doing, and returns the repair if that has changed.
    pub fn set_repair_status(&mut self, status: RepairStatus) -> Option<Repair> {
        let repair = self.repair.as_mut()?;
        let before = std::mem::replace(&mut repair.status, status);
        (before != status).then_some(*repair)
    }

    /// Lets the repair give up the records that no running replica has.
    pub fn accept_data_loss(&mut self) {
        if let Some(repair) = &mut self.repair {
            repair.accepts_loss = true;
        }
    }

    /// Makes a damaged leader ask for a successor in this leader epoch.
    pub fn resign(&mut self, leader_epoch: LeaderEpoch) {
        if let Some(repair) = &mut self.repair {
            repair.resigns_in = Some(leader_epoch);
        }
    }

    /// Ends the repair if its cause is gone, for example with a deleted segment.
    pub fn end_needless_repair(&mut self, has_known_damage: bool) {
        let is_needed = has_known_damage || self.has_unlocated_damage() || self.is_outdated();
        if !is_needed {
            self.repair = None;
        }
    }
}

#[cfg(test)]
mod tests;
