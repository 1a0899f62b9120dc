//! Turns an HTTP request into a call of the store, and its result into a response.

use crate::{
    access::AccessPolicy,
    api::{ApiRequest, Reply},
    error::{ApiError, Code},
    store::Store,
};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde_json::json;
use std::sync::Arc;

/// Leaves room for the escapes in a schema.
const BODY_BYTES_MAX: usize = 2 * schemas::SCHEMA_BYTES_MAX;
const RESPONSE_HEADERS: [(&str, &str); 4] = [
    ("content-type", "application/vnd.schemaregistry.v1+json"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) fn router(store: Arc<Store>, policy: AccessPolicy) -> Router {
    Router::new().fallback(respond).with_state((store, Arc::new(policy)))
}

async fn respond(
    State((store, policy)): State<(Arc<Store>, Arc<AccessPolicy>)>,
    request: Request,
) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    policy.check(&head.headers)?;
    let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await.map_err(|error| {
        Code::SchemaTooLarge.with(format!("The request must be complete, in at most {BODY_BYTES_MAX} bytes: {error}"))
    })?;
    let request = ApiRequest::new(head.method.as_str(), head.uri.path(), head.uri.query().unwrap_or_default(), body)?;
    let text = match store.execute(request).await? {
        Reply::Json(value) => value.to_string(),
        Reply::Text(text) => text,
    };
    Ok((RESPONSE_HEADERS, text).into_response())
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.code.status()).expect("each code starts with a status");
        let body = json!({"error_code": self.code as u16, "message": self.message});
        let mut response = (status, RESPONSE_HEADERS, body.to_string()).into_response();
        if self.code == Code::Unauthorized {
            let challenge = HeaderValue::from_static(r#"Basic realm="gregor""#);
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}
