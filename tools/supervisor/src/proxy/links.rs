//! Network faults: the links that each one affects, and the bytes that wait for them.

use collections::SortedMap;
use runtime::{
    sync::watch,
    time::{self, Instant},
};
use scenario::{ClusterSpec, fault::real::AffectedLinks};
use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};

/// The sender id of all clients.
pub const CLIENTS: i32 = 0;

/// The direction from one node, or from [`CLIENTS`], to another.
pub type Link = (i32, i32);

/// What a fault does to the bytes on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// They are held until the fault ends, as TCP retransmits them after a network partition.
    Block,
    /// They arrive this much later. Of several delays, the longest applies.
    Delay(Duration),
}

/// A link with a delay, as the control API reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowLink {
    /// The node that sends.
    pub from: i32,
    /// The node that receives.
    pub to: i32,
    /// How much later its bytes arrive.
    pub delay_ms: u64,
}

impl fmt::Display for SlowLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "traffic from node {} to node {} is delayed by {} ms", self.from, self.to, self.delay_ms)
    }
}

type FaultsByLink = SortedMap<Link, Vec<LinkFault>>;

/// The faults of all links.
pub struct NetworkFaults(watch::Sender<FaultsByLink>);

impl Default for NetworkFaults {
    fn default() -> Self {
        Self(watch::channel(FaultsByLink::new()).0)
    }
}

impl NetworkFaults {
    /// Adds a fault to each link. Faults are counted, and each must be removed separately.
    pub fn add(&self, links: &[Link], fault: LinkFault) {
        self.0.send_modify(|faults| {
            for link in links {
                faults.entry(*link).or_default().push(fault);
            }
        });
    }

    /// Removes a fault that [`Self::add`] has added.
    pub fn remove(&self, links: &[Link], fault: LinkFault) {
        self.0.send_modify(|faults| {
            for link in links {
                let active = faults.entry(*link).or_default();
                if let Some(index) = active.iter().position(|one| *one == fault) {
                    active.remove(index);
                }
            }
        });
    }

    /// Makes `delay` the only delay of each link.
    pub(crate) fn set_delay(&self, links: &[Link], delay: Duration) {
        self.0.send_modify(|faults| {
            for link in links {
                let active = faults.entry(*link).or_default();
                active.retain(|fault| *fault == LinkFault::Block);
                active.push(LinkFault::Delay(delay));
            }
        });
    }

    /// Returns the links that have a delay.
    pub(crate) fn slow_links(&self) -> Vec<SlowLink> {
        let slow = |((from, to), active): (&Link, &Vec<LinkFault>)| {
            Some(SlowLink { from: *from, to: *to, delay_ms: longest_delay(active)?.as_millis() as u64 })
        };
        self.0.borrow().iter().filter_map(slow).collect()
    }

    pub(crate) fn clear(&self) {
        self.0.send_modify(FaultsByLink::clear);
    }

    pub(crate) fn is_blocked(&self, link: Link) -> bool {
        blocks(&self.0.borrow(), link)
    }

    fn delay(&self, link: Link) -> Option<Duration> {
        self.0.borrow().get(&link).and_then(|active| longest_delay(active))
    }

    /// Waits for as long as the faults hold the next bytes on a link.
    pub(super) async fn pass(&self, link: Link) {
        self.pass_since(link, time::now()).await;
    }

    /// Like [`Self::pass`], for bytes that have been waiting since `sent_at`. A new delay applies to them too.
    pub(super) async fn pass_since(&self, link: Link, sent_at: Instant) {
        if self.delay(link).is_some() {
            let mut changes = self.0.subscribe();
            while let Some(delay) = self.delay(link) {
                if time::timeout_at(sent_at + delay, changes.changed()).await.is_err() {
                    break;
                }
            }
        }
        if self.is_blocked(link) {
            // The channel cannot close, because `self` is its sender.
            let _ = self.0.subscribe().wait_for(|faults| !blocks(faults, link)).await;
        }
    }
}

fn longest_delay(active: &[LinkFault]) -> Option<Duration> {
    active.iter().filter_map(|fault| if let LinkFault::Delay(delay) = fault { Some(*delay) } else { None }).max()
}

fn blocks(faults: &FaultsByLink, link: Link) -> bool {
    faults.get(&link).is_some_and(|active| active.contains(&LinkFault::Block))
}

/// Returns the links that a network fault affects for node `id`, which is one of the `selected`.
pub fn links(
    cluster: &ClusterSpec,
    affected: AffectedLinks,
    (id, selected): (i32, &[i32]),
    other: Option<i32>,
) -> Vec<Link> {
    let all = cluster.nodes();
    let others = || all.iter().copied().filter(move |node| *node != id);
    let next = others().find(|node| *node > id).or_else(|| others().next());
    let peer = other.or(next).filter(|peer| *peer != id).into_iter();
    let controllers = others().filter(|node| *node > cluster.brokers);
    let to = |node| (id, node);
    let both = |node| [(id, node), (node, id)];
    match affected {
        AffectedLinks::UnselectedNodes => others().filter(|node| !selected.contains(node)).flat_map(both).collect(),
        AffectedLinks::Clients => both(CLIENTS).into(),
        AffectedLinks::Peer => peer.flat_map(both).collect(),
        AffectedLinks::ToPeer => peer.map(to).collect(),
        AffectedLinks::ToControllers => controllers.map(to).collect(),
        AffectedLinks::Controllers => controllers.flat_map(both).collect(),
        AffectedLinks::Brokers => others().filter(|node| *node <= cluster.brokers).flat_map(both).collect(),
        AffectedLinks::BetweenOthers => {
            let across = |a: i32| others().skip(1).step_by(2).flat_map(move |b| [(a, b), (b, a)]);
            others().step_by(2).flat_map(across).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolation_keeps_links_to_clients_and_between_selected_nodes() {
        assert_eq!(
            links(&ClusterSpec::default(), AffectedLinks::UnselectedNodes, (1, &[1, 2]), None),
            [(1, 3), (3, 1)]
        );
    }

    #[test]
    fn bytes_wait_no_longer_when_their_delay_is_removed() {
        runtime::task::block_on_real(async {
            let network = NetworkFaults::default();
            network.set_delay(&[(1, 2)], Duration::from_secs(3_600));
            let healing = async { network.clear() };
            let both = futures_util::future::join(network.pass((1, 2)), healing);
            assert!(time::timeout(Duration::from_secs(60), both).await.is_ok());
        });
    }

    #[test]
    fn link_fault_takes_next_node_when_other_is_not_set() {
        let cut = |id, other| links(&ClusterSpec::default(), AffectedLinks::ToPeer, (id, &[id]), other);
        assert_eq!([cut(1, None), cut(3, None), cut(1, Some(3))], [[(1, 2)], [(3, 1)], [(1, 3)]]);
        assert!(cut(1, Some(1)).is_empty());
    }

    #[test]
    fn faults_tell_brokers_from_dedicated_controllers() {
        let cluster = ClusterSpec { brokers: 2, controllers: 1, combined: false, ..ClusterSpec::default() };
        let of = |affected| links(&cluster, affected, (1, &[1]), None);
        assert_eq!(of(AffectedLinks::ToControllers), [(1, 101)]);
        assert_eq!(of(AffectedLinks::Brokers), [(1, 2), (2, 1)]);
        assert_eq!(of(AffectedLinks::BetweenOthers), [(2, 101), (101, 2)]);
    }
}
