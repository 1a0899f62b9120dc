//! Pure. The leader side of incremental fetch sessions (KIP-227). A session caches a fetcher's partitions and the state
//! last sent for each, so that requests and responses carry only what changed.
//!
//! This module reads no partition. The Fetch handler calls it; the follower side is `replication::session`.
//!
//! Unlike in Kafka, all sessions together hold at most 500,000 partitions. At that limit idle sessions are evicted, and
//! a follower's session also evicts those of consumers.

use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MonotonicMillis, Offset, PartitionIndex, TopicId},
};
use std::{collections::BTreeMap, sync::Arc};

/// The session epoch of a request that creates a session (`FetchMetadata.INITIAL_EPOCH`).
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a sessionless request (`FetchMetadata.FINAL_EPOCH`).
const FINAL_EPOCH: i32 = -1;
/// The idle time or age after which a session may be evicted
/// (`FetchSession.MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICTION_MS: u64 = 120_000;
/// The maximum number of partitions in all sessions together. Kafka has no such limit; without it, a client that keeps
/// adding partitions exhausts memory.
const PARTITIONS_MAX: usize = 500_000;
/// Abandoned sessions up to this size stay until the slot limit evicts them. Larger ones would reach [`PARTITIONS_MAX`]
/// long before that.
const SMALL_SESSION_PARTITIONS_MAX: usize = 200;

/// A topic in a session, identified by id or by name. A session uses one form for its whole lifetime (KIP-516).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionTopic {
    /// The topic id, since Fetch version 13.
    Id(TopicId),
    /// The topic name, in older versions.
    Name(Arc<str>),
}

/// The key of a partition in a session.
pub type SessionPartition = (SessionTopic, PartitionIndex);

/// The fetch parameters of one partition, as sent in the request (`FetchRequest.PartitionData`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    /// The leader epoch that the fetcher expects; -1 skips the check.
    pub current_leader_epoch: i32,
    /// The first offset to read.
    pub fetch_offset: i64,
    /// The leader epoch of the fetcher's last record; -1 if not provided.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset.
    pub log_start_offset: i64,
    /// The maximum number of bytes to return for this partition.
    pub partition_max_bytes: i32,
    /// The follower's high watermark; `i64::MAX` if not provided (KIP-1166).
    pub high_watermark: i64,
}

/// The part of a partition's response that a session tracks to decide whether an incremental response can omit the
/// partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSent {
    /// The high watermark in the response.
    pub high_watermark: Offset,
    /// The log start offset in the response.
    pub log_start_offset: Offset,
    /// Whether the response carries more than these offsets: records, a diverging epoch, or a preferred read replica.
    pub has_more: bool,
}

/// The relation of a fetch request to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchContext {
    /// A full fetch that uses no session.
    Sessionless,
    /// A full fetch that creates a session if the cache has room.
    Full,
    /// An incremental fetch in an existing session.
    Incremental {
        /// The id that the broker assigned when a full fetch created the session.
        session_id: i32,
        /// The session epoch after this request, valid until the next request.
        epoch: i32,
    },
}

#[derive(Debug)]
struct CachedPartition {
    tp: SessionPartition,
    params: PartitionFetchParams,
    /// The high watermark and log start offset last sent. `None` after an error, so that the next response includes the
    /// partition.
    last_sent: Option<(Offset, Offset)>,
}

#[derive(Debug)]
struct Session {
    /// The follower that owns the session. A consumer's session never evicts an active follower's.
    follower: Option<BrokerId>,
    by_id: bool,
    epoch: i32,
    created: MonotonicMillis,
    last_used: MonotonicMillis,
    /// The partitions in read order. A partition that returned records moves to the end, so that none starves
    /// (KIP-227).
    partitions: BTreeMap<u64, CachedPartition>,
    positions: BTreeMap<SessionPartition, u64>,
    next_position: u64,
}

/// All fetch sessions of a broker, with their eviction policy (Kafka's `FetchSessionCache`).
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    partitions_max: usize,
    sessions: BTreeMap<i32, Session>,
    partitions: usize,
    evictions: u64,
}

impl Session {
    fn is_privileged(&self) -> bool {
        self.follower.is_some()
    }

    fn put(&mut self, tp: SessionPartition, params: PartitionFetchParams, last_sent: Option<(Offset, Offset)>) {
        let position = *self.positions.entry(tp.clone()).or_insert(self.next_position);
        self.next_position = self.next_position.max(position + 1);
        let cached = self.partitions.entry(position).or_insert(CachedPartition { tp, params, last_sent });
        cached.params = params;
        if last_sent.is_some() {
            cached.last_sent = last_sent;
        }
    }

    fn forget(&mut self, tp: &SessionPartition) {
        if let Some(position) = self.positions.remove(tp) {
            self.partitions.remove(&position);
        }
    }

    fn move_to_end(&mut self, tp: &SessionPartition) {
        let Some(position) = self.positions.get_mut(tp) else { return };
        let cached = self.partitions.remove(position).expect("every position maps to a partition");
        *position = self.next_position;
        self.next_position += 1;
        self.partitions.insert(*position, cached);
    }

    /// Records a partition's response state, and returns whether the response must include it
    /// (`CachedPartition.maybeUpdateResponseData`).
    ///
    /// It is always included if the follower's high watermark lags: the follower may have discarded an earlier
    /// response.
    fn update_response(&mut self, tp: &SessionPartition, result: Result<LastSent, ErrorCode>) -> bool {
        let Some(cached) = self.positions.get(tp).and_then(|position| self.partitions.get_mut(position)) else {
            return false;
        };
        let Ok(LastSent { high_watermark, log_start_offset, has_more }) = result else {
            cached.last_sent = None;
            return true;
        };
        let current = Some((high_watermark, log_start_offset));
        let is_behind = cached.params.high_watermark < high_watermark.0;
        let changed = cached.last_sent != current;
        cached.last_sent = current;
        if has_more {
            self.move_to_end(tp);
        }
        has_more || changed || is_behind
    }
}

impl FetchSessionCache {
    /// Creates an empty cache for up to `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: usize) -> Self {
        Self { slots, partitions_max: PARTITIONS_MAX, sessions: BTreeMap::new(), partitions: 0, evictions: 0 }
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether the cache holds no session.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the total number of partitions in all sessions.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// Returns the number of sessions evicted so far.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Applies a request to its session (`FetchManager.newContext`), and expands `requested` to all partitions to read.
    /// Each session epoch is accepted once, so a duplicate request has no effect.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH`, or `FETCH_SESSION_TOPIC_ID_ERROR` if a session
    /// switches between topic names and topic ids.
    pub fn new_context(
        &mut self,
        (session_id, epoch): (i32, i32),
        by_id: bool,
        requested: &mut Vec<(SessionPartition, PartitionFetchParams)>,
        forgotten: &[SessionPartition],
        now: MonotonicMillis,
    ) -> Result<FetchContext, ErrorCode> {
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.remove(session_id);
            return Ok(if epoch == INITIAL_EPOCH { FetchContext::Full } else { FetchContext::Sessionless });
        }
        let session = self.sessions.get_mut(&session_id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let before = session.positions.len();
        for (tp, params) in runtime::mutated!("session-forgets-positions", &requested[..], &requested[..0]) {
            session.put(tp.clone(), *params, None);
        }
        forgotten.iter().for_each(|tp| session.forget(tp));
        session.last_used = now;
        session.epoch = epoch.checked_add(1).unwrap_or(1);
        let (epoch, after, privileged) = (session.epoch, session.positions.len(), session.is_privileged());
        self.partitions = self.partitions - before + after;
        if after == 0 {
            self.remove(session_id);
            return Ok(FetchContext::Sessionless);
        }
        if !self.make_room_for_partitions(privileged, 0, now) {
            self.remove(session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        requested.clear();
        requested
            .extend(self.sessions[&session_id].partitions.values().map(|cached| (cached.tp.clone(), cached.params)));
        Ok(FetchContext::Incremental { session_id, epoch })
    }

    /// Creates a session from a full fetch and its response, with the first unused id from `ids`. Returns the session
    /// id, or 0 if the cache has no room (`FetchSessionCache.maybeCreateSession`).
    pub fn open(
        &mut self,
        follower: Option<BrokerId>,
        by_id: bool,
        params: impl IntoIterator<Item = (SessionPartition, PartitionFetchParams, Result<LastSent, ErrorCode>)>,
        now: MonotonicMillis,
        mut ids: impl FnMut() -> i32,
    ) -> i32 {
        let mut session = Session {
            follower,
            by_id,
            epoch: INITIAL_EPOCH + 1,
            created: now,
            last_used: now,
            partitions: BTreeMap::new(),
            positions: BTreeMap::new(),
            next_position: 0,
        };
        for (tp, params, last_sent) in params {
            let last_sent = last_sent.ok().map(|last_sent| (last_sent.high_watermark, last_sent.log_start_offset));
            session.put(tp, params, last_sent);
        }
        let (size, privileged) = (session.positions.len(), session.is_privileged());
        if let Some(follower) = follower.filter(|_| size > SMALL_SESSION_PARTITIONS_MAX) {
            self.remove_abandoned(follower);
        }
        if size == 0
            || !self.make_room_for_partitions(privileged, size, now)
            || !self.make_room_for_session(privileged, size, now)
        {
            return 0;
        }
        let mut id = ids();
        while id <= 0 || self.sessions.contains_key(&id) {
            id = ids();
        }
        self.partitions += size;
        self.sessions.insert(id, session);
        id
    }

    /// Returns, for each partition in the given order, whether the incremental response includes it. Returns `None` if
    /// the session was removed or its epoch has advanced (`IncrementalFetchContext.updateAndGenerateResponseData`).
    pub fn filter_response(
        &mut self,
        session_id: i32,
        epoch: i32,
        result: impl IntoIterator<Item = (SessionPartition, Result<LastSent, ErrorCode>)>,
    ) -> Option<Vec<bool>> {
        let session = self.sessions.get_mut(&session_id).filter(|session| session.epoch == epoch)?;
        Some(result.into_iter().map(|(tp, result)| session.update_response(&tp, result)).collect())
    }

    /// Removes a session. Its fetcher sees the same error as after an eviction.
    pub fn remove(&mut self, session_id: i32) {
        if let Some(session) = self.sessions.remove(&session_id) {
            self.partitions -= session.positions.len();
        }
    }

    /// Removes a follower's sessions except the most recently used: a follower has one fetcher per leader, and abandons
    /// a session with each connection. The most recent one may be live, because an abandoned request also creates a
    /// session when its wait ends.
    fn remove_abandoned(&mut self, follower: BrokerId) {
        let owned = self.sessions.iter().filter(|(_, session)| session.follower == Some(follower));
        let mut owned: Vec<_> = owned.map(|(id, session)| (session.last_used, *id)).collect();
        owned.sort_unstable();
        owned.pop();
        owned.into_iter().for_each(|(_, id)| self.remove(id));
    }

    /// Returns whether `size` more partitions fit after evicting idle sessions and, for a follower, consumer sessions.
    /// Evicts the least recently used first, and evicts nothing if that would not free enough.
    fn make_room_for_partitions(&mut self, privileged: bool, size: usize, now: MonotonicMillis) -> bool {
        let excess = (self.partitions + size).saturating_sub(self.partitions_max);
        if excess == 0 {
            return true;
        }
        let evictable = self.sessions.iter().filter(|(_, session)| {
            now.since(session.last_used) > EVICTION_MS || (privileged && !session.is_privileged())
        });
        let mut evictable: Vec<_> =
            evictable.map(|(id, session)| (session.last_used, *id, session.positions.len())).collect();
        if evictable.iter().map(|(.., partitions)| partitions).sum::<usize>() < excess {
            return false;
        }
        evictable.sort_unstable();
        for (_, id, _) in evictable {
            if self.partitions + size <= self.partitions_max {
                break;
            }
            self.remove(id);
            self.evictions += 1;
        }
        true
    }

    /// Returns whether a slot is free or can be freed. Evicts a stale session, or else the lowest-priority session if
    /// the new one outranks it. Followers outrank consumers, then larger sessions outrank smaller ones. A recently
    /// created session is evicted only if it is a consumer's and the new one is a follower's
    /// (`FetchSessionCache.tryEvict`).
    fn make_room_for_session(&mut self, privileged: bool, size: usize, now: MonotonicMillis) -> bool {
        if self.sessions.len() < self.slots {
            return true;
        }
        let older = |since: MonotonicMillis| now.since(since) > EVICTION_MS;
        let stalest = self.sessions.iter().min_by_key(|(id, session)| (session.last_used, **id));
        let stale = stalest.filter(|(_, session)| older(session.last_used)).map(|(id, _)| *id);
        let evictable = |session: &Session| older(session.created) || (privileged && !session.is_privileged());
        let priority = |(id, session): (&i32, &Session)| (session.is_privileged(), session.positions.len(), *id);
        let least = || self.sessions.iter().filter(|(_, session)| evictable(session)).map(priority).min();
        let lesser = || {
            least().filter(|(other_privileged, other_size, _)| (*other_privileged, *other_size) < (privileged, size))
        };
        let evicted = stale.or_else(|| lesser().map(|(.., id)| id));
        let Some(evicted) = evicted else { return false };
        self.remove(evicted);
        self.evictions += 1;
        true
    }
}

#[cfg(test)]
mod tests;
