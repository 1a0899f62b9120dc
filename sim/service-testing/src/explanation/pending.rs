//! Pure. Explains input that a service still holds at the end of a run, and a service that has stalled.

use super::{
    Evidence,
    causes::{Cause, uncured},
    listed,
};
use protocol::wording::{counted_as, plural};

const HIDDEN_OUTPUT: &str =
    "A transaction stays open, or an output partition cannot be read. The service or its client library may hang.";

impl Evidence<'_> {
    /// Returns the pending input as a clause and as a sentence, and the id whose requests are worth listing.
    pub(super) fn describe_pending(&self) -> (String, String, Option<&str>) {
        let pending = self.comparison.pending(self.journal);
        let first_unsent = self.comparison.unsent.first_key_value();
        let state = match first_unsent {
            Some((_, table)) if self.comparison.unsent.len() == pending.len() => format!("in the table '{table}'"),
            Some((_, table)) => format!("uncommitted or in the table '{table}'"),
            None => "uncommitted".into(),
        };
        let what = format!("{} still {state}", counted_as(pending.len(), "record was", "records were"));
        let verb = plural(pending.len(), "is", "are");
        let records = format!("{} {verb} not lost, but still {state}.", listed(pending));
        (what, records, first_unsent.map(|(id, _)| id.as_str()))
    }

    pub(super) fn why_pending(&self) -> Cause {
        if let Some((id, table)) = self.comparison.unsent.first_key_value() {
            return self.why_unsent(id, table).about(table);
        }
        if self.observation.is_partial {
            return uncured(HIDDEN_OUTPUT);
        }
        let unfinished = self.comparison.unfinished(self.journal);
        if unfinished.is_empty() {
            return uncured(
                "The service has processed all its input, but has not committed it, and so may process it again.",
            );
        }
        if unfinished.iter().any(|id| self.journal.is_relayed(id)) {
            return uncured(
                "Records wait in a topic that the service reads itself. Its consumer may delay them, as for a retry, \
                 or may have stopped working.",
            );
        }
        uncured(
            "The service is running, but does not go on with its input. It may wait for a long backoff, or it or its \
             client library may have stopped working.",
        )
    }

    fn why_unsent(&self, id: &str, table: &str) -> Cause {
        let was_read = self.journal.calls().any(|(_, call)| call.returned.iter().any(|own| own == id));
        uncured(match was_read {
            true => format!(
                "The service read {id} from '{table}', and has neither sent nor finished that row. It has probably \
                 claimed it. See that it takes such rows up again when their claim expires."
            ),
            false => format!(
                "The service sends the rows of '{table}', but has not read that of {id}. The row may be claimed or not \
                 due yet, or the relay may have skipped it or stopped."
            ),
        })
    }

    pub(super) fn why_stalled(&self) -> Cause {
        if self.journal.keeps_exiting() {
            let count = self.journal.exits_without_progress();
            return uncured(format!("The service has exited {count} times since its last progress."));
        }
        if self.observation.is_partial {
            return uncured(HIDDEN_OUTPUT);
        }
        if let Some((id, table)) = self.comparison.unsent.first_key_value() {
            return self.why_unsent(id, table).about(table);
        }
        uncured(if self.comparison.unfinished(self.journal).is_empty() {
            "The service has processed all its input, but it keeps writing, or has not committed."
        } else if self.service.expected.is_none() && !self.comparison.unprocessed.is_empty() {
            "The service has neither committed these inputs nor written the output of a later one, so it may have \
             stopped working. If it filters them, write --partitions 1 and end the input with a record that has an \
             output."
        } else {
            "The service is running, but it or its client library has stopped working."
        })
    }
}
