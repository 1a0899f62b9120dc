//! Pure. The times in which a leader had records that it did not commit, and the follower for which it waited.
//!
//! No decision shows such a wait, unless it lasts long enough for the ISR to shrink. The high watermark also waits for
//! a follower outside the ISR that has recently caught up (`Partition.maybeIncrementLeaderHW`).

use super::replication_throttle;
use crate::{
    event::{
        ClusterEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::{collections::VecDeque, time::Duration};
use storage::event::{AppendOrigin, LogEvent};

/// A shorter wait is ordinary replication.
const STALL_MIN: Duration = Duration::from_millis(200);

/// A time in which the high watermark of a partition waited for one follower.
#[derive(Clone, Debug)]
pub struct CommitStall {
    /// Since when the leader had records beyond it.
    pub from: SimTime,
    /// When it advanced.
    pub to: SimTime,
    /// The leader.
    pub leader: BrokerId,
    /// The follower.
    pub follower: BrokerId,
    /// Whether the follower then had the records. Otherwise the leader went on without it.
    pub has_fetched: bool,
    /// The throttle that applies to the follower while it is out of sync, as `KEY=VALUE`.
    pub throttle: Option<String>,
}

/// What a leader has not committed yet.
#[derive(Debug, Default)]
struct Uncommitted {
    /// The time and the last offset of each batch.
    batches: VecDeque<(SimTime, Offset)>,
    advanced_at: SimTime,
    /// For each follower: its fetch offset, and when it last reached the end of the oldest of the batches.
    followers: SortedMap<BrokerId, (Offset, SimTime)>,
}

/// Finds the stalls in the events of a run.
#[derive(Debug, Default)]
pub struct CommitStalls {
    /// The stalls of each partition, in order of time.
    pub by_partition: SortedMap<TopicPartition, Vec<CommitStall>>,
    leaders: SortedMap<(BrokerId, TopicPartition), Uncommitted>,
}

impl CommitStalls {
    /// Records an event. The ledger must have applied it already.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let ObservedEvent { at, broker, .. } = *observed;
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { partition, last_offset, origin: AppendOrigin::Leader, .. }) => {
                self.leaders.entry((broker, *partition)).or_default().batches.push_back((at, *last_offset));
            }
            AnyEvent::Replica(ReplicaEvent::FollowerFetched { partition, follower, fetch_offset, .. }) => {
                let log = self.leaders.entry((broker, *partition)).or_default();
                let (offset, reached_at) = log.followers.entry(*follower).or_default();
                if log.batches.front().is_some_and(|(_, last)| (*offset..*fetch_offset).contains(last)) {
                    *reached_at = at;
                }
                *offset = *fetch_offset;
            }
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, leading: true, high_watermark, .. }) => {
                self.advance(at, (broker, *partition), *high_watermark, ledger);
            }
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, .. } | ReplicaEvent::Stopped { partition }) => {
                self.leaders.remove(&(broker, *partition));
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => self.leaders.retain(|(id, _), _| id.0 != *broker),
            _ => {}
        }
    }

    fn advance(&mut self, at: SimTime, (leader, tp): (BrokerId, TopicPartition), to: Offset, ledger: &Ledger) {
        let Some(log) = self.leaders.get_mut(&(leader, tp)) else { return };
        let Some((appended_at, last)) = log.batches.front().copied().filter(|(_, last)| *last < to) else { return };
        let from = appended_at.max(std::mem::replace(&mut log.advanced_at, at));
        log.batches.drain(..log.batches.partition_point(|(_, last)| *last < to));
        if at < from + STALL_MIN {
            return;
        }

        let last_to_fetch = log.followers.iter().find(|(_, (_, reached_at))| *reached_at == at);
        let nearest_behind = || log.followers.iter().filter(|(_, (offset, _))| *offset <= last).max_by_key(|it| it.1.0);
        if let Some((&follower, _)) = last_to_fetch.or_else(nearest_behind) {
            let throttle = replication_throttle(ledger, tp, leader, follower);
            let stall = CommitStall { from, to: at, leader, follower, has_fetched: last_to_fetch.is_some(), throttle };
            self.by_partition.entry(tp).or_default().push(stall);
        }
    }
}
