//! Groups with several topics, and the outcomes of one topic or one group.

use super::*;

const SECOND: u64 = 1_000;

fn partition(topic: &str) -> NamedPartition {
    NamedPartition { topic: topic.into(), ..orders() }
}

/// Each topic has a producer of its own, and each record the offset that equals its number.
fn tag_in(topic: &str, number: u64) -> RecordTag {
    RecordTag { writer: if topic == "a" { 1 } else { 2 }, operation: number }
}

impl History {
    fn of_group(self, millis: u64, group: &str, action: ReaderAction) -> Self {
        self.at(millis, &ReaderEvent { application: Application::Group(group.into()), action })
    }

    fn subscribes(self, millis: u64, (group, process): (&str, u32), topic: &str, starts_at_beginning: bool) -> Self {
        self.of_group(millis, group, ReaderAction::Started { process, topic: topic.into(), starts_at_beginning })
    }

    fn produces(self, (sent, acknowledged): (u64, u64), topic: &str, number: u64) -> Self {
        let tag = tag_in(topic, number);
        let offset = Some(Offset(number as i64));
        self.at(sent, &ClientEvent::SendInvoked { to: partition(topic), tag, safe: true, keyed: None })
            .at(acknowledged, &ClientEvent::SendAcknowledged { to: partition(topic), tag, offset, safe: true })
    }

    fn processes(self, millis: u64, reader: u32, topic: &str, number: u64) -> Self {
        let offset = Offset(number as i64);
        self.at(millis, &ClientEvent::Polled { from: partition(topic), offset, tag: tag_in(topic, number), reader })
    }

    /// Completes a final read that finds the first `count` records of both topics.
    fn finds(self, count: u64, scope: Option<Scope>) -> Outcomes {
        self.measures(count, scope).outcomes
    }

    fn measures(mut self, count: u64, scope: Option<Scope>) -> Measurements {
        for topic in ["a", "b"] {
            for number in 0..count {
                self = self.processes(60 * SECOND, ClientEvent::DRAIN, topic, number);
            }
            let tag = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
            let offset = Offset(count as i64);
            let last = ClientEvent::Polled { from: partition(topic), offset, tag, reader: ClientEvent::DRAIN };
            self = self.at(60 * SECOND, &last);
        }

        let log = FinalLog { removal: &|_| TopicRemoval::default(), deleted_at: &|_, _| None, is_stored: &|_| false };
        let measured = match &scope {
            Some(scope) => self.meter.finish_in(scope, Some(&log)),
            None => self.meter.finish(Some(&log)),
        };
        assert_eq!(measured.fates.as_ref().map(Fates::check), Some(Ok(())));
        measured
    }
}

#[test]
fn scope_has_only_its_own_records_and_readers() {
    let outcomes = |scope| {
        let history = History::default().subscribes(0, ("g", 5), "a", true).subscribes(0, ("g", 5), "b", true);
        let history = history.subscribes(0, ("h", 6), "a", true).produces((0, 10), "a", 0).produces((0, 70), "b", 0);
        let history = history.processes(110, 6, "a", 0).processes(210, 5, "a", 0);
        let all = history.processes(970, 5, "b", 0).processes(980, 5, "b", 0).finds(1, scope);
        [all.acknowledged, all.write_outage_ms, all.read_outage_ms, all.reprocessed]
    };
    assert_eq!(outcomes(None), [2, 70, 900, 1].map(Some));
    assert_eq!(outcomes(Some(Scope::Topic("a".into()))), [1, 10, 200, 0].map(Some));
    assert_eq!(outcomes(Some(Scope::Topic("b".into()))), [1, 70, 900, 1].map(Some));
    assert_eq!(outcomes(Some(Scope::Group("g".into()))), [None, None, Some(900), Some(1)]);
    assert_eq!(outcomes(Some(Scope::Group("h".into()))), [None, None, Some(100), Some(0)]);
}

/// Returns a history in which both topics have a record, and group `g` has processed that of `a`.
fn reading_first_topic() -> History {
    let history = History::default().subscribes(0, ("g", 5), "a", true);
    history.produces((0, 0), "a", 0).produces((0, 0), "b", 0).processes(10, 5, "a", 0)
}

#[test]
fn later_topic_is_owed_from_its_subscription_unless_it_starts_at_beginning() {
    let outcomes = |starts_at_beginning| {
        let history = reading_first_topic().subscribes(9 * SECOND, ("g", 6), "b", starts_at_beginning);
        let history = history.produces((10 * SECOND, 10 * SECOND), "a", 1).produces((10 * SECOND, 10 * SECOND), "b", 1);
        let history = history.processes(10 * SECOND, 5, "a", 1).processes(10 * SECOND, 6, "b", 1);
        let all = history.of_group(50 * SECOND, "g", ReaderAction::Finished).finds(2, None);
        [all.skipped, all.read_outage_ms]
    };
    assert_eq!(outcomes(false), [0, 10].map(Some), "only the record of the first topic has waited");
    assert_eq!(outcomes(true), [1, SECOND].map(Some), "the wait begins with the subscription");
}

#[test]
fn records_are_unread_unless_the_last_member_of_their_topic_has_stopped() {
    let unread = |history: History| history.of_group(50 * SECOND, "g", ReaderAction::Finished).finds(1, None).unread;
    let subscribed = || reading_first_topic().subscribes(20, ("g", 6), "b", true);
    let abandoned = || subscribed().of_group(30, "g", ReaderAction::Abandoned("b".into()));
    assert_eq!(unread(subscribed().of_group(30, "g", ReaderAction::Departed)), Some(1));
    assert_eq!(unread(abandoned()), Some(0));
    assert_eq!(unread(abandoned().subscribes(40, ("g", 7), "b", true)), Some(1));
}

#[test]
fn abandoned_topic_is_reported_even_if_another_group_reads_it() {
    let reported = |history: History| {
        let measured = history.of_group(50 * SECOND, "g", ReaderAction::Finished).measures(1, None);
        Vec::from_iter(measured.abandoned.into_iter().map(|it| it.topic))
    };
    let subscribed = || reading_first_topic().subscribes(20, ("g", 6), "b", true);
    let abandon = |history: History| history.of_group(30, "g", ReaderAction::Abandoned("b".into()));

    assert_eq!(reported(abandon(subscribed())), ["b"]);
    let replaced = abandon(subscribed()).subscribes(40, ("h", 7), "b", true).processes(50, 7, "b", 0);
    assert_eq!(reported(replaced), ["b"]);
    assert!(reported(abandon(subscribed().processes(25, 6, "b", 0))).is_empty());
}

#[test]
fn record_is_left_out_once_if_any_scope_has_it() {
    let history = History::default().subscribes(0, ("g", 5), "a", true).subscribes(0, ("h", 6), "b", true);
    let mut history = history.subscribes(0, ("h", 6), "a", true).produces((0, 0), "a", 0).produces((0, 0), "b", 0);
    for group in ["g", "h"] {
        history = history.of_group(50 * SECOND, group, ReaderAction::Finished);
    }
    let mut measured = history.measures(1, None);
    let scopes = [Scope::Topic("a".into()), Scope::Group("h".into())];
    assert_eq!([&scopes[..1], &scopes[1..], &scopes].map(|it| measured.count_in(OutcomeName::Unread, it)), [2, 2, 3]);

    measured.leave_out(OutcomeName::Unread, &scopes[..1]);
    assert_eq!(measured.outcomes.unread, Some(1));
    assert_eq!(&*measured.affected[&OutcomeName::Unread][0].partition.topic, "b");
}
