//! The files of a Raft log: `00000000000000000007.raft`, numbered without gaps, only the last one written to.
//!
//! A segment is on the device as a whole before the next one is created, so only the last can have a torn tail. It opens
//! the log, creates and removes segments; what the frames mean is [`Contents`]' business, when to sync the log store's.

use super::{
    contents::{LogContents, LogFrame, LogInconsistency, LogOwner},
    frames::{self, FileTail},
};
use runtime::disk::{Disk, File, OpenMode};
use std::{collections::VecDeque, io};
use thiserror::Error;

/// The file with the number of the newest segment, from the second one on.
const NEWEST_SEGMENT: &str = "newest-segment";

/// Why a log could not be opened. None of it is repaired by itself: that could lose what was promised.
#[derive(Debug, Error)]
pub enum LogOpenError {
    /// The disk does not work.
    #[error("the disk of the metadata log")]
    Io(#[from] io::Error),
    /// Bytes that were on the device are not what was written.
    #[error(
        "{file} is damaged at byte {position}; if other controllers run, move its directory away, else restore a backup"
    )]
    Corrupt {
        /// The segment.
        file: String,
        /// Where its first broken frame begins.
        position: usize,
    },
    /// The end of the log is gone, with votes and entries that were promised.
    #[error(
        "the newest segment in {directory} is missing; if other controllers run, move the directory away, else restore a backup"
    )]
    NewestSegmentMissing {
        /// The log's directory.
        directory: String,
    },
    /// A frame with a right checksum that this version cannot read.
    #[error("{file} holds a frame that this version cannot read: {reason}")]
    Unreadable {
        /// The segment.
        file: String,
        /// What the decoder said.
        reason: String,
    },
    /// Frames that contradict each other.
    #[error("{file} does not fit what comes before it")]
    Inconsistent {
        /// The segment.
        file: String,
        /// What does not fit.
        #[source]
        inconsistency: LogInconsistency,
    },
}

/// A segment that is no longer written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealedSegment {
    ordinal: u64,
    last_index: Option<u64>,
}

/// The segment that is written to.
#[derive(Debug)]
pub struct ActiveSegment {
    /// Its number.
    pub ordinal: u64,
    /// Its file.
    pub file: File,
    /// How many bytes were written.
    pub written_bytes: u64,
    /// How many of them are known to be on the device.
    pub durable_bytes: u64,
    /// The greatest index of an entry in it.
    pub last_index: Option<u64>,
}

/// A log just opened.
pub struct RecoveredLog {
    /// What it says.
    pub contents: LogContents,
    /// The segment to go on in.
    pub active: ActiveSegment,
    /// Those before it, oldest first.
    pub sealed: VecDeque<SealedSegment>,
}

/// The directory that the segments are in.
#[derive(Clone, Debug)]
pub struct SegmentDirectory {
    disk: Disk,
    path: String,
}

impl SegmentDirectory {
    /// A directory of this disk, created if need be, its name made durable.
    ///
    /// # Errors
    /// When the disk does not work.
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

    /// Reads all segments, cuts a torn tail, and begins the first segment of an empty log.
    ///
    /// Everything that it read is on the device when it returns.
    ///
    /// # Errors
    /// [`OpenError`].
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
            // A segment is created only behind one that is there.
            return Err(LogOpenError::Corrupt { file: self.file(*last), position: 0 });
        }
        let active = if valid_bytes == 0 {
            self.initialize_segment(*last, &mut contents).await?
        } else {
            let file = self.disk.open(&self.file(*last), OpenMode::Existing)?;
            if end == FileTail::Torn {
                runtime::reachable!("controller: the metadata log's torn tail is cut");
                tracing::info!(file = self.file(*last), valid_bytes, length = file.len()?, "a torn tail is cut");
                file.truncate(valid_bytes as u64)?;
            }
            file.sync().await?;
            self.sync().await?;
            let bytes = valid_bytes as u64;
            let SealedSegment { ordinal, last_index } = segment;
            ActiveSegment { ordinal, file, written_bytes: bytes, durable_bytes: bytes, last_index }
        };
        contents.check_complete().map_err(inconsistent)?;
        // Not before: with a segment missing between them, they are all that there is of their entries.
        self.remove(purged).await?;
        Ok(RecoveredLog { contents, active, sealed })
    }

    /// Records that a segment exists, before anything is promised in it: no other segment shows that the newest one is gone.
    ///
    /// # Errors
    /// When the disk does not work.
    pub async fn record_newest(&self, ordinal: u64) -> io::Result<()> {
        self.disk.write_atomically(&format!("{}/{NEWEST_SEGMENT}", self.path), ordinal.to_string().as_bytes()).await
    }

    /// The number of a segment that is known to have existed. A snapshot proves the first one.
    fn newest_at_least(&self) -> io::Result<Option<u64>> {
        match self.disk.read(&format!("{}/{NEWEST_SEGMENT}", self.path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(self.disk.exists(&format!("{}/snapshot", self.path)).then_some(1))
            }
            digits => Ok(String::from_utf8_lossy(&digits?).parse().ok()),
        }
    }

    /// The numbers of the segments that make up the log, and before them those of segments that must have been purged, though a power
    /// loss forgot their removal.
    fn ordinals(&self) -> io::Result<(Vec<u64>, Vec<u64>)> {
        let entries = self.disk.list(&self.path)?;
        let names = entries.iter().filter_map(|entry| entry.name.strip_suffix(".raft"));
        let mut ordinals: Vec<u64> = names.filter_map(|digits| digits.parse().ok()).collect();
        ordinals.sort_unstable();
        let gap = ordinals.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
        let purged = gap.map(|at| ordinals.drain(..=at).collect()).unwrap_or_default();
        Ok((purged, ordinals))
    }

    /// Applies a segment's frames; says how it ends and where its last whole frame does.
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

    /// Begins a segment, and the log if it is the first.
    async fn initialize_segment(&self, ordinal: u64, contents: &mut LogContents) -> io::Result<ActiveSegment> {
        let header = contents.segment_header();
        let active = self.create_segment(ordinal, &header).await?;
        contents.apply(header).expect("an opening continues the contents that made it");
        Ok(active)
    }

    /// Creates a segment with its first frame, durably. What an interrupted attempt left is overwritten.
    ///
    /// # Errors
    /// When the disk does not work.
    pub async fn create_segment(&self, ordinal: u64, header: &LogFrame) -> io::Result<ActiveSegment> {
        let mut bytes = Vec::new();
        frames::write(&mut bytes, 0, &encode(header));
        let file = self.disk.open(&self.file(ordinal), OpenMode::Create)?;
        file.truncate(0)?;
        file.append(&bytes)?;
        file.sync().await?;
        self.sync().await?;
        let length = bytes.len() as u64;
        Ok(ActiveSegment { ordinal, file, written_bytes: length, durable_bytes: length, last_index: None })
    }

    /// Removes segments, oldest first, durably.
    ///
    /// # Errors
    /// When the disk does not work.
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
    /// This segment, now that it is no longer written to.
    pub fn seal(&self) -> SealedSegment {
        SealedSegment { ordinal: self.ordinal, last_index: self.last_index }
    }
}

impl SealedSegment {
    /// Takes the segments from the front that hold no entry past `index`.
    pub fn take_purged(sealed: &mut VecDeque<Self>, index: u64) -> Vec<u64> {
        let count = sealed.iter().take_while(|segment| segment.last_index.is_none_or(|last| last <= index)).count();
        sealed.drain(..count).map(|segment| segment.ordinal).collect()
    }
}

/// A frame's payload.
pub fn encode(frame: &LogFrame) -> Vec<u8> {
    postcard::to_stdvec(frame).expect("a frame has no type that postcard cannot encode")
}
