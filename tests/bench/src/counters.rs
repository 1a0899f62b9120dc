//! Counts the system calls, context switches and replica fetches of a cluster. The kernel does the counting, so it is
//! the same for every target. It slows each system call down, so a run that counts is not timed.

use crate::{cluster::Cluster, target::output_of};
use anyhow::{Context, Result, bail};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    io::{Read, Write},
    process::{self, Child, Command, Stdio},
};

const SYSTEM_CALLS: &str = "raw_syscalls:sys_enter";
const CONTEXT_SWITCHES: &str = "context-switches";

/// What all nodes together did for each record.
#[derive(Clone, Copy, Serialize)]
pub struct Counts {
    pub system_calls: f64,
    pub context_switches: f64,
    /// Absent with one node.
    pub replica_fetches: Option<f64>,
}

/// A count in progress.
pub struct Counters<'a> {
    cluster: &'a Cluster,
    perf: Perf,
    fetches_before: BTreeMap<String, u64>,
}

/// Fails if this machine lacks a tool or a permission for counting.
pub fn check_available() -> Result<()> {
    output_of(Command::new("ss").arg("--version"))?;
    let report = Perf::attach(&[process::id()])?.finish()?;
    event_count(&report, SYSTEM_CALLS).map(drop)
}

impl<'a> Counters<'a> {
    /// Starts to count.
    pub fn start(cluster: &'a Cluster) -> Result<Self> {
        let pids: Vec<u32> = cluster.pids().collect();
        let fetches_before = replica_fetches(cluster)?;
        // perf fails if a thread ends while it attaches.
        let perf = cluster.wait_for("perf", || Perf::attach(&pids))?;
        Ok(Self { cluster, perf, fetches_before })
    }

    /// Stops counting, and divides the counts by the number of records.
    pub fn finish(self, records: u64) -> Result<Counts> {
        let report = self.perf.finish()?;
        let mut fetches = 0;
        for (connection, after) in replica_fetches(self.cluster)? {
            let before = self.fetches_before.get(&connection).copied().unwrap_or(0);
            fetches += after.saturating_sub(before);
        }

        let per_record = |count: u64| count as f64 / records as f64;
        Ok(Counts {
            system_calls: per_record(event_count(&report, SYSTEM_CALLS)?),
            context_switches: per_record(event_count(&report, CONTEXT_SWITCHES)?),
            replica_fetches: (self.cluster.size() > 1).then_some(per_record(fetches)),
        })
    }
}

/// A run of `perf stat`, which counts while its command runs. That command is `cat`: its echo shows that the count has
/// begun, and the end of its input ends the count.
struct Perf(Child);

impl Perf {
    fn attach(pids: &[u32]) -> Result<Self> {
        let pids: Vec<String> = pids.iter().map(u32::to_string).collect();
        let mut command = Command::new("perf");
        command.args(["stat", "-x,", "-e", SYSTEM_CALLS, "-e", CONTEXT_SWITCHES, "-p", &pids.join(","), "--", "cat"]);
        command.env("LC_ALL", "C").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().context("cannot run perf")?;

        let input = child.stdin.as_mut().expect("the input is piped");
        let output = child.stdout.as_mut().expect("the output is piped");
        let echo = input.write_all(b"\n").and_then(|()| output.read_exact(&mut [0]));
        let perf = Self(child);
        if echo.is_err() {
            bail!("perf failed: {}", perf.finish()?.lines().take(2).collect::<Vec<_>>().join(" "));
        }
        Ok(perf)
    }

    /// Returns the report, which has a line for each event.
    fn finish(self) -> Result<String> {
        Ok(String::from_utf8(self.0.wait_with_output()?.stderr)?)
    }
}

fn event_count(report: &str, event: &str) -> Result<u64> {
    let line = report.lines().find(|line| line.split(',').nth(2) == Some(event));
    let count = line.and_then(|line| line.split(',').next()?.parse().ok());
    count.with_context(|| format!("perf has not counted {event}"))
}

/// Returns the requests so far on each connection between brokers. Under these loads, those are the followers' fetches.
/// Each is one TCP segment, because it is small and a follower waits for the response before it sends the next.
fn replica_fetches(cluster: &Cluster) -> Result<BTreeMap<String, u64>> {
    if cluster.size() == 1 {
        return Ok(BTreeMap::new());
    }

    let ports: Vec<String> = cluster.broker_ports().map(|port| format!("dport = :{port}")).collect();
    let options = ["--tcp", "--info", "--numeric", "--processes", "--oneline", "--no-header"];
    let sockets = output_of(Command::new("ss").args(options).arg(ports.join(" or ")))?;
    Ok(cluster.pids().flat_map(|pid| segments_sent(&sockets, pid)).collect())
}

/// Returns the segments with data that a process has sent, by the two addresses of each socket in the output of `ss`.
fn segments_sent(sockets: &str, pid: u32) -> Vec<(String, u64)> {
    let owner = format!("pid={pid},");
    let parse = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let segments = fields.iter().find_map(|field| field.strip_prefix("data_segs_out:"))?;
        Some((fields.get(3..5)?.join(" "), segments.parse().ok()?))
    };
    sockets.lines().filter(|line| line.contains(&owner)).filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_that_was_not_counted_is_not_zero() {
        let report = "<not counted>,,raw_syscalls:sys_enter,0,0.00,,\n29,,context-switches,1173011,100.00,,";
        assert_eq!(event_count(report, CONTEXT_SWITCHES).unwrap(), 29);
        assert!(event_count(report, SYSTEM_CALLS).is_err());
    }

    #[test]
    fn segments_of_other_process_are_left_out() {
        let sockets = "ESTAB 0 0 a:1 b:9 users:((\"java\",pid=7,fd=3)) segs_out:90 data_segs_out:40\n\
            ESTAB 0 0 a:2 b:9 users:((\"gregor-bench\",pid=77,fd=3)) segs_out:9 data_segs_out:4";
        assert_eq!(segments_sent(sockets, 7), [("a:1 b:9".to_owned(), 40)]);
    }
}
