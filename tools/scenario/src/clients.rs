//! Pure. The properties of Kafka's Java producer and consumer, as options of gregor's client.
//!
//! Defaults and conflicts follow `ProducerConfig.postProcessAndValidateIdempotenceConfigs`,
//! `KafkaProducer.configureDeliveryTimeout` and `ConsumerConfig` of Kafka 4.

use crate::{Defaults, InvalidValue, PropertyMap, error::unknown, properties::KeyUse};
use client::{
    AcknowledgementMode, AcquireMode, ShareConsumerOptions,
    cluster::ClusterOptions,
    consumer::{
        Assignor, ClassicProtocol, ConsumerOptions, ConsumerProtocol, GroupOptions, GroupProtocol, InstanceId,
        IsolationLevel, OffsetResetStrategy,
    },
    producer::{Acks, ProducerOptions},
    retry::Backoff,
};
use protocol::compression::Compression;
use std::time::Duration;

/// The valid values of a property.
#[derive(Clone, Copy)]
enum Values {
    AtLeast(i64),
    OneOf(&'static [&'static str]),
    Assignors,
    Name,
}

use Values::{Assignors, AtLeast, Name, OneOf};

const BOOLEAN: Values = OneOf(&["true", "false"]);

/// The properties that both clients use, each with Java's default.
const COMMON: &[(&str, Values, &str)] = &[
    ("metadata.max.age.ms", AtLeast(1), "300000"),
    ("reconnect.backoff.max.ms", AtLeast(0), "1000"),
    ("reconnect.backoff.ms", AtLeast(0), "50"),
    ("request.timeout.ms", AtLeast(1), "30000"),
    ("retry.backoff.max.ms", AtLeast(0), "1000"),
    ("retry.backoff.ms", AtLeast(0), "100"),
    ("socket.connection.setup.timeout.ms", AtLeast(1), "10000"),
];

const PRODUCER: &[(&str, Values, &str)] = &[
    ("acks", OneOf(&["all", "-1", "1", "0"]), "all"),
    ("batch.size", AtLeast(0), "16384"),
    ("buffer.memory", AtLeast(1), "33554432"),
    ("compression.type", OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]), "none"),
    ("delivery.timeout.ms", AtLeast(1), "120000"),
    ("enable.idempotence", BOOLEAN, "true"),
    ("linger.ms", AtLeast(0), "5"),
    ("max.block.ms", AtLeast(0), "60000"),
    ("max.in.flight.requests.per.connection", AtLeast(1), "5"),
    ("max.request.size", AtLeast(1), "1048576"),
    ("retries", AtLeast(0), "2147483647"),
    ("transaction.timeout.ms", AtLeast(1), "60000"),
];

const CONSUMER: &[(&str, Values, &str)] = &[
    ("auto.commit.interval.ms", AtLeast(1), "5000"),
    ("auto.offset.reset", OneOf(&["latest", "earliest", "none"]), "latest"),
    ("check.crcs", BOOLEAN, "true"),
    ("enable.auto.commit", BOOLEAN, "true"),
    ("fetch.max.bytes", AtLeast(1), "52428800"),
    ("fetch.max.wait.ms", AtLeast(1), "500"),
    ("fetch.min.bytes", AtLeast(1), "1"),
    ("group.id", Name, ""),
    ("group.instance.id", Name, ""),
    ("group.protocol", OneOf(&["classic", "consumer"]), "classic"),
    ("group.remote.assignor", OneOf(&["uniform", "range"]), ""),
    ("heartbeat.interval.ms", AtLeast(1), "3000"),
    ("isolation.level", OneOf(&["read_uncommitted", "read_committed"]), "read_uncommitted"),
    ("max.partition.fetch.bytes", AtLeast(1), "1048576"),
    ("max.poll.interval.ms", AtLeast(1), "300000"),
    ("max.poll.records", AtLeast(1), "500"),
    ("partition.assignment.strategy", Assignors, "range,cooperative-sticky"),
    ("session.timeout.ms", AtLeast(1), "45000"),
    ("share.acknowledgement.mode", OneOf(&["implicit", "explicit"]), "implicit"),
    ("share.acquire.mode", OneOf(&["batch_optimized", "record_limit"]), "batch_optimized"),
];

/// The defaults that [`Defaults::Short`] changes.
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

/// The properties that a run sets itself.
const REPLACED: &[&str] = &[
    "bootstrap.servers",
    "client.id",
    "client.rack",
    "key.deserializer",
    "key.serializer",
    "transactional.id",
    "value.deserializer",
    "value.serializer",
];

/// The other properties of the Java clients.
const NOT_MODELLED: &[&str] = &[
    "allow.auto.create.topics",
    "client.dns.lookup",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "config.providers",
    "connections.max.idle.ms",
    "default.api.timeout.ms",
    "enable.metrics.push",
    "exclude.internal.topics",
    "interceptor.classes",
    "metadata.max.idle.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "metric.reporters",
    "metrics.num.samples",
    "metrics.recording.level",
    "metrics.sample.window.ms",
    "partitioner.adaptive.partitioning.enable",
    "partitioner.availability.timeout.ms",
    "partitioner.class",
    "partitioner.ignore.keys",
    "receive.buffer.bytes",
    "send.buffer.bytes",
    "socket.connection.setup.timeout.max.ms",
    "transaction.two.phase.commit.enable",
];

/// librdkafka's names for properties that change what a failure costs, each with Java's.
const LIBRDKAFKA: [(&str, &str); 6] = [
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("message.send.max.retries", "retries"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
];

/// Returns Java's name for a property of librdkafka, or for one with a framework's prefix such as
/// `spring.kafka.producer.`.
pub(crate) fn java_name(name: &str) -> Option<&'static str> {
    let alias = LIBRDKAFKA.iter().find(|(alias, _)| *alias == name).map(|(_, java)| *java);
    let dotted = name.replace('-', ".");
    let is_prefixed = |key: &&str| {
        let prefix = dotted.strip_suffix(*key).unwrap_or_default();
        ["producer.", "consumer.", "properties.", "kafka."].iter().any(|end| prefix.ends_with(end))
    };
    alias.or_else(|| definitions(true, true).map(|(key, ..)| *key).find(is_prefixed))
}

/// Each assignor by its protocol name and by its Java class.
const ASSIGNORS: [(&str, &str, Assignor); 3] = [
    ("range", "RangeAssignor", Assignor::Range),
    ("roundrobin", "RoundRobinAssignor", Assignor::RoundRobin),
    ("cooperative-sticky", "CooperativeStickyAssignor", Assignor::CooperativeSticky),
];

fn definitions(produces: bool, consumes: bool) -> impl Iterator<Item = &'static (&'static str, Values, &'static str)> {
    let only_if = |is_on: bool, table: &'static [_]| if is_on { table } else { &[] };
    COMMON.iter().chain(only_if(produces, PRODUCER)).chain(only_if(consumes, CONSUMER))
}

/// Returns the properties of a client with these roles.
pub(crate) fn keys(produces: bool, consumes: bool) -> impl Iterator<Item = (&'static str, KeyUse)> {
    let used = definitions(produces, consumes).map(|(name, ..)| (*name, KeyUse::Used));
    let replaced = REPLACED.iter().map(|name| (*name, KeyUse::Replaced));
    used.chain(replaced).chain(NOT_MODELLED.iter().map(|name| (*name, KeyUse::NotModelled)))
}

/// Returns the name and Java's default of each property that only producers use, that only consumers use, or both.
pub(crate) fn documented() -> [Vec<(&'static str, &'static str)>; 3] {
    [PRODUCER, CONSUMER, COMMON].map(|table| table.iter().map(|(name, _, default)| (*name, *default)).collect())
}

fn assignors(list: &str) -> Result<Vec<Assignor>, String> {
    let parse = |name: &str| {
        let name = name.trim().trim_start_matches("org.apache.kafka.clients.consumer.");
        let found = ASSIGNORS.iter().find(|(short, class, _)| [*short, *class].contains(&name));
        let classes = ASSIGNORS.iter().map(|(_, class, _)| *class);
        found.map(|(.., assignor)| *assignor).ok_or_else(|| unknown("or unsupported assignor", name, classes))
    };
    list.split(',').map(parse).collect()
}

/// Checks the value of a property that a client uses.
pub(crate) fn check_value(name: &str, value: &str) -> Result<(), String> {
    let value = value.trim();
    match definitions(true, true).find(|(key, ..)| *key == name).map(|(_, values, _)| *values) {
        Some(AtLeast(least)) if !value.parse::<i64>().is_ok_and(|number| number >= least) => {
            Err(format!("invalid {name} '{value}': write a whole number of at least {least}"))
        }
        Some(OneOf(valid)) if !valid.contains(&value.to_lowercase().as_str()) => {
            Err(format!("invalid {name} '{value}': write one of {}", valid.join(", ")))
        }
        Some(Name) if value.is_empty() => Err(format!("{name} is empty: write a name, or remove the key")),
        Some(Assignors) => assignors(value).map(drop),
        _ => Ok(()),
    }
}

/// The validated properties of a workload's clients, with their defaults.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    properties: PropertyMap,
    defaults: Defaults,
}

impl ClientOptions {
    pub(crate) fn new(properties: PropertyMap, defaults: Defaults) -> Self {
        Self { properties, defaults }
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        let short = SHORT.iter().find(|(key, _)| self.defaults == Defaults::Short && *key == name);
        let java = || definitions(true, true).find(|(key, ..)| *key == name).expect("the property is defined").2;
        let given = self.properties.get(name).map(|value| value.trim());
        given.or(short.map(|(_, value)| *value)).unwrap_or_else(java)
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.text(name).eq_ignore_ascii_case(value)
    }

    /// Returns a number, limited to Java's `int`, so that sums of times cannot overflow.
    fn number(&self, name: &str) -> u32 {
        self.text(name).parse::<u64>().expect("the property was validated").min(i32::MAX as u64) as u32
    }

    fn time(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name).into())
    }

    fn backoff(&self, prefix: &str) -> Backoff {
        let max = self.time(&format!("{prefix}.backoff.max.ms"));
        Backoff::new(self.time(&format!("{prefix}.backoff.ms")).min(max), max)
    }

    /// Adds the options that concern metadata and connections.
    pub fn cluster(&self, mut options: ClusterOptions) -> ClusterOptions {
        options.metadata_age_max = self.time("metadata.max.age.ms");
        options.reconnect_backoff = self.backoff("reconnect");
        options.connection.connect_timeout = self.time("socket.connection.setup.timeout.ms");
        options.connection.request_timeout = self.time("request.timeout.ms");
        options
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
        let mut request_timeout = self.time("request.timeout.ms");
        let mut delivery_timeout = self.time("delivery.timeout.ms");
        if !self.properties.contains_key("request.timeout.ms") {
            let default = if self.defaults == Defaults::Short { SHORT_REQUEST_TIMEOUT } else { request_timeout };
            request_timeout = default.min(delivery_timeout);
        }
        if !self.properties.contains_key("delivery.timeout.ms") {
            delivery_timeout = delivery_timeout.max(linger + request_timeout);
        }
        ProducerOptions {
            acks,
            idempotent: self.is("enable.idempotence", "true") && acks == Acks::All && retries_max > 0,
            compression: Compression::from_name(&self.text("compression.type").to_lowercase()).unwrap_or_default(),
            batch_bytes: self.number("batch.size") as usize,
            request_bytes: self.number("max.request.size") as usize,
            linger,
            delivery_timeout,
            request_timeout,
            replication_timeout: (self.defaults != Defaults::Short).then_some(request_timeout),
            retries_max,
            retry_backoff: self.backoff("retry"),
            in_flight_max: self.number("max.in.flight.requests.per.connection") as usize,
            buffer_bytes: self.number("buffer.memory") as usize,
            block_max: self.time("max.block.ms"),
            transaction_timeout: self.time("transaction.timeout.ms"),
            ..ProducerOptions::default()
        }
    }

    /// Returns the options of a consumer without a group.
    pub fn consumer(&self) -> ConsumerOptions {
        let strategies = [("earliest", OffsetResetStrategy::Earliest), ("latest", OffsetResetStrategy::Latest)];
        let reset = strategies.into_iter().find(|(name, _)| self.is("auto.offset.reset", name));
        let reads_committed = self.is("isolation.level", "read_committed");
        ConsumerOptions {
            isolation_level: if reads_committed { IsolationLevel::ReadCommitted } else { IsolationLevel::default() },
            auto_offset_reset: reset.map(|(_, strategy)| strategy),
            fetch_max_wait: self.time("fetch.max.wait.ms"),
            fetch_min_bytes: self.number("fetch.min.bytes") as i32,
            fetch_max_bytes: self.number("fetch.max.bytes") as i32,
            max_partition_fetch_bytes: self.number("max.partition.fetch.bytes") as i32,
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
            assignors: assignors(self.text("partition.assignment.strategy")).expect("the property was validated"),
        }
    }

    /// Returns the options of a member of this group. `client` is appended to a `group.instance.id`.
    pub fn group(&self, group_id: &str, client: i32) -> GroupOptions {
        let remote_assignor = self.properties.get("group.remote.assignor").map(|name| name.trim().into());
        let protocol = match self.is("group.protocol", "consumer") {
            true => GroupProtocol::Consumer(ConsumerProtocol { remote_assignor }),
            false => GroupProtocol::Classic(self.classic_protocol()),
        };
        // The id in a file is often a placeholder such as `${HOSTNAME}`.
        let instance = |_| InstanceId::try_from(format!("instance-of-client-{client}").as_str()).ok();
        GroupOptions {
            protocol,
            instance_id: self.properties.get("group.instance.id").and_then(instance),
            max_poll_interval: self.time("max.poll.interval.ms"),
            auto_commit_interval: self.is("enable.auto.commit", "true").then(|| self.time("auto.commit.interval.ms")),
            ..GroupOptions::new(group_id)
        }
    }

    /// Returns how long these timeouts may keep a client waiting for a node or a member that has failed.
    pub fn detection_time(&self) -> Duration {
        let timeouts = [
            "delivery.timeout.ms",
            "request.timeout.ms",
            "session.timeout.ms",
            "socket.connection.setup.timeout.ms",
            "metadata.max.age.ms",
            "fetch.max.wait.ms",
            "transaction.timeout.ms",
        ];
        timeouts.into_iter().map(|name| self.time(name)).sum()
    }

    /// Returns by how much the timeouts that the scenario sets exceed those for which the fixed deadlines of gregor's
    /// own tests allow.
    pub fn excess_time(&self) -> Duration {
        let set = SHORT_TIMEOUTS_MAX.into_iter().filter(|(name, _)| self.properties.contains_key(*name));
        set.map(|(name, allowed)| self.time(name).saturating_sub(Duration::from_millis(allowed))).sum()
    }

    /// Returns the names of all properties that have an effect on a client.
    pub fn property_names() -> impl Iterator<Item = &'static str> {
        definitions(true, true).map(|(name, ..)| *name)
    }

    /// Returns whether a client starts with these properties.
    pub fn is_valid(&self, is_transactional: bool) -> bool {
        self.check(is_transactional).is_ok()
    }

    /// Rejects the values and combinations with which the Java clients do not start.
    pub(crate) fn check(&self, is_transactional: bool) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        for (name, value) in self.properties.iter() {
            check_value(name, value).map_err(|message| InvalidValue::at(&[name], message))?;
        }
        let producer = self.producer();
        let is_set = |name| self.properties.contains_key(name);
        if !producer.idempotent && is_transactional {
            return fail("acks", "transactions need acks=all, retries and idempotence: remove the other values");
        }
        if !producer.idempotent && is_set("enable.idempotence") && self.is("enable.idempotence", "true") {
            return fail("enable.idempotence", "idempotence needs acks=all and retries: remove enable.idempotence");
        }
        if producer.idempotent && producer.in_flight_max > 5 {
            let message = "idempotence allows at most 5 requests in flight: write 5, or enable.idempotence=false";
            return fail("max.in.flight.requests.per.connection", message);
        }
        if is_set("request.timeout.ms") && producer.delivery_timeout < producer.linger + producer.request_timeout {
            return fail("delivery.timeout.ms", "delivery.timeout.ms must be at least linger.ms + request.timeout.ms");
        }
        if self.is("group.protocol", "consumer") {
            let classic = ["session.timeout.ms", "heartbeat.interval.ms", "partition.assignment.strategy"];
            if let Some(key) = classic.into_iter().find(|key| is_set(key)) {
                return fail(key, &format!("{key} cannot be set with group.protocol=consumer: remove one of them"));
            }
        } else if is_set("group.remote.assignor") {
            return fail("group.remote.assignor", "group.remote.assignor needs group.protocol=consumer");
        }
        if self.time("heartbeat.interval.ms") >= self.time("session.timeout.ms") {
            return fail("session.timeout.ms", "heartbeat.interval.ms must be lower than session.timeout.ms");
        }
        Ok(())
    }
}
