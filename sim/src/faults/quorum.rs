//! An operator stops all controllers, and starts them with other voters or from a backup.

use super::{Begun, Ended, Fault, Kind};
use crate::{
    event::Impairs,
    world::{QuorumBackup, World},
};

/// All nodes get another `controller.quorum.voters`.
pub const VOTERS_CHANGED: Kind = Kind {
    name: "voters-changed",
    about: "all nodes are stopped cleanly and started again with one controller less, or with it again",
    make: |target| Box::new(VotersChanged { node: target.node, patience: PATIENCE }),
    strength: None,
    lasts_ms_max: 4_000,
};

/// All controllers lose what was committed while the fault lasted.
pub const RESTORE: Kind = Kind {
    name: "restore-quorum",
    about: "all controllers go on for a while, are stopped, and start again from a backup; other brokers keep running",
    make: |_| Box::new(Restore { backup: None, patience: PATIENCE }),
    strength: None,
    lasts_ms_max: 12_000,
};

/// How often a stop is waited for, where the nodes may be killed: 50 ms each time.
const PATIENCE: u32 = 200;

/// Stops these nodes, and returns whether all are down. Another fault may start one meanwhile: it is stopped again.
fn bring_down(world: &mut World, nodes: &[i32], patience: &mut u32) -> bool {
    let asked = nodes.iter().filter(|id| world.stop(**id)).count();
    let stopping: Vec<i32> = nodes.iter().copied().filter(|id| world.is_stopping(*id)).collect();
    *patience = patience.saturating_sub(1);
    // One kill at a time: each uses up some of the fault budget.
    if let Some(id) = stopping.iter().find(|id| *patience == 0 && asked == 0 && world.may_crash(**id, false)) {
        world.crash(*id, false);
    }
    if stopping.is_empty() {
        for id in nodes {
            world.crash(*id, false);
        }
    }
    stopping.is_empty()
}

struct VotersChanged {
    node: i32,
    patience: u32,
}

impl Fault for VotersChanged {
    fn begin(&mut self, world: &mut World) -> Begun {
        if !world.may_change_voter(self.node) {
            return Begun::No("it is no controller or the only one, or a voter is catching up");
        }
        for id in world.nodes() {
            world.stop(id);
        }
        Begun::Yes(format!("stop all, to change whether {} votes", self.node))
    }

    fn end(&mut self, world: &mut World) -> Ended {
        let nodes = world.nodes();
        if !bring_down(world, &nodes, &mut self.patience) {
            return Ended::NotYet;
        }
        if world.may_change_voter(self.node) {
            world.change_voter(self.node);
        }
        nodes.into_iter().for_each(|id| world.start(id));
        Ended::Yes
    }

    fn impairs(&self, world: &World) -> Impairs {
        Impairs::Nodes(world.nodes())
    }
}

struct Restore {
    backup: Option<QuorumBackup>,
    patience: u32,
}

impl Fault for Restore {
    fn begin(&mut self, world: &mut World) -> Begun {
        self.backup = Some(world.back_up_quorum());
        Begun::Yes("back up all controllers, to restore them later".into())
    }

    fn end(&mut self, world: &mut World) -> Ended {
        let voters = world.voters();
        if !bring_down(world, &voters, &mut self.patience) {
            return Ended::NotYet;
        }
        world.restore_quorum(self.backup.take().expect("a fault ends once, after it began"));
        voters.into_iter().for_each(|id| world.start(id));
        Ended::Yes
    }

    fn impairs(&self, world: &World) -> Impairs {
        Impairs::Nodes(world.voters())
    }
}
