//! Pure. The cures for a consumer group that rebalances, and what they cost outside the runs that test them.
//!
//! A cure is offered only if the cluster's version and the members' libraries have it. A library without the key or the
//! assignor is left out when the change is made. A profile stands for several releases of its library, so the price of a
//! cure names the first one that has it.

use super::{Candidate, ConfigChange, DecidingSettings};
use history::outcomes::OutcomeName::{
    self, EndToEndLatency, Imbalance, Lag, Moved, ReadOutage, RebalanceTime, Rebalances, Reprocessed, Unowned, Unread,
};
use libraries::settings::NamedAssignor;
use scenario::{ClientOptions, KafkaVersion, Library, Scenario, Workload};
use std::ops::Range;

/// The placeholder stands for an id of each member's own, such as the name of a pod in a StatefulSet.
const STATIC: &str = "consumer.group.instance.id=${HOSTNAME}";
const LONG_SESSION: &str = "consumer.session.timeout.ms>=120000";
const COOPERATIVE: &[&str] = &["consumer.partition.assignment.strategy=cooperative-sticky"];
/// The clients refuse the keys of the classic protocol together with it.
const CONSUMER_PROTOCOL: &[&str] = &[
    "consumer.group.protocol=consumer",
    "consumer.session.timeout.ms=",
    "consumer.heartbeat.interval.ms=",
    "consumer.partition.assignment.strategy=",
];
/// The seconds that a poll takes, from Kafka's default limit on, and a limit that has room for them.
const LONGER_POLL_INTERVALS: [(Range<u64>, &[&str]); 2] =
    [(300..600, &["consumer.max.poll.interval.ms>=600000"]), (600..1800, &["consumer.max.poll.interval.ms>=1800000"])];

/// What a shorter rebalance improves.
const DELAYS: &[OutcomeName] = &[ReadOutage, RebalanceTime, Unowned, EndToEndLatency, Lag];
/// What the absence of a rebalance improves, even if a partition waits for its member instead.
const CHURN: &[OutcomeName] = &[Rebalances, Moved, Reprocessed];
const ALL_COSTS: &[OutcomeName] =
    &[ReadOutage, RebalanceTime, Unowned, EndToEndLatency, Lag, Rebalances, Moved, Reprocessed];
/// What gets worse when a member exceeds its poll interval again and again.
const OVERRUN: &[OutcomeName] =
    &[ReadOutage, RebalanceTime, Unowned, EndToEndLatency, Lag, Rebalances, Moved, Reprocessed, Unread];

/// KIP-345.
const STATIC_SINCE: KafkaVersion = KafkaVersion::new(2, 3);
/// KIP-429.
const COOPERATIVE_SINCE: KafkaVersion = KafkaVersion::new(2, 4);

fn members(scenario: &Scenario) -> impl Iterator<Item = &Workload> {
    scenario.workloads.iter().filter(|workload| workload.kind().joins_consumer_group())
}

fn has_member(scenario: &Scenario, is_wanted: fn(&ClientOptions) -> bool) -> bool {
    members(scenario).any(|member| is_wanted(&member.options(scenario.cluster.defaults)))
}

fn has_library(scenario: &Scenario, library: Library) -> bool {
    members(scenario).any(|member| member.library() == library)
}

fn is_dynamic(options: &ClientOptions) -> bool {
    !options.is_stated("group.instance.id")
}

fn is_classic(options: &ClientOptions) -> bool {
    options.is("group.protocol", "classic")
}

/// A member revokes all its partitions unless each of its assignors is cooperative.
fn is_eager(options: &ClientOptions) -> bool {
    is_classic(options) && !options.listed_assignors().iter().all(NamedAssignor::is_cooperative)
}

fn allows_static_membership(scenario: &Scenario) -> bool {
    let has_key = !scenario.client_settings("consumer.group.instance.id").is_empty();
    // This profile has the key for kafka-python 2.3, but 2.2 refuses it.
    has_key && !has_library(scenario, Library::KafkaPython2) && scenario.cluster.kafka_version() >= STATIC_SINCE
}

fn allows_consumer_protocol(scenario: &Scenario) -> bool {
    let enabled = scenario.values_of("server.group.coordinator.rebalance.protocols");
    let brokers_have_it = scenario.cluster.kafka_version() >= KafkaVersion::new(4, 0)
        && enabled.iter().all(|protocols| protocols.to_lowercase().contains("consumer"));
    // Java 3.9 has the key, but only for a preview that is not meant for production.
    let has_it = |library: Library| library.setting_of("group.protocol").is_some() && library != Library::Java3;
    brokers_have_it && members(scenario).all(|member| has_it(member.library()))
}

/// Returns the changes after which a rebalance moves only the partitions that it must, and leaves the assignment even.
fn incremental_protocols(scenario: &Scenario) -> Vec<&'static [&'static str]> {
    let mut protocols = Vec::new();
    if has_member(scenario, is_eager) && scenario.cluster.kafka_version() >= COOPERATIVE_SINCE {
        protocols.push(COOPERATIVE);
    }
    if has_member(scenario, is_classic) && allows_consumer_protocol(scenario) {
        protocols.push(CONSUMER_PROTOCOL);
    }
    protocols
}

/// Returns the changes that make an assignment even. A group can need them without any rebalance.
pub(super) fn even_assignors(scenario: &Scenario) -> Vec<Candidate> {
    const UNEVEN: &[OutcomeName] = &[Imbalance];
    let mut changes = incremental_protocols(scenario);
    if has_member(scenario, is_eager) {
        changes.push(&["consumer.partition.assignment.strategy=roundrobin"]);
    }
    changes.into_iter().map(|settings| (UNEVEN, settings)).collect()
}

/// Returns the changes that make rebalances rarer or shorter.
pub(super) fn cures(scenario: &Scenario) -> Vec<Candidate> {
    let mut cures = Vec::from_iter(incremental_protocols(scenario).into_iter().map(|settings| (ALL_COSTS, settings)));

    // A static member avoids a rebalance only if it returns within its session.
    if !has_member(scenario, is_dynamic) {
        cures.push((CHURN, &[LONG_SESSION]));
    } else if allows_static_membership(scenario) {
        cures.push((ALL_COSTS, &[STATIC]));
        cures.push((CHURN, &[STATIC, LONG_SESSION]));
    }
    cures.push((CHURN, &["consumer.session.timeout.ms>=45000"]));
    if !has_member(scenario, is_classic) {
        cures.push((
            CHURN,
            &[
                "server.group.consumer.session.timeout.ms>=120000",
                "server.group.consumer.max.session.timeout.ms>=120000",
            ],
        ));
    }

    // A member learns of a rebalance from a heartbeat.
    cures.push((DELAYS, &["consumer.heartbeat.interval.ms<=1000"]));
    if !has_member(scenario, is_classic) {
        cures.push((
            DELAYS,
            &[
                "server.group.consumer.heartbeat.interval.ms<=1000",
                "server.group.consumer.min.heartbeat.interval.ms<=1000",
            ],
        ));
    }
    cures
}

/// Returns whether members have left their group because the records of one poll took too long. Another protocol or
/// static membership would only make that cheaper, and so is no cure.
pub(super) fn polls_take_too_long(deciding: &DecidingSettings) -> bool {
    let has = |chain: &[String], key: &str| chain.iter().any(|setting| setting == key);
    deciding.values().any(|chain| has(chain, "max.poll.records") && has(chain, "max.poll.interval.ms"))
}

/// Returns the changes for members that take time for their records. A rebalance also waits until they have finished.
pub(super) fn poll_limits(scenario: &Scenario) -> Vec<Candidate> {
    let mut cures: Vec<Candidate> = Vec::new();
    for member in members(scenario).filter(|member| member.is_slow()) {
        cures.push((OVERRUN, &["consumer.max.poll.records<=10"]));
        cures.push((OVERRUN, &["consumer.max.poll.interval.ms>=300000"]));
        cures.extend(for_long_polls(scenario, member));
    }
    cures
}

/// Returns the changes for members that exceed their poll interval even with ten records, or with its default.
fn for_long_polls(scenario: &Scenario, member: &Workload) -> Vec<Candidate> {
    let options = member.options(scenario.cluster.defaults);
    let record_time = member.processing_time().0;
    let records =
        if options.record_handling().delivers_single_records { 1 } else { options.consumer().max_poll_records as u32 };

    let mut cures: Vec<Candidate> = Vec::new();
    let interval = options.time("max.poll.interval.ms");
    if record_time < interval && record_time * records.min(10) >= interval {
        cures.push((OVERRUN, &["consumer.max.poll.records<=1"]));
    }
    for (poll_seconds, settings) in LONGER_POLL_INTERVALS {
        if poll_seconds.contains(&record_time.saturating_mul(records).as_secs()) {
            cures.push((OVERRUN, settings));
        }
    }
    cures
}

/// Returns the timeouts to lower, besides the session timeout of the classic protocol.
pub(super) fn timeouts(scenario: &Scenario) -> Vec<Candidate> {
    let mut timeouts: Vec<Candidate> = vec![(&[ReadOutage], &["consumer.max.poll.interval.ms<=60000"])];
    if has_member(scenario, |options| options.time("max.poll.interval.ms").as_secs() <= 60) {
        timeouts.push((&[ReadOutage], &["consumer.max.poll.interval.ms<=15000"]));
    }
    if has_member(scenario, |options| !is_classic(options)) {
        timeouts.push((
            &[ReadOutage, Unowned],
            &["server.group.consumer.session.timeout.ms<=10000", "server.group.consumer.min.session.timeout.ms<=10000"],
        ));
    }
    timeouts
}

const SHORTER_SESSION: &str = "A member that pauses for longer than its session is removed, and the group rebalances.";
const LONGER_SESSION: &str = "The partitions of a member that has crashed wait for the whole session.";
const MORE_HEARTBEATS: &str = "The coordinator gets more heartbeats.";

/// The price of a lower value of each of these settings.
const PRICES_OF_LESS: [(&str, &str); 6] = [
    ("consumer.session.timeout.ms", SHORTER_SESSION),
    ("server.group.consumer.session.timeout.ms", SHORTER_SESSION),
    ("consumer.heartbeat.interval.ms", MORE_HEARTBEATS),
    ("server.group.consumer.heartbeat.interval.ms", MORE_HEARTBEATS),
    ("consumer.max.poll.interval.ms", "A member that takes longer for the records of one poll leaves the group."),
    ("consumer.max.poll.records", "An application that writes or commits once for each poll does so more often."),
];

/// The price of a higher value of each of these settings.
const PRICES_OF_MORE: [(&str, &str); 3] = [
    ("consumer.session.timeout.ms", LONGER_SESSION),
    ("server.group.consumer.session.timeout.ms", LONGER_SESSION),
    (
        "consumer.max.poll.interval.ms",
        "A member that hangs keeps its partitions, and delays a rebalance, for that long.",
    ),
];

/// Returns what a change costs or requires that the runs of this scenario need not show, in whole sentences.
pub(super) fn further_prices(scenario: &Scenario, change: &ConfigChange) -> Vec<String> {
    let Some(changed) = change.applied_to(scenario) else { return Vec::new() };
    let ends = |property: fn(&ClientOptions) -> bool| {
        let count = |scenario: &Scenario| {
            members(scenario).filter(|member| property(&member.options(scenario.cluster.defaults))).count()
        };
        count(&changed) < count(scenario)
    };
    if ends(is_classic) {
        return price_of_consumer_protocol(scenario);
    }

    let mut prices = Vec::new();
    if ends(is_eager) {
        prices.extend(price_of_cooperation(scenario));
    }
    if ends(is_dynamic) {
        prices.push(
            "Each member needs an id of its own that its successor takes over, such as the host name in a StatefulSet. \
             The partitions of a member that stops wait until it returns, or until its session expires."
                .to_owned(),
        );
        prices.extend(needed_releases(scenario, &[(Library::Sarama, "a Config.Version of 2.3")]));
    }

    let numbers = |scenario: &Scenario, key: &str| -> Vec<u64> {
        scenario.values_of(key).iter().filter_map(|value| value.parse().ok()).collect()
    };
    let is_lower = |key: &str, one: &Scenario, other: &Scenario| {
        numbers(one, key).into_iter().zip(numbers(other, key)).any(|(one, other)| one < other)
    };
    let of_less = PRICES_OF_LESS.into_iter().filter(|(key, _)| is_lower(key, &changed, scenario));
    let of_more = PRICES_OF_MORE.into_iter().filter(|(key, _)| is_lower(key, scenario, &changed));
    prices.extend(of_less.chain(of_more).map(|(_, price)| price.to_owned()));
    prices
}

fn price_of_cooperation(scenario: &Scenario) -> Vec<String> {
    let mut prices = vec!["A rebalance listener gets only the partitions that move.".to_owned()];
    let firsts =
        [(Library::Java2, "Java's clients 2.4"), (Library::Sarama, "Sarama 1.61, with a Config.Version of 2.4")];
    prices.extend(needed_releases(scenario, &firsts));

    if members(scenario).any(|member| matches!(member.library(), Library::Java | Library::Java3 | Library::Java2)) {
        prices.push(
            "Unless that listener commits, records that are processed during a rebalance can be repeated.".into(),
        );
    }

    let mut options = members(scenario).map(|member| member.options(scenario.cluster.defaults));
    let lacks_it = |options: ClientOptions| !options.listed_assignors().iter().any(NamedAssignor::is_cooperative);
    if let Some(member) = members(scenario).find(|member| member.library().refuses_mixed_assignors()) {
        prices.push(format!("With {}, all members must stop for the change.", member.library()));
    } else if options.any(lacks_it) {
        prices.push("The change takes two deployments: the first lists both assignors.".to_owned());
    }
    prices
}

fn price_of_consumer_protocol(scenario: &Scenario) -> Vec<String> {
    let mut prices = vec![
        "The brokers then choose the assignor, the session timeout and the heartbeat interval. A rebalance listener gets \
         only the partitions that move."
            .to_owned(),
    ];
    let firsts = [(Library::Librdkafka, "librdkafka 2.12"), (Library::Spring, "Spring Kafka 4.0")];
    prices.extend(needed_releases(scenario, &firsts));

    // This assignor puts user data into its assignments, with which a coordinator does not convert a running group.
    let blocks_conversion = |member: &Workload| {
        let options = member.options(scenario.cluster.defaults);
        member.library() == Library::Librdkafka && is_classic(&options) && !is_eager(&options)
    };
    if members(scenario).any(blocks_conversion) {
        prices.push("With librdkafka's cooperative-sticky, all members must stop for the change.".to_owned());
    }
    prices
}

/// Names the first release with a feature, for those of these libraries that the members have.
fn needed_releases(scenario: &Scenario, firsts: &[(Library, &str)]) -> Vec<String> {
    let used = firsts.iter().filter(|(library, _)| has_library(scenario, *library));
    used.map(|(_, release)| format!("It needs {release} or later.")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::candidates;
    use history::outcomes::Outcomes;
    use scenario::Bounds;

    const COOPERATIVE_CLASS: &str = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";

    fn scenario(cluster: &str, library: &str, properties: &str) -> Scenario {
        Scenario::parse(&format!(
            "title = 't'\nduration = '9s'\ncluster = {{ {cluster} }}\ntopic = [{{ name = 'a' }}]\n\
             workload = [{{ kind = 'group', topic = 'a', library = '{library}', properties = {{ {properties} }} }}]"
        ))
        .unwrap()
    }

    /// Returns the changes for a read outage of 44 s, in a run with this many rebalances.
    fn changes(scenario: &Scenario, rebalances: u64) -> Vec<ConfigChange> {
        let before = Outcomes { read_outage_ms: Some(44_000), rebalances: Some(rebalances), ..Outcomes::default() };
        candidates(scenario, &[(ReadOutage, Bounds::exactly(0))], &before, &DecidingSettings::new())
    }

    fn change_with(scenario: &Scenario, part: &str) -> Option<ConfigChange> {
        changes(scenario, 2).into_iter().find(|change| change.to_string().to_lowercase().contains(part))
    }

    /// Returns whether a cooperative assignor, static membership and the consumer protocol are offered.
    fn offered(cluster: &str, library: &str) -> [bool; 3] {
        let scenario = scenario(cluster, library, "");
        ["cooperative", "instance", "protocol=consumer"].map(|part| change_with(&scenario, part).is_some())
    }

    #[test]
    fn cure_is_offered_only_where_the_library_has_it() {
        for (library, expected) in [
            ("java", [true, true, true]),
            ("java 3", [true, true, false]),
            ("java 2", [true, true, false]),
            ("spring", [true, true, true]),
            ("librdkafka", [true, true, true]),
            ("sarama", [true, true, false]),
            // It is cooperative by default.
            ("franz-go", [false, true, false]),
            ("kafka-python", [true, true, false]),
            ("kafka-python 2", [false, false, false]),
            ("kafkajs", [false, false, false]),
            ("kafka-go", [false, false, false]),
        ] {
            assert_eq!(offered("", library), expected, "{library}");
        }
    }

    #[test]
    fn cure_is_offered_only_where_the_brokers_have_it() {
        assert_eq!(offered("kafka = '3.9'", "librdkafka"), [true, true, false]);
        assert_eq!(offered("kafka = '2.3'", "librdkafka"), [false, true, false]);
        assert_eq!(offered("kafka = '2.2'", "librdkafka"), [false, false, false]);
        assert_eq!(
            offered("properties.group.coordinator.rebalance.protocols = 'classic'", "java"),
            [true, true, false]
        );
    }

    #[test]
    fn cure_needs_a_rebalance_and_a_member_without_it() {
        let quiet = changes(&scenario("", "java", ""), 0);
        assert!(quiet.iter().all(|change| !change.to_string().contains("group.")), "{quiet:?}");

        let cured =
            scenario("", "java", "group.instance.id = 'a', partition.assignment.strategy = 'cooperative-sticky'");
        assert_eq!([change_with(&cured, "instance"), change_with(&cured, "cooperative")], [None, None]);
    }

    #[test]
    fn uneven_assignment_gets_other_assignors_without_any_rebalance() {
        let before = Outcomes { imbalance: Some(2), rebalances: Some(0), ..Outcomes::default() };
        let goals = [(Imbalance, Bounds::exactly(0))];
        let tried = candidates(&scenario("", "librdkafka", ""), &goals, &before, &DecidingSettings::new());
        assert_eq!(
            Vec::from_iter(tried.iter().map(ToString::to_string)),
            [
                "consumer.partition.assignment.strategy=cooperative-sticky",
                "consumer.group.protocol=consumer",
                "consumer.partition.assignment.strategy=roundrobin",
            ]
        );
    }

    #[test]
    fn java_gets_the_class_of_the_assignor() {
        let change = change_with(&scenario("", "java", ""), "cooperative").unwrap();
        assert_eq!(change.to_string(), format!("consumer.partition.assignment.strategy={COOPERATIVE_CLASS}"));
    }

    #[test]
    fn consumer_protocol_removes_the_keys_of_the_classic_one() {
        let classic = scenario("", "java", "session.timeout.ms = 30000");
        let change = change_with(&classic, "protocol=consumer").unwrap();
        assert_eq!(change.to_string(), "consumer.group.protocol=consumer without consumer.session.timeout.ms");
        assert_eq!(change.applied_to(&classic), Some(scenario("", "java", "group.protocol = 'consumer'")));
    }

    #[test]
    fn session_of_the_consumer_protocol_is_lowered_on_the_brokers() {
        let change = change_with(&scenario("", "java", "group.protocol = 'consumer'"), "consumer.session").unwrap();
        assert_eq!(
            change.to_string(),
            "server.group.consumer.session.timeout.ms=10000 server.group.consumer.min.session.timeout.ms=10000"
        );
    }

    #[test]
    fn shorter_session_comes_with_heartbeats_that_fit_into_it() {
        let patient = scenario("", "java", "session.timeout.ms = 60000, heartbeat.interval.ms = 20000");
        let change = change_with(&patient, "session.timeout.ms=10000").unwrap();
        assert_eq!(change.to_string(), "consumer.session.timeout.ms=10000 consumer.heartbeat.interval.ms=3000");
    }

    #[test]
    fn slow_member_gets_a_poll_size_and_an_interval_that_fit_its_records() {
        let tried = |library: &str, processing_time: &str| {
            let mut slow = scenario("", library, "");
            slow.apply("consumer.processing_time", processing_time).unwrap();
            let before = Outcomes { reprocessed: Some(500), rebalances: Some(2), ..Outcomes::default() };
            let all = candidates(&slow, &[(Reprocessed, Bounds::exactly(0))], &before, &DecidingSettings::new());
            Vec::from_iter(all.iter().map(ToString::to_string).filter(|change| change.contains("max.poll")))
        };
        assert_eq!(tried("java", "1s"), ["consumer.max.poll.records=10", "consumer.max.poll.interval.ms=600000"]);
        assert_eq!(tried("java", "40s"), ["consumer.max.poll.records=10", "consumer.max.poll.records=1"]);
        // It polls for each record.
        assert_eq!(tried("librdkafka", "1s"), [""; 0]);
        assert_eq!(tried("librdkafka", "11m"), ["consumer.max.poll.interval.ms=1800000"]);
    }

    #[test]
    fn member_that_exceeds_its_poll_interval_gets_no_other_protocol() {
        let mut slow = scenario("", "java", "max.poll.interval.ms = 10000");
        slow.apply("consumer.processing_time", "400ms").unwrap();
        let tried = |chain: &[&str]| {
            let before = Outcomes { read_outage_ms: Some(44_000), rebalances: Some(2), ..Outcomes::default() };
            let deciding = [(ReadOutage, chain.iter().map(|key| (*key).to_owned()).collect())].into();
            let all = candidates(&slow, &[(ReadOutage, Bounds::exactly(0))], &before, &deciding);
            Vec::from_iter(all.iter().map(ToString::to_string))
        };
        assert_eq!(
            tried(&["max.poll.records", "max.poll.interval.ms"]),
            ["consumer.max.poll.records=10", "consumer.max.poll.interval.ms=300000"]
        );
        // Here a rebalance has only waited for the end of a poll.
        assert!(tried(&["max.poll.records"]).contains(&"consumer.group.protocol=consumer".to_owned()));
    }

    #[test]
    fn price_names_what_the_library_needs_for_the_change() {
        let price = |library: &str, part: &str| {
            let scenario = scenario("", library, "");
            further_prices(&scenario, &change_with(&scenario, part).unwrap()).join(" ")
        };
        assert!(price("librdkafka", "cooperative").ends_with("With librdkafka, all members must stop for the change."));
        assert!(price("sarama", "cooperative").contains("Version of 2.4 or later. The change takes two deployments"));
        assert!(price("sarama", "instance").ends_with("It needs a Config.Version of 2.3 or later."));
        // Java's default lists both assignors already.
        assert_eq!(
            price("java", "cooperative"),
            "A rebalance listener gets only the partitions that move. Unless that listener commits, records that are \
             processed during a rebalance can be repeated."
        );
        assert!(price("librdkafka", "protocol=consumer").ends_with("It needs librdkafka 2.12 or later."));
        let cooperative = scenario("", "librdkafka", "partition.assignment.strategy = 'cooperative-sticky'");
        let change = change_with(&cooperative, "protocol=consumer").unwrap();
        assert!(further_prices(&cooperative, &change).join(" ").ends_with("all members must stop for the change."));
        assert!(price("java", "instance").starts_with("Each member needs an id of its own"));
        assert_eq!(price("java", "consumer.session.timeout.ms=10000"), SHORTER_SESSION);
    }
}
