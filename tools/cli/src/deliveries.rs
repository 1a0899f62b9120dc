//! Delivery reports for the console producers. Results are reported as they arrive, while the main thread blocks on
//! standard input.

use crate::output::CliError;
use client::producer::{FutureRecordMetadata, ProduceError, RecordMetadata};
use futures_util::FutureExt;
use runtime::{
    sync::mpsc,
    task::{self, JoinHandle},
    time,
};
use std::{collections::VecDeque, time::Duration};

/// The number of records in flight at which [`DeliveryReporter::push`] starts to wait.
const IN_FLIGHT_MAX: usize = 10_000;
/// How long a record in flight holds back the reports of later ones.
const ORDER_WAIT: Duration = Duration::from_millis(100);

/// A queue of records in flight, each with a value that is passed to the report callback.
pub struct DeliveryReporter<T> {
    queue: mpsc::Sender<(T, FutureRecordMetadata)>,
    reporter: JoinHandle<()>,
}

impl<T: Send + 'static> DeliveryReporter<T> {
    /// Starts a task that calls `report` for each record. That is in order, except that a slow record is overtaken.
    pub fn start(report: impl FnMut(T, Result<RecordMetadata, ProduceError>) + Send + 'static) -> Self {
        let (queue, queued) = mpsc::channel::<(T, FutureRecordMetadata)>(IN_FLIGHT_MAX);
        Self { queue, reporter: task::spawn("delivery-reporter", report_all(queued, report)) }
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

async fn report_all<T, R, F>(mut queued: mpsc::Receiver<(T, F)>, mut report: impl FnMut(T, R))
where
    F: Future<Output = R> + Unpin,
{
    let mut waiting: VecDeque<(T, F)> = VecDeque::new();
    loop {
        if waiting.is_empty() {
            // Taking one record at a time from a full queue would wake the producer for each.
            let mut taken = Vec::from(waiting);
            queued.recv_many(&mut taken, IN_FLIGHT_MAX).await;
            waiting = taken.into();
        }
        let Some((value, mut delivery)) = waiting.pop_front() else { return };
        // The records of a batch complete together, so most need no timer.
        let mut outcome = (&mut delivery).now_or_never();
        if outcome.is_none() {
            outcome = time::timeout(ORDER_WAIT, &mut delivery).await.ok();
        }
        if let Some(result) = outcome {
            report(value, result);
            continue;
        }
        waiting.push_front((value, delivery));
        while waiting.len() < IN_FLIGHT_MAX {
            let Ok(later) = queued.try_recv() else { break };
            waiting.push_back(later);
        }
        for (value, mut delivery) in std::mem::take(&mut waiting) {
            let Some(result) = (&mut delivery).now_or_never() else {
                waiting.push_back((value, delivery));
                continue;
            };
            report(value, result);
            // The results of a task that has used up its turn would seem to be pending.
            task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::sync::oneshot;

    #[test]
    fn record_in_flight_does_not_hold_back_later_reports() {
        let (queue, queued) = mpsc::channel(2);
        let (first, slow) = oneshot::channel::<()>();
        let (second, fast) = oneshot::channel::<()>();
        assert!(queue.try_send((1, slow)).is_ok() && queue.try_send((2, fast)).is_ok());
        drop((queue, second));
        let mut first = Some(first);
        let mut lines = Vec::new();
        // The first record ends only when another has been reported.
        let report = |line: i32, _: Result<(), oneshot::error::RecvError>| {
            lines.push(line);
            drop(first.take());
        };
        task::block_on_real(report_all(queued, report));
        assert_eq!(lines, [2, 1]);
    }
}
