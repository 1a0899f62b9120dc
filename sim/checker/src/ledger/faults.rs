//! Pure. The faults that a run has injected, and the nodes and links that each takes away while it lasts.

use super::Health;
use crate::{
    event::{ClusterEvent, Impairment},
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use protocol::{api::ApiKey, ids::BrokerId};
use scenario::fault::{ClockEffect, DiskEffect, FaultKind, NetworkEffect};
use std::time::Duration;

/// The longest client backoff before a retry: `reconnect.backoff.max.ms` plus `retry.backoff.max.ms`,
/// each with its jitter. A node that is back for less time may never receive a request.
pub const BACKOFF: Duration = Duration::from_millis(2_500);

/// A fault, as what it takes away from a core.
#[derive(Clone, Debug)]
pub(super) struct Obstacle {
    /// The id of the fault, or `None` for a lost node.
    pub id: Option<u32>,
    pub kind: FaultKind,
    pub nodes: Vec<BrokerId>,
    /// The faulty links, each in both directions.
    pub links: Vec<(BrokerId, BrokerId)>,
    /// Whether no message passes these links.
    pub is_cut: bool,
    /// The API whose requests or responses it delays for its node.
    pub delayed_api: Option<ApiKey>,
    pub began_at: SimTime,
    pub ended_at: SimTime,
}

impl Obstacle {
    /// Returns whether it slows the disk of an in-sync replica, or the link between one and the leader.
    pub fn slows_replication(&self, leader: Option<BrokerId>, isr: &[BrokerId]) -> bool {
        let effects = self.kind.effects();
        let slows_disk = effects.disk == DiskEffect::Slow && self.nodes.iter().any(|id| isr.contains(id));
        let slows_link = effects.network == NetworkEffect::Slow
            && self.links.iter().any(|(from, to)| Some(*from) == leader && isr.contains(to));
        slows_disk || slows_link
    }
}

/// The faults of a run so far.
#[derive(Default)]
pub struct FaultHistory {
    /// The number of faults started, by kind.
    pub counts: SortedMap<FaultKind, u64>,
    /// When `buggify!` last injected an error.
    pub error_injected_at: Option<SimTime>,
    /// The faults that are in progress or have just ended.
    obstacles: Vec<Obstacle>,
    /// The faults that have begun and not ended, by id.
    active: SortedMap<u32, (FaultKind, Impairment)>,
    /// When a fault last began or ended.
    pub(super) changed_at: SimTime,
    /// The nodes that are down, and not lost for good.
    down: SortedSet<i32>,
    /// When a fault with a duration last ended, or a node last started or was lost.
    recovered_at: SimTime,
}

impl FaultHistory {
    /// Returns whether a fault has made the wall clock of any node jump.
    pub fn has_had_clock_jump(&self) -> bool {
        self.counts.keys().any(|kind| kind.effects().clock == ClockEffect::Jumps)
    }

    /// Returns whether any fault has begun and not ended.
    pub fn is_any_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Returns whether operations on a broker's disks may fail now.
    pub fn has_disk_errors(&self, broker: BrokerId) -> bool {
        self.lasting().any(|(kind, impairs)| {
            kind.effects().disk.fails_operations()
                && matches!(impairs, Impairment::Nodes(nodes) if nodes.contains(&broker.0))
        })
    }

    /// Returns the number of active faults on a node or on one of its links.
    pub(super) fn count_on(&self, node: BrokerId) -> usize {
        self.active.values().filter(|(_, impairs)| impairs.hosts().contains(&node.0)).count()
    }

    /// Returns the time since which no fault has lasted and no node has been down, or [`SimTime::NEVER`].
    pub(super) fn absent_since(&self) -> SimTime {
        if self.lasting().next().is_none() && self.down.is_empty() { self.recovered_at } else { SimTime::NEVER }
    }

    /// The simulator reports the end of a fault without a duration only when it heals all faults.
    fn lasting(&self) -> impl Iterator<Item = &(FaultKind, Impairment)> {
        self.active.values().filter(|(kind, _)| kind.spec().has_duration)
    }

    /// Returns the faults that are in progress or have just ended, in the order in which they began.
    pub(super) fn obstacles(&self) -> &[Obstacle] {
        &self.obstacles
    }

    pub(super) fn observe(&mut self, event: &ClusterEvent, health: &Health, now: SimTime) {
        self.obstacles.retain(|obstacle| now <= obstacle.ended_at + BACKOFF);
        match event {
            ClusterEvent::FaultBegan { id, kind, impairs, .. } => {
                *self.counts.entry(*kind).or_default() += 1;
                self.active.insert(*id, (*kind, impairs.clone()));
                self.changed_at = now;
                self.begin(Some(*id), *kind, impairs, health, now);
            }
            ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } => {
                self.down.insert(*broker);
            }
            ClusterEvent::NodeLost { broker } => {
                self.down.remove(broker);
                self.recovered_at = now;
                self.begin(None, FaultKind::NodeLoss, &Impairment::Nodes(vec![*broker]), health, now);
            }
            ClusterEvent::FaultEnded { id, .. } => {
                self.changed_at = now;
                if self.active.remove(id).is_some_and(|(kind, _)| kind.spec().has_duration) {
                    self.recovered_at = now;
                }
                for obstacle in &mut self.obstacles {
                    if obstacle.id == Some(*id) {
                        obstacle.ended_at = now;
                        obstacle.is_cut = false;
                    }
                }
            }
            ClusterEvent::Started { broker } => {
                self.down.remove(broker);
                self.recovered_at = now;
                // The new process is not paused, although the fault has not ended yet.
                for obstacle in &mut self.obstacles {
                    if obstacle.kind.pauses_node() && obstacle.nodes == [BrokerId(*broker)] {
                        runtime::mark!(
                            obstacle.ended_at == SimTime::NEVER,
                            "a paused node starts again before its pause has ended"
                        );
                        obstacle.kind = FaultKind::Restart;
                    }
                }
            }
            _ => {}
        }
    }

    fn begin(&mut self, id: Option<u32>, kind: FaultKind, impairs: &Impairment, health: &Health, now: SimTime) {
        let (nodes, links) = match impairs {
            _ if health.slight_delay(impairs).is_some() => (Vec::new(), Vec::new()),
            Impairment::Nodes(nodes) if nodes.is_empty() => return,
            Impairment::Nodes(_) | Impairment::Messages(..) => (impairs.hosts(), Vec::new()),
            Impairment::Link(one, other) | Impairment::Delay(one, other, _) => (Vec::new(), vec![(*one, *other)]),
            Impairment::Cut(_, links) => (Vec::new(), links.clone()),
            Impairment::Connecting(node, peers) => (Vec::new(), peers.iter().map(|peer| (*node, *peer)).collect()),
        };
        self.obstacles.push(Obstacle {
            id,
            kind,
            nodes: nodes.into_iter().map(BrokerId).collect(),
            links: links
                .into_iter()
                .flat_map(|(a, b)| [(BrokerId(a), BrokerId(b)), (BrokerId(b), BrokerId(a))])
                .collect(),
            is_cut: matches!(impairs, Impairment::Cut(..)) || kind.effects().network.blocks_links(),
            delayed_api: if let Impairment::Messages(_, key) = impairs { Some(*key) } else { None },
            began_at: now,
            ended_at: if kind.effects().network == NetworkEffect::Reset { now } else { SimTime::NEVER },
        });
    }
}
