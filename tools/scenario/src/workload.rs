//! Pure. The workloads of a scenario: sets of clients with the same behaviour.

use crate::{
    ClientOptions, CopiedProperties, Defaults, DistinctOutputs, InvalidValue, Library, OutputCounts, PoisonHandling,
    PropertyMap, RecordFormat, RecordHandling, Scenario, SchemaFile, TimeSpan, TransactionSpec,
    clients::keys::ClientKeys,
    error::unknown,
    is_default, is_one, one,
    properties::{KeyUse, PropertyOwner},
};
use client::{consumer::GroupProtocol, producer::Acks};
use collections::SortedMap;
use history::event::RecordTag;
use metadata::config::broker_keys;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const CLIENTS_MAX: i32 = 200;
const RATE_PER_S: u32 = 20;
const RATE_PER_S_MAX: u32 = 100_000;
/// Such a record crosses the longest `rack_delay` in half of the default request timeout.
const RECORD_BYTES_MAX: u32 = 20_000_000;
/// The most bytes of values that a scenario may write to all replicas together. Simulated disks are in memory.
const STORED_BYTES_MAX: f64 = 1e9;
const LIGHT_BYTES_PER_S_MAX: u64 = 100_000;
const PROCESSING_TIME_MAX: Duration = Duration::from_secs(3_600);
/// A pipeline reads all committed records in batches of its own size, and commits offsets in its transactions.
const IGNORED_BY_PIPELINE: [&str; 13] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "check.crcs",
    "enable.auto.commit",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "isolation.level",
    "max.block.ms",
    "max.partition.fetch.bytes",
    "max.poll.records",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];
/// A consumer without a group always starts at the beginning.
const IGNORED_WITHOUT_GROUP: [&str; 15] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "max.poll.interval.ms",
    "partition.assignment.strategy",
    "partitions.watch",
    "partitions.watch.interval.ms",
    "session.timeout.ms",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];
/// A share consumer has no offsets, and its group sets the rest (`ShareConsumerConfig`).
const IGNORED_BY_SHARE_GROUP: [&str; 11] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "isolation.level",
    "max.partition.fetch.bytes",
    "partition.assignment.strategy",
    "session.timeout.ms",
];

/// A set of clients with the same behaviour. Each client has its own host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    /// The behaviour of the clients.
    pub kind: WorkloadKind,
    /// The topic that the clients use. Only a service that reads no topic omits it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub topic: String,
    /// The number of clients, or of a service's instances. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The records per second that each producer sends. The default is 20.
    #[serde(default = "default_rate", skip_serializing_if = "is_default_rate")]
    pub rate_per_s: u32,
    /// Whether a producer waits for the result of each record before it sends the next.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits: bool,
    /// For gregor's own use: makes producers pause, so that partitions are idle at times. With 4 seconds, a producer
    /// sends for 2 seconds and pauses for 4, until the timeline ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub silence: TimeSpan,
    /// For gregor's own use: makes a producer write timestamps out of order. Each is ahead of the producer's clock by a
    /// random time up to this one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timestamp_spread: TimeSpan,
    /// The number of records after which a producer stops. The default is no limit; for a service's input it is 24,
    /// or the number of samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The size of each value of a `produce` or `transact` client, from 12 bytes, the default, to 20 MB. Values do not
    /// compress. If the workload then writes more than 100 KB/s, it stops when the timeline ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_bytes: Option<u32>,
    /// The time that a `group`, `share` or `consume` client takes for each record, such as `"100ms"`. It processes all
    /// records of one poll before it polls again. The default is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub processing_time: TimeSpan,
    /// The records that the members of a consumer group or a share group cannot process, such as
    /// `[5, 20]`. Each producer counts its records from 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub poison: Vec<u64>,
    /// What a member does with a `poison` record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_poison: PoisonHandling,
    /// Whether the members of a share group renew their locks after half of the lock duration (KIP-1222).
    #[serde(default, skip_serializing_if = "is_default")]
    pub renews: bool,
    /// The configs of a share group, such as `share.delivery.count.limit` or `errors.deadletterqueue.topic.name`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group_properties: PropertyMap,
    /// The number of distinct record keys. With keys, some records are tombstones, except in a service's input. By
    /// default records have no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u32>,
    /// Whether group members commit offsets after or before they process the records, or what a service promises.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delivers: DeliverySemantics,
    /// For gregor's own use: whether group members keep leaving, crashing, stalling and rejoining, and vary how they
    /// commit. The timeline then starts without waiting for the group's first commit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub churn: bool,
    /// For gregor's own use: whether each new member chooses at random between the classic protocol and the consumer
    /// protocol (KIP-848).
    #[serde(default, skip_serializing_if = "is_default")]
    pub mixed_protocols: bool,
    /// The regular expression with which group members subscribe. By default they subscribe to the topic by name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// The [client library](client-libraries.md) whose behaviour, keys and defaults the clients have, such as
    /// `"librdkafka"`, `"spring"` or `"sarama"`. The default is `"java"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub library: Option<Library>,
    /// The path of a `producer.properties` or `consumer.properties`, relative to the scenario file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// The keys of the clients' `library`, such as `acks`. They override those of `config`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub properties: PropertyMap,
    /// For gregor's own use: the simulator writes this when it saves a run. It copies the properties from the file that
    /// `config` names into the saved scenario, and notes here where they came from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_from: Option<CopiedProperties>,
    /// The ids of the brokers in `bootstrap.servers`, such as `[1]`. A process that starts must reach one of them, and
    /// learns the others from it. The default is all brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bootstrap: Vec<i32>,
    /// The quotas that the brokers enforce on these clients, such as `{ producer_byte_rate = 50000 }`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quotas: crate::ClientQuotas,
    /// The transactions of `transact` and `pipeline` clients.
    #[serde(default, skip_serializing_if = "is_default")]
    pub transactions: TransactionSpec,
    /// For a service's input: the value of each record. `{id}` becomes an id such as `gr-000007`, `{number}` a
    /// numeric one, and `{uuid}` a UUID. The default is the id. Each record also has its id in the header `gregor-id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// For a service's input: several values, which the records take in turn.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    /// For a service's input: the path of a file whose lines are the `values`, relative to the scenario file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<String>,
    /// For a service's input: the field of each JSON value that gets the record's id, such as `order.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_field: Option<String>,
    /// For a service's input: the field of each JSON value that is the record's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_field: Option<String>,
    /// For a service's input: the key of each record, written like `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// For a service's input: the headers of each record or request, as `"NAME: VALUE"`. A value is written like `value`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    /// For a service's input: how each value is serialized.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value_format: RecordFormat,
    /// For a service's input: how each key is serialized.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key_format: RecordFormat,
    /// For a service's input: the schema in which the JSON values are written. It is the path of an `.avsc`, `.proto` or
    /// `.json` file, relative to the scenario file, or a table with such a `name` and the file's `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_schema: Option<SchemaFile>,
    /// For a service's input: the schema in which the keys are written, in the form of `value_schema`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_schema: Option<SchemaFile>,
    /// For a service's input: whether a few records are sent whenever the service has fetched the previous ones. This
    /// replaces `rate_per_s`, and makes failures repeat more often.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lockstep: bool,
    /// The service's program and its arguments, run in the working directory. It gets `KAFKA_BOOTSTRAP_SERVERS`,
    /// `SCHEMA_REGISTRY_URL`, `GREGOR_INSTANCE` and `GREGOR_RUN_DIR`, and without a `topic` the file `GREGOR_INPUT` with
    /// one value in each line. `{bootstrap}`, `{broker}`, `{broker_port}`, `{registry}`, `{instance}` and `{input}`
    /// expand in arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// For a service without a `topic`: the URL to which each input is sent, such as `"http://localhost:{port}/orders"`.
    /// A method may precede it; the default is POST. `{port}` is a free port, which the service gets as `PORT`, or as
    /// `{port}` in an argument. An input that gets a 2xx status must reach the output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input_url: Option<String>,
    /// Whether gregor serves a webhook, at `WEBHOOK_URL` or `{webhook}` in an argument. Its calls are outputs, and have
    /// the name `"(webhook)"` in `expected`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub webhook: bool,
    /// The webhook's port on `localhost`, for a service that calls a fixed address. Such runs never overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_port: Option<u16>,
    /// The body of the webhook's successful responses. The default is `"{}"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_response: Option<String>,
    /// The topics that the service writes. Their committed records are searched for the ids of the input.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// Those of the `output` topics that get the records which the service cannot process. They may stay empty, and a
    /// record in one makes up for a missing output.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead_letter: Vec<String>,
    /// Sets of `output` topics that count as one, because an output may go to any of them: `[["approved", "declined"]]`.
    /// In `expected`, such a set has the name `"approved,declined"`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<Vec<String>>,
    /// Whether the service promises that the outputs of one key are in the order of its inputs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered: bool,
    /// Whether the service promises no duplicate of an input that it has received only once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_retry_duplicates: bool,
    /// Whether the group members and transactions of a killed or paused instance last until their timeouts. By default
    /// gregor ends them at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits_for_timeouts: bool,
    /// A port on `localhost` that also leads to the brokers, for a service whose bootstrap address is fixed. Such runs
    /// never overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Whether the service connects with TLS. The CA's certificate is in the PEM file `GREGOR_CA_FILE`, or `{ca}` in an
    /// argument.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: bool,
    /// Whether the service may log in with SASL. PLAIN and OAUTHBEARER accept any credentials.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sasl: bool,
    /// The SCRAM users as which the service may log in, each as `"NAME:PASSWORD"`. They imply `sasl`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// How long the service may take to start and to fetch its input. The default is 30 s, or `settles_within` if that
    /// is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_timeout: Option<TimeSpan>,
    /// Whether the service's groups already have offsets, at the start of the input, as after an earlier deployment. A
    /// group that only a restarted process names has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub committed_offsets: bool,
    /// The servers whose connections get faults, each as `HOST:PORT` or as a URL. In the service's command, `{database}`
    /// is the first with the address of gregor's proxy, and `{database2}` the second. With `PORT=` before an address, the
    /// proxy listens on that port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<String>,
    /// A command that gives the service one input, such as a row in its outbox. It gets the value on standard input and
    /// the id as `{id}`, and must exit with 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub input_command: Vec<String>,
    /// A command that resets the service's external state before each run. Such runs overlap only if it or a database's
    /// address has `{run}`, a number that no other run has at the same time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup: Vec<String>,
    /// A command that prints one line for each side effect of the service. The lines are judged like output records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
    /// A command that must exit with 0 once the service has finished. It reads the committed input as JSON lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub check: Vec<String>,
    /// How many outputs each input has, by topic or for `"(effects)"`: `{ invoices = 1 }`, or a table with a number for
    /// each id. By default a run without faults measures this first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<crate::schema::Table<OutputCounts>>")]
    pub expected: Option<SortedMap<String, OutputCounts>>,
    /// For gregor's own use: how the outputs of one input differ, under the names of `expected`. Two runs without faults
    /// measure this.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(with = "crate::schema::Table<DistinctOutputs>")]
    pub distinct: SortedMap<String, DistinctOutputs>,
}

fn default_rate() -> u32 {
    RATE_PER_S
}

fn is_default_rate(rate: &u32) -> bool {
    *rate == RATE_PER_S
}

impl Workload {
    /// Returns one client with the default behaviour of its kind.
    pub fn new(kind: WorkloadKind, topic: &str) -> Self {
        Self {
            kind,
            topic: topic.into(),
            clients: 1,
            rate_per_s: RATE_PER_S,
            waits: false,
            silence: TimeSpan::default(),
            timestamp_spread: TimeSpan::default(),
            records: None,
            record_bytes: None,
            processing_time: TimeSpan::default(),
            poison: Vec::new(),
            on_poison: PoisonHandling::default(),
            renews: false,
            group_properties: PropertyMap::new(),
            keys: None,
            delivers: DeliverySemantics::default(),
            churn: false,
            mixed_protocols: false,
            pattern: None,
            library: None,
            config: None,
            copied_from: None,
            properties: PropertyMap::new(),
            bootstrap: Vec::new(),
            quotas: crate::ClientQuotas::default(),
            transactions: TransactionSpec::default(),
            value: None,
            values: Vec::new(),
            samples: None,
            id_field: None,
            key_field: None,
            key: None,
            headers: Vec::new(),
            value_format: RecordFormat::default(),
            key_format: RecordFormat::default(),
            value_schema: None,
            key_schema: None,
            lockstep: false,
            command: Vec::new(),
            input_url: None,
            webhook: false,
            webhook_port: None,
            webhook_response: None,
            output: Vec::new(),
            dead_letter: Vec::new(),
            any_of: Vec::new(),
            ordered: false,
            no_retry_duplicates: false,
            waits_for_timeouts: false,
            port: None,
            tls: false,
            sasl: false,
            users: Vec::new(),
            start_timeout: None,
            committed_offsets: false,
            databases: Vec::new(),
            input_command: Vec::new(),
            setup: Vec::new(),
            effects: Vec::new(),
            check: Vec::new(),
            expected: None,
            distinct: SortedMap::new(),
        }
    }

    /// Returns the library that the clients follow, named or by default.
    pub fn library(&self) -> Library {
        self.library.unwrap_or_default()
    }

    pub(crate) fn property_owner(&self) -> PropertyOwner {
        let kind = self.kind;
        PropertyOwner::Client(ClientKeys {
            library: self.library,
            produces: kind.produces(),
            consumes: kind.consumes(),
            ignored: kind.ignored_settings(),
        })
    }

    /// Sets a key of the library, and removes its other names.
    pub fn set_property(&mut self, name: &str, value: &str) {
        if let Some(key) = self.library().profile().key(name) {
            self.properties.retain(|own, _| key.names().all(|alias| alias != own));
        }
        self.properties.set(name, value);
    }

    /// Returns whether the clients produce until the end of the run, so that they must make progress after the faults.
    pub fn is_endless(&self) -> bool {
        self.records.is_none() && !self.is_heavy()
    }

    /// Returns whether the clients write so much that they stop with the timeline. During the recovery they could fill
    /// the memory, or keep a distant replica from ever catching up.
    pub fn is_heavy(&self) -> bool {
        let records_per_s = u64::from(self.rate_per_s) * self.clients as u64;
        self.record_bytes.is_some_and(|bytes| u64::from(bytes) * records_per_s > LIGHT_BYTES_PER_S_MAX)
    }

    /// Returns whether the clients take time for each record. They may then fall behind for good in a healthy cluster,
    /// which shows as `lag` and `unread`.
    pub fn is_slow(&self) -> bool {
        !self.processing_time.0.is_zero()
    }

    /// Returns whether the clients are producers whose retries can write a record twice.
    pub fn retries_without_idempotence(&self, defaults: Defaults) -> bool {
        if self.kind != WorkloadKind::Produce {
            return false;
        }
        let producer = self.options(defaults).producer();
        !producer.idempotent && producer.retries_max > 0 && producer.acks != Acks::None
    }

    /// Returns whether the clients are members whose records in progress go to another member after a crash.
    pub fn repeats_after_crash(&self) -> bool {
        matches!(self.kind, WorkloadKind::Group | WorkloadKind::Share) && self.delivers != DeliverySemantics::AtMostOnce
    }

    /// Returns the options of the clients. The workload must be valid.
    pub fn options(&self, defaults: Defaults) -> ClientOptions {
        ClientOptions::new(self, defaults)
    }

    /// Returns the group of a `streams` workload, with which the names of its internal topics start.
    pub fn streams_group(&self) -> String {
        format!("streams-of-{}", self.topic)
    }

    /// Removes the properties that this kind of client does not use.
    pub fn retain_used_properties(&mut self) {
        let owner = self.property_owner();
        self.properties.retain(|name, _| owner.classify(name) == KeyUse::Used);
    }
}

/// The behaviours that a workload's clients can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WorkloadKind {
    /// Produces records at a fixed rate, to the partitions of their `keys`, or else to all in turn.
    Produce,
    /// Consumes all partitions from the beginning, without a group.
    Consume,
    /// For gregor's own use: repeatedly consumes the whole topic from the beginning.
    Reread,
    /// Consumes as a member of a group, and commits offsets. The timeline starts after its first commit.
    Group,
    /// Consumes as a member of a share group (KIP-932), and acknowledges each record. The group starts at offset 0.
    Share,
    /// Writes to several partitions in transactions, commits or aborts them, and reads in between.
    Transact,
    /// Consumes as a group member, and writes each record's output and the group's offsets in one transaction.
    Pipeline,
    /// Your own program, as real processes. The `produce` workloads write its input.
    Service,
    /// For gregor's own use: misbehaves on purpose: sends malformed or incomplete requests, and leaves responses
    /// unread.
    Raw,
    /// For gregor's own use: retries old batches of idempotent producers, sends outdated producer epochs and markers, and
    /// describes producers. If the topic sets `max.message.bytes`, it also changes the topic's limits and exceeds them.
    Resend,
    /// For gregor's own use: copies the topic and its groups as `gregor mirror` does, to names that start with `copy-`, and
    /// promotes the copy.
    Mirror,
    /// For gregor's own use: repeatedly deletes and recreates the topic, and produces to it while it exists.
    Recreate,
    /// For gregor's own use: reassigns the topic's partitions, cancels reassignments, and requests preferred leader
    /// elections.
    Reassign,
    /// For gregor's own use: changes the topic's `min.insync.replicas`.
    Reconfigure,
    /// For gregor's own use: deletes the topic's oldest records.
    DeleteRecords,
    /// For gregor's own use: adds partitions to the topic, one at a time.
    Grow,
    /// For gregor's own use: throttles the topic's replication from time to time.
    Throttle,
    /// For gregor's own use: requests changes of voters, reassignments and elections that the controller has to refuse.
    InvalidAdmin,
    /// For gregor's own use: commits offsets without joining a group, in every version of OffsetCommit, and fetches
    /// them.
    Commit,
    /// For gregor's own use: joins a group with any protocol, and commits, fetches and deletes its offsets, often with an
    /// outdated identity or that of another member.
    Impostor,
    /// For gregor's own use: lists and describes groups and transactions, and looks up offsets and leader epochs, as a
    /// monitoring tool does.
    Inspect,
    /// For gregor's own use: asks all replicas of the topic for offsets of every kind, for the ends of leader epochs, and
    /// for records at arbitrary offsets.
    Lookup,
    /// For gregor's own use: asks random brokers to describe the cluster, its topics and their configs.
    Describe,
    /// For gregor's own use: reads, joins groups and ends transactions as a careless client library might. It goes to
    /// any broker that a response names, may never give up its partitions, retries without a backoff, and sends
    /// outdated epochs.
    Minimal,
    /// For gregor's own use: is a process of a careless Kafka Streams application in the group `streams-of-TOPIC`
    /// (KIP-1071). It reads no records.
    Streams,
    /// For gregor's own use: sends the requests of transactional producers in any order, with earlier producer epochs
    /// too, and repeats old ones. Its transactions include partitions of the topic, but have no records.
    Zombie,
    /// For gregor's own use: in a secured cluster, sends requests of many kinds as users whose permissions change.
    Tenant,
    /// For gregor's own use: in a secured cluster, keeps granting and revoking the permissions of the `tenant`
    /// workload, and deletes and recreates one of its users.
    Acls,
    /// For gregor's own use: in a secured cluster, sets and removes quotas. `rate_per_s` is the rate that clients must
    /// still reach.
    Quotas,
}

impl WorkloadKind {
    /// Returns whether this is an admin workload or a tenant. Both stop when the faults end, and are never killed.
    pub fn is_operator(self) -> bool {
        match self {
            Self::Produce | Self::Consume | Self::Reread | Self::Group | Self::Share | Self::Raw => false,
            Self::Transact | Self::Pipeline | Self::Service | Self::Lookup | Self::Describe => false,
            Self::Tenant | Self::Acls | Self::Quotas | Self::InvalidAdmin => true,
            Self::Commit | Self::Impostor | Self::Inspect | Self::Minimal | Self::Zombie => true,
            Self::Recreate | Self::Reassign | Self::Reconfigure | Self::DeleteRecords | Self::Grow | Self::Throttle => {
                true
            }
            Self::Resend | Self::Streams => true,
            Self::Mirror => false,
        }
    }

    /// Returns whether the clients have a producer.
    pub fn produces(self) -> bool {
        matches!(self, Self::Produce | Self::Transact | Self::Pipeline | Self::Recreate)
    }

    /// Returns whether the clients have a consumer.
    pub fn consumes(self) -> bool {
        matches!(self, Self::Consume | Self::Reread | Self::Group | Self::Pipeline | Self::Share)
    }

    /// Returns whether the clients are members of a consumer group or of a share group.
    pub fn joins_group(self) -> bool {
        self.joins_consumer_group() || self == Self::Share
    }

    /// Returns whether the clients are members of a consumer group.
    pub fn joins_consumer_group(self) -> bool {
        matches!(self, Self::Group | Self::Pipeline)
    }

    /// Returns whether `client-restart` can stop such a client.
    pub fn stops_gracefully(self) -> bool {
        matches!(self, Self::Produce | Self::Consume | Self::Group | Self::Share)
    }

    /// Returns what a report calls such a client.
    pub fn role(self) -> &'static str {
        match self {
            Self::Produce | Self::Transact => "producer",
            Self::Consume | Self::Reread | Self::Group | Self::Share => "consumer",
            Self::Pipeline => "pipeline",
            Self::Service => "service",
            Self::Raw => "raw client",
            Self::Tenant => "tenant",
            Self::Mirror => "copier",
            _ => "admin",
        }
    }

    pub(crate) fn ignored_settings(self) -> &'static [&'static str] {
        match self {
            Self::Transact => &["max.block.ms"],
            Self::Pipeline => &IGNORED_BY_PIPELINE,
            Self::Consume | Self::Reread => &IGNORED_WITHOUT_GROUP,
            Self::Group => &["share.acknowledgement.mode", "share.acquire.mode"],
            Self::Share => &IGNORED_BY_SHARE_GROUP,
            _ => &[],
        }
    }
}

/// The delivery semantics of a group's members, or of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DeliverySemantics {
    /// Members commit after processing, so a crash in between causes reprocessing. This is the default.
    #[default]
    AtLeastOnce,
    /// Members commit before processing, and skip the records whose commit was not acknowledged.
    AtMostOnce,
    /// Only for a service: each input has its outputs once.
    ExactlyOnce,
}

impl Scenario {
    pub(crate) fn check_workload(&self, workload: &Workload) -> Result<(), InvalidValue> {
        use WorkloadKind::{Acls, Quotas, Tenant};
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        if workload.topic.is_empty() && workload.kind != WorkloadKind::Service {
            return fail("kind", "'topic' is missing: each workload needs topic = \"NAME\"".into());
        }
        if let Some(name) = workload.topics().find(|name| !name.is_empty() && self.topic(name).is_none()) {
            return fail("topic", unknown("topic", name, self.topics.iter().map(|topic| topic.name.as_str())));
        }
        if !(1..=CLIENTS_MAX).contains(&workload.clients) {
            return fail("clients", format!("'clients' must be from 1 to {CLIENTS_MAX}"));
        }
        if !(1..=RATE_PER_S_MAX).contains(&workload.rate_per_s) {
            return fail("rate_per_s", format!("'rate_per_s' must be from 1 to {RATE_PER_S_MAX}"));
        }
        if workload.processing_time.0 > PROCESSING_TIME_MAX {
            return fail("processing_time", "'processing_time' must be at most 1h".into());
        }
        let brokers = self.cluster.brokers;
        if let Some(id) = workload.bootstrap.iter().find(|id| !(1..=brokers).contains(*id)) {
            return fail("bootstrap", format!("broker {id} does not exist: write ids from 1 to {brokers}"));
        }
        self.check_record_bytes(workload).or_else(|message| fail("record_bytes", message))?;
        if matches!(workload.kind, Tenant | Acls | Quotas) && !self.cluster.secured {
            return fail("kind", "this workload needs users: write secured = true in [cluster]".into());
        }
        if let Some(Err(error)) = workload.pattern.as_deref().map(regex::Regex::new) {
            let reason = error.to_string();
            return fail("pattern", format!("invalid pattern: {}", reason.lines().last().unwrap_or_default()));
        }
        if workload.kind == WorkloadKind::Group && workload.delivers == DeliverySemantics::ExactlyOnce {
            return fail("delivers", "a group has no transactions: write kind = \"pipeline\"".into());
        }
        if self.service().is_some() {
            self.check_beside_service(workload)?;
        }
        let options = workload.options(self.cluster.defaults);
        options.check(workload.is_transactional()).map_err(|invalid| invalid.within("properties"))?;
        self.check_library(workload, &options)?;
        self.check_transactions(workload).or_else(|message| fail("transactions", message))?;
        if workload.kind == WorkloadKind::Share {
            self.check_share_workload(workload)?;
        }
        if self.generated.is_some() {
            return Ok(());
        }
        if let Some((key, _)) = [("keys", workload.keys == Some(0)), ("records", workload.records == Some(0))]
            .into_iter()
            .find(|(_, is_zero)| *is_zero)
        {
            return fail(key, format!("'{key}' must be at least 1: raise it, or remove it"));
        }
        self.check_against_servers(workload, &options)
    }

    /// Rejects what the profile of a workload's library does not model.
    fn check_library(&self, workload: &Workload, options: &ClientOptions) -> Result<(), InvalidValue> {
        use WorkloadKind::{Consume, Group, Produce};
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        let library = workload.library();
        if workload.library.is_some() && self.service().is_some() {
            return fail("library", "a service brings its own client library: remove 'library'".into());
        }
        if !matches!(library, Library::Java | Library::Spring) && !matches!(workload.kind, Produce | Consume | Group) {
            let message = format!(
                "the profile of {library} has only the kinds produce, consume and group: test your program as a service"
            );
            return fail("library", message);
        }
        if workload.kind != Group {
            return Ok(());
        }

        let handling = options.record_handling();
        let commits_itself = workload.churn || workload.delivers == DeliverySemantics::AtMostOnce;
        if commits_itself && handling != RecordHandling::default() {
            return fail("library", format!("{library} decides when to commit: remove 'delivers' and 'churn'"));
        }
        if !workload.poison.is_empty()
            && workload.on_poison == PoisonHandling::Release
            && handling.attempts_max.is_none()
        {
            return fail(
                "poison",
                format!(
                    "{library} leaves a failed record to your code: write on_poison = \"crash\" if the process exits, \
                     or \"reject\" if it skips the record"
                ),
            );
        }
        Ok(())
    }

    fn check_record_bytes(&self, workload: &Workload) -> Result<(), String> {
        let Some(bytes) = workload.record_bytes else { return Ok(()) };
        if !(RecordTag::BYTES as u32..=RECORD_BYTES_MAX).contains(&bytes) {
            return Err(format!("'record_bytes' must be from {} to {RECORD_BYTES_MAX}", RecordTag::BYTES));
        }
        let stored = |load: &Workload| {
            let replicas = load.topics().filter_map(|name| Some(self.replicas(self.topic(name)?))).max().unwrap_or(0);
            let records = (f64::from(load.rate_per_s) * self.duration.0.as_secs_f64()).ceil();
            let records = load.records.map_or(records, |most| records.min(most as f64));
            f64::from(load.clients) * records * f64::from(load.record_bytes.unwrap_or(0)) * f64::from(replicas)
        };
        match self.workloads.iter().map(stored).sum::<f64>() {
            ..=STORED_BYTES_MAX => Ok(()),
            total => Err(format!(
                "the replicas would store {:.1} GB, but a run has room for {} GB: lower 'record_bytes', 'rate_per_s', \
                 'records' or 'duration'",
                total / 1e9,
                STORED_BYTES_MAX / 1e9
            )),
        }
    }

    /// Rejects a client that the brokers would never serve.
    fn check_against_servers(&self, workload: &Workload, options: &ClientOptions) -> Result<(), InvalidValue> {
        let cluster = &self.cluster;
        let joins = workload.kind.joins_group();
        let internal = [
            (broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR, joins || workload.is_transactional()),
            (broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR, workload.is_transactional()),
            (broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, workload.kind == WorkloadKind::Share),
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
        let size_key = match options.group("", 0).protocol {
            _ if workload.kind == WorkloadKind::Share => broker_keys::GROUP_SHARE_MAX_SIZE,
            GroupProtocol::Classic(_) => broker_keys::GROUP_MAX_SIZE,
            GroupProtocol::Consumer(_) => broker_keys::GROUP_CONSUMER_MAX_SIZE,
        };
        let members = self.clients().filter(|it| it.kind.joins_group() && it.group() == workload.group()).count();
        let sessions = self.clients().filter(|it| it.kind == WorkloadKind::Share).count();
        for (key, count) in [(size_key, members), (broker_keys::GROUP_SHARE_MAX_SHARE_SESSIONS, sessions)] {
            if joins && count > cluster.longest(key) {
                let message = format!("{key} is too low for {count} members: raise it, or lower 'clients'");
                return Err(InvalidValue::at(&["kind"], message));
            }
        }
        Ok(())
    }
}
