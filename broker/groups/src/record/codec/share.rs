//! Pure. Serialization of the records of share groups.
//!
//! Kafka does not store the arguments of an initialization or a deletion. gregor adds them as tagged fields, which
//! Kafka skips, so that the next coordinator repeats exactly the same call.

use super::{Decoded, key, read_target, value};
use crate::ids::{GroupEpoch, MemberEpoch};
use crate::record::{MemberValue, Record, ShareAssignmentValue, ShareRecord, ShareTopic, ShareTopicsValue};
use bytes::{BufMut, Bytes};
use protocol::coordinator::wire::{RecordReader, RecordWriter};
use protocol::ids::{Offset, PartitionIndex, TopicId, WallMillis};
use protocol::share::StateEpoch;

/// The key version of [`ShareRecord::LastStateEpoch`].
pub(super) const LAST_STATE_EPOCH: i16 = 10_000;
/// The tag of gregor's field in an initializing topic, in a deleting topic, and in the value that lists them.
const PENDING_TAG: usize = 10_000;
/// Kafka's tag of `AssignmentTimestamp`.
pub(super) const ASSIGNED_AT_TAG: usize = 0;

pub(super) fn encode(group: &str, record: &ShareRecord) -> (Bytes, Option<Bytes>) {
    let key = match record {
        ShareRecord::Member(member, _) => key(10, &[group, member]),
        ShareRecord::Epoch(_) => key(11, &[group]),
        ShareRecord::TargetEpoch(_) => key(12, &[group]),
        ShareRecord::TargetAssignment(member, _) => key(13, &[group, member]),
        ShareRecord::CurrentAssignment(member, _) => key(14, &[group, member]),
        ShareRecord::Topics(_) => key(15, &[group]),
        ShareRecord::LastStateEpoch(_) => key(LAST_STATE_EPOCH, &[]),
    };
    (key.finish(), encode_value(group, record))
}

fn encode_value(group: &str, record: &ShareRecord) -> Option<Bytes> {
    let mut writer = RecordWriter::new(0, true);
    let mut tagged = None;
    match record {
        ShareRecord::Member(_, member) => {
            let member = member.as_ref()?;
            writer.nullable_string(member.rack.as_deref());
            writer.string(&member.client_id);
            writer.string(&member.client_host);
            writer.list(member.topics.iter(), |writer, topic| writer.string(topic));
        }
        ShareRecord::Epoch(value) => {
            let (epoch, metadata_hash) = (*value)?;
            writer.bytes.put_i32(epoch.0);
            writer.bytes.put_i64(metadata_hash);
        }
        ShareRecord::TargetEpoch(value) => {
            let (epoch, assigned_at) = (*value)?;
            writer.bytes.put_i32(epoch.0);
            tagged = Some((ASSIGNED_AT_TAG, Some(assigned_at.0).filter(|at| *at != 0)));
        }
        ShareRecord::TargetAssignment(_, target) => writer.topic_partitions(target.as_ref()?),
        ShareRecord::CurrentAssignment(_, current) => {
            let current = current.as_ref()?;
            writer.bytes.put_i32(current.member_epoch.0);
            writer.bytes.put_i32(current.previous_member_epoch.0);
            // The member's state is always `STABLE`.
            writer.bytes.put_i8(0);
            writer.topic_partitions(&current.assigned);
        }
        ShareRecord::Topics(value) => {
            let value = value.as_ref()?;
            write_topics(&mut writer, value);
            tagged = Some((PENDING_TAG, value.deletes_group.then_some(1)));
        }
        ShareRecord::LastStateEpoch(epoch) => {
            writer.string(group);
            writer.bytes.put_i32(epoch.0);
        }
    }
    writer.tagged_i64s(tagged.as_slice());
    Some(writer.finish())
}

fn write_topics(writer: &mut RecordWriter, value: &ShareTopicsValue) {
    let mut list = |is_listed: fn(&ShareTopic) -> bool, rest: fn(&mut RecordWriter, &ShareTopic)| {
        let listed: Vec<_> = value.topics.iter().filter(|(_, topic)| is_listed(topic)).collect();
        writer.list(listed.into_iter(), |writer, (id, topic)| {
            writer.bytes.put_slice(id.0.as_bytes());
            writer.string(&topic.name);
            rest(writer, topic);
        });
    };
    list(
        |topic| !topic.initializing.is_empty(),
        |writer, topic| {
            writer.list(topic.initializing.iter(), |writer, (partition, _)| writer.bytes.put_i32(partition.0));
            writer.tagged(PENDING_TAG, |writer| {
                for (state_epoch, start_offset) in topic.initializing.values() {
                    writer.bytes.put_i32(state_epoch.0);
                    writer.bytes.put_i64(start_offset.unwrap_or(Offset::UNKNOWN).0);
                }
            });
        },
    );
    list(
        |topic| !topic.initialized.is_empty(),
        |writer, topic| {
            writer.list(topic.initialized.iter(), |writer, partition| writer.bytes.put_i32(partition.0));
            writer.no_tagged();
        },
    );
    list(
        |topic| topic.deleting.is_some(),
        |writer, topic| writer.tagged(PENDING_TAG, |writer| writer.bytes.put_i32(topic.deleting.map_or(0, |it| it.0))),
    );
}

/// Decodes a record of the key versions 10 to 15. `key` is positioned after the group id.
pub(super) fn decode(version: i16, key: &mut RecordReader<'_>, bytes: Option<&[u8]>) -> Decoded<ShareRecord> {
    let record = match version {
        10 => {
            let member_id = key.string()?.into();
            ShareRecord::Member(member_id, unless_tombstone(bytes, read_member)?)
        }
        11 => ShareRecord::Epoch(unless_tombstone(bytes, read_epoch)?),
        12 => ShareRecord::TargetEpoch(unless_tombstone(bytes, read_target_epoch)?),
        13 => {
            let member_id = key.string()?.into();
            ShareRecord::TargetAssignment(member_id, unless_tombstone(bytes, read_target)?)
        }
        14 => {
            let member_id = key.string()?.into();
            ShareRecord::CurrentAssignment(member_id, unless_tombstone(bytes, read_current)?)
        }
        _ => ShareRecord::Topics(unless_tombstone(bytes, read_topics)?),
    };
    Ok(record)
}

/// Decodes a record's value with `read`. A tombstone has no value.
fn unless_tombstone<T>(value: Option<&[u8]>, read: fn(&[u8]) -> Decoded<T>) -> Decoded<Option<T>> {
    value.map(read).transpose()
}

pub(super) fn read_last_state_epoch(bytes: &[u8]) -> Decoded<Record> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    Ok(Record::Share { group: reader.string()?.into(), record: ShareRecord::LastStateEpoch(StateEpoch(reader.i32()?)) })
}

fn read_member(bytes: &[u8]) -> Decoded<MemberValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    Ok(MemberValue {
        rack: reader.nullable_string()?.map(str::to_owned),
        client_id: reader.string()?.to_owned(),
        client_host: reader.string()?.to_owned(),
        topics: reader.list(|reader| reader.string().map(Into::into))?,
        instance: None,
        regex: None,
        rebalance_timeout_ms: -1,
        assignor: None,
        classic: None,
    })
}

fn read_epoch(bytes: &[u8]) -> Decoded<(GroupEpoch, i64)> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    Ok((GroupEpoch(reader.i32()?), reader.i64()?))
}

pub(super) fn read_target_epoch(bytes: &[u8]) -> Decoded<(GroupEpoch, WallMillis)> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let epoch = GroupEpoch(reader.i32()?);
    let mut assigned_at = 0;
    read_tag(&mut reader, ASSIGNED_AT_TAG, &mut |field| field.i64().map(|at| assigned_at = at))?;
    Ok((epoch, WallMillis(assigned_at)))
}

fn read_current(bytes: &[u8]) -> Decoded<ShareAssignmentValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let member_epoch = MemberEpoch(reader.i32()?);
    let previous_member_epoch = MemberEpoch(reader.i32()?);
    let _state = reader.i8()?;
    Ok(ShareAssignmentValue { member_epoch, previous_member_epoch, assigned: reader.topic_partitions()? })
}

fn read_topics(bytes: &[u8]) -> Decoded<ShareTopicsValue> {
    let (mut reader, _) = value(bytes, 0, 0)?;
    let mut read = ShareTopicsValue::default();
    let mut list = |rest: fn(&mut RecordReader<'_>, &mut ShareTopic) -> Decoded<()>| {
        reader.list(|reader| {
            let topic = read.topics.entry(TopicId(reader.uuid()?)).or_default();
            topic.name = reader.string()?.into();
            rest(reader, topic)
        })
    };
    list(|reader, topic| {
        let partitions = reader.list(|reader| reader.i32().map(PartitionIndex))?;
        topic.initializing.extend(partitions.into_iter().map(|partition| (partition, (StateEpoch(0), None))));
        read_tag(reader, PENDING_TAG, &mut |field| {
            for pending in topic.initializing.values_mut() {
                *pending = (StateEpoch(field.i32()?), Some(Offset(field.i64()?)).filter(|offset| offset.0 >= 0));
            }
            Ok(())
        })
    })?;
    list(|reader, topic| {
        topic.initialized.extend(reader.list(|reader| reader.i32().map(PartitionIndex))?);
        // Kafka lists a partition twice during a reset, but does not store the offset.
        topic.initializing.retain(|partition, _| !topic.initialized.contains(partition));
        reader.skip_tagged()
    })?;
    list(|reader, topic| {
        let deleting = topic.deleting.insert(StateEpoch(0));
        read_tag(reader, PENDING_TAG, &mut |field| field.i32().map(|epoch| *deleting = StateEpoch(epoch)))
    })?;
    read_tag(&mut reader, PENDING_TAG, &mut |field| field.i64().map(|flag| read.deletes_group = flag != 0))?;
    Ok(read)
}

/// Reads the tagged fields of a struct, and passes one of them to `read` if it is present.
fn read_tag(
    reader: &mut RecordReader<'_>,
    wanted: usize,
    read: &mut dyn FnMut(&mut RecordReader<'_>) -> Decoded<()>,
) -> Decoded<()> {
    reader.tagged(|tag, field| if tag == wanted { read(field) } else { Ok(()) })
}
