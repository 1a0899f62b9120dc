//! The lifecycle of simulated nodes: start, crash, pause and stall.
//!
//! A crash runs no destructors, so a program cannot clean up as it dies.

use super::{
    HARNESS, ProcessId,
    clock::NodeClocks,
    context::{Simulation, enter, sim, try_sim},
    executor::{TaskFuture, TaskId, TaskRole},
    random::{count_fault, prf},
};
use crate::observe::{NodeId, name_hash};
use std::{cell::RefMut, future::Future, net::IpAddr, time::Duration};

pub(super) struct SimNode {
    pub(super) name: String,
    pub(super) ip: IpAddr,
    pub(super) incarnation: u32,
    /// Whether the node's process is running, paused or not.
    pub(super) running: bool,
    /// Whether the node's kernel is up, so that it responds to connection attempts and closes sockets.
    pub(super) powered: bool,
    pub(super) clocks: NodeClocks,
    paused: bool,
    /// The tasks that became due while the node was paused.
    waiting: Vec<TaskId>,
    /// The virtual time before which no task is polled, because the thread is blocked in a system call.
    stalled_until: u64,
    slowness: u64,
}

/// The way in which a node crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process is killed. The kernel closes its sockets, and the page cache survives.
    Process,
    /// The node loses power and sends no FIN or reset. To lose unsynced data, also simulate the power loss on its
    /// disks.
    Power,
}

/// When a task may be polled, given the state of its node.
pub(super) enum TaskReadiness {
    Now,
    At(u64),
    WhenResumed,
    /// The task's process has ended.
    Never,
}

fn node(sim: &Simulation, id: NodeId) -> RefMut<'_, SimNode> {
    RefMut::map(sim.nodes.borrow_mut(), |nodes| {
        nodes.get_mut(id.0 as usize).unwrap_or_else(|| panic!("unknown node {id}"))
    })
}

/// Adds a node, which runs nothing until [`start`] is called. Its name is also its host name.
///
/// # Panics
/// Panics if another node has the same address or name, or outside a simulation.
pub fn add_node(name: &str, ip: IpAddr) -> NodeId {
    sim(|sim| {
        let mut nodes = sim.nodes.borrow_mut();
        assert!(
            nodes.iter().all(|node| node.ip != ip && node.name != name),
            "node name {name} or address {ip} is already in use"
        );
        let id = NodeId(u32::try_from(nodes.len()).expect("the node count fits in a u32"));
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
        });
        drop(nodes);
        sim.net.borrow_mut().add_node();
        id
    })
}

/// Starts a program as a new incarnation of a node, booting the node if necessary. When the program returns, the
/// process exits: its remaining tasks are dropped and the kernel closes its sockets.
///
/// # Panics
/// Panics if the node is already running, or outside a simulation.
pub fn start<F>(node_id: NodeId, program: F)
where
    F: Future<Output = ()> + Send + 'static,
{
    sim(|sim| {
        let process = start_incarnation(sim, node_id);
        sim.boot_network(node_id);
        let _ = start_root_task(sim, process, TaskRole::Program, "main", Box::pin(program));
    });
}

fn start_incarnation(sim: &Simulation, node_id: NodeId) -> ProcessId {
    let mut node = node(sim, node_id);
    assert!(!node.running, "{} is already running: crash it or wait for its program to exit", node.name);
    node.incarnation += 1;
    node.running = true;
    node.powered = true;
    node.paused = false;
    node.stalled_until = 0;
    ProcessId { node: node_id, incarnation: node.incarnation }
}

/// Starts a task that has no parent. Its process keys it; `name` appears only in the report of a deadlock.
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

/// Adds the harness node, which runs from the start as incarnation zero.
pub(super) fn add_harness(sim: &Simulation) {
    add_node("harness", IpAddr::from([10, 255, 255, 254]));
    node(sim, HARNESS).running = true;
}

/// Crashes a node immediately. The node is first marked as stopped, so that its code can have no further effect. Its
/// sockets are then closed, or silently lost on a power loss. Its tasks are neither polled nor dropped for the rest of
/// the run, because a crash runs no destructors. A node that is not running can still lose power.
///
/// # Panics
/// Panics if the node is the harness, or outside a simulation.
pub fn crash(node_id: NodeId, kind: CrashKind) {
    assert_ne!(node_id, HARNESS, "cannot crash the harness");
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
    node.running = false;
    node.paused = false;
    node.powered &= kind == CrashKind::Process;
    node.waiting.clear();
    ProcessId { node: node_id, incarnation: node.incarnation }
}

/// Ends a process whose program has returned, running the destructors of its remaining tasks.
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

/// Pauses a node's process, like SIGSTOP: its tasks are not polled, but its kernel still accepts connections and data
/// until the backlogs and windows are full. Does nothing if the node is already paused or not running.
///
/// # Panics
/// Panics if the node is the harness, or outside a simulation.
pub fn pause(node_id: NodeId) {
    assert_ne!(node_id, HARNESS, "cannot pause the harness");
    count_fault("pause");
    sim(|sim| {
        let mut node = node(sim, node_id);
        node.paused = node.running;
    });
}

/// Resumes a paused node. Its clocks have kept advancing during the pause.
///
/// # Panics
/// Panics outside a simulation.
pub fn resume(node_id: NodeId) {
    sim(|sim| {
        let waiting = {
            let mut node = node(sim, node_id);
            node.paused = false;
            std::mem::take(&mut node.waiting)
        };
        for id in waiting {
            sim.reschedule(id, sim.now.get());
        }
    });
}

/// Stalls all tasks of a node for `duration`, like a blocking system call. Data sent in the rest of the current poll
/// leaves only after the stall.
///
/// # Panics
/// Panics outside a simulation.
pub fn stall(node_id: NodeId, duration: Duration) {
    count_fault("stall");
    sim(|sim| {
        let until = sim.now.get().saturating_add(super::clock::nanos(duration));
        let mut node = node(sim, node_id);
        node.stalled_until = node.stalled_until.max(until);
    });
}

/// Multiplies the scheduling latency of a node's tasks by `factor`, to simulate CPU contention. The default is 1.
///
/// # Panics
/// Panics if `factor` is zero, or outside a simulation.
pub fn set_slowness(node_id: NodeId, factor: u64) {
    assert!(factor > 0, "the slowness factor must be positive");
    sim(|sim| node(sim, node_id).slowness = factor);
}

/// Returns the earliest virtual time, in nanoseconds, at which data written now can leave the node: now, or the end of
/// its stall.
pub fn earliest_send_time(node_id: NodeId) -> u64 {
    sim(|sim| sim.now.get().max(node(sim, node_id).stalled_until))
}

/// Returns whether this incarnation of the node is still running.
pub fn is_alive(process: ProcessId) -> bool {
    let alive = try_sim(|sim| {
        let nodes = sim.nodes.borrow();
        let node = &nodes[process.node.0 as usize];
        node.running && node.incarnation == process.incarnation
    });
    alive.unwrap_or(false)
}

/// Returns whether a node's process is running, paused or not.
pub fn is_running(node_id: NodeId) -> bool {
    sim(|sim| node(sim, node_id).running)
}

/// Returns whether a node's process is paused.
pub fn is_paused(node_id: NodeId) -> bool {
    sim(|sim| node(sim, node_id).paused)
}

/// Returns a node's latest incarnation, which is the number of times it has been started.
pub fn incarnation_of(node_id: NodeId) -> u32 {
    sim(|sim| node(sim, node_id).incarnation)
}

/// Returns a node's name, which is also its host name.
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
