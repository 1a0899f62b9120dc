//! Tests of the share coordinator's state machine.

use super::{StateOperation::*, *};
use proptest::{collection::vec, prelude::*};
use protocol::{
    ids::{PartitionIndex, TopicPartition},
    share::DeliveryState::{self, Acknowledged, Available},
};

/// A shard with its log.
struct Fixture {
    shard: ShareShard,
    log: Vec<ShareStateRecord>,
}

impl Fixture {
    fn new() -> Self {
        Self { shard: ShareShard::new(3), log: Vec::new() }
    }

    fn append(&mut self, records: Vec<ShareStateRecord>) {
        for record in &records {
            let (key, value) = record.encode();
            assert_eq!(&ShareStateRecord::decode(&key, value.as_deref()).unwrap(), record);
            self.shard.apply(Offset(self.log.len() as i64), record);
        }
        self.log.extend(records);
    }

    fn run(&mut self, partition: i32, operation: &StateOperation) -> Result<ShareState, ErrorCode> {
        let tp = TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(partition) };
        let key = SharePartitionKey { group_id: "g".into(), tp };
        let (state, record) = self.shard.execute(&key, operation, true, WallMillis(1)).map_err(|error| error.code)?;
        self.append(Vec::from_iter(record));
        Ok(state)
    }

    fn snapshot_cold(&mut self) {
        let records = self.shard.snapshot_cold(WallMillis(2));
        self.append(records);
    }
}

fn write(
    state_epoch: i32,
    leader_epoch: i32,
    offset: i64,
    state: DeliveryState,
    delivery_count: i16,
) -> StateOperation {
    let batch = StateBatch { first_offset: Offset(offset), last_offset: Offset(offset), state, delivery_count };
    Write(StateEpoch(state_epoch), LeaderEpoch(leader_epoch), Some(Offset(offset / 2)), vec![batch])
}

#[test]
fn stale_epochs_write_nothing() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run(0, &Read(LeaderEpoch(4))), Err(ErrorCode::InvalidRequest));
    for operation in [Initialize(StateEpoch(1), None), Read(LeaderEpoch(4)), Initialize(StateEpoch(2), None)] {
        fixture.run(0, &operation).unwrap();
    }
    for (operation, error) in [
        (Read(LeaderEpoch(3)), ErrorCode::FencedLeaderEpoch),
        (write(2, 3, 5, Available, 1), ErrorCode::FencedLeaderEpoch),
        (write(1, 4, 5, Available, 1), ErrorCode::FencedStateEpoch),
        (write(3, 4, 5, Available, 1), ErrorCode::FencedStateEpoch),
        (Initialize(StateEpoch(1), None), ErrorCode::FencedStateEpoch),
    ] {
        assert_eq!(fixture.run(0, &operation), Err(error), "{operation:?}");
    }
}

#[test]
fn late_requests_do_not_undo_acknowledgement() {
    let mut fixture = Fixture::new();
    fixture.run(0, &Initialize(StateEpoch(2), None)).unwrap();
    fixture.run(0, &write(2, 0, 8, Acknowledged, 1)).unwrap();
    let before = fixture.shard.stored();
    for late in [
        write(2, 0, 8, Available, 2),
        write(2, 0, 1, Available, 1),
        Initialize(StateEpoch(2), None),
        Delete(StateEpoch(1)),
    ] {
        fixture.run(0, &late).unwrap();
        assert_eq!(fixture.shard.stored(), before, "{late:?}");
    }
    assert_eq!(fixture.run(0, &ReadSummary).unwrap().delivery_complete_count, 1);
    assert_eq!((fixture.shard.remove_topics(&|_| true).len(), fixture.shard.partition_count()), (1, 0));
}

proptest! {
    #[test]
    fn pruned_log_reproduces_shard_and_stops_growing_when_idle(steps in vec((0..3, 0..9, 0..2, 0..20_i64), 0..60)) {
        let mut fixture = Fixture::new();
        for (partition, kind, epoch, offset) in steps {
            let operation = match kind {
                0 => Initialize(StateEpoch(epoch), None),
                1 => Read(LeaderEpoch(epoch)),
                2 => Delete(StateEpoch(epoch)),
                _ => write(epoch, 1, offset, Acknowledged, 1),
            };
            if fixture.run(partition, &operation).is_ok() && kind == 3 {
                fixture.snapshot_cold();
            }
            let mut replayed = Fixture::new();
            replayed.append(fixture.log[fixture.shard.first_needed_offset().0 as usize..].to_vec());
            prop_assert_eq!(replayed.shard.stored(), fixture.shard.stored());
        }
        (0..3).for_each(|_| fixture.snapshot_cold());
        prop_assert!(fixture.shard.snapshot_cold(WallMillis(3)).is_empty());
        prop_assert!(fixture.log.len() as i64 - fixture.shard.first_needed_offset().0 <= 6);
    }
}
