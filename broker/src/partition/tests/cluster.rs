//! A randomized replication test: three replicas and a model controller, with real logs on simulated disks and no
//! network. The seed determines the order of events, including delayed metadata, lost responses, elections, restarts
//! and power losses. Every elected leader must have all acknowledged records.

use super::*;
use crate::partition::isr::IsrProposal;
use crate::partition::{position::EpochEnd, replica::replicating::LeaderData};
use crate::replication::truncation;
use metadata::image::PartitionImage;
use metadata::record::LeaderRecoveryState;
use protocol::record_batch::{batches, records};
use runtime::{rand, task};

const REPLICAS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
const MIN_ISR: usize = 2;
const STEPS: u64 = 400;

/// The description of an invariant violation.
type Violation = String;

/// A follower's fetch request and its response, which has not been delivered yet.
struct InFlightFetch {
    follower: BrokerId,
    incarnation: u64,
    requested: FollowerPosition,
    fetched: LogReadResult,
    records: Vec<u8>,
}

struct Node {
    sim_disk: simulated::SimDisk,
    context: Arc<ReplicaContext>,
    proposals: mpsc::UnboundedReceiver<QueuedIsrProposal>,
    partition: Arc<Partition>,
    /// The broker's incarnation, incremented on each restart.
    incarnation: u64,
}

struct TestCluster {
    /// The controller's committed metadata.
    image: Image,
    nodes: SortedMap<BrokerId, Node>,
    elections: Vec<PendingElection>,
    in_flight: Vec<InFlightFetch>,
    /// In-flight proposals and responses, each with the leader's id and incarnation.
    proposed: Vec<(BrokerId, u64, IsrProposal)>,
    responses: Vec<(BrokerId, u64, IsrProposal, IsrResponse)>,
    waiting: Vec<(Offset, u64, replica::delayed_produce::DelayedProduce)>,
    /// The acknowledged values, by offset.
    acknowledged: SortedMap<Offset, u64>,
    produced: u64,
}

impl Node {
    async fn start(id: BrokerId, sim_disk: simulated::SimDisk, incarnation: u64) -> Self {
        let disk = Disk::simulated(sim_disk.clone());
        let config = LogConfig { segment_bytes: 2_000, ..LogConfig::default() };
        let log = if disk.exists("orders-0/partition.metadata") {
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(0) };
            Log::open_from(&disk, "orders-0", config.clone(), (recovery, Offset::ZERO), WallMillis(0)).await
        } else {
            Log::create(&disk, "orders-0", tp().topic_id, tp().partition, config.clone(), WallMillis(0)).await
        };
        // The high watermark checkpoint is only a hint, so any value must be safe.
        let checkpoint = (rand::range(0..2) == 0).then(|| Offset(rand::range(0..200) as i64));
        let (context, proposals) = context(id.0);
        let partition = Partition::new(tp(), "orders".into(), 0, log.unwrap(), checkpoint, context.clone());
        partition.locked().set_config(ReplicaConfig {
            log: config,
            min_insync_replicas: MIN_ISR,
            throttled: ThrottledRoles::default(),
        });
        Self { sim_disk, context, proposals, partition, incarnation }
    }

    /// Returns the leader epoch and the value of each record in the log, by offset.
    fn contents(&self) -> SortedMap<Offset, (LeaderEpoch, u64)> {
        let replica = self.partition.locked();
        let mut contents = SortedMap::new();
        let mut from = replica.log().log_start_offset();
        while from < replica.log().log_end_offset() {
            let found = replica.log().read(from, Offset(i64::MAX), 1 << 20, true).unwrap();
            for batch in batches(&found.slice.read().unwrap()) {
                let (header, bytes) = batch.unwrap();
                for record in records(bytes, 1 << 20).unwrap() {
                    let value = u64::from_be_bytes(record.value.unwrap()[..].try_into().unwrap());
                    contents.insert(record.offset, (header.leader_epoch, value));
                }
            }
            from = found.next_offset;
        }
        contents
    }
}

impl TestCluster {
    async fn new() -> Self {
        let mut delta = Delta::new(&super::image());
        delta.apply(&Record::Topic { name: "orders".to_owned(), topic_id: tp().topic_id });
        delta.apply(&Record::Partition {
            topic_id: tp().topic_id,
            partition: tp().partition,
            replicas: REPLICAS.to_vec(),
            directories: Vec::new(),
            isr: REPLICAS.to_vec(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: Some(REPLICAS[0]),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            leader_recovery_state: LeaderRecoveryState::Recovered,
        });
        let mut nodes = SortedMap::new();
        for id in REPLICAS {
            nodes.insert(id, Node::start(id, simulated::SimDisk::new(id.0 as u64), 0).await);
        }
        Self {
            image: delta.finish().0,
            nodes,
            elections: Vec::new(),
            in_flight: Vec::new(),
            proposed: Vec::new(),
            responses: Vec::new(),
            waiting: Vec::new(),
            acknowledged: SortedMap::new(),
            produced: 0,
        }
    }

    fn state(&self) -> PartitionImage {
        self.image.partition(tp()).expect("the partition is never deleted").clone()
    }

    fn commit(&mut self, record: &Record) {
        let mut delta = Delta::new(&self.image);
        delta.apply(record);
        self.image = delta.finish().0;
    }

    fn change(&mut self, isr: Vec<BrokerId>, leader: Option<Option<BrokerId>>) {
        self.commit(&Record::PartitionChange {
            topic_id: tp().topic_id,
            partition: tp().partition,
            isr: Some(isr),
            elr: None,
            last_known_elr: None,
            leader,
            leader_recovery_state: None,
            replicas: None,
            adding_replicas: None,
            removing_replicas: None,
        });
    }

    /// Delivers the latest metadata to a broker.
    fn publish(&mut self, id: BrokerId) {
        let state = self.state();
        let node = &self.nodes[&id];
        node.context.image.set(Arc::new(self.image.clone()), &Default::default());
        node.partition.locked().on_brokers_changed();
        let updated = node.partition.locked().update(
            &PartitionUpdate {
                leader: state.leader,
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                replicas: &state.replicas,
                isr: &state.isr,
                adding_replicas: &[],
                removing_replicas: &[],
            },
            None,
        );
        if let UpdateResult::Elected(election) = updated {
            self.elections.push(election);
        }
    }

    /// Elects an ISR member as leader, after checking that it has all acknowledged records.
    fn elect(&mut self, leader: BrokerId) -> Result<(), Violation> {
        let state = self.state();
        assert!(state.isr.contains(&leader));
        self.check_elected(leader)?;
        self.change(state.isr, Some(Some(leader)));
        Ok(())
    }

    fn check_elected(&self, leader: BrokerId) -> Result<(), Violation> {
        let contents = self.nodes[&leader].contents();
        for (offset, value) in &self.acknowledged {
            let has = contents.get(offset).map(|(_, value)| *value);
            if has != Some(*value) {
                return Err(format!(
                    "value {value} was acknowledged at offset {offset}, but electable broker {leader} has {has:?}"
                ));
            }
        }
        Ok(())
    }

    /// Restarts a broker, optionally after a power loss. The new incarnation may have lost records, so the controller
    /// removes it from the ISR. The last ISR member is not restarted.
    async fn restart(&mut self, id: BrokerId, power_loss: bool) -> Result<(), Violation> {
        let state = self.state();
        let isr: Vec<BrokerId> = state.isr.iter().copied().filter(|member| *member != id).collect();
        if isr.is_empty() {
            return Ok(());
        }
        let node = self.nodes.remove(&id).unwrap();
        node.partition.locked().stop();
        if power_loss {
            node.sim_disk.power_loss();
        }
        // No process ends here, so the old log's tasks would share their temporary files with the new one's.
        node.partition.locked().log_mut().abandon();
        let running = node.partition.locked().log_mut().wait_for_tasks();
        if let Some(running) = running {
            running.await;
        }
        let sim_disk = node.sim_disk.clone();
        let incarnation = node.incarnation + 1;
        drop(node);
        self.nodes.insert(id, Node::start(id, sim_disk, incarnation).await);
        let incarnation_uuid = uuid::Uuid::from_u128(u128::from(incarnation) << 32 | id.0 as u128);
        self.commit(&registration(id, IncarnationId(incarnation_uuid)));
        if state.leader == Some(id) {
            let leader = isr[rand::range(0..isr.len() as u64) as usize];
            self.check_elected(leader)?;
            self.change(isr, Some(Some(leader)));
        } else if state.isr.contains(&id) {
            self.change(isr, None);
        }
        Ok(())
    }

    /// Fences a broker, or unfences it if it is fenced.
    fn fence(&mut self, broker_id: BrokerId) -> Result<(), Violation> {
        let state = self.state();
        let broker = self.image.broker(broker_id).expect("the broker is registered");
        let broker_epoch = broker.epoch;
        let fenced = broker.fenced;
        if fenced {
            self.commit(&Record::UnfenceBroker { broker_id, broker_epoch });
            return Ok(());
        }
        let isr: Vec<BrokerId> = state.isr.iter().copied().filter(|member| *member != broker_id).collect();
        if isr.is_empty() {
            return Ok(());
        }
        self.commit(&Record::FenceBroker { broker_id, broker_epoch });
        if state.leader == Some(broker_id) {
            let leader = isr[rand::range(0..isr.len() as u64) as usize];
            self.check_elected(leader)?;
            self.change(isr, Some(Some(leader)));
        } else if state.isr.contains(&broker_id) {
            self.change(isr, None);
        }
        Ok(())
    }

    fn produce(&mut self, id: BrokerId) {
        self.produced += 1;
        let value = self.produced;
        let Ok(appended) = append(&self.nodes[&id].partition, &value.to_be_bytes(), Acks::All) else { return };
        match appended.delayed {
            Some(delayed) => self.waiting.push((appended.base_offset, value, delayed)),
            None => {
                self.acknowledged.insert(appended.base_offset, value);
            }
        }
    }

    fn collect_acknowledgements(&mut self) -> Result<(), Violation> {
        for (offset, value, mut delayed) in std::mem::take(&mut self.waiting) {
            match delayed.wait().now_or_never() {
                None => self.waiting.push((offset, value, delayed)),
                Some(Err(_)) => {}
                Some(Ok(())) => {
                    if let Some(before) = self.acknowledged.insert(offset, value) {
                        return Err(format!("both {before} and {value} were acknowledged at {offset}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends a follower's fetch to the leader in its metadata, and queues the response for later delivery.
    fn fetch(&mut self, id: BrokerId) {
        let node = &self.nodes[&id];
        let known = node.context.image.get();
        let Some(state) = known.partition(tp()) else { return };
        let Some(leader) = state.leader.filter(|leader| *leader != id) else { return };
        let Some(requested) = node.partition.locked().follower_position(state.leader_epoch) else { return };
        let position = FetchPosition {
            current_leader_epoch: Some(requested.leader_epoch),
            fetch_offset: requested.fetch_offset,
            last_fetched_epoch: requested.last_fetched_epoch,
        };
        let reader = FetchOrigin::Follower(FollowerFetch {
            follower: id,
            broker_epoch: known.broker_epoch(id),
            fetch_offset: requested.fetch_offset,
            log_start_offset: requested.log_start_offset,
            high_watermark: Some(requested.high_watermark),
            synced_offset: None,
        });
        let limits = FetchLimits { bytes_max: rand::range(0..400) as usize, at_least_one: true };
        let Ok(fetched) = self.nodes[&leader].partition.locked().fetch(&position, &reader, limits, FetchAttempt::First)
        else {
            return;
        };
        let records = fetched.records.as_ref().map(|found| found.slice.read().unwrap()).unwrap_or_default();
        let incarnation = node.incarnation;
        self.in_flight.push(InFlightFetch { follower: id, incarnation, requested, fetched, records });
    }

    /// Delivers a fetch response, unless the follower has restarted in the meantime.
    async fn deliver(&mut self, in_flight: InFlightFetch) {
        let InFlightFetch { follower, incarnation, requested, fetched, records } = in_flight;
        let node = &self.nodes[&follower];
        if node.incarnation != incarnation {
            return;
        }
        let result = match fetched.diverging {
            Some(leader) => {
                let truncation = |view: &replicating::TruncationView<'_>| {
                    let local: Option<EpochEnd> = view.epoch_end(leader.leader_epoch);
                    truncation::on_diverging_epoch(&requested, leader, local, Offset::ZERO)
                };
                node.partition.locked().truncate(&requested, storage::StrayKind::OnlyCopy, truncation).unwrap()
            }
            None => {
                let data = LeaderData {
                    records: &records,
                    high_watermark: fetched.high_watermark,
                    offloaded_start: None,
                    log_start_offset: fetched.log_start_offset,
                    compaction: Default::default(),
                    sync_request: None,
                    awaits_store: false,
                };
                let appended = node.partition.locked().append_as_follower(&requested, &data);
                // The log rejects appends until a truncation is durable. The next fetch returns the same records.
                appended.unwrap_or_default()
            }
        };
        if let Some(sync) = result.pending_sync {
            sync.await.unwrap();
        }
    }

    /// Processes a proposal as the controller does (`ReplicationControlManager.validateAlterPartitionData`).
    fn decide(&mut self, leader: BrokerId, proposal: &IsrProposal) -> IsrResponse {
        let error = self.change_isr(leader, proposal);
        let state = self.state();
        let committed = (state.leader == Some(leader)).then(|| CommittedIsr {
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            isr: state.isr.iter().copied().collect(),
            min_isr: 1,
        });
        IsrResponse { error, committed }
    }

    fn change_isr(&mut self, leader: BrokerId, proposal: &IsrProposal) -> ErrorCode {
        let state = self.state();
        if proposal.leader_epoch < state.leader_epoch {
            return ErrorCode::FencedLeaderEpoch;
        }
        if state.leader != Some(leader) {
            return ErrorCode::InvalidRequest;
        }
        if proposal.partition_epoch < state.partition_epoch {
            return ErrorCode::InvalidUpdateVersion;
        }
        let current = |(member, epoch): &(BrokerId, BrokerEpoch)| {
            let broker = self.image.broker(*member).filter(|broker| broker.is_active());
            broker.is_some_and(|broker| *epoch == BrokerEpoch::UNKNOWN || *epoch == broker.epoch)
        };
        if !proposal.members.iter().all(current) {
            self.change(state.isr, None);
            return ErrorCode::IneligibleReplica;
        }
        self.change(proposal.isr().into_iter().collect(), None);
        ErrorCode::None
    }

    fn gather_proposals(&mut self) {
        for (id, node) in &mut self.nodes {
            while let Ok(QueuedIsrProposal { proposal, .. }) = node.proposals.try_recv() {
                self.proposed.push((*id, node.incarnation, proposal));
            }
        }
    }

    fn reply(&mut self, (id, incarnation, proposal, reply): (BrokerId, u64, IsrProposal, IsrResponse)) {
        let node = &self.nodes[&id];
        if node.incarnation == incarnation {
            let again = node.partition.locked().on_isr_response(&proposal, &reply);
            self.proposed.extend(again.map(|again| (id, incarnation, again)));
        }
    }

    async fn step(&mut self) -> Result<(), Violation> {
        let id = REPLICAS[rand::range(0..3) as usize];
        match rand::range(0..100) {
            0..22 => self.produce(id),
            22..45 => self.fetch(id),
            45..65 if !self.in_flight.is_empty() => {
                let one = self.in_flight.remove(rand::range(0..self.in_flight.len() as u64) as usize);
                self.deliver(one).await;
            }
            65..74 => self.publish(id),
            74..80 if !self.elections.is_empty() => {
                let one = self.elections.remove(rand::range(0..self.elections.len() as u64) as usize);
                one.finish().await;
            }
            80..86 if !self.proposed.is_empty() => {
                let (id, incarnation, proposal) = self.proposed.remove(0);
                let response = match rand::range(0..5) {
                    0 => IsrResponse::failed(ErrorCode::NetworkException),
                    _ => self.decide(id, &proposal),
                };
                self.responses.push((id, incarnation, proposal, response));
            }
            86..91 if !self.responses.is_empty() => {
                let (id, incarnation, proposal, mut response) = self.responses.remove(0);
                if rand::range(0..5) == 0 {
                    response = IsrResponse::failed(ErrorCode::RequestTimedOut);
                }
                self.reply((id, incarnation, proposal, response));
            }
            91..93 => {
                time::sleep(Duration::from_millis(rand::range(1..1_500))).await;
                self.nodes[&id].partition.locked().tick();
            }
            93..96 => {
                let isr = self.state().isr;
                self.elect(isr[rand::range(0..isr.len() as u64) as usize])?;
            }
            96 => self.restart(id, false).await?,
            97 => self.restart(id, true).await?,
            98.. => self.fence(id)?,
            _ => {}
        }
        self.gather_proposals();
        self.collect_acknowledgements()
    }

    /// Ends all faults and delivers all messages, then checks that the replicas converge and have every acknowledged
    /// record.
    async fn converge(&mut self) -> Result<(), Violation> {
        for id in REPLICAS {
            if self.image.broker(id).is_some_and(|broker| broker.fenced) {
                self.fence(id)?;
            }
        }
        for _ in 0..60 {
            for id in REPLICAS {
                self.publish(id);
            }
            for election in std::mem::take(&mut self.elections) {
                election.finish().await;
            }
            self.produce(self.state().leader.expect("the partition always has a leader"));
            for id in REPLICAS {
                self.fetch(id);
                for in_flight in std::mem::take(&mut self.in_flight) {
                    self.deliver(in_flight).await;
                }
            }
            self.gather_proposals();
            for (id, incarnation, proposal) in std::mem::take(&mut self.proposed) {
                let response = self.decide(id, &proposal);
                self.reply((id, incarnation, proposal, response));
            }
            for response in std::mem::take(&mut self.responses) {
                self.reply(response);
            }
            for id in REPLICAS {
                self.nodes[&id].partition.locked().tick();
            }
            self.collect_acknowledgements()?;
            time::sleep(Duration::from_millis(200)).await;
        }
        let isr: SortedSet<BrokerId> = self.state().isr.into_iter().collect();
        if isr != SortedSet::from(REPLICAS) {
            let logs: Vec<_> = self
                .nodes
                .values()
                .map(|it| (it.partition.status().log_end_offset, it.partition.locked().is_offline()))
                .collect();
            return Err(format!("the final ISR is only {isr:?}; log end offsets and whether offline: {logs:?}"));
        }
        let newest = self.waiting.iter().map(|(offset, ..)| *offset).min();
        if let Some(stuck) = newest.filter(|stuck| self.acknowledged.keys().any(|later| later > stuck)) {
            return Err(format!("the produce at offset {stuck} never completed"));
        }
        for id in REPLICAS {
            self.check_elected(id)?;
        }
        let leader = self.nodes[&self.state().leader.unwrap()].contents();
        for (id, node) in &self.nodes {
            if let Some((offset, batch)) =
                node.contents().iter().find(|(offset, batch)| leader.get(offset) != Some(batch))
            {
                return Err(format!("broker {id} has {batch:?} at {offset}, its leader has {:?}", leader.get(offset)));
            }
        }
        Ok(())
    }
}

trait BrokerEpochs {
    fn broker_epoch(&self, id: BrokerId) -> BrokerEpoch;
}

impl BrokerEpochs for Image {
    fn broker_epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.broker(id).map_or(BrokerEpoch::UNKNOWN, |broker| broker.epoch)
    }
}

async fn scenario() -> Result<(usize, u64), Violation> {
    let mut cluster = TestCluster::new().await;
    for id in REPLICAS {
        cluster.publish(id);
    }
    for _ in 0..STEPS {
        cluster.step().await?;
    }
    cluster.converge().await?;
    task::yield_now().await;
    Ok((cluster.acknowledged.len(), cluster.produced))
}

#[test]
fn elected_leader_has_all_acknowledged_records_under_random_faults() {
    let mut acknowledged = 0;
    let mut produced = 0;
    let mut reached = SortedSet::new();
    for seed in 0..150 {
        let outcome = simulate(seed, SimOptions::default(), scenario);
        reached.extend(outcome.reached.into_keys());
        match outcome.result {
            Ok(Ok((acked, all))) => {
                acknowledged += acked;
                produced += all;
            }
            Ok(Err(violation)) => panic!("seed {seed}: {violation}"),
            Err(failure) => panic!("seed {seed}: {failure}"),
        }
    }
    assert!(acknowledged as u64 * 4 > produced, "only {acknowledged} of {produced} were acknowledged");
    for state in [
        "a follower's fetch diverges",
        "a new leader starts with a stale high watermark",
        "a produce with acks=all waited when its leader stepped down",
        "a produce with acks=all waited when its leader got a new leader epoch",
        "the ISR shrank",
        "follower discarded a stale fetch response",
    ] {
        assert!(reached.contains(state), "coverage point not reached: {state}; reached: {reached:?}");
    }
}

/// Checks that the scenario detects real bugs. `isr-join-below-epoch-start` needs a rarer schedule and
/// `hw-advance-unnoticed` loses no data, so `tests` covers those two.
#[test]
fn scenario_detects_mutants_that_lose_acknowledged_records() {
    for mutant in ["ack-after-stepdown", "ack-before-replication", "checkpoint-without-clamp"] {
        let options = || SimOptions { mutant: Some(mutant.to_owned()), ..SimOptions::default() };
        let noticed = (0..400).find(|seed| !matches!(simulate(*seed, options(), scenario).result, Ok(Ok(_))));
        assert!(noticed.is_some(), "mutant {mutant} was not detected");
    }
}
