//! Pure. The longest rebalance of a group. No client sees when a rebalance starts, so the times come from its
//! coordinator. They are in nanoseconds.

/// A rebalance that starts this soon after a new coordinator has taken over continues the one that was interrupted.
const RESUMPTION_MAX: u64 = 5_000_000_000;

/// One rebalance of a group under one coordinator, from its first start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceSpan {
    /// The id of the group.
    pub group: String,
    /// When it started.
    pub from: u64,
    /// When it ended, if it has.
    pub to: Option<u64>,
    /// Whether it ended only because another coordinator took over.
    pub is_interrupted: bool,
}

/// Returns the rebalances of a group between the start of the timeline and the stop of its first member at the end of
/// the run. One that was in progress at that stop has no end.
pub(super) fn of_group(all: &[RebalanceSpan], group: &str, began_at: u64, stopped_at: u64) -> Vec<RebalanceSpan> {
    let mut spans: Vec<RebalanceSpan> = Vec::new();
    for span in all.iter().filter(|span| span.group == group && span.from < stopped_at) {
        let is_resumed = |last: &mut RebalanceSpan| {
            last.is_interrupted && last.to.is_some_and(|to| span.from <= to + RESUMPTION_MAX)
        };
        let from = spans.pop_if(is_resumed).map_or(span.from, |last| last.from);
        let to = span.to.filter(|to| *to <= stopped_at);
        spans.push(RebalanceSpan { from: from.max(began_at), to, ..span.clone() });
    }
    spans.retain(|span| span.to.is_none_or(|to| to > span.from));
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Returns the seconds of the rebalances between 10 s and 100 s.
    fn seconds(spans: &[(u64, u64, bool)]) -> Vec<(u64, Option<u64>)> {
        let span = |&(from, to, is_interrupted): &(u64, u64, bool)| RebalanceSpan {
            group: "g".into(),
            from: from * SECOND,
            to: Some(to * SECOND),
            is_interrupted,
        };
        let found = of_group(&Vec::from_iter(spans.iter().map(span)), "g", 10 * SECOND, 100 * SECOND);
        found.iter().map(|span| (span.from / SECOND, span.to.map(|to| to / SECOND))).collect()
    }

    #[test]
    fn rebalances_count_only_from_the_timeline_until_the_members_stop() {
        let spans = [(1, 4, false), (8, 12, false), (99, 103, false), (104, 105, false)];
        assert_eq!(seconds(&spans), [(10, Some(12)), (99, None)]);
    }

    #[test]
    fn rebalance_continues_under_a_new_coordinator_when_it_starts_again_at_once() {
        assert_eq!(seconds(&[(20, 30, true), (31, 34, false), (35, 36, false)]), [(20, Some(34)), (35, Some(36))]);
        assert_eq!(seconds(&[(20, 30, true), (50, 54, false)]), [(20, Some(30)), (50, Some(54))]);
    }
}
