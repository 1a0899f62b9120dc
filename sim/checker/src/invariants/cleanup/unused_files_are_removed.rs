//! Pure. A running broker removes the files that it no longer needs (`LogManager.deleteLogs`,
//! `LocalLog.deleteSegmentFiles`, `ProducerStateManager.removeStraySnapshots`):
//!
//! | What | Must be gone after |
//! |---|---|
//! | A segment below the log start offset | `log.retention.check.interval.ms` |
//! | A `.deleted` file or a `-delete` directory | `file.delete.delay.ms`, at the highest value that it has had |
//! | A `-stray` directory | `log.stray.retention.ms` and a retention check, if no clock has had a fault |
//! | The log of a replica that is not assigned, or that has moved to another disk | at once |
//! | A `-future` directory whose move has ended | at once |
//! | A `.cleaned` or `.swap` file | at once |
//! | An index or a producer snapshot without its segment | at once |
//!
//! As in Kafka, one snapshot without a segment may stay: that of the last clean shutdown.
//!
//! Each deadline has some slack, and starts again after a fault on the broker. Failed disks and the files of a damaged
//! log are left out, and so is the copy for a repair while its replica is assigned.

use super::retention_interval;
use crate::{
    event::{InspectedDirectory, Inspection, segment_base},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict, operations::config_span},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use metadata::{
    config::{broker_keys, topic_keys},
    record::Record,
};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::time::Duration;
use storage::{directory::parse_name, event::LogEvent};

/// Detects leaks of disk space.
pub const INVARIANT: Invariant = Invariant {
    name: "unused_files_are_removed",
    description: "a broker removes the files of deleted segments, removed replicas and abandoned copies",
    ..Invariant::stateful::<UnusedFilesAreRemoved>(&[
        EventKind::Inspection,
        EventKind::Log,
        EventKind::Replica,
        EventKind::Controller,
    ])
};

/// The default of `file.delete.delay.ms`.
const BROKER_DELAY_KEY: &str = "log.segment.delete.delay.ms";
/// The interval at which a broker looks at the logs that it has failed to open.
const UNOPENED_INTERVAL: Duration = Duration::from_secs(60);

/// Why a file or a directory must go.
#[derive(Clone, Copy)]
enum Garbage {
    BelowLogStart,
    Deleted,
    Quarantined,
    UnusedLog,
    AbandonedCopy,
    OfCleaner,
    WithoutSegment,
}

impl Garbage {
    fn description(self) -> &'static str {
        match self {
            Self::BelowLogStart => "is below the log start offset",
            Self::Deleted => "it has marked as deleted",
            Self::Quarantined => "it has quarantined",
            Self::UnusedLog => "no replica uses",
            Self::AbandonedCopy => "belongs to no move",
            Self::OfCleaner => "the cleaner has left behind",
            Self::WithoutSegment => "belongs to no segment",
        }
    }

    /// Returns how long a broker may keep it.
    fn lifetime(self, ledger: &Ledger, delete_delay: Duration) -> Duration {
        match self {
            Self::BelowLogStart => retention_interval(ledger),
            Self::Deleted => delete_delay,
            Self::Quarantined => {
                let (lowest_ms, highest_ms) = ledger.setup.property_range(broker_keys::LOG_STRAY_RETENTION_MS);
                let expires = lowest_ms >= 0 && !ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks);
                config_span(if expires { highest_ms.unsigned_abs() } else { u64::MAX }) + retention_interval(ledger)
            }
            Self::UnusedLog if ledger.health.has_corruption => UNOPENED_INTERVAL,
            Self::UnusedLog | Self::AbandonedCopy | Self::OfCleaner | Self::WithoutSegment => Duration::ZERO,
        }
    }
}

/// Returns the longest delay for deletions in the properties of any node.
fn static_delete_delay(ledger: &Ledger) -> Duration {
    let mut longest = Duration::ZERO;
    for properties in ledger.setup.node_properties.values() {
        let delay_ms = properties.get(BROKER_DELAY_KEY).and_then(|property| property.value.parse().ok());
        longest = longest.max(delay_ms.map_or_else(|| topic_keys::FILE_DELETE_DELAY_MS.default_value(), config_span));
    }
    longest
}

#[derive(Default)]
struct UnusedFilesAreRemoved {
    /// Since when each path of each broker has been garbage in every inspection.
    found_at: SortedMap<BrokerId, SortedMap<String, SimTime>>,
    /// The longest delay for deletions that the metadata has had, also for a topic that is gone.
    dynamic_delete_delay: Duration,
    /// The replicas that are moving to another log directory.
    moving: SortedSet<(BrokerId, TopicPartition)>,
}

impl Check for UnusedFilesAreRemoved {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let Some((_, Record::Config { name, value: Some(value), .. }, _)) = &ledger.metadata.new_record
            && [topic_keys::FILE_DELETE_DELAY_MS.name(), BROKER_DELAY_KEY].contains(&name.as_str())
            && let Ok(delay_ms) = value.parse()
        {
            self.dynamic_delete_delay = self.dynamic_delete_delay.max(config_span(delay_ms));
        }

        let broker = observed.broker;
        match observed.event {
            AnyEvent::Inspection(Inspection::Disks(directories)) => return self.judge(ledger, broker, directories),
            AnyEvent::Log(LogEvent::Cleaned { partition, from, to, .. }) => {
                // Each pass of the cleaner uses the names of these segments' files again.
                if let Some((topic, _)) = ledger.metadata.incarnation_of(partition.topic_id) {
                    let directory = format!("/{topic}-{}/", partition.partition);
                    let is_reused =
                        |path: &str| offset_in(path, &directory).is_some_and(|base| (*from..*to).contains(&base));
                    self.found_at.entry(broker).or_default().retain(|path, _| !is_reused(path));
                }
            }
            AnyEvent::Replica(ReplicaEvent::Directory { partition, action }) => match action {
                DirectoryAction::MoveStarted => _ = self.moving.insert((broker, *partition)),
                DirectoryAction::Moved | DirectoryAction::MoveCancelled | DirectoryAction::MoveAborted => {
                    self.moving.remove(&(broker, *partition));
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }
}

impl UnusedFilesAreRemoved {
    fn judge(&mut self, ledger: &Ledger, broker: BrokerId, directories: &[InspectedDirectory]) -> Verdict {
        let mut found = Vec::new();
        for directory in directories {
            let InspectedDirectory { disk, name, files, .. } = directory;
            let Some(tp) = directory.used_by else {
                if let Some(garbage) = self.classify_directory(ledger, broker, directory, directories) {
                    found.push((format!("{disk}/{name}"), garbage));
                }
                continue;
            };
            if let Some(replica) = ledger.nodes.replica(broker, tp)
                && ledger.availability().intact_since(broker, tp) <= ledger.now
            {
                for (file, garbage) in classify_files(files, replica.log_start_offset) {
                    found.push((format!("{disk}/{name}/{file}"), garbage));
                }
            }
        }

        let found_at = self.found_at.entry(broker).or_default();
        let before = std::mem::take(found_at);
        let undisturbed = ledger.undisturbed(SimTime::START).on(&[broker]);
        let delete_delay = static_delete_delay(ledger).max(self.dynamic_delete_delay);
        for (path, garbage) in found {
            let since = before.get(&path).copied().unwrap_or(ledger.now);
            if let Some(late) = undisturbed.after(since).exceeds(garbage.lifetime(ledger, delete_delay)) {
                return fail!(Node(broker), "broker {broker} has kept {path}, which {}, {late}", garbage.description());
            }
            found_at.insert(path, since);
        }
        Ok(())
    }

    /// Classifies a directory that no replica uses.
    fn classify_directory(
        &self,
        ledger: &Ledger,
        broker: BrokerId,
        directory: &InspectedDirectory,
        all: &[InspectedDirectory],
    ) -> Option<Garbage> {
        let name = directory.name.as_str();
        if name.ends_with("-delete") {
            return Some(Garbage::Deleted);
        }
        if name.ends_with("-stray") {
            return Some(Garbage::Quarantined);
        }

        let is_copy = name.ends_with("-future");
        let log_name = if is_copy { name.rsplit_once('.')?.0 } else { name };
        let in_use = all.iter().find(|other| other.name == log_name && other.used_by.is_some());
        let is_needed = match in_use {
            Some(log) => log.disk == directory.disk || self.moving.contains(&(broker, log.used_by?)),
            None => may_be_assigned(ledger, broker, log_name),
        };
        (!is_needed).then_some(if is_copy { Garbage::AbandonedCopy } else { Garbage::UnusedLog })
    }
}

/// Returns the offset in the name of a file, if the file is in this directory.
fn offset_in(path: &str, directory: &str) -> Option<Offset> {
    let (_, file) = path.split_once(directory)?;
    let (stem, _) = file.split_once('.')?;
    stem.parse().ok().map(Offset)
}

/// Returns whether a broker's metadata assigns a log to it, or is too old to tell: it lacks the broker's unfencing.
fn may_be_assigned(ledger: &Ledger, broker: BrokerId, log_name: &str) -> bool {
    let image = ledger.metadata.published_by(broker);
    let own_epoch = ledger.nodes.get(broker).and_then(|node| node.broker_epoch);
    let is_informed = image.broker(broker).is_some_and(|known| known.is_active() && Some(known.epoch) == own_epoch);

    let state = parse_name(log_name).and_then(|(topic, index)| image.topic_by_name(topic)?.partition(index));
    !is_informed || state.is_some_and(|state| state.replicas.contains(&broker))
}

/// Returns the garbage among the files of a log.
fn classify_files(files: &[String], log_start_offset: Offset) -> Vec<(&str, Garbage)> {
    let bases: Vec<Offset> = files.iter().filter_map(|file| segment_base(file)).collect();
    let mut has_shutdown_snapshot = false;
    let mut found = Vec::new();
    for file in files.iter().rev() {
        let Some((stem, suffix)) = file.split_once('.') else { continue };
        let Ok(offset) = stem.parse() else { continue };

        let garbage = match (suffix, bases.binary_search(&Offset(offset))) {
            _ if suffix.ends_with(".deleted") => Garbage::Deleted,
            _ if suffix.ends_with(".cleaned") || suffix.ends_with(".swap") => Garbage::OfCleaner,
            ("log", Ok(at)) if bases.get(at + 1).is_some_and(|end| *end <= log_start_offset) => Garbage::BelowLogStart,
            ("snapshot", Err(_)) if !has_shutdown_snapshot => {
                has_shutdown_snapshot = true;
                continue;
            }
            ("snapshot" | "txnchecksum", Err(_)) => Garbage::WithoutSegment,
            (_, Err(_)) if suffix.ends_with("index") => Garbage::WithoutSegment,
            _ => continue,
        };
        found.push((file.as_str(), garbage));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use metadata::config::Properties;
    use storage::event::AppendOrigin;

    /// Broker 1 has a log that starts at offset 1.
    fn started() -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 0, AppendOrigin::Leader);
        let next = fixture.ledger.metadata.image.offset();
        fixture = fixture.replica(1, ReplicaEvent::MetadataImage { next, digest: 0 });
        let properties = Properties::new().with("log.stray.retention.ms", "1000").unwrap();
        fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
        fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(1), kept_bytes: Default::default() })
    }

    fn log(files: &[&str]) -> InspectedDirectory {
        let files = files.iter().map(ToString::to_string).collect();
        InspectedDirectory { name: "orders-0".into(), files, used_by: Some(orders()), ..Default::default() }
    }

    fn on_second_disk(name: &str) -> Vec<InspectedDirectory> {
        vec![log(&[]), InspectedDirectory { disk: "second".into(), name: name.into(), ..Default::default() }]
    }

    fn keep(fixture: Fixture, directories: Vec<InspectedDirectory>, seconds: u64) -> Result<(), String> {
        let inspection = Inspection::Disks(directories);
        fixture.inspect(1, &inspection).wait(seconds).inspect(1, &inspection).verdict
    }

    #[test]
    fn check_fails_when_file_outlives_its_deadline() {
        let verdict = |files: &[&str], seconds| keep(started(), vec![log(files)], seconds);
        assert_eq!(verdict(&["0.log.deleted", "1.index", "1.log", "1.snapshot", "2.snapshot"], 60), Ok(()));
        assert_violation(verdict(&["0.log.deleted"], 70), "marked as deleted");
        assert_violation(verdict(&["0.log", "1.log"], 400), "0.log, which is below the log start offset");
        assert_violation(verdict(&["1.log", "1.log.cleaned"], 5), "the cleaner has left behind");
        assert_violation(verdict(&["0.index", "1.log"], 5), "belongs to no segment");
        assert_violation(verdict(&["0.snapshot", "1.log", "2.snapshot"], 5), "0.snapshot, which belongs to no");
    }

    #[test]
    fn deadline_restarts_only_for_the_segments_that_the_cleaner_has_merged() {
        let verdict = |file: &str| {
            let inspection = Inspection::Disks(vec![log(&[file])]);
            let merged = LogEvent::Cleaned { partition: orders(), from: Offset(1), to: Offset(9), batches: Vec::new() };
            started().inspect(1, &inspection).wait(61).log(1, merged).wait(9).inspect(1, &inspection).verdict
        };
        assert_eq!(verdict("5.log.deleted"), Ok(()));
        assert_violation(verdict("9.log.deleted"), "marked as deleted");
    }

    #[test]
    fn check_fails_when_directory_outlives_its_deadline() {
        let verdict = |name, seconds| keep(started(), on_second_disk(name), seconds);
        assert_violation(verdict("orders-0.ab-delete", 70), "marked as deleted");
        assert_violation(verdict("orders-0.ab-stray", 400), "quarantined");
        assert_violation(verdict("orders-0.ab-future", 5), "belongs to no move");
        assert_violation(verdict("orders-0", 5), "no replica uses");
        assert_violation(verdict("gone-0", 5), "no replica uses");
    }

    #[test]
    fn check_accepts_copy_while_its_move_runs() {
        let moving = ReplicaEvent::Directory { partition: orders(), action: DirectoryAction::MoveStarted };
        assert_eq!(keep(started().replica(1, moving), on_second_disk("orders-0.ab-future"), 100), Ok(()));
    }
}
