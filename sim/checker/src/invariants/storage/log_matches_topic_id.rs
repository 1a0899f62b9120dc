//! Pure. Topic recreation: a log that is opened for a topic holds only records that were written under that topic id,
//! and none from an earlier topic of the same name (KAFKA-14616).
//!
//! The check has two parts. The first log that a broker opens for a partition of that id is empty. And each batch that
//! log recovery scans was once written to that partition, also by a write that failed, unless a fault has corrupted it.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use collections::SortedSet;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;

/// Detects logs that are opened with records of another topic.
pub const INVARIANT: Invariant = Invariant {
    name: "log_matches_topic_id",
    description: "a log holds only records of its topic id, never those of an earlier topic of the same name",
    ..Invariant::stateful::<LogMatchesTopicId>(&[EventKind::Log])
};

#[derive(Default)]
struct LogMatchesTopicId {
    /// The replicas that were ever opened or written to.
    known: SortedSet<(BrokerId, TopicPartition)>,
}

/// Returns whether any replica ever appended this batch to the partition.
fn is_written(ledger: &Ledger, (tp, at, epoch, crc): (TopicPartition, Offset, LeaderEpoch, u32)) -> bool {
    ledger.compaction.first_written_crc(tp, epoch, at) == Some(ledger.compaction.written_crc(tp, at, crc))
}

impl Check for LogMatchesTopicId {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { partition, .. }) => {
                self.known.insert((broker, *partition));
                Ok(())
            }
            AnyEvent::Log(LogEvent::Recovered { partition, base_offset, leader_epoch, crc, .. })
                // The CRC covers neither the leader epoch nor the base offset, so either may be corrupt. A corrupt
                // epoch shows only at the next batch, so its batch may survive as the last one in the log.
                if !ledger.corruption.offsets(broker, *partition).any(|corrupt| {
                    corrupt == *base_offset || is_written(ledger, (*partition, corrupt, *leader_epoch, *crc))
                }) && !is_written(ledger, (*partition, *base_offset, *leader_epoch, *crc)) =>
            {
                fail!(Replica(broker, *partition), "{partition}: broker {broker} recovered batch {crc:08x} of leader epoch {leader_epoch} at \
                     offset {base_offset}, which was never written to this topic")
            }
            AnyEvent::Log(LogEvent::Opened { partition, log_start_offset, log_end_offset, .. }) => {
                if self.known.insert((broker, *partition)) && log_end_offset > log_start_offset {
                    return fail!(Replica(broker, *partition), "{partition}: broker {broker} never hosted this topic, but opened a log with offsets \
                         {log_start_offset} to {log_end_offset}");
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, assert_violation, orders, timed_batch},
    };
    use protocol::{
        ids::{ProducerEpoch, ProducerId, Sequence},
        record_batch::BatchHeader,
    };
    use storage::event::{AppendOrigin, LogWrite};

    fn opened(end: i64) -> LogEvent {
        LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(end),
            truncated_bytes: 0,
        }
    }

    #[test]
    fn check_fails_when_new_replica_opens_non_empty_log() {
        let fixture = || Fixture::new(INVARIANT).append(2, 0, 0, 9, AppendOrigin::Leader);
        assert_eq!(fixture().log(1, opened(0)).verdict, Ok(()));
        assert_violation(fixture().log(1, opened(1)).verdict, "never hosted this topic");
    }

    fn recovered(crc: u32) -> LogEvent {
        LogEvent::Recovered {
            partition: orders(),
            base_offset: Offset(0),
            last_offset: Offset(0),
            leader_epoch: LeaderEpoch(0),
            crc,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            kind: storage::event::BatchKind::Plain,
        }
    }

    #[test]
    fn recovery_may_find_only_the_batch_of_the_failed_write() {
        let batches = timed_batch(0, 1);
        let crc = BatchHeader::parse(&batches).unwrap().crc;
        let failed = || {
            let mut fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0);
            fixture.ledger.written.observe(&LogWrite { partition: orders(), batches: batches.clone() });
            fixture.log(1, LogEvent::Failed { partition: orders(), writing: Offset(1) })
        };
        assert_eq!(failed().log(1, recovered(crc)).verdict, Ok(()));
        assert_violation(failed().log(1, recovered(crc ^ 1)).verdict, "was never written to this topic");
    }

    #[test]
    fn check_fails_when_recovered_batch_was_never_written() {
        let fixture = || Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
        assert_eq!(fixture().log(1, recovered(9)).verdict, Ok(()));
        assert_violation(fixture().log(1, recovered(8)).verdict, "was never written to this topic");
        // The batch's base offset is corrupt.
        let corrupted = || {
            let other = fixture().append(1, 1, 0, 8, AppendOrigin::Leader);
            other.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(1) })
        };
        assert_eq!(corrupted().log(1, recovered(8)).verdict, Ok(()));
        assert_violation(corrupted().log(1, recovered(7)).verdict, "was never written to this topic");
    }
}
