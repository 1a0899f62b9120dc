//! Pure. The cleaner removes no record that is younger than `min.compaction.lag.ms` (KIP-58), so that a consumer that
//! lags by less sees every value.
//!
//! As in Kafka, this does not hold for the part of a log that was compacted before the lag was raised. A fault of
//! any clock excuses it.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
    time::whole_millis,
};
use collections::SortedMap;
use metadata::config::topic_keys;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// Detects a cleaner that removes recent records.
pub const INVARIANT: Invariant = Invariant {
    name: "compaction_waits_for_lag",
    description: "compaction removes no record that is younger than min.compaction.lag.ms",
    // The ledger does not know the configs of a broker whose metadata was rolled back.
    needs: &[Guarantee::MetadataHistory, Guarantee::TrueClocks],
    ..Invariant::stateful::<CompactionWaitsForLag>(&[EventKind::Log])
};

#[derive(Default)]
struct CompactionWaitsForLag {
    /// The highest offset up to which each log has been compacted.
    clean_below: SortedMap<(BrokerId, TopicPartition), Offset>,
}

impl Check for CompactionWaitsForLag {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Log(LogEvent::Cleaned { partition: tp, to, batches, .. }) = observed.event else { return Ok(()) };
        let broker = observed.broker;
        let clean_below = self.clean_below.entry((broker, *tp)).or_default();
        let first_dirty = std::mem::replace(clean_below, (*to).max(*clean_below));

        let lags = ledger.configs().recent_topic_values(broker, tp.topic_id, topic_keys::MIN_COMPACTION_LAG_MS);
        let lag_ms = lags.into_iter().min().map_or(0, whole_millis) as i64;
        let Some(replica) = ledger.nodes.replica(broker, *tp) else { return Ok(()) };
        // A segment that is partly deleted is not dirty.
        let first_dirty = first_dirty.max(replica.log_start_offset);
        if lag_ms == 0 {
            return Ok(());
        }

        let now_ms = ledger.wall_ms(broker);
        for cleaned in batches.iter().filter(|cleaned| cleaned.base_offset >= first_dirty) {
            let written = replica.log.at(cleaned.base_offset).and_then(|batch| ledger.written.get(*tp, batch));
            for (offset, timestamp) in written.iter().flat_map(|written| &written.timestamps) {
                let age_ms = now_ms.saturating_sub(timestamp.0);
                if age_ms < lag_ms && cleaned.removed.contains(offset) {
                    return fail!(
                        Replica(broker, *tp),
                        "{tp}: broker {broker} compacts offset {offset} at an age of {age_ms} ms, but \
                         min.compaction.lag.ms is {lag_ms}"
                    );
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use metadata::record::ConfigResource;
    use storage::event::CleanedBatch;

    /// Compacts the first two offsets, and removes these.
    fn clean(fixture: Fixture, removed: &[Offset]) -> Fixture {
        let remove = |&offset: &Offset| CleanedBatch {
            base_offset: offset,
            last_offset: offset,
            crc: None,
            removed: vec![offset],
        };
        let batches = removed.iter().map(remove).collect();
        fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches })
    }

    fn with_lag(fixture: Fixture) -> Fixture {
        let topic = ConfigResource::Topic("orders".into());
        fixture.configure(topic, "min.compaction.lag.ms", Some("30000")).publish_metadata(1).wait(5)
    }

    #[test]
    fn check_fails_when_recent_record_is_removed_from_dirty_part() {
        // The records are 60 s and 10 s old.
        let written = || Fixture::new(INVARIANT).timed_log(&[0, 50_000], 2);
        assert_eq!(clean(with_lag(written()), &[Offset(0)]).verdict, Ok(()));
        assert_violation(clean(with_lag(written()), &[Offset(1)]).verdict, "compacts offset 1 at an age of 15");
        assert_eq!(clean(with_lag(clean(written(), &[])), &[Offset(1)]).verdict, Ok(()));
    }
}
