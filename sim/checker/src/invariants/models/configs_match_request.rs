//! Pure. The configs of a topic change exactly as AlterConfigs and IncrementalAlterConfigs ask (KIP-133, KIP-339,
//! `ConfigurationControlManager`).
//!
//! Take a topic with `retention.ms=5000`, and a request that appends `compact` to `cleanup.policy`. The topic must then have
//! `delete,compact`, and still its retention. The older AlterConfigs replaces all configs, so it would delete that.
//!
//! The controller decides in a task of its own, so the model works from the committed log:
//!
//! - Each config record of an existing topic is the effect of an open request. One that only validates has none.
//! - Each result is right for configs that the topic has had during the request, and a success is in effect.
//!
//! The model shares the table of keys and their ranges with the controller. It accepts `INVALID_CONFIG` for a tiered topic
//! or a mirror, and from a controller with Kafka's limits. The keys that tiered storage keeps for itself are left out.

use super::{ReferenceModel, envelopes};
use crate::{
    event::RequestId,
    invariants::{EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Guarantee, ServedRequest},
};
use collections::{SortedMap, SortedSet};
use metadata::{
    config::{
        keys::{self, ConfigScope, ConfigType},
        topic_keys,
        values::lookup_key,
    },
    image::Image,
    record::{ConfigResource, Record},
};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::MetadataOffset,
    messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest, StrBytes},
};

/// Compares each change of a topic's configs, and each response about one, with the requests.
pub const INVARIANT: Invariant = Invariant {
    name: "configs_match_request",
    description: "the configs of a topic change exactly as requested, and only an invalid change is refused",
    // A restore takes back configs without a record.
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::model::<ConfigModel>(&[EventKind::Handler, EventKind::Controller])
};

/// The numbers of Kafka's `ConfigResource.Type` and `AlterConfigOp.OpType`.
const TOPIC: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// The start of the keys that the controller sets for tiered storage.
const OF_CONTROLLER: &str = "gregor.remote.storage.";
/// The starts of the keys whose rules the model does not know.
const WITH_OWN_RULES: [&str; 2] = ["gregor.", "remote."];

/// The configs that are set for one topic.
type Configs = SortedMap<String, String>;

/// What a request asks for one topic.
struct TopicChange {
    topic: String,
    /// The key, the operation and the value of each entry.
    entries: Vec<(String, i8, Option<String>)>,
    /// Whether the configs that the request omits are deleted.
    replaces: bool,
    only_validates: bool,
    /// The next offset of the metadata that the controller had applied when the request arrived.
    since: MetadataOffset,
    /// Whether a record was committed that nothing else has asked for.
    is_only_cause: bool,
}

impl TopicChange {
    /// Returns the configs after the change, or the error that refuses it.
    fn apply(&self, before: &Configs) -> Result<Configs, ErrorCode> {
        let names: SortedSet<&String> = self.entries.iter().map(|(name, ..)| name).collect();
        let is_complete = |(_, operation, value): &(String, i8, Option<String>)| {
            *operation == DELETE || value.is_some() && [SET, APPEND, SUBTRACT].contains(operation)
        };
        if names.len() < self.entries.len() || !self.entries.iter().all(is_complete) {
            return Err(ErrorCode::InvalidRequest);
        }

        let mut after = if self.replaces { Configs::new() } else { before.clone() };
        for (name, operation, value) in &self.entries {
            match (*operation, value) {
                (DELETE, _) | (_, None) => after.remove(name),
                (SET, Some(value)) => after.insert(name.clone(), value.clone()),
                (_, Some(items)) => after.insert(name.clone(), change_list(before, name, *operation, items)?),
            };
        }
        if is_valid(&after) { Ok(after) } else { Err(ErrorCode::InvalidConfig) }
    }
}

/// Appends the items that a list lacks, or subtracts those that it has. A list that is not set starts as its default.
fn change_list(configs: &Configs, name: &str, operation: i8, items: &str) -> Result<String, ErrorCode> {
    let key = keys::find(ConfigScope::Topic, name).filter(|key| key.kind == ConfigType::List);
    let default = key.ok_or(ErrorCode::InvalidConfig)?.default;
    let current = configs.get(name).map(String::as_str).or(default).unwrap_or_default();

    let mut list = Vec::from_iter(split(current));
    for item in split(items) {
        match list.iter().position(|other| *other == item) {
            None if operation == APPEND => list.push(item),
            Some(position) if operation == SUBTRACT => _ = list.remove(position),
            _ => {}
        }
    }
    Ok(list.join(","))
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn is_valid(configs: &Configs) -> bool {
    let is_in_range = |name: &str, value: &str| lookup_key(ConfigScope::Topic, name).and_then(|key| key.check(value));
    let number = |name: &str| configs.get(name)?.trim().parse::<i64>().ok();
    let lags = number(topic_keys::MIN_COMPACTION_LAG_MS.name()).zip(number(topic_keys::MAX_COMPACTION_LAG_MS.name()));
    configs.iter().all(|(name, value)| is_in_range(name, value).is_ok()) && lags.is_none_or(|(min, max)| min <= max)
}

/// Returns the changes of topics in a request that a controller has to decide.
fn requested_changes(ledger: &Ledger, served: &ServedRequest) -> Vec<TopicChange> {
    let since = ledger.metadata.applied_by(served.node, true);
    let change = |topic: &StrBytes, entries, replaces, only_validates| TopicChange {
        topic: topic.to_string(),
        entries,
        replaces,
        only_validates,
        since,
        is_only_cause: false,
    };
    let entry = |name: &StrBytes, operation, value: &Option<StrBytes>| {
        (name.to_string(), operation, value.as_ref().map(StrBytes::to_string))
    };

    let mut changes = Vec::new();
    if let Some(request) = envelopes::request::<AlterConfigsRequest>(served) {
        for resource in request.resources.iter().filter(|resource| resource.resource_type == TOPIC) {
            let entries = resource.configs.iter().map(|config| entry(&config.name, SET, &config.value));
            changes.push(change(&resource.resource_name, entries.collect(), true, request.validate_only));
        }
    }
    if let Some(request) = envelopes::request::<IncrementalAlterConfigsRequest>(served) {
        for resource in request.resources.iter().filter(|resource| resource.resource_type == TOPIC) {
            let configs = resource.configs.iter();
            let entries = configs.map(|config| entry(&config.name, config.config_operation, &config.value));
            changes.push(change(&resource.resource_name, entries.collect(), false, request.validate_only));
        }
    }
    changes
}

/// Returns the result for a topic, if the response has one.
fn result_for(served: &ServedRequest, topic: &str) -> Option<ErrorCode> {
    let is_topic = |kind: i8, name: &StrBytes| kind == TOPIC && name.as_str() == topic;
    let code = match envelopes::response::<AlterConfigsRequest>(served) {
        Some(response) => {
            response.responses.iter().find(|result| is_topic(result.resource_type, &result.resource_name))?.error_code
        }
        None => {
            let response = envelopes::response::<IncrementalAlterConfigsRequest>(served)?;
            response.responses.iter().find(|result| is_topic(result.resource_type, &result.resource_name))?.error_code
        }
    };
    Some(ErrorCode::from_wire(code))
}

#[derive(Default)]
struct ConfigModel {
    /// The changes that may still take effect.
    open: SortedMap<RequestId, Vec<TopicChange>>,
    /// The configs that each topic has had, with the offset of the record that led to them. `None` is a deleted topic.
    histories: SortedMap<String, Vec<(MetadataOffset, Option<Configs>)>>,
}

/// Returns the states in a topic's history since a request arrived, oldest first.
fn states_during<'a>(
    histories: &'a SortedMap<String, Vec<(MetadataOffset, Option<Configs>)>>,
    change: &TopicChange,
) -> Vec<Option<&'a Configs>> {
    let history = histories.get(&change.topic).map_or(&[][..], Vec::as_slice);
    let (earlier, later) = history.split_at(history.partition_point(|(offset, _)| *offset < change.since));
    let on_arrival = earlier.last().and_then(|(_, configs)| configs.as_ref());
    [on_arrival].into_iter().chain(later.iter().map(|(_, configs)| configs.as_ref())).collect()
}

fn configs_in(image: &Image, topic: &str) -> Option<Configs> {
    image.topic_by_name(topic)?;
    let resource = ConfigResource::Topic(topic.to_owned());
    let configs = image.configs.for_resource(&resource).filter(|(name, _)| !name.starts_with(OF_CONTROLLER));
    Some(configs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

impl ConfigModel {
    fn check_record(&mut self, topic: &str, name: &str, value: Option<&String>) -> Verdict {
        let mut causes = Vec::new();
        for change in self.open.values_mut().flatten().filter(|change| change.topic == topic && !change.only_validates)
        {
            let writes = |before: &Configs| {
                before.get(name) != value && change.apply(before).is_ok_and(|after| after.get(name) == value)
            };
            if states_during(&self.histories, change).into_iter().flatten().any(writes) {
                causes.push(change);
            }
        }
        match &mut causes[..] {
            [] => return fail!(Quorum, "{name} of {topic} becomes {value:?}, which no valid request has asked for"),
            [only] => only.is_only_cause = true,
            _ => {}
        }
        Ok(())
    }

    fn is_right(&self, ledger: &Ledger, served: &ServedRequest, change: &TopicChange, code: ErrorCode) -> bool {
        let states = states_during(&self.histories, change);
        let has_limits = ledger.setup.node_properties.get(&served.node).is_some_and(|own| own.has_kafka_limits());
        let has_own_rules = |name: &String| WITH_OWN_RULES.iter().any(|start| name.starts_with(start));

        let is_right_for = |(position, before): (usize, &Option<&Configs>)| {
            let Some(before) = before else { return !code.is_none() };
            match change.apply(before) {
                Err(expected) => code == expected,
                Ok(after) if code.is_none() => {
                    let is_in_effect = |state: &Option<&Configs>| *state == Some(&after);
                    change.only_validates || states[position..].iter().any(is_in_effect)
                }
                Ok(after) => {
                    code == ErrorCode::InvalidConfig
                        && (has_limits || before.keys().chain(after.keys()).any(has_own_rules))
                }
            }
        };
        states.iter().enumerate().any(is_right_for) && (code.is_none() || !change.is_only_cause)
    }
}

impl ReferenceModel for ConfigModel {
    const APIS: &[ApiKey] = &[api::ALTER_CONFIGS, api::INCREMENTAL_ALTER_CONFIGS, api::ENVELOPE];

    /// Whether the request has been read. It is kept in the model, because it can take effect after its last poll.
    type Expected = bool;

    fn before_poll(&mut self, ledger: &Ledger, served: &ServedRequest, is_read: &mut bool) {
        if !std::mem::replace(is_read, true) {
            let changes = requested_changes(ledger, served);
            if !changes.is_empty() {
                self.open.insert(served.id, changes);
            }
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        _observed: &ObservedEvent<'_>,
        _cause: Option<(&ServedRequest, &mut bool)>,
    ) -> Verdict {
        let Some((offset, record, before)) = &ledger.metadata.new_record else { return Ok(()) };
        let topic = match record {
            Record::Topic { name, .. } => name.to_string(),
            Record::RemoveTopic { topic_id } => {
                before.topic(*topic_id).map(|topic| topic.name.to_string()).unwrap_or_default()
            }
            Record::Config { resource: ConfigResource::Topic(topic), name, value } => {
                // A new topic gets its configs before its partitions.
                let is_new = before.topic_by_name(topic).is_none_or(|found| found.partition_count() == 0);
                if !is_new && !name.starts_with(OF_CONTROLLER) {
                    self.check_record(topic, name, value.as_ref())?;
                }
                topic.clone()
            }
            _ => return Ok(()),
        };
        let configs = configs_in(&ledger.metadata.image, &topic);
        self.histories.entry(topic).or_default().push((*offset, configs));
        Ok(())
    }

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, _is_read: bool) -> Verdict {
        let mut undecided = Vec::new();
        for change in self.open.remove(&served.id).unwrap_or_default() {
            match result_for(served, &change.topic).filter(|code| !envelopes::UNDECIDED.contains(code)) {
                None => undecided.push(change),
                Some(ErrorCode::TopicAuthorizationFailed) if !change.is_only_cause => {}
                Some(code) if self.is_right(ledger, served, &change, code) => {}
                Some(code) => {
                    let TopicChange { topic, entries, .. } = &change;
                    let states = states_during(&self.histories, &change);
                    return fail!(Quorum, "returns {code} for {entries:?} of {topic}, whose configs were {states:?}");
                }
            }
        }
        if !undecided.is_empty() {
            self.open.insert(served.id, undecided);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, messages};
    use protocol::{
        api::Plane,
        messages::{
            IncrementalAlterConfigsResponse,
            incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
            incremental_alter_configs_response::AlterConfigsResourceResponse,
        },
    };

    const POLICY: &str = "cleanup.policy";

    fn request(name: &'static str, operation: i8, value: &'static str) -> IncrementalAlterConfigsRequest {
        let config = AlterableConfig::default().with_name(name.into()).with_config_operation(operation);
        let resource = AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name("orders".into());
        let resource = resource.with_configs(vec![config.with_value(Some(value.into()))]);
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
    }

    fn write(fixture: Fixture, (name, value): (&str, Option<&str>)) -> Fixture {
        fixture.configure(ConfigResource::Topic("orders".into()), name, value)
    }

    /// Controller 1 gets a request, commits these configs, and returns `code`.
    fn alter(
        fixture: Fixture,
        request: IncrementalAlterConfigsRequest,
        written: &[(&str, Option<&str>)],
        code: ErrorCode,
    ) -> Fixture {
        let result = AlterConfigsResourceResponse::default().with_resource_type(TOPIC);
        let result = result.with_resource_name("orders".into()).with_error_code(code.code());
        let response = IncrementalAlterConfigsResponse::default().with_responses(vec![result]);
        let exchange = messages(1, &request, Some(response));

        let waiting = fixture.receive(1, 0, Plane::Controller, &exchange).suspend(1);
        written.iter().copied().fold(waiting, write).resume(1, 0).complete(1, &exchange)
    }

    fn with_retention() -> Fixture {
        let cluster = Fixture::new(INVARIANT).cluster();
        alter(cluster, request("retention.ms", SET, "5000"), &[("retention.ms", Some("5000"))], ErrorCode::None)
    }

    #[test]
    fn config_changes_only_as_requested() {
        let append =
            |written| alter(with_retention(), request(POLICY, APPEND, "compact,delete"), written, ErrorCode::None);
        assert_eq!(append(&[(POLICY, Some("delete,compact"))]).verdict, Ok(()));
        assert_violation(append(&[(POLICY, Some("delete,compact,delete"))]).verdict, "no valid request has asked for");
        assert_violation(append(&[("retention.ms", None)]).verdict, "retention.ms of orders becomes None");
        assert_violation(append(&[]).verdict, "returns NONE");
        assert_violation(write(with_retention(), ("retention.ms", Some("1"))).verdict, "no valid request");
    }

    #[test]
    fn request_that_only_validates_changes_nothing() {
        let validate = |written| {
            let request = request("retention.ms", SET, "1").with_validate_only(true);
            alter(with_retention(), request, written, ErrorCode::None).verdict
        };
        assert_eq!(validate(&[]), Ok(()));
        assert_violation(validate(&[("retention.ms", Some("1"))]), "no valid request has asked for");
    }

    #[test]
    fn only_invalid_change_is_refused() {
        let verdict = |request, code| alter(with_retention(), request, &[], code).verdict;
        for invalid in
            [request("retention.ms", SET, "-2"), request("retention.ms", APPEND, "1"), request("no", SET, "")]
        {
            assert_eq!(verdict(invalid.clone(), ErrorCode::InvalidConfig), Ok(()));
            assert_violation(verdict(invalid, ErrorCode::None), "returns NONE");
        }
        assert_violation(
            verdict(request("retention.ms", SET, "1"), ErrorCode::InvalidConfig),
            "returns INVALID_CONFIG",
        );
    }
}
