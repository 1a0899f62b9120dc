//! The only member of a consumer group. It uses the classic protocol, which is the default of Kafka's consumer.

use crate::{
    cluster::Cluster,
    wire::{self, Connection, Decode, Encode},
};
use anyhow::Result;
use bytes::{Buf, BufMut};

/// The default of `session.timeout.ms`.
const SESSION_TIMEOUT_MS: i32 = 45_000;

/// A member with all partitions of one topic, and its connection to the coordinator.
pub struct GroupMember<'a> {
    connection: Connection,
    topic: &'a str,
    group: String,
    generation: i32,
    id: String,
}

impl<'a> GroupMember<'a> {
    /// Creates a group over TLS, and assigns the topic to its member.
    pub fn join(cluster: &Cluster, group: &str, topic: &'a str, partitions: usize) -> Result<Self> {
        let request = wire::request(wire::FIND_COORDINATOR, |body| body.put_string(group));
        let mut bootstrap = cluster.connect(1)?;
        let mut response = bootstrap.call(&request)?;
        wire::check_error_code(&mut response)?;
        let mut connection = cluster.connect_with_tls(response.try_get_i32()?)?;

        let mut response = connection.call(&join_request(group, topic))?;
        response.get_slice(4)?; // throttle_time_ms
        wire::check_error_code(&mut response)?;
        let generation = response.try_get_i32()?;
        response.get_string()?; // protocol_name
        response.get_string()?; // leader
        let id = response.get_string()?.to_owned();

        let mut member = Self { connection, topic, group: group.to_owned(), generation, id };
        member.sync(partitions)?;
        Ok(member)
    }

    fn put_identity(&self, body: &mut Vec<u8>) {
        body.put_string(&self.group);
        body.put_i32(self.generation);
        body.put_string(&self.id);
    }

    fn sync(&mut self, partitions: usize) -> Result<()> {
        let mut assignment = Vec::new();
        assignment.put_i16(0); // version
        wire::put_only_topic(&mut assignment, self.topic, partitions);
        for partition in 0..partitions {
            assignment.put_i32(partition as i32);
        }
        assignment.put_length(0); // user_data

        let request = wire::request(wire::SYNC_GROUP, |body| {
            self.put_identity(body);
            body.put_length(1); // assignments
            body.put_string(&self.id);
            body.put_length(assignment.len());
            body.put_slice(&assignment);
        });
        wire::check_error_code(&mut self.connection.call(&request)?)
    }

    /// Fails if the member has lost its assignment.
    pub fn heartbeat(&mut self) -> Result<()> {
        let request = wire::request(wire::HEARTBEAT, |body| self.put_identity(body));
        wire::check_error_code(&mut self.connection.call(&request)?)
    }

    /// Commits an offset for each partition, from partition 0 on.
    pub fn commit(&mut self, offsets: &[i64]) -> Result<()> {
        let request = wire::request(wire::OFFSET_COMMIT, |body| {
            self.put_identity(body);
            wire::put_only_topic(body, self.topic, offsets.len());
            for (partition, offset) in (0..).zip(offsets) {
                body.put_i32(partition);
                body.put_i64(*offset);
                body.put_string(""); // committed_metadata
            }
        });

        let mut response = self.connection.call(&request)?;
        response.get_slice(4)?; // throttle_time_ms
        for _ in 0..response.get_only_topic()?.1 {
            response.get_slice(4)?; // partition_index
            wire::check_error_code(&mut response)?;
        }
        Ok(())
    }

    /// Leaves, so that the session does not expire during another measurement.
    pub fn leave(mut self) -> Result<()> {
        let request = wire::request(wire::LEAVE_GROUP, |body| {
            body.put_string(&self.group);
            body.put_string(&self.id);
        });
        wire::check_error_code(&mut self.connection.call(&request)?)
    }
}

fn join_request(group: &str, topic: &str) -> Vec<u8> {
    let mut subscription = Vec::new();
    subscription.put_i16(0); // version
    subscription.put_length(1); // topics
    subscription.put_string(topic);
    subscription.put_length(0); // user_data

    wire::request(wire::JOIN_GROUP, |body| {
        body.put_string(group);
        body.put_i32(SESSION_TIMEOUT_MS);
        body.put_i32(SESSION_TIMEOUT_MS); // rebalance_timeout_ms
        body.put_string(""); // member_id
        body.put_string("consumer"); // protocol_type
        body.put_length(1); // protocols
        body.put_string("range");
        body.put_length(subscription.len());
        body.put_slice(&subscription);
    })
}
