//! Pure. Explains why a reader has processed the records of one key out of order.

use super::{Affected, Explainer, Finding, chain::Chain};
use history::outcomes::{MeasuredRecord, Measurements};
use sim::time::SimTime;

impl Explainer<'_> {
    /// Explains the first of the records that a later one with the same key has overtaken.
    pub(super) fn overtaken(&self, affected: &Affected<'_>, finding: Finding, measured: &Measurements) -> Finding {
        let record = affected.records[0];
        let Some(later) = measured.overtaken_by.get(&record.tag) else { return finding };
        if later.partition.has_same_name(&record.partition) {
            return self.retried(affected, finding);
        }

        let host_of = |record: &MeasuredRecord| self.causes.decisions.hosts.get(&record.tag.writer).copied();
        let Some((first_host, later_host)) = host_of(record).zip(host_of(later)) else { return finding };
        let Some((first_options, options)) = self.options_of(first_host).zip(self.options_of(later_host)) else {
            return finding;
        };
        let [first_name, later_name] = [first_host, later_host].map(|host| self.names.name(host));
        let [sent_at, overtaken_at] = [record, later].map(|record| SimTime::from_nanos(record.sent_at));

        let mut chain = Chain::default();
        chain.event(sent_at, format!("{first_name} sends a record to {}", record.partition));
        chain.event(overtaken_at, format!("{later_name} sends one with the same key to {}", later.partition));
        let writers = [(&first_name, &first_options), (&later_name, &options)];
        if let Some((name, options)) = writers.iter().find(|(_, options)| options.partitioner().is_none()) {
            chain.remark(overtaken_at, format!("{name} ignores keys ({})", options.describe("partitioner")));
        } else if first_options.partitioner() != options.partitioner() {
            let [one, other] = writers.map(|(name, options)| format!("{name} has {}", options.describe("partitioner")));
            chain.remark(overtaken_at, format!("they hash keys differently: {one}, and {other}"));
        } else if let Some(at) = self.grown_at(later, overtaken_at) {
            chain.event(at, format!("topic {} gets more partitions", later.partition.topic));
            let clause = "a key's partition is its hash modulo the number of partitions that the producer knows";
            chain.remark(overtaken_at, clause);
        }
        let clause = format!("{} processes that one first, because only a partition keeps an order", affected.reader);
        chain.remark(overtaken_at, clause);
        Finding { at_seconds: self.seconds(overtaken_at), ..self.caused_by(finding, &chain) }
    }

    /// Returns when the topic of a record last got a partition before a time.
    fn grown_at(&self, record: &MeasuredRecord, before: SimTime) -> Option<SimTime> {
        let topic_id = self.ledger.metadata.resolve_topic_id(&record.partition).topic_id;
        let own = self.causes.partitions.keys().filter(|tp| tp.topic_id == topic_id);
        own.filter_map(|tp| self.created_at(*tp)).filter(|at| *at <= before).max()
    }
}
