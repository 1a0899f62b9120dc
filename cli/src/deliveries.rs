//! Reports the results of produced records as they arrive, while the main thread blocks on standard input.

use crate::output::CliError;
use client::producer::{FutureRecordMetadata, ProduceError, RecordMetadata};
use runtime::{
    sync::mpsc,
    task::{self, JoinHandle},
};

/// How many records may be without a result before [`Deliveries::push`] waits.
const IN_FLIGHT_MAX: usize = 10_000;

/// Records in flight, each with a value that its report needs.
pub struct DeliveryReporter<T> {
    queue: mpsc::Sender<(T, FutureRecordMetadata)>,
    reporter: JoinHandle<()>,
}

impl<T: Send + 'static> DeliveryReporter<T> {
    /// Starts a task that calls `report` for each record, in order.
    pub fn start(mut report: impl FnMut(T, Result<RecordMetadata, ProduceError>) + Send + 'static) -> Self {
        let (queue, mut queued) = mpsc::channel::<(T, FutureRecordMetadata)>(IN_FLIGHT_MAX);
        let reporter = task::spawn(async move {
            while let Some((value, delivery)) = queued.recv().await {
                report(value, delivery.await);
            }
        });
        Self { queue, reporter }
    }

    /// Adds a record.
    pub async fn push(&self, value: T, delivery: FutureRecordMetadata) {
        // It fails only after a panic of the reporter, which `finish` returns.
        let _ = self.queue.send((value, delivery)).await;
    }

    /// Waits until every record is reported.
    ///
    /// # Errors
    /// When `report` panicked.
    pub async fn finish(self) -> Result<(), CliError> {
        drop(self.queue);
        Ok(self.reporter.await?)
    }
}
