//! Pure. The `api` and the `error` of a step: which messages its fault affects, and how it rejects them.

use crate::{CallApi, as_text::serde_as_text, error::unknown};
use protocol::{
    api::{self, API_TABLE, ApiKey},
    error_code::ErrorCode,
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

/// Describes a word that names no error of Kafka's protocol.
pub(crate) fn unknown_error_code(word: &str) -> String {
    let retriable = ErrorCode::ALL.iter().filter(|code| code.is_retriable());
    unknown("error", word, retriable.map(|code| code.name()))
}

impl FromStr for InjectedError {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse::<u16>() {
            Ok(status @ 400..=599) => Ok(Self::Status(status)),
            Ok(_) => Err(STATUS_ADVICE.into()),
            Err(_) => {
                let code = ErrorCode::ALL.iter().copied().find(|code| code.name() == text && !code.is_none());
                code.map(Self::Code).ok_or_else(|| unknown_error_code(text))
            }
        }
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
    fn error_is_rejected_when_it_would_report_success() {
        assert_eq!("200".parse::<InjectedError>(), Err(STATUS_ADVICE.into()));
        assert_eq!("NONE".parse::<InjectedError>(), Err(unknown_error_code("NONE")));
    }
}
