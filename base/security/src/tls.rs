//! TLS configurations for listeners and clients, which are replaced when their files or settings change.
//!
//! Only TLS 1.2 and 1.3 with forward secrecy and authenticated encryption exist. A connection keeps the configuration
//! that it started with.

mod self_test;
mod verification;

use crate::{
    certificate::CertificateInfo,
    settings::{SecurityConfigError, SecuritySettings},
    stores::{self, KEYSTORE, TRUSTSTORE},
};
use aws_lc_rs::digest::{Context, SHA256};
use protocol::security::{RELOADABLE_KEYS, SecurityProtocol};
use runtime::sync::{Lock, LockRank};
use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection, SupportedProtocolVersion,
    crypto::{CryptoProvider, aws_lc_rs::default_provider},
    pki_types::{CertificateDer, ServerName},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use self_test::{NodePrincipal, SelfTest};
use std::{ops::RangeInclusive, sync::Arc};
use verification::{ClientVerifier, ServerVerifier};

const CLIENT_AUTH: &str = "ssl.client.auth";
const PROTOCOLS: &str = "ssl.enabled.protocols";
const CIPHERS: &str = "ssl.cipher.suites";

/// Whether a listener asks for client certificates (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientAuth {
    None,
    Requested,
    Required,
}

impl ClientAuth {
    /// Returns the value for a listener with this protocol.
    pub(crate) fn of(settings: &SecuritySettings, protocol: SecurityProtocol) -> Result<Self, SecurityConfigError> {
        // A SASL listener ignores the general value, which has always been meant for the SSL listeners (KIP-684).
        let text = if protocol.uses_sasl() { settings.get_prefixed(CLIENT_AUTH) } else { settings.get(CLIENT_AUTH) };
        match text.unwrap_or("none").to_lowercase().as_str() {
            "none" => Ok(Self::None),
            "requested" => Ok(Self::Requested),
            "required" => Ok(Self::Required),
            _ => Err(settings.error(CLIENT_AUTH, "must be none, requested or required")),
        }
    }
}

/// Returns the error for stores with which a handshake between two nodes fails.
pub(crate) fn distrusted(settings: &SecuritySettings, error: String) -> SecurityConfigError {
    settings.error(KEYSTORE, format!("and the trust store do not let nodes connect: {error}"))
}

/// The current value that was loaded from key and trust stores.
pub(crate) struct Reloadable<T> {
    /// The value, and the error of the last attempt to replace it.
    state: Lock<(Loaded<T>, Option<SecurityConfigError>)>,
    /// The listener's protocol, if nodes use the stores to connect to each other.
    between_nodes: Option<SecurityProtocol>,
}

struct Loaded<T> {
    value: T,
    fingerprint: Vec<u8>,
    validity: Validity,
    self_test: SelfTest,
    principal: Option<NodePrincipal>,
}

impl<T> Loaded<T> {
    fn new(
        settings: &SecuritySettings,
        between_nodes: Option<SecurityProtocol>,
        load: impl FnOnce() -> Result<T, SecurityConfigError>,
    ) -> Result<Self, SecurityConfigError> {
        // The fingerprint comes first, so that a file that changes during the load is loaded again.
        Ok(Self {
            fingerprint: fingerprint(settings),
            value: load()?,
            validity: Validity::of(settings)?,
            self_test: between_nodes.map(|protocol| SelfTest::run(settings, protocol)).unwrap_or_default(),
            principal: between_nodes.and_then(|protocol| NodePrincipal::of(settings, protocol)),
        })
    }

    fn check_replacement(&self, new: &Self, settings: &SecuritySettings) -> Result<(), SecurityConfigError> {
        self.validity.check_replacement(&new.validity, settings)?;
        // A certificate that has expired since its test is not worth keeping.
        if self.validity.own.contains(&(runtime::time::wall_now() / 1_000)) {
            self.self_test.check_replacement(&new.self_test)?;
            if let (Some(old), Some(new)) = (&self.principal, &new.principal) {
                old.check_replacement(new, settings)?;
            }
        }
        Ok(())
    }
}

impl<T: Clone> Reloadable<T> {
    /// Loads the first value. With `between_nodes`, its replacements must pass the [`SelfTest`] of that protocol.
    pub(crate) fn new(
        settings: &SecuritySettings,
        between_nodes: Option<SecurityProtocol>,
        load: impl FnOnce() -> Result<T, SecurityConfigError>,
    ) -> Result<Self, SecurityConfigError> {
        let loaded = Loaded::new(settings, between_nodes, load)?;
        Ok(Self { state: Lock::new(LockRank::Credentials, (loaded, None)), between_nodes })
    }

    pub(crate) fn get(&self) -> T {
        self.state.lock().0.value.clone()
    }

    /// Returns whether the stores of `settings` are those of the current value.
    pub(crate) fn is_loaded_from(&self, settings: &SecuritySettings) -> bool {
        let fingerprint = fingerprint(settings);
        self.state.lock().0.fingerprint == fingerprint
    }

    /// Returns why the last [`Self::reload`] kept the previous value, if it failed.
    pub(crate) fn failure(&self) -> Option<SecurityConfigError> {
        self.state.lock().1.clone()
    }

    /// Applies [`Validity::check_replacement`] to the key store of `settings`.
    pub(crate) fn check_replacement(&self, settings: &SecuritySettings) -> Result<(), SecurityConfigError> {
        let new = Validity::of(settings)?;
        self.state.lock().0.validity.check_replacement(&new, settings)
    }

    /// Replaces the value if the stores have changed, and returns whether it did. After an error the value stays. An
    /// error that repeats the previous one is not returned.
    pub(crate) fn reload(
        &self,
        settings: &SecuritySettings,
        load: impl FnOnce() -> Result<T, SecurityConfigError>,
    ) -> Result<bool, SecurityConfigError> {
        if self.is_loaded_from(settings) {
            self.state.lock().1 = None;
            return Ok(false);
        }
        let mut loaded = Loaded::new(settings, self.between_nodes, load);
        // The value and its checks must be of the same contents.
        if loaded.as_ref().is_ok_and(|new| new.fingerprint != fingerprint(settings)) {
            loaded = Err(settings.error(KEYSTORE, "or the trust store changed while the node read it"));
        }
        let mut state = self.state.lock();
        match loaded.and_then(|new| state.0.check_replacement(&new, settings).map(|()| new)) {
            Ok(new) => *state = (new, None),
            Err(error) if state.1.replace(error.clone()).as_ref() == Some(&error) => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}

/// A listener's loaded configuration.
#[derive(Clone, Debug)]
pub(crate) struct ServerTls {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) certificate: CertificateDer<'static>,
    /// When the first certificate of the chain expires, in seconds since the Unix epoch.
    pub(crate) expires_at: i64,
}

impl ServerTls {
    /// Checks that a client and this listener trust each other. The client uses a name that the certificate has.
    pub(crate) fn accept(&self, client: &Arc<ClientConfig>) -> Result<(), String> {
        let host = CertificateInfo::parse(&self.certificate).and_then(|info| info.host());
        try_handshake(self.config.clone(), client.clone(), host.as_deref().unwrap_or("localhost")).map(drop)
    }
}

/// When the certificates of a key store are valid, in seconds since the Unix epoch.
struct Validity {
    own: RangeInclusive<i64>,
    /// The period that the whole chain has in common. A root does not count, because peers use their own copy.
    chain: RangeInclusive<i64>,
}

impl Validity {
    fn of(settings: &SecuritySettings) -> Result<Self, SecurityConfigError> {
        let chain = stores::identity(settings)?.map(|(chain, _)| chain).unwrap_or_default();
        let mut certificates = chain.iter().filter_map(|der| CertificateInfo::parse(der));
        let own = certificates.next().map_or((i64::MIN, i64::MAX), |info| info.validity());
        let issuers = certificates.filter(|info| !info.is_self_issued()).map(|info| info.validity());
        let common = issuers.fold(own, |common, (from, to)| (from.max(common.0), to.min(common.1)));
        Ok(Self { own: own.0..=own.1, chain: common.0..=common.1 })
    }

    /// Refuses to replace a valid certificate or chain by one that no peer would accept now. The two are compared
    /// separately, because a chain may work with an expired certificate that peers do not need. What has expired
    /// already is no reason to refuse, or it would hold up a new trust store.
    fn check_replacement(&self, new: &Self, settings: &SecuritySettings) -> Result<(), SecurityConfigError> {
        let now = runtime::time::wall_now() / 1_000;
        let periods = [(&self.own, &new.own), (&self.chain, &new.chain)];
        match periods.iter().any(|(old, new)| old.contains(&now) && !new.contains(&now)) {
            true => Err(settings.error(KEYSTORE, "has a certificate that has expired or is not valid yet")),
            false => Ok(()),
        }
    }
}

/// Runs a handshake in memory, and returns the server's side.
fn try_handshake(server: Arc<ServerConfig>, client: Arc<ClientConfig>, host: &str) -> Result<Connection, String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let run = || -> Result<Connection, Box<dyn std::error::Error>> {
        let mut sides: [Connection; 2] =
            [ClientConnection::new(client, name)?.into(), ServerConnection::new(server)?.into()];
        // No handshake has more flights, even with a retried hello.
        for _ in 0..6 {
            let mut bytes = Vec::new();
            while sides[0].wants_write() {
                sides[0].write_tls(&mut bytes)?;
            }
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                sides[1].read_tls(&mut rest)?;
                sides[1].process_new_packets()?;
            }
            sides.reverse();
        }
        let [_, server] = sides;
        Ok(server)
    };
    run().map_err(|error| error.to_string())
}

/// Hashes contents instead of timestamps, which do not change when a container runtime swaps a symbolic link.
fn fingerprint(settings: &SecuritySettings) -> Vec<u8> {
    let mut context = Context::new(&SHA256);
    let files = [KEYSTORE, TRUSTSTORE].map(|key| settings.file(key).ok().flatten().unwrap_or_default());
    let values = RELOADABLE_KEYS.iter().map(|key| settings.get(key).unwrap_or_default().as_bytes());
    for part in values.chain(files.iter().map(Vec::as_slice)) {
        context.update(&part.len().to_be_bytes());
        context.update(part);
    }
    context.finish().as_ref().to_vec()
}

/// Returns a listener's configuration.
pub(crate) fn server_config(
    settings: &SecuritySettings,
    client_auth: ClientAuth,
) -> Result<ServerTls, SecurityConfigError> {
    let provider = provider(settings);
    let key = certified_key(settings, &provider)?;
    let key =
        key.ok_or_else(|| settings.error(KEYSTORE, "is missing: a TLS listener needs a key and a certificate"))?;
    let ends = key.cert.iter().filter_map(|der| CertificateInfo::parse(der)).map(|info| info.validity().1);
    let expires_at = ends.min().unwrap_or_default();
    let builder = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions(settings)?);
    let builder = builder.map_err(|_| no_cipher(settings))?;
    let builder = if client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        // Java would trust every public certificate authority instead, and with it anyone who has a domain.
        let missing =
            || settings.error(TRUSTSTORE, "is missing: ssl.client.auth needs the issuers of client certificates");
        let verifier = ClientVerifier::new(stores::trusted(settings)?.ok_or_else(missing)?, client_auth, provider);
        builder.with_client_cert_verifier(Arc::new(verifier.map_err(|reason| settings.error(TRUSTSTORE, reason))?))
    };
    let certificate = key.cert[0].clone();
    let config = Arc::new(builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key))));
    Ok(ServerTls { config, certificate, expires_at })
}

/// Returns a client's configuration. Without a trust store, it trusts the operating system's certificates.
pub(crate) fn client_config(settings: &SecuritySettings) -> Result<Arc<ClientConfig>, SecurityConfigError> {
    let provider = provider(settings);
    let trusted = stores::trusted(settings)?.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
    let checks_name = settings.raw("ssl.endpoint.identification.algorithm") != Some("");
    let verifier = ServerVerifier::new(trusted, checks_name, provider.clone());
    let verifier = verifier.map_err(|reason| settings.error(TRUSTSTORE, reason))?;
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&versions(settings)?);
    let builder =
        builder.map_err(|_| no_cipher(settings))?.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let key = certified_key(settings, &provider)?;
    let own = key.as_ref().and_then(|key| CertificateInfo::parse(&key.cert[0]));
    if settings.listener().is_some() && own.is_some_and(|own| own.is_version_1()) {
        let reason =
            format!("has an X.509 v1 certificate, which other nodes reject: {}", verification::VERSION_1_ADVICE);
        return Err(settings.error(KEYSTORE, reason));
    }
    Ok(Arc::new(match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    }))
}

fn certified_key(
    settings: &SecuritySettings,
    provider: &CryptoProvider,
) -> Result<Option<CertifiedKey>, SecurityConfigError> {
    let Some((chain, key)) = stores::identity(settings)? else { return Ok(None) };
    let invalid = |reason: &str| {
        settings.error(settings.get("ssl.keystore.key").map_or(KEYSTORE, |_| "ssl.keystore.key"), reason)
    };
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| invalid("has an unsupported key: use RSA with 2048 bits or more, ECDSA or Ed25519"))?;
    // The check of rustls would reject a certificate of X.509 version 1, which Java clients accept from a server.
    let own =
        chain.first().and_then(|der| CertificateInfo::parse(der)).ok_or_else(|| invalid("has no valid certificate"))?;
    if key.public_key().is_some_and(|public| *public != *own.public_key()) {
        return Err(invalid("has a key that does not belong to its first certificate"));
    }
    Ok(Some(CertifiedKey::new(chain, key)))
}

fn provider(settings: &SecuritySettings) -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    let wanted = settings.list(CIPHERS);
    provider.cipher_suites.retain(|suite| {
        let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
        wanted.is_empty() || wanted.contains(&name.as_str())
    });
    Arc::new(provider)
}

fn no_cipher(settings: &SecuritySettings) -> SecurityConfigError {
    settings.error(CIPHERS, "has no supported cipher suite: remove it, or add TLS_AES_256_GCM_SHA384")
}

fn versions(settings: &SecuritySettings) -> Result<Vec<&'static SupportedProtocolVersion>, SecurityConfigError> {
    let wanted = settings.list(PROTOCOLS);
    let enabled = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let enabled: Vec<_> =
        enabled.filter(|(name, _)| wanted.is_empty() || wanted.contains(name)).map(|(_, it)| it).collect();
    if enabled.is_empty() {
        Err(settings.error(PROTOCOLS, "has no supported version: write TLSv1.2,TLSv1.3"))
    } else {
        Ok(enabled)
    }
}

#[cfg(test)]
mod tests;
