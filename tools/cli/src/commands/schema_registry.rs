//! `gregor schema-registry`, and the registry of the development server.

use super::{BootstrapArgs, Intent};
use crate::{client_config, output::CliError};
use registry::{DEFAULT_PORT, NO_PASSWORD_VARIABLE, Registry, URL_VARIABLE};
use runtime::{
    net::Listener,
    sync::{Shutdown, shutdown},
    task::{TerminationSignals, block_on_real},
};
use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
    process::ExitCode,
};
use supervisor::schema_registry::{listen, port_warning};

/// Serve a schema registry for a gregor or Apache Kafka cluster
///
/// The registry has Confluent's REST API, and keeps its schemas in the topic _schemas. It is a client with your
/// credentials, so with TLS or SASL its URL has a password. Otherwise, an address beyond loopback needs --password-file, or
/// GREGOR_SCHEMA_REGISTRY_NO_PASSWORD=true. `gregor cluster start`, `gregor test` and the development server already serve
/// one.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor schema-registry -b localhost:9092\n  gregor schema-registry -b kafka:9092 \
         --listen-address 0.0.0.0 --password-file registry.password"
)]
pub struct SchemaRegistryArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// IP address to listen on; 0.0.0.0 in a container
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    listen_address: IpAddr,
    /// Port to listen on; 0 for any
    #[arg(long, default_value_t = DEFAULT_PORT)]
    port: u16,
    /// Require basic authentication as the user gregor, with the password in this file
    #[arg(long, value_name = "FILE")]
    password_file: Option<String>,
}

impl SchemaRegistryArgs {
    /// Serves the registry until Ctrl-C. It needs no broker to start, and its responses say why it cannot reach one.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let client = self.bootstrap.target(Intent::Change)?.options;
        let given = self.password_file.as_deref().map(read_password).transpose()?;
        let password = given.clone().or_else(|| registry::password_for(&client));
        if password.is_none() {
            check_without_password(self.listen_address, "write --password-file FILE").map_err(CliError::usage)?;
        }
        block_on_real(async {
            let address = SocketAddr::new(self.listen_address, self.port).to_string();
            let listener = Listener::bind(&address).await.map_err(|error| {
                CliError::new(supervisor::cannot_listen(&address, &error, "write another --port or --listen-address"))
            })?;
            let signals = TerminationSignals::install()?;
            let (_trigger, stop) = shutdown();
            let url = Registry::new(client).serve(listener, password.as_deref(), stop);
            match url.rsplit_once('@').filter(|_| given.is_some()) {
                // A lasting password does not belong in a log.
                Some((_, address)) => println!("{URL_VARIABLE}=http://{address}"),
                None => println_credential!("{URL_VARIABLE}={url}"),
            }
            eprintln!("press Ctrl-C to stop");
            signals.received().await;
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// Checks that a registry may listen at an address without a password. `remedy` says how to give it one.
pub(super) fn check_without_password(address: IpAddr, remedy: &str) -> Result<(), String> {
    if !registry::needs_password(address) {
        return Ok(());
    }
    Err(format!(
        "any host that reaches the schema registry at {address} could delete the schemas: {remedy}, or set \
         {NO_PASSWORD_VARIABLE}=true if only trusted clients can reach it"
    ))
}

pub(super) fn read_password(path: &str) -> Result<String, CliError> {
    let secret = security::read_secret(path).map_err(|error| CliError::new(format!("{path}: {error}")))?;
    secrets::remember_setting("password", &secret);
    let password = Some(secret.trim()).filter(|password| !password.is_empty());
    password.map(str::to_owned).ok_or_else(|| CliError::new(format!("{path}: write the password as one line of UTF-8")))
}

/// Serves the registry of the development server at `address`, with the client's properties in `file`. Returns its URL.
///
/// # Errors
/// The file cannot be read, or no port is free.
pub(super) async fn serve_development(address: &str, file: Option<&Path>, stop: Shutdown) -> Result<String, CliError> {
    let client = client_config::cluster_options(vec![address.to_owned()], &client_config::read(file, &[])?)?;
    let listener = listen(DEFAULT_PORT).await?;
    let password = registry::password_for(&client);
    let url = Registry::new(client).serve(listener, password.as_deref(), stop);
    if let Some(warning) = port_warning(&url, DEFAULT_PORT) {
        eprintln!("{warning}");
    }
    Ok(url)
}
