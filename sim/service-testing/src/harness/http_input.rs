//! Submits an input as an HTTP request. Like a load balancer, it takes the instances that listen in turn.

use super::{Shared, State, calls::CallResponse, now};
use crate::{
    gateway::HostCommand,
    http::{HttpOutcome, HttpRequest},
    input::InputRecord,
    journal::{Call, Process, Submission},
};
use runtime::time;
use scenario::{CallApi, Peer};
use sim::external::CallEffect;
use std::{sync::Arc, time::Duration};

const PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// How long the first request is repeated, because a service may listen before it works.
const WARM_UP: Duration = Duration::from_secs(10);
const WARM_UP_INTERVAL: Duration = Duration::from_millis(500);
/// How much of a response a message quotes.
const QUOTE_CHARS_MAX: usize = 300;

impl State {
    pub(super) fn note_listener(&mut self, process: Process) {
        if self.journal.is_alive(process) {
            self.journal.instance(process.instance).lacks_listener = false;
            self.journal.active_at = now();
        }
    }

    /// Returns a process that does not listen yet for each instance that is starting.
    fn starting(&self) -> Vec<Process> {
        let starting = self.journal.instances.iter().filter(|(_, status)| status.is_running && status.lacks_listener);
        starting.map(|(instance, _)| self.journal.process_of(*instance)).collect()
    }

    fn next_receiver(&self) -> Option<Process> {
        let mut ready = Vec::new();
        for (instance, status) in &self.journal.instances {
            if status.is_running && !status.lacks_listener && !self.instances[*instance].has_been_stopped {
                ready.push(self.journal.process_of(*instance));
            }
        }
        Some(ready[self.journal.submissions.len().checked_rem(ready.len())?])
    }
}

/// Finds out when each process has opened its port.
pub async fn watch_ports(shared: Arc<Shared>) {
    loop {
        let starting = shared.until(|state| Some(state.starting()).filter(|all| !all.is_empty())).await;
        for Process { instance, incarnation } in starting {
            shared.command(HostCommand::Probe { instance, incarnation });
        }
        time::sleep(PROBE_INTERVAL).await;
    }
}

/// Sends an input, and waits for the response for as long as the service takes. Ends the run if the service refuses the
/// input without any fault.
pub async fn submit(shared: &Shared, record: &InputRecord) -> Submission {
    let url = shared.service.http_input().expect("the service takes its input over HTTP");
    let request = HttpRequest::of_input(url, record);
    let warm_at = now() + WARM_UP;
    loop {
        let process = shared.until(|state| state.next_receiver()).await;
        let (submission, outcome) = attempt(shared, process, &record.id, request.clone()).await;
        if submission.is_acknowledged || shared.state.lock().journal.has_had_fault() {
            return submission;
        }

        let is_first = shared.state.lock().journal.submissions.is_empty();
        let is_mistake = matches!(outcome, HttpOutcome::Response { status: ..500, .. });
        if !is_first || is_mistake || now() >= warm_at {
            shared.update(|state| state.give_up(why_refused(&record.id, &request, &outcome)));
            return std::future::pending().await;
        }
        time::sleep(WARM_UP_INTERVAL).await;
    }
}

async fn attempt(shared: &Shared, process: Process, id: &str, request: HttpRequest) -> (Submission, HttpOutcome) {
    shared.update(|state| state.journal.begin_submission(now(), id));
    let api = CallApi { peer: Peer::Http, operation: request.method.clone() };
    let call = shared.begin_call(process, Call::new(api, CallEffect::Commits, vec![id.to_owned()])).await;
    let outcome = if call.is_ok() {
        shared.command(HostCommand::Request { instance: process.instance, request });
        shared.until(|state| state.http_outcome.take()).await
    } else {
        HttpOutcome::NoResponse("the process has ended".into())
    };

    let mut submission =
        Submission { process, ended_at: now(), is_acknowledged: false, response: "no response".into() };
    if let (Ok(call), HttpOutcome::Response { status, .. }) = (call, &outcome) {
        submission.is_acknowledged = (200..300).contains(status);
        submission.response = format!("status {status}");
        let error = (!submission.is_acknowledged).then(|| submission.response.clone());
        shared.end_call(call, CallResponse { error, ..CallResponse::default() }).await;
    }
    (submission, outcome)
}

fn why_refused(id: &str, request: &HttpRequest, outcome: &HttpOutcome) -> String {
    let subject = format!("{} {} with {id}", request.method, request.path);
    let (status, detail) = match outcome {
        HttpOutcome::Response { status, detail } => (status, detail),
        HttpOutcome::NoResponse(why) => {
            return format!("{subject} got no response ({why}): check --input-url and --value");
        }
    };
    let advice = match status {
        300..=399 => "only a 2xx acknowledges an input, so write the final URL in --input-url",
        401 | 403 => "give it credentials, such as --input-header 'Authorization: Bearer TOKEN'",
        404 | 405 => "check the path and the method in --input-url",
        409 => "put {id} in each field that must be unique, and reset its state with --setup",
        415 => "write --input-header 'Content-Type: TYPE'",
        _ => "give it input that it accepts (--value or --samples)",
    };
    let words = Vec::from_iter(detail.split_whitespace()).join(" ");
    let quote: String = words.chars().filter(|symbol| !symbol.is_control()).take(QUOTE_CHARS_MAX).collect();
    if quote.is_empty() {
        return format!("{subject} got status {status}: {advice}");
    }
    format!("{subject} got status {status} ({quote}): {advice}")
}
