//! Pure. Reads PKCS#12 files (RFC 7292).
//!
//! A file consists of *safes*. Java can encrypt the safe with the keys under another password than the rest, and
//! `p12_keystore` takes one password for a file. So each safe of such a file is handed to it as a file of its own.

use super::{Identity, NO_KEY};
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag, error::Error};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

const SEQUENCE: u8 = 0x30;
const EXPLICIT: u8 = 0xa0;
const OCTETS: u8 = 0x04;

/// Returns the key with the first alias, and its chain.
pub(super) fn identity(file: &[u8], store_password: &str, key_password: Option<&str>) -> Result<Identity, String> {
    let (archive, is_complete) = open(file, store_password, key_password)?;
    let certificate_of = |key: &PrivateKeyBag| {
        let id: &[u8] = key.local_key_id.as_ref()?.as_ref();
        archive.certs.iter().find(|bag| bag.local_key_id.as_deref() == Some(id))
    };
    let pairs = archive.keys.iter().filter_map(|key| Some((key, certificate_of(key)?)));
    let missing = if is_complete { NO_KEY } else { "has a key that ssl.key.password does not decrypt" };
    let (key, own) = pairs.min_by_key(|(key, _)| &key.friendly_name).ok_or(missing)?;

    let mut chain = vec![own];
    let mut last = own;
    while let Some(issuer) = archive.certs.iter().find(|bag| bag.cert.subject() == last.cert.issuer())
        && !chain.iter().any(|known| known.cert.subject() == issuer.cert.subject())
    {
        chain.push(issuer);
        last = issuer;
    }
    Ok((chain.into_iter().map(certificate).collect(), private_key(key)))
}

/// Returns the trusted certificates. As in Java, a key entry contributes its own certificate, but not its issuers.
pub(super) fn trusted(file: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let (archive, _) = open(file, password, None)?;
    Ok(archive.certs.iter().filter(|bag| bag.trusted || bag.local_key_id.is_some()).map(certificate).collect())
}

/// Decrypts an `EncryptedPrivateKeyInfo`. The reader of PKCS#12 also knows PBE-SHA1-3DES, which Kafka users have because
/// older Java versions read nothing else.
pub(super) fn decrypt_key(encrypted_key: &[u8], password: &str) -> Option<PrivateKeyDer<'static>> {
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let bag = der(SEQUENCE, &[SHROUDED_KEY_BAG, &der(EXPLICIT, &[encrypted_key])]);
    open_safe(&list_as_data(&bag), password)?.keys.first().map(private_key)
}

/// Returns what the passwords decrypt, and whether that is all.
fn open(file: &[u8], store_password: &str, key_password: Option<&str>) -> Result<(Pkcs12Archive, bool), String> {
    let error = match Pkcs12Archive::from_pkcs12(file, store_password) {
        Ok(archive) => return Ok((archive, true)),
        Err(error) => error,
    };
    // The checksum of the whole file is verified first. If it fails, no part of the file may be used.
    let is_authentic = !matches!(error, Error::MacError(_) | Error::UnsupportedMacAlgorithm);
    let mut archive = Pkcs12Archive::default();
    let mut is_complete = true;
    for safe in safes(file).filter(|_| is_authentic).unwrap_or_default() {
        match open_safe(safe, store_password).or_else(|| open_safe(safe, key_password?)) {
            Some(part) => {
                archive.keys.extend(part.keys);
                archive.certs.extend(part.certs);
            }
            None => is_complete = false,
        }
    }
    if archive.certs.is_empty() {
        return Err(format!("has a wrong password, or is not a PEM, PKCS#12 or JKS file: {error}"));
    }
    Ok((archive, is_complete))
}

/// Returns the encoded `ContentInfo` of each safe.
fn safes(file: &[u8]) -> Option<Vec<&[u8]>> {
    fn contents(element: &[u8]) -> Option<&[u8]> {
        Some(Any::from_der(element).ok()?.1.data)
    }
    fn second_field(element: &[u8]) -> Option<&[u8]> {
        Some(Any::from_der(contents(element)?).ok()?.0)
    }
    let explicit = second_field(second_field(file)?)?;
    let mut list = contents(contents(contents(explicit)?)?)?;
    let mut safes = Vec::new();
    while !list.is_empty() {
        let (rest, _) = Any::from_der(list).ok()?;
        safes.push(&list[..list.len() - rest.len()]);
        list = rest;
    }
    Some(safes)
}

fn open_safe(safe: &[u8], password: &str) -> Option<Pkcs12Archive> {
    const VERSION: &[u8] = b"\x02\x01\x03";
    Pkcs12Archive::from_pkcs12(&der(SEQUENCE, &[VERSION, &list_as_data(safe)]), password).ok()
}

fn list_as_data(element: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    der(SEQUENCE, &[DATA, &der(EXPLICIT, &[&der(OCTETS, &[&der(SEQUENCE, &[element])])])])
}

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length: Vec<u8> = contents.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let long_form = (contents.len() > 0x7f).then_some(0x80 | length.len() as u8);
    [&[tag], long_form.as_slice(), &length, &contents].concat()
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn private_key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())
}
