//! Describes the controller quorum, and adds and removes its voters (KIP-853).

use super::{Admin, back_off};
use crate::{ClientError, wire::millis_on_wire};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId, WallMillis},
    messages::{
        AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest, Request,
        UnregisterControllerRequest,
        add_raft_voter_request::Listener,
        describe_quorum_request::{PartitionData, TopicData},
        describe_quorum_response::ReplicaState,
        topic_name,
    },
};
use runtime::time;
use std::fmt;

/// The leader's view of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The node id of the leader, which is the active controller.
    pub leader: BrokerId,
    /// Its epoch, which is the Raft term.
    pub leader_epoch: i32,
    /// The end of the committed part of the metadata log.
    pub high_watermark: i64,
    /// The replicas that count towards a majority.
    pub voters: Vec<QuorumReplica>,
    /// The other replicas. Apache Kafka lists the brokers here too.
    pub observers: Vec<QuorumReplica>,
}

/// A replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The id of its metadata directory; `None` in a static quorum.
    pub directory_id: Option<DirectoryId>,
    /// The end of its log, as far as the leader knows.
    pub log_end_offset: i64,
    /// When the leader last heard from it.
    pub last_fetch: Option<WallMillis>,
    /// When it last had the leader's whole log.
    pub last_caught_up: Option<WallMillis>,
    /// Its controller listeners. Apache Kafka knows them only for voters.
    pub endpoints: Vec<VoterEndpoint>,
}

/// A listener of a controller. It prints as `NAME://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// Its name in `controller.listener.names`.
    pub listener: String,
    /// The advertised host, without brackets.
    pub host: String,
    /// The advertised port.
    pub port: u16,
}

impl fmt::Display for VoterEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { listener, host, port } = self;
        if host.contains(':') {
            write!(f, "{listener}://[{host}]:{port}")
        } else {
            write!(f, "{listener}://{host}:{port}")
        }
    }
}

impl Admin {
    /// Describes the quorum (DescribeQuorum).
    ///
    /// # Errors
    /// The quorum has no leader until the timeout, or denies the request.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, ClientError> {
        let topic = TopicData::default().with_topic_name(topic_name("__cluster_metadata"));
        let request =
            DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
        self.call_leader(&request, describe).await
    }

    /// Makes a running controller a voter (AddRaftVoter).
    ///
    /// # Errors
    /// `DUPLICATE_VOTER` if its id is in use, also after a lost response. `UNSUPPORTED_VERSION` if the quorum is static.
    /// `REQUEST_TIMED_OUT` if the controller is unreachable or has not caught up, or the outcome is unknown.
    pub async fn add_voter(
        &self,
        id: BrokerId,
        directory_id: DirectoryId,
        endpoints: &[VoterEndpoint],
    ) -> Result<(), ClientError> {
        let listener = |endpoint: &VoterEndpoint| {
            let listener = Listener::default().with_name(endpoint.listener.clone().into());
            listener.with_host(endpoint.host.clone().into()).with_port(endpoint.port)
        };
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(millis_on_wire(self.timeout))
            .with_voter_id(id.0)
            .with_voter_directory_id(directory_id.0)
            .with_listeners(endpoints.iter().map(listener).collect());
        self.call_leader(&request, |response| {
            ClientError::check(response.error_code, response.error_message.as_deref())
        })
        .await
    }

    /// Makes a voter an observer (RemoveRaftVoter).
    ///
    /// # Errors
    /// `VOTER_NOT_FOUND` if it is no voter, also after a lost response. `UNSUPPORTED_VERSION` if the quorum is static.
    /// `REQUEST_TIMED_OUT` if the outcome is unknown.
    pub async fn remove_voter(&self, id: BrokerId, directory_id: DirectoryId) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
        let request = request.with_voter_id(id.0).with_voter_directory_id(directory_id.0);
        self.call_leader(&request, |response| {
            ClientError::check(response.error_code, response.error_message.as_deref())
        })
        .await
    }

    /// Makes the cluster forget a controller that is no longer a voter (UnregisterController).
    ///
    /// # Errors
    /// `CONTROLLER_ID_NOT_REGISTERED` if it is unknown, also after a lost response. `INVALID_REQUEST` if it is a voter.
    pub async fn unregister_controller(&self, id: BrokerId) -> Result<(), ClientError> {
        self.call_leader(&UnregisterControllerRequest::default().with_controller_id(id.0), |response| {
            ClientError::check(response.error_code, response.error_message.as_deref())
        })
        .await
    }

    /// Repeats a request while it reaches a controller that does not lead.
    async fn call_leader<R: Request + Clone, T>(
        &self,
        request: &R,
        read: fn(R::Response) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut failures = 0;
        loop {
            let result = read(self.call(request, deadline).await?);
            let is_misdirected = matches!(
                result,
                Err(ClientError::Broker { code: ErrorCode::NotController | ErrorCode::NotLeaderOrFollower, .. })
            );
            if !is_misdirected || !back_off(deadline, &mut failures).await {
                return result;
            }
        }
    }
}

fn describe(response: DescribeQuorumResponse) -> Result<QuorumDescription, ClientError> {
    ClientError::check(response.error_code, response.error_message.as_deref())?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.ok_or(ClientError::Broker { code: ErrorCode::UnknownTopicOrPartition, message: None })?;
    ClientError::check(partition.error_code, partition.error_message.as_deref())?;
    let replica = |state: &ReplicaState| {
        let nodes = response.nodes.iter().filter(|node| node.node_id == state.replica_id);
        let endpoints = nodes.flat_map(|node| &node.listeners).map(|listener| VoterEndpoint {
            listener: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
        });
        let time = |millis: i64| (millis >= 0).then_some(WallMillis(millis));
        QuorumReplica {
            id: state.replica_id.into(),
            directory_id: Some(DirectoryId(state.replica_directory_id)).filter(|id| id.is_assigned()),
            log_end_offset: state.log_end_offset,
            last_fetch: time(state.last_fetch_timestamp),
            last_caught_up: time(state.last_caught_up_timestamp),
            endpoints: endpoints.collect(),
        }
    };
    Ok(QuorumDescription {
        leader: partition.leader_id.into(),
        leader_epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: partition.current_voters.iter().map(replica).collect(),
        observers: partition.observers.iter().map(replica).collect(),
    })
}
