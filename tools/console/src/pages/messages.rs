//! The Messages page: its form, and the server-sent events with its results.

use super::{
    Visit, export,
    format::{self, counted, number},
    record,
    topics::topic_url,
    widgets::{self, field, table},
};
use crate::{
    parameters::{Parameters, url},
    search::{Chunks, LIMITS, Rank, Ranking, Scan, ScanStart, SearchQuery, isolated},
};
use administration::records::FieldFilter;
use axum::{
    body::Body,
    http::header,
    response::{IntoResponse, Response},
};
use futures_util::stream;
use maud::{Html, html};
use runtime::{
    sync::{OwnedSemaphorePermit, mpsc},
    task, time,
};
use serde_json::{Value, json};
use std::{cmp::Reverse, time::Duration};

/// The time between two events. The failure to send one shows that the browser has gone.
const EVENT_INTERVAL: Duration = Duration::from_millis(150);
/// The most topics that the page suggests: in its field, and while it has no topic.
const SUGGESTIONS_MAX: usize = 2_000;
const LARGEST_MAX: usize = 15;
const FILTER_EXAMPLE: &str = r#".value.status == "FAILED" and .value.total > 100"#;
const COLUMNS_EXAMPLE: &str = ".value.status, .value.total";

pub(crate) async fn page(visit: Visit) -> Html {
    let given = &visit.given;
    let topic = visit.given.text("topic").trim();
    let may_produce = visit.cluster.topic(topic).is_ok_and(|topic| !topic.is_internal);
    let subtitle = html! {
        @if topic.is_empty() {
            "Browse a topic, or search all of them."
        } @else {
            "In " a href=(topic_url(topic)) { (topic) }
        }
    };
    let buttons = html! { @if may_produce { (visit.button("", "Produce", "produce", &[("topic", topic)])) } };
    let content = html! {
        (widgets::heading("Messages", subtitle, buttons))
        (export::problem(&visit))
        div.stack data-keep {
            @if !given.has("refresh") {
                section.card { (form(&visit)) }
                @if topic.is_empty() && !given.has("text") && !given.has("filter") && !given.has("from") {
                    (largest_topics(&visit))
                } @else {
                    @match SearchQuery::parse(given, &visit.cluster) {
                        Ok(query) => (results(&visit, &query)),
                        Err(reason) => (widgets::error(&reason)),
                    }
                }
            }
        }
    };
    visit.page("Messages", "Messages", content)
}

fn form(visit: &Visit) -> Html {
    let given = &visit.given;
    let starts = [
        ("newest", "Newest"),
        ("oldest", "Oldest"),
        ("offset", "An offset"),
        ("time", "A time"),
        ("live", "Live tail"),
    ];
    html! {
        form.query action="/messages" {
            div.topic { (field("Topic", html! {
                input name="topic" list="topics" value=(given.text("topic")) placeholder="All topics" autocomplete="off"
                    spellcheck="false";
            })) }
            datalist #topics {
                @for name in visit.cluster.topics.keys().take(SUGGESTIONS_MAX) { option value=(name) {} }
            }
            div.short {
                (field("Partition", html! {
                    input name="partition" type="number" min="0" value=(given.text("partition")) placeholder="All";
                }))
            }
            div.short { (field("From", html! {
                select name="from" {
                    @for (value, label) in starts {
                        option value=(value) selected[given.text("from") == value] { (label) }
                    }
                }
            })) }
            div.short data-when="from=offset" {
                (field("Offset", html! { input name="offset" type="number" value=(given.text("offset")); }))
            }
            div data-when="from=time" { (field("Time in UTC, or an age", html! {
                input name="time" value=(given.text("time")) placeholder="2026-11-29T08:30 or 10m" spellcheck="false";
            })) }
            div.text { (field("Search in key, value and headers", html! {
                input name="text" type="search" value=(given.text("text")) autocomplete="off" spellcheck="false";
            })) }
            div.options {
                label.check {
                    input type="checkbox" name="ignore-case" checked[given.has("ignore-case")]; "Ignore case"
                }
                label.check { input type="checkbox" name="regex" checked[given.has("regex")]; "Regex" }
                label.check { input type="checkbox" name="raw" checked[given.has("raw")]; "Ignore schemas" }
                label.check {
                    input type="checkbox" name="uncommitted" checked[given.has("uncommitted")]; "Uncommitted"
                }
            }
            div.expressions {
                (field("Filter on fields (jq)", html! {
                    input name="filter" value=(given.text("filter")) placeholder=(FILTER_EXAMPLE) spellcheck="false";
                }))
                (field("Fields as columns", html! {
                    input name="columns" value=(given.text("columns")) placeholder=(COLUMNS_EXAMPLE) spellcheck="false";
                }))
                button.primary type="submit" { "Show" }
            }
        }
    }
}

fn largest_topics(visit: &Visit) -> Html {
    let mut topics: Vec<_> = visit.cluster.topics.iter().filter(|(_, topic)| !topic.is_internal).collect();
    topics.sort_by_cached_key(|(_, topic)| Reverse(topic.records));
    let rows = html! {
        @for (name, topic) in topics.iter().take(LARGEST_MAX) {
            tr {
                td.name { a href=(url("/messages", &[("topic", name)])) { (name) } }
                td.number { (format::known(topic.records.map(number))) }
            }
        }
    };
    let content = match topics.is_empty() {
        true => widgets::empty("There are no topics that this user may see."),
        false => table("Topics with the most records", html! { th { "Topic" } th.number { "Records" } }, rows),
    };
    widgets::card("Topics with the most records", html! {}, content)
}

fn results(visit: &Visit, query: &SearchQuery) -> Html {
    let given = &visit.given;
    let is_live = query.start == ScanStart::Live;
    let events = given.url("/messages/stream", &[]);
    html! {
        section.card #results data-search=(events) data-limit=(query.limit) data-live[is_live] {
            div.search-bar {
                p #search-status { "Starting…" }
                @if !is_live { progress max="1" value="0" aria-label="Progress of the search" {} }
                button.small #stop type="button" { "Stop" }
                @if !is_live {
                    a.button.small href=(export::address(given, false)) download { "Export as JSON lines" }
                }
            }
            div #search-notices .banner aria-live="polite" {}
            div.record-heading aria-hidden="true" {
                span { "Time (UTC)" } span { "Partition" } span.number { "Offset" } span { "Key" }
                span.cells {
                    @if query.columns.is_empty() { span { "Value" } }
                    @for column in &query.columns {
                        span { @for part in column.title.split_inclusive('.') { (part) wbr; } }
                    }
                }
            }
            div #records {}
            @if !is_live { (pager(given, query)) }
            @if let Some((address, label)) = looser_search(given) {
                p.omitted #looser hidden { a href=(address) { (label) } }
            }
            @if given.has("uncommitted") {
                p.note { "Records of open and aborted transactions are marked. An export has them without a mark." }
            }
            @if let Some(text) = query.command(given, &visit.console.options) {
                (widgets::command(&text))
            }
        }
    }
}

/// Returns the links to other pages of records. The script shows those that apply once the search has ended.
fn pager(given: &Parameters, query: &SearchQuery) -> Html {
    let larger = LIMITS.into_iter().find(|limit| *limit > query.limit);
    let first = given.url("/messages", &[("after", ""), ("listed", "")]);
    html! {
        nav.pager aria-label="Pages" {
            @if !query.page.is_first() { a.button href=(first) { "First page" } }
            a.button #next hidden { "Next page" }
            @if let Some(limit) = larger {
                a.button #more hidden href=(given.url("/messages", &[("limit", &limit.to_string())])) {
                    "Show up to " (number(limit))
                }
            }
            span #no-next hidden {
                "There are more records, but in too many partitions for a next page. Choose a partition, or export them."
            }
        }
    }
}

/// Returns the address of a search that may find what this one does not, and the text of its link.
fn looser_search(given: &Parameters) -> Option<(String, &'static str)> {
    let text = given.text("text");
    let trimmed = text.trim();
    if FieldFilter::resembles(trimmed) && !given.has("filter") {
        let address = given.url("/messages", &[("text", ""), ("filter", trimmed)]);
        return Some((address, "Search again, with the text as a filter on fields"));
    }

    let differs = text != trimmed || !given.has("ignore-case") && text.contains(char::is_alphabetic);
    let address = given.url("/messages", &[("text", trimmed), ("ignore-case", "on")]);
    (differs && !trimmed.is_empty()).then_some((address, "Search again, ignoring case and the spaces around the text"))
}

pub(super) fn admit(visit: &Visit) -> Result<(SearchQuery, OwnedSemaphorePermit), String> {
    let query = SearchQuery::parse(&visit.given, &visit.cluster)?;
    let permit = visit.console.searches.clone().try_acquire_owned();
    Ok((query, permit.map_err(|_| "too many searches are running: stop one, and try again")?))
}

/// Returns a body with the chunks that a task writes. The task ends when the browser goes.
pub(super) fn streamed<F: Future<Output = ()> + Send + 'static>(write: impl FnOnce(Chunks) -> F) -> Body {
    let (sender, mut receiver) = mpsc::channel(1);
    let writing = Box::pin(write(sender.clone()));
    task::spawn("console-search", async move {
        runtime::select! {
            () = sender.closed() => {}
            _ = isolated(writing) => {}
        }
    });
    Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)))
}

fn event(data: &Value) -> String {
    format!("data: {data}\n\n")
}

pub(crate) async fn stream(visit: Visit) -> Response {
    let body = match admit(&visit) {
        Ok((query, permit)) => streamed(move |chunks| async move {
            search(&visit, &query, &chunks).await;
            drop(permit);
        }),
        Err(reason) => {
            event(&json!({"status": "Not started", "notices": widgets::error(&reason).into_string(), "hits": [], "done": true}))
                .into()
        }
    };
    ([(header::CONTENT_TYPE, "text/event-stream")], body).into_response()
}

async fn search(visit: &Visit, query: &SearchQuery, chunks: &Chunks) {
    let started_at = time::now();
    let mut ranking = Ranking::new(query.start, query.limit);
    let mut scan = Box::pin(Scan::open(visit.console.monitor.clone(), query)).await;
    let mut sent_at = started_at;
    let mut is_first = true;
    loop {
        let next = scan.next().await;
        let summarize =
            |record: &_| record::summary(record, &mut scan.decoder, query, scan.may_be_uncommitted).into_string();
        if let Some((cursor, batch)) = next.as_ref().filter(|(_, batch)| !batch.is_empty())
            && ranking.offer(*cursor, scan.round, batch, summarize)
        {
            scan.satisfy(*cursor);
        }
        if next.is_some() && !is_first && sent_at.elapsed() < EVENT_INTERVAL {
            continue;
        }
        let hits: Vec<(Rank, String)> = ranking.take_new();
        let next_address = if next.is_none() { next_page(&visit.given, query, &scan, &ranking) } else { None };
        let data = json!({
            "hits": hits, "progress": scan.progress(), "done": next.is_none(),
            "more": ranking.has_more(), "next": next_address,
            "status": status(query, &scan, &ranking, next.is_none().then(|| started_at.elapsed())),
            "found": found(query, &scan, ranking.count()),
            "notices": notices(&visit.given, &scan).into_string(),
        });
        if chunks.send(Ok(event(&data).into())).await.is_err() || next.is_none() {
            return;
        }
        sent_at = time::now();
        is_first = false;
    }
}

fn notices(given: &Parameters, scan: &Scan) -> Html {
    html! {
        @for notice in scan.notices.lines() { div.notice.bad { (notice) } }
        @if let Some(notice) = scan.notices.recreated() { div.notice.warning { (notice) } }
        @if let Some(notice) = scan.notices.held_back() {
            @let address = given.url("/messages", &[("uncommitted", "on"), ("after", ""), ("listed", "")]);
            div.notice.warning { (notice) " " a href=(address) { "Show uncommitted records" } }
        }
    }
}

/// Returns the address of the next page, unless there is none or it would be too long.
fn next_page(given: &Parameters, query: &SearchQuery, scan: &Scan, ranking: &Ranking<String>) -> Option<String> {
    if !ranking.has_more() {
        return None;
    }

    // The partitions that this page does not list must start on the next one where they did on this one.
    let mut after = query.page.text_after(scan.origins.iter().cloned().chain(ranking.listed()));
    if after.is_none() && query.start == ScanStart::Newest {
        // The next page may then have new records, but it skips none.
        after = query.page.text_after(ranking.listed());
    }
    let start_time = match query.start {
        // An age would mean a later time by then.
        ScanStart::Time(start) => time::format_wall(start.0),
        _ => String::new(),
    };
    let listed = (query.listed + ranking.count()).to_string();
    Some(given.url("/messages", &[("after", &after?), ("listed", &listed), ("time", &start_time)]))
}

/// Says what a search has found so far. The page keeps this when the user stops the search.
fn found(query: &SearchQuery, scan: &Scan, count: usize) -> String {
    let scanned = scan.records as usize;
    let scope = if query.page.is_first() { "" } else { " on this page" };
    match (query.start, &query.filter) {
        (ScanStart::Live, _) => format!("{} since the start", counted(scanned, "new record")),
        (_, None) => format!("{}{scope}", counted(count, "record")),
        (_, Some(_)) => {
            format!("{}{scope} in {} ({})", number(count), counted(scanned, "record"), format::bytes(scan.bytes))
        }
    }
}

/// Describes a search, which has ended if it is known how long it `took`.
fn status(query: &SearchQuery, scan: &Scan, ranking: &Ranking<String>, took: Option<Duration>) -> String {
    let count = ranking.count();
    let records = counted(count, "record");
    let is_full = count >= query.limit;
    let found = found(query, scan, count);
    let end = if query.start == ScanStart::Newest { "newest" } else { "first" };
    match (query.start, &query.filter, took) {
        (ScanStart::Live, ..) => format!("Live: {found}"),
        (_, _, Some(_)) if !query.page.is_first() => later_page_status(query, ranking),
        (_, None, None) => format!("Reading: {found}"),
        (_, None, Some(_)) if is_full => format!("The {end} {records}"),
        (_, None, Some(_)) => records,
        (_, Some(_), None) => format!("Searching: {found}"),
        (_, Some(_), Some(_)) if is_full => format!("The {end} {records} that match"),
        (_, Some(_), Some(took)) => format!("Found {found}, in {}", format::duration(took)),
    }
}

/// Says which records a page after the first one lists. Only the last page knows their total.
fn later_page_status(query: &SearchQuery, ranking: &Ranking<String>) -> String {
    if ranking.count() == 0 {
        return "No more records".to_owned();
    }

    let noun = if query.filter.is_some() { "Matches" } else { "Records" };
    let first = number(query.listed + 1);
    let last = number(query.listed + ranking.count());
    let total = if ranking.has_more() { String::new() } else { format!(" of {last}") };
    format!("{noun} {first} to {last}{total}")
}
