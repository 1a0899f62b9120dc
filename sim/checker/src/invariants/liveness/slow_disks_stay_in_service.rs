//! Pure. A disk that answers costs only time, as in Kafka, which never fails a log directory without an I/O error.
//!
//! - While appends are throttled, no request gets `KAFKA_STORAGE_ERROR`, and followers get their turn to stay in sync.
//! - A log directory that hangs for less than `gregor.log.dir.io.timeout.ms` stays in its broker's registration.
//!
//! Each rule applies until the run has had a fault of another kind.
//!
//! The first rule pauses after a metadata change. Its part about followers also needs a light load, and a
//! `replica.lag.time.max.ms` of five seconds plus a margin for delays. The second rule covers only four fifths of the
//! timeout, because a clock may be fast, and counts from the first hang of the run.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::{SECOND, SimTime},
};
use broker_events::ReplicaEvent;
use collections::SortedSet;
use metadata::config::{BrokerKey, broker_keys};
use metadata::image::Image;
use protocol::{error_code::ErrorCode, ids::BrokerId};
use scenario::fault::DiskEffect;
use std::time::Duration;

/// Detects brokers that take a slow disk for a hung one.
pub const INVARIANT: Invariant = Invariant {
    name: "slow_disks_stay_in_service",
    description: "a slow disk fails no request and no log directory, and keeps no follower from its turn",
    tier: Tier::Promptness,
    ..Invariant::stateful::<SlowDisksStayInService>(&[
        EventKind::Simulator,
        EventKind::Replica,
        EventKind::Controller,
        EventKind::Exchange,
    ])
};

/// The time in which a follower on a quick network gets enough turns to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// How many delays of the network and the disks it may need in addition.
const CATCH_UP_DELAYS: u32 = 20;

#[derive(Default)]
struct SlowDisksStayInService {
    /// The nodes that have had a fault.
    impaired: SortedSet<i32>,
    /// When the first fault began, and when the last one ended.
    began_at: Option<SimTime>,
    ended_at: SimTime,
}

fn shortest(ledger: &Ledger, key: BrokerKey<Duration>) -> Duration {
    ledger.setup.property_range(key).0
}

fn check_throttled(ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let is_calm_since = |at: SimTime| ledger.health.metadata_changed_at + SECOND < at;
    match observed.event {
        AnyEvent::Exchange(exchange)
            if is_calm_since(exchange.sent_at) && ledger.objects.healthy_since() <= exchange.sent_at =>
        {
            let failed = exchange.errors().into_iter().find(|entry| entry.error() == ErrorCode::KafkaStorageError);
            failed.map_or(Ok(()), |entry| {
                fail!(answer(ledger, exchange, &entry), "{exchange} got a storage error for {entry} from a slow disk")
            })
        }
        AnyEvent::Replica(ReplicaEvent::IsrProposed { partition, isr, proposed, .. })
            if !ledger.setup.has_heavy_load =>
        {
            let lag_max = shortest(ledger, broker_keys::REPLICA_LAG_TIME_MAX_MS);
            let had_time = lag_max >= CATCH_UP_TIME + CATCH_UP_DELAYS * ledger.health.delay_max()
                && is_calm_since(ledger.now.saturating_sub(lag_max));
            let removed = isr.difference(proposed).next().filter(|_| had_time);
            removed.map_or(Ok(()), |id| {
                fail!(Replica(*id, *partition), "{partition}: slow appends push follower {id} out of the ISR")
            })
        }
        _ => Ok(()),
    }
}

impl SlowDisksStayInService {
    fn check_hung(&self, ledger: &Ledger) -> Verdict {
        let Some(((_, _, before), began_at)) = ledger.metadata.new_record.as_ref().zip(self.began_at) else {
            return Ok(());
        };
        let hung_for = if ledger.faults.is_any_active() { ledger.now } else { self.ended_at } - began_at;
        // The broker's clock may be fast.
        if hung_for + hung_for / 4 >= shortest(ledger, broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS) {
            return Ok(());
        }
        let count = |image: &Image, id: i32| image.broker(BrokerId(id)).map(|broker| broker.directories.len());
        let has_lost =
            |id: &&i32| count(&ledger.metadata.image, **id).is_some_and(|now| Some(now) < count(before, **id));
        self.impaired.iter().find(has_lost).map_or(Ok(()), |id| {
            fail!(
                Node(BrokerId(*id)),
                "broker {id} fails a log directory that has hung for only {} ms",
                hung_for.as_millis()
            )
        })
    }
}

impl Check for SlowDisksStayInService {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { impairs, .. }) => {
                self.impaired.extend(impairs.hosts());
                self.began_at.get_or_insert(observed.at);
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { .. }) => self.ended_at = observed.at,
            _ => {}
        }
        let only_fault = ledger.faults.counts.keys().next().filter(|_| ledger.faults.counts.len() == 1);
        match only_fault.map(|kind| kind.effects().disk) {
            Some(DiskEffect::Throttled) if ledger.faults.is_any_active() => check_throttled(ledger, observed),
            Some(DiskEffect::DirectoryHung) => self.check_hung(ledger),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Impairment;
    use crate::invariants::fixture::{Fixture, assert_violation, isr_proposed, list_offsets, register};
    use metadata::record::Record;
    use protocol::ids::DirectoryId;
    use scenario::fault::FaultKind;

    fn under(kind: FaultKind) -> Fixture {
        let began = ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Impairment::Nodes(vec![1]) };
        Fixture::new(INVARIANT).cluster().wait(100).inject(began)
    }

    #[test]
    fn check_fails_when_throttled_disk_fails_request_or_shrinks_isr() {
        let fails = |kind| under(kind).exchange(1, list_offsets(ErrorCode::KafkaStorageError, -1)).verdict;
        assert_violation(fails(FaultKind::DiskThrottled), "got a storage error");
        assert_eq!(fails(FaultKind::DiskHang), Ok(()));

        let shrinks = |kind| under(kind).replica(1, isr_proposed(&[1, 2, 3], &[1, 2])).verdict;
        assert_violation(shrinks(FaultKind::DiskThrottled), "push follower 3 out of the ISR");
        assert_eq!(shrinks(FaultKind::DiskHang), Ok(()));
    }

    #[test]
    fn check_fails_when_directory_fails_before_its_timeout() {
        let with = |count: u128| {
            let mut registration = register(1);
            if let Record::RegisterBroker { directories, .. } = &mut registration {
                directories.extend((1..=count).map(|id| DirectoryId(uuid::Uuid::from_u128(id << 64))));
            }
            registration
        };
        let fails_after =
            |seconds| under(FaultKind::DirectoryHang).record(with(2)).wait(seconds).record(with(1)).verdict;
        assert_violation(fails_after(5), "fails a log directory that has hung for only");
        assert_eq!(fails_after(30), Ok(()));
    }
}
