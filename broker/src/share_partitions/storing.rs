//! The task of a share partition. It loads the state from the share coordinator, writes its changes, ends expired locks
//! and writes dead letters. None of the last three waits for another.

use super::{SharePartition, SharePartitionManager, partition::Delivery};
use crate::{
    clock::{monotonic_now, wall_now},
    event::{ChangeCause, DeliveryAction},
    partition::{
        position::IsolationLevel,
        replica::offset_lookup::{LookupOrigin, OffsetSpec},
    },
    share_coordinator::{
        dead_letters::{DeadLetterCause, DeadLetterWriter},
        persister::{SharePersister, ShareState},
    },
};
use metadata::config::share::ShareOffsetReset;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, WallMillis},
    share::StateEpoch,
};
use runtime::{
    mutant, reachable, sometimes,
    sync::{OwnedSemaphorePermit, oneshot},
    task, time,
};
use shares::partition::{DeadLetters, SharePartitionState, StateWrite};
use std::{convert::Infallible, sync::Arc, time::Duration};

/// The time for one request to the share coordinator, with the persister's retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a failure.
const BACKOFF: Duration = Duration::from_millis(50);
/// The interval at which an unused share partition is dropped, and a used one compared with the stored state.
const REVIEW_INTERVAL_MS: u64 = 10_000;

/// What the share coordinator has, unless the group was reset or deleted.
struct StoredPosition {
    state_epoch: StateEpoch,
    start_offset: Offset,
}

impl StoredPosition {
    fn matches(&self, found: &ShareState) -> bool {
        found.state_epoch == self.state_epoch && found.start_offset == Some(self.start_offset)
    }
}

impl SharePartition {
    /// Runs until the share partition ends. It holds `permit` until the state has loaded.
    pub(super) async fn run(self: Arc<Self>, manager: Arc<SharePartitionManager>, permit: OwnedSemaphorePermit) {
        let error = runtime::select! {
            () = self.closed.notified() => ErrorCode::NotLeaderOrFollower,
            () = self.run_timers(&manager) => ErrorCode::NotLeaderOrFollower,
            error = self.serve(&manager, permit) => error,
        };
        self.close(error);
        manager.remove_if(&self, &|| true);
    }

    /// Loads the state whenever that in memory has become useless. Returns the error for fetches if it cannot.
    async fn serve(&self, manager: &SharePartitionManager, permit: OwnedSemaphorePermit) -> ErrorCode {
        let mut permit = Some(permit);
        loop {
            let loaded = self.load(&manager.persister).await;
            drop(permit.take());
            let stored = match loaded {
                Ok(stored) => stored,
                Err(error) => {
                    tracing::debug!(key = %self.key, %error, "share partition failed to load");
                    // Clients fetch again at once.
                    time::sleep(BACKOFF).await;
                    return fetch_error(error);
                }
            };
            let Err(error) = runtime::select! {
                failed = self.store(&manager.persister, stored) => failed,
                failed = self.write_dead_letters(&manager.dead_letters) => failed,
            };
            reachable!("a leader discarded the state of a share partition");
            tracing::info!(key = %self.key, %error, "leader discarded the state of a share partition");
            self.discard(&mut self.lock());
            time::sleep(BACKOFF).await;
        }
    }

    #[mutant("share-leader-ignores-chosen-start", write.start_offset => Offset::ZERO, 2 of 2)]
    async fn load(&self, persister: &SharePersister) -> Result<StoredPosition, ErrorCode> {
        let ShareState { state_epoch, start_offset, batches, .. } = self.read(persister).await?;
        runtime::mark!(
            start_offset > Some(Offset::ZERO),
            "a leader resumes a share partition after its finished records"
        );
        let start_offset = match start_offset {
            Some(stored) => stored,
            None => {
                // Stored before the first delivery: the next leader would choose a later offset, and skip records.
                let write = StateWrite { start_offset: self.initial_offset().await?, batches: Vec::new() };
                self.emit(&|| DeliveryAction::ChoseStart(write.start_offset));
                self.write(persister, state_epoch, &write).await?;
                write.start_offset
            }
        };
        let log_end_offset = self.partition.lock_unless_stalled().ok().map(|replica| replica.state().log_end_offset());
        let delivery = &mut *self.lock();
        delivery.error.map_or(Ok(()), Err)?;
        let state = SharePartitionState::load(delivery.delivery_config(), start_offset, &batches);
        sometimes!(state.dead_letters().next().is_some(), "a leader resumed the dead letters of its predecessor");
        if let Some(log_end_offset) = log_end_offset.filter(|end| *end < state.end_offset()) {
            tracing::warn!(
                key = %self.key, %log_end_offset, state_end_offset = %state.end_offset(),
                "share group is ahead of the log and may skip new records; reset its offsets to deliver them"
            );
        }
        self.emit(&|| DeliveryAction::Loaded(state_epoch, StateWrite { start_offset, batches: batches.clone() }));
        delivery.state = Some(state);
        delivery.complete_read();
        self.metrics.loads.add(1);
        Ok(StoredPosition { state_epoch, start_offset })
    }

    /// Applies `share.auto.offset.reset`. A new leader may have to wait for its high watermark (KIP-207).
    async fn initial_offset(&self) -> Result<Offset, ErrorCode> {
        self.emit(&|| DeliveryAction::ChoosingStart);
        let strategy = self.lock().config.auto_offset_reset;
        let specs = match strategy {
            ShareOffsetReset::Earliest => {
                vec![runtime::mutated!("share-earliest-starts-at-end", OffsetSpec::Earliest, OffsetSpec::Latest)]
            }
            ShareOffsetReset::Latest => vec![OffsetSpec::Latest],
            // The end applies if all records are older. It comes first, so that no record slips between the lookups.
            ShareOffsetReset::ByDuration(age) => {
                let since = wall_now().0.saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
                vec![OffsetSpec::Latest, OffsetSpec::AtTimestamp(WallMillis(since.max(0)))]
            }
        };
        let mut offset = None;
        let origin = LookupOrigin::Client(IsolationLevel::ReadUncommitted);
        for spec in specs {
            let listed = self.partition.list_offset(None, spec, origin).await;
            offset = listed.map_err(|error| error.error_code())?.map(|listed| listed.offset).or(offset);
        }
        offset.ok_or(ErrorCode::OffsetNotAvailable)
    }

    /// Reads the stored state, which fences earlier leaders. Waits for as long as the coordinator is unavailable.
    async fn read(&self, persister: &SharePersister) -> Result<ShareState, ErrorCode> {
        loop {
            self.lock().start_read();
            match persister.read(&self.key, self.leader_epoch, time::now() + REQUEST_TIMEOUT).await {
                Err(ErrorCode::CoordinatorNotAvailable) => time::sleep(BACKOFF).await,
                result => return result,
            }
        }
    }

    /// Repeats a write until the coordinator commits or refuses it. A copy that lands late changes nothing.
    async fn write(&self, persister: &SharePersister, epoch: StateEpoch, write: &StateWrite) -> Result<(), ErrorCode> {
        loop {
            let batches = write.batches.clone();
            let deadline = time::now() + REQUEST_TIMEOUT;
            match persister.write(&self.key, epoch, self.leader_epoch, write.start_offset, batches, deadline).await {
                Err(ErrorCode::CoordinatorNotAvailable) => time::sleep(BACKOFF).await,
                result => return result,
            }
        }
    }

    /// Writes the changes, and compares the state with the stored one when that is due.
    async fn store(&self, persister: &SharePersister, mut stored: StoredPosition) -> Result<Infallible, ErrorCode> {
        loop {
            let is_check_due = std::mem::take(&mut self.lock().is_check_due);
            if is_check_due {
                self.check(persister, &stored).await;
            }
            let is_read_due = self.lock().is_read_due;
            if is_read_due {
                let found = self.read(persister).await?;
                if !stored.matches(&found) {
                    return Err(ErrorCode::FencedStateEpoch);
                }
                self.lock().complete_read();
            }
            let Some((write, unconfirmed)) = self.start_write() else {
                self.store_due.notified().await;
                continue;
            };
            self.write(persister, stored.state_epoch, &write).await?;
            stored.start_offset = write.start_offset;
            self.complete_write()?;
            for confirm in unconfirmed {
                // The request may have timed out.
                let _ = confirm.send(());
            }
        }
    }

    /// Looks for a reset or a later leader that this broker has not heard of. Unlike a read, a summary appends no record.
    /// It may thus come from a deposed coordinator, so a difference only causes a read.
    async fn check(&self, persister: &SharePersister, stored: &StoredPosition) {
        let Ok(found) = persister.read_summary(&self.key, time::now() + REQUEST_TIMEOUT).await else { return };
        if !stored.matches(&found) || found.leader_epoch != self.leader_epoch {
            self.suspend_until_read();
        }
    }

    fn start_write(&self) -> Option<(StateWrite, Vec<oneshot::Sender<()>>)> {
        let delivery = &mut *self.lock();
        let state = delivery.state.as_mut()?;
        if delivery.unconfirmed.is_empty() && !state.has_queued_changes() {
            return None;
        }
        let write = state.start_write();
        self.emit(&|| DeliveryAction::Writing(write.clone()));
        Some((write, std::mem::take(&mut delivery.unconfirmed)))
    }

    fn complete_write(&self) -> Result<(), ErrorCode> {
        let delivery = &mut *self.lock();
        let state = delivery.state.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let next_record = state.offsets_to_fetch(1);
        state.complete_write();
        self.emit(&|| DeliveryAction::Stored(state.start_offset()));
        if state.dead_letters().next().is_some() {
            self.dead_letters_due.notify_one();
        }
        if state.offsets_to_fetch(1) != next_record {
            delivery.wake_fetches();
        }
        Ok(())
    }

    /// Writes the records that are stored as `Archiving` to the dead-letter topic, at least once (KIP-1191).
    async fn write_dead_letters(&self, writer: &DeadLetterWriter) -> Result<Infallible, ErrorCode> {
        loop {
            let due = self.lock().state.as_ref().and_then(|state| state.dead_letters().next());
            match due {
                Some(letters) => self.archive(writer, letters).await?,
                None => self.dead_letters_due.notified().await,
            }
            if task::is_time_slice_expired() {
                task::yield_now().await;
            }
        }
    }

    async fn archive(&self, writer: &DeadLetterWriter, letters: DeadLetters) -> Result<(), ErrorCode> {
        let cause = if letters.is_rejected { DeadLetterCause::Rejected } else { DeadLetterCause::DeliveryLimit };
        writer.write(&self.key, letters.batch, cause).await;
        let delivery = &mut *self.lock();
        let state = delivery.state.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let archived = state.complete_dead_letters(&letters);
        self.emit_change(&archived, &|| ChangeCause::DeadLetter);
        self.schedule(delivery);
        Ok(())
    }

    /// Ends locks when they expire. Returns when the share partition is no longer needed.
    async fn run_timers(self: &Arc<Self>, manager: &SharePartitionManager) {
        let mut review_at = monotonic_now().plus(REVIEW_INTERVAL_MS);
        loop {
            let now = monotonic_now();
            if now >= review_at {
                let has_sessions = manager.sessions.lock().cache.has_group(&self.key.group_id);
                if manager.remove_if(self, &|| self.review(has_sessions)) {
                    return;
                }
                review_at = now.plus(REVIEW_INTERVAL_MS);
            }
            let alarm = {
                let delivery = &mut *self.lock();
                self.expire(delivery, now);
                let expiry = delivery.state.as_ref().and_then(SharePartitionState::next_expiry);
                delivery.alarm = expiry.map_or(review_at, |expiry| expiry.min(review_at));
                delivery.alarm
            };
            let _ = time::timeout(Duration::from_millis(alarm.since(now)), self.alarm_moved.notified()).await;
        }
    }

    /// Returns whether to drop the share partition. Also asks for a [check](Self::check).
    fn review(self: &Arc<Self>, has_sessions: bool) -> bool {
        let mut delivery = self.lock();
        delivery.is_check_due = true;
        self.store_due.notify_one();
        // The manager and the task have one reference each. Others are requests.
        let is_used = has_sessions || Arc::strong_count(self) > 2;
        !is_used && delivery.state.as_ref().is_none_or(SharePartitionState::is_at_rest)
    }
}

impl Delivery {
    fn start_read(&mut self) {
        self.reads += 1;
        self.is_read_due = false;
    }

    /// Serves the members that were held back before the last read started.
    fn complete_read(&mut self) {
        self.suspended_until = self.suspended_until.filter(|read| *read > self.reads);
        self.newcomers.retain(|_, read| *read > self.reads);
        self.wake_fetches();
    }
}

/// Turns the error of a load into one that clients expect from a fetch (`SharePartition.fetchPersisterError`).
fn fetch_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::{
        FencedLeaderEpoch, FencedStateEpoch, InvalidRequest, KafkaStorageError, NotLeaderOrFollower,
        OffsetNotAvailable, UnknownServerError, UnknownTopicOrPartition,
    };
    match error {
        FencedLeaderEpoch | FencedStateEpoch => NotLeaderOrFollower,
        NotLeaderOrFollower | UnknownTopicOrPartition | OffsetNotAvailable | KafkaStorageError => error,
        // The group has no state for the partition. Kafka reports that as a server error.
        InvalidRequest => UnknownTopicOrPartition,
        _ => UnknownServerError,
    }
}
