//! Delivery reports for the console producers. Results are reported as they arrive, while the main thread blocks on
//! standard input.

use crate::output::CliError;
use client::producer::{FutureRecordMetadata, ProduceError, RecordMetadata};
use runtime::{
    sync::mpsc,
    task::{self, JoinHandle},
};

/// The number of records in flight at which [`DeliveryReporter::push`] starts to wait.
const IN_FLIGHT_MAX: usize = 10_000;

/// A queue of records in flight, each with a value that is passed to the report callback.
pub struct DeliveryReporter<T> {
    queue: mpsc::Sender<(T, FutureRecordMetadata)>,
    reporter: JoinHandle<()>,
}

impl<T: Send + 'static> DeliveryReporter<T> {
    /// Starts a task that calls `report` for each record, in order.
    pub fn start(mut report: impl FnMut(T, Result<RecordMetadata, ProduceError>) + Send + 'static) -> Self {
        let (queue, mut queued) = mpsc::channel::<(T, FutureRecordMetadata)>(IN_FLIGHT_MAX);
        let reporter = task::spawn("delivery-reporter", async move {
            while let Some((value, delivery)) = queued.recv().await {
                report(value, delivery.await);
            }
        });
        Self { queue, reporter }
    }

    /// Queues a record's pending delivery. Waits while the queue is full.
    pub async fn push(&self, value: T, delivery: FutureRecordMetadata) {
        // The send fails only after the reporter has panicked, which `finish` returns as an error.
        let _ = self.queue.send((value, delivery)).await;
    }

    /// Waits until every record has been reported.
    ///
    /// # Errors
    /// Fails if the report callback panicked.
    pub async fn finish(self) -> Result<(), CliError> {
        drop(self.queue);
        Ok(self.reporter.await?)
    }
}
