//! The client workloads of a scenario, one file per kind. Each is a typical application built on gregor's client and
//! runs on a separate host. Its operations and their outcomes are recorded in the client history.

use crate::{
    event::{ClientEvent, ClusterEvent, NamedPartition, RecordTag},
    operations::AdminOperation,
    run::ProgramUnderTest,
    scenario::{Scenario, TimeSpan, TopicSpec, Workload, WorkloadKind},
    world::SimCluster,
};
use client::{
    ClientError, ConsumerRecord, PartitionName,
    admin::{Admin, NewTopic},
    cluster::{Cluster, ClusterOptions},
    consumer::{Consumer, ConsumerError, PositionError},
};
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicId},
};
use runtime::{
    observe,
    simulation::{now_ns, sleep_until_ns},
    sync::{self, Lock, Shutdown, ShutdownTrigger, oneshot},
    time,
};
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

mod consume;
mod drain;
mod member;
mod operate;
mod process;
mod produce;
mod raw;
mod recreate;
mod reread;

use process::PendingOperations;
pub use process::WorkloadClient;

const TICK_NS: u64 = 100_000_000;
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time for a request to reach a node once all links are healthy.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
/// The rank of the lock around a client's completion channel. It is a leaf lock.
const DONE_RANK: u8 = 95;

/// The environment in which clients run: simulated hosts, or this process.
pub trait ClientHosts {
    /// Returns the cluster's bootstrap addresses.
    fn bootstrap(&self) -> Vec<String>;
    /// Starts a client, on a separate host if the environment has hosts.
    fn run(&mut self, client: WorkloadClient);
}

/// The future that a client process runs.
pub type ClientProgram = Pin<Box<dyn Future<Output = ()> + Send>>;

impl ClientHosts for SimCluster {
    fn bootstrap(&self) -> Vec<String> {
        SimCluster::bootstrap(self)
    }

    fn run(&mut self, client: WorkloadClient) {
        let id = self.add_client();
        self.run_client(id, client);
    }
}

/// The handle to a scenario's running clients.
pub struct RunningClients {
    stop: ShutdownTrigger,
    operators: ShutdownTrigger,
    groups: ShutdownTrigger,
    done: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the admin clients.
    operators_done: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the consumer group members.
    members: Vec<oneshot::Receiver<()>>,
    application: Option<oneshot::Receiver<Result<(), String>>>,
    /// The producers without a record limit: the number of each one's current process, and its topic.
    writers: Vec<(Arc<AtomicU32>, String)>,
    /// The standalone consumers that tail a topic: the number of each one's current process, and its topic.
    readers: Vec<(Arc<AtomicU32>, String)>,
}

impl RunningClients {
    /// Signals that the faults have ended: admin clients stop, and group members no longer leave their group.
    pub fn stop_operators(&self) {
        self.operators.request();
    }

    /// Returns the writer id and topic of each producer without a record limit.
    pub fn writers(&self) -> Vec<(u32, &str)> {
        numbered(&self.writers)
    }

    /// Returns the reader id and topic of each standalone consumer that tails a topic.
    pub fn readers(&self) -> Vec<(u32, &str)> {
        numbered(&self.readers)
    }

    /// Waits until all admin clients have stopped. Their last request may still be in flight.
    pub async fn operators_stopped(&mut self) {
        for done in std::mem::take(&mut self.operators_done) {
            // A client that panicked has already failed the run.
            let _ = done.await;
        }
    }

    /// Starts an application under test on a separate host.
    pub fn start_service(&mut self, world: &mut SimCluster, service: ProgramUnderTest) {
        let (id, bootstrap) = (world.add_client(), world.bootstrap());
        let (done, result) = oneshot::channel();
        world.start_client(id, async move {
            let outcome = service(bootstrap).await;
            // The receiver is dropped if an invariant was violated.
            done.send(outcome).ok();
        });
        self.application = Some(result);
    }

    /// Stops all clients and waits for them: producers complete their pending sends, then group members read to the end
    /// of the log. An application under test is not signalled, and must exit on its own.
    ///
    /// # Errors
    /// Returns the error of the application under test.
    pub async fn stop(self) -> Result<(), String> {
        self.stop.request();
        self.operators.request();
        for done in self.done.into_iter().chain(self.operators_done) {
            // A client that panicked has already failed the run.
            let _ = done.await;
        }
        // Records sent with acks=0 may still be in flight.
        time::sleep(IN_FLIGHT_MAX).await;
        self.groups.request();
        for done in self.members {
            let _ = done.await;
        }
        if let Some(application) = self.application {
            application.await.unwrap_or_else(|_| Err("the application exited without a result".into()))?;
        }
        Ok(())
    }
}

fn numbered(clients: &[(Arc<AtomicU32>, String)]) -> Vec<(u32, &str)> {
    clients.iter().map(|(number, topic)| (number.load(Ordering::Relaxed), topic.as_str())).collect()
}

/// Creates the topics, and waits until every partition has a leader and all replicas in the ISR.
///
/// # Errors
/// Fails if the topics do not exist or are not healthy by `deadline`.
pub async fn prepare(world: &mut SimCluster, scenario: &Scenario, deadline: u64) -> Result<(), String> {
    let wanted = scenario.clone();
    let done = run_client(world, |cluster| async move {
        create_topics(cluster, &wanted).await;
        Ok(())
    });
    finish(done, deadline, "the topics were not created").await?;
    let shared = world.shared();
    loop {
        let healthy = {
            let image = &shared.borrow().checker.ledger.image;
            scenario.topics.iter().all(|topic| {
                image.topic_by_name(&topic.name).is_some_and(|found| {
                    found.partition_count() == topic.partitions as usize
                        && found
                            .partitions()
                            .all(|(_, state)| state.isr.len() == topic.replicas as usize && state.leader.is_some())
                })
            })
        };
        if healthy {
            return Ok(());
        }
        if now_ns() >= deadline {
            return Err("the topics did not get a leader and a full ISR for every partition".into());
        }
        sleep_until_ns(now_ns() + TICK_NS).await;
    }
}

/// Creates a topic, retrying until the cluster is up.
async fn create(admin: &Admin, topic: &TopicSpec) {
    let mut configs = topic.configs.clone();
    if topic.min_insync_replicas > 0 {
        configs.insert("min.insync.replicas".into(), topic.min_insync_replicas.to_string());
    }
    let wanted = NewTopic { configs, ..NewTopic::new(&topic.name, topic.partitions, topic.replicas) };
    loop {
        let outcomes = admin.create_topics(std::slice::from_ref(&wanted), false).await.unwrap_or_default();
        // An earlier attempt may have created the topic although its response was lost.
        let created = |outcome: &Result<_, ClientError>| match outcome {
            Ok(_) => true,
            Err(error) => error.code() == Some(ErrorCode::TopicAlreadyExists),
        };
        if outcomes.values().any(created) {
            return;
        }
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// Creates the scenario's topics, retrying until the cluster is up.
pub async fn create_topics(cluster: Cluster, scenario: &Scenario) {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    for topic in &scenario.topics {
        create(&admin, topic).await;
    }
}

/// Starts the clients of all of the scenario's workloads.
pub fn start(hosts: &mut impl ClientHosts, scenario: &Scenario) -> RunningClients {
    let (stop, stopping) = sync::shutdown();
    let (operators, healed) = sync::shutdown();
    let (groups, writes_done) = sync::shutdown();
    let (mut writers, mut readers) = (Vec::new(), Vec::new());
    let (mut all_done, mut operators_done, mut members) = (Vec::new(), Vec::new(), Vec::new());
    let numbers = Arc::new(AtomicU32::new(1));
    for workload in &scenario.workloads {
        let topic =
            scenario.topics.iter().find(|topic| topic.name == workload.topic).expect("the scenario was validated");
        let progress = member::new_progress(&topic.name, hosts.bootstrap());
        for _ in 0..workload.clients {
            let stopping = match workload.kind {
                WorkloadKind::Group => writes_done.clone(),
                kind if kind.is_operator() => healed.clone(),
                _ => stopping.clone(),
            };
            let (done, is_done) = oneshot::channel();
            match workload.kind {
                WorkloadKind::Group => members.push(is_done),
                kind if kind.is_operator() => operators_done.push(is_done),
                _ => all_done.push(is_done),
            }
            let spec = ClientSpec {
                workload: workload.clone(),
                topic: topic.clone(),
                progress: progress.clone(),
                brokers: scenario.cluster.brokers,
                pending: PendingOperations::default(),
                instance: Arc::default(),
                healed: healed.clone(),
                stopping,
            };
            let current = Arc::new(AtomicU32::new(0));
            match workload.kind {
                WorkloadKind::Produce if workload.records.is_none() => {
                    writers.push((current.clone(), workload.topic.clone()));
                }
                WorkloadKind::Consume => readers.push((current.clone(), workload.topic.clone())),
                _ => {}
            }
            let (numbers, bootstrap) = (numbers.clone(), hosts.bootstrap());
            // Shared by all of the client's processes: the one that finishes reports completion, a killed one does not.
            let done = Arc::new(Lock::new(DONE_RANK, Some(done)));
            let may_be_killed = !workload.kind.is_operator();
            hosts.run(WorkloadClient::new(may_be_killed, spec.pending.clone(), move || {
                let (spec, done, bootstrap) = (spec.clone(), done.clone(), bootstrap.clone());
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                current.store(number, Ordering::Relaxed);
                Box::pin(async move {
                    let age = spec.workload.metadata_age.unwrap_or(Workload::METADATA_AGE);
                    spec.run(Cluster::new(options(bootstrap, age)), number).await;
                    // The receiver is dropped if an invariant was violated.
                    done.lock().take().map(|done| done.send(()).ok());
                })
            }));
        }
    }
    RunningClients {
        stop,
        operators,
        groups,
        done: all_done,
        operators_done,
        members,
        application: None,
        writers,
        readers,
    }
}

/// The workload and shared state with which each process of a client starts.
#[derive(Clone)]
struct ClientSpec {
    workload: Workload,
    topic: TopicSpec,
    progress: member::SharedProgress,
    brokers: i32,
    pending: PendingOperations,
    instance: member::SharedInstanceId,
    /// Signalled when the faults have ended.
    healed: Shutdown,
    stopping: Shutdown,
}

impl ClientSpec {
    /// Runs the workload. `number` is the process's unique writer or reader id.
    async fn run(self, cluster: Cluster, number: u32) {
        let Self { workload, topic, progress, brokers, pending, instance, healed, stopping } = self;
        let partitions = topic.partitions;
        match workload.kind {
            WorkloadKind::Produce => produce::run(cluster, &workload, partitions, (number, pending), stopping).await,
            WorkloadKind::Recreate => recreate::run(cluster, &workload, &topic, stopping).await,
            WorkloadKind::Consume => consume::run(cluster, &workload, partitions, number, stopping).await,
            WorkloadKind::Group => {
                let identity = member::MemberIdentity { number, instance, pending };
                member::run(cluster, &workload, progress, identity, (healed, stopping)).await;
            }
            WorkloadKind::Reread => reread::run(cluster, &workload, partitions, number, stopping).await,
            WorkloadKind::Raw => raw::run(cluster, &workload, partitions, stopping).await,
            WorkloadKind::Reassign
            | WorkloadKind::Reconfigure
            | WorkloadKind::DeleteRecords
            | WorkloadKind::Grow
            | WorkloadKind::Throttle => {
                operate::run(cluster, workload.kind, &topic, brokers, stopping).await;
            }
        }
    }
}

/// Emits the event of a single admin operation, and runs it on a new client host.
pub fn operate(world: &mut SimCluster, operation: AdminOperation) {
    observe::emit(|| ClusterEvent::Operation { what: operation.to_string() });
    let id = world.add_client();
    let cluster = options(world.bootstrap(), Workload::METADATA_AGE);
    world.start_client(id, async move {
        operation.execute(&Cluster::new(cluster)).await;
    });
}

/// Starts the final read: produces a new record to every partition, then reads all partitions from the beginning.
/// Partitions in `lost` get no new record, and are read as far as possible. The returned channel completes when
/// everything has been read.
pub fn drain(
    world: &mut SimCluster,
    scenario: &Scenario,
    lost: &[PartitionName],
) -> oneshot::Receiver<Result<(), String>> {
    // An operator may have added partitions.
    let shared = world.shared();
    let partitions_of = |topic: &TopicSpec| {
        let image = &shared.borrow().checker.ledger.image;
        image.topic_by_name(&topic.name).map_or(0, |found| found.partition_count() as i32).max(topic.partitions)
    };
    let (names, partitions) = to_drain(scenario, partitions_of);
    let lost = lost.to_vec();
    run_client(world, |cluster| drain::run(cluster, names, partitions, lost))
}

/// Sends a Metadata request to each running broker, from a new client whose only bootstrap address is that broker.
///
/// # Errors
/// Names the first broker that does not respond.
pub fn probe_brokers(world: &mut SimCluster) -> impl Future<Output = Result<(), String>> + use<> {
    let probes: Vec<_> = (world.serving().into_iter())
        .map(|(id, address)| {
            let client = world.add_client();
            let (done, result) = oneshot::channel();
            world.start_client(client, async move {
                let cluster = Cluster::new(ClusterOptions::new([address]));
                let responded = matches!(time::timeout(ADMIN_TIMEOUT, cluster.refresh()).await, Ok(Ok(())));
                // The receiver is dropped if the run has ended.
                done.send(responded).ok();
            });
            (id, result)
        })
        .collect();
    async move {
        for (id, result) in probes {
            if !result.await.unwrap_or(false) {
                return Err(format!("broker {id} does not respond to a new client"));
            }
        }
        Ok(())
    }
}

/// Like [`drain`], but uses the given client, in either the simulated or the real runtime.
///
/// # Errors
/// Fails if retention cannot be disabled or a record cannot be produced. Reads are retried indefinitely.
pub async fn drain_with(cluster: Cluster, scenario: &Scenario) -> Result<(), String> {
    let (names, partitions) = to_drain(scenario, |topic| topic.partitions);
    drain::run(cluster, names, partitions, Vec::new()).await
}

/// Returns the topics that have retention configured, and all partitions that must exist at the end of the run.
fn to_drain(scenario: &Scenario, partitions_of: impl Fn(&TopicSpec) -> i32) -> (Vec<String>, Vec<PartitionName>) {
    let topics = &scenario.topics;
    let has_retention = |topic: &&TopicSpec| topic.configs.keys().any(|key| key.starts_with("retention."));
    let names = topics.iter().filter(has_retention).map(|topic| topic.name.clone()).collect();
    let of_topic = |topic: &TopicSpec| {
        let count = partitions_of(topic);
        (0..count).map(|partition| PartitionName::new(&topic.name, PartitionIndex(partition))).collect::<Vec<_>>()
    };
    (names, topics.iter().flat_map(of_topic).collect())
}

/// Runs `program` on a new client host, and returns a channel for its result.
fn run_client<F>(
    world: &mut SimCluster,
    program: impl FnOnce(Cluster) -> F + Send + 'static,
) -> oneshot::Receiver<Result<(), String>>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let id = world.add_client();
    let cluster = options(world.bootstrap(), Workload::METADATA_AGE);
    let (done, result) = oneshot::channel();
    world.start_client(id, async move {
        let outcome = program(Cluster::new(cluster)).await;
        // The receiver is dropped if an invariant was violated.
        done.send(outcome).ok();
    });
    result
}

async fn finish(done: oneshot::Receiver<Result<(), String>>, deadline: u64, error: &str) -> Result<(), String> {
    runtime::select! {
        result = done => result.unwrap_or_else(|_| Err(error.into())),
        () = sleep_until_ns(deadline) => Err(error.into()),
    }
}

fn options(bootstrap: Vec<String>, metadata_age: TimeSpan) -> ClusterOptions {
    ClusterOptions { metadata_age_max: metadata_age.0, ..ClusterOptions::new(bootstrap) }
}

/// Adds the topic id from the client's current metadata to a partition name. The id is zero if the topic is unknown.
fn with_topic_id(cluster: &Cluster, name: PartitionName) -> NamedPartition {
    let topic_id = cluster.cached_topic(&name.topic).map_or(TopicId::ZERO, |topic| topic.topic_id);
    NamedPartition::new(name, topic_id)
}

/// Handles a failed poll, and backs off before the next one. After a log truncation the consumer seeks to the
/// divergence point, as an application would. A corrupt batch is recorded in the history.
async fn on_poll_error(cluster: &Cluster, consumer: &Consumer, error: &ConsumerError) {
    if let ConsumerError::Position { partition, cause: PositionError::Truncated { diverges_at, .. } } = error {
        match diverges_at {
            Some((_, offset)) => consumer.seek(partition, *offset),
            None => consumer.seek_to_beginning(partition),
        };
    }
    if let ConsumerError::CorruptBatch { partition, offset, .. } = error {
        let from = with_topic_id(cluster, partition.clone());
        observe::emit(|| ClientEvent::PolledCorrupt { from, offset: *offset });
    }
    time::sleep(Duration::from_millis(200)).await;
}

/// The record header that carries the tag of a tombstone, which has no value.
const TAG_HEADER: &str = "tag";

fn emit_polled(record: &ConsumerRecord, reader: u32) {
    let in_header = || record.headers.iter().find(|header| header.key == TAG_HEADER)?.value.as_deref();
    let (offset, tag) = (record.offset, record.value.as_deref().or_else(in_header).and_then(RecordTag::from_value));
    let from = NamedPartition { topic: record.topic.clone(), topic_id: record.topic_id, partition: record.partition };
    observe::emit(|| match tag {
        Some(tag) => ClientEvent::Polled { from, offset, tag, reader },
        None => ClientEvent::PolledForeign { from, offset, reader },
    });
}
