//! Why a leader proposes an ISR, why a follower truncates its log, and why a replica stops serving.
//!
//! Each text is a clause about the broker, without the partition. It has the facts on which the decision was based.

use collections::SortedSet;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset},
    wording::{comma_list, seconds},
};
use std::{fmt, time::Duration};

/// The age from which the text of an ISR expansion says how old the follower's fetch is.
const OLD_FETCH: Duration = Duration::from_secs(1);

/// A member of the ISR that is not caught up with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaggingFollower {
    /// The follower's broker.
    pub broker_id: BrokerId,
    /// The offset of its last fetch, or `None` if it has not fetched in this leader epoch.
    pub log_end_offset: Option<Offset>,
    /// The time since it last had the leader's whole log, or since the leader epoch began with it in the ISR. `None`
    /// if it has joined the ISR without either.
    pub behind_for: Option<Duration>,
}

/// A follower that qualifies for the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoiningFollower {
    /// The follower's broker.
    pub broker_id: BrokerId,
    /// The broker epoch of its last fetch (KIP-903).
    pub broker_epoch: BrokerEpoch,
    /// The offset of that fetch.
    pub log_end_offset: Offset,
    /// The time since that fetch.
    pub fetch_age: Duration,
}

/// Why a leader proposes an ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrProposalReason {
    /// Followers lag, and are to leave the ISR.
    Lagging {
        /// The followers that are to leave.
        followers: Vec<LaggingFollower>,
        /// The leader's log end offset.
        leader_end: Offset,
        /// `replica.lag.time.max.ms`.
        lag_max: Duration,
    },
    /// Followers have all committed records, and are to join the ISR.
    CaughtUp {
        /// The followers that are to join.
        followers: Vec<JoiningFollower>,
        /// The leader's high watermark, which they must have reached.
        high_watermark: Offset,
        /// The start offset of the leader epoch, which they must have reached too (KAFKA-7128).
        epoch_start: Offset,
    },
    /// The ISR stays the same, and the only replica has recovered from an unclean election (KIP-704).
    Recovered,
    /// The ISR stays the same, and the target of a reassignment, which lies on one machine, has synced all committed
    /// records.
    TargetSynced,
}

impl IsrProposalReason {
    /// Returns the text of the decision to propose the ISR `proposed` for this reason.
    pub fn text(&self, proposed: &SortedSet<BrokerId>) -> String {
        let isr = listed(proposed);
        match self {
            Self::Lagging { followers, leader_end, lag_max } => {
                let followers: Vec<String> = followers.iter().map(ToString::to_string).collect();
                format!(
                    "proposes to shrink the ISR to {isr}: {}; the log ends at {leader_end}, and \
                     replica.lag.time.max.ms is {}",
                    followers.join(", and "),
                    seconds(*lag_max)
                )
            }
            Self::CaughtUp { followers, high_watermark, epoch_start } => {
                let followers: Vec<String> = followers.iter().map(ToString::to_string).collect();
                let mut text = format!(
                    "proposes to expand the ISR to {isr}: {}; the high watermark is {high_watermark}",
                    followers.join(", and ")
                );
                if epoch_start > high_watermark {
                    text += &format!(", and the leader epoch starts at {epoch_start}");
                }
                text
            }
            Self::Recovered => format!("proposes the ISR {isr} again: it has recovered from an unclean election"),
            Self::TargetSynced => {
                format!("proposes the ISR {isr} again: the target of the reassignment has synced all committed records")
            }
        }
    }
}

impl fmt::Display for LaggingFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} has not caught up", self.broker_id)?;
        if let Some(behind_for) = self.behind_for {
            write!(f, " for {}", seconds(behind_for))?;
        }
        match self.log_end_offset {
            Some(offset) => write!(f, " (at offset {offset})"),
            None => f.write_str(" (no fetch in this leader epoch)"),
        }
    }
}

impl fmt::Display for JoiningFollower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker_id, broker_epoch, log_end_offset, fetch_age } = *self;
        write!(f, "broker {broker_id} (broker epoch {}) has caught up to offset {log_end_offset}", broker_epoch.0)?;
        if fetch_age >= OLD_FETCH {
            write!(f, " in a fetch {} ago", seconds(fetch_age))?;
        }
        Ok(())
    }
}

/// Why the controller has not committed a proposed ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsrProposalFailure {
    /// No active controller has responded in time. The leader repeats the proposal.
    NoController,
    /// The active controller has responded with this error.
    Error(ErrorCode),
}

impl IsrProposalFailure {
    /// Returns the text of this failure of a proposal of the ISR `proposed`.
    pub fn text(self, proposed: &SortedSet<BrokerId>) -> String {
        let isr = listed(proposed);
        match self {
            Self::NoController => format!("cannot change the ISR to {isr}: no active controller has responded"),
            Self::Error(code) => format!("cannot change the ISR to {isr}: the controller responds with {code}"),
        }
    }
}

/// Why a follower truncates its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncationReason {
    /// The leader has responded with a diverging epoch (KIP-101, KIP-279).
    DivergingEpoch {
        /// The leader epoch of the follower's last record.
        last_epoch: Option<LeaderEpoch>,
        /// That epoch, or the latest one before it that the leader's log has.
        epoch: LeaderEpoch,
        /// Where `epoch` ends in the leader's log.
        leader_end: Offset,
        /// Where `epoch`, or the latest one before it, ends in the follower's log.
        local_end: Option<Offset>,
        /// The leader's log start offset. The logs cannot be compared below it.
        leader_start: Offset,
    },
    /// The follower's log ends outside the leader's (`OFFSET_OUT_OF_RANGE`).
    OutOfRange {
        /// The first offset that the follower can fetch.
        leader_start: Offset,
        /// The leader's log end offset.
        leader_end: Offset,
    },
    /// The leader epoch of the follower's last batch is corrupt: no leader can have written it there.
    CorruptEpoch,
    /// The follower's log is empty, and starts inside a batch of the leader's (KAFKA-5634).
    StartInsideBatch,
}

impl fmt::Display for TruncationReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::DivergingEpoch { last_epoch, epoch, leader_end, local_end, leader_start } => {
                if let Some(last_epoch) = last_epoch.filter(|last_epoch| *last_epoch > epoch) {
                    write!(f, "the leader's log lacks epoch {last_epoch}, and ")?;
                }
                write!(f, "epoch {epoch} ends at {leader_end} on the leader")?;
                if let Some(local_end) = local_end {
                    write!(f, " and at {local_end} here")?;
                }
                if leader_start > Offset::ZERO {
                    write!(f, "; the leader's log starts at {leader_start}")?;
                }
                Ok(())
            }
            Self::OutOfRange { leader_start, leader_end } => {
                write!(f, "its fetch offset is out of the leader's range, {leader_start} to {leader_end}")
            }
            Self::CorruptEpoch => f.write_str("the leader epoch of its last batch is corrupt"),
            Self::StartInsideBatch => f.write_str("its empty log starts inside a batch of the leader's"),
        }
    }
}

/// The state from which a follower truncates its log, and why it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TruncationCause {
    /// The leader from which it has fetched.
    pub leader: Option<BrokerId>,
    /// The log end offset before the truncation.
    pub log_end_offset: Offset,
    /// The high watermark before the truncation, or `None` if the log had no records.
    pub high_watermark: Option<Offset>,
    /// Whether the whole log is deleted, and starts again at the new log end offset.
    pub is_restart: bool,
    /// What the leader has responded.
    pub reason: TruncationReason,
}

impl TruncationCause {
    /// Returns whether a truncation to the offset `to` removes records that the follower knew to be committed.
    pub fn cuts_committed(&self, to: Offset) -> bool {
        self.high_watermark.is_some_and(|high_watermark| to < high_watermark)
    }

    /// Returns the text of the truncation after which the log ends at the offset `to`.
    pub fn text(&self, to: Offset) -> String {
        let from = self.log_end_offset;
        let mut text = if self.is_restart {
            format!("truncates its whole log, which ends at offset {from}, and restarts it at {to}")
        } else {
            format!("truncates its log from offset {from} to {to}")
        };
        if let Some(high_watermark) = self.high_watermark.filter(|_| self.cuts_committed(to)) {
            text += &format!(", below its high watermark {high_watermark},");
        }
        if let Some(leader) = self.leader {
            text += &format!(" to follow broker {leader}");
        }
        format!("{}: {}", text.trim_end_matches(','), self.reason)
    }
}

/// Why a replica does not serve, although the controller has not decided so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutOfServiceReason {
    /// Its log has failed with this error, which takes the log directory offline (KIP-112).
    LogFailed(String),
    /// Its log directory has failed.
    DirectoryFailed,
    /// It was elected in an earlier leader epoch than its log has, and asks the controller for a later one.
    EpochBehindLog {
        /// The leader epoch of the election.
        elected: LeaderEpoch,
        /// The latest leader epoch in the log.
        in_log: LeaderEpoch,
    },
}

impl fmt::Display for OutOfServiceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogFailed(error) => write!(f, "goes offline: its log has failed: {error}"),
            Self::DirectoryFailed => f.write_str("goes offline: its log directory has failed"),
            Self::EpochBehindLog { elected, in_log } => {
                write!(f, "does not lead in epoch {elected}, and asks for a later one: its log has epoch {in_log}")
            }
        }
    }
}

fn listed(brokers: &SortedSet<BrokerId>) -> String {
    comma_list(&Vec::from_iter(brokers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrink_names_follower_its_lag_and_the_limit() {
        let behind_for = Some(Duration::from_millis(32_500));
        let follower = LaggingFollower { broker_id: BrokerId(3), log_end_offset: Some(Offset(25)), behind_for };
        let lag_max = Duration::from_secs(30);
        let reason = IsrProposalReason::Lagging { followers: vec![follower], leader_end: Offset(90), lag_max };
        assert_eq!(
            reason.text(&SortedSet::from([BrokerId(1), BrokerId(2)])),
            "proposes to shrink the ISR to 1,2: broker 3 has not caught up for 32.5 s (at offset 25); the log ends at \
             90, and replica.lag.time.max.ms is 30.0 s"
        );
    }

    #[test]
    fn truncation_names_high_watermark_only_when_it_cuts_below() {
        let reason = TruncationReason::DivergingEpoch {
            last_epoch: Some(LeaderEpoch(0)),
            epoch: LeaderEpoch(0),
            leader_end: Offset(40),
            local_end: Some(Offset(50)),
            leader_start: Offset::ZERO,
        };
        let text = |high_watermark| {
            let high_watermark = Some(Offset(high_watermark));
            let leader = Some(BrokerId(2));
            TruncationCause { leader, log_end_offset: Offset(50), high_watermark, is_restart: false, reason }
                .text(Offset(40))
        };
        assert_eq!(
            text(40),
            "truncates its log from offset 50 to 40 to follow broker 2: epoch 0 ends at 40 on the leader and at 50 here"
        );
        assert!(text(45).contains("to 40, below its high watermark 45, to follow broker 2"), "{}", text(45));
    }
}
