//! Pure. What a copier tells its operator is true. After the faults, it completes the mirror, or has stopped for a reason
//! that the source's history shows.
//!
//! A promotion vouches for the records that are committed during its first two seconds, and for a pause of the source that
//! is as long. That is not required while a node is disturbed, because a leader that is cut off reports an old end. Any
//! failure is excused if a partition is short of replicas or has only corrupt ones, or if committed records were lost,
//! which can leave a transaction open for ever.

use crate::event::{MirrorClaim, MirrorEvent};
use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent};
use crate::time::SimTime;
use collections::SortedMap;
use protocol::ids::{Offset, TopicPartition};
use std::time::Duration;

/// Compares the claims of copiers with the committed logs.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrors_end_for_a_reason",
    description: "a mirror is complete when it is promoted, and a copier stops only for a true reason",
    holds_after_quorum_restore: false,
    ..Invariant::stateful::<MirrorsEndForAReason>(&[EventKind::Client, EventKind::Replica, EventKind::Log])
};

const VOUCHED_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
struct MirrorsEndForAReason {
    /// When each batch of a source was committed, by its last offset, if the mirror existed by then.
    committed_at: SortedMap<(TopicPartition, Offset), SimTime>,
    /// The highest offset up to which a copier has filled each partition of a mirror.
    copied_ends: SortedMap<TopicPartition, Offset>,
}

impl Check for MirrorsEndForAReason {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        for (tp, batch) in &ledger.committed.new_batches {
            if ledger.mirrors.is_source(tp.topic_id) {
                self.committed_at.insert((*tp, batch.last_offset), ledger.now);
            } else if ledger.mirrors.get(tp.topic_id).is_some() && (batch.base_sequence.0 >= 0 || batch.is_gap_marker())
            {
                let end = self.copied_ends.entry(*tp).or_default();
                *end = batch.end().max(*end);
            }
        }

        let AnyEvent::Mirror(event) = observed.event else { return Ok(()) };
        if self.is_true(ledger, event) {
            return Ok(());
        }
        Err(format!("the copier of {} reports {:?}, which the logs do not bear out", event.topic, event.claim))
    }
}

impl MirrorsEndForAReason {
    fn is_true(&self, ledger: &Ledger, event: &MirrorEvent) -> bool {
        let found = ledger.metadata.image.topic_by_name(&event.topic);
        let Some((topic, mirror)) = found.and_then(|topic| Some((topic, ledger.mirrors.get(topic.id)?))) else {
            return matches!(event.claim, MirrorClaim::Failed(_)) && is_impaired(ledger);
        };
        let target = |partition| TopicPartition { topic_id: topic.id, partition };
        let source = |partition| mirror.source_of(target(partition));

        match event.claim {
            MirrorClaim::Complete => {
                let began_at = ledger.now.saturating_sub(event.took);
                let is_complete = topic.partitions().all(|(index, _)| {
                    self.has_all(ledger, source(index), target(index), began_at + VOUCHED_TIME)
                        && self.has_paused(source(index), began_at, ledger.now)
                });
                mirror.is_promoted && (is_complete || ledger.health.all_undisturbed_since() > began_at)
            }
            MirrorClaim::SourceDeleted => ledger.metadata.image.topic(mirror.origin.topic_id).is_none(),
            MirrorClaim::Diverged(index) => ledger.losses.has_loss(source(index)),
            MirrorClaim::Overtaken(index) => {
                ledger.committed.expired_below(source(index)) > ledger.committed.true_high_watermark(target(index))
            }
            MirrorClaim::MissedTombstones(index) => {
                let uncopied = ledger.committed.true_high_watermark(target(index)).0
                    ..ledger.committed.true_high_watermark(source(index)).0;
                let history = ledger.compaction.history(source(index));
                history.is_some_and(|history| uncopied.map(Offset).any(|offset| history.is_record_removed(offset)))
                    || ledger.losses.has_loss(source(index))
            }
            MirrorClaim::Failed(_) => is_impaired(ledger),
        }
    }

    /// Returns whether the source has committed nothing for [`VOUCHED_TIME`] between these times.
    fn has_paused(&self, source: TopicPartition, from: SimTime, to: SimTime) -> bool {
        let mut times = vec![from, to];
        for ((tp, _), at) in self.committed_at.iter() {
            if *tp == source && *at > from {
                times.push(*at);
            }
        }
        times.sort();
        times.windows(2).any(|pair| pair[0] + VOUCHED_TIME <= pair[1])
    }

    /// Returns whether the mirror has got all that the source has committed by this time.
    fn has_all(&self, ledger: &Ledger, source: TopicPartition, target: TopicPartition, until: SimTime) -> bool {
        let end = self.copied_ends.get(&target).copied().unwrap_or_default();
        let missing = ledger.committed.get(source).and_then(|committed| committed.log.containing(end));
        missing.is_none_or(|batch| self.committed_at.get(&(source, batch.last_offset)) > Some(&until))
    }
}

fn is_impaired(ledger: &Ledger) -> bool {
    for (tp, state) in ledger.metadata.image.partitions() {
        let has_no_intact_replica = state.isr.iter().all(|broker| ledger.corruption.is_corrupt(*broker, tp));
        if state.isr.len() < state.replicas.len() || has_no_intact_replica {
            return true;
        }
    }
    ledger.losses.has_any_loss()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        fixture::{Fixture, assert_violation, orders},
        mirrors::fixture::{record, with_mirror},
    };

    fn behind() -> Fixture {
        with_mirror(INVARIANT).write_batch(orders(), &record(0, Some("a")))
    }

    fn claiming(fixture: Fixture, claim: MirrorClaim) -> Result<(), String> {
        let event = MirrorEvent { topic: "copy-orders".into(), took: Duration::from_secs(4), claim };
        fixture.wait(3_600).observe(-1, AnyEvent::Mirror(&event)).verdict
    }

    #[test]
    fn promoted_mirror_must_have_all_records() {
        assert_violation(claiming(behind().promote_mirror(), MirrorClaim::Complete), "reports Complete");
        let complete = behind().copy_batch(&record(0, Some("a"))).promote_mirror();
        assert_eq!(claiming(complete, MirrorClaim::Complete), Ok(()));
    }

    #[test]
    fn source_has_paused_only_with_long_gap_between_commits() {
        let at = |seconds: i64| SimTime::START + Duration::from_secs(seconds as u64);
        let mut check = MirrorsEndForAReason::default();
        for second in [3, 4, 5] {
            check.committed_at.insert((orders(), Offset(second)), at(second));
        }
        assert!(!check.has_paused(orders(), at(2), at(6)));
        assert!(check.has_paused(orders(), at(2), at(7)));
    }

    #[test]
    fn stop_needs_its_cause() {
        let index = orders().partition;
        assert_eq!(claiming(behind().delete_below(1, 1), MirrorClaim::Overtaken(index)), Ok(()));
        for claim in [
            MirrorClaim::SourceDeleted,
            MirrorClaim::Diverged(index),
            MirrorClaim::Overtaken(index),
            MirrorClaim::MissedTombstones(index),
            MirrorClaim::Failed("no progress".into()),
        ] {
            assert_violation(claiming(behind(), claim.clone()), &format!("reports {claim:?}"));
        }
    }
}
