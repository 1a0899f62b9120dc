//! Pure. The converse of `corruption_is_never_served`: a broker reports a replica as corrupt only if corruption was
//! injected into it. Re-replicating an intact replica would mask another bug, such as an incorrect epoch end offset
//! (KIP-279).

use crate::{
    event::observed::{AnyEvent, EventKinds, ObservedEvent},
    invariants::{Invariant, Reliance},
    ledger::Ledger,
};
use broker_event::ReplicaEvent;

/// Detects false reports of log corruption.
pub struct NoFalseCorruptionReports;

impl Invariant for NoFalseCorruptionReports {
    fn name(&self) -> &'static str {
        "no_false_corruption_reports"
    }

    fn description(&self) -> &'static str {
        "68: a replica is reported as corrupt only if its data was corrupted"
    }

    fn reliance(&self) -> Reliance {
        Reliance::Nothing
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let AnyEvent::Replica(ReplicaEvent::CorruptionFound { partition }) = observed.event else { return Ok(()) };
        if ledger.is_corrupt(observed.broker, *partition) {
            return Ok(());
        }
        Err(format!("{partition}: broker {} reports its replica as corrupt, but it is intact", observed.broker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, orders},
    };
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_intact_replica_is_reported_corrupt() {
        let reports = |broker: i32| {
            let fixture = Fixture::new(NoFalseCorruptionReports).append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) });
            fixture.replica(broker, ReplicaEvent::CorruptionFound { partition: orders() }).verdict
        };
        assert!(reports(1).is_ok());
        assert!(reports(2).is_err());
    }
}
