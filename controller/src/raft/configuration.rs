//! Pure. What Raft starts with: this controller's identity, the other controllers, and the timeouts.

use super::{
    admission::VoterSet,
    members::{MemberEndpoint, Members, ReplicaKey},
};
use collections::SortedMap;
use metadata::record::FeatureRange;
use protocol::address::is_loopback;
use protocol::ids::{BrokerId, DirectoryId};
use std::{sync::Arc, time::Duration};

/// Raft timing, snapshot and log options. The defaults suit a low-latency network.
#[derive(Clone, Debug)]
pub struct QuorumOptions {
    /// The interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// The minimum time without a heartbeat before a follower starts an election.
    pub election_timeout_min: Duration,
    /// The maximum time without a heartbeat before a follower starts an election.
    pub election_timeout_max: Duration,
    /// `controller.quorum.fetch.timeout.ms`: how long a leader keeps leading without hearing from a majority.
    pub fetch_timeout: Duration,
    /// The number of entries since the last snapshot that triggers a new snapshot.
    pub snapshot_entries: u64,
    /// The bytes of records since the last snapshot that trigger a new snapshot, if reached first.
    pub snapshot_bytes: usize,
    /// The number of entries retained after a snapshot covers them, for slightly lagging followers.
    pub retained_entries: u64,
    /// The size in bytes at which a log segment rolls.
    pub segment_bytes: u64,
    /// The bytes of records retained after a snapshot covers them, for slightly lagging brokers.
    pub recent_bytes: usize,
}

impl Default for QuorumOptions {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(80),
            election_timeout_min: Duration::from_millis(250),
            election_timeout_max: Duration::from_millis(500),
            fetch_timeout: Duration::from_secs(2),
            snapshot_entries: 5_000,
            snapshot_bytes: 20 << 20,
            retained_entries: 1_000,
            segment_bytes: 8 << 20,
            recent_bytes: 8 << 20,
        }
    }
}

impl QuorumOptions {
    /// Sets the election timeout to the range from half of `timeout` to `timeout`, and the heartbeat interval to a
    /// sixth of `timeout`.
    #[must_use]
    pub fn with_election_timeout(self, timeout: Duration) -> Self {
        let timeout = timeout.max(Duration::from_millis(12));
        Self {
            heartbeat_interval: timeout / 6,
            election_timeout_min: timeout / 2,
            election_timeout_max: timeout,
            ..self
        }
    }

    /// Returns how long contact between a leader and a follower counts. Heartbeats are spaced by the election timeout,
    /// so a shorter fetch timeout could expire between two of them.
    pub(super) fn contact_timeout(&self) -> Duration {
        self.fetch_timeout.max(self.election_timeout_max)
    }
}

/// What a controller needs in a dynamic quorum (KIP-853), which a static one can become at any time.
#[derive(Clone, Debug, Default)]
pub struct DynamicQuorumConfig {
    /// The `directory.id` of the metadata directory.
    pub directory_id: DirectoryId,
    /// The `host:port` of the controller listener, if the configuration names a host for it.
    pub advertised_address: Option<String>,
    /// The `host:port` with which the controller joins otherwise.
    pub guessed_address: String,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<String>,
    /// The voters of `format --initial-controllers` or `--standalone`.
    pub initial_voters: SortedMap<BrokerId, MemberEndpoint>,
    /// `controller.quorum.auto.join.enable`.
    pub auto_join: bool,
}

/// This controller's identity and what it knows about the others without a log.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// This controller's `node.id`.
    pub node_id: BrokerId,
    /// The configured `cluster.id`.
    pub cluster_id: String,
    /// The `host:port` of each voter of a static quorum, including this node. Empty for a dynamic quorum.
    pub voters: SortedMap<BrokerId, String>,
    /// The directory id, the address and the first contacts.
    pub dynamic: DynamicQuorumConfig,
    /// The range of `metadata.version` levels that this node supports.
    pub metadata_versions: FeatureRange,
    /// TLS and SASL for connections to the other voters; `None` for `PLAINTEXT`.
    pub security: Option<Arc<security::ClientSecurity>>,
}

impl QuorumConfig {
    pub(super) fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.node_id, directory_id: self.dynamic.directory_id }
    }

    pub(super) fn voter_set(&self) -> VoterSet {
        VoterSet(self.voters.keys().copied().collect())
    }

    /// Returns the initial voters of a dynamic quorum, if this controller is one of them.
    pub(super) fn initial_voters(&self) -> Option<Members> {
        Some(Members::initial(&self.dynamic.initial_voters)).filter(|voters| voters.has_voter(self.key()))
    }

    /// Returns the members until the log has those of a dynamic quorum.
    pub(super) fn first_members(&self) -> Members {
        if self.voters.is_empty() {
            return Members::initial(&self.dynamic.initial_voters);
        }
        let mut members = Members::configured(&self.voters);
        // The only voter may list itself as `localhost`, and brokers with only bootstrap servers need its address.
        if let (1, Some(advertised)) = (self.voters.len(), &self.dynamic.advertised_address) {
            members
                .nodes
                .values_mut()
                .filter(|own| is_loopback(&own.address))
                .for_each(|own| own.address.clone_from(advertised));
        }
        members
    }
}
