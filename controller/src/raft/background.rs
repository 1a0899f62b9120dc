//! Raft background tasks: joining the quorum, size-based snapshots, divergence checks, and shutdown on failure.

use super::{
    DIRECTORY, IDENTITY_FILE, Raft,
    admission::{self, AdmissionDecision, Participation, RaftProgress, VoterSet, VoterStatus},
    types::{RaftNodes, Vote},
    voter::VoterStage,
};
use crate::event::ControllerEvent;
use collections::SortedMap;
use openraft::{
    errors::{InitializeError, RaftError},
    raft::VoteRequest,
};
use protocol::ids::BrokerId;
use runtime::{observe::emit, time};
use std::{error::Error, time::Duration};

/// The interval at which a controller that is not yet a voter polls its peers or its own log.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between warnings that the controller is not yet a voter.
pub(super) const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// How long a standalone controller listens before it founds a quorum. It may be a voter that was formatted again, and
/// its own only bootstrap server. A running quorum calls a missing voter about twice in this time.
const CALLER_WAIT: Duration = Duration::from_secs(1);
/// The pause after another controller has refused this one. Each attempt adds a line to that controller's log.
pub(super) const REFUSAL_BACKOFF: Duration = Duration::from_secs(1);

pub(super) type BackgroundError = Box<dyn Error + Send + Sync>;

impl Raft {
    /// Runs the background tasks until Raft stops or this controller fails. On failure it stops Raft, and
    /// [`Self::failure`] returns the reason.
    pub async fn run_background_tasks(&self) {
        let mut failure = self.voter.failure.subscribe();
        let stop = self.voter.stop.listener();
        let work = futures_util::future::try_join5(
            self.join(),
            self.snapshot_by_size(),
            self.compare_histories(),
            futures_util::future::try_join(self.follow_members(), self.withhold_heartbeats()),
            self.maintain_membership(),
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

    async fn join(&self) -> Result<(), BackgroundError> {
        if !self.voter.is_voting() {
            if let Some(floor) = self.discover().await? {
                self.catch_up(floor).await?;
            }
            self.voter.participation.send_replace(Participation::Voting);
        }
        self.wait_until_voter().await;
        emit(|| ControllerEvent::Voting);
        self.found().await
    }

    /// Exchanges statuses with the peers at startup and in each new term. Histories can diverge at a term change, even
    /// while a connection stays open.
    async fn compare_histories(&self) -> Result<(), BackgroundError> {
        let mut end = self.applied().watch_end();
        let term_id = || self.applied().image().history().position().term_id;
        loop {
            let compared = term_id();
            self.peers.statuses(&self.members()).await;
            while term_id() == compared {
                end.changed().await.map_err(|_| "the state machine has stopped")?;
            }
        }
    }

    /// Polls the other voters until the catch-up target is known. Returns `None` for a new cluster.
    async fn discover(&self) -> Result<Option<RaftProgress>, BackgroundError> {
        let mut others = SortedMap::new();
        let mut warned_at = time::now();
        let mut is_stored = false;
        let mut was_refused = false;
        let started_at = time::now();
        loop {
            let (all_responded, refusal) = self.poll_others(&mut others).await;
            // A controller that has refused this one and is now restarting may still have a quorum.
            was_refused = refusal.is_some() || (was_refused && !all_responded);
            let own = self.voter.status();
            let is_same_quorum = |other: &VoterStatus| own.is_dynamic() || other.voters == own.voters;
            // A controller that has met the quorum founds none, even if it restarts while the others are away.
            if !is_stored && !own.has_history && others.values().any(|other| is_same_quorum(other) && other.has_history)
            {
                self.voter.store(VoterStage::CatchingUp).await?;
                is_stored = true;
            }
            let obstacle = match admission::admit(&own, &others) {
                AdmissionDecision::Found if was_refused && own.may_found_alone() => {
                    "a bootstrap server that has refused it does not respond, and may have a quorum already".to_owned()
                }
                AdmissionDecision::Found
                    if own.is_dynamic() && own.may_found_alone() && started_at.elapsed() < CALLER_WAIT =>
                {
                    "a running quorum may yet call it".to_owned()
                }
                AdmissionDecision::Found => return Ok(None),
                AdmissionDecision::CatchUp(floor) => {
                    self.voter.identity.record(admission::quorum_ids(&own, &others).first().copied()).await?;
                    return Ok(Some(floor));
                }
                AdmissionDecision::Ambiguous => {
                    others.clear();
                    self.voter.forget_caller();
                    "it has found several quorums with this cluster's id: stop all but one".to_owned()
                }
                AdmissionDecision::WaitFor(missing) => obstacle(&own, &others, &missing),
            };
            let pause = if refusal.is_some() { REFUSAL_BACKOFF } else { POLL_INTERVAL };
            if warned_at.elapsed() >= WARNING_INTERVAL {
                warned_at = time::now();
                tracing::warn!("controller is not voting yet, because {}", refusal.unwrap_or(obstacle));
            }
            time::sleep(pause).await;
        }
    }

    /// Updates the statuses of the other controllers. Returns whether all that are known have responded, and the
    /// reason if one has refused.
    async fn poll_others(&self, others: &mut SortedMap<BrokerId, VoterStatus>) -> (bool, Option<String>) {
        if !self.voter.is_dynamic() {
            others.append(&mut self.peers.statuses(&self.members()).await);
            if others.values().all(|other| other.members().is_none()) {
                return (others.len() + 1 == self.quorum.voters.len(), None);
            }
            self.voter.found_dynamic_quorum();
        }
        let mut survey = self.peers.survey(others).await;
        others.append(&mut survey.statuses);
        let is_news = |caller: &VoterStatus| others.get(&caller.node_id).is_none_or(|known| !known.has_history);
        if let Some(caller) = self.voter.caller().filter(is_news) {
            others.insert(caller.node_id, caller);
        }
        (survey.is_complete, survey.refusal)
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
        // An earlier part of the log may have the directory that this one replaces, which a restart would refuse.
        let is_behind = |last| self.log.progress().last < last || (self.voter.is_dynamic() && !self.is_member());
        while is_behind(last) {
            self.voter.participation.send_replace(Participation::CatchingUp(last));
            let reached = async move {
                while is_behind(last) {
                    time::sleep(POLL_INTERVAL).await;
                }
            };
            // Repeat the discovery, because the voter that had the entry may have lost it since.
            let rediscovered = async {
                time::sleep(WARNING_INTERVAL).await;
                // For a controller that the leader refuses, the reason is in the log already.
                if self.is_member() {
                    tracing::warn!("controller is not voting yet: still catching up with the quorum");
                }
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

    /// Writes the first voters as the first entry of a log that is still empty, if this controller has the lowest id
    /// among them. The others wait for it to ask for their votes.
    async fn found(&self) -> Result<(), BackgroundError> {
        let first = self.quorum.first_members();
        if first.voters().0.first() != Some(&self.quorum.node_id) || self.log.progress() != RaftProgress::default() {
            return Ok(());
        }
        tracing::info!(voters = %first.voters(), "controller founds a new quorum");
        emit(|| ControllerEvent::Founded);
        let nodes: RaftNodes = first.to_membership().nodes().map(|(id, node)| (*id, node.clone())).collect();
        match self.raft.initialize(nodes).await {
            // `NotAllowed` means that a candidate has the entry from an earlier attempt.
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

/// Says why a controller waits for the `missing` ones, and what an operator can do.
fn obstacle(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>, missing: &VoterSet) -> String {
    let setting = if own.is_dynamic() { "--initial-controllers" } else { "controller.quorum.voters" };
    match (admission::is_founded(own, others), missing.0.is_empty(), admission::newest_members(own, others)) {
        (false, true, _) => "it has found no quorum: check controller.quorum.bootstrap.servers. For a new cluster, \
             format the first controller with --standalone, or all with --initial-controllers"
            .to_owned(),
        (false, false, _) => {
            format!("a new quorum needs all of its voters: start controllers {missing} with the same {setting}")
        }
        (true, _, None) if own.is_dynamic() && others.values().any(|it| it.is_voting && !it.is_dynamic()) => {
            "the quorum is static: run `gregor quorum upgrade`".to_owned()
        }
        (true, true, _) => format!(
            "its metadata log is lost, and it has found no voter that has one: start the other controllers, or restore \
             {DIRECTORY} from a backup. To give up all metadata, delete {DIRECTORY} and {IDENTITY_FILE} on every \
             controller"
        ),
        (true, false, None) => format!(
            "its metadata log is empty: start controllers {missing} with the same {setting}, using an empty directory \
             if theirs is lost"
        ),
        (true, false, Some(members)) => {
            let keys = members.voter_keys().filter(|key| missing.0.contains(&key.id)).map(|key| key.to_string());
            format!(
                "too few voters respond: start controller {}. If their disks are lost, format them with these ids in \
                 --initial-controllers",
                keys.collect::<Vec<_>>().join(", and ")
            )
        }
    }
}
