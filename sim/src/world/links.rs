//! Network faults on the links between hosts: partitions, delay, packet loss, bandwidth limits and connection resets.

use super::*;

impl SimCluster {
    /// Blocks traffic from one node to another. Blocks are counted: each needs a matching [`SimCluster::unblock`].
    pub fn block(&mut self, from: i32, to: i32) {
        self.change_link(from, to, |world| *world.blocks.entry((from, to)).or_default() += 1);
    }

    /// Removes one block from a link.
    pub fn unblock(&mut self, from: i32, to: i32) {
        self.change_link(from, to, |world| count_down(&mut world.blocks, (from, to)));
    }

    /// Buffers all traffic from one node to another without dropping any. Clogs are counted like blocks.
    pub fn clog(&mut self, from: i32, to: i32) {
        self.change_link(from, to, |world| *world.clogs.entry((from, to)).or_default() += 1);
    }

    /// Removes one clog. When the link opens, the buffered traffic arrives in one burst.
    pub fn unclog(&mut self, from: i32, to: i32) {
        self.change_link(from, to, |world| count_down(&mut world.clogs, (from, to)));
    }

    fn link_state(&self, from: i32, to: i32) -> LinkState {
        if self.blocks.contains_key(&(from, to)) {
            LinkState::Blocked
        } else if self.clogs.contains_key(&(from, to)) {
            LinkState::Clogged
        } else {
            LinkState::Open
        }
    }

    fn change_link(&mut self, from: i32, to: i32, change: impl FnOnce(&mut Self)) {
        let before = self.link_state(from, to);
        change(self);
        let after = self.link_state(from, to);
        let a = self.node(from);
        let b = self.node(to);
        if before == after {
            return;
        }
        match after {
            LinkState::Open => net::heal(a, b),
            LinkState::Clogged => net::clog(a, b),
            LinkState::Blocked => net::block(a, b),
        }
    }

    /// Adds a delay to a link, in milliseconds.
    pub fn delay_link(&mut self, from: i32, to: i32, delay_ms: Strength) {
        delay_ms.apply(self.link_delays.entry((from, to)).or_default());
        self.set_link(from, to);
    }

    /// Adds packet loss to a link, in percent.
    pub fn drop_packets(&mut self, from: i32, to: i32, percent: Strength) {
        percent.apply(self.link_losses.entry((from, to)).or_default());
        self.set_link(from, to);
    }

    /// Limits a link's bandwidth, in bytes per second.
    pub fn limit_bandwidth(&mut self, from: i32, to: i32, bytes_per_s: Strength) {
        bytes_per_s.apply(self.bandwidths.entry((from, to)).or_default());
        self.set_link(from, to);
    }

    /// Resets every connection between two hosts.
    pub fn reset(&self, a: i32, b: i32) {
        net::reset_connections(self.node(a), self.node(b));
        net::reset_connections(self.node(b), self.node(a));
    }

    /// Delays each message of one API that a node sends or receives by `delay_ms` milliseconds.
    pub fn hold(&mut self, id: i32, at: HoldPoint, api: ApiKey, delay_ms: Strength) {
        let all = self.holds.entry((id, at, api)).or_default();
        delay_ms.apply(all);
        let longest = all.iter().max().copied();
        simulation::hold(self.node(id), at, api.0, longest.map(Duration::from_millis));
    }

    pub(super) fn set_links(&self, id: i32) {
        for other in self.all_ids().into_iter().filter(|other| *other != id) {
            self.set_link(id, other);
            self.set_link(other, id);
        }
    }

    /// Returns the rack of a host. The first client only creates the topics, and has none.
    fn rack(&self, id: i32) -> Option<&String> {
        match self.is_client(id) {
            true => self.cluster.client_rack(usize::try_from(id - FIRST_CLIENT - 1).ok()?),
            false => self.cluster.rack_of(id),
        }
    }

    fn set_link(&self, from: i32, to: i32) {
        let most =
            |map: &SortedMap<(i32, i32), Vec<u64>>| map.get(&(from, to)).and_then(|all| all.iter().max().copied());
        let (least, longest) = self.cluster.delay_us;
        let is_remote = self.rack(from).zip(self.rack(to)).is_some_and(|(one, other)| one != other);
        let distance = if is_remote { self.cluster.rack_delay.0 } else { Duration::ZERO };
        let draw = simulation::prf(self.link_key, &[from.min(to) as u64, from.max(to) as u64]);
        let own = Duration::from_nanos(draw % (self.cluster.link_delay_max.nanos() + 1));
        let extra = distance + own + Duration::from_millis(most(&self.link_delays).unwrap_or(0));
        let config = net::LinkConfig {
            delay: net::LinkDelay::Uniform(
                extra + Duration::from_micros(least),
                extra + Duration::from_micros(longest),
            ),
            loss: most(&self.link_losses).unwrap_or(0) as u32 * 10,
            bandwidth: self.bandwidths.get(&(from, to)).and_then(|all| all.iter().min().copied()),
            ..net::LinkConfig::default()
        };
        net::set_link(self.node(from), self.node(to), config);
    }
}

/// The state of a link in one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Open,
    Clogged,
    Blocked,
}

fn count_down(counts: &mut SortedMap<(i32, i32), u32>, link: (i32, i32)) {
    if let Some(count) = counts.get_mut(&link) {
        *count -= 1;
        if *count == 0 {
            counts.remove(&link);
        }
    }
}
