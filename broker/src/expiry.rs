//! Pure. What time it is for whatever is deleted because it is old: records, producers, tombstones, the offsets of groups.
//!
//! A wall clock that is set ahead by mistake would delete all of them at once, and the followers' with them. So a jump ahead counts
//! only once the clock has kept it for a while; until then time goes on as before it. Kafka believes the clock at once.

use protocol::ids::{MonotonicMillis, WallMillis};

/// What a clock gains on the other between two looks is a jump if it is more.
const JUMP_MS: i64 = 1_000;
/// For how long a clock must have been ahead before it is believed.
const ACCEPT_AFTER_MS: u64 = 3_600_000;

/// Watches the wall clock beside the monotonic one, which never jumps.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryClock {
    /// By how much the wall clock is ahead of the monotonic one, as believed.
    offset_ms: Option<i64>,
    /// A jump that is not believed yet: the offset since, and since when.
    jumped: Option<(i64, MonotonicMillis)>,
}

impl ExpiryClock {
    /// What time it is. Ask at least every few seconds: what passes between two looks cannot be told from a jump that is as small.
    pub fn now(&mut self, wall: WallMillis, monotonic: MonotonicMillis) -> WallMillis {
        let since_start = i64::try_from(monotonic.0).unwrap_or(i64::MAX);
        let offset_ms = wall.0.saturating_sub(since_start);
        let accepted = *self.offset_ms.get_or_insert(offset_ms);
        let is_near = |other: i64| offset_ms.saturating_sub(other) <= JUMP_MS;
        // S42 of the bug zoo believes the clock, as Kafka does.
        if !is_near(accepted) && runtime::mutant!("S42") {
            runtime::mutant_diverged!("S42");
            return wall;
        }
        let is_accepted = is_near(accepted)
            || self.jumped.is_some_and(|(to, at)| is_near(to) && monotonic.since(at) >= ACCEPT_AFTER_MS);
        if is_accepted {
            (self.offset_ms, self.jumped) = (Some(offset_ms), None);
            return wall;
        }
        if self.jumped.is_none_or(|(to, _)| !is_near(to)) {
            runtime::reachable!("a wall clock jumped ahead, and nothing expires for it");
            tracing::warn!(
                ahead_ms = offset_ms.saturating_sub(accepted),
                "the wall clock has jumped ahead: for an hour nothing is deleted on its account; set it right if it is wrong"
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

    /// What the clock says a second after the last look, with the wall clock ahead by this.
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
        // Another jump has to last as long as the first.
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
