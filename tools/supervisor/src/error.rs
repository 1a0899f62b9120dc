//! The error of this crate, which becomes an exit code on the command line and a status in the control API.

use client::ClientError;
use std::{fmt::Display, io};

/// A failed operation on a local cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SupervisorError {
    /// Whose fault it is.
    pub kind: FailureKind,
    /// What is wrong, and what to do instead.
    pub message: String,
}

/// The cause of a [`SupervisorError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The value of this field, parameter or option is wrong.
    Invalid(String),
    /// A node, a group, a transactional id or a fault does not exist.
    NotFound,
    /// The cluster's state does not allow the operation.
    Conflict,
    /// A state was not reached in time.
    TimedOut,
    /// The host or a node failed.
    Failed,
}

impl SupervisorError {
    pub(crate) fn new(kind: FailureKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string() }
    }

    pub(crate) fn invalid(field: &str, message: impl Display) -> Self {
        Self::new(FailureKind::Invalid(field.to_owned()), message)
    }

    pub(crate) fn not_found(message: impl Display) -> Self {
        Self::new(FailureKind::NotFound, message)
    }

    pub(crate) fn conflict(message: impl Display) -> Self {
        Self::new(FailureKind::Conflict, message)
    }

    pub(crate) fn failed(message: impl Display) -> Self {
        Self::new(FailureKind::Failed, message)
    }

    /// Returns whether the caller has written something wrong.
    pub fn is_usage(&self) -> bool {
        matches!(self.kind, FailureKind::Invalid(_) | FailureKind::NotFound)
    }
}

impl From<io::Error> for SupervisorError {
    fn from(error: io::Error) -> Self {
        Self::failed(error)
    }
}

impl From<ClientError> for SupervisorError {
    /// The client has retried what is retriable until its timeout.
    fn from(error: ClientError) -> Self {
        Self::new(if error.is_retriable() { FailureKind::TimedOut } else { FailureKind::Failed }, error)
    }
}
