//! Pure. Why an input that was submitted to a service, such as an HTTP request, has not reached a broker.

use super::{
    Evidence,
    causes::{Cause, cured, uncured},
};
use crate::journal::Submission;
use scenario::{EFFECTS, WEBHOOK};

const AWAIT_SEND: &str = "Respond with a 2xx only when the send is acknowledged, or when the record is in an outbox that \
                          keeps it until then.";
pub const USE_OUTBOX: &str = "Store the event in the same database transaction, and send it from there (an outbox).";

impl Evidence<'_> {
    pub(super) fn why_submission_was_lost(&self, id: &str, submission: &Submission) -> Cause {
        let Submission { process, ended_at, is_acknowledged, response } = submission;
        if !self.journal.has_had_fault() {
            return uncured(format!(
                "{id} got {response}, and has no output. If the service filters it on purpose, write --filters."
            ));
        }
        if !is_acknowledged {
            return cured(
                format!("The service stored {id}, but not its output. The sender got {response}."),
                USE_OUTBOX,
            );
        }

        let acknowledged = format!("The service acknowledged {id} with {response}");
        let failed = self.failed_write(id).map(|(entry, _, part)| (entry.at, part.error));
        let text = match failed {
            Some((at, Some(error))) if at < *ended_at => {
                format!("{acknowledged}, although its write failed with {}.", error.name())
            }
            Some((_, Some(error))) => {
                format!("{acknowledged} before a broker had its output. The write then failed with {}.", error.name())
            }
            _ if !self.journal.is_alive(*process) => {
                format!("{acknowledged} before its output was stored, and then its process ended.")
            }
            Some((_, None)) => format!("{acknowledged}, although its write got no response."),
            None => format!("{acknowledged} and kept running, but its output never arrived."),
        };
        let lacks_record =
            self.comparison.lost.iter().any(|lost| lost.id == id && ![EFFECTS, WEBHOOK].contains(&&*lost.topic));
        cured(text, if lacks_record { AWAIT_SEND } else { "Respond with a 2xx only when each write has succeeded." })
    }
}
