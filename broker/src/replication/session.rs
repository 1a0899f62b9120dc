//! Pure. A follower's half of an incremental fetch session: after the first fetch, only what changed is sent (KIP-227).
//!
//! It never opens a connection and never judges an answer's records. Driven by [`super::fetcher`], one session a connection.

use crate::partition::state::FollowerPosition;
use protocol::error_code::ErrorCode;
use protocol::ids::TopicPartition;
use std::collections::BTreeMap;

/// Which request of which session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchMetadata {
    /// The session, zero while the leader has given none.
    pub session_id: i32,
    /// Zero asks for a new session; the leader counts on from there.
    pub session_epoch: i32,
}

/// What to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRequestData {
    /// Which request this is.
    pub metadata: FetchMetadata,
    /// The partitions to name: all of them at the start of a session, later those that changed.
    pub to_send: Vec<(TopicPartition, FollowerPosition)>,
    /// The partitions that the leader is to forget.
    pub forgotten: Vec<TopicPartition>,
}

/// A session, as the follower knows it (`FetchSessionHandler`).
#[derive(Clone, Debug)]
pub struct FetchSessionHandler {
    metadata: FetchMetadata,
    /// What the leader was last told of each partition.
    last_sent: BTreeMap<TopicPartition, FollowerPosition>,
}

const INITIAL: FetchMetadata = FetchMetadata { session_id: 0, session_epoch: 0 };

impl Default for FetchSessionHandler {
    fn default() -> Self {
        Self { metadata: INITIAL, last_sent: BTreeMap::new() }
    }
}

impl FetchSessionHandler {
    /// The next request, so that the session then holds exactly `wanted`.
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

    /// What the leader was told of a partition in the last request, named in it or earlier.
    pub fn last_sent(&self, tp: &TopicPartition) -> Option<&FollowerPosition> {
        self.last_sent.get(tp)
    }

    /// Takes the answer's error and session. Returns whether its partitions may be looked at: not when the leader lost the
    /// session, which begins anew with the next request.
    pub fn on_response(&mut self, error: ErrorCode, session_id: i32) -> bool {
        match error {
            ErrorCode::None => {
                let FetchMetadata { session_id: current_id, session_epoch } = self.metadata;
                self.metadata = match session_id {
                    // The leader has no room for a session, or closed ours.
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

    /// The answer is lost, and with it whether the request was counted: the session begins anew.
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
    fn follower_sends_full_fetches_when_leader_creates_no_session() {
        let mut session = FetchSessionHandler::default();
        for _ in 0..3 {
            assert_eq!(check(&mut session, [(0, 5)]), "session 0 epoch 0  named [(0, 5)]  forgotten []");
            assert!(session.on_response(ErrorCode::None, 0));
        }
    }
}
