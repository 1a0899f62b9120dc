//! Pure. Everything that advice can write into the configuration of a client.
//!
//! A profile describes only what its author has read in the library. So `tests/interop/test_advice.py` creates a real
//! client with each entry of this list.

use super::{ConfigChange, DecidingSettings, candidates_for, change_for};
use collections::SortedSet;
use scenario::{Library, Scenario};

/// The kinds of workload to which advice gives other settings, each with its further keys.
const WORKLOADS: [(&str, &str); 8] = [
    ("produce", ""),
    ("transact", ""),
    ("share", "processing_time = '1ms'"),
    // The advice for a slow member depends on how long its polls take.
    ("group", "processing_time = '1s'"),
    ("group", "processing_time = '2s'"),
    ("group", "processing_time = '40s'"),
    ("group", "processing_time = '6m'"),
    ("group", "processing_time = '11m'"),
];

/// A client that has the defaults of its library, and one piece of advice.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AdvisedClient {
    /// The library.
    pub library: Library,
    /// The `kind` of its workload.
    pub kind: &'static str,
    /// Each key of the library that the advice sets, with its value.
    pub properties: Vec<(String, String)>,
}

/// Returns the changes that a candidate makes to clients with their defaults, to those that meet none of its
/// requirements, and to those that lack only one.
fn changes_of(scenario: &Scenario, requirements: &[&str], is_timeout: bool) -> Vec<ConfigChange> {
    let mut changes =
        vec![change_for(scenario, requirements, is_timeout), ConfigChange::stating(scenario, requirements)];
    changes.extend(requirements.iter().map(|requirement| ConfigChange::stating(scenario, &[*requirement])));
    changes
}

/// Returns the advice for the clients of every library. `further_cures` come from another source, and are settings of
/// a `[matrix]` with Java's keys, such as `producer.batch.size=262144`.
pub fn advised_clients(further_cures: &[String]) -> SortedSet<AdvisedClient> {
    let mut advised = SortedSet::new();
    for library in Library::ALL {
        for (kind, keys) in WORKLOADS {
            let text = format!(
                "title = 'Advice'\nduration = '1s'\n[[topic]]\nname = 'a'\n\
                 [[workload]]\nkind = '{kind}'\ntopic = 'a'\nlibrary = '{library}'\n{keys}"
            );
            // Only some profiles have transactions and share groups.
            let Ok(scenario) = Scenario::parse(&text) else { continue };

            // A library that is cooperative by default gets further advice once it is not.
            let eager = ConfigChange::stating(&scenario, &["consumer.partition.assignment.strategy=range"]);
            let eager = eager.applied_to(&scenario).unwrap_or_else(|| scenario.clone());

            let mut changes = Vec::new();
            for ((_, requirements), is_timeout) in candidates_for(&eager, true, &DecidingSettings::new()) {
                changes.extend(changes_of(&scenario, requirements, is_timeout));
            }
            changes.extend(further_cures.iter().map(|cure| ConfigChange::stating(&scenario, &[cure.as_str()])));
            changes.retain(|change| !change.0.is_empty());

            for changed in changes.iter().filter_map(|change| change.applied_to(&scenario)) {
                let stated = changed.workloads[0].settings().properties.iter();
                let properties = Vec::from_iter(stated.map(|(key, value)| (key.clone(), value.clone())));
                if !properties.is_empty() {
                    advised.insert(AdvisedClient { library, kind, properties });
                }
            }
        }
    }
    advised
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_has_the_advice_for_each_library_also_where_it_repeats_a_default() {
        let advised = advised_clients(&["producer.batch.size=262144".to_owned()]);
        let has = |library: Library, key: &str, value: &str| {
            let setting = (key.to_owned(), value.to_owned());
            advised.iter().any(|client| client.library == library && client.properties.contains(&setting))
        };

        assert!(has(Library::Java, "acks", "all") && has(Library::Java, "batch.size", "262144"));
        assert!(has(Library::Java, "share.acquire.mode", "record_limit"));
        assert!(has(Library::Java, "transaction.timeout.ms", "10000"));
        assert!(has(Library::Librdkafka, "partition.assignment.strategy", "cooperative-sticky"));
        for interval in ["600000", "1800000"] {
            assert!(has(Library::Java, "max.poll.interval.ms", interval));
            assert!(has(Library::Librdkafka, "max.poll.interval.ms", interval));
        }
        assert!(has(Library::Java, "max.poll.records", "1"));
        assert!(has(Library::Sarama, "Producer.Retry.Max", "1200"));
        assert!(!has(Library::KafkaPython2, "max_in_flight_requests_per_connection", "5"));
        assert!(has(Library::FranzGo, "Balancers", "CooperativeStickyBalancer"));
        assert!(!has(Library::KafkaGo, "GroupBalancers", "cooperative-sticky"));
        for library in Library::ALL {
            for kind in ["produce", "group"] {
                assert!(
                    advised.iter().any(|client| (client.library, client.kind) == (library, kind)),
                    "{library}: {kind}"
                );
            }
        }
    }
}
