//! Looks at a node's files at the instants at which it relies on them, or has rewritten them.
//!
//! Where it can, it takes those instants from the disk, which announces each rename and removal. So it also sees one that new
//! code makes. Like any [inspection](super::inspector), it does not change the run.

use crate::event::{
    DirectoryImage, DurableRaftState, FileImage, Inspection, LogAction, Promise, RaftAction, segment_base,
};
use crate::ledger::LogLocations;
use collections::{SortedMap, SortedSet};
use metadata::event::{ControllerEvent, RaftEntryId, StoredRaftLog};
use protocol::ids::{BrokerId, TopicPartition};
use runtime::simulation::disk::{EntryChange, SimDisk};
use storage::{
    checkpoint, directory,
    event::{LocatedLogEvent, LogEvent},
    inspection::{LogClaim, Rewrite, ShownLog},
    journal::{JOURNAL, format::BLOCK_BYTES},
};

const RAFT_DIRECTORY: &str = "__cluster_metadata-0";

/// What the inspections of a run remember.
#[derive(Default)]
pub(super) struct FileInspector {
    /// The logs that have not appended since they were opened, truncated or replaced, and whether each is a future replica.
    before_first_append: SortedSet<(BrokerId, TopicPartition, bool)>,
    raft_replays: SortedMap<BrokerId, RaftReplay>,
}

/// A replay of the synced frames of a controller's newest segment, which goes on where the last inspection has left it.
#[derive(Default)]
struct RaftReplay {
    segment: String,
    position: usize,
    log: StoredRaftLog,
}

impl FileInspector {
    /// Forgets what a node's disks had, because a fault may have changed them while it was down.
    pub fn restart(&mut self, node: BrokerId) {
        self.raft_replays.remove(&node);
    }

    /// Returns the inspection for which an event of a log is the occasion, if any.
    pub fn on_log_event(
        &mut self,
        broker: BrokerId,
        located: &LocatedLogEvent,
        locations: Option<&LogLocations>,
    ) -> Option<Inspection> {
        let disk = located.disk.as_simulated()?;
        let key = |tp| (broker, tp, directory::is_future(&located.directory));
        let (tp, action) = match located.event {
            LogEvent::Opened { partition, .. } => {
                self.before_first_append.insert(key(partition));
                (partition, LogAction::Opens)
            }
            LogEvent::Appended { partition, base_offset, .. } if self.before_first_append.remove(&key(partition)) => {
                (partition, LogAction::FirstAppends { base_offset, root: disk.image("")? })
            }
            LogEvent::Synced { partition, up_to } => (partition, LogAction::Flushes(up_to)),
            LogEvent::Journaled { partition, up_to } => {
                (partition, LogAction::Journals { up_to, journal: stable_journal(disk) })
            }
            LogEvent::TruncationSynced { partition } => (partition, LogAction::EndsTruncation),
            LogEvent::Cleaned { partition, to, .. } => (partition, LogAction::SwapsCleanedSegment(to)),
            _ => return None,
        };
        let log = disk.image(&located.directory)?;
        Some(Inspection::Promise(Promise::Log { action, in_use: in_use(tp, disk, &log, locations), log }))
    }

    /// Returns the inspection of what a log shows.
    pub fn on_shown_log(
        &mut self,
        broker: BrokerId,
        shown: &ShownLog,
        locations: Option<&LogLocations>,
    ) -> Option<Inspection> {
        let disk = shown.disk.as_simulated()?;
        let log = disk.image(&shown.directory)?;
        let in_use = in_use(shown.partition, disk, &log, locations);
        let action = match &shown.claim {
            LogClaim::Derived(state) => {
                if matches!(state.after, Rewrite::Truncation | Rewrite::Replacement) {
                    self.before_first_append.insert((broker, shown.partition, directory::is_future(&log.path)));
                }
                return Some(Inspection::RewrittenLog { in_use, state: state.clone(), log });
            }
            LogClaim::Compacted(to) => LogAction::EndsCompaction(*to),
            LogClaim::RecordsDeleted(before) => LogAction::DeletesRecords { before: *before, root: disk.image("")? },
            LogClaim::Quarantined => LogAction::Quarantines,
        };
        Some(Inspection::Promise(Promise::Log { action, in_use, log }))
    }

    /// Returns the promise that an event of a controller stands for, if any.
    pub fn on_controller_event(&mut self, node: BrokerId, disk: &SimDisk, event: &ControllerEvent) -> Option<Promise> {
        match event {
            ControllerEvent::LogSynced { last } => self.raft_promise(node, disk, RaftAction::ReportsSynced(*last)),
            ControllerEvent::EntryApplied { .. } => disk.image("").map(Promise::AppliesEntry),
            _ => None,
        }
    }

    /// Returns the promises that a rename or a removal stands for.
    pub fn on_entry_change(&mut self, node: BrokerId, change: &EntryChange) -> Vec<Promise> {
        let EntryChange { disk, path, new_name } = change;
        let new_name = new_name.as_deref().filter(|name| !name.ends_with(".deleted"));
        match new_name {
            Some(new_name) => promises_of_rename(disk, path, new_name),
            None => Vec::from_iter(self.promise_of_removal(node, disk, path)),
        }
    }

    fn promise_of_removal(&mut self, node: BrokerId, disk: &SimDisk, path: &str) -> Option<Promise> {
        let (directory, name) = path.rsplit_once('/')?;
        if name.ends_with(".raft") {
            let last = last_entry_of(&disk.image(directory)?, name);
            return self.raft_promise(node, disk, RaftAction::DeletesSegment(last));
        }
        let action = LogAction::DeletesSegment { base_offset: segment_base(name)?, root: disk.image("")? };
        Some(Promise::Log { action, in_use: None, log: disk.image(directory)? })
    }

    /// Adds the durable state of a controller's metadata disk to an action.
    pub fn raft_promise(&mut self, node: BrokerId, disk: &SimDisk, action: RaftAction) -> Option<Promise> {
        let directory = disk.image(RAFT_DIRECTORY)?;
        let files = if directory.is_path_durable { directory.durable_files() } else { &[] };
        let replay = self.raft_replays.entry(node).or_default();

        // The header of a segment sums up the earlier ones.
        let has_header = |file: &&FileImage| header_of(file.stable_bytes()).is_some();
        let mut newer = raft_segments(files).filter(|file| file.name > replay.segment);
        if let Some(newest) = newer.rfind(has_header) {
            *replay = RaftReplay { segment: newest.name.clone(), ..RaftReplay::default() };
        }
        let synced = directory.durable_file(&replay.segment).map_or(&[][..], FileImage::stable_bytes);
        while let Some(size) = controller::replay_raft_frame(synced.get(replay.position..)?, &mut replay.log) {
            replay.position += size;
        }

        let snapshot = files.iter().find(|file| file.name == "snapshot" && file.is_synced());
        let snapshot = snapshot.and_then(|file| controller::raft_snapshot_end(&file.bytes));
        Some(Promise::Raft(action, DurableRaftState { log: replay.log, snapshot }))
    }
}

/// Returns the journal of a disk, with zeroes in each block that a power loss could change.
fn stable_journal(disk: &SimDisk) -> Vec<u8> {
    let (Some(mut durable), Some(written)) = (disk.durable(JOURNAL), disk.written(JOURNAL)) else { return Vec::new() };
    for (block, current) in durable.chunks_mut(BLOCK_BYTES).zip(written.chunks(BLOCK_BYTES)) {
        if block != current {
            block.fill(0);
        }
    }
    durable
}

fn in_use(
    tp: TopicPartition,
    disk: &SimDisk,
    log: &DirectoryImage,
    locations: Option<&LogLocations>,
) -> Option<TopicPartition> {
    let is_second = locations.is_some_and(|locations| locations.is_second_log(tp, &disk.root()));
    (!is_second && !directory::is_future(&log.path)).then_some(tp)
}

fn promises_of_rename(disk: &SimDisk, path: &str, new_name: &str) -> Vec<Promise> {
    let mut promises = Vec::new();
    if let Some(log) = disk.image(path) {
        if directory::parse_name(new_name).is_some() {
            promises.push(Promise::Log { action: LogAction::PromotesCopy, in_use: None, log });
        }
        return promises;
    }

    let Some(file) = disk.file_image(path) else { return promises };
    promises.push(Promise::RenamesFile(file.clone(), new_name.to_owned()));
    if new_name == checkpoint::RECOVERY_POINT {
        promises.push(Promise::CheckpointsRecoveryPoints { checkpoint: file, unsynced: disk.unsynced_directories() });
    } else if new_name == ".kafka_cleanshutdown" {
        promises.push(Promise::ShutsDownCleanly(disk.unsynced_directories()));
    }
    promises
}

fn raft_segments(files: &[FileImage]) -> impl DoubleEndedIterator<Item = &FileImage> {
    files.iter().filter(|file| file.name.ends_with(".raft"))
}

fn header_of(segment: &[u8]) -> Option<StoredRaftLog> {
    let mut log = StoredRaftLog::default();
    controller::replay_raft_frame(segment, &mut log).map(|_| log)
}

/// Returns the last entry that the Raft log had at the end of a segment, which is in the header of the next one.
fn last_entry_of(directory: &DirectoryImage, segment: &str) -> Option<RaftEntryId> {
    let next = raft_segments(&directory.files).find(|file| file.name.as_str() > segment)?;
    header_of(&next.bytes)?.last
}
