//! Pure. Where a share partition without a start offset starts (`ShareGroupAutoOffsetResetStrategy`).
//!
//! | `share.auto.offset.reset` | Start offset |
//! |---|---|
//! | `earliest` | The log start offset |
//! | `latest` | The high watermark |
//! | `by_duration` | The first record that is at most that old on the leader's clock, or else the high watermark |
//!
//! A lookup may wait for the disk, so the leader may find any offset that was right between its start and its end.

use crate::ledger::{Entity, Ledger, Replica};
use metadata::config::{duration::parse_iso8601, group_keys::SHARE_AUTO_OFFSET_RESET};
use protocol::{
    ids::{BrokerId, Offset, TopicPartition, WallMillis},
    share::SharePartitionKey,
};

#[derive(Clone, Copy, Debug)]
enum Strategy {
    Earliest,
    Latest,
    Since(WallMillis),
}

/// A leader's lookup of the start offset, with what was true when it began.
pub struct StartLookup {
    tp: TopicPartition,
    strategy: Strategy,
    log_start_offset: Offset,
    high_watermark: Offset,
}

impl StartLookup {
    pub fn begin(ledger: &Ledger, broker: BrokerId, key: &SharePartitionKey, replica: &Replica) -> Self {
        let configs = &ledger.metadata.published_by(broker).configs;
        let configured = configs.of_group(&key.group_id, SHARE_AUTO_OFFSET_RESET).unwrap_or_default();
        let now_ms = ledger.wall_ms(broker);
        let strategy = match configured.trim().strip_prefix("by_duration:").and_then(parse_iso8601) {
            Some(age) => Strategy::Since(WallMillis((i128::from(now_ms) - age.as_millis()).max(0) as i64)),
            None if configured.trim() == "earliest" => Strategy::Earliest,
            None => Strategy::Latest,
        };
        Self { tp: key.tp, strategy, log_start_offset: replica.client_start(), high_watermark: replica.high_watermark }
    }

    pub fn check(&self, ledger: &Ledger, replica: &Replica, chosen: Offset) -> Result<(), String> {
        let ends = (self.high_watermark, replica.high_watermark);
        let (lowest, highest) = match self.strategy {
            Strategy::Earliest => (self.log_start_offset, replica.client_start()),
            Strategy::Latest => ends,
            Strategy::Since(time) => {
                self.first_since(ledger, replica, time, chosen).map_or(ends, |first| (first, first))
            }
        };
        if !(lowest..=highest).contains(&chosen) {
            return Err(format!("starts at offset {chosen}, but {:?} is from {lowest} to {highest}", self.strategy));
        }
        Ok(())
    }

    /// Returns the first record since `time` that the leader has chosen, or cannot have missed.
    fn first_since(&self, ledger: &Ledger, replica: &Replica, time: WallMillis, chosen: Offset) -> Option<Offset> {
        let batches = ledger.batches_from(self.tp, replica, Offset::ZERO).between(Offset::ZERO, replica.high_watermark);
        let records =
            batches.iter().filter_map(|batch| ledger.written.get(self.tp, batch)).flat_map(|batch| &batch.timestamps);
        let recent = records.filter(|(offset, timestamp)| *offset >= self.log_start_offset && *timestamp >= time);

        let is_certain = |offset: Offset| {
            (replica.client_start()..self.high_watermark).contains(&offset)
                && !ledger.compaction.history(self.tp).is_some_and(|history| history.is_record_removed(offset))
                && !super::INVARIANT.is_excused(ledger, &Entity::offset(self.tp, offset))
        };
        recent.map(|(offset, _)| *offset).find(|offset| *offset == chosen || is_certain(*offset))
    }
}
