//! An operator who makes mistakes: changes of voters, reassignments and elections that the controller has to refuse. The
//! reference models judge the responses, so the client ignores them.
//!
//! The fault budget does not know of these requests. So none may remove a voter or a replica, however late it arrives.

use super::{
    ClientSpec,
    inspect::{TIMEOUT, ask, call, keep_pace},
};
use client::{Connection, cluster::Cluster};
use protocol::messages::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, RemoveRaftVoterRequest, UnregisterControllerRequest, WireBrokerId,
    add_raft_voter_request::Listener,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    describe_quorum_request::{PartitionData, TopicData},
    elect_leaders_request::TopicPartitions,
    list_partition_reassignments_request::ListPartitionReassignmentsTopics,
    topic_name,
};
use runtime::rand;
use scenario::TopicSpec;
use uuid::Uuid;

/// An id that no node has.
const UNKNOWN_NODE: i32 = 999;
const OTHER_CLUSTER: &str = "another-cluster";

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec) {
    while keep_pace(spec).await {
        let Ok(connection) = cluster.any_connection(TIMEOUT).await else { continue };
        match rand::range(0..4) {
            0 => reassign(&connection, &spec.topic).await,
            1 => elect(&connection, &spec.topic).await,
            _ => change_voters(&connection, spec.controllers).await,
        };
    }
}

fn pick<T: Clone>(choices: &[T]) -> T {
    choices[rand::range(0..choices.len() as u64) as usize].clone()
}

/// Returns the index of a partition, or one just outside the topic.
fn any_partition(topic: &TopicSpec) -> i32 {
    pick(&[-1, topic.partitions, 0, 0, topic.partitions - 1])
}

async fn reassign(connection: &Connection, topic: &TopicSpec) -> Option<()> {
    let index = any_partition(topic);
    let mut targets = vec![vec![], vec![1, 1], vec![1, 2, 1], vec![1, 2, UNKNOWN_NODE], vec![-1]];
    let may_resize = pick(&[true, false]);
    if !may_resize && topic.replicas > Some(1) {
        targets = vec![vec![1]];
    }
    let target = pick(&targets).into_iter().map(WireBrokerId).collect();

    let partition = ReassignablePartition::default().with_partition_index(index).with_replicas(Some(target));
    let moved = ReassignableTopic::default().with_name(topic_name(&topic.name)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_allow_replication_factor_change(may_resize);
    ask(connection, &request.with_topics(vec![moved])).await?;

    let listed = ListPartitionReassignmentsTopics::default().with_name(topic_name(&topic.name));
    let topics = pick(&[None, Some(vec![listed.with_partition_indexes(vec![index])])]);
    ask(connection, &ListPartitionReassignmentsRequest::default().with_topics(topics)).await.map(drop)
}

/// Asks for preferred leaders, whether or not they lead already or are in sync, or for an unknown type of election.
async fn elect(connection: &Connection, topic: &TopicSpec) -> Option<()> {
    let named = TopicPartitions::default().with_topic(topic_name(&topic.name));
    let named = named.with_partitions(vec![any_partition(topic), any_partition(topic)]);
    let (version, election_type) = pick(&[(0, 0), (1, 0), (2, 0), (2, 2)]);
    let request = ElectLeadersRequest::default().with_election_type(election_type);
    call(connection, version, &request.with_topic_partitions(pick(&[None, Some(vec![named])]))).await.map(drop)
}

async fn change_voters(connection: &Connection, controllers: usize) -> Option<()> {
    let log = TopicData::default().with_topic_name(topic_name("__cluster_metadata"));
    let describe =
        DescribeQuorumRequest::default().with_topics(vec![log.with_partitions(vec![PartitionData::default()])]);
    let described = call(connection, pick(&[0, 1, 2, 2, 2, 2]), &describe).await?;
    let quorum = described.topics.first()?.partitions.first().filter(|quorum| !quorum.current_voters.is_empty())?;

    // Brokers observe too, but only a controller is among the nodes.
    let is_controller = |id| described.nodes.is_empty() || described.nodes.iter().any(|node| node.node_id == id);
    let observers = quorum.observers.iter().filter(|observer| is_controller(observer.replica_id));
    let member = pick(&quorum.current_voters.iter().chain(observers).cloned().collect::<Vec<_>>());
    let other = pick(&quorum.current_voters);
    let id = pick(&[member.replica_id.0, member.replica_id.0, member.replica_id.0, UNKNOWN_NODE, -1]);
    let directory = pick(&[member.replica_directory_id, other.replica_directory_id, rand::uuid(), Uuid::nil()]);
    let names_member = id == member.replica_id.0 && directory == member.replica_directory_id;
    let cluster_id = |could_succeed: bool| (could_succeed || rand::range(0..8) == 0).then(|| OTHER_CLUSTER.into());

    match rand::range(0..5) {
        0 => ask(connection, &UnregisterControllerRequest::default().with_controller_id(id)).await.map(drop),
        1 | 2 => {
            let request =
                RemoveRaftVoterRequest::default().with_cluster_id(cluster_id(names_member && controllers > 1));
            ask(connection, &request.with_voter_id(id).with_voter_directory_id(directory)).await.map(drop)
        }
        _ => {
            let endpoint = described.nodes.iter().find(|node| node.node_id == member.replica_id)?.listeners.first()?;
            let name = if rand::range(0..8) == 0 { "OTHER".into() } else { endpoint.name.clone() };
            let listener =
                Listener::default().with_name(name).with_host(endpoint.host.clone()).with_port(endpoint.port);
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(cluster_id(names_member && quorum.observers.contains(&member)))
                .with_timeout_ms(1_000)
                .with_voter_id(id)
                .with_voter_directory_id(directory)
                .with_listeners(vec![listener]);
            ask(connection, &request).await.map(drop)
        }
    }
}
