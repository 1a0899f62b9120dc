//! Pure. The properties of a workload's clients, in the keys of their library, as options of gregor's client.
//!
//! Dependent defaults follow `ProducerConfig.postProcessAndValidateIdempotenceConfigs` and
//! `KafkaProducer.configureDeliveryTimeout` of Kafka 4.
//!
//! With [`Defaults::Short`], the invariants' deadlines must hold for every library. All libraries then have the same
//! defaults, and keep only some of their behaviours. A workload that names no library has none of them.

mod assignors;
mod handling;
pub(crate) mod keys;
pub mod library_file;
mod partitioner;
#[cfg(test)]
mod tests;
mod validation;
mod wording;

pub use handling::{CommitUnit, RecordHandling};
pub use partitioner::Partitioner;

use crate::{ClientSettings, Defaults, Library, PropertyMap, WorkloadKind};
use client::{
    AcknowledgementMode, AcquireMode, ShareConsumerOptions,
    cluster::{ClusterOptions, RefreshPolicy},
    consumer::{
        ClassicProtocol, ConsumerOptions, ConsumerProtocol, GroupOptions, GroupProtocol, InstanceId, IsolationLevel,
        OffsetResetStrategy, PositionRules,
    },
    producer::{Acks, ProducerOptions, SendOrder, SendRules, UnreachableLeader},
    retry::Backoff,
};
use libraries::{
    profile::Behaviour,
    settings::{self, ClientRole, NamedAssignor},
};
use protocol::compression::Compression;
use std::time::Duration;

/// The defaults in which [`Defaults::Short`] differs from the Java clients.
const SHORT: &[(&str, &str)] = &[
    ("auto.commit.interval.ms", "1000"),
    ("auto.offset.reset", "earliest"),
    ("delivery.timeout.ms", "60000"),
    ("heartbeat.interval.ms", "700"),
    ("max.poll.interval.ms", "5000"),
    ("metadata.max.age.ms", "5000"),
    ("partition.assignment.strategy", "range,roundrobin"),
    ("retry.backoff.ms", "50"),
    ("session.timeout.ms", "4000"),
    ("transaction.timeout.ms", "8000"),
];
/// A producer's `request.timeout.ms` with [`Defaults::Short`].
const SHORT_REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The longest timeouts for which the fixed deadlines of gregor's own tests allow, in milliseconds.
const SHORT_TIMEOUTS_MAX: [(&str, u64); 5] = [
    ("fetch.max.wait.ms", 500),
    ("linger.ms", 5),
    ("max.poll.interval.ms", 5_000),
    ("request.timeout.ms", 4_000),
    ("session.timeout.ms", 4_000),
];

/// The highest value of a timeout, which stands for none.
const UNLIMITED: Duration = Duration::from_millis(i32::MAX as u64);
/// How long a producer without a delivery timeout waits for its last records at the end of a run.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The most requests in flight for which a broker can detect duplicates.
const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

/// The validated properties of a workload's clients, with the defaults of their library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    library: Library,
    is_library_named: bool,
    role: ClientRole,
    joins_consumer_group: bool,
    /// The properties as they were written.
    properties: PropertyMap,
    /// The settings to which the valid ones translate.
    stated: PropertyMap,
    is_short: bool,
}

impl ClientOptions {
    pub(crate) fn new(written: &ClientSettings, kind: WorkloadKind, defaults: Defaults) -> Self {
        let library = written.library();
        let role = ClientRole::of(kind.produces(), kind.consumes());
        let mut stated = PropertyMap::new();
        for (name, value) in written.properties.iter() {
            let Some(key) = library.profile().key(name) else { continue };
            let Ok(value) = key.read(name, value) else { continue };
            for setting in key.settings() {
                stated.set(setting, &value);
            }
        }

        Self {
            library,
            is_library_named: written.library.is_some(),
            role,
            joins_consumer_group: kind.joins_consumer_group(),
            properties: written.properties.clone(),
            stated,
            is_short: defaults == Defaults::Short,
        }
    }

    /// Returns the value of a setting, stated or by default.
    pub fn text(&self, name: &str) -> &str {
        if let Some(value) = self.stated.get(name) {
            return value;
        }
        if name == "acks" && self.has(Behaviour::IdempotenceSetsAcks) && self.is("enable.idempotence", "true") {
            return "all";
        }
        if !self.is_short {
            return self.library.profile().default_of(name, self.role);
        }
        match SHORT.iter().find(|(key, _)| *key == name) {
            Some((_, value)) => value,
            None => Library::Java.profile().default_of(name, self.role),
        }
    }

    /// Returns the library's key for a setting, in the spelling that the properties use.
    pub fn key_name<'a>(&self, setting: &'a str) -> &'a str {
        let Some(key) = self.library.profile().key_for(setting, self.role) else { return setting };
        key.names().find(|name| self.properties.contains_key(*name)).unwrap_or(&key.name)
    }

    /// Returns `KEY=VALUE` for the value that a setting has, such as `Producer.RequiredAcks=WaitForLocal` for `acks`.
    pub fn describe(&self, setting: &str) -> String {
        self.assignment(setting, self.text(setting))
    }

    /// Returns `KEY=VALUE` for a setting, as the library writes it.
    pub fn assignment(&self, setting: &str, value: &str) -> String {
        format!("{}={}", self.key_name(setting), self.written(setting, value))
    }

    /// Returns a value of a setting as the library writes it.
    fn written(&self, setting: &str, value: &str) -> String {
        let key = self.library.profile().key_for(setting, self.role);
        key.map_or_else(|| value.to_owned(), |key| key.write(value))
    }

    fn has(&self, behaviour: Behaviour) -> bool {
        let applies = if self.is_short {
            self.is_library_named && behaviour.suits_short_defaults()
        } else {
            behaviour != Behaviour::PipelinesFirstBatch
        };
        applies && self.library.profile().behaviours.contains(&behaviour)
    }

    /// Returns whether the properties of both translate to the same settings.
    pub(crate) fn states_same_settings(&self, other: &Self) -> bool {
        self.stated == other.stated
    }

    /// Returns whether the properties give a setting, named as in Java, a valid value.
    pub fn is_stated(&self, name: &str) -> bool {
        self.stated.contains_key(name)
    }

    /// Returns whether a setting has this value, in any case.
    pub fn is(&self, name: &str, value: &str) -> bool {
        self.text(name).eq_ignore_ascii_case(value)
    }

    /// Returns a number, limited to Java's `int`, so that sums of times cannot overflow.
    fn number(&self, name: &str) -> u32 {
        self.text(name).parse::<u64>().expect("the property was validated").min(i32::MAX as u64) as u32
    }

    /// Returns a setting in milliseconds, by the name that Java's clients have for it.
    pub fn time(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name).into())
    }

    fn optional_time(&self, name: &str) -> Option<Duration> {
        (!self.text(name).is_empty()).then(|| self.time(name))
    }

    fn limit(&self, name: &str) -> Option<usize> {
        Some(self.number(name) as usize).filter(|limit| *limit > 0)
    }

    fn backoff(&self, prefix: &str) -> Backoff {
        let max = self.time(&format!("{prefix}.backoff.max.ms"));
        let initial = self.time(&format!("{prefix}.backoff.ms")).min(max);
        Backoff { initial, max, is_quadratic: self.has(Behaviour::QuadraticBackoff) }
    }

    /// Returns the options for a topic that gets more partitions. A library's watcher then acts as a refresh of the
    /// metadata. Other runs do without it, because unlike the watcher, a refresh also finds new leaders.
    #[must_use]
    pub fn for_growing_topic(mut self) -> Self {
        if self.is("partitions.watch", "true")
            && let Some(interval) = self.optional_time("partitions.watch.interval.ms")
        {
            self.stated.set("metadata.max.age.ms", interval.as_millis());
        }
        self
    }

    /// Returns the time between refreshes of the metadata, if the properties set it under any library's key.
    pub fn stated_metadata_age(&self) -> Option<Duration> {
        self.is_stated("metadata.max.age.ms").then(|| self.time("metadata.max.age.ms"))
    }

    /// Adds the options that concern metadata and connections.
    pub fn cluster(&self, mut options: ClusterOptions) -> ClusterOptions {
        options.metadata_age_max = self.time("metadata.max.age.ms");
        options.stays_after_timeout = self.has(Behaviour::StaysAfterTimeout);
        options.reconnect_backoff = self.backoff("reconnect");
        options.connection.connect_timeout = self.time("socket.connection.setup.timeout.ms");
        // This is also how long a connection may be silent before the client replaces it.
        options.connection.request_timeout =
            if options.stays_after_timeout { UNLIMITED } else { self.time("request.timeout.ms") };

        let age_min = self.time("metadata.min.age.ms");
        if self.role == ClientRole::Producer && self.has(Behaviour::ProducerRefreshesOnTimer) {
            options.refresh_policy = RefreshPolicy::OnTimer;
        } else if self.has(Behaviour::RefreshesWhileDisconnected) {
            options.refresh_policy = RefreshPolicy::WhileDisconnected;
        } else if !age_min.is_zero() {
            options.refresh_policy = RefreshPolicy::NotBefore(age_min);
        }
        options
    }

    /// Returns how long the client uses its metadata if no error makes it ask again.
    pub fn metadata_age(&self) -> Duration {
        self.time("metadata.max.age.ms")
    }

    /// Returns the options of a producer without a transactional id.
    pub fn producer(&self) -> ProducerOptions {
        let acks = match self.text("acks") {
            "0" => Acks::None,
            "1" => Acks::Leader,
            _ => Acks::All,
        };
        let linger = self.time("linger.ms");
        let retries_max = self.number("retries");
        let mut in_flight_max = self.number("max.in.flight.requests.per.connection") as usize;
        let drops_idempotence = in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX
            && self.has(Behaviour::ManyRequestsDisableIdempotence)
            && !self.is_stated("enable.idempotence");
        let idempotent =
            self.is("enable.idempotence", "true") && acks == Acks::All && retries_max > 0 && !drops_idempotence;
        if idempotent && !self.is_stated("max.in.flight.requests.per.connection") {
            in_flight_max = IDEMPOTENT_IN_FLIGHT_MAX;
        }

        let request_timeout = self.produce_timeout();
        let mut delivery_timeout = self.time("delivery.timeout.ms");
        if !self.is_stated("delivery.timeout.ms") {
            delivery_timeout = delivery_timeout.max(linger + request_timeout);
        }
        let has_replication_timeout = !self.is_short || self.is_stated("replication.timeout.ms");
        let replication_timeout = if self.has(Behaviour::HalvesReplicationTimeout) {
            request_timeout / 2
        } else {
            self.optional_time("replication.timeout.ms").unwrap_or(request_timeout)
        };

        ProducerOptions {
            acks,
            idempotent,
            compression: Compression::from_name(&self.text("compression.type").to_lowercase()).unwrap_or_default(),
            batch_bytes: self.number("batch.size") as usize,
            request_bytes: self.number("max.request.size") as usize,
            linger,
            delivery_timeout,
            request_timeout,
            replication_timeout: has_replication_timeout.then_some(replication_timeout),
            retries_max,
            retry_backoff: self.backoff("retry"),
            in_flight_max,
            rules: self.send_rules(),
            buffer_records_max: self.limit("buffer.records"),
            buffer_bytes: self.number("buffer.memory") as usize,
            block_max: self.time("max.block.ms"),
            transaction_timeout: self.time("transaction.timeout.ms"),
            ..ProducerOptions::default()
        }
    }

    /// Returns how long the producer waits for a response.
    fn produce_timeout(&self) -> Duration {
        let timeout = self.time("request.timeout.ms");
        let delivery_timeout = self.time("delivery.timeout.ms");
        if self.has(Behaviour::AddsReplicationTimeout) {
            timeout + self.time("replication.timeout.ms")
        } else if self.has(Behaviour::DeliveryTimeoutEndsRequest) {
            timeout.min(delivery_timeout)
        } else if self.is_short && !self.is_stated("request.timeout.ms") {
            SHORT_REQUEST_TIMEOUT.min(delivery_timeout)
        } else {
            timeout
        }
    }

    fn send_rules(&self) -> SendRules {
        let mut rules = SendRules {
            pipelines_first_batch: self.has(Behaviour::PipelinesFirstBatch),
            seals_after_linger: self.has(Behaviour::SealsAfterLinger),
            batch_records_max: self.limit("batch.records"),
            overlooks_closed_connection: self.has(Behaviour::OverlooksClosedConnection),
            fails_when_full: self.is("buffer.blocks", "false"),
            ..SendRules::default()
        };
        if self.has(Behaviour::OneBatchAtATime) {
            rules.order = SendOrder::OneAtATime;
        } else if self.has(Behaviour::IndependentSends) {
            rules.order = SendOrder::Independent;
        } else if self.has(Behaviour::RetriesInReverse) {
            rules.order = SendOrder::LastFailedFirst;
        }
        if self.has(Behaviour::UnreachableLeaderCostsBatch) {
            rules.unreachable = UnreachableLeader::RetryBatch;
        } else if self.has(Behaviour::UnreachableLeaderCostsPartition) {
            rules.unreachable = UnreachableLeader::RetryPartition;
        }
        if self.has(Behaviour::FailsWithoutLeader) {
            // Sarama refreshes the metadata, and again when it then finds no leader in it.
            let refresh = self.time("metadata.retry.backoff.ms") * self.number("metadata.retries");
            rules.leader_lookup_timeout = Some((2 * refresh).min(UNLIMITED));
        }
        rules
    }

    /// Returns how long the application waits for its last records, if the producer itself might wait for ever.
    pub fn close_timeout(&self) -> Option<Duration> {
        (self.time("delivery.timeout.ms") == UNLIMITED).then_some(CLOSE_TIMEOUT)
    }

    /// Returns the options of a consumer without a group.
    pub fn consumer(&self) -> ConsumerOptions {
        let strategies = [("earliest", OffsetResetStrategy::Earliest), ("latest", OffsetResetStrategy::Latest)];
        let reset = strategies.into_iter().find(|(name, _)| self.is("auto.offset.reset", name));
        let reads_committed = self.is("isolation.level", "read_committed");
        ConsumerOptions {
            isolation_level: if reads_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::default() },
            auto_offset_reset: reset.map(|(_, strategy)| strategy),
            position_rules: PositionRules {
                ignores_truncation: self.has(Behaviour::IgnoresTruncation),
                never_resets: self.has(Behaviour::NeverResets),
                always_backs_off: self.has(Behaviour::FetchAlwaysBacksOff),
            },
            fetch_max_wait: self.time("fetch.max.wait.ms"),
            fetch_min_bytes: self.number("fetch.min.bytes") as i32,
            fetch_max_bytes: self.number("fetch.max.bytes") as i32,
            max_partition_fetch_bytes: self.number("max.partition.fetch.bytes") as i32,
            prefetches: !self.has(Behaviour::NoPrefetch),
            max_poll_records: self.number("max.poll.records") as usize,
            request_timeout: self.time("request.timeout.ms"),
            retry_backoff: self.backoff("retry"),
            check_crc: self.is("check.crcs", "true"),
            ..ConsumerOptions::default()
        }
    }

    /// Returns the options of a member of this share group.
    pub fn share_consumer(&self, group_id: &str) -> ShareConsumerOptions {
        let mut options = ShareConsumerOptions::new(group_id);
        if self.is("share.acknowledgement.mode", "explicit") {
            options.acknowledgement_mode = AcknowledgementMode::Explicit;
        }
        if self.is("share.acquire.mode", "record_limit") {
            options.acquire_mode = AcquireMode::RecordLimit;
        }
        ShareConsumerOptions {
            max_poll_interval: self.time("max.poll.interval.ms"),
            consumer: self.consumer(),
            ..options
        }
    }

    /// Returns the options of the classic rebalance protocol, whichever protocol `group.protocol` selects.
    pub fn classic_protocol(&self) -> ClassicProtocol {
        ClassicProtocol {
            session_timeout: self.time("session.timeout.ms"),
            heartbeat_interval: self.time("heartbeat.interval.ms"),
            assignors: self.assignors().iter().map(|assignor| assignor.model).collect(),
            revokes_without_commit: self.has(Behaviour::RevokesWithoutCommit),
            disconnects_from_coordinator: self.has(Behaviour::DisconnectsFromCoordinator),
        }
    }

    /// Returns whether a member processes records while its group rebalances, and then gives up partitions without
    /// having committed them.
    pub fn repeats_after_rebalance(&self) -> bool {
        // Spring's container commits in its rebalance listener.
        let commits_in_listener = self.library == Library::Spring && self.auto_commit_interval().is_none();
        let is_cooperative =
            self.is("group.protocol", "classic") && self.listed_assignors().iter().all(NamedAssignor::is_cooperative);
        is_cooperative && self.has(Behaviour::RevokesWithoutCommit) && !commits_in_listener
    }

    pub(crate) fn assignors(&self) -> Vec<NamedAssignor> {
        let mut assignors = self.listed_assignors();
        for assignor in &mut assignors {
            if let Some(name) = self.library.profile().assignor_names.get(assignor.name) {
                assignor.name = name.as_str();
            }
        }
        assignors
    }

    /// Returns the options of a member of this group. A static member has the name `client` in its `group.instance.id`.
    pub fn group(&self, group_id: &str, client: &str) -> GroupOptions {
        let remote_assignor = self.stated.get("group.remote.assignor").map(|name| name.trim().into());
        let protocol = match self.is("group.protocol", "consumer") {
            true => GroupProtocol::Consumer(ConsumerProtocol { remote_assignor }),
            false => GroupProtocol::Classic(self.classic_protocol()),
        };
        // The id in a file is often a placeholder such as `${HOSTNAME}`.
        let instance = |_| InstanceId::try_from(format!("instance-of-{}", client.replace(' ', "-")).as_str()).ok();
        GroupOptions {
            protocol,
            instance_id: self.stated.get("group.instance.id").and_then(instance),
            max_poll_interval: self.time("max.poll.interval.ms"),
            rebalance_timeout: self.optional_time("rebalance.timeout.ms"),
            auto_commit_interval: self.auto_commit_interval(),
            commits_in_background: self.has(Behaviour::CommitsInBackground),
            ..GroupOptions::new(group_id)
        }
    }

    /// Returns how long these timeouts may keep a client waiting for a node or a member that has failed.
    pub fn detection_time(&self) -> Duration {
        let timeouts = [
            "request.timeout.ms",
            "session.timeout.ms",
            "socket.connection.setup.timeout.ms",
            "metadata.max.age.ms",
            "fetch.max.wait.ms",
            "transaction.timeout.ms",
        ];
        let delivery = self.close_timeout().unwrap_or_else(|| self.time("delivery.timeout.ms"));
        delivery + timeouts.into_iter().map(|name| self.time(name)).sum::<Duration>()
    }

    /// Returns by how much the timeouts that the scenario sets exceed those for which the fixed deadlines of gregor's
    /// own tests allow.
    pub fn excess_time(&self) -> Duration {
        let set = SHORT_TIMEOUTS_MAX.into_iter().filter(|(name, _)| self.is_stated(name));
        set.map(|(name, allowed)| self.time(name).saturating_sub(Duration::from_millis(allowed))).sum()
    }

    /// Returns the names of all properties that have an effect on a Java client.
    pub fn property_names() -> impl Iterator<Item = &'static str> {
        settings::all().map(|setting| setting.name).filter(|name| Library::Java.profile().key(name).is_some())
    }
}
