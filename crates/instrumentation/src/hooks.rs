//! The state that a simulation installs on its thread: its callbacks, and the enabled mutant.

use crate::{Event, name_hash};
use std::cell::Cell;

/// The functions through which instrumented code reaches the simulation on its thread.
pub struct SimulationHooks {
    /// Returns whether the code of a simulated process is running. Only such code emits events into the trace.
    pub is_in_process: fn() -> bool,
    /// Adds an event to the trace and notifies the run's subscribers.
    pub emit: fn(&dyn Event),
    /// Returns whether the `buggify!` site with this name fires now.
    pub buggify: fn(&'static str) -> bool,
    /// Counts a hit of the coverage point or enabled mutant with this name.
    pub count_reached: fn(&'static str),
    /// Counts that the mutant with this id yielded a different value than the correct code.
    pub count_diverged: fn(&'static str),
}

thread_local! {
    static HOOKS: Cell<Option<&'static SimulationHooks>> = const { Cell::new(None) };
    /// The name hash of the mutant that is enabled on this thread, or zero for none.
    static MUTANT: Cell<u64> = const { Cell::new(0) };
}

/// Installs the hooks for the rest of this thread's life.
pub fn install(hooks: &'static SimulationHooks) {
    HOOKS.set(Some(hooks));
}

#[inline]
pub(crate) fn installed() -> Option<&'static SimulationHooks> {
    HOOKS.get()
}

/// Enables a mutant on this thread; `None` disables it.
pub fn set_mutant(id: Option<&str>) {
    MUTANT.set(id.map_or(0, name_hash));
}

/// Runs a function with a mutant enabled on this thread, for unit tests outside a simulation.
pub fn with_mutant<T>(id: &str, run: impl FnOnce() -> T) -> T {
    struct Restore(u64);
    impl Drop for Restore {
        fn drop(&mut self) {
            MUTANT.set(self.0);
        }
    }
    let _restore = Restore(MUTANT.replace(name_hash(id)));
    run()
}

/// Returns whether the mutant whose id has this [`name_hash`] is enabled on this thread.
#[inline]
pub fn is_mutant_enabled(hash: u64) -> bool {
    MUTANT.get() == hash
}
