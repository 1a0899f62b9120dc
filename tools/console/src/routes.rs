//! The console's URLs, and the assets that are part of the binary.

use crate::{
    Console,
    access::{self, AccessPolicy},
    actions,
    pages::{self, groups, messages, overview, topics, what_if},
};
use axum::{
    Router,
    body::{self, Bytes},
    extract::{Request, State},
    http::{StatusCode, header},
    middleware::{self, Next},
    response::Response,
    routing::{get, post},
};
use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use secrets::Syntax;
use std::sync::Arc;

/// How many responses with a whole record may be on their way at once. Each can have tens of megabytes.
const RECORD_RESPONSES_MAX: usize = 2;
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// The path, the media type and the parts of each asset.
const ASSETS: [(&str, &str, &[&str]); 5] = [
    (
        "/console.css",
        STYLE,
        &[timeline_widget::STYLE, include_str!("../assets/uplot/uPlot.min.css"), include_str!("../assets/console.css")],
    ),
    (
        "/console.js",
        SCRIPT,
        &[
            timeline_widget::SCRIPT,
            include_str!("../assets/charts.js"),
            include_str!("../assets/live-timeline.js"),
            include_str!("../assets/outcomes.js"),
            include_str!("../assets/search.js"),
            include_str!("../assets/actions.js"),
            include_str!("../assets/page.js"),
        ],
    ),
    ("/uplot.js", SCRIPT, &[include_str!("../assets/uplot/uPlot.iife.min.js")]),
    ("/uplot-license.txt", "text/plain; charset=utf-8", &[include_str!("../assets/uplot/LICENSE")]),
    ("/icon.svg", "image/svg+xml", &[include_str!("../assets/icon.svg")]),
];

pub(crate) fn router(console: Arc<Console>, policy: AccessPolicy) -> Router {
    let in_turn = middleware::from_fn_with_state(Arc::new(Semaphore::new(RECORD_RESPONSES_MAX)), respond_in_turn);
    let views = Router::new()
        .route("/", get(overview::page))
        .route("/what-if", get(what_if::page))
        .route("/broker", get(pages::broker::configuration))
        .route("/acls", get(pages::acls::list))
        .route("/topics", get(topics::list))
        .route("/topic", get(topics::partitions))
        .route("/topic/configuration", get(topics::configuration))
        .route("/schemas", get(pages::schemas::list))
        .route("/groups", get(groups::list))
        .route("/group", get(groups::details))
        .route("/timeline", get(pages::timeline::page))
        .route("/timeline/recording", get(pages::timeline::recording))
        .route("/scenario", get(pages::timeline::scenario_dialog))
        .route("/scenario/file", get(pages::timeline::scenario_download))
        .route_layer(middleware::map_response(mask_secrets));
    // Records and schemas must stay exact, and so must the values of a form, which go back to the cluster.
    let mut router = views
        .route("/messages", get(messages::page))
        .route("/messages/stream", get(messages::stream))
        .route("/messages/export", get(pages::export::download))
        .route("/record", get(pages::record::details).layer(in_turn.clone()))
        .route("/record/outcomes", get(pages::outcomes::look_up))
        .route("/record/value", get(pages::record::value).layer(in_turn))
        .route("/schema", get(pages::schemas::details))
        .route("/actions/{name}", get(actions::dialog).post(actions::run))
        .route("/actions/{name}/preview", post(actions::preview));
    for (path, media_type, parts) in ASSETS {
        router = router.route(path, get(move || async move { ([(header::CONTENT_TYPE, media_type)], parts.concat()) }));
    }
    let guard = middleware::from_fn_with_state(Arc::new(policy), access::guard);
    router.fallback(pages::not_found).layer(guard).with_state(console)
}

/// Masks the secrets in a page, or in a document of JSON or TOML.
async fn mask_secrets(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let is_page = parts.headers.get(header::CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
    let syntax = if is_page { Syntax::Markup } else { Syntax::Json };
    let bytes = body::to_bytes(body, usize::MAX).await.expect("the body of a view is in memory");
    parts.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(parts, secrets::mask(&String::from_utf8_lossy(&bytes), syntax).into())
}

/// The body of a response, which keeps its permit until it has been sent.
struct PermittedBody {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for PermittedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Waits for a permit before it handles a request, which bounds the memory of responses that no browser reads.
async fn respond_in_turn(
    State(turns): State<Arc<Semaphore>>,
    request: Request,
    next: Next,
) -> Result<Response, StatusCode> {
    let permit = turns.acquire_owned().await.expect("the semaphore is never closed");
    let (head, body) = next.run(request).await.into_parts();
    let bytes = body::to_bytes(body, usize::MAX).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok(Response::from_parts(head, Bytes::from_owner(PermittedBody { bytes, _permit: permit }).into()))
}
