//! Renews the leases under which followers serve consumers (`broker/src/partition/state/read_replica.rs`).

use super::Fetcher;
use crate::clock::monotonic_now;
use crate::partition::{position::FollowerPosition, rejection::NOT_READ};
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, Offset, PartitionIndex, TopicId, TopicPartition};
use protocol::messages::FetchResponse;

impl Fetcher {
    /// Renews or revokes the lease of each partition of the session. `visited` are those that are not idle. A response
    /// that arrives after it was `due` counts from then, so that a delay does not extend a lease. A partition
    /// that the leader has not read keeps its lease as it is.
    pub(super) fn renew_leases(
        &self,
        visited: &[(TopicPartition, FollowerPosition)],
        response: &FetchResponse,
        due: MonotonicMillis,
    ) {
        if response.error_code != ErrorCode::None.code() {
            return;
        }
        // A leader omits a partition only if it accepts the position, and the follower knows its high watermark.
        let mut committed: SortedMap<_, _> =
            visited.iter().map(|(tp, sent)| (*tp, Some(sent.high_watermark))).collect();
        for topic in &response.responses {
            for data in &topic.partitions {
                let topic_id = TopicId(topic.topic_id);
                let partition = PartitionIndex(data.partition_index);
                let tp = TopicPartition { topic_id, partition };
                if data.error_code == NOT_READ.code() {
                    runtime::mark!("a follower keeps its lease as it is after an unread fetch");
                    committed.remove(&tp);
                    self.followed.on_not_read(&tp);
                    continue;
                }
                let is_accepted = data.error_code == ErrorCode::None.code() && data.diverging_epoch.end_offset < 0;
                committed.insert(tp, is_accepted.then_some(Offset(data.high_watermark)));
            }
        }
        let at = due.min(monotonic_now());
        for (tp, committed) in committed {
            let Some(sent) = self.session.position(&tp) else { continue };
            let Some(partition) = self.followed.current(&tp, sent.leader_epoch) else { continue };
            let Ok(mut replica) = partition.lock_unless_stalled() else { continue };
            replica.on_leader_response(sent, committed, at);
        }
        self.followed.on_response(at);
    }
}
