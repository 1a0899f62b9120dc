//! The SASL logins of a secured scenario's clients.

use crate::access::{PASSWORD, SCRAM_TENANT};
use client::{ConnectionOptions, cluster::ClusterOptions};
use security::{ClientSecurity, SecuritySettings};

/// Returns the options with which one of the users in [`crate::access`] connects to a secured cluster.
pub fn login(user: &str) -> ConnectionOptions {
    let jaas = format!("LoginModule required username=\"{user}\" password=\"{PASSWORD}\";");
    let settings = SecuritySettings::new([
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.mechanism", if user == SCRAM_TENANT { "SCRAM-SHA-256" } else { "PLAIN" }),
        ("sasl.jaas.config", &jaas),
    ]);
    let security = ClientSecurity::for_client(&settings).expect("the settings are complete");
    ConnectionOptions { security, ..ConnectionOptions::default() }
}

/// Returns the default options of a client. It logs in if there is a `user`.
pub(super) fn options(bootstrap: Vec<String>, user: Option<&str>) -> ClusterOptions {
    ClusterOptions { connection: user.map(login).unwrap_or_default(), ..ClusterOptions::new(bootstrap) }
}
