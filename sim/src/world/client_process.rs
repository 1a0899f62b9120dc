//! A client process that can be killed and restarted.

use history::clients::PendingOperations;
use runtime::sync::{Lock, LockRank};
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// The future that a client process runs.
pub type ClientProgram = Pin<Box<dyn Future<Output = ()> + Send>>;

/// One client of a scenario's workload, which can be restarted as a new process.
pub struct WorkloadClient {
    /// Creates the program for a new process. Each process gets a new writer and reader id.
    program: Box<dyn Fn() -> ClientProgram + Send>,
    pending: PendingOperations,
    /// Whether faults may kill this client's process.
    pub may_be_killed: bool,
    /// Whether a step of the timeline starts its first process.
    pub starts_late: bool,
    /// Present if the client may stop for good.
    pub departure: Option<Departure>,
    /// Asks the current process to exit.
    pub termination: TerminationSignal,
    /// The rates that steps have given a producer. They also hold for its next process.
    pub rates: RateChanges,
}

/// The rates of the `client-rate` faults of one producer that have not ended, in records per second.
#[derive(Clone)]
pub struct RateChanges(Arc<Lock<Vec<u32>>>);

impl Default for RateChanges {
    fn default() -> Self {
        Self(Arc::new(Lock::new(LockRank::Innermost, Vec::new())))
    }
}

impl RateChanges {
    /// Records that a fault with this rate begins.
    pub fn begin(&self, rate_per_s: u32) {
        self.0.lock().push(rate_per_s);
    }

    /// Records that a fault with this rate ends.
    pub fn end(&self, rate_per_s: u32) {
        let mut rates = self.0.lock();
        if let Some(index) = rates.iter().position(|rate| *rate == rate_per_s) {
            rates.remove(index);
        }
    }

    /// Returns the rate of the fault that has begun last.
    pub fn current(&self) -> Option<u32> {
        self.0.lock().last().copied()
    }
}

/// A client's SIGTERM. Its process looks at it between two polls or two sends, as an application does.
#[derive(Clone, Debug, Default)]
pub struct TerminationSignal(Arc<AtomicBool>);

impl TerminationSignal {
    /// Asks the current process to finish its work, close its client and exit.
    pub fn send(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the latest process has received the signal.
    pub fn is_received(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// What it takes for a run to go on without a client.
pub struct Departure {
    /// The work that the client shares with others, if the run needs it done. The last such client stays.
    pub duty: Option<Duty>,
    /// Gives its operations an unknown outcome, and tells the run not to wait for it.
    pub record: Box<dyn FnOnce() + Send>,
}

/// Work that at least one client must go on doing.
#[derive(PartialEq, Eq)]
pub enum Duty {
    /// To read, as a member of this group, these topics.
    Join(String, Vec<String>),
    /// To run, as the client with this name, until a step stops it. No other client can do that in its place.
    MakeWay(Arc<str>),
    /// To produce to this topic.
    Write(String),
}

impl WorkloadClient {
    pub(crate) fn new(
        may_be_killed: bool,
        pending: PendingOperations,
        program: impl Fn() -> ClientProgram + Send + 'static,
    ) -> Self {
        Self {
            program: Box::new(program),
            pending,
            may_be_killed,
            starts_late: false,
            departure: None,
            termination: TerminationSignal::default(),
            rates: RateChanges::default(),
        }
    }

    /// Creates a client that no fault of the simulator kills.
    pub fn unkillable(program: impl Fn() -> ClientProgram + Send + 'static) -> Self {
        Self::new(false, PendingOperations::default(), program)
    }

    /// Returns the program for a new process of this client.
    pub fn start(&self) -> ClientProgram {
        self.termination.0.store(false, Ordering::Relaxed);
        (self.program)()
    }

    /// Records that the process is paused, or that it resumes.
    pub fn set_paused(&self, is_paused: bool) {
        self.pending.set_paused(is_paused);
    }

    /// Records that the process was killed: its pending sends get an unknown outcome, and its group member ends.
    pub fn on_killed(&self) {
        self.pending.abandon();
    }
}
