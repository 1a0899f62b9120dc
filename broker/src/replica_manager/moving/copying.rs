//! Fills a future log with verified batches: those of the replica's own log, and where that is damaged or outdated,
//! those of other replicas. [`super::plan`] chooses the sources.

use super::plan::{CopyPlan, CopyPosition, Source, Step, with_history};
use super::{MoveError, MoveProgress, POLL_INTERVAL};
use crate::clock::monotonic_now;
use crate::partition::{Partition, activity::Repair, replica::moving::MoveSource};
use crate::replica_manager::{ReplicaManager, peers::Peers, repairs::RETRY_BACKOFF};
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::internal::{CompactionState, LogDescription, RepairStatus, ReplicaReadResponse};
use protocol::record_batch::BatchHeader;
use runtime::{mutant, rand, sometimes, time};
use std::ops::Range;
use storage::{Log, directory, log::hole_batch};

/// The maximum number of bytes that are left to copy when the log is frozen.
const FROZEN_BYTES_MAX: u64 = 16 << 20;

/// A future log while it is filled.
pub(super) struct FutureLog<'a> {
    pub manager: &'a ReplicaManager,
    pub partition: &'a Partition,
    /// The replica when the copy began.
    pub origin: &'a mut MoveSource,
    pub progress: &'a MoveProgress,
    pub log: Log,
    /// Whether the copy is in the replica's own log directory, and so has no other purpose than a repair.
    pub is_in_place: bool,
    pub position: CopyPosition,
    /// The replica's log end offset when the copy took the state of the earlier producers, which depends on all batches.
    pub producers_taken_at: Offset,
    pub peers: Option<Peers>,
    /// The offset of the hole for which the other replicas were last asked again.
    pub asked_for: Option<Offset>,
    /// See [`with_history`].
    pub borrowed_epoch: Option<LeaderEpoch>,
}

impl FutureLog<'_> {
    /// Copies and flushes, until so little arrives meanwhile that producers can wait for the rest.
    pub async fn converge(&mut self) -> Result<(), MoveError> {
        loop {
            let last = self.partition.lock()?.state().log_end_offset().plus(-1);
            let size = self.partition.lock()?.log().size_from(last);
            self.catch_up(false).await?;
            self.log.flush().await?;
            if self.partition.lock()?.log().size_from(last).saturating_sub(size) <= FROZEN_BYTES_MAX {
                return Ok(());
            }
        }
    }

    /// Copies up to the log end offset at the time of the call: under load the copy would never reach a later one.
    /// While the log `is_frozen`, producers are waiting, so the copy waits for nothing.
    #[mutant("deletion-aborts-move", own.log.offsets.start => self.origin.log.offsets.start)]
    pub async fn catch_up(&mut self, is_frozen: bool) -> Result<(), MoveError> {
        let mut target = self.partition.lock()?.state().log_end_offset();
        let mut has_waited = false;
        loop {
            self.progress.check(self.partition)?;
            self.progress.record(&self.log);
            let needed_end = self.position.offset.max(self.producers_taken_at);
            let own = self.partition.lock()?.continue_copy(self.origin, needed_end);
            let own = own.ok_or(MoveError::Changed)?;
            target = target.min(own.log.offsets.end);
            if self.is_in_place && self.partition.lock()?.end_needless_repair() {
                return Err(MoveError::Cancelled);
            }
            // Retention and DeleteRecords may overtake the copy.
            let start = own.log.offsets.start;
            if self.position.offset <= start {
                self.position = CopyPosition::at(start);
            }
            if self.position.offset >= target {
                return self.start_at(self.position.offset).await;
            }
            if !is_frozen && self.is_throttled(&own)? {
                time::sleep(POLL_INTERVAL).await;
                continue;
            }
            let Some(obstacle) = self.step(&own, start..target).await? else {
                has_waited = false;
                continue;
            };
            // The first time, a replica may merely have failed one read.
            if std::mem::replace(&mut has_waited, true) {
                self.partition.lock()?.set_repair_status(obstacle);
            }
            if is_frozen || obstacle == RepairStatus::NoSpace && self.log.size() > 0 {
                return Err(MoveError::Changed);
            }
            time::sleep(RETRY_BACKOFF).await;
            if let Some(peers) = &mut self.peers {
                peers.refresh(self.manager, self.partition.id()).await;
            }
        }
    }

    /// Returns whether the copy must pause. A follower that only catches up also obeys its replication throttle.
    fn is_throttled(&self, own: &MoveSource) -> Result<bool, MoveError> {
        let throttles = &self.manager.context.throttles;
        let is_outdated = own.repair.is_some_and(|repair| repair.outdated_by.is_some());
        let is_catching_up =
            is_outdated && own.log.damage.is_empty() && self.partition.lock()?.waits_for_follower_throttle();
        let now = monotonic_now();
        Ok(throttles.moves.is_exceeded(now) || is_catching_up && throttles.followers.is_exceeded(now))
    }

    /// Copies one chunk, or returns what the copy has to wait for.
    async fn step(&mut self, own: &MoveSource, offsets: Range<Offset>) -> Result<Option<RepairStatus>, MoveError> {
        let tp = self.partition.id();
        let local = self.manager.context.local;
        let repair = own.repair.unwrap_or_default();
        if self.peers.is_none() && (own.repair.is_some() || !own.log.damage.is_empty()) {
            self.peers.insert(Peers::default()).refresh(self.manager, tp).await;
        }
        if self.is_in_place && !self.check_room(&own.log, repair)? {
            return Ok(Some(RepairStatus::NoSpace));
        }
        let own = &self.history(own).ok_or(MoveError::Changed)?;
        let sources = self.sources(own, repair);
        let has_all_sources = repair.outdated_by.is_none() && self.peers.as_ref().is_some_and(|it| it.is_complete);
        let accepts_loss = repair.accepts_loss && has_all_sources;
        let from = self.position.offset;
        let plan = CopyPlan { sources: &sources, offsets, accepts_loss };
        let (source, chunk) = match plan.next_step(self.position) {
            Step::Copy(source, to) => {
                self.partition.lock()?.set_repair_status(RepairStatus::Rebuilding);
                let Some(chunk) = self.read(source, from..to, own).await else {
                    time::sleep(POLL_INTERVAL).await;
                    return Ok(None);
                };
                (source, chunk)
            }
            // A replica may have started since the copy began.
            Step::Skip(_) if self.asked_for != Some(from) => {
                self.asked_for = Some(from);
                self.peers = None;
                return Ok(None);
            }
            Step::Skip(to) => return self.give_up(to).await.map(|()| None),
            Step::Restart => return Err(MoveError::Changed),
            Step::Wait => return Ok(Some(RepairStatus::NoIntactCopy)),
        };
        sometimes!(source.broker != local, "a future log copied records from another replica");
        runtime::mark!(
            source.broker != local && from < source.compaction.expiry.below && !self.log.config().compacts,
            "a repair copies past expired tombstones of a formerly compacted topic"
        );
        if source.broker != local && self.partition.summary().throttled.follower {
            self.manager.context.throttles.followers.record(chunk.records.len() as u64, monotonic_now());
        }
        let compaction = self.position.continued_from(source).unwrap_or_else(|| self.joined(source.compaction));
        self.append(&chunk.records, chunk.next_offset, compaction).await?;
        Ok(None)
    }

    /// Returns whether the log directory has room for the rest of the copy. A copy that runs out of room is discarded, so
    /// the next one waits for a quarter more: it would otherwise fill the disk again and again.
    fn check_room(&self, own: &LogDescription, repair: Repair) -> Result<bool, MoveError> {
        let copied = self.log.size();
        let mut expected = own.size.max(repair.size_min).max(copied);
        // The size of a log that may have lost its first segments says little.
        if own.damage.first().is_some_and(|damage| damage.start == own.offsets.start) {
            let peers = self.peers.iter().flat_map(|peers| peers.logs.values());
            let intact_sizes = peers.filter(|log| log.damage.is_empty()).map(|log| log.size);
            expected = expected.max(intact_sizes.min().unwrap_or(0));
        }
        if directory::has_room(self.log.disk(), expected - copied) {
            return Ok(true);
        }
        if copied > 0 {
            expected += expected / 4;
        }
        if expected > own.size {
            self.partition.lock()?.expect_rebuilt_size(expected);
        }
        Ok(false)
    }

    /// Reads one chunk of `offsets`. Returns `None` if the source has failed or changed, which the next step then knows.
    async fn read(
        &mut self,
        source: &Source,
        offsets: Range<Offset>,
        own: &LogDescription,
    ) -> Option<ReplicaReadResponse> {
        let from = offsets.start;
        let to = source.end_from(offsets.start)?.min(offsets.end);
        let chunk = match self.peers.as_mut().filter(|_| source.broker != self.manager.context.local) {
            Some(peers) => peers.read(source.broker, self.partition.id(), from..to).await?,
            None => self.partition.read_for_copy(from..to).await.ok()?,
        };
        let now = self.source(source.broker, &chunk.log, own);
        let is_supplied = from < chunk.next_offset && Some(chunk.next_offset) <= now.end_from(from);
        (is_supplied && now.compaction == source.compaction).then_some(chunk)
    }

    /// Calls [`with_history`] for the leader's log. The others may have diverged, which is only better than a hole.
    fn history(&mut self, own: &MoveSource) -> Option<LogDescription> {
        let leader = self.manager.context.image.get().partition(self.partition.id()).and_then(|state| state.leader);
        let may_lend = |broker| leader == Some(broker) || own.repair.is_some_and(|repair| repair.accepts_loss);
        let logs = self.peers.iter().flat_map(|peers| &peers.logs);
        let lenders: Vec<_> = logs.filter_map(|(broker, log)| may_lend(*broker).then_some(log)).collect();
        with_history(&own.log, &lenders, &mut self.borrowed_epoch)
    }

    /// Returns the logs to copy from. An outdated log must afterwards continue from the leader's, so it takes only that.
    fn sources(&self, own: &LogDescription, repair: Repair) -> Vec<Source> {
        let peers = self.peers.iter().flat_map(|peers| &peers.logs).map(|(broker, log)| (*broker, log));
        let all = [(self.manager.context.local, own)].into_iter().chain(peers);
        let usable = all.filter(|(broker, _)| repair.outdated_by.is_none_or(|(leader, _)| leader == *broker));
        usable.map(|(broker, log)| self.source(broker, log, own)).collect()
    }

    fn source(&self, broker: BrokerId, log: &LogDescription, own: &LogDescription) -> Source {
        if broker == self.manager.context.local {
            Source::own(broker, log)
        } else {
            Source::peer(broker, log, own, self.manager.context.unclean_epoch(self.partition.id()))
        }
    }

    fn joined(&self, other: CompactionState) -> CompactionState {
        let joined = self.position.compaction.unwrap_or_default().joined(other, rand::uuid().as_u64_pair().1);
        CompactionState { clean_below: Offset::ZERO, ..joined }
    }

    /// Leaves a hole up to `to`. The followers learn of its offset gap as of one that compaction has left.
    async fn give_up(&mut self, to: Offset) -> Result<(), MoveError> {
        let partition = self.partition;
        let first = self.position.offset;
        let last = to.plus(-1);
        tracing::error!(partition = %partition.id(), topic = %partition.topic(), %first, %last, "giving up damaged records, as an operator requested");
        let leader_epoch =
            partition.lock()?.log().epoch_for(last).max(self.log.latest_epoch()).unwrap_or(LeaderEpoch(0));
        let compaction = self.joined(CompactionState { compacted_below: to, ..CompactionState::default() });
        self.append(&hole_batch(last, leader_epoch), to, compaction).await
    }

    async fn append(&mut self, records: &[u8], next: Offset, compaction: CompactionState) -> Result<(), MoveError> {
        // The log may start inside its first batch.
        let from = self.position.offset;
        self.start_at(BatchHeader::parse(records).map_or(from, |first| first.base_offset.min(from))).await?;
        self.log.set_compaction_state(compaction)?.await?;
        self.log.append_as_follower(records)?;
        // A log that cannot roll takes only some of the batches.
        let next = if records.is_empty() { next } else { self.log.log_end_offset() };
        let high_watermark = self.partition.lock()?.state().high_watermark();
        self.log.release_transactions(high_watermark);
        self.manager.context.throttles.moves.record(records.len() as u64, monotonic_now());
        self.position.offset = next;
        self.position.compaction = Some(compaction);
        Ok(())
    }

    /// Starts the log at `offset`, with the state of the earlier producers, if nothing is copied yet.
    #[mutant("move-forgets-producers", replica.log().producers_below(offset) => storage::ProducerState::new(offset))]
    async fn start_at(&mut self, offset: Offset) -> Result<(), MoveError> {
        if self.position.compaction.is_none() && self.log.log_end_offset() != offset {
            let producers = {
                let replica = self.partition.lock()?;
                self.producers_taken_at = replica.state().log_end_offset();
                replica.log().producers_below(offset)
            };
            self.log.truncate_fully_with_producers(producers)?.await?;
        }
        Ok(())
    }
}
