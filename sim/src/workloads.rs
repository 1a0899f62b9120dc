//! The client workloads of a scenario, one file per kind. Each is a typical application built on gregor's client and
//! runs on a separate host. Its operations and their outcomes are recorded in the client history.

use crate::{
    access::{ADMIN, APPLICATION, allow, client_address},
    event::{ClusterEvent, TransactionAction},
    operations,
    world::{Departure, Duty, RateChanges, SimCluster, TerminationSignal, WorkloadClient},
};
use client::{
    PartitionName,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
    consumer::{ConsumerOptions, GroupOptions, IsolationLevel, OffsetResetStrategy},
};
use collections::SortedMap;
use history::{
    clients::{PendingOperations, emit_polled, emit_transaction, on_poll_error, with_topic_id},
    event::{Application, ProcessStarted, ReaderAction, ReaderEvent},
};
use protocol::{
    acl::{AclBinding, AclOperation, ResourceType, WILDCARD},
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex},
};
use runtime::{
    observe,
    sync::{self, Lock, LockRank, Shutdown, ShutdownTrigger, oneshot},
    time,
};
use scenario::{
    AdminOperation, ClientOptions, InternalKind, InternalWorkload, Scenario, ShareWorkload, TopicSpec, Workload,
    WorkloadKind,
};
use std::{
    net::IpAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

mod acls;
mod commit;
mod consume;
mod describe;
mod drain;
mod fixed_quotas;
mod impostor;
mod inspect;
mod invalid_admin;
mod login;
mod lookup;
mod member;
mod minimal;
mod mirroring;
mod neighbours;
mod offset_transactions;
mod one_off;
mod operate;
mod processing;
mod produce;
mod quotas;
mod raw;
mod recreate;
mod reread;
mod resend;
mod setup;
mod share;
mod streams;
mod tenant;
mod transactions;
mod tune;
mod zombie;

pub(crate) use transactions::PIPELINE_STOP_TIMEOUT;

pub use login::login;
pub use one_off::{drain, drain_with, operate, probe_brokers, repeat};
pub use setup::{SetupError, create_topics, prepare};

const TICK: Duration = Duration::from_millis(100);
/// How long a consumer may take to catch up after the producers have stopped, in addition to the scenario's timeouts.
/// What it has not read by then is `unread`: it may be corrupt, or behind a transaction that never ends.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(40);
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The `metadata.max.age.ms` of the simulator's own clients.
const ADMIN_METADATA_AGE: Duration = Duration::from_secs(5);
/// The maximum time for a request to reach a node once all links are healthy.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
/// How long after the network has healed a request may still arrive, even though its connection is closed.
const LATE_REQUEST_MAX: Duration = Duration::from_secs(11);
/// The process number of a client that has stopped for good.
const NO_PROCESS: u32 = 0;

/// The environment in which clients run: simulated hosts, or this process.
pub trait ClientHosts {
    /// Returns the address of each broker, in the order of their ids.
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

/// The stop signal and the completion channels of the pipeline members that stop together.
type PipelineStage = ((ShutdownTrigger, Shutdown), Vec<oneshot::Receiver<()>>);

/// Shared by all of a client's processes: the one that finishes reports completion, a killed one does not.
type SharedCompletion = Arc<Lock<Option<oneshot::Sender<()>>>>;

/// The handle to a scenario's running clients.
pub struct RunningClients {
    begin: ShutdownTrigger,
    /// The groups that must commit their first offsets before the timeline starts.
    steady_groups: Vec<member::SharedProgress>,
    /// The progress of each group in each of its topics.
    progresses: SortedMap<(String, String), member::SharedProgress>,
    /// The clients that a step starts: the number of each one's first process, and where it reports its completion.
    latecomers: Vec<(Arc<OnceLock<u32>>, SharedCompletion)>,
    stop: ShutdownTrigger,
    operators: ShutdownTrigger,
    groups: ShutdownTrigger,
    done: Vec<oneshot::Receiver<()>>,
    /// The completion channels of the admin clients.
    operators_done: Vec<oneshot::Receiver<()>>,
    /// The pipeline members, by the length of the chain before them.
    pipelines: SortedMap<usize, PipelineStage>,
    /// The completion channels of the group members and the consumers without a group.
    members: Vec<oneshot::Receiver<()>>,
    /// The producers without a record limit: the number of each one's current process, and its topic.
    writers: Vec<(Arc<AtomicU32>, String)>,
    /// The standalone consumers that tail a topic: the number of each one's current process, and its topic.
    readers: Vec<(Arc<AtomicU32>, String)>,
    /// The `transact` clients that run until the end: the number of each one's current process, and its topic.
    transactors: Vec<(Arc<AtomicU32>, String)>,
}

impl RunningClients {
    /// Waits until each group without churn has all its members, is stable and has committed an offset for every partition, as a
    /// group that has been running for a while.
    pub async fn groups_ready(&self) {
        while !self.steady_groups.iter().all(|group| group.is_ready()) {
            time::sleep(TICK).await;
        }
    }

    /// Returns whether a group has a member for a topic: one that has started, and has not stopped for good.
    pub fn has_member(&self, group: &str, topic: &str) -> bool {
        self.progresses.get(&(group.to_owned(), topic.to_owned())).is_some_and(|progress| progress.has_clients())
    }

    /// Signals the start of the timeline, for which all other clients wait.
    pub fn begin(&self) {
        self.begin.request();
    }

    /// Signals that the faults have ended: admin clients stop, and group members no longer leave their group.
    pub fn stop_operators(&self) {
        self.operators.request();
    }

    /// Returns the cell for the number of a client's current process, and keeps it if the client must make progress.
    fn track(&mut self, workload: &Workload, is_rival: bool) -> Arc<AtomicU32> {
        let current = Arc::new(AtomicU32::new(0));
        let entry = (current.clone(), workload.topic().to_owned());
        match workload.kind() {
            WorkloadKind::Produce if workload.is_endless() => self.writers.push(entry),
            WorkloadKind::Transact if workload.is_endless() && !is_rival => self.transactors.push(entry),
            WorkloadKind::Consume if !workload.is_slow() => self.readers.push(entry),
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

    /// Stops the producers and the admin clients, and waits until they have completed their pending sends and
    /// transactions. Pipelines then process the rest of their input.
    pub async fn stop_writers(&mut self) {
        self.stop.request();
        self.operators.request();
        for (_, done) in self.latecomers.iter().filter(|(first_process, _)| first_process.get().is_none()) {
            // Its step has not happened, so no process will report.
            done.lock().take();
        }
        for done in self.done.drain(..).chain(self.operators_done.drain(..)) {
            // A client that panicked has already failed the run.
            let _ = done.await;
        }
        // Records sent with acks=0 may still be in flight.
        time::sleep(IN_FLIGHT_MAX).await;
        for ((stop, _), members) in std::mem::take(&mut self.pipelines).into_values() {
            stop.request();
            for done in members {
                let _ = done.await;
            }
        }
    }

    /// Stops all clients and waits for them. Consumers first read to the end of the log.
    pub async fn stop(mut self) {
        self.stop_writers().await;
        self.groups.request();
        for done in self.members {
            let _ = done.await;
        }
    }
}

fn numbered(clients: &[(Arc<AtomicU32>, String)]) -> Vec<(u32, &str)> {
    let all = clients.iter().map(|(number, topic)| (number.load(Ordering::Relaxed), topic.as_str()));
    all.filter(|(number, _)| *number != NO_PROCESS).collect()
}

/// The signals that the clients of a run wait for.
#[derive(Clone)]
struct Signals {
    /// The timeline has started.
    begun: Shutdown,
    /// The faults have ended.
    healed: Shutdown,
    /// This client is to finish.
    stopping: Shutdown,
    /// This process is to exit, and another one will go on.
    termination: TerminationSignal,
}

/// Starts the clients of all of the scenario's workloads. Most of them wait for [`RunningClients::begin`].
pub fn start(hosts: &mut impl ClientHosts, scenario: &Scenario) -> RunningClients {
    let [(begin, begun), (stop, stopping), (operators, healed), (groups, writes_done)] =
        std::array::from_fn(|_| sync::shutdown());
    let mut running = RunningClients {
        begin,
        steady_groups: Vec::new(),
        progresses: SortedMap::new(),
        latecomers: Vec::new(),
        stop,
        operators,
        groups,
        done: Vec::new(),
        operators_done: Vec::new(),
        pipelines: SortedMap::new(),
        members: Vec::new(),
        writers: Vec::new(),
        readers: Vec::new(),
        transactors: Vec::new(),
    };
    let numbers = Arc::new(AtomicU32::new(1));
    let mut positions = 0..;
    for (index, workload) in scenario.workloads.iter().enumerate() {
        // A monitoring tool that is no super user gets responses that omit the internal topics.
        let unprivileged = [InternalKind::Reread, InternalKind::Inspect];
        let is_admin = matches!(workload, Workload::Internal(internal) if !unprivileged.contains(&internal.kind));
        let user = scenario.cluster.secured.then_some(if is_admin { ADMIN } else { APPLICATION });
        let mut cluster = login::options(hosts.bootstrap(), user);
        let mut progresses = Vec::new();
        for topic in workload.inputs() {
            let entry = running.progresses.entry((workload.group(), topic.to_owned()));
            let new = || member::new_progress(scenario, &workload.group(), topic, cluster.clone());
            progresses.push(entry.or_insert_with(new).clone());
        }
        // A member's second client, which only looks up partitions, would confuse the checks of its metadata.
        cluster.connection.is_observed = is_observed(workload);
        if !workload.settings().bootstrap.is_empty() {
            let addresses = hosts.bootstrap();
            cluster.bootstrap =
                workload.settings().bootstrap.iter().map(|id| addresses[*id as usize - 1].clone()).collect();
        }
        if member::is_steady(workload) {
            running.steady_groups.extend(progresses.iter().cloned());
        }
        for (client, position) in (0..workload.clients()).zip(&mut positions) {
            // Clients with one transactional id could fence each other for ever, so only the first outlasts the faults.
            let is_rival = workload.transactions().is_some_and(|transactions| transactions.shares_id) && client > 0;
            let (stopping, completions) = match workload.kind() {
                WorkloadKind::Group
                | WorkloadKind::Share
                | WorkloadKind::Consume
                | WorkloadKind::Internal(InternalKind::Mirror) => (&writes_done, &mut running.members),
                WorkloadKind::Pipeline => {
                    let stage = running.pipelines.entry(pipelines_before(scenario, workload));
                    let ((_, input_done), members) = stage.or_insert_with(|| (sync::shutdown(), Vec::new()));
                    (&*input_done, members)
                }
                // The timeline bounds the bytes that a run stores.
                _ if is_rival || workload.is_heavy() => (&healed, &mut running.done),
                kind if kind.is_operator() => (&healed, &mut running.operators_done),
                _ => (&stopping, &mut running.done),
            };
            let (done, is_done) = oneshot::channel();
            completions.push(is_done);
            let done = Arc::new(Lock::new(LockRank::ClientOperations, Some(done)));
            let signals = Signals {
                begun: begun.clone(),
                healed: healed.clone(),
                stopping: stopping.clone(),
                termination: TerminationSignal::default(),
            };
            let spec = ClientSpec::new(scenario, (index, client, position), progresses.clone(), signals);
            if spec.starts_late {
                running.latecomers.push((spec.first_process.clone(), done.clone()));
            }
            let current = running.track(workload, is_rival);
            let rack = scenario.cluster.client_rack(position).map(|rack| rack.as_str().into());
            let mut options = ClusterOptions { rack, ..cluster.clone() };
            if let Some(client_id) = client_id(scenario, index, &spec.name) {
                options.connection.client_id = client_id;
            }
            hosts.run(spec.into_client(options, (numbers.clone(), current), done));
        }
    }
    fixed_quotas::remove_after_timeline(hosts, scenario, healed);
    running
}

/// Returns the `client.id` of a client of the workload with this index, unless it keeps the default. It is the client's
/// name, except where clients must share an id in order to share a quota.
fn client_id(scenario: &Scenario, index: usize, name: &str) -> Option<String> {
    if scenario.workloads[index].settings().quotas.are_set() {
        return Some(fixed_quotas::client_id(index));
    }
    (!scenario.has_internal_workload(&[InternalKind::Quotas])).then(|| name.replace(' ', "-"))
}

/// Returns whether the invariants see the requests of a workload's clients.
fn is_observed(workload: &Workload) -> bool {
    use InternalKind::{Describe, Impostor, InvalidAdmin, Lookup, Mirror, Raw, Resend, Streams, Tenant, Tune, Zombie};
    let Workload::Internal(internal) = workload else { return true };
    !matches!(
        internal.kind,
        Raw | Lookup | Describe | InvalidAdmin | Tenant | Zombie | Impostor | Streams | Resend | Mirror | Tune
    )
}

/// Returns the length of the longest chain of pipelines that writes a workload's input.
fn pipelines_before(scenario: &Scenario, workload: &Workload) -> usize {
    let pipelines = || scenario.workloads.iter().filter(|load| load.kind() == WorkloadKind::Pipeline);
    let upstream = |inputs: &Vec<&str>| {
        let feeding = pipelines().filter(|load| load.topics().skip(1).any(|output| inputs.contains(&output)));
        Some(feeding.map(Workload::topic).collect::<Vec<_>>()).filter(|inputs| !inputs.is_empty())
    };
    std::iter::successors(upstream(&vec![workload.topic()]), upstream).take(pipelines().count()).count()
}

/// The workload and shared state with which each process of a client starts.
#[derive(Clone)]
struct ClientSpec {
    /// The client's name, such as `consumer 2`.
    name: Arc<str>,
    workload: Workload,
    options: ClientOptions,
    /// The group options, which only a member uses.
    group: GroupOptions,
    topic: TopicSpec,
    transactional: transactions::TransactionalClient,
    /// The progress of its group in the workload's first topic, and in each of its topics.
    progress: member::SharedProgress,
    progresses: Vec<member::SharedProgress>,
    /// Whether a step starts it, and whether one stops it for good.
    starts_late: bool,
    stops_early: bool,
    /// The rates that steps give it, if any step does.
    rates: Option<RateChanges>,
    /// Whether steps start some members of its group, so that it may meet those of another version.
    has_other_versions: bool,
    brokers: i32,
    controllers: usize,
    has_transactions: bool,
    /// Whether a step creates or deletes the workload's first topic.
    may_lack_topic: bool,
    share_group_reads_committed: bool,
    share_groups: Vec<String>,
    racks: Vec<String>,
    /// The addresses of the tenants, or `None` unless the cluster is secured.
    tenants: Option<Vec<IpAddr>>,
    pending: PendingOperations,
    instance: member::SharedInstanceId,
    /// How long a consumer may take to catch up at the end.
    catch_up_timeout: Duration,
    /// The number of the client's first process.
    first_process: Arc<OnceLock<u32>>,
    signals: Signals,
}

impl ClientSpec {
    /// Describes a client by the index of its workload, its index in that workload, and its index among all clients.
    fn new(
        scenario: &Scenario,
        (index, client, position): (usize, i32, usize),
        progresses: Vec<member::SharedProgress>,
        signals: Signals,
    ) -> Self {
        let workload = &scenario.workloads[index];
        let mut options = workload.options(scenario.cluster.defaults);
        if workload.inputs().any(|topic| scenario.grows(topic)) {
            options = options.for_growing_topic();
        }
        // Client 0 creates the topics.
        let tenant = WorkloadKind::Internal(InternalKind::Tenant);
        let tenants = (1..).zip(scenario.clients()).filter(|(_, workload)| workload.kind() == tenant);
        let number = position as i32 + 1;
        let name: Arc<str> = scenario.client_name(number).into();
        let is_fellow = |other: &&Workload| other.kind().joins_group() && other.group() == workload.group();
        let first_members = scenario.initial_clients().filter(is_fellow).count();
        Self {
            workload: workload.clone(),
            group: options.group(&workload.group(), &scenario.instance_name(number)),
            name,
            options,
            topic: scenario.resolved(scenario.topic(workload.topic()).expect("the scenario was validated")),
            transactional: transactions::TransactionalClient::new(scenario, index, client),
            progress: progresses[0].clone(),
            progresses,
            starts_late: scenario.starts_late(number),
            stops_early: scenario.stops_early(number),
            rates: scenario.changes_rate_of(number).then(RateChanges::default),
            has_other_versions: first_members < scenario.clients().filter(is_fellow).count(),
            brokers: scenario.cluster.brokers,
            controllers: scenario.cluster.initial_voters().len(),
            has_transactions: scenario.has_transactions(),
            may_lack_topic: scenario.changes_topic(workload.topic()),
            share_group_reads_committed: scenario.share_group_reads_committed(&workload.group()),
            share_groups: scenario.share_workloads().map(|load| load.group()).collect(),
            racks: scenario.cluster.rack_names().into_iter().map(str::to_owned).collect(),
            tenants: scenario.cluster.secured.then(|| tenants.map(|(number, _)| client_address(number)).collect()),
            pending: PendingOperations::default(),
            instance: Arc::default(),
            catch_up_timeout: CATCH_UP_TIMEOUT + scenario.failover_allowance(),
            first_process: Arc::default(),
            signals,
        }
    }

    /// Returns the client. Each of its processes takes the next of `numbers`, and stores it in `current`.
    fn into_client(
        self,
        cluster: ClusterOptions,
        (numbers, current): (Arc<AtomicU32>, Arc<AtomicU32>),
        done: SharedCompletion,
    ) -> WorkloadClient {
        let starts_late = self.starts_late;
        let departure = self.departure(current.clone(), done.clone());
        let termination = self.signals.termination.clone();
        let rates = self.rates.clone().unwrap_or_default();
        // A consumer without a group is known by the number of its first process, which must be that of its client.
        let is_late_producer = starts_late && self.workload.kind().produces();
        let reserved = is_late_producer.then(|| numbers.fetch_add(1, Ordering::Relaxed));
        let mut client = WorkloadClient::new(!self.workload.kind().is_operator(), self.pending.clone(), move || {
            let spec = self.clone();
            let done = done.clone();
            let cluster = cluster.clone();
            let unused = reserved.filter(|_| spec.first_process.get().is_none());
            let number = unused.unwrap_or_else(|| numbers.fetch_add(1, Ordering::Relaxed));
            current.store(number, Ordering::Relaxed);
            spec.first_process.get_or_init(|| number);
            for progress in spec.memberships() {
                progress.add_client(&spec.name);
            }
            Box::pin(async move {
                observe::emit(|| ProcessStarted { process: number, client: spec.name.clone() });
                let starts_at_beginning = spec.workload.kind() != WorkloadKind::Group
                    || spec.options.consumer().auto_offset_reset == Some(OffsetResetStrategy::Earliest);
                for topic in spec.workload.inputs().map(str::to_owned) {
                    spec.emit_reader(ReaderAction::Started { process: number, topic, starts_at_beginning });
                }
                if !member::is_steady(&spec.workload) && !spec.signals.begun.is_requested() {
                    spec.signals.begun.requested().await;
                }
                spec.run(spec.options.cluster(cluster), number).await;
                if spec.signals.termination.is_received() {
                    return;
                }
                spec.emit_reader(ReaderAction::Finished);
                // The receiver is dropped if an invariant was violated.
                done.lock().take().map(|done| done.send(()).ok());
            })
        });
        client.starts_late = starts_late;
        client.departure = departure;
        client.termination = termination;
        client.rates = rates;
        client
    }

    /// Returns the application that the client belongs to, if that must process every record of its topic.
    fn application(&self) -> Option<Application> {
        match self.workload.kind() {
            WorkloadKind::Consume => self.first_process.get().copied().map(Application::Standalone),
            kind => kind.joins_group().then(|| Application::Group(self.workload.group())),
        }
    }

    /// Returns the progress in each topic that the client reads as a member of a group.
    fn memberships(&self) -> &[member::SharedProgress] {
        if self.workload.kind().joins_group() { &self.progresses } else { &[] }
    }

    fn emit_reader(&self, action: ReaderAction) {
        if let Some(application) = self.application() {
            observe::emit(|| ReaderEvent { application, action });
        }
    }

    /// Returns how the run goes on without this client, or `None` if the client must undo its changes at the end.
    fn departure(&self, current: Arc<AtomicU32>, done: SharedCompletion) -> Option<Departure> {
        use InternalKind::{Acls, Quotas, Recreate, Throttle};
        let duty = match self.workload.kind() {
            WorkloadKind::Internal(Recreate | Throttle | Acls | Quotas) => return None,
            _ if self.stops_early => Some(Duty::MakeWay(self.name.clone())),
            kind if kind.joins_group() => {
                Some(Duty::Join(self.workload.group(), self.workload.inputs().map(str::to_owned).collect()))
            }
            WorkloadKind::Produce => Some(Duty::Write(self.workload.topic().to_owned())),
            _ => None,
        };
        let spec = self.clone();
        let record = Box::new(move || {
            runtime::mark!(
                spec.workload.kind() == WorkloadKind::Internal(InternalKind::Tenant) && spec.pending.has_sends(),
                "a tenant stops for good while it waits for an acknowledgement"
            );
            spec.pending.abandon();
            spec.emit_reader(ReaderAction::Departed);
            for (progress, topic) in spec.memberships().iter().zip(spec.workload.inputs()) {
                progress.remove_client(&spec.name);
                if !progress.has_clients() {
                    spec.emit_reader(ReaderAction::Abandoned(topic.to_owned()));
                }
            }
            current.store(NO_PROCESS, Ordering::Relaxed);
            done.lock().take();
        });
        Some(Departure { duty, record })
    }

    /// Runs the workload. `number` is the process's unique writer or reader id.
    async fn run(&self, options: ClusterOptions, number: u32) {
        let cluster = Cluster::new(options.clone());
        match &self.workload {
            Workload::Produce(producers) => produce::run(cluster, self, producers, number).await,
            Workload::Consume(consumers) => consume::run(cluster, self, consumers, number).await,
            Workload::Group(members) => member::run(cluster, self, members, number).await,
            Workload::Share(members) => Box::pin(share::run(cluster, options, self, members, number)).await,
            Workload::Transact(producers) => {
                Box::pin(transactions::run_transact(cluster, self, producers, number)).await
            }
            Workload::Pipeline(pipeline) => Box::pin(transactions::run_pipeline(cluster, self, pipeline, number)).await,
            Workload::Service(_) => unreachable!("a service starts its own clients"),
            Workload::Internal(internal) => self.run_internal(cluster, options, internal, number).await,
        }
    }

    async fn run_internal(&self, cluster: Cluster, options: ClusterOptions, workload: &InternalWorkload, number: u32) {
        let Self { topic, tenants, .. } = self;
        let partitions = topic.partitions;
        let stopping = self.signals.stopping.clone();
        match workload.kind {
            InternalKind::Recreate => recreate::run(cluster, self, workload).await,
            InternalKind::Zombie => Box::pin(zombie::run(cluster, self)).await,
            InternalKind::Commit => Box::pin(commit::run(cluster, self, number)).await,
            InternalKind::Impostor => Box::pin(impostor::run(cluster, self, number)).await,
            InternalKind::Streams => Box::pin(streams::run(cluster, options, self, workload, number)).await,
            InternalKind::Inspect => Box::pin(inspect::run(cluster, self)).await,
            InternalKind::Minimal => Box::pin(minimal::run(cluster, self, number)).await,
            InternalKind::Lookup => Box::pin(lookup::run(cluster, self)).await,
            InternalKind::Describe => Box::pin(describe::run(cluster, self)).await,
            InternalKind::Reread => reread::run(cluster, self, number).await,
            InternalKind::Resend => Box::pin(resend::run(cluster, options, self)).await,
            InternalKind::Mirror => Box::pin(mirroring::run(cluster, options, self)).await,
            InternalKind::Raw => raw::run(cluster, workload, partitions, tenants.is_some(), stopping).await,
            InternalKind::Tenant => {
                Box::pin(tenant::run(cluster, workload, partitions, number, stopping, self.pending.clone())).await
            }
            InternalKind::Acls => {
                acls::run(cluster, &topic.name, tenants.as_deref().unwrap_or_default(), stopping).await
            }
            InternalKind::InvalidAdmin => Box::pin(invalid_admin::run(cluster, self)).await,
            InternalKind::Tune => Box::pin(tune::run(cluster, self)).await,
            InternalKind::Quotas => quotas::run(cluster, workload, stopping).await,
            InternalKind::Reassign
            | InternalKind::Reconfigure
            | InternalKind::DeleteRecords
            | InternalKind::Grow
            | InternalKind::Throttle => operate::run(cluster, workload.kind, topic, self.brokers, stopping).await,
        }
    }

    /// Returns the options of a consumer, and records in the history if it uses `read_committed`.
    fn consumer_options(&self, reader: u32, group: Option<GroupOptions>) -> ConsumerOptions {
        let mut options = self.options.consumer();
        if options.isolation_level == IsolationLevel::ReadCommitted {
            let group = group.as_ref().map(|group| group.group_id.clone());
            emit_transaction(reader, TransactionAction::ReadsCommitted { reader, group });
        }
        if group.is_none() {
            // Such a consumer reads from the beginning, also after retention has passed its position.
            options.auto_offset_reset = Some(OffsetResetStrategy::Earliest);
        }
        ConsumerOptions { group, ..options }
    }
}
