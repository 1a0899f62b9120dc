//! The replica fetcher manager: assigns each followed partition to a fetcher for its leader.
//!
//! A fetcher waits for the syncs of one response before it sends the fetch that reports them. So the partitions that sync
//! have a fetcher of their own, and the others do not wait for them.
//!
//! This module only applies the changes that `replica_manager` sends. It stops a fetcher that has no partitions left.

use super::fetcher::{Fetcher, FetcherConfig, FetcherPartitions};
use crate::inter_broker::InterBrokerClient;
use crate::metadata_cache::MetadataCache;
use crate::partition::{Partition, context::ReplicaContext};
use crate::replica_manager::FetcherCommand;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use runtime::sync::{Shutdown, mpsc};
use runtime::task::{self, JoinHandle};
use std::sync::Arc;

/// The running replica fetchers of one broker (`ReplicaFetcherManager`).
pub struct FetcherManager {
    context: Arc<ReplicaContext>,
    config: Arc<FetcherConfig>,
    changes: mpsc::UnboundedReceiver<FetcherCommand>,
    running: SortedMap<FetcherKey, FetcherHandle>,
    /// The fetcher and the leader epoch of each followed partition.
    leaders: SortedMap<TopicPartition, (FetcherKey, LeaderEpoch)>,
}

/// What the partitions of one fetcher have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherKey {
    leader: BrokerId,
    syncs: bool,
}

struct FetcherHandle {
    followed: Arc<FetcherPartitions>,
    task: JoinHandle<()>,
}

impl FetcherHandle {
    fn start(
        leader: BrokerId,
        context: &Arc<ReplicaContext>,
        config: &Arc<FetcherConfig>,
        followed: Arc<FetcherPartitions>,
    ) -> Self {
        let fetcher = Fetcher::new(leader, context.clone(), config.clone(), followed.clone());
        Self { followed, task: task::spawn_critical("replica-fetcher", fetcher.run()) }
    }
}

impl Drop for FetcherHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl FetcherManager {
    /// Creates a manager without fetchers that receives its partitions from `changes`.
    pub fn new(
        context: Arc<ReplicaContext>,
        config: FetcherConfig,
        changes: mpsc::UnboundedReceiver<FetcherCommand>,
    ) -> Self {
        let config = Arc::new(config);
        Self { context, config, changes, running: SortedMap::new(), leaders: SortedMap::new() }
    }

    /// Returns how the fetchers connect to other brokers.
    pub fn brokers(&self) -> &InterBrokerClient {
        &self.config.brokers
    }

    /// Applies changes until shutdown is requested, and then aborts all fetchers.
    pub async fn run(mut self, metadata: MetadataCache, shutdown: Shutdown) {
        loop {
            runtime::select! {
                () = shutdown.requested() => return,
                change = self.changes.recv() => match change {
                    Some(change) => self.apply(change),
                    None => return,
                }
            }
            // Apply the changes of one image together. While they trickle in, a fetcher would keep cancelling its fetch
            // for the next ones, and both brokers would visit all earlier ones again each time.
            metadata.await_publication().await;
            while let Ok(change) = self.changes.try_recv() {
                self.apply(change);
            }
            self.running.retain(|_, running| !running.followed.is_empty());
        }
    }

    fn apply(&mut self, change: FetcherCommand) {
        match change {
            FetcherCommand::Stop { partition } => self.stop(&partition),
            FetcherCommand::Restart => {
                for (key, running) in &mut self.running {
                    *running = FetcherHandle::start(key.leader, &self.context, &self.config, running.followed.clone());
                }
            }
            FetcherCommand::Follow { partition, leader, leader_epoch, syncs } => {
                self.follow(partition, FetcherKey { leader, syncs }, leader_epoch);
            }
            FetcherCommand::Regroup { partition, syncs } => {
                if let Some(&(key, leader_epoch)) = self.leaders.get(&partition.id())
                    && key.syncs != syncs
                {
                    runtime::reachable!("a partition moves between the fetchers that do and do not wait for syncs");
                    self.follow(partition, FetcherKey { syncs, ..key }, leader_epoch);
                }
            }
        }
    }

    fn follow(&mut self, partition: Arc<Partition>, key: FetcherKey, leader_epoch: LeaderEpoch) {
        let tp = partition.id();
        let before = self.leaders.get(&tp).copied();
        if before.is_some_and(|(_, epoch)| epoch > leader_epoch) {
            return;
        }
        if before.is_some_and(|(before, _)| before != key) {
            self.stop(&tp);
        }
        let start = || FetcherHandle::start(key.leader, &self.context, &self.config, Arc::default());
        let running = self.running.entry(key).or_insert_with(start);
        running.followed.add(partition, leader_epoch);
        self.leaders.insert(tp, (key, leader_epoch));
    }

    fn stop(&mut self, partition: &TopicPartition) {
        let Some((key, _)) = self.leaders.remove(partition) else { return };
        if let Some(running) = self.running.get(&key) {
            running.followed.remove(partition);
        }
    }
}
