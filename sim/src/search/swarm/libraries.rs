//! Pure. Gives the clients of a finished scenario the behaviours of real libraries. It comes last, because the other
//! parts of the generator read and write the properties of the Java clients.

use super::KeyedRng;
use scenario::{
    Library, Scenario,
    WorkloadKind::{Consume, Group, Pipeline, Produce, Transact},
};

/// The percentage of workloads that name a library. The others use gregor's own client as it is.
const NAMED_PERCENT: u64 = 65;
/// The weight of each library. With the short defaults, the others would add no behaviour.
const LIBRARIES: [(u64, Library); 5] = [
    (4, Library::Java),
    (4, Library::Librdkafka),
    (2, Library::Sarama),
    (1, Library::FranzGo),
    (2, Library::KafkaPython),
];

pub(super) fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    for (nth, workload) in (0..).zip(&mut scenario.workloads) {
        let draws = draws.fork("library", nth);
        let is_application = matches!(workload.kind(), Produce | Consume | Group | Transact | Pipeline);
        if !is_application || !draws.chance("named", 0, NAMED_PERCENT) {
            continue;
        }

        // Only Java has every kind of client and every property.
        let drawn = draws.weighted("name", &LIBRARIES);
        if let Some(named) = workload.with_library(drawn).or_else(|| workload.with_library(Library::Java)) {
            *workload = named;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::swarm;
    use collections::SortedSet;
    use scenario::Workload;

    #[test]
    fn swarm_draws_each_library_for_producers_and_groups() {
        let workloads: Vec<Workload> = (0..1_000).flat_map(|seed| swarm::scenario(seed).workloads).collect();
        let expected: SortedSet<Library> = LIBRARIES.into_iter().map(|(_, library)| library).collect();
        for kind in [Produce, Group] {
            let of_kind = workloads.iter().filter(|workload| workload.kind() == kind);
            let drawn: SortedSet<Library> = of_kind.filter_map(|workload| workload.settings().library).collect();
            assert_eq!(drawn, expected, "{kind:?}");
        }
    }
}
