//! Finds the topics that an interrupted move has left with a temporary `min.insync.replicas`.

use super::{ClusterHealth, is_under_replicated};
use crate::placement::MinIsr;
use client::Admin;

impl ClusterHealth {
    /// Describes each topic whose copy has ended, and which acknowledges with fewer replicas than it should. Leaves out
    /// those whose configuration cannot be read.
    pub(super) async fn find_lowered_min_isr(&self, admin: &Admin) -> Vec<String> {
        let most_replicas = |name: &str| self.topics.get(name)?.partitions.iter().map(|it| it.replicas.len()).max();
        let in_sync = self.topics.iter().filter(|(_, topic)| !topic.partitions.iter().any(is_under_replicated));
        let replicated = in_sync.map(|(name, _)| name.clone()).filter(|name| most_replicas(name) > Some(1));

        let mut messages = Vec::new();
        for (topic, setting) in MinIsr::describe(admin, Vec::from_iter(replicated)).await.unwrap_or_default() {
            if let Ok(Some(MinIsr { temporary: Some(count), inherited, .. })) = setting
                && count < inherited
                && Some(count) < most_replicas(&topic)
            {
                let key = MinIsr::KEY;
                messages.push(format!(
                    "an interrupted move has left topic {topic} with {key}={count} instead of {inherited}: run that \
                     command again, or `gregor config delete {key} --topic {topic}`"
                ));
            }
        }
        messages
    }
}
