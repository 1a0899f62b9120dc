//! Pure. The follower side of an incremental fetch session: after the first fetch, a request lists only the partitions
//! that changed (KIP-227).
//!
//! This module does not look at the records of a response. Driven by [`super::fetcher`], with one session per
//! connection.

use crate::partition::state::FollowerPosition;
use protocol::error_code::ErrorCode;
use protocol::ids::TopicPartition;
use std::collections::BTreeMap;

/// The session id and epoch of a fetch request (`FetchMetadata`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchMetadata {
    /// The session id, or zero until the leader assigns one.
    pub session_id: i32,
    /// The request's sequence number in the session. Zero requests a new session.
    pub session_epoch: i32,
}

/// The session-dependent contents of the next fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRequestData {
    /// The session id and epoch to send.
    pub metadata: FetchMetadata,
    /// The partitions to list: all in a full fetch, only the changed ones in an incremental fetch.
    pub to_send: Vec<(TopicPartition, FollowerPosition)>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<TopicPartition>,
}

/// The follower's state of a fetch session (`FetchSessionHandler`).
#[derive(Clone, Debug)]
pub struct FetchSessionHandler {
    metadata: FetchMetadata,
    /// The position last sent to the leader for each partition in the session.
    last_sent: BTreeMap<TopicPartition, FollowerPosition>,
}

const INITIAL: FetchMetadata = FetchMetadata { session_id: 0, session_epoch: 0 };

impl Default for FetchSessionHandler {
    fn default() -> Self {
        Self { metadata: INITIAL, last_sent: BTreeMap::new() }
    }
}

#[instrumentation::mutate]
impl FetchSessionHandler {
    /// Builds the next request, after which the session contains exactly `wanted`.
    pub fn request(&mut self, wanted: BTreeMap<TopicPartition, FollowerPosition>) -> FetchRequestData {
        let metadata = self.metadata;
        let is_new = metadata.session_epoch == INITIAL.session_epoch;
        let changed =
            |(tp, position): &(&TopicPartition, &FollowerPosition)| is_new || self.last_sent.get(tp) != Some(position);
        let to_send = wanted.iter().filter(changed).map(|(tp, position)| (*tp, *position)).collect();
        let forgotten = self.last_sent.keys().filter(|tp| !is_new && !wanted.contains_key(tp)).copied().collect();
        self.last_sent = wanted;
        FetchRequestData { metadata, to_send, forgotten }
    }

    /// Returns the position of a partition as of the last request, whether that request or an earlier one listed it.
    pub fn last_sent(&self, tp: &TopicPartition) -> Option<&FollowerPosition> {
        self.last_sent.get(tp)
    }

    /// Handles the top-level error and session id of a response. Returns whether its partitions may be processed. After
    /// an error, such as an evicted session, the next request starts a new session.
    pub fn on_response(&mut self, error: ErrorCode, session_id: i32) -> bool {
        match error {
            ErrorCode::None => {
                let FetchMetadata { session_id: current_id, session_epoch } = self.metadata;
                self.metadata = match session_id {
                    // The leader's session cache is full, or the leader closed this session.
                    0 => INITIAL,
                    new_id if session_epoch == 0 || new_id == current_id => {
                        FetchMetadata { session_id: new_id, session_epoch: session_epoch.checked_add(1).unwrap_or(1) }
                    }
                    _ => INITIAL,
                };
                true
            }
            _ => {
                self.metadata = INITIAL;
                false
            }
        }
    }

    /// Resets the session after a lost response, when it is unknown whether the leader advanced the session epoch.
    pub fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(index) }
    }

    fn wanted<const N: usize>(positions: [(i32, i64); N]) -> BTreeMap<TopicPartition, FollowerPosition> {
        let position = |fetch_offset| FollowerPosition {
            leader_epoch: LeaderEpoch(1),
            fetch_offset: Offset(fetch_offset),
            last_fetched_epoch: None,
            log_start_offset: Offset(0),
            high_watermark: Offset(0),
        };
        positions.into_iter().map(|(index, fetch_offset)| (partition(index), position(fetch_offset))).collect()
    }

    fn check<const N: usize>(session: &mut FetchSessionHandler, positions: [(i32, i64); N]) -> String {
        let request = session.request(wanted(positions));
        let to_send: Vec<_> =
            request.to_send.iter().map(|(tp, position)| (tp.partition.0, position.fetch_offset.0)).collect();
        let forgotten: Vec<_> = request.forgotten.iter().map(|tp| tp.partition.0).collect();
        let FetchMetadata { session_id, session_epoch } = request.metadata;
        format!("session {session_id} epoch {session_epoch}  named {to_send:?}  forgotten {forgotten:?}")
    }

    #[test]
    fn incremental_fetch_lists_only_changed_partitions() {
        let mut session = FetchSessionHandler::default();
        insta::assert_snapshot!(check(&mut session, [(0, 5), (1, 7)]), @"session 0 epoch 0  named [(0, 5), (1, 7)]  forgotten []");
        assert!(session.on_response(ErrorCode::None, 77));
        insta::assert_snapshot!(check(&mut session, [(0, 6), (1, 7)]), @"session 77 epoch 1  named [(0, 6)]  forgotten []");
        assert!(session.on_response(ErrorCode::None, 77));
        insta::assert_snapshot!(check(&mut session, [(0, 6), (2, 0)]), @"session 77 epoch 2  named [(2, 0)]  forgotten [1]");
    }

    #[test]
    fn session_restarts_with_full_fetch_after_eviction() {
        let mut session = FetchSessionHandler::default();
        check(&mut session, [(0, 5)]);
        session.on_response(ErrorCode::None, 77);
        check(&mut session, [(0, 5)]);
        assert!(!session.on_response(ErrorCode::FetchSessionIdNotFound, 0));
        insta::assert_snapshot!(check(&mut session, [(0, 5)]), @"session 0 epoch 0  named [(0, 5)]  forgotten []");
    }

    #[test]
    fn full_fetch_forgets_no_partition_after_error_or_lost_response() {
        let mut evicted = FetchSessionHandler::default();
        check(&mut evicted, [(0, 5), (1, 7)]);
        evicted.on_response(ErrorCode::None, 77);
        let mut disconnected = evicted.clone();
        evicted.on_response(ErrorCode::FetchSessionIdNotFound, 0);
        disconnected.reset();
        for mut session in [evicted, disconnected] {
            assert_eq!(check(&mut session, [(0, 5)]), "session 0 epoch 0  named [(0, 5)]  forgotten []");
        }
    }

    #[test]
    fn follower_sends_full_fetches_when_leader_creates_no_session() {
        let mut session = FetchSessionHandler::default();
        for _ in 0..3 {
            assert_eq!(check(&mut session, [(0, 5)]), "session 0 epoch 0  named [(0, 5)]  forgotten []");
            assert!(session.on_response(ErrorCode::None, 0));
        }
    }
}
