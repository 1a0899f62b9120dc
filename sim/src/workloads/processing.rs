//! The application behind a consumer: it takes its `processing_time` for each record, and gives up when it has not
//! caught up in time at the end of the run.

use super::{CATCH_UP_TIMEOUT, ClientSpec, emit_polled};
use client::{ConsumerRecord, consumer::Consumer};
use runtime::{
    sync::Shutdown,
    time::{self, Instant},
};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

/// How much of a timer's lateness the next record makes up for, so that a real run keeps the same pace.
const TIMER_SLACK: Duration = Duration::from_millis(2);

pub(super) struct RecordProcessor {
    reader: u32,
    processing_time: Duration,
    catch_up_timeout: Duration,
    stopping: Shutdown,
    gives_up_at: Arc<OnceLock<Instant>>,
}

impl RecordProcessor {
    pub(super) fn new(spec: &ClientSpec, reader: u32) -> Self {
        let processing_time = spec.workload.processing_time().0;
        let stopping = spec.signals.stopping.clone();
        Self { reader, processing_time, catch_up_timeout: spec.catch_up_timeout, stopping, gives_up_at: Arc::default() }
    }

    /// Shares the time to catch up with the client's other processes, so that a loop of crashes cannot extend it.
    pub(super) fn share_deadline(&mut self, deadline: Arc<OnceLock<Instant>>) {
        self.gives_up_at = deadline;
    }

    /// Returns the end of the time to catch up, which starts with the first call.
    pub(super) fn gives_up_at(&self) -> Instant {
        let gives_up_at = *self.gives_up_at.get_or_init(|| time::now() + self.catch_up_timeout);
        runtime::mark!(
            time::now() + self.catch_up_timeout > gives_up_at + CATCH_UP_TIMEOUT,
            "consumer needs the scenario's timeouts to catch up"
        );
        gives_up_at
    }

    /// Processes the records of one poll, and records each in the history once it is done. If it gives up, it moves the
    /// consumer back to the records that are left.
    pub(super) async fn process(&self, consumer: &Consumer, records: &[ConsumerRecord]) {
        let mut done_at = time::now();
        for (index, record) in records.iter().enumerate() {
            if !self.work_on_record(&mut done_at).await {
                for left in records[index..].iter().rev() {
                    consumer.seek(&left.offset_to_commit().0, left.offset);
                }
                return;
            }
            emit_polled(record, self.reader);
        }
    }

    /// Takes the time for the record after the one that was due at `done_at`. Returns `false` if it gives up.
    pub(super) async fn work_on_record(&self, done_at: &mut Instant) -> bool {
        if self.processing_time.is_zero() {
            return true;
        }
        *done_at = self.next_done_at(*done_at);
        self.work_until(*done_at).await
    }

    /// Returns when the next record is done, if the previous one was due at `done_at`.
    pub(super) fn next_done_at(&self, done_at: Instant) -> Instant {
        (done_at + TIMER_SLACK).max(time::now()) + self.processing_time - TIMER_SLACK
    }

    /// Returns `false` if the time to catch up ends first.
    pub(super) async fn work_until(&self, done_at: Instant) -> bool {
        let given_up = async {
            self.stopping.requested().await;
            time::sleep_until(self.gives_up_at()).await;
        };
        time::timeout_at(done_at, given_up).await.is_err()
    }
}
