//! Pure. A follower's high watermark never exceeds the committed offset, and below it the follower's log matches the
//! committed log. Only a leader commits records; a follower just learns the high watermark.

use crate::{
    event::observed::{AnyEvent, EventKinds, ObservedEvent},
    invariants::{Invariant, Reliance},
    ledger::Ledger,
};
use broker::event::ReplicaEvent;
use protocol::ids::Offset;

/// Detects follower high watermarks that cover uncommitted or divergent records.
pub struct FollowerHighWatermarkIsCommitted;

impl Invariant for FollowerHighWatermarkIsCommitted {
    fn name(&self) -> &'static str {
        "follower_high_watermark_is_committed"
    }

    fn description(&self) -> &'static str {
        "23: a follower has only committed records below its high watermark"
    }

    fn reliance(&self) -> Reliance {
        Reliance::ReplicaBatches
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let (AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, high_watermark, leading: false, .. })
        | AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, high_watermark, .. })) = observed.event
        else {
            return Ok(());
        };
        let broker = observed.broker;
        let committed = ledger.true_high_watermark(*partition);
        // A log that was reset starts at its leader's log start offset, which is committed even if no high watermark
        // event showed it.
        let start = ledger.replica(broker, *partition).map_or(Offset::ZERO, |replica| replica.log_start_offset);
        if *high_watermark > committed.max(start) {
            return Err(format!(
                "{partition}: follower {broker} has high watermark {high_watermark}, above committed offset \
                 {committed}"
            ));
        }
        ledger.matches_committed(broker, *partition, *high_watermark).map_err(|difference| {
            format!("{partition}: follower {broker} with high watermark {high_watermark} holds {difference}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::Fixture;
    use storage::event::AppendOrigin;

    fn fixture(crc: u32) -> Fixture<FollowerHighWatermarkIsCommitted> {
        Fixture::new(FollowerHighWatermarkIsCommitted)
            .append(1, 0, 0, 9, AppendOrigin::Leader)
            .append(2, 0, 0, crc, AppendOrigin::Follower)
            .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
    }

    #[test]
    fn check_fails_when_follower_high_watermark_exceeds_committed_offset() {
        assert!(fixture(9).follower_high_watermark(2, 0, 1).verdict.is_ok());
        assert!(
            fixture(9).append(2, 1, 0, 9, AppendOrigin::Follower).follower_high_watermark(2, 0, 2).verdict.is_err()
        );
    }

    #[test]
    fn check_fails_when_follower_diverges_below_high_watermark() {
        assert!(fixture(8).follower_high_watermark(2, 0, 1).verdict.is_err());
    }
}
