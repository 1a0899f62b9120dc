//! Information about the processes of this host.

use rustix::process::Pid;
use sysinfo::{Process, ProcessRefreshKind, ProcessesToUpdate, System};

/// Loads the given details of one process and passes them to `read`. Returns `None` if the process is not visible.
pub fn inspect<T>(pid: Pid, details: ProcessRefreshKind, read: impl FnOnce(&Process) -> T) -> Option<T> {
    let pid = sysinfo::Pid::from_u32(pid.as_raw_nonzero().get().unsigned_abs());
    let mut system = System::new();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, details.without_tasks());
    system.process(pid).map(read)
}
