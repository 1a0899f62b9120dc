//! The file `placeholder`, which marks an empty log that stands in for one that its broker cannot find.
//!
//! It has one line, such as `7 missing-directory`. Versions up to 0.3.0 write it empty and read only its name, so a file
//! without a valid line is a placeholder of an unknown leader epoch.

use crate::{error::LogError, markers::Marker};
use protocol::ids::LeaderEpoch;
use runtime::disk::{Disk, File};

/// What has become of the log that a placeholder stands in for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogAbsence {
    /// Its log directory is missing, and may return with all records.
    #[default]
    MissingDirectory,
    /// It is not in the log directory to which the metadata assigns it.
    RemovedLog,
    /// The same, but nothing shows that it has existed: the broker may have crashed before it created the log.
    UnknownLog,
}

/// Why and when a placeholder was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Placeholder {
    /// The leader epoch in which the partition had no leader, if the file has one.
    pub leader_epoch: Option<LeaderEpoch>,
    /// What has become of the log.
    pub absence: LogAbsence,
}

impl Placeholder {
    pub(crate) fn encode(self) -> String {
        let Some(leader_epoch) = self.leader_epoch else { return String::new() };
        match self.absence {
            LogAbsence::MissingDirectory => format!("{leader_epoch} missing-directory\n"),
            LogAbsence::RemovedLog => format!("{leader_epoch} removed-log\n"),
            LogAbsence::UnknownLog => format!("{leader_epoch} unknown-log\n"),
        }
    }

    fn decode(contents: &[u8]) -> Option<Self> {
        let (leader_epoch, absence) = str::from_utf8(contents).ok()?.split_once(' ')?;
        let absence = match absence {
            "missing-directory\n" => LogAbsence::MissingDirectory,
            "removed-log\n" => LogAbsence::RemovedLog,
            "unknown-log\n" => LogAbsence::UnknownLog,
            _ => return None,
        };
        Some(Self { leader_epoch: Some(LeaderEpoch(leader_epoch.parse().ok()?)), absence })
    }

    /// Reads the file in a partition's directory.
    pub(crate) fn read(disk: &Disk, directory: &str) -> Result<Self, LogError> {
        let path = Marker::Placeholder.path(directory);
        let contents = disk.read(&path).map_err(|error| LogError::io("read", path, error))?;
        Ok(Self::decode(&contents).unwrap_or_default())
    }

    /// Replaces the contents of the file, and returns the file for its sync.
    pub(crate) fn write(self, disk: &Disk, directory: &str) -> Result<File, LogError> {
        let file = Marker::Placeholder.create(disk, directory)?;
        let written = file.truncate(0).and_then(|()| file.append(self.encode().as_bytes()));
        written.map_err(|error| LogError::io("write", Marker::Placeholder.path(directory), error))?;
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later versions must understand these lines.
    #[test]
    fn placeholder_keeps_its_format() {
        for (line, absence) in [
            ("7 missing-directory\n", LogAbsence::MissingDirectory),
            ("7 removed-log\n", LogAbsence::RemovedLog),
            ("7 unknown-log\n", LogAbsence::UnknownLog),
        ] {
            let placeholder = Placeholder { leader_epoch: Some(LeaderEpoch(7)), absence };
            assert_eq!(placeholder.encode(), line);
            assert_eq!(Placeholder::decode(line.as_bytes()), Some(placeholder));
            for torn in 0..line.len() {
                assert_eq!(Placeholder::decode(&line.as_bytes()[..torn]), None);
            }
        }
    }
}
