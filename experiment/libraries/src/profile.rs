//! Pure. The format of the files in `profiles`: a library's keys, its defaults, and how it differs from Java's clients.

use crate::{
    Library,
    key::LibraryKey,
    settings::{self, ClientRole},
};
use collections::SortedMap;
use history::outcomes::OutcomeName;
use serde::{Deserialize, Deserializer};

/// What gregor knows about one library.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Profile {
    /// The name with the calibrated version.
    pub title: String,
    /// The profile to which this one adds.
    extends: Option<Library>,
    /// Whether programs configure the library in their code, so that a value may be a constant or a product.
    pub is_set_in_code: bool,
    /// How it differs from gregor's own client.
    pub behaviours: Vec<Behaviour>,
    /// The names under which a member offers its assignors to the group, by Java's name, if they differ.
    pub assignor_names: SortedMap<String, String>,
    /// The modelled keys that have the name and the values of their setting.
    as_in_java: Vec<String>,
    /// The other modelled keys. After parsing, all of them.
    pub keys: SortedMap<String, LibraryKey>,
    /// The settings whose default is not Java's. Parsing adds the defaults of `keys`.
    #[serde(deserialize_with = "as_texts")]
    pub defaults: SortedMap<String, String>,
    /// Those that differ again for a consumer.
    #[serde(deserialize_with = "as_texts")]
    pub consumer_defaults: SortedMap<String, String>,
    /// The lowest and the highest value with which a client starts, for each key that has narrower limits than its
    /// setting. They are in the unit of the setting.
    pub ranges: SortedMap<String, [u64; 2]>,
    /// The pairs of settings that must be in order for a client to start.
    pub orders: Vec<SettingOrder>,
    /// The keys of which at most one may be `true`.
    pub exclusive: Vec<String>,
    /// The keys for addresses, ids, credentials and records, of which a run has its own.
    pub replaced: KeyList,
    /// The keys that cannot change an outcome.
    pub inert: KeyList,
    /// The keys that can change only throughput and latency.
    pub capacity: KeyList,
    /// The keys for which a run behaves as with their default.
    pub unmodelled: SortedMap<String, UnmodelledKey>,
}

/// Two settings of which a library refuses the first to be higher than the second.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SettingOrder {
    /// The setting that must not be the higher one.
    pub lower: String,
    /// The setting that it is compared with.
    pub higher: String,
    /// The clients that compare them.
    pub checked_by: CheckedBy,
    /// Whether it also refuses equal values.
    #[serde(default)]
    pub is_strict: bool,
    /// Whether it raises the default of `higher` as far as it must.
    #[serde(default)]
    pub adapts_default: bool,
}

/// The clients that check a [`SettingOrder`].
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckedBy {
    /// Producers and consumers.
    All,
    /// All consumers.
    Consumers,
    /// The members of a group with the classic protocol.
    ClassicMembers,
}

/// A way in which a library differs from gregor's own client, whatever its keys say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Behaviour {
    /// A leader that is unknown or accepts no connection costs the next batch a retry.
    UnreachableLeaderCostsBatch,
    /// It costs all waiting batches of the partition a retry.
    UnreachableLeaderCostsPartition,
    /// Sends fail once the retries for metadata have found no leader, and a circuit breaker opens.
    FailsWithoutLeader,
    /// A partition has one batch in flight.
    OneBatchAtATime,
    /// With idempotence, further batches follow a partition's first before it is acknowledged. No calibration covers
    /// this, so it applies only with the short defaults.
    PipelinesFirstBatch,
    /// Without idempotence, batches that fail together are retried in reverse order.
    RetriesInReverse,
    /// With `acks=0`, the first write to a connection that the broker has closed is lost.
    OverlooksClosedConnection,
    /// A request that times out neither closes its connection nor refreshes the metadata.
    StaysAfterTimeout,
    /// The backoff between connections does not delay the search for a new leader.
    RefreshesWhileDisconnected,
    /// The consumer sends no fetch while the handler runs.
    NoPrefetch,
    /// Later sends overtake one that backs off.
    IndependentSends,
    /// A batch that cannot be sent yet takes no more records.
    SealsAfterLinger,
    /// The delay grows with the square of the failures, and does not double.
    QuadraticBackoff,
    /// The request timeout counts from the end of the time that the leader has for replication.
    AddsReplicationTimeout,
    /// The leader has half of the request timeout for replication.
    HalvesReplicationTimeout,
    /// A request times out together with its records.
    DeliveryTimeoutEndsRequest,
    /// The delivery timeout may be shorter than the request timeout.
    AllowsShortDeliveryTimeout,
    /// Idempotence changes the default of `acks` to `all`.
    IdempotenceSetsAcks,
    /// Idempotence with more than one request in flight is an error.
    IdempotenceNeedsOneRequest,
    /// Idempotence is an error with other `acks`, even if it is only a default, and with a stated number of requests in
    /// flight other than one.
    IdempotenceNeverYields,
    /// A list with a cooperative and an eager assignor is an error, so a group cannot change between them while it runs.
    RefusesMixedAssignors,
    /// More than five requests in flight are no error, but turn off idempotence that is only a default.
    ManyRequestsDisableIdempotence,
    /// Errors do not make the producer refresh its metadata.
    ProducerRefreshesOnTimer,
    /// The consumer keeps no leader epochs (KIP-320).
    IgnoresTruncation,
    /// The reset strategy applies only to a partition without a committed offset.
    NeverResets,
    /// A new leader does not end the backoff of a fetch.
    FetchAlwaysBacksOff,
    /// Auto-commit also runs while the handler does.
    CommitsInBackground,
    /// Auto-commit skips the partitions that a cooperative rebalance takes away.
    RevokesWithoutCommit,
    /// A classic member stops waiting for a commit when its coordinator has not responded to a heartbeat.
    DisconnectsFromCoordinator,
    /// The library has control after each record, so the poll interval applies to one, and a rebalance can start.
    DeliversSingleRecords,
    /// Each partition has a handler of its own.
    ConcurrentPartitions,
}

impl Behaviour {
    /// Returns whether it applies with the short defaults. These behaviours change the order or the timing of requests.
    /// The others belong to a library's own settings, or make a client stall, give up or miss records whatever the
    /// brokers do.
    pub fn suits_short_defaults(self) -> bool {
        matches!(
            self,
            Self::PipelinesFirstBatch
                | Self::OneBatchAtATime
                | Self::RetriesInReverse
                | Self::NoPrefetch
                | Self::FetchAlwaysBacksOff
                | Self::CommitsInBackground
        )
    }
}

/// Names of keys. One that ends with `*` stands for all with that prefix.
#[derive(Debug, Default, Deserialize)]
pub struct KeyList(Vec<String>);

impl KeyList {
    /// Returns whether the list has a key, or a prefix of it.
    pub fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|entry| entry.strip_suffix('*').map_or(entry == name, |prefix| name.starts_with(prefix)))
    }

    /// Returns the keys that are listed in full.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str).filter(|entry| !entry.ends_with('*'))
    }
}

/// A key for which a run behaves as with its default.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnmodelledKey {
    /// The library's default, which is empty if there is none.
    #[serde(default)]
    pub default: String,
    /// Other values with which the library does no worse than a run.
    #[serde(default)]
    pub harmless: Vec<String>,
    /// What another value could worsen.
    pub affects: Affected,
}

/// A group of outcomes that an unmodelled key could worsen.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Affected {
    /// How long writes and reads wait or fail after a fault.
    Outages,
    /// Whether and when sends succeed.
    Sends,
    /// Those of `Sends`, and the order of keys.
    Partitions,
    /// How many records a group processes again.
    Commits,
    /// What a group reads, and how it rebalances.
    Reads,
    /// Every outcome.
    Everything,
}

impl Affected {
    /// Returns the outcomes of the group.
    pub fn outcomes(self) -> &'static [OutcomeName] {
        use OutcomeName::{
            EndToEndLatency, Failed, Imbalance, Lag, Moved, ReadOutage, RebalanceTime, Rebalances, ReorderedByKey,
            Reprocessed, Skipped, Unowned, Unread, WriteLatency, WriteOutage,
        };
        match self {
            Self::Outages => {
                &[Failed, WriteOutage, ReadOutage, WriteLatency, EndToEndLatency, Lag, RebalanceTime, Unowned]
            }
            Self::Sends => &[Failed, WriteOutage, WriteLatency],
            Self::Partitions => &[Failed, WriteOutage, WriteLatency, ReorderedByKey],
            Self::Commits => &[Reprocessed],
            Self::Reads => &[
                Skipped,
                Unread,
                Reprocessed,
                Rebalances,
                RebalanceTime,
                ReadOutage,
                EndToEndLatency,
                Lag,
                Moved,
                Unowned,
                Imbalance,
            ],
            Self::Everything => &OutcomeName::ALL,
        }
    }
}

impl Profile {
    /// Parses one of the built-in files.
    pub(crate) fn parse(text: &str) -> Self {
        let mut profile: Self = toml::from_str(text).expect("a test parses every profile");
        for name in std::mem::take(&mut profile.as_in_java) {
            profile.keys.insert(name, LibraryKey::default());
        }

        for (name, key) in &mut profile.keys {
            key.name.clone_from(name);
            key.is_set_in_code = profile.is_set_in_code;
            if key.sets.is_empty() {
                key.sets = name.replace('_', ".");
            }
            let Some(default) = &key.default else { continue };
            let value = key.read(name, default).expect("a default is valid");
            let defaults = match key.role() {
                ClientRole::Consumer => &mut profile.consumer_defaults,
                ClientRole::Producer | ClientRole::Both => &mut profile.defaults,
            };
            for setting in key.settings() {
                defaults.insert(setting.to_owned(), value.clone());
            }
        }

        if let Some(parent) = profile.extends {
            profile.inherit(parent.profile());
        }
        profile
    }

    fn inherit(&mut self, parent: &Self) {
        add_missing(&mut self.keys, &parent.keys);
        self.keys.retain(|name, _| !self.inert.contains(name));
        add_missing(&mut self.unmodelled, &parent.unmodelled);
        add_missing(&mut self.defaults, &parent.defaults);
        add_missing(&mut self.consumer_defaults, &parent.consumer_defaults);
        add_missing(&mut self.ranges, &parent.ranges);
        self.orders.extend_from_slice(&parent.orders);
        self.exclusive.extend_from_slice(&parent.exclusive);
        self.behaviours.extend_from_slice(&parent.behaviours);
        self.replaced.0.extend_from_slice(&parent.replaced.0);
        self.inert.0.extend_from_slice(&parent.inert.0);
        self.capacity.0.extend_from_slice(&parent.capacity.0);
    }

    /// Returns the modelled key with this name or alias.
    pub fn key(&self, name: &str) -> Option<&LibraryKey> {
        self.keys.get(name).or_else(|| self.keys.values().find(|key| key.names().any(|own| own == name)))
    }

    /// Returns the key with which this kind of client sets a setting.
    pub fn key_for(&self, setting: &str, role: ClientRole) -> Option<&LibraryKey> {
        self.keys.values().find(|key| key.sets_setting(setting) && key.role().overlaps(role))
    }

    /// Returns the default of a setting for this kind of client.
    pub fn default_of(&self, setting: &str, role: ClientRole) -> &str {
        let of_consumer = self.consumer_defaults.get(setting).filter(|_| role == ClientRole::Consumer);
        match of_consumer.or_else(|| self.defaults.get(setting)) {
            Some(value) => value,
            None => settings::find(setting).default,
        }
    }
}

/// Reads a table whose numbers and booleans have no quotes.
fn as_texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SortedMap<String, String>, D::Error> {
    let text_of = |value: toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Ok(toml::Table::deserialize(deserializer)?.into_iter().map(|(name, value)| (name, text_of(value))).collect())
}

fn add_missing<V: Clone>(own: &mut SortedMap<String, V>, inherited: &SortedMap<String, V>) {
    for (name, value) in inherited {
        own.entry(name.clone()).or_insert_with(|| value.clone());
    }
}
