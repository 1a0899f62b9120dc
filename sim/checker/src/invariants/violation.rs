//! Pure. A failed check, and the violation that it becomes unless something excuses it.

use super::Invariant;
use crate::{
    ledger::{Entity, Ledger},
    time::{SimTime, in_seconds},
};
use protocol::{
    ids::{BrokerId, TopicPartition},
    share::SharePartitionKey,
    wording::offset_range,
};
use std::fmt;

/// The result of a check.
pub(crate) type Verdict = Result<(), Failure>;

/// A check that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub entity: Entity,
    /// The two facts that contradict each other.
    pub message: String,
}

impl Failure {
    /// Puts the actor in front of a message that starts with a verb.
    pub fn by(self, actor: impl fmt::Display) -> Self {
        Self { message: format!("{actor} {}", self.message), ..self }
    }
}

/// An invariant violation.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// The one-line statement of the invariant.
    pub description: &'static str,
    /// What has broken the invariant, as the check itself states it.
    pub subject: Subject,
    /// The violation message, which names the conflicting facts.
    pub message: String,
    /// When it happened.
    pub at: SimTime,
    /// The ordinal of the event that caused the violation.
    pub ordinal: u64,
}

impl Violation {
    pub(super) fn new(invariant: &Invariant, failure: Failure, ledger: &Ledger, at: SimTime, ordinal: u64) -> Self {
        // A topic's name is easier to read than its id.
        let mut message = failure.message;
        for topic in ledger.metadata.image.topics() {
            message = message.replace(&topic.id.to_string(), &topic.name);
        }

        let subject = Subject::new(failure.entity, ledger);
        Self { invariant: invariant.name, description: invariant.description, subject, message, at, ordinal }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = in_seconds(self.at.since_start());
        write!(f, "{} at {seconds:.3} s: {} ({})", self.invariant, self.message, self.description)
    }
}

/// What a violation is about. A broker that has restarted, and a topic, a group or a transactional id that was deleted
/// and created again, is another subject than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// It names a topic by its id, which no later topic has.
    entity: Entity,
    /// How often its broker had started, and how often its group or its transactional id had been created.
    incarnations: [Option<u32>; 3],
}

impl Subject {
    fn new(entity: Entity, ledger: &Ledger) -> Self {
        let entity = match entity {
            Entity::Producer(id) => ledger.transactions.owner_of(id).map_or(entity, |id| Entity::transaction(id)),
            other => other,
        };
        let named = Self { entity, incarnations: [None; 3] };
        let incarnations = [
            named.broker().map(|broker| ledger.nodes.incarnation(broker)),
            named.group().map(|group| ledger.groups.incarnation(group)),
            named.transactional_id().map(|id| ledger.transactions.incarnation(id)),
        ];
        Self { incarnations, ..named }
    }

    /// Returns the entity itself, or the one that a response speaks of.
    fn innermost(&self) -> &Entity {
        if let Entity::Response(.., about) = &self.entity { about } else { &self.entity }
    }

    /// Returns the partition that the subject is, or belongs to.
    pub fn partition(&self) -> Option<TopicPartition> {
        self.entity.partition()
    }

    /// Returns the node that the subject is, or that has the replica or has sent the response.
    pub fn broker(&self) -> Option<BrokerId> {
        match self.entity {
            Entity::Node(broker) | Entity::Replica(broker, _) | Entity::Response(broker, ..) => Some(broker),
            _ => None,
        }
    }

    /// Returns the group that the subject is, or belongs to.
    pub fn group(&self) -> Option<&str> {
        match self.innermost() {
            Entity::Group(id) | Entity::Read(id, ..) => Some(id),
            Entity::SharePartition(key) => Some(&key.group_id),
            _ => None,
        }
    }

    /// Returns the transactional id that the subject is, or belongs to.
    pub fn transactional_id(&self) -> Option<&str> {
        if let Entity::Transaction(id) = self.innermost() { Some(id) } else { None }
    }

    /// Returns whether the subject is the controllers together, or their metadata log.
    pub fn is_quorum(&self) -> bool {
        self.entity == Entity::Quorum
    }

    /// Names the subject for a headline, as in "broker 2's replica of orders-0".
    pub fn text(&self, ledger: &Ledger) -> String {
        describe(&self.entity, ledger)
    }
}

fn describe(entity: &Entity, ledger: &Ledger) -> String {
    // The client history alone has no metadata, and so no name for a topic id.
    let name = |tp: &TopicPartition| match ledger.metadata.incarnation_of(tp.topic_id) {
        Some((topic, _)) => format!("{topic}-{}", tp.partition),
        None => format!("partition {}", tp.partition),
    };
    match entity {
        Entity::Cluster => "the cluster".to_owned(),
        Entity::Quorum => "the quorum".to_owned(),
        Entity::Node(node) => format!("node {node}"),
        Entity::Partition(tp) => name(tp),
        Entity::Replica(broker, tp) => format!("broker {broker}'s replica of {}", name(tp)),
        Entity::Offsets(tp, offsets) => format!("{} of {}", offset_range(*offsets.start(), *offsets.end()), name(tp)),
        Entity::Record(tag, tp, _) => format!("record {tag} of {}", name(tp)),
        Entity::Group(group) => format!("group {group}"),
        Entity::Read(group, tp, offset) => format!("group {group} at offset {offset} of {}", name(tp)),
        Entity::SharePartition(SharePartitionKey { group_id, tp }) => format!("group {group_id} in {}", name(tp)),
        Entity::Transaction(id) => format!("transactional id {id}"),
        Entity::Producer(id) => format!("producer {id}"),
        Entity::Response(broker, _, about) => format!("broker {broker}'s response about {}", describe(about, ledger)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, epoch, generation, orders},
    };
    use groups::record::Record;
    use protocol::ids::Offset;

    #[test]
    fn subject_has_a_headline_with_the_name_of_its_topic() {
        let ledger = Fixture::default().cluster().ledger;
        let text = |entity| Subject::new(entity, &ledger).text(&ledger);
        assert_eq!(text(Entity::Replica(BrokerId(2), orders())), "broker 2's replica of orders-0");
        assert_eq!(text(Entity::Offsets(orders(), Offset(5)..=Offset(9))), "offsets 5 to 9 of orders-0");
    }

    #[test]
    fn replica_is_another_subject_after_its_broker_has_restarted() {
        let subject = |fixture: &Fixture| Subject::new(Entity::Replica(BrokerId(2), orders()), &fixture.ledger);
        let fixture = Fixture::default().cluster();
        let first = subject(&fixture);
        let fixture = fixture.inject(ClusterEvent::Started { broker: 1 });
        assert_eq!(subject(&fixture), first);
        assert_ne!(subject(&fixture.inject(ClusterEvent::Started { broker: 2 })), first);
    }

    #[test]
    fn group_is_another_subject_after_its_deletion_but_not_after_a_migration() {
        let subject = |fixture: &Fixture| Subject::new(Entity::group("readers"), &fixture.ledger);
        let fixture = Fixture::default().groups(0, 0, vec![generation(1)]);
        let first = subject(&fixture);
        let fixture =
            fixture.groups(1, 0, vec![Record::ClassicGroup { group: "readers".into(), value: None }, epoch(2)]);
        let fixture = fixture.groups(3, 0, vec![Record::ConsumerGroup { group: "readers".into(), value: None }]);
        assert_eq!(subject(&fixture), first);
        assert_ne!(subject(&fixture.groups(4, 0, vec![generation(1)])), first);
    }
}
