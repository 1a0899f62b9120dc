//! Pure. Broker registrations: epochs, listeners, log directories and fencing state.

use crate::record::{Endpoint, FeatureRange};
use collections::SortedMap;
use protocol::ids::{BrokerEpoch, DirectoryId, IncarnationId, MetadataOffset};
use serde::{Deserialize, Serialize};

/// One broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerImage {
    /// The broker epoch: the metadata offset of the registration.
    pub epoch: BrokerEpoch,
    /// The id of the broker process that registered; it changes with every restart.
    pub incarnation_id: IncarnationId,
    /// The advertised endpoints, one per listener name.
    pub listeners: Vec<Endpoint>,
    /// The value of `broker.rack`.
    pub rack: Option<String>,
    /// The broker's online log directories.
    pub directories: Vec<DirectoryId>,
    /// The log directories that receive no new replicas (KIP-1066). A snapshot has them in a section of its own.
    #[serde(skip)]
    pub cordoned: Vec<DirectoryId>,
    /// Whether the broker is fenced, because it has no active session yet or any more. A fenced broker cannot be a
    /// leader or join an ISR.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub controlled_shutdown: bool,
    /// The offset of the record that started the controlled shutdown. Other brokers may rely on this broker until they
    /// have applied that record.
    pub controlled_shutdown_offset: Option<MetadataOffset>,
    /// The feature levels that the broker supports.
    pub features: SortedMap<String, FeatureRange>,
}

impl BrokerImage {
    /// Returns whether the broker may be a leader or join an ISR: it is unfenced and not in controlled shutdown.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.controlled_shutdown
    }

    /// Returns whether the broker receives no new replicas, because all of its online log directories are cordoned.
    pub fn is_cordoned(&self) -> bool {
        !self.cordoned.is_empty() && self.directories.iter().all(|directory| self.cordoned.contains(directory))
    }

    /// Returns the endpoint with this listener name.
    pub fn listener(&self, name: &str) -> Option<&Endpoint> {
        self.listeners.iter().find(|listener| listener.name == name)
    }
}
