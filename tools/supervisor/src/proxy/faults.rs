//! Request faults: what a test asks for, whether it can work, and which request gets it.

use super::RecordedRequest;
use crate::SupervisorError;
use collections::SortedMap;
use protocol::{
    api::{API_TABLE, Api, Plane},
    error_code::ErrorCode,
    wording::unknown,
};
use proxy::{
    Effect, FiredFault, When,
    rejection::{self, Rejection, Selection},
    subjects::{self, GROUPS, PARTITION_LISTS, TRANSACTIONAL_ID},
};
use runtime::sync::{Lock, LockRank, ShutdownTrigger, shutdown};
use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};

const DELAY_MS_MAX: u64 = 3_600_000;
/// The value of `times` for no limit.
const UNLIMITED: i64 = -1;
/// The number of faults in the list, which every request searches.
const FAULTS_MAX: usize = 10_000;

/// The body of `POST /v1/faults`. `openapi.yaml` describes the fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestFault {
    api: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    transactional_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<Action>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ms: Option<u64>,
    #[serde(default)]
    when: When,
    #[serde(default = "once")]
    times: i64,
    #[serde(default)]
    skip: u64,
}

fn once() -> i64 {
    1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Drop,
    Delay,
    Close,
}

/// A fault and its count, as the control API reports it.
#[derive(Clone, Debug, Serialize)]
pub struct FaultStatus {
    /// The number in the API's paths, and in [`RecordedRequest`].
    pub id: u64,
    /// What the test has asked for.
    pub fault: RequestFault,
    /// The same in words.
    pub description: String,
    /// The number of requests that have got it.
    pub fired: u64,
    /// Whether it can still fire.
    pub active: bool,
}

struct ArmedFault {
    status: FaultStatus,
    effect: Effect,
    skipped: u64,
    end: ShutdownTrigger,
}

/// The request faults of a proxy, in the order in which they were added.
pub struct RequestFaults(Lock<(u64, SortedMap<u64, ArmedFault>)>);

impl Default for RequestFaults {
    fn default() -> Self {
        Self(Lock::new(LockRank::Supervisor, (0, SortedMap::new())))
    }
}

impl RequestFaults {
    /// Adds a fault.
    ///
    /// # Errors
    /// Names the field because of which the fault could never fire, or could not do what it says.
    pub fn add(&self, fault: RequestFault) -> Result<FaultStatus, SupervisorError> {
        let effect = fault.check()?;
        let (last_id, faults) = &mut *self.0.lock();
        if faults.len() >= FAULTS_MAX {
            return Err(SupervisorError::conflict(format!("there are {FAULTS_MAX} faults: remove them first")));
        }
        *last_id += 1;
        let status = FaultStatus { id: *last_id, description: fault.to_string(), fault, fired: 0, active: true };
        faults.insert(*last_id, ArmedFault { status: status.clone(), effect, skipped: 0, end: shutdown().0 });
        Ok(status)
    }

    /// Returns all faults that have not been removed.
    pub fn list(&self) -> Vec<FaultStatus> {
        self.0.lock().1.values().map(|armed| armed.status.clone()).collect()
    }

    /// Removes the faults whose id `is_selected`, and returns them.
    pub(crate) fn remove(&self, is_selected: impl Fn(u64) -> bool) -> Vec<FaultStatus> {
        let removed = self.list().into_iter().filter(|status| is_selected(status.id));
        let removed: Vec<_> = removed.filter_map(|status| self.0.lock().1.remove(&status.id)).collect();
        removed.into_iter().map(|armed| FaultStatus { active: false, ..armed.status }).collect()
    }

    /// Ends all faults, but keeps their counts.
    pub(crate) fn deactivate(&self) {
        let ends: Vec<_> = (self.0.lock().1.values_mut())
            .map(|armed| {
                armed.status.active = false;
                std::mem::replace(&mut armed.end, shutdown().0)
            })
            .collect();
        drop(ends);
    }

    /// Gives a request the first fault that it matches and that `has_effect` now, unless it has one.
    pub(super) fn fire(
        &self,
        request: &RecordedRequest,
        has_effect: impl Fn(When, &Effect, &Selection) -> bool,
    ) -> Option<FiredFault> {
        let faults = &mut self.0.lock().1;
        for armed in faults.values_mut().filter(|armed| armed.status.active && request.fault.get().is_none()) {
            let FaultStatus { id, fault, fired, active, .. } = &mut armed.status;
            if !fault.matches(request) || !has_effect(fault.when, &armed.effect, &fault.selection()) {
                continue;
            }
            if armed.skipped < fault.skip {
                armed.skipped += 1;
                continue;
            }
            *fired += 1;
            *active = u64::try_from(fault.times).ok().is_none_or(|times| *fired < times);
            request.fault.get_or_init(|| *id);
            return Some(FiredFault { effect: armed.effect.clone(), ended: armed.end.listener() });
        }
        None
    }
}

/// Returns the API that clients call by this name.
pub(super) fn find_api(name: &str) -> Result<&'static Api, SupervisorError> {
    let all = || API_TABLE.iter().filter(|api| api.is_on(Plane::Client));
    all().find(|api| api.name == name).ok_or_else(|| {
        let advice = "write a name of Kafka's protocol guide, such as Produce or OffsetCommit";
        SupervisorError::invalid("api", unknown("API", name, all().map(|api| api.name), advice))
    })
}

impl RequestFault {
    fn selection(&self) -> Selection {
        Selection { topic: self.topic.clone(), partition: self.partition, group: self.group.clone() }
    }

    fn matches(&self, request: &RecordedRequest) -> bool {
        request.api == self.api
            && request.matches(&self.selection(), self.client_id.as_deref(), self.transactional_id.as_deref())
    }

    fn check(&self) -> Result<Effect, SupervisorError> {
        let invalid = |field, message: &str| Err(SupervisorError::invalid(field, message));
        let api = find_api(&self.api)?;
        self.check_filters(api)?;
        if self.times < 1 && self.times != UNLIMITED {
            return invalid("times", "write 1 or more, or -1 for no limit");
        }
        match (&self.error, self.action, self.ms) {
            (Some(_), Some(_), _) => invalid("action", "write either error or action, not both"),
            (None, None, _) => invalid("error", "write an error, or an action: drop, delay or close"),
            (None, Some(Action::Delay), Some(ms @ 1..=DELAY_MS_MAX)) => Ok(Effect::Delay(Duration::from_millis(ms))),
            (None, Some(Action::Delay), _) => invalid("ms", &format!("a delay needs 1 to {DELAY_MS_MAX} milliseconds")),
            (_, _, Some(_)) => invalid("ms", "only the action delay has a duration: omit it"),
            (None, Some(Action::Drop), None) => Ok(Effect::Drop),
            (None, Some(Action::Close), None) => Ok(Effect::Close),
            (Some(name), None, None) => self.rejection(api, name).map(Effect::Error),
        }
    }

    fn check_filters(&self, api: &Api) -> Result<(), SupervisorError> {
        let topic_fields = subjects::topic_fields(api.request.fields);
        let has_partitions = topic_fields.is_some_and(|fields| subjects::has_field(fields, PARTITION_LISTS));
        for (field, is_set, is_possible) in [
            ("topic", self.topic.is_some(), topic_fields.is_some()),
            ("partition", self.partition.is_some(), has_partitions),
            ("group", self.group.is_some(), subjects::has_field(api.request.fields, GROUPS)),
            (
                "transactional_id",
                self.transactional_id.is_some(),
                subjects::has_field(api.request.fields, TRANSACTIONAL_ID),
            ),
        ] {
            if is_set && !is_possible {
                return Err(SupervisorError::invalid(field, format!("{} requests name no {field}: omit it", api.name)));
            }
        }
        match self.partition {
            Some(..0) => Err(SupervisorError::invalid("partition", "write 0 or more")),
            Some(_) if self.topic.is_none() => Err(SupervisorError::invalid("partition", "write the topic too")),
            _ => Ok(()),
        }
    }

    fn rejection(&self, api: &Api, name: &str) -> Result<Rejection, SupervisorError> {
        let all = || ErrorCode::ALL.iter().copied().filter(|code| !code.is_none());
        let code = all().find(|code| code.name() == name).ok_or_else(|| {
            let advice = "write a name of Kafka's protocol guide, such as NOT_LEADER_OR_FOLLOWER";
            SupervisorError::invalid("error", unknown("error", name, all().map(ErrorCode::name), advice))
        })?;
        if self.topic.is_some() && !rejection::has_topic_errors(api) {
            let message = format!("{} responses have no error for a single topic: omit it", api.name);
            return Err(SupervisorError::invalid("topic", message));
        }
        let must_withhold = self.when == When::Before && !rejection::only_reads(api);
        if must_withhold && !rejection::can_withhold(api, self.topic.is_some()) {
            let message = format!("{} can get an error only after it took effect: write after, or an action", api.name);
            return Err(SupervisorError::invalid("when", message));
        }
        Ok(Rejection { code, selection: self.selection() })
    }
}

impl fmt::Display for RequestFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let api = &self.api;
        let when = if self.when == When::Before { "before" } else { "after" };
        let message = if self.when == When::Before { "request" } else { "response" };
        match (self.action, &self.error) {
            (Some(Action::Drop), _) => write!(f, "drop the {api} {message}"),
            (Some(Action::Delay), _) => write!(f, "delay by {} ms the {api} {message}", self.ms.unwrap_or_default()),
            (Some(Action::Close), _) => write!(f, "close the connection {when} {api}"),
            (None, error) => write!(f, "return {} {when} {api}", error.as_deref().unwrap_or_default()),
        }?;
        self.topic.iter().try_for_each(|topic| write!(f, " for {topic}"))?;
        self.partition.iter().try_for_each(|index| write!(f, "-{index}"))?;
        self.group.iter().try_for_each(|group| write!(f, " of the group {group}"))?;
        self.transactional_id.iter().try_for_each(|id| write!(f, " of the transactional id {id}"))?;
        self.client_id.iter().try_for_each(|id| write!(f, " from the client {id}"))
    }
}
