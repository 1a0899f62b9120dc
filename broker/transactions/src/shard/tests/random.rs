//! Random runs of one correct producer, with lost responses, delayed duplicates, timeouts, expiration and failover.

use super::*;
use proptest::prelude::*;

#[derive(Clone, Copy, Debug)]
enum Request {
    Init,
    Add(i32),
    End(TransactionResult),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The producer sends this request if it may choose, and receives the response or not.
    Send(Request, bool),
    /// A duplicate of an earlier request arrives.
    Deliver(prop::sample::Index),
    Complete,
    Advance(i32),
    FailOver,
}

fn step() -> impl Strategy<Value = Step> {
    let request = prop_oneof![
        1 => Just(Request::Init),
        3 => (0..3).prop_map(Request::Add),
        3 => any::<bool>().prop_map(|commits| Request::End(TransactionResult::from_committed(commits))),
    ];
    prop_oneof![
        8 => (request, prop::bool::weighted(0.7)).prop_map(|(request, is_answered)| Step::Send(request, is_answered)),
        2 => any::<prop::sample::Index>().prop_map(Step::Deliver),
        4 => Just(Step::Complete),
        2 => (0..TIMEOUT_MS).prop_map(Step::Advance),
        1 => Just(Step::FailOver),
    ]
}

struct Producer {
    identity: ProducerIdAndEpoch,
    version: TransactionVersion,
    has_partitions: bool,
    /// The request that it must send next: a retry, or a step of its recovery.
    required: Option<Request>,
    is_recovering: bool,
    sent: Vec<(Request, ProducerIdAndEpoch)>,
}

impl Producer {
    fn deliver(&self, fixture: &mut Fixture, request: Request, identity: ProducerIdAndEpoch) -> Outcome {
        match request {
            Request::Init => fixture.init(Some(identity)),
            Request::Add(index) => fixture.add(identity, [index]).map(|()| identity),
            Request::End(result) => fixture.end(identity, result, self.version),
        }
    }

    fn send(&mut self, fixture: &mut Fixture, choice: Request, is_answered: bool) {
        let request = match (self.required, choice) {
            (Some(required), _) => required,
            (None, Request::End(result)) if !self.has_partitions && (result == Commit || self.version == V0) => return,
            (None, choice) => choice,
        };
        self.sent.push((request, self.identity));
        self.required = match self.deliver(fixture, request, self.identity) {
            _ if !is_answered => Some(request),
            Err(Completing) => Some(request),
            Err(EpochBumped) => {
                self.is_recovering = self.version == V0;
                Some(Request::End(Abort))
            }
            Err(error) => panic!("{request:?} of {} fails with {error:?} in {:?}", self.identity, fixture.stored()),
            Ok(identity) => {
                (self.identity, self.has_partitions) = (identity, matches!(request, Request::Add(_)));
                std::mem::take(&mut self.is_recovering).then_some(Request::Init)
            }
        };
    }
}

fn run(steps: Vec<Step>, version: TransactionVersion, epoch: i16) {
    let mut fixture = Fixture::empty(epoch);
    let identity = producer(0, epoch);
    let mut producer =
        Producer { identity, version, has_partitions: false, required: None, is_recovering: false, sent: Vec::new() };
    for step in steps {
        let before = fixture.stored().clone();
        match step {
            Step::Send(request, is_answered) => producer.send(&mut fixture, request, is_answered),
            Step::Deliver(index) if !producer.sent.is_empty() => {
                let (request, identity) = *index.get(&producer.sent);
                // Without an epoch bump, a duplicate in the current epoch acts on the next transaction (KAFKA-17754).
                if version == V2 || identity != producer.identity {
                    let _ = producer.deliver(&mut fixture, request, identity);
                }
            }
            Step::Complete if before.state.prepared().is_some() => fixture.complete(),
            Step::Advance(millis) if fixture.clock.wall.0 - before.last_update.0 < 8_000 => fixture.advance(millis),
            Step::FailOver => fixture.fail_over(),
            Step::Deliver(_) | Step::Complete | Step::Advance(_) => {}
        }
        let live = &fixture.shard;
        let loaded = fixture.loaded();
        let after = fixture.stored();
        assert!(live.iter().eq(loaded.iter()));
        assert_eq!((&live.deadlines, live.counts), (&loaded.deadlines, loaded.counts));
        assert!(after.producer >= before.producer && producer.identity.epoch <= PRODUCER_EPOCH_MAX);
        if let Some(result) = before.state.prepared() {
            assert!(*after == before || after.state.completed() == Some(result), "{before:?} became {after:?}");
        }
    }
}

proptest! {
    #[test]
    fn lone_producer_gets_no_fatal_error_and_reload_equals_live_state(
        steps in prop::collection::vec(step(), 0..80),
        version in prop::sample::select(&[V0, V2][..]),
        epoch in LAST_EPOCH - 4..=LAST_EPOCH,
    ) {
        run(steps, version, epoch);
    }
}
