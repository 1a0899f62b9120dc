//! Pure. No. 87: after an unclean election a follower sets committed records aside that its leader lacks, before it truncates them
//! or leaves the assignment.
//! An operator may have chosen to go on without them, and may still want them back.

use super::Invariant;
use crate::{
    ledger::{Batch, Ledger},
    observed::{Fact, Kinds, Observed},
};
use broker::event::ReplicaEvent;
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use storage::event::LogEvent;

/// See the module.
#[derive(Default)]
pub struct TruncatedIsSetAside {
    /// The batches that were committed before unclean elections: base offset, leader epoch, CRC.
    committed: BTreeMap<TopicPartition, BTreeSet<(Offset, LeaderEpoch, u32)>>,
    /// From where on replicas have set their records aside, as their logs are now.
    set_aside: BTreeMap<(BrokerId, TopicPartition), Offset>,
}

fn identity(batch: &Batch) -> (Offset, LeaderEpoch, u32) {
    (batch.base_offset, batch.leader_epoch, batch.crc)
}

impl TruncatedIsSetAside {
    /// A replica truncates its log, or deletes it with `to` as nothing. What it deletes may be on whoever is in sync.
    fn removes(
        &self,
        ledger: &Ledger,
        (broker, of): (BrokerId, TopicPartition),
        to: Option<Offset>,
    ) -> Result<(), String> {
        let Some((state, leader)) = ledger.image.partition(of).and_then(|state| Some((state, state.leader?))) else {
            return Ok(());
        };
        if leader == broker {
            return Ok(());
        }
        let (Some(committed), Some(replica)) = (self.committed.get(&of), ledger.replica(broker, of)) else {
            return Ok(());
        };
        let deleted = ledger.deleted.get(&of).copied().unwrap_or(Offset::ZERO);
        let is_set_aside =
            |batch: &Batch| self.set_aside.get(&(broker, of)).is_some_and(|from| *from <= batch.base_offset);
        let is_rotten = |id: BrokerId, batch: &Batch| ledger.all_rot(id, of).any(|rot| rot == batch.base_offset);
        let in_sync = state.isr.iter().copied().filter(|replica| to.is_none() && *replica != broker);
        let others: BTreeSet<BrokerId> = in_sync.chain([leader]).collect();
        let held = |id: &BrokerId, batch: &Batch| ledger.replica(*id, of)?.log.at(batch.base_offset).copied();
        let counts = |id: &BrokerId, batch: &Batch| *id == leader || !is_rotten(*id, batch);
        let has = |batch: &Batch| others.iter().any(|id| held(id, batch).as_ref() == Some(batch) && counts(id, batch));
        let taken = replica.log.between(to.unwrap_or(Offset::ZERO).max(deleted), Offset(i64::MAX)).iter();
        let mut lost =
            taken.filter(|batch| committed.contains(&identity(batch)) && !has(batch) && !is_rotten(broker, batch));
        match lost.find(|batch| !is_set_aside(batch)) {
            Some(lost) => Err(format!(
                "{of}: broker {broker} removes committed offset {}, which leader {leader} lacks, and has not set it aside",
                lost.base_offset
            )),
            None => Ok(()),
        }
    }
}

impl Invariant for TruncatedIsSetAside {
    fn name(&self) -> &'static str {
        "truncated_is_set_aside"
    }

    fn claim(&self) -> &'static str {
        "87: committed records that a leader lacks are set aside before a follower truncates or deletes them"
    }

    fn judges(&self) -> Kinds {
        Kinds::REPLICA | Kinds::LOG
    }

    fn looks_before(&self) -> Kinds {
        Kinds::REPLICA | Kinds::LOG
    }

    fn before(&mut self, ledger: &Ledger, observed: &Observed<'_>) -> Result<(), String> {
        match observed.fact {
            Fact::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.removes(ledger, (observed.broker, *partition), Some(*to))
            }
            Fact::Log(LogEvent::Deleted { partition }) => self.removes(ledger, (observed.broker, *partition), None),
            // The ledger forgets with the election what the leader lacks.
            Fact::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                let state = ledger.image.partition(*partition).map(|state| state.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering)
                    && let Some(committed) = ledger.committed.get(partition)
                {
                    let before = committed.log.all().iter().map(identity);
                    self.committed.entry(*partition).or_default().extend(before);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check(&mut self, _ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        match observed.fact {
            Fact::Replica(ReplicaEvent::SetAside { partition, from }) => {
                self.set_aside.insert((observed.broker, *partition), *from);
            }
            Fact::Log(LogEvent::Appended { partition, .. } | LogEvent::Opened { partition, .. }) => {
                self.set_aside.remove(&(observed.broker, *partition));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, elected, in_sync, orders},
        *,
    };
    use storage::event::Origin;

    /// Brokers 1 and 3 have two committed records, and broker 2, which has one of them, is elected uncleanly.
    fn without_the_second() -> Story<TruncatedIsSetAside> {
        let fixture = Story::new(TruncatedIsSetAside::default()).cluster();
        let fixture = fixture.append(1, 0, 0, 7, Origin::Leader).append(1, 1, 0, 8, Origin::Leader);
        let fixture = fixture.append(3, 0, 0, 7, Origin::Follower).append(3, 1, 0, 8, Origin::Follower);
        let fixture = fixture.append(2, 0, 0, 7, Origin::Follower).high_watermark(1, 0, 2, &[1, 3], &[1, 3]);
        fixture.record(elected(2, Some(LeaderRecoveryState::Recovering))).lead(2, 1, 1)
    }

    #[test]
    fn truncation_of_committed_records_without_a_copy_is_found() {
        let set_aside = |from| ReplicaEvent::SetAside { partition: orders(), from: Offset(from) };
        assert!(without_the_second().truncate(3, 2, 1).verdict.is_err());
        assert!(without_the_second().replica(3, set_aside(1)).truncate(3, 2, 1).verdict.is_ok());
        assert!(without_the_second().replica(1, set_aside(1)).truncate(3, 2, 1).verdict.is_err(), "another's copy");
    }

    #[test]
    fn deletion_of_a_log_with_committed_records_that_the_leader_lacks_is_found() {
        let deleted = LogEvent::Deleted { partition: orders() };
        let set_aside = ReplicaEvent::SetAside { partition: orders(), from: Offset::ZERO };
        assert!(without_the_second().log(3, deleted.clone()).verdict.is_err());
        assert!(without_the_second().replica(3, set_aside).log(3, deleted.clone()).verdict.is_ok());
        // Broker 1 has them too, and is in sync.
        assert!(without_the_second().record(in_sync(&[1, 2])).log(3, deleted.clone()).verdict.is_ok());
        let corrupted = crate::event::WorldEvent::Rotted { broker: 1, partition: orders(), offset: Offset(1) };
        assert!(without_the_second().record(in_sync(&[1, 2])).world(corrupted).log(3, deleted).verdict.is_err());
    }

    #[test]
    fn truncation_of_what_the_leader_has_or_nobody_committed_needs_no_copy() {
        let fixture = without_the_second().append(2, 1, 0, 8, Origin::Leader);
        assert!(fixture.truncate(3, 2, 1).verdict.is_ok());
        let fixture = without_the_second().append(3, 2, 0, 9, Origin::Follower);
        assert!(fixture.truncate(3, 3, 2).verdict.is_ok());
    }
}
