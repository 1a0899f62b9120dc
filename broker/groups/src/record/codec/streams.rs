//! Pure. Serialization of the records of streams groups.
//!
//! The schemas have lists of source patterns. They are always empty, because Kafka 4.4 rejects such a topology too.

use super::share::{ASSIGNED_AT_TAG, read_target_epoch};
use super::{ASSIGNMENT_EPOCHS_TAG, Decoded, EMPTY_SINCE_TAG, key, value};
use crate::ids::{GroupEpoch, MemberEpoch, SubtopologyId, TopicName, TopologyEpoch};
use crate::record::{
    CopartitionGroup, InternalTopic, MemberState, StreamsAssignmentValue, StreamsGroupValue, StreamsMemberValue,
    StreamsRecord, Subtopology, TaskId, TaskRole, Tasks, Topology, UserEndpoint,
};
use bytes::{BufMut, Bytes};
use collections::SortedMap;
use instrumentation::mutant;
use protocol::coordinator::wire::{RecordReader, RecordWriter};
use protocol::ids::{PartitionIndex, WallMillis};
use std::sync::Arc;

/// Kafka's tags of `ValidatedTopologyEpoch` and `LastAssignmentConfigs`.
const VALIDATED_TOPOLOGY_TAG: usize = 0;
const ASSIGNMENT_CONFIGS_TAG: usize = 1;

type TaskEpochs = SortedMap<TaskId, MemberEpoch>;

pub(super) fn encode(group: &str, record: &StreamsRecord) -> (Bytes, Option<Bytes>) {
    let key = match record {
        StreamsRecord::Group(_) => key(17, &[group]),
        StreamsRecord::Member(member, _) => key(19, &[group, member]),
        StreamsRecord::TargetEpoch(_) => key(20, &[group]),
        StreamsRecord::TargetAssignment(member, _) => key(21, &[group, member]),
        StreamsRecord::CurrentAssignment(member, _) => key(22, &[group, member]),
        StreamsRecord::Topology(_) => key(23, &[group]),
    };
    (key.finish(), record.encode_value())
}

impl StreamsRecord {
    /// Serializes the value, unless the record is a tombstone.
    pub(crate) fn encode_value(&self) -> Option<Bytes> {
        let mut writer = RecordWriter::new(0, true);
        match self {
            Self::Group(group) => write_group(&mut writer, group.as_ref()?),
            Self::Member(_, member) => write_member(&mut writer, member.as_ref()?),
            Self::TargetEpoch(target) => {
                let (epoch, assigned_at) = (*target)?;
                writer.bytes.put_i32(epoch.0);
                writer.tagged_i64s(&[(ASSIGNED_AT_TAG, Some(assigned_at.0).filter(|at| *at != 0))]);
            }
            Self::TargetAssignment(_, target) => {
                write_tasks(&mut writer, target.as_ref()?, None);
                writer.no_tagged();
            }
            Self::CurrentAssignment(_, current) => write_current(&mut writer, current.as_ref()?),
            Self::Topology(topology) => write_topology(&mut writer, topology.as_deref()?),
        }
        Some(writer.finish())
    }
}

/// Decodes a record of the key versions 17 and 19 to 23. `key` is positioned after the group id.
pub(super) fn decode(version: i16, key: &mut RecordReader<'_>, bytes: Option<&[u8]>) -> Decoded<StreamsRecord> {
    Ok(match version {
        17 => StreamsRecord::Group(bytes.map(read_group).transpose()?),
        19 => StreamsRecord::Member(key.string()?.into(), bytes.map(read_member).transpose()?),
        20 => StreamsRecord::TargetEpoch(bytes.map(read_target_epoch).transpose()?),
        21 => StreamsRecord::TargetAssignment(key.string()?.into(), bytes.map(read_target).transpose()?),
        22 => StreamsRecord::CurrentAssignment(key.string()?.into(), bytes.map(read_current).transpose()?),
        _ => StreamsRecord::Topology(bytes.map(read_topology).transpose()?.map(Arc::new)),
    })
}

fn write_pairs(writer: &mut RecordWriter, pairs: &SortedMap<String, String>) {
    writer.list(pairs.iter(), |writer, (name, text)| {
        writer.string(name);
        writer.string(text);
        writer.no_tagged();
    });
}

fn read_pairs(reader: &mut RecordReader<'_>) -> Decoded<SortedMap<String, String>> {
    let pairs = reader.nullable_list(|reader| {
        let pair = (reader.string()?.to_owned(), reader.string()?.to_owned());
        reader.skip_tagged()?;
        Ok(pair)
    })?;
    Ok(pairs.into_iter().flatten().collect())
}

#[mutant("streams-validation-not-stored", group.validated_topology => None)]
fn write_group(writer: &mut RecordWriter, group: &StreamsGroupValue) {
    writer.bytes.put_i32(group.epoch.0);
    writer.bytes.put_i64(group.metadata_hash);

    let validated = group.validated_topology.map(|epoch| epoch.0.to_be_bytes());
    let mut configs = RecordWriter::for_tagged_field();
    write_pairs(&mut configs, &group.assignment_configs);
    let empty_since = group.empty_since.map(|since| since.0.to_be_bytes());
    writer.tagged_values(&[
        (VALIDATED_TOPOLOGY_TAG, validated.as_ref().map(|bytes| &bytes[..])),
        (ASSIGNMENT_CONFIGS_TAG, Some(&configs.bytes[..])),
        (EMPTY_SINCE_TAG, empty_since.as_ref().map(|bytes| &bytes[..])),
    ]);
}

fn read_group(bytes: &[u8]) -> Decoded<StreamsGroupValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let epoch = GroupEpoch(reader.i32()?);
    let mut group = StreamsGroupValue { epoch, metadata_hash: reader.i64()?, ..StreamsGroupValue::default() };
    reader.tagged(|tag, field| {
        match tag {
            VALIDATED_TOPOLOGY_TAG => {
                group.validated_topology = Some(TopologyEpoch(field.i32()?)).filter(|epoch| epoch.0 >= 0);
            }
            ASSIGNMENT_CONFIGS_TAG => group.assignment_configs = read_pairs(field)?,
            EMPTY_SINCE_TAG => group.empty_since = Some(WallMillis(field.i64()?)),
            _ => {}
        }
        Ok(())
    })?;
    Ok(group)
}

fn write_member(writer: &mut RecordWriter, member: &StreamsMemberValue) {
    writer.nullable_string(member.instance.as_deref());
    writer.nullable_string(member.rack.as_deref());
    writer.string(&member.client_id);
    writer.string(&member.client_host);
    writer.bytes.put_i32(member.rebalance_timeout_ms);
    writer.bytes.put_i32(member.topology_epoch.0);
    writer.string(&member.process);
    // A nullable struct starts with a byte that says whether it is present.
    match &member.endpoint {
        Some(endpoint) => {
            writer.bytes.put_i8(1);
            writer.string(&endpoint.host);
            writer.bytes.put_u16(endpoint.port);
            writer.no_tagged();
        }
        None => writer.bytes.put_i8(-1),
    }
    write_pairs(writer, &member.client_tags);
    writer.no_tagged();
}

fn read_member(bytes: &[u8]) -> Decoded<StreamsMemberValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    Ok(StreamsMemberValue {
        instance: reader.nullable_string()?.map(Into::into),
        rack: reader.nullable_string()?.map(str::to_owned),
        client_id: reader.string()?.to_owned(),
        client_host: reader.string()?.to_owned(),
        rebalance_timeout_ms: reader.i32()?,
        topology_epoch: TopologyEpoch(reader.i32()?),
        process: reader.string()?.into(),
        endpoint: read_endpoint(&mut reader)?,
        client_tags: read_pairs(&mut reader)?,
    })
}

fn read_endpoint(reader: &mut RecordReader<'_>) -> Decoded<Option<UserEndpoint>> {
    if reader.i8()? < 0 {
        return Ok(None);
    }
    let endpoint = UserEndpoint { host: reader.string()?.to_owned(), port: reader.i16()?.cast_unsigned() };
    reader.skip_tagged()?;
    Ok(Some(endpoint))
}

/// Writes a list for each role. The active tasks of a current assignment have `epochs`.
fn write_tasks(writer: &mut RecordWriter, tasks: &Tasks, epochs: Option<&TaskEpochs>) {
    for role in TaskRole::ALL {
        writer.list(role.select(tasks).into_iter(), |writer, (subtopology, partitions)| {
            writer.string(subtopology);
            writer.list(partitions.iter(), |writer, partition| writer.bytes.put_i32(partition.0));

            let Some(epochs) = epochs.filter(|_| role == TaskRole::Active) else { return writer.no_tagged() };
            let listed = partitions.into_iter().map(|partition| TaskId { subtopology: subtopology.clone(), partition });
            writer.tagged(ASSIGNMENT_EPOCHS_TAG, |writer| {
                writer.list(listed, |writer, task| writer.bytes.put_i32(epochs[&task].0));
            });
        });
    }
}

/// Reads the lists of all roles, and adds the active tasks to `epochs`. Those that Kafka 4.1 wrote have no assignment
/// epoch, and get `member_epoch`.
fn read_tasks(reader: &mut RecordReader<'_>, member_epoch: MemberEpoch, epochs: &mut TaskEpochs) -> Decoded<Tasks> {
    let mut tasks = Tasks::new();
    for role in TaskRole::ALL {
        reader.list(|reader| {
            let subtopology = SubtopologyId::from(reader.string()?);
            let partitions = reader.list(|reader| reader.i32().map(PartitionIndex))?;
            let mut listed_epochs: Vec<MemberEpoch> = Vec::new();
            reader.tagged(|tag, field| {
                if tag == ASSIGNMENT_EPOCHS_TAG {
                    listed_epochs = field.nullable_list(|field| field.i32().map(MemberEpoch))?.unwrap_or_default();
                }
                Ok(())
            })?;

            for (index, partition) in partitions.into_iter().enumerate() {
                let task = TaskId { subtopology: subtopology.clone(), partition };
                if role == TaskRole::Active {
                    epochs.insert(task.clone(), listed_epochs.get(index).copied().unwrap_or(member_epoch));
                }
                tasks.entry(task).or_insert(role);
            }
            Ok(())
        })?;
    }
    Ok(tasks)
}

fn read_target(bytes: &[u8]) -> Decoded<Tasks> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    read_tasks(&mut reader, MemberEpoch::JOIN, &mut TaskEpochs::new())
}

fn write_current(writer: &mut RecordWriter, current: &StreamsAssignmentValue) {
    writer.bytes.put_i32(current.member_epoch.0);
    writer.bytes.put_i32(current.previous_member_epoch.0);
    // Unlike those of consumer groups, the states count from 1 (`streams.MemberState`).
    writer.bytes.put_i8(match current.state {
        MemberState::Stable => 1,
        MemberState::UnrevokedPartitions => 2,
        MemberState::UnreleasedPartitions => 3,
        MemberState::Unknown => 127,
    });
    write_tasks(writer, &current.assigned, Some(&current.assignment_epochs));
    write_tasks(writer, &current.pending_revocation, Some(&current.assignment_epochs));
    writer.no_tagged();
}

fn read_current(bytes: &[u8]) -> Decoded<StreamsAssignmentValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let member_epoch = MemberEpoch(reader.i32()?);
    let mut assignment_epochs = TaskEpochs::new();
    Ok(StreamsAssignmentValue {
        member_epoch,
        previous_member_epoch: MemberEpoch(reader.i32()?),
        state: match reader.i8()? {
            1 => MemberState::Stable,
            2 => MemberState::UnrevokedPartitions,
            3 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        },
        assigned: read_tasks(&mut reader, member_epoch, &mut assignment_epochs)?,
        pending_revocation: read_tasks(&mut reader, member_epoch, &mut assignment_epochs)?,
        assignment_epochs,
    })
}

fn write_topology(writer: &mut RecordWriter, topology: &Topology) {
    writer.bytes.put_i32(topology.epoch.0);
    writer.list(topology.subtopologies.iter(), |writer, (id, subtopology)| {
        writer.string(id);
        write_names(writer, &subtopology.source_topics);
        write_names(writer, &[]);
        writer.list(subtopology.changelogs.iter(), write_internal_topic);
        write_names(writer, &subtopology.repartition_sinks);
        writer.list(subtopology.repartition_sources.iter(), write_internal_topic);
        writer.list(subtopology.copartition_groups.iter(), write_copartition_group);
        writer.no_tagged();
    });
    writer.no_tagged();
}

fn read_topology(bytes: &[u8]) -> Decoded<Topology> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let epoch = TopologyEpoch(reader.i32()?);
    let subtopologies = reader.list(|reader| {
        let id = SubtopologyId::from(reader.string()?);
        let source_topics = read_names(reader)?;
        let _patterns = read_names(reader)?;
        let subtopology = Subtopology {
            source_topics,
            changelogs: reader.list(read_internal_topic)?,
            repartition_sinks: read_names(reader)?,
            repartition_sources: reader.list(read_internal_topic)?,
            copartition_groups: reader.list(read_copartition_group)?,
        };
        reader.skip_tagged()?;
        Ok((id, subtopology))
    })?;
    Ok(Topology { epoch, subtopologies: subtopologies.into_iter().collect() })
}

fn write_names(writer: &mut RecordWriter, names: &[TopicName]) {
    writer.list(names.iter(), |writer, name| writer.string(name));
}

fn read_names(reader: &mut RecordReader<'_>) -> Decoded<Vec<TopicName>> {
    reader.list(|reader| reader.string().map(Into::into))
}

fn write_internal_topic(writer: &mut RecordWriter, topic: &InternalTopic) {
    writer.string(&topic.name);
    writer.bytes.put_i32(topic.partitions);
    writer.bytes.put_i16(topic.replication_factor);
    write_pairs(writer, &topic.configs);
    writer.no_tagged();
}

fn read_internal_topic(reader: &mut RecordReader<'_>) -> Decoded<InternalTopic> {
    let topic = InternalTopic {
        name: reader.string()?.into(),
        partitions: reader.i32()?,
        replication_factor: reader.i16()?,
        configs: read_pairs(reader)?,
    };
    reader.skip_tagged()?;
    Ok(topic)
}

fn write_copartition_group(writer: &mut RecordWriter, group: &CopartitionGroup) {
    for indexes in [&group.source_topics, &Vec::new(), &group.repartition_sources] {
        writer.list(indexes.iter(), |writer, index| writer.bytes.put_i16(*index));
    }
    writer.no_tagged();
}

fn read_copartition_group(reader: &mut RecordReader<'_>) -> Decoded<CopartitionGroup> {
    let source_topics = reader.list(RecordReader::i16)?;
    let _patterns = reader.list(RecordReader::i16)?;
    let repartition_sources = reader.list(RecordReader::i16)?;
    reader.skip_tagged()?;
    Ok(CopartitionGroup { source_topics, repartition_sources })
}
