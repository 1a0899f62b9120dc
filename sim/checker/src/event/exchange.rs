//! Pure. A request of a well-behaved client together with its response, as they were on the wire.

use crate::time::SimTime;
use bytes::Buf;
use client::connection::{RequestEvent, RequestStage};
use collections::SortedMap;
use protocol::{
    api::{self, Api, ApiKey},
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, parse_request_head},
    guard::MessageLimits,
    ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, TopicId},
    transaction::ProducerIdAndEpoch,
    tree::{Format, Struct},
};
use std::{cell::OnceCell, fmt};

/// The name of a topic, its id, and a partition, as far as a struct of a message has them.
type PartKey = (Option<String>, Option<TopicId>, Option<PartitionIndex>);

/// A step of one request. Its messages are decoded when a check first needs them.
#[derive(Debug)]
pub struct Exchange {
    /// The API of the request.
    pub api: &'static Api,
    /// The broker that the client has addressed.
    pub broker: BrokerId,
    /// When the client submitted the request. The broker has handled it between then and now.
    pub sent_at: SimTime,
    event: RequestEvent,
    version: i16,
    request: OnceCell<Struct>,
    response: OnceCell<Struct>,
    /// The structs of the request, so that a wide response does not search it once for each partition.
    request_parts: OnceCell<SortedMap<PartKey, Struct>>,
}

/// A struct of a message, with what it and the structs around it refer to.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The struct itself.
    pub fields: &'a Struct,
    /// The name of the topic.
    pub topic: Option<&'a str>,
    /// The id of the topic.
    pub topic_id: Option<TopicId>,
    /// The partition of the topic.
    pub partition: Option<PartitionIndex>,
    /// The id of the group.
    pub group: Option<&'a str>,
    /// The transactional id.
    pub transactional_id: Option<&'a str>,
}

impl Exchange {
    /// Describes a client's event at the time `now`.
    pub fn new(event: &RequestEvent, now: SimTime) -> Self {
        let mut head = &event.request[4..];
        let api = api::find(ApiKey(head.get_i16())).expect("the API is in the table");
        let version = head.get_i16();
        let host = event.address.split(':').next();
        let id = host.and_then(|host| host.strip_prefix('n')?.parse().ok()).expect("node 1 has the host name n1");
        Self {
            api,
            broker: BrokerId(id),
            sent_at: now.saturating_sub(event.elapsed),
            event: event.clone(),
            version,
            request: OnceCell::new(),
            response: OnceCell::new(),
            request_parts: OnceCell::new(),
        }
    }

    /// Returns how far the request has come.
    pub fn stage(&self) -> &RequestStage {
        &self.event.stage
    }

    /// Returns whether the request is of one of these APIs.
    pub fn is(&self, apis: &[ApiKey]) -> bool {
        apis.contains(&self.api.key)
    }

    /// Returns the fields of the request.
    pub fn request(&self) -> &Struct {
        self.request.get_or_init(|| {
            let head = parse_request_head(self.event.request.slice(LENGTH_BYTES..), self.api.planes[0]).ok();
            let request = head.and_then(|head| Format::of_request(&head).decode(&head.body, &MessageLimits::RESPONSE));
            request.expect("the client's request is well-formed")
        })
    }

    /// Returns the fields of the response, once the client has one. ApiVersions has a header of its own, and none.
    pub fn response(&self) -> Option<&Struct> {
        let RequestStage::Answered(frame) = self.stage() else { return None };
        let decode = || Format::response(self.api, self.version).decode_response(frame);
        (self.api.key != api::API_VERSIONS)
            .then(|| self.response.get_or_init(|| decode().expect("the broker's response is well-formed")))
    }

    /// Returns the request itself as an entry.
    pub fn subject(&self) -> Entry<'_> {
        let fields = self.request();
        Entry { fields, topic: None, topic_id: None, partition: None, group: None, transactional_id: None }
            .enter(fields)
    }

    /// Returns every struct of the request.
    pub fn requested(&self) -> Vec<Entry<'_>> {
        self.subject().with_descendants()
    }

    /// Returns every struct of the response, or none if there is no response.
    pub fn answers(&self) -> Vec<Entry<'_>> {
        self.response().map(|response| self.subject().enter(response).with_descendants()).unwrap_or_default()
    }

    /// Returns the structs of the response that have an error. Most responses have none, and their request stays undecoded.
    pub fn errors(&self) -> Vec<Entry<'_>> {
        if !self.response().is_some_and(has_error) {
            return Vec::new();
        }
        self.answers().into_iter().filter(|entry| !entry.error().is_none()).collect()
    }

    /// Returns the part of the request that an entry for a partition answers.
    pub fn request_for(&self, answer: &Entry<'_>) -> Option<&Struct> {
        let key = |entry: &Entry<'_>| (entry.topic.map(str::to_owned), entry.topic_id, entry.partition);
        // Of the structs with one key, the outermost is first, and is collected last.
        let index = || self.requested().iter().rev().map(|entry| (key(entry), entry.fields.clone())).collect();
        self.request_parts.get_or_init(index).get(&key(answer))
    }

    /// Returns the generation or member epoch in the request, if it has one.
    pub fn generation(&self) -> Option<i32> {
        let names = ["generation_id", "generation_id_or_member_epoch", "member_epoch"];
        self.requested().iter().find_map(|entry| entry.fields.find_number(&names)).map(|number| number as i32)
    }

    /// Returns the producer id and epoch in a request to a coordinator, if it has them.
    pub fn producer(&self) -> Option<ProducerIdAndEpoch> {
        let id = self.request().find_number(&["producer_id", "v3_and_below_producer_id"])?;
        let epoch = self.request().find_number(&["producer_epoch", "v3_and_below_producer_epoch"])?;
        Some(ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch as i16) })
    }

    /// Returns the first member id in the request, if it has one.
    pub fn member(&self) -> Option<&str> {
        self.requested().iter().find_map(|entry| entry.fields.find_text(&["member_id"]))
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} v{} to broker {}", self.api.name, self.version, self.broker)
    }
}

impl<'a> Entry<'a> {
    fn enter(self, fields: &'a Struct) -> Self {
        let partition = fields.find_number(&["partition_index", "partition", "partition_id", "index"]);
        let transactional_id = fields.find_text(&["transactional_id", "v3_and_below_transactional_id"]);
        Self {
            fields,
            topic: fields.find_text(&["name", "topic"]).or(self.topic),
            topic_id: fields.topic_id().or(self.topic_id),
            partition: partition.map(|index| PartitionIndex(index as i32)).or(self.partition),
            group: fields.find_text(&["group_id"]).or(self.group),
            transactional_id: transactional_id.or(self.transactional_id),
        }
    }

    fn with_descendants(self) -> Vec<Self> {
        let mut entries = vec![self];
        let mut next = 0;
        while let Some(parent) = entries.get(next).copied() {
            entries.extend(parent.fields.children().map(|child| parent.enter(child)));
            next += 1;
        }
        entries
    }

    /// Returns the struct's own error code. A number that Kafka does not define is `UNKNOWN_SERVER_ERROR`.
    pub fn error(&self) -> ErrorCode {
        error_of(self.fields)
    }
}

fn error_of(fields: &Struct) -> ErrorCode {
    let code = fields.find_number(&["error_code", "partition_error_code"]);
    ErrorCode::from_wire(code.unwrap_or(0) as i16)
}

fn has_error(fields: &Struct) -> bool {
    !error_of(fields).is_none() || fields.children().any(has_error)
}

impl fmt::Display for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut topic = match self.topic {
            Some(name) => Some(name.to_owned()),
            None => self.topic_id.map(|id| id.to_string()),
        };
        if let Some(name) = &topic
            && let Some(index) = self.partition
        {
            topic = Some(format!("{name}-{index}"));
        }

        let names: Vec<&str> = [self.group, self.transactional_id, topic.as_deref()].into_iter().flatten().collect();
        if names.is_empty() {
            return f.write_str("the whole request");
        }
        f.write_str(&names.join(", "))
    }
}
