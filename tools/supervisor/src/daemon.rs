//! Starts a program without a terminal, so that it survives Ctrl-C and a closed window.
//!
//! `nohup` is no substitute: on macOS it can fail under tmux and ssh.

use std::{ffi::OsStr, os::unix::process::CommandExt, process::Command};

/// Returns a command whose process gets a session of its own, and ignores SIGHUP as under Kafka's `-daemon`. Do not give
/// it a process group: `setsid` fails in the leader of one.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    // SAFETY: between `fork` and `exec`, only async-signal-safe functions may be called, and these two are.
    #[expect(unsafe_code, reason = "the standard library has no stable way to call setsid in a new process")]
    unsafe {
        command.pre_exec(|| {
            libc::signal(libc::SIGHUP, libc::SIG_IGN);
            rustix::process::setsid()?;
            Ok(())
        });
    }
    command
}
