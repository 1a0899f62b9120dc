//! `gregor test`: runs a temporary cluster for the duration of one command, or of a test library's process.

use super::cluster::start::ShapeArgs;
use crate::{Program, output::CliError, simulator::CALLER_VERSION_VARIABLE};
use futures_util::future::LocalBoxFuture;
use runtime::{
    sync::oneshot,
    task::{self, TerminationSignals, block_on_real},
    time,
};
use rustix::process::{Pid, Signal, kill_process};
use scenario::ClusterSpec;
use std::{
    io::{self, Write},
    net::IpAddr,
    os::unix::process::ExitStatusExt,
    process::{Command, ExitCode, ExitStatus},
    sync::Arc,
    time::Duration,
};
use supervisor::{ClusterPlan, ExternalListener, LISTEN_VARIABLE, PortChoice, Supervisor, TemporaryCluster};

/// Tests create their topics as they go, and small internal topics make the first group and transaction quick.
const PROPERTIES: [(&str, &str); 4] = [
    ("auto.create.topics.enable", "true"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

/// How long a command has to end by itself after Ctrl-C.
const SIGNAL_GRACE: Duration = Duration::from_secs(10);

/// Run a command against a temporary cluster on free ports, and exit with the command's exit code
///
/// The command gets the brokers' addresses in KAFKA_BOOTSTRAP_SERVERS and GREGOR_BOOTSTRAP, and the address of the
/// control API, which injects faults, in GREGOR_HTTP. `gregor cluster kill` and its siblings work inside it too. The
/// data is stored in memory (/dev/shm) if possible, and is deleted afterwards. After a failure, the logs are kept. A
/// request fault that never fired is a failure. The URL of a schema registry is in SCHEMA_REGISTRY_URL.
///
/// With --tls or --sasl, the command also gets the paths of a client.properties in GREGOR_COMMAND_CONFIG, of a
/// librdkafka configuration in KCAT_CONFIG, of the CA certificate in GREGOR_CA_FILE, and of the password of the user
/// admin in GREGOR_PASSWORD_FILE. With --sasl, the URL in GREGOR_HTTP has a password.
///
/// With --advertised-host or --advertised-port, the brokers and the schema registry get a second address, for a service
/// in a container. The command gets it in ADVERTISED_BOOTSTRAP_SERVERS and ADVERTISED_SCHEMA_REGISTRY_URL. Beyond
/// loopback, that URL has a password, unless GREGOR_SCHEMA_REGISTRY_NO_PASSWORD is true.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor test -- pytest -q\n  gregor test --tls --sasl scram -- gregor acl list\n  gregor test \
         --scenario failover.toml -- mvn test\n  gregor test -n 1 --override num.partitions=3 -- sh -c 'gregor topic \
         create orders && gregor topic describe orders'"
)]
pub struct TestArgs {
    #[command(flatten)]
    shape: ShapeArgs,
    /// Take the cluster and the topics from a scenario, and play its timeline while the command runs
    #[arg(long, value_name = "FILE", conflicts_with_all = ["brokers", "controllers", "racks", "no_faults", "serve"])]
    scenario: Option<String>,
    /// Connect clients to the nodes directly, without the proxy that request faults and network faults need
    #[arg(long)]
    no_faults: bool,
    /// Also serve clients that reach this machine as HOST, such as host.docker.internal
    #[arg(long, value_name = "HOST", conflicts_with = "no_faults")]
    advertised_host: Option<String>,
    /// Also serve the brokers from PORT up, and the schema registry just below it, at HOST or else at localhost
    #[arg(long, value_name = "PORT", conflicts_with = "no_faults", value_parser = clap::value_parser!(u16).range(2..))]
    advertised_port: Option<u16>,
    /// IP address that serves HOST (default: $GREGOR_LISTEN_ADDRESS, or HOST if that is an address, or with --sasl 0.0.0.0)
    #[arg(long, value_name = "IP")]
    listen_address: Option<IpAddr>,
    /// Instead of running a command, print the cluster as one line of JSON, and stay until standard input ends
    #[arg(long, conflicts_with = "command")]
    serve: bool,
    /// Command to run, with its arguments
    #[arg(required_unless_present = "serve", trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl TestArgs {
    /// Starts the cluster, runs the command once it is ready, and then destroys the cluster.
    pub(super) fn run(self, program: &Program) -> Result<ExitCode, CliError> {
        let Some(source) = &self.scenario else {
            let plan =
                self.with_external_listener(self.shape.plan(&PROPERTIES, PortChoice::Free, !self.no_faults)?)?;
            return with_cluster(&plan, async |supervisor, signals| match self.serve {
                true => serve(supervisor, signals).await,
                false => self.run_command(supervisor, signals).await,
            });
        };
        Ok(program.require_simulator()?.test_with_scenario(&self, source).unwrap_or_else(CliError::report_lines))
    }

    /// Starts a scenario's cluster, and passes it and the command to `play`. That returns the command's exit code, and
    /// the steps of the timeline that did not happen.
    ///
    /// # Errors
    /// A property is invalid, the cluster does not start, or the error of `play`.
    pub fn run_during(
        &self,
        cluster: ClusterSpec,
        play: impl AsyncFnOnce(
            &Arc<Supervisor>,
            LocalBoxFuture<'_, Result<u8, CliError>>,
        ) -> Result<(u8, Vec<String>), CliError>,
    ) -> Result<ExitCode, CliError> {
        let plan = self.with_external_listener(self.shape.plan_of(cluster, PortChoice::Free, true)?)?;
        with_cluster(&plan, async |supervisor, signals| {
            let (code, missed) = play(supervisor, Box::pin(self.run_command(supervisor, signals))).await?;
            Ok(fail_for(code, missed))
        })
    }

    fn with_external_listener(&self, plan: ClusterPlan) -> Result<ClusterPlan, CliError> {
        let Some(host) = self.advertised_host.as_deref().or(self.advertised_port.map(|_| "localhost")) else {
            if self.listen_address.is_some() {
                return Err(CliError::usage("--listen-address has no effect alone: add --advertised-host HOST"));
            }
            return Ok(plan);
        };
        let interface = match (self.listen_address, std::env::var(LISTEN_VARIABLE)) {
            // The variable is set for all tests of a machine, also for those that only want a fixed port of localhost.
            (None, Ok(text)) if self.advertised_host.is_some() && !text.is_empty() => {
                let message = format!("{LISTEN_VARIABLE} is {text:?}: write an IP address, such as 172.17.0.1");
                Some(text.parse::<IpAddr>().map_err(|_| CliError::usage(message))?)
            }
            (given, _) => given,
        };
        let external = ExternalListener::new(host, self.advertised_port, interface)?;
        if external.is_on_all_interfaces() && interface.is_none() && plan.security.sasl.is_none() {
            return Err(CliError::usage(format!(
                "any host could reach the brokers at {host} without a login: add --sasl scram, or choose the address with \
                 --listen-address or {LISTEN_VARIABLE}, such as 172.17.0.1 for Docker on Linux, 127.0.0.1 for Docker \
                 Desktop, or 0.0.0.0 for all"
            )));
        }
        Ok(ClusterPlan { external: Some(external), ..plan })
    }

    async fn run_command(&self, supervisor: &Supervisor, signals: TerminationSignals) -> Result<u8, CliError> {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]).env_remove(CALLER_VERSION_VARIABLE);
        for (variable, value) in supervisor.environment() {
            match value {
                Some(value) => command.env(variable, value),
                None => command.env_remove(variable),
            };
        }
        let status = wait_for(command, signals).await;
        let status = status.map_err(|error| CliError::usage(format!("{}: {error}", self.command[0])))?;
        let unfired = supervisor.request_faults().into_iter().filter(|fault| fault.fired == 0);
        Ok(fail_for(exit_code(status), unfired.map(|fault| format!("the fault '{}' never fired", fault.description))))
    }
}

/// Reports the faults that a test has asked for in vain, which fail it. Returns its exit code.
fn fail_for(code: u8, missed: impl IntoIterator<Item = String>) -> u8 {
    let count = missed.into_iter().inspect(|line| eprintln!("error: {line}")).count();
    if count > 0 { code.max(1) } else { code }
}

/// Runs `test`, which returns an exit code, on a cluster that is ready. Keeps the logs if either of them fails.
fn with_cluster(
    plan: &ClusterPlan,
    test: impl AsyncFnOnce(&Arc<Supervisor>, TerminationSignals) -> Result<u8, CliError>,
) -> Result<ExitCode, CliError> {
    block_on_real(async {
        let cluster = TemporaryCluster::create(plan, true).await?;
        let result = match cluster.supervisor.cluster().start_all().await {
            Ok(()) => Box::pin(test(&cluster.supervisor, TerminationSignals::install()?)).await,
            Err(error) => Err(error.into()),
        };
        if result.as_ref().map_or_else(|error| error.code != 2, |code| *code != 0) {
            match cluster.supervisor.save_logs() {
                Ok(folder) => eprintln!("The logs of the nodes are kept in {}", folder.display()),
                Err(error) => eprintln!("The logs of the nodes cannot be kept: {error}"),
            }
        }
        cluster.destroy().await?;
        result.map(ExitCode::from)
    })
}

async fn serve(supervisor: &Supervisor, signals: TerminationSignals) -> Result<u8, CliError> {
    // If the reader has died, so has the writer of standard input.
    let _ = writeln!(io::stdout(), "{}", supervisor.describe());
    let (open, closed) = oneshot::channel::<()>();
    task::spawn_detached_thread("standard-input", move || drop((io::copy(&mut io::stdin(), &mut io::sink()), open)))?;
    runtime::select! {
        _ = closed => {}
        () = signals.received() => {}
    }
    Ok(0)
}

/// Runs a command and waits for it, also after a termination signal, so that it can clean up while the cluster runs.
/// Ctrl-C has reached it too. It gets SIGTERM after [`SIGNAL_GRACE`] or at a second signal, and SIGKILL at the next.
async fn wait_for(mut command: Command, signals: TerminationSignals) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    let pid = Pid::from_child(&child);
    let escalate = async {
        signals.received().await;
        time::timeout(SIGNAL_GRACE, task::termination_requested()).await.unwrap_or(Ok(()))?;
        // These fail only if the command has just exited.
        let _ = kill_process(pid, Signal::TERM);
        task::termination_requested().await?;
        let _ = kill_process(pid, Signal::KILL);
        std::future::pending().await
    };
    runtime::select! {
        status = task::blocking(move || child.wait()) => status?,
        failure = escalate => failure,
    }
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
