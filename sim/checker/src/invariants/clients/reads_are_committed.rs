//! Pure. A consumer never receives a record at or above the highest high watermark that any leader of the partition has
//! had (KIP-392). Only offsets are compared, and only when the poll returns. So a record that was served too early
//! passes if it is committed by then.
//!
//! An unclean election can lower the high watermark. The old one still counts for a minute, because responses may be on
//! their way, and without limit for a slow consumer. It does not count for the consumer that reads all partitions at
//! the end of the run.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::SimTime,
};
use protocol::ids::Offset;

/// Detects reads of uncommitted records.
pub const INVARIANT: Invariant = Invariant {
    name: "reads_are_committed",
    description: "consumers read only committed records",
    tier: Tier::Guarantee,
    ..Invariant::stateless(&[EventKind::Client], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Client(
        ClientEvent::Polled { from, offset, reader, .. } | ClientEvent::PolledForeign { from, offset, reader },
    ) = observed.event
    else {
        return Ok(());
    };
    // The final drain is a new client and all brokers have current metadata by then, so it gets no grace period.
    let at = match *reader {
        ClientEvent::DRAIN => SimTime::NEVER,
        // A slow consumer may have fetched the record long before it processes it.
        _ if ledger.setup.slow_clients.contains(&observed.broker) => SimTime::START,
        _ => ledger.now,
    };
    let committed = ledger.committed.get(from.by_id()).map_or(Offset::ZERO, |committed| committed.readable_end(at));
    if *offset < committed {
        return Ok(());
    }
    fail!(
        offset(from.by_id(), *offset),
        "{from}: a record was read at offset {offset}, but only offsets below {committed} are committed"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, elected};
    use metadata::record::LeaderRecoveryState;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_record_above_high_watermark_is_read() {
        let fixture = || {
            let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
            fixture.append(1, 1, 0, 8, AppendOrigin::Leader).high_watermark(1, 0, 1, &[1, 2], &[1, 2])
        };
        assert_eq!(fixture().polled(1, 0, 0).verdict, Ok(()));
        assert_violation(fixture().polled(2, 1, 0).verdict, "only offsets below 1 are committed");
    }

    #[test]
    fn check_allows_reading_record_lost_in_unclean_election_only_briefly() {
        let reads_after = |seconds, reader| {
            let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture
                .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
                .record(elected(2, Some(LeaderRecoveryState::Recovering)));
            fixture.lead(2, 1, 0).wait(seconds).polled(1, 0, reader).verdict
        };
        assert_eq!(reads_after(50, 0), Ok(()));
        assert_violation(reads_after(70, 0), "only offsets below 0 are committed");
        assert_violation(reads_after(1, ClientEvent::DRAIN), "only offsets below 0 are committed");
    }

    #[test]
    fn check_fails_when_partition_without_committed_records_is_read() {
        let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
        assert_violation(fixture.polled(1, 0, 0).verdict, "only offsets below 0 are committed");
    }
}
