//! The replicated metadata log: commits records, tracks the leader and handles Raft RPCs from other controllers.
//!
//! Only this module and its submodules use openraft. It contains no Kafka logic; `server.rs` drives it.

mod admission;
pub mod applied;
mod background;
mod backoff;
mod configuration;
mod contact;
mod description;
#[cfg(test)]
mod golden;
mod identity;
mod leadership;
mod log_store;
mod members;
mod membership;
mod message_text;
mod network;
mod parts;
mod peers;
mod reachability;
mod reconfiguration;
mod reporting;
mod state_machine;
#[cfg(test)]
mod storage_tests;
mod types;
mod voter;

use crate::control::operations::ControllerFeatures;
use admission::{Participation, VoterSet};
use applied::AppliedMetadata;
use bytes::Bytes;
use collections::SortedMap;
use contact::LeaderContact;
use identity::IdentityFile;
use log_store::{LogOwner, LogStore};
use metadata::record::DecodeError;
use network::{PeerOptions, SnapshotMessage};
use openraft::{
    Config, SnapshotPolicy,
    errors::{ClientWriteError, RaftError},
    impls::ProgressResponder,
    raft::{AppendEntriesRequest, VoteRequest},
};
use parts::{MessagePart, Reassembly};
use peers::Peers;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId, MetadataOffset, TermId},
    internal::RaftMessageType,
};
use runtime::{
    disk::Disk,
    mutant, observe,
    sync::{AsyncMutex, Lock, LockRank},
    time,
};
use serde::{Serialize, de::DeserializeOwned};
use state_machine::StateMachine;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use thiserror::Error;
use types::{ApplyResult, EncodedBytes, MetadataBatch, RaftTypes, Snapshot};
use voter::{LocalVoter, LoggedVoters};

pub use configuration::{DynamicQuorumConfig, QuorumConfig, QuorumOptions};
pub use description::{MemberState, QuorumState};
pub use identity::IDENTITY_FILE;
pub use leadership::{Leadership, LeadershipWatch};
pub use log_store::LogOpenError;
pub use members::{MemberEndpoint, Members, ReplicaKey};
pub use message_text::{describe_raft_request, describe_raft_response};
pub use reporting::{raft_snapshot_end, replay_raft_frame};

/// The directory of the metadata log, named as in Kafka.
pub const DIRECTORY: &str = "__cluster_metadata-0";

/// An error that prevents Raft from starting.
#[derive(Debug, Error)]
pub enum RaftStartError {
    /// The Raft log cannot be opened.
    #[error("cannot open the metadata log")]
    Log(#[from] LogOpenError),
    /// The snapshot cannot be read.
    #[error("cannot read the metadata snapshot")]
    Snapshot(#[source] io::Error),
    /// The `voters` file cannot be read or written.
    #[error("cannot read or write {DIRECTORY}/voters")]
    VotersFile(#[source] io::Error),
    /// The identity file cannot be read.
    #[error("cannot read {IDENTITY_FILE}")]
    IdentityFile(#[source] io::Error),
    /// The configuration has other voters than the static quorum.
    #[error(
        "controller.quorum.voters has the ids {configured}, but the quorum has {stored}: list those again, and change \
         the voters with `gregor quorum upgrade`, `add` and `remove`"
    )]
    VotersChanged {
        /// The voter set stored on disk.
        stored: VoterSet,
        /// The voter set in the configuration.
        configured: VoterSet,
    },
    /// The log is that of a static quorum, and the configuration that of a dynamic one.
    #[error(
        "controller.quorum.voters is missing, but the quorum is static: list the controllers {stored} in it. You can \
         remove it after `gregor quorum upgrade`"
    )]
    VotersMissing {
        /// The voter set stored on disk.
        stored: VoterSet,
    },
    /// `meta.properties` is damaged or belongs to another log. The leader would never accept this controller.
    #[error(
        "the quorum knows this controller by another directory id than meta.properties has: write \
         directory.id={known} in meta.properties"
    )]
    OtherDirectoryId {
        /// The directory id that the quorum has for this node id.
        known: DirectoryId,
    },
    /// The quorum options are inconsistent.
    #[error("invalid quorum options: {0}")]
    Options(String),
    /// openraft cannot start from the state on disk.
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

/// The reason why a commit failed or has an unknown outcome.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommitError {
    /// This controller is not the leader of that term. Nothing was committed.
    #[error("not the leader of term {term}")]
    NotLeader {
        /// The term in which the records were generated.
        term: u64,
    },
    /// Leadership was lost during the commit. The next leader may still commit the records.
    #[error("the leader of term {term} lost leadership; the outcome of the commit is unknown")]
    Unknown {
        /// The term in which the records were generated.
        term: u64,
    },
    /// The records were generated against a stale image. None of them was applied.
    #[error("the records were generated for offset {expected}, but the image has changed")]
    Stale {
        /// The offset that the first record was expected to get.
        expected: MetadataOffset,
    },
    /// Raft has stopped on this node.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// A handle to this controller's Raft node. Clones share the node.
#[derive(Clone)]
pub struct Raft {
    raft: openraft::Raft<RaftTypes, StateMachine>,
    machine: StateMachine,
    log: LogStore,
    voter: Arc<LocalVoter>,
    peers: Peers,
    reassembly: Arc<Lock<Reassembly>>,
    contact: Arc<LeaderContact>,
    leadership: LeadershipWatch,
    /// The term that follows the last one whose leader has handed over, or 0.
    handed_over_term: Arc<AtomicU64>,
    /// Held while the leader changes the members.
    change: Arc<AsyncMutex<()>>,
    quorum: Arc<QuorumConfig>,
    options: Arc<QuorumOptions>,
}

impl Raft {
    /// Opens the log and starts Raft. The controller joins the quorum only while [`Self::run_background_tasks`] runs.
    ///
    /// # Errors
    /// [`RaftStartError`].
    #[mutant("leader-never-resigns", options.contact_timeout() => Duration::from_secs(3_600))]
    pub async fn start(disk: &Disk, quorum: QuorumConfig, options: QuorumOptions) -> Result<Self, RaftStartError> {
        let owner = LogOwner { cluster_id: quorum.cluster_id.clone(), node_id: quorum.node_id };
        let log = LogStore::open(disk, DIRECTORY, &owner, options.segment_bytes).await?;
        let identity = IdentityFile::open(disk, quorum.dynamic.directory_id).map_err(RaftStartError::IdentityFile)?;
        let identity = Arc::new(identity);
        let machine =
            StateMachine::open(disk, DIRECTORY, identity.clone(), options.recent_bytes, quorum.metadata_versions);
        let machine = machine.map_err(RaftStartError::Snapshot)?;
        let quorum = Arc::new(quorum);
        let stores = (log.clone(), machine.applied().clone(), identity);
        let voter = Arc::new(LocalVoter::open(disk, quorum.clone(), stores, logged_voters(&log, &machine))?);
        voter.check_directory_id(log.memberships().pop().or_else(|| machine.first_membership()))?;
        let peers = PeerOptions {
            node_id: quorum.node_id,
            cluster_id: quorum.cluster_id.clone(),
            peer_timeout: options.election_timeout_max,
            security: quorum.security.clone(),
        };
        let peers = Peers::new(peers, voter.clone());
        let config = Config { enable_elect: voter.is_voting() && !voter.is_dynamic(), ..config(&quorum, &options) };
        let config = config.validate().map_err(|error| RaftStartError::Options(error.to_string()))?;
        let raft = openraft::Raft::new(quorum.node_id, Arc::new(config), peers.clone(), log.clone(), machine.clone())
            .await
            .map_err(|error| RaftStartError::Raft(error.to_string()))?;
        let leadership = LeadershipWatch::new(raft.server_metrics(), raft.metrics(), options.contact_timeout());
        voter.server.get_or_init(|| raft.server_metrics());
        voter.leadership.get_or_init(|| leadership.clone());
        let reassembly = Arc::new(Lock::new(LockRank::Reassembly, Reassembly::default()));
        let contact = Arc::default();
        let change = Arc::new(AsyncMutex::new(()));
        let options = Arc::new(options);
        let handed_over_term = Arc::default();
        Ok(Self {
            raft,
            machine,
            log,
            voter,
            peers,
            reassembly,
            contact,
            leadership,
            handed_over_term,
            change,
            quorum,
            options,
        })
    }

    /// Returns the voters and the observers, as far as this controller knows them.
    pub fn members(&self) -> Members {
        self.voter.members()
    }

    /// Returns whether this controller is among them.
    pub fn is_member(&self) -> bool {
        self.members().get(self.quorum.key()).is_some()
    }

    /// Queries the features that each other voter supports, and each observer that responds. `None` marks a voter that
    /// does not.
    pub async fn features_of_peers(&self) -> SortedMap<BrokerId, Option<ControllerFeatures>> {
        let members = self.members();
        let voters = members.voters().0.into_iter().filter(|id| *id != self.quorum.node_id).map(|id| (id, None));
        let responses = self.peers.statuses(&members).await.into_iter().map(|(id, status)| {
            let has_dynamic_quorum = status.supports_dynamic_quorum();
            (id, Some(ControllerFeatures { metadata_versions: status.metadata_versions, has_dynamic_quorum }))
        });
        voters.chain(responses).collect()
    }

    /// Returns whether this controller votes. It does not while it catches up after starting with an empty log.
    pub fn is_voting(&self) -> bool {
        self.voter.is_voting()
    }

    /// Returns the id of the quorum to which this controller belongs. Once it has one, that never changes.
    pub fn quorum_id(&self) -> Option<TermId> {
        self.voter.quorum_id()
    }

    /// Returns whether this controller runs in the place of a voter of another quorum.
    pub fn displaces_voter(&self) -> bool {
        self.voter.displaces_voter()
    }

    /// Returns the committed metadata that this node has applied.
    pub fn applied(&self) -> &AppliedMetadata {
        self.machine.applied()
    }

    /// Returns whether this controller has applied everything that the current leader reports as committed. Until that
    /// has been true once, its image may lack any number of changes.
    pub fn has_caught_up(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        // A leader knows what is committed only once it has committed an entry of its own term.
        let committed = metrics.cluster_committed.filter(|id| id.committed_leader_id().term == metrics.current_term);
        committed.is_some() && metrics.last_applied >= committed
    }

    /// Subscribes to leadership changes.
    pub fn leadership(&self) -> LeadershipWatch {
        self.leadership.clone()
    }

    /// Returns whether the election of this term was held because the previous leader asked for it.
    pub fn was_handed_over(&self, term: u64) -> bool {
        self.handed_over_term.load(Ordering::Relaxed) == term
    }

    /// Returns the reason if Raft has failed, for example on a log I/O error.
    pub fn failure(&self) -> Option<String> {
        let own = self.voter.failure.borrow().clone();
        own.or_else(|| self.raft.metrics().borrow().running_state.clone().err().map(|fatal| fatal.to_string()))
    }

    /// Waits until an operation on the metadata log directory has hung for the timeout, and returns the reason to stop.
    /// A leader whose write is blocked sends no heartbeats, so the others have usually replaced it long before.
    pub async fn directory_hangs(&self, timeout: Duration) -> String {
        let on_stall = || tracing::warn!("metadata log directory is stalled: a read or write does not return");
        self.voter.disk.monitor(timeout, on_stall).await;
        format!("an operation on the metadata log directory has not returned for {timeout:?}")
    }

    /// Commits a blank entry, waits until it is applied, and returns the leader's term. Before that, a new leader's
    /// image may be missing records that the previous leader committed.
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

    /// Atomically commits records that were generated in `term` against the image at offset `first`, and waits until
    /// they are applied locally.
    ///
    /// # Errors
    /// [`CommitError`]. The outcome is unknown only after [`CommitError::Unknown`] and [`CommitError::Stopped`].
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
        let outcome = outcome.await.map_err(|_| CommitError::Stopped("the proposal was dropped".to_owned()))?;
        match outcome.map_err(|error| commit_error(error, term))?.data {
            ApplyResult::Applied(first) => Ok(first),
            ApplyResult::Stale => Err(CommitError::Stale { expected: first }),
        }
    }

    /// Handles a Raft RPC from another controller.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the message cannot be decoded, `BROKER_NOT_AVAILABLE` if Raft has stopped or this
    /// controller may not participate yet, `INCONSISTENT_CLUSTER_ID` if the entries belong to a diverged history.
    pub async fn handle(&self, kind: RaftMessageType, body: Bytes) -> Result<Bytes, ErrorCode> {
        // A blocked write holds the log's lock, and each request would wait for it on another thread.
        if self.voter.disk.has_overdue_call() && self.log.is_locked() {
            return Err(ErrorCode::BrokerNotAvailable);
        }
        self.voter.unless_stopped(self.dispatch(kind, body)).await.unwrap_or(Err(ErrorCode::BrokerNotAvailable))
    }

    async fn dispatch(&self, kind: RaftMessageType, body: Bytes) -> Result<Bytes, ErrorCode> {
        let Some((kind, body)) = self.reassemble(kind, body)? else { return Ok(Bytes::new()) };
        let diverged = |_| ErrorCode::InconsistentClusterId;
        match kind {
            RaftMessageType::Part => Err(ErrorCode::InvalidRequest),
            RaftMessageType::Status => {
                // The sender detects any mismatch from the response and closes the connection.
                let _ = self.voter.check_peer(&decode(&body)?);
                response::<_, ErrorCode>(Ok(self.voter.status()))
            }
            RaftMessageType::Join => {
                let joined = Box::pin(self.on_join(decode(&body)?)).await;
                response::<_, ErrorCode>(Ok(joined.map_err(|error| error.to_string())))
            }
            RaftMessageType::Vote => {
                let request = self.admit_candidate(&body).await?;
                let vote = request.vote;
                let result = self.raft.vote(request).await;
                if result.as_ref().is_ok_and(|answer| answer.vote_granted) {
                    observe::show(|| reporting::promise(vote, None));
                }
                response(result)
            }
            RaftMessageType::PreVote => response(self.raft.pre_vote(self.admit_candidate(&body).await?).await),
            RaftMessageType::AppendEntries => {
                self.require(|participation| participation != Participation::Discovering)?;
                let request: AppendEntriesRequest<RaftTypes> = decode(&body)?;
                let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
                self.voter.check_entries(&request.vote, ids).map_err(diverged)?;
                self.log.sync_recovered_entries().await.map_err(|_| ErrorCode::BrokerNotAvailable)?;
                let vote = request.vote;
                let result = self.append_entries(request).await;
                if let Ok(Ok(matched)) = &result {
                    observe::show(|| reporting::promise(vote, *matched));
                }
                response(result)
            }
            RaftMessageType::TransferLeader => {
                self.require(|participation| participation == Participation::Voting)?;
                self.handed_over_term.store(self.leadership().current().term + 1, Ordering::Relaxed);
                response(self.raft.handle_transfer_leader(decode(&body)?).await)
            }
            RaftMessageType::Snapshot => {
                self.require(|participation| participation != Participation::Discovering)?;
                let SnapshotMessage { vote, meta, image } = decode(&body)?;
                self.voter.check_entries(&vote, meta.last_log_id.into_iter()).map_err(diverged)?;
                let last = meta.last_log_id;
                let result = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot: image.0 }).await;
                if result.as_ref().is_ok_and(|answer| answer.vote == vote) {
                    observe::show(|| reporting::promise(vote, last));
                }
                response(result)
            }
        }
    }

    /// Returns the complete message, or `None` while parts are missing.
    fn reassemble(&self, kind: RaftMessageType, body: Bytes) -> Result<Option<(RaftMessageType, Bytes)>, ErrorCode> {
        if kind != RaftMessageType::Part {
            return Ok(Some((kind, body)));
        }
        self.require(|participation| participation != Participation::Discovering)?;
        let part: MessagePart = decode(&body)?;
        self.reassembly.lock().add(part)
    }

    async fn admit_candidate(&self, body: &[u8]) -> Result<VoteRequest<RaftTypes>, ErrorCode> {
        let request: VoteRequest<RaftTypes> = decode(body)?;
        // In a new cluster, the first candidate may finish discovery one poll before this controller.
        let mut participation = self.voter.participation.subscribe();
        let discovered = participation.wait_for(|participation| *participation != Participation::Discovering);
        drop(time::timeout(2 * background::POLL_INTERVAL, discovered).await);
        self.require(|participation| participation.may_vote_for(request.last_log_id))?;
        Ok(request)
    }

    fn require(&self, allows: impl FnOnce(Participation) -> bool) -> Result<(), ErrorCode> {
        if allows(*self.voter.participation.borrow()) { Ok(()) } else { Err(ErrorCode::BrokerNotAvailable) }
    }

    /// If this controller is the leader, transfers leadership to the most up-to-date voter and waits up to one
    /// election timeout for the transfer.
    pub async fn transfer_leadership(&self) {
        let mut watch = self.leadership();
        if !watch.current().is_leader {
            return;
        }
        let replication = self.raft.metrics().borrow().replication.clone().unwrap_or_default();
        let voters = self.members().voters().0;
        let others = replication.into_iter().filter(|(id, _)| *id != self.quorum.node_id && voters.contains(id));
        let Some((successor, _)) = others.max_by_key(|(_, matched)| matched.as_ref().map(|log_id| log_id.index)) else {
            return;
        };
        tracing::info!(%successor, "transferring Raft leadership");
        if self.raft.trigger().transfer_leader(successor).await.is_err() {
            return;
        }
        let transferred = async { while watch.current().is_leader && watch.changed().await {} };
        // If the successor does not take over, the other voters' election timeout triggers an election.
        let _ = time::timeout(self.options.election_timeout_max, transferred).await;
    }

    /// Shuts Raft down and flushes the log to disk.
    pub async fn stop(&self) {
        self.voter.cancel_work().await;
        if self.raft.try_shutdown().await.is_err() {
            tracing::warn!("Raft failed before shutdown");
        }
        if let Err(error) = self.log.flush().await {
            tracing::warn!(%error, "metadata log flush failed");
        }
    }
}

/// The snapshot interval and the retained entry count that apply when `buggify!` selects frequent snapshots.
const FREQUENT_SNAPSHOT_ENTRIES: u64 = 12;
const FREQUENT_RETAINED_ENTRIES: u64 = 4;

fn config(quorum: &QuorumConfig, options: &QuorumOptions) -> Config {
    // Snapshots are rare in production, so some simulated runs take one every few seconds.
    let frequent = runtime::buggify!("frequent-metadata-snapshots");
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
        // A voter may rejoin with an empty disk; `admission.rs` makes that safe.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        // A lagging follower catches up from the log, not from a snapshot, while the entries are retained.
        replication_lag_threshold: snapshot_entries + retained_entries,
        max_in_snapshot_log_to_keep: retained_entries,
        purge_batch_size: (retained_entries / 2).max(1),
        backoff: Some("50ms 100ms 200ms ..400ms".to_owned()),
        enable_pre_vote: Some(true),
        // A restarted leader must win a new election: it has lost its broker sessions, so it needs a new term.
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

/// Returns the kind of quorum that the log and the snapshot have.
fn logged_voters(log: &LogStore, machine: &StateMachine) -> LoggedVoters {
    let stored: Vec<_> = log.memberships().into_iter().chain(machine.first_membership()).collect();
    if stored.iter().any(types::is_dynamic) {
        return LoggedVoters::Dynamic;
    }
    match stored.first() {
        Some(membership) => LoggedVoters::Static(VoterSet(membership.voter_ids().collect())),
        None => LoggedVoters::None,
    }
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ErrorCode> {
    postcard::from_bytes(body).map_err(undecodable)
}

fn undecodable(error: DecodeError) -> ErrorCode {
    tracing::warn!(%error, "cannot decode Raft message");
    ErrorCode::InvalidRequest
}

fn response<A: Serialize, E: std::fmt::Display>(response: Result<A, E>) -> Result<Bytes, ErrorCode> {
    match response {
        Ok(response) => Ok(postcard::to_vec(&response).expect("openraft responses are serializable").into()),
        Err(error) => {
            tracing::warn!(%error, "Raft has stopped");
            Err(ErrorCode::BrokerNotAvailable)
        }
    }
}
