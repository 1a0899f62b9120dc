//! Pure. The directory for interactive queries: each endpoint, with the partitions of its tasks. Source:
//! Kafka's `EndpointToPartitionsManager`.
//!
//! A member gets the directory whenever its *endpoint epoch* differs from the group's. Kafka counts that epoch in
//! memory, so after a failover an old directory can have the current number. Here it is a hash of the directory, which
//! every coordinator computes alike. Clients only send it back.

use super::{StreamsGroupState, text, topology::ConfiguredTopology};
use crate::ids::TopicName;
use crate::record::{Subtopology, TaskRole, Topology, UserEndpoint};
use collections::{SortedMap, SortedSet};
use protocol::ids::PartitionIndex;
use protocol::messages::{streams_group_heartbeat_response as wire, topic_name};
use std::hash::Hasher;

type NamedPartitions<'a> = SortedMap<&'a TopicName, SortedSet<PartitionIndex>>;

#[derive(Default)]
struct DirectoryEntry<'a> {
    active: NamedPartitions<'a>,
    standby: NamedPartitions<'a>,
}

/// One entry for each endpoint. Kafka has one for each thread, of which a client before 4.4 keeps only the last
/// (`StreamsGroupHeartbeatRequestManager.convertHostInfoMap`).
pub(super) struct EndpointDirectory<'a>(SortedMap<&'a UserEndpoint, DirectoryEntry<'a>>);

impl<'a> EndpointDirectory<'a> {
    pub fn new(state: &'a StreamsGroupState, topology: &'a Topology, configured: &ConfiguredTopology) -> Self {
        let mut entries: SortedMap<&UserEndpoint, DirectoryEntry<'a>> = SortedMap::new();
        for (member, value) in &state.members {
            let Some(endpoint) = &value.endpoint else { continue };
            let entry = entries.entry(endpoint).or_default();
            let Some(current) = state.current_of(member) else { continue };
            for role in TaskRole::ALL {
                let topics = if role == TaskRole::Active { &mut entry.active } else { &mut entry.standby };
                for (id, partitions) in role.select(&current.assigned) {
                    if let Some(subtopology) = topology.subtopologies.get(id) {
                        add_inputs(topics, subtopology, &partitions, configured);
                    }
                }
            }
        }
        Self(entries)
    }

    /// Returns the endpoint epoch. It is 0, the default in a request, exactly if the directory is empty.
    pub fn epoch(&self) -> i32 {
        if self.0.is_empty() {
            return 0;
        }

        // The trait `Hash` would feed other bytes on another platform, or with another version of Rust.
        let mut hasher = fnv::FnvHasher::default();
        for (endpoint, entry) in self.0.iter() {
            hash_text(&mut hasher, &endpoint.host);
            hasher.write(&endpoint.port.to_be_bytes());
            hash_partitions(&mut hasher, &entry.active);
            hash_partitions(&mut hasher, &entry.standby);
        }
        1 + (hasher.finish() % i32::MAX as u64) as i32
    }

    pub fn to_wire(&self) -> Vec<wire::EndpointToPartitions> {
        let entries = self.0.iter().map(|(endpoint, entry)| {
            let UserEndpoint { host, port } = endpoint;
            wire::EndpointToPartitions::default()
                .with_user_endpoint(wire::Endpoint::default().with_host(text(host)).with_port(*port))
                .with_active_partitions(wire_partitions(&entry.active))
                .with_standby_partitions(wire_partitions(&entry.standby))
        });
        entries.collect()
    }
}

fn hash_text(hasher: &mut fnv::FnvHasher, text: &str) {
    hasher.write(&(text.len() as u64).to_be_bytes());
    hasher.write(text.as_bytes());
}

fn hash_partitions(hasher: &mut fnv::FnvHasher, topics: &NamedPartitions<'_>) {
    hasher.write(&(topics.len() as u64).to_be_bytes());
    for (topic, partitions) in topics.iter() {
        hash_text(hasher, topic);
        hasher.write(&(partitions.len() as u64).to_be_bytes());
        for partition in partitions.iter() {
            hasher.write(&partition.0.to_be_bytes());
        }
    }
}

/// Adds the inputs of a subtopology's tasks, whose `partitions` are in ascending order.
fn add_inputs<'a>(
    topics: &mut NamedPartitions<'a>,
    subtopology: &'a Subtopology,
    partitions: &[PartitionIndex],
    configured: &ConfiguredTopology,
) {
    for topic in subtopology.inputs() {
        // An input may have fewer partitions than its subtopology has tasks.
        let count = configured.existing.get(topic).copied().unwrap_or(0);
        let existing = &partitions[..partitions.partition_point(|partition| partition.0 < count)];
        if !existing.is_empty() {
            topics.entry(topic).or_default().extend(existing.iter().copied());
        }
    }
}

fn wire_partitions(topics: &NamedPartitions<'_>) -> Vec<wire::TopicPartition> {
    let listed = topics.iter().map(|(topic, partitions)| {
        let indexes = partitions.iter().map(|partition| partition.0).collect();
        wire::TopicPartition::default().with_topic(topic_name(topic)).with_partitions(indexes)
    });
    listed.collect()
}
