//! The background tasks that follow the members of the quorum.
//!
//! Every controller starts elections only while it is a member. In a dynamic quorum, a controller that the leader does
//! not replicate to, or knows at another address, finds the leader through the bootstrap servers and sends it a `Join`.
//! Kafka's observers fetch instead, and its voters send UpdateRaftVoter.

use super::{
    Raft,
    admission::{self, Participation},
    background::{BackgroundError, REFUSAL_BACKOFF},
    members::Members,
    reconfiguration::JoinRequest,
};
use crate::event::ControllerEvent;
use collections::SortedMap;
use protocol::ids::BrokerId;
use runtime::mutant;
use runtime::observe::emit;
use runtime::time::{self, Instant};
use std::time::Duration;

/// The interval at which a controller of a dynamic quorum checks its membership.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time without a response after which the leader drops an observer (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);

/// What a controller remembers from one check of its membership to the next.
#[derive(Default)]
struct MembershipChecks {
    /// Whether it has been a voter since it started. Only until then does it ask for a vote, so that a removal lasts.
    has_voted: bool,
    /// While it leads: when it first saw each observer.
    observed_since: SortedMap<BrokerId, Instant>,
    /// The reason for which the quorum last refused it, which is logged once.
    refusal: Option<String>,
}

impl Raft {
    /// Keeps Raft's elections and heartbeats in step with the members.
    ///
    /// A controller that has the node id of an earlier voter finds that id among the voters while it replays the log, and
    /// must not campaign for it. A leader without followers has no use for the heartbeat timer.
    pub(super) async fn follow_members(&self) -> Result<(), BackgroundError> {
        let mut server = self.raft.server_metrics();
        let mut participation = self.voter.participation.subscribe();
        let mut applied = None;
        loop {
            let is_elected = server.borrow_and_update().state.is_leader();
            let is_voting = *participation.borrow_and_update() == Participation::Voting;
            let members = self.members();
            let key = self.quorum.key();
            let is_member = members.get(key).is_some() || self.voter.committed_members().get(key).is_some();
            let elects = is_voting && is_member;
            let ticks = !is_elected || members.nodes.len() > 1;
            // Each call wakes Raft, and a follower gets here after every heartbeat.
            if applied.replace((elects, ticks)) != Some((elects, ticks)) {
                self.raft.runtime_config().elect(elects);
                self.raft.runtime_config().tick(ticks);
            }
            runtime::select! {
                changed = server.changed() => if changed.is_err() { return Ok(()) },
                _ = participation.changed() => {}
            }
        }
    }

    /// Waits until this controller is one of the voters.
    pub(super) async fn wait_until_voter(&self) {
        let mut server = self.raft.server_metrics();
        while !self.members().has_voter(self.quorum.key()) && server.changed().await.is_ok() {}
    }

    /// Does the periodic work of a dynamic quorum. A static one has none until `kraft.version` is upgraded.
    pub(super) async fn maintain_membership(&self) -> Result<(), BackgroundError> {
        let mut end = self.applied().watch_end();
        let mut participation = self.voter.participation.subscribe();
        while !self.voter.is_dynamic() && !self.applied().image().features.has_dynamic_quorum() {
            runtime::select! {
                _ = end.changed() => {}
                _ = participation.changed() => {}
            }
        }
        let mut checks = MembershipChecks::default();
        loop {
            // An old log may list this controller as a voter although it was removed.
            checks.has_voted |=
                self.has_caught_up() && self.is_voting() && self.voter.committed_members().has_voter(self.quorum.key());
            let result = if self.leadership().current().is_leader {
                Box::pin(self.maintain_as_leader(&mut checks)).await
            } else {
                checks.observed_since.clear();
                Box::pin(self.join_leader(&checks)).await
            };
            if let Err(reason) = result {
                if checks.refusal.replace(reason.clone()).as_ref() != Some(&reason) {
                    tracing::warn!("the quorum does not accept controller {}: {reason}", self.quorum.key());
                }
                time::sleep(REFUSAL_BACKOFF).await;
            }
            time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn maintain_as_leader(&self, checks: &mut MembershipChecks) -> Result<(), String> {
        let members = self.members();
        let key = self.quorum.key();
        if !members.is_dynamic() {
            // A failed change is repeated at the next check, here and below.
            let _ = self.convert_to_dynamic().await;
            return Ok(());
        }
        if !members.has_voter(key) {
            if members == self.voter.committed_members() {
                runtime::reachable!("controller: a removed leader hands over");
                self.transfer_leadership().await;
            }
            return Ok(());
        }
        if let Some(id) = self.expired_observer(checks) {
            tracing::info!(observer = %id, "leader drops an observer that no longer responds");
            let _ = self.expire_observer(id).await;
        }
        let address = self.voter.address();
        if members.nodes[&key.id].address == address {
            return Ok(());
        }
        self.on_join(JoinRequest { key, address, wants_vote: false }).await.map_err(|error| error.to_string())
    }

    fn expired_observer(&self, checks: &mut MembershipChecks) -> Option<BrokerId> {
        let mut observers = self.describe()?.members;
        observers.retain(|_, state| !state.member.is_voter);
        checks.observed_since.retain(|id, _| observers.contains_key(id));
        observers.into_iter().find_map(|(id, state)| {
            let observed_for = checks.observed_since.entry(id).or_insert_with(time::now).elapsed();
            let timeout = if runtime::buggify!("short-observer-session") { REFUSAL_BACKOFF } else { OBSERVER_TIMEOUT };
            (state.since_contact.unwrap_or(Duration::MAX).min(observed_for) >= timeout).then_some(id)
        })
    }

    /// Sends the leader a `Join`, if there is anything to ask for. The error is the leader's reason to refuse.
    #[mutant("removed-voter-joins-again", checks.has_voted => false)]
    async fn join_leader(&self, checks: &MembershipChecks) -> Result<(), String> {
        let members = self.members();
        let key = self.quorum.key();
        let address = self.voter.address();
        let wants_vote = self.quorum.dynamic.auto_join && !checks.has_voted;
        let is_satisfied = |members: &Members| {
            members.get(key).is_some_and(|own| own.address == address && (own.is_voter || !wants_vote))
        };
        let is_discovering = *self.voter.participation.borrow() == Participation::Discovering;
        if is_discovering || (is_satisfied(&members) && self.has_leader_contact(2 * self.options.election_timeout_max))
        {
            return Ok(());
        }
        let mut survey = self.peers.survey(&SortedMap::new()).await;
        if survey.refusal.is_none() && !survey.statuses.values().any(admission::VoterStatus::is_leader) {
            // The responses may name members that this controller has never heard of.
            survey = self.peers.survey(&survey.statuses).await;
        }
        let leaders = survey.statuses.values().filter(|status| status.is_leader());
        let Some(leader) = leaders.max_by_key(|status| status.progress.term) else {
            return survey.refusal.map_or(Ok(()), Err);
        };
        let Some(members) = leader.members().filter(|members| !is_satisfied(members)) else { return Ok(()) };
        if wants_vote {
            emit(|| ControllerEvent::JoinRequested { directory_id: key.directory_id });
        }
        self.peers.join(leader.node_id, members, &JoinRequest { key, address, wants_vote }).await
    }
}
