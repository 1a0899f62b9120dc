//! Pure. Tells which batches of a `read_committed` fetch belong to aborted transactions (Kafka's `CompletedFetch`).

use collections::SortedSet;
use protocol::{messages::fetch_response::PartitionData, record_batch::BatchHeader};

/// The producer id and the first offset of each aborted transaction of one response, until its marker is passed.
#[derive(Default)]
pub(crate) struct AbortedTransactions(pub(super) SortedSet<(i64, i64)>);

impl AbortedTransactions {
    pub(crate) fn of(data: &PartitionData) -> Self {
        Self(data.aborted_transactions.iter().flatten().map(|it| (it.producer_id.0, it.first_offset)).collect())
    }

    /// Passes the next batch of the response, and returns whether it has aborted records.
    pub(crate) fn pass(&mut self, header: &BatchHeader) -> bool {
        let producer = header.producer_id.0;
        let current = self.0.range((producer, i64::MIN)..=(producer, header.last_offset().0)).next().copied();
        match current {
            Some(ended) if header.is_control() => {
                self.0.remove(&ended);
                false
            }
            Some(_) => header.is_transactional(),
            None => false,
        }
    }
}
