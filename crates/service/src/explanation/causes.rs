//! Pure. The usual mistakes behind each broken promise, told apart by the requests that the service has sent.

use super::Evidence;
use crate::{
    journal::{Entry, EntryKind, Exchange, ExchangeKind, Fate, Part},
    oracle::{Breach, Mismatch},
};
use protocol::api;
use protocol::wording::counted_as;
use scenario::EFFECTS;

/// The likely cause, and its usual cure.
type Diagnosis = (String, &'static str);

const COMMIT_LAST: &str = "Commit an offset only after its output is acknowledged: flush the producer or finish the \
    write, and then commit. With automatic commits, either finish each record before the next poll, or store offsets \
    yourself (enable.auto.offset.store=false, or enable.auto.commit=false).";
const OFFSETS_IN_TRANSACTION: &str = "Send the offsets with sendOffsetsToTransaction and the consumer's group \
    metadata, and set enable.auto.commit=false. After an abort, seek back to the committed offsets.";
const IDEMPOTENCE: &str = "Set enable.idempotence=true, which needs acks=all, and let the producer retry by itself.";

impl Evidence<'_> {
    pub(super) fn cause(&self, breach: Breach, id: Option<&str>) -> Diagnosis {
        let id = id.unwrap_or_default();
        match breach {
            Breach::Lost => self.why_write_was_lost(id).unwrap_or_else(|| self.why_input_was_skipped(id)),
            Breach::Retried => self.why_retried(id),
            Breach::Duplicated if self.comparison.retried.iter().any(|retried| retried.id == id) => {
                self.why_retried(id)
            }
            Breach::Duplicated => self.why_reprocessed(id),
            Breach::Reordered => self.why_reordered(id),
            Breach::AbortedRead => (
                "The service has processed a record whose transaction was aborted.".into(),
                "Set isolation.level=read_committed. The Java client reads uncommitted records by default.",
            ),
            Breach::Check => self.why_check_failed(),
            Breach::Stalled => self.why_stalled(),
        }
    }

    fn has_sent(&self, is_match: impl Fn(&Exchange) -> bool) -> bool {
        self.journal.exchanges().any(|(_, exchange)| is_match(exchange))
    }

    /// Returns the first commit that has passed an input. One without a response may have taken effect too.
    fn commit_of(&self, id: &str) -> Option<&Entry> {
        let input = self.journal.written.get(id)?;
        let passes = |exchange: &Exchange| {
            let passes = |part: &Part| {
                part.tp == input.tp()
                    && part.offset > input.offset
                    && part.error.is_none()
                    && exchange.fate != Fate::Held
            };
            matches!(exchange.kind, ExchangeKind::Offsets { .. }) && exchange.parts.iter().any(passes)
        };
        self.journal.exchanges().find(|(_, exchange)| passes(exchange)).map(|(entry, _)| entry)
    }

    /// Returns whether a process has asked for the end of an input's partition, and has started behind the input.
    pub(super) fn was_skipped_by_reset(&self, id: &str) -> bool {
        let Some(input) = self
            .journal
            .written
            .get(id)
            .filter(|_| self.commit_of(id).is_none_or(|it| !self.received_by(id).contains(&it.process)))
        else {
            return false;
        };
        let has_reset = |process| {
            let mut own = self.journal.exchanges().filter(|(entry, _)| entry.process == process);
            own.any(|(_, it)| it.kind == ExchangeKind::ResetToEnd && it.parts.iter().any(|part| part.tp == input.tp()))
        };
        self.journal.entries.iter().any(|entry| match &entry.what {
            EntryKind::FetchesFrom(tp, offset) => {
                *tp == input.tp() && *offset > input.offset && has_reset(entry.process)
            }
            _ => false,
        })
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

    /// Explains the loss of an output that has reached a broker.
    fn why_write_was_lost(&self, id: &str) -> Option<Diagnosis> {
        let Mismatch { topic, actual, .. } = self.comparison.lost.first()?;
        let (entry, exchange, part) = self.journal.writes_of(id).rfind(|(.., part)| *part.tp.topic == **topic)?;
        let ExchangeKind::Write { acks, is_transactional, .. } = exchange.kind else { return None };
        let accepted =
            self.journal.writes_of(id).filter(|(_, it, part)| *part.tp.topic == **topic && it.has_accepted(part));
        let accepted = accepted.flat_map(|(.., part)| &part.ids).filter(|own| *own == id).count();
        Some(match part.error {
            // The missing output is one that was never sent.
            _ if exchange.has_accepted(part) && accepted <= *actual as usize => return None,
            Some(error) if exchange.fate == Fate::Delivered => (
                format!("The write of {id} failed with {}, and the service went on without it.", error.name()),
                "Let the producer retry, and check the result of every send before you commit or go on.",
            ),
            _ if acks >= 0 && exchange.has_accepted(part) => (
                format!("{id} was written with acks={acks}, and the leader failed before a follower had copied it."),
                "Set acks=all, and give the topic min.insync.replicas=2.",
            ),
            _ if is_transactional && exchange.has_accepted(part) => (
                format!("The transaction with the output of {id} was aborted, but its input was not processed again."),
                OFFSETS_IN_TRANSACTION,
            ),
            _ if exchange.has_accepted(part) => (
                format!(
                    "The cluster had acknowledged {id}, and lost it: the faults exceeded what its replicas tolerate."
                ),
                "Use three replicas, min.insync.replicas=2 and no unclean leader election.",
            ),
            _ if self.journal.is_alive(entry.process) => (
                format!("The write of {id} got no response, and the service went on without it."),
                "Let the producer retry, and check the result of every send before you commit or go on.",
            ),
            _ => return None,
        })
    }

    fn why_input_was_skipped(&self, id: &str) -> Diagnosis {
        let Some(input) = self.journal.written.get(id) else {
            return (
                format!("The service counted {id} as sent before the broker had acknowledged it."),
                "Wait for each acknowledgement, or flush, before you record progress or exit.",
            );
        };
        let commit = self.commit_of(id);
        let is_rebalanced = |commit: &Entry| {
            let own =
                self.journal.exchanges().filter(|(entry, _)| entry.process == commit.process && entry.at > input.at);
            own.into_iter().any(|(_, exchange)| exchange.api.key == api::JOIN_GROUP)
        };
        let is_after_restart = |commit: &Entry| {
            self.received_by(id).iter().any(|it| it.instance == commit.process.instance && *it != commit.process)
        };
        match commit.filter(|commit| self.received_by(id).contains(&commit.process)) {
            None if self.was_skipped_by_reset(id) => (
                format!(
                    "The group had no committed offset for {}, so the service started again at its end.",
                    input.tp()
                ),
                "Set auto.offset.reset=earliest. Kafka's default is latest.",
            ),
            None => (
                format!("The service resumed {} after {id}, although it had not finished that record.", input.tp()),
                "Store a position only together with the results up to it, or after them.",
            ),
            Some(commit) if is_after_restart(commit) && self.journal.is_alive(commit.process) => (
                format!("The service received {id} again after a restart, and committed it without an output."),
                "If you skip records that you have seen before, send their output again, or store the output together \
                 with the state (an outbox).",
            ),
            Some(commit) if is_rebalanced(commit) && self.journal.is_alive(commit.process) => (
                format!("The service committed {id} around a rebalance, and never finished it."),
                "When partitions are revoked, finish their records before you commit, or commit only what is finished.",
            ),
            Some(commit) if self.journal.is_alive(commit.process) => (
                format!("The service committed {id} and kept running, but never wrote its output."),
                "Do not swallow an error: retry the record, or exit without a commit. If the output is only slow, raise \
                 settles_within.",
            ),
            Some(_) => (
                format!(
                    "The service committed the offset of {id} before its output was stored, and then its process ended."
                ),
                COMMIT_LAST,
            ),
        }
    }

    fn received_by(&self, id: &str) -> Vec<crate::journal::Process> {
        let reads =
            self.journal.exchanges().filter(|(_, it)| it.kind == ExchangeKind::Read && it.fate == Fate::Delivered);
        reads.filter(|(_, exchange)| exchange.part_with(id).is_some()).map(|(entry, _)| entry.process).collect()
    }

    fn is_written_without_idempotence(&self, id: &str) -> bool {
        self.journal.writes_of(id).any(|(_, it, _)| matches!(it.kind, ExchangeKind::Write { is_idempotent: false, .. }))
    }

    fn why_retried(&self, id: &str) -> Diagnosis {
        if self.is_written_without_idempotence(id) {
            let cause = format!("The producer retried a write of {id} that had succeeded, and is not idempotent.");
            return (cause, IDEMPOTENCE);
        }
        (
            format!(
                "The service itself processed {id} again after an error, although the first attempt had taken effect."
            ),
            "After a timeout the result is unknown: repeat the commit, not the work, or make the work idempotent.",
        )
    }

    fn why_reprocessed(&self, id: &str) -> Diagnosis {
        let is_transactional = |it: &Exchange| matches!(it.kind, ExchangeKind::Write { is_transactional: true, .. });
        let is_unfenced = |it: &Exchange| it.kind == ExchangeKind::Offsets { is_fenced: false };
        let again = format!("The service processed {id} again, because its progress was not saved");
        let never_reaches_end = self.journal.partitions.values().all(|it| it.end == 0 || it.committed == it.end - 1);
        if never_reaches_end && self.journal.entries.iter().any(|entry| self.commits_at(entry, id)) {
            (
                format!("The service commits the offset of its last record, so it resumed at {id} and not after it."),
                "Commit the offset of the last processed record plus one.",
            )
        } else if self.comparison.duplicated.first().is_some_and(|first| first.topic == EFFECTS) {
            (
                format!("{again} when the effect took place. Kafka cannot undo an effect outside it."),
                "Make the write idempotent, for example with a unique key on the record's id, or store the offset in \
                 the same database transaction.",
            )
        } else if !self.has_sent(is_transactional) {
            (
                format!("{again} when the output was written. Without transactions, Kafka delivers at least once."),
                "Write the output and the offsets in one transaction (in Kafka Streams: \
                 processing.guarantee=exactly_once_v2), or let the readers of the output ignore duplicates.",
            )
        } else if !self.has_sent(|exchange| exchange.api.key == api::TXN_OFFSET_COMMIT) {
            (format!("{again} when the transaction committed: the offsets are not part of it."), OFFSETS_IN_TRANSACTION)
        } else if self.has_sent(|exchange| exchange.api.key == api::TXN_OFFSET_COMMIT && is_unfenced(exchange)) {
            (
                format!(
                    "An instance committed {id} after it had lost the partition: its offsets name no group generation."
                ),
                "Pass the consumer's current group metadata to sendOffsetsToTransaction (KIP-447).",
            )
        } else {
            (
                format!("Two transactions with the output of {id} have committed."),
                "Send the offset after the last processed record. Abort the open transaction when partitions are \
                 revoked, and drop the records that you had fetched for them.",
            )
        }
    }

    fn why_reordered(&self, id: &str) -> Diagnosis {
        let has_failed = self.journal.writes_of(id).any(|(_, exchange, part)| !exchange.has_accepted(part));
        if has_failed && self.is_written_without_idempotence(id) {
            return (format!("The write of {id} failed, and a later request overtook its retry."), IDEMPOTENCE);
        }
        (
            format!("The service went on to later records while {id} was still in progress, or had failed."),
            "Process the records of one key in turn, and stop at one that fails.",
        )
    }

    fn why_check_failed(&self) -> Diagnosis {
        let again = self.redelivered().len();
        match again {
            _ if !self.journal.has_had_fault() => (
                "The state is left from an earlier run, or the command itself is wrong.".into(),
                "Reset the state with --setup, or keep it in $GREGOR_RUN_DIR.",
            ),
            0 => ("An input may have been committed before it was processed.".into(), COMMIT_LAST),
            _ => (
                format!(
                    "{} delivered again, and may have counted twice.",
                    counted_as(again, "input was", "inputs were")
                ),
                "Make the update idempotent, or store the offset in the same transaction as the state.",
            ),
        }
    }

    fn why_stalled(&self) -> Diagnosis {
        let is_recent = |entry: &&Entry| entry.at > self.journal.progressed_at;
        let exits = self.journal.entries.iter().filter(is_recent).filter(|it| matches!(it.what, EntryKind::Exited(_)));
        match exits.count() {
            count @ 2.. => (
                format!("The service has exited {count} times since its last progress."),
                "See its output for the error, which may come from what the fault has left behind.",
            ),
            _ if self.observation.is_partial => (
                "A transaction stays open, or an output partition cannot be read. The service or its client library may hang.".into(),
                "Give each transactional call a timeout, and exit or abort when it expires.",
            ),
            _ => (
                "The service is running, but it or its client library has stopped working.".into(),
                "Give each blocking call a timeout, and exit on an error that you cannot handle, so that the service \
                 is restarted. If it is only slow, raise settles_within.",
            ),
        }
    }
}
