//! Simulated DNS. A node's name leads to its address, unless a fault gives one host slow, failing or other answers.
//!
//! A host knows `localhost` and its own name without DNS, as a container does from `/etc/hosts`.

use super::{
    clock::{nanos, now_ns, sleep_until_ns},
    context::{ProcessId, Simulation, check_alive, sim},
};
use crate::observe::NodeId;
use collections::SortedMap;
use std::{
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

/// An address at which packets vanish, like that of a deleted pod.
pub const SILENT_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
/// How often a waiting lookup repeats its query, so that it ends soon after its fault, in nanoseconds.
const RETRY_NS: u64 = 100_000_000;

/// What DNS does for one host.
#[derive(Default)]
pub(super) struct HostDns {
    delay: Duration,
    fails: bool,
    answers: SortedMap<String, Vec<IpAddr>>,
    queries: u64,
}

fn with_dns<T>(node: NodeId, action: impl FnOnce(&mut HostDns) -> T) -> T {
    sim(|sim| action(sim.dns.borrow_mut().entry(node).or_default()))
}

/// Makes each lookup of a node take this long, also one that fails.
pub fn set_delay(node: NodeId, delay: Duration) {
    with_dns(node, |dns| dns.delay = delay);
}

/// Makes the lookups of a node fail, or succeed again.
pub fn set_failing(node: NodeId, fails: bool) {
    with_dns(node, |dns| dns.fails = fails);
}

/// Makes `name` lead a node to these addresses. Without any, the node gets the true answer again.
pub fn set_answer(node: NodeId, name: &str, addresses: &[IpAddr]) {
    with_dns(node, |dns| match addresses {
        [] => dns.answers.remove(name),
        _ => dns.answers.insert(name.to_owned(), addresses.to_vec()),
    });
}

/// Returns the number of lookups for which a node has needed DNS.
pub fn queries(node: NodeId) -> u64 {
    with_dns(node, |dns| dns.queries)
}

fn own_address(sim: &Simulation, node: NodeId, name: &str) -> Option<IpAddr> {
    let own = &sim.nodes.borrow()[node.0 as usize];
    ["", "localhost", own.name.as_str()].contains(&name).then_some(own.ip)
}

/// Returns the addresses, at least one, that a successful lookup by `node` finds now.
pub(super) fn answer(sim: &Simulation, node: NodeId, name: &str) -> io::Result<Vec<IpAddr>> {
    if let Some(own) = own_address(sim, node, name) {
        return Ok(vec![own]);
    }
    if let Some(addresses) = sim.dns.borrow().get(&node).and_then(|dns| dns.answers.get(name)) {
        return Ok(addresses.clone());
    }
    match sim.nodes.borrow().iter().find(|node| node.name == name) {
        Some(named) => Ok(vec![named.ip]),
        None => Err(io::Error::new(ErrorKind::NotFound, format!("no simulated node has the name {name}"))),
    }
}

/// Implements [`crate::net::lookup`].
pub(crate) async fn lookup(ProcessId { node, .. }: ProcessId, name: &str) -> io::Result<Vec<IpAddr>> {
    check_alive()?;
    if let Some(own) = sim(|sim| own_address(sim, node, name)) {
        return Ok(vec![own]);
    }
    with_dns(node, |dns| dns.queries += 1);
    let started_at = now_ns();
    let ends_at = || started_at + nanos(with_dns(node, |dns| dns.delay));
    while now_ns() < ends_at() {
        sleep_until_ns(ends_at().min(now_ns() + RETRY_NS)).await;
    }
    if with_dns(node, |dns| dns.fails) {
        return Err(io::Error::other("temporary failure in name resolution"));
    }
    sim(|sim| answer(sim, node, name))
}
