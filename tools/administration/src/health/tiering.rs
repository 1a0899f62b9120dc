//! Pure. What is wrong with tiered storage, by the reports of the leaders (`docs/tiered-storage.md`). An outage of the store
//! affects all partitions alike, so each kind of problem gets one line.

use crate::text::format_bytes;
use client::PartitionName;
use collections::SortedMap;
use protocol::{internal::RemoteTierReport, wording::counted};

/// For how long a partition may have segments to copy.
const LAG_MS_MAX: u64 = 15 * 60_000;

/// The reports of the tiered partitions.
pub type TierReports = SortedMap<PartitionName, RemoteTierReport>;

/// Returns a line each for failures and for copies that are late.
pub fn problems(reports: &TierReports) -> Vec<String> {
    [summarize(reports, failure), summarize(reports, lag)].into_iter().flatten().collect()
}

fn summarize(reports: &TierReports, describe: fn(&RemoteTierReport) -> Option<String>) -> Option<String> {
    let mut affected = reports.iter().filter_map(|(tp, report)| Some((tp, describe(report)?)));
    let (first, description) = affected.next()?;
    Some(match affected.count() {
        0 => format!("tiered storage of {first}: {description}"),
        others => format!("tiered storage of {first} and {}: {description}", counted(others, "more partition")),
    })
}

fn failure(report: &RemoteTierReport) -> Option<String> {
    report.failure.clone()
}

fn lag(report: &RemoteTierReport) -> Option<String> {
    (report.failure.is_none() && report.lag_ms > LAG_MS_MAX).then(|| {
        format!(
            "copying has been behind for {} minutes, now by {}: look for an open transaction or a slow object store",
            report.lag_ms / 60_000,
            format_bytes(report.lag_bytes)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::PartitionIndex;

    #[test]
    fn outage_gets_one_line_and_explains_the_lag() {
        let failing = RemoteTierReport {
            failure: Some("refused".to_owned()),
            lag_ms: LAG_MS_MAX + 1,
            ..RemoteTierReport::default()
        };
        let names = (0..).map(|index| PartitionName::new("orders", PartitionIndex(index)));
        let reports: TierReports = names.zip([RemoteTierReport::default(), failing.clone(), failing]).collect();
        assert_eq!(problems(&reports), ["tiered storage of orders-1 and 1 more partition: refused"]);
    }
}
