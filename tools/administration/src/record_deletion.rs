//! Deletes the first records of a topic's partitions.
//!
//! Each leader deletes by itself, and nothing can undo that. So every leader is asked for its offsets first, and nothing
//! is deleted unless all can do their part. If one fails after that, the failure says what is gone.

use crate::{
    changes::{ChangeFailure, explain},
    log_ranges, shell,
    text::some_of,
};
use client::{Admin, BrokerId, ClientError, ErrorCode, Offset, PartitionIndex, PartitionName, cluster::Cluster};
use collections::SortedMap;
use runtime::time;
use std::time::Duration;

/// The time that a leader gets to show that it responds.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Which records to delete.
#[derive(Clone, Debug)]
pub struct RecordDeletion {
    /// The name of the topic.
    pub topic: String,
    /// `None` is every partition.
    pub partition: Option<PartitionIndex>,
    /// The first offset to keep. `None` keeps nothing below the high watermark.
    pub before: Option<Offset>,
    /// How long to wait for partitions that have no leader.
    pub patience: Duration,
}

impl RecordDeletion {
    /// Deletes the records, and returns the new log start offsets.
    ///
    /// # Errors
    /// A partition has no leader that responds, lacks the offset, or refuses.
    pub async fn run(
        &self,
        cluster: &Cluster,
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, Offset>, ChangeFailure> {
        let admin = Admin::new(cluster.clone(), timeout);
        let partitions = Box::pin(self.check(cluster, &admin)).await.map_err(ChangeFailure::not_done)?;

        let wanted = partitions.into_iter().map(|tp| (tp, self.before)).collect();
        let mut starts = SortedMap::new();
        let mut failed = Vec::new();
        for (tp, result) in Box::pin(admin.delete_records(&wanted)).await? {
            match result {
                Ok(start) => drop(starts.insert(tp, start)),
                Err(error) => failed.push((tp.to_string(), self.failure(error))),
            }
        }

        let names = Vec::from_iter(starts.keys());
        let done = (!names.is_empty()).then(|| format!("deleted the records of {}", some_of(&names)));
        ChangeFailure::of_parts(done, &failed).map_or(Ok(starts), Err)
    }

    /// Returns the partitions with their leaders, once each has one.
    async fn leaders(&self, admin: &Admin) -> Result<Vec<(PartitionName, BrokerId)>, String> {
        let topic = &self.topic;
        let started_at = time::now();
        loop {
            let described = admin.describe_topics(std::slice::from_ref(topic)).await.and_then(|mut found| {
                found.remove(topic).unwrap_or_else(|| Err(ClientError::UnknownTopic { topic: topic.clone() }))
            });
            let mut led = Vec::new();
            let mut leaderless = Vec::new();
            for partition in described.map_err(|error| explain(&error))?.partitions {
                let tp = PartitionName::new(topic, partition.partition);
                match partition.leader {
                    _ if self.partition.is_some_and(|only| only != tp.partition) => {}
                    Some(leader) => led.push((tp, leader)),
                    None => leaderless.push(tp),
                }
            }

            if leaderless.is_empty() {
                return Ok(led);
            }
            if started_at.elapsed() >= self.patience {
                let describe = shell::command("topic describe", topic, &[], &[]);
                return Err(format!(
                    "no broker leads {}: start a replica that `{describe}` lists",
                    some_of(&leaderless)
                ));
            }
            time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the partitions, if each is ready for the deletion.
    async fn check(&self, cluster: &Cluster, admin: &Admin) -> Result<Vec<PartitionName>, String> {
        let led = self.leaders(admin).await?;
        let mut partitions = Vec::new();
        for (tp, range) in log_ranges::list(cluster, led, CHECK_TIMEOUT).await {
            let end = range.map_err(|error| format!("cannot ask the leader of {tp}: {}", explain(&error)))?.end;
            if self.before.is_some_and(|before| before > end || before < Offset::ZERO) {
                return Err(format!("{tp} ends at offset {end}: write an offset from 0 to that, or -1 for its end"));
            }
            partitions.push(tp);
        }
        Ok(partitions)
    }

    fn failure(&self, error: ClientError) -> ChangeFailure {
        // The response has no message, and a broker has only this reason for the code.
        if error.code() != Some(ErrorCode::PolicyViolation) {
            return error.into();
        }
        let topic = format!("--topic={}", self.topic);
        let command = shell::command("config set", "cleanup.policy=compact,delete", &[&topic], &[]);
        ChangeFailure::not_done(format!(
            "a compacted topic loses records only to tombstones: write those, or run `{command}`, after which its \
             retention applies too"
        ))
    }
}
