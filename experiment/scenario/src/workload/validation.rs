//! Pure. The checks of a workload that are the same for several kinds. Each kind's struct checks its own keys.

use super::{InternalKind, Workload, WorkloadKind};
use crate::{ClientOptions, InvalidValue, Library, Scenario, error::unknown, rates::RATE_PER_S_MAX};
use client::consumer::GroupProtocol;
use history::event::RecordTag;
use metadata::config::broker_keys;
use std::time::Duration;

pub(super) const TOPIC_IS_MISSING: &str = "'topic' is missing: each workload needs topic = \"NAME\"";

const CLIENTS_MAX: i32 = 200;
/// Such a record crosses the longest `rack_delay` in half of the default request timeout.
const RECORD_BYTES_MAX: u32 = 20_000_000;
/// The most bytes of values that a scenario may write to all replicas together. Simulated disks are in memory.
const STORED_BYTES_MAX: f64 = 1e9;
/// The most records that all clients together may write. The checker keeps each in memory.
const RECORDS_MAX: f64 = 1e6;
const PROCESSING_TIME_MAX: Duration = Duration::from_secs(3_600);

impl Scenario {
    /// Checks that a run has room for what all clients write. An error is at the first workload that counts.
    pub(crate) fn check_written_records(&self) -> Result<(), InvalidValue> {
        let at = |index: usize, key| move |message| InvalidValue::at(&[key], message).within(index).within("workload");
        if let Some(index) = self.workloads.iter().position(|workload| workload.record_bytes().is_some()) {
            self.check_stored_bytes().map_err(at(index, "record_bytes"))?;
        }
        if let Some(index) = self.workloads.iter().position(|workload| workload.traffic().is_some()) {
            self.check_record_count().map_err(at(index, "rate_per_s"))?;
        }
        Ok(())
    }

    fn check_stored_bytes(&self) -> Result<(), String> {
        let total: f64 = (1..).zip(self.clients()).map(|(number, client)| client.stored_bytes(self, number)).sum();
        let limit = STORED_BYTES_MAX * f64::from(self.limit_factor());
        if total <= limit {
            return Ok(());
        }
        Err(format!(
            "the replicas would store {:.1} GB, but a run has room for {} GB: lower 'record_bytes', 'rate_per_s', \
             'records' or 'duration', or write limit_factor = {} at the top",
            total / 1e9,
            limit / 1e9,
            (total / STORED_BYTES_MAX).ceil()
        ))
    }

    fn check_record_count(&self) -> Result<(), String> {
        let total: f64 = (1..).zip(self.clients()).map(|(number, client)| client.records_of(self, number)).sum();
        let limit = RECORDS_MAX * f64::from(self.limit_factor());
        if total <= limit || self.service().is_some() {
            return Ok(());
        }
        Err(format!(
            "the clients would write {total} records, but a run has room for {limit}: lower 'rate_per_s', 'records' or \
             'duration', or write limit_factor = {} at the top",
            (total / RECORDS_MAX).ceil()
        ))
    }
}

impl Workload {
    /// Checks the workload, and that the scenario has what it needs.
    pub(crate) fn check(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        self.check_topics(scenario)?;
        self.check_ranges(scenario)?;
        if scenario.service().is_some() {
            self.check_beside_service(scenario)?;
        }

        let options = self.options(scenario.cluster.defaults);
        options.check(self.is_transactional()).map_err(|invalid| invalid.within("properties"))?;
        self.check_library()?;
        match self {
            Self::Group(members) => members.check(scenario.cluster.defaults)?,
            Self::Share(members) => members.check(scenario)?,
            Self::Transact(producers) => producers.check(scenario)?,
            Self::Pipeline(pipeline) => pipeline.check(scenario)?,
            Self::Service(service) => service.check(scenario)?,
            Self::Internal(internal) => {
                let needs_users =
                    matches!(internal.kind, InternalKind::Tenant | InternalKind::Acls | InternalKind::Quotas);
                if needs_users && !scenario.cluster.secured {
                    let message = "this workload needs users: write secured = true in [cluster]";
                    return Err(InvalidValue::at(&["kind"], message));
                }
            }
            Self::Produce(_) | Self::Consume(_) => {}
        }
        if scenario.generated.is_some() {
            return Ok(());
        }

        let records = self.traffic().and_then(|traffic| traffic.records);
        for (key, count) in [("keys", self.keys().map(u64::from)), ("records", records)] {
            if count == Some(0) {
                return Err(InvalidValue::at(&[key], format!("'{key}' must be at least 1: raise it, or remove it")));
            }
        }
        self.check_against_servers(scenario, &options)
    }

    fn check_topics(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        if self.inputs().any(str::is_empty) && self.kind() != WorkloadKind::Service {
            return Err(InvalidValue::at(&["topic"], TOPIC_IS_MISSING));
        }
        let Some(name) = self.topics().find(|name| !name.is_empty() && scenario.topic(name).is_none()) else {
            return Ok(());
        };
        let known = scenario.topics.iter().map(|topic| topic.name.as_str());
        Err(InvalidValue::at(&["topic"], unknown("topic", name, known)))
    }

    fn check_ranges(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        if !(1..=CLIENTS_MAX).contains(&self.clients()) {
            return fail("clients", format!("'clients' must be from 1 to {CLIENTS_MAX}"));
        }
        if self.rate_per_s().is_some_and(|rate| !(1..=RATE_PER_S_MAX).contains(&rate)) {
            return fail("rate_per_s", format!("'rate_per_s' must be from 1 to {RATE_PER_S_MAX}"));
        }
        if self.processing_time().0 > PROCESSING_TIME_MAX {
            return fail("processing_time", "'processing_time' must be at most 1h".into());
        }
        let brokers = scenario.cluster.brokers;
        if let Some(id) = self.settings().bootstrap.iter().find(|id| !(1..=brokers).contains(*id)) {
            return fail("bootstrap", format!("broker {id} does not exist: write ids from 1 to {brokers}"));
        }
        if self.record_bytes().is_some_and(|bytes| !(RecordTag::BYTES as u32..=RECORD_BYTES_MAX).contains(&bytes)) {
            return fail(
                "record_bytes",
                format!("'record_bytes' must be from {} to {RECORD_BYTES_MAX}", RecordTag::BYTES),
            );
        }
        Ok(())
    }

    /// Returns the number of clients, cut to what [`Self::check`] allows.
    pub(crate) fn clients_within_range(&self) -> i32 {
        self.clients().clamp(1, CLIENTS_MAX)
    }

    /// Returns how many records one client writes at most.
    fn records_of(&self, scenario: &Scenario, client: i32) -> f64 {
        let Some(traffic) = self.traffic() else { return 0.0 };
        let by_rate = scenario.records_at_rates(client, traffic.rate_per_s);
        traffic.records.map_or(by_rate, |most| by_rate.min(most as f64))
    }

    /// Returns how much the values that one client writes occupy on all replicas together, if they have a stated size.
    fn stored_bytes(&self, scenario: &Scenario, client: i32) -> f64 {
        let topics = self.topics().filter_map(|name| scenario.topic(name));
        let replicas = topics.map(|topic| scenario.replicas(topic)).max().unwrap_or(0);
        self.records_of(scenario, client) * f64::from(self.record_bytes().unwrap_or(0)) * f64::from(replicas)
    }

    fn check_beside_service(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        match self {
            Self::Produce(producer) => producer.check_as_input(scenario),
            Self::Service(_) => Ok(()),
            _ => {
                let message = "a scenario with a service can have only \"produce\" workloads: remove this one";
                Err(InvalidValue::at(&["kind"], message))
            }
        }
    }

    /// Rejects a kind that the profile of the workload's library does not model.
    pub(super) fn check_library(&self) -> Result<(), InvalidValue> {
        let library = self.library();
        let has_all_kinds = matches!(library, Library::Java | Library::Spring);
        if has_all_kinds || matches!(self, Self::Produce(_) | Self::Consume(_) | Self::Group(_)) {
            return Ok(());
        }
        let message = format!(
            "the profile of {library} has only the kinds produce, consume and group: test your program as a service"
        );
        Err(InvalidValue::at(&["library"], message))
    }

    /// Rejects a client that the brokers would never serve.
    fn check_against_servers(&self, scenario: &Scenario, options: &ClientOptions) -> Result<(), InvalidValue> {
        let cluster = &scenario.cluster;
        let joins = self.kind().joins_group();
        let internal = [
            (broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR, joins || self.is_transactional()),
            (broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR, self.is_transactional()),
            (broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, self.kind() == WorkloadKind::Share),
        ];
        for (key, _) in internal.into_iter().filter(|(_, is_needed)| *is_needed) {
            let replicas = cluster.longest(key);
            let brokers = cluster.brokers;
            if replicas > brokers {
                let message = format!(
                    "{key} is {replicas}, so this client cannot start with fewer brokers: raise 'brokers', or write \
                     {key} = {brokers} in [cluster.properties]"
                );
                return Err(InvalidValue::at(&["kind"], message));
            }
        }
        let size_key = match options.group("", "").protocol {
            _ if self.kind() == WorkloadKind::Share => broker_keys::GROUP_SHARE_MAX_SIZE,
            GroupProtocol::Classic(_) => broker_keys::GROUP_MAX_SIZE,
            GroupProtocol::Consumer(_) => broker_keys::GROUP_CONSUMER_MAX_SIZE,
        };
        let members = scenario.clients().filter(|it| it.kind().joins_group() && it.group() == self.group()).count();
        let sessions = scenario.clients().filter(|it| it.kind() == WorkloadKind::Share).count();
        for (key, count) in [(size_key, members), (broker_keys::GROUP_SHARE_MAX_SHARE_SESSIONS, sessions)] {
            if joins && count > cluster.longest(key) {
                let message = format!("{key} is too low for {count} members: raise it, or lower 'clients'");
                return Err(InvalidValue::at(&["kind"], message));
            }
        }
        Ok(())
    }
}
