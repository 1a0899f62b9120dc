//! Pure. The controller changes a partition exactly as Kafka's rules say, and only when something calls for it.
//!
//! Take the replicas 1, 2 and 3 with `min.insync.replicas=2`, the leader 1 and the ISR {1, 3}. If broker 1 is fenced, there
//! is one right result: the leader 3 in the next leader epoch, the ISR {3} and the ELR {1}. With an empty ELR, no client
//! would notice anything until broker 3 failed too.
//!
//! The controller decides in a task of its own, so a poll says nothing about it. The model works from the committed log:
//!
//! - Each change of a partition is the result of an open request ([`requests`]), or of what has happened to a broker or a
//!   config ([`reactions`]). [`transition`] has the rules for the leader, the ISR and the ELR that all of them share.
//! - A batch of records leaves nothing undone. For example, no partition stays without a leader while it has a candidate.
//! - Each result in a response is that of the change which the request has caused. If there is none, it is right for a
//!   state that the controller has had between the request and the response.
//!
//! When unclean recovery compares logs, any available replica may win as far as this model knows:
//! `committed_copies_survive` judges that choice by the real logs. The model also takes the fencing of a broker as given,
//! which is the subject of `failures_are_detected` and `changes_have_causes`.

mod reactions;
mod requests;
mod responses;
mod transition;

use super::ReferenceModel;
use crate::{
    event::{ClusterEvent, RequestId},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::ServedRequest,
};
use collections::SortedMap;
use metadata::{event::ControllerEvent, image::PartitionImage, record::Record};
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, TopicPartition},
};
use reactions::{BrokerReports, CommittedBatch, CommittedRecord};
use requests::OpenRequest;
use transition::{PartitionView, describe, is_same};

/// Compares each change of a partition, and each response about one, with Kafka's rules.
pub const INVARIANT: Invariant = Invariant {
    name: "partitions_match_model",
    description: "the controller gives each partition the leader, ISR, ELR and replicas that requests and failures call for",
    ..Invariant::model::<PartitionModel>(&[EventKind::Handler, EventKind::Controller, EventKind::Simulator])
};

#[derive(Default)]
struct PartitionModel {
    /// The requests that may still cause a change.
    open: SortedMap<RequestId, OpenRequest>,
    reports: BrokerReports,
    /// The records so far of the Raft entry that is being applied for the first time.
    records: Vec<CommittedRecord>,
    /// Whether no controller has been active since a restore. A batch is then from the backup, and its requests are gone.
    is_just_restored: bool,
}

impl PartitionModel {
    fn check_batch(&mut self, ledger: &Ledger, term: u64) -> Verdict {
        let records = std::mem::take(&mut self.records);
        if records.is_empty() || self.is_just_restored {
            return Ok(());
        }
        let controller = ledger.raft.active_in(term).expect("only an active controller writes records");
        let batch = CommittedBatch { ledger, controller, records };

        for (position, committed) in batch.records.iter().enumerate() {
            match committed.record {
                Record::PartitionChange { topic_id, partition, .. } => {
                    self.check_change(&batch, position, TopicPartition { topic_id, partition })?;
                }
                Record::Partition { topic_id, partition, .. } => {
                    for request in self.open.values_mut() {
                        request.partition_created(&committed.after, TopicPartition { topic_id, partition });
                    }
                }
                _ => batch.check_consequences(position, &self.reports)?,
            }
        }

        // A controller proposes one batch at a time, so only this one could contain a request that has ended.
        self.open.retain(|_, request| !request.has_ended);
        batch.check_nothing_is_due()
    }

    fn check_change(&mut self, batch: &CommittedBatch<'_>, position: usize, tp: TopicPartition) -> Verdict {
        let committed = &batch.records[position];
        let view = batch.view(&committed.before, tp);
        let new = committed.after.partition(tp).expect("a change does not remove its partition");

        let mut allowed = batch.reactions(position, view, &self.reports);
        let is_reaction = allowed.iter().any(|state| is_same(state, new));

        let mut causes = Vec::new();
        let requests = self.open.values_mut().filter(|request| request.controller == batch.controller);
        for item in requests.flat_map(|request| &mut request.items) {
            if !item.partition.is(view) || item.is_only_cause {
                continue;
            }
            let outcomes = item.outcomes(batch.ledger, batch.controller, view.image);
            allowed.extend(outcomes.iter().filter_map(|outcome| outcome.written.clone()));
            if let Some(outcome) = outcomes.into_iter().find(|outcome| outcome.writes(new)) {
                item.committed.push(outcome.answer);
                causes.push(item);
            }
        }

        match &mut causes[..] {
            [] if !is_reaction => return fail!(Partition(tp), "{}", unexplained(view, new, &allowed)),
            [only] => only.is_only_cause = !is_reaction,
            _ => {}
        }
        Ok(())
    }

    fn node_stopped(&mut self, node: BrokerId) {
        for request in self.open.values_mut() {
            request.has_ended |= request.controller == node;
        }
    }
}

fn unexplained(view: PartitionView<'_>, new: &PartitionImage, allowed: &[PartitionImage]) -> String {
    let mut allowed: Vec<String> = allowed.iter().filter(|state| !is_same(state, view.state)).map(describe).collect();
    allowed.dedup();
    let change = format!("{view} becomes {}", describe(new));
    if allowed.is_empty() {
        format!("{change}, which nothing calls for")
    } else {
        format!("{change}, instead of {}", allowed.join(" or "))
    }
}

impl ReferenceModel for PartitionModel {
    const APIS: &[ApiKey] = &[
        api::ALTER_PARTITION,
        api::ELECT_LEADERS,
        api::ALTER_PARTITION_REASSIGNMENTS,
        api::LIST_PARTITION_REASSIGNMENTS,
        api::ENVELOPE,
        // The model judges the effects of these on partitions, but not their responses.
        api::BROKER_REGISTRATION,
        api::REPLICA_LOG_INFO,
    ];

    /// Whether the request has been read. It is kept in the model, because it can take effect after its last poll.
    type Expected = bool;

    fn before_poll(&mut self, ledger: &Ledger, served: &ServedRequest, is_read: &mut bool) {
        if std::mem::replace(is_read, true) {
            return;
        }
        self.reports.read(served);
        if let Some(request) = OpenRequest::read(ledger, served) {
            self.open.insert(served.id, request);
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        _cause: Option<(&ServedRequest, &mut bool)>,
    ) -> Verdict {
        if let Some((_, record, before)) = ledger.metadata.new_record.clone() {
            self.records.push(CommittedRecord { before, record, after: ledger.metadata.image.clone() });
        }
        match observed.event {
            AnyEvent::Controller(ControllerEvent::EntryApplied { entry, .. }) => {
                self.check_batch(ledger, entry.term)?
            }
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.node_stopped(BrokerId(*broker));
            }
            AnyEvent::Simulator(ClusterEvent::QuorumRestored { .. }) => self.is_just_restored = true,
            AnyEvent::Controller(ControllerEvent::Activated { .. }) => self.is_just_restored = false,
            _ => {}
        }
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, _is_read: bool) -> Verdict {
        let Some(request) = self.open.remove(&served.id) else { return Ok(()) };
        responses::check_listing(ledger, served, &request)?;
        match responses::answers(ledger, served, &request) {
            Some(answers) => responses::check_answers(ledger, &request, answers),
            None => {
                self.open.insert(served.id, OpenRequest { has_ended: true, ..request });
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests;
