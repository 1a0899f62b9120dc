//! Pure. How far the clocks of each node have been from the true time, which bounds how early it may take a record for
//! old.

use crate::time::SimTime;
use collections::SortedMap;
use protocol::ids::BrokerId;

/// A setting of one node's clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockSetting {
    /// When it took effect.
    pub at: SimTime,
    pub offset_ms: i64,
    pub rate_ppm: i64,
}

/// The largest errors of a wall clock, in milliseconds. Both include the drift, which stays after its fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockError {
    /// How far it was ahead.
    pub ahead_ms: u64,
    /// How far it was behind.
    pub behind_ms: u64,
    /// How far it has drifted in all.
    pub drift_ms: u64,
}

/// The settings that the clocks of each node have had.
#[derive(Default)]
pub struct ClockHistory {
    settings: SortedMap<BrokerId, Vec<ClockSetting>>,
}

impl ClockHistory {
    /// Returns whether all clocks have always had the true time.
    pub(super) fn are_exact(&self) -> bool {
        self.settings.keys().all(|node| self.is_exact(*node))
    }

    /// Like [`Self::are_exact`], for one node.
    pub(super) fn is_exact(&self, node: BrokerId) -> bool {
        self.settings.get(&node).into_iter().flatten().all(|setting| (setting.offset_ms, setting.rate_ppm) == (0, 0))
    }

    /// Returns what a node's monotonic clock reads at the time of the latest event, in milliseconds.
    pub(super) fn monotonic_ms(&self, node: BrokerId, now: SimTime) -> i64 {
        let settings = self.settings.get(&node).map_or(&[][..], Vec::as_slice);
        let ends = settings.iter().skip(1).map(|next| next.at).chain([now]);
        let mut nanos = i128::from(now.as_nanos());
        for (setting, end) in settings.iter().zip(ends) {
            let lasted_nanos = (end - setting.at).as_nanos() as i128;
            nanos += (lasted_nanos * i128::from(setting.rate_ppm)).div_euclid(1_000_000);
        }
        (nanos / 1_000_000) as i64
    }

    /// Like `monotonic_ms`, for the wall clock. It counts from the start date of the run.
    pub fn wall_ms(&self, node: BrokerId, now: SimTime) -> i64 {
        let latest = self.settings.get(&node).and_then(|settings| settings.last());
        self.monotonic_ms(node, now) + latest.map_or(0, |setting| setting.offset_ms)
    }

    /// Returns the largest errors of a node's clock since a time.
    pub fn error(&self, node: BrokerId, since: SimTime, now: SimTime) -> ClockError {
        let settings = self.settings.get(&node).map_or(&[][..], Vec::as_slice);
        let ends = settings.iter().skip(1).map(|next| next.at).chain([now]);
        let mut ahead = 0;
        let mut behind = 0;
        let mut drift_ms = 0;
        for (setting, end) in settings.iter().zip(ends) {
            let lasted_ms = (end - setting.at).as_nanos().div_ceil(1_000_000) as u64;
            drift_ms += (lasted_ms * setting.rate_ppm.unsigned_abs()).div_ceil(1_000_000);
            if end >= since {
                (ahead, behind) = (setting.offset_ms.max(ahead), setting.offset_ms.min(behind));
            }
        }
        ClockError { ahead_ms: ahead.unsigned_abs() + drift_ms, behind_ms: behind.unsigned_abs() + drift_ms, drift_ms }
    }

    /// Returns by how many milliseconds a timestamp that any node took since a time can be too early.
    pub fn timestamp_error_ms(&self, since: SimTime, now: SimTime) -> u64 {
        self.settings.keys().map(|node| self.error(*node, since, now).behind_ms).max().unwrap_or(0)
    }

    /// Returns by how many milliseconds a node can overestimate the age of a delete horizon. A broker distrusts a jump
    /// of its clock, also the one that corrects it, so an error can outlast its fault.
    pub fn age_error_ms(&self, node: BrokerId, now: SimTime) -> u64 {
        self.error(node, SimTime::START, now).ahead_ms + self.timestamp_error_ms(SimTime::START, now)
    }

    pub(super) fn set(&mut self, node: BrokerId, setting: ClockSetting) {
        self.settings.entry(node).or_default().push(setting);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{event::ClusterEvent, invariants::fixture::Fixture};

    #[test]
    fn clock_error_covers_only_its_node_and_its_period_except_for_drift() {
        let set = |offset_ms, rate_ppm| ClusterEvent::ClockSet { broker: 1, offset_ms, rate_ppm };
        let fixture = Fixture::default().inject(set(5_000, 10_000)).wait(10).inject(set(0, 0));
        let ledger = fixture.wait(10).inject(ClusterEvent::Healed).ledger;
        assert_eq!(
            ledger.clocks.error(BrokerId(1), SimTime::START, ledger.now),
            ClockError { ahead_ms: 5_101, behind_ms: 101, drift_ms: 101 }
        );
        assert_eq!(ledger.clocks.error(BrokerId(1), SimTime::from_millis(15_000), ledger.now).ahead_ms, 101);
        assert_eq!(ledger.clocks.error(BrokerId(2), SimTime::START, ledger.now), ClockError::default());
    }
}
