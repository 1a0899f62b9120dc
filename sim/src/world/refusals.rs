//! The simulated operator's response to a node that refuses to start because of what it finds on its disks.
//!
//! | Refusal | Response |
//! |---|---|
//! | A partition has two different logs | Moves the log away that the broker did not use last |
//! | The metadata log is corrupt | Moves it away, so that the controller copies it from the others |
//! | `meta.properties` is corrupt | Corrects the file |

use super::{SimCluster, file_kinds::FileKind};
use crate::event::{ClusterEvent, OperatorAction};
use broker::{BrokerError, LogDirLoadError};
use node::NodeError;
use runtime::{
    disk::Disk,
    observe,
    simulation::disk::{FileCorruption, SimDisk},
};

/// A file with a flipped bit.
pub(super) struct CorruptFile {
    pub disk: SimDisk,
    pub path: String,
    pub flip: FileCorruption,
    contents: Vec<u8>,
}

impl CorruptFile {
    /// Describes a bit that has just flipped.
    pub fn new(disk: &SimDisk, path: &str, (position, bit): (u64, u8)) -> Self {
        let flip = FileCorruption::FlipBit { position, bit };
        let contents = disk.written(path).unwrap_or_default();
        Self { disk: disk.clone(), path: path.to_owned(), flip, contents }
    }

    /// Returns whether the file still has the flipped bit.
    pub fn is_unchanged(&self) -> bool {
        self.disk.written(&self.path).is_some_and(|bytes| bytes.starts_with(&self.contents))
    }
}

impl SimCluster {
    /// Removes the cause for which a process has refused to start, and starts it again. Returns `false` if it has
    /// exited for another reason, or if its disks give it no cause.
    pub(super) fn remedy_refusal(&mut self, id: i32) -> bool {
        let mut logs = Vec::new();
        let mut files = Vec::new();
        match self.hosts[&id].exit_error.get() {
            None | Some(NodeError::BrokerFailed(_) | NodeError::ControllerFailed { .. }) => {}
            Some(NodeError::BrokerStart(BrokerError::Load(LogDirLoadError::DuplicateLog { .. }))) => {
                logs = self.second_logs(id);
            }
            Some(_) => {
                files.extend(self.disks.corrupt.remove(&id).into_iter().flatten().filter(CorruptFile::is_unchanged))
            }
        }
        if logs.is_empty() && files.is_empty() {
            return false;
        }
        observe::emit(|| ClusterEvent::Exited { broker: id, justified: true });
        self.crash(id, false);
        let operate = |verb, object| observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb, object }));
        for (disk, directory) in logs {
            operate("move", format!("the older {directory} of node {id} away"));
            // A move is atomic, whereas a power loss can leave half of a deleted log. If the disk fails now, or a power
            // loss undoes the move, the node refuses again.
            let stray = storage::directory::stray_name(&directory, storage::StrayKind::OnlyCopy);
            Disk::simulated(disk).rename(&directory, &stray).ok();
        }
        for CorruptFile { disk, path, flip, .. } in files {
            if FileKind::of(&path) == Some(FileKind::Quorum) {
                operate("move", format!("the metadata log of node {id} away"));
                self.replace_metadata_disk(id, None);
            } else {
                operate("correct", format!("{path} of node {id}"));
                disk.corrupt(&path, flip);
            }
        }
        self.start(id);
        true
    }
}
