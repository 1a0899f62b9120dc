//! Pure. The workloads that only read: consumers without a group, consumer groups and share groups (KIP-932).

use super::{ClientSettings, TopicList, WorkloadKind, with_defaults};
use crate::{
    ClientOptions, Defaults, InvalidValue, PropertyMap, RecordHandling, Scenario, TimeSpan, is_default, is_one, one,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const ACKNOWLEDGEMENT_MODE: &str = "share.acknowledgement.mode";

/// Consumers without a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct ConsumeWorkload {
    /// The topic that the consumers read.
    pub topic: String,
    /// The number of consumers. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The time that a consumer takes for each record, such as `"100ms"`. It processes all records of one poll before
    /// it polls again. The default is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub processing_time: TimeSpan,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
}

impl ConsumeWorkload {
    /// Returns one consumer with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }
}

/// Members of a consumer group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct GroupWorkload {
    /// The topic that the members read, or a list such as `["orders", "payments"]`. Members with other topics are
    /// another workload with the same `group.id`.
    #[serde(rename = "topic")]
    pub topics: TopicList,
    /// The number of members, including those that a step starts later. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The time that a member takes for each record, such as `"100ms"`. It processes all records of one poll before it
    /// polls again. The default is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub processing_time: TimeSpan,
    /// The records that the members cannot process.
    #[serde(flatten)]
    pub poison: PoisonRecords,
    /// Whether the members commit offsets after or before they process the records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delivers: DeliverySemantics,
    /// Whether group members keep leaving, crashing, stalling and rejoining, and vary how they commit. The timeline
    /// then starts without waiting for the group's first commit.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub churn: bool,
    /// Whether each new member chooses at random between the classic protocol and the consumer protocol (KIP-848).
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub mixed_protocols: bool,
    /// The regular expression with which the members subscribe. By default they subscribe to their topics by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
}

impl GroupWorkload {
    /// Returns one member with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Returns the id of the group.
    pub fn group(&self) -> String {
        self.settings.group(WorkloadKind::Group, self.topics.first())
    }

    /// Returns the options of the members. The workload must be valid.
    pub fn options(&self, defaults: Defaults) -> ClientOptions {
        self.settings.options(WorkloadKind::Group, defaults)
    }

    /// Returns whether the members take time for each record.
    pub fn is_slow(&self) -> bool {
        !self.processing_time.0.is_zero()
    }

    /// Checks the keys that only a consumer group has. The properties must be valid.
    pub(super) fn check(&self, defaults: Defaults) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        if let Some(Err(error)) = self.pattern.as_deref().map(regex::Regex::new) {
            let reason = error.to_string();
            return fail("pattern", format!("invalid pattern: {}", reason.lines().last().unwrap_or_default()));
        }
        if self.delivers == DeliverySemantics::ExactlyOnce {
            return fail("delivers", "a group has no transactions: write kind = \"pipeline\"".into());
        }

        let library = self.settings.library();
        let handling = self.options(defaults).record_handling();
        let commits_itself = self.churn || self.delivers == DeliverySemantics::AtMostOnce;
        if commits_itself && handling != RecordHandling::default() {
            return fail("library", format!("{library} decides when to commit: remove 'delivers' and 'churn'"));
        }
        let releases = !self.poison.records.is_empty() && self.poison.handling == PoisonHandling::Release;
        if releases && handling.attempts_max.is_none() {
            let message = format!(
                "{library} leaves a failed record to your code: write on_poison = \"crash\" if the process exits, or \
                 \"reject\" if it skips the record"
            );
            return fail("poison", message);
        }
        Ok(())
    }
}

/// Members of a share group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct ShareWorkload {
    /// The topic that the members read.
    pub topic: String,
    /// The number of members. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The time that a member takes for each record, such as `"100ms"`. It processes all records of one poll before it
    /// polls again. The default is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub processing_time: TimeSpan,
    /// The records that the members cannot process.
    #[serde(flatten)]
    pub poison: PoisonRecords,
    /// Whether the members renew their locks after half of the lock duration (KIP-1222).
    #[serde(default, skip_serializing_if = "is_default")]
    pub renews: bool,
    /// The configs of the group, such as `share.delivery.count.limit` or `errors.deadletterqueue.topic.name`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group_properties: PropertyMap,
    /// Whether group members keep leaving, crashing, stalling and rejoining, and vary how they commit. The timeline
    /// then starts without waiting for the group's first commit.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub churn: bool,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
}

impl ShareWorkload {
    /// Returns one member with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Returns the id of the group.
    pub fn group(&self) -> String {
        self.settings.group(WorkloadKind::Share, &self.topic)
    }

    /// Returns whether the members take time for each record.
    pub fn is_slow(&self) -> bool {
        !self.processing_time.0.is_zero()
    }

    /// Returns whether the members do more with a record than accept it.
    pub fn needs_explicit_acknowledgement(&self) -> bool {
        self.renews || !(self.poison.records.is_empty() || self.poison.crashes_members())
    }

    /// Checks the keys that only a share group has.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let group = self.group();
        for (name, value) in self.group_properties.iter() {
            let at = |message: String| InvalidValue::at(&["group_properties", name], message);
            scenario.check_group_config(name, value).map_err(at)?;
            if scenario.group_config(&group, name) != Some(value.trim()) {
                return Err(at(format!("another workload of group {group} has another {name}: remove one")));
            }
        }
        if scenario.workloads.iter().any(|other| other.kind().joins_consumer_group() && other.group() == group) {
            let message = format!("{group} is also a consumer group: write another group.id");
            return Err(InvalidValue::at(&["properties", "group.id"], message));
        }

        let mode = self.settings.properties.get(ACKNOWLEDGEMENT_MODE);
        let is_implicit = mode.is_some_and(|mode| mode.trim().eq_ignore_ascii_case("implicit"));
        if is_implicit && self.needs_explicit_acknowledgement() {
            let message = "such a member cannot release, reject or renew a record: write \"explicit\"";
            return Err(InvalidValue::at(&["properties", ACKNOWLEDGEMENT_MODE], message));
        }
        match self.poison.records.iter().find(|number| !scenario.may_send(&self.topic, **number)) {
            Some(number) if scenario.generated.is_none() => {
                let message = format!("no producer sends record {number} within the timeline: write a lower number");
                Err(InvalidValue::at(&["poison"], message))
            }
            _ => Ok(()),
        }
    }
}

/// The records that the members of a consumer group or a share group cannot process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PoisonRecords {
    /// The records that the members cannot process, such as `[5, 20]`. Each producer counts its records from 0.
    #[serde(rename = "poison", default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<u64>,
    /// What a member does with a `poison` record.
    #[serde(rename = "on_poison", default, skip_serializing_if = "is_default")]
    pub handling: PoisonHandling,
}

impl PoisonRecords {
    /// Returns whether a record makes the members exit.
    pub fn crashes_members(&self) -> bool {
        !self.records.is_empty() && self.handling == PoisonHandling::Crash
    }
}

/// What a member of a group does with a record that it cannot process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PoisonHandling {
    /// It releases the record, which returns until the delivery limit. This is the default. In a consumer group, only
    /// Spring Kafka does so.
    #[default]
    Release,
    /// It rejects the record, which never returns. In a consumer group, it counts as `skipped`.
    Reject,
    /// Its process exits without acknowledging or committing anything more, and starts again: after a second in a
    /// share group, and within three in a consumer group.
    Crash,
}

/// The delivery semantics of a group's members, or of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DeliverySemantics {
    /// Members commit after processing, so a crash in between causes reprocessing. This is the default.
    #[default]
    AtLeastOnce,
    /// Members commit before processing, and skip the records whose commit was not acknowledged.
    AtMostOnce,
    /// Only for a service: each input has its outputs once.
    ExactlyOnce,
}

impl DeliverySemantics {
    /// Returns the value as a file states it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AtLeastOnce => "at-least-once",
            Self::AtMostOnce => "at-most-once",
            Self::ExactlyOnce => "exactly-once",
        }
    }
}
