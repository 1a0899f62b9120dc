//! The latest requests of clients. Each API has its own queue, so that polls and heartbeats displace nothing else.

use super::faults::find_api;
use crate::SupervisorError;
use collections::SortedMap;
use proxy::{rejection::Selection, subjects::Subjects};
use runtime::sync::{Lock, LockRank};
use serde::{Deserialize, Serialize, Serializer};
use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock},
};

const REQUESTS_PER_API: usize = 1_000;
const LAST_DEFAULT: usize = 100;

/// One request of a client. `openapi.yaml` describes the fields.
#[derive(Debug, Serialize)]
pub struct RecordedRequest {
    pub(super) time_ms: i64,
    pub(super) node: i32,
    pub(super) api: &'static str,
    pub(super) version: i16,
    pub(super) client_id: String,
    #[serde(flatten)]
    pub(super) subjects: Subjects,
    #[serde(serialize_with = "or_null")]
    pub(super) fault: OnceLock<u64>,
    #[serde(serialize_with = "or_empty")]
    pub(super) errors: OnceLock<Vec<&'static str>>,
}

impl RecordedRequest {
    /// Returns whether the request has the selected part, and each id that is given.
    pub(super) fn matches(
        &self,
        selection: &Selection,
        client_id: Option<&str>,
        transactional_id: Option<&str>,
    ) -> bool {
        selection.matches(&self.subjects)
            && client_id.is_none_or(|id| id == self.client_id)
            && (transactional_id.is_none() || transactional_id == self.subjects.transactional_id.as_deref())
    }
}

fn or_null<S: Serializer>(value: &OnceLock<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    value.get().serialize(serializer)
}

fn or_empty<S: Serializer>(value: &OnceLock<Vec<&'static str>>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(value.get().into_iter().flatten())
}

/// The parameters of `GET /v1/requests`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestFilter {
    api: Option<String>,
    topic: Option<String>,
    group: Option<String>,
    client_id: Option<String>,
    transactional_id: Option<String>,
    last: Option<usize>,
}

/// Each request with its number in the order of arrival.
type RequestQueue = VecDeque<(u64, Arc<RecordedRequest>)>;

/// The requests that a proxy has seen last.
pub struct RequestLog(Lock<(u64, SortedMap<&'static str, RequestQueue>)>);

impl Default for RequestLog {
    fn default() -> Self {
        Self(Lock::new(LockRank::Supervisor, (0, SortedMap::new())))
    }
}

impl RequestLog {
    pub(super) fn record(&self, request: Arc<RecordedRequest>) {
        let (count, queues) = &mut *self.0.lock();
        let queue = queues.entry(request.api).or_default();
        if queue.len() == REQUESTS_PER_API {
            queue.pop_front();
        }
        *count += 1;
        queue.push_back((*count, request));
    }

    pub(crate) fn clear(&self) {
        self.0.lock().1.clear();
    }

    /// Returns all requests, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<RecordedRequest>> {
        let all: SortedMap<_, _> = self.0.lock().1.values().flatten().cloned().collect();
        all.into_values().collect()
    }

    /// Returns the last requests that match, oldest first.
    ///
    /// # Errors
    /// The API is unknown.
    pub fn find(&self, filter: &RequestFilter) -> Result<Vec<Arc<RecordedRequest>>, SupervisorError> {
        let api = filter.api.as_deref().map(find_api).transpose()?;
        let selection = Selection { topic: filter.topic.clone(), partition: None, group: filter.group.clone() };
        let mut found = self.all();
        found.retain(|request| {
            api.is_none_or(|api| api.name == request.api)
                && request.matches(&selection, filter.client_id.as_deref(), filter.transactional_id.as_deref())
        });
        Ok(found.split_off(found.len().saturating_sub(filter.last.unwrap_or(LAST_DEFAULT))))
    }
}
