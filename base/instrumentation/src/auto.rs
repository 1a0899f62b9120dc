//! Automatic mutants: the small bugs that `#[mutate]` generates, and the switch that enables one.
//!
//! A simulated run enables one by its id, like a hand-written mutant. With [`REPORT`] in place of an id, the run enables
//! none, and counts each mutant that would have changed a value as having diverged once.

use crate::{hooks, name_hash};
use std::sync::atomic::{AtomicBool, Ordering};

/// The name of no mutant, with which the first run of a process reports the mutants that it reaches.
pub const REPORT: &str = "report";

/// A part of the code of brokers and controllers. The benchmark has equally many mutants in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    /// The pure files outside `storage`.
    StateMachines,
    /// The code around them: handlers, fetchers, the runtime of coordinators, Raft's storage and network.
    Io,
    /// The crate `storage`.
    Storage,
}

impl Layer {
    /// Every layer, in the order of reports.
    pub const ALL: [Self; 3] = [Self::StateMachines, Self::Io, Self::Storage];

    /// Returns the name that reports show.
    pub fn name(self) -> &'static str {
        match self {
            Self::StateMachines => "state machines",
            Self::Io => "I/O layer",
            Self::Storage => "storage",
        }
    }
}

/// One generated change to one expression or statement.
#[derive(Debug)]
pub struct AutoMutant {
    /// `A` and eight hexadecimal digits. It changes only if the code, its function or its file is changed or renamed.
    pub id: &'static str,
    /// The part of the code that the file belongs to.
    pub layer: Layer,
    /// The source file, relative to the workspace.
    pub file: &'static str,
    /// The line at which the code starts.
    pub line: u32,
    /// The kind of change, as `#[mutate]` lists them.
    pub change: &'static str,
    /// The unchanged code.
    pub code: &'static str,
    hash: u64,
    is_reached: AtomicBool,
}

/// The mutants of each function that has any.
#[doc(hidden)]
#[linkme::distributed_slice]
pub static FUNCTIONS: [&'static [AutoMutant]];

/// Returns all automatic mutants that are linked into this program, sorted by id.
pub fn all() -> Vec<&'static AutoMutant> {
    let mut all: Vec<_> = FUNCTIONS.iter().copied().flatten().collect();
    all.sort_by_key(|mutant| mutant.id);
    all
}

/// Declares the mutants of one function as the static array `$name`.
#[doc(hidden)]
#[macro_export]
macro_rules! __auto_mutants {
    ($name:ident, $count:literal, $($mutant:expr),*) => {
        static $name: [$crate::auto::AutoMutant; $count] = [$($mutant),*];
        #[$crate::__linkme::distributed_slice($crate::auto::FUNCTIONS)]
        #[linkme(crate = $crate::__linkme)]
        static __FUNCTION: &[$crate::auto::AutoMutant] = &$name;
    };
}

// The generated code calls these. They are not inlined, because thousands of copies would slow the build.
#[doc(hidden)]
impl AutoMutant {
    pub const fn new(
        id: &'static str,
        layer: Layer,
        file: &'static str,
        line: u32,
        change: &'static str,
        code: &'static str,
    ) -> Self {
        Self { id, layer, file, line, change, code, hash: name_hash(id), is_reached: AtomicBool::new(false) }
    }

    /// Returns whether the mutant is enabled. The caller has found that it makes a difference here.
    #[inline(never)]
    pub fn diverges(&'static self) -> bool {
        if hooks::is_mutant_enabled(self.hash) {
            hooks::installed().inspect(|hooks| (hooks.count_diverged)(self.id));
            return true;
        }
        // Only the first call looks for `REPORT`, because the benchmark counts the CPU time of all calls.
        if !self.is_reached.load(Ordering::Relaxed)
            && let Some(simulation) = hooks::installed()
        {
            self.is_reached.store(true, Ordering::Relaxed);
            if hooks::is_mutant_enabled(const { name_hash(REPORT) }) {
                (simulation.count_diverged)(self.id);
            }
        }
        false
    }

    #[inline(never)]
    pub fn choose(&'static self, (correct, mutant): (bool, bool)) -> bool {
        if correct != mutant && self.diverges() { mutant } else { correct }
    }

    #[inline(never)]
    pub fn invert(&'static self, correct: bool) -> bool {
        correct != self.diverges()
    }
}
