//! Looks at the disks and the tables of the running nodes, for the invariants about what must shrink.
//!
//! An inspection must not change the run. So it has no task or timer of its own, bypasses the faults of disks, and takes
//! no lock of a replica, which could draw a stall.

use crate::{
    event::{InspectedDirectory, Inspection, MemoryCounts, segment_base},
    ledger::Ledger,
    time::SimTime,
};
use broker::Broker;
use collections::SortedMap;
use metadata::config::topic_keys;
use protocol::{
    ids::{BrokerId, Offset, TopicPartition},
    record_batch::crc32c,
};
use runtime::simulation::disk::SimDisk;
use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

/// The shortest time between two inspections of a node.
const INTERVAL: Duration = Duration::from_secs(2);
const METADATA_SNAPSHOT: &str = "__cluster_metadata-0/snapshot";

/// Where a process puts its broker once that has started.
pub(super) type BrokerSlot = Arc<OnceLock<Weak<Broker>>>;

/// The latest incarnation of a node.
pub(super) struct InspectedNode {
    pub broker: BrokerSlot,
    pub log_disks: Vec<SimDisk>,
    /// `None` unless the node is a controller.
    pub metadata_disk: Option<SimDisk>,
}

/// The nodes of a run, and when to look at them again.
#[derive(Default)]
pub(super) struct Inspector {
    pub nodes: SortedMap<BrokerId, InspectedNode>,
    next_at: SimTime,
}

impl Inspector {
    /// Inspects all running nodes if the interval has passed. The calling task must hold no lock of a broker.
    pub fn inspect_if_due(&mut self, ledger: &Ledger, now: SimTime) -> Vec<(BrokerId, Inspection)> {
        let mut found = Vec::new();
        if now < self.next_at {
            return found;
        }
        self.next_at = now + INTERVAL;

        for (&id, node) in &self.nodes {
            if !ledger.nodes.get(id).is_some_and(|node| node.running) {
                continue;
            }
            if let Some(disk) = &node.metadata_disk {
                found.push((id, metadata_log(disk)));
            }
            if let Some(broker) = node.broker.get().and_then(Weak::upgrade) {
                found.push((id, disks(ledger, &broker, &node.log_disks)));
                found.push((id, memory(&broker)));
            }
        }
        found
    }

    /// Reads a log that the cleaner has just finished. Returns `None` if two disks have a log of that name.
    pub fn read_compacted(
        &self,
        ledger: &Ledger,
        broker: BrokerId,
        tp: TopicPartition,
        first_dirty: Offset,
    ) -> Option<Inspection> {
        Some(Inspection::CompactedLog { tp, first_dirty, segments: self.read_segments(ledger, broker, tp)? })
    }

    /// Returns the bytes of each segment of a log, oldest first, or `None` unless just one disk has a log of that name.
    pub fn read_segments(&self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition) -> Option<Vec<Vec<u8>>> {
        let (topic, _) = ledger.metadata.incarnation_of(tp.topic_id)?;
        let prefix = format!("{topic}-{}/", tp.partition);

        let mut logs = Vec::new();
        for disk in &self.nodes.get(&broker)?.log_disks {
            let paths = disk.files().into_iter().filter(|path| path.starts_with(&prefix) && path.ends_with(".log"));
            let segments: Vec<Vec<u8>> = paths.filter_map(|path| disk.written(&path)).collect();
            if !segments.is_empty() {
                logs.push(segments);
            }
        }
        logs.pop().filter(|_| logs.is_empty())
    }
}

fn metadata_log(disk: &SimDisk) -> Inspection {
    let segments = disk.files().into_iter().filter(|path| path.ends_with(".raft")).collect();
    let snapshot_crc = disk.written(METADATA_SNAPSHOT).map(|bytes| crc32c(&bytes));
    Inspection::MetadataLog { segments, snapshot_crc }
}

fn memory(broker: &Broker) -> Inspection {
    Inspection::Memory(MemoryCounts {
        producer_ids: broker.partitions().context().producers.count(),
        fetch_sessions: broker.fetch_session_count(),
        share_sessions: broker.share_session_count(),
    })
}

fn disks(ledger: &Ledger, broker: &Broker, log_disks: &[SimDisk]) -> Inspection {
    let replicas = broker.partitions().all();
    let mut found = Vec::new();
    for (number, described) in broker.partitions().describe_directories().iter().enumerate() {
        if described.failed {
            continue;
        }
        let disk = log_disks.iter().find(|disk| disk.root() == described.disk.root());
        let disk = disk.expect("a broker has the disks with which it was started");

        let mut directories = list_directories(disk);
        for replica in replicas.iter().filter(|replica| replica.directory() == number) {
            let Some(directory) = directories.get_mut(&replica.directory_name()) else { continue };
            directory.used_by = Some(replica.id());
            if is_compacted(ledger, broker.node_id(), replica.topic()) {
                directory.segment_sizes = measure_segments(disk, directory);
            }
        }
        found.extend(directories.into_values());
    }
    Inspection::Disks(found)
}

fn list_directories(disk: &SimDisk) -> SortedMap<String, InspectedDirectory> {
    let paths = disk.files();
    let entries: Vec<(&str, &str)> = paths.iter().filter_map(|path| path.split_once('/')).collect();

    let mut directories = SortedMap::new();
    for siblings in entries.chunk_by(|(one, _), (other, _)| one == other) {
        let name = siblings[0].0.to_owned();
        let files = siblings.iter().map(|(_, file)| (*file).to_owned()).collect();
        directories.insert(name.clone(), InspectedDirectory { disk: disk.root(), name, files, ..Default::default() });
    }
    directories
}

fn is_compacted(ledger: &Ledger, broker: BrokerId, topic: &str) -> bool {
    let policies = ledger.configs().topic_value(broker, topic, topic_keys::CLEANUP_POLICY);
    policies.iter().any(|policy| policy == "compact")
}

fn measure_segments(disk: &SimDisk, directory: &InspectedDirectory) -> Vec<(Offset, usize)> {
    let mut sizes = Vec::new();
    for file in &directory.files {
        if let Some(base) = segment_base(file)
            && let Some(bytes) = disk.written(&format!("{}/{file}", directory.name))
        {
            sizes.push((base, bytes.len()));
        }
    }
    sizes
}
