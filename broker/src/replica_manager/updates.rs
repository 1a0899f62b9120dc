//! Metadata updates: which replicas an image affects, and how it reaches them without waiting for a disk.
//!
//! An update takes the replica's lock, and may rename its directory or write a marker file. Updates therefore run on
//! another thread, which is left behind if it blocks. A replica is *deferred* if it is stalled, or an earlier
//! update of it was left behind. It gets no updates until a background task has brought it up to the
//! latest image and configuration in one step, as if the metadata had arrived late.

use super::creation::has_name;
use super::removal::observe_quarantine;
use super::{ConfigChanges, HostedPartition, ReplicaManager, ReplicaMap};
use crate::partition::{Partition, STALL_POLL_INTERVAL};
use collections::SortedSet;
use metadata::delta::MetadataChanges;
use metadata::image::{Image, PartitionImage};
use protocol::ids::TopicPartition;
use runtime::task::{self, BlockingJob};
use runtime::{reachable, sometimes, time};
use std::sync::Arc;

impl ReplicaManager {
    /// Applies the next image and its changes without waiting. Log creations and leader epoch syncs continue in
    /// background tasks, and newer metadata may supersede them.
    pub fn apply(self: &Arc<Self>, image: &Image, changes: &MetadataChanges) {
        let _guard = self.apply_lock.lock();
        self.context.image.set(Arc::new(image.clone()), changes);
        let is_active = {
            let replicas = self.replicas.lock();
            if replicas.stopped {
                return;
            }
            replicas.is_active
        };
        if !is_active {
            let registered = image.broker(self.context.local).map(|broker| broker.incarnation_id);
            if registered == Some(self.incarnation_id) {
                self.activate(image);
            }
            return;
        }
        let removed = changes.topics_removed.values().flat_map(|topic| {
            topic.partitions().map(|(partition, _)| TopicPartition { topic_id: topic.id, partition })
        });
        self.update_each(removed, |this, image, tp| this.remove(image, tp));
        let reconfigured = Arc::new(ConfigChanges::new(&changes.configs, self.context.local));
        if reconfigured.all_topics {
            self.apply_broker_configs(image);
        }
        let configs = reconfigured.clone();
        let have_brokers_changed = !changes.brokers.is_empty();
        self.update_each(changes.partitions.iter().copied(), move |this, image, tp| {
            this.reconcile(image, tp, &configs);
            // A second pass over many replicas would find none of them in the CPU's cache.
            if have_brokers_changed {
                this.on_brokers_changed(tp);
            }
        });
        if !reconfigured.is_empty() {
            // Replicas whose partition also changed received both changes atomically above.
            self.reconfigure(image, &reconfigured, &changes.partitions);
        }
        if have_brokers_changed {
            let mut others: Vec<_> = self.replicas.lock().hosted.keys().copied().collect();
            others.retain(|tp| !changes.partitions.contains(tp));
            self.update_each(others, |this, _, tp| this.on_brokers_changed(tp));
            self.reconcile_leaderless(image);
        }
    }

    /// Activates the replica manager once the metadata contains this incarnation's registration.
    fn activate(self: &Arc<Self>, image: &Image) {
        self.replicas.lock().is_active = true;
        self.check_min_insync_replicas(image);
        self.apply_broker_configs(image);

        let local = self.context.local;
        let assigned = image.partitions().filter(|(_, state)| state.replicas.contains(&local));
        self.reconcile_each(assigned.map(|(tp, _)| tp), Arc::default());
        self.resume_moves(image);

        let stray: Vec<_> = self.replicas.lock().unclaimed.keys().copied().collect();
        sometimes!(!stray.is_empty(), "broker found a log that is not assigned to it");
        self.update_each(stray, |manager, image, tp| manager.quarantine_if_stray(image, tp));
    }

    /// Quarantines a log from before the start that the metadata does not assign to this broker. It is never used again
    /// (KAFKA-14616).
    fn quarantine_if_stray(self: &Arc<Self>, image: &Image, tp: TopicPartition) {
        let is_assigned = image.partition(tp).is_some_and(|state| state.replicas.contains(&self.context.local));
        let Some(partition) = self.replicas.lock().unclaimed.get(&tp).filter(|_| !is_assigned).cloned() else { return };
        tracing::warn!(partition = %tp, topic = %partition.topic(), "quarantining stray log: replica is not assigned to this broker");
        if let Ok(mut replica) = partition.lock() {
            replica.stop();
        }
        self.quarantine(partition.directory(), &partition.directory_name(), self.kind_of_unassigned_log(&partition));
        observe_quarantine(tp);
        // Another log may reuse the directory name only after this point.
        self.replicas.lock().unclaimed.remove(&tp);
        partition.changes().on_added_or_removed();
    }

    /// Reconciles the leaderless replicas whose log creation was put off because another broker might have their
    /// records. The cost depends on the replicas of this broker, not on the partitions of the cluster.
    fn reconcile_leaderless(self: &Arc<Self>, image: &Image) {
        let local = self.context.local;
        let is_unavailable = |state: &PartitionImage| {
            state.leader.is_none() && state.replicas.contains(&local) && !image.is_online(state, local)
        };
        let assigned: Vec<TopicPartition> = {
            let replicas = self.replicas.lock();
            replicas.hosted.keys().chain(&replicas.without_log).copied().collect()
        };
        let unavailable = assigned.into_iter().filter(|tp| image.partition(*tp).is_some_and(is_unavailable));
        self.reconcile_each(unavailable.collect::<SortedSet<_>>(), Arc::default());
    }

    /// Applies changed configurations to the affected replicas, skipping those in `except`.
    fn reconfigure(self: &Arc<Self>, image: &Image, reconfigured: &ConfigChanges, except: &SortedSet<TopicPartition>) {
        let mut affected = self.partitions_to_reconfigure(image, reconfigured);
        affected.retain(|tp| !except.contains(tp) && self.get(*tp).is_some());
        self.update_each(affected, |this, image, tp| {
            if let Some(partition) = this.get(tp) {
                reachable!("replica configuration changed");
                this.configure(image, &partition);
            }
        });
    }

    /// Returns the partitions to which changed configurations apply. This broker need not have a replica of each.
    pub(super) fn partitions_to_reconfigure(
        &self,
        image: &Image,
        reconfigured: &ConfigChanges,
    ) -> SortedSet<TopicPartition> {
        if reconfigured.all_topics {
            return self.all().iter().map(|partition| partition.id()).collect();
        }
        let mut partitions = SortedSet::new();
        for topic in reconfigured.topics.iter().filter_map(|name| image.topic_by_name(name)) {
            partitions
                .extend(topic.partitions().map(|(partition, _)| TopicPartition { topic_id: topic.id, partition }));
        }
        partitions
    }

    fn on_brokers_changed(&self, tp: TopicPartition) {
        if let Some(partition) = self.get(tp)
            && let Ok(mut replica) = partition.lock()
        {
            replica.on_brokers_changed();
        }
    }

    pub(super) fn reconcile_each(
        self: &Arc<Self>,
        partitions: impl IntoIterator<Item = TopicPartition>,
        reconfigured: Arc<ConfigChanges>,
    ) {
        self.update_each(partitions, move |this, image, tp| this.reconcile(image, tp, &reconfigured));
    }

    /// Runs [`Self::update_or_defer`] for each partition in order. The caller holds `apply_lock`.
    fn update_each(
        self: &Arc<Self>,
        partitions: impl IntoIterator<Item = TopicPartition>,
        update: impl Fn(&Arc<Self>, &Arc<Image>, TopicPartition) + Send + Sync + 'static,
    ) {
        let update = Arc::new(update);
        let job = |tp| -> BlockingJob {
            let this = self.clone();
            let update = update.clone();
            Box::new(move || this.update_or_defer(tp, |image| update(&this, image, tp)))
        };
        task::run_in_order(partitions.into_iter().map(job).collect());
    }

    /// Calls `update` with the latest image, unless the partition's replica is or must be deferred.
    pub(super) fn update_or_defer(self: &Arc<Self>, tp: TopicPartition, update: impl FnOnce(&Arc<Image>)) {
        let mut replicas = self.replicas.lock();
        if replicas.deferred.contains(&tp) {
            return;
        }
        let open = replicas.open_log_of(tp);
        if let Some(partition) = open.clone() {
            let is_blocked = !partition.is_responsive() || replicas.updating.contains_key(&tp);
            if is_blocked && !partition.disk().has_timed_out() {
                reachable!("metadata update is deferred because the disk is stalled");
                replicas.deferred.insert(tp);
                if !std::mem::replace(&mut replicas.is_catching_up, true) {
                    task::spawn_critical("deferred-updates", self.clone().catch_up_deferred());
                }
                return;
            }
            replicas.updating.insert(tp, partition);
        }
        drop(replicas);
        update(&self.context.image.get());
        // `open` outlives the lock, because dropping the last reference to a replica closes its files.
        if open.is_some() {
            self.replicas.lock().updating.remove(&tp);
        }
    }

    async fn catch_up_deferred(self: Arc<Self>) {
        loop {
            time::sleep(STALL_POLL_INTERVAL).await;
            let _guard = self.apply_lock.lock();
            let deferred = {
                let mut replicas = self.replicas.lock();
                if replicas.stopped || replicas.deferred.is_empty() {
                    replicas.is_catching_up = false;
                    return;
                }
                std::mem::take(&mut replicas.deferred)
            };
            self.update_each(deferred, |this, image, tp| {
                this.quarantine_if_stray(image, tp);
                this.reconcile(image, tp, &ConfigChanges::all());
                this.on_brokers_changed(tp);
            });
        }
    }
}

impl ReplicaMap {
    /// Returns the replica if its log is open, even if it is not yet matched to the metadata.
    pub(super) fn open_log_of(&self, tp: TopicPartition) -> Option<Arc<Partition>> {
        match self.hosted.get(&tp) {
            Some(HostedPartition::Online(partition)) => Some(partition.clone()),
            Some(HostedPartition::Creating(_)) | None => self.unclaimed.get(&tp).cloned(),
        }
    }

    /// Reserves a directory name for a new log, unless it is reserved, or a blocked update may be about to rename it.
    /// With `ignores_case`, the same name in another case counts too.
    pub(super) fn reserve_name(&mut self, name: &str, ignores_case: bool) -> bool {
        if ignores_case && self.creating.iter().any(|other| other.eq_ignore_ascii_case(name)) {
            return false;
        }
        self.updating.values().all(|partition| !has_name(partition, name, ignores_case))
            && self.creating.insert(name.to_owned())
    }
}
