//! State that exists once in each process. All simulated processes would share a `static`, and it would outlive a run.

use std::{
    any::Any,
    sync::{Arc, Mutex},
};

/// The values of one process, at most one of each type.
#[derive(Default)]
pub(crate) struct ProcessLocals(Vec<Arc<dyn Any + Send + Sync>>);

static REAL: Mutex<ProcessLocals> = Mutex::new(ProcessLocals(Vec::new()));

impl ProcessLocals {
    pub(crate) fn get<T: Any + Default + Send + Sync>(&mut self) -> Arc<T> {
        if let Some(value) = self.0.iter().find_map(|value| value.clone().downcast().ok()) {
            return value;
        }
        let value = Arc::new(T::default());
        self.0.push(value.clone());
        value
    }
}

/// Returns this process's value of the type `T`, and creates it on first use. `T::default` must not call this function.
pub fn local<T: Any + Default + Send + Sync>() -> Arc<T> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return crate::simulation::process_local(process);
    }
    crate::lock(&REAL).get()
}
