//! Connections to other brokers: where they go, and how this broker authenticates.

pub(crate) mod channel;

use connection::{BrokerIdentity, ConnectionOptions};
use metadata::image::Image;
use protocol::{ids::BrokerId, internal::is_node_client_id};
use security::ClientSecurity;
use std::sync::Arc;

/// This broker as a client of the inter-broker listeners of the others.
#[derive(Clone, Debug)]
pub struct InterBrokerClient {
    /// This broker's id.
    pub local: BrokerId,
    /// This broker's `inter.broker.listener.name`. Every broker must have a listener of that name.
    pub listener: String,
    /// TLS and SASL; `None` for `PLAINTEXT`.
    pub security: Option<Arc<ClientSecurity>>,
}

impl InterBrokerClient {
    /// Returns the address of `receiver` and the options for connecting to it, or `None` if the image lacks its
    /// inter-broker listener or the cluster secret. `purpose` is the suffix of the client id.
    ///
    /// # Panics
    /// If the receiver would not take the client id for a broker's.
    pub fn route(&self, image: &Image, receiver: BrokerId, purpose: &str) -> Option<(String, ConnectionOptions)> {
        let secret = image.security.cluster_secret?;
        let address = image.broker(receiver)?.listener(&self.listener)?.address();
        let client_id = format!("broker-{}-{purpose}", self.local);
        assert!(is_node_client_id(&client_id), "{client_id} does not select the inter-broker plane");
        let broker = Some(BrokerIdentity { broker_id: self.local, receiver, secret });
        Some((address, ConnectionOptions { client_id, security: self.security.clone(), broker, ..Default::default() }))
    }
}
