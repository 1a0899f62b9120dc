//! Pure. Leader election: which replica leads a partition (`PartitionChangeBuilder.electLeader`).
//!
//! Each change of a partition includes an election, which usually keeps the leader. An election is *clean* if the
//! leader is from the ISR or the ELR: the *eligible leader replicas* have left the ISR, but have all committed records
//! (KIP-966).
//!
//! - `controller/src/control/partitions.rs` starts the change, for example when a broker is fenced.
//! - `controller/src/control/partitions/elect_leaders.rs` starts one at an operator's request.
//! - `controller/src/control/partitions/recovery.rs` compares the replicas' logs if there is no clean candidate.
//! - `controller/src/control/partitions/last_known_leader.rs` replaces that comparison if it is disabled.

use super::ChangeBuilder;
use protocol::ids::BrokerId;

/// The type of a leader election, which determines the candidates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Elects only a replica that is known to have all committed records.
    Online,
    /// Elects any available replica if there is no clean candidate.
    Unclean,
    /// Elects this replica, which has the most complete log, if there is no clean candidate.
    Recovery(BrokerId),
    /// Like `Online`, but also moves the leadership to the preferred replica.
    Preferred,
}

/// The result of a leader election.
pub(super) enum ElectionResult {
    /// The leader has all committed records.
    Clean(BrokerId),
    /// The leader may be missing committed records: data loss is possible.
    Unclean(BrokerId),
    /// No replica can be elected.
    NoLeader,
}

impl ChangeBuilder<'_> {
    /// Chooses the leader for the target ISR and `elr`.
    pub(super) fn choose_leader(&self, elr: &[BrokerId]) -> ElectionResult {
        if let Some(leader) = self.choose_clean_leader(elr) {
            return ElectionResult::Clean(leader);
        }

        // A single replica has no other candidate to wait for, unless it has left the LastKnownELR: its log may then be a
        // placeholder, which only its report shows.
        if let ([], [], [only]) = (&*self.isr, elr, &*self.state.replicas)
            && self.replicas.contains(only)
            && (self.state.had_all_committed(*only) || !self.config.compares_logs)
            && (self.acceptable)(*only)
        {
            return ElectionResult::Unclean(*only);
        }

        let unclean = self.choose_without_logs(elr).or_else(|| self.choose_unclean_leader());
        unclean.map_or(ElectionResult::NoLeader, ElectionResult::Unclean)
    }

    /// Returns the first acceptable replica that has all committed records. The order is: the preferred replica if the
    /// election asks for it, the current leader, and then the assignment.
    fn choose_clean_leader(&self, elr: &[BrokerId]) -> Option<BrokerId> {
        let complete: &[BrokerId] = if self.isr.is_empty() { elr } else { &self.isr };
        let preferred = self.replicas.first().copied().filter(|_| self.election == Election::Preferred);
        let mut choices = preferred.into_iter().chain(self.state.leader).chain(self.replicas.iter().copied());
        choices.find(|replica| complete.contains(replica) && (self.acceptable)(*replica))
    }

    /// Returns a replica that may lack committed records, if the type of the election allows that.
    fn choose_unclean_leader(&self) -> Option<BrokerId> {
        let mut available = self.replicas.iter().copied().filter(|replica| (self.acceptable)(*replica));
        match self.election {
            // An adding replica may still be empty, so it is the last choice.
            Election::Unclean => available.min_by_key(|replica| self.adding_replicas.contains(replica)),
            Election::Recovery(most_complete) => available.find(|replica| *replica == most_complete),
            Election::Online | Election::Preferred => None,
        }
    }
}
