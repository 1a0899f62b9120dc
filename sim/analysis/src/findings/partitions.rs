//! Pure. The waits for a partition: for a failover, a follower, enough in-sync replicas, or an active controller.
//!
//! A coordinator is the leader of a partition, so its clients have the same waits.

use super::{
    Explainer, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, SAME_TIME, Wait},
    faults::{Route, end_of, ends_process, hits_disk, is_total, stops_process},
};
use broker::event::IsrProposalReason;
use metadata::event::{ChangeCause, FencingReason, LeaderChoice, PartitionChange};
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, TopicPartition},
    wording::{counted, plural, seconds},
};
use scenario::fault::FaultKind;
use sim::{
    recording::causes::{
        FaultSpan, Leadership, ThrottledMove,
        decisions::{ControllerGap, Dated},
    },
    time::SimTime,
};
use std::{ops::Range, time::Duration};

const BROKER_SESSION: &str = "broker.session.timeout.ms";
const VOTERS: &str = "controller.quorum.voters";
const LAG_TIME: &str = "replica.lag.time.max.ms";
/// How long after its fault a broker may report a restart or a failed directory.
const REPORT_TIME: Duration = Duration::from_secs(5);

/// A partition that clients need, and what for.
pub(super) struct Dependency<'a> {
    pub tp: TopicPartition,
    /// The partition's name.
    pub name: String,
    /// The hosts of the clients.
    pub clients: &'a [i32],
    /// The requests that they send to its leader.
    pub apis: &'a [ApiKey],
    /// Whether they wait for records to be committed.
    pub needs_isr: bool,
    /// The key that sets the number of its replicas.
    pub replicas_key: &'static str,
}

impl Dependency<'_> {
    pub fn route_to(&self, broker: BrokerId) -> Route<'_> {
        Route { host: broker.0, peers: self.clients, apis: self.apis }
    }
}

/// Why a replica has lost the lead or has left the ISR.
pub(super) struct ReplicaDeparture<'a> {
    /// Since when it had not done its work.
    pub since: SimTime,
    pub fault: Option<&'a FaultSpan>,
    pub chain: Chain,
}

/// Returns the state of a partition at a time.
pub(super) fn state_at(states: &[Leadership], at: SimTime) -> Option<&Leadership> {
    states.iter().rfind(|state| state.at <= at)
}

/// Returns whether a replica is in the ISR of a partition that has a leader.
fn serves(state: &Leadership, replica: BrokerId) -> bool {
    state.leader.is_some() && state.isr.contains(&replica)
}

/// Returns the ranges of consecutive states that have a property.
fn runs(states: &[Leadership], has_it: fn(&Leadership) -> bool) -> Vec<Range<usize>> {
    let mut runs = Vec::new();
    let mut start = 0;
    for chunk in states.chunk_by(|one, next| has_it(one) == has_it(next)) {
        if has_it(&chunk[0]) {
            runs.push(start..start + chunk.len());
        }
        start += chunk.len();
    }
    runs
}

impl Explainer<'_> {
    pub(super) fn states_of(&self, tp: TopicPartition) -> &[Leadership] {
        self.causes.partitions.get(&tp).map_or(&[], |partition| &partition.leaderships)
    }

    /// Returns the waits of the clients of a partition, the most specific ones first.
    pub(super) fn partition_waits(&self, needed: &Dependency<'_>) -> Vec<Wait> {
        let states = self.states_of(needed.tp);
        let mut waits = Vec::new();
        for run in runs(states, |state| state.leader.is_none()) {
            waits.push(self.leaderless(needed, run));
        }
        if needed.needs_isr {
            for run in runs(states, |state| state.leader.is_some() && state.isr.len() < state.min_isr) {
                waits.push(self.below_min_isr(needed, run));
            }
        }

        let mut for_old_leader = Vec::new();
        for pair in states.windows(2) {
            let Some(leader) = pair[0].leader else { continue };
            if pair[1].leader != Some(leader) {
                let failover = self.failover(needed, leader, &pair[1]);
                for_old_leader.extend(self.waits_for_old_leader(needed, leader, &failover, pair[1].at));
                waits.push(Wait::new(failover.since, pair[1].at, failover.chain));
            } else if needed.needs_isr {
                let left = pair[0].isr.iter().filter(|follower| !pair[1].isr.contains(follower));
                waits.extend(left.filter_map(|follower| self.follower_wait(needed, leader, *follower, &pair[1])));
            }
        }
        waits.extend(self.causes.faults.values().filter_map(|fault| self.outlasted_fault(needed, fault)));
        waits.extend(for_old_leader);
        waits
    }

    /// Returns the decision that has led to a state. There is none if the controller resigned before it saw the commit.
    fn decision_of(&self, tp: TopicPartition, state: &Leadership) -> Option<&Dated<PartitionChange>> {
        let changes = self.causes.decisions.partitions.get(&tp)?;
        changes.iter().rfind(|change| change.what.partition_epoch == state.partition_epoch)
    }

    /// Returns the time, or the start of the time without an active controller that ends just before it.
    fn before_gap(&self, at: SimTime) -> SimTime {
        let gaps = self.causes.decisions.gaps.iter().rev();
        gaps.fold(at, |at, gap| if gap.to + REACTION_TIME >= at { at.min(gap.from) } else { at })
    }

    /// Explains why a broker is no longer the leader, or no longer in the ISR, in the state `after`.
    fn departure(&self, tp: TopicPartition, broker: BrokerId, after: &Leadership) -> ReplicaDeparture<'_> {
        let at = after.at;
        let mut found = ReplicaDeparture { since: at, fault: None, chain: Chain::default() };
        let Some(decision) = self.decision_of(tp, after) else { return found };
        let cause = decision.what.cause;
        let lately = self.before_gap(at).saturating_sub(REPORT_TIME)..at;
        match cause {
            ChangeCause::FollowerBehind => return self.lagging(tp, broker, at).unwrap_or(found),
            ChangeCause::Fenced(id, FencingReason::SessionExpired { timeout }) if id == broker => {
                // A new active controller starts all sessions again.
                found.since = at.saturating_sub(timeout);
                let route = Route { host: broker.0, peers: &[decision.host], apis: &[api::BROKER_HEARTBEAT] };
                found.fault = self.fault_on(route, self.before_gap(found.since)..at);
                found.chain.setting(BROKER_SESSION);
            }
            ChangeCause::Fenced(id, FencingReason::DirectoriesFailed)
            | ChangeCause::DirectoryFailed(id)
            | ChangeCause::LogLost(id)
            | ChangeCause::LogDamaged(id)
                if id == broker =>
            {
                found.fault = self.fault_of(broker.0, hits_disk, lately);
            }
            ChangeCause::Fenced(id, _) | ChangeCause::Restarted(id, _) | ChangeCause::ShuttingDown(id)
                if id == broker =>
            {
                // Its process has ended after it last joined the ISR. A process also exits when its disk fails.
                let mut earlier = self.states_of(tp).windows(2).filter(|pair| pair[1].at < at);
                let joined = earlier.rfind(|pair| !serves(&pair[0], broker) && serves(&pair[1], broker));
                let in_sync = joined.map_or(SimTime::START, |pair| pair[1].at)..at;
                let of_process = self.fault_of(broker.0, ends_process, in_sync.clone());
                let fails_disk = |fault: &FaultSpan| fault.kind.effects().disk.fails_operations();
                found.fault = of_process.or_else(|| self.fault_of(broker.0, fails_disk, in_sync));
            }
            _ => {}
        }

        if let Some(fault) = found.fault {
            self.add_fault(&mut found.chain, fault);
            // A broker that shuts down cleanly serves until it has handed over.
            if fault.kind != FaultKind::RollingRestart && !matches!(cause, ChangeCause::ShuttingDown(_)) {
                found.since = fault.from;
            }
        }
        self.add_process_changes(&mut found, broker, at);
        self.add_gaps(&mut found.chain, found.since..at);
        if found.chain.has_setting(BROKER_SESSION) || found.chain.has_setting(VOTERS) {
            let mut gaps = self.causes.decisions.gaps.iter();
            if let Some(gap) = gaps.rfind(|gap| (found.since + NOTABLE_OUTAGE..at).contains(&gap.to))
                && gap.to + NOTABLE_OUTAGE < at
            {
                found.chain.event(gap.to, "a controller becomes active, and restarts the session of every broker");
            }
        }
        match cause {
            ChangeCause::Fenced(id, reason) => {
                found.chain.event(at, format!("the controller fences broker {id}: {reason}"))
            }
            ChangeCause::ShuttingDown(_) if found.fault.is_some_and(|fault| fault.nodes.len() == 1) => {}
            ChangeCause::Restarted(..) => found.chain.event(at, format!("the controller learns that {cause}")),
            _ => found.chain.event(at, cause.to_string()),
        }
        found
    }

    /// Adds the exit of a broker that departs at `at`, and the wait of its next process for the registration.
    fn add_process_changes(&self, departure: &mut ReplicaDeparture<'_>, broker: BrokerId, at: SimTime) {
        let decisions = &self.causes.decisions;
        let away = departure.since..at;
        let first_of = |times: Option<&Vec<SimTime>>| times?.iter().copied().find(|time| away.contains(time));
        if let Some(exited_at) = first_of(decisions.exits.get(&broker.0)) {
            departure.chain.event(exited_at, format!("broker {broker} exits with an error"));
        }

        let Some(rejected_at) = first_of(decisions.duplicate_registrations.get(&broker.0)) else { return };
        if let Some(fault) = departure.fault.filter(|fault| end_of(fault) <= rejected_at) {
            self.add_recovery(&mut departure.chain, fault);
        }
        let clause = format!("broker {broker} cannot register until its previous session expires ({BROKER_SESSION})");
        departure.chain.event(rejected_at, clause);
        departure.chain.setting(BROKER_SESSION);
    }

    /// Explains why a leader has removed a follower from the ISR, which the controller committed at `at`.
    fn lagging(&self, tp: TopicPartition, follower: BrokerId, at: SimTime) -> Option<ReplicaDeparture<'_>> {
        let proposal = self.causes.decisions.shrinks.get(&tp)?.iter().rfind(|proposal| proposal.at <= at)?;
        let IsrProposalReason::Lagging { followers, lag_max, .. } = &proposal.what else { return None };
        let behind_for = followers.iter().find(|one| one.broker_id == follower)?.behind_for.unwrap_or(*lag_max);
        let since = proposal.at.saturating_sub(behind_for);
        let route = Route { host: follower.0, peers: &[proposal.host], apis: &[api::FETCH] };
        let of_leader = || self.fault_of(proposal.host, stops_process, since..proposal.at);
        let fault = self.fault_on(route, since..proposal.at).or_else(of_leader);

        let mut chain = Chain::default();
        chain.setting(LAG_TIME);
        if let Some(fault) = fault {
            self.add_fault(&mut chain, fault);
        }
        let clause = format!(
            "broker {} proposes to shrink the ISR: broker {follower} has not caught up for {}, and {LAG_TIME} is {}",
            proposal.host,
            seconds(behind_for),
            seconds(*lag_max)
        );
        chain.event(proposal.at, clause);
        self.add_gaps(&mut chain, proposal.at..at);
        Some(ReplicaDeparture { since: fault.map_or(since, |fault| fault.from.max(since)), fault, chain })
    }

    /// Adds the times without an active controller that delayed a decision in a period.
    fn add_gaps(&self, chain: &mut Chain, period: Range<SimTime>) {
        for gap in &self.causes.decisions.gaps {
            let overlap = gap.to.min(period.end).saturating_since(gap.from.max(period.start));
            if overlap < NOTABLE_OUTAGE {
                continue;
            }
            // No timeout of a broker shortens the wait for a majority.
            if self.add_gap(chain, gap) && overlap > period.end.saturating_since(period.start) / 2 {
                chain.settings = vec![VOTERS];
            }
        }
    }

    /// Explains a time without an active controller. Returns whether the quorum had no majority in it.
    fn add_gap(&self, chain: &mut Chain, gap: &ControllerGap) -> bool {
        let voters = self.scenario.cluster.initial_voters();
        let fault_on_voter = |host: i32| {
            let route = Route { host, peers: &voters, apis: &[] };
            self.fault_on(route, gap.from.saturating_sub(REACTION_TIME)..gap.to).filter(|fault| is_total(fault))
        };
        let mut reports = self.causes.decisions.minorities.iter();
        let report = reports.rfind(|report| (gap.from..gap.to).contains(&report.at));
        let failed = match report {
            Some(report) => report.what.clone(),
            None => voters.iter().copied().filter(|id| self.is_stopped(*id, gap.from + REACTION_TIME)).collect(),
        };
        let faults = Vec::from_iter(failed.iter().filter_map(|id| fault_on_voter(*id)));

        // An isolated controller reaches no majority either, but then the others elect one of them before it returns.
        let has_waited = gap.to == SimTime::NEVER || faults.iter().any(|fault| end_of(fault) <= gap.to);
        let has_no_majority = has_waited && (report.is_some() || 2 * failed.len() >= voters.len());
        if !has_no_majority {
            if let Some(fault) = fault_on_voter(gap.previous) {
                self.add_fault(chain, fault);
            }
            let previous = self.names.name(gap.previous);
            chain.remark(
                gap.from,
                format!("{previous} was the active controller, and the quorum has none {}", self.until(gap.to)),
            );
            return false;
        }

        let mut at = gap.from;
        for fault in faults {
            at = at.max(fault.from);
            self.add_fault(chain, fault);
            if end_of(fault) <= gap.to {
                self.add_recovery(chain, fault);
            }
        }
        let clause = format!(
            "without {}, the controller quorum has no majority, so no leader and no ISR can change {}",
            self.names.list(&failed),
            self.until(gap.to)
        );
        chain.remark(at, clause);
        true
    }

    fn is_stopped(&self, host: i32, at: SimTime) -> bool {
        self.fault_of(host, stops_process, at..at).is_some_and(|fault| fault.kind != FaultKind::RollingRestart)
    }

    /// Explains why the leader `old` is no longer the leader in the state `after`, and names its successor.
    fn failover(&self, needed: &Dependency<'_>, old: BrokerId, after: &Leadership) -> ReplicaDeparture<'_> {
        let mut failover = self.departure(needed.tp, old, after);
        if let Some(new) = after.leader {
            failover
                .chain
                .event(after.at, format!("broker {new} replaces broker {old} as the leader of {}", needed.name));
        }
        failover
    }

    fn follower_wait(
        &self,
        needed: &Dependency<'_>,
        leader: BrokerId,
        follower: BrokerId,
        after: &Leadership,
    ) -> Option<Wait> {
        let ReplicaDeparture { since, mut chain, .. } = self.departure(needed.tp, follower, after);
        let states = self.states_of(needed.tp);
        let elected = states.windows(2).rfind(|pair| pair[1].at <= after.at && pair[0].leader != pair[1].leader);
        let since = elected.map_or(since, |pair| since.max(pair[1].at));
        chain.remark(since, waits_for(needed, leader, follower));
        chain.event(after.at, format!("broker {follower} leaves the ISR"));
        (since < after.at).then(|| Wait::new(since, after.at, chain))
    }

    /// Explains the absence of each replica that is not in the ISR of the state at `index`. The wait and its settings
    /// are those for the controller to remove the last of them.
    fn missing_replicas(&self, needed: &Dependency<'_>, index: usize) -> Wait {
        let tp = needed.tp;
        let states = &self.states_of(tp)[..=index];
        let state = &states[index];
        let mut chain = Chain::default();
        let mut since = state.at;
        let mut failures = Vec::new();
        for replica in state.replicas.iter().copied().filter(|id| !serves(state, *id)) {
            let assigned = states.iter().rposition(|state| !state.replicas.contains(&replica));
            let own_states = &states[assigned.map_or(0, |index| index + 1)..];
            let Some(pair) = own_states.windows(2).rfind(|pair| serves(&pair[0], replica)) else {
                if assigned.is_some() {
                    let clause = format!("a reassignment adds broker {replica} as a replica, which does not catch up");
                    chain.event(own_states[0].at, clause);
                    if let Some(throttle) = self.throttled_moves(tp).iter().rfind(|it| it.replica == replica) {
                        chain.remark(own_states[0].at, format!("its replication is throttled ({})", throttle.setting));
                    }
                }
                continue;
            };
            let departure = self.departure(tp, replica, &pair[1]);
            chain.include_steps(&departure.chain);
            if pair[1].at + SAME_TIME >= state.at {
                since = since.min(departure.since);
                chain.include(&departure.chain);
                failures.extend(departure.fault.map(|fault| (replica.0, fault.from)));
            }
        }
        self.add_placement(&mut chain, needed, state, &failures);
        Wait::new(since, state.at, chain)
    }

    pub(super) fn throttled_moves(&self, tp: TopicPartition) -> &[ThrottledMove] {
        self.causes.partitions.get(&tp).map_or(&[], |partition| &partition.throttled_moves)
    }

    /// Remarks on replicas that have failed together, if the controller knew no racks and had other brokers to choose.
    fn add_placement(
        &self,
        chain: &mut Chain,
        needed: &Dependency<'_>,
        state: &Leadership,
        failures: &[(i32, SimTime)],
    ) {
        let Some(failed_at) = failures.iter().map(|(_, at)| *at).max() else { return };
        let together = failures.iter().filter(|(_, at)| *at + SAME_TIME >= failed_at);
        let mut brokers = Vec::from_iter(together.map(|(id, _)| *id));
        brokers.sort_unstable();

        let cluster = &self.scenario.cluster;
        let is_spare = |id| !state.replicas.contains(&BrokerId(id)) && !self.is_stopped(id, failed_at + SAME_TIME);
        if brokers.len() > 1 && cluster.rack_names().is_empty() && (1..=cluster.brokers).any(is_spare) {
            let clause = format!(
                "partition {} has {} of its {} replicas on {}, and no broker.rack is set",
                needed.name,
                brokers.len(),
                state.replicas.len(),
                self.names.list(&brokers)
            );
            chain.remark(failed_at, clause);
        }
    }

    /// Adds the end of the fault that has kept a broker away in a period. Returns whether there was one.
    fn add_return(&self, chain: &mut Chain, broker: BrokerId, peers: &[BrokerId], period: Range<SimTime>) -> bool {
        let peers = Vec::from_iter(peers.iter().map(|id| id.0));
        let end = period.end;
        let fault = self.fault_on(Route { host: broker.0, peers: &peers, apis: &[api::FETCH] }, period);
        let Some(fault) = fault.filter(|fault| end_of(fault) <= end) else { return false };
        self.add_fault(chain, fault);
        self.add_recovery(chain, fault);
        true
    }

    fn leaderless(&self, needed: &Dependency<'_>, run: Range<usize>) -> Wait {
        let states = self.states_of(needed.tp);
        let first = &states[run.start];
        let next = states.get(run.end);
        let to = next.map_or(SimTime::NEVER, |state| state.at);

        let mut chain = Chain::default();
        let removal = self.missing_replicas(needed, run.start);
        chain.include_steps(&removal.chain);
        let (reason, key) = if first.replicas.len() == 1 {
            ("it has no other replica", Some(needed.replicas_key))
        } else if first.replicas.iter().all(|id| self.is_stopped(id.0, first.at)) {
            ("all its replicas are down", Some(needed.replicas_key))
        } else {
            let key = self.could_elect_uncleanly(needed, first, to).then_some("unclean.leader.election.enable");
            ("no available replica is known to have all committed records", key)
        };
        chain.settings.extend(key);
        chain.event(first.at, format!("partition {} has no leader: {reason}", needed.name));
        self.add_gaps(&mut chain, first.at..to);

        if let Some((state, leader)) = next.and_then(|state| Some((state, state.leader?))) {
            let has_returned = self.add_return(&mut chain, leader, &first.replicas, first.at..to);
            self.add_election(&mut chain, needed.tp, state, leader);
            // The new leader was ready, so the clients have only waited for the controller to remove the old one.
            if !has_returned && to < first.at + NOTABLE_OUTAGE {
                chain.settings = removal.chain.settings;
            }
        }
        Wait { is_certain: true, ..Wait::new(removal.from, to, chain) }
    }

    /// Returns whether enabling unclean elections would have served the clients well before `end`.
    fn could_elect_uncleanly(&self, needed: &Dependency<'_>, state: &Leadership, end: SimTime) -> bool {
        let running = state.replicas.iter().filter(|id| !self.is_stopped(id.0, end.saturating_sub(NOTABLE_OUTAGE)));
        let required = if needed.needs_isr { state.min_isr } else { 1 };
        running.count() >= required && !self.ledger.replication().enables_unclean_election(needed.tp)
    }

    fn add_election(&self, chain: &mut Chain, tp: TopicPartition, state: &Leadership, leader: BrokerId) {
        let manner = match self.decision_of(tp, state).and_then(|decision| decision.what.choice.as_ref()) {
            Some(LeaderChoice::FirstAvailable) => " in an unclean election",
            Some(LeaderChoice::LastKnownLeader) => ", as the last known leader",
            Some(LeaderChoice::MostComplete(_)) => ", after the controller has compared the logs",
            _ => "",
        };
        chain.event(state.at, format!("broker {leader} becomes the leader{manner}"));
    }

    fn below_min_isr(&self, needed: &Dependency<'_>, run: Range<usize>) -> Wait {
        let states = self.states_of(needed.tp);
        // Brokers that fail together are fenced one after the other.
        let together = states[run.clone()].iter().filter(|state| state.at <= states[run.start].at + SAME_TIME);
        let settled = run.start + together.count() - 1;
        let first = &states[settled];
        let last = &states[run.end - 1];
        let next = states.get(run.end);
        let to = next.map_or(SimTime::NEVER, |state| state.at);

        let mut chain = Chain::default();
        chain.setting("min.insync.replicas");
        chain.setting(needed.replicas_key);
        let follows_leaderless = run.start > 0 && states[run.start - 1].leader.is_none();
        let removal = if follows_leaderless {
            Wait::new(first.at, first.at, Chain::default())
        } else {
            self.missing_replicas(needed, settled)
        };
        chain.include_steps(&removal.chain);
        for pair in states[run.start.saturating_sub(1)..run.end].windows(2) {
            let Some((old, new)) = pair[0].leader.zip(pair[1].leader).filter(|(old, new)| old != new) else { continue };
            let departure = self.departure(needed.tp, old, &pair[1]);
            chain.include_steps(&departure.chain);
            // No follower can catch up with a leader that has failed.
            if to <= pair[1].at + SAME_TIME {
                chain.include(&departure.chain);
            }
            self.add_election(&mut chain, needed.tp, &pair[1], new);
        }
        let clause = format!(
            "partition {} has {}, but min.insync.replicas requires {}",
            needed.name,
            counted(first.isr.len(), "in-sync replica"),
            first.min_isr
        );
        chain.event(first.at, clause);
        self.add_gaps(&mut chain, first.at..to);

        let joined = Vec::from_iter(next.iter().flat_map(|state| &state.isr).filter(|id| !last.isr.contains(id)));
        let mut has_returned = false;
        for follower in &joined {
            has_returned |= self.add_return(&mut chain, **follower, &last.isr, first.at..to);
        }
        // The followers were ready, so the clients have only waited for the controller to remove them.
        if !has_returned && to < first.at + NOTABLE_OUTAGE && removal.from + NOTABLE_OUTAGE < first.at {
            chain.settings = removal.chain.settings;
        }
        if !joined.is_empty() {
            let names = self.names.list(&Vec::from_iter(joined.iter().map(|id| id.0)));
            chain.event(to, format!("{names} {} the ISR", plural(joined.len(), "joins", "join")));
        }
        // A consumer still gets the records that were committed before.
        Wait { is_certain: !needed.apis.contains(&api::FETCH) || next.is_none(), ..Wait::new(removal.from, to, chain) }
    }

    /// Returns the wait for the end of a fault whose target was then still the leader, or still in the ISR.
    fn outlasted_fault(&self, needed: &Dependency<'_>, fault: &FaultSpan) -> Option<Wait> {
        // It stops only one of its nodes at a time.
        if fault.kind == FaultKind::RollingRestart {
            return None;
        }
        let states = self.states_of(needed.tp);
        let to = end_of(fault);
        let state = state_at(states, to)?;
        let leader = state.leader?;
        let election = states.windows(2).rfind(|pair| pair[1].at <= to && pair[0].leader != pair[1].leader);
        let election = election.filter(|pair| pair[1].at > fault.from);
        let from = election.map_or(fault.from, |pair| pair[1].at);

        let mut chain = Chain::default();
        self.add_fault(&mut chain, fault);
        if let Some((old, after)) = election.and_then(|pair| Some((pair[0].leader?, &pair[1]))) {
            chain.include_steps(&self.failover(needed, old, after).chain);
        }
        if stops_process(fault) {
            chain.setting(BROKER_SESSION);
        }
        if needed.route_to(leader).is_hit_by(fault) {
            if election.is_none() {
                chain.remark(from, format!("broker {leader} stays the leader of {}", needed.name));
            }
        } else if self.is_stopped(leader.0, from + SAME_TIME) {
            // A leader that does not run waits for no follower.
            return None;
        } else {
            let is_hit =
                |id: &&BrokerId| Route { host: id.0, peers: &[leader.0], apis: &[api::FETCH] }.is_hit_by(fault);
            let follower = state.isr.iter().filter(|id| needed.needs_isr && **id != leader).find(is_hit)?;
            chain.remark(from, waits_for(needed, leader, *follower));
            chain.setting(LAG_TIME);
        }
        if is_total(fault) {
            self.add_gaps(&mut chain, from..to);
        }
        Some(Wait { is_certain: to == SimTime::NEVER && is_total(fault), ..self.until_recovery(from, fault, chain) })
    }
}

fn waits_for(needed: &Dependency<'_>, leader: BrokerId, follower: BrokerId) -> String {
    format!(
        "broker {leader}, the leader of {}, commits nothing without broker {follower}, which is in the ISR",
        needed.name
    )
}
