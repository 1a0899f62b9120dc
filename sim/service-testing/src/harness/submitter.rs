//! Submits a service's input one record at a time. An input that a fault has met is not repeated, because a second
//! attempt would hide what the first has left half done.

use super::{
    Shared, State, command_input,
    feeder::{BATCH_RECORDS_MIN, BATCHES_MAX, await_faults},
    http_input, now,
};
use crate::input::InputRecord;
use runtime::time;
use std::{sync::Arc, time::Duration};

/// How long the next batch waits for the service to send the previous one, so that it needs several Produce requests.
const SEND_WAIT: Duration = Duration::from_secs(2);
const BATCH_PAUSE: Duration = Duration::from_millis(100);
/// Keeps a short failure from using up the input.
const FAILURE_PAUSE: Duration = Duration::from_millis(300);
/// How many inputs are kept for an instance that refuses them: one for when it has had time to recover, one for after its
/// restart, and one for when the new process has had time too.
const RECOVERY_INPUTS: usize = 3;

pub async fn run(shared: Arc<Shared>) {
    loop {
        // A service that takes submissions has no other source of input.
        let records = shared.until(|state| state.take_due_input(0)).await;
        submit_all(&shared, &records).await;
    }
}

async fn submit_all(shared: &Shared, records: &[InputRecord]) {
    let batches: Vec<&[InputRecord]> = records.chunks(BATCH_RECORDS_MIN.max(records.len() / BATCHES_MAX)).collect();
    let mut remaining = records.len();
    for (index, batch) in batches.iter().enumerate() {
        if index > 0 && index == batches.len() - 1 {
            await_faults(shared).await;
        }
        for record in *batch {
            if remaining <= RECOVERY_INPUTS * shared.service.clients as usize {
                allow_recovery(shared).await;
            }
            remaining -= 1;
            let submission = match shared.service.input_url {
                Some(_) => http_input::submit(shared, record).await,
                None => command_input::submit(shared, record).await,
            };
            let is_acknowledged = submission.is_acknowledged;
            shared.update(|state| state.journal.end_submission(&record.id, submission));
            if !is_acknowledged {
                time::sleep(FAILURE_PAUSE).await;
            }
        }
        time::timeout(SEND_WAIT, shared.until(|state| is_sent(state, batch).then_some(()))).await.ok();
        time::sleep(BATCH_PAUSE).await;
    }
}

/// Gives an instance that refuses its input as much time as one that makes no progress. If it has had that time, and an
/// error allows it to stop, restarts it.
async fn allow_recovery(shared: &Shared) {
    if shared.state.lock().journal.refusing_instances().next().is_none() {
        return;
    }
    let timeout = shared.stall_timeout();
    if shared.update(|state| state.journal.unrecovered_instance(timeout).is_some() && shared.restart_stopped(state)) {
        return;
    }

    loop {
        let faults_end_at = shared.state.lock().journal.faults_end_at();
        if now() >= faults_end_at + shared.stall_timeout() {
            return;
        }
        // Without input, the service can make no progress of its own.
        shared.state.lock().journal.progress(now());
        time::sleep(FAILURE_PAUSE).await;
    }
}

fn is_sent(state: &State, batch: &[InputRecord]) -> bool {
    // Ids grow in the order of the input.
    state.journal.unsent_submissions().all(|id| *id < batch[0].id)
}
