//! The share partitions that this broker leads, and the share sessions of their members (`SharePartitionManager.java`).
//!
//! This is the I/O layer around the crate `shares`, driven by the ShareFetch and ShareAcknowledge handlers. The first
//! fetch creates a [`SharePartition`] with its task, so a broker without share groups has neither. It ends with its
//! leader epoch, or soon after the last session of its group.
//!
//! # Resets and deletions
//!
//! The group coordinator does not tell the leaders of these. They need an empty group, so every later member brings the
//! partition into a session anew. Before that member gets a record, the leader compares its state with the stored one,
//! and loads that if they differ. It also loads it after the share coordinator has refused a write.
//!
//! # Unclean leader elections
//!
//! As in Kafka, the state refers to offsets alone. Records that replace truncated ones inherit their states, so the
//! group skips those at finished offsets. A leader warns if it loads a state that reaches beyond its log.

mod fetching;
mod metrics;
mod partition;
mod storing;

pub(crate) use fetching::{ShareFetchLimits, SharedRecords};
pub(crate) use partition::{PendingAcknowledgement, SharePartition};

use crate::{
    metadata_cache::MetadataCache,
    partition::Partition,
    share_coordinator::{dead_letters::DeadLetterWriter, persister::SharePersister},
};
use collections::SortedMap;
use metadata::{config::Properties, delta::MetadataChanges, image::Image};
use metrics::DeliveryMetrics;
use protocol::{error_code::ErrorCode, ids::TopicPartition};
use requests::context::ConnectionInfo;
use runtime::{
    sync::{Lock, LockRank, Semaphore},
    task,
};
use shares::sessions::{ConnectionId, INITIAL_EPOCH, SessionUpdate, ShareSessionCache, ShareSessionKey};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The most share partitions that load for the first time at once. A client can ask for those of any group id.
const LOADS_MAX: usize = 1_024;
/// The [`ConnectionInfo::share_connection_id`] of a connection that has closed.
const CLOSED: u64 = u64::MAX;

type SharePartitionMap = SortedMap<Arc<str>, SortedMap<TopicPartition, Arc<SharePartition>>>;

/// The share sessions and the share partitions of a broker.
pub struct SharePartitionManager {
    properties: Arc<Properties>,
    metadata: MetadataCache,
    persister: Arc<SharePersister>,
    dead_letters: Arc<DeadLetterWriter>,
    sessions: Lock<ShareSessionCache>,
    next_connection_id: AtomicU64,
    /// By group id.
    partitions: Lock<SharePartitionMap>,
    loads: Arc<Semaphore>,
    metrics: Arc<DeliveryMetrics>,
}

impl SharePartitionManager {
    pub(crate) fn new(
        properties: Arc<Properties>,
        metadata: MetadataCache,
        persister: Arc<SharePersister>,
        dead_letters: Arc<DeadLetterWriter>,
    ) -> Arc<Self> {
        let sessions = ShareSessionCache::new(properties.unsigned("group.share.max.share.sessions") as usize);
        Arc::new(Self {
            properties,
            metadata,
            persister,
            dead_letters,
            sessions: Lock::new(LockRank::ShareSessions, sessions),
            next_connection_id: AtomicU64::new(1),
            partitions: Lock::new(LockRank::SharePartitionMap, SortedMap::new()),
            loads: Arc::new(Semaphore::new(LOADS_MAX)),
            metrics: Arc::default(),
        })
    }

    /// Opens or continues a session.
    ///
    /// # Errors
    /// See [`ShareSessionCache::update`].
    pub(crate) fn update_session(
        &self,
        key: &ShareSessionKey,
        connection: &ConnectionInfo,
        update: SessionUpdate<'_>,
    ) -> Result<(), ErrorCode> {
        let mut sessions = self.sessions.lock();
        let unused = self.next_connection_id.fetch_add(1, Relaxed);
        let id = match connection.share_connection_id.compare_exchange(0, unused, Relaxed, Relaxed) {
            Ok(_) => unused,
            // A large request runs on a task of its own. Nothing would ever close its session.
            Err(CLOSED) => return Err(ErrorCode::ShareSessionNotFound),
            Err(id) => id,
        };
        let added = sessions.update(key, ConnectionId(id), update)?;
        if update.epoch == INITIAL_EPOCH || !added.is_empty() {
            while let Some(displaced) = sessions.displaced_by(key) {
                self.metrics.evicted_sessions.add(1);
                self.end_session(&mut sessions, &displaced);
            }
        }
        for partition in added.into_iter().filter_map(|tp| self.get(&key.group_id, tp)) {
            partition.admit(&key.member_id);
        }
        Ok(())
    }

    /// See [`ShareSessionCache::next_fetch`].
    pub(crate) fn next_fetch(&self, key: &ShareSessionKey) -> Vec<TopicPartition> {
        self.sessions.lock().next_fetch(key)
    }

    /// See [`ShareSessionCache::connection`].
    pub(crate) fn session_connection(&self, key: &ShareSessionKey) -> Option<ConnectionId> {
        self.sessions.lock().connection(key)
    }

    /// Ends a session, and releases the member's records.
    pub(crate) fn close_session(&self, key: &ShareSessionKey) {
        self.end_session(&mut self.sessions.lock(), key);
    }

    /// Ends the sessions that a connection has opened.
    pub(crate) fn on_disconnection(&self, connection: &ConnectionInfo) {
        let id = connection.share_connection_id.swap(CLOSED, Relaxed);
        if id != 0 {
            let mut sessions = self.sessions.lock();
            for key in sessions.opened_by(ConnectionId(id)) {
                self.metrics.evicted_sessions.add(1);
                self.end_session(&mut sessions, &key);
            }
        }
    }

    /// The sessions stay locked, so that the member's next session cannot lose what it acquires.
    fn end_session(&self, sessions: &mut ShareSessionCache, key: &ShareSessionKey) {
        sessions.close(key);
        if let Some(group) = self.partitions.lock().get(&key.group_id) {
            group.values().for_each(|partition| partition.release(&key.member_id));
        }
    }

    /// Returns a share partition that a fetch has created.
    pub(crate) fn get(&self, group_id: &str, tp: TopicPartition) -> Option<Arc<SharePartition>> {
        self.partitions.lock().get(group_id)?.get(&tp).cloned()
    }

    /// Returns the share partition for the replica's leader epoch, or `None` while too many others are loading.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`.
    pub(crate) fn get_or_load(
        self: &Arc<Self>,
        group_id: &Arc<str>,
        replica: Arc<Partition>,
    ) -> Result<Option<Arc<SharePartition>>, ErrorCode> {
        let (mut partitions, tp) = (self.partitions.lock(), replica.id());
        if let Some(known) = partitions.get(group_id).and_then(|group| group.get(&tp)) {
            if known.leadership().is_ok() {
                return Ok(Some(known.clone()));
            }
            known.close(ErrorCode::NotLeaderOrFollower);
        }
        let summary = replica.summary();
        if !summary.is_leader {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let Ok(permit) = self.loads.clone().try_acquire_owned() else { return Ok(None) };
        let partition = Arc::new(SharePartition::new(self, group_id, replica, summary.leader_epoch));
        partitions.entry(group_id.clone()).or_default().insert(tp, partition.clone());
        task::spawn_critical("share-partition", Box::pin(partition.clone().run(self.clone(), permit)));
        Ok(Some(partition))
    }

    /// Removes a share partition if `condition` holds, during which no request can find it. Returns the condition.
    fn remove_if(&self, partition: &Arc<SharePartition>, condition: &dyn Fn() -> bool) -> bool {
        let (mut partitions, key) = (self.partitions.lock(), &partition.key);
        if !condition() {
            return false;
        }
        if let Some(group) = partitions.get_mut(key.group_id.as_str())
            && group.get(&key.tp).is_some_and(|known| Arc::ptr_eq(known, partition))
        {
            group.remove(&key.tp);
            if group.is_empty() {
                partitions.remove(key.group_id.as_str());
            }
        }
        true
    }

    fn all(&self) -> Vec<Arc<SharePartition>> {
        self.partitions.lock().values().flat_map(SortedMap::values).cloned().collect()
    }

    /// Ends the share partitions whose leader epoch is over. The replicas have already applied these changes.
    pub(crate) fn apply(&self, image: &Image, changes: &MetadataChanges) {
        if changes.partitions.is_empty() && changes.topics_removed.is_empty() {
            return;
        }
        for partition in self.all() {
            if image.partition(partition.key.tp).is_none() {
                partition.close(ErrorCode::UnknownTopicOrPartition);
            } else if let Err(error) = partition.leadership() {
                partition.close(error);
            }
        }
    }

    /// Ends all share partitions.
    pub(crate) fn stop(&self) {
        self.all().iter().for_each(|partition| partition.close(ErrorCode::NotLeaderOrFollower));
    }
}
