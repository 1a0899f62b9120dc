//! Prepares a service's share groups, and follows their start offsets.

use super::{Shared, now};
use client::{
    Admin, ClientError, Offset,
    admin::{AlterConfigOp, AlterConfigOps, ConfigResource},
};
use collections::SortedMap;
use runtime::time;
use std::{sync::Arc, time::Duration};

/// How often the start offsets are read while the service is at work, and once it has been quiet for the longer time.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

impl Shared {
    /// Gives a new share group the service's `group_properties`, and starts it at the beginning of the input. It would
    /// otherwise start at the end (`share.auto.offset.reset`), at a moment that no message shows.
    pub(super) async fn create_share_group(&self, admin: &Admin, group: &str) -> Result<(), ClientError> {
        let set = |name: &str, value: &str| (name.to_owned(), AlterConfigOp::Set(value.to_owned()));
        let own: AlterConfigOps = self.service.group_properties.iter().map(|(name, value)| set(name, value)).collect();
        let mut changes = SortedMap::from([(ConfigResource::Group(group.to_owned()), own)]);
        if let Some(topic) = self.service.group_dead_letter_topic() {
            let enable = set("errors.deadletterqueue.group.enable", "true");
            changes.insert(ConfigResource::Topic(topic.to_owned()), [enable].into());
        }
        if !self.service.group_properties.is_empty() {
            admin.incremental_alter_configs(&changes, false).await?.into_values().collect::<Result<(), _>>()?;
        }
        let offsets = self.state.lock().journal.partitions.keys().map(|tp| (tp.clone(), Offset(0))).collect();
        admin.alter_share_group_offsets(group, &offsets).await?.into_values().collect()
    }
}

/// Keeps the start offsets in the journal current.
pub async fn follow(shared: Arc<Shared>) {
    shared.until(|state| state.began_at.filter(|_| !state.journal.share_groups.is_empty())).await;
    let admin = Admin::new(shared.client(), REQUEST_TIMEOUT);
    loop {
        let (groups, ends) = {
            let journal = &shared.state.lock().journal;
            let ends = journal.partitions.iter().map(|(tp, progress)| (tp.clone(), progress.end));
            (journal.share_groups.clone(), ends.collect::<SortedMap<_, _>>())
        };
        for (group, offsets) in admin.list_share_group_offsets(&groups).await {
            // A fault may have struck a coordinator. The next round asks again.
            for (tp, offset) in offsets.unwrap_or_default() {
                // The stored start offset may be one write behind, but the lag is not.
                let end = (offset.lag == Some(0)).then(|| ends.get(&tp).copied().unwrap_or(i64::MAX));
                if let Some(finished) = end.max(offset.start_offset.map(|start| start.0)) {
                    shared.update(|state| state.journal.finish_below(now(), &group, &tp, finished));
                }
            }
        }
        time::sleep(POLL_INTERVAL).await;
        let is_active = shared.until(|state| (now() < state.journal.active_at + SLOW_POLL_INTERVAL).then_some(()));
        time::timeout(SLOW_POLL_INTERVAL, is_active).await.ok();
    }
}
