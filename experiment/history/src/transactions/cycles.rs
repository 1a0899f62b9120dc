//! Pure. Circular information flow: a cycle in the graph whose edges lead from a transaction to those whose records it
//! read (Adya's G1c, with write-read edges only).

use super::{AnomalyKind, TransactionHistory};
use crate::event::TransactionName;
use collections::{SortedMap, SortedSet};
use std::collections::VecDeque;

impl TransactionHistory {
    /// Reports one cycle, if there is any: the shortest through the first transaction that is found on a cycle.
    pub(super) fn check_cycles(&mut self) {
        let Some(cycle) = self.find_on_cycle().and_then(|start| self.shortest_cycle(start)) else { return };
        let names: Vec<String> = cycle.iter().chain(&cycle[..1]).map(ToString::to_string).collect();
        let message = format!("{} read from {}", names[0], names[1..].join(", which read from "));
        self.report(AnomalyKind::CircularInformationFlow, &cycle, message);
    }

    /// Returns the transactions that `name` read from. A read of its own records is an undecided read, and an exempted
    /// transaction may be read early, so neither is an edge.
    fn sources(&self, name: TransactionName) -> impl Iterator<Item = TransactionName> {
        let all = self.transactions[&name].read_from.iter().copied();
        all.filter(move |source| *source != name && !self.exemptions.contains(*source))
    }

    /// Searches depth first for an edge that leads back to the current path.
    fn find_on_cycle(&self) -> Option<TransactionName> {
        let mut visited = SortedSet::new();
        let mut on_path = SortedSet::new();
        for root in self.transactions.keys().copied() {
            if !visited.insert(root) {
                continue;
            }
            on_path.insert(root);
            let mut path = vec![(root, self.sources(root))];
            while let Some((name, sources)) = path.last_mut() {
                match sources.next() {
                    Some(source) if on_path.contains(&source) => return Some(source),
                    Some(source) if visited.insert(source) => {
                        on_path.insert(source);
                        path.push((source, self.sources(source)));
                    }
                    Some(_) => {}
                    None => {
                        on_path.remove(name);
                        path.pop();
                    }
                }
            }
        }
        None
    }

    /// Searches breadth first for the way from `start` back to itself.
    fn shortest_cycle(&self, start: TransactionName) -> Option<Vec<TransactionName>> {
        let mut reached_from = SortedMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(name) = queue.pop_front() {
            for source in self.sources(name) {
                if source == start {
                    let mut cycle: Vec<_> =
                        std::iter::successors(Some(name), |name| reached_from.get(name).copied()).collect();
                    cycle.reverse();
                    return Some(cycle);
                }
                reached_from.entry(source).or_insert_with(|| {
                    queue.push_back(source);
                    name
                });
            }
        }
        None
    }
}
