//! Gives a service's groups the offsets that an earlier deployment would have left.
//!
//! The user need not name the groups: the first request that names one waits until its offsets are committed.

use super::Shared;
use crate::journal::Process;
use client::{Admin, ClientError, Offset, OffsetAndMetadata};
use protocol::api::{self, ApiKey};
use std::time::Duration;

/// The requests with which a consumer can begin to use its group.
const FIRST_REQUESTS: [ApiKey; 5] = [
    api::FIND_COORDINATOR,
    api::JOIN_GROUP,
    api::CONSUMER_GROUP_HEARTBEAT,
    api::STREAMS_GROUP_HEARTBEAT,
    api::OFFSET_FETCH,
];
/// How long the admin client retries.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

impl Shared {
    /// Commits the start of the input for each group that a request is the first to name.
    pub(super) async fn commit_first_offsets(&self, process: Process, api: ApiKey, groups: &[String]) {
        let is_share = api == api::SHARE_GROUP_HEARTBEAT && !self.service.topic.is_empty();
        let is_wanted = is_share || (self.service.committed_offsets && FIRST_REQUESTS.contains(&api));
        // Offsets would hide the loss of a service that makes up a new group at each start.
        if !is_wanted || process.incarnation > 1 {
            return;
        }
        if is_share && self.service.committed_offsets {
            let why = "it joins a share group, which has no committed offsets: remove --committed-offsets";
            self.update(|state| state.give_up(why.into()));
            return;
        }
        let _turn = self.first_commit.lock().await;
        for group in groups {
            if group.is_empty() || self.state.lock().journal.groups_with_offsets.contains(group) {
                continue;
            }
            let admin = Admin::new(self.client(), COMMIT_TIMEOUT);
            let result = match is_share {
                true => self.create_share_group(&admin, group).await,
                false => self.create_consumer_group(&admin, group).await,
            };
            if let Err(error) = result {
                self.update(|state| state.give_up(format!("its group '{group}' cannot be set up: {error}")));
            }
            self.state.lock().journal.groups_with_offsets.insert(group.clone());
        }
    }

    async fn create_consumer_group(&self, admin: &Admin, group: &str) -> Result<(), ClientError> {
        // The topics of a run start empty.
        let start = OffsetAndMetadata { offset: Offset(0), leader_epoch: None, metadata: String::new() };
        let offsets = self.state.lock().journal.partitions.keys().map(|tp| (tp.clone(), start.clone())).collect();
        admin.alter_group_offsets(group, &offsets).await?.into_values().collect()
    }
}
