//! Submits an input with the user's command, which usually writes a row to the service's outbox.

use super::{Problem, Shared, now};
use crate::{input::InputRecord, journal::Submission};
use runtime::time;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the command. No fault strikes it, so its failure ends the run without a verdict.
pub async fn submit(shared: &Shared, record: &InputRecord) -> Submission {
    // The service may still be creating its tables.
    let is_first = shared.state.lock().journal.submissions.is_empty();
    let retry_until = now() + if is_first { shared.scenario.start_timeout() } else { Duration::ZERO };

    shared.update(|state| state.journal.begin_submission(now(), &record.id));
    while let Err((what, output)) = shared.run_tool("input", &record.command, record.value.clone()).await {
        if now() >= retry_until {
            shared.update(|state| state.unavailable = Some(Problem::of_command(what, output)));
            return std::future::pending().await;
        }
        shared.update(|state| state.disturb());
        time::sleep(RETRY_INTERVAL).await;
    }
    Submission { process: Default::default(), ended_at: now(), is_acknowledged: true, response: "exit code 0".into() }
}
