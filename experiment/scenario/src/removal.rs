//! Pure. Determines whether retention, compaction or DeleteRecords may remove records in a scenario without notice to its
//! clients.

use crate::{AdminOperation, InternalKind, Scenario, TopicSpec};
use client::admin::ConfigResource;
use history::outcomes::{RecordRemoval, TopicRemoval};
use metadata::config::{broker_keys, topic_keys};

/// Returns the kind of removal that a topic or broker config enables.
fn removal_by(name: &str, value: &str) -> RecordRemoval {
    let name = name.strip_prefix("log.").unwrap_or(name);
    match name {
        "cleanup.policy" if value.contains("compact") => RecordRemoval::Compaction,
        _ if name.starts_with("retention.") && name != "retention.check.interval.ms" && value != "-1" => {
            RecordRemoval::Deletion
        }
        _ => RecordRemoval::None,
    }
}

impl Scenario {
    /// Returns whether a topic is compacted when it is created.
    pub fn is_compacted(&self, topic: &TopicSpec) -> bool {
        let policy = topic
            .properties
            .get(topic_keys::CLEANUP_POLICY.name())
            .or(self.cluster.properties.get(broker_keys::LOG_CLEANUP_POLICY.name()));
        policy.is_some_and(|policy| policy.contains("compact"))
    }

    /// Returns how the brokers may remove the records of one topic.
    pub fn removal_from(&self, name: &str) -> TopicRemoval {
        let Some(topic) = self.topic(name) else { return TopicRemoval::default() };
        // A topic without a policy takes DeleteRecords too.
        let may_delete = self.any_policy(topic, |policy| policy.contains("delete") || !policy.contains("compact"));
        let deletes = may_delete && self.removal() == RecordRemoval::Deletion;
        TopicRemoval { deletes, compacts: self.may_have_policy(topic, "compact") }
    }

    /// Returns whether a topic's `cleanup.policy` has this word at the start, or after an operation.
    pub fn may_have_policy(&self, topic: &TopicSpec, word: &str) -> bool {
        self.any_policy(topic, |policy| policy.contains(word))
    }

    fn any_policy(&self, topic: &TopicSpec, matches: impl Fn(&str) -> bool) -> bool {
        let own_key = topic_keys::CLEANUP_POLICY.name();
        let default_key = broker_keys::LOG_CLEANUP_POLICY.name();
        let mut own = vec![topic.properties.get(own_key).cloned()];
        let mut defaults = vec![self.cluster.properties.get(default_key).map_or("delete", String::as_str).to_owned()];
        for change in self.config_changes() {
            if change.key == default_key {
                defaults.extend(change.value);
            } else if change.key == own_key && change.resource == ConfigResource::Topic(topic.name.clone()) {
                own.push(change.value);
            }
        }

        let is_inherited = own.contains(&None) && defaults.iter().any(|policy| matches(policy));
        is_inherited || own.iter().flatten().any(|policy| matches(policy))
    }

    /// Returns whether a group may lack a valid position without a fault: records are deleted, or a partition is new.
    pub fn may_invalidate_positions(&self) -> bool {
        self.removal() == RecordRemoval::Deletion || self.changes_replicas()
    }

    /// Returns the most destructive kind of removal that can happen in a run.
    pub fn removal(&self) -> RecordRemoval {
        let Self { cluster, topics, .. } = self;
        let per_node = cluster.node_properties.values().chain([&cluster.properties]);
        let configs = topics.iter().map(|topic| &topic.properties).chain(per_node).flat_map(|all| all.iter());
        let by_configs = configs.chain(self.restart_properties()).map(|(name, value)| removal_by(name, value));
        let deletes = self.has_internal_workload(&[InternalKind::DeleteRecords]);
        let by_workloads = deletes.then_some(RecordRemoval::Deletion);
        let by_operations = self.operations().map(|operation| match operation {
            AdminOperation::Delete(..) | AdminOperation::DeleteTopic(_) => RecordRemoval::Deletion,
            AdminOperation::Set(_, configs) | AdminOperation::SetBroker(_, configs) => {
                configs.iter().map(|(name, value)| removal_by(name, value)).max().unwrap_or(RecordRemoval::None)
            }
            _ => RecordRemoval::None,
        });
        by_configs.chain(by_workloads).chain(by_operations).max().unwrap_or(RecordRemoval::None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_reflects_topic_configs_broker_configs_and_operations() {
        let removal = |top: &str, topic: &str| {
            let text = format!("title = \"t\"\nduration = \"1s\"\n{top}\n[[topic]]\nname = \"orders\"\n{topic}");
            Scenario::parse(&text).expect("the scenario is valid").removal()
        };
        let topic = |config: &str| removal("", &format!("[topic.properties]\n{config}"));
        let operation = |what: &str| removal(&format!("timeline = [{{ at = \"0s\", operation = \"{what}\" }}]"), "");
        assert_eq!(topic("\"segment.bytes\" = \"1024\""), RecordRemoval::None);
        assert_eq!(topic("\"cleanup.policy\" = \"compact\""), RecordRemoval::Compaction);
        assert_eq!(topic("\"retention.ms\" = \"2000\""), RecordRemoval::Deletion);
        let broker_config = "[cluster.properties]\n\"log.retention.bytes\" = \"2000\"";
        assert_eq!(removal("", broker_config), RecordRemoval::Deletion);
        assert_eq!(operation("set orders retention.ms=1000"), RecordRemoval::Deletion);
        assert_eq!(operation("set orders cleanup.policy=compact"), RecordRemoval::Compaction);
        assert_eq!(operation("set broker 2 log.retention.ms=1000"), RecordRemoval::Deletion);
        assert_eq!(operation("delete orders-0 to 40"), RecordRemoval::Deletion);
    }
}
