//! Pure. Reads Java's JKS format (`sun.security.provider.JavaKeyStore` and `KeyProtector`).
//!
//! The existing crates mishandle passwords outside ASCII, and cannot read a trust store without its password.

use super::{Identity, NO_KEY};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

/// The first bytes of a JKS file of version 2.
pub(super) const MAGIC: &[u8] = &[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
const DIGEST_BYTES: usize = 20;
const KEY_ENTRY: u32 = 1;

/// A protected key with its chain, or a trusted certificate.
struct Entry<'a> {
    key: Option<&'a [u8]>,
    chain: Vec<CertificateDer<'static>>,
}

/// Returns the first key and its chain.
pub(super) fn identity(file: &[u8], store_password: Option<&str>, key_password: &str) -> Result<Identity, String> {
    let mut entries = entries(file, store_password)?.into_iter();
    let (key, chain) = entries.find_map(|entry| Some((entry.key?, entry.chain))).ok_or(NO_KEY)?;
    let key = decrypt(key, key_password).ok_or("has a key that ssl.key.password does not decrypt")?;
    Ok((chain, PrivateKeyDer::Pkcs8(key.into())))
}

/// Returns the first certificate of each entry.
pub(super) fn trusted(file: &[u8], password: Option<&str>) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(entries(file, password)?.into_iter().filter_map(|entry| entry.chain.into_iter().next()).collect())
}

/// As in Java, the checksum is verified only if there is a password.
fn entries<'a>(file: &'a [u8], password: Option<&str>) -> Result<Vec<Entry<'a>>, String> {
    let truncated = || "is a truncated JKS file".to_owned();
    let (body, checksum) = file.split_last_chunk::<DIGEST_BYTES>().ok_or_else(truncated)?;
    if password.is_some_and(|password| sha1(password, &[b"Mighty Aphrodite", body].concat()) != checksum) {
        return Err("has a wrong password, or is a corrupt JKS file".to_owned());
    }
    let rest = &mut body.strip_prefix(MAGIC).ok_or_else(truncated)?;
    let count = number::<4>(rest).ok_or_else(truncated)?;
    (0..count).map(|_| entry(rest).ok_or_else(truncated)).collect()
}

fn entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    let is_key = number::<4>(rest)? == KEY_ENTRY as usize;
    let _alias = field::<2>(rest)?;
    let _created_at = rest.split_off(..8)?;
    let (key, count) = if is_key { (Some(field::<4>(rest)?), number::<4>(rest)?) } else { (None, 1) };
    let certificate = |_| field::<2>(rest).and_then(|_type| field::<4>(rest)).map(|der| der.to_vec().into());
    Some(Entry { key, chain: (0..count).map(certificate).collect::<Option<_>>()? })
}

fn number<const BYTES: usize>(rest: &mut &[u8]) -> Option<usize> {
    Some(rest.split_off(..BYTES)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
}

/// Reads bytes that follow a length of `BYTES` bytes.
fn field<'a, const BYTES: usize>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number::<BYTES>(rest)?;
    rest.split_off(..length)
}

/// The key is combined with a chain of digests that starts at a salt, and is followed by a checksum.
fn decrypt(encrypted_key_info: &[u8], password: &str) -> Option<Vec<u8>> {
    let (_, sequence) = Any::from_der(encrypted_key_info).ok()?;
    let (after_algorithm, _) = Any::from_der(sequence.data).ok()?;
    let (salt, rest) = Any::from_der(after_algorithm).ok()?.1.data.split_first_chunk::<DIGEST_BYTES>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<DIGEST_BYTES>()?;
    let stream = std::iter::successors(Some(sha1(password, salt)), |last| Some(sha1(password, last))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (sha1(password, &key) == checksum).then_some(key)
}

fn sha1(password: &str, data: &[u8]) -> Vec<u8> {
    let input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).chain(data.iter().copied()).collect();
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}
