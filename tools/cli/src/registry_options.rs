//! Which schema registry a command uses for the records of its cluster.

use crate::{
    client_config, commands::Intent, help::CONNECTION_OPTIONS, logging::announce, output::CliError,
    session::ClusterTarget,
};
use administration::{
    health::{AddressOrigin, is_same_address, loopback_port},
    schema_registry::{RegistryClient, RegistryLocation},
};
use std::{path::PathBuf, sync::Arc};
use supervisor::LocalCluster;
use tracing::Level;

// Not a doc comment, which clap would show as the description of each command that has this option.
#[derive(Default, clap::Args)]
pub struct RegistryOption {
    /// Schema registry for Avro, Protobuf and JSON Schema (default: schema.registry.url in --command-config,
    /// SCHEMA_REGISTRY_URL, the cluster's own if it is on this host)
    #[arg(long, value_name = "URL", help_heading = CONNECTION_OPTIONS)]
    schema_registry: Option<String>,
}

impl RegistryOption {
    /// Returns whether the command line names the registry.
    pub fn is_given(&self) -> bool {
        self.schema_registry.is_some()
    }

    /// Like [`Self::locate`], for a command that works on the schemas themselves. A registry that a setting names is
    /// treated as a cluster that one names: beside the registry of a running local cluster, it is no safe guess.
    ///
    /// # Errors
    /// Those of [`Self::locate`], or it is unclear which registry to change.
    pub fn locate_for(&self, intent: Intent, target: &ClusterTarget) -> Result<RegistryLocation, CliError> {
        let location = self.locate(target)?;
        let url = match &location {
            RegistryLocation::Named(registry) if !self.is_given() => registry.url(),
            _ => return Ok(location),
        };
        let own = target.local.as_ref().and_then(LocalCluster::registry_url);
        if own.as_ref().is_some_and(|own| is_same_address(address_of(own), address_of(&url))) {
            return Ok(location);
        }

        let registry = format!("the schema registry at {url}");
        match (intent, own) {
            (Intent::Settings, _) | (Intent::Read, None) => {}
            (Intent::Read, Some(_)) => announce(Level::INFO, &format!("reading {registry}, and not the local one")),
            (Intent::Change, None) => announce(Level::INFO, &format!("changes of schemas go to {registry}")),
            (Intent::Change, Some(_)) => {
                return Err(CliError::usage(format!(
                    "nothing was changed, because you may mean the local cluster's schema registry or {registry}. For \
                     the local one, remove that address from {} or the client's properties. For the other one, give it \
                     with --schema-registry",
                    registry::URL_VARIABLE
                )));
            }
        }
        Ok(location)
    }

    /// Selects the registry. No connection is opened yet.
    ///
    /// # Errors
    /// The URL or the client's properties are invalid.
    pub fn locate(&self, target: &ClusterTarget) -> Result<RegistryLocation, CliError> {
        let mut properties = client_config::read(target.client_file.as_deref(), &[])?;
        let in_file = properties.iter().rfind(|(key, _)| key == RegistryClient::URL_KEY).map(|(_, url)| url.clone());
        let [in_file, inherited] =
            [in_file, std::env::var(registry::URL_VARIABLE).ok()].map(|url| url.filter(|url| !url.trim().is_empty()));
        let plain = |url: &str| url.trim().trim_end_matches('/').to_owned();
        // The password of the file's registry must not be sent to another one.
        if self.schema_registry.as_ref().zip(in_file.as_ref()).is_some_and(|(own, other)| plain(own) != plain(other)) {
            properties.clear();
        }
        let is_on_this_host = target.options.bootstrap.iter().any(|address| loopback_port(address).is_some());
        Ok(match (self.schema_registry.clone().or(in_file).or(inherited), &target.local) {
            (Some(url), _) => RegistryLocation::Named(RegistryClient::new(&url, &properties).map_err(CliError::usage)?),
            (None, Some(local)) if local.is_running() || target.origin == AddressOrigin::Directory => {
                of_local(local.folder().to_owned())
            }
            (None, _) if is_on_this_host => {
                RegistryLocation::Likely(format!("http://127.0.0.1:{}", registry::DEFAULT_PORT))
            }
            (None, _) => RegistryLocation::Unknown,
        })
    }
}

/// Returns the `host:port` of a registry's URL.
fn address_of(url: &str) -> &str {
    url.trim().trim_end_matches('/').rsplit(['/', '@']).next().unwrap_or_default()
}

/// Returns the registry of the local cluster in a directory.
pub fn of_local(folder: PathBuf) -> RegistryLocation {
    RegistryLocation::Local(Arc::new(move || LocalCluster::open(&folder).ok()?.registry_url()))
}
