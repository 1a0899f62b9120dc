//! Pure. The behaviours in which gregor differs from Apache Kafka, and what `defaults = "kafka"` does about each. The
//! table is the source of open questions and notes beside a result, and of
//! `docs/differences.md`.

mod table;

use crate::questions::{Caveat, RunFacts, RunQuestions, could_miss, limited_values, was_spared};
use Treatment::{Doubtful, Harsher, Keeps, Kinder, Sets, Varies};
use client::producer::Acks;
use history::outcomes::OutcomeName::{self, Lost};
use scenario::{
    Defaults, KAFKA_PROPERTIES, KafkaVersion, MissedExpectation, Scenario, Workload,
    fault::FaultKind,
    open_question::{OpenQuestion, Situation, list_outcomes, server_keys},
};
use table::ALL;

/// A behaviour in which gregor differs from Kafka.
struct Difference {
    /// The situation, as a noun phrase.
    subject: &'static str,
    /// What gregor does, as a predicate.
    gregor: &'static str,
    /// What Kafka does, as a predicate.
    kafka: &'static str,
    treatment: Treatment,
}

/// What [`Defaults::Kafka`] does about a difference.
enum Treatment {
    /// It sets these server properties to the values of [`KAFKA_PROPERTIES`], with which gregor behaves as Kafka does.
    Sets(&'static [&'static str]),
    /// Nothing: with the default of this server property, a run is as on Kafka.
    Keeps(&'static str),
    /// gregor's behaviour remains, and is the better one. A run that meets all conditions has an open question.
    Kinder {
        id: &'static str,
        when: &'static [Condition],
        /// What can be worse on Kafka.
        outcomes: &'static [OutcomeName],
        /// The most by which a time can be longer there, if that is known.
        bound_ms: Option<u64>,
        remedy: &'static str,
    },
    /// gregor's behaviour remains, and is the worse one. A run that meets all conditions has a note.
    Harsher(&'static [Condition]),
    /// gregor's behaviour remains, and can miss a limit that Kafka meets. A run that meets all conditions, and misses only
    /// limits on these outcomes, does not fail but has an open question.
    Doubtful { id: &'static str, when: &'static [Condition], outcomes: &'static [OutcomeName] },
    /// Whether Kafka does worse depends on load or chance, which no scenario describes. A run that meets all conditions
    /// has a note if it limits one of the outcomes.
    Varies { when: &'static [Condition], outcomes: &'static [OutcomeName] },
}

/// What a run must have for a difference to concern it.
enum Condition {
    /// One of these faults has begun.
    Fault(&'static [FaultKind]),
    /// A server or a topic sets one of these properties.
    Property(&'static [&'static str]),
    /// A topic has this config, its own or inherited, with fewer milliseconds than the run lasts.
    Elapses(&'static str),
    /// This outcome is above 0.
    Outcome(OutcomeName),
    /// Nothing is lost, in the whole run or under a limit that covers a producer without `acks=all`. The difference
    /// concerns only the topics of such producers. With `after_crash`, a leader of that topic must have crashed too.
    NoLossWithWeakAcks {
        after_crash: bool,
    },
    /// The scenario describes an older version than this.
    Before(KafkaVersion),
    In(Situation),
    /// A topic has tiered storage.
    Tiered,
    /// A clock jumps so far forward that records of the run would be older than a topic's retention.
    JumpPassesRetention,
}

impl Condition {
    fn holds(&self, scenario: &Scenario, run: &RunFacts) -> bool {
        match self {
            Self::Fault(kinds) => kinds.iter().any(|kind| run.faults.contains(kind)),
            Self::Property(names) => {
                let mut stated = scenario.server_property_names();
                stated.extend(scenario.topics.iter().flat_map(|topic| topic.configs().into_keys()));
                names.iter().any(|name| stated.contains(*name))
            }
            Self::Tiered => scenario.has_tiered_topic(),
            Self::Elapses(config) => {
                let values = scenario.values_of(&format!("topic.{config}"));
                let mut times_ms = values.iter().filter_map(|value| value.trim().parse::<u128>().ok());
                times_ms.any(|time_ms| time_ms < scenario.duration.0.as_millis())
            }
            Self::JumpPassesRetention => {
                let jumps = scenario.timeline.iter().filter(|step| step.fault == Some(FaultKind::ClockJump));
                let jumps_ms = jumps.filter_map(|step| u128::try_from(step.amount()?).ok());
                let oldest_ms = jumps_ms.max().map(|jump_ms| jump_ms + scenario.duration.0.as_millis());
                let values = scenario.values_of("topic.retention.ms");
                values.iter().filter_map(|value| value.trim().parse().ok()).any(|limit_ms| Some(limit_ms) < oldest_ms)
            }
            Self::Outcome(name) => run.outcomes.get(*name) > Some(0),
            Self::NoLossWithWeakAcks { after_crash } => {
                exposed_producers(scenario, run, *after_crash).any(|load| was_spared(scenario, Lost, load, run))
            }
            Self::Before(version) => scenario.cluster.kafka_version() < *version,
            Self::In(situation) => run.has_reached(*situation, scenario),
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Fault(kinds) => {
                format!("the run has `{}`", Vec::from_iter(kinds.iter().map(|kind| kind.name())).join("` or `"))
            }
            Self::Property(names) => format!("`{}` is set", names.join("` or `")),
            Self::Elapses(config) => format!("`{config}` is shorter than the run"),
            Self::Outcome(name) => format!("`{}` is above 0", name.key()),
            Self::NoLossWithWeakAcks { .. } => "`lost` is 0".into(),
            Self::Before(version) => format!("`kafka` is below {version}"),
            Self::In(situation) => situation.describe().into(),
            Self::JumpPassesRetention => "a `clock-jump` passes `retention.ms`".into(),
            Self::Tiered => "a topic has `remote.storage.enable`".into(),
        }
    }
}

impl Difference {
    fn explain(&self) -> String {
        let Self { subject, gregor, kafka, .. } = self;
        format!("Kafka's handling of {subject} is not modelled (gregor {gregor}; Kafka {kafka})")
    }
}

/// Returns whether an open question is that of a row of the table.
pub(crate) fn has_raised(question: &OpenQuestion) -> bool {
    ALL.iter().any(|row| matches!(row.treatment, Kinder { id, .. } if id == question.id))
}

/// Returns whether an open question takes the place of limits that a run has missed.
pub fn replaces_missed_limits(question: &OpenQuestion) -> bool {
    ALL.iter().any(|row| matches!(row.treatment, Doubtful { id, .. } if id == question.id))
}

fn meets(scenario: &Scenario, conditions: &[Condition], run: &RunFacts) -> bool {
    let imitates_kafka = scenario.cluster.defaults == Defaults::Kafka && !run.is_on_kafka;
    imitates_kafka && conditions.iter().all(|condition| condition.holds(scenario, run))
}

/// Returns the workloads that produce without `acks=all`; with `after_crash`, to a topic in which a leader may have
/// crashed.
fn exposed_producers<'a>(
    scenario: &'a Scenario,
    run: &'a RunFacts,
    after_crash: bool,
) -> impl Iterator<Item = &'a Workload> {
    let is_exposed = move |load: &Workload| !after_crash || !run.topics_without_leader_crash.contains(load.topic());
    let producers = scenario.workloads.iter().filter(move |load| load.kind().produces() && is_exposed(load));
    producers.filter(|load| load.options(scenario.cluster.defaults).producer().acks != Acks::All)
}

/// Adds an open question for each behaviour in which gregor has been kinder to this run than Kafka would be.
pub(crate) fn add_differences(scenario: &Scenario, run: &RunFacts, questions: &mut RunQuestions) {
    for row in ALL {
        let Kinder { id, when, outcomes, bound_ms, remedy } = row.treatment else { continue };
        if !meets(scenario, when, run) {
            continue;
        }
        let question = OpenQuestion::new(id, row.explain(), remedy).about(outcomes);
        let weak_acks = when.iter().find(|condition| matches!(condition, Condition::NoLossWithWeakAcks { .. }));
        let could_miss = if let Some(Condition::NoLossWithWeakAcks { after_crash }) = weak_acks {
            let mut topics = exposed_producers(scenario, run, *after_crash).flat_map(Workload::topics);
            topics.any(|topic| !limited_values(scenario, Lost, topic, None, run).is_empty())
        } else {
            could_miss(scenario, outcomes, bound_ms, &run.outcomes)
        };
        questions.add(question, could_miss, &scenario.accept);
    }
}

/// Adds an open question if Kafka might meet all the limits that a run has `missed`, and returns whether it has.
pub fn doubt_missed_limits(
    scenario: &Scenario,
    run: &RunFacts,
    missed: &[MissedExpectation],
    questions: &mut RunQuestions,
) -> bool {
    for row in ALL {
        let Doubtful { id, when, outcomes } = row.treatment else { continue };
        let is_doubtful = |miss: &MissedExpectation| {
            let Some((actual, max)) = miss.actual.zip(miss.expected.max) else { return false };
            // Another fault may have delayed the readers, so the ISR must account for the excess.
            let is_explained = if miss.name.is_time() {
                actual.saturating_sub(run.below_min_isr_ms) <= max
            } else {
                run.outcomes.get(OutcomeName::ReadOutage) <= Some(2 * run.below_min_isr_ms)
            };
            outcomes.contains(&miss.name) && actual > max && is_explained
        };
        if missed.is_empty() || !missed.iter().all(is_doubtful) || !meets(scenario, when, run) {
            continue;
        }
        let misses = Vec::from_iter(missed.iter().map(ToString::to_string)).join("; ");
        let cause = format!("{misses}, but {}", row.explain());
        questions.add(
            OpenQuestion::new(id, cause, "measure it on a real cluster").about(outcomes),
            true,
            &scenario.accept,
        );
        return true;
    }
    false
}

/// Returns a caveat for each difference that concerns a run, but raises no question.
pub(crate) fn difference_notes(scenario: &Scenario, run: &RunFacts) -> Vec<Caveat> {
    let concerns = |row: &&Difference| match row.treatment {
        Harsher(when) => meets(scenario, when, run),
        Varies { when, outcomes } => meets(scenario, when, run) && could_miss(scenario, outcomes, None, &run.outcomes),
        Sets(_) | Keeps(_) | Kinder { .. } | Doubtful { .. } => false,
    };
    let caveat = |row: &Difference| Caveat { sentence: format!("Note: {}.", row.explain()), is_about_model: true };
    ALL.iter().filter(concerns).map(caveat).collect()
}

impl Treatment {
    fn describe(&self) -> String {
        let only_if = |when: &[Condition]| match when {
            [] => String::new(),
            _ => format!(", if {}", Vec::from_iter(when.iter().map(Condition::describe)).join(", and ")),
        };
        match self {
            Sets(keys) => {
                let properties = KAFKA_PROPERTIES.iter().filter(|(key, _)| keys.contains(key));
                format!("Sets {}.", Vec::from_iter(properties.map(|(key, to)| format!("`{key}={to}`"))).join(", "))
            }
            Keeps(key) => format!("Keeps the default of `{key}`, with which a run does not differ."),
            Kinder { id, when, outcomes, .. } => {
                format!("**The open question `{id}`** about {}{}.", list_outcomes(outcomes), only_if(when))
            }
            Doubtful { id, when, outcomes } => format!(
                "**The open question `{id}`** in place of a failure that misses only limits on {}{}.",
                list_outcomes(outcomes),
                only_if(when)
            ),
            Harsher(when) => format!("A note{}.", only_if(when)),
            Varies { when, outcomes } => {
                format!("A note beside a limit on {}{}.", list_outcomes(outcomes), only_if(when))
            }
        }
    }
}

/// Returns the table of the differences, in Markdown.
pub fn situations_table() -> String {
    let row = |Difference { subject, gregor, kafka, treatment }: &Difference| {
        let treatment = treatment.describe();
        format!("| {}{} | {gregor} | {kafka} | {treatment} |\n", subject[..1].to_uppercase(), &subject[1..])
    };
    let rows: String = ALL.iter().map(row).collect();
    format!("| Situation | gregor | Kafka | `defaults = \"kafka\"` |\n|---|---|---|---|\n{rows}")
}

/// Returns the table of the properties that a run does not model, in Markdown.
pub fn properties_table() -> String {
    format!("| Property | An open question if | About |\n|---|---|---|\n{}", server_keys::rows())
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::config::keys::{self, ConfigScope};

    #[test]
    fn table_has_every_key_of_gregor_and_every_default_that_differs() {
        let of_rows = ALL.iter().flat_map(|row| if let Sets(keys) = row.treatment { keys } else { &[] });
        assert!(of_rows.eq(KAFKA_PROPERTIES.iter().map(|(key, _)| key)));
        for key in keys::all(ConfigScope::Broker) {
            let is_kept = ALL.iter().any(|row| matches!(row.treatment, Keeps(name) if name == key.name));
            let value = KAFKA_PROPERTIES.iter().find(|(name, _)| *name == key.name).map(|(_, value)| *value);
            assert!(!key.name.starts_with("gregor.") || is_kept || value.is_some(), "add {} to the table", key.name);
            assert!(key.kafka_default().is_none() || key.kafka_default() == value, "{} is {value:?}", key.name);
        }
    }

    #[test]
    fn conditions_name_only_properties_that_exist() {
        for row in ALL {
            let (Kinder { when, .. } | Harsher(when) | Varies { when, .. }) = row.treatment else { continue };
            for condition in when {
                let Condition::Property(names) = condition else { continue };
                for name in *names {
                    assert!(
                        keys::find(ConfigScope::Broker, name).or(keys::find(ConfigScope::Topic, name)).is_some(),
                        "{name}"
                    );
                }
            }
        }
    }
}
