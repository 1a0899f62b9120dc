//! Pure. Follows the decisions about a group: why it rebalanced, why it lost a member, and what that made a partition
//! wait for.

use super::{
    Explainer, Finding, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, SAME_TIME, Wait, longest},
    faults::{Route, end_of, ends_process, stops_process},
    outages::METADATA_AGE,
};
use client::{
    GroupProtocol, PartitionName,
    decision::{ClientDecision, LeaveReason, RejoinReason},
};
use collections::SortedSet;
use groups::decision::{Decision, GroupMember, RebalanceReason, RemovalReason, Wait as RebalanceWait, WaitEnd};
use history::outcomes::{Measurements, OutcomeName, OwnerState};
use metadata::config::broker_keys;
use protocol::{
    api::{self, ApiKey},
    wording::{counted, seconds},
};
use scenario::{Workload, fault::FaultKind};
use sim::{
    recording::causes::{
        FaultSpan,
        decisions::{Dated, OwnerSpan},
    },
    time::SimTime,
};
use std::{ops::Range, time::Duration};

pub(super) const GROUP_APIS: &[ApiKey] = &[
    api::JOIN_GROUP,
    api::SYNC_GROUP,
    api::HEARTBEAT,
    api::CONSUMER_GROUP_HEARTBEAT,
    api::SHARE_GROUP_HEARTBEAT,
    api::OFFSET_COMMIT,
    api::OFFSET_FETCH,
];
const CONSUMER_HEARTBEAT: &str = "group.consumer.heartbeat.interval.ms";
/// How long after its start or its decision to rejoin a member may reach its coordinator.
const JOIN_TIME: Duration = Duration::from_secs(5);
/// The most rebalances that an explanation describes.
const REBALANCES_MAX: usize = 3;

/// One rebalance, from its first start.
struct Rebalance<'a> {
    coordinator: i32,
    from: SimTime,
    reason: &'a RebalanceReason,
    /// Its end, or the start of the next one under another coordinator, or [`SimTime::NEVER`].
    to: SimTime,
    /// Its longest wait, if it has ended.
    wait: Option<&'a RebalanceWait>,
}

/// The removal of a member from its group.
pub(super) struct MemberRemoval<'a> {
    pub group: &'a str,
    pub coordinator: i32,
    pub at: SimTime,
    pub member: &'a GroupMember,
    pub reason: &'a RemovalReason,
}

impl Explainer<'_> {
    fn decisions_about(&self, group: &str) -> &[Dated<Decision>] {
        self.causes.decisions.groups.get(group).map_or(&[], Vec::as_slice)
    }

    fn rebalances_of(&self, group: &str) -> Vec<Rebalance<'_>> {
        let mut all: Vec<Rebalance<'_>> = Vec::new();
        for Dated { at, host, what } in self.decisions_about(group) {
            let open = all.last_mut().filter(|last| last.to == SimTime::NEVER);
            match (what, open) {
                (Decision::RebalanceStarted { .. }, Some(open)) if open.coordinator == *host => {}
                (Decision::RebalanceStarted { reason, .. }, open) => {
                    if let Some(open) = open {
                        open.to = *at;
                    }
                    all.push(Rebalance { coordinator: *host, from: *at, reason, to: SimTime::NEVER, wait: None });
                }
                (Decision::RebalanceEnded { wait, .. }, Some(open)) => {
                    open.to = *at;
                    open.wait = Some(wait);
                }
                _ => {}
            }
        }
        all
    }

    pub(super) fn removals_from<'a>(&'a self, group: &'a str) -> impl Iterator<Item = MemberRemoval<'a>> {
        self.decisions_about(group).iter().filter_map(move |Dated { at, host, what }| match what {
            Decision::MemberRemoved { member, reason } => {
                Some(MemberRemoval { group, coordinator: *host, at: *at, member, reason })
            }
            _ => None,
        })
    }

    pub(super) fn owners<'a>(&'a self, group: &str, partition: &PartitionName) -> Vec<&'a OwnerSpan> {
        let spans = self.causes.decisions.owners.get(partition).into_iter().flatten();
        spans.filter(|span| span.group == group).collect()
    }

    /// Returns the hosts of the members that owned a partition in a period.
    pub(super) fn owners_in(&self, group: &str, partition: &PartitionName, period: &Range<SimTime>) -> Vec<i32> {
        let spans = self.owners(group, partition).into_iter();
        let mut hosts = Vec::from_iter(
            spans.filter(|span| span.from <= period.end && span.to >= period.start).map(|span| span.host),
        );
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }

    pub(super) fn host_of(&self, member: &GroupMember) -> Option<i32> {
        self.names.host_at(&member.host)
    }

    fn uses_consumer_protocol(&self, host: i32) -> bool {
        self.options_of(host)
            .is_some_and(|options| matches!(options.group("", "").protocol, GroupProtocol::Consumer(_)))
    }

    fn session_timeout_of(&self, host: i32) -> Option<Duration> {
        Some(match self.options_of(host)?.group("", "").protocol {
            GroupProtocol::Classic(classic) => classic.session_timeout,
            GroupProtocol::Consumer(_) => self.scenario.cluster.longest(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
        })
    }

    /// Returns the fault that had ended a member's process by a time.
    fn death_of(&self, group: &str, member: &GroupMember, by: SimTime) -> Option<&FaultSpan> {
        let host = self.host_of(member)?;
        let is_join = |decision: &&Dated<Decision>| match &decision.what {
            Decision::MemberJoined { member: new, .. } | Decision::StaticMemberReplaced { new, .. } => {
                new.id == member.id && decision.at <= by
            }
            _ => false,
        };
        let joined_at = self.decisions_about(group).iter().rfind(is_join)?.at;
        let mut faults = self.causes.faults.values().filter(|fault| (joined_at..=by).contains(&fault.from));
        faults.find(|fault| ends_process(fault) && fault.nodes.contains(&host))
    }

    /// Names a member. Its client keeps its name when it restarts, and may then be in the group twice.
    fn member_name(&self, group: &str, member: &GroupMember, at: SimTime) -> String {
        let Some(host) = self.host_of(member) else { return member.to_string() };
        let name = self.names.name(host);
        match self.death_of(group, member, at) {
            Some(fault) if fault.nodes.len() == 1 && end_of(fault) < at => format!("the old process of {name}"),
            _ => name,
        }
    }

    /// Explains the removal of a member. Returns since when the member had not done its work.
    pub(super) fn add_removal(&self, chain: &mut Chain, removal: &MemberRemoval<'_>) -> SimTime {
        let MemberRemoval { group, coordinator, at, member, reason } = *removal;
        let mut since = reason.timeout().map_or(at, |timeout| at.saturating_sub(timeout.value));
        if let Some(timeout) = reason.timeout() {
            chain.setting(timeout.key);
        }

        let host = self.host_of(member);
        let death = self.death_of(group, member, at);
        let overrun = host.and_then(|host| self.poll_timeout(host, since.saturating_sub(JOIN_TIME)..at));
        if let Some((decision, interval)) = overrun.filter(|_| death.is_none()) {
            since = decision.at.saturating_sub(interval);
            match self.fault_of(decision.host, stops_process, since..decision.at) {
                Some(fault) => self.add_fault(chain, fault),
                None => chain.setting("max.poll.records"),
            }
            chain.setting("max.poll.interval.ms");
            chain.event(decision.at, self.client_clause(decision));
        } else if let Some(fault) = death.or_else(|| self.silencing_fault(host?, coordinator, reason, since..at)) {
            // A member that shuts down cleanly works until it leaves.
            if reason.timeout().is_some() {
                since = fault.from;
            }
            self.add_fault(chain, fault);
        }

        let name = self.member_name(group, member, at);
        match reason {
            RemovalReason::Left(_) if overrun.is_some() => {}
            RemovalReason::Left(_) if death.is_some() => chain.event(at, format!("{name} leaves group {group}")),
            _ => {
                let clause = format!("the coordinator removes {name} from group {group}: {}", reason.text());
                chain.event(at, self.names.coordinator_text(group, &clause));
            }
        }
        since
    }

    /// Returns a client's last decision to leave because it had not polled, and its `max.poll.interval.ms`.
    pub(super) fn poll_timeout(&self, host: i32, period: Range<SimTime>) -> Option<(&Dated<ClientDecision>, Duration)> {
        self.decisions_of(host, period).rev().find_map(|decision| match decision.what {
            ClientDecision::Leaves { reason: LeaveReason::PollTimeout(interval), .. } => Some((decision, interval)),
            _ => None,
        })
    }

    /// Returns the fault that kept a member and its coordinator apart, if a timeout has removed the member.
    pub(super) fn silencing_fault(
        &self,
        host: i32,
        coordinator: i32,
        reason: &RemovalReason,
        silence: Range<SimTime>,
    ) -> Option<&FaultSpan> {
        reason.timeout()?;
        let of_member = self.fault_on(Route { host, peers: &[coordinator], apis: GROUP_APIS }, silence.clone());
        of_member.or_else(|| self.fault_of(coordinator, stops_process, silence))
    }

    /// Explains why a coordinator has started a rebalance at a time.
    fn add_start(&self, chain: &mut Chain, group: &str, coordinator: i32, at: SimTime, reason: &RebalanceReason) {
        if at < self.began_at {
            chain.remark(at, format!("group {group} is still in the rebalance with which it has formed"));
            return;
        }
        if let RebalanceReason::MemberRemoved { member, reason } = reason {
            self.add_removal(chain, &MemberRemoval { group, coordinator, at, member, reason });
            chain.event(at, format!("group {group} starts a rebalance"));
            return;
        }

        let mut text = reason.text(&|member| self.member_name(group, member, at));
        if let Some(host) = reason.member().and_then(|member| self.host_of(member)) {
            let name = self.names.name(host);
            let lately = at.saturating_sub(JOIN_TIME)..at;
            let own_reason = self.decisions_of(host, lately.clone()).rev().find_map(|decision| match decision.what {
                ClientDecision::Rejoins { reason, .. } => Some(reason),
                _ => None,
            });
            let is_new = matches!(reason, RebalanceReason::MemberJoined { .. });
            let starts = |fault: &FaultSpan| stops_process(fault) || fault.kind == FaultKind::ClientStart;
            if let Some(fault) = self.fault_of(host, starts, lately).filter(|_| is_new) {
                self.add_fault(chain, fault);
                self.add_recovery(chain, fault);
                // A static member keeps its place only for as long as its session lasts.
                let is_in_time = self.session_timeout_of(host).is_some_and(|timeout| at < fault.from + timeout);
                if ends_process(fault) && is_in_time {
                    chain.setting("group.instance.id");
                }
                text = format!("{name} joins as a new member");
            } else if let Some(own_reason) = own_reason {
                text = self.names.in_keys_of(host, &format!("{name} rejoins, because {own_reason}"));
            } else if is_new {
                text = format!("{name} joins as a new member");
            }
        }
        chain.event(at, format!("group {group} starts a rebalance: {text}"));
    }

    /// Explains what a rebalance has waited for, if it has ended.
    fn add_end(&self, chain: &mut Chain, group: &str, rebalance: &Rebalance<'_>) {
        let Rebalance { coordinator, from, to, wait: Some(wait), .. } = *rebalance else { return };
        if wait.took < NOTABLE_OUTAGE {
            return;
        }

        let name = |member: &GroupMember| self.member_name(group, member, to);
        let took = seconds(wait.took);
        let mut waited = format!("{took}, until {}", self.names.coordinator_text(group, &wait.ended_by.text(&name)));
        if let Some(timeout) = wait.ended_by.timeout() {
            chain.setting(timeout.key);
            if matches!(wait.ended_by, WaitEnd::InitialDelay(_)) {
                waited = format!("{took} for further members ({})", timeout.key);
            }
        }
        if let WaitEnd::Removed { member, .. } = &wait.ended_by {
            let mut removals = self.removals_from(group).filter(|removal| (from..=to).contains(&removal.at));
            if let Some(removal) = removals.find(|removal| removal.member.id == member.id) {
                self.add_removal(chain, &removal);
                chain.event(removal.at, format!("the rebalance has waited {took} for that member"));
                return;
            }
        } else if let Some((member, host)) = wait.ended_by.member().and_then(|it| Some((it, self.host_of(it)?))) {
            let route = Route { host, peers: &[coordinator], apis: GROUP_APIS };
            let fault = self.fault_on(route, from + NOTABLE_OUTAGE..to);
            let is_notice = |decision: &&Dated<ClientDecision>| {
                matches!(decision.what, ClientDecision::Rejoins { reason: RejoinReason::GroupRebalancing, .. })
            };
            let noticed_at = self.decisions_of(host, from..to).rfind(is_notice).map(|decision| decision.at);
            if let Some(fault) = fault.or_else(|| self.death_of(group, member, to)) {
                self.add_fault(chain, fault);
                if end_of(fault) <= to {
                    self.add_recovery(chain, fault);
                }
            } else if noticed_at.is_some_and(|at| at + NOTABLE_OUTAGE >= to) {
                waited = format!("{took} for {}, which learned of it from its next heartbeat", name(member));
                chain.setting("heartbeat.interval.ms");
            } else if self.workload_of(host).is_some_and(Workload::is_slow) {
                waited += ", which a member does only between two polls";
                chain.setting("max.poll.records");
            } else if matches!(wait.ended_by, WaitEnd::Reconciled(_)) {
                // Each partition waits only for the heartbeats of its own old and new owner.
                return;
            }
        }
        chain.event(to, format!("the rebalance ends, after it has waited {waited}"));
    }

    /// Explains a rebalance until a time. The setting that fixed its length comes before those that made it necessary.
    fn rebalance_chain(&self, group: &str, rebalance: &Rebalance<'_>, until: SimTime) -> Chain {
        let waited_until = match rebalance.wait.map(|wait| &wait.ended_by) {
            Some(WaitEnd::Removed { member, .. }) => {
                let mut removals = self.removals_from(group).filter(|removal| removal.at >= rebalance.from);
                removals.find(|removal| removal.member.id == member.id).map_or(rebalance.to, |removal| removal.at)
            }
            _ => rebalance.to,
        };
        let mut end = Chain::default();
        if waited_until <= until + SAME_TIME {
            self.add_end(&mut end, group, rebalance);
        }
        let mut start = Chain::default();
        self.add_start(&mut start, group, rebalance.coordinator, rebalance.from, rebalance.reason);

        let mut chain = Chain::default();
        chain.include_steps(&start);
        chain.include(&end);
        if rebalance.wait.is_some_and(|wait| matches!(wait.ended_by, WaitEnd::Reconciled(_))) {
            chain.setting(CONSUMER_HEARTBEAT);
        }
        chain.include(&start);
        chain
    }

    /// Returns the times in which the members on `hosts` had no working coordinator.
    pub(super) fn group_coordinator_waits(&self, group: &str, hosts: &[i32]) -> Vec<Wait> {
        let Some(tp) = self.ledger.metadata.offsets_partition(group) else { return Vec::new() };
        self.coordinator_waits((tp, "offsets.topic.replication.factor"), &format!("group {group}"), hosts, GROUP_APIS)
    }

    /// Adds the failovers of the coordinator that have delayed a removal in the `silence` of its member.
    fn add_coordinator_changes(&self, chain: &mut Chain, group: &str, waits: &[Wait], silence: Range<SimTime>) {
        let Some(tp) = self.ledger.metadata.offsets_partition(group) else { return };
        for pair in self.states_of(tp).windows(2) {
            let elected_at = pair[1].at;
            if pair[1].leader.is_none() || pair[1].leader == pair[0].leader || !silence.contains(&elected_at) {
                continue;
            }
            if let Some(wait) = longest(waits.iter().filter(|wait| wait.to == elected_at), &silence) {
                let own = std::mem::take(chain);
                if wait.overlap(&silence) > (silence.end - silence.start) / 2 {
                    chain.include(&wait.chain);
                }
                chain.include(&own);
                chain.include_steps(&wait.chain);
            }
            chain.event(elected_at, "the new coordinator restarts the session of every member");
        }
    }

    /// Returns what may have kept a group from reading a partition. `hosts` are those of its owners in that period.
    pub(super) fn group_waits(
        &self,
        group: &str,
        partition: &PartitionName,
        hosts: &[i32],
        period: &Range<SimTime>,
    ) -> Vec<Wait> {
        let for_coordinator = self.group_coordinator_waits(group, hosts);
        let owners = self.owners(group, partition);
        let mut for_rebalances = Vec::new();
        // The members of a share group go on fetching in a rebalance.
        if !self.causes.share_groups.contains_key(group) {
            for rebalance in self.rebalances_of(group) {
                if rebalance.from <= period.end && rebalance.to + REACTION_TIME >= period.start {
                    for_rebalances.push(self.rebalance_wait(
                        group,
                        partition,
                        &rebalance,
                        &for_coordinator,
                        period.end,
                    ));
                }
            }
        }

        let mut waits = Vec::new();
        for removal in self.removals_from(group).filter(|removal| (period.start..=period.end).contains(&removal.at)) {
            let mut chain = Chain::default();
            let mut since = self.add_removal(&mut chain, &removal);
            let host = self.host_of(removal.member);
            let is_owner = |span: &&OwnerSpan| Some(span.host) == host && span.from <= since && span.to >= since;
            if removal.at < since + NOTABLE_OUTAGE {
                continue;
            }
            if owners.iter().any(is_owner) {
                let name = self.member_name(group, removal.member, since);
                chain.remark(since, format!("partition {partition} stays assigned to {name}"));
            } else if let Some(assigned_at) = self.add_assignment_after_crash(&mut chain, partition, &removal) {
                since = assigned_at;
            } else {
                continue;
            }
            if matches!(removal.reason, RemovalReason::SessionExpired(_)) {
                self.add_coordinator_changes(&mut chain, group, &for_coordinator, since..removal.at);
            }
            let next = for_rebalances.iter().find(|wait| wait.from <= removal.at + SAME_TIME && wait.to >= removal.at);
            if let Some(next) = next {
                chain.include(&next.chain);
            }
            waits.push(Wait::new(since, next.map_or(removal.at, |next| next.to), chain));
        }
        waits.extend(for_rebalances);
        waits.extend(for_coordinator);
        waits.extend(self.absences(group, partition));
        waits.extend(self.waits_for_members(group));
        waits.extend(self.new_partition_wait(group, partition));
        waits.extend(self.lookup_waits(hosts));
        waits
    }

    /// Explains a partition that no running member got from the last rebalance before a removal, because that member
    /// had crashed after it had rejoined. Returns the end of that rebalance.
    fn add_assignment_after_crash(
        &self,
        chain: &mut Chain,
        partition: &PartitionName,
        removal: &MemberRemoval<'_>,
    ) -> Option<SimTime> {
        let group = removal.group;
        let assigned_at = self.rebalances_of(group).iter().rfind(|it| it.wait.is_some() && it.to < removal.at)?.to;
        self.death_of(group, removal.member, assigned_at)?;
        let owners = self.owners(group, partition);
        let is_read = owners.iter().any(|span| span.from < removal.at && span.to > assigned_at);
        let existed = self.states_of(self.ledger.metadata.resolve_name(partition)?).first()?.at < assigned_at;
        if is_read || !existed {
            return None;
        }

        // Only a running member reports its assignment, so any of the crashed ones may have the partition.
        let mut names = Vec::new();
        for later in self.removals_from(group).filter(|later| later.at > assigned_at) {
            if let Some(crash) = self.death_of(group, later.member, assigned_at) {
                self.add_fault(chain, crash);
                names.push(self.member_name(group, later.member, assigned_at));
            }
        }
        let names = names.join(" or ");
        chain
            .event(assigned_at, format!("the rebalance assigns {partition} to {names}, whose session has not expired"));
        Some(assigned_at)
    }

    /// Returns the times in which a group had lost its last member, before the end of the run.
    fn waits_for_members(&self, group: &str) -> Vec<Wait> {
        let stopped_at = self.causes.decisions.members_stopped_at.unwrap_or(SimTime::NEVER);
        let decisions = self.decisions_about(group);
        let mut waits = Vec::new();
        for (index, Dated { at, what, .. }) in decisions.iter().enumerate() {
            if !matches!(what, Decision::RebalanceEnded { members: 0, .. }) || *at >= stopped_at {
                continue;
            }
            let Some(last) = self.removals_from(group).filter(|removal| removal.at <= *at).last() else { continue };
            let joined = decisions[index..].iter().find(|next| matches!(next.what, Decision::MemberJoined { .. }));
            let to = joined.map_or(SimTime::NEVER, |joined| joined.at);

            let mut chain = Chain::default();
            self.add_removal(&mut chain, &last);
            // No timeout decides when the next member starts.
            chain.settings.clear();
            chain.remark(*at, format!("group {group} has no member {}", self.until(to)));
            waits.push(Wait { is_certain: joined.is_none(), ..Wait::new(*at, to, chain) });
        }
        waits
    }

    /// Returns the wait from the start of a rebalance until a partition has its new owner, at `until` at the latest.
    fn rebalance_wait(
        &self,
        group: &str,
        partition: &PartitionName,
        rebalance: &Rebalance<'_>,
        for_coordinator: &[Wait],
        until: SimTime,
    ) -> Wait {
        let span = rebalance.from..rebalance.to;
        let mut chain = Chain::default();
        let mut stalls = self.causes.stalled_rebalances.get(group).into_iter().flatten();
        let stalled_at = stalls.find(|at| span.contains(at));
        if let Some(at) = stalled_at {
            chain.event(*at, "the rebalance cannot end, because a write to __consumer_offsets has timed out");
        }
        if let Some(wait) = longest(for_coordinator, &span).filter(|_| stalled_at.is_some() || rebalance.wait.is_none())
        {
            chain.include(&wait.chain);
        }

        // Under KIP-848 a partition can move before the rebalance ends. One that keeps its owner does not wait at all.
        let owners = self.owners(group, partition);
        let latest = until.min(rebalance.to + SAME_TIME);
        let assigned = owners.iter().rfind(|owner| (rebalance.from..=latest).contains(&owner.from));
        let has_owner = owners.iter().any(|owner| owner.from <= rebalance.from && owner.to > latest);
        chain.include(&self.rebalance_chain(group, rebalance, assigned.map_or(SimTime::NEVER, |owner| owner.from)));

        let revoked = owners.iter().find(|owner| owner.is_revoked && span.contains(&owner.to));
        if let Some(owner) = revoked {
            chain.event(owner.to, format!("{} gives up {partition} for the rebalance", self.names.name(owner.host)));
        }
        if let Some(owner) = assigned {
            let mut clause = format!("{} gets {partition}", self.names.name(owner.host));
            if self.uses_consumer_protocol(owner.host) {
                clause += " with its next heartbeat";
                chain.setting(CONSUMER_HEARTBEAT);
            }
            // The member may report it just before the coordinator reports the end.
            let is_last = rebalance.to <= owner.from + SAME_TIME;
            chain.event(if is_last { owner.from.max(rebalance.to) } else { owner.from }, clause);
        }
        match assigned {
            Some(owner) => Wait::new(rebalance.from, owner.from, chain),
            None if has_owner => Wait::new(SimTime::NEVER, SimTime::NEVER, chain),
            None => Wait { is_certain: true, ..Wait::new(rebalance.from, rebalance.to, chain) },
        }
    }

    /// Returns the times in which the owner of a partition did not run, and no other member got the partition.
    fn absences(&self, group: &str, partition: &PartitionName) -> Vec<Wait> {
        let owners = self.owners(group, partition);
        let mut waits = Vec::new();
        for fault in
            self.causes.faults.values().filter(|fault| stops_process(fault) && fault.kind != FaultKind::ClientStop)
        {
            let is_hit = |span: &&&OwnerSpan| {
                fault.nodes.contains(&span.host) && span.from <= fault.from && span.to >= fault.from
            };
            let Some(owner) = owners.iter().find(is_hit) else { continue };
            let away = fault.from..end_of(fault);
            let stopped_at = if ends_process(fault) { owner.to } else { fault.from };
            if stopped_at + SAME_TIME > away.end || owners.iter().any(|span| away.contains(&span.from)) {
                continue;
            }

            let mut chain = Chain::default();
            self.add_fault(&mut chain, fault);
            let mut removals = self.removals_from(group).filter(|removal| away.contains(&removal.at));
            if removals.any(|removal| self.host_of(removal.member) == Some(owner.host)) {
                chain.remark(stopped_at, format!("no other member takes over {partition}"));
            } else {
                let name = self.names.name(owner.host);
                let is_classic = !self.uses_consumer_protocol(owner.host);
                let key = if is_classic { "session.timeout.ms" } else { "group.consumer.session.timeout.ms" };
                let clause =
                    format!("partition {partition} stays assigned to {name}, whose session has not expired ({key})");
                chain.remark(fault.from, self.names.in_keys_of(owner.host, &clause));
                chain.setting(key);
            }
            waits.push(self.until_recovery(stopped_at, fault, chain));
        }
        waits
    }

    /// Returns the wait of a new partition for the group leader to see it.
    fn new_partition_wait(&self, group: &str, partition: &PartitionName) -> Option<Wait> {
        let created_at = self.states_of(self.ledger.metadata.resolve_name(partition)?).first()?.at;
        let noticed = self.causes.decisions.clients.iter().find(|decision| {
            decision.at >= created_at
                && decision.what.group() == Some(group)
                && matches!(
                    decision.what,
                    ClientDecision::Rejoins {
                        reason: RejoinReason::PartitionCountsChanged | RejoinReason::MatchingTopicsChanged,
                        ..
                    }
                )
        })?;
        if self.owners(group, partition).iter().any(|span| span.from <= noticed.at && span.to > created_at) {
            return None;
        }
        let mut chain = Chain::default();
        chain.setting(METADATA_AGE);
        chain.event(created_at, format!("partition {partition} is created"));
        let name = self.names.name(noticed.host);
        let options = self.workload_of(noticed.host)?.options(self.scenario.cluster.defaults);
        let key = options.key_name(METADATA_AGE);
        chain.event(noticed.at, format!("{name} sees it, when it refreshes its metadata ({key})"));
        Some(Wait::new(created_at, noticed.at, chain))
    }

    /// Explains a time without owners that is above its limit, with the longest one of any partition.
    pub(super) fn unowned(&self, measured: &Measurements) -> Option<Finding> {
        if !self.is_above_limit(OutcomeName::Unowned, measured) {
            return None;
        }
        let mut gaps = Vec::new();
        for (group, partitions) in &measured.owners {
            for (partition, periods) in partitions {
                let unowned = periods.iter().filter(|period| period.state != OwnerState::Owned);
                gaps.extend(unowned.map(|period| (group, partition, period)));
            }
        }
        let (group, partition, gap) = gaps.into_iter().max_by_key(|(_, _, gap)| gap.to - gap.from)?;
        let from = SimTime::from_nanos(gap.from);
        let to = SimTime::from_nanos(gap.to);

        let hosts = self.owners_in(group, partition, &(from..to));
        let chain = self.follow(&self.group_waits(group, partition, &hosts, &(from..to)), from..to);
        let summary = format!(
            "The longest time without an owner in group {group} was that of {partition}, {}.",
            self.period(from, to)
        );
        let finding = self.caused_by(self.finding(OutcomeName::Unowned, from, summary, String::new()), &chain);
        Some(Finding { partition: partition.to_string(), at_seconds: self.seconds(to), ..finding })
    }

    /// Explains the longest rebalance, if it is above its limit.
    pub(super) fn rebalance_time(&self, measured: &Measurements) -> Option<Finding> {
        let outcome = OutcomeName::RebalanceTime;
        let span = measured.longest_rebalance.as_ref().filter(|_| self.is_above_limit(outcome, measured))?;
        let group = &span.group;
        let period = SimTime::from_nanos(span.from)..SimTime::from_nanos(span.to?);

        let mut chain = Chain::default();
        let hosts = self.hosts_of(&history::event::Application::Group(group.clone()));
        let mut waits = self.group_coordinator_waits(group, &hosts);
        waits.extend(self.coordinator_delays(group, &hosts, &period));
        if let Some(wait) = longest(&waits, &period).filter(|wait| wait.overlap(&period) >= NOTABLE_OUTAGE) {
            chain.include(&wait.chain);
        }
        for rebalance in self.rebalances_of(group).iter().filter(|it| it.from < period.end && it.to > period.start) {
            chain.include(&self.rebalance_chain(group, rebalance, SimTime::NEVER));
        }
        if chain.has_setting(CONSUMER_HEARTBEAT) {
            let clause = "a partition moves with one heartbeat of its old owner and one of its new owner";
            chain.remark(period.end, format!("{clause} ({CONSUMER_HEARTBEAT})"));
        }
        chain.end_at(period.end + SAME_TIME);

        let took = outcome.format(measured.outcomes.rebalance_time_ms?);
        let from = self.time(period.start);
        let to = self.time(period.end);
        let summary = format!("A rebalance of group {group} took {took}, from {from} to {to}.");
        let finding = self.caused_by(self.finding(outcome, period.start, summary, String::new()), &chain);
        Some(Finding { at_seconds: self.seconds(period.end), ..finding })
    }

    /// Explains rebalances above their limit with the reasons of the first ones, in the group that had most.
    pub(super) fn rebalances(&self, measured: &Measurements) -> Option<Finding> {
        if !self.is_above_limit(OutcomeName::Rebalances, measured) {
            return None;
        }
        let count = measured.outcomes.rebalances? as usize;
        let stopped_at = self.causes.decisions.members_stopped_at.unwrap_or(SimTime::NEVER);
        let starts_of = |group: &str| {
            let mut decisions = self.decisions_about(group);
            // The rebalance with which the group has formed counts only if it ends in the timeline.
            let has_ended =
                |it: &Dated<Decision>| matches!(it.what, Decision::RebalanceEnded { .. }) && it.at < self.began_at;
            if let Some(formed) = decisions.iter().rposition(has_ended) {
                decisions = &decisions[formed..];
            }
            let mut starts = Vec::new();
            for Dated { at, host, what } in decisions.iter().filter(|decision| decision.at < stopped_at) {
                if let Decision::RebalanceStarted { reason, .. } = what {
                    starts.push((*host, *at, reason));
                }
            }
            starts.dedup_by(|next, first| next.1 < self.began_at && first.1 < self.began_at);
            starts
        };
        let groups = SortedSet::from_iter(self.scenario.group_workloads().map(|workload| workload.group()));
        let group = groups.iter().max_by_key(|group| starts_of(group).len())?;
        let starts = starts_of(group);
        let (_, first_at, _) = *starts.first()?;

        let mut chain = Chain::default();
        for (coordinator, at, reason) in starts.iter().take(REBALANCES_MAX) {
            self.add_start(&mut chain, group, *coordinator, *at, reason);
        }
        if starts.len() > REBALANCES_MAX {
            chain.remark(SimTime::NEVER, "the event log has the reasons of the others");
        }
        let subject = if groups.len() == 1 { format!("Group {group}") } else { "The groups".to_owned() };
        let mut summary = format!("{subject} completed {}.", counted(count, "rebalance"));

        let mut ended = self.rebalances_of(group);
        ended.retain(|rebalance| rebalance.from >= self.began_at && rebalance.to < stopped_at);
        let took = |rebalance: &Rebalance<'_>| rebalance.to.saturating_since(rebalance.from);
        if let Some(longest) = ended.iter().max_by_key(|it| took(it)).filter(|it| took(it) >= NOTABLE_OUTAGE) {
            let which = if count == 1 { "It" } else { "The longest" };
            summary += &format!(" {which} took {}.", seconds(took(longest)));
            // What has made it long has not made it necessary, so its settings are left out.
            let mut end = Chain::default();
            self.add_end(&mut end, group, longest);
            if starts.iter().take(REBALANCES_MAX).any(|(_, at, _)| *at == longest.from) {
                chain.include_steps(&end);
            }
        }
        Some(self.caused_by(self.finding(OutcomeName::Rebalances, first_at, summary, String::new()), &chain))
    }
}
