//! Captures the `tracing` output of a simulated run, with the virtual time and the node of each line.
//!
//! A recording has the level `info` for gregor's own crates, `debug` in its detail, and `warn` for all others. The lines
//! that a replay prints are those that the subscriber of the process enables, so `--log` means what it does for a real node.

use crate::{
    clock,
    recording::{RecordedEvent, Recorder},
};
use runtime::simulation::current_process;
use std::fmt;
use tracing::{
    Dispatch, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
    subscriber::DefaultGuard,
};

/// The number of characters after which a line of the recording is truncated.
const LINE_LENGTH_MAX: usize = 400;

/// Passes this thread's log lines to a recording until the guard is dropped. With `is_printed`, it also keeps those that
/// the subscriber of the process enables. Returns `None` if no line is needed.
pub fn capture(recorder: &Recorder, is_printed: bool) -> Option<DefaultGuard> {
    if recorder.options.traffic_interval.is_none() && !is_printed {
        return None;
    }
    let filter = if is_printed { tracing::dispatcher::get_default(Dispatch::clone) } else { Dispatch::none() };
    Some(tracing::subscriber::set_default(LogCapture { recorder: recorder.clone(), filter }))
}

struct LogCapture {
    recorder: Recorder,
    /// Selects the lines to print. It gets no line, but all spans, because a filter may name one.
    filter: Dispatch,
}

impl LogCapture {
    fn is_recorded(&self, metadata: &Metadata<'_>) -> bool {
        let max_level = if metadata.target().starts_with("gregor_") { Level::DEBUG } else { Level::WARN };
        self.recorder.options.traffic_interval.is_some() && metadata.is_event() && *metadata.level() <= max_level
    }
}

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.is_recorded(metadata) || self.filter.enabled(metadata)
    }

    /// The subscriber of the process has its own hint, and the higher one applies.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn event(&self, event: &tracing::Event<'_>) {
        let Some(here) = current_process() else { return };
        let metadata = event.metadata();
        let is_in_time = *metadata.level() < Level::DEBUG || self.recorder.options.detail.contains(&clock::now());
        let is_recorded = self.is_recorded(metadata) && is_in_time;
        if !is_recorded && !self.filter.enabled(metadata) {
            return;
        }
        let mut line =
            LogLine { level: *metadata.level(), target: metadata.target(), message: String::new(), fields: Vec::new() };
        event.record(&mut line);

        if is_recorded {
            self.recorder.lock().log(clock::now(), here.node, line.to_entry());
        }
        if self.filter.enabled(metadata) {
            self.recorder.lock().capture_log(clock::now(), here.node, line);
        }
    }

    fn new_span(&self, attributes: &span::Attributes<'_>) -> span::Id {
        self.filter.new_span(attributes)
    }

    fn record(&self, id: &span::Id, values: &span::Record<'_>) {
        self.filter.record(id, values);
    }

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, id: &span::Id) {
        self.filter.enter(id);
    }

    fn exit(&self, id: &span::Id) {
        self.filter.exit(id);
    }

    fn clone_span(&self, id: &span::Id) -> span::Id {
        self.filter.clone_span(id)
    }

    fn try_close(&self, id: span::Id) -> bool {
        self.filter.try_close(id)
    }
}

/// A log line of a simulated host.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// Its level.
    pub level: Level,
    /// The `tracing` target, which is the module path.
    pub target: &'static str,
    /// Its message.
    pub message: String,
    /// The names and the values of its other fields.
    pub fields: Vec<(&'static str, String)>,
}

impl LogLine {
    /// Returns the message, followed by the fields.
    pub fn text(&self) -> String {
        let fields = self.fields.iter().map(|(name, value)| format!(" {name}={value}"));
        self.message.clone() + &fields.collect::<String>()
    }

    fn to_entry(&self) -> RecordedEvent {
        let text = self.text();
        let message = match text.char_indices().nth(LINE_LENGTH_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        };
        RecordedEvent::Log { level: self.level.as_str().to_ascii_lowercase(), target: self.target.to_owned(), message }
    }
}

impl Visit for LogLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message = value.to_owned(),
            name => self.fields.push((name, value.to_owned())),
        }
    }
}
