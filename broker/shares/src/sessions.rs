//! Pure. The share sessions of a broker (`ShareSessionCache.java`): one for each group and member, with the partitions
//! that the member fetches here.
//!
//! A ShareFetch with epoch 0 opens a session, each later request has the next epoch, and epoch -1 closes it. So does
//! the end of the connection that opened it. A new session replaces the member's old one, and inherits its locks.
//!
//! Kafka expects one session on a connection, but lets it open any number. Here a connection with too many loses those
//! that it has used least recently. Refusing the new one would stop a client that has changed its member id often.

use collections::{SortedMap, SortedSet};
use instrumentation::{mutant, reachable};
use protocol::{error_code::ErrorCode, ids::TopicPartition};
use std::sync::Arc;

/// The share session epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The share session epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;
/// The most offsets that a member holds in the partitions of its session, so that one request can acknowledge them all.
/// Each takes up to four of a request's 100,000 array elements: a topic, a partition, a batch and a type.
pub const HELD_OFFSETS_MAX: i64 = 24_000;
/// The most sessions of one connection.
const CONNECTION_SESSIONS_MAX: usize = 16;
/// The most partitions in the sessions of one connection, which is as many as a request can name. They need not exist.
const CONNECTION_PARTITIONS_MAX: usize = 100_000;
/// The most partitions in all sessions.
const PARTITIONS_MAX: usize = 2_000_000;

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    /// The id of the group.
    pub group_id: Arc<str>,
    /// The id that the member has chosen.
    pub member_id: Arc<str>,
}

/// Identifies a connection among all that a broker has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionId(pub u64);

/// What a ShareFetch or a ShareAcknowledge request says about its session.
#[derive(Clone, Copy, Debug)]
pub struct SessionUpdate<'a> {
    /// The share session epoch.
    pub epoch: i32,
    /// The partitions to fetch from now on.
    pub added: &'a [TopicPartition],
    /// The partitions to fetch no longer.
    pub forgotten: &'a [TopicPartition],
}

#[derive(Debug)]
struct ShareSession {
    connection: ConnectionId,
    next_epoch: i32,
    partitions: SortedSet<TopicPartition>,
    /// The number of fetches so far.
    fetches: usize,
    /// The number of its latest request among all [`ShareSessionCache::requests`].
    last_request: u64,
}

/// The open share sessions. None is evicted to make room for that of another connection.
#[derive(Debug)]
pub struct ShareSessionCache {
    sessions: SortedMap<ShareSessionKey, ShareSession>,
    sessions_max: usize,
    partition_count: usize,
    requests: u64,
}

impl ShareSessionCache {
    /// Creates a cache for `group.share.max.share.sessions` sessions.
    pub fn new(sessions_max: usize) -> Self {
        Self { sessions: SortedMap::new(), sessions_max, partition_count: 0, requests: 0 }
    }

    /// Returns the number of sessions, and of the partitions in them.
    pub fn counts(&self) -> (usize, usize) {
        (self.sessions.len(), self.partition_count)
    }

    /// Opens or continues a session, and returns the partitions that are new in it. After [`FINAL_EPOCH`] the caller
    /// applies the last acknowledgements, and calls [`Self::close`].
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND`, `INVALID_SHARE_SESSION_EPOCH` or `SHARE_SESSION_LIMIT_REACHED`. Nothing has changed.
    #[mutant("share-session-accepts-old-epoch", epoch != session.next_epoch => epoch > session.next_epoch)]
    pub fn update(
        &mut self,
        key: &ShareSessionKey,
        connection: ConnectionId,
        SessionUpdate { epoch, added, forgotten }: SessionUpdate<'_>,
    ) -> Result<Vec<TopicPartition>, ErrorCode> {
        self.requests += 1;
        if epoch == INITIAL_EPOCH {
            return self.open(key, connection, added).map(|()| added.to_vec());
        }
        let session = self.sessions.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == FINAL_EPOCH {
            return Ok(Vec::new());
        }
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let new: Vec<_> = added.iter().filter(|tp| !session.partitions.contains(tp)).copied().collect();
        let before = session.partitions.len();
        if before + new.len() > CONNECTION_PARTITIONS_MAX || self.partition_count + new.len() > PARTITIONS_MAX {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        session.partitions.extend(new.iter().copied());
        for tp in forgotten {
            session.partitions.remove(tp);
        }
        self.partition_count = self.partition_count - before + session.partitions.len();
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        session.last_request = self.requests;
        Ok(new)
    }

    fn open(
        &mut self,
        key: &ShareSessionKey,
        connection: ConnectionId,
        tps: &[TopicPartition],
    ) -> Result<(), ErrorCode> {
        let partitions: SortedSet<_> = tps.iter().copied().collect();
        let replaced = self.sessions.get(key).map(|session| session.partitions.len());
        let partition_count = self.partition_count - replaced.unwrap_or(0) + partitions.len();
        if replaced.is_none() && self.sessions.len() >= self.sessions_max || partition_count > PARTITIONS_MAX {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.partition_count = partition_count;
        let session = ShareSession { connection, next_epoch: 1, partitions, fetches: 0, last_request: self.requests };
        if self.sessions.insert(key.clone(), session).is_some() {
            reachable!("a member replaced its share session");
        }
        Ok(())
    }

    /// Returns another session to close, if the connection that opened this one is above its limits.
    pub fn displaced_by(&self, key: &ShareSessionKey) -> Option<ShareSessionKey> {
        let keys = self.opened_by(self.sessions.get(key)?.connection);
        let partition_count: usize = keys.iter().map(|key| self.sessions[key].partitions.len()).sum();
        if keys.len() <= CONNECTION_SESSIONS_MAX && partition_count <= CONNECTION_PARTITIONS_MAX {
            return None;
        }
        keys.into_iter().filter(|other| other != key).min_by_key(|other| self.sessions[other].last_request)
    }

    /// Returns the partitions for the session's next fetch. Each is the first in turn, so that none starves.
    pub fn next_fetch(&mut self, key: &ShareSessionKey) -> Vec<TopicPartition> {
        let Some(session) = self.sessions.get_mut(key) else { return Vec::new() };
        let mut partitions: Vec<_> = session.partitions.iter().copied().collect();
        partitions.rotate_left(session.fetches % session.partitions.len().max(1));
        session.fetches = session.fetches.wrapping_add(1);
        partitions
    }

    /// Returns whether a member of this group has a session.
    pub fn has_group(&self, group_id: &str) -> bool {
        let first = ShareSessionKey { group_id: group_id.into(), member_id: "".into() };
        self.sessions.range(first..).next().is_some_and(|(key, _)| *key.group_id == *group_id)
    }

    /// Returns whether the member has a session.
    pub fn contains(&self, key: &ShareSessionKey) -> bool {
        self.sessions.contains_key(key)
    }

    /// Returns the sessions that end with a connection. A member's later session on another is not among them.
    pub fn opened_by(&self, connection: ConnectionId) -> Vec<ShareSessionKey> {
        let sessions = self.sessions.iter().filter(|(_, session)| session.connection == connection);
        sessions.map(|(key, _)| key.clone()).collect()
    }

    /// Removes a session.
    pub fn close(&mut self, key: &ShareSessionKey) {
        self.partition_count -= self.sessions.remove(key).map_or(0, |session| session.partitions.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{PartitionIndex, TopicId};

    const FIRST: ConnectionId = ConnectionId(1);

    fn key(member_id: &str) -> ShareSessionKey {
        ShareSessionKey { group_id: "jobs".into(), member_id: member_id.into() }
    }

    fn tp(index: i32) -> TopicPartition {
        TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(index) }
    }

    fn adding(epoch: i32, added: &[TopicPartition]) -> SessionUpdate<'_> {
        SessionUpdate { epoch, added, forgotten: &[] }
    }

    #[test]
    fn session_follows_epochs_and_rotates_its_partitions() {
        let mut cache = ShareSessionCache::new(1);
        let a = &key("a");
        assert_eq!(cache.update(a, FIRST, adding(FINAL_EPOCH, &[])), Err(ErrorCode::ShareSessionNotFound));
        cache.update(a, FIRST, adding(0, &[tp(0), tp(1)])).unwrap();
        assert_eq!(cache.update(a, FIRST, adding(2, &[])), Err(ErrorCode::InvalidShareSessionEpoch));
        let update = SessionUpdate { epoch: 1, added: &[tp(1), tp(2)], forgotten: &[tp(0)] };
        assert_eq!(cache.update(a, FIRST, update), Ok(vec![tp(2)]));
        assert_eq!([cache.next_fetch(a), cache.next_fetch(a)], [[tp(1), tp(2)], [tp(2), tp(1)]]);
        assert_eq!(cache.counts(), (1, 2));
        assert!(cache.has_group("jobs") && !cache.has_group("job"));
        cache.close(a);
        assert_eq!(cache.counts(), (0, 0));
    }

    #[test]
    fn old_connection_does_not_close_the_session_that_replaced_its_own() {
        let mut cache = ShareSessionCache::new(1);
        let second = ConnectionId(2);
        cache.update(&key("a"), FIRST, adding(0, &[tp(0)])).unwrap();
        cache.update(&key("a"), second, adding(0, &[tp(0)])).unwrap();
        assert_eq!((cache.opened_by(FIRST), cache.opened_by(second)), (vec![], vec![key("a")]));
        assert_eq!(cache.counts(), (1, 1));
    }

    #[test]
    fn connection_above_its_limits_loses_its_own_least_recently_used_session() {
        let mut cache = ShareSessionCache::new(100);
        let second = ConnectionId(2);
        let many: Vec<_> = (0..CONNECTION_PARTITIONS_MAX as i32).map(tp).collect();
        cache.update(&key("large"), second, adding(0, &many)).unwrap();
        for member in 0..CONNECTION_SESSIONS_MAX {
            cache.update(&key(&member.to_string()), FIRST, adding(0, &[])).unwrap();
        }
        cache.update(&key("0"), FIRST, adding(1, &[])).unwrap();
        assert_eq!(cache.displaced_by(&key("0")), None);
        cache.update(&key("new"), FIRST, adding(0, &[])).unwrap();
        assert_eq!(cache.displaced_by(&key("new")), Some(key("1")));

        cache.update(&key("small"), second, adding(0, &[])).unwrap();
        assert_eq!(cache.displaced_by(&key("small")), None);
        // The partitions count for the connection that opened the session, whichever adds them.
        cache.update(&key("small"), FIRST, adding(1, &[tp(0)])).unwrap();
        assert_eq!(cache.displaced_by(&key("small")), Some(key("large")));
    }

    #[test]
    fn cache_limits_sessions_and_partitions() {
        let mut cache = ShareSessionCache::new(1);
        let full = Err(ErrorCode::ShareSessionLimitReached);
        let many: Vec<_> = (0..CONNECTION_PARTITIONS_MAX as i32).map(tp).collect();
        cache.update(&key("a"), FIRST, adding(0, &many)).unwrap();
        assert_eq!(cache.update(&key("b"), FIRST, adding(0, &[])), full);
        assert_eq!(cache.update(&key("a"), FIRST, adding(1, &[tp(-1)])), full);
        assert_eq!(cache.update(&key("a"), FIRST, adding(1, &[tp(0)])), Ok(vec![]));
    }
}
