//! The pages, and the frame around them. `maud` escapes every value that is placed into a template.
//!
//! The scripts in `assets/` act on `data-` attributes, which `assets/page.js` lists.

pub(crate) mod acls;
pub(crate) mod broker;
mod config_value;
pub(crate) mod export;
pub(crate) mod format;
pub(crate) mod groups;
mod highlight;
mod listing;
pub(crate) mod messages;
pub(crate) mod outcomes;
pub(crate) mod overview;
mod reassignments;
pub(crate) mod record;
pub(crate) mod schemas;
pub(crate) mod timeline;
pub(crate) mod topics;
pub(crate) mod what_if;
pub(crate) mod widgets;

use crate::{Console, actions, parameters::Parameters, snapshot::ClusterSnapshot};
use administration::health::Severity;
use axum::{
    extract::{FromRequest, Request},
    http::StatusCode,
};
use maud::{DOCTYPE, Html, html};
use std::sync::Arc;
use widgets::{Tone, badge};

/// The name and the path of each section.
const SECTIONS: [(&str, &str); 7] = [
    ("Overview", "/"),
    ("Topics", "/topics"),
    ("Messages", "/messages"),
    ("Schemas", "/schemas"),
    ("Groups", "/groups"),
    ("ACLs", "/acls"),
    ("Timeline", "/timeline"),
];

/// A request for a page, with the latest snapshot.
pub(crate) struct Visit {
    console: Arc<Console>,
    cluster: Arc<ClusterSnapshot>,
    given: Parameters,
}

impl FromRequest<Arc<Console>> for Visit {
    type Rejection = (StatusCode, &'static str);

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self, Self::Rejection> {
        let given = Parameters::from_request(request, console).await?;
        Ok(Self { console: console.clone(), cluster: console.monitor.visit().await, given })
    }
}

impl Visit {
    /// Returns a whole page. The browser keeps it up to date, unless its content is marked with `data-keep`.
    fn page(&self, section: &str, title: &str, content: Html) -> Html {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) " · gregor" }
                    link rel="icon" href="/icon.svg";
                    link rel="stylesheet" href="/console.css";
                    script src="/uplot.js" defer {}
                    script src="/console.js" defer {}
                }
                body {
                    a.skip href="#content" { "Skip to the content" }
                    header #top { (self.navigation(section)) }
                    main #content {
                        noscript { (widgets::error("without JavaScript, the console shows no records and no charts")) }
                        div #disconnected .notice.bad role="alert" hidden data-keep {}
                        div.banner { (self.banner()) }
                        (content)
                    }
                    dialog #dialog aria-labelledby="dialog-title" {}
                    div #toasts role="status" {}
                }
            }
        };
        page
    }

    fn navigation(&self, section: &str) -> Html {
        let health = match (self.cluster.at, self.cluster.severity) {
            (0, _) => badge(Tone::Neutral, "Connecting"),
            _ if !self.cluster.is_reachable() => badge(Tone::Bad, "Unreachable"),
            (_, Some(Severity::Unavailable)) => badge(Tone::Bad, "Partly unavailable"),
            (_, Some(Severity::Degraded)) => badge(Tone::Warning, "Degraded"),
            (_, None) => badge(Tone::Good, "Healthy"),
        };
        html! {
            a.brand href="/" { img src="/icon.svg" alt="" width="22" height="22"; "gregor" }
            nav aria-label="Sections" {
                @for (name, path) in SECTIONS {
                    a href=(path) aria-current=[(name == section).then_some("page")] { (name) }
                }
            }
            form.find role="search" action="/messages" {
                input type="search" name="text" placeholder="Find a record" aria-label="Find a record in any topic"
                    required;
            }
            div.health {
                @if self.console.options.is_read_only { (badge(Tone::Neutral, "Read-only")) }
                a href="/" { (health) }
            }
        }
    }

    /// Says that the page is out of date, and why.
    fn banner(&self) -> Html {
        let cluster = &self.cluster;
        html! {
            @if cluster.at == 0 {
                div.notice { "Connecting to " (self.console.options.client.bootstrap.join(", ")) "…" }
            } @else if !cluster.is_reachable() {
                div.notice.bad {
                    b { "The cluster is unreachable. " }
                    @if let Some(problem) = cluster.problems.first() { (widgets::sentence(&problem.message)) " " }
                    @if cluster.described_at > 0 {
                        "This page shows it as of " (format::clock(cluster.described_at)) " UTC."
                    }
                }
            }
        }
    }

    /// Returns a button that opens the dialog of an action. A read-only console has none.
    fn button(&self, class: &str, label: &str, action: &str, subject: &[(&str, &str)]) -> Html {
        html! {
            @if !self.console.options.is_read_only {
                button class=(class) type="button" data-dialog=(actions::address(action, subject)) { (label) }
            }
        }
    }

    /// Returns whether the user can break the nodes.
    fn controls_nodes(&self) -> bool {
        self.cluster.local.is_some() && !self.console.options.is_read_only
    }
}

pub(crate) async fn not_found(visit: Visit) -> (StatusCode, Html) {
    let content = html! {
        (widgets::heading("Page not found", html! {}, html! {}))
        section.card { (widgets::empty("The console has no page at this address.")) }
    };
    (StatusCode::NOT_FOUND, visit.page("", "Page not found", content))
}
