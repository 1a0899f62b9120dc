//! Pure. What a copier tells its operator is true. After the faults, it completes the mirror, or has stopped for a reason
//! that the source's history shows. Records that the source has deleted are a reason only if the mirror has a longer
//! retention, or is only compacted.
//!
//! A promotion vouches for the records that are committed during its first two seconds, and for a pause of the source that
//! is as long. That is not required while a node is disturbed, because a leader that is cut off reports an old end. Any
//! failure is excused if a partition is short of replicas, or if committed records were lost, which can leave a transaction
//! open for ever. So it is if a partition that the copier needs is corrupt beyond repair. The nearest mutant is
//! `mirror-keeps-producer-id`, whose copier fails in an intact cluster.

use super::retention::RetentionHistory;
use crate::{
    event::{MIRROR_PREFIX, MirrorClaim, MirrorEvent},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use collections::SortedMap;
use protocol::ids::{Offset, TopicPartition};
use protocol::{topic_name::OFFSETS_TOPIC, transaction::TRANSACTION_STATE_TOPIC};
use std::time::Duration;

/// Compares the claims of copiers with the committed logs.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrors_end_for_a_reason",
    description: "a mirror is complete when it is promoted, and a copier stops only for a true reason",
    needs: &[Guarantee::MetadataHistory],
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
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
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
        fail!(Cluster, "the copier of {} reports {:?}, which the logs do not bear out", event.topic, event.claim)
    }
}

impl MirrorsEndForAReason {
    fn is_true(&self, ledger: &Ledger, event: &MirrorEvent) -> bool {
        let found = ledger.metadata.image.topic_by_name(&event.topic);
        let Some((topic, mirror)) = found.and_then(|topic| Some((topic, ledger.mirrors.get(topic.id)?))) else {
            return matches!(event.claim, MirrorClaim::Failed(_))
                && (is_impaired(ledger) || needs_unrepairable_partition(ledger, &event.topic));
        };
        let target = |partition| TopicPartition { topic_id: topic.id, partition };
        let source = |partition| mirror.source_of(target(partition));

        let has_loss = |partition| ledger.has_lost(&Entity::Partition(source(partition)), Guarantee::WholePartition);
        match event.claim {
            MirrorClaim::Complete => {
                let began_at = ledger.now.saturating_sub(event.took);
                let is_complete = topic.partitions().all(|(index, _)| {
                    self.has_all(ledger, source(index), target(index), began_at + VOUCHED_TIME)
                        && self.has_paused(source(index), began_at, ledger.now)
                });
                mirror.is_promoted && (is_complete || ledger.undisturbed(began_at).everywhere().since > began_at)
            }
            MirrorClaim::SourceDeleted => ledger.metadata.image.topic(mirror.origin.topic_id).is_none(),
            MirrorClaim::Diverged(index) => has_loss(index),
            MirrorClaim::Overtaken(index) => {
                let own = RetentionHistory::of(ledger, topic.id);
                let of_source = RetentionHistory::of(ledger, mirror.origin.topic_id);
                let end = ledger.committed.true_high_watermark(target(index));
                let is_overtaken = ledger.committed.expired_below(source(index)) > end;
                is_overtaken && (own.may_exceed(&of_source) || !own.has_always_deleted)
            }
            MirrorClaim::MissedTombstones(index) => {
                let uncopied = ledger.committed.true_high_watermark(target(index)).0
                    ..ledger.committed.true_high_watermark(source(index)).0;
                let history = ledger.compaction.history(source(index));
                history.is_some_and(|history| uncopied.map(Offset).any(|offset| history.is_record_removed(offset)))
                    || has_loss(index)
            }
            MirrorClaim::Failed(_) => is_impaired(ledger) || needs_unrepairable_partition(ledger, &event.topic),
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
    let mut partitions = ledger.metadata.image.partitions();
    ledger.has_lost(&Entity::Cluster, Guarantee::AllPartitions)
        || partitions.any(|(_, state)| state.isr.len() < state.replicas.len())
}

/// Besides its two topics, a copier needs the offsets of groups, and the coordinators that end the source's transactions.
fn needs_unrepairable_partition(ledger: &Ledger, mirror: &str) -> bool {
    let source = mirror.strip_prefix(MIRROR_PREFIX).unwrap_or(mirror);
    for name in [source, mirror, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC] {
        let Some(topic) = ledger.metadata.image.topic_by_name(name) else { continue };
        for (partition, state) in topic.partitions() {
            let tp = TopicPartition { topic_id: topic.id, partition };
            if state.isr.iter().all(|broker| !ledger.replication().is_repairable(*broker, tp)) {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ClusterEvent;
    use crate::invariants::{
        fixture::{Fixture, assert_violation, orders, partition_of},
        mirrors::fixture::{record, with_configured_mirror, with_mirror},
    };
    use metadata::record::Record;
    use protocol::ids::TopicId;
    use storage::event::AppendOrigin;
    use uuid::Uuid;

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
    fn overtaken_mirror_stops_only_if_it_keeps_more_than_its_source() {
        let verdict = |configs: &[(&str, &str)]| {
            let fixture = with_configured_mirror(INVARIANT, configs).write_batch(orders(), &record(0, Some("a")));
            claiming(fixture.delete_below(1, 1), MirrorClaim::Overtaken(orders().partition))
        };
        assert_eq!(verdict(&[("retention.ms", "-1")]), Ok(()));
        assert_eq!(verdict(&[("cleanup.policy", "compact")]), Ok(()));
        assert_violation(verdict(&[]), "reports Overtaken");
    }

    #[test]
    fn stop_needs_its_cause() {
        let index = orders().partition;
        let archive = with_configured_mirror(INVARIANT, &[("retention.ms", "-1")]);
        assert_violation(claiming(archive, MirrorClaim::Overtaken(index)), "reports Overtaken");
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

    fn failure() -> MirrorClaim {
        MirrorClaim::Failed("no progress".into())
    }

    #[test]
    fn failure_is_excused_only_when_no_replica_can_replace_corrupt_batch() {
        let corrupt_at = |offsets: [i64; 3]| {
            let mut fixture = with_mirror(INVARIANT);
            for (broker, offset) in (1..).zip(offsets) {
                let origin = if broker == 1 { AppendOrigin::Leader } else { AppendOrigin::Follower };
                fixture = fixture.append(broker, 0, 0, 9, origin).append(broker, 1, 0, 9, origin);
                fixture =
                    fixture.inject(ClusterEvent::Corrupted { broker, partition: orders(), offset: Offset(offset) });
            }
            fixture
        };
        assert_eq!(claiming(corrupt_at([0, 0, 0]), failure()), Ok(()));
        assert_violation(claiming(corrupt_at([0, 0, 1]), failure()), "reports Failed");
    }

    #[test]
    fn failure_is_not_excused_when_unrelated_topic_is_corrupt() {
        let partition = TopicPartition { topic_id: TopicId(Uuid::from_u128(78)), ..orders() };
        let fixture = behind()
            .record(Record::Topic { name: "invoices".into(), topic_id: partition.topic_id })
            .record(partition_of(partition, &[1]))
            .write_batch(partition, &record(0, Some("a")))
            .inject(ClusterEvent::Corrupted { broker: 1, partition, offset: Offset(0) });
        assert_violation(claiming(fixture, failure()), "reports Failed");
    }
}
