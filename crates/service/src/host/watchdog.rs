//! Makes sure that no process outlives its run, even if gregor is killed.
//!
//! The processes of a run are those in its process groups, and those that have inherited its directory in their
//! environment, which includes daemons, with their descendants. Only a daemon that also replaces its environment
//! escapes. The watchdog learns the groups from a pipe, and kills them when the pipe closes.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs,
    io::{self, BufRead, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use sysinfo::{Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};

pub const DIRECTORY_VARIABLE: &str = "GREGOR_RUN_DIR";
pub const INSTANCE_VARIABLE: &str = "GREGOR_INSTANCE";

/// The start of the directory's name. The watchdog deletes no other directory.
const PREFIX: &str = "gregor-service-";
/// A process may start another while it is being killed, so the search is repeated.
const ROUNDS_MAX: usize = 200;
pub const ROUND_INTERVAL: Duration = Duration::from_millis(10);

/// The temporary directory of a run, and the process that cleans up after it.
pub struct Watchdog {
    pub directory: PathBuf,
    process: Child,
}

impl Watchdog {
    pub fn start() -> io::Result<Self> {
        let directory = tempfile::TempDir::with_prefix(PREFIX)?;
        let path = directory.path().canonicalize()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.process_group(0).args(["sim", "watchdog"]).arg(&path).env_remove(DIRECTORY_VARIABLE);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        drop(directory.keep());
        Ok(Self { directory: path, process })
    }

    /// Adds a process group, or removes it. It must be removed before its leader is reaped and its id can be reused.
    pub fn toggle(&mut self, group: Pid) {
        // Without a watchdog, the run still cleans up by itself.
        self.process.stdin.as_mut().and_then(|pipe| writeln!(pipe, "{}", group.as_raw_nonzero()).ok());
    }

    /// Kills all processes of the run, and deletes the directory.
    pub fn finish(&mut self) {
        if !self.process.wait().is_ok_and(|status| status.success()) {
            clean_up(&self.directory).ok();
        }
    }
}

/// Waits until standard input ends, and then kills the processes of a run and deletes its directory.
///
/// # Errors
/// The directory is not that of a run, or cannot be deleted.
pub fn run_watchdog(directory: &Path) -> io::Result<()> {
    if !directory.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        return Err(io::Error::other(format!("{} is not the directory of a run", directory.display())));
    }
    let mut groups = BTreeSet::new();
    for group in io::stdin().lock().lines().map_while(|line| line.ok()?.parse::<i32>().ok()) {
        if !groups.remove(&group) {
            groups.insert(group);
        }
    }
    // A child is found through its parent, so this comes first.
    kill_marked(directory, None);
    for group in groups.into_iter().filter(|group| *group > 1).filter_map(Pid::from_raw) {
        kill_process_group(group, Signal::KILL).ok();
    }
    clean_up(directory)
}

fn clean_up(directory: &Path) -> io::Result<()> {
    kill_marked(directory, None);
    // A killed process may still create one last file.
    fs::remove_dir_all(directory).or_else(|_| {
        std::thread::sleep(10 * ROUND_INTERVAL);
        fs::remove_dir_all(directory)
    })
}

/// Kills the processes of a run, or of one of its instances, and waits briefly until they are gone.
pub fn kill_marked(directory: &Path, instance: Option<usize>) {
    for _ in 0..ROUNDS_MAX {
        let found = marked(directory, instance);
        if found.is_empty() {
            return;
        }
        for pid in found {
            kill_process(pid, Signal::KILL).ok();
        }
        std::thread::sleep(ROUND_INTERVAL);
    }
}

/// Returns the live processes that have the environment of a run, or of one of its instances, and their descendants.
pub fn marked(directory: &Path, instance: Option<usize>) -> Vec<Pid> {
    let mut of_run = OsString::from(format!("{DIRECTORY_VARIABLE}="));
    of_run.push(directory);
    let of_instance = instance.map(|instance| OsString::from(format!("{INSTANCE_VARIABLE}={instance}")));
    let mut system = System::new();
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_environ(UpdateKind::Always);
    system.refresh_processes_specifics(ProcessesToUpdate::All, true, wanted);
    let has_marks =
        |process: &Process| of_instance.iter().chain([&of_run]).all(|mark| process.environ().contains(mark));
    let is_of_run = |process: &&Process| {
        let lineage = std::iter::successors(Some(*process), |process| system.process(process.parent()?));
        process.status() != ProcessStatus::Zombie && lineage.take(system.processes().len()).any(has_marks)
    };
    let found = system.processes().values().filter(is_of_run);
    found.filter_map(|process| Pid::from_raw(process.pid().as_u32() as i32)).collect()
}
