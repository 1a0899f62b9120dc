//! Pure. Where does a share partition start, and what do the tools that describe, reset and delete offsets get
//! (KIP-932, KIP-1226)?
//!
//! Suppose that an operator resets a group to offset 5. The group must be empty. Its coordinator must record offset 5,
//! the share coordinator must store it before the operator gets a response, and the next leader must load it. If the
//! log ends at 10 and a member then accepts offset 7, DescribeShareGroupOffsets must return start offset 5 and lag 4.
//!
//! Each link of this chain is checked against the one before: [`group`] ties the records of the group coordinator to
//! the requests, [`stored`] ties those of the share coordinator to these and to the leaders' writes, and [`start`] has
//! `share.auto.offset.reset`. This file judges the responses.
//!
//! A coordinator asks other brokers for the stored state and for the high watermark. So a description may have any
//! value that one of them had while the request ran.

mod group;
mod start;
mod stored;
#[cfg(test)]
mod tests;

use super::ReferenceModel;
use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Exemption, Guarantee, ServedRequest},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use group::{GroupCoordinators, LoggedGroup, StateChange};
use metadata::image::Image;
use protocol::{
    acl::ResourceType,
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, TopicId, TopicPartition},
    messages::{
        AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
        describe_share_group_offsets_response::{
            DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
            DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
        },
    },
    share::SharePartitionKey,
};
use stored::{ShareCoordinators, StoredState};

pub const INVARIANT: Invariant = Invariant {
    name: "share_offsets_are_exact",
    description: "a share partition starts, is stored and is described as its operator, config and leaders ask",
    needs: &[Guarantee::Records],
    exceptions: &[Exemption::LostGroupState, Exemption::UnreportedWrite],
    ..Invariant::model::<ShareOffsets>(&[EventKind::Handler, EventKind::Share, EventKind::Replica])
};

/// The first version of DescribeShareGroupOffsets with the lag.
const LAG_SINCE: i16 = 1;

#[derive(Default)]
struct ShareOffsets {
    groups: GroupCoordinators,
    shares: ShareCoordinators,
}

/// What was true while a request ran.
#[derive(Default)]
struct Observations {
    /// The states of each of its groups in the node's log.
    groups: SortedMap<String, Vec<LoggedGroup>>,
    /// The metadata on the node.
    images: Vec<Image>,
    /// The lowest high watermark of any leader.
    high_watermarks: SortedMap<TopicPartition, Offset>,
    /// What the request has made the group coordinator record.
    changes: Vec<StateChange>,
}

fn groups_of(request: &ServedRequest) -> Vec<&str> {
    if let Some(describe) = request.request::<DescribeShareGroupOffsetsRequest>() {
        describe.groups.iter().map(|group| group.group_id.as_str()).collect()
    } else if let Some(alter) = request.request::<AlterShareGroupOffsetsRequest>() {
        vec![alter.group_id.as_str()]
    } else {
        Vec::from_iter(request.request::<DeleteShareGroupOffsetsRequest>().map(|delete| delete.group_id.as_str()))
    }
}

/// Drops a violation if the coordinator's log of the group differs from the ledger's: compaction may have acted on
/// records that were lost later.
fn unless_lost(ledger: &Ledger, group: &str, verdict: Result<(), String>) -> Verdict {
    let Err(what) = verdict else { return Ok(()) };
    if ledger.has_lost(&Entity::group(group), Guarantee::GroupState)
        && INVARIANT.grants(ledger, Exemption::LostGroupState)
    {
        return Ok(());
    }
    fail!(group(group), "for {group} {what}")
}

impl ReferenceModel for ShareOffsets {
    const APIS: &[ApiKey] =
        &[api::DESCRIBE_SHARE_GROUP_OFFSETS, api::ALTER_SHARE_GROUP_OFFSETS, api::DELETE_SHARE_GROUP_OFFSETS];

    type Expected = Observations;

    fn before_poll(&mut self, ledger: &Ledger, request: &ServedRequest, seen: &mut Observations) {
        let image = ledger.metadata.published_by(request.node);
        if seen.images.last().is_none_or(|last| last.offset() != image.offset()) {
            seen.images.push(image.clone());
        }

        for id in groups_of(request) {
            let Some(group) = self.groups.current(ledger, request.node, id) else { continue };
            for tp in group.initialized() {
                let leaders = ledger.nodes.replicas_of(tp).filter(|replica| replica.leading.is_some());
                let lowest = seen.high_watermarks.entry(tp).or_insert(ledger.committed.true_high_watermark(tp));
                *lowest = leaders.map(|replica| replica.high_watermark).fold(*lowest, Offset::min);
            }

            let states = seen.groups.entry(id.to_owned()).or_default();
            if states.last() != Some(group) {
                states.push(group.clone());
            }
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        mut cause: Option<(&ServedRequest, &mut Observations)>,
    ) -> Verdict {
        let broker = observed.broker;
        let mut verdict = Ok(());
        match observed.event {
            AnyEvent::Share(event) => verdict = self.shares.observe(ledger, broker, event),
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, base_offset, records, .. }) => {
                for change in self.groups.changes(ledger, broker, *partition, *base_offset, records) {
                    verdict = verdict.and(unless_lost(ledger, &change.group, change.check(ledger)));
                    self.shares.expect_change(&change);
                    if let Some((_, seen)) = &mut cause {
                        seen.changes.push(change);
                    }
                }
            }
            _ => {}
        }
        verdict.map_err(|failure| failure.by(format_args!("broker {broker}")))
    }

    fn judge(&mut self, ledger: &Ledger, request: &ServedRequest, seen: Observations) -> Verdict {
        for (group, states) in &seen.groups {
            if states.iter().any(|state| state.is_incomplete) {
                INVARIANT.grants(ledger, Exemption::UnreportedWrite);
                continue;
            }
            let answer = GroupAnswer { ledger, request, seen: &seen, shares: &self.shares, group, states };
            let verdict = answer.check_description().and(answer.check_reset()).and(answer.check_deletion());
            unless_lost(ledger, group, verdict)?;
        }
        Ok(())
    }
}

/// The part of a response that concerns one group.
struct GroupAnswer<'a> {
    ledger: &'a Ledger,
    request: &'a ServedRequest,
    seen: &'a Observations,
    shares: &'a ShareCoordinators,
    group: &'a str,
    states: &'a [LoggedGroup],
}

impl GroupAnswer<'_> {
    /// Returns the states that the share coordinators had while the request ran.
    fn stored(&self, tp: TopicPartition) -> Vec<Option<&StoredState>> {
        let key = SharePartitionKey { group_id: self.group.to_owned(), tp };
        self.shares.states_since(self.ledger, &key, self.request.received_at)
    }

    /// Returns the partition with this name, if the node has known it throughout and it still exists.
    fn resolve(&self, topic: &str, index: i32) -> Option<TopicPartition> {
        let topic_id = self.ledger.metadata.image.topic_by_name(topic)?.id;
        let tp = TopicPartition { topic_id, partition: PartitionIndex(index) };
        self.seen.images.iter().all(|image| image.partition(tp).is_some()).then_some(tp)
    }

    fn may_describe(&self, topic: &str) -> bool {
        self.ledger.access.may_describe(self.request, ResourceType::Topic, topic)
    }

    fn was_initialized_throughout(&self, tp: TopicPartition) -> bool {
        self.states.iter().all(|state| state.initialized().any(|initialized| initialized == tp))
    }

    fn check_description(&self) -> Result<(), String> {
        let Some(response) = self.request.response::<DescribeShareGroupOffsetsRequest>() else { return Ok(()) };
        let described = response.groups.iter().find(|group| group.group_id.as_str() == self.group);
        let Some(described) = described.filter(|group| group.error_code == 0) else { return Ok(()) };

        for topic in &described.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
                if let Some(tp) = self.resolve(topic.topic_name.as_str(), partition.partition_index) {
                    self.check_position(tp, partition)?;
                }
            }
        }
        self.check_complete(described)
    }

    /// Checks that a description has the requested partitions, or else those of the group's topics that the sender may
    /// describe.
    fn check_complete(&self, described: &DescribedGroup) -> Result<(), String> {
        let mut groups =
            self.request.request::<DescribeShareGroupOffsetsRequest>().into_iter().flat_map(|sent| &sent.groups);
        let named = groups.find(|group| group.group_id.as_str() == self.group).and_then(|group| group.topics.as_ref());

        let mut required = Vec::new();
        for topic in named.into_iter().flatten() {
            required
                .extend(topic.partitions.iter().filter_map(|index| self.resolve(topic.topic_name.as_str(), *index)));
        }
        if named.is_none() {
            if let Some(topic) = described.topics.iter().find(|topic| !self.may_describe(topic.topic_name.as_str())) {
                return Err(format!("describes {}, which its sender may not describe", topic.topic_name.as_str()));
            }
            required.extend(self.states[0].initialized().filter(|tp| self.was_initialized_throughout(*tp)));
            required.retain(|tp| self.seen.images.iter().all(|image| image.partition(*tp).is_some()));
            let image = &self.seen.images[0];
            required.retain(|tp| image.topic(tp.topic_id).is_some_and(|topic| self.may_describe(&topic.name)));
        }

        for topic in &described.topics {
            for partition in &topic.partitions {
                let by_name = self.resolve(topic.topic_name.as_str(), partition.partition_index);
                let by_id = TopicPartition {
                    topic_id: TopicId(topic.topic_id),
                    partition: PartitionIndex(partition.partition_index),
                };
                required.retain(|tp| *tp != by_id && Some(*tp) != by_name);
            }
        }
        required.first().map_or(Ok(()), |tp| Err(format!("does not describe {tp}")))
    }

    fn check_position(&self, tp: TopicPartition, described: &DescribedPartition) -> Result<(), String> {
        let DescribedPartition { start_offset, lag, .. } = *described;
        let highest = self.ledger.committed.get(tp).map_or(Offset::ZERO, |log| log.highest_high_watermark);
        // An unclean election lowers the high watermark between two polls.
        let lowest = self
            .seen
            .high_watermarks
            .get(&tp)
            .filter(|_| !self.ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition));
        let lowest = lowest.copied().unwrap_or(Offset::ZERO);

        let mut candidates = self.stored(tp);
        if !self.was_initialized_throughout(tp) {
            candidates.push(None);
        }
        let mut allowed = Vec::new();
        for state in candidates {
            allowed.push(match state {
                Some(state @ StoredState { start: Some(start), .. }) => {
                    (start.0, state.lag(lowest)..=state.lag(highest))
                }
                _ => (-1, -1..=-1),
            });
        }

        let has_lag = self.request.version() >= LAG_SINCE;
        if !allowed.iter().any(|(start, lags)| *start == start_offset && (!has_lag || lags.contains(&lag))) {
            allowed.dedup();
            return Err(format!(
                "returns start offset {start_offset} and lag {lag} in {tp}, but they were {allowed:?}"
            ));
        }
        Ok(())
    }

    /// Checks the error of a whole reset or deletion. Only a reset creates a group.
    fn check_group_error(&self, code: i16, creates: bool) -> Result<(), String> {
        let error = ErrorCode::from_wire(code);
        let explains = |state: &LoggedGroup| match error {
            ErrorCode::None => state.members.is_empty() && (creates || state.exists()),
            ErrorCode::NonEmptyGroup => !state.members.is_empty() && self.seen.changes.is_empty(),
            ErrorCode::GroupIdNotFound => state.has_had_other_type || !creates && !state.exists(),
            _ => true,
        };
        if !self.states.iter().any(explains) {
            return Err(format!("returns {error}, although the group was {:?}", self.states));
        }
        Ok(())
    }

    /// Checks the result of one partition of a reset, or of one topic of a deletion.
    fn check_result(
        &self,
        name: &str,
        code: i16,
        change: Option<&StateChange>,
        must_succeed: bool,
    ) -> Result<(), String> {
        match (ErrorCode::from_wire(code), change) {
            (ErrorCode::None, None) => Err(format!("confirms a change of {name} that it has not recorded")),
            (ErrorCode::None, Some(change)) => self.check_stored(change),
            (ErrorCode::TopicAuthorizationFailed, None) => Ok(()),
            (_, None) if !must_succeed => Ok(()),
            (error, _) => Err(format!("refuses a valid change of {name} with {error}")),
        }
    }

    /// Checks that the share coordinators have made a change, or one that has overtaken it.
    fn check_stored(&self, change: &StateChange) -> Result<(), String> {
        for tp in change.partitions().into_iter().filter(|tp| !self.ledger.metadata.is_topic_deleted(*tp)) {
            let is_replaced = |state: &Option<&StoredState>| match state {
                Some(state) => state.epoch >= change.epoch,
                None => self.shares.may_delete(self.group, tp.topic_id, change.epoch),
            };
            if !self.stored(tp).iter().any(is_replaced) {
                return Err(format!("confirms a change of {tp} that no share coordinator has stored"));
            }
        }
        Ok(())
    }

    fn check_reset(&self) -> Result<(), String> {
        let Some(response) = self.request.response::<AlterShareGroupOffsetsRequest>() else { return Ok(()) };
        self.check_group_error(response.error_code, true)?;

        for topic in &response.responses {
            let name = topic.topic_name.as_str();
            for partition in &topic.partitions {
                let index = PartitionIndex(partition.partition_index);
                let change =
                    self.seen.changes.iter().find(|change| change.topic == name && change.partition == Some(index));
                let offset = group::requested_offset(self.request, name, index);
                let is_valid = self.resolve(name, index.0).is_some() && offset >= Some(Offset::UNKNOWN);
                self.check_result(&format!("{name}-{index}"), partition.error_code, change, is_valid)?;
            }
        }
        Ok(())
    }

    fn check_deletion(&self) -> Result<(), String> {
        let Some(response) = self.request.response::<DeleteShareGroupOffsetsRequest>() else { return Ok(()) };
        self.check_group_error(response.error_code, false)?;

        for topic in &response.responses {
            let name = topic.topic_name.as_str();
            let change = self.seen.changes.iter().find(|change| change.topic == name);
            let has_state = |tp: TopicPartition| self.states.iter().all(|state| state.topic(tp.topic_id).is_some());
            self.check_result(name, topic.error_code, change, self.resolve(name, 0).is_some_and(has_state))?;
        }
        Ok(())
    }
}
