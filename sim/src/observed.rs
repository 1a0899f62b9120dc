//! Pure. One event with its circumstances, as invariants and the timeline see it.

use crate::event::{ClientEvent, ClusterEvent, MemberEvent};
use broker::event::ReplicaEvent;
use controller::event::ControllerEvent;
use protocol::ids::BrokerId;
use storage::event::LogEvent;

/// An event of one of the kinds that are judged.
#[derive(Clone, Copy, Debug)]
pub enum AnyEvent<'a> {
    /// A log said something.
    Log(&'a LogEvent),
    /// A broker said something.
    Replica(&'a ReplicaEvent),
    /// A controller said something.
    Controller(&'a ControllerEvent),
    /// A client asked or was told something.
    Client(&'a ClientEvent),
    /// A member of a group did something, or was told.
    Member(&'a MemberEvent),
    /// The world did something.
    Simulator(&'a ClusterEvent),
}

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct ObservedEvent<'a> {
    /// Virtual nanoseconds since the start of the run.
    pub at: u64,
    /// The event's number in the run.
    pub ordinal: u64,
    /// The node that emitted it, or the machine of the client; meaningless for the world.
    pub broker: BrokerId,
    /// What happened.
    pub event: AnyEvent<'a>,
}

/// Kinds of facts, a bit each: nearly all claims are about few of them, and most of what happens is of few.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventKinds(u8);

impl EventKinds {
    /// None.
    pub const NONE: Self = Self(0);
    /// What logs say.
    pub const LOG: Self = Self(1);
    /// What brokers say, but [`Self::FETCHES`].
    pub const REPLICA: Self = Self(1 << 1);
    /// That a follower has fetched: more than all else that brokers say.
    pub const FETCHES: Self = Self(1 << 2);
    /// What controllers say.
    pub const CONTROLLER: Self = Self(1 << 3);
    /// What clients ask and are told.
    pub const CLIENT: Self = Self(1 << 4);
    /// What members of groups do and are told.
    pub const MEMBER: Self = Self(1 << 5);
    /// What the world does.
    pub const SIMULATOR: Self = Self(1 << 6);
    /// How many there are.
    pub const COUNT: usize = 7;
    /// One after the other.
    pub const EACH: [Self; Self::COUNT] =
        [Self::LOG, Self::REPLICA, Self::FETCHES, Self::CONTROLLER, Self::CLIENT, Self::MEMBER, Self::SIMULATOR];
    /// All of them.
    pub const ALL: Self = Self(u8::MAX);

    /// Whether a fact of this kind is one of them.
    pub fn contains(self, kind: Self) -> bool {
        self.0 & kind.0 != 0
    }

    /// The place of one kind in [`Self::EACH`].
    pub fn index(self) -> usize {
        self.0.trailing_zeros() as usize
    }
}

impl std::ops::BitOr for EventKinds {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl AnyEvent<'_> {
    /// Of which kind it is.
    pub fn kind(&self) -> EventKinds {
        match self {
            Self::Log(_) => EventKinds::LOG,
            Self::Replica(ReplicaEvent::FollowerFetched { .. }) => EventKinds::FETCHES,
            Self::Replica(_) => EventKinds::REPLICA,
            Self::Controller(_) => EventKinds::CONTROLLER,
            Self::Client(_) => EventKinds::CLIENT,
            Self::Member(_) => EventKinds::MEMBER,
            Self::Simulator(_) => EventKinds::SIMULATOR,
        }
    }
}
