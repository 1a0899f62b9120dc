//! Pure. The rules of a streams group (KIP-1071). Its state is in the log, apart from a request to shut down, the end
//! of a delay and the members' task offsets, which the model leaves open.
//!
//! Each heartbeat must take its member as far as it can go, and must leave it knowing its tasks. So a group whose
//! members cooperate reaches its target assignment, which `streams_state_is_valid` judges.

mod topology;

use super::{
    Decision, OMITTED,
    classic::Phase,
    consumer::PartitionSet,
    group::{Identity, Protocol},
    require_equal,
};
use crate::ledger::LoggedStreamsGroup;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::MemberEpoch,
    record::{MemberState, StreamsAssignmentValue, StreamsGroupValue, TaskId, TaskRole, Tasks, Topology},
};
use metadata::{
    config::{broker_keys, group_keys},
    image::Image,
};
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    messages::{
        StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
        streams_group_describe_response::Assignment,
    },
};

const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
const MISSING_CLIENT_TAGS: i8 = 6;

fn add_tasks(tasks: &mut Tasks, role: TaskRole, subtopology: &str, indexes: &[i32]) {
    for index in indexes {
        tasks.entry(TaskId { subtopology: subtopology.into(), partition: PartitionIndex(*index) }).or_insert(role);
    }
}

pub(super) fn reported_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    let mut tasks = Tasks::new();
    for (role, list) in
        TaskRole::ALL.into_iter().zip([&request.active_tasks, &request.standby_tasks, &request.warmup_tasks])
    {
        for ids in list.as_ref()? {
            add_tasks(&mut tasks, role, &ids.subtopology_id, &ids.partitions);
        }
    }
    Some(tasks)
}

fn returned_tasks(response: &StreamsGroupHeartbeatResponse) -> Option<Tasks> {
    let mut tasks = Tasks::new();
    for (role, list) in
        TaskRole::ALL.into_iter().zip([&response.active_tasks, &response.standby_tasks, &response.warmup_tasks])
    {
        for ids in list.as_ref()? {
            add_tasks(&mut tasks, role, &ids.subtopology_id, &ids.partitions);
        }
    }
    Some(tasks)
}

fn described_tasks(lists: &Assignment) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, list) in TaskRole::ALL.into_iter().zip([&lists.active_tasks, &lists.standby_tasks, &lists.warmup_tasks])
    {
        for ids in list {
            add_tasks(&mut tasks, role, &ids.subtopology_id, &ids.partitions);
        }
    }
    tasks
}

fn current(group: &LoggedStreamsGroup, member: &str) -> StreamsAssignmentValue {
    group.assignments.get(member).cloned().unwrap_or_default()
}

fn instance_owner<'a>(group: &'a LoggedStreamsGroup, instance: Option<&str>) -> Option<&'a str> {
    let instance = instance?;
    let (owner, _) = group.members.iter().find(|(_, value)| value.instance.as_deref() == Some(instance))?;
    Some(owner)
}

/// Returns the name of the state (`StreamsGroup.maybeUpdateGroupState`).
pub(super) fn state(group: &LoggedStreamsGroup) -> &'static str {
    let mut currents = group.assignments.values();
    if group.members.is_empty() {
        "Empty"
    } else if group.value.as_ref().is_none_or(|value| value.validated_topology.is_none()) {
        "NotReady"
    } else if group.epoch() > group.target_epoch() {
        "Assigning"
    } else if currents.all(|current| current.state == MemberState::Stable && current.member_epoch.0 == group.epoch()) {
        "Stable"
    } else {
        "Reconciling"
    }
}

/// Checks the sender of a commit or a fetch (`StreamsGroup.validateMemberEpoch`).
pub(super) fn validate_epoch(group: &LoggedStreamsGroup, sender: Identity<'_>) -> ErrorCode {
    if !group.members.contains_key(sender.member) {
        ErrorCode::UnknownMemberId
    } else if sender.epoch == current(group, sender.member).member_epoch.0 {
        ErrorCode::None
    } else {
        ErrorCode::StaleMemberEpoch
    }
}

/// Returns whether the sender has an earlier member epoch, since which it has run the tasks of these partitions.
pub(super) fn has_kept(
    group: &LoggedStreamsGroup,
    sender: Identity<'_>,
    partitions: &PartitionSet,
    image: &Image,
) -> bool {
    let own = current(group, sender.member);
    let mut epochs = partitions.iter().map(|(topic, partition)| {
        let subtopology = group.reader(&image.topic(*topic)?.name)?.clone();
        own.assignment_epochs.get(&TaskId { subtopology, partition: *partition }).copied()
    });
    sender.epoch < own.member_epoch.0 && epochs.all(|since| since.is_some_and(|since| since.0 <= sender.epoch))
}

/// Checks the sender of a heartbeat. Unlike in Kafka, a static member may rejoin with its own member id, and a member
/// may have missed the promotion of a standby.
pub(super) fn validate_heartbeat(group: &LoggedStreamsGroup, sender: Identity<'_>, owned: Option<&Tasks>) -> ErrorCode {
    let owner = instance_owner(group, sender.instance);
    if sender.epoch == 0 {
        let other = owner.filter(|owner| *owner != sender.member);
        let is_taken = other.is_some_and(|other| current(group, other).member_epoch != MemberEpoch::LEAVE_STATIC);
        return if is_taken { ErrorCode::UnreleasedInstanceId } else { ErrorCode::None };
    }

    let own = current(group, sender.member);
    let owns_no_more = owned.is_some_and(|owned| {
        owned.iter().all(|(task, role)| [Some(role), Some(&TaskRole::Active)].contains(&own.assigned.get(task)))
    });
    let epoch = own.member_epoch.0;
    let has_missed_response = sender.epoch < epoch && sender.epoch == own.previous_member_epoch.0 && owns_no_more;
    match sender.validate(group.members.contains_key(sender.member), owner) {
        ErrorCode::None if sender.epoch < 0 || sender.epoch == epoch || has_missed_response => ErrorCode::None,
        ErrorCode::None => ErrorCode::FencedMemberEpoch,
        error => error,
    }
}

/// Returns whether a member of a ready group only renews its session, and reports tasks that it has been given. Such a
/// heartbeat must not be rejected as invalid, which would end the application.
pub(super) fn is_routine(group: &LoggedStreamsGroup, request: &StreamsGroupHeartbeatRequest) -> bool {
    let Some(member) = group.members.get(request.member_id.as_str()) else { return false };
    let changes_metadata = request.topology.is_some()
        || request.instance_id.as_deref() != member.instance.as_deref()
        || request.rack_id.is_some()
        || request.process_id.is_some()
        || request.user_endpoint.is_some()
        || request.client_tags.is_some();

    let held = group.held(request.member_id.as_str());
    let reports_own_tasks = match reported_tasks(request) {
        Some(owned) => owned.keys().all(|task| held.contains_key(task)),
        None => request.active_tasks.is_none() && request.standby_tasks.is_none() && request.warmup_tasks.is_none(),
    };
    let repeats_offset = request.task_offsets.iter().chain(&request.task_end_offsets).any(|offsets| {
        let tasks: SortedSet<_> = offsets.iter().map(|sent| (sent.subtopology_id.as_str(), sent.partition)).collect();
        tasks.len() < offsets.len()
    });
    state(group) != "NotReady" && request.member_epoch > 0 && reports_own_tasks && !changes_metadata && !repeats_offset
}

/// Checks a StreamsGroupHeartbeat (`streamsGroupHeartbeat`, `streamsGroupLeave`).
pub(super) fn check_heartbeat(decision: Decision<'_>) -> Result<(), String> {
    let Some((request, response)) = decision.messages::<StreamsGroupHeartbeatRequest>() else { return Ok(()) };
    let sender = Identity::new(&request.member_id, request.instance_id.as_ref(), request.member_epoch);
    let group = decision.group();
    let owned = reported_tasks(request);

    let allowed = match group.protocol() {
        Protocol::Streams => vec![validate_heartbeat(&group.streams, sender, owned.as_ref())],
        Protocol::Classic if sender.epoch == 0 && decision.poll.classic.phase == Phase::Empty => vec![ErrorCode::None],
        Protocol::Classic | Protocol::Consumer | Protocol::Share => vec![ErrorCode::GroupIdNotFound],
    };
    decision.check_code(response.error_code, &allowed).map_err(|what| sender.blame(&what))?;
    let error = ErrorCode::from_wire(response.error_code);
    let is_invalid = matches!(error, ErrorCode::InvalidRequest | ErrorCode::StreamsInvalidTopology);
    if is_invalid && is_routine(&group.streams, request) {
        return Err(sender.blame(&format!("returned {error} for a valid heartbeat")));
    }
    if response.error_code != 0 {
        return Ok(());
    }

    let before = &group.streams;
    let after = &decision.poll.after.streams;
    let heartbeat = AcceptedHeartbeat { decision, request, response, sender, owned, before, after };
    heartbeat.check().map_err(|what| sender.blame(&what))
}

struct AcceptedHeartbeat<'a> {
    decision: Decision<'a>,
    request: &'a StreamsGroupHeartbeatRequest,
    response: &'a StreamsGroupHeartbeatResponse,
    sender: Identity<'a>,
    owned: Option<Tasks>,
    before: &'a LoggedStreamsGroup,
    after: &'a LoggedStreamsGroup,
}

impl AcceptedHeartbeat<'_> {
    fn check(&self) -> Result<(), String> {
        let member = self.sender.member;
        let old = current(self.before, member);
        let new = current(self.after, member);
        self.check_membership()?;
        if self.sender.epoch == MemberEpoch::LEAVE.0 {
            return require_equal("returned the epoch", self.response.member_epoch, self.sender.epoch);
        }
        require_equal("returned the epoch", self.response.member_epoch, new.member_epoch.0)?;
        if self.sender.epoch == MemberEpoch::LEAVE_STATIC.0 {
            return require_equal("reserved", (new.member_epoch.0, new.assigned), (self.sender.epoch, old.assigned));
        }

        let topology = self.after.topology.as_deref().ok_or("stored no topology")?;
        let tasks = topology::tasks(topology, &self.decision.poll.image);
        self.check_statuses(topology, tasks.as_ref().err().copied())?;
        self.check_group(tasks.ok())?;
        self.check_endpoints(topology)?;
        self.check_history(&old, &new)?;
        self.check_progress(&new)?;

        // Without tasks in the response, the member goes on with those that it reports, or has last been sent.
        let implied = (self.sender.epoch != 0).then(|| self.owned.clone().unwrap_or(old.assigned));
        require_equal("returned the tasks", returned_tasks(self.response).or(implied), Some(new.assigned))
    }

    /// Checks that the heartbeat has changed no member but its sender, and the static member that this replaces.
    fn check_membership(&self) -> Result<(), String> {
        let member = self.sender.member;
        let mut expected = self.before.assignments.clone();
        expected.remove(member);
        if let Some(replaced) = instance_owner(self.before, self.sender.instance) {
            expected.remove(replaced);
        }
        let mut others = self.after.assignments.clone();
        others.remove(member);
        require_equal("left the other members", others, expected)?;

        let stored = self.after.members.get(member);
        require_equal("left the membership", stored.is_some(), self.sender.epoch != MemberEpoch::LEAVE.0)?;
        let Some(stored) = stored.filter(|_| self.sender.epoch == 0) else { return Ok(()) };
        let process = &*stored.process;
        require_equal("stored the process", process, self.request.process_id.as_deref().unwrap_or(process))?;
        let sent = self.request.user_endpoint.as_ref().map(|endpoint| (endpoint.host.as_str(), endpoint.port));
        let endpoint = stored.endpoint.as_ref().map(|endpoint| (endpoint.host.as_str(), endpoint.port));
        require_equal("stored the endpoint", endpoint, sent)
    }

    fn check_statuses(&self, topology: &Topology, problem: Option<i8>) -> Result<(), String> {
        let returned: SortedSet<i8> = self.response.status.iter().flatten().map(|status| status.status_code).collect();
        let member = &self.after.members[self.sender.member];
        let mut tags = self.after.setting("rack.aware.assignment.tags").into_iter().flat_map(|tags| tags.split(','));
        let lacks_tag = tags.any(|tag| !member.client_tags.contains_key(tag));
        let may_remember_shutdown = !self.before.members.is_empty() && returned.contains(&SHUTDOWN_APPLICATION);

        let conditions = [
            (STALE_TOPOLOGY, member.topology_epoch < topology.epoch),
            (SHUTDOWN_APPLICATION, self.request.shutdown_application || may_remember_shutdown),
            (ASSIGNMENT_DELAYED, self.after.epoch() > self.after.target_epoch()),
            (MISSING_CLIENT_TAGS, lacks_tag && self.decision.served.version() >= 1),
        ];
        let expected = conditions.into_iter().filter(|(_, holds)| *holds).map(|(code, _)| code).chain(problem);
        require_equal("returned the statuses", returned, expected.collect())
    }

    /// Checks the group's record and its target assignment. `tasks` is `None` if the group is not ready.
    fn check_group(&self, tasks: Option<SortedSet<TaskId>>) -> Result<(), String> {
        let value = self.after.value.as_ref().ok_or("stored no group")?;
        require_equal("stored the readiness", value.validated_topology.is_some(), tasks.is_some())?;
        let standbys = self.standby_replicas().to_string();
        require_equal("stored the standbys", self.after.setting("num.standby.replicas"), Some(standbys.as_str()))?;

        if let Some(old) = &self.before.value
            && self.before.members == self.after.members
        {
            let has_cause = *old != StreamsGroupValue { epoch: old.epoch, ..value.clone() };
            require_equal("stored the group epoch", value.epoch.0, old.epoch.0 + i32::from(has_cause))?;
        }
        if self.after.epoch() > self.after.target_epoch() {
            return Ok(());
        }

        let targets = &self.after.targets;
        require_equal::<Vec<_>>("has targets for", targets.keys().collect(), self.after.members.keys().collect())?;
        let all = targets.values().flatten();
        let active = all.filter(|(_, role)| **role == TaskRole::Active).map(|(task, _)| task.clone());
        require_equal("assigns the tasks", active.collect(), tasks.unwrap_or_default())
    }

    fn standby_replicas(&self) -> usize {
        let Decision { ledger, served, group_id, poll, .. } = self.decision;
        let own = poll.image.configs.of_group(group_id, group_keys::STREAMS_NUM_STANDBY_REPLICAS);
        let default = ledger.configs().broker_value(served.node, broker_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS);
        let most = ledger.configs().broker_value(served.node, broker_keys::GROUP_STREAMS_MAX_STANDBY_REPLICAS);
        own.unwrap_or(default).min(most)
    }

    /// Checks the endpoints if the response has them. It must have them unless the member has its endpoint epoch.
    fn check_endpoints(&self, topology: &Topology) -> Result<(), String> {
        let epoch = self.response.endpoint_information_epoch;
        if self.response.partitions_by_user_endpoint.is_none() {
            require_equal("returned no endpoints for the epoch", epoch, self.request.endpoint_information_epoch)?;
            // With epoch 0, the member knows of no endpoint.
            if epoch != 0 {
                return Ok(());
            }
        }

        let mut returned = SortedSet::new();
        for entry in self.response.partitions_by_user_endpoint.iter().flatten() {
            let address = format!("{}:{}", entry.user_endpoint.host.as_str(), entry.user_endpoint.port);
            for (role, topics) in TaskRole::ALL.into_iter().zip([&entry.active_partitions, &entry.standby_partitions]) {
                for topic in topics {
                    for index in &topic.partitions {
                        returned.insert(format!("{}-{index} is {role:?} at {address}", topic.topic.as_str()));
                    }
                }
            }
            returned.insert(address);
        }

        let mut expected = SortedSet::new();
        for (member, value) in &self.after.members {
            let Some(endpoint) = &value.endpoint else { continue };
            let address = format!("{}:{}", endpoint.host, endpoint.port);
            for (task, role) in current(self.after, member).assigned {
                let Some(subtopology) = topology.subtopologies.get(&task.subtopology) else { continue };
                for topic in subtopology.inputs() {
                    if topology::partition_count(&self.decision.poll.image, topic) > Some(task.partition.0) {
                        expected.insert(format!("{topic}-{} is {role:?} at {address}", task.partition));
                    }
                }
            }
            expected.insert(address);
        }
        require_equal("returned the endpoints", returned, expected)
    }

    /// Checks that the member has lost only what it has given up, and what its record says about its past.
    fn check_history(&self, old: &StreamsAssignmentValue, new: &StreamsAssignmentValue) -> Result<(), String> {
        let stays = self.sender.epoch != 0;
        let held = self.after.held(self.sender.member);
        for (task, role) in self.before.held(self.sender.member) {
            let reported = self.owned.as_ref().map_or(Some(role), |owned| owned.get(&task).copied());
            let is_released = match held.get(&task) {
                None => reported.is_some(),
                Some(kept) => role == TaskRole::Active && reported == Some(role) && *kept != role,
            };
            if is_released {
                return Err(format!("released {task:?}, which is not revoked,"));
            }
        }

        if stays && new.member_epoch != old.member_epoch {
            require_equal("stored the previous epoch", new.previous_member_epoch, old.member_epoch)?;
        }
        let mut epochs = SortedMap::new();
        for (task, _) in held.into_iter().filter(|(_, role)| *role == TaskRole::Active) {
            let is_returned = old.pending_revocation.contains_key(&task) && !new.pending_revocation.contains_key(&task);
            let since = old.assignment_epochs.get(&task).copied().filter(|_| stays && !is_returned);
            epochs.insert(task, since.unwrap_or(new.member_epoch));
        }
        require_equal("stored the assignment epochs", &new.assignment_epochs, &epochs)
    }

    /// Checks that the member waits only for its own revocation, or for that of another member.
    fn check_progress(&self, new: &StreamsAssignmentValue) -> Result<(), String> {
        if !new.pending_revocation.is_empty() {
            let Some(owned) = &self.owned else { return Ok(()) };
            let mut kept = new.pending_revocation.keys().filter(|task| owned.contains_key(*task));
            let is_revoking = kept.any(|task| owned.get(task) != new.assigned.get(task));
            return if is_revoking { Ok(()) } else { Err("ignored a complete revocation".to_owned()) };
        }

        let member = self.sender.member;
        require_equal("stored the member epoch", new.member_epoch.0, self.after.target_epoch())?;
        let target = self.after.targets.get(member).cloned().unwrap_or_default();
        if let Some(task) = new.assigned.keys().find(|task| !target.contains_key(*task)) {
            return Err(format!("left {task:?}, which its target lacks,"));
        }
        for (task, role) in &target {
            if new.assigned.get(task) != Some(role) && self.after.rival(member, task, *role).is_none() {
                return Err(format!("did not give the free task {task:?}"));
            }
        }
        require_equal("stored as stable", new.state == MemberState::Stable, new.assigned == target)
    }
}

/// Checks one group of a StreamsGroupDescribe (`StreamsGroup.asDescribedGroup`).
pub(super) fn check_description(decision: Decision<'_>) -> Result<(), String> {
    let Some((_, response)) = decision.messages::<StreamsGroupDescribeRequest>() else { return Ok(()) };
    let described = response.groups.iter().find(|group| group.group_id.as_str() == decision.group_id).ok_or(OMITTED)?;
    let exists = decision.group().protocol() == Protocol::Streams;
    let allowed = if exists { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
    if !decision.check_code(described.error_code, &[allowed])? {
        return Ok(());
    }

    let group = &decision.group().streams;
    require_equal("returned the state", described.group_state.as_str(), state(group))?;
    let epochs = (group.epoch(), group.target_epoch());
    require_equal("returned the epochs", (described.group_epoch, described.assignment_epoch), epochs)?;

    let ids = described.members.iter().map(|member| member.member_id.as_str());
    require_equal::<SortedSet<_>>(
        "returned the members",
        ids.collect(),
        group.members.keys().map(|id| &**id).collect(),
    )?;
    for member in &described.members {
        let id = member.member_id.as_str();
        let logged = current(group, id);
        require_equal("returned the member epoch", member.member_epoch, logged.member_epoch.0)?;
        require_equal("returned the tasks", described_tasks(&member.assignment), logged.assigned)?;
        let target = group.targets.get(id).cloned().unwrap_or_default();
        require_equal("returned the target", described_tasks(&member.target_assignment), target)?;
    }

    let parts = described.topology.as_ref().and_then(|topology| topology.subtopologies.as_ref());
    let returned = parts.ok_or("returned no topology")?.iter().map(|part| part.subtopology_id.as_str());
    let logged = group.topology.iter().flat_map(|topology| topology.subtopologies.keys()).map(|id| &**id);
    require_equal::<Vec<_>>("returned the subtopologies", returned.collect(), logged.collect())
}
