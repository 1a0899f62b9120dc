//! One share partition while this broker leads it: its delivery state, and what waits for that, behind one lock.

use super::{SharePartitionManager, metrics::DeliveryMetrics};
use crate::{
    clock::monotonic_now,
    delayed_fetch::DelayedFetch,
    event::{ChangeCause, DeliveryAction, ShareEvent},
    metadata_cache::MetadataCache,
    partition::Partition,
};
use collections::SortedMap;
use metadata::config::{Properties, share::ShareGroupConfig};
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, MetadataOffset, MonotonicMillis},
    share::{DeliveryState, SharePartitionKey, StateBatch},
};
use runtime::{
    mutant, observe, sometimes,
    sync::{AsyncMutex, Lock, LockGuard, LockRank, Notify, oneshot},
    time::{self, Instant},
};
use shares::partition::{AcknowledgeError, Acknowledgements, DeliveryConfig, SharePartitionState};
use std::sync::{Arc, Weak};

/// One group's view of a partition that this broker leads.
pub(crate) struct SharePartition {
    pub(super) key: SharePartitionKey,
    /// The leader epoch in which the share partition started, and in which it reads and writes its state.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) partition: Arc<Partition>,
    pub(super) metrics: Arc<DeliveryMetrics>,
    /// Held from the choice of offsets to their acquisition, so that members do not read the same records for nothing.
    pub(super) fetch_turn: AsyncMutex<()>,
    /// Notified when there is something to write or to compare.
    pub(super) store_due: Notify,
    /// Notified when a lock ends before [`Delivery::alarm`].
    pub(super) alarm_moved: Notify,
    pub(super) dead_letters_due: Notify,
    pub(super) closed: Notify,
    properties: Arc<Properties>,
    metadata: MetadataCache,
    delivery: Lock<Delivery>,
}

/// The contents of a share partition's lock.
pub(super) struct Delivery {
    /// `None` while the state loads, and after the end.
    pub state: Option<SharePartitionState>,
    /// Why the share partition has ended.
    pub error: Option<ErrorCode>,
    /// The leader epoch up to which this broker has led without interruption.
    latest_leader_epoch: LeaderEpoch,
    pub config: ShareGroupConfig,
    /// The image from which `config` comes.
    config_offset: MetadataOffset,
    /// The acknowledgements that the next write confirms.
    pub unconfirmed: Vec<oneshot::Sender<()>>,
    pub delayed_fetches: Vec<Weak<DelayedFetch>>,
    /// The number of reads of the stored state that have started.
    pub reads: u64,
    pub is_read_due: bool,
    /// Whether to compare the state with the summary of the stored one.
    pub is_check_due: bool,
    /// The number of the read that all members wait for.
    pub suspended_until: Option<u64>,
    /// The members that get no records yet, each with the number of the read that it waits for.
    pub newcomers: SortedMap<Arc<str>, u64>,
    /// When the task next looks for expired locks.
    pub alarm: MonotonicMillis,
}

/// Acknowledgements that are applied, but perhaps not stored yet.
pub(crate) struct PendingAcknowledgement(Option<oneshot::Receiver<()>>);

impl PendingAcknowledgement {
    /// Waits until the share coordinator has committed them.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if the leader has discarded its state, and `COORDINATOR_NOT_AVAILABLE` at the deadline.
    /// The acknowledgements may take effect nevertheless.
    pub(crate) async fn confirmed(self, deadline: Instant) -> Result<(), ErrorCode> {
        let Some(stored) = self.0 else { return Ok(()) };
        let stored = time::timeout_at(deadline, stored).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        sometimes!(stored.is_err(), "an acknowledgement waited when its share partition ended");
        stored.map_err(|_| ErrorCode::NotLeaderOrFollower)
    }
}

impl Delivery {
    pub fn delivery_config(&self) -> DeliveryConfig {
        let config = &self.config;
        DeliveryConfig {
            lock_duration_ms: config.record_lock_duration.as_millis() as u64,
            delivery_count_limit: config.delivery_count_limit,
            record_locks_max: config.record_locks_max,
            allows_renewal: config.allows_renewal,
            has_dead_letter_topic: config.dead_letter_topic.is_some(),
        }
    }

    /// Returns whether a member gets no records until the stored state has been read.
    pub fn holds_back(&self, member_id: &str) -> bool {
        self.suspended_until.is_some() || self.newcomers.contains_key(member_id)
    }

    pub fn wake_fetches(&mut self) {
        for fetch in self.delayed_fetches.drain(..) {
            if let Some(fetch) = fetch.upgrade() {
                fetch.notify();
            }
        }
    }
}

impl SharePartition {
    pub(super) fn new(
        manager: &SharePartitionManager,
        group_id: &str,
        partition: Arc<Partition>,
        leader_epoch: LeaderEpoch,
    ) -> Self {
        let image = manager.metadata.image();
        let delivery = Delivery {
            state: None,
            error: None,
            latest_leader_epoch: leader_epoch,
            config: ShareGroupConfig::of(&image, &manager.properties, group_id),
            config_offset: image.offset(),
            unconfirmed: Vec::new(),
            delayed_fetches: Vec::new(),
            reads: 0,
            is_read_due: false,
            is_check_due: false,
            suspended_until: None,
            newcomers: SortedMap::new(),
            alarm: MonotonicMillis(0),
        };
        Self {
            key: SharePartitionKey { group_id: group_id.to_owned(), tp: partition.id() },
            leader_epoch,
            partition,
            metrics: manager.metrics.clone(),
            fetch_turn: AsyncMutex::new(()),
            store_due: Notify::new(),
            alarm_moved: Notify::new(),
            dead_letters_due: Notify::new(),
            closed: Notify::new(),
            properties: manager.properties.clone(),
            metadata: manager.metadata.clone(),
            delivery: Lock::new(LockRank::SharePartition, delivery),
        }
    }

    /// Takes the lock, and brings the configuration up to date.
    pub(super) fn lock(&self) -> LockGuard<'_, Delivery> {
        let mut delivery = self.delivery.lock();
        let image = self.metadata.image();
        if std::mem::replace(&mut delivery.config_offset, image.offset()) != image.offset() {
            delivery.config = ShareGroupConfig::of(&image, &self.properties, &self.key.group_id);
            let config = delivery.delivery_config();
            if let Some(state) = &mut delivery.state {
                state.config = config;
            }
        }
        delivery
    }

    /// Notes that the metadata names this broker as the leader in `leader_epoch`.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if the metadata has skipped a leader epoch, in which another broker may have led.
    pub(super) fn continue_in(&self, leader_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let mut delivery = self.delivery.lock();
        if leader_epoch > delivery.latest_leader_epoch.next() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        runtime::mark!(
            leader_epoch > delivery.latest_leader_epoch,
            "a share partition outlives a new leader epoch of the same broker"
        );
        delivery.latest_leader_epoch = leader_epoch;
        Ok(())
    }

    /// Returns the number of offsets that a member holds.
    pub(crate) fn held_by(&self, member_id: &str) -> i64 {
        self.delivery.lock().state.as_ref().map_or(0, |state| state.held_by(member_id))
    }

    pub(super) fn emit(&self, action: &dyn Fn() -> DeliveryAction) {
        observe::emit(|| ShareEvent::Leader(self.key.clone(), self.leader_epoch, action()));
    }

    pub(super) fn emit_change(&self, batches: &[StateBatch], cause: &dyn Fn() -> ChangeCause) {
        self.emit(&|| DeliveryAction::Changed(cause(), batches.to_vec()));
    }

    /// Drops the state with all its locks, and fails the acknowledgements that wait.
    pub(super) fn discard(&self, delivery: &mut Delivery) {
        if delivery.state.take().is_some() {
            self.emit(&|| DeliveryAction::Discarded);
        }
        delivery.unconfirmed.clear();
    }

    /// Tells the task of the work that a change of the state has made.
    pub(super) fn schedule(&self, delivery: &Delivery) {
        let Some(state) = &delivery.state else { return };
        if state.has_queued_changes() {
            self.store_due.notify_one();
        }
        if state.next_expiry().is_some_and(|expiry| expiry < delivery.alarm) {
            self.alarm_moved.notify_one();
        }
    }

    /// Holds back a member that has added this partition to its session until the state is known to be current.
    pub(super) fn admit(&self, member_id: &Arc<str>) {
        let delivery = &mut *self.lock();
        delivery.newcomers.insert(member_id.clone(), delivery.reads + 1);
        delivery.is_read_due = true;
        self.store_due.notify_one();
    }

    /// Holds back all members until the state is known to be current.
    pub(super) fn suspend_until_read(&self) {
        let delivery = &mut *self.lock();
        delivery.suspended_until = Some(delivery.reads + 1);
        delivery.is_read_due = true;
        self.store_due.notify_one();
    }

    /// Applies a member's acknowledgements.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`, and those of [`SharePartitionState::acknowledge`]. None of them is applied then.
    #[mutant("share-confirms-before-write", changed.iter().all(|it| it.state == DeliveryState::Acquired) => true)]
    pub(crate) fn acknowledge(
        &self,
        member_id: &Arc<str>,
        acknowledgements: &Acknowledgements,
    ) -> Result<PendingAcknowledgement, AcknowledgeError> {
        let delivery = &mut *self.lock();
        let now = monotonic_now();
        self.expire(delivery, now);
        let state = delivery.state.as_mut().ok_or(delivery.error.unwrap_or(ErrorCode::InvalidRecordState))?;
        let changed = state.acknowledge(member_id, acknowledgements, now)?;
        self.emit_change(&changed, &|| ChangeCause::Acknowledgement(member_id.clone()));
        self.metrics.count_acknowledgements(acknowledgements, state.start_offset());
        self.schedule(delivery);
        if changed.iter().all(|it| it.state == DeliveryState::Acquired) {
            return Ok(PendingAcknowledgement(None));
        }
        let (confirm, confirmed) = oneshot::channel();
        delivery.unconfirmed.push(confirm);
        Ok(PendingAcknowledgement(Some(confirmed)))
    }

    /// Releases the records whose locks have expired.
    pub(super) fn expire(&self, delivery: &mut Delivery, now: MonotonicMillis) {
        let Some(state) = &mut delivery.state else { return };
        let expired = state.expire(now);
        if !expired.is_empty() {
            self.emit_change(&expired, &|| ChangeCause::Expiry);
            self.metrics.count_expired(&expired);
            self.schedule(delivery);
        }
    }

    /// Releases the records of a member whose session has ended.
    pub(super) fn release(&self, member_id: &str) {
        let delivery = &mut *self.lock();
        delivery.newcomers.remove(member_id);
        let Some(state) = &mut delivery.state else { return };
        let released = state.release(member_id);
        self.emit_change(&released, &|| ChangeCause::SessionEnd(member_id.into()));
        self.schedule(delivery);
    }

    /// Ends the share partition and its task. Fetches that still refer to it get `error`.
    pub(super) fn close(&self, error: ErrorCode) {
        let mut delivery = self.lock();
        delivery.error.get_or_insert(error);
        self.discard(&mut delivery);
        delivery.wake_fetches();
        self.closed.notify_one();
    }
}
