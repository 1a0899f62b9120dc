//! Pure. The leader's half of incremental fetch sessions (KIP-227): which partitions a fetcher asks for, and what it was last
//! told of each, so that a request names only what changed and an answer leaves out what did not.
//!
//! It reads no partition. Driven by the handler of Fetch; the follower's half is `replication::session`.

use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MonotonicMillis, Offset, PartitionIndex, TopicId},
};
use std::{collections::BTreeMap, sync::Arc};

/// The epoch of a request that asks for a new session (`FetchMetadata.INITIAL_EPOCH`).
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that wants none (`FetchMetadata.FINAL_EPOCH`).
const FINAL_EPOCH: i32 = -1;
/// How long a session must have been idle, or have lived, before another may take its place
/// (`FetchSession.MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICTION_MS: u64 = 120_000;
/// Partitions in all sessions together. Kafka sets no limit; without one, a client that goes on naming partitions takes all
/// memory.
const PARTITIONS_MAX: usize = 500_000;
/// Abandoned sessions up to this size wait for the limit on slots. Larger ones would reach [`PARTITIONS_MAX`] long before.
const SMALL_SESSION_PARTITIONS_MAX: usize = 200;

/// A topic as a session names it: one of both ways for all of its life (KIP-516).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionTopic {
    /// By its identity, from version 13 on.
    Id(TopicId),
    /// By its name.
    Name(Arc<str>),
}

/// A partition as a session names it.
pub type SessionPartition = (SessionTopic, PartitionIndex);

/// What a fetcher asks of a partition, as the request says it (`FetchRequest.PartitionData`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetchParams {
    /// The epoch in which it believes the leader to be; -1 for any.
    pub current_leader_epoch: i32,
    /// From which offset on.
    pub fetch_offset: i64,
    /// The epoch of its last record; -1 if it does not say.
    pub last_fetched_epoch: i32,
    /// A follower's first offset.
    pub log_start_offset: i64,
    /// At most so many bytes.
    pub partition_max_bytes: i32,
    /// A follower's high watermark; the largest number if it does not say (KIP-1166).
    pub high_watermark: i64,
}

/// What an answer says of a partition, as far as it matters for leaving it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSent {
    /// The high watermark.
    pub high_watermark: Offset,
    /// The first offset kept.
    pub log_start_offset: Offset,
    /// Whether there is more than that: records, a log that parts from the fetcher's, a replica to prefer.
    pub has_more: bool,
}

/// What a request means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchContext {
    /// It is whole, and nothing of it is kept.
    Sessionless,
    /// It is whole, and begins a session if there is room for one.
    Full,
    /// It goes on with a session, whose epoch is now this one.
    Incremental {
        /// The session.
        session_id: i32,
        /// The epoch that the session has until its next request.
        epoch: i32,
    },
}

#[derive(Debug)]
struct CachedPartition {
    tp: SessionPartition,
    params: PartitionFetchParams,
    /// What it was last told; nothing after an error, which is told each time, and so is its end.
    last_sent: Option<(Offset, Offset)>,
}

#[derive(Debug)]
struct Session {
    /// The follower that owns it. A consumer's session never evicts an active follower's.
    follower: Option<BrokerId>,
    by_id: bool,
    epoch: i32,
    created: MonotonicMillis,
    last_used: MonotonicMillis,
    /// In the order in which they are read: what got records goes to the end, so that none starves (KIP-227).
    partitions: BTreeMap<u64, CachedPartition>,
    positions: BTreeMap<SessionPartition, u64>,
    next_position: u64,
}

/// All sessions of a broker (`FetchSessionCache`).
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
        let cached = self.partitions.remove(position).expect("every place is taken by a partition");
        *position = self.next_position;
        self.next_position += 1;
        self.partitions.insert(*position, cached);
    }

    /// Notes what is told of a partition. Returns whether it is told at all (`CachedPartition.maybeUpdateResponseData`).
    ///
    /// A follower whose high watermark is smaller is always told: what was sent earlier may not have been taken.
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
    /// None yet, and room for so many (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: usize) -> Self {
        Self { slots, partitions_max: PARTITIONS_MAX, sessions: BTreeMap::new(), partitions: 0, evictions: 0 }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// How many partitions they ask for, all together.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    /// How many had to go for others.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Takes a request (`FetchManager.newContext`). `named` becomes all that it asks for. Each epoch of a session is taken
    /// once, so that a request that comes twice counts once.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, `INVALID_FETCH_SESSION_EPOCH`, and `FETCH_SESSION_TOPIC_ID_ERROR` when a session that
    /// began with names goes on with ids, or the other way round.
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
        for (tp, params) in requested.iter() {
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

    /// Keeps what a whole request asked for and was told, under the first of `ids` that is free. Returns the session's id,
    /// or 0 if there is no room (`FetchSessionCache.maybeCreateSession`).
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

    /// What of an incremental answer is sent: of each partition, in the order given, whether. Nothing if the session is gone
    /// or has gone on (`IncrementalFetchContext.updateAndGenerateResponseData`).
    pub fn filter_response(
        &mut self,
        session_id: i32,
        epoch: i32,
        result: impl IntoIterator<Item = (SessionPartition, Result<LastSent, ErrorCode>)>,
    ) -> Option<Vec<bool>> {
        let session = self.sessions.get_mut(&session_id).filter(|session| session.epoch == epoch)?;
        Some(result.into_iter().map(|(tp, result)| session.update_response(&tp, result)).collect())
    }

    /// Takes the session away, as if another had needed its place.
    pub fn remove(&mut self, session_id: i32) {
        if let Some(session) = self.sessions.remove(&session_id) {
            self.partitions -= session.positions.len();
        }
    }

    /// Removes a follower's sessions except the last used: a follower has one fetcher for each leader, and abandons a session with
    /// each connection. The last used may be live, because an abandoned request also opens a session when its wait ends.
    fn remove_abandoned(&mut self, follower: BrokerId) {
        let owned = self.sessions.iter().filter(|(_, session)| session.follower == Some(follower));
        let mut owned: Vec<_> = owned.map(|(id, session)| (session.last_used, *id)).collect();
        owned.sort_unstable();
        owned.pop();
        owned.into_iter().for_each(|(_, id)| self.remove(id));
    }

    /// Whether `size` more partitions fit, after evicting idle sessions and, for a follower, those of consumers. The least recently
    /// used go first, and none goes in vain.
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

    /// Whether there is a free slot, or one can be freed: of a session that has been idle for long; else of the least worth
    /// one, if the new one is worth more. A follower's is worth more than a consumer's, then one with more partitions; one
    /// that is young stays, but a consumer's for a follower's (`FetchSessionCache.tryEvict`).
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
