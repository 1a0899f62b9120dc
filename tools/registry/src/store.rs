//! Executes requests against the topic, one at a time. Any number of registries may share it, and none leads.
//!
//! - **No stale reply.** Before a decision, the registry appends a barrier and reads up to it. A deposed leader would
//!   report an old end offset, but cannot acknowledge a record.
//! - **No lost race.** All registries write in transactions with one transactional id, like the config topic of Kafka
//!   Connect (KIP-618). A registry acquires the id, then reads, then decides. Its commit succeeds only if no other
//!   has acquired the id since, and so only if its decision has seen every change.
//! - **No unknown outcome.** Acquiring the id also ends the last transaction for good. After a failed commit, the topic
//!   therefore shows whether the change has happened.

mod session;
mod topic;

use crate::{
    TOPIC,
    api::{self, ApiRequest, Decision, Dependency, Reply},
    error::{ApiError, Code},
    record::{Record, Version},
    state::RegistryState,
};
use client::{Backoff, ClusterOptions};
use runtime::{
    rand,
    sync::{AsyncMutex, Semaphore},
    task,
    time::{self, Instant},
};
use schemas::{Format, Reference};
use session::Session;
use std::{sync::Arc, time::Duration};
use topic::Failure;

/// Longer than the failover from a broker that hangs, and shorter than the 30 s after which many clients give up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// The least time for a request that gets its turn before its timeout. In a long queue, each request would otherwise
/// cancel the work that all of them wait for. It outlasts the stall after which a session aborts an open transaction.
const TURN_MIN: Duration = Duration::from_secs(4);
/// How long a request for a known id waits to learn whether the schema has been deleted.
const DEFINITION_TIMEOUT: Duration = Duration::from_secs(1);
/// Bounds the memory of the requests whose connections have closed.
const QUEUED_MAX: usize = 64;
/// Its jitter also separates two registries that keep fencing each other.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

type SchemaListener = Box<dyn Fn(i32, Format, &str, &[Reference]) + Send + Sync>;

enum Backend {
    Cluster(Box<ClusterOptions>),
    Memory(SchemaListener),
}

/// The state of a registry, and where it keeps it.
pub(crate) struct Store {
    backend: Backend,
    /// Held for a whole request. There is no session before the topic exists, or after a failure to read it.
    session: AsyncMutex<Option<Session>>,
    /// The latest complete state. Held only for a moment.
    known: AsyncMutex<Arc<RegistryState>>,
    queue: Arc<Semaphore>,
}

/// A request, and what its earlier attempts have left open.
struct Execution {
    request: Arc<ApiRequest>,
    arrived_at: Instant,
    /// The decision whose commit has an unknown outcome.
    in_doubt: Option<Decision>,
}

impl Store {
    pub(crate) fn in_cluster(client: ClusterOptions) -> Self {
        // A broker would create the topic without compaction.
        Self::new(Backend::Cluster(Box::new(ClusterOptions { allow_auto_topic_creation: false, ..client })))
    }

    pub(crate) fn in_memory(on_schema: SchemaListener) -> Self {
        Self::new(Backend::Memory(on_schema))
    }

    fn new(backend: Backend) -> Self {
        let queue = Arc::new(Semaphore::new(QUEUED_MAX));
        Self { backend, session: AsyncMutex::default(), known: AsyncMutex::default(), queue }
    }

    pub(crate) async fn execute(self: &Arc<Self>, request: ApiRequest) -> Result<Reply, ApiError> {
        let request = Arc::new(request);
        let mut current = Box::pin(self.clone().enqueue(request.clone()));
        match (api::dependency(&request), &self.backend) {
            (Dependency::ClusterId, Backend::Cluster(client)) => {
                let described = Box::pin(topic::admin(client).describe_cluster()).await;
                Ok(api::identify(&described.map_err(|error| Code::Store.with(error))?.cluster_id))
            }
            (Dependency::Nothing | Dependency::ClusterId, _) => {
                Ok(api::decide(&RegistryState::default(), &request)?.reply)
            }
            (Dependency::State, _) => current.await,
            // Consumers of other partitions must not stop because that of the registry is unavailable.
            (Dependency::Definition, _) => match time::timeout(DEFINITION_TIMEOUT, &mut current).await {
                Ok(result) => result,
                Err(_) => match decide(self.known().await, &request).await {
                    Ok(decision) => Ok(decision.reply),
                    Err(_) => current.await,
                },
            },
        }
    }

    async fn known(&self) -> Arc<RegistryState> {
        self.known.lock().await.clone()
    }

    /// A request goes to its end even if the connection closes, so that it leaves no transaction open.
    async fn enqueue(self: Arc<Self>, request: Arc<ApiRequest>) -> Result<Reply, ApiError> {
        let execution = Execution { request, arrived_at: time::now(), in_doubt: None };
        let permit = self.queue.clone().acquire_owned().await.expect("the queue is never closed");
        let running = task::spawn("schema-registry-request", async move {
            let _permit = permit;
            let mut session = self.session.lock().await;
            match &self.backend {
                Backend::Cluster(client) => self.retry(client, &mut session, execution).await,
                Backend::Memory(on_schema) => self.execute_in_memory(on_schema, &execution.request).await,
            }
        });
        running.await.map_err(|error| Code::Store.with(error))?
    }

    async fn execute_in_memory(
        &self,
        on_schema: &SchemaListener,
        request: &Arc<ApiRequest>,
    ) -> Result<Reply, ApiError> {
        let Decision { reply, records } = decide(self.known().await, request).await?;
        let mut state = self.known.lock().await;
        for record in records {
            if let Record::Version(Version { id, definition, .. }) = &record
                && state.all_versions().all(|other| other.id != *id)
            {
                on_schema(*id, definition.format, &definition.text, &state.resolve(definition)?);
            }
            Arc::make_mut(&mut state).apply(record);
        }
        Ok(reply)
    }

    async fn retry(
        &self,
        client: &ClusterOptions,
        session: &mut Option<Session>,
        mut execution: Execution,
    ) -> Result<Reply, ApiError> {
        let deadline = execution.arrived_at + REQUEST_TIMEOUT;
        let cancel_at = deadline.max(time::now() + TURN_MIN);
        let mut failures = 0;
        let mut reason = "the cluster does not respond".to_owned();
        while time::now() < deadline {
            match time::timeout_at(cancel_at, Box::pin(self.attempt(client, session, &mut execution))).await {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(Failure::Final(error))) => return Err(error),
                Ok(Err(Failure::Reading(latest))) => {
                    *session = None;
                    reason = latest;
                }
                Ok(Err(Failure::Writing(latest))) => reason = latest,
                Err(_) => break,
            }
            failures += 1;
            time::sleep(BACKOFF.after(failures, rand::next())).await;
        }
        let outcome =
            if execution.in_doubt.is_some() { "The change may have been made" } else { "Nothing has changed" };
        Err(Code::Timeout.with(format!("The topic {TOPIC} is unavailable: {reason}. {outcome}: try again")))
    }

    async fn attempt(
        &self,
        client: &ClusterOptions,
        session: &mut Option<Session>,
        execution: &mut Execution,
    ) -> Result<Reply, Failure> {
        let session = match session {
            Some(session) => session,
            None => {
                let admin = topic::admin(client);
                let empty = Arc::new(self.known().await.emptied());
                if !topic::exists(&admin).await? {
                    *self.known.lock().await = empty.clone();
                    let decision = decide(empty.clone(), &execution.request).await?;
                    if decision.records.is_empty() {
                        return Ok(decision.reply);
                    }
                    topic::create(&admin).await?;
                }
                session.insert(Session::new(client, topic::check(&admin).await?, empty))
            }
        };
        if execution.in_doubt.is_some() {
            session.fence().await?;
        }
        loop {
            session.catch_up(execution.arrived_at).await?;
            let state = session.state();
            *self.known.lock().await = state.clone();
            let decision = match execution.in_doubt.take() {
                Some(earlier) if earlier.records.iter().all(|it| state.reflects(it)) => return Ok(earlier.reply),
                _ => decide(state, &execution.request).await?,
            };
            if decision.records.is_empty() {
                return Ok(decision.reply);
            }
            if let Some(transaction) = session.write(&decision.records).await? {
                execution.in_doubt = Some(decision.clone());
                session.commit(transaction, decision.records, &self.known).await?;
                return Ok(decision.reply);
            }
            session.fence().await?;
        }
    }
}

/// Parsing and comparing schemas can take long, and the development server's broker shares the runtime.
async fn decide(state: Arc<RegistryState>, request: &Arc<ApiRequest>) -> Result<Decision, ApiError> {
    let request = request.clone();
    task::blocking(move || api::decide(&state, &request)).await.map_err(|error| Code::Store.with(error))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use runtime::simulation::{self, SimOptions};

    /// Returns when the request has timed out.
    async fn list_subjects(store: Arc<Store>) -> Instant {
        let request = ApiRequest::new("GET", "/subjects", "", Bytes::new()).unwrap();
        assert_eq!(store.execute(request).await.unwrap_err().code, Code::Timeout);
        time::now()
    }

    #[test]
    fn request_gets_full_turn_when_it_has_queued_for_most_of_its_time() {
        let run = simulation::run(1, SimOptions::default(), || async {
            let store = Arc::new(Store::in_cluster(ClusterOptions::new(["127.0.0.1:1"])));
            let first = task::spawn("first", list_subjects(store.clone()));
            time::sleep(Duration::from_secs(2)).await;
            let second_ended = list_subjects(store).await;
            let turn = second_ended - first.await.unwrap();
            assert!(turn > Duration::from_millis(3_500), "{turn:?}");
        });
        run.result.expect("the simulation succeeds");
    }
}
