//! Pure. Explains the records that a reader has missed, although the cluster had kept its promise: they were deleted
//! before it reached them, or it passed them.

use super::{Affected, Explainer, Finding, chain::Chain};
use client::{
    PartitionName,
    decision::{ClientDecision, ResetReason},
};
use history::outcomes::Measurements;
use metadata::config::{broker_keys, topic_keys};
use protocol::ids::Offset;
use scenario::{AdminOperation, DeliverySemantics};
use sim::{recording::causes::decisions::Dated, time::SimTime};
use std::{ops::Range, time::Duration};

impl Explainer<'_> {
    /// Explains records that were deleted before their reader had reached them.
    pub(super) fn expiry(&self, expired: &Affected<'_>, finding: Finding, measured: &Measurements) -> Finding {
        let record = expired.records[0];
        let sent_at = SimTime::from_nanos(record.sent_at);
        let reader = &expired.reader;
        if let Some((topic, at)) = self.deletion_of(expired) {
            let mut chain = self.hindrance(expired, sent_at..at, measured);
            chain.event(at, format!("the operator deletes topic {topic}"));
            chain.remark(at, format!("{reader} has not reached them"));
            return Finding { at_seconds: self.seconds(at), ..self.caused_by(finding, &chain) };
        }
        let Some(deleted_at) = record.known_offset().and_then(|offset| self.causes.deleted_at(expired.tp, offset))
        else {
            if record.known_offset().is_none() || self.ledger.compaction.history(expired.tp).is_none() {
                return Finding { cause: format!("{reader} had not reached them when they were deleted."), ..finding };
            }
            let cause = format!(
                "{reader} was further behind than delete.retention.ms, so log compaction removed tombstones for values \
                 that it had processed."
            );
            return Finding { cause, settings: vec![topic_keys::DELETE_RETENTION_MS.name().to_owned()], ..finding };
        };

        let mut chain = self.hindrance(expired, sent_at..deleted_at, measured);
        self.add_deletion(&mut chain, expired, deleted_at);
        chain.remark(deleted_at, format!("{reader} has not reached it"));
        Finding { at_seconds: self.seconds(deleted_at), ..self.caused_by(finding, &chain) }
    }

    /// Returns the steps that have kept the reader of some records from their partition for most of a period.
    fn hindrance(&self, affected: &Affected<'_>, period: Range<SimTime>, measured: &Measurements) -> Chain {
        let mut chain = Chain::default();
        if let Some(reader) = &affected.records[0].reader {
            let mut waits = self.reader_waits(reader, &affected.name, &period, measured);
            waits.retain(|wait| wait.chain.has_events());
            chain.include_steps(&Chain::of_most(&waits, &period));
            chain.end_at(period.end);
        }
        chain
    }

    /// Adds the deletion of the first of some records. A broker does not report why it advances the log start
    /// offset, so the step has each cause that the topic's configs and the timeline allow.
    fn add_deletion(&self, chain: &mut Chain, affected: &Affected<'_>, at: SimTime) {
        let lowest = |key| {
            let values = self.ledger.configs().all_topic_values(affected.tp.topic_id, key);
            values.into_iter().filter_map(|value: i64| u64::try_from(value).ok()).min()
        };
        let sent_at = SimTime::from_nanos(affected.records[0].sent_at);
        let age = at.saturating_since(sent_at) + self.ledger.setup.timestamp_spread;
        let is_requested =
            |operation: &AdminOperation| matches!(operation, AdminOperation::Delete(name, _) if *name == affected.name);

        let mut causes = Vec::new();
        if let Some(limit_ms) = lowest(topic_keys::RETENTION_MS).filter(|ms| Duration::from_millis(*ms) <= age) {
            chain.setting(topic_keys::RETENTION_MS.name());
            causes.push(format!("it is older than retention.ms={limit_ms}"));
        }
        if let Some(limit) = lowest(topic_keys::RETENTION_BYTES) {
            chain.setting(topic_keys::RETENTION_BYTES.name());
            causes.push(format!("the log is larger than retention.bytes={limit}"));
        }
        if self.scenario.operations().any(is_requested) {
            causes.push("an operator has sent DeleteRecords".to_owned());
        }

        let because = if causes.is_empty() { String::new() } else { format!(": {}", causes.join(", or ")) };
        chain.event(at, format!("the leader of {} deletes the first of them{because}", affected.name));
    }

    /// Explains records that a reader has passed without processing them.
    pub(super) fn skipped(&self, skipped: &Affected<'_>, finding: Finding, measured: &Measurements) -> Finding {
        if let Some(cause) = self.skipped_by_library(skipped) {
            return Finding { cause, ..finding };
        }
        let Some((reset, reason)) = self.reset_past(skipped) else {
            return Finding { cause: self.why_skipped_without_reset(skipped), ..finding };
        };

        let record = skipped.records[0];
        let sent_at = SimTime::from_nanos(record.sent_at);
        let mut chain = self.hindrance(skipped, sent_at..reset.at, measured);
        if let Some(key) = reset.what.setting() {
            chain.setting(key);
        }
        match reason {
            ResetReason::NoCommittedOffset => {
                if let Some(group) = skipped.group {
                    let is_recreated = self.ledger.reads.has_read_same_name_topic(group, &record.partition);
                    self.add_missing_offset(&mut chain, (group, &skipped.name), reset.at, is_recreated);
                }
            }
            ResetReason::OutOfRange(position) => match self.causes.deleted_at(skipped.tp, position) {
                Some(at) if at <= reset.at => {
                    chain.event(at, format!("the leader of {} deletes the record at offset {position}", skipped.name));
                }
                _ if self.ledger.losses.has_loss(skipped.tp) => {
                    chain.remark(reset.at, "the log has lost records that had been read");
                }
                _ => {}
            },
        }
        self.add_creation(&mut chain, skipped.tp);
        chain.event(reset.at, self.client_clause(reset));
        Finding { at_seconds: self.seconds(reset.at), ..self.caused_by(finding, &chain) }
    }

    /// Returns the reset that has moved a reader's position past the first of its skipped records.
    fn reset_past(&self, skipped: &Affected<'_>) -> Option<(&Dated<ClientDecision>, ResetReason)> {
        let record = skipped.records[0];
        let hosts = self.hosts_of(record.reader.as_ref()?);
        let is_passed = |to: Offset, reason: ResetReason| match (record.known_offset(), reason) {
            // A position beyond the end of a truncated log moves backwards, and still passes the new records.
            (Some(offset), ResetReason::OutOfRange(from)) if from <= to => (from..to).contains(&offset),
            (Some(offset), _) => offset < to,
            (None, _) => true,
        };
        self.causes.decisions.clients.iter().find_map(|decision| {
            let ClientDecision::PositionReset { partition, to, reason, .. } = &decision.what else { return None };
            let is_own = *partition == skipped.name && hosts.contains(&decision.host);
            let is_later = decision.at.as_nanos() >= record.sent_at;
            (is_own && is_later && is_passed(*to, *reason)).then_some((decision, *reason))
        })
    }

    /// Explains why a group had no committed offset for a partition at a time, if it has ever had one.
    pub(super) fn add_missing_offset(
        &self,
        chain: &mut Chain,
        (group, partition): (&str, &PartitionName),
        at: SimTime,
        is_topic_recreated: bool,
    ) {
        let deletions = self.causes.decisions.offset_deletions.get(&(group.to_owned(), partition.clone()));
        if let Some(deleted_at) = deletions.into_iter().flatten().rfind(|deleted_at| **deleted_at <= at) {
            let key = broker_keys::OFFSETS_RETENTION_MINUTES;
            let mut clause = format!("the coordinator deletes the offset of group {group} for {partition}");
            let minutes = self.ledger.configs().all_broker_values(key).into_iter().min();
            // An offset also goes with its topic.
            if let Some(minutes) = minutes
                && *deleted_at >= SimTime::START + Duration::from_secs(60 * minutes)
                && !is_topic_recreated
            {
                chain.setting(key.name());
                clause += &format!(": it has expired ({}={minutes})", key.name());
            }
            chain.event(*deleted_at, clause);
        } else if self.ledger.metadata.offsets_partition(group).is_some_and(|tp| self.ledger.losses.has_loss(tp)) {
            chain.setting("offsets.topic.replication.factor");
            chain.remark(at, format!("the partition of __consumer_offsets that stores group {group} has lost records"));
        }
    }

    fn why_skipped_without_reset(&self, skipped: &Affected<'_>) -> String {
        let mut members = self.scenario.group_workloads().filter(|load| Some(load.group().as_str()) == skipped.group);
        if self.is_created_again(skipped.tp) {
            "The topic was deleted and created again, and the reader kept its position from the old one.".to_owned()
        } else if self.ledger.losses.has_loss(skipped.tp) {
            "The log lost records that had been read, and new records took their offsets below the reader's position."
                .to_owned()
        } else if members.any(|load| load.delivers == DeliverySemantics::AtMostOnce) {
            "The members commit before they process.".to_owned()
        } else if skipped.records[0].transaction.is_some() {
            self.why_broken()
        } else {
            String::new()
        }
    }
}
