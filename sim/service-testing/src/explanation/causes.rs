//! Pure. The cause of a broken promise, as far as the service's requests show it.

use super::{Evidence, calls::AWAIT_CALL, listed};
use crate::{
    gateway::Exit,
    journal::{Entry, EntryKind, Exchange, ExchangeKind, ExchangeStage, Part, Process},
    oracle::Breach,
};
use history::outcomes::Fate;
use protocol::{api, wording::counted_as};
use scenario::{EFFECTS, WEBHOOK};
use std::fmt::Display;

/// Why a promise was broken.
pub struct Cause {
    pub text: String,
    /// The change that helps, only if a request shows that the service lacks it.
    pub cure: Option<&'static str>,
    /// The statement, the table or the topic at which the service goes wrong, if it may have the mistake at several.
    subject: String,
}

impl Cause {
    pub fn about(self, subject: impl Display) -> Self {
        Self { subject: subject.to_string(), ..self }
    }

    /// Returns what is the same in each run that shows this mistake: the cure, or else the first sentence without its
    /// ids and numbers. Later sentences name the fault.
    pub fn key(&self) -> String {
        let sentence = self.text.split(". ").next().unwrap_or_default().trim_end_matches('.');
        let words = sentence.split(' ').filter(|word| !word.contains(|symbol: char| symbol.is_ascii_digit()));
        let mistake = self.cure.map_or_else(|| Vec::from_iter(words).join(" "), str::to_owned);
        format!("{}; {mistake}", self.subject)
    }
}

const ACKS_ALL: &str = "Write with acks=all.";
const IDEMPOTENCE: &str = "Set enable.idempotence=true, and leave retries to the producer.";
const CHECK_SENDS: &str = "Check the result of every send, and after a failure retry or exit before you commit.";
pub const COMMIT_LAST: &str = "Commit a record only when its output is acknowledged or stored.";
pub const USE_GROUP: &str =
    "Give the consumer a fixed group.id and auto.offset.reset=earliest, and commit each record after its output.";

pub fn cured(text: String, cure: &'static str) -> Cause {
    Cause { cure: Some(cure), ..uncured(text) }
}

pub fn uncured(text: impl Into<String>) -> Cause {
    Cause { text: text.into(), cure: None, subject: String::new() }
}

impl Evidence<'_> {
    pub(super) fn cause(&self, breach: Breach, id: Option<&str>) -> Cause {
        let id = id.unwrap_or_default();
        let is_retried = self.comparison.retried.iter().any(|retried| retried.id == id);
        match breach {
            Breach::Lost => self.why_lost(id),
            Breach::Retried | Breach::Duplicated if is_retried => self.why_retried(id),
            Breach::Retried | Breach::Duplicated => self.why_reprocessed(id),
            Breach::Reordered if self.journal.is_shared() => uncured("A share group keeps no order between records."),
            Breach::Reordered => self.why_reordered(id),
            Breach::AbortedRead if self.journal.is_shared() && self.journal.reads_uncommitted => cured(
                "The share group reads uncommitted records, and has delivered one whose transaction was aborted."
                    .into(),
                "Set share.isolation.level=read_committed for the group, and search with it as --group-config.",
            ),
            Breach::AbortedRead if self.journal.reads_uncommitted => cured(
                "The service fetches with read_uncommitted, and has processed a record whose transaction was aborted."
                    .into(),
                "Set isolation.level=read_committed.",
            ),
            Breach::AbortedRead => uncured(
                "The service fetches with read_committed, but its client library has not left out a record whose \
                 transaction was aborted.",
            ),
            Breach::Check => uncured(self.why_check_failed()),
            Breach::Stalled if self.unrecovered.is_some() => uncured(
                "The service has not recovered from an error. It may keep using a client that has failed for good.",
            ),
            Breach::Stalled => self.why_stalled(),
            Breach::Pending => self.why_pending(),
        }
    }

    fn why_lost(&self, id: &str) -> Cause {
        if let Some(cause) = self.why_dead_letter_is_missing(id) {
            return cause;
        }
        if let Some(handover) = self.last_handover(id) {
            let of_write = self.why_write_vanished(id).or_else(|| self.why_write_was_given_up(id));
            return of_write.unwrap_or_else(|| self.why_lost_after(id, handover).about(&handover.tp.topic));
        }
        let passed = self.why_given_up(id).or_else(|| self.why_skipped(id));
        if let Some(cause) = passed.or_else(|| self.why_lost_at_call(id)).or_else(|| self.why_write_vanished(id)) {
            return cause;
        }
        match self.journal.submissions.get(id) {
            Some(submission) => self.why_submission_was_lost(id, submission),
            None => self.why_write_was_given_up(id).unwrap_or_else(|| self.why_unwritten(id)),
        }
    }

    /// Explains the loss of an input whose dead letter the service has tried to write, in vain.
    fn why_dead_letter_is_missing(&self, id: &str) -> Option<Cause> {
        let is_dead_letter = |part: &Part| self.service.dead_letter.iter().any(|topic| **topic == *part.tp.topic);
        let (_, exchange, part) = self.journal.writes_of(id).rfind(|(.., part)| is_dead_letter(part))?;
        if exchange.has_accepted(part) {
            return None;
        }

        let result = part.error.map_or("was not stored".into(), |error| format!("failed with {}", error.name()));
        let text = format!("The dead letter of {id} {result}, and the service finished that input all the same.");
        let cure = "Wait for the result of a dead letter as for any output, and after a failure retry or exit.";
        Some(cured(text, cure).about(&part.tp.topic))
    }

    /// Returns whether the service reads an input without any group.
    fn lacks_group(&self, id: &str) -> bool {
        self.journal.written.get(id).is_some_and(|input| !self.journal.partitions[&input.tp()].has_group())
    }

    fn has_sent(&self, is_match: impl Fn(&Exchange) -> bool) -> bool {
        self.journal.exchanges().any(|(_, exchange)| is_match(exchange))
    }

    fn received_by(&self, id: &str) -> Vec<Process> {
        let is_received = |it: &Exchange| it.kind == ExchangeKind::Read && it.stage == ExchangeStage::Delivered;
        let reads = self.journal.exchanges().filter(|(_, it)| is_received(it) && !(it.is_hit && it.error.is_some()));
        reads.filter(|(_, exchange)| exchange.part_with(id).is_some()).map(|(entry, _)| entry.process).collect()
    }

    /// Returns the starts and the rewinds in the partition of an input: the entry, its offset and the committed one.
    fn seeks(&self, id: &str) -> impl Iterator<Item = (&Entry, i64, Option<i64>)> {
        let own = self.journal.written.get(id).map(|input| input.tp());
        self.journal.entries.iter().filter_map(move |entry| match &entry.what {
            EntryKind::FetchesFrom { tp, offset, committed } if own.as_ref() == Some(tp) => {
                Some((entry, *offset, *committed))
            }
            _ => None,
        })
    }

    /// Returns the start behind an input that was not committed, and the committed offset.
    fn start_behind(&self, id: &str) -> Option<(&Entry, Option<i64>)> {
        let input = self.journal.written.get(id)?;
        let mut skips =
            self.seeks(id).filter(|(_, offset, committed)| (committed.unwrap_or(0)..*offset).contains(&input.offset));
        let was_committed = |at| self.journal.commit_of(id).is_some_and(|commit| commit.at < at);
        skips.find(|(entry, ..)| !was_committed(entry.at)).map(|(entry, _, committed)| (entry, committed))
    }

    /// Returns whether a process has asked for the end of an input's partition, and has started behind the input.
    pub(super) fn was_skipped_by_reset(&self, id: &str) -> bool {
        self.start_behind(id).is_some_and(|(start, _)| {
            let mut own = self.journal.exchanges().filter(|(entry, _)| entry.process == start.process);
            own.any(|(_, exchange)| exchange.kind == ExchangeKind::ResetToEnd)
        })
    }

    /// Returns a clause about the last fault that a process has met before an entry, or nothing.
    fn after_hit(&self, entry: &Entry) -> String {
        let own = self.journal.entries.iter().rev().filter(|it| it.process == entry.process && it.at <= entry.at);
        let mut hits =
            own.filter_map(|it| if let EntryKind::Hit(api, how) = &it.what { Some((api, how)) } else { None });
        hits.next().map_or(String::new(), |(api, effect)| format!(" It does so when {api} {effect}."))
    }

    /// Returns whether an entry commits the offset of an input itself, although its process has written its output.
    pub(super) fn commits_at(&self, entry: &Entry, id: &str) -> bool {
        let (EntryKind::Exchange(exchange), Some(input)) = (&entry.what, self.journal.written.get(id)) else {
            return false;
        };
        matches!(exchange.kind, ExchangeKind::Offsets { .. })
            && exchange.parts.iter().any(|part| part.tp == input.tp() && part.offset == input.offset)
            && self.journal.writes_of(id).any(|(write, ..)| write.process == entry.process && write.at < entry.at)
    }

    /// Returns a write of other records that the broker has accepted with the same producer id, epoch and sequence as a
    /// later write of this one.
    pub(super) fn write_with_same_sequence(&self, id: &str) -> Option<(&Entry, &Part)> {
        self.journal.writes_of(id).filter(|(.., part)| part.sequence.is_some()).find_map(|(write, _, own)| {
            let is_twin = |part: &&Part| (&part.tp, part.sequence) == (&own.tp, own.sequence) && part.ids != own.ids;
            self.journal.exchanges().filter(|(entry, _)| entry.at <= write.at).find_map(|(entry, exchange)| {
                Some((entry, exchange.parts.iter().find(is_twin).filter(|part| exchange.has_accepted(part))?))
            })
        })
    }

    /// Explains the loss of an input that no member of a share group has accepted.
    fn why_given_up(&self, id: &str) -> Option<Cause> {
        let (text, cure) = match self.comparison.given_up.get(id)? {
            Fate::Rejected => (
                format!("The service rejected {id}, so the group dropped it."),
                "Reject only a record that no retry can process, or give the group a dead-letter topic.",
            ),
            _ => (
                format!(
                    "{id} reached the group's delivery limit, so the group dropped it. Each release, expired lock and \
                     restart uses up a delivery."
                ),
                "Wait out a failure before you poll again, or give the group a dead-letter topic.",
            ),
        };
        Some(Cause { cure: self.service.group_dead_letter_topic().is_none().then_some(cure), ..uncured(text) })
    }

    /// Explains the loss of an input that a process has jumped over.
    fn why_skipped(&self, id: &str) -> Option<Cause> {
        let (start, committed) = self.start_behind(id)?;
        let tp = self.journal.written.get(id)?.tp();
        let when = self.after_hit(start);
        Some(match (self.was_skipped_by_reset(id), committed) {
            (true, Some(committed)) => uncured(format!(
                "The group had committed offset {committed} of {tp}, but the service asked for the end of the partition \
                 and started there.{when}"
            )),
            (true, None) if self.lacks_group(id) => cured(
                format!("The consumer has no group and commits nothing, so it started again at the end of {tp}."),
                USE_GROUP,
            ),
            (true, None) if self.service.committed_offsets || self.journal.partitions[&tp].has_replaced_group => cured(
                format!(
                    "The restarted service used a new group, which had no offset for {tp}, and so started at its end."
                ),
                USE_GROUP,
            ),
            (true, None) => cured(
                format!("The group had no committed offset for {tp}, so the service started again at its end."),
                "Set auto.offset.reset=earliest (fromBeginning in KafkaJS). If the group always has offsets, \
                 search with --committed-offsets.",
            ),
            (false, _) => {
                uncured(format!("The service resumed {tp} after {id}, although it had not finished that.{when}"))
            }
        })
    }

    /// Explains the loss of an output that the service could take for stored.
    fn why_write_vanished(&self, id: &str) -> Option<Cause> {
        let mut missing = self.comparison.lost.iter().filter(|lost| lost.id == id);
        missing.find_map(|lost| self.why_vanished_from(id, &lost.topic))
    }

    fn why_vanished_from(&self, id: &str, destination: &str) -> Option<Cause> {
        let is_there = |part: &Part| self.service.destination_of(&part.tp.topic) == destination;
        let writes = || self.journal.writes_of(id).filter(|(.., part)| is_there(part));
        let is_silent = |it: &Exchange| matches!(it.kind, ExchangeKind::Write { acks: 0, .. });
        // A running process may have written it to a connection that was closed. One that has ended may never have sent it.
        let receiver = self.journal.submissions.get(id).map(|submission| submission.process);
        let owner = receiver.or(self.journal.commit_of(id).map(|commit| commit.process));
        let has_gone_on = owner.is_none_or(|process| self.journal.is_alive(process));
        // The journal lacks the writes that wait on a connection behind one that a fault held until the process ended.
        let is_held = |it: &Exchange| is_silent(it) && it.is_hit && it.stage == ExchangeStage::Held;
        let may_be_hidden = self.journal.exchanges().any(|(entry, it)| Some(entry.process) == owner && is_held(it));
        let may_be_sent = has_gone_on || may_be_hidden || writes().next().is_some();
        if may_be_sent && self.has_sent(|it| is_silent(it) && it.parts.iter().any(is_there)) {
            let text = format!("The service writes with acks=0, so it could not learn that {id} was not stored.");
            return Some(cured(text, ACKS_ALL));
        }

        let (_, exchange, _) = writes().rfind(|(_, exchange, part)| exchange.has_accepted(part))?;
        let ExchangeKind::Write { acks, is_transactional, .. } = exchange.kind else { return None };
        let accepted = writes().filter(|(_, it, part)| it.has_accepted(part)).flat_map(|(.., part)| &part.ids);
        let outputs =
            self.observation.outputs.iter().filter(|output| self.service.destination_of(&output.topic) == destination);
        let present = outputs.flat_map(|output| &output.ids).filter(|own| *own == id).count();
        if accepted.filter(|own| *own == id).count() <= present {
            return None;
        }
        Some(match self.write_with_same_sequence(id) {
            Some((_, twin)) => uncured(format!(
                "The client library sent {id} with the sequence number that it had used for {}. The broker took it for a \
                 retry, as Kafka does, and acknowledged it without storing it.",
                listed(&twin.ids)
            )),
            None if acks == 1 => cured(
                format!("{id} was written with acks=1, and the leader failed before a follower had copied it."),
                ACKS_ALL,
            ),
            None if is_transactional => uncured(format!(
                "The transaction with the output of {id} was aborted, but its input was not processed again."
            )),
            None => uncured(format!(
                "The cluster had acknowledged {id} with acks=all, and no longer has it. See whether the faults exceed \
                 what its replicas tolerate."
            )),
        })
    }

    /// Returns the last write that has failed to bring a lost record to its destination, or to a topic on the way.
    pub(super) fn failed_write<'a>(&'a self, id: &'a str) -> Option<(&'a Entry, &'a Exchange, &'a Part)> {
        let is_stored_in = |topic: &str| {
            self.journal
                .writes_of(id)
                .any(|(_, exchange, part)| *part.tp.topic == *topic && exchange.has_accepted(part))
        };
        let is_needed = |topic: &str| {
            self.comparison.lost.iter().filter(|lost| lost.id == id).any(|lost| {
                self.service.destination_of(topic) == lost.topic
                    || (!is_stored_in(topic) && self.leads_to(topic, &lost.topic))
            })
        };
        self.journal.writes_of(id).rfind(|(_, exchange, part)| {
            // A client repeats such a write itself, so a write that is stored was probably the same one.
            let is_retried = part.error.is_none_or(|error| error.is_retriable()) && is_stored_in(&part.tp.topic);
            !exchange.has_accepted(part) && !is_retried && is_needed(&part.tp.topic)
        })
    }

    fn why_write_was_given_up(&self, id: &str) -> Option<Cause> {
        let (entry, exchange, part) = self.failed_write(id).filter(|(entry, ..)| self.went_on_after(entry, id))?;
        let failure = match part.error {
            Some(error) if exchange.stage == ExchangeStage::Delivered => format!("failed with {}", error.name()),
            _ if self.journal.is_alive(entry.process) => "got no response".into(),
            _ => return None,
        };
        if self.comparison.lost.first().is_some_and(|lost| self.describe_masking(lost).is_some()) {
            return Some(uncured(format!(
                "A write of {id} {failure}, and the service repeated another output instead."
            )));
        }
        Some(cured(format!("The write of {id} {failure}, and the service went on without it."), CHECK_SENDS))
    }

    /// Returns whether the service has given up a write, and has not merely ended while it was retrying.
    fn went_on_after(&self, write: &Entry, id: &str) -> bool {
        let has_finished =
            |it: &Entry| it.process == write.process && matches!(it.what, EntryKind::Exited(Exit::Code(0)));
        self.journal.is_alive(write.process)
            || self.journal.commit_of(id).is_some_and(|commit| commit.at >= write.at)
            || (self.journal.reads_file() && self.journal.entries.iter().any(has_finished))
    }

    /// Explains the loss of an output that has not reached a broker.
    fn why_unwritten(&self, id: &str) -> Cause {
        let Some(input) = self.journal.written.get(id) else {
            return uncured(format!("The service counted {id} as sent before the broker had acknowledged it."));
        };
        let received_by = self.received_by(id);
        let Some(commit) = self.journal.commit_of(id).filter(|commit| received_by.contains(&commit.process)) else {
            return uncured(format!("The service moved past {id} in {} without having fetched it.", input.tp()));
        };
        let mut later = self.journal.exchanges().filter(|(it, _)| it.process == commit.process && it.at > input.at);
        // With KIP-848, a member sends no JoinGroup when it gives up partitions to a new one.
        let is_new_member = |it: &Entry| {
            let is_other = it.process.instance != commit.process.instance;
            is_other && matches!(it.what, EntryKind::Started) && (input.at..commit.at).contains(&it.at)
        };
        let has_rebalanced = later.any(|(_, exchange)| exchange.api.key == api::JOIN_GROUP)
            || self.journal.entries.iter().any(is_new_member);
        let when = self.after_hit(commit);
        if self.journal.is_shared() {
            let text = format!("The service accepted {id} before its output was stored.{when}");
            cured(text, "Accept a record only when its output is stored. In implicit mode, the next poll accepts it.")
        } else if !self.journal.is_alive(commit.process) {
            let text = format!("The service committed {id} before its output was stored, and then its process ended.");
            let has_calls = self.journal.calls().next().is_some();
            let awaits_call = has_calls && !self.has_sent(|exchange| exchange.api.key == api::PRODUCE);
            cured(text + &when, if awaits_call { AWAIT_CALL } else { COMMIT_LAST })
        } else if received_by.iter().any(|it| it.instance == commit.process.instance && *it != commit.process) {
            uncured(format!(
                "The service received {id} again after a restart, and committed it without an output.{when}"
            ))
        } else if has_rebalanced {
            uncured(format!("The service committed {id} around a rebalance, and never finished it.{when}"))
        } else {
            uncured(format!("The service committed {id} and kept running, but never wrote its output.{when}"))
        }
    }

    fn is_written_without_idempotence(&self, id: &str) -> bool {
        self.journal.writes_of(id).any(|(_, it, _)| matches!(it.kind, ExchangeKind::Write { is_idempotent: false, .. }))
    }

    /// Returns whether a write of an id has failed, as far as the service could see.
    fn has_write_failed(&self, id: &str) -> bool {
        self.journal
            .writes_of(id)
            .any(|(_, exchange, part)| part.error.is_some() || exchange.stage != ExchangeStage::Delivered)
    }

    fn why_retried(&self, id: &str) -> Cause {
        if self.is_written_without_idempotence(id) && self.has_write_failed(id) {
            let text = format!("A write of {id} that had succeeded was retried, and the producer is not idempotent.");
            return cured(text, IDEMPOTENCE);
        }
        uncured(format!("The service itself processed {id} again, although the first attempt had taken effect."))
    }

    fn why_reprocessed(&self, id: &str) -> Cause {
        let is_transactional = |it: &Exchange| matches!(it.kind, ExchangeKind::Write { is_transactional: true, .. });
        let is_unfenced = |it: &Exchange| it.kind == ExchangeKind::Offsets { is_fenced: false };
        let again = format!("The service processed {id} again, because its progress was not saved");
        let never_reaches_end = self.journal.partitions.values().all(|it| it.end == 0 || it.committed() == it.end - 1);
        let own = self.journal.written.get(id).map_or(-1, |input| input.offset);
        let rewinds = |(_, from, to): &(_, i64, Option<i64>)| (*from..to.unwrap_or(0)).contains(&own);
        let first = self.comparison.duplicated.first();
        if first.is_some_and(|first| first.expected == 0) {
            uncured(format!("The service has written an output for {id}, which it leaves out without faults."))
        } else if self.journal.chances(id) <= 1 && self.journal.rereads(id) > 0 {
            cured(
                format!("The service sent {id}, and then read it from its own store again."),
                "An outbox delivers at least once: let the receivers drop duplicates by an id.",
            )
        } else if let Some((entry, offset, Some(committed))) = self.seeks(id).find(rewinds) {
            let when = self.after_hit(entry);
            uncured(format!("The service went back to offset {offset}, below the committed offset {committed}.{when}"))
        } else if never_reaches_end && self.journal.entries.iter().any(|entry| self.commits_at(entry, id)) {
            let text = format!("The service commits the offset of its last record, so it resumed at {id}.");
            cured(text, "Commit the offset of the last processed record plus one.")
        } else if self.lacks_group(id) && self.seeks(id).all(|(_, offset, _)| offset == 0) {
            cured(
                format!("The consumer has no group and commits nothing, so it started again at offset 0, before {id}."),
                USE_GROUP,
            )
        } else if first.is_some_and(|first| first.topic == EFFECTS || first.topic == WEBHOOK) {
            uncured(format!("{again} when the effect took place. Kafka cannot undo an effect outside it."))
        } else if self.journal.is_shared() {
            uncured(format!("{again} when the output was written. A share group delivers at least once."))
        } else if !self.has_sent(is_transactional) {
            let text =
                format!("{again} when the output was written. Without transactions, Kafka delivers at least once.");
            cured(text, "Write the output and the offsets in one transaction.")
        } else if !self.has_sent(|exchange| exchange.api.key == api::TXN_OFFSET_COMMIT) {
            let text = format!("{again} when the transaction committed: the offsets are not part of it.");
            cured(text, "Send the offsets to the transaction.")
        } else if self.service.clients > 1
            && self.has_sent(|it| it.api.key == api::TXN_OFFSET_COMMIT && is_unfenced(it))
        {
            let text = format!("An instance committed {id} after it had lost the partition: it names no generation.");
            cured(text, "Send the offsets with the consumer's current group metadata (KIP-447).")
        } else {
            uncured(format!("Two transactions with the output of {id} have committed."))
        }
    }

    fn why_reordered(&self, id: &str) -> Cause {
        if self.has_write_failed(id) && self.is_written_without_idempotence(id) {
            return cured(format!("The write of {id} failed, and a later request overtook its retry."), IDEMPOTENCE);
        }
        uncured(format!("The service went on to later records while {id} was still in progress, or had failed."))
    }

    fn why_check_failed(&self) -> String {
        let again = self.redelivered().len();
        match again {
            _ if !self.journal.has_had_fault() => {
                "The state is left from an earlier run, or the command itself is wrong.".into()
            }
            0 => "An input may have been committed before it was processed.".into(),
            _ => format!(
                "{} delivered again, and may have counted twice.",
                counted_as(again, "input was", "inputs were")
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_cause_ignores_the_record_and_the_fault_but_not_the_statement() {
        let skipped = uncured("The service resumed in-0 after gr-000001, although it had not finished that.");
        let again = uncured("The service resumed in-1 after gr-000012, although it had not finished that. It does so.");
        assert_eq!(skipped.key(), again.key());
        assert_ne!(skipped.key(), uncured("The service moved past gr-000001 in in-0.").key());

        let unchecked = |statement: &str| cured(String::new(), CHECK_SENDS).about(statement).key();
        assert_ne!(unchecked("INSERT orders"), unchecked("INSERT payments"));
    }
}
