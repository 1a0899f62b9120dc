//! The console and the schema registry that a container serves beside its node, if variables ask for them.
//!
//! Both are clients of the node. Their secrets stay out of the container's log, which is often shipped elsewhere.

use super::zookeeper;
use crate::{
    client_config,
    commands::{
        BootstrapArgs, Intent,
        console::options,
        schema_registry::{check_without_password, read_password},
    },
    environment::{CONSOLE_LISTENER, REGISTRY_LISTENER, REGISTRY_PASSWORD_FILE},
    logging::announce,
    output::CliError,
    registry_options::RegistryOption,
    session::ClusterTarget,
};
use administration::schema_registry::{RegistryClient, RegistryLocation};
use metadata::config::Properties;
use registry::Registry;
use runtime::{net::Listener, sync::Shutdown};
use std::{io::Write, net::SocketAddr, path::PathBuf};
use tracing::Level;

/// The file in the temporary directory with the console's address and token.
const CONSOLE_URL_FILE: &str = "gregor-console.url";

/// Serves those that are asked for in the background, until `stop` is requested.
///
/// # Errors
/// A variable or a file that it names is invalid, a port is in use, or credentials are missing.
pub async fn serve(properties: &Properties, stop: Shutdown) -> Result<(), CliError> {
    let registry_listener = listen(REGISTRY_LISTENER, registry::DEFAULT_PORT).await?;
    let console_listener = listen(CONSOLE_LISTENER, console::DEFAULT_PORT).await?;
    if registry_listener.is_none() && console_listener.is_none() {
        return Ok(());
    }

    let target = select_cluster(properties)?;
    let location = match registry_listener {
        Some(listener) => serve_registry(listener, &target, stop.clone())?,
        None => RegistryOption::default().locate(&target)?,
    };
    if let Some(listener) = console_listener {
        let address = listener.local_address();
        let url = console::serve(listener, options(target, location), stop);
        let file = write_console_url(&url).map_err(|error| {
            CliError::new(format!("cannot write {CONSOLE_URL_FILE}: {error}: set TMPDIR to a writable directory"))
        })?;
        announce(Level::INFO, &format!("console listens on {address}: open the address in {}", file.display()));
    }
    Ok(())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Listens at the address in a variable, if that is set.
async fn listen(name: &str, usual_port: u16) -> Result<Option<Listener>, CliError> {
    let Some(address) = variable(name) else { return Ok(None) };
    if address.parse::<SocketAddr>().is_err() {
        return Err(CliError::new(format!("{name} is '{address}': write IP:PORT, such as 0.0.0.0:{usual_port}")));
    }
    match Listener::bind(&address).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) => Err(CliError::new(supervisor::cannot_listen(&address, &error, &format!("write another {name}")))),
    }
}

/// Connects as a command in the container does, if a variable says how. Otherwise it uses a PLAINTEXT listener.
fn select_cluster(properties: &Properties) -> Result<ClusterTarget, CliError> {
    let mut arguments = BootstrapArgs::from_environment();
    if !arguments.names_cluster() && variable(client_config::FILE_VARIABLE).is_none() {
        let Some(address) = zookeeper::local_address(properties) else {
            let problem = "the node has no PLAINTEXT listener for the console or the schema registry";
            return Err(CliError::new(format!("{problem}: set GREGOR_BOOTSTRAP and GREGOR_COMMAND_CONFIG")));
        };
        arguments.bootstrap = Some(address);
    }
    arguments.target(Intent::Settings)
}

fn serve_registry(listener: Listener, target: &ClusterTarget, stop: Shutdown) -> Result<RegistryLocation, CliError> {
    let password = variable(REGISTRY_PASSWORD_FILE).as_deref().map(read_password).transpose()?;
    if password.is_none() && target.options.connection.security.is_some() {
        let problem = "the schema registry would lend its Kafka credentials to every client";
        return Err(CliError::new(format!("{problem}: set {REGISTRY_PASSWORD_FILE}")));
    }

    let address = listener.local_address();
    if password.is_none() {
        check_without_password(address.ip(), &format!("set {REGISTRY_PASSWORD_FILE}")).map_err(CliError::new)?;
    }
    let url = Registry::new(target.options.clone()).serve(listener, password.as_deref(), stop);
    announce(Level::INFO, &format!("schema registry listens on {address}"));
    let client = RegistryClient::new(&url, &[]).map_err(CliError::new)?;
    Ok(RegistryLocation::Named(client))
}

/// Returns the path of the file, which no other user can read.
fn write_console_url(url: &str) -> std::io::Result<PathBuf> {
    let path = std::env::temp_dir().join(CONSOLE_URL_FILE);
    let mut private = tempfile::NamedTempFile::new()?;
    writeln!(private, "{url}")?;
    private.persist(&path).map_err(|failure| failure.error)?;
    Ok(path)
}
