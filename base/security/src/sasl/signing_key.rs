//! The public keys of a JWKS document (RFC 7517), and the tokens that they have signed.
//!
//! Kafka's library, jose4j, accepts more than the RFC allows, and providers rely on it: numbers with leading zeros or
//! without them, padding, and either alphabet of Base64.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde_json::{Value, json};

const ES512: &str = "ES512";
/// The first byte of a point that has both its coordinates (SEC 1, section 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

pub(super) struct SigningKey {
    id: Option<String>,
    material: KeyMaterial,
}

enum KeyMaterial {
    Supported(DecodingKey),
    /// A point of the curve P-521, for which `jsonwebtoken` has no algorithm.
    P521(Vec<u8>),
}

impl SigningKey {
    /// Returns `None` for a key that is not for signatures or of an unknown type, and for a symmetric one, which would
    /// let its readers issue tokens.
    pub(super) fn from_jwk(jwk: &Value) -> Option<Self> {
        let number = |name: &str, bytes_min: usize| {
            let bytes: Vec<u8> = decode(jwk[name].as_str()?)?.into_iter().skip_while(|byte| *byte == 0).collect();
            Some([vec![0; bytes_min.saturating_sub(bytes.len())], bytes].concat())
        };
        let text = |name, bytes_min| number(name, bytes_min).map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        let supported = |strict: Value| {
            DecodingKey::from_jwk(&serde_json::from_value(strict).ok()?).ok().map(KeyMaterial::Supported)
        };
        let on_curve =
            |bytes| supported(json!({"kty": "EC", "crv": jwk["crv"], "x": text("x", bytes)?, "y": text("y", bytes)?}));

        let material = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => supported(json!({"kty": "RSA", "n": text("n", 0)?, "e": text("e", 0)?}))?,
            ("EC", Some("P-256")) => on_curve(32)?,
            ("EC", Some("P-384")) => on_curve(48)?,
            ("EC", Some("P-521")) => {
                KeyMaterial::P521([vec![UNCOMPRESSED_POINT], number("x", 66)?, number("y", 66)?].concat())
            }
            ("OKP", Some("Ed25519")) => supported(json!({"kty": "OKP", "crv": "Ed25519", "x": text("x", 32)?}))?,
            _ => return None,
        };
        (jwk["use"] != "enc").then(|| Self { id: jwk["kid"].as_str().map(str::to_owned), material })
    }

    /// Returns whether a token with this header can be from this key.
    pub(super) fn fits(&self, header: &Value) -> bool {
        let has_algorithm = match &self.material {
            KeyMaterial::Supported(key) => algorithm(header).is_some_and(|it| it.family() == key.family()),
            KeyMaterial::P521(_) => header["alg"] == ES512,
        };
        has_algorithm && header["kid"].as_str().is_none_or(|id| self.id.as_deref() == Some(id))
    }

    /// Returns the claims of a token that [fits](Self::fits), if its signature is right and they pass `validation`.
    pub(super) fn verify(&self, token: &str, header: &Value, mut validation: Validation) -> Result<Value, String> {
        let verified = match &self.material {
            KeyMaterial::Supported(key) => {
                validation.algorithms = Vec::from_iter(algorithm(header));
                jsonwebtoken::decode(token, key, &validation).map(|verified| verified.claims)
            }
            KeyMaterial::P521(point) => validate(&signed_claims(token, point).ok_or("InvalidSignature")?, validation),
        };
        verified.map_err(|error| error.to_string())
    }
}

/// Returns the header of a token, which nothing has verified yet.
pub(super) fn header(token: &str) -> Result<Value, String> {
    let header = token.split_once('.').and_then(|(header, _)| serde_json::from_slice::<Value>(&decode(header)?).ok());
    match header.filter(Value::is_object) {
        Some(header) if header.get("crit").is_some() => Err("its header requires an extension".into()),
        Some(header) => Ok(header),
        None => Err("it is no JSON Web Token".into()),
    }
}

fn algorithm(header: &Value) -> Option<Algorithm> {
    header["alg"].as_str()?.parse().ok()
}

fn signed_claims(token: &str, point: &[u8]) -> Option<Value> {
    let (message, signature) = token.rsplit_once('.')?;
    UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point).verify(message.as_bytes(), &decode(signature)?).ok()?;
    serde_json::from_slice(&decode(message.split_once('.')?.1)?).ok()
}

/// `jsonwebtoken` validates claims only together with a signature that it knows. So that the same rules hold for all
/// algorithms, verified claims get such a signature, which protects nothing and never leaves this function.
fn validate(claims: &Value, mut validation: Validation) -> jsonwebtoken::errors::Result<Value> {
    const SECRET: &[u8] = &[0; 32];
    let token = jsonwebtoken::encode(&Header::new(Algorithm::HS256), claims, &EncodingKey::from_secret(SECRET)?)?;
    validation.algorithms = vec![Algorithm::HS256];
    Ok(jsonwebtoken::decode(token, &DecodingKey::from_secret(SECRET)?, &validation)?.claims)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
    };
    use base64::prelude::BASE64_STANDARD;

    #[test]
    fn key_as_java_writes_it_verifies_only_its_own_current_tokens() {
        for (name, curve, algorithm) in
            [("ES256", "P-256", &ECDSA_P256_SHA256_FIXED_SIGNING), (ES512, "P-521", &ECDSA_P521_SHA512_FIXED_SIGNING)]
        {
            let [own, other] = [(); 2].map(|()| EcdsaKeyPair::generate(algorithm).unwrap());
            let point = &own.public_key().as_ref()[1..];
            let (x, y) = point.split_at(point.len() / 2);
            let [x, y] = [x, y].map(|number| BASE64_STANDARD.encode([&[0], number].concat()));
            let key = SigningKey::from_jwk(&json!({"kty": "EC", "alg": name, "crv": curve, "x": x, "y": y})).unwrap();
            let verify = |signer: &EcdsaKeyPair, expiry: i64| {
                let parts = [json!({"alg": name, "version": 1}), json!({"exp": expiry})];
                let message = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
                let signature = signer.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
                let token = format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
                let header = header(&token).unwrap();
                assert!(key.fits(&header));
                key.verify(&token, &header, Validation::default())
            };
            assert_eq!(verify(&own, 1 << 40), Ok(json!({"exp": 1_i64 << 40})), "{name}");
            assert_eq!(verify(&own, 1), Err("ExpiredSignature".into()), "{name}");
            assert_eq!(verify(&other, 1 << 40), Err("InvalidSignature".into()), "{name}");
        }
    }
}
