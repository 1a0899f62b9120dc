//! Clock skew and CPU slowdown on simulated hosts.

use super::*;
use crate::event::ClusterEvent;

impl SimCluster {
    /// Skews a host's clocks until [`SimCluster::unskew`] is called with the same value. `skew` is the wall clock's
    /// offset in milliseconds, and the rate error of both clocks in parts per million. The most recent skew applies.
    pub fn skew(&mut self, id: i32, skew: (i64, i64)) {
        self.clock_skews.entry(id).or_default().push(skew);
        self.set_clock(id);
    }

    /// Removes a skew that [`SimCluster::skew`] applied.
    pub fn unskew(&mut self, id: i32, skew: (i64, i64)) {
        let all = self.clock_skews.entry(id).or_default();
        if let Some(at) = all.iter().rposition(|one| *one == skew) {
            all.remove(at);
        }
        self.set_clock(id);
    }

    fn set_clock(&self, id: i32) {
        let (wall_offset_ms, rate_ppm) = self.clock_skews[&id].last().copied().unwrap_or_default();
        simulation::set_clock(self.node(id), wall_offset_ms, rate_ppm);
        runtime::observe::emit(|| ClusterEvent::ClockSet { broker: id, offset_ms: wall_offset_ms, rate_ppm });
    }

    /// Slows a host down by `factor`. The largest active factor applies.
    pub fn slow_down(&mut self, id: i32, factor: Strength) {
        let all = self.slowdowns.entry(id).or_default();
        factor.apply(all);
        let worst = all.iter().max().copied().unwrap_or(1);
        simulation::set_slowness(self.node(id), worst);
    }
}
