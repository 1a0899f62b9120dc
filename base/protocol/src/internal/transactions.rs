//! Pure. The tagged fields that brokers add to the WriteTxnMarkers and AddPartitionsToTxn requests that they send each
//! other. A request of any other sender has none of them.

use crate::ids::{LeaderEpoch, Offset, TopicId};
use crate::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use crate::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use crate::transaction::TransactionVersion;
use bytes::{Buf, Bytes};
use uuid::Uuid;

/// The tag of the one field that each of these structs gets.
const TAG: i32 = 20_000;

/// Adds the protocol of the transaction and the offset of its decision in `__transaction_state` to a marker. The
/// tagged field repeats the protocol, which version 1 of WriteTxnMarkers lacks.
pub fn with_decision(marker: WritableTxnMarker, version: TransactionVersion, offset: Offset) -> WritableTxnMarker {
    let field = [&version.level().to_be_bytes()[..], &offset.0.to_be_bytes()].concat();
    marker.with_transaction_version(version as i8).with_unknown_tagged_field(TAG, field.into())
}

/// Returns what [`with_decision`] added, if present.
pub fn marker_decision(marker: &WritableTxnMarker) -> Option<(TransactionVersion, Offset)> {
    let mut field = &marker.unknown_tagged_fields.get(&TAG)?[..];
    let version = TransactionVersion::from_level(field.try_get_i16().ok()?).unwrap_or(TransactionVersion::LATEST);
    Some((version, Offset(field.try_get_i64().ok()?)))
}

/// Adds the topic id and, for each of the topic's `partition_indexes`, the leader epoch that a marker is addressed to.
pub fn with_leader_epochs(
    topic: WritableTxnMarkerTopic,
    id: TopicId,
    epochs: &[LeaderEpoch],
) -> WritableTxnMarkerTopic {
    let field = id.0.into_bytes().into_iter().chain(epochs.iter().flat_map(|epoch| epoch.0.to_be_bytes()));
    topic.with_unknown_tagged_field(TAG, field.collect())
}

/// Returns what [`with_leader_epochs`] added for the partition at `position` in `partition_indexes`, if present.
pub fn marker_leader_epoch(topic: &WritableTxnMarkerTopic, position: usize) -> Option<(TopicId, LeaderEpoch)> {
    let (id, epochs) = topic.unknown_tagged_fields.get(&TAG)?.split_first_chunk()?;
    let epoch = epochs.as_chunks().0.get(position)?;
    Some((TopicId(Uuid::from_bytes(*id)), LeaderEpoch(i32::from_be_bytes(*epoch))))
}

/// Adds the id of the topic that a partition leader asks about. A coordinator that knows another topic of that name
/// would not send the markers to this one.
pub fn with_verified_topic_id(topic: AddPartitionsToTxnTopic, id: TopicId) -> AddPartitionsToTxnTopic {
    topic.with_unknown_tagged_field(TAG, Bytes::copy_from_slice(id.0.as_bytes()))
}

/// Returns what [`with_verified_topic_id`] added, if present.
pub fn verified_topic_id(topic: &AddPartitionsToTxnTopic) -> Option<TopicId> {
    Some(TopicId(Uuid::from_bytes(*topic.unknown_tagged_fields.get(&TAG)?.first_chunk()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_fields_round_trip_and_are_absent_by_default() {
        let id = TopicId(Uuid::from_u128(7));
        let version = TransactionVersion::V2;
        let marker = WritableTxnMarker::default();
        assert_eq!(marker_decision(&marker), None);
        assert_eq!(marker_decision(&with_decision(marker, version, Offset(9))), Some((version, Offset(9))));
        let topic = with_leader_epochs(WritableTxnMarkerTopic::default(), id, &[LeaderEpoch(3), LeaderEpoch(4)]);
        assert_eq!(marker_leader_epoch(&topic, 1), Some((id, LeaderEpoch(4))));
        assert_eq!(marker_leader_epoch(&topic, 2), None);
        let topic = AddPartitionsToTxnTopic::default();
        assert_eq!(verified_topic_id(&topic), None);
        assert_eq!(verified_topic_id(&with_verified_topic_id(topic, id)), Some(id));
    }
}
