//! Pure. The directory for interactive queries: each member's endpoint, with the partitions of its tasks. Source:
//! Kafka's `EndpointToPartitionsManager`.
//!
//! A member gets the directory whenever its *endpoint epoch* differs from the group's. Kafka counts that epoch in
//! memory, so after a failover an old directory can have the current number. Here it is a hash of the directory, which
//! every coordinator computes alike. Clients only send it back.

use super::{StreamsGroupState, text, topology::ConfiguredTopology};
use crate::ids::TopicName;
use crate::record::{TaskRole, Topology, UserEndpoint};
use collections::{SortedMap, SortedSet};
use protocol::ids::PartitionIndex;
use protocol::messages::{streams_group_heartbeat_response as wire, topic_name};
use std::hash::{Hash, Hasher};

type NamedPartitions<'a> = SortedMap<&'a TopicName, SortedSet<PartitionIndex>>;

#[derive(Hash)]
struct DirectoryEntry<'a> {
    endpoint: &'a UserEndpoint,
    active: NamedPartitions<'a>,
    standby: NamedPartitions<'a>,
}

/// One entry for each member that has an endpoint. Clients merge the entries of the threads of one process.
pub(super) struct EndpointDirectory<'a>(Vec<DirectoryEntry<'a>>);

impl<'a> EndpointDirectory<'a> {
    pub fn new(state: &'a StreamsGroupState, topology: &'a Topology, configured: &ConfiguredTopology) -> Self {
        let mut entries = Vec::new();
        for (member, value) in &state.members {
            let Some(endpoint) = &value.endpoint else { continue };
            let mut entry = DirectoryEntry { endpoint, active: SortedMap::new(), standby: SortedMap::new() };
            for (task, role) in state.current_of(member).into_iter().flat_map(|current| &current.assigned) {
                let Some(subtopology) = topology.subtopologies.get(&task.subtopology) else { continue };
                let partitions = if *role == TaskRole::Active { &mut entry.active } else { &mut entry.standby };
                for topic in subtopology.inputs() {
                    // An input may have fewer partitions than its subtopology has tasks.
                    if configured.existing.get(topic).is_some_and(|count| task.partition.0 < *count) {
                        partitions.entry(topic).or_default().insert(task.partition);
                    }
                }
            }
            entries.push(entry);
        }
        Self(entries)
    }

    /// Returns the endpoint epoch. It is 0, with which a member starts, exactly if the directory is empty.
    pub fn epoch(&self) -> i32 {
        if self.0.is_empty() {
            return 0;
        }
        let mut hasher = fnv::FnvHasher::default();
        self.0.hash(&mut hasher);
        1 + (hasher.finish() % i32::MAX as u64) as i32
    }

    pub fn to_wire(&self) -> Vec<wire::EndpointToPartitions> {
        let entries = self.0.iter().map(|entry| {
            let UserEndpoint { host, port } = entry.endpoint;
            wire::EndpointToPartitions::default()
                .with_user_endpoint(wire::Endpoint::default().with_host(text(host)).with_port(*port))
                .with_active_partitions(wire_partitions(&entry.active))
                .with_standby_partitions(wire_partitions(&entry.standby))
        });
        entries.collect()
    }
}

fn wire_partitions(topics: &NamedPartitions<'_>) -> Vec<wire::TopicPartition> {
    let listed = topics.iter().map(|(topic, partitions)| {
        let indexes = partitions.iter().map(|partition| partition.0).collect();
        wire::TopicPartition::default().with_topic(topic_name(topic)).with_partitions(indexes)
    });
    listed.collect()
}
