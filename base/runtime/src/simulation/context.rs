//! The state of a simulation, and the thread-locals through which running code finds the simulation and its own
//! process.

use super::{
    dns::HostDns,
    executor::Executor,
    interception::SystemClock,
    net::{Network, NetworkEffects},
    nodes::SimNode,
    trace::Trace,
};
use crate::{
    observe::{Event, EventEnvelope, NodeId},
    process::ProcessLocals,
};
use collections::SortedMap;
use std::{
    cell::{Cell, RefCell},
    io,
    ops::Range,
    rc::Rc,
    sync::{Arc, atomic::AtomicU64},
};

/// Identifies a simulated process: one incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The node on which the process runs.
    pub node: NodeId,
    /// The node's incarnation, counted from one; the harness has incarnation zero.
    pub incarnation: u32,
}

/// A callback that receives the events of a simulation.
pub(super) type Subscriber = Box<dyn FnMut(&EventEnvelope, &dyn Event)>;

/// A callback that receives a node, and the name of the instrumentation site that it has reached.
pub(super) type CoverageWatcher = Box<dyn Fn(NodeId, &'static str)>;

/// The progress of a run, read by the watchdog thread.
#[derive(Default)]
pub(super) struct RunProgress {
    /// The number of executor steps so far.
    pub(super) steps: AtomicU64,
    /// The id of the node whose code is running.
    pub(super) node: AtomicU64,
}

/// The key of the task that is being polled, and the number of its random draws so far.
#[derive(Clone, Copy, Default)]
pub(super) struct CurrentTask {
    pub(super) task: u64,
    pub(super) draws: u64,
}

/// The counts of coverage hits, mutant divergences and injected faults, by name.
#[derive(Default)]
pub(super) struct RunCounters {
    pub(super) reached: SortedMap<&'static str, u64>,
    pub(super) diverged: SortedMap<&'static str, u64>,
    pub(super) faults: SortedMap<&'static str, u64>,
}

pub(super) struct Simulation {
    pub(super) seed: u64,
    /// Distinguishes the wakers of this run from those of other runs.
    pub(super) run_id: u64,
    /// The virtual time in nanoseconds since the start of the run.
    pub(super) now: Cell<u64>,
    /// The virtual time after which the run fails.
    pub(super) time_limit: u64,
    pub(super) system_clock: SystemClock,
    /// The wall clock time at the start of the run, in milliseconds, before any node's offset.
    pub(super) wall_base: i64,
    pub(super) current: Cell<CurrentTask>,
    pub(super) nodes: RefCell<Vec<SimNode>>,
    pub(super) executor: RefCell<Executor>,
    pub(super) net: RefCell<Network>,
    pub(super) dns: RefCell<SortedMap<NodeId, HostDns>>,
    pub(super) objects: RefCell<super::objects::SimObjectStore>,
    locals: RefCell<SortedMap<ProcessId, ProcessLocals>>,
    /// Reusable buffers for the deferred effects of a network operation.
    pub(super) effects: Cell<NetworkEffects>,
    pub(super) ordinals: RefCell<SortedMap<(u64, u64, u64), u64>>,
    pub(super) trace: RefCell<Trace>,
    pub(super) subscribers: RefCell<Vec<Subscriber>>,
    pub(super) observe_network: bool,
    pub(super) inspects_nodes: bool,
    pub(super) counts: RefCell<RunCounters>,
    pub(super) coverage_watcher: RefCell<Option<CoverageWatcher>>,
    pub(super) buggify: Cell<bool>,
    /// The injected message delays, by node, direction and kind of message.
    pub(super) holds: RefCell<SortedMap<(super::NodeId, crate::hold::HoldPoint, i16), std::time::Duration>>,
    /// The number of messages of each kind.
    pub(super) messages: RefCell<SortedMap<i16, super::MessageCounts>>,
    /// Whether the run has ended. Events from destructors that run afterwards are not recorded.
    pub(super) ended: Cell<bool>,
    pub(super) progress: Arc<RunProgress>,
}

thread_local! {
    static SIMULATION: RefCell<Option<Rc<Simulation>>> = const { RefCell::new(None) };
    static CURRENT_PROCESS: Cell<Option<ProcessId>> = const { Cell::new(None) };
}

impl Simulation {
    pub(super) fn new(seed: u64, run_id: u64, options: &super::SimOptions, progress: Arc<RunProgress>) -> Self {
        let keep = options.keep_lines.clone().unwrap_or(Range { start: 0, end: 0 });
        Self {
            seed,
            run_id,
            now: Cell::new(0),
            time_limit: options.time_limit.map_or(u64::MAX, super::clock::nanos),
            system_clock: SystemClock::default(),
            wall_base: options.start_date_ms.unwrap_or_else(|| super::random::start_date_ms(seed)),
            current: Cell::default(),
            nodes: RefCell::default(),
            executor: RefCell::default(),
            net: RefCell::default(),
            dns: RefCell::default(),
            objects: RefCell::default(),
            locals: RefCell::default(),
            effects: Cell::default(),
            ordinals: RefCell::default(),
            trace: RefCell::new(Trace::new(keep)),
            subscribers: RefCell::default(),
            observe_network: options.observe_network,
            inspects_nodes: options.inspects_nodes,
            counts: RefCell::default(),
            coverage_watcher: RefCell::default(),
            buggify: Cell::new(options.buggify),
            holds: RefCell::default(),
            messages: RefCell::default(),
            ended: Cell::new(false),
            progress,
        }
    }
}

/// Sets or clears this thread's simulation.
pub(super) fn set_sim(sim: Option<Rc<Simulation>>) {
    SIMULATION.set(sim);
}

/// Calls `f` with this thread's simulation.
///
/// # Panics
/// Panics outside a simulation.
#[inline]
pub(super) fn sim<T>(f: impl FnOnce(&Simulation) -> T) -> T {
    SIMULATION.with_borrow(|sim| f(sim.as_ref().expect("must be called inside a simulation")))
}

/// Calls `f` with this thread's simulation, if there is one. For destructors and wakers, which may outlive it.
#[inline]
pub(super) fn try_sim<T>(f: impl FnOnce(&Simulation) -> T) -> Option<T> {
    SIMULATION.try_with(|sim| sim.try_borrow().ok().and_then(|sim| sim.as_ref().map(|sim| f(sim)))).ok().flatten()
}

/// Returns the simulated process whose code is running, or `None` outside a simulation.
#[inline]
pub fn current_process() -> Option<ProcessId> {
    CURRENT_PROCESS.get()
}

/// Implements [`crate::process::local`].
pub(crate) fn process_local<T: Default + Send + Sync + 'static>(process: ProcessId) -> Arc<T> {
    sim(|sim| sim.locals.borrow_mut().entry(process).or_default().get())
}

/// Sets the current process until the returned guard is dropped.
pub(super) fn enter(process: ProcessId) -> ProcessGuard {
    ProcessGuard(CURRENT_PROCESS.replace(Some(process)))
}

/// Restores the previous value of [`current_process`] on drop.
pub(super) struct ProcessGuard(Option<ProcessId>);

impl Drop for ProcessGuard {
    fn drop(&mut self) {
        CURRENT_PROCESS.set(self.0);
    }
}

/// Returns the current process if it is still running. Every operation of a simulated node calls this first.
///
/// # Errors
/// Fails if the node has crashed, so that its destructors have no effect, or outside a simulation.
pub fn check_alive() -> io::Result<ProcessId> {
    match current_process() {
        Some(process) if super::is_alive(process) => Ok(process),
        _ => Err(io::Error::other("this node has crashed")),
    }
}
