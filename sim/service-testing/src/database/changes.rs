//! Pure. Counts the rows that the SQL statements of one connection change, and keeps them until their commit.

use serde::{Deserialize, Serialize};

/// What one INSERT, UPDATE or DELETE has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowChange {
    /// Such as `DELETE outbox`.
    pub operation: String,
    pub rows: u64,
    /// The ids in the statement, or earlier in its transaction.
    pub ids: Vec<String>,
}

/// The changes that are not known to last yet.
#[derive(Default)]
pub(super) struct OpenChanges {
    unanswered: Vec<RowChange>,
    executed: Vec<RowChange>,
}

impl OpenChanges {
    /// Notes a write that the client has sent.
    pub(super) fn send(&mut self, operation: &str, ids: Vec<String>) {
        if matches!(operation.split_once(' '), Some(("INSERT" | "UPDATE" | "DELETE", _))) {
            self.unanswered.push(RowChange { operation: operation.to_owned(), rows: 0, ids });
        }
    }

    /// Gives each unanswered write its number of rows. A response has none if it is long, or if the write is inside a
    /// query. The number of `returned` ids then takes its place.
    pub(super) fn answer(&mut self, counts: &[u64], returned: usize) {
        for (index, change) in self.unanswered.drain(..).enumerate() {
            let rows = counts.get(index).copied().unwrap_or(returned as u64);
            if rows > 0 {
                self.executed.push(RowChange { rows, ..change });
            }
        }
    }

    /// Returns the changes of a transaction that has ended.
    pub(super) fn take(&mut self) -> Vec<RowChange> {
        std::mem::take(&mut self.executed)
    }
}
