//! Test fixture for invariants: feeds a hand-written sequence of events to one invariant and keeps the first violation.

use super::{Check, Invariant, RunEnd, Verdict};
use crate::{
    event::{
        Budget, ClientEvent, ClusterEvent, GroupMember, Inspection, MemberEvent, OperatorAction, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker_events::{IsrProposalReason, OffsetsAction, ReplicaEvent, TruncationCause, TruncationReason};
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{Generation, GroupEpoch, MemberEpoch},
    record::{
        ClassicGroupValue, CommittedOffset, ConsumerGroupValue, CurrentAssignmentValue, MemberState,
        Record as GroupRecord,
    },
};
use metadata::config::{Properties, PropertyOrigin};
use metadata::event::{ActivationReason, ControllerEvent};
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::*;
use std::{sync::Arc, time::Duration};
use storage::event::{AppendOrigin, LogEvent};
use uuid::Uuid;

mod exchanges;
pub mod files;
mod records;
mod requests;
mod script;
pub mod shares;
pub mod streams;
mod tenants;
pub mod tiers;
mod transactions;

pub use exchanges::{
    Messages, classic_heartbeat, classic_join, classic_sync, consumer_join, epoch_end, fetch, init_producer_id,
    list_groups, list_offsets, messages, offset_fetch, topic_metadata, unknown_member,
};
pub use history::transactions::script::{Script, named_partition, orders_name, tag};
pub use records::timed_batch;
pub use script::PlayScript;
pub use tenants::read_acl;
pub use transactions::{STATE_PARTITION, producer, transaction};

/// Runs one invariant and a ledger over the events that a test supplies.
pub struct Fixture {
    invariant: Invariant,
    check: Box<dyn Check>,
    /// The cluster state that results from the events so far.
    pub ledger: Ledger,
    pub at: SimTime,
    /// The first violation, or `Ok` if there has been none.
    pub verdict: Result<(), String>,
}

/// A fixture that checks nothing, for tests of the ledger alone.
impl Default for Fixture {
    fn default() -> Self {
        Self::new(Invariant::at_end(|_, _| Ok(())))
    }
}

/// Asserts that a check has found the violation that the test is about, and has not failed for another reason.
///
/// `expected` is a phrase of its message that the other violations of the invariant do not have.
#[track_caller]
pub fn assert_violation(verdict: Result<(), String>, expected: &str) {
    match verdict {
        Ok(()) => panic!("expected the violation '{expected}', but the check passed"),
        Err(found) => assert!(found.contains(expected), "expected the violation '{expected}', but found: {found}"),
    }
}

/// Returns `orders-0`, the partition that most tests use.
pub fn orders() -> TopicPartition {
    named_partition().by_id()
}

/// Builds a set of broker ids.
pub fn set(ids: &[i32]) -> SortedSet<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Returns the event of a controller that becomes active. No invariant takes a reason as an excuse, so any will do.
pub fn activated(term: u64) -> ControllerEvent {
    ControllerEvent::Activated { term, reason: ActivationReason::NoLeader }
}

/// Returns the event of a leader of `orders` that proposes an ISR in leader epoch 0, for any reason.
pub fn isr_proposed(isr: &[i32], proposed: &[i32]) -> ReplicaEvent {
    ReplicaEvent::IsrProposed {
        partition: orders(),
        leader_epoch: LeaderEpoch(0),
        isr: set(isr),
        proposed: set(proposed),
        reason: IsrProposalReason::Recovered,
    }
}

/// Returns the event of a follower of `orders` that has truncated its log to the offset `to`, for any reason.
pub fn diverged(leader_epoch: i32, to: i64) -> ReplicaEvent {
    let cause = TruncationCause {
        leader: None,
        log_end_offset: Offset(to),
        high_watermark: None,
        is_restart: false,
        reason: TruncationReason::CorruptEpoch,
    };
    ReplicaEvent::Diverged {
        partition: orders(),
        leader_epoch: LeaderEpoch(leader_epoch),
        truncated_to: Offset(to),
        cause,
    }
}

impl Fixture {
    pub fn new(invariant: Invariant) -> Self {
        Self {
            invariant,
            check: invariant.source.start(),
            ledger: Ledger::default(),
            at: SimTime::START,
            verdict: Ok(()),
        }
    }

    /// Advances time by 1 ms, and applies and checks one event from a node.
    pub fn observe(mut self, broker: i32, event: AnyEvent<'_>) -> Self {
        self.at += Duration::from_millis(1);
        let observed = ObservedEvent { at: self.at, ordinal: self.at.as_nanos(), broker: BrokerId(broker), event };
        let kind = event.kind();
        if self.verdict.is_ok() {
            if self.invariant.precheck_kinds.contains(&kind) {
                let verdict = self.check.precheck(&self.ledger, &observed);
                self.verdict = self.judge(verdict);
            }
            self.ledger.apply(&observed);
            if self.verdict.is_ok() && self.invariant.check_kinds.contains(&kind) {
                let verdict = self.check.check(&mut self.ledger, &observed);
                self.verdict = self.judge(verdict);
            }
        }
        self
    }

    /// Advances virtual time.
    pub fn wait(mut self, seconds: u64) -> Self {
        self.at += Duration::from_secs(seconds);
        self
    }

    /// Returns the first violation, or else the result of the end-of-run check.
    pub fn end(mut self, end: &RunEnd) -> Result<(), String> {
        self.verdict.clone()?;
        let verdict = self.check.at_end(&mut self.ledger, end);
        self.judge(verdict)
    }

    fn judge(&self, verdict: Verdict) -> Result<(), String> {
        self.invariant.judge(&self.ledger, verdict).map_err(|failure| failure.message)
    }

    pub fn log(self, broker: i32, event: LogEvent) -> Self {
        self.observe(broker, AnyEvent::Log(&event))
    }

    pub fn replica(self, broker: i32, event: ReplicaEvent) -> Self {
        self.observe(broker, AnyEvent::Replica(&event))
    }

    pub fn controller(self, node: i32, event: ControllerEvent) -> Self {
        self.observe(node, AnyEvent::Controller(&event))
    }

    /// Configures these nodes as the controllers, with the default properties.
    pub fn with_controllers(mut self, ids: &[i32]) -> Self {
        for id in ids {
            let mut properties = Properties::default();
            properties.set("node.id", &id.to_string(), PropertyOrigin::CommandLine).unwrap();
            self.ledger.setup.node_properties.insert(BrokerId(*id), properties.clone());
            self.ledger.setup.controller_properties.push(properties);
        }
        self
    }

    /// Puts the brokers from 1 on these machines.
    pub fn on_machines(mut self, machines: &[&str]) -> Self {
        for (id, machine) in (1..).zip(machines) {
            let properties = Properties::new().with("gregor.machine.id", machine).unwrap();
            self.ledger.setup.node_properties.insert(BrokerId(id), properties);
        }
        self
    }

    pub fn follow(self, broker: i32, leader_epoch: i32) -> Self {
        let follows = ReplicaEvent::BecameFollower {
            partition: orders(),
            leader_epoch: LeaderEpoch(leader_epoch),
            leader: Some(BrokerId(1)),
            log_end_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
        };
        self.replica(broker, follows)
    }

    pub fn sync(self, broker: i32, up_to: i64) -> Self {
        self.log(broker, LogEvent::Synced { partition: orders(), up_to: Offset(up_to) })
    }

    pub fn inspect(self, node: i32, inspection: &Inspection) -> Self {
        self.observe(node, AnyEvent::Inspection(inspection))
    }

    pub fn inject(self, event: ClusterEvent) -> Self {
        self.observe(-1, AnyEvent::Simulator(&event))
    }

    pub fn client(self, event: ClientEvent) -> Self {
        self.observe(-1, AnyEvent::Client(&event))
    }

    pub fn member(self, event: MemberEvent) -> Self {
        self.observe(-1, AnyEvent::Member(&event))
    }

    /// The coordinator on broker 1 writes these records as one batch at `offset`.
    pub fn groups(self, offset: i64, leader_epoch: i32, records: Vec<GroupRecord>) -> Self {
        let base_offset = Offset(offset);
        let end = Offset(offset + records.len() as i64);
        let partition = orders();
        let leader_epoch = LeaderEpoch(leader_epoch);
        let records = records.into();
        self.replica(1, ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records })
    }

    /// The coordinator on broker 1 reports an action in leader epoch 1.
    pub fn offsets_action(self, action: OffsetsAction) -> Self {
        self.replica(1, ReplicaEvent::GroupOffsets { partition: orders(), leader_epoch: LeaderEpoch(1), action })
    }

    /// That coordinator appends a record to its log at `offset`, in a transaction if there is a producer id.
    pub fn offsets_log(self, offset: i64, producer_id: Option<i64>, record: GroupRecord) -> Self {
        let fixture = self.append(1, offset, 1, 0, AppendOrigin::Leader);
        let Some(id) = producer_id else { return fixture.groups(offset, 1, vec![record]) };
        let producer = protocol::transaction::ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(0) };
        let base_offset = Offset(offset);
        let end = Offset(offset + 1);
        fixture.offsets_action(OffsetsAction::Written { base_offset, end, producer, records: [record].into() })
    }

    /// That coordinator appends a marker at `offset`.
    pub fn offsets_marker(
        self,
        offset: i64,
        producer_id: i64,
        result: protocol::transaction::TransactionResult,
    ) -> Self {
        let producer =
            protocol::transaction::ProducerIdAndEpoch { id: ProducerId(producer_id), epoch: ProducerEpoch(0) };
        let action = OffsetsAction::TransactionEnded { offset: Offset(offset), producer, result };
        self.append(1, offset, 1, 0, AppendOrigin::Leader).offsets_action(action)
    }

    /// An operator sets a dynamic config, or deletes it.
    pub fn configure(self, resource: metadata::record::ConfigResource, name: &str, value: Option<&str>) -> Self {
        self.record(Record::Config { resource, name: name.into(), value: value.map(str::to_owned) })
    }

    /// A controller applies a metadata record.
    pub fn record(self, record: Record) -> Self {
        let offset = self.ledger.metadata.image.offset();
        self.observe(1, AnyEvent::Controller(&ControllerEvent::Applied { offset, record: Arc::new(record) }))
    }

    /// A broker appends a single-record batch. `crc` stands for the batch's contents.
    pub fn append(self, broker: i32, offset: i64, leader_epoch: i32, crc: u32, origin: AppendOrigin) -> Self {
        self.log(
            broker,
            LogEvent::Appended {
                partition: orders(),
                base_offset: Offset(offset),
                last_offset: Offset(offset),
                leader_epoch: LeaderEpoch(leader_epoch),
                crc,
                producer_id: ProducerId::NONE,
                producer_epoch: ProducerEpoch::NONE,
                base_sequence: Sequence::NONE,
                kind: storage::event::BatchKind::Plain,
                origin,
            },
        )
    }

    pub fn truncate(self, broker: i32, from: i64, to: i64) -> Self {
        self.log(broker, LogEvent::Truncated { partition: orders(), to: Offset(to), from: Offset(from) })
    }

    /// A leader reports its high watermark, ISR and maximal ISR, with an effective min ISR of 2.
    pub fn high_watermark(self, broker: i32, leader_epoch: i32, to: i64, isr: &[i32], maximal: &[i32]) -> Self {
        self.replica(
            broker,
            ReplicaEvent::HighWatermark {
                partition: orders(),
                leader_epoch: LeaderEpoch(leader_epoch),
                leading: true,
                high_watermark: Offset(to),
                log_end_offset: Offset(to),
                isr: set(isr),
                maximal_isr: set(maximal),
                effective_min_isr: 2,
            },
        )
    }

    pub fn follower_high_watermark(self, broker: i32, leader_epoch: i32, to: i64) -> Self {
        self.replica(
            broker,
            ReplicaEvent::HighWatermark {
                partition: orders(),
                leader_epoch: LeaderEpoch(leader_epoch),
                leading: false,
                high_watermark: Offset(to),
                log_end_offset: Offset(to),
                isr: SortedSet::new(),
                maximal_isr: SortedSet::new(),
                effective_min_isr: 2,
            },
        )
    }

    pub fn lead(self, broker: i32, leader_epoch: i32, log_end_offset: i64) -> Self {
        self.replica(
            broker,
            ReplicaEvent::BecameLeader {
                partition: orders(),
                leader_epoch: LeaderEpoch(leader_epoch),
                partition_epoch: PartitionEpoch(leader_epoch),
                isr: set(&[1, 2, 3]),
                leader_epoch_start_offset: Offset(log_end_offset),
                producers: Vec::new(),
                high_watermark: Offset(0),
            },
        )
    }

    /// An operator requests an unclean election, and the broker starts to lead.
    pub fn elect_uncleanly(self, broker: i32, leader_epoch: i32, log_end_offset: i64) -> Self {
        let others: Vec<i32> = (1..=3).filter(|id| *id != broker).collect();
        let election = scenario::AdminOperation::ElectUncleanly(PartitionName::new("orders", PartitionIndex(0)));
        let fixture = self.record(in_sync(&others)).inject(ClusterEvent::Operation(OperatorAction::Admin(election)));
        fixture.record(elected(broker, Some(LeaderRecoveryState::Recovering))).lead(
            broker,
            leader_epoch,
            log_end_offset,
        )
    }

    /// Sets up three registered, running brokers and the topic `orders`, with one partition on all three and leader 1.
    pub fn cluster(mut self) -> Self {
        self = self.inject(ClusterEvent::Built { controllers: 3, budget: Budget::Within, replica_lag_ms: 2_000 });
        for id in 1..=3 {
            let epoch = BrokerEpoch(self.ledger.metadata.image.offset().0);
            self = self
                .inject(ClusterEvent::Started { broker: id })
                .record(register(id))
                .replica(id, ReplicaEvent::Registered { broker_epoch: epoch });
        }
        self.record(Record::Topic { name: "orders".into(), topic_id: orders().topic_id })
            .record(partition_record(&[1, 2, 3]))
    }

    pub fn acknowledged(self, operation: u64, offset: i64) -> Self {
        self.client(ClientEvent::SendAcknowledged {
            to: named_partition(),
            tag: tag(operation),
            offset: Some(Offset(offset)),
            safe: true,
        })
    }

    pub fn invoked(self, operation: u64) -> Self {
        self.client(ClientEvent::SendInvoked { to: named_partition(), tag: tag(operation), safe: true, keyed: None })
    }

    pub fn polled(self, operation: u64, offset: i64, reader: u32) -> Self {
        self.client(ClientEvent::Polled {
            from: named_partition(),
            offset: Offset(offset),
            tag: tag(operation),
            reader,
        })
    }
}

/// Returns a member of `readers`, the group that most tests use.
pub fn member(reader: u32) -> GroupMember {
    let client = format!("consumer {reader}").into();
    GroupMember { group: "readers".into(), reader: ClientEvent::FIRST_MEMBER + reader, client }
}

/// Returns the group's offset commit record for `orders-0`.
pub fn commit(offset: i64, metadata: &str) -> GroupRecord {
    let value = CommittedOffset {
        offset: Offset(offset),
        leader_epoch: None,
        metadata: metadata.into(),
        committed_at: WallMillis(0),
        expires_at: None,
        topic_id: None,
    };
    let PartitionName { topic, partition } = orders_name();
    GroupRecord::Offset { group: "readers".into(), topic: topic.as_ref().into(), partition, value: Some(value) }
}

/// Returns a classic group record with this generation.
pub fn generation(generation: i32) -> GroupRecord {
    let value = ClassicGroupValue {
        protocol_type: "consumer".into(),
        generation: Generation(generation),
        protocol: None,
        leader: None,
        state_since: None,
        members: Vec::new(),
    };
    GroupRecord::ClassicGroup { group: "readers".into(), value: Some(value) }
}

/// Like [`generation`], with one member, whose rebalance timeout is five seconds.
pub fn generation_with_member(number: i32, member: &str, instance: Option<&str>) -> GroupRecord {
    let mut record = generation(number);
    let GroupRecord::ClassicGroup { value: Some(group), .. } = &mut record else { unreachable!("it is a group") };
    group.members.push(groups::record::ClassicMemberValue {
        member: member.into(),
        instance: instance.map(Into::into),
        client_id: String::new(),
        client_host: String::new(),
        rebalance_timeout_ms: 5_000,
        session_timeout_ms: 3_000,
        subscription: bytes::Bytes::new(),
        assignment: bytes::Bytes::new(),
    });
    record
}

/// Returns a consumer group member's current assignment record, with its assigned partitions and those pending
/// revocation.
pub fn assignment(member: &str, epoch: i32, assigned: &[i32], pending_revocation: &[i32]) -> GroupRecord {
    let partitions = |indexes: &[i32]| {
        let indexes: SortedSet<_> = indexes.iter().copied().map(PartitionIndex).collect();
        SortedMap::from([(orders().topic_id, indexes)])
    };
    let value = CurrentAssignmentValue {
        member_epoch: MemberEpoch(epoch),
        previous_member_epoch: MemberEpoch(epoch),
        state: MemberState::Stable,
        assigned: partitions(assigned),
        pending_revocation: partitions(pending_revocation),
        assignment_epochs: SortedMap::new(),
    };
    GroupRecord::CurrentAssignment { group: "readers".into(), member: member.into(), value: Some(value) }
}

/// Returns the batch in which a consumer group admits a classic member, without partitions.
pub fn classic_admission(member: &str, epoch: i32) -> Vec<GroupRecord> {
    let value = groups::record::MemberValue {
        instance: None,
        rack: None,
        client_id: String::new(),
        client_host: String::new(),
        topics: Vec::new(),
        regex: None,
        rebalance_timeout_ms: 5_000,
        assignor: None,
        classic: Some(groups::record::ClassicMemberMetadata { session_timeout_ms: 3_000, protocols: Vec::new() }),
    };
    let mut first = assignment(member, epoch, &[], &[]);
    let GroupRecord::CurrentAssignment { value: Some(current), .. } = &mut first else { unreachable!("it has one") };
    current.previous_member_epoch = MemberEpoch::JOIN;
    vec![GroupRecord::Member { group: "readers".into(), member: member.into(), value: Some(value) }, first]
}

/// Returns a consumer group record with this group epoch.
pub fn epoch(epoch: i32) -> GroupRecord {
    let value = ConsumerGroupValue { epoch: GroupEpoch(epoch), metadata_hash: 0, empty_since: None };
    GroupRecord::ConsumerGroup { group: "readers".into(), value: Some(value) }
}

/// Returns the registration record of an unfenced broker.
pub fn register(id: i32) -> Record {
    Record::RegisterBroker {
        broker_id: BrokerId(id),
        incarnation_id: IncarnationId(Uuid::from_u128(id as u128)),
        listeners: vec![],
        rack: None,
        directories: vec![],
        fenced: false,
        controlled_shutdown: false,
        features: Default::default(),
    }
}

/// Returns a record that sets the ISR of `orders-0`.
pub fn in_sync(members: &[i32]) -> Record {
    change(members, None, None)
}

/// Returns a record that makes `leader` the leader and the only ISR member of `orders-0`.
pub fn elected(leader: i32, leader_recovery_state: Option<LeaderRecoveryState>) -> Record {
    change(&[leader], Some(Some(BrokerId(leader))), leader_recovery_state)
}

/// Returns a record that leaves `orders-0` without a leader and an ISR.
pub fn leaderless() -> Record {
    change(&[], Some(None), None)
}

fn change(
    in_sync: &[i32],
    leader: Option<Option<BrokerId>>,
    leader_recovery_state: Option<LeaderRecoveryState>,
) -> Record {
    Record::PartitionChange {
        topic_id: orders().topic_id,
        partition: orders().partition,
        isr: Some(in_sync.iter().copied().map(BrokerId).collect()),
        elr: None,
        last_known_elr: None,
        leader,
        leader_recovery_state,
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    }
}

/// Returns a record that creates `orders-0` with these replicas, all in sync and led by the first.
pub fn partition_record(replicas: &[i32]) -> Record {
    partition_of(orders(), replicas)
}

/// Like [`partition_record`], for any partition.
pub fn partition_of(TopicPartition { topic_id, partition }: TopicPartition, replicas: &[i32]) -> Record {
    Record::Partition {
        topic_id,
        partition,
        replicas: replicas.iter().copied().map(BrokerId).collect(),
        directories: vec![DirectoryId::ZERO; replicas.len()],
        isr: replicas.iter().copied().map(BrokerId).collect(),
        elr: Default::default(),
        last_known_elr: Default::default(),
        leader: Some(BrokerId(replicas[0])),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: Default::default(),
    }
}
