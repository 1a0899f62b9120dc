//! `gregor test`: runs a temporary node for the duration of one command.

use crate::{
    commands::{dev, server},
    local_security::{LocalSecurity, SecurityFlags},
    node_process,
    output::CliError,
};
use metadata::config::{Properties, PropertyOrigin};
use node::random_cluster_id;
use runtime::task::{self, block_on_real};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    io,
    net::TcpListener,
    os::unix::process::ExitStatusExt,
    path::Path,
    pin::pin,
    process::{Command, ExitCode, ExitStatus},
};

/// The memory-backed file system on Linux.
const SHM_DIR: &str = "/dev/shm";

/// Run a command against a temporary node on a free port, and exit with the command's exit code
///
/// The command gets the node's address in KAFKA_BOOTSTRAP_SERVERS and GREGOR_BOOTSTRAP. The node's data is stored in
/// memory (/dev/shm) if possible, and is deleted afterwards.
///
/// With --tls or --sasl, the command also gets the paths of a client.properties in GREGOR_COMMAND_CONFIG, of a
/// librdkafka configuration in KCAT_CONFIG, of the CA certificate in GREGOR_CA_FILE, and of the password of the user
/// admin in GREGOR_PASSWORD_FILE.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor test -- pytest -q\n  gregor test --tls --sasl scram -- gregor acl list\n  gregor test \
         -o num.partitions=3 -- sh -c 'gregor topic create orders && gregor topic describe orders'"
)]
pub struct TestArgs {
    /// Set a property of the node; can be repeated
    #[arg(long = "override", short = 'o', value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    #[command(flatten)]
    security: SecurityFlags,
    /// Command to run, with its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl TestArgs {
    /// Starts the node, runs the command once the node is ready, and then stops the node.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let memory = Path::new(SHM_DIR);
        let parent = if memory.is_dir() { memory.to_path_buf() } else { std::env::temp_dir() };
        let folder = tempfile::TempDir::with_prefix_in("gregor-test-", parent)?;
        // Both listeners stay open until both ports are known, so that the ports differ.
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let [port, controller_port] = [listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port()];
        drop(listeners);
        let mut properties = Properties::new();
        let bootstrap = format!("localhost:{port}");
        let security = LocalSecurity::new(self.security, folder.path());
        security.prepare(&bootstrap)?;
        let data = folder.path().join("data");
        dev::set_defaults(&mut properties, [port, controller_port], &data.to_string_lossy(), &security)?;
        properties.set("gregor.http.listener", "", PropertyOrigin::DevelopmentMode)?;
        server::apply_overrides(&mut properties, &self.overrides)?;
        let node = node_process::configure(&properties)?;
        let (ready, serving) = runtime::sync::shutdown();
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).env("KAFKA_BOOTSTRAP_SERVERS", &bootstrap).env("GREGOR_BOOTSTRAP", &bootstrap);
        for (variable, path) in security.variables() {
            // An inherited file belongs to another cluster.
            match path {
                Some(path) => command.env(variable, path),
                None => command.env_remove(variable),
            };
        }
        let mut status = None;
        block_on_real(async {
            node.format(&random_cluster_id(), true, &security.scram_users()?).await?;
            let done = async {
                serving.requested().await;
                status = Some(run_command(command).await);
            };
            node_process::serve_until(&node, || ready.request(), done).await
        })?;
        let status = status.ok_or_else(|| CliError::new("the node stopped before it became ready"))?;
        let status = status.map_err(|error| CliError::usage(format!("{}: {error}", self.command[0])))?;
        Ok(ExitCode::from(exit_code(status)))
    }
}

/// Runs a command and waits for it. A termination signal is forwarded to the command, so that the node stops only after
/// it.
async fn run_command(mut command: Command) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    let pid = Pid::from_child(&child);
    let mut running = pin!(task::blocking(move || child.wait()));
    let mut interrupted = pin!(task::termination_requested());
    runtime::select! {
        status = &mut running => return status?,
        signal = &mut interrupted => signal?,
    }
    // The command may have exited already, because a terminal signals both processes.
    let _ = kill_process(pid, Signal::TERM);
    running.await?
}

/// Returns the exit code as a shell reports it: 128 plus the signal number if a signal ended the command.
fn exit_code(status: ExitStatus) -> u8 {
    let exit_code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
    u8::try_from(exit_code).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_is_128_plus_signal_when_command_is_killed() {
        assert_eq!(exit_code(ExitStatus::from_raw(3 << 8)), 3);
        assert_eq!(exit_code(ExitStatus::from_raw(9)), 137);
    }
}
