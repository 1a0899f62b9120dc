//! The world of one thread: what it is made of, and how code finds it.

use super::{
    executor::Executor,
    net::{Network, NetworkEffects},
    nodes::SimNode,
    trace::Trace,
};
use crate::observe::{Event, EventEnvelope, NodeId};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io,
    ops::Range,
    rc::Rc,
    sync::{Arc, atomic::AtomicU64},
};

/// Whose code is running, and in which of its lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId {
    /// The node.
    pub node: NodeId,
    /// Its life, counted from one; the harness lives in life zero.
    pub incarnation: u32,
}

/// What a listener of the world is.
pub(super) type Subscriber = Box<dyn FnMut(&EventEnvelope, &dyn Event)>;

/// Progress of the run, watched from another thread.
#[derive(Default)]
pub(super) struct RunProgress {
    /// Events of the executor until now.
    pub(super) steps: AtomicU64,
    /// The node whose code runs.
    pub(super) node: AtomicU64,
}

/// The key of the task that is being polled, and how many numbers it has drawn.
#[derive(Clone, Copy, Default)]
pub(super) struct CurrentTask {
    pub(super) task: u64,
    pub(super) draws: u64,
}

/// How often something was reached, by name.
#[derive(Default)]
pub(super) struct RunCounters {
    pub(super) reached: BTreeMap<&'static str, u64>,
    pub(super) diverged: BTreeMap<&'static str, u64>,
    pub(super) faults: BTreeMap<&'static str, u64>,
}

pub(super) struct Simulation {
    pub(super) seed: u64,
    /// Tells the wakers of this run from those of another.
    pub(super) run_id: u64,
    /// Virtual nanoseconds since the run began.
    pub(super) now: Cell<u64>,
    /// What `now` may not pass.
    pub(super) time_limit: u64,
    /// What the C library's clock was last set to, in the same nanoseconds.
    pub(super) system_now: Cell<u64>,
    pub(super) system_clock: madsim::time::TimeHandle,
    /// The wall clock of a node without offset, in milliseconds, when the run began.
    pub(super) wall_base: i64,
    pub(super) current: Cell<CurrentTask>,
    pub(super) nodes: RefCell<Vec<SimNode>>,
    pub(super) executor: RefCell<Executor>,
    pub(super) net: RefCell<Network>,
    /// Room for what an action on the network entails.
    pub(super) effects: Cell<NetworkEffects>,
    pub(super) ordinals: RefCell<BTreeMap<(u64, u64, u64), u64>>,
    pub(super) trace: RefCell<Trace>,
    pub(super) subscribers: RefCell<Vec<Subscriber>>,
    pub(super) observe_network: bool,
    pub(super) counts: RefCell<RunCounters>,
    pub(super) buggify: Cell<bool>,
    /// See [`super::SimOptions::stable_key`].
    pub(super) stable_key: fn(&str) -> &str,
    /// How long messages of a kind wait on a node.
    pub(super) holds: RefCell<BTreeMap<(super::NodeId, crate::hold::HoldPoint, i16), std::time::Duration>>,
    /// The run is over: what is still dropped must leave no trace.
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
            system_now: Cell::new(0),
            system_clock: madsim::time::TimeHandle::current(),
            // Outside of any node, and inside madsim's context: the seed's own date.
            wall_base: crate::time::wall_now(),
            current: Cell::default(),
            nodes: RefCell::default(),
            executor: RefCell::default(),
            net: RefCell::default(),
            effects: Cell::default(),
            ordinals: RefCell::default(),
            trace: RefCell::new(Trace::new(keep, options.stable_key)),
            subscribers: RefCell::default(),
            observe_network: options.observe_network,
            counts: RefCell::default(),
            buggify: Cell::new(options.buggify),
            stable_key: options.stable_key,
            holds: RefCell::default(),
            ended: Cell::new(false),
            progress,
        }
    }
}

/// Sets this thread's world, or takes it away.
pub(super) fn set_sim(sim: Option<Rc<Simulation>>) {
    SIMULATION.set(sim);
}

/// The world of this thread.
///
/// # Panics
/// Outside a simulation.
#[inline]
pub(super) fn sim<T>(f: impl FnOnce(&Simulation) -> T) -> T {
    SIMULATION.with_borrow(|sim| f(sim.as_ref().expect("called inside a simulation")))
}

/// The world of this thread, if there is one: for destructors and wakers, which may outlive it.
#[inline]
pub(super) fn try_sim<T>(f: impl FnOnce(&Simulation) -> T) -> Option<T> {
    SIMULATION.try_with(|sim| sim.try_borrow().ok().and_then(|sim| sim.as_ref().map(|sim| f(sim)))).ok().flatten()
}

/// Whose code is running. `None` is the real world.
#[inline]
pub fn current_process() -> Option<ProcessId> {
    CURRENT_PROCESS.get()
}

/// Sets who is running until the returned value is dropped.
pub(super) fn enter(process: ProcessId) -> ProcessGuard {
    ProcessGuard(CURRENT_PROCESS.replace(Some(process)))
}

/// Restores the former answer to [`here`] when it goes out of scope.
pub(super) struct ProcessGuard(Option<ProcessId>);

impl Drop for ProcessGuard {
    fn drop(&mut self) {
        CURRENT_PROCESS.set(self.0);
    }
}

/// Who is running, if that life still lasts: the first line of every operation of a simulated node.
///
/// # Errors
/// When the node has crashed (what its destructors try must not happen), and outside a simulation.
pub fn check_alive() -> io::Result<ProcessId> {
    match current_process() {
        Some(process) if super::is_alive(process) => Ok(process),
        _ => Err(io::Error::other("this node has crashed")),
    }
}

/// The run's seed.
pub fn seed() -> u64 {
    sim(|sim| sim.seed)
}
