//! Logging to standard error, as text or as one JSON object per line.
//!
//! Messages that bypass the filter (the node is ready, or why it failed) use the same format, so that a JSON log
//! contains only JSON.
//!
//! The JSON formatter is not tracing-subscriber's, because that one writes a key twice when an event has a field named
//! `target` or `message`, as some of gregor's events do, and a parser then loses one of the two values.

mod limit;

use limit::RateLimit;
use runtime::{
    log_writer::LogWriter,
    time::{format_wall, wall_now},
};
use serde_json::{Map, Value};
use std::{
    backtrace::{Backtrace, BacktraceStatus},
    fmt,
    io::{self, Write},
    panic,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{
    EnvFilter,
    fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields, format::Writer, time::FormatTime},
    layer::SubscriberExt,
    registry::LookupSpan,
    util::SubscriberInitExt,
};

/// The environment variable that sets the log filter.
const FILTER_VARIABLE: &str = "GREGOR_LOG";
/// The environment variable that sets the log format.
pub const FORMAT_VARIABLE: &str = "GREGOR_LOG_FORMAT";

/// The maximum time that an exiting process waits for queued log lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl LogFormat {
    /// Parses `text` or `json`, ignoring case.
    pub fn parse(text: &str) -> Option<Self> {
        clap::ValueEnum::from_str(text.trim(), true).ok()
    }
}

/// The logging options from the command line or the environment.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// The filter from `--log`.
    pub filter: Option<String>,
    /// The format from `--log-format`, or else from `GREGOR_LOG_FORMAT`.
    pub format: Option<LogFormat>,
}

impl LogOptions {
    /// Reads the format from the environment. Used by Kafka's tools, which have no logging options.
    pub fn from_env() -> Self {
        let format = std::env::var(FORMAT_VARIABLE).ok().and_then(|text| LogFormat::parse(&text));
        Self { filter: None, format }
    }

    /// Starts logging to standard error. The filter is the first that is set of `--log`, `GREGOR_LOG` and `default`.
    pub fn start(self, default: &str) {
        let filter = match self.filter {
            Some(filter) => EnvFilter::new(filter),
            None => EnvFilter::try_from_env(FILTER_VARIABLE).unwrap_or_else(|_| EnvFilter::new(default)),
        };
        // The simulator's dependencies enable colors, which break searches in log files.
        let logs = tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter).with_writer(|| LogOutput);
        match self.format.unwrap_or(LogFormat::Text) {
            LogFormat::Text => logs.with_timer(RuntimeClock).finish().with(RateLimit::default()).init(),
            LogFormat::Json => {
                let _ = IS_JSON.set(());
                logs.event_format(JsonLines).finish().with(RateLimit::default()).init();
                log_panics();
            }
        }
    }
}

static BACKGROUND: OnceLock<Arc<LogWriter>> = OnceLock::new();

/// Moves log output to a background thread, so that logging never blocks on standard error. The process must call
/// [`flush`] before it exits.
///
/// # Errors
/// The thread cannot be spawned.
pub fn write_in_background() -> io::Result<()> {
    let _ = BACKGROUND.set(LogWriter::start(io::stderr())?);
    log_panics();
    Ok(())
}

/// Waits until the queued log lines are written, for at most `FLUSH_TIMEOUT`.
pub fn flush() {
    if let Some(writer) = BACKGROUND.get() {
        writer.flush(FLUSH_TIMEOUT);
    }
}

/// Returns the number of log lines that were dropped because the queue was full or a write failed.
pub fn dropped_lines() -> u64 {
    BACKGROUND.get().map_or(0, |writer| writer.dropped())
}

fn log_panics() {
    panic::set_hook(Box::new(|panic| {
        let trace = Some(Backtrace::capture()).filter(|trace| trace.status() == BacktraceStatus::Captured);
        announce(Level::ERROR, &trace.map_or_else(|| panic.to_string(), |trace| format!("{panic}\n{trace}")));
        // The process may not survive the panic.
        flush();
    }));
}

/// Writes a line, newline included, to standard error, after the log lines that are queued.
pub fn write_line(line: &[u8]) {
    match BACKGROUND.get() {
        Some(writer) => writer.push(line),
        None => drop(io::stderr().write_all(line)),
    }
}

/// The subscriber's writer. It never fails, because the subscriber would report the error with `eprintln!`, which
/// panics.
struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write_line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Set if the log format is JSON.
static IS_JSON: OnceLock<()> = OnceLock::new();

/// Writes a message to standard error in the configured format, bypassing the log filter.
pub fn announce(level: Level, message: &str) {
    if IS_JSON.get().is_none() {
        write_line(format!("gregor: {message}\n").as_bytes());
        return;
    }
    let mut line = base_fields(level, "gregor");
    line.insert("message".into(), message.into());
    write_line(format!("{}\n", Value::from(line)).as_bytes());
}

/// Timestamps log lines with the runtime's wall clock, which in a simulation is the simulated node's clock.
struct RuntimeClock;

impl FormatTime for RuntimeClock {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        writer.write_str(&format_wall(wall_now()))
    }
}

fn base_fields(level: Level, target: &str) -> Map<String, Value> {
    let pairs = [("timestamp", format_wall(wall_now())), ("level", level.to_string()), ("target", target.to_owned())];
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect()
}

/// Formats an event as one line of JSON: `timestamp`, `level`, `target`, `message`, the event's fields, and its
/// enclosing spans, the outermost first.
struct JsonLines;

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let metadata = event.metadata();
        let mut line = base_fields(*metadata.level(), metadata.target());
        event.record(&mut JsonFields(&mut line));
        let spans = context.event_scope().into_iter().flat_map(|scope| scope.from_root());
        let spans: Vec<Value> = spans
            .map(|span| {
                let extensions = span.extensions();
                let fields = extensions.get::<FormattedFields<N>>().map(|fields| fields.fields.as_str());
                let mut object = Map::from_iter([("name".to_owned(), span.name().into())]);
                if let Some(fields) = fields.filter(|fields| !fields.is_empty()) {
                    object.insert("fields".into(), fields.into());
                }
                Value::from(object)
            })
            .collect();
        if !spans.is_empty() {
            line.insert("spans".into(), spans.into());
        }
        writeln!(writer, "{}", Value::from(line))
    }
}

/// Writes an event's fields into a JSON object. A field whose name is already taken gets the prefix `field.`.
struct JsonFields<'a>(&'a mut Map<String, Value>);

impl JsonFields<'_> {
    fn put(&mut self, field: &Field, value: Value) {
        let name =
            if self.0.contains_key(field.name()) { format!("field.{}", field.name()) } else { field.name().to_owned() };
        self.0.insert(name, value);
    }
}

impl Visit for JsonFields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.put(field, value.to_string().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[derive(Clone, Default)]
    struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

    impl Write for SharedBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("the lock is not poisoned").extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn json_log_writes_one_object_per_line_and_prefixes_colliding_fields() {
        let buffer = SharedBuffer::default();
        let writer = buffer.clone();
        let logs = tracing_subscriber::fmt().event_format(JsonLines).with_writer(move || writer.clone());
        tracing::subscriber::with_default(logs.finish(), || {
            let span = tracing::info_span!("request", api = "Produce");
            let _inside = span.enter();
            tracing::info!(count = 3, is_late = true, "two\nlines \"quoted\"");
            tracing::warn!(level = "mine", topic = %"orders", "field name collides");
        });
        let bytes = buffer.0.lock().expect("the lock is not poisoned").clone();
        let text = String::from_utf8(bytes).expect("valid UTF-8");
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).expect("the line is JSON")).collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert_eq!(lines[0]["message"], "two\nlines \"quoted\"");
        assert_eq!((&lines[0]["count"], &lines[0]["is_late"]), (&Value::from(3), &Value::from(true)));
        assert_eq!((&lines[0]["level"], &lines[0]["spans"][0]["name"]), (&"INFO".into(), &"request".into()));
        assert_eq!((&lines[1]["level"], &lines[1]["field.level"]), (&"WARN".into(), &"mine".into()));
        assert_eq!(lines[1]["topic"], "orders");
    }
}
