//! Pure. No. 78: no replica gives up a committed record that its leader lacks, whatever was lost elsewhere, and no recovery gives
//! up a sound record that no other replica has. It holds beyond the fault budget too: a record that was lost on some replicas is
//! not to be deleted on the others (KIP-966, "Unclean recovery").
//!
//! Excused is what users asked for: retention, deletion, compaction, and an unclean election on demand, which gives up what the
//! elected replica lacks.

use super::Invariant;
use crate::{
    event::{DiskChange, WorldEvent},
    ledger::{Batch, Ledger},
    observed::{Fact, Kinds, Observed},
    operations::Operation,
};
use broker::event::ReplicaEvent;
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use storage::event::LogEvent;

/// By what a replica lost records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// Its disk was replaced.
    Disk,
    /// One of its log directories was lost.
    Directory,
    /// Its disk was restored from a backup.
    Restore,
    /// It lost power with records that were not on the device.
    Power,
    /// Something rotted on its disk: a recovery ends its log there.
    Damage,
}

/// See the module.
#[derive(Default)]
pub struct CommittedCopiesSurvive {
    /// Whom each replica follows.
    follows: BTreeMap<(BrokerId, TopicPartition), BrokerId>,
    losses: BTreeMap<(BrokerId, TopicPartition), Loss>,
    /// Partitions for which an operator asked for an unclean election.
    given_up: BTreeSet<TopicPartition>,
    /// Where the log of the last leader ended that was elected uncleanly: offsets from there on are written anew, though others
    /// have deleted up to further on.
    written_anew: BTreeMap<TopicPartition, Offset>,
    /// From where on replicas have set their logs aside.
    set_aside: BTreeMap<(BrokerId, TopicPartition), Offset>,
    /// Replicas whose disk answers nothing but errors.
    failed: BTreeSet<(BrokerId, TopicPartition)>,
    /// Replicas that an unclean election did not wait for, because their disk had failed or an operator had unregistered their
    /// broker, and that have not been in sync since.
    passed_over: BTreeSet<(BrokerId, TopicPartition)>,
}

/// Whether a replica has a batch as it was committed.
fn has(ledger: &Ledger, broker: BrokerId, of: TopicPartition, batch: &Batch) -> bool {
    let held = ledger.replica(broker, of).and_then(|replica| replica.log.at(batch.base_offset));
    let is_rotten = ledger.all_rot(broker, of).any(|rot| rot == batch.base_offset);
    held.is_some_and(|held| held.crc == batch.crc && held.leader_epoch == batch.leader_epoch) && !is_rotten
}

/// Whether a replica has recovered a batch with its records intact and another leader epoch, which is not under the CRC. A follower
/// that truncates there copies the same records again.
fn has_under_corrupt_epoch(ledger: &Ledger, broker: BrokerId, tp: TopicPartition, batch: &Batch) -> bool {
    let held = ledger.replica(broker, tp).and_then(|replica| replica.log.at(batch.base_offset));
    held.is_some_and(|held| held.crc == batch.crc && held.leader_epoch != batch.leader_epoch)
        && ledger.all_rot(broker, tp).any(|rot| rot == batch.base_offset)
}

/// Of what a replica is about to give up from an offset on, the first batch that was committed and that nobody asked to delete.
fn first_committed(
    ledger: &Ledger,
    (broker, of): (BrokerId, TopicPartition),
    deleted: Offset,
    from: Offset,
) -> impl Iterator<Item = Batch> {
    let kept = ledger.committed.get(&of).map(|committed| committed.log.between(from.max(deleted), Offset(i64::MAX)));
    let is_cleaned = move |batch: &&Batch| ledger.cleaned(of).is_some_and(|cleaned| cleaned.is_gone(batch.base_offset));
    let kept = kept.into_iter().flatten().filter(move |batch| !is_cleaned(batch) && has(ledger, broker, of, batch));
    kept.copied()
}

impl CommittedCopiesSurvive {
    /// Up to where the records that there are now were deleted.
    fn deleted(&self, ledger: &Ledger, of: TopicPartition) -> Offset {
        let deleted = ledger.deleted.get(&of).copied().unwrap_or(Offset::ZERO);
        self.written_anew.get(&of).map_or(deleted, |anew| deleted.min(*anew))
    }

    /// A replica gives up what it has from an offset on, since its leader does not have it.
    fn follower_gives_up(
        &self,
        ledger: &Ledger,
        (broker, of): (BrokerId, TopicPartition),
        from: Offset,
    ) -> Result<(), String> {
        let leads_now = ledger.image.partition(of).and_then(|state| state.leader);
        let Some(leader) = self.follows.get(&(broker, of)).copied().filter(|_| !self.given_up.contains(&of)) else {
            return Ok(());
        };
        // A replica that follows a leader of the past gives up what the present one has.
        let is_lacking = |batch: &Batch| {
            !leads_now
                .into_iter()
                .chain([leader])
                .any(|id| has(ledger, id, of, batch) || has_under_corrupt_epoch(ledger, id, of, batch))
        };
        let deleted = self.deleted(ledger, of);
        let lost = first_committed(ledger, (broker, of), deleted, from).find(is_lacking);
        let Some(lost) = lost else { return Ok(()) };
        // What follows a gap cannot be joined to the leader's log: it is set aside.
        let is_set_aside = self.set_aside.get(&(broker, of)).is_some_and(|from| *from <= lost.base_offset);
        let has_gap = ledger.replica(broker, of).is_some_and(|replica| !replica.missing.is_empty());
        if is_set_aside && (has_gap || self.passed_over.contains(&(broker, of))) {
            return Ok(());
        }
        let cause = match self.losses.get(&(leader, of)) {
            Some(Loss::Disk) => ", whose disk was replaced,",
            Some(Loss::Directory) => ", which lost a log directory,",
            Some(Loss::Restore) => ", whose disk was restored from a backup,",
            Some(Loss::Power) => ", which lost power,",
            Some(Loss::Damage) => ", where something rotted,",
            None => "",
        };
        Err(format!(
            "{of}: broker {broker} deletes its copy of committed offset {}, which leader {leader}{cause} does not have",
            lost.base_offset
        ))
    }

    /// A recovery ends a log before records that were on the device.
    fn recovery_gives_up(
        &self,
        ledger: &Ledger,
        (broker, of): (BrokerId, TopicPartition),
        end: Offset,
    ) -> Result<(), String> {
        let Some(replica) = ledger.replica(broker, of) else { return Ok(()) };
        let is_single = |batch: &Batch| {
            batch.end() <= replica.synced && !ledger.nodes.keys().any(|id| *id != broker && has(ledger, *id, of, batch))
        };
        match first_committed(ledger, (broker, of), self.deleted(ledger, of), end).find(is_single) {
            Some(lost) => Err(format!(
                "{of}: broker {broker} recovers its log up to {end} and gives up committed offset {}, which is sound there and \
                 which no other replica has",
                lost.base_offset
            )),
            None => Ok(()),
        }
    }

    /// A broker deletes its whole replica: a damaged one, one that no topic wants, or one that could not be opened.
    fn deletion_gives_up(&self, ledger: &Ledger, (broker, of): (BrokerId, TopicPartition)) -> Result<(), String> {
        let state = ledger.image.partition(of).filter(|state| state.replicas.contains(&broker));
        // What is sound in a damaged log can be had again from where that was set aside.
        let is_kept = self.set_aside.get(&(broker, of)) == Some(&Offset::ZERO) && ledger.has_rotted(broker, of);
        if state.is_none() || self.given_up.contains(&of) || is_kept {
            return Ok(());
        }
        let is_single = |batch: &Batch| !ledger.nodes.keys().any(|id| *id != broker && has(ledger, *id, of, batch));
        match first_committed(ledger, (broker, of), self.deleted(ledger, of), Offset::ZERO).find(is_single) {
            Some(lost) => Err(format!(
                "{of}: broker {broker} deletes its log with committed offset {}, which no other replica has",
                lost.base_offset
            )),
            None => Ok(()),
        }
    }

    /// Once all are in sync, none has what the others lack.
    fn in_sync(&mut self, ledger: &Ledger, of: TopicPartition, isr: &BTreeSet<BrokerId>) {
        self.passed_over.retain(|(broker, passed_over)| *passed_over != of || !isr.contains(broker));
        if ledger.image.partition(of).is_some_and(|state| state.replicas.iter().all(|id| isr.contains(id))) {
            self.given_up.remove(&of);
            self.losses.retain(|(_, lossy), _| *lossy != of);
        }
    }

    fn crashed(&mut self, ledger: &Ledger, broker: BrokerId, loss: Loss) {
        let replicas = ledger.nodes.get(&broker).into_iter().flat_map(|node| &node.replicas);
        let lossy = replicas.filter(|(_, replica)| loss != Loss::Power || replica.log_end_offset > replica.synced);
        self.losses.extend(lossy.map(|(of, _)| ((broker, *of), loss)));
    }
}

impl Invariant for CommittedCopiesSurvive {
    fn name(&self) -> &'static str {
        "committed_copies_survive"
    }

    fn claim(&self) -> &'static str {
        "78: no surviving copy of a committed record is destroyed"
    }

    fn judges(&self) -> Kinds {
        Kinds::LOG | Kinds::REPLICA | Kinds::WORLD
    }

    fn looks_before(&self) -> Kinds {
        Kinds::LOG | Kinds::WORLD
    }

    fn before(&mut self, ledger: &Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let broker = observed.broker;
        match observed.fact {
            Fact::Log(LogEvent::Truncated { partition, to, .. }) => {
                self.follower_gives_up(ledger, (broker, *partition), *to)
            }
            Fact::Log(LogEvent::Restarted { partition, .. }) => {
                self.follower_gives_up(ledger, (broker, *partition), Offset::ZERO)
            }
            Fact::Log(LogEvent::Deleted { partition }) => self.deletion_gives_up(ledger, (broker, *partition)),
            Fact::Log(LogEvent::Opened { partition, log_end_offset, .. }) => {
                self.recovery_gives_up(ledger, (broker, *partition), *log_end_offset)
            }
            Fact::World(WorldEvent::Crashed { broker, power: true }) => {
                self.crashed(ledger, BrokerId(*broker), Loss::Power);
                Ok(())
            }
            Fact::World(WorldEvent::Rotted { broker, partition, .. }) => {
                self.losses.insert((BrokerId(*broker), *partition), Loss::Damage);
                Ok(())
            }
            Fact::World(WorldEvent::DiskReplaced { broker }) => {
                self.crashed(ledger, BrokerId(*broker), Loss::Disk);
                Ok(())
            }
            Fact::World(WorldEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored }) => {
                self.crashed(ledger, BrokerId(*broker), Loss::Restore);
                Ok(())
            }
            Fact::World(WorldEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(lost) }) => {
                self.losses.extend(lost.iter().map(|of| ((BrokerId(*broker), *of), Loss::Directory)));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        match observed.fact {
            Fact::Replica(ReplicaEvent::BecameFollower { partition, leader: Some(leader), .. }) => {
                self.follows.insert((observed.broker, *partition), *leader);
            }
            Fact::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                self.follows.remove(&(observed.broker, *partition));
                let state = ledger.image.partition(*partition).map(|state| state.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering) {
                    self.written_anew.insert(*partition, *leader_epoch_start_offset);
                    self.passed_over.extend(self.failed.iter().filter(|(_, failed)| failed == partition));
                    let unregistered = ledger.nodes.keys().filter(|id| ledger.image.broker(**id).is_none());
                    self.passed_over.extend(unregistered.map(|id| (*id, *partition)));
                }
                // What it deleted while it followed is deleted too.
                if let (Some(anew), Some(replica)) =
                    (self.written_anew.get_mut(partition), ledger.replica(observed.broker, *partition))
                {
                    *anew = (*anew).max(replica.log_start_offset);
                }
            }
            Fact::Replica(ReplicaEvent::SetAside { partition, from }) => {
                self.set_aside.insert((observed.broker, *partition), *from);
            }
            Fact::Log(LogEvent::Failed { partition, .. }) => {
                self.failed.insert((observed.broker, *partition));
            }
            Fact::Log(LogEvent::Opened { partition, .. }) => {
                self.set_aside.remove(&(observed.broker, *partition));
                self.failed.remove(&(observed.broker, *partition));
            }
            Fact::Replica(ReplicaEvent::Stopped { partition }) => {
                self.follows.remove(&(observed.broker, *partition));
            }
            // What its leader deletes is deleted, wherever the others begin.
            Fact::Log(LogEvent::StartAdvanced { partition, to, .. }) => {
                let leads =
                    ledger.replica(observed.broker, *partition).is_some_and(|replica| replica.leading.is_some());
                if let Some(anew) = self.written_anew.get_mut(partition).filter(|_| leads) {
                    *anew = (*anew).max(*to);
                }
            }
            Fact::Replica(ReplicaEvent::IsrCommitted { partition, isr, .. }) => {
                self.in_sync(ledger, *partition, isr);
            }
            Fact::World(WorldEvent::Operated { what }) => {
                if let Ok(Operation::ElectUncleanly(name)) = Operation::parse(what) {
                    self.given_up.extend(ledger.named(&name));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, elected, orders},
        *,
    };
    use protocol::ids::LeaderEpoch;
    use storage::event::Origin;

    /// Brokers 1 and 3 have two committed records, and broker 2 has none.
    fn fixture() -> Story<CommittedCopiesSurvive> {
        let fixture = Story::new(CommittedCopiesSurvive::default()).cluster();
        let fixture = fixture.append(1, 0, 0, 7, Origin::Leader).append(1, 1, 0, 8, Origin::Leader);
        let fixture = fixture.append(3, 0, 0, 7, Origin::Follower).append(3, 1, 0, 8, Origin::Follower);
        fixture.high_watermark(1, 0, 2, &[1, 3], &[1, 3])
    }

    fn follows(fixture: Story<CommittedCopiesSurvive>, broker: i32, leader: i32) -> Story<CommittedCopiesSurvive> {
        let event = ReplicaEvent::BecameFollower {
            partition: orders(),
            leader_epoch: LeaderEpoch(1),
            leader: Some(BrokerId(leader)),
            log_end_offset: Offset(2),
            high_watermark: Offset(2),
        };
        fixture.replica(broker, event)
    }

    #[test]
    fn follower_that_truncates_what_its_leader_lacks_is_found() {
        let truncates = |fixture| follows(fixture, 3, 2).truncate(3, 2, 1).verdict;
        let lacking = || fixture().append(2, 0, 0, 7, Origin::Follower);
        assert!(truncates(lacking().record(elected(2, None))).is_err());
        assert!(truncates(lacking()).is_ok(), "broker 1 leads by now, and has it");
        let complete = lacking().append(2, 1, 0, 8, Origin::Follower).record(elected(2, None));
        assert!(truncates(complete).is_ok());
        let corrupt = |leader_epoch| {
            let rotted = WorldEvent::Rotted { broker: 2, partition: orders(), offset: Offset(1) };
            lacking().append(2, 1, leader_epoch, 8, Origin::Follower).world(rotted).record(elected(2, None))
        };
        assert!(truncates(corrupt(1)).is_ok(), "only its leader epoch changed");
        assert!(truncates(corrupt(0)).is_err());
    }

    #[test]
    fn recovery_that_ends_before_sound_records_of_a_single_copy_is_found() {
        let opens = |end| {
            let synced = LogEvent::Synced { partition: orders(), up_to: Offset(2) };
            let (partition, log_start_offset, log_end_offset) = (orders(), Offset(0), Offset(end));
            let opened = LogEvent::Opened { partition, log_start_offset, log_end_offset, cut_bytes: 0 };
            let lost = WorldEvent::DiskReplaced { broker: 3 };
            fixture().log(1, synced).world(lost).log(1, opened).verdict
        };
        assert!(opens(2).is_ok());
        assert!(opens(1).is_err());
    }

    #[test]
    fn what_an_operator_gives_up_is_excused() {
        let asked = WorldEvent::Operated { what: "elect orders-0 uncleanly".into() };
        let fixture = fixture().world(asked).record(elected(2, None));
        assert!(follows(fixture, 3, 2).truncate(3, 2, 0).verdict.is_ok());
    }

    #[test]
    fn loss_by_whatever_cause_is_found_when_another_copy_is_destroyed_for_it() {
        let causes = [
            WorldEvent::Rotted { broker: 2, partition: orders(), offset: Offset(0) },
            WorldEvent::Crashed { broker: 2, power: true },
            WorldEvent::DiskReplaced { broker: 2 },
        ];
        for event in causes {
            let fixture = fixture().append(2, 0, 0, 7, Origin::Follower).append(2, 1, 0, 8, Origin::Follower);
            let fixture = fixture.world(event).truncate(2, 2, 0).record(elected(2, None));
            assert!(follows(fixture, 3, 2).truncate(3, 2, 0).verdict.is_err());
        }
    }

    #[test]
    fn damaged_log_is_set_aside_and_not_deleted() {
        let deleted = |rots: bool, set_aside: bool| {
            let mut fixture = fixture().log(3, LogEvent::Deleted { partition: orders() });
            if rots {
                fixture = fixture.world(WorldEvent::Rotted { broker: 1, partition: orders(), offset: Offset(0) });
            }
            if set_aside {
                fixture = fixture.replica(1, ReplicaEvent::SetAside { partition: orders(), from: Offset::ZERO });
            }
            fixture.log(1, LogEvent::Deleted { partition: orders() }).verdict
        };
        assert!(deleted(true, true).is_ok());
        assert!(deleted(true, false).is_err());
        assert!(deleted(false, true).is_err());
    }

    #[test]
    fn what_a_failed_disk_had_more_than_who_was_elected_is_set_aside() {
        let truncates = |is_away: bool, is_set_aside: bool, isr: &[i32]| {
            let mut fixture = fixture().append(2, 0, 0, 7, Origin::Follower);
            if is_away {
                fixture = fixture.log(3, LogEvent::Failed { partition: orders(), writing: Offset(2) });
            }
            let recovering = Some(LeaderRecoveryState::Recovering);
            let fixture = fixture.record(elected(2, recovering)).lead(2, 1, 1);
            let committed = ReplicaEvent::IsrCommitted {
                partition: orders(),
                leader_epoch: protocol::ids::LeaderEpoch(1),
                partition_epoch: protocol::ids::PartitionEpoch(2),
                isr: isr.iter().copied().map(BrokerId).collect(),
            };
            let mut fixture = follows(fixture, 3, 2).replica(2, committed);
            if is_set_aside {
                fixture = fixture.replica(3, ReplicaEvent::SetAside { partition: orders(), from: Offset(1) });
            }
            fixture.truncate(3, 2, 1).verdict
        };
        assert!(truncates(true, true, &[2]).is_ok());
        assert!(truncates(true, false, &[2]).is_err());
        assert!(truncates(false, true, &[2]).is_err());
        assert!(truncates(true, true, &[2, 3]).is_err(), "it has been in sync since");
    }

    #[test]
    fn broker_that_was_unregistered_during_an_election_sets_its_longer_log_aside() {
        let returns = || {
            let fixture = fixture().append(2, 0, 0, 7, Origin::Follower);
            let broker_epoch = fixture.ledger.image.broker(BrokerId(3)).expect("it is registered").epoch;
            let fixture =
                fixture.record(metadata::record::Record::UnregisterBroker { broker_id: BrokerId(3), broker_epoch });
            follows(fixture.record(elected(2, Some(LeaderRecoveryState::Recovering))).lead(2, 1, 1), 3, 2)
        };
        let set_aside = ReplicaEvent::SetAside { partition: orders(), from: Offset(1) };
        assert!(returns().replica(3, set_aside).truncate(3, 2, 1).verdict.is_ok());
        assert!(returns().truncate(3, 2, 1).verdict.is_err());
    }

    #[test]
    fn deletion_of_the_only_copy_is_found() {
        let deleted = LogEvent::Deleted { partition: orders() };
        let one_is_left = fixture().log(3, deleted.clone());
        assert!(one_is_left.verdict.is_ok());
        assert!(one_is_left.log(1, deleted).verdict.is_err());
    }
}
