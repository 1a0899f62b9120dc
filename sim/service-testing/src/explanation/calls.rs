//! Pure. What the calls to a webhook or a database say about a lost record.

use super::{
    Evidence,
    causes::{Cause, cured, uncured},
    listed, place,
    submissions::USE_OUTBOX,
};
use crate::journal::{Call, Entry, EntryKind, ExchangeStage};
use scenario::{EFFECTS, Peer, WEBHOOK};

// A broker cannot tell an automatic commit from one that the service has asked for.
pub const AWAIT_CALL: &str = "Turn off auto-commit if it is on, and commit a record only when its call has succeeded.";
const CHECK_STATUS: &str = "Take only a 2xx status for success. After any other result, retry, or exit without a commit. \
                            Turn off auto-commit if it is on: it may commit during a retry, and on close.";
const CHECK_STATEMENT: &str = "After a database error, retry, or exit without a commit. Turn off auto-commit of offsets if \
                               it is on: it may commit during a retry, and on close.";
const EXIT_WITHOUT_COMMIT: &str = "With auto-commit, close() commits every record that was polled. Set \
                                   enable.auto.commit=false, and commit a record only when its call has succeeded.";

/// Returns a call as a line of a listing.
pub(super) fn describe_call(call: &Call) -> String {
    let mut request = call.api.to_string();
    if !call.ids.is_empty() {
        request += &format!(" with {}", listed(&call.ids));
    }
    if !call.returned.is_empty() {
        request += &format!(" returns {}", listed(&call.returned));
    }
    match (call.stage, &call.error) {
        (ExchangeStage::Held, _) => format!("{request}: never arrives"),
        (ExchangeStage::Sent, _) => format!("{request}: no response"),
        (_, Some(error)) => format!("{request}: fails with {error}"),
        (ExchangeStage::Answered, None) => format!("{request}: takes place, but the response never arrives"),
        (ExchangeStage::Delivered, None) => format!("{request}: ok"),
    }
}

/// Returns whether a call may have taken a row out of an outbox.
fn retires_row(call: &Call) -> bool {
    let changes_rows = ["UPDATE", "DELETE"].iter().any(|verb| call.api.operation.contains(verb));
    call.has_lasted() && (changes_rows || !call.returned.is_empty())
}

impl Evidence<'_> {
    /// Explains a loss by the service's calls, if they have caused it.
    pub(super) fn why_lost_at_call(&self, id: &str) -> Option<Cause> {
        let destination = &self.comparison.lost.first()?.topic;
        let mut writes = self.journal.writes_of(id);
        if writes.any(|(_, exchange, part)| {
            self.service.destination_of(&part.tp.topic) == *destination && exchange.has_accepted(part)
        }) {
            return None;
        }
        self.why_lost_in_outbox(id, destination)
            .or_else(|| self.why_call_was_given_up(id, destination))
            .or_else(|| self.why_only_stored(id, destination))
    }

    /// Returns the calls that the service has made for an input. Where no ids show, they are those that a fault has met.
    fn calls_for(&self, id: &str) -> Vec<(&Entry, &Call)> {
        let concerns = |call: &Call| call.carries(id) || (call.is_hit && call.all_ids().next().is_none());
        self.journal.calls().filter(|(_, call)| call.api.peer != Peer::Http && concerns(call)).collect()
    }

    /// Returns whether such a call sometimes finds nothing. One that reads back a new row, as an ORM does, never does.
    fn is_poll(&self, read: &Call) -> bool {
        let is_empty = |call: &Call| call.has_succeeded() && call.all_ids().next().is_none();
        self.journal.calls().any(|(_, call)| call.api == read.api && is_empty(call))
    }

    /// Explains the loss of a record that the service was to send from its database.
    fn why_lost_in_outbox(&self, id: &str, destination: &str) -> Option<Cause> {
        let is_seeded = !self.service.input_command.is_empty();
        let place = place(destination);
        let last_read = self.journal.calls().rfind(|(_, call)| call.returned.iter().any(|own| own == id));
        let Some((read, _)) = last_read.filter(|(_, call)| is_seeded || (destination != EFFECTS && self.is_poll(call)))
        else {
            return is_seeded.then(|| uncured(format!("The input command stored {id}, but it never reached {place}.")));
        };

        // A statement outside a transaction names its row by a key that gregor does not know.
        let may_concern = |call: &Call| call.carries(id) || call.all_ids().next().is_none();
        let mut later = self.journal.calls().filter(|(entry, _)| entry.process == read.process && entry.at >= read.at);
        match later.find(|(_, call)| retires_row(call) && may_concern(call)) {
            Some((_, retiring)) => Some(cured(
                format!(
                    "The service read {id} from its database, and {} took effect although the output was not in {place}. \
                     It did not read {id} again.",
                    retiring.api
                ),
                "Delete a row, or mark it as sent, only when its send is acknowledged: check each result, because \
                 flush() may hide errors. Take up failed and claimed rows again.",
            )),
            None => is_seeded
                .then(|| uncured(format!("The service read {id} from its database, but it never reached {place}."))),
        }
    }

    /// Explains the loss of an input whose call has failed, and was not repeated.
    fn why_call_was_given_up(&self, id: &str, destination: &str) -> Option<Cause> {
        let calls = self.calls_for(id);
        let (entry, failed) = calls.iter().rfind(|(_, call)| call.is_hit && call.error.is_some())?;
        let has_later_success =
            calls.iter().any(|(later, call)| later.at > entry.at && call.api == failed.api && call.has_succeeded());
        // If the webhook still lacks a call of a running process, the later one was a different call.
        let is_still_missing =
            failed.api.peer == Peer::Webhook && destination == WEBHOOK && self.journal.is_alive(entry.process);
        if has_later_success && !is_still_missing {
            return None;
        }
        let failure = format!("{} failed with {}", failed.api, failed.error.as_ref()?);

        if let Some(submission) = self.journal.submissions.get(id) {
            let text = format!("{failure} and was not repeated, but {id} got {}.", submission.response);
            let is_own = submission.is_acknowledged && submission.process == entry.process;
            return is_own
                .then(|| cured(text, "Respond with a 2xx only when each write has succeeded.").about(&failed.api));
        }

        let commit = self.journal.commit_of(id).filter(|commit| commit.process == entry.process)?;
        if commit.at < entry.at {
            let text = format!("The service had already committed {id} when {failure}, and did not repeat the call.");
            return failed.carries(id).then(|| cured(text, AWAIT_CALL));
        }
        if self.has_exited_after(entry) {
            return Some(cured(
                format!("{failure}. The service exited, but committed {id} first."),
                EXIT_WITHOUT_COMMIT,
            ));
        }
        let cure = match failed.api.peer {
            Peer::Webhook => CHECK_STATUS,
            Peer::Http | Peer::Database(_) => CHECK_STATEMENT,
        };
        Some(cured(format!("{failure}, and the service committed {id} all the same."), cure).about(&failed.api))
    }

    /// Returns whether a process has exited without making another call.
    fn has_exited_after(&self, call: &Entry) -> bool {
        let mut later = self.journal.entries.iter().filter(|entry| entry.process == call.process && entry.at > call.at);
        let next = later.find(|entry| matches!(entry.what, EntryKind::Call(_) | EntryKind::Exited(_)));
        next.is_some_and(|entry| matches!(entry.what, EntryKind::Exited(_)))
    }

    /// Explains the loss of a record whose database write has lasted: the two writes were not atomic.
    fn why_only_stored(&self, id: &str, destination: &str) -> Option<Cause> {
        let (entry, stored) = self.calls_for(id).into_iter().find(|(_, call)| call.has_lasted())?;
        let text = format!("{} took effect for {id}, but its output never reached {}.", stored.api, place(destination));

        if let Some(submission) = self.journal.submissions.get(id) {
            let is_relay = |call: &Call| retires_row(call) && call.api != stored.api;
            let has_outbox = self.journal.calls().any(|(_, call)| !call.returned.is_empty() && self.is_poll(call));
            let cure = match destination {
                EFFECTS => "Make the writes of one request in one transaction.",
                _ if has_outbox && self.journal.calls().any(|(_, call)| is_relay(call)) => {
                    "Write the row and its entry in the outbox in one transaction, and let the relay skip no entry."
                }
                _ => USE_OUTBOX,
            };
            return Some(cured(format!("{text} The sender got {}.", submission.response), cure).about(&stored.api));
        }

        // An early commit, or a failed send that goes unchecked, has nothing to do with the database.
        let commit = self.journal.commit_of(id).filter(|commit| commit.at > entry.at)?;
        let interruption = if commit.process != entry.process {
            "Another process received it again"
        } else if stored.stage != ExchangeStage::Delivered {
            "The service got no response"
        } else {
            return None;
        };
        let has_tried_again = self.journal.writes_of(id).any(|(write, ..)| write.process == commit.process);
        let text = format!("{text} {interruption}, and committed it without that output.");
        let cure = "Finish a record whose first write may be there: repeat the other writes, or make them all one transaction.";
        (!has_tried_again).then(|| cured(text, cure).about(&stored.api))
    }
}
