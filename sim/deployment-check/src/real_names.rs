//! Pure. Gives the nodes and partitions of a run the ids and names that they have in the user's deployment.
//!
//! A scenario numbers its brokers from 1 and the partitions of its topic from 0. A run explains itself in sentences
//! with those numbers, so this module knows the words next to which the findings and the faults of a check put an id.

use collections::SortedMap;
use sim::run::Finding;

/// What can stand before the id of a node.
const BEFORE_ID: [&str; 14] = [
    "Broker ",
    "broker ",
    " cut ",
    " isolate ",
    " kill ",
    " pause ",
    " restart ",
    " stop ",
    " power loss on ",
    " appends of ",
    " connections of ",
    " requests of ",
    " syncs of ",
    " writes of ",
];
/// What can follow an id that starts the description of a fault.
const AFTER_ID: [&str; 2] = [" loses its data disk", " is lost for good"];
/// What can stand between two ids.
const BETWEEN_IDS: [&str; 2] = [", ", " from "];

/// What the nodes and partitions of a run stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RealNames {
    /// The real id of each node, by its id in the run.
    pub nodes: SortedMap<i32, i32>,
    /// The real name of each partition that has another one in the run.
    pub partitions: SortedMap<String, String>,
}

impl RealNames {
    /// Returns a sentence for a reader of the scenario, unless it has the real ids and names.
    pub fn legend(&self) -> Option<String> {
        let mut clauses = Vec::new();
        if self.nodes.iter().any(|(simulated, real)| simulated != real) {
            let simulated = Vec::from_iter(self.nodes.keys().map(i32::to_string));
            let real = Vec::from_iter(self.nodes.values().map(i32::to_string));
            clauses.push(format!("the node ids {} stand for your {}", simulated.join(", "), real.join(", ")));
        }
        for (simulated, real) in &self.partitions {
            clauses.push(format!("{simulated} stands for {real}"));
        }
        (!clauses.is_empty()).then(|| format!("In this run, {}.", clauses.join("; ")))
    }

    /// Replaces the ids and names of the run in a finding.
    pub fn apply_to(&self, finding: &mut Finding) {
        finding.summary = self.translate(&finding.summary);
        finding.cause = self.translate(&finding.cause);
        finding.partition = self.translate(&finding.partition);
        finding.node = finding.node.map(|id| self.nodes.get(&id).copied().unwrap_or(id));
    }

    fn translate(&self, text: &str) -> String {
        let mut translated = String::new();
        let mut start = 0;
        let mut end_of_last_id = None;
        for word in text.split_inclusive(' ') {
            let name = word.trim_end_matches([' ', '.', ',', ':', ';']);
            let end = start + name.len();
            let is_in_list = end_of_last_id.is_some_and(|last: usize| BETWEEN_IDS.contains(&&text[last..start]));
            let is_place_of_id = is_in_list
                || BEFORE_ID.iter().any(|words| text[..start].ends_with(*words))
                || AFTER_ID.iter().any(|words| text[end..].starts_with(*words));
            let real_id = name.parse::<i32>().ok().and_then(|id| self.nodes.get(&id));

            if is_place_of_id && let Some(id) = real_id {
                translated.push_str(&id.to_string());
                end_of_last_id = Some(end);
            } else {
                translated.push_str(self.partitions.get(name).map_or(name, String::as_str));
            }
            translated.push_str(&word[name.len()..]);
            start += word.len();
        }
        translated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_gets_real_ids_and_keeps_counts_and_times() {
        let names = RealNames {
            nodes: [(1, 0), (2, 1), (3, 2), (101, 7)].into_iter().collect(),
            partitions: [("orders-0".to_owned(), "audit-5".to_owned())].into_iter().collect(),
        };
        for (simulated, real) in [
            ("2 records of orders-0 and 1 more partition", "2 records of audit-5 and 1 more partition"),
            ("Broker 1 acknowledged 3 of them at 2.0 s", "Broker 0 acknowledged 3 of them at 2.0 s"),
            ("to follow broker 3. The ISR had size 1, but", "to follow broker 2. The ISR had size 1, but"),
            ("were: power loss on 2; power loss on 101.", "were: power loss on 1; power loss on 7."),
            ("was: 1 loses its data disk.", "was: 0 loses its data disk."),
            ("was: restart 1, 2, 3 in turn.", "was: restart 0, 1, 2 in turn."),
            ("was: cut 1 from 2.", "was: cut 0 from 1."),
            ("was: hold Fetch requests of 3 for 1 ms.", "was: hold Fetch requests of 2 for 1 ms."),
            ("was: client 2 crashes.", "was: client 2 crashes."),
        ] {
            assert_eq!(names.translate(simulated), real);
        }
    }
}
