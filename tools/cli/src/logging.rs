//! Logging to standard error, as text or as one JSON object per line.
//!
//! Messages that bypass the filter (the node is ready, or why it failed) use the same format, so that a JSON log
//! contains only JSON.
//!
//! In JSON, the fields of an event stay nested under `fields`. Events of gregor and of openraft have a field named
//! `target`, so a flattened object would have that key twice, and a parser would lose one of the values.

mod levels;
mod limit;

pub use administration::escaping;
use levels::AdjustableFilter;
pub use limit::summarise;

use levels::FilterSetter;
use limit::RateLimit;
use runtime::{
    log_writer::LogWriter,
    time::{format_wall, wall_now},
};
use secrets::Syntax;
use serde_json::json;
use std::{
    backtrace::{Backtrace, BacktraceStatus},
    fmt,
    io::{self, Write},
    panic,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tracing::{Event, Level, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{
    EnvFilter, Layer,
    fmt::{
        format::{Format, Json, JsonFields, Writer},
        time::FormatTime,
    },
    layer::{Context, SubscriberExt},
    reload,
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
    pub fn start(self, default: &str) -> AdjustableFilter {
        let filter = match self.filter {
            Some(filter) => EnvFilter::new(filter),
            None => EnvFilter::try_from_env(FILTER_VARIABLE).unwrap_or_else(|_| EnvFilter::new(default)),
        };
        let directives = filter.to_string();
        // The simulator's dependencies enable colors, which break searches in log files.
        let logs = tracing_subscriber::fmt().with_ansi(false).with_writer(|| LogOutput);
        let setter = match self.format.unwrap_or(LogFormat::Text) {
            LogFormat::Text => {
                let logs = logs.with_timer(RuntimeClock).with_env_filter(filter).with_filter_reloading();
                let setter = filter_setter(logs.reload_handle());
                logs.finish().with(RateLimit).with(SkipSimulated).init();
                setter
            }
            LogFormat::Json => {
                let _ = IS_JSON.set(());
                let logs = logs.fmt_fields(JsonFields::new()).event_format(json_format());
                let logs = logs.with_env_filter(filter).with_filter_reloading();
                let setter = filter_setter(logs.reload_handle());
                logs.finish().with(RateLimit).with(SkipSimulated).init();
                log_panics();
                crate::output::hide_panics_at_shutdown();
                setter
            }
        };
        AdjustableFilter::new(&directives, setter)
    }
}

fn filter_setter<S: 'static>(handle: reload::Handle<EnvFilter, S>) -> FilterSetter {
    Box::new(move |filter| handle.reload(filter).expect("the log lasts as long as the process"))
}

/// Returns the format of the log, or `None` if the filter lets nothing pass. Call it before any simulated run, which has
/// a filter of its own.
pub fn enabled_format() -> Option<LogFormat> {
    let format = if IS_JSON.get().is_some() { LogFormat::Json } else { LogFormat::Text };
    (LevelFilter::current() != LevelFilter::OFF).then_some(format)
}

/// Drops the lines of simulated hosts. A replay collects them, because only the simulator knows their host and time.
struct SkipSimulated;

impl<S: Subscriber> Layer<S> for SkipSimulated {
    fn event_enabled(&self, _: &Event<'_>, _: Context<'_, S>) -> bool {
        !runtime::observe::is_simulated()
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
        announce_lines(Level::ERROR, &trace.map_or_else(|| panic.to_string(), |trace| format!("{panic}\n{trace}")));
        // The process may not survive the panic.
        flush();
    }));
}

/// Writes a block of lines, the last newline included, to standard error without its secrets, after the log lines that are queued.
pub fn write_line(line: &[u8]) {
    let line = String::from_utf8_lossy(line);
    let line = match IS_JSON.get() {
        Some(()) => secrets::mask(&escaping::json(&line), Syntax::Json),
        None => secrets::mask(&line, Syntax::Plain),
    };
    let line = escaping::block(&line);
    match BACKGROUND.get() {
        Some(writer) => writer.push(line.as_bytes()),
        None => drop(io::stderr().write_all(line.as_bytes())),
    }
}

/// The subscriber's writer. It never fails, because the subscriber would report the error with `eprintln!`, which
/// panics.
struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // The subscriber writes each event at once, so any line break but the last is from a value.
        let event = String::from_utf8_lossy(line);
        write_line(format!("{}\n", event.trim_end_matches('\n').replace('\n', "\\n")).as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Set if the log format is JSON.
static IS_JSON: OnceLock<()> = OnceLock::new();

/// Writes a message as one line to standard error in the configured format, bypassing the log filter.
pub fn announce(level: Level, message: &str) {
    match IS_JSON.get() {
        Some(()) => announce_lines(level, message),
        None => announce_lines(level, &escaping::word(message)),
    }
}

/// Like [`announce`], for a message that is laid out in lines.
pub(crate) fn announce_lines(level: Level, message: &str) {
    let message = crate::advice::with_connection(message.to_owned());
    if IS_JSON.get().is_none() {
        write_line(format!("{}{message}\n", protocol::wording::ERROR_PREFIX).as_bytes());
        return;
    }
    let line = json!({
        "timestamp": format_wall(wall_now()),
        "level": level.as_str(),
        "fields": { "message": message },
        "target": "gregor",
    });
    write_line(format!("{line}\n").as_bytes());
}

/// Timestamps log lines with the runtime's wall clock.
struct RuntimeClock;

impl FormatTime for RuntimeClock {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        writer.write_str(&format_wall(wall_now()))
    }
}

/// Returns the format with the keys `timestamp`, `level`, `fields`, `target` and `spans`, the outermost span first.
fn json_format() -> Format<Json, RuntimeClock> {
    Format::default().json().with_current_span(false).with_timer(RuntimeClock)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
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
    fn json_log_writes_one_object_per_line_and_keeps_colliding_fields() {
        let buffer = SharedBuffer::default();
        let writer = buffer.clone();
        let logs = tracing_subscriber::fmt()
            .fmt_fields(JsonFields::new())
            .event_format(json_format())
            .with_writer(move || writer.clone());
        tracing::subscriber::with_default(logs.finish(), || {
            let span = tracing::info_span!("request", api = "Produce");
            let _inside = span.enter();
            tracing::info!(count = 3, is_late = true, "two\nlines \"quoted\"");
            tracing::warn!(level = "mine", target = 2, topic = %"orders", "field name collides");
        });
        let bytes = buffer.0.lock().expect("the lock is not poisoned").clone();
        let text = String::from_utf8(bytes).expect("valid UTF-8");
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).expect("the line is JSON")).collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert_eq!(lines[0]["fields"], json!({"message": "two\nlines \"quoted\"", "count": 3, "is_late": true}));
        assert_eq!(lines[0]["spans"], json!([{"name": "request", "api": "Produce"}]));
        assert_eq!(lines[1]["level"], "WARN");
        assert_eq!(lines[1]["target"], module_path!());
        let fields = json!({"message": "field name collides", "level": "mine", "target": 2, "topic": "orders"});
        assert_eq!(lines[1]["fields"], fields);
    }
}
