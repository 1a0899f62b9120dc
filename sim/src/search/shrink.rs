//! Pure. Minimizes a failing scenario to a small one that fails in the same way. Applies delta debugging (Zeller and
//! Hildebrandt, 2002) to the timeline, then reduces the clients, the cluster, the strength of faults, and finally the
//! gaps between steps. Without `stress`, the scenario is a user's: it keeps its configuration, and each fault is either
//! removed or left as it is.
//!
//! The seed never changes. Every random draw is keyed by its purpose, so removing one element does not change the other
//! draws.

use crate::world::faults;
use history::outcomes::OutcomeName;
use scenario::{
    Bounds, ClientSplit, ClusterSpec, GroupWorkload, MissedExpectation, NodeSelector, PoisonRecords, ProduceWorkload,
    ProducerTraffic, Scenario, ShareWorkload, TimeSpan, TimelineStep, TransactWorkload, Workload, WorkloadKind,
    assertion::{Assertion, AssertionResult},
    fault::FaultKind,
};
use std::time::Duration;

/// The lower bound for shortening a fault's duration.
const DURATION_MIN: Duration = Duration::from_millis(100);

/// One minimization pass: returns its candidates, largest reduction first. Every candidate is smaller than the input,
/// which guarantees termination.
type Pass = fn(&Scenario) -> Vec<Scenario>;

const PASSES: &[Pass] = &[shorter, fewer_steps, fewer_clients, smaller_cluster, weaker, shorter_gaps];

/// Returns the candidates of a pass that are valid scenarios.
fn valid_candidates(pass: usize, base: &Scenario) -> Vec<Scenario> {
    let is_allowed = |one: &Scenario| base.stress || (keeps_configuration(base, one) && keeps_faults(base, one));
    // Less time would fail such an assertion for another reason.
    let has_deadline_at_end = base.assertions.iter().any(Assertion::is_due_at_end);
    let is_allowed = |one: &Scenario| is_allowed(one) && (one.duration == base.duration || !has_deadline_at_end);
    PASSES[pass](base).into_iter().filter(is_allowed).map(ending_in_time).filter(|one| one.check().is_ok()).collect()
}

/// Returns whether a candidate has the same nodes, topics and numbers of members. A missed expectation is about a
/// user's configuration, and with another one it may have another cause.
fn keeps_configuration(base: &Scenario, candidate: &Scenario) -> bool {
    let same_members = |new: &Workload| {
        let is_same =
            |old: &Workload| (old.kind(), old.topic(), old.clients()) == (new.kind(), new.topic(), new.clients());
        new.kind() == WorkloadKind::Produce || base.workloads.iter().any(is_same)
    };
    base.cluster == candidate.cluster
        && candidate.topics.iter().all(|topic| base.topics.contains(topic))
        && candidate.workloads.iter().all(same_members)
}

/// Returns whether each step of a candidate has its time, its strength and its whole length. A fault that only just
/// causes the failure would let the scenario pass after a partial fix, such as a slightly longer timeout.
fn keeps_faults(base: &Scenario, candidate: &Scenario) -> bool {
    let may_be_cut = |step: &TimelineStep| {
        let ends_in_time = step.when.is_none() && step.first_end().is_some_and(|end| end <= candidate.duration);
        candidate.duration < base.duration && step.fault.is_some() && !ends_in_time
    };
    candidate.timeline.iter().all(|step| base.timeline.contains(step) && !may_be_cut(step))
}

/// Keeps only the expectations that mean the same in a smaller scenario: the upper bounds that a run has `missed`, the
/// outcomes that must be zero, and one acknowledged record. Of the assertions, only the one that has `failed` remains.
/// Returns `None` if the run fails for a lower bound or for a condition that was never met, as an empty scenario would too.
pub fn for_any_size(
    mut scenario: Scenario,
    missed: &[MissedExpectation],
    failed: Option<&AssertionResult>,
) -> Option<Scenario> {
    scenario.assertions.retain(|assertion| failed.is_some_and(|failed| failed.assertion == assertion.to_string()));
    if failed.is_some_and(|failed| !failed.has_been_met) && !scenario.has_check_command() {
        return None;
    }
    if missed.first().is_some_and(|first| first.actual.zip(first.expected.max).is_none_or(|(it, max)| it <= max)) {
        return None;
    }
    // No candidate is tested for the marks, because it fails before they count.
    scenario.marks.clear();
    for scope in scenario.scopes().into_iter().map(Some).chain([None]) {
        let table = match &scope {
            Some(scope) => scenario.expect.scope_mut(scope),
            None => &mut scenario.expect,
        };
        for name in OutcomeName::ALL {
            let Some(stated) = table.get(name).filter(|stated| *stated != Bounds::exactly(0)) else { continue };
            let is_missed = missed.iter().any(|missed| missed.name == name && missed.scope == scope);
            let min = stated.min.filter(|_| name == OutcomeName::Acknowledged).map(|min| min.min(1));
            let max = stated.max.filter(|max| *max == 0 || is_missed);
            table.set(name, Some(Bounds { min, max }));
        }
    }
    Some(scenario)
}

/// Lets the faults of a scripted timeline end with it, if it has become shorter than they are.
fn ending_in_time(mut scenario: Scenario) -> Scenario {
    for step in scenario.timeline.iter_mut().filter(|step| scenario.generated.is_none() && step.every.is_none()) {
        if step.first_end().is_some_and(|end| end > scenario.duration) {
            step.duration = None;
        }
    }
    scenario
}

/// The state of a minimization. The caller takes candidates, runs them, and reports which of them failed.
#[derive(Clone, Debug)]
pub struct Shrinker {
    /// The smallest failing scenario found so far.
    pub best: Scenario,
    /// The number of candidates that have been run.
    pub evaluated: u32,
    pass: usize,
    /// Whether the current round of passes has found a smaller failing scenario.
    found: bool,
    pending: Vec<Scenario>,
}

impl Shrinker {
    /// Starts minimizing a scenario that is known to fail.
    pub fn new(scenario: Scenario) -> Self {
        let pending = valid_candidates(0, &scenario);
        Self { best: scenario, evaluated: 0, pass: 0, found: false, pending }
    }

    /// Returns up to `count` candidates, largest reduction first. An empty result means that the minimization is
    /// complete.
    pub fn candidates(&mut self, count: usize) -> Vec<Scenario> {
        while self.pending.is_empty() {
            self.pass += 1;
            if self.pass == PASSES.len() {
                if !std::mem::take(&mut self.found) {
                    return Vec::new();
                }
                self.pass = 0;
            }
            self.pending = valid_candidates(self.pass, &self.best);
        }
        self.pending.drain(..count.min(self.pending.len())).collect()
    }

    /// Records, in the order of `candidates`, whether each one failed in the same way as the original scenario.
    /// Minimization continues from the first one that did.
    pub fn record_results(&mut self, candidates: Vec<Scenario>, fails: &[bool]) {
        self.evaluated += candidates.len() as u32;
        if let Some(smaller) = candidates.into_iter().zip(fails).find_map(|(one, fails)| fails.then_some(one)) {
            self.found = true;
            self.pending = valid_candidates(self.pass, &smaller);
            self.best = smaller;
        }
    }
}

/// Shortens the run, and drops the steps that would start after its new end.
fn shorter(base: &Scenario) -> Vec<Scenario> {
    let shortened = |per_cent: u32| {
        let lasts = TimeSpan(rounded(base.duration.0 * per_cent / 100).max(Duration::from_secs(1)));
        let timeline = base.timeline.iter().filter(|step| step.at.is_none_or(|at| at < lasts)).cloned().collect();
        Scenario { duration: lasts, timeline, ..base.clone() }
    };
    [25, 50, 75, 90].map(shortened).into_iter().filter(|one| one.duration < base.duration).collect()
}

/// Removes chunks of the timeline: halves, then quarters, down to single steps.
fn fewer_steps(base: &Scenario) -> Vec<Scenario> {
    let all = base.timeline.len();
    let mut candidates = Vec::new();
    let mut piece = all.div_ceil(2);
    while piece > 0 {
        for begin in (0..all).step_by(piece) {
            let kept = base.timeline.iter().enumerate().filter(|(at, _)| !(begin..begin + piece).contains(at));
            candidates.push(Scenario { timeline: kept.map(|(_, step)| step.clone()).collect(), ..base.clone() });
        }
        piece = if piece == 1 { 0 } else { piece.div_ceil(2) };
    }
    candidates
}

/// The record limits to try for a producer that has no limit yet.
const RECORDS: [u64; 6] = [4, 8, 16, 32, 64, 256];

/// Removes workloads and clients, and lowers the record count and rate of producers.
fn fewer_clients(base: &Scenario) -> Vec<Scenario> {
    let mut candidates = Vec::new();
    for at in (0..base.workloads.len()).rev() {
        let mut one = base.clone();
        one.workloads.remove(at);
        one.retarget_clients(base, &clients_with(base, at, 0));
        candidates.push(one);
    }
    for (at, workload) in base.workloads.iter().enumerate() {
        for smaller in smaller_workloads(workload, base.stress).into_iter().filter(|smaller| smaller != workload) {
            let mut one = base.clone();
            let kept = clients_with(base, at, smaller.clients());
            one.workloads[at] = smaller;
            one.retarget_clients(base, &kept);
            candidates.push(one);
        }
    }
    candidates
}

/// Returns the number of clients of each workload, if the one with this index has `count`.
fn clients_with(base: &Scenario, at: usize, count: i32) -> Vec<i32> {
    let mut counts: Vec<i32> = base.workloads.iter().map(Workload::clients).collect();
    counts[at] = count;
    counts
}

fn changed<T: Clone>(original: &T, change: impl FnOnce(&mut T)) -> T {
    let mut copy = original.clone();
    change(&mut copy);
    copy
}

/// Returns the reductions of one workload. Some may equal it.
fn smaller_workloads(workload: &Workload, has_stress: bool) -> Vec<Workload> {
    let mut all = vec![changed(workload, |one| *one.clients_mut() = 1)];
    match workload {
        Workload::Produce(producers) => {
            let with = |traffic| Workload::Produce(ProduceWorkload { traffic, ..producers.clone() });
            all.extend(less_traffic(&producers.traffic).into_iter().map(with));
        }
        Workload::Transact(producers) => {
            let with = |traffic| Workload::Transact(TransactWorkload { traffic, ..producers.clone() });
            all.extend(less_traffic(&producers.traffic).into_iter().map(with));
        }
        Workload::Consume(consumers) => {
            all.push(Workload::Consume(changed(consumers, |one| one.processing_time = TimeSpan::default())));
        }
        Workload::Group(members) => {
            all.push(Workload::Group(changed(members, |one| one.processing_time = TimeSpan::default())));
            let with = |poison| Workload::Group(GroupWorkload { poison, ..members.clone() });
            all.extend(less_poison(&members.poison).map(with));
        }
        Workload::Share(members) => {
            all.extend(simpler_share_groups(members, has_stress).into_iter().map(Workload::Share))
        }
        Workload::Pipeline(_) | Workload::Service(_) | Workload::Internal(_) => {}
    }
    all
}

fn less_traffic(traffic: &ProducerTraffic) -> Vec<ProducerTraffic> {
    let limits = match traffic.records {
        None => RECORDS.to_vec(),
        Some(most) => [most / 2, most * 3 / 4, most - 1].map(|fewer| fewer.max(1).min(most)).to_vec(),
    };
    let mut all = vec![changed(traffic, |one| one.record_bytes = None)];
    all.extend(limits.into_iter().map(|limit| changed(traffic, |one| one.records = Some(limit))));
    all.push(changed(traffic, |one| one.rate_per_s = (one.rate_per_s / 2).max(1)));
    all
}

/// Returns no poison, its first half and its second half.
fn less_poison(poison: &PoisonRecords) -> [PoisonRecords; 3] {
    let half = poison.records.len() / 2;
    [
        PoisonRecords::default(),
        changed(poison, |one| one.records.truncate(half.max(1))),
        changed(poison, |one| drop(one.records.drain(..half))),
    ]
}

fn simpler_share_groups(members: &ShareWorkload, has_stress: bool) -> Vec<ShareWorkload> {
    let mut all = vec![ShareWorkload { processing_time: TimeSpan::default(), renews: false, ..members.clone() }];
    all.extend(less_poison(&members.poison).map(|poison| ShareWorkload { poison, ..members.clone() }));
    if has_stress {
        all.push(changed(members, |one| one.churn = false));
        all.push(changed(members, |one| one.renews = false));
        for key in members.group_properties.keys() {
            all.push(changed(members, |one| drop(one.group_properties.remove(key))));
        }
    }
    all
}

/// Reduces the number of topics, partitions and brokers, and resets configuration to its defaults.
fn smaller_cluster(base: &Scenario) -> Vec<Scenario> {
    let mut candidates = Vec::new();
    let mut with = |change: &dyn Fn(&mut Scenario)| {
        let mut one = base.clone();
        change(&mut one);
        if one != *base {
            candidates.push(one);
        }
    };
    for at in 1..base.topics.len() {
        with(&|one| {
            let removed = one.topics.remove(at).name;
            let stays = |workload: &Workload| workload.topics().all(|topic| topic != removed);
            let clients_left = |workload: &Workload| if stays(workload) { workload.clients() } else { 0 };
            one.workloads.retain(stays);
            one.retarget_clients(base, &Vec::from_iter(base.workloads.iter().map(clients_left)));
        });
    }
    with(&|one| one.cluster.properties.clear());
    with(&|one| {
        for topic in &mut one.topics {
            topic.properties.clear();
        }
    });
    with(&|one| {
        for workload in &mut one.workloads {
            workload.set_keys(None);
        }
    });
    with(&|one| {
        for topic in &mut one.topics {
            topic.partitions = 1;
        }
    });
    with(&|one| {
        one.cluster.brokers = one.cluster.brokers.min(3);
        for topic in one.topics.iter_mut().filter(|topic| topic.replicas > Some(3) && base.stress) {
            topic.replicas = Some(3);
            topic.min_insync_replicas = topic.min_insync_replicas.map(|count| count.min(2));
        }
        if one.cluster.combined && one.cluster.brokers < base.cluster.brokers {
            one.cluster.controllers = one.cluster.controllers.min(3);
        }
    });
    with(&|one| one.lasting_faults = false);
    with(&|one| one.final_idle_time = Default::default());
    with(&|one| one.cluster.link_delay_max = Default::default());
    with(&|one| one.cluster.delay_us = ClusterSpec::default().delay_us);
    with(&|one| one.cluster.rack_delay = TimeSpan::default());
    with(&|one| one.cluster.combined = true);
    with(&|one| one.cluster.node_properties.clear());
    for node in base.cluster.node_properties.keys() {
        with(&|one| drop(one.cluster.node_properties.remove(node)));
    }
    for key in base.cluster.properties.keys() {
        with(&|one| drop(one.cluster.properties.remove(key)));
    }
    candidates
}

/// Pairs of a fault and a milder fault to try in its place, with `stress`. In a user's scenario, another fault may cost
/// the same for another reason, which needs another fix.
const MILDER: &[(FaultKind, FaultKind)] = &[
    (FaultKind::PowerLoss, FaultKind::Kill),
    (FaultKind::CrashLoop, FaultKind::Kill),
    (FaultKind::Kill, FaultKind::Restart),
    (FaultKind::DiskReplaced, FaultKind::PowerLoss),
    (FaultKind::LostFiles, FaultKind::Kill),
    (FaultKind::Isolate, FaultKind::Partition),
    (FaultKind::Bridge, FaultKind::Partition),
    (FaultKind::FlappingLink, FaultKind::Partition),
    (FaultKind::Partition, FaultKind::OneWayCut),
    (FaultKind::DiskStall, FaultKind::DiskSlow),
];

/// Replaces faults with milder ones, and reduces their duration and strength.
fn weaker(base: &Scenario) -> Vec<Scenario> {
    let mut candidates = Vec::new();
    for (at, step) in base.timeline.iter().enumerate() {
        let mut with = |change: &dyn Fn(&mut TimelineStep)| {
            let mut one = base.clone();
            change(&mut one.timeline[at]);
            if one != *base {
                candidates.push(one);
            }
        };
        let kind = step.fault;
        if let Some((_, milder)) = MILDER.iter().find(|(worse, _)| base.stress && kind == Some(*worse)) {
            with(&|step| {
                step.fault = Some(*milder);
                step.clients = ClientSplit::All;
                step.set_amount(None);
            });
        }
        with(&|step| _ = step.other.take_if(|_| base.stress));
        if base.stress && step.node == Some(NodeSelector::All) {
            with(&|step| step.node = Some(NodeSelector::Leader(base.topics[0].partition(0))));
        }
        if let Some(lasts) = step.duration {
            with(&|step| step.duration = Some(TimeSpan(rounded(lasts.0 / 4).max(DURATION_MIN).min(lasts.0))));
            with(&|step| step.duration = Some(TimeSpan(rounded(lasts.0 / 2).max(DURATION_MIN).min(lasts.0))));
        }
        let least = kind.and_then(faults::strength).map(|(least, _)| least);
        if let Some((amount, least)) = step.amount().zip(least).filter(|(amount, least)| amount.unsigned_abs() > *least)
        {
            with(&|step| step.set_amount(Some(amount.signum() * (amount.abs() / 2).max(least as i64))));
        }
    }
    candidates
}

/// Rounds a duration of more than one second down to a multiple of 100 ms.
fn rounded(lasts: Duration) -> Duration {
    let millis = lasts.as_millis() as u64;
    Duration::from_millis(if millis > 1_000 { millis / 100 * 100 } else { millis })
}

/// Halves a gap in the timeline by moving a step and all later steps earlier.
fn shorter_gaps(base: &Scenario) -> Vec<Scenario> {
    let mut candidates = Vec::new();
    for (at, step) in base.timeline.iter().enumerate() {
        let before = base.timeline[..at].iter().filter_map(|step| step.at).max().unwrap_or(TimeSpan::millis(1_000));
        let Some(gap) = step.at.and_then(|at| at.0.checked_sub(before.0)).filter(|gap| *gap > DURATION_MIN * 5) else {
            continue;
        };
        let sooner = rounded(gap / 2);
        let mut one = base.clone();
        for later in &mut one.timeline[at..] {
            later.at = later.at.map(|at| TimeSpan(at.0.saturating_sub(sooner)));
        }
        one.duration = TimeSpan(one.duration.0.saturating_sub(sooner).max(Duration::from_secs(1)));
        candidates.push(one);
    }
    candidates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::swarm;

    /// Minimizes `scenario` to completion, with `fails` as the oracle.
    fn shrunk(scenario: Scenario, fails: impl Fn(&Scenario) -> bool) -> Shrinker {
        assert!(fails(&scenario));
        let mut search = Shrinker::new(scenario);
        loop {
            let candidates = search.candidates(2);
            if candidates.is_empty() {
                return search;
            }
            let results: Vec<bool> = candidates.iter().map(&fails).collect();
            search.record_results(candidates, &results);
            assert!(search.evaluated < 5_000, "minimization does not terminate: {}", search.best.to_toml());
        }
    }

    fn faults_of(scenario: &Scenario) -> Vec<FaultKind> {
        scenario.timeline.iter().filter_map(|step| step.fault).collect()
    }

    #[test]
    fn shrinker_removes_everything_irrelevant_to_failure() {
        let is_large = |one: &Scenario| one.timeline.len() > 12 && one.cluster.brokers >= 3;
        let busy = (0..).map(swarm::scenario).find(|one| is_large(one) && faults_of(one).contains(&FaultKind::Loss));
        let fails = |one: &Scenario| faults_of(one).contains(&FaultKind::Loss) && !one.workloads.is_empty();
        let small = shrunk(busy.expect("some seed generates a matching scenario"), fails).best;
        assert_eq!((faults_of(&small), small.workloads.len()), (vec![FaultKind::Loss], 1));
        assert_eq!((small.workloads[0].clients(), small.topics.len(), small.cluster.brokers), (1, 1, 3));
        assert!(
            small.cluster.properties.is_empty() && small.duration <= TimeSpan::millis(2_000),
            "{}",
            small.to_toml()
        );
    }

    #[test]
    fn shrinker_keeps_faults_that_fail_only_in_combination() {
        let both = |one: &Scenario| {
            let faults = faults_of(one);
            let kills = faults.iter().filter(|fault| [FaultKind::Kill, FaultKind::Restart].contains(fault)).count();
            kills >= 2 && faults.contains(&FaultKind::Pause)
        };
        let busy = (0..).map(swarm::scenario).find(|one| both(one)).expect("some seed generates a matching scenario");
        let small = shrunk(busy, both).best;
        assert_eq!(faults_of(&small).len(), 3, "{}", small.to_toml());
        assert!(!faults_of(&small).contains(&FaultKind::Kill), "the milder restart also reproduces the failure");
    }

    mod slow {
        use super::*;

        #[test]
        fn candidates_differ_from_input_and_round_trip_through_toml() {
            for seed in 0..30 {
                let scenario = swarm::scenario(seed);
                for candidate in (0..PASSES.len()).flat_map(|pass| valid_candidates(pass, &scenario)) {
                    assert_ne!(candidate, scenario);
                    assert_eq!(Scenario::parse(&candidate.to_toml()).as_ref(), Ok(&candidate));
                }
            }
        }
    }

    #[test]
    fn expectations_that_depend_on_the_size_of_the_scenario_are_dropped() {
        let with = |expect: &str| {
            let clients = "topic = [{ name = 'a' }]\nworkload = [{ kind = 'produce', topic = 'a' }]";
            Scenario::parse(&format!("title = 't'\nduration = '9s'\n{clients}\nexpect = {{ {expect} }}")).unwrap()
        };
        let stated = with("acknowledged = 500, lost = 3, duplicated = 0, failed.min = 1, write_outage = '5s'");
        let missed =
            |actual| MissedExpectation { name: OutcomeName::Lost, actual, expected: Bounds::exactly(3), scope: None };
        let kept = with("acknowledged.min = 1, lost.max = 3, duplicated = 0, failed = 'any', write_outage = 'any'");
        assert_eq!(for_any_size(stated.clone(), &[missed(Some(4))], None), Some(kept));
        assert_eq!(for_any_size(stated, &[missed(Some(2))], None), None);
    }

    #[test]
    fn shrinker_keeps_members_and_partitions_of_scenario_without_stress() {
        let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a', partitions = 2 }]\nworkload = [\
            { kind = 'produce', topic = 'a', clients = 2 }, { kind = 'group', topic = 'a', clients = 2 }]";
        let small = shrunk(Scenario::parse(text).unwrap(), |one| one.workloads.len() == 2).best;
        assert_eq!((small.workloads[0].clients(), small.workloads[1].clients(), small.topics[0].partitions), (1, 2, 2));
    }

    #[test]
    fn shrinker_neither_shortens_nor_moves_fault_of_scenario_without_stress() {
        // The needed fault, and the shortest duration that the passes reach without cutting it.
        let cases = [
            ("at = '10s', duration = '7s'", 18_000),
            ("at = '10s'", 40_000),
            ("when = 'isr(a-0) <= 2', duration = '7s'", 40_000),
        ];
        for (timing, duration_ms) in cases {
            let text = format!(
                "title = 't'\nduration = '40s'\ntopic = [{{ name = 'a' }}]\ntimeline = [\
                 {{ at = '2s', fault = 'kill', node = 1, duration = '1s' }}, {{ {timing}, fault = 'pause', node = 2 }}]"
            );
            let original = Scenario::parse(&text).unwrap();
            let small = shrunk(original.clone(), |one| faults_of(one).contains(&FaultKind::Pause)).best;
            assert_eq!(small.timeline, original.timeline[1..], "{timing}");
            assert_eq!(small.duration, TimeSpan::millis(duration_ms), "{timing}");
        }
    }

    #[test]
    fn shrinker_reaches_minimal_scenario_when_every_candidate_fails() {
        let small = shrunk(swarm::scenario(7), |_| true).best;
        assert!(small.timeline.is_empty() && small.workloads.is_empty() && small.topics.len() == 1);
    }
}
