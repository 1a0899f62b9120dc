//! Pure. Whether a cause of an error held at some time between a request and its response.

use super::{batch, table::Cause};
use crate::{
    event::{Entry, Exchange},
    ledger::{AFTERMATH_MAX, AnswerSource, Entity, Exemption, GroupSessions, Guarantee, Ledger, is_in_progress},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use groups::record::{CurrentAssignmentValue, Record, ShareRecord};
use metadata::config::broker_keys;
use metadata::image::Image;
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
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

    /// A fetch of records that every replica has must not fail with the store, nor must a write after an ordinary failover.
    fn may_need_object_store(&self) -> bool {
        let Self { ledger, exchange, .. } = *self;
        let Some(tp) = self.entry.partition_in(&ledger.metadata.image).filter(|tp| ledger.is_tiered(*tp)) else {
            return false;
        };
        if exchange.is(&[api::FETCH]) {
            // An incremental fetch need not repeat its offset.
            let asked = exchange.request_for(&self.entry);
            return asked.is_none_or(|asked| asked.number("fetch_offset") < ledger.committed.deleted_below(tp).0);
        }
        if exchange.is(&[api::PRODUCE, api::WRITE_TXN_MARKERS]) {
            return self.entry.error() == ErrorCode::KafkaStorageError && ledger.objects.was_leaderless(tp);
        }
        exchange.is(&[api::LIST_OFFSETS, api::OFFSET_FOR_LEADER_EPOCH, api::DELETE_RECORDS, api::SHARE_FETCH])
    }

    fn writes_to_tiered_mirror(&self) -> bool {
        let ledger = self.ledger;
        let Some(tp) = self.entry.partition_in(&ledger.metadata.image) else { return false };
        self.exchange.is(&[api::PRODUCE]) && ledger.is_tiered(tp) && ledger.mirrors.get(tp.topic_id).is_some()
    }

    pub(super) fn has(&self, cause: Cause) -> bool {
        let Self { ledger, exchange, from, .. } = *self;
        match cause {
            Cause::AnswerOf(apis) => exchange.is(apis),
            Cause::NotLeading => self.may_not_lead(),
            Cause::FormerLeader => self.is_former_leader(),
            Cause::Loading => exchange.is(&LISTINGS) && self.loads_any(),
            Cause::NoLeader => exchange.is(&LOOKUPS) && self.lacks_leader(),
            Cause::NoOffsetsTopic => exchange.is(&[api::ADD_OFFSETS_TO_TXN]) && self.cannot_create_offsets_topic(),
            Cause::OtherLeaderEpoch => self.has_other_leader_epoch(),
            Cause::NotCommitting => {
                self.needed().any(|tp| tp.is_none_or(|tp| ledger.availability().committing_since(tp) >= from))
            }
            Cause::CoordinatorUnreachable => self.may_not_reach_coordinator(),
            Cause::ControllerUnreachable => {
                self.served().is_none() && !exchange.is(&LISTINGS) && ledger.health.all_undisturbed_since() >= from
            }
            Cause::ShareStateUnavailable => exchange.is(&SHARE_STATE_APIS) && self.may_lack_share_coordinator(),
            Cause::FormerShareCoordinator => exchange.is(&[api::SHARE_FETCH]) && self.is_former_share_coordinator(),
            Cause::ShareStateReplaced => self.is_share_state_replaced(),
            Cause::ShareStateNotLoaded => exchange.is(&[api::SHARE_ACKNOWLEDGE]) && self.may_lack_share_state(),
            Cause::NoSuchTopic => self.lacks_topic(),
            Cause::NewMetadata => self.has_new_metadata(),
            Cause::BrokerDisturbed => ledger.health.undisturbed_since(&[exchange.broker]) >= from,
            Cause::Corruption => !exchange.is(&[api::PRODUCE]) && self.may_read_damaged_log(),
            Cause::StoreFault => ledger.objects.healthy_since() > from && self.may_need_object_store(),
            Cause::MirrorLacksManifest => ledger.objects.healthy_since() > from && self.writes_to_tiered_mirror(),
            Cause::CompactedTopic => exchange.is(&[api::PRODUCE]) && ledger.health.compacts,
            Cause::Rebalance => self.may_rebalance(),
            Cause::MemberRemoved => self.may_be_removed(),
            Cause::StaticMember => exchange.request().find_text(&["group_instance_id", "instance_id"]).is_some(),
            Cause::OlderGeneration => self.has_stale_epoch().unwrap_or_else(|| self.may_rebalance()),
            Cause::SequenceGap => self.has_sequence_gap(),
            Cause::OlderProducerEpoch => self.is_fenced(),
            Cause::TransactionEnded => self.may_transaction_have_ended(),
            Cause::TransactionChanging => self.may_transaction_be_changing(),
            Cause::OpenTransaction => self.may_any_transaction_be_open(),
            Cause::ProducerLimit => self.may_exceed_producer_limit(),
            Cause::FullGroup => self.may_group_be_full(),
            Cause::ShareSessionLimit => ledger.setup.has_property(broker_keys::GROUP_SHARE_MAX_SHARE_SESSIONS),
            Cause::Quota => ledger.health.has_had_quotas,
            Cause::Injected => {
                self.entry.group.or(self.entry.transactional_id).is_some()
                    && ledger.faults.error_injected_at >= Some(from)
            }
            Cause::OldIdentity => ledger.sessions.is_outdated(exchange),
            Cause::OffsetFetchWithoutController => {
                exchange.is(&[api::OFFSET_FETCH]) && ledger.availability().may_lack_controller(exchange.broker, from)
            }
            Cause::UnservedGroup => exchange.is(&[api::OFFSET_FETCH]) && self.has_group_error(),
            Cause::InjectedDelay
            | Cause::RestoredMetadata
            | Cause::OffsetFetchAfterRestore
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
        let loss = |source| ledger.exemption_rules().loss_behind(exchange, source);
        match cause {
            Cause::InjectedDelay => {
                (ledger.health.injects_until >= self.from && self.has_timed_out()).then_some(Exemption::InjectedDelay)
            }
            Cause::RestoredMetadata => loss(AnswerSource::Metadata),
            Cause::OffsetFetchAfterRestore if exchange.is(&[api::OFFSET_FETCH]) => loss(AnswerSource::Metadata),
            Cause::LostBatch => {
                loss(AnswerSource::Producer(entry.partition_in(&ledger.metadata.image)?, batch(exchange, &entry)?.1))
            }
            Cause::LostMember => loss(AnswerSource::Member(entry.group?, exchange.member()?)),
            Cause::LostShareState => {
                ledger.exemption_rules().has_share_lost_state(&self.share_key()?).then_some(Exemption::LostGroupState)
            }
            Cause::LostOutcome => {
                let of_any = || ledger.transactions.all().find_map(|(id, _)| loss(AnswerSource::Transaction(id)));
                let is_torn = !ledger.exemption_rules().guarantees_transactions();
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

    /// Returns whether the request needs a partition that the broker has not led all the time.
    fn may_not_lead(&self) -> bool {
        let Some(served) = self.served() else { return false };
        served.is_none_or(|tp| self.leading_since(tp) >= self.from)
    }

    /// Returns whether the response has an error for the whole group of a partition's entry.
    fn has_group_error(&self) -> bool {
        let is_own_group = |other: &Entry<'_>| other.group == self.entry.group && other.partition.is_none();
        self.entry.partition.is_some()
            && self.exchange.answers().iter().any(|other| is_own_group(other) && !other.error().is_none())
    }

    fn is_former_leader(&self) -> bool {
        let Some(Some(tp)) = self.served() else { return false };
        let broker = self.exchange.broker;
        let leads = |image: &Image| image.partition(tp).is_some_and(|state| state.leader == Some(broker));
        self.oldest_image().is_some_and(leads) && !leads(&self.ledger.metadata.image)
    }

    /// The broker may have got that role after its oldest image.
    fn is_former_share_coordinator(&self) -> bool {
        let metadata = &self.ledger.metadata;
        let Some(topic) = metadata.image.topic_by_name(SHARE_STATE_TOPIC) else { return false };
        let oldest = self.oldest_image().map_or(MetadataOffset(0), Image::offset);
        let broker = self.exchange.broker;
        topic.partitions().any(|(partition, current)| {
            let tp = TopicPartition { topic_id: topic.id, partition };
            let leads = |image: &Image| image.partition(tp).is_some_and(|state| state.leader == Some(broker));
            current.leader != Some(broker) && metadata.images_back_to(oldest).any(leads)
        })
    }

    fn may_not_reach_coordinator(&self) -> bool {
        let Some(coordinator) = self.transaction_coordinator() else { return false };
        let undisturbed_since = self.ledger.health.undisturbed_since(&[self.exchange.broker, coordinator]);
        undisturbed_since >= self.from || self.has_new_metadata()
    }

    fn may_transaction_have_ended(&self) -> bool {
        let Some(id) = self.entry.transactional_id else { return false };
        let Some((written_at, written)) = self.ledger.transactions.last_written(id) else { return true };
        if written_at >= self.from || written != Some(TransactionState::Ongoing) {
            return true;
        }

        // The record that began it may come from a deposed coordinator, and be lost.
        self.ledger.transactions.get(id).is_none_or(|stored| stored.state != TransactionState::Ongoing)
    }

    fn may_transaction_be_changing(&self) -> bool {
        let Some(id) = self.entry.transactional_id else { return false };
        if let Some((written_at, written)) = self.ledger.transactions.last_written(id) {
            let is_prepared = written.is_some_and(|state| state.prepared().is_some());
            if written_at >= self.from || is_prepared {
                return true;
            }
        }

        // The last record may come from a deposed coordinator, whose successor has the committed state.
        self.ledger.transactions.get(id).is_some_and(|stored| stored.state.prepared().is_some())
    }

    fn may_any_transaction_be_open(&self) -> bool {
        let transactions = &self.ledger.transactions;
        transactions.written_at() >= self.from || transactions.all().any(|(_, stored)| is_in_progress(stored))
    }

    fn is_share_state_replaced(&self) -> bool {
        self.share_key().is_some_and(|it| self.ledger.shares.replaced.contains(&*it.group_id))
    }

    fn may_read_damaged_log(&self) -> bool {
        let Self { ledger, exchange, .. } = *self;
        self.served().flatten().is_some_and(|tp| ledger.availability().may_have_been_damaged(exchange.broker, tp))
    }

    fn may_group_be_full(&self) -> bool {
        let Self { ledger, exchange, entry, .. } = *self;
        // The ledger has no sessions for the members of share groups.
        if exchange.is(&[api::SHARE_GROUP_HEARTBEAT]) {
            return ledger.setup.has_property(broker_keys::GROUP_SHARE_MAX_SIZE);
        }
        let Some(group) = entry.group.and_then(|id| ledger.sessions.groups.get(id)) else { return false };
        let others = group.members.keys().filter(|id| Some(id.as_str()) != exchange.member()).count();

        // During a migration, a member of either protocol can meet either limit.
        let (classic_limit, _) = ledger.setup.property_range(broker_keys::GROUP_MAX_SIZE);
        let (consumer_limit, _) = ledger.setup.property_range(broker_keys::GROUP_CONSUMER_MAX_SIZE);
        others >= classic_limit.min(consumer_limit)
    }

    /// A leader also drops a share partition that is unused and has no locks.
    fn may_lack_share_state(&self) -> bool {
        let (ledger, broker, Some(key)) = (self.ledger, self.exchange.broker, self.share_key()) else { return false };
        let held_since =
            ledger.shares.leader(&key, broker).and_then(|leader| leader.locked_since.values().copied().min());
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
        let Self { ledger, from, .. } = *self;
        let broker = self.exchange.broker;
        let is_unready =
            |tp| ledger.metadata.has_coordinator(tp) && ledger.availability().leading_since(broker, tp) >= from;

        if let Some(node) = ledger.nodes.get(broker) {
            for (tp, replica) in &node.replicas {
                let may_have_led = replica.leading.is_some() || ledger.health.role_changed_at(broker, *tp) >= from;
                if may_have_led && is_unready(*tp) {
                    return true;
                }
            }
        }

        let oldest = self.oldest_image().map_or(MetadataOffset(0), Image::offset);
        for image in ledger.metadata.images_back_to(oldest) {
            if image.partitions().any(|(tp, state)| state.leader == Some(broker) && is_unready(tp)) {
                return true;
            }
        }
        false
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

    /// A member stays for at least its shortest timeout after a heartbeat, unless it owes a revocation or a SyncGroup,
    /// or rejoins after others have filled its group.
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
        let has_other_reason = member.has_left
            || is_rejoining
            || member.is_static
            || member.has_abandoned_join && ledger.now >= member.appeared_at + timeout
            || member.unsynced_since.is_some_and(|at| ledger.now >= at + timeout)
            || member.confirmed_at.is_none_or(|at| ledger.now >= at + timeout || leads_since >= at)
            || last.is_some_and(|current| !current.pending_revocation.is_empty());
        if has_other_reason {
            return true;
        }

        // A later heartbeat can succeed at a new coordinator, which has loaded the member from the log.
        if member.displaced_at.is_some() && member.displaced_at >= member.confirmed_at {
            runtime::mark!("a member that a full group has removed is unknown before its timeouts");
            return true;
        }

        // A deposed coordinator renews no session at its successor.
        let is_confirmed_elsewhere = member.confirmed_by != Some(self.exchange.broker);
        let may_be_unlogged = member.is_classic && !member.has_synced;
        let has_expired = ledger.now >= leads_since + timeout;
        runtime::mark!(
            is_confirmed_elsewhere && has_expired,
            "only a deposed coordinator has confirmed an expired session"
        );
        is_confirmed_elsewhere && (may_be_unlogged || has_expired)
    }

    /// Returns the logged assignments of a member, latest first. `None` is its removal.
    fn assignments(&self, group: &'a str, id: &'a str) -> impl Iterator<Item = Option<&'a CurrentAssignmentValue>> {
        let all = self.ledger.groups.assignments(group).rev();
        all.filter(move |(_, member, _)| ***member == *id).map(|(.., current)| current)
    }

    /// Returns whether the request's member epoch is not current and, for a commit, the member has not had all of the
    /// partitions ever since (KIP-1251). Returns `None` for a classic member, and for one that may have rejoined.
    fn has_stale_epoch(&self) -> Option<bool> {
        let Self { ledger, exchange, .. } = *self;
        let group = self.entry.group?;
        let id = exchange.member()?;
        let sent = exchange.generation()?;
        if exchange.is(&[api::SHARE_GROUP_HEARTBEAT]) {
            return self.has_stale_share_epoch(group, id, sent);
        }

        let session = ledger.sessions.member(group, id)?;
        if session.unanswered_joins != 0 {
            return None;
        }
        let (_, joined_in) = session.joined?;
        let Some(current) = self.assignments(group, id).next().flatten() else { return Some(true) };

        let is_commit = exchange.is(&[api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT]);
        if is_commit && sent < current.member_epoch.0 {
            return Some(sent < joined_in || !self.has_kept_partitions(group, id, sent));
        }
        Some(sent != current.member_epoch.0)
    }

    /// Returns whether a share group has removed the member or given it another epoch, or `None` if it has no record.
    fn has_stale_share_epoch(&self, group: &str, id: &str, sent: i32) -> Option<bool> {
        for (_, record) in self.ledger.groups.records_of(group).rev() {
            if let Record::Share { record: ShareRecord::CurrentAssignment(member, value), .. } = record
                && **member == *id
            {
                return Some(value.as_ref().is_none_or(|current| current.member_epoch.0 != sent));
            }
        }
        None
    }

    /// Returns whether each assignment of the member, back to the epoch `since`, has all partitions of the request.
    fn has_kept_partitions(&self, group: &'a str, id: &'a str, since: i32) -> bool {
        let requested = self.exchange.requested();
        for assignment in self.assignments(group, id) {
            let Some(assignment) = assignment else { return false };
            if assignment.member_epoch.0 <= 0 {
                return false;
            }

            for entry in requested.iter().filter(|entry| entry.partition.is_some()) {
                let Some(tp) = entry.partition_in(&self.ledger.metadata.image) else { return false };
                let Some(assigned) = assignment.assigned.get(&tp.topic_id) else { return false };
                if !assigned.contains(&tp.partition) {
                    return false;
                }
            }
            if assignment.member_epoch.0 <= since {
                return true;
            }
        }
        false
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
            || ledger.has_lost(&Entity::Replica(exchange.broker, tp), Guarantee::ProducerMemory);
        let is_next = |(last, at): &(Sequence, SimTime)| *at < exchange.sent_at && last.0 == header.base_sequence.0 - 1;
        may_be_forgotten || !self.acknowledged.get(&(tp, producer)).is_some_and(is_next)
    }

    /// Returns whether the coordinator, or for an idempotent producer the partition, has moved on from the producer.
    fn is_fenced(&self) -> bool {
        let Self { ledger, exchange, entry, .. } = self;
        let batch_producer = batch(exchange, entry).map(|(_, producer)| producer);
        let Some(producer) = batch_producer.or(exchange.producer()) else { return false };

        if let Some(id) = entry.transactional_id {
            // The record that fences the producer may be written, but not committed.
            let last_written = ledger.transactions.last_written(id);
            let may_be_changing = last_written.is_none_or(|(at, _)| at + AFTERMATH_MAX >= self.from);
            if may_be_changing && self.has(Cause::NotCommitting) {
                return true;
            }
            return ledger.transactions.get(id).is_none_or(|stored| stored.producer != producer);
        }

        let Some(tp) = entry.partition_in(&ledger.metadata.image) else { return true };
        let Some(replica) = ledger.nodes.replica(exchange.broker, tp) else { return true };
        let mut writers = replica.log.all().iter().rev().map(|batch| batch.producer());
        writers.any(|writer| writer.id == producer.id && writer.epoch > producer.epoch)
    }
}
