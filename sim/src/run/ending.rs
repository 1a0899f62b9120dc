//! How a run ends: the cluster becomes whole by itself, whoever lived through the faults goes on, one more node is killed where
//! one can be spared, and everything is read. Nothing is restarted or replaced for who is stuck before that was judged.

use super::*;
use crate::{
    ledger::Ledger,
    scenario::{Workload, WorkloadKind},
    survivors::Survivors,
    workloads::Running,
};
use broker::coordinator::{OFFSETS_TOPIC, partition_for};
use metadata::record::ConfigResource;
use protocol::ids::Offset;
use runtime::observe::emit;

/// How long a client may take to get a new record through once the cluster is whole: longer than a member's session, a rebalance
/// and the longest pause of a retry take one after the other.
const GOES_ON_WITHIN_NS: u64 = 40_000_000_000;
/// How long an operator waits for partitions to find a leader by themselves, where more was destroyed than the cluster can bear.
const OPERATOR_COMES_NS: u64 = 5_000_000_000;
/// For so long after the network has healed a request may still arrive whose sender has left.
pub(crate) const ARRIVES_WITHIN_NS: u64 = 11_000_000_000;
/// How long clients may take to end once the cluster is whole: longer than a producer waits for anything.
const CLIENTS_END_WITHIN_NS: u64 = 120_000_000_000;
/// How long the final reading may stand still.
const READS_ON_WITHIN_NS: u64 = 15_000_000_000;
/// How long a node may take to stop: longer than a controlled shutdown and the longest request that it serves take one after the
/// other.
const STOPS_WITHIN_NS: u64 = 90_000_000_000;

/// Why a run's end did not come to its own end: a claim broke, or this.
type Stopped = Option<String>;

impl Play {
    pub(super) async fn end(&mut self, mut running: Running) -> End {
        match self.ends(&mut running).await {
            Err(None) => return End::default(),
            Err(unsettled) => return End { unsettled, drained: false },
            Ok(()) => {}
        }
        self.read_everything(running).await
    }

    async fn ends(&mut self, running: &mut Running) -> Result<(), Stopped> {
        let waits_for_operator = match self.scenario.cluster.budget {
            Budget::Within | Budget::Edge => 0,
            Budget::Beyond => OPERATOR_COMES_NS,
        };
        self.becomes_whole(waits_for_operator).await?;
        let broken = self.world.broken();
        runtime::select! {
            () = broken.notified() => return Err(None),
            () = running.operators_left() => {}
            () = sleep_until_ns(now_ns() + GOES_ON_WITHIN_NS) => {
                return Err(Some("an operator's request comes to no end".into()));
            }
        }
        if self.scenario.cluster.budget == Budget::Edge && self.scenario.changes_replicas() {
            // Not before: a request under way may need the machine, as a move to it does.
            let arrived = sleep_until_ns(now_ns() + ARRIVES_WITHIN_NS);
            runtime::select! {
                () = broken.notified() => return Err(None),
                () = arrived => self.world.take_away(),
            }
        }
        self.becomes_whole(0).await?;
        self.goes_on(running, "").await?;
        let Some(spare) = self.world.spare() else { return Ok(()) };
        emit(|| WorldEvent::Operated { what: format!("kill {spare}") });
        let was_required = self.is_required_by_min_isr(spare);
        self.world.crash(spare, false);
        let without_spare = self.goes_on(running, &format!(" after {spare} was killed")).await;
        // A request that an operator gave up on can arrive after the kill, and raise `min.insync.replicas`.
        let became_required = !was_required && self.is_required_by_min_isr(spare);
        let must_repeat = match without_spare {
            Ok(()) => false,
            Err(Some(_)) if became_required => true,
            Err(stopped) => return Err(stopped),
        };
        self.world.start(spare);
        self.becomes_whole(0).await?;
        if must_repeat { self.goes_on(running, &format!(" after {spare} returned")).await } else { Ok(()) }
    }

    fn is_required_by_min_isr(&self, node: i32) -> bool {
        self.world.shared().borrow().judge.ledger.is_required_by_min_isr(BrokerId(node))
    }

    /// Waits until the cluster is whole again.
    async fn becomes_whole(&mut self, waits_for_operator: u64) -> Result<(), Stopped> {
        let settles_within = self.scenario.expect.settles_within.unwrap_or(SETTLES_WITHIN).nanos();
        let (began_at, mut operator_is_here) = (now_ns(), waits_for_operator == 0);
        let mut checks_throttles_at = Some(began_at + settles_within / 3);
        while let Some(why) = self.not_whole() {
            if checks_throttles_at.take_if(|at| now_ns() >= *at).is_some() {
                self.remove_late_throttles();
            }
            if !operator_is_here && now_ns() >= began_at + waits_for_operator {
                operator_is_here = true;
                self.elect_whoever_is_there();
            }
            self.waits_on(began_at + waits_for_operator + settles_within, || why).await?;
        }
        Ok(())
    }

    /// Waits until every producer that lives has a new record acknowledged in each partition of its topic, every group has
    /// processed one of each, and every node that runs answers a new client.
    async fn goes_on(&mut self, running: &mut Running, since: &str) -> Result<(), Stopped> {
        self.world.shared().borrow_mut().survivors.begin();
        let (began_at, written) = (now_ns(), self.committed_ends());
        while let Some(why) = self.stands_still(running, &written) {
            self.waits_on(began_at + GOES_ON_WITHIN_NS, || format!("{why}{since}")).await?;
        }
        let serving = workloads::ask_each(&mut self.world);
        let broken = self.world.broken();
        runtime::select! {
            () = broken.notified() => Err(None),
            answered = serving => answered.map_err(|why| Some(format!("{why}{since}"))),
        }
    }

    /// Lets some time pass, unless a claim is broken or the deadline is over.
    async fn waits_on(&mut self, deadline: u64, why: impl FnOnce() -> String) -> Result<(), Stopped> {
        self.world.notice_ends();
        if now_ns() >= deadline {
            return Err(Some(why()));
        }
        let broken = self.world.broken();
        runtime::select! {
            () = broken.notified() => Err(None),
            () = sleep_until_ns(now_ns() + TICK_NS) => Ok(()),
        }
    }

    /// Up to where each partition is committed.
    fn committed_ends(&self) -> BTreeMap<TopicPartition, Offset> {
        let shared = self.world.shared();
        let committed = &shared.borrow().judge.ledger.committed;
        committed.iter().map(|(of, committed)| (*of, committed.log.end())).collect()
    }

    /// Which client does not go on, and where. Of what has no producer any more, consumers read all that was written. Clients of a
    /// topic are not judged while a partition of it is lost for good: what waits for that partition may hold back the rest.
    fn stands_still(&self, running: &Running, written: &BTreeMap<TopicPartition, Offset>) -> Option<String> {
        let shared = self.world.shared();
        let shared = shared.borrow();
        let (ledger, survivors): (_, &Survivors) = (&shared.judge.ledger, &shared.survivors);
        let partitions = |topic: &str| {
            let topic = ledger.image.topic_by_name(topic).into_iter();
            let all = topic.flat_map(|topic| topic.partitions().map(move |(partition, _)| (topic, partition)));
            all.map(|(topic, partition)| {
                (TopicPartition { topic_id: topic.id, partition }, format!("{}-{partition}", topic.name))
            })
            .collect::<Vec<_>>()
        };
        let is_judged = |topic: &str| partitions(topic).iter().all(|(of, _)| !ledger.has_lost_for_good(*of));
        let writers: Vec<_> = running.writers().into_iter().filter(|(_, topic)| is_judged(topic)).collect();
        for (writer, topic) in &writers {
            if let Some((_, name)) = partitions(topic).into_iter().find(|(of, _)| !survivors.has_written(*writer, *of))
            {
                return Some(format!("producer {writer} gets no new record acknowledged in {name}"));
            }
        }
        if let Some(tag) = survivors.waits_still(is_judged) {
            return Some(format!("record {tag} waits for its acknowledgement"));
        }
        let is_written = |topic: &str| writers.iter().any(|(_, written)| *written == topic);
        let recreates = |load: &Workload, topic: &str| load.kind == WorkloadKind::Recreate && load.topic == topic;
        let is_recreated = |topic: &str| self.scenario.workloads.iter().any(|load| recreates(load, topic));
        // Where records may be lost, a consumer may have read some of them: it rests until it is told where to go on.
        let readers = running.readers().into_iter().filter(|_| ledger.budget != Budget::Beyond);
        let is_judged = |topic: &str| is_judged(topic) && (is_written(topic) || !is_recreated(topic));
        for (reader, topic) in readers.filter(|(_, topic)| is_judged(topic)) {
            let reads_on = |of: TopicPartition| {
                let end = written.get(&of).copied().unwrap_or(Offset::ZERO);
                let reached = survivors.has_reached(reader, of);
                if is_written(topic) { survivors.has_read(reader, of) } else { !ledger.has_records(of, reached, end) }
            };
            if let Some((_, name)) = partitions(topic).into_iter().find(|(of, _)| !reads_on(*of)) {
                return Some(format!("consumer {reader} reads no new record of {name}"));
            }
        }
        for load in self.scenario.workloads.iter().filter(|load| load.kind == WorkloadKind::Group) {
            if !is_written(&load.topic) || has_lost_coordinator(ledger, &load.group()) {
                continue;
            }
            let mut all = partitions(&load.topic).into_iter();
            // A member that has inherited a position in an earlier topic may wait for a leader epoch that never comes.
            let may_wait = |tp: &TopicPartition| {
                ledger
                    .current(&load.topic, tp.partition)
                    .is_some_and(|tp| ledger.group_has_read_namesake(&load.group(), &tp))
            };
            if let Some((_, name)) = all.find(|(of, _)| !survivors.has_processed(&load.group(), *of) && !may_wait(of)) {
                return Some(format!("{} processes no new record of {name}", load.group()));
            }
        }
        None
    }

    async fn read_everything(&mut self, running: Running) -> End {
        let broken = self.world.broken();
        runtime::select! {
            () = broken.notified() => return End::default(),
            stopped = running.stop() => self.complaint = stopped.err(),
            () = sleep_until_ns(now_ns() + CLIENTS_END_WITHIN_NS) => {
                return End { unsettled: Some("the clients did not come to their end".into()), drained: false };
            }
        }
        let lost = self.lost_for_good();
        let mut reading = workloads::drain(&mut self.world, &self.scenario, &lost);
        let (mut read, mut since) = (0, now_ns());
        loop {
            runtime::select! {
                () = broken.notified() => return End::default(),
                ended = &mut reading => return match ended {
                    Ok(Ok(())) => self.stops_each(lost.is_empty()).await,
                    Ok(Err(why)) => End { unsettled: Some(why), drained: false },
                    // It panicked, which fails the run.
                    Err(_) => End::default(),
                },
                () = sleep_until_ns(now_ns() + TICK_NS) => {}
            }
            self.world.notice_ends();
            let drained = self.world.shared().borrow().history.drained;
            if drained > read {
                (read, since) = (drained, now_ns());
            } else if now_ns() >= since + READS_ON_WITHIN_NS {
                // It waits only for partitions that were sound when it began.
                let is_sound = self.lost_for_good() == lost;
                let unsettled = is_sound.then(|| "the final reading stands still".to_owned());
                return End { unsettled, drained: false };
            }
        }
    }

    /// Stops every node in turn, after which nothing more is asked of the cluster.
    async fn stops_each(&mut self, drained: bool) -> End {
        emit(|| WorldEvent::Operated { what: "stop every node in turn".into() });
        {
            let shared = self.world.shared();
            let mut shared = shared.borrow_mut();
            self.leader_changes = Some(shared.judge.ledger.leader_changes);
            shared.timeline.end();
        }
        for id in self.world.nodes() {
            let began_at = now_ns();
            self.world.notice_ends();
            self.world.stop(id);
            while self.world.is_stopping(id) {
                match self.waits_on(began_at + STOPS_WITHIN_NS, || format!("node {id} does not stop")).await {
                    Ok(()) => {}
                    Err(None) => return End::default(),
                    Err(unsettled) => return End { unsettled, drained },
                }
            }
            // It is down: nothing is left to crash, and the ledger learns of it.
            self.world.crash(id, false);
        }
        End { unsettled: None, drained }
    }

    /// What an operator does about partitions of which everyone who could be elected has lost something: gives up what was
    /// lost.
    fn elect_whoever_is_there(&mut self) {
        let shared = self.world.shared();
        let operations: Vec<Operation> = {
            let ledger = &shared.borrow().judge.ledger;
            let partitions = ledger.image.topics().flat_map(|topic| topic.partitions().map(move |of| (topic, of)));
            // Where a replica in sync runs, the controller has to elect it.
            let may_lead = |id: &BrokerId| ledger.is_current(*id) && ledger.image.is_active(*id);
            let leaderless =
                partitions.filter(|(_, (_, state))| state.leader.is_none() && !state.isr.iter().any(may_lead));
            let name = |topic: &str, partition| PartitionName::new(topic, partition);
            leaderless.map(|(topic, (partition, _))| Operation::ElectUncleanly(name(&topic.name, partition))).collect()
        };
        for operation in operations {
            emit(|| WorldEvent::Operated { what: operation.to_string() });
            workloads::operate(&mut self.world, operation);
        }
    }

    /// A `throttle` workload ends by removing its throttle. An earlier request that timed out may arrive after that, and set it again.
    fn remove_late_throttles(&mut self) {
        let shared = self.world.shared();
        for workload in self.scenario.workloads.iter().filter(|workload| workload.kind == WorkloadKind::Throttle) {
            let topic = ConfigResource::Topic(workload.topic.clone());
            if shared.borrow().judge.ledger.image.configs.get(&topic, "leader.replication.throttled.replicas").is_some()
            {
                let operation = Operation::Throttle(workload.topic.clone(), None);
                emit(|| WorldEvent::Operated { what: operation.to_string() });
                workloads::operate(&mut self.world, operation);
            }
        }
    }

    /// Why the cluster is not whole, judged by what the controllers committed and by what each node has heard of it.
    fn not_whole(&self) -> Option<String> {
        let shared = self.world.shared();
        let shared = shared.borrow();
        let ledger = &shared.judge.ledger;
        for topic in ledger.image.topics() {
            for (partition, state) in topic.partitions() {
                let isr: BTreeSet<_> = state.isr.iter().collect();
                let is_left = |id: &&BrokerId| !self.world.is_gone(id.0);
                let replicas: BTreeSet<_> = state.replicas.iter().filter(is_left).collect();
                if state.leader.is_none() {
                    return Some(format!("{}-{partition} has no leader", topic.name));
                }
                let of = TopicPartition { topic_id: topic.id, partition };
                if isr != replicas && !ledger.has_lost_for_good(of) {
                    return Some(format!("{}-{partition} has {isr:?} in sync, of {replicas:?}", topic.name));
                }
                if state.is_reassigning() && !ledger.has_lost_for_good(of) {
                    return Some(format!("the move of {}-{partition} is not over", topic.name));
                }
            }
        }
        let is_left = |id: &i32| !self.world.is_gone(*id);
        let brokers = self.world.brokers().into_iter().filter(is_left).map(BrokerId);
        let mut absent = brokers.filter(|id| !ledger.is_current(*id) || !ledger.image.is_active(*id));
        if let Some(id) = absent.next() {
            return Some(format!("broker {id} does not serve: it is fenced, or not registered"));
        }
        if let Some(id) = self.world.voter_catching_up() {
            return Some(format!("controller {id} does not vote"));
        }
        let mut nodes = self.world.nodes().into_iter().filter(|id| is_left(id) && self.world.has_work(*id));
        let behind = nodes.find(|id| !ledger.has_all_metadata(BrokerId(*id)));
        behind.map(|id| format!("node {id} does not have all of the metadata"))
    }

    /// The partitions of which something has rotted that no other replica can give.
    fn lost_for_good(&self) -> Vec<PartitionName> {
        let shared = self.world.shared();
        let ledger = &shared.borrow().judge.ledger;
        let topics = ledger.image.topics().flat_map(|topic| topic.partitions().map(move |(of, _)| (topic, of)));
        let is_lost = |topic_id, partition| ledger.has_lost_for_good(TopicPartition { topic_id, partition });
        let lost = topics.filter(|(topic, partition)| is_lost(topic.id, *partition));
        lost.map(|(topic, partition)| PartitionName::new(&topic.name, partition)).collect()
    }
}

/// Whether the partition that keeps a group's members and offsets is lost for good.
fn has_lost_coordinator(ledger: &Ledger, group: &str) -> bool {
    let Some(topic) = ledger.image.topic_by_name(OFFSETS_TOPIC) else { return false };
    let partition = partition_for(&ledger.image, group, topic.partition_count());
    ledger.has_lost_for_good(TopicPartition { topic_id: topic.id, partition })
}
