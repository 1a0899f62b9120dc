//! Runs a scenario on a dedicated thread, under a watchdog, and collects its outcome.

use super::{
    HARNESS, ProcessId,
    context::{RunProgress, Simulation, current_process, enter, set_sim, try_sim},
    executor::{TaskFuture, TaskRole},
    nodes, random, trace,
};
use collections::SortedMap;
use instrumentation::hooks::{self, SimulationHooks, set_mutant};
use std::{
    any::Any,
    cell::RefCell,
    fmt,
    future::Future,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    rc::Rc,
    sync::{
        Arc, Once,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    time::Duration,
};

/// The options of a simulation run. Only `buggify`, `mutant` and `start_date_ms` affect the events in it.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// The zero-based range of events whose text is kept, used to find where two runs first diverge.
    pub keep_lines: Option<Range<u64>>,
    /// Whether `buggify!` sites may fire.
    pub buggify: bool,
    /// The id of the mutant to enable.
    pub mutant: Option<String>,
    /// Whether subscribers also receive network events.
    pub observe_network: bool,
    /// Whether they also receive what nodes [show](crate::observe::show).
    pub inspects_nodes: bool,
    /// The real time without progress after which the watchdog reports the run as stuck.
    pub watchdog_timeout: Duration,
    /// The maximum duration of the run in virtual time.
    pub time_limit: Option<Duration>,
    /// What the nodes' wall clocks read at the start, in milliseconds since the Unix epoch. The default derives from the
    /// seed.
    pub start_date_ms: Option<i64>,
}

impl Default for SimOptions {
    /// No event text, buggify or mutant; a watchdog timeout of one minute and a limit of one day of virtual time.
    fn default() -> Self {
        Self {
            keep_lines: None,
            buggify: false,
            mutant: None,
            observe_network: false,
            inspects_nodes: false,
            watchdog_timeout: Duration::from_secs(60),
            time_limit: Some(Duration::from_secs(86_400)),
            start_date_ms: None,
        }
    }
}

/// The result, trace hash and statistics of a simulation run.
#[derive(Debug)]
pub struct SimOutcome<T> {
    /// The run's seed.
    pub seed: u64,
    /// The hash of the whole trace.
    pub hash: u128,
    /// The intermediate trace hashes, one after every 1,024 events.
    pub checkpoints: Vec<u128>,
    /// The number of events in the trace.
    pub events: u64,
    /// The text of the events selected by `keep_lines`.
    pub lines: Vec<String>,
    /// The elapsed virtual time in nanoseconds.
    pub virtual_ns: u64,
    /// The number of executor steps: polls, timers and deliveries.
    pub steps: u64,
    /// The scenario's return value, or the reason why it did not return.
    pub result: Result<T, SimFailure>,
    /// The hit counts, by name, of `sometimes!`, `reachable!` and `mark!` sites, of `buggify!` sites that fired, and of
    /// the enabled mutant.
    pub reached: SortedMap<&'static str, u64>,
    /// The number of times each mutant yielded a different value than the correct code.
    pub diverged: SortedMap<&'static str, u64>,
    /// The number of injected faults of each kind.
    pub faults: SortedMap<&'static str, u64>,
}

/// The reason why a scenario did not return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimFailure {
    /// Code in the simulation panicked.
    Panicked {
        /// The name of the node whose code panicked.
        node: String,
        /// The panic message.
        message: String,
        /// The source location of the panic.
        location: String,
        /// The virtual time of the panic, in nanoseconds.
        at: u64,
    },
    /// The scenario is still waiting, but no timer or event is pending.
    Deadlocked {
        /// The virtual time of the deadlock, in nanoseconds.
        at: u64,
        /// The node and name of each waiting task.
        waiting: Vec<String>,
    },
    /// The run exceeded its virtual time limit.
    TimeLimit,
    /// The run made no progress in real time, because of an infinite loop or a self-deadlock. Its thread cannot be
    /// stopped, so the caller must report the failure and exit the process.
    Stuck {
        /// The id of the node whose code was running.
        node: u64,
    },
}

impl fmt::Display for SimFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panicked { node, message, location, at } => {
                write!(f, "{node} panicked at {location}, {:.3} s into the run: {message}", *at as f64 / 1e9)
            }
            Self::Deadlocked { at, waiting } => {
                write!(f, "deadlock after {:.3} s, waiting tasks: {}", *at as f64 / 1e9, waiting.join(", "))
            }
            Self::TimeLimit => f.write_str("the run exceeded its virtual time limit"),
            Self::Stuck { node } => write!(f, "no progress: infinite loop or self-deadlock on node {node}"),
        }
    }
}

impl std::error::Error for SimFailure {}

/// Runs a scenario to completion from a seed. It runs on a new thread, because some third-party state is thread-local,
/// and the calling thread acts as the watchdog. The same seed, options, scenario and code produce the same outcome,
/// including the trace hash.
///
/// After a successful run, all nodes are stopped and the remaining futures are dropped. After a failed run the futures
/// are leaked, because they may be in an inconsistent state.
pub fn run<T, F>(seed: u64, options: SimOptions, scenario: impl FnOnce() -> F + Send + 'static) -> SimOutcome<T>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    let factory: ScenarioFactory = Box::new(move || {
        let scenario = scenario();
        Box::pin(async move { Box::new(scenario.await) as AnyOutput })
    });
    run_erased(seed, options, factory).map(|value| *value.downcast().expect("the value has the scenario's output type"))
}

/// A scenario's type-erased output. Erasing the types lets the run loop be compiled once rather than once per scenario.
type AnyOutput = Box<dyn Any + Send>;
type Scenario = Pin<Box<dyn Future<Output = AnyOutput>>>;
type ScenarioFactory = Box<dyn FnOnce() -> Scenario + Send>;

impl SimOutcome<AnyOutput> {
    fn map<T>(self, convert: impl FnOnce(AnyOutput) -> T) -> SimOutcome<T> {
        let Self { seed, hash, checkpoints, events, lines, virtual_ns, steps, result, reached, diverged, faults } =
            self;
        let result = result.map(convert);
        SimOutcome { seed, hash, checkpoints, events, lines, virtual_ns, steps, result, reached, diverged, faults }
    }
}

fn run_erased(seed: u64, options: SimOptions, factory: ScenarioFactory) -> SimOutcome<AnyOutput> {
    install_panic_hook();
    // Initializes the process's start time from the real clock, before a run could initialize it from a simulated one.
    let _ = crate::time::now();
    let progress = Arc::new(RunProgress::default());
    let (send, receive) = mpsc::channel();
    let watchdog_timeout = options.watchdog_timeout;
    let watched = progress.clone();
    let thread = std::thread::Builder::new().name(format!("seed-{seed}")).stack_size(16 << 20);
    let thread = thread.spawn(move || {
        // The receiver is dropped only if the watchdog has reported the run as stuck.
        let _ = send.send(run_on_this_thread(seed, options, watched, factory));
    });
    let thread = thread.expect("the simulation thread starts");
    let mut seen = u64::MAX;
    loop {
        match receive.recv_timeout(watchdog_timeout) {
            Ok(outcome) => {
                let _ = thread.join();
                return outcome;
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                let panic = thread.join().expect_err("a thread that sent no outcome has panicked");
                let location = "outside the scenario".to_owned();
                let node = "simulation".to_owned();
                return failed(seed, SimFailure::Panicked { node, message: panic_message(&*panic), location, at: 0 });
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {
                let steps = progress.steps.load(Ordering::Relaxed);
                if steps == seen {
                    return failed(seed, SimFailure::Stuck { node: progress.node.load(Ordering::Relaxed) });
                }
                seen = steps;
            }
        }
    }
}

fn failed(seed: u64, failure: SimFailure) -> SimOutcome<AnyOutput> {
    let (reached, diverged, faults) = Default::default();
    let (hash, checkpoints, events, lines, virtual_ns, steps) = Default::default();
    let result = Err(failure);
    SimOutcome { seed, hash, checkpoints, events, lines, virtual_ns, steps, result, reached, diverged, faults }
}

fn run_on_this_thread(
    seed: u64,
    options: SimOptions,
    progress: Arc<RunProgress>,
    factory: ScenarioFactory,
) -> SimOutcome<AnyOutput> {
    super::interception::intercept(seed, || in_context(seed, &options, progress, factory))
}

/// Connects the `instrumentation` crate to the simulation on the calling thread.
static HOOKS: SimulationHooks = SimulationHooks {
    is_in_process: || current_process().is_some(),
    emit: trace::emit,
    buggify: random::buggify,
    count_reached: random::count_reached,
    count_diverged: random::count_diverged,
};

fn in_context(
    seed: u64,
    options: &SimOptions,
    progress: Arc<RunProgress>,
    factory: ScenarioFactory,
) -> SimOutcome<AnyOutput> {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let sim = Rc::new(Simulation::new(seed, RUNS.fetch_add(1, Ordering::Relaxed), options, progress));
    hooks::install(&HOOKS);
    set_mutant(options.mutant.as_deref());
    set_sim(Some(sim.clone()));
    nodes::add_harness(&sim);
    let slot = Rc::new(RefCell::new(None));
    let result = drive(&sim, {
        let slot = slot.clone();
        let entered = enter(ProcessId { node: HARNESS, incarnation: 0 });
        let scenario = catch_unwind(AssertUnwindSafe(factory)).map_err(|panic| panicked(&sim, &*panic));
        drop(entered);
        scenario.map(|scenario| -> TaskFuture {
            Box::pin(async move {
                let result = scenario.await;
                *slot.borrow_mut() = Some(result);
            })
        })
    });
    let result = result.map(|()| slot.borrow_mut().take().expect("the scenario has completed"));
    sim.ended.set(true);
    tear_down(&sim, result.is_ok());
    set_sim(None);
    set_mutant(None);
    let trace = sim.trace.borrow();
    let counts = sim.counts.take();
    SimOutcome {
        seed,
        hash: trace.hash(),
        checkpoints: trace.checkpoints.clone(),
        events: trace.events,
        lines: trace.lines.clone(),
        virtual_ns: sim.now.get(),
        steps: sim.progress.steps.load(Ordering::Relaxed),
        result,
        reached: counts.reached,
        diverged: counts.diverged,
        faults: counts.faults,
    }
}

/// Runs the executor until the scenario completes or the run fails.
fn drive(sim: &Simulation, scenario: Result<TaskFuture, SimFailure>) -> Result<(), SimFailure> {
    let _ = nodes::start_root_task(
        sim,
        ProcessId { node: HARNESS, incarnation: 0 },
        TaskRole::Scenario,
        "scenario",
        scenario?,
    );
    let ran = catch_unwind(AssertUnwindSafe(|| {
        loop {
            if !sim.step() {
                return Err(deadlocked(sim));
            }
            if sim.executor.borrow().scenario_done {
                return Ok(());
            }
            if sim.now.get() > sim.time_limit {
                return Err(SimFailure::TimeLimit);
            }
        }
    }));
    ran.unwrap_or_else(|panic| Err(panicked(sim, &*panic)))
}

fn deadlocked(sim: &Simulation) -> SimFailure {
    let nodes = sim.nodes.borrow();
    let waiting = sim.executor.borrow().waiting();
    let waiting =
        waiting.into_iter().map(|(process, task)| format!("{} in {task}", nodes[process.node.0 as usize].name));
    SimFailure::Deadlocked { at: sim.now.get(), waiting: waiting.collect() }
}

/// Drops the remaining futures, or leaks them after a failure. All nodes are stopped first, so that destructors cannot
/// perform I/O.
fn tear_down(sim: &Simulation, drop_all: bool) {
    for node in sim.nodes.borrow_mut().iter_mut() {
        node.running = false;
    }
    let remaining = sim.executor.borrow_mut().take_all();
    let subscribers = std::mem::take(&mut *sim.subscribers.borrow_mut());
    drop(sim.coverage_watcher.take());
    for (process, future) in remaining {
        if drop_all {
            let _entered = enter(process);
            // A destructor may panic on the I/O errors of a stopped node, which is irrelevant after the run.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
        } else {
            std::mem::forget(future);
        }
    }
    drop(subscribers);
}

// ---------------------------------------------------------------- panics

thread_local! {
    /// The process and source location of the last panic in this thread's simulation.
    static LAST_PANIC: RefCell<Option<(Option<ProcessId>, String)>> = const { RefCell::new(None) };
}

/// Installs a hook that records a panic inside a simulation for the outcome, and prints it only if `RUST_BACKTRACE` is
/// enabled.
fn install_panic_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let before = std::panic::take_hook();
        let print = std::env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
        std::panic::set_hook(Box::new(move |info| {
            let in_sim = try_sim(|_| ()).is_some();
            if in_sim {
                let location = info.location().map(ToString::to_string).unwrap_or_default();
                LAST_PANIC.set(Some((current_process(), location)));
            }
            if !in_sim || print {
                before(info);
            }
        }));
    });
}

fn panicked(sim: &Simulation, panic: &(dyn Any + Send)) -> SimFailure {
    let (process, location) = LAST_PANIC.take().unwrap_or_default();
    let nodes = sim.nodes.borrow();
    let node = process
        .and_then(|process| nodes.get(process.node.0 as usize))
        .map_or("simulation", |node| &node.name)
        .to_owned();
    SimFailure::Panicked { node, message: panic_message(panic), location, at: sim.now.get() }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string))
        .unwrap_or_else(|| "a panic without a message".into())
}
