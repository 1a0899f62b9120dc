//! A rolling deployment: the members of a group are replaced, a tenth at a time.
//!
//! The group is deployed twice. The first deployment gives the CPU time. During the second, another group commits
//! offsets, whose CPU time would hide that of a small group.

mod consumer;

use super::{Case, Figures, Trial, bystander};
use crate::{
    admin::CoordinatorType,
    group::{self, Assignment, GroupMember},
    statistics::quantile,
    waiting,
    wire::Connection,
};
use anyhow::{Result, ensure};
use consumer::ConsumerMember;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// Each topic has as many partitions as the group has members, so each member gets this many.
const TOPICS: usize = 10;
const STEPS: usize = 10;
/// The default of `group.consumer.assignment.interval.ms`. More frequent heartbeats would find no new assignment.
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);
/// A JVM only compiles code that runs often.
const WARM_UP_HEARTBEAT_PAUSE: Duration = Duration::from_millis(50);
const COMMIT_INTERVAL: Duration = Duration::from_millis(10);
const REBALANCE_TIME_MAX: Duration = Duration::from_secs(120);

/// The deployment on the classic protocol.
pub const CLASSIC: Case = Case {
    name: "deployment-classic",
    title: "A rolling deployment on the classic protocol",
    unit: "Members",
    method: "One node. Each member has ten partitions. A tenth of the members leave and are replaced, ten times. After \
        each step, all members send a heartbeat every second until the partitions are evenly assigned. CPU time is that \
        of the whole node for one deployment, including its pauses. During a second deployment, another group commits every 10 ms.",
    nodes: 1,
    settings: &[
        "offsets.topic.replication.factor=1",
        // Groups delay each other most if they share a partition.
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=1000",
    ],
    sizes: |args| &args.members,
    run: run::<GroupMember>,
};

/// The deployment on the protocol of KIP-848.
pub const CONSUMER: Case = Case {
    name: "deployment-consumer",
    title: "A rolling deployment on the consumer protocol (KIP-848)",
    method: "The deployment is the same as on the classic protocol. The coordinator assigns with its default assignor.",
    run: run::<ConsumerMember>,
    ..CLASSIC
};

/// A member on one of the two protocols.
trait Member: Sized {
    /// Asks to join. No other member of the group has had this number.
    fn start(connection: Connection, group: &str, topics: &[String], number: usize) -> Result<Self>;
    /// Lets each member send a heartbeat, and do what the response asks of it.
    fn heartbeat_all(members: &mut [Self], topics: &[String]) -> Result<()>;
    fn assignment(&self) -> &Assignment;
    fn leave(self) -> Result<()>;
}

impl Member for GroupMember {
    fn start(connection: Connection, group: &str, topics: &[String], _number: usize) -> Result<Self> {
        Self::start(connection, group, topics)
    }

    fn heartbeat_all(members: &mut [Self], topics: &[String]) -> Result<()> {
        group::rebalance(members, topics, members.len())
    }

    fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    fn leave(self) -> Result<()> {
        Self::leave(self)
    }
}

/// The members of a group, oldest first.
struct Group<'a, M> {
    trial: &'a Trial<'a>,
    topics: &'a [String],
    members: Vec<M>,
    members_started: usize,
}

fn run<M: Member>(trial: &Trial<'_>) -> Result<Figures> {
    let cluster = trial.cluster;
    // The trials of one size share their topics, because deleting partitions would disturb the next trial.
    let topics: Vec<String> = (0..TOPICS).map(|number| format!("input-{}-{number}", trial.size)).collect();
    for topic in &topics {
        cluster.admin().create_topic(topic, trial.size, &[])?;
        cluster.admin().wait_for_leaders(topic)?;
    }

    let other_group = format!("{}-other", trial.name);
    let join_other_group = || {
        let coordinator = cluster.admin().coordinator(CoordinatorType::Group, &other_group)?;
        GroupMember::join_alone(cluster.connect(coordinator)?, &other_group, &topics[0], 1)
    };
    // This shows that the coordinator has loaded its partition.
    cluster.wait_for("the group coordinator", join_other_group)?.leave()?;

    let mut group = Group::<M> { trial, topics: &topics, members: Vec::new(), members_started: 0 };
    group.fill()?;
    let ((), cost) = trial.measure(|| group.deploy())?;

    let mut other_member = join_other_group()?;
    let mut offset = 0;
    let commit = || {
        offset += 1;
        other_member.commit(&topics[0], &[offset])
    };
    let latencies = bystander::latencies_during(COMMIT_INTERVAL, commit, || group.deploy())?;

    other_member.leave()?;
    group.members.into_iter().try_for_each(M::leave)?;
    Ok(vec![
        ("CPU time, s", cost.cpu_seconds),
        ("CPU time per member, ms", cost.cpu_seconds * 1e3 / trial.size as f64),
        ("Duration, s", cost.seconds),
        ("Another group's commits, p99, ms", quantile(latencies.iter().copied(), 0.99)),
        ("Another group's commits, slowest, ms", quantile(latencies, 1.0)),
    ])
}

impl<M: Member> Group<'_, M> {
    /// Replaces every member.
    fn deploy(&mut self) -> Result<()> {
        let size = self.trial.size;
        let step = size.div_ceil(STEPS);
        for replaced in (0..size).step_by(step) {
            self.members.drain(..step.min(size - replaced)).try_for_each(M::leave)?;
            self.fill()?;
        }
        Ok(())
    }

    /// Starts the members that are missing, and waits until the group is balanced.
    fn fill(&mut self) -> Result<()> {
        while self.members.len() < self.trial.size {
            let connection = self.trial.cluster.connect(1)?;
            self.members_started += 1;
            self.members.push(M::start(connection, &self.trial.name, self.topics, self.members_started)?);
        }

        let deadline = Instant::now() + REBALANCE_TIME_MAX;
        loop {
            waiting::sleep(if self.trial.is_warm_up { WARM_UP_HEARTBEAT_PAUSE } else { HEARTBEAT_PAUSE })?;
            M::heartbeat_all(&mut self.members, self.topics)?;
            if is_balanced(&self.members.iter().map(M::assignment).collect::<Vec<_>>())? {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "the group did not become balanced in {REBALANCE_TIME_MAX:?}");
        }
    }
}

/// Returns whether every partition has an owner, and every member its share. Fails if a partition has two owners.
fn is_balanced(assignments: &[&Assignment]) -> Result<bool> {
    let mut topics = BTreeSet::new();
    let mut owned = BTreeSet::new();
    let mut is_even = true;
    for assignment in assignments {
        let owned_before = owned.len();
        for (topic, partitions) in assignment.iter() {
            topics.insert(topic);
            for partition in partitions {
                ensure!((0..assignments.len() as i32).contains(partition), "there is no partition {partition}");
                ensure!(owned.insert((topic, partition)), "partition {partition} of a topic has two owners");
            }
        }
        is_even &= owned.len() - owned_before == TOPICS;
    }
    Ok(is_even && topics.len() == TOPICS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_each_topic(partitions: &[i32]) -> Assignment {
        (0..TOPICS as u8).map(|topic| (vec![topic], partitions.to_vec())).collect()
    }

    #[test]
    fn group_is_balanced_only_when_each_member_has_its_share() {
        assert!(is_balanced(&[&in_each_topic(&[0]), &in_each_topic(&[1])]).unwrap());
        assert!(!is_balanced(&[&in_each_topic(&[0]), &in_each_topic(&[])]).unwrap());
        assert!(!is_balanced(&[&in_each_topic(&[0, 1]), &in_each_topic(&[])]).unwrap());
    }

    #[test]
    fn balance_check_fails_when_partition_has_two_owners() {
        assert!(is_balanced(&[&in_each_topic(&[0]), &in_each_topic(&[0])]).is_err());
    }
}
