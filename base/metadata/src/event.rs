//! Events that a controller emits for the simulator's trace and invariant checks.
//!
//! They are in this crate so that the checker does not depend on the controller.

use crate::record::Record;
use collections::SortedMap;
use instrumentation::{Digest, Event};
use protocol::ids::{BrokerId, DirectoryId, MetadataOffset};
use std::sync::Arc;

/// A change in a controller's role, its applied metadata or its view of broker liveness.
#[derive(Clone, Debug)]
pub enum ControllerEvent {
    /// This controller writes the first entry of a new quorum's log.
    Founded,
    /// This controller became a voter, either at startup or after catching up.
    Voting,
    /// This controller applied an entry that lists the members of a dynamic quorum.
    VotersCommitted {
        /// The index of the entry in the Raft log.
        index: u64,
        /// The metadata directory of each voter.
        voters: SortedMap<BrokerId, DirectoryId>,
    },
    /// This controller became the active controller: it is the Raft leader and has applied all entries of earlier
    /// terms.
    Activated {
        /// The Raft term.
        term: u64,
    },
    /// This controller is no longer the active controller.
    Resigned {
        /// The Raft term in which it was active.
        term: u64,
        /// Whether it was asked to shut down.
        is_stopping: bool,
    },
    /// This controller no longer hears from the leader that it follows, and asks another voter for its pre-vote.
    LeaderTimedOut {
        /// The Raft term of that leader.
        term: u64,
    },
    /// This controller applied a committed record.
    Applied {
        /// The record's offset in the metadata log.
        offset: MetadataOffset,
        /// The metadata change, which the controller's image now includes.
        record: Arc<Record>,
    },
    /// The image was replaced from a snapshot, either received from the leader or loaded at startup.
    SnapshotInstalled {
        /// The offset after the snapshot's last record.
        next: MetadataOffset,
        /// The digest of the snapshot's image.
        digest: u64,
    },
    /// The active controller presumes a broker dead and is about to fence it.
    BrokerDead {
        /// The broker to fence.
        broker_id: BrokerId,
        /// True if probes showed that the broker is down (refused connections), false if its session expired.
        refused: bool,
    },
}

impl Event for ControllerEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Founded => "quorum-founded",
            Self::LeaderTimedOut { .. } => "leader-timed-out",
            Self::Voting => "controller-voting",
            Self::VotersCommitted { .. } => "voters-committed",
            Self::Activated { .. } => "controller-activated",
            Self::Resigned { .. } => "controller-resigned",
            Self::Applied { .. } => "record-applied",
            Self::SnapshotInstalled { .. } => "snapshot-installed",
            Self::BrokerDead { .. } => "broker-dead",
        }
    }

    fn digest(&self, into: &mut Digest) {
        match self {
            Self::Founded | Self::Voting => {}
            Self::VotersCommitted { index, voters } => {
                into.u64(*index);
                for id in voters.keys() {
                    into.i64(i64::from(id.0));
                }
            }
            Self::Activated { term } | Self::Resigned { term, .. } | Self::LeaderTimedOut { term } => into.u64(*term),
            Self::Applied { offset, record } => {
                into.i64(offset.0);
                into.bytes(&record.encode());
            }
            Self::SnapshotInstalled { next, digest } => {
                into.i64(next.0);
                into.u64(*digest);
            }
            Self::BrokerDead { broker_id, refused } => {
                into.i64(i64::from(broker_id.0));
                into.u64(u64::from(*refused));
            }
        }
    }
}
