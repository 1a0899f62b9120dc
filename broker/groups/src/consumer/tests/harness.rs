//! The test fixture: a consumer group, its log and the cluster's topics. After each step it checks that the replicated
//! state matches a replay of the log, and that no epoch has decreased.

use crate::assignors::Assignor;
use crate::consumer::{
    ConsumerGroup, ConsumerGroupConfig, HeartbeatContext, HeartbeatError, HeartbeatRequest, HeartbeatResult,
    InvalidRegex, MemberTimeout, ReplicatedGroupState, TopicSpec, Topics,
};
use crate::ids::{GroupId, InstanceId, MemberEpoch, MemberId, TopicName};
use crate::record::{MemberState, Record, TopicPartitions};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{MetadataOffset, MonotonicMillis, PartitionIndex, TopicId, WallMillis};
use std::fmt::Write;
use uuid::Uuid;

/// The topic metadata of a small test cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct TestCluster {
    pub topics: SortedMap<TopicName, TopicSpec>,
    pub version: i64,
    pub matches_changed_at: i64,
    next_id: u128,
}

impl TestCluster {
    /// Sets a topic's partition count, which creates or expands the topic. Zero deletes it.
    pub fn set(&mut self, name: &str, partitions: usize) {
        self.version += 1;
        let name = TopicName::from(name);
        if partitions == 0 {
            self.topics.remove(&name);
        } else if let Some(topic) = self.topics.get_mut(&name) {
            topic.partitions = partitions;
        } else {
            self.next_id += 1;
            self.matches_changed_at = self.version;
            self.topics.insert(name, TopicSpec { id: TopicId(Uuid::from_u128(self.next_id)), partitions });
        }
    }

    pub fn id(&self, name: &str) -> TopicId {
        self.topics[name].id
    }
}

impl Topics for TestCluster {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        self.topics.get(name).copied()
    }

    fn name(&self, id: TopicId) -> Option<TopicName> {
        self.topics.iter().find(|(_, topic)| topic.id == id).map(|(name, _)| name.clone())
    }

    /// Supports only `prefix*`, and treats a bracket as a syntax error.
    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        if regex.contains('[') {
            return Err(InvalidRegex { reason: "missing ]".to_owned() });
        }
        let prefix = regex.trim_end_matches('*');
        Ok(self.topics.keys().filter(|name| name.starts_with(prefix)).cloned().collect())
    }

    fn version(&self) -> MetadataOffset {
        MetadataOffset(self.version)
    }

    fn matches_changed_at(&self) -> MetadataOffset {
        MetadataOffset(self.matches_changed_at)
    }
}

/// Returns a member's assigned partitions and those pending revocation.
pub(super) fn owned_by(state: &ReplicatedGroupState, member: &MemberId) -> SortedSet<(TopicId, PartitionIndex)> {
    let current = state.currents().get(member);
    let topics = current.into_iter().flat_map(|current| current.assigned.iter().chain(&current.pending_revocation));
    topics.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition))).collect()
}

/// A consumer group under test, with its log, topics, configuration and clock.
#[derive(Debug)]
pub(super) struct ConsumerFixture {
    pub group: ConsumerGroup,
    /// After any change other than `append`, call `reload`.
    pub log: Vec<Record>,
    /// A group that has seen only the records of `log`, and no request or timer.
    replayed: ConsumerGroup,
    pub cluster: TestCluster,
    pub config: ConsumerGroupConfig,
    pub now: u64,
    next_uuid: u128,
}

/// Builds a heartbeat with only the member id and epoch set.
pub(super) fn request(member: &str, member_epoch: i32) -> HeartbeatRequest {
    HeartbeatRequest {
        api_version: 1,
        member: member.into(),
        member_epoch: MemberEpoch(member_epoch),
        client_id: "client".to_owned(),
        client_host: "/host".to_owned(),
        ..HeartbeatRequest::default()
    }
}

/// Builds the heartbeat of a joining member.
pub(super) fn join(member: &str, topics: &[&str]) -> HeartbeatRequest {
    HeartbeatRequest {
        rebalance_timeout_ms: Some(30_000),
        topics: Some(topics.iter().map(|topic| TopicName::from(*topic)).collect()),
        owned: Some(TopicPartitions::new()),
        ..request(member, 0)
    }
}

/// Adds an instance id to the request.
pub(super) fn as_instance(request: HeartbeatRequest, instance: &str) -> HeartbeatRequest {
    HeartbeatRequest { instance: Some(InstanceId::from(instance)), ..request }
}

impl ConsumerFixture {
    pub fn new(topics: &[(&str, usize)]) -> Self {
        let mut cluster = TestCluster::default();
        for (name, partitions) in topics {
            cluster.set(name, *partitions);
        }
        Self {
            group: ConsumerGroup::new(GroupId::from("g")),
            log: Vec::new(),
            replayed: replay(&[]),
            cluster,
            config: ConsumerGroupConfig::default(),
            now: 1_000_000,
            next_uuid: 0,
        }
    }

    /// Like `new`, but with the range assignor as the default.
    pub fn with_range(topics: &[(&str, usize)]) -> Self {
        let mut fixture = Self::new(topics);
        fixture.config.assignors = vec![Assignor::Range, Assignor::Uniform];
        fixture
    }

    pub fn now(&self) -> MonotonicMillis {
        MonotonicMillis(self.now)
    }

    pub fn state(&self) -> &ReplicatedGroupState {
        self.group.state()
    }

    /// Handles a heartbeat without applying its records.
    pub fn dry_run(&mut self, request: &HeartbeatRequest) -> Result<HeartbeatResult, HeartbeatError> {
        self.next_uuid += 1;
        let context = HeartbeatContext {
            topics: &self.cluster,
            config: &self.config,
            wall: WallMillis(i64::try_from(self.now).expect("the time fits into an i64")),
            random: Uuid::from_u128(self.next_uuid),
        };
        self.group.heartbeat(request, &context)
    }

    /// Handles a heartbeat, applies its records and refreshes the session.
    pub fn send(&mut self, request: &HeartbeatRequest) -> Result<HeartbeatResult, HeartbeatError> {
        let heartbeat = self.dry_run(request)?;
        self.append(&heartbeat.records);
        if let Some(session) = &heartbeat.session {
            self.group.refresh_session(session, self.now(), &self.config);
        }
        Ok(heartbeat)
    }

    /// Sends a heartbeat that must succeed, and formats the response as `member @epoch [assignment]`.
    pub fn send_ok(&mut self, request: &HeartbeatRequest) -> String {
        let heartbeat = self.send(request).expect("the heartbeat succeeds");
        let response = &heartbeat.response;
        match &response.assignment {
            Some(assignment) => format!("{} @{} {}", response.member, response.member_epoch, self.names(assignment)),
            None => format!("{} @{}", response.member, response.member_epoch),
        }
    }

    /// Sends a heartbeat that must fail, and returns the error code.
    pub fn send_err(&mut self, request: &HeartbeatRequest) -> ErrorCode {
        self.send(request).expect_err("the heartbeat fails").code()
    }

    /// Sends a heartbeat that reports these owned partitions, and returns the formatted response.
    pub fn send_owned(&mut self, member: &str, member_epoch: i32, owned: &[(&str, &[i32])]) -> String {
        let owned = Some(self.partitions(owned));
        self.send_ok(&HeartbeatRequest { owned, ..request(member, member_epoch) })
    }

    pub fn partitions(&self, partitions: &[(&str, &[i32])]) -> TopicPartitions {
        let set = |indexes: &[i32]| indexes.iter().map(|index| PartitionIndex(*index)).collect();
        partitions.iter().map(|(topic, indexes)| (self.cluster.id(topic), set(indexes))).collect()
    }

    fn names(&self, partitions: &TopicPartitions) -> String {
        let mut text = String::from("[");
        for (topic, partitions) in partitions {
            let name = self.cluster.name(*topic).map_or_else(|| "?".to_owned(), |name| name.to_string());
            for partition in partitions {
                let space = if text.len() > 1 { " " } else { "" };
                write!(text, "{space}{name}-{partition}").expect("writing to a String cannot fail");
            }
        }
        text + "]"
    }

    /// Formats the group's state and epochs, and each member's current assignment.
    pub fn render(&self) -> String {
        let state = self.state();
        let mut text = format!("{} {}/{}\n", self.group.group_state(), state.target_epoch(), state.group_epoch());
        for member in state.members().keys() {
            let current = state.current(member);
            let name = member;
            let epoch = current.member_epoch;
            let kind = match current.state {
                MemberState::Stable => "stable",
                MemberState::UnrevokedPartitions => "unrevoked",
                MemberState::UnreleasedPartitions => "unreleased",
                MemberState::Unknown => "unknown",
            };
            write!(text, "{name} @{epoch} {kind} {}", self.names(&current.assigned))
                .expect("writing to a String cannot fail");
            if !current.pending_revocation.is_empty() {
                write!(text, " revoking {}", self.names(&current.pending_revocation))
                    .expect("writing to a String cannot fail");
            }
            text.push('\n');
        }
        text.trim_end().to_owned()
    }

    #[track_caller]
    pub fn check(&self, expected: &str) {
        let expected: Vec<_> = expected.trim().lines().map(str::trim).collect();
        assert_eq!(self.render(), expected.join("\n"));
    }

    /// Appends and applies records, and checks the invariants.
    pub fn append(&mut self, records: &[Record]) {
        let before = self.state().clone();
        for record in records {
            self.group.apply(record);
            self.replayed.apply(record);
        }
        self.log.extend_from_slice(records);
        let removed = records.iter().filter_map(|record| match record {
            Record::Member { member, value: None, .. } => Some(member.clone()),
            _ => None,
        });
        self.check_invariants(&before, &removed.collect());
    }

    fn check_invariants(&self, before: &ReplicatedGroupState, removed: &SortedSet<MemberId>) {
        let state = self.state();
        for member in state.targets().keys() {
            assert!(state.members().contains_key(member), "{member} has a target assignment but is not a member");
        }
        let mut owners = SortedMap::new();
        for member in state.currents().keys() {
            assert!(state.members().contains_key(member), "{member} has a current assignment but is not a member");
            for partition in owned_by(state, member) {
                let other = owners.insert(partition, member.clone());
                assert_eq!(other, None, "{partition:?} has a second owner, {member}");
                let owner = state.owner(partition.0, partition.1).expect("the partition has an owner");
                assert_eq!((&owner.member, owner.member_epoch), (member, state.member_epoch(member)));
            }
        }
        for name in state.members().keys() {
            let was = before.member_epoch(name);
            let is = state.member_epoch(name);
            let stays = before.members().contains_key(name) && !removed.contains(name);
            assert!(
                !stays || is >= was || is == MemberEpoch::LEAVE_STATIC,
                "the epoch of {name} decreased from {was} to {is}"
            );
            assert!(is.0 <= state.target_epoch().0, "epoch {is} of {name} exceeds the target epoch");
        }
        if !state.is_absent() {
            assert!(before.group_epoch() <= state.group_epoch());
            assert!(before.target_epoch() <= state.target_epoch());
        }
        assert!(state.target_epoch() <= state.group_epoch());
        assert_eq!(self.replayed.state(), state, "the replayed log differs from the state");
    }

    /// Advances the clock, processes each timeout at its deadline, and returns the removed members.
    pub fn advance(&mut self, millis: u64) -> Vec<(MemberId, MemberTimeout)> {
        let end = self.now + millis;
        let mut removed = Vec::new();
        while let Some(deadline) = self.group.next_deadline().filter(|deadline| deadline.0 <= end) {
            self.now = self.now.max(deadline.0);
            let expired = self.group.expire(self.now(), &self.cluster);
            assert!(!expired.members.is_empty(), "a deadline passed but no member expired");
            self.append(&expired.records);
            removed.extend(expired.members);
        }
        self.now = end;
        removed
    }

    /// Changes a topic and notifies the group. Returns whether the group is affected.
    pub fn change_topic(&mut self, topic: &str, partitions: usize) -> bool {
        self.cluster.set(topic, partitions);
        self.group.on_metadata_change(&SortedSet::from([TopicName::from(topic)]))
    }

    /// Simulates a coordinator failover: reloads the group from its log.
    pub fn reload(&mut self) {
        self.replayed = replay(&self.log);
        self.group = self.replayed.clone();
        let now = self.now();
        self.group.on_loaded(now, &self.config);
    }
}

/// Builds a group by replaying records.
pub(super) fn replay(records: &[Record]) -> ConsumerGroup {
    let mut group = ConsumerGroup::new(GroupId::from("g"));
    for record in records {
        group.apply(record);
    }
    group
}
