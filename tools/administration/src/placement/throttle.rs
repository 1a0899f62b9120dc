//! The replication throttle of gregor's commands (KIP-73): a rate on each broker, and on each topic the replicas that
//! are being reassigned.
//!
//! The command writes its numbers with a leading zero, which brokers ignore. Thus a later run, also on another host,
//! recognizes the settings that a killed run has left, and no run changes or removes a setting of the user.

use super::{
    PlacementSession,
    survey::{self, PlacementSurvey, Reassignments},
};
use client::{
    BrokerId, ClientError, ErrorCode,
    admin::{AlterConfigOp, AlterConfigOps, ConfigEntry, ConfigResource},
};
use collections::{SortedMap, SortedSet};
use metadata::config::{ConfigSource, broker_keys, topic_keys, values::parse_list};

/// A broker's rates: as a leader, and as a follower.
pub const RATE_KEYS: [&str; 2] =
    [broker_keys::LEADER_REPLICATION_THROTTLED_RATE.name(), broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name()];
/// A topic's throttled replicas: the leaders, and the followers.
pub const REPLICA_KEYS: [&str; 2] = [
    topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.name(),
    topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name(),
];
/// The number of topics in one DescribeConfigs request.
const TOPICS_PER_REQUEST: usize = 500;

type Configs = SortedMap<String, ConfigEntry>;
/// The command's entries for each of [`REPLICA_KEYS`].
type ReplicaLists = [Vec<String>; 2];

/// The value of `--throttle`: bytes per second, or no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThrottleRate(pub Option<u64>);

/// Parses a rate such as `50MB`, `50MB/s` or `none`.
pub fn parse_rate(text: &str) -> Result<ThrottleRate, String> {
    if text == "none" {
        return Ok(ThrottleRate(None));
    }
    let rate = crate::text::parse_bytes(text.strip_suffix("/s").unwrap_or(text));
    let rate = rate.filter(|rate| *rate > 0 && i64::try_from(*rate).is_ok());
    rate.map(|rate| ThrottleRate(Some(rate)))
        .ok_or_else(|| "expected bytes per second, such as 500KB or 50MB, or none".to_owned())
}

/// The settings that this run or an earlier one has made.
#[derive(Default)]
pub struct ReplicationThrottle {
    /// The rate in bytes per second, if reassignments are throttled.
    pub rate: Option<u64>,
    /// The brokers on which the user, or another tool, has set a rate.
    pub with_own_rate: SortedSet<BrokerId>,
    /// The topics that may have entries, with those entries if they are certain.
    topics: SortedMap<String, Option<ReplicaLists>>,
    /// The rates that may be set.
    rates: SortedSet<(BrokerId, &'static str)>,
}

impl ReplicationThrottle {
    /// Finds the settings of an earlier run. If that run has left work, its rate applies unless `requested` replaces
    /// it. A rate alone is what a finished run could not remove from a broker that was down.
    pub async fn find(
        session: &PlacementSession,
        survey: &PlacementSurvey,
        requested: Option<ThrottleRate>,
    ) -> Result<Self, ClientError> {
        let mut found = Self::default();
        let earlier = found.adopt(session, survey).await?;
        let is_interrupted = !found.topics.is_empty() || !survey.running.is_empty();
        found.rate = requested.map_or(earlier.filter(|_| is_interrupted), |requested| requested.0);
        Ok(found)
    }

    /// Takes over the settings that other runs have made, and returns their rate.
    pub(super) async fn adopt(
        &mut self,
        session: &PlacementSession,
        survey: &PlacementSurvey,
    ) -> Result<Option<u64>, ClientError> {
        let mut earlier = None;
        for id in survey::live_brokers(session).await? {
            let configs = describe_broker(session, id).await?;
            for key in RATE_KEYS {
                if let Some(rate) = broker_value(&configs, key).flatten().filter(|rate| is_marked(rate)) {
                    self.rates.insert((id, key));
                    earlier = rate.parse().ok();
                } else if !self.may_change(&configs, id, key) {
                    self.with_own_rate.insert(id);
                }
            }
        }
        let topics: SortedSet<&str> = survey.partitions.keys().map(|tp| &*tp.topic).collect();
        for chunk in Vec::from_iter(topics).chunks(TOPICS_PER_REQUEST) {
            for (topic, lists) in describe_lists(session, chunk).await? {
                if lists.iter().any(|list| parse_list(list).any(is_marked_entry)) {
                    self.topics.insert(topic, None);
                }
            }
        }
        Ok(earlier)
    }

    /// Sets the rate on a broker, unless the user has set one there. Without a rate, removes that of an earlier run,
    /// which would still limit the replicas that the user lists.
    pub async fn limit(&mut self, session: &PlacementSession, id: BrokerId) -> Result<(), ClientError> {
        let Some(rate) = self.rate else {
            let has_rate = self.rates.iter().any(|(broker, _)| *broker == id);
            return if has_rate { self.remove_rates(session, id).await } else { Ok(()) };
        };
        let configs = describe_broker(session, id).await?;
        let mut changes = AlterConfigOps::new();
        for key in RATE_KEYS {
            if self.may_change(&configs, id, key) {
                self.rates.insert((id, key));
                changes.insert(key.to_owned(), AlterConfigOp::Set(format!("0{rate}")));
            } else {
                let value = broker_value(&configs, key).flatten().unwrap_or("(hidden)");
                (session.announce)(tracing::Level::WARN, &format!("broker {id} keeps its own {key}={value}"));
            }
        }
        alter(session, SortedMap::from([(ConfigResource::Broker(Some(id)), changes)])).await
    }

    /// Makes the topics list exactly the replicas of these reassignments, besides the user's entries.
    pub async fn cover(&mut self, session: &PlacementSession, running: &Reassignments) -> Result<(), ClientError> {
        let wanted = if self.rate.is_some() { replica_lists(running, "0") } else { SortedMap::new() };
        let is_current = |topic: &String| self.topics.get(topic).map(Option::as_ref) == wanted.get(topic).map(Some);
        let stale: SortedSet<String> =
            wanted.keys().chain(self.topics.keys()).filter(|topic| !is_current(topic)).cloned().collect();
        for chunk in Vec::from_iter(stale.iter().map(String::as_str)).chunks(TOPICS_PER_REQUEST) {
            let mut changes = SortedMap::new();
            for (topic, lists) in describe_lists(session, chunk).await? {
                let own = wanted.get(&topic).cloned().unwrap_or_default();
                let change = |at: usize| Some((REPLICA_KEYS[at].to_owned(), rewrite(&lists[at], &own[at])?));
                changes.insert(ConfigResource::Topic(topic.clone()), (0..2).filter_map(change).collect());
                // The request may take effect even if it fails or is interrupted.
                self.topics.insert(topic, None);
            }
            alter(session, changes).await?;
            for topic in chunk {
                match wanted.get(*topic) {
                    Some(lists) => self.topics.insert((*topic).to_owned(), Some(lists.clone())),
                    None => self.topics.remove(*topic),
                };
            }
        }
        Ok(())
    }

    /// Removes all settings. A rate that stays on an unreachable broker only causes a warning, because it limits no
    /// replica of this command.
    async fn remove(&mut self, session: &PlacementSession) -> Result<(), ClientError> {
        self.cover(session, &Reassignments::new()).await?;
        let live = survey::live_brokers(session).await?;
        for id in self.rates.iter().map(|(id, _)| *id).collect::<SortedSet<_>>() {
            if !live.contains(&id) || self.remove_rates(session, id).await.is_err() {
                let message = format!("cannot remove the throttle rate of broker {id}: the next run removes it");
                (session.announce)(tracing::Level::WARN, &message);
            }
        }
        Ok(())
    }

    /// Removes the settings that no reassignment in progress needs, and returns the number of those reassignments.
    pub async fn release(&mut self, session: &PlacementSession) -> Result<usize, ClientError> {
        let running = session.admin.list_partition_reassignments().await?;
        if running.is_empty() {
            self.remove(session).await?;
        } else {
            self.cover(session, &running).await?;
        }
        Ok(running.len())
    }

    async fn remove_rates(&self, session: &PlacementSession, id: BrokerId) -> Result<(), ClientError> {
        let configs = describe_broker(session, id).await?;
        let own = RATE_KEYS.into_iter().filter(|key| self.may_change(&configs, id, key));
        let changes = own.map(|key| (key.to_owned(), AlterConfigOp::Delete)).collect();
        alter(session, SortedMap::from([(ConfigResource::Broker(Some(id)), changes)])).await
    }

    fn may_change(&self, configs: &Configs, id: BrokerId, key: &'static str) -> bool {
        broker_value(configs, key).is_none_or(|value| value.map_or(self.rates.contains(&(id, key)), is_marked))
    }
}

fn is_marked(number: &str) -> bool {
    number.len() > 1 && number.starts_with('0')
}

fn is_marked_entry(entry: &str) -> bool {
    entry.split_once(':').is_some_and(|(partition, broker)| is_marked(partition) && is_marked(broker))
}

/// Returns the text that is set for this broker alone, if any. Some versions of Kafka hide it.
fn broker_value<'a>(configs: &'a Configs, key: &str) -> Option<Option<&'a str>> {
    let own = configs.get(key)?.synonyms.iter().find(|synonym| synonym.source == ConfigSource::DynamicBroker.code());
    own.map(|synonym| synonym.value.as_deref())
}

/// Returns the entries by topic: any old replica may lead, and each new one follows (`ReassignPartitionsCommand`).
/// Each number starts with `mark`.
pub fn replica_lists(running: &Reassignments, mark: &str) -> SortedMap<String, ReplicaLists> {
    let mut topics: SortedMap<String, ReplicaLists> = SortedMap::new();
    for (tp, reassignment) in running.iter().filter(|(_, reassignment)| reassignment.adding().next().is_some()) {
        let [leaders, followers] = topics.entry(tp.topic.to_string()).or_default();
        let entry = |id: BrokerId| format!("{mark}{}:{mark}{id}", tp.partition);
        leaders.extend(reassignment.sources.iter().copied().map(entry));
        followers.extend(reassignment.adding().map(entry));
    }
    topics
}

/// Returns the change that replaces the command's entries in a list with `own`, or `None` if the list is `*`.
fn rewrite(list: &str, own: &[String]) -> Option<AlterConfigOp> {
    let kept = parse_list(list).filter(|entry| !is_marked_entry(entry));
    let entries: Vec<&str> = kept.chain(own.iter().map(String::as_str)).collect();
    match entries.as_slice() {
        ["*", ..] => None,
        [] => Some(AlterConfigOp::Delete),
        _ => Some(AlterConfigOp::Set(entries.join(","))),
    }
}

async fn describe_broker(session: &PlacementSession, id: BrokerId) -> Result<Configs, ClientError> {
    let mut described = session.admin.describe_configs(&[ConfigResource::Broker(Some(id))]).await?;
    described.pop().map_or_else(|| Ok(Configs::new()), |description| description.entries)
}

/// Returns the values of [`REPLICA_KEYS`] for those of the topics that still exist.
async fn describe_lists(
    session: &PlacementSession,
    topics: &[&str],
) -> Result<Vec<(String, [String; 2])>, ClientError> {
    let resources: Vec<_> = topics.iter().map(|topic| ConfigResource::Topic((*topic).to_owned())).collect();
    let mut lists = Vec::new();
    for description in session.admin.describe_configs(&resources).await? {
        match (description.resource, description.entries) {
            (_, Err(error)) if !is_deleted(&error) => return Err(error),
            (ConfigResource::Topic(topic), Ok(configs)) => {
                let value = |key: &str| configs.get(key).and_then(|entry| entry.value.clone()).unwrap_or_default();
                lists.push((topic, REPLICA_KEYS.map(value)));
            }
            _ => {}
        }
    }
    Ok(lists)
}

async fn alter(
    session: &PlacementSession,
    mut changes: SortedMap<ConfigResource, AlterConfigOps>,
) -> Result<(), ClientError> {
    changes.retain(|_, operations| !operations.is_empty());
    let outcomes = session.admin.incremental_alter_configs(&changes, false).await?;
    outcomes.into_values().filter_map(Result::err).find(|error| !is_deleted(error)).map_or(Ok(()), Err)
}

fn is_deleted(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::UnknownTopicOrPartition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrite_replaces_only_marked_entries() {
        let own = ["00:04".to_owned()];
        assert_eq!(rewrite("0:4, 01:02,10:0", &own), Some(AlterConfigOp::Set("0:4,10:0,00:04".into())));
        assert_eq!(rewrite("0:0,00:04", &[]), Some(AlterConfigOp::Set("0:0".into())));
        assert_eq!(rewrite("00:04", &[]), Some(AlterConfigOp::Delete));
        assert_eq!(rewrite("", &own), Some(AlterConfigOp::Set("00:04".into())));
        assert_eq!(rewrite("*", &own), None);
    }

    #[test]
    fn rate_parses_units_and_rejects_zero_and_overflow() {
        let rates = ["700", "50MB/s", "2 kib", "1.5MB", "none"].map(|text| parse_rate(text).unwrap().0);
        assert_eq!(rates, [Some(700), Some(50_000_000), Some(2048), Some(1_500_000), None]);
        for text in ["", "0", "MB", "1.5", "-1", "10Mbit", "9223372036854775808"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }
}
