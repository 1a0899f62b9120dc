//! Pure. The scheduler of every timeline, simulated or real: when a step is due, when its fault ends, and which steps
//! did not happen. A player executes its decisions. Times are nanoseconds on the player's clock.

use crate::{
    Scenario, StepAction, TimeSpan, TimelineStep,
    condition::{Condition, ConditionWatch, Host, Measure, Measurer, Quantifier, StruckHosts},
    external::ServiceProgress,
    rolling_restart::RollingRestart,
};
use collections::SortedSet;
use protocol::wording::counted;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The interval at which conditions are polled, and at which a fault that is slow to end is asked again.
pub const TICK_NS: u64 = 50_000_000;
/// How long the faults may take to end, in addition to the work of rolling restarts. Some of them wait for several
/// shutdowns, each of which may take 30 s.
const FAULTS_END_WITHIN_NS: u64 = 180_000_000_000;

/// In which way a step did not happen as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OmissionKind {
    /// It was never due, or it could not act on one of its targets.
    Skipped,
    /// The fault budget has withheld it.
    Withheld,
    /// Its fault began, and the timeline ended too early for it.
    Unfinished,
}

/// A step, or one repetition of it, that did not happen as written.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OmittedStep {
    /// The index of the step in the timeline.
    pub step: usize,
    /// In which way it did not happen.
    pub kind: OmissionKind,
    /// The seconds since the start of the timeline.
    pub at_seconds: f64,
    /// Whether the run may pass nevertheless.
    pub is_optional: bool,
    /// A sentence that names the step, and ends with the reason.
    pub description: String,
}

/// What a player keeps of a fault that it has begun.
pub trait PlayedFault {
    /// Returns the state of a rolling restart, which does its work while the player tries to end it.
    fn roll(&mut self) -> Option<&mut RollingRestart>;
}

/// A fault in progress.
#[derive(Debug)]
pub struct ActiveFault<F> {
    /// The index of its step.
    pub step: usize,
    /// What the player needs to end it.
    pub fault: F,
    ends_at: Option<u64>,
    /// The end of its duration, had it begun on time.
    planned_end: Option<u64>,
    until: Option<ConditionWatch>,
}

/// The start or the end of a step that has a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepEvent {
    /// The name of the step.
    pub name: String,
    /// Whether all its faults have ended.
    pub is_end: bool,
    /// When it happened.
    pub at: u64,
    /// At the start, the nodes or the clients that it strikes.
    pub hosts: Vec<Host>,
}

fn awaited(condition: Condition) -> ConditionWatch {
    ConditionWatch::new(condition, Quantifier::All)
}

fn holds(watch: &mut ConditionWatch, scenario: &Scenario, struck: &StruckHosts, measurer: Measurer<'_>) -> bool {
    watch.evaluate(&|measure: &Measure| scenario.value_of(measure, struck, measurer)).holds
}

/// The trigger of a step. The default is never due.
#[derive(Debug, Default)]
struct Trigger {
    /// The condition, until it has held. It is polled from `armed_at` on.
    condition: Option<ConditionWatch>,
    armed_at: u64,
    next_at: Option<u64>,
    last_due_at: Option<u64>,
    /// Whether one of its faults has ended.
    has_ended: bool,
    /// Whether it has acted since it last became due.
    has_acted: bool,
    /// The actions for those of its clients whose turn has not come yet.
    waiting: VecDeque<StepAction>,
}

impl Trigger {
    fn is_unfinished(&self) -> bool {
        self.next_at.is_some() || self.condition.is_some()
    }
}

/// The state of a timeline. `F` is a fault that the player has begun.
#[derive(Debug)]
pub struct Schedule<F> {
    /// Boxed, because a player keeps its schedule in a future.
    scenario: Box<Scenario>,
    /// The trigger of each step of its timeline.
    triggers: Vec<Trigger>,
    /// The `armed_at` and the index of each trigger that can still become due. The work of a wakeup then follows the steps
    /// whose time has come, and not the length of the timeline.
    unfinished: SortedSet<(u64, usize)>,
    active: Vec<ActiveFault<F>>,
    omitted: Vec<OmittedStep>,
    struck: StruckHosts,
    /// What the named steps have done since the player last asked.
    step_events: Vec<StepEvent>,
    began_at: u64,
    /// The round whose steps can happen.
    round: u32,
    /// The end of that round.
    ends_at: u64,
}

impl<F: PlayedFault> Schedule<F> {
    /// Starts the timeline of a scenario that has passed [`Scenario::check`].
    pub fn new(scenario: &Scenario, began_at: u64) -> Self {
        let mut schedule = Self {
            scenario: Box::new(scenario.clone()),
            triggers: Vec::new(),
            unfinished: SortedSet::new(),
            active: Vec::new(),
            omitted: Vec::new(),
            struck: StruckHosts::new(),
            step_events: Vec::new(),
            began_at,
            round: 0,
            ends_at: began_at,
        };
        schedule.begin_next_round(began_at);
        schedule
    }

    /// Replaces the steps that can happen with those of the next round, once all faults have ended.
    pub fn begin_next_round(&mut self, now: u64) {
        let round = self.round + 1;
        let trigger = |step: &TimelineStep| {
            if step.round() != round {
                return Trigger::default();
            }
            let condition = step.when.clone().map(awaited);
            let armed_at = now + step.at.map_or(0, TimeSpan::nanos);
            let next_at = condition.is_none().then_some(armed_at);
            Trigger { condition, armed_at, next_at, ..Trigger::default() }
        };
        self.triggers = self.scenario.timeline.iter().map(trigger).collect();
        let unfinished = self.triggers.iter().enumerate().filter(|(_, trigger)| trigger.is_unfinished());
        self.unfinished = unfinished.map(|(index, trigger)| (trigger.armed_at, index)).collect();
        self.round = round;
        self.ends_at = now + self.scenario.duration.nanos();
    }

    /// Returns the current round, from 1.
    pub fn round(&self) -> u32 {
        self.round
    }

    /// Returns the steps.
    pub fn steps(&self) -> &[TimelineStep] {
        &self.scenario.timeline
    }

    /// Returns the faults in progress.
    pub fn active(&self) -> impl Iterator<Item = &F> {
        self.active.iter().map(|active| &active.fault)
    }

    fn rolls(&mut self) -> impl Iterator<Item = &mut RollingRestart> {
        self.active.iter_mut().filter_map(|active| active.fault.roll())
    }

    /// Returns the time by which the faults in progress must have ended, if the player starts to end them now.
    pub fn healing_deadline(&mut self, now: u64) -> u64 {
        now + FAULTS_END_WITHIN_NS + self.rolls().map(|roll| roll.longest_ns()).sum::<u64>()
    }

    /// Returns the scenario that is played.
    pub fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    fn armed(&self, now: u64) -> impl Iterator<Item = usize> {
        self.unfinished.range(..=(now, usize::MAX)).map(|(_, index)| *index)
    }

    /// Returns the indexes of the steps that may be due now, in the order of the file.
    pub fn armed_steps(&self, now: u64) -> Vec<usize> {
        let mut indexes = Vec::from_iter(self.armed(now));
        indexes.sort_unstable();
        indexes
    }

    /// Returns the action of the step with this index if the player must execute it now. Ask for each of
    /// [`Self::armed_steps`], after executing the previous one, which may make its condition hold. Ask until there is none:
    /// a step has an action for each of its clients. Those of a `deploy` are due one after another, and the others at once.
    pub fn take_due(&mut self, index: usize, now: u64, measure: Measurer<'_>) -> Option<StepAction> {
        let step = &self.scenario.timeline[index];
        let trigger = &mut self.triggers[index];
        let is_met = |watch: &mut ConditionWatch| holds(watch, &self.scenario, &self.struck, measure);
        if trigger.armed_at <= now && trigger.condition.take_if(is_met).is_some() {
            trigger.next_at = Some(now + step.after.map_or(0, TimeSpan::nanos));
        }
        let due_at = trigger.next_at.filter(|at| *at <= now)?;
        if step.is_deployment() && self.active.iter().any(|active| active.step == index) {
            return None;
        }

        if trigger.waiting.is_empty() {
            trigger.waiting = self.scenario.actions_of(step).into();
            trigger.has_acted = false;
        }
        let action = trigger.waiting.pop_front();
        trigger.last_due_at = Some(due_at);
        trigger.next_at = match (step.is_deployment(), trigger.waiting.is_empty()) {
            (true, true) => None,
            (true, false) => Some(now + step.turn_interval().nanos()),
            (false, true) => step.every.map(|every| now + every.nanos()),
            (false, false) => Some(due_at),
        };
        if !trigger.is_unfinished() {
            self.unfinished.remove(&(trigger.armed_at, index));
        }
        action
    }

    /// Notes that a step has acted, on these hosts unless it names its clients. Call it before [`Self::activate`].
    pub fn note_action(&mut self, index: usize, now: u64, hosts: Vec<Host>) {
        let step = &self.scenario.timeline[index];
        let Some(name) = &step.name else { return };
        if std::mem::replace(&mut self.triggers[index].has_acted, true) {
            return;
        }
        let clients = step.node.as_ref().filter(|node| node.is_client());
        let hosts = clients.map_or(hosts, |clients| self.scenario.selected_clients(clients));
        self.struck.insert(name.clone(), hosts.clone());
        self.step_events.push(StepEvent { name: name.clone(), is_end: false, at: now, hosts });
    }

    /// Returns the starts and the ends of named steps since the last call, for the monitor of the assertions.
    pub fn take_step_events(&mut self) -> Vec<StepEvent> {
        std::mem::take(&mut self.step_events)
    }

    /// Notes a fault that a step has begun, and schedules its end.
    pub fn activate(&mut self, step: usize, fault: F, now: u64, measure: Measurer<'_>) {
        let duration = self.scenario.fault_duration(&self.steps()[step]).map(TimeSpan::nanos);
        let mut until = self.steps()[step].until.clone().map(awaited);
        // A change counts from the start of the fault, and not from the next poll.
        if let Some(watch) = &mut until
            && holds(watch, &self.scenario, &self.struck, measure)
            && self.scenario.generated.is_none()
        {
            self.omit(step, now, &format!("'{}' already held, so the fault ended at once", watch.condition));
        }
        let planned_end = duration.map(|duration| self.triggers[step].last_due_at.unwrap_or(now) + duration);
        let ends_at = duration.map(|duration| now + duration);
        self.active.push(ActiveFault { step, fault, ends_at, planned_end, until });
    }

    /// Returns the faults that the player must end now.
    pub fn take_ended(&mut self, now: u64, measure: Measurer<'_>) -> Vec<ActiveFault<F>> {
        let has_ended = |active: &mut ActiveFault<F>| {
            active.ends_at.is_some_and(|ends_at| ends_at <= now)
                || active.until.as_mut().is_some_and(|watch| holds(watch, &self.scenario, &self.struck, measure))
        };
        self.active.extract_if(.., has_ended).collect()
    }

    /// Returns all faults, which the player must end after the timeline.
    pub fn take_all(&mut self) -> Vec<ActiveFault<F>> {
        std::mem::take(&mut self.active)
    }

    /// Takes back a fault that cannot end yet. It is due again after a tick.
    pub fn retry(&mut self, active: ActiveFault<F>, now: u64) {
        self.active.push(ActiveFault { ends_at: Some(now + TICK_NS), planned_end: None, ..active });
    }

    /// Notes that a fault of this step has ended, which may have held up a rolling restart. Call it after
    /// [`Self::retry`] for the faults that were taken with it.
    pub fn note_end(&mut self, step: usize, now: u64) {
        self.triggers[step].has_ended = true;
        let is_done = self.triggers[step].waiting.is_empty() && self.active.iter().all(|active| active.step != step);
        if let Some(name) = self.steps()[step].name.clone().filter(|_| is_done) {
            let end = StepEvent { name, is_end: true, at: now, hosts: Vec::new() };
            // The faults of one step on several nodes end together.
            if !self.step_events.iter().any(|event| event.is_end && event.name == end.name) {
                self.step_events.push(end);
            }
        }
        for roll in self.rolls() {
            roll.other_fault_ended(now);
        }
    }

    /// Returns the conditions that steps and faults are waiting for.
    pub fn polled(&self, now: u64) -> impl Iterator<Item = &Condition> {
        let armed = self.armed(now).map(|index| &self.triggers[index]);
        let until = self.active.iter().filter_map(|active| active.until.as_ref());
        armed.filter_map(|trigger| trigger.condition.as_ref()).chain(until).map(|watch| &watch.condition)
    }

    /// Returns whether a condition needs the exact time of a change, so that the player should not wait for a tick.
    pub fn waits_for_change(&self, now: u64) -> bool {
        self.polled(now).any(Condition::waits_for_change)
    }

    /// Returns when the player must ask again.
    pub fn next_wakeup(&self, now: u64) -> u64 {
        let next_armed = self.unfinished.range((now + 1, 0)..).next().map(|(armed_at, _)| *armed_at);
        let of_steps = self.armed(now).filter_map(|index| self.triggers[index].next_at).chain(next_armed);
        let of_faults = self.active.iter().filter_map(|active| active.ends_at);
        let tick = self.polled(now).next().map(|_| now + TICK_NS);
        of_steps.chain(of_faults).chain(tick).filter(|at| *at > now).fold(self.ends_at, u64::min)
    }

    /// Returns whether the timeline has ended. That of a service ends once nothing is left that could happen.
    pub fn is_over(&self, now: u64, service: Option<ServiceProgress>) -> bool {
        let mut pending = self.unfinished.iter().map(|(_, index)| &self.triggers[*index]);
        match service {
            _ if now >= self.ends_at => true,
            None => false,
            Some(ServiceProgress::Ended) => true,
            Some(ServiceProgress::Starting | ServiceProgress::Busy) => {
                pending.next().is_none() && self.active.is_empty()
            }
            Some(ServiceProgress::Idle) => {
                !pending.any(|it| it.next_at.is_some() && it.last_due_at.is_none())
                    && self.active.iter().all(|active| active.ends_at.is_none())
            }
        }
    }

    /// Ends the round, and records each step that is still waiting. `what` has ended: `the timeline`.
    pub fn finish(&mut self, now: u64, what: &str) {
        let never_held = |condition: &Condition| format!("'{condition}' never held");
        // The random search does not fit its faults into the timeline.
        let is_generated = self.scenario.generated.is_some();
        let mut waiting = Vec::new();
        for (index, trigger) in self.triggers.iter().enumerate().filter(|(_, it)| it.last_due_at.is_none()) {
            if self.steps()[index].round() != self.round {
                continue;
            }
            let is_polled = trigger.condition.is_some() && trigger.armed_at <= now;
            let reason = self.steps()[index].when.as_ref().map(never_held).filter(|_| is_polled);
            let reason = reason.unwrap_or(format!("{what} ended first"));
            waiting.push((index, OmissionKind::Skipped, format!("did not happen: {reason}")));
        }
        for (index, step) in self.steps().iter().enumerate().filter(|(_, step)| step.is_deployment() && !is_generated) {
            let in_progress = self.active.iter().filter(|active| active.step == index).count();
            let left = self.triggers[index].waiting.len() + in_progress;
            if left > 0 {
                let all = self.scenario.actions_of(step).len();
                let predicate =
                    format!("did not finish: {what} ended after {} of {}", all - left, counted(all, "client"));
                waiting.push((index, OmissionKind::Unfinished, predicate));
            }
        }
        for active in &mut self.active {
            let step = &self.scenario.timeline[active.step];
            // A fault that repeats until the timeline ends is cut short by design.
            let is_cut_short = active.planned_end.is_some_and(|end| end > now + TICK_NS) && step.every.is_none();
            let reason = match active.fault.roll().and_then(|roll| roll.work_left()) {
                _ if step.is_deployment() => None,
                _ if step.every.is_some() && self.triggers[active.step].has_ended => None,
                Some(work) if !is_generated => Some(format!("{what} ended {work}")),
                _ if is_cut_short && !is_generated => {
                    Some(format!("{what} ended before the fault had lasted its duration"))
                }
                _ => step.until.as_ref().map(never_held).filter(|_| active.ends_at.is_none()),
            };
            waiting.extend(
                reason.map(|reason| (active.step, OmissionKind::Unfinished, format!("did not finish: {reason}"))),
            );
        }
        for (step, kind, predicate) in waiting {
            self.record(step, kind, now, &predicate);
        }
    }

    /// Records that a step, or a part of it, did not happen at this time.
    pub fn omit(&mut self, step: usize, at: u64, reason: &str) {
        self.omit_as(step, OmissionKind::Skipped, at, reason);
    }

    /// Like [`Self::omit`], for a player that knows in which way it did not happen.
    pub fn omit_as(&mut self, step: usize, kind: OmissionKind, at: u64, reason: &str) {
        // A broker's message may be a whole sentence.
        let reason = reason.trim_end_matches('.');
        self.record(step, kind, at, &format!("did not happen at {:.1} s: {reason}", self.seconds(at)));
    }

    fn seconds(&self, at: u64) -> f64 {
        at.saturating_sub(self.began_at) as f64 / 1e9
    }

    fn record(&mut self, step: usize, kind: OmissionKind, at: u64, predicate: &str) {
        let written = &self.steps()[step];
        let at_seconds = self.seconds(at);
        let is_optional = written.optional || self.scenario.may_skip_any_step();
        let description = format!("step {} ({written}) {predicate}", step + 1);
        let index = self.omitted.partition_point(|earlier| earlier.at_seconds <= at_seconds);
        self.omitted.insert(index, OmittedStep { step, kind, at_seconds, is_optional, description });
    }

    /// Returns the steps that did not happen, in order of time.
    pub fn omitted(&self) -> &[OmittedStep] {
        &self.omitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    impl PlayedFault for Option<RollingRestart> {
        fn roll(&mut self) -> Option<&mut RollingRestart> {
            self.as_mut()
        }
    }

    /// Plays a pause of node 1 with these keys for 10 s, while the high watermark is the number of whole seconds. Each
    /// fault begins `late` nanoseconds after it is due. Returns the starts and ends, and what was omitted.
    fn play(keys: &str, late: u64, roll: Option<&RollingRestart>) -> (String, Vec<String>) {
        let step = format!("timeline = [{{ fault = 'pause', node = 1, {keys} }}]");
        let scenario = Scenario::parse(&format!("title = 't'\nduration = '10s'\ntopic = [{{ name = 'a' }}]\n{step}"));
        let mut schedule = Schedule::new(&scenario.unwrap(), 0);
        let mut now = 0;
        let mut log = Vec::new();
        loop {
            let measure = move |_: &Measure| Some(crate::condition::Value::Number((now / SECOND) as i64));
            for ended in schedule.take_ended(now, &measure) {
                log.push(format!("-{}", now as f64 / 1e9));
                schedule.note_end(ended.step, now);
            }
            if schedule.take_due(0, now, &measure).is_some() {
                log.push(format!("+{}", now as f64 / 1e9));
                schedule.activate(0, roll.cloned(), now + late, &measure);
            }
            if schedule.is_over(now, None) {
                schedule.finish(now, "the timeline");
                return (log.join(" "), schedule.omitted().iter().map(|it| it.description.clone()).collect());
            }
            now = schedule.next_wakeup(now);
        }
    }

    #[test]
    fn schedule_begins_and_ends_faults_at_their_times_and_conditions() {
        for (keys, expected) in [
            ("at = '2s', duration = '3s'", "+2 -5"),
            ("at = '2s'", "+2"),
            ("at = '1s', every = '4s', duration = '2s'", "+1 -3 +5 -7 +9"),
            ("when = 'high_watermark(a-0) >= 3', after = '1500ms', duration = '1s'", "+4.5 -5.5"),
            ("at = '6s', when = 'high_watermark(a-0) >= 3'", "+6"),
            ("at = '2s', until = 'high_watermark(a-0) changes'", "+2 -3"),
            ("at = '2s', until = 'high_watermark(a-0) >= 50', duration = '4s'", "+2 -6"),
        ] {
            assert_eq!(play(keys, 0, None), (expected.into(), Vec::new()), "{keys}");
        }
    }

    #[test]
    fn player_is_asked_only_about_steps_whose_time_has_come_in_the_order_of_the_file() {
        let text = "title = 't'\nduration = '10s'\ntopic = [{ name = 'a' }]\n\
                    timeline = [{ at = '2s', restart = 1 }, { at = '1s', every = '3s', restart = 2 }, \
                                { at = '7s', restart = 3 }]";
        let mut schedule = Schedule::<Option<RollingRestart>>::new(&Scenario::parse(text).unwrap(), 0);
        assert_eq!((schedule.armed_steps(0), schedule.next_wakeup(0)), (vec![], SECOND));
        assert_eq!(schedule.armed_steps(2 * SECOND), [0, 1]);

        for index in [0, 1] {
            assert!(schedule.take_due(index, 2 * SECOND, &|_| None).is_some());
        }
        assert_eq!((schedule.armed_steps(2 * SECOND), schedule.next_wakeup(2 * SECOND)), (vec![1], 5 * SECOND));
    }

    #[test]
    fn step_waits_for_its_round_and_counts_its_time_from_there() {
        let text = "title = 't'\nduration = '10s'\ntopic = [{ name = 'a' }]\n\
                    workload = [{ kind = 'service', command = ['x'], input_command = ['y'], output = ['a'], rounds = 2 }]\n\
                    timeline = [{ round = 2, at = '2s', fault = 'client-kill' }]";
        let mut schedule = Schedule::<Option<RollingRestart>>::new(&Scenario::parse(text).unwrap(), 0);
        assert!(schedule.take_due(0, 3 * SECOND, &|_| None).is_none());
        assert!(schedule.is_over(3 * SECOND, Some(ServiceProgress::Busy)));
        schedule.finish(3 * SECOND, "the timeline");
        assert!(schedule.omitted().is_empty());

        schedule.begin_next_round(20 * SECOND);
        assert!(!schedule.is_over(21 * SECOND, Some(ServiceProgress::Busy)));
        assert!(schedule.take_due(0, 21 * SECOND, &|_| None).is_none());
        assert!(schedule.take_due(0, 22 * SECOND, &|_| None).is_some());
    }

    #[test]
    fn named_step_on_several_clients_begins_and_ends_once() {
        let text = "title = 't'
duration = '10s'
topic = [{ name = 'a' }]
\
                    workload = [{ kind = 'group', topic = 'a', clients = 2 }]
timeline = [{ name = 'crash', at = '1s', \
                    fault = 'client-kill', node = 'consumer 1 to 2', duration = '2s' }]";
        let mut schedule = Schedule::<Option<RollingRestart>>::new(&Scenario::parse(text).unwrap(), 0);
        while schedule.take_due(0, SECOND, &|_| None).is_some() {
            schedule.note_action(0, SECOND, Vec::new());
            schedule.activate(0, None, SECOND, &|_| None);
        }
        for ended in schedule.take_ended(3 * SECOND, &|_| None) {
            schedule.note_end(ended.step, 3 * SECOND);
        }

        let events = schedule.take_step_events();
        let shapes = Vec::from_iter(events.iter().map(|event| (event.is_end, event.at / SECOND, event.hosts.len())));
        assert_eq!(shapes, [(false, 1, 2), (true, 3, 0)]);
    }

    #[test]
    fn schedule_says_what_step_waits_for_when_timeline_ends() {
        for (keys, roll, expected) in [
            ("when = 'isr(a-0) >= 50'", None, "happen: 'isr(a-0) >= 50' never held"),
            ("when = 'isr(a-0) >= 9', after = '2s'", None, "happen: the timeline ended first"),
            ("at = '1s', until = 'isr(a-0) >= 50'", None, "finish: 'isr(a-0) >= 50' never held"),
            (
                "when = 'isr(a-0) >= 9', duration = '2s'",
                None,
                "finish: the timeline ended before the fault had lasted its duration",
            ),
            (
                "at = '1s'",
                Some(RollingRestart::new(vec![1], 0)),
                "finish: the timeline ended after 0 of 1 restarts, while it waited for node 1 to be running",
            ),
        ] {
            assert_eq!(play(keys, 0, roll.as_ref()).1, [format!("step 1 (pause of 1) did not {expected}")]);
        }
    }

    #[test]
    fn step_does_not_happen_when_its_until_already_holds() {
        let omitted = play("at = '2s', until = 'isr(a-0) >= 1'", 0, None).1;
        assert!(omitted[0].ends_with("'isr(a-0) >= 1' already held, so the fault ended at once"), "{omitted:?}");
    }

    #[test]
    fn repeated_step_may_wait_at_the_end_only_after_one_repetition_has_finished() {
        let omitted = |until| play(&format!("at = '2s', every = '4s', until = 'isr(a-0) {until}'"), 0, None).1.len();
        assert_eq!([omitted("changes"), omitted(">= 50")], [0, 3]);
    }

    #[test]
    fn generated_step_is_optional_unless_timeline_is_pinned() {
        let is_optional = |(pinned, optional): (bool, bool)| {
            let scenario = Scenario::parse(&format!(
                "title = 't'\nduration = '10s'\ntopic = [{{ name = 'a' }}]\n\
                 generated = {{ budget = 'within', pinned = {pinned} }}\n\
                 timeline = [{{ at = '1s', fault = 'pause', node = 1, optional = {optional} }}]"
            ));
            let mut schedule = Schedule::<Option<RollingRestart>>::new(&scenario.unwrap(), 0);
            schedule.omit_as(0, OmissionKind::Withheld, SECOND, "it would exceed the fault budget");
            schedule.omitted()[0].is_optional
        };
        assert_eq!([(false, false), (true, false), (true, true)].map(is_optional), [true, false, true]);
    }

    #[test]
    fn fault_is_not_cut_short_when_only_player_was_late() {
        assert_eq!(play("at = '2s', duration = '8s'", SECOND, None), ("+2".into(), Vec::new()));
    }
}
