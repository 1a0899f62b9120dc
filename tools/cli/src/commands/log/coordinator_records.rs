//! Pure. Formats the records of `__transaction_state` and `__share_group_state` as Kafka's
//! `TransactionLogMessageParser` and `ShareGroupStateMessageParser` do.

use protocol::record_batch::Record;
use serde_json::{Value, json};
use shares::record::{ShareStateRecord, ShareStateValue};
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::{RecordError, TransactionRecord},
};

/// Returns the key and payload part of the line of a record of `__transaction_state`.
pub fn transaction_text(record: &Record) -> String {
    let value = record.value.as_deref();
    let TransactionRecord { id, metadata } =
        match TransactionRecord::decode(record.key.as_deref().unwrap_or_default(), value) {
            Ok(decoded) => decoded,
            Err(error) => return error_text(record, &error),
        };
    let payload = match (metadata, value) {
        (Some(metadata), Some(&[high, low, ..])) => {
            json!({"version": i16::from_be_bytes([high, low]).to_string(), "data": data(&metadata)}).to_string()
        }
        _ => "<DELETE>".to_owned(),
    };
    format!(" key: {} payload: {payload}", json!({"type": "0", "data": {"transactionalId": &*id}}))
}

/// Returns the fields of `TransactionLogValue` in order, without the tagged fields that have their default value.
fn data(metadata: &TransactionMetadata) -> Value {
    let previous_id = metadata.last_producer.map(|last| last.id).filter(|id| *id != metadata.producer.id);
    let topics = metadata.partitions.iter().map(|(topic, indexes)| {
        json!({"topic": &**topic, "partitionIds": indexes.iter().map(|index| index.0).collect::<Vec<_>>()})
    });
    let topics = if metadata.state == TransactionState::Empty { Value::Null } else { topics.collect() };
    let fields = [
        ("producerId", Some(json!(metadata.producer.id))),
        ("previousProducerId", previous_id.map(|id| json!(id))),
        ("nextProducerId", metadata.next_producer_id.map(|id| json!(id))),
        ("producerEpoch", Some(json!(metadata.producer.epoch))),
        ("transactionTimeoutMs", Some(json!(metadata.timeout_ms))),
        ("transactionStatus", Some(json!(metadata.state as i8))),
        ("transactionPartitions", Some(topics)),
        ("transactionLastUpdateTimestampMs", Some(json!(metadata.last_update))),
        ("transactionStartTimestampMs", Some(json!(metadata.start.map_or(-1, |start| start.0)))),
        ("clientTransactionVersion", Some(metadata.version.level()).filter(|level| *level != 0).map(Value::from)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Like [`transaction_text`], for `__share_group_state`.
pub fn share_state_text(record: &Record) -> String {
    let ShareStateRecord { key, value } =
        match ShareStateRecord::decode(record.key.as_deref().unwrap_or_default(), record.value.as_deref()) {
            Ok(decoded) => decoded,
            Err(error) => return error_text(record, &error),
        };
    let kind = if value.as_ref().is_some_and(|value| value.snapshot_times.is_none()) { "1" } else { "0" };
    let key = json!({"groupId": key.group_id, "topicId": key.tp.topic_id.to_string(), "partition": key.tp.partition.0});
    let payload = value.map(|value| json!({"version": "0", "data": share_data(&value)}).to_string());
    format!(" key: {} payload: {}", json!({"type": kind, "data": key}), payload.as_deref().unwrap_or("<DELETE>"))
}

/// Like [`data`], for `ShareSnapshotValue` and `ShareUpdateValue`.
fn share_data(value: &ShareStateValue) -> Value {
    let state = &value.state;
    let times = value.snapshot_times;
    let batches = state.batches.iter().map(|batch| {
        json!({
            "firstOffset": batch.first_offset.0,
            "lastOffset": batch.last_offset.0,
            "deliveryState": batch.state as i8,
            "deliveryCount": batch.delivery_count,
        })
    });
    let fields = [
        ("snapshotEpoch", Some(json!(value.snapshot_epoch))),
        ("stateEpoch", times.map(|_| json!(state.state_epoch.0))),
        ("leaderEpoch", Some(json!(state.leader_epoch.0))),
        ("startOffset", Some(json!(state.start_offset.map_or(-1, |start| start.0)))),
        ("deliveryCompleteCount", Some(state.delivery_complete_count).filter(|count| *count != -1).map(Value::from)),
        ("createTimestamp", times.map(|(created, _)| json!(created))),
        ("writeTimestamp", times.map(|(_, written)| json!(written))),
        ("stateBatches", Some(batches.collect())),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn error_text(record: &Record, error: &RecordError) -> String {
    match error {
        RecordError::UnknownKey(kind) => {
            format!(" key: Unknown record type {kind} at offset {}, skipping.", record.offset)
        }
        _ => format!(" key: Error at offset {}, skipping. {error}", record.offset),
    }
}
