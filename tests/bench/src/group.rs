//! The members of a consumer group on the classic protocol, which is the default of Kafka's consumer.

use crate::wire::{self, Connection, Decode, Encode};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use std::slice;

/// The default of `session.timeout.ms`.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;

/// Partitions, by the name or the id of their topic.
pub type Assignment = Vec<(Vec<u8>, Vec<i32>)>;

/// A member, and its connection to the coordinator.
pub struct GroupMember {
    connection: Connection,
    group: String,
    subscription: Vec<u8>,
    generation: i32,
    id: String,
    /// Whether the response to a JoinGroup request is outstanding.
    is_joining: bool,
    pub assignment: Assignment,
}

/// Completes a rebalance that has begun. The leader assigns a range of each topic's `partitions` to each member.
pub fn rebalance(members: &mut [GroupMember], topics: &[String], partitions: usize) -> Result<()> {
    for member in members.iter_mut().filter(|member| !member.is_joining) {
        let code = member.heartbeat_code()?;
        ensure!(code == REBALANCE_IN_PROGRESS, "Heartbeat returned error code {code} during a rebalance");
        member.send_join()?;
    }

    for member in members.iter_mut() {
        let ids = member.receive_join()?;
        member.send_sync(&ids, topics, partitions)?;
    }

    members.iter_mut().try_for_each(GroupMember::receive_sync)
}

impl GroupMember {
    /// Gets a member id and asks to join, which begins a [`rebalance`].
    pub fn start(connection: Connection, group: &str, topics: &[String]) -> Result<Self> {
        let mut member = Self {
            connection,
            group: group.to_owned(),
            subscription: encode_subscription(topics),
            generation: -1,
            id: String::new(),
            is_joining: false,
            assignment: Assignment::new(),
        };
        member.send_join()?;
        member.receive_join()?;
        member.send_join()?;
        Ok(member)
    }

    /// Creates a group, and assigns the topic to its only member.
    pub fn join_alone(connection: Connection, group: &str, topic: &str, partitions: usize) -> Result<Self> {
        let topics = [topic.to_owned()];
        let mut member = Self::start(connection, group, &topics)?;
        rebalance(slice::from_mut(&mut member), &topics, partitions)?;
        Ok(member)
    }

    fn put_identity(&self, body: &mut Vec<u8>) {
        body.put_string(&self.group);
        body.put_i32(self.generation);
        body.put_string(&self.id);
    }

    fn send_join(&mut self) -> Result<()> {
        self.is_joining = true;
        self.assignment.clear();
        self.connection.send(&wire::request(wire::JOIN_GROUP, |body| {
            body.put_string(&self.group);
            body.put_i32(SESSION_TIMEOUT_MS);
            body.put_i32(SESSION_TIMEOUT_MS); // rebalance_timeout_ms
            body.put_string(&self.id);
            body.put_string("consumer"); // protocol_type
            body.put_length(1); // protocols
            body.put_string("range");
            body.put_length(self.subscription.len());
            body.put_slice(&self.subscription);
        }))
    }

    /// Returns the ids of all members if this one is the leader, and none otherwise.
    fn receive_join(&mut self) -> Result<Vec<String>> {
        let mut response = self.connection.receive()?;
        self.is_joining = false;
        response.get_slice(4)?; // throttle_time_ms
        let code = response.try_get_i16()?;
        let expected = if self.id.is_empty() { MEMBER_ID_REQUIRED } else { 0 };
        ensure!(code == expected, "JoinGroup returned error code {code} instead of {expected}");
        self.generation = response.try_get_i32()?;
        response.get_string()?; // protocol_name
        response.get_string()?; // leader
        self.id = response.get_string()?.to_owned();

        let mut ids = Vec::new();
        for _ in 0..response.get_length()? {
            ids.push(response.get_string()?.to_owned());
            response.skip_array(1)?; // metadata
        }
        Ok(ids)
    }

    fn send_sync(&mut self, ids: &[String], topics: &[String], partitions: usize) -> Result<()> {
        let request = wire::request(wire::SYNC_GROUP, |body| {
            self.put_identity(body);
            body.put_length(ids.len());
            for (place, id) in ids.iter().enumerate() {
                let first = partitions * place / ids.len();
                let end = partitions * (place + 1) / ids.len();
                let assignment = encode_assignment(topics, first, end);
                body.put_string(id);
                body.put_length(assignment.len());
                body.put_slice(&assignment);
            }
        });
        self.connection.send(&request)
    }

    fn receive_sync(&mut self) -> Result<()> {
        let mut response = self.connection.receive()?;
        wire::check_error_code(&mut response)?;
        response.get_slice(6)?; // the length and the version of the assignment
        for _ in 0..response.get_length()? {
            let topic = response.get_string()?.into();
            let partitions = (0..response.get_length()?).map(|_| response.try_get_i32()).collect::<Result<_, _>>()?;
            self.assignment.push((topic, partitions));
        }
        Ok(())
    }

    fn heartbeat_code(&mut self) -> Result<i16> {
        let request = wire::request(wire::HEARTBEAT, |body| self.put_identity(body));
        Ok(self.connection.call(&request)?.try_get_i16()?)
    }

    /// Fails if the member has lost its assignment.
    pub fn heartbeat(&mut self) -> Result<()> {
        let code = self.heartbeat_code()?;
        ensure!(code == 0, "Heartbeat returned error code {code}");
        Ok(())
    }

    /// Commits an offset for each partition, from partition 0 on.
    pub fn commit(&mut self, topic: &str, offsets: &[i64]) -> Result<()> {
        let request = wire::request(wire::OFFSET_COMMIT, |body| {
            self.put_identity(body);
            wire::put_only_topic(body, topic, offsets.len());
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

fn encode_subscription(topics: &[String]) -> Vec<u8> {
    let mut subscription = Vec::new();
    subscription.put_i16(0); // version
    subscription.put_length(topics.len());
    for topic in topics {
        subscription.put_string(topic);
    }
    subscription.put_length(0); // user_data
    subscription
}

/// Encodes the assignment of the partitions `first..end` of each topic.
fn encode_assignment(topics: &[String], first: usize, end: usize) -> Vec<u8> {
    let mut assignment = Vec::new();
    assignment.put_i16(0); // version
    assignment.put_length(topics.len());
    for topic in topics {
        assignment.put_string(topic);
        assignment.put_length(end - first);
        for partition in first..end {
            assignment.put_i32(partition as i32);
        }
    }
    assignment.put_length(0); // user_data
    assignment
}
