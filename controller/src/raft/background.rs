//! Raft background tasks: joining the quorum, size-based snapshots, divergence checks, and shutdown on failure.

use super::{
    Raft,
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

/// How long a new cluster waits for an unresponsive voter, which may be starting with the metadata of an existing
/// cluster.
const LATE_VOTER_WAIT: Duration = Duration::from_secs(1);

/// The same for a standalone controller, for which no other initial voter vouches.
const LATE_BOOTSTRAP_SERVER_WAIT: Duration = Duration::from_secs(10);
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
        self.initialize().await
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
        let (mut others, mut warned_at) = (SortedMap::new(), time::now());
        let (mut majority_since, mut is_stored, mut is_refused) = (None, false, false);
        loop {
            let (all_responded, refusal) = self.poll_others(&mut others).await;
            // A controller that has refused this one and is now restarting may still have a quorum.
            is_refused = refusal.is_some() || (is_refused && !all_responded);
            let own = self.voter.status();
            let is_same_quorum = |other: &VoterStatus| own.is_dynamic() || other.voters == own.voters;
            // This controller may have been a voter and lost its log. No voter may be removed until it has caught up.
            if !is_stored && !own.has_history && others.values().any(|other| is_same_quorum(other) && other.has_history)
            {
                self.voter.store(VoterStage::CatchingUp).await?;
                is_stored = true;
            }
            let obstacle = match admission::admit(&own, &others) {
                AdmissionDecision::Bootstrap => {
                    let wait = self.wait_before_bootstrap(all_responded, is_refused);
                    if majority_since.get_or_insert_with(time::now).elapsed() >= wait {
                        return Ok(None);
                    }
                    "a bootstrap server does not respond, and may have a quorum already".to_owned()
                }
                AdmissionDecision::CatchUp(floor) => return Ok(Some(floor)),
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

    /// A standalone controller may be a voter that has lost its disk and was formatted again. The other voters need not
    /// be among its bootstrap servers, so it always gives them the time to call.
    fn wait_before_bootstrap(&self, all_responded: bool, is_refused: bool) -> Duration {
        let is_standalone = self.quorum.dynamic.initial_voters.len() == 1;
        match (is_standalone, all_responded) {
            (false, true) => Duration::ZERO,
            (false, false) | (true, true) => LATE_VOTER_WAIT,
            (true, false) if is_refused => Duration::MAX,
            (true, false) => LATE_BOOTSTRAP_SERVER_WAIT,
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

    /// Writes the first voters as the first entry of an empty log. Each of them may do so, because the entry is
    /// identical. The start is staggered by node id, so that the controllers do not all start an election at once.
    async fn initialize(&self) -> Result<(), BackgroundError> {
        let first = self.quorum.first_members();
        if !first.has_voter(self.quorum.key()) {
            return Ok(());
        }
        let rank = first.nodes.range(..self.quorum.node_id).count();
        time::sleep(self.options.election_timeout_max * 2 * u32::try_from(rank).unwrap_or(u32::MAX)).await;
        if self.raft.is_initialized().await? {
            return Ok(());
        }
        let nodes: RaftNodes = first.to_membership().nodes().map(|(id, node)| (*id, node.clone())).collect();
        match self.raft.initialize(nodes).await {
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

/// Says why a controller waits for the `missing` ones, and what an operator can do.
fn obstacle(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>, missing: &VoterSet) -> String {
    if !own.is_dynamic() {
        return format!(
            "its metadata log is empty or its voters changed: start controllers {missing} with the same \
             controller.quorum.voters, using an empty directory if theirs is lost"
        );
    }
    match admission::newest_members(own, others) {
        Some(members) => {
            let keys = members.voter_keys().filter(|key| missing.0.contains(&key.id)).map(|key| key.to_string());
            format!(
                "too few voters respond: start controller {}. If their disks are lost, format them with these ids in \
                 --initial-controllers",
                keys.collect::<Vec<_>>().join(", and ")
            )
        }
        None if others.values().any(|other| other.has_history && !other.is_dynamic()) => {
            "the quorum is static: run `gregor quorum upgrade`".to_owned()
        }
        None if missing.0.is_empty() => "it has found no quorum: check controller.quorum.bootstrap.servers. For a new \
             cluster, format the first controller with --standalone, or all with --initial-controllers"
            .to_owned(),
        None => {
            format!("the cluster is new: start controllers {missing}, formatted with the same --initial-controllers")
        }
    }
}
