//! Pure. When a run measures the order of keys, and when it must hold by default.

use crate::{AdminOperation, Defaults, Scenario, Workload, WorkloadKind};
use history::outcomes::{OutcomeMeter, OutcomeName};

/// The id of a question that a file may accept to say that the order of its keys does not matter.
const ACCEPTED: &str = "key-order";

impl Scenario {
    /// Returns the topics that get records with keys, and that a client reads in order. A share group does not.
    pub fn keyed_topics_in_order(&self) -> impl Iterator<Item = &str> {
        // With the short defaults, a producer writes every key to every partition.
        let has_keys = |producers: &&Workload| {
            producers.kind() == WorkloadKind::Produce
                && producers.keys().is_some()
                && self.cluster.defaults != Defaults::Short
        };
        let reads = |load: &Workload, topic: &str| match load {
            Workload::Group(members) if members.pattern.is_some() => true,
            Workload::Group(_) | Workload::Consume(_) | Workload::Pipeline(_) => load.reads(topic),
            _ => false,
        };
        let topics = self.workloads.iter().filter(has_keys).map(Workload::topic);
        topics.filter(move |topic| self.workloads.iter().any(|load| reads(load, topic)))
    }

    /// Returns whether a step moves keys to other partitions, and nothing in the file says that order does not matter.
    pub(crate) fn risks_key_order(&self) -> bool {
        self.keyed_topics_in_order().any(|topic| self.grows(topic))
            && self.all_bounds(OutcomeName::Reordered).all(|bounds| bounds.max == Some(0))
            && self.accept.iter().all(|waiver| waiver.id != ACCEPTED)
    }

    /// Tells a meter that the timeline begins at this time, in nanoseconds, and when topics are to grow.
    pub fn begin_measuring(&self, meter: &mut OutcomeMeter, at: u64) {
        meter.begin_timeline(at);
        for step in &self.timeline {
            if let Some(AdminOperation::Grow(topic, _)) = &step.operation {
                meter.expect_growth(topic, at + step.earliest_time().as_nanos() as u64);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Bounds;

    #[test]
    fn order_of_keys_must_hold_by_default_only_when_their_topic_grows() {
        let expected = |lines: &str| {
            let text = format!(
                "title = 't'\nduration = '9s'\ntopic = [{{ name = 'a' }}]\n\
                 workload = [{{ kind = 'produce', topic = 'a', keys = 9 }}, {{ kind = 'group', topic = 'a' }}]\n{lines}"
            );
            Scenario::parse(&text).unwrap().expectation(OutcomeName::ReorderedByKey)
        };
        let grows = "timeline = [{ at = '1s', operation = 'grow a to 2' }]";
        assert_eq!([expected(""), expected(grows)], [Bounds::ANY, Bounds::exactly(0)]);
        for allows in ["expect.reordered = 'any'", "accept = [{ id = 'key-order', reason = 'none matters' }]"] {
            assert_eq!(expected(&format!("{grows}\n{allows}")), Bounds::ANY);
        }
    }
}
