//! The clients of a story: one file a kind. They are the programs that people write, on gregor's own client, each on a
//! machine of its own; what they asked and were told goes into the history.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag},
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
/// How long a request may take to a node, once every link is sound.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
/// The rank of the lock around the report that a client has come to its end: a leaf.
const DONE_RANK: u8 = 95;

/// Where clients run: simulated machines, or this process.
pub trait ClientHosts {
    /// Where clients find the cluster.
    fn bootstrap(&self) -> Vec<String>;
    /// Runs a client, on a machine of its own where there is one.
    fn run(&mut self, client: WorkloadClient);
}

/// What a client does.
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

/// The clients that run.
pub struct RunningClients {
    stop: ShutdownTrigger,
    operators: ShutdownTrigger,
    groups: ShutdownTrigger,
    done: Vec<oneshot::Receiver<()>>,
    /// Those who operate the cluster.
    operators_done: Vec<oneshot::Receiver<()>>,
    /// The members of groups.
    members: Vec<oneshot::Receiver<()>>,
    application: Option<oneshot::Receiver<Result<(), String>>>,
    /// The producers that write without end, each with the number of its process that runs and its topic.
    writers: Vec<(Arc<AtomicU32>, String)>,
    /// The consumers without a group that read on, in the same way.
    readers: Vec<(Arc<AtomicU32>, String)>,
}

impl RunningClients {
    /// Asks operators to leave the cluster alone, and members of groups to stay: the faults are over.
    pub fn stop_operators(&self) {
        self.operators.request();
    }

    /// The producers that write without end, by their numbers, each with its topic.
    pub fn writers(&self) -> Vec<(u32, &str)> {
        numbered(&self.writers)
    }

    /// The consumers without a group that read on, by their numbers, each with its topic.
    pub fn readers(&self) -> Vec<(u32, &str)> {
        numbered(&self.readers)
    }

    /// Waits until operators have left: their last request may have taken a while.
    pub async fn operators_stopped(&mut self) {
        for done in std::mem::take(&mut self.operators_done) {
            // One that has panicked has failed the run.
            let _ = done.await;
        }
    }

    /// Adds a program that is tested, on a machine of its own.
    pub fn start_service(&mut self, world: &mut SimCluster, service: ProgramUnderTest) {
        let (id, bootstrap) = (world.add_client(), world.bootstrap());
        let (done, result) = oneshot::channel();
        world.start_client(id, async move {
            let outcome = service(bootstrap).await;
            // Nobody waits any more once a claim is broken.
            done.send(outcome).ok();
        });
        self.application = Some(result);
    }

    /// Asks all of them to stop, and waits until they have: producers finish what they sent, and then members of groups read
    /// what there is. A program that is tested is not asked; it ends by itself. Answers how long the members took.
    ///
    /// # Errors
    /// What the tested program says is wrong.
    pub async fn stop(self) -> Result<(), String> {
        self.stop.request();
        self.operators.request();
        for done in self.done.into_iter().chain(self.operators_done) {
            // A client that has panicked has failed the run.
            let _ = done.await;
        }
        // What was sent without asking for an acknowledgement is on its way still.
        time::sleep(IN_FLIGHT_MAX).await;
        self.groups.request();
        for done in self.members {
            let _ = done.await;
        }
        if let Some(application) = self.application {
            application.await.unwrap_or_else(|_| Err("it ended without a word".into()))?;
        }
        Ok(())
    }
}

fn numbered(clients: &[(Arc<AtomicU32>, String)]) -> Vec<(u32, &str)> {
    clients.iter().map(|(number, topic)| (number.load(Ordering::Relaxed), topic.as_str())).collect()
}

/// Makes the topics and waits until each partition has all of its replicas in sync.
///
/// # Errors
/// What is missing at the deadline.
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
            return Err("the topics did not become whole".into());
        }
        sleep_until_ns(now_ns() + TICK_NS).await;
    }
}

/// Creates a topic, however long the cluster takes to come up.
async fn create(admin: &Admin, topic: &TopicSpec) {
    let mut configs = topic.configs.clone();
    if topic.min_insync_replicas > 0 {
        configs.insert("min.insync.replicas".into(), topic.min_insync_replicas.to_string());
    }
    let wanted = NewTopic { configs, ..NewTopic::new(&topic.name, topic.partitions, topic.replicas) };
    loop {
        let outcomes = admin.create_topics(std::slice::from_ref(&wanted), false).await.unwrap_or_default();
        // An answer that was lost leaves the topic created.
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

/// Makes the scenario's topics, however long the cluster takes to come up.
pub async fn create_topics(cluster: Cluster, scenario: &Scenario) {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    for topic in &scenario.topics {
        create(&admin, topic).await;
    }
}

/// Starts the scenario's clients.
pub fn start(hosts: &mut impl ClientHosts, scenario: &Scenario) -> RunningClients {
    let (stop, stopping) = sync::shutdown();
    let (operators, healed) = sync::shutdown();
    let (groups, writes_done) = sync::shutdown();
    let (mut writers, mut readers) = (Vec::new(), Vec::new());
    let (mut all_done, mut operators_done, mut members) = (Vec::new(), Vec::new(), Vec::new());
    let numbers = Arc::new(AtomicU32::new(1));
    for workload in &scenario.workloads {
        let topic =
            scenario.topics.iter().find(|topic| topic.name == workload.topic).expect("the scenario was checked");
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
            // The process that comes to its end reports it; one that is killed does not.
            let done = Arc::new(Lock::new(DONE_RANK, Some(done)));
            let may_be_killed = !workload.kind.is_operator();
            hosts.run(WorkloadClient::new(may_be_killed, spec.pending.clone(), move || {
                let (spec, done, bootstrap) = (spec.clone(), done.clone(), bootstrap.clone());
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                current.store(number, Ordering::Relaxed);
                Box::pin(async move {
                    let age = spec.workload.metadata_age.unwrap_or(Workload::METADATA_AGE);
                    spec.run(Cluster::new(options(bootstrap, age)), number).await;
                    // Nobody waits any more once a claim is broken.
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

/// What each process of a client does.
#[derive(Clone)]
struct ClientSpec {
    workload: Workload,
    topic: TopicSpec,
    progress: member::SharedProgress,
    brokers: i32,
    pending: PendingOperations,
    instance: member::SharedInstanceId,
    /// The faults are over.
    healed: Shutdown,
    stopping: Shutdown,
}

impl ClientSpec {
    /// `number` tells writers and readers apart.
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

/// Lets an operator do one thing.
pub fn operate(world: &mut SimCluster, operation: AdminOperation) {
    let id = world.add_client();
    let cluster = options(world.bootstrap(), Workload::METADATA_AGE);
    world.start_client(id, async move {
        operation.execute(&Cluster::new(cluster)).await;
    });
}

/// Begins to write a new record to every partition, and then to read everything from the beginning. Partitions that are `lost`
/// take no record, and are read as far as they can be. Answers once all is read.
pub fn drain(
    world: &mut SimCluster,
    scenario: &Scenario,
    lost: &[PartitionName],
) -> oneshot::Receiver<Result<(), String>> {
    // An operator may have added some.
    let shared = world.shared();
    let partitions_of = |topic: &TopicSpec| {
        let image = &shared.borrow().checker.ledger.image;
        image.topic_by_name(&topic.name).map_or(0, |found| found.partition_count() as i32).max(topic.partitions)
    };
    let (names, partitions) = to_drain(scenario, partitions_of);
    let lost = lost.to_vec();
    run_client(world, |cluster| drain::run(cluster, names, partitions, lost))
}

/// Asks each broker that runs for metadata, as a new client does that knows no other.
///
/// # Errors
/// The first that does not answer.
pub fn probe_brokers(world: &mut SimCluster) -> impl Future<Output = Result<(), String>> + use<> {
    let probes: Vec<_> = (world.serving().into_iter())
        .map(|(id, address)| {
            let client = world.add_client();
            let (done, result) = oneshot::channel();
            world.start_client(client, async move {
                let cluster = Cluster::new(ClusterOptions::new([address]));
                let responded = matches!(time::timeout(ADMIN_TIMEOUT, cluster.refresh()).await, Ok(Ok(())));
                // The run may have ended meanwhile.
                done.send(responded).ok();
            });
            (id, result)
        })
        .collect();
    async move {
        for (id, result) in probes {
            if !result.await.unwrap_or(false) {
                return Err(format!("broker {id} does not answer a new client"));
            }
        }
        Ok(())
    }
}

/// As [`drain`], by a client that is given, in whatever world it lives.
///
/// # Errors
/// What could not be written or read; it goes on trying to read without end.
pub async fn drain_with(cluster: Cluster, scenario: &Scenario) -> Result<(), String> {
    let (names, partitions) = to_drain(scenario, |topic| topic.partitions);
    drain::run(cluster, names, partitions, Vec::new()).await
}

/// The topics that keep their records for a while only, and all partitions that must be there in the end.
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

/// Runs a program on a client's machine of its own.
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
        // Nobody waits any more once a claim is broken.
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

/// A partition as a client sees it now.
fn with_topic_id(cluster: &Cluster, name: PartitionName) -> NamedPartition {
    let topic_id = cluster.cached_topic(&name.topic).map_or(TopicId::ZERO, |topic| topic.topic_id);
    NamedPartition::new(name, topic_id)
}

/// A poll failed. Whatever it is, the next one tries again; where a log was truncated, the reader goes on from there, as an
/// application does that is told so.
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

/// Where a record without a value says whose it is.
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
