//! Pure. The workloads of the kinds `transact` and `pipeline`, and their transactions.

use super::{ClientSettings, ProducerTraffic, WorkloadKind, with_defaults};
use crate::{InvalidValue, Scenario, is_default, is_one, one};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Transactional producers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct TransactWorkload {
    /// The topic to which the producers write.
    pub topic: String,
    /// The number of producers. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// How many records they send, and how large those are.
    #[serde(flatten)]
    pub traffic: ProducerTraffic,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
    /// The further topics, the protocol, and how often a transaction fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transactions: TransactionSpec,
}

impl TransactWorkload {
    /// Returns one producer with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Rejects transactions whose history could not be checked. The properties must be valid.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        self.transactions.check(&self.topic)?;
        if self.transactions.offsets_percent > 0 && scenario.is_recreated(&self.topic) {
            return invalid(&self.topic, "a 'recreate' workload deletes its offsets: remove 'offsets_percent'");
        }

        // A client keeps its transaction open until its next record is due.
        let options = self.settings.options(WorkloadKind::Transact, scenario.cluster.defaults);
        let timeout_ms = options.producer().transaction_timeout.as_millis();
        if scenario.generated.is_none() && timeout_ms * u128::from(self.traffic.rate_per_s) < 1_000 {
            let problem =
                "each transaction times out before the next record: raise 'transaction.timeout.ms' or 'rate_per_s'";
            return invalid(&self.topic, problem);
        }
        Ok(())
    }
}

/// Members of a consumer group that write their output, and commit their offsets, in transactions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct PipelineWorkload {
    /// The topic that the members read.
    pub topic: String,
    /// The number of members. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The number of distinct keys of the output. With keys, some records are tombstones. By default records have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u32>,
    /// Whether each new member chooses at random between the classic protocol and the consumer protocol (KIP-848).
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub mixed_protocols: bool,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
    /// The output topics, the protocol, and how often a transaction fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transactions: TransactionSpec,
}

impl PipelineWorkload {
    /// Returns one member with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Rejects a pipeline whose history could not be checked.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let Self { topic: input, transactions, .. } = self;
        transactions.check(input)?;
        if transactions.topics.is_empty() || transactions.topics.contains(input) {
            return invalid(
                input,
                "it needs other topics for its output: write transactions = { topics = [\"NAME\"] }",
            );
        }
        if transactions.shares_id {
            return invalid(input, "only 'transact' clients can share a transactional id");
        }
        if scenario.is_recreated(input) || transactions.topics.iter().any(|output| scenario.is_recreated(output)) {
            return invalid(input, "a 'recreate' workload uses one of its topics");
        }

        let pipelines = scenario.workloads.iter().filter(|other| other.kind() == WorkloadKind::Pipeline);
        if pipelines.filter(|other| other.topic() == input).count() > 1 {
            return invalid(input, "another pipeline has the same input");
        }
        Ok(())
    }
}

fn invalid(topic: &str, problem: &str) -> Result<(), InvalidValue> {
    Err(InvalidValue::at(&["transactions"], format!("the transactional workload on '{topic}' is invalid: {problem}")))
}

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
    /// The percentage of a `transact` workload's transactions that also commit an offset. The offset belongs to a group
    /// without members, so the test needs no consumer.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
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

impl TransactionSpec {
    fn check(&self, topic: &str) -> Result<(), InvalidValue> {
        if self.abort_percent >= 100 {
            return invalid(topic, "it commits nothing: write an 'abort_percent' below 100");
        }
        if self.offsets_percent.max(self.pause_percent) > 100 {
            return invalid(topic, "a percentage is above 100: lower it");
        }
        Ok(())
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
        assert_eq!(scenario.workloads[0].transactions().unwrap().abort_percent, 20);
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }

    #[test]
    fn check_rejects_timeout_below_the_time_between_two_records() {
        let mut scenario = parse("transact", "").expect("the scenario is valid");
        scenario.workloads[0].settings_mut().unwrap().properties.set("transaction.timeout.ms", 100);
        assert!(scenario.check().is_ok());
        scenario.workloads[0].traffic_mut().unwrap().rate_per_s = 9;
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
