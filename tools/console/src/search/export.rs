//! Sends the records of a search as JSON lines, in chunks of a bounded size however large a record is.

use super::Scan;
use administration::records;
use bytes::Bytes;
use runtime::sync::mpsc;
use std::io::{self, BufWriter, Write};

const CHUNK_BYTES: usize = 64 << 10;

/// Takes the parts of a response's body.
pub(crate) type Chunks = mpsc::Sender<io::Result<Bytes>>;

/// Blocks its thread until the browser has taken the previous chunk, or has gone.
struct ChunkWriter<'a>(&'a Chunks);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.0.blocking_send(Ok(Bytes::copy_from_slice(chunk))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sends the records of the scan: up to the first that cannot be read, or if it `may_omit` those, all others. The scan's
/// notices say what is missing. It must run [`super::isolated`].
///
/// # Errors
/// The browser has gone.
pub(crate) async fn write_lines(scan: &mut Scan, may_omit: bool, chunks: &Chunks) -> io::Result<()> {
    while let Some((_, batch)) = scan.next().await.filter(|_| may_omit || scan.notices.is_empty()) {
        // A buffer writes when it is dropped. Across an await, that could be on a thread that must not block.
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(chunks));
        batch.iter().try_for_each(|record| records::write_json(&scan.decoder.decode(record), None, &mut out))?;
        out.flush()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use administration::schema_registry::RecordDecoder;
    use client::{ConsumerRecord, Offset, PartitionIndex, RecordHeader, TimestampType, TopicId, WallMillis};
    use serde_json::{Value, json};

    #[test]
    fn large_record_is_sent_whole_in_bounded_chunks() {
        let header = |key: &str, value: &'static str| RecordHeader { key: key.into(), value: Some(value.into()) };
        let value = "x".repeat(2 * CHUNK_BYTES) + "\0";
        let record = ConsumerRecord {
            topic: "t".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(0),
            offset: Offset(1),
            leader_epoch: protocol::ids::LeaderEpoch(0),
            timestamp: WallMillis(2),
            timestamp_type: TimestampType::CreateTime,
            key: Some(Bytes::from_static(b"\xffa")),
            value: Some(value.clone().into()),
            headers: vec![header("b", "1"), header("a", ""), header("b", "2")],
        };
        let (chunks, mut receiver) = mpsc::channel(1_000);
        records::write_json(&RecordDecoder::new(None, None).decode(&record), None, &mut ChunkWriter(&chunks)).unwrap();
        let sent: Vec<Bytes> = std::iter::from_fn(|| receiver.try_recv().ok()?.ok()).collect();
        assert!(sent.iter().all(|chunk| chunk.len() <= CHUNK_BYTES));
        let expected = json!({
            "topic": "t", "partition": 0, "offset": 1, "timestamp": 2, "key": "\u{fffd}a", "value": value,
            "headers": {"b": "2", "a": ""}, "key_base64": "/2E=",
            "headers_base64": [["b", "MQ=="], ["a", ""], ["b", "Mg=="]],
        });
        assert_eq!(serde_json::from_slice::<Value>(&sent.concat()).unwrap(), expected);
    }
}
