//! The client workloads of a scenario, one file per kind. Each is a typical application built on gregor's client and
//! runs on a separate host. Its operations and their outcomes are recorded in the client history.

use crate::{
    access::{ADMIN, APPLICATION},
    event::{ClusterEvent, TransactionAction},
    operations::AdminOperation,
    scenario::{Isolation, Scenario, TopicSpec, Workload, WorkloadKind},
    world::{SimCluster, WorkloadClient},
};
use client::{
    ClientError, PartitionName,
    admin::{Admin, NewTopic},
    cluster::{Cluster, ClusterOptions},
    consumer::{ConsumerOptions, GroupOptions, IsolationLevel},
};
use history::clients::{PendingOperations, emit_polled, emit_transaction, on_poll_error, with_topic_id};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex},
};
use runtime::{
    observe,
    simulation::{now_ns, sleep_until_ns},
    sync::{self, Lock, Shutdown, ShutdownTrigger, oneshot},
    time,
};
use std::{
    net::IpAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

mod acls;
mod consume;
mod drain;
mod login;
mod member;
mod operate;
mod produce;
mod quotas;
mod raw;
mod recreate;
mod reread;
mod tenant;
mod transactions;

pub use login::login;

const TICK_NS: u64 = 100_000_000;
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time for a request to reach a node once all links are healthy.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
/// How long after the network has healed a request may still arrive, even though its connection is closed.
const LATE_REQUEST_MAX: Duration = Duration::from_secs(11);
/// The rank of the lock around a client's completion channel. It is a leaf lock.
const DONE_RANK: u8 = 95;

/// A program under test. It receives the bootstrap addresses and returns an error message if it fails.
pub type ProgramUnderTest =
    Box<dyn FnOnce(Vec<String>) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send>;

/// The environment in which clients run: simulated hosts, or this process.
pub trait ClientHosts {
    /// Returns the cluster's bootstrap addresses.
    fn bootstrap(&self) -> Vec<String>;
    /// Starts a client, on a separate host if the environment has hosts.
    fn run(&mut self, client: WorkloadClient);
}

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
    pipelines: ShutdownTrigger,
    groups: ShutdownTrigger,
    done: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the admin clients.
    operators_done: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the pipeline members.
    processors: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the consumer group members.
    members: Vec<oneshot::Receiver<()>>,
    application: Option<oneshot::Receiver<Result<(), String>>>,
    /// The producers without a record limit: the number of each one's current process, and its topic.
    writers: Vec<(Arc<AtomicU32>, String)>,
    /// The standalone consumers that tail a topic: the number of each one's current process, and its topic.
    readers: Vec<(Arc<AtomicU32>, String)>,
    /// The `transact` clients that run until the end: the number of each one's current process, and its topic.
    transactors: Vec<(Arc<AtomicU32>, String)>,
}

impl RunningClients {
    /// Signals that the faults have ended: admin clients stop, and group members no longer leave their group.
    pub fn stop_operators(&self) {
        self.operators.request();
    }

    /// Returns the cell for the number of a client's current process, and keeps it if the client must make progress.
    fn track(&mut self, workload: &Workload, is_rival: bool) -> Arc<AtomicU32> {
        let current = Arc::new(AtomicU32::new(0));
        let entry = (current.clone(), workload.topic.clone());
        match workload.kind {
            WorkloadKind::Produce if workload.records.is_none() => self.writers.push(entry),
            WorkloadKind::Transact if workload.records.is_none() && !is_rival => self.transactors.push(entry),
            WorkloadKind::Consume => self.readers.push(entry),
            _ => {}
        }
        current
    }

    /// Returns the writer id and topic of each producer without a record limit.
    pub fn writers(&self) -> Vec<(u32, &str)> {
        numbered(&self.writers)
    }

    /// Returns the reader id and topic of each standalone consumer that tails a topic.
    pub fn readers(&self) -> Vec<(u32, &str)> {
        numbered(&self.readers)
    }

    /// Returns the writer id and topic of each `transact` client that runs until the end.
    pub fn transactors(&self) -> Vec<(u32, &str)> {
        numbered(&self.transactors)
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

    /// Stops all clients and waits for them: producers complete their pending sends and transactions, then pipelines
    /// process the rest of their input, then group members read to the end of the log. An application under test is not
    /// signalled, and must exit on its own.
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
        self.pipelines.request();
        for done in self.processors {
            let _ = done.await;
        }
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
            let ledger = &shared.borrow().checker.ledger;
            let image = &ledger.image;
            // A broker denies the application's requests until it has the ACLs.
            let has_acls = |id| !scenario.cluster.secured || ledger.has_all_metadata(BrokerId(id));
            world.nodes().into_iter().all(has_acls)
                && scenario.topics.iter().all(|topic| {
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

/// Creates the scenario's topics and the application's ACLs, retrying until the cluster is up.
pub async fn create_topics(cluster: Cluster, scenario: &Scenario) {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    // A topic with fewer replicas than brokers would be placed only on the brokers, and racks, that registered first.
    let brokers = scenario.cluster.brokers;
    if scenario.topics.iter().any(|topic| i32::from(topic.replicas) < brokers) {
        while !admin.describe_cluster().await.is_ok_and(|cluster| cluster.brokers.len() >= brokers as usize) {
            time::sleep(Duration::from_millis(50)).await;
        }
    }
    for topic in &scenario.topics {
        create(&admin, topic).await;
    }
    while scenario.cluster.secured && admin.create_acls(&scenario.application_acls()).await.is_err() {
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// Starts the clients of all of the scenario's workloads.
pub fn start(hosts: &mut impl ClientHosts, scenario: &Scenario) -> RunningClients {
    let [(stop, stopping), (operators, healed), (pipelines, input_done), (groups, writes_done)] =
        std::array::from_fn(|_| sync::shutdown());
    let mut running = RunningClients {
        stop,
        operators,
        pipelines,
        groups,
        done: Vec::new(),
        operators_done: Vec::new(),
        processors: Vec::new(),
        members: Vec::new(),
        application: None,
        writers: Vec::new(),
        readers: Vec::new(),
        transactors: Vec::new(),
    };
    let numbers = Arc::new(AtomicU32::new(1));
    for (index, workload) in scenario.workloads.iter().enumerate() {
        let topic = scenario.topic(&workload.topic).expect("the scenario was validated");
        let is_admin = workload.kind.is_operator() || workload.kind == WorkloadKind::Raw;
        let user = scenario.cluster.secured.then_some(if is_admin { ADMIN } else { APPLICATION });
        let cluster = login::options(hosts.bootstrap(), user);
        let progress = member::new_progress(&topic.name, cluster.clone());
        for client in 0..workload.clients {
            // Clients with one transactional id could fence each other for ever, so only the first outlasts the faults.
            let is_rival = workload.transactions.shares_id && client > 0;
            let (stopping, completions) = match workload.kind {
                WorkloadKind::Group => (&writes_done, &mut running.members),
                WorkloadKind::Pipeline => (&input_done, &mut running.processors),
                WorkloadKind::Transact if is_rival => (&healed, &mut running.done),
                kind if kind.is_operator() => (&healed, &mut running.operators_done),
                _ => (&stopping, &mut running.done),
            };
            let (done, is_done) = oneshot::channel();
            completions.push(is_done);
            let spec = ClientSpec {
                workload: workload.clone(),
                topic: topic.clone(),
                transactional: transactions::TransactionalClient::new(scenario, index, client),
                progress: progress.clone(),
                brokers: scenario.cluster.brokers,
                tenants: scenario.cluster.secured.then(|| scenario.tenant_addresses()),
                pending: PendingOperations::default(),
                instance: Arc::default(),
                healed: healed.clone(),
                stopping: stopping.clone(),
            };
            let current = running.track(workload, is_rival);
            let (numbers, cluster) = (numbers.clone(), cluster.clone());
            // Shared by all of the client's processes: the one that finishes reports completion, a killed one does not.
            let done = Arc::new(Lock::new(DONE_RANK, Some(done)));
            let may_be_killed = !workload.kind.is_operator();
            hosts.run(WorkloadClient::new(may_be_killed, spec.pending.clone(), move || {
                let (spec, done, cluster) = (spec.clone(), done.clone(), cluster.clone());
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                current.store(number, Ordering::Relaxed);
                Box::pin(async move {
                    let metadata_age_max = spec.workload.metadata_age.unwrap_or(Workload::METADATA_AGE).0;
                    spec.run(Cluster::new(ClusterOptions { metadata_age_max, ..cluster }), number).await;
                    // The receiver is dropped if an invariant was violated.
                    done.lock().take().map(|done| done.send(()).ok());
                })
            }));
        }
    }
    running
}

/// The workload and shared state with which each process of a client starts.
#[derive(Clone)]
struct ClientSpec {
    workload: Workload,
    topic: TopicSpec,
    transactional: transactions::TransactionalClient,
    progress: member::SharedProgress,
    brokers: i32,
    /// The addresses of the tenants, or `None` unless the cluster is secured.
    tenants: Option<Vec<IpAddr>>,
    pending: PendingOperations,
    instance: member::SharedInstanceId,
    /// Signalled when the faults have ended.
    healed: Shutdown,
    stopping: Shutdown,
}

impl ClientSpec {
    /// Runs the workload. `number` is the process's unique writer or reader id.
    async fn run(self, cluster: Cluster, number: u32) {
        let Self { workload, topic, transactional, progress, brokers, tenants, pending, instance, healed, stopping } =
            self;
        let partitions = topic.partitions;
        match workload.kind {
            WorkloadKind::Produce => produce::run(cluster, &workload, partitions, (number, pending), stopping).await,
            WorkloadKind::Recreate => recreate::run(cluster, &workload, &topic, stopping).await,
            WorkloadKind::Consume => consume::run(cluster, &workload, partitions, number, stopping).await,
            WorkloadKind::Group => {
                let identity = member::MemberIdentity { number, instance, pending };
                member::run(cluster, &workload, progress, identity, (healed, stopping)).await;
            }
            WorkloadKind::Transact | WorkloadKind::Pipeline => {
                Box::pin(transactional.run(cluster, &workload, (number, pending), (healed, stopping))).await;
            }
            WorkloadKind::Reread => reread::run(cluster, &workload, partitions, number, stopping).await,
            WorkloadKind::Raw => raw::run(cluster, &workload, partitions, tenants.is_some(), stopping).await,
            WorkloadKind::Tenant => Box::pin(tenant::run(cluster, &workload, partitions, number, stopping)).await,
            WorkloadKind::Acls => acls::run(cluster, &topic.name, &tenants.unwrap_or_default(), stopping).await,
            WorkloadKind::Quotas => quotas::run(cluster, &workload, stopping).await,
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
    let cluster = admin_options(world);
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
    let reads_committed = scenario.has_transactions() && shared.borrow().checker.ledger.guarantees_transactions();
    run_client(world, move |cluster| drain::run(cluster, names, partitions, lost, reads_committed))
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
            let options = login::options(vec![address], world.is_secured().then_some(ADMIN));
            world.start_client(client, async move {
                let cluster = Cluster::new(options);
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
    drain::run(cluster, names, partitions, Vec::new(), scenario.has_transactions()).await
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
    let cluster = admin_options(world);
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

fn admin_options(world: &SimCluster) -> ClusterOptions {
    let options = login::options(world.bootstrap(), world.is_secured().then_some(ADMIN));
    ClusterOptions { metadata_age_max: Workload::METADATA_AGE.0, ..options }
}

/// Returns the configuration of a workload's consumer, and records in the history if it uses `read_committed`.
fn consumer_options(workload: &Workload, reader: u32, group: Option<GroupOptions>) -> ConsumerOptions {
    let isolation_level = match workload.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => {
            let group = group.as_ref().map(|group| group.group_id.clone());
            emit_transaction(reader, TransactionAction::ReadsCommitted { reader, group });
            IsolationLevel::ReadCommitted
        }
    };
    let fetch_min_bytes = workload.fetch_min_bytes.unwrap_or(1);
    ConsumerOptions { isolation_level, fetch_min_bytes, group, ..ConsumerOptions::default() }
}
