//! Pure. Tracks client liveness after the faults have ended: which producers had a new record acknowledged in which
//! partition, which groups processed one, which standalone consumers read one, and which clients committed a new
//! transaction. Nothing is restarted for a stuck client, so that the check detects it.

use super::rejections::Rejections;
use crate::event::{ClientEvent, MemberEvent, RecordTag, TransactionAction, TransactionEvent, observed::AnyEvent};
use client::{
    PartitionName,
    decision::{ClientDecision, ResetReason},
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::sync::Arc;

/// The progress that clients have made in the current liveness check.
#[derive(Clone, Debug, Default)]
pub struct ClientLiveness {
    /// The group of each group member, by reader id.
    groups: SortedMap<u32, String>,
    /// The group of the member on each client host.
    groups_of_hosts: SortedMap<BrokerId, String>,
    /// By group and partition: the position to which a member has last reset one that was out of range.
    reset_to: SortedMap<(String, PartitionName), Offset>,
    /// By group and partition: the last position from such a reset that the leader has then rejected too.
    overtaken: SortedMap<(String, PartitionName), Offset>,
    /// The first operation number that each producer has sent since the check started.
    first: SortedMap<u32, u64>,
    /// The records whose outcome the producer does not know yet, with their topics.
    pending: SortedMap<RecordTag, Arc<str>>,
    /// The pending records that were sent before the check started.
    old_pending: SortedMap<RecordTag, Arc<str>>,
    acknowledged: SortedSet<(u32, TopicPartition)>,
    processed: SortedSet<(String, TopicPartition)>,
    read: SortedSet<(u32, TopicPartition)>,
    /// Each reader's position in each partition. It is kept across checks.
    positions: SortedMap<(u32, TopicPartition), Offset>,
    /// The writers that use transactions, with the group of each one that is in a pipeline. It is kept across checks.
    transactional: SortedMap<u32, Option<Arc<str>>>,
    /// The writers whose current transaction has a new record.
    writing: SortedSet<u32>,
    /// The writers that have committed a transaction with a new record.
    committed: SortedSet<u32>,
    /// The writers that had a record rejected for its size.
    pub oversized: SortedSet<u32>,
    /// The rejected batches, once a check has started.
    pub rejections: Option<Rejections>,
}

impl ClientLiveness {
    /// Starts a new check: only records sent from now on count as progress.
    pub fn begin(&mut self) {
        let Self { groups, groups_of_hosts, pending, positions, transactional, .. } = std::mem::take(self);
        let old_pending = pending.clone();
        *self = Self { groups, groups_of_hosts, old_pending, pending, positions, transactional, ..Self::default() };
        self.rejections = Some(Rejections::default());
    }

    /// Updates the tracked progress from a client or group member event.
    pub fn observe(&mut self, fact: &AnyEvent<'_>) {
        match fact {
            AnyEvent::Transaction(event) => self.transaction_event(event),
            AnyEvent::Client(ClientEvent::SendInvoked { tag, .. }) if self.transactional.contains_key(&tag.writer) => {
                self.writing.insert(tag.writer);
            }
            AnyEvent::Client(ClientEvent::SendInvoked { to, tag, .. }) => {
                self.pending.insert(*tag, to.topic.clone());
            }
            AnyEvent::Client(
                ClientEvent::SendAcknowledged { tag, .. }
                | ClientEvent::SendRejected { tag, .. }
                | ClientEvent::SendUnknown { tag, .. },
            ) => {
                self.pending.remove(tag);
                self.old_pending.remove(tag);
            }
            AnyEvent::Client(
                ClientEvent::Polled { from, offset, reader, .. } | ClientEvent::PolledForeign { from, offset, reader },
            ) => {
                self.positions.insert((*reader, from.by_id()), offset.plus(1));
            }
            _ => {}
        }
        match fact {
            AnyEvent::ShareClient(event) => {
                let new = event.action.delivery().filter(|delivery| delivery.tag.is_some_and(|tag| self.is_new(tag)));
                self.processed.extend(new.map(|delivery| (event.group.to_string(), delivery.from.by_id())));
            }
            AnyEvent::Member(MemberEvent { member, .. }) if !self.groups.contains_key(&member.reader) => {
                self.groups.insert(member.reader, member.group.clone());
            }
            AnyEvent::Client(ClientEvent::SendInvoked { tag, .. }) => {
                self.first.entry(tag.writer).or_insert(tag.operation);
            }
            AnyEvent::Client(event @ ClientEvent::SendRejected { tag, .. }) if event.is_too_large() => {
                self.oversized.insert(tag.writer);
            }
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, .. }) if self.is_new(*tag) => {
                self.acknowledged.insert((tag.writer, to.by_id()));
            }
            AnyEvent::Client(ClientEvent::Polled { from, tag, reader, .. }) if self.is_new(*tag) => {
                match self.groups.get(reader) {
                    Some(group) => {
                        self.processed.insert((group.clone(), from.by_id()));
                    }
                    None => {
                        self.read.insert((*reader, from.by_id()));
                    }
                }
            }
            _ => {}
        }
    }

    /// Notes the resets of group members. `host` has emitted the event.
    pub fn observe_resets(&mut self, host: BrokerId, fact: &AnyEvent<'_>) {
        match fact {
            AnyEvent::Member(MemberEvent { member, .. }) => {
                self.groups_of_hosts.entry(host).or_insert_with(|| member.group.clone());
            }
            AnyEvent::ClientDecision(ClientDecision::PositionReset {
                partition,
                to,
                reason: ResetReason::OutOfRange(rejected),
                ..
            }) => {
                let Some(group) = self.groups_of_hosts.get(&host) else { return };
                let key = (group.clone(), partition.clone());
                if self.reset_to.insert(key.clone(), *to) == Some(*rejected) && to > rejected {
                    self.overtaken.insert(key, *rejected);
                }
            }
            _ => {}
        }
    }

    /// Returns whether retention outruns a group: a member has reset its position during the check, and the new
    /// position has expired before the member's next fetch. That fetch can wait behind one for an idle partition.
    pub fn is_outrun(&self, group: &str, partition: &PartitionName, expired_below: Offset) -> bool {
        let overtaken = self.overtaken.get(&(group.to_owned(), partition.clone()));
        let is_outrun = overtaken.is_some_and(|position| *position < expired_below);
        runtime::mark!(is_outrun, "retention outruns a group after the faults have ended");
        is_outrun
    }

    fn transaction_event(&mut self, TransactionEvent { client, action }: &TransactionEvent) {
        match action {
            TransactionAction::InitInvoked { .. } => {
                self.transactional.entry(*client).or_default();
            }
            TransactionAction::ReadsCommitted { group: Some(group), .. } => {
                self.transactional.insert(*client, Some(group.clone()));
            }
            TransactionAction::Began { .. } => {
                self.writing.remove(client);
            }
            TransactionAction::Committed => self.committed.extend(self.writing.take(client)),
            _ => {}
        }
    }

    /// Returns whether this client has committed a transaction with a new record.
    pub fn has_committed(&self, writer: u32) -> bool {
        self.committed.contains(&writer)
    }

    /// Returns whether a member of this pipeline has committed a transaction with a new record.
    pub fn has_pipeline_committed(&self, group: &str) -> bool {
        self.committed.iter().any(|writer| self.transactional[writer].as_deref() == Some(group))
    }

    fn is_new(&self, tag: RecordTag) -> bool {
        self.first.get(&tag.writer).is_some_and(|first| tag.operation >= *first)
    }

    /// Returns a record that was sent before the check started, to a topic that `is_checked` selects, and whose
    /// producer is still waiting for the acknowledgement.
    pub fn stuck_record(&self, is_checked: impl Fn(&str) -> bool) -> Option<RecordTag> {
        self.old_pending.iter().find(|(_, topic)| is_checked(topic)).map(|(tag, _)| *tag)
    }

    /// Returns whether this producer had a new record acknowledged in the partition.
    pub fn has_written(&self, writer: u32, to: TopicPartition) -> bool {
        self.acknowledged.contains(&(writer, to))
    }

    /// Returns whether this standalone consumer has read a new record from the partition.
    pub fn has_read(&self, reader: u32, tp: TopicPartition) -> bool {
        self.read.contains(&(reader, tp))
    }

    /// Returns the offset after the last record that this reader read from the partition, or zero if it read none.
    pub fn position(&self, reader: u32, tp: TopicPartition) -> Offset {
        self.positions.get(&(reader, tp)).copied().unwrap_or(Offset::ZERO)
    }

    /// Returns whether a member of this group has processed a new record from the partition.
    pub fn has_processed(&self, group: &str, tp: TopicPartition) -> bool {
        self.processed.contains(&(group.to_owned(), tp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{GroupMember, MemberAction};
    use history::transactions::script::{named_partition, tag};

    fn orders() -> TopicPartition {
        named_partition().by_id()
    }

    #[test]
    fn group_is_outrun_only_when_position_from_reset_in_this_check_has_expired() {
        let host = BrokerId(100);
        let partition = named_partition().name();
        let reset = |liveness: &mut ClientLiveness, from, to| {
            let reason = ResetReason::OutOfRange(Offset(from));
            let decision =
                ClientDecision::PositionReset { partition: partition.clone(), to: Offset(to), strategy: None, reason };
            liveness.observe_resets(host, &AnyEvent::ClientDecision(&decision));
        };
        let member = GroupMember { group: "readers".into(), reader: 1, client: "consumer 1".into() };
        let mut liveness = ClientLiveness::default();
        liveness.observe_resets(host, &AnyEvent::Member(&MemberEvent { member, action: MemberAction::CommitsFirst }));

        reset(&mut liveness, 0, 10);
        liveness.begin();
        reset(&mut liveness, 10, 20);
        assert!(!liveness.is_outrun("readers", &partition, Offset(99)), "the member may hang after one reset");

        reset(&mut liveness, 20, 30);
        assert!(liveness.is_outrun("readers", &partition, Offset(21)));
        assert!(!liveness.is_outrun("readers", &partition, Offset(20)), "the rejected record still exists");
        assert!(!liveness.is_outrun("others", &partition, Offset(21)));
    }

    #[test]
    fn liveness_counts_only_commits_with_new_record() {
        let mut liveness = ClientLiveness::default();
        let act = |liveness: &mut ClientLiveness, action| {
            liveness.observe(&AnyEvent::Transaction(&TransactionEvent { client: 1, action }));
        };
        let sent = ClientEvent::SendInvoked { to: named_partition(), tag: tag(1), safe: true, keyed: None };
        act(&mut liveness, TransactionAction::ReadsCommitted { reader: 9, group: Some("pipeline".into()) });
        liveness.observe(&AnyEvent::Client(&sent));
        liveness.begin();
        act(&mut liveness, TransactionAction::Committed);
        assert!(!liveness.has_committed(1) && liveness.stuck_record(|_| true).is_none());
        liveness.observe(&AnyEvent::Client(&sent));
        act(&mut liveness, TransactionAction::Committed);
        assert!(liveness.has_committed(1) && liveness.has_pipeline_committed("pipeline"));
    }

    #[test]
    fn liveness_counts_only_records_sent_after_check_started() {
        let mut liveness = ClientLiveness::default();
        let observe = |liveness: &mut ClientLiveness, event| liveness.observe(&AnyEvent::Client(&event));
        let invoked = |operation| ClientEvent::SendInvoked {
            to: named_partition(),
            tag: tag(operation),
            safe: true,
            keyed: None,
        };
        let acknowledged = |operation| {
            let offset = Some(Offset(operation as i64));
            ClientEvent::SendAcknowledged { to: named_partition(), tag: tag(operation), offset, safe: true }
        };
        let reader = ClientEvent::FIRST_MEMBER + 1;
        let member = GroupMember { group: "readers".into(), reader, client: "consumer 1".into() };
        let polled = |operation| ClientEvent::Polled {
            from: named_partition(),
            offset: Offset(operation as i64),
            tag: tag(operation),
            reader,
        };
        liveness.observe(&AnyEvent::Member(&MemberEvent { member, action: MemberAction::CommitsFirst }));
        observe(&mut liveness, invoked(1));
        liveness.begin();
        observe(&mut liveness, acknowledged(1));
        observe(&mut liveness, polled(1));
        assert!(!liveness.has_written(1, orders()) && !liveness.has_processed("readers", orders()));
        observe(&mut liveness, invoked(2));
        observe(&mut liveness, acknowledged(1));
        assert!(!liveness.has_written(1, orders()));
        observe(&mut liveness, acknowledged(2));
        observe(&mut liveness, polled(2));
        assert!(liveness.has_written(1, orders()) && liveness.has_processed("readers", orders()));
        let by_another = ClientEvent::Polled { from: named_partition(), offset: Offset(2), tag: tag(2), reader: 7 };
        assert!(!liveness.has_read(7, orders()));
        observe(&mut liveness, by_another);
        assert!(liveness.has_read(7, orders()) && !liveness.has_read(reader, orders()));
        assert_eq!([7, 8].map(|reader| liveness.position(reader, orders())), [Offset(3), Offset(0)]);
    }
}
