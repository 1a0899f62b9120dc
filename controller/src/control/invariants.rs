//! Metadata invariants that the unit tests check after every record.

use collections::SortedSet;
use metadata::config::{Properties, TopicConfig};
use metadata::image::{BrokerImage, Image, PartitionImage};
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition};

/// Checks the invariants for one record, given the images before and after it.
pub(super) fn check(before: &Image, record: &Record, after: &Image, properties: &Properties) {
    epochs_never_decrease(before, after);
    broker_epochs_are_unique(after);
    leaders_and_isr_members_are_active(after);
    isr_and_elr_are_valid(after, properties);
    reassignments_are_valid(after);
    unclean_elections_are_marked(before, record, after);
}

/// Epochs never decrease. The partition epoch increases by one with each change, and the leader epoch by one with each
/// leader change.
fn epochs_never_decrease(before: &Image, after: &Image) {
    for (tp, new) in after.partitions() {
        let Some(old) = before.partition(tp).filter(|old| *old != new) else { continue };
        assert_eq!(new.partition_epoch, old.partition_epoch.next(), "partition epoch of {tp}");
        // After a metadata restore, the leader epoch is bumped without any other change.
        let with_old_epochs =
            PartitionImage { leader_epoch: old.leader_epoch, partition_epoch: old.partition_epoch, ..new.clone() };
        if with_old_epochs == *old && new.leader_epoch > old.leader_epoch {
            continue;
        }
        let left = old.replicas.iter().any(|replica| !new.replicas.contains(replica));
        let kept = new.leader == old.leader && !left;
        // A lost replica bumps the leader epoch, which invalidates the leader's view of that replica.
        let lost = new.directories.contains(&DirectoryId::LOST);
        let stays = new.leader_epoch == old.leader_epoch;
        let rises = new.leader_epoch == old.leader_epoch.next();
        assert!((kept && stays) || ((!kept || lost) && rises), "leader epoch of {tp}: {old:?} -> {new:?}");
    }
    for (id, new) in after.brokers() {
        if let Some(old) = before.broker(id) {
            assert!(new.epoch >= old.epoch, "broker epoch of {id}: {} -> {}", old.epoch, new.epoch);
            let same_incarnation = new.incarnation_id == old.incarnation_id;
            assert_eq!(
                same_incarnation,
                new.epoch == old.epoch,
                "the epoch of broker {id} must change exactly when its incarnation does"
            );
        }
    }
}

/// Each broker has one registration, and broker epochs are unique.
fn broker_epochs_are_unique(image: &Image) {
    let epochs: SortedSet<BrokerEpoch> = image.brokers().map(|(_, broker)| broker.epoch).collect();
    assert_eq!(epochs.len(), image.brokers().count(), "broker epochs {epochs:?}");
}

/// A broker that is fenced, in controlled shutdown or unregistered is neither in an ISR nor a leader.
fn leaders_and_isr_members_are_active(image: &Image) {
    for (tp, state) in image.partitions() {
        for member in state.isr.iter().chain(&state.leader) {
            let active = image.broker(*member).is_some_and(BrokerImage::is_active);
            assert!(active, "inactive broker {member} is the leader or in the ISR of {tp}: {state:?}");
        }
    }
}

/// The ISR and the ELR are disjoint subsets of the replicas, without duplicates. The ELR is empty if the ISR has the
/// minimum size. So is the LastKnownELR, which has no member of the ISR. The leader is in the ISR (KIP-966).
fn isr_and_elr_are_valid(image: &Image, properties: &Properties) {
    for topic in image.topics() {
        let config = TopicConfig::resolve(image, properties, &topic.name);
        for (partition, state) in topic.partitions() {
            let tp = TopicPartition { topic_id: topic.id, partition };
            let PartitionImage { replicas, isr, elr, leader, last_known_elr, .. } = state;
            let members: Vec<&BrokerId> = isr.iter().chain(elr).collect();
            let unique: SortedSet<&BrokerId> = members.iter().copied().collect();
            assert_eq!(unique.len(), members.len(), "the ISR and ELR of {tp} contain a duplicate: {state:?}");
            assert!(
                unique.iter().all(|member| replicas.contains(member)),
                "the ISR or ELR of {tp} contains a non-replica: {state:?}"
            );
            let has_min_isr = isr.len() >= config.min_insync_replicas.min(replicas.len());
            assert!(!has_min_isr || elr.is_empty(), "{tp} has an ELR although its ISR has the minimum size: {state:?}");
            assert!(
                leader.is_none_or(|leader| isr.contains(&leader)),
                "the leader of {tp} is not in the ISR: {state:?}"
            );
            assert!(leader.is_some() || isr.is_empty(), "{tp} has an ISR but no leader: {state:?}");
            assert!(!has_min_isr || last_known_elr.is_empty(), "{tp} has an outdated LastKnownELR: {state:?}");
            let overlaps = last_known_elr.iter().any(|member| isr.contains(member));
            assert!(!overlaps, "the ISR and the LastKnownELR of {tp} overlap: {state:?}");
        }
    }
}

/// KIP-455: the replicas are unique and include the adding and removing replicas, with the target replicas first. A
/// reassignment is ongoing only while a target replica is not in the ISR, or a target on one machine has yet to sync.
fn reassignments_are_valid(image: &Image) {
    for (tp, state) in image.partitions() {
        let PartitionImage { replicas, adding_replicas, removing_replicas, isr, directories, .. } = state;
        let unique: SortedSet<&BrokerId> = replicas.iter().collect();
        assert_eq!((unique.len(), directories.len()), (replicas.len(), replicas.len()), "replicas of {tp}: {state:?}");
        assert!(!replicas.is_empty(), "{tp} has no replicas");
        let reassigning: SortedSet<&BrokerId> = adding_replicas.iter().chain(removing_replicas).collect();
        assert_eq!(
            reassigning.len(),
            adding_replicas.len() + removing_replicas.len(),
            "a replica appears twice among the adding and removing replicas: {state:?}"
        );
        assert!(
            reassigning.iter().all(|replica| replicas.contains(replica)),
            "an adding or removing replica of {tp} is not in the assignment: {state:?}"
        );
        let (target, leaving) = replicas.split_at(replicas.len() - removing_replicas.len());
        assert!(
            leaving.iter().all(|replica| removing_replicas.contains(replica)),
            "the removing replicas must come last: {state:?}"
        );
        let complete = target.iter().all(|replica| isr.contains(replica));
        let may_wait_for_sync = !leaving.is_empty() && image.are_on_one_machine(target.iter().copied());
        assert!(
            !state.is_reassigning() || !complete || may_wait_for_sync,
            "{tp} is still reassigning although all target replicas are in the ISR: {state:?}"
        );
    }
}

/// An elected leader is active, and an election from outside the ISR and the ELR is marked unclean. A reassignment that
/// completes may elect a replica that the same record adds to the ISR.
fn unclean_elections_are_marked(before: &Image, record: &Record, after: &Image) {
    let Record::PartitionChange { topic_id, partition, leader: Some(Some(leader)), isr, replicas, .. } = record else {
        return;
    };
    let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
    let old = before.partition(tp).expect("the changed partition exists");
    let complete = old.isr.contains(leader) || old.elr.contains(leader);
    let new = after.partition(tp).expect("a partition change does not remove the partition");
    let joined_isr = replicas.is_some()
        && new.leader_recovery_state == LeaderRecoveryState::Recovered
        && isr.as_ref().is_some_and(|isr| isr.contains(leader));
    assert_eq!(complete || joined_isr, old.unclean_leader(record).is_none(), "election of {leader} in {tp}: {old:?}");
    assert!(after.is_active(*leader), "inactive broker {leader} was elected leader of {tp}");
}
