//! Tests of consumer protocol (KIP-848) members against a fake coordinator, in the simulator.

use super::*;
use crate::consumer::ConsumerProtocol;

fn options() -> GroupOptions {
    let protocol = GroupProtocol::Consumer(ConsumerProtocol::default());
    GroupOptions { protocol, auto_commit_interval: None, ..GroupOptions::new("g") }
}

fn static_member(instance_id: &str) -> GroupOptions {
    GroupOptions { instance_id: Some(instance_id.try_into().expect("a valid instance id")), ..options() }
}

fn lines(listener: &RecordingListener, prefix: &str) -> Vec<String> {
    listener.events().into_iter().filter(|line| line.starts_with(prefix)).collect()
}

#[test]
fn members_consume_all_records_and_split_partitions() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 4).await;
        (0..4).for_each(|partition| append(&cluster, partition, 5));
        let protocol = ConsumerProtocol { remote_assignor: Some(Arc::from("uniform")) };
        let (one, listener) =
            member(&cluster, GroupOptions { protocol: GroupProtocol::Consumer(protocol), ..options() });
        let read = poll_until(&[&one], |read| read.len() == 20).await;
        assert_eq!(read.len(), 20, "each record is consumed once");
        assert_eq!(cluster.group(|group| group.assignor().map(str::to_owned)), Some("uniform".to_owned()));
        let (two, _) = member(&cluster, options());
        poll_until(&[&one, &two], |_| owned(&one) == 2 && owned(&two) == 2).await;
        let both: SortedSet<_> = one.assignment().into_iter().chain(two.assignment()).collect();
        assert_eq!(both.len(), 4, "{both:?}");
        let revoked = lines(&listener, "revoked");
        assert_eq!(
            revoked.iter().map(|line| line.split(' ').count()).collect::<Vec<_>>(),
            [3],
            "two partitions are revoked: {revoked:?}"
        );
        one.close(LONG).await;
        poll_until(&[&two], |_| owned(&two) == 4).await;
    });
}

#[test]
fn next_member_resumes_from_auto_commit_on_close() {
    run_simulated(|| check_auto_commit_on_close(options()));
}

#[test]
fn member_keeps_assignment_after_coordinator_failover() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 2).await;
        let (one, listener) = member(&cluster, options());
        poll_until(&[&one], |_| owned(&one) == 2).await;
        cluster.group(|group| group.coordinator = BrokerId(2));
        cluster.inject(
            api::FIND_COORDINATOR,
            [RequestFault::Reject(ErrorCode::CoordinatorNotAvailable), RequestFault::Disconnect],
        );
        poll_until(&[&one], |_| cluster.heartbeat_count(BrokerId(2)) > 3).await;
        cluster.stop_broker(BrokerId(2));
        cluster.group(|group| group.coordinator = BrokerId(3));
        poll_until(&[&one], |_| cluster.heartbeat_count(BrokerId(3)) > 3).await;
        assert_eq!(listener.events(), ["assigned 0 1"]);
    });
}

#[test]
fn member_loses_no_partitions_when_heartbeat_requests_or_responses_are_lost() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 2).await;
        let errors = [ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator].map(RequestFault::Reject);
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, errors);
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [RequestFault::Disconnect, RequestFault::ApplyAndDisconnect]);
        cluster.inject(
            api::OFFSET_FETCH,
            [RequestFault::Reject(ErrorCode::UnstableOffsetCommit), RequestFault::Disconnect],
        );
        let stale = [ErrorCode::StaleMemberEpoch, ErrorCode::UnknownMemberId].map(RequestFault::Reject);
        cluster.inject(api::OFFSET_FETCH, stale);
        append(&cluster, 0, 2);
        let (one, listener) = member(&cluster, options());
        poll_until(&[&one], |read| read.len() == 2).await;
        assert_eq!(cluster.group(|group| group.members().len()), 1, "the member joined only once");
        let (two, other_listener) = member(&cluster, options());
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [RequestFault::ApplyAndDisconnect; 3]);
        poll_until(&[&one, &two], |_| owned(&one) == 1 && owned(&two) == 1).await;
        assert_eq!((lines(&listener, "lost"), lines(&other_listener, "lost")), (Vec::new(), Vec::new()));
    });
}

#[test]
fn fenced_member_loses_partitions_and_rejoins_with_same_member_id() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let (one, listener) = member(&cluster, options());
        poll_until(&[&one], |_| owned(&one) == 2).await;
        let ids = cluster.group(|group| group.members());
        cluster.group(|group| group.evict(&ids[0]));
        poll_until(&[&one], |_| listener.events().len() == 3 && owned(&one) == 2).await;
        assert_eq!(listener.events(), ["assigned 0 1", "lost 0 1", "assigned 0 1"]);
        assert_eq!(cluster.group(|group| group.members()), ids);
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [RequestFault::Reject(ErrorCode::FencedMemberEpoch)]);
        poll_until(&[&one], |_| listener.events().len() == 5 && owned(&one) == 2).await;
        assert_eq!(listener.events()[3..], ["lost 0 1", "assigned 0 1"]);
    });
}

/// Bumps the group epoch, and delays the next heartbeat responses so that the member's epoch is stale.
async fn bump_member_epoch(cluster: &FakeCluster, consumer: &Consumer) {
    let metadata = consumer.group_metadata().expect("the consumer has a group");
    cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [RequestFault::ApplyAndDelay(Duration::from_millis(500)); 2]);
    cluster.group(|group| group.bump_group_epoch());
    let is_bumped = || cluster.group(|group| group.member_epoch(&metadata.member_id.0)) > metadata.generation.0;
    wait_until("the coordinator has bumped the member epoch", is_bumped).await;
}

#[test]
fn commit_is_retried_with_new_epoch_after_stale_member_epoch() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let (one, listener) = member(&cluster, options());
        poll_until(&[&one], |read| read.len() == 5).await;
        let epoch = || one.group_metadata().expect("the consumer has a group").generation;
        let before = epoch();
        bump_member_epoch(&cluster, &one).await;
        assert_eq!(epoch(), before, "the member has not received the new epoch");
        assert_eq!(one.commit(Duration::from_millis(100)).await, Err(CommitError::StaleMemberEpoch));
        assert_eq!(one.commit(LONG).await, Ok(()));
        assert!(epoch() > before);
        let before = epoch();
        bump_member_epoch(&cluster, &one).await;
        let committed =
            one.committed(&[orders(0)].into(), LONG).await.expect("the fetch is retried with the new epoch");
        assert_eq!(committed[&orders(0)].offset, Offset(5));
        assert!(epoch() > before, "the fetch succeeds only with the new epoch");
        cluster.inject(api::OFFSET_FETCH, [RequestFault::Reject(ErrorCode::UnknownMemberId)]);
        assert!(one.committed(&[orders(0)].into(), LONG).await.is_ok(), "the fetch is retried after UNKNOWN_MEMBER_ID");
        bump_member_epoch(&cluster, &one).await;
        cluster.group(|group| group.members().iter().for_each(|id| group.evict(id)));
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Reject(ErrorCode::StaleMemberEpoch)]);
        assert_eq!(one.commit(LONG).await, Err(CommitError::NotMember), "another member may have owned the partition");
        poll_until(&[&one], |_| listener.events().len() == 3).await;
        assert_eq!(listener.events(), ["assigned 0", "lost 0", "assigned 0"]);
    });
}

#[test]
fn member_neither_reads_nor_commits_recreated_topic_before_it_is_assigned() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let (one, _) = member(&cluster, options());
        poll_until(&[&one], |read| read.len() == 5).await;
        // Rejected heartbeats keep the new topic id from the member.
        let loading = RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress);
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [loading; 200]);
        cluster.recreate_topic();
        append(&cluster, 0, 3);
        let is_replaced = || !one.shared.state.lock().replaced_topics().is_empty();
        assert!(poll_until(&[&one], |_| is_replaced()).await.is_empty());
        one.seek(&orders(0), Offset::ZERO);
        assert!(one.poll(SHORT * 4).await.expect("no errors").is_empty());
        assert!(one.consumed().is_empty());
    });
}

#[test]
fn commit_is_not_retried_after_partition_is_revoked() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        (0..2).for_each(|partition| append(&cluster, partition, 5));
        let (one, _) = member(&cluster, options());
        poll_until(&[&one], |read| read.len() == 10).await;
        let (two, _) = member(&cluster, options());
        // Enough errors to outlast the commit timeout.
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Reject(ErrorCode::StaleMemberEpoch); 200]);
        let offsets = one.consumed();
        let one = Arc::new(one);
        let committing = task::spawn("commit", {
            let one = one.clone();
            async move { one.commit_offsets(offsets, LONG).await }
        });
        poll_until(&[&one, &two], |_| owned(&one) == 1 && owned(&two) == 1).await;
        let result = committing.await.expect("the commit task does not panic");
        assert_eq!(result, Err(CommitError::NotMember));
    });
}

#[test]
fn commit_is_not_retried_after_partition_is_lost_and_assigned_again() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let (one, listener) = member(&cluster, options());
        poll_until(&[&one], |read| read.len() == 5).await;
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Reject(ErrorCode::StaleMemberEpoch); 200]);
        let offsets = one.consumed();
        let one = Arc::new(one);
        let committing = task::spawn("commit", {
            let one = one.clone();
            async move { one.commit_offsets(offsets, LONG).await }
        });
        wait_until("the commit is retried", || cluster.versions_seen(api::OFFSET_COMMIT).len() == 2).await;
        cluster.group(|group| group.members().iter().for_each(|id| group.evict(id)));
        poll_until(&[&one], |_| listener.events().len() == 3).await;
        assert_eq!(listener.events(), ["assigned 0", "lost 0", "assigned 0"]);
        assert_eq!(committing.await.expect("the commit task does not panic"), Err(CommitError::NotMember));
    });
}

#[test]
fn poll_reports_unsupported_when_cluster_is_missing_heartbeat_version() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        cluster.set_version_max(api::CONSUMER_GROUP_HEARTBEAT, None);
        let (one, _) = member(&cluster, options());
        let error = one.poll(LONG).await.expect_err("the consumer cannot join");
        assert!(matches!(error, ConsumerError::Group(GroupError::Unsupported { .. })), "{error}");
        let cluster = FakeCluster::start(1, 1).await;
        cluster.set_version_max(api::CONSUMER_GROUP_HEARTBEAT, Some(0));
        let (one, _) = member(&cluster, options());
        poll_until(&[&one], |_| owned(&one) == 1).await;
        one.subscribe_remote_pattern("or.*").expect("the consumer has a group");
        let error = one.poll(LONG).await.expect_err("a server-side pattern requires version 1");
        assert!(matches!(error, ConsumerError::Group(GroupError::Unsupported { .. })), "{error}");
        one.subscribe([TOPIC]).expect("the consumer has a group");
        poll_until(&[&one], |_| owned(&one) == 1).await;
    });
}

#[test]
fn remote_pattern_is_matched_by_coordinator_and_resolved_through_metadata() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        cluster.omit_from_listings(2);
        let group = Some(options());
        let consumer = Consumer::new(cluster.client(), ConsumerOptions { group, ..ConsumerOptions::default() });
        consumer.subscribe_remote_pattern("or.*s").expect("the consumer has a group");
        poll_until(&[&consumer], |_| owned(&consumer) == 2).await;
        consumer.subscribe_remote_pattern("(").expect("the client does not validate a server-side pattern");
        let error = consumer.poll(LONG).await.expect_err("the coordinator rejects the pattern");
        let code = ErrorCode::InvalidRegularExpression;
        assert!(matches!(&error, ConsumerError::Group(GroupError::Rejected { code: c, .. }) if *c == code), "{error}");
        consumer.subscribe_pattern("or.*s").expect("a valid pattern");
        poll_until(&[&consumer], |_| owned(&consumer) == 2).await;
        let classic = ConsumerOptions { group: Some(super::options(Assignor::Range)), ..ConsumerOptions::default() };
        let classic = Consumer::new(cluster.client(), classic);
        assert_eq!(classic.subscribe_remote_pattern("or.*s"), Err(ConsumerError::RemotePatternUnsupported));
        let none = Consumer::new(cluster.client(), ConsumerOptions::default());
        assert_eq!(none.subscribe_remote_pattern("or.*s"), Err(ConsumerError::NoGroup));
    });
}

#[test]
fn static_member_can_be_replaced_only_after_it_leaves() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let (one, listener) = member(&cluster, static_member("i"));
        let (two, other_listener) = member(&cluster, static_member("j"));
        poll_until(&[&one, &two], |_| owned(&one) == 1 && owned(&two) == 1).await;
        let (same, _) = member(&cluster, static_member("i"));
        let error = same.poll(LONG).await.expect_err("the instance id is in use");
        let code = ErrorCode::UnreleasedInstanceId;
        assert!(matches!(&error, ConsumerError::Group(GroupError::Rejected { code: c, .. }) if *c == code), "{error}");
        let before = (one.assignment(), other_listener.events());
        let revocations = lines(&listener, "revoked").len();
        one.close(LONG).await;
        assert_eq!(lines(&listener, "revoked").len(), revocations + 1, "{:?}", listener.events());
        poll_until(&[&same, &two], |_| owned(&same) == 1).await;
        assert_eq!((same.assignment(), other_listener.events()), before);
        cluster.inject(api::CONSUMER_GROUP_HEARTBEAT, [RequestFault::Reject(ErrorCode::FencedInstanceId); 2]);
        let fenced = ConsumerError::Group(GroupError::Fenced { instance_id: Arc::from("i") });
        assert_eq!(same.poll(LONG).await, Err(fenced));
    });
}

#[test]
fn member_leaves_after_max_poll_interval_and_rejoins_on_next_poll() {
    run_simulated(|| check_max_poll_interval(options()));
}
