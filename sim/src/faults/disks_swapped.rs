//! Two brokers are stopped cleanly, and each is started with the other's data disks. Both must refuse them; then each gets its
//! own again.

use super::{Begun, Ended, Fault, Kind, Target};
use crate::{event::Impairs, world::World};

/// See above.
pub const KIND: Kind = Kind {
    name: "disks-swapped",
    about: "two brokers are stopped cleanly and started with each other's data disks, and then with their own",
    make: |target| Box::new(DisksSwapped { target, ticks: 0 }),
    strength: None,
    lasts_ms_max: 4_000,
};

/// For how long they try to start with the wrong disks: 50 ms each.
const TICKS: u32 = 20;

struct DisksSwapped {
    target: Target,
    /// How often the end was asked for since the disks were swapped; zero before.
    ticks: u32,
}

impl Fault for DisksSwapped {
    fn begin(&mut self, world: &mut World) -> Begun {
        let (node, other) = (self.target.node, world.other(self.target));
        self.target.other = Some(other);
        if node == other || ![node, other].iter().all(|id| world.log_directories(*id) > 0 && world.is_up(*id)) {
            return Begun::No("two brokers must run");
        }
        // Who ends itself for the wrong disks has ended uncleanly, as far as can be told from outside.
        if !world.may_crash(node, false) || !world.may_crash(other, false) {
            return Begun::No("it would exceed the fault budget");
        }
        world.stop(node);
        world.stop(other);
        Begun::Yes(format!("stop {node} and {other}, to swap their disks"))
    }

    fn end(&mut self, world: &mut World) -> Ended {
        let both = [self.target.node, world.other(self.target)];
        if self.ticks == 0 {
            if both.iter().any(|id| world.is_stopping(*id)) {
                return Ended::NotYet;
            }
            if both.iter().any(|id| world.is_up(*id) || world.has_unformatted_disk(*id)) {
                // Another fault has started one of them again already, or left it a disk that any broker would accept.
                for id in both {
                    if !world.is_up(id) {
                        world.crash(id, false);
                        world.start(id);
                    }
                }
                return Ended::Yes;
            }
        }
        self.ticks += 1;
        if self.ticks > 1 && self.ticks < TICKS {
            return Ended::NotYet;
        }
        for id in &both {
            world.crash(*id, false);
        }
        world.swap_disks(both[0], both[1]);
        both.iter().for_each(|id| world.start(*id));
        if self.ticks == 1 { Ended::NotYet } else { Ended::Yes }
    }

    fn impairs(&self, world: &World) -> Impairs {
        Impairs::Nodes(vec![self.target.node, world.other(self.target)])
    }
}
