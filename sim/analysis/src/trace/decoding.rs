//! Pure. Decodes a request together with its response, and writes them as text. The bytes may be anything, because some
//! clients send malformed requests on purpose.

use super::{
    details::{self, offsets},
    summary::{IdNames, PARTS_MAX, Part, Subject, Summarizer, Summary, error_name, joined, shortened},
};
use bytes::Bytes;
use collections::SortedMap;
use protocol::{
    api::{self, ApiKey},
    frame::{RequestHead, decode_body, decode_response, parse_request_head},
    guard::MessageLimits,
    ids::TopicPartition,
    internal::{MetadataFetchRequest, ProducerSnapshotRequest, RaftRequest, ReplicaLogInfoRequest, ReplicaReadRequest},
    tree::{Format, Struct, Value},
    wording::counted,
};

/// The most characters for a request, and for its response.
const MESSAGE_LENGTH_MAX: usize = 400;
const MALFORMED: &str = "malformed";

/// A request and its response, as trees.
pub struct Messages {
    /// The header of the request, with its body.
    pub head: RequestHead,
    request: Struct,
    /// `None` if there is none, or it is malformed.
    response: Option<Struct>,
}

impl Messages {
    /// Decodes the frames, which have no length prefix. Returns `None` if the request is malformed.
    pub fn decode(request: &Bytes, response: Option<&Bytes>) -> Option<Self> {
        let head = parse_request_head(request.clone(), api::find(api_key(request)?)?.planes[0]).ok()?;
        // A broker reads nothing of such a request, and responds in version 0.
        let version = if head.is_unsupported_api_versions() { 0 } else { head.api_version };
        let request = Format::request(head.api, version).decode(&head.body, &MessageLimits::RESPONSE)?;
        let response = response.and_then(|frame| Format::response(head.api, version).decode_response(frame));
        Some(Self { head, request, response })
    }

    /// Returns the member id that the response confirms to be the sender's, or gives it.
    pub fn member_id(&self) -> Option<&str> {
        let response = self.response.as_ref()?;
        let is_heartbeat = self.request.has("member_epoch");
        let is_joining =
            self.head.api_key == api::JOIN_GROUP || (is_heartbeat && self.request.number("member_epoch") == 0);
        response.find_text(&["member_id"]).or(self.request.find_text(&["member_id"])).filter(|_| is_joining)
    }
}

/// Returns the API key at the start of a request.
pub fn api_key(request: &[u8]) -> Option<ApiKey> {
    request.first_chunk().map(|bytes| ApiKey(i16::from_be_bytes(*bytes)))
}

/// What a request and its response say.
#[derive(Clone, Debug, Default)]
pub struct DecodedCall {
    /// The name of the API.
    name: String,
    /// The request.
    pub request: Summary,
    /// The response, which is empty if there is none.
    pub response: Summary,
    /// Whether the request gets no response by design: a Produce with `acks=0`.
    pub is_one_way: bool,
    is_fetch: bool,
}

impl DecodedCall {
    /// Describes a request that cannot be decoded, by its API and its defect.
    pub fn unreadable(request: &[u8], defect: &str) -> Self {
        let api = api_key(request).and_then(api::find);
        let request = Summary::of_phrase(format!("({defect}, {})", counted(request.len(), "byte")));
        Self { name: api.map_or("unknown API", |api| api.name).to_owned(), request, ..Self::default() }
    }

    /// Returns every topic and partition that the messages concern.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.request.subjects().chain(self.response.subjects())
    }

    /// Returns the groups that the messages concern.
    pub fn groups(&self) -> impl Iterator<Item = &String> {
        self.request.groups.iter().chain(&self.response.groups)
    }

    /// Returns the texts of the request and of the response. With `only`, they omit the other partitions.
    pub fn texts(&self, only: Option<&str>) -> (String, String) {
        let is_shown = |part: &&Part| only.is_none_or(|only| part.subject.covers(only));
        let mut asked: Vec<&Part> = self.request.parts.iter().filter(is_shown).collect();
        let mut answered: Vec<&Part> = self.response.parts.iter().filter(is_shown).collect();
        answered.retain(|part| !part.phrases.is_empty());
        // What is cut off must matter least: first come errors, then the user's topics.
        answered.sort_by_key(|part| (!part.is_error, part.subject.topic.starts_with("__")));
        asked.sort_by_key(|part| answered.iter().position(|other| other.subject == part.subject).unwrap_or(usize::MAX));

        // A follower fetches dozens of these, and most stay empty.
        let is_idle = |part: &Part| {
            part.subject.topic.starts_with("__") && !answered.iter().any(|other| other.subject == part.subject)
        };
        let asked_count = asked.len();
        if self.is_fetch && only.is_none() && asked_count > PARTS_MAX {
            asked.retain(|part| !is_idle(part));
        }
        let mut phrases = self.request.phrases.clone();
        if asked.len() < asked_count {
            phrases.push(counted(asked_count - asked.len(), "idle internal partition"));
        }

        let phrases = phrases.join(", ");
        let request = match (asked.is_empty(), phrases.is_empty()) {
            (true, true) => self.name.clone(),
            (true, false) => format!("{} {phrases}", self.name),
            (false, true) => format!("{} {}", self.name, parts_text(&asked)),
            (false, false) => format!("{} {} ({phrases})", self.name, parts_text(&asked)),
        };

        let answers = match (&asked[..], &answered[..]) {
            ([question], [answer]) if question.subject == answer.subject => answer.phrases.join(", "),
            _ => parts_text(&answered),
        };
        let mut phrases = self.response.phrases.clone();
        phrases.dedup();
        let response = match (answers.is_empty(), phrases.join(", ")) {
            (true, phrases) if phrases.is_empty() => if self.is_fetch { "nothing new" } else { "ok" }.to_owned(),
            (true, phrases) => phrases,
            (false, phrases) if phrases.is_empty() => answers,
            (false, phrases) => format!("{phrases}; {answers}"),
        };
        (shortened(&request, MESSAGE_LENGTH_MAX), shortened(&response, MESSAGE_LENGTH_MAX))
    }
}

fn parts_text(parts: &[&Part]) -> String {
    let text = |part: &&Part| format!("{} {}", part.subject, part.phrases.join(", ")).trim_end().to_owned();
    let separator = if parts.iter().all(|part| part.phrases.is_empty()) { ", " } else { "; " };
    let shown = joined(parts.iter().take(PARTS_MAX).map(text), separator);
    let omitted = parts.get(PARTS_MAX..).unwrap_or_default();
    match (omitted.len(), omitted.iter().filter(|part| part.is_error).count()) {
        (0, _) => shown,
        (count, 0) => format!("{shown}{separator}{count} more"),
        (count, errors) => format!("{shown}{separator}{count} more with {}", counted(errors, "error")),
    }
}

/// Decodes the calls of a run, in the order in which they were sent.
pub struct CallDecoder {
    names: IdNames,
    /// What each fetch session asks of its partitions, by the session's broker and id.
    sessions: SortedMap<(i32, i64), SortedMap<Subject, Part>>,
}

impl CallDecoder {
    /// Creates a decoder that writes ids as these names.
    pub fn new(names: IdNames) -> Self {
        Self { names, sessions: SortedMap::new() }
    }

    /// Decodes a request that the host with the name `sender` has sent to `node`, and its response.
    pub fn decode(&mut self, sender: &str, node: i32, request: &Bytes, response: Option<&Bytes>) -> DecodedCall {
        let Some(messages) = Messages::decode(request, response) else {
            let response = response.map(|_| Summary::of_phrase("a response")).unwrap_or_default();
            return DecodedCall { response, ..DecodedCall::unreadable(request, MALFORMED) };
        };
        let key = messages.head.api_key;
        let details = details::of(key);
        let summarize = |message: &Struct, details| Summarizer::summarize(message, details, &self.names, sender);
        let mut call = DecodedCall {
            name: messages.head.api.name.to_owned(),
            request: summarize(&messages.request, details.request),
            response: match (&messages.response, response) {
                (Some(message), _) => summarize(message, details.response),
                (None, Some(_)) => Summary::of_phrase(MALFORMED),
                (None, None) => Summary::default(),
            },
            is_one_way: key == api::PRODUCE && messages.request.number("acks") == 0,
            is_fetch: [api::FETCH, api::SHARE_FETCH, api::METADATA_FETCH].contains(&key),
        };

        if key == api::FETCH {
            self.complete_from_session(node, &messages, &mut call);
        } else if key == api::ENVELOPE {
            return self.unwrap_envelope(sender, node, &messages, call);
        } else if messages.head.api.is_internal() && self.add_internal_fields(&messages, response, &mut call).is_none()
        {
            call.request = Summary::of_phrase(format!("({MALFORMED})"));
        }
        call
    }

    /// Adds the partitions that an incremental fetch omits because they have not changed (KIP-227).
    fn complete_from_session(&mut self, node: i32, messages: &Messages, call: &mut DecodedCall) {
        let is_incremental = messages.request.number("session_epoch") > 0;
        let with_id = if is_incremental { Some(&messages.request) } else { messages.response.as_ref() };
        let Some(id) = with_id.map(|message| message.number("session_id")).filter(|id| *id > 0) else { return };

        let session = self.sessions.entry((node, id)).or_default();
        // The only partitions that a fetch mentions are those that it forgets.
        session.retain(|subject, _| is_incremental && !call.request.mentioned.contains(subject));
        for part in &call.request.parts {
            session.insert(part.subject.clone(), part.clone());
        }
        call.request.parts = session.values().cloned().collect();
        call.request.parts.sort_by_key(|part| part.subject.topic.starts_with("__"));
    }

    /// Describes the request that a broker has forwarded.
    fn unwrap_envelope(&mut self, sender: &str, node: i32, messages: &Messages, outer: DecodedCall) -> DecodedCall {
        let is_envelope = |request: &Bytes| api_key(request) == Some(api::ENVELOPE);
        let Some(request) = bytes_in(&messages.request, "request_data").filter(|request| !is_envelope(request)) else {
            return outer;
        };
        let response = messages.response.as_ref().and_then(|response| bytes_in(response, "response_data"));
        let inner = self.decode(sender, node, request, response);
        let response = if response.is_some() { inner.response } else { outer.response };
        DecodedCall { name: format!("Envelope of {}", inner.name), response, ..inner }
    }

    /// Adds the fields of one of gregor's own RPCs, whose schema has only an opaque body. Returns `None` if the request
    /// is malformed.
    fn add_internal_fields(&self, messages: &Messages, response: Option<&Bytes>, call: &mut DecodedCall) -> Option<()> {
        let head = &messages.head;
        // The summary has the error already.
        let response = response.filter(|_| call.response.phrases.is_empty()).cloned();
        let part = |tp: TopicPartition, phrases| Part { subject: self.names.partition(tp), phrases, is_error: false };
        match head.api_key {
            api::RAFT => {
                let request: RaftRequest = decode_body(head).ok()?;
                call.request.phrases.push(controller::describe_raft_request(&request)?);
                if let Some(Ok(response)) =
                    response.map(|frame| decode_response::<RaftRequest>(head.api_version, frame))
                {
                    let text = match response.error_code {
                        0 => controller::describe_raft_response(&request, &response.body),
                        code => Some(error_name(code.into())),
                    };
                    call.response.phrases.push(text.unwrap_or_else(|| MALFORMED.to_owned()));
                }
            }
            api::METADATA_FETCH => {
                let request: MetadataFetchRequest = decode_body(head).ok()?;
                call.request.phrases.push(format!("from {}", request.from));
                let response = response.map(|frame| decode_response::<MetadataFetchRequest>(head.api_version, frame));
                if let Some(Ok(response)) = response {
                    call.response.phrases.extend(response.snapshot.map(|(end, _)| format!("a snapshot up to {end}")));
                    if let Some(last) = response.records.len().checked_sub(1) {
                        call.response.phrases.push(offsets(response.first.0, response.first.0 + last as i64));
                    }
                }
            }
            api::REPLICA_LOG_INFO => {
                let request: ReplicaLogInfoRequest = decode_body(head).ok()?;
                call.request.parts.extend(request.replicas.iter().map(|replica| part(replica.partition, Vec::new())));
            }
            api::PRODUCER_SNAPSHOT => {
                let request: ProducerSnapshotRequest = decode_body(head).ok()?;
                call.request.parts.push(part(request.partition, vec![format!("at {}", request.offset)]));
            }
            api::REPLICA_READ => {
                let request: ReplicaReadRequest = decode_body(head).ok()?;
                call.request.parts.push(part(request.partition, vec![format!("from {}", request.offsets.start)]));
            }
            _ => {}
        }
        Some(())
    }
}

/// Returns the bytes in a field, if there are any.
fn bytes_in<'a>(message: &'a Struct, name: &str) -> Option<&'a Bytes> {
    match message.get(&[name])? {
        Value::Bytes(bytes) if !bytes.is_empty() => Some(bytes),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
