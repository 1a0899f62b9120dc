//! Pure. The changes of partitions that no request names (`ReplicationControlManager`).
//!
//! | What has happened | What the controller does |
//! |---|---|
//! | A broker is fenced, shuts down, or returns from a clean shutdown | Removes it from each ISR |
//! | A broker returns from a crash, or is unregistered | Removes it from each ISR and ELR |
//! | A log directory fails | Removes its replicas from the ISR, and after a restart from the ELR |
//! | A replica is lost | Removes it from the ISR and the ELR, in a new leader epoch |
//! | A replica is created again in another directory | Removes it from the ELR and the last known ELR |
//! | A candidate becomes available for a partition without a leader | Elects it |
//! | `min.insync.replicas` falls to the size of the ISR | Clears the ELR and the last known ELR |
//! | `auto.leader.rebalance.enable` is set | May elect the preferred replica |
//! | A leader reports a damaged log | May elect the next candidate in the assignment |
//! | The replicas that `unclean.recovery.strategy` waits for have reported | May elect any available replica |
//! | The quorum was restored from a backup | May clear the leader, the ISR and the ELR |
//!
//! The metadata must be valid after each record. So the partitions change just before the record that takes a broker out
//! of service or sets a config, and in the same batch.

use super::transition::{Election, PartitionView, describe, difference, is_same};
use crate::{
    invariants::{Ledger, Verdict},
    ledger::ServedRequest,
};
use collections::{SortedMap, SortedSet};
use metadata::{
    config::{RecoveryStrategy, broker_keys},
    image::{Image, PartitionImage},
    record::Record,
};
use protocol::{
    ids::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, LeaderEpoch, PartitionIndex, TopicPartition},
    internal::{CleanShutdownProof, ReplicaLogInfoRequest},
    messages::BrokerRegistrationRequest,
};

/// What brokers have reported to the controllers about their logs.
#[derive(Default)]
pub(super) struct BrokerReports {
    /// The proof of a clean shutdown in each process's latest registration request.
    proofs: SortedMap<IncarnationId, Option<CleanShutdownProof>>,
    /// The logs whose ends a registration has reported in a leader epoch.
    logs: SortedSet<(TopicPartition, LeaderEpoch, BrokerEpoch)>,
    /// Those of them that were reported as damaged.
    damaged: SortedSet<(TopicPartition, LeaderEpoch, BrokerEpoch)>,
}

impl BrokerReports {
    pub fn read(&mut self, served: &ServedRequest) {
        if let Some(request) = served.request::<BrokerRegistrationRequest>() {
            self.proofs.insert(IncarnationId(request.incarnation_id), CleanShutdownProof::from_request(request));
        }
        if let Some(request) = served.request::<ReplicaLogInfoRequest>() {
            for log in &request.replicas {
                let key = (log.partition, log.current_leader_epoch, request.broker_epoch);
                self.logs.insert(key);
                if log.is_corrupt {
                    self.damaged.insert(key);
                }
            }
        }
    }

    /// Returns the state after a leader that has reported damage has handed over, if it has a successor.
    fn handover(&self, view: PartitionView<'_>) -> Option<PartitionImage> {
        let state = view.state;
        let leader = state.leader?;
        if !self.damaged.contains(&(view.tp, state.leader_epoch, view.image.broker(leader)?.epoch)) {
            return None;
        }

        let is_alone = state.isr == [leader];
        let candidates = if is_alone { &state.elr } else { &state.isr };
        let position = state.replicas.iter().position(|replica| *replica == leader)?;
        let mut others = state.replicas[position + 1..].iter().chain(&state.replicas[..position]).copied();
        let successor = others.find(|replica| candidates.contains(replica) && view.is_available(*replica))?;

        let mut transition = view.transition(Election::Favouring(successor));
        if is_alone {
            transition.target.isr.clear();
        }
        Some(transition.result())
    }

    /// Returns the states in which unclean recovery may end now.
    fn recoveries(&self, view: PartitionView<'_>, is_restored: bool) -> Vec<PartitionImage> {
        let state = view.state;
        if state.leader.is_some() || !view.compares_logs {
            return Vec::new();
        }
        let is_awaited = |replica: &BrokerId| {
            let broker = view.image.broker(*replica).filter(|_| state.directory_of(*replica) != DirectoryId::LOST);
            broker.is_some_and(|broker| !self.logs.contains(&(view.tp, state.leader_epoch, broker.epoch)))
        };
        let has_all_reports = state.elr.is_empty() && !state.last_known_elr.iter().any(is_awaited);
        let is_aggressive = view.strategy == RecoveryStrategy::Aggressive;
        // For a while after a restore, the aggressive strategy waits like the balanced one.
        let is_balanced = view.strategy == RecoveryStrategy::Balanced || (is_aggressive && is_restored);

        let mut states = Vec::new();
        for winner in view.available_replicas().filter(|replica| !is_awaited(replica)) {
            if is_balanced && has_all_reports {
                states.push(view.transition(Election::Recovery { winner, keeps_last_known: true }).result());
            }
            if is_aggressive {
                states.push(view.transition(Election::Recovery { winner, keeps_last_known: false }).result());
            }
        }
        states
    }
}

/// A broker that goes out of service.
struct Departure<'a> {
    broker: BrokerId,
    /// Whether it keeps all its records, apart from those of `corrupt_logs`.
    is_clean: bool,
    corrupt_logs: &'a [(String, PartitionIndex)],
}

impl Departure<'_> {
    fn is_trusted_with(&self, view: PartitionView<'_>) -> bool {
        self.is_clean
            && !self.corrupt_logs.iter().any(|(topic, index)| topic == view.topic && *index == view.tp.partition)
    }
}

pub(super) struct CommittedRecord {
    pub before: Image,
    pub record: Record,
    pub after: Image,
}

impl CommittedRecord {
    /// Returns the broker whose new process this record registers.
    fn restarted_broker(&self) -> Option<BrokerId> {
        let Record::RegisterBroker { broker_id, incarnation_id, .. } = self.record else { return None };
        self.before.broker(broker_id).is_none_or(|old| old.incarnation_id != incarnation_id).then_some(broker_id)
    }

    fn departure<'a>(&self, reports: &'a BrokerReports) -> Option<Departure<'a>> {
        match self.record {
            Record::FenceBroker { broker_id, .. } | Record::BrokerControlledShutdown { broker_id, .. } => {
                Some(Departure { broker: broker_id, is_clean: true, corrupt_logs: &[] })
            }
            Record::UnregisterBroker { broker_id, .. } => {
                Some(Departure { broker: broker_id, is_clean: false, corrupt_logs: &[] })
            }
            Record::RegisterBroker { incarnation_id, .. } => {
                let broker = self.restarted_broker()?;
                let last_epoch = self.before.broker(broker).map(|old| old.epoch);
                let proof = reports.proofs.get(&incarnation_id).and_then(Option::as_ref);
                let proof = proof.filter(|proof| Some(proof.broker_epoch) == last_epoch);
                let corrupt_logs = proof.map(|proof| &proof.corrupt_logs[..]).unwrap_or_default();
                Some(Departure { broker, is_clean: proof.is_some(), corrupt_logs })
            }
            _ => None,
        }
    }
}

/// The records of one Raft entry. They may belong to several decisions.
pub(super) struct CommittedBatch<'a> {
    pub ledger: &'a Ledger,
    /// The controller that has made the decisions, whose static configuration counts.
    pub controller: BrokerId,
    pub records: Vec<CommittedRecord>,
}

impl CommittedBatch<'_> {
    pub fn view<'i>(&self, image: &'i Image, tp: TopicPartition) -> PartitionView<'i> {
        PartitionView::new(self.ledger, self.controller, image, tp).expect("the image has the partition")
    }

    /// Returns the states that the record at `position` may give its partition without a request.
    pub fn reactions(&self, position: usize, view: PartitionView<'_>, reports: &BrokerReports) -> Vec<PartitionImage> {
        let state = view.state;
        let mut states = self.preparations(position, view, reports);
        states.push(view.transition(Election::Automatic).result());

        for replica in state.replicas.iter().copied().filter(|replica| !view.is_online(*replica)) {
            let has_restarted =
                self.records[..position].iter().any(|earlier| earlier.restarted_broker() == Some(replica));
            states.push(view.without(replica, !has_restarted));
        }
        if let Some((tp, due)) = position.checked_sub(1).and_then(|previous| self.due_after_directory(previous))
            && tp == view.tp
        {
            states.push(due);
        }

        let properties = &self.ledger.setup.node_properties[&self.controller];
        if properties.value(broker_keys::AUTO_LEADER_REBALANCE_ENABLE) {
            states.push(view.transition(Election::Favouring(state.replicas[0])).result());
        }

        let is_restored = self.ledger.metadata.is_quorum_restored();
        states.extend(reports.handover(view));
        states.extend(reports.recoveries(view, is_restored));
        if is_restored {
            states.push(reset_after_restore(view));
        }
        states
    }

    /// Returns the states that prepare a partition for the records after the run of changes that includes `position`.
    fn preparations(&self, position: usize, view: PartitionView<'_>, reports: &BrokerReports) -> Vec<PartitionImage> {
        let rest = &self.records[position..];
        let changes = rest.iter().take_while(|later| matches!(later.record, Record::PartitionChange { .. })).count();
        let following = &rest[changes..];

        let mut states = Vec::new();
        if let Some(departure) = following.first().and_then(|next| next.departure(reports)) {
            // A corrupt log leaves the ISR along with the intact ones, and the ELR in a second record.
            states.push(view.without(departure.broker, departure.is_clean));
            states.push(view.without(departure.broker, departure.is_trusted_with(view)));
        }
        for config in following.iter().take_while(|later| matches!(later.record, Record::Config { .. })) {
            let min_isr = self.view(&config.after, view.tp).min_isr;
            states.push(PartitionView { min_isr, ..view }.transition(Election::Automatic).result());
        }
        states
    }

    /// Returns the change that must follow the record at `position`, if that gives up a replica's log.
    fn due_after_directory(&self, position: usize) -> Option<(TopicPartition, PartitionImage)> {
        let CommittedRecord { before, record, after } = &self.records[position];
        let Record::ReplicaDirectory { topic_id, partition, broker_id, directory } = *record else { return None };
        let tp = TopicPartition { topic_id, partition };
        let earlier = self.view(before, tp);
        let view = self.view(after, tp);

        let was_offline = earlier.state.directory_of(broker_id).is_assigned() && !earlier.is_online(broker_id);
        let due = if directory == DirectoryId::LOST {
            PartitionImage { leader_epoch: view.state.leader_epoch.next(), ..view.without(broker_id, false) }
        } else if was_offline && directory.is_assigned() && view.is_online(broker_id) {
            let elr = difference(&view.state.elr, &[broker_id]);
            let last_known_elr = difference(&view.state.last_known_elr, &[broker_id]);
            PartitionImage { elr, last_known_elr, ..view.state.clone() }
        } else {
            return None;
        };
        (due != *view.state).then(|| (tp, view.with_epochs(due)))
    }

    /// Checks that the partitions have followed a record about a broker or a directory.
    pub fn check_consequences(&self, position: usize, reports: &BrokerReports) -> Verdict {
        let committed = &self.records[position];
        if let Some((tp, due)) = self.due_after_directory(position) {
            let next = self.records.get(position + 1).and_then(|next| next.after.partition(tp));
            if !next.is_some_and(|next| is_same(next, &due)) {
                let view = self.view(&committed.after, tp);
                return fail!(
                    Partition(tp),
                    "{view} loses the log of a replica, but does not become {}",
                    describe(&due)
                );
            }
        }

        let Some(departure) = committed.departure(reports) else { return Ok(()) };
        let broker = departure.broker;
        for (tp, state) in committed.before.partitions() {
            if state.isr.contains(&broker) || state.elr.contains(&broker) {
                let view = self.view(&committed.before, tp);
                if state.isr.contains(&broker) || !departure.is_trusted_with(view) {
                    return fail!(
                        Partition(tp),
                        "{view} still relies on broker {broker} after {}",
                        committed.record.name()
                    );
                }
            }
        }
        Ok(())
    }

    /// Checks that no partition needs another change at the end of the batch.
    pub fn check_nothing_is_due(&self) -> Verdict {
        let image = &self.ledger.metadata.image;
        let restarted: Vec<BrokerId> = self.records.iter().filter_map(CommittedRecord::restarted_broker).collect();
        // An unclean election that a config or a restore makes possible may wait for the brokers' next reports.
        let is_unclean_election_due = self.has(|record| matches!(record, Record::UnfenceBroker { .. }))
            && !self.has(|record| matches!(record, Record::Config { .. }))
            && !self.ledger.metadata.is_quorum_restored();
        let may_have_lost_directory = self.has(|record| matches!(record, Record::RegisterBroker { .. }));

        for (tp, state) in image.partitions() {
            let is_settled = state.leader.is_some() && state.elr.is_empty() && state.last_known_elr.is_empty();
            if is_settled && !state.is_reassigning() && !may_have_lost_directory {
                continue;
            }
            let view = self.view(image, tp);
            let mut relied_on = state.isr.iter().chain(state.elr.iter().filter(|member| restarted.contains(member)));
            if let Some(offline) = relied_on.find(|member| !view.is_online(**member)) {
                return fail!(Partition(tp), "{view} keeps broker {offline}, whose log directory is offline");
            }

            let due = view.transition(Election::Automatic).result();
            let is_unclean =
                due.leader.is_some_and(|leader| !state.isr.contains(&leader) && !state.elr.contains(&leader));
            if due != *state && (is_unclean_election_due || !is_unclean) {
                return fail!(Partition(tp), "{view} stays as it is, but must become {}", describe(&due));
            }
        }
        Ok(())
    }

    fn has(&self, is_wanted: fn(&Record) -> bool) -> bool {
        self.records.iter().any(|committed| is_wanted(&committed.record))
    }
}

fn reset_after_restore(view: PartitionView<'_>) -> PartitionImage {
    let mut reset = PartitionImage { leader: None, isr: Vec::new(), elr: Vec::new(), ..view.state.clone() };
    if view.compares_logs {
        reset.last_known_elr.clear();
    } else if let Some(last_leader) = view.state.leader {
        reset.last_known_elr = vec![last_leader];
    }
    view.with_epochs(reset)
}
