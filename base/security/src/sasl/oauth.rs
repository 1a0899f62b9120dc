//! SASL/OAUTHBEARER on the server (RFC 7628, KIP-768): verifies a JSON Web Token with the keys of a JWKS document.
//!
//! Unlike Kafka, a listener never accepts an unsigned token, and it requires an expected issuer and audience: without
//! them, a token that the provider issued for any other service would be valid here.

use super::{
    OAUTHBEARER, SaslFailure, SaslStep,
    signing_key::{self, SigningKey},
};
use crate::{
    remote::DocumentSource,
    settings::{SecurityConfigError, SecuritySettings},
};
use jsonwebtoken::Validation;
use runtime::{
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use serde_json::Value;
use std::{sync::Arc, time::Duration};

/// The least time between two requests for the JWKS, which a client can cause with an unknown key id.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(10);

type Keys = Arc<[SigningKey]>;

pub(super) struct TokenValidator {
    source: DocumentSource,
    refresh_interval: Duration,
    issuer: String,
    audiences: Vec<String>,
    subject_claim: String,
    skew_seconds: u64,
    cache: Lock<KeyCache>,
}

struct KeyCache {
    keys: Keys,
    fetched_at: Instant,
    /// Whether the last fetch failed, or a token has named an unknown key since.
    is_stale: bool,
    /// The error of the last fetch, which has been logged.
    error: Option<String>,
}

impl TokenValidator {
    /// A JWKS file must be valid. A provider that is down does not keep the node from starting.
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SecurityConfigError> {
        let key = |name: &str| settings.mechanism_key(OAUTHBEARER, name);
        let url = key("sasl.oauthbearer.jwks.endpoint.url");
        let issuer = key("sasl.oauthbearer.expected.issuer");
        let audience = key("sasl.oauthbearer.expected.audience");
        let missing = |key: &str, claim: &str| {
            settings.error(key, format!("is missing: write the claim '{claim}' of the tokens"))
        };
        let validator = Self {
            source: DocumentSource::new(settings, &url)?,
            refresh_interval: settings.millis(&key("sasl.oauthbearer.jwks.endpoint.refresh.ms"), 3_600_000)?,
            issuer: settings.get(&issuer).ok_or_else(|| missing(&issuer, "iss"))?.to_owned(),
            audiences: settings.list(&audience).into_iter().map(str::to_owned).collect(),
            subject_claim: settings.get(&key("sasl.oauthbearer.sub.claim.name")).unwrap_or("sub").to_owned(),
            skew_seconds: settings.number(&key("sasl.oauthbearer.clock.skew.seconds"), 30)?,
            cache: Lock::new(
                LockRank::Credentials,
                KeyCache { keys: Arc::new([]), fetched_at: time::now(), is_stale: true, error: None },
            ),
        };
        if validator.audiences.is_empty() {
            return Err(missing(&audience, "aud"));
        }
        match validator.fetch() {
            Err(error) if validator.source.is_file() => {
                return Err(settings.error(&url, format!("cannot be used: {error}")));
            }
            fetched => validator.store(fetched),
        }
        Ok(validator)
    }

    pub(super) fn refresh(&self) {
        let cache = self.cache.lock();
        let interval =
            if cache.is_stale { FETCH_INTERVAL_MIN.min(self.refresh_interval) } else { self.refresh_interval };
        let is_due = self.source.is_file() || cache.fetched_at.elapsed() >= interval;
        drop(cache);
        if is_due {
            self.store(self.fetch());
        }
    }

    pub(super) fn refresh_failure(&self) -> Option<String> {
        self.cache.lock().error.clone()
    }

    fn fetch(&self) -> Result<Keys, String> {
        let document: Value = serde_json::from_str(&self.source.get()?).map_err(|error| error.to_string())?;
        // One key of an unknown type must not hide the others.
        let keys = document["keys"].as_array().ok_or("the document has no array 'keys'")?;
        Ok(keys.iter().filter_map(SigningKey::from_jwk).collect())
    }

    fn store(&self, fetched: Result<Keys, String>) {
        let mut cache = self.cache.lock();
        cache.fetched_at = time::now();
        cache.is_stale = fetched.is_err();
        match fetched {
            Ok(keys) => {
                cache.keys = keys;
                cache.error = None;
            }
            Err(error) if cache.error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(%error, keys = cache.keys.len(), "JWKS refresh failed: keeping the previous keys");
                cache.error = Some(error);
            }
        }
    }

    /// Verifies the client's first message: `n,[a=user],^Aauth=Bearer TOKEN^A[extension=value^A]^A`.
    pub(super) fn verify(&self, message: &str) -> Result<SaslStep, SaslFailure> {
        let mut parts = message.split('\x01');
        let header = parts.next().and_then(|header| header.strip_prefix("n,")?.strip_suffix(','));
        let credentials = parts.find_map(|part| part.strip_prefix("auth=")?.split_once(' '));
        let (acting_as, (_, token)) = header
            .zip(credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")))
            .ok_or_else(SaslFailure::malformed)?;
        let claims =
            self.claims(token.trim()).map_err(|reason| SaslFailure::new(None, format!("invalid token: {reason}")))?;
        let user = claims[&self.subject_claim].as_str().filter(|user| !user.trim().is_empty());
        let user =
            user.ok_or_else(|| SaslFailure::new(None, format!("the token has no claim '{}'", self.subject_claim)))?;
        if !acting_as.is_empty() && acting_as.strip_prefix("a=") != Some(user) {
            return Err(SaslFailure::new(Some(user), "the authorization id differs from the user"));
        }
        let expires_at_ms = claims["exp"].as_f64().map(|seconds| (seconds * 1_000.0) as i64);
        Ok(SaslStep::Complete { token: Vec::new(), user: user.to_owned(), expires_at_ms })
    }

    fn claims(&self, token: &str) -> Result<Value, String> {
        let header = signing_key::header(token)?;
        let mut validation = Validation::default();
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&self.audiences);
        validation.leeway = self.skew_seconds;
        validation.validate_nbf = true;
        let keys = self.cache.lock().keys.clone();
        let mut error = None;
        for key in keys.iter().filter(|key| key.fits(&header)) {
            match key.verify(token, &header, validation.clone()) {
                Ok(claims) => return Ok(claims),
                Err(cause) => error = Some(cause),
            }
        }
        Err(error.unwrap_or_else(|| {
            self.cache.lock().is_stale = true;
            "the JWKS has no key with its key id and algorithm".to_owned()
        }))
    }
}
