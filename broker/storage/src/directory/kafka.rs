//! Recognizes a log directory of Apache Kafka, in KRaft or ZooKeeper mode.
//!
//! gregor reads Kafka's partition logs but not its cluster metadata, so it would take every partition in such a directory
//! for a stray, and delete it in the end. The partition directories are no evidence, because an operator may copy them
//! into a directory of gregor's.

use super::META_PROPERTIES;
use runtime::disk::Disk;

/// Files of a KRaft node that gregor never writes. A broker has a copy of the metadata log too.
const KRAFT_FILES: [&str; 3] =
    ["__cluster_metadata-0/quorum-state", "__cluster_metadata-0/partition.metadata", "bootstrap.checkpoint"];

/// Returns a file that Kafka wrote, if there is one. `meta_properties` is the text of the directory's `meta.properties`,
/// which is the only evidence in ZooKeeper mode, and may be in a directory without the metadata log.
pub(super) fn find_file(disk: &Disk, meta_properties: Option<&str>) -> Option<&'static str> {
    let mut lines = meta_properties.unwrap_or_default().lines();
    if lines.any(|line| line.starts_with("broker.id=") || is_java_date_comment(line)) {
        return Some(META_PROPERTIES);
    }
    KRAFT_FILES.into_iter().find(|path| disk.exists(path))
}

/// Whether this is the comment that Java's `Properties.store` adds in every locale: `#Sat Nov 21 09:05:57 UTC 2026`.
fn is_java_date_comment(line: &str) -> bool {
    let words: Vec<&str> = line.split(' ').collect();
    matches!(words[..], ["#Mon" | "#Tue" | "#Wed" | "#Thu" | "#Fri" | "#Sat" | "#Sun", _, _, time, _, _] if time.contains(':'))
}
