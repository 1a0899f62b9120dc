//! Pure. A chain of reasons, and the search for the waits that make up an outage.
//!
//! A *wait* is a period in which something that a client needed was missing, such as a leader, a follower's fetch or an
//! assignment. The decision that ends it says why it began. An outage is explained from its end: which wait ended it,
//! which one ended where that began, and so on. A wait that is only in progress at the same time is left out.

use super::{Explainer, Finding, NOTABLE_OUTAGE, REACTION_TIME};
use protocol::wording::{capitalized, counted};
use sim::time::SimTime;
use std::{cmp::Reverse, ops::Range, time::Duration};

/// Events that are this close may be reported in either order, as a decision and a client's reaction to it are.
pub(super) const SAME_TIME: Duration = Duration::from_millis(500);
/// The most waits that an explanation describes.
const WAITS_MAX: usize = 4;
/// A wait has decided the length of an outage only if it is at least one part in this many.
const DECIDING_PARTS: u32 = 5;

/// One sentence of a chain.
#[derive(Clone, Debug)]
struct Step {
    at: SimTime,
    /// A clause in the present tense, as in the event log.
    clause: String,
    /// Whether it happens at that time. Otherwise it is a remark, which only has its place there.
    is_event: bool,
}

impl Step {
    /// Splits the clause of an event at the first node that it names, such as `broker 2`.
    fn split_at_node(&self) -> Option<(&str, &str, &str)> {
        let clause = self.clause.as_str();
        let mut roles = clause.match_indices("broker ").chain(clause.match_indices("controller "));
        let (start, end) = roles.find_map(|(start, role)| {
            let digits = clause[start + role.len()..].bytes().take_while(u8::is_ascii_digit).count();
            (digits > 0).then_some((start, start + role.len() + digits))
        })?;
        self.is_event.then(|| (&clause[..start], &clause[start..end], &clause[end..]))
    }

    /// Returns the node to which the same happens in `other`.
    fn other_node<'a>(&self, other: &'a Self) -> Option<&'a str> {
        let (before, node, after) = self.split_at_node()?;
        let (other_before, other_node, other_after) = other.split_at_node()?;
        let is_same = before == other_before && after == other_after && self.at.abs_diff(other.at) <= SAME_TIME;
        (is_same && node != other_node).then_some(other_node)
    }
}

/// What led to a harm, and the settings that decided it.
#[derive(Clone, Debug, Default)]
pub(super) struct Chain {
    steps: Vec<Step>,
    /// The keys of the settings, the most important one first.
    pub settings: Vec<&'static str>,
}

impl Chain {
    /// Returns the chain of the wait that covers most of a period. It is empty unless that is at least half.
    pub fn of_most(waits: &[Wait], period: &Range<SimTime>) -> Self {
        let half = period.end.saturating_since(period.start) / 2;
        let main = |is_fallback| {
            let candidates = waits.iter().filter(|wait| wait.is_fallback == is_fallback);
            longest(candidates, period).filter(|wait| wait.overlap(period) >= half)
        };
        main(false).or_else(|| main(true)).map(|wait| wait.chain.clone()).unwrap_or_default()
    }

    /// Adds something that happens at a time.
    pub fn event(&mut self, at: SimTime, clause: impl Into<String>) {
        self.add(Step { at, clause: clause.into(), is_event: true });
    }

    /// Adds a remark behind the events of that time.
    pub fn remark(&mut self, at: SimTime, clause: impl Into<String>) {
        self.add(Step { at, clause: clause.into(), is_event: false });
    }

    fn add(&mut self, step: Step) {
        let is_same = |other: &Step| other.clause == step.clause && (other.at == step.at || !step.is_event);
        if !self.steps.iter().any(is_same) {
            self.steps.push(step);
        }
    }

    pub fn setting(&mut self, key: &'static str) {
        if !self.settings.contains(&key) {
            self.settings.push(key);
        }
    }

    pub fn has_setting(&self, key: &str) -> bool {
        self.settings.contains(&key)
    }

    /// Adds the steps and the settings of another chain.
    pub fn include(&mut self, other: &Self) {
        self.include_steps(other);
        for key in &other.settings {
            self.setting(key);
        }
    }

    /// Adds the steps of another chain, whose settings have not decided this one.
    pub fn include_steps(&mut self, other: &Self) {
        for step in &other.steps {
            self.add(step.clone());
        }
    }

    /// Returns whether anything happens in it.
    pub fn has_events(&self) -> bool {
        self.steps.iter().any(|step| step.is_event)
    }

    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Removes what happens after a time.
    pub fn end_at(&mut self, end: SimTime) {
        self.steps.retain(|step| step.at <= end);
    }
}

/// A period in which a client lacked something that it needed.
#[derive(Clone, Debug)]
pub(super) struct Wait {
    pub from: SimTime,
    /// Its end, or [`SimTime::NEVER`].
    pub to: SimTime,
    /// How long the client may need to go on after that.
    pub reaction: Duration,
    /// Whether no client can make progress in it. Only such a wait explains an outage that ends before it does, as one
    /// does whose producer gives up.
    pub is_certain: bool,
    /// Whether it only describes a delay, where other waits have a decision. It explains what none of those does.
    pub is_fallback: bool,
    pub chain: Chain,
}

impl Wait {
    pub fn new(from: SimTime, to: SimTime, chain: Chain) -> Self {
        Self { from: from.min(to), to, reaction: REACTION_TIME, is_certain: false, is_fallback: false, chain }
    }

    pub fn overlap(&self, period: &Range<SimTime>) -> Duration {
        self.to.min(period.end).saturating_since(self.from.max(period.start))
    }

    pub fn touches(&self, period: &Range<SimTime>) -> bool {
        self.from < period.end && self.to + SAME_TIME >= period.start
    }
}

/// Returns the wait that covers most of a period. Of those that cover about as much, it returns the first.
pub(super) fn longest<'a>(waits: impl IntoIterator<Item = &'a Wait>, period: &Range<SimTime>) -> Option<&'a Wait> {
    let touching = Vec::from_iter(waits.into_iter().filter(|wait| wait.touches(period)));
    let most = touching.iter().map(|wait| wait.overlap(period)).max()?;
    touching.into_iter().find(|wait| wait.overlap(period) + SAME_TIME.min(most / 4) >= most)
}

/// Returns the wait that explains the end of `rest`, the part of an outage that is still unexplained.
fn last_wait<'a>(waits: &'a [Wait], rest: &Range<SimTime>, outage_end: SimTime) -> Option<&'a Wait> {
    let ended = || waits.iter().filter(|wait| wait.to <= outage_end + SAME_TIME);
    let lasting = waits.iter().filter(|wait| wait.is_certain && wait.to >= rest.end);
    let timely = ended().filter(|wait| wait.to + wait.reaction >= rest.end);
    let (fallbacks, decided): (Vec<_>, Vec<_>) = lasting.chain(timely).partition(|wait| wait.is_fallback);
    let fallback = longest(fallbacks, rest).filter(|wait| !wait.overlap(rest).is_zero());
    // A decision just before the outage has not caused it, if a delay of another kind covers it.
    let decided = longest(decided, rest).filter(|wait| fallback.is_none() || !wait.overlap(rest).is_zero());
    decided
        .or(fallback)
        .or_else(|| ended().filter(|wait| wait.overlap(rest) >= NOTABLE_OUTAGE).max_by_key(|wait| wait.to))
}

impl Explainer<'_> {
    /// Returns the chain of an outage, from the waits that its client may have had. Put the more specific waits first.
    pub(super) fn follow(&self, waits: &[Wait], outage: Range<SimTime>) -> Chain {
        let mut found = Vec::new();
        let mut unexplained = Vec::new();
        let mut rest = outage.clone();
        while let Some(wait) = last_wait(waits, &rest, outage.end) {
            if wait.to + wait.reaction < rest.end {
                unexplained.push(wait.to..rest.end);
            }
            found.push((wait, wait.overlap(&rest)));
            rest.end = wait.from;
            if rest.end <= rest.start + NOTABLE_OUTAGE {
                break;
            }
        }
        if !found.is_empty() && rest.end > rest.start + REACTION_TIME {
            unexplained.push(rest);
        }

        let mut chain = Chain::default();
        found.sort_by_key(|(_, length)| Reverse(*length));
        let omitted = found.split_off(found.len().min(WAITS_MAX));
        // Without most of the chain, the setting that fixed the length is unknown.
        let unknown: Duration = unexplained.iter().map(|period| period.end - period.start).sum();
        let whole = outage.end - outage.start;
        if unknown <= whole / 3 {
            let deciding = found.iter().filter(|(_, length)| *length >= whole / DECIDING_PARTS);
            for key in deciding.flat_map(|(wait, _)| &wait.chain.settings) {
                chain.setting(key);
            }
        }

        found.sort_by_key(|(wait, _)| wait.from);
        for (wait, _) in found {
            chain.include_steps(&wait.chain);
        }
        chain.end_at(outage.end + SAME_TIME);
        for period in unexplained {
            let when = self.period(period.start, period.end);
            chain.remark(SimTime::NEVER, format!("no recorded decision explains the wait {when}"));
        }
        if !omitted.is_empty() {
            chain.remark(SimTime::NEVER, format!("this leaves out {}", counted(omitted.len(), "shorter wait")));
        }
        chain
    }

    /// Returns the sentences of a chain, in order of time.
    pub(super) fn sentences(&self, chain: &Chain) -> String {
        let mut steps = Vec::from_iter(&chain.steps);
        steps.sort_by_key(|step| step.at);
        let mut sentences = Vec::new();
        let mut last_time = None;
        while !steps.is_empty() {
            let step = steps.remove(0);
            let mut others = Vec::from_iter(steps.iter().filter_map(|other| step.other_node(other)));
            others.sort_unstable();
            steps.retain(|other| step.other_node(other).is_none());

            let time = step.is_event.then(|| self.time(step.at));
            match &time {
                Some(at) if time != last_time => sentences.push(format!("At {at}, {}.", step.clause)),
                _ => sentences.push(format!("{}.", capitalized(&step.clause))),
            }
            if !others.is_empty() {
                sentences.push(format!("The same applies to {}.", others.join(" and ")));
            }
            // A remark leaves the time as it is.
            last_time = time.or(last_time);
        }
        sentences.join(" ")
    }

    /// Gives a finding the cause and the settings of a chain.
    pub(super) fn caused_by(&self, finding: Finding, chain: &Chain) -> Finding {
        let settings = chain.settings.iter().map(ToString::to_string).collect();
        Finding { cause: self.sentences(chain), settings, ..finding }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SimTime {
        SimTime::from_millis(seconds * 1_000)
    }

    fn last(waits: &[(u64, u64)], outage: Range<u64>) -> Option<SimTime> {
        let waits = Vec::from_iter(waits.iter().map(|(from, to)| Wait::new(at(*from), at(*to), Chain::default())));
        last_wait(&waits, &(at(outage.start)..at(outage.end)), at(outage.end)).map(|wait| wait.from)
    }

    #[test]
    fn steps_are_alike_if_only_their_node_differs() {
        let step = |seconds, clause: &str| Step { at: at(seconds), clause: clause.to_owned(), is_event: true };
        let fenced = step(5, "the controller fences broker 1: its session expired");
        assert_eq!(
            fenced.other_node(&step(5, "the controller fences broker 12: its session expired")),
            Some("broker 12")
        );
        assert_eq!(fenced.other_node(&step(6, "the controller fences broker 2: its session expired")), None);
        assert_eq!(fenced.other_node(&step(5, "the controller fences broker 2: its disks failed")), None);
    }

    #[test]
    fn wait_that_outlasts_an_outage_has_not_caused_it() {
        assert_eq!(last(&[(1, 60)], 2..12), None);
        assert_eq!(last(&[(1, 60), (3, 11)], 2..12), Some(at(3)));
    }

    #[test]
    fn wait_that_ends_an_outage_comes_before_a_longer_one() {
        assert_eq!(last(&[(2, 22), (20, 30)], 2..30), Some(at(20)));
    }
}
