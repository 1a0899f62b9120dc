//! Pure. When a broker restarts for a log directory that answers again. Kafka has no such rule, because it waits for a
//! hung disk for ever.
//!
//! The restart interrupts the replicas in the broker's other directories, so it waits for two things:
//!
//! 1. The disks have answered five probes in a row. A disk that comes and goes would hang the start.
//! 2. It is the broker's turn. Brokers that share a storage system see it resume together, and a simultaneous restart
//!    would take their healthy partitions offline. So those with offline replicas go in the order of their ids, and
//!    each waits until the other replicas of its partitions are back in sync.
//!
//! Another broker may never come back, so the second wait is limited. The limit grows with the broker's place in the
//! order, which keeps the restarts apart even then.

use collections::SortedSet;
use metadata::image::Image;
use protocol::ids::BrokerId;
use std::time::Duration;

/// The interval at which the disks are tested.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// For how long the disks must answer. It also lets the other brokers report their failed directories.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// What a broker does after a probe of its disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestartStep {
    /// It waits for a disk that hangs.
    Silent,
    /// It waits to see whether the disks keep answering.
    Answering,
    /// It waits for this broker to restart first, or to catch up.
    AwaitBroker(BrokerId),
    /// It shuts down now.
    Restart,
}

/// The wait between the timeout of a log directory and the restart.
pub(super) struct RestartWait {
    local: BrokerId,
    /// The limit of the wait for one other broker.
    turn_max: Duration,
    /// The sum of the intervals of the latest successful probes. A pause of the process does not add to it.
    answered_for: Duration,
    /// The limit of the wait for all other brokers, which is fixed when that wait begins.
    turns_max: Option<Duration>,
}

impl RestartWait {
    /// Begins the wait of the broker `local`, which gives each other broker up to `turn_max`.
    pub(super) fn new(local: BrokerId, turn_max: Duration) -> Self {
        Self { local, turn_max, answered_for: Duration::ZERO, turns_max: None }
    }

    /// Takes the result of a probe of all disks, one [`PROBE_INTERVAL`] after the previous one.
    pub(super) fn on_probe(&mut self, answers: bool, image: &Image) -> RestartStep {
        if !answers {
            *self = Self::new(self.local, self.turn_max);
            return RestartStep::Silent;
        }
        self.answered_for += PROBE_INTERVAL;
        let Some(waited) = self.answered_for.checked_sub(ANSWER_TIME) else { return RestartStep::Answering };

        let earlier = earlier_brokers(image, self.local);
        let turns = earlier.len() as u32 + 1;
        let turns_max = *self.turns_max.get_or_insert(self.turn_max.saturating_mul(turns));
        match awaited_broker(image, self.local, &earlier) {
            Some(broker_id) if waited < turns_max => RestartStep::AwaitBroker(broker_id),
            _ => RestartStep::Restart,
        }
    }
}

/// Returns the brokers that go before `local`: those with a lower id and a replica in a failed directory.
fn earlier_brokers(image: &Image, local: BrokerId) -> SortedSet<BrokerId> {
    let mut earlier = SortedSet::new();
    for (_, state) in image.partitions() {
        for &replica in &state.replicas {
            if replica < local && image.broker(replica).is_some() && !image.is_online(state, replica) {
                earlier.insert(replica);
            }
        }
    }
    earlier
}

/// Returns a broker that goes first or is out of sync, among the replicas of the partitions that rely on `local`.
fn awaited_broker(image: &Image, local: BrokerId, earlier: &SortedSet<BrokerId>) -> Option<BrokerId> {
    for (_, state) in image.partitions().filter(|(_, state)| state.isr.contains(&local)) {
        for &replica in &state.replicas {
            let is_missing = !state.isr.contains(&replica) && !state.adding_replicas.contains(&replica);
            // An offline replica of a later broker returns only after this one has restarted.
            if earlier.contains(&replica) || is_missing && image.is_online(state, replica) {
                return Some(replica);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedMap;
    use metadata::delta::Delta;
    use metadata::record::{LeaderRecoveryState, Record};
    use protocol::ids::{DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId};
    use uuid::Uuid;

    const TURN_MAX: Duration = Duration::from_secs(30);
    const BROKERS: [i32; 3] = [1, 2, 3];

    fn directory(broker: i32, index: i32) -> DirectoryId {
        DirectoryId(Uuid::from_u128((1_000 * broker + index) as u128))
    }

    /// Returns three brokers with two directories, of which the second has `failed` on some. Partition 0 is in the first
    /// directories and has the ISR `isr`, and partition 1 is in the second ones.
    fn cluster(failed: &[i32], isr: &[i32]) -> Image {
        let topic_id = TopicId(Uuid::from_u128(7));
        let empty = Image::default();
        let mut delta = Delta::new(&empty);
        for id in BROKERS {
            let count = if failed.contains(&id) { 1 } else { 2 };
            delta.apply(&Record::RegisterBroker {
                broker_id: BrokerId(id),
                incarnation_id: IncarnationId(Uuid::from_u128(1)),
                listeners: Vec::new(),
                rack: None,
                directories: (0..count).map(|index| directory(id, index)).collect(),
                fenced: false,
                controlled_shutdown: false,
                features: SortedMap::new(),
            });
        }

        delta.apply(&Record::Topic { name: "orders".to_owned(), topic_id });
        let intact: Vec<i32> = BROKERS.into_iter().filter(|id| !failed.contains(id)).collect();
        for (index, isr) in [(0, isr), (1, &intact[..])] {
            delta.apply(&Record::Partition {
                topic_id,
                partition: PartitionIndex(index),
                replicas: BROKERS.map(BrokerId).into(),
                directories: BROKERS.map(|id| directory(id, index)).into(),
                isr: isr.iter().copied().map(BrokerId).collect(),
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                leader: isr.first().copied().map(BrokerId),
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(0),
                leader_recovery_state: LeaderRecoveryState::Recovered,
            });
        }
        delta.finish().0
    }

    /// Returns the number of successful probes that it takes from now until the restart.
    fn probes_until_restart(wait: &mut RestartWait, image: &Image) -> Option<u32> {
        (1..1_000).find(|_| wait.on_probe(true, image) == RestartStep::Restart)
    }

    fn probes_of(local: i32, image: &Image) -> Option<u32> {
        probes_until_restart(&mut RestartWait::new(BrokerId(local), TURN_MAX), image)
    }

    #[test]
    fn broker_restarts_only_after_five_answers_in_a_row() {
        let image = cluster(&[2], &[1, 2, 3]);
        let mut wait = RestartWait::new(BrokerId(2), TURN_MAX);
        for _ in 0..3 {
            for _ in 0..4 {
                assert_eq!(wait.on_probe(true, &image), RestartStep::Answering);
            }
            assert_eq!(wait.on_probe(false, &image), RestartStep::Silent);
        }
        assert_eq!(probes_until_restart(&mut wait, &image), Some(5));
    }

    #[test]
    fn brokers_restart_at_different_times_when_none_comes_back() {
        let image = cluster(&[1, 2, 3], &[1, 2, 3]);
        assert_eq!(BROKERS.map(|local| probes_of(local, &image)), [Some(5), Some(65), Some(95)]);
    }

    #[test]
    fn broker_restarts_once_earlier_one_is_back_in_sync() {
        let mut wait = RestartWait::new(BrokerId(2), TURN_MAX);
        let all_failed = cluster(&[1, 2, 3], &[1, 2, 3]);
        for _ in 0..4 {
            assert_eq!(wait.on_probe(true, &all_failed), RestartStep::Answering);
        }

        let awaits_first = RestartStep::AwaitBroker(BrokerId(1));
        assert_eq!(wait.on_probe(true, &all_failed), awaits_first);
        assert_eq!(wait.on_probe(true, &cluster(&[2, 3], &[2, 3])), awaits_first);
        assert_eq!(wait.on_probe(true, &cluster(&[2, 3], &[1, 2, 3])), RestartStep::Restart);
    }

    #[test]
    fn broker_waits_for_missing_replica_only_when_partition_relies_on_it() {
        assert_eq!(probes_of(1, &cluster(&[1], &[1, 2])), Some(35));
        assert_eq!(probes_of(3, &cluster(&[1, 2, 3], &[1])), Some(5));
    }
}
