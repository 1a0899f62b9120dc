//! Pure. No. 59: what a coordinator begins with is what was written of its groups, all of it and in the order in which it was
//! written, whatever cleaners have taken out of the log since (`CoordinatorLoaderImpl`, KAFKA-17306).
//!
//! A batch that no coordinator has written says nothing of groups, whoever has sent it. What excuses a coordinator, and why it must:
//! a write to its partition has failed. A part of it may be in the log although its writer reported nothing, and what it says is
//! unknown.

use super::Invariant;
use crate::{
    ledger::Ledger,
    observed::{AnyEvent, EventKinds, ObservedEvent},
};
use broker::event::ReplicaEvent;
use groups::shard::{GroupCoordinatorConfig, GroupShard, ReplayedState};
use protocol::ids::{BrokerId, Offset, ProducerId, TopicPartition};
use std::collections::BTreeSet;
use storage::event::LogEvent;

/// See the module.
#[derive(Default)]
pub struct CoordinatorIsItsLog {
    /// The partitions to which a write has failed.
    failed: BTreeSet<TopicPartition>,
}

impl Invariant for CoordinatorIsItsLog {
    fn name(&self) -> &'static str {
        "coordinator_is_its_log"
    }

    fn description(&self) -> &'static str {
        "59: a coordinator begins with what was written of its groups, compacted or not"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA | EventKinds::LOG
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        if let AnyEvent::Log(LogEvent::Failed { partition, .. }) = observed.event {
            self.failed.insert(*partition);
        }
        let AnyEvent::Replica(ReplicaEvent::CoordinatorLoaded { partition, end, recorded, .. }) = observed.event else {
            return Ok(());
        };
        let Some(expected) = self.replay(ledger, observed.broker, *partition, *end) else { return Ok(()) };
        match recorded.difference(&expected) {
            Some(difference) => Err(format!(
                "{} has read {partition} up to {end}, and {difference}, in what was written",
                observed.broker
            )),
            None => Ok(()),
        }
    }
}

impl CoordinatorIsItsLog {
    /// What a reading of this replica's log would come to had no cleaner been there. Nothing where it has a batch that may be of a
    /// coordinator and was not reported.
    fn replay(
        &self,
        ledger: &Ledger,
        broker: BrokerId,
        partition: TopicPartition,
        end: Offset,
    ) -> Option<ReplayedState> {
        let mut groups = GroupShard::new(GroupCoordinatorConfig::default());
        let log = ledger.replica(broker, partition).map(|replica| replica.log.between(Offset::ZERO, end));
        for batch in log.into_iter().flatten() {
            match ledger.groups.written(partition, batch.leader_epoch, batch.base_offset) {
                Some(records) => records.iter().for_each(|record| groups.load(record.clone())),
                None if batch.producer_id == ProducerId::NONE && self.failed.contains(&partition) => return None,
                None => {}
            }
        }
        Some(groups.replayed_state())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixture::{Fixture, commit, epoch, orders},
        *,
    };
    use groups::record::Record;
    use protocol::ids::LeaderEpoch;
    use std::sync::Arc;
    use storage::event::AppendOrigin;

    /// Two batches, of which broker 2 has copied some.
    fn replicated(batches: i64) -> Fixture<CoordinatorIsItsLog> {
        let fixture = Fixture::new(CoordinatorIsItsLog::default()).cluster();
        let fixture = fixture.groups(0, 1, vec![commit(5, "a")]).groups(1, 1, vec![epoch(3)]);
        (0..batches).fold(fixture, |fixture, at| fixture.append(2, at, 1, at as u32, AppendOrigin::Follower))
    }

    fn loads(fixture: Fixture<CoordinatorIsItsLog>, end: i64, records: Vec<Record>) -> Result<(), String> {
        let mut groups = GroupShard::new(GroupCoordinatorConfig::default());
        records.into_iter().for_each(|record| groups.load(record));
        let (partition, leader_epoch) = (orders(), LeaderEpoch(2));
        let recorded = Arc::new(groups.replayed_state());
        fixture
            .replica(2, ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, end: Offset(end), recorded })
            .verdict
    }

    #[test]
    fn check_fails_when_loaded_state_is_incomplete_or_different() {
        assert!(loads(replicated(2), 2, vec![epoch(3), commit(5, "a")]).is_ok());
        assert!(loads(replicated(1), 1, vec![commit(5, "a")]).is_ok());
        assert!(loads(replicated(2), 2, vec![commit(5, "a")]).is_err());
        assert!(loads(replicated(2), 2, vec![commit(5, "a"), epoch(4)]).is_err());
        assert!(loads(replicated(1), 1, vec![commit(5, "a"), epoch(3)]).is_err());
        assert!(loads(replicated(2), 2, vec![]).is_err());
    }

    #[test]
    fn check_compares_loaded_state_with_coordinators_own_log() {
        // The next leader wrote something else there, and another wrote over it again.
        let fixture = || replicated(1).groups(1, 2, vec![epoch(9)]);
        assert!(loads(fixture().append(2, 1, 2, 7, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(9)]).is_ok());
        assert!(loads(fixture().append(2, 1, 1, 1, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(3)]).is_ok());
        assert!(
            loads(fixture().append(2, 1, 2, 7, AppendOrigin::Follower), 2, vec![commit(5, "a"), epoch(3)]).is_err()
        );
        // A batch that no coordinator has written says nothing, and one whose write has failed may say anything.
        let unknown = || fixture().append(2, 1, 3, 7, AppendOrigin::Follower);
        assert!(loads(unknown(), 2, vec![commit(5, "a")]).is_ok());
        assert!(loads(unknown(), 2, vec![commit(5, "a"), epoch(3)]).is_err());
        let failed = unknown().log(1, LogEvent::Failed { partition: orders(), writing: Offset(2) });
        assert!(loads(failed, 2, vec![commit(5, "a"), epoch(3)]).is_ok());
    }
}
