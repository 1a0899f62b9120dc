//! Pure. Evaluates the assertions of one run, simulated or real. Times are nanoseconds on the player's clock.
//!
//! The player calls [`AssertionMonitor::pass_time`] before values change, and [`AssertionMonitor::observe`] afterwards. So
//! the monitor needs no timer, and cannot change a run. A time stands for the end of its instant: a window that opens with
//! a step sees what the step has done. A window that a condition closes does not see the change that has closed it.
//!
//! Nothing passes unseen: an assertion needs one window in which all its subjects have existed.

use super::{Assertion, AssertionResult, AssertionSubject, AssertionVerdict, Moment};
use crate::{
    Scenario,
    condition::{ConditionWatch, Measure, Measurer, Partitions, Quantifier, StruckHosts},
    schedule::StepEvent,
};

/// Which values may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueChange {
    /// Only those that [follow the records](Measure::follows_records).
    Offsets,
    /// Any.
    Any,
}

/// The state of all assertions of a run.
#[derive(Debug)]
pub struct AssertionMonitor {
    scenario: Box<Scenario>,
    struck: StruckHosts,
    /// One for each assertion of the scenario. That of a command is `None`.
    watched: Vec<Option<WatchedAssertion>>,
}

impl AssertionMonitor {
    /// Starts with the timeline. A player that polls gives the time by which it may see one value later than another as
    /// `skew`: a condition that closes a window so soon after a failure may have held first.
    pub fn new(scenario: &Scenario, began_at: u64, skew: u64) -> Self {
        let watch = |assertion| WatchedAssertion::new(assertion, scenario, began_at, skew);
        let watched = scenario.assertions.iter().map(watch).collect();
        Self { scenario: Box::new(scenario.clone()), struck: StruckHosts::new(), watched }
    }

    fn for_each(&mut self, measurer: Measurer<'_>, mut act: impl FnMut(&mut WatchedAssertion, Measurer<'_>)) {
        let complete = |measure: &Measure| self.scenario.value_of(measure, &self.struck, measurer);
        for watched in self.watched.iter_mut().flatten() {
            act(watched, &complete);
        }
    }

    /// Opens and closes the windows that were due before `now`, with the values that have not changed since.
    pub fn pass_time(&mut self, now: u64, measurer: Measurer<'_>) {
        self.for_each(measurer, |watched, measurer| watched.pass_time(now, measurer));
    }

    /// Evaluates the assertions after a change.
    pub fn observe(&mut self, now: u64, change: ValueChange, measurer: Measurer<'_>) {
        self.for_each(measurer, |watched, measurer| {
            if change == ValueChange::Any || watched.follows_records {
                watched.observe(now, measurer);
            }
        });
    }

    /// Notes that a named step has begun or ended.
    pub fn on_step(&mut self, event: &StepEvent) {
        if !event.hosts.is_empty() {
            self.struck.insert(event.name.clone(), event.hosts.clone());
        }
        for watched in self.watched.iter_mut().flatten() {
            watched.on_step(event);
        }
    }

    /// Ends the timeline, and returns a result for each assertion. That of a command is that it has not been executed.
    pub fn finish(mut self, now: u64, measurer: Measurer<'_>) -> Vec<AssertionResult> {
        self.for_each(measurer, |watched, measurer| watched.finish(now, measurer));
        let mut results = Vec::new();
        for (assertion, watched) in self.scenario.assertions.iter().zip(self.watched) {
            let not_run = || AssertionResult { observed: "not executed".into(), ..AssertionResult::default() };
            let mut result = watched.map_or_else(not_run, |watched| watched.result);
            result.assertion = assertion.to_string();
            for measure in assertion.measures().filter(|_| result.verdict == AssertionVerdict::Failed) {
                if let Measure::Owner(None, partitions) = measure {
                    result.subject.groups.extend(self.scenario.groups_that_own(partitions.topic()));
                }
            }
            results.push(result);
        }
        results
    }
}

/// A window that is open.
#[derive(Debug)]
struct Window {
    opened_at: u64,
    /// The end of its length, if the assertion states one.
    ends_at: Option<u64>,
    watch: ConditionWatch,
    until: Option<ConditionWatch>,
    /// Since when the condition has been as required.
    met_since: Option<u64>,
    /// Says what has not existed, until all subjects have existed at once.
    missing: Option<String>,
    /// The first time at which the condition of `always` or `never` was not as required.
    breach: Option<Breach>,
}

#[derive(Debug)]
struct Breach {
    at: u64,
    values: String,
    measures: Vec<Measure>,
}

#[derive(Debug)]
struct WatchedAssertion {
    assertion: Assertion,
    began_at: u64,
    skew: u64,
    /// Whether the faults are random, so that a run need not have a window.
    is_optional: bool,
    follows_records: bool,
    /// Whether the start and the end of the window are steps that repeat.
    repeats: (bool, bool),
    /// The asserted condition, as it is evaluated outside any window.
    watch: ConditionWatch,
    /// Since when that has been as required.
    met_since: Option<u64>,
    /// The condition that opens a window, and whether it held last.
    opener: Option<(ConditionWatch, bool)>,
    /// The times at which windows will open, and those at which they will close, each in ascending order.
    openings: Vec<u64>,
    closings: Vec<u64>,
    /// When a moment that comes only once has closed the windows.
    closed_at: Option<u64>,
    windows: Vec<Window>,
    /// The number of windows with a verdict.
    judged: usize,
    /// Why the last window without a verdict has none.
    unjudged: Option<String>,
    result: AssertionResult,
}

impl WatchedAssertion {
    fn new(assertion: &Assertion, scenario: &Scenario, began_at: u64, skew: u64) -> Option<Self> {
        let (_, condition) = assertion.condition()?;
        let quantifier = if assertion.never.is_some() { Quantifier::Any } else { Quantifier::All };
        let start = assertion.at.as_ref().or(assertion.from.as_ref());
        let times = |moment: Option<&Moment>| match moment {
            Some(Moment::Time(time)) => vec![began_at + time.nanos()],
            _ => Vec::new(),
        };
        let opener = start.and_then(Moment::condition);
        let repeats = |moment: Option<&Moment>| moment.is_some_and(|moment| moment.repeats(scenario));
        Some(Self {
            assertion: assertion.clone(),
            began_at,
            skew,
            is_optional: scenario.may_skip_any_step(),
            follows_records: assertion.measures().any(Measure::follows_records),
            repeats: (repeats(start), repeats(assertion.until.as_ref())),
            watch: ConditionWatch::new(condition.clone(), quantifier),
            met_since: None,
            opener: opener.map(|condition| (ConditionWatch::new(condition.clone(), Quantifier::All), false)),
            openings: if start.is_none() { vec![began_at] } else { times(start) },
            closings: times(assertion.until.as_ref()),
            closed_at: None,
            windows: Vec::new(),
            judged: 0,
            unjudged: None,
            result: AssertionResult { verdict: AssertionVerdict::Passed, ..AssertionResult::default() },
        })
    }

    fn start(&self) -> Option<&Moment> {
        self.assertion.at.as_ref().or(self.assertion.from.as_ref())
    }

    /// Returns whether the condition counts only at the end of a window.
    fn has_deadline(&self) -> bool {
        self.assertion.eventually.is_some() || self.assertion.that.is_some()
    }

    fn seconds(&self, at: u64) -> f64 {
        at.saturating_sub(self.began_at) as f64 / 1e9
    }

    fn on_step(&mut self, event: &StepEvent) {
        let time = |moment: Option<&Moment>| match moment? {
            Moment::Step { name, is_end, delay } if *name == event.name && *is_end == event.is_end => {
                Some(event.at + delay.nanos())
            }
            _ => None,
        };
        let opening = time(self.start());
        let closing = time(self.assertion.until.as_ref());
        self.openings.extend(opening);
        self.closings.extend(closing);
    }

    fn pass_time(&mut self, now: u64, measurer: Measurer<'_>) {
        loop {
            let length_end = self.windows.iter().filter_map(|window| window.ends_at).min();
            let times = [length_end, self.closings.first().copied(), self.openings.first().copied()];
            let Some(at) = times.into_iter().flatten().min().filter(|at| *at < now) else { return };
            if length_end == Some(at) {
                self.close_where(at, measurer, |window| window.ends_at == Some(at));
            } else if self.closings.first() == Some(&at) {
                self.closings.remove(0);
                self.closed_at = (!self.repeats.1).then_some(at);
                self.close_where(at, measurer, |_| true);
            } else {
                self.openings.remove(0);
                self.open(at, measurer);
            }
        }
    }

    fn open(&mut self, at: u64, measurer: Measurer<'_>) {
        let length = self.assertion.within.map(|within| within.nanos()).or(self.assertion.that.as_ref().map(|_| 0));
        // A second window would end with the first, and see nothing else.
        if length.is_none() && !self.windows.is_empty() {
            return;
        }
        let until = self.assertion.until.as_ref();
        let mut closer = until.and_then(Moment::condition).map(|it| ConditionWatch::new(it.clone(), Quantifier::All));
        let is_closed = self.closed_at.is_some() || closer.as_mut().is_some_and(|it| it.evaluate(measurer).holds);
        if let Some(until) = until.filter(|_| is_closed) {
            self.unjudged =
                Some(format!("its window is empty, because '{until}' was reached by {:.1} s", self.seconds(at)));
            return;
        }

        let mut watch = self.watch.clone();
        watch.restart();
        let mut window = Window {
            opened_at: at,
            ends_at: length.map(|length| at + length),
            watch,
            until: closer,
            met_since: None,
            missing: Some(String::new()),
            breach: None,
        };
        window.evaluate(at, &self.assertion, measurer);
        self.windows.push(window);
        if length == Some(0) {
            self.close_where(at, measurer, |window| window.ends_at == Some(at));
        }
        self.follow_lane(at, measurer);
    }

    fn observe(&mut self, now: u64, measurer: Measurer<'_>) {
        self.close_where(now, measurer, |window| window.until.as_mut().is_some_and(|it| it.evaluate(measurer).holds));
        let starts = self.starts_to_hold(measurer);
        if starts && self.has_deadline() {
            // Otherwise the deadline of one rebalance would fall into the next.
            self.close_where(now, measurer, |window| window.met_since.is_some());
        }
        for window in &mut self.windows {
            window.evaluate(now, &self.assertion, measurer);
        }
        if starts {
            self.open(now, measurer);
        }
        self.follow_lane(now, measurer);
    }

    /// Returns whether the condition that opens a window holds now, and did not before.
    fn starts_to_hold(&mut self, measurer: Measurer<'_>) -> bool {
        let Some((opener, has_held)) = &mut self.opener else { return false };
        let holds = opener.evaluate(measurer).holds;
        let starts = holds && !*has_held;
        *has_held = holds;
        if starts && opener.condition.is_relative() {
            opener.restart();
            *has_held = opener.evaluate(measurer).holds;
        }
        starts
    }

    /// Notes whether the condition is as required. One that counts from the start of a window is so only in a window.
    fn follow_lane(&mut self, now: u64, measurer: Measurer<'_>) {
        let is_met = if self.watch.condition.is_relative() {
            self.windows.first().is_some_and(|window| window.met_since.is_some())
        } else {
            let evaluation = self.watch.evaluate(measurer);
            evaluation.missing.is_none() && evaluation.holds != self.assertion.never.is_some()
        };
        if is_met {
            self.met_since.get_or_insert(now);
        } else {
            self.end_met_period(now);
        }
    }

    fn end_met_period(&mut self, now: u64) {
        if let Some(since) = self.met_since.take() {
            self.result.has_been_met = true;
            self.result.lane.met.push((self.seconds(since), self.seconds(now)));
        }
    }

    fn close_where(&mut self, at: u64, measurer: Measurer<'_>, is_closed: impl FnMut(&mut Window) -> bool) {
        let closed = Vec::from_iter(self.windows.extract_if(.., is_closed));
        if closed.is_empty() {
            return;
        }
        for mut window in closed {
            let is_doubtful =
                window.until.is_some() && window.breach.take_if(|breach| breach.at + self.skew > at).is_some();
            if is_doubtful && window.opened_at + self.skew > at {
                window.missing = Some("polling could not order the changes".into());
            }
            self.judge(window, at, measurer);
        }
        self.follow_lane(at, measurer);
    }

    /// Gives a window that ends now its verdict.
    fn judge(&mut self, mut window: Window, at: u64, measurer: Measurer<'_>) {
        self.result.lane.windows.push((self.seconds(window.opened_at), self.seconds(at)));
        if self.has_deadline() && window.met_since.is_none() {
            window.breach = Some(window.breach_at(at, measurer));
        }
        match (window.missing, window.breach) {
            (Some(missing), _) => self.unjudged = Some(format!("{missing} in its window")),
            (None, Some(breach)) => self.fail(&breach),
            (None, None) => {
                self.judged += 1;
                let took =
                    window.met_since.filter(|_| self.assertion.eventually.is_some()).map(|at| at - window.opened_at);
                if let Some(took) = took.map(|took| took as f64 / 1e9) {
                    self.result.took_seconds = Some(self.result.took_seconds.map_or(took, |longest| longest.max(took)));
                }
            }
        }
    }

    fn fail(&mut self, Breach { at, values, measures }: &Breach) {
        self.judged += 1;
        let seconds = self.seconds(*at);
        if self.result.verdict == AssertionVerdict::Failed && self.result.at_seconds <= Some(seconds) {
            return;
        }
        let mut subject = AssertionSubject::default();
        for measure in measures {
            if let Some(Partitions::One(tp)) = measure.partitions() {
                subject.partitions.push(tp.to_string());
            }
            if let Measure::Group(_, group) | Measure::Owner(Some(group), _) = measure {
                subject.groups.push(group.clone());
            }
        }
        self.result.verdict = AssertionVerdict::Failed;
        self.result.at_seconds = Some(seconds);
        self.result.observed = format!("at {seconds:.1} s, {values}");
        self.result.subject = subject;
    }

    fn finish(&mut self, now: u64, measurer: Measurer<'_>) {
        self.pass_time(now + 1, measurer);
        let mut cut_short = None;
        for window in std::mem::take(&mut self.windows) {
            let Some(ends_at) = window.ends_at.filter(|_| window.breach.is_none()) else {
                self.judge(window, now, measurer);
                continue;
            };
            // The last of several windows is cut short by design if its step repeats, and shows no harm if it is met.
            self.result.lane.windows.push((self.seconds(window.opened_at), self.seconds(now)));
            if self.judged == 0 || !(self.repeats.0 || self.is_optional || window.met_since.is_some()) {
                let end = self.seconds(ends_at);
                cut_short = Some(format!("its window ends at {end:.1} s, after the timeline: raise 'duration'"));
            }
        }
        self.end_met_period(now);
        if self.result.verdict == AssertionVerdict::Failed {
            return;
        }

        let never_opened = || match self.start() {
            Some(Moment::When(condition)) => format!("its window never opened, because '{condition}' never held"),
            Some(moment) => format!("its window never opened, because '{moment}' did not happen in the timeline"),
            None => "its window never opened".to_owned(),
        };
        let unjudged = (self.judged == 0).then(|| self.unjudged.clone().unwrap_or_else(never_opened));
        match cut_short.or(unjudged) {
            Some(reason) => {
                self.result.verdict =
                    if self.is_optional { AssertionVerdict::Unused } else { AssertionVerdict::NotEvaluated };
                self.result.observed = format!("not evaluated: {reason}");
            }
            None => self.result.observed = self.describe_pass(now),
        }
    }

    fn describe_pass(&self, now: u64) -> String {
        let windows = &self.result.lane.windows;
        let (from, to) = windows[0];
        let times = if self.judged > 1 { format!(" in {} windows", self.judged) } else { String::new() };
        match self.result.took_seconds {
            Some(0.0) => {
                // A cluster notices many faults only after a timeout, which may be longer than the window.
                let end = windows[windows.len() - 1].1;
                let last = self.seconds(now);
                let lapse =
                    self.result.lane.met.iter().map(|(_, until)| *until).find(|until| (end..last).contains(until));
                let lapse = lapse.map_or(String::new(), |at| format!(". It stopped holding only later, at {at:.1} s"));
                format!("held from the start{times}, so nothing had to recover{lapse}")
            }
            Some(took) if self.judged > 1 => format!("held after at most {took:.1} s{times}"),
            Some(took) => format!("held after {took:.1} s"),
            None if self.judged > 1 => format!("held{times}"),
            None if self.assertion.that.is_some() => format!("held at {from:.1} s"),
            None => format!("held from {from:.1} s to {to:.1} s"),
        }
    }
}

impl Window {
    fn evaluate(&mut self, now: u64, assertion: &Assertion, measurer: Measurer<'_>) {
        let evaluation = self.watch.evaluate(measurer);
        if self.missing.is_some() {
            self.missing = evaluation.describe_missing();
        }
        if evaluation.holds != assertion.never.is_some() {
            self.met_since.get_or_insert(now);
            return;
        }
        self.met_since = None;
        if self.breach.is_none() && (assertion.always.is_some() || assertion.never.is_some()) {
            self.breach = Some(self.breach_at(now, measurer));
        }
    }

    fn breach_at(&mut self, at: u64, measurer: Measurer<'_>) -> Breach {
        let evaluation = self.watch.evaluate(measurer);
        let values = self.watch.describe(&evaluation, measurer);
        Breach { at, values, measures: self.watch.decisive_measures(&evaluation) }
    }
}
