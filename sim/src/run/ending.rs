//! The liveness checks at the end of a run: the cluster must recover without help, the clients that survived the faults
//! must make progress, and a final drain reads every record. No stuck node or client is restarted or replaced before it
//! has been checked. With `stress`, an operator elects leaders uncleanly and corrects their `partition.metadata` where data
//! was lost, one more node is killed if the cluster can spare one, and all nodes are shut down.

use super::*;
use crate::{
    clock,
    event::OperatorAction,
    ledger::Ledger,
    operations::topics,
    recording::{liveness::ClientLiveness, rejections::InvalidWriter},
    time::SimTime,
};
use client::{IsolationLevel, PartitionName};
use collections::SortedSet;
use metadata::{
    config::{broker_keys, topic_keys},
    image::{PartitionImage, TopicImage},
    record::ConfigResource,
};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use runtime::observe::emit;
use scenario::{AdminOperation, TopicSpec, Workload, WorkloadKind};

/// How long a client may take to make progress once the cluster has recovered. It exceeds the sum of a session timeout,
/// a rebalance and the longest retry backoff.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(40);
/// How long the operator waits before electing leaders uncleanly.
const OPERATOR_DELAY: Duration = Duration::from_secs(5);
/// How long a partition may stay without a leader in an otherwise healthy cluster before it counts as offline.
const OFFLINE_AFTER: Duration = Duration::from_secs(15);
/// How long after the network has healed a request may still arrive from a sender that has exited.
pub(crate) const MAX_REQUEST_DELAY: Duration = Duration::from_secs(11);
/// How long clients may take to stop once the cluster has recovered. It exceeds every producer timeout.
const CLIENT_STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// How much longer they may take if pipelines have to finish in between.
const PIPELINE_STOP_TIMEOUT: Duration = crate::workloads::PIPELINE_STOP_TIMEOUT;
/// How long the final drain may go without progress.
const DRAIN_STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node may take to stop. It exceeds the sum of a controlled shutdown and the longest request that a node
/// serves.
const NODE_STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// About what a record adds to its value if it is alone in its batch.
const RECORD_OVERHEAD_BYTES: f64 = 80.0;

/// Why the liveness checks ended early: the reason for a liveness failure, or `None` if the run has failed
/// otherwise, as by an invariant violation, or cannot be judged.
pub(super) type AbortReason = Option<String>;

/// A partition that does not serve clients after all faults have ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflinePartition {
    /// The partition, by its topic id.
    pub tp: TopicPartition,
    /// Its name.
    pub name: PartitionName,
    /// Why it does not serve, in whole sentences.
    pub reason: String,
}

/// Returns the partitions of a topic, each with its name and its state.
pub(super) fn partitions_of(
    topic: &TopicImage,
) -> impl Iterator<Item = (TopicPartition, PartitionName, &PartitionImage)> {
    topic.partitions().map(|(partition, state)| {
        (TopicPartition { topic_id: topic.id, partition }, PartitionName::new(&topic.name, partition), state)
    })
}

/// Returns whether a topic rejects the batches of one of these writers.
fn rejects(ledger: &Ledger, topic: &str, invalid: &[InvalidWriter<'_>]) -> bool {
    ledger.metadata.image.topic_by_name(topic).is_some_and(|topic| invalid.iter().any(|it| it.tp.topic_id == topic.id))
}

impl Runner {
    /// Ends all faults, and runs the checks.
    pub(super) async fn check_end(&mut self, mut running: RunningClients) -> Result<(), AbortReason> {
        self.heal().await?;
        self.check_liveness(&mut running).await?;
        // The consumers stop last, when no open transaction holds them back any more.
        let limit = CLIENT_STOP_TIMEOUT + self.allowance();
        let why = "the clients did not stop in time";
        let of_pipelines = if self.scenario.has_transactions() { PIPELINE_STOP_TIMEOUT } else { Duration::ZERO };
        self.within(limit + of_pipelines, why, running.stop_writers()).await?;
        self.await_transactions().await?;
        self.begin_share_progress_check();
        self.within(limit, why, running.stop()).await?;
        self.measure_rebalances();
        self.unfinished_share_group().map_or(Ok(()), |why| Err(Some(why)))?;
        self.offline = Some(self.drain_all().await?);
        if !self.scenario.final_idle_time.0.is_zero() {
            self.unless_violated(clock::sleep(self.scenario.final_idle_time.0)).await?;
        }
        if self.scenario.stress { self.stop_all_nodes().await } else { Ok(()) }
    }

    /// Awaits a future, unless an invariant is violated first.
    pub(super) async fn unless_violated<T>(&self, awaited: impl Future<Output = T>) -> Result<T, AbortReason> {
        let violated = self.cluster.violated();
        runtime::select! {
            () = violated.notified() => Err(None),
            output = awaited => Ok(output),
        }
    }

    /// Like [`Self::unless_violated`], but fails with `why` after `limit`.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        why: &str,
        awaited: impl Future<Output = T>,
    ) -> Result<T, AbortReason> {
        runtime::select! {
            output = self.unless_violated(awaited) => output,
            () = clock::sleep(limit) => Err(Some(why.into())),
        }
    }

    async fn check_liveness(&mut self, running: &mut RunningClients) -> Result<(), AbortReason> {
        let sessions_end_at = clock::now() + self.cluster.ledger().health.fencing_time();
        // Without a loss of data, the cluster must recover on its own.
        let has_lost_data = |ledger: &Ledger| {
            let mut replicas = ledger.nodes.iter().flat_map(|(_, node)| node.replicas.values());
            self.scenario.generated.is_some()
                || !ledger.guarantees.is_all_durable()
                || replicas.any(|replica| replica.lost_data)
        };
        let is_beyond_budget =
            |ledger: &Ledger| self.scenario.budget() == Budget::Beyond || !ledger.guarantees.given_up().is_empty();
        let has_operator =
            self.scenario.stress && is_beyond_budget(&self.cluster.ledger()) && has_lost_data(&self.cluster.ledger());
        self.recovery_time = self.await_recovery(if has_operator { OPERATOR_DELAY } else { Duration::ZERO }).await?;
        self.within(PROGRESS_TIMEOUT, "an admin operation did not complete", running.operators_stopped()).await?;
        self.await_topic_changes().await?;
        if self.scenario.stress {
            self.repeat_failed_changes().await?;
        }
        if self.scenario.budget() == Budget::Edge && self.scenario.may_need_any_broker() {
            // Nodes are removed only now, because an in-flight request, such as a reassignment, may need them.
            self.unless_violated(clock::sleep(MAX_REQUEST_DELAY)).await?;
            self.cluster.lose_nodes(&[]);
        }
        self.await_recovery(Duration::ZERO).await?;
        self.await_progress(running, "").await?;
        self.leader_changes = Some(self.count_leader_changes());
        if !self.scenario.stress {
            return Ok(());
        }
        // Until then, the last fault can still get a broker fenced, which would make the kill a second failure.
        let undisturbed_at = self.cluster.ledger().health.all_undisturbed_since().min(sessions_end_at);
        if clock::now() < undisturbed_at {
            self.unless_violated(clock::sleep_until(undisturbed_at)).await?;
            self.await_recovery(Duration::ZERO).await?;
        }
        let Some(spare) = self.cluster.spare_node() else { return Ok(()) };
        emit(|| ClusterEvent::Operation(OperatorAction::KillSpareNode(spare)));
        let was_required = self.is_required_by_min_isr(spare);
        self.cluster.crash(spare, false);
        let without_spare = self.await_progress(running, &format!(" after {spare} was killed")).await;
        // An admin request that timed out can arrive after the kill and raise `min.insync.replicas`.
        let became_required = !was_required && self.is_required_by_min_isr(spare);
        let must_repeat = became_required && matches!(without_spare, Err(Some(_)));
        if !must_repeat {
            without_spare?;
        }
        self.cluster.start(spare);
        self.await_recovery(Duration::ZERO).await?;
        if must_repeat { self.await_progress(running, &format!(" after {spare} returned")).await } else { Ok(()) }
    }

    /// Waits for the steps that create or delete a topic, because the final checks must know which topics exist.
    async fn await_topic_changes(&mut self) -> Result<(), AbortReason> {
        let pending: Vec<_> = self.operations.extract_if(.., |sent| sent.operation.changed_topic().is_some()).collect();
        for sent in pending {
            let why = format!("the operation '{}' does not end", sent.operation);
            if let Ok(Err(reason)) = self.within(topics::TIME_MAX + PROGRESS_TIMEOUT, &why, sent.result).await? {
                self.schedule.omit(sent.step, sent.at.as_nanos(), &reason);
            }
        }
        Ok(())
    }

    /// Gives the meter the rebalances that the coordinators have decided, which no client's history has.
    fn measure_rebalances(&self) {
        let shared = self.cluster.shared();
        let mut shared = shared.borrow_mut();
        let groups: SortedSet<String> = self.scenario.group_workloads().map(|members| members.group()).collect();
        let spans_of = |group: &String| {
            let partition = shared.checker.ledger.metadata.offsets_partition(group);
            shared.causes.decisions.rebalance_spans(group, partition)
        };
        let spans = groups.iter().flat_map(spans_of).collect();
        shared.meter.set_rebalances(spans);
    }

    fn is_required_by_min_isr(&self, node: i32) -> bool {
        self.cluster.ledger().metadata.is_required_by_min_isr(BrokerId(node))
    }

    /// Waits until the cluster has recovered, and returns how long that took.
    pub(super) async fn await_recovery(&mut self, operator_delay: Duration) -> Result<Duration, AbortReason> {
        let settles_within = self.scenario.settles_within();
        let began_at = clock::now();
        let mut deadline = began_at + operator_delay + settles_within;
        let mut operator_acted = false;
        let mut elects_at = (operator_delay > Duration::ZERO).then_some(began_at + operator_delay);
        let mut checks_throttles_at = Some(began_at + settles_within / 3);
        loop {
            if elects_at.is_some() && self.correct_topic_id().await? {
                // The restart can leave partitions without a leader, so the recovery begins again.
                deadline = clock::now() + operator_delay + settles_within;
                elects_at = Some(clock::now() + operator_delay);
                operator_acted = false;
            }
            let Some(why) = self.unhealthy_reason() else { break };
            if checks_throttles_at.take_if(|at| clock::now() >= *at).is_some() {
                self.remove_late_throttles();
            }
            if elects_at.is_some_and(|at| clock::now() >= at) {
                self.elect_unclean_leaders(operator_acted);
                elects_at = Some(clock::now() + operator_delay);
                operator_acted = true;
            }
            if clock::now() >= deadline
                && let Some(overload) = self.scenario.topics.iter().find_map(|topic| self.overload(topic))
            {
                self.setup_error = Some(format!("{why}, and {overload}"));
                return Err(None);
            }
            self.tick_or_fail(deadline, || why).await?;
        }
        let took = clock::now() - began_at;
        let deadline = clock::now() + OFFLINE_AFTER;
        while clock::now() < deadline
            && self.cluster.ledger().metadata.image.partitions().any(|(_, state)| state.leader.is_none())
        {
            self.tick_or_fail(SimTime::NEVER, String::new).await?;
        }
        Ok(took)
    }

    /// Describes an under-replicated topic that gets more than half of what a follower in another rack can fetch. Such a
    /// follower catches up late or never in any cluster, so a missed deadline shows no bug.
    fn overload(&self, topic: &TopicSpec) -> Option<String> {
        let cluster = &self.scenario.cluster;
        let ledger = self.cluster.ledger();
        let mut partitions =
            ledger.metadata.image.topics().filter(|it| *it.name == *topic.name).flat_map(partitions_of);
        partitions.find(|(_, _, state)| state.leader.is_some() && state.isr.len() < state.replicas.len())?;
        let writes = |load: &&Workload| load.kind().produces() && load.topic() == topic.name;
        let bytes_per_s = |load: &Workload| {
            let record = f64::from(load.record_bytes().unwrap_or(0)) + RECORD_OVERHEAD_BYTES;
            f64::from(load.clients()) * f64::from(load.rate_per_s().unwrap_or(0)) * record / f64::from(topic.partitions)
        };
        let written: f64 = self.scenario.workloads.iter().filter(writes).map(bytes_per_s).sum();
        let key = [broker_keys::REPLICA_FETCH_MAX_BYTES, broker_keys::REPLICA_FETCH_RESPONSE_MAX_BYTES]
            .into_iter()
            .min_by_key(|key| cluster.longest(*key))?;
        let fetched = cluster.longest(key) as f64 / (2.0 * cluster.rack_delay.0.as_secs_f64());
        (2.0 * written > fetched).then(|| {
            format!(
                "a partition of {} gets about {written:.0} bytes/s, while a follower in another rack fetches about \
                 {fetched:.0}: raise '{key}', or lower 'rate_per_s' or 'rack_delay'",
                topic.name
            )
        })
    }

    /// Waits until every live producer has a new record acknowledged in each partition of its topic, every group has
    /// processed a new record from each, every transactional client has committed a new record, and every running node
    /// responds to a new client.
    async fn await_progress(&mut self, running: &mut RunningClients, suffix: &str) -> Result<(), AbortReason> {
        let began_at = clock::now();
        let written = self.begin_progress_check();
        let stalled = |runner: &Self, invalid: &[InvalidWriter<'_>]| {
            runner.stalled_client(running, &written, invalid).or_else(|| runner.stalled_transaction(running, invalid))
        };
        while stalled(self, &[]).is_some() {
            let deadline = began_at + PROGRESS_TIMEOUT + self.allowance().max(self.discovery_time());
            if clock::now() >= deadline {
                return Err(self.blame_stall(stalled).map(|why| format!("{why}{suffix}")));
            }
            runtime::mark!(
                clock::now() >= began_at + PROGRESS_TIMEOUT + self.allowance(),
                "a client gets its metadata age to find added partitions"
            );
            self.tick_or_fail(SimTime::NEVER, String::new).await?;
        }
        let serving = workloads::probe_brokers(&mut self.cluster);
        self.unless_violated(serving).await?.map_err(|why| Some(format!("{why}{suffix}")))
    }

    /// Returns how long clients may overlook added partitions. No error makes them refresh their
    /// metadata for that, so it takes the `metadata.max.age.ms` that the scenario sets, as in Kafka.
    fn discovery_time(&self) -> Duration {
        let ledger = self.cluster.ledger();
        let grown = self.scenario.topics.iter().filter(|topic| {
            ledger
                .metadata
                .image
                .topic_by_name(&topic.name)
                .is_some_and(|now| now.partitions().count() > topic.partitions as usize)
        });
        let loads = grown.flat_map(|topic| {
            self.scenario.workloads.iter().filter(|load| load.inputs().any(|name| name == topic.name))
        });
        let ages = loads.filter_map(|load| load.options(self.scenario.cluster.defaults).stated_metadata_age());
        ages.max().unwrap_or_default()
    }

    /// Sleeps for one tick. Fails if an invariant is violated or the deadline has passed.
    pub(super) async fn tick_or_fail(
        &mut self,
        deadline: SimTime,
        why: impl FnOnce() -> String,
    ) -> Result<(), AbortReason> {
        self.cluster.reap_exited();
        if clock::now() >= deadline {
            return Err(Some(why()));
        }
        self.unless_violated(clock::sleep(clock::TICK)).await
    }

    /// Counts only new records as progress, and returns the end offset of each partition's committed log.
    pub(super) fn begin_progress_check(&self) -> SortedMap<TopicPartition, Offset> {
        self.cluster.shared().borrow_mut().liveness.begin();
        self.begin_share_progress_check();
        self.cluster.ledger().committed.iter().map(|(tp, committed)| (*tp, committed.log.end())).collect()
    }

    /// Returns whether a writer's `record_bytes` have just been rejected, which is an outcome that a scenario asks for.
    fn has_oversized_records(&self, writer: u32) -> bool {
        self.scenario.workloads.iter().any(|load| load.record_bytes().is_some())
            && self.cluster.shared().borrow().liveness.oversized.contains(&writer)
    }

    /// Returns the writers that must make progress.
    fn able<'a>(&self, mut writers: Vec<(u32, &'a str)>) -> Vec<(u32, &'a str)> {
        writers.retain(|(writer, _)| !self.has_oversized_records(*writer));
        writers
    }

    /// Judges a missed deadline. It is the scenario's mistake if writers that must make progress keep sending only invalid
    /// batches, and `stalled` finds nothing that they do not explain. A writer that has fallen silent after a rejection
    /// is stuck, which is a bug.
    pub(super) fn blame_stall(
        &mut self,
        stalled: impl Fn(&Self, &[InvalidWriter<'_>]) -> Option<String>,
    ) -> AbortReason {
        let rejections = self.cluster.shared().borrow().liveness.rejections.clone().unwrap_or_default();
        let invalid = rejections.invalid_writers(clock::now().saturating_sub(PROGRESS_TIMEOUT / 2));
        let invalid: Vec<_> = invalid.filter(|it| !self.has_oversized_records(it.writer)).collect();
        let unexplained = stalled(self, &invalid);
        if unexplained.is_none() {
            let InvalidWriter { writer, why, .. } = invalid.first().expect("only an invalid writer explains a stall");
            let producer = self.cluster.ledger().client_name(*writer);
            self.setup_error = Some(format!("the brokers must reject the batches of {producer}, because {why}"));
        }
        unexplained
    }

    /// Describes a client that makes no progress, if there is one. On a topic without a live producer, consumers must
    /// read everything that was written. The clients of a topic are not checked while one of its partitions is
    /// offline, because requests that wait for that partition may block the others. A slow group may have a long
    /// backlog before any new record, so `groups_skip_nothing` checks instead that it is not stuck. A group that
    /// retention outruns reads nothing, but must keep fetching. The topics of the `invalid` writers are left out.
    pub(super) fn stalled_client(
        &self,
        running: &RunningClients,
        written: &SortedMap<TopicPartition, Offset>,
        invalid: &[InvalidWriter<'_>],
    ) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        let ledger = &shared.checker.ledger;
        let survivors: &ClientLiveness = &shared.liveness;
        let partitions = |topic: &str| {
            let topic = ledger.metadata.image.topic_by_name(topic).into_iter();
            topic.flat_map(partitions_of).map(|(tp, name, _)| (tp, name)).collect::<Vec<_>>()
        };
        let offline = self.offline_partitions();
        let is_checked =
            |topic: &str| !rejects(ledger, topic, invalid) && offline.iter().all(|it| *it.name.topic != *topic);
        let writers: Vec<_> = self.able(running.writers()).into_iter().filter(|(_, topic)| is_checked(topic)).collect();
        for (writer, topic) in &writers {
            if let Some((_, name)) = partitions(topic).into_iter().find(|(tp, _)| !survivors.has_written(*writer, *tp))
            {
                return Some(format!("{} has no new record acknowledged in {name}", ledger.client_name(*writer)));
            }
        }
        let is_gone = |topic: &str| self.scenario.changes_topic(topic) && partitions(topic).is_empty();
        if let Some(tag) = survivors.stuck_record(|topic| is_checked(topic) && !is_gone(topic)) {
            return Some(format!("record {tag} is still waiting for its acknowledgement"));
        }
        let is_written = |topic: &str| writers.iter().any(|(_, written)| *written == topic);
        // A consumer may have read records that were then lost, and it stalls until its position is reset.
        let is_complete = |topic: &str| partitions(topic).iter().all(|(tp, _)| !ledger.losses.has_loss(*tp));
        let readers = running.readers().into_iter().filter(|(_, topic)| is_complete(topic));
        // After a data loss, a transaction may hold back `read_committed` consumers for ever.
        let may_hang = self.scenario.has_transactions() && !ledger.exemption_rules().guarantees_transactions();
        let readers = readers.filter(|(reader, _)| !may_hang || !ledger.client_transactions.is_read_committed(*reader));
        let is_checked = |topic: &str| is_checked(topic) && (is_written(topic) || !self.scenario.is_recreated(topic));
        for (reader, topic) in readers.filter(|(_, topic)| is_checked(topic)) {
            let progresses = |tp: TopicPartition| {
                let end = written.get(&tp).copied().unwrap_or(Offset::ZERO);
                let reached = survivors.position(reader, tp);
                if is_written(topic) {
                    survivors.has_read(reader, tp)
                } else {
                    !ledger.contents().has_records(tp, reached, end)
                }
            };
            if let Some((_, name)) = partitions(topic).into_iter().find(|(tp, _)| !progresses(*tp)) {
                return Some(format!("{} has read no new record from {name}", ledger.client_name(reader)));
            }
        }
        let subscriptions =
            self.scenario.group_workloads().flat_map(|load| load.topics.iter().map(move |topic| (load, topic)));
        for (load, topic) in subscriptions.filter(|(load, topic)| running.has_member(&load.group(), topic)) {
            let options = load.options(self.scenario.cluster.defaults).consumer();
            let is_held_back = may_hang && options.isolation_level == IsolationLevel::ReadCommitted;
            let may_lack_position = options.auto_offset_reset.is_none()
                && (self.scenario.may_invalidate_positions()
                    || !self.scenario.reads_from_start(&load.group(), topic)
                    || partitions(topic)
                        .iter()
                        .any(|(tp, _)| ledger.exemption_rules().may_lack_position(&load.group(), *tp)));
            let coordinator = ledger.metadata.offsets_partition(&load.group());
            let has_coordinator = offline.iter().all(|partition| Some(partition.tp) != coordinator);
            let may_lag = ledger.setup.slow_groups.contains_key(&load.group())
                || ledger.setup.crashing_groups.contains(&load.group());
            if may_lag || is_held_back || may_lack_position || !is_written(topic) || !has_coordinator {
                continue;
            }
            let mut all = partitions(topic).into_iter();
            // A member that inherited a position from an earlier topic of the same name may wait for a leader epoch
            // that never comes.
            let may_wait = |tp: &TopicPartition| {
                ledger
                    .metadata
                    .current_partition(topic, tp.partition)
                    .is_some_and(|tp| ledger.reads.has_read_same_name_topic(&load.group(), &tp))
            };
            let is_stalled = |(tp, name): &(TopicPartition, PartitionName)| {
                !survivors.has_processed(&load.group(), *tp)
                    && !may_wait(tp)
                    && !survivors.is_outrun(&load.group(), name, ledger.committed.expired_below(*tp))
            };
            if let Some((_, name)) = all.find(is_stalled) {
                return Some(format!("group {} has processed no new record from {name}", load.group()));
            }
        }
        self.stalled_share_group(&is_written)
    }

    /// Describes a `transact` client, or a pipeline with new input, that has committed no new record. Transactions
    /// span topics and feed pipelines, so none is checked if one of the `invalid` writers is transactional.
    pub(super) fn stalled_transaction(
        &self,
        running: &RunningClients,
        invalid: &[InvalidWriter<'_>],
    ) -> Option<String> {
        let shared = self.cluster.shared();
        let shared = shared.borrow();
        let mut writers = self.able(running.writers());
        let transactors = self.able(running.transactors());
        let are_plain = invalid.iter().all(|it| writers.iter().any(|(writer, _)| *writer == it.writer));
        if !are_plain || !self.expects_transactions_to_end() {
            return None;
        }
        writers.retain(|(_, topic)| !rejects(&shared.checker.ledger, topic, invalid));
        if let Some((writer, _)) = transactors.iter().find(|(writer, _)| !shared.liveness.has_committed(*writer)) {
            return Some(format!("{} has committed no new transaction", shared.checker.ledger.client_name(*writer)));
        }
        let written: Vec<&str> = writers.iter().chain(&transactors).map(|(_, topic)| *topic).collect();
        let has_input = |load: &&Workload| load.kind() == WorkloadKind::Pipeline && written.contains(&load.topic());
        let mut groups = self.scenario.workloads.iter().filter(has_input).map(Workload::group);
        let stalled = groups.find(|group| !shared.liveness.has_pipeline_committed(group))?;
        Some(format!("group {stalled} has committed no new transaction"))
    }

    /// Returns whether the run has transactions, and no lost or offline partition can keep one open, as in Kafka.
    pub(super) fn expects_transactions_to_end(&self) -> bool {
        self.scenario.has_transactions()
            && self.cluster.ledger().exemption_rules().guarantees_transactions()
            && self.offline_partitions().is_empty()
    }

    /// Reads all records, and returns the partitions that it has left out because they are offline.
    async fn drain_all(&mut self) -> Result<Vec<OfflinePartition>, AbortReason> {
        let offline = self.offline_partitions();
        let names: Vec<PartitionName> = offline.iter().map(|partition| partition.name.clone()).collect();
        let have_ended = self.expects_transactions_to_end();
        let mut reading = workloads::drain(&mut self.cluster, &self.scenario, names, have_ended);
        let mut read = 0;
        let mut since = clock::now();
        loop {
            runtime::select! {
                // If the drain's task has panicked, that fails the run.
                ended = self.unless_violated(&mut reading) => {
                    return ended?.map_err(|_| None)?.map(|()| offline).map_err(Some);
                }
                () = clock::sleep(clock::TICK) => {}
            }
            self.cluster.reap_exited();
            let polled = self.cluster.shared().borrow().meter.records_polled();
            if polled > read {
                read = polled;
                since = clock::now();
            } else if clock::now() >= since + DRAIN_STALL_TIMEOUT + self.allowance() {
                // The stall is a failure only if the set of offline partitions is the same as when the drain started.
                return Err((self.offline_partitions() == offline).then(|| "the final drain makes no progress".into()));
            }
        }
    }

    /// Waits until the coordinators have ended the transactions that the clients left behind, including those that a
    /// late request begins. After a loss of data, some may never end.
    async fn await_transactions(&mut self) -> Result<(), AbortReason> {
        if !self.scenario.has_transactions() {
            return Ok(());
        }
        let arrived_at = clock::now() + MAX_REQUEST_DELAY;
        let deadline = clock::now() + CLIENT_STOP_TIMEOUT + self.allowance();
        while clock::now() < arrived_at || self.cluster.ledger().contents().has_transactions_in_progress() {
            if clock::now() >= deadline && !self.expects_transactions_to_end() {
                break;
            }
            self.tick_or_fail(deadline, || "a transaction is still in progress".to_owned()).await?;
        }
        Ok(())
    }

    /// Shuts down the nodes one at a time. This is the last check of the run.
    async fn stop_all_nodes(&mut self) -> Result<(), AbortReason> {
        emit(|| ClusterEvent::Operation(OperatorAction::StopAllNodes));
        for id in self.cluster.nodes() {
            self.stop_node(id).await?;
        }
        Ok(())
    }

    async fn stop_node(&mut self, id: i32) -> Result<(), AbortReason> {
        let began_at = clock::now();
        self.cluster.reap_exited();
        self.cluster.stop(id);
        while self.cluster.is_stopping(id) {
            self.tick_or_fail(began_at + NODE_STOP_TIMEOUT, || format!("node {id} did not stop in time")).await?;
        }
        // The node is already down, so this call only reports the stop to the ledger.
        self.cluster.crash(id, false);
        Ok(())
    }

    /// Restarts a leader that cannot open its log with a corrected `partition.metadata`. Returns whether there was one.
    async fn correct_topic_id(&mut self) -> Result<bool, AbortReason> {
        let is_beyond_budget = self.scenario.budget() == Budget::Beyond;
        let given_up = self.cluster.ledger().guarantees.given_up().clone();
        let is_for_operator = |tp| is_beyond_budget || given_up.contains(&tp);
        let Some(corrupt) = self.cluster.take_blocking_topic_id(is_for_operator) else { return Ok(false) };
        let id = corrupt.broker.0;
        self.stop_node(id).await?;
        corrupt.correct();
        runtime::mark!("the operator corrects the topic id of a leader's log");
        self.cluster.start(id);
        Ok(true)
    }

    /// Requests an unclean election for each leaderless partition without a live ISR member, as an operator would, and
    /// accepts the data loss. The first request can come before the controller has noticed a failure, or before the
    /// brokers have returned. A repetition covers only the partitions for which the controller is right to wait.
    fn elect_unclean_leaders(&mut self, is_repeated: bool) {
        let ledger = self.cluster.ledger();
        // If an ISR member is running, the controller must elect it without help.
        let may_lead = |id: &BrokerId| ledger.replication().is_current(*id) && ledger.metadata.image.is_active(*id);
        let names: Vec<PartitionName> = (ledger.metadata.image.topics().flat_map(partitions_of))
            .filter(|(tp, ..)| self.scenario.budget() == Budget::Beyond || ledger.guarantees.given_up().contains(tp))
            .filter(|(.., state)| state.leader.is_none() && !state.isr.iter().any(may_lead))
            .filter(|(tp, _, state)| !is_repeated || self.waits_for_operator(&ledger, *tp, state))
            .map(|(_, name, _)| name)
            .collect();
        drop(ledger);
        for name in names {
            workloads::operate(&mut self.cluster, AdminOperation::ElectUncleanly(name));
        }
    }

    /// Returns whether a partition without a leader waits for a missing log, for a lost node that had all
    /// committed records, or because of `unclean.recovery.strategy=None`. A lost node that had fallen behind is no reason
    /// to wait, as the mutant `recovery-waits-for-every-replica` does.
    fn waits_for_operator(&self, ledger: &Ledger, tp: TopicPartition, state: &PartitionImage) -> bool {
        if state.replicas.iter().any(|id| !ledger.metadata.image.is_online(state, *id)) {
            return true;
        }
        let has_records =
            |id: &BrokerId| ledger.nodes.replica(*id, tp).is_some_and(|it| it.log_end_offset > Offset::ZERO);
        if !state.replicas.iter().any(|id| state.had_all_committed(*id) || has_records(id)) {
            runtime::mark!("the operator returns to a partition that has only placeholders");
            return true;
        }
        // The controller must elect an only replica, or a member of the ISR or the ELR, as soon as it returns.
        let is_lost = |id: &BrokerId| self.cluster.is_lost(id.0);
        if state.replicas.len() == 1 || !state.isr.iter().chain(&state.elr).all(is_lost) {
            return false;
        }

        let has_lost_member = state.replicas.iter().any(|id| is_lost(id) && state.had_all_committed(*id));
        let waits_for_lost_node = has_lost_member && !ledger.replication().enables_unclean_election(tp);
        let waits_for_request = ledger.replication().disables_unclean_recovery(tp);
        runtime::mark!(waits_for_lost_node, "the operator returns to a partition that waits for a lost node");
        runtime::mark!(waits_for_request, "the operator returns to a partition with the recovery strategy None");
        waits_for_lost_node || waits_for_request
    }

    /// Removes the throttles that the timeline has left, or that a request has set again after it had timed out.
    fn remove_late_throttles(&mut self) {
        for TopicSpec { name, .. } in &self.scenario.topics {
            let topic = ConfigResource::Topic(name.clone());
            let keys = [
                topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS,
                topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS,
            ];
            if keys.iter().any(|key| self.cluster.ledger().metadata.image.configs.get(&topic, key.name()).is_some()) {
                workloads::operate(&mut self.cluster, AdminOperation::Throttle(name.clone(), None));
            }
        }
    }

    /// Returns why the cluster has not recovered, based on the committed metadata and on how much of it each node has
    /// applied.
    fn unhealthy_reason(&self) -> Option<String> {
        let ledger = self.cluster.ledger();
        for (tp, name, state) in ledger.metadata.image.topics().flat_map(partitions_of) {
            let isr: SortedSet<_> = state.isr.iter().collect();
            let remains = |id: &&BrokerId| !self.cluster.is_lost(id.0);
            let replicas: SortedSet<_> = state.replicas.iter().filter(remains).collect();
            if state.leader.is_none() {
                if self.may_stay_offline(&ledger, state) {
                    continue;
                }
                return Some(format!("{name} has no leader"));
            }
            if isr != replicas && !ledger.replication().has_permanent_loss(tp) {
                let [isr, replicas] = [isr, replicas].map(|ids| ids.iter().map(|id| id.0).collect::<Vec<_>>());
                return Some(format!("{name} has ISR {isr:?} but replicas {replicas:?}"));
            }
            let is_stuck = ledger.replication().has_permanent_loss(tp) || replicas.len() < state.replicas.len();
            if state.is_reassigning() && !(is_stuck && self.scenario.budget() == Budget::Beyond) {
                return Some(format!("the reassignment of {name} has not completed"));
            }
        }
        let remains = |id: &i32| !self.cluster.is_lost(*id);
        let brokers = self.cluster.brokers().into_iter().filter(remains).map(BrokerId);
        let mut absent =
            brokers.filter(|id| !ledger.replication().is_current(*id) || !ledger.metadata.image.is_active(*id));
        if let Some(id) = absent.next() {
            return Some(format!("broker {id} is fenced or not registered"));
        }
        if let Some(id) = self.cluster.voter_catching_up() {
            return Some(format!("controller {id} is still catching up and does not vote"));
        }
        let mut nodes = self.cluster.nodes().into_iter().filter(remains);
        let behind = nodes.find(|id| !ledger.metadata.has_all_metadata(BrokerId(*id)));
        runtime::mark!(
            behind.is_some_and(|id| ledger.metadata.applied_by(BrokerId(id), false) > ledger.metadata.image.offset()),
            "recovery waits for a broker that is ahead of a restored quorum"
        );
        behind.map(|id| format!("node {id} has not caught up with the metadata log"))
    }

    /// Returns whether a partition without a leader needs an unclean election, for which the run has no operator.
    fn may_stay_offline(&self, ledger: &Ledger, state: &PartitionImage) -> bool {
        let may_lead = |id: &BrokerId| !self.cluster.is_lost(id.0) && ledger.metadata.image.is_online(state, *id);
        let is_gone = || state.replicas.iter().all(|id| self.cluster.is_lost(id.0));
        (!self.scenario.stress || is_gone()) && !state.isr.iter().chain(&state.elr).any(may_lead)
    }

    /// Returns the partitions that accept no `acks=all` write, or cannot be read to their end.
    pub(super) fn offline_partitions(&self) -> Vec<OfflinePartition> {
        let ledger = self.cluster.ledger();
        let describe = |(tp, state): (TopicPartition, &PartitionImage)| {
            let is_lost = |id: &&BrokerId| self.cluster.is_lost(id.0);
            let remaining = state.replicas.len() - state.replicas.iter().filter(is_lost).count();
            let reason = if remaining == 0 {
                "All its replicas were on nodes that are lost.".to_owned()
            } else if state.leader.is_none() && self.may_stay_offline(&ledger, state) {
                "No replica is known to have all committed records, so the controller waits for an operator to request \
                 an unclean election."
                    .to_owned()
            } else if ledger.replication().has_permanent_loss(tp) {
                "Its leader has a corrupt batch that no other replica can replace.".to_owned()
            } else if remaining < state.replicas.len() && remaining < ledger.replication().effective_min_isr(tp) {
                let needed = ledger.replication().effective_min_isr(tp);
                format!("Only {remaining} of its replicas remain, but min.insync.replicas requires {needed}.")
            } else {
                return None;
            };
            let name = PartitionName::new(&ledger.metadata.image.topic(tp.topic_id)?.name, tp.partition);
            Some(OfflinePartition { tp, name, reason })
        };
        ledger.metadata.image.partitions().filter_map(describe).collect()
    }
}
