//! Reads the parts of a request. Unlike axum's extractors, these fail with a JSON body that names the field.

use crate::SupervisorError;
use axum::{
    extract::{FromRequest, FromRequestParts, Path, Request},
    http::request::Parts,
};
use serde::{Deserializer, de::DeserializeOwned};

const BODY_BYTES_MAX: usize = 1 << 20;

/// The variable segments of the path.
pub(super) struct Segments<T>(pub(super) T);

/// The query string.
pub(super) struct Parameters<T>(pub(super) T);

/// The body, whatever its `Content-Type` says, so that `curl -d` works. An empty one is an empty object.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Segments<T> {
    type Rejection = SupervisorError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, SupervisorError> {
        let extracted = Path::from_request_parts(parts, state).await;
        extracted.map(|path| Self(path.0)).map_err(|error| SupervisorError::invalid("path", error.body_text()))
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = SupervisorError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, SupervisorError> {
        let pairs = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        parse(serde_urlencoded::Deserializer::new(pairs), "query").map(Self)
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = SupervisorError;

    async fn from_request(request: Request, _: &S) -> Result<Self, SupervisorError> {
        let bytes = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX).await;
        let bytes = bytes.map_err(|error| SupervisorError::invalid("body", error))?;
        let text = if bytes.trim_ascii().is_empty() { b"{}" } else { &bytes[..] };
        let object: serde_json::Map<_, _> = serde_json::from_slice(text)
            .map_err(|error| SupervisorError::invalid("body", format!("write a JSON object ({error})")))?;
        parse(serde_json::Value::Object(object), "body").map(Self)
    }
}

fn parse<'de, T: DeserializeOwned>(input: impl Deserializer<'de>, whole: &str) -> Result<T, SupervisorError> {
    serde_path_to_error::deserialize(input).map_err(|error| {
        let path = error.path().to_string();
        let message = error.inner().to_string();
        // A field that is missing or repeated has no path, but serde's message quotes it.
        let field = if path == "." { message.split('`').nth(1).unwrap_or(whole) } else { &path };
        SupervisorError::invalid(field, &message)
    })
}
