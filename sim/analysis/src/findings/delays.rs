//! Pure. The waits that end without a decision of the cluster: for a slow follower, an impaired link, a timeout, new
//! metadata, a record lock or a backoff. They explain the parts of an outage that no other wait does.

use super::{
    Explainer, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, SAME_TIME, Wait},
    faults::{Route, end_of, ends_process},
    groups::GROUP_APIS,
    outages::{METADATA_AGE, READ_APIS, REQUEST_TIMEOUT, TRANSACTION_APIS},
    partitions::{Dependency, state_at},
};
use client::{PartitionName, decision::ClientDecision, producer::Acks};
use history::event::Application;
use metadata::config::group_keys;
use protocol::{api, ids::TopicPartition, wording::seconds};
use scenario::fault::FaultKind;
use sim::{recording::causes::stalls::CommitStall, time::SimTime};
use std::{ops::Range, time::Duration};

fn fallback(from: SimTime, to: SimTime, chain: Chain) -> Wait {
    Wait { is_fallback: true, ..Wait::new(from, to, chain) }
}

impl Explainer<'_> {
    /// Adds the delays that producers have met in writing to a partition.
    pub(super) fn add_write_delays(
        &self,
        waits: &mut Vec<Wait>,
        hosts: &[i32],
        tp: TopicPartition,
        period: &Range<SimTime>,
    ) {
        let ids = Vec::from_iter(hosts.iter().filter_map(|host| self.causes.decisions.transactional_ids.get(host)));
        let waits_for_all = |host: &i32| self.options_of(*host).is_some_and(|it| it.producer().acks == Acks::All);
        let needs_isr = !ids.is_empty() || hosts.iter().any(waits_for_all);
        waits.extend(self.delays(&Dependency { needs_isr, ..self.dependency(tp, hosts, &[api::PRODUCE]) }, period));
        for state in ids.into_iter().filter_map(|id| self.ledger.metadata.transaction_partition(id)) {
            waits.extend(self.delays(&self.dependency(state, hosts, TRANSACTION_APIS), period));
        }
        waits.extend(hosts.iter().filter_map(|host| self.discovery(*host, tp)));
        waits.extend(hosts.first().and_then(|host| self.backoff(*host, waits, period)));
    }

    /// Adds the delays that a group or a consumer has met in reading a partition.
    pub(super) fn add_read_delays(
        &self,
        waits: &mut Vec<Wait>,
        reader: &Application,
        partition: &PartitionName,
        period: &Range<SimTime>,
    ) {
        let Some(tp) = self.partition_at(partition, period.start) else { return };
        let hosts = self.reading_hosts(reader, partition, period);
        waits.extend(self.delays(&self.dependency(tp, &hosts, READ_APIS), period));
        if let Application::Group(group) = reader {
            waits.extend(self.record_locks(group, &hosts));
            waits.extend(self.coordinator_delays(group, &hosts, period));
        }
        waits.extend(hosts.iter().filter_map(|host| self.discovery(*host, tp)));
        waits.extend(self.old_position(tp, &hosts, partition, period));
        waits.extend(hosts.first().and_then(|host| self.backoff(*host, waits, period)));
    }

    /// Returns the delays between the members on `hosts` and their coordinator.
    pub(super) fn coordinator_delays(&self, group: &str, hosts: &[i32], period: &Range<SimTime>) -> Vec<Wait> {
        let Some(tp) = self.ledger.metadata.offsets_partition(group) else { return Vec::new() };
        let needed = self.dependency(tp, hosts, GROUP_APIS);
        let mut waits = self.delays(&needed, period);
        for wait in &mut waits {
            wait.chain.remark(wait.from, format!("the coordinator of group {group} is the leader of {}", needed.name));
        }
        for host in hosts {
            for lost in self.decisions_of(*host, SimTime::START..period.end) {
                let ClientDecision::CoordinatorLost { .. } = lost.what else { continue };
                let mut later = self.decisions_of(*host, lost.at..SimTime::NEVER);
                let found = later.find(|it| matches!(it.what, ClientDecision::CoordinatorFound { .. }));
                let Some(found) = found.filter(|found| found.at >= lost.at + NOTABLE_OUTAGE) else { continue };
                let mut chain = Chain::default();
                chain.event(lost.at, self.client_clause(lost));
                chain.event(found.at, self.client_clause(found));
                waits.push(fallback(lost.at, found.at, chain));
            }
        }
        waits
    }

    /// Returns the delays of the clients of a partition, the most specific ones first.
    fn delays(&self, needed: &Dependency<'_>, period: &Range<SimTime>) -> Vec<Wait> {
        let stalls = self.causes.stalls.by_partition.get(&needed.tp).into_iter().flatten();
        let met = stalls.filter(|stall| needed.needs_isr && stall.from < period.end && stall.to > period.start);
        let mut waits = Vec::from_iter(met.map(|stall| self.stall_wait(needed, stall)));
        waits.extend(self.timeouts(needed, period));
        waits.extend(self.impairments(needed, period));
        waits
    }

    fn stall_wait(&self, needed: &Dependency<'_>, stall: &CommitStall) -> Wait {
        let CommitStall { from, to, leader, follower, .. } = *stall;
        let mut chain = Chain::default();
        let route = Route { host: follower.0, peers: &[leader.0], apis: &[api::FETCH] };
        if let Some(fault) = self.fault_on(route, from..to) {
            self.add_fault(&mut chain, fault);
        }

        let states = self.states_of(needed.tp);
        let is_in_sync =
            state_at(states, from + SAME_TIME.min((to - from) / 2)).is_some_and(|it| it.isr.contains(&follower));
        let is_added = |pair: &&[super::Leadership]| {
            pair[1].at <= to && !pair[0].replicas.contains(&follower) && pair[1].replicas.contains(&follower)
        };
        if let Some(pair) = states.windows(2).rfind(is_added) {
            chain.event(pair[1].at, format!("a reassignment adds broker {follower} as a replica"));
        }
        let role = if is_in_sync { "is in the ISR" } else { "has lately caught up, and is about to join the ISR" };
        let name = &needed.name;
        chain.event(from, format!("broker {leader}, the leader of {name}, waits for broker {follower}, which {role}"));
        let of_move =
            || self.throttled_moves(needed.tp).iter().rfind(|it| it.replica == follower).map(|it| &it.setting);
        if let Some(setting) = stall.throttle.as_ref().or_else(of_move).filter(|_| !is_in_sync) {
            chain.remark(from, format!("the replication to broker {follower} is throttled ({setting})"));
        }
        if stall.has_fetched {
            chain.event(to, format!("broker {follower} has the records, and the leader commits them"));
        } else {
            chain.setting("replica.lag.time.max.ms");
            chain.event(to, format!("the leader commits without broker {follower}"));
        }
        Wait { is_certain: true, ..fallback(from, to, chain) }
    }

    /// Returns the requests of the clients that got no response.
    fn timeouts(&self, needed: &Dependency<'_>, period: &Range<SimTime>) -> Vec<Wait> {
        let mut waits = Vec::new();
        for decision in needed.clients.iter().flat_map(|host| self.decisions_of(*host, period.clone())) {
            let ClientDecision::RequestTimedOut { api, broker, after, setting } = decision.what else { continue };
            let sent_at = decision.at.saturating_sub(after);
            let mut leaders = self.states_of(needed.tp).iter().filter_map(|state| state.leader);
            let is_needed = needed.apis.iter().any(|key| api::find(*key).is_some_and(|one| one.name == api));
            if !is_needed || !leaders.any(|leader| leader == broker) {
                continue;
            }
            let mut chain = Chain::default();
            if let Some(fault) = self.fault_on(needed.route_to(broker), sent_at..decision.at) {
                self.add_fault(&mut chain, fault);
            }
            chain.setting(setting.unwrap_or(REQUEST_TIMEOUT));
            chain.event(decision.at, self.client_clause(decision));
            waits.push(fallback(sent_at, decision.at, chain));
        }
        waits
    }

    /// Returns the faults that slowed down the leader, or its traffic with the clients, in a period. Unlike a cut, such a
    /// fault causes many short outages while it lasts.
    fn impairments(&self, needed: &Dependency<'_>, period: &Range<SimTime>) -> Vec<Wait> {
        let mut waits = Vec::new();
        for fault in self.faults_in(period.start.saturating_sub(REACTION_TIME)..period.end) {
            let from = fault.from.max(period.start);
            let Some(leader) = state_at(self.states_of(needed.tp), from).and_then(|it| it.leader) else { continue };
            let mut chain = Chain::default();
            self.add_fault(&mut chain, fault);
            let is_of_client = fault.kind != FaultKind::ClientRate && !fault.kind.hands_over();
            if needed.route_to(leader).is_hit_by(fault) {
                chain.remark(from, format!("that delays broker {leader}, the leader of {}", needed.name));
            } else if !is_of_client || !needed.clients.iter().any(|host| fault.nodes == [*host]) {
                continue;
            }
            if end_of(fault) <= period.end {
                self.add_recovery(&mut chain, fault);
            }
            waits.push(fallback(fault.from, end_of(fault).min(period.end), chain));
        }
        waits
    }

    /// Returns the wait of a client for its first metadata that has a new partition.
    fn discovery(&self, host: i32, tp: TopicPartition) -> Option<Wait> {
        let created_at = self.created_at(tp)?;
        let mut lookups = self.causes.decisions.lookups.iter();
        let refresh = lookups.find(|it| it.host == host && it.what.has_metadata && it.what.sent_at > created_at)?;
        let mut chain = Chain::default();
        chain.setting(METADATA_AGE);
        chain.event(created_at, format!("partition {} is created", self.dependency(tp, &[], &[]).name));
        let clause = format!("{} sees it, when it refreshes its metadata ({METADATA_AGE})", self.names.name(host));
        chain.event(refresh.at, self.names.in_keys_of(host, &clause));
        (refresh.at >= created_at + NOTABLE_OUTAGE).then(|| fallback(created_at, refresh.at, chain))
    }

    /// Returns the wait of consumers that still had their position in a deleted topic of the same name.
    fn old_position(
        &self,
        tp: TopicPartition,
        hosts: &[i32],
        name: &PartitionName,
        period: &Range<SimTime>,
    ) -> Option<Wait> {
        let created_at = self.created_at(tp).filter(|_| self.is_created_again(tp))?;
        let mut decisions = hosts.iter().flat_map(|host| self.decisions_of(*host, created_at..period.end));
        let reset = decisions
            .find(|it| matches!(&it.what, ClientDecision::PositionReset { partition, .. } if partition == name));
        let mut chain = Chain::default();
        self.add_creation(&mut chain, tp);
        chain.remark(created_at, "the consumer has no position in the new topic yet");
        if let Some(reset) = reset {
            chain.event(reset.at, self.client_clause(reset));
        }
        Some(fallback(created_at, reset?.at, chain))
    }

    /// Returns the times in which the records that a crashed member of a share group had acquired stayed locked.
    fn record_locks(&self, group: &str, hosts: &[i32]) -> Vec<Wait> {
        let Some(trace) = self.causes.share_groups.get(group) else { return Vec::new() };
        let key = group_keys::SHARE_RECORD_LOCK_DURATION_MS;
        let lock = Duration::from_millis(self.scenario.share_limit(group, key.in_millis()));
        let is_of_member = |nodes: &[i32]| hosts.iter().any(|host| nodes.contains(host));
        let faults = self.causes.faults.values().filter(|fault| ends_process(fault) && is_of_member(&fault.nodes));
        let own = trace.crashes.iter().map(|at| (*at, "a member crashes at a poison record"));
        let wait = |(at, what): (SimTime, &str)| {
            let mut chain = Chain::default();
            chain.setting(key.name());
            chain.event(at, what);
            chain.remark(
                at,
                format!("the records that it has acquired stay locked for up to {} ({key})", seconds(lock)),
            );
            Wait { is_certain: true, ..fallback(at, at + lock, chain) }
        };
        faults.map(|fault| (fault.from, fault.what.as_str())).chain(own).map(wait).collect()
    }

    /// Returns the time from the last of a client's `waits` to the end of an outage, if its backoffs are long enough.
    fn backoff(&self, host: i32, waits: &[Wait], period: &Range<SimTime>) -> Option<Wait> {
        let from = waits.iter().map(|wait| wait.to).filter(|to| period.contains(to)).max()?;
        let options = self.options_of(host)?;
        let is_reader = self.workload_of(host)?.kind().consumes();
        let pauses = ["reconnect.backoff.max.ms", "retry.backoff.max.ms", "metadata.min.age.ms", "fetch.max.wait.ms"];
        let pauses = &pauses[..if is_reader { 4 } else { 3 }];
        let longest = *pauses.iter().max_by_key(|key| options.time(key))?;
        if period.end > from + pauses.iter().map(|key| options.time(key)).sum::<Duration>() + REACTION_TIME {
            return None;
        }
        let mut chain = Chain::default();
        chain.setting(longest);
        let name = self.names.name(host);
        let pause = seconds(options.time(longest));
        let clause = format!("{name} goes on only with its next attempt, after a pause of up to {pause} ({longest})");
        chain.remark(from, options.in_own_keys(&clause));
        (period.end > from + REACTION_TIME).then(|| fallback(from, period.end, chain))
    }

    /// Returns a clause about an outage in which the run has recorded no wait.
    pub(super) fn why_without_wait(&self, outage: Range<SimTime>) -> &'static str {
        if outage.end < outage.start + NOTABLE_OUTAGE && self.faults_in(outage).next().is_none() {
            "no fault is in progress: this is the time for batching, the network and replication"
        } else {
            "no recorded decision explains this wait"
        }
    }
}
