//! Pure. The memory for downloads from the object store, and what is evicted from it.
//!
//! A download counts from before it starts until no response refers to it, so slow consumers cannot exceed the budget.
//! An unread one is kept for a few seconds. Otherwise many readers would evict each other's downloads, and none would
//! progress. For a minute, it goes only after those that were read, and never for reading ahead. Otherwise a slow consumer
//! of many partitions would download each block several times. Apart from that, the least recently used goes first.

use super::{RemoteError, RemoteWait};
use collections::SortedMap;
use protocol::ids::MonotonicMillis;
use std::{ops::Range, sync::Arc};
use storage::remote::{Block, BlockEntry, ObjectId, ObjectIndex};

/// How long an unread download is safe from eviction.
const UNREAD_KEPT_MS: u64 = 5_000;
/// For how long an unread download is still expected to be read.
const UNREAD_EXPECTED_MS: u64 = 60_000;
/// For how long readers must find no room before that is reported.
const EXHAUSTED_AFTER_MS: u64 = 30_000;
/// For how long a failure is news.
const FAILURE_KEPT_MS: u64 = 1_000;
/// Each entry is charged at least this share of the budget, which bounds the cost of an eviction.
const ENTRIES_MAX: usize = 4_096;
/// The indexes get this fraction of the budget.
const INDEX_BUDGET_DIVISOR: usize = 8;

/// An object, and the position of a block or of the index in it.
pub(super) type CacheKey = (ObjectId, u64);

#[derive(Clone)]
pub(super) enum Download {
    Running(RemoteWait),
    Failed(RemoteError),
    Index(Arc<ObjectIndex>),
    Block(Arc<Block>),
}

struct Entry {
    download: Download,
    bytes: usize,
    is_read: bool,
    /// When it arrived, or was last read.
    used_at: MonotonicMillis,
}

impl Entry {
    fn useful_until(&self) -> MonotonicMillis {
        let is_expected = !self.is_read && !matches!(self.download, Download::Failed(_));
        if is_expected { self.used_at.plus(UNREAD_EXPECTED_MS) } else { self.used_at }
    }

    fn is_evictable(&self, now: MonotonicMillis) -> bool {
        match &self.download {
            Download::Running(_) => false,
            Download::Failed(_) => true,
            Download::Block(block) if Arc::strong_count(block) > 1 || block.is_in_use() => false,
            Download::Block(_) | Download::Index(_) => self.is_read || now.since(self.used_at) >= UNREAD_KEPT_MS,
        }
    }
}

/// Indexes have a budget of their own. A read needs both at once, so a large block must not evict its index.
pub(super) struct DownloadCaches {
    indexes: DownloadCache,
    blocks: DownloadCache,
    /// What readers wait for after one of them has found no room.
    pub pause: Option<RemoteWait>,
}

impl DownloadCaches {
    pub fn new(budget: usize) -> Self {
        let for_indexes = budget / INDEX_BUDGET_DIVISOR;
        Self { indexes: DownloadCache::new(for_indexes), blocks: DownloadCache::new(budget - for_indexes), pause: None }
    }

    pub fn used_bytes(&self) -> usize {
        self.indexes.used_bytes() + self.blocks.used_bytes()
    }

    /// Returns whether readers are waiting for room, and have got none for a long time.
    pub fn is_exhausted(&self, now: MonotonicMillis) -> bool {
        self.indexes.is_exhausted(now) || self.blocks.is_exhausted(now)
    }

    /// Returns the cache for a block, or that of the indexes for `None`.
    pub fn select(&mut self, block: Option<&BlockEntry>) -> &mut DownloadCache {
        if block.is_some() { &mut self.blocks } else { &mut self.indexes }
    }
}

pub(super) struct DownloadCache {
    entries: SortedMap<CacheKey, Entry>,
    budget: usize,
    /// When a reader first and last found no room, since a download last started.
    refusals: Option<Range<MonotonicMillis>>,
}

impl DownloadCache {
    pub fn new(budget: usize) -> Self {
        Self { entries: SortedMap::new(), budget, refusals: None }
    }

    fn recent_refusals(&self, now: MonotonicMillis) -> Option<&Range<MonotonicMillis>> {
        self.refusals.as_ref().filter(|refusals| now.since(refusals.end) < EXHAUSTED_AFTER_MS)
    }

    fn is_exhausted(&self, now: MonotonicMillis) -> bool {
        self.recent_refusals(now).is_some_and(|refusals| refusals.end.since(refusals.start) >= EXHAUSTED_AFTER_MS)
    }

    pub fn used_bytes(&self) -> usize {
        self.entries.values().map(|entry| entry.bytes).sum()
    }

    /// Returns a download without counting that as a use.
    pub fn peek(&self, key: CacheKey) -> Option<&Download> {
        self.entries.get(&key).map(|entry| &entry.download)
    }

    /// Returns a download to a reader. A failure is returned at most once, so that the next reader tries again.
    pub fn read(&mut self, key: CacheKey, now: MonotonicMillis) -> Option<Download> {
        let entry = self.entries.get_mut(&key)?;
        if matches!(entry.download, Download::Failed(_)) {
            let failed = self.entries.remove(&key)?;
            return (now.since(failed.used_at) < FAILURE_KEPT_MS).then_some(failed.download);
        }
        entry.is_read = true;
        entry.used_at = now;
        Some(entry.download.clone())
    }

    /// Takes note that the reader of a download will come back for it.
    pub fn mark_unread(&mut self, key: CacheKey) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.is_read = false;
        }
    }

    /// Makes room for all the downloads of one request, each with its size, or returns `None`. Reading ahead leaves half of
    /// the budget to waiting readers. A single batch that exceeds the budget is admitted when it can be alone.
    pub fn reserve(
        &mut self,
        downloads: &[(CacheKey, usize)],
        is_read_ahead: bool,
        now: MonotonicMillis,
    ) -> Option<RemoteWait> {
        let charge_min = self.budget / ENTRIES_MAX;
        let bytes: usize = downloads.iter().map(|&(_, size)| size.max(charge_min)).sum();
        let mut held_bytes = 0;
        let mut evictable = Vec::new();
        for (key, entry) in self.entries.iter() {
            let is_spared = is_read_ahead && entry.useful_until() > now;
            if entry.is_evictable(now) && !is_spared {
                evictable.push((entry.useful_until(), *key));
            } else {
                held_bytes += entry.bytes;
            }
        }
        let limit = if is_read_ahead { self.budget / 2 } else { self.budget.max(bytes) };
        if held_bytes + bytes > limit {
            if !is_read_ahead {
                let first = self.recent_refusals(now).map_or(now, |refusals| refusals.start);
                self.refusals = Some(first..now);
            }
            return None;
        }
        self.refusals = None;

        evictable.sort_unstable();
        let mut needed_bytes = self.used_bytes() + bytes;
        for (_, oldest) in evictable {
            if needed_bytes <= self.budget {
                break;
            }
            needed_bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }

        let wait = RemoteWait::default();
        for &(key, size) in downloads {
            let download = Download::Running(wait.clone());
            self.entries.insert(key, Entry { download, bytes: size.max(charge_min), is_read: false, used_at: now });
        }
        Some(wait)
    }

    pub fn finish(&mut self, key: CacheKey, download: Download, now: MonotonicMillis) {
        let entry = self.entries.get_mut(&key).expect("a running download is never evicted");
        *entry = Entry { download, bytes: entry.bytes, is_read: false, used_at: now };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{LeaderEpoch, Offset, WallMillis};
    use storage::remote::{ObjectBuilder, RemoteFormatError};

    const ID: ObjectId = ObjectId { start_offset: Offset(0), leader_epoch: LeaderEpoch(0), uuid: uuid::Uuid::nil() };
    const START: MonotonicMillis = MonotonicMillis(0);

    fn block() -> Download {
        let mut builder = ObjectBuilder::new(ID, 0, 1);
        builder.push(&storage::log::hole_batch(Offset(0), LeaderEpoch(0))).unwrap();
        let (object, mut bytes) = builder.finish(Vec::new(), &storage::ProducerState::new(Offset(1)), WallMillis(0));
        let batches = bytes.split_to(object.batch_bytes as usize);
        let index = ObjectIndex::decode(ID, &bytes[..object.index_bytes as usize]).unwrap();
        Download::Block(Arc::new(Block::decode(&index.blocks[0], batches).unwrap()))
    }

    fn full_of(download: Download) -> DownloadCache {
        let mut cache = DownloadCache::new(100);
        cache.reserve(&[((ID, 0), 100)], false, START).unwrap();
        assert!(cache.reserve(&[((ID, 1), 1)], false, START.plus(UNREAD_KEPT_MS)).is_none());
        cache.finish((ID, 0), download, START);
        cache
    }

    #[test]
    fn cache_keeps_unread_download_for_a_while() {
        let mut cache = full_of(block());
        assert!(cache.reserve(&[((ID, 1), 10)], false, START).is_none());
        assert!(cache.reserve(&[((ID, 1), 10)], false, START.plus(UNREAD_KEPT_MS)).is_some());
        assert_eq!(cache.used_bytes(), 10);
    }

    #[test]
    fn reading_ahead_spares_download_of_slow_reader() {
        let mut cache = full_of(block());
        assert!(cache.reserve(&[((ID, 1), 10)], true, START.plus(UNREAD_KEPT_MS)).is_none());
        assert!(cache.reserve(&[((ID, 1), 10)], true, START.plus(UNREAD_EXPECTED_MS)).is_some());
    }

    #[test]
    fn cache_evicts_read_download_before_older_unread_one() {
        let mut cache = DownloadCache::new(100);
        for position in 0..2 {
            cache.reserve(&[((ID, position), 50)], false, START).unwrap();
            cache.finish((ID, position), block(), START);
        }
        let later = START.plus(UNREAD_KEPT_MS);
        assert!(cache.read((ID, 1), later).is_some());

        cache.reserve(&[((ID, 2), 50)], false, later).unwrap();
        assert!(cache.peek((ID, 0)).is_some());
        assert!(cache.peek((ID, 1)).is_none());
    }

    #[test]
    fn cache_is_exhausted_while_readers_keep_finding_no_room() {
        let mut cache = DownloadCache::new(100);
        cache.reserve(&[((ID, 0), 100)], false, START).unwrap();
        for elapsed_ms in [0, EXHAUSTED_AFTER_MS / 2, EXHAUSTED_AFTER_MS] {
            assert!(!cache.is_exhausted(START.plus(elapsed_ms)));
            assert!(cache.reserve(&[((ID, 1), 1)], false, START.plus(elapsed_ms)).is_none());
        }
        assert!(cache.is_exhausted(START.plus(EXHAUSTED_AFTER_MS)));
        assert!(!cache.is_exhausted(START.plus(2 * EXHAUSTED_AFTER_MS)));
    }

    #[test]
    fn cache_counts_block_until_its_response_is_sent() {
        let mut cache = full_of(block());
        let Some(Download::Block(block)) = cache.read((ID, 0), START) else { panic!("the block is cached") };
        let response = block.read(Offset(0)..Offset(1), 0, true).unwrap();
        drop(block);

        assert!(cache.reserve(&[((ID, 1), 10)], false, START).is_none());
        drop(response);
        assert!(cache.reserve(&[((ID, 1), 10)], false, START).is_some());
    }

    #[test]
    fn cache_admits_oversized_download_but_no_large_read_ahead() {
        let mut cache = DownloadCache::new(100);
        assert!(cache.reserve(&[((ID, 0), 30), ((ID, 1), 21)], true, START).is_none());
        assert!(cache.reserve(&[((ID, 0), 500)], false, START).is_some());
    }

    #[test]
    fn cache_returns_failure_once_and_only_while_it_is_recent() {
        let failed = Download::Failed(RemoteError::Format { key: String::new(), cause: RemoteFormatError::Corrupt });
        let mut cache = full_of(failed.clone());
        assert!(matches!(cache.read((ID, 0), START), Some(Download::Failed(_))));
        assert!(cache.read((ID, 0), START).is_none());
        assert!(full_of(failed).read((ID, 0), START.plus(FAILURE_KEPT_MS)).is_none());
    }
}
