//! The simulated cluster: starts, stops, crashes, partitions and heals its nodes.
//!
//! Only this module and `run` drive `runtime::simulation`. All code here runs on the harness node, which never fails.
//! Nodes are identified by their cluster ids: brokers from 1, dedicated controllers from 101, and clients from 1001.

use crate::{
    clock,
    event::{ClusterEvent, FIRST_CLIENT},
    external::ExternalService,
    ledger::Ledger,
    recording::{Recorder, names::HostNames, states::StateRecorder},
    world::nodes::{CLIENT_PORT, NodeSetup, node_address, node_name},
};
use collections::{SortedMap, SortedSet};
use metadata::config::{Properties, broker_keys};
use node::{FormatOptions, Node, NodeError};
use protocol::{
    api::ApiKey,
    ids::{BrokerId, ClusterUuid},
};
use runtime::{
    disk::Disk,
    hold::HoldPoint,
    observe,
    simulation::{self, CrashKind, NodeId, disk, net},
    sync,
};
use scenario::{ClusterSpec, PropertyMap, Scenario};
use std::{
    cell::{Ref, RefCell},
    path::Path,
    rc::Rc,
    sync::{Arc, OnceLock},
    time::Duration,
};

mod boundaries;
mod client_process;
mod clients;
mod clocks;
mod conditions;
mod corruption;
mod coverage_hits;
mod disks;
mod dynamic_quorum;
pub mod faults;
mod file_corruption;
mod file_inspector;
mod file_kinds;
mod inspector;
mod links;
mod maintenance;
mod node_loss;
pub mod nodes;
mod quorum;
mod reconfiguration;
mod refusals;
mod selection;
mod shared;
mod skip_reason;
mod stand_in_disks;
mod topic_id_repair;
pub mod witness;

pub use boundaries::has_boundaries;
pub use client_process::{ClientProgram, Departure, Duty, RateChanges, TerminationSignal, WorkloadClient};
pub use coverage_hits::{CoverageHit, CoverageHits};
pub use disks::DiskSelector;
pub use maintenance::Absence;
pub use quorum::QuorumBackup;
pub use shared::RunObservers;
pub use skip_reason::SkipReason;

/// The simulated host of a broker, a controller, or both.
struct Host {
    node: NodeId,
    metadata_disk: disk::SimDisk,
    /// One disk per log directory.
    log_disks: Vec<disk::SimDisk>,
    /// The number of disk replacements on this host.
    replacements: u64,
    /// The number of failed operations on disks that have since been replaced or removed.
    io_errors: u64,
    /// The latest backup of the log disks.
    backups: Vec<disk::SimDisk>,
    is_broker: bool,
    is_controller: bool,
    running: bool,
    paused: bool,
    /// The number of pauses so far, which identifies the current one.
    pauses: u32,
    stop: Option<sync::ShutdownTrigger>,
    /// The error with which the latest process has exited.
    exit_error: Arc<OnceLock<NodeError>>,
}

impl Host {
    fn lose_unsynced_data(&self) {
        self.metadata_disk.power_loss();
        for disk in &self.log_disks {
            disk.power_loss();
        }
    }
}

/// The hosts, clients, network links and disks of one simulated run, and the faults that currently affect them.
#[derive(Default)]
pub struct SimCluster {
    cluster: ClusterSpec,
    /// The names of the nodes and the clients, for people.
    pub names: HostNames,
    /// Whether the simulated operator kills a node that is slow to stop, and replaces a failed disk before a start.
    has_operator: bool,
    /// The group of the selector `group coordinator`.
    first_group: Option<String>,
    /// The group of the selector `share coordinator`, by topic.
    share_groups: SortedMap<String, String>,
    hosts: SortedMap<i32, Host>,
    clients: SortedMap<i32, NodeId>,
    /// The clients whose processes may be killed and restarted.
    restartable: SortedMap<i32, WorkloadClient>,
    /// The clients that may stop for good, and have not.
    departures: SortedMap<i32, Departure>,
    /// The clients that wait for a step to start them.
    standby: SortedMap<i32, WorkloadClient>,
    blocks: SortedMap<(i32, i32), u32>,
    /// The key from which the lasting delay of each link follows.
    link_key: u64,
    link_delays: SortedMap<(i32, i32), Vec<u64>>,
    link_losses: SortedMap<(i32, i32), Vec<u64>>,
    bandwidths: SortedMap<(i32, i32), Vec<u64>>,
    clogs: SortedMap<(i32, i32), u32>,
    holds: SortedMap<(i32, HoldPoint, ApiKey), Vec<u64>>,
    clock_skews: SortedMap<i32, Vec<(i64, i64)>>,
    slowdowns: SortedMap<i32, Vec<u64>>,
    dns: faults::dns::DnsFaults,
    paused_clients: SortedSet<i32>,
    disks: disks::DiskFaultState,
    /// The server properties of each node.
    properties: SortedMap<i32, Properties>,
    /// The properties that steps have given each node since it last started.
    new_properties: SortedMap<i32, PropertyMap>,
    shared: Rc<RefCell<RunObservers>>,
    violated: Arc<sync::Notify>,
    exited: Arc<sync::Notify>,
    changed: Arc<sync::Notify>,
    faults_started: u32,
    /// How far each node has got in a change of the inter-broker listener, once that has begun.
    listener_stages: SortedMap<i32, nodes::ListenerStage>,
    /// The disks on which controllers run in place of their own.
    stand_ins: SortedMap<i32, disk::SimDisk>,
    dynamic_quorum: dynamic_quorum::DynamicQuorum,
    lost: SortedSet<BrokerId>,
    /// The user's service, whose messages the conditions of the timeline then count.
    pub external: Option<Arc<dyn ExternalService>>,
}

impl SimCluster {
    /// Creates the scenario's hosts without starting them. Events are passed to `recorder`.
    pub fn new(scenario: &Scenario, recorder: Recorder) -> Self {
        let cluster = scenario.cluster.clone();
        let first_group = scenario.first_group();
        let mut world = Self { cluster, has_operator: scenario.stress, first_group, ..Self::default() };
        world.names = HostNames::of(scenario);
        world.share_groups = scenario.share_groups_by_topic();
        world.link_key = simulation::draw("link-delays", 0, 0);
        world.shared.borrow_mut().live = conditions::LiveState::of(scenario, recorder.options.has_state);
        world.shared.borrow_mut().recorder = recorder;
        world.shared.borrow_mut().states = scenario.is_seed_of_self_test().then(|| StateRecorder::new(scenario));
        world.shared.borrow_mut().locations = (world.cluster.log_directories > 1).then(Default::default);
        let voters = world.cluster.initial_voters();
        for id in world.cluster.nodes() {
            world.add_host(id, id <= world.cluster.brokers, voters.contains(&id));
        }
        {
            let ledger = &mut world.shared.borrow_mut().checker.ledger;
            ledger.configure(scenario);
            ledger.setup.cluster_id = cluster_id();
            ledger.setup.start_date_ms = runtime::time::wall_now() - clock::now().since_start().as_millis() as i64;
            ledger.setup.node_properties =
                world.properties.iter().map(|(id, all)| (BrokerId(*id), all.clone())).collect();
            ledger.setup.controller_properties = voters.iter().map(|id| world.properties[id].clone()).collect();
        }
        world.subscribe();
        world.watch_coverage(scenario);
        let controllers = voters.len() as i32;
        let budget = scenario.budget();
        let replica_lag_ms =
            scenario.most_of_any_cluster(|cluster| cluster.longest(broker_keys::REPLICA_LAG_TIME_MAX_MS.in_millis()));
        observe::emit(|| ClusterEvent::Built { controllers, budget, replica_lag_ms });
        world
    }

    fn add_host(&mut self, id: i32, is_broker: bool, is_controller: bool) {
        let node = simulation::add_node(&node_name(id), node_address(id));
        let directories = 0..self.cluster.log_directories.max(1) as u64;
        let host = Host {
            node,
            metadata_disk: disk::SimDisk::new(2 * id as u64),
            log_disks: directories.map(|number| disks::log_disk(id, number, 0)).collect(),
            replacements: 0,
            io_errors: 0,
            backups: Vec::new(),
            is_broker,
            is_controller,
            running: false,
            paused: false,
            pauses: 0,
            stop: None,
            exit_error: Arc::default(),
        };
        self.hosts.insert(id, host);
        self.properties.insert(id, nodes::server_properties(&self.cluster, id).expect("the scenario was validated"));
        self.register(node, id);
        self.set_links(id);
    }

    fn register(&self, node: NodeId, id: i32) {
        self.shared.borrow_mut().ids.insert(node, id);
        self.shared.borrow().recorder.lock().register_node(node, id);
    }

    /// Returns the state that the event subscribers maintain.
    pub fn shared(&self) -> Rc<RefCell<RunObservers>> {
        Rc::clone(&self.shared)
    }

    /// Borrows the ledger. The borrow must end before the next event is emitted.
    pub fn ledger(&self) -> Ref<'_, Ledger> {
        Ref::map(self.shared.borrow(), |shared| &shared.checker.ledger)
    }

    /// Returns the signal for the first invariant violation.
    pub fn violated(&self) -> Arc<sync::Notify> {
        Arc::clone(&self.violated)
    }

    /// Returns the signal that a process has exited on its own. See [`SimCluster::reap_exited`].
    pub fn exited(&self) -> Arc<sync::Notify> {
        Arc::clone(&self.exited)
    }

    /// Returns the signal that the controllers have committed a metadata change, or that a transaction coordinator has
    /// written a record.
    pub fn changed(&self) -> Arc<sync::Notify> {
        Arc::clone(&self.changed)
    }

    fn subscribe(&self) {
        let shared = Rc::clone(&self.shared);
        let violated = Arc::clone(&self.violated);
        let changed = Arc::clone(&self.changed);
        simulation::subscribe(Box::new(move |envelope, event| {
            let mut shared = shared.borrow_mut();
            let outcome = shared.observe(envelope, event);
            if outcome.is_violation {
                violated.notify_one();
            }
            if outcome.is_change {
                changed.notify_one();
            }
        }));
    }

    // ------------------------------------------------------------------------------------------------ processes

    /// Starts a node's process, unless it is already running or the node is permanently lost.
    pub fn start(&mut self, id: i32) {
        if self.is_lost(id) || !self.replace_failed_directories(id) {
            return;
        }
        if self.hosts.get(&id).is_none_or(|host| host.running) {
            return;
        }
        self.end_second_quorum_before_start(id);
        self.adopt_new_properties(id);
        let node = self.configure(id);
        let format = self.format_options(id);
        let broker_slot = self.begin_inspections(id);
        let host = self.hosts.get_mut(&id).expect("the node has a host");
        let (trigger, shutdown) = sync::shutdown();
        host.running = true;
        host.paused = false;
        host.stop = Some(trigger);
        observe::emit(|| ClusterEvent::Started { broker: id });
        host.exit_error = Arc::default();
        let exited = Arc::clone(&self.exited);
        let exit_error = Arc::clone(&host.exit_error);
        simulation::start(host.node, async move {
            if let Err(error) = serve(node, format, broker_slot, shutdown).await {
                tracing::error!(%error, "node {id} exited with an error");
                exit_error.get_or_init(|| error);
                exited.notify_one();
            }
        });
    }

    /// Shows the inspector the disks with which a node is about to start.
    fn begin_inspections(&self, id: i32) -> inspector::BrokerSlot {
        let host = &self.hosts[&id];
        let broker_slot = inspector::BrokerSlot::default();
        let node = inspector::InspectedNode {
            broker: broker_slot.clone(),
            log_disks: self.present_log_disks(id),
            metadata_disk: host.is_controller.then(|| host.metadata_disk.clone()),
        };

        self.shared.borrow_mut().files.restart(BrokerId(id));

        // The ledger does not follow a controller that runs on another disk than its own.
        let nodes = &mut self.shared.borrow_mut().inspector.nodes;
        if self.stand_ins.contains_key(&id) {
            nodes.remove(&BrokerId(id));
        } else {
            nodes.insert(BrokerId(id), node);
        }
        broker_slot
    }

    /// Kills a node's process. With `power`, the node also loses power. Returns `false` if it was already down.
    pub fn crash(&mut self, id: i32, power: bool) -> bool {
        // Data that a failing disk has dropped is lost regardless of how the process ends.
        let disk_failure = self.disk_failure(id);
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.running) else { return false };
        let stop_requested = host.stop.take().is_none();
        host.running = false;
        let has_stopped = !simulation::is_running(host.node) && stop_requested && disk_failure.is_none();
        let power = power || disk_failure == Some(true);
        if !has_stopped || power {
            simulation::crash(host.node, if power { CrashKind::Power } else { CrashKind::Process });
        }
        // After a clean shutdown all data is synced, so a power loss changes nothing.
        if has_stopped && !(power && self.shared.borrow().checker.ledger.nodes.has_unsynced(BrokerId(id))) {
            observe::emit(|| ClusterEvent::Stopped { broker: id });
        } else {
            observe::emit(|| ClusterEvent::Crashed { broker: id, power });
        }
        if power {
            host.lose_unsynced_data();
        }

        let has_hung = self.disks.end_process(id);
        if has_stopped && has_hung {
            self.report_unfinished_shutdown(id);
        }
        true
    }

    /// Takes the power from a node that is down, whose killed process may have left unsynced records.
    pub fn lose_power_while_down(&mut self, id: i32) {
        if self.ledger().nodes.has_unsynced(BrokerId(id)) {
            observe::emit(|| ClusterEvent::Crashed { broker: id, power: true });
            self.hosts[&id].lose_unsynced_data();
        }
    }

    /// Requests a graceful shutdown. Returns `false` if the process was already down or stopping.
    pub fn stop(&mut self, id: i32) -> bool {
        let Some(host) = self.hosts.get_mut(&id).filter(|host| host.running) else { return false };
        host.stop.take().map(|trigger| trigger.request()).is_some()
    }

    /// Requests a graceful shutdown, or returns why not. Before a broker knows its broker epoch, that counts as a crash.
    pub fn stop_within_budget(&mut self, id: i32) -> Result<(), SkipReason> {
        let is_registered = self.ledger().nodes.get(BrokerId(id)).is_some_and(|node| node.broker_epoch.is_some());
        if self.is_up(id) && !is_registered && !self.may_crash(id, false) {
            return Err(SkipReason::OverBudget);
        }
        if self.stop(id) { Ok(()) } else { Err("the node is not running".into()) }
    }

    /// Returns whether the process was running when last checked, and no shutdown has been requested.
    pub fn is_up(&self, id: i32) -> bool {
        self.hosts.get(&id).is_some_and(|host| host.running && host.stop.is_some())
    }

    /// Returns whether a graceful shutdown was requested and has not completed.
    pub fn is_stopping(&self, id: i32) -> bool {
        let host = self.hosts.get(&id).filter(|host| host.running && host.stop.is_none());
        host.is_some_and(|host| simulation::is_running(host.node))
    }

    /// Pauses a process. Returns the number of that pause, or `None` if the process is down or already paused.
    pub fn pause(&mut self, id: i32) -> Option<u32> {
        let host = self.hosts.get_mut(&id).filter(|host| host.running && !host.paused)?;
        host.paused = true;
        host.pauses += 1;
        simulation::pause(host.node);
        Some(host.pauses)
    }

    /// Ends a pause, unless a restart has ended it.
    pub fn resume(&mut self, id: i32, pause: u32) {
        if let Some(host) = self.hosts.get_mut(&id).filter(|host| host.running && host.paused && host.pauses == pause) {
            host.paused = false;
            simulation::resume(host.node);
        }
    }

    /// Returns whether the fault budget allows this node to crash or, with `power`, to lose power. See
    /// [`crate::ledger::FaultBudget::may_crash`].
    pub fn may_crash(&self, id: i32, power: bool) -> bool {
        self.ledger().budget().may_crash(BrokerId(id), power, &self.disks.at_risk())
    }

    /// Returns whether the operator may kill a node whose graceful shutdown takes longer than planned.
    pub fn may_interrupt_shutdown(&self, id: i32) -> bool {
        self.has_operator && self.may_crash(id, false)
    }

    /// Crashes a node, or returns why not: the fault budget forbids it, or the node is down.
    pub fn crash_within_budget(&mut self, id: i32, power: bool) -> Result<(), SkipReason> {
        if !self.may_crash(id, power) {
            return Err(SkipReason::OverBudget);
        }
        if self.crash(id, power) { Ok(()) } else { Err("the node is already down".into()) }
    }

    // ------------------------------------------------------------------------------------------------ node lookup

    /// Returns the runtime's node id for a cluster node or a client.
    fn node(&self, id: i32) -> NodeId {
        match self.hosts.get(&id) {
            Some(host) => host.node,
            None => self.clients[&id],
        }
    }

    /// Returns the ids of all cluster nodes and clients.
    pub fn all_ids(&self) -> Vec<i32> {
        self.hosts.keys().chain(self.clients.keys()).copied().collect()
    }

    /// Returns the ids of all clients.
    pub fn clients(&self) -> impl Iterator<Item = i32> + '_ {
        self.clients.keys().copied()
    }

    /// Returns the ids of the nodes with the broker role.
    pub fn brokers(&self) -> Vec<i32> {
        self.hosts.iter().filter(|(_, host)| host.is_broker).map(|(id, _)| *id).collect()
    }

    /// Returns the ids of the dedicated controllers. The result is empty in combined mode.
    pub fn dedicated_controllers(&self) -> Vec<i32> {
        self.hosts.iter().filter(|(_, host)| !host.is_broker).map(|(id, _)| *id).collect()
    }

    /// Returns the ids of all brokers and controllers.
    pub fn nodes(&self) -> Vec<i32> {
        self.hosts.keys().copied().collect()
    }

    /// Returns whether `id` is in the range of client ids.
    pub fn is_client(&self, id: i32) -> bool {
        id >= FIRST_CLIENT
    }

    /// Allocates the id of the next fault.
    pub fn next_fault_id(&mut self) -> u32 {
        self.faults_started += 1;
        self.faults_started
    }

    /// Returns the id and client listener address of each running broker.
    pub fn serving(&self) -> Vec<(i32, String)> {
        let brokers = self.hosts.iter().filter(|(id, host)| host.is_broker && self.is_up(**id));
        brokers.map(|(id, _)| (*id, format!("{}:{CLIENT_PORT}", node_name(*id)))).collect()
    }

    /// Returns the ids of the nodes that are down.
    pub fn down(&self) -> SortedSet<i32> {
        self.hosts.iter().filter(|(_, host)| !host.running).map(|(id, _)| *id).collect()
    }

    /// Returns a node with the disks that its host has now.
    fn configure(&self, id: i32) -> Node {
        let host = &self.hosts[&id];
        let log_disks = self.present_log_disks(id);
        let metadata_disk = self.stand_ins.get(&id).unwrap_or(&host.metadata_disk);
        let setup = NodeSetup {
            voters: if self.is_standalone(id) { vec![id] } else { self.voters() },
            is_dynamic: self.cluster.dynamic_quorum || self.is_standalone(id),
            auto_join: self.is_joining(id),
            listeners: self.listener_stages.get(&id).copied().unwrap_or_default(),
            metadata_directory: metadata_disk.root(),
            log_directories: log_disks.iter().map(disk::SimDisk::root).collect(),
        };
        let config = nodes::node_config(&self.cluster, id, self.properties[&id].clone(), &setup);
        Node::new(config.expect("the scenario was validated"), |directory| {
            let mut disks = log_disks.iter().chain([metadata_disk]);
            let disk = disks.find(|disk| Path::new(&disk.root()) == directory);
            Disk::simulated(disk.expect("each directory is the root of a disk").clone())
        })
    }
}

/// The main function of a simulated process. Like `gregor server --container`, it formats new disks before it starts.
async fn serve(
    node: Node,
    format: FormatOptions,
    broker_slot: inspector::BrokerSlot,
    shutdown: sync::Shutdown,
) -> Result<(), NodeError> {
    node.format(&cluster_id(), &format).await?;
    let running = node.start().await?;
    if let Some(broker) = running.broker() {
        broker_slot.get_or_init(|| broker);
    }
    running.run_until(shutdown.requested(), |_| ()).await
}

/// The start or the end of one of several faults that may overlap, with its strength.
#[derive(Clone, Copy, Debug)]
pub enum Strength {
    /// A fault of this strength starts.
    Add(u64),
    /// A fault of this strength ends.
    Remove(u64),
}

impl Strength {
    fn apply(self, active: &mut Vec<u64>) {
        match self {
            Self::Add(value) => active.push(value),
            Self::Remove(value) => {
                active.remove(active.iter().rposition(|one| *one == value).expect("the fault has started"));
            }
        }
    }
}

fn cluster_id() -> String {
    ClusterUuid(uuid::Uuid::from_u128(0x6772_6567_6f72)).to_string()
}
