//! Pure. Formats the records of `__transaction_state` as Kafka's `TransactionLogMessageParser` does.

use protocol::record_batch::Record;
use serde_json::{Value, json};
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::{RecordError, TransactionRecord},
};

/// Returns the key and payload part of a record's line.
pub fn record_text(record: &Record) -> String {
    let (offset, value) = (record.offset, record.value.as_deref());
    let TransactionRecord { id, metadata } =
        match TransactionRecord::decode(record.key.as_deref().unwrap_or_default(), value) {
            Ok(decoded) => decoded,
            Err(RecordError::UnknownKey(kind)) => {
                return format!(" key: Unknown record type {kind} at offset {offset}, skipping.");
            }
            Err(error) => return format!(" key: Error at offset {offset}, skipping. {error}"),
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
