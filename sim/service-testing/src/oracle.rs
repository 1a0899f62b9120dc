//! Pure. Compares a service's output with its input, and decides how long a verdict must wait.
//!
//! A service may commit before it writes, or write long before it commits, so nothing shows that it has finished. One
//! rule ends a run: no later output could change the verdict, or the service has been quiet for as long as an output may
//! take. The run without faults measures whether that is longer than the default.

pub mod contents;
mod pending;

pub use pending::Waiting;

use crate::{
    input,
    journal::{Journal, WrittenInput},
    made_ids::NamedValue,
};
use collections::{SortedMap, SortedSet};
use history::outcomes::{Fate, OutcomeName, Outcomes, Tally};
use scenario::{OutputCounts, Scenario, ServiceWorkload};
use sim::external::OutputFields;
use std::time::Duration;

/// How long a service must be quiet if no later output could change the verdict.
pub const QUIET_MIN: Duration = Duration::from_millis(250);
/// How long an output may follow the last request about the input, unless `settles_within` says otherwise. It exceeds the
/// defaults of `auto.commit.interval.ms` and of librdkafka's `reconnect.backoff.max.ms`.
pub const SETTLES_WITHIN: Duration = Duration::from_secs(12);
/// Longer than the default `commit.interval.ms` of Kafka Streams.
const STALL_TIMEOUT: Duration = Duration::from_secs(35);
/// How long a run without faults waits for the first commit of a group. A service may commit once a minute.
const FIRST_COMMIT_WAIT: Duration = Duration::from_secs(70);
/// How long a missing output may take if its row may wait in an outbox. Leases and sweeps of 30 s or a minute are usual.
const LEASE_WAIT: Duration = Duration::from_secs(70);
/// A request that has waited this long is no ordinary long poll.
pub const OVERDUE_AFTER: Duration = Duration::from_secs(10);
/// librdkafka's default `socket.timeout.ms`, twice the Java client's `request.timeout.ms`. Only this ends a request to a
/// broker that has lost power, because nothing closes the connection.
const CLIENT_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The default `transaction.timeout.ms`, which exceeds the session timeout, and the interval at which it is checked.
const TIMEOUTS_OF_DEAD_PROCESS: Duration = Duration::from_secs(70);

/// The number of outputs for each id, by topic.
pub type CountsByTopic = SortedMap<String, SortedMap<String, u32>>;

/// A committed record of an output topic, a call of the webhook, or a line that `effects` has printed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub topic: String,
    pub partition: i32,
    pub ids: Vec<String>,
    pub fields: OutputFields,
    /// If it has none of gregor's ids: its words and numbers, among which may be an id that the service has made.
    pub values: Vec<NamedValue>,
}

/// What a service has done, as far as anyone else can see.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The outputs of each partition are in its order.
    pub outputs: Vec<Output>,
    /// Whether a transaction, or a partition that cannot be read, hides further outputs.
    pub is_partial: bool,
    /// The first output that cannot be decoded, and so rules out a verdict.
    pub undecodable: Option<String>,
    /// Whether an output may have a schema that the run's registry lacks, and counts by the ids in its bytes.
    pub has_opaque_output: bool,
    /// Whether `effects` has failed, so that its lines are missing.
    pub are_effects_unknown: bool,
    /// The inputs that `pending` has listed, if that command has run.
    pub pending: Option<SortedSet<String>>,
    /// Its first line that belongs to no input.
    pub unknown_pending: Option<String>,
    /// How `effects`, `pending` or `check` has failed, and what it has printed.
    pub tool_failure: Option<(String, String)>,
}

/// An input with the wrong number of outputs in one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub id: String,
    pub topic: String,
    pub expected: u32,
    pub actual: u32,
}

/// An output that comes after that of a later input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inversion {
    pub id: String,
    pub topic: String,
    pub behind: String,
}

/// How an [`Observation`] differs from what the input should give.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub counts: CountsByTopic,
    /// Outputs that are missing for good.
    pub lost: Vec<Mismatch>,
    /// Outputs that are missing, but whose input the service has not passed, or has stored for later.
    pub unprocessed: Vec<Mismatch>,
    /// Those of their inputs that may wait in an outbox, with what shows that.
    pub unsent: SortedMap<String, Waiting>,
    /// Whether a lost input has a row in a table that the service has read only at its start, and may read again.
    pub may_be_swept: bool,
    /// Outputs that are missing, but whose input has gone to a dead-letter topic instead.
    pub diverted: Vec<Mismatch>,
    pub duplicated: Vec<Mismatch>,
    /// The duplicates that redelivery does not explain.
    pub retried: Vec<Mismatch>,
    pub reordered: Vec<Inversion>,
    pub aborted: Vec<Mismatch>,
    /// The inputs that a share group has given up, and that lack a usual output: rejected, exhausted or dead-lettered.
    pub given_up: SortedMap<String, Fate>,
}

/// The promise that a service has broken, or has not been seen to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breach {
    Lost,
    Duplicated,
    Retried,
    Reordered,
    AbortedRead,
    Check,
    Stalled,
    /// It still holds input. The run is inconclusive, and has no failure.
    Pending,
}

impl Breach {
    /// Returns the name of the run's failure.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Duplicated | Self::Retried => "duplicated",
            Self::Reordered => "reordered",
            Self::AbortedRead => "aborted_read",
            Self::Check => "check",
            Self::Stalled => crate::search::STALLED,
            Self::Pending => "pending",
        }
    }
}

/// Returns the value of a service's `expected` that the counts of a run without faults give.
pub fn expected_outputs(scenario: &Scenario, counts: &CountsByTopic) -> SortedMap<String, OutputCounts> {
    counts.iter().map(|(topic, counts)| (topic.clone(), condensed(scenario, counts))).collect()
}

fn condensed(scenario: &Scenario, counts: &SortedMap<String, u32>) -> OutputCounts {
    let ids: Vec<String> = (1..=scenario.input_count() as u32).map(input::id).collect();
    match counts.values().next().copied() {
        Some(first) if counts.keys().eq(&ids) && counts.values().all(|count| *count == first) => {
            OutputCounts::Each(first)
        }
        _ => OutputCounts::ById(counts.clone()),
    }
}

/// Returns the first topic and id whose count is not the expected one, with the expected and the actual count.
pub fn first_difference(
    scenario: &Scenario,
    expected: &SortedMap<String, OutputCounts>,
    counts: &CountsByTopic,
) -> Option<(String, String, u32, u32)> {
    expected.iter().find_map(|(topic, expected)| {
        let counts = counts.get(topic)?;
        let listed = if let OutputCounts::ById(all) = expected { Some(all) } else { None };
        let others = counts.keys().chain(listed.into_iter().flat_map(SortedMap::keys)).cloned();
        (1..=scenario.input_count() as u32).map(input::id).chain(others).find_map(|id| {
            let expected = expected.of(&id);
            let actual = counts.get(&id).copied().unwrap_or(0);
            (expected != actual).then(|| (topic.clone(), id, expected, actual))
        })
    })
}

/// Returns the number of different inputs among mismatches.
pub fn inputs_in(mismatches: &[Mismatch]) -> usize {
    mismatches.iter().map(|mismatch| &mismatch.id).collect::<SortedSet<_>>().len()
}

/// Returns whether a missing output gets [`LEASE_WAIT`]. A user who lowers `settles_within` rules leases out.
fn may_wait_for_lease(scenario: &Scenario, journal: &Journal, expects_row: bool) -> bool {
    let Some(service) = scenario.service().filter(|service| service.expected.is_some()) else { return false };
    if scenario.expect.settles_within.is_some_and(|stated| stated.0 < SETTLES_WITHIN) {
        return false;
    }
    let has_state = !service.input_command.is_empty() || !service.databases.is_empty() || !service.effects.is_empty();
    let may_hide_outbox = service.takes_submissions() && has_state && !journal.has_seen_id_in_database();
    expects_row || (service.pending.is_empty() && (may_hide_outbox || journal.may_take_leases()))
}

/// Returns how long a service may make no progress. The timeouts that it has to wait for are added.
pub fn stall_timeout(scenario: &Scenario, journal: &Journal) -> Duration {
    let waits = scenario.service().is_some_and(|service| service.waits_for_timeouts);
    let limit =
        STALL_TIMEOUT.max(scenario.expect.settles_within.unwrap_or_default().0) + journal.grace + journal.lock_duration;
    let lacks_commit = journal.lacks_first_commit() && scenario.service().is_some_and(|it| it.expected.is_none());
    let timeouts = [
        (lacks_commit, FIRST_COMMIT_WAIT - STALL_TIMEOUT),
        (may_wait_for_lease(scenario, journal, journal.expects_row), LEASE_WAIT),
        (waits, TIMEOUTS_OF_DEAD_PROCESS),
        (journal.had_overdue_request, CLIENT_REQUEST_TIMEOUT),
    ];
    limit + timeouts.into_iter().filter_map(|(applies, timeout)| applies.then_some(timeout)).sum::<Duration>()
}

impl Comparison {
    pub fn new(scenario: &Scenario, journal: &Journal, observation: &Observation) -> Self {
        let service = scenario.service().expect("the scenario has a service");
        let counts = service.destinations().into_iter().map(|name| (name, SortedMap::new())).collect();
        let mut comparison = Self { counts, ..Self::default() };
        for Output { topic, ids, .. } in &observation.outputs {
            let topic = service.destination_of(topic);
            for id in ids {
                if journal.aborted.contains(id) {
                    comparison.aborted.push(Mismatch { id: id.clone(), topic: topic.clone(), expected: 0, actual: 1 });
                } else {
                    *comparison.counts.entry(topic.clone()).or_default().entry(id.clone()).or_default() += 1;
                }
            }
        }
        let is_known = |topic: &String| topic != scenario::EFFECTS || !observation.are_effects_unknown;
        for (topic, expected) in service.expected.iter().flatten().filter(|(topic, _)| is_known(topic)) {
            comparison.compare_counts((service, journal), (topic, expected), observation);
        }
        if let Some(expected) = &service.expected {
            comparison.find_diverted(&service.dead_letter, expected);
        } else {
            comparison.find_unprocessed_tail(journal);
            comparison.find_exhausted(&service.dead_letter, journal);
            comparison.find_dropped_submissions(service, journal, observation);
        }
        comparison.excuse_unacknowledged(journal);
        comparison.find_unsent(scenario, journal, observation);
        comparison.find_given_up(&service.dead_letter, journal);
        let mut repeated = comparison.discount_redelivery(journal);
        repeated.extend(comparison.discount_resends(service, journal, observation));
        comparison.duplicated.extend(repeated.into_iter().filter(|_| service.expected.is_none()));
        if service.ordered {
            comparison.reordered = inversions(journal, &observation.outputs);
        }
        comparison
    }

    fn compare_counts(
        &mut self,
        (service, journal): (&ServiceWorkload, &Journal),
        (topic, expected): (&String, &OutputCounts),
        observation: &Observation,
    ) {
        let mut expected = match expected {
            OutputCounts::Each(count) => journal.ids.iter().map(|id| (id.clone(), *count)).collect(),
            OutputCounts::ById(counts) => counts.clone(),
        };
        // The others belong to later rounds.
        expected.retain(|id, _| journal.reads_file() || journal.ids.contains(id));
        let actual = self.counts.get(topic).cloned().unwrap_or_default();
        let distinct = service.distinct.get(topic);
        let contents = distinct
            .and_then(|_| contents::comparable(service, &observation.outputs).remove(topic))
            .unwrap_or_default();
        for id in expected.keys().chain(actual.keys()).collect::<SortedSet<_>>() {
            let [expected, actual] = [&expected, &actual].map(|counts| counts.get(id).copied().unwrap_or(0));
            let mismatch = Mismatch { id: id.clone(), topic: topic.clone(), expected, actual };
            let allowed = expected.max(service.dead_letter.contains(topic).into());

            let mut present = actual.min(expected);
            if let Some((distinct, outputs)) = distinct.zip(contents.get(id)) {
                let lacking = distinct
                    .counts
                    .of(id)
                    .min(expected)
                    .saturating_sub(contents::count_distinct(&distinct.fields, outputs));
                present = present.min(expected - lacking);
            }
            if present < expected {
                let is_final = journal.has_passed(id) && !observation.is_partial && !journal.is_relayed(id);
                let missing = if is_final { &mut self.lost } else { &mut self.unprocessed };
                missing.push(Mismatch { actual: present, ..mismatch.clone() });
            }

            if actual > allowed {
                let mismatch = Mismatch { expected: allowed, ..mismatch };
                if actual > expected.max(1) * (journal.chances(id) + journal.rereads(id)) {
                    self.retried.push(mismatch.clone());
                }
                self.duplicated.push(mismatch);
            }
        }
    }

    fn find_diverted(&mut self, dead_letter: &[String], expected: &SortedMap<String, OutputCounts>) {
        // What has failed without faults may succeed at a second attempt.
        let is_owed = |it: &Mismatch| {
            let has_other =
                self.counts.iter().any(|(topic, all)| !dead_letter.contains(topic) && all.contains_key(&it.id));
            !(dead_letter.contains(&it.topic) && has_other)
        };
        self.lost.retain(is_owed);
        self.unprocessed.retain(is_owed);
        let is_diverted = |Mismatch { id, .. }: &mut Mismatch| {
            let has_it = |topic: &&String| self.counts[*topic].contains_key(id);
            dead_letter.iter().filter(has_it).any(|topic| expected[topic].of(id) == 0)
        };
        self.diverted =
            self.lost.extract_if(.., is_diverted).chain(self.unprocessed.extract_if(.., is_diverted)).collect();
    }

    /// An input without an acknowledgement is the sender's to repeat, so its outputs may be missing. But once it has
    /// changed the service's own state, others must learn of that whether or not the sender comes back.
    fn excuse_unacknowledged(&mut self, journal: &Journal) {
        let effects = self.counts.get(scenario::EFFECTS);
        let is_owed = |missing: &Mismatch| {
            let has_effect = effects.is_some_and(|counts| counts.contains_key(&missing.id));
            !journal.is_unacknowledged(&missing.id) || (has_effect && missing.topic != scenario::EFFECTS)
        };
        self.lost.retain(is_owed);
        self.unprocessed.retain(is_owed);
    }

    /// Keeps an acknowledged input without any output from passing as filtered.
    fn find_dropped_submissions(&mut self, service: &ServiceWorkload, journal: &Journal, observation: &Observation) {
        let Some(topic) = self.counts.keys().find(|topic| !service.dead_letter.contains(topic)) else { return };
        if service.filters || observation.is_partial || observation.are_effects_unknown {
            return;
        }
        for id in journal.submissions.keys() {
            if !self.counts.values().any(|counts| counts.contains_key(id)) {
                self.lost.push(Mismatch { id: id.clone(), topic: topic.clone(), expected: 1, actual: 0 });
            }
        }
    }

    fn find_given_up(&mut self, dead_letter: &[String], journal: &Journal) {
        let lost: SortedSet<&String> = self.lost.iter().map(|lost| &lost.id).collect();
        for (id, fate) in journal.given_up() {
            let topics = Vec::from_iter(self.counts.iter().filter(|(_, all)| all.contains_key(&id)).map(|it| it.0));
            if topics.is_empty() || lost.contains(&id) {
                self.given_up.insert(id, fate);
            } else if topics.into_iter().all(|topic| dead_letter.contains(topic)) {
                self.given_up.insert(id, Fate::DeadLettered);
            }
        }
    }

    /// Returns the inputs without any output that the service has not shown to be finished with. A filter has
    /// committed such an input, or has written the output of a later one.
    fn doubtful_inputs<'a>(&self, journal: &'a Journal) -> Vec<&'a String> {
        let mut doubtful = Vec::new();
        let mut with_output = SortedSet::new();
        for (id, input) in journal.written.iter().rev().filter(|_| !self.counts.is_empty()) {
            if self.counts.values().any(|counts| counts.contains_key(id)) {
                with_output.insert(input.tp());
            } else if !with_output.contains(&input.tp())
                && !journal.partitions[&input.tp()].has_nearly_passed(input.offset)
            {
                doubtful.push(id);
            }
        }
        doubtful
    }

    /// Keeps a service that hangs from passing as a filter. One that does nothing at all has an empty output instead.
    fn find_unprocessed_tail(&mut self, journal: &Journal) {
        let has_worked = journal.has_committed() || self.counts.values().any(|counts| !counts.is_empty());
        let Some(topic) = self.counts.keys().next().filter(|_| has_worked) else { return };
        let mismatch = |id: &String| Mismatch { id: id.clone(), topic: topic.clone(), expected: 1, actual: 0 };
        self.unprocessed = self.doubtful_inputs(journal).into_iter().map(mismatch).collect();
    }

    /// Keeps an input that reached the delivery limit from passing as filtered. A filter tries to accept or reject it.
    fn find_exhausted(&mut self, dead_letter: &[String], journal: &Journal) {
        let Some(topic) = self.counts.keys().find(|topic| !dead_letter.contains(topic)) else { return };
        for id in journal.given_up().keys() {
            let is_handled = self.counts.values().any(|counts| counts.contains_key(id))
                || journal.exchanges().any(|(_, exchange)| exchange.parts.iter().any(|part| part.finishes(id)));
            if !is_handled {
                self.lost.push(Mismatch { id: id.clone(), topic: topic.clone(), expected: 1, actual: 0 });
            }
        }
    }

    /// Lowers the count of a redelivered input to the highest of those that were delivered once, so that a run without
    /// faults does not make its duplicates required. Returns those duplicates.
    fn discount_redelivery(&mut self, journal: &Journal) -> Vec<Mismatch> {
        let mut repeated = Vec::new();
        for (topic, counts) in &mut self.counts {
            let once = counts.iter().filter(|(id, _)| journal.chances(id) <= 1);
            let Some(expected) = once.map(|(_, count)| *count).max() else { continue };
            for (id, count) in counts.iter_mut().filter(|(_, count)| **count > expected) {
                let actual = std::mem::replace(count, expected);
                repeated.push(Mismatch { id: id.clone(), topic: topic.clone(), expected, actual });
            }
        }
        repeated
    }

    /// Counts identical outputs of an input once if the service has read its row again. A relay may do so even without
    /// faults, when its next poll comes before its DELETE. Returns those duplicates.
    fn discount_resends(
        &mut self,
        service: &ServiceWorkload,
        journal: &Journal,
        observation: &Observation,
    ) -> Vec<Mismatch> {
        let mut repeated = Vec::new();
        for (topic, counts) in self.counts.iter_mut().filter(|(topic, _)| *topic != scenario::EFFECTS) {
            for (id, count) in counts.iter_mut().filter(|(id, count)| **count > 1 && journal.rereads(id) > 0) {
                let is_own =
                    |output: &&Output| output.ids.contains(id) && service.destination_of(&output.topic) == *topic;
                let contents: SortedSet<_> =
                    observation.outputs.iter().filter(is_own).map(|output| &output.fields).collect();
                let expected = contents.len() as u32;
                if expected < *count {
                    let actual = std::mem::replace(count, expected);
                    repeated.push(Mismatch { id: id.clone(), topic: topic.clone(), expected, actual });
                }
            }
        }
        repeated
    }

    /// Returns the fate of each input, or of each record that the service has made up.
    pub fn fates(&self, journal: &Journal, observation: &Observation) -> Tally {
        let ids = |all: &[Mismatch]| all.iter().map(|mismatch| mismatch.id.clone()).collect::<SortedSet<_>>();
        let [lost, unprocessed, diverted] = [&self.lost, &self.unprocessed, &self.diverted].map(|all| ids(all));
        let mut tally = Tally::default();
        let has_ids = !self.counts.is_empty();
        let made_up = self.counts.values().flat_map(SortedMap::keys).chain(&lost).filter(|id| input::is_made_up(id));
        let made_up: SortedSet<&String> = made_up.collect();
        for id in if made_up.is_empty() { journal.ids.iter().collect() } else { made_up } {
            let has_output = self.counts.values().any(|counts| counts.contains_key(id));
            let was_received = journal.chances(id) > 0 || journal.has_passed(id);
            let evidence = [
                (lost.contains(id), Fate::Lost),
                (unprocessed.contains(id) || !was_received, Fate::Unread),
                (diverted.contains(id), Fate::DeadLettered),
                (has_output, Fate::Processed),
                (journal.is_unacknowledged(id), Fate::Failed),
                (observation.tool_failure.is_some(), Fate::WithoutResult),
                (was_received && has_ids, Fate::Filtered),
                (was_received, Fate::Processed),
            ];
            let given_up = self.given_up.get(id).copied().filter(|_| !unprocessed.contains(id));
            tally.add(given_up.or(evidence.into_iter().find_map(|(holds, fate)| holds.then_some(fate))));
        }
        tally
    }

    pub fn outcomes(&self, scenario: &Scenario, journal: &Journal) -> Outcomes {
        let mut outcomes = Outcomes {
            lost: Some(inputs_in(&self.lost) as u64),
            duplicated: Some(self.duplicated.iter().map(|it| u64::from(it.actual - it.expected)).sum()),
            reordered: Some(self.reordered.len() as u64),
            reprocessed: Some(journal.deliveries.keys().map(|id| u64::from(journal.chances(id) - 1)).sum()),
            ..Outcomes::default()
        };
        scenario.retain_measured(&mut outcomes);
        outcomes
    }

    /// Returns the most serious promise that the records themselves break.
    pub fn breach(&self, scenario: &Scenario, journal: &Journal) -> Option<Breach> {
        let missed = scenario.missed_expectations(&self.outcomes(scenario, journal));
        let misses = |name| missed.iter().any(|missed| missed.name == name);
        let forbids_retries = scenario.service().is_some_and(|service| service.no_retry_duplicates);
        let all = [
            (misses(OutcomeName::Lost) && !self.lost.is_empty(), Breach::Lost),
            (!self.aborted.is_empty(), Breach::AbortedRead),
            (misses(OutcomeName::Duplicated) && !self.duplicated.is_empty(), Breach::Duplicated),
            (forbids_retries && !self.retried.is_empty(), Breach::Retried),
            (misses(OutcomeName::Reordered) && !self.reordered.is_empty(), Breach::Reordered),
        ];
        all.into_iter().find_map(|(is_broken, breach)| is_broken.then_some(breach))
    }

    /// Returns a place that should have outputs, and has none with an id.
    pub fn empty_output(&self, service: &ServiceWorkload) -> Option<&String> {
        let empty = self.counts.iter().filter(|(_, counts)| counts.is_empty()).map(|(topic, _)| topic);
        empty.into_iter().find(|topic| !service.dead_letter.contains(topic))
    }

    /// Returns how long a service that has received all input must have been quiet for this to be final, or `None` if
    /// it is final only once the service has stalled.
    pub fn quiet_needed(&self, scenario: &Scenario, journal: &Journal, observation: &Observation) -> Option<Duration> {
        let service = scenario.service().expect("the scenario has a service");
        let stated = scenario.expect.settles_within.map(|limit| limit.0);
        let is_measuring = service.expected.is_none();
        let window = stated.unwrap_or(SETTLES_WITHIN);
        let has_tool_failed = observation.tool_failure.is_some();
        let is_incomplete = observation.is_partial
            || self.unprocessed.iter().any(|missing| !self.unsent.contains_key(&missing.id))
            || (has_tool_failed && !journal.has_passed_all())
            || (is_measuring && (self.empty_output(service).is_some() || journal.lacks_first_commit()));
        if is_incomplete {
            None
        } else if is_measuring {
            Some(window.max(SETTLES_WITHIN))
        } else if has_tool_failed || self.first_overdue().is_some() {
            let is_longer = may_wait_for_lease(scenario, journal, self.expects_row());
            let window = if is_longer { window.max(LEASE_WAIT) } else { window };
            Some(window + self.next_backoff(journal))
        } else if self.breach(scenario, journal).is_some() {
            Some(QUIET_MIN)
        } else if !could_break_promise_later(scenario, journal) {
            Some(stated.unwrap_or(QUIET_MIN))
        } else if self.has_uncommitted_output(journal) {
            // Its input may be processed again.
            (!journal.has_committed()).then_some(window.max(SETTLES_WITHIN))
        } else {
            Some(window)
        }
    }

    /// Returns how long a service must have been quiet before a restart, if a missing output may be in its outbox. This
    /// does not wait for leases: the process may renew them until it ends, so that wait must follow the restart.
    pub fn quiet_before_restart(&self, scenario: &Scenario, journal: &Journal) -> Option<Duration> {
        let window = scenario.expect.settles_within.map_or(SETTLES_WITHIN, |limit| limit.0);
        (journal.may_have_outbox() && self.first_overdue().is_some()).then(|| window + self.next_backoff(journal))
    }

    /// Returns an input that the service has passed, and that lacks an output.
    fn first_overdue(&self) -> Option<&String> {
        self.lost.first().map(|lost| &lost.id).or(self.unsent.keys().next())
    }

    fn next_backoff(&self, journal: &Journal) -> Duration {
        self.first_overdue().map_or(Duration::ZERO, |id| journal.next_backoff(id))
    }

    fn has_uncommitted_output(&self, journal: &Journal) -> bool {
        let has_output = |id: &String| self.counts.is_empty() || self.counts.values().any(|it| it.contains_key(id));
        let is_passed = |input: &WrittenInput| journal.partitions[&input.tp()].has_nearly_passed(input.offset);
        journal.written.iter().any(|(id, input)| has_output(id) && !is_passed(input))
    }
}

/// Returns whether a service whose outputs are complete could still fail, by a further output or by changing its state.
pub fn could_break_promise_later(scenario: &Scenario, journal: &Journal) -> bool {
    let service = scenario.service().expect("the scenario has a service");
    scenario.expectation(OutcomeName::Duplicated).max.is_some()
        || service.no_retry_duplicates
        || service.ordered
        || !service.check.is_empty()
        || !journal.aborted.is_empty()
}

/// Returns whether the outputs of one key are in several partitions of a topic, between which Kafka keeps no order.
pub fn spreads_keys(journal: &Journal, outputs: &[Output]) -> bool {
    let mut partitions = SortedMap::new();
    outputs.iter().any(|Output { topic, partition, ids, .. }| {
        let mut sources =
            ids.iter().filter_map(|id| journal.written.get(id)).map(|input| (input.tp(), &input.record.key));
        sources.any(|source| *partitions.entry((topic, source)).or_insert(partition) != partition)
    })
}

/// Returns the first outputs that are behind that of a later input with the same key. Kafka keeps no order between
/// partitions, so each is checked by itself. Inputs without keys are ordered by their partition.
fn inversions(journal: &Journal, outputs: &[Output]) -> Vec<Inversion> {
    let mut seen = SortedSet::new();
    let mut latest = SortedMap::<_, &String>::new();
    let mut found = Vec::new();
    for Output { topic, partition, ids, .. } in outputs {
        for id in ids.iter().filter(|id| journal.ids.contains(*id) && seen.insert((topic, *id))) {
            // It may take effect at any later time.
            if journal.is_unacknowledged(id) {
                continue;
            }
            let source = journal.written.get(id).map(|input| (input.tp(), &input.record.key));
            let latest = latest.entry((topic, partition, source)).or_insert(id);
            // Ids grow in the order of the input.
            if id < *latest {
                found.push(Inversion { id: id.clone(), topic: topic.clone(), behind: (*latest).clone() });
            }
            *latest = id.max(latest);
        }
    }
    found
}

#[cfg(test)]
mod tests;
