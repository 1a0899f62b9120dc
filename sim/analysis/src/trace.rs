//! Pure. The trace of a run, for people: one line for each request with its response, between the events of the nodes
//! and clients and their log lines.
//!
//! A run only keeps the bytes on its network. They are decoded afterwards, so a trace cannot change the run. That network
//! has no TLS.

mod calls;
mod decoding;
mod details;
mod summary;

use crate::event_log::{self, all_event_lines};
use calls::{Call, Closing, FailedConnect, Traffic};
use collections::SortedMap;
use decoding::{CallDecoder, DecodedCall, Messages};
use protocol::ids::TopicId;
use sim::{
    recording::{
        ProcessState, RecordedEvent, RecordingEntry, SIMULATOR, filter::RunFilter, logs::LogLine, names::HostNames,
    },
    run::RunOutcome,
    time::{SimTime, in_seconds},
};
use std::{fmt, time::Duration};
use summary::{IdNames, shortened};

/// The most characters of an event or a log line.
const TEXT_LENGTH_MAX: usize = 800;

/// A message that was sent less than this before the end of the run may only have had no time to arrive.
const IN_FLIGHT: Duration = Duration::from_millis(500);

/// One line of a trace or of a log.
#[derive(Clone, Debug)]
pub struct TraceLine<'a> {
    /// When it happened, or when the request was sent, in seconds from the start of the timeline.
    pub seconds: f64,
    /// The host, or `sender -> recipient`.
    pub subject: String,
    /// What happened.
    pub text: String,
    /// The log line, if this is one.
    pub log: Option<&'a LogLine>,
}

impl TraceLine<'_> {
    /// Returns a log line as a JSON object with the keys of a node's log, and `seconds` and `node` for its `timestamp`.
    pub fn log_as_json(&self) -> Option<String> {
        let LogLine { level, target, message, fields } = self.log?;
        let mut all: serde_json::Map<_, _> =
            fields.iter().map(|(name, value)| (name.to_string(), value.as_str().into())).collect();
        all.insert("message".to_owned(), message.as_str().into());
        let line = serde_json::json!({
            "seconds": (self.seconds * 1e6).round() / 1e6,
            "node": self.subject,
            "level": level.as_str(),
            "fields": all,
            "target": target,
        });
        Some(line.to_string())
    }
}

impl fmt::Display for TraceLine<'_> {
    /// A width applies to the column of the subject.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = f.width().unwrap_or(0);
        write!(f, "{:>8.3}s  {:<width$}  {}", self.seconds, self.subject, self.text)
    }
}

/// Returns the lines of what a run has captured, in order of time: the trace, the log lines, or both.
///
/// A request is within the filter's time if it is in progress then. The filter's partition and group limit no log line.
pub fn lines<'a>(outcome: &'a RunOutcome, names: &HostNames, filter: &RunFilter) -> Vec<TraceLine<'a>> {
    let capture = &outcome.capture;
    let ended_at = outcome.recorded.last().map_or(SimTime::NEVER, |entry| entry.at);
    let tracer =
        Tracer { names, filter, setup_seconds: outcome.setup_seconds, ended_at, stops: stops(&outcome.recorded) };

    // At one instant, a host first decides and then sends.
    let mut lines = Vec::new();
    if capture.options.traffic {
        let events = all_event_lines(&outcome.recorded, names, filter, outcome.setup_seconds);
        lines.extend(events.iter().map(|event| TraceLine {
            subject: event.subject.clone(),
            ..tracer.line(event.seconds, event.node, &event.full_text())
        }));
    }
    lines.extend(capture.logs.iter().filter_map(|(at, host, log)| tracer.log_line(*at, *host, log)));
    let traffic = Traffic::of(&capture.packets);
    lines.extend(traffic.failed_connects.iter().filter_map(|attempt| tracer.connect_line(attempt)));
    lines.extend(tracer.call_lines(&traffic.calls, capture.topics.clone()));

    lines.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    lines
}

/// The end of a node's process.
struct Stop {
    at: SimTime,
    node: i32,
    state: ProcessState,
}

fn stops(entries: &[RecordingEntry]) -> Vec<Stop> {
    let stop = |entry: &RecordingEntry| match entry.what {
        RecordedEvent::Process { state } if state != ProcessState::Started => {
            Some(Stop { at: entry.at, node: entry.node, state })
        }
        _ => None,
    };
    entries.iter().filter_map(stop).collect()
}

struct Tracer<'a> {
    names: &'a HostNames,
    filter: &'a RunFilter,
    setup_seconds: f64,
    /// The end of the run.
    ended_at: SimTime,
    stops: Vec<Stop>,
}

impl Tracer<'_> {
    fn seconds(&self, at: SimTime) -> f64 {
        in_seconds(at.since_start()) - self.setup_seconds
    }

    fn line(&self, seconds: f64, host: i32, text: &str) -> TraceLine<'static> {
        let subject = if host == SIMULATOR { event_log::CLUSTER.to_owned() } else { self.names.name(host) };
        TraceLine { seconds, subject, text: shortened(text, TEXT_LENGTH_MAX), log: None }
    }

    fn line_between(&self, at: SimTime, hosts: [i32; 2], text: String) -> TraceLine<'static> {
        let subject = hosts.map(|host| self.names.name(host)).join(" -> ");
        TraceLine { seconds: self.seconds(at), subject, text, log: None }
    }

    fn includes_any(&self, hosts: &[i32]) -> bool {
        self.filter.node.is_none_or(|only| hosts.contains(&only))
    }

    fn log_line<'l>(&self, at: SimTime, host: i32, log: &'l LogLine) -> Option<TraceLine<'l>> {
        let seconds = self.seconds(at);
        if !self.filter.includes_time(seconds) || !self.includes_any(&[host]) {
            return None;
        }
        let text = format!("{}  {}", log.level, log.text());
        Some(TraceLine { log: Some(log), ..self.line(seconds, host, &text) })
    }

    fn connect_line(&self, attempt: &FailedConnect) -> Option<TraceLine<'static>> {
        let is_general = self.filter.partition.is_none() && self.filter.group.is_none();
        let is_shown =
            is_general && self.includes_any(&attempt.hosts) && self.filter.includes_time(self.seconds(attempt.at));
        let result = if attempt.is_refused { "refused" } else { "no answer" };
        is_shown.then(|| self.line_between(attempt.at, attempt.hosts, format!("connect: {result}")))
    }

    fn call_lines(&self, calls: &[Call], topics: SortedMap<TopicId, String>) -> Vec<TraceLine<'static>> {
        let mut decoder = CallDecoder::new(IdNames { topics, members: self.member_names(calls) });
        let mut lines = Vec::new();
        // A fetch depends on the earlier ones of its session, so the filter's time applies only after decoding.
        for call in calls.iter().filter(|call| self.includes_any(&[call.flow.from, call.flow.to])) {
            let decoded = if call.request.is_complete {
                let response = call.response.as_ref().map(|response| &response.bytes);
                decoder.decode(&self.names.name(call.flow.from), call.flow.to, &call.request.bytes, response)
            } else {
                DecodedCall::unreadable(&call.request.bytes, "incomplete")
            };
            lines.extend(self.call_line(call, &decoded));
        }
        lines
    }

    /// Returns, for each member id, the name of the client that has joined with it first.
    fn member_names(&self, calls: &[Call]) -> SortedMap<String, String> {
        let mut members = SortedMap::new();
        for call in calls {
            let response = call.response.as_ref().map(|response| &response.bytes);
            let Some(messages) = Messages::decode(&call.request.bytes, response) else { continue };
            if let Some(id) = messages.member_id() {
                members.entry(id.to_owned()).or_insert_with(|| self.names.name(call.flow.from));
            }
        }
        members
    }

    fn call_line(&self, call: &Call, decoded: &DecodedCall) -> Option<TraceLine<'static>> {
        let RunFilter { from_seconds, to_seconds, partition, group, .. } = self.filter;
        let is_shown = to_seconds.is_none_or(|to| self.seconds(call.request.sent_at) <= to)
            && partition.as_ref().is_none_or(|only| decoded.subjects().any(|subject| subject.covers(only)))
            && group.as_ref().is_none_or(|only| decoded.groups().any(|group| group == only));
        if !is_shown {
            return None;
        }

        let (request, response) = decoded.texts(partition.as_deref());
        let (result, ended_at) = self.result(call, &response, decoded.is_one_way);
        let line =
            self.line_between(call.request.sent_at, [call.flow.from, call.flow.to], format!("{request}: {result}"));
        from_seconds.is_none_or(|from| self.seconds(ended_at) >= from).then_some(line)
    }

    /// Returns what became of a request, and the last time at which it is known to have been in progress.
    fn result(&self, call: &Call, response: &str, is_one_way: bool) -> (String, SimTime) {
        let sent_at = call.request.sent_at;
        let after = |at: SimTime| duration(at.saturating_since(sent_at));
        let is_in_flight = |since: SimTime| self.ended_at.saturating_since(since) < IN_FLIGHT;
        if let Some(frame) = &call.response {
            return match frame.arrived_at {
                Some(at) => (format!("{response} ({})", after(at)), at),
                None if is_in_flight(frame.sent_at) => (
                    format!("{response} (sent after {}, just before the run ends)", after(frame.sent_at)),
                    frame.sent_at,
                ),
                None => {
                    let text = format!(
                        "no response: one was sent after {}, and never arrived: {response}",
                        after(frame.sent_at)
                    );
                    (text, frame.sent_at)
                }
            };
        }

        let interruption = self.interruption(call);
        let cause = interruption.as_ref().map(|(at, what)| format!("{what} after {}", after(*at)));
        let ended_at = interruption.map(|(at, _)| at);
        match (call.request.arrived_at, cause) {
            (Some(at), _) if is_one_way => (format!("no response is expected (arrives after {})", after(at)), at),
            (None, None) if is_in_flight(sent_at) => ("the run ends before the request arrives".to_owned(), sent_at),
            (None, cause) if call.request.is_complete => {
                let cause = cause.map(|cause| format!("; {cause}")).unwrap_or_default();
                (format!("no response: the request never arrived{cause}"), ended_at.unwrap_or(sent_at))
            }
            (_, Some(cause)) => (format!("no response: {cause}"), ended_at.unwrap_or(sent_at)),
            (_, None) => ("no response until the end of the run".to_owned(), SimTime::NEVER),
        }
    }

    /// Returns what has first ruled out a response, and when.
    fn interruption(&self, call: &Call) -> Option<(SimTime, String)> {
        let sent_at = call.request.sent_at;
        let closed = call.closed.map(|(at, closing)| {
            let what = match closing {
                Closing::By(host) => format!("{} closes the connection", self.names.name(host)),
                Closing::Reset => "the connection is reset".to_owned(),
                Closing::TimedOut => "the connection times out".to_owned(),
            };
            (at, what)
        });
        // Only the first stop after the connection was opened is that of a process which had the connection.
        let stop = self
            .stops
            .iter()
            .find(|stop| stop.at >= call.connected_at && [call.flow.from, call.flow.to].contains(&stop.node));
        let stopped = stop
            .filter(|stop| stop.at >= sent_at)
            .map(|stop| (stop.at, format!("{} {}", self.names.name(stop.node), stop.state.text())));
        stopped.into_iter().chain(closed).min_by_key(|(at, _)| *at)
    }
}

/// Writes a duration with a precision that suits its length.
fn duration(span: Duration) -> String {
    let millis = in_seconds(span) * 1_000.0;
    if millis < 9.95 {
        format!("{millis:.1} ms")
    } else if millis < 999.5 {
        format!("{millis:.0} ms")
    } else {
        format!("{:.1} s", in_seconds(span))
    }
}
