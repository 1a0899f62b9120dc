//! Pure. Explains why a share group has given up records, skipped them, or received them again.

use super::{Affected, Explainer, Finding};
use history::outcomes::{MeasuredRecord, OutcomeName};
use metadata::config::{group_keys, share::check_dead_letter_topic};
use protocol::wording::{counted, counted_as, plural};
use scenario::{DEAD_LETTER_TOPIC, ShareWorkload, TimeSpan};
use sim::{
    recording::shares::ShareGroupTrace,
    time::{SimTime, in_seconds},
};

impl Explainer<'_> {
    /// Adds the cause to a finding about a share group, unless the explanation for any reader applies.
    pub(super) fn of_share_group(
        &self,
        affected: &Affected<'_>,
        all: &[MeasuredRecord],
        finding: &Finding,
    ) -> Option<Finding> {
        let group = affected.group?;
        let trace = self.causes.share_groups.get(group)?;
        let own = Vec::from_iter(all.iter().filter(|record| record.reader == affected.records[0].reader));
        let mut sentences = match finding.outcome {
            OutcomeName::Skipped => vec![self.why_never_delivered(affected, trace)],
            OutcomeName::Redelivered => self.why_redelivered(group, trace),
            OutcomeName::GivenUp | OutcomeName::DeadLettered => self.why_given_up(group, trace, &own),
            _ => return None,
        };
        if finding.outcome == OutcomeName::GivenUp {
            sentences.push(match self.scenario.group_config(group, DEAD_LETTER_TOPIC).filter(|it| !it.is_empty()) {
                Some(topic) => {
                    let mut nodes = self.ledger.setup.node_properties.values();
                    match nodes.find_map(|node| check_dead_letter_topic(&self.ledger.metadata.image, node, topic).err())
                    {
                        Some(reason) => format!("The dead letters wait, because {reason}."),
                        None => format!(
                            "The dead-letter topic {topic} has refused or lost {}: check its max.message.bytes, \
                             cleanup.policy, retention and replicas.",
                            plural(own.len(), "it", "them")
                        ),
                    }
                }
                None => format!("Group {group} has no dead-letter topic."),
            });
        }
        let last = trace.deliveries.get(&affected.records[0].tag).map(|(_, at)| self.seconds(*at));
        Some(Finding { cause: sentences.join(" "), at_seconds: last.unwrap_or(finding.at_seconds), ..finding.clone() })
    }

    fn why_given_up(&self, group: &str, trace: &ShareGroupTrace, records: &[&MeasuredRecord]) -> Vec<String> {
        let limit = self.scenario.share_limit(group, group_keys::SHARE_DELIVERY_COUNT_LIMIT);
        let count = |kind| records.iter().filter(|record| trace.poison.get(&record.tag).copied() == kind).count();
        let [rejected, exhausted, sound] = [Some(true), Some(false), None].map(count);
        let [of_rejected, of_exhausted] = [rejected, exhausted].map(|count| counted(count, "poison record"));
        let of_sound = counted_as(sound, "record that is not poison", "records that are not poison");
        let or_reset = if trace.reset_at.is_some() { ", or an operator reset the group" } else { "" };
        let all = [
            (rejected, format!("Members rejected {of_rejected}.")),
            (exhausted, format!("{of_exhausted} reached the limit of {limit} deliveries{or_reset}.")),
            (sound, format!("{of_sound} reached the limit of {limit} deliveries{or_reset}.")),
        ];
        let reasons = if sound > 0 { self.why_redelivered(group, trace) } else { Vec::new() };
        all.into_iter().filter(|(count, _)| *count > 0).map(|(_, sentence)| sentence).chain(reasons).collect()
    }

    fn why_redelivered(&self, group: &str, trace: &ShareGroupTrace) -> Vec<String> {
        let times = |all: &[SimTime]| {
            Some(format!("{}, {}", counted(all.len(), "time"), self.period(*all.first()?, *all.last()?)))
        };
        let lock_key = group_keys::SHARE_RECORD_LOCK_DURATION_MS;
        let lock = TimeSpan::millis(self.scenario.share_limit(group, lock_key.in_millis()));
        let mut members = self.scenario.share_workloads().filter(|load| load.group() == group);
        let slow = members.find(|load| load.is_slow() && !load.renews).filter(|_| trace.longest_hold > lock.0);
        let released = trace.poison.values().filter(|is_rejected| !**is_rejected).count();
        let all = [
            times(&trace.crashes)
                .map(|times| format!("Members crashed {times}, and all records that they held returned.")),
            (released > 0 && trace.crashes.is_empty())
                .then(|| format!("Members released {}.", counted(released, "poison record"))),
            times(&trace.lost_locks).map(|times| format!("Members acknowledged after they had lost the lock {times}.")),
            slow.map(|load| {
                format!(
                    "At {} for each record, one poll took up to {:.1} s, but {lock_key} allows {lock}.",
                    load.processing_time,
                    in_seconds(trace.longest_hold)
                )
            }),
            trace.reset_at.map(|at| format!("At {} an operator reset or deleted the group's offsets.", self.time(at))),
        ];
        let mut sentences = Vec::from_iter(all.into_iter().flatten());
        if !self.causes.faults.is_empty() {
            sentences.push(
                "A record returns if its member, its connection or its leader fails before it is accepted.".into(),
            );
        }
        sentences
    }

    fn why_never_delivered(&self, skipped: &Affected<'_>, trace: &ShareGroupTrace) -> String {
        let starts_late = |load: &ShareWorkload| {
            let reset = self.scenario.group_config(&load.group(), group_keys::SHARE_AUTO_OFFSET_RESET.name());
            load.churn && Some(load.group().as_str()) == skipped.group && reset != Some("earliest")
        };
        match trace.reset_at {
            Some(at) => format!("At {} an operator reset or deleted the group's offsets.", self.time(at)),
            None if self.ledger.losses.has_loss(skipped.tp) => {
                "The log lost records that the group had finished, and new records took their offsets.".into()
            }
            None if self.scenario.share_workloads().any(starts_late) => {
                "The group had no start offset, and share.auto.offset.reset passed the records before it joined.".into()
            }
            None if !self.ledger.guarantees.is_all_durable() => {
                "The faults may have destroyed the state of the group.".into()
            }
            None => "No member received them. A delivery counts towards the limit even if its response is lost.".into(),
        }
    }
}
