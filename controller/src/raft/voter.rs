//! The local voter state: this controller's status, peer compatibility checks, and the file that records whether it has
//! caught up.
//!
//! The rules are in [`super::admission`]. The configured voters override those in the Raft log, so the voter set
//! changes through restarts and never through a log entry.

use super::{
    DIRECTORY, QuorumConfig, RaftStartError,
    admission::{Participation, RaftProgress, VoterSet, VoterStatus},
    applied::AppliedMetadata,
    log_store::LogStore,
    types::{LogId, Vote},
};
use metadata::record::FeatureRange;
use protocol::ids::BrokerId;
use runtime::{
    disk::Disk,
    sync::{Lock, ShutdownTrigger, shutdown, watch},
};
use std::{collections::BTreeMap, io};

/// The lock rank of the mismatch table. No other lock is taken while this one is held.
const RANK: u8 = 44;

/// The reason why two controllers must not exchange Raft messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerMismatch {
    /// The peer is configured with a different voter set.
    #[error("its controller.quorum.voters has the ids {0}")]
    Voters(VoterSet),
    /// The two controllers have committed different records.
    #[error("its metadata log has diverged from this controller's")]
    History,
}

/// The `voters` file in the Raft log directory. It is created when the controller first has to catch up.
#[derive(Clone, Debug, PartialEq, Eq)]
struct VotersFile {
    /// The last voter set in which the controller participated.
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
    /// The controller was a full voter, and has since restarted with a different voter set.
    Changing,
}

impl VoterStage {
    fn name(self) -> &'static str {
        match self {
            Self::CatchingUp => "catching-up",
            Self::Voting => "voting",
            Self::Changing => "changing",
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
                stage: [VoterStage::CatchingUp, VoterStage::Voting, VoterStage::Changing]
                    .into_iter()
                    .find(|stage| value("stage=") == Some(stage.name()))?,
            })
        };
        parse().map(Some).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file is corrupt"))
    }

    async fn write(&self, disk: &Disk) -> io::Result<()> {
        let text = format!("voters={}\nstage={}\n", self.voters, self.stage.name());
        disk.write_atomically(&Self::path(), text.as_bytes()).await
    }
}

/// This controller's voter state, shared by the Raft RPC handlers and the peer connections.
pub struct LocalVoter {
    node_id: BrokerId,
    voters: VoterSet,
    /// The voter set and stage found on disk at startup.
    stored: VotersFile,
    had_voters_file: bool,
    metadata_versions: FeatureRange,
    /// The disk of the metadata log.
    pub disk: Disk,
    /// The Raft log.
    pub log: LogStore,
    applied: AppliedMetadata,
    mismatches: Lock<BTreeMap<BrokerId, PeerMismatch>>,
    /// Limits the warning about a second quorum to one line.
    second_quorum_warning: std::sync::Once,
    /// The controller's current participation in the quorum.
    pub participation: watch::Sender<Participation>,
    /// The failure reason, once the controller must stop.
    pub failure: watch::Sender<Option<String>>,
    /// Triggered just before openraft shuts down.
    pub stop: ShutdownTrigger,
}

impl LocalVoter {
    /// Validates the configured voters against the state on disk. `logged` is the voter set in the log or the snapshot.
    ///
    /// # Errors
    /// If the voter change is unsafe or the `voters` file cannot be read.
    pub fn open(
        disk: &Disk,
        quorum: &QuorumConfig,
        (log, applied): (LogStore, AppliedMetadata),
        logged: Option<VoterSet>,
    ) -> Result<Self, RaftStartError> {
        let voters = quorum.voter_set();
        let file = VotersFile::read(disk).map_err(RaftStartError::VotersFile)?;
        let progress = log.progress();
        let had_voters_file = file.is_some();
        let stored = file.unwrap_or_else(|| VotersFile {
            voters: logged.unwrap_or_else(|| voters.clone()),
            stage: VoterStage::Voting,
        });
        if stored.stage == VoterStage::CatchingUp && !stored.voters.0.is_subset(&voters.0) {
            return Err(RaftStartError::VotersRemovedEarly { stored: stored.voters });
        }
        // A quorum that never had a leader has no committed entries to lose.
        if progress.has_history() && !stored.voters.can_change_to(&voters) {
            return Err(RaftStartError::VotersRemoved { stored: stored.voters, configured: voters });
        }
        let is_empty = progress == RaftProgress::default();
        let is_voting = !is_empty && stored.voters == voters && stored.stage == VoterStage::Voting;
        let is_voting = runtime::mutated!("empty-voter-votes", is_voting, is_voting || is_empty);
        Ok(Self {
            node_id: quorum.node_id,
            voters,
            stored,
            had_voters_file,
            metadata_versions: quorum.metadata_versions,
            disk: disk.clone(),
            log,
            applied,
            mismatches: Lock::new(RANK, BTreeMap::new()),
            second_quorum_warning: std::sync::Once::new(),
            participation: watch::channel(if is_voting { Participation::Voting } else { Participation::Discovering }).0,
            failure: watch::channel(None).0,
            stop: shutdown().0,
        })
    }

    /// Runs `work`, and cancels it when Raft stops. openraft logs an error for each message that it receives after
    /// shutdown.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let stop = self.stop.listener();
        runtime::select! {
            () = stop.requested() => None,
            output = work => Some(output),
        }
    }

    /// Persists a change of the voter set, if there is one. Called after log replay and before any peer receives this
    /// controller's status. Peers rely on that order, even if the configuration is later reverted.
    ///
    /// # Errors
    /// [`RaftStartError::VotersFile`].
    pub async fn begin_change(&self) -> Result<(), RaftStartError> {
        let VotersFile { voters: stored, stage } = self.stored.clone();
        if stored == self.voters {
            return Ok(());
        }
        runtime::reachable!("controller: the voters changed");
        tracing::warn!(from = %stored, to = %self.voters, "controller.quorum.voters changed");
        let file = match stage {
            VoterStage::CatchingUp => return Ok(()),
            _ if !self.log.progress().has_history() => VotersFile { voters: self.voters.clone(), stage },
            _ => VotersFile { voters: stored, stage: VoterStage::Changing },
        };
        file.write(&self.disk).await.map_err(RaftStartError::VotersFile)
    }

    /// Returns whether the peer's latest status mismatched this controller's.
    pub fn has_mismatch(&self, peer: BrokerId) -> bool {
        self.mismatches.lock().contains_key(&peer)
    }

    /// Returns whether this controller is a full voter.
    pub fn is_voting(&self) -> bool {
        *self.participation.borrow() == Participation::Voting
    }

    /// Returns the status to send to peers.
    pub fn status(&self) -> VoterStatus {
        let progress = self.log.progress();
        let is_catching_up = matches!(*self.participation.borrow(), Participation::CatchingUp(_));
        VoterStatus {
            node_id: self.node_id,
            voters: self.voters.clone(),
            progress,
            is_voting: self.is_voting(),
            has_history: progress.has_history() || self.had_voters_file || is_catching_up,
            history: self.applied.image().history(),
            metadata_versions: self.metadata_versions,
        }
    }

    /// Flushes the log, then writes the `voters` file.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn store(&self, stage: VoterStage) -> io::Result<()> {
        self.log.flush().await?;
        VotersFile { voters: self.voters.clone(), stage }.write(&self.disk).await
    }

    /// Checks a peer's voter set and history. Fails this controller if so many peers have diverged that no majority can
    /// share its history.
    ///
    /// # Errors
    /// The mismatch that rules out communication with the peer.
    pub fn check_peer(&self, peer: &VoterStatus) -> Result<(), PeerMismatch> {
        let mismatch = if self.applied.image().history().diverges_from(&peer.history) {
            PeerMismatch::History
        } else if peer.voters != self.voters {
            PeerMismatch::Voters(peer.voters.clone())
        } else {
            self.mismatches.lock().remove(&peer.node_id);
            return Ok(());
        };
        if !self.voters.0.contains(&peer.node_id) {
            if mismatch == PeerMismatch::History {
                self.second_quorum_warning.call_once(|| {
                    let advice = "set the same controller.quorum.voters on every node";
                    tracing::error!(voters = %peer.voters, "another quorum has this cluster's id: {advice}");
                });
            }
            return Err(mismatch);
        }
        let (is_new, diverged) = {
            let mut mismatches = self.mismatches.lock();
            let is_new = mismatches.insert(peer.node_id, mismatch.clone()).as_ref() != Some(&mismatch);
            let diverged = mismatches.iter().filter(|(_, mismatch)| **mismatch == PeerMismatch::History);
            (is_new, VoterSet(diverged.map(|(id, _)| *id).collect()))
        };
        if is_new {
            tracing::warn!(voters = %self.voters, "controller {} excluded from the quorum: {mismatch}", peer.node_id);
        }
        if mismatch == PeerMismatch::History && self.voters.0.len() - diverged.0.len() < self.voters.majority() {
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
             lost its metadata, or was restored from a backup. To keep this controller's metadata, stop the others, move their {DIRECTORY} \
             away, and start this controller before them. To keep theirs, move {}/{DIRECTORY} away and start this controller again",
            self.node_id,
            self.disk.root(),
        )));
    }
}
