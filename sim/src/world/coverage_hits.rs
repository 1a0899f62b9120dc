//! Notes which node reaches which coverage point, for the steps that wait for one.
//!
//! Only `sometimes!`, `reachable!` and `mark!` count. The runtime also reports each use of a mutant, but a step that
//! waited for those would know where the bug is.

use super::SimCluster;
use crate::{clock, event::FIRST_CLIENT, time::SimTime};
use collections::SortedSet;
use runtime::{
    observe::{SiteKind, sites},
    simulation,
};
use scenario::{Scenario, condition::AwaitedPoint};
use std::{rc::Rc, sync::Arc};

/// A broker or a controller has reached a coverage point.
#[derive(Clone, Copy)]
pub struct CoverageHit {
    /// The id of the node.
    pub node: i32,
    /// The name of the point.
    pub point: &'static str,
    at: SimTime,
    /// Whether no node had reached the point before.
    is_first: bool,
}

impl CoverageHit {
    fn matches(&self, awaited: &AwaitedPoint) -> bool {
        match awaited {
            AwaitedPoint::New => self.is_first,
            AwaitedPoint::Named(name) => name == self.point,
        }
    }
}

/// The hits that the conditions of a timeline count.
#[derive(Default)]
pub struct CoverageHits {
    /// Whether a step is waiting for a hit now.
    pub is_awaited: bool,
    /// The points in all conditions of the timeline.
    counted: Vec<AwaitedPoint>,
    unreached: SortedSet<&'static str>,
    reached: SortedSet<&'static str>,
    hits: Vec<CoverageHit>,
}

impl CoverageHits {
    /// Returns the names of the coverage points and the marks, which a scenario can wait for or require.
    pub fn names() -> SortedSet<&'static str> {
        let is_named = |kind| matches!(kind, SiteKind::Sometimes | SiteKind::Reachable | SiteKind::Mark);
        sites().into_iter().filter(|site| is_named(site.kind)).map(|site| site.name).collect()
    }

    fn new(counted: Vec<AwaitedPoint>) -> Self {
        Self { counted, unreached: Self::names(), ..Self::default() }
    }

    /// Returns how often the nodes have reached a point.
    pub fn count(&self, awaited: &AwaitedPoint) -> usize {
        self.hits.iter().filter(|hit| hit.matches(awaited)).count()
    }

    /// Returns the last hit of a point up to the time `at`.
    pub fn latest(&self, awaited: &AwaitedPoint, at: SimTime) -> Option<CoverageHit> {
        self.hits.iter().rfind(|hit| hit.at <= at && hit.matches(awaited)).copied()
    }

    /// Returns whether a condition counts this hit.
    fn note(&mut self, node: i32, point: &'static str, at: SimTime) -> bool {
        let is_first = self.unreached.remove(point);
        if is_first {
            self.reached.insert(point);
        }

        let hit = CoverageHit { node, point, at, is_first };
        let counts = self.counted.iter().any(|awaited| hit.matches(awaited)) && self.reached.contains(point);
        if counts {
            self.hits.push(hit);
        }
        counts
    }
}

impl SimCluster {
    /// Starts to count the hits for which the steps of a scenario wait, if any do.
    pub(super) fn watch_coverage(&self, scenario: &Scenario) {
        let counted = Vec::from_iter(scenario.condition_measures().filter_map(|measure| measure.point().cloned()));
        if counted.is_empty() {
            return;
        }
        self.shared.borrow_mut().coverage = CoverageHits::new(counted);

        let shared = Rc::clone(&self.shared);
        let changed = Arc::clone(&self.changed);
        simulation::watch_coverage(Box::new(move |host, point| {
            // While the observers are borrowed, it is a check that runs the code, and not the node.
            let Ok(mut shared) = shared.try_borrow_mut() else { return };
            let Some(node) = shared.ids.get(&host).copied().filter(|id| *id < FIRST_CLIENT) else { return };
            if shared.coverage.note(node, point, clock::now()) && shared.coverage.is_awaited {
                changed.notify_one();
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_is_new_only_once_and_mutant_is_no_point() {
        let named = AwaitedPoint::Named("the ISR shrank".into());
        let mut hits = CoverageHits::new(vec![AwaitedPoint::New, named.clone()]);
        hits.note(1, "the ISR shrank", SimTime::from_millis(1));
        hits.note(2, "the ISR shrank", SimTime::from_millis(2));
        hits.note(3, "lost-metadata-record", SimTime::from_millis(3));

        assert_eq!([hits.count(&AwaitedPoint::New), hits.count(&named)], [1, 2]);
        let node_at = |ms| hits.latest(&named, SimTime::from_millis(ms)).map(|hit| hit.node);
        assert_eq!([0, 1, 3].map(node_at), [None, Some(1), Some(2)]);
    }
}
