//! Pure. Plans the partition reassignments that drain brokers or even out a cluster.
//!
//! The goals are, in this order: no replica on a drained broker; the replicas of each partition spread over the racks
//! as evenly as possible; equal replica counts; equal counts of preferred leaders. A replica moves only for one of
//! them. Of equally cheap moves, the plan prefers those that even out their topic too. Sizes and traffic play no part.
//!
//! Counts are evened out along augmenting paths, as in a flow network: the fullest broker passes one replica to the
//! emptiest that it can reach, if necessary through others. The permitted replica sets of a partition are the bases of
//! a matroid, so the counts are optimal once no such path remains. The cost grows linearly with the partitions.

mod resize;

pub(super) use resize::resize;

use client::{BrokerId, PartitionName};
use collections::{SortedMap, SortedSet};

/// The replicas of each partition, preferred leader first.
pub type ReplicaAssignment = SortedMap<PartitionName, Vec<BrokerId>>;

/// The replicas that a plan may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanScope {
    /// Those on drained brokers. Other partitions also keep their preferred leaders.
    Drained,
    /// Any replica.
    All,
}

/// A change of the replicas of one partition, or only of their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    /// The partition that changes.
    pub tp: PartitionName,
    /// The replicas on which the plan is based.
    pub from: Vec<BrokerId>,
    /// The new replicas, preferred leader first.
    pub to: Vec<BrokerId>,
}

impl PartitionMove {
    /// Returns the brokers that must copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Returns whether the move stops writes with `acks=all` until a new replica is in sync. A leader caps
    /// `min.insync.replicas` at the number of replicas, which includes the new ones (`Partition.effectiveMinIsr`).
    pub fn interrupts_writes(&self, min_isr: usize) -> bool {
        self.from.len() < min_isr && self.adding().next().is_some()
    }
}

/// A partition has more replicas than there are brokers to hold them.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{tp} has a replication factor of {replicas}, but {brokers} of the brokers would remain: add a broker first")]
pub struct TooFewBrokers {
    tp: PartitionName,
    replicas: usize,
    brokers: usize,
}

/// Returns the moves that leave replicas only on the brokers in `racks`. Brokers without a rack count as one rack, as
/// in Kafka's `StripedReplicaPlacer`. The topics are interleaved in the result.
///
/// # Errors
/// A replication factor exceeds the number of those brokers.
pub fn plan(
    racks: &SortedMap<BrokerId, Option<String>>,
    assignment: &ReplicaAssignment,
    scope: PlanScope,
) -> Result<Vec<PartitionMove>, TooFewBrokers> {
    if let Some((tp, replicas)) = assignment.iter().find(|(_, replicas)| replicas.len() > racks.len()) {
        return Err(TooFewBrokers { tp: tp.clone(), replicas: replicas.len(), brokers: racks.len() });
    }
    let ids = racks.keys().copied().collect::<Vec<_>>();
    let partitions = interleave(assignment);
    let positions = |replicas: &[BrokerId]| replicas.iter().map(|id| ids.binary_search(id).ok()).collect();
    let original: Vec<Vec<Option<usize>>> = partitions.iter().map(|(_, replicas)| positions(replicas)).collect();
    let mut topics: Vec<&str> = assignment.keys().map(|tp| &*tp.topic).collect();
    topics.dedup();
    let mut layout = Layout {
        topics: partitions.iter().map(|(tp, _)| topics.partition_point(|topic| *topic < &*tp.topic)).collect(),
        racks: racks.values().map(|rack| racks.values().take_while(|other| *other != rack).count()).collect(),
        replicas: original.iter().map(|replicas| replicas.iter().flatten().copied().collect()).collect(),
        original,
        candidates: SortedMap::new(),
        scope,
    };
    layout.place();
    Balancer::new(&mut layout, Unit::Replica).run();
    layout.choose_leaders();
    Balancer::new(&mut layout, Unit::Leader).run();
    let changes = partitions.into_iter().zip(layout.replicas).filter_map(|((tp, from), to)| {
        let to: Vec<BrokerId> = to.into_iter().map(|broker| ids[broker]).collect();
        (to != *from).then(|| PartitionMove { tp: tp.clone(), from: from.clone(), to })
    });
    Ok(changes.collect())
}

/// Orders the partitions so that every range of them has its share of each topic.
fn interleave(assignment: &ReplicaAssignment) -> Vec<(&PartitionName, &Vec<BrokerId>)> {
    /// Multiples of the golden ratio are spread evenly, so small topics do not gather in one place.
    const GOLDEN_RATIO: u64 = 0x9E37_79B9;
    let by_name: Vec<_> = assignment.iter().collect();
    let mut keyed = Vec::with_capacity(by_name.len());
    for (number, topic) in (0u64..).zip(by_name.chunk_by(|one, other| one.0.topic == other.0.topic)) {
        let phase = number.wrapping_mul(GOLDEN_RATIO) % (1 << 32);
        keyed.extend((0u64..).zip(topic).map(|(index, entry)| (((index << 32) + phase) / topic.len() as u64, *entry)));
    }
    keyed.sort_by_key(|(key, _)| *key);
    keyed.into_iter().map(|(_, entry)| entry).collect()
}

/// What is counted on each broker.
#[derive(Clone, Copy)]
enum Unit {
    Replica,
    Leader,
}

/// The price of passing on a replica or a leadership that the plan already moves.
const FREE: usize = 0;
/// The price of passing on one that would otherwise stay.
const PAID: usize = 1;

/// An assignment under construction. Brokers, racks, topics and partitions are positions.
struct Layout {
    /// The topic of each partition.
    topics: Vec<usize>,
    /// The rack of each broker.
    racks: Vec<usize>,
    /// The replicas before the plan, with `None` for one that the plan has to place.
    original: Vec<Vec<Option<usize>>>,
    replicas: Vec<Vec<usize>>,
    /// The brokers to which some partitions are confined.
    candidates: SortedMap<usize, Vec<usize>>,
    scope: PlanScope,
}

impl Layout {
    /// Replaces the replicas on drained brokers and, if the scope permits, those that crowd a rack.
    fn place(&mut self) {
        let mut loads = Loads::new(self);
        for (topic, replicas) in self.topics.iter().zip(&self.replicas) {
            for broker in replicas.iter() {
                loads.adjust(*topic, *broker, true);
            }
        }
        for partition in 0..self.replicas.len() {
            let topic = self.topics[partition];
            for position in 0..self.original[partition].len() {
                if self.original[partition][position].is_none() {
                    let broker = self.best_addition(partition, &loads).expect("there are enough brokers");
                    self.replicas[partition].insert(position, broker);
                    loads.adjust(topic, broker, true);
                }
            }
            while self.scope == PlanScope::All
                && let Some(to) = self.best_addition(partition, &loads)
                && let Some(from) = self.best_removal(partition, &loads)
                && self.in_rack_of(partition, to) + 1 < self.in_rack_of(partition, from)
            {
                self.pass(Unit::Replica, partition, from, to);
                loads.adjust(topic, from, false);
                loads.adjust(topic, to, true);
            }
        }
    }

    /// Gives each partition that moves anyway the preferred leader that leads the fewest of its topic.
    fn choose_leaders(&mut self) {
        let stays = |partition: &usize| {
            self.replicas[*partition].iter().all(|broker| self.original[*partition].contains(&Some(*broker)))
        };
        let (staying, moving): (Vec<usize>, Vec<usize>) = (0..self.replicas.len()).partition(stays);
        let mut loads = Loads::new(self);
        for partition in staying {
            for broker in self.holders(Unit::Leader, partition).iter() {
                loads.adjust(self.topics[partition], *broker, true);
            }
        }
        for partition in moving {
            let topic = self.topics[partition];
            let replicas = &self.replicas[partition];
            let leader = replicas.iter().copied().min_by_key(|broker| loads.by_topic[topic][*broker]);
            let leader = leader.expect("a partition that moves has a replica");
            self.pass(Unit::Leader, partition, replicas[0], leader);
            loads.adjust(topic, leader, true);
        }
    }

    fn may_add(&self, partition: usize, broker: usize) -> bool {
        !self.replicas[partition].contains(&broker)
            && self.candidates.get(&partition).is_none_or(|candidates| candidates.contains(&broker))
    }

    fn best_addition(&self, partition: usize, loads: &Loads) -> Option<usize> {
        let others = (0..self.racks.len()).filter(|broker| self.may_add(partition, *broker));
        let of_topic = &loads.by_topic[self.topics[partition]];
        others.min_by_key(|broker| (self.in_rack_of(partition, *broker), of_topic[*broker], loads.totals[*broker]))
    }

    fn best_removal(&self, partition: usize, loads: &Loads) -> Option<usize> {
        let replicas = self.replicas[partition].iter().copied();
        replicas.max_by_key(|broker| (self.in_rack_of(partition, *broker), loads.totals[*broker]))
    }

    /// Counts the partition's replicas in the rack of `broker`.
    fn in_rack_of(&self, partition: usize, broker: usize) -> usize {
        self.replicas[partition].iter().filter(|replica| self.racks[**replica] == self.racks[broker]).count()
    }

    fn holders(&self, unit: Unit, partition: usize) -> &[usize] {
        let replicas = &self.replicas[partition];
        match unit {
            Unit::Replica => replicas,
            Unit::Leader => &replicas[..replicas.len().min(1)],
        }
    }

    /// Returns the price of taking the unit from its holder, or `None` if the scope forbids that.
    fn price(&self, unit: Unit, partition: usize, holder: usize) -> Option<usize> {
        let original = &self.original[partition];
        let (is_original, may_change) = match unit {
            Unit::Replica => (original.contains(&Some(holder)), false),
            Unit::Leader => (original[0] == Some(holder), original.contains(&None)),
        };
        if is_original { (may_change || self.scope == PlanScope::All).then_some(PAID) } else { Some(FREE) }
    }

    /// Returns whether the holder `from` can pass the unit to `to` without harm to the spread over the racks.
    fn can_pass(&self, unit: Unit, partition: usize, from: usize, to: usize) -> bool {
        match unit {
            Unit::Replica if !self.may_add(partition, to) => false,
            Unit::Replica => {
                self.racks[from] == self.racks[to] || self.in_rack_of(partition, to) < self.in_rack_of(partition, from)
            }
            Unit::Leader => self.replicas[partition].contains(&to) && from != to,
        }
    }

    fn pass(&mut self, unit: Unit, partition: usize, from: usize, to: usize) {
        for replica in &mut self.replicas[partition] {
            if *replica == from {
                *replica = to;
            } else if *replica == to && matches!(unit, Unit::Leader) {
                *replica = from;
            }
        }
    }
}

/// The number of units on each broker.
struct Loads {
    totals: Vec<usize>,
    by_topic: Vec<Vec<usize>>,
}

impl Loads {
    fn new(layout: &Layout) -> Self {
        let totals = vec![0; layout.racks.len()];
        let topics = layout.topics.iter().max().map_or(0, |last| last + 1);
        Self { by_topic: vec![totals.clone(); topics], totals }
    }

    fn adjust(&mut self, topic: usize, broker: usize, adds: bool) {
        adjust(&mut self.totals[broker], adds);
        adjust(&mut self.by_topic[topic][broker], adds);
    }
}

fn adjust(count: &mut usize, adds: bool) {
    *count = if adds { *count + 1 } else { *count - 1 };
}

/// The search for the partitions that one broker passes to another.
#[derive(Clone)]
struct Search {
    /// Where the last search ended. The next one continues there.
    cursor: usize,
    /// How many more units of the partition's topic the first broker must have. This at least halves when no partition
    /// is left that meets it, so few searches go through all partitions.
    surplus_min: usize,
}

/// What one broker can pass on at one price.
#[derive(Clone)]
struct Offers {
    partitions: SortedSet<usize>,
    /// For each other broker, how many of the partitions it can take.
    counts: Vec<usize>,
    /// For each other broker, the search for such a partition.
    searches: Vec<Search>,
}

/// Evens out the number of replicas or leaders.
struct Balancer<'a> {
    layout: &'a mut Layout,
    unit: Unit,
    loads: Loads,
    /// By broker and price.
    offers: Vec<[Offers; 2]>,
}

impl<'a> Balancer<'a> {
    fn new(layout: &'a mut Layout, unit: Unit) -> Self {
        let brokers = layout.racks.len();
        let partitions = layout.replicas.len();
        let searches = vec![Search { cursor: 0, surplus_min: usize::MAX }; brokers];
        let none = Offers { partitions: SortedSet::new(), counts: vec![0; brokers], searches };
        let mut balancer =
            Self { loads: Loads::new(layout), layout, unit, offers: vec![[none.clone(), none]; brokers] };
        for partition in 0..partitions {
            balancer.account(partition, true);
        }
        balancer
    }

    /// Adds a partition to the loads and the offers, or removes it.
    fn account(&mut self, partition: usize, adds: bool) {
        for &holder in self.layout.holders(self.unit, partition) {
            self.loads.adjust(self.layout.topics[partition], holder, adds);
            let Some(price) = self.layout.price(self.unit, partition, holder) else { continue };
            let offers = &mut self.offers[holder][price];
            if adds {
                offers.partitions.insert(partition);
            } else {
                offers.partitions.remove(&partition);
            }
            for (to, count) in offers.counts.iter_mut().enumerate() {
                if self.layout.can_pass(self.unit, partition, holder, to) {
                    adjust(count, adds);
                }
            }
        }
    }

    /// Evens out the totals, first without moving anything that would otherwise stay.
    fn run(mut self) {
        self.level(FREE);
        self.level(PAID);
    }

    /// Passes units on, each for at most `price_max`, until no broker can reach one that has at least two fewer.
    fn level(&mut self, price_max: usize) {
        let mut open: Vec<usize> = (0..self.loads.totals.len()).collect();
        while let Some(fullest) = open.iter().copied().max_by_key(|broker| self.loads.totals[*broker]) {
            let reached = self.reach(fullest, &open, price_max);
            let mut at = (0..reached.len()).min_by_key(|at| self.loads.totals[reached[*at].0]).unwrap_or_default();
            if self.loads.totals[reached[at].0] + 1 >= self.loads.totals[fullest] {
                // These brokers can pass nothing to the others, and are too full to take anything from them.
                open.retain(|broker| reached.iter().all(|(other, _)| other != broker));
                continue;
            }
            while at != 0 {
                let (to, previous) = reached[at];
                self.pass_one(reached[previous].0, to);
                at = previous;
            }
        }
    }

    /// Returns the brokers that `start` can reach, nearest first, each with the position of its predecessor. The paths
    /// are shortest, so one step of a path never rules out another.
    fn reach(&self, start: usize, open: &[usize], price_max: usize) -> Vec<(usize, usize)> {
        let mut unreached: Vec<usize> = open.iter().copied().filter(|broker| *broker != start).collect();
        let mut reached = vec![(start, 0)];
        let mut at = 0;
        while let Some(&(from, _)) = reached.get(at) {
            let offers = &self.offers[from][..=price_max];
            let next = unreached.extract_if(.., |to| offers.iter().any(|offer| offer.counts[*to] > 0));
            reached.extend(next.map(|to| (to, at)));
            at += 1;
        }
        reached
    }

    /// Passes one unit between two brokers, at the lowest price, and of one of the topics that are most uneven there.
    fn pass_one(&mut self, from: usize, to: usize) {
        let offers = self.offers[from].iter_mut().find(|offers| offers.counts[to] > 0).expect("the step is possible");
        let search = &mut offers.searches[to];
        let surplus = |partition: &usize| {
            let loads = &self.loads.by_topic[self.layout.topics[*partition]];
            loads[from].saturating_sub(loads[to])
        };
        let all = offers.partitions.range(search.cursor..).chain(offers.partitions.range(..search.cursor)).copied();
        let candidates = all.filter(|partition| self.layout.can_pass(self.unit, *partition, from, to));
        let found = candidates.clone().find(|partition| surplus(partition) >= search.surplus_min);
        let partition = found.unwrap_or_else(|| {
            let best = candidates.max_by_key(surplus).expect("the count is positive");
            search.surplus_min = surplus(&best).checked_ilog2().map_or(0, |exponent| 1 << exponent);
            best
        });
        search.cursor = partition;
        self.account(partition, false);
        self.layout.pass(self.unit, partition, from, to);
        self.account(partition, true);
    }
}

#[cfg(test)]
mod tests;
