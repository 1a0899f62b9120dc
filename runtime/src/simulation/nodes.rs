//! The machines of the world: started, crashed, paused, stalled.

use super::{
    HARNESS, ProcessId,
    clock::NodeClocks,
    context::{Simulation, enter, sim, try_sim},
    executor::{TaskFuture, TaskId, TaskRole},
    random::{count_fault, prf},
};
use crate::observe::{NodeId, name_hash};
use std::{any::type_name, cell::RefMut, future::Future, net::IpAddr, time::Duration};

pub(super) struct SimNode {
    pub(super) name: String,
    pub(super) ip: IpAddr,
    pub(super) incarnation: u32,
    /// Its process runs (perhaps paused).
    pub(super) running: bool,
    /// Its kernel runs: it answers connects and closes sockets.
    pub(super) powered: bool,
    pub(super) clocks: NodeClocks,
    paused: bool,
    /// Tasks whose turn came while the node was paused.
    waiting: Vec<TaskId>,
    /// No task is polled before this time: the thread is stuck in a system call.
    stalled_until: u64,
    slowness: u64,
    client: bool,
}

/// How a node's life ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process dies and the kernel lives: it closes the sockets, and the page cache survives.
    Process,
    /// The machine dies: no packet says so, and un-synced data may be lost (tell the disk, too).
    Power,
}

/// Whether a task of a node may be polled.
pub(super) enum TaskReadiness {
    Now,
    At(u64),
    WhenResumed,
    /// Its life is over.
    Never,
}

fn node(sim: &Simulation, id: NodeId) -> RefMut<'_, SimNode> {
    RefMut::map(sim.nodes.borrow_mut(), |nodes| {
        nodes.get_mut(id.0 as usize).unwrap_or_else(|| panic!("there is no node {id}"))
    })
}

/// Adds a machine. It does nothing until [`start`]; its name is also its host name.
///
/// # Panics
/// When another machine has the address or the name, and outside a simulation.
pub fn add_node(name: &str, ip: IpAddr) -> NodeId {
    sim(|sim| {
        let mut nodes = sim.nodes.borrow_mut();
        assert!(nodes.iter().all(|node| node.ip != ip && node.name != name), "{name} or {ip} is taken");
        let id = NodeId(u32::try_from(nodes.len()).expect("fewer nodes than addresses"));
        nodes.push(SimNode {
            name: name.to_owned(),
            ip,
            incarnation: 0,
            running: false,
            powered: true,
            clocks: NodeClocks::default(),
            paused: false,
            waiting: Vec::new(),
            stalled_until: 0,
            slowness: 1,
            client: false,
        });
        drop(nodes);
        sim.net.borrow_mut().add_node();
        id
    })
}

/// Starts a node's program in a new life, on a machine that it boots if need be. When the program returns, the process
/// ends: what is left of its tasks is dropped, and the kernel closes its sockets.
///
/// # Panics
/// When the node is running, and outside a simulation.
pub fn start<F>(node_id: NodeId, program: F)
where
    F: Future<Output = ()> + Send + 'static,
{
    sim(|sim| {
        let process = start_incarnation(sim, node_id);
        sim.boot_network(node_id);
        let _ = start_root_task(sim, process, TaskRole::Program, type_name::<F>(), Box::pin(program));
    });
}

fn start_incarnation(sim: &Simulation, node_id: NodeId) -> ProcessId {
    let mut node = node(sim, node_id);
    assert!(!node.running, "{} is running: crash it or let its program end first", node.name);
    node.incarnation += 1;
    (node.running, node.powered, node.paused, node.stalled_until) = (true, true, false, 0);
    ProcessId { node: node_id, incarnation: node.incarnation }
}

/// Starts a task that has no parent.
pub(super) fn start_root_task(
    sim: &Simulation,
    process: ProcessId,
    role: TaskRole,
    name: &'static str,
    future: TaskFuture,
) -> TaskId {
    const ROOT: u64 = name_hash("node.root");
    let key = prf(sim.seed, &[ROOT, u64::from(process.node.0), u64::from(process.incarnation)]);
    sim.start_task(process, role, key, name, future)
}

/// The harness lives from the beginning, in life zero.
pub(super) fn add_harness(sim: &Simulation) {
    add_node("harness", IpAddr::from([10, 255, 255, 254]));
    node(sim, HARNESS).running = true;
}

/// Ends a node's life at this instant. It is marked dead first, so that nothing of it can act any more; then the kernel
/// closes its sockets, or vanishes with them; its tasks are never polled again and never dropped while the run lasts: a
/// crash runs no destructor. A node that is not running can still lose its power.
///
/// # Panics
/// For the harness, and outside a simulation.
pub fn crash(node_id: NodeId, kind: CrashKind) {
    assert_ne!(node_id, HARNESS, "the harness does not crash");
    count_fault(match kind {
        CrashKind::Process => "process-crash",
        CrashKind::Power => "power-loss",
    });
    sim(|sim| {
        let process = end_incarnation(sim, node_id, kind);
        sim.crash_network(node_id, kind);
        sim.executor.borrow_mut().abandon_tasks_of(process);
    });
}

fn end_incarnation(sim: &Simulation, node_id: NodeId, kind: CrashKind) -> ProcessId {
    let mut node = node(sim, node_id);
    (node.running, node.paused) = (false, false);
    node.powered &= kind == CrashKind::Process;
    node.waiting.clear();
    ProcessId { node: node_id, incarnation: node.incarnation }
}

/// The program returned: its process ends, with destructors.
pub(super) fn exit(sim: &Simulation, process: ProcessId) {
    let remaining = sim.executor.borrow_mut().take_tasks_of(process);
    let entered = enter(process);
    drop(remaining);
    drop(entered);
    if is_alive(process) {
        end_incarnation(sim, process.node, CrashKind::Process);
        sim.crash_network(process.node, CrashKind::Process);
    }
}

/// Stops a node's process, as SIGSTOP does: none of its tasks is polled, but its kernel goes on accepting connections
/// into backlogs and bytes into windows. Does nothing to one that is paused or not running.
///
/// # Panics
/// For the harness, and outside a simulation.
pub fn pause(node_id: NodeId) {
    assert_ne!(node_id, HARNESS, "the harness does not pause");
    count_fault("pause");
    sim(|sim| {
        let mut node = node(sim, node_id);
        node.paused = node.running;
    });
}

/// Lets a paused node go on. Its clocks went on all the while.
///
/// # Panics
/// Outside a simulation.
pub fn resume(node_id: NodeId) {
    sim(|sim| {
        let waiting = {
            let mut node = node(sim, node_id);
            node.paused = false;
            std::mem::take(&mut node.waiting)
        };
        waiting.into_iter().for_each(|id| sim.reschedule(id, sim.now.get()));
    });
}

/// Freezes all of a node's tasks for a while, as a system call that blocks the thread does; what its present poll still
/// sends leaves only afterwards.
///
/// # Panics
/// Outside a simulation.
pub fn stall(node_id: NodeId, duration: Duration) {
    count_fault("stall");
    sim(|sim| {
        let until = sim.now.get().saturating_add(super::clock::nanos(duration));
        let mut node = node(sim, node_id);
        node.stalled_until = node.stalled_until.max(until);
    });
}

/// Makes every wake-up of a node's tasks take this many times as long as usual (1 is usual): a busy machine.
///
/// # Panics
/// When `factor` is zero, and outside a simulation.
pub fn set_slowness(node_id: NodeId, factor: u64) {
    assert!(factor > 0, "a machine cannot be infinitely fast");
    sim(|sim| node(sim, node_id).slowness = factor);
}

/// When what a node writes now can leave it at the earliest, in virtual nanoseconds.
pub fn earliest_send_time(node_id: NodeId) -> u64 {
    sim(|sim| sim.now.get().max(node(sim, node_id).stalled_until))
}

/// Whether this life of this node still lasts.
pub fn is_alive(process: ProcessId) -> bool {
    let alive = try_sim(|sim| {
        let nodes = sim.nodes.borrow();
        let node = &nodes[process.node.0 as usize];
        node.running && node.incarnation == process.incarnation
    });
    alive.unwrap_or(false)
}

/// Whether a node's process runs, paused or not.
pub fn is_running(node_id: NodeId) -> bool {
    sim(|sim| node(sim, node_id).running)
}

/// Whether a node's process is paused.
pub fn is_paused(node_id: NodeId) -> bool {
    sim(|sim| node(sim, node_id).paused)
}

/// How many lives a node has begun.
pub fn incarnation_of(node_id: NodeId) -> u32 {
    sim(|sim| node(sim, node_id).incarnation)
}

/// Every node but the harness, in the order of adding.
pub fn nodes() -> Vec<NodeId> {
    sim(|sim| (1..sim.nodes.borrow().len()).map(|id| NodeId(id as u32)).collect())
}

/// Says that a node is a client of the cluster, not a part of it: for faults that choose.
pub fn mark_client(node_id: NodeId) {
    sim(|sim| node(sim, node_id).client = true);
}

/// Whether [`mark_client`] was called for a node.
pub fn is_client(node_id: NodeId) -> bool {
    sim(|sim| node(sim, node_id).client)
}

/// A node's name.
pub fn name_of(node_id: NodeId) -> String {
    sim(|sim| node(sim, node_id).name.clone())
}

pub(super) fn slowness(sim: &Simulation, node_id: NodeId) -> u64 {
    sim.nodes.borrow()[node_id.0 as usize].slowness
}

pub(super) fn readiness(sim: &Simulation, process: ProcessId, task: TaskId) -> TaskReadiness {
    let mut node = node(sim, process.node);
    if !node.running || node.incarnation != process.incarnation {
        TaskReadiness::Never
    } else if node.paused {
        node.waiting.push(task);
        TaskReadiness::WhenResumed
    } else if node.stalled_until > sim.now.get() {
        TaskReadiness::At(node.stalled_until)
    } else {
        TaskReadiness::Now
    }
}
