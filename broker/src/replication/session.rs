//! Pure. The follower side of an incremental fetch session: after the first fetch, a request lists only the partitions
//! that changed (KIP-227).
//!
//! This module does not look at the records of a response. Driven by [`super::fetcher`].

use crate::partition::position::FollowerPosition;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::TopicPartition;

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
    positions: SortedMap<TopicPartition, FollowerPosition>,
    /// The partitions that were added, moved or removed since the last request.
    unsent: SortedSet<TopicPartition>,
}

const INITIAL: FetchMetadata = FetchMetadata { session_id: 0, session_epoch: 0 };

impl Default for FetchSessionHandler {
    fn default() -> Self {
        Self { metadata: INITIAL, positions: SortedMap::new(), unsent: SortedSet::new() }
    }
}

impl FetchSessionHandler {
    /// Sets the position from which the next requests fetch a partition, or removes the partition. Returns whether no
    /// request has had that change yet.
    pub fn update(&mut self, tp: TopicPartition, position: Option<FollowerPosition>) -> bool {
        let before = match position {
            Some(position) => self.positions.insert(tp, position),
            None => self.positions.remove(&tp),
        };
        if before != position {
            self.unsent.insert(tp);
        }
        self.unsent.contains(&tp)
    }

    /// Returns whether there is no partition to fetch.
    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// Builds the next request. Unless it starts a session, its cost depends only on the changes since the last one.
    pub fn request(&mut self) -> FetchRequestData {
        let unsent = std::mem::take(&mut self.unsent);
        let mut request = FetchRequestData { metadata: self.metadata, to_send: Vec::new(), forgotten: Vec::new() };
        if self.metadata.session_epoch == INITIAL.session_epoch {
            request.to_send.extend(self.positions.iter().map(|(tp, position)| (*tp, *position)));
            return request;
        }
        for tp in unsent {
            match self.positions.get(&tp) {
                Some(position) => request.to_send.push((tp, *position)),
                None => request.forgotten.push(tp),
            }
        }
        request
    }

    /// Returns the position of a partition. Until the next update, it is the one that a response refers to.
    pub fn position(&self, tp: &TopicPartition) -> Option<&FollowerPosition> {
        self.positions.get(tp)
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

    /// Continues the session without the response to its last request, which the leader has almost certainly received.
    /// If it has not, it rejects the next one. It repeats whatever the follower's position shows to be missing. Kafka
    /// never cancels a fetch.
    pub fn on_cancelled(&mut self) {
        self.on_response(ErrorCode::None, self.metadata.session_id);
    }

    /// Resets the session after a lost response, when it is unknown whether the leader advanced the session epoch.
    pub fn reset(&mut self) {
        self.metadata = INITIAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(index) }
    }

    fn wanted<const N: usize>(positions: [(i32, i64); N]) -> SortedMap<TopicPartition, FollowerPosition> {
        let position = |fetch_offset| FollowerPosition {
            leader_epoch: LeaderEpoch(1),
            fetch_offset: Offset(fetch_offset),
            last_fetched_epoch: None,
            log_start_offset: Offset(0),
            stored_start_offset: Offset(0),
            high_watermark: Offset(0),
            synced_offset: None,
        };
        positions.into_iter().map(|(index, fetch_offset)| (partition(index), position(fetch_offset))).collect()
    }

    fn check<const N: usize>(session: &mut FetchSessionHandler, positions: [(i32, i64); N]) -> String {
        let wanted = wanted(positions);
        for tp in (0..3).map(partition) {
            session.update(tp, wanted.get(&tp).copied());
        }
        let request = session.request();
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
    fn full_fetch_includes_partitions_without_update() {
        let mut session = FetchSessionHandler::default();
        check(&mut session, [(0, 5), (1, 7)]);
        session.on_response(ErrorCode::None, 77);
        assert_eq!(session.request().to_send, []);
        session.reset();
        assert_eq!(session.request().to_send, Vec::from_iter(wanted([(0, 5), (1, 7)])));
    }

    #[test]
    fn session_continues_after_cancellation_only_when_it_exists() {
        let mut session = FetchSessionHandler::default();
        check(&mut session, [(0, 5)]);
        session.on_cancelled();
        assert_eq!(check(&mut session, [(0, 5)]), "session 0 epoch 0  named [(0, 5)]  forgotten []");
        session.on_response(ErrorCode::None, 77);
        check(&mut session, [(0, 6)]);
        session.on_cancelled();
        assert_eq!(check(&mut session, [(0, 6), (1, 0)]), "session 77 epoch 2  named [(1, 0)]  forgotten []");
    }

    #[test]
    fn position_is_unsent_until_next_request() {
        let mut session = FetchSessionHandler::default();
        let (tp, position) = wanted([(0, 5)]).pop_first().unwrap();
        assert!(session.update(tp, Some(position)) && session.update(tp, Some(position)));
        session.request();
        assert!(!session.update(tp, Some(position)));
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
