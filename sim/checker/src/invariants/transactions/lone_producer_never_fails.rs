//! Pure. A producer that is alone with its transactional id gets no fatal error: it survives coordinator failovers,
//! transaction timeouts, empty transactions and the exhaustion of its epoch (KIP-360, KIP-890).
//!
//! Exemptions: an InitProducerId that got no response may arrive late and fence it; its transactional id may expire;
//! and before transaction version 2, a repeated commit may meet a timeout or a delayed request (KAFKA-17754).

use crate::invariants::{InHistory, Invariant};
use history::transactions::AnomalyKind;

/// Detects fatal errors that neither another producer nor a delayed request explains.
pub const INVARIANT: Invariant = Invariant {
    name: "lone_producer_never_fails",
    description: "a producer that is alone with its transactional id gets no fatal error",
    in_history: InHistory::Always,
    ..Invariant::forbidding(&[AnomalyKind::FatalError])
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{PlayScript, Script, assert_violation};
    use client::UnansweredRequests;
    use protocol::{error_code::ErrorCode, transaction::TransactionVersion};

    fn fenced(script: Script, client: u32) -> Result<(), String> {
        script.fail(client, ErrorCode::ProducerFenced).check(INVARIANT)
    }

    #[test]
    fn check_fails_when_producer_without_successor_is_fenced() {
        let both = || Script::new().init_as(1, "a", (7, 0)).init_as(2, "a", (7, 1));
        assert_eq!(fenced(both(), 1), Ok(()));
        assert_violation(fenced(both(), 2), "client 2 is the only producer");
    }

    #[test]
    fn check_allows_one_fencing_for_each_unanswered_init() {
        let none = UnansweredRequests::default();
        let retried = || Script::new().unanswered(UnansweredRequests { inits: 1, ..none }).init(1).unanswered(none);
        assert_eq!(fenced(retried(), 1), Ok(()));
        assert_violation(
            fenced(retried().fail(1, ErrorCode::ProducerFenced).init_as(1, "id-1", (1, 2)), 1),
            "client 1 is the only producer",
        );
    }

    #[test]
    fn check_allows_fencing_of_repeated_commit_only_before_version_2() {
        let repeated = |version| {
            let unanswered = UnansweredRequests { commits: 1, ..UnansweredRequests::default() };
            fenced(Script::new().version(version).init(1).begin(1).invoke_commit(1).unanswered(unanswered), 1)
        };
        assert_eq!(repeated(TransactionVersion::V1), Ok(()));
        assert_violation(repeated(TransactionVersion::V2), "client 1 is the only producer");
    }
}
