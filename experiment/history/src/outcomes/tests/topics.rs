use super::*;
use crate::event::{TopicAction, TopicEvent};

impl History {
    fn change_topic(self, millis: u64, action: TopicAction) -> Self {
        self.at(millis, &TopicEvent { topic: "orders".into(), action })
    }

    fn delete_topic(self, millis: u64) -> Self {
        self.change_topic(millis, TopicAction::Deleted(TopicId(uuid::Uuid::from_u128(7))))
    }

    /// Sends a record that gets this offset.
    fn write_at(self, millis: u64, operation: u64, offset: i64) -> Self {
        let offset = Some(Offset(offset));
        let acknowledged = ClientEvent::SendAcknowledged { to: orders(), tag: tag(operation), offset, safe: true };
        self.send(millis, operation, None).at(millis, &acknowledged)
    }
}

#[test]
fn records_of_a_deleted_topic_are_not_lost_and_expire_only_if_unread() {
    let history = History::default().start(2, true).write(&[None; 3]).reads(5, &[0]).delete_topic(2_005);
    let measured = history.send(9_000, 3, None).finished().measure();
    let Outcomes { lost, expired, unread, read_outage_ms, .. } = measured.outcomes;
    assert_eq!([lost, expired, unread, read_outage_ms], [0, 2, 0, 2_000].map(Some));
}

#[test]
fn record_is_lost_when_its_offset_was_reused_before_the_deletion_or_it_is_missing_from_the_new_topic() {
    let history = History::default().write(&[None; 2]).write_at(5, 2, 1).delete_topic(10);
    let history = history.change_topic(20, TopicAction::CreateInvoked).write_at(30, 3, 0).write_at(31, 4, 1);
    let measured = history.final_read(0, &[3]);
    assert_eq!(Vec::from_iter(measured.affected[&OutcomeName::Lost].iter().map(|it| it.tag.operation)), [1, 4]);
}

#[test]
fn reader_owes_nothing_of_a_topic_that_was_deleted_before_it_started() {
    let started = ReaderAction::Started { process: 2, topic: "orders".into(), starts_at_beginning: true };
    let history = History::default().write(&[None; 2]).delete_topic(10).reader(20, started);
    assert_eq!(missed(history.finished().finish()), [0; 3]);
}

#[test]
fn copy_that_a_consumer_received_from_a_deleted_topic_is_a_duplicate() {
    let history = History::default().start(2, true).write(&[None]).reads(1, &[0]).poll(2, 2, 1, tag(0));
    assert_eq!(history.delete_topic(10).finished().finish().duplicated, Some(1));
}
