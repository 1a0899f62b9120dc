//! Pure. Adds the rare events of storage to a generated scenario: moves between log directories, corrupt files of every
//! kind, disks that are away for a while, copies of a log whose tombstones and markers expire within a second, and a
//! log start offset inside a batch.
//!
//! Every draw uses separate keys, so seeds without these events are unaffected.

use super::{DURATION_MS, KeyedRng, QUIET_MS, RECORD_BYTES, with_strength};
use scenario::{Budget, Generated, Scenario, TimeSpan, TimelineStep, WorkloadKind};

/// The faults in which a broker starts without one of its log directories.
const DIRECTORY_FAULTS: [&str; 2] = ["directory-unreadable", "directory-left-out"];

/// Returns whether this module generates the given kind of fault, in which case the main timeline excludes it.
pub fn draws(kind: &str) -> bool {
    kind == "corrupt-files" || DIRECTORY_FAULTS.contains(&kind)
}

/// Adds the events that the seed selects. A sparse scenario has too few records for them.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    if scenario.duration != TimeSpan::millis(DURATION_MS) {
        return;
    }
    let mut storage = Storage { draws, scenario };
    match draws.draw("storage-expiry", 0) % 100 {
        0..7 => storage.long_absence(),
        7..17 => storage.repair_behind_cleaner(),
        _ => {}
    }
    if draws.chance("storage-moves", 0, 16) {
        storage.moves();
    }
    if draws.chance("storage-files", 0, 20) {
        storage.corrupt_files();
    }
    if draws.chance("storage-away", 0, 14) {
        storage.directory_away();
    }
    if draws.chance("storage-deletion", 0, 4) {
        storage.deletion_inside_batch();
    }
}

/// Changes the first topic of a scenario and the brokers that host it.
struct Storage<'a> {
    draws: &'a KeyedRng,
    scenario: &'a mut Scenario,
}

impl Storage<'_> {
    /// Keeps a replica away for several times `delete.retention.ms`.
    fn long_absence(&mut self) {
        self.compact_eagerly();
        let kinds = ["kill", "restart", "pause", "data-cut"];
        let kind = kinds[self.draws.draw("absence-kind", 0) as usize % kinds.len()];
        let (at, lasts) = (self.time("absence-at", 0), self.draws.between("absence-lasts", 0, 7_000, 14_000));
        self.fault(kind, &format!("follower of {}", self.partition(0)), at, lasts);
    }

    /// Corrupts the log of a broker whose cleaner lags, and makes it scan the log.
    fn repair_behind_cleaner(&mut self) {
        self.compact_eagerly();
        let id = self.broker("repair-broker", 0).to_string();
        let properties = self.scenario.cluster.node_properties.entry(id.clone()).or_default();
        properties.set("log.cleaner.backoff.ms", self.draws.between("repair-backoff", 0, 15_000, 60_000));
        for nth in 0..4 {
            let at = self.time("repair-at", nth);
            (0..3).for_each(|flip| self.fault("bit-flip", &id, at + flip, 1));
            // Not every loss of files makes the broker scan the segment.
            (0..2).for_each(|loss| self.fault("lost-files", &id, at + 10 + 200 * loss, 100));
        }
    }

    /// Moves replicas, often so slowly that compaction or a deletion overtakes the copy.
    fn moves(&mut self) {
        self.scenario.cluster.log_directories = 2;
        let variant = self.draws.draw("moves-variant", 0) % 10;
        match variant {
            0..4 => self.compact_eagerly(),
            4..7 => self.scenario.topics[0].properties.set("segment.bytes", 2_048),
            _ => {}
        }
        if variant < 7 {
            let share = self.records_per_s() * RECORD_BYTES / self.scenario.topics[0].partitions as u64;
            let properties = &mut self.scenario.cluster.properties;
            let rate = self.draws.between("moves-rate", 0, share, 2 * share);
            properties.set("replica.alter.log.dirs.io.max.bytes.per.second", rate);
            properties.set("alter.log.dirs.replication.quota.window.num", 2);
        }
        if variant >= 7 {
            self.repeated_moves();
        }
        for nth in 0..self.draws.between("moves-count", 0, 1, 3) {
            let (at, partition) = (self.time("moves-at", nth), self.partition(self.draws.draw("moves-partition", nth)));
            for id in 1..=self.scenario.cluster.brokers.min(3) {
                self.operation(format!("move {partition} on {id}"), at);
            }
            if (4..7).contains(&variant) {
                self.operation(
                    format!("delete {partition}"),
                    at + self.draws.between("moves-deletion", nth, 50, 1_500),
                );
            }
        }
    }

    /// Moves replicas back and forth. The last step of a move takes milliseconds, so few moves would meet no request.
    fn repeated_moves(&mut self) {
        for number in 0..self.scenario.topics[0].partitions.min(2) as u64 {
            let every = TimeSpan::millis(self.draws.between("moves-every", number, 500, 1_200));
            for id in 1..=self.scenario.cluster.brokers.min(3) {
                self.operation(format!("move {} on {id}", self.partition(number)), QUIET_MS);
                self.scenario.timeline.last_mut().expect("a step was added").every = Some(every);
            }
        }
    }

    /// Corrupts files several times, in a topic with offset gaps or with a checkpointed log start offset.
    fn corrupt_files(&mut self) {
        let is_compacted = self.draws.chance("files-compacted", 0, 50);
        if is_compacted {
            self.compact_eagerly();
        }
        for nth in 0..self.draws.between("files-count", 0, 3, 6) {
            let (at, id) = (self.time("files-at", nth), self.broker("files-broker", nth));
            if !is_compacted {
                self.operation(format!("delete {}", self.partition(nth)), at - 2_500);
            }
            self.fault("corrupt-files", &id.to_string(), at, self.draws.log_between("files-lasts", nth, 100, 2_000));
        }
    }

    /// Restarts a broker without each of its disks in turn: any broker, the last one in the ISR, or one with the only
    /// replica.
    fn directory_away(&mut self) {
        self.scenario.cluster.log_directories = 2;
        let mut kind = DIRECTORY_FAULTS[self.draws.draw("away-kind", 0) as usize % DIRECTORY_FAULTS.len()];
        let id = self.broker("away-broker", 0);
        let (mut node, mut stale) = (id.to_string(), Vec::new());
        // Such a workload chooses replica counts and ISR sizes of its own.
        let is_changed = |kind| matches!(kind, WorkloadKind::Reassign | WorkloadKind::Reconfigure);
        let may_change_topic = !self.scenario.workloads.iter().any(|workload| is_changed(workload.kind));
        match self.draws.draw("away-variant", 0) % 10 {
            0..4 if may_change_topic => {
                (kind, self.scenario.topics[0].min_insync_replicas) = (DIRECTORY_FAULTS[0], Some(1));
                self.scenario.cluster.combined = false;
                stale.extend((1..=self.scenario.cluster.brokers).filter(|other| *other != id));
            }
            4..8 if may_change_topic => {
                let topic = &mut self.scenario.topics[0];
                (topic.replicas, topic.min_insync_replicas) = (Some(1), Some(1));
                self.scenario.generated = Some(Generated { budget: Budget::Beyond });
                (kind, node) = (DIRECTORY_FAULTS[1], format!("replica 1 of {}", self.partition(0)));
            }
            _ => {}
        }
        for directory in 0..2 {
            let at = self.draws.between("away-at", directory, 5_000, 10_000) + directory * DURATION_MS / 2;
            stale.iter().for_each(|other| self.fault("restart", &other.to_string(), at - 3_000, 4_000));
            if self.draws.chance("away-cleanly", directory, 50) {
                self.fault("restart", &node, at - 1, 1_000);
            }
            self.fault(kind, &node, at, self.draws.log_between("away-lasts", directory, 3_000, 12_000));
            self.scenario.timeline.last_mut().expect("a step was added").set_amount(Some(directory as i64));
        }
    }

    /// Deletes records past the log end of an absent follower. The producer lingers, so that the offset is mostly inside
    /// a batch: otherwise most batches have one record.
    fn deletion_inside_batch(&mut self) {
        let topic = &self.scenario.topics[0];
        if topic.properties.get("cleanup.policy").is_some_and(|policy| policy == "compact") {
            return;
        }
        let at = self.time("deletion-at", 0);
        let offset = self.records_per_s() * (at + 2_000) / 1_000 / topic.partitions as u64;
        let producer = &mut self.scenario.workloads[0];
        producer.waits = false;
        producer.properties.set("linger.ms", 500);
        self.fault("restart", &format!("follower of {}", self.partition(0)), at - 2_000, 8_000);
        self.operation(format!("delete {} to {offset}", self.partition(0)), at + 5_000);
    }

    /// Compacts the first topic, with keys that live for seconds. In all compacted topics, tombstones and markers then
    /// expire within a second.
    fn compact_eagerly(&mut self) {
        let keys = self.records_per_s() * self.draws.between("expiry-key-seconds", 0, 4, 16);
        let retention_ms = self.draws.log_between("expiry-ms", 0, 50, 1_000);
        let Scenario { cluster, topics, workloads, .. } = &mut *self.scenario;
        for id in 1..=cluster.brokers {
            let properties = cluster.node_properties.entry(id.to_string()).or_default();
            properties.set("log.cleaner.enable", true);
            properties.entry("log.cleaner.backoff.ms".into()).or_insert_with(|| "500".into());
        }
        // A compacted topic rejects DeleteRecords, and a producer without idempotence hides which record of a key is
        // the last. Their clients remain, because steps name clients by number.
        for load in &mut workloads[1..] {
            let is_weak = load.kind == WorkloadKind::Produce && load.properties.get("enable.idempotence").is_some();
            if is_weak || load.kind == WorkloadKind::DeleteRecords {
                load.kind = WorkloadKind::Consume;
            }
        }
        workloads.iter_mut().for_each(|workload| workload.keys = Some(keys as u32));
        topics[0].properties.retain(|key, _| !key.starts_with("retention."));
        topics[0].properties.set("cleanup.policy", "compact");
        topics[0].properties.set("segment.bytes", 1_024);
        let compacted = topics.iter_mut().map(|topic| &mut topic.properties);
        for properties in compacted.filter(|all| all.get("cleanup.policy").is_some_and(|policy| policy == "compact")) {
            properties.set("min.cleanable.dirty.ratio", "0.01");
            properties.set("min.compaction.lag.ms", 0);
            properties.set("delete.retention.ms", retention_ms);
        }
    }

    fn records_per_s(&self) -> u64 {
        let producer = &self.scenario.workloads[0];
        producer.clients as u64 * u64::from(producer.rate_per_s)
    }

    /// Draws a time by which the logs have several segments, in milliseconds.
    fn time(&self, key: &str, nth: u64) -> u64 {
        self.draws.between(key, nth, 8_000, DURATION_MS - 10_000)
    }

    fn broker(&self, key: &str, nth: u64) -> i32 {
        self.draws.between(key, nth, 1, self.scenario.cluster.brokers as u64) as i32
    }

    fn partition(&self, number: u64) -> String {
        let topic = &self.scenario.topics[0];
        format!("{}-{}", topic.name, number % topic.partitions as u64)
    }

    fn fault(&mut self, kind: &str, node: &str, at: u64, lasts: u64) {
        let step = TimelineStep {
            at: Some(TimeSpan::millis(at)),
            fault: Some(kind.into()),
            node: Some(node.into()),
            duration: Some(TimeSpan::millis(lasts)),
            ..TimelineStep::default()
        };
        self.scenario.timeline.push(with_strength(step, Some(self.draws.draw("storage-pick", at) >> 24)));
    }

    fn operation(&mut self, what: String, at: u64) {
        let (at, operation) = (Some(TimeSpan::millis(at)), Some(what));
        self.scenario.timeline.push(TimelineStep { at, operation, ..TimelineStep::default() });
    }
}
