//! The marker files in a partition directory. Their names say what they mark, so they need no checksum.

use crate::{error::LogError, journal::JournalTag, recovery::remove_if_present};
use protocol::{
    ids::{LeaderEpoch, Offset},
    internal::{CompactionState, Expiry},
};
use runtime::disk::{Disk, File, OpenMode};

/// A fact about a log that its segments do not show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marker {
    /// There may be offset gaps between batches. Recovery runs before the topic's configuration is known.
    Compacted,
    /// What compaction has removed. The name has the numbers, so a rename changes them atomically.
    Compaction(CompactionState),
    /// The journal of the log directory may have records that a segment lacks.
    Journal(JournalTag),
    /// The log stands in for one that the broker cannot find: see [`crate::placeholder`].
    Placeholder,
    /// The log was truncated to this offset, from which on the checkpointed recovery point does not apply.
    Truncated(Offset),
    /// The next start must recover and verify the whole log, even after a clean shutdown.
    Unrecovered,
}

impl Marker {
    /// Parses a file name.
    pub fn parse(name: &str) -> Option<Self> {
        if let Some(tag) = JournalTag::parse(name) {
            return Some(Self::Journal(tag));
        }
        if let Some(offset) = name.strip_suffix(".truncated") {
            return Some(Self::Truncated(Offset(offset.parse().ok()?)));
        }
        let Some(numbers) = name.strip_suffix(".compaction") else {
            let plain = [Self::Compacted, Self::Placeholder, Self::Truncated(Offset::ZERO), Self::Unrecovered];
            return plain.into_iter().find(|marker| marker.name() == name);
        };
        let numbers: Vec<&str> = numbers.split('-').collect();
        let [compacted, expired, id, leader_epoch, clean, source_id] = numbers[..] else { return None };
        Some(Self::Compaction(CompactionState {
            compacted_below: Offset(compacted.parse().ok()?),
            expiry: Expiry { below: Offset(expired.parse().ok()?), id: u64::from_str_radix(id, 16).ok()? },
            leader_epoch: leader_epoch.parse().ok().map(LeaderEpoch),
            clean_below: Offset(clean.parse().ok()?),
            source_id: u64::from_str_radix(source_id, 16).ok(),
        }))
    }

    fn name(self) -> String {
        match self {
            Self::Compacted => "compacted".to_owned(),
            Self::Compaction(CompactionState { compacted_below, expiry, leader_epoch, clean_below, source_id }) => {
                let Expiry { below, id } = expiry;
                let leader_epoch = leader_epoch.map(|epoch| epoch.to_string()).unwrap_or_default();
                let source_id = source_id.map(|id| format!("{id:x}")).unwrap_or_default();
                format!("{compacted_below}-{below}-{id:x}-{leader_epoch}-{clean_below}-{source_id}.compaction")
            }
            Self::Journal(tag) => tag.name(),
            Self::Placeholder => "placeholder".to_owned(),
            Self::Truncated(Offset::ZERO) => "truncated".to_owned(),
            Self::Truncated(offset) => format!("{offset}.truncated"),
            Self::Unrecovered => "unrecovered".to_owned(),
        }
    }

    /// Returns the path of the file in a partition's directory.
    pub fn path(self, directory: &str) -> String {
        format!("{directory}/{}", self.name())
    }

    /// Creates the file, unless it exists.
    pub fn create(self, disk: &Disk, directory: &str) -> Result<File, LogError> {
        let path = self.path(directory);
        disk.open(&path, OpenMode::Create).map_err(|error| LogError::io("create", path, error))
    }

    /// Creates the file in place of that of `old`, if that exists.
    pub fn replace(self, old: Self, disk: &Disk, directory: &str) -> Result<(), LogError> {
        let from = old.path(directory);
        match disk.rename(&from, &self.path(directory)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => self.create(disk, directory).map(drop),
            renamed => renamed.map_err(|error| LogError::io("rename", from, error)),
        }
    }

    /// Deletes the file, if it exists.
    pub fn remove(self, disk: &Disk, directory: &str) -> Result<(), LogError> {
        remove_if_present(disk, &self.path(directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are all that is stored, so later versions must understand them.
    #[test]
    fn markers_keep_their_names() {
        let state = CompactionState {
            compacted_below: Offset(40),
            expiry: Expiry { below: Offset(30), id: 0xab },
            leader_epoch: Some(LeaderEpoch(2)),
            clean_below: Offset(20),
            source_id: Some(0xcd),
        };
        for (name, marker) in [
            ("compacted", Marker::Compacted),
            ("40-30-ab-2-20-cd.compaction", Marker::Compaction(state)),
            ("0-0-0--0-.compaction", Marker::Compaction(CompactionState::default())),
            ("placeholder", Marker::Placeholder),
            ("truncated", Marker::Truncated(Offset::ZERO)),
            ("7.truncated", Marker::Truncated(Offset(7))),
            ("unrecovered", Marker::Unrecovered),
        ] {
            assert_eq!(Marker::parse(name), Some(marker));
            assert_eq!(marker.name(), name);
        }
    }
}
