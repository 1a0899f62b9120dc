//! Pure. Conditions on the cluster state that a timeline step can wait for: `high_watermark(orders-0) >= 400`,
//! `leader_epoch(orders-0) >= 3`, `isr(orders-0) <= 2`, `transaction_records(PrepareCommit) changes`,
//! `requests(EndTxn) >= 3`, `requests(Produce) has 7`, `exposed(inputs) >= 1`, `reached(the ISR shrank) grows by 2`.

use crate::{CountedCalls, api_name, as_text::serde_as_text, error::unknown, selector::parse_partition};
use client::PartitionName;
use protocol::api::{self, API_TABLE, ApiKey, Plane};
use std::{fmt, str::FromStr};
use transactions::metadata::TransactionState;

/// The argument of `transaction_records` for [`Measure::NextProducerIds`].
const NEXT_PRODUCER_ID: &str = "NextProducerId";
/// The argument of `reached` for [`AwaitedPoint::New`].
const NEW_POINT: &str = "a new point";

/// The value that a condition tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Measure {
    /// The highest high watermark that a leader of the partition has set.
    HighWatermark(PartitionName),
    /// The leader epoch of a partition.
    LeaderEpoch(PartitionName),
    /// The number of in-sync replicas of a partition.
    Isr(PartitionName),
    /// The partition epoch, which grows with every change of the leader, the ISR or the replicas.
    PartitionEpoch(PartitionName),
    /// The number of records with this state that have been appended to any partition of `__transaction_state`.
    TransactionRecords(TransactionState),
    /// The number of such records, in any state, that replace an exhausted producer id.
    NextProducerIds,
    /// The number of requests of this API that clients have sent.
    Requests(ApiKey),
    /// The number of responses of this API that clients have received.
    Responses(ApiKey),
    /// The number of a service's Produce requests or Fetch responses that carry one of its input records.
    Carrying {
        /// Produce, Fetch or ShareFetch.
        api: ApiKey,
        /// The number in the record's id.
        record: u32,
    },
    /// The number of a service's requests outside Kafka, or of their responses.
    Calls(CountedCalls),
    /// The number of inputs that a service has finished in this way, although a fault keeps their output from being stored.
    Exposed(Exposure),
    /// The number of times that brokers and controllers have reached a coverage point.
    Reached(AwaitedPoint),
}

/// How a service has finished an input, so that it may not get that input again after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// It has committed the input, or has answered it with a 2xx status.
    Inputs,
    /// It has read the input from its database, has tried to send it, and has then changed or deleted a row.
    Rows,
}

/// The coverage point that a condition waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AwaitedPoint {
    /// The `sometimes!` or `reachable!` with this name.
    Named(String),
    /// Any that no node has reached earlier in the run.
    New,
}

impl Measure {
    /// Returns the condition that the value is at least this. It is the only one that a file can state about the
    /// messages that carry a record.
    pub fn at_least(self, least: i64) -> StepCondition {
        StepCondition { measure: self, comparison: Comparison::AtLeast(least) }
    }

    /// Returns the condition that the value is at most this.
    pub fn at_most(self, most: i64) -> StepCondition {
        StepCondition { measure: self, comparison: Comparison::AtMost(most) }
    }

    /// Returns the condition that the value differs from the one at the start of the wait.
    pub fn changes(self) -> StepCondition {
        StepCondition { measure: self, comparison: Comparison::Changes }
    }

    /// Returns the coverage point whose hits the value counts.
    pub fn point(&self) -> Option<&AwaitedPoint> {
        if let Self::Reached(point) = self { Some(point) } else { None }
    }

    /// Returns the partition that the value belongs to.
    pub fn partition(&self) -> Option<&PartitionName> {
        match self {
            Self::HighWatermark(tp) | Self::LeaderEpoch(tp) | Self::Isr(tp) | Self::PartitionEpoch(tp) => Some(tp),
            Self::TransactionRecords(_) | Self::NextProducerIds | Self::Requests(_) | Self::Responses(_) => None,
            Self::Carrying { .. } | Self::Calls(_) | Self::Exposed(_) | Self::Reached(_) => None,
        }
    }

    /// Returns the API whose messages the value counts.
    pub fn api(&self) -> Option<ApiKey> {
        if let Self::Requests(api) | Self::Responses(api) | Self::Carrying { api, .. } = self {
            Some(*api)
        } else {
            None
        }
    }

    /// Returns the calls that the value counts.
    pub fn calls(&self) -> Option<&CountedCalls> {
        if let Self::Calls(counted) = self { Some(counted) } else { None }
    }

    /// Returns whether the value follows from the requests and responses of clients, in Kafka or outside it.
    pub fn counts_messages(&self) -> bool {
        self.api().is_some() || matches!(self, Self::Calls(_) | Self::Exposed(_))
    }

    /// Returns the number of the input record that the counted messages must carry.
    fn record(&self) -> Option<u32> {
        if let Self::Carrying { record, .. } = self { Some(*record) } else { self.calls()?.record }
    }

    /// Writes the name and the argument, such as `isr(orders-0)`.
    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HighWatermark(tp) => write!(f, "high_watermark({tp})"),
            Self::LeaderEpoch(tp) => write!(f, "leader_epoch({tp})"),
            Self::Isr(tp) => write!(f, "isr({tp})"),
            Self::PartitionEpoch(tp) => write!(f, "partition_epoch({tp})"),
            Self::TransactionRecords(state) => write!(f, "transaction_records({})", state.name()),
            Self::NextProducerIds => write!(f, "transaction_records({NEXT_PRODUCER_ID})"),
            Self::Requests(key) => write!(f, "requests({})", api_name(*key)),
            Self::Carrying { api: key, .. } if *key == api::PRODUCE => write!(f, "requests({})", api_name(*key)),
            Self::Responses(key) | Self::Carrying { api: key, .. } => write!(f, "responses({})", api_name(*key)),
            Self::Calls(counted) if counted.counts_responses => write!(f, "responses({})", counted.api),
            Self::Calls(counted) => write!(f, "requests({})", counted.api),
            Self::Exposed(Exposure::Inputs) => f.write_str("exposed(inputs)"),
            Self::Exposed(Exposure::Rows) => f.write_str("exposed(rows)"),
            Self::Reached(AwaitedPoint::Named(name)) => write!(f, "reached({name})"),
            Self::Reached(AwaitedPoint::New) => write!(f, "reached({NEW_POINT})"),
        }
    }

    fn parse_calls(name: &str, argument: &str, record: Option<u32>) -> Option<Self> {
        let counts_responses = match name {
            "requests" => false,
            "responses" => true,
            _ => return None,
        };
        Some(Self::Calls(CountedCalls { api: argument.parse().ok()?, counts_responses, record }))
    }

    fn parse(name: &str, argument: &str) -> Result<Self, String> {
        const NAMES: [&str; 9] = [
            "high_watermark",
            "leader_epoch",
            "isr",
            "partition_epoch",
            "transaction_records",
            "requests",
            "responses",
            "exposed",
            "reached",
        ];
        if let Some(calls) = Self::parse_calls(name, argument, None) {
            return Ok(calls);
        }
        let invalid = || format!("'{argument}' is not a partition: write {name}({argument}-0)");
        let tp = || parse_partition(argument).ok_or_else(invalid);
        let apis = || API_TABLE.iter().filter(|api| api.is_on(Plane::Client));
        let api = || {
            let found = apis().find(|api| api.name == argument);
            found.map(|api| api.key).ok_or_else(|| unknown("API", argument, apis().map(|api| api.name)))
        };
        match name {
            "requests" => api().map(Self::Requests),
            "responses" => api().map(Self::Responses),
            "exposed" if argument == "inputs" => Ok(Self::Exposed(Exposure::Inputs)),
            "exposed" if argument == "rows" => Ok(Self::Exposed(Exposure::Rows)),
            "exposed" => Err(format!("'{argument}' cannot be exposed: write exposed(inputs) or exposed(rows)")),
            "reached" if argument == NEW_POINT => Ok(Self::Reached(AwaitedPoint::New)),
            "reached" => Ok(Self::Reached(AwaitedPoint::Named(argument.into()))),
            "high_watermark" => tp().map(Self::HighWatermark),
            "leader_epoch" => tp().map(Self::LeaderEpoch),
            "isr" => tp().map(Self::Isr),
            "partition_epoch" => tp().map(Self::PartitionEpoch),
            "transaction_records" if argument == NEXT_PRODUCER_ID => Ok(Self::NextProducerIds),
            "transaction_records" => {
                let state = TransactionState::ALL.into_iter().find(|state| state.name() == argument);
                let names = TransactionState::ALL.into_iter().map(|state| state.name()).chain([NEXT_PRODUCER_ID]);
                state.map(Self::TransactionRecords).ok_or_else(|| unknown("transaction state", argument, names))
            }
            _ => Err(unknown("measure", name, NAMES)),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    AtLeast(i64),
    AtMost(i64),
    /// The value differs from the one at the first evaluation.
    Changes,
    /// The value exceeds the one at the first evaluation by at least this much.
    GrowsBy(i64),
}

/// The `when` or the `until` of a timeline step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepCondition {
    /// The value that it tests.
    pub measure: Measure,
    comparison: Comparison,
}

impl FromStr for StepCondition {
    type Err = String;

    /// Parses a condition such as `isr(orders-0) <= 2` or `leader_epoch(orders-0) changes`. The error has the nearest
    /// valid word, or examples of the syntax.
    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "'{text}' is not a condition: write it as 'high_watermark(orders-0) >= 400', 'isr(orders-0) <= 2' or \
                 'leader_epoch(orders-0) changes'"
            )
        };
        let (call, rest) = text.trim().rsplit_once(')').ok_or_else(invalid)?;
        let (name, argument) = call.split_once('(').ok_or_else(invalid)?;
        let words: Vec<&str> = rest.split_whitespace().collect();
        let bound = |bound: &str| bound.parse().map_err(|_| invalid());
        let comparison = match *words {
            ["changes"] => Comparison::Changes,
            ["grows", "by", growth] => Comparison::GrowsBy(bound(growth)?),
            [">=", least] => Comparison::AtLeast(bound(least)?),
            ["<=", most] => Comparison::AtMost(bound(most)?),
            ["has", record, count, "times"] => {
                let record = record.trim_end_matches(',').parse().map_err(|_| invalid())?;
                let measure = Measure::parse_calls(name, argument, Some(record))
                    .ok_or("only calls outside Kafka are counted for one record: remove the number of times")?;
                return Ok(measure.at_least(bound(count)?));
            }
            ["has", record] => {
                let record = record.parse().map_err(|_| invalid())?;
                if let Some(measure) = Measure::parse_calls(name, argument, Some(record)) {
                    return Ok(measure.at_least(1));
                }
                let api = match (name, argument) {
                    ("requests", "Produce") => api::PRODUCE,
                    ("responses", "Fetch") => api::FETCH,
                    ("responses", "ShareFetch") => api::SHARE_FETCH,
                    _ => return Err("only requests(Produce) and responses of fetches carry records: write one".into()),
                };
                return Ok(Measure::Carrying { api, record }.at_least(1));
            }
            _ => return Err(invalid()),
        };
        Ok(Self { measure: Measure::parse(name, argument)?, comparison })
    }
}

impl fmt::Display for StepCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.measure.write(f)?;
        match (self.comparison, self.measure.record()) {
            (Comparison::AtLeast(1), Some(record)) => write!(f, " has {record}"),
            (Comparison::AtLeast(count), Some(record)) => write!(f, " has {record}, {count} times"),
            (Comparison::AtLeast(least), None) => write!(f, " >= {least}"),
            (Comparison::AtMost(most), _) => write!(f, " <= {most}"),
            (Comparison::Changes, _) => f.write_str(" changes"),
            (Comparison::GrowsBy(growth), _) => write!(f, " grows by {growth}"),
        }
    }
}

serde_as_text!(StepCondition);

impl StepCondition {
    /// Returns whether the exact time of a change matters: for `changes`, a step of a client's protocol or a coverage
    /// point.
    pub fn waits_for_change(&self) -> bool {
        self.comparison == Comparison::Changes || self.measure.counts_messages() || self.measure.point().is_some()
    }

    /// Evaluates the condition with the measure's value at the first evaluation, and its current one.
    pub(crate) fn holds(&self, first: i64, value: i64) -> bool {
        match self.comparison {
            Comparison::AtLeast(least) => value >= least,
            Comparison::AtMost(most) => value <= most,
            Comparison::Changes => first != value,
            Comparison::GrowsBy(growth) => value - first >= growth,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn condition_prints_as_it_is_written() {
        for text in [
            "high_watermark(my-topic-3) >= 400",
            "leader_epoch(orders-0) changes",
            "isr(orders-0) <= 2",
            "partition_epoch(orders-0) grows by 2",
            "transaction_records(PrepareCommit) changes",
            "transaction_records(NextProducerId) changes",
            "requests(SyncGroup) >= 1",
            "responses(JoinGroup) changes",
            "requests(Produce) has 7",
            "responses(Fetch) has 7",
            "responses(ShareFetch) has 7",
            "requests(Webhook) >= 1",
            "responses(Http) has 7",
            "exposed(inputs) >= 1",
            "exposed(rows) >= 1",
            "requests(Database2 INSERT orders) has 3, 2 times",
            "reached(the ISR shrank) changes",
            "reached(a new point) changes",
        ] {
            assert_eq!(text.parse::<StepCondition>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn parse_accepts_valid_and_rejects_malformed_conditions() {
        let measure = Measure::HighWatermark(parse_partition("my-topic-3").unwrap());
        assert_eq!("high_watermark(my-topic-3) >= 400".parse::<StepCondition>(), Ok(measure.at_least(400)));
        assert!("requests(SyncGroup) >= 2".parse::<StepCondition>().is_ok_and(|it| it.waits_for_change()));
        assert!("responses(Raft) changes".parse::<StepCondition>().is_err());
        for invalid in ["", "high_watermark >= 4", "lag(orders-0) >= 4", "isr(orders) <= 2", "isr(orders-0) = 2"] {
            assert!(invalid.parse::<StepCondition>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn growth_counts_from_first_value() {
        let condition: StepCondition = "reached(the ISR shrank) grows by 2".parse().unwrap();
        assert_eq!(condition.measure.point(), Some(&AwaitedPoint::Named("the ISR shrank".into())));
        assert_eq!([5, 6, 7].map(|value| condition.holds(5, value)), [false, false, true]);
    }
}
