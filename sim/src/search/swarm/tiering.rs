//! Pure. Gives some finished scenarios tiered storage: short local retention, a reader of old records, and faults of the
//! store. It comes last, because it must know that nothing will compact the topic.

use super::{Focus, KeyedRng, ORDERS, features::add_internal};
use crate::world::faults;
use metadata::config::{broker_keys, topic_keys};
use scenario::{
    AdminOperation, InternalKind, NodeSelector, PropertyMap, Scenario, TimeSpan, TimelineStep, VERSION_LIMIT,
    fault::FaultKind,
};

pub(super) const FAULTS: [FaultKind; 3] = [FaultKind::StoreOutage, FaultKind::StoreFull, FaultKind::StoreFlaky];

/// The local retention, in milliseconds or bytes. It is below any total retention that the search draws.
const LOCAL_RETENTION: (u64, u64) = (50, 500);
/// An idle time at the end of a run in which the deadlines of `tiers_meet_retention` pass.
const IDLE_MS: u64 = 35_000;

pub(super) fn add(draws: &KeyedRng, end_ms: u64, scenario: &mut Scenario) {
    // The store is another copy of the log, so elections matter to it as much as disks do.
    let percent = if matches!(Focus::of(scenario), Focus::Storage | Focus::Replication) { 20 } else { 5 };
    if !draws.chance("tiered", 0, percent) || !allows_tiering(scenario) {
        return;
    }

    let draws = &draws.fork("tiering", 0);
    configure_cluster(draws, &mut scenario.cluster.properties);
    configure_topic(draws, &mut scenario.topics[0].properties);
    if draws.chance("enabled-later", 0, 30) {
        let configs = vec![("remote.storage.enable".into(), "true".into())];
        scenario.timeline.push(TimelineStep {
            at: Some(TimeSpan::millis(draws.between("enabled-at", 0, 1_000, end_ms / 2))),
            operation: Some(AdminOperation::Set(ORDERS.into(), configs)),
            ..TimelineStep::default()
        });
    } else {
        scenario.topics[0].properties.set("remote.storage.enable", true);
    }

    if draws.chance("idles", 0, 25) {
        scenario.final_idle_time = scenario.final_idle_time.max(TimeSpan::millis(IDLE_MS));
    }

    add_internal(scenario, InternalKind::Reread, ORDERS);

    for nth in 0..draws.between("faults", 0, 0, 3) {
        let kind = *draws.pick("fault", nth, &FAULTS);
        let duration_ms_max = faults::injector(kind).expect("the simulator has an object store").max_duration_ms;
        let one_broker = NodeSelector::id(draws.between("broker", nth, 1, scenario.cluster.brokers as u64) as i32);
        scenario.timeline.push(TimelineStep {
            at: Some(TimeSpan::millis(draws.between("at", nth, 1_000, end_ms))),
            fault: Some(kind),
            node: Some(if draws.chance("everywhere", nth, 60) { NodeSelector::Brokers } else { one_broker }),
            duration: Some(TimeSpan::millis(draws.log_between("lasts", nth, 500, duration_ms_max))),
            ..TimelineStep::default()
        });
    }
}

fn allows_tiering(scenario: &Scenario) -> bool {
    // Tiered storage would wait for an operator afterwards.
    let restores = scenario.timeline.iter().any(|step| step.fault == Some(FaultKind::RestoreQuorum));
    let is_old = scenario.cluster.properties.contains_key(VERSION_LIMIT);
    !restores && !is_old && !sets_cleanup_policy(scenario)
}

/// Returns whether a topic or a broker has a cleanup policy at the start, or a step changes one.
fn sets_cleanup_policy(scenario: &Scenario) -> bool {
    let keys = [topic_keys::CLEANUP_POLICY.name(), broker_keys::LOG_CLEANUP_POLICY.name()];
    let mut names = scenario.cluster.property_names();
    for topic in &scenario.topics {
        names.extend(topic.properties.keys().cloned());
    }
    names.extend(scenario.config_changes().map(|change| change.key));
    names.iter().any(|name| keys.contains(&name.as_str()))
}

fn configure_cluster(draws: &KeyedRng, properties: &mut PropertyMap) {
    properties.set("remote.log.storage.system.enable", true);
    properties.set("remote.log.manager.task.interval.ms", draws.log_between("interval", 0, 100, 1_000));
    properties.set("gregor.remote.log.request.timeout.ms", draws.between("timeout", 0, 1_000, 3_000));
    properties.set("gregor.remote.log.cache.bytes", draws.log_between("cache", 0, 16 << 10, 1 << 20));
    properties.set("remote.log.manager.copy.max.bytes.per.second", draws.log_between("copy-rate", 0, 4 << 20, 1 << 30));
    properties
        .set("remote.log.manager.fetch.max.bytes.per.second", draws.log_between("fetch-rate", 0, 4 << 20, 1 << 30));
    properties.set("remote.log.reader.threads", draws.between("downloads", 0, 2, 10));
    properties.set("follower.fetch.last.tiered.offset.enable", draws.chance("last-tiered", 0, 40));
}

fn configure_topic(draws: &KeyedRng, properties: &mut PropertyMap) {
    let (least, most) = LOCAL_RETENTION;
    let (by_age, by_size) = draws.either_or_both("limits");
    if by_age {
        properties.set("local.retention.ms", draws.log_between("local-age", 0, least, most));
    }
    if by_size {
        properties.set("local.retention.bytes", draws.log_between("local-size", 0, least, most));
    }
    // Only after an unclean election can a leader's log disagree with the store.
    if draws.chance("unclean-elections", 0, 30) {
        properties.set("unclean.leader.election.enable", true);
    }
    if !properties.contains_key("segment.ms") {
        properties.set("segment.ms", draws.log_between("segment", 0, 300, 2_000));
    }
    if draws.chance("lag", 0, 20) {
        properties.set("remote.copy.lag.ms", draws.between("lag-ms", 0, 1, 1_000));
        properties.set("remote.copy.lag.bytes", draws.between("lag-bytes", 0, 1, 1_000));
    }
}
