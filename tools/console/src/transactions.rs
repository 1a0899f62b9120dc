//! Finds out whether transactional records are committed, aborted or still open.
//!
//! Below the last stable offset, a `read_committed` fetch lists the aborted transactions. Above it, the leader names
//! the open ones (DescribeProducers), and for those that have ended only their markers in the log say how.

mod aborted;
mod lookup;

pub(crate) use aborted::AbortedTransactions;
pub(crate) use lookup::TransactionOutcome;

use administration::health::ProbePlan;
use client::{ClientError, PartitionName};
use collections::{SortedMap, SortedSet};
use lookup::OutcomeLookup;
use protocol::messages::{
    DescribeProducersRequest, FetchRequest, WireBrokerId,
    describe_producers_request::TopicRequest,
    fetch_request::{FetchPartition, FetchTopic},
    fetch_response::PartitionData,
    topic_name,
};

/// The size of one fetch, and the bytes after which a lookup ends.
const FETCH_BYTES: i32 = 128 << 10;
const LOOKUP_BYTES_MAX: usize = 32 << 20;

/// A partition at its leader.
pub(crate) struct PartitionReader<'a> {
    pub(crate) brokers: &'a ProbePlan,
    pub(crate) address: &'a str,
    pub(crate) tp: &'a PartitionName,
}

impl PartitionReader<'_> {
    /// Returns the outcomes of the records at these offsets, without those that it cannot establish.
    pub(crate) async fn outcomes(&self, offsets: SortedSet<i64>) -> SortedMap<i64, TransactionOutcome> {
        let mut lookup = OutcomeLookup::new(offsets);
        let mut bytes = 0;
        let mut open = None;
        while bytes < LOOKUP_BYTES_MAX
            && let Some(offset) = lookup.next_offset()
            && let Ok(Some(data)) = self.fetch(offset, open.is_none()).await
        {
            let aborted = AbortedTransactions::of(&data);
            let records = data.records.unwrap_or_default();
            bytes += records.len();
            match &open {
                _ if data.error_code != 0 => {}
                Some(open) => lookup.read_unstable(&records, open),
                None if offset >= data.last_stable_offset => {
                    open = Some(self.open_transactions().await.unwrap_or_default());
                    continue;
                }
                None => lookup.read_stable(&records, aborted),
            }
            if lookup.next_offset() == Some(offset) {
                lookup.skip(data.error_code == 0 && offset >= data.high_watermark);
            }
        }
        lookup.outcomes
    }

    async fn fetch(&self, offset: i64, is_read_committed: bool) -> Result<Option<PartitionData>, ClientError> {
        let partition = FetchPartition::default()
            .with_partition(self.tp.partition.0)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default().with_topic(topic_name(&self.tp.topic)).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(WireBrokerId(-1))
            .with_session_epoch(-1)
            .with_isolation_level(is_read_committed.into())
            .with_topics(vec![topic]);
        let response = self.brokers.call_up_to(crate::search::FETCH_VERSION, self.address, &request).await?;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).next())
    }

    /// Returns the first offset of each open transaction, by its producer id.
    async fn open_transactions(&self) -> Result<SortedMap<i64, i64>, ClientError> {
        let topic = TopicRequest::default()
            .with_name(topic_name(&self.tp.topic))
            .with_partition_indexes(vec![self.tp.partition.0]);
        let request = DescribeProducersRequest::default().with_topics(vec![topic]);
        let response = self.brokers.call(self.address, &request).await?;
        let producers = response.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.active_producers);
        Ok(producers
            .map(|it| (it.producer_id.0, it.current_txn_start_offset))
            .filter(|(_, first)| *first >= 0)
            .collect())
    }
}
