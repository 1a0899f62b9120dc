//! The export of a search as JSON lines, and the notice on the search's page if it lacks records.
//!
//! A line that is no record would break the file's readers, so the file's name says that it is incomplete. That name is
//! sent first. If a record turns out to be unreadable later, the download fails, and the page offers it again.

use super::{
    Visit,
    messages::{admit, streamed},
    widgets::sentence,
};
use crate::{
    parameters::Parameters,
    search::{PageStart, Scan, ScanStart, write_lines},
};
use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use maud::{Html, html};
use std::io;

/// Why an export does not have all matches.
pub(crate) struct ExportProblem {
    /// Its [`address`], which identifies the search.
    address: String,
    ending: ExportEnding,
    reasons: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExportEnding {
    Refused,
    Cancelled,
    Incomplete,
}

/// Returns the URL of the export of a search, which either fails at an unreadable record or `may_omit` it.
pub(super) fn address(search: &Parameters, may_omit: bool) -> String {
    search.url("/messages/export", &[("incomplete", if may_omit { "on" } else { "" })])
}

/// Shows what was wrong with the last export of this page's search, until the page is loaded again.
pub(super) fn problem(visit: &Visit) -> Html {
    let own_address = address(&visit.given, false);
    let mut last = visit.console.export_problem.lock();
    last.take_if(|problem| problem.address == own_address && !visit.given.has("refresh"));
    let problem = last.as_ref().filter(|problem| problem.address == own_address);
    html! {
        div #export-problem .notice.warning role="status" hidden[problem.is_none()] {
            @if let Some(ExportProblem { ending, reasons, .. }) = problem {
                b {
                    @match ending {
                        ExportEnding::Refused => "The export has not started.",
                        ExportEnding::Cancelled => "The export has failed.",
                        ExportEnding::Incomplete => "The exported file lacks records.",
                    }
                }
                @for reason in reasons { " " (sentence(reason)) }
                @if *ending == ExportEnding::Cancelled {
                    " " a href=(address(&visit.given, true)) download { "Export the readable records" }
                }
            }
        }
    }
}

fn report(visit: &Visit, ending: ExportEnding, reasons: Vec<String>) {
    let problem = ExportProblem { address: address(&visit.given, false), ending, reasons };
    *visit.console.export_problem.lock() = Some(problem).filter(|problem| !problem.reasons.is_empty());
}

/// Exports the records of all pages, in the order of each partition.
pub(crate) async fn download(visit: Visit) -> Response {
    let (mut query, permit) = match admit(&visit) {
        Ok(admitted) => admitted,
        Err(reason) => {
            report(&visit, ExportEnding::Refused, vec![reason.clone()]);
            return (StatusCode::UNPROCESSABLE_ENTITY, reason).into_response();
        }
    };
    query.page = PageStart::default();
    if matches!(query.start, ScanStart::Newest | ScanStart::Live) {
        query.start = ScanStart::Oldest;
    }
    let mut scan = Box::pin(Scan::open(visit.console.monitor.clone(), &query)).await;
    let may_omit = visit.given.has("incomplete") || !scan.notices.is_empty();
    let name = match scan.notices.held_back() {
        _ if may_omit => "attachment; filename=\"records-incomplete.jsonl\"",
        Some(_) => "attachment; filename=\"records-before-open-transaction.jsonl\"",
        None => "attachment; filename=\"records.jsonl\"",
    };

    let body = streamed(move |chunks| async move {
        if write_lines(&mut scan, may_omit, &chunks).await.is_ok() {
            let ending = if may_omit { ExportEnding::Incomplete } else { ExportEnding::Cancelled };
            report(&visit, ending, scan.notices.lines().collect());
            // An error ends the response abruptly, so that the browser does not take the file for complete.
            if !may_omit && !scan.notices.is_empty() {
                chunks.send(Err(io::Error::other("a record cannot be read"))).await.ok();
            }
        }
        drop(permit);
    });
    ([(header::CONTENT_TYPE, "application/jsonl"), (header::CONTENT_DISPOSITION, name)], body).into_response()
}
