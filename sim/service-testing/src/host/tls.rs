//! The TLS of a service. It ends in the host, with a certificate authority that exists for one run.

use super::LOOPBACK;
use crate::obstacle::Obstacle;
use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::security::SecurityProtocol;
use runtime::net::Stream;
use security::{ListenerPeers, ListenerSecurity, SecuritySettings, test_authority::TestAuthority};
use std::io;

pub struct ServiceTls {
    listener: ListenerSecurity,
    /// The authority's certificate, in PEM format.
    pub authority: String,
}

impl ServiceTls {
    pub fn new() -> io::Result<Self> {
        let authority = TestAuthority::new("gregor sim");
        let issued = authority.issue("localhost", &["localhost", LOOPBACK, "::1"]).expect("the hosts are valid");
        let keys = [("ssl.keystore.key", issued.key), ("ssl.keystore.certificate.chain", issued.certificate)];
        let listener = ListenerSecurity::load(
            &SecuritySettings::new(keys),
            "SERVICE",
            SecurityProtocol::Ssl,
            ListenerPeers::Clients,
        );
        Ok(Self { listener: listener.map_err(io::Error::other)?, authority: authority.certificate() })
    }

    /// Completes the handshake.
    pub async fn accept(&self, stream: Stream) -> Result<Stream, Obstacle> {
        self.listener.encrypt(stream).await.map(|(stream, _)| stream).map_err(|error| match error.to_string() {
            // A Kafka request starts with a zero byte, which is no type of a TLS record.
            text if text.contains("InvalidContentType") => Obstacle::TlsNotUsed,
            text if error.kind() == io::ErrorKind::InvalidData => Obstacle::TlsFailed(text),
            _ => Obstacle::TlsAbandoned,
        })
    }
}

/// Returns a trust store with one certificate for the JVM, whose default store cannot be a PEM file. It has the format
/// of `JavaKeyStore.engineStore` without the closing digest, which Java reads only if it is given a password.
pub fn java_trust_store(pem: &str) -> Vec<u8> {
    const MAGIC_VERSION_COUNT_AND_TAG: [u32; 4] = [0xfeed_feed, 2, 1, 2];
    let encoded: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let der = BASE64_STANDARD.decode(encoded).expect("the authority writes valid PEM");
    let header = MAGIC_VERSION_COUNT_AND_TAG.map(u32::to_be_bytes).concat();
    let date = [0; 8];
    [&header[..], b"\0\x06gregor", &date, b"\0\x05X.509", &(der.len() as u32).to_be_bytes(), &der].concat()
}
