//! Pure. Writes the nodes of a local cluster and its recent faults as a scenario for `gregor sim run`.
//!
//! The simulated controller places the replicas in its own way. A fault therefore names its node by the role that it
//! had, such as `leader of orders-0`. Faults that overlap keep their node ids, because two roles may fall to one node.

use crate::{
    history::FaultPeriod,
    snapshot::{ClusterSnapshot, TopicStatus},
    traffic,
};
use scenario::{ClusterSpec, NodeSelector, Scenario, TimeSpan, TimelineStep, TopicSpec, Workload, WorkloadKind};

/// The time of the first fault, and the time that the clients get after a fault, in milliseconds.
const LEAD_MS: u64 = 5_000;
const TAIL_MS: u64 = 20_000;
/// A topic with more partitions would make the run slow.
const PARTITIONS_MAX: usize = 64;

/// Returns the topic that a scenario gets: that of the sample traffic, or else the one with the most records.
pub(crate) fn topic(cluster: &ClusterSnapshot) -> Option<(&str, &TopicStatus)> {
    let topics = cluster.topics.iter().filter(|(_, it)| !it.is_internal && it.partitions.len() <= PARTITIONS_MAX);
    topics.map(|(name, topic)| (&**name, topic)).max_by_key(|(name, topic)| (*name == traffic::TOPIC, topic.records))
}

/// Returns the text of the file.
///
/// # Errors
/// There is no fault, or a scenario cannot have this cluster.
pub(crate) fn write(
    mut spec: ClusterSpec,
    cluster: &ClusterSnapshot,
    faults: &[FaultPeriod],
) -> Result<String, String> {
    let mut faults: Vec<&FaultPeriod> = faults.iter().filter(|period| period.cause.fault().is_some()).collect();
    faults.sort_by_key(|fault| fault.from);
    let first = faults.first().ok_or("no node has had a fault in the last ten minutes: kill or pause one first")?.from;
    // The scenario's topic is not tiered, and a path means nothing on another machine.
    let is_local = |key: &str, value: &str| key.starts_with("remote.log.storage.") || value.starts_with('/');
    let kept = spec.properties.iter().filter(|(key, value)| !is_local(key, value));
    spec.properties = kept.map(|(key, value)| (key.clone(), value.clone())).collect();
    let topic = topic(cluster).map_or_else(
        || TopicSpec::new("orders", spec.brokers),
        |(name, topic)| TopicSpec {
            replicas: i16::try_from(topic.replication_factor()).ok(),
            min_insync_replicas: topic.min_isr.and_then(|count| i32::try_from(count).ok()),
            ..TopicSpec::new(name, topic.partitions.len() as i32)
        },
    );
    let time = |at: i64| LEAD_MS + (at - first - idle_before(at, &faults)).unsigned_abs() / 100 * 100;
    let step = |fault: &&FaultPeriod| TimelineStep {
        at: Some(TimeSpan::millis(time(fault.from))),
        fault: fault.cause.fault(),
        node: Some(selector(fault, &faults, &topic.name)),
        duration: fault.to.map(|to| TimeSpan::millis((time(to) - time(fault.from)).max(100))),
        ..TimelineStep::default()
    };
    let last = faults.iter().map(|fault| time(fault.to.unwrap_or(fault.from))).max().unwrap_or(LEAD_MS);
    let mut scenario = Scenario {
        title: "The faults that were injected into a local cluster".to_owned(),
        duration: TimeSpan::millis((last + TAIL_MS).next_multiple_of(1000)),
        cluster: spec,
        workloads: [WorkloadKind::Produce, WorkloadKind::Group].map(|kind| Workload::new(kind, &topic.name)).into(),
        timeline: faults.iter().map(step).collect(),
        topics: vec![topic.clone()],
        ..Scenario::default()
    };
    // Among them are those that hold an address or a credential.
    scenario.remove_ignored_properties();
    Ok(Scenario::parse(&scenario.to_toml()).map_err(|error| error.message)?.to_toml())
}

/// Returns the time that is left out before `at`, so that no period without a fault is longer than [`TAIL_MS`].
fn idle_before(at: i64, sorted: &[&FaultPeriod]) -> i64 {
    let mut omitted = 0;
    let mut busy_until = None;
    for fault in sorted.iter().take_while(|fault| fault.from <= at) {
        omitted += busy_until.map_or(0, |until: i64| (fault.from - until.min(fault.from) - TAIL_MS as i64).max(0));
        busy_until = busy_until.max(Some(fault.to.unwrap_or(i64::MAX)));
    }
    omitted
}

fn selector(fault: &FaultPeriod, all: &[&FaultPeriod], topic: &str) -> NodeSelector {
    let end = |fault: &FaultPeriod| fault.to.unwrap_or(i64::MAX);
    let overlaps = all.iter().any(|it| !std::ptr::eq(*it, fault) && it.from <= end(fault) && fault.from <= end(it));
    match &fault.led {
        Some(tp) if !overlaps && *tp.topic == *topic => NodeSelector::Leader(tp.clone()),
        _ if !overlaps && fault.was_active_controller => NodeSelector::ActiveController,
        _ => NodeSelector::id(fault.node),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history::FaultCause, snapshot::fixture::cluster};
    use client::{PartitionIndex, PartitionName};
    use scenario::fault::FaultKind;

    #[test]
    fn scenario_names_roles_unless_faults_overlap_and_has_no_credentials() {
        let led = Some(PartitionName::new("orders", PartitionIndex(0)));
        let fault = |kind, node, from, to| FaultPeriod {
            cause: FaultCause::Known(kind),
            node,
            from,
            to,
            led: led.clone(),
            was_active_controller: false,
        };
        let faults = [
            fault(FaultKind::Kill, 2, 1_000, Some(4_000)),
            fault(FaultKind::Pause, 1, 90_000, None),
            fault(FaultKind::Restart, 3, 90_500, Some(90_510)),
        ];
        let mut spec = ClusterSpec::default();
        spec.properties.set("ssl.keystore.password", "hunter2");
        spec.properties.set("remote.log.storage.url", "file:///home/alice/objects");
        spec.properties.set("ssl.keystore.location", "/home/alice/node.pem");
        let text = write(spec, &cluster(1, &[&[2, 1, 3]]), &faults).unwrap();
        let steps = Scenario::parse(&text).unwrap().timeline.into_iter();
        let steps =
            steps.map(|step| format!("{} {} {:?}", step.at.unwrap(), step.node.unwrap(), step.duration.map(|it| it.0)));
        assert_eq!(Vec::from_iter(steps), ["5s leader of orders-0 Some(3s)", "28s 1 None", "28500ms 3 Some(100ms)"]);
        assert!(!text.contains("hunter2") && !text.contains("alice"), "{text}");
    }
}
