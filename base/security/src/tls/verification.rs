//! Verification of a peer's certificate: the rules of rustls, with three additions that Kafka deployments rely on.
//!
//! A certificate that is itself in the trust store needs no issuer, though only that of an authority can issue others.
//! A server's common name counts if its certificate
//! has no DNS name. An empty `ssl.endpoint.identification.algorithm` turns the check of the name off.

use super::ClientAuth;
use crate::certificate::CertificateInfo;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::{io, sync::Arc};

/// The cure for a certificate of X.509 version 1, which rustls does not verify. Any extension makes it version 3.
pub(super) const VERSION_1_ADVICE: &str = "sign it again with `openssl x509 -req -in NAME.csr -CA ca.crt \
     -CAkey ca.key -days 365 -extfile <(echo subjectAltName=DNS:HOST) -out NAME.crt`";

#[derive(Debug)]
struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Verifies the certificate of a broker or a controller.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    store: TrustStore,
    checks_name: bool,
}

/// Verifies the certificate of a client.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    store: TrustStore,
    /// `None` if the store has no authority.
    issuers: Option<Arc<dyn ClientCertVerifier>>,
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl TrustStore {
    fn new(certificates: Vec<CertificateDer<'static>>, provider: &CryptoProvider) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        // rustls takes every root for an authority. The owner of a trusted certificate could then issue any identity.
        let is_authority =
            |der: &&CertificateDer<'_>| CertificateInfo::parse(der).is_some_and(|info| info.is_authority());
        roots.add_parsable_certificates(certificates.iter().filter(is_authority).cloned());
        if !certificates.iter().any(|der| CertificateInfo::parse(der).is_some()) {
            return Err("must name a file with a valid certificate".to_owned());
        }
        Ok(Self { certificates, roots: Arc::new(roots), algorithms: provider.signature_verification_algorithms })
    }

    /// Returns whether exactly this certificate is in the store, and is valid at `now`.
    fn contains(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        self.certificates.iter().any(|trusted| **trusted == **certificate)
            && CertificateInfo::parse(certificate).is_some_and(|info| info.is_valid_at(now.as_secs() as i64))
    }
}

impl ServerVerifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        checks_name: bool,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        Ok(Self { store: TrustStore::new(trusted, &provider)?, checks_name })
    }
}

impl ClientVerifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        client_auth: ClientAuth,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let store = TrustStore::new(trusted, &provider)?;
        let issuers = WebPkiClientVerifier::builder_with_provider(store.roots.clone(), provider).build().ok();
        // A Java client offers only a certificate whose issuer the server names.
        let mut all = RootCertStore::empty();
        all.add_parsable_certificates(store.certificates.iter().cloned());
        Ok(Self { store, issuers, subjects: all.subjects(), is_required: client_auth == ClientAuth::Required })
    }
}

/// Rejects a certificate of X.509 version 1 with advice, where rustls would only say `UnsupportedCertVersion`.
fn check_version(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    if CertificateInfo::parse(certificate).is_some_and(|info| info.is_version_1()) {
        let reason = io::Error::other(format!("the peer has an X.509 v1 certificate: {VERSION_1_ADVICE}"));
        return Err(Error::Other(OtherError(Arc::new(reason))));
    }
    Ok(())
}

/// Rejects a certificate that was issued as that of an authority, where rustls would only say `CaUsedAsEndEntity`.
/// `openssl req -x509` issues such certificates by default, and Java accepts them.
fn check_end_entity(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    match CertificateInfo::parse(certificate).filter(CertificateInfo::is_authority) {
        None => Ok(()),
        Some(info) if info.is_self_issued() => Err(CertificateError::UnknownIssuer.into()),
        Some(info) => {
            let reason = format!(
                "the certificate of {} has basicConstraints=CA:TRUE: issue it again with `-addext \
                 basicConstraints=CA:FALSE`",
                info.subject()
            );
            Err(Error::Other(OtherError(Arc::new(io::Error::other(reason)))))
        }
    }
}

/// Implements the methods that check a handshake's signature, which are the same in both traits.
macro_rules! signature_checks {
    () => {
        signature_checks!(verify_tls12_signature);
        signature_checks!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.store.algorithms.supported_schemes()
        }
    };
    ($name:ident) => {
        fn $name(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $name(message, certificate, signature, &self.store.algorithms)
        }
    };
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        check_version(certificate)?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        let TrustStore { roots, algorithms, .. } = &self.store;
        if !self.store.contains(certificate, now) {
            check_end_entity(certificate)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms.all)?;
        }
        let info = CertificateInfo::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let is_common_name = matches!(name, ServerName::DnsName(host) if info.has_only_common_name(host.as_ref()));
        if self.checks_name && !is_common_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_checks!();
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_version(certificate)?;
        if self.store.contains(certificate, now) {
            return Ok(ClientCertVerified::assertion());
        }
        check_end_entity(certificate)?;
        self.issuers.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(
            certificate,
            intermediates,
            now,
        )
    }

    signature_checks!();
}
