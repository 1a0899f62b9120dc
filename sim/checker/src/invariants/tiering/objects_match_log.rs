//! Pure. The objects by which a leader serves have the batches of its history, all of them, and only final ones: committed,
//! and of transactions that have ended. Its leader epochs are those of these batches.
//!
//! An unclean election may lose the marker of a transaction that is copied. A log that
//! was corrupt is not compared, because the ledger may have its flipped bits.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee, Replica, Visibility},
};
use broker_events::TierEvent;
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, TopicPartition};
use protocol::record_batch::batches;
use storage::remote::{ObjectId, RemoteObject, RemoteTier};

/// Checks each object once for each leader epoch.
pub const INVARIANT: Invariant = Invariant {
    name: "objects_match_log",
    description: "the remote tier has exactly the committed and decided batches of its leader's history",
    ..Invariant::stateful::<ObjectsMatchLog>(&[EventKind::Tier])
};

#[derive(Default)]
struct ObjectsMatchLog {
    checked: SortedSet<(ObjectId, LeaderEpoch)>,
}

fn check_object(
    ledger: &Ledger,
    tp: TopicPartition,
    replica: &Replica,
    tier: &RemoteTier,
    object: &RemoteObject,
) -> Result<(), String> {
    // A later leader may have deleted it.
    let Some(stored) = ledger.objects.get(tp, object.id) else { return Ok(()) };
    let from = object.id.start_offset.max(tier.log_start_offset());
    let all = batches(&stored.contents[..object.batch_bytes as usize]).flatten();
    let mut headers =
        all.map(|(header, _)| header).filter(|header| (from..object.end_offset).contains(&header.base_offset));

    let epochs = tier.epochs();
    for batch in ledger.batches_from(tp, replica, from).between(from, object.end_offset) {
        let offset = batch.base_offset;
        let found = headers.next().map(|header| (header.base_offset, header.leader_epoch, header.crc));
        if found != Some((offset, batch.leader_epoch, batch.crc)) {
            return Err(format!("lacks the batch at offset {offset} of leader epoch {}", batch.leader_epoch));
        }
        if epochs.epoch_for(offset) != Some(batch.leader_epoch) {
            return Err(format!("has offset {offset} in another leader epoch than the leader says"));
        }
        let is_open = matches!(ledger.committed.visibility(tp, offset), Visibility::Undecided);
        if offset >= ledger.committed.true_high_watermark(tp)
            || (is_open && !ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition))
        {
            return Err(format!("has offset {offset}, which is uncommitted or in an open transaction"));
        }
    }
    headers
        .next()
        .map_or(Ok(()), |extra| Err(format!("has a batch at offset {} that the log lacks", extra.base_offset)))
}

impl Check for ObjectsMatchLog {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Tier(TierEvent { partition: tp, tier: Some(tier), .. }) = observed.event else { return Ok(()) };
        let broker = observed.broker;
        let Some(replica) = ledger.nodes.replica(broker, *tp) else { return Ok(()) };
        if ledger.corruption.was_corrupt(broker, *tp) || ledger.replication().has_permanent_loss(*tp) {
            return Ok(());
        }

        for object in tier.objects_from(tier.log_start_offset()) {
            if self.checked.insert((object.id, tier.manifest().leader_epoch)) {
                check_object(ledger, *tp, replica, tier, object).map_err(|reason| {
                    failure!(Replica(broker, *tp), "{tp}: broker {broker} serves {}, which {reason}", object.id)
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, tiers::manifest};

    #[test]
    fn object_must_have_committed_batch_of_leader() {
        let appended = || Fixture::new(INVARIANT).tiered();
        assert_eq!(appended().commit_tiered_batch().upload(0).load_tier(manifest()).verdict, Ok(()));
        assert_violation(
            appended().commit_tiered_batch().upload(1).load_tier(manifest()).verdict,
            "lacks the batch at offset 0",
        );
        assert_violation(appended().upload(0).load_tier(manifest()).verdict, "which is uncommitted");
    }
}
