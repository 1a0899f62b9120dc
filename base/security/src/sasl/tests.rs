//! Tests of the SASL mechanisms, from a client's token to the server's verdict.

#![allow(clippy::disallowed_methods, reason = "a JWKS is a file")]

use super::*;
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use jsonwebtoken::{Algorithm, EncodingKey, Header, jwk::Jwk};
use serde_json::{Value, json};

/// The user `user` with the password `pencil` of RFC 7677, or no user.
struct Users(Option<ScramCredential>);

impl ScramUsers for Users {
    fn credential(&self, user: &str, _: ScramMechanism) -> Option<&ScramCredential> {
        self.0.as_ref().filter(|_| user == "user")
    }

    fn decoy_key(&self) -> &[u8] {
        b"key"
    }
}

fn pencil() -> Users {
    let mechanism = ScramMechanism::Sha256;
    let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    Users(Some(scram::credential(mechanism, &scram::salted_password(mechanism, "pencil", &salt, 4_096), &salt, 4_096)))
}

fn mechanism(name: &str, pairs: &[(&str, &str)]) -> Result<ServerMechanism, SecurityConfigError> {
    let settings = SecuritySettings::new(pairs.iter().copied().chain([(MECHANISMS, name)])).for_listener("A");
    Ok(ServerMechanism::load_all(&settings)?.remove(0))
}

/// Returns the user that `token` authenticates, or the reason of the failure.
fn login(mechanism: &ServerMechanism, token: &str) -> Result<String, String> {
    let mut exchange = ServerExchange::default();
    let mut step = mechanism.step(&mut exchange, token.as_bytes(), &Users(None));
    if let Ok(SaslStep::Challenge(_)) = step {
        step = mechanism.step(&mut exchange, b"\x01", &Users(None));
    }
    match step.map_err(|failure| failure.reason)? {
        SaslStep::Complete { user, .. } => Ok(user),
        SaslStep::Challenge(_) => panic!("the exchange has too many steps"),
    }
}

const CLIENT_FIRST: &str = "n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

fn challenge(client_first: &str, server_nonce: &str) -> (ScramChallenge, String) {
    let challenge =
        ScramChallenge::new(ScramMechanism::Sha256, &format!("n,,{client_first}"), &pencil(), server_nonce).unwrap();
    let token = String::from_utf8(challenge.token()).unwrap();
    (challenge, token)
}

#[test]
fn scram_exchange_equals_example_of_rfc_7677() {
    let (server, server_first) = challenge(CLIENT_FIRST, SERVER_NONCE);
    let (client_final, expected) =
        scram::client_final(ScramMechanism::Sha256, "pencil", CLIENT_FIRST, &server_first).unwrap();
    assert!(client_final.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{client_final}");
    assert_eq!(expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    let complete = SaslStep::Complete { token: expected.into_bytes(), user: "user".to_owned(), expires_at_ms: None };
    assert_eq!(server.verify(&client_final, &pencil()), Ok(complete));
}

#[test]
fn scram_rejects_wrong_password_replayed_proof_and_deleted_user() {
    let server_first = challenge(CLIENT_FIRST, SERVER_NONCE).1;
    for (password, server_nonce, users, reason) in [
        ("pen", SERVER_NONCE, pencil(), "wrong password"),
        ("pencil", "other", pencil(), "wrong nonce"),
        ("pencil", SERVER_NONCE, Users(None), "unknown user"),
    ] {
        let (token, _) = scram::client_final(ScramMechanism::Sha256, password, CLIENT_FIRST, &server_first).unwrap();
        assert_eq!(challenge(CLIENT_FIRST, server_nonce).0.verify(&token, &users).unwrap_err().reason, reason);
    }
}

#[test]
fn scram_gives_unknown_user_stable_salt_of_its_own() {
    let server_first = |user: &str| challenge(&format!("n={user},r=a"), "b").1;
    assert_eq!(server_first("eve"), server_first("eve"));
    assert_ne!(server_first("eve"), server_first("mallory"));
}

#[test]
fn scram_client_rejects_weak_challenge_and_wrong_signature() {
    for server_first in ["r=ab,s=YQ==,i=1", "r=ab,s=YQ==,i=2000000000", "r=xb,s=YQ==,i=4096"] {
        assert_eq!(scram::client_final(ScramMechanism::Sha256, "p", "n=u,r=a", server_first), None, "{server_first}");
    }
    assert!(ClientExchange::Expecting("v=a".to_owned()).step(b"").is_err());
}

#[test]
fn plain_accepts_only_configured_password_of_same_user() {
    let plain =
        mechanism(PLAIN, &[("sasl.jaas.config", r#"M required username="c" password="z" user_a="x" user_b="";"#)])
            .unwrap();
    assert_eq!([login(&plain, "\0a\0x"), login(&plain, "a\0a\0x")], [Ok("a".to_owned()), Ok("a".to_owned())]);
    for token in ["\0a\0y", "\0a\0", "\0b\0", "\0c\0z", "b\0a\0x", "\0a\0x\0", "a", ""] {
        assert!(login(&plain, token).is_err(), "{token:?}");
    }
}

#[test]
fn listener_fails_to_load_when_mechanism_is_unsupported_or_incomplete() {
    let key = |name, pairs| mechanism(name, pairs).err().unwrap().key;
    assert_eq!([key("GSSAPI", &[]), key("", &[])], [MECHANISMS; 2]);
    assert_eq!(key(PLAIN, &[]), "listener.name.a.plain.sasl.jaas.config");
    assert_eq!(key(OAUTHBEARER, &[]), "sasl.oauthbearer.jwks.endpoint.url");
    assert_eq!(
        key(OAUTHBEARER, &[("sasl.oauthbearer.jwks.endpoint.url", "file:a")]),
        "sasl.oauthbearer.expected.issuer"
    );
}

#[test]
fn oauth_accepts_only_current_signed_token_of_expected_issuer_and_audience() {
    let [key, next] = [(); 2].map(|()| {
        EncodingKey::from_ec_der(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_der())
    });
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let publish = |key| {
        let usable = Jwk::from_encoding_key(key, Algorithm::ES256).unwrap();
        let keys = json!({"keys": [{"kty": "new"}, {"kty": "oct", "k": "c2VjcmV0"}, usable]});
        std::fs::write(&path, keys.to_string()).unwrap();
    };
    publish(&key);
    let url = format!("file://{}", path.display());
    let pairs = [
        ("sasl.oauthbearer.jwks.endpoint.url", url.as_str()),
        ("sasl.oauthbearer.expected.issuer", "provider"),
        ("sasl.oauthbearer.expected.audience", "other,kafka"),
    ];
    let oauth = mechanism(OAUTHBEARER, &pairs).unwrap();
    let now = runtime::time::wall_now() / 1_000;
    let valid = json!({"sub": "alice", "iss": "provider", "aud": "kafka", "exp": now + 3_600});
    let sign = |claims: &Value, algorithm, key| jsonwebtoken::encode(&Header::new(algorithm), claims, key).unwrap();
    let send = |header: &str, token: &str| login(&oauth, &format!("{header}\x01auth=Bearer {token}\x01\x01"));

    let token = sign(&valid, Algorithm::ES256, &key);
    assert_eq!([send("n,,", &token), send("n,a=alice,", &token)], [Ok("alice".to_owned()), Ok("alice".to_owned())]);
    assert!(send("n,a=admin,", &token).is_err());
    let changes = [("exp", json!(now - 3_600)), ("nbf", json!(now + 3_600)), ("iss", json!("x")), ("aud", json!("x"))];
    for (claim, value) in changes.into_iter().chain(["exp", "iss", "aud", "sub"].map(|claim| (claim, Value::Null))) {
        let mut claims = valid.clone();
        claims[claim] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        assert!(send("n,,", &sign(&claims, Algorithm::ES256, &key)).is_err(), "{claims}");
    }
    let unsigned =
        [r#"{"alg":"none"}"#, &valid.to_string(), ""].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let secret = EncodingKey::from_secret(b"secret").unwrap();
    for forged in [unsigned, sign(&valid, Algorithm::HS256, &secret), sign(&valid, Algorithm::ES256, &next)] {
        assert!(send("n,,", &forged).is_err(), "{forged}");
    }

    publish(&next);
    oauth.refresh();
    assert!(send("n,,", &token).is_err() && send("n,,", &sign(&valid, Algorithm::ES256, &next)).is_ok());
    std::fs::remove_file(&path).unwrap();
    oauth.refresh();
    assert!(send("n,,", &sign(&valid, Algorithm::ES256, &next)).is_ok(), "a failed refresh keeps the keys");
}
