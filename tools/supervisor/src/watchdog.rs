//! Makes sure that no process and no file outlives its run, even if gregor is killed.
//!
//! A run is a temporary cluster or a run of a user's service, and has a temporary directory. Its processes are the
//! nodes in that directory, the members of its process groups, and those that have inherited the directory in
//! their environment, which includes daemons, with their descendants. Only a daemon that also replaces its environment
//! escapes.
//!
//! A process that gets SIGKILL cannot clean up, but the kernel closes its pipes. A second process, the watchdog, learns
//! the groups from such a pipe, and cleans up when it closes.

use crate::{cluster::kill_all_in, private_temporary_directory};
use collections::SortedSet;
use runtime::task;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::{
    ffi::OsString,
    fs,
    io::{self, BufRead, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use sysinfo::{Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, UpdateKind};

/// The environment variable that marks a process with the directory of its run.
pub const DIRECTORY_VARIABLE: &str = "GREGOR_RUN_DIR";
/// The environment variable that marks a process with the number of its instance of a service.
pub const INSTANCE_VARIABLE: &str = "GREGOR_INSTANCE";
/// The pause between two searches for processes.
pub const ROUND_INTERVAL: Duration = Duration::from_millis(10);

/// The start of the directory's name. The watchdog deletes no other directory.
const PREFIX: &str = "gregor-temporary-";
/// A process may start another while it is being killed, so the search is repeated.
const ROUNDS_MAX: usize = 200;
/// A node that has much to write takes seconds to exit.
const DELETION_ROUNDS_MAX: usize = 1_000;
/// The time within which a node that is just starting gets the command line by which it is found.
const NODE_START: Duration = Duration::from_millis(200);

/// The temporary directory of a run, and the process that cleans up after it. Dropping it starts that cleanup.
pub struct Watchdog {
    /// The absolute path of the directory.
    pub directory: PathBuf,
    groups: ProcessGroups,
    process: Child,
}

#[derive(Default)]
struct ProcessGroups(SortedSet<i32>);

impl ProcessGroups {
    fn toggle(&mut self, group: i32) {
        if !self.0.remove(&group) {
            self.0.insert(group);
        }
    }
}

impl Watchdog {
    /// Creates the directory, in `preferred_parent` if it can. Starts this program with `arguments` and the directory,
    /// which must make it call [`run_watchdog`].
    ///
    /// # Errors
    /// The directory cannot be created, or the program does not start.
    pub fn start(arguments: &[&str], preferred_parent: Option<&str>) -> io::Result<Self> {
        let preferred = preferred_parent.and_then(|parent| private_temporary_directory(PREFIX, Path::new(parent)).ok());
        let directory = preferred.map_or_else(|| private_temporary_directory(PREFIX, &std::env::temp_dir()), Ok)?;
        let path = directory.path().canonicalize()?;
        let mut command = Command::new(crate::program()?);
        command.process_group(0).args(arguments).arg(&path).env_remove(DIRECTORY_VARIABLE);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        drop(directory.keep());
        Ok(Self { directory: path, groups: ProcessGroups::default(), process })
    }

    /// Adds a process group, or removes it. It must be removed before its leader is reaped and its id can be reused.
    pub fn toggle(&mut self, group: Pid) {
        let group = group.as_raw_nonzero().get();
        self.groups.toggle(group);
        // Without a watchdog, the run still cleans up by itself.
        self.process.stdin.as_mut().and_then(|pipe| writeln!(pipe, "{group}").ok());
    }

    /// Kills all processes of the run, deletes the directory, and ends the watchdog. It blocks.
    ///
    /// # Errors
    /// A node does not exit, or the directory cannot be deleted.
    pub fn finish(&mut self) -> io::Result<()> {
        let outcome = clean_up(&self.directory, &self.groups);
        self.dismiss().and(outcome)
    }

    /// Ends the watchdog, and leaves the run as it is.
    pub(crate) fn dismiss(&mut self) -> io::Result<()> {
        self.process.kill().and_then(|()| self.process.wait()).map(drop)
    }
}

/// Waits until standard input ends, and then kills the processes of a run and deletes its directory. It survives
/// `pkill gregor`, because that is when it is needed.
///
/// # Errors
/// The directory is not that of a run, or cannot be deleted.
pub async fn run_watchdog(directory: PathBuf) -> io::Result<()> {
    if !directory.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        return Err(io::Error::other(format!("{} is not the directory of a run", directory.display())));
    }
    let _ignored = task::TerminationSignals::install()?;
    let watch = move || {
        let mut groups = ProcessGroups::default();
        for group in io::stdin().lock().lines().map_while(|line| line.ok()?.parse().ok()) {
            groups.toggle(group);
        }
        clean_up(&directory, &groups)?;
        std::thread::sleep(NODE_START);
        clean_up(&directory, &ProcessGroups::default())
    };
    task::blocking(watch).await?
}

fn clean_up(directory: &Path, groups: &ProcessGroups) -> io::Result<()> {
    // A child is found through its parent, so this comes first.
    kill_marked(directory, None);
    for group in groups.0.iter().copied().filter(|group| *group > 1).filter_map(Pid::from_raw) {
        kill_process_group(group, Signal::KILL).ok();
    }
    kill_marked(directory, None);
    for _ in 0..DELETION_ROUNDS_MAX {
        match (kill_all_in(directory), fs::remove_dir_all(directory).map_err(|error| error.kind())) {
            (false, Ok(()) | Err(io::ErrorKind::NotFound)) => return Ok(()),
            // A killed process may still create one last file.
            (true, _) | (_, Err(io::ErrorKind::DirectoryNotEmpty)) => std::thread::sleep(ROUND_INTERVAL),
            (false, Err(kind)) => return Err(io::Error::new(kind, format!("{}: {kind}", directory.display()))),
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, format!("a process still uses {}", directory.display())))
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
    let wanted = ProcessRefreshKind::nothing().with_environ(UpdateKind::Always);
    let system = crate::processes_with(ProcessesToUpdate::All, wanted);
    let has_marks =
        |process: &Process| of_instance.iter().chain([&of_run]).all(|mark| process.environ().contains(mark));
    let is_of_run = |process: &&Process| {
        let lineage = std::iter::successors(Some(*process), |process| system.process(process.parent()?));
        process.status() != ProcessStatus::Zombie && lineage.take(system.processes().len()).any(has_marks)
    };
    let found = system.processes().values().filter(is_of_run);
    found.filter_map(|process| Pid::from_raw(process.pid().as_u32() as i32)).collect()
}
