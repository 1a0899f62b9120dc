//! Pure. Conditions on the cluster state that a timeline step can wait for: `high_watermark(orders-0) >= 400`,
//! `leader_epoch(orders-0) >= 3`, `isr(orders-0) <= 2`, `transaction_records(PrepareCommit) changes`.

use crate::ledger::Ledger;
use protocol::{
    ids::{PartitionIndex, TopicPartition},
    transaction::TRANSACTION_STATE_TOPIC,
};
use transactions::metadata::TransactionState;

/// The partition property that a condition tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    HighWatermark,
    LeaderEpoch,
    Isr,
    PartitionEpoch,
    /// The number of records with this state that have been appended to any partition of `__transaction_state`.
    TransactionRecords(TransactionState),
    /// The number of such records, in any state, that replace an exhausted producer id.
    NextProducerIds,
}

/// The test that a condition applies to the property's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    AtLeast(i64),
    AtMost(i64),
    /// The value differs from the one at the first evaluation.
    Changes,
}

impl Measure {
    /// Returns the current value for a partition, or `None` if the partition does not exist.
    fn of(self, ledger: &Ledger, topic: &str, partition: PartitionIndex) -> Option<i64> {
        let topic = ledger.image.topic_by_name(topic)?;
        let state = topic.partition(partition)?;
        let tp = TopicPartition { topic_id: topic.id, partition };
        Some(match self {
            Self::HighWatermark => ledger.committed.get(&tp).map_or(0, |committed| committed.true_high_watermark.0),
            Self::LeaderEpoch => i64::from(state.leader_epoch.0),
            Self::Isr => state.isr.len() as i64,
            Self::PartitionEpoch => i64::from(state.partition_epoch.0),
            Self::TransactionRecords(state) => ledger.transactions.count(state) as i64,
            Self::NextProducerIds => ledger.transactions.next_producer_ids as i64,
        })
    }
}

/// A parsed `when` or `until` condition of a timeline step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepCondition {
    measure: Measure,
    topic: String,
    partition: PartitionIndex,
    comparison: Comparison,
    /// The value at the first evaluation.
    first: Option<i64>,
}

impl StepCondition {
    /// Parses a condition such as `isr(orders-0) <= 2` or `leader_epoch(orders-0) changes`.
    ///
    /// # Errors
    /// Returns a message with examples of the syntax if `text` is malformed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "'{text}' is not a condition: write it as high_watermark(orders-0) >= 400 or leader_epoch(orders-0) changes"
            )
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let bound = |bound: &str| bound.parse().map_err(|_| invalid());
        let (what, comparison) = match *words {
            [what, "changes"] => (what, Comparison::Changes),
            [what, ">=", least] => (what, Comparison::AtLeast(bound(least)?)),
            [what, "<=", most] => (what, Comparison::AtMost(bound(most)?)),
            _ => return Err(invalid()),
        };
        let (measure, place) = what.strip_suffix(')').and_then(|what| what.split_once('(')).ok_or_else(invalid)?;
        if measure == "transaction_records" {
            let measure = match TransactionState::ALL.into_iter().find(|state| state.name() == place) {
                Some(state) => Measure::TransactionRecords(state),
                None if place == "NextProducerId" => Measure::NextProducerIds,
                None => return Err(invalid()),
            };
            let topic = TRANSACTION_STATE_TOPIC.into();
            return Ok(Self { measure, topic, partition: PartitionIndex(0), comparison, first: None });
        }
        let (topic, partition) = place.rsplit_once('-').ok_or_else(invalid)?;
        Ok(Self {
            measure: match measure {
                "high_watermark" => Measure::HighWatermark,
                "leader_epoch" => Measure::LeaderEpoch,
                "isr" => Measure::Isr,
                "partition_epoch" => Measure::PartitionEpoch,
                _ => return Err(invalid()),
            },
            topic: topic.into(),
            partition: PartitionIndex(partition.parse().map_err(|_| invalid())?),
            comparison,
            first: None,
        })
    }

    /// Returns the topic name and partition index that the condition refers to.
    pub fn partition(&self) -> (&str, PartitionIndex) {
        (&self.topic, self.partition)
    }

    /// Returns whether the condition tests the high watermark.
    pub fn wants_high_watermark(&self) -> bool {
        self.measure == Measure::HighWatermark
    }

    /// Returns whether this is a `changes` condition, for which the exact time of the change matters.
    pub fn waits_for_change(&self) -> bool {
        self.comparison == Comparison::Changes
    }

    /// Evaluates the condition against the given high watermark, leader epoch and ISR size. A single sample cannot show
    /// a change, so a `changes` condition is treated as met.
    pub fn holds_for(&self, high_watermark: i64, leader_epoch: i32, in_sync: usize) -> bool {
        self.is_met_by(match self.measure {
            Measure::HighWatermark => high_watermark,
            Measure::LeaderEpoch => i64::from(leader_epoch),
            Measure::Isr => in_sync as i64,
            Measure::PartitionEpoch | Measure::TransactionRecords(_) | Measure::NextProducerIds => 0,
        })
    }

    fn is_met_by(&self, value: i64) -> bool {
        match self.comparison {
            Comparison::AtLeast(least) => value >= least,
            Comparison::AtMost(most) => value <= most,
            Comparison::Changes => self.first != Some(value),
        }
    }

    /// Evaluates the condition against the ledger's current state.
    pub fn holds(&mut self, ledger: &Ledger) -> bool {
        let Some(value) = self.measure.of(ledger, &self.topic, self.partition) else { return false };
        self.first.get_or_insert(value);
        self.is_met_by(value)
    }
}

/// Returns `when` conditions for the partition's current leader epoch and high watermark, in that order. Both values
/// only grow, so a step that starts now could wait for one of these conditions instead.
pub fn current_conditions(ledger: &Ledger, topic: &str, partition: PartitionIndex) -> Vec<String> {
    let growing = [("leader_epoch", Measure::LeaderEpoch), ("high_watermark", Measure::HighWatermark)];
    let measured =
        growing.into_iter().filter_map(|(name, measure)| Some((name, measure.of(ledger, topic, partition)?)));
    measured
        .filter(|(_, value)| *value > 0)
        .map(|(name, value)| format!("{name}({topic}-{partition}) >= {value}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_valid_and_rejects_malformed_conditions() {
        let condition = StepCondition::parse("high_watermark(my-topic-3) >= 400").expect("the condition is valid");
        assert_eq!((condition.topic.as_str(), condition.partition), ("my-topic", PartitionIndex(3)));
        assert!(
            StepCondition::parse("partition_epoch(orders-0) changes")
                .is_ok_and(|condition| condition.waits_for_change())
        );
        assert!(StepCondition::parse("transaction_records(PrepareCommit) changes").is_ok());
        assert!(StepCondition::parse("transaction_records(NextProducerId) changes").is_ok());
        assert!(StepCondition::parse("transaction_records(Dead) changes").is_err());
        for invalid in ["", "high_watermark >= 4", "lag(orders-0) >= 4", "isr(orders) <= 2", "isr(orders-0) = 2"] {
            assert!(StepCondition::parse(invalid).is_err(), "{invalid}");
        }
    }
}
