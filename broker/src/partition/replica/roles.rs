//! Applies the controller's decisions to a replica: its role, its configuration and its ISR.
//!
//! [`crate::partition::state`] decides. This file carries out the effects, such as an election or an ISR proposal.

use super::{Partition, Replica};
use crate::clock::monotonic_now;
use crate::event::{IsrProposalFailure, IsrProposalReason, OutOfServiceReason, ReplicaEvent};
use crate::partition::acknowledgement::AckError;
use crate::partition::changes::Job;
use crate::partition::config::ReplicaConfig;
use crate::partition::context::QueuedIsrProposal;
use crate::partition::isr::{IsrProposal, IsrResponse};
use crate::partition::placeholder;
use crate::partition::state::{ReplicaEffects, RoleTransition};
use crate::partition::update::PartitionUpdate;
use collections::SortedSet;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use runtime::sync::oneshot;
use runtime::{buggify, mutant, observe, rand, sometimes, task, time};
use std::sync::Arc;
use std::time::Duration;
use storage::{LogConfig, SyncTask};

/// The effect of a metadata update on the replica's role.
pub enum UpdateResult {
    /// The update was stale, or the replica is offline.
    Ignored,
    /// The replica was elected in an earlier leader epoch than its log contains. The controller must bump the epoch.
    BehindLog,
    /// The replica remains the leader in the same leader epoch.
    StillLeader,
    /// The replica was elected. It becomes the leader when the election finishes.
    Elected(PendingElection),
    /// The replica is a follower.
    Follows {
        /// Whether the leader epoch changed, in which case fetching restarts.
        new_epoch: bool,
        /// The current leader epoch.
        leader_epoch: LeaderEpoch,
        /// The current leader, if any.
        leader: Option<BrokerId>,
    },
}

/// A transition to leader that waits for a truncation to become durable.
pub struct PendingElection {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    durable: SyncTask,
    checkpoint: Option<oneshot::Receiver<()>>,
    /// The log directory at the time of the election.
    directory: usize,
}

impl PendingElection {
    /// Waits until the log accepts appends, then becomes the leader unless the epoch has ended.
    pub async fn finish(self) {
        if buggify!("late-leader-transition") {
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
        }
        let synced = self.durable.await;
        if let Some(written) = self.checkpoint {
            let _ = written.await;
        }
        let Ok(mut replica) = self.partition.lock() else { return };
        match synced {
            Err(error) if replica.directory() == self.directory => replica.fail(&error),
            // A log that has moved meanwhile is durable in its new directory.
            Ok(()) | Err(_) => replica.become_leader(self.leader_epoch),
        }
    }
}

impl Replica {
    /// Applies the partition's metadata (`Partition.makeLeader`, `Partition.makeFollower`) and any topic configuration
    /// that changed with it. Delayed produces fail if the replica is no longer the leader.
    ///
    /// Both are applied atomically. If a leader applied a smaller ISR before the matching `min.insync.replicas`, or a
    /// lower `min.insync.replicas` before its own demotion, the high watermark could pass replicas that the controller
    /// keeps in the ELR (KIP-966).
    pub fn update(&mut self, update: &PartitionUpdate<'_>, config: Option<ReplicaConfig>) -> UpdateResult {
        let reconfigured = config.is_some();
        if let Some(config) = config {
            self.store_config(config);
        }
        let is_local_leader = update.leader == Some(self.context.local);
        if is_local_leader && let Some(in_log) = self.log.latest_epoch().filter(|latest| *latest > update.leader_epoch)
        {
            let reason = OutOfServiceReason::EpochBehindLog { elected: update.leader_epoch, in_log };
            tracing::warn!(topic = &*self.topic, partition = self.id.partition.0, "replica {reason}");
            observe::emit(|| ReplicaEvent::OutOfService { partition: self.id, is_leader: true, reason });
            return UpdateResult::BehindLog;
        }
        self.update_placeholder(update);
        if update.leader.is_none() {
            self.note_clean_epochs();
        }
        let isr = self.state.isr();
        let was_elected = self.state.is_elected();
        let transition = self.state.on_metadata(update, monotonic_now());
        self.update_repair();
        match transition {
            RoleTransition::Ignored => {
                if reconfigured {
                    self.reevaluate();
                }
                UpdateResult::Ignored
            }
            RoleTransition::StillLeader => {
                self.on_isr_committed(&isr);
                UpdateResult::StillLeader
            }
            RoleTransition::Elected { leader_epoch, .. } => self.on_elected(leader_epoch, was_elected),
            RoleTransition::Follows { new_epoch, leader } => {
                let leader_epoch = self.state.leader_epoch();
                if new_epoch {
                    self.step_down();
                    observe::emit(|| ReplicaEvent::BecameFollower {
                        partition: self.id,
                        leader_epoch,
                        leader,
                        log_end_offset: self.state.log_end_offset(),
                        high_watermark: self.state.high_watermark(),
                    });
                }
                UpdateResult::Follows { new_epoch, leader_epoch, leader }
            }
        }
    }

    /// Makes a [placeholder] an ordinary log once the partition has had a leader. That needs no sync: a marker that a
    /// power loss brings back is like one whose broker has missed the leader.
    fn update_placeholder(&mut self, update: &PartitionUpdate<'_>) {
        let next = self.log.placeholder().filter(|_| update.leader.is_none()).and_then(|marker| {
            placeholder::while_leaderless(marker, update.leader_epoch, self.context.unclean_epoch(self.id))
        });
        // No periodic job depends on the marker, and a failover updates every idle replica.
        if let Err(error) = self.log.untracked().set_placeholder(next) {
            self.fail(&error);
        }
    }

    /// Starts a leader epoch. `was_elected` says whether this replica was elected in the last one that it knew.
    #[mutant("follower-removal-fails-produce", was_elected => false)]
    fn on_elected(&mut self, leader_epoch: LeaderEpoch, was_elected: bool) -> UpdateResult {
        if was_elected {
            self.continue_leading(leader_epoch);
        } else {
            self.step_down();
        }
        if let Err(error) = self.log.assign_epoch(leader_epoch) {
            self.fail(&error);
            return UpdateResult::Ignored;
        }
        // A pending truncation must be durable, or the log would reject the first append.
        let durable = if self.activity.is_syncing() { self.log.flush() } else { SyncTask::done() };
        let checkpoint = self.checkpoint_before_leading();
        // Records that were replicated but not flushed must not be committed yet.
        let flushed_to = self.log.durable_offset();
        drop(self.flush_if_needed(flushed_to));
        UpdateResult::Elected(PendingElection {
            partition: self.partition(),
            leader_epoch,
            durable,
            checkpoint,
            directory: self.directory(),
        })
    }

    /// Returns the checkpoint that an election must wait for: a pending truncation may have lowered the high watermark.
    fn checkpoint_before_leading(&self) -> Option<oneshot::Receiver<()>> {
        self.activity.is_syncing().then(|| self.request_checkpoint())
    }

    /// Applies the AlterPartition response to a proposal. Returns the proposal if it must be retried.
    pub fn on_isr_response(&mut self, proposal: &IsrProposal, response: &IsrResponse) -> Option<IsrProposal> {
        if let Some(failure) = self.state.note_isr_failure(proposal, response) {
            self.report_failed_proposal(proposal, failure);
        }
        let isr = self.state.isr();
        let is_undecided = self.state.on_isr_response(proposal, response, monotonic_now());
        self.on_isr_committed(&isr);
        is_undecided.then(|| proposal.clone())
    }

    /// Acts on a state from the controller, before which the ISR was `before`.
    fn on_isr_committed(&mut self, before: &SortedSet<BrokerId>) {
        let isr = self.state.isr();
        if isr != *before {
            sometimes!(isr.len() < before.len(), "the ISR shrank");
            observe::emit(|| ReplicaEvent::IsrCommitted {
                partition: self.id,
                leader_epoch: self.state.leader_epoch(),
                partition_epoch: self.state.partition_epoch(),
                isr,
            });
        }
        self.reevaluate();
    }

    /// Proposes to remove lagging followers from the ISR. Called every half `replica.lag.time.max.ms` while the
    /// replica is scheduled for it.
    pub fn tick(&mut self) {
        if let Some(proposal) = self.state.maybe_shrink_isr(monotonic_now()) {
            self.propose(proposal);
        }
        self.reevaluate();
    }

    /// Re-evaluates ISR expansion and both watermarks after a change of broker registrations or fencing.
    pub fn on_brokers_changed(&mut self) {
        self.reevaluate();
        self.shared.low_watermark_moved.notify_waiters();
    }

    /// Applies the current topic configuration.
    pub fn set_config(&mut self, config: ReplicaConfig) {
        self.store_config(config);
        self.reevaluate();
    }

    /// The caller must re-evaluate the high watermark.
    fn store_config(&mut self, config: ReplicaConfig) {
        self.throttled = config.throttled;
        runtime::mark!(
            self.log.config().retention_ms < config.log.retention_ms
                && config.log.retention_ms == LogConfig::default().retention_ms
                && self.state.local_start_offset() > Offset::ZERO,
            "a log that has deleted records returns to the default retention"
        );
        self.log.set_config(config.log);
        self.state.set_min_insync_replicas(config.min_insync_replicas);
        self.retry_store();
    }

    /// Fails all delayed produces when the leadership ends, even if their batches are in the log (Redpanda #3003).
    #[mutant("ack-after-stepdown", Err(AckError::NotLeader) => Ok(()))]
    pub(super) fn step_down(&mut self) {
        self.transactions.step_down();
        let has_produces = self.purgatory.has_produces();
        sometimes!(has_produces, "a produce with acks=all waited when its leader stepped down");
        self.complete_delayed(Err(AckError::NotLeader));
    }

    /// Re-evaluates the high watermark and ISR expansion after their inputs may have changed.
    pub(super) fn reevaluate(&mut self) {
        let required_sync = self.state.requires_sync();
        self.state.on_synced(self.log.durable_offset());
        let effects = self.state.reevaluate(monotonic_now(), &self.context.brokers_of(self.id));
        if self.state.requires_sync() && !required_sync {
            // Their responses must ask the followers to sync.
            self.purgatory.wake_followers();
        }
        self.apply_effects(effects);
    }

    pub(super) fn apply_effects(&mut self, effects: ReplicaEffects) {
        if effects.high_watermark.is_some() {
            self.on_high_watermark_raised();
        }
        if let Some(proposal) = effects.propose {
            self.propose(proposal);
        }
        self.flush_if_sync_required();
        self.schedule_isr_check();
        self.handle_missing_start();
    }

    fn report_failed_proposal(&self, proposal: &IsrProposal, failure: IsrProposalFailure) {
        let topic = &*self.topic;
        let partition = self.id.partition.0;
        // An expansion is often overtaken by a fencing or an election, and only a failed shrink holds up producers.
        if matches!(proposal.reason, IsrProposalReason::Lagging { .. }) {
            tracing::info!(topic, partition, "leader {}", failure.text(&proposal.isr()));
        } else {
            tracing::debug!(topic, partition, "leader {}", failure.text(&proposal.isr()));
        }
        observe::emit(|| ReplicaEvent::IsrProposalFailed {
            partition: self.id,
            leader_epoch: proposal.leader_epoch,
            proposed: proposal.isr(),
            failure,
        });
    }

    fn propose(&self, proposal: IsrProposal) {
        let topic = &*self.topic;
        let partition = self.id.partition.0;
        // The controller logs each committed change, but only the leader knows by how much a follower lags.
        if matches!(proposal.reason, IsrProposalReason::Lagging { .. }) {
            tracing::info!(topic, partition, "leader {}", proposal.reason.text(&proposal.isr()));
        } else {
            tracing::debug!(topic, partition, "leader {}", proposal.reason.text(&proposal.isr()));
        }
        observe::emit(|| ReplicaEvent::IsrProposed {
            partition: self.id,
            leader_epoch: proposal.leader_epoch,
            isr: self.state.isr(),
            proposed: proposal.isr(),
            reason: proposal.reason.clone(),
        });
        // The send fails only if the receiver has already stopped.
        let _ = self.context.proposals.send(QueuedIsrProposal { partition: self.id, proposal });
    }

    /// Starts the next leader epoch of a leader. Its delayed produces keep waiting: see [`crate::partition::purgatory`].
    fn continue_leading(&mut self, leader_epoch: LeaderEpoch) {
        self.transactions.step_down();
        self.purgatory.continue_in(leader_epoch);
        self.activity.begin_next_epoch(monotonic_now());
        self.wake_all_fetches();
    }

    /// Completes all delayed produces with `result` and wakes all other requests, when the replica's role ends.
    pub(super) fn complete_delayed(&mut self, result: Result<(), AckError>) {
        self.purgatory.drop_actions();
        self.purgatory.complete_all_produces(result, self.state.high_watermark());
        self.wake_all_fetches();
    }

    /// Wakes all delayed fetches, deletions and flush waiters after a change of the role or the log end offset.
    pub(super) fn wake_all_fetches(&mut self) {
        self.purgatory.wake_followers();
        self.purgatory.wake_consumers();
        self.shared.low_watermark_moved.notify_waiters();
        self.shared.flush_ended.notify_waiters();
    }

    /// Schedules the ISR check unless it can have no effect, however much time passes: on a leader, if every record is
    /// committed, and every follower is in the metadata's ISR and at the log end (`ReplicaState.isCaughtUp`).
    fn schedule_isr_check(&self) {
        let Some(progress) = self.state.follower_progress() else { return };
        let end = self.state.log_end_offset();
        let has_all = |(follower, reached)| reached == end && progress.isr().contains(&follower);
        if self.state.high_watermark() < end || !progress.followers().all(has_all) {
            self.changes.schedule(Job::IsrCheck);
        }
    }

    /// Finishes an election that has waited for the manifest of a tiered partition.
    pub(super) fn resume_election(&self) {
        let election = PendingElection {
            partition: self.partition(),
            leader_epoch: self.state.leader_epoch(),
            durable: self.log.flush(),
            checkpoint: self.checkpoint_before_leading(),
            directory: self.directory(),
        };
        task::spawn("leader-transition", election.finish());
    }

    /// Starts to serve as the leader, unless `leader_epoch` has ended or the election waits for a manifest.
    fn become_leader(&mut self, leader_epoch: LeaderEpoch) {
        if self.holds_election() {
            return;
        }
        let brokers = self.context.brokers_of(self.id);
        let high_watermark = self.state.high_watermark();
        self.state.on_synced(self.log.durable_offset());
        let Some(effects) = self.state.on_epoch_durable(leader_epoch, monotonic_now(), &brokers) else { return };
        let progress = self.state.follower_progress().expect("the replica has just become the leader");
        sometimes!(self.state.has_stale_high_watermark(), "a new leader starts with a stale high watermark");
        observe::emit(|| ReplicaEvent::BecameLeader {
            partition: self.id,
            leader_epoch,
            partition_epoch: self.state.partition_epoch(),
            isr: self.state.isr(),
            leader_epoch_start_offset: progress.epoch_start(),
            producers: self.log.producers().iter().map(|(id, entry)| (id, *entry)).collect(),
            high_watermark,
        });
        self.apply_effects(effects);
        self.shared.flush_ended.notify_waiters();
    }
}
