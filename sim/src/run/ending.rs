//! The liveness checks at the end of a run: the cluster must recover without help, the clients that survived the faults
//! must make progress, one more node is killed if the cluster can spare one, and a final drain reads every record. No
//! stuck node or client is restarted or replaced before it has been checked.

use super::*;
use crate::{
    ledger::Ledger,
    recording::liveness::ClientLiveness,
    scenario::{Isolation, Workload, WorkloadKind},
    workloads::RunningClients,
};
use broker::group_coordinator::{OFFSETS_TOPIC, partition_for};
use metadata::record::ConfigResource;
use protocol::ids::Offset;
use runtime::observe::emit;

/// How long a client may take to make progress once the cluster has recovered. It exceeds the sum of a session timeout,
/// a rebalance and the longest retry backoff.
const PROGRESS_TIMEOUT_NS: u64 = 40_000_000_000;
/// How long the operator waits before electing leaders uncleanly, in runs beyond the fault budget.
const OPERATOR_DELAY_NS: u64 = 5_000_000_000;
/// How long after the network has healed a request may still arrive from a sender that has exited.
pub(crate) const MAX_REQUEST_DELAY_NS: u64 = 11_000_000_000;
/// How long clients may take to stop once the cluster has recovered. It exceeds every producer timeout.
const CLIENT_STOP_TIMEOUT_NS: u64 = 120_000_000_000;
/// How much longer they may take if pipelines have to finish in between.
const PIPELINE_STOP_TIMEOUT_NS: u64 = 60_000_000_000;
/// How long the final drain may go without progress.
const DRAIN_STALL_TIMEOUT_NS: u64 = 15_000_000_000;
/// How long a node may take to stop. It exceeds the sum of a controlled shutdown and the longest request that a node
/// serves.
const NODE_STOP_TIMEOUT_NS: u64 = 90_000_000_000;

/// Why the liveness checks ended early: the reason for a liveness failure, or `None` for an invariant violation.
type AbortReason = Option<String>;

impl Runner {
    pub(super) async fn end(&mut self, mut running: RunningClients) -> RunEnd {
        match self.check_liveness(&mut running).await {
            Err(None) => return RunEnd::default(),
            Err(unsettled) => return RunEnd { unsettled, drained: false },
            Ok(()) => {}
        }
        self.drain_all(running).await
    }

    async fn check_liveness(&mut self, running: &mut RunningClients) -> Result<(), AbortReason> {
        let operator_delay = match self.scenario.cluster.budget {
            Budget::Within | Budget::Edge => 0,
            Budget::Beyond => OPERATOR_DELAY_NS,
        };
        self.await_recovery(operator_delay).await?;
        let violated = self.cluster.violated();
        runtime::select! {
            () = violated.notified() => return Err(None),
            () = running.operators_stopped() => {}
            () = sleep_until_ns(now_ns() + PROGRESS_TIMEOUT_NS) => {
                return Err(Some("an admin operation did not complete".into()));
            }
        }
        if self.scenario.cluster.budget == Budget::Edge && self.scenario.changes_replicas() {
            // Nodes are removed only now, because an in-flight request, such as a reassignment, may need them.
            let arrived = sleep_until_ns(now_ns() + MAX_REQUEST_DELAY_NS);
            runtime::select! {
                () = violated.notified() => return Err(None),
                () = arrived => self.cluster.lose_nodes(),
            }
        }
        self.await_recovery(0).await?;
        self.await_progress(running, "").await?;
        let Some(spare) = self.cluster.spare_node() else { return Ok(()) };
        emit(|| ClusterEvent::Operation { what: format!("kill {spare}") });
        let was_required = self.is_required_by_min_isr(spare);
        self.cluster.crash(spare, false);
        let without_spare = self.await_progress(running, &format!(" after {spare} was killed")).await;
        // An admin request that timed out can arrive after the kill and raise `min.insync.replicas`.
        let became_required = !was_required && self.is_required_by_min_isr(spare);
        let must_repeat = match without_spare {
            Ok(()) => false,
            Err(Some(_)) if became_required => true,
            Err(stopped) => return Err(stopped),
        };
        self.cluster.start(spare);
        self.await_recovery(0).await?;
        if must_repeat { self.await_progress(running, &format!(" after {spare} returned")).await } else { Ok(()) }
    }

    fn is_required_by_min_isr(&self, node: i32) -> bool {
        self.cluster.ledger().is_required_by_min_isr(BrokerId(node))
    }

    /// Waits until the cluster has recovered.
    async fn await_recovery(&mut self, operator_delay: u64) -> Result<(), AbortReason> {
        let settles_within = self.scenario.expect.settles_within.unwrap_or(SETTLES_WITHIN).nanos();
        let (began_at, mut operator_acted) = (now_ns(), operator_delay == 0);
        let mut checks_throttles_at = Some(began_at + settles_within / 3);
        while let Some(why) = self.unhealthy_reason() {
            if checks_throttles_at.take_if(|at| now_ns() >= *at).is_some() {
                self.remove_late_throttles();
            }
            if !operator_acted && now_ns() >= began_at + operator_delay {
                operator_acted = true;
                self.elect_unclean_leaders();
            }
            self.tick_or_fail(began_at + operator_delay + settles_within, || why).await?;
        }
        Ok(())
    }

    /// Waits until every live producer has a new record acknowledged in each partition of its topic, every group has
    /// processed a new record from each, every transactional client has committed a new record, and every running node
    /// responds to a new client.
    async fn await_progress(&mut self, running: &mut RunningClients, suffix: &str) -> Result<(), AbortReason> {
        self.cluster.shared().borrow_mut().liveness.begin();
        let (began_at, written) = (now_ns(), self.committed_ends());
        while let Some(why) = self.stalled_client(running, &written).or_else(|| self.stalled_transaction(running)) {
            self.tick_or_fail(began_at + PROGRESS_TIMEOUT_NS, || format!("{why}{suffix}")).await?;
        }
        let serving = workloads::probe_brokers(&mut self.cluster);
        let violated = self.cluster.violated();
        runtime::select! {
            () = violated.notified() => Err(None),
            responded = serving => responded.map_err(|why| Some(format!("{why}{suffix}"))),
        }
    }

    /// Sleeps for one tick. Fails if an invariant is violated or the deadline has passed.
    async fn tick_or_fail(&mut self, deadline: u64, why: impl FnOnce() -> String) -> Result<(), AbortReason> {
        self.cluster.reap_exited();
        if now_ns() >= deadline {
            return Err(Some(why()));
        }
        let violated = self.cluster.violated();
        runtime::select! {
            () = violated.notified() => Err(None),
            () = sleep_until_ns(now_ns() + TICK_NS) => Ok(()),
        }
    }

    /// Returns the end offset of each partition's committed log.
    fn committed_ends(&self) -> BTreeMap<TopicPartition, Offset> {
        self.cluster.ledger().committed.iter().map(|(tp, committed)| (*tp, committed.log.end())).collect()
    }

    /// Describes a client that makes no progress, if there is one. On a topic without a live producer, consumers must
    /// read everything that was written. The clients of a topic are not checked while one of its partitions has
    /// permanently lost data, because requests that wait for that partition may block the others.
    fn stalled_client(&self, running: &RunningClients, written: &BTreeMap<TopicPartition, Offset>) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        let (ledger, survivors): (_, &ClientLiveness) = (&shared.checker.ledger, &shared.liveness);
        let partitions = |topic: &str| {
            let topic = ledger.image.topic_by_name(topic).into_iter();
            let all = topic.flat_map(|topic| topic.partitions().map(move |(partition, _)| (topic, partition)));
            all.map(|(topic, partition)| {
                (TopicPartition { topic_id: topic.id, partition }, format!("{}-{partition}", topic.name))
            })
            .collect::<Vec<_>>()
        };
        let is_checked = |topic: &str| partitions(topic).iter().all(|(tp, _)| !ledger.has_permanent_loss(*tp));
        let writers: Vec<_> = running.writers().into_iter().filter(|(_, topic)| is_checked(topic)).collect();
        for (writer, topic) in &writers {
            if let Some((_, name)) = partitions(topic).into_iter().find(|(tp, _)| !survivors.has_written(*writer, *tp))
            {
                return Some(format!("producer {writer} has no new record acknowledged in {name}"));
            }
        }
        if let Some(tag) = survivors.stuck_record(is_checked) {
            return Some(format!("record {tag} is still waiting for its acknowledgement"));
        }
        let is_written = |topic: &str| writers.iter().any(|(_, written)| *written == topic);
        let recreates = |load: &Workload, topic: &str| load.kind == WorkloadKind::Recreate && load.topic == topic;
        let is_recreated = |topic: &str| self.scenario.workloads.iter().any(|load| recreates(load, topic));
        // Beyond the fault budget a consumer may have read records that were then lost, and it stalls until its
        // position is reset.
        let readers = running.readers().into_iter().filter(|_| ledger.budget != Budget::Beyond);
        // After a data loss, a transaction may hold back `read_committed` consumers for ever.
        let may_hang = self.scenario.has_transactions() && !ledger.guarantees_transactions();
        let readers = readers.filter(|(reader, _)| !may_hang || !ledger.client_transactions.is_read_committed(*reader));
        let is_checked = |topic: &str| is_checked(topic) && (is_written(topic) || !is_recreated(topic));
        for (reader, topic) in readers.filter(|(_, topic)| is_checked(topic)) {
            let progresses = |tp: TopicPartition| {
                let end = written.get(&tp).copied().unwrap_or(Offset::ZERO);
                let reached = survivors.position(reader, tp);
                if is_written(topic) { survivors.has_read(reader, tp) } else { !ledger.has_records(tp, reached, end) }
            };
            if let Some((_, name)) = partitions(topic).into_iter().find(|(tp, _)| !progresses(*tp)) {
                return Some(format!("consumer {reader} has read no new record from {name}"));
            }
        }
        for load in self.scenario.workloads.iter().filter(|load| load.kind == WorkloadKind::Group) {
            let is_held_back = may_hang && load.isolation == Isolation::ReadCommitted;
            if is_held_back || !is_written(&load.topic) || has_lost_coordinator(ledger, &load.group()) {
                continue;
            }
            let mut all = partitions(&load.topic).into_iter();
            // A member that inherited a position from an earlier topic of the same name may wait for a leader epoch
            // that never comes.
            let may_wait = |tp: &TopicPartition| {
                ledger
                    .current_partition(&load.topic, tp.partition)
                    .is_some_and(|tp| ledger.group_read_same_name_topic(&load.group(), &tp))
            };
            if let Some((_, name)) = all.find(|(tp, _)| !survivors.has_processed(&load.group(), *tp) && !may_wait(tp)) {
                return Some(format!("group {} has processed no new record from {name}", load.group()));
            }
        }
        None
    }

    /// Describes a `transact` client, or a pipeline with new input, that has committed no new record.
    fn stalled_transaction(&self, running: &RunningClients) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        if !self.scenario.has_transactions() || !shared.checker.ledger.guarantees_transactions() {
            return None;
        }
        let transactors = running.transactors();
        if let Some((writer, _)) = transactors.iter().find(|(writer, _)| !shared.liveness.has_committed(*writer)) {
            return Some(format!("producer {writer} has committed no new transaction"));
        }
        let written: Vec<&str> = running.writers().iter().chain(&transactors).map(|(_, topic)| *topic).collect();
        let has_input = |load: &&Workload| load.kind == WorkloadKind::Pipeline && written.contains(&&*load.topic);
        let mut groups = self.scenario.workloads.iter().filter(has_input).map(Workload::group);
        let stalled = groups.find(|group| !shared.liveness.has_pipeline_committed(group))?;
        Some(format!("group {stalled} has committed no new transaction"))
    }

    async fn drain_all(&mut self, running: RunningClients) -> RunEnd {
        let violated = self.cluster.violated();
        let pipelines_ns = if self.scenario.has_transactions() { PIPELINE_STOP_TIMEOUT_NS } else { 0 };
        runtime::select! {
            () = violated.notified() => return RunEnd::default(),
            stopped = running.stop() => self.program_error = stopped.err(),
            () = sleep_until_ns(now_ns() + CLIENT_STOP_TIMEOUT_NS + pipelines_ns) => {
                return RunEnd { unsettled: Some("the clients did not stop in time".into()), drained: false };
            }
        }
        if let Err(unsettled) = self.await_transactions().await {
            return RunEnd { unsettled, drained: false };
        }
        let lost = self.lost_partitions();
        let mut reading = workloads::drain(&mut self.cluster, &self.scenario, &lost);
        let (mut read, mut since) = (0, now_ns());
        loop {
            runtime::select! {
                () = violated.notified() => return RunEnd::default(),
                ended = &mut reading => return match ended {
                    Ok(Ok(())) => self.stop_all_nodes(lost.is_empty()).await,
                    Ok(Err(why)) => RunEnd { unsettled: Some(why), drained: false },
                    // The drain task panicked, which fails the run.
                    Err(_) => RunEnd::default(),
                },
                () = sleep_until_ns(now_ns() + TICK_NS) => {}
            }
            self.cluster.reap_exited();
            // The records of the drain's `read_committed` consumer count as polled.
            let HistoryStats { drained, polled, .. } = self.cluster.shared().borrow().history;
            let drained = drained + polled;
            if drained > read {
                (read, since) = (drained, now_ns());
            } else if now_ns() >= since + DRAIN_STALL_TIMEOUT_NS {
                // The stall is a failure only if the set of lost partitions is the same as when the drain started.
                let is_unchanged = self.lost_partitions() == lost;
                let unsettled = is_unchanged.then(|| "the final drain makes no progress".to_owned());
                return RunEnd { unsettled, drained: false };
            }
        }
    }

    /// Waits until the coordinators have ended the transactions that the clients left behind, including those that a
    /// late request begins. Beyond the fault budget a lost marker or decision may leave one open, as in Kafka.
    async fn await_transactions(&mut self) -> Result<(), AbortReason> {
        if !self.scenario.has_transactions() || self.scenario.cluster.budget == Budget::Beyond {
            return Ok(());
        }
        let (arrived_at, deadline) = (now_ns() + MAX_REQUEST_DELAY_NS, now_ns() + CLIENT_STOP_TIMEOUT_NS);
        while now_ns() < arrived_at || self.cluster.ledger().has_transactions_in_progress() {
            self.tick_or_fail(deadline, || "a transaction is still in progress".to_owned()).await?;
        }
        Ok(())
    }

    /// Shuts down the nodes one at a time. This is the last check of the run.
    async fn stop_all_nodes(&mut self, drained: bool) -> RunEnd {
        emit(|| ClusterEvent::Operation { what: "stop every node in turn".into() });
        {
            let shared = self.cluster.shared();
            let mut shared = shared.borrow_mut();
            self.leader_changes = Some(shared.checker.ledger.leader_changes);
            shared.timeline.end();
        }
        for id in self.cluster.nodes() {
            let began_at = now_ns();
            self.cluster.reap_exited();
            self.cluster.stop(id);
            while self.cluster.is_stopping(id) {
                match self
                    .tick_or_fail(began_at + NODE_STOP_TIMEOUT_NS, || format!("node {id} did not stop in time"))
                    .await
                {
                    Ok(()) => {}
                    Err(None) => return RunEnd::default(),
                    Err(unsettled) => return RunEnd { unsettled, drained },
                }
            }
            // The node is already down, so this call only reports the stop to the ledger.
            self.cluster.crash(id, false);
        }
        RunEnd { unsettled: None, drained }
    }

    /// Requests an unclean election for each leaderless partition without a live ISR member, as an operator would, and
    /// accepts the data loss.
    fn elect_unclean_leaders(&mut self) {
        let operations: Vec<AdminOperation> = {
            let ledger = self.cluster.ledger();
            let partitions =
                ledger.image.topics().flat_map(|topic| topic.partitions().map(move |entry| (topic, entry)));
            // If an ISR member is running, the controller must elect it without help.
            let may_lead = |id: &BrokerId| ledger.is_current(*id) && ledger.image.is_active(*id);
            let leaderless =
                partitions.filter(|(_, (_, state))| state.leader.is_none() && !state.isr.iter().any(may_lead));
            let name = |topic: &str, partition| PartitionName::new(topic, partition);
            leaderless
                .map(|(topic, (partition, _))| AdminOperation::ElectUncleanly(name(&topic.name, partition)))
                .collect()
        };
        for operation in operations {
            workloads::operate(&mut self.cluster, operation);
        }
    }

    /// Removes leftover throttles. A `throttle` workload ends by removing its throttle, but an earlier request that
    /// timed out may arrive later and set it again.
    fn remove_late_throttles(&mut self) {
        for workload in self.scenario.workloads.iter().filter(|workload| workload.kind == WorkloadKind::Throttle) {
            let topic = ConfigResource::Topic(workload.topic.clone());
            if self.cluster.ledger().image.configs.get(&topic, "leader.replication.throttled.replicas").is_some() {
                let operation = AdminOperation::Throttle(workload.topic.clone(), None);
                workloads::operate(&mut self.cluster, operation);
            }
        }
    }

    /// Returns why the cluster has not recovered, based on the committed metadata and on how much of it each node has
    /// applied.
    fn unhealthy_reason(&self) -> Option<String> {
        let ledger = self.cluster.ledger();
        for topic in ledger.image.topics() {
            for (partition, state) in topic.partitions() {
                let isr: BTreeSet<_> = state.isr.iter().collect();
                let remains = |id: &&BrokerId| !self.cluster.is_lost(id.0);
                let replicas: BTreeSet<_> = state.replicas.iter().filter(remains).collect();
                if state.leader.is_none() {
                    return Some(format!("{}-{partition} has no leader", topic.name));
                }
                let tp = TopicPartition { topic_id: topic.id, partition };
                if isr != replicas && !ledger.has_permanent_loss(tp) {
                    return Some(format!("{}-{partition} has ISR {isr:?} but replicas {replicas:?}", topic.name));
                }
                if state.is_reassigning() && !ledger.has_permanent_loss(tp) {
                    return Some(format!("the reassignment of {}-{partition} has not completed", topic.name));
                }
            }
        }
        let remains = |id: &i32| !self.cluster.is_lost(*id);
        let brokers = self.cluster.brokers().into_iter().filter(remains).map(BrokerId);
        let mut absent = brokers.filter(|id| !ledger.is_current(*id) || !ledger.image.is_active(*id));
        if let Some(id) = absent.next() {
            return Some(format!("broker {id} is fenced or not registered"));
        }
        if let Some(id) = self.cluster.voter_catching_up() {
            return Some(format!("controller {id} is still catching up and does not vote"));
        }
        let mut nodes = self.cluster.nodes().into_iter().filter(|id| remains(id) && self.cluster.has_role(*id));
        let behind = nodes.find(|id| !ledger.has_all_metadata(BrokerId(*id)));
        behind.map(|id| format!("node {id} has not caught up with the metadata log"))
    }

    /// Returns the partitions with corrupt data that no other replica can replace.
    fn lost_partitions(&self) -> Vec<PartitionName> {
        let ledger = self.cluster.ledger();
        let topics =
            ledger.image.topics().flat_map(|topic| topic.partitions().map(move |(partition, _)| (topic, partition)));
        let is_lost = |topic_id, partition| ledger.has_permanent_loss(TopicPartition { topic_id, partition });
        let lost = topics.filter(|(topic, partition)| is_lost(topic.id, *partition));
        lost.map(|(topic, partition)| PartitionName::new(&topic.name, partition)).collect()
    }
}

/// Returns whether the group's `__consumer_offsets` partition has permanently lost data.
fn has_lost_coordinator(ledger: &Ledger, group: &str) -> bool {
    let Some(topic) = ledger.image.topic_by_name(OFFSETS_TOPIC) else { return false };
    let partition = partition_for(group, topic.partition_count());
    ledger.has_permanent_loss(TopicPartition { topic_id: topic.id, partition })
}
