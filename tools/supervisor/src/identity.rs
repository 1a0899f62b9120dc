//! Recognizes the processes of a cluster. Nothing else may get a signal.
//!
//! A process id from a file proves nothing: the process may have exited, or the id may be that of another PID
//! namespace, such as a container that shares the directory. A command line alone proves nothing either, because a host
//! also lists the processes of its containers, where the same path is another directory.

use crate::SupervisorError;
use rustix::process::Pid;
use std::{ffi::OsString, fs, path::Path, time::Duration};
use sysinfo::{Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};

/// How long a process that exits may hold its locks after it has lost its command line.
const EXIT_TIME: Duration = Duration::from_millis(500);

/// What a process is to the cluster in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterRole {
    /// The node with this id.
    Node(i32),
    /// The detached supervisor.
    Supervisor,
}

/// A live process of a cluster.
pub(crate) struct ClusterProcess {
    pub(crate) pid: Pid,
    pub(crate) role: ClusterRole,
    /// Whether SIGSTOP has stopped it.
    pub(crate) is_paused: bool,
}

/// Returns the process `pid`, if it has this role in the cluster in `folder`.
pub(crate) fn find(folder: &Path, role: ClusterRole, pid: u32) -> Option<ClusterProcess> {
    let pid = sysinfo::Pid::from_u32(pid);
    let system = load_processes(ProcessesToUpdate::Some(&[pid]));
    recognize(folder, system.process(pid)?).filter(|process| process.role == role)
}

/// Returns all processes of the cluster in `folder`. It needs none of the cluster's files.
pub(crate) fn find_all(folder: &Path) -> Vec<ClusterProcess> {
    let system = load_processes(ProcessesToUpdate::All);
    system.processes().values().filter_map(|process| recognize(folder, process)).collect()
}

/// Runs a search for the holder of a lock, and repeats it once if it fails: the holder may have been exiting.
pub(crate) fn retry_after_exit<T>(find: impl Fn() -> Result<T, SupervisorError>) -> Result<T, SupervisorError> {
    find().or_else(|_| {
        std::thread::sleep(EXIT_TIME);
        find()
    })
}

/// Returns the error for a process that holds its lock, but is not among this system's processes.
pub(crate) fn runs_elsewhere(process: &str, folder: &Path) -> SupervisorError {
    let path = folder.display();
    SupervisorError::conflict(format!(
        "{process} of the cluster in {path} is running in another container or on another host: run this command there"
    ))
}

pub(crate) fn load_processes(which: ProcessesToUpdate<'_>) -> System {
    processes_with(which, ProcessRefreshKind::nothing().with_cmd(UpdateKind::Always))
}

/// Reads the given details of some processes of this host, without their threads.
pub fn processes_with(which: ProcessesToUpdate<'_>, details: ProcessRefreshKind) -> System {
    let mut system = System::new().expect("sysinfo supports every system for which gregor compiles");
    system.refresh_processes_specifics(which, false, details.without_tasks());
    system
}

fn recognize(folder: &Path, process: &Process) -> Option<ClusterProcess> {
    let role = role_in(folder, process.cmd())?;
    let pid = Pid::from_raw(process.pid().as_u32().try_into().ok()?)?;
    shares_pid_namespace(process).then_some(ClusterProcess {
        pid,
        role,
        is_paused: process.status() == ProcessStatus::Stop,
    })
}

/// Returns false for a process of another container, which a host lists among its own.
pub fn shares_pid_namespace(process: &Process) -> bool {
    shares_namespace(process, "pid")
}

/// Returns whether the process is in this one's namespace of a kind that Linux has, such as `net`.
pub(crate) fn shares_namespace(process: &Process, kind: &str) -> bool {
    // Other systems have no namespaces, and that of another user's process cannot be read.
    let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/{kind}")).ok();
    namespace(&process.pid().to_string()).is_none_or(|other| Some(other) == namespace("self"))
}

fn role_in(folder: &Path, command: &[OsString]) -> Option<ClusterRole> {
    let (named, role) = cluster_of(command)?;
    (named == folder).then_some(role)
}

/// Returns the directory of the cluster whose node or supervisor has this command line. An editor, another command or
/// someone's Kafka may have a file of a cluster in its command line too.
pub(crate) fn cluster_of(command: &[OsString]) -> Option<(&Path, ClusterRole)> {
    let config = match command {
        [.., name, option, dir] if name == "supervise" && option == "--dir" => {
            return Some((Path::new(dir), ClusterRole::Supervisor));
        }
        [.., name, option, config] if name == "server" && option == "--config" => Path::new(config),
        [.., class, config] if class == "kafka.Kafka" => Path::new(config),
        _ => return None,
    };
    let node_folder = config.parent().filter(|_| config.ends_with("server.properties"))?;
    let id = node_folder.file_name()?.to_str()?.strip_prefix("node-")?.parse().ok()?;
    Some((node_folder.parent()?, ClusterRole::Node(id)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_has_role_only_when_it_runs_node_or_supervisor_of_directory() {
        for (command, role) in [
            ("gregor server --config /c/node-1/server.properties", Some(ClusterRole::Node(1))),
            ("java kafka.Kafka /c/node-101/server.properties", Some(ClusterRole::Node(101))),
            ("gregor cluster supervise --dir /c", Some(ClusterRole::Supervisor)),
            ("gregor cluster supervise --dir /c2", None),
            ("java kafka.Kafka /c/config/server.properties", None),
            ("gregor cluster start --config /c/node-1/server.properties", None),
            ("gregor server --config /c2/node-1/server.properties", None),
            ("vi /c/node-1/server.properties", None),
        ] {
            let words: Vec<_> = command.split(' ').map(Into::into).collect();
            assert_eq!(role_in(Path::new("/c"), &words), role, "{command}");
        }
    }
}
