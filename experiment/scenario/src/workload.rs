//! Pure. The workloads of a scenario: sets of clients with the same behaviour.
//!
//! Each kind has a struct whose fields are its keys. Code that handles one kind takes that struct, and [`Workload`] has
//! only what several kinds share.

mod consumers;
mod input;
mod internal;
pub(crate) mod keys;
mod kind;
mod produce;
mod service;
mod settings;
mod topic_list;
mod transactions;
mod validation;

pub use consumers::{ConsumeWorkload, DeliverySemantics, GroupWorkload, PoisonHandling, PoisonRecords, ShareWorkload};
pub use input::{InputValues, RecordFormat, SchemaFile, TopicInput, json_pointer};
pub use internal::{InternalKind, InternalWorkload};
pub use kind::WorkloadKind;
pub use produce::{ProduceWorkload, ProducerTraffic};
pub use service::{DistinctOutputs, EFFECTS, InputUrl, OutputCounts, ServiceWorkload, WEBHOOK};
pub use settings::ClientSettings;
pub use topic_list::TopicList;
pub use transactions::{PipelineWorkload, TransactWorkload, TransactionProtocol, TransactionSpec};

use crate::{
    ClientOptions, Defaults, Library, PropertyMap, Scenario, TimeSpan,
    clients::keys::ClientKeys,
    library_file,
    properties::{KeyUse, PropertyOwner},
};
use client::producer::Acks;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::sync::LazyLock;

const LIGHT_BYTES_PER_S_MAX: u64 = 100_000;

/// A set of clients with the same behaviour. Each client has its own host. The `kind` decides which other keys a
/// workload has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Workload {
    /// Produces records at a fixed rate, to the partitions of their `keys`, or else to all in turn.
    Produce(ProduceWorkload),
    /// Consumes all partitions from the beginning, without a group.
    Consume(ConsumeWorkload),
    /// Consumes as a member of a group, and commits offsets. The timeline starts after its first commit.
    Group(GroupWorkload),
    /// Consumes as a member of a share group (KIP-932), and acknowledges each record. The group starts at offset 0.
    Share(ShareWorkload),
    /// Writes to several partitions in transactions, commits or aborts them, and reads in between.
    Transact(TransactWorkload),
    /// Consumes as a group member, and writes each record's output and the group's offsets in one transaction.
    Pipeline(PipelineWorkload),
    /// Your own program, as real processes. The `produce` workloads write its input.
    Service(ServiceWorkload),
    /// One of the kinds that test gregor itself.
    #[serde(untagged)]
    Internal(InternalWorkload),
}

/// Returns the struct of a kind, as a table with only the `topic` gives it. So each default is stated once, at its
/// field.
fn with_defaults<T: DeserializeOwned>(topic: &str) -> T {
    let table = toml::Table::from_iter([("topic".to_owned(), toml::Value::from(topic))]);
    table.try_into().expect("every other key has a default")
}

impl Workload {
    /// Returns one client with the default behaviour of its kind.
    pub fn new(kind: WorkloadKind, topic: &str) -> Self {
        match kind {
            WorkloadKind::Produce => Self::Produce(ProduceWorkload::new(topic)),
            WorkloadKind::Consume => Self::Consume(ConsumeWorkload::new(topic)),
            WorkloadKind::Group => Self::Group(GroupWorkload::new(topic)),
            WorkloadKind::Share => Self::Share(ShareWorkload::new(topic)),
            WorkloadKind::Transact => Self::Transact(TransactWorkload::new(topic)),
            WorkloadKind::Pipeline => Self::Pipeline(PipelineWorkload::new(topic)),
            WorkloadKind::Service => Self::Service(ServiceWorkload::new(topic)),
            WorkloadKind::Internal(kind) => Self::Internal(InternalWorkload::new(kind, topic)),
        }
    }

    /// Returns the behaviour of the clients.
    pub fn kind(&self) -> WorkloadKind {
        match self {
            Self::Produce(_) => WorkloadKind::Produce,
            Self::Consume(_) => WorkloadKind::Consume,
            Self::Group(_) => WorkloadKind::Group,
            Self::Share(_) => WorkloadKind::Share,
            Self::Transact(_) => WorkloadKind::Transact,
            Self::Pipeline(_) => WorkloadKind::Pipeline,
            Self::Service(_) => WorkloadKind::Service,
            Self::Internal(internal) => WorkloadKind::Internal(internal.kind),
        }
    }

    /// Returns the topic that the clients use. It is the first one of a group that has several, and empty for a
    /// service that reads no topic.
    pub fn topic(&self) -> &str {
        match self {
            Self::Group(members) => members.topics.first(),
            Self::Produce(ProduceWorkload { topic, .. })
            | Self::Consume(ConsumeWorkload { topic, .. })
            | Self::Share(ShareWorkload { topic, .. })
            | Self::Transact(TransactWorkload { topic, .. })
            | Self::Pipeline(PipelineWorkload { topic, .. })
            | Self::Service(ServiceWorkload { topic, .. })
            | Self::Internal(InternalWorkload { topic, .. }) => topic,
        }
    }

    /// Returns the same clients on another topic.
    #[must_use]
    pub fn on_topic(&self, name: &str) -> Self {
        let mut copy = self.clone();
        match &mut copy {
            Self::Group(members) => members.topics = TopicList::one(name),
            Self::Produce(ProduceWorkload { topic, .. })
            | Self::Consume(ConsumeWorkload { topic, .. })
            | Self::Share(ShareWorkload { topic, .. })
            | Self::Transact(TransactWorkload { topic, .. })
            | Self::Pipeline(PipelineWorkload { topic, .. })
            | Self::Service(ServiceWorkload { topic, .. })
            | Self::Internal(InternalWorkload { topic, .. }) => *topic = name.into(),
        }
        copy
    }

    /// Returns all topics that the clients use, starting with [`Self::topic`].
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        let written = self.transactions().into_iter().flat_map(|transactions| &transactions.topics);
        self.inputs().chain(written.map(String::as_str))
    }

    /// Returns the topics under the key `topic`, which are those that a consumer reads. A pattern may match others.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        let further: &[String] = if let Self::Group(members) = self { members.topics.further() } else { &[] };
        std::iter::once(self.topic()).chain(further.iter().map(String::as_str))
    }

    /// Returns whether the clients consume a topic that their workload names.
    pub fn reads(&self, topic: &str) -> bool {
        self.kind().consumes() && self.inputs().any(|input| input == topic)
    }

    /// Returns the number of clients, or of a service's instances.
    pub fn clients(&self) -> i32 {
        match self {
            Self::Produce(ProduceWorkload { clients, .. })
            | Self::Consume(ConsumeWorkload { clients, .. })
            | Self::Group(GroupWorkload { clients, .. })
            | Self::Share(ShareWorkload { clients, .. })
            | Self::Transact(TransactWorkload { clients, .. })
            | Self::Pipeline(PipelineWorkload { clients, .. })
            | Self::Service(ServiceWorkload { clients, .. })
            | Self::Internal(InternalWorkload { clients, .. }) => *clients,
        }
    }

    /// Like [`Self::clients`], to change it.
    pub fn clients_mut(&mut self) -> &mut i32 {
        match self {
            Self::Produce(ProduceWorkload { clients, .. })
            | Self::Consume(ConsumeWorkload { clients, .. })
            | Self::Group(GroupWorkload { clients, .. })
            | Self::Share(ShareWorkload { clients, .. })
            | Self::Transact(TransactWorkload { clients, .. })
            | Self::Pipeline(PipelineWorkload { clients, .. })
            | Self::Service(ServiceWorkload { clients, .. })
            | Self::Internal(InternalWorkload { clients, .. }) => clients,
        }
    }

    /// Returns the library and the configuration of the clients. A service brings its own, so it has none of these
    /// keys.
    pub fn settings(&self) -> &ClientSettings {
        static NONE: LazyLock<ClientSettings> = LazyLock::new(ClientSettings::default);
        match self {
            Self::Produce(ProduceWorkload { settings, .. })
            | Self::Consume(ConsumeWorkload { settings, .. })
            | Self::Group(GroupWorkload { settings, .. })
            | Self::Share(ShareWorkload { settings, .. })
            | Self::Transact(TransactWorkload { settings, .. })
            | Self::Pipeline(PipelineWorkload { settings, .. })
            | Self::Internal(InternalWorkload { settings, .. }) => settings,
            Self::Service(_) => &NONE,
        }
    }

    /// Like [`Self::settings`], to change them. Returns `None` for a service.
    pub fn settings_mut(&mut self) -> Option<&mut ClientSettings> {
        match self {
            Self::Produce(ProduceWorkload { settings, .. })
            | Self::Consume(ConsumeWorkload { settings, .. })
            | Self::Group(GroupWorkload { settings, .. })
            | Self::Share(ShareWorkload { settings, .. })
            | Self::Transact(TransactWorkload { settings, .. })
            | Self::Pipeline(PipelineWorkload { settings, .. })
            | Self::Internal(InternalWorkload { settings, .. }) => Some(settings),
            Self::Service(_) => None,
        }
    }

    /// Returns the records that `produce` or `transact` clients send.
    pub fn traffic(&self) -> Option<&ProducerTraffic> {
        match self {
            Self::Produce(ProduceWorkload { traffic, .. }) | Self::Transact(TransactWorkload { traffic, .. }) => {
                Some(traffic)
            }
            _ => None,
        }
    }

    /// Like [`Self::traffic`], to change it.
    pub fn traffic_mut(&mut self) -> Option<&mut ProducerTraffic> {
        match self {
            Self::Produce(ProduceWorkload { traffic, .. }) | Self::Transact(TransactWorkload { traffic, .. }) => {
                Some(traffic)
            }
            _ => None,
        }
    }

    /// Returns the records or requests per second of each client, unless its input or chance sets the pace.
    pub fn rate_per_s(&self) -> Option<u32> {
        match self {
            Self::Internal(internal) => Some(internal.rate_per_s),
            _ => self.traffic().map(|traffic| traffic.rate_per_s),
        }
    }

    /// Returns the size of the values that the clients write, if the workload states one.
    pub fn record_bytes(&self) -> Option<u32> {
        self.traffic()?.record_bytes
    }

    /// Returns the number of distinct keys of the records that the clients write, if those have keys.
    pub fn keys(&self) -> Option<u32> {
        match self {
            Self::Pipeline(pipeline) => pipeline.keys,
            _ => self.traffic()?.keys,
        }
    }

    /// Gives the records that the clients write this many distinct keys, or none. Clients that write none are
    /// unchanged.
    pub fn set_keys(&mut self, keys: Option<u32>) {
        if let Self::Pipeline(pipeline) = self {
            pipeline.keys = keys;
        } else if let Some(traffic) = self.traffic_mut() {
            traffic.keys = keys;
        }
    }

    /// Returns the transactions of `transact` or `pipeline` clients.
    pub fn transactions(&self) -> Option<&TransactionSpec> {
        match self {
            Self::Transact(TransactWorkload { transactions, .. })
            | Self::Pipeline(PipelineWorkload { transactions, .. }) => Some(transactions),
            _ => None,
        }
    }

    /// Returns the time that the clients take for each record that they consume.
    pub fn processing_time(&self) -> TimeSpan {
        match self {
            Self::Consume(ConsumeWorkload { processing_time, .. })
            | Self::Group(GroupWorkload { processing_time, .. })
            | Self::Share(ShareWorkload { processing_time, .. }) => *processing_time,
            _ => TimeSpan::default(),
        }
    }

    /// Returns the records that the members of a consumer group or a share group cannot process.
    pub fn poison(&self) -> Option<&PoisonRecords> {
        match self {
            Self::Group(GroupWorkload { poison, .. }) | Self::Share(ShareWorkload { poison, .. }) => Some(poison),
            _ => None,
        }
    }

    /// Returns the configs of the share groups that the clients join, to change them.
    pub(crate) fn group_properties_mut(&mut self) -> Option<&mut PropertyMap> {
        match self {
            Self::Share(ShareWorkload { group_properties, .. })
            | Self::Service(ServiceWorkload { group_properties, .. }) => Some(group_properties),
            _ => None,
        }
    }

    /// Returns the library that the clients follow, named or by default.
    pub fn library(&self) -> Library {
        self.settings().library()
    }

    /// Returns the same clients with another library, and with their Java properties in its keys. Returns `None` if the
    /// library lacks this kind of client, or has no keys that state exactly the same settings.
    pub fn with_library(&self, library: Library) -> Option<Self> {
        let mut translated = self.clone();
        let settings = translated.settings_mut()?;
        settings.library = Some(library);
        settings.properties = library_file::translate(library, &settings.properties, self.kind());

        translated.check_library().ok()?;
        let is_same = translated.options(Defaults::Short).states_same_settings(&self.options(Defaults::Short));
        is_same.then_some(translated)
    }

    /// Returns the options of the clients. The workload must be valid.
    pub fn options(&self, defaults: Defaults) -> ClientOptions {
        self.settings().options(self.kind(), defaults)
    }

    pub(crate) fn property_owner(&self) -> PropertyOwner {
        let kind = self.kind();
        PropertyOwner::Client(ClientKeys {
            library: self.settings().library,
            produces: kind.produces(),
            consumes: kind.consumes(),
            ignored: kind.ignored_settings(),
        })
    }

    /// Removes the properties that this kind of client does not use.
    pub fn retain_used_properties(&mut self) {
        let owner = self.property_owner();
        if let Some(settings) = self.settings_mut() {
            settings.properties.retain(|name, _| owner.classify(name) == KeyUse::Used);
        }
    }

    /// Returns whether the clients are transactional producers.
    pub fn is_transactional(&self) -> bool {
        self.transactions().is_some()
    }

    /// Returns whether the clients produce until the end of the run, so that they must make progress after the faults.
    pub fn is_endless(&self) -> bool {
        self.traffic().is_some_and(|traffic| traffic.records.is_none()) && !self.is_heavy()
    }

    /// Returns whether the clients write so much that they stop with the timeline. During the recovery they could fill
    /// the memory, or keep a distant replica from ever catching up.
    pub fn is_heavy(&self) -> bool {
        let Some(traffic) = self.traffic() else { return false };
        let records_per_s = u64::from(traffic.rate_per_s) * self.clients() as u64;
        traffic.record_bytes.is_some_and(|bytes| u64::from(bytes) * records_per_s > LIGHT_BYTES_PER_S_MAX)
    }

    /// Returns whether the clients take time for each record. They may then fall behind for good in a healthy cluster,
    /// which shows as `lag` and `unread`.
    pub fn is_slow(&self) -> bool {
        !self.processing_time().0.is_zero()
    }

    /// Returns whether the clients are producers whose retries can write a record twice.
    pub fn retries_without_idempotence(&self, defaults: Defaults) -> bool {
        let Self::Produce(producers) = self else { return false };
        let producer = producers.options(defaults).producer();
        !producer.idempotent && producer.retries_max > 0 && producer.acks != Acks::None
    }

    /// Returns whether the clients are members whose records in progress go to another member after a crash.
    pub fn repeats_after_crash(&self) -> bool {
        match self {
            Self::Group(members) => members.delivers != DeliverySemantics::AtMostOnce,
            Self::Share(_) => true,
            _ => false,
        }
    }
}

impl Scenario {
    /// Returns the workloads of kind `produce`.
    pub fn produce_workloads(&self) -> impl Iterator<Item = &ProduceWorkload> {
        self.workloads.iter().filter_map(|workload| match workload {
            Workload::Produce(producers) => Some(producers),
            _ => None,
        })
    }

    /// Returns the workloads of kind `group`.
    pub fn group_workloads(&self) -> impl Iterator<Item = &GroupWorkload> {
        self.workloads.iter().filter_map(|workload| match workload {
            Workload::Group(members) => Some(members),
            _ => None,
        })
    }

    /// Returns the workloads of kind `share`.
    pub fn share_workloads(&self) -> impl Iterator<Item = &ShareWorkload> {
        self.workloads.iter().filter_map(|workload| match workload {
            Workload::Share(members) => Some(members),
            _ => None,
        })
    }

    /// Returns the workloads of one of gregor's own kinds.
    pub fn internal_workloads(&self, kind: InternalKind) -> impl Iterator<Item = &InternalWorkload> {
        self.workloads.iter().filter_map(move |workload| match workload {
            Workload::Internal(internal) if internal.kind == kind => Some(internal),
            _ => None,
        })
    }
}
