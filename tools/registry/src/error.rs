//! Pure. The errors of the API. The codes and the beginnings of the messages, on which clients depend, are those of
//! Confluent's `Errors.java`.

use std::fmt::Display;

/// The longest message, in characters. One may quote the request.
const MESSAGE_CHARS_MAX: usize = 4_000;

/// The `error_code` of a response. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Unauthorized = 401,
    Forbidden = 403,
    UnknownCall = 404,
    /// Newer versions of Confluent's registry have 40901, but its clients' tests expect this.
    Incompatible = 409,
    Unsupported = 422,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    ReferenceExists = 42206,
    IdDoesNotMatch = 42207,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    Store = 50001,
    Timeout = 50002,
}

impl Code {
    pub(crate) fn with(self, message: impl Display) -> ApiError {
        ApiError { code: self, message: message.to_string().chars().take(MESSAGE_CHARS_MAX).collect() }
    }

    pub(crate) fn status(self) -> u16 {
        let code = self as u16;
        if code < 1_000 { code } else { code / 100 }
    }
}

/// Why a request fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn invalid_schema(reason: impl Display) -> Self {
        Code::InvalidSchema.with(format!("Invalid schema: {reason}"))
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        Code::SubjectNotFound.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn unsupported(feature: impl Display) -> Self {
        Code::Unsupported.with(format!("gregor's schema registry does not support {feature}"))
    }
}
