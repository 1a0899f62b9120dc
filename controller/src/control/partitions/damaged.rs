//! Pure. The handover of a leader whose log is damaged, or lacks its first segments.
//!
//! Such a leader reports its log once it knows of an electable replica that is better off. It keeps its log and stays
//! electable, because it may be the only one with the other records: its successor may just have lost power. The
//! leadership goes round the assignment, and so reaches that replica. Kafka does not detect the damage.

use super::{ChangeBuilder, is_electable, push_change};
use crate::control::draft::MetadataDraft;
use metadata::event::ChangeCause;
use protocol::ids::BrokerId;
use protocol::internal::ReplicaLogInfo;

/// Elects the next electable replica if `info` is from a damaged leader in its current leader epoch.
pub(super) fn hand_over(draft: &mut MetadataDraft<'_>, leader: BrokerId, info: &ReplicaLogInfo) {
    let image = draft.image().clone();
    let tp = info.partition;
    let Some((topic, state)) = image.topic(tp.topic_id).zip(image.partition(tp)) else { return };
    if !info.is_corrupt || state.leader != Some(leader) || state.leader_epoch != info.current_leader_epoch {
        return;
    }
    // Followers that cannot fetch past the damage drop out of the ISR.
    let is_alone = state.isr == [leader];
    let candidates = if is_alone { &state.elr } else { &state.isr };
    let is_candidate = |replica: &&BrokerId| {
        **replica != leader && candidates.contains(replica) && is_electable(&image, state, **replica)
    };
    let later = state.replicas.iter().skip_while(|replica| **replica != leader);
    let Some(successor) = later.chain(&state.replicas).find(is_candidate) else { return };
    runtime::reachable!("controller: a damaged leader hands over");
    let acceptable = |replica| replica == *successor;
    let mut change = ChangeBuilder::new(&image, state, draft.election_config(&topic.name), &acceptable);
    if is_alone {
        change.isr.clear();
    }
    draft.set_cause(ChangeCause::LogDamaged(leader));
    push_change(draft, tp, state, &change.build());
}

#[cfg(test)]
mod tests {
    use crate::control::fixture::Fixture;

    #[test]
    fn damaged_leader_hands_over_in_assignment_order_and_stays_in_isr() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2, 3]], &[]);
        let (tp, _) = fixture.image.partitions().next().unwrap();
        let leaders = [2, 1, 1, 2, 3].map(|damaged| {
            fixture.report_damage(damaged, tp);
            assert_eq!(fixture.partition("orders").isr.len(), 3);
            fixture.partition("orders").leader.unwrap().0
        });
        assert_eq!(leaders, [1, 2, 2, 3, 1]);
    }
}
