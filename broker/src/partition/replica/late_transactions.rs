//! Finds late transactions: those that stay open for longer than `transaction.max.timeout.ms`, by when a coordinator
//! would have aborted them (KIP-664). Driven by the retention check and by `report`.

use super::Replica;
use crate::clock::monotonic_now;
use runtime::time::format_wall;
use storage::producer_state::OpenTransaction;

impl Replica {
    /// Returns the number of offsets between the last stable offset and the high watermark.
    pub fn last_stable_offset_lag(&self) -> i64 {
        let high_watermark = self.state.high_watermark();
        (high_watermark.0 - self.log.last_stable_offset(high_watermark).0).max(0)
    }

    /// Returns whether this replica is the leader and has a late transaction.
    pub fn has_late_transaction(&self) -> bool {
        !self.late_transactions().is_empty()
    }

    /// Updates the ages of the open transactions. The leader logs each late one once.
    pub(super) fn check_late_transactions(&mut self) {
        let open = self.log.producers().open_transactions().map(|open| (open.first_offset, open.producer.id));
        self.transactions.ages.observe(open, monotonic_now());
        for late in self.late_transactions() {
            if self.transactions.ages.report((late.first_offset, late.producer.id)) {
                tracing::warn!(
                    topic = %self.topic,
                    partition = %self.id.partition,
                    start_offset = %late.first_offset,
                    producer_id = %late.producer.id,
                    producer_epoch = %late.producer.epoch,
                    last_timestamp = %format_wall(late.last_timestamp.0),
                    "transaction is open for longer than transaction.max.timeout.ms and holds back read_committed \
                     consumers: run `gregor transaction find-hanging`"
                );
            }
        }
    }

    fn late_transactions(&self) -> Vec<OpenTransaction> {
        let ages = &self.transactions.ages;
        let age_max_ms = self.context.transaction_timeout_max_ms;
        let is_late = |open: &OpenTransaction| {
            self.state.is_leader() && ages.is_late((open.first_offset, open.producer.id), monotonic_now(), age_max_ms)
        };
        self.log.producers().open_transactions().filter(is_late).collect()
    }
}
