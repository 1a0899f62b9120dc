//! The committed metadata that this node has applied: the current image and the most recent records.
//!
//! Only the Raft state machine modifies it. All metadata that a controller serves or publishes is read from here, so
//! uncommitted records are never exposed.

use bytes::Bytes;
use metadata::image::Image;
use protocol::ids::MetadataOffset;
use runtime::sync::{Lock, LockRank, watch};
use std::{collections::VecDeque, sync::Arc};

/// A handle to the applied metadata. Clones share the state.
#[derive(Clone)]
pub struct AppliedMetadata(Arc<Shared>);

struct Shared {
    state: Lock<State>,
    end: watch::Sender<MetadataOffset>,
}

struct State {
    image: Image,
    recent: RecentRecords,
}

/// The most recent records in encoded form, contiguous up to the image's offset.
#[derive(Debug, Default)]
struct RecentRecords {
    first: MetadataOffset,
    records: VecDeque<RecentRecord>,
    bytes: usize,
}

#[derive(Debug)]
struct RecentRecord {
    encoded: Bytes,
    starts_batch: bool,
}

/// The result of reading the metadata log for a broker: records or a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataSlice {
    /// The offset after the last committed record that this node has applied.
    pub end: MetadataOffset,
    /// The offset after the image's last record, and the encoded image. Set if the requested offset is no longer
    /// retained.
    pub snapshot: Option<(MetadataOffset, Bytes)>,
    /// The offset of the first record in `records`.
    pub first: MetadataOffset,
    /// The encoded records, at consecutive offsets.
    pub records: Vec<Bytes>,
}

impl RecentRecords {
    fn push(&mut self, record: RecentRecord) {
        self.bytes += record.encoded.len();
        self.records.push_back(record);
    }

    /// Drops the oldest records below `snapshot` while the total size exceeds `bytes_max`.
    fn trim(&mut self, snapshot: MetadataOffset, bytes_max: usize) {
        while self.bytes > bytes_max && self.first < snapshot {
            let Some(record) = self.records.pop_front() else { return };
            self.bytes -= record.encoded.len();
            self.first = self.first.next();
        }
    }

    /// Returns whole batches from `from` on, until they have `bytes_max` bytes, and at least one if any exists.
    ///
    /// A broker publishes what it has fetched. With half a batch it could see a new `__consumer_offsets` with only some
    /// of its partitions, and map a group to the wrong one.
    fn read(&self, from: MetadataOffset, bytes_max: usize) -> Vec<Bytes> {
        let skip = usize::try_from(from.0 - self.first.0).expect("the offset is not below the first retained record");
        let mut records = Vec::new();
        let mut bytes = 0;
        for record in self.records.iter().skip(skip) {
            bytes += record.encoded.len();
            if record.starts_batch && bytes > bytes_max && !records.is_empty() {
                break;
            }
            records.push(record.encoded.clone());
        }
        records
    }
}

impl Default for AppliedMetadata {
    fn default() -> Self {
        let state = State { image: Image::default(), recent: RecentRecords::default() };
        let (end, _) = watch::channel(MetadataOffset(0));
        Self(Arc::new(Shared { state: Lock::new(LockRank::AppliedMetadata, state), end }))
    }
}

impl AppliedMetadata {
    /// Returns the current image. The clone is cheap.
    pub fn image(&self) -> Image {
        self.0.state.lock().image.clone()
    }

    /// Returns the applied ACLs, users and quotas.
    pub fn security(&self) -> Arc<metadata::image::SecurityImage> {
        self.0.state.lock().image.security.clone()
    }

    /// Returns the offset after the last applied record.
    pub fn end(&self) -> MetadataOffset {
        *self.0.end.borrow()
    }

    /// Subscribes to changes of the applied end offset.
    pub fn watch_end(&self) -> watch::Receiver<MetadataOffset> {
        self.0.end.subscribe()
    }

    /// Returns the records starting at `from`, or a snapshot if they are no longer retained. Returns neither if `from`
    /// is at or past the end.
    pub fn read(&self, from: MetadataOffset, bytes_max: usize) -> MetadataSlice {
        let (image, slice) = {
            let state = self.0.state.lock();
            let end = state.image.offset();
            if from >= state.recent.first || from >= end {
                let records = if from < end { state.recent.read(from, bytes_max) } else { Vec::new() };
                return MetadataSlice { end, snapshot: None, first: from, records };
            }
            (state.image.clone(), MetadataSlice { end, snapshot: None, first: end, records: Vec::new() })
        };
        MetadataSlice { snapshot: Some((slice.end, image.encode())), ..slice }
    }

    /// Returns how many batches, and thus Raft entries, a broker lacks whose metadata ends at `from`. Returns `None` if it needs
    /// a snapshot.
    pub fn batches_from(&self, from: MetadataOffset) -> Option<usize> {
        let recent = &self.0.state.lock().recent;
        let skip = usize::try_from(from.0 - recent.first.0).ok()?;
        Some(recent.records.iter().skip(skip).filter(|record| record.starts_batch).count())
    }

    /// Atomically replaces the image and appends the batch that produced it. [`Self::notify_waiters`] wakes the
    /// waiters.
    pub(super) fn advance(&self, image: Image, records: impl IntoIterator<Item = Bytes>) {
        let mut state = self.0.state.lock();
        for (index, encoded) in records.into_iter().enumerate() {
            state.recent.push(RecentRecord { encoded, starts_batch: index == 0 });
        }
        let end = state.recent.first.0 + state.recent.records.len() as i64;
        assert_eq!(end, image.offset().0, "the records must end at the image's offset");
        state.image = image;
    }

    /// Replaces the image with one from a snapshot and discards the retained records.
    pub(super) fn replace(&self, image: Image) {
        let mut state = self.0.state.lock();
        state.recent = RecentRecords { first: image.offset(), ..RecentRecords::default() };
        state.image = image;
    }

    /// Drops records covered by the snapshot while the retained records exceed `bytes_max`.
    pub(super) fn trim(&self, snapshot: MetadataOffset, bytes_max: usize) {
        self.0.state.lock().recent.trim(snapshot, bytes_max);
    }

    /// Wakes the tasks that wait for new records, after [`Self::advance`] or [`Self::replace`].
    pub(super) fn notify_waiters(&self) {
        let end = self.0.state.lock().image.offset();
        self.0.end.send_if_modified(|known| std::mem::replace(known, end) != end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::record::Record;

    fn applied(count: i64) -> AppliedMetadata {
        let applied = AppliedMetadata::default();
        for _ in 0..count {
            let mut image = applied.image();
            let offset = image.offset();
            metadata::delta::apply(&mut image, offset, &Record::NoOp);
            applied.advance(image, [Bytes::from_static(b"noop")]);
        }
        applied.notify_waiters();
        applied
    }

    #[test]
    fn read_returns_records_from_requested_offset() {
        let slice = applied(5).read(MetadataOffset(3), 1_000);
        assert_eq!((slice.first, slice.records.len(), slice.end), (MetadataOffset(3), 2, MetadataOffset(5)));
        assert_eq!(slice.snapshot, None);
    }

    #[test]
    fn read_returns_at_least_one_record_regardless_of_limit() {
        assert_eq!(applied(5).read(MetadataOffset(0), 0).records.len(), 1);
        assert_eq!(applied(5).read(MetadataOffset(0), 9).records.len(), 2);
    }

    #[test]
    fn read_ends_with_whole_batch_regardless_of_limit() {
        let metadata = applied(1);
        let batch = || [b"noop"; 3].map(|record| Bytes::from_static(record));
        metadata.advance(applied(4).image(), batch());
        metadata.advance(applied(7).image(), batch());
        assert_eq!(metadata.read(MetadataOffset(0), 9).records.len(), 4);
        assert_eq!(metadata.read(MetadataOffset(1), 0).records.len(), 3);
    }

    #[test]
    fn read_returns_snapshot_when_offset_was_trimmed() {
        let applied = applied(5);
        applied.trim(MetadataOffset(3), 0);
        let slice = applied.read(MetadataOffset(2), 1_000);
        let (next, snapshot) = slice.snapshot.unwrap();
        assert_eq!((next, slice.first, slice.records.len()), (MetadataOffset(5), MetadataOffset(5), 0));
        assert_eq!(Image::decode(&snapshot).unwrap(), applied.image());
        assert_eq!(applied.read(MetadataOffset(3), 1_000).snapshot, None);
    }

    #[test]
    fn read_returns_nothing_past_end_offset() {
        let slice = applied(2).read(MetadataOffset(7), 1_000);
        assert_eq!((slice.end, slice.snapshot, slice.records.len()), (MetadataOffset(2), None, 0));
    }

    #[test]
    fn trim_keeps_records_not_covered_by_snapshot() {
        let applied = applied(5);
        applied.trim(MetadataOffset(0), 0);
        assert_eq!(applied.read(MetadataOffset(0), 1_000).records.len(), 5);
    }
}
