//! Pure. The `api` and the `error` of a step: which messages its fault affects, and how it rejects them.

use crate::{CallApi, as_text::serde_as_text, error::unknown};
use protocol::{
    api::{self, API_TABLE, ApiKey},
    error_code::ErrorCode,
    wording,
};
use std::{fmt, str::FromStr};

/// What to write as the `error` of a webhook.
pub(crate) const STATUS_ADVICE: &str =
    "write a status from \"400\" to \"599\", or remove the key to cut the connection";

/// Returns the name of an API in a scenario, such as `Produce`.
///
/// # Panics
/// If gregor has no API with this key.
pub fn api_name(key: ApiKey) -> &'static str {
    api::find(key).expect("scenarios name only the APIs of the table").name
}

/// The messages that a fault affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepApi {
    /// Those of an API of Kafka, or of an internal one.
    Kafka(ApiKey),
    /// A service's calls outside Kafka.
    Call(CallApi),
}

impl FromStr for StepApi {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        if let Ok(calls) = name.parse() {
            return Ok(Self::Call(calls));
        }
        match API_TABLE.iter().find(|api| api.name == name) {
            Some(api) => Ok(Self::Kafka(api.key)),
            None => Err(unknown("API", name, API_TABLE.iter().map(|api| api.name))),
        }
    }
}

impl fmt::Display for StepApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kafka(key) => f.write_str(api_name(*key)),
            Self::Call(calls) => write!(f, "{calls}"),
        }
    }
}

serde_as_text!(StepApi);

/// The response with which `reject-request` rejects a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedError {
    /// An error of Kafka's protocol, other than `NONE`.
    Code(ErrorCode),
    /// The HTTP status of a webhook, from 400 to 599.
    Status(u16),
}

/// Returns the errors of Kafka's protocol that a message offers.
fn retriable_errors() -> Vec<&'static str> {
    ErrorCode::ALL.iter().filter(|code| code.is_retriable()).map(|code| code.name()).collect()
}

/// Describes a word that names no error of Kafka's protocol.
pub(crate) fn unknown_error_code(word: &str) -> String {
    unknown("error", word, retriable_errors())
}

impl FromStr for InjectedError {
    type Err = String;

    /// Parses the name of an error, or a status. The step's `api` is not known here, so the advice covers both.
    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(status @ 400..=599) = text.parse::<u16>() {
            return Ok(Self::Status(status));
        }
        if let Some(code) = ErrorCode::ALL.iter().copied().find(|code| code.name() == text && !code.is_none()) {
            return Ok(Self::Code(code));
        }

        let names = retriable_errors();
        let advice = format!("for a webhook, {STATUS_ADVICE}; for Kafka, write one of {}", names.join(", "));
        Err(wording::unknown("error", text, names, &advice))
    }
}

impl fmt::Display for InjectedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => f.write_str(code.name()),
            Self::Status(status) => write!(f, "{status}"),
        }
    }
}

serde_as_text!(InjectedError);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_and_error_print_as_they_are_written() {
        for name in API_TABLE.iter().map(|api| api.name).chain(["Webhook", "Database2 INSERT orders"]) {
            assert_eq!(name.parse::<StepApi>().unwrap().to_string(), name);
        }
        for text in ["NOT_COORDINATOR", "400", "599"] {
            assert_eq!(text.parse::<InjectedError>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_error_is_rejected_with_advice_for_a_webhook_and_for_kafka() {
        for text in ["200", "NONE", "5xx"] {
            let message = text.parse::<InjectedError>().unwrap_err();
            assert!(message.contains(STATUS_ADVICE) && message.contains("NOT_COORDINATOR"), "{message}");
        }
    }
}
