//! Pure. The offsets that describe a log lie between what its leader had before the request and what is true now.

use super::require;
use crate::{
    event::{Entry, Exchange},
    ledger::{Batch, Ledger},
};
use protocol::{
    api,
    ids::{Offset, TopicPartition},
};
use std::ops::RangeInclusive;

/// The timestamps with which ListOffsets asks for the end and for the start of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Checks a partition of a Fetch, ListOffsets, OffsetForLeaderEpoch or Produce response.
pub(super) fn check(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let Some(tp) = entry.partition_in(&ledger.metadata.image).filter(|_| entry.fields.has("error_code")) else {
        return Ok(());
    };
    let before = || {
        ledger.availability().image_when(exchange.broker, exchange.sent_at).and_then(|image| entry.partition_in(image))
    };
    if entry.topic_id.is_none() && before() != Some(tp) {
        // The name may have meant an earlier topic.
        return Ok(());
    }
    let log = LogBounds::new(ledger, exchange, tp);
    let within = |name: &str, range: RangeInclusive<Offset>| {
        let offset = Offset(entry.fields.number(name));
        require(range.contains(&offset), || format!("{name} {offset}, not {} to {}", range.start(), range.end()))
    };
    let asked = |name| exchange.request_for(entry).map_or(i64::MIN, |sent| sent.number(name));
    match exchange.api.key {
        api::FETCH => {
            within("log_start_offset", Offset::ZERO..=log.start_max)?;
            within("high_watermark", log.high_watermark_min..=log.high_watermark_max)?;
            within("last_stable_offset", Offset::ZERO..=Offset(entry.fields.number("high_watermark")))
        }
        api::LIST_OFFSETS => match (asked("timestamp"), exchange.request().number("isolation_level")) {
            (EARLIEST, _) => within("offset", Offset::ZERO..=log.start_max),
            (LATEST, 1) => {
                within("offset", log.last_stable_offset_min()..=ledger.contents().last_stable_offset_max(tp))
            }
            (LATEST, _) => within("offset", log.high_watermark_min..=log.high_watermark_max),
            _ => within("offset", Offset(-1)..=log.high_watermark_max),
        },
        api::OFFSET_FOR_LEADER_EPOCH => log.check_epoch_end(asked("leader_epoch"), entry.fields.number("end_offset")),
        _ => within("log_start_offset", Offset(-1)..=log.start_max),
    }
}

/// What a broker may say about a partition.
struct LogBounds<'a> {
    ledger: &'a Ledger,
    tp: TopicPartition,
    /// Whether a later leader has started. The broker's log may then continue with batches that are never committed.
    is_replaced: bool,
    start_max: Offset,
    /// The broker's own high watermark before the request, if it has been the leader ever since.
    high_watermark_min: Offset,
    high_watermark_max: Offset,
}

impl<'a> LogBounds<'a> {
    fn new(ledger: &'a Ledger, exchange: &Exchange, tp: TopicPartition) -> Self {
        let Exchange { broker, sent_at, .. } = *exchange;
        let own_start = ledger.nodes.replica(broker, tp).map_or(Offset::ZERO, |replica| replica.log_start_offset);
        let before = ledger.health.high_watermark_at(broker, tp, sent_at);
        Self {
            ledger,
            tp,
            is_replaced: ledger.committed.get(tp).and_then(|it| it.leader).is_some_and(|(id, _)| id != broker),
            start_max: ledger.committed.deleted_below(tp).max(own_start),
            high_watermark_min: before
                .filter(|_| ledger.availability().leading_since(broker, tp) < sent_at)
                .unwrap_or(Offset::ZERO),
            high_watermark_max: ledger.committed.true_high_watermark(tp),
        }
    }

    fn last_stable_offset_min(&self) -> Offset {
        let committed = self.ledger.committed.get(self.tp);
        committed.map_or(Offset::ZERO, |it| it.transactions.last_stable_offset(self.high_watermark_min))
    }

    /// An end that is too early makes a consumer rewind, and one that is too late hides a truncation from it (KIP-320).
    fn check_epoch_end(&self, epoch: i64, end: i64) -> Result<(), String> {
        let Some(committed) = self.ledger.committed.get(self.tp) else { return Ok(()) };
        if end < 0 {
            return Ok(());
        }
        let end = Offset(end);
        let contradicted_by = |batch: &Batch| {
            format!(
                "end offset {end} of leader epoch {epoch}, but offset {} has epoch {}",
                batch.base_offset, batch.leader_epoch
            )
        };

        // Too early: no later epoch has begun at `end`.
        if let Some(after) = committed.log.containing(end)
            && after.end() <= self.high_watermark_min
            && i64::from(after.leader_epoch.0) <= epoch
            && !self.ledger.compaction.is_compacted_away(self.tp, after)
        {
            return Err(contradicted_by(after));
        }

        // Compaction may have removed the batches at the boundary before the leader copied the log.
        if self.ledger.health.compacts || self.is_replaced {
            return Ok(());
        }

        // Too late: a later epoch has begun before `end`.
        if let Some(before) = committed.log.containing(Offset(end.0 - 1))
            && end > self.start_max
            && i64::from(before.leader_epoch.0) > epoch
        {
            return Err(contradicted_by(before));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::invariants::{
        clients::responses_match_cluster::INVARIANT,
        fixture::{Fixture, assert_violation, epoch_end},
    };
    use broker_events::ReplicaEvent;
    use storage::event::AppendOrigin;

    #[test]
    fn only_replaced_leader_may_end_its_epoch_within_later_one() {
        let verdict = |broker| {
            let fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0).lead(2, 1, 0);
            let image = ReplicaEvent::MetadataImage { next: fixture.ledger.metadata.image.offset(), digest: 0 };
            let fixture = fixture.replica(broker, image).append(2, 0, 1, 7, AppendOrigin::Leader);
            fixture.high_watermark(2, 1, 1, &[2, 3], &[2, 3]).wait(2).exchange(broker, epoch_end(0, 1)).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        assert_violation(verdict(2), "has epoch 1");
    }
}
