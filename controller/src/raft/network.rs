//! How Raft's messages reach the other controllers: `RaftRequest`s on the controller plane, one connection a peer.
//!
//! A connection is opened by a task of its own, so that a caller whose patience is shorter than a handshake does not
//! begin it again and again; it is closed when nothing has been heard on it for a while, since the peer may be gone
//! without having said so. Snapshots and large entries travel in parts on a connection of their own, for heartbeats must not
//! wait behind them. Each connection starts with an exchange of statuses, and is used only if voters and histories agree.

use super::{
    admission::{RaftProgress, VoterStatus},
    parts::{self, PART_BYTES},
    types::{EncodedBytes, RaftTypes, Snapshot, SnapshotMeta, Vote},
    voter::{LocalVoter, PeerMismatch},
};
use bytes::Bytes;
use client::{ClientError, Connection, ConnectionOptions};
use futures_util::future::join_all;
use openraft::{
    EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use protocol::{
    error_code::ErrorCode,
    ids::BrokerId,
    internal::{RaftMessageType, RaftRequest, RaftResponse},
};
use runtime::{
    rand,
    sync::{Lock, Notify},
    task,
    time::{self, Instant},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The rank of a link's lock. Nothing else is locked under it.
const RANK: u8 = 43;
/// The version of the Raft API that brought statuses and parts.
const STATUS_SINCE: i16 = 1;
/// The largest message on the connection of the heartbeats.
const SHARED_BYTES_MAX: usize = 8 << 10;
/// The slowest link and the slowest disk that timeouts allow for, in bytes a second.
const LINK_RATE_MIN: f64 = 32_768.0;
const DISK_RATE_MIN: f64 = 1_048_576.0;

/// What every message to a peer says, and how long a silent peer is waited for.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// `node.id`.
    pub node_id: BrokerId,
    /// `cluster.id`: a peer of another cluster refuses.
    pub cluster_id: String,
    /// How long a connection may be silent while somebody waits on it, and how long opening one may take.
    pub peer_timeout: Duration,
}

/// How long so many bytes may take at this rate. Nothing for a heartbeat or a vote, which must time out here before openraft drops it.
fn transfer_time(bytes: usize, rate: f64) -> Duration {
    Duration::from_secs_f64(bytes.saturating_sub(1_024) as f64 / rate)
}

/// The ways to all peers.
#[derive(Clone)]
pub struct Peers {
    options: PeerOptions,
    links: BTreeMap<BrokerId, Arc<Link>>,
}

/// The way to one peer, shared by everything that talks to it.
struct Link {
    target: BrokerId,
    address: String,
    options: PeerOptions,
    voter: Arc<LocalVoter>,
    state: Lock<LinkState>,
    changed: Notify,
}

enum LinkState {
    /// Nobody has asked yet, or the last attempt failed.
    Closed(Option<CallError>),
    Opening,
    Open {
        connection: Connection,
        last_response: Instant,
    },
}

impl Peers {
    /// The ways to these controllers, `host:port` each; nothing is opened yet.
    pub fn new(options: PeerOptions, addresses: &BTreeMap<BrokerId, String>, voter: &Arc<LocalVoter>) -> Self {
        let link = |(target, address): (&BrokerId, &String)| {
            let (target, address) = (*target, address.clone());
            let state = Lock::new(RANK, LinkState::Closed(None));
            let (options, voter) = (options.clone(), voter.clone());
            (target, Arc::new(Link { target, address, options, voter, state, changed: Notify::new() }))
        };
        let links = addresses.iter().map(link).collect();
        Self { options, links }
    }

    /// The status of every other voter that responds, whether or not it agrees with this one.
    pub async fn statuses(&self) -> BTreeMap<BrokerId, VoterStatus> {
        let others = self.links.values().filter(|link| link.target != self.options.node_id);
        let statuses = join_all(others.map(|link| async {
            let (_, status) = link.connect().await.ok()?;
            // It logs a mismatch, and fails this controller if that is the one to go.
            let _ = link.voter.check_peer(&status);
            Some((link.target, status))
        }));
        statuses.await.into_iter().flatten().collect()
    }
}

impl RaftNetworkFactory<RaftTypes> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: BrokerId, _node: &EmptyNode) -> Peer {
        Peer { link: self.links.get(&target).cloned(), target, options: self.options.clone() }
    }
}

impl Link {
    fn connection_options(&self, frame_bytes_max: usize) -> ConnectionOptions {
        ConnectionOptions {
            client_id: format!("controller-{}", self.options.node_id),
            connect_timeout: self.options.peer_timeout,
            frame_bytes_max,
            ..ConnectionOptions::default()
        }
    }

    /// A new connection, and the status of the peer.
    async fn connect(&self) -> Result<(Connection, VoterStatus), CallError> {
        // Answers are small: a vote, or how far a log agrees.
        let connection = Connection::connect(&self.address, self.connection_options(1 << 20)).await?;
        let timeout = self.options.peer_timeout;
        let status = if connection.version_of::<RaftRequest>()? >= STATUS_SINCE {
            let own = encode(&self.voter.status())?;
            postcard::from_bytes(&self.send(&connection, RaftMessageType::Status, own, timeout).await?)?
        } else {
            // A pre-vote changes nothing, and its response has the peer's term and log end.
            let request = encode(&VoteRequest::<RaftTypes>::new(Vote::new(0, self.options.node_id), None))?;
            let response = self.send(&connection, RaftMessageType::PreVote, request, timeout).await?;
            let response: VoteResponse<RaftTypes> = postcard::from_bytes(&response)?;
            let progress = RaftProgress { term: response.vote.leader_id.term, last: response.last_log_id };
            self.voter.status_of_older_peer(self.target, progress)
        };
        Ok((connection, status))
    }

    async fn open(&self) -> Result<Connection, CallError> {
        let (connection, status) = self.connect().await?;
        self.voter.check_peer(&status)?;
        Ok(connection)
    }

    /// The connection, opened if need be.
    async fn connection(self: &Arc<Self>) -> Result<Connection, CallError> {
        let mut has_waited = false;
        loop {
            let is_trusted = !self.voter.has_mismatch(self.target);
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
                        task::spawn(self.clone().open_and_notify());
                    }
                }
                // Made under the lock: a change after it is not missed.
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

    /// Notes an answer, or closes the connection when there was none for too long.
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

    fn request(&self, kind: RaftMessageType, body: Bytes) -> RaftRequest {
        RaftRequest {
            principal: format!("User:controller-{}", self.options.node_id),
            cluster_id: self.options.cluster_id.clone(),
            kind,
            target: self.target,
            body,
        }
    }

    /// One request, with `within` for the peer and more time for the bytes.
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

    /// As [`Self::call`], on a connection of its own.
    async fn call_in_parts(&self, kind: RaftMessageType, body: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let connection = self.open().await?;
        let store_timeout = timeout + transfer_time(body.len(), DISK_RATE_MIN);
        if connection.version_of::<RaftRequest>()? < STATUS_SINCE {
            return response_body(connection.call_with_timeout(&self.request(kind, body), store_timeout).await?);
        }
        // At least two, so that the small snapshots of tests and simulated runs take the path of large ones.
        let part_bytes = body.len().div_ceil(2).min(PART_BYTES);
        let mut response = Bytes::new();
        for part in parts::split((self.options.node_id, rand::next()), kind, body, part_bytes) {
            let timeout = if part.completes.is_some() { store_timeout } else { timeout };
            response = self.send(&connection, RaftMessageType::Part, encode(&part)?, timeout).await?;
        }
        Ok(response)
    }
}

fn encode(message: &impl Serialize) -> Result<Bytes, CallError> {
    Ok(postcard::to_stdvec(message)?.into())
}

/// Why a peer gave no answer that Raft can use.
#[derive(Clone, Debug, thiserror::Error)]
enum CallError {
    #[error(transparent)]
    Mismatch(#[from] PeerMismatch),
    #[error("no connection in time")]
    ConnectTimeout,
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the peer refuses: {0}")]
    Rejected(ErrorCode),
    #[error("the message cannot be read: {0}")]
    Codec(#[from] postcard::Error),
    #[error("controller {0} is not in controller.quorum.voters")]
    UnknownPeer(BrokerId),
    #[error("this controller is shutting down")]
    Stopped,
}

impl From<CallError> for RPCError<RaftTypes> {
    fn from(error: CallError) -> Self {
        match error {
            // The peer may be slow, and is worth another attempt at once.
            CallError::Client(ClientError::Timeout { .. } | ClientError::Closed { .. }) => {
                NetworkError::new(&error).into()
            }
            CallError::ConnectTimeout
            | CallError::Mismatch(_)
            | CallError::Client(_)
            | CallError::Rejected(_)
            | CallError::Codec(_)
            | CallError::UnknownPeer(_)
            | CallError::Stopped => Unreachable::new(&error).into(),
        }
    }
}

fn response_body(response: RaftResponse) -> Result<Bytes, CallError> {
    match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(response.body),
        code => Err(CallError::Rejected(code)),
    }
}

/// One peer, as openraft talks to it.
pub struct Peer {
    link: Option<Arc<Link>>,
    target: BrokerId,
    options: PeerOptions,
}

impl Peer {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: RaftMessageType,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let response = link.call(kind, encode(request)?, timeout).await?;
        Ok(postcard::from_bytes(&response)?)
    }
}

impl RaftNetworkV2<RaftTypes> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<RaftTypes>, RPCError<RaftTypes>> {
        // Entries are answered after the peer's sync, which may take longer than a heartbeat's interval.
        let timeout = if request.entries.is_empty() {
            option.hard_ttl()
        } else {
            option.hard_ttl().max(self.options.peer_timeout)
        };
        let link = self.link.as_ref().ok_or(CallError::UnknownPeer(self.target))?;
        let response = link.voter.unless_stopped(self.call(RaftMessageType::AppendEntries, &request, timeout)).await;
        Ok(response.unwrap_or(Err(CallError::Stopped))?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        Ok(self.call(RaftMessageType::Vote, &request, option.hard_ttl()).await?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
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
            // openraft reads the whole snapshot again after each failure, and applies nothing meanwhile.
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

/// The body of a [`RaftKind::Snapshot`].
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotMessage {
    /// The leader that sends it.
    pub vote: Vote,
    /// What it covers.
    pub meta: SnapshotMeta,
    /// The encoded image.
    pub image: EncodedBytes,
}
