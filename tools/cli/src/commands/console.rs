//! `gregor console`, and the consoles of the development server and of a local cluster.

use super::{BootstrapArgs, Intent};
use crate::{
    health,
    output::CliError,
    properties,
    registry_options::{self, RegistryOption},
    session::{AddressOrigin, ClusterTarget},
};
use administration::{
    changes::ChangeFailure,
    schema_registry::{RegistryClient, RegistryLocation},
};
use console::{ConsoleOptions, LocalControl, LocalObservation};
use runtime::{
    net::Listener,
    sync::{Shutdown, shutdown},
    task::{TerminationSignals, block_on_real},
};
use scenario::{ClusterSpec, fault::real::NodeFault};
use std::{
    path::{Path, PathBuf},
    pin::Pin,
    process::ExitCode,
};
use supervisor::{ControlClient, FailureKind, LocalCluster, NodeState, SupervisorError, cannot_listen, detached};

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Serve a web console for a gregor or Apache Kafka cluster
///
/// The console is a client with your credentials, and listens only on this host. With TLS or SASL, its address has a
/// random token. `gregor cluster start` and the development server already serve one.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor console\n  gregor console -b broker-1.example:9092 --read-only\n  gregor console \
         --command-config client.properties --port 8080"
)]
pub struct ConsoleArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Port to listen on; 0 for any (default: 9642, or any if that is in use)
    #[arg(long)]
    port: Option<u16>,
    /// Refuse every change to the cluster
    #[arg(long)]
    read_only: bool,
    #[command(flatten)]
    registry: RegistryOption,
}

impl ConsoleArgs {
    /// Serves the console until Ctrl-C. It needs no broker to start, and shows why it cannot reach one.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let intent = Intent::change_if(!self.read_only);
        let target = self.bootstrap.target(intent)?;
        let registry = self.registry.locate_for(intent, &target)?;
        block_on_real(async {
            let listener = match self.port {
                Some(port) => console::listen(port).await.map_err(|error| {
                    CliError::new(cannot_listen(&format!("localhost:{port}"), &error, "write another --port"))
                })?,
                None => listen_near(console::DEFAULT_PORT).await?,
            };
            let signals = TerminationSignals::install()?;
            let (_trigger, stop) = shutdown();
            let options = ConsoleOptions { is_read_only: self.read_only, ..options(target, registry) };
            println_credential!("console  {}", console::serve(listener, options, stop));
            eprintln!("press Ctrl-C to stop");
            signals.received().await;
            Ok(ExitCode::SUCCESS)
        })
    }
}

async fn listen_near(preferred: u16) -> std::io::Result<Listener> {
    match console::listen(preferred).await {
        Ok(listener) => Ok(listener),
        Err(_) => console::listen(0).await,
    }
}

/// The commands that the console shows always name their cluster. In another terminal, a profile or a variable could
/// select another one.
pub(super) fn options(target: ClusterTarget, registry: RegistryLocation) -> ConsoleOptions {
    let mut command_arguments = vec!["-b".to_owned(), target.options.bootstrap.join(",")];
    if let Some(file) = target.client_file {
        let file = std::path::absolute(&file).unwrap_or(file);
        command_arguments.extend(["--command-config".to_owned(), file.display().to_string()]);
    }
    let local =
        target.local.map(|cluster| Box::new(LocalDirectory(cluster.folder().to_owned())) as Box<dyn LocalControl>);
    ConsoleOptions {
        client: target.options,
        origin: target.origin,
        command_arguments,
        local,
        registry,
        is_read_only: false,
    }
}

/// Serves the console of the local cluster in `dir`, as its super user. Returns its URL.
///
/// # Errors
/// The cluster or its credentials cannot be read, or no port is free.
pub(super) async fn serve_local(dir: &Path, stop: Shutdown) -> Result<String, CliError> {
    let cluster = LocalCluster::open(dir)?;
    let options = options(ClusterTarget::local(&cluster)?, registry_options::of_local(cluster.folder().to_owned()));
    Ok(console::serve(listen_near(cluster.console_port()).await?, options, stop))
}

/// Serves the console of the development server at `address`, with the client's properties in `file`. Returns its URL.
///
/// # Errors
/// The file cannot be read, or no port is free.
pub(super) async fn serve_development(
    address: &str,
    file: Option<PathBuf>,
    registry_url: &str,
    stop: Shutdown,
) -> Result<String, CliError> {
    let given = crate::client_config::read(file.as_deref(), &[])?;
    let client = crate::client_config::cluster_options(vec![address.to_owned()], &given)?;
    let origin = AddressOrigin::CommandLine;
    let target = ClusterTarget { options: client, client_file: file, origin, local: None, wait: None };
    let options =
        options(target, RegistryLocation::Named(RegistryClient::new(registry_url, &[]).map_err(CliError::new)?));
    Ok(console::serve(listen_near(console::DEFAULT_PORT).await?, options, stop))
}

/// The directory of a local cluster. It is opened for each call, because the cluster may get another broker.
struct LocalDirectory(PathBuf);

impl LocalDirectory {
    async fn supervisor(&self) -> Result<ControlClient, ChangeFailure> {
        let cluster = LocalCluster::open(&self.0).map_err(ChangeFailure::not_done)?;
        detached::ensure_running(&cluster).await.map_err(ChangeFailure::not_done)
    }
}

/// Takes the error of a call that changes the nodes.
fn change_failure(error: SupervisorError) -> ChangeFailure {
    match error.kind {
        FailureKind::Invalid(_) | FailureKind::NotFound | FailureKind::Conflict => ChangeFailure::not_done(error),
        // The supervisor acts first, and then waits for the effect.
        FailureKind::TimedOut => ChangeFailure::partly_done(error),
        FailureKind::Failed => ChangeFailure::unknown(error),
    }
}

impl LocalControl for LocalDirectory {
    fn observe(&self) -> BoxFuture<'_, Option<LocalObservation>> {
        Box::pin(async {
            let cluster = LocalCluster::open(&self.0).ok()?;
            let nodes = health::observe(&cluster).await;
            // These must agree with the states, so they do not wait for the controllers.
            let running = cluster.ids().into_iter().filter(|id| nodes.states.get(id) != Some(&NodeState::Down));
            let pids = running.filter_map(|id| Some((id, cluster.pid(id)?.as_raw_nonzero().get()))).collect();
            let stopped = cluster.ids().into_iter().filter(|id| cluster.was_stopped(*id)).collect();
            let quorum = nodes.quorum(cluster.active_controller()).await;
            let racks = cluster.nodes.iter().filter_map(|node| Some((node.id, node.rack.clone()?))).collect();
            Some(LocalObservation {
                nodes,
                quorum,
                racks,
                pids,
                stopped,
                directory: self.0.display().to_string(),
                has_proxy: cluster.has_proxy(),
            })
        })
    }

    fn inject(&self, fault: NodeFault, node: i32) -> BoxFuture<'_, Result<(), ChangeFailure>> {
        Box::pin(async move { self.supervisor().await?.inject(fault, &[node]).await.map_err(change_failure) })
    }

    fn heal(&self) -> BoxFuture<'_, Result<(), ChangeFailure>> {
        Box::pin(async { self.supervisor().await?.heal().await.map_err(change_failure) })
    }

    fn spec(&self) -> Result<ClusterSpec, String> {
        let cluster = LocalCluster::open(&self.0).map_err(|error| error.to_string())?;
        let mut properties =
            properties::read(&cluster.node_folder(1).join("server.properties")).map_err(|it| it.message)?;
        properties.retain(|(key, value)| supervisor::check_property(key, value).is_ok());
        // A scenario assigns its racks in turn.
        let mut racks: Vec<String> = cluster.brokers().filter_map(|node| node.rack.clone()).collect();
        let period =
            (1..racks.len()).find(|period| racks.iter().zip(&racks[*period..]).all(|(one, other)| one == other));
        racks.truncate(period.unwrap_or(racks.len()));
        Ok(ClusterSpec { racks, properties: properties.into_iter().collect(), ..cluster.shape() })
    }
}
