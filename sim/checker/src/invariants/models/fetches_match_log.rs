//! Pure. A Fetch response, to a consumer or to a follower, has the batches and the offsets of the serving replica's log.
//!
//! - [`sessions`] knows which partitions an incremental fetch reads, and what the fetcher was last sent of each. A response
//!   that omits a partition says that it has no records and the same offsets, and is judged as if it had said so.
//! - [`answers`] decides for each partition between an error, a diverging epoch, and a read up to some offset.
//! - [`records`] compares the returned batches with the log, and with the limits on their size.
//! - [`progress`] checks that the fetcher gets the records that exist, without needless waiting.
//! - [`leaders`] checks that the high watermark, up to which consumers read, advances as the followers fetch, and
//!   that a follower which has caught up is proposed for the ISR.
//!
//! A partition is read again only if the ledger's journal says that it may have changed.
//!
//! A response may have fewer batches than would fit, because a read ends with its segment. Which replica a consumer is sent
//! to is left to `responses_match_cluster`.

mod answers;
mod leaders;
mod progress;
mod records;
mod sessions;

use super::{
    ReferenceModel,
    replica_errors::{UNAVAILABLE, must_be_available},
};
use crate::{
    invariants::{AnyEvent, EventKind, Failure, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{JournalPosition, ServedLog, ServedRequest},
};
use answers::{FetchAnswer, FetchOutcome, Fetcher};
use broker_events::ReplicaEvent;
use leaders::Leaders;
use progress::{FetchProgress, ResponseContent};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{Offset, ProducerId, TopicPartition},
    messages::{FetchRequest, FetchResponse, fetch_response::PartitionData},
};
use sessions::{FetchSessions, SessionContents, SessionPartition, SessionPartitionKey};
use storage::event::LogEvent;

/// Judges every Fetch response.
pub const INVARIANT: Invariant = Invariant {
    name: "fetches_match_log",
    description: "a fetch returns the batches and the offsets of the replica's log, or the error that its position \
                  deserves, and a leader acts on the fetches of its followers",
    ..Invariant::model::<Fetches>(&[EventKind::Handler, EventKind::Replica, EventKind::Fetch, EventKind::Log])
};

/// One partition of a fetch.
struct PartitionFetch {
    asked: SessionPartition,
    /// What a read would have returned in each poll.
    answers: Vec<FetchAnswer>,
    /// Whether the replica had reported no role in some poll, and therefore no leader epoch and no high watermark.
    had_no_role: bool,
    /// The lists of aborted transactions that `aborted_transactions_are_listed` has checked for this fetch.
    aborted_lists: Vec<Vec<(ProducerId, Offset)>>,
    is_in_response: bool,
    /// Whether the response has records, or says why it has none.
    is_served: bool,
    has_error: bool,
}

impl PartitionFetch {
    fn new(asked: SessionPartition) -> Self {
        Self {
            asked,
            answers: Vec::new(),
            had_no_role: false,
            aborted_lists: Vec::new(),
            is_in_response: false,
            is_served: false,
            has_error: false,
        }
    }

    fn read(&mut self, log: ServedLog<'_>, fetcher: Fetcher) {
        for log in log.in_possible_epochs() {
            let answer = FetchAnswer::new(log, fetcher.terms(), &self.asked);
            if !self.answers.contains(&answer) {
                self.answers.push(answer);
            }
        }
    }

    fn into_session_partition(mut self) -> SessionPartition {
        let is_certain = self.answers.len() == 1 && !self.had_no_role;
        SessionPartition { last_answer: self.answers.pop().filter(|_| is_certain), ..self.asked }
    }

    /// Returns whether one of [`UNAVAILABLE`] is wrong. A follower may always turn a consumer away.
    fn must_be_served(&self, ledger: &Ledger, fetcher: Fetcher, code: ErrorCode) -> bool {
        let Some(log) = self.asked.key.find_log(ledger, fetcher.broker) else { return false };
        log.is_leader() && must_be_available(ledger, log, fetcher.received_at, code) && !fetcher.may_be_stale(ledger)
    }

    fn check_entry(&self, ledger: &Ledger, fetcher: Fetcher, entry: &PartitionData) -> Result<(), String> {
        let code = ErrorCode::from_wire(entry.error_code);
        let is_judged = match code {
            ErrorCode::None
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::OffsetOutOfRange => true,
            // To a follower it says that the replica was busy.
            ErrorCode::OffsetNotAvailable => fetcher.follower.is_none(),
            ErrorCode::TopicAuthorizationFailed => false,
            _ if UNAVAILABLE.contains(&code) => self.must_be_served(ledger, fetcher, code),
            _ => return Err(format!("returns {code}, which no fetch may get")),
        };
        if !is_judged || self.had_no_role && !(code.is_none() && fetcher.needs_leader) {
            return Ok(());
        }
        let is_match = |answer: &&FetchAnswer| answer.matches(ledger, fetcher, &self.asked, entry);
        let Some(answer) = self.answers.iter().rfind(is_match) else {
            return Err(format!("returns {}, not {}", answers::describe(entry), self.describe_answers()));
        };

        let bytes = records::bytes_of(entry);
        if bytes.is_empty() {
            return Ok(());
        }
        let end = match answer.outcome {
            FetchOutcome::Read { .. } if fetcher.reads_committed => Offset(entry.last_stable_offset),
            FetchOutcome::Read { end } => end,
            FetchOutcome::Diverges(_) | FetchOutcome::Error(_) => self.asked.fetch_offset,
        };
        if let Some(log) = ServedLog::find(ledger, fetcher.broker, answer.tp) {
            records::check_batches(ledger, log, self.asked.fetch_offset..end, bytes)?;
        }
        if fetcher.reads_committed {
            records::check_aborted(entry, &self.aborted_lists)?;
        }
        Ok(())
    }

    fn check_omission(&self) -> Result<(), String> {
        let is_unchanged = |answer: &FetchAnswer| {
            matches!(answer.outcome, FetchOutcome::Read { .. }) && self.asked.last_sent == Some(answer.offsets)
        };
        if self.answers.iter().any(is_unchanged) || self.had_no_role && self.asked.last_sent.is_some() {
            return Ok(());
        }
        let known = self.asked.last_sent.map_or("nothing".to_owned(), |offsets| offsets.to_string());
        Err(format!("omits it, but the fetcher knows {known} and the answer is {}", self.describe_answers()))
    }

    fn describe_answers(&self) -> String {
        let described: Vec<String> = self.answers.iter().map(FetchAnswer::to_string).collect();
        if described.is_empty() { "an error".to_owned() } else { described.join(" or ") }
    }

    fn violation(&self, ledger: &Ledger, fetcher: Fetcher, what: &str) -> Failure {
        let tp = self.asked.key.find_log(ledger, fetcher.broker).map(|log| log.tp);
        failure!(replica_or_node(fetcher.broker, tp), "reads {} for {fetcher}, and {what}", self.asked)
    }
}

#[derive(Default)]
struct PendingFetch {
    polls: u32,
    /// Whether the request is incremental, and does not have the next epoch of a session.
    is_out_of_session: bool,
    /// Sorted by their keys.
    partitions: Vec<PartitionFetch>,
    /// When the partitions were last read, by this fetch or by the previous one of its session.
    read_at: Option<JournalPosition>,
    /// The violation, if the fetch was not woken when a partition got records.
    overslept: Option<Failure>,
}

impl PendingFetch {
    fn partition_mut(&mut self, tp: TopicPartition) -> Option<&mut PartitionFetch> {
        self.partitions.iter_mut().find(|partition| partition.answers.last().is_some_and(|answer| answer.tp == tp))
    }

    /// Checks the partitions that a response has, and notes what the fetcher learns. Returns the bytes that it has used up.
    fn check_entries(&mut self, ledger: &Ledger, fetcher: Fetcher, response: &FetchResponse) -> Result<usize, Failure> {
        let mut response_bytes = 0;
        for topic in &response.responses {
            for entry in &topic.partitions {
                let key = SessionPartitionKey::new(topic.topic_id, &topic.topic, entry.partition_index);
                let Ok(at) = self.partitions.binary_search_by(|partition| partition.asked.key.cmp(&key)) else {
                    return fail!(Node(fetcher.broker), "returns {key}, which was not requested");
                };
                let partition = &mut self.partitions[at];
                let bytes = records::bytes_of(entry);
                let room = partition.asked.bytes_max.min(fetcher.bytes_max.saturating_sub(response_bytes));
                let checked = partition.check_entry(ledger, fetcher, entry);
                let checked = checked.and_then(|()| records::check_size(bytes, room, response_bytes == 0));
                checked.map_err(|what| partition.violation(ledger, fetcher, &what))?;

                response_bytes += bytes.len();
                partition.is_in_response = true;
                partition.is_served = !bytes.is_empty() || answers::is_refusal(entry);
                partition.has_error = entry.error_code != 0;
                partition.asked.last_sent = (entry.error_code == 0).then(|| answers::LogOffsets::of(entry));
            }
        }
        Ok(response_bytes)
    }
}

#[derive(Default)]
struct Fetches {
    sessions: FetchSessions,
    progress: FetchProgress,
    leaders: Leaders,
}

impl ReferenceModel for Fetches {
    const APIS: &[ApiKey] = &[api::FETCH];
    type Expected = PendingFetch;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, fetch: &mut PendingFetch) {
        let Some(body) = request.request::<FetchRequest>() else { return };
        let fetcher = Fetcher::new(request, body);
        fetch.polls += 1;
        if fetch.polls == 1 {
            let asked = self.sessions.on_request(request.node, body);
            fetch.is_out_of_session = asked.is_none();
            let SessionContents { partitions, last_read } = asked.unwrap_or_default();
            fetch.partitions = partitions.into_iter().map(PartitionFetch::new).collect();
            fetch.read_at = last_read.filter(|(_, terms)| *terms == fetcher.terms()).map(|(position, _)| position);
        }

        let changed = fetch.read_at.and_then(|position| ledger.journal.changed_since(position));
        fetch.read_at = Some(ledger.journal.position());
        for partition in &mut fetch.partitions {
            let last_answer = partition.asked.last_answer.take();
            if let Some((changed, tp)) = changed.as_ref().zip(partition.asked.key.by_id())
                && !changed.contains(&tp)
                && (fetch.polls > 1 || last_answer.is_some())
            {
                if let Some(answer) = last_answer {
                    partition.answers = vec![answer];
                }
                continue;
            }
            let Some(log) = partition.asked.key.find_log(ledger, request.node) else {
                partition.had_no_role = true;
                continue;
            };
            let earlier_answers = partition.answers.len();
            partition.read(log, fetcher);
            if partition.answers.len() > earlier_answers
                && let Err(what) = self.progress.check_woken(ledger, fetcher, partition)
            {
                fetch.overslept = Some(partition.violation(ledger, fetcher, &what));
            }
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        cause: Option<(&ServedRequest, &mut PendingFetch)>,
    ) -> Verdict {
        self.progress.observe(observed);
        self.leaders.observe(ledger, observed)?;
        let Some((request, fetch)) = cause else { return Ok(()) };
        match observed.event {
            // A follower's own fetch has raised the high watermark. It may still get the earlier last stable offset.
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition: tp, .. }) => {
                if let Some(log) = ServedLog::find(ledger, request.node, *tp)
                    && let Some(partition) = fetch.partition_mut(*tp)
                    && let Some(before) = partition.answers.last()
                {
                    partition.answers.push(before.with_high_watermark_of(log));
                }
            }
            // It has also committed a mirror's lead-in, after which the log now starts.
            AnyEvent::Log(LogEvent::StartAdvanced { partition: tp, to, .. })
                if ledger.mirrors.get(tp.topic_id).is_some() =>
            {
                if let Some(partition) = fetch.partition_mut(*tp)
                    && let Some(before) = partition.answers.last()
                {
                    partition.answers.push(before.with_log_start(*to));
                }
            }
            AnyEvent::Replica(ReplicaEvent::ReadCommitted { partition: tp, aborted, .. }) => {
                if let Some(partition) = fetch.partition_mut(*tp) {
                    partition.aborted_lists.push(aborted.clone());
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, mut fetch: PendingFetch) -> Verdict {
        let Some(body) = request.request::<FetchRequest>() else { return Ok(()) };
        let Some(response) = request.response::<FetchRequest>() else { return Ok(()) };
        let fetcher = Fetcher::new(request, body);

        let epoch = body.session_epoch;
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None if fetch.is_out_of_session => {
                return fail!(Node(request.node), "accepts the wrong session epoch {epoch}");
            }
            ErrorCode::None => {}
            // A fetch that has waited gets this error if its session has ended meanwhile.
            ErrorCode::InvalidFetchSessionEpoch if !fetch.is_out_of_session && fetch.polls == 1 => {
                return fail!(Node(request.node), "rejects the right session epoch {epoch}");
            }
            // A broker may evict a session at any time.
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError => return Ok(()),
            code => return fail!(Node(request.node), "returns {code}, which is no error of a session"),
        }

        let response_bytes = fetch.check_entries(ledger, fetcher, response)?;
        let has_dropped_records = fetch.partitions.iter().any(progress::has_dropped_records);
        let content = ResponseContent { bytes: response_bytes, has_dropped_records };
        for partition in &fetch.partitions {
            let checked = if partition.is_in_response { Ok(()) } else { partition.check_omission() };
            let checked = checked.and_then(|()| self.progress.check_served(ledger, fetcher, partition, content));
            checked.map_err(|what| partition.violation(ledger, fetcher, &what))?;
        }
        // A fetch of a new partition waits for its leader before it reads anything.
        if let Some(violation) = fetch.overslept
            && !fetch.partitions.iter().any(|partition| partition.had_no_role)
        {
            return Err(violation);
        }

        let partitions = fetch.partitions.into_iter().map(PartitionFetch::into_session_partition).collect();
        let last_read = fetch.read_at.map(|position| (position, fetcher.terms()));
        self.sessions.on_response(request.node, body, response.session_id, SessionContents { partitions, last_read });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
