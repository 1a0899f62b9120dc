//! Pure. Every error code that a well-behaved client receives has a cause, at any depth of the response of any API.
//!
//! [`table`] lists the possible causes of each code, and [`causes`] decides from the ledger whether one of them held
//! between the request and its response. Most codes have none: they answer only a request that no such client sends.
//!
//! A cause also counts if it held up to a second before the request. A new leader epoch with the same leader is no
//! cause to reject a batch outside a transaction. The workloads `raw` and `tenant` provoke errors on purpose, so their
//! requests are not checked.
//!
//! A classic group removes a member that rejoins after others have filled it (KIP-389). That justifies `UNKNOWN_MEMBER_ID`
//! until a heartbeat of the member succeeds again. `group_coordinator_matches_model` judges the removal.
//!
//! A cause need only be possible, and some are broad. For example, any fault of a broker justifies its
//! `NOT_COORDINATOR`. A code that the table lists as an ordinary answer of an API needs no cause there: mostly a reference
//! model judges it. No cause justifies one of the [`fatal`] errors.

mod causes;
mod fatal;
mod table;

use crate::{
    event::{Entry, Exchange},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Exemption,
    time::SimTime,
};
use causes::ErrorResponse;
use collections::SortedMap;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{Sequence, TopicPartition},
    record_batch::BatchHeader,
    transaction::ProducerIdAndEpoch,
};
use table::Cause;

/// Detects error codes that nothing justifies.
pub const INVARIANT: Invariant = Invariant {
    name: "errors_are_justified",
    description: "every error code that a well-behaved client receives has a cause",
    tier: Tier::Promptness,
    exceptions: &[
        Exemption::InjectedDelay,
        Exemption::QuorumRestored,
        Exemption::LostRecord,
        Exemption::LostGroupState,
        Exemption::LostTransactionState,
        Exemption::UnreportedWrite,
        Exemption::ExceededTolerance,
    ],
    ..Invariant::stateful::<ErrorsAreJustified>(&[EventKind::Exchange])
};

#[derive(Default)]
struct ErrorsAreJustified {
    /// The last sequence number that each producer has seen acknowledged in each partition, and when.
    acknowledged: SortedMap<(TopicPartition, ProducerIdAndEpoch), (Sequence, SimTime)>,
}

/// Returns the header of the batch that an entry of a Produce response answers, and its producer.
fn batch(exchange: &Exchange, entry: &Entry<'_>) -> Option<(BatchHeader, ProducerIdAndEpoch)> {
    let sent = exchange.request_for(entry).filter(|sent| sent.has("records"))?;
    let header = BatchHeader::parse(sent.bytes("records")).ok()?;
    let producer = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
    Some((header, producer))
}

impl ErrorsAreJustified {
    fn on_acknowledged(&mut self, ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) {
        if let Some((tp, (header, producer))) = entry.partition_in(&ledger.metadata.image).zip(batch(exchange, entry)) {
            let acknowledged = (header.last_sequence(), ledger.now);
            let latest = self.acknowledged.entry((tp, producer)).or_insert(acknowledged);
            *latest = (*latest).max(acknowledged);
        }
    }
}

impl Check for ErrorsAreJustified {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Exchange(exchange) = observed.event else { return Ok(()) };
        let entries = if exchange.is(&[api::PRODUCE]) { exchange.answers() } else { exchange.errors() };
        for entry in entries {
            let code = entry.error();
            if code.is_none() {
                if entry.fields.has("base_offset") {
                    self.on_acknowledged(ledger, exchange, &entry);
                }
                continue;
            }
            if let Some(library) = fatal::stopped_library(exchange.api.key, code) {
                return fail!(
                    answer(ledger, exchange, &entry),
                    "{exchange} got {code} for {entry}, which stops a client of {library}"
                );
            }

            let error = ErrorResponse::new(ledger, exchange, entry, &self.acknowledged);
            match table::causes(code).iter().find(|cause| error.has(**cause)) {
                Some(cause) => {
                    runtime::mark!(
                        code == ErrorCode::ConcurrentTransactions && *cause == Cause::FormerLeader,
                        "a deposed coordinator reports a concurrent transaction"
                    );
                    runtime::mark!(
                        code == ErrorCode::CoordinatorNotAvailable && *cause == Cause::FormerLeader,
                        "a former coordinator returns COORDINATOR_NOT_AVAILABLE"
                    );
                    if let Some(exemption) = error.exemption(*cause) {
                        INVARIANT.grants(ledger, exemption);
                    }
                }
                None => {
                    return fail!(
                        answer(ledger, exchange, &entry),
                        "{exchange} got {code} for {entry}, which nothing justifies"
                    );
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{ClusterEvent, Impairment},
        invariants::fixture::{
            Fixture, STATE_PARTITION, assert_violation, assignment, classic_heartbeat, classic_join, classic_sync,
            consumer_join, elected, in_sync, init_producer_id, list_groups, list_offsets, messages, orders, producer,
            transaction, unknown_member,
        },
        time::SECOND,
    };
    use broker_events::{DirectoryAction, GroupOperationEvent, ReplicaEvent};
    use groups::{
        decision::{Decision, GroupDecision, GroupMember, RemovalReason},
        record::Record,
        shard::GroupType,
    };
    use metadata::config::Properties;
    use protocol::messages::{
        GroupId, JoinGroupRequest, JoinGroupResponse, OffsetFetchRequest, OffsetFetchResponse, ShareFetchRequest,
        ShareFetchResponse, SyncGroupRequest, SyncGroupResponse,
        share_fetch_request::{FetchPartition, FetchTopic},
        share_fetch_response::{PartitionData, ShareFetchableTopicResponse},
    };
    use protocol::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
    use protocol::{
        coordinator::CoordinatorTime,
        error_code::ErrorCode,
        ids::{BrokerId, MonotonicMillis, Offset, WallMillis},
        transaction::TRANSACTION_STATE_TOPIC,
    };
    use scenario::fault::FaultKind;
    use transactions::metadata::TransactionState;

    fn leading() -> Fixture {
        Fixture::new(INVARIANT).cluster().lead(1, 0, 0).wait(5)
    }

    #[test]
    fn check_fails_when_code_is_never_justified() {
        assert_eq!(leading().exchange(1, list_offsets(ErrorCode::None, 0)).verdict, Ok(()));
        assert_violation(
            leading().exchange(2, list_offsets(ErrorCode::UnknownServerError, 0)).verdict,
            "got UNKNOWN_SERVER_ERROR",
        );
    }

    #[test]
    fn check_fails_when_error_stops_real_client_although_it_has_cause() {
        let readers = || GroupId("readers".into());
        // The offsets topic does not exist, which justifies every error of a coordinator.
        let verdict = |exchanged| leading().exchange(1, exchanged).verdict;

        let fetch = |code: ErrorCode| {
            let request = OffsetFetchRequest::default().with_group_id(readers()).with_require_stable(true);
            messages(7, &request, Some(OffsetFetchResponse::default().with_error_code(code.code())))
        };
        assert_eq!(verdict(fetch(ErrorCode::CoordinatorLoadInProgress)), Ok(()));
        assert_violation(verdict(fetch(ErrorCode::CoordinatorNotAvailable)), "stops a client of Java before 3.9");

        let sync = |code: ErrorCode| {
            let request = SyncGroupRequest::default().with_group_id(readers()).with_member_id("a".into());
            messages(3, &request, Some(SyncGroupResponse::default().with_error_code(code.code())))
        };
        assert_eq!(verdict(sync(ErrorCode::CoordinatorNotAvailable)), Ok(()));
        assert_violation(verdict(sync(ErrorCode::CoordinatorLoadInProgress)), "stops a client of Java");
    }

    #[test]
    fn check_allows_corrupt_message_only_from_damaged_replica() {
        let verdict = |broker| {
            let corrupted = ClusterEvent::Corrupted { broker, partition: orders(), offset: Offset(0) };
            leading().inject(corrupted).exchange(1, list_offsets(ErrorCode::CorruptMessage, -1)).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        assert_violation(verdict(2), "got CORRUPT_MESSAGE");
    }

    #[test]
    fn check_allows_full_group_only_with_enough_other_members() {
        let verdict = |size_max: &str| {
            let mut fixture = Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).wait(5);
            let properties = Properties::new().with("group.max.size", size_max).unwrap();
            fixture.ledger.setup.node_properties.insert(BrokerId(1), properties);

            let second =
                JoinGroupRequest::default().with_group_id(GroupId("readers".into())).with_member_id("b".into());
            let full = JoinGroupResponse::default().with_error_code(ErrorCode::GroupMaxSizeReached.code());
            fixture.exchange(1, classic_join()).exchange(1, messages(5, &second, Some(full))).verdict
        };
        assert_eq!(verdict("1"), Ok(()));
        assert_violation(verdict("2"), "got GROUP_MAX_SIZE_REACHED");
    }

    #[test]
    fn check_allows_not_leader_only_from_follower_or_disturbed_leader() {
        let not_leader = || list_offsets(ErrorCode::NotLeaderOrFollower, -1);
        assert_violation(leading().exchange(1, not_leader()).verdict, "got NOT_LEADER_OR_FOLLOWER");
        assert_eq!(leading().exchange(2, not_leader()).verdict, Ok(()));
        let crashed = |broker| leading().inject(ClusterEvent::Crashed { broker, power: false });
        assert_eq!(crashed(1).exchange(1, not_leader()).verdict, Ok(()));
        assert_violation(crashed(3).exchange(1, not_leader()).verdict, "got NOT_LEADER_OR_FOLLOWER");
    }

    #[test]
    fn check_allows_unavailable_offset_only_while_short_cut_may_hold_fetch() {
        let verdict = |kind, follower, seconds| {
            let fixture = Fixture::new(INVARIANT).cluster().record(in_sync(&[1, 2])).lead(1, 0, 0);
            let impairs = Impairment::Link(follower, 1);
            fixture
                .high_watermark(1, 0, 0, &[1, 2], &[1, 2])
                .wait(5)
                .inject(ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs })
                .inject(ClusterEvent::FaultEnded { id: 1, kind, what: None })
                .wait(seconds)
                .exchange(1, list_offsets(ErrorCode::OffsetNotAvailable, -1))
                .verdict
        };
        assert_eq!(verdict(FaultKind::OneWayCut, 2, 3), Ok(()));
        assert_eq!(verdict(FaultKind::FlappingLink, 2, 3), Ok(()));
        assert_violation(verdict(FaultKind::OneWayCut, 2, 5), "got OFFSET_NOT_AVAILABLE");
        // Broker 3 is not in the ISR.
        assert_violation(verdict(FaultKind::OneWayCut, 3, 3), "got OFFSET_NOT_AVAILABLE");
        // A clogged link delivers its packets as soon as it opens.
        assert_violation(verdict(FaultKind::Clog, 2, 3), "got OFFSET_NOT_AVAILABLE");
    }

    #[test]
    fn check_allows_error_of_damaged_leader_only_around_its_repair() {
        let verdict = |seconds| {
            let directory = |action| ReplicaEvent::Directory { partition: orders(), action };
            leading()
                .append(1, 0, 0, 9, storage::event::AppendOrigin::Leader)
                .inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) })
                .wait(60)
                .replica(1, directory(DirectoryAction::Rebuilt { log_end_offset: Offset(1) }))
                .replica(1, directory(DirectoryAction::Unfrozen))
                .wait(seconds)
                .exchange(1, list_offsets(ErrorCode::NotLeaderOrFollower, -1))
                .verdict
        };
        assert_eq!(verdict(0), Ok(()));
        assert_violation(verdict(5), "got NOT_LEADER_OR_FOLLOWER");
    }

    #[test]
    fn check_allows_too_few_replicas_from_former_leader_but_not_from_follower() {
        let too_few = || list_offsets(ErrorCode::NotEnoughReplicasAfterAppend, -1);
        let replaced = || {
            let next = leading().ledger.metadata.image.offset();
            let published = || ReplicaEvent::MetadataImage { next, digest: 0 };
            let fixture = leading().replica(1, published()).record(elected(2, None)).record(in_sync(&[1, 2, 3]));
            fixture.lead(2, 1, 0).high_watermark(2, 1, 0, &[1, 2, 3], &[1, 2, 3]).replica(3, published()).wait(5)
        };
        assert_eq!(replaced().exchange(1, too_few()).verdict, Ok(()));
        assert_violation(replaced().exchange(3, too_few()).verdict, "got NOT_ENOUGH_REPLICAS_AFTER_APPEND");
    }

    #[test]
    fn check_allows_unknown_share_partition_only_from_former_share_coordinator() {
        let unknown = || {
            let id = orders().topic_id.0;
            let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![FetchPartition::default()]);
            let request = ShareFetchRequest::default().with_group_id(Some(GroupId("workers".into())));
            let request = request.with_member_id(Some("a".into())).with_topics(vec![topic]);
            let partition = PartitionData::default().with_error_code(ErrorCode::UnknownTopicOrPartition.code());
            let topic = ShareFetchableTopicResponse::default().with_topic_id(id).with_partitions(vec![partition]);
            messages(1, &request, Some(ShareFetchResponse::default().with_responses(vec![topic])))
        };
        let coordinating = || {
            let fixture = Fixture::new(INVARIANT).coordinator(SHARE_STATE_TOPIC).lead(1, 0, 0);
            let next = fixture.ledger.metadata.image.offset();
            fixture.replica(1, ReplicaEvent::MetadataImage { next, digest: 0 })
        };
        assert_violation(coordinating().wait(5).exchange(1, unknown()).verdict, "got UNKNOWN_TOPIC_OR_PARTITION");

        let mut election = elected(2, None);
        if let metadata::record::Record::PartitionChange { topic_id, .. } = &mut election {
            *topic_id = coordinating().ledger.metadata.image.topic_by_name(SHARE_STATE_TOPIC).unwrap().id;
        }
        assert_eq!(coordinating().record(election).wait(5).exchange(1, unknown()).verdict, Ok(()));
    }

    #[test]
    fn check_allows_loading_from_election_until_coordinator_has_loaded() {
        let fixture = || Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).wait(5);
        let loading = || list_groups(ErrorCode::CoordinatorLoadInProgress);
        assert_violation(fixture().exchange(2, loading()).verdict, "got COORDINATOR_LOAD_IN_PROGRESS");
        let mut election = elected(2, None);
        if let metadata::record::Record::PartitionChange { topic_id, .. } = &mut election {
            *topic_id = fixture().ledger.metadata.image.topic_by_name(OFFSETS_TOPIC).unwrap().id;
        }
        assert_eq!(fixture().record(election).exchange(2, loading()).verdict, Ok(()));
    }

    #[test]
    fn check_allows_concurrent_transactions_while_committed_state_is_prepared() {
        let verdict = |committed| {
            let fixture = Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC);
            let never_committed = Some(transaction(TransactionState::Empty, producer(1, 1)));
            let fixture = fixture.stored(committed, producer(1, 0)).written(1, "payments", never_committed);
            fixture.wait(5).exchange(1, init_producer_id(ErrorCode::ConcurrentTransactions)).verdict
        };
        assert_eq!(verdict(TransactionState::PrepareAbort), Ok(()));
        assert_violation(verdict(TransactionState::CompleteAbort), "got CONCURRENT_TRANSACTIONS");
    }

    #[test]
    fn check_allows_unknown_member_when_only_deposed_coordinator_has_known_it() {
        let joined =
            |broker| Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).wait(5).exchange(broker, classic_join());
        let verdict = |mut fixture: Fixture, broker| {
            fixture.ledger.sessions.groups.get_mut("readers").unwrap().timeout_min = Some(60 * SECOND);
            let confirmed = fixture.exchange(broker, classic_heartbeat(ErrorCode::None));
            confirmed.exchange(1, classic_heartbeat(ErrorCode::UnknownMemberId)).verdict
        };
        assert_eq!(verdict(joined(2), 2), Ok(()));
        // The member is in the log.
        assert_violation(verdict(joined(2).exchange(2, classic_sync("a")), 2), "got UNKNOWN_MEMBER_ID");
        // The coordinator has not changed.
        assert_violation(verdict(joined(1), 1), "got UNKNOWN_MEMBER_ID");
    }

    #[test]
    fn check_allows_unknown_member_only_after_full_group_has_removed_it() {
        let confirm = |fixture: Fixture| fixture.exchange(1, classic_heartbeat(ErrorCode::None));
        let removed = |id: &str, reason: RemovalReason| {
            let mut fixture = Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).wait(5).exchange(1, classic_join());
            fixture.ledger.sessions.groups.get_mut("readers").unwrap().timeout_min = Some(60 * SECOND);

            let member = GroupMember { id: id.into(), ..GroupMember::default() };
            let what = Decision::MemberRemoved { member, reason };
            let ended = GroupOperationEvent::Ended {
                partition: STATE_PARTITION,
                clock: CoordinatorTime { now: MonotonicMillis(0), wall: WallMillis(0), expiry: WallMillis(0) },
                is_appended: true,
                responses: 1,
                decisions: vec![GroupDecision { group: "readers".into(), group_type: GroupType::Classic, what }],
            };
            confirm(fixture).observe(1, AnyEvent::GroupOperation(&ended))
        };
        let full = || RemovalReason::GroupFull { size_max: 1 };
        let verdict = |fixture: Fixture| fixture.exchange(1, classic_heartbeat(ErrorCode::UnknownMemberId)).verdict;

        assert_eq!(verdict(removed("a", full())), Ok(()));
        assert_violation(verdict(removed("b", full())), "got UNKNOWN_MEMBER_ID");
        assert_violation(verdict(removed("a", RemovalReason::Left(None))), "got UNKNOWN_MEMBER_ID");
        assert_violation(verdict(confirm(removed("a", full()))), "got UNKNOWN_MEMBER_ID");
    }

    #[test]
    fn check_allows_unknown_member_only_until_removed_member_has_rejoined() {
        let stable = |epoch| {
            let mut record = assignment("a", epoch, &[0], &[]);
            if let Record::CurrentAssignment { value: Some(value), .. } = &mut record {
                value.pending_revocation.clear();
            }
            record
        };
        let joined = || {
            let fixture = Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).wait(5);
            fixture.groups(0, 0, vec![stable(1)]).exchange(1, consumer_join(1))
        };
        let joining = || joined().exchange(1, (consumer_join(0).0, None));
        let removal = || Record::CurrentAssignment { group: "readers".into(), member: "a".into(), value: None };
        let rejoining = || joining().groups(1, 0, vec![removal(), stable(3)]);
        assert_eq!(rejoining().exchange(1, unknown_member(1)).verdict, Ok(()));
        // A join is never unknown.
        assert_violation(rejoining().exchange(1, unknown_member(0)).verdict, "got UNKNOWN_MEMBER_ID");
        assert_violation(
            rejoining().exchange(1, consumer_join(3)).exchange(1, unknown_member(3)).verdict,
            "got UNKNOWN_MEMBER_ID",
        );
        // The member was not removed.
        assert_violation(joining().exchange(1, unknown_member(1)).verdict, "got UNKNOWN_MEMBER_ID");
    }
}
