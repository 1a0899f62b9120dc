//! Checks that this build reads the data of each version, and that this data has every kind of file and record.
//!
//! `tools/gregor/tests/data` has an archive for each version, and a page with the commands that read it. "Formats" in
//! CONTRIBUTING.md says what to do when one of these tests fails.

#![allow(clippy::unwrap_used, reason = "only tests call these functions")]

use super::{TestCluster, free_ports, terminal::Terminal};
use collections::SortedSet;
use metadata::{
    image::{Image, SnapshotError},
    record::{Record, RecordError},
};
use protocol::{
    coordinator::wire::RecordError as CoordinatorError,
    record_batch::{batches, records},
};
use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data");
/// The two local clusters in an archive.
const MAIN_CLUSTER: &str = "gregor-data/cluster";
const KILLED_CLUSTER: &str = "killed";

/// The layout of `controller/src/raft/log_store/frames.rs`, and the numbers of two variants of `LogFrame`.
const FRAME_HEADER_BYTES: usize = 20;
const ENTRY_FRAME: u8 = 2;
const PURGED_FRAME: u8 = 4;
/// The number of the variant `EntryPayload::Normal`.
const BATCH_ENTRY: u8 = 1;

/// The kinds of file in a log directory and in a bucket, as [`file_kind`] names them.
const FILE_KINDS: &[&str] = &[
    // A log directory.
    ".kafka_cleanshutdown",
    ".lock",
    "bootstrap.properties",
    "bootstrap.users",
    "cleaner-offset-checkpoint",
    "controller-addresses",
    "log-start-offset-checkpoint",
    "meta.properties",
    "metadata-checkpoint",
    "quorum-identity",
    "recovery-point-offset-checkpoint",
    "recovery-point-offset-checkpoint.copy",
    "replication-offset-checkpoint",
    "topic-id-checkpoint",
    // The metadata log.
    "*.raft",
    "newest-segment",
    "snapshot",
    "voters",
    // A partition.
    "*.compaction",
    "*.gapindex",
    "*.index",
    "*.log",
    "*.snapshot",
    "*.timeindex",
    "*.txnchecksum",
    "*.txnindex",
    "compacted",
    "leader-epoch-checkpoint",
    "partition.metadata",
    // A bucket.
    "manifest",
    "object",
    "owner",
    "restored/*",
    "strays/*",
];

/// The kinds that no archive needs. They have no contents of their own, or last only until some work is done. A unit test in
/// `broker/storage/src/markers.rs` has the names of the markers.
const OTHER_FILE_KINDS: &[&str] = &[
    "*.cleaned",
    "*.deleted",
    "*.journal",
    "*.swap",
    "*.tmp",
    "*.truncated",
    ".gitignore",
    ".probe",
    ".uploads/*",
    "gregor-journal",
    "placeholder",
    "reserved-space",
    "truncated",
    "unrecovered",
];

/// Returns the path of each archive.
fn archives() -> Vec<PathBuf> {
    let mut archives = files_below(Path::new(DATA));
    archives.retain(|path| path.extension() == Some(OsStr::new("tgz")));
    assert!(archives.iter().any(|path| path.ends_with("0.1.0.tgz")), "{archives:?}");
    archives
}

fn unpack(archive: &Path) -> TempDir {
    let directory = TempDir::with_prefix("gregor-versions-").unwrap();
    let status = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(directory.path()).status().unwrap();
    assert!(status.success(), "{}", archive.display());
    directory
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

/// Returns the files in the log directories and in the bucket of an unpacked archive.
fn stored_files(directory: &Path) -> Vec<PathBuf> {
    let main = directory.join(MAIN_CLUSTER);
    let mut files = files_below(&main.join("node-1/data"));
    files.extend(files_below(&main.join("objects")));
    for node in 1..=3 {
        files.extend(files_below(&directory.join(format!("{KILLED_CLUSTER}/node-{node}/data"))));
    }
    files
}

fn name_of(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

fn folder_of(path: &Path) -> &str {
    name_of(path.parent().unwrap())
}

/// Returns the name of a file without its offsets and ids.
fn file_kind(path: &Path) -> String {
    let folder = folder_of(path);
    if ["restored", "strays", ".uploads"].contains(&folder) {
        return format!("{folder}/*");
    }

    let name = name_of(path);
    let is_numbered = name.starts_with(|symbol: char| symbol.is_ascii_digit());
    match name.rsplit_once('.') {
        Some((_, extension)) if is_numbered || extension == "tmp" => format!("*.{extension}"),
        None if is_numbered => "object".to_owned(),
        _ => name.to_owned(),
    }
}

/// Starts both clusters of an unpacked archive, runs the commands of its page, and stops them.
fn follow_page(archive: &Path, directory: &Path) {
    let killed = TestCluster::at(directory.join(KILLED_CLUSTER), free_ports(3));
    let started = killed.cluster(&["start", "--base-port", &killed.base_port.to_string()]);
    assert!(started.status.success(), "{}", String::from_utf8_lossy(&started.stderr));

    let base_port = free_ports(1);
    let terminal = Terminal::open(directory, base_port);
    let _main = TestCluster::at(directory.join(MAIN_CLUSTER), base_port);
    terminal.follow_page(archive.with_extension("md").to_str().unwrap());
}

#[test]
fn build_reads_data_of_each_version_and_writes_no_unknown_kind_of_file() {
    for archive in archives() {
        let directory = unpack(&archive);
        follow_page(&archive, directory.path());

        for file in stored_files(directory.path()) {
            let kind = file_kind(&file);
            let is_known = FILE_KINDS.contains(&kind.as_str()) || OTHER_FILE_KINDS.contains(&kind.as_str());
            assert!(is_known, "{} is a new kind of file: add it to FILE_KINDS and to the data", file.display());
        }
    }
}

/// A controller applies only the records after its snapshot. This makes it apply all.
#[test]
fn build_replays_metadata_log_of_each_version() {
    for archive in archives() {
        let directory = unpack(&archive);
        let log = directory.path().join(MAIN_CLUSTER).join("node-1/data/__cluster_metadata-0");
        fs::remove_file(log.join("snapshot")).unwrap();

        // Purged entries stay in their segment, and only a frame says that they are gone.
        let segment = log.join("00000000000000000001.raft");
        let bytes = fs::read(&segment).unwrap();
        let mut kept = frames(&bytes);
        kept.retain(|frame| payload(frame)[0] != PURGED_FRAME);
        fs::write(&segment, kept.concat()).unwrap();

        follow_page(&archive, directory.path());
    }
}

/// Splits a file of the metadata log into its frames.
fn frames(mut file: &[u8]) -> Vec<&[u8]> {
    let mut frames = Vec::new();
    while !file.is_empty() {
        let payload_bytes = u32::from_le_bytes([file[4], file[5], file[6], file[7]]);
        let (frame, rest) = file.split_at(FRAME_HEADER_BYTES + payload_bytes as usize);
        frames.push(frame);
        file = rest;
    }
    frames
}

fn payload(frame: &[u8]) -> &[u8] {
    &frame[FRAME_HEADER_BYTES..]
}

/// Returns the metadata records in a frame of the log, which has none unless it is an entry with a batch.
fn metadata_records(frame: &[u8]) -> Vec<Vec<u8>> {
    /// The kind of the frame, and the term, the index and the kind of its entry.
    type EntryHeader = (u8, u64, u64, u8);
    /// The term, the first offset and the records.
    type Batch = (u64, i64, Vec<Vec<u8>>);

    let header = postcard::take_from_bytes::<EntryHeader>(payload(frame));
    let Ok(((ENTRY_FRAME, _, _, BATCH_ENTRY), batch)) = header else { return Vec::new() };
    let (_, _, encoded) = postcard::from_bytes::<Batch>(batch).unwrap();
    encoded
}

/// Returns the big-endian number at the start of `bytes`.
fn first_number(bytes: &[u8]) -> u16 {
    u16::from_be_bytes([bytes[0], bytes[1]])
}

/// Decodes a record of a coordinator's topic from its key and its value.
type Decoder = fn(&[u8], Option<&[u8]>) -> Result<(), CoordinatorError>;

const COORDINATOR_TOPICS: [(&str, Decoder); 3] = [
    ("__consumer_offsets", |key, value| groups::record::Record::decode(key, value).map(drop)),
    ("__share_group_state", |key, value| shares::record::ShareStateRecord::decode(key, value).map(drop)),
    ("__transaction_state", |key, value| transactions::record::TransactionRecord::decode(key, value).map(drop)),
];

/// Returns the kinds of the records in a segment of a coordinator's topic. A coordinator skips a record that it cannot
/// decode, so this requires that it can.
fn coordinator_kinds(topic: &str, decode: Decoder, segment: &[u8]) -> Vec<String> {
    let mut kinds = Vec::new();
    for (header, batch) in batches(segment).map(Result::unwrap) {
        if header.is_control() {
            continue;
        }
        for record in records(batch, 1 << 20).unwrap() {
            let key = record.key.unwrap();
            assert_eq!(decode(&key, record.value.as_deref()), Ok(()), "{topic} at offset {}", record.offset);
            kinds.push(format!("{topic} key {}", first_number(&key)));
        }
    }
    kinds
}

/// Returns the kind of a file, and the kinds of the records in it.
fn kinds_in(file: &Path) -> Vec<String> {
    let kind = file_kind(file);
    let bytes = fs::read(file).unwrap();
    let mut kinds = vec![format!("file {kind}")];
    match kind.as_str() {
        "snapshot" => {
            let image = payload(frames(&bytes)[1]);
            kinds.push(format!("metadata snapshot version {}", first_number(image)));
        }
        "*.raft" => {
            for record in frames(&bytes).into_iter().flat_map(metadata_records) {
                let name = Record::decode(&record).unwrap().name();
                kinds.push(format!("metadata record {name} version {}", first_number(&record[2..])));
            }
        }
        "*.log" => {
            for (topic, decode) in COORDINATOR_TOPICS {
                if folder_of(file).starts_with(topic) {
                    kinds.extend(coordinator_kinds(topic, decode, &bytes));
                }
            }
        }
        _ => {}
    }
    kinds
}

/// Returns the kinds that this build writes. It tries each number on the decoders, which say whether they know it.
fn kinds_of_build() -> SortedSet<String> {
    let mut kinds: SortedSet<String> = FILE_KINDS.iter().map(|kind| format!("file {kind}")).collect();
    for number in 0..=u16::MAX {
        let [high, low] = number.to_be_bytes();
        if !matches!(Image::decode(&[high, low]), Err(SnapshotError::UnknownVersion { .. })) {
            kinds.insert(format!("metadata snapshot version {number}"));
        }
        if let Err(RecordError::UnknownVersion { name, newest, .. }) = Record::decode(&[high, low, 0xff, 0xff]) {
            kinds.insert(format!("metadata record {name} version {newest}"));
        }
        for (topic, decode) in COORDINATOR_TOPICS {
            if !matches!(decode(&[high, low], None), Err(CoordinatorError::UnknownKey(_))) {
                kinds.insert(format!("{topic} key {number}"));
            }
        }
    }

    // Only Kafka has written offsets with this key.
    assert!(kinds.remove("__consumer_offsets key 0"));
    kinds
}

#[test]
fn data_has_every_kind_of_file_and_record() {
    let mut archived = SortedSet::new();
    for archive in archives() {
        let directory = unpack(&archive);
        for file in stored_files(directory.path()) {
            archived.extend(kinds_in(&file));
        }
    }

    let written = kinds_of_build();
    let missing: Vec<&String> = written.difference(&archived).collect();
    assert!(missing.is_empty(), "let tools/gregor/tests/data/create write these, and run it: {missing:#?}");
}
