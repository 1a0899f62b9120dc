//! Tests of streams groups. After each operation, the fixture checks that the log replays to the shard's state.
//!
//! Member `a1` is a thread of process `a`. In `0_0 (0_1)`, the first task is active and the second a standby.

mod topologies;

use super::*;
use crate::{
    ids::GroupEpoch,
    record::{ShareRecord, StreamsRecord},
    streams::{StreamsGroupError, StreamsHeartbeat, StreamsHeartbeatResult, StreamsMembershipConfig},
};
use proptest::{collection, proptest};
use protocol::messages::{
    self, StrBytes, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request as wire, streams_group_heartbeat_response, topic_name,
};

const SESSION_MS: u64 = 45_000;
const REBALANCE_MS: u64 = 10_000;

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

#[derive(Default)]
struct Catalog {
    partitions: SortedMap<TopicName, usize>,
    version: MetadataOffset,
}

impl Catalog {
    fn set(&mut self, name: &str, partitions: usize) {
        self.partitions.insert(name.into(), partitions);
        self.version.0 += 1;
    }
}

impl Topics for Catalog {
    fn topic(&self, name: &TopicName) -> Option<TopicSpec> {
        self.partitions.get(name).map(|count| TopicSpec { id: ORDERS, partitions: *count })
    }
    fn name(&self, id: TopicId) -> Option<TopicName> {
        Orders.name(id)
    }
    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex> {
        Orders.matching(regex)
    }
    fn version(&self) -> MetadataOffset {
        self.version
    }
    fn matches_changed_at(&self) -> MetadataOffset {
        self.version
    }
}

fn subtopology(id: &str, sources: &[&str]) -> wire::Subtopology {
    let sources = sources.iter().map(|name| topic_name(name)).collect();
    wire::Subtopology::default().with_subtopology_id(text(id)).with_source_topics(sources)
}

fn internal(name: &str, partitions: i32) -> Vec<wire::TopicInfo> {
    vec![wire::TopicInfo::default().with_name(topic_name(name)).with_partitions(partitions)]
}

/// What a member knows from the responses that it has received.
#[derive(Clone, Default)]
struct Thread {
    epoch: i32,
    endpoint_epoch: i32,
    active: Vec<wire::TaskIds>,
    standby: Vec<wire::TaskIds>,
}

impl Thread {
    fn follow(&mut self, response: &StreamsGroupHeartbeatResponse) {
        let to_request = |tasks: &streams_group_heartbeat_response::TaskIds| {
            let id = tasks.subtopology_id.clone();
            wire::TaskIds::default().with_subtopology_id(id).with_partitions(tasks.partitions.clone())
        };
        self.epoch = response.member_epoch;
        self.endpoint_epoch = response.endpoint_information_epoch;
        if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
            self.active = active.iter().map(to_request).collect();
            self.standby = standby.iter().map(to_request).collect();
        }
    }
}

fn task_names(lists: &[wire::TaskIds]) -> Vec<String> {
    let mut names = Vec::new();
    for list in lists {
        names.extend(list.partitions.iter().map(|index| format!("{}_{index}", list.subtopology_id.as_str())));
    }
    names
}

fn status_codes(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response.status.iter().flatten().map(|status| status.status_code).collect()
}

struct Fixture {
    shard: GroupShard,
    topics: Catalog,
    config: StreamsMembershipConfig,
    subtopologies: Vec<wire::Subtopology>,
    threads: SortedMap<String, Thread>,
    /// The fully compacted log, in the order of its keys.
    log: SortedMap<bytes::Bytes, Option<bytes::Bytes>>,
    now: u64,
}

impl Fixture {
    /// Returns an application with two stateful tasks, whose topics exist.
    fn new() -> Self {
        let mut topics = Catalog::default();
        topics.set("orders", 2);
        topics.set("totals", 2);
        let session_timeout = Duration::from_millis(SESSION_MS);
        let config = StreamsMembershipConfig { session_timeout, size_max: 10, ..Default::default() };
        let subtopologies = vec![subtopology("0", &["orders"]).with_state_changelog_topics(internal("totals", 0))];
        Self { shard: shard(), topics, config, subtopologies, threads: SortedMap::new(), log: SortedMap::new(), now: 0 }
    }

    /// Returns a group in which `a1` has been asked to give task `0_1` to `b1`, and has not confirmed it.
    fn revoking() -> Self {
        let mut fixture = Self::new();
        assert_eq!(fixture.beat("a1"), "2: 0_0 0_1");
        assert_eq!(fixture.beat("b1"), "3:");
        assert_eq!(fixture.beat("a1"), "2: 0_0");
        fixture
    }

    fn replay(&self) -> GroupShard {
        let mut shard = GroupShard::new(GroupCoordinatorConfig::default());
        self.log.iter().for_each(|(key, value)| shard.load(Record::decode(key, value.as_deref()).unwrap()));
        shard
    }

    fn fail_over(&mut self) {
        self.shard = self.replay();
        self.shard.configure_sessions(&|_, _| Duration::from_millis(SESSION_MS));
        self.shard.loaded(clock(self.now));
    }

    fn write(&mut self, effects: Effects<DelayedResponse>) {
        let records = apply_effects(&mut self.shard, effects, self.now);
        self.log.extend(records.iter().map(Record::encode));

        let state = |shard: &GroupShard| match shard.groups.get("g") {
            Some(Group::Streams(group)) => Some(group.state.clone()),
            _ => None,
        };
        assert_eq!(state(&self.replay()), state(&self.shard));
    }

    fn wait(&mut self, millis: u64) {
        self.now += millis;
        let effects = self.shard.expire(clock(self.now), &self.topics);
        self.write(effects);
    }

    /// Returns the member's next heartbeat, which is a join unless it has had a response.
    fn request(&self, member: &str) -> StreamsGroupHeartbeatRequest {
        let thread = self.threads.get(member).cloned().unwrap_or_default();
        let topology = wire::Topology::default().with_subtopologies(self.subtopologies.clone());
        StreamsGroupHeartbeatRequest::default()
            .with_group_id(messages::GroupId(text("g")))
            .with_member_id(text(member))
            .with_member_epoch(thread.epoch)
            .with_endpoint_information_epoch(thread.endpoint_epoch)
            .with_rebalance_timeout_ms(REBALANCE_MS as i32)
            .with_process_id(Some(text(&member[..1])))
            .with_topology((thread.epoch == 0).then_some(topology))
            .with_active_tasks(Some(thread.active))
            .with_standby_tasks(Some(thread.standby))
            .with_warmup_tasks(Some(Vec::new()))
    }

    /// Sends a heartbeat whose response the member does not receive.
    fn send(&mut self, request: &StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeatResult, StreamsGroupError> {
        let parsed = StreamsHeartbeat::parse(request, 1, "client".to_owned(), "/10.0.0.1".to_owned())?;
        let (result, effects) =
            self.shard.streams_heartbeat(&"g".into(), &parsed, &self.config, &self.topics, clock(self.now));
        assert!(result.is_ok() || effects.records.is_empty());
        self.write(effects);
        result
    }

    fn error(&mut self, request: &StreamsGroupHeartbeatRequest) -> ErrorCode {
        self.send(request).unwrap_err().code()
    }

    fn exchange(&mut self, request: &StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
        let response = self.send(request).unwrap().response;
        self.threads.entry(request.member_id.as_str().to_owned()).or_default().follow(&response);
        response
    }

    /// Sends the member's next heartbeat, and returns its epoch and its tasks.
    fn beat(&mut self, member: &str) -> String {
        self.exchange(&self.request(member));
        let thread = self.threads.get(member).unwrap();
        let mut words = vec![format!("{}:", thread.epoch)];
        words.extend(task_names(&thread.active));
        words.extend(task_names(&thread.standby).iter().map(|name| format!("({name})")));
        words.join(" ")
    }

    fn statuses(&mut self, member: &str) -> Vec<i8> {
        status_codes(&self.exchange(&self.request(member)))
    }

    fn leave(&mut self, member: &str) {
        self.exchange(&self.request(member).with_member_epoch(-1));
        self.threads.remove(member);
    }

    fn commit(&mut self, member: &str, epoch: i32, partition: i32) -> ErrorCode {
        let committer =
            Committer { member: member.into(), generation_or_member_epoch: epoch, api_version: 9, ..non_member() };
        let commits = vec![commit(partition, 7)];
        let (result, effects) = self.shard.commit(&"g".into(), &committer, commits, None, &Orders, clock(self.now));
        self.write(effects);
        result.map_or_else(|error| error, |errors| errors[0])
    }

    fn state(&self) -> String {
        self.shard.describe_streams(&"g".into(), &self.topics).unwrap().group_state.as_str().to_owned()
    }

    fn group_type(&self) -> Option<GroupType> {
        self.shard.groups.get("g").map(Group::group_type)
    }

    /// Checks that no task is active twice, or twice in a process. Returns the numbers of active and of all tasks.
    fn count_running_tasks(&self) -> (usize, usize) {
        let mut active = SortedSet::new();
        let mut by_process = SortedSet::new();
        for (member, thread) in &self.threads {
            for task in task_names(&thread.active) {
                assert!(active.insert(task), "{member} has another member's active task");
            }
            for task in [task_names(&thread.active), task_names(&thread.standby)].concat() {
                assert!(by_process.insert((&member[..1], task)), "{member} has a task of another thread");
            }
        }
        (active.len(), by_process.len())
    }
}

#[test]
fn task_moves_only_after_its_owner_has_revoked_it() {
    let mut fixture = Fixture::revoking();
    fixture.fail_over();
    assert_eq!(fixture.beat("b1"), "3:");
    assert_eq!(fixture.state(), "Reconciling");
    assert_eq!(fixture.beat("a1"), "3: 0_0");
    assert_eq!(fixture.beat("b1"), "3: 0_1");
    assert_eq!(fixture.state(), "Stable");
}

#[test]
fn task_changes_between_active_and_standby_without_leaving_its_member() {
    let mut fixture = Fixture::new();
    fixture.config.standby_replicas = 1;
    assert_eq!(fixture.beat("a1"), "2: 0_0 0_1");
    assert_eq!(fixture.beat("b1"), "3: (0_0)");
    assert_eq!(fixture.beat("a1"), "2: 0_0 (0_1)");
    assert_eq!(fixture.beat("a1"), "3: 0_0 (0_1)");
    assert_eq!(fixture.beat("b1"), "3: 0_1 (0_0)");
    fixture.leave("a1");
    assert_eq!(fixture.beat("b1"), "4: 0_0 0_1");
}

#[test]
fn member_gets_its_tasks_again_when_response_was_lost() {
    let mut fixture = Fixture::revoking();
    fixture.leave("a1");
    fixture.send(&fixture.request("b1")).unwrap();
    assert_eq!(fixture.beat("b1"), "4: 0_0 0_1");
    assert_eq!(fixture.exchange(&fixture.request("b1")).active_tasks, None);
}

#[test]
fn member_with_wrong_epoch_is_fenced_and_can_rejoin() {
    let mut fixture = Fixture::new();
    fixture.beat("a1");
    for epoch in [1, 3] {
        assert_eq!(fixture.error(&fixture.request("a1").with_member_epoch(epoch)), ErrorCode::FencedMemberEpoch);
    }
    fixture.threads.remove("a1");
    assert_eq!(fixture.beat("a1"), "2: 0_0 0_1");
}

#[test]
fn member_is_removed_when_it_does_not_revoke_or_its_session_ends() {
    let mut fixture = Fixture::revoking();
    fixture.wait(REBALANCE_MS + 1);
    assert_eq!(fixture.error(&fixture.request("a1")), ErrorCode::UnknownMemberId);
    assert_eq!(fixture.beat("b1"), "4: 0_0 0_1");

    fixture.fail_over();
    fixture.wait(SESSION_MS - 1);
    assert_eq!(fixture.state(), "Stable");
    fixture.wait(2);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn full_group_admits_only_its_own_members() {
    let mut fixture = Fixture::revoking();
    fixture.config.size_max = 2;
    assert_eq!(fixture.error(&fixture.request("c1")), ErrorCode::GroupMaxSizeReached);
    fixture.threads.remove("a1");
    assert_eq!(fixture.beat("a1"), "3: 0_0");
}

#[test]
fn assignment_waits_for_initial_delay_and_for_interval() {
    let mut fixture = Fixture::new();
    fixture.config.initial_rebalance_delay = Duration::from_secs(3);
    fixture.config.assignment_interval = Duration::from_secs(1);
    assert_eq!(fixture.statuses("a1"), [5]);
    fixture.wait(2_999);
    assert_eq!(fixture.beat("b1"), "1:");
    fixture.wait(1);
    assert_eq!(fixture.beat("a1"), "3: 0_0");

    fixture.leave("b1");
    assert_eq!(fixture.statuses("a1"), [5]);
    assert_eq!(fixture.state(), "Assigning");
    fixture.wait(1_000);
    assert_eq!(fixture.beat("a1"), "4: 0_0 0_1");
}

#[test]
fn static_member_is_replaced_without_rebalance_only_after_it_has_left() {
    let mut fixture = Fixture::new();
    let request = |fixture: &Fixture, member: &str| fixture.request(member).with_instance_id(Some(text("pod")));
    fixture.exchange(&request(&fixture, "a1"));
    assert_eq!(fixture.error(&request(&fixture, "a2")), ErrorCode::UnreleasedInstanceId);

    fixture.send(&request(&fixture, "a1").with_member_epoch(-2)).unwrap();
    fixture.exchange(&request(&fixture, "a2"));
    assert_eq!(fixture.beat("a2"), "2: 0_0 0_1");
    assert_eq!(fixture.error(&request(&fixture, "a1")), ErrorCode::FencedInstanceId);
}

#[test]
fn shutdown_request_reaches_all_members_until_group_is_empty() {
    let mut fixture = Fixture::revoking();
    fixture.exchange(&fixture.request("a1").with_member_epoch(-1).with_shutdown_application(true));
    assert_eq!(fixture.statuses("b1"), [4]);
    fixture.leave("b1");
    assert!(fixture.statuses("b1").is_empty());
}

#[test]
fn endpoints_are_sent_exactly_when_they_have_changed_also_after_failover() {
    let mut fixture = Fixture::new();
    let endpoint = wire::Endpoint::default().with_host(text("a")).with_port(8080);
    let joined = fixture.exchange(&fixture.request("a1").with_user_endpoint(Some(endpoint)));
    assert_eq!(joined.partitions_by_user_endpoint.unwrap()[0].active_partitions[0].partitions, [0, 1]);
    fixture.beat("b1");

    fixture.fail_over();
    assert_eq!(fixture.exchange(&fixture.request("b1")).partitions_by_user_endpoint, None);
    fixture.beat("a1");
    fixture.fail_over();
    let endpoints = fixture.exchange(&fixture.request("b1")).partitions_by_user_endpoint;
    assert_eq!(endpoints.unwrap()[0].active_partitions[0].partitions, [0]);
}

#[test]
fn coordinator_keeps_only_offsets_of_tasks_that_exist() {
    let mut fixture = Fixture::new();
    let offsets = [("0", -1), ("0", 1), ("0", 2), ("9", 0)]
        .map(|(id, partition)| wire::TaskOffset::default().with_subtopology_id(text(id)).with_partition(partition));
    fixture.exchange(&fixture.request("a1").with_task_offsets(Some(offsets.to_vec())));
    fixture.beat("a1");

    let described = fixture.shard.describe_streams(&"g".into(), &fixture.topics).unwrap();
    let kept: Vec<i32> = described.members[0].task_offsets.iter().map(|offset| offset.partition).collect();
    assert_eq!(kept, [1]);
}

#[test]
fn threads_of_one_process_share_entry_of_their_endpoint() {
    let mut fixture = Fixture::new();
    let endpoint = wire::Endpoint::default().with_host(text("a")).with_port(8080);
    for member in ["a1", "a2", "a1", "a1"] {
        fixture.exchange(&fixture.request(member).with_user_endpoint(Some(endpoint.clone())));
    }
    assert_eq!(fixture.beat("a2"), "3: 0_1");

    let entries = fixture.exchange(&fixture.request("a1")).partitions_by_user_endpoint.unwrap();
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0].active_partitions[0].partitions, [0, 1]);
}

#[test]
fn commit_with_older_epoch_succeeds_only_for_task_that_member_has_kept() {
    let mut fixture = Fixture::revoking();
    assert_eq!(fixture.commit("a1", 2, 1), ErrorCode::None);
    fixture.beat("a1");
    fixture.leave("b1");
    assert_eq!(fixture.beat("a1"), "4: 0_0 0_1");

    fixture.fail_over();
    assert_eq!(fixture.commit("a1", 2, 0), ErrorCode::None);
    assert_eq!(fixture.commit("a1", 2, 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(fixture.commit("a1", 5, 0), ErrorCode::StaleMemberEpoch);
    assert_eq!(fixture.commit("", -1, 0), ErrorCode::UnknownMemberId);
}

#[test]
fn empty_group_changes_between_classic_and_streams_and_keeps_its_offsets() {
    let mut fixture = Fixture::new();
    let join_classic = |fixture: &mut Fixture| {
        let request = JoinRequest { member_id_required: false, ..join("") };
        let effects = fixture.shard.join(&"g".into(), request, Ticket(1), Uuid::nil(), &Orders, clock(0));
        fixture.write(effects);
    };
    assert_eq!(fixture.commit("", -1, 0), ErrorCode::None);
    fixture.beat("a1");
    join_classic(&mut fixture);
    assert_eq!(fixture.group_type(), Some(GroupType::Streams));

    fixture.leave("a1");
    join_classic(&mut fixture);
    assert_eq!(fixture.group_type(), Some(GroupType::Classic));
    assert_eq!(fixture.error(&fixture.request("a1")), ErrorCode::GroupIdNotFound);
    assert!(fixture.shard.offsets_of("g").is_some());
}

#[test]
fn group_and_its_offsets_expire_only_after_last_member_has_left() {
    let mut fixture = Fixture::new();
    fixture.beat("a1");
    fixture.commit("a1", 2, 0);
    for _ in 0..3 {
        fixture.wait(30_000);
        fixture.beat("a1");
    }
    assert_eq!(fixture.shard.delete("g").0, Err(ErrorCode::NonEmptyGroup));

    fixture.leave("a1");
    fixture.wait(1_000);
    fixture.wait(59_000);
    assert!(fixture.shard.offsets_of("g").is_some());
    fixture.wait(2_000);
    assert_eq!(fixture.log.values().flatten().count(), 0);
}

#[test]
fn later_group_gets_id_when_replay_meets_its_records_before_tombstone_of_earlier_group() {
    let epoch = Some((GroupEpoch(2), WallMillis(0)));
    let mut shard = GroupShard::new(GroupCoordinatorConfig::default());
    shard.load(Record::Share { group: "g".into(), record: ShareRecord::TargetEpoch(epoch) });
    shard.load(Record::Streams { group: "g".into(), record: StreamsRecord::TargetEpoch(epoch) });
    shard.load(Record::Share { group: "g".into(), record: ShareRecord::TargetEpoch(None) });
    shard.loaded(clock(0));
    assert_eq!(shard.describe_streams(&"g".into(), &Orders).unwrap().assignment_epoch, 2);
}

proptest! {
    #[test]
    fn no_task_runs_twice_and_group_settles(steps in collection::vec((0..5_usize, 0..8_u8), 0..40)) {
        const MEMBERS: [&str; 5] = ["a1", "a2", "b1", "b2", "c1"];
        let mut fixture = Fixture::new();
        fixture.config.standby_replicas = 1;
        fixture.topics.set("orders", 6);
        fixture.topics.set("totals", 6);

        let settling = (0..5).cycle().take(40).map(|index| (index, u8::MAX));
        for (index, action) in steps.into_iter().chain(settling) {
            let member = MEMBERS[index];
            match action {
                0 if fixture.threads.contains_key(member) => fixture.leave(member),
                1 => fixture.fail_over(),
                2 => drop(fixture.send(&fixture.request(member))),
                _ => match fixture.send(&fixture.request(member)) {
                    Ok(result) => fixture.threads.entry(member.to_owned()).or_default().follow(&result.response),
                    Err(_) => drop(fixture.threads.remove(member)),
                },
            }
            fixture.count_running_tasks();
        }
        assert_eq!(fixture.count_running_tasks(), (6, 12));
        assert_eq!(fixture.state(), "Stable");
    }
}

#[test]
fn streams_group_reports_member_that_does_not_revoke() {
    let mut fixture = Fixture::revoking();
    let joins = decided(&mut fixture.shard);
    assert_eq!(joins.last().unwrap(), "starts a rebalance of streams group g for group epoch 3: b1 joined");

    fixture.wait(REBALANCE_MS);
    assert_eq!(
        decided(&mut fixture.shard)[0],
        "removes a1 from streams group g: it did not confirm a revocation within the rebalance timeout of 10.0 s \
         (max.poll.interval.ms)"
    );
    fixture.beat("b1");
    let end = decided(&mut fixture.shard).remove(0);
    assert!(end.ends_with("until the rebalance timeout of 10.0 s (max.poll.interval.ms) expired for a1"), "{end}");
}
