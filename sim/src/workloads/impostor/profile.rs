//! What an impostor says about itself when it joins. It changes one field at a time, because a coordinator that overlooks
//! a field does no harm while that changes together with another.

use super::{draw_instance, members::MISSING_TOPIC, one_in, pick};
use bytes::Bytes;
use client::{
    PartitionName,
    consumer::consumer_protocol::{PROTOCOL_TYPE, Subscription, encode_subscription},
};
use protocol::{
    ids::PartitionIndex,
    messages::{
        ConsumerGroupHeartbeatRequest, JoinGroupRequest, StrBytes, join_group_request::JoinGroupRequestProtocol,
        topic_name,
    },
};
use runtime::rand;

/// A run outlasts each of these several times, and either can be the longer one. The first session is too short for a broker.
const SESSION_TIMEOUTS_MS: [i32; 8] = [500, 1_000, 1_000, 1_300, 1_300, 2_000, 2_000, 6_000];
const REBALANCE_TIMEOUTS_MS: [i32; 5] = [300, 600, 600, 1_600, 2_500];
const ASSIGNORS: [&[&str]; 4] = [&["range"], &["uniform"], &["range", "uniform"], &["uniform", "range"]];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Field {
    Instance,
    Topics,
    Regex,
    Rack,
    SessionTimeout,
    RebalanceTimeout,
    Assignors,
    ProtocolType,
    UserData,
    Owned,
}

impl Field {
    const ALL: [Self; 10] = [
        Self::Instance,
        Self::Topics,
        Self::Regex,
        Self::Rack,
        Self::SessionTimeout,
        Self::RebalanceTimeout,
        Self::Assignors,
        Self::ProtocolType,
        Self::UserData,
        Self::Owned,
    ];
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Profile {
    /// The workload's topic.
    topic: String,
    pub instance: Option<StrBytes>,
    topics: Vec<String>,
    /// Empty if it has none.
    regex: String,
    rack: Option<&'static str>,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    /// In the order of its preference. In a consumer group it asks for the first, unless there are several.
    assignors: &'static [&'static str],
    pub protocol_type: &'static str,
    user_data: Option<u8>,
    /// Whether its classic subscription lists a partition as owned, which it may have lost.
    owns_partition: bool,
}

impl Profile {
    /// Draws a profile with which a consumer can join any other.
    pub fn new(topic: &str) -> Self {
        let mut profile = Self { topic: topic.to_owned(), ..Self::default() };
        for field in Field::ALL {
            profile.draw(field);
        }
        Self { protocol_type: PROTOCOL_TYPE, assignors: &["range", "uniform"], ..profile }
    }

    /// Gives one field another value, and returns which.
    pub fn vary(&mut self) -> Field {
        let before = self.clone();
        loop {
            let field = pick(&Field::ALL);
            self.draw(field);
            if *self != before {
                return field;
            }
        }
    }

    fn draw(&mut self, field: Field) {
        let topic = self.topic.as_str();
        match field {
            Field::Instance => self.instance = draw_instance(),
            Field::Topics => {
                let names = pick(&[vec![topic], vec![topic], vec![topic, MISSING_TOPIC], vec![MISSING_TOPIC], vec![]]);
                self.topics = names.into_iter().map(str::to_owned).collect();
            }
            Field::Regex => self.regex = pick(&["", "", "", &format!("{topic}.*"), MISSING_TOPIC]).to_owned(),
            Field::Rack => self.rack = pick(&[None, Some("east"), Some("west")]),
            Field::SessionTimeout => self.session_timeout_ms = pick(&SESSION_TIMEOUTS_MS),
            Field::RebalanceTimeout => self.rebalance_timeout_ms = pick(&REBALANCE_TIMEOUTS_MS),
            Field::Assignors => {
                self.assignors = pick(&ASSIGNORS);
            }
            Field::ProtocolType => self.protocol_type = if one_in(4) { "connect" } else { PROTOCOL_TYPE },
            Field::UserData => self.user_data = one_in(2).then(|| rand::next() as u8),
            Field::Owned => self.owns_partition = one_in(2),
        }
    }

    /// Returns a JoinGroup without its ids.
    pub fn join_request(&self) -> JoinGroupRequest {
        let owned = self.owns_partition.then(|| PartitionName::new(&self.topic, PartitionIndex(0)));
        let metadata = encode_subscription(&Subscription {
            topics: self.topics.iter().map(|name| name.as_str().into()).collect(),
            user_data: self.user_data.map(|byte| Bytes::from(vec![byte])),
            owned: owned.into_iter().collect(),
            rack: self.rack.map(Into::into),
            ..Subscription::default()
        });
        let protocol = |name: &&'static str| {
            JoinGroupRequestProtocol::default().with_name((*name).into()).with_metadata(metadata.clone())
        };
        JoinGroupRequest::default()
            .with_session_timeout_ms(self.session_timeout_ms)
            .with_rebalance_timeout_ms(self.rebalance_timeout_ms)
            .with_protocol_type(self.protocol_type.into())
            .with_protocols(self.assignors.iter().map(protocol).collect())
    }

    /// Returns a ConsumerGroupHeartbeat that has only the fields for which `is_sent` holds.
    pub fn heartbeat_request(&self, is_sent: impl Fn(Field) -> bool) -> ConsumerGroupHeartbeatRequest {
        let topics = || self.topics.iter().map(|name| topic_name(name)).collect();
        let assignor = if let [only] = self.assignors { Some(StrBytes::from(*only)) } else { None };
        ConsumerGroupHeartbeatRequest::default()
            .with_subscribed_topic_names(is_sent(Field::Topics).then(topics))
            .with_subscribed_topic_regex(is_sent(Field::Regex).then(|| self.regex.clone().into()))
            .with_rack_id(self.rack.filter(|_| is_sent(Field::Rack)).map(StrBytes::from))
            .with_rebalance_timeout_ms(if is_sent(Field::RebalanceTimeout) { self.rebalance_timeout_ms } else { -1 })
            .with_server_assignor(assignor.filter(|_| is_sent(Field::Assignors)))
    }
}
