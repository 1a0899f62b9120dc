//! A certificate authority for tests and local clusters. Its key exists only in memory.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair, date_time_ymd,
};
use std::time::Duration;

/// Certificates are valid from an hour ago, which allows for clock skew, for this long.
const VALIDITY: Duration = Duration::from_secs(825 * 24 * 3_600);

/// Issues certificates with ECDSA P-256 keys.
pub struct TestAuthority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its private key, both in PEM format.
pub struct IssuedCertificate {
    /// One block `CERTIFICATE`.
    pub certificate: String,
    /// One block `PRIVATE KEY`, not encrypted.
    pub key: String,
}

impl IssuedCertificate {
    /// Returns the contents of a key store of type PEM.
    pub fn key_store(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }
}

impl TestAuthority {
    /// Creates an authority with a new key and the subject `CN=name`.
    pub fn new(name: &str) -> Self {
        let mut params = params(name, &[]).expect("there is no host to reject");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign, rcgen::KeyUsagePurpose::CrlSign];
        Self(CertifiedIssuer::self_signed(params, new_key()).expect("the parameters are valid"))
    }

    /// Returns the authority's certificate in PEM format: the contents of a trust store.
    pub fn certificate(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate with the subject `CN=name`, for a client and for a server on `hosts`. Returns `None` if a
    /// host is neither an IP address nor an ASCII name.
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Option<IssuedCertificate> {
        let mut params = params(name, hosts)?;
        let key = new_key();
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.0).expect("the parameters are valid");
        Some(IssuedCertificate { certificate: certificate.pem(), key: key.serialize_pem() })
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("the provider supports ECDSA P-256")
}

fn params(name: &str, hosts: &[&str]) -> Option<CertificateParams> {
    let mut params = CertificateParams::new(hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>()).ok()?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = date_time_ymd(1970, 1, 1) + Duration::from_millis(runtime::time::wall_now().unsigned_abs());
    params.not_before = now - Duration::from_secs(3_600);
    params.not_after = now + VALIDITY;
    Some(params)
}
