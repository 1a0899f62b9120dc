use super::*;
use crate::health::NodeState::{self, CutFromClients, Down, Isolated, Paused, Running};
use crate::health::probe::ProbeReply;
use client::{ClientError, ErrorCode, LeaderEpoch, PartitionIndex, PartitionName, TopicId, admin::TopicDescription};
use protocol::{
    ids::Offset,
    internal::{DamageReport, DirectoryFault, RepairStatus},
    messages::{DescribeLogDirsResponse, StrBytes, describe_log_dirs_response::DescribeLogDirsResult},
};

/// Places a key of one letter as Kafka does.
fn placement(key: &str, count: usize) -> PartitionIndex {
    PartitionIndex(i32::from(key.as_bytes()[0]) % count as i32)
}

fn probe(address: &str, responds: bool) -> Probe {
    let reply = ProbeReply { brokers: SortedMap::new(), quorum: QuorumState::Unknown, voters: Vec::new() };
    let result = responds.then_some(reply).ok_or(ProbeFailure::Definite("connection refused".into()));
    Probe { address: address.to_owned(), result }
}

/// Returns a cluster that responds at `bootstrap`, with these unfenced brokers.
fn cluster(bootstrap: &str, brokers: &[(i32, &str, bool)]) -> ClusterHealth {
    ClusterHealth {
        bootstrap: vec![probe(bootstrap, true)],
        brokers: brokers.iter().map(|(id, address, responds)| (BrokerId(*id), probe(address, *responds))).collect(),
        quorum: QuorumState::Active { id: 1, silent: Vec::new() },
        ..ClusterHealth::without_replies(None)
    }
}

fn local(states: [NodeState; 3]) -> LocalNodes {
    let ports = SortedMap::from([(1, 1), (2, 2), (3, 3)]);
    let dir_option = " --dir other".to_owned();
    LocalNodes { states: (1..).zip(states).collect(), ports, voters: vec![1, 2, 3], dir_option, lacks_proxy: false }
}

/// Returns a topic with two partitions, each on `replicas` and led by the first of `isr`.
fn topic(replicas: &[i32], isr: &[i32]) -> TopicDescription {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let partition = |index| PartitionDescription {
        partition: PartitionIndex(index),
        leader: isr.first().copied().map(BrokerId),
        leader_epoch: LeaderEpoch(1),
        replicas: ids(replicas),
        isr: ids(isr),
        eligible_leader_replicas: None,
        last_known_eligible_leader_replicas: None,
        offline_replicas: Vec::new(),
    };
    TopicDescription { topic_id: TopicId::default(), is_internal: false, partitions: vec![partition(0), partition(1)] }
}

/// Returns one line for each problem. An exclamation mark starts a permanent one.
fn lines(health: &ClusterHealth) -> String {
    let line = |Problem { severity, message, is_permanent }| {
        format!("{}{}: {message}\n", if is_permanent { "!" } else { "" }, severity.name())
    };
    health.problems().into_iter().map(line).collect()
}

#[test]
fn advertised_address_is_blamed_only_when_controller_is_active() {
    let remote = lines(&cluster("broker.example:9092", &[(1, "localhost:9092", false)]));
    assert!(
        remote.starts_with("!unavailable: broker 1 advertises localhost:9092, which is reachable only"),
        "{remote}"
    );
    assert!(remote.contains("PLAINTEXT://broker.example:PORT"), "{remote}");
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true), (2, "broker-2:9092", false)]);
    assert!(lines(&health).starts_with("unavailable: broker 2 advertises broker-2:9092, which is unreachable"));
    health.quorum = QuorumState::NoLeader;
    insta::assert_snapshot!(lines(&health), @r"
    unavailable: no active controller responds: a majority of the controllers must be running and connected
    unavailable: cannot connect to broker 2 at broker-2:9092: connection refused
    ");
}

#[test]
fn partition_problems_are_permanent_only_when_local_nodes_stay_down() {
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true), (2, "localhost:2", true)]);
    health.topics = [("one".into(), topic(&[3], &[])), ("two".into(), topic(&[2, 3], &[2]))].into();
    health.min_isr.insert("two".into(), 2);
    assert!(!lines(&health).contains('!') && lines(&health).contains("degraded: broker 3 is down or fenced"));
    health.local = Some(local([Running, Running, Down]));
    insta::assert_snapshot!(lines(&health), @r"
    !unavailable: one-0 has no leader, because node 3 is down: run `gregor cluster restart 3 --dir other` (1 more partition of this topic without a leader)
    !unavailable: two-0 accepts no writes with acks=all: it has 1 of the 2 in-sync replicas that min.insync.replicas requires, because node 3 is down: run `gregor cluster restart 3 --dir other` (1 more partition of this topic below min.insync.replicas)
    degraded: node 3 is down: run `gregor cluster restart 3 --dir other`
    degraded: replicas out of sync in 2 partitions: two-0, two-1
    ");
}

#[test]
fn damage_makes_partition_unavailable_only_on_its_leader() {
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true), (2, "localhost:2", true)]);
    health.topics.insert("one".into(), topic(&[1, 2, 3], &[1, 2, 3]));
    for (index, damaged, status) in [(0, 2, RepairStatus::NoSpace), (1, 1, RepairStatus::NoIntactCopy)] {
        let offsets = vec![Offset(7)..Offset(8), Offset(20)..Offset(30)];
        let report = DamageReport { offsets, is_read_only: true, status };
        let logs = [1, 2].map(|id| (BrokerId(id), (id == damaged).then(|| report.clone())));
        health.damage.logs.insert(PartitionName::new("one", PartitionIndex(index)), logs.into());
    }
    insta::assert_snapshot!(lines(&health), @r"
    unavailable: one-1 on broker 1 is damaged at offsets 7,20-29, and rejects producers and read_committed consumers: no running replica has an intact copy; bring back broker 3, or give the records up with `gregor topic repair one --partition 1 --accept-data-loss`
    degraded: one-0 on broker 2 is damaged at offsets 7,20-29: free space for a second copy of the log, or move it to another log directory
    degraded: broker 3 is down or fenced
    ");
}

#[test]
fn directory_fault_is_named_before_its_effects_and_low_space_is_warning() {
    let directory = |path| DescribeLogDirsResult::default().with_log_dir(StrBytes::from_static_str(path));
    let failed = |path| directory(path).with_error_code(ErrorCode::KafkaStorageError.code());
    let results = vec![
        DirectoryFault::Full.add_to(failed("/full")),
        DirectoryFault::TimedOut.add_to(failed("/hung")),
        failed("/kafka"),
        DirectoryFault::Stalled.add_to(directory("/paused")),
        directory("/low").with_total_bytes(10_000_000).with_usable_bytes(900_000),
        directory("/fine").with_total_bytes(10_000_000).with_usable_bytes(1_000_000),
    ];
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true), (2, "localhost:2", true)]);
    health.topics.insert("one".into(), topic(&[1, 2], &[1]));
    health.damage.add(BrokerId(2), &DescribeLogDirsResponse::default().with_results(results));
    insta::assert_snapshot!(lines(&health), @r"
    unavailable: log directory /paused of broker 2 is stalled: a read or write on its disk has not returned
    degraded: log directory /full of broker 2 is offline, because its disk is full: free space, and restart the node
    degraded: log directory /hung of broker 2 is offline, because its disk has stopped responding: see the broker's log
    degraded: log directory /kafka of broker 2 is offline: see the broker's log
    degraded: replicas out of sync in 2 partitions: one-0, one-1
    ");
    let low = "log directory /low of broker 2 has only 900.0 KB of 10.0 MB free: free space, or reduce retention";
    assert_eq!(health.warnings(), [low]);
}

#[test]
fn fenced_broker_is_described_by_how_its_address_responds() {
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true)]);
    health.topics.insert("one".into(), topic(&[1, 2, 3, 4], &[1]));
    let silent = Probe { address: "d:1".to_owned(), result: Err(ProbeFailure::Indefinite("no response".to_owned())) };
    health.fenced =
        [(BrokerId(2), probe("b:1", true)), (BrokerId(3), probe("c:1", false)), (BrokerId(4), silent)].into();
    insta::assert_snapshot!(lines(&health), @r"
    degraded: broker 2 runs, but is fenced: it is cut off from the active controller, or is starting or stopping
    degraded: broker 3 is down (c:1: connection refused): unless it was killed, the end of its log says why
    degraded: broker 4 is fenced (d:1: no response): its process is paused or starting, or its host or network is down
    degraded: replicas out of sync in 2 partitions: one-0, one-1
    ");
}

#[test]
fn local_quorum_is_lost_only_when_no_connected_majority_remains() {
    for states in [[Down, Running, CutFromClients], [Isolated, Isolated, Running]] {
        assert_eq!(local(states).lost_quorum(), None, "{states:?}");
    }
    insta::assert_snapshot!(
        local([Paused, Running, Isolated]).lost_quorum().unwrap(),
        @"the controller quorum has no majority, because node 1 is paused and node 3 is isolated: run \
          `gregor cluster heal --dir other`"
    );
}

fn scope(keys: &[&str], needs_min_isr: bool) -> SurveyScope {
    let keys = keys.iter().map(|key| (*key).to_owned()).collect();
    SurveyScope::Topic { name: "one".to_owned(), partition: None, keys, needs_min_isr }
}

#[test]
fn offline_partition_is_obstacle_only_for_its_own_groups() {
    let obstacles = |group: &str| {
        let mut health = cluster("localhost:1", &[(1, "localhost:1", true)]);
        let mut offsets = topic(&[1], &[1]);
        offsets.partitions[0].leader = None;
        health.add_topics(SortedMap::from([("one".to_owned(), Ok(offsets))]), &scope(&[group], true), placement);
        health.obstacles(&scope(&[group], true)).len()
    };
    // The hashes are 97 and 98.
    assert_eq!((obstacles("a"), obstacles("b")), (0, 1));
}

#[test]
fn lost_quorum_is_obstacle_only_when_metadata_must_change() {
    let mut health = cluster("localhost:1", &[(1, "localhost:1", true), (2, "localhost:2", false)]);
    health.local = Some(local([Running, Down, Down]));
    assert_eq!(health.obstacles(&scope(&[], true)).len(), 1, "the topic must be created");
    health.topics.insert("one".to_owned(), topic(&[1], &[1]));
    assert!(health.obstacles(&scope(&[], true)).is_empty());
    assert_eq!(health.obstacles(&SurveyScope::Nodes).len(), 1);
    health.topics.insert("one".to_owned(), topic(&[1, 2], &[1, 2]));
    assert!(health.obstacles(&scope(&[], false)).is_empty());
    assert_eq!(health.obstacles(&scope(&[], true)).len(), 1, "the ISR must shrink");
}

#[test]
fn topic_that_cannot_be_described_is_problem_unless_it_is_gone() {
    let problems = |code: ErrorCode| {
        let mut health = cluster("localhost:1", &[(1, "localhost:1", true)]);
        let error = ClientError::Broker { code, message: None };
        health.add_topics(SortedMap::from([("one".to_owned(), Err(error))]), &SurveyScope::Everything, placement);
        lines(&health)
    };
    assert_eq!(problems(ErrorCode::UnknownTopicOrPartition), "");
    assert!(problems(ErrorCode::RequestTimedOut).starts_with("unavailable: cannot describe the topics"));
}

#[test]
fn rejected_login_is_not_permanent_while_another_address_may_respond() {
    let failed = |failure: ProbeFailure| Probe { address: "localhost:1".to_owned(), result: Err(failure) };
    let probes = [ProbeFailure::Authentication("no".to_owned()), ProbeFailure::Indefinite("slow".to_owned())];
    let probes = probes.map(failed);
    assert!(connection_problem(&probes[..1], AddressOrigin::CommandLine, None).is_permanent);
    assert!(!connection_problem(&probes, AddressOrigin::CommandLine, None).is_permanent);
}
