//! Pure. The configs of the share groups of a scenario (KIP-932), and the records that groups cannot process.

use crate::{Scenario, ShareWorkload, Workload, WorkloadKind, properties::PropertyOwner};
use client::admin::ConfigResource;
use metadata::config::{GroupKey, group_keys, share};
use std::time::Duration;

/// The group config that names the dead-letter topic (KIP-1191).
pub const DEAD_LETTER_TOPIC: &str = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name();
const ISOLATION_LEVEL: &str = group_keys::SHARE_ISOLATION_LEVEL.name();

impl Scenario {
    /// Returns whether a workload is a share group.
    pub fn has_share_groups(&self) -> bool {
        self.has_workload(&[WorkloadKind::Share])
    }

    /// Returns the first share group of each topic that has one, as pairs of the topic and the group.
    pub fn share_groups_by_topic(&self) -> collections::SortedMap<String, String> {
        let all = Vec::from_iter(self.share_workloads().map(|load| (load.topic.clone(), load.group())));
        all.into_iter().rev().collect()
    }

    /// Returns the config with which a share group starts, if one of its workloads sets it.
    pub fn group_config(&self, group: &str, name: &str) -> Option<&str> {
        let mut members = self.share_workloads().filter(|load| load.group() == group);
        members.find_map(|load| load.group_properties.get(name)).map(|value| value.trim())
    }

    /// Returns each value that a share group's config is given: at the start, and by operations.
    pub fn group_config_values(&self, group: &str, name: &str) -> Vec<String> {
        self.group_settings(group, name).into_iter().flatten().collect()
    }

    /// Like [`Self::group_config_values`], with `None` for each time at which the group has no value of its own.
    fn group_settings(&self, group: &str, name: &str) -> Vec<Option<String>> {
        let resource = ConfigResource::Group(group.into());
        let mut settings = vec![self.group_config(group, name).map(str::to_owned)];
        for change in self.config_changes() {
            if change.resource == resource && change.key == name {
                settings.push(change.value);
            }
        }
        settings
    }

    /// Returns the highest value that a numeric `share.` config has for a group. The brokers supply the default.
    pub fn share_limit(&self, group: &str, key: GroupKey<u64>) -> u64 {
        let given = self.group_config_values(group, key.name());
        let mut values: Vec<u64> = given.iter().filter_map(|value| value.parse().ok()).collect();
        if self.group_settings(group, key.name()).contains(&None)
            && let Some(default) = share::broker_default(key)
        {
            values.push(self.cluster.longest(default).unsigned_abs());
        }
        values.into_iter().max().unwrap_or(0)
    }

    /// Returns whether a share group reads only committed records during the whole run.
    pub fn share_group_reads_committed(&self, group: &str) -> bool {
        let levels = self.group_settings(group, ISOLATION_LEVEL);
        levels.iter().all(|level| level.as_ref().is_some_and(|level| level.eq_ignore_ascii_case("read_committed")))
    }

    /// Returns the topics to which the brokers may write dead letters.
    pub fn dead_letter_topics(&self) -> impl Iterator<Item = String> {
        self.share_workloads().flat_map(|load| self.group_config_values(&load.group(), DEAD_LETTER_TOPIC))
    }

    /// Returns how long a failed member of a share group may keep its records and its partitions.
    pub(crate) fn share_detection_time(&self) -> Duration {
        let of_group = |load: &ShareWorkload| {
            let limit = |key| self.share_limit(&load.group(), key);
            limit(group_keys::SHARE_RECORD_LOCK_DURATION_MS.in_millis())
                + limit(group_keys::SHARE_SESSION_TIMEOUT_MS.in_millis())
        };
        Duration::from_millis(self.share_workloads().map(of_group).max().unwrap_or(0))
    }

    /// Rejects an invalid config of a group, and a dead-letter topic that the final read would miss.
    pub(crate) fn check_group_config(&self, name: &str, value: &str) -> Result<(), String> {
        PropertyOwner::Group.check_used(name, value)?;
        let topic = value.trim();
        if name == DEAD_LETTER_TOPIC && !topic.is_empty() && self.topic(topic).is_none() {
            let config = "errors.deadletterqueue.group.enable = true";
            return Err(format!("the topic '{topic}' does not exist: add a [[topic]] with {config} in its properties"));
        }
        Ok(())
    }

    /// Returns how many records the share groups cannot process, if no producer restarts.
    pub fn poison_records(&self) -> u64 {
        let writers = |topic: &str| self.clients().filter(|it| it.kind().produces() && it.topic() == topic).count();
        self.share_workloads().map(|load| (load.poison.records.len() * writers(&load.topic)) as u64).sum()
    }

    /// Describes a poison record that a run has not tested. `was_sent` takes a topic and the number of a record.
    pub fn unsent_poison(&self, was_sent: impl Fn(&str, u64) -> bool) -> Option<String> {
        self.workloads.iter().filter(|_| self.generated.is_none()).find_map(|load| {
            let number =
                load.poison()?.records.iter().find(|number| !load.inputs().any(|topic| was_sent(topic, **number)))?;
            Some(format!("no producer got as far as poison record {number} of {}: write a lower number", load.topic()))
        })
    }

    /// Returns whether a client can write its record with this number to a topic within the timeline.
    pub(crate) fn may_send(&self, topic: &str, number: u64) -> bool {
        let writes = |load: &Workload| load.kind().produces() && load.topics().any(|written| written == topic);
        (1..).zip(self.clients()).filter(|(_, load)| writes(load)).any(|(client, load)| {
            // A pipeline writes as much as it reads.
            let Some(rate_per_s) = load.rate_per_s() else { return true };
            let by_rate = self.records_at_rates(client, rate_per_s) as u64;
            let limit = load.traffic().and_then(|traffic| traffic.records);
            number < by_rate.min(limit.unwrap_or(u64::MAX))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PoisonHandling;

    fn parse(keys: &str) -> Result<Scenario, String> {
        let text = format!(
            "title = 't'\nduration = '5s'\ntopic = [{{ name = 'a' }}]\n[[workload]]\nkind = 'produce'\ntopic = 'a'\n\
             [[workload]]\nkind = 'share'\ntopic = 'a'\n{keys}"
        );
        Scenario::parse(&text).map_err(|error| error.message)
    }

    #[test]
    fn share_workload_rejects_keys_that_would_not_take_effect() {
        for (keys, reason) in [
            ("poison = [100]", "no producer sends record 100"),
            ("clients = 2\n[cluster.properties]\ngroup.share.max.size = 1", "too low for 2 members"),
            ("on_poison = 'reject'", "no record is poison"),
            ("renews = true", "take no time"),
            ("poison = [1]\nproperties.share.acknowledgement.mode = 'implicit'", "cannot release"),
            ("properties.auto.offset.reset = 'earliest'", "has no effect"),
            ("group_properties.consumer.session.timeout.ms = 50000", "only a consumer group"),
            ("group_properties.errors.deadletterqueue.topic.name = 'dlq.a'", "add a [[topic]]"),
            ("properties.share.delivery.count.limit = 3", "in 'group_properties'"),
            ("group_properties.group.share.delivery.count.limit = 3", "did you mean 'share."),
            ("group_properties.share.delivery.count.limt = 3", "did you mean"),
        ] {
            let error = parse(keys).unwrap_err();
            assert!(error.contains(reason), "{keys}: {error}");
        }
    }

    #[test]
    fn matrix_sets_poison_handling_only_where_records_are_poison() {
        let mut scenario = parse("poison = [1]\n[[workload]]\nkind = 'share'\ntopic = 'a'").unwrap();
        scenario.apply("consumer.on_poison", "reject").unwrap();
        let handlings = Vec::from_iter(scenario.share_workloads().map(|load| load.poison.handling));
        assert_eq!(handlings, [PoisonHandling::Reject, PoisonHandling::Release]);
    }

    #[test]
    fn poison_record_that_was_never_sent_is_reported() {
        let scenario = parse("poison = [1, 7]").unwrap();
        assert!(scenario.unsent_poison(|_, number| number < 7).unwrap().contains("record 7"));
        assert_eq!(scenario.unsent_poison(|_, _| true), None);
    }

    #[test]
    fn share_limit_is_that_of_group_or_else_of_brokers() {
        let limit = |keys| parse(keys).unwrap().share_limit("workers-of-a", group_keys::SHARE_DELIVERY_COUNT_LIMIT);
        assert_eq!(["", "group_properties.share.delivery.count.limit = 3"].map(limit), [5, 3]);
    }
}
