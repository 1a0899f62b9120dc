//! Pure. The clock for time-based retention and expiration of records, producer state, tombstones and committed
//! offsets.
//!
//! A wall clock that is set forward by mistake would expire all of them at once, on the followers too. A forward jump
//! is therefore accepted only after it has persisted for an hour; until then, time advances as if there had been no
//! jump. Kafka trusts the wall clock immediately.

use protocol::ids::{MonotonicMillis, WallMillis};
use runtime::mutant;

/// The wall clock has jumped if it gains more than this on the monotonic clock between two readings.
const JUMP_MS: i64 = 1_000;
/// How long a forward jump must persist before it is accepted.
const ACCEPT_AFTER_MS: u64 = 3_600_000;

/// Detects forward jumps of the wall clock by comparing it with the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryClock {
    /// The accepted offset of the wall clock from the monotonic clock, in milliseconds.
    offset_ms: Option<i64>,
    /// A jump that is not accepted yet: the new offset, and the time at which it was first observed.
    jumped: Option<(i64, MonotonicMillis)>,
}

impl ExpiryClock {
    /// Returns the time to use for expiration. Call it at least every few seconds: drift that accumulates between two
    /// calls is indistinguishable from a jump of the same size.
    #[mutant("clock-jump-deletes-segments", is_near(accepted) => true)]
    pub fn now(&mut self, wall: WallMillis, monotonic: MonotonicMillis) -> WallMillis {
        let since_start = i64::try_from(monotonic.0).unwrap_or(i64::MAX);
        let offset_ms = wall.0.saturating_sub(since_start);
        let accepted = *self.offset_ms.get_or_insert(offset_ms);
        let is_near = |other: i64| offset_ms.saturating_sub(other) <= JUMP_MS;
        let is_accepted = is_near(accepted)
            || self.jumped.is_some_and(|(to, at)| is_near(to) && monotonic.since(at) >= ACCEPT_AFTER_MS);
        if is_accepted {
            self.offset_ms = Some(offset_ms);
            self.jumped = None;
            return wall;
        }
        if self.jumped.is_none_or(|(to, _)| !is_near(to)) {
            runtime::reachable!("expiry clock ignores a forward jump of the wall clock");
            tracing::warn!(
                ahead_ms = offset_ms.saturating_sub(accepted),
                "wall clock jumped forward: retention and expiration ignore the jump for one hour; correct the \
                 clock if it is wrong"
            );
            self.jumped = Some((offset_ms, monotonic));
        }
        WallMillis(since_start.saturating_add(accepted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// Reads the clock after `seconds` with the wall clock `ahead_ms` ahead, and returns how far the result is ahead,
    /// in milliseconds.
    fn ahead(clock: &mut ExpiryClock, seconds: u64, ahead_ms: i64) -> i64 {
        let passed = seconds * 1_000;
        clock.now(WallMillis(7 * DAY + passed as i64 + ahead_ms), MonotonicMillis(passed)).0 - 7 * DAY - passed as i64
    }

    #[test]
    fn expiry_clock_accepts_forward_jump_only_after_one_hour() {
        let mut clock = ExpiryClock::default();
        assert_eq!(ahead(&mut clock, 1, 0), 0);
        assert_eq!(ahead(&mut clock, 2, 30 * DAY), 0);
        assert_eq!(ahead(&mut clock, 3_601, 30 * DAY), 0);
        assert_eq!(ahead(&mut clock, 3_602, 30 * DAY), 30 * DAY);
        assert_eq!(ahead(&mut clock, 3_603, 30 * DAY), 30 * DAY);
    }

    #[test]
    fn expiry_clock_ignores_forward_jump_when_it_is_reverted() {
        let mut clock = ExpiryClock::default();
        let readings = [(1, 0), (2, 30 * DAY), (10, 0), (11, 0)].map(|(at, by)| ahead(&mut clock, at, by));
        assert_eq!(readings, [0; 4]);
        // A later jump must again persist for the full period.
        assert_eq!(ahead(&mut clock, 3_700, 30 * DAY), 0);
    }

    #[test]
    fn expiry_clock_accepts_backward_jumps_and_gradual_corrections() {
        let mut clock = ExpiryClock::default();
        let readings = [(1, 0), (2, 900), (3, 1_800), (4, -DAY)].map(|(at, by)| ahead(&mut clock, at, by));
        assert_eq!(readings, [0, 900, 1_800, -DAY]);
    }

    #[test]
    fn expiry_clock_restarts_waiting_period_after_second_jump() {
        let mut clock = ExpiryClock::default();
        assert_eq!(ahead(&mut clock, 1, 0), 0);
        assert_eq!(ahead(&mut clock, 2, DAY), 0);
        assert_eq!(ahead(&mut clock, 3_000, 9 * DAY), 0);
        assert_eq!(ahead(&mut clock, 3_700, 9 * DAY), 0);
        assert_eq!(ahead(&mut clock, 6_600, 9 * DAY), 9 * DAY);
    }
}
