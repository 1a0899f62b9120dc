//! Pure. Explains outages and high latencies: finds what the waiting client needed, and follows the waits for that.

use super::{
    Explainer, Finding, NOTABLE_OUTAGE, REACTION_TIME,
    chain::{Chain, SAME_TIME, Wait},
    faults::{Route, end_of, ends_process, stops_process},
    partitions::{Dependency, ReplicaDeparture, state_at},
};
use client::{PartitionName, decision::ClientDecision, producer::Acks};
use history::{
    event::Application,
    outcomes::{Measurements, Outage, OutcomeName, WaitingClient},
};
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, PartitionIndex, TopicPartition},
    wording::{capitalized, seconds},
};
use scenario::{ClientOptions, Workload, fault::FaultKind};
use sim::{
    event::FIRST_CLIENT,
    recording::causes::decisions::Dated,
    time::{SimTime, whole_millis},
};
use std::{ops::Range, time::Duration};

pub(super) const REQUEST_TIMEOUT: &str = "request.timeout.ms";
pub(super) const METADATA_AGE: &str = "metadata.max.age.ms";
pub(super) const READ_APIS: &[ApiKey] =
    &[api::FETCH, api::LIST_OFFSETS, api::OFFSET_FOR_LEADER_EPOCH, api::SHARE_FETCH, api::SHARE_ACKNOWLEDGE];
pub(super) const TRANSACTION_APIS: &[ApiKey] =
    &[api::INIT_PRODUCER_ID, api::ADD_PARTITIONS_TO_TXN, api::ADD_OFFSETS_TO_TXN, api::END_TXN];

impl Explainer<'_> {
    pub(super) fn outage(&self, outcome: OutcomeName, outage: &Outage, measured: &Measurements) -> Option<Finding> {
        let partition = &outage.partition;
        let from = SimTime::from_nanos(outage.from);
        let to = SimTime::from_nanos(outage.to);
        let is_missed = self.is_above_limit(outcome, measured);
        let length = Some(to - from).filter(|length| *length >= NOTABLE_OUTAGE || is_missed)?;
        let tp = self.partition_at(partition, from)?;

        let (client, awaited, waits) = match &outage.client {
            WaitingClient::Writer(writer) => {
                let host = self.causes.decisions.hosts.get(writer).copied();
                let name = host.map_or_else(|| "a producer".to_owned(), |host| self.names.name(host));
                let mut waits = self.writer_waits(host.as_slice(), tp, &(from..to));
                self.add_write_delays(&mut waits, host.as_slice(), tp, &(from..to));
                (name, "acknowledgement", waits)
            }
            WaitingClient::Reader(reader) => {
                let mut waits = self.reader_waits(reader, partition, &(from..to), measured);
                self.add_read_delays(&mut waits, reader, partition, &(from..to));
                (self.reader_name(reader), "record", waits)
            }
        };
        let summary = format!(
            "{} got no {awaited} from {partition} for {}, from {} to {}.",
            capitalized(&client),
            outcome.format(whole_millis(length)),
            self.time(from),
            self.time(to)
        );
        let mut chain = self.follow(&waits, from..to);
        if chain.is_empty() && is_missed {
            chain.remark(from, self.why_without_wait(from..to));
        }
        let finding = self.caused_by(self.finding(outcome, from, summary, String::new()), &chain);
        let node = state_at(self.states_of(tp), from).and_then(|state| state.leader).map(|id| id.0);
        Some(Finding { partition: partition.to_string(), node, at_seconds: self.seconds(to), ..finding })
    }

    pub(super) fn reader_name(&self, reader: &Application) -> String {
        match reader {
            Application::Group(group) => format!("group {group}"),
            Application::Standalone(number) => self.scenario.client_name(*number as i32),
        }
    }

    pub(super) fn workload_of(&self, host: i32) -> Option<&Workload> {
        self.scenario.clients().nth(usize::try_from(host - FIRST_CLIENT - 1).ok()?)
    }

    pub(super) fn options_of(&self, host: i32) -> Option<ClientOptions> {
        Some(self.workload_of(host)?.options(self.scenario.cluster.defaults))
    }

    /// Returns the hosts of the clients whose workload meets a condition.
    fn hosts_where(&self, is_wanted: impl Fn(&Workload) -> bool) -> Vec<i32> {
        let clients = (FIRST_CLIENT + 1..).zip(self.scenario.clients());
        clients.filter(|(_, workload)| is_wanted(workload)).map(|(host, _)| host).collect()
    }

    /// Returns the host of a consumer, or those of all members of a group.
    pub(super) fn hosts_of(&self, reader: &Application) -> Vec<i32> {
        match reader {
            Application::Standalone(number) => vec![FIRST_CLIENT + *number as i32],
            Application::Group(group) => {
                self.hosts_where(|workload| workload.kind().joins_group() && workload.group() == *group)
            }
        }
    }

    /// Describes the need for a partition of the scenario's own topics.
    pub(super) fn dependency<'a>(&self, tp: TopicPartition, clients: &'a [i32], apis: &'a [ApiKey]) -> Dependency<'a> {
        let topic = self.ledger.metadata.incarnation_of(tp.topic_id).map_or("a deleted topic", |(name, _)| name);
        let name = format!("{topic}-{}", tp.partition);
        Dependency { tp, name, clients, apis, needs_isr: true, replicas_key: "replicas" }
    }

    /// Returns the waits for a coordinator, which is the leader of `tp`. `whose` completes "the coordinator of".
    pub(super) fn coordinator_waits(
        &self,
        (tp, replicas_key): (TopicPartition, &'static str),
        whose: &str,
        clients: &[i32],
        apis: &[ApiKey],
    ) -> Vec<Wait> {
        let needed = Dependency { replicas_key, ..self.dependency(tp, clients, apis) };
        let mut waits = self.partition_waits(&needed);
        waits.retain(|wait| wait.to >= wait.from + NOTABLE_OUTAGE);
        for wait in &mut waits {
            // A client needs its coordinator only now and then.
            wait.is_certain &= wait.to == SimTime::NEVER;
            wait.chain.remark(wait.from, format!("the coordinator of {whose} is the leader of {}", needed.name));
        }
        waits
    }

    /// Returns what may have kept producers from writing to a partition.
    pub(super) fn writer_waits(&self, hosts: &[i32], tp: TopicPartition, period: &Range<SimTime>) -> Vec<Wait> {
        let options = Vec::from_iter(hosts.iter().filter_map(|host| self.options_of(*host)));
        let ids = Vec::from_iter(hosts.iter().filter_map(|host| self.causes.decisions.transactional_ids.get(host)));
        let needs_isr = !ids.is_empty() || options.iter().any(|options| options.producer().acks == Acks::All);
        let mut waits = self.partition_waits(&Dependency { needs_isr, ..self.dependency(tp, hosts, &[api::PRODUCE]) });
        for state in ids.into_iter().filter_map(|id| self.ledger.metadata.transaction_partition(id)) {
            let state = (state, "transaction.state.log.replication.factor");
            waits.extend(self.coordinator_waits(state, "the transactions", hosts, TRANSACTION_APIS));
        }
        waits.extend(self.missing_topic_waits(tp));
        waits.extend(self.own_waits(hosts));
        waits.extend(self.throttle_wait(api::PRODUCE, period));
        waits.extend(options.first().and_then(|options| lingering(options, period)));
        waits
    }

    /// Returns the hosts that had to read a partition in a period: its owners, or else all clients of the reader.
    pub(super) fn reading_hosts(&self, reader: &Application, tp: &PartitionName, period: &Range<SimTime>) -> Vec<i32> {
        let owners = match reader {
            Application::Standalone(_) => Vec::new(),
            Application::Group(group) => self.owners_in(group, tp, period),
        };
        if owners.is_empty() { self.hosts_of(reader) } else { owners }
    }

    /// Returns a clause about the decision of a client, with the keys of its library.
    pub(super) fn client_clause(&self, decision: &Dated<ClientDecision>) -> String {
        format!("{} {}", self.names.name(decision.host), self.names.decision_text(decision.host, &decision.what))
    }

    /// Returns what may have kept a group or a consumer from reading a partition.
    pub(super) fn reader_waits(
        &self,
        reader: &Application,
        partition: &PartitionName,
        period: &Range<SimTime>,
        measured: &Measurements,
    ) -> Vec<Wait> {
        let Some(tp) = self.partition_at(partition, period.start) else { return Vec::new() };
        let hosts = self.reading_hosts(reader, partition, period);

        let mut waits = self.partition_waits(&self.dependency(tp, &hosts, READ_APIS));
        match reader {
            Application::Standalone(_) => waits.extend(self.own_waits(&hosts)),
            Application::Group(group) => {
                waits.extend(self.group_waits(group, partition, &hosts, period));
                waits.extend(self.repetition_wait(group, partition, period, measured));
            }
        }
        waits.extend(self.transaction_waits(tp, &hosts));
        waits.extend(self.throttle_wait(api::FETCH, period));
        if let Some(host) = hosts.first() {
            waits.extend(self.options_of(*host).and_then(|options| filling_fetch(&options, period)));
            waits.extend(self.busy_wait(*host, &waits, period, measured));
        }
        waits
    }

    /// Returns the times in which clients did not run, or looked for a leader at a broker that did not respond.
    fn own_waits(&self, hosts: &[i32]) -> Vec<Wait> {
        let mut waits = self.lookup_waits(hosts);
        for fault in self.causes.faults.values().filter(|fault| stops_process(fault)) {
            if hosts.iter().any(|host| fault.nodes.contains(host)) {
                let mut chain = Chain::default();
                self.add_fault(&mut chain, fault);
                waits.push(self.until_recovery(fault.from, fault, chain));
            }
        }
        waits
    }

    /// Returns the times in which clients waited for a response to Metadata or FindCoordinator.
    pub(super) fn lookup_waits(&self, hosts: &[i32]) -> Vec<Wait> {
        let mut waits = Vec::new();
        for Dated { at, host, what } in &self.causes.decisions.lookups {
            if !hosts.contains(host) || *at < what.sent_at + NOTABLE_OUTAGE {
                continue;
            }
            let mut chain = Chain::default();
            let route = Route { host: what.broker, peers: &[*host], apis: &[api::METADATA, api::FIND_COORDINATOR] };
            if let Some(fault) = self.fault_on(route, what.sent_at..*at) {
                self.add_fault(&mut chain, fault);
            }
            let clause = format!(
                "{} asks broker {} for a leader or a coordinator, and gets no response for {}",
                self.names.name(*host),
                what.broker,
                seconds(*at - what.sent_at)
            );
            chain.event(what.sent_at, clause);
            chain.setting(REQUEST_TIMEOUT);
            waits.push(Wait::new(what.sent_at, *at, chain));
        }
        waits
    }

    /// Returns the waits of clients that have not noticed that `old` was replaced at `replaced_at`. They notice when a
    /// request times out, when they refresh their metadata, or when that broker is back.
    pub(super) fn waits_for_old_leader(
        &self,
        needed: &Dependency<'_>,
        old: BrokerId,
        failover: &ReplicaDeparture<'_>,
        replaced_at: SimTime,
    ) -> Vec<Wait> {
        // A process that ends closes its connections, unless its host loses power.
        let loses_power = |kind| matches!(kind, FaultKind::PowerLoss | FaultKind::NodeLoss | FaultKind::DiskReplaced);
        let Some(fault) = failover.fault.filter(|fault| !ends_process(fault) || loses_power(fault.kind)) else {
            return Vec::new();
        };
        let mut waits = Vec::new();
        let mut add = |key, interval: Duration, at: SimTime, clause: String| {
            let mut chain = Chain::default();
            chain.setting(key);
            // A quicker failover helps only a client that has had an earlier chance to notice it.
            if failover.since + interval + NOTABLE_OUTAGE < at {
                chain.include(&failover.chain);
            } else {
                chain.include_steps(&failover.chain);
            }
            chain.event(at, clause);
            waits.push(Wait::new(failover.since, at, chain));
        };

        let mut has_timed_out = false;
        for host in needed.clients.iter().copied() {
            let name = self.names.name(host);
            let unnoticed = replaced_at..end_of(fault) + REACTION_TIME;
            let timeout = self.decisions_of(host, unnoticed).find_map(|decision| match decision.what {
                ClientDecision::RequestTimedOut { api, broker, after, setting } if broker == old => {
                    let is_needed = needed.apis.iter().any(|key| api::find(*key).is_some_and(|one| one.name == api));
                    is_needed.then_some((decision, after, setting))
                }
                _ => None,
            });
            if let Some((decision, after, setting)) = timeout {
                has_timed_out = true;
                add(setting.unwrap_or(REQUEST_TIMEOUT), after, decision.at, self.client_clause(decision));
            }
            if let Some((at, age)) = self.periodic_refresh(host, replaced_at).filter(|(at, _)| *at < end_of(fault)) {
                let clause = format!("{name} learns of that, when its metadata expires ({METADATA_AGE})");
                add(METADATA_AGE, age, at, self.names.in_keys_of(host, &clause));
            }
        }

        if end_of(fault) > replaced_at {
            let mut chain = Chain::default();
            // A leader that is cut off only from other nodes responds to fetches, so no request of a consumer times out.
            let is_fetching = needed.apis.contains(&api::FETCH);
            let is_answered = is_fetching && !needed.route_to(old).is_hit_by(fault);
            if !is_answered {
                chain.setting(REQUEST_TIMEOUT);
            }
            // New metadata does not end a request in flight, and only a consumer goes on without its response.
            if is_fetching || has_timed_out {
                chain.setting(METADATA_AGE);
            }
            chain.include_steps(&failover.chain);
            chain.remark(replaced_at, format!("a client that still uses broker {old} gets no notice of that"));
            waits.push(self.until_recovery(failover.since, fault, chain));
        }
        waits
    }

    /// Returns when a client next got metadata, if it had asked only because its metadata had expired, and that age.
    fn periodic_refresh(&self, host: i32, after: SimTime) -> Option<(SimTime, Duration)> {
        let age = self.options_of(host)?.metadata_age();
        let lookups = self.causes.decisions.lookups.iter();
        let mut refreshes = lookups.filter(|lookup| lookup.host == host && lookup.what.has_metadata);
        let previous = refreshes.clone().rfind(|lookup| lookup.at <= after)?;
        let next = refreshes.find(|lookup| lookup.at > after)?;
        (next.at + SAME_TIME >= previous.at + age).then_some((next.at, age))
    }

    /// Returns what a client has decided in a period, including its end.
    pub(super) fn decisions_of(
        &self,
        host: i32,
        period: Range<SimTime>,
    ) -> impl DoubleEndedIterator<Item = &Dated<ClientDecision>> {
        let all = self.causes.decisions.clients.iter();
        all.filter(move |decision| decision.host == host && (period.start..=period.end).contains(&decision.at))
    }

    /// Returns the wait of any producer, or of any reader, that covers at least half of a period in which records were
    /// delayed.
    pub(super) fn main_wait(&self, has_readers: bool, period: Range<SimTime>, measured: &Measurements) -> Chain {
        let mut waits = Vec::new();
        for topic in &self.scenario.topics {
            let has_topic = |workload: &Workload| workload.topics().any(|name| name == topic.name.as_str());
            let producers = self.hosts_where(|workload| workload.kind().produces() && has_topic(workload));
            let mut readers = Vec::new();
            for host in
                self.hosts_where(|workload| has_readers && workload.kind().consumes() && workload.reads(&topic.name))
            {
                let reader = match self.workload_of(host) {
                    Some(workload) if workload.kind().joins_group() => Application::Group(workload.group()),
                    _ => Application::Standalone((host - FIRST_CLIENT).unsigned_abs()),
                };
                if !readers.contains(&reader) {
                    readers.push(reader);
                }
            }

            for partition in (0..topic.partitions).map(|index| PartitionName::new(&topic.name, PartitionIndex(index))) {
                let Some(tp) = self.partition_at(&partition, period.start) else { continue };
                if !producers.is_empty() {
                    let mut own = self.writer_waits(&producers, tp, &period);
                    self.add_write_delays(&mut own, &producers, tp, &period);
                    waits.extend(own);
                }
                for reader in &readers {
                    let mut own = self.reader_waits(reader, &partition, &period, measured);
                    self.add_read_delays(&mut own, reader, &partition, &period);
                    waits.extend(own);
                }
            }
        }
        Chain::of_most(&waits, &period)
    }

    /// Explains a latency with the wait of the slowest record, if it is above its limit or that record had to queue.
    pub(super) fn latency(&self, outcome: OutcomeName, measured: &Measurements) -> Option<Finding> {
        let (delays, result) = match outcome {
            OutcomeName::WriteLatency => (&measured.delays.writes, "acknowledged"),
            _ => (&measured.delays.reads, "processed"),
        };
        let (sent_at, delay) = *delays.iter().max_by_key(|(_, delay)| *delay)?;
        let from = SimTime::from_nanos(sent_at);
        let to = SimTime::from_nanos(sent_at + delay);

        let has_readers = outcome == OutcomeName::EndToEndLatency;
        let queue = if has_readers { None } else { self.queue_of_batches(from..to) };
        let mut chain = match queue {
            Some(chain) => chain,
            None if self.is_above_limit(outcome, measured) => self.main_wait(has_readers, from..to, measured),
            None => return None,
        };
        chain.end_at(to + SAME_TIME);
        self.add_rate_changes(&mut chain, from..to);
        if has_readers {
            self.add_growing_lag(&mut chain, measured);
        }
        let length = outcome.format(whole_millis(to - from));
        let summary =
            format!("The slowest record was sent at {}, and waited {length} to be {result}.", self.time(from));
        let finding = self.caused_by(self.finding(outcome, from, summary, String::new()), &chain);
        (!finding.cause.is_empty()).then_some(finding)
    }
}

/// Returns the time for which a producer has held back a batch, if that is most of a period.
fn lingering(options: &ClientOptions, period: &Range<SimTime>) -> Option<Wait> {
    let linger = options.producer().linger;
    let mut chain = Chain::default();
    chain.setting("linger.ms");
    chain.remark(
        period.start,
        format!("the producer holds back a batch to fill it ({})", options.describe("linger.ms")),
    );
    (linger >= (period.end - period.start) / 2)
        .then(|| Wait::new(period.start, period.end.min(period.start + linger), chain))
}

/// Returns the time for which the leader has held back a fetch, if that can be all of a period.
fn filling_fetch(options: &ClientOptions, period: &Range<SimTime>) -> Option<Wait> {
    let consumer = options.consumer();
    if consumer.fetch_min_bytes <= 1 || period.end > period.start + consumer.fetch_max_wait + SAME_TIME {
        return None;
    }
    let mut chain = Chain::default();
    chain.setting("fetch.max.wait.ms");
    chain.setting("fetch.min.bytes");
    let clause = format!(
        "with {}, the leader holds back a fetch until it has enough records or {} has passed",
        options.describe("fetch.min.bytes"),
        options.describe("fetch.max.wait.ms")
    );
    chain.remark(period.start, clause);
    Some(Wait::new(period.start, period.end, chain))
}
