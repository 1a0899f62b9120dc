//! The load generator. It encodes its requests once and never decodes a record, so that it measures the broker rather
//! than itself. Each connection has a thread, and sends its next request when a response arrives.

use crate::{batch, cluster::Cluster, fetcher::Fetcher, waiting, wire::Connection};
use anyhow::{Result, ensure};
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicI64, Ordering},
    thread,
    time::{Duration, Instant},
};

/// What producers send. A request has one batch for one partition.
#[derive(Clone, Copy, PartialEq)]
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
    /// For each request, the time from before its first byte is sent until its response is read. At a fixed rate,
    /// the time from when each record was due until a consumer has it.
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
        batch::check_acknowledged(connection.receive()?)?;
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
        let fetcher = Fetcher::new(cluster.connect(leader)?, topic, &partitions);
        clients.push(Box::new(move || consume(fetcher, records)));
    }
    Ok(clients)
}

fn consume(mut fetcher: Fetcher<'_>, records: u64) -> Result<Completed> {
    let mut latencies = Vec::new();
    while fetcher.records() < records {
        let sent_at = Instant::now();
        let batches = fetcher.fetch()?.len();
        latencies.push(sent_at.elapsed());
        ensure!(batches > 0, "Fetch returned nothing after {} of {records} records", fetcher.records());
    }
    Ok(Completed { records, latencies })
}
