//! Pure. The limits on the size of a scenario file, which are checked before anything that takes longer.
//!
//! `limit_factor` multiplies each of them. The limits on what the clients write are among the checks of a workload.

use crate::{InvalidValue, Scenario, TimelineStep};
use serde::Deserialize;
use std::num::NonZeroU16;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

const FILE_BYTES_MAX: u64 = 10_000_000;
/// Each repetition of a step counts.
const STEPS_MAX: u64 = 10_000;
const ASSERTIONS_MAX: u64 = 1_000;
const CLIENTS_MAX: u64 = 2_000;
/// Of all partitions together. So many need about 3 GB of memory.
const REPLICAS_MAX: u64 = 100_000;

/// The lines in which the `limit_factor` of a file that is too long to parse is looked for.
const TOP_LINES: usize = 1_000;

/// Checks the length of a file's text, without parsing more of it than the line with its `limit_factor`.
pub(crate) fn check_text(text: &str) -> Result<(), InvalidValue> {
    let amount = text.len() as u64;
    if amount <= FILE_BYTES_MAX {
        return Ok(());
    }
    let line = text.lines().take(TOP_LINES).find(|line| line.trim_start().starts_with("limit_factor"));
    let factor = line.and_then(|line| DeTable::parse(line).ok()).map_or(1, |table| factor_in(table.get_ref()));
    Size { key: "", subject: "the file has", unit: "bytes", amount, usual_max: FILE_BYTES_MAX }
        .check(factor, "shorten it")
}

/// Checks the number of steps in the `root` table of a file, before any of them is read.
pub(crate) fn check_timeline(root: &DeTable<'_>) -> Result<(), InvalidValue> {
    let steps = root.get("timeline").and_then(|timeline| timeline.get_ref().as_array());
    let amount = steps.map_or(0, |steps| steps.len() as u64);
    let size = Size { key: "timeline", subject: "the timeline has", unit: "steps", amount, usual_max: STEPS_MAX };
    size.check(factor_in(root), "remove some")
}

fn factor_in(root: &DeTable<'_>) -> u16 {
    let read = |value: &Spanned<DeValue<'_>>| NonZeroU16::deserialize(ValueDeserializer::from(value.clone())).ok();
    root.get("limit_factor").and_then(read).map_or(1, NonZeroU16::get)
}

/// How much of something a scenario has.
struct Size {
    /// The key at which an error is reported.
    key: &'static str,
    subject: &'static str,
    unit: &'static str,
    amount: u64,
    /// The limit without a `limit_factor`.
    usual_max: u64,
}

impl Size {
    fn check(&self, factor: u16, advice: &str) -> Result<(), InvalidValue> {
        let Self { key, subject, unit, amount, usual_max } = *self;
        let limit = usual_max * u64::from(factor);
        if amount <= limit {
            return Ok(());
        }
        let mut message = format!("{subject} {amount} {unit}, but a run has room for {limit}: {advice}");
        if let Ok(needed) = u16::try_from(amount.div_ceil(usual_max)) {
            message += &format!(", or write limit_factor = {needed} at the top");
        }
        Err(InvalidValue::at(&[key], message))
    }
}

impl Scenario {
    /// Checks the numbers of steps, assertions, clients and replicas. No value needs to be valid yet.
    pub(crate) fn check_size(&self) -> Result<(), InvalidValue> {
        let check = |key, subject, unit, amount, usual_max, advice| {
            Size { key, subject, unit, amount, usual_max }.check(self.limit_factor(), advice)
        };

        let repeated = self.timeline.iter().map(|step| self.repetitions(step)).fold(0, u64::saturating_add);
        let advice = "raise 'every', lower 'duration'";
        check("timeline", "with its repetitions, the timeline has", "steps", repeated, STEPS_MAX, advice)?;

        let assertions = self.assertions.len() as u64;
        check("assert", "the scenario has", "assertions", assertions, ASSERTIONS_MAX, "remove some")?;

        // A workload or a topic whose own number is out of range gets the more exact message of its check.
        let clients = self.workloads.iter().map(|workload| workload.clients_within_range() as u64).sum();
        check("workload", "the workloads have", "clients", clients, CLIENTS_MAX, "lower 'clients'")?;
        let replicas = self.topics.iter().map(|topic| self.replicas_within_range(topic)).sum();
        check("topic", "the topics have", "replicas", replicas, REPLICAS_MAX, "lower 'partitions' or 'replicas'")
    }

    /// Checks that a run's own copy of the scenario, which has the contents of the files that it names, will load.
    pub(crate) fn check_size_of_copy(&self) -> Result<(), InvalidValue> {
        let subject = "with the files that it names, the scenario has";
        let amount = self.to_toml().len() as u64;
        let size = Size { key: "", subject, unit: "bytes", amount, usual_max: FILE_BYTES_MAX };
        size.check(self.limit_factor(), "shorten them")
    }

    /// Returns how often a step happens at most. The timeline of a service ends with its input, and the search chooses
    /// the intervals of a generated one, so their steps count once.
    fn repetitions(&self, step: &TimelineStep) -> u64 {
        let is_counted = !step.is_deployment() && self.generated.is_none();
        let Some(every) = step.every.filter(|every| is_counted && !every.0.is_zero() && self.service().is_none())
        else {
            return 1;
        };
        let rest = self.duration.0.saturating_sub(step.at.unwrap_or_default().0);
        u64::try_from(rest.as_nanos().div_ceil(every.0.as_nanos())).unwrap_or(u64::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FileContext;

    const HEAD: &str = "title = 't'\nduration = '1h'\n";
    const TOPIC: &str = "topic = [{ name = 'a' }]\n";

    fn error(text: &str) -> String {
        Scenario::parse(text).unwrap_err().message
    }

    #[test]
    fn oversized_scenario_is_refused_with_its_number_and_the_factor_that_admits_it() {
        let many = |key: &str, element: &str, count| format!("{TOPIC}{key} = [{}]", vec![element; count].join(","));
        let topics = (0..4).map(|number| format!("[[topic]]\nname = 't{number}'\npartitions = 10000\n"));
        for (rest, expected, factor) in [
            (many("timeline", "{ at = '1s', restart = 1 }", 10_001), "the timeline has 10001 steps", 2),
            (many("timeline", "{ at = '0s', every = '100ms', restart = 1 }", 1), "the timeline has 36000 steps", 4),
            (many("assert", "{ always = 'isr(a-0) >= 1' }", 1_001), "has 1001 assertions", 2),
            (many("workload", "{ kind = 'consume', topic = 'a', clients = 200 }", 11), "have 2200 clients", 2),
            (topics.collect(), "the topics have 120000 replicas, but a run has room for 100000", 2),
        ] {
            let message = error(&format!("{HEAD}{rest}"));
            let advice = format!("limit_factor = {factor}");
            assert!(message.contains(expected) && message.contains(&advice), "{message}");
            assert_eq!(Scenario::parse(&format!("{advice}\n{HEAD}{rest}")).map(drop), Ok(()));
        }
    }

    #[test]
    fn long_file_is_refused_before_it_is_parsed_unless_its_factor_admits_it() {
        let junk = "not TOML\n".repeat(2_500_000);
        assert_eq!(
            error(&junk),
            "the file has 22500000 bytes, but a run has room for 10000000: shorten it, or write limit_factor = 3 at the top"
        );
        assert!(check_text(&format!("limit_factor = 2\n{junk}")).is_err());
        assert_eq!(check_text(&format!("{HEAD} limit_factor=3 # Enough\r\n{junk}")), Ok(()));
    }

    #[test]
    fn matrix_cannot_exceed_a_limit() {
        let topics: String = (0..4).map(|number| format!("[[topic]]\nname = 't{number}'\n")).collect();
        let text = format!("{HEAD}matrix = {{ 'topic.partitions' = [1, 10000] }}\n{topics}");
        let message = crate::load(&text, &FileContext::default()).unwrap_err().message;
        assert!(message.contains("120000 replicas") && message.ends_with("(with topic.partitions=10000)"), "{message}");
    }

    #[test]
    fn factor_is_not_advised_when_no_factor_is_enough() {
        let text = format!("title = 't'\nduration = '24h'\n{TOPIC}timeline = [{}]", {
            "{ at = '0s', every = '1ms', restart = 1 },".repeat(10)
        });
        assert!(error(&text).ends_with("room for 10000: raise 'every', lower 'duration'"), "{}", error(&text));
    }
}
