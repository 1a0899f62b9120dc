//! Pure. The reference model of a partition's producers, judged at Produce, WriteTxnMarkers and DescribeProducers.
//!
//! Suppose that a producer has written the sequence numbers 0 to 6, one in each batch, and that the partition has since
//! moved to another broker. The new leader must append 7, answer 2 to 6 with their original offsets, and reject 1 and 8.
//! The model works that out from the batches in the leader's log.
//!
//! | File | What it answers |
//! |---|---|
//! | [`state`] | What does a replica know of a producer, and what may it have forgotten? |
//! | [`topic_rules`] | Does the topic's configuration admit a batch, and in which form is it stored? |
//! | [`produce`] | Is a batch appended, a duplicate, or rejected? |
//! | [`retries`] | Which batches must wait for the retry of an earlier one? |
//! | [`slow_disks`] | Must a batch wait for its disk, and in which order? |
//! | [`markers`] | The same for a transaction marker |
//! | [`verifications`] | May a batch get the refusal of its transaction coordinator? |
//! | [`describe`] | Is the state right that a replica reports, or has when it becomes the leader or has rewritten it? |
//!
//! A batch is judged when it is appended, and again at its response. With `acks=0` that is when its request ends.
//! The requests of a mirror's copier are left to `mirrors_match_source` and `mirrors_have_one_writer`.

mod describe;
mod markers;
mod produce;
mod retries;
mod slow_disks;
mod state;
#[cfg(test)]
mod tests;
mod topic_rules;
mod verifications;

use super::ReferenceModel;
use crate::{
    event::Inspection,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, Guarantee, ServedRequest},
};
use broker_events::ReplicaEvent;
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, Offset, TopicPartition, WallMillis},
    wording::offset_range,
};
use storage::event::{AppendOrigin, LogEvent};

/// Detects a batch or a marker that is wrongly appended, wrongly rejected, or answered with wrong offsets.
pub const INVARIANT: Invariant = Invariant {
    name: "appends_match_model",
    description: "a leader appends, deduplicates or rejects each batch and marker as its log and its topic's configs require",
    // The ledger does not know the configs of a broker whose metadata was rolled back.
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::model::<AppendModel>(&[
        EventKind::Handler,
        EventKind::Log,
        EventKind::Replica,
        EventKind::Files,
        EventKind::Simulator,
    ])
};

/// The errors that leave open whether the batch is in the log. `errors_are_justified` judges those of well-behaved
/// clients, and [`produce`] rules out `NOT_LEADER_OR_FOLLOWER` and `KAFKA_STORAGE_ERROR` from a steady leader.
const UNAVAILABLE: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::RequestTimedOut,
    ErrorCode::KafkaStorageError,
    ErrorCode::NotEnoughReplicasAfterAppend,
];

/// The rejections that other invariants judge. The model checks only that nothing was appended.
const NOT_ADMITTED: [ErrorCode; 6] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::PolicyViolation,
];

/// One broker's replica of a partition.
type ReplicaId = (BrokerId, TopicPartition);

/// What a leader does with a batch or a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Append,
    /// It appends nothing, and returns the offset of the original.
    Duplicate(Offset),
    /// It appends nothing, and reports success for a marker.
    Ignore,
    Reject(ErrorCode),
}

#[derive(Default)]
struct AppendModel {
    histories: state::ProducerHistories,
    rules: topic_rules::RulesCache,
    retries: retries::Retries,
    decisions: markers::AppendedDecisions,
    refusals: verifications::Refusals,
    slow_disks: slow_disks::SlowDisks,
}

/// The batches or the markers of one request, in the order of its response.
#[derive(Default)]
struct PendingWrites {
    batches: Vec<produce::PendingBatch>,
    markers: Vec<markers::PendingMarker>,
}

impl ReferenceModel for AppendModel {
    const APIS: &[ApiKey] =
        &[api::PRODUCE, api::WRITE_TXN_MARKERS, api::DESCRIBE_PRODUCERS, api::ADD_PARTITIONS_TO_TXN];
    type Expected = PendingWrites;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, pending: &mut PendingWrites) {
        if request.is_mirror_append() {
            return;
        }
        self.expect_batches(ledger, request, &mut pending.batches);
        self.expect_markers(ledger, request, &mut pending.markers);
        self.refusals.note_markers(ledger, request);
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut PendingWrites)>,
    ) -> Verdict {
        self.histories.observe(ledger, observed);

        let broker = observed.broker;
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { partition, origin: AppendOrigin::Leader, .. }) => {
                let replica = ledger.nodes.replica(broker, *partition).expect("a leader has a replica");
                let batch = replica.log.all().last().expect("the ledger has the appended batch");
                let in_order = self.retries.appended(ledger, (broker, *partition), batch);
                let verdict = self.judge_append(ledger, (broker, *partition), batch, cause).and(in_order);
                verdict.map_err(|what| {
                    let offsets = offset_range(batch.base_offset, batch.last_offset);
                    let Batch { leader_epoch, base_sequence, kind, .. } = batch;
                    let header = format!("leader epoch {leader_epoch}, {}, sequence {base_sequence}", batch.producer());
                    failure!(
                        Replica(broker, *partition),
                        "{partition}: leader {broker} appends {offsets} ({header}, {}), {what}",
                        kind_text(*kind)
                    )
                })
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, producers, .. }) => {
                self.decisions.remove(&(broker, *partition));
                let verdict = self.judge_new_leader(ledger, (broker, *partition), producers);
                verdict.map_err(|what| failure!(Replica(broker, *partition), "{partition}: new leader {broker} {what}"))
            }
            AnyEvent::Simulator(event) => {
                self.slow_disks.observe(ledger, event);
                Ok(())
            }
            AnyEvent::Inspection(Inspection::RewrittenLog { in_use: Some(tp), state, log }) => {
                let verdict = self.judge_rewritten(ledger, observed.at, (broker, *tp), state, log);
                verdict.map_err(|what| {
                    failure!(Replica(broker, *tp), "{tp} on broker {broker}, after its {}: {what}", state.after)
                })
            }
            _ => Ok(()),
        }
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, pending: PendingWrites) -> Verdict {
        if request.is_mirror_append() {
            return Ok(());
        }
        self.refusals.note_response(ledger, request);
        self.expect_retries(ledger, request, &pending.batches);
        produce::judge_response(ledger, request, &pending.batches, &self.refusals)?;
        produce::judge_waits(ledger, request, &pending.batches, &self.slow_disks)?;
        markers::judge_response(request, &pending.markers).map_err(|what| failure!(Node(request.node), "{what}"))?;
        self.judge_description(ledger, request)
    }
}

impl AppendModel {
    fn judge_append(
        &mut self,
        ledger: &Ledger,
        replica: ReplicaId,
        batch: &Batch,
        cause: Option<(&ServedRequest, &mut PendingWrites)>,
    ) -> Result<(), String> {
        match cause {
            Some((request, _)) if request.is_mirror_append() && ledger.mirrors.get(replica.1.topic_id).is_some() => {
                Ok(())
            }
            Some((request, pending)) if request.is(&[api::WRITE_TXN_MARKERS]) && batch.marker().is_some() => {
                self.marker_appended(ledger, replica, batch, &mut pending.markers)
            }
            Some((request, pending)) if !ledger.metadata.has_coordinator(replica.1) => {
                self.slow_disks.appended(replica, request)?;
                self.batch_appended(ledger, replica, batch, &mut pending.batches)
            }
            _ => self.judge_local_append(ledger, replica, batch),
        }
    }
}

fn wall_clock(ledger: &Ledger, broker: BrokerId) -> WallMillis {
    WallMillis(ledger.wall_ms(broker))
}

/// Returns the largest timestamp with which a leader wrote a batch.
fn timestamp_of(ledger: &Ledger, tp: TopicPartition, batch: &Batch) -> i64 {
    ledger.written.get(tp, batch).map_or(topic_rules::NO_TIMESTAMP, |written| written.header.max_timestamp.0)
}

/// Compares a response that is not a success with what the leader has appended, and with what it was allowed to do.
fn judge_error(code: ErrorCode, is_appended: bool, allowed: &[Outcome]) -> Result<(), String> {
    if UNAVAILABLE.contains(&code) {
        return Ok(());
    }
    if is_appended {
        return Err(format!("returns {code}, but has appended it"));
    }
    if NOT_ADMITTED.contains(&code) {
        return Ok(());
    }
    expect_one_of("outcome", Outcome::Reject(code), allowed)
}

fn expect_one_of<T: PartialEq + std::fmt::Debug>(name: &str, actual: T, allowed: &[T]) -> Result<(), String> {
    if allowed.contains(&actual) {
        return Ok(());
    }
    Err(format!("has the {name} {actual:?}, but the model allows {allowed:?}"))
}

fn kind_text(kind: storage::event::BatchKind) -> String {
    use storage::event::BatchKind::{Control, Plain, Transactional};
    match kind {
        Plain => "not transactional".to_owned(),
        Transactional => "transactional".to_owned(),
        Control(Some(marker)) => format!("{} from coordinator epoch {}", marker.result, marker.coordinator_epoch),
        Control(None) => "a marker".to_owned(),
    }
}

/// Adds a value to a list of allowed ones.
fn allow<T: PartialEq>(allowed: &mut Vec<T>, value: T) {
    if !allowed.contains(&value) {
        allowed.push(value);
    }
}
