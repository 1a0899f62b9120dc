//! SASL/SCRAM (RFC 5802, KIP-84). As in Kafka, passwords are used as UTF-8 without normalization, and there is no
//! channel binding.

use super::{SaslFailure, SaslStep, ScramUsers, is_equal};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::security::{SCRAM_ITERATIONS, ScramCredential, ScramMechanism};
use std::num::NonZero;

/// The length of a nonce or a salt. Kafka's tools draw 130 bits, and write them in base 36.
const RANDOM_CHARACTERS: usize = 25;

/// Returns a random nonce or salt.
pub fn random_text() -> String {
    let mut bytes = [0; RANDOM_CHARACTERS];
    runtime::rand::fill(&mut bytes);
    base36(&bytes)
}

fn base36(bytes: &[u8]) -> String {
    bytes.iter().take(RANDOM_CHARACTERS).filter_map(|byte| char::from_digit(u32::from(*byte) % 36, 36)).collect()
}

/// Returns the size in bytes of a salted password.
pub fn key_bytes(mechanism: ScramMechanism) -> usize {
    algorithm(mechanism).digest_algorithm().output_len()
}

/// Derives the salted password that AlterUserScramCredentials carries. This takes milliseconds.
///
/// # Panics
/// If `iterations` is not positive.
pub fn salted_password(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
    let derivation = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = u32::try_from(iterations).ok().and_then(NonZero::new).expect("the iteration count is positive");
    let mut salted = vec![0; key_bytes(mechanism)];
    pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// Returns what a server stores for a salted password.
pub fn credential(mechanism: ScramMechanism, salted_password: &[u8], salt: &[u8], iterations: i32) -> ScramCredential {
    ScramCredential {
        salt: salt.to_vec(),
        stored_key: hash(mechanism, &sign(mechanism, salted_password, b"Client Key")),
        server_key: sign(mechanism, salted_password, b"Server Key"),
        iterations,
    }
}

fn algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

fn sign(mechanism: ScramMechanism, key: &[u8], message: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithm(mechanism), key), message).as_ref().to_vec()
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithm(mechanism).digest_algorithm(), bytes).as_ref().to_vec()
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

/// Returns the value of the attribute at `position` of a message, if it has this name.
fn attribute<'a>(message: &'a str, position: usize, name: &str) -> Option<&'a str> {
    message.split(',').nth(position)?.strip_prefix(name)?.strip_prefix('=')
}

fn unescape(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}

/// The server's state after its first message.
pub(super) struct ScramChallenge {
    mechanism: ScramMechanism,
    user: String,
    nonce: String,
    client_first: String,
    server_first: String,
}

impl ScramChallenge {
    pub(super) fn new(
        mechanism: ScramMechanism,
        token: &str,
        users: &dyn ScramUsers,
        server_nonce: &str,
    ) -> Result<Self, SaslFailure> {
        let ["n" | "y", acting_as, client_first] = token.splitn(3, ',').collect::<Vec<_>>()[..] else {
            return Err(SaslFailure::malformed());
        };
        let (user, nonce) =
            attribute(client_first, 0, "n").zip(attribute(client_first, 1, "r")).ok_or_else(SaslFailure::malformed)?;
        if !acting_as.is_empty() && attribute(acting_as, 0, "a") != Some(user) {
            return Err(SaslFailure::new(Some(user), "the authorization id differs from the user"));
        }
        let user = unescape(user);
        let nonce = format!("{nonce}{server_nonce}");
        let decoy = decoy(mechanism, &user, users);
        let ScramCredential { salt, iterations, .. } = users.credential(&user, mechanism).unwrap_or(&decoy);
        let server_first = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        Ok(Self { mechanism, user, nonce, client_first: client_first.to_owned(), server_first })
    }

    pub(super) fn token(&self) -> Vec<u8> {
        self.server_first.clone().into_bytes()
    }

    /// Checks the proof against the current credential, which may have been deleted since the first message.
    pub(super) fn verify(self, token: &str, users: &dyn ScramUsers) -> Result<SaslStep, SaslFailure> {
        let Self { mechanism, user, nonce, client_first, server_first } = self;
        let (client_final, proof) = token.rsplit_once(",p=").ok_or_else(SaslFailure::malformed)?;
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| SaslFailure::malformed())?;
        // Before version 2.6.1, librdkafka sends its own nonce twice. Kafka allows for that too.
        if !attribute(client_final, 1, "r").is_some_and(|echoed| echoed.ends_with(&nonce)) {
            return Err(SaslFailure::new(Some(&user), "wrong nonce"));
        }
        let decoy = decoy(mechanism, &user, users);
        let known = users.credential(&user, mechanism);
        let ScramCredential { stored_key, server_key, .. } = known.unwrap_or(&decoy);
        let message = format!("{client_first},{server_first},{client_final}");
        let client_key = xor(&proof, &sign(mechanism, stored_key, message.as_bytes()));
        if !is_equal(&hash(mechanism, &client_key), stored_key) || known.is_none() {
            return Err(SaslFailure::new(Some(&user), if known.is_some() { "wrong password" } else { "unknown user" }));
        }
        let token = format!("v={}", BASE64_STANDARD.encode(sign(mechanism, server_key, message.as_bytes())));
        Ok(SaslStep::Complete { token: token.into_bytes(), user, expires_at_ms: None })
    }
}

/// Returns a credential for an unknown user. Its salt is stable, as that of a real user is.
fn decoy(mechanism: ScramMechanism, user: &str, users: &dyn ScramUsers) -> ScramCredential {
    let seed = sign(mechanism, users.decoy_key(), format!("SCRAM salt of {user}").as_bytes());
    let salt = base36(&seed).into_bytes();
    ScramCredential { salt, stored_key: seed.clone(), server_key: seed, iterations: *SCRAM_ITERATIONS.start() }
}

/// Returns the client's first message, without the header `n,,`.
pub(super) fn client_first(user: &str, nonce: &str) -> String {
    format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"))
}

/// Returns the client's last message and the server's expected response. Returns `None` if the server's message is
/// malformed, or if it asks for an iteration count that would weaken the proof or occupy the client.
pub(super) fn client_final(
    mechanism: ScramMechanism,
    password: &str,
    client_first: &str,
    server_first: &str,
) -> Option<(String, String)> {
    let own_nonce = attribute(client_first, 1, "r")?;
    let nonce = attribute(server_first, 0, "r").filter(|nonce| nonce.starts_with(own_nonce))?;
    let salt = BASE64_STANDARD.decode(attribute(server_first, 1, "s")?).ok()?;
    let iterations = attribute(server_first, 2, "i")?.parse().ok().filter(|count| SCRAM_ITERATIONS.contains(count))?;
    // The peer chooses what this costs. A server derives no key: it stores the result.
    let salted = runtime::task::will_block(|| salted_password(mechanism, password, &salt, iterations));
    let ScramCredential { stored_key, server_key, .. } = credential(mechanism, &salted, &salt, iterations);
    let client_final = format!("c=biws,r={nonce}");
    let message = format!("{client_first},{server_first},{client_final}").into_bytes();
    let proof = xor(&sign(mechanism, &salted, b"Client Key"), &sign(mechanism, &stored_key, &message));
    let expected = format!("v={}", BASE64_STANDARD.encode(sign(mechanism, &server_key, &message)));
    Some((format!("{client_final},p={}", BASE64_STANDARD.encode(proof)), expected))
}
