//! Pure. The fields of an X.509 certificate that are needed outside path validation.

use rustls::pki_types::ServerName;
use std::net::IpAddr;
use x509_parser::{
    asn1_rs::{Tag, ToDer},
    prelude::{AttributeTypeAndValue, FromDer, GeneralName, X509Certificate, X509Version},
};

/// The attribute types that RFC 2253 abbreviates. Java writes all others as an object id and a hexadecimal value.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// A parsed certificate.
pub(crate) struct CertificateInfo<'a>(X509Certificate<'a>);

impl<'a> CertificateInfo<'a> {
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        X509Certificate::from_der(der).ok().map(|(_, certificate)| Self(certificate))
    }

    /// Returns the subject as `X500Principal.getName` does, which is what ACLs and mapping rules are written for.
    pub(crate) fn subject(&self) -> String {
        let names = self.0.subject().iter().map(|name| name.iter().map(attribute).collect::<Vec<_>>().join("+"));
        let mut names: Vec<String> = names.collect();
        names.reverse();
        names.join(",")
    }

    /// Returns the first and the last second of validity, since the Unix epoch.
    pub(crate) fn validity(&self) -> (i64, i64) {
        (self.0.validity().not_before.timestamp(), self.0.validity().not_after.timestamp())
    }

    /// Returns whether the certificate is valid at a time in seconds since the Unix epoch.
    pub(crate) fn is_valid_at(&self, seconds: i64) -> bool {
        let (from, to) = self.validity();
        (from..=to).contains(&seconds)
    }

    /// Returns whether the certificate has X.509 version 1, which rustls does not accept from a peer.
    pub(crate) fn is_version_1(&self) -> bool {
        self.0.version() == X509Version::V1
    }

    /// Returns whether the certificate may issue others, by the rule of Java's `PKIXValidator` for a trust anchor.
    pub(crate) fn is_authority(&self) -> bool {
        self.0.is_ca() || (self.is_version_1() && self.is_self_issued())
    }

    /// Returns whether the subject is also the issuer, as in a root certificate.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.0.subject().as_raw() == self.0.issuer().as_raw()
    }

    /// Returns the subject alternative names, in a form that serves only for comparison.
    pub(crate) fn alternative_names(&self) -> Vec<String> {
        let extension = self.0.subject_alternative_name().ok().flatten();
        extension.into_iter().flat_map(|extension| &extension.value.general_names).map(ToString::to_string).collect()
    }

    /// Returns a host name or an address for which the certificate is valid.
    pub(crate) fn host(&self) -> Option<String> {
        let extension = self.0.subject_alternative_name().ok().flatten();
        let mut names: Vec<_> = extension.into_iter().flat_map(|extension| &extension.value.general_names).collect();
        // A wildcard as short as `*.local` matches no host.
        names.sort_by_key(|name| matches!(name, GeneralName::DNSName(name) if name.contains('*')));
        let alternative = names.into_iter().find_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.replace('*', "any")),
            GeneralName::IPAddress(bytes) => {
                let ipv4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                ipv4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
            }
            _ => None,
        });
        let common_name = || self.0.subject().iter_common_name().last()?.as_str().ok().map(str::to_owned);
        alternative.or_else(common_name).filter(|host| ServerName::try_from(host.as_str()).is_ok())
    }

    /// Returns the encoded `SubjectPublicKeyInfo`.
    pub(crate) fn public_key(&self) -> &[u8] {
        self.0.public_key().raw
    }

    /// Returns whether the common name is `host` and there is no DNS name, a case that Java accepts (RFC 2818).
    pub(crate) fn has_only_common_name(&self, host: &str) -> bool {
        let Ok(alternatives) = self.0.subject_alternative_name() else { return false };
        let mut alternatives = alternatives.into_iter().flat_map(|extension| &extension.value.general_names);
        let common_name = self.0.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        !alternatives.any(|name| matches!(name, GeneralName::DNSName(_)))
            && common_name.is_some_and(|name| name.eq_ignore_ascii_case(host))
    }
}

fn text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units: Vec<u16> = value.data.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// Formats one attribute as `AVA.toRFC2253String` does.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id).map(|(_, keyword)| *keyword);
    let (Some(keyword), Some(text)) = (keyword, text(attribute)) else {
        let der = attribute.attr_value().to_der_vec().unwrap_or_default();
        return format!(
            "{}=#{}",
            keyword.unwrap_or(&id),
            der.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        );
    };
    let inner = (text.len() - text.trim_start_matches(' ').len())..text.trim_end_matches(' ').len();
    let mut escaped = format!("{keyword}=");
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}
