//! Pure. The brokers' latest fetches of the metadata log, from which DescribeQuorum shows how far behind each broker is.

use collections::SortedMap;
use protocol::ids::{BrokerId, MetadataOffset, MonotonicMillis};

/// How long a broker is listed after its last fetch (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const OBSERVER_SESSION_MS: u64 = 300_000;

/// What a controller knows of one broker's copy of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerFetch {
    /// The first record that the broker lacked.
    pub from: MetadataOffset,
    /// When the fetch arrived.
    pub at: MonotonicMillis,
    /// The latest time at which the controller had no more than the broker has now, if that is known.
    pub caught_up_at: Option<MonotonicMillis>,
    /// The end of the controller's metadata when the fetch arrived.
    end: MetadataOffset,
}

/// The latest fetch of each broker from this controller.
#[derive(Debug, Default)]
pub struct BrokerFetches(SortedMap<BrokerId, BrokerFetch>);

impl BrokerFetches {
    /// Records a fetch that arrives while the controller's metadata ends at `end` (`ReplicaState.updateFollowerState`).
    pub fn record(&mut self, broker_id: BrokerId, from: MetadataOffset, end: MetadataOffset, now: MonotonicMillis) {
        let caught_up_at = match self.0.get(&broker_id) {
            _ if from >= end => Some(now),
            Some(previous) if from >= previous.end => Some(previous.at),
            previous => previous.and_then(|previous| previous.caught_up_at),
        };
        self.0.insert(broker_id, BrokerFetch { from, at: now, caught_up_at, end });
    }

    /// Returns the brokers that have fetched within the last five minutes.
    pub fn recent(&self, now: MonotonicMillis) -> SortedMap<BrokerId, BrokerFetch> {
        let recent = self.0.iter().filter(|(_, fetch)| now < fetch.at.plus(OBSERVER_SESSION_MS));
        recent.map(|(broker_id, fetch)| (*broker_id, *fetch)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_is_caught_up_to_the_time_whose_end_it_has_reached() {
        let mut fetches = BrokerFetches::default();
        for (from, end, now, caught_up_at) in
            [(0, 5, 10, None), (5, 8, 20, Some(10)), (6, 9, 30, Some(10)), (9, 9, 40, Some(40))]
        {
            fetches.record(BrokerId(1), MetadataOffset(from), MetadataOffset(end), MonotonicMillis(now));
            assert_eq!(
                fetches.recent(MonotonicMillis(now))[&BrokerId(1)].caught_up_at,
                caught_up_at.map(MonotonicMillis)
            );
        }
        assert!(fetches.recent(MonotonicMillis(40 + OBSERVER_SESSION_MS)).is_empty());
    }
}
