//! Pure. gregor's tagged field in BrokerRegistration that lists the logs which have vanished from a broker's disks.

use crate::ids::{PartitionIndex, TopicId, TopicPartition};
use crate::messages::BrokerRegistrationRequest;
use bytes::BufMut;
use uuid::Uuid;

const TAG: i32 = 20_002;
/// A topic id and a partition index.
const ENTRY_BYTES: usize = 20;

/// Adds the partitions whose logs the broker had before this start, and has found in none of its log directories.
pub fn with_removed_logs(request: BrokerRegistrationRequest, removed: &[TopicPartition]) -> BrokerRegistrationRequest {
    if removed.is_empty() {
        return request;
    }
    let mut field = Vec::with_capacity(removed.len() * ENTRY_BYTES);
    for tp in removed {
        field.put_slice(tp.topic_id.0.as_bytes());
        field.put_i32(tp.partition.0);
    }
    request.with_unknown_tagged_field(TAG, field.into())
}

/// Returns the partitions that [`with_removed_logs`] added.
pub fn removed_logs(request: &BrokerRegistrationRequest) -> impl Iterator<Item = TopicPartition> {
    let field = request.unknown_tagged_fields.get(&TAG).map_or(&[][..], |field| field);
    field.as_chunks::<ENTRY_BYTES>().0.iter().map(|&[topic_id @ .., a, b, c, d]| TopicPartition {
        topic_id: TopicId(Uuid::from_bytes(topic_id)),
        partition: PartitionIndex(i32::from_be_bytes([a, b, c, d])),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_logs_round_trip() {
        let tp =
            |id, index| TopicPartition { topic_id: TopicId(Uuid::from_u128(id)), partition: PartitionIndex(index) };
        for removed in [Vec::new(), vec![tp(7, 0), tp(u128::MAX, 70_000)]] {
            let request = with_removed_logs(BrokerRegistrationRequest::default(), &removed);
            assert_eq!(removed_logs(&request).collect::<Vec<_>>(), removed);
        }
    }
}
