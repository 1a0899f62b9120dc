//! The load of a share group (KIP-932). Each member fetches its assignment, and accepts the records with its next fetch,
//! as Kafka's share consumer does by default. The cluster has one node.

mod messages;

use crate::{
    admin::CoordinatorType,
    cluster::Cluster,
    load::{Client, Completed},
    wire::Connection,
};
use anyhow::{Context, Result, ensure};
use messages::{Member, Ranges};
use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Mutex,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

const MEMBERS: usize = 8;
/// The default of `group.share.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member may get no records although its partitions have some.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The epoch with which a member closes its session, or leaves.
const FINAL_EPOCH: i32 = -1;

/// A group that has the name of its topic, and reads that once, from its start to its present end.
pub struct ShareGroup<'a> {
    cluster: &'a Cluster,
    topic: &'a str,
    members: Vec<Member<'a>>,
    partitions: BTreeMap<i32, Progress>,
}

/// How far the group has got in a partition.
#[derive(Default)]
struct Progress {
    end: i64,
    acquired: AtomicI64,
    /// The offsets whose acceptance the broker has confirmed.
    accepted: Mutex<Vec<Range<i64>>>,
}

impl<'a> ShareGroup<'a> {
    /// Creates the group, and waits until each member has its partitions.
    pub fn join(cluster: &'a Cluster, topic: &'a str) -> Result<Self> {
        let ends = cluster.admin().wait_for_leaders(topic)?;
        let mut connection = cluster.connect(1)?;
        cluster.admin().coordinator(CoordinatorType::Group, topic)?;
        cluster.wait_for("the start offsets", || messages::start_at_zero(&mut connection, topic, ends.len()))?;
        let mut members: Vec<Member<'_>> = (0..MEMBERS).map(|number| Member::new(topic, number)).collect();
        cluster.wait_for("the assignment", || {
            members.iter_mut().try_for_each(|member| member.heartbeat(&mut connection))?;
            let is_current = |member: &Member<'_>| member.epoch == members[0].epoch && !member.partitions.is_empty();
            let is_assigned = |index: &i32| members.iter().any(|member| member.partitions.contains(index));
            ensure!(members.iter().all(is_current) && ends.keys().all(is_assigned), "it is incomplete");
            Ok(())
        })?;
        let partitions = ends.into_iter().map(|(index, end)| (index, Progress { end, ..Progress::default() }));
        Ok(Self { cluster, topic, members, partitions: partitions.collect() })
    }

    /// Connects the members.
    pub fn consumers(&self) -> Result<Vec<Client<'_>>> {
        let mut clients: Vec<Client<'_>> = Vec::new();
        for member in &self.members {
            let connection = self.cluster.connect(1)?;
            clients.push(Box::new(move || self.consume(connection, member)));
        }
        Ok(clients)
    }

    fn consume(&self, mut connection: Connection, member: &Member<'_>) -> Result<Completed> {
        let mut completed = Completed::default();
        let mut held = Ranges::new();
        let mut current = member.clone();
        let mut epoch = 0;
        let mut heartbeat_at = Instant::now();
        let mut acquired_at = Instant::now();
        loop {
            let request = member.fetch_request(epoch, &held);
            let sent_at = Instant::now();
            let mut acquired = messages::read_fetch_response(connection.call(&request)?)?;
            completed.latencies.push(sent_at.elapsed());
            for (index, ranges) in held {
                ensure!(acquired.contains_key(&index), "the acknowledgements of partition {index} have no result");
                completed.records += count(&ranges) as u64;
                self.partitions[&index].accepted.lock().expect("no thread panics with the lock").extend(ranges);
            }
            if epoch == FINAL_EPOCH {
                return Ok(completed);
            }
            acquired.retain(|_, ranges| !ranges.is_empty());
            for (index, ranges) in &acquired {
                let partition = self.partitions.get(index).context("ShareFetch returned an unknown partition")?;
                partition.acquired.fetch_add(count(ranges), Ordering::Relaxed);
                acquired_at = sent_at;
            }
            ensure!(acquired_at.elapsed() < STALL_TIMEOUT, "ShareFetch returns nothing, although records are left");
            let mut own = member.partitions.iter().map(|index| &self.partitions[index]);
            let is_done = own.all(|partition| partition.acquired.load(Ordering::Relaxed) >= partition.end);
            (held, epoch) = (acquired, if is_done { FINAL_EPOCH } else { epoch + 1 });
            if heartbeat_at.elapsed() > HEARTBEAT_INTERVAL {
                current.heartbeat(&mut connection)?;
                heartbeat_at = Instant::now();
            }
        }
    }

    /// Checks that each record was accepted once and that the share coordinator has stored that, and ends the members.
    pub fn finish(self) -> Result<()> {
        let mut connection = self.cluster.connect(1)?;
        let lags = messages::lags(&mut connection, self.topic)?;
        for (index, Progress { end, accepted, .. }) in self.partitions {
            ensure!(covers(accepted.into_inner()?, end), "not each record of partition {index} was accepted once");
            ensure!(lags.get(&index) == Some(&0), "the group's lags are {lags:?} after the last acknowledgement");
        }
        self.members.into_iter().try_for_each(|mut member| {
            member.epoch = FINAL_EPOCH;
            member.heartbeat(&mut connection)
        })
    }
}

fn count(ranges: &[Range<i64>]) -> i64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

/// Returns whether the ranges have each offset below `end` exactly once.
fn covers(mut ranges: Vec<Range<i64>>, end: i64) -> bool {
    ranges.sort_by_key(|range| range.start);
    ranges.iter().try_fold(0, |next, range| (range.start == next).then_some(range.end)) == Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_does_not_make_up_for_missing_record() {
        assert!(covers(vec![2..4, 0..2], 4));
        assert!(!covers(vec![0..2, 1..2, 3..4], 4));
        assert!(!covers(vec![0..2, 2..3], 4));
    }
}
