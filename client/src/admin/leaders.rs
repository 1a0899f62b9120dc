//! Leader lookup and retries for admin requests that concern partitions, with one request per leader.

use super::{ATTEMPT_TIMEOUT, Admin, back_off, metadata_request};
use crate::ClientError;
use crate::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::{MetadataResponse, Request};
use runtime::time;

/// The result for each partition of a call.
pub type LeaderResults<T> = SortedMap<PartitionName, Result<T, ClientError>>;

impl Admin {
    /// Sends each leader the request for its partitions, and returns a result for every partition. Follows leader
    /// changes until the timeout.
    pub(super) async fn call_leaders<R: Request + Clone, T>(
        &self,
        mut remaining: SortedSet<PartitionName>,
        request: impl Fn(&[PartitionName]) -> R,
        parse: impl Fn(&R::Response) -> LeaderResults<T>,
    ) -> Result<LeaderResults<T>, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut results = LeaderResults::new();
        let mut failures = 0u32;
        loop {
            let topics: SortedSet<&str> = remaining.iter().map(|name| &*name.topic).collect();
            let lookup = metadata_request(topics.into_iter());
            let metadata = self.call(&lookup, deadline).await?;
            for (leader, partitions) in by_leader(&metadata, &remaining, &mut results) {
                let attempt_deadline = deadline.min(time::now() + ATTEMPT_TIMEOUT);
                match self.call_broker(leader, &request(&partitions), attempt_deadline).await {
                    Ok(response) => results.extend(parse(&response)),
                    Err(error) => results.extend(partitions.into_iter().map(|name| (name, Err(error.clone())))),
                }
            }
            remaining.retain(|name| match results.get(name) {
                // An unknown topic is not retried, although a fetch would retry it.
                Some(Err(error)) => error.is_retriable() && error.code() != Some(ErrorCode::UnknownTopicOrPartition),
                Some(Ok(_)) => false,
                None => true,
            });
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                for name in remaining {
                    let no_leader =
                        ClientError::NoLeader { topic: name.topic.to_string(), partition: name.partition.0 };
                    results.entry(name).or_insert(Err(no_leader));
                }
                return Ok(results);
            }
        }
    }
}

/// Groups the partitions that have a leader by that leader, and records an error for each one whose lookup failed.
fn by_leader<T>(
    metadata: &MetadataResponse,
    partitions: &SortedSet<PartitionName>,
    results: &mut LeaderResults<T>,
) -> SortedMap<BrokerId, Vec<PartitionName>> {
    let topics: SortedMap<&str, _> =
        metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic))).collect();
    let unknown = || ClientError::Broker { code: ErrorCode::UnknownTopicOrPartition, message: None };
    let leader_of = |name: &PartitionName| {
        let topic = topics.get(&*name.topic).ok_or_else(unknown)?;
        ClientError::check(topic.error_code, None)?;
        let partition = topic.partitions.iter().find(|partition| partition.partition_index == name.partition.0);
        Ok(BrokerId::from_wire(partition.ok_or_else(unknown)?.leader_id.0))
    };
    let mut led: SortedMap<BrokerId, Vec<PartitionName>> = SortedMap::new();
    for name in partitions {
        match leader_of(name) {
            Ok(Some(leader)) => led.entry(leader).or_default().push(name.clone()),
            Ok(None) => {}
            Err(error) => drop(results.insert(name.clone(), Err(error))),
        }
    }
    led
}
