//! The load generator. It encodes its requests once and never decodes a record, so that it measures the broker rather
//! than itself. Each connection has a thread, and sends its next request when a response arrives.

use crate::{
    batch,
    cluster::Cluster,
    waiting,
    wire::{self, Connection, Decode},
};
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::atomic::{AtomicI64, Ordering},
    thread,
    time::{Duration, Instant},
};

/// The defaults of Kafka's consumer: `fetch.max.bytes`, `max.partition.fetch.bytes` and `fetch.max.wait.ms`.
pub const FETCH_BYTES_MAX: i32 = 50 << 20;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const FETCH_WAIT_MS: i32 = 500;

/// What producers send. A request has one batch for one partition.
#[derive(Clone, Copy)]
pub struct Traffic {
    pub partitions: usize,
    pub value_bytes: usize,
    pub batch_records: usize,
    /// The connections to each leader, at most one for each of its partitions.
    pub connections: usize,
    /// The requests in flight on each connection.
    pub in_flight: usize,
}

/// The work that a load has done.
#[derive(Default)]
pub struct Completed {
    pub records: u64,
    /// For each request, the time from before its first byte is sent until its response is read.
    pub latencies: Vec<Duration>,
}

/// A connection that is ready to run its share of a load.
pub type Client<'a> = Box<dyn FnOnce() -> Result<Completed> + Send + 'a>;

/// Runs the clients at the same time, and adds up their work.
pub fn run(clients: Vec<Client<'_>>) -> Result<Completed> {
    thread::scope(|scope| {
        let threads: Vec<_> = clients.into_iter().map(|client| scope.spawn(client)).collect();
        let mut total = Completed::default();
        for thread in threads {
            let completed = waiting::join(thread)?;
            total.records += completed.records;
            total.latencies.extend(completed.latencies);
        }
        Ok(total)
    })
}

/// The point at which producers stop: after some bytes of values in total, or after some time.
pub struct Budget {
    bytes_left: AtomicI64,
    time: Duration,
}

impl Budget {
    /// Returns a budget whose time starts when the producers do.
    pub fn new(bytes: f64, time: Duration) -> Self {
        Self { bytes_left: AtomicI64::new((bytes as i64).max(1)), time }
    }
}

/// Connects producers to a topic. They use `acks=1` on one node, and `acks=all` on several.
pub fn producers<'a>(cluster: &Cluster, topic: &str, traffic: Traffic, budget: &'a Budget) -> Result<Vec<Client<'a>>> {
    let batch = batch::encode(traffic.batch_records, traffic.value_bytes);
    let acks = if cluster.size() == 1 { 1 } else { batch::ACKS_ALL };
    let mut clients: Vec<Client<'a>> = Vec::new();
    for (leader, partitions) in cluster.admin().leaders(topic)? {
        let connections = traffic.connections.min(partitions.len());
        for first in 0..connections {
            let own = partitions.iter().skip(first).step_by(connections);
            let requests: Vec<_> = own.map(|index| batch::produce_request(topic, &[*index], acks, &batch)).collect();
            let connection = cluster.connect(leader)?;
            clients.push(Box::new(move || produce(connection, &requests, traffic, budget)));
        }
    }
    Ok(clients)
}

fn produce(mut connection: Connection, requests: &[Vec<u8>], traffic: Traffic, budget: &Budget) -> Result<Completed> {
    let request_bytes = (traffic.batch_records * traffic.value_bytes) as i64;
    let started_at = Instant::now();
    let may_send =
        || started_at.elapsed() < budget.time && budget.bytes_left.fetch_sub(request_bytes, Ordering::Relaxed) > 0;
    let mut requests = requests.iter().cycle();
    let mut in_flight = VecDeque::new();
    let mut completed = Completed::default();
    loop {
        while in_flight.len() < traffic.in_flight && may_send() {
            // On loopback the broker can handle the whole request before `send` returns.
            in_flight.push_back(Instant::now());
            connection.send(requests.next().expect("a connection has a partition"))?;
        }
        let Some(sent_at) = in_flight.pop_front() else { return Ok(completed) };
        let mut error = None;
        batch::read_produce_response(connection.receive()?, |_, code| error = Some(code))?;
        let code = error.context("a Produce response has no partition")?;
        ensure!(code == 0, "Produce returned error code {code}");
        completed.latencies.push(sent_at.elapsed());
        completed.records += traffic.batch_records as u64;
    }
}

/// Connects a consumer to each leader of a topic. They read it once, from its start to its present end.
pub fn consumers<'a>(cluster: &Cluster, topic: &'a str) -> Result<Vec<Client<'a>>> {
    let ends = cluster.admin().wait_for_leaders(topic)?;
    let mut clients: Vec<Client<'a>> = Vec::new();
    for (leader, partitions) in cluster.admin().leaders(topic)? {
        let records = partitions.iter().map(|partition| ends[partition] as u64).sum();
        let connection = cluster.connect(leader)?;
        clients.push(Box::new(move || consume(connection, topic, &partitions, records)));
    }
    Ok(clients)
}

fn consume(mut connection: Connection, topic: &str, partitions: &[i32], records: u64) -> Result<Completed> {
    let mut positions: BTreeMap<i32, i64> = partitions.iter().map(|partition| (*partition, 0)).collect();
    let mut completed = Completed::default();
    while completed.records < records {
        let request = fetch_request(topic, &positions);
        let sent_at = Instant::now();
        read_fetch_response(connection.call(&request)?, &mut positions)?;
        completed.latencies.push(sent_at.elapsed());
        let read = positions.values().sum::<i64>() as u64;
        ensure!(read > completed.records, "Fetch returned nothing after {read} of {records} records");
        completed.records = read;
    }
    Ok(completed)
}

fn fetch_request(topic: &str, positions: &BTreeMap<i32, i64>) -> Vec<u8> {
    wire::request(wire::FETCH, |body| {
        body.put_i32(-1); // replica_id
        body.put_i32(FETCH_WAIT_MS);
        body.put_i32(1); // min_bytes
        body.put_i32(FETCH_BYTES_MAX);
        body.put_i8(0); // isolation_level
        body.put_i32(0); // session_id
        body.put_i32(-1); // session_epoch: no session
        wire::put_only_topic(body, topic, positions.len());
        for (partition, offset) in positions {
            body.put_i32(*partition);
            body.put_i32(-1); // current_leader_epoch
            body.put_i64(*offset);
            body.put_i64(-1); // log_start_offset
            body.put_i32(PARTITION_BYTES_MAX);
        }
        body.put_i32(0); // forgotten_topics_data
        body.put_i16(0); // rack_id
    })
}

/// Moves each position past the batches in the response.
fn read_fetch_response(mut response: &[u8], positions: &mut BTreeMap<i32, i64>) -> Result<()> {
    response.get_slice(4)?; // throttle_time_ms
    wire::check_error_code(&mut response)?;
    response.get_slice(4)?; // session_id
    for _ in 0..response.get_only_topic()?.1 {
        let partition = response.try_get_i32()?;
        wire::check_error_code(&mut response)?;
        response.get_slice(24)?; // high_watermark, last_stable_offset, log_start_offset
        response.skip_array(16)?; // aborted_transactions
        response.get_slice(4)?; // preferred_read_replica
        let size = response.get_length()?;
        if let Some(next) = batch::next_offset(response.get_slice(size)?) {
            positions.insert(partition, next);
        }
    }
    Ok(())
}
