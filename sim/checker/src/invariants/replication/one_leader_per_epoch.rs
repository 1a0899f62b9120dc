//! Pure. Only one broker appends as leader in a leader epoch, and a pair of offset and leader epoch identifies the same
//! batch on every replica (KIP-101, KIP-279).

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict};
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use storage::event::{AppendOrigin, LogEvent};

/// Detects split brain: two leaders, or two different batches at one offset, in the same leader epoch.
pub const INVARIANT: Invariant = Invariant {
    name: "one_leader_per_epoch",
    description: "one broker appends per leader epoch, and an offset in that epoch holds the same batch on all \
                  replicas",
    tier: Tier::Guarantee,
    ..Invariant::stateful::<OneLeaderPerEpoch>(&[EventKind::Log])
};

#[derive(Default)]
struct OneLeaderPerEpoch {
    appending: SortedMap<(TopicPartition, LeaderEpoch), BrokerId>,
}

impl Check for OneLeaderPerEpoch {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Log(LogEvent::Appended { partition, base_offset, leader_epoch, crc, origin, .. }) =
            observed.event
        else {
            return Ok(());
        };
        if *origin == AppendOrigin::Leader {
            let first = *self.appending.entry((*partition, *leader_epoch)).or_insert(observed.broker);
            if first != observed.broker {
                let second = observed.broker;
                return fail!(
                    Replica(observed.broker, *partition),
                    "{partition}: brokers {first} and {second} both append in leader epoch {leader_epoch}"
                );
            }
        }
        let crc = ledger.compaction.written_crc(*partition, *base_offset, *crc);
        let known = ledger.compaction.first_written_crc(*partition, *leader_epoch, *base_offset).unwrap_or(crc);
        // This also detects a leader that lost unsynced data and then leads again in the same epoch.
        if known != crc {
            return fail!(
                Replica(observed.broker, *partition),
                "{partition}: offset {base_offset} of leader epoch {leader_epoch} has CRC {known:08x}, but on \
                 broker {} has {crc:08x}",
                observed.broker
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_two_leaders_append_in_same_epoch() {
        let fixture = || Fixture::new(INVARIANT).append(1, 0, 4, 9, AppendOrigin::Leader);
        assert_eq!(fixture().append(2, 1, 5, 9, AppendOrigin::Leader).verdict, Ok(()));
        assert_violation(fixture().append(2, 1, 4, 9, AppendOrigin::Leader).verdict, "both append in leader epoch 4");
    }

    #[test]
    fn check_fails_when_batches_differ_at_same_offset_and_epoch() {
        let fixture = || Fixture::new(INVARIANT).append(1, 0, 4, 9, AppendOrigin::Leader);
        assert_eq!(fixture().append(2, 0, 4, 9, AppendOrigin::Follower).verdict, Ok(()));
        assert_violation(
            fixture().append(2, 0, 4, 8, AppendOrigin::Follower).verdict,
            "has CRC 00000009, but on broker 2 has 00000008",
        );
    }
}
