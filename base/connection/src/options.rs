//! The configuration of a connection.

use protocol::{ids::BrokerId, security::ClusterSecret};
use security::ClientSecurity;
use std::{sync::Arc, time::Duration};

/// The client id, credentials, timeouts and size limits of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    /// The `client.id`, which the peer uses in its logs and for quotas.
    pub client_id: String,
    /// The timeout for connecting, including the ApiVersions exchange. TLS and each step of authentication get this
    /// time again. It starts once the addresses of the host are known.
    pub connect_timeout: Duration,
    /// The default request timeout. If a request has no response for longer, even an abandoned one, the connection is
    /// not reused, because a failed host never closes it (`NetworkClient.handleTimedOutRequests`).
    pub request_timeout: Duration,
    /// The maximum response size in bytes. A larger frame closes the connection.
    pub frame_bytes_max: usize,
    /// TLS and SASL; `None` for `PLAINTEXT`.
    pub security: Option<Arc<ClientSecurity>>,
    /// Present if a broker connects to another broker.
    pub broker: Option<BrokerIdentity>,
    /// Whether to emit a [`super::RequestEvent`] for each request and its outcome, which costs a copy of the request.
    pub is_observed: bool,
}

/// What a broker needs to authenticate to another broker.
#[derive(Clone, Copy, Debug)]
pub struct BrokerIdentity {
    /// The broker that connects.
    pub broker_id: BrokerId,
    /// The broker that it connects to.
    pub receiver: BrokerId,
    /// The key that it proves to know.
    pub secret: ClusterSecret,
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            client_id: "gregor".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            frame_bytes_max: 128 << 20,
            security: None,
            broker: None,
            is_observed: false,
        }
    }
}
