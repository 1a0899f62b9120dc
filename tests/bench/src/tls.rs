//! The self-signed certificate of a cluster's TLS listeners. All targets negotiate TLS 1.3 with AES-256-GCM, as they do
//! with Kafka's Java client.

use crate::target::output_of;
use anyhow::{Context, Result};
use rustls::{
    ClientConfig, RootCertStore,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, pem::PemObject},
};
use std::{fs, path::Path, process::Command, sync::Arc};

const OPENSSL_ARGUMENTS: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - \
    -subj /CN=gregor-bench -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";

/// What the nodes and their clients need for TLS.
pub struct TlsSetup {
    /// Lines of a node's properties.
    pub properties: String,
    pub client: Arc<ClientConfig>,
}

impl TlsSetup {
    /// Writes a new key and its certificate to a directory.
    pub fn create(directory: &Path) -> Result<Self> {
        let pem = output_of(Command::new("openssl").args(OPENSSL_ARGUMENTS.split_whitespace()))?;
        let certificate_start = pem.find("-----BEGIN CERTIFICATE").context("openssl printed no certificate")?;
        let keystore = directory.join("keystore.pem");
        let truststore = directory.join("truststore.pem");
        fs::write(&keystore, &pem)?;
        fs::write(&truststore, &pem[certificate_start..])?;
        let properties = format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.truststore.type=PEM\nssl.truststore.location={}",
            keystore.display(),
            truststore.display()
        );

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(pem.as_bytes())?)?;
        let cipher_suites = vec![ring::cipher_suite::TLS13_AES_256_GCM_SHA384];
        #[expect(deprecated, reason = "no key exchange is measured, and the other provider takes minutes to build")]
        let provider = CryptoProvider { cipher_suites, ..ring::default_provider() };
        let client = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { properties, client: client.into() })
    }
}
