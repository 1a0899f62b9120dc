//! Pure. A streams group's entry in a StreamsGroupDescribe response (`StreamsGroup.asDescribedGroup`).
//!
//! The entry always has the topology (KAFKA-19730). Its internal topics have their real partition counts once all
//! topics are right, and otherwise the declared ones. Kafka's entry does not say why a group is not ready, so gregor
//! adds that in a tagged field, which other clients skip.

use super::{StreamsGroup, TaskOffsets, assignor, text, topology::ConfiguredTopology};
use crate::consumer::Topics;
use crate::ids::{MemberId, TopicName};
use crate::record::{InternalTopic, StreamsMemberValue, TaskRole, Tasks, Topology};
use bytes::Bytes;
use collections::{SortedMap, SortedSet};
use protocol::{
    coordinator::STREAMS_STATUSES_TAG,
    messages::{self, streams_group_describe_response as wire, topic_name},
};

impl StreamsGroup {
    /// Returns the entry, without the group id and what depends on the request.
    pub fn describe(&self, topics: &dyn Topics) -> wire::DescribedGroup {
        // Java's admin client fails without a topology, which only a log that has lost a batch can lack.
        let topology = self.state.topology.clone().unwrap_or_default();
        let configured = ConfiguredTopology::new(&topology, topics);
        let problem = match &configured {
            Ok(configured) => configured.problem.as_ref().map(|status| status.detail.clone()),
            Err(error) => Some(error.to_string()),
        };
        let ready = configured.as_ref().ok().filter(|_| problem.is_none());

        let members = self.state.members.iter().map(|(id, value)| self.describe_member(id, value));
        let described = wire::DescribedGroup::default()
            .with_group_state(text(self.state.name()))
            .with_group_epoch(self.state.group_epoch().0)
            .with_assignment_epoch(self.state.target_epoch().0)
            .with_assignor_name(Some(text(assignor::NAME)))
            .with_topology(Some(describe_topology(&topology, ready)))
            .with_members(members.collect());

        let shutdown = self.volatile.shutdown_status().map(|status| status.detail);
        let statuses: Vec<String> = problem.into_iter().chain(shutdown).collect();
        if statuses.is_empty() {
            return described;
        }
        described.with_unknown_tagged_field(STREAMS_STATUSES_TAG, Bytes::from(statuses.join("\n")))
    }

    fn describe_member(&self, id: &MemberId, value: &StreamsMemberValue) -> wire::Member {
        let endpoint = value
            .endpoint
            .as_ref()
            .map(|endpoint| wire::Endpoint::default().with_host(text(&endpoint.host)).with_port(endpoint.port));
        let offsets = self.offsets.get(id).cloned().unwrap_or_default();
        let assigned = self.state.current_of(id).map(|current| &current.assigned);
        wire::Member::default()
            .with_member_id(text(id))
            .with_member_epoch(self.state.member_epoch(id).0)
            .with_instance_id(value.instance.as_deref().map(text))
            .with_rack_id(value.rack.as_deref().map(text))
            .with_client_id(text(&value.client_id))
            .with_client_host(text(&value.client_host))
            .with_topology_epoch(value.topology_epoch.0)
            .with_process_id(text(&value.process))
            .with_user_endpoint(endpoint)
            .with_client_tags(pairs(&value.client_tags))
            .with_task_offsets(task_offsets(&offsets.restored))
            .with_task_end_offsets(task_offsets(&offsets.ends))
            .with_assignment(assigned.map(assignment).unwrap_or_default())
            .with_target_assignment(self.state.target_of(id).map(assignment).unwrap_or_default())
    }
}

fn describe_topology(topology: &Topology, ready: Option<&ConfiguredTopology>) -> wire::Topology {
    let subtopologies = topology.subtopologies.iter().map(|(id, subtopology)| {
        wire::Subtopology::default()
            .with_subtopology_id(text(id))
            .with_source_topics(sorted_names(&subtopology.source_topics))
            .with_repartition_sink_topics(sorted_names(&subtopology.repartition_sinks))
            .with_state_changelog_topics(internal_topics(&subtopology.changelogs, ready))
            .with_repartition_source_topics(internal_topics(&subtopology.repartition_sources, ready))
    });
    wire::Topology::default().with_epoch(topology.epoch.0).with_subtopologies(Some(subtopologies.collect()))
}

fn sorted_names(names: &[TopicName]) -> Vec<messages::TopicName> {
    let sorted: SortedSet<&TopicName> = names.iter().collect();
    sorted.into_iter().map(|name| topic_name(name)).collect()
}

fn internal_topics(topics: &[InternalTopic], ready: Option<&ConfiguredTopology>) -> Vec<wire::TopicInfo> {
    let sorted: SortedMap<&TopicName, &InternalTopic> = topics.iter().map(|topic| (&topic.name, topic)).collect();
    let described = sorted.into_values().map(|topic| {
        wire::TopicInfo::default()
            .with_name(topic_name(&topic.name))
            .with_partitions(ready.map_or(topic.partitions, |configured| configured.existing[&topic.name]))
            .with_replication_factor(topic.replication_factor)
            .with_topic_configs(pairs(&topic.configs))
    });
    described.collect()
}

fn pairs(map: &SortedMap<String, String>) -> Vec<wire::KeyValue> {
    map.iter().map(|(key, value)| wire::KeyValue::default().with_key(text(key)).with_value(text(value))).collect()
}

fn task_offsets(offsets: &TaskOffsets) -> Vec<wire::TaskOffset> {
    let described = offsets.iter().map(|(task, offset)| {
        wire::TaskOffset::default()
            .with_subtopology_id(text(&task.subtopology))
            .with_partition(task.partition.0)
            .with_offset(offset.0)
    });
    described.collect()
}

fn assignment(tasks: &Tasks) -> wire::Assignment {
    let [active, standby, warmup] = TaskRole::ALL.map(|role| task_ids(tasks, role));
    wire::Assignment::default().with_active_tasks(active).with_standby_tasks(standby).with_warmup_tasks(warmup)
}

fn task_ids(tasks: &Tasks, role: TaskRole) -> Vec<wire::TaskIds> {
    let listed = role.select(tasks).into_iter().map(|(subtopology, partitions)| {
        let indexes = partitions.iter().map(|partition| partition.0).collect();
        wire::TaskIds::default().with_subtopology_id(text(subtopology)).with_partitions(indexes)
    });
    listed.collect()
}
