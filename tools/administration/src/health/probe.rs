//! Connects to several addresses at once, and names the reason for each that does not lead to a broker.

use super::{LocalNodes, NodeState};
use client::{
    BrokerId, ClientError, Connection, ErrorCode,
    admin::Admin,
    cluster::{BrokerAddress, Cluster, ClusterOptions},
};
use collections::SortedMap;
use protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, MetadataRequest, Request,
    describe_quorum_request::{PartitionData, TopicData},
    topic_name,
};
use runtime::{
    sync::{Lock, LockRank, mpsc},
    task,
};
use std::{io::ErrorKind, sync::Arc, time::Duration};

/// A voter counts as silent if the leader has not heard from it for this long, which is the default of Kafka's
/// `controller.quorum.fetch.timeout.ms`.
const VOTER_SILENCE_MS: i64 = 2_000;

/// Whether the controller quorum has a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumState {
    /// A majority of the voters follows this leader.
    Active {
        /// The leader's node id.
        id: i32,
        /// The voters from which the leader has not heard lately.
        silent: Vec<i32>,
    },
    /// No leader responds, or it has lost its majority.
    NoLeader,
    /// The request was not sent, is not supported or is not allowed.
    Unknown,
}

impl QuorumState {
    /// Returns the id of the active controller.
    pub fn leader(&self) -> Option<i32> {
        match self {
            Self::Active { id, .. } => Some(*id),
            Self::NoLeader | Self::Unknown => None,
        }
    }
}

/// What a broker reports about its cluster.
#[derive(Clone, Debug)]
pub struct ProbeReply {
    /// The advertised address of each unfenced broker.
    pub brokers: SortedMap<BrokerId, String>,
    /// The quorum, as far as this broker can reach it.
    pub quorum: QuorumState,
    /// The ids of the voters, if the quorum has a leader that named them.
    pub voters: Vec<i32>,
}

/// Why an address does not lead to a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum ProbeFailure {
    /// The credentials or the security protocol are wrong.
    #[error("{0}")]
    Authentication(String),
    /// No process listens there, or not a broker. Another attempt would have the same result.
    #[error("{0}")]
    Definite(String),
    /// The server may be slow, or may be starting.
    #[error("{0}")]
    Indefinite(String),
}

/// The result of connecting to one address.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The address, as `host:port`.
    pub address: String,
    /// The broker's reply, or why there is none.
    pub result: Result<ProbeReply, ProbeFailure>,
}

impl Probe {
    /// Returns the quorum as this broker reports it.
    pub fn quorum(&self) -> QuorumState {
        self.result.as_ref().map_or(QuorumState::Unknown, |reply| reply.quorum.clone())
    }

    /// Returns whether the attempt failed, and another one would too.
    pub fn is_hopeless(&self) -> bool {
        matches!(self.result, Err(ProbeFailure::Authentication(_) | ProbeFailure::Definite(_)))
    }
}

/// How to probe addresses. A plan and its clones keep their connections open, so that repeated probes are cheap.
#[derive(Clone)]
pub struct ProbePlan {
    pub(super) options: ClusterOptions,
    /// Whether each broker is also asked for the state of the controller quorum.
    pub(super) asks_quorum: bool,
    pub(super) connections: Arc<Lock<SortedMap<String, Connection>>>,
}

impl ProbePlan {
    /// Returns a plan that waits for `timeout` at each exchange with a server.
    pub fn new(options: &ClusterOptions, timeout: Duration) -> Self {
        let mut options = options.clone();
        options.connection.connect_timeout = timeout;
        options.connection.request_timeout = timeout;
        Self {
            options,
            asks_quorum: false,
            connections: Arc::new(Lock::new(LockRank::HealthConnections, SortedMap::new())),
        }
    }

    /// Returns an admin client with the plan's timeout, and with connections of its own.
    pub(super) fn admin(&self, bootstrap: &str) -> Admin {
        let options = ClusterOptions { bootstrap: vec![bootstrap.to_owned()], ..self.options.clone() };
        Admin::new(Cluster::new(options), self.options.connection.request_timeout)
    }

    /// Sends one request to an address, on the open connection or a new one. Does not retry.
    ///
    /// # Errors
    /// The connection fails, or the server does not respond in time.
    pub async fn call<R: Request>(&self, address: &str, request: &R) -> Result<R::Response, ClientError> {
        self.call_up_to(i16::MAX, address, request).await
    }

    /// Like [`Self::call`], with a limit on the version of the request.
    pub async fn call_up_to<R: Request>(
        &self,
        version: i16,
        address: &str,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let connection = Box::pin(self.connect(address)).await?;
        let response = connection.call_at(connection.version_of::<R>()?.min(version), request).await;
        response.inspect_err(|error| error.close_on_timeout(&connection))
    }

    async fn connect(&self, address: &str) -> Result<Connection, ClientError> {
        if let Some(open) = self.connections.lock().get(address).filter(|known| !known.is_closed()) {
            return Ok(open.clone());
        }
        let connection = Connection::connect(address, self.options.connection.clone()).await?;
        self.connections.lock().insert(address.to_owned(), connection.clone());
        Ok(connection)
    }

    /// Probes all addresses at once. Returns the results in the order of the addresses, when all are known or one
    /// `is_enough`. A local broker that is known not to respond is not asked.
    pub async fn run(
        &self,
        addresses: &[String],
        local: Option<&LocalNodes>,
        is_enough: impl Fn(&Probe) -> bool,
    ) -> Vec<Probe> {
        let (sender, mut results) = mpsc::channel(addresses.len().max(1));
        for (index, address) in addresses.iter().cloned().enumerate() {
            let plan = self.clone();
            let sender = sender.clone();
            let state = local.and_then(|local| local.state_at(&address));
            task::spawn("probe", async move {
                let result = match state {
                    Some(NodeState::Paused | NodeState::CutFromClients) => {
                        Err(ProbeFailure::Definite("no response".to_owned()))
                    }
                    Some(_) | None => Box::pin(plan.probe(&address)).await,
                };
                // The receiver is gone if another result was enough.
                let _ = sender.send((index, Probe { address, result })).await;
            });
        }
        drop(sender);
        let mut probes = SortedMap::new();
        while let Some((index, probe)) = results.recv().await {
            if is_enough(probes.entry(index).or_insert(probe)) {
                break;
            }
        }
        probes.into_values().collect()
    }

    async fn probe(&self, address: &str) -> Result<ProbeReply, ProbeFailure> {
        let error = match self.ask(address).await {
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        // The client finds out whether the listener has another security protocol.
        let may_be_mismatch = matches!(error, ClientError::Closed { .. })
            || matches!(error, ClientError::Authentication { .. }) && self.options.connection.security.is_none();
        if may_be_mismatch {
            let cluster = Cluster::new(ClusterOptions { bootstrap: vec![address.to_owned()], ..self.options.clone() });
            if let Err(mismatch @ ClientError::Authentication { .. }) = cluster.refresh().await {
                return Err(classify(mismatch));
            }
        }
        Err(classify(error))
    }

    async fn ask(&self, address: &str) -> Result<ProbeReply, ClientError> {
        let metadata = self.call(address, &MetadataRequest::default().with_topics(Some(Vec::new()))).await?;
        let brokers = metadata.brokers.iter().map(|broker| {
            let port = u16::try_from(broker.port).unwrap_or_default();
            (broker.node_id.into(), BrokerAddress { host: broker.host.to_string(), port, rack: None }.endpoint())
        });
        let mut reply = ProbeReply { brokers: brokers.collect(), quorum: QuorumState::Unknown, voters: Vec::new() };
        if self.asks_quorum {
            let topic = TopicData::default().with_topic_name(topic_name("__cluster_metadata"));
            let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
            reply.quorum = match self.call(address, &DescribeQuorumRequest::default().with_topics(topics)).await {
                Ok(response) => {
                    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                    reply.voters = partitions.flat_map(|it| &it.current_voters).map(|it| it.replica_id.0).collect();
                    quorum_state(&response)
                }
                Err(ClientError::Timeout { .. }) => QuorumState::NoLeader,
                Err(_) => QuorumState::Unknown,
            };
        }
        Ok(reply)
    }
}

fn classify(error: ClientError) -> ProbeFailure {
    let definite = |reason: &str| ProbeFailure::Definite(reason.to_owned());
    match error {
        ClientError::Authentication { cause, .. } => ProbeFailure::Authentication(cause),
        ClientError::Connect { kind: ErrorKind::ConnectionRefused, .. } => definite("connection refused"),
        ClientError::ConnectTimedOut { .. }
        | ClientError::Timeout { .. }
        | ClientError::Connect { kind: ErrorKind::TimedOut, .. } => ProbeFailure::Indefinite("no response".to_owned()),
        ClientError::Connect { kind: ErrorKind::ConnectionReset, .. } | ClientError::Closed { .. } => {
            ProbeFailure::Indefinite("the server closes the connection without a response".to_owned())
        }
        ClientError::Connect { cause, .. } if is_temporary_lookup_failure(&cause) => ProbeFailure::Indefinite(cause),
        ClientError::Connect { cause, .. } => ProbeFailure::Definite(cause),
        ClientError::Protocol { .. } => definite("the server does not speak Kafka's protocol"),
        ClientError::UnsupportedVersion { api: "Metadata", .. } => {
            definite("this is the listener of a controller, not of a broker")
        }
        other => ProbeFailure::Definite(other.to_string()),
    }
}

/// The standard library reports `EAI_AGAIN` only as the C library's text for it. The second text is that of musl.
fn is_temporary_lookup_failure(cause: &str) -> bool {
    ["temporary failure in name resolution", "try again"].iter().any(|text| cause.to_lowercase().ends_with(*text))
}

/// A leader that has just lost its majority still responds, so this also counts the voters that it has heard from.
fn quorum_state(response: &DescribeQuorumResponse) -> QuorumState {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let code = ErrorCode::from_wire(partition.map_or(response.error_code, |partition| partition.error_code));
    let Some(partition) = partition.filter(|_| code == ErrorCode::None) else {
        return if code.is_retriable() { QuorumState::NoLeader } else { QuorumState::Unknown };
    };
    let id = partition.leader_id.0;
    let voters = &partition.current_voters;
    // The leader reports its current time for itself. Version 0 has no timestamps, so that none counts as silent.
    let now = voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
    let silent = voters.iter().filter(|voter| now.saturating_sub(voter.last_fetch_timestamp) > VOTER_SILENCE_MS);
    let silent: Vec<i32> = silent.map(|voter| voter.replica_id.0).filter(|voter| *voter != id).collect();
    if 2 * silent.len() < voters.len() { QuorumState::Active { id, silent } } else { QuorumState::NoLeader }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState, TopicData};

    #[test]
    fn failed_lookup_is_definite_unless_resolver_calls_it_temporary() {
        let is_definite = |text: &str| {
            let cause = format!("failed to lookup address information: {text}");
            let error = ClientError::Connect { address: "kafka:9092".to_owned(), kind: ErrorKind::Other, cause };
            matches!(classify(error), ProbeFailure::Definite(_))
        };
        assert!(is_definite("Name or service not known"));
        assert!(!is_definite("Temporary failure in name resolution") && !is_definite("Try again"));
    }

    #[test]
    fn quorum_has_no_leader_when_leader_has_not_heard_from_majority() {
        let state = |timestamps: [i64; 3]| {
            let voter = |(id, timestamp)| {
                ReplicaState::default().with_replica_id(BrokerId(id).into()).with_last_fetch_timestamp(timestamp)
            };
            let voters = (1..).zip(timestamps).map(voter).collect();
            let partition = PartitionData::default().with_leader_id(BrokerId(1).into()).with_current_voters(voters);
            let topic = TopicData::default().with_partitions(vec![partition]);
            quorum_state(&DescribeQuorumResponse::default().with_topics(vec![topic]))
        };
        assert_eq!(state([9_000, 8_900, -1]), QuorumState::Active { id: 1, silent: vec![3] });
        assert_eq!(state([9_000, 5_000, 4_000]), QuorumState::NoLeader);
        let failed = |code: ErrorCode| quorum_state(&DescribeQuorumResponse::default().with_error_code(code.code()));
        assert_eq!(failed(ErrorCode::RequestTimedOut), QuorumState::NoLeader);
        assert_eq!(failed(ErrorCode::ClusterAuthorizationFailed), QuorumState::Unknown);
    }
}
