//! Determines whether retention, compaction or DeleteRecords may remove records in a scenario without notice to its
//! clients.

use super::{Scenario, WorkloadKind};
pub use crate::invariants::RecordRemoval;
use crate::operations::AdminOperation;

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
    /// Returns the most destructive kind of removal that can happen in a run.
    pub fn removal(&self) -> RecordRemoval {
        let Self { cluster, topics, workloads, timeline, .. } = self;
        let per_node = cluster.node_properties.values().chain([&cluster.properties]);
        let configs = topics.iter().map(|topic| &topic.configs).chain(per_node).flatten();
        let by_configs = configs.map(|(name, value)| removal_by(name, value));
        let deletes = workloads.iter().any(|load| load.kind == WorkloadKind::DeleteRecords);
        let by_workloads = deletes.then_some(RecordRemoval::Deletion);
        let operations = timeline.iter().filter_map(|step| AdminOperation::parse(step.operation.as_deref()?).ok());
        let by_operations = operations.map(|operation| match operation {
            AdminOperation::Delete(..) => RecordRemoval::Deletion,
            AdminOperation::Set(_, configs) => {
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
            let text = format!("title = \"t\"\nlasts = \"1s\"\n{top}\n[[topic]]\nname = \"orders\"\n{topic}");
            Scenario::parse(&text).expect("the scenario is valid").removal()
        };
        let topic = |config: &str| removal("", &format!("[topic.configs]\n{config}"));
        let operation = |what: &str| removal(&format!("timeline = [{{ at = \"0s\", operation = \"{what}\" }}]"), "");
        assert_eq!(topic("\"segment.bytes\" = \"1024\""), RecordRemoval::None);
        assert_eq!(topic("\"cleanup.policy\" = \"compact\""), RecordRemoval::Compaction);
        assert_eq!(topic("\"retention.ms\" = \"2000\""), RecordRemoval::Deletion);
        let broker_config = "[cluster.properties]\n\"log.retention.bytes\" = \"2000\"";
        assert_eq!(removal("", broker_config), RecordRemoval::Deletion);
        assert_eq!(operation("set orders retention.ms=1000"), RecordRemoval::Deletion);
        assert_eq!(operation("set orders cleanup.policy=compact"), RecordRemoval::Compaction);
        assert_eq!(operation("delete orders-0 to 40"), RecordRemoval::Deletion);
    }
}
