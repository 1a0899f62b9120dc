//! The progress of `gregor mirror`, as lines on standard error and as metrics.

use crate::{logging::announce, output::counted};
use axum::{Router, extract::State, http::header::CONTENT_TYPE, response::IntoResponse, routing::get};
use collections::SortedMap;
use mirror::{MirrorError, MirrorProgress, Obstacle, PartitionProgress};
use runtime::{net::Listener, sync, time};
use socket_server::exposition::{self, MetricWriter};
use std::{fmt, time::Duration};
use tracing::Level;

const REPORT_PERIOD: Duration = Duration::from_secs(5);

pub(super) fn note(text: &str) {
    announce(Level::INFO, text);
}

/// Prints the summary whenever it has changed, and why each partition has stopped.
pub(super) async fn print_progress(progress: MirrorProgress) {
    let mut last_summary = summary(&[]);
    let mut stopped = SortedMap::new();
    loop {
        time::sleep(REPORT_PERIOD).await;
        let partitions = progress.partitions();
        let reported = std::mem::take(&mut stopped);
        for partition in &partitions {
            let Some(reason) = partition.status.stop_reason() else { continue };
            stopped.insert(partition.source.clone(), reason.clone());
            if reported.get(&partition.source) != Some(reason) {
                announce(Level::ERROR, &MirrorError::Stopped(partition.source.clone(), reason.clone()).to_string());
            }
        }

        let current = summary(&partitions);
        if current != last_summary && !partitions.is_empty() {
            note(&current);
            last_summary = current;
        }
    }
}

fn summary(partitions: &[PartitionProgress]) -> String {
    let lags = Vec::from_iter(partitions.iter().filter_map(|partition| partition.status.lag()));
    let lag = counted(lags.iter().sum::<i64>(), "offset");
    let mut line = format!("copying {} of {}, {lag} behind", lags.len(), counted(partitions.len(), "partition"));

    let stopped = partitions.iter().filter(|partition| partition.status.stop_reason().is_some()).count();
    if stopped > 0 {
        line += &format!("; {stopped} stopped");
    }
    for partition in partitions {
        if let Some(Obstacle::Waiting(why)) = &partition.status.obstacle {
            return format!("{line}; {} waits, because {why}", partition.source);
        }
    }
    line
}

pub(super) async fn serve_metrics(listener: Listener, progress: MirrorProgress) {
    let (_trigger, never) = sync::shutdown();
    let router: Router = Router::new().route("/metrics", get(scrape)).with_state(progress);
    runtime::http::serve(listener, router, never).await;
}

async fn scrape(State(progress): State<MirrorProgress>) -> impl IntoResponse {
    let partitions = progress.partitions();
    let text = exposition::encode(move |out| write_metrics(out, &partitions));
    ([(CONTENT_TYPE, exposition::CONTENT_TYPE)], text)
}

fn write_metrics(out: &mut MetricWriter<'_>, partitions: &[PartitionProgress]) -> fmt::Result {
    let mut lags = Vec::new();
    let mut waiting = Vec::new();
    let mut stopped = Vec::new();
    for PartitionProgress { target, status, .. } in partitions {
        let labels = [("topic", target.topic.to_string()), ("partition", target.partition.to_string())];
        let has_stopped = status.stop_reason().is_some();
        if let Some(lag) = status.lag() {
            lags.push((labels.clone(), lag));
        }
        waiting.push((labels.clone(), i64::from(status.lag().is_none() && !has_stopped)));
        stopped.push((labels, i64::from(has_stopped)));
    }
    out.gauges("gregor_mirror_lag", "Offsets of the source that are not copied yet", lags)?;
    out.gauges("gregor_mirror_waiting", "1 while a cluster does not serve the copier, otherwise 0", waiting)?;
    out.gauges("gregor_mirror_stopped", "1 if the copy needs an operator, otherwise 0", stopped)
}
