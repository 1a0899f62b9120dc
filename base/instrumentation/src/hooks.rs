//! The state that a simulation installs on its thread: its callbacks, and the enabled mutants.

use crate::{Event, name_hash};
use std::cell::{Cell, RefCell};

/// The functions through which instrumented code reaches the simulation on its thread.
pub struct SimulationHooks {
    /// Returns whether the code of a simulated process is running. Only such code emits events into the trace.
    pub is_in_process: fn() -> bool,
    /// Adds an event to the trace and notifies the run's subscribers.
    pub emit: fn(&dyn Event),
    /// Returns whether the `buggify!` site with this name fires now.
    pub buggify: fn(&'static str) -> bool,
    /// Counts a hit of the coverage point, mark or enabled mutant with this name.
    pub count_reached: fn(&'static str),
    /// Counts that the mutant with this id yielded a different value than the correct code.
    pub count_diverged: fn(&'static str),
}

thread_local! {
    static HOOKS: Cell<Option<&'static SimulationHooks>> = const { Cell::new(None) };
    /// The name hashes of the mutants that are enabled on this thread, sorted.
    static MUTANTS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

/// Installs the hooks for the rest of this thread's life.
pub fn install(hooks: &'static SimulationHooks) {
    HOOKS.set(Some(hooks));
}

#[inline]
pub(crate) fn installed() -> Option<&'static SimulationHooks> {
    HOOKS.get()
}

/// Enables a mutant on this thread, or several that commas separate; `None` disables them.
pub fn set_mutant(id: Option<&str>) {
    let mut hashes: Vec<u64> = id.into_iter().flat_map(|ids| ids.split(',')).map(name_hash).collect();
    hashes.sort_unstable();
    MUTANTS.set(hashes);
}

/// Runs a function with a mutant enabled on this thread, for unit tests outside a simulation.
pub fn with_mutant<T>(id: &str, run: impl FnOnce() -> T) -> T {
    struct Restore(Vec<u64>);
    impl Drop for Restore {
        fn drop(&mut self) {
            MUTANTS.set(std::mem::take(&mut self.0));
        }
    }
    let _restore = Restore(MUTANTS.replace(vec![name_hash(id)]));
    run()
}

/// Returns whether the mutant whose id has this [`name_hash`] is enabled on this thread.
#[inline]
pub fn is_mutant_enabled(hash: u64) -> bool {
    MUTANTS.try_with(|enabled| enabled.borrow().binary_search(&hash).is_ok()).unwrap_or(false)
}
