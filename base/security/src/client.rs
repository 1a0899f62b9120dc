//! How a client, or a node that connects to another node, encrypts and authenticates its connections.

use crate::{
    sasl::SaslLogin,
    settings::{SecurityConfigError, SecuritySettings},
    tls::{self, Reloadable},
};
use protocol::security::SecurityProtocol;
use runtime::{
    net::Stream,
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use rustls::ClientConfig;
use std::{fmt, io, sync::Arc, time::Duration};

/// The least time between two warnings about failed authentications, which are retried many times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The TLS configuration and the SASL login that all connections of a client share.
pub struct ClientSecurity {
    protocol: SecurityProtocol,
    tls: Option<Reloadable<Arc<ClientConfig>>>,
    login: Option<SaslLogin>,
    warned_at: Lock<Option<Instant>>,
}

impl ClientSecurity {
    /// Loads the properties of a Kafka client: `security.protocol`, `sasl.mechanism` and the rest. Returns `None` for
    /// `PLAINTEXT`.
    ///
    /// # Errors
    /// A value is missing or invalid, or a file cannot be read.
    pub fn for_client(settings: &SecuritySettings) -> Result<Option<Arc<Self>>, SecurityConfigError> {
        let protocol = SecurityProtocol::from_name(settings.get("security.protocol").unwrap_or("PLAINTEXT"));
        let unknown = || settings.error("security.protocol", "must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
        Self::load(settings, protocol.ok_or_else(unknown)?, "sasl.mechanism")
    }

    /// Like [`Self::for_client`], with a given protocol. `mechanism_key` is the key that names the SASL mechanism.
    ///
    /// # Errors
    /// The same as [`Self::for_client`].
    pub fn load(
        settings: &SecuritySettings,
        protocol: SecurityProtocol,
        mechanism_key: &str,
    ) -> Result<Option<Arc<Self>>, SecurityConfigError> {
        let between_nodes = settings.listener().map(|_| protocol);
        let load_tls = || Reloadable::new(settings, between_nodes, || tls::client_config(settings));
        let tls = protocol.uses_tls().then(load_tls).transpose()?;
        let login = protocol.uses_sasl().then(|| SaslLogin::load(settings, mechanism_key)).transpose()?;
        let security = Self { protocol, tls, login, warned_at: Lock::new(LockRank::Credentials, None) };
        Ok((protocol != SecurityProtocol::Plaintext).then(|| Arc::new(security)))
    }

    /// Returns the SASL login, if the protocol has one.
    pub fn login(&self) -> Option<&SaslLogin> {
        self.login.as_ref()
    }

    /// Returns whether the protocol has TLS, and therefore stores to reload.
    pub fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(crate) fn tls_config(&self) -> Option<Arc<ClientConfig>> {
        self.tls.as_ref().map(Reloadable::get)
    }

    /// Runs the TLS handshake with the server at `address`, `host:port`, if the protocol has TLS.
    ///
    /// # Errors
    /// See [`Stream::connect_tls`].
    pub async fn encrypt(&self, stream: Stream, address: &str) -> io::Result<Stream> {
        let Some(tls) = &self.tls else { return Ok(stream) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        stream.connect_tls(tls.get(), host.trim_matches(['[', ']'])).await
    }

    /// Loads the key store and the trust store again if they have changed. Blocks.
    pub fn refresh(&self, settings: &SecuritySettings) {
        if let Some(Err(error)) = self.tls.as_ref().map(|tls| tls.reload(settings, || tls::client_config(settings))) {
            tracing::warn!(%error, "TLS reload failed: outgoing connections keep the previous certificates");
        }
    }

    /// Returns why the last [`Self::refresh`] kept the previous stores, if it failed.
    pub fn reload_failure(&self) -> Option<SecurityConfigError> {
        self.tls.as_ref()?.failure()
    }

    /// Logs that this client could not authenticate, unless it has done so recently.
    pub fn report_failure(&self, address: &str, cause: &str) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(time::now());
            tracing::warn!(address, protocol = self.protocol.name(), cause, "authentication to a node failed");
        }
    }
}

impl fmt::Debug for ClientSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientSecurity").field(&self.protocol).finish()
    }
}
