//! Tests in memory whether two nodes with the same stores could connect, as `SslFactory.SslEngineValidator` does.
//!
//! Open connections outlive a reload. Without this test, a renewed certificate that nodes reject would go unnoticed
//! until the next network failure, and then split the whole cluster.

use super::{ClientAuth, client_config, distrusted, server_config, try_handshake};
use crate::{
    certificate::CertificateInfo,
    listener::MAPPING_RULES,
    principal_mapping::PrincipalMapping,
    settings::{SecurityConfigError, SecuritySettings},
    stores::{self, KEYSTORE},
};
use protocol::security::SecurityProtocol;

/// The result of a handshake under any name of the certificate, and then of one under each name of the listener.
#[derive(Default)]
pub(super) struct SelfTest(Vec<Result<(), SecurityConfigError>>);

impl SelfTest {
    /// Tests the stores of one listener's `settings`. Blocks.
    pub(super) fn run(settings: &SecuritySettings, protocol: SecurityProtocol) -> Self {
        Self::handshakes(settings, protocol).unwrap_or_else(|error| Self(vec![Err(error)]))
    }

    fn handshakes(settings: &SecuritySettings, protocol: SecurityProtocol) -> Result<Self, SecurityConfigError> {
        let server = server_config(settings, ClientAuth::of(settings, protocol)?)?;
        let client = client_config(settings)?;
        let mut results = vec![server.accept(&client)];
        for host in own_hosts(settings) {
            results.push(try_handshake(server.config.clone(), client.clone(), host).map(drop));
        }
        Ok(Self(results.into_iter().map(|result| result.map_err(|error| distrusted(settings, error))).collect()))
    }

    /// Refuses stores that fail a handshake which these have passed. Other failures do not count: brokers and dedicated
    /// controllers may have certificates that only the other role accepts.
    pub(super) fn check_replacement(&self, new: &Self) -> Result<(), SecurityConfigError> {
        for (old, new) in self.0.iter().zip(&new.0) {
            if let (Ok(()), Err(error)) = (old, new) {
                return Err(error.clone());
            }
        }
        Ok(())
    }
}

/// Who a node is to the others, by its certificate. Their `super.users` and ACLs depend on it.
pub(super) struct NodePrincipal {
    subject: String,
    /// The result of `ssl.principal.mapping.rules`; `None` if no rule matches.
    name: Option<String>,
}

impl NodePrincipal {
    /// Returns `None` unless nodes authenticate with the certificate of this listener's `settings`. Blocks.
    pub(super) fn of(settings: &SecuritySettings, protocol: SecurityProtocol) -> Option<Self> {
        let asks_for_certificate = ClientAuth::of(settings, protocol).ok()? != ClientAuth::None;
        // A broker need not have the `ssl.client.auth` of the controllers that it connects to.
        let has_authorizer = settings.get("authorizer.class.name").is_some();
        if protocol.uses_sasl() || !(asks_for_certificate || has_authorizer) {
            return None;
        }
        let (chain, _) = stores::identity(settings).ok()??;
        let certificate = chain.first()?;
        let subject = CertificateInfo::parse(certificate)?.subject();
        let mapping = PrincipalMapping::parse(settings.get(MAPPING_RULES).unwrap_or("DEFAULT")).ok()?;
        let name = mapping.apply(&subject);
        Some(Self { subject, name })
    }

    /// Refuses another principal, unless `ssl.allow.dn.changes` is set (KIP-978).
    pub(super) fn check_replacement(&self, new: &Self, settings: &SecuritySettings) -> Result<(), SecurityConfigError> {
        if self.name == new.name || settings.is_true("ssl.allow.dn.changes") {
            return Ok(());
        }
        let reason = format!(
            "has a certificate for {} instead of {}: authorize it on all nodes, and set ssl.allow.dn.changes",
            new.subject, self.subject
        );
        Err(settings.error(KEYSTORE, reason))
    }
}

/// Returns the hosts under which the configuration tells other nodes to find this listener.
fn own_hosts(settings: &SecuritySettings) -> Vec<&str> {
    let is_own = |name: &str| settings.listener().is_some_and(|own| own.eq_ignore_ascii_case(name));
    let address_in = |key| {
        let mut listeners = settings.list(key).into_iter().filter_map(|entry| entry.split_once("://"));
        listeners.find(|(name, _)| is_own(name)).map(|(_, address)| address)
    };
    let mut addresses = Vec::from_iter(address_in("advertised.listeners").or_else(|| address_in("listeners")));
    if settings.list("controller.listener.names").into_iter().any(is_own) {
        let voters = settings.list("controller.quorum.voters").into_iter().filter_map(|voter| voter.split_once('@'));
        let own = voters.filter(|(id, _)| Some(*id) == settings.get("node.id"));
        addresses.extend(own.map(|(_, address)| address));
    }
    let hosts = addresses.into_iter().filter_map(|address| address.rsplit_once(':'));
    hosts.map(|(host, _)| host.trim_matches(['[', ']'])).collect()
}
