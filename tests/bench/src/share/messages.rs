//! The messages of a share group that has the name of its one topic.

use crate::{
    batch,
    fetcher::FETCH_BYTES_MAX,
    flexible::{
        NO_TAGS, NULL, UUID_BYTES, check_error, fields, get_bytes, get_count, get_each, member_id, put_count, put_text,
        request,
    },
    wire::{self, Connection, Decode},
};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use std::{collections::BTreeMap, ops::Range};

/// The default of `max.poll.records`.
const RECORDS_MAX: i32 = 500;
/// Shorter than the default, because a member's last fetch may find that another has taken the last records.
const FETCH_WAIT_MS: i32 = 20;
const ACCEPT: i8 = 1;

/// Offsets, by partition.
pub type Ranges = BTreeMap<i32, Vec<Range<i64>>>;

/// A member, with its assignment.
#[derive(Clone)]
pub struct Member<'a> {
    topic: &'a str,
    id: String,
    topic_id: Vec<u8>,
    pub epoch: i32,
    pub partitions: Vec<i32>,
}

/// Creates the group at the start of its topic.
pub fn start_at_zero(connection: &mut Connection, topic: &str, partitions: usize) -> Result<()> {
    let request = request(wire::ALTER_SHARE_GROUP_OFFSETS, |body| {
        put_text(body, topic); // group_id
        put_count(body, 1);
        put_text(body, topic);
        put_count(body, partitions);
        for index in 0..partitions {
            body.put_i32(index as i32);
            body.put_i64(0); // start_offset
            body.put_u8(NO_TAGS);
        }
        body.put_u8(NO_TAGS);
    });
    let response = &mut fields(connection.call(&request)?)?;
    check_error(response)?;
    get_each(response, |topic| {
        get_bytes(topic)?; // topic_name
        topic.get_slice(UUID_BYTES)?;
        get_each(topic, |partition| {
            partition.get_slice(4)?; // partition_index
            check_error(partition)
        })
    })
}

/// Returns the group's lag in each partition.
pub fn lags(connection: &mut Connection, group: &str) -> Result<BTreeMap<i32, i64>> {
    let request = request(wire::DESCRIBE_SHARE_GROUP_OFFSETS, |body| {
        put_count(body, 1);
        put_text(body, group);
        body.put_u8(NULL); // topics: all
        body.put_u8(NO_TAGS);
    });
    let mut lags = BTreeMap::new();
    get_each(&mut fields(connection.call(&request)?)?, |group| {
        get_bytes(group)?; // group_id
        get_each(group, |topic| {
            get_bytes(topic)?; // topic_name
            topic.get_slice(UUID_BYTES)?;
            get_each(topic, |partition| {
                let index = partition.try_get_i32()?;
                partition.get_slice(12)?; // start_offset, leader_epoch
                lags.insert(index, partition.try_get_i64()?);
                check_error(partition)
            })
        })?;
        check_error(group)
    })?;
    Ok(lags)
}

impl<'a> Member<'a> {
    /// Returns a member that joins with its first heartbeat.
    pub fn new(topic: &'a str, number: usize) -> Self {
        Self { topic, id: member_id(number), topic_id: Vec::new(), epoch: 0, partitions: Vec::new() }
    }

    /// Sends a heartbeat, and takes the member epoch and the assignment from its response.
    pub fn heartbeat(&mut self, connection: &mut Connection) -> Result<()> {
        let request = request(wire::SHARE_GROUP_HEARTBEAT, |body| {
            put_text(body, self.topic); // group_id
            put_text(body, &self.id);
            body.put_i32(self.epoch);
            body.put_u8(NULL); // rack_id
            put_count(body, 1);
            put_text(body, self.topic);
        });
        let response = &mut fields(connection.call(&request)?)?;
        check_error(response)?;
        get_bytes(response)?; // member_id
        self.epoch = response.try_get_i32()?;
        response.get_slice(4)?; // heartbeat_interval_ms
        if response.try_get_i8()? < 0 {
            return Ok(()); // The assignment has not changed.
        }
        self.partitions.clear();
        get_each(response, |topic| {
            self.topic_id = topic.get_slice(UUID_BYTES)?.to_vec();
            self.partitions = (0..get_count(topic)?).map(|_| topic.try_get_i32()).collect::<Result<_, _>>()?;
            Ok(())
        })
    }

    /// Returns a ShareFetch request that accepts the `held` records. The first of a session names all partitions.
    pub fn fetch_request(&self, session_epoch: i32, held: &Ranges) -> Vec<u8> {
        let named = self.partitions.iter().filter(|index| session_epoch == 0 || held.contains_key(index));
        request(wire::SHARE_FETCH, |body| {
            put_text(body, self.topic); // group_id
            put_text(body, &self.id);
            body.put_i32(session_epoch);
            body.put_i32(FETCH_WAIT_MS);
            body.put_i32(1); // min_bytes
            body.put_i32(FETCH_BYTES_MAX);
            body.put_i32(RECORDS_MAX);
            body.put_i32(RECORDS_MAX); // batch_size
            put_count(body, 1);
            body.put_slice(&self.topic_id);
            put_count(body, named.clone().count());
            for index in named {
                let ranges = held.get(index).map_or(&[][..], Vec::as_slice);
                body.put_i32(*index);
                put_count(body, ranges.len());
                for range in ranges {
                    body.put_i64(range.start);
                    body.put_i64(range.end - 1);
                    put_count(body, 1);
                    body.put_i8(ACCEPT);
                    body.put_u8(NO_TAGS);
                }
                body.put_u8(NO_TAGS);
            }
            body.put_u8(NO_TAGS);
            put_count(body, 0); // forgotten_topics_data
        })
    }
}

/// Returns what each partition of a ShareFetch response has acquired. Fails if its fetch or its acknowledgements have.
pub fn read_fetch_response(response: &[u8]) -> Result<Ranges> {
    let response = &mut fields(response)?;
    let mut acquired = Ranges::new();
    check_error(response)?;
    response.get_slice(4)?; // acquisition_lock_timeout_ms
    get_each(response, |topic| {
        topic.get_slice(UUID_BYTES)?;
        get_each(topic, |partition| {
            let ranges = acquired.entry(partition.try_get_i32()?).or_default();
            check_error(partition)?;
            check_error(partition)?; // acknowledge_error_code
            partition.get_slice(9)?; // current_leader
            let next_offset = batch::next_offset(get_bytes(partition)?);
            get_each(partition, |range| {
                let first = range.try_get_i64()?;
                let last = range.try_get_i64()?;
                ensure!(range.try_get_i16()? == 1, "offset {first} was delivered again");
                ensure!(Some(last) < next_offset, "offset {last} was acquired, but not sent");
                ranges.push(first..last + 1);
                Ok(())
            })
        })
    })?;
    Ok(acquired)
}
