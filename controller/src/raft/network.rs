//! The Raft transport: sends `RaftRequest`s to other controllers on the controller plane, over one connection per peer.
//!
//! A separate task opens each connection, so that a caller whose timeout is shorter than the handshake does not keep
//! restarting it. A connection is closed when its requests get no response for too long, because the peer may have
//! failed without closing it. Snapshots and large entries are sent in parts over a separate connection, so that they do
//! not block heartbeats. Each connection starts with a status exchange and is used only if the histories match, and the
//! voter sets of a static quorum or the peer's directory id in a dynamic one.

use super::{
    Leadership,
    admission::VoterStatus,
    members::ReplicaKey,
    parts::{self, PART_BYTES},
    reporting,
    types::{EncodedBytes, RaftTypes, Snapshot, SnapshotMeta, Vote},
    voter::{LocalVoter, PeerMismatch},
};
use crate::event::ControllerEvent;
use bytes::Bytes;
use connection::{ClientError, Connection, ConnectionOptions, PeerOutage};
use metadata::record::DecodeError;
use openraft::{
    OptionalSend, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId},
    internal::{RaftMessageType, RaftRequest, RaftResponse},
};
use runtime::{
    observe::{emit, show},
    rand,
    sync::{Lock, LockRank, Notify},
    task,
    time::{self, Instant},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};

/// The largest message, in bytes, that shares a connection with heartbeats.
const SHARED_BYTES_MAX: usize = 8 << 10;
/// The minimum network and disk throughput that timeouts assume, in bytes per second.
const LINK_RATE_MIN: f64 = 32_768.0;
const DISK_RATE_MIN: f64 = 1_048_576.0;

/// For how long the calls to a peer fail before that is logged.
const OUTAGE_PATIENCE: Duration = Duration::from_secs(2);

/// The sender's identity and the timeout for connections to peers.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// This controller's `node.id`.
    pub node_id: BrokerId,
    /// The `cluster.id`. A peer in a different cluster rejects the request.
    pub cluster_id: String,
    /// The connect timeout, and the maximum time without a response before a connection in use is closed.
    pub peer_timeout: Duration,
    /// TLS and SASL for the controller listener; `None` for `PLAINTEXT`.
    pub security: Option<Arc<security::ClientSecurity>>,
}

/// Returns the time to transfer `bytes` at `rate`, not counting the first 1 KiB. A heartbeat or vote gets no extra
/// time.
fn transfer_time(bytes: usize, rate: f64) -> Duration {
    Duration::from_secs_f64(bytes.saturating_sub(1_024) as f64 / rate)
}

/// The controller at the other end of a link.
#[derive(Clone, Debug)]
pub struct LinkTarget {
    /// Its `node.id`. With [`BrokerId::NONE`], any controller tells its status.
    pub id: BrokerId,
    /// The id of its metadata directory; `None` in a static quorum.
    pub directory_id: Option<DirectoryId>,
    /// Its `host:port`, unless the members have a newer one.
    pub address: String,
}

/// The link to one peer, shared by all tasks that send to it.
pub struct Link {
    target: LinkTarget,
    options: PeerOptions,
    voter: Arc<LocalVoter>,
    state: Lock<LinkState>,
    changed: Notify,
    outage: Lock<PeerOutage>,
}

enum LinkState {
    /// No connection is open. Holds the error if the last attempt failed.
    Closed(Option<CallError>),
    Opening,
    Open {
        connection: Connection,
        last_response: Instant,
    },
}

impl Link {
    /// Creates a link, which connects on first use.
    pub fn new(target: LinkTarget, options: PeerOptions, voter: Arc<LocalVoter>) -> Self {
        Self {
            target,
            options,
            voter,
            state: Lock::new(LockRank::RaftLinks, LinkState::Closed(None)),
            changed: Notify::new(),
            outage: Lock::new(LockRank::RaftLinks, PeerOutage::default()),
        }
    }

    /// Returns the controller that the link was created for.
    pub fn target(&self) -> &LinkTarget {
        &self.target
    }

    fn connection_options(&self, frame_bytes_max: usize) -> ConnectionOptions {
        ConnectionOptions {
            client_id: format!("controller-{}", self.options.node_id),
            connect_timeout: self.options.peer_timeout,
            frame_bytes_max,
            security: self.options.security.clone(),
            ..ConnectionOptions::default()
        }
    }

    /// Opens a new connection and fetches the peer's status. If the peer is not at its address among the members, tries
    /// the one that it advertises.
    ///
    /// # Errors
    /// It responds at neither.
    pub async fn connect(&self) -> Result<(Connection, VoterStatus), CallError> {
        let members = self.voter.members();
        let key = self.expected_key();
        let listed = key.and_then(|key| members.get(key)).map_or(&self.target.address, |member| &member.address);
        let connected = self.connect_at(listed).await;
        match key.and_then(|key| self.voter.advertised_by(key)).filter(|it| connected.is_err() && it != listed) {
            Some(advertised) => self.connect_at(&advertised).await,
            None => connected,
        }
    }

    /// Returns the peer's identity in a dynamic quorum, which a static one may have become since the link was created.
    fn expected_key(&self) -> Option<ReplicaKey> {
        let LinkTarget { id, directory_id, .. } = self.target;
        directory_id.map(|directory_id| ReplicaKey { id, directory_id }).or_else(|| self.voter.members().key_of(id))
    }

    /// Like [`Self::connect`], at one address.
    ///
    /// # Errors
    /// The peer does not respond there, or belongs to another quorum.
    pub async fn connect_at(&self, address: &str) -> Result<(Connection, VoterStatus), CallError> {
        // Responses are small: a vote or a log match position.
        let connection = Connection::connect(address, self.connection_options(1 << 20)).await?;
        let timeout = self.options.peer_timeout;
        let own = encode(&self.voter.status());
        let status: VoterStatus =
            postcard::from_bytes(&self.send(&connection, RaftMessageType::Status, own, timeout).await?)?;
        self.voter.check_quorum(&status)?;
        if self.expected_key().is_some_and(|key| key != status.key()) {
            return Err(CallError::OtherDirectory(status.key().directory_id));
        }
        Ok((connection, status))
    }

    async fn open(&self) -> Result<Connection, CallError> {
        let (connection, status) = self.connect().await?;
        self.voter.check_peer(&status)?;
        // The check must hold for as long as the connection is open.
        if status.may_found_alone() {
            return Err(PeerMismatch::Quorum.into());
        }
        Ok(connection)
    }

    /// Returns the shared connection, opening it if necessary.
    async fn connection(self: &Arc<Self>) -> Result<Connection, CallError> {
        let mut has_waited = false;
        loop {
            let is_trusted = !self.voter.has_mismatch(self.target.id);
            let changed = {
                let mut state = self.state.lock();
                match &*state {
                    LinkState::Open { connection, .. } if is_trusted && !connection.is_closed() => {
                        return Ok(connection.clone());
                    }
                    LinkState::Closed(Some(error)) if has_waited => return Err(error.clone()),
                    LinkState::Opening => {}
                    LinkState::Open { .. } | LinkState::Closed(_) => {
                        *state = LinkState::Opening;
                        task::spawn("raft-connection", self.clone().open_and_notify());
                    }
                }
                // Register under the lock, so that no later state change is missed.
                self.changed.notified()
            };
            has_waited = true;
            changed.await;
        }
    }

    async fn open_and_notify(self: Arc<Self>) {
        let opened = self.open().await;
        *self.state.lock() = match opened {
            Ok(connection) => LinkState::Open { connection, last_response: time::now() },
            Err(error) => LinkState::Closed(Some(error)),
        };
        self.changed.notify_waiters();
    }

    /// Returns whether the peer has responded on the open connection within `age`.
    fn has_responded_within(&self, age: Duration) -> bool {
        matches!(&*self.state.lock(), LinkState::Open { last_response, .. } if last_response.elapsed() <= age)
    }

    /// Records a response, or closes the connection if there has been none for longer than `peer_timeout`.
    fn record_result(&self, on: &Connection, responded: bool) {
        let now = time::now();
        let mut state = self.state.lock();
        let LinkState::Open { connection, last_response } = &mut *state else { return };
        if !connection.is_same(on) {
            return;
        }
        if responded {
            *last_response = now;
        } else if now - *last_response > self.options.peer_timeout {
            connection.close();
            *state = LinkState::Closed(None);
        }
    }

    /// Logs when the peer has stopped responding, with the error that shows why, and when it responds again.
    fn log_outage(&self, called_at: Instant, response: &Result<Bytes, CallError>) {
        let controller_id = self.target.id.0;
        let mut outage = self.outage.lock();
        match response {
            Err(error) if error.is_silence() => {
                if outage.on_failure(called_at, time::now(), OUTAGE_PATIENCE) {
                    tracing::warn!(controller_id, %error, "controller cannot reach another controller");
                }
            }
            Ok(_) | Err(_) => {
                if let Some(after) = outage.on_success(time::now()) {
                    tracing::info!(controller_id, ?after, "controller reaches another controller again");
                }
            }
        }
    }

    fn request(&self, kind: RaftMessageType, body: Bytes) -> RaftRequest {
        RaftRequest { cluster_id: self.options.cluster_id.clone(), kind, target: self.target.id, body }
    }

    /// Sends one request. The timeout is `timeout` plus the transfer time of the body.
    async fn send(
        &self,
        on: &Connection,
        kind: RaftMessageType,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let timeout = timeout + transfer_time(body.len(), LINK_RATE_MIN);
        response_body(on.call_with_timeout(&self.request(kind, body), timeout).await?)
    }

    async fn call(self: &Arc<Self>, kind: RaftMessageType, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        if kind == RaftMessageType::Snapshot || body.len() > SHARED_BYTES_MAX {
            return self.call_in_parts(kind, body, timeout).await;
        }
        let deadline = time::now() + timeout;
        let connection =
            time::timeout_at(deadline, self.connection()).await.map_err(|_| CallError::ConnectTimeout)??;
        let response = self.send(&connection, kind, body, deadline - time::now()).await;
        self.record_result(&connection, !matches!(response, Err(CallError::Client(_))));
        response
    }

    /// Like [`Self::call`], but sends the message in parts over a new connection.
    async fn call_in_parts(&self, kind: RaftMessageType, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let connection = self.open().await?;
        let store_timeout = timeout + transfer_time(body.len(), DISK_RATE_MIN);
        // Use at least two parts, so that the small snapshots in tests and simulations exercise the same path as large
        // ones.
        let part_bytes = body.len().div_ceil(2).min(PART_BYTES);
        let mut response = Bytes::new();
        for part in parts::split((self.options.node_id, rand::next()), kind, body, part_bytes) {
            let timeout = if part.completes.is_some() { store_timeout } else { timeout };
            response = self.send(&connection, RaftMessageType::Part, encode(&part), timeout).await?;
        }
        Ok(response)
    }
}

fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_vec(message).expect("openraft's requests are serializable").into()
}

/// The reason why a Raft RPC returned no usable response.
#[derive(Clone, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the message of each variant documents it")]
pub enum CallError {
    #[error(transparent)]
    Mismatch(#[from] PeerMismatch),
    #[error("its metadata directory has the id {0}")]
    OtherDirectory(DirectoryId),
    #[error("timed out waiting for a connection")]
    ConnectTimeout,
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the peer rejected the request: {0}")]
    Rejected(ErrorCode),
    #[error("cannot decode the response: {0}")]
    Undecodable(#[from] DecodeError),
    #[error("controller {0} has no known address")]
    UnknownPeer(BrokerId),
    #[error("this controller is shutting down")]
    Stopped,
    #[error("the last election may still be waiting for a slow disk")]
    BackingOff,
}

impl CallError {
    /// Returns whether the peer has not responded at all.
    pub fn is_silence(&self) -> bool {
        matches!(self, Self::ConnectTimeout | Self::Client(_))
    }

    /// Returns whether a peer is there, and refuses this controller until an operator changes something.
    pub fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Client(ClientError::Authentication { .. })
                | Self::Rejected(ErrorCode::InconsistentClusterId | ErrorCode::ClusterAuthorizationFailed)
        )
    }
}

impl From<CallError> for RPCError<RaftTypes> {
    fn from(error: CallError) -> Self {
        match error {
            // The peer may only be slow, so openraft should retry without backoff.
            CallError::Client(ClientError::Timeout { .. } | ClientError::Closed { .. }) => {
                NetworkError::new(&error).into()
            }
            CallError::ConnectTimeout
            | CallError::Mismatch(_)
            | CallError::OtherDirectory(_)
            | CallError::Client(_)
            | CallError::Rejected(_)
            | CallError::Undecodable(_)
            | CallError::UnknownPeer(_)
            | CallError::Stopped
            | CallError::BackingOff => Unreachable::new(&error).into(),
        }
    }
}

fn response_body(response: RaftResponse) -> Result<Bytes, CallError> {
    match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(response.body),
        code => Err(CallError::Rejected(code)),
    }
}

/// openraft's client for one peer.
pub struct Peer {
    link: Option<Arc<Link>>,
    target: BrokerId,
    options: PeerOptions,
}

impl Peer {
    /// Creates the client. Without a link, every call fails.
    pub fn new(target: BrokerId, link: Option<Arc<Link>>, options: PeerOptions) -> Self {
        Self { link, target, options }
    }

    /// Sends a message, and returns the response.
    ///
    /// # Errors
    /// There is no usable response within the timeout.
    pub async fn call<A: DeserializeOwned>(
        &self,
        kind: RaftMessageType,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let body = encode(request);
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let called_at = time::now();
        let response = link.call(kind, body, timeout).await;
        link.log_outage(called_at, &response);
        link.voter.on_call_ended(self.target, !response.as_ref().is_err_and(CallError::is_silence));
        Ok(postcard::from_bytes(&response?)?)
    }
}

impl RaftNetworkV2<RaftTypes> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, RPCError<RaftTypes>> {
        // openraft allows one heartbeat interval, and the round trip or the peer's fsync may take longer. It uses a late
        // response, and waiting for one holds up only the messages to this peer, which share the connection anyway.
        let timeout = option.hard_ttl().max(self.options.peer_timeout);
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let call = self.call(RaftMessageType::AppendEntries, &request, timeout);
        let response = link.voter.unless_stopped(call).await;
        let response: StreamAppendResult<RaftTypes> = response.unwrap_or(Err(CallError::Stopped))?;
        Ok(response.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let timeout = option.hard_ttl() + link.voter.log.backoff().0.extra_wait();
        // The pre-vote shows whether the peer is alive.
        let is_alive = link.has_responded_within(timeout);
        show(|| reporting::promise(request.vote, None));
        let response = self.call(RaftMessageType::Vote, &request, timeout).await;
        if is_alive && matches!(response, Err(CallError::Client(ClientError::Timeout { .. }))) {
            link.voter.log.backoff().0.on_vote_timeout(timeout);
        }
        Ok(response?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let leadership = link.voter.leadership.get().map(|leadership| leadership.clone().current());
        if let Some(Leadership { term, leader: Some(leader), .. }) = leadership {
            link.voter.on_leader_timeout(leader, term);
            emit(|| ControllerEvent::LeaderTimedOut { term });
        }
        // An election starts only after a successful pre-vote.
        if !matches!(link.voter.log.backoff(), (backoff, now) if backoff.allows_election(now)) {
            return Err(CallError::BackingOff.into());
        }
        Ok(self.call(RaftMessageType::PreVote, &request, option.hard_ttl()).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let message = SnapshotMessage { vote, meta: snapshot.meta, image: EncodedBytes(snapshot.snapshot) };
        let send = async {
            // Wait for the peer first: after each failure openraft rereads the whole snapshot, which blocks applying
            // entries.
            let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
            while link.open().await.is_err() {
                time::sleep(self.options.peer_timeout / 2).await;
            }
            self.call(RaftMessageType::Snapshot, &message, self.options.peer_timeout * 4).await
        };
        runtime::select! {
            sent = send => Ok(sent.map_err(RPCError::from)?),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        Ok(self.call(RaftMessageType::TransferLeader, &request, option.hard_ttl()).await?)
    }
}

/// The body of a [`RaftMessageType::Snapshot`].
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotMessage {
    /// The vote of the sending leader.
    pub vote: Vote,
    /// The last log id and the membership that the snapshot covers.
    pub meta: SnapshotMeta,
    /// The encoded metadata image.
    pub image: EncodedBytes,
}
