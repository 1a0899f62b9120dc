//! Pure. Errors, which are one short line whatever the input was.

use std::fmt::Display;

use serde_json::Value;

/// Why an operation on a schema failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The schema is invalid or exceeds a limit.
    #[error("{0}")]
    Schema(String),
    /// The record does not match the schema or exceeds a limit.
    #[error("{}", located("field", field, problem))]
    Record {
        /// A path such as `items[2].price`, or nothing for the whole record.
        field: String,
        /// What is wrong there.
        problem: String,
    },
    /// The comparison needs a rule that is not implemented, or exceeds a limit.
    #[error("cannot decide whether the schemas are compatible: {0}")]
    Undecided(String),
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// A problem that collects its path on the way out of a recursion. The public operation makes it an [`Error`].
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    path: String,
    problem: String,
}

/// Returns a [`Failure`] with a formatted text.
macro_rules! fail {
    ($($text:tt)*) => { return Err($crate::error::Failure::new(format!($($text)*))) };
}
pub(crate) use fail;

impl Failure {
    pub fn new(problem: impl Display) -> Failure {
        Failure { path: String::new(), problem: one_line(&problem.to_string()) }
    }

    pub fn expected(what: impl Display, found: &Value) -> Failure {
        let found = match found {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            Value::String(text) => format!("\"{}\"", one_line(text)),
            scalar => scalar.to_string(),
        };
        Failure::new(format!("expected {what}, found {found}"))
    }

    pub fn in_field(mut self, name: &str) -> Failure {
        let dot = if self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{}{dot}{}", one_line(name), self.path);
        self
    }

    pub fn in_item(self, index: usize) -> Failure {
        self.in_field(&format!("[{index}]"))
    }

    pub fn in_reference(self, name: &str) -> Failure {
        Failure::new(format!("in the reference `{name}`: {}", self.of_schema()))
    }

    pub fn of_schema(self) -> Error {
        Error::Schema(located("at", &one_line(&self.path), &self.problem))
    }

    pub fn of_record(self) -> Error {
        Error::Record { field: one_line(&self.path), problem: self.problem }
    }

    pub fn of_comparison(self) -> Error {
        Error::Undecided(self.problem)
    }
}

fn located(prefix: &str, path: &str, problem: &str) -> String {
    if path.is_empty() { problem.to_owned() } else { format!("{prefix} `{path}`: {problem}") }
}

/// The start of `text`, without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let mut characters = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let line: String = characters.by_ref().take(300).collect();
    if characters.next().is_some() { line + "..." } else { line }
}

/// The first few of `names`, for a message.
pub(crate) fn listed(names: impl IntoIterator<Item = impl Display>) -> String {
    let mut names = names.into_iter();
    let list = names.by_ref().take(8).map(|name| name.to_string()).collect::<Vec<_>>().join(", ");
    if names.next().is_some() { list + ", ..." } else { list }
}
