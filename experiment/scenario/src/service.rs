//! Pure. The rules for the timeline of a scenario with a service, which is a user's own program.

use crate::{
    InjectedError, InvalidValue, NodeSelector, ProduceWorkload, Scenario, ServiceWorkload, TimelineStep, Workload,
    condition::Measure,
    fault::{FaultKind, FaultSpec, ProcessEffect, TargetKind},
    messages::unknown_error_code,
};
use protocol::{api, error_code::ErrorCode};
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// What an error says about the cluster. Before a service gets an injected error, gregor makes that true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClaim {
    /// Nothing that lasts: the request has had no effect.
    Nothing,
    /// The group has gone on without the member.
    MemberRemoved,
    /// Another producer has taken over the transactional id, and the open transaction is aborted.
    ProducerFenced,
    /// The leader has appended the records.
    Appended,
    /// The log has other offsets or sequence numbers than the client assumes. No request makes that true.
    Records,
}

impl ErrorClaim {
    /// Returns the claim of an error, by its description in Kafka's `Errors.java`.
    pub fn of(code: ErrorCode) -> Self {
        match code.name() {
            "UNKNOWN_MEMBER_ID"
            | "ILLEGAL_GENERATION"
            | "REBALANCE_IN_PROGRESS"
            | "FENCED_MEMBER_EPOCH"
            | "FENCED_INSTANCE_ID" => Self::MemberRemoved,
            "PRODUCER_FENCED" | "INVALID_PRODUCER_EPOCH" => Self::ProducerFenced,
            "NOT_ENOUGH_REPLICAS_AFTER_APPEND" => Self::Appended,
            "OFFSET_OUT_OF_RANGE" | "DUPLICATE_SEQUENCE_NUMBER" => Self::Records,
            _ => Self::Nothing,
        }
    }
}

impl TimelineStep {
    /// Returns the error of `reject-request`, unless it is an HTTP status.
    pub fn error_code(&self) -> Option<ErrorCode> {
        match self.error {
            None => Some(ErrorCode::NotEnoughReplicas),
            Some(InjectedError::Code(code)) => Some(code),
            Some(InjectedError::Status(_)) => None,
        }
    }

    fn selects_service(&self) -> bool {
        matches!(self.node, Some(NodeSelector::Service(_)))
    }
}

impl Scenario {
    /// Returns the `service` workload. A scenario has at most one.
    pub fn service(&self) -> Option<&ServiceWorkload> {
        self.workloads.iter().find_map(|workload| match workload {
            Workload::Service(service) => Some(service),
            _ => None,
        })
    }

    /// Like [`Self::service`], to change it.
    pub fn service_mut(&mut self) -> Option<&mut ServiceWorkload> {
        self.workloads.iter_mut().find_map(|workload| match workload {
            Workload::Service(service) => Some(service),
            _ => None,
        })
    }

    /// Returns how long the service may take to start and to fetch its input.
    pub fn start_timeout(&self) -> Duration {
        let default = START_TIMEOUT.max(self.expect.settles_within.unwrap_or_default().0);
        self.service().and_then(|service| service.start_timeout).map_or(default, |timeout| timeout.0)
    }

    /// Returns the number of rounds of a run. Only a service can have more than one.
    pub fn rounds(&self) -> u32 {
        self.service().and_then(|service| service.rounds).unwrap_or(1)
    }

    /// Returns the number of records in all input of the service, in one round.
    pub fn input_count(&self) -> usize {
        let in_topics = self.produce_workloads().map(ProduceWorkload::input_records);
        let counts = in_topics.chain(self.service().map(ServiceWorkload::input_records));
        counts.map(|count| count as usize).fold(0, usize::saturating_add)
    }

    /// Returns whether a step's fault targets the service or its input, and not the cluster.
    pub fn strikes_service(&self, step: &TimelineStep) -> bool {
        let Some(spec) = step.fault_spec().filter(|_| self.service().is_some()) else { return false };
        let is_of_messages = spec.target == TargetKind::Messages && (step.node.is_none() || step.selects_service());
        spec.needs_service() || spec.target == TargetKind::Client || is_of_messages || step.call_api().is_some()
    }

    /// Returns what the conditions of all steps test.
    pub fn condition_measures(&self) -> impl Iterator<Item = &Measure> {
        self.timeline.iter().flat_map(TimelineStep::measures)
    }

    /// Checks that gregor sees the calls that a step names, and that they can get its fault.
    fn check_calls_of_step(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        let struck = step.call_api().map(|api| api.peer);
        let counted = step.measures().filter_map(|measure| Some(("when", measure.calls()?.api.peer)));
        for (key, peer) in counted.chain(struck.map(|peer| ("api", peer))) {
            if !self.service().is_some_and(|service| service.has_peer(peer)) {
                let message = format!("gregor sees no {peer} calls: add that peer to a workload of kind \"service\"");
                return Err(InvalidValue::at(&[key], message));
            }
        }
        struck.map_or(Ok(()), |peer| step.check_call_fault(peer))
    }

    /// Checks the parts of a step that need a service, or that a service rules out.
    pub(crate) fn check_step_of_service(&self, step: &TimelineStep) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        if step.error.is_some() && step.fault != Some(FaultKind::RejectRequest) {
            return fail("error", "'error' has no effect on this step: remove it");
        }
        if !(1..=self.rounds()).contains(&step.round()) {
            return fail("round", "the run has no such round: remove the key, or raise 'rounds' of the service");
        }
        if let Some(topic) = &step.topic {
            if step.api.is_none() || !self.strikes_service(step) {
                return fail("topic", "'topic' has no effect on this step: remove it");
            }
            self.check_topic_name(topic).map_err(|message| InvalidValue::at(&["topic"], message))?;
        }
        self.check_calls_of_step(step)?;
        let Some(service) = self.service() else {
            let is_of_input =
                step.measures().any(|measure| matches!(measure, Measure::Carrying { .. } | Measure::Exposed(_)));
            let needs_service = is_of_input || step.fault_spec().is_some_and(FaultSpec::needs_service);
            let message = "this step needs a program under test: add a [[workload]] of kind \"service\"";
            return if needs_service { fail("fault", message) } else { Ok(()) };
        };
        let is_of_calls = step.call_api().is_some();
        if !is_of_calls && let Some(status) = step.error_status() {
            return fail("error", &unknown_error_code(&status.to_string()));
        }
        let is_of_clients = |api: &api::Api| api.is_on(api::Plane::Client) && api.key != api::FETCH;
        match step.fault {
            _ if !self.strikes_service(step) && step.api_key().and_then(api::find).is_some_and(is_of_clients) => {
                fail("node", "only the service sends these requests: write node = \"service 1\", or remove it")
            }
            _ if !self.strikes_service(step) => Ok(()),
            Some(FaultKind::ClientStart | FaultKind::ClientStop | FaultKind::Deploy) => {
                fail("fault", "a service keeps its instances: write 'client-restart' for each of them")
            }
            _ if step.node.is_some() && !step.selects_service() => {
                fail("node", "this fault targets the service: write node = \"service 1\", or remove it")
            }
            Some(kind) if kind.effects().process == ProcessEffect::Lost && service.clients == 1 => {
                fail("fault", "no instance would be left: raise 'clients', or write 'client-kill'")
            }
            Some(FaultKind::AbortedInput) if service.topic.is_empty() => {
                fail("fault", "the service has no input topic: remove it")
            }
            Some(FaultKind::RejectRequest) if step.until.is_some() => {
                fail("until", "an outage ends by time: write 'duration'")
            }
            _ if is_of_calls => Ok(()),
            Some(FaultKind::RejectRequest) if step.error_code().map(ErrorClaim::of) == Some(ErrorClaim::Records) => {
                fail("error", "this error is about records in the log, which would contradict it: write another")
            }
            Some(FaultKind::RejectRequest) if step.error.is_none() && step.api_key() != Some(api::PRODUCE) => {
                fail("fault", "name the error for this API, such as error = \"NOT_COORDINATOR\"")
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
title = "t"
duration = "30s"
topic = [{ name = "in" }, { name = "out" }]
timeline = [{ when = "requests(Produce) has 7", fault = "lose-response", api = "Produce" }]
[[workload]]
kind = "produce"
topic = "in"
value = '{"order": {"id": "x"}}'
id_field = "order.id"
[[workload]]
kind = "service"
topic = "in"
command = ["billing"]
output = ["out"]
expected = { out = 1 }
"#;

    #[test]
    fn scenario_with_service_survives_being_written() {
        let scenario = Scenario::parse(FILE).unwrap();
        assert!(scenario.strikes_service(&scenario.timeline[0]));
        assert_eq!(Scenario::parse(&scenario.to_toml()).unwrap(), scenario);
    }

    #[test]
    fn service_is_rejected_with_advice_when_it_could_not_be_judged() {
        for (old, new, advice) in [
            ("output = [\"out\"]", "output = [\"in\"]", "is an input"),
            ("output = [\"out\"]", "", "write 'output', 'webhook', 'effects' or 'check'"),
            ("command = [\"billing\"]", "", "needs its program"),
            ("\"billing\"]", "\"billing\", \"{ca}\"]", "write --tls"),
            ("expected =", "users = [\"ann\"]\nexpected =", "as NAME:PASSWORD"),
            ("expected =", "users = [\"ann:a\", \"ann:b\"]\nexpected =", "each user once"),
            ("expected =", "group_properties.share.delivery.count.limt = 3\nexpected =", "did you mean"),
            ("expected =", "group_properties.errors.deadletterqueue.topic.name = 'x'\nexpected =", "letter-topic x"),
            ("id_field =", "headers = ['type']\nid_field =", "write NAME: VALUE"),
            ("id_field =", "key_format = 'long'\nid_field =", "have no keys"),
            ("expected =", "any_of = [['out', 'in']]\nexpected =", "add it to 'output'"),
            ("expected =", "port = 0\nexpected =", "such as 9092"),
            ("expected =", "rounds = 0\nexpected =", "1 to 50 rounds"),
            ("\"lose-response\"", "\"lose-response\", round = 2", "raise 'rounds'"),
            ("id_field =", "tls = true\nid_field =", "does not use it"),
            ("\"order.id\"", "\"id\"", "sample 1 is not JSON with the field 'id'"),
            ("{ out = 1 }", "{ other = 1 }", "not among the service's outputs"),
            ("\"lose-response\"", "\"lose-response\", node = \"service 2\"", "service 2 does not exist"),
            ("{ out = 1 }", "{}", "lacks \"out\""),
            ("{ out = 1 }", "{ out = { gr-000025 = 1 } }", "write gr-000001 to gr-000024"),
            ("\"lose-response\"", "\"hold-requests\", node = 1", "only the service sends"),
            ("\"lose-response\"", "\"lose-response\", node = 1", "targets the service"),
            ("\"lose-response\"", "\"reject-request\", error = \"NOT_LEADER\"", "unknown error"),
            ("\"lose-response\"", "\"reject-request\", error = \"503\"", "unknown error '503'"),
            ("\"lose-response\"", "\"reject-request\", error = \"OFFSET_OUT_OF_RANGE\"", "would contradict it"),
            ("output = [\"out\"]", "output = [\"out\"]\ndead_letter = [\"in\"]", "add it to 'output'"),
            ("requests(Produce) has", "requests(EndTxn) has", "carry records"),
            (
                "[[workload]]",
                "[[workload]]\nkind = 'group'\ntopic = 'in'\n[[workload]]",
                "have only \"produce\" workloads",
            ),
        ] {
            let error = Scenario::parse(&FILE.replacen(old, new, 1)).unwrap_err().to_string();
            assert!(error.contains(advice), "{new}: {error}");
        }
    }
}
