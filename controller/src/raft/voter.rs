//! The local voter state: this controller's status, peer compatibility checks, and the file that records whether it has
//! caught up.
//!
//! The rules are in [`super::admission`]. The voters of a static quorum never change. Once the log lists the members of
//! a dynamic quorum, it alone counts.

use super::{
    DIRECTORY, LeadershipWatch, QuorumConfig, RaftStartError,
    admission::{Participation, QuorumView, RaftProgress, VoterSet, VoterStatus},
    applied::AppliedMetadata,
    identity::IdentityFile,
    log_store::LogStore,
    members::{Members, ReplicaKey},
    reachability::Reachability,
    types::{LogId, Membership, RaftTypes, StoredMembership, Vote},
};
use crate::event::ControllerEvent;
use collections::SortedMap;
use openraft::metrics::RaftServerMetrics;
use protocol::address::is_loopback;
use protocol::ids::{BrokerId, MonotonicMillis, TermId};
use runtime::{
    disk::Disk,
    mutant,
    observe::emit,
    sync::{AsyncRwLock, Lock, LockRank, ShutdownTrigger, shutdown, watch},
    time::{self, Instant},
};
use std::{
    future::poll_fn,
    io,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};

/// How long a contact with another quorum counts, and the interval between the errors about it.
const OTHER_QUORUM_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why two controllers must not exchange Raft messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerMismatch {
    /// The peer is configured with a different voter set.
    #[error("its controller.quorum.voters has the ids {0}")]
    Voters(VoterSet),
    /// The two controllers have committed different records.
    #[error("its metadata log has diverged from this controller's")]
    History,
    /// The peer has another quorum id, or may yet get one.
    #[error("it belongs to another quorum with the same cluster id")]
    Quorum,
}

/// The last contacts with controllers of another quorum.
#[derive(Default)]
struct OtherQuorum {
    reported_at: Option<Instant>,
    /// When one that this controller does not know last had a voter with this controller's node id.
    expected_at: Option<Instant>,
}

/// The `voters` file in the Raft log directory. It is created when the controller first has to catch up.
#[derive(Clone, Debug, PartialEq, Eq)]
struct VotersFile {
    /// The voters of a static quorum, or else only this controller.
    voters: VoterSet,
    stage: VoterStage,
}

/// The controller's persisted state in the stored voter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterStage {
    /// The controller may be missing committed entries that it had acknowledged.
    CatchingUp,
    /// The controller is a full voter.
    Voting,
}

impl VoterStage {
    fn name(self) -> &'static str {
        match self {
            Self::CatchingUp => "catching-up",
            Self::Voting => "voting",
        }
    }
}

impl VotersFile {
    fn path() -> String {
        format!("{DIRECTORY}/voters")
    }

    fn read(disk: &Disk) -> io::Result<Option<Self>> {
        let text = match disk.read(&Self::path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => String::from_utf8(bytes?).unwrap_or_default(),
        };
        let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
        let parse = || {
            let ids = value("voters=")?.split(',').map(|id| id.parse().ok().map(BrokerId));
            Some(Self {
                voters: VoterSet(ids.collect::<Option<_>>()?),
                // To catch up is always safe.
                stage: if value("stage=")? == VoterStage::Voting.name() {
                    VoterStage::Voting
                } else {
                    VoterStage::CatchingUp
                },
            })
        };
        parse().map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file is corrupt"))
    }

    async fn write(&self, disk: &Disk) -> io::Result<()> {
        let text = format!("voters={}\nstage={}\n", self.voters, self.stage.name());
        disk.write_atomically(&Self::path(), text.as_bytes()).await
    }
}

/// The kind of quorum that the log and the snapshot have at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoggedVoters {
    /// They list no voters.
    None,
    /// They were written by a static quorum of these voters.
    Static(VoterSet),
    /// They list the members of a dynamic quorum.
    Dynamic,
}

/// This controller's voter state, shared by the Raft RPC handlers and the peer connections.
pub struct LocalVoter {
    quorum: Arc<QuorumConfig>,
    /// Whether the format, the log or another controller has shown that the quorum is dynamic.
    is_dynamic: AtomicBool,
    /// Raft's role and membership, once it has started.
    pub server: OnceLock<watch::Receiver<RaftServerMetrics<RaftTypes>>>,
    /// Who leads the quorum, once Raft has started.
    pub leadership: OnceLock<LeadershipWatch>,
    /// The address that each member last gave as its own.
    advertised: Lock<SortedMap<ReplicaKey, String>>,
    /// The latest status that a member of an existing dynamic quorum has sent while this controller had found none.
    caller: Lock<Option<VoterStatus>>,
    /// Limits the warning about a loopback address to one line.
    loopback_warning: std::sync::Once,
    /// The quorum to which the metadata directory belongs.
    pub identity: Arc<IdentityFile>,
    had_voters_file: bool,
    /// The disk of the metadata log.
    pub disk: Disk,
    /// The Raft log.
    pub log: LogStore,
    applied: AppliedMetadata,
    mismatches: Lock<SortedMap<BrokerId, PeerMismatch>>,
    other_quorum: Lock<OtherQuorum>,
    reachability: Lock<Reachability>,
    /// The controller's current participation in the quorum.
    pub participation: watch::Sender<Participation>,
    /// The failure reason, once the controller must stop.
    pub failure: watch::Sender<Option<String>>,
    /// Triggered just before openraft shuts down.
    pub stop: ShutdownTrigger,
    /// Held for reading while a thread polls work that may send a message to openraft.
    polling: AsyncRwLock<()>,
}

impl LocalVoter {
    /// Validates the configured voters against the state on disk, which `logged` summarizes.
    ///
    /// # Errors
    /// If the quorum is static and other voters or none are configured, or the `voters` file cannot be read.
    #[mutant("empty-voter-votes", is_voting => is_voting || is_empty)]
    pub fn open(
        disk: &Disk,
        quorum: Arc<QuorumConfig>,
        (log, applied, identity): (LogStore, AppliedMetadata, Arc<IdentityFile>),
        logged: LoggedVoters,
    ) -> Result<Self, RaftStartError> {
        let voters = quorum.voter_set();
        let file = VotersFile::read(disk).map_err(RaftStartError::VotersFile)?;
        let progress = log.progress();
        let had_voters_file = file.is_some();
        let is_dynamic = voters.0.is_empty() || logged == LoggedVoters::Dynamic;
        let stored = file.unwrap_or_else(|| VotersFile {
            voters: if let LoggedVoters::Static(logged) = &logged { logged.clone() } else { voters.clone() },
            stage: VoterStage::Voting,
        });
        // An observer has a static log for a while, if it replays that of a quorum that was upgraded.
        if is_dynamic && matches!(logged, LoggedVoters::Static(_)) && stored.stage != VoterStage::CatchingUp {
            return Err(RaftStartError::VotersMissing { stored: stored.voters });
        }
        let has_found_dynamic = stored.stage == VoterStage::CatchingUp && stored.voters.0.iter().eq([&quorum.node_id]);
        if !is_dynamic && !has_found_dynamic {
            let stored = if let LoggedVoters::Static(logged) = logged { logged } else { stored.voters };
            if stored != voters {
                return Err(RaftStartError::VotersChanged { stored, configured: voters });
            }
        }
        let is_empty = progress == RaftProgress::default();
        let is_voting = !is_empty && stored.stage == VoterStage::Voting;
        Ok(Self {
            quorum,
            is_dynamic: AtomicBool::new(is_dynamic),
            server: OnceLock::new(),
            leadership: OnceLock::new(),
            advertised: Lock::new(LockRank::Voter, SortedMap::new()),
            caller: Lock::new(LockRank::Voter, None),
            loopback_warning: std::sync::Once::new(),
            identity,
            had_voters_file,
            disk: disk.clone(),
            log,
            applied,
            mismatches: Lock::new(LockRank::Voter, SortedMap::new()),
            other_quorum: Lock::new(LockRank::Voter, OtherQuorum::default()),
            reachability: Lock::new(LockRank::Voter, Reachability::default()),
            participation: watch::channel(if is_voting { Participation::Voting } else { Participation::Discovering }).0,
            failure: watch::channel(None).0,
            stop: shutdown().0,
            polling: AsyncRwLock::new(()),
        })
    }

    /// Notes whether a call to `peer` got a response, and reports it if that loses or regains the majority.
    pub fn on_call_ended(&self, peer: BrokerId, has_responded: bool) {
        if has_responded && !self.reachability.lock().is_failing(peer) {
            return;
        }
        let voters = self.members().voters();
        if has_responded {
            self.update_reachability(|reachability, now| reachability.on_response(peer, &voters, now));
        } else {
            self.update_reachability(|reachability, now| reachability.on_failure(peer, &voters, now));
        }
    }

    /// Notes that this controller has accepted a leader's message.
    pub fn on_leader_contact(&self) {
        self.update_reachability(Reachability::on_leader_contact);
    }

    /// Notes that this controller seeks an election, although it knows the `leader` of `term`.
    pub fn on_leader_timeout(&self, leader: BrokerId, term: u64) {
        self.update_reachability(|reachability, _| reachability.on_leader_timeout(leader, term));
    }

    fn update_reachability(&self, update: impl FnOnce(&mut Reachability, MonotonicMillis) -> Option<ControllerEvent>) {
        let now = MonotonicMillis(time::now().as_millis());
        let event = update(&mut self.reachability.lock(), now);
        let Some(event) = event else { return };
        if matches!(event, ControllerEvent::MajorityLost { .. }) {
            tracing::warn!("controller {event}");
        } else {
            tracing::info!("controller {event}");
        }
        emit(|| event);
    }

    fn logged_members(&self, select: fn(&RaftServerMetrics<RaftTypes>) -> &StoredMembership) -> Option<Members> {
        Members::of_dynamic(select(&self.server.get()?.borrow()))
    }

    /// Returns the members in the log's last entry that lists any, or else those of the configuration or the format.
    pub fn members(&self) -> Members {
        self.logged_members(|server| &server.membership_config).unwrap_or_else(|| self.quorum.first_members())
    }

    /// Like [`Self::members`], for the committed part of the log.
    pub fn committed_members(&self) -> Members {
        self.logged_members(|server| &server.committed_membership_config).unwrap_or_else(|| self.quorum.first_members())
    }

    /// Returns whether this controller is part of a dynamic quorum, or waits to join one.
    pub fn is_dynamic(&self) -> bool {
        self.is_dynamic.load(Ordering::Acquire) || self.members().is_dynamic()
    }

    /// Records that other controllers have a dynamic quorum, whatever this one is configured with.
    pub fn found_dynamic_quorum(&self) {
        self.is_dynamic.store(true, Ordering::Release);
    }

    /// Returns the addresses through which this controller finds a dynamic quorum.
    pub fn bootstrap_servers(&self) -> &[String] {
        &self.quorum.dynamic.bootstrap_servers
    }

    /// Returns the `host:port` at which this controller wants to be reached. Neither a guess nor a loopback address
    /// replaces a known one.
    pub fn address(&self) -> String {
        let members = self.members();
        let dynamic = &self.quorum.dynamic;
        match (dynamic.advertised_address.clone(), members.get(self.quorum.key())) {
            (Some(advertised), Some(own)) if is_loopback(&advertised) && !is_loopback(&own.address) => {
                if members.is_dynamic() {
                    self.loopback_warning.call_once(|| {
                        tracing::warn!("controller keeps the address {}: correct advertised.listeners", own.address);
                    });
                }
                own.address.clone()
            }
            (Some(advertised), _) => advertised,
            (None, own) => own.map_or(&dynamic.guessed_address, |own| &own.address).clone(),
        }
    }

    /// Returns the status of a controller that has looked for this one, and whose quorum no bootstrap server may know.
    pub fn caller(&self) -> Option<VoterStatus> {
        self.caller.lock().clone()
    }

    /// Forgets that controller until it calls again.
    pub fn forget_caller(&self) {
        *self.caller.lock() = None;
    }

    /// Returns the address that a member last gave as its own. If a majority has moved, no leader can store it.
    pub fn advertised_by(&self, key: ReplicaKey) -> Option<String> {
        self.advertised.lock().get(&key).cloned()
    }

    /// Runs `work`, and cancels it when Raft stops. openraft logs an error for each message that it receives after
    /// shutdown.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let stop = self.stop.listener();
        let mut cancellable = pin!(async {
            runtime::select! {
                () = stop.requested() => None,
                output = work => Some(output),
            }
        });
        poll_fn(|context| match self.polling.try_read() {
            Ok(_polling) => cancellable.as_mut().poll(context),
            Err(_stopping) => Poll::Ready(None),
        })
        .await
    }

    /// Cancels the work in [`Self::unless_stopped`], and waits for threads that checked for the stop just before.
    pub async fn cancel_work(&self) {
        self.stop.request();
        drop(self.polling.write().await);
    }

    /// Returns whether the peer's latest status mismatched this controller's.
    pub fn has_mismatch(&self, peer: BrokerId) -> bool {
        self.mismatches.lock().contains_key(&peer)
    }

    /// Returns whether this controller is a full voter.
    pub fn is_voting(&self) -> bool {
        *self.participation.borrow() == Participation::Voting
    }

    /// Checks that `meta.properties` has the directory id by which the quorum knows this controller. The best witness
    /// is `last`, the last membership of a log that has caught up; then come the identity file and the format.
    ///
    /// # Errors
    /// The witness has another directory for this node id.
    pub fn check_directory_id(&self, last: Option<Membership>) -> Result<(), RaftStartError> {
        let own = self.quorum.key();
        let id_in = |members: Members| Some(members.key_of(own.id)?.directory_id);
        let logged = last.and_then(|last| id_in(Members::of_dynamic(&StoredMembership::new(None, last))?));
        let recorded = self.identity.contents().map(|identity| identity.directory_id);
        match logged.filter(|_| self.is_voting()).or(recorded).or_else(|| id_in(self.quorum.first_members())) {
            Some(known) if known != own.directory_id => {
                runtime::mark!(
                    id_in(self.quorum.first_members()) != Some(known),
                    "controller: a voter that joined later has a wrong directory id"
                );
                Err(RaftStartError::OtherDirectoryId { known })
            }
            _ => Ok(()),
        }
    }

    /// Returns the id of the quorum to which this controller belongs.
    pub fn quorum_id(&self) -> Option<TermId> {
        self.identity.contents().map(|identity| identity.quorum_id)
    }

    /// Returns the status to send to peers.
    pub fn status(&self) -> VoterStatus {
        let progress = self.log.progress();
        let is_catching_up = matches!(*self.participation.borrow(), Participation::CatchingUp(_));
        let view = QuorumView {
            directory_id: self.quorum.key().directory_id,
            address: self.address(),
            is_dynamic: self.is_dynamic(),
            is_leader: self.leadership.get().is_some_and(|leadership| leadership.clone().current().is_leader),
            members: self.logged_members(|server| &server.membership_config),
            initial_voters: self.quorum.initial_voters(),
        };
        VoterStatus {
            node_id: self.quorum.node_id,
            voters: self.members().voters(),
            progress,
            is_voting: self.is_voting(),
            has_history: progress.has_history() || self.identity.exists() || self.had_voters_file || is_catching_up,
            history: self.applied.image().history().or_of_quorum(self.quorum_id()),
            metadata_versions: self.quorum.metadata_versions,
            view,
        }
    }

    /// Flushes the log, then writes the `voters` file.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn store(&self, stage: VoterStage) -> io::Result<()> {
        self.log.flush().await?;
        // Only a static quorum compares the voters in the file with anything.
        let voters = if self.is_dynamic() { VoterSet([self.quorum.node_id].into()) } else { self.quorum.voter_set() };
        VotersFile { voters, stage }.write(&self.disk).await
    }

    /// Checks that a peer does not belong to another quorum. Neither of two quorums stops the other, but both say so.
    ///
    /// # Errors
    /// [`PeerMismatch::Quorum`].
    pub fn check_quorum(&self, peer: &VoterStatus) -> Result<(), PeerMismatch> {
        let ids = self.quorum_id().zip(peer.history.quorum_id());
        let Some((own, theirs)) = ids.filter(|(own, theirs)| own != theirs) else { return Ok(()) };
        runtime::reachable!("controller: ignores a controller of another quorum");
        let is_expected = peer.voters.0.contains(&self.quorum.node_id) && !self.members().has_voter(peer.key());
        let mut other = self.other_quorum.lock();
        other.expected_at = is_expected.then(time::now).or(other.expected_at);
        if other.reported_at.is_none_or(|at| at.elapsed() >= OTHER_QUORUM_INTERVAL) {
            other.reported_at = Some(time::now());
            tracing::error!(
                quorum_id = %own,
                other_quorum_id = %theirs,
                other_voters = %peer.voters,
                "another quorum has this cluster's id, and its controller {} is ignored: stop the controllers of the \
                 quorum that was founded by mistake, empty their directories, and format them with \
                 --no-initial-controllers",
                peer.node_id
            );
        }
        Err(PeerMismatch::Quorum)
    }

    /// Returns whether this controller runs in the place of a voter of another quorum, which keeps calling it.
    pub fn displaces_voter(&self) -> bool {
        self.other_quorum.lock().expected_at.is_some_and(|at| at.elapsed() < OTHER_QUORUM_INTERVAL)
    }

    /// Checks a peer's quorum, voter set and history. Histories of one quorum diverge after a restore from a backup;
    /// this controller fails if no majority can share its own.
    ///
    /// # Errors
    /// The mismatch that rules out communication with the peer.
    pub fn check_peer(&self, peer: &VoterStatus) -> Result<(), PeerMismatch> {
        self.check_quorum(peer)?;
        let members = self.members();
        let voters = members.voters();
        let mismatch = if self.applied.image().history().diverges_from(&peer.history) {
            PeerMismatch::History
        } else if peer.voters != voters && !peer.is_dynamic() && !self.is_dynamic() {
            PeerMismatch::Voters(peer.voters.clone())
        } else {
            self.mismatches.lock().remove(&peer.node_id);
            let is_discovering = *self.participation.borrow() == Participation::Discovering;
            if is_discovering && peer.has_history && peer.members().is_some() && peer.node_id != self.quorum.node_id {
                *self.caller.lock() = Some(peer.clone());
            }
            if members.key_of(peer.node_id) == Some(peer.key()) {
                let mut advertised = self.advertised.lock();
                advertised.retain(|key, _| members.get(*key).is_some());
                advertised.insert(peer.key(), peer.view.address.clone());
            }
            return Ok(());
        };
        if !members.has_voter(peer.key()) {
            return Err(mismatch);
        }
        let (is_new, diverged) = {
            let mut mismatches = self.mismatches.lock();
            let is_new = mismatches.insert(peer.node_id, mismatch.clone()).as_ref() != Some(&mismatch);
            mismatches.retain(|id, _| voters.0.contains(id));
            let diverged = mismatches.iter().filter(|(_, mismatch)| **mismatch == PeerMismatch::History);
            (is_new, VoterSet(diverged.map(|(id, _)| *id).collect()))
        };
        if is_new {
            tracing::warn!(%voters, "controller {} excluded from the quorum: {mismatch}", peer.node_id);
        }
        if mismatch == PeerMismatch::History && voters.0.len() - diverged.0.len() < voters.majority() {
            self.fail_as_diverged(&format!("controllers {diverged} are at {}", peer.history.position()));
        }
        Err(mismatch)
    }

    /// Checks a leader's entries against the locally committed entries. Fails this controller on a conflict, because
    /// Raft would otherwise truncate applied records.
    ///
    /// # Errors
    /// [`PeerMismatch::History`].
    pub fn check_entries(&self, leader: &Vote, mut ids: impl Iterator<Item = LogId>) -> Result<(), PeerMismatch> {
        let Some(conflict) = ids.find(|id| self.log.contradicts_committed(leader, *id)) else { return Ok(()) };
        self.fail_as_diverged(&format!("the quorum leader has a different Raft entry at index {}", conflict.index));
        Err(PeerMismatch::History)
    }

    fn fail_as_diverged(&self, others: &str) {
        let own = self.applied.image().history().position();
        self.failure.send_replace(Some(format!(
            "the metadata log has diverged from the quorum's: controller {} is at {own}, and {others}. A majority of the controllers \
             was restored from a backup. To keep this controller's metadata, stop the others, move their {DIRECTORY} \
             away, and start this controller before them. To keep theirs, move {}/{DIRECTORY} away and start this controller again",
            self.quorum.node_id,
            self.disk.root(),
        )));
    }
}
