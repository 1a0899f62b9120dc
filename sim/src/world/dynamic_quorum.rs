//! A dynamic quorum (KIP-853): how its controllers are formatted, and the operator who removes and adds voters.

use super::{
    SimCluster,
    nodes::{CONTROLLER_PORT, node_name},
};
use client::{Admin, ClientError, Cluster, ClusterOptions};
use collections::{SortedMap, SortedSet};
use metadata::image::KRAFT_VERSION;
use node::{FormatOptions, InitialControllers};
use protocol::ids::{BrokerId, DirectoryId};
use runtime::{simulation, sync::watch, time};
use std::{net::IpAddr, time::Duration};

const OPERATOR_ADDRESS: [u8; 4] = [10, 0, 9, 1];
/// The interval at which the operator compares the voters with the wanted ones.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether each controller that a fault has touched should vote.
type WantedVotes = SortedMap<BrokerId, bool>;

/// What the faults have done to a dynamic quorum.
#[derive(Default)]
pub(super) struct DynamicQuorum {
    /// The operator's instructions, once there is one.
    wanted: Option<watch::Sender<WantedVotes>>,
    /// The controllers whose disk has had another directory id than the initial one.
    with_new_directory: SortedSet<i32>,
}

impl DynamicQuorum {
    /// Returns the controllers that should not vote.
    fn removed(&self) -> SortedSet<BrokerId> {
        let wanted = self.wanted.as_ref().map(|wanted| wanted.borrow().clone()).unwrap_or_default();
        wanted.into_iter().filter(|(_, votes)| !votes).map(|(id, _)| id).collect()
    }

    /// Returns whether the operator has an instruction for a controller, which it applies to any disk of that node.
    pub(super) fn is_managed(&self, id: i32) -> bool {
        self.wanted.as_ref().is_some_and(|wanted| wanted.borrow().contains_key(&BrokerId(id)))
    }

    pub(super) fn has_removed_voter(&self) -> bool {
        !self.removed().is_empty()
    }
}

impl SimCluster {
    /// Returns the options with which a node formats its empty disks.
    pub(super) fn format_options(&self, id: i32) -> FormatOptions {
        let voter = |id: i32| {
            let directory_id = DirectoryId(uuid::Uuid::from_u128(1 << 100 | id as u128));
            format!("{id}@{}:{CONTROLLER_PORT}:{directory_id}", node_name(id))
        };
        let initial = match self.dynamic_quorum.with_new_directory.contains(&id) {
            true => InitialControllers::Joining,
            false => InitialControllers::Listed(self.voters().into_iter().map(voter).collect::<Vec<_>>().join(",")),
        };
        let initial_controllers = match self.is_standalone(id) {
            true => Some(InitialControllers::Standalone),
            false => self.cluster.dynamic_quorum.then_some(initial),
        };
        FormatOptions { initial_controllers, ..FormatOptions::unless_formatted() }
    }

    /// Chooses how a controller's empty disk is formatted: with its initial directory id, as by a start script that
    /// always gives `--initial-controllers`, or with a new one. Two voters cannot replace each other.
    pub(super) fn choose_directory_id(&mut self, id: i32) {
        let draw = simulation::draw("new-directory-id", id as u64, self.hosts[&id].replacements);
        // The format of a static quorum has no directory ids to repeat.
        if self.has_dynamic_quorum()
            && self.voters().len() > 2
            && !(self.cluster.dynamic_quorum && draw.is_multiple_of(3))
        {
            self.dynamic_quorum.with_new_directory.insert(id);
        }
    }

    /// Returns whether a controller with a new directory id has yet to take the place of its old voter.
    pub(super) fn is_joining(&self, id: i32) -> bool {
        self.dynamic_quorum.with_new_directory.contains(&id)
            && self.ledger().quorum.catching_up.contains(&BrokerId(id))
            && !self.dynamic_quorum.removed().contains(&BrokerId(id))
    }

    /// Returns whether the quorum is dynamic, or the operator is making it so.
    pub(super) fn has_dynamic_quorum(&self) -> bool {
        self.cluster.dynamic_quorum || self.dynamic_quorum.wanted.is_some()
    }

    /// Has the operator remove a voter. The operator first upgrades a static quorum.
    ///
    /// # Errors
    /// The quorum cannot spare the voter.
    pub fn remove_voter(&mut self, id: i32) -> Result<(), &'static str> {
        let voters = self.voters();
        let removed = self.dynamic_quorum.removed();
        if !voters.contains(&id) || removed.contains(&BrokerId(id)) || removed.len() + 1 == voters.len() {
            return Err("the node is no voter, or is the only one");
        }
        if !self.lost.is_empty() || !self.ledger().quorum.catching_up.is_subset(&removed) {
            return Err("a node is lost, or a voter is catching up");
        }
        self.want_vote(id, false);
        Ok(())
    }

    /// Tells the operator whether a controller should vote, and starts the operator if necessary.
    pub fn want_vote(&mut self, id: i32, votes: bool) {
        if self.is_standalone(id) {
            self.return_own_disks();
        }
        let controllers: Vec<_> =
            self.voters().into_iter().map(|id| format!("{}:{CONTROLLER_PORT}", node_name(id))).collect();
        let wanted = self.dynamic_quorum.wanted.get_or_insert_with(|| {
            let (sender, receiver) = watch::channel(WantedVotes::new());
            let host = simulation::add_node("operator", IpAddr::from(OPERATOR_ADDRESS));
            simulation::start(host, operate(controllers, receiver));
            sender
        });
        wanted.send_modify(|wanted| wanted.extend([(BrokerId(id), votes)]));
    }
}

/// Keeps comparing, because a request that has timed out may take effect much later.
async fn operate(controllers: Vec<String>, wanted: watch::Receiver<WantedVotes>) {
    let options = ClusterOptions { are_controllers: true, ..ClusterOptions::new(controllers) };
    let admin = Admin::new(Cluster::new(options), REQUEST_TIMEOUT);
    loop {
        let wanted = wanted.borrow().clone();
        // Timeouts and rejections are expected under faults. The run does not end well unless the voters are back.
        let _ = correct_voters(&admin, &wanted).await;
        time::sleep(POLL_INTERVAL).await;
    }
}

async fn correct_voters(admin: &Admin, wanted: &WantedVotes) -> Result<(), ClientError> {
    let quorum = admin.describe_quorum().await?;
    if quorum.voters.iter().any(|voter| voter.directory_id.is_none()) {
        return admin.upgrade_features(&[(KRAFT_VERSION, 1)], false).await;
    }
    // Brokers observe too, but have no endpoints here.
    let mut controllers = quorum.observers.iter().filter(|observer| !observer.endpoints.is_empty());
    if let Some(observer) = controllers.find(|observer| wanted.get(&observer.id) == Some(&true)) {
        // An observer that is down must not keep the operator from the other changes.
        let _ = admin.add_voter(observer.id, observer.directory_id.unwrap_or_default(), &observer.endpoints).await;
    }
    match quorum.voters.iter().find(|voter| wanted.get(&voter.id) == Some(&false)) {
        Some(voter) => admin.remove_voter(voter.id, voter.directory_id.unwrap_or_default()).await,
        None => Ok(()),
    }
}
