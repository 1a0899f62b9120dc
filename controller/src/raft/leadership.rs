//! Who leads the quorum. Every response, metric and decision that depends on it takes it from here.
//!
//! A controller leads a term while Raft has elected it, it has applied an entry of that term and so all committed
//! metadata (Ongaro, "Consensus: Bridging Theory and Practice", section 6.4), and a majority has acknowledged it within
//! the quorum timeout (KIP-595, `LeaderState.timeUntilCheckQuorumExpires`).
//!
//! openraft keeps a leader without a majority in its role, although the others may have elected another one. Such a
//! controller names no leader, and leads again if the majority returns before that election.

use super::types::RaftTypes;
use openraft::{RaftMetrics, ServerState, metrics::RaftServerMetrics, vote::RaftLeaderId};
use protocol::ids::BrokerId;
use runtime::{
    mutant,
    sync::watch,
    time::{self, Instant},
};
use std::time::Duration;

/// This controller's view of the current term and leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term of this controller's latest vote.
    pub term: u64,
    /// The leader of that term, if known. A follower does not know whether the leader still has a majority.
    pub leader: Option<BrokerId>,
    /// Whether this controller leads. The metadata of any other one may be arbitrarily old.
    pub is_leader: bool,
}

/// What can change a [`Leadership`], besides a change of Raft's vote, role or members.
enum NextChange {
    /// Nothing: this controller follows, or is the only voter.
    None,
    /// The majority's last acknowledgement expires at this time.
    Expiry(Instant),
    /// A majority acknowledges this controller, or it applies the first entry of its term.
    Acknowledgement,
}

/// A subscription to leadership changes.
#[derive(Clone)]
pub struct LeadershipWatch {
    server: watch::Receiver<RaftServerMetrics<RaftTypes>>,
    /// These change with every acknowledgement, so only an elected controller that does not lead waits for them.
    metrics: watch::Receiver<RaftMetrics<RaftTypes>>,
    quorum_timeout: Duration,
    seen: Leadership,
}

impl LeadershipWatch {
    pub(super) fn new(
        server: watch::Receiver<RaftServerMetrics<RaftTypes>>,
        metrics: watch::Receiver<RaftMetrics<RaftTypes>>,
        quorum_timeout: Duration,
    ) -> Self {
        Self { server, metrics, quorum_timeout, seen: Leadership::default() }
    }

    /// Returns the current leadership and marks it as seen.
    pub fn current(&mut self) -> Leadership {
        self.seen = self.read().0;
        self.seen
    }

    /// Waits until the leadership differs from the one last seen. Returns `false` if Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        loop {
            let (current, next) = self.read();
            if std::mem::replace(&mut self.seen, current) != current {
                return true;
            }
            let majority_changed = async {
                match next {
                    NextChange::None => std::future::pending().await,
                    NextChange::Expiry(at) => time::sleep_until(at).await,
                    NextChange::Acknowledgement => return self.metrics.changed().await,
                }
                Ok(())
            };
            let changed = runtime::select! {
                changed = self.server.changed() => changed,
                changed = majority_changed => changed,
            };
            if changed.is_err() {
                return false;
            }
        }
    }

    /// Reads the clock each time, so that a process that was paused does not lead until its timers have fired.
    #[mutant("deposed-controller-holds-brokers", is_leader || *leader != server.id => true)]
    fn read(&mut self) -> (Leadership, NextChange) {
        let (acked_vote, acked_at, applied) = {
            let metrics = self.metrics.borrow_and_update();
            (metrics.vote, metrics.last_quorum_acked, metrics.last_applied)
        };
        let server = self.server.borrow_and_update();
        let acked_at = acked_at.filter(|_| acked_vote == server.vote);
        let expiry = acked_at.map(|at| at.into_inner() + self.quorum_timeout).filter(|at| time::now() < *at);
        let (is_leader, next) = if server.state != ServerState::Leader {
            (false, NextChange::None)
        } else if applied.is_none_or(|applied| applied.committed_leader_id().term != server.vote.leader_id.term()) {
            (false, NextChange::Acknowledgement)
        } else if server.membership_config.voter_ids().eq([server.id]) {
            (true, NextChange::None)
        } else {
            (expiry.is_some(), expiry.map_or(NextChange::Acknowledgement, NextChange::Expiry))
        };
        let leader = server.current_leader.filter(|leader| is_leader || *leader != server.id);
        (Leadership { term: server.vote.leader_id.term(), leader, is_leader }, next)
    }
}
