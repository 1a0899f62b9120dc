//! Pure. The controller elects only a registered broker that is neither fenced nor shutting down. If that broker is
//! neither in the ISR nor an eligible leader replica (ELR), the same metadata record declares the election unclean, by
//! marking the partition as recovering (KIP-966).
//!
//! The record that completes a reassignment may elect a replica that it adds to the ISR. Whether the configuration
//! permits an unclean election is not checked here.

use crate::invariants::{EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use collections::SortedSet;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerId, TopicPartition};

/// Checks every leader election against the partition's previous ISR and ELR.
pub const INVARIANT: Invariant = Invariant {
    name: "unclean_election_is_declared",
    description: "an elected leader is active, and is in the ISR or ELR unless the election is declared unclean",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn check(ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
    let Some((_, record, before)) = &ledger.metadata.new_record else { return Ok(()) };
    let Record::PartitionChange { topic_id, partition, leader: Some(Some(leader)), .. } = record else {
        return Ok(());
    };
    let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
    let (Some(old), Some(new)) = (before.partition(tp), ledger.metadata.image.partition(tp)) else { return Ok(()) };
    if !ledger.metadata.image.is_active(*leader) {
        return Err(format!("{tp}: broker {leader} was elected although it is fenced, shutting down or unknown"));
    }
    // The record that completes a reassignment may elect a replica that it adds to the ISR: that replica was in the
    // leader's maximal ISR.
    let stays = |id: &&BrokerId| !old.removing_replicas.contains(id);
    let target: SortedSet<&BrokerId> = old.replicas.iter().filter(stays).collect();
    let is_complete = new.replicas.iter().collect::<SortedSet<_>>() == target;
    let reassigned = old.is_reassigning() && !new.is_reassigning() && is_complete && new.isr.contains(leader);
    let complete = old.isr.contains(leader) || old.elr.contains(leader) || reassigned;
    if !complete && new.leader_recovery_state != LeaderRecoveryState::Recovering {
        return Err(format!(
            "{tp}: broker {leader} was elected from outside ISR {:?} and ELR {:?}, but the election was not \
             declared unclean",
            old.isr, old.elr
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, in_sync, orders, register};
    use protocol::ids::{BrokerEpoch, BrokerId};

    fn change(leader: Option<i32>, isr: &[i32], recovering: bool) -> Record {
        Record::PartitionChange {
            topic_id: orders().topic_id,
            partition: orders().partition,
            isr: Some(isr.iter().copied().map(BrokerId).collect()),
            elr: None,
            last_known_elr: None,
            leader: Some(leader.map(BrokerId)),
            leader_recovery_state: recovering.then_some(LeaderRecoveryState::Recovering),
            replicas: None,
            adding_replicas: None,
            removing_replicas: None,
        }
    }

    #[test]
    fn check_fails_on_undeclared_election_from_outside_isr() {
        let fixture = || Fixture::new(INVARIANT).cluster().record(change(Some(2), &[2], false));
        assert_eq!(fixture().verdict, Ok(()));
        assert_eq!(fixture().record(change(Some(3), &[3], true)).verdict, Ok(()));
        assert_violation(
            fixture().record(change(Some(3), &[3], false)).verdict,
            "broker 3 was elected from outside ISR",
        );
    }

    #[test]
    fn added_replica_may_lead_only_when_reassignment_completes() {
        let reassign = |to: &[i32], adding: &[i32], removing: &[i32], leader: Option<i32>, isr: &[i32]| {
            let ids = |ids: &[i32]| Some(ids.iter().copied().map(BrokerId).collect::<Vec<_>>());
            let Record::PartitionChange { topic_id, partition, .. } = in_sync(isr) else {
                unreachable!("in_sync returns a PartitionChange")
            };
            Record::PartitionChange {
                topic_id,
                partition,
                isr: ids(isr),
                elr: None,
                last_known_elr: None,
                leader: leader.map(|leader| Some(BrokerId(leader))),
                leader_recovery_state: None,
                replicas: ids(to),
                adding_replicas: ids(adding),
                removing_replicas: ids(removing),
            }
        };
        let reassigning = || {
            let fixture = Fixture::new(INVARIANT).cluster().record(register(4));
            fixture.record(reassign(&[4, 2, 1, 3], &[4], &[1, 3], None, &[1, 2, 3]))
        };
        assert_eq!(reassigning().record(reassign(&[4, 2], &[], &[], Some(4), &[4, 2])).verdict, Ok(()));
        // The reassignment was cancelled.
        assert_violation(
            reassigning().record(reassign(&[2, 1, 3], &[], &[], Some(4), &[4, 2])).verdict,
            "broker 4 was elected from outside ISR",
        );
    }

    #[test]
    fn check_fails_when_fenced_broker_is_elected() {
        let fence = Record::FenceBroker { broker_id: BrokerId(2), broker_epoch: BrokerEpoch(1) };
        let fixture = Fixture::new(INVARIANT).cluster().record(fence);
        assert_violation(fixture.record(change(Some(2), &[2], false)).verdict, "elected although it is fenced");
    }
}
