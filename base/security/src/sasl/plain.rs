//! SASL/PLAIN (RFC 4616), with the users of the listener's JAAS configuration (`PlainServerCallbackHandler`).

use super::{PLAIN, SaslFailure, SaslStep, is_equal};
use crate::{
    jaas,
    settings::{SecurityConfigError, SecuritySettings},
};
use aws_lc_rs::digest::{Digest, SHA256, digest};
use collections::SortedMap;

/// The hash of each user's password, so that a comparison takes the same time for every length.
pub(super) struct PlainUsers(SortedMap<String, Digest>);

impl PlainUsers {
    /// Reads the options `user_<name>="<password>"`.
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SecurityConfigError> {
        let options = jaas::options(settings, PLAIN)?;
        let user = |(key, password): (&String, &String)| Some((key.strip_prefix("user_")?.to_owned(), hash(password)));
        let users: SortedMap<_, _> = options.iter().filter_map(user).collect();
        if users.is_empty() {
            let key = settings.prefixed("plain.sasl.jaas.config").unwrap_or_default();
            return Err(settings.error(&key, "has no user: write PlainLoginModule required user_NAME=\"PASSWORD\";"));
        }
        Ok(Self(users))
    }

    pub(super) fn verify(&self, token: &str) -> Result<SaslStep, SaslFailure> {
        let [acting_as, user, password] = token.splitn(4, '\0').collect::<Vec<_>>()[..] else {
            return Err(SaslFailure::malformed());
        };
        let given = hash(password);
        let known = self.0.get(user);
        let is_same = is_equal(given.as_ref(), known.unwrap_or(&given).as_ref());
        let reason = match known {
            None => "unknown user",
            Some(_) if !is_same || password.is_empty() => "wrong password",
            Some(_) if !acting_as.is_empty() && acting_as != user => "the authorization id differs from the user",
            Some(_) => return Ok(SaslStep::Complete { token: Vec::new(), user: user.to_owned(), expires_at_ms: None }),
        };
        Err(SaslFailure::new(Some(user), reason))
    }
}

fn hash(password: &str) -> Digest {
    digest(&SHA256, password.as_bytes())
}
