//! An operator stops a node cleanly, does something to its disks, and starts it again.
//!
//! Within the fault budget only: what is lost with a disk counts as lost (KIP-966), however cleanly the node was stopped.

use super::{Begun, Ended, Fault, Kind, Target};
use crate::{event::Impairs, world::World};
use runtime::simulation::disk::Disk;

/// The data disks are replaced by empty ones.
pub const REPLACE_DISK: Kind = Kind {
    name: "stop-and-replace-disk",
    about: "the node is stopped cleanly, and starts again with empty data disks",
    make: |target| Box::new(Maintenance::new(target, World::replace_disks)),
    strength: None,
    lasts_ms_max: 6_000,
};

/// One log directory is taken out of the configuration.
pub const REMOVE_DIRECTORY: Kind = Kind {
    name: "stop-and-remove-directory",
    about: "the node is stopped cleanly, and starts again without one of its several log directories",
    make: |target| Box::new(Maintenance::new(target, World::remove_directory)),
    strength: None,
    lasts_ms_max: 6_000,
};

/// A backup is restored.
pub const RESTORE_DISK: Kind = Kind {
    name: "restore-disk",
    about: "the node goes on for a while, is stopped cleanly, and starts again with its data disks as they were before",
    make: |target| {
        Box::new(Maintenance { backup: Backup::Partitions, ..Maintenance::new(target, World::restore_disks) })
    },
    strength: None,
    lasts_ms_max: 10_000,
};

/// A controller's disk is replaced by an empty one.
pub const REPLACE_METADATA_DISK: Kind = Kind {
    name: "replace-metadata-disk",
    about: "a controller is stopped cleanly, and starts again with an empty metadata disk",
    make: |target| Box::new(Maintenance::new(target, |world, id| world.lose_metadata(id, None))),
    strength: None,
    lasts_ms_max: 6_000,
};

/// A controller's disk is restored from a backup.
pub const RESTORE_METADATA_DISK: Kind = Kind {
    name: "restore-metadata-disk",
    about: "a controller goes on for a while, is stopped cleanly, and starts again with its metadata as it was before",
    make: |target| Box::new(Maintenance { backup: Backup::Metadata(None), ..Maintenance::new(target, |_, _| Ok(())) }),
    strength: None,
    lasts_ms_max: 10_000,
};

/// A node gets the newest build.
pub const UPGRADE: Kind = Kind {
    name: "upgrade",
    about: "the node is stopped cleanly, and starts again without its gregor.metadata.version.max, as a newer build",
    make: |target| {
        Box::new(Maintenance::new(target, |world, id| {
            world.upgrade(id);
            Ok(())
        }))
    },
    strength: None,
    lasts_ms_max: 2_000,
};

/// How often a stop is waited for, where the node may be killed: 50 ms each time.
const PATIENCE: u32 = 100;

/// What is copied when the fault begins, and restored when it ends.
enum Backup {
    None,
    Partitions,
    Metadata(Option<Disk>),
}

struct Maintenance {
    node: i32,
    /// Done while the node is down.
    work: fn(&mut World, i32) -> Result<(), &'static str>,
    backup: Backup,
    is_stopped: bool,
    patience: u32,
}

impl Maintenance {
    fn new(target: Target, work: fn(&mut World, i32) -> Result<(), &'static str>) -> Self {
        Self { node: target.node, work, backup: Backup::None, is_stopped: false, patience: PATIENCE }
    }

    fn copy(&mut self, world: &mut World) -> Result<(), &'static str> {
        match &mut self.backup {
            Backup::None => {
                self.is_stopped = world.stop(self.node);
                if self.is_stopped { Ok(()) } else { Err("it was not running") }
            }
            Backup::Partitions => world.copy_disks(self.node),
            Backup::Metadata(copy) => {
                *copy = Some(world.copy_metadata(self.node)?);
                Ok(())
            }
        }
    }
}

impl Fault for Maintenance {
    fn begin(&mut self, world: &mut World) -> Begun {
        match (self.copy(world), self.is_stopped) {
            (Ok(()), true) => Begun::Yes(format!("stop {} for work on its disks", self.node)),
            (Ok(()), false) => Begun::Yes(format!("back up {}, to restore it later", self.node)),
            (Err(why), _) => Begun::No(why),
        }
    }

    fn end(&mut self, world: &mut World) -> Ended {
        if !self.is_stopped {
            self.is_stopped = true;
            return if world.stop(self.node) { Ended::NotYet } else { Ended::Yes };
        }
        if world.is_up(self.node) {
            return Ended::Yes; // another fault has started it again already
        }
        if world.is_stopping(self.node) {
            self.patience = self.patience.saturating_sub(1);
            if self.patience > 0 || !world.may_crash(self.node, false) {
                return Ended::NotYet;
            }
        }
        world.crash(self.node, false);
        // Where the fault budget forbids it, the node has only been restarted.
        let _ = match std::mem::replace(&mut self.backup, Backup::None) {
            Backup::Metadata(copy) => world.lose_metadata(self.node, copy),
            Backup::None | Backup::Partitions => (self.work)(world, self.node),
        };
        world.start(self.node);
        Ended::Yes
    }

    fn impairs(&self, _world: &World) -> Impairs {
        Impairs::Nodes(vec![self.node])
    }
}
