//! A schema registry with Confluent's REST API.
//!
//! It is a Kafka client. Its `state` is the result of replaying each `record` of the compacted topic `_schemas`. The
//! `api` is a pure function from that state and a request to a response and new records. The `store` brings the state up
//! to date before it, and commits the records after it. `access` guards every request.

mod access;
mod api;
mod error;
mod http;
mod metadata;
mod record;
mod state;
mod store;

pub use access::{is_authorized, url_of};

use client::ClusterOptions;
use runtime::{http::GracePeriods, net::Listener, sync::Shutdown, task};
use schemas::{Format, Reference};
use std::{net::IpAddr, sync::Arc, time::Duration};
use store::Store;

/// The port of Confluent's registry, which applications expect.
pub const DEFAULT_PORT: u16 = 8081;
/// The environment variable that gives a service the URL of its registry.
pub const URL_VARIABLE: &str = "SCHEMA_REGISTRY_URL";
/// The environment variable that lets a registry serve other hosts without a password, if it is `true`.
pub const NO_PASSWORD_VARIABLE: &str = "GREGOR_SCHEMA_REGISTRY_NO_PASSWORD";
/// The topic with the registry's state. The first change creates it.
pub const TOPIC: &str = "_schemas";
/// The period of a request is longer than the store's timeout, so a burst of clients cuts none short.
const GRACE: GracePeriods = GracePeriods { idle: Duration::from_secs(2), request: Duration::from_secs(30) };

/// The schema registry of one cluster, which may have others too. Cheap to clone.
#[derive(Clone)]
pub struct Registry(Arc<Store>);

impl Registry {
    /// Creates a registry, which sends the cluster nothing before its first request.
    pub fn new(client: ClusterOptions) -> Self {
        Self(Arc::new(Store::in_cluster(client)))
    }

    /// Serves the API in the background until `stop` is requested. With a `password`, it requires basic authentication
    /// as the user `gregor`. Returns the URL, which includes those credentials.
    pub fn serve(&self, listener: Listener, password: Option<&str>, stop: Shutdown) -> String {
        let policy = access::AccessPolicy::new(listener.local_address(), password);
        self.serve_with(listener, policy, stop)
    }

    /// Like [`Self::serve`], for clients that reach the listener at `address`, which is `HOST:PORT`.
    pub fn serve_as(&self, address: String, listener: Listener, password: Option<&str>, stop: Shutdown) -> String {
        let policy = access::AccessPolicy::new(listener.local_address(), password).advertised_as(address);
        self.serve_with(listener, policy, stop)
    }

    fn serve_with(&self, listener: Listener, policy: access::AccessPolicy, stop: Shutdown) -> String {
        let url = policy.url();
        let router = http::router(self.0.clone(), policy);
        task::spawn("schema-registry", runtime::http::serve_with_grace(listener, router, GRACE, stop));
        url
    }
}

/// Returns a random password if the client holds credentials, which the registry would otherwise lend to every user
/// of the host.
pub fn password_for(client: &ClusterOptions) -> Option<String> {
    client.connection.security.is_some().then(random_password)
}

/// Returns a password that nobody can guess.
pub fn random_password() -> String {
    // A cryptographic generator, seeded by the operating system.
    (0..3).map(|_| format!("{:016x}", runtime::rand::next())).collect()
}

/// Returns whether a registry at this address needs a password: other hosts can reach it, and the user has not opted out
/// with [`NO_PASSWORD_VARIABLE`].
pub fn needs_password(address: IpAddr) -> bool {
    !address.is_loopback() && !std::env::var(NO_PASSWORD_VARIABLE).is_ok_and(|value| value == "true")
}

/// Serves a registry without a cluster until `stop` is requested, and returns its URL.
///
/// `on_schema` gets each new id with its schema and all that it refers to, before any response shows that id.
pub fn serve_in_memory(
    listener: Listener,
    stop: Shutdown,
    on_schema: impl Fn(i32, Format, &str, &[Reference]) + Send + Sync + 'static,
) -> String {
    Registry(Arc::new(Store::in_memory(Box::new(on_schema)))).serve(listener, None, stop)
}
