//! Pure. A leader's view of the remote tier, for one leader epoch: what to copy, what to delete and where to read
//! (`RemoteLogManager.RLMCopyTask`, `RLMExpirationTask`).
//!
//! Records leave a tier in an order after which a crash at any point loses none that are retained:
//!
//! | To delete | First | Then | Last |
//! |---|---|---|---|
//! | A local copy | Upload the object | Add it to the manifest | Advance the local start offset |
//! | A record | Advance the log start offset in memory | Write it to the manifest | Delete the object |
//!
//! The local start offset never lags the log start offset, so retention frees the disk while the store is down.

use super::{LocalHistory, Manifest, ObjectId, RemoteObject};
use crate::config::{LogConfig, TieringConfig};
use crate::leader_epochs::LeaderEpochs;
use crate::retention::{RetentionCandidate, deletable_count};
use collections::SortedSet;
use protocol::ids::{Offset, WallMillis};
use runtime::mutant;
use std::{ops::Range, sync::Arc};

/// What copying and retention depend on, of a segment that has offsets from the local start offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    /// The offset in the name of its file.
    pub base_offset: Offset,
    /// Its first offset that is neither deleted nor, in [`RemoteTier::due_segments`], copied.
    pub start_offset: Offset,
    /// The offset after its last record.
    pub end_offset: Offset,
    /// The size of its file in bytes.
    pub size: u64,
    /// Its largest record timestamp, or else its modification time.
    pub largest_timestamp: WallMillis,
    /// Whether the log still appends to it.
    pub is_active: bool,
}

/// A manifest that agrees with the leader's log, and the log start offset. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RemoteTier {
    manifest: Arc<Manifest>,
    /// Whether this leader has written the manifest. Until then it only reads by it, as it must if the store is full.
    is_claimed: bool,
    /// It may be ahead of the manifest's.
    log_start_offset: Offset,
    /// Those of both tiers. They stay the same for as long as the leader epoch lasts.
    epochs: LeaderEpochs,
    /// The objects of the manifest that the last listing lacked. `None` until this leader has listed the folder.
    missing: Option<SortedSet<ObjectId>>,
}

impl RemoteTier {
    /// Joins a manifest and a log that [agrees with it](super::Claimant::decide). The log starts at the greater of the
    /// manifest's start and the replica's.
    #[mutant(
        "log-start-becomes-local-start",
        manifest.log_start_offset.max(log_start_offset)
            => manifest.log_start_offset.max(log_start_offset).max(local.offsets.start)
    )]
    pub fn new(manifest: Arc<Manifest>, log_start_offset: Offset, local: &LocalHistory) -> Self {
        let mut epochs = manifest.epochs.clone();
        epochs.truncate_from_end(local.offsets.start);
        for entry in local.epochs.entries() {
            epochs.assign(entry.leader_epoch, entry.start_offset);
        }
        let log_start_offset = manifest.log_start_offset.max(log_start_offset);
        Self { manifest, is_claimed: false, log_start_offset, epochs, missing: None }
    }

    /// Takes note of a manifest that this leader has written.
    pub fn on_written(&mut self, manifest: Arc<Manifest>) {
        self.advance_start(manifest.log_start_offset);
        self.manifest = manifest;
        self.is_claimed = true;
    }

    /// Returns the last manifest that is known to be in the store.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns the first offset that consumers may read.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// Returns whether no later leader will serve records below `offset` from the store.
    pub fn is_deleted_below(&self, offset: Offset) -> bool {
        self.is_claimed && self.manifest.log_start_offset >= offset
    }

    /// Returns the first offset that is yet to be copied.
    pub fn end_offset(&self) -> Offset {
        self.manifest.end_offset().max(self.log_start_offset)
    }

    /// Returns the leader epochs from the log start offset on.
    pub fn epochs(&self) -> LeaderEpochs {
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_start(self.log_start_offset);
        epochs
    }

    /// Returns the objects that end after `offset`, and after the log start offset.
    pub fn objects_from(&self, offset: Offset) -> &[RemoteObject] {
        let objects = &self.manifest.objects;
        &objects[objects.partition_point(|object| object.end_offset <= offset.max(self.log_start_offset))..]
    }

    /// Returns the offsets that are retained but in neither tier, if there are any. Nothing is copied beyond them.
    pub fn gap(&self, local_start_offset: Offset) -> Option<Range<Offset>> {
        Some(self.end_offset()..local_start_offset).filter(|gap| !gap.is_empty())
    }

    /// Compares the `names` in the folder with the manifest. Notes the objects that are missing, and returns those that no
    /// manifest will ever list. No upload or write of this leader may be undecided.
    #[mutant("failed-copies-stay", id.leader_epoch <= own_epoch => id.leader_epoch < own_epoch)]
    pub fn on_listed(&mut self, names: &[String]) -> Vec<ObjectId> {
        assert!(self.is_claimed, "an earlier leader can still list its objects");
        let stored: SortedSet<ObjectId> = names.iter().filter_map(|name| ObjectId::parse(name)).collect();
        let referenced = self.manifest.referenced();
        self.missing = Some(referenced.difference(&stored).copied().collect());

        let own_epoch = self.manifest.leader_epoch;
        let is_settled = |id: &ObjectId| id.leader_epoch <= own_epoch;
        stored.difference(&referenced).copied().filter(is_settled).collect()
    }

    /// Returns the retained records of each object that the store has lost, as a segment to copy again.
    pub fn missing_objects(&self) -> Vec<(ObjectId, LocalSegment)> {
        let Some(missing) = self.missing.as_ref().filter(|missing| !missing.is_empty()) else { return Vec::new() };
        let as_segment = |object: &RemoteObject| LocalSegment {
            base_offset: object.id.start_offset,
            start_offset: object.id.start_offset.max(self.log_start_offset),
            end_offset: object.end_offset,
            size: object.batch_bytes,
            largest_timestamp: object.largest_timestamp,
            is_active: false,
        };
        let objects = self.objects_from(Offset::ZERO).iter().filter(|object| missing.contains(&object.id));
        objects.map(|object| (object.id, as_segment(object))).collect()
    }

    /// Deletes the records below `offset`. The caller must keep the local start offset from lagging.
    pub fn advance_start(&mut self, offset: Offset) {
        self.log_start_offset = self.log_start_offset.max(offset);
    }

    /// Applies `retention.ms` and `retention.bytes` to both tiers as to one log. No byte counts twice, so where sizes are
    /// inexact, records stay longer.
    #[mutant(
        "copies-count-towards-retention",
        segment.size.saturating_sub(copied) => segments.iter().map(|local| local.size).sum::<u64>()
    )]
    pub fn apply_retention(
        &mut self,
        segments: &[LocalSegment],
        config: &LogConfig,
        high_watermark: Offset,
        now: WallMillis,
    ) {
        let mut candidates = Vec::new();
        for object in self.objects_from(Offset::ZERO) {
            candidates.push(candidate(object.end_offset, object.batch_bytes, object.largest_timestamp));
        }
        for segment in segments.iter().filter(|segment| segment.end_offset > self.end_offset()) {
            let copied: u64 = self.objects_from(segment.base_offset).iter().map(|object| object.batch_bytes).sum();
            let size = segment.size.saturating_sub(copied);
            candidates.push(candidate(segment.end_offset, size, segment.largest_timestamp));
        }

        let count = deletable_count(&candidates, config, high_watermark, now);
        if let Some(last) = candidates[..count].last() {
            self.advance_start(last.end_offset);
        }
    }

    /// Returns the offset below which the local log needs no records. An open transaction stays in it, and so do the
    /// records of a missing object.
    #[mutant("local-retention-ignores-manifest", copied_below.min(last_stable_offset) => last_stable_offset)]
    pub fn offloadable_below(&self, local_start_offset: Offset, last_stable_offset: Offset) -> Offset {
        let mut missing = self.missing_objects().into_iter().map(|(_, records)| records);
        let copied_below = match missing.find(|records| records.end_offset > local_start_offset) {
            Some(records) => records.start_offset,
            None if self.missing.is_some() => self.end_offset(),
            None => self.log_start_offset,
        };
        copied_below.min(last_stable_offset)
    }

    /// Returns the closed segments, or their ends, that should be in the store by now (KIP-1241). Each may be copied once
    /// it is flushed and below the last stable offset.
    #[mutant("newest-segment-is-not-copied", segment.is_active => later_bytes == 0)]
    pub fn due_segments(
        &self,
        segments: &[LocalSegment],
        config: &TieringConfig,
        now: WallMillis,
    ) -> Vec<LocalSegment> {
        let from = self.end_offset();
        if segments.first().is_some_and(|first| self.gap(first.start_offset).is_some()) {
            return Vec::new();
        }

        let mut later_bytes: u64 = segments.iter().map(|segment| segment.size).sum();
        let mut due = Vec::new();
        for segment in segments {
            later_bytes -= segment.size;
            if segment.end_offset <= from {
                continue;
            }
            let age_ms = now.0.saturating_sub(segment.largest_timestamp.0).max(0);
            let has_lag = (0..=age_ms).contains(&config.copy_lag_ms)
                || u64::try_from(config.copy_lag_bytes).is_ok_and(|lag| later_bytes >= lag);
            if segment.is_active || !has_lag || !config.copies {
                break;
            }
            due.push(LocalSegment { start_offset: segment.start_offset.max(from), ..*segment });
        }
        due
    }

    /// Returns the next version of the manifest: with the objects that were `uploaded`, and without those that they replace
    /// or that are deleted.
    #[mutant(
        "objects-deleted-before-start",
        self.log_start_offset => next.log_start_offset,
        in next.log_start_offset = self.log_start_offset
    )]
    pub fn next_manifest(&self, uploaded: &[RemoteObject]) -> Manifest {
        let mut next = Manifest::clone(&self.manifest);
        next.counter += 1;
        for object in uploaded {
            match next.objects.binary_search_by_key(&object.end_offset, |listed| listed.end_offset) {
                Ok(replaced) => next.objects[replaced] = *object,
                Err(_) => {
                    assert!(
                        object.id.start_offset >= next.end_offset(),
                        "{} overlaps {}",
                        object.id,
                        next.end_offset()
                    );
                    next.objects.push(*object);
                }
            }
        }
        next.log_start_offset = self.log_start_offset;
        next.objects.retain(|object| object.end_offset > self.log_start_offset);

        let end_offset = next.end_offset();
        next.epochs = self.epochs();
        next.epochs.truncate_from_end(end_offset);
        next
    }
}

impl TieringConfig {
    /// Returns the oldest segments that exceed `local.retention.ms` or `local.retention.bytes`, whether or not they are
    /// copied. If the active one is among them it must roll, or an idle log would never be copied
    /// (`UnifiedLog.deletableSegments`).
    pub fn beyond_local_retention<'a>(&self, segments: &'a [LocalSegment], now: WallMillis) -> &'a [LocalSegment] {
        let limits = LogConfig {
            retention_ms: self.local_retention_ms,
            retention_bytes: self.local_retention_bytes,
            ..LogConfig::default()
        };
        let candidates: Vec<_> = segments
            .iter()
            .map(|segment| candidate(segment.end_offset, segment.size, segment.largest_timestamp))
            .collect();
        &segments[..deletable_count(&candidates, &limits, Offset(i64::MAX), now)]
    }
}

fn candidate(end_offset: Offset, size: u64, largest_timestamp: WallMillis) -> RetentionCandidate {
    // Retention would take a last candidate without bytes for an empty active segment, and keep it.
    RetentionCandidate { end_offset, size: size.max(1), largest_timestamp }
}
