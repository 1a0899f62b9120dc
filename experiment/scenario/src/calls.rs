//! Pure. The names of a service's calls, which are its requests outside Kafka. Conditions and faults take such a name in
//! place of a Kafka API: `requests(Webhook) >= 2`, or `api = "Database INSERT orders"`.

use crate::{
    InjectedError, InvalidValue, ServiceWorkload, StepApi, TimelineStep, as_text::serde_as_text, fault::FaultKind,
    messages::STATUS_ADVICE,
};
use std::{fmt, str::FromStr};

/// The other end of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// gregor's HTTP client, which sends the input to the service.
    Http,
    /// gregor's HTTP server, which the service calls.
    Webhook,
    /// The server with this index in [`ServiceWorkload::databases`].
    Database(usize),
}

impl Peer {
    fn from_name(name: &str) -> Option<Self> {
        match name {
            "Http" => Some(Self::Http),
            "Webhook" => Some(Self::Webhook),
            "Database" => Some(Self::Database(0)),
            numbered => {
                let number: usize = numbered.strip_prefix("Database")?.parse().ok()?;
                number.checked_sub(1).map(Self::Database)
            }
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http => f.write_str("Http"),
            Self::Webhook => f.write_str("Webhook"),
            Self::Database(0) => f.write_str("Database"),
            Self::Database(index) => write!(f, "Database{}", index + 1),
        }
    }
}

/// A kind of call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallApi {
    /// The other end.
    pub peer: Peer,
    /// What the call does, without its data: `INSERT orders`. In a step, an empty one stands for all.
    pub operation: String,
}

impl CallApi {
    /// Returns the name that stands for all calls to a peer.
    pub fn all_of(peer: Peer) -> Self {
        Self { peer, operation: String::new() }
    }

    /// Returns whether a step with this name applies to a call.
    pub fn includes(&self, call: &Self) -> bool {
        self.peer == call.peer && (self.operation.is_empty() || self.operation == call.operation)
    }
}

impl FromStr for CallApi {
    type Err = String;

    /// Parses a name such as `Database2 SET`, whose first word is a peer.
    fn from_str(name: &str) -> Result<Self, String> {
        let (first_word, operation) = name.split_once(' ').unwrap_or((name, ""));
        let Some(peer) = Peer::from_name(first_word) else {
            return Err(format!("'{name}' is not a call: start it with Http, Webhook or Database"));
        };
        Ok(Self { peer, operation: operation.trim().to_owned() })
    }
}

impl fmt::Display for CallApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.operation.as_str() {
            "" => write!(f, "{}", self.peer),
            operation => write!(f, "{} {operation}", self.peer),
        }
    }
}

serde_as_text!(CallApi);

/// The messages of calls that a condition counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedCalls {
    /// Their name.
    pub api: CallApi,
    /// Whether it counts responses instead of requests.
    pub counts_responses: bool,
    /// The number in the id of an input that they must carry.
    pub record: Option<u32>,
}

impl TimelineStep {
    /// Returns the calls that [`Self::api`] names, unless it names an API of Kafka.
    pub fn call_api(&self) -> Option<&CallApi> {
        match self.api.as_ref()? {
            StepApi::Call(calls) => Some(calls),
            StepApi::Kafka(_) => None,
        }
    }

    /// Returns the HTTP status in [`Self::error`].
    pub fn error_status(&self) -> Option<u16> {
        match self.error? {
            InjectedError::Status(status) => Some(status),
            InjectedError::Code(_) => None,
        }
    }

    /// Checks the keys of a fault that strikes the calls to a peer.
    pub(crate) fn check_call_fault(&self, peer: Peer) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let supported =
            [FaultKind::HoldRequests, FaultKind::HoldAnswers, FaultKind::LoseResponse, FaultKind::RejectRequest];
        if !self.fault.is_some_and(|kind| supported.contains(&kind)) {
            return fail("fault", "a call cannot get this fault: write hold-requests, lose-response or reject-request");
        }
        if self.topic.is_some() {
            return fail("topic", "a call outside Kafka has no topic: remove it");
        }
        match peer {
            Peer::Http => fail("api", "no fault strikes the input's requests: write Http only in a condition"),
            Peer::Webhook if self.error.is_some() && self.error_status().is_none() => fail("error", STATUS_ADVICE),
            Peer::Database(_) if self.error.is_some() => {
                fail("error", "gregor rejects a database's request by cutting the connection: remove the key")
            }
            Peer::Webhook | Peer::Database(_) => Ok(()),
        }
    }
}

impl ServiceWorkload {
    /// Returns whether gregor sees the calls between this service and a peer.
    pub fn has_peer(&self, peer: Peer) -> bool {
        match peer {
            Peer::Http => self.input_url.is_some(),
            Peer::Webhook => self.webhook,
            Peer::Database(index) => index < self.databases.len(),
        }
    }
}
