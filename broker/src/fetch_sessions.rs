//! Pure. The leader side of incremental fetch sessions (KIP-227). A session caches a fetcher's partitions and the state
//! last sent for each, so that requests and responses carry only what changed.
//!
//! This module reads no partition. The Fetch handler calls it; the follower side is `replication::session`.
//!
//! A follower's session sets idle partitions aside until they change (`broker/src/partition/idle.rs`).
//!
//! Unlike in Kafka, a session belongs to its follower or principal, and all sessions together hold at most 128 MiB.
//! In a full cache, a new or growing session evicts idle ones. A follower's also evicts those of consumers, and a
//! consumer's those of a principal that holds more than its own.

use crate::partition::idle::{ChangedReplicas, IdleWatch};
use collections::SortedMap;
use metadata::config::memory::MemoryLimit;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MonotonicMillis, Offset, PartitionIndex, TopicId},
};
use runtime::mutant;
use socket_server::authorizer::Principal;
use std::{cmp::Reverse, sync::Arc};

/// The session epoch of a request that creates a session (`FetchMetadata.INITIAL_EPOCH`).
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a sessionless request (`FetchMetadata.FINAL_EPOCH`).
const FINAL_EPOCH: i32 = -1;
/// The idle time or age after which a session may be evicted
/// (`FetchSession.MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`).
const EVICTION_MS: u64 = 120_000;
/// The memory of all sessions together. Kafka has no such limit; without it, a client that keeps adding partitions
/// exhausts memory.
const BYTES_MAX: usize = 128 << 20;
/// The memory of a cached partition without its topic's name: its entries in two maps, whose nodes may be half empty.
const PARTITION_BYTES: usize = 336;
/// The idle time after which a session is removed even if the cache has room. Its connection has been closed by then,
/// with the default `connections.max.idle.ms`. Kafka keeps it until it needs the slot.
const EXPIRY_MS: u64 = 600_000;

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

/// The only fetcher that can use or close a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionOwner {
    /// A broker that has proven its identity, and fetches as this replica.
    Follower(BrokerId),
    /// The consumers of one principal.
    Consumer(Principal),
}

/// The session fields of a fetch request, and its sender.
#[derive(Clone, Copy, Debug)]
pub struct SessionRequest<'a> {
    /// The fetcher that sent the request.
    pub sender: &'a SessionOwner,
    /// The session id, or zero if the fetcher has none.
    pub session_id: i32,
    /// The request's sequence number in the session. Zero requests a new session, and -1 none.
    pub epoch: i32,
    /// Whether the request identifies topics by id.
    pub by_id: bool,
    /// Whether a session may hold the requested partitions. If not, an incremental request is the session's last.
    pub is_cacheable: bool,
}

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
    /// The offset below which the follower's log is durable, if provided.
    pub synced_offset: Option<Offset>,
}

/// The part of a partition's response that a session tracks to decide whether an incremental response can omit the
/// partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSent {
    /// The high watermark in the response.
    pub high_watermark: Offset,
    /// The log start offset in the response.
    pub log_start_offset: Offset,
    /// The start of the offloaded records that a follower was told of.
    pub offloaded_start: Option<Offset>,
    /// Whether a follower was told that the leader has yet to read the object store. It must learn when that ends.
    pub is_store_unread: bool,
    /// Whether the response carries more than these offsets: records, a diverging epoch, a preferred read replica or a
    /// request to sync.
    pub has_more: bool,
}

impl LastSent {
    /// Returns the high watermark and both start offsets, or `None` if the next response must include the partition anyway.
    fn offsets(self) -> Option<[Offset; 3]> {
        let offloaded_start = self.offloaded_start.unwrap_or(self.log_start_offset);
        (!self.is_store_unread).then_some([self.high_watermark, self.log_start_offset, offloaded_start])
    }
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
    last_sent: Option<[Offset; 3]>,
}

#[derive(Debug)]
struct Session {
    owner: SessionOwner,
    /// The sum of [`partition_bytes`].
    bytes: usize,
    by_id: bool,
    epoch: i32,
    created: MonotonicMillis,
    last_used: MonotonicMillis,
    /// The partitions in read order. A partition that returned records moves to the end, so that none starves
    /// (KIP-227).
    partitions: SortedMap<u64, CachedPartition>,
    /// The partitions that fetches skip. They keep their places in the read order.
    idle: SortedMap<u64, (CachedPartition, IdleWatch)>,
    changes: Arc<ChangedReplicas>,
    positions: SortedMap<SessionPartition, u64>,
    next_position: u64,
}

/// All fetch sessions of a broker, with their eviction policy (Kafka's `FetchSessionCache`).
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    bytes_max: usize,
    sessions: SortedMap<i32, Session>,
    /// The share of each owner that has a session.
    shares: SortedMap<SessionOwner, CacheShare>,
    bytes: usize,
    evictions: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct CacheShare {
    sessions: usize,
    bytes: usize,
}

fn partition_bytes((topic, _): &SessionPartition) -> usize {
    match topic {
        SessionTopic::Id(_) => PARTITION_BYTES,
        SessionTopic::Name(name) => PARTITION_BYTES + name.len(),
    }
}

impl Session {
    fn is_privileged(&self) -> bool {
        matches!(self.owner, SessionOwner::Follower(_))
    }

    /// Orders sessions for eviction, lowest first: consumers before followers, and then by their number of partitions.
    fn priority(&self) -> (bool, usize) {
        (self.is_privileged(), self.positions.len())
    }

    /// Returns whether this new session may evict `cached`, provided that it has the higher priority.
    fn competes_with(&self, cached: &Session, now: MonotonicMillis) -> bool {
        let is_old = now.since(cached.created) > EVICTION_MS;
        if self.is_privileged() { is_old || !cached.is_privileged() } else { is_old && cached.owner == self.owner }
    }

    fn is_idle(&self, now: MonotonicMillis) -> bool {
        now.since(self.last_used) > EVICTION_MS
    }

    fn put(&mut self, tp: SessionPartition, params: PartitionFetchParams, last_sent: Option<[Offset; 3]>) {
        let position = *self.positions.entry(tp.clone()).or_insert(self.next_position);
        if position == self.next_position {
            self.next_position += 1;
            self.bytes += partition_bytes(&tp);
        }
        self.wake(position);
        let cached = self.partitions.entry(position).or_insert(CachedPartition { tp, params, last_sent });
        cached.params = params;
        if last_sent.is_some() {
            cached.last_sent = last_sent;
        }
    }

    fn forget(&mut self, tp: &SessionPartition) {
        if let Some(position) = self.positions.remove(tp) {
            self.partitions.remove(&position);
            self.idle.remove(&position);
            self.bytes -= partition_bytes(tp);
        }
    }

    /// Makes fetches read a partition again. Returns it, unless it was not idle.
    fn wake(&mut self, position: u64) -> Option<&CachedPartition> {
        let (cached, _) = self.idle.remove(&position)?;
        Some(self.partitions.entry(position).or_insert(cached))
    }

    /// Wakes and returns the idle partitions that have changed.
    fn wake_changed(&mut self) -> Vec<(SessionPartition, PartitionFetchParams)> {
        let changed = self.changes.take().into_iter().filter_map(|tp| {
            let position = *self.positions.get(&(SessionTopic::Id(tp.topic_id), tp.partition))?;
            self.wake(position).map(|cached| (cached.tp.clone(), cached.params))
        });
        changed.collect()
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
    /// It is always included if the follower's high watermark or log start offset lags: the follower may have
    /// discarded an earlier response, or cancelled its fetch.
    #[mutant(
        "session-omits-log-start",
        cached.last_sent != current => cached.last_sent.is_none_or(|[earlier, ..]| earlier != high_watermark)
    )]
    fn update_response(&mut self, tp: &SessionPartition, result: Result<LastSent, ErrorCode>) -> bool {
        let is_follower = self.is_privileged();
        let Some(cached) = self.positions.get(tp).and_then(|position| self.partitions.get_mut(position)) else {
            return false;
        };
        let Ok(sent @ LastSent { high_watermark, log_start_offset, has_more, .. }) = result else {
            cached.last_sent = None;
            return true;
        };
        let current = sent.offsets();
        let is_behind = cached.params.high_watermark < high_watermark.0
            || is_follower && cached.params.log_start_offset < log_start_offset.0;
        let changed = cached.last_sent != current;
        cached.last_sent = current;
        if has_more {
            self.move_to_end(tp);
        }
        has_more || changed || is_behind || sent.is_store_unread
    }
}

impl FetchSessionCache {
    /// Creates an empty cache for up to `slots` sessions (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: usize) -> Self {
        Self {
            slots,
            bytes_max: BYTES_MAX,
            sessions: SortedMap::new(),
            shares: SortedMap::new(),
            bytes: 0,
            evictions: 0,
        }
    }

    /// Fits the memory of the sessions to that of the node.
    pub fn within(self, limit: MemoryLimit) -> Self {
        Self { bytes_max: limit.scale(BYTES_MAX), ..self }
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
        self.sessions.values().map(|session| session.positions.len()).sum()
    }

    /// Returns the number of sessions evicted so far.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Applies a request to its session (`FetchManager.newContext`), and expands `requested` to all partitions that are not idle.
    /// Each session epoch is accepted once, so a duplicate request has no effect.
    ///
    /// # Errors
    /// `FETCH_SESSION_ID_NOT_FOUND`, also for the session of another owner; `INVALID_FETCH_SESSION_EPOCH`; or
    /// `FETCH_SESSION_TOPIC_ID_ERROR` if a session switches between topic names and topic ids.
    #[mutant("session-forgets-positions", &requested[..] => &requested[..0])]
    pub fn new_context(
        &mut self,
        SessionRequest { sender, session_id, epoch, by_id, is_cacheable }: SessionRequest<'_>,
        requested: &mut Vec<(SessionPartition, PartitionFetchParams)>,
        forgotten: &[SessionPartition],
        now: MonotonicMillis,
    ) -> Result<FetchContext, ErrorCode> {
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.close(sender, session_id);
            let is_full = epoch == INITIAL_EPOCH && is_cacheable;
            return Ok(if is_full { FetchContext::Full } else { FetchContext::Sessionless });
        }
        let session = self.sessions.get(&session_id).filter(|session| session.owner == *sender);
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let mut session = self.remove(session_id);
        for (tp, params) in &requested[..] {
            session.put(tp.clone(), *params, None);
        }
        for tp in forgotten {
            session.forget(tp);
        }
        let epoch = epoch.checked_add(1).unwrap_or(1);
        session.epoch = epoch;
        session.last_used = now;
        if session.positions.is_empty() {
            // As in Kafka, the request then reads the partitions that it names, although it has also forgotten them.
            return Ok(FetchContext::Sessionless);
        }
        if is_cacheable && !self.make_room_for_bytes(&session, now) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.changes.on_request(now);
        session.wake_changed();
        requested.clear();
        requested.extend(session.partitions.values().map(|cached| (cached.tp.clone(), cached.params)));
        if !is_cacheable {
            return Ok(FetchContext::Sessionless);
        }
        self.insert(session_id, session);
        Ok(FetchContext::Incremental { session_id, epoch })
    }

    /// Creates a session from a full fetch and its response, with the first unused id from `ids`. Returns the session
    /// id, or 0 if the cache has no room (`FetchSessionCache.maybeCreateSession`).
    #[mutant("abandoned-fetch-sessions-stay", session.is_privileged() => false)]
    pub fn open(
        &mut self,
        owner: SessionOwner,
        by_id: bool,
        params: impl IntoIterator<Item = (SessionPartition, PartitionFetchParams, Result<LastSent, ErrorCode>)>,
        now: MonotonicMillis,
        mut ids: impl FnMut() -> i32,
    ) -> i32 {
        let mut session = Session {
            owner,
            bytes: 0,
            by_id,
            epoch: INITIAL_EPOCH + 1,
            created: now,
            last_used: now,
            partitions: SortedMap::new(),
            idle: SortedMap::new(),
            changes: Arc::default(),
            positions: SortedMap::new(),
            next_position: 0,
        };
        for (tp, params, last_sent) in params {
            let last_sent = last_sent.ok().and_then(LastSent::offsets);
            session.put(tp, params, last_sent);
        }
        let size = session.positions.len();
        self.remove_expired(now);
        if session.is_privileged() {
            self.remove_abandoned(&session.owner);
        }
        if size == 0 || !self.make_room_for_bytes(&session, now) || !self.make_room_for_session(&session, now) {
            return 0;
        }
        let mut id = ids();
        while id <= 0 || self.sessions.contains_key(&id) {
            id = ids();
        }
        self.insert(id, session);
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
        let session = self.current(session_id, epoch)?;
        Some(result.into_iter().map(|(tp, result)| session.update_response(&tp, result)).collect())
    }

    /// Returns where the watches of a session report, unless the session was removed or its epoch has advanced.
    pub fn changes(&mut self, session_id: i32, epoch: i32) -> Option<Arc<ChangedReplicas>> {
        self.current(session_id, epoch).map(|session| session.changes.clone())
    }

    /// Makes the next fetches skip each partition until its watch ends or a request names it. Does nothing if the
    /// session was removed or its epoch has advanced.
    pub fn set_idle(&mut self, session_id: i32, epoch: i32, watches: Vec<(SessionPartition, IdleWatch)>) {
        let Some(session) = self.current(session_id, epoch) else { return };
        for (tp, watch) in watches {
            let found = session.positions.get(&tp).and_then(|position| session.partitions.remove_entry(position));
            session.idle.extend(found.map(|(position, cached)| (position, (cached, watch))));
        }
    }

    /// Returns the idle partitions that have changed, which the waiting fetch must now read too. Returns `None` if the
    /// session was removed or its epoch has advanced.
    pub fn wake_changed(
        &mut self,
        session_id: i32,
        epoch: i32,
    ) -> Option<Vec<(SessionPartition, PartitionFetchParams)>> {
        self.current(session_id, epoch).map(Session::wake_changed)
    }

    fn current(&mut self, session_id: i32, epoch: i32) -> Option<&mut Session> {
        self.sessions.get_mut(&session_id).filter(|session| session.epoch == epoch)
    }

    /// Closes a session if `owner` has it. Its fetcher sees the same error as after an eviction.
    pub fn close(&mut self, owner: &SessionOwner, session_id: i32) {
        if self.sessions.get(&session_id).is_some_and(|session| session.owner == *owner) {
            self.remove(session_id);
        }
    }

    fn insert(&mut self, session_id: i32, session: Session) {
        let share = self.shares.entry(session.owner.clone()).or_default();
        share.sessions += 1;
        share.bytes += session.bytes;
        self.bytes += session.bytes;
        self.sessions.insert(session_id, session);
    }

    fn remove(&mut self, session_id: i32) -> Session {
        let session = self.sessions.remove(&session_id).expect("the caller has found the session");
        let share = self.shares.get_mut(&session.owner).expect("the owner of a session has a share");
        share.sessions -= 1;
        share.bytes -= session.bytes;
        if share.sessions == 0 {
            self.shares.remove(&session.owner);
        }
        self.bytes -= session.bytes;
        session
    }

    fn evict(&mut self, session_id: i32) {
        self.remove(session_id);
        self.evictions += 1;
    }

    fn share(&self, owner: &SessionOwner) -> CacheShare {
        self.shares.get(owner).copied().unwrap_or_default()
    }

    fn remove_expired(&mut self, now: MonotonicMillis) {
        let expired = self.sessions.iter().filter(|(_, session)| now.since(session.last_used) > EXPIRY_MS);
        let expired: Vec<i32> = expired.map(|(id, _)| *id).collect();
        for id in expired {
            self.remove(id);
        }
    }

    /// Removes a follower's sessions except the most recently used: a follower abandons a session when a connection
    /// fails. The most recent one may be live, because a follower can have a second fetcher, and an abandoned request also
    /// creates a session when its wait ends. A fetcher that loses its session opens another.
    fn remove_abandoned(&mut self, follower: &SessionOwner) {
        let owned = self.sessions.iter().filter(|(_, session)| session.owner == *follower);
        let mut owned: Vec<_> = owned.map(|(id, session)| (session.last_used, *id)).collect();
        owned.sort_unstable();
        owned.pop();
        for (_, id) in owned {
            self.remove(id);
        }
    }

    /// Returns whether `new`, which is not in the cache, fits after evictions: first of idle sessions, and then of the
    /// consumers that hold the most. For a consumer, those must hold more than its own principal would. Evicts the
    /// least recently used first, and nothing if that would not free enough.
    fn make_room_for_bytes(&mut self, new: &Session, now: MonotonicMillis) -> bool {
        let mut excess = (self.bytes + new.bytes).saturating_sub(self.bytes_max);
        if excess == 0 {
            return true;
        }
        let claim = if new.is_privileged() { 0 } else { self.share(&new.owner).bytes + new.bytes };
        let mut held: SortedMap<_, _> = self.shares.iter().map(|(owner, share)| (owner, share.bytes)).collect();
        let mut candidates: Vec<_> = self.sessions.iter().collect();
        candidates.sort_by_cached_key(|(_, it)| (!it.is_idle(now), Reverse(held[&it.owner]), it.last_used));
        let mut evicted = Vec::new();
        for (id, session) in candidates {
            let held = held.get_mut(&session.owner).expect("the owner of a session has a share");
            if excess > 0 && (session.is_idle(now) || (!session.is_privileged() && *held > claim)) {
                *held -= session.bytes;
                excess = excess.saturating_sub(session.bytes);
                evicted.push(*id);
            }
        }
        if excess == 0 {
            for id in evicted {
                self.evict(id);
            }
        }
        excess == 0
    }

    /// Returns whether a slot is free or can be freed for `new`.
    fn make_room_for_session(&mut self, new: &Session, now: MonotonicMillis) -> bool {
        if self.sessions.len() < self.slots {
            return true;
        }
        let stalest = self.sessions.iter().min_by_key(|(id, session)| (session.last_used, **id));
        let idle = stalest.filter(|(_, session)| session.is_idle(now)).map(|(id, _)| *id);
        let evicted = idle.or_else(|| self.outranked_by(new, now)).or_else(|| self.above_fair_share(&new.owner));
        evicted.map(|id| self.evict(id)).is_some()
    }

    /// Returns the lowest-priority session if `new` outranks it. Followers outrank consumers, then larger sessions
    /// outrank smaller ones. A recently created session is evicted only if it is a consumer's and the new one is a
    /// follower's (`FetchSessionCache.tryEvict`). A consumer competes in this way only with its own principal.
    fn outranked_by(&self, new: &Session, now: MonotonicMillis) -> Option<i32> {
        let evictable = self.sessions.iter().filter(|(_, session)| new.competes_with(session, now));
        let (lowest_priority, id) = evictable.map(|(id, session)| (session.priority(), *id)).min()?;
        if lowest_priority < new.priority() { Some(id) } else { None }
    }

    /// Returns the least recently used session of the principal that has the most, if it would still have as many as
    /// `owner` after giving it up.
    fn above_fair_share(&self, owner: &SessionOwner) -> Option<i32> {
        let consumers = self.shares.iter().filter(|(owner, _)| matches!(owner, SessionOwner::Consumer(_)));
        let largest = consumers.max_by_key(|(_, share)| share.sessions);
        let (largest, _) = largest.filter(|(_, share)| share.sessions > self.share(owner).sessions + 1)?;
        let owned = self.sessions.iter().filter(|(_, session)| session.owner == *largest);
        owned.min_by_key(|(_, session)| session.last_used).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests;
