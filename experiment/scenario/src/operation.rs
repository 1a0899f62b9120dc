//! Pure. Admin operations in scenario syntax, such as `elect orders-0` or `reassign orders-0 to 1,2,4`.

use crate::{
    Boundary, InternalKind, Scenario, TopicSpec, as_text::serde_as_text, error::unknown, properties::PropertyOwner,
    selector::parse_partition, unsupported,
};
use client::{PartitionName, admin::ConfigResource};
use metadata::{
    config::{cordon, dynamic, keys::ConfigScope, values::lookup_key},
    image::METADATA_VERSION,
};
use protocol::ids::{BrokerId, Offset};
use std::{fmt, str::FromStr};

/// What an operation does to one dynamic config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DynamicConfigChange {
    /// The topic, the brokers or the group that has the config.
    pub resource: ConfigResource,
    /// The name of the config.
    pub key: String,
    /// The new value, or `None` if the config is deleted.
    pub value: Option<String>,
}

/// An admin request that a scenario or a workload sends to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOperation {
    /// Creates a topic. A step has only its name, and [`Scenario::actions_of`] adds the rest from its `[[topic]]`.
    CreateTopic(Box<TopicSpec>),
    /// Deletes a topic.
    DeleteTopic(String),
    /// Elects the preferred leader of a partition.
    Elect(PartitionName),
    /// Elects any replica of a leaderless partition, even if it is missing committed records.
    ElectUncleanly(PartitionName),
    /// Reassigns a partition to these brokers.
    Reassign(PartitionName, Vec<BrokerId>),
    /// Cancels the reassignment of a partition.
    Cancel(PartitionName),
    /// Moves this broker's replica of a partition to the broker's next log directory.
    Move(PartitionName, BrokerId),
    /// Increases a topic's partition count to this total.
    Grow(String, i32),
    /// Sets a topic's replication throttle in bytes per second, or removes it.
    Throttle(String, Option<u64>),
    /// Sets topic configs.
    Set(String, Vec<(String, String)>),
    /// Sets dynamic configs of one broker, or the defaults of all brokers.
    SetBroker(Option<BrokerId>, Vec<(String, String)>),
    /// Sets the configs of a group.
    SetGroup(String, Vec<(String, String)>),
    /// Deletes the dynamic config with this key, so that the resource inherits its value again.
    Unset(ConfigResource, String),
    /// Sets the start offset of an empty share group in a partition, at most to the end of its log.
    ResetShareGroup(String, PartitionName, Offset),
    /// Deletes an empty share group, or only its offsets of this topic.
    DeleteShareGroup(String, Option<String>),
    /// Deletes a partition's records below this offset, or all committed records.
    Delete(PartitionName, Option<Offset>),
    /// Unregisters a broker, unless it is running.
    Unregister(BrokerId),
    /// Finalizes this level of a feature, if all nodes support it. The default feature is `metadata.version`.
    Finalize(String, i16),
}

impl FromStr for AdminOperation {
    type Err = String;

    /// Parses an operation in scenario syntax. The error lists the valid forms.
    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            if let Some(why) = unsupported::operation(text) {
                return why.to_owned();
            }
            format!(
                "'{text}' is not an operation: write it as 'elect orders-0', 'elect orders-0 uncleanly', 'reassign orders-0 to 1,2,4', 'cancel orders-0', \
                 'create topic orders', 'delete topic orders', \
                 'move orders-0 on 2', 'grow orders to 5', 'throttle orders to 2000', 'unthrottle orders', \
                 'set orders min.insync.replicas=2', 'set broker 2 log.roll.ms=5000', \
                 'set all brokers log.roll.ms=5000', 'set group readers consumer.session.timeout.ms=50000', \
                 'unset orders retention.ms', 'delete orders-0 to 40', 'delete orders-0', 'unregister 3', \
                 'reset share group workers orders-0 to 40', 'delete share group workers', \
                 'delete share group workers offsets of orders', \
                 'finalize 33' or 'finalize transaction.version=2'"
            )
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let parsed = match &*words {
            ["create", "topic", name] => Some(Self::CreateTopic(Box::new(TopicSpec::new(name, 1)))),
            ["delete", "topic", name] => Some(Self::DeleteTopic((*name).into())),
            ["elect", tp] => parse_partition(tp).map(Self::Elect),
            ["elect", tp, "uncleanly"] => parse_partition(tp).map(Self::ElectUncleanly),
            ["unregister", id] => id.parse().ok().map(|id| Self::Unregister(BrokerId(id))),
            ["finalize", level] => {
                let (feature, level) = level.split_once('=').unwrap_or((METADATA_VERSION, level));
                level.parse().ok().map(|level| Self::Finalize(feature.into(), level))
            }
            ["cancel", tp] => parse_partition(tp).map(Self::Cancel),
            ["move", tp, "on", id] => {
                parse_partition(tp).zip(id.parse().ok()).map(|(name, id)| Self::Move(name, BrokerId(id)))
            }
            ["grow", topic, "to", count] => count.parse().ok().map(|count| Self::Grow((*topic).into(), count)),
            ["throttle", topic, "to", rate] => {
                rate.parse().ok().map(|rate| Self::Throttle((*topic).into(), Some(rate)))
            }
            ["unthrottle", topic] => Some(Self::Throttle((*topic).into(), None)),
            ["delete", tp] => parse_partition(tp).map(|name| Self::Delete(name, None)),
            ["delete", tp, "to", offset] => parse_partition(tp)
                .zip(offset.parse().ok())
                .map(|(name, offset)| Self::Delete(name, Some(Offset(offset)))),
            ["reassign", tp, "to", brokers] => {
                let brokers: Option<Vec<BrokerId>> =
                    brokers.split(',').map(|id| id.parse().ok().map(BrokerId)).collect();
                parse_partition(tp).zip(brokers).map(|(name, brokers)| Self::Reassign(name, brokers))
            }
            ["reset", "share", "group", group, tp, "to", offset] => parse_partition(tp)
                .zip(offset.parse().ok().filter(|offset| *offset >= 0))
                .map(|(name, offset)| Self::ResetShareGroup((*group).into(), name, Offset(offset))),
            ["delete", "share", "group", group] => Some(Self::DeleteShareGroup((*group).into(), None)),
            ["delete", "share", "group", group, "offsets", "of", topic] => {
                Some(Self::DeleteShareGroup((*group).into(), Some((*topic).into())))
            }
            ["set", words @ ..] => Self::parse_set(words),
            ["unset", resource @ .., key] if !key.contains('=') => {
                parse_resource(resource).map(|resource| Self::Unset(resource, (*key).into()))
            }
            _ => None,
        };
        parsed.ok_or_else(invalid)
    }
}

serde_as_text!(AdminOperation);

impl AdminOperation {
    /// Parses the name of a resource, followed by at least one `key=value`.
    fn parse_set(words: &[&str]) -> Option<Self> {
        let (resource, configs) = words.split_at(words.iter().position(|word| word.contains('='))?);
        let pair = |config: &&str| config.split_once('=').map(|(key, value)| (key.into(), value.into()));
        let configs = configs.iter().map(pair).collect::<Option<_>>()?;
        Some(Self::set(parse_resource(resource)?, configs))
    }

    /// Returns the operation that sets these configs of a resource.
    pub fn set(resource: ConfigResource, configs: Vec<(String, String)>) -> Self {
        match resource {
            ConfigResource::Topic(topic) => Self::Set(topic, configs),
            ConfigResource::Broker(id) => Self::SetBroker(id, configs),
            ConfigResource::Group(group) => Self::SetGroup(group, configs),
            ConfigResource::BrokerLoggers(_) | ConfigResource::ClientMetrics(_) => unreachable!("{NO_SYNTAX}"),
        }
    }

    /// Returns whether a `set` takes a value from the state of the run.
    pub fn has_boundary(&self) -> bool {
        let mut values = self.config_changes().into_iter().filter_map(|change| change.value);
        values.any(|value| Boundary::parse(&value).is_some())
    }

    /// Returns the configs that a `set` or an `unset` changes.
    pub fn config_changes(&self) -> Vec<DynamicConfigChange> {
        let (resource, configs) = match self {
            Self::Set(topic, configs) => (ConfigResource::Topic(topic.clone()), configs),
            Self::SetBroker(id, configs) => (ConfigResource::Broker(*id), configs),
            Self::SetGroup(group, configs) => (ConfigResource::Group(group.clone()), configs),
            Self::Unset(resource, key) => {
                return vec![DynamicConfigChange { resource: resource.clone(), key: key.clone(), value: None }];
            }
            _ => return Vec::new(),
        };
        let change = |(key, value)| DynamicConfigChange { resource: resource.clone(), key, value: Some(value) };
        configs.iter().cloned().map(change).collect()
    }
}

const NO_SYNTAX: &str = "scenarios have no syntax for log levels or a subscription to client metrics";

fn parse_resource(words: &[&str]) -> Option<ConfigResource> {
    match words {
        [topic] => Some(ConfigResource::Topic((*topic).into())),
        ["all", "brokers"] => Some(ConfigResource::Broker(None)),
        ["broker", id] => Some(ConfigResource::Broker(Some(BrokerId(id.parse().ok()?)))),
        ["group", name] => Some(ConfigResource::Group((*name).into())),
        _ => None,
    }
}

/// Checks that a resource can have a dynamic config with this name.
fn check_dynamic_key(resource: &ConfigResource, name: &str) -> Result<(), String> {
    let scope = match resource {
        ConfigResource::Topic(_) => ConfigScope::Topic,
        ConfigResource::Broker(_) => ConfigScope::Broker,
        ConfigResource::Group(_) => ConfigScope::Group,
        ConfigResource::BrokerLoggers(_) | ConfigResource::ClientMetrics(_) => unreachable!("{NO_SYNTAX}"),
    };
    let key = lookup_key(scope, name).map_err(|error| error.to_string())?;
    if scope == ConfigScope::Broker && !dynamic::is_dynamic(key) {
        return Err(needs_restart(name));
    }
    Ok(())
}

fn needs_restart(name: &str) -> String {
    format!("{name} cannot change while a broker runs: write it in the 'properties' of a 'rolling-restart'")
}

/// Returns the configs whose values are known before the run, and checks the keys of the others.
fn without_boundaries(
    resource: &ConfigResource,
    configs: &[(String, String)],
) -> Result<Vec<(String, String)>, String> {
    let (relative, known): (Vec<_>, Vec<_>) =
        configs.iter().cloned().partition(|(_, value)| Boundary::parse(value).is_some());
    relative.iter().try_for_each(|(name, _)| check_dynamic_key(resource, name))?;
    Ok(known)
}

impl Scenario {
    fn is_streams_group(&self, name: &str) -> bool {
        self.internal_workloads(InternalKind::Streams).any(|load| load.streams_group() == name)
    }

    /// Returns the operations of the timeline, in the order of its steps.
    pub fn operations(&self) -> impl Iterator<Item = &AdminOperation> {
        self.timeline.iter().filter_map(|step| step.operation.as_ref())
    }

    /// Returns what the timeline does to configs. The properties of a restart count as the defaults of all brokers.
    pub fn config_changes(&self) -> impl Iterator<Item = DynamicConfigChange> {
        let of_restart = |(key, value): (&String, &String)| DynamicConfigChange {
            resource: ConfigResource::Broker(None),
            key: key.clone(),
            value: Some(value.clone()),
        };
        self.operations().flat_map(AdminOperation::config_changes).chain(self.restart_properties().map(of_restart))
    }

    /// Checks that the topics, brokers and configs of an operation exist.
    ///
    /// # Errors
    /// Names the first that does not, or an invalid value.
    pub fn check_operation(&self, operation: &AdminOperation) -> Result<(), String> {
        let check_broker = |id: &BrokerId| match (1..=self.cluster.brokers).contains(&id.0) {
            true => Ok(()),
            false => Err(format!("broker {id} does not exist: write an id from 1 to {}", self.cluster.brokers)),
        };
        let groups = Vec::from_iter(self.workloads.iter().filter(|it| it.kind().joins_group()).map(|it| it.group()));
        match operation {
            AdminOperation::Elect(tp)
            | AdminOperation::ElectUncleanly(tp)
            | AdminOperation::Cancel(tp)
            | AdminOperation::Delete(tp, _) => self.check_partition(tp),
            AdminOperation::Reassign(tp, brokers) => {
                self.check_partition(tp).and_then(|()| brokers.iter().try_for_each(check_broker))
            }
            // Their rules are about all steps of a topic, which `check_order_of_topic_steps` compares.
            AdminOperation::CreateTopic(_) | AdminOperation::DeleteTopic(_) => Ok(()),
            AdminOperation::Grow(topic, count) => match self.check_topic_name(topic)? {
                initial if *count < initial => Err(format!(
                    "{topic} has {initial} partitions, and neither Kafka nor gregor can remove one: write a higher number"
                )),
                _ => Ok(()),
            },
            AdminOperation::Throttle(topic, _) => self.check_topic_name(topic).map(drop),
            AdminOperation::Set(topic, configs) => {
                self.check_topic_name(topic)?;
                let configs = without_boundaries(&ConfigResource::Topic(topic.clone()), configs)?;
                configs.iter().try_for_each(|(name, value)| PropertyOwner::Topic.check_used(name, value))
            }
            AdminOperation::SetBroker(id, configs) => {
                id.iter().try_for_each(check_broker)?;
                let configs = without_boundaries(&ConfigResource::Broker(*id), configs)?;
                let is_static =
                    |name: &str| lookup_key(ConfigScope::Broker, name).is_ok_and(|it| !dynamic::is_dynamic(it));
                if let Some((name, _)) = configs.iter().find(|(name, _)| is_static(name)) {
                    return Err(needs_restart(name));
                }
                dynamic::validate(&configs.iter().cloned().collect()).map_err(|error| error.to_string())?;
                // Unlike a properties file, a step that cordons one broker names the disks of this run.
                let mut others = configs.iter().filter(|(name, _)| id.is_none() || name != cordon::KEY);
                others.try_for_each(|(name, value)| PropertyOwner::Server.check_used(name, value))
            }
            AdminOperation::Unset(resource, key) => {
                self.check_operation(&AdminOperation::set(resource.clone(), Vec::new()))?;
                check_dynamic_key(resource, key)
            }
            AdminOperation::SetGroup(name, _)
                if !groups.is_empty() && !groups.contains(name) && !self.is_streams_group(name) =>
            {
                Err(unknown("group", name, groups.iter().map(String::as_str)))
            }
            AdminOperation::SetGroup(_, configs) => {
                configs.iter().try_for_each(|(name, value)| self.check_group_config(name, value))
            }
            AdminOperation::ResetShareGroup(name, ..) | AdminOperation::DeleteShareGroup(name, _)
                if self.share_workloads().all(|load| load.group() != *name) =>
            {
                Err(format!("'{name}' is not a share group: write it as the group.id of a \"share\" workload"))
            }
            AdminOperation::ResetShareGroup(_, tp, _) => self.check_partition(tp),
            AdminOperation::DeleteShareGroup(_, topic) => {
                topic.iter().try_for_each(|it| self.check_topic_name(it).map(drop))
            }
            AdminOperation::Move(..) if self.cluster.log_directories < 2 => {
                Err("a move needs several log directories: write log_directories = 2 in [cluster]".into())
            }
            AdminOperation::Move(tp, id) => self.check_partition(tp).and_then(|()| check_broker(id)),
            AdminOperation::Unregister(id) => check_broker(id),
            AdminOperation::Finalize(..) => Ok(()),
        }
    }
}

impl fmt::Display for AdminOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateTopic(topic) => write!(f, "create topic {}", topic.name),
            Self::DeleteTopic(name) => write!(f, "delete topic {name}"),
            Self::Elect(name) => write!(f, "elect {name}"),
            Self::ElectUncleanly(name) => write!(f, "elect {name} uncleanly"),
            Self::Cancel(name) => write!(f, "cancel {name}"),
            Self::Move(name, broker_id) => write!(f, "move {name} on {broker_id}"),
            Self::Grow(topic, count) => write!(f, "grow {topic} to {count}"),
            Self::Throttle(topic, Some(rate)) => write!(f, "throttle {topic} to {rate}"),
            Self::Throttle(topic, None) => write!(f, "unthrottle {topic}"),
            Self::Reassign(name, brokers) => {
                let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
                write!(f, "reassign {name} to {}", brokers.join(","))
            }
            Self::Set(topic, configs) => write_set(f, topic, configs),
            Self::SetBroker(None, configs) => write_set(f, "all brokers", configs),
            Self::SetBroker(Some(id), configs) => write_set(f, &format!("broker {id}"), configs),
            Self::SetGroup(name, configs) => write_set(f, &format!("group {name}"), configs),
            Self::Unset(ConfigResource::Topic(topic), key) => write!(f, "unset {topic} {key}"),
            Self::Unset(ConfigResource::Broker(None), key) => write!(f, "unset all brokers {key}"),
            Self::Unset(ConfigResource::Broker(Some(id)), key) => write!(f, "unset broker {id} {key}"),
            Self::Unset(ConfigResource::Group(name), key) => write!(f, "unset group {name} {key}"),
            Self::Unset(ConfigResource::BrokerLoggers(_) | ConfigResource::ClientMetrics(_), _) => {
                unreachable!("{NO_SYNTAX}")
            }
            Self::Finalize(feature, level) if feature == METADATA_VERSION => write!(f, "finalize {level}"),
            Self::Finalize(feature, level) => write!(f, "finalize {feature}={level}"),
            Self::ResetShareGroup(group, name, offset) => write!(f, "reset share group {group} {name} to {offset}"),
            Self::DeleteShareGroup(group, None) => write!(f, "delete share group {group}"),
            Self::DeleteShareGroup(group, Some(topic)) => write!(f, "delete share group {group} offsets of {topic}"),
            Self::Unregister(broker_id) => write!(f, "unregister {broker_id}"),
            Self::Delete(name, None) => write!(f, "delete {name}"),
            Self::Delete(name, Some(before)) => write!(f, "delete {name} to {before}"),
        }
    }
}

fn write_set(f: &mut fmt::Formatter<'_>, resource: &str, configs: &[(String, String)]) -> fmt::Result {
    write!(f, "set {resource}")?;
    configs.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenario_rejects_move_and_directory_faults_with_one_log_directory() {
        let faults = ["directory-unreadable", "directory-left-out"].map(|it| format!("fault = '{it}'\nnode = '1'"));
        for step in faults.iter().map(String::as_str).chain(["operation = 'move orders-0 on 1'"]) {
            let parse = |count: i32| {
                let cluster = format!("title = 't'\nduration = '9s'\n[cluster]\nlog_directories = {count}");
                Scenario::parse(&format!("{cluster}\n[[topic]]\nname = 'orders'\n[[timeline]]\nat = '1s'\n{step}"))
            };
            assert_eq!(parse(2).err(), None);
            assert!(parse(1).unwrap_err().to_string().contains("write log_directories = 2"), "{step}");
        }
    }

    #[test]
    fn parse_round_trips_valid_operations_and_rejects_invalid_ones() {
        for words in [
            "create topic orders",
            "delete topic orders",
            "elect my-topic-3",
            "elect orders-0 uncleanly",
            "reassign orders-0 to 1,2,4",
            "cancel orders-0",
            "move orders-0 on 2",
            "grow orders to 5",
            "throttle orders to 2000",
            "unthrottle orders",
            "set orders min.insync.replicas=2 retention.ms=100",
            "set broker retention.ms=100",
            "set broker 2 log.roll.ms=5000",
            "set all brokers log.roll.ms=5000",
            "set group readers consumer.session.timeout.ms=50000",
            "unset orders retention.ms",
            "unset broker 2 log.roll.ms",
            "unset all brokers log.roll.ms",
            "unset group readers consumer.session.timeout.ms",
            "delete orders-0 to 40",
            "delete orders-0",
            "unregister 3",
            "reset share group workers orders-0 to 40",
            "delete share group workers",
            "delete share group workers offsets of orders",
            "finalize 33",
            "finalize transaction.version=2",
        ] {
            assert_eq!(words.parse::<AdminOperation>().expect("the operation parses").to_string(), words);
        }
        for invalid in [
            "",
            "elect",
            "elect orders",
            "reassign orders-0 to",
            "reassign orders-0 to a,b",
            "set orders",
            "set orders a",
            "unset orders",
            "unset orders retention.ms=1",
            "grow orders to many",
        ] {
            assert!(invalid.parse::<AdminOperation>().is_err(), "{invalid}");
        }
    }
}
