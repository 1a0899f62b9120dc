//! Pure. The fields that the trace shows of each API, and their words. An API that is not listed has only its topics,
//! partitions and errors shown.
//!
//! A row applies to every field of that name in the message, down to the structs for partitions.

use super::summary::{Summarizer, error_name, joined, quoted};
use Style::{Custom, Either, Flag, Hidden, Ids, Number, Partitions, Signed, Tasks, Text};
use bytes::Bytes;
use client::{
    PartitionName,
    consumer::consumer_protocol::{decode_assignment, decode_subscription},
};
use protocol::{
    api::{self, ApiKey},
    ids::Offset,
    record_batch::{self, BatchHeader},
    tree::{Struct, Value},
    wording::{counted, offset_range},
};

/// The name of a field in the schema, and how it is written.
pub type Detail = (&'static str, Style);

/// How a field is written.
#[derive(Clone, Copy)]
pub enum Style {
    /// A number after this label. A negative one means that there is none, and is omitted.
    Number(&'static str),
    /// A number after this label, even if it is negative.
    Signed(&'static str),
    /// This phrase, if the field is set.
    Flag(&'static str),
    /// The first phrase if the field is set, and otherwise the second.
    Either(&'static str, &'static str),
    /// One or more strings after this label.
    Text(&'static str),
    /// The ids of brokers after this label.
    Ids(&'static str),
    /// An array of topics with the indexes of their partitions, after this label.
    Partitions(&'static str),
    /// An array of the tasks of a streams group, after this label.
    Tasks(&'static str),
    /// Not at all, although it has topics or partitions.
    Hidden,
    /// By this function.
    Custom(fn(&Value, &mut Summarizer<'_>) -> Option<String>),
}

impl Style {
    /// Returns the phrase for a value, or `None` if it says nothing.
    pub fn phrase(self, value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
        let is_null = matches!(value, Value::Null);
        match self {
            Number(label) => value.number().filter(|number| *number >= 0).map(|number| format!("{label} {number}")),
            Signed(label) => value.number().map(|number| format!("{label} {number}")),
            Flag(phrase) => (value.number()? != 0).then(|| phrase.to_owned()),
            Either(set, unset) => Some(if value.number()? != 0 { set } else { unset }.to_owned()),
            Text(label) => {
                let texts = value.one_or_many().iter().filter_map(Value::text).filter(|text| !text.is_empty());
                let texts = joined(texts.map(quoted), " ");
                (!texts.is_empty()).then(|| format!("{label} {texts}"))
            }
            Ids(label) => Some(broker_ids(label, value.elements().iter().filter_map(Value::number))),
            Partitions(label) => (!is_null).then(|| format!("{label} {}", partitions(value, summarizer))),
            Tasks(label) => (!is_null).then(|| format!("{label} {}", tasks(value))),
            Hidden => None,
            Custom(function) => function(value, summarizer),
        }
    }
}

const GROUP: Detail = ("group_id", Text("group"));
const MEMBER: Detail = ("member_id", Custom(member));
const GENERATION: Detail = ("generation_id", Number("generation"));
const MEMBER_EPOCH: Detail = ("member_epoch", Signed("member epoch"));
const COMMIT_EPOCH: Detail = ("generation_id_or_member_epoch", Number("generation or member epoch"));
const COMMITTED_OFFSET: Detail = ("committed_offset", Custom(committed_offset));
const REASON: Detail = ("reason", Text("reason"));
const SUBSCRIPTION: Detail = ("subscribed_topic_names", Text("subscribes to"));
const CURRENT_EPOCH: Detail = ("current_leader_epoch", Number("epoch"));
const LEADER_EPOCH: Detail = ("leader_epoch", Number("epoch"));
const LEADER: Detail = ("leader_id", Number("leader"));
const PARTITION_EPOCH: Detail = ("partition_epoch", Number("partition epoch"));
const BROKER_EPOCH: Detail = ("broker_epoch", Number("broker epoch"));
const READ_COMMITTED: Detail = ("isolation_level", Flag("read_committed"));
const FORGOTTEN: Detail = ("forgotten_topics_data", Custom(forgotten));
const TRANSACTION: Detail = ("transactional_id", Text("transactional id"));
const PRODUCER_ID: Detail = ("producer_id", Number("producer id"));
const PRODUCER_EPOCH: Detail = ("producer_epoch", Number("producer epoch"));
const SHARE_SESSION: Detail = ("share_session_epoch", Signed("session epoch"));
const ACKNOWLEDGEMENTS: Detail = ("acknowledgement_batches", Custom(acknowledgements));

/// The essential fields of one API.
pub struct ApiDetails {
    key: ApiKey,
    /// Those of the request.
    pub request: &'static [Detail],
    /// Those of the response.
    pub response: &'static [Detail],
}

const fn row(key: ApiKey, request: &'static [Detail], response: &'static [Detail]) -> ApiDetails {
    ApiDetails { key, request, response }
}

/// Returns the essential fields of an API.
pub fn of(key: ApiKey) -> &'static ApiDetails {
    static OTHER: ApiDetails = row(ApiKey(-1), &[], &[]);
    TABLE.iter().find(|details| details.key == key).unwrap_or(&OTHER)
}

static TABLE: &[ApiDetails] = &[
    row(
        api::PRODUCE,
        &[("records", Custom(produced)), ("acks", Custom(acks)), TRANSACTION],
        &[("base_offset", Number("offset"))],
    ),
    row(
        api::FETCH,
        &[
            ("fetch_offset", Signed("from")),
            CURRENT_EPOCH,
            ("last_fetched_epoch", Number("last fetched epoch")),
            READ_COMMITTED,
            FORGOTTEN,
        ],
        &[
            ("diverging_epoch", Custom(diverging_epoch)),
            ("records", Custom(fetched)),
            ("high_watermark", Number("high watermark")),
            ("aborted_transactions", Custom(aborted_transactions)),
            ("preferred_read_replica", Number("preferred replica")),
        ],
    ),
    row(
        api::LIST_OFFSETS,
        &[("timestamp", Custom(timestamp)), CURRENT_EPOCH, READ_COMMITTED],
        &[("offset", Signed("offset")), LEADER_EPOCH],
    ),
    row(
        api::OFFSET_FOR_LEADER_EPOCH,
        &[("leader_epoch", Signed("end of epoch")), ("current_leader_epoch", Number("current epoch"))],
        &[("leader_epoch", Signed("epoch")), ("end_offset", Signed("end offset"))],
    ),
    row(api::DELETE_RECORDS, &[("offset", Signed("before"))], &[("low_watermark", Number("low watermark"))]),
    row(
        api::METADATA,
        &[("topics", Custom(all_topics))],
        &[("brokers", Custom(brokers)), LEADER, LEADER_EPOCH, ("isr_nodes", Ids("ISR"))],
    ),
    row(
        api::FIND_COORDINATOR,
        &[("key", Text("of")), ("coordinator_keys", Text("of"))],
        &[("node_id", Number("broker"))],
    ),
    row(
        api::JOIN_GROUP,
        &[GROUP, MEMBER, ("protocols", Custom(join_protocols)), REASON],
        &[GENERATION, ("protocol_name", Text("protocol")), ("leader", Custom(leader)), ("members", Custom(members))],
    ),
    row(
        api::SYNC_GROUP,
        &[GROUP, MEMBER, GENERATION, ("assignments", Custom(classic_assignments))],
        &[("assignment", Custom(own_assignment))],
    ),
    row(api::HEARTBEAT, &[GROUP, MEMBER, GENERATION], &[]),
    row(api::LEAVE_GROUP, &[GROUP, MEMBER, ("group_instance_id", Text("instance")), REASON], &[]),
    row(api::OFFSET_COMMIT, &[GROUP, MEMBER, COMMIT_EPOCH, COMMITTED_OFFSET], &[]),
    row(api::OFFSET_FETCH, &[GROUP, ("member_epoch", Number("member epoch"))], &[COMMITTED_OFFSET]),
    row(
        api::CONSUMER_GROUP_HEARTBEAT,
        &[
            GROUP,
            MEMBER,
            MEMBER_EPOCH,
            SUBSCRIPTION,
            ("subscribed_topic_regex", Text("subscribes to the pattern")),
            ("topic_partitions", Partitions("owns")),
        ],
        &[MEMBER_EPOCH, ("topic_partitions", Partitions("assigned"))],
    ),
    row(
        api::SHARE_GROUP_HEARTBEAT,
        &[GROUP, MEMBER, MEMBER_EPOCH, SUBSCRIPTION],
        &[MEMBER_EPOCH, ("topic_partitions", Partitions("assigned"))],
    ),
    row(
        api::STREAMS_GROUP_HEARTBEAT,
        &[
            GROUP,
            MEMBER,
            MEMBER_EPOCH,
            ("active_tasks", Tasks("owns active")),
            ("standby_tasks", Tasks("standby")),
            ("shutdown_application", Flag("shuts the application down")),
            ("topology", Hidden),
        ],
        &[
            MEMBER_EPOCH,
            ("active_tasks", Tasks("assigned active")),
            ("standby_tasks", Tasks("standby")),
            ("status_detail", Text("status")),
            ("partitions_by_user_endpoint", Hidden),
        ],
    ),
    row(
        api::SHARE_FETCH,
        &[GROUP, MEMBER, SHARE_SESSION, ACKNOWLEDGEMENTS, FORGOTTEN],
        &[("acknowledge_error_code", Custom(acknowledge_error)), ("acquired_records", Custom(acquired))],
    ),
    row(api::SHARE_ACKNOWLEDGE, &[GROUP, MEMBER, SHARE_SESSION, ACKNOWLEDGEMENTS], &[]),
    row(api::INIT_PRODUCER_ID, &[TRANSACTION, PRODUCER_ID, PRODUCER_EPOCH], &[PRODUCER_ID, PRODUCER_EPOCH]),
    row(
        api::ADD_PARTITIONS_TO_TXN,
        &[
            TRANSACTION,
            PRODUCER_ID,
            PRODUCER_EPOCH,
            ("verify_only", Flag("verify only")),
            ("v3_and_below_transactional_id", TRANSACTION.1),
            ("v3_and_below_producer_id", PRODUCER_ID.1),
            ("v3_and_below_producer_epoch", PRODUCER_EPOCH.1),
        ],
        &[],
    ),
    row(api::ADD_OFFSETS_TO_TXN, &[GROUP, TRANSACTION, PRODUCER_ID, PRODUCER_EPOCH], &[]),
    row(
        api::TXN_OFFSET_COMMIT,
        &[GROUP, MEMBER, COMMIT_EPOCH, TRANSACTION, PRODUCER_ID, PRODUCER_EPOCH, COMMITTED_OFFSET],
        &[],
    ),
    row(
        api::END_TXN,
        &[("committed", Either("commit", "abort")), TRANSACTION, PRODUCER_ID, PRODUCER_EPOCH],
        &[PRODUCER_ID, PRODUCER_EPOCH],
    ),
    row(
        api::WRITE_TXN_MARKERS,
        &[
            ("transaction_result", Either("commit", "abort")),
            PRODUCER_ID,
            PRODUCER_EPOCH,
            ("coordinator_epoch", Number("coordinator epoch")),
        ],
        &[],
    ),
    row(
        api::ALTER_PARTITION,
        &[
            ("new_isr", Ids("ISR")),
            ("new_isr_with_epochs", Custom(isr_with_epochs)),
            LEADER_EPOCH,
            PARTITION_EPOCH,
            BROKER_EPOCH,
        ],
        &[LEADER, ("isr", Ids("ISR")), LEADER_EPOCH, PARTITION_EPOCH],
    ),
    row(
        api::BROKER_HEARTBEAT,
        &[
            BROKER_EPOCH,
            ("current_metadata_offset", Number("metadata offset")),
            ("want_fence", Flag("wants to be fenced")),
            ("want_shut_down", Flag("wants to shut down")),
            ("offline_log_dirs", Custom(offline_directories)),
        ],
        &[
            ("is_fenced", Either("fenced", "unfenced")),
            ("is_caught_up", Custom(not_caught_up)),
            ("should_shut_down", Flag("may shut down")),
        ],
    ),
    row(
        api::BROKER_REGISTRATION,
        &[("broker_id", Signed("broker")), ("previous_broker_epoch", Number("previous broker epoch"))],
        &[BROKER_EPOCH],
    ),
    row(api::SASL_HANDSHAKE, &[("mechanism", Text("mechanism"))], &[]),
];

fn structs(value: &Value) -> impl Iterator<Item = &Struct> {
    value.one_or_many().iter().filter_map(|value| if let Value::Struct(inner) = value { Some(inner) } else { None })
}

fn bytes_of(value: &Value) -> Option<&Bytes> {
    if let Value::Bytes(bytes) = value { Some(bytes) } else { None }
}

/// Joins phrases, or returns `None` if there are none.
fn any_of(phrases: impl Iterator<Item = String>) -> Option<String> {
    Some(joined(phrases, ", ")).filter(|text| !text.is_empty())
}

/// Writes the offsets from `first` to `last`, both included.
pub fn offsets(first: i64, last: i64) -> String {
    offset_range(Offset(first), Offset(last))
}

fn broker_ids(label: &str, ids: impl Iterator<Item = i64>) -> String {
    let ids = joined(ids, ",");
    format!("{label} {}", if ids.is_empty() { "none" } else { &ids })
}

fn partitions(topics: &Value, summarizer: &mut Summarizer<'_>) -> String {
    let mut partitions = Vec::new();
    for topic in structs(topics) {
        let name = summarizer.topic_of(topic, "topics").unwrap_or_default();
        partitions.extend(topic.numbers("partitions").map(|index| (name.clone(), index)));
    }
    summarizer.mention(partitions)
}

/// Writes tasks as Kafka Streams does: `subtopology_partition`.
fn tasks(value: &Value) -> String {
    let mut tasks = Vec::new();
    for subtopology in structs(value) {
        let id = quoted(subtopology.text("subtopology_id"));
        tasks.extend(subtopology.numbers("partitions").map(|index| format!("{id}_{index}")));
    }
    if tasks.is_empty() { "nothing".to_owned() } else { tasks.join(" ") }
}

// ---------------------------------------------------------------- records

fn acks(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    value.number().map(|acks| if acks == -1 { "acks=all".to_owned() } else { format!("acks={acks}") })
}

/// Returns the headers of the batches in a field, or `None` if one is malformed.
fn batch_headers(value: &Value) -> Option<Vec<BatchHeader>> {
    let bytes = bytes_of(value).map_or(&[][..], |bytes| &bytes[..]);
    record_batch::batches(bytes).map(|batch| batch.ok().map(|(header, _)| header)).collect()
}

fn produced(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    let headers = batch_headers(value).unwrap_or_default();
    let Some(first) = headers.first() else { return Some("no valid batch".to_owned()) };
    let records = counted(headers.iter().map(|header| i64::from(header.record_count)).sum::<i64>(), "record");
    if !first.has_producer_id() {
        return Some(records);
    }
    let BatchHeader { producer_id, producer_epoch, base_sequence, .. } = first;
    Some(format!(
        "{records}, sequence {}, producer id {}, producer epoch {}",
        base_sequence.0, producer_id.0, producer_epoch.0
    ))
}

fn fetched(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    let Some(headers) = batch_headers(value) else { return Some("a malformed batch".to_owned()) };
    let last = headers.last()?;
    Some(offsets(headers[0].base_offset.0, last.base_offset.0.saturating_add(last.last_offset_delta.into())))
}

fn diverging_epoch(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    let diverging = structs(value).find(|diverging| diverging.number("end_offset") >= 0)?;
    Some(format!("diverging epoch {} ends at {}", diverging.number("epoch"), diverging.number("end_offset")))
}

fn aborted_transactions(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    let first_offsets = joined(structs(value).map(|aborted| aborted.number("first_offset")), ",");
    (!first_offsets.is_empty()).then(|| format!("aborted transactions from {first_offsets}"))
}

fn forgotten(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    structs(value).next().map(|_| format!("forgets {}", partitions(value, summarizer)))
}

fn timestamp(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    Some(match value.number()? {
        -1 => "latest".to_owned(),
        -2 => "earliest".to_owned(),
        -3 => "max timestamp".to_owned(),
        -4 => "earliest local".to_owned(),
        -5 => "latest tiered".to_owned(),
        time => format!("timestamp {time}"),
    })
}

// ---------------------------------------------------------------- the cluster

fn all_topics(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    matches!(value, Value::Null).then(|| "all topics".to_owned())
}

fn brokers(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    Some(broker_ids("brokers", structs(value).map(|broker| broker.number("node_id"))))
}

fn isr_with_epochs(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    Some(broker_ids("ISR", structs(value).map(|replica| replica.number("broker_id"))))
}

fn offline_directories(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    let count = value.elements().len();
    (count > 0).then(|| counted(count, "offline log dir"))
}

fn not_caught_up(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    (value.number()? == 0).then(|| "not caught up".to_owned())
}

// ---------------------------------------------------------------- groups

/// Names the member for which a request is sent, unless that is the sender.
fn member(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    let id = value.text()?;
    if id.is_empty() {
        return Some("no member id".to_owned());
    }
    let name = summarizer.names.member(id);
    (name != summarizer.sender).then(|| format!("as {name}"))
}

fn leader(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    Some(format!("leader {}", summarizer.names.member(value.text()?)))
}

fn members(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    let names = any_of(structs(value).map(|member| summarizer.names.member(member.text("member_id"))))?;
    Some(format!("members [{names}]"))
}

fn mention_names(partitions: impl IntoIterator<Item = PartitionName>, summarizer: &mut Summarizer<'_>) -> String {
    summarizer.mention(partitions.into_iter().map(|name| (name.topic.to_string(), name.partition.0.into())))
}

/// Returns the subscription in the first protocol, if that is a consumer's.
fn join_protocols(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    let metadata = bytes_of(structs(value).next()?.get(&["metadata"])?)?;
    let subscription = decode_subscription(metadata).ok()?;
    let topics = joined(subscription.topics.iter().map(|topic| quoted(topic)), " ");
    Some(format!("subscribes to {topics}, owns {}", mention_names(subscription.owned, summarizer)))
}

fn classic_assignment(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    Some(match decode_assignment(bytes_of(value)?) {
        Ok(partitions) => mention_names(partitions, summarizer),
        Err(_) => "something other than partitions".to_owned(),
    })
}

fn own_assignment(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    Some(format!("assigned {}", classic_assignment(value, summarizer)?))
}

fn classic_assignments(value: &Value, summarizer: &mut Summarizer<'_>) -> Option<String> {
    any_of(structs(value).filter_map(|member| {
        let partitions = classic_assignment(member.get(&["assignment"])?, summarizer)?;
        Some(format!("{} gets {partitions}", summarizer.names.member(member.text("member_id"))))
    }))
}

fn committed_offset(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    value.number().map(|offset| if offset == -1 { "no offset".to_owned() } else { format!("offset {offset}") })
}

fn offsets_of(batch: &Struct) -> String {
    offsets(batch.number("first_offset"), batch.number("last_offset"))
}

fn acknowledgements(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    any_of(structs(value).map(|batch| {
        let mut types: Vec<i64> = batch.numbers("acknowledge_types").collect();
        types.dedup();
        let verbs = types.into_iter().map(|code| match code {
            0 => "skips",
            1 => "accepts",
            2 => "releases",
            3 => "rejects",
            4 => "renews",
            _ => "has an unknown type for",
        });
        format!("{} {}", joined(verbs, "/"), offsets_of(batch))
    }))
}

fn acknowledge_error(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    value.number().filter(|code| *code != 0).map(|code| format!("{} for the acknowledgements", error_name(code)))
}

fn acquired(value: &Value, _: &mut Summarizer<'_>) -> Option<String> {
    any_of(structs(value).map(|batch| format!("{} in delivery {}", offsets_of(batch), batch.number("delivery_count"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::guard::schema::{Field, FieldType};

    fn has_field(fields: &[Field], name: &str) -> bool {
        fields.iter().any(|field| match field.kind {
            FieldType::Struct(inner) | FieldType::Structs(inner) => field.name == name || has_field(inner, name),
            _ => field.name == name,
        })
    }

    #[test]
    fn every_detail_is_in_its_schema() {
        for details in TABLE {
            let api = api::find(details.key).unwrap();
            for (schema, details) in [(api.request, details.request), (api.response, details.response)] {
                for (name, _) in details {
                    assert!(has_field(schema.fields, name), "{} has no field {name}", api.name);
                }
            }
        }
    }
}
