//! Log directory layout: the files at the root, and the partition directories.
//!
//! `meta.properties` identifies the cluster and the node, `.lock` excludes other processes, and `.kafka_cleanshutdown`
//! records a clean shutdown. A partition's directory is named `<topic>-<partition>`, and gets a suffix when it is
//! deleted or stray. A directory with any other name, or without the files of a log, is not the broker's and is never
//! changed.

mod kafka;
mod links;

pub(crate) use links::remove_segment_behind;

use crate::checkpoint::Checkpoint;
use crate::error::LogError;
use crate::markers::Marker;
use crate::recovery::{read_if_present, remove_if_present};
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, Offset, PartitionIndex, TopicId, WallMillis};
use runtime::{
    disk::{DirectoryLock, Disk, OpenMode},
    mutant,
};
use std::io;
use uuid::Uuid;

/// A file that only reserves disk space: see [`release_reserve`].
const RESERVE: &str = "reserved-space";
const RESERVE_BYTES: u64 = 20 << 20;
/// The reserve is created only if this multiple of its size is free.
const RESERVE_MIN_FREE_FACTOR: u64 = 100;
/// A disk is nearly full when its free space is below its size divided by this, clamped to the bounds below.
const NEARLY_FULL_DIVISOR: u64 = 20;
const NEARLY_FULL_BYTES: (u64, u64) = (64 << 20, 1 << 30);
/// The room under a quota from which the disk can take its reserve back, and is not nearly full even then.
pub const ROOM_AFTER_SHORTAGE_BYTES: u64 = RESERVE_BYTES + NEARLY_FULL_BYTES.0;

const META_PROPERTIES: &str = "meta.properties";
const LOCK: &str = ".lock";
const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
const DELETED_SUFFIX: &str = "-delete";
const FUTURE_SUFFIX: &str = "-future";
/// The maximum length of a file name on common file systems.
const NAME_BYTES_MAX: usize = 255;

/// The contents of `meta.properties`, which identifies the owner of a log directory (version 1, KIP-631 and KIP-858).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// `cluster.id`: the cluster for which the directory was formatted.
    pub cluster_id: String,
    /// `node.id`: the node for which the directory was formatted.
    pub node_id: BrokerId,
    /// `directory.id`; a directory that was formatted before KIP-858 has none.
    pub directory_id: Option<DirectoryId>,
}

impl MetaProperties {
    /// Returns the contents of `meta.properties`.
    pub fn encode(&self) -> String {
        let Self { cluster_id, node_id, directory_id } = self;
        let mut text = format!("#\nversion=1\ncluster.id={cluster_id}\nnode.id={node_id}\n");
        if let Some(directory_id) = directory_id {
            text.push_str(&format!("directory.id={directory_id}\n"));
        }
        text
    }

    /// Parses the contents of `meta.properties`.
    ///
    /// # Errors
    /// Names the property that is missing or invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let version = Self::property(text, "version");
        if version.as_deref() != Some("1") {
            return Err(format!("unsupported version {version:?}, expected 1"));
        }

        let cluster_id = Self::property(text, "cluster.id").ok_or("cluster.id is missing")?;
        let node_id = Self::property(text, "node.id").ok_or("node.id is missing")?;
        let node_id = node_id.parse().map_err(|_| format!("node.id {node_id:?} is not a number"))?;
        let directory_id = match Self::property(text, "directory.id") {
            Some(id) => Some(DirectoryId::parse(&id).ok_or_else(|| format!("directory.id {id:?} is not a valid id"))?),
            None => None,
        };
        Ok(Self { cluster_id, node_id: BrokerId(node_id), directory_id })
    }

    /// Returns the first value of the key `wanted`, without the backslashes with which Java escapes it.
    fn property(text: &str, wanted: &str) -> Option<String> {
        for line in text.lines() {
            let is_comment = line.starts_with(['#', '!']);
            if !is_comment
                && let Some((key, value)) = line.split_once('=')
                && key.trim() == wanted
            {
                return Some(value.trim().replace('\\', ""));
            }
        }
        None
    }

    /// Reads `meta.properties`. Returns `None` if the directory was never formatted.
    ///
    /// # Errors
    /// `KafkaDirectory` if the directory belongs to Apache Kafka, in which case the caller must not change it. Also if
    /// the file is unreadable or malformed.
    pub fn read(disk: &Disk) -> Result<Option<Self>, LogError> {
        let bytes = read_if_present(disk, META_PROPERTIES)?;
        let text = bytes.as_deref().map(String::from_utf8_lossy);
        if let Some(file) = kafka::find_file(disk, text.as_deref()) {
            return Err(LogError::KafkaDirectory { file });
        }
        let parsed = text.as_deref().map(Self::parse).transpose();
        parsed.map_err(|reason| LogError::Malformed { path: META_PROPERTIES.to_owned(), reason })
    }

    /// Writes `meta.properties` durably.
    ///
    /// # Errors
    /// On an I/O error.
    pub async fn write(&self, disk: &Disk) -> Result<(), LogError> {
        let written = disk.write_atomically(META_PROPERTIES, self.encode().as_bytes()).await;
        written.map_err(|error| LogError::io("write", META_PROPERTIES, error))
    }
}

/// Locks the log directory until the lock is dropped or the process exits.
///
/// # Errors
/// If another process holds the lock, or on an I/O error.
pub fn lock(disk: &Disk) -> Result<DirectoryLock, LogError> {
    disk.lock(LOCK).map_err(|error| LogError::io("lock", LOCK, error))
}

/// Whether the file system of a formatted log directory ignores the case of names, as that of macOS does by default.
pub fn ignores_case(disk: &Disk) -> bool {
    disk.exists(&META_PROPERTIES.to_ascii_uppercase())
}

/// Returns the name of the entry to which `directory` leads, if that name is in another case. Blocks on I/O.
///
/// # Errors
/// On an I/O error.
pub fn find_in_other_case(disk: &Disk, directory: &str) -> io::Result<Option<String>> {
    if !disk.exists(directory) {
        return Ok(None);
    }
    let entries = disk.list("")?;
    if entries.iter().any(|entry| entry.name == directory) {
        return Ok(None);
    }
    Ok(entries.into_iter().map(|entry| entry.name).find(|name| name.eq_ignore_ascii_case(directory)))
}

/// The contents of the clean shutdown file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch at shutdown, if the file has one. It proves the clean shutdown to the controller (KIP-966).
    pub broker_epoch: Option<BrokerEpoch>,
    /// The end offsets of the logs, which Kafka's file lacks. The checkpoint file does not suffice: a backup of a running
    /// broker that is copied over the directory replaces that and the logs, and leaves this file.
    pub recovery_points: Option<Checkpoint>,
}

impl CleanShutdown {
    /// Parses the file, which is one flat JSON object. A malformed one proves nothing.
    fn parse(json: &str) -> Self {
        let value = |key| Some(json.split_once(key)?.1.trim_start().strip_prefix(':')?.trim_start());
        let epoch = value("\"brokerEpoch\"").and_then(|rest| rest.split([',', '}']).next()?.trim().parse().ok());
        let points = value("\"recoveryPoints\"").and_then(|rest| rest.split('"').nth(1)).filter(|it| !it.is_empty());
        match points.map(|text| Checkpoint::parse(&text.replace("\\n", "\n"))).transpose() {
            Ok(recovery_points) => Self { broker_epoch: epoch.filter(|it| *it >= 0).map(BrokerEpoch), recovery_points },
            Err(_) => Self::default(),
        }
    }
}

/// Reads the clean shutdown file and durably deletes it, so that a later crash counts as an unclean shutdown. Call it
/// at startup, before any log is opened. Returns `None` if there is no such file.
///
/// # Errors
/// On an I/O error, after which the directory must not be used.
#[mutant("crash-in-recovery-is-clean", bytes.is_some() => false)]
pub async fn take_clean_shutdown(disk: &Disk) -> Result<Option<CleanShutdown>, LogError> {
    let bytes = read_if_present(disk, CLEAN_SHUTDOWN)?;
    if bytes.is_some() {
        remove_if_present(disk, CLEAN_SHUTDOWN)?;
        disk.sync_directory("").await.map_err(|error| LogError::io("sync", disk.root(), error))?;
    }
    Ok(bytes.map(|bytes| CleanShutdown::parse(&String::from_utf8_lossy(&bytes))))
}

/// Writes the clean shutdown file. Call it last, after all logs are closed and all checkpoints are written.
///
/// # Errors
/// On an I/O error, in which case the next start treats the shutdown as unclean.
pub async fn write_clean_shutdown(
    disk: &Disk,
    broker_epoch: BrokerEpoch,
    recovery_points: &Checkpoint,
) -> Result<(), LogError> {
    let points = recovery_points.encode().replace('\n', "\\n");
    let contents = format!(r#"{{"version":0,"brokerEpoch":{broker_epoch},"recoveryPoints":"{points}"}}"#);
    let written = disk.write_atomically(CLEAN_SHUTDOWN, contents.as_bytes()).await;
    written.map_err(|error| LogError::io("write", CLEAN_SHUTDOWN, error))
}

/// Whether the disk is nearly full, in which case deletions are not delayed. Returns `false` if the free space is
/// unknown. A quota may not show in the free space, so a reserve that is still released counts too.
pub fn is_nearly_full(disk: &Disk) -> bool {
    !has_room(disk, 0) || reserve_bytes(disk) == Some(0)
}

/// Whether the disk can take `bytes` more without becoming nearly full. Returns `true` if the free space is unknown.
pub fn has_room(disk: &Disk, bytes: u64) -> bool {
    let (least, most) = NEARLY_FULL_BYTES;
    disk.space().map_or(true, |space| {
        let left = space.usable_bytes.saturating_sub(bytes);
        left >= (space.total_bytes / NEARLY_FULL_DIVISOR).clamp(least, most)
    })
}

/// Reserves space for a later start on a full disk, if there is ample free space and no reserve yet.
pub fn create_reserve(disk: &Disk) {
    let has_plenty = disk.space().is_ok_and(|space| space.usable_bytes / RESERVE_MIN_FREE_FACTOR > RESERVE_BYTES);
    if has_plenty && !disk.exists(RESERVE) {
        // Some file systems cannot preallocate, and get no reserve.
        let _ = disk.reserve(RESERVE, RESERVE_BYTES);
    }
}

/// Releases the reserved space, so that a node can start on a full disk and apply retention. Returns whether there was
/// a reserve. If the disk shows free space, a quota is exceeded: the empty file then stays until [`forget_shortage`].
///
/// # Errors
/// On an I/O error.
pub fn release_reserve(disk: &Disk) -> Result<bool, LogError> {
    let had_reserve = reserve_bytes(disk).is_some_and(|bytes| bytes > 0);
    if !has_room(disk, 0) {
        remove_if_present(disk, RESERVE)?;
    } else if had_reserve {
        let emptied = disk.open(RESERVE, OpenMode::Existing).and_then(|file| file.truncate(0));
        match emptied.map_err(|error| LogError::io("truncate", RESERVE, error)) {
            // Above its quota, btrfs can refuse to shrink a file, but it still removes one.
            Err(error) if error.is_disk_full() => {
                remove_if_present(disk, RESERVE)?;
                disk.open(RESERVE, OpenMode::CreateNew).map_err(|error| LogError::io("create", RESERVE, error))?;
            }
            result => result?,
        }
    }
    Ok(had_reserve)
}

/// Lets a released reserve be created again, because [`ROOM_AFTER_SHORTAGE_BYTES`] were freed.
pub fn forget_shortage(disk: &Disk) {
    if reserve_bytes(disk) == Some(0) {
        // After a failure the disk only goes on counting as nearly full.
        let _ = remove_if_present(disk, RESERVE);
    }
}

/// Calls [`forget_shortage`] if the quota has room again. The test takes that room for a moment, so no node may be running.
pub fn check_quota(disk: &Disk) {
    if reserve_bytes(disk) == Some(0) && disk.can_allocate(ROOM_AFTER_SHORTAGE_BYTES) {
        forget_shortage(disk);
    }
}

fn reserve_bytes(disk: &Disk) -> Option<u64> {
    disk.exists(RESERVE).then(|| disk.open(RESERVE, OpenMode::Existing)?.len()).and_then(io::Result::ok)
}

/// The type of a subdirectory of a log directory, derived from its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubdirectoryKind {
    /// A partition's log.
    Log {
        /// The topic's name.
        topic: String,
        /// The index parsed from the directory name.
        partition: PartitionIndex,
    },
    /// The log of a deleted partition, pending removal.
    Deleted,
    /// A quarantined log, or part of one.
    Stray(StrayKind),
    /// A future replica: the partial copy of a log that was moving here from another log directory (KIP-113).
    Future {
        /// The topic's name.
        topic: String,
        /// The index parsed from the directory name.
        partition: PartitionIndex,
    },
    /// A directory with an unrecognised name.
    Other,
}

/// What quarantined data may be worth. The name of its directory says so, and always ends in `-stray`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayKind {
    /// It may have acknowledged records that exist nowhere else (`-stray`). Only this kind raises an alarm.
    OnlyCopy,
    /// Log recovery has cut it off at a torn write (`-torn-stray`).
    Torn,
    /// Its topic was deleted, or another log has its committed records (`-leftover-stray`).
    Leftover,
}

impl StrayKind {
    const ALL: [Self; 3] = [Self::OnlyCopy, Self::Torn, Self::Leftover];

    fn suffix(self) -> &'static str {
        match self {
            Self::OnlyCopy => "-stray",
            Self::Torn => "-torn-stray",
            Self::Leftover => "-leftover-stray",
        }
    }

    /// Returns the kind of a quarantined directory, or `None` for any other name.
    fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| parse_renamed(name, kind.suffix()).is_some())
    }
}

/// Parses a directory name of the form `<topic>-<partition>`.
pub fn parse_name(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let is_number = !partition.is_empty() && partition.bytes().all(|symbol| symbol.is_ascii_digit());
    let partition = partition.parse().ok().filter(|_| is_number && !topic.is_empty())?;
    Some((topic, PartitionIndex(partition)))
}

/// Lists the subdirectories of the log directory with their types, sorted by name.
///
/// # Errors
/// On an I/O error.
pub fn list(disk: &Disk) -> Result<Vec<(String, SubdirectoryKind)>, LogError> {
    let entries = disk.list("").map_err(|error| LogError::io("list", disk.root(), error))?;
    let kind = |name: &str| {
        if parse_renamed(name, DELETED_SUFFIX).is_some() {
            SubdirectoryKind::Deleted
        } else if let Some(kind) = StrayKind::of(name) {
            SubdirectoryKind::Stray(kind)
        } else if let Some((topic, partition, _)) = parse_renamed(name, FUTURE_SUFFIX) {
            SubdirectoryKind::Future { topic: topic.to_owned(), partition }
        } else if let Some((topic, partition)) = parse_name(name) {
            SubdirectoryKind::Log { topic: topic.to_owned(), partition }
        } else {
            SubdirectoryKind::Other
        }
    };
    let directories = entries.into_iter().filter(|entry| entry.is_directory);
    Ok(directories.map(|entry| (entry.name.clone(), kind(&entry.name))).collect())
}

/// Returns the name for a deleted partition's directory: `<topic>-<partition>.<32 hex digits>-delete`. The topic name
/// is shortened if the result would be too long for the file system.
pub fn deleted_name(directory: &str, unique: Uuid) -> String {
    renamed(directory, unique, DELETED_SUFFIX)
}

/// Returns the directory name for a future replica: the copy of a log that is moving here from another log directory.
pub fn future_name(directory: &str, unique: Uuid) -> String {
    renamed(directory, unique, FUTURE_SUFFIX)
}

/// Returns whether this is the directory of a future replica.
pub fn is_future(directory: &str) -> bool {
    directory.ends_with(FUTURE_SUFFIX)
}

/// Parses a name of the form `<topic>-<partition>.<32 hex digits><suffix>`. The suffix alone does not show that a
/// broker chose the name (`LocalLog.parseTopicPartitionName`).
fn parse_renamed<'a>(name: &'a str, suffix: &str) -> Option<(&'a str, PartitionIndex, Uuid)> {
    let (directory, unique) = name.strip_suffix(suffix)?.rsplit_once('.')?;
    let (topic, partition) = parse_name(directory)?;
    Some((topic, partition, unique.parse::<uuid::fmt::Simple>().ok()?.into_uuid()))
}

/// Returns a new name for a quarantined log, or part of one. Its 32 hex digits are a version 7 UUID, which records the
/// current time.
pub fn stray_name(directory: &str, kind: StrayKind) -> String {
    let random = runtime::rand::uuid();
    let now = runtime::time::wall_now();
    let mut unique = [0; 10];
    unique.copy_from_slice(&random.as_bytes()[6..]);
    let dated = uuid::Builder::from_unix_timestamp_millis(now.unsigned_abs(), &unique).into_uuid();
    renamed(directory, dated, kind.suffix())
}

/// Returns when a stray log was quarantined, if its name records that. Names that Kafka chose do not.
fn quarantined_at(name: &str, kind: StrayKind) -> Option<WallMillis> {
    let (.., unique) = parse_renamed(name, kind.suffix())?;
    let (seconds, nanos) = unique.get_timestamp()?.to_unix();
    let millis = seconds.checked_mul(1_000)?.checked_add(u64::from(nanos / 1_000_000))?;
    i64::try_from(millis).ok().map(WallMillis)
}

/// Deletes the stray logs that were quarantined before `before`, and returns how many of the others may be the only copy
/// of their records. Blocks on I/O.
///
/// # Errors
/// On an I/O error.
pub fn remove_old_strays(disk: &Disk, before: WallMillis) -> Result<usize, LogError> {
    let mut left = 0;
    for (name, kind) in list(disk)? {
        let SubdirectoryKind::Stray(kind) = kind else { continue };
        if quarantined_at(&name, kind).is_some_and(|at| at < before) {
            tracing::info!(directory = name, "deleting expired stray log");
            remove(disk, &name)?;
        } else if kind == StrayKind::OnlyCopy {
            left += 1;
        }
    }
    Ok(left)
}

fn renamed(directory: &str, unique: Uuid, suffix: &str) -> String {
    let (topic, partition) = directory.rsplit_once('-').unwrap_or((directory, "0"));
    let tail = format!("-{partition}.{}{suffix}", unique.simple());
    let topic = &topic[..topic.len().min(NAME_BYTES_MAX - tail.len())];
    format!("{topic}{tail}")
}

/// Durably renames a partition directory to `-stray`, and returns the new name. Its contents are never reused.
///
/// # Errors
/// On an I/O error.
pub async fn quarantine(disk: &Disk, directory: &str, kind: StrayKind) -> Result<String, LogError> {
    let to = stray_name(directory, kind);
    disk.rename_away(directory, &to).map_err(|error| LogError::io("rename", directory, error))?;
    disk.sync_directory("").await.map_err(|error| LogError::io("sync", disk.root(), error))?;
    Ok(to)
}

/// Returns the topic id in the directory's `partition.metadata`, if it is readable.
pub fn read_topic_id(disk: &Disk, directory: &str) -> Option<TopicId> {
    crate::recovery::read_partition_metadata(disk, directory).ok().map(|tp| tp.topic_id)
}

/// Durably writes the `partition.metadata` of a directory that has segments, if that file is missing.
///
/// # Errors
/// On an I/O error.
pub async fn restore_topic_id(disk: &Disk, directory: &str, topic_id: TopicId) -> Result<(), LogError> {
    crate::recovery::restore_partition_metadata(disk, directory, topic_id).await
}

/// Whether a directory holds a log, valid or not.
pub fn has_log(disk: &Disk, directory: &str) -> bool {
    crate::recovery::exists(disk, directory).unwrap_or(false)
}

/// Whether a partition directory holds neither a log nor part of one, as after a crash before its first record.
pub fn is_without_log(disk: &Disk, directory: &str) -> bool {
    crate::recovery::exists(disk, directory).is_ok_and(|exists| !exists)
}

/// Makes the next start recover and verify the whole log in `directory`, even after a clean shutdown.
///
/// # Errors
/// On an I/O error.
pub fn mark_unrecovered(disk: &Disk, directory: &str) -> Result<(), LogError> {
    Marker::Unrecovered.create(disk, directory).map(drop)
}

/// Whether a clean shutdown does not apply to the log in `directory`. A clean start takes the end of the log from the
/// producer snapshot at `recovery_point`.
pub fn needs_recovery(disk: &Disk, directory: &str, recovery_point: Offset) -> bool {
    disk.exists(&Marker::Unrecovered.path(directory))
        || recovery_point > Offset::ZERO
            && !disk.exists(&format!("{}.snapshot", crate::segment::stem(directory, recovery_point)))
}

/// Returns the name of a complete copy that is about to replace the log in `directory`: `<topic>+<partition>`. The
/// longest topic names leave no room for a suffix.
pub(crate) fn replacement_name(directory: &str) -> String {
    let (topic, partition) = directory.rsplit_once('-').unwrap_or((directory, "0"));
    format!("{topic}+{partition}")
}

/// Ends each [`crate::Log::replace_with`] that a crash interrupted. The copy becomes the log if that is already gone,
/// and else a future replica again. Call it before [`list`].
///
/// # Errors
/// On an I/O error.
pub async fn finish_replacements(disk: &Disk) -> Result<(), LogError> {
    for (name, _) in list(disk)? {
        let log = name.replace('+', "-");
        if parse_name(&log).is_some() && replacement_name(&log) == name && has_log(disk, &name) {
            let to = if disk.exists(&log) { future_name(&log, runtime::rand::uuid()) } else { log };
            disk.rename(&name, &to).map_err(|error| LogError::io("rename", &name, error))?;
        }
    }
    // The crashed process may have renamed a copy without a sync, and appends to it must not be undone.
    disk.sync_directory("").await.map_err(|error| LogError::io("sync", disk.root(), error))
}

/// Deletes a directory recursively, for example after `file.delete.delay.ms`. Behind a symbolic link, deletes only the
/// files of the log.
///
/// # Errors
/// On an I/O error. A missing directory is not an error.
pub fn remove(disk: &Disk, directory: &str) -> Result<(), LogError> {
    // The link goes last, so that the next start can finish the work.
    links::remove_log_behind(disk, directory)?;
    match disk.remove_directory(directory) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(LogError::io("remove", directory, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meta_properties_parses_file_written_by_kafka() {
        let text = "#\n#Sat Nov 21 09:05:57 UTC 2026\nnode.id=1\ndirectory.id=fZRmnnrR51vqY1EW4Ta7nA\nversion=1\n\
                    cluster.id=HLdS4WhQSxKJZoeqei4mHQ\n";
        let read = MetaProperties::parse(text).expect("Kafka's file parses");
        assert_eq!((read.node_id, read.cluster_id.as_str()), (BrokerId(1), "HLdS4WhQSxKJZoeqei4mHQ"));
        assert_eq!(read.directory_id.map(|id| id.to_string()).as_deref(), Some("fZRmnnrR51vqY1EW4Ta7nA"));
        assert_eq!(MetaProperties::parse(&read.encode()), Ok(read));
    }

    #[test]
    fn meta_properties_rejects_missing_or_invalid_fields() {
        for text in [
            "",
            "version=0\ncluster.id=a\nnode.id=1\n",
            "version=1\nnode.id=1\n",
            "version=1\ncluster.id=a\nnode.id=x\n",
        ] {
            assert!(MetaProperties::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn clean_shutdown_file_yields_broker_epoch() {
        let broker_epoch = |json| CleanShutdown::parse(json).broker_epoch;
        assert_eq!(broker_epoch(r#"{"version":0,"brokerEpoch":9}"#), Some(BrokerEpoch(9)));
        assert_eq!(broker_epoch(r#"{ "brokerEpoch" : 17 , "version":0}"#), Some(BrokerEpoch(17)));
        assert_eq!(broker_epoch(""), None);
        assert_eq!(CleanShutdown::parse(r#"{"brokerEpoch":9,"recoveryPoints":""#).recovery_points, None);
        assert_eq!(broker_epoch(r#"{"version":0,"brokerEpoch":-1}"#), None);
        assert_eq!(broker_epoch(r#"{"brokerEpoch":9,"recoveryPoints":"0\n2\nt 0 5\n#crc32c:00000000 0 0\n"}"#), None);
    }

    #[test]
    fn parse_name_accepts_only_topic_dash_partition() {
        assert_eq!(parse_name("my-topic-12"), Some(("my-topic", PartitionIndex(12))));
        assert_eq!(parse_name("t1-"), None);
        assert_eq!(parse_name("-1"), None);
        assert_eq!(parse_name("t1-+1"), None);
        assert_eq!(parse_name("snapshots"), None);
    }

    #[test]
    fn deleted_name_keeps_partition_and_fits_file_name_limit() {
        let unique = Uuid::from_u128(0xabc);
        assert_eq!(deleted_name("t1-0", unique), "t1-0.00000000000000000000000000000abc-delete");
        let long = format!("{}-17", "x".repeat(249));
        let name = deleted_name(&long, unique);
        assert_eq!((name.len(), name.ends_with("-17.00000000000000000000000000000abc-delete")), (255, true));
    }
}
