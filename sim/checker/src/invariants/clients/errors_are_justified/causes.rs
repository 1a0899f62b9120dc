//! Pure. Whether a cause of an error held at some time between a request and its response.

use super::{batch, table::Cause};
use crate::{
    event::{Entry, Exchange},
    ledger::{AFTERMATH_MAX, AnswerSource, Exemption, GroupSessions, Ledger, is_in_progress},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use groups::record::{CurrentAssignmentValue, Record, ShareRecord};
use metadata::config::broker_keys;
use metadata::image::Image;
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, MetadataOffset, Offset, Sequence, TopicPartition},
    share::SharePartitionKey,
    topic_name::SHARE_STATE_TOPIC,
    transaction::ProducerIdAndEpoch,
};
use std::time::Duration;
use transactions::metadata::TransactionState;

/// The APIs that a partition's leader serves.
const LEADER_APIS: [ApiKey; 8] = [
    api::PRODUCE,
    api::FETCH,
    api::LIST_OFFSETS,
    api::OFFSET_FOR_LEADER_EPOCH,
    api::DELETE_RECORDS,
    api::DESCRIBE_PRODUCERS,
    api::SHARE_FETCH,
    api::SHARE_ACKNOWLEDGE,
];
/// The APIs whose responses wait for share coordinators.
const SHARE_STATE_APIS: [ApiKey; 5] = [
    api::SHARE_ACKNOWLEDGE,
    api::DESCRIBE_SHARE_GROUP_OFFSETS,
    api::ALTER_SHARE_GROUP_OFFSETS,
    api::DELETE_SHARE_GROUP_OFFSETS,
    api::DELETE_GROUPS,
];
/// The APIs that any broker serves from its metadata.
const LOOKUPS: [ApiKey; 3] = [api::METADATA, api::FIND_COORDINATOR, api::DESCRIBE_TOPIC_PARTITIONS];
/// The APIs that read all coordinators of a broker, and wait for none.
const LISTINGS: [ApiKey; 2] = [api::LIST_GROUPS, api::LIST_TRANSACTIONS];

/// An error code in a response, with what the ledger knows when it arrives.
pub(super) struct ErrorResponse<'a> {
    ledger: &'a Ledger,
    exchange: &'a Exchange,
    entry: Entry<'a>,
    acknowledged: &'a SortedMap<(TopicPartition, ProducerIdAndEpoch), (Sequence, SimTime)>,
    /// The earliest time at which a cause counts. A change takes a moment to reach all parts of a broker.
    from: SimTime,
}

impl<'a> ErrorResponse<'a> {
    pub(super) fn new(
        ledger: &'a Ledger,
        exchange: &'a Exchange,
        entry: Entry<'a>,
        acknowledged: &'a SortedMap<(TopicPartition, ProducerIdAndEpoch), (Sequence, SimTime)>,
    ) -> Self {
        Self { ledger, exchange, entry, acknowledged, from: exchange.sent_at.saturating_sub(SECOND) }
    }

    pub(super) fn has(&self, cause: Cause) -> bool {
        let Self { ledger, exchange, from, .. } = *self;
        match cause {
            Cause::AnswerOf(apis) => exchange.is(apis),
            Cause::NotLeading => self.served().is_some_and(|tp| tp.is_none_or(|tp| self.leading_since(tp) >= from)),
            Cause::FormerLeader => self.served().flatten().is_some_and(|tp| {
                let leads = |image: &Image| image.partition(tp).is_some_and(|it| it.leader == Some(exchange.broker));
                self.oldest_image().is_some_and(leads) && !leads(&ledger.metadata.image)
            }),
            Cause::Loading => exchange.is(&LISTINGS) && self.loads_any(),
            Cause::NoLeader => exchange.is(&LOOKUPS) && self.lacks_leader(),
            Cause::NoOffsetsTopic => exchange.is(&[api::ADD_OFFSETS_TO_TXN]) && self.cannot_create_offsets_topic(),
            Cause::OtherLeaderEpoch => self.has_other_leader_epoch(),
            Cause::NotCommitting => {
                self.needed().any(|tp| tp.is_none_or(|tp| ledger.availability().committing_since(tp) >= from))
            }
            Cause::CoordinatorUnreachable => self.transaction_coordinator().is_some_and(|coordinator| {
                ledger.health.undisturbed_since(&[exchange.broker, coordinator]) >= from || self.has_new_metadata()
            }),
            Cause::ControllerUnreachable => {
                self.served().is_none() && !exchange.is(&LISTINGS) && ledger.health.all_undisturbed_since() >= from
            }
            Cause::ShareStateUnavailable => exchange.is(&SHARE_STATE_APIS) && self.may_lack_share_coordinator(),
            Cause::ShareStateReplaced => self.is_share_state_replaced(),
            Cause::ShareStateNotLoaded => exchange.is(&[api::SHARE_ACKNOWLEDGE]) && self.may_lack_share_state(),
            Cause::NoSuchTopic => self.lacks_topic(),
            Cause::NewMetadata => self.has_new_metadata(),
            Cause::BrokerDisturbed => ledger.health.undisturbed_since(&[exchange.broker]) >= from,
            Cause::Corruption => ledger.health.has_corruption && !exchange.is(&[api::PRODUCE]),
            Cause::OversizedBatch => self.may_be_oversized(),
            Cause::CompactedTopic => exchange.is(&[api::PRODUCE]) && ledger.health.compacts,
            Cause::Rebalance => self.may_rebalance(),
            Cause::MemberRemoved => self.may_be_removed(),
            Cause::StaticMember => exchange.request().find_text(&["group_instance_id", "instance_id"]).is_some(),
            Cause::OlderGeneration => self.has_stale_epoch().unwrap_or_else(|| self.may_rebalance()),
            Cause::SequenceGap => self.has_sequence_gap(),
            Cause::OlderProducerEpoch => self.is_fenced(),
            Cause::TransactionEnded => self.entry.transactional_id.is_some_and(|id| {
                let written = ledger.transactions.last_written(id);
                // The record that began it may come from a deposed coordinator, and be lost.
                written.is_none_or(|(at, state)| at >= from || state != Some(TransactionState::Ongoing))
                    || ledger.transactions.get(id).is_none_or(|stored| stored.state != TransactionState::Ongoing)
            }),
            Cause::TransactionChanging => self.entry.transactional_id.is_some_and(|id| {
                let written = ledger.transactions.last_written(id);
                // The last record may come from a deposed coordinator, whose successor has the committed state.
                written.is_some_and(|(at, state)| at >= from || state.is_some_and(|it| it.prepared().is_some()))
                    || ledger.transactions.get(id).is_some_and(|stored| stored.state.prepared().is_some())
            }),
            Cause::OpenTransaction => {
                ledger.transactions.written_at() >= from || ledger.transactions.all().any(|(_, it)| is_in_progress(it))
            }
            Cause::ProducerLimit => self.may_exceed_producer_limit(),
            Cause::MemberLimit(keys) => keys.iter().any(|key| ledger.setup.has_property(*key)),
            Cause::Quota => ledger.health.has_had_quotas,
            Cause::Injected => {
                self.entry.group.or(self.entry.transactional_id).is_some()
                    && ledger.faults.error_injected_at >= Some(from)
            }
            Cause::OldIdentity => ledger.sessions.outdated_by(exchange).is_some(),
            Cause::InjectedDelay
            | Cause::RestoredMetadata
            | Cause::LostBatch
            | Cause::LostMember
            | Cause::LostShareState
            | Cause::LostOutcome
            | Cause::LostTransaction => self.exemption(cause).is_some(),
        }
    }

    /// Returns the exemption as which a run counts a cause that the ledger cannot confirm, if it may have held.
    pub(super) fn exemption(&self, cause: Cause) -> Option<Exemption> {
        let Self { ledger, exchange, entry, .. } = *self;
        let loss = |source| ledger.excuses().loss_behind(exchange, source);
        match cause {
            Cause::InjectedDelay => {
                (ledger.health.injects_until >= self.from && self.has_timed_out()).then_some(Exemption::InjectedDelay)
            }
            Cause::RestoredMetadata => loss(AnswerSource::Metadata),
            Cause::LostBatch => {
                loss(AnswerSource::Producer(entry.partition_in(&ledger.metadata.image)?, batch(exchange, &entry)?.1))
            }
            Cause::LostMember => loss(AnswerSource::Member(entry.group?, exchange.member()?)),
            Cause::LostShareState => {
                ledger.excuses().has_share_lost_state(&self.share_key()?).then_some(Exemption::LostGroupState)
            }
            Cause::LostOutcome => {
                let of_any = || ledger.transactions.all().find_map(|(id, _)| loss(AnswerSource::Transaction(id)));
                let is_torn = !ledger.excuses().guarantees_transactions();
                loss(AnswerSource::Group(entry.group?))
                    .or(is_torn.then_some(Exemption::LostTransactionState))
                    .or_else(of_any)
            }
            Cause::LostTransaction => loss(AnswerSource::Transaction(entry.transactional_id?)),
            _ => None,
        }
    }

    /// Returns the partition that the broker must lead to serve the request, if it needs one: `Some(None)` if that
    /// partition does not exist.
    fn served(&self) -> Option<Option<TopicPartition>> {
        match self.entry {
            _ if self.exchange.is(&LOOKUPS) || self.exchange.is(&LISTINGS) => None,
            _ if self.exchange.is(&LEADER_APIS) => Some(self.entry.partition_in(&self.ledger.metadata.image)),
            Entry { group: Some(group), .. } if !self.exchange.is(&[api::ADD_OFFSETS_TO_TXN]) => {
                Some(self.ledger.metadata.offsets_partition(group))
            }
            _ => self.entry.transactional_id.map(|id| self.ledger.metadata.transaction_partition(id)),
        }
    }

    /// Returns the partitions that must commit records for the request to succeed.
    fn needed(&self) -> impl Iterator<Item = Option<TopicPartition>> {
        let of_transaction = self.entry.transactional_id.map(|id| self.ledger.metadata.transaction_partition(id));
        self.served().into_iter().chain(of_transaction)
    }

    /// Returns the share partition of an entry in the response of its leader.
    fn share_key(&self) -> Option<SharePartitionKey> {
        let group_id = self.entry.group.filter(|_| self.exchange.is(&LEADER_APIS))?.to_owned();
        Some(SharePartitionKey { group_id, tp: self.entry.partition_in(&self.ledger.metadata.image)? })
    }

    fn is_share_state_replaced(&self) -> bool {
        self.share_key().is_some_and(|it| self.ledger.shares.replaced.contains(&*it.group_id))
    }

    /// The limit applies after the leader has converted the batch to the topic's `compression.type`.
    fn may_be_oversized(&self) -> bool {
        batch(self.exchange, &self.entry).is_some_and(|(it, _)| {
            let may_expand = it.record_count > 1 && it.compression() != Some(protocol::compression::Compression::None);
            may_expand || it.size() as u64 * 9 / 8 > self.ledger.health.batch_limit_min
        })
    }

    /// A leader also drops a share partition that is unused and has no locks.
    fn may_lack_share_state(&self) -> bool {
        let (ledger, broker, Some(key)) = (self.ledger, self.exchange.broker, self.share_key()) else { return false };
        let held_since = ledger
            .shares
            .leader(&key, broker)
            .and_then(|it| it.records.values().filter_map(|record| Some(record.lock.as_ref()?.since)).min());
        held_since.is_none_or(|since| since >= self.from || since <= ledger.health.role_changed_at(broker, key.tp))
    }

    fn may_lack_share_coordinator(&self) -> bool {
        let Self { ledger, from, .. } = *self;
        let Some(topic) = ledger.metadata.image.topic_by_name(SHARE_STATE_TOPIC) else {
            return !self.exchange.is(&[api::DELETE_GROUPS]);
        };
        let stores = topic.partitions().map(|(partition, _)| TopicPartition { topic_id: topic.id, partition });
        ledger.health.all_undisturbed_since() >= from
            || stores
                .chain(self.entry.partition_in(&ledger.metadata.image))
                .any(|tp| ledger.availability().committing_since(tp) >= from)
    }

    fn transaction_coordinator(&self) -> Option<BrokerId> {
        self.ledger
            .metadata
            .image
            .partition(self.ledger.metadata.transaction_partition(self.entry.transactional_id?)?)?
            .leader
    }

    /// Returns the oldest image from which the broker may have answered.
    fn oldest_image(&self) -> Option<&Image> {
        self.ledger.availability().image_when(self.exchange.broker, self.from)
    }

    fn has_new_metadata(&self) -> bool {
        self.oldest_image().is_none_or(|image| image.offset() != self.ledger.metadata.image.offset())
    }

    /// A coordinator is loading as soon as the broker has the image that elects it, before its replica leads.
    fn loads_any(&self) -> bool {
        let ledger = self.ledger;
        let broker = self.exchange.broker;
        let is_unready =
            |tp| ledger.metadata.has_coordinator(tp) && ledger.availability().leading_since(broker, tp) >= self.from;
        let elects = |image: &Image| image.partitions().any(|(tp, it)| it.leader == Some(broker) && is_unready(tp));
        let mut replicas = ledger.nodes.get(broker).into_iter().flat_map(|node| &node.replicas);
        replicas.any(|(tp, it)| {
            (it.leading.is_some() || ledger.health.role_changed_at(broker, *tp) >= self.from) && is_unready(*tp)
        }) || ledger.metadata.images_back_to(self.oldest_image().map_or(MetadataOffset(0), Image::offset)).any(elects)
    }

    fn lacks_leader(&self) -> bool {
        let ledger = self.ledger;
        let request = self.exchange.request();
        let key = self.entry.fields.find_text(&["key"]).or(request.find_text(&["key"]));
        let tp = key.map_or_else(
            || self.entry.partition_in(&ledger.metadata.image),
            |key| ledger.metadata.coordinated_by(request, key),
        );
        let leader = tp.and_then(|tp| ledger.metadata.image.partition(tp)?.leader);
        self.has_new_metadata() || leader.is_none_or(|leader| !ledger.metadata.image.is_active(leader))
    }

    /// A broker that is down can get a replica, but not one that is still shutting down.
    fn cannot_create_offsets_topic(&self) -> bool {
        let ledger = self.ledger;
        let usable =
            ledger.metadata.image.brokers().filter(|(_, broker)| broker.fenced || !broker.controlled_shutdown).count();
        self.entry.group.is_some_and(|group| ledger.metadata.offsets_partition(group).is_none())
            && (ledger.availability().deciding_since(&[self.exchange.broker], BrokerId::NONE) >= self.from
                || ledger.setup.property_range(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR).1 > usable as i32)
    }

    fn lacks_topic(&self) -> bool {
        let find = |image: &Image| match self.entry {
            Entry { partition: Some(_), .. } => self.entry.partition_in(image).map(|tp| tp.topic_id),
            Entry { topic_id: Some(id), .. } => image.topic(id).map(|topic| topic.id),
            Entry { topic, .. } => image.topic_by_name(topic?).map(|topic| topic.id),
        };
        let before = self.oldest_image().and_then(find);
        before.is_none() || before != find(&self.ledger.metadata.image)
    }

    fn has_other_leader_epoch(&self) -> bool {
        let state = self
            .entry
            .partition_in(&self.ledger.metadata.image)
            .and_then(|tp| self.ledger.metadata.image.partition(tp));
        // A fetch session remembers the epoch of a partition that the request omits.
        let sent = self.exchange.request_for(&self.entry).and_then(|sent| sent.find_number(&["current_leader_epoch"]));
        self.exchange.is(&LEADER_APIS) && state.zip(sent).is_none_or(|(it, sent)| i64::from(it.leader_epoch.0) != sent)
    }

    /// Returns whether a write has waited for its replicas for as long as it may.
    fn has_timed_out(&self) -> bool {
        let own =
            self.exchange.is(&[api::PRODUCE]).then(|| self.exchange.request().number("timeout_ms").unsigned_abs());
        let of_coordinator = self
            .entry
            .group
            .or(self.entry.transactional_id)
            .map(|_| self.ledger.setup.property_range(broker_keys::OFFSETS_COMMIT_TIMEOUT_MS.in_millis()).0);
        own.into_iter()
            .chain(of_coordinator)
            .any(|ms| self.ledger.now >= self.exchange.sent_at + Duration::from_millis(ms))
    }

    /// Like `Availability::leading_since`. A Produce request does not depend on the leader epoch, and after an
    /// error a producer without idempotence would write it twice or out of order.
    fn leading_since(&self, tp: TopicPartition) -> SimTime {
        let ledger = self.ledger;
        let broker = self.exchange.broker;
        let is_produce = self.exchange.is(&[api::PRODUCE]);
        let is_leader = ledger.metadata.image.partition(tp).is_some_and(|state| state.leader == Some(broker));
        match ledger.nodes.replica(broker, tp).filter(|it| it.leading.is_some() && is_produce && is_leader) {
            Some(replica) => replica.elected_at.max(ledger.availability().intact_since(broker, tp)),
            None => ledger.availability().leading_since(broker, tp),
        }
    }

    /// Returns the member's group, and the time before which no event can have started the rebalance that it sees.
    fn stable_since(&self) -> Option<(&'a GroupSessions, SimTime)> {
        let group = self.ledger.sessions.groups.get(self.entry.group?)?;
        let confirmed_at = self.exchange.member().and_then(|id| group.members.get(id)?.confirmed_at);
        let delay_max = group.session_timeout + group.rebalance_timeout + self.ledger.health.slack();
        Some((group, confirmed_at.unwrap_or(SimTime::START).min(self.from).saturating_sub(delay_max)))
    }

    /// Returns whether a member has joined, left or fallen silent since this one last knew its group to be stable.
    fn may_rebalance(&self) -> bool {
        let (ledger, Some((group, from))) = (self.ledger, self.stable_since()) else { return false };
        let is_silent = |spoke_at: SimTime| {
            spoke_at >= from && spoke_at + group.timeout_min.unwrap_or(Duration::ZERO) <= ledger.now
        };
        group.changed_at.max(ledger.health.all_undisturbed_since()).max(ledger.health.metadata_changed_at) >= from
            || ledger.faults.error_injected_at >= Some(from)
            || group.members.values().any(|member| is_silent(member.spoke_at))
    }

    /// A member stays for at least its shortest timeout after a heartbeat, unless it owes a revocation or a SyncGroup.
    fn may_be_removed(&self) -> bool {
        let ledger = self.ledger;
        let Some((group, id)) = self.entry.group.zip(self.exchange.member()) else { return true };
        let Some(member) = ledger.sessions.member(group, id) else { return true };
        let timeout = ledger.sessions.groups[group].timeout_min.unwrap_or(Duration::ZERO);
        let last = self.assignments(group, id).flatten().next();
        let leads_since = ledger
            .metadata
            .offsets_partition(group)
            .map_or(SimTime::NEVER, |tp| ledger.availability().leading_since(self.exchange.broker, tp));
        // A rejoin keeps the member id, and may overtake this response. The error that caused it was checked.
        let is_rejoining = member.joining_until >= self.exchange.sent_at
            && self.exchange.generation() != Some(0)
            && self.assignments(group, id).any(|current| current.is_none());
        let may_be_unlogged = member.last_join.is_some() && !member.has_synced;
        member.has_left
            || is_rejoining
            || member.is_static
            || member.has_abandoned_join && ledger.now >= member.appeared_at + timeout
            || member.unsynced_since.is_some_and(|at| ledger.now >= at + timeout)
            || member.confirmed_at.is_none_or(|at| ledger.now >= at + timeout || leads_since >= at)
            || member.confirmed_by != Some(self.exchange.broker)
                && (may_be_unlogged || ledger.now >= leads_since + timeout)
            || last.is_some_and(|current| !current.pending_revocation.is_empty())
    }

    /// Returns the logged assignments of a member, latest first. `None` is its removal.
    fn assignments(&self, group: &'a str, id: &'a str) -> impl Iterator<Item = Option<&'a CurrentAssignmentValue>> {
        let all = self.ledger.groups.assignments(group).rev();
        all.filter(move |(_, member, _)| ***member == *id).map(|(.., current)| current)
    }

    /// Returns whether the request's member epoch is not current and, for a commit, the member has not had all of the
    /// partitions ever since (KIP-1251). Returns `None` for a classic member, and for one that may have rejoined.
    fn has_stale_epoch(&self) -> Option<bool> {
        let ledger = self.ledger;
        let exchange = self.exchange;
        let group = self.entry.group?;
        let id = exchange.member()?;
        let sent = exchange.generation()?;
        if exchange.is(&[api::SHARE_GROUP_HEARTBEAT]) {
            return ledger.groups.records_of(group).rev().find_map(|(_, record)| match record {
                Record::Share { record: ShareRecord::CurrentAssignment(member, value), .. } if **member == *id => {
                    Some(value.as_ref().is_none_or(|current| current.member_epoch.0 != sent))
                }
                _ => None,
            });
        }
        let (_, joined_in) = ledger.sessions.member(group, id).filter(|member| member.unanswered_joins == 0)?.joined?;
        let Some(current) = self.assignments(group, id).next().flatten() else { return Some(true) };
        if current.member_epoch.0 <= sent || !exchange.is(&[api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT]) {
            return Some(current.member_epoch.0 != sent);
        }
        let committed = exchange.requested();
        let has_all = |current: &&CurrentAssignmentValue| {
            let has =
                |tp: TopicPartition| current.assigned.get(&tp.topic_id).is_some_and(|it| it.contains(&tp.partition));
            let mut partitions = committed.iter().filter(|entry| entry.partition.is_some());
            current.member_epoch.0 > 0
                && partitions.all(|entry| entry.partition_in(&ledger.metadata.image).is_some_and(has))
        };
        let mut owning = self.assignments(group, id).map_while(|current| current.filter(has_all));
        Some(sent < joined_in || !owning.any(|current| current.member_epoch.0 <= sent))
    }

    fn may_exceed_producer_limit(&self) -> bool {
        let Self { ledger, exchange, entry, .. } = self;
        let sent = entry.partition_in(&ledger.metadata.image).zip(batch(exchange, entry).map(|(_, producer)| producer));
        ledger.setup.has_property(broker_keys::GREGOR_PRODUCER_IDS_MAX)
            && sent.is_some_and(|sent| {
                ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
                    || !self.acknowledged.contains_key(&sent)
            })
    }

    /// A pipelined batch overtakes a failed one, so only the successor of an acknowledged batch must be accepted.
    fn has_sequence_gap(&self) -> bool {
        let Self { ledger, exchange, entry, .. } = self;
        let Some((header, producer)) = batch(exchange, entry) else { return false };
        let Some(tp) = entry.partition_in(&ledger.metadata.image) else { return true };
        let may_be_forgotten = ledger.committed.deleted_below(tp) > Offset::ZERO
            || ledger.setup.has_property(broker_keys::PRODUCER_ID_EXPIRATION_MS)
            || ledger.faults.has_had_clock_jump();
        let is_next = |(last, at): &(Sequence, SimTime)| *at < exchange.sent_at && last.0 == header.base_sequence.0 - 1;
        may_be_forgotten || !self.acknowledged.get(&(tp, producer)).is_some_and(is_next)
    }

    /// Returns whether the coordinator, or for an idempotent producer the partition, has moved on from the producer.
    fn is_fenced(&self) -> bool {
        let Self { ledger, exchange, entry, .. } = self;
        let Some(producer) = batch(exchange, entry).map(|(_, producer)| producer).or(exchange.producer()) else {
            return false;
        };
        if let Some(id) = entry.transactional_id {
            let is_changing =
                ledger.transactions.last_written(id).is_none_or(|(at, _)| at + AFTERMATH_MAX >= self.from)
                    && self.has(Cause::NotCommitting);
            return is_changing || ledger.transactions.get(id).is_none_or(|stored| stored.producer != producer);
        }
        let replica =
            entry.partition_in(&ledger.metadata.image).and_then(|tp| ledger.nodes.replica(exchange.broker, tp));
        let is_later = |other: ProducerIdAndEpoch| other.id == producer.id && other.epoch > producer.epoch;
        replica.is_none_or(|replica| replica.log.all().iter().rev().any(|batch| is_later(batch.producer())))
    }
}
