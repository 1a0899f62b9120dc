//! The replicated metadata log: commits records, says who leads, and hears the other controllers.
//!
//! openraft goes no further than this file and its folder. It decides nothing about Kafka; `server.rs` drives it.

mod admission;
pub mod applied;
mod background;
mod log_store;
mod network;
mod parts;
mod state_machine;
mod types;
mod voter;

use admission::{Participation, VoterSet};
use applied::AppliedMetadata;
use bytes::Bytes;
use log_store::{LogOwner, LogStore};
use metadata::record::FeatureRange;
use network::{PeerOptions, Peers, SnapshotMessage};
use openraft::{
    Config, ServerState, SnapshotPolicy,
    errors::{ClientWriteError, RaftError},
    impls::ProgressResponder,
    metrics::RaftServerMetrics,
    raft::{AppendEntriesRequest, VoteRequest},
    vote::RaftLeaderId,
};
use parts::{MessagePart, Reassembly};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset},
    internal::RaftMessageType,
};
use runtime::{
    disk::Disk,
    sync::{Lock, watch},
    time,
};
use serde::{Serialize, de::DeserializeOwned};
use state_machine::StateMachine;
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};
use thiserror::Error;
use types::{ApplyResult, EncodedBytes, MetadataBatch, RaftTypes, Snapshot};
use voter::LocalVoter;

pub use log_store::LogOpenError;

/// Where the log is kept: Kafka's name for the metadata log's directory.
pub const DIRECTORY: &str = "__cluster_metadata-0";

/// The rank of the lock of incomplete messages. Nothing else is locked under it.
const REASSEMBLY_RANK: u8 = 45;

/// How the quorum behaves. The defaults suit machines that are near each other.
#[derive(Clone, Debug)]
pub struct QuorumOptions {
    /// How often a leader is heard of.
    pub heartbeat_interval: Duration,
    /// The shortest silence after which a follower asks for votes.
    pub election_timeout_min: Duration,
    /// The longest.
    pub election_timeout_max: Duration,
    /// How many entries after the last snapshot the next one is taken.
    pub snapshot_entries: u64,
    /// Or how many bytes of records, if that comes first.
    pub snapshot_bytes: usize,
    /// How many entries that a snapshot covers are kept for followers that are a little behind.
    pub retained_entries: u64,
    /// How large a file of the log grows.
    pub segment_bytes: u64,
    /// How many bytes of records that a snapshot covers are kept for brokers that are a little behind.
    pub recent_bytes: usize,
}

impl Default for QuorumOptions {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(80),
            election_timeout_min: Duration::from_millis(250),
            election_timeout_max: Duration::from_millis(500),
            snapshot_entries: 5_000,
            snapshot_bytes: 20 << 20,
            retained_entries: 1_000,
            segment_bytes: 8 << 20,
            recent_bytes: 8 << 20,
        }
    }
}

impl QuorumOptions {
    /// The same with other timing: a follower asks for votes after between half of this silence and all of it, and a
    /// leader is heard of six times as often.
    #[must_use]
    pub fn with_election_timeout(self, timeout: Duration) -> Self {
        let timeout = timeout.max(Duration::from_millis(12));
        Self {
            heartbeat_interval: timeout / 6,
            election_timeout_min: timeout / 2,
            election_timeout_max: timeout,
            ..self
        }
    }
}

/// Who this controller is, and who votes.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// `cluster.id`.
    pub cluster_id: String,
    /// `controller.quorum.voters`, `host:port` each; this node among them.
    pub voters: BTreeMap<BrokerId, String>,
    /// The levels of `metadata.version` that this node supports.
    pub metadata_versions: FeatureRange,
}

impl QuorumConfig {
    fn voter_set(&self) -> VoterSet {
        VoterSet(self.voters.keys().copied().collect())
    }
}

/// Why Raft could not start.
#[derive(Debug, Error)]
pub enum RaftStartError {
    /// The log cannot be opened.
    #[error("the metadata log cannot be opened")]
    Log(#[from] LogOpenError),
    /// The snapshot cannot be read.
    #[error("the metadata snapshot cannot be read")]
    Snapshot(#[source] io::Error),
    /// The file that names the voters cannot be read or written.
    #[error("{DIRECTORY}/voters cannot be used")]
    VotersFile(#[source] io::Error),
    /// The configuration leaves out a majority of the voters.
    #[error(
        "controller.quorum.voters has the ids {configured}, and the quorum has {stored}: the removed controllers are a majority, and \
         may hold committed metadata alone. Remove at most {} at a time; if they are lost, start this controller with the old \
         voters, and after it the others with empty directories",
        stored.majority() - 1
    )]
    VotersRemoved {
        /// The voters on the disk.
        stored: VoterSet,
        /// Those of the configuration.
        configured: VoterSet,
    },
    /// The configuration leaves out a voter that may hold what this controller still lacks.
    #[error(
        "this controller has not caught up with the voters {stored}: start it with those, and remove one once /readyz says ok"
    )]
    VotersRemovedEarly {
        /// The voters on the disk.
        stored: VoterSet,
    },
    /// An older build could still join, and would count the old voters.
    #[error(
        "controller.quorum.voters cannot change at this metadata.version: start with the ids {stored}, and run `gregor cluster upgrade` first"
    )]
    VotersChangedBeforeUpgrade {
        /// The voters on the disk.
        stored: VoterSet,
    },
    /// The options contradict each other.
    #[error("the quorum's options: {0}")]
    Options(String),
    /// openraft does not start with what is on the disk.
    #[error("Raft cannot start: {0}")]
    Raft(String),
}

/// Why records were not committed, or are not known to be.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommitError {
    /// This controller does not lead in that term. Nothing was committed.
    #[error("not the leader of term {term}")]
    NotLeader {
        /// The term of the decision.
        term: u64,
    },
    /// Leadership was lost on the way. The records may be committed by the next leader.
    #[error("the leader of term {term} lost its leadership; whether the records are committed is not known")]
    Unknown {
        /// The term of the decision.
        term: u64,
    },
    /// The decision stood on another image. Nothing was committed.
    #[error("the decision was for offset {expected}, where the image no longer is")]
    Stale {
        /// The offset that the first record was decided for.
        expected: MetadataOffset,
    },
    /// This node's Raft has stopped.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Who leads, as far as this controller knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The term of its vote.
    pub term: u64,
    /// The leader.
    pub leader: Option<BrokerId>,
    /// Whether that is this controller.
    pub is_leader: bool,
}

/// The quorum, as its leader sees it. Offsets are those of the Raft log, whose entries are batches of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// The term that it leads.
    pub term: u64,
    /// One past the last committed entry.
    pub committed_end: i64,
    /// Who votes, the leader included.
    pub voters: BTreeMap<BrokerId, VoterState>,
}

/// One voter, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterState {
    /// One past the last entry that it is known to have.
    pub log_end: i64,
    /// How long ago it was heard from, if ever.
    pub since_contact: Option<Duration>,
}

/// Tells when leadership changes.
pub struct LeadershipWatch(watch::Receiver<RaftServerMetrics<RaftTypes>>);

impl LeadershipWatch {
    /// Who leads now.
    pub fn current(&mut self) -> Leadership {
        let metrics = self.0.borrow_and_update();
        Leadership {
            term: metrics.vote.leader_id.term(),
            leader: metrics.current_leader,
            is_leader: metrics.state == ServerState::Leader,
        }
    }

    /// Waits for a change; `false` when Raft has stopped.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}

/// This node's part in the quorum. Clones are the same.
#[derive(Clone)]
pub struct Raft {
    raft: openraft::Raft<RaftTypes, StateMachine>,
    machine: StateMachine,
    log: LogStore,
    voter: Arc<LocalVoter>,
    peers: Peers,
    reassembly: Arc<Lock<Reassembly>>,
    quorum: Arc<QuorumConfig>,
    options: Arc<QuorumOptions>,
}

impl Raft {
    /// Opens the log. [`Self::run_upkeep`] must run for the controller to join the quorum.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(disk: &Disk, quorum: QuorumConfig, options: QuorumOptions) -> Result<Self, RaftStartError> {
        let identity = LogOwner { cluster_id: quorum.cluster_id.clone(), node_id: quorum.node_id };
        let log = LogStore::open(disk, DIRECTORY, &identity, options.segment_bytes).await?;
        let machine = StateMachine::open(disk, DIRECTORY, options.recent_bytes, quorum.metadata_versions);
        let machine = machine.map_err(RaftStartError::Snapshot)?;
        let (in_log, in_snapshot) =
            (log.replace_voters(&quorum.voter_set()), machine.replace_voters(&quorum.voter_set()));
        let stores = (log.clone(), machine.applied().clone());
        let voter = Arc::new(LocalVoter::open(disk, &quorum, stores, in_log.or(in_snapshot))?);
        let peers = PeerOptions {
            node_id: quorum.node_id,
            cluster_id: quorum.cluster_id.clone(),
            peer_timeout: options.election_timeout_max,
        };
        let peers = Peers::new(peers, &quorum.voters, &voter);
        let config = Config { enable_elect: voter.is_voting(), ..config(&quorum, &options) };
        let config = config.validate().map_err(|error| RaftStartError::Options(error.to_string()))?;
        let raft = openraft::Raft::new(quorum.node_id, Arc::new(config), peers.clone(), log.clone(), machine.clone())
            .await
            .map_err(|error| RaftStartError::Raft(error.to_string()))?;
        if let Err(error) = voter.begin_change().await {
            // The refusal says more than an error of the shutdown could.
            let _ = raft.shutdown().await;
            return Err(error);
        }
        let reassembly = Arc::new(Lock::new(REASSEMBLY_RANK, Reassembly::default()));
        Ok(Self { raft, machine, log, voter, peers, reassembly, quorum: Arc::new(quorum), options: Arc::new(options) })
    }

    /// The levels of `metadata.version` that each other voter supports now; `None` for one that does not respond.
    pub async fn metadata_versions_of_peers(&self) -> BTreeMap<BrokerId, Option<FeatureRange>> {
        let statuses = self.peers.statuses().await;
        let others = self.quorum.voters.keys().filter(|id| **id != self.quorum.node_id);
        others.map(|id| (*id, statuses.get(id).map(|status| status.metadata_versions))).collect()
    }

    /// Whether this controller votes: not while it catches up after it started with an empty disk, or with other voters.
    pub fn is_voting(&self) -> bool {
        self.voter.is_voting()
    }

    /// What is committed and applied.
    pub fn applied(&self) -> &AppliedMetadata {
        self.machine.applied()
    }

    /// Who leads, now and later.
    pub fn leadership(&self) -> LeadershipWatch {
        LeadershipWatch(self.raft.server_metrics())
    }

    /// Whether a majority has answered this leader within `age`: if not, another may lead already.
    pub fn quorum_acked_within(&self, age: Duration) -> bool {
        if self.quorum.voters.len() == 1 {
            return true;
        }
        let metrics = self.raft.metrics();
        let acked = metrics.borrow().last_quorum_acked;
        acked.is_some_and(|acked| acked.into_inner().elapsed() <= age)
    }

    /// The quorum, if this controller leads it.
    pub fn describe(&self) -> Option<QuorumState> {
        let end = |index: Option<u64>| index.map_or(0, |index| i64::try_from(index).unwrap_or(i64::MAX - 1) + 1);
        let metrics = self.raft.metrics().borrow().clone();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let (replication, heartbeat) = (metrics.replication.unwrap_or_default(), metrics.heartbeat.unwrap_or_default());
        let member = |id: &BrokerId| {
            if *id == self.quorum.node_id {
                return VoterState { log_end: end(metrics.last_log_index), since_contact: Some(Duration::ZERO) };
            }
            let matched = replication.get(id).and_then(|matched| matched.as_ref().map(|log_id| log_id.index));
            let since_contact =
                heartbeat.get(id).copied().flatten().map(|since_contact| since_contact.into_inner().elapsed());
            VoterState { log_end: end(matched), since_contact }
        };
        Some(QuorumState {
            term: metrics.vote.leader_id.term(),
            committed_end: end(metrics.local_committed.as_ref().map(|log_id| log_id.index)),
            voters: self.quorum.voters.keys().map(|id| (*id, member(id))).collect(),
        })
    }

    /// Why Raft has stopped by itself: its log failed, for instance.
    pub fn failure(&self) -> Option<String> {
        let own = self.voter.failure.borrow().clone();
        own.or_else(|| self.raft.metrics().borrow().running_state.clone().err().map(|fatal| fatal.to_string()))
    }

    /// Waits until everything that was in the log when this controller began to lead is applied, and returns the term
    /// that it leads. Until then its image may lack what the leader before it committed.
    ///
    /// # Errors
    /// [`CommitError`].
    pub async fn barrier(&self) -> Result<u64, CommitError> {
        let term = self.leadership().current().term;
        match self.raft.write_blank().await {
            Ok(response) => Ok(response.log_id.committed_leader_id().term),
            Err(RaftError::Fatal(fatal)) => Err(stopped(fatal)),
            Err(RaftError::APIError(error)) => Err(commit_error(error, term)),
        }
    }

    /// Commits encoded records decided in `term` for the image at `first`, all or none, and waits until they are applied here.
    ///
    /// # Errors
    /// [`CommitError`]; only [`CommitError::Unknown`] and [`CommitError::Stopped`] leave open what became of them.
    pub async fn commit(
        &self,
        term: u64,
        first: MetadataOffset,
        records: Vec<Bytes>,
    ) -> Result<MetadataOffset, CommitError> {
        let records = records.into_iter().map(EncodedBytes).collect();
        let leader: openraft::alias::CommittedLeaderIdOf<RaftTypes> = term.into();
        let (responder, outcome) = ProgressResponder::complete_only();
        let write = self.raft.write(MetadataBatch { term, first, records }).with_leader(leader).responder(responder);
        write.await.map_err(stopped)?;
        let outcome = outcome.await.map_err(|_| CommitError::Stopped("it dropped what was proposed".to_owned()))?;
        match outcome.map_err(|error| commit_error(error, term))?.data {
            ApplyResult::Applied(first) => Ok(first),
            ApplyResult::Stale => Err(CommitError::Stale { expected: first }),
        }
    }

    /// Answers another controller's message.
    ///
    /// # Errors
    /// `INVALID_REQUEST` when the message cannot be read, `BROKER_NOT_AVAILABLE` when Raft has stopped or this controller may not
    /// take part yet, `INCONSISTENT_CLUSTER_ID` for entries of another history.
    pub async fn handle(&self, kind: RaftMessageType, body: Bytes) -> Result<Bytes, ErrorCode> {
        self.voter.unless_stopped(self.dispatch(kind, body)).await.unwrap_or(Err(ErrorCode::BrokerNotAvailable))
    }

    async fn dispatch(&self, kind: RaftMessageType, body: Bytes) -> Result<Bytes, ErrorCode> {
        let Some((kind, body)) = self.reassemble(kind, body)? else { return Ok(Bytes::new()) };
        let diverged = |_| ErrorCode::InconsistentClusterId;
        match kind {
            RaftMessageType::Part => Err(ErrorCode::InvalidRequest),
            RaftMessageType::Status => {
                // The sender comes to the same result with the response, and closes the connection.
                let _ = self.voter.check_peer(&decode(&body)?);
                response::<_, ErrorCode>(Ok(self.voter.status()))
            }
            RaftMessageType::Vote => response(self.raft.vote(self.admit_candidate(&body).await?).await),
            RaftMessageType::PreVote => response(self.raft.pre_vote(self.admit_candidate(&body).await?).await),
            RaftMessageType::AppendEntries => {
                self.require(|participation| participation != Participation::Discovering)?;
                let request: AppendEntriesRequest<RaftTypes> = decode(&body)?;
                let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
                self.voter.check_entries(&request.vote, ids).map_err(diverged)?;
                response(self.raft.append_entries(request).await)
            }
            RaftMessageType::TransferLeader => {
                self.require(|participation| participation == Participation::Voting)?;
                response(self.raft.handle_transfer_leader(decode(&body)?).await)
            }
            RaftMessageType::Snapshot => {
                self.require(|participation| participation != Participation::Discovering)?;
                let SnapshotMessage { vote, meta, image } = decode(&body)?;
                self.voter.check_entries(&vote, meta.last_log_id.into_iter()).map_err(diverged)?;
                response(self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot: image.0 }).await)
            }
        }
    }

    /// The whole message; `None` while parts of it are missing.
    fn reassemble(&self, kind: RaftMessageType, body: Bytes) -> Result<Option<(RaftMessageType, Bytes)>, ErrorCode> {
        if kind != RaftMessageType::Part {
            return Ok(Some((kind, body)));
        }
        self.require(|participation| participation != Participation::Discovering)?;
        let part: MessagePart = decode(&body)?;
        if !self.quorum.voters.contains_key(&part.sender) {
            return Err(ErrorCode::InvalidRequest);
        }
        self.reassembly.lock().add(part)
    }

    async fn admit_candidate(&self, body: &[u8]) -> Result<VoteRequest<RaftTypes>, ErrorCode> {
        let request: VoteRequest<RaftTypes> = decode(body)?;
        // The first candidate of a new cluster may be one poll ahead of this controller.
        let mut participation = self.voter.participation.subscribe();
        let discovered = participation.wait_for(|participation| *participation != Participation::Discovering);
        drop(time::timeout(2 * background::POLL_INTERVAL, discovered).await);
        self.require(|participation| participation.may_vote_for(request.last_log_id))?;
        Ok(request)
    }

    fn require(&self, allows: impl FnOnce(Participation) -> bool) -> Result<(), ErrorCode> {
        if allows(*self.voter.participation.borrow()) { Ok(()) } else { Err(ErrorCode::BrokerNotAvailable) }
    }

    /// Hands leadership to the follower that has the most of the log, if this controller leads, and waits a little until
    /// it has taken it.
    pub async fn transfer_leadership(&self) {
        let mut watch = self.leadership();
        if !watch.current().is_leader {
            return;
        }
        let replication = self.raft.metrics().borrow().replication.clone().unwrap_or_default();
        let others = replication.into_iter().filter(|(id, _)| *id != self.quorum.node_id);
        let Some((successor, _)) = others.max_by_key(|(_, matched)| matched.as_ref().map(|log_id| log_id.index)) else {
            return;
        };
        tracing::info!(%successor, "handing leadership over");
        if self.raft.trigger().transfer_leader(successor).await.is_err() {
            return;
        }
        let transferred = async { while watch.current().is_leader && watch.changed().await {} };
        // A successor that does not take it is found out by the others' election timeout.
        let _ = time::timeout(self.options.election_timeout_max, transferred).await;
    }

    /// Stops taking part, with everything written on the device.
    pub async fn stop(&self) {
        self.voter.stop.request();
        if self.raft.shutdown().await.is_err() {
            tracing::warn!("Raft had stopped by itself");
        }
        if let Err(error) = self.log.flush().await {
            tracing::warn!(%error, "the metadata log could not be flushed");
        }
    }
}

/// How often snapshots are taken where that is drawn to be often, in entries, and how many entries are kept then.
const FREQUENT_SNAPSHOT_ENTRIES: u64 = 12;
const FREQUENT_RETAINED_ENTRIES: u64 = 4;

fn config(quorum: &QuorumConfig, options: &QuorumOptions) -> Config {
    // What is snapshotted every now and then in years is snapshotted again and again in seconds.
    let frequent = runtime::buggify!("controller: snapshots of the metadata are taken often");
    let (snapshot_entries, retained_entries) = if frequent {
        (FREQUENT_SNAPSHOT_ENTRIES, FREQUENT_RETAINED_ENTRIES)
    } else {
        (options.snapshot_entries, options.retained_entries)
    };
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        cluster_name: quorum.cluster_id.clone(),
        heartbeat_interval: millis(options.heartbeat_interval),
        election_timeout_min: millis(options.election_timeout_min),
        election_timeout_max: millis(options.election_timeout_max),
        // A voter may return with an empty disk; `admission.rs` keeps that safe.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        // A follower that lags is brought up by entries as long as there are any.
        replication_lag_threshold: snapshot_entries + retained_entries,
        max_in_snapshot_log_to_keep: retained_entries,
        purge_batch_size: (retained_entries / 2).max(1),
        backoff: "50ms 100ms 200ms ..400ms".to_owned(),
        enable_pre_vote: Some(true),
        // A restarted leader asks for votes like anybody else: its sessions are gone, and its term must tell.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}

fn stopped(fatal: openraft::errors::Fatal<RaftTypes>) -> CommitError {
    CommitError::Stopped(fatal.to_string())
}

fn commit_error(error: ClientWriteError<RaftTypes>, term: u64) -> CommitError {
    match error {
        ClientWriteError::LogEntryDiscarded(_) => CommitError::Unknown { term },
        ClientWriteError::ForwardToLeader(_)
        | ClientWriteError::PreconditionFailed(_)
        | ClientWriteError::ChangeMembershipError(_) => CommitError::NotLeader { term },
    }
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ErrorCode> {
    postcard::from_bytes(body).map_err(|error| {
        tracing::warn!(%error, "a controller's message cannot be read");
        ErrorCode::InvalidRequest
    })
}

fn response<A: Serialize, E: std::fmt::Display>(response: Result<A, E>) -> Result<Bytes, ErrorCode> {
    match response {
        Ok(response) => Ok(postcard::to_stdvec(&response).expect("openraft's answers have a form").into()),
        Err(error) => {
            tracing::warn!(%error, "Raft has stopped");
            Err(ErrorCode::BrokerNotAvailable)
        }
    }
}
