//! A member of a consumer group on the protocol of KIP-848. It uses the coordinator's default assignor.

use super::Member;
use crate::{
    flexible::{self, NO_TAGS, NULL, UUID_BYTES, get_bytes, get_count, get_each, put_count, put_text},
    group::Assignment,
    wire::{self, Connection, Decode},
};
use anyhow::Result;
use bytes::{Buf, BufMut};

/// The default of `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const UNCHANGED_TIMEOUT: i32 = -1;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// A member, and its connection to the coordinator.
pub struct ConsumerMember {
    connection: Connection,
    group: String,
    id: String,
    epoch: i32,
    assignment: Assignment,
    /// Whether a heartbeat has reported the assignment to the coordinator.
    is_acknowledged: bool,
}

impl Member for ConsumerMember {
    fn start(connection: Connection, group: &str, topics: &[String], number: usize) -> Result<Self> {
        let mut member = Self {
            connection,
            group: group.to_owned(),
            id: flexible::member_id(number),
            epoch: JOIN_EPOCH,
            assignment: Assignment::new(),
            is_acknowledged: false,
        };
        member.reconcile(topics)?;
        Ok(member)
    }

    fn heartbeat_all(members: &mut [Self], topics: &[String]) -> Result<()> {
        members.iter_mut().try_for_each(|member| member.reconcile(topics))
    }

    fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    fn leave(mut self) -> Result<()> {
        self.epoch = LEAVE_EPOCH;
        self.heartbeat(&[])
    }
}

impl ConsumerMember {
    /// Sends a heartbeat. Like Kafka's consumer, it acknowledges a new assignment at once with another.
    fn reconcile(&mut self, topics: &[String]) -> Result<()> {
        self.heartbeat(topics)?;
        while !self.is_acknowledged {
            self.heartbeat(topics)?;
        }
        Ok(())
    }

    fn heartbeat(&mut self, topics: &[String]) -> Result<()> {
        let request = self.heartbeat_request(topics);
        let response = &mut flexible::fields(self.connection.call(&request)?)?;
        flexible::check_error(response)?;
        get_bytes(response)?; // member_id
        self.epoch = response.try_get_i32()?;
        response.get_slice(4)?; // heartbeat_interval_ms
        self.is_acknowledged = true;
        if response.try_get_i8()? < 0 {
            return Ok(()); // The assignment has not changed.
        }

        let assignment = read_assignment(response)?;
        self.is_acknowledged = assignment == self.assignment;
        self.assignment = assignment;
        Ok(())
    }

    /// Returns a request with the fields that have changed since the last.
    fn heartbeat_request(&self, topics: &[String]) -> Vec<u8> {
        flexible::request(wire::CONSUMER_GROUP_HEARTBEAT, |body| {
            put_text(body, &self.group);
            put_text(body, &self.id);
            body.put_i32(self.epoch);
            body.put_u8(NULL); // instance_id
            body.put_u8(NULL); // rack_id
            if self.epoch == JOIN_EPOCH {
                body.put_i32(REBALANCE_TIMEOUT_MS);
                put_count(body, topics.len());
                topics.iter().for_each(|topic| put_text(body, topic));
            } else {
                body.put_i32(UNCHANGED_TIMEOUT);
                body.put_u8(NULL); // subscribed_topic_names
            }
            body.put_u8(NULL); // subscribed_topic_regex
            body.put_u8(NULL); // server_assignor
            if self.is_acknowledged {
                body.put_u8(NULL); // topic_partitions
            } else {
                put_assignment(body, &self.assignment);
            }
        })
    }
}

fn put_assignment(body: &mut Vec<u8>, assignment: &Assignment) {
    put_count(body, assignment.len());
    for (topic_id, partitions) in assignment {
        body.put_slice(topic_id);
        put_count(body, partitions.len());
        partitions.iter().for_each(|partition| body.put_i32(*partition));
        body.put_u8(NO_TAGS);
    }
}

/// Returns the assignment sorted, so that equal ones compare as equal.
fn read_assignment(response: &mut &[u8]) -> Result<Assignment> {
    let mut assignment = Assignment::new();
    get_each(response, |topic| {
        let topic_id = topic.get_slice(UUID_BYTES)?.to_vec();
        let mut partitions = (0..get_count(topic)?).map(|_| topic.try_get_i32()).collect::<Result<Vec<_>, _>>()?;
        partitions.sort_unstable();
        assignment.push((topic_id, partitions));
        Ok(())
    })?;
    assignment.sort_unstable();
    Ok(assignment)
}
