//! The resources of each node over time, and whether they are level.
//!
//! A round makes every curve rise and fall, and a restart resets memory and descriptors, so neither a slope nor the
//! last sample means much. All rounds are alike, however. A curve is level if its median in the last third of the soak
//! is about that in the middle third. The first third is left for caches and retention to fill up. The thirds of a node
//! that restarts begin and end at restarts, so that both have young and old processes in the same proportion.

use crate::{
    chart::{Chart, Curve, Panel, Plot, Section},
    cluster::{Cluster, NodeId},
    report::table,
    statistics::{median, rounded},
    usage,
};
use serde::Serialize;
use std::{cmp::Ordering, collections::BTreeSet, fs, time::Instant};

/// A curve may grow by this share, or by the allowance of its resource if that is more.
const GROWTH_MAX: f64 = 0.05;
/// The allocator's count of the bytes in use.
pub const HEAP_METRIC: &str = "gregor_heap_bytes";
const METADATA_LOG: &str = "__cluster_metadata-0";
const MIB: f64 = (1 << 20) as f64;

/// The resources of one node at one time.
#[derive(Serialize)]
pub struct Sample {
    seconds: f64,
    node: NodeId,
    pid: u32,
    heap_mib: f64,
    resident_mib: f64,
    descriptors: usize,
    partition_logs_mib: f64,
    metadata_log_mib: f64,
}

struct Resource {
    title: &'static str,
    limit: Limit,
    value: fn(&Sample) -> f64,
}

enum Limit {
    /// The curve must be level. It may grow by this allowance.
    Growth(f64),
    /// The curve must stay below this value.
    Bound(f64),
}

const RESOURCES: [Resource; 5] = [
    Resource { title: "Live heap, MiB", limit: Limit::Growth(0.5), value: |sample| sample.heap_mib },
    // The free blocks between the live ones take tens of minutes to level off. This limit is for stacks and mappings.
    Resource { title: "Resident memory, MiB", limit: Limit::Growth(10.0), value: |sample| sample.resident_mib },
    Resource { title: "File descriptors", limit: Limit::Growth(10.0), value: |sample| sample.descriptors as f64 },
    Resource {
        title: "Disk for partitions, MiB",
        limit: Limit::Growth(0.5),
        value: |sample| sample.partition_logs_mib,
    },
    // The controller deletes its log in segments of 8 MiB, and takes hours of a soak to fill one.
    Resource { title: "Disk for metadata, MiB", limit: Limit::Bound(20.0), value: |sample| sample.metadata_log_mib },
];

impl Sample {
    /// Samples a node, unless it is down.
    pub fn take(cluster: &Cluster, node: NodeId, started_at: Instant) -> Option<Self> {
        let pid = cluster.pid(node)?;
        let directory = cluster.log_directories(node)[0].as_path();
        let metadata_log_mib = usage::disk_bytes(&directory.join(METADATA_LOG)) as f64 / MIB;
        // The files beside the logs have a fixed size, and that of the reserved space would dwarf the logs.
        let logs = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
        let partition_logs = logs.filter(|path| !path.ends_with(METADATA_LOG));
        Some(Self {
            seconds: started_at.elapsed().as_secs_f64(),
            node,
            pid,
            descriptors: usage::descriptors(pid).ok()?,
            heap_mib: cluster.metric(node, HEAP_METRIC).ok()? / MIB,
            resident_mib: usage::memory_bytes(pid).ok()? as f64 / MIB,
            partition_logs_mib: partition_logs.map(|path| usage::disk_bytes(&path)).sum::<u64>() as f64 / MIB,
            metadata_log_mib,
        })
    }
}

/// The growth of one resource of one node.
#[derive(Serialize)]
pub struct Trend {
    resource: &'static str,
    node: NodeId,
    middle_third: f64,
    last_third: f64,
    limit: f64,
    verdict: &'static str,
    /// The seconds at which the middle third starts, the last third starts, and the last third ends.
    boundaries: [f64; 3],
}

impl Trend {
    fn of(resource: &Resource, node: NodeId, samples: &[Sample]) -> Self {
        let own: Vec<&Sample> = samples.iter().filter(|sample| sample.node == node).collect();
        let restarts = own.windows(2).filter(|pair| pair[0].pid != pair[1].pid).map(|pair| pair[1].seconds);
        let boundaries = [1.0, 2.0, 3.0].map(|thirds| {
            let exact = length_seconds(samples) * thirds / 3.0;
            restarts.clone().rfind(|restart| *restart <= exact).unwrap_or(exact)
        });
        let [middle_third, last_third] = [0, 1].map(|third| {
            let period = boundaries[third]..boundaries[third + 1];
            median(own.iter().copied().filter(|sample| period.contains(&sample.seconds)).map(resource.value))
        });
        let (limit, within) = match resource.limit {
            Limit::Growth(allowance) => (middle_third + allowance.max(GROWTH_MAX * middle_third), "level"),
            Limit::Bound(bound) => (bound, "below its bound"),
        };
        let verdict = match last_third.partial_cmp(&limit) {
            None => "TOO SHORT",
            Some(Ordering::Greater) => "GROWS",
            Some(_) => within,
        };
        Self { resource: resource.title, node, middle_third, last_third, limit, verdict, boundaries }
    }

    /// Describes what is wrong with the curve, if anything is.
    pub fn failure(&self) -> Option<String> {
        let [from, to, limit] = [self.middle_third, self.last_third, self.limit].map(rounded);
        let problem = match self.last_third.partial_cmp(&self.limit) {
            None => "has a third without a whole incarnation: raise --minutes".into(),
            Some(Ordering::Greater) => format!("grew from {from} to {to}; the limit is {limit}"),
            Some(_) => return None,
        };
        Some(format!("{}: node {} {problem}", self.resource, self.node))
    }
}

fn nodes(samples: &[Sample]) -> BTreeSet<NodeId> {
    samples.iter().map(|sample| sample.node).collect()
}

fn length_seconds(samples: &[Sample]) -> f64 {
    samples.last().map_or(0.0, |sample| sample.seconds)
}

/// Returns the trend of each resource of each node. The samples are in the order of time.
pub fn trends(samples: &[Sample]) -> Vec<Trend> {
    let of = |resource| nodes(samples).into_iter().map(move |node| Trend::of(resource, node, samples));
    RESOURCES.iter().flat_map(of).collect()
}

/// Returns the criterion, for the report.
pub fn criterion() -> String {
    format!(
        "The figures are medians. The limit of a level curve is its middle third plus {} %, or plus a fixed allowance \
         if that is more. Node 1 is never killed, so it shows leaks. The others show what accumulates across restarts; \
         their thirds begin and end at restarts. Resident memory leaves out the pages of files.",
        (GROWTH_MAX * 100.0).round()
    )
}

/// Returns the trends as a table.
pub fn trend_table(trends: &[Trend]) -> String {
    let row = |trend: &Trend| {
        let labels = [trend.resource.to_owned(), trend.node.to_string(), trend.verdict.to_owned()];
        labels.into_iter().chain([trend.middle_third, trend.last_third, trend.limit].map(rounded)).collect()
    };
    let headings = ["Resource", "Node", "Curve", "Middle third", "Last third", "Limit"];
    table(&headings, 3, &trends.iter().map(row).collect::<Vec<_>>())
}

/// Draws a panel for each trend. Each incarnation of a node has its own curve.
pub fn chart(title: String, samples: &[Sample], trends: &[Trend]) -> Chart {
    let minutes = length_seconds(samples) / 60.0;
    let ticks = [0.0, 1.0, 2.0, 3.0].map(|thirds| minutes * thirds / 3.0).map(|at| (at, format!("{at:.1} min")));
    let section = |resource: &Resource| {
        let panel = |trend: &Trend| {
            let own: Vec<&Sample> = samples.iter().filter(|sample| sample.node == trend.node).collect();
            let incarnations = own.chunk_by(|one, next| one.pid == next.pid).map(|samples| Curve {
                series: usize::from(trend.node > 1),
                points: samples.iter().map(|sample| (sample.seconds / 60.0, (resource.value)(sample))).collect(),
            });
            let medians = [(0, trend.middle_third), (1, trend.last_third)].into_iter().filter(|(_, it)| !it.is_nan());
            let medians = medians.map(|(third, value)| Curve {
                series: 2,
                points: trend.boundaries[third..=third + 1].iter().map(|seconds| (seconds / 60.0, value)).collect(),
            });
            Panel {
                title: format!("Node {}: {}", trend.node, trend.verdict),
                plot: Plot::Curves { ticks: ticks.to_vec(), curves: medians.chain(incarnations).collect() },
            }
        };
        let own = trends.iter().filter(|trend| trend.resource == resource.title);
        Section { heading: resource.title.into(), panels: own.map(panel).collect() }
    };
    Chart {
        title,
        subtitle: "Transactions, groups, compaction and topic churn on three nodes.".into(),
        series: ["never killed", "killed in every second round", "median"].map(String::from).into(),
        sections: RESOURCES.iter().map(section).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the failures of a node that restarts after each `lifetime`, and whose heap depends on the seconds.
    fn failures(length: u32, lifetime: u32, heap_mib: impl Fn(f64) -> f64) -> Vec<String> {
        let sample = |seconds: u32| Sample {
            seconds: seconds.into(),
            node: 1,
            pid: seconds / lifetime,
            heap_mib: heap_mib(seconds.into()),
            resident_mib: 20.0,
            descriptors: 50,
            partition_logs_mib: 2.0,
            metadata_log_mib: 1.0,
        };
        let samples: Vec<Sample> = (0..=length).map(sample).collect();
        trends(&samples).iter().filter_map(Trend::failure).collect()
    }

    #[test]
    fn slow_leak_is_not_level() {
        let expected = "Live heap, MiB: node 1 grew from 22.7 to 24.5; the limit is 23.8";
        assert_eq!(failures(2700, u32::MAX, |seconds| 20.0 + seconds / 500.0), [expected]);
    }

    #[test]
    fn spike_and_early_growth_are_level() {
        assert!(failures(2700, u32::MAX, |seconds| if seconds > 2650.0 { 90.0 } else { 20.0 }).is_empty());
        assert!(failures(2700, u32::MAX, |seconds| seconds.min(900.0)).is_empty());
    }

    #[test]
    fn restarts_are_level_wherever_the_soak_ends() {
        assert!((180..280).all(|length| failures(length, 47, |seconds| 5.0 + seconds % 47.0).is_empty()));
    }

    #[test]
    fn growth_across_restarts_is_not_level() {
        assert_eq!(failures(2700, 47, |seconds| 5.0 + seconds % 47.0 + seconds / 200.0).len(), 1);
    }

    #[test]
    fn third_without_whole_incarnation_fails() {
        assert!(failures(180, 100, |_| 5.0)[0].ends_with("raise --minutes"));
    }
}
