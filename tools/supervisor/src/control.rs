//! The control API: HTTP and JSON on the loopback interface, as `openapi.yaml` describes it.
//!
//! It refuses every request that another site has made a browser send. If the cluster requires a login, so does the
//! API: its URL has a password for basic authentication, as that of the schema registry has.

mod client;
mod extraction;

pub use client::ControlClient;

use crate::{
    FailureKind, Readiness, SelectorContext, Supervisor, SupervisorError,
    proxy::{RequestFault, RequestFilter},
    wait_until,
};
use ::client::NewTopic;
use axum::{
    Router,
    extract::{Request, State},
    http::{Method, StatusCode, Uri, header},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{MethodRouter, get, post},
};
use collections::SortedMap;
use extraction::{JsonBody, Parameters, Segments};
use metadata::config::file::split_list;
use runtime::{http::origin::foreign_header, task};
use scenario::fault::real::NodeFault;
use serde::Deserialize;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

const OPENAPI: &str = include_str!("../openapi.yaml");
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIMEOUT_MS_MAX: u64 = 3_600_000;

type Shared = State<Arc<Supervisor>>;
type Reply = Result<JsonReply, SupervisorError>;

fn routes() -> [(&'static str, MethodRouter<Arc<Supervisor>>); 16] {
    [
        ("/v1/cluster", get(describe_cluster)),
        ("/v1/ready", get(wait_until_ready)),
        ("/v1/topics", post(create_topic)),
        ("/v1/faults", post(add_fault).get(list_faults).delete(remove_faults)),
        ("/v1/faults/{id}", get(wait_for_fault).delete(remove_fault)),
        ("/v1/nodes", post(add_broker)),
        ("/v1/nodes/{selector}", get(select_nodes)),
        ("/v1/nodes/{selector}/{fault}", post(inject_node_fault)),
        ("/v1/nodes/{selector}/slow-link", post(slow_down_links)),
        ("/v1/heal", post(heal)),
        ("/v1/reset", post(reset)),
        ("/v1/groups/{group}/expire", post(expire_members)),
        ("/v1/transactions/{id}/abort", post(abort_transaction)),
        ("/v1/requests", get(list_requests).delete(forget_requests)),
        ("/v1/logs", post(save_logs)),
        ("/v1/openapi.yaml", get(async || ([(header::CONTENT_TYPE, "application/yaml")], OPENAPI))),
    ]
}

pub(crate) fn router(supervisor: Arc<Supervisor>, password: Option<String>) -> Router {
    let unknown = |status| {
        move |method: Method, uri: Uri| async move {
            failure(status, json!({"error": format!("there is no {method} {}: see /v1/openapi.yaml", uri.path())}))
        }
    };
    let router = routes().into_iter().fold(Router::new(), |router, (path, methods)| router.route(path, methods));
    router
        .fallback(unknown(StatusCode::NOT_FOUND))
        .method_not_allowed_fallback(unknown(StatusCode::METHOD_NOT_ALLOWED))
        .layer(middleware::from_fn_with_state(password, require_password))
        .layer(middleware::from_fn(refuse_foreign))
        .with_state(supervisor)
}

/// Returns the URL of the control API as it can be shown.
pub fn without_password(url: &str) -> String {
    url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, address)| format!("http://{address}"))
}

async fn require_password(State(password): State<Option<String>>, request: Request, next: Next) -> Response {
    if password.is_none_or(|password| registry::is_authorized(request.headers(), &password)) {
        return next.run(request).await;
    }
    let error = "this cluster has SASL, so its control API needs a password: use the whole URL in GREGOR_HTTP, or in \
                 the field http of `gregor cluster start -o json`";
    let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"gregor\"")];
    (challenge, failure(StatusCode::UNAUTHORIZED, json!({"error": error}))).into_response()
}

async fn refuse_foreign(request: Request, next: Next) -> Response {
    match foreign_header(request.headers(), false) {
        Some(name) => {
            let error = format!("the header {name} names another site: the control API serves only localhost");
            failure(StatusCode::FORBIDDEN, json!({"error": error}))
        }
        None if request.method() == Method::GET => next.run(request).await,
        // A change goes to its end even if the connection closes, or a restart could leave its node down.
        None => match task::spawn("control-call", next.run(request)).await {
            Ok(response) => response,
            Err(error) => SupervisorError::failed(error).into_response(),
        },
    }
}

struct JsonReply(Value);

impl IntoResponse for JsonReply {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], format!("{}\n", self.0)).into_response()
    }
}

fn failure(status: StatusCode, body: Value) -> Response {
    (status, JsonReply(body)).into_response()
}

impl IntoResponse for SupervisorError {
    fn into_response(self) -> Response {
        let status = match self.kind {
            FailureKind::Invalid(field) => {
                let error = format!("{field}: {}", self.message);
                return failure(StatusCode::BAD_REQUEST, json!({"error": error, "field": field}));
            }
            FailureKind::NotFound => StatusCode::NOT_FOUND,
            FailureKind::Conflict => StatusCode::CONFLICT,
            FailureKind::TimedOut => StatusCode::GATEWAY_TIMEOUT,
            FailureKind::Failed => StatusCode::INTERNAL_SERVER_ERROR,
        };
        failure(status, json!({"error": self.message}))
    }
}

fn done((): ()) -> JsonReply {
    JsonReply(json!({}))
}

fn timeout(millis: Option<u64>) -> Result<Duration, SupervisorError> {
    match millis.unwrap_or(TIMEOUT_MS_DEFAULT) {
        millis @ ..=TIMEOUT_MS_MAX => Ok(Duration::from_millis(millis)),
        _ => Err(SupervisorError::invalid("timeout_ms", format!("write at most {TIMEOUT_MS_MAX}"))),
    }
}

/// The parameters of a call that has none. A parameter that were ignored could widen what a call does.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoParameters {}

async fn describe_cluster(State(supervisor): Shared, _: Parameters<NoParameters>) -> JsonReply {
    JsonReply(supervisor.describe())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReadyParameters {
    topics: Option<String>,
    groups: Option<String>,
    members: Option<usize>,
    lag: Option<u64>,
    #[serde(default)]
    in_sync: bool,
    timeout_ms: Option<u64>,
}

async fn wait_until_ready(State(supervisor): Shared, Parameters(given): Parameters<ReadyParameters>) -> Reply {
    let list = |text: &Option<String>| Vec::from_iter(text.iter().flat_map(|it| split_list(it)).map(String::from));
    let wanted = Readiness {
        topics: Some(list(&given.topics)).filter(|topics| !topics.is_empty()),
        groups: list(&given.groups).into_iter().collect(),
        members: given.members,
        caught_up: given.lag.is_some(),
        in_sync: given.in_sync,
    };
    if given.lag > Some(0) {
        return Err(SupervisorError::invalid("lag", "write 0, to wait until the groups have caught up"));
    }
    if wanted.groups.is_empty() && (wanted.caught_up || wanted.members.is_some()) {
        return Err(SupervisorError::invalid(if wanted.caught_up { "lag" } else { "members" }, "write the groups too"));
    }
    supervisor.wait_until_ready(&wanted, timeout(given.timeout_ms)?).await.map(done)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TopicBody {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: SortedMap<String, String>,
}

async fn create_topic(State(supervisor): Shared, _: Parameters<NoParameters>, body: JsonBody<TopicBody>) -> Reply {
    let TopicBody { name, partitions, replication_factor, configs } = body.0;
    let topic = NewTopic { partitions, replication_factor, configs, ..NewTopic::new(&name, 1, 1) };
    supervisor.create_topic(topic).await.map(done)
}

async fn add_fault(State(supervisor): Shared, _: Parameters<NoParameters>, fault: JsonBody<RequestFault>) -> Reply {
    Ok(JsonReply(json!(supervisor.proxy()?.faults.add(fault.0)?)))
}

async fn list_faults(State(supervisor): Shared, _: Parameters<NoParameters>) -> JsonReply {
    JsonReply(json!({"faults": supervisor.request_faults()}))
}

async fn remove_faults(State(supervisor): Shared, _: Parameters<NoParameters>) -> JsonReply {
    JsonReply(json!({"faults": supervisor.remove_request_faults(|_| true)}))
}

#[derive(Deserialize)]
struct FaultPath {
    id: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultParameters {
    #[serde(default)]
    fired: u64,
    timeout_ms: Option<u64>,
}

fn no_such_fault(id: u64) -> SupervisorError {
    SupervisorError::not_found(format!("there is no fault {id}"))
}

async fn wait_for_fault(
    State(supervisor): Shared,
    Segments(FaultPath { id }): Segments<FaultPath>,
    Parameters(FaultParameters { fired, timeout_ms }): Parameters<FaultParameters>,
) -> Reply {
    let check = || async {
        let found = supervisor.request_faults().into_iter().find(|status| status.id == id);
        let status = found.ok_or_else(|| no_such_fault(id))?;
        let progress = format!("the fault '{}' has fired {} of {fired} times", status.description, status.fired);
        match (status.fired >= fired, status.active) {
            (true, _) => Ok(Ok(JsonReply(json!(status)))),
            (false, true) => Ok(Err(progress)),
            (false, false) => Err(SupervisorError::conflict(format!("{progress}, and cannot fire again"))),
        }
    };
    wait_until(timeout(timeout_ms)?, check).await
}

async fn remove_fault(State(supervisor): Shared, path: Segments<FaultPath>, _: Parameters<NoParameters>) -> Reply {
    let removed = supervisor.remove_request_faults(|id| id == path.0.id).pop();
    Ok(JsonReply(json!(removed.ok_or_else(|| no_such_fault(path.0.id))?)))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BrokerBody {
    rack: Option<String>,
}

async fn add_broker(State(supervisor): Shared, _: Parameters<NoParameters>, body: JsonBody<BrokerBody>) -> Reply {
    Ok(JsonReply(json!({"nodes": [supervisor.add_broker(body.0.rack).await?]})))
}

async fn select_nodes(
    State(supervisor): Shared,
    Segments(selector): Segments<String>,
    Parameters(context): Parameters<SelectorContext>,
) -> Reply {
    Ok(JsonReply(json!({"nodes": supervisor.select(&selector, &context).await?})))
}

async fn inject_node_fault(
    State(supervisor): Shared,
    Segments((selector, fault)): Segments<(String, String)>,
    Parameters(context): Parameters<SelectorContext>,
    _: JsonBody<NoParameters>,
) -> Reply {
    let fault = NodeFault::parse(&fault).map_err(|message| SupervisorError::invalid("fault", message))?;
    let nodes = supervisor.select(&selector, &context).await?;
    supervisor.inject(fault, &nodes).await?;
    Ok(JsonReply(json!({"nodes": nodes})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SlowLinkBody {
    other: Option<String>,
    delay_ms: u64,
}

async fn slow_down_links(
    State(supervisor): Shared,
    Segments(selector): Segments<String>,
    Parameters(context): Parameters<SelectorContext>,
    JsonBody(body): JsonBody<SlowLinkBody>,
) -> Reply {
    let nodes = supervisor.select(&selector, &context).await?;
    let others = match &body.other {
        Some(other) => supervisor.select(other, &context).await?,
        None => Vec::new(),
    };
    supervisor.slow_down(&nodes, &others, body.delay_ms)?;
    Ok(JsonReply(json!({"nodes": nodes})))
}

async fn heal(State(supervisor): Shared, _: Parameters<NoParameters>, _: JsonBody<NoParameters>) -> Reply {
    supervisor.heal().await.map(done)
}

async fn reset(State(supervisor): Shared, _: Parameters<NoParameters>, _: JsonBody<NoParameters>) -> Reply {
    Ok(JsonReply(json!({"faults": supervisor.reset().await?})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExpireParameters {
    member: Option<String>,
}

async fn expire_members(
    State(supervisor): Shared,
    Segments(group): Segments<String>,
    Parameters(ExpireParameters { member }): Parameters<ExpireParameters>,
    _: JsonBody<NoParameters>,
) -> Reply {
    Ok(JsonReply(json!({"members": supervisor.expire(&group, member.as_deref()).await?})))
}

async fn abort_transaction(State(supervisor): Shared, id: Segments<String>, _: Parameters<NoParameters>) -> Reply {
    supervisor.abort(&id.0).await.map(done)
}

async fn list_requests(State(supervisor): Shared, Parameters(filter): Parameters<RequestFilter>) -> Reply {
    let requests = supervisor.proxy()?.log.find(&filter)?;
    Ok(JsonReply(json!({"requests": requests.iter().map(AsRef::as_ref).collect::<Vec<_>>()})))
}

async fn forget_requests(State(supervisor): Shared, _: Parameters<NoParameters>) -> JsonReply {
    supervisor.forget_requests();
    done(())
}

async fn save_logs(State(supervisor): Shared, _: Parameters<NoParameters>) -> Reply {
    Ok(JsonReply(json!({"directory": supervisor.save_logs()?.display().to_string()})))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openapi_document_has_exactly_the_routes() {
        let documented = OPENAPI.lines().filter_map(|line| line.strip_prefix("  ")?.strip_suffix(':'));
        let documented: Vec<&str> = documented.filter(|path| path.starts_with('/')).collect();
        assert_eq!(documented, routes().map(|(path, _)| path));
    }
}
