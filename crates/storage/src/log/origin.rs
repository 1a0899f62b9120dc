//! The origin of a partial copy of a compacted log that started empty.
//!
//! The name of an empty marker file records it (`<leader epoch>_<broker>_<partition epoch>.origin`), so a rename changes
//! it atomically. The follower decides from it whether the copy may continue (`broker/src/partition/compaction.rs`).

use super::Log;
use crate::{error::LogError, recovery};
use protocol::ids::{BrokerId, LeaderEpoch, PartitionEpoch};

/// Where the records of a partial copy came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyOrigin {
    /// The leader epoch in which the copy began.
    pub leader_epoch: LeaderEpoch,
    /// The only broker that has led since, or `None` if there may have been another.
    pub leader: Option<BrokerId>,
    /// The partition epoch up to which that is known.
    pub partition_epoch: PartitionEpoch,
}

impl CopyOrigin {
    /// Parses the name of the marker file.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.strip_suffix(".origin")?.split('_');
        let mut next = || numbers.next()?.parse::<i32>().ok();
        Some(Self {
            leader_epoch: LeaderEpoch(next()?),
            leader: Some(BrokerId(next()?)).filter(|leader| leader.0 >= 0),
            partition_epoch: PartitionEpoch(next()?),
        })
    }

    fn name(&self) -> String {
        let leader = self.leader.map_or(-1, |leader| leader.0);
        format!("{}_{leader}_{}.origin", self.leader_epoch.0, self.partition_epoch.0)
    }
}

impl Log {
    /// Returns what [`Self::set_origin`] recorded.
    pub fn origin(&self) -> Option<CopyOrigin> {
        self.origin
    }

    /// Records the origin of a partial copy in a marker file, which the next flush makes durable.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn set_origin(&mut self, origin: Option<CopyOrigin>) -> Result<(), LogError> {
        if self.origin == origin {
            return Ok(());
        }
        self.check_online()?;
        let path = |origin: CopyOrigin| format!("{}/{}", self.directory, origin.name());
        let changed = match (self.origin, origin) {
            (Some(old), Some(new)) => {
                self.disk.rename(&path(old), &path(new)).map_err(|error| LogError::io("rename", path(old), error))
            }
            (Some(old), None) => recovery::set_marker(&self.disk, &self.directory, &old.name(), false),
            (None, Some(new)) => recovery::set_marker(&self.disk, &self.directory, &new.name(), true),
            (None, None) => Ok(()),
        };
        self.offline_on_error(changed)?;
        self.durability.dir_changed();
        self.origin = origin;
        Ok(())
    }
}
