//! Pure. The expectations that a run has not tested, although its outcomes seem to meet them.

use super::{Expect, MissedExpectation};
use crate::Scenario;
use history::outcomes::{
    AbandonedTopic, Fates, JoiningMember, Measurements,
    OutcomeName::{
        self, Acknowledged, Duplicated, EndToEndLatency, Expired, Failed, Imbalance, Lag, Lost, Moved, ReadOutage,
        Reordered, Unowned, Unread, WriteLatency, WriteOutage,
    },
    Outcomes, Scope,
};

/// The outcomes that would grow if the records of an abandoned topic counted.
const OF_WAITING_RECORDS: [OutcomeName; 6] = [Unread, Expired, ReadOutage, EndToEndLatency, Lag, Unowned];

impl Scenario {
    /// Removes each 0 of a scope that had no send, no record or no read from which to count it.
    pub(super) fn retain_tested(&self, fates: &Fates, outcomes: &mut Outcomes) {
        for name in OutcomeName::ALL {
            let tested = match name {
                Acknowledged | Moved | Unowned | Imbalance => continue,
                Failed | WriteOutage | WriteLatency => &fates.sends,
                Lost | Duplicated | Reordered => &fates.records,
                // A record behind an open transaction is unread also without a reader.
                Unread if self.has_transactions() => &fates.records,
                _ => &fates.reads,
            };
            if tested.total == 0 && outcomes.get(name) == Some(0) {
                outcomes.set(name, None);
            }
        }
    }

    /// Describes a stated limit that leaves out the records of a topic, because a step has removed its last reader in a group.
    pub fn limit_without_reader(&self, measured: &Measurements) -> Option<String> {
        let first_limit = |table: &Expect| {
            OF_WAITING_RECORDS.into_iter().find(|name| table.get(*name).is_some_and(|bounds| bounds.max.is_some()))
        };
        let mut of_run = self.expect.clone();
        if self.generated.is_some() {
            // Such a scenario has its defaults written out.
            of_run.unread = None;
            of_run.expired = None;
        }

        measured.abandoned.iter().find_map(|AbandonedTopic { group, topic }| {
            let tables = [self.expect.group.get(group), self.expect.topic.get(topic), Some(&of_run)];
            let key = tables.into_iter().flatten().find_map(first_limit)?.key();
            Some(format!(
                "a step left group {group} without a reader of {topic}, so '{key}' leaves out the later records: keep \
                 a reader, or limit '{key}' only for the topics and groups that have one"
            ))
        })
    }

    /// Describes a stated limit of the whole run that only readers could have missed, if none of them has started.
    pub fn limit_without_reads(&self, measured: &Measurements) -> Option<String> {
        let fates = measured.fates.as_ref()?;
        if fates.reads.total > 0 || fates.records.total == 0 || self.service().is_some() {
            return None;
        }
        let mut without_readers = self.clone();
        without_readers.workloads.retain(|load| !load.kind().consumes());

        // A generated scenario has its defaults written out.
        let is_default = |name: OutcomeName| self.generated.is_some() && name.is_harm();
        let is_limited = |name: OutcomeName| self.expect.get(name).is_some_and(|bounds| bounds.max.is_some());
        let mut limited = OutcomeName::ALL.into_iter().filter(|name| is_limited(*name) && !is_default(*name));
        let key = limited.find(|name| !without_readers.measures(*name))?.key();
        Some(format!("nothing tested '{key}', because no reader started: let one start, or remove the limit"))
    }

    /// Returns the measurements without the outcomes about owners, if the run has cut short the rebalance for a member
    /// that started in the timeline. That began at `began_at`, in nanoseconds.
    pub fn without_open_rebalances(&self, measured: &Measurements, began_at: u64) -> Option<Measurements> {
        // A member that returns only because its fault ends with the timeline is no part of the scenario.
        let ended_at = began_at + self.duration.0.as_nanos() as u64;
        let joining = Vec::from_iter(measured.joining.iter().filter(|member| member.started_at < ended_at).cloned());
        if joining.is_empty() {
            return None;
        }

        let is_open = |scope: &Scope| {
            let has_member = |JoiningMember { group, topics, .. }: &JoiningMember| {
                topics.iter().any(|topic| scope.covers(topic, Some(group)))
            };
            joining.iter().any(has_member)
        };
        let mut rest = measured.clone();
        for name in [Moved, Unowned, Imbalance] {
            rest.outcomes.set(name, None);
            for (_, outcomes) in rest.scoped.iter_mut().filter(|(scope, _)| is_open(scope)) {
                outcomes.set(name, None);
            }
        }
        Some(Measurements { joining, ..rest })
    }
}

impl MissedExpectation {
    /// Says in a sentence without a full stop why the outcome is not measured, if the run shows that.
    pub fn why_unmeasured(&self, measured: &Measurements) -> Option<String> {
        if self.actual.is_some() || measured.fates.is_none() {
            return None;
        }
        if self.name.is_about_owners() {
            let group = &measured.joining.first()?.group;
            return Some(format!(
                "The run ended before group {group} had moved partitions to a new member: end the timeline at least \
                 15 s after that member starts"
            ));
        }
        if self.name == OutcomeName::RebalanceTime
            && let Some(open) = measured.longest_rebalance.as_ref().filter(|span| span.to.is_none())
        {
            return Some(format!("The run ended in a rebalance of group {}: raise 'duration'", open.group));
        }
        if self.name == OutcomeName::ReorderedByKey {
            return Some(match &measured.unnoticed_growth {
                Some(topic) => format!(
                    "No key of {topic} moved to another partition before the timeline ended, because a producer sees \
                     new partitions only when it refreshes its metadata: raise 'duration', or lower the producer's \
                     metadata.max.age.ms"
                ),
                None => "No reader processed a record whose key the run knows".into(),
            });
        }
        let scope = self.scope.as_ref()?;
        Some(format!("Nothing tested {scope}: it got no acknowledged record, or no reader of it started"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn parse(tables: &str) -> Scenario {
        let text = format!(
            "title = 't'
             duration = '9s'
             topic = [{{ name = 'a' }}, {{ name = 'b' }}]
             workload = [
               {{ kind = 'produce', topic = 'a' }},
               {{ kind = 'produce', topic = 'b' }},
               {{ kind = 'group', topic = ['a', 'b'], properties.group.id = 'g' }},
             ]
             {tables}"
        );
        Scenario::parse(&text).unwrap()
    }

    fn zeros() -> Measurements {
        let mut measured = Measurements { fates: Some(Fates::default()), ..Measurements::default() };
        for name in OutcomeName::ALL {
            measured.outcomes.set(name, Some(u64::from(name == Acknowledged)));
        }
        measured
    }

    #[test]
    fn stated_limit_is_untested_if_it_covers_a_topic_without_a_reader() {
        let is_untested = |tables| {
            let mut measured = zeros();
            measured.abandoned.insert(AbandonedTopic { group: "g".into(), topic: "b".into() });
            parse(tables).limit_without_reader(&measured).is_some()
        };
        for tables in ["expect.unread = 0", "expect.topic.b.read_outage = '1s'", "expect.group.g.unowned = '1s'"] {
            assert!(is_untested(tables), "{tables}");
        }
        for tables in ["", "expect.topic.a.lag = 0", "expect.topic.b = { lost = 0, lag = 'any' }"] {
            assert!(!is_untested(tables), "{tables}");
        }
    }

    #[test]
    fn stated_limit_of_run_is_untested_if_no_reader_has_started() {
        let is_untested = |tables, reads| {
            let mut measured = zeros();
            let fates = measured.fates.as_mut().unwrap();
            fates.records.total = 1;
            fates.reads.total = reads;
            parse(tables).limit_without_reads(&measured).is_some()
        };
        for tables in ["expect.unread = 0", "expect.read_outage = '1s'", "expect.moved = 0"] {
            assert_eq!([0, 1].map(|reads| is_untested(tables, reads)), [true, false], "{tables}");
        }
        for tables in ["", "expect = { lost = 0, write_outage = '1s', lag = 'any' }"] {
            assert!(!is_untested(tables, 0), "{tables}");
        }
    }

    #[test]
    fn scope_without_records_or_reads_misses_its_limits() {
        let scenario = parse("expect.topic.b = { lost = 0, read_outage = '1s' }");
        let missed = |records, reads| {
            let mut measured = zeros();
            let fates = measured.fates.as_mut().unwrap();
            fates.records.total = records;
            fates.reads.total = reads;
            measured.scoped = scenario.measure_scopes(|_| measured.clone());

            let missed = scenario.missed_with_scopes(&measured);
            assert!(missed.iter().all(|it| it.why_unmeasured(&measured).is_some()));
            Vec::from_iter(missed.iter().map(|it| it.name))
        };
        assert_eq!(missed(0, 0), [Lost, ReadOutage]);
        assert_eq!(missed(1, 0), [ReadOutage]);
        assert_eq!(missed(1, 1), []);
    }

    #[test]
    fn owners_are_not_measured_while_a_member_of_the_timeline_is_joining() {
        let scenario = parse("expect = { topic.a.moved = 0, topic.b.moved = 0 }");
        let settled = |started_at| {
            let joining = vec![JoiningMember { group: "g".into(), topics: vec!["a".into()], started_at }];
            let scoped = Vec::from_iter(scenario.scopes().into_iter().map(|scope| (scope, zeros().outcomes)));
            scenario.without_open_rebalances(&Measurements { joining, scoped, ..zeros() }, SECOND)
        };
        let open = settled(9 * SECOND).unwrap();
        let moved = [open.outcomes, open.scoped[0].1, open.scoped[1].1].map(|outcomes| outcomes.moved);
        assert_eq!(moved, [None, None, Some(0)]);
        assert!(settled(10 * SECOND).is_none());
    }
}
