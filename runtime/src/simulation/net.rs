//! The simulated network: TCP connections over links that delay, lose, hold back, and cut.
//!
//! Bytes travel in packets that carry their arrival time; an event of the executor delivers each. A lost packet is a
//! delay (the kernel sends it again), a cut link holds packets until it heals, and a machine that lost its power says
//! nothing at all until it is back and answers old connections with a reset. Every delay, loss and split is keyed by the
//! connection and the packet's number in it, so that a message more on one connection moves none on another.

mod connection;
mod link;
mod socket;

pub(super) use self::connection::NetworkEffects;
use self::{
    connection::{Connection, NetContext},
    link::Links,
};
use super::{
    CrashKind,
    context::{ProcessId, Simulation, sim, try_sim},
    random::{count_fault, draw},
};
use crate::observe::NodeId;
pub use link::{LinkConfig, LinkDelay};
pub use socket::{SimListener, SimReadHalf, SimWriteHalf, connect};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    task::Waker,
};

pub use super::trace::{NetworkEvent, NetworkEventKind};

const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1_000_000_000;
/// How long a kernel sends again what nobody acknowledges, before it breaks the connection off: what Linux does with
/// `tcp_retries2` = 15.
pub const RETRANSMIT_TIMEOUT_NS: u64 = 924_600 * MILLI;
/// How much later than sent the bytes of a dropped connection may still arrive.
pub const LATE_BYTES_NS: u64 = 10 * SECOND;

#[derive(Default)]
pub(super) struct Network {
    links: Links,
    listeners: BTreeMap<SocketAddr, ListenerState>,
    connections: Vec<Option<Box<Connection>>>,
    /// The connections that have an end at each node.
    by_node: Vec<BTreeSet<u64>>,
    /// The last ephemeral port of each node.
    ports: Vec<u16>,
}

struct ListenerState {
    process: ProcessId,
    /// Connections made and not yet accepted.
    backlog: VecDeque<u64>,
    waker: Option<Waker>,
}

impl Network {
    pub(super) fn add_node(&mut self) {
        self.links.add_node();
        self.by_node.push(BTreeSet::new());
        self.ports.push(0);
    }

    fn connection(&mut self, id: u64) -> Option<&mut Connection> {
        self.connections.get_mut(id as usize)?.as_deref_mut()
    }

    /// A connection, and what is needed to act on it.
    fn with_context<'a>(
        &'a mut self,
        sim: &'a Simulation,
        id: u64,
        effects: &'a mut NetworkEffects,
    ) -> Option<(&'a mut Connection, NetContext<'a>)> {
        let connection = self.connections.get_mut(id as usize)?.as_deref_mut()?;
        Some((connection, NetContext { sim, links: &mut self.links, id, effects }))
    }

    /// The connections that send from one node to another, and the sending end of each.
    fn sending(&self, from: NodeId, to: NodeId) -> Vec<(u64, usize)> {
        let ids = self.by_node[from.0 as usize].iter().copied();
        let ends = ids.flat_map(|id| [(id, 0), (id, 1)]);
        ends.filter(|(id, end)| {
            let connection = self.connections[*id as usize].as_ref().expect("indexed connections exist");
            connection.node(*end) == from && connection.node(1 - *end) == to
        })
        .collect()
    }

    /// The ends of connections that a node has.
    fn endpoints_of(&self, node: NodeId) -> Vec<(u64, usize)> {
        let ids = self.by_node[node.0 as usize].iter().copied();
        let ends = ids.flat_map(|id| [(id, 0), (id, 1)]);
        ends.filter(|(id, end)| {
            self.connections[*id as usize].as_ref().expect("indexed connections exist").node(*end) == node
        })
        .collect()
    }

    /// Forgets a connection that no process holds any more.
    fn remove_if_unowned(&mut self, id: u64) {
        if self.connection(id).is_some_and(|connection| !connection.is_owned()) {
            let connection = self.connections[id as usize].take().expect("found above");
            for end in 0..2 {
                self.by_node[connection.node(end).0 as usize].remove(&id);
            }
        }
    }
}

/// Acts on the network, and afterwards wakes and tells whom the action names.
fn with_net<T>(sim: &Simulation, action: impl FnOnce(&mut Network, &mut NetworkEffects) -> T) -> T {
    let mut effects = sim.effects.take();
    let result = action(&mut sim.net.borrow_mut(), &mut effects);
    effects.events.drain(..).for_each(|(node, event)| sim.record_network(node, &event));
    effects.wake.drain(..).for_each(Waker::wake);
    // Its room is used again by the next action.
    sim.effects.set(effects);
    result
}

/// Acts on a connection, unless it is forgotten already.
fn with_connection(sim: &Simulation, id: u64, action: impl FnOnce(&mut Connection, &mut NetContext<'_>)) {
    with_net(sim, |net, effects| {
        if let Some((connection, mut ctx)) = net.with_context(sim, id, effects) {
            action(connection, &mut ctx);
            net.remove_if_unowned(id);
        }
    });
}

/// Acts on the listed ends of connections, one after another.
fn for_each_endpoint(
    sim: &Simulation,
    list: impl FnOnce(&Network) -> Vec<(u64, usize)>,
    mut action: impl FnMut(&mut Connection, &mut NetContext<'_>, usize),
) {
    let ends = list(&sim.net.borrow());
    for (id, end) in ends {
        with_connection(sim, id, |connection, ctx| action(connection, ctx, end));
    }
}

// ---------------------------------------------------------------- what a scenario may do

/// Sets how a link behaves in one direction. What is under way keeps its arrival time.
pub fn set_link(from: NodeId, to: NodeId, config: LinkConfig) {
    sim(|sim| {
        sim.net.borrow_mut().links.get(from, to).config = config;
        release(sim, from, to, 3 * SECOND);
    });
}

/// How a link behaves in one direction.
pub fn link(from: NodeId, to: NodeId) -> LinkConfig {
    sim(|sim| sim.net.borrow_mut().links.get(from, to).config)
}

/// Cuts one direction: nothing that leaves now arrives, and of what is under way a drawn part of the connections loses
/// all. Connections survive, and go on after the heal.
pub fn block(from: NodeId, to: NodeId) {
    stop_link(from, to, link::LinkState::Blocked);
    count_fault("cut");
}

/// Stops one direction without losing anything: after the heal all of it arrives in one burst.
pub fn clog(from: NodeId, to: NodeId) {
    stop_link(from, to, link::LinkState::Clogged);
    count_fault("clog");
}

fn stop_link(from: NodeId, to: NodeId, state: link::LinkState) {
    sim(|sim| {
        sim.net.borrow_mut().links.get(from, to).state = state;
        for_each_endpoint(
            sim,
            |net| net.sending(from, to),
            |connection, ctx, end| {
                if draw("net.cut", connection.key(), end as u64).is_multiple_of(2) {
                    connection.hold_undelivered(ctx, end);
                }
            },
        );
    });
}

/// Whether one direction of a link is cut or clogged.
pub fn is_blocked(from: NodeId, to: NodeId) -> bool {
    sim(|sim| sim.net.borrow_mut().links.get(from, to).state != link::LinkState::Open)
}

/// Opens one direction again. Senders notice at their next retransmission, up to three seconds later; what was clogged
/// arrives at once.
pub fn heal(from: NodeId, to: NodeId) {
    sim(|sim| {
        let before = std::mem::replace(&mut sim.net.borrow_mut().links.get(from, to).state, link::LinkState::Open);
        match before {
            link::LinkState::Open => {}
            link::LinkState::Blocked => release(sim, from, to, 3 * SECOND),
            link::LinkState::Clogged => release(sim, from, to, 0),
        }
    });
}

/// Opens every link. Settings stay.
pub fn heal_all() {
    let blocked = sim(|sim| sim.net.borrow().links.not_open());
    blocked.into_iter().for_each(|(from, to)| heal(from, to));
}

/// Sends what was held back, and delivers the acknowledgements that were.
fn release(sim: &Simulation, from: NodeId, to: NodeId, wait_max: u64) {
    if sim.net.borrow_mut().links.get(from, to).state != link::LinkState::Open {
        return;
    }
    for_each_endpoint(
        sim,
        |net| net.sending(from, to),
        |connection, ctx, end| {
            let wait = if wait_max == 0 { 0 } else { draw("net.heal", connection.key(), end as u64) % wait_max };
            connection.release(ctx, end, wait);
        },
    );
}

/// Breaks off every connection between two nodes, as a middlebox that forgot them does: both ends see a reset.
pub fn reset_connections(a: NodeId, b: NodeId) {
    count_fault("reset-connections");
    sim(|sim| {
        for_each_endpoint(
            sim,
            |net| net.sending(a, b),
            |connection, ctx, end| {
                connection.reset_now(ctx, end);
                connection.reset_now(ctx, 1 - end);
            },
        );
    });
}

/// How many connections have an end at a node.
pub fn connection_count(node: NodeId) -> usize {
    sim(|sim| sim.net.borrow().by_node[node.0 as usize].len())
}

// ---------------------------------------------------------------- what the world does to it

impl Simulation {
    /// A node's process or machine is gone.
    pub(super) fn crash_network(&self, node: NodeId, kind: CrashKind) {
        self.net.borrow_mut().listeners.retain(|_, listener| listener.process.node != node);
        for_each_endpoint(
            self,
            |net| net.endpoints_of(node),
            |connection, ctx, end| match kind {
                CrashKind::Process => connection.close(ctx, end),
                CrashKind::Power => connection.power_off(ctx, end),
            },
        );
    }

    /// A machine that is back resets the connections that it forgot, when their peers send again.
    pub(super) fn boot_network(&self, node: NodeId) {
        for_each_endpoint(self, |net| net.endpoints_of(node), |connection, ctx, end| connection.boot(ctx, end));
    }

    /// Something may have arrived at an end.
    pub(super) fn deliver(&self, id: u64, end: usize) {
        with_connection(self, id, |connection, ctx| connection.deliver(ctx, end));
    }

    /// The last step of a handshake arrives: the connection waits to be accepted.
    pub(super) fn establish(&self, id: u64) {
        with_net(self, |net, effects| {
            let Some(connection) = net.connection(id) else { return };
            if !connection.is_open(1) {
                return;
            }
            let (address, process) = (connection.address(1), connection.process(1));
            match net.listeners.get_mut(&address).filter(|listener| listener.process == process) {
                Some(listener) => {
                    listener.backlog.push_back(id);
                    effects.wake.extend(listener.waker.take());
                }
                None => {
                    let (connection, mut ctx) = net.with_context(self, id, effects).expect("found above");
                    connection.refuse(&mut ctx);
                    net.remove_if_unowned(id);
                }
            }
        });
    }

    /// The kernel at `end` has sent in vain for as long as it does.
    pub(super) fn time_out(&self, id: u64, end: usize) {
        with_connection(self, id, |connection, ctx| connection.time_out(ctx, end));
    }
}

/// Lets go of one direction of an end; the second one closes it.
fn drop_half(process: ProcessId, id: u64, end: usize, half: connection::SocketHalf) {
    if !super::is_alive(process) {
        return; // the kernel closed it already, or never will
    }
    try_sim(|sim| with_connection(sim, id, |connection, ctx| connection.drop_half(ctx, end, half)));
}
