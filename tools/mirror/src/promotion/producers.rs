//! Looks for producers that are only idle in the source. Their next records would never reach the target.
//!
//! Kafka does not say who is connected, and ACLs do not bind a super user. So the operator must confirm that the producers are
//! stopped. In case one was forgotten, each partition must also have been silent for twice as long as it has paused between its
//! latest records, as far as the patience lasts.

use crate::{ClusterRole::Source, Mirror, MirrorError, STEP_TIMEOUT, requests::offset_lookup};
use client::{ClientError, IsolationLevel, PartitionName};
use collections::SortedMap;
use protocol::ids::{Offset, WallMillis};
use runtime::time;
use std::time::Duration;

/// Asks ListOffsets for the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: WallMillis = WallMillis(-3);
/// The search for pauses goes back from the last record in steps that grow by half, from the first to the second of these.
const LOOK_BACK_MS_MIN: i64 = 1_000;
const LOOK_BACK_MS_MAX: i64 = 3_600_000;
/// The search finds at least two thirds of a regular pause, so this outlasts it.
const SILENCE_PER_PAUSE: i64 = 2;

/// When a partition got its last record, and how long it has paused before.
struct WriteRhythm {
    last_at: WallMillis,
    /// The least length of each pause that was found, by the offset that ended it.
    pauses_ms: SortedMap<Offset, i64>,
}

impl WriteRhythm {
    /// Returns how much longer the partition must be silent, to outlast each pause for which the patience suffices.
    fn silence_left(&self, now: WallMillis, patience: Duration) -> Duration {
        let silent_ms = now.0.saturating_sub(self.last_at.0).max(0);
        let left = |pause_ms: &i64| Duration::from_millis((SILENCE_PER_PAUSE * pause_ms - silent_ms).max(0) as u64);
        self.pauses_ms.values().map(left).filter(|left| *left <= patience).max().unwrap_or_default()
    }
}

impl Mirror {
    /// Returns for how long the source must get no record, so that no producer seems to be merely idle.
    ///
    /// # Errors
    /// The operator has not confirmed that the producers are stopped.
    pub(super) async fn silence_to_await(&self) -> Result<Duration, MirrorError> {
        if !self.options.are_producers_stopped {
            return Err(MirrorError::MayBeIdle);
        }
        if !self.options.outlasts_pauses {
            return Ok(Duration::ZERO);
        }

        let names = Vec::from_iter(self.progress.partitions().into_iter().map(|partition| partition.source));
        let rhythms = Box::pin(self.write_rhythms(&names)).await;
        let rhythms = rhythms.map_err(|error| Source.failed("look up the times of the records", error))?;
        let now = WallMillis(time::wall_now());
        Ok(rhythms.values().map(|rhythm| rhythm.silence_left(now, self.options.patience)).max().unwrap_or_default())
    }

    /// Looks up the first record from several times before the last. The partition was silent from each time until that
    /// record, which is a pause unless the record is its first.
    async fn write_rhythms(
        &self,
        names: &[PartitionName],
    ) -> Result<SortedMap<PartitionName, WriteRhythm>, ClientError> {
        let lookup = offset_lookup(&self.source, IsolationLevel::ReadUncommitted);
        let at = |timestamp| SortedMap::from_iter(names.iter().map(|name| (name.clone(), timestamp)));
        let firsts = lookup.offsets_for_times(at(WallMillis(0)), STEP_TIMEOUT).await?;
        let mut rhythms = SortedMap::new();
        for (name, last) in lookup.offsets_for_times(at(MAX_TIMESTAMP), STEP_TIMEOUT).await? {
            rhythms
                .extend(last.map(|last| (name, WriteRhythm { last_at: last.timestamp, pauses_ms: SortedMap::new() })));
        }

        let mut back_ms = LOOK_BACK_MS_MIN;
        while back_ms <= LOOK_BACK_MS_MAX {
            let mut times = SortedMap::new();
            for (name, rhythm) in &rhythms {
                let time = WallMillis(rhythm.last_at.0.saturating_sub(back_ms));
                if firsts.get(name).and_then(Option::as_ref).is_some_and(|first| first.timestamp < time) {
                    times.insert(name.clone(), time);
                }
            }
            for (name, found) in lookup.offsets_for_times(times.clone(), STEP_TIMEOUT).await? {
                if let (Some(found), Some(rhythm)) = (found, rhythms.get_mut(&name)) {
                    // A later step that finds the same record is further back.
                    rhythm.pauses_ms.insert(found.offset, (found.timestamp.0 - times[&name].0).min(back_ms));
                }
            }
            back_ms += back_ms / 2;
        }
        Ok(rhythms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_outlasts_the_longest_pause_that_the_patience_allows() {
        let seconds_left = |pauses_ms: &[i64]| {
            let pauses_ms = (0..).map(Offset).zip(pauses_ms.iter().copied()).collect();
            let rhythm = WriteRhythm { last_at: WallMillis(0), pauses_ms };
            rhythm.silence_left(WallMillis(4_000), Duration::from_secs(60)).as_secs()
        };
        assert_eq!(seconds_left(&[]), 0);
        assert_eq!(seconds_left(&[1_000, 30_000]), 56);
        assert_eq!(seconds_left(&[900_000, 5_000]), 6);
    }
}
