//! Pure. What a change that has failed has done to the cluster, and what the user can do about it.
//!
//! The client retries, and returns only its last error. An earlier attempt may have arrived, so every error that it
//! retries leaves the outcome unknown, even one that says that nothing was sent. So does the refusal of a retry that an
//! earlier attempt can have caused.

use client::{ClientError, ErrorCode};
use protocol::wording::seconds;
use std::fmt;

/// How much of a change has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeEffect {
    /// Nothing has changed, and nothing will.
    NotDone,
    /// Some of it has happened, and stays.
    PartlyDone,
    /// It may have happened, or may happen later.
    Unknown,
}

impl fmt::Display for ChangeEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotDone => "not done",
            Self::PartlyDone => "partly done",
            Self::Unknown => "outcome unknown",
        })
    }
}

/// A change that is not known to be complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{effect}: {reason}")]
pub struct ChangeFailure {
    /// How much has happened.
    pub effect: ChangeEffect,
    /// Why, and what to do, in one line.
    pub reason: String,
}

impl ChangeFailure {
    /// Returns the failure of a change that has been refused, or has not been sent.
    pub fn not_done(reason: impl fmt::Display) -> Self {
        Self { effect: ChangeEffect::NotDone, reason: reason.to_string() }
    }

    /// Returns the failure of a change of which some has happened. The reason says what.
    pub fn partly_done(reason: impl fmt::Display) -> Self {
        Self { effect: ChangeEffect::PartlyDone, reason: reason.to_string() }
    }

    /// Returns the failure of a change that has been sent, and has been neither confirmed nor refused.
    pub fn unknown(reason: impl fmt::Display) -> Self {
        Self { effect: ChangeEffect::Unknown, reason: format!("{reason}; the change may still take effect") }
    }

    /// Sums up a change with several parts, unless all have succeeded. `done` says what has, if anything has. Each of
    /// `failed` is the name of a part with its failure.
    pub fn of_parts(done: Option<String>, failed: &[(String, Self)]) -> Option<Self> {
        // A part that may have happened matters more than one that has not.
        let (_, worst) = failed.iter().min_by_key(|(_, failure)| failure.effect != ChangeEffect::Unknown)?;
        let alike = failed.iter().filter(|(_, failure)| failure == worst);
        let names: Vec<&str> = alike.map(|(name, _)| name.as_str()).collect();
        let mut reason = format!("{}: {}", crate::text::some_of(&names), worst.reason);
        if let others @ 1.. = failed.len() - names.len() {
            reason += &format!("; {others} more failed for other reasons");
        }
        Some(match done {
            Some(done) => Self::partly_done(format!("{done}; {} for {reason}", worst.effect)),
            None => Self { effect: worst.effect, reason },
        })
    }
}

impl From<ClientError> for ChangeFailure {
    /// Takes the error of the request that makes the change. That of an earlier lookup is [`Self::not_done`].
    fn from(error: ClientError) -> Self {
        if let ClientError::RefusedRetry { code, message } = &error {
            let said = message.as_deref().unwrap_or(code.message()).trim_end_matches('.');
            let reason =
                format!("an unconfirmed attempt has probably succeeded, because its retry was refused: {said}");
            return Self { effect: ChangeEffect::Unknown, reason };
        }

        let is_refusal = match error.code() {
            Some(ErrorCode::UnknownServerError) => false,
            // These can be retried, but say that the request has had no effect.
            Some(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::ThrottlingQuotaExceeded
                | ErrorCode::PreferredLeaderNotAvailable
                | ErrorCode::EligibleLeadersNotAvailable,
            ) => true,
            // The admin client returns this only for a partition for which it has sent nothing.
            _ => !error.is_retriable() || matches!(error, ClientError::NoLeader { .. }),
        };
        if is_refusal { Self::not_done(explain(&error)) } else { Self::unknown(explain(&error)) }
    }
}

/// A message about the user's input, from before anything is sent.
impl From<String> for ChangeFailure {
    fn from(reason: String) -> Self {
        Self::not_done(reason)
    }
}

/// Returns an error with what to do about it. It keeps the broker's own message, which has the values.
pub fn explain(error: &ClientError) -> String {
    let (code, message) = match error {
        ClientError::Timeout { address, after, .. } => {
            return format!("{address} has not responded within {}", seconds(*after));
        }
        ClientError::Broker { code, message } => (*code, message.as_deref().filter(|text| !text.is_empty())),
        _ => return error.to_string(),
    };
    let said = message.unwrap_or(code.message()).trim_end_matches('.');
    let denied = |resource| format!("this user lacks an ACL for that on the {resource}: ask an administrator ({code})");
    match code {
        ErrorCode::TopicAuthorizationFailed => denied("topic"),
        ErrorCode::GroupAuthorizationFailed => denied("group"),
        ErrorCode::ClusterAuthorizationFailed => denied("cluster"),
        ErrorCode::TransactionalIdAuthorizationFailed => denied("transactional id"),
        ErrorCode::RequestTimedOut => "the cluster has not confirmed it in time: `gregor doctor` may say why".into(),
        ErrorCode::TopicAlreadyExists => "a topic of this name already exists: choose another name".into(),
        ErrorCode::TopicDeletionDisabled => "the cluster deletes no topics: set delete.topic.enable=true".into(),
        ErrorCode::ThrottlingQuotaExceeded => "this user's quota of changes is used up: try again later".into(),
        ErrorCode::MessageTooLarge => "the record is too large: raise the topic's max.message.bytes".into(),
        ErrorCode::PolicyViolation if message.is_none() => {
            "a policy of the cluster forbids it: the broker's log says which".into()
        }
        _ if message.is_some_and(|text| text != code.message()) => said.to_owned(),
        _ => format!("{said} ({code})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn of(code: ErrorCode) -> ChangeFailure {
        ClientError::Broker { code, message: None }.into()
    }

    #[test]
    fn change_is_not_done_only_when_no_attempt_can_have_arrived() {
        for code in [ErrorCode::InvalidConfig, ErrorCode::TopicAuthorizationFailed, ErrorCode::UnknownTopicOrPartition]
        {
            assert_eq!(of(code).effect, ChangeEffect::NotDone, "{code}");
        }
        for code in [ErrorCode::RequestTimedOut, ErrorCode::NotController, ErrorCode::UnknownServerError] {
            assert_eq!(of(code).effect, ChangeEffect::Unknown, "{code}");
        }
        let retry = ClientError::RefusedRetry { code: ErrorCode::TopicAlreadyExists, message: None };
        assert_eq!(ChangeFailure::from(retry).effect, ChangeEffect::Unknown);
        assert_eq!(ChangeFailure::from(ClientError::NoBroker { last: "a".into() }).effect, ChangeEffect::Unknown);

        let after = Duration::from_nanos(14_918_481_074);
        let timeout = ClientError::Timeout { address: "a:1".into(), api: "CreateTopics", after, sent: true };
        let expected = "outcome unknown: a:1 has not responded within 14.9 s; the change may still take effect";
        assert_eq!(ChangeFailure::from(timeout).to_string(), expected);
    }

    #[test]
    fn parts_sum_up_to_what_is_done_and_what_may_be() {
        let failed = [("t-1".into(), ChangeFailure::not_done("no")), ("t-2".into(), ChangeFailure::unknown("late"))];
        let sum =
            |done: Option<&str>, failed| ChangeFailure::of_parts(done.map(Into::into), failed).unwrap().to_string();
        assert_eq!(ChangeFailure::of_parts(Some("all".into()), &[]), None);
        assert_eq!(sum(None, &failed[..1]), "not done: t-1: no");
        assert_eq!(sum(Some("emptied t-0"), &failed[..1]), "partly done: emptied t-0; not done for t-1: no");
        assert_eq!(
            sum(None, &failed),
            "outcome unknown: t-2: late; the change may still take effect; 1 more failed for other reasons"
        );
    }
}
