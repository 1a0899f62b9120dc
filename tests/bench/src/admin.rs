//! Creates, describes and deletes topics, and waits for their partitions. Nothing here depends on the kind of broker.

use crate::{
    batch,
    cluster::{Cluster, NodeId},
    wire::{self, Connection, Decode, Encode},
};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use std::collections::{BTreeMap, BTreeSet};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_ALREADY_EXISTS: i16 = 36;
/// The timestamp with which ListOffsets returns the high watermark.
const LATEST_TIMESTAMP: i64 = -1;

/// The `key_type` of FindCoordinator.
#[derive(Clone, Copy)]
pub enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

/// An admin client that takes its metadata from one node. A method that can wait keeps trying as
/// [`Cluster::wait_for`] does.
#[derive(Clone, Copy)]
pub struct Admin<'a> {
    pub cluster: &'a Cluster,
    pub node: NodeId,
}

/// A partition in a Metadata response.
struct PartitionMetadata {
    index: i32,
    leader: NodeId,
    in_sync_replicas: usize,
}

impl Admin<'_> {
    fn call(self, request: &[u8]) -> Result<Vec<u8>> {
        Ok(self.cluster.connect(self.node)?.call(request)?.to_vec())
    }

    /// Creates a topic with a replica on every node. Its partitions may have no leaders yet.
    pub fn create_topic(self, topic: &str, partitions: usize, configs: &[(&str, &str)]) -> Result<()> {
        let request = wire::request(wire::CREATE_TOPICS, |body| {
            wire::put_only_topic(body, topic, partitions);
            body.put_i16(self.cluster.size() as i16); // replication_factor
            body.put_length(0); // assignments
            body.put_length(configs.len());
            for (key, value) in configs {
                body.put_string(key);
                body.put_string(value);
            }
            body.put_i32(wire::REQUEST_TIMEOUT_MS);
            body.put_u8(0); // validate_only
        });
        self.change_topic(&format!("the creation of {topic}"), &request, TOPIC_ALREADY_EXISTS)
    }

    /// Deletes a topic. The nodes delete its files later.
    pub fn delete_topic(self, topic: &str) -> Result<()> {
        let request = wire::request(wire::DELETE_TOPICS, |body| {
            body.put_length(1);
            body.put_string(topic);
            body.put_i32(wire::REQUEST_TIMEOUT_MS);
        });
        self.change_topic(&format!("the deletion of {topic}"), &request, UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Sends CreateTopics or DeleteTopics. A retry gets the error `already_done` if an earlier attempt took effect.
    fn change_topic(self, what: &str, request: &[u8], already_done: i16) -> Result<()> {
        self.cluster.wait_for(what, || {
            let mut response = &self.call(request)?[..];
            response.get_slice(8)?; // throttle_time_ms, number of topics
            response.get_string()?; // name
            let code = response.try_get_i16()?;
            ensure!(code == 0 || code == already_done, "the broker returned error code {code}");
            Ok(())
        })
    }

    /// Sets a configuration key of a topic. The nodes apply it later.
    pub fn set_topic_config(self, topic: &str, key: &str, value: &str) -> Result<()> {
        let request = wire::request(wire::INCREMENTAL_ALTER_CONFIGS, |body| {
            body.put_length(1); // resources
            body.put_i8(2); // resource_type: a topic
            body.put_string(topic);
            body.put_length(1); // configs
            body.put_string(key);
            body.put_i8(0); // config_operation: set
            body.put_string(value);
            body.put_u8(0); // validate_only
        });
        let mut response = &self.call(&request)?[..];
        response.get_slice(8)?; // throttle_time_ms, number of resources
        wire::check_error_code(&mut response)
    }

    /// Waits for the coordinator of a group or a transactional id, and returns it. The first request creates its topic.
    pub fn coordinator(self, key_type: CoordinatorType, key: &str) -> Result<NodeId> {
        let request = wire::request(wire::FIND_COORDINATOR, |body| {
            body.put_string(key);
            body.put_i8(key_type as i8);
        });
        self.cluster.wait_for(&format!("the coordinator of {key}"), || {
            let mut response = &self.call(&request)?[..];
            response.get_slice(4)?; // throttle_time_ms
            wire::check_error_code(&mut response)?;
            response.get_string()?; // error_message
            Ok(response.try_get_i32()?)
        })
    }

    /// Returns the number of live brokers, and the partitions of the topic if there is one.
    fn metadata(self, topic: Option<&str>) -> Result<(usize, Vec<PartitionMetadata>)> {
        let request = wire::request(wire::METADATA, |body| {
            body.put_length(topic.iter().len());
            topic.iter().for_each(|topic| body.put_string(topic));
            body.put_u8(0); // allow_auto_topic_creation
        });
        let mut response = &self.call(&request)?[..];
        response.get_slice(4)?; // throttle_time_ms
        let brokers = response.get_length()?;
        for _ in 0..brokers {
            response.get_slice(4)?; // node_id
            response.get_string()?; // host
            response.get_slice(4)?; // port
            response.get_string()?; // rack
        }
        response.get_string()?; // cluster_id
        response.get_slice(4)?; // controller_id
        let mut partitions = Vec::new();
        for _ in 0..response.get_length()? {
            wire::check_error_code(&mut response)?;
            response.get_string()?; // name
            response.get_slice(1)?; // is_internal
            for _ in 0..response.get_length()? {
                wire::check_error_code(&mut response)?;
                let index = response.try_get_i32()?;
                let leader = response.try_get_i32()?;
                response.skip_array(4)?; // replica_nodes
                partitions.push(PartitionMetadata { index, leader, in_sync_replicas: response.skip_array(4)? });
            }
        }
        Ok((brokers, partitions))
    }

    /// Returns the partitions of a topic that each node leads.
    pub fn leaders(self, topic: &str) -> Result<BTreeMap<NodeId, Vec<i32>>> {
        let mut leaders: BTreeMap<NodeId, Vec<i32>> = BTreeMap::new();
        for partition in self.metadata(Some(topic))?.1 {
            leaders.entry(partition.leader).or_default().push(partition.index);
        }
        Ok(leaders)
    }

    /// Waits until this node lists every node as a live broker.
    pub fn wait_for_brokers(self) -> Result<()> {
        self.cluster.wait_for("all brokers", || {
            let (brokers, _) = self.metadata(None)?;
            ensure!(brokers == self.cluster.size(), "node {} lists {brokers} of them", self.node);
            Ok(())
        })
    }

    /// Waits until every replica of a topic is in the ISR.
    pub fn wait_until_in_sync(self, topic: &str) -> Result<()> {
        self.cluster.wait_for(&format!("all replicas of {topic}"), || {
            let (_, partitions) = self.metadata(Some(topic))?;
            let behind = partitions.iter().filter(|it| it.in_sync_replicas < self.cluster.size()).count();
            ensure!(behind == 0, "{behind} partitions are under-replicated");
            Ok(())
        })
    }

    /// Waits until every partition of a topic has a leader that serves it, and returns the high watermarks.
    pub fn wait_for_leaders(self, topic: &str) -> Result<BTreeMap<i32, i64>> {
        self.cluster.wait_for(&format!("the leaders of {topic}"), || {
            let mut ends = BTreeMap::new();
            for (leader, partitions) in self.leaders(topic)? {
                ends.extend(list_offsets(&mut self.cluster.connect(leader)?, topic, &partitions)?);
            }
            Ok(ends)
        })
    }

    /// Waits until every partition of a topic has acknowledged a record with `acks=all`.
    pub fn write_to_each_partition(self, topic: &str) -> Result<()> {
        let record = batch::encode(1, 100);
        let mut written = BTreeSet::new();
        self.cluster.wait_for(&format!("a write to each partition of {topic}"), || {
            let mut error = 0;
            for (leader, mut partitions) in self.leaders(topic)? {
                partitions.retain(|partition| !written.contains(partition));
                if partitions.is_empty() {
                    continue;
                }
                let request = batch::produce_request(topic, &partitions, batch::ACKS_ALL, &record);
                batch::read_produce_response(self.cluster.connect(leader)?.call(&request)?, |partition, code| {
                    if code == 0 {
                        written.insert(partition);
                    } else {
                        error = code;
                    }
                })?;
            }
            ensure!(error == 0, "the broker returned error code {error}");
            Ok(())
        })
    }

    /// Waits for an active controller, and returns it.
    pub fn active_controller(self) -> Result<NodeId> {
        const TOPIC: &str = "__cluster_metadata";
        // This API has only flexible versions: a length is one more than the count, and a structure ends with its tags.
        let request = wire::request(wire::DESCRIBE_QUORUM, |body| {
            body.put_u8(0); // tags of the header
            body.put_u8(2); // one topic
            body.put_u8(TOPIC.len() as u8 + 1);
            body.put_slice(TOPIC.as_bytes());
            body.put_u8(2); // one partition
            body.put_i32(0); // partition_index
            body.put_bytes(0, 3); // tags of the partition, the topic and the request
        });
        self.cluster.wait_for("an active controller", || {
            let mut response = &self.call(&request)?[..];
            response.get_slice(1)?; // tags of the header
            wire::check_error_code(&mut response)?;
            response.get_slice(2 + TOPIC.len() + 1 + 4)?; // as in the request, up to partition_index
            wire::check_error_code(&mut response)?;
            Ok(response.try_get_i32()?)
        })
    }
}

fn list_offsets(connection: &mut Connection, topic: &str, partitions: &[i32]) -> Result<Vec<(i32, i64)>> {
    let request = wire::request(wire::LIST_OFFSETS, |body| {
        body.put_i32(-1); // replica_id
        wire::put_only_topic(body, topic, partitions.len());
        for partition in partitions {
            body.put_i32(*partition);
            body.put_i64(LATEST_TIMESTAMP);
        }
    });
    let mut response = connection.call(&request)?;
    let mut ends = Vec::new();
    for _ in 0..response.get_only_topic()?.1 {
        let partition = response.try_get_i32()?;
        wire::check_error_code(&mut response)?;
        response.get_slice(8)?; // timestamp
        ends.push((partition, response.try_get_i64()?));
    }
    Ok(ends)
}
