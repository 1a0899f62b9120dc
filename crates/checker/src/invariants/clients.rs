//! Pure. Invariants of what producers and consumers see: no record is lost, duplicated, reordered or fabricated.

use super::Invariant;

mod acked_records_are_durable;
mod clients_follow_metadata;
mod errors_are_justified;
mod one_offset_per_value;
mod one_value_per_offset;
mod polls_in_order;
mod reads_are_committed;
mod reads_were_sent;
mod real_time_order;
mod rejected_records_are_never_read;
mod responses_match_cluster;
mod send_order;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(acked_records_are_durable::AckedRecordsAreDurable),
        Box::new(one_value_per_offset::OneValuePerOffset::default()),
        Box::new(one_offset_per_value::OneOffsetPerValue),
        Box::new(send_order::SendOrder::default()),
        Box::new(real_time_order::RealTimeOrder::default()),
        Box::new(polls_in_order::PollsInOrder::default()),
        Box::new(reads_are_committed::ReadsAreCommitted),
        Box::new(reads_were_sent::ReadsWereSent),
        Box::new(rejected_records_are_never_read::RejectedRecordsAreNeverRead),
        Box::new(errors_are_justified::ErrorsAreJustified::default()),
        Box::new(responses_match_cluster::ResponsesMatchCluster::default()),
        Box::new(clients_follow_metadata::ClientsFollowMetadata::default()),
    ]
}
