//! The TLS and SASL configuration of one broker or controller: its listeners, and its logins to other nodes.

use metadata::{config::Properties, image::Image, record::ConfigResource};
use protocol::security::SecurityProtocol;
use runtime::{sync::Shutdown, task, time};
use security::{ClientSecurity, ListenerSecurity, SecurityConfigError, SecuritySettings};
use std::{sync::Arc, time::Duration};

/// The interval at which key stores, trust stores and JWKS files are read again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Loads listeners and logins, and keeps their certificates and keys current.
pub struct NodeSecurity {
    properties: Arc<Properties>,
    listeners: Vec<Arc<ListenerSecurity>>,
    /// Each login, with the name of the listener that it connects to.
    logins: Vec<(String, Arc<ClientSecurity>)>,
}

impl NodeSecurity {
    /// Creates a configuration without listeners or logins.
    pub fn new(properties: Arc<Properties>) -> Self {
        Self { properties, listeners: Vec::new(), logins: Vec::new() }
    }

    /// Loads one of this node's listeners.
    ///
    /// # Errors
    /// A value is missing or invalid, or a file cannot be read.
    pub fn add_listener(&mut self, name: &str) -> Result<Arc<ListenerSecurity>, SecurityConfigError> {
        let listener = Arc::new(ListenerSecurity::load(&self.settings([]), name, self.protocol(name))?);
        self.listeners.push(listener.clone());
        Ok(listener)
    }

    /// Loads the login to the inter-broker listener `name` of other nodes. Returns `None` for `PLAINTEXT`.
    ///
    /// # Errors
    /// The same as [`Self::add_listener`].
    pub fn add_broker_login(&mut self, name: &str) -> Result<Option<Arc<ClientSecurity>>, SecurityConfigError> {
        self.add_login(name, "sasl.mechanism.inter.broker.protocol")
    }

    /// Loads the login to the first listener of `controller.listener.names`. Returns `None` for `PLAINTEXT`.
    ///
    /// # Errors
    /// The same as [`Self::add_listener`]; also if the mechanism is SCRAM.
    pub fn add_controller_login(&mut self) -> Result<Option<Arc<ClientSecurity>>, SecurityConfigError> {
        const KEY: &str = "sasl.mechanism.controller.protocol";
        let name =
            self.properties.list("controller.listener.names").first().map_or("CONTROLLER", |name| name).to_owned();
        if self.protocol(&name).uses_sasl() && self.properties.text(KEY).is_some_and(|name| name.starts_with("SCRAM")) {
            let reason = "cannot be SCRAM, whose users exist only once the quorum works: use PLAIN, OAUTHBEARER or SSL";
            return Err(SecurityConfigError { key: KEY.to_owned(), reason: reason.to_owned() });
        }
        self.add_login(&name, KEY)
    }

    fn add_login(
        &mut self,
        name: &str,
        mechanism_key: &str,
    ) -> Result<Option<Arc<ClientSecurity>>, SecurityConfigError> {
        let login = ClientSecurity::load(&self.settings([]).for_listener(name), self.protocol(name), mechanism_key)?;
        self.logins.extend(login.clone().map(|login| (name.to_owned(), login)));
        Ok(login)
    }

    /// Returns the listeners that have been loaded.
    pub fn listeners(&self) -> &[Arc<ListenerSecurity>] {
        &self.listeners
    }

    /// Checks that every listener can switch to the stores of these dynamic configs. Blocks.
    ///
    /// # Errors
    /// The same as [`Self::add_listener`].
    pub fn validate<'a>(
        &'a self,
        dynamic: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<(), SecurityConfigError> {
        let settings = self.settings(dynamic);
        self.listeners.iter().try_for_each(|listener| {
            let login = self.logins.iter().find(|(name, _)| *name == *listener.name);
            listener.validate(&settings, login.map(|(_, login)| &**login))
        })
    }

    /// Returns whether [`Self::run`] has anything to do. It has not in a simulation.
    pub fn needs_refresh(&self) -> bool {
        self.listeners.iter().any(|listener| listener.needs_refresh())
            || self.logins.iter().any(|(_, it)| it.uses_tls())
    }

    /// Applies changed files, and this node's dynamic configs in `image`.
    pub async fn refresh(self: &Arc<Self>, image: &Image) {
        let own = self.properties.node_id().map(|id| ConfigResource::Broker(Some(id)));
        let (this, settings) =
            (self.clone(), self.settings(own.iter().flat_map(|own| image.configs.for_resource(own))));
        let refresh = move || {
            this.logins.iter().for_each(|(name, login)| login.refresh(&settings.for_listener(name)));
            this.listeners.iter().for_each(|listener| listener.refresh(&settings));
        };
        if let Err(error) = task::blocking(refresh).await {
            tracing::warn!(%error, "certificate refresh failed");
        }
    }

    /// Calls [`Self::refresh`] every second until `stop`.
    pub async fn run(self: Arc<Self>, image: impl Fn() -> Image, stop: Shutdown) {
        loop {
            let image = image();
            runtime::select! {
                () = stop.requested() => return,
                () = async { self.refresh(&image).await; time::sleep(REFRESH_INTERVAL).await } => {}
            }
        }
    }

    /// A name without an entry is `PLAINTEXT`. The node's validation allows that only for a controller listener.
    fn protocol(&self, listener: &str) -> SecurityProtocol {
        let entries = self.properties.list("listener.security.protocol.map").into_iter();
        let entry = entries
            .filter_map(|entry| entry.split_once(':'))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
        entry.and_then(|(_, protocol)| SecurityProtocol::from_name(protocol.trim())).unwrap_or_default()
    }

    fn settings<'a>(&'a self, dynamic: impl IntoIterator<Item = (&'a str, &'a str)>) -> SecuritySettings {
        SecuritySettings::new(
            self.properties.iter().map(|(name, property)| (name, property.value.as_str())).chain(dynamic),
        )
    }
}
