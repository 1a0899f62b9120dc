//! Pure. What the controller does when brokers know more than its metadata log: it was restored from a backup.
//!
//! The restored ISRs may name replicas that fell behind since, and the next leader epochs and producer ids may be in use. So every
//! partition gives up its ISR and elects its most complete replica ([`super::recovery`]), in a leader epoch above all that were
//! used. Kafka has no counterpart.

use super::change_record;
use crate::control::draft::MetadataDraft;
use metadata::image::{Image, PartitionImage};
use metadata::record::Record;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, ProducerId, TopicPartition};
use protocol::internal::{MetadataCheckpoint, ReplicaLogInfoRequest};

/// How many leader epochs and producer ids may have been used after a broker's checkpoint, or without its knowledge.
const LEADER_EPOCH_MARGIN: i32 = 100;
const PRODUCER_ID_MARGIN: i64 = 1_000_000_000;
/// No leader epoch is raised past this: a higher one comes from corruption, and elections need room.
const LEADER_EPOCH_MAX: LeaderEpoch = LeaderEpoch(i32::MAX - (1 << 24));
/// Below `metadata.version` 28 each leader epoch costs a record: at most so many a partition in one decision.
const SINGLE_STEPS_MAX: i32 = 16;

/// Whether a broker has applied metadata that this image lacks. Below `metadata.version` 28 only counters that went back show it.
pub(in crate::control) fn is_metadata_lost(image: &Image, checkpoint: &MetadataCheckpoint) -> bool {
    !image.history().contains(checkpoint.position) || checkpoint.next_producer_id > image.producer_ids.next_producer_id
}

/// Starts the recovery: a registering broker has applied metadata that this controller's log lacks.
pub(in crate::control) fn recover_from_restore(
    draft: &mut MetadataDraft<'_>,
    broker_id: BrokerId,
    checkpoint: &MetadataCheckpoint,
) {
    let image = draft.image().clone();
    if runtime::mutant!("S50") {
        runtime::mutant_diverged!("S50");
        return;
    }
    runtime::reachable!("controller: a broker has metadata that the quorum has lost");
    // The jump of the producer ids also records that the restore was noticed.
    let past = |margin: i64| ProducerId(checkpoint.next_producer_id.0.clamp(0, i64::MAX / 2) + margin);
    let is_first = image.producer_ids.next_producer_id < past(PRODUCER_ID_MARGIN / 2);
    if is_first {
        let rounded = past(2 * PRODUCER_ID_MARGIN).0 / PRODUCER_ID_MARGIN * PRODUCER_ID_MARGIN;
        let (broker_epoch, next_producer_id) = (BrokerEpoch::UNKNOWN, ProducerId(rounded));
        draft.push(Record::ProducerIds { broker_id, broker_epoch, next_producer_id });
    }
    let used = checkpoint.leader_epoch_max;
    for (tp, state) in image.partitions() {
        // A partition that has a leader or an ELR again has recovered, or is newer than the restore.
        if !is_first && !is_in_recovery(state) {
            continue;
        }
        let last_known_elr = state.leader.map_or_else(|| state.last_known_elr.clone(), |leader| vec![leader]);
        let unknown =
            PartitionImage { leader: None, isr: Vec::new(), elr: Vec::new(), last_known_elr, ..state.clone() };
        if let Some(record) = change_record(tp, state, &unknown) {
            draft.push(record);
        }
        bump_leader_epoch(draft, tp, LeaderEpoch(used.0.saturating_add(LEADER_EPOCH_MARGIN)));
    }
}

/// The broker's disks may have been replaced and filled again since the backup: its logs take part in the elections, wherever they are.
pub(in crate::control) fn unassign_replaced_dirs(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let image = draft.image().clone();
    for (TopicPartition { topic_id, partition }, state) in image.partitions() {
        if is_in_recovery(state) && state.replicas.contains(&broker_id) && !image.is_online(state, broker_id) {
            draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory: DirectoryId::ZERO });
        }
    }
}

/// Whether the previous active controller may have been in the middle of such a recovery: no producer id was allocated since the jump.
pub(in crate::control) fn is_recovering_from_restore(image: &Image) -> bool {
    let next = image.producer_ids.next_producer_id.0;
    next > 0 && next % PRODUCER_ID_MARGIN == 0 && image.partitions().any(|(_, state)| is_in_recovery(state))
}

fn is_in_recovery(state: &PartitionImage) -> bool {
    state.leader.is_none() && state.elr.is_empty()
}

/// Raises the leader epoch of each partition whose leader reports a log with a later one: it cannot lead before (KIP-101).
pub(super) fn bump_past_log_epochs(draft: &mut MetadataDraft<'_>, report: &ReplicaLogInfoRequest) {
    for info in &report.replicas {
        let Some((logged, _)) = info.log.as_ref().and_then(|log| log.epochs.last()) else { continue };
        let is_behind = |state: &PartitionImage| state.leader == Some(report.broker_id) && state.leader_epoch < *logged;
        if draft.image().partition(info.partition).is_some_and(is_behind) {
            bump_leader_epoch(draft, info.partition, LeaderEpoch(logged.0.saturating_add(1)));
        }
    }
}

fn bump_leader_epoch(draft: &mut MetadataDraft<'_>, tp: TopicPartition, leader_epoch: LeaderEpoch) {
    let state = draft.image().partition(tp).expect("the caller looked it up").clone();
    if leader_epoch <= state.leader_epoch || leader_epoch > LEADER_EPOCH_MAX {
        return;
    }
    let TopicPartition { topic_id, partition } = tp;
    let bump = Record::LeaderEpochBump { topic_id, partition, leader_epoch };
    if draft.allows(&bump) {
        return draft.push(bump);
    }
    // A change that names the leader raises the epoch by one, be it the same leader.
    let other = PartitionImage { leader: Some(BrokerId::NONE), ..state.clone() };
    let step = change_record(tp, &other, &state).expect("the leaders differ");
    for _ in 0..(leader_epoch.0 - state.leader_epoch.0).min(SINGLE_STEPS_MAX) {
        draft.push(step.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::fixture::{Fixture, TIMEOUT};
    use crate::control::{ControlRequest, ControlResponse};
    use protocol::{error_code::ErrorCode, ids::TermId};

    fn begin_term(fixture: &mut Fixture, id: u64) {
        fixture.control.begin_term(TermId(id));
        fixture.decide(ControlRequest::Bootstrap);
    }

    fn cluster(term_id: u64) -> Fixture {
        let mut fixture = Fixture::with_brokers(&[], 2);
        begin_term(&mut fixture, term_id);
        fixture.topic("orders", &[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
        fixture
    }

    /// A broker starts again after a clean shutdown.
    fn register(fixture: &mut Fixture, id: i32, start: u128, checkpoint: &MetadataCheckpoint) -> ErrorCode {
        fixture.wait(TIMEOUT);
        let mut request = fixture.registration(id, start, Some(fixture.epoch(id)));
        checkpoint.add_to(&mut request);
        let decided = fixture.decide(ControlRequest::RegisterBroker(request));
        let ControlResponse::RegisterBroker(response) = decided else { panic!("another request's response") };
        fixture.send_heartbeat(id);
        ErrorCode::from_wire(response.error_code)
    }

    #[test]
    fn restored_controller_elects_most_complete_replica_in_unused_epoch() {
        let mut lost = cluster(1);
        lost.fence(1);
        let checkpoint = MetadataCheckpoint { next_producer_id: ProducerId(5_000), ..lost.image.checkpoint() };
        let mut fixture = cluster(1);
        begin_term(&mut fixture, 2);
        register(&mut fixture, 2, 2, &checkpoint);
        assert_eq!(fixture.partition("orders").leader, None, "broker 1 is in the restored ISR, and fell behind since");
        assert!(fixture.image.producer_ids.next_producer_id > ProducerId(5_000));
        fixture.fence(2);
        fixture.fail_over(&[]);
        fixture.report_log_end(1, "orders", (0, 10));
        assert_eq!(fixture.partition("orders").leader, None, "broker 2 restarts, and is waited for");
        fixture.send_heartbeat(2);
        fixture.report_log_end(2, "orders", (1, 50));
        let elected = fixture.partition("orders").clone();
        assert_eq!((elected.leader, elected.leader_epoch), (Some(BrokerId(2)), LeaderEpoch(102)));
        register(&mut fixture, 1, 2, &checkpoint);
        assert_eq!(*fixture.partition("orders"), elected, "a second report of the same restore changes nothing");
    }

    #[test]
    fn restored_controller_can_elect_replica_on_disk_replaced_since_backup() {
        let checkpoint = MetadataCheckpoint { next_producer_id: ProducerId(5_000), ..cluster(1).image.checkpoint() };
        let mut fixture = cluster(1);
        fixture.wait(TIMEOUT);
        let mut request = fixture.registration(2, 2, None).with_log_dirs(vec![uuid::Uuid::from_u128(7_777)]);
        checkpoint.add_to(&mut request);
        fixture.decide(ControlRequest::RegisterBroker(request));
        fixture.send_heartbeat(2);
        fixture.report_log_end(1, "orders", (0, 10));
        fixture.report_log_end(2, "orders", (0, 50));
        assert_eq!(fixture.partition("orders").leader, Some(BrokerId(2)));
    }

    #[test]
    fn controller_with_new_metadata_rejects_broker_of_former_quorum() {
        let checkpoint = cluster(1).image.checkpoint();
        let mut empty = Fixture::new(&[]);
        begin_term(&mut empty, 2);
        for checkpoint in [checkpoint, Fixture::with_brokers(&[], 2).image.checkpoint()] {
            assert_eq!(register(&mut empty, 1, 2, &checkpoint), ErrorCode::InconsistentClusterId);
        }
        let mut same = cluster(1);
        assert_eq!(register(&mut same, 1, 2, &checkpoint), ErrorCode::None);
        assert_eq!(same.partition("orders").leader, Some(BrokerId(2)));
    }

    #[test]
    fn leader_epoch_is_bumped_past_leader_log_at_each_metadata_version() {
        for level in ["27", "28"] {
            let mut fixture = Fixture::with_brokers(&[("gregor.metadata.version.max", level)], 2);
            fixture.topic("orders", &[&[1, 2]], &[]);
            fixture.report_log_end(2, "orders", (90, 5));
            for _ in 0..3 {
                fixture.report_log_end(1, "orders", (20, 5));
            }
            let state = fixture.partition("orders");
            assert_eq!((state.leader, state.leader_epoch), (Some(BrokerId(1)), LeaderEpoch(21)), "{level}");
        }
    }
}
