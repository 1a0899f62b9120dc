//! Captures the `tracing` output of a simulated run, with the virtual time and the node of each line.
//!
//! The level is `debug` for gregor's own crates and `warn` for all others.

use crate::{
    clock,
    recording::{RecordedEvent, Recorder},
};
use runtime::simulation::current_process;
use std::fmt;
use tracing::{
    Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
};

/// The number of characters after which a line is truncated.
const LINE_LENGTH_MAX: usize = 400;

/// Adds this thread's log lines to a recording until the guard is dropped.
pub fn capture(into: Recorder) -> tracing::subscriber::DefaultGuard {
    tracing::subscriber::set_default(LogCapture(into))
}

struct LogCapture(Recorder);

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let max_level = if metadata.target().starts_with("gregor_") { Level::DEBUG } else { Level::WARN };
        *metadata.level() <= max_level
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        let Some(here) = current_process() else { return };
        let mut line = Line::default();
        event.record(&mut line);
        let metadata = event.metadata();
        let level = metadata.level().as_str().to_ascii_lowercase();
        let target = metadata.target().to_owned();
        let what = RecordedEvent::Log { level, target, message: line.finish() };
        self.0.lock().log(clock::now(), here.node, what);
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// A log line: the message, followed by its fields.
#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Line {
    fn finish(mut self) -> String {
        self.message.push_str(&self.fields);
        match self.message.char_indices().nth(LINE_LENGTH_MAX) {
            Some((end, _)) => format!("{}…", &self.message[..end]),
            None => self.message,
        }
    }
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields.push_str(&format!(" {name}={value:?}")),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message = value.to_owned(),
            name => self.fields.push_str(&format!(" {name}={value}")),
        }
    }
}
