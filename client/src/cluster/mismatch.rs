//! Recognizes a listener whose security protocol differs from the client's.
//!
//! Such a listener closes the connection without a response, as a broker that shuts down does. Only a second connection
//! can distinguish the two.

use super::ClusterOptions;
use crate::ClientError;
use crate::connection::{Connection, ConnectionOptions};
use protocol::error_code::ErrorCode;
use protocol::messages::{SaslHandshakeRequest, StrBytes};

/// Replaces the error of a bootstrap server with [`ClientError::Authentication`] if the protocols differ. Does nothing
/// unless [`ClusterOptions::security_config_place`] is set.
pub(super) async fn explain(options: &ClusterOptions, error: ClientError) -> ClientError {
    let Some(place) = options.security_config_place else { return error };
    let probe = ConnectionOptions {
        connect_timeout: options.metadata_timeout,
        request_timeout: options.metadata_timeout,
        ..options.connection.clone()
    };
    let (address, cause) = match &error {
        ClientError::Authentication { address, cause, .. } if probe.security.is_none() => {
            (address, Some(cause.clone()))
        }
        ClientError::Closed { address, sent: false, .. } => (address, unwanted_tls(address, probe).await),
        ClientError::Closed { address, sent: true, .. } => (address, missing_sasl(address, probe).await),
        _ => return error,
    };
    match cause {
        Some(cause) => ClientError::Authentication {
            address: address.clone(),
            cause: format!("{cause} {place}"),
            has_no_token: false,
        },
        None => error,
    }
}

/// The probe sends only ApiVersions, and never the credentials.
async fn unwanted_tls(address: &str, options: ConnectionOptions) -> Option<String> {
    options.security.as_ref().filter(|security| security.uses_tls())?;
    Connection::connect(address, ConnectionOptions { security: None, ..options }).await.ok()?;
    Some("the listener does not use TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT".to_owned())
}

/// A SASL listener responds to an unknown mechanism with the enabled ones. Any other returns `ILLEGAL_SASL_STATE`.
async fn missing_sasl(address: &str, options: ConnectionOptions) -> Option<String> {
    let protocol = match &options.security {
        Some(security) if security.login().is_some() => return None,
        Some(_) => "SASL_SSL",
        None => "SASL_PLAINTEXT",
    };
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("NONE"));
    let response = Connection::connect(address, options).await.ok()?.call(&request).await.ok()?;
    let mechanisms: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
    (response.error_code == ErrorCode::UnsupportedSaslMechanism.code()).then(|| {
        format!(
            "the listener requires SASL: set security.protocol={protocol}, sasl.mechanism={} and sasl.jaas.config",
            mechanisms.join(" or ")
        )
    })
}
