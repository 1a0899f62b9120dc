//! Pure. Compares the producers that a replica reports with its log: in a DescribeProducers response (KIP-664), and
//! when it becomes the leader. The latter finds a wrong snapshot or replay even if no producer retries (KAFKA-9892).
//!
//! Every replica is also judged when it has rewritten its producer state, and so are its snapshots: the one that a roll has
//! just written, and all of them once the log has been opened, truncated or replaced.
//!
//! A replica with damage that is not repaired yet is left out, because it cannot replay its log.

use super::{AppendModel, ReplicaId, expect_one_of, state::ProducerView};
use crate::{
    event::DirectoryImage,
    invariants::{Ledger, Verdict, storage::log_files::with_extension},
    ledger::ServedRequest,
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{CoordinatorEpoch, Offset, PartitionIndex, ProducerId, TopicPartition, WallMillis},
    messages::{DescribeProducersRequest, describe_producers_response::ProducerState},
};
use storage::{
    inspection::{DerivedState, Rewrite},
    producer_state::ProducerEntry,
};

impl AppendModel {
    pub(super) fn judge_description(&self, ledger: &Ledger, served: &ServedRequest) -> Verdict {
        let Some(response) = served.response::<DescribeProducersRequest>() else { return Ok(()) };
        let image = ledger.metadata.image_of(served.node);
        for topic in &response.topics {
            let Some(found) = image.topic_by_name(topic.name.as_str()) else { continue };
            for result in topic.partitions.iter().filter(|result| result.error_code == 0) {
                let tp = TopicPartition { topic_id: found.id, partition: PartitionIndex(result.partition_index) };
                if !is_damaged(ledger, (served.node, tp)) {
                    let verdict = self.judge_producers(ledger, (served.node, tp), &result.active_producers);
                    verdict.map_err(|what| failure!(Replica(served.node, tp), "in {tp} {what}"))?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn judge_new_leader(
        &self,
        ledger: &Ledger,
        replica: ReplicaId,
        producers: &[(ProducerId, ProducerEntry)],
    ) -> Result<(), String> {
        if is_damaged(ledger, replica) {
            return Ok(());
        }
        self.judge_producers(ledger, replica, &Vec::from_iter(producers.iter().map(as_described)))?;

        for (id, entry) in producers {
            let view = self.histories.view(ledger, replica, *id).expect("a leader has a replica");
            judge_retained(&view, entry).map_err(|what| explain(&what, *id, &view))?;
        }
        Ok(())
    }

    pub(super) fn judge_rewritten(
        &self,
        ledger: &Ledger,
        now: SimTime,
        replica: ReplicaId,
        state: &DerivedState,
        log: &DirectoryImage,
    ) -> Result<(), String> {
        let end = state.log_end_offset;
        let first_snapshot = match state.after {
            _ if is_damaged(ledger, replica) => return Ok(()),
            Rewrite::Compaction | Rewrite::Deletion | Rewrite::IndexRepair => end.plus(1),
            Rewrite::Roll | Rewrite::Seeding => end,
            Rewrite::Opening | Rewrite::Truncation | Rewrite::Replacement => Offset::ZERO,
        };
        self.judge_state(ledger, now, replica, &state.producers).map_err(|what| format!("it {what}"))?;

        for (offset, file) in with_extension(&log.files, "snapshot") {
            if offset < first_snapshot || log.corrupted.contains(&file.name) {
                continue;
            }
            match storage::ProducerState::decode_snapshot(&file.bytes, offset, WallMillis(0), i64::MAX) {
                Ok(stored) => {
                    self.judge_state(ledger, now, replica, &stored)
                        .map_err(|what| format!("its snapshot at {offset} {what}"))?;
                }
                Err(error) if matches!(state.after, Rewrite::Roll | Rewrite::Seeding) => {
                    return Err(format!("its new snapshot at {offset} is unreadable: {error}"));
                }
                // A power loss may have torn an older one, which the log then ignores too.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Compares a producer state with the batches below its end offset.
    fn judge_state(
        &self,
        ledger: &Ledger,
        now: SimTime,
        replica: ReplicaId,
        state: &storage::ProducerState,
    ) -> Result<(), String> {
        let end = state.end_offset();
        let mut ids: SortedSet<ProducerId> = self.histories.producer_ids(replica.1).collect();
        ids.extend(state.iter().map(|(id, _)| id));
        for id in ids {
            let Some(view) = self.histories.view(ledger, replica, id) else { continue };
            let view = view.of_state_at(end, now);
            let entry = state.get(id);
            judge_producer(&view, entry.map(|entry| as_described(&(id, *entry))).as_ref())
                .and_then(|()| entry.map_or(Ok(()), |entry| judge_retained(&view, entry)))
                .map_err(|what| explain(&what, id, &view))?;
        }

        let starts = state.iter().filter_map(|(_, entry)| entry.transaction_first_offset);
        expect_one_of("last stable offset", state.last_stable_offset(end), &[starts.fold(end, Offset::min)])
    }

    fn judge_producers(&self, ledger: &Ledger, replica: ReplicaId, reported: &[ProducerState]) -> Result<(), String> {
        let mut states: SortedMap<ProducerId, _> =
            self.histories.producer_ids(replica.1).map(|id| (id, None)).collect();
        for state in reported {
            states.insert(state.producer_id.into(), Some(state));
        }

        for (id, state) in states {
            let Some(view) = self.histories.view(ledger, replica, id) else { continue };
            judge_producer(&view, state).map_err(|what| explain(&what, id, &view))?;
        }
        Ok(())
    }
}

fn is_damaged(ledger: &Ledger, (broker, tp): ReplicaId) -> bool {
    ledger.corruption.is_corrupt(broker, tp)
        || ledger.nodes.replica(broker, tp).is_some_and(|replica| !replica.damaged.is_empty())
}

fn explain(what: &str, id: ProducerId, view: &ProducerView<'_>) -> String {
    format!("{what}, for producer {id}: {}", view.recent_history())
}

fn as_described((id, entry): &(ProducerId, ProducerEntry)) -> ProducerState {
    ProducerState::default()
        .with_producer_id((*id).into())
        .with_producer_epoch(entry.producer_epoch.0.into())
        .with_last_sequence(entry.batches.as_slice().last().map_or(-1, |batch| batch.last_sequence.0))
        .with_last_timestamp(entry.last_timestamp.0)
        .with_coordinator_epoch(entry.coordinator_epoch.0)
        .with_current_txn_start_offset(entry.transaction_first_offset.unwrap_or(Offset::UNKNOWN).0)
}

fn judge_producer(view: &ProducerView<'_>, state: Option<&ProducerState>) -> Result<(), String> {
    let positions = view.positions();
    let mut allowed = Vec::new();
    for position in &positions {
        let known = position.as_ref();
        allowed.push(known.map(|known| (i32::from(known.latest.batch.producer_epoch.0), known.last_sequence.0)));
    }
    // A copy can inherit an open transaction without any of its batches.
    if allowed.contains(&None) && state.is_some_and(|state| state.current_txn_start_offset >= 0) {
        let inherited = positions.iter().flatten().filter(|position| view.may_be_inherited(position.latest));
        allowed.extend(inherited.map(|position| Some((i32::from(position.latest.batch.producer_epoch.0), -1))));
    }
    let actual = state.map(|state| (state.producer_epoch, state.last_sequence));
    if !allowed.contains(&actual) {
        let text = |position: &Option<(i32, i32)>| match position {
            Some((epoch, sequence)) => format!("producer epoch {epoch} and last sequence {sequence}"),
            None => "no producer state".to_owned(),
        };
        let allowed = Vec::from_iter(allowed.iter().map(text)).join(", or ");
        return Err(format!("has {}, but its log calls for {allowed}", text(&actual)));
    }

    let start = state.map(|state| Offset(state.current_txn_start_offset)).filter(|start| *start != Offset::UNKNOWN);
    expect_one_of("transaction start", start, &view.transaction_starts())?;

    let Some(state) = state else { return Ok(()) };
    if let Some(epochs) = view.coordinator_epochs().into_iter().collect::<Option<Vec<_>>>() {
        expect_one_of("coordinator epoch", CoordinatorEpoch(state.coordinator_epoch), &epochs)?;
    }

    let mut timestamps = Vec::new();
    for latest in positions.iter().flatten().map(|position| position.latest) {
        let has_inherited_transaction = start.is_some() && view.may_be_inherited(latest);
        if latest.is_rewritten || has_inherited_transaction {
            return Ok(());
        }
        timestamps.push(latest.timestamp);
    }
    expect_one_of("last timestamp", state.last_timestamp, &timestamps)
}

/// Compares the batches that the leader would answer as duplicates, each by its offsets and its last sequence number.
fn judge_retained(view: &ProducerView<'_>, entry: &ProducerEntry) -> Result<(), String> {
    let batches = entry.batches.as_slice().iter();
    let reported = Vec::from_iter(batches.map(|batch| (batch.first_offset(), batch.last_offset, batch.last_sequence)));

    let mut allowed = Vec::new();
    for retained in view.retained() {
        let batch = &retained.written.batch;
        let expected = (batch.base_offset, batch.last_offset, retained.written.last_sequence());
        if retained.is_certain && !reported.contains(&expected) {
            return Err(format!("has forgotten the batch at offset {}", batch.base_offset));
        }
        allowed.push(expected);
    }
    for batch in reported {
        expect_one_of("retained batch", batch, &allowed)?;
    }
    Ok(())
}
