//! Followers whose appends are slow. After one such append, a partition appends in a task of its own and stays out of
//! the fetches meanwhile, so that the fetcher goes on with the others. One quick append ends that.

use super::{FetchStep, Fetcher, process_partition};
use crate::partition::{Partition, position::FollowerPosition};
use protocol::messages::fetch_response::PartitionData;
use runtime::{task, time};
use std::{sync::Arc, time::Duration};

/// The duration from which an append is slow. It is twice the time for which a partition then misses the fetches.
const SLOW_APPEND: Duration = Duration::from_millis(100);

impl Fetcher {
    /// Applies one partition of a fetch response, or returns `None` if another task does that.
    pub(super) fn process_unless_slow(
        &self,
        partition: &Arc<Partition>,
        sent: &FollowerPosition,
        data: &PartitionData,
    ) -> Option<FetchStep> {
        let tp = partition.id();
        let has_records = data.records.as_ref().is_some_and(|records| !records.is_empty());
        if !has_records || !self.followed.pause_if_slow(&tp, sent.leader_epoch) {
            let (step, is_slow) = timed(partition, sent, data);
            if is_slow {
                self.followed.set_slow(&tp, sent.leader_epoch, true);
            }
            return Some(step);
        }
        self.charge_throttle(partition, data);
        let followed = self.followed.clone();
        let partition = partition.clone();
        let sent = *sent;
        let data = data.clone();
        task::spawn_critical("slow-follower-append", async move {
            // After any other step the fetcher gets the same records again, and takes that step itself.
            let (step, is_slow) = task::will_block(|| timed(&partition, &sent, &data));
            followed.set_slow(&tp, sent.leader_epoch, is_slow);
            if let FetchStep::Done { has_caught_up, .. } = step {
                followed.on_success(&tp, sent.leader_epoch, has_caught_up);
            }
        });
        None
    }
}

/// Applies one partition of a fetch response, and also returns whether that was a slow success.
fn timed(partition: &Arc<Partition>, sent: &FollowerPosition, data: &PartitionData) -> (FetchStep, bool) {
    let started = time::now();
    let step = process_partition(partition, sent, data);
    let is_slow = matches!(step, FetchStep::Done { .. }) && started.elapsed() >= SLOW_APPEND;
    (step, is_slow)
}
