//! Takes a service from one round of a run to the next, so that one process meets many faults.
//!
//! Each round has a copy of the input with new ids. Its verdict covers the input of all rounds so far. Between two rounds,
//! the service gets one input without any fault, the probe. If it does not process that, the run ends, and a search
//! starts the service again: it may have stopped with good reason, and a fault that meets such a service shows nothing.
//! But no reason allows it to commit or acknowledge the probe and drop it. The next round then follows, and judges that.

use super::{Shared, State, now};
use crate::{
    input::{self, InputRecord},
    journal::Journal,
    oracle::{QUIET_MIN, SETTLES_WITHIN},
    search::STALLED,
};
use scenario::{EFFECTS, OutputCounts, Peer, Scenario, ServiceWorkload, WEBHOOK};
use sim::run::ServiceResult;

/// The name of the failure of a run that a problem has ended after a fault.
pub const UNFINISHED: &str = "unfinished";

/// Returns the number of the input of which each probe is a copy: the first that has an output, if any has.
fn original_of_probes(scenario: &Scenario) -> u32 {
    let service = scenario.service().expect("the scenario has a service");
    let mut numbers = 1..=scenario.input_count() as u32;
    numbers.find(|number| destinations_of(service, &input::id(*number)).next().is_some()).unwrap_or(1)
}

/// Returns where an input has outputs without faults, apart from dead letters.
fn destinations_of<'a>(service: &'a ServiceWorkload, id: &'a str) -> impl Iterator<Item = &'a String> {
    let with_output = service.expected.iter().flatten().filter(move |(_, counts)| counts.of(id) > 0);
    with_output.map(|(name, _)| name).filter(move |name| !service.dead_letter.contains(name))
}

/// Returns a scenario that expects of each copy of an input, in all rounds, what it expects of the original.
pub fn expecting_all_rounds(scenario: &Scenario) -> Scenario {
    let mut copies = Vec::new();
    for round in 2..=scenario.rounds() {
        let probe = input::number_before(scenario, round);
        copies.push((probe, original_of_probes(scenario)));
        copies.extend((1..=scenario.input_count() as u32).map(|original| (probe + original, original)));
    }

    let mut scenario = scenario.clone();
    let ServiceWorkload { expected, distinct, .. } = scenario.service_mut().expect("the scenario has a service");
    let of_outputs = expected.iter_mut().flat_map(|expected| expected.values_mut());
    for counts in of_outputs.chain(distinct.values_mut().map(|distinct| &mut distinct.counts)) {
        let OutputCounts::ById(counts) = counts else { continue };
        for (copy, original) in &copies {
            if let Some(count) = counts.get(&input::id(*original)).copied() {
                counts.insert(input::id(*copy), count);
            }
        }
    }
    scenario
}

impl State {
    /// Hands the records of each source to the task that sends them. From now on they are judged.
    pub(super) fn release_input(&mut self, sources: Vec<Vec<InputRecord>>) {
        self.due_input.resize_with(sources.len(), Default::default);
        for (due, records) in self.due_input.iter_mut().zip(sources) {
            self.journal.ids.extend(records.iter().map(|record| record.id.clone()));
            self.input.extend_from_slice(&records);
            if !records.is_empty() {
                due.push_back(records);
            }
        }
    }

    /// Returns the next records that a source is to send.
    pub(super) fn take_due_input(&mut self, source: usize) -> Option<Vec<InputRecord>> {
        self.began_at?;
        self.due_input[source].pop_front()
    }

    /// Starts the input of the next round, and counts its messages from zero.
    pub(super) fn begin_round(&mut self, scenario: &Scenario) {
        self.round += 1;
        let number_before = input::number_before(scenario, self.round);
        if self.round > 1 {
            self.release_input(input::of_round(scenario, self.round));
        }
        self.traffic.begin_round(number_before, &self.journal);
        self.calls.begin_round(number_before);
        self.journal.round_began_at = now();
        self.journal.progress(now());
    }

    /// Removes what is left of the faults of a round, so that the next one neither meets them nor is excused by them.
    fn end_round(&mut self) {
        self.holds.clear();
        self.armed.clear();
        self.calls.end_round();
        self.may_have_stopped_earlier.append(&mut self.may_stop);
        self.journal.had_overdue_request = false;
        self.journal.expects_row = false;
        self.journal.restarted_at = None;
        self.journal.outage_ends_at = self.journal.outage_ends_at.min(now());
        self.must_finish = false;
    }

    fn may_have_stopped(&self) -> bool {
        self.may_have_stopped_earlier.iter().any(|process| self.journal.is_alive(*process))
    }

    /// Returns whether the service must have written the outputs of an input by itself, without a restart.
    fn owes_outputs(&self, id: &str) -> bool {
        let may_wait_for_restart = self.journal.may_have_outbox() && self.may_have_stopped();
        self.journal.has_passed(id) && !self.journal.is_unacknowledged(id) && !may_wait_for_restart
    }

    /// Makes a round inconclusive if the earlier ones may be why it has not ended well. A probe does not reach every part
    /// of a service, and the limits of a run count all rounds.
    pub(super) fn allow_for_earlier_rounds(&self, mut result: ServiceResult) -> ServiceResult {
        let name = result.failure.as_ref().map(|failure| failure.name.as_str());
        let is_stuck = name == Some(STALLED) || result.summary.pending.is_some();
        let why = match &result.failure {
            _ if is_stuck && self.may_have_stopped() => {
                "the service may have stopped after an earlier error".to_owned()
            }
            Some(failure) if failure.name == UNFINISHED && self.round > 1 => failure.what.clone(),
            _ => return result,
        };

        result.failure = None;
        result.summary.pending = None;
        result.summary.explanation.clear();
        result.summary.cause_key.clear();
        result.summary.inconclusive = Some(why);
        result
    }
}

/// Sends the probe, and returns whether the service has processed or dropped it in the time that an output may take.
pub async fn probe(shared: &Shared) -> bool {
    let scenario = &shared.scenario;
    let (id, grace) = shared.update(|state| {
        state.end_round();
        let number = input::number_before(scenario, state.round + 1);
        let id = input::id(number);
        state.journal.first_id_of_round = id.clone();
        state.journal.progress(now());
        state.release_input(input::copy(scenario, original_of_probes(scenario), number));
        (id, state.journal.grace)
    });

    shared.note_awaited("it to process one more input");
    // After a restart, a service may count as started before it works.
    let deadline = now() + grace + SETTLES_WITHIN.max(scenario.expect.settles_within.unwrap_or_default().0);
    while now() < deadline && !shared.state.lock().journal.is_unacknowledged(&id) {
        let is_quiet = shared.quiet().is_some_and(|quiet| quiet >= QUIET_MIN);
        if is_quiet && shared.is_ready_after(&id) {
            return true;
        }
        shared.pause().await;
    }
    shared.state.lock().owes_outputs(&id)
}

impl Shared {
    /// Returns whether the service has been seen to finish a probe, and no rebalance is due.
    fn is_ready_after(&self, id: &str) -> bool {
        let journal = &self.state.lock().journal;
        let has_reached = |destination: &String| match destination.as_str() {
            EFFECTS => journal.may_have_had_effect(id),
            WEBHOOK => journal.has_called(id, |peer| peer == Peer::Webhook),
            _ => journal.writes_of(id).any(|(_, exchange, part)| {
                self.service.destination_of(&part.tp.topic) == *destination && exchange.has_accepted(part)
            }),
        };

        let destinations = Vec::from_iter(destinations_of(&self.service, id));
        let is_finished = match destinations.is_empty() {
            true => journal.may_have_had_effect(id),
            false => destinations.into_iter().all(has_reached),
        };
        is_finished && journal.is_ready(now())
    }
}

impl Journal {
    /// Returns whether the service has moved past an input, or has sent it to a database.
    fn may_have_had_effect(&self, id: &str) -> bool {
        self.has_passed(id) || self.has_called(id, |peer| matches!(peer, Peer::Database(_)))
    }

    fn has_called(&self, id: &str, is_wanted: impl Fn(Peer) -> bool) -> bool {
        self.calls().rev().any(|(_, call)| is_wanted(call.api.peer) && call.carries(id) && call.has_succeeded())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Submission;
    use sim::run::{FailureKind, RunFailure};
    use std::time::Duration;

    #[test]
    fn copies_of_an_input_are_expected_to_have_its_outputs() {
        let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'in' }, { name = 'out' }]\n\
                    [[workload]]\nkind = 'produce'\ntopic = 'in'\nrecords = 3\n\
                    [[workload]]\nkind = 'service'\ntopic = 'in'\ncommand = ['x']\noutput = ['out']\nrounds = 3\n\
                    expected = { out = { gr-000002 = 1, gr-000003 = 2 } }";
        let scenario = expecting_all_rounds(&Scenario::parse(text).unwrap());

        let counts = &scenario.service().unwrap().expected.as_ref().unwrap()["out"];
        let all = Vec::from_iter((1..=12).map(|number| counts.of(&input::id(number))));
        // The probes are 4 and 8.
        assert_eq!(all, [0, 1, 2, 1, 0, 1, 2, 1, 0, 1, 2, 0]);
    }

    #[test]
    fn earlier_error_makes_only_a_stall_of_the_same_process_inconclusive() {
        let still_fails = |name: &str, restarts: bool| {
            let mut state = State { round: 2, ..State::default() };
            state.journal.start(Duration::ZERO, 1);
            state.may_have_stopped_earlier.insert(state.journal.process_of(1));
            if restarts {
                state.journal.start(Duration::ZERO, 1);
            }
            let failure = RunFailure { kind: FailureKind::Service, name: name.into(), ..RunFailure::default() };
            let result = ServiceResult { failure: Some(failure), ..ServiceResult::default() };
            let result = state.allow_for_earlier_rounds(result);
            assert_eq!(result.failure.is_none(), result.summary.inconclusive.is_some());
            result.failure.is_some()
        };
        assert!(!still_fails(STALLED, false));
        assert!(still_fails(STALLED, true));
        assert!(still_fails("lost", false));
    }

    #[test]
    fn acknowledged_probe_is_judged_unless_its_relay_may_have_stopped() {
        let id = input::id(25);
        let is_judged = |is_acknowledged: bool, has_had_error: bool| {
            let mut state = State::default();
            state.journal.takes_submissions = true;
            state.journal.start(Duration::ZERO, 1);
            let process = state.journal.process_of(1);
            state.may_have_stopped_earlier.extend(has_had_error.then_some(process));
            let submission = Submission { process, ended_at: Duration::ZERO, is_acknowledged, response: String::new() };
            state.journal.end_submission(&id, submission);
            state.owes_outputs(&id)
        };
        assert!(is_judged(true, false));
        assert!(!is_judged(false, false));
        assert!(!is_judged(true, true));
    }
}
