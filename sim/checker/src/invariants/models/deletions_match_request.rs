//! Pure. DeleteRecords moves the leader's log start offset to the requested offset, and succeeds once all live replicas have
//! followed (KIP-107, `Partition.deleteRecordsOnLeader`, `DelayedDeleteRecords`).
//!
//! | The first of these that holds | Answer |
//! |---|---|
//! | The topic is internal | `INVALID_TOPIC_EXCEPTION` |
//! | The replica does not lead | `NOT_LEADER_OR_FOLLOWER` |
//! | `cleanup.policy` is only `compact` | `POLICY_VIOLATION` |
//! | The offset is below -1, or above the high watermark | `OFFSET_OUT_OF_RANGE` |
//! | Otherwise | The log starts at the offset, or for -1 at the high watermark, unless it starts later already |
//!
//! The low watermark is at least that offset, and at most the log start offset of each live replica. The two differ only if
//! something else has deleted more, and it then depends on what the followers have reported so far.

use super::ReferenceModel;
use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{ServedLog, ServedRequest},
};
use collections::SortedMap;
use metadata::config::topic_keys;
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, Offset, TopicPartition},
    messages::{DeleteRecordsRequest, delete_records_request::DeleteRecordsPartition},
    topic_name::is_internal,
};
use storage::event::LogEvent;

/// Judges the effect and the response of every DeleteRecords request.
pub const INVARIANT: Invariant = Invariant {
    name: "deletions_match_request",
    description: "DeleteRecords deletes exactly the requested records, and succeeds only once all live replicas have",
    ..Invariant::model::<RecordDeletions>(&[EventKind::Handler, EventKind::Log])
};

/// The errors that depend on the request and the log alone.
const JUDGED_ERRORS: [ErrorCode; 3] =
    [ErrorCode::InvalidTopicException, ErrorCode::PolicyViolation, ErrorCode::OffsetOutOfRange];

/// What the leader may do with one partition of a request. It has a choice only while the cleanup policy changes.
#[derive(Default)]
struct Deletion {
    errors: Vec<ErrorCode>,
    /// The partition and the offset below which to delete, unless the request must fail.
    target: Option<(TopicPartition, Offset)>,
    /// The highest low watermark that the live replicas have allowed in any poll.
    low_watermark_max: Offset,
    /// Whether the leader went by tiered storage when it deleted. Otherwise its first manifest starts above the records.
    was_tiered: bool,
    /// Whether it still does, and no manifest has had the requested offset as its start.
    is_missing_from_manifest: bool,
}

impl Deletion {
    fn decide(ledger: &Ledger, broker: BrokerId, topic: &str, asked: &DeleteRecordsPartition) -> Self {
        let mut deletion = Self::default();
        if is_internal(topic) {
            deletion.errors.push(ErrorCode::InvalidTopicException);
            return deletion;
        }
        let log = ServedLog::find_by_name(ledger, broker, topic, asked.partition_index);
        let Some(log) = log.filter(|log| log.is_leader()) else {
            deletion.errors.push(ErrorCode::NotLeaderOrFollower);
            return deletion;
        };

        deletion.was_tiered = log.replica.tiered_start.is_some();
        let offset = if asked.offset == -1 { log.high_watermark() } else { Offset(asked.offset) };
        let mut policies = ledger.configs().recent_topic_values(broker, log.tp.topic_id, topic_keys::CLEANUP_POLICY);
        if policies.is_empty() {
            // The replica has outlived its topic.
            policies = vec![vec!["delete".into()], vec!["compact".into()]];
        }
        for policy in policies {
            if !policy.is_empty() && policy.iter().all(|name| name == "compact") {
                deletion.errors.push(ErrorCode::PolicyViolation);
            } else if offset < Offset::ZERO || offset > log.high_watermark() {
                deletion.errors.push(ErrorCode::OffsetOutOfRange);
            } else {
                deletion.target = Some((log.tp, offset));
            }
        }
        deletion
    }

    fn compare(&self, code: ErrorCode, low_watermark: Offset) -> Result<(), String> {
        if !code.is_none() && (self.errors.contains(&code) || !JUDGED_ERRORS.contains(&code)) {
            return Ok(());
        }
        match self.target {
            None => Err(format!("{code}, not {}", self.errors[0])),
            Some((_, offset)) if !code.is_none() => Err(format!("{code}, but offset {offset} is valid")),
            Some((_, offset)) if low_watermark < offset => {
                Err(format!("low watermark {low_watermark}, below the requested {offset}"))
            }
            Some(_) if low_watermark > self.low_watermark_max => {
                Err(format!("low watermark {low_watermark}, but a live replica starts at {}", self.low_watermark_max))
            }
            Some(_) if self.is_missing_from_manifest => {
                Err("success, but the manifest still has the records".to_owned())
            }
            Some(_) => Ok(()),
        }
    }
}

#[derive(Default)]
struct RecordDeletions {
    /// The highest log start offset that each replica has had. A follower may lose it with its disk, after it has reported it.
    highest_starts: SortedMap<(BrokerId, TopicPartition), Offset>,
}

impl RecordDeletions {
    /// Returns the lowest log start offset of the leader, and of the replicas that are live by its metadata.
    fn low_watermark(&self, ledger: &Ledger, leader: BrokerId, tp: TopicPartition) -> Offset {
        let Some(replica) = ledger.nodes.replica(leader, tp) else { return Offset::ZERO };
        let mut lowest = replica.client_start();
        let image = ledger.metadata.image_of(leader);
        let Some(state) = image.partition(tp) else { return lowest };
        for &broker in state.replicas.iter().filter(|broker| image.is_active(**broker)) {
            // A restore reuses metadata offsets, so the leader may have another image, in which only its ISR is live.
            if ledger.metadata.is_quorum_restored() && !replica.isr.contains(&broker) {
                continue;
            }
            lowest = lowest.min(self.highest_starts.get(&(broker, tp)).copied().unwrap_or_default());
        }
        lowest
    }

    fn update_low_watermarks(&self, ledger: &Ledger, leader: BrokerId, deletions: &mut [Deletion]) {
        for deletion in deletions {
            if let Some((tp, offset)) = deletion.target {
                deletion.is_missing_from_manifest =
                    deletion.was_tiered && ledger.is_tiered(tp) && ledger.objects.highest_start(tp) < offset;
                deletion.low_watermark_max = deletion.low_watermark_max.max(self.low_watermark(ledger, leader, tp));
            }
        }
    }
}

impl ReferenceModel for RecordDeletions {
    const APIS: &[ApiKey] = &[api::DELETE_RECORDS];
    /// In the order of the request.
    type Expected = Vec<Deletion>;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, deletions: &mut Vec<Deletion>) {
        let Some(body) = request.request::<DeleteRecordsRequest>() else { return };
        if deletions.is_empty() {
            for topic in &body.topics {
                for asked in &topic.partitions {
                    deletions.push(Deletion::decide(ledger, request.node, &topic.name, asked));
                }
            }
        }
        self.update_low_watermarks(ledger, request.node, deletions);
    }

    fn observe(
        &mut self,
        _: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut Vec<Deletion>)>,
    ) -> Verdict {
        let AnyEvent::Log(
            LogEvent::StartAdvanced { partition, to: start, .. }
            | LogEvent::Restarted { partition, at: start }
            | LogEvent::Opened { partition, log_start_offset: start, .. },
        ) = observed.event
        else {
            return Ok(());
        };
        let highest = self.highest_starts.entry((observed.broker, *partition)).or_default();
        *highest = (*highest).max(*start);

        if let Some((request, deletions)) = cause
            && !deletions.iter().any(|deletion| deletion.target == Some((*partition, *start)))
        {
            return fail!(
                Replica(observed.broker, *partition),
                "{request} deletes {partition} up to {start}, which it must not"
            );
        }
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, mut deletions: Vec<Deletion>) -> Verdict {
        let Some(response) = request.response::<DeleteRecordsRequest>() else { return Ok(()) };
        self.update_low_watermarks(ledger, request.node, &mut deletions);

        let mut deletions = deletions.iter();
        for topic in &response.topics {
            for (result, deletion) in topic.partitions.iter().zip(&mut deletions) {
                runtime::mark!(
                    result.error_code == 0
                        && !deletion.was_tiered
                        && deletion.target.is_some_and(
                            |(tp, offset)| ledger.is_tiered(tp) && ledger.objects.highest_start(tp) < offset
                        ),
                    "a deletion from before tiered storage succeeds without a manifest"
                );
                let compared = deletion.compare(ErrorCode::from_wire(result.error_code), Offset(result.low_watermark));
                compared.map_err(|what| {
                    failure!(
                        replica_or_node(request.node, deletion.target.map(|(tp, _)| tp)),
                        "returns for {}-{} {what}",
                        topic.name.as_str(),
                        result.partition_index
                    )
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, messages};
    use protocol::messages::{
        DeleteRecordsResponse,
        delete_records_request::DeleteRecordsTopic,
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
        topic_name,
    };

    /// Asks broker 1, whose high watermark is 3, to delete below `offset`. Brokers 1 and up then move to `starts`.
    fn delete(offset: i64, starts: &[i64], code: ErrorCode, low_watermark: i64) -> Result<(), String> {
        let asked = DeleteRecordsPartition::default().with_offset(offset);
        let asked = DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![asked]);
        let result =
            DeleteRecordsPartitionResult::default().with_error_code(code.code()).with_low_watermark(low_watermark);
        let result = DeleteRecordsTopicResult::default().with_name(topic_name("orders")).with_partitions(vec![result]);
        let response = DeleteRecordsResponse::default().with_topics(vec![result]);
        let exchange = messages(2, &DeleteRecordsRequest::default().with_topics(vec![asked]), Some(response));

        let mut fixture = Fixture::new(INVARIANT).timed_log(&[0; 4], 3).receive(1, 0, api::Plane::Client, &exchange);
        for (broker, start) in (1..).zip(starts) {
            fixture = fixture.delete_below(broker, *start);
        }
        fixture.complete(1, &exchange).verdict
    }

    #[test]
    fn leader_deletes_exactly_what_is_requested_and_committed() {
        assert_eq!(delete(-1, &[3, 3, 3], ErrorCode::None, 3), Ok(()));
        assert_eq!(delete(4, &[], ErrorCode::OffsetOutOfRange, -1), Ok(()));
        assert_violation(delete(2, &[3], ErrorCode::None, 3), "up to 3, which it must not");
        assert_violation(delete(4, &[], ErrorCode::None, 0), "not OFFSET_OUT_OF_RANGE");
        assert_violation(delete(3, &[], ErrorCode::OffsetOutOfRange, -1), "offset 3 is valid");
    }

    #[test]
    fn success_needs_all_live_replicas() {
        assert_eq!(delete(2, &[2, 2], ErrorCode::RequestTimedOut, 0), Ok(()));
        assert_violation(delete(2, &[2, 2], ErrorCode::None, 2), "a live replica starts at 0");
        assert_violation(delete(2, &[2, 2], ErrorCode::None, 0), "below the requested 2");
    }
}
