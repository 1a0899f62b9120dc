//! Pure. Pruning `__share_group_state` removes nothing that a replay of the committed records needs, and a share
//! coordinator loads what was written (`ShareCoordinatorOffsetsManager`).
//!
//! Exemption: a write that failed may be in the log although the coordinator never reported it.
//!
//! Deleted topics are left out. The replay uses the coordinator's own code, so a record that this code always applies
//! wrongly goes unnoticed.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, Exemption, Guarantee},
};
use broker_events::ShareEvent;
use collections::SortedMap;
use protocol::ids::{LeaderEpoch, Offset, TopicPartition};
use shares::{
    record::ShareStateRecord,
    shard::{ShareShard, StoredShares},
};
use std::sync::Arc;
use storage::event::LogEvent;

pub const INVARIANT: Invariant = Invariant {
    name: "share_state_matches_log",
    description: "the pruned log of a share coordinator yields the same state as the whole log",
    needs: &[Guarantee::WholePartition],
    exceptions: &[Exemption::UnreportedWrite],
    ..Invariant::stateful::<ShareStateMatchesLog>(&[EventKind::Share, EventKind::Log])
};

/// The records of every batch that was appended to one partition, by leader epoch and base offset.
type Appended = SortedMap<(LeaderEpoch, Offset), Arc<[ShareStateRecord]>>;

#[derive(Default)]
struct ShareStateMatchesLog {
    appended: SortedMap<TopicPartition, Appended>,
}

/// Returns `None` if the records of a batch are unknown.
fn replay(appended: &Appended, batches: &[Batch]) -> Option<StoredShares> {
    let mut shard = ShareShard::default();
    for batch in batches {
        let records = appended.get(&(batch.leader_epoch, batch.base_offset))?;
        for record in records.iter() {
            shard.apply(batch.base_offset, record);
        }
    }
    Some(shard.stored())
}

impl Check for ShareStateMatchesLog {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let AnyEvent::Share(ShareEvent::Written { partition, leader_epoch, base_offset, records }) = observed.event {
            self.appended.entry(*partition).or_default().insert((*leader_epoch, *base_offset), records.clone());
        }
        let Some(tp) = observed.event.replica_partition() else { return Ok(()) };
        let Some((appended, committed)) = self.appended.get(&tp).zip(ledger.committed.get(tp)) else { return Ok(()) };
        let (found, whole, how) = match observed.event {
            AnyEvent::Log(LogEvent::StartAdvanced { to, .. }) => {
                let rest = replay(appended, committed.log.between(*to, committed.log.end()));
                (rest, replay(appended, committed.log.all()), format!("pruned below offset {to}"))
            }
            AnyEvent::Share(ShareEvent::Loaded { end, stored, .. }) => {
                let own =
                    ledger.nodes.replica(observed.broker, tp).map_or(&[][..], |it| it.log.between(Offset::ZERO, *end));
                let pruned = committed.log.between(Offset::ZERO, own.first().map_or(*end, |first| first.base_offset));
                (
                    Some((**stored).clone()),
                    replay(appended, &[pruned, own].concat()),
                    format!("loaded up to offset {end}"),
                )
            }
            _ => return Ok(()),
        };
        let Some((found, whole)) = found.zip(whole) else {
            INVARIANT.grants(ledger, Exemption::UnreportedWrite);
            return Ok(());
        };
        // A coordinator forgets a deleted topic before its tombstones are written.
        let mut keys = found.keys().chain(whole.keys()).filter(|key| !ledger.metadata.is_topic_deleted(key.tp));
        match keys.find(|key| found.get(*key) != whole.get(*key)) {
            Some(key) => {
                fail!(
                    Replica(observed.broker, tp),
                    "{tp}, {how}, has {:?} for {key}, but {:?} was written",
                    found.get(key),
                    whole.get(key)
                )
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_coordinator_loads_earlier_snapshot() {
        let loaded = |epoch| {
            let stored = Arc::new([(key(), state_of_leader(epoch))].into());
            let event =
                ShareEvent::Loaded { partition: key().tp, leader_epoch: LeaderEpoch(2), end: Offset(2), stored };
            held(INVARIANT).share_snapshot(0, 3).share_snapshot(1, 4).observe(1, AnyEvent::Share(&event)).verdict
        };
        assert_eq!(loaded(4), Ok(()));
        assert_violation(loaded(3), "loaded up to offset 2");
    }
}
