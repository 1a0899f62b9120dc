//! Load generator for the group coordinator of one node: offset commits, rebalances, and offset loading after a
//! restart.
//!
//! Used by `tests/bench/groups`.
//!
//! ```text
//! load_groups commits HOST:PORT TOPIC GROUPS PARTITIONS COUNT RATE   sends COUNT single-partition commits, RATE per second;
//!                                                                    with RATE 0, each after the previous response
//! load_groups members HOST:PORT TOPIC MEMBERS HEARTBEAT_MS           forms a classic group; one more member joins and leaves
//! load_groups answers HOST:PORT TOPIC GROUPS PARTITIONS COUNT        polls until every group returns its last committed offsets
//! ```

use gregor_client::consumer::{
    ClassicProtocol, Consumer, ConsumerOptions, Generation, GroupProtocol, RebalanceListener, group::ListenerFuture,
};
use gregor_client::{Assignor, Cluster, ClusterOptions, Connection, ConnectionOptions, GroupOptions, PartitionName};
use protocol::error_code::ErrorCode;
use protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, StrBytes,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestGroup,
    topic_name,
};
use runtime::{
    sync::Lock,
    task::{self, block_on_real},
    time::{self, Instant},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    future::ready,
    str::FromStr,
    sync::Arc,
    time::Duration,
};

/// Request versions that identify topics by name and, for OffsetFetch, take a list of groups.
const COMMIT_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 9;
/// The delay before a retry or the next poll.
const RETRY_BACKOFF: Duration = Duration::from_millis(2);
/// The timeout of every wait in this program.
const TIMEOUT: Duration = Duration::from_secs(120);

fn main() {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words[..] {
        ["commits", address, topic, groups, partitions, count, rate] => {
            let load = Load::new(address, topic, groups, partitions, count);
            block_on_real(load.commit(number(rate)));
        }
        ["answers", address, topic, groups, partitions, count] => {
            block_on_real(Load::new(address, topic, groups, partitions, count).verify_offsets());
        }
        ["members", address, topic, members, heartbeat_ms] => {
            let heartbeat = Duration::from_millis(number(heartbeat_ms));
            block_on_real(rebalances(address, topic, number(members), heartbeat));
        }
        _ => panic!("expected the command commits, members or answers: see the usage at the top of this file"),
    }
}

fn number<T: FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("{text} is not a number in the valid range"))
}

/// A commit workload: the number of groups, the partitions per group, and the total number of commits.
#[derive(Clone)]
struct Load {
    address: String,
    topic: String,
    groups: u64,
    partitions: u64,
    count: u64,
}

impl Load {
    fn new(address: &str, topic: &str, groups: &str, partitions: &str, count: &str) -> Self {
        let (address, topic) = (address.to_owned(), topic.to_owned());
        Self { address, topic, groups: number(groups), partitions: number(partitions), count: number(count) }
    }

    /// Runs the groups concurrently, each committing sequentially on its own connection. Latency is measured from the
    /// scheduled send time, which avoids coordinated omission when the node falls behind.
    async fn commit(self, rate: u64) {
        let start = time::now();
        let interval = (rate > 0).then(|| Duration::from_secs(self.groups).div_f64(rate as f64));
        let groups: Vec<_> = (0..self.groups)
            .map(|group| task::spawn("committer", self.clone().commit_one(group, start, interval)))
            .collect();
        let mut latencies = Vec::new();
        for group in groups {
            latencies.extend(group.await.expect("the commit task succeeds"));
        }
        let seconds = start.elapsed().as_secs_f64();
        latencies.sort_unstable();
        let at = |quantile: f64| latencies[((latencies.len() - 1) as f64 * quantile) as usize].as_secs_f64() * 1000.0;
        println!(
            "{} commits in {seconds:.2} s, {:.0} per second; p50 {:.2} ms, p99 {:.2} ms, max {:.1} ms",
            latencies.len(),
            latencies.len() as f64 / seconds,
            at(0.5),
            at(0.99),
            at(1.0),
        );
    }

    async fn commit_one(self, group: u64, start: Instant, interval: Option<Duration>) -> Vec<Duration> {
        let connection =
            Connection::connect(&self.address, ConnectionOptions::default()).await.expect("the node is reachable");
        // FindCoordinator triggers the creation of `__consumer_offsets`.
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![group_id(group).0]);
        connection.call(&find).await.expect("the node responds to FindCoordinator");
        let mut latencies = Vec::new();
        for nth in 0..self.count / self.groups {
            let mut due = time::now();
            if let Some(interval) = interval {
                // Stagger the groups across the interval.
                due = start + interval.mul_f64(nth as f64 + group as f64 / self.groups as f64);
                time::sleep_until(due).await;
            }
            let request = self.request(group, nth);
            loop {
                let response =
                    connection.call_at(COMMIT_VERSION, &request).await.expect("the node responds to OffsetCommit");
                match ErrorCode::from_wire(response.topics[0].partitions[0].error_code) {
                    ErrorCode::None => break,
                    code => assert!(code.is_retriable(), "commit {nth} of group {group}: {code}"),
                }
                time::sleep(RETRY_BACKOFF).await;
            }
            latencies.push(due.elapsed());
        }
        latencies
    }

    /// Builds the group's Nth commit: offset N, for the next partition in round-robin order.
    fn request(&self, group: u64, nth: u64) -> OffsetCommitRequest {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(i32::try_from(nth % self.partitions).expect("the partition index fits in an i32"))
            .with_committed_offset(i64::try_from(nth).expect("the commit count fits in an i64"));
        let topic = topic_name(&self.topic);
        OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![OffsetCommitRequestTopic::default().with_name(topic).with_partitions(vec![partition])])
    }

    /// Polls OffsetFetch until every group returns its committed offsets, and checks them.
    async fn verify_offsets(self) {
        let start = time::now();
        let mut groups = (0..self.groups).collect::<BTreeSet<u64>>();
        while !groups.is_empty() {
            assert!(start.elapsed() < TIMEOUT, "{} groups did not return their offsets", groups.len());
            if let Ok(connection) = Connection::connect(&self.address, ConnectionOptions::default()).await {
                for group in groups.clone() {
                    if self.has_offsets(&connection, group).await {
                        groups.remove(&group);
                    }
                }
            }
            time::sleep(RETRY_BACKOFF).await;
        }
        println!("{} keys of {} groups match their last committed offsets", self.groups * self.partitions, self.groups);
    }

    async fn has_offsets(&self, connection: &Connection, group: u64) -> bool {
        let group_request = OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None);
        let request = OffsetFetchRequest::default().with_groups(vec![group_request]);
        let Ok(response) = connection.call_at(FETCH_VERSION, &request).await else { return false };
        let fetched = &response.groups[0];
        if fetched.error_code != 0 {
            return false;
        }
        let commits = self.count / self.groups;
        let partitions: Vec<_> = fetched.topics.iter().flat_map(|topic| &topic.partitions).collect();
        assert!(
            partitions.len() as u64 == self.partitions,
            "group {group} has offsets for {} partitions",
            partitions.len()
        );
        for partition in partitions {
            let (index, offset) = (i64::from(partition.partition_index), partition.committed_offset);
            let last = commits as i64 - self.partitions as i64..commits as i64;
            let matches_partition = (offset - index) % self.partitions as i64 == 0;
            assert!(
                last.contains(&offset) && matches_partition,
                "group {group} has unexpected offset {offset} for partition {index}"
            );
        }
        true
    }
}

fn group_id(group: u64) -> GroupId {
    GroupId(StrBytes::from_string(format!("group-{group}")))
}

/// The latest assignment of each member: its generation, its time and its partitions.
type AssignmentTable = Arc<Lock<BTreeMap<usize, (Generation, Instant, BTreeSet<PartitionName>)>>>;

/// A rebalance listener that records the assignment of its member.
struct AssignmentRecorder {
    member: usize,
    table: AssignmentTable,
}

impl RebalanceListener for AssignmentRecorder {
    fn on_partitions_assigned<'a>(
        &'a self,
        consumer: &'a Consumer,
        partitions: &'a BTreeSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        let generation = consumer.membership().expect("the consumer has a group").generation;
        self.table.lock().insert(self.member, (generation, time::now(), partitions.clone()));
        Box::pin(ready(()))
    }
}

/// Measures how long a group of `count` members takes to reach one generation: at startup, after a join and after a
/// leave.
async fn rebalances(address: &str, topic: &str, count: usize, heartbeat: Duration) {
    let table: AssignmentTable = Arc::new(Lock::new(10, BTreeMap::new()));
    let member = |member| Member::start(address, topic, heartbeat, member, &table);
    let start = time::now();
    let mut members: Vec<Member> = (0..count).map(member).collect();
    await_stable(&format!("{count} members join"), start, &table, count).await;

    let start = time::now();
    members.push(member(count));
    await_stable("one more member joins", start, &table, count + 1).await;

    let start = time::now();
    members.pop().expect("a member was just added").leave().await;
    table.lock().remove(&count);
    await_stable("one member leaves", start, &table, count).await;
}

/// A consumer with separate connections that polls until it leaves the group.
struct Member {
    consumer: Arc<Consumer>,
    polling: task::JoinHandle<()>,
}

impl Member {
    fn start(address: &str, topic: &str, heartbeat: Duration, member: usize, table: &AssignmentTable) -> Self {
        let group = GroupOptions {
            protocol: GroupProtocol::Classic(ClassicProtocol {
                heartbeat_interval: heartbeat,
                assignors: vec![Assignor::Range],
                ..ClassicProtocol::default()
            }),
            ..GroupOptions::new("many")
        };
        let options = ConsumerOptions { group: Some(group), ..ConsumerOptions::default() };
        let consumer = Arc::new(Consumer::new(Cluster::new(ClusterOptions::new([address])), options));
        consumer
            .set_rebalance_listener(Arc::new(AssignmentRecorder { member, table: table.clone() }))
            .expect("the consumer has a group");
        consumer.subscribe([topic]).expect("the consumer has a group");
        let polled = consumer.clone();
        let polling = task::spawn("member", async move {
            loop {
                polled.poll(TIMEOUT).await.expect("poll succeeds");
            }
        });
        Self { consumer, polling }
    }

    async fn leave(self) {
        self.polling.abort();
        self.consumer.close(TIMEOUT).await;
    }
}

/// Waits until all members have an assignment from one generation that started after `start`, and prints the elapsed
/// time.
async fn await_stable(what: &str, start: Instant, table: &AssignmentTable, count: usize) {
    loop {
        assert!(start.elapsed() < TIMEOUT, "{what}: rebalance did not complete within {TIMEOUT:?}");
        {
            let table = table.lock();
            let generations: BTreeSet<Generation> = table.values().map(|(generation, ..)| *generation).collect();
            if table.len() == count && generations.len() == 1 && table.values().all(|(_, at, _)| *at > start) {
                let assigned: BTreeSet<&PartitionName> =
                    table.values().flat_map(|(_, _, partitions)| partitions).collect();
                let last = table.values().map(|(_, at, _)| *at).max().expect("the group has members");
                let generation = generations.first().expect("there is exactly one generation").0;
                println!(
                    "{what}: {} partitions assigned after {:.3} s, in generation {generation}",
                    assigned.len(),
                    (last - start).as_secs_f64()
                );
                return;
            }
        }
        time::sleep(RETRY_BACKOFF).await;
    }
}
