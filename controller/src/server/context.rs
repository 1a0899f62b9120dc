//! The request context that every handler receives, and request authorization.

use bytes::Bytes;
use metadata::config::Properties;
use protocol::{
    api::Api,
    error_code::ErrorCode,
    frame::{RequestHead, encode_response},
    messages::{Encodable, HeaderVersion, StrBytes},
};
use runtime::time::{self, Instant};
use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

/// The identity of a requester, in Kafka's `User:alice` format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal(String);

impl Principal {
    /// Returns the principal of unauthenticated connections (`KafkaPrincipal.ANONYMOUS`).
    pub fn anonymous() -> Self {
        Self("User:ANONYMOUS".to_owned())
    }

    /// Parses a principal. An empty string is the anonymous principal.
    pub fn parse(text: &str) -> Self {
        if text.is_empty() { Self::anonymous() } else { Self(text.to_owned()) }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The header fields, principal and deadline of an in-flight request.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The name of the listener that received the request.
    pub listener: Arc<str>,
    /// The requester. For a forwarded request, this is the original client's principal.
    pub principal: Principal,
    /// The client id from the request header.
    pub client_id: Option<StrBytes>,
    /// The API that the header's API key selects.
    pub api: &'static Api,
    /// The schema version of both the request and its response.
    pub api_version: i16,
    /// The correlation id to return in the response.
    pub correlation_id: i32,
    /// The time at which the request times out.
    pub deadline: Instant,
    /// The time that the client should wait before its next request.
    pub throttle: Duration,
}

impl RequestContext {
    /// Creates the context of a request that has just arrived and times out after `timeout`.
    pub fn new(listener: Arc<str>, principal: Principal, head: &RequestHead, timeout: Duration) -> Self {
        let RequestHead { api, api_version, correlation_id, ref client_id, .. } = *head;
        Self {
            listener,
            principal,
            client_id: client_id.clone(),
            api,
            api_version,
            correlation_id,
            deadline: time::now() + timeout,
            throttle: Duration::ZERO,
        }
    }

    /// Returns the throttle time in milliseconds, for the response field.
    pub fn throttle_time_ms(&self) -> i32 {
        i32::try_from(self.throttle.as_millis()).unwrap_or(i32::MAX)
    }

    /// Encodes a response frame. Returns `None`, which closes the connection, if the response cannot be encoded in the
    /// request's version.
    pub fn respond<T: Encodable + HeaderVersion>(&self, response: &T) -> Option<Bytes> {
        match encode_response(self.correlation_id, self.api_version, response) {
            Ok(frame) => Some(frame.freeze()),
            Err(error) => {
                tracing::error!(api = self.api.name, version = self.api_version, %error, "failed to encode response");
                None
            }
        }
    }
}

/// Authorizes requests. Without `authorizer.class.name`, all requests are allowed, as in Kafka. With it, only
/// `super.users` are allowed, because the cluster holds no ACLs, unless `allow.everyone.if.no.acl.found` is set
/// (`StandardAuthorizerData`).
#[derive(Clone, Debug)]
pub struct Authorizer {
    allow_all: bool,
    super_users: BTreeSet<Principal>,
}

impl Authorizer {
    /// Creates the authorizer from the node's configuration.
    pub fn new(properties: &Properties) -> Self {
        let set = |name: &str| properties.get(name).map_or("", |property| property.value.as_str());
        let allow_all = set("authorizer.class.name").is_empty()
            || set("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true");
        let users = set("super.users").split(';').map(str::trim).filter(|user| !user.is_empty());
        Self { allow_all, super_users: users.map(Principal::parse).collect() }
    }

    /// Checks that the request's principal is allowed.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED`.
    pub fn authorize(&self, context: &RequestContext) -> Result<(), ErrorCode> {
        if self.allow_all || self.super_users.contains(&context.principal) {
            return Ok(());
        }
        let client_id = context.client_id.as_deref().unwrap_or_default();
        tracing::info!(
            principal = %context.principal,
            listener = %context.listener,
            client_id,
            api = context.api.name,
            "request denied: cluster authorization failed"
        );
        Err(ErrorCode::ClusterAuthorizationFailed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::api;

    fn authorizer(configs: &[(&str, &str)]) -> Authorizer {
        let properties = configs.iter().fold(Properties::new(), |all, (name, value)| all.with(name, value).unwrap());
        Authorizer::new(&properties)
    }

    fn context_for(principal: &str) -> RequestContext {
        RequestContext {
            listener: "CONTROLLER".into(),
            principal: Principal::parse(principal),
            client_id: None,
            api: api::find(api::BROKER_HEARTBEAT).unwrap(),
            api_version: 0,
            correlation_id: 1,
            deadline: Instant::from_nanos(0),
            throttle: Duration::ZERO,
        }
    }

    #[test]
    fn authorize_allows_all_without_authorizer_class() {
        assert_eq!(authorizer(&[]).authorize(&context_for("")), Ok(()));
    }

    #[test]
    fn authorize_allows_only_super_users_unless_allow_all_is_set() {
        let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let some = authorizer(&[class, ("super.users", "User:a; User:b")]);
        assert_eq!(some.authorize(&context_for("User:b")), Ok(()));
        assert_eq!(some.authorize(&context_for("User:c")), Err(ErrorCode::ClusterAuthorizationFailed));
        let all = authorizer(&[class, ("allow.everyone.if.no.acl.found", "true")]);
        assert_eq!(all.authorize(&context_for("User:c")), Ok(()));
    }
}
