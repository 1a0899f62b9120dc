//! TLS and SASL for both ends of a connection, configured with Kafka's `ssl.*` and `sasl.*` keys.
//!
//! This crate opens no Kafka connection: `client` and `socket-server` run the exchanges. Loading a configuration and
//! refreshing it read files and URLs, and block. A simulated node has neither TLS nor OAUTHBEARER, so it does neither.

mod certificate;
mod client;
pub mod cluster_secret;
mod files;
mod jaas;
mod listener;
mod principal_mapping;
mod remote;
pub mod sasl;
mod settings;
mod stores;
pub mod test_authority;
mod tls;

pub use client::ClientSecurity;
pub use files::{read_file, read_secret};
pub use listener::{ListenerPeers, ListenerSecurity};
pub use remote::https_config;
pub use settings::{JAAS_FILE, SecurityConfigError, SecuritySettings};

/// Returns the name of the cryptographic provider, for `gregor --version`.
pub fn provider_name() -> &'static str {
    if aws_lc_rs::try_fips_mode().is_ok() { "AWS-LC FIPS" } else { "AWS-LC" }
}
