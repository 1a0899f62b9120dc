//! Pure. The state that coordinators must drop, so that their topics stay small: idle transactional ids, the offsets of
//! empty groups, those groups themselves, the silent members of share and streams groups, and the records of
//! `__share_group_state` that a snapshot has replaced. They must also end the delay of the assignment of a streams group.

use super::{DueWork, config_span};
use crate::{
    invariants::{AnyEvent, Ledger, ObservedEvent},
    ledger::{Entity, Guarantee, ServedRequest, is_in_progress},
    time::SimTime,
};
use broker_events::ShareEvent;
use collections::{SortedMap, SortedSet};
use groups::record::{CommittedOffset, Record, ShareRecord};
use metadata::config::{BrokerKey, broker_keys, group_keys};
use protocol::{
    ids::{BrokerId, Offset, TopicPartition},
    messages::{
        ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, ShareGroupHeartbeatRequest,
        StreamsGroupHeartbeatRequest, SyncGroupRequest,
    },
    share::SharePartitionKey,
};
use std::time::Duration;

/// What the ledger does not know of the coordinators' logs.
#[derive(Default)]
pub(super) struct CoordinatorLogs {
    /// The share partitions that each partition of `__share_group_state` has ever stored.
    share_keys: SortedMap<TopicPartition, SortedSet<SharePartitionKey>>,
    members: SortedMap<String, MemberActivity>,
    /// For each streams group, when a broker last served a heartbeat of each member.
    streams_heartbeats: SortedMap<String, SortedMap<String, SimTime>>,
    share_groups: SortedMap<String, ShareSessions>,
}

/// The sessions of a share group's members.
#[derive(Default)]
struct ShareSessions {
    /// The longest session timeout that the group has had at a heartbeat.
    timeout: Duration,
    /// When a broker last served a heartbeat of each member.
    heartbeats: SortedMap<String, SimTime>,
}

/// What the requests of a group's members say about how long it may have any.
#[derive(Clone, Copy, Default)]
struct MemberActivity {
    spoke_at: SimTime,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    /// How long a streams group may postpone an assignment.
    assignment_delay: Duration,
}

impl MemberActivity {
    /// Returns the time within which a coordinator removes members that have fallen silent.
    fn removal_time(self, ledger: &Ledger, group: &str) -> Duration {
        // This includes the values that the group's config has had.
        let configured = ledger.sessions.groups.get(group).map_or(Duration::ZERO, |group| group.session_timeout);
        self.session_timeout.max(configured) + 2 * self.rebalance_timeout
    }
}

impl CoordinatorLogs {
    pub(super) fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) {
        if let AnyEvent::Handler(_) = observed.event
            && let Some(served) = ledger.requests.running()
        {
            self.follow_member(ledger, served);
            self.follow_share_member(ledger, served);
        }
        if let AnyEvent::Share(ShareEvent::Written { partition, records, .. }) = observed.event {
            self.share_keys.entry(*partition).or_default().extend(records.iter().map(|record| record.key.clone()));
        }
    }

    fn follow_member(&mut self, ledger: &Ledger, served: &ServedRequest) {
        let span = |ms: i32| config_span(ms.try_into().unwrap_or(0));
        let (group, session_timeout, rebalance_timeout) = if let Some(join) = served.request::<JoinGroupRequest>() {
            // Version 0 has one timeout for both.
            let rebalance_ms = if served.version() == 0 { join.session_timeout_ms } else { join.rebalance_timeout_ms };
            (&join.group_id, span(join.session_timeout_ms), span(rebalance_ms))
        } else if let Some(heartbeat) = served.request::<ConsumerGroupHeartbeatRequest>() {
            (&heartbeat.group_id, longest(ledger, broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS), Duration::ZERO)
        } else if let Some(heartbeat) = served.request::<StreamsGroupHeartbeatRequest>() {
            let id = heartbeat.group_id.as_str();
            let heartbeats = self.streams_heartbeats.entry(id.to_owned()).or_default();
            heartbeats.insert(heartbeat.member_id.as_str().to_owned(), ledger.now);

            let members = self.members.entry(id.to_owned()).or_default();
            members.assignment_delay = members.assignment_delay.max(assignment_delay(ledger, served.node, id));

            let configs = &ledger.metadata.image_of(served.node).configs;
            let own = configs.of_group(id, group_keys::STREAMS_SESSION_TIMEOUT_MS).unwrap_or_default();
            let default = longest(ledger, broker_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS);
            (&heartbeat.group_id, own.max(default), Duration::ZERO)
        } else if let Some(heartbeat) = served.request::<HeartbeatRequest>() {
            (&heartbeat.group_id, Duration::ZERO, Duration::ZERO)
        } else if let Some(sync) = served.request::<SyncGroupRequest>() {
            (&sync.group_id, Duration::ZERO, Duration::ZERO)
        } else {
            return;
        };

        let members = self.members.entry(group.as_str().to_owned()).or_default();
        members.spoke_at = ledger.now;
        members.session_timeout = members.session_timeout.max(session_timeout);
        members.rebalance_timeout = members.rebalance_timeout.max(rebalance_timeout);
    }

    fn follow_share_member(&mut self, ledger: &Ledger, served: &ServedRequest) {
        let Some(heartbeat) = served.request::<ShareGroupHeartbeatRequest>() else { return };
        let id = heartbeat.group_id.as_str();
        let configs = &ledger.metadata.image_of(served.node).configs;
        let own = configs.of_group(id, group_keys::SHARE_SESSION_TIMEOUT_MS).unwrap_or_default();

        let sessions = self.share_groups.entry(id.to_owned()).or_default();
        sessions.timeout = sessions.timeout.max(own);
        sessions.heartbeats.insert(heartbeat.member_id.as_str().to_owned(), ledger.now);
    }

    /// Lists the removal of each member of a share group, which a heartbeat defers.
    fn list_share_groups(&self, ledger: &Ledger, due: &mut DueWork) {
        for (id, sessions) in &self.share_groups {
            let Some(tp) = ledger.groups.partition_for(id) else { continue };
            let timeout = sessions.timeout.max(longest(ledger, broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS));
            for member in share_members(ledger, id) {
                let work = CoordinatorWork {
                    what: "removed a silent member of a share group",
                    position: sessions.heartbeats.get(member).map_or(0, |at| at.as_nanos() as i64),
                    warm_up: Duration::ZERO,
                    timeout,
                };
                add(ledger, tp, work, due);
            }
        }
    }

    /// Lists the pending assignment of each streams group, and the removal of each member, which a heartbeat defers.
    fn list_streams_groups(&self, ledger: &Ledger, due: &mut DueWork) {
        for (id, heartbeats) in &self.streams_heartbeats {
            let Some(tp) = ledger.groups.partition_for(id) else { continue };
            let group = ledger.groups.streams_group(id, Offset(i64::MAX));
            let activity = self.members[id];
            if group.epoch() > group.target_epoch() {
                // After the delay, a heartbeat computes the assignment, or else the last session ends.
                let work = CoordinatorWork {
                    what: "assigned the tasks of a streams group",
                    position: group.target_epoch().into(),
                    warm_up: Duration::ZERO,
                    timeout: activity.assignment_delay + activity.session_timeout,
                };
                add(ledger, tp, work, due);
            }

            for member in group.members.keys() {
                let work = CoordinatorWork {
                    what: "removed a silent member of a streams group",
                    position: heartbeats.get(&**member).map_or(0, |at| at.as_nanos() as i64),
                    warm_up: Duration::ZERO,
                    timeout: activity.session_timeout,
                };
                add(ledger, tp, work, due);
            }
        }
    }

    pub(super) fn list(&self, ledger: &Ledger, due: &mut DueWork) {
        for (tp, keys) in &self.share_keys {
            list_pruning(ledger, *tp, keys.len(), due);
        }
        if !ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks) && !ledger.setup.has_service() {
            list_transactional_ids(ledger, due);
            self.list_share_groups(ledger, due);
            self.list_streams_groups(ledger, due);
            // A pending offset keeps its group.
            if !ledger.contents().has_transactions_in_progress() {
                for group in ledger.groups.ids() {
                    let members = self.members.get(&**group).copied().unwrap_or_default();
                    list_group(ledger, group, members, due);
                }
            }
        }
    }
}

fn longest(ledger: &Ledger, key: BrokerKey<Duration>) -> Duration {
    config_span(ledger.setup.property_range(key.in_millis()).1)
}

/// Returns the longer of a streams group's two delays, as a broker is now configured.
fn assignment_delay(ledger: &Ledger, node: BrokerId, group: &str) -> Duration {
    let configs = &ledger.metadata.image_of(node).configs;
    let initial = configs
        .of_group(group, group_keys::STREAMS_INITIAL_REBALANCE_DELAY_MS)
        .unwrap_or_else(|| longest(ledger, broker_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS));
    let interval = configs
        .of_group(group, group_keys::STREAMS_ASSIGNMENT_INTERVAL_MS)
        .unwrap_or_else(|| ledger.configs().broker_value(node, broker_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS));
    initial.max(interval)
}

/// Lists work for the coordinator of a partition. A new coordinator may wait for `warm_up` before its timeout starts.
fn add(ledger: &Ledger, tp: TopicPartition, work: CoordinatorWork, due: &mut DueWork) {
    let Some(leader) = ledger.metadata.image.partition(tp).and_then(|state| state.leader) else { return };
    if !ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition) {
        let since = ledger.undisturbed(SimTime::START).with_commits(tp).without_injected_errors().since + work.warm_up;
        due.push((((leader, tp), work.what, work.position), since, work.timeout));
    }
}

struct CoordinatorWork {
    what: &'static str,
    position: i64,
    warm_up: Duration,
    timeout: Duration,
}

/// Each share partition gets a snapshot within two intervals, and the next pruning removes what precedes all of them
/// (`ShareCoordinatorService`). One snapshot of each, and a batch of updates, may stay for ever.
fn list_pruning(ledger: &Ledger, tp: TopicPartition, key_count: usize, due: &mut DueWork) {
    let leader = ledger.metadata.image.partition(tp).and_then(|state| state.leader);
    let Some(log) = leader.and_then(|leader| ledger.nodes.replica(leader, tp)) else { return };
    let position = log.log_start_offset.0;
    if log.high_watermark.0 - position > 2 * key_count as i64 {
        let timeout = 2 * longest(ledger, broker_keys::SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS)
            + longest(ledger, broker_keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS);
        add(ledger, tp, CoordinatorWork { what: "pruned its log", position, warm_up: Duration::ZERO, timeout }, due);
    }
}

fn list_transactional_ids(ledger: &Ledger, due: &mut DueWork) {
    if ledger.transactions.is_incomplete {
        return;
    }
    for (id, stored) in ledger.transactions.all().filter(|(_, stored)| !is_in_progress(stored)) {
        let Some(tp) = ledger.metadata.transaction_partition(id) else { continue };
        let work = CoordinatorWork {
            what: "removed an idle transactional id",
            position: stored.last_update.0,
            warm_up: Duration::ZERO,
            timeout: longest(ledger, broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS),
        };
        add(ledger, tp, work, due);
    }
}

/// A group without members loses its offsets after `offsets.retention.minutes`, and is deleted once it has none
/// (`GroupCoordinatorShard.cleanupGroupMetadata`).
fn list_group(ledger: &Ledger, id: &str, members: MemberActivity, due: &mut DueWork) {
    // A new coordinator waits as long for the members that it has loaded.
    let warm_up = members.removal_time(ledger, id);
    if ledger.now < members.spoke_at + warm_up {
        return;
    }
    let Some(tp) = ledger.groups.partition_for(id) else { return };
    let Some((end, _)) = ledger.groups.records_of(id).next_back() else { return };

    let offsets = stored_offsets(ledger, id);
    let interval = longest(ledger, broker_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS);
    let (what, timeout) = if offsets.iter().any(|offset| offset.expires_at.is_none()) {
        let (_, minutes) = ledger.setup.property_range(broker_keys::OFFSETS_RETENTION_MINUTES);
        ("removed the offsets of an empty group", config_span(60_000 * minutes) + interval)
    } else if offsets.is_empty() && is_stored(ledger, id) {
        ("removed a group without members and offsets", interval)
    } else {
        return;
    };
    add(ledger, tp, CoordinatorWork { what, position: end.0, warm_up, timeout }, due);
}

fn stored_offsets<'a>(ledger: &'a Ledger, group: &'a str) -> Vec<&'a CommittedOffset> {
    let mut latest = SortedMap::new();
    for (_, record) in ledger.groups.records_of(group) {
        if let Record::Offset { topic, partition, value, .. } = record {
            latest.insert((topic, partition), value.as_ref());
        }
    }
    latest.into_values().flatten().collect()
}

fn share_members<'a>(ledger: &'a Ledger, group: &'a str) -> SortedSet<&'a str> {
    let mut members = SortedSet::new();
    for (_, record) in ledger.groups.membership(group) {
        if let Record::Share { record: ShareRecord::Member(member, value), .. } = record {
            let member: &str = member;
            if value.is_some() {
                members.insert(member);
            } else {
                members.remove(&member);
            }
        }
    }
    members
}

fn is_stored(ledger: &Ledger, group: &str) -> bool {
    matches!(ledger.groups.classic(group).next_back(), Some((_, Some(_))))
        || matches!(ledger.groups.epochs(group).next_back(), Some((_, Some(_))))
        || ledger.groups.streams_group(group, Offset(i64::MAX)).exists()
}

#[cfg(test)]
mod tests {
    use super::{super::INVARIANT, *};
    use crate::event::ClusterEvent;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, generation, messages, orders, streams};
    use protocol::{ids::LeaderEpoch, messages::GroupId};

    fn leading() -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster();
        fixture.ledger.setup.untagged_topics = Some(SortedSet::new());
        fixture.lead(1, 0, 0).high_watermark(1, 0, 5, &[1, 2, 3], &[1, 2, 3])
    }

    fn idle(fixture: Fixture, seconds: u64) -> Result<(), String> {
        fixture.wait(1).inject(ClusterEvent::Settled).wait(seconds).inject(ClusterEvent::Settled).verdict
    }

    #[test]
    fn check_fails_when_empty_group_or_its_offsets_stay() {
        let with_offset = || leading().groups(0, 0, vec![generation(1), commit(0, "")]);
        assert_eq!(idle(with_offset(), 3_600), Ok(()));
        assert_violation(idle(with_offset(), 8 * 86_400), "has not removed the offsets of an empty group");
        assert_violation(idle(leading().groups(0, 0, vec![generation(1)]), 3_600), "has not removed a group");
    }

    #[test]
    fn check_fails_when_silent_member_stays_in_streams_group() {
        let request = StreamsGroupHeartbeatRequest::default().with_group_id(GroupId("readers".into()));
        let heartbeat = messages(1, &request.with_member_id("a".into()), None);
        let joined = || leading().serve(1, heartbeat.clone()).groups(0, 0, vec![streams::thread("a")]);
        assert_eq!(idle(joined(), 40), Ok(()));
        assert_violation(idle(joined(), 120), "has not removed a silent member");
    }

    #[test]
    fn check_fails_when_silent_member_stays_in_share_group() {
        let member = |value| Record::Share { group: "readers".into(), record: ShareRecord::Member("a".into(), value) };
        let value = groups::record::MemberValue {
            instance: None,
            rack: None,
            client_id: String::new(),
            client_host: String::new(),
            topics: vec!["orders".into()],
            regex: None,
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
        };
        let request = ShareGroupHeartbeatRequest::default().with_group_id(GroupId("readers".into()));
        let heartbeat = messages(1, &request.with_member_id("a".into()), None);
        let joined = || leading().serve(1, heartbeat.clone()).groups(0, 0, vec![member(Some(value.clone()))]);

        assert_eq!(idle(joined(), 40), Ok(()));
        assert_eq!(idle(joined().groups(1, 0, vec![member(None)]), 120), Ok(()));
        assert_violation(idle(joined(), 120), "has not removed a silent member of a share group");
    }

    #[test]
    fn check_fails_when_streams_group_postpones_its_assignment_for_ever() {
        let request = StreamsGroupHeartbeatRequest::default().with_group_id(GroupId("readers".into()));
        let heartbeat = messages(1, &request, None);
        let records = vec![streams::thread("a"), streams::group_epoch(2, 0, 0)];
        let assigning = || leading().serve(1, heartbeat.clone()).groups(0, 0, records.clone());
        assert_eq!(idle(assigning(), 40), Ok(()));
        assert_violation(idle(assigning(), 120), "has not assigned the tasks");
    }

    #[test]
    fn check_fails_when_share_coordinator_keeps_replaced_records() {
        let written = ShareEvent::Written {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(0),
            records: [].into(),
        };
        assert_violation(idle(leading().observe(1, AnyEvent::Share(&written)), 3_600), "has not pruned its log");
    }
}
