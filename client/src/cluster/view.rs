//! Pure. The client's metadata cache: the brokers, the topics and the leader of each partition.
//!
//! A partition's metadata is replaced only by metadata with the same or a later leader epoch (KIP-320). Topic ids
//! (KIP-516) have no order, so one response cannot tell a recreated topic from a stale broker, and a wrong change
//! costs producers their sequence numbers and consumers their positions. A topic's id therefore changes only when most
//! responses contain the other one, or when half of them do and a broker keeps rejecting the cached id.

use crate::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{MetadataResponse, WireBrokerId};
use runtime::mutant;
use std::sync::Arc;

/// A topic's id changes when the Metadata responses with another id outnumber the rest by this margin. Each refresh
/// goes to a different broker, so one stale broker cannot bring back a deleted topic while the others respond.
const TOPIC_ID_MARGIN: u32 = 3 * VOTE;
/// The weight of a response. Each rejection of the cached id halves the weight of the next response with that id:
/// repeated rejections break a tie, but do not let a stale leader outvote two other brokers.
const VOTE: u32 = 2;

/// The advertised endpoint and rack of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// The advertised host name or IP address.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
}

impl BrokerAddress {
    /// Returns `host:port`, with an IPv6 address in brackets.
    pub fn endpoint(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// The cached metadata of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic id; all zeroes before Metadata version 10.
    pub topic_id: TopicId,
    /// Whether this is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The partitions, by index.
    pub partitions: SortedMap<PartitionIndex, PartitionMetadata>,
}

/// The cached metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The leader, or `None` if the partition has no leader.
    pub leader: Option<BrokerId>,
    /// The leader epoch; [`LeaderEpoch::UNKNOWN`] before Metadata version 7.
    pub leader_epoch: LeaderEpoch,
    /// The assigned replicas, preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
}

/// A partition leader whose address is known, and its leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The broker to which requests for the partition are sent.
    pub broker: BrokerId,
    /// The leader epoch; [`LeaderEpoch::UNKNOWN`] if the metadata does not include it.
    pub leader_epoch: LeaderEpoch,
}

/// The cluster metadata that a client has cached.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    cluster_id: Option<String>,
    controller: Option<BrokerId>,
    brokers: SortedMap<BrokerId, BrokerAddress>,
    topics: SortedMap<Arc<str>, Arc<TopicMetadata>>,
    /// The error that the latest response returned for each requested topic, if any.
    errors: SortedMap<Arc<str>, ErrorCode>,
    /// For each topic, another id that recent responses contain, and the margin by which they outnumber the rest.
    disputed: SortedMap<Arc<str>, (TopicId, u32)>,
    /// The topics whose cached id a broker has rejected since the last Metadata response with that id.
    rejected: SortedSet<Arc<str>>,
}

impl ClusterView {
    /// Returns the cluster id, once a broker has reported it.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Returns the broker that accepts requests for the controller.
    pub fn controller(&self) -> Option<BrokerId> {
        self.controller
    }

    /// Returns the live brokers, by id.
    pub fn brokers(&self) -> &SortedMap<BrokerId, BrokerAddress> {
        &self.brokers
    }

    /// Returns the last known metadata of a topic, even if a later response returned an error for it.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicMetadata>> {
        self.topics.get(name)
    }

    /// Returns the name of the topic with `topic_id`.
    pub fn topic_name(&self, topic_id: TopicId) -> Option<&Arc<str>> {
        self.topics.iter().find(|(_, topic)| topic.topic_id == topic_id).map(|(name, _)| name)
    }

    /// Returns the error that the latest response returned for this topic, if any.
    pub fn topic_error(&self, name: &str) -> Option<ErrorCode> {
        self.errors.get(name).copied()
    }

    /// Returns the existing topics in name order: those not last reported as `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn existing(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<TopicMetadata>)> {
        self.topics.iter().filter(|(name, _)| !self.is_unknown(name))
    }

    /// Returns the metadata of a topic, unless it was last reported as `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn existing_topic(&self, name: &str) -> Option<&Arc<TopicMetadata>> {
        self.topics.get(name).filter(|_| !self.is_unknown(name))
    }

    fn is_unknown(&self, name: &str) -> bool {
        self.errors.get(name) == Some(&ErrorCode::UnknownTopicOrPartition)
    }

    /// Like [`Self::apply`], for a request for all topics. A cached topic that the response omits is marked as unknown.
    pub fn apply_listing(&mut self, response: &MetadataResponse) -> bool {
        let is_disputed = self.apply(response);
        let listed: SortedSet<&str> =
            response.topics.iter().filter_map(|topic| topic.name.as_ref()).map(|name| name.as_str()).collect();
        let gone: Vec<Arc<str>> = self.topics.keys().filter(|name| !listed.contains(&***name)).cloned().collect();
        self.errors.extend(gone.into_iter().map(|name| (name, ErrorCode::UnknownTopicOrPartition)));
        is_disputed
    }

    /// Returns the partition's leader if its address is known. A response with stale metadata may omit the leader from
    /// its brokers.
    pub fn leader(&self, partition: &PartitionName) -> Option<Leader> {
        let known = self.topics.get(&partition.topic)?.partitions.get(&partition.partition)?;
        let leader = known.leader.filter(|broker| self.brokers.contains_key(broker))?;
        Some(Leader { broker: leader, leader_epoch: known.leader_epoch })
    }

    /// Applies a Metadata response. Its broker list replaces the cached one. Partition metadata is ignored if it has an
    /// older leader epoch. Returns true if the id of a topic is in dispute, which further responses must settle.
    pub fn apply(&mut self, response: &MetadataResponse) -> bool {
        if let Some(cluster_id) = &response.cluster_id {
            self.cluster_id = Some(cluster_id.to_string());
        }
        self.controller = BrokerId::from_wire(response.controller_id.0);
        if !response.brokers.is_empty() {
            self.brokers = broker_addresses(response);
        }
        let mut is_disputed = false;
        for topic in &response.topics {
            is_disputed |= self.apply_topic(topic);
        }
        is_disputed
    }

    /// Applies a response that arrived after its refresh had finished, and returns whether it changed anything.
    ///
    /// It may be older than the cache, so it only adds topics, partitions, later leader epochs and the addresses of
    /// leaders. It has no vote on a topic's id: a broker that was paused sends many stale responses in a row.
    pub(super) fn apply_late(&mut self, response: &MetadataResponse) -> bool {
        let mut is_changed = false;
        let mut leaders = SortedSet::new();
        for topic in response.topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()) {
            let Some(name) = &topic.name else { continue };
            if !self.topics.contains_key(name.as_str()) {
                self.apply_topic(topic);
                is_changed = true;
            }
            let known = self.topics.get_mut(name.as_str());
            let Some(known) = known.filter(|known| known.topic_id.0 == topic.topic_id) else { continue };
            for partition in &topic.partitions {
                let cached = known.partitions.get(&PartitionIndex(partition.partition_index));
                if cached.is_none_or(|cached| cached.leader_epoch.0 < partition.leader_epoch) {
                    Arc::make_mut(known).apply_partition(partition);
                    is_changed = true;
                }
            }
            leaders.extend(known.partitions.values().filter_map(|partition| partition.leader));
        }
        for (broker, address) in broker_addresses(response) {
            if leaders.contains(&broker) && !self.brokers.contains_key(&broker) {
                self.brokers.insert(broker, address);
                is_changed = true;
            }
        }
        is_changed
    }

    /// Returns true if the topic's id is in dispute.
    fn apply_topic(&mut self, metadata: &MetadataResponseTopic) -> bool {
        let Some(name) = metadata.name.as_ref().filter(|name| !name.is_empty()) else { return false };
        let (name, known_id) = match self.topics.get_key_value(name.as_str()) {
            Some((name, known)) => (name.clone(), known.topic_id),
            None => (Arc::from(name.as_str()), TopicId::ZERO),
        };
        let code = ErrorCode::from_wire(metadata.error_code);
        if code != ErrorCode::None {
            self.errors.insert(name, code);
            return false;
        }
        // A response without ids (before version 10) does not mean that the topic was recreated.
        let topic_id = Some(TopicId(metadata.topic_id)).filter(|id| *id != TopicId::ZERO).unwrap_or(known_id);
        if known_id != TopicId::ZERO && !self.vote(&name, known_id, topic_id) {
            return true;
        }
        self.errors.remove(&name);
        let is_disputed = self.disputed.contains_key(&name);
        let known = Arc::make_mut(self.topics.entry(name).or_default());
        if topic_id != known_id {
            *known = TopicMetadata { topic_id, ..TopicMetadata::default() };
        }
        known.is_internal = metadata.is_internal;
        for partition in &metadata.partitions {
            known.apply_partition(partition);
        }
        is_disputed
    }

    /// Counts a response with `received` for a topic whose id is `known`. Returns whether `received` is now its id.
    #[mutant("one-response-changes-topic-id", margin >= TOPIC_ID_MARGIN => margin >= VOTE)]
    fn vote(&mut self, name: &Arc<str>, known: TopicId, received: TopicId) -> bool {
        let weight = if received == known && self.rejected.remove(name) { VOTE / 2 } else { VOTE };
        let (other, margin) = match self.disputed.remove(name) {
            None => (received, if received == known { 0 } else { weight }),
            Some((other, margin)) if other == received => (other, margin + weight),
            // Clearing the margin would let one stale broker of three block the right id forever.
            Some((other, margin)) => (other, margin.saturating_sub(weight)),
        };
        if (1..TOPIC_ID_MARGIN).contains(&margin) {
            self.disputed.insert(name.clone(), (other, margin));
        } else {
            self.rejected.remove(name);
        }
        received == known || margin >= TOPIC_ID_MARGIN
    }

    /// Records that a broker returned `UNKNOWN_TOPIC_ID` for `topic_id`, if that is still the topic's id.
    pub fn reject_topic_id(&mut self, name: &Arc<str>, topic_id: TopicId) {
        if self.topics.get(name).is_some_and(|topic| topic.topic_id == topic_id) {
            self.rejected.insert(name.clone());
        }
    }

    /// Applies a leader hint from a Produce or Fetch error (KIP-951). Returns true if the hint has a later leader epoch
    /// and was applied.
    ///
    /// `address` is the leader's endpoint, if the response includes it. `topic_id` is the id that the topic had when
    /// the request was sent: a leader epoch of a deleted topic would outrank every leader of the topic that replaced
    /// it.
    pub fn update_leader(
        &mut self,
        partition: &PartitionName,
        topic_id: TopicId,
        leader: Leader,
        address: Option<BrokerAddress>,
    ) -> bool {
        let Some(topic) = self.topics.get_mut(&partition.topic).filter(|topic| topic.topic_id == topic_id) else {
            return false;
        };
        match topic.partitions.get(&partition.partition) {
            Some(known) if known.leader_epoch < leader.leader_epoch => {}
            _ => return false,
        }
        if let Some(address) = address {
            self.brokers.insert(leader.broker, address);
        }
        if !self.brokers.contains_key(&leader.broker) {
            return false;
        }
        let known =
            Arc::make_mut(topic).partitions.get_mut(&partition.partition).expect("the partition was looked up above");
        known.leader = Some(leader.broker);
        known.leader_epoch = leader.leader_epoch;
        true
    }
}

fn broker_addresses(response: &MetadataResponse) -> SortedMap<BrokerId, BrokerAddress> {
    let mut addresses = SortedMap::new();
    for broker in &response.brokers {
        let Ok(port) = u16::try_from(broker.port) else { continue };
        let rack = broker.rack.as_ref().map(ToString::to_string);
        addresses.insert(broker.node_id.into(), BrokerAddress { host: broker.host.to_string(), port, rack });
    }
    addresses
}

impl TopicMetadata {
    fn apply_partition(&mut self, metadata: &MetadataResponsePartition) {
        let ids = |nodes: &[WireBrokerId]| nodes.iter().map(|node| BrokerId(node.0)).collect::<Vec<_>>();
        let received = PartitionMetadata {
            leader: BrokerId::from_wire(metadata.leader_id.0),
            leader_epoch: LeaderEpoch(metadata.leader_epoch),
            replicas: ids(&metadata.replica_nodes),
            isr: ids(&metadata.isr_nodes),
        };
        let known = self.partitions.entry(PartitionIndex(metadata.partition_index)).or_insert_with(|| received.clone());
        if received.leader_epoch >= known.leader_epoch || received.leader_epoch == LeaderEpoch::UNKNOWN {
            *known = received;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use protocol::messages::metadata_response::MetadataResponseBroker;
    use protocol::messages::{StrBytes, topic_name};
    use uuid::Uuid;

    /// Returns a response in which topic "orders" has topic id `id`, and its partition 0 has `leader` in `epoch`.
    fn orders(id: u128, leader: i32, epoch: i32) -> MetadataResponse {
        let partition = MetadataResponsePartition::default()
            .with_leader_id(WireBrokerId(leader))
            .with_leader_epoch(epoch)
            .with_replica_nodes(vec![WireBrokerId(1), WireBrokerId(2)]);
        let topic = MetadataResponseTopic::default()
            .with_name(Some(topic_name("orders")))
            .with_topic_id(Uuid::from_u128(id))
            .with_partitions(vec![partition]);
        let broker = |id: i32| {
            MetadataResponseBroker::default()
                .with_node_id(WireBrokerId(id))
                .with_host(StrBytes::from_string(format!("b{id}")))
                .with_port(9092)
        };
        MetadataResponse::default().with_brokers(vec![broker(1), broker(2)]).with_topics(vec![topic])
    }

    fn partition() -> PartitionName {
        PartitionName::new("orders", PartitionIndex(0))
    }

    fn leader_after(responses: &[MetadataResponse]) -> Option<(i32, i32)> {
        let mut view = ClusterView::default();
        responses.iter().for_each(|response| _ = view.apply(response));
        view.leader(&partition()).map(|leader| (leader.broker.0, leader.leader_epoch.0))
    }

    #[test]
    fn late_response_adds_only_what_is_newer() {
        let mut view = ClusterView::default();
        assert!(view.apply_late(&orders(1, 1, 4)), "a new topic");
        assert!(view.apply_late(&orders(1, 2, 5)), "a later leader epoch");
        let mut unknown = orders(1, 1, 9);
        unknown.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        unknown.brokers.truncate(1);
        let other_id = orders(2, 1, 9);
        for stale in [&orders(1, 1, 4), &unknown, &other_id, &other_id, &other_id] {
            assert!(!view.apply_late(stale));
        }
        assert_eq!(view.leader(&partition()), Some(Leader { broker: BrokerId(2), leader_epoch: LeaderEpoch(5) }));
        assert_eq!(view.topic_error("orders"), None);
    }

    #[test]
    fn view_ignores_older_leader_epoch() {
        assert_eq!(leader_after(&[orders(1, 1, 4), orders(1, 2, 5), orders(1, 1, 4)]), Some((2, 5)));
    }

    #[test]
    fn view_returns_no_leader_when_partition_is_leaderless() {
        assert_eq!(leader_after(&[orders(1, 1, 4), orders(1, -1, 5)]), None);
    }

    #[test]
    fn view_returns_no_leader_when_response_omits_its_broker() {
        let mut stale = orders(1, 2, 4);
        stale.brokers.retain(|broker| broker.node_id.0 == 2);
        assert_eq!(leader_after(&[orders(1, 1, 5), stale.clone()]), None);
        assert_eq!(leader_after(&[orders(1, 1, 5), stale, orders(1, 1, 5)]), Some((1, 5)));
    }

    #[test]
    fn view_accepts_epoch_zero_when_topic_is_recreated() {
        let mut view = ClusterView::default();
        view.apply(&orders(1, 1, 4));
        assert_eq!([(); 3].map(|()| view.apply(&orders(2, 2, 0))), [true, true, false]);
        assert_eq!(view.leader(&partition()), Some(Leader { broker: BrokerId(2), leader_epoch: LeaderEpoch(0) }));
    }

    #[test]
    fn view_keeps_topic_id_when_one_broker_is_stale() {
        let old = orders(1, 1, 9);
        let new = orders(2, 2, 0);
        let responses = [&new, &old, &new, &old, &new, &old, &new, &old].map(Clone::clone);
        for count in 1..=responses.len() {
            assert_eq!(leader_after(&responses[..count]), Some((2, 0)), "{count} responses");
        }
    }

    #[test]
    fn view_changes_topic_id_when_one_broker_of_three_stays_stale() {
        let old = orders(1, 1, 9);
        let new = orders(2, 2, 0);
        let responses = [&old, &new, &new, &old, &new, &new, &old].map(Clone::clone);
        assert_eq!(leader_after(&responses), Some((2, 0)));
    }

    #[test]
    fn rejected_topic_id_loses_tie_but_not_majority() {
        let id_after = |cycle: &[u128]| {
            let mut view = ClusterView::default();
            let cached = TopicId(Uuid::from_u128(1));
            view.apply(&orders(1, 1, 0));
            for id in cycle.iter().cycle().take(12) {
                view.reject_topic_id(&partition().topic, cached);
                view.apply(&orders(*id, 1, 0));
            }
            view.topic("orders").map(|topic| topic.topic_id.0.as_u128())
        };
        assert_eq!([id_after(&[2, 1]), id_after(&[2, 1, 1])], [Some(2), Some(1)]);
    }

    #[test]
    fn view_keeps_topic_id_in_tie_after_single_rejection() {
        let mut view = ClusterView::default();
        let cached = TopicId(Uuid::from_u128(1));
        view.apply(&orders(1, 1, 0));
        view.reject_topic_id(&partition().topic, cached);
        for id in [2, 1].into_iter().cycle().take(20) {
            view.apply(&orders(id, 1, 0));
            assert_eq!(view.topic("orders").map(|topic| topic.topic_id), Some(cached));
        }
    }

    #[test]
    fn view_reports_dispute_until_it_is_settled() {
        let mut view = ClusterView::default();
        assert_eq!([1, 2, 2, 1, 1].map(|id| view.apply(&orders(id, 1, 0))), [false, true, true, true, false]);
    }

    #[test]
    fn view_keeps_topic_id_when_response_has_none() {
        assert_eq!(leader_after(&[orders(1, 1, 4), orders(0, 1, 4), orders(1, 2, 5)]), Some((2, 5)));
    }

    #[test]
    fn view_keeps_topic_metadata_when_response_has_topic_error() {
        let mut view = ClusterView::default();
        view.apply(&orders(1, 1, 4));
        let mut gone = orders(1, -1, -1);
        gone.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        view.apply(&gone);
        assert_eq!(view.topic_error("orders"), Some(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(view.leader(&partition()).map(|leader| leader.broker), Some(BrokerId(1)));
        view.apply(&orders(1, 1, 4));
        assert_eq!(view.topic_error("orders"), None);
    }

    #[test]
    fn view_marks_topic_unknown_when_full_listing_omits_it() {
        let mut view = ClusterView::default();
        view.apply_listing(&orders(1, 1, 4));
        assert_eq!(view.existing().count(), 1);
        let mut none = orders(1, 1, 4);
        none.topics.clear();
        view.apply(&none);
        assert_eq!(view.existing().count(), 1, "the request did not include the topic");
        view.apply_listing(&none);
        assert_eq!((view.existing().count(), view.existing_topic("orders")), (0, None));
        view.apply_listing(&orders(1, 1, 4));
        assert_eq!(view.existing().count(), 1);
    }

    #[test]
    fn view_applies_leader_hint_only_when_epoch_is_newer() {
        let mut view = ClusterView::default();
        view.apply(&orders(1, 1, 4));
        let leader = |broker, epoch| Leader { broker: BrokerId(broker), leader_epoch: LeaderEpoch(epoch) };
        let topic_id = TopicId(Uuid::from_u128(1));
        assert!(!view.update_leader(&partition(), topic_id, leader(2, 4), None));
        assert!(!view.update_leader(&partition(), topic_id, leader(7, 5), None), "broker 7 has no known address");
        assert!(view.update_leader(&partition(), topic_id, leader(2, 5), None));
        assert_eq!(view.leader(&partition()), Some(leader(2, 5)));
    }

    #[test]
    fn view_ignores_leader_hint_for_deleted_topic() {
        let mut view = ClusterView::default();
        view.apply(&orders(2, 2, 0));
        let hint = Leader { broker: BrokerId(1), leader_epoch: LeaderEpoch(9) };
        assert!(!view.update_leader(&partition(), TopicId(Uuid::from_u128(1)), hint, None));
        assert_eq!(view.leader(&partition()).map(|leader| leader.broker), Some(BrokerId(2)));
    }

    #[test]
    fn endpoint_brackets_ipv6_address() {
        let address = |host: &str| BrokerAddress { host: host.to_owned(), port: 9092, rack: None }.endpoint();
        assert_eq!([address("::1"), address("kafka-1")], ["[::1]:9092", "kafka-1:9092"]);
    }

    proptest! {
        #[test]
        fn cached_leader_epoch_never_decreases(responses in prop::collection::vec((1i32..3, 0i32..6), 1..20)) {
            let mut view = ClusterView::default();
            let mut newest = -1;
            for (leader, epoch) in responses {
                view.apply(&orders(1, leader, epoch));
                newest = newest.max(epoch);
                prop_assert_eq!(view.leader(&partition()).map(|leader| leader.leader_epoch), Some(LeaderEpoch(newest)));
            }
        }
    }
}
