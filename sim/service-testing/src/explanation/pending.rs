//! Pure. Explains input that a service still holds at the end of a run, and a service that has stalled.

use super::{
    Evidence,
    causes::{Cause, cured, uncured},
    listed,
};
use crate::oracle::Waiting;
use protocol::wording::{counted_as, plural};

const HIDDEN_OUTPUT: &str =
    "A transaction stays open, or an output partition cannot be read. The service or its client library may hang.";
const LIST_PENDING: &str = "List the rows that still wait, and leave out those that are sent or given up, as in --pending \
                            'psql \"{database}\" -Atc \"SELECT payload FROM outbox WHERE NOT done\"'.";

impl Evidence<'_> {
    /// Returns the pending input as a clause and as a sentence, and the id whose requests are worth listing.
    pub(super) fn describe_pending(&self) -> (String, String, Option<&str>) {
        let pending = self.comparison.pending(self.journal);
        let first_unsent = self.comparison.unsent.first_key_value();
        let id = first_unsent.map(|(id, _)| id.as_str());
        let verb = plural(pending.len(), "is", "are");
        let state = match first_unsent {
            Some((_, Waiting::InTable(table))) => {
                let count = counted_as(pending.len(), "output was", "outputs were");
                let what = format!("{count} missing, and may wait in the table '{table}' or be lost: write --pending");
                let records = format!("{} {verb} either waiting in the table '{table}', or lost.", listed(pending));
                return (what, records, id);
            }
            Some(_) if self.comparison.unsent.len() == pending.len() => "listed by --pending",
            Some(_) => "uncommitted or listed by --pending",
            None => "uncommitted",
        };
        let what = format!("{} still {state}", counted_as(pending.len(), "record was", "records were"));
        (what, format!("{} {verb} not lost, but still {state}.", listed(pending)), id)
    }

    pub(super) fn why_pending(&self) -> Cause {
        if let Some((id, waiting)) = self.comparison.unsent.first_key_value() {
            return self.why_unsent(id, waiting);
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

    fn why_unsent(&self, id: &str, waiting: &Waiting) -> Cause {
        let was_read = self.journal.calls().any(|(_, call)| call.returned.iter().any(|own| own == id));
        match waiting {
            Waiting::InTable(table) => {
                let text = format!(
                    "The service polls '{table}', where {id} has a row. Its statements do not show whether that row \
                     is claimed, is not due yet, or has been given up, or whether the relay has stopped."
                );
                cured(text, LIST_PENDING).about(table)
            }
            Waiting::Listed if was_read => uncured(format!(
                "The service read the row of {id}, and has not sent it since. It may have claimed or postponed the row, \
                 or the relay may have stopped."
            )),
            Waiting::Listed => uncured(format!(
                "The service has not been seen to read the row of {id}. The row may not be due yet, or the relay may \
                 have skipped it or stopped."
            )),
        }
    }

    pub(super) fn why_stalled(&self) -> Cause {
        if self.journal.keeps_exiting() {
            let count = self.journal.exits_without_progress();
            return uncured(format!("The service has exited {count} times since its last progress."));
        }
        if self.observation.is_partial {
            return uncured(HIDDEN_OUTPUT);
        }
        if let Some((id, waiting)) = self.comparison.unsent.first_key_value() {
            return self.why_unsent(id, waiting);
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
