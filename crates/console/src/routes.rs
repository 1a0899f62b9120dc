//! The console's URLs, and the assets that are part of the binary.

use crate::{
    Console,
    access::{self, AccessPolicy},
    actions,
    pages::{self, groups, messages, overview, topics, what_if},
};
use axum::{
    Router,
    http::header,
    middleware,
    routing::{get, post},
};
use std::sync::Arc;

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// The path, the media type and the parts of each asset.
const ASSETS: [(&str, &str, &[&str]); 5] = [
    (
        "/console.css",
        STYLE,
        &[timeline::STYLE, include_str!("../assets/uplot/uPlot.min.css"), include_str!("../assets/console.css")],
    ),
    (
        "/console.js",
        SCRIPT,
        &[
            timeline::SCRIPT,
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
    let mut router = Router::new()
        .route("/", get(overview::page))
        .route("/what-if", get(what_if::page))
        .route("/broker", get(pages::broker::configuration))
        .route("/acls", get(pages::acls::list))
        .route("/topics", get(topics::list))
        .route("/topic", get(topics::partitions))
        .route("/topic/configuration", get(topics::configuration))
        .route("/messages", get(messages::page))
        .route("/messages/stream", get(messages::stream))
        .route("/messages/export", get(messages::export))
        .route("/record", get(pages::record::details))
        .route("/record/outcomes", get(pages::outcomes::look_up))
        .route("/record/value", get(pages::record::value))
        .route("/groups", get(groups::list))
        .route("/group", get(groups::details))
        .route("/timeline", get(pages::timeline::page))
        .route("/timeline/recording", get(pages::timeline::recording))
        .route("/scenario", get(pages::timeline::scenario_dialog))
        .route("/scenario/file", get(pages::timeline::scenario_download))
        .route("/actions/{name}", get(actions::dialog).post(actions::run))
        .route("/actions/{name}/preview", post(actions::preview));
    for (path, media_type, parts) in ASSETS {
        router = router.route(path, get(move || async move { ([(header::CONTENT_TYPE, media_type)], parts.concat()) }));
    }
    let guard = middleware::from_fn_with_state(Arc::new(policy), access::guard);
    router.fallback(pages::not_found).layer(guard).with_state(console)
}
