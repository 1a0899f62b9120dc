//! Pure. The reference model of the transaction coordinator: each record of `__transaction_state` is the one that a
//! request or a timer calls for, and each response follows from those records.
//!
//! Suppose that a producer has epoch 3, and a new instance sends InitProducerId. The model expects a record with epoch
//! 4 and no last producer, and then a response with epoch 4, once that record is committed. A coordinator that stores 3
//! as the last epoch fails at once, whether or not the old instance ever comes back to use it.
//!
//! [`rules`] has the decisions, [`messages`] reads the requests and responses, [`shards`] has the state and its timers,
//! and [`listing`] judges ListTransactions. A shard starts from what its coordinator has loaded, which
//! `transaction_state_matches_log` compares with that replica's log. So no loss of data needs an exemption.
//!
//! DescribeTransactions omits the topics that its sender may not describe. For most producers, that includes
//! `__consumer_offsets`.
//!
//! The model leaves these things open:
//!
//! - A request may fail because the coordinator is unavailable, even after it has written its record. It may also be
//!   denied, if it has written nothing. Other invariants check the causes, but only for some clients (`sim/checker/audit.md`).
//! - A new producer id may be any that was never given out.
//! - A leader that is also the coordinator adds the partitions of a Produce or TxnOffsetCommit request without sending
//!   AddPartitionsToTxn. The record may add any of them, because the leader may have rejected the others.
//!
//! It does not know the limits on the size of a record, which no simulated client approaches.

mod listing;
mod messages;
mod rules;
mod shards;
#[cfg(test)]
mod tests;

use super::ReferenceModel;
use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::ServedRequest,
};
use broker_events::TransactionEvent;
use collections::SortedSet;
use listing::Listings;
use protocol::{
    acl::ResourceType,
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    messages::InitProducerIdRequest,
    transaction::ProducerIdAndEpoch,
};
use rules::{Answer, Decision, Description, Effect, Inputs, Operation};
use shards::{LogPosition, Shards, describe, wall_clock};
use transactions::{metadata::TransactionMetadata, record::TransactionRecord};

/// Compares the records and the responses of each transaction coordinator with the model's.
pub const INVARIANT: Invariant = Invariant {
    name: "transaction_coordinator_matches_model",
    description: "a transaction coordinator writes the record and gives the response that each request or timer calls \
                  for",
    ..Invariant::model::<CoordinatorModel>(&[EventKind::Handler, EventKind::Replica, EventKind::Simulator])
};

const UNAVAILABLE: [ErrorCode; 3] =
    [ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorLoadInProgress];
const DENIED: [ErrorCode; 4] = [
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

#[derive(Default)]
struct CoordinatorModel {
    shards: Shards,
    listings: Listings,
    /// The producer ids that any broker has given out.
    issued: SortedSet<ProducerId>,
}

/// The progress of what a request asks about one transactional id.
#[derive(Default)]
struct Pending {
    id: String,
    /// `None` until the request has passed the checks that need no coordinator.
    operation: Option<Operation>,
    /// The right answers so far, each with the position up to which the log must be committed first.
    answers: Vec<(Answer, Option<LogPosition>)>,
    /// The latest decision that needed a record, for the message if that record is never written.
    unwritten: Option<Decision>,
    has_written: bool,
    /// Whether a record has fixed the answer, so that the request must not run again.
    is_decided: bool,
}

impl Pending {
    fn allow(&mut self, answer: Answer, after: Option<LogPosition>) {
        let allowed = (answer, after);
        if !self.answers.contains(&allowed) {
            self.answers.push(allowed);
        }
    }

    fn undecided(&self) -> Option<&Operation> {
        self.operation.as_ref().filter(|_| !self.is_decided)
    }
}

impl ReferenceModel for CoordinatorModel {
    const APIS: &[ApiKey] = &[
        api::INIT_PRODUCER_ID,
        api::ADD_PARTITIONS_TO_TXN,
        api::ADD_OFFSETS_TO_TXN,
        api::END_TXN,
        api::DESCRIBE_TRANSACTIONS,
        api::LIST_TRANSACTIONS,
    ];

    type Expected = Vec<Pending>;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, expected: &mut Vec<Pending>) {
        if request.is(&[api::LIST_TRANSACTIONS]) {
            return self.listings.before_poll(ledger, &self.shards, request);
        }

        let operations = messages::operations(ledger, request);
        expected.resize_with(operations.len(), Pending::default);
        for (pending, (id, validated)) in expected.iter_mut().zip(operations) {
            id.clone_into(&mut pending.id);
            match validated {
                Ok(operation) => pending.operation = Some(operation),
                Err(rejection) if !pending.has_written => pending.allow(rejection, None),
                Err(_) => {}
            }
            self.allow_present_answer(ledger, request, pending, None);
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut Vec<Pending>)>,
    ) -> Verdict {
        let node = observed.broker;
        self.shards.observe(ledger, observed)?;

        if let AnyEvent::Coordinator(TransactionEvent::Written { partition, end, records, .. }) = observed.event {
            let position = LogPosition { node, tp: *partition, end: *end };
            let (request, operations) = cause.unzip();
            let operations = operations.map(Vec::as_mut_slice).unwrap_or_default();
            for record in records.iter() {
                if !record.is_no_op() {
                    self.follow_record(ledger, position, record, operations)?;
                }
                let Some(request) = request else { continue };
                for pending in operations.iter_mut() {
                    self.allow_present_answer(ledger, request, pending, Some(position));
                }
            }
        }

        self.listings.observe(ledger, &self.shards, observed);
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, expected: Vec<Pending>) -> Verdict {
        let of_node = |what| failure!(Node(request.node), "{what}");
        if request.is(&[api::LIST_TRANSACTIONS]) {
            return self.listings.judge(ledger, request).map_err(of_node);
        }
        let Some(answers) = messages::answers(request).map_err(of_node)? else { return Ok(()) };
        if let Some(init) = request.request::<InitProducerIdRequest>()
            && init.transactional_id.is_none()
        {
            return self.judge_idempotent(init, &answers[0]).map_err(of_node);
        }

        for (pending, answer) in expected.iter().zip(&answers) {
            self.judge_answer(pending, answer)?;
        }
        Ok(())
    }
}

impl CoordinatorModel {
    /// Allows the answer that the present state gives without a change. `written` is the end of a record that the
    /// request has just written.
    fn allow_present_answer(
        &self,
        ledger: &Ledger,
        request: &ServedRequest,
        pending: &mut Pending,
        written: Option<LogPosition>,
    ) {
        let node = request.node;
        let Some(operation) = pending.undecided() else { return };
        let Some((stored, position)) = self.shards.lookup(ledger, node, &pending.id) else { return };
        let inputs = Inputs { stored, now: wall_clock(ledger, node), unused: ProducerIdAndEpoch::NONE };
        let mut decision = rules::decide(operation, inputs);
        if let Answer::Description(description) = &mut decision.answer {
            omit_hidden_topics(ledger, request, description);
        }

        let is_confirmed = written.is_some_and(|written| written.tp == position.tp);
        match decision.effect {
            Effect::Nothing => pending.allow(decision.answer, Some(position)),
            Effect::Confirm if is_confirmed => pending.allow(decision.answer, written),
            Effect::Confirm | Effect::Store(_) => pending.unwritten = Some(decision),
        }
    }

    /// Checks a record against its cause, and applies it.
    fn follow_record(
        &mut self,
        ledger: &Ledger,
        position: LogPosition,
        record: &TransactionRecord,
        operations: &mut [Pending],
    ) -> Verdict {
        let LogPosition { node, tp, .. } = position;
        let id = &record.id;
        let written = record.metadata.as_deref();
        let Some((stored, _)) = self.shards.lookup(ledger, node, id).filter(|(_, last)| last.tp == tp) else {
            return fail!(transaction(id), "node {node} writes {id} to {tp}, but does not coordinate it there");
        };

        let unused = written.and_then(rules::new_producer).filter(|producer| !self.issued.contains(&producer.id));
        let inputs =
            Inputs { stored, now: wall_clock(ledger, node), unused: unused.unwrap_or(ProducerIdAndEpoch::NONE) };
        let checked = match ledger.requests.running() {
            Some(request) if request.is(Self::APIS) => check_requested(operations, inputs, record, position),
            Some(request) => check_added_by_leader(ledger, request, inputs, record),
            None => self.shards.check_unrequested(ledger, position, record),
        };
        if let Err(reason) = checked {
            return fail!(
                transaction(id),
                "node {node} changes {id} from {} to {}, but {reason}",
                describe(stored),
                describe(written)
            );
        }

        if let Some(producer) = unused {
            self.issued.insert(producer.id);
        }
        self.shards.apply(ledger, position, record)
    }

    fn judge_answer(&self, pending: &Pending, answer: &Answer) -> Verdict {
        if is_unavailable(answer) || is_denied(answer) && !pending.has_written {
            return Ok(());
        }

        let Pending { id, operation, .. } = pending;
        let mut is_right = false;
        for (_, after) in pending.answers.iter().filter(|(allowed, _)| allowed == answer) {
            if after.is_none_or(|position| self.shards.is_committed(position)) {
                return Ok(());
            }
            is_right = true;
        }
        if is_right {
            return fail!(transaction(id), "answers {answer} for {id} before the record behind that is committed");
        }

        let mut expected: Vec<_> = pending.answers.iter().map(|(allowed, _)| allowed.to_string()).collect();
        if let Some(decision) = &pending.unwritten {
            expected.push(describe_decision(decision));
        }
        if expected.is_empty() {
            return fail!(transaction(id), "answers {answer} for {id}, but has not loaded it as its coordinator");
        }
        let asked = operation.as_ref().map_or("an invalid request".to_owned(), ToString::to_string);
        fail!(transaction(id), "answers {answer} to {asked} for {id}, which calls for {}", expected.join(" or "))
    }

    /// Any broker gives a producer without a transactional id an unused id, in epoch 0.
    fn judge_idempotent(&mut self, request: &InitProducerIdRequest, answer: &Answer) -> Result<(), String> {
        let is_valid = (request.producer_id.0 == -1) == (request.producer_epoch == -1);
        let is_right = match answer {
            Answer::Producer(ProducerIdAndEpoch { id, epoch }) => {
                is_valid && id.0 >= 0 && *epoch == ProducerEpoch(0) && self.issued.insert(*id)
            }
            Answer::Code(ErrorCode::InvalidRequest) => !is_valid,
            _ => is_unavailable(answer) || is_denied(answer),
        };
        if is_right {
            return Ok(());
        }
        let expected = if is_valid { "an unused producer id in epoch 0" } else { "INVALID_REQUEST" };
        Err(format!("answers {answer} to an idempotent producer, instead of {expected}"))
    }
}

/// Removes the topics that the sender may not describe (`KafkaApis.handleDescribeTransactionsRequest`).
fn omit_hidden_topics(ledger: &Ledger, request: &ServedRequest, description: &mut Description) {
    let count = description.partitions.len();
    description.partitions.retain(|(topic, _)| ledger.access.may_describe(request, ResourceType::Topic, topic));
    runtime::mark!(description.partitions.len() < count, "DescribeTransactions omits a hidden topic");
}

/// Finds the operation that calls for a record, and fixes its answer.
fn check_requested(
    operations: &mut [Pending],
    inputs: Inputs<'_>,
    record: &TransactionRecord,
    position: LogPosition,
) -> Result<(), String> {
    let mut reason = "its request is invalid, already decided or about another id".to_owned();
    for pending in operations.iter_mut().filter(|pending| *pending.id == *record.id) {
        let Some(operation) = pending.undecided() else { continue };
        let decision = rules::decide(operation, inputs);
        if !stores(&decision, record.metadata.as_deref()) {
            reason = format!("{operation} calls for {}", describe_decision(&decision));
            continue;
        }

        // A producer that aborts its own transaction with InitProducerId may wait for the markers, and get its epoch.
        let may_continue =
            operation.producer.is_some() && decision.answer == Answer::Code(ErrorCode::ConcurrentTransactions);
        pending.is_decided = !may_continue;
        pending.has_written = true;
        pending.unwritten = None;
        pending.answers = vec![(decision.answer, Some(position))];
        return Ok(());
    }
    Err(reason)
}

/// Checks a record that a partition's leader has caused by calling the coordinator on its own broker.
fn check_added_by_leader(
    ledger: &Ledger,
    request: &ServedRequest,
    inputs: Inputs<'_>,
    record: &TransactionRecord,
) -> Result<(), String> {
    let Some(operation) = messages::implicit_addition(ledger, request, record) else {
        return Err(format!("{request} adds no partition to that transaction"));
    };
    let decision = rules::decide(&operation, inputs);
    if stores(&decision, record.metadata.as_deref()) {
        return Ok(());
    }
    Err(format!("{operation} of {request} calls for {}", describe_decision(&decision)))
}

fn stores(decision: &Decision, written: Option<&TransactionMetadata>) -> bool {
    matches!(&decision.effect, Effect::Store(next) if Some(next) == written)
}

fn describe_decision(Decision { effect, answer }: &Decision) -> String {
    match effect {
        Effect::Nothing => format!("{answer} and no change"),
        Effect::Confirm => format!("{answer} after a record that changes nothing"),
        Effect::Store(next) => format!("a change to {}", describe(Some(next))),
    }
}

fn is_unavailable(answer: &Answer) -> bool {
    matches!(answer, Answer::Code(code) if UNAVAILABLE.contains(code))
}

fn is_denied(answer: &Answer) -> bool {
    match answer {
        Answer::Code(code) => DENIED.contains(code),
        Answer::Codes(codes) => codes.iter().any(|code| DENIED.contains(code)) && !codes.contains(&ErrorCode::None),
        Answer::Producer(_) | Answer::Description(_) => false,
    }
}
