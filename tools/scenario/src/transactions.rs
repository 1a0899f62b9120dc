//! Pure. The keys of a workload that concern transactions.

use crate::{Scenario, Workload, WorkloadKind, is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The transaction protocol that a producer uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TransactionProtocol {
    /// Follows the cluster's `transaction.version`, as the Java client does.
    #[default]
    Automatic,
    /// Always uses the original protocol, as librdkafka does.
    V1,
}

/// The transactions of a `transact` or `pipeline` workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TransactionSpec {
    /// The further topics to which `transact` writes, or the output topics of a `pipeline`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// The protocol of the producers.
    pub protocol: TransactionProtocol,
    /// The percentage of transactions that the application aborts. The default is 20.
    pub abort_percent: u32,
    /// The percentage of transactions in which the application pauses for longer than the timeout. The default is 0.
    pub pause_percent: u32,
    /// For gregor's own use: the percentage of a `transact` workload's transactions that also commit an offset. The
    /// offset belongs to a group without members, so the test needs no consumer.
    #[serde(skip_serializing_if = "is_default")]
    pub offsets_percent: u32,
    /// Whether all `transact` clients have the same transactional id, and so fence each other.
    #[serde(skip_serializing_if = "is_default")]
    pub shares_id: bool,
}

impl Default for TransactionSpec {
    fn default() -> Self {
        Self {
            topics: Vec::new(),
            protocol: TransactionProtocol::Automatic,
            abort_percent: 20,
            pause_percent: 0,
            offsets_percent: 0,
            shares_id: false,
        }
    }
}

impl Workload {
    /// Returns all topics that the clients use, starting with [`Workload::topic`].
    pub fn topics(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.topic).chain(self.transactions.topics.iter().filter(|_| self.is_transactional()))
    }

    /// Returns whether the clients are transactional producers.
    pub fn is_transactional(&self) -> bool {
        matches!(self.kind, WorkloadKind::Transact | WorkloadKind::Pipeline)
    }
}

impl Scenario {
    /// Returns whether any workload uses transactions.
    pub fn has_transactions(&self) -> bool {
        self.workloads.iter().any(Workload::is_transactional)
    }

    /// Rejects a transactional workload whose history could not be checked.
    pub(crate) fn check_transactions(&self, workload: &Workload) -> Result<(), String> {
        let TransactionSpec { topics, abort_percent, pause_percent, offsets_percent, shares_id, .. } =
            &workload.transactions;
        let count = |kind, topic| self.workloads.iter().filter(|load| load.kind == kind && load.topic == topic).count();
        let is_recreated = |topic: &String| count(WorkloadKind::Recreate, topic.clone()) > 0;
        // A `transact` client keeps its transaction open until its next record is due.
        let always_times_out = || {
            let timeout = workload.options(self.cluster.defaults).producer().transaction_timeout;
            timeout.as_millis() * u128::from(workload.rate_per_s) < 1_000
        };
        let problem = match workload.kind {
            _ if !workload.is_transactional() => return Ok(()),
            _ if *abort_percent >= 100 => "it commits nothing: write an 'abort_percent' below 100",
            _ if *offsets_percent.max(pause_percent) > 100 => "a percentage is above 100: lower it",
            WorkloadKind::Transact if *offsets_percent > 0 && is_recreated(&workload.topic) => {
                "a 'recreate' workload deletes its offsets: remove 'offsets_percent'"
            }
            WorkloadKind::Transact if self.generated.is_none() && always_times_out() => {
                "each transaction times out before the next record: raise 'transaction.timeout.ms' or 'rate_per_s'"
            }
            WorkloadKind::Transact => return Ok(()),
            _ if topics.is_empty() || topics.contains(&workload.topic) => {
                "it needs other topics for its output: write transactions = { topics = [\"NAME\"] }"
            }
            _ if *shares_id => "only 'transact' clients can share a transactional id",
            _ if workload.topics().any(is_recreated) => "a 'recreate' workload uses one of its topics",
            _ if count(WorkloadKind::Pipeline, workload.topic.clone()) > 1 => "another pipeline has the same input",
            _ => return Ok(()),
        };
        Err(format!("the transactional workload on '{}' is invalid: {problem}", workload.topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(kind: &str, transactions: &str) -> Result<Scenario, crate::ScenarioError> {
        Scenario::parse(&format!(
            "title = \"t\"\nduration = \"1s\"\ntopic = [{{ name = \"in\" }}, {{ name = \"out\" }}]\n\
             workload = [{{ kind = \"{kind}\", topic = \"in\", transactions = {{ {transactions} }} }}]"
        ))
    }

    #[test]
    fn transactional_workload_round_trips_through_toml() {
        let scenario = parse("pipeline", "topics = [\"out\"], protocol = \"v1\"").expect("the scenario is valid");
        assert_eq!(scenario.workloads[0].transactions.abort_percent, 20);
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }

    #[test]
    fn check_rejects_timeout_below_the_time_between_two_records() {
        let mut scenario = parse("transact", "").expect("the scenario is valid");
        scenario.workloads[0].properties.set("transaction.timeout.ms", 100);
        assert!(scenario.check().is_ok());
        scenario.workloads[0].rate_per_s = 9;
        assert!(scenario.check().is_err());
    }

    #[test]
    fn parse_rejects_pipeline_without_separate_output_and_unknown_topic() {
        assert!(parse("transact", "").is_ok());
        for transactions in ["", "topics = [\"in\"]", "topics = [\"other\"]", "topics = [\"out\"], shares_id = true"] {
            assert!(parse("pipeline", transactions).is_err(), "{transactions}");
        }
    }
}
