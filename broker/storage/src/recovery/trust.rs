//! Pure. What log recovery may take on trust, decided once from the way in which the log was shut down.
//!
//! | After | Records are synced below | Indexes, snapshots and epochs are durable below | A write may be torn from |
//! |---|---|---|---|
//! | A clean shutdown | The end | The end | Nowhere |
//! | A crash | The recovery point | The recovery point | The recovery point |
//! | A crash after a truncation | At most the truncation, or the last segment if that is later | At most the truncation | The end of the synced records |
//! | A crash that has lost the recovery point | Nowhere | Nowhere | The last segment |
//!
//! Missing segments at the start count as synced, so that they are damage and no torn write.

use crate::log::RecoveryMode;
use protocol::ids::Offset;

/// What the directory of a log shows before any batch is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    pub mode: RecoveryMode,
    /// The lowest offset to which a marker says that the log was truncated.
    pub truncated_to: Option<Offset>,
    /// The base offset of the last segment.
    pub last_base: Offset,
    /// The offset of the last producer snapshot.
    pub last_snapshot: Option<Offset>,
    /// The end of the missing segments at the start of the log.
    pub lost_below: Option<Offset>,
}

/// The answers to all questions of recovery about what it need not verify.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trust {
    shutdown: Shutdown,
    lost_below: Option<Offset>,
}

#[derive(Clone, Copy, Debug)]
enum Shutdown {
    /// It has left a producer snapshot at the end of the log.
    Clean {
        end: Offset,
    },
    Crash {
        recovery_point: Offset,
        derived_below: Offset,
        synced_below: Offset,
        torn_from: Offset,
    },
}

impl Trust {
    pub fn new(evidence: Evidence) -> Self {
        let Evidence { mode, truncated_to, last_base, last_snapshot, lost_below } = evidence;
        let checkpointed = match mode {
            RecoveryMode::Clean => {
                return Self { shutdown: Shutdown::Clean { end: last_snapshot.unwrap_or(Offset::ZERO) }, lost_below };
            }
            RecoveryMode::Unclean { recovery_point } => Some(recovery_point),
            RecoveryMode::UnknownRecoveryPoint => None,
        };

        let recovery_point = checkpointed.unwrap_or(Offset::ZERO);
        let mut derived_below = recovery_point;
        let mut synced_below = recovery_point.max(lost_below.unwrap_or(Offset::ZERO));
        if let Some(to) = truncated_to {
            derived_below = derived_below.min(to);
            // The log does not roll before it has synced what replaces the truncated records.
            synced_below = synced_below.min(to.max(last_base));
        }
        let torn_from = if checkpointed.is_some() { synced_below } else { last_base };
        Self { shutdown: Shutdown::Crash { recovery_point, derived_below, synced_below, torn_from }, lost_below }
    }

    /// Returns whether the log was closed, and has had no write since.
    pub fn is_clean(self) -> bool {
        matches!(self.shutdown, Shutdown::Clean { .. })
    }

    /// Returns whether all records before `end` were synced.
    pub fn is_synced_up_to(self, end: Offset) -> bool {
        self.synced_below().is_none_or(|synced_below| end <= synced_below)
    }

    /// Returns whether an invalid batch at this offset is a torn write, and not damage.
    pub fn may_be_torn(self, offset: Offset) -> bool {
        self.torn_from().is_some_and(|torn_from| offset >= torn_from)
    }

    /// Returns whether the files that the roll to the segment at `base` wrote are durable. At the recovery point itself
    /// they may not be, because the log can have rolled after its last flush.
    pub fn has_durable_roll(self, base: Offset) -> bool {
        self.derived_below().is_none_or(|derived_below| base < derived_below)
    }

    /// Returns whether a flush is known to have ended at this offset, so that a batch does.
    pub fn is_recovery_point(self, offset: Offset) -> bool {
        matches!(self.shutdown, Shutdown::Crash { recovery_point, .. } if recovery_point == offset)
    }

    /// Returns whether an offset lies in the missing segments at the start of the log.
    pub fn is_in_lost_start(self, offset: Offset) -> bool {
        self.lost_below.is_some_and(|lost_below| offset < lost_below)
    }

    /// Returns the offset that the log must reach, because its records were synced up to there.
    pub fn required_end(self) -> Offset {
        match self.shutdown {
            Shutdown::Clean { end } => end,
            Shutdown::Crash { synced_below, .. } => synced_below,
        }
    }

    /// Returns the recovery point with which the log opens, if it ends at `end`.
    pub fn first_recovery_point(self, end: Offset) -> Offset {
        match self.shutdown {
            Shutdown::Clean { .. } => end,
            Shutdown::Crash { recovery_point, .. } => recovery_point,
        }
    }

    /// Returns where the synced records end after a crash.
    pub fn synced_below(self) -> Option<Offset> {
        (!self.is_clean()).then(|| self.required_end())
    }

    /// Returns the offset below which a crash has left the indexes, the producer snapshots and the leader epochs intact.
    pub fn derived_below(self) -> Option<Offset> {
        match self.shutdown {
            Shutdown::Clean { .. } => None,
            Shutdown::Crash { derived_below, .. } => Some(derived_below),
        }
    }

    /// Returns the first offset at which a crash may have torn a write.
    pub fn torn_from(self) -> Option<Offset> {
        match self.shutdown {
            Shutdown::Clean { .. } => None,
            Shutdown::Crash { torn_from, .. } => Some(torn_from),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(mode: RecoveryMode) -> Evidence {
        Evidence { mode, truncated_to: None, last_base: Offset(20), last_snapshot: Some(Offset(30)), lost_below: None }
    }

    fn crash_at(recovery_point: i64) -> Evidence {
        after(RecoveryMode::Unclean { recovery_point: Offset(recovery_point) })
    }

    /// Returns the highest offset that is synced, that starts a durable roll, and that cannot be torn.
    fn limits(evidence: Evidence) -> [Option<i64>; 3] {
        let trust = Trust::new(evidence);
        let last = |holds: &dyn Fn(Offset) -> bool| (0..=99).rfind(|offset| holds(Offset(*offset)));
        [
            last(&|end| trust.is_synced_up_to(end)),
            last(&|base| trust.has_durable_roll(base)),
            last(&|offset| !trust.may_be_torn(offset)),
        ]
    }

    #[test]
    fn clean_shutdown_vouches_for_everything_up_to_last_snapshot() {
        let evidence = Evidence { truncated_to: Some(Offset(5)), ..after(RecoveryMode::Clean) };
        assert_eq!(limits(evidence), [Some(99); 3]);
        assert_eq!(Trust::new(evidence).required_end(), Offset(30));
    }

    #[test]
    fn crash_vouches_for_records_but_no_roll_at_recovery_point() {
        assert_eq!(limits(crash_at(25)), [Some(25), Some(24), Some(24)]);
    }

    #[test]
    fn truncation_overrules_recovery_point_except_for_closed_segments() {
        assert_eq!(limits(Evidence { truncated_to: Some(Offset(22)), ..crash_at(25) }), [Some(22), Some(21), Some(21)]);
        assert_eq!(limits(Evidence { truncated_to: Some(Offset(5)), ..crash_at(25) }), [Some(20), Some(4), Some(19)]);
    }

    #[test]
    fn only_last_segment_may_be_torn_when_recovery_point_is_unknown() {
        assert_eq!(limits(after(RecoveryMode::UnknownRecoveryPoint)), [Some(0), None, Some(19)]);
    }

    #[test]
    fn lost_start_is_no_torn_write() {
        let evidence = Evidence { lost_below: Some(Offset(10)), ..crash_at(0) };
        assert_eq!(limits(evidence), [Some(10), None, Some(9)]);
        assert!(Trust::new(evidence).is_in_lost_start(Offset(9)));
        assert!(!Trust::new(evidence).is_in_lost_start(Offset(10)));
    }
}
