//! Information about the processes of this host.

use rustix::process::Pid;
use sysinfo::{Process, ProcessRefreshKind, ProcessesToUpdate};

/// Loads the given details of one process and passes them to `read`. Returns `None` if the process is not visible.
pub fn inspect<T>(pid: Pid, details: ProcessRefreshKind, read: impl FnOnce(&Process) -> T) -> Option<T> {
    let pid = sysinfo::Pid::from_u32(pid.as_raw_nonzero().get().unsigned_abs());
    supervisor::processes_with(ProcessesToUpdate::Some(&[pid]), details).process(pid).map(read)
}
