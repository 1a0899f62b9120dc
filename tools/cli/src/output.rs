//! Command output: tables, JSON, progress and one-line error messages.

pub use protocol::wording::{comma_list, counted};

use crate::terminal;
use administration::{changes::ChangeFailure, escaping};
use comfy_table::{Table, presets};
use serde::Serialize;
use serde_json::Value;
use std::{fmt, process::ExitCode};

/// A failed command: the error message and the exit code.
#[derive(Debug)]
pub struct CliError {
    /// The message for standard error, usually one line.
    pub message: String,
    /// The process's exit code.
    pub code: u8,
}

impl CliError {
    /// Creates an error with exit code 1: the operation failed.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 1 }
    }

    /// Creates a usage error with exit code 2: the command line is invalid.
    pub fn usage(message: impl Into<String>) -> Self {
        Self { message: message.into(), code: 2 }
    }

    /// Creates the error of a change to `subject`, which says whether the change has happened.
    pub fn of_change(subject: impl fmt::Display, failure: impl Into<ChangeFailure>) -> Self {
        Self::new(format!("{subject}: {}", failure.into()))
    }

    /// Returns whether the command line is invalid.
    pub fn is_usage(&self) -> bool {
        self.code == 2
    }

    /// Prints the error of a command of the simulator, which may quote lines of a file, and returns the exit code.
    pub(crate) fn report_lines(self) -> ExitCode {
        crate::logging::summarise();
        crate::logging::announce_lines(tracing::Level::ERROR, &self.message);
        ExitCode::from(self.code)
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<E: std::error::Error + 'static> From<E> for CliError {
    fn from(error: E) -> Self {
        let mut message = error.to_string();
        let mut cause = error.source();
        while let Some(inner) = cause {
            let text = inner.to_string();
            if !message.contains(&text) {
                message = format!("{message}: {text}");
            }
            cause = inner.source();
        }
        let of_supervisor = (&error as &dyn std::any::Any).downcast_ref();
        if of_supervisor.is_some_and(supervisor::SupervisorError::is_usage) {
            Self::usage(message)
        } else {
            Self::new(message)
        }
    }
}

/// Says on standard error that the command has only printed its plan.
pub(crate) fn advise_execute() {
    crate::logging::announce(tracing::Level::INFO, "nothing was changed: add --execute to apply the plan");
}

/// Hides the panic of a task that returns from a blocking call after the command has ended, and finds tokio's timers
/// stopped. Masks the secrets in any other.
pub fn hide_panics_at_shutdown() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload().downcast_ref::<String>();
        if message.is_some_and(|message| message.ends_with("but it is being shutdown.")) {
            return;
        }
        let report = panic.to_string();
        if terminal::masked(&report) == report {
            previous_hook(panic);
        } else {
            crate::logging::announce_lines(tracing::Level::ERROR, &report);
        }
    }));
}

/// The exit code of a [`stdout_error`] after the reader closed the pipe, which a shell also reports for `SIGPIPE`. The
/// command exits without a message.
pub const BROKEN_PIPE: u8 = 141;
/// The exit code after a signal: 128 plus the number of `SIGINT`.
pub const INTERRUPTED: u8 = 130;

/// Converts an error from writing to standard output. A broken pipe gets the code [`BROKEN_PIPE`] and no message.
pub fn stdout_error(error: std::io::Error) -> CliError {
    match error.kind() {
        std::io::ErrorKind::BrokenPipe => CliError { message: String::new(), code: BROKEN_PIPE },
        _ => error.into(),
    }
}

/// The output format of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// A human-readable table.
    Table,
    /// One JSON document.
    Json,
}

/// Formats rows under headings, with each column as wide as its widest cell.
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut table = Table::new();
    // A mask changes the width of its cell.
    let rows = rows.iter().map(|row| Vec::from_iter(row.iter().map(|cell| terminal::masked(cell))));
    table.load_style(presets::NOTHING).set_header(headings).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt() + "\n"
}

/// Prints rows of strings or JSON values as a table, or as a JSON list of objects with the headings in lower case. A
/// missing value is a dash in the table and null in JSON, and numbers remain JSON numbers.
pub fn print_rows<T: Clone + Into<Value>>(
    format: OutputFormat,
    headings: &[&str],
    rows: &[Vec<T>],
) -> Result<(), CliError> {
    match format {
        OutputFormat::Table => {
            let cells = |row: &Vec<T>| row.iter().map(|value| cell(&value.clone().into())).collect();
            print!("{}", table(headings, &rows.iter().map(cells).collect::<Vec<_>>()));
            Ok(())
        }
        OutputFormat::Json => print_json(&json_rows(headings, rows)),
    }
}

/// Converts rows to the JSON list that [`print_rows`] prints.
pub fn json_rows<T: Clone + Into<Value>>(headings: &[&str], rows: &[Vec<T>]) -> Value {
    let object = |row: &Vec<T>| headings.iter().copied().map(json_key).zip(row.iter().cloned()).collect::<Value>();
    rows.iter().map(object).collect()
}

/// A change that a command has made: a sentence, and the same as a JSON object.
pub type ChangeReport = (String, Value);

/// Prints the changes that succeeded, one in each line or as a JSON list, and then [`report_failures`].
///
/// # Errors
/// The last failure.
pub fn print_changes(
    format: OutputFormat,
    outcomes: impl IntoIterator<Item = Result<ChangeReport, CliError>>,
) -> Result<(), CliError> {
    let mut objects = Vec::new();
    let mut failures = Vec::new();
    for outcome in outcomes {
        match outcome {
            Ok((_, object)) if format == OutputFormat::Json => objects.push(object),
            Ok((sentence, _)) => println!("{sentence}"),
            Err(failure) => failures.push(failure),
        }
    }
    if !objects.is_empty() {
        print_json(&objects)?;
    }
    report_failures(failures)
}

/// Prints every failure except the last.
///
/// # Errors
/// The last failure, which the caller prints.
pub fn report_failures(mut failures: Vec<CliError>) -> Result<(), CliError> {
    let last = failures.pop();
    for failure in failures.iter() {
        eprintln!("gregor: {failure}");
    }
    last.map_or(Ok(()), Err)
}

/// Returns a flag as a JSON boolean, or for a table as one of two words.
pub fn flag(format: OutputFormat, is_set: bool, [set, unset]: [&str; 2]) -> Value {
    match format {
        OutputFormat::Json => is_set.into(),
        OutputFormat::Table => if is_set { set } else { unset }.into(),
    }
}

/// Returns a size, if it is known, as a JSON number of bytes, or for a table with a unit.
pub fn bytes(format: OutputFormat, size: Option<u64>) -> Value {
    match format {
        OutputFormat::Json => size.into(),
        OutputFormat::Table => size.map(administration::text::format_bytes).into(),
    }
}

/// Returns the JSON key of a table's heading.
pub fn json_key(heading: &str) -> String {
    heading.to_lowercase().replace(['-', ' '], "_")
}

/// Formats a value as a table cell. A map of lists becomes `orders:0,1;payments:2`.
fn cell(value: &Value) -> String {
    let joined =
        |cells: Vec<String>, separator: &str| if cells.is_empty() { "-".to_owned() } else { cells.join(separator) };
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => escaping::word(text),
        Value::Array(items) => joined(items.iter().map(cell).collect(), ","),
        Value::Object(fields) => {
            joined(fields.iter().map(|(key, inner)| format!("{}:{}", escaping::word(key), cell(inner))).collect(), ";")
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

/// Prints a value as one JSON document, without its secrets.
pub fn print_json(value: &impl Serialize) -> Result<(), CliError> {
    terminal::write_json(&(serde_json::to_string_pretty(value)? + "\n"));
    Ok(())
}

/// Like [`print_json`], for the user's own data, or a credential that gregor has made for the user.
pub(crate) fn print_json_exactly(value: &impl Serialize) -> Result<(), CliError> {
    terminal::write_exactly(&(escaping::json(&serde_json::to_string_pretty(value)?) + "\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn table_pads_columns_to_widest_cell() {
        let rows = [vec!["orders".to_string(), "12".into()], vec!["a".into(), "3".into()]];
        insta::assert_snapshot!(table(&["TOPIC", "PARTITIONS"], &rows), @r"
        TOPIC   PARTITIONS
        orders  12
        a       3
        ");
    }

    #[test]
    fn cell_formats_json_values_and_prints_dash_when_missing() {
        let cells = [json!(null), json!(7), json!(0.5), json!("a"), json!({}), json!({"orders": [0, 1], "x": [2]})];
        assert_eq!(cells.map(|value| cell(&value)), ["-", "7", "0.5", "a", "-", "orders:0,1;x:2"]);
        assert_eq!(cell(&json!("é\u{1b}[31m\nFAKE")), "é\\u{1b}[31m\\nFAKE");
    }
}
