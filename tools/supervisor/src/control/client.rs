//! The calls of the control API that gregor's own commands make.

use crate::{FailureKind, NodeState, SelectorContext, SupervisorError, proxy::SlowLink};
use collections::SortedMap;
use protocol::wording::comma_list;
use runtime::task;
use scenario::fault::real::NodeFault;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::time::Duration;
use ureq::http::{Method, Request};

/// Longer than any call waits for the cluster.
const CALL_TIMEOUT: Duration = Duration::from_secs(180);
/// For a call that waits for nothing.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of a supervisor in another process. Each method fails with the supervisor's error, or if it does not
/// respond.
#[derive(Clone, Debug)]
pub struct ControlClient {
    address: String,
}

#[derive(Deserialize)]
struct Nodes<T> {
    nodes: Vec<T>,
}

impl ControlClient {
    pub(crate) fn new(address: String) -> Self {
        Self { address }
    }

    /// Returns the schema `Cluster` of `openapi.yaml`.
    pub async fn describe(&self) -> Result<Value, SupervisorError> {
        self.call(Method::GET, "cluster", None, CALL_TIMEOUT).await
    }

    /// Waits until a controller is active and every replica is in its ISR.
    pub async fn wait_until_in_sync(&self) -> Result<(), SupervisorError> {
        self.call::<Value>(Method::GET, "ready?in_sync=true&timeout_ms=120000", None, CALL_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn states(&self) -> Result<SortedMap<i32, NodeState>, SupervisorError> {
        #[derive(Deserialize)]
        struct Node {
            id: i32,
            state: NodeState,
        }
        let described: Nodes<Node> = self.call(Method::GET, "cluster", None, STATUS_TIMEOUT).await?;
        Ok(described.nodes.into_iter().map(|node| (node.id, node.state)).collect())
    }

    /// Returns the nodes that a selector matches now.
    pub async fn select(&self, selector: &str, context: &SelectorContext) -> Result<Vec<i32>, SupervisorError> {
        let query = [("group", &context.group), ("transactional_id", &context.transactional_id)];
        let query = serde_urlencoded::to_string(query).map_err(SupervisorError::failed)?;
        let encoded: String = selector.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.nodes(Method::GET, &format!("nodes/{encoded}?{query}"), None).await
    }

    /// Injects a fault into these nodes.
    pub async fn inject(&self, fault: NodeFault, ids: &[i32]) -> Result<(), SupervisorError> {
        self.nodes(Method::POST, &format!("nodes/{}/{}", comma_list(ids), fault.name()), None).await.map(drop)
    }

    /// Delays the traffic from these nodes to the `others`, or without any to the node with the next id.
    pub async fn slow_down(&self, ids: &[i32], others: &[i32], delay: Duration) -> Result<(), SupervisorError> {
        let other = (!others.is_empty()).then(|| comma_list(others));
        let body = json!({"other": other, "delay_ms": u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)});
        self.nodes(Method::POST, &format!("nodes/{}/slow-link", comma_list(ids)), Some(body)).await.map(drop)
    }

    /// Returns the links that have a delay.
    pub async fn slow_links(&self) -> Result<Vec<SlowLink>, SupervisorError> {
        #[derive(Deserialize)]
        struct Described {
            slow_links: Vec<SlowLink>,
        }
        Ok(self.call::<Described>(Method::GET, "cluster", None, STATUS_TIMEOUT * 5).await?.slow_links)
    }

    /// Ends every fault, and waits until the cluster has recovered.
    pub async fn heal(&self) -> Result<(), SupervisorError> {
        self.call::<Value>(Method::POST, "heal", None, CALL_TIMEOUT).await.map(drop)
    }

    /// Adds a broker, and returns its id as the only element.
    pub async fn add_broker(&self, rack: Option<&str>) -> Result<Vec<i32>, SupervisorError> {
        self.nodes(Method::POST, "nodes", Some(json!({"rack": rack}))).await
    }

    async fn nodes(&self, method: Method, path: &str, body: Option<Value>) -> Result<Vec<i32>, SupervisorError> {
        Ok(self.call::<Nodes<i32>>(method, path, body, CALL_TIMEOUT).await?.nodes)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
        timeout: Duration,
    ) -> Result<T, SupervisorError> {
        let request = Request::builder().method(method).uri(format!("{}/v1/{path}", self.address));
        let exchange = move || -> Result<_, ureq::Error> {
            let options = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
            let agent = options.timeout_global(Some(timeout)).build().new_agent();
            let mut response = agent.run(request.body(body.map(|body| body.to_string()).unwrap_or_default())?)?;
            Ok((response.status().as_u16(), response.body_mut().read_to_string()?))
        };
        let shown = super::without_password(&self.address);
        let unusable = |error: String| SupervisorError::failed(format!("the supervisor at {shown}: {error}"));
        let (status, text) = task::blocking(exchange).await?.map_err(|error| unusable(error.to_string()))?;
        if status == 200 {
            return serde_json::from_str(&text).map_err(|error| unusable(error.to_string()));
        }
        let failure: Value = serde_json::from_str(&text).map_err(|_| unusable(format!("status {status}")))?;
        let kind = match status {
            400 => FailureKind::Invalid(failure["field"].as_str().unwrap_or_default().to_owned()),
            404 => FailureKind::NotFound,
            409 => FailureKind::Conflict,
            504 => FailureKind::TimedOut,
            _ => FailureKind::Failed,
        };
        Err(SupervisorError::new(kind, failure["error"].as_str().unwrap_or_default()))
    }
}
