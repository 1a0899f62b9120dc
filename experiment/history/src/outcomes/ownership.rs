//! Pure. Who owned which partition of a group when, and the outcomes `moved`, `unowned` and `imbalance`.
//!
//! This is the view of the members' rebalance listeners, not the coordinator's. A member owns a partition from its
//! assignment until it revokes it, loses it or ends, or until another member gets it. While its process is paused, the
//! partition has no owner. All times are in nanoseconds.

use super::Outcomes;
use crate::event::{ClientEvent, GroupMember, MemberAction, PartitionName};
use collections::{SortedMap, SortedSet};
use serde::Serialize;
use std::sync::Arc;

/// How long the consumer protocol can take to move partitions to a new member: three heartbeats, by default.
const RECONCILIATION_MAX: u64 = 15_000_000_000;

/// Whether a partition has an owner, or else why it has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnerState {
    /// A running member owns it.
    Owned,
    /// No member has been assigned it yet.
    Unassigned,
    /// Its owner has given it up.
    Revoked,
    /// Its owner has found that it is no longer a member.
    Lost,
    /// Its owner has crashed or failed.
    Ended,
    /// The process of its owner is paused.
    Paused,
}

/// A consumer as the owner of partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOwner {
    /// The name of the client, such as `consumer 2`.
    pub client: Arc<str>,
    /// What stays the same unless a partition moves: the `group.instance.id` of a static member, or else `client`.
    pub identity: Arc<str>,
}

/// A time in which the state and the owner of a partition stay the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerPeriod {
    /// When it begins.
    pub from: u64,
    /// When it ends.
    pub to: u64,
    /// Whether the partition has an owner.
    pub state: OwnerState,
    /// The owner, or else the last one, if there has been any.
    pub owner: Option<PartitionOwner>,
}

/// The periods of each partition of a group, in order. There are holes only while its topic does not exist.
pub type OwnerPeriods = SortedMap<PartitionName, Vec<OwnerPeriod>>;

/// A member that had just started when the run ended, and to which its group had yet to move partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoiningMember {
    /// The id of its group.
    pub group: String,
    /// The topics to which it subscribes.
    pub topics: Vec<Arc<str>>,
    /// When its process started.
    pub started_at: u64,
}

/// What the outcomes of a group depend on besides its members.
pub(super) struct ProducedPartitions {
    /// When the timeline began. Until then the groups are forming.
    pub began_at: u64,
    /// When the first acknowledged record was sent to each partition, which shows that the partition exists.
    pub first_sends: SortedMap<PartitionName, u64>,
}

/// One process of a member's client.
#[derive(Clone, Debug, Default)]
struct MemberProcess {
    /// When it first subscribed to each topic. A topic that its pattern matches shows only in an assignment.
    topics: SortedMap<Arc<str>, u64>,
    instance: Option<Arc<str>>,
    has_joined: bool,
    first_assigned_at: Option<u64>,
    /// The generation or the member epoch of its last assignment.
    generation: i32,
    ended_at: Option<u64>,
}

impl MemberProcess {
    fn is_running(&self) -> bool {
        self.ended_at.is_none() && !self.topics.is_empty()
    }
}

/// The member that was last assigned a partition, until it releases it.
#[derive(Clone, Copy, Debug)]
struct Holder {
    reader: u32,
    generation: i32,
}

#[derive(Clone, Debug, Default)]
struct PartitionHistory {
    holder: Option<Holder>,
    changes: Vec<(u64, OwnerState, PartitionOwner)>,
}

impl PartitionHistory {
    fn is_owned(&self) -> bool {
        self.changes.last().is_some_and(|(_, state, _)| *state == OwnerState::Owned)
    }

    /// Records a change that a member reports, unless another member has got the partition in the meantime.
    fn change(&mut self, at: u64, reader: u32, state: OwnerState) {
        if self.holder.is_none_or(|holder| holder.reader != reader) {
            return;
        }
        let (_, _, owner) = self.changes.last().expect("the holder was assigned the partition");
        let owner = owner.clone();
        self.changes.push((at, state, owner));
        if !matches!(state, OwnerState::Owned | OwnerState::Paused) {
            self.holder = None;
        }
    }

    fn moves_since(&self, began_at: u64) -> u64 {
        let changes = self.changes.iter().zip(self.changes.iter().skip(1));
        changes.filter(|((_, _, old), (at, _, new))| *at >= began_at && old.identity != new.identity).count() as u64
    }

    /// Returns the periods from `start` to `end`. An assignment after `end` extends the period before it.
    fn periods(&self, start: u64, end: u64) -> Vec<OwnerPeriod> {
        let mut periods = Vec::new();
        let mut current = OwnerPeriod { from: start, to: start, state: OwnerState::Unassigned, owner: None };
        for (at, state, owner) in &self.changes {
            let at = (*at).max(current.from);
            periods.push(OwnerPeriod { to: at, ..current });
            current = OwnerPeriod { from: at, to: at, state: *state, owner: Some(owner.clone()) };
        }
        periods.push(OwnerPeriod { to: end, ..current });
        periods.retain(|period| period.from < period.to);
        periods
    }
}

/// The owners of one group's partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupOwnership {
    processes: SortedMap<u32, MemberProcess>,
    partitions: SortedMap<PartitionName, PartitionHistory>,
    /// When a member first got an assignment.
    pub formed_at: Option<u64>,
    /// When the first member stopped at the end of the run. The rebalances of those that leave then are no outcome.
    stopped_at: Option<u64>,
    /// Whether a partition had no owner at that time, and has got one since.
    was_completed_late: bool,
    /// The processes that were running when the timeline ended. Others return only because their fault ends with it.
    running_at_end: Option<SortedSet<u32>>,
    /// The topics that an operator has deleted, and not created again.
    deleted: SortedSet<Arc<str>>,
}

impl GroupOwnership {
    /// Records that a process, given by its number or a reader id, has started with a subscription to a topic.
    pub fn subscribe(&mut self, at: u64, process: u32, topic: &str) {
        let process = self.processes.entry(ClientEvent::process_of(process)).or_default();
        process.topics.entry(topic.into()).or_insert(at);
    }

    /// Records that the timeline has ended.
    pub fn end_timeline(&mut self) {
        let running = self.processes.iter().filter(|(_, process)| process.is_running());
        self.running_at_end = Some(running.map(|(number, _)| *number).collect());
    }

    /// Records that an operator has created or deleted a topic.
    pub fn set_exists(&mut self, topic: &Arc<str>, exists: bool) {
        if exists {
            self.deleted.remove(topic);
        } else {
            self.deleted.insert(topic.clone());
        }
    }

    /// Returns whether a process has come back after the timeline, and has no partition yet.
    fn is_returning(&self, process: u32) -> bool {
        let mut holders = self.partitions.values().filter_map(|history| history.holder);
        self.running_at_end.as_ref().is_some_and(|running| !running.contains(&process))
            && holders.all(|holder| ClientEvent::process_of(holder.reader) != process)
    }

    /// Records an action of a member.
    pub fn observe(&mut self, at: u64, member: &GroupMember, action: &MemberAction) {
        if self.stopped_at.is_some() {
            return self.observe_after_stop(at, member, action);
        }

        let process = self.processes.entry(ClientEvent::process_of(member.reader)).or_default();
        match action {
            MemberAction::Static { instance } => process.instance = Some(instance.as_str().into()),
            MemberAction::Assigned { generation, partitions, .. } => {
                process.has_joined = true;
                process.first_assigned_at.get_or_insert(at);
                process.generation = *generation;
                // A process starts another member after one has failed.
                process.ended_at = None;
                for tp in partitions {
                    process.topics.entry(tp.topic.clone()).or_insert(at);
                }
                self.formed_at.get_or_insert(at);
                for tp in partitions {
                    self.assign(at, member, *generation, tp);
                }
            }
            MemberAction::Revoked { partitions, lost } => {
                process.has_joined &= !*lost;
                let state = if *lost { OwnerState::Lost } else { OwnerState::Revoked };
                for tp in partitions {
                    if let Some(history) = self.partitions.get_mut(tp) {
                        history.change(at, member.reader, state);
                    }
                }
            }
            MemberAction::Ended => {
                process.has_joined = false;
                process.ended_at = Some(at);
                self.change_all(at, member, OwnerState::Ended);
            }
            MemberAction::Paused => self.change_all(at, member, OwnerState::Paused),
            MemberAction::Resumed => self.change_all(at, member, OwnerState::Owned),
            MemberAction::StoppedPolling => {
                process.ended_at = None;
                self.stopped_at = Some(at);
            }
            _ => {}
        }
    }

    /// A partition that has no owner when the first member stops goes on waiting for one.
    fn observe_after_stop(&mut self, at: u64, member: &GroupMember, action: &MemberAction) {
        let MemberAction::Assigned { generation, partitions, .. } = action else { return };
        for tp in partitions {
            if !self.partitions.get(tp).is_some_and(PartitionHistory::is_owned) {
                self.was_completed_late = true;
                self.assign(at, member, *generation, tp);
            }
        }
    }

    fn assign(&mut self, at: u64, member: &GroupMember, generation: i32, tp: &PartitionName) {
        let history = self.partitions.entry(tp.clone()).or_default();
        // A member that was paused may still apply an assignment that the group has replaced.
        if history.holder.is_some_and(|holder| (0..holder.generation).contains(&generation)) && history.is_owned() {
            return;
        }

        let process = self.processes.get(&ClientEvent::process_of(member.reader));
        let instance = process.and_then(|process| process.instance.clone());
        let identity = instance.unwrap_or_else(|| member.client.clone());
        history.holder = Some(Holder { reader: member.reader, generation });
        history.changes.push((at, OwnerState::Owned, PartitionOwner { client: member.client.clone(), identity }));
    }

    fn change_all(&mut self, at: u64, member: &GroupMember, state: OwnerState) {
        for history in self.partitions.values_mut() {
            history.change(at, member.reader, state);
        }
    }

    /// Forgets all other topics.
    pub fn retain_topic(&mut self, topic: &str) {
        self.partitions.retain(|tp, _| *tp.topic == *topic);
        for process in self.processes.values_mut() {
            process.topics.retain(|name, _| **name == *topic);
        }
    }

    /// Returns from when to when the group subscribed to a topic. That ends with its last subscriber.
    fn subscription(&self, topic: &str, end: u64) -> Option<(u64, u64)> {
        let subscribers = || self.processes.values().filter(|process| process.topics.contains_key(topic));
        let from = subscribers().map(|process| process.topics[topic]).min()?;
        let to = subscribers().map(|process| process.ended_at.unwrap_or(end)).max()?;
        Some((from, to))
    }

    /// Returns the periods of each partition of the group's topics, or none if no member has reported an assignment.
    /// Unless a member has stopped, they end at `last_event_at`.
    pub fn periods(&self, produced: &ProducedPartitions, last_event_at: u64) -> OwnerPeriods {
        let mut all = OwnerPeriods::new();
        let Some(formed_at) = self.formed_at else { return all };
        let end = self.stopped_at.unwrap_or(last_event_at);
        let never_assigned = PartitionHistory::default();

        let known: SortedSet<&PartitionName> = self.partitions.keys().chain(produced.first_sends.keys()).collect();
        for tp in known {
            let Some((subscribed_at, unsubscribed_at)) = self.subscription(&tp.topic, end) else { continue };
            let history = self.partitions.get(tp).unwrap_or(&never_assigned);
            let assigned_at = history.changes.first().map(|(at, _, _)| *at);
            let seen_at = produced.first_sends.get(tp).copied().into_iter().chain(assigned_at).min().unwrap_or(0);
            // Only a group that was there before the timeline gets time to form.
            let is_late = subscribed_at > produced.began_at;
            let due_at = if is_late { subscribed_at } else { produced.began_at.max(formed_at) };
            all.insert(tp.clone(), history.periods(due_at.max(seen_at), unsubscribed_at));
        }
        all
    }

    /// Returns the members that started after `began_at`, and that still waited for their partitions when the first
    /// member stopped.
    pub fn joining(&self, group: &str, began_at: u64) -> Vec<JoiningMember> {
        let Some(stopped_at) = self.stopped_at else { return Vec::new() };
        let running = || self.processes.values().filter(|process| process.is_running());
        let imbalance = self.imbalance();

        let mut joining = Vec::new();
        for process in running() {
            let started_at = *process.topics.values().min().expect("a running process has a topic");
            let is_recent = process.first_assigned_at.unwrap_or(started_at) + RECONCILIATION_MAX > stopped_at;
            // The consumer protocol gives a new member an empty assignment before the others have heard of it.
            let is_ahead = running().any(|other| other.generation < process.generation);
            let is_rebalancing = imbalance.is_none_or(|imbalance| imbalance > 1 && is_ahead);
            if started_at > began_at && is_recent && is_rebalancing {
                let topics = process.topics.keys().cloned().collect();
                joining.push(JoiningMember { group: group.to_owned(), topics, started_at });
            }
        }
        joining
    }

    /// Returns the most partitions that a member has more than another one which subscribes to one of their topics, as
    /// KIP-54 defines balance. Returns `None` if the group has no member, or has not completed its last rebalance.
    fn imbalance(&self) -> Option<u64> {
        let running: Vec<(&u32, &MemberProcess)> = self
            .processes
            .iter()
            .filter(|(number, process)| process.is_running() && !self.is_returning(**number))
            .collect();
        if running.is_empty() || self.was_completed_late || running.iter().any(|(_, process)| !process.has_joined) {
            return None;
        }

        let mut loads = SortedMap::<u32, u64>::new();
        let mut owners = SortedMap::<&str, SortedSet<u32>>::new();
        for (tp, history) in self.partitions.iter().filter(|(tp, _)| !self.deleted.contains(&tp.topic)) {
            if let Some(holder) = history.holder {
                let process = ClientEvent::process_of(holder.reader);
                *loads.entry(process).or_default() += 1;
                owners.entry(&*tp.topic).or_default().insert(process);
            } else if running.iter().any(|(_, process)| process.topics.contains_key(&tp.topic)) {
                return None;
            }
        }

        let load = |process: &u32| loads.get(process).copied().unwrap_or(0);
        let mut imbalance = 0;
        for (topic, owners) in owners {
            let subscribers = running.iter().filter(|(_, process)| process.topics.contains_key(topic));
            let fewest = subscribers.map(|(process, _)| load(process)).min().unwrap_or(0);
            let most = owners.iter().map(load).max().unwrap_or(0);
            imbalance = imbalance.max(most.saturating_sub(fewest));
        }
        Some(imbalance)
    }
}

/// Sets `moved`, `unowned` and `imbalance` from each group and its periods. Without a group, they are not measured.
pub(super) fn measure(groups: &[(&GroupOwnership, &OwnerPeriods)], began_at: u64, outcomes: &mut Outcomes) {
    if groups.is_empty() {
        return;
    }

    let histories = groups.iter().flat_map(|(group, _)| group.partitions.values());
    outcomes.moved = Some(histories.map(|history| history.moves_since(began_at)).sum());

    let periods = groups.iter().flat_map(|(_, periods)| periods.values().flatten());
    let gaps = periods.filter(|period| period.state != OwnerState::Owned);
    outcomes.unowned_ms = Some(gaps.map(|gap| gap.to - gap.from).sum::<u64>() / 1_000_000);

    let imbalances: Option<Vec<u64>> = groups.iter().map(|(group, _)| group.imbalance()).collect();
    outcomes.imbalance = imbalances.and_then(|all| all.into_iter().max());
}

#[cfg(test)]
mod tests;
