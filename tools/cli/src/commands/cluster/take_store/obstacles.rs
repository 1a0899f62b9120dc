//! Pure. What a take-over would lose of the object store, because the cluster's metadata is older than the store's.

use administration::shell;
use metadata::config::retention::Retention;
use protocol::internal::{RemoteTierReport, StoredTopicReport};

/// A topic as the cluster's metadata has it.
#[derive(Clone, Copy)]
pub(super) struct KnownTopic {
    pub partition_count: usize,
    /// `None` if the user may not read the configs.
    pub retention: Option<Retention>,
}

/// Returns what must be corrected in the topic `name` by the report on one of its partitions, and how. The texts name no
/// partition, so that the equal ones of a topic can be merged.
pub(super) fn find(name: &str, topic: KnownTopic, report: &RemoteTierReport) -> Vec<String> {
    let mut obstacles = Vec::new();
    let mut raised = Vec::new();
    match &report.stored_topic {
        Some(StoredTopicReport::NothingNewer) => return obstacles,
        Some(StoredTopicReport::Unread) => {
            return vec![format!("a leader of {name} has not read the object store yet: see `gregor doctor`")];
        }
        Some(StoredTopicReport::Forgotten) => {
            return vec![format!(
                "{name} was tiered after the backup, and has records in the store: enable tiered storage again, as `gregor \
                 doctor` advises"
            )];
        }
        Some(StoredTopicReport::Found(partition_count, configs)) => {
            if *partition_count > topic.partition_count {
                let command = shell::command("topic alter", name, &["--partitions", &partition_count.to_string()], &[]);
                obstacles.push(format!("{name} has more partitions in the store: add them again with `{command}`"));
            }
            let stored = Retention::of(|key| configs.iter().find(|(name, _)| name == key).map(|(_, value)| &**value));
            raised = topic.retention.map(|retention| retention.raised_to(stored)).unwrap_or_default();
        }
        // A leader of version 0.3.0 says only what has expired.
        None => {}
    }

    if !raised.is_empty() {
        let configs = Vec::from_iter(raised.iter().map(|(key, value)| format!("{key}={value}"))).join(" ");
        obstacles.push(format!(
            "{name} has a shorter retention than the store has noted, and would delete records there: run `gregor config \
             set {configs} --topic {name}`"
        ));
    } else if report.restore.expired.is_some() {
        obstacles.push(format!(
            "the retention of {name} would delete records from the store at once: raise its retention.ms or \
             retention.bytes to keep them"
        ));
    }
    obstacles
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{ids::Offset, internal::RestoreReport};

    fn obstacles(stored_topic: Option<StoredTopicReport>, has_expired: bool) -> String {
        let restore = RestoreReport { expired: has_expired.then_some(Offset(0)..Offset(5)), ..Default::default() };
        let topic = KnownTopic { partition_count: 2, retention: Some(Retention::new(true, 10, -1)) };
        find("orders", topic, &RemoteTierReport { stored_topic, restore, ..Default::default() }).join("\n")
    }

    fn found(partition_count: usize, retention_ms: &str) -> Option<StoredTopicReport> {
        Some(StoredTopicReport::Found(partition_count, vec![("retention.ms".to_owned(), retention_ms.to_owned())]))
    }

    #[test]
    fn metadata_that_is_behind_the_store_is_an_obstacle() {
        assert_eq!(obstacles(found(2, "10"), false), "");
        assert!(obstacles(found(2, "11"), false).contains("`gregor config set retention.ms=11 --topic orders`"));
        assert!(obstacles(found(3, "10"), false).contains("--partitions 3"));
        assert!(obstacles(Some(StoredTopicReport::Forgotten), false).contains("enable tiered storage again"));
        assert!(obstacles(Some(StoredTopicReport::Unread), false).contains("has not read"));
    }

    #[test]
    fn expired_records_are_an_obstacle_unless_the_store_has_nothing_newer() {
        assert!(obstacles(found(2, "10"), true).contains("at once"));
        assert!(obstacles(None, true).contains("at once"));
        assert_eq!(obstacles(Some(StoredTopicReport::NothingNewer), true), "");
    }
}
