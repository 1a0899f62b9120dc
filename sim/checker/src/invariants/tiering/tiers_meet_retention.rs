//! Pure. Once a leader and the object store have been free of faults for long enough:
//!
//! - The leader has the manifest that the store has, and its folder has no orphan (KAFKA-17428).
//! - An idle log has no local record that exceeds `local.retention.ms` (KAFKA-15272), no record at all that exceeds
//!   `retention.ms`, and no object that `retention.bytes` would delete.
//!
//! `background_work_is_done` checks that the followers adopt the local start offset.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Guarantee, ServedLog},
    time::{SECOND, SimTime, whole_millis},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::config::{TopicKey, broker_keys, topic_keys};
use protocol::ids::TopicPartition;
use std::time::Duration;
use storage::remote::{ObjectId, RemoteTier};

/// Looks at the partitions that a broker leads whenever it is inspected.
pub const INVARIANT: Invariant = Invariant {
    name: "tiers_meet_retention",
    description: "without faults, both tiers meet their retention and the object store keeps no orphan",
    tier: Tier::Promptness,
    needs: &[Guarantee::MetadataHistory, Guarantee::TrueClocks],
    ..Invariant::stateful::<TiersMeetRetention>(&[EventKind::Inspection, EventKind::Replica])
};

#[derive(Default)]
struct TiersMeetRetention {
    /// When the high watermark of each tiered partition has last moved.
    active_at: SortedMap<TopicPartition, SimTime>,
    /// When an inspection has first found each object unlisted.
    unlisted_at: SortedMap<ObjectId, SimTime>,
}

/// Returns the time for one pass, in which a segment rolls, is flushed, is copied and is deleted.
fn pass_time(ledger: &Ledger, log: ServedLog<'_>) -> Duration {
    let retention = ledger.configs().broker_value(log.broker, broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS);
    let task = ledger.configs().broker_value(log.broker, broker_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS);
    2 * (retention + task) + 6 * SECOND
}

/// Returns the value of a limit, unless it has none or is changing.
fn limit(ledger: &Ledger, log: ServedLog<'_>, key: TopicKey<i64>) -> Option<i64> {
    let values = ledger.configs().recent_topic_values(log.broker, log.tp.topic_id, key);
    values.first().copied().filter(|first| *first >= 0 && values.iter().all(|value| value == first))
}

fn check_idle_log(ledger: &Ledger, log: ServedLog<'_>, tier: &RemoteTier) -> Result<(), String> {
    let end = log.replica.log_end_offset;
    let Some(committed) = ledger.committed.get(log.tp).filter(|_| *log.last_stable_offsets().start() == end) else {
        return Ok(());
    };
    let written = committed.log.all().iter().filter_map(|batch| ledger.written.get(log.tp, batch));
    let newest_ms = written.map(|written| written.header.max_timestamp.0).max().unwrap_or(0);
    let now_ms = ledger.wall_ms(log.broker);
    let age_ms = now_ms.saturating_sub(newest_ms);
    let overdue_ms = age_ms.saturating_sub(whole_millis(pass_time(ledger, log)) as i64);

    let starts = [
        (topic_keys::LOCAL_RETENTION_MS, log.replica.log_start_offset),
        (topic_keys::RETENTION_MS, tier.log_start_offset()),
    ];
    for (key, start) in starts {
        if start < end && limit(ledger, log, key).is_some_and(|limit_ms| overdue_ms > limit_ms) {
            return Err(format!("keeps offset {start} beyond {key}"));
        }
    }
    let later_bytes: u64 = tier.manifest().objects.iter().skip(1).map(|object| object.batch_bytes).sum();
    if limit(ledger, log, topic_keys::RETENTION_BYTES).is_some_and(|limit| later_bytes as i64 > limit) {
        return Err("keeps an object beyond retention.bytes".to_owned());
    }
    Ok(())
}

impl TiersMeetRetention {
    fn check_leader(&mut self, ledger: &Ledger, log: ServedLog<'_>) -> Result<(), String> {
        let pass = pass_time(ledger, log);
        let calm =
            ledger.undisturbed(ledger.objects.healthy_since()).with_leader(log.broker, log.tp).with_same_metadata();
        if ledger.now <= calm.since + pass || ledger.setup.has_heavy_load {
            return Ok(());
        }
        let manifest = ledger.objects.manifest(log.tp).filter(|manifest| manifest.leader_epoch == log.leader_epoch);
        let (Some(tier), Some(manifest)) = (&log.replica.tier, manifest) else {
            return Err("has not claimed the manifest".to_owned());
        };

        let referenced = manifest.referenced();
        for (id, object) in ledger.objects.of(log.tp).filter(|(id, _)| !referenced.contains(*id)) {
            // The pause between two listings doubles, so it is shorter than the time for which the broker has led.
            let listed_by = object.written_at + object.written_at.saturating_since(log.replica.elected_at);
            let since = listed_by.max(*self.unlisted_at.entry(*id).or_insert(ledger.now));
            if ledger.now > since + pass {
                return Err(format!("has not deleted the orphan {id}"));
            }
        }

        let is_idle = self.active_at.get(&log.tp).is_none_or(|at| ledger.now > *at + pass);
        if is_idle && !log.has_unknown_remote_tier() { check_idle_log(ledger, log, tier) } else { Ok(()) }
    }
}

impl Check for TiersMeetRetention {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let ledger = &*ledger;
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, .. })
                if ledger.objects.manifest(*partition).is_some() =>
            {
                self.active_at.insert(*partition, observed.at);
            }
            AnyEvent::Inspection(_) => {
                let partitions = ledger.metadata.image.partitions().map(|(tp, _)| tp);
                for tp in partitions.filter(|tp| ledger.is_tiered(*tp)) {
                    if let Some(log) = ServedLog::find(ledger, broker, tp) {
                        self.check_leader(ledger, log)
                            .map_err(|reason| failure!(Replica(broker, tp), "{tp}: broker {broker} {reason}"))?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Inspection;
    use crate::invariants::fixture::{Fixture, assert_violation, tiers::manifest};
    use metadata::record::ConfigResource;
    use storage::remote::Manifest;

    fn serving(manifest: Manifest) -> Fixture {
        Fixture::new(INVARIANT).tiered().commit_tiered_batch().upload(0).write_manifest(&manifest).load_tier(manifest)
    }

    fn much_later(fixture: Fixture) -> Result<(), String> {
        let inspection = Inspection::Disks(Vec::new());
        fixture.wait(1_000).inspect(1, &inspection).wait(1_000).inspect(1, &inspection).verdict
    }

    fn with(fixture: Fixture, key: &str, value: &str) -> Fixture {
        fixture.configure(ConfigResource::Topic("orders".into()), key, Some(value)).publish_metadata(1)
    }

    #[test]
    fn orphan_must_be_deleted() {
        let unlisted = || with(serving(Manifest::default()), "retention.ms", "-1");
        assert_eq!(much_later(unlisted().delete_object()), Ok(()));
        assert_violation(much_later(unlisted()), "has not deleted the orphan");
    }

    #[test]
    fn idle_log_must_be_offloaded() {
        let listed = || with(with(serving(manifest()), "retention.ms", "-1"), "local.retention.ms", "1");
        assert_eq!(much_later(listed().offload()), Ok(()));
        assert_violation(much_later(listed()), "beyond local.retention.ms");
    }
}
