//! What a process has once: its machine, and its static state. All simulated processes would share a `static`, and it
//! would outlive a run.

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

/// Returns the boot id of the Linux kernel, which all its containers share (random(4)). Other systems and simulated
/// processes have none.
pub fn boot_id() -> Option<String> {
    #[cfg(feature = "simulation")]
    if crate::simulation::current_process().is_some() {
        return None;
    }
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
