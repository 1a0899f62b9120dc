//! Pure. The metadata log of a controller does not grow for ever (KIP-630):
//!
//! - Once the controller has applied `metadata.log.max.record.bytes.between.snapshots` of records, it writes a snapshot.
//! - It deletes a closed segment by the second snapshot after it. The first may be too early for the last entries.
//!
//! The check looks at the files, and starts again after a fault on the controller. It does not require the snapshots
//! that the number of entries triggers.

use crate::{
    event::Inspection,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    time::SimTime,
};
use collections::SortedMap;
use metadata::{config::broker_keys, event::ControllerEvent};
use protocol::ids::BrokerId;
use std::time::Duration;

/// Detects controllers that take no snapshots, or keep what a snapshot covers.
pub const INVARIANT: Invariant = Invariant {
    name: "metadata_log_is_trimmed",
    description: "a controller takes snapshots of its metadata, and deletes the segments that they cover",
    ..Invariant::stateful::<MetadataLogIsTrimmed>(&[EventKind::Inspection, EventKind::Controller])
};

#[derive(Default)]
struct MetadataLogIsTrimmed {
    logs: SortedMap<BrokerId, WatchedLog>,
}

/// What the inspections of one controller have shown since its last disturbance.
#[derive(Default)]
struct WatchedLog {
    inspected_at: SimTime,
    snapshot_crc: Option<u32>,
    /// The bytes of the records that it has applied since an inspection first found that snapshot.
    applied_bytes: usize,
    snapshot_due_at: Option<SimTime>,
    /// For each closed segment, when each later snapshot was found.
    closed_segments: SortedMap<String, Vec<SimTime>>,
}

impl Check for MetadataLogIsTrimmed {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let node = observed.broker;
        let log = self.logs.entry(node).or_default();
        match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { record, .. }) => {
                log.applied_bytes += record.encode().len();
                Ok(())
            }
            AnyEvent::Inspection(Inspection::MetadataLog { segments, snapshot_crc }) => {
                if ledger.undisturbed(log.inspected_at).on(&[node]).since > log.inspected_at {
                    *log = WatchedLog::default();
                }
                log.update(ledger, segments, *snapshot_crc);
                log.judge(ledger).map_err(|what| failure!(Node(node), "controller {node} {what}"))
            }
            _ => Ok(()),
        }
    }
}

impl WatchedLog {
    fn update(&mut self, ledger: &Ledger, segments: &[String], snapshot_crc: Option<u32>) {
        self.inspected_at = ledger.now;
        if snapshot_crc != self.snapshot_crc {
            self.snapshot_crc = snapshot_crc;
            self.applied_bytes = 0;
            self.snapshot_due_at = None;
            for snapshots in self.closed_segments.values_mut() {
                snapshots.push(ledger.now);
            }
        }

        let (_, bytes_max) = ledger.setup.property_range(broker_keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS);
        if self.applied_bytes >= bytes_max {
            self.snapshot_due_at.get_or_insert(ledger.now);
        }

        let closed = &segments[..segments.len().saturating_sub(1)];
        self.closed_segments.retain(|path, _| closed.contains(path));
        for path in closed {
            self.closed_segments.entry(path.clone()).or_default();
        }
    }

    fn judge(&self, ledger: &Ledger) -> Result<(), String> {
        if let Some(late) = self.snapshot_due_at.and_then(|due_at| ledger.undisturbed(due_at).exceeds(Duration::ZERO)) {
            return Err(format!("has applied {} bytes, but taken no snapshot {late}", self.applied_bytes));
        }
        for (path, snapshots) in &self.closed_segments {
            if let Some(late) = snapshots.get(1).and_then(|second| ledger.undisturbed(*second).exceeds(Duration::ZERO))
            {
                return Err(format!("has kept {path} after {} later snapshots, {late}", snapshots.len()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};
    use metadata::config::Properties;

    fn files(segments: &[&str], snapshot_crc: Option<u32>) -> Inspection {
        Inspection::MetadataLog { segments: segments.iter().map(ToString::to_string).collect(), snapshot_crc }
    }

    #[test]
    fn check_fails_when_no_snapshot_follows_enough_records() {
        let verdict = |snapshot_crc| {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            let properties = Properties::new().with("metadata.log.max.record.bytes.between.snapshots", "10").unwrap();
            fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);
            fixture.inspect(1, &files(&["1"], None)).wait(5).inspect(1, &files(&["1"], snapshot_crc)).verdict
        };
        assert_eq!(verdict(Some(1)), Ok(()));
        assert_violation(verdict(None), "taken no snapshot");
    }

    #[test]
    fn check_fails_when_closed_segment_outlives_second_snapshot() {
        let verdict = |snapshots: [u32; 4]| {
            let inspect = |fixture: Fixture, crc| fixture.wait(5).inspect(1, &files(&["1", "2"], Some(crc)));
            snapshots.into_iter().fold(Fixture::new(INVARIANT).cluster(), inspect).verdict
        };
        assert_eq!(verdict([0, 1, 1, 1]), Ok(()));
        assert_violation(verdict([0, 1, 2, 2]), "has kept 1 after 2 later snapshots");
    }
}
