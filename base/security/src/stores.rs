//! Key stores and trust stores in PEM, PKCS#12 and JKS format.
//!
//! The contents decide the format, not `ssl.keystore.type`: Java also reads a PKCS#12 file whose type is given as JKS.

mod jks;

use crate::settings::{SecurityConfigError, SecuritySettings};
use base64::{Engine, prelude::BASE64_STANDARD};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(crate) const KEYSTORE: &str = "ssl.keystore.location";
pub(crate) const TRUSTSTORE: &str = "ssl.truststore.location";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const CERTIFICATES: &str = "ssl.truststore.certificates";

/// A certificate chain, starting with the owner's certificate, and its private key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Returns the key and the chain of the key store, or `None` if there is no key store.
pub(crate) fn identity(settings: &SecuritySettings) -> Result<Option<Identity>, SecurityConfigError> {
    let store_password = settings.get("ssl.keystore.password");
    let key_password = settings.get("ssl.key.password");
    if let Some(key) = inline(settings, KEY, KEYSTORE)? {
        let chain = settings.get(CHAIN).ok_or_else(|| settings.error(CHAIN, format!("is missing: {KEY} needs it")))?;
        let chain = pem_certificates(chain).map_err(|reason| settings.error(CHAIN, reason))?;
        return Ok(Some((chain, pem_key(key, key_password).map_err(|reason| settings.error(KEY, reason))?)));
    }
    let Some(file) = settings.file(KEYSTORE)? else { return Ok(None) };
    let identity = if file.starts_with(jks::MAGIC) {
        jks::identity(&file, store_password, key_password.or(store_password).unwrap_or_default())
    } else if let Some(text) = as_pem(&file) {
        pem_certificates(text).and_then(|chain| Ok((chain, pem_key(text, key_password)?)))
    } else {
        pkcs12(&file, store_password).and_then(|store| {
            let (_, entry) = store.private_key_chain().ok_or(NO_KEY)?;
            let chain = entry.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect();
            Ok((chain, PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into())))
        })
    };
    identity.map(Some).map_err(|reason| settings.error(KEYSTORE, reason))
}

/// Returns the certificates of the trust store, or `None` if there is no trust store.
pub(crate) fn trusted(
    settings: &SecuritySettings,
) -> Result<Option<Vec<CertificateDer<'static>>>, SecurityConfigError> {
    if let Some(text) = inline(settings, CERTIFICATES, TRUSTSTORE)? {
        return pem_certificates(text).map(Some).map_err(|reason| settings.error(CERTIFICATES, reason));
    }
    let Some(file) = settings.file(TRUSTSTORE)? else { return Ok(None) };
    let password = settings.get("ssl.truststore.password");
    let certificates = if file.starts_with(jks::MAGIC) {
        jks::trusted(&file, password)
    } else if let Some(text) = as_pem(&file) {
        pem_certificates(text)
    } else {
        // As in Java, a key entry contributes its own certificate, but not its issuers.
        let certificate = |(_, entry): (&String, &KeyStoreEntry)| match entry {
            KeyStoreEntry::Certificate(certificate) => Some(certificate.as_der().to_vec().into()),
            KeyStoreEntry::PrivateKeyChain(key) => key.certs().first().map(|own| own.as_der().to_vec().into()),
            KeyStoreEntry::Secret(_) => None,
        };
        pkcs12(&file, password).map(|store| store.entries().filter_map(certificate).collect())
    };
    match certificates {
        Ok(none) if none.is_empty() => {
            Err(settings.error(TRUSTSTORE, "has no trusted certificate: use keytool -importcert"))
        }
        Ok(certificates) => Ok(Some(certificates)),
        Err(reason) => Err(settings.error(TRUSTSTORE, reason)),
    }
}

/// Returns the value of `key`, unless the store is in the file that `location` names. Of the two, a listener's own
/// value overrides a general one.
fn inline<'a>(
    settings: &'a SecuritySettings,
    key: &str,
    location: &str,
) -> Result<Option<&'a str>, SecurityConfigError> {
    let rank = |key| (settings.get_prefixed(key).is_some(), settings.get(key).is_some());
    if settings.get(key).is_some() && rank(key) == rank(location) {
        return Err(settings.error(key, format!("and {location} are both set: delete one of them")));
    }
    Ok(settings.get(key).filter(|_| rank(key) > rank(location)))
}

const NO_KEY: &str = "has no private key with a certificate";

fn pkcs12(file: &[u8], password: Option<&str>) -> Result<KeyStore, String> {
    KeyStore::from_pkcs12(file, password.unwrap_or_default(), Pkcs12ImportPolicy::Strict)
        .map_err(|error| format!("has a wrong password, or is not a PEM, PKCS#12 or JKS file: {error}"))
}

fn as_pem(file: &[u8]) -> Option<&str> {
    std::str::from_utf8(file).ok().filter(|text| text.contains("-----BEGIN "))
}

/// Returns the label and the encoded contents of each block. A value from a properties file has no line breaks, so
/// they are not required (`DefaultSslEngineFactory.PemParser`).
fn pem_blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = text.split("-----BEGIN ").skip(1).filter_map(|block| block.split_once("-----"));
    blocks.filter_map(|(label, rest)| Some((label, rest.split_once("-----END ")?.0)))
}

fn decode(contents: &str) -> Result<Vec<u8>, String> {
    let contents: String = contents.replace("\\n", "").split_whitespace().collect();
    BASE64_STANDARD.decode(contents).map_err(|_| "has a PEM block that is not valid Base64".to_owned())
}

fn pem_certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = pem_blocks(text).filter(|(label, _)| *label == "CERTIFICATE");
    let certificates = blocks.map(|(_, contents)| decode(contents).map(Into::into)).collect::<Result<Vec<_>, _>>()?;
    if certificates.is_empty() {
        Err("has no block that starts with BEGIN CERTIFICATE".to_owned())
    } else {
        Ok(certificates)
    }
}

fn pem_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, String> {
    let block = pem_blocks(text).find(|(label, _)| label.ends_with("PRIVATE KEY"));
    let (label, contents) = block.ok_or("has no block that starts with BEGIN PRIVATE KEY")?;
    let convert = "convert it with openssl pkcs8 -topk8 -v2 aes-256-cbc";
    match label {
        _ if contents.contains("Proc-Type:") => Err(format!("has a key in OpenSSL's legacy encryption: {convert}")),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(decode(contents)?.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(decode(contents)?.into())),
        "ENCRYPTED PRIVATE KEY" => {
            let der = decode(contents)?;
            let password = password.ok_or("has an encrypted key: set ssl.key.password")?;
            let key =
                Pkcs12Archive::from_pkcs12(&as_pkcs12(&der), password).ok().and_then(|mut archive| archive.keys.pop());
            let key = key
                .ok_or_else(|| format!("has a key that ssl.key.password does not decrypt: correct it, or {convert}"))?;
            Ok(PrivateKeyDer::Pkcs8(key.key.as_der().to_vec().into()))
        }
        _ => Ok(PrivateKeyDer::Pkcs8(decode(contents)?.into())),
    }
}

/// Wraps an `EncryptedPrivateKeyInfo` in a PKCS#12 file (RFC 7292). Its reader also knows PBE-SHA1-3DES, which Kafka
/// users have because older Java versions read nothing else.
fn as_pkcs12(encrypted_key: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    const VERSION: &[u8] = b"\x02\x01\x03";
    let sequence = 0x30;
    let explicit = 0xa0;
    let octets = 0x04;
    let der = |tag: u8, parts: &[&[u8]]| {
        let contents = parts.concat();
        let length: Vec<u8> = contents.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
        let long_form = (contents.len() > 0x7f).then_some(0x80 | length.len() as u8);
        [&[tag], long_form.as_slice(), &length, &contents].concat()
    };
    let list_as_data =
        |element: Vec<u8>| der(sequence, &[DATA, &der(explicit, &[&der(octets, &[&der(sequence, &[&element])])])]);
    let bag = der(sequence, &[SHROUDED_KEY_BAG, &der(explicit, &[encrypted_key])]);
    der(sequence, &[VERSION, &list_as_data(list_as_data(bag))])
}
