//! The partition reassignments in progress, on the overview and on the page of a topic.

use super::{
    Visit,
    format::{self, counted, known},
    topics::topic_url,
    widgets::{self, table},
};
use crate::{shell, snapshot::PartitionStatus};
use client::{PartitionName, admin::Reassignment};
use maud::{Html, html};

const ROWS_MAX: usize = 20;

/// Lists the reassignments of one topic or of all, if there are any.
pub(super) fn card(visit: &Visit, topic: Option<&str>) -> Html {
    let backlog = visit.console.monitor.backlog();
    let running: Vec<_> =
        backlog.reassignments.iter().filter(|(tp, _)| topic.is_none_or(|it| *it == *tp.topic)).collect();
    let command = shell::command("reassignment", "list", &[], &visit.console.options.command_arguments);
    let headings = html! { th { "Partition" } th.optional { "From" } th { "To" } th.number { "Left to copy" } };
    let rows = html! { @for (tp, reassignment) in running.iter().take(ROWS_MAX) { (row(visit, tp, reassignment)) } };
    html! {
        @if let Some(error) = &backlog.reassignments_error { p.note { "The reassignments are unknown: " (error) } }
        @if !running.is_empty() {
            (widgets::card("Reassignments", html! { (counted(running.len(), "partition")) }, html! {
                (table("Reassignments", headings, rows))
                (widgets::omitted(running.len(), ROWS_MAX, "partition"))
                (widgets::command(&command))
            }))
        }
    }
}

fn row(visit: &Visit, tp: &PartitionName, reassignment: &Reassignment) -> Html {
    let partition = visit.cluster.partition(tp);
    html! {
        tr {
            td.name { a href=(topic_url(&tp.topic)) { (tp) } }
            td.replicas.optional { @for id in &reassignment.sources { span.replica { (id) } } }
            td.replicas {
                @for id in &reassignment.target {
                    @let is_out = !partition.is_some_and(|partition| partition.is_in_sync(*id));
                    span.replica.out[is_out] { (id) @if is_out { span.spoken { " is not in sync " } } }
                }
            }
            td.number { (known(partition.and_then(|it| bytes_left(it, reassignment)).map(format::bytes))) }
        }
    }
}

fn bytes_left(partition: &PartitionStatus, reassignment: &Reassignment) -> Option<u64> {
    let size = partition.bytes()?;
    Some(reassignment.adding().map(|id| size.saturating_sub(partition.sizes.get(&id).copied().unwrap_or(0))).sum())
}
