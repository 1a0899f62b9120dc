//! Raft background tasks: joining the quorum, size-based snapshots, divergence checks, and shutdown on failure.

use super::{
    Raft,
    admission::{self, AdmissionDecision, Participation, RaftProgress},
    types::Vote,
    voter::VoterStage,
};
use crate::event::ControllerEvent;
use openraft::{
    errors::{InitializeError, RaftError},
    raft::VoteRequest,
};
use protocol::ids::BrokerId;
use runtime::{observe::emit, time};
use std::{collections::BTreeMap, error::Error, time::Duration};

/// The interval at which a controller that is not yet a voter polls its peers or its own log.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between warnings that the controller is not yet a voter.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// How long a new cluster waits for an unresponsive voter, which may be starting with the metadata of an existing
/// cluster.
const LATE_VOTER_WAIT: Duration = Duration::from_secs(1);

type BackgroundError = Box<dyn Error + Send + Sync>;

impl Raft {
    /// Runs the background tasks until Raft stops or this controller fails. On failure it stops Raft, and
    /// [`Self::failure`] returns the reason.
    pub async fn run_background_tasks(&self) {
        let mut failure = self.voter.failure.subscribe();
        let stop = self.voter.stop.listener();
        let work = futures_util::future::try_join4(
            self.join(),
            self.snapshot_by_size(),
            self.compare_histories(),
            self.pause_ticks_while_sole_leader(),
        );
        runtime::select! {
            _ = failure.wait_for(Option::is_some) => {}
            () = stop.requested() => return,
            Err(error) = work => {
                let reason = self.failure().unwrap_or_else(|| error.to_string());
                self.voter.failure.send_replace(Some(reason));
            }
        }
        self.stop().await;
    }

    /// Records the failure reason and stops Raft permanently.
    pub async fn fail(&self, reason: String) {
        self.voter.failure.send_replace(Some(reason));
        self.stop().await;
    }

    /// Stops Raft's timer while this controller leads a quorum of one. The timer fires five times per heartbeat
    /// interval, and such a leader has no heartbeat to send and no election to start.
    async fn pause_ticks_while_sole_leader(&self) -> Result<(), BackgroundError> {
        if self.quorum.voters.len() == 1 {
            let mut leadership = self.leadership();
            loop {
                self.raft.runtime_config().tick(!leadership.current().is_leader);
                if !leadership.changed().await {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn join(&self) -> Result<(), BackgroundError> {
        if !self.voter.is_voting() {
            if let Some(floor) = self.discover().await? {
                self.catch_up(floor).await?;
            }
            self.voter.participation.send_replace(Participation::Voting);
            self.raft.runtime_config().elect(true);
        }
        emit(|| ControllerEvent::Voting);
        self.initialize().await
    }

    /// Exchanges statuses with the peers at startup and in each new term. Histories can diverge at a term change, even
    /// while a connection stays open.
    async fn compare_histories(&self) -> Result<(), BackgroundError> {
        let mut end = self.applied().watch_end();
        let term_id = || self.applied().image().history().position().term_id;
        loop {
            let compared = term_id();
            self.peers.statuses().await;
            while term_id() == compared {
                end.changed().await.map_err(|_| "the state machine has stopped")?;
            }
        }
    }

    /// Polls the other voters until the catch-up target is known. Returns `None` for a new cluster.
    async fn discover(&self) -> Result<Option<RaftProgress>, BackgroundError> {
        let (mut others, mut warned_at) = (BTreeMap::new(), time::now());
        let (mut majority_since, mut is_stored) = (None, false);
        loop {
            others.append(&mut self.peers.statuses().await);
            let own = self.voter.status();
            // This controller was a voter and has lost its log. No voter may be removed until it has caught up.
            if !is_stored
                && !own.has_history
                && others.values().any(|other| other.voters == own.voters && other.has_history)
            {
                self.voter.store(VoterStage::CatchingUp).await?;
                is_stored = true;
            }
            match admission::admit(&own, &others) {
                AdmissionDecision::Bootstrap => {
                    let all_responded = others.len() + 1 == self.quorum.voters.len();
                    if all_responded || majority_since.get_or_insert_with(time::now).elapsed() >= LATE_VOTER_WAIT {
                        return Ok(None);
                    }
                }
                AdmissionDecision::CatchUp(floor) => return Ok(Some(floor)),
                AdmissionDecision::WaitFor(missing) if warned_at.elapsed() >= WARNING_INTERVAL => {
                    warned_at = time::now();
                    tracing::warn!(
                        "controller is not voting yet, because its metadata log is empty or its voters changed: \
                         start controllers {missing} with the same controller.quorum.voters, using an empty \
                         directory if theirs is lost"
                    );
                }
                AdmissionDecision::WaitFor(_) => {}
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn catch_up(&self, floor: RaftProgress) -> Result<(), BackgroundError> {
        runtime::reachable!("controller: a voter catches up before it votes");
        // Write the file first: once the log holds a vote, a restart no longer sees it as empty.
        self.voter.store(VoterStage::CatchingUp).await?;
        // This controller may have voted in that term already. A vote for no node rejects all candidates of the term
        // and all earlier leaders.
        while self.log.progress().term < floor.term {
            let abstention = VoteRequest::new(Vote::new(floor.term, BrokerId::NONE), self.log.progress().last);
            if !self.raft.vote(abstention).await?.vote_granted {
                time::sleep(POLL_INTERVAL).await;
            }
        }
        let mut last = floor.last;
        while self.log.progress().last < last {
            self.voter.participation.send_replace(Participation::CatchingUp(last));
            let reached = async move {
                while self.log.progress().last < last {
                    time::sleep(POLL_INTERVAL).await;
                }
            };
            // Repeat the discovery, because the voter that had the entry may have lost it since.
            let rediscovered = async {
                time::sleep(WARNING_INTERVAL).await;
                tracing::warn!("controller is not voting yet: still catching up with the quorum");
                self.discover().await
            };
            runtime::select! {
                () = reached => {}
                floor = rediscovered => last = last.min(floor?.and_then(|floor| floor.last)),
            }
        }
        self.voter.store(VoterStage::Voting).await?;
        tracing::info!("controller caught up with the quorum and is now voting");
        Ok(())
    }

    /// Writes the configured voters as the first entry of an empty log. Every controller may do so, because the entry
    /// is identical. The start is staggered by node id, so that the controllers do not all start an election at once.
    async fn initialize(&self) -> Result<(), BackgroundError> {
        let rank = self.quorum.voters.range(..self.quorum.node_id).count();
        time::sleep(self.options.election_timeout_max * 2 * u32::try_from(rank).unwrap_or(u32::MAX)).await;
        if self.raft.is_initialized().await? {
            return Ok(());
        }
        match self.raft.initialize(self.quorum.voter_set().0).await {
            // `NotAllowed` means that another controller initialized the quorum first.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Triggers snapshots by size. openraft only counts entries, but the log is held in memory, so a few large entries
    /// also need a snapshot.
    async fn snapshot_by_size(&self) -> Result<(), BackgroundError> {
        loop {
            self.machine.wait_for_bytes_since_snapshot(self.options.snapshot_bytes).await;
            let applied = self.machine.last_applied();
            // openraft ignores a trigger while an earlier snapshot is being written.
            while self.raft.metrics().borrow().snapshot < applied {
                self.raft.trigger().snapshot().await?;
                time::sleep(POLL_INTERVAL).await;
            }
            self.raft.trigger().purge_log(applied.map_or(0, |applied| applied.index)).await?;
            time::sleep(POLL_INTERVAL).await;
        }
    }
}
