//! Pure. Rack-aware replica placement for new partitions (`StripedReplicaPlacer.java`).
//!
//! The replicas of a partition go to different racks where possible. The first replica, which becomes the leader, is on
//! an unfenced broker; fenced brokers are used last. Each partition starts one rack and one broker after the previous
//! one, which spreads leaders and followers. After as many partitions as there are unfenced brokers, the racks and
//! brokers are shuffled so that the same replica sets do not repeat.

use collections::SortedMap;
use metadata::image::Image;
use protocol::ids::BrokerId;
use runtime::mutant;

/// A broker that can receive new replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UsableBroker {
    pub id: BrokerId,
    /// The broker's rack (`broker.rack`), if it has one.
    pub rack: Option<String>,
    /// Whether the broker is fenced. A fenced broker is never the first replica.
    pub fenced: bool,
}

/// The reason why placement failed. Each maps to INVALID_REPLICATION_FACTOR (38), with Kafka's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PlacementError {
    /// The replication factor is zero or negative.
    #[error("Invalid replication factor {0}: the replication factor must be positive.")]
    NotPositive(i16),
    /// No unfenced broker is available as the leader.
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    AllFenced,
    /// The replication factor exceeds the number of brokers.
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {registered} broker(s) are registered \
         or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers {
        /// The requested replication factor.
        wanted: i16,
        /// The number of usable brokers.
        registered: usize,
    },
}

/// Returns the brokers that are neither cordoned nor in controlled shutdown (`BrokerHeartbeatManager.usableBrokers`).
/// The latter ends when the broker is fenced (`BrokerHeartbeatManager.touch`), although its registration keeps the flag.
/// A topic can therefore have a replica on a stopped broker, as on a crashed one.
#[mutant("stopped-broker-gets-no-replica", broker.fenced => false, in !broker.controlled_shutdown || broker.fenced)]
pub(super) fn usable_brokers(image: &Image) -> Vec<UsableBroker> {
    let staying = image.brokers().filter(|(_, broker)| !broker.controlled_shutdown || broker.fenced);
    runtime::mark!(
        image.brokers().any(|(_, broker)| broker.is_cordoned()),
        "controller: placement leaves out a cordoned broker"
    );
    let usable = staying.filter(|(_, broker)| !broker.is_cordoned());
    usable.map(|(id, broker)| UsableBroker { id, rack: broker.rack.clone(), fenced: broker.fenced }).collect()
}

/// Returns the replica assignments of `partitions` new partitions. `seed` determines the starting rack and brokers.
///
/// # Errors
/// The replication factor is not positive or exceeds the number of brokers, or all brokers are fenced.
pub(super) fn place(
    brokers: &[UsableBroker],
    seed: u64,
    partitions: usize,
    replication_factor: i16,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let replicas = usize::try_from(replication_factor).ok().filter(|replicas| *replicas > 0);
    let replicas = replicas.ok_or(PlacementError::NotPositive(replication_factor))?;
    if brokers.iter().all(|broker| broker.fenced) {
        return Err(PlacementError::AllFenced);
    }
    if replicas > brokers.len() {
        return Err(PlacementError::TooFewBrokers { wanted: replication_factor, registered: brokers.len() });
    }
    let mut racks = RackList::new(brokers, seed);
    Ok((0..partitions).map(|_| racks.place(replicas)).collect())
}

/// A seeded pseudorandom number generator.
struct SplitMix64(u64);

impl SplitMix64 {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `bound`. The bound is small, so the modulo bias is negligible.
    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}

/// A round-robin list of brokers. Each round starts one position later.
struct BrokerList {
    brokers: Vec<BrokerId>,
    start: usize,
    taken: usize,
    round: u64,
}

impl BrokerList {
    fn new(brokers: Vec<BrokerId>, rng: &mut SplitMix64) -> Self {
        let start = if brokers.is_empty() { 0 } else { rng.below(brokers.len()) };
        Self { brokers, start, taken: 0, round: 0 }
    }

    /// Returns the next broker of this round, or `None` if the round has used them all.
    fn next(&mut self, round: u64) -> Option<BrokerId> {
        if self.brokers.is_empty() {
            return None;
        }
        if self.round != round {
            self.round = round;
            self.taken = 0;
            self.start = (self.start + 1) % self.brokers.len();
        }
        let broker =
            (self.taken < self.brokers.len()).then(|| self.brokers[(self.start + self.taken) % self.brokers.len()]);
        self.taken += usize::from(broker.is_some());
        broker
    }
}

/// The unfenced and fenced brokers of one rack.
struct Rack {
    unfenced: BrokerList,
    fenced: BrokerList,
}

struct RackList {
    racks: Vec<Rack>,
    rng: SplitMix64,
    unfenced: usize,
    /// The index of the rack that the next partition starts with.
    start: usize,
    /// The number of partitions placed so far.
    round: u64,
}

impl RackList {
    fn new(brokers: &[UsableBroker], seed: u64) -> Self {
        let mut rng = SplitMix64(seed);
        let mut by_rack: SortedMap<Option<&str>, (Vec<BrokerId>, Vec<BrokerId>)> = SortedMap::new();
        for broker in brokers {
            let (unfenced, fenced) = by_rack.entry(broker.rack.as_deref()).or_default();
            if broker.fenced { fenced.push(broker.id) } else { unfenced.push(broker.id) }
        }
        let rack = |(unfenced, fenced)| Rack {
            unfenced: BrokerList::new(unfenced, &mut rng),
            fenced: BrokerList::new(fenced, &mut rng),
        };
        let racks: Vec<Rack> = by_rack.into_values().map(rack).collect();
        let start = rng.below(racks.len());
        let unfenced = brokers.iter().filter(|broker| !broker.fenced).count();
        Self { racks, rng, unfenced, start, round: 0 }
    }

    /// Returns the replicas of the next partition.
    fn place(&mut self, replicas: usize) -> Vec<BrokerId> {
        if self.round > 0 && self.unfenced > 1 && self.round.is_multiple_of(self.unfenced as u64) {
            self.shuffle();
        }
        let count = self.racks.len();
        let first = self.start % count;
        self.start = first + 1;
        self.round += 1;
        let round = self.round;
        let leader = (0..count).map(|step| (first + step) % count).find_map(|rack| {
            let broker = self.racks[rack].unfenced.next(round);
            broker.map(|broker| (rack, broker))
        });
        let (leader_rack, leader) = leader.expect("at least one unfenced broker is available at the start of a round");
        let mut placed = vec![leader];
        // The leader's rack already has a replica, so skip it once.
        let mut skipped = false;
        let mut rack = first;
        while placed.len() < replicas {
            if rack == leader_rack && !skipped {
                skipped = true;
            } else {
                let Rack { unfenced, fenced } = &mut self.racks[rack];
                placed.extend(unfenced.next(round).or_else(|| fenced.next(round)));
            }
            rack = (rack + 1) % count;
        }
        placed
    }

    fn shuffle(&mut self) {
        self.rng.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            self.rng.shuffle(&mut rack.unfenced.brokers);
            self.rng.shuffle(&mut rack.fenced.brokers);
        }
        self.start = 0;
    }
}

#[cfg(test)]
mod tests;
