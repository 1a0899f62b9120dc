//! Measures a run that has ended, and collects the evidence for its verdict.

use super::{
    CheckedScope, FailureKind, MissedScope, RecordTimes, RunCauses, RunOutcome, Runner, guarantee_note, obstacles,
    situations, trends::Trends,
};
use crate::{
    invariants::{InvariantChecker, RunEnd},
    time::{SimTime, in_seconds},
    world::RunObservers,
};
use collections::SortedMap;
use history::outcomes::{FinalLog, MeasuredRecord, Measurements, OutcomeMeter, OutcomeName, Scope};
use knowledge::{
    differences::doubt_missed_limits,
    questions::{RunFacts, caveats, questions_about},
};
use scenario::{
    MissedExpectation, RunEvidence, Scenario,
    fault::FaultKind,
    schedule::{OmissionKind, OmittedStep},
};

impl RunOutcome {
    /// Returns the verdict of a run, simulated or real, whose timeline `began_at` this time. It adds to the `evidence` what
    /// the checker and the measurements show. `scope` is what the checker was given to see.
    pub fn judged(
        scenario: &Scenario,
        (checker, meter, measured): (&InvariantChecker, &OutcomeMeter, &Measurements),
        scope: CheckedScope,
        began_at: SimTime,
        evidence: &RunEvidence<'_>,
    ) -> Self {
        let ledger = &checker.ledger;
        let seconds = |at: SimTime| in_seconds(at.saturating_since(began_at));
        let settled = scenario.without_open_rebalances(measured, began_at.as_nanos());
        let measured = settled.as_ref().unwrap_or(measured);
        let is_complete = checker.violation.is_none() && evidence.setup_error.is_none() && scenario.service().is_none();
        let missed = if is_complete { scenario.missed_with_scopes(measured) } else { Vec::new() };
        let end_seconds = seconds(ledger.now);
        let violation = (checker.violation.as_ref())
            .map(|it| (it.invariant, format!("{}{}", it.message, guarantee_note(it.description)), seconds(it.at)))
            .or_else(|| Some(("accounting", ledger.exemption_rules().check_accounting(measured).err()?, end_seconds)));
        let obstacle = obstacles::unverified_transaction(checker);
        let mut evidence = RunEvidence { violation, missed: &missed, end_seconds, ..*evidence };
        if obstacle.is_some() {
            evidence.violation = None;
            evidence.setup_error = obstacle.as_deref();
        }
        let mut failure = evidence.verdict(scenario);
        if let Some(failure) = failure.as_mut().filter(|failure| failure.kind == FailureKind::Expectation)
            && let Some(why) = missed.iter().find_map(|missed| missed.why_unmeasured(measured))
        {
            failure.what += &format!(". {why}");
        }
        let omitted_steps = evidence.optional_steps();
        let failure = failure.or_else(|| {
            let unsent = scenario.unsent_poison(|topic, number| meter.has_sent(topic, number));
            let why = unsent
                .or_else(|| scenario.limit_without_reader(measured))
                .or_else(|| scenario.limit_without_reads(measured))?;
            RunEvidence { setup_error: Some(&why), ..evidence }.verdict(scenario)
        });
        let outcomes = measured.outcomes;
        let scoped = measured.scoped.clone();
        let fates = measured.fates.clone();
        // An obstacle takes the place of a violation, so the run cannot say that there was none.
        let checked = (obstacle.is_none() && checker.enabled_count() > 0).then_some(scope);
        let exemptions = ledger.exemption_rules().counts();
        Self { failure, outcomes, scoped, fates, missed, omitted_steps, checked, exemptions, ..Self::default() }
    }
}

impl Runner {
    pub(super) fn verdict(&mut self, end: &RunEnd) -> (RunOutcome, Option<Box<RunCauses>>) {
        let shared = self.cluster.shared();
        let was_sound = !self.has_violation();
        shared.borrow_mut().checker.end(end);
        self.first_violation.note(&shared.borrow().checker);
        self.omit_failed_operations();
        let (mut outcome, measured) = self.judge(&shared.borrow(), self.schedule.omitted());
        let missed_scopes = self.measure_missed_scopes(&shared.borrow(), &outcome.missed);

        let shared = &mut *shared.borrow_mut();
        shared.is_finished = true;
        if let Some(violation) = shared.checker.violation.as_ref().filter(|_| was_sound && outcome.violations() > 0) {
            shared.recorder.lock().record_violation(violation, &shared.checker.ledger);
        }
        if let Some(result) = self.service_result.take() {
            result.complete(&self.scenario, &mut outcome);
            return (outcome, None);
        }
        let causes = RunCauses {
            ledger: std::mem::take(&mut shared.checker.ledger),
            causes: std::mem::take(&mut shared.causes),
            began_at: self.began_at,
            measured,
            offline: self.offline.take().unwrap_or_default(),
            missed_scopes,
        };
        (outcome, Some(Box::new(causes)))
    }

    /// Returns the leader changes of the scenario's topics, and those of all topics.
    pub(super) fn count_leader_changes(&self) -> (u64, u64) {
        let ledger = self.cluster.ledger();
        let is_internal =
            |id| ledger.metadata.image.topic(id).is_some_and(|topic| self.scenario.topic(&topic.name).is_none());
        let own =
            ledger.metadata.leader_changes.iter().filter(|(id, _)| !is_internal(**id)).map(|(_, count)| count).sum();
        (own, ledger.metadata.leader_changes.values().sum())
    }

    /// Returns what the client history shows about a scope, or about the whole run.
    fn measure_history(&self, shared: &RunObservers, scope: Option<&Scope>) -> Measurements {
        let ledger = &shared.checker.ledger;
        let final_log = FinalLog {
            removal: &|record| shared.causes.removal(ledger, record),
            deleted_at: &|partition, offset| {
                let tp = ledger.metadata.resolve_topic_id(partition).by_id();
                shared.causes.deleted_at(tp, offset).map(SimTime::as_nanos)
            },
            is_stored: &|record| shared.causes.is_stored(ledger, record, |id| !self.cluster.is_lost(id.0)),
        };
        let final_log = self.offline.as_ref().map(|_| &final_log);
        match scope {
            Some(scope) => shared.meter.finish_in(scope, final_log),
            None => shared.meter.finish(final_log),
        }
    }

    fn measure_missed_scopes(&self, shared: &RunObservers, missed: &[MissedExpectation]) -> Vec<MissedScope> {
        let mut scopes = Vec::new();
        for (index, MissedExpectation { name, scope, .. }) in missed.iter().enumerate() {
            let is_first = missed[..index].iter().all(|earlier| earlier.name != *name);
            let replacing = self.scenario.scopes_replacing_default(*name);
            if !is_first || (scope.is_none() && replacing.is_empty()) {
                continue;
            }

            let mut measured = self.measure_history(shared, scope.as_ref());
            if scope.is_none() {
                measured.leave_out(*name, &replacing);
            }
            measured.outcomes.offline = self.offline.as_ref().map(|offline| offline.len() as u64);
            scopes.push(MissedScope { name: *name, scope: scope.clone(), measured });
        }
        scopes
    }

    fn measure(&self, shared: &RunObservers, leader_changes: u64) -> Measurements {
        let mut measured = self.measure_history(shared, None);
        measured.scoped = self.scenario.measure_scopes(|scope| self.measure_history(shared, Some(scope)));
        measured.outcomes.offline = self.offline.as_ref().map(|offline| offline.len() as u64);
        measured.outcomes.leader_changes = Some(leader_changes);
        self.scenario.retain_measured(&mut measured.outcomes);
        measured
    }

    fn count_withheld(&self, omitted: &[OmittedStep]) -> SortedMap<String, u64> {
        let mut counts = SortedMap::new();
        for OmittedStep { step, .. } in omitted.iter().filter(|omitted| omitted.kind == OmissionKind::Withheld) {
            let name = self.scenario.timeline[*step].fault.map_or("", FaultKind::name);
            *counts.entry(name.to_owned()).or_default() += 1;
        }
        counts
    }

    fn judge(&self, shared: &RunObservers, omitted: &[OmittedStep]) -> (RunOutcome, Measurements) {
        let ledger = &shared.checker.ledger;
        let scenario = &self.scenario;
        let (own_changes, leader_changes) = self.leader_changes.unwrap_or_else(|| self.count_leader_changes());
        let measured = self.measure(shared, own_changes);
        let evidence = RunEvidence {
            setup_error: self.setup_error.as_deref(),
            omitted,
            recovery_time: self.recovery_time,
            faults: ledger.faults.counts.values().sum(),
            ..RunEvidence::default()
        };
        let observers = (&shared.checker, &shared.meter, &measured);
        let scope = CheckedScope::Cluster(ledger.changes.counts);
        let mut judged = RunOutcome::judged(scenario, observers, scope, self.began_at, &evidence);
        if let Some(failure) = &judged.failure {
            self.first_violation.keep(failure);
        }
        let trends = Trends { scenario, causes: &shared.causes, measured: &measured, began_at: self.began_at };
        let since_start = |at: u64| in_seconds(SimTime::from_nanos(at).saturating_since(self.began_at));
        let seconds = |times: &mut dyn Iterator<Item = u64>| {
            let mut all: Vec<f64> = times.map(since_start).collect();
            all.sort_by(f64::total_cmp);
            all
        };
        let times_of = |(name, records): (&OutcomeName, &Vec<MeasuredRecord>)| {
            (*name, seconds(&mut records.iter().map(|record| record.acknowledged_at.unwrap_or(record.sent_at))))
        };
        let facts = RunFacts {
            outcomes: measured.outcomes,
            scoped: measured.scoped.clone(),
            faults: shared.causes.faults.values().map(|fault| fault.kind).collect(),
            observed: situations::observed(scenario, &shared.causes, ledger),
            topics_without_leader_crash: situations::topics_without_leader_crash(&shared.causes, ledger),
            below_min_isr_ms: situations::below_min_isr_ms(scenario, &shared.causes, ledger),
            idle_steps: self.witnessed.iter().filter_map(|(step, reason)| Some((*step, (*reason)?))).collect(),
            trends: trends.questions(&self.disk_usage),
            is_on_kafka: false,
            has_real_clients: false,
        };
        let mut questions = questions_about(scenario, &facts);
        let has_only_missed_limits =
            judged.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Expectation)
                && scenario.late_recovery(self.recovery_time).is_none();
        if has_only_missed_limits && doubt_missed_limits(scenario, &facts, &judged.missed, &mut questions) {
            judged.failure = None;
            judged.missed.clear();
        }
        let mut caveats = caveats(scenario, &facts, &questions);
        caveats.extend(questions.notes_about(&Vec::from_iter(judged.missed.iter().map(|missed| missed.name))));
        let mut outcome = RunOutcome {
            caveats,
            questions,
            leader_crash: situations::leader_crash(scenario, &shared.causes, ledger, self.began_at),
            faults: ledger.faults.counts.iter().map(|(kind, count)| (kind.to_string(), *count)).collect(),
            leader_changes,
            withheld_faults: self.count_withheld(omitted),
            unguaranteed_partitions: ledger.guarantees.unguaranteed_partitions(&ledger.metadata.image),
            history: shared.summary(),
            record_times: RecordTimes {
                acknowledged: seconds(&mut measured.acknowledged_at.iter().copied()),
                consumed: seconds(&mut measured.consumed_at.iter().copied()),
                affected: measured.affected.iter().map(times_of).collect(),
                delays: measured.delays.clone(),
                owners: measured.owners.clone(),
                rebalances: measured.rebalances.clone(),
                read_outage_end: measured.read_outage.as_ref().map(|outage| since_start(outage.to)),
            },
            ..judged
        };
        outcome.set_assertions(self.assertions.clone(), scenario);
        (outcome, measured)
    }
}
