//! Request faults, and the selectors of node faults.

use crate::{Kafka, http::Arguments, milliseconds};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// Describes a fault of the requests of one API, such as `Produce`, that match all its filters. By default it fires
/// once, before the request takes effect.
#[derive(Clone, Debug)]
#[must_use = "pass it to `Kafka::inject`"]
pub struct RequestFault(pub(crate) Value);

impl RequestFault {
    /// Responds with an error, such as `NOT_LEADER_OR_FOLLOWER`.
    pub fn error(api: &str, error: &str) -> Self {
        Self(json!({ "api": api, "error": error }))
    }

    /// Loses the request or the response. The connection stays silent until the client times out or the fault ends.
    pub fn drop(api: &str) -> Self {
        Self(json!({ "api": api, "action": "drop" }))
    }

    /// Holds the request or the response.
    pub fn delay(api: &str, duration: Duration) -> Self {
        Self(json!({ "api": api, "action": "delay", "ms": milliseconds(duration) }))
    }

    /// Closes the connection.
    pub fn close(api: &str) -> Self {
        Self(json!({ "api": api, "action": "close" }))
    }

    fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.0[field] = value.into();
        self
    }

    /// Matches only the requests for a topic.
    pub fn topic(self, topic: &str) -> Self {
        self.with("topic", topic)
    }

    /// Matches only the requests for a partition.
    pub fn partition(self, topic: &str, partition: i32) -> Self {
        self.topic(topic).with("partition", partition)
    }

    /// Matches only the requests for a group.
    pub fn group(self, group: &str) -> Self {
        self.with("group", group)
    }

    /// Matches only the requests with a `client.id`.
    pub fn client_id(self, client_id: &str) -> Self {
        self.with("client_id", client_id)
    }

    /// Matches only the requests with a transactional id.
    pub fn transactional_id(self, transactional_id: &str) -> Self {
        self.with("transactional_id", transactional_id)
    }

    /// Fires after the request has taken effect, and so affects only the response.
    pub fn after(self) -> Self {
        self.with("when", "after")
    }

    /// Fires for this many requests.
    pub fn times(self, times: u32) -> Self {
        self.with("times", times)
    }

    /// Fires until the fault is removed or the cluster is healed.
    pub fn always(self) -> Self {
        self.with("times", -1)
    }

    /// Lets this many matching requests pass first.
    pub fn skip(self, requests: u32) -> Self {
        self.with("skip", requests)
    }
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct FaultStatus {
    pub(crate) id: u64,
    pub(crate) description: String,
    pub(crate) fired: u64,
}

/// An injected [`RequestFault`]. Dropping this handle does not end the fault.
#[derive(Debug)]
pub struct Fault<'a> {
    pub(crate) kafka: &'a Kafka,
    pub(crate) id: u64,
}

impl Fault<'_> {
    #[track_caller]
    fn call(&self, method: &str, arguments: Arguments) -> FaultStatus {
        let removed = self.kafka.injected().removed.iter().find(|status| status.id == self.id).cloned();
        match removed {
            Some(status) => status,
            None => self.kafka.call(method, &format!("/v1/faults/{}", self.id), arguments),
        }
    }

    /// Identifies the fault in [`Request::fault`](crate::Request::fault).
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns how often the fault has fired.
    #[track_caller]
    pub fn fired(&self) -> u64 {
        self.call("GET", Arguments::None).fired
    }

    /// Waits up to 30 seconds until the fault has fired.
    #[track_caller]
    pub fn wait(&self) {
        self.wait_for(1, Duration::from_secs(30));
    }

    /// Waits until the fault has fired a number of times.
    #[track_caller]
    pub fn wait_for(&self, times: u64, timeout: Duration) {
        let query = json!({ "fired": times, "timeout_ms": milliseconds(timeout) });
        let FaultStatus { fired, description, .. } = self.call("GET", Arguments::Query(query));
        assert!(fired >= times, "gregor: the fault was removed after it fired {fired} times: {description}");
    }

    /// Ends the fault, and returns how often it fired. It then no longer needs to have fired.
    #[track_caller]
    pub fn remove(self) -> u64 {
        self.call("DELETE", Arguments::None).fired
    }
}

/// Chooses nodes by their roles at the time of a call.
///
/// A node id converts to it, and so does a selector as a scenario writes it, such as `"1,2"`, `"all brokers"`,
/// `"rack a"`, `"active controller"`, `"majority of controllers"` or `"follower of orders-0"`.
#[derive(Clone, Debug)]
pub struct Selector {
    pub(crate) text: String,
    pub(crate) query: Value,
}

impl Selector {
    /// Selects the leader of a partition.
    pub fn leader_of(topic: &str, partition: i32) -> Self {
        format!("leader of {topic}-{partition}").into()
    }

    /// Selects the coordinator of a group.
    pub fn group_coordinator(group: &str) -> Self {
        Self { text: "group coordinator".into(), query: json!({ "group": group }) }
    }

    /// Selects the coordinator of a transactional id.
    pub fn transaction_coordinator(transactional_id: &str) -> Self {
        Self { text: "transaction coordinator".into(), query: json!({ "transactional_id": transactional_id }) }
    }
}

impl From<String> for Selector {
    fn from(text: String) -> Self {
        Self { text, query: json!({}) }
    }
}

impl From<&str> for Selector {
    fn from(text: &str) -> Self {
        text.to_string().into()
    }
}

impl From<i32> for Selector {
    fn from(node_id: i32) -> Self {
        node_id.to_string().into()
    }
}
