//! Leads a service through a run: prepares the cluster, waits until the service reads its input, follows its progress,
//! and judges it once it has come to rest, in each round.

use super::{Problem, Shared, State, connection, feeder, http_input, now, rounds, share_groups, status, submitter};
use crate::{
    explanation::{Evidence, Explanation, output_paragraph},
    gateway::TOOLS,
    input,
    oracle::{self, Breach, Comparison, Observation, QUIET_MIN, inputs_in},
};
use client::{Admin, Cluster, ErrorCode};
use collections::{SortedMap, SortedSet};
use history::outcomes::{Fate, Fates, OutcomeName};
use protocol::wording::counted_as;
use runtime::{task, time};
use scenario::{EFFECTS, OutputCounts, WEBHOOK};
use sim::{
    external::{Diagnosis, PassedRound, ServiceProgress, ServiceSummary, ServiceWarning, UNUSABLE, WarningKind},
    run::{FailureKind, RecordTimes, RunFailure, ServiceResult},
};
use std::{sync::Arc, time::Duration};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The same for a service that has been quiet for [`REREAD_INTERVAL`]. Many runs wait at once.
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How soon the output is read again while the verdict waits for it. The interval grows while the service is quiet.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);
const ADMIN_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(shared: Arc<Shared>) {
    let cluster = shared.client();
    Box::pin(load_coordinators(&cluster)).await;
    shared.connect_to_host();
    task::spawn("proxy", connection::serve(shared.clone(), TOOLS));
    task::spawn("aborted-input", feeder::abort_on_request(shared.clone()));
    task::spawn("share-offsets", share_groups::follow(shared.clone()));
    if shared.service.takes_submissions() {
        task::spawn("http-ports", http_input::watch_ports(shared.clone()));
        task::spawn("submitter", submitter::run(shared.clone()));
    }
    if shared.scenario.timeline.is_empty() {
        task::spawn("activity", status::follow_activity(shared.clone()));
    }
    Box::pin(play_rounds(&shared, &cluster)).await;
    shared.report(ServiceProgress::Ended);
    // The gateway must go on pacing the simulation until the run has ended.
    std::future::pending().await
}

/// Judges one round after another, for as long as the timeline asks for more. Returns if the service does not go on.
async fn play_rounds(shared: &Shared, cluster: &Cluster) {
    let mut began_at = now();
    let mut round = 1;
    loop {
        let result = Box::pin(result_of_round(shared, cluster, round)).await;
        let passed = PassedRound {
            outcomes: result.outcomes,
            warnings: result.summary.warnings.clone(),
            has_outlasted_outage: result.summary.has_outlasted_outage,
            writes: result.summary.writes.clone(),
            ..PassedRound::default()
        };
        shared.update(|state| state.result = Some(result));
        shared.report(ServiceProgress::Ended);

        let fault_status = shared.until(|state| state.continues_after.take()).await;
        let goes_on = runtime::select! {
            _ = shared.until(|state| state.problem.clone().or(state.unavailable.clone())) => false,
            has_passed = Box::pin(rounds::probe(shared)) => has_passed,
        };
        if !goes_on {
            return;
        }

        let passed = PassedRound { seconds: (now() - began_at).as_secs_f64(), fault_status, ..passed };
        shared.update(|state| state.change_status(|status| status.earlier_rounds.push(passed)));
        began_at = now();
        round += 1;
    }
}

async fn result_of_round(shared: &Shared, cluster: &Cluster, round: u32) -> ServiceResult {
    let (result, reported) = runtime::select! {
        problem = shared.until(|state| state.unavailable.clone()) => (unusable(problem), None),
        problem = shared.until(|state| state.problem.clone()) => (given_up(shared, problem.clone()), problem.obstacle),
        result = Box::pin(lead(shared, cluster, round)) => (result, None),
    };
    let state = shared.state.lock();
    let result = state.obstacles.explain(result, reported.as_ref(), &shared.scenario, &state.journal);
    let mut result = state.allow_for_earlier_rounds(result);
    result.summary.earlier_rounds = state.status.earlier_rounds.clone();
    result
}

/// Makes the cluster create its internal topics now, or the service's client would back off for a second.
async fn load_coordinators(cluster: &Cluster) {
    let admin = Admin::new(cluster.clone(), ADMIN_TIMEOUT);
    let names = SortedSet::from(["gregor".to_owned()]);
    admin.list_group_offsets(&names).await;
    admin.describe_transactions(&names).await;
}

/// Returns the result of a run that a problem has ended. After a fault, the problem is a failure of the service.
fn given_up(shared: &Shared, problem: Problem) -> ServiceResult {
    let has_had_fault = shared.state.lock().journal.has_had_fault();
    if has_had_fault { failed(FailureKind::Service, rounds::UNFINISHED, problem) } else { unusable(problem) }
}

fn unusable(problem: Problem) -> ServiceResult {
    failed(FailureKind::Scenario, UNUSABLE, problem)
}

fn failed(kind: FailureKind, name: &str, Problem { what, output, diagnosis, .. }: Problem) -> ServiceResult {
    let explanation = output_paragraph("Command output".into(), &output).into_iter().collect();
    let failure = RunFailure { kind, name: name.into(), what, ..RunFailure::default() };
    let summary = ServiceSummary { explanation, diagnosis, ..ServiceSummary::default() };
    ServiceResult { failure: Some(failure), summary, ..ServiceResult::default() }
}

/// Starts the service, and waits until it reads its input.
async fn start(shared: &Shared) -> Result<(), Problem> {
    shared.note_awaited("it to start");
    if !shared.service.setup.is_empty()
        && let Err((why, output)) = shared.run_tool("setup", &shared.service.setup, String::new()).await
    {
        return Err(Problem::of_command(why, output));
    }
    if let Some(why) = shared.why_state_is_stale().await {
        return Err(Problem::stated(why));
    }
    shared.update(|state| state.is_set_up = true);
    let limit = shared.scenario.start_timeout();
    let deadline = now() + limit;
    while !shared.state.lock().journal.is_ready(now()) {
        if now() > deadline {
            let (missing, advice) = crate::obstacle::why_not_ready(&shared.state.lock().journal);
            let what = format!("{missing} within {} s: {advice}", limit.as_secs_f64());
            return Err(Problem { diagnosis: Diagnosis::StartTimeout(missing), ..Problem::stated(what) });
        }
        shared.pause().await;
    }
    if !shared.service.group_properties.is_empty() && !shared.state.lock().journal.is_shared() {
        return Err(Problem::stated("it reads its input in no share group: remove --group-config"));
    }
    Ok(())
}

async fn lead(shared: &Shared, cluster: &Cluster, round: u32) -> ServiceResult {
    if round == 1
        && let Err(problem) = start(shared).await
    {
        return unusable(problem);
    }
    shared.report(ServiceProgress::Busy);
    shared.until(|state| (state.round == round).then_some(())).await;
    while !shared.state.lock().must_finish {
        shared.report(if shared.has_finished_input() || shared.has_stalled() {
            ServiceProgress::Idle
        } else {
            ServiceProgress::Busy
        });
        let window = shared.scenario.expect.settles_within.map(|limit| limit.0);
        let has_passed_all = shared.state.lock().journal.has_passed_all();
        shared.note_wait_of_round(window.filter(|_| has_passed_all));
        shared.pause().await;
    }
    settle(shared, cluster).await
}

/// Waits until the service's output is final, or the service has stalled, and judges it.
async fn settle(shared: &Shared, cluster: &Cluster) -> ServiceResult {
    let began_at = now();
    let mut earlier = None;
    let mut due = QUIET_MIN;
    let mut last_needed = None;
    let mut active_at = shared.state.lock().journal.active_at;
    loop {
        // A service may make progress for ever by making up records.
        let restarted_at = shared.state.lock().journal.restarted_at.unwrap_or_default();
        let deadline = began_at.max(restarted_at) + shared.scenario.duration.0 + shared.stall_timeout();
        let has_stalled = shared.has_stalled() || now() > deadline;
        let quiet = shared.quiet();
        if std::mem::replace(&mut active_at, shared.state.lock().journal.active_at) != active_at {
            due = QUIET_MIN;
        }
        if !has_stalled && quiet.is_none_or(|quiet| quiet < due) {
            shared.note_wait_of_round(last_needed);
            shared.pause().await;
            continue;
        }
        let observation = shared.observe(cluster).await;
        let mut state = shared.state.lock();
        let comparison = Comparison::new(&shared.scenario, &state.journal, &observation);
        let needed = comparison.quiet_needed(&shared.scenario, &state.journal, &observation);
        state.journal.expects_row |= comparison.expects_row();
        // The proxy does not see side effects.
        let seen = (comparison.counts.get(EFFECTS).cloned(), observation.tool_failure.is_some());
        if earlier.replace(seen.clone()).is_some_and(|earlier| earlier != seen) {
            state.journal.effects_changed_at = Some(now());
            state.journal.progress(now());
            if now() <= deadline {
                continue;
            }
        }
        if has_stalled && quiet.is_some() && state.journal.forget_groups_without_commits() {
            continue;
        }
        let still_quiet = quiet.filter(|_| state.journal.active_at == active_at);
        let has_waited = |wait: Option<Duration>| still_quiet.zip(wait).is_some_and(|(quiet, wait)| quiet >= wait);
        // An outbox keeps its records although its relay has stopped, which an error may allow.
        let before_restart = needed.and(comparison.quiet_before_restart(&shared.scenario, &state.journal));
        if has_waited(before_restart) && shared.restart_stopped(&mut state) {
            continue;
        }
        if has_waited(needed) || has_stalled {
            let is_at_rest = quiet.is_some() && (needed.is_some() || comparison.unprocessed.is_empty());
            return shared.judge(
                &state,
                (&observation, comparison),
                is_at_rest && !observation.is_partial && now() <= deadline,
            );
        }
        last_needed = needed;
        due = needed.unwrap_or(Duration::MAX).min(quiet.unwrap_or_default() * 3 / 2 + REREAD_INTERVAL);
    }
}

impl Shared {
    pub(super) async fn pause(&self) {
        let is_quiet = now() >= self.state.lock().journal.active_at + REREAD_INTERVAL;
        time::sleep(if is_quiet { SLOW_POLL_INTERVAL } else { POLL_INTERVAL }).await;
    }

    fn report(&self, progress: ServiceProgress) {
        if std::mem::replace(&mut self.state.lock().progress, progress) != progress {
            self.changed.notify_one();
        }
    }

    /// Returns how long the service has been quiet, if it has received all input and awaits no response about it.
    pub(super) fn quiet(&self) -> Option<Duration> {
        let state = self.state.lock();
        let is_waiting = Arc::strong_count(&self.in_flight) > 1 || state.aborts_due > 0;
        let is_stopping =
            state.instances.iter().zip(0..).any(|(own, instance)| {
                own.has_been_stopped && state.journal.is_alive(state.journal.process_of(instance))
            });
        (state.journal.is_caught_up(now()) && !is_waiting && !is_stopping)
            .then(|| now().saturating_sub(state.journal.active_at))
    }

    /// Returns whether the timeline can expect no further request about the input.
    fn has_finished_input(&self) -> bool {
        let Some(quiet) = self.quiet() else { return false };
        let journal = &self.state.lock().journal;
        let default = if journal.unsent_submissions().next().is_some() { oracle::SETTLES_WITHIN } else { QUIET_MIN };
        quiet >= self.scenario.expect.settles_within.map_or(default, |limit| limit.0) && journal.has_passed_all()
    }

    /// Notes whether a request is overdue, and returns how long the service may make no progress.
    pub(super) fn stall_timeout(&self) -> Duration {
        let State { requests, journal, .. } = &mut *self.state.lock();
        let oldest = requests.iter().find(|(_, request)| request.strong_count() > 0);
        if oldest.is_some_and(|(sent_at, _)| now() >= *sent_at + oracle::OVERDUE_AFTER) {
            // The service is not quiet: it does more once the request has timed out.
            journal.had_overdue_request = true;
            journal.active_at = now();
        }
        oracle::stall_timeout(&self.scenario, journal)
    }

    fn has_stalled(&self) -> bool {
        let timeout = self.stall_timeout();
        let since = {
            let journal = &self.state.lock().journal;
            journal.progressed_at.max(journal.outage_ends_at)
        };
        let is_due = now() >= since + timeout;
        is_due && !self.update(|state| self.restart_stopped(state))
    }

    /// Returns the verdict. Unless the service `is_at_rest`, its time is up.
    fn judge(
        &self,
        state: &State,
        (observation, mut comparison): (&Observation, Comparison),
        is_at_rest: bool,
    ) -> ServiceResult {
        let journal = &state.journal;
        let scenario = &self.scenario;
        if let Some(why) = self.why_database_is_unused(state).filter(|_| !journal.has_had_fault()) {
            return unusable(Problem::stated(why));
        }
        let mut counts = comparison.counts.iter().flat_map(|(topic, counts)| counts.keys().map(move |id| (topic, id)));
        let is_new =
            |(topic, id): &(&String, &String)| match self.service.expected.as_ref().and_then(|it| it.get(*topic)) {
                Some(OutputCounts::ById(known)) => input::is_made_up(id) && !known.contains_key(*id),
                _ => false,
            };
        if let Some((_, id)) = counts.find(is_new) {
            let why =
                format!("its record {id} is not in the run without faults: let it send the lines of $GREGOR_INPUT");
            return unusable(Problem::stated(why));
        }
        if let Some(line) = observation.unknown_pending.as_ref().filter(|_| !comparison.lost.is_empty()) {
            return unusable(Problem::stated(format!(
                "--pending prints '{line}', which has the id of no input: print only the waiting rows, each with its id"
            )));
        }
        if journal.reads_file() && !observation.is_partial {
            // Without offsets, nothing tells a record that the service has dropped from one that it still has.
            comparison.lost.append(&mut comparison.unprocessed);
        }
        let is_at_rest = is_at_rest
            || (journal.reads_file() && !comparison.lost.is_empty())
            || comparison.is_final(scenario, journal, observation, now());
        let is_measured = self.service.expected.is_none() && is_at_rest && observation.tool_failure.is_none();
        if let Some(topic) = comparison.empty_output(&self.service).filter(|_| is_measured) {
            return unusable(self.why_empty(state, observation, topic));
        }
        let inputs = comparison.fates(journal, observation);
        let unrecovered = journal
            .unrecovered_instance(oracle::stall_timeout(scenario, journal))
            .filter(|instance| !state.may_stop.contains(&journal.process_of(*instance)));
        let is_at_rest = is_at_rest && inputs.count(Fate::Unread) == 0 && unrecovered.is_none();
        let other = if is_at_rest {
            observation.tool_failure.as_ref().map(|_| Breach::Check)
        } else if unrecovered.is_none() && !comparison.pending(journal).is_empty() {
            Some(Breach::Pending)
        } else {
            Some(Breach::Stalled)
        };
        let breach = comparison.breach(scenario, journal).or(other);
        let began_at = state.began_at.unwrap_or_default();
        let evidence = Evidence {
            service: &self.service,
            journal,
            observation,
            comparison: &comparison,
            unrecovered,
            began_at,
            now: now(),
        };
        let explanation = breach.map(|breach| evidence.explain(breach, &inputs));
        let failure = breach.zip(explanation.as_ref()).map(|(breach, explanation)| RunFailure {
            kind: FailureKind::Service,
            name: breach.name().into(),
            what: explanation.what.clone(),
            at_seconds: evidence.seconds(now()),
            after_faults: 0,
        });
        let (failure, pending) = match failure {
            Some(failure) if breach == Some(Breach::Pending) => (None, Some(failure.what)),
            failure => (failure, None),
        };
        let is_stuck = matches!(breach, Some(Breach::Stalled | Breach::Pending));
        let Explanation { paragraphs, cause_key, finding, .. } = explanation.unwrap_or_default();
        // Both read the whole journal, and only those of a run with one round are used.
        let (profile, wait) = match scenario.rounds() {
            1 => (state.traffic.profile(journal), journal.wait_needed(&self.service.output)),
            _ => Default::default(),
        };
        ServiceResult {
            failure,
            outcomes: comparison.outcomes(scenario, journal),
            fates: Some(Fates { reads: inputs, ..Fates::default() }),
            findings: finding.into_iter().collect(),
            record_times: record_times(&evidence),
            steps_without_effect: state.steps_without_effect(),
            summary: ServiceSummary {
                explanation: paragraphs,
                cause_key,
                pending,
                diagnosis: if is_stuck { Diagnosis::Unknown } else { Diagnosis::Stated },
                warnings: if breach.is_none() { self.warnings(&evidence) } else { Vec::new() },
                profile,
                wait_seconds: wait.as_secs_f64(),
                has_outlasted_outage: state.has_outlasted_outage(),
                writes: journal.write_kinds(),
                counts: comparison.counts,
                contents: if scenario.timeline.is_empty() {
                    oracle::contents::comparable(&self.service, &observation.outputs)
                } else {
                    SortedMap::new()
                },
                ..ServiceSummary::default()
            },
        }
    }

    fn why_empty(&self, state: &State, observation: &Observation, empty: &str) -> Problem {
        let outputs =
            || observation.outputs.iter().filter(|output| self.service.destination_of(&output.topic) == empty);
        let has_other = observation.outputs.iter().any(|output| !output.ids.is_empty());
        let parts = state
            .journal
            .exchanges()
            .filter(|(_, it)| it.api.key == protocol::api::PRODUCE)
            .flat_map(|(_, it)| &it.parts);
        let written: SortedSet<&str> = parts.map(|part| &*part.tp.topic).collect();
        let unjudged = written.into_iter().find(|topic| !self.service.output.iter().any(|output| output == topic));
        let why: String = match unjudged {
            _ if empty == EFFECTS && outputs().next().is_some() => {
                "no line of --effects has the id of an input: print the ids, or judge an aggregate with --check".into()
            }
            _ if empty == WEBHOOK && outputs().next().is_some() => {
                "no call of the webhook has the id of an input: put {id} in a field that it passes on".into()
            }
            _ if empty == WEBHOOK => {
                "it never called the webhook: give it $WEBHOOK_URL or {webhook} in an argument, or write --webhook-port, \
                 and give it input that it accepts (--value or --samples)".into()
            }
            Some(topic) => format!("it writes the ids of its input to '{topic}': write --output-topic {topic}"),
            None if state.journal.instances.values().all(|status| !status.has_connected) => {
                return Problem::unexplained("it has no output");
            }
            None if has_other && empty == EFFECTS => {
                "--effects prints nothing: check the command, or raise --settles-within".into()
            }
            None if has_other && outputs().next().is_none() => format!(
                "'{empty}' stays empty, so it cannot be checked: give the service input that reaches it, raise \
                 --settles-within, or write --dead-letter-topic {empty}, or --output-topic A,B if an output may go to \
                 either"
            ),
            None if outputs().next().is_none() => {
                "it has no output: check the output's name, and give it input that it accepts (--value or --samples)"
                    .into()
            }
            None => format!(
                "no output in '{empty}' has the id of an input, or an id from its response or from its row in \
                 --database: put {{id}} in a field that it passes on (--value or --id-field)"
            ),
        };
        Problem::stated(why)
    }

    fn warnings(&self, Evidence { comparison, journal, observation, .. }: &Evidence<'_>) -> Vec<ServiceWarning> {
        let records = |count: usize| counted_as(count, "record was", "records were");
        let has_own_records = comparison.counts.values().flatten().any(|(id, _)| input::is_made_up(id));
        let retried = inputs_in(&comparison.retried);
        let diverted = inputs_in(&comparison.diverted);
        let ordered = self.service.ordered;
        let dropped = |fate| {
            let has_output = |id: &String| comparison.counts.values().any(|counts| counts.contains_key(id));
            comparison.given_up.iter().filter(|(id, own)| **own == fate && !has_output(id)).count()
        };
        let [rejected, exhausted] = [Fate::Rejected, Fate::Exhausted].map(dropped);
        let has_lost_lock = journal.exchanges().any(|(_, it)| it.error == Some(ErrorCode::InvalidRecordState));
        let all = [
            (retried > 0, WarningKind::Retried, format!("{} duplicated without redelivery", records(retried))),
            (
                diverted > 0,
                WarningKind::Diverted,
                format!("{} written to a dead-letter topic instead of the usual one", records(diverted)),
            ),
            (rejected > 0, WarningKind::Rejected, format!("{} rejected, without a dead letter", records(rejected))),
            (
                exhausted > 0,
                WarningKind::Exhausted,
                format!("{} dropped at the delivery limit, without a dead letter", records(exhausted)),
            ),
            (
                has_lost_lock && !journal.has_had_fault(),
                WarningKind::LocksExpired,
                "locks expired without a fault: write --group-config share.record.lock.duration.ms=30000".into(),
            ),
            (
                journal.restarted_at.is_some(),
                WarningKind::Restarted,
                "the service neither made progress nor exited after its error, so gregor restarted it".into(),
            ),
            (
                observation.has_opaque_output,
                WarningKind::OpaqueOutput,
                "some outputs seem to have a schema that $SCHEMA_REGISTRY_URL lacks: only ids in their bytes count"
                    .into(),
            ),
            (
                journal.refusing_instances().next().is_some(),
                WarningKind::RecoveryUnproven,
                "a fault met the last requests, so no input was left to show that the service recovers".into(),
            ),
            (
                !journal.is_caught_up(now()),
                WarningKind::RecoveryUnproven,
                "the service finished all its input, but did not get ready for more, so it may not have recovered"
                    .into(),
            ),
            (
                ordered && has_own_records,
                WarningKind::OrderWithoutIds,
                "the order of records without ids is not checked".into(),
            ),
            (
                ordered && oracle::spreads_keys(journal, &observation.outputs),
                WarningKind::KeySpread,
                "the outputs of one key are in several partitions, and their order is checked only within each".into(),
            ),
        ];
        all.into_iter().filter_map(|(applies, kind, text)| applies.then_some(ServiceWarning { kind, text })).collect()
    }
}

fn record_times(evidence: &Evidence<'_>) -> RecordTimes {
    let Evidence { journal, comparison, .. } = evidence;
    let seconds = |times: &mut dyn Iterator<Item = Duration>| {
        let mut all: Vec<f64> = times.map(|at| evidence.seconds(at)).collect();
        all.sort_by(f64::total_cmp);
        all
    };
    let lost: SortedSet<&String> = comparison.lost.iter().map(|lost| &lost.id).collect();
    RecordTimes {
        acknowledged: seconds(&mut journal.written.values().map(|input| input.at)),
        consumed: seconds(&mut journal.deliveries.values().map(|(at, _)| *at)),
        affected: [(
            OutcomeName::Lost,
            seconds(&mut lost.into_iter().filter_map(|id| Some(journal.written.get(id)?.at))),
        )]
        .into(),
        ..RecordTimes::default()
    }
}
