//! Starts a program without a terminal, so that it survives Ctrl-C and a closed window.
//!
//! The program gets a session of its own from `setsid`, which the new process must call before it runs the program. So
//! that process starts as this program under another name, the launcher. `nohup` is no substitute: on macOS it can fail
//! under tmux and ssh.

use crate::identity;
use std::{
    io,
    os::unix::process::CommandExt,
    process::{Child, Command},
    time::Duration,
};
use sysinfo::{Pid, ProcessesToUpdate};

/// The name under which this program is the launcher.
const LAUNCHER: &str = "gregor-launcher";
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns a command whose arguments are the daemon's program and its arguments. Do not give it a process group:
/// `setsid` fails in the leader of one.
///
/// # Errors
/// The path of this program is unknown.
pub fn command() -> io::Result<Command> {
    let mut command = Command::new(crate::program()?);
    command.arg0(LAUNCHER);
    Ok(command)
}

/// If [`command`] has started this process, replaces it with the daemon. `main` must call this first.
///
/// # Errors
/// The daemon's program cannot be executed.
pub fn launch_if_requested() -> io::Result<()> {
    let mut arguments = std::env::args_os();
    if arguments.next().is_none_or(|name| name != LAUNCHER) {
        return Ok(());
    }

    rustix::process::setsid()?;
    let program = arguments.next().unwrap_or_default();
    let error = Command::new(&program).args(arguments).exec();
    Err(io::Error::new(error.kind(), format!("cannot run {}: {error}", program.display())))
}

/// Blocks until the launcher has become the daemon, or has exited. Until then, the terminal's signals still reach it.
///
/// # Errors
/// The state of the process is unknown.
pub fn wait_for_launch(launcher: &mut Child) -> io::Result<()> {
    while launcher.try_wait()?.is_none() && is_launching(launcher.id()) {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns whether the process exists and has yet to become the daemon. It has no command line during `exec`.
pub(crate) fn is_launching(pid: u32) -> bool {
    let pid = Pid::from_u32(pid);
    let system = identity::load_processes(ProcessesToUpdate::Some(&[pid]));
    system.process(pid).is_some_and(|process| process.cmd().first().is_none_or(|name| name == LAUNCHER))
}
