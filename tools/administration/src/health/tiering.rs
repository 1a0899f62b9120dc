//! Pure. What is wrong with tiered storage, by the reports of the leaders (`docs/tiered-storage.md`). An outage of the store
//! affects all partitions alike, so each kind of problem gets one line.

use super::{Problem, Severity};
use crate::text::format_bytes;
use client::PartitionName;
use collections::SortedMap;
use protocol::{internal::RemoteTierReport, wording::counted};

/// For how long a partition may have segments to copy.
const LAG_MS_MAX: u64 = 15 * 60_000;

/// The reports of the tiered partitions.
pub type TierReports = SortedMap<PartitionName, RemoteTierReport>;

/// Returns a problem for each kind of failure, and one for copies that are late.
pub fn problems(reports: &TierReports) -> Vec<Problem> {
    let mut kinds: SortedMap<(Severity, String), Vec<(&PartitionName, String)>> = SortedMap::new();
    for (tp, report) in reports {
        if let Some((severity, description)) = describe(report) {
            kinds.entry((severity, kind_of(&description))).or_default().push((tp, description));
        }
    }

    let mut problems = Vec::new();
    for ((severity, _), affected) in &kinds {
        problems.push(Problem { severity: *severity, message: summarize(affected), is_permanent: false });
    }
    problems
}

const WITHOUT_STORE: &str = ". If the store stays out of reach, and no disk was restored or lost, set \
    gregor.remote.log.write.without.store.enable=true on the brokers until it is back";

fn describe(report: &RemoteTierReport) -> Option<(Severity, String)> {
    if report.restore.refuses_writes {
        let cause = report.failure.as_deref().unwrap_or("it has yet to compare its log with the object store");
        let mut description = format!("the leader accepts no writes: {cause}");
        if !report.restore.has_conflict {
            description += WITHOUT_STORE;
        }
        return Some((Severity::Unavailable, description));
    }
    let description = report.failure.clone().or_else(|| lag(report))?;
    Some((Severity::Degraded, description))
}

/// Returns a message without the offsets, sizes and object names that differ from partition to partition.
fn kind_of(description: &str) -> String {
    let is_common = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit()) && !word.ends_with("B:");
    description.split(' ').filter(is_common).collect()
}

fn summarize(affected: &[(&PartitionName, String)]) -> String {
    let (first, description) = &affected[0];
    match affected.len() - 1 {
        0 => format!("tiered storage of {first}: {description}"),
        others => format!("tiered storage of {first} and {}: {description}", counted(others, "more partition")),
    }
}

fn lag(report: &RemoteTierReport) -> Option<String> {
    (report.lag_ms > LAG_MS_MAX).then(|| {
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
    use protocol::internal::RestoreReport;

    fn lines(reports: &TierReports) -> Vec<String> {
        problems(reports).into_iter().map(|problem| problem.message).collect()
    }

    #[test]
    fn partition_that_accepts_no_writes_is_unavailable() {
        let failing = RemoteTierReport { failure: Some("refused".to_owned()), ..RemoteTierReport::default() };
        let restore = RestoreReport { refuses_writes: true, ..RestoreReport::default() };
        let waiting = RemoteTierReport { restore, ..failing.clone() };
        let names = (0..).map(|index| PartitionName::new("orders", PartitionIndex(index)));
        let found = problems(&names.zip([failing, waiting]).collect());

        assert_eq!(
            found[0].message,
            format!("tiered storage of orders-1: the leader accepts no writes: refused{WITHOUT_STORE}")
        );
        assert_eq!([found[0].severity, found[1].severity], [Severity::Unavailable, Severity::Degraded]);
    }

    #[test]
    fn outage_gets_one_line_and_explains_the_lag() {
        let failing = RemoteTierReport {
            failure: Some("refused".to_owned()),
            lag_ms: LAG_MS_MAX + 1,
            ..RemoteTierReport::default()
        };
        let names = (0..).map(|index| PartitionName::new("orders", PartitionIndex(index)));
        let reports: TierReports = names.zip([RemoteTierReport::default(), failing.clone(), failing]).collect();
        assert_eq!(lines(&reports), ["tiered storage of orders-1 and 1 more partition: refused"]);
    }

    #[test]
    fn one_kind_of_failure_hides_no_other() {
        let failures = ["has lost 1/a.0/0/5", "has lost 1/a.0/1/9", "offsets 3 to 7 are missing"];
        let failing = failures.map(|text| RemoteTierReport { failure: Some(text.to_owned()), ..Default::default() });
        let names = (0..).map(|index| PartitionName::new("orders", PartitionIndex(index)));
        let lines = lines(&names.zip(failing).collect());
        assert_eq!(lines[0], "tiered storage of orders-0 and 1 more partition: has lost 1/a.0/0/5");
        assert_eq!(lines[1..], ["tiered storage of orders-2: offsets 3 to 7 are missing"]);
    }
}
