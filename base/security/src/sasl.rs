//! SASL mechanisms, for servers and clients: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER.
//!
//! An exchange takes and returns tokens. The caller carries them in SaslAuthenticate requests.

mod login;
mod oauth;
mod plain;
pub mod scram;
mod signing_key;

pub use login::{ClientExchange, SaslLogin};

use crate::settings::{SecurityConfigError, SecuritySettings};
use oauth::TokenValidator;
use plain::PlainUsers;
use protocol::security::{ScramCredential, ScramMechanism};
use scram::ScramChallenge;
use std::time::Duration;

pub(crate) const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PLAIN: &str = "PLAIN";
const OAUTHBEARER: &str = "OAUTHBEARER";
const SUPPORTED: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";

/// A failed authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslFailure {
    /// The user that the client claimed to be, if the exchange got that far.
    pub user: Option<String>,
    /// The cause, for the server's log. The client must not learn it.
    pub reason: String,
}

impl SaslFailure {
    fn new(user: Option<&str>, reason: impl Into<String>) -> Self {
        Self { user: user.map(str::to_owned), reason: reason.into() }
    }

    fn malformed() -> Self {
        Self::new(None, "malformed SASL message")
    }
}

/// The result of a client's token.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The client must respond to this token.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Complete {
        /// The server's last token.
        token: Vec<u8>,
        /// The user name, without `User:`.
        user: String,
        /// When the client's credential expires, in milliseconds since the Unix epoch.
        expires_at_ms: Option<i64>,
    },
}

/// The SCRAM users that a server knows.
pub trait ScramUsers {
    /// Returns a user's current credential.
    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential>;

    /// Returns a secret that all servers share, from which they derive the same salt for an unknown user.
    fn decoy_key(&self) -> &[u8];
}

enum Verifier {
    Plain(PlainUsers),
    Scram(ScramMechanism),
    OAuth(Box<TokenValidator>),
}

/// One enabled mechanism of a listener.
pub struct ServerMechanism {
    /// The name in SaslHandshake.
    pub name: &'static str,
    /// `connections.max.reauth.ms`, or `None` if it sets no limit.
    pub session_max: Option<Duration>,
    verifier: Verifier,
}

/// The server's state between the tokens of one authentication.
#[derive(Default)]
pub struct ServerExchange(ExchangeState);

#[derive(Default)]
enum ExchangeState {
    #[default]
    Start,
    Scram(ScramChallenge),
    /// The client has received an error as a challenge, and must acknowledge it (RFC 7628, section 3.2.3).
    Rejected(SaslFailure),
}

impl ServerMechanism {
    /// Loads the mechanisms of `sasl.enabled.mechanisms`.
    pub(crate) fn load_all(settings: &SecuritySettings) -> Result<Vec<Self>, SecurityConfigError> {
        let load = |name: &str| {
            let (name, verifier) = match (name, ScramMechanism::from_name(name)) {
                (_, Some(mechanism)) => (mechanism.name(), Verifier::Scram(mechanism)),
                (PLAIN, _) => (PLAIN, Verifier::Plain(PlainUsers::load(settings)?)),
                (OAUTHBEARER, _) => (OAUTHBEARER, Verifier::OAuth(Box::new(TokenValidator::load(settings)?))),
                _ => {
                    return Err(
                        settings.error(MECHANISMS, format!("has {name}, which is not supported: use {SUPPORTED}"))
                    );
                }
            };
            let session_max = settings.millis(&settings.mechanism_key(name, "connections.max.reauth.ms"), 0)?;
            Ok(Self { name, session_max: Some(session_max).filter(|limit| !limit.is_zero()), verifier })
        };
        match settings.list(MECHANISMS) {
            none if none.is_empty() => Err(settings.error(MECHANISMS, format!("is missing: write {SUPPORTED}"))),
            names => names.into_iter().map(load).collect(),
        }
    }

    /// Returns the hash function, if this is SCRAM.
    pub fn scram(&self) -> Option<ScramMechanism> {
        if let Verifier::Scram(mechanism) = self.verifier { Some(mechanism) } else { None }
    }

    /// Processes the client's next token. An unknown user takes the same steps as a wrong password.
    ///
    /// # Errors
    /// The token is malformed, or the credentials are invalid. The exchange is then over.
    pub fn step(
        &self,
        exchange: &mut ServerExchange,
        token: &[u8],
        users: &dyn ScramUsers,
    ) -> Result<SaslStep, SaslFailure> {
        let token = std::str::from_utf8(token).map_err(|_| SaslFailure::malformed())?;
        match (std::mem::take(&mut exchange.0), &self.verifier) {
            (ExchangeState::Rejected(failure), _) => Err(failure),
            (ExchangeState::Scram(challenge), _) => challenge.verify(token, users),
            (ExchangeState::Start, Verifier::Plain(known)) => known.verify(token),
            (ExchangeState::Start, Verifier::Scram(mechanism)) => {
                let challenge = ScramChallenge::new(*mechanism, token, users, &scram::random_text())?;
                let token = challenge.token();
                exchange.0 = ExchangeState::Scram(challenge);
                Ok(SaslStep::Challenge(token))
            }
            (ExchangeState::Start, Verifier::OAuth(validator)) => validator.verify(token).or_else(|failure| {
                exchange.0 = ExchangeState::Rejected(failure);
                Ok(SaslStep::Challenge(br#"{"status":"invalid_token"}"#.to_vec()))
            }),
        }
    }

    /// Returns whether [`Self::refresh`] has anything to do.
    pub(crate) fn needs_refresh(&self) -> bool {
        matches!(self.verifier, Verifier::OAuth(_))
    }

    /// Returns why the last [`Self::refresh`] failed, if it did.
    pub(crate) fn refresh_failure(&self) -> Option<String> {
        if let Verifier::OAuth(validator) = &self.verifier { validator.refresh_failure() } else { None }
    }

    /// Reloads the keys that verify tokens, if they are due. Blocks.
    pub(crate) fn refresh(&self) {
        if let Verifier::OAuth(validator) = &self.verifier {
            validator.refresh();
        }
    }
}

impl ServerExchange {
    /// Returns the failure that the client has been sent but has not acknowledged. Some clients disconnect instead.
    pub fn rejection(&self) -> Option<&SaslFailure> {
        if let ExchangeState::Rejected(failure) = &self.0 { Some(failure) } else { None }
    }
}

/// Compares in a time that depends only on the lengths.
pub(crate) fn is_equal(one: &[u8], other: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(one, other).is_ok()
}

#[cfg(test)]
mod tests;
