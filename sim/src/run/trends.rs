//! Pure. Finds what stays within its limit only because the run ends: a backlog that grows, or a disk that fills.

use crate::{recording::causes::Causes, time::SimTime};
use history::outcomes::{
    Measurements,
    OutcomeName::{EndToEndLatency, Lag, WriteLatency},
};
use scenario::{
    Defaults, ProducerTraffic, Scenario, Workload, WorkloadKind,
    fault::FaultKind,
    open_question::{AVAILABILITY, OpenQuestion, SPEED},
};
use std::ops::Range;

const SECOND_NS: u64 = 1_000_000_000;
/// A trend must show in each of this many parts of a period, which last at least a second.
const PARTS: u64 = 4;
/// A smaller rise can be noise.
const LAG_RISE_MIN: u64 = 5;
const LATENCY_RISE_MIN_NS: u64 = SECOND_NS / 2;
/// More keys than this spread about evenly.
const HASHED_KEYS_MAX: u32 = 100_000;

/// Values with their times in nanoseconds, in ascending order of time.
pub type Series = Vec<(u64, u64)>;

/// What the trends of a run are found in.
pub struct Trends<'a> {
    /// The scenario of the run.
    pub scenario: &'a Scenario,
    /// Its faults.
    pub causes: &'a Causes,
    /// What its clients experienced.
    pub measured: &'a Measurements,
    /// The start of the timeline.
    pub began_at: SimTime,
}

impl Trends<'_> {
    /// Returns an open question for each trend. `disk_usage` has the bytes in each log directory.
    pub fn questions(&self, disk_usage: &[Series]) -> Vec<OpenQuestion> {
        let scenario = self.scenario;
        let mut questions = Vec::new();
        let has_steady_load = scenario.workloads.iter().any(|workload| steady_traffic(workload).is_some());
        if !has_steady_load || scenario.cluster.defaults == Defaults::Short || scenario.service().is_some() {
            return questions;
        }

        if let Some(reason) = self.why_lag_grows() {
            let cause = format!("the lag grows for as long as the run lasts, because {reason}");
            let remedy = "let the consumers keep up, or write 'records' in the producer if its load is a burst";
            questions.push(OpenQuestion::new("growing-lag", cause, remedy).about(&[Lag, EndToEndLatency]));
        }
        if let Some(growth) = steady_growth(&self.measured.delays.writes, self.calm_period(), LATENCY_RISE_MIN_NS) {
            let cause = format!("the write latency grows by {:.0} ms each second without any fault", growth / 1e6);
            let remedy = "lower the load, or write 'records' in the producer if its load is a burst";
            questions.push(OpenQuestion::new("growing-latency", cause, remedy).about(&[WriteLatency, EndToEndLatency]));
        }
        // A scenario with a minimum for a delay asks for the backlog.
        if SPEED.iter().any(|name| scenario.expectation(*name).min > Some(0)) {
            questions.clear();
        }

        questions.extend(self.filling_disk(disk_usage));
        questions.extend(self.unhashed_keys());
        questions
    }

    /// Returns the words after "because" if a reader cannot keep up even in a healthy cluster.
    pub fn why_lag_grows(&self) -> Option<String> {
        let mut slow_readers = self.scenario.workloads.iter().filter(|workload| workload.is_slow());
        if let Some(reason) = slow_readers.find_map(|reader| self.overload(reader)) {
            return Some(reason);
        }
        let growth = steady_growth(&self.measured.delays.lag, self.calm_period(), LAG_RISE_MIN)?;
        Some(format!("a reader falls behind by {growth:.1} records/s without any fault"))
    }

    /// Compares a reader's speed with its load. Unlike a measured trend, this also works in a run with faults.
    fn overload(&self, reader: &Workload) -> Option<String> {
        let scenario = self.scenario;
        // What counts in the long run are the members that remain.
        if reader.inputs().any(|topic| scenario.grows(topic)) || scenario.final_clients().all(|last| last != reader) {
            return None;
        }
        let is_peer = |other: &&Workload| other.kind() == reader.kind() && other.group() == reader.group();
        let members = scenario.final_clients().filter(is_peer).count() as i32;
        // A member that hangs leaves its group, whose other members then take over.
        let interval = reader.options(scenario.cluster.defaults).time("max.poll.interval.ms");
        let hangs = reader.processing_time().0 >= interval;
        if hangs && scenario.final_clients().filter(is_peer).any(|peer| !peer.is_slow()) {
            return None;
        }
        let mut rates = Vec::new();
        for topic in reader.inputs() {
            rates.extend(partition_rates(scenario, topic)?);
        }
        rates.sort_by(f64::total_cmp);
        let total: f64 = rates.iter().sum();
        let load = match reader.kind() {
            WorkloadKind::Group => busiest_member(&rates, members as usize),
            WorkloadKind::Share => total / f64::from(members),
            _ => total,
        };
        let capacity = 1.0 / reader.processing_time().0.as_secs_f64();

        // A producer can stay below its rate, so the run must confirm the backlog.
        let backlog = (load - capacity) * scenario.time_at_lasting_rates().as_secs_f64();
        let lag = self.measured.outcomes.lag? as f64;
        if backlog < 1.0 || lag < backlog / 2.0 {
            return None;
        }

        let mut reason = format!(
            "a consumer of {} gets {load:.1} records/s, and processes only {capacity:.1} at {} each",
            Vec::from_iter(reader.inputs()).join(" and "),
            reader.processing_time()
        );
        let used = rates.iter().filter(|rate| **rate > 0.0).count();
        if reader.kind() == WorkloadKind::Group && used < members as usize {
            reason += &format!(" (the partitions that get records occupy only {used} of the {members} members)");
        }
        Some(reason)
    }

    /// Returns the part of the timeline in which nothing has disturbed the cluster yet.
    fn calm_period(&self) -> Range<u64> {
        let from = self.began_at.as_nanos();
        if self.scenario.operations().next().is_some() {
            return from..from;
        }
        let end = (self.began_at + self.scenario.duration.0).as_nanos();
        let fault_starts = self.causes.faults.values().map(|fault| fault.from.as_nanos());
        from..fault_starts.fold(end, u64::min)
    }

    fn filling_disk(&self, disk_usage: &[Series]) -> Option<OpenQuestion> {
        let size = self.scenario.cluster.disk_size?;
        if self.causes.faults.values().any(|fault| fault.kind == FaultKind::DiskFull) {
            return None;
        }
        let times = disk_usage.iter().filter_map(|usage| seconds_until_full(usage, size.0));
        let seconds = times.min_by(f64::total_cmp)?;

        let cause = format!("a disk of {size} is still filling, and at that rate is full {seconds:.0} s after the end");
        let remedy = "lengthen 'duration' or lower the retention, until the run shows that deletions keep up";
        Some(OpenQuestion::new("filling-disk", cause, remedy).about(AVAILABILITY))
    }

    /// Returns an open question if a hot key of a transactional client could overload a reader.
    fn unhashed_keys(&self) -> Option<OpenQuestion> {
        let writer =
            self.scenario.workloads.iter().find(|writer| writer.is_transactional() && writer.keys().is_some())?;
        let mut slow_groups = self.scenario.group_workloads().filter(|members| members.is_slow());
        slow_groups
            .find(|members| members.clients > 1 && writer.topics().any(|topic| members.topics.contains(topic)))?;

        let cause = "a transactional client of a run chooses partitions regardless of its keys, so none is hot";
        let remedy = "test the keys with kind = \"produce\"";
        Some(OpenQuestion::new("hot-keys", cause, remedy).about(&[Lag, EndToEndLatency]))
    }
}

/// Returns the traffic of producers that have no limit on their records.
fn steady_traffic(workload: &Workload) -> Option<&ProducerTraffic> {
    workload.traffic().filter(|traffic| traffic.records.is_none())
}

/// Returns the records per second that the partitions of a topic get at the end of the timeline.
fn partition_rates(scenario: &Scenario, topic: &str) -> Option<Vec<f64>> {
    let partitions = scenario.topic(topic)?.partitions;
    let mut rates = vec![0.0; partitions as usize];
    for (number, writer) in (1..).zip(scenario.clients()).filter(|(_, writer)| writer.topic() == topic) {
        let Some(traffic) = steady_traffic(writer) else { continue };
        let rate = f64::from(scenario.lasting_rate(number).unwrap_or(traffic.rate_per_s));
        let partitioner = writer.options(scenario.cluster.defaults).partitioner();
        let keys = traffic.keys.filter(|keys| writer.kind() == WorkloadKind::Produce && *keys <= HASHED_KEYS_MAX);
        if let Some((keys, partitioner)) = keys.zip(partitioner) {
            for key in 0..keys {
                rates[partitioner.partition(&key.to_be_bytes(), partitions).0 as usize] += rate / f64::from(keys);
            }
        } else {
            for of_partition in &mut rates {
                *of_partition += rate / f64::from(partitions);
            }
        }
    }
    Some(rates)
}

/// Returns a rate that some member gets with any assignment of partitions with these ascending rates.
fn busiest_member(rates: &[f64], members: usize) -> f64 {
    let average = rates.iter().sum::<f64>() / members as f64;
    let with_most_partitions: f64 = rates[..rates.len().div_ceil(members)].iter().sum();
    let hottest = rates.last().copied().unwrap_or(0.0);
    average.max(with_most_partitions).max(hottest)
}

/// Returns the growth per second of a series that rises throughout a period. It compares the lowest values of the
/// period's parts, so that neither a spike nor a sawtooth counts.
fn steady_growth(series: &[(u64, u64)], period: Range<u64>, rise_min: u64) -> Option<f64> {
    let part_ns = period.end.saturating_sub(period.start) / PARTS;
    if part_ns < SECOND_NS {
        return None;
    }
    let mut floors: Vec<u64> = Vec::new();
    for index in 0..PARTS {
        let from = period.start + index * part_ns;
        let within = series.iter().filter(|(at, _)| (from..from + part_ns).contains(at));
        floors.push(within.map(|(_, value)| *value).min()?);
    }

    let steps = PARTS - 1;
    let rise = floors.last()?.saturating_sub(floors[0]);
    let is_steady = floors.windows(2).all(|pair| pair[1] > pair[0] + rise / steps / 2);
    (is_steady && rise >= rise_min).then(|| per_second(rise, steps * part_ns))
}

/// Extrapolates the bytes on a disk, unless deletions keep up with the writes.
fn seconds_until_full(usage: &[(u64, u64)], size: u64) -> Option<f64> {
    let (from, first) = *usage.first()?;
    let (to, last) = *usage.last()?;
    let rise = last.checked_sub(first).filter(|rise| *rise > 0)?;

    // A truncation or a replaced checkpoint frees a little space too.
    let has_deletion = usage.windows(2).any(|pair| pair[1].1 + rise / 10 < pair[0].1);
    let growth = if has_deletion { steady_growth(usage, from..to, 1)? } else { per_second(rise, to - from) };
    Some(size.saturating_sub(last) as f64 / growth)
}

fn per_second(amount: u64, time_ns: u64) -> f64 {
    amount as f64 * SECOND_NS as f64 / time_ns as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(value_at: fn(u64) -> u64) -> Series {
        (0..=20).map(|second| (second * SECOND_NS, value_at(second))).collect()
    }

    #[test]
    fn neither_sawtooth_nor_plateau_is_growth() {
        let growth = |values: Series| steady_growth(&values, 0..20 * SECOND_NS, LAG_RISE_MIN);
        assert_eq!(growth(series(|second| 3 * second)), Some(3.0));
        assert_eq!(growth(series(|second| second % 7 * 100)), None);
        assert_eq!(growth(series(|second| second.min(11) * 100)), None);
    }

    #[test]
    fn disk_fills_unless_deletions_keep_up() {
        assert_eq!(seconds_until_full(&series(|second| 10 * second), 1_000), Some(80.0));
        assert_eq!(seconds_until_full(&series(|second| 10 * second + second % 5 * 50), 1_000), Some(80.0));
        assert_eq!(seconds_until_full(&series(|second| second % 7 * 50), 1_000), None);
    }

    #[test]
    fn members_cannot_share_a_partition() {
        assert_eq!([busiest_member(&[0.0, 0.0, 20.0], 3), busiest_member(&[5.0; 4], 3)], [20.0, 10.0]);
    }
}
