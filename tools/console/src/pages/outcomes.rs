//! The marks on the records of aborted and open transactions. A transaction can end while its record is shown, so
//! `assets/outcomes.js` asks until it has.

use super::Visit;
use crate::{parameters::url, transactions::PartitionReader};
use axum::{
    http::{StatusCode, header},
    response::IntoResponse,
};
use client::{ConsumerRecord, PartitionIndex, PartitionName};
use collections::SortedSet;
use maud::{Html, html};
use serde_json::json;

/// The most records of one request.
const OFFSETS_MAX: usize = 100;

/// Returns the mark of a transactional record, before its outcome is known.
pub(super) fn mark(record: &ConsumerRecord) -> Html {
    let address = url("/record/outcomes", &[("topic", &record.topic), ("partition", &record.partition.to_string())]);
    html! { span.badge.neutral data-outcome=(address) data-offset=(record.offset) { "Transactional" } }
}

/// Returns a JSON object with the known outcomes, by offset.
pub(crate) async fn look_up(visit: Visit) -> Result<impl IntoResponse, (StatusCode, String)> {
    let refuse = |reason| (StatusCode::UNPROCESSABLE_ENTITY, reason);
    let offsets: Option<SortedSet<i64>> = visit.given.text("offsets").split(',').map(|it| it.parse().ok()).collect();
    let index = visit.given.number("partition").map_err(refuse)?.map(PartitionIndex);
    let Some((index, offsets)) = index.zip(offsets.filter(|offsets| offsets.len() <= OFFSETS_MAX)) else {
        return Err(refuse(format!("name a topic, a partition and up to {OFFSETS_MAX} offsets")));
    };
    let tp = &PartitionName::new(visit.given.text("topic"), index);
    let address = visit.cluster.leader_address(tp).map_err(refuse)?;
    let brokers = visit.console.outcome_lookups.lock().await;
    let outcomes = Box::pin(PartitionReader { brokers: &brokers, address, tp }.outcomes(offsets)).await;
    Ok(([(header::CONTENT_TYPE, "application/json")], json!(outcomes).to_string()))
}
