//! The client side of SASL: a user's credentials, and the tokens that prove them.

use super::{OAUTHBEARER, PLAIN, SUPPORTED, is_equal, scram};
use crate::{
    jaas,
    remote::DocumentSource,
    settings::{SecurityConfigError, SecuritySettings},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::security::ScramMechanism;
use runtime::{
    sync::{Lock, LockRank},
    task, time,
};
use serde_json::Value;
use std::sync::Arc;

/// The longest time between two attempts to replace an OAuth token that is still valid, in milliseconds.
const RENEWAL_BACKOFF_MS: i64 = 30_000;

/// The mechanism and the credentials of a client.
pub struct SaslLogin {
    mechanism: &'static str,
    credentials: Credentials,
}

enum Credentials {
    Password { user: String, password: String },
    Token(Arc<TokenSource>),
}

/// A file with a token, or the token endpoint of a provider for the client credentials grant (RFC 6749, section 4.4).
struct TokenSource {
    source: DocumentSource,
    authorization: String,
    scope: Option<String>,
    /// The last token, when to replace it and when it expires, in milliseconds since the Unix epoch.
    cached: Lock<Option<(String, i64, i64)>>,
}

/// The client's state after it has sent a token.
pub enum ClientExchange<'a> {
    /// The server must respond with exactly this token, which is empty except for SCRAM.
    Expecting(String),
    /// The server must respond with its first SCRAM message.
    Scram {
        /// The hash function.
        mechanism: ScramMechanism,
        /// The user's password.
        password: &'a str,
        /// The client's first message, which its proof covers.
        client_first: String,
    },
}

impl SaslLogin {
    /// Loads the credentials for the mechanism that `mechanism_key` names.
    pub(crate) fn load(settings: &SecuritySettings, mechanism_key: &str) -> Result<Self, SecurityConfigError> {
        let names = [PLAIN, OAUTHBEARER].into_iter().chain(ScramMechanism::VALUES.map(ScramMechanism::name));
        let mechanism = names.into_iter().find(|name| settings.get(mechanism_key) == Some(name));
        let mechanism = mechanism.ok_or_else(|| settings.error(mechanism_key, format!("must be {SUPPORTED}")))?;
        let mut options = jaas::options(settings, mechanism)?;
        if mechanism == OAUTHBEARER {
            let key = |name: &str| settings.mechanism_key(OAUTHBEARER, name);
            let mut value =
                |name, option| settings.get(&key(name)).map(str::to_owned).or_else(|| options.remove(option));
            let id = value("sasl.oauthbearer.client.credentials.client.id", "clientId").unwrap_or_default();
            let secret = value("sasl.oauthbearer.client.credentials.client.secret", "clientSecret").unwrap_or_default();
            let source = TokenSource {
                source: DocumentSource::new(settings, &key("sasl.oauthbearer.token.endpoint.url"))?,
                authorization: format!("Basic {}", BASE64_STANDARD.encode(format!("{id}:{secret}"))),
                scope: value("sasl.oauthbearer.scope", "scope"),
                cached: Lock::new(LockRank::Credentials, None),
            };
            return Ok(Self { mechanism, credentials: Credentials::Token(Arc::new(source)) });
        }
        let (user, password) = options.remove("username").zip(options.remove("password")).ok_or_else(|| {
            let key = settings.prefixed(&format!("{}.sasl.jaas.config", mechanism.to_lowercase()));
            let reason = "has no login: write LoginModule required username=\"NAME\" password=\"PASSWORD\";";
            settings.error(key.as_deref().unwrap_or("sasl.jaas.config"), reason)
        })?;
        Ok(Self { mechanism, credentials: Credentials::Password { user, password } })
    }

    /// Returns the name for SaslHandshake.
    pub fn mechanism(&self) -> &'static str {
        self.mechanism
    }

    /// Returns the first token, and the state that processes the server's response.
    ///
    /// # Errors
    /// An OAuth token cannot be obtained.
    pub async fn start(&self) -> Result<(Vec<u8>, ClientExchange<'_>), String> {
        let (token, exchange) = match (&self.credentials, ScramMechanism::from_name(self.mechanism)) {
            (Credentials::Password { user, password }, Some(mechanism)) => {
                let client_first = scram::client_first(user, &scram::random_text());
                (format!("n,,{client_first}"), ClientExchange::Scram { mechanism, password, client_first })
            }
            (Credentials::Password { user, password }, None) => {
                (format!("\0{user}\0{password}"), ClientExchange::Expecting(String::new()))
            }
            (Credentials::Token(source), _) => {
                let source = source.clone();
                let token = task::blocking(move || source.token()).await.map_err(|error| error.to_string())?;
                let token = token.map_err(|error| format!("cannot obtain an OAuth token: {error}"))?;
                (format!("n,,\x01auth=Bearer {token}\x01\x01"), ClientExchange::Expecting(String::new()))
            }
        };
        Ok((token.into_bytes(), exchange))
    }
}

impl ClientExchange<'_> {
    /// Processes the server's token. Returns the client's next token, or `None` if the exchange has succeeded.
    ///
    /// # Errors
    /// The server rejects an OAuth token, or fails to prove that it has the SCRAM credential.
    pub fn step(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let text = String::from_utf8_lossy(token);
        match self {
            Self::Expecting(expected) if is_equal(expected.as_bytes(), token) => Ok(None),
            Self::Expecting(expected) if expected.is_empty() => {
                Err(format!("the server rejected the token: {text:.300}"))
            }
            Self::Expecting(_) => Err("the server's SCRAM signature is wrong".to_owned()),
            Self::Scram { mechanism, password, client_first } => {
                let next = scram::client_final(*mechanism, password, client_first, &text);
                let (token, expected) = next.ok_or("the server's SCRAM challenge is invalid")?;
                *self = Self::Expecting(expected);
                Ok(Some(token.into_bytes()))
            }
        }
    }
}

impl TokenSource {
    /// A token is replaced after half its lifetime, so that a re-authentication near the end of a session gets a new
    /// one. While the provider is down, it is used until it expires.
    fn token(&self) -> Result<String, String> {
        let now = time::wall_now();
        let cached = self.cached.lock().clone();
        match cached {
            Some((token, renews_at, _)) if now < renews_at => Ok(token),
            Some((token, _, end)) if now < end => {
                // Other connections keep the token meanwhile, so that a provider that hangs delays few of them.
                *self.cached.lock() = Some((token.clone(), now + RENEWAL_BACKOFF_MS.min((end - now) / 2), end));
                Ok(self.request(now).unwrap_or(token))
            }
            Some(_) | None => self.request(now),
        }
    }

    fn request(&self, now: i64) -> Result<String, String> {
        let form =
            [("grant_type", "client_credentials")].into_iter().chain(self.scope.as_deref().map(|it| ("scope", it)));
        let document = self.source.post(&self.authorization, &form.collect::<Vec<_>>())?;
        if self.source.is_file() {
            return Ok(document.trim().to_owned());
        }
        let response: Value = serde_json::from_str(&document).unwrap_or_default();
        let token = response["access_token"].as_str().ok_or("the response has no access_token")?.to_owned();
        // Microsoft Entra's first endpoint writes the number as a string.
        let lifetime = &response["expires_in"];
        let seconds = lifetime.as_i64().or_else(|| lifetime.as_str()?.parse().ok()).unwrap_or(0);
        let after = |millis_per_second| now.saturating_add(seconds.saturating_mul(millis_per_second));
        *self.cached.lock() = Some((token.clone(), after(500), after(1_000)));
        Ok(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_source_backs_off_while_provider_is_down() {
        let settings = SecuritySettings::new([("url", "file:///no/such/token")]);
        let source = DocumentSource::new(&settings, "url").unwrap();
        let now = time::wall_now();
        let cached = Lock::new(LockRank::Credentials, Some(("old".to_owned(), now - 1, now + 3_600_000)));
        let tokens = TokenSource { source, authorization: String::new(), scope: None, cached };
        assert_eq!(tokens.token().unwrap(), "old");
        assert!(tokens.cached.lock().as_ref().unwrap().1 >= now + RENEWAL_BACKOFF_MS);

        *tokens.cached.lock() = Some(("old".to_owned(), now - 1, now + RENEWAL_BACKOFF_MS));
        assert_eq!(tokens.token().unwrap(), "old");
        assert!(tokens.cached.lock().as_ref().unwrap().1 < now + RENEWAL_BACKOFF_MS, "it retries before the expiry");

        *tokens.cached.lock() = Some(("old".to_owned(), now - 2, now - 1));
        assert!(tokens.token().is_err(), "an expired token is not used");
    }
}
