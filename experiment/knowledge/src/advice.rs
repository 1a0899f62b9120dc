//! Pure. Advice: the changes of configuration that may reduce a harm, and the judgement of a run with one.
//!
//! A candidate is only a guess. It becomes advice when the same scenario and seeds have run with it, and [`Trial`] has
//! found that the harm is gone, and has neither moved to another outcome nor become invisible. Any change also shifts the
//! timing of a run, which can avoid a harm by chance, so the trial is repeated with another seed.

mod change;
mod client_list;
mod groups;
mod lagging_followers;
#[cfg(test)]
mod tests;

pub use change::ConfigChange;
pub use client_list::{AdvisedClient, advised_clients};
pub use lagging_followers::{LeaderCrash, UNREPLICATED_RECORDS};

use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes};
use libraries::profile::Behaviour;
use metadata::config::broker_keys;
use scenario::{Bounds, Scenario, ZOOKEEPER_SESSION};
use serde::Serialize;
use std::{cmp::Reverse, fmt};

use OutcomeName::{
    AbortedReads, Acknowledged, DeadLettered, Duplicated, EndToEndLatency, Expired, Failed, GivenUp, Lag, Lost,
    Offline, ReadOutage, RebalanceTime, Rebalances, Redelivered, Reordered, Reprocessed, Skipped, Torn, Unowned,
    Unread, WriteLatency, WriteOutage,
};

const REQUEST_SIZE: &str = "producer.max.request.size>=10485760";
const ACKS: &str = "producer.acks=all";
/// It applies only to a library that keeps no order between overlapping sends, whatever its settings.
const AWAITS: &str = "producer.waits=true";
const MIN_ISR: &str = "server.min.insync.replicas>=2";
const REPLICAS: &str = "topic.replicas>=3";
const CLEAN: &str = "server.unclean.leader.election.enable=false";
const LOSS: &[OutcomeName] = &[Lost, Torn, Offline];
const OUTAGES: &[OutcomeName] = &[WriteOutage, ReadOutage];
const SLOW_GROUP: &[OutcomeName] = &[Unread, Reprocessed, Rebalances, Lag, EndToEndLatency];
const REDELIVERY: &[OutcomeName] = &[GivenUp, DeadLettered, Redelivered, Reprocessed];

/// The outcomes that a change may improve, and its settings in the form of [`ConfigChange::meeting`].
type Candidate = (&'static [OutcomeName], &'static [&'static str]);

/// The changes to try. Some settings protect only together, so they are also tried together.
const CANDIDATES: &[Candidate] = &[
    (LOSS, &[ACKS]),
    (LOSS, &[MIN_ISR]),
    (LOSS, &[CLEAN]),
    (&[Lost, Torn, Offline, WriteOutage, ReadOutage], &[REPLICAS]),
    (LOSS, &[ACKS, MIN_ISR]),
    (LOSS, &[ACKS, CLEAN]),
    (LOSS, &[ACKS, MIN_ISR, REPLICAS, CLEAN]),
    (&[Lost, Torn], &[ACKS, "server.log.flush.interval.messages<=1"]),
    (&[WriteOutage, Offline, Failed], &["server.min.insync.replicas<=2", REPLICAS]),
    // Where `ACKS` does not turn idempotence on, it alone exchanges a loss for duplicates, and so is no advice.
    (
        &[Lost, Duplicated, Reordered],
        &[ACKS, "producer.enable.idempotence=true", "producer.max.in.flight.requests.per.connection<=5", AWAITS],
    ),
    (&[Reordered], &["producer.max.in.flight.requests.per.connection<=1", AWAITS]),
    (&[Skipped], &["consumer.commit.on.delivery=false"]),
    (&[Skipped, Unread], &["consumer.auto.offset.reset=earliest"]),
    (&[Skipped, Duplicated], &["server.offsets.retention.minutes>=10080"]),
    (&[Skipped, Unread, Duplicated, Offline, ReadOutage], &["server.offsets.topic.replication.factor>=3"]),
    (
        &[Torn, AbortedReads, Unread, Offline, WriteOutage],
        &["server.transaction.state.log.replication.factor>=3", "server.transaction.state.log.min.isr=2"],
    ),
    (&[Expired, Skipped], &["server.log.retention.ms>=604800000", "server.log.retention.bytes>=-1"]),
    (&[Expired], &["server.log.cleaner.delete.retention.ms>=86400000"]),
    (&[Failed], &["producer.retries>=2147483647", "producer.delivery.timeout.ms>=120000"]),
    (&[Failed], &["producer.buffer.records>=50000", "producer.buffer.memory>=33554432"]),
    (&[Failed], &["server.transactional.id.expiration.ms>=604800000"]),
    (&[Failed, Acknowledged], &[REQUEST_SIZE, "server.message.max.bytes>=10485760"]),
    (SLOW_GROUP, &["consumer.max.poll.records<=10"]),
    (SLOW_GROUP, &["consumer.max.poll.interval.ms>=300000"]),
    (REDELIVERY, &["group.share.record.lock.duration.ms>=60000"]),
    (REDELIVERY, &["consumer.renews=true"]),
    (REDELIVERY, &["consumer.share.acquire.mode=record_limit", "consumer.max.poll.records<=10"]),
    (&[Redelivered, Reprocessed, Unread, ReadOutage, GivenUp, DeadLettered], &["consumer.on_poison=reject"]),
    (&[GivenUp, DeadLettered, Skipped], &["group.share.delivery.count.limit>=10"]),
    (&[Skipped], &["group.share.auto.offset.reset=earliest"]),
    (&[Skipped, Unread, Offline, ReadOutage], &["server.share.coordinator.state.topic.replication.factor>=3"]),
    (&[Reprocessed], &["consumer.auto.commit.interval.ms<=1000"]),
    (&[WriteLatency, EndToEndLatency], &["producer.linger.ms<=5"]),
    (&[EndToEndLatency], &["consumer.fetch.min.bytes<=1"]),
];

/// The timeouts to lower. One is tried only for an outage that is longer than its new value, and that it has decided or
/// whose reasons are unknown.
const TIMEOUTS: &[Candidate] = &[
    // With only the producer's, the records would wait for the consumer instead.
    (OUTAGES, &["producer.request.timeout.ms<=5000", "consumer.request.timeout.ms<=5000"]),
    (OUTAGES, &["server.broker.session.timeout.ms<=6000"]),
    (OUTAGES, &["server.zookeeper.session.timeout.ms<=6000"]),
    (&[WriteOutage], &["server.replica.lag.time.max.ms<=10000"]),
    (
        &[ReadOutage, RebalanceTime, Unowned],
        &["consumer.session.timeout.ms<=10000", "consumer.heartbeat.interval.ms<=3000"],
    ),
    (&[ReadOutage], &["group.share.record.lock.duration.ms<=15000"]),
    (&[ReadOutage], &["producer.transaction.timeout.ms<=10000"]),
    (&[ReadOutage], &["consumer.metadata.max.age.ms<=10000"]),
];

/// The timeouts for a library that stays with a silent leader until its metadata expires.
const METADATA_TIMEOUTS: &[Candidate] = &[(
    OUTAGES,
    &[
        "producer.metadata.max.age.ms<=10000",
        "consumer.metadata.max.age.ms<=10000",
        "consumer.request.timeout.ms<=10000",
    ],
)];

/// The timeouts for a library whose producer waits for their sum.
const SUMMED_TIMEOUTS: &[Candidate] = &[(
    OUTAGES,
    &[
        "producer.request.timeout.ms<=5000",
        "producer.replication.timeout.ms<=5000",
        "consumer.request.timeout.ms<=5000",
    ],
)];

/// Any change shifts the timing of a run, so two values count as equal unless the larger exceeds the smaller by more
/// than this part of it.
const NOISE_DIVISOR: u64 = 5;
/// Two outages also count as equal if they differ by less than this, in milliseconds.
const OUTAGE_NOISE_MS: u64 = 1_000;

/// An outcome that is to be improved, and the values with which it would be acceptable.
pub type Goal = (OutcomeName, Bounds);

/// For each outcome whose chain of reasons is known, the keys of the settings in that chain, such as
/// `session.timeout.ms`. The deciding one is first.
pub type DecidingSettings = SortedMap<OutcomeName, Vec<String>>;

/// Returns whether every producer states the size of its records, and its own limit has room for one.
fn producers_accept_their_records(scenario: &Scenario) -> bool {
    /// More than a batch adds to the value of its only record.
    const OVERHEAD_BYTES: u64 = 200;

    let mut producers = scenario.workloads.iter().filter(|workload| workload.kind().produces());
    producers.all(|workload| {
        let options = workload.options(scenario.cluster.defaults);
        let limit: u64 = options.text("max.request.size").parse().unwrap_or(0);
        workload.record_bytes().is_some_and(|bytes| u64::from(bytes) + OVERHEAD_BYTES <= limit)
    })
}

/// Returns the position of the first key in a chain of reasons that one of these requirements concerns.
fn position_in(chain: &[String], requirements: &[&str]) -> Option<usize> {
    let concerns = |requirement: &str, key: &str| {
        let name = requirement.split(['<', '>', '=']).next().unwrap_or_default();
        let plain = name.split_once('.').map_or(name, |(_, plain)| plain);
        // A run imitates a broker's session in ZooKeeper with that of KRaft.
        let is_imitated = plain == ZOOKEEPER_SESSION && key == broker_keys::BROKER_SESSION_TIMEOUT_MS.name();
        key == name || key == plain || is_imitated
    };
    chain.iter().position(|key| requirements.iter().any(|requirement| concerns(requirement, key)))
}

/// Returns the change that meets the requirements of a candidate.
fn change_for(scenario: &Scenario, requirements: &[&str], is_timeout: bool) -> ConfigChange {
    let mut needed = requirements.to_vec();
    needed.retain(|setting| *setting != REQUEST_SIZE || !producers_accept_their_records(scenario));

    // A library may refuse one of the timeouts, and the others can still help.
    let is_possible = |settings: &[&str]| ConfigChange::meeting(scenario, settings).applied_to(scenario).is_some();
    if is_timeout && !is_possible(&needed) {
        needed.retain(|setting| is_possible(&[*setting]));
    }
    ConfigChange::meeting(scenario, &needed)
}

/// Returns the candidates for the clients of a scenario, each with whether it only lowers a timeout.
fn candidates_for(scenario: &Scenario, has_rebalanced: bool, deciding: &DecidingSettings) -> Vec<(Candidate, bool)> {
    let mut cures = CANDIDATES.to_vec();
    let mut timeouts = TIMEOUTS.to_vec();
    for (behaviour, table) in
        [(Behaviour::StaysAfterTimeout, METADATA_TIMEOUTS), (Behaviour::AddsReplicationTimeout, SUMMED_TIMEOUTS)]
    {
        if scenario.workloads.iter().any(|workload| workload.library().profile().behaviours.contains(&behaviour)) {
            timeouts.extend_from_slice(table);
        }
    }
    cures.extend(groups::even_assignors(scenario));
    if has_rebalanced {
        if !groups::polls_take_too_long(deciding) {
            cures.extend(groups::cures(scenario));
        }
        cures.extend(groups::poll_limits(scenario));
        timeouts.extend(groups::timeouts(scenario));
    }

    let cures = cures.into_iter().map(|cure| (cure, false));
    cures.chain(timeouts.into_iter().map(|timeout| (timeout, true))).collect()
}

/// Returns the changes that may help a run with these outcomes to reach a goal. Those of the `deciding` settings are
/// first, in their order.
pub fn candidates(
    scenario: &Scenario,
    goals: &[Goal],
    before: &Outcomes,
    deciding: &DecidingSettings,
) -> Vec<ConfigChange> {
    let mut found: Vec<(usize, ConfigChange)> = Vec::new();
    for ((outcomes, settings), is_timeout) in candidates_for(scenario, before.rebalances > Some(0), deciding) {
        let numbers = settings.iter().filter_map(|setting| setting.split_once('=')?.1.parse().ok());
        let timeout = numbers.max().filter(|_| is_timeout);
        let position = |name: &OutcomeName| position_in(deciding.get(name)?, settings);
        // A timeout that has not expired has not delayed anything.
        let is_ruled_out = |name: &OutcomeName| is_timeout && deciding.contains_key(name) && position(name).is_none();
        let may_help = |name: &OutcomeName| outcomes.contains(name) && before.get(*name) > timeout;
        let helped = goals.iter().map(|(name, _)| name).filter(|name| may_help(name) && !is_ruled_out(name));
        let Some(rank) = helped.map(|name| position(name).unwrap_or(usize::MAX)).min() else { continue };

        let change = change_for(scenario, settings, is_timeout);
        if found.iter().all(|(_, other)| *other != change) && change.applied_to(scenario).is_some() {
            found.push((rank, change));
        }
    }
    found.sort_by_key(|(rank, _)| *rank);
    found.into_iter().map(|(_, change)| change).collect()
}

/// The values of an outcome without and with a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct OutcomeShift {
    /// The outcome.
    pub outcome: OutcomeName,
    /// Its value without the change, in records or milliseconds.
    pub before: u64,
    /// Its value with the change.
    pub after: u64,
}

impl OutcomeShift {
    /// Returns the difference between the values.
    pub fn size(&self) -> u64 {
        self.before.abs_diff(self.after)
    }

    fn is_notable(&self) -> bool {
        let smaller = self.before.min(self.after);
        match self.outcome {
            // A run that recovers sooner also ends sooner, with fewer records.
            Acknowledged => self.size() > smaller,
            WriteOutage | ReadOutage | RebalanceTime | Unowned if self.size() < OUTAGE_NOISE_MS => false,
            name => self.size() > smaller / NOISE_DIVISOR && name.format(self.before) != name.format(self.after),
        }
    }

    fn is_worse(&self) -> bool {
        (self.after > self.before) != (self.outcome == Acknowledged)
    }
}

impl fmt::Display for OutcomeShift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { outcome, before, after } = *self;
        write!(f, "{} {} -> {}", outcome.key().replace('_', " "), outcome.format(before), outcome.format(after))
    }
}

/// What a change did to a scenario, with the same seeds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Trial {
    /// The change.
    pub change: ConfigChange,
    /// The goals to which it has helped. There are none if it only moves or hides a harm.
    pub gains: Vec<OutcomeShift>,
    /// Every outcome that got worse.
    pub prices: Vec<OutcomeShift>,
    /// What the change costs or requires that these runs need not show, in whole sentences.
    pub further_prices: Vec<String>,
    /// The goals that are still not reached, and the other expectations that are now missed.
    pub missed: Vec<OutcomeName>,
    /// The outcomes with the change, or `None` if a run did not play the same faults to its end.
    pub outcomes: Option<Outcomes>,
    /// The seeds that have run with the change. If it `is_repeated`, gregor has chosen the last one.
    pub seeds: Vec<u64>,
    /// Whether it has also run with a further seed that shows the harm without it.
    pub is_repeated: bool,
    /// Whether all these runs have passed.
    pub passed: bool,
    /// Why one of them has not, in whole sentences: its failure, or its open questions.
    pub why_not_passed: Option<String>,
    /// The verdict of a run that found a bug in gregor, or whose process died.
    pub error: Option<String>,
}

impl Trial {
    /// Compares the outcomes of `scenario` without and with a change.
    pub fn judge(
        scenario: &Scenario,
        goals: &[Goal],
        before: &Outcomes,
        change: ConfigChange,
        outcomes: Option<Outcomes>,
    ) -> Self {
        let after = outcomes.unwrap_or_default();
        let shift = |outcome| Some(OutcomeShift { outcome, before: before.get(outcome)?, after: after.get(outcome)? });
        let shifts = OutcomeName::ALL.into_iter().filter_map(shift).filter(OutcomeShift::is_notable);
        let (mut prices, mut gains): (Vec<_>, Vec<_>) = shifts.partition(OutcomeShift::is_worse);
        // These cover only the records that arrive, and those that a change saves arrive late.
        if gains.iter().any(|gain| matches!(gain.outcome, Skipped | Expired | Failed)) {
            prices.retain(|price| !matches!(price.outcome, EndToEndLatency | Lag));
        }
        // A consumer waits only for acknowledged records, so a write outage can hide a read outage.
        let arrives_sooner = gains.iter().any(|gain| gain.outcome == EndToEndLatency);
        gains.retain(|gain| {
            gain.outcome != ReadOutage || arrives_sooner || after.write_outage_ms < Some(gain.size() / 2)
        });
        let outage = |shifts: &[OutcomeShift]| -> u64 {
            shifts.iter().filter(|shift| OUTAGES.contains(&shift.outcome)).map(OutcomeShift::size).sum()
        };
        let moves_outage = outage(&gains) < outage(&prices) + outage(&prices) / NOISE_DIVISOR;
        let is_reached = |(name, bounds): &Goal| after.get(*name).is_some_and(|value| bounds.contains(value));
        gains.retain(|OutcomeShift { outcome, .. }| {
            // How many records a fault destroys depends on chance, so fewer are no evidence of a cure.
            // No change makes a poison record processable, but it may save all others.
            let is_only_poison =
                matches!(outcome, GivenUp | DeadLettered) && after.get(*outcome) == Some(scenario.poison_records());
            let counts = |goal: &Goal| goal.0 == *outcome && (is_reached(goal) || is_only_poison || !outcome.is_harm());
            goals.iter().any(counts) && !(moves_outage && OUTAGES.contains(outcome))
        });
        // A run that ends during a rebalance lacks the outcomes about owners, which hides no harm.
        let is_unmeasured =
            |name: OutcomeName| !name.is_about_owners() && before.get(name).is_some() && after.get(name).is_none();
        let hides = OutcomeName::ALL.into_iter().any(is_unmeasured) || after.acknowledged == Some(0);
        if hides || prices.iter().any(|price| price.outcome.is_harm()) {
            gains.clear();
        }
        let expected = scenario.missed_expectations(&after);
        let is_missed = |name: &OutcomeName| {
            goals.iter().any(|goal| goal.0 == *name && !is_reached(goal)) || expected.iter().any(|it| it.name == *name)
        };
        let missed = OutcomeName::ALL.into_iter().filter(is_missed).collect();
        let seeds = scenario.seeds.clone();
        let further_prices = groups::further_prices(scenario, &change);
        Self {
            change,
            gains,
            prices,
            further_prices,
            missed,
            outcomes,
            seeds,
            is_repeated: false,
            passed: false,
            why_not_passed: None,
            error: None,
        }
    }

    /// Adds the trial of the same change with another seed. Only the gains of both remain, and the prices of either.
    pub fn repeat(&mut self, other: Self) {
        self.gains.retain(|gain| other.gains.iter().any(|again| again.outcome == gain.outcome));
        let is_new = |price: &&OutcomeShift| self.prices.iter().all(|own| own.outcome != price.outcome);
        self.prices.extend(Vec::from_iter(other.prices.iter().filter(is_new).copied()));
        self.missed =
            OutcomeName::ALL.into_iter().filter(|it| self.missed.contains(it) || other.missed.contains(it)).collect();
        self.seeds.extend(other.seeds);
        self.is_repeated = true;
        self.passed = self.passed && other.passed;
        self.why_not_passed = self.why_not_passed.take().or(other.why_not_passed);
        self.error = self.error.take().or(other.error);
    }
}

/// Returns the trials that are advice, the best first: those that help, unless a part of the change helps as much.
pub fn confirmed(trials: &[Trial]) -> Vec<&Trial> {
    let is_needless = |trial: &Trial| {
        let matches = |part: &Trial, gain: &OutcomeShift| {
            let further = |own: &OutcomeShift| OutcomeShift { before: own.after, ..*gain };
            let mut same = part.gains.iter().filter(|own| own.outcome == gain.outcome).map(further);
            same.any(|further| further.is_worse() || !further.is_notable())
        };
        let mut parts = trials.iter().filter(|part| part.change.is_part_of(&trial.change));
        parts.any(|part| trial.gains.iter().all(|gain| matches(part, gain)))
    };
    let mut helpful: Vec<&Trial> = trials.iter().filter(|it| !it.gains.is_empty() && !is_needless(it)).collect();
    helpful.sort_by_key(|trial| (trial.missed.len(), rank(&trial.change, &[trial])));
    helpful
}

/// Orders changes by their trials: by the harms that they cure, then by the other gains, and then the simplest first.
pub fn rank(change: &ConfigChange, trials: &[&Trial]) -> impl Ord + use<> {
    let gains = || trials.iter().flat_map(|trial| &trial.gains);
    let cured = gains().filter(|gain| gain.outcome.is_harm()).count();
    let saved: u64 = gains().filter(|gain| gain.outcome.is_time()).map(OutcomeShift::size).sum();
    (Reverse((cured, saved)), change.0.len())
}
