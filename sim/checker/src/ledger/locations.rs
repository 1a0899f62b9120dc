//! Pure. Selects the log that the ledger models when a broker has two logs of one partition.
//!
//! The ledger and the invariants follow the log that the broker uses. A *second log* is the target of a move between
//! log directories, or is left behind on a disk that was away while the broker created the replica anew. The broker
//! opens both at its next start, and the ledger changes to the second one only if the broker does.

use crate::event::{ClusterEvent, DiskChange, observed::AnyEvent};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, TopicPartition};
use storage::event::LogEvent;

/// An event that the observers of a run receive in place of a log's event, or before another event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutedEvent {
    /// An event of the log in use.
    Log(LogEvent),
    /// A change of the log in use, or an event of a future replica.
    Simulator(ClusterEvent),
}

impl RoutedEvent {
    /// Wraps the event of a future replica, so that no observer takes it for one of the log in use.
    pub fn of_future_log(broker: BrokerId, event: &LogEvent) -> Self {
        Self::Simulator(ClusterEvent::FutureLog { broker: broker.0, event: event.clone() })
    }
}

/// The log directories that hold one broker's logs of one partition.
#[derive(Default)]
struct Locations {
    current: Option<String>,
    second: Option<String>,
    /// Whether this incarnation has opened the current log.
    is_open: bool,
    /// Whether a move is about to open its copy under the name of the log.
    is_frozen: bool,
    /// The events with which this incarnation has loaded the second log.
    held_back: Vec<LogEvent>,
}

impl Locations {
    fn swap(&mut self) {
        std::mem::swap(&mut self.current, &mut self.second);
    }

    fn use_second(&mut self, (broker, tp): (BrokerId, TopicPartition)) -> Vec<RoutedEvent> {
        self.swap();
        self.is_open = true;
        let loaded = std::mem::take(&mut self.held_back).into_iter().map(RoutedEvent::Log);
        std::iter::once(changed(broker, DiskChange::SecondLogUsed(tp))).chain(loaded).collect()
    }
}

fn changed(broker: BrokerId, change: DiskChange) -> RoutedEvent {
    RoutedEvent::Simulator(ClusterEvent::DiskChanged { broker: broker.0, change })
}

/// The locations of all logs, for brokers with several log directories.
#[derive(Default)]
pub struct LogLocations {
    logs: SortedMap<(BrokerId, TopicPartition), Locations>,
    /// The log directory of each log in a broker's backup. After a restore, the broker may start without it.
    backups: SortedMap<BrokerId, Vec<(TopicPartition, Option<String>)>>,
    /// The brokers that are loading their logs.
    loading: SortedSet<BrokerId>,
}

impl LogLocations {
    /// Returns whether a log of the partition in this log directory is not the one that its broker uses.
    pub fn is_second_log(&self, tp: TopicPartition, log_directory: &str) -> bool {
        self.logs.iter().any(|((_, of), log)| *of == tp && log.second.as_deref() == Some(log_directory))
    }

    /// Returns what the observers receive for an event of a log in `log_directory`.
    pub fn route(
        &mut self,
        broker: BrokerId,
        (log_directory, is_future): (String, bool),
        event: &LogEvent,
    ) -> Vec<RoutedEvent> {
        let tp = AnyEvent::Log(event).replica_partition().expect("a log belongs to a partition");
        let log = self.logs.entry((broker, tp)).or_default();
        let here = Some(log_directory);
        let is_loading = self.loading.contains(&broker);
        let is_opened = matches!(event, LogEvent::Opened { .. });
        let mut routed = Vec::new();
        if is_future {
            if is_opened && log.current != here {
                log.second = here;
            }
            return vec![RoutedEvent::of_future_log(broker, event)];
        } else if log.current == here {
            log.is_open |= is_opened;
            log.current.take_if(|_| matches!(event, LogEvent::Deleted { .. }));
        } else if is_loading && (log.current.is_some() || log.second == here) {
            log.second = here;
            log.held_back.push(event.clone());
            return routed;
        } else if is_opened && !log.is_frozen {
            if log.current.is_some() {
                log.swap();
                let changes = [DiskChange::LogLeftBehind(tp), DiskChange::DirectoryLost(vec![tp])];
                routed.extend(changes.map(|change| changed(broker, change)));
            }
            log.second.take_if(|second| Some(&*second) == here.as_ref());
            (log.current, log.is_open) = (here, true);
        } else if log.current.is_some() {
            return routed;
        }
        routed.push(RoutedEvent::Log(event.clone()));
        routed
    }

    /// Follows any other event, and returns what the observers receive before it.
    pub fn observe(&mut self, broker: BrokerId, event: AnyEvent<'_>) -> Vec<RoutedEvent> {
        match event {
            AnyEvent::Replica(ReplicaEvent::Directory { partition, action }) => {
                let log = self.logs.entry((broker, *partition)).or_default();
                match action {
                    DirectoryAction::Frozen => log.is_frozen = true,
                    DirectoryAction::Unfrozen => log.is_frozen = false,
                    DirectoryAction::Moved => log.swap(),
                    DirectoryAction::DuplicateQuarantined { log_directory } => {
                        if log.current.as_ref() == Some(log_directory) {
                            return log.use_second((broker, *partition));
                        }
                        log.held_back.clear();
                    }
                    _ => {}
                }
            }
            AnyEvent::Replica(
                ReplicaEvent::Registered { .. }
                | ReplicaEvent::MetadataApplied { .. }
                | ReplicaEvent::MetadataSnapshot { .. },
            ) if self.loading.remove(&broker) => {
                let only_second = self.of(broker).filter(|(_, log)| !log.is_open && !log.held_back.is_empty());
                return only_second.flat_map(|(tp, log)| log.use_second((broker, tp))).collect();
            }
            AnyEvent::Log(LogEvent::Deleted { partition }) => self.forget(broker, &[*partition]),
            AnyEvent::Simulator(event) => self.cluster_event(event),
            _ => {}
        }
        Vec::new()
    }

    fn cluster_event(&mut self, event: &ClusterEvent) {
        match event {
            ClusterEvent::Started { broker } => {
                self.loading.insert(BrokerId(*broker));
                for (_, log) in self.of(BrokerId(*broker)) {
                    (log.is_open, log.is_frozen, log.held_back) = (false, false, Vec::new());
                }
            }
            ClusterEvent::DiskReplaced { broker } => self.logs.retain(|(id, _), _| id.0 != *broker),
            ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsBackedUp } => {
                let backup = self.of(BrokerId(*broker)).map(|(tp, log)| (tp, log.current.clone())).collect();
                self.backups.insert(BrokerId(*broker), backup);
            }
            ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored } => {
                self.logs.retain(|(id, _), _| id.0 != *broker);
                for (tp, current) in self.backups.remove(&BrokerId(*broker)).unwrap_or_default() {
                    self.logs.insert((BrokerId(*broker), tp), Locations { current, ..Locations::default() });
                }
            }
            ClusterEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(partitions) } => {
                self.forget(BrokerId(*broker), partitions);
            }
            _ => {}
        }
    }

    /// Notes that the logs in use are gone.
    fn forget(&mut self, broker: BrokerId, partitions: &[TopicPartition]) {
        self.of(broker).filter(|(tp, _)| partitions.contains(tp)).for_each(|(_, log)| log.current = None);
    }

    fn of(&mut self, broker: BrokerId) -> impl Iterator<Item = (TopicPartition, &mut Locations)> {
        self.logs.iter_mut().filter(move |((id, _), _)| *id == broker).map(|((_, tp), log)| (*tp, log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::orders;
    use protocol::ids::Offset;

    const BROKER: BrokerId = BrokerId(1);

    fn opened(end: i64) -> LogEvent {
        let log_start_offset = Offset::ZERO;
        let log_end_offset = Offset(end);
        LogEvent::Opened { partition: orders(), log_start_offset, log_end_offset, truncated_bytes: 0 }
    }

    #[test]
    fn restored_log_is_left_behind_when_broker_starts_without_its_directory() {
        let mut locations = LogLocations::default();
        locations.route(BROKER, ("old".into(), false), &opened(4));
        for change in [DiskChange::PartitionsBackedUp, DiskChange::PartitionsRestored] {
            locations.observe(BROKER, AnyEvent::Simulator(&ClusterEvent::DiskChanged { broker: 1, change }));
            let created = locations.route(BROKER, ("new".into(), false), &opened(0));
            assert_eq!(created[0], changed(BROKER, DiskChange::LogLeftBehind(orders())));
        }
    }

    #[test]
    fn ledger_changes_to_returned_log_only_when_broker_keeps_it() {
        for (quarantined, is_changed) in [("old", false), ("new", true)] {
            let mut locations = LogLocations::default();
            assert_eq!(locations.route(BROKER, ("old".into(), false), &opened(0)).len(), 1);
            let created = locations.route(BROKER, ("new".into(), false), &opened(0));
            assert_eq!(created[0], changed(BROKER, DiskChange::LogLeftBehind(orders())));
            locations.observe(BROKER, AnyEvent::Simulator(&ClusterEvent::Started { broker: 1 }));
            assert_eq!(locations.route(BROKER, ("old".into(), false), &opened(9)), []);
            assert_eq!(locations.route(BROKER, ("new".into(), false), &opened(4)), [RoutedEvent::Log(opened(4))]);
            let action = DirectoryAction::DuplicateQuarantined { log_directory: quarantined.into() };
            let event = ReplicaEvent::Directory { partition: orders(), action };
            let routed = locations.observe(BROKER, AnyEvent::Replica(&event));
            assert_eq!(routed.contains(&RoutedEvent::Log(opened(9))), is_changed);
            assert!(locations.is_second_log(orders(), quarantined));
        }
    }
}
