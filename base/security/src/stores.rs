//! Key stores and trust stores in PEM, PKCS#12 and JKS format.
//!
//! The contents decide the format, not `ssl.keystore.type`: Java also reads a PKCS#12 file whose type is given as JKS.

mod jks;
mod pkcs12;

use crate::settings::{SecurityConfigError, SecuritySettings};
use base64::{Engine, prelude::BASE64_STANDARD};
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
        pem_certificates(&text).and_then(|chain| Ok((chain, pem_key(&text, key_password)?)))
    } else {
        pkcs12::identity(&file, store_password.unwrap_or_default(), key_password)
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
        pem_certificates(&text)
    } else {
        pkcs12::trusted(&file, password.unwrap_or_default())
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

fn as_pem(file: &[u8]) -> Option<String> {
    Some(runtime::text::decode(file)).filter(|text| text.contains("-----BEGIN "))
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
            pkcs12::decrypt_key(&der, password)
                .ok_or_else(|| format!("has a key that ssl.key.password does not decrypt: correct it, or {convert}"))
        }
        _ => Ok(PrivateKeyDer::Pkcs8(decode(contents)?.into())),
    }
}
