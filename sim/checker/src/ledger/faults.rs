//! Pure. The faults that a run has injected, and the nodes and links that each takes away while it lasts.

use super::Health;
use crate::{
    event::{ClusterEvent, Impairment},
    time::SimTime,
};
use collections::SortedMap;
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
}

impl FaultHistory {
    /// Returns whether a fault has made the wall clock of any node jump.
    pub fn has_had_clock_jump(&self) -> bool {
        self.counts.keys().any(|kind| kind.effects().clock == ClockEffect::Jumps)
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
                self.begin(Some(*id), *kind, impairs, health, now);
            }
            ClusterEvent::NodeLost { broker } => {
                self.begin(None, FaultKind::NodeLoss, &Impairment::Nodes(vec![*broker]), health, now);
            }
            ClusterEvent::FaultEnded { id, .. } => {
                for obstacle in &mut self.obstacles {
                    if obstacle.id == Some(*id) {
                        obstacle.ended_at = now;
                        obstacle.is_cut = false;
                    }
                }
            }
            // The new process is not paused, although the fault has not ended yet.
            ClusterEvent::Started { broker } => {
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
