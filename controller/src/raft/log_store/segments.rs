//! Segment files of the Raft log, such as `00000000000000000007.raft`. They are numbered consecutively, and only the
//! last one is written.
//!
//! A segment is fully synced before the next is created, so only the last can have a torn tail. This module recovers
//! the log at startup, and creates and deletes segments. [`LogContents`] interprets the frames, and the log store
//! decides when to sync.

use super::{
    contents::{LogContents, LogFrame, LogInconsistency, LogOwner},
    frames::{self, FileTail},
};
use runtime::disk::{Disk, File, OpenMode};
use std::{collections::VecDeque, io};
use thiserror::Error;

/// The file that records the number of the newest segment. It is first written when the log rolls.
const NEWEST_SEGMENT: &str = "newest-segment";

/// An error that prevents the log from opening. None is repaired automatically, because a repair could lose
/// acknowledged writes.
#[derive(Debug, Error)]
pub enum LogOpenError {
    /// A disk operation failed.
    #[error("I/O error in the metadata log directory")]
    Io(#[from] io::Error),
    /// Data that had been synced is corrupt.
    #[error(
        "{file} is corrupt at byte {position}; if other controllers are running, move its directory away, \
         otherwise restore a backup"
    )]
    Corrupt {
        /// The path of the segment.
        file: String,
        /// The byte position of the first invalid frame.
        position: usize,
    },
    /// The newest segment is missing, so acknowledged votes and entries may be lost.
    #[error(
        "the newest segment in {directory} is missing; if other controllers are running, move the directory \
         away, otherwise restore a backup"
    )]
    NewestSegmentMissing {
        /// The path of the log directory.
        directory: String,
    },
    /// A frame has a valid checksum, but this build cannot decode it.
    #[error("{file} contains a frame that this version cannot decode: {reason}")]
    Unreadable {
        /// The path of the segment.
        file: String,
        /// The decoder's error message.
        reason: String,
    },
    /// Replay found a frame that contradicts the log's state.
    #[error("cannot replay {file}")]
    Inconsistent {
        /// The path of the segment.
        file: String,
        /// The inconsistency that replay found.
        #[source]
        inconsistency: LogInconsistency,
    },
}

/// A segment that has been rolled and is read-only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedSegment {
    ordinal: u64,
    last_index: Option<u64>,
}

/// The segment that receives appends.
#[derive(Debug)]
pub struct ActiveSegment {
    /// The segment's sequence number.
    pub ordinal: u64,
    /// The open segment file.
    pub file: File,
    /// The number of bytes written to the file.
    pub written_bytes: u64,
    /// The number of bytes known to be synced.
    pub durable_bytes: u64,
    /// The bytes from `durable_bytes` on, if they must be written again before anything is appended.
    stale_tail: Option<Vec<u8>>,
    /// The highest entry index in the segment.
    pub last_index: Option<u64>,
}

/// The result of log recovery.
pub struct RecoveredLog {
    /// The replayed state of the log.
    pub contents: LogContents,
    /// The segment to append to.
    pub active: ActiveSegment,
    /// The earlier segments, oldest first.
    pub sealed: VecDeque<SealedSegment>,
}

/// The directory that holds the segments.
#[derive(Clone, Debug)]
pub struct SegmentDirectory {
    disk: Disk,
    path: String,
}

impl SegmentDirectory {
    /// Creates the directory if it does not exist, and syncs the disk's root directory.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn create(disk: &Disk, path: &str) -> io::Result<Self> {
        disk.create_directory(path)?;
        disk.sync_directory("").await?;
        Ok(Self { disk: disk.clone(), path: path.to_owned() })
    }

    fn file(&self, ordinal: u64) -> String {
        format!("{}/{ordinal:020}.raft", self.path)
    }

    async fn sync(&self) -> io::Result<()> {
        self.disk.sync_directory(&self.path).await
    }

    /// Recovers the log: replays all segments, truncates a torn tail, and creates the first segment of an empty log.
    ///
    /// All replayed data is durable when this returns.
    ///
    /// # Errors
    /// [`LogOpenError`].
    pub async fn open(&self, identity: &LogOwner) -> Result<RecoveredLog, LogOpenError> {
        let (purged, ordinals) = self.ordinals()?;
        if ordinals.last().copied() < self.newest_at_least()? {
            return Err(LogOpenError::NewestSegmentMissing { directory: self.path.clone() });
        }
        let mut contents = LogContents::new(identity.clone());
        let mut sealed = VecDeque::new();
        let Some((last, earlier)) = ordinals.split_last() else {
            let active = self.initialize_segment(1, &mut contents).await?;
            return Ok(RecoveredLog { contents, active, sealed });
        };
        for ordinal in earlier {
            let (segment, end, valid_bytes) = self.replay(*ordinal, &mut contents)?;
            if end != FileTail::Intact || valid_bytes == 0 {
                return Err(LogOpenError::Corrupt { file: self.file(*ordinal), position: valid_bytes });
            }
            sealed.push_back(segment);
        }
        let (segment, end, valid_bytes) = self.replay(*last, &mut contents)?;
        if end == FileTail::Corrupt {
            return Err(LogOpenError::Corrupt { file: self.file(*last), position: valid_bytes });
        }
        let inconsistent = |inconsistency| LogOpenError::Inconsistent { file: self.file(*last), inconsistency };
        if valid_bytes == 0 && earlier.is_empty() && !purged.is_empty() {
            // This is not an interrupted roll: a roll requires the preceding segment, which is missing.
            return Err(LogOpenError::Corrupt { file: self.file(*last), position: 0 });
        }
        let active = if valid_bytes == 0 {
            self.initialize_segment(*last, &mut contents).await?
        } else {
            let file = self.disk.open(&self.file(*last), OpenMode::Existing)?;
            if end == FileTail::Torn {
                runtime::reachable!("controller: the metadata log's torn tail is truncated");
                tracing::info!(
                    file = self.file(*last),
                    valid_bytes,
                    length = file.len()?,
                    "truncating torn tail of metadata log"
                );
                file.truncate(valid_bytes as u64)?;
            }
            let active = self.resume_segment(segment, file, valid_bytes)?;
            active.file.sync().await?;
            self.sync().await?;
            active
        };
        contents.check_complete().map_err(inconsistent)?;
        // Delete only after the check: if the gap is a lost segment, these files hold the only copy of their entries.
        self.remove(purged).await?;
        Ok(RecoveredLog { contents, active, sealed })
    }

    /// Makes the last segment the active one, and writes the frames again that are not known to be synced. After a failed
    /// fsync of the previous process, the kernel still serves them from its cache, but no later fsync writes them (Rebello et
    /// al., 2020). On a full disk that waits for the first append.
    fn resume_segment(
        &self,
        segment: SealedSegment,
        file: File,
        valid_bytes: usize,
    ) -> Result<ActiveSegment, LogOpenError> {
        let SealedSegment { ordinal, last_index } = segment;
        let mut bytes = self.disk.read(&self.file(ordinal))?;
        // The kernel may have dropped such a page since the replay.
        let position = frames::scan(&bytes).valid_bytes;
        if position != valid_bytes {
            return Err(LogOpenError::Corrupt { file: self.file(ordinal), position });
        }

        let durable_bytes = frames::known_durable_bytes(&bytes).min(valid_bytes);
        let mut active = ActiveSegment {
            ordinal,
            file,
            written_bytes: valid_bytes as u64,
            durable_bytes: durable_bytes as u64,
            stale_tail: Some(bytes.split_off(durable_bytes)),
            last_index,
        };
        match active.rewrite_stale_tail() {
            Ok(()) => active.durable_bytes = active.written_bytes,
            Err(error) if runtime::disk::is_out_of_space(&error) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(active)
    }

    /// Durably records that a segment exists. Called before any write to it is acknowledged, because the other segments
    /// cannot reveal the loss of the newest one.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn record_newest(&self, ordinal: u64) -> io::Result<()> {
        self.disk.write_atomically(&format!("{}/{NEWEST_SEGMENT}", self.path), ordinal.to_string().as_bytes()).await
    }

    /// Returns a lower bound on the newest segment's number. A snapshot proves that segment 1 existed.
    fn newest_at_least(&self) -> io::Result<Option<u64>> {
        match self.disk.read(&format!("{}/{NEWEST_SEGMENT}", self.path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(self.disk.exists(&format!("{}/snapshot", self.path)).then_some(1))
            }
            digits => Ok(String::from_utf8_lossy(&digits?).parse().ok()),
        }
    }

    /// Returns the segment numbers before and after the last gap in the numbering. Those after it form the log. Those
    /// before it should be purged segments whose deletion a power loss undid.
    fn ordinals(&self) -> io::Result<(Vec<u64>, Vec<u64>)> {
        let entries = self.disk.list(&self.path)?;
        let names = entries.iter().filter_map(|entry| entry.name.strip_suffix(".raft"));
        let mut ordinals: Vec<u64> = names.filter_map(|digits| digits.parse().ok()).collect();
        ordinals.sort_unstable();
        let gap = ordinals.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
        let purged = gap.map(|at| ordinals.drain(..=at).collect()).unwrap_or_default();
        Ok((purged, ordinals))
    }

    /// Replays a segment. Also returns the state of its tail and the end position of its last valid frame.
    fn replay(
        &self,
        ordinal: u64,
        contents: &mut LogContents,
    ) -> Result<(SealedSegment, FileTail, usize), LogOpenError> {
        let bytes = self.disk.read(&self.file(ordinal))?;
        let scan = frames::scan(&bytes);
        let mut last_index = None;
        for (position, payload) in scan.payloads.iter().enumerate() {
            let frame: LogFrame = postcard::from_bytes(payload)
                .map_err(|error| LogOpenError::Unreadable { file: self.file(ordinal), reason: error.to_string() })?;
            if let LogFrame::Entry(entry) = &frame {
                last_index = last_index.max(Some(entry.log_id.index));
            }
            let result = match &frame {
                LogFrame::Opened { .. } if position > 0 => Err(LogInconsistency::MissingHeader),
                LogFrame::Opened { .. } => contents.apply(frame),
                _ if position == 0 => Err(LogInconsistency::MissingHeader),
                _ => contents.apply(frame),
            };
            result.map_err(|inconsistency| LogOpenError::Inconsistent { file: self.file(ordinal), inconsistency })?;
        }
        Ok((SealedSegment { ordinal, last_index }, scan.end, scan.valid_bytes))
    }

    /// Creates a segment and applies its header to `contents`, which initializes an empty log.
    async fn initialize_segment(&self, ordinal: u64, contents: &mut LogContents) -> io::Result<ActiveSegment> {
        let header = contents.segment_header();
        let active = self.create_segment(ordinal, &header).await?;
        contents.apply(header).expect("a header matches the contents that produced it");
        Ok(active)
    }

    /// Durably creates a segment with its header frame. Overwrites any file left by an interrupted attempt.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn create_segment(&self, ordinal: u64, header: &LogFrame) -> io::Result<ActiveSegment> {
        let mut bytes = Vec::new();
        frames::write(&mut bytes, 0, &encode(header));
        let file = self.disk.open(&self.file(ordinal), OpenMode::Create)?;
        file.truncate(0)?;
        file.append(&bytes)?;
        file.sync().await?;
        self.sync().await?;
        let length = bytes.len() as u64;
        Ok(ActiveSegment {
            ordinal,
            file,
            written_bytes: length,
            durable_bytes: length,
            stale_tail: None,
            last_index: None,
        })
    }

    /// Deletes segments, oldest first, and syncs the directory.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn remove(&self, ordinals: Vec<u64>) -> io::Result<()> {
        if ordinals.is_empty() {
            return Ok(());
        }
        for ordinal in ordinals {
            self.disk.remove_file(&self.file(ordinal))?;
        }
        self.sync().await
    }
}

impl ActiveSegment {
    /// Appends frames.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.rewrite_stale_tail()?;
        self.file.append(bytes)?;
        self.written_bytes += bytes.len() as u64;
        Ok(())
    }

    /// Returns whether the end of the segment may be only in the kernel's cache, where no fsync finds it.
    pub fn has_stale_tail(&self) -> bool {
        self.stale_tail.is_some()
    }

    /// Writes that end again, if it is still stale.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn rewrite_stale_tail(&mut self) -> io::Result<()> {
        if let Some(tail) = &self.stale_tail {
            self.file.write_at(tail, self.written_bytes - tail.len() as u64)?;
        }
        self.stale_tail = None;
        Ok(())
    }

    /// Returns the metadata to keep for this segment after it rolls.
    pub fn seal(&self) -> SealedSegment {
        SealedSegment { ordinal: self.ordinal, last_index: self.last_index }
    }
}

impl SealedSegment {
    /// Removes the leading segments that have no entry above `index`, and returns their numbers.
    pub fn take_purged(sealed: &mut VecDeque<Self>, index: u64) -> Vec<u64> {
        let count = sealed.iter().take_while(|segment| segment.last_index.is_none_or(|last| last <= index)).count();
        sealed.drain(..count).map(|segment| segment.ordinal).collect()
    }
}

/// Serializes a frame's payload.
pub fn encode(frame: &LogFrame) -> Vec<u8> {
    postcard::to_vec(frame).expect("postcard can encode openraft's types")
}
