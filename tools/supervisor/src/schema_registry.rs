//! The schema registry of a local cluster or of the development server.

use crate::{LocalCluster, SupervisorError, cannot_listen, files, ports};
use registry::Registry;
use runtime::{net::Listener, sync::Shutdown};

/// The variable that chooses the port of such a registry; 0 for any.
pub const PORT_VARIABLE: &str = "GREGOR_SCHEMA_REGISTRY_PORT";
/// The file in a cluster's directory with the registry's URL.
pub(crate) const URL_FILE: &str = "schema-registry.url";
/// The file with its URL on the external listener, which only a temporary cluster has.
const EXTERNAL_URL_FILE: &str = "advertised-schema-registry.url";

/// Where a cluster's registry serves.
pub(crate) struct RegistryUrls {
    pub(crate) local: String,
    pub(crate) external: Option<String>,
}

/// Listens on the loopback interface: at the port in [`PORT_VARIABLE`], or else at `preferred` or any free port.
///
/// # Errors
/// The variable is not a free port.
pub async fn listen(preferred: u16) -> Result<Listener, SupervisorError> {
    let bind = |port: u16| async move {
        ports::check(port)?;
        Listener::bind(&format!("127.0.0.1:{port}")).await
    };
    let Some(chosen) = std::env::var(PORT_VARIABLE).ok().filter(|text| !text.is_empty()) else {
        return match bind(preferred).await {
            Ok(listener) => Ok(listener),
            Err(_) => Ok(bind(0).await?),
        };
    };
    let advice = "write a free port, or 0 for any";
    let unusable = |problem: &str| SupervisorError::failed(format!("{PORT_VARIABLE}={chosen}: {problem}"));
    let port: u16 = chosen.parse().map_err(|_| unusable(advice))?;
    bind(port).await.map_err(|error| unusable(&cannot_listen(&format!("127.0.0.1:{port}"), &error, advice)))
}

/// Serves the cluster's registry as its super user, whom no request fault strikes.
pub(crate) async fn serve(cluster: &LocalCluster, stop: Shutdown) -> Result<RegistryUrls, SupervisorError> {
    let client = cluster.client_options()?;
    let listener = listen(cluster.registry_port()).await?;
    let password = registry::password_for(&client);
    let registry = Registry::new(client);
    let local = registry.serve(listener, password.as_deref(), stop.clone());
    files::write_secret(cluster.folder(), URL_FILE, &local)?;
    let Some(external) = &cluster.external else { return Ok(RegistryUrls { local, external: None }) };
    let socket = external.socket(external.registry_port());
    ports::check_external(socket)?;
    let listener = Listener::bind(&socket.to_string()).await?;
    let password = password.or_else(|| registry::needs_password(socket.ip()).then(registry::random_password));
    let url = registry.serve_as(external.address(listener.local_address().port()), listener, password.as_deref(), stop);
    files::write_secret(cluster.folder(), EXTERNAL_URL_FILE, &url)?;
    Ok(RegistryUrls { local, external: Some(url) })
}

/// Returns a line for the user if the registry at `url` has had to avoid Confluent's port, where applications would
/// reach another program.
pub fn port_warning(url: &str, preferred: u16) -> Option<String> {
    let is_expected = preferred == registry::DEFAULT_PORT && std::env::var_os(PORT_VARIABLE).is_none();
    (is_expected && !url.ends_with(&format!(":{preferred}")))
        .then(|| format!("note: port {preferred} was taken, so the schema registry has another"))
}

impl LocalCluster {
    /// Returns the URL of the schema registry, if a supervisor is running. With TLS or SASL, it has a password.
    pub fn registry_url(&self) -> Option<String> {
        self.control_address()?;
        files::read_text(&self.folder().join(URL_FILE)).ok()
    }

    /// Returns the port that the schema registry prefers: Confluent's beside Kafka's, or else one next to the console's.
    pub fn registry_port(&self) -> u16 {
        match self.ports() {
            ports::PortChoice::Base(ports::DEFAULT_BASE_PORT) => registry::DEFAULT_PORT,
            ports::PortChoice::Base(_) => self.console_port().saturating_sub(1),
            ports::PortChoice::Free => self.console_port().saturating_add(1),
        }
    }
}
