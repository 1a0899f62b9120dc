//! Pure. The converse of `corruption_is_never_served`: a broker reports a replica as corrupt only if corruption was
//! injected into it. Re-replicating an intact replica would mask another bug, such as an incorrect epoch end offset
//! (KIP-279). A torn write that counted as damage would need an operator.

use crate::invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use broker_events::ReplicaEvent;
use storage::event::LogEvent;

/// Detects false reports of log corruption.
pub const INVARIANT: Invariant = Invariant {
    name: "no_false_corruption_reports",
    description: "a replica is reported as corrupt only if its data was corrupted",
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Log], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let (AnyEvent::Replica(ReplicaEvent::CorruptionFound { partition })
    | AnyEvent::Log(LogEvent::Damaged { partition, .. })) = observed.event
    else {
        return Ok(());
    };
    if ledger.corruption.is_corrupt(observed.broker, *partition) {
        return Ok(());
    }
    fail!(
        Replica(observed.broker, *partition),
        "{partition}: broker {} reports its replica as corrupt, but it is intact",
        observed.broker
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, assert_violation, orders},
    };
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_intact_replica_is_reported_corrupt() {
        let reports = |broker: i32| {
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) });
            fixture.replica(broker, ReplicaEvent::CorruptionFound { partition: orders() }).verdict
        };
        assert_eq!(reports(1), Ok(()));
        assert_violation(reports(2), "reports its replica as corrupt, but it is intact");
    }
}
