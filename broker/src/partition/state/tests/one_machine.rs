//! Tests of the syncs that an ISR on one machine requires.

use super::*;

/// Returns the leader of an empty log with this ISR. Brokers 1 and 2 share a machine, and 3 has another one.
fn leader(isr: &[i32], adding: &[i32], removing: &[i32]) -> Fixture {
    let mut fixture = replica(&[1, 2, 3], 0, 0);
    fixture.cluster.2 = ids(&[1, 2]);
    fixture.adding_replicas = ids(adding);
    fixture.removing_replicas = ids(removing);
    fixture.metadata(1, 0, 0, isr).durable(0)
}

fn fetch_with_sync(follower: i32, offset: i64, synced: i64) -> FollowerFetch {
    let broker_epoch = BrokerEpoch(i64::from(follower) * 100);
    FollowerFetch { synced_offset: Some(Offset(synced)), ..fetch_of(follower, offset, broker_epoch) }
}

impl Fixture {
    fn synced(mut self, offset: i64) -> Self {
        self.state.on_synced(Offset(offset));
        self.tick()
    }

    fn reported(mut self, follower: i32, offset: i64, synced: i64) -> Self {
        let effects = self.state.on_follower_fetch(&fetch_with_sync(follower, offset, synced), self.now, &self.cluster);
        self.effects(effects);
        self
    }

    fn proposed(&self) -> Option<String> {
        self.proposal.as_ref().map(|proposal| list(proposal.isr()))
    }
}

#[test]
fn leader_commits_without_sync_when_isr_spans_machines() {
    let state = leader(&[1, 2, 3], &[], &[]).appended(5).reported(2, 5, 0).reported(3, 5, 0).state;
    assert_eq!(state.high_watermark(), Offset(5));
    assert!(!state.lacks_sync() && !state.asks_for_sync(&fetch_with_sync(2, 5, 0), true));
}

#[test]
fn leader_commits_what_every_member_has_synced_when_isr_is_on_one_machine() {
    let committed = |leader_synced, follower_synced| {
        let fixture = leader(&[1, 2], &[], &[]).appended(5).reported(2, 5, 0).synced(leader_synced);
        fixture.reported(2, 5, follower_synced).state.high_watermark().0
    };
    assert_eq!([committed(5, 0), committed(0, 5), committed(5, 3), committed(5, 5)], [0, 0, 3, 5]);
}

#[test]
fn leader_counts_log_end_when_follower_reports_no_sync() {
    let fixture = leader(&[1, 2], &[], &[]).appended(5).synced(5).fetched(2, 5);
    assert_eq!(fixture.state.high_watermark(), Offset(5));
    assert!(!fixture.state.asks_for_sync(&fetch_of(2, 5, BrokerEpoch(200)), true));
}

#[test]
fn idle_members_sync_when_isr_shrinks_to_one_machine() {
    let committed = leader(&[1, 2, 3], &[], &[]).appended(5).reported(2, 5, 0).reported(3, 5, 0);
    let state = committed.metadata(1, 0, 1, &[1, 2]).tick().state;
    assert!(state.lacks_sync() && state.asks_for_sync(&fetch_with_sync(2, 5, 0), false));
    assert!(!state.asks_for_sync(&fetch_with_sync(2, 5, 5), false));
}

#[test]
fn follower_joins_isr_on_one_machine_when_it_has_synced_committed_records() {
    let unsynced = leader(&[1], &[], &[]).appended(5).synced(5).reported(2, 5, 4);
    assert_eq!(unsynced.proposed(), None);
    assert_eq!(unsynced.reported(2, 5, 5).proposed().unwrap(), "1,2");
}

#[test]
fn adding_replica_does_not_replace_sync() {
    assert!(leader(&[1, 2, 3], &[3], &[]).state.requires_sync());
}

#[test]
fn leader_completes_reassignment_when_target_has_synced_committed_records() {
    let mut committed = leader(&[1, 2, 3], &[], &[]).appended(5).reported(2, 5, 0).reported(3, 5, 0);
    committed.removing_replicas = ids(&[3]);
    let waiting = committed.metadata(1, 0, 1, &[1, 2, 3]).synced(5);
    assert_eq!(waiting.proposed(), None);
    assert_eq!(waiting.reported(2, 5, 5).proposed().unwrap(), "1,2,3");
}

#[test]
fn follower_leaves_isr_when_its_sync_hangs_at_log_end() {
    let hanging = leader(&[1, 2], &[], &[]).appended(5).synced(5).reported(2, 5, 0);
    assert_eq!(hanging.clone().at(31).tick().proposed().unwrap(), "1");
    assert_eq!(hanging.reported(2, 5, 5).at(31).tick().proposed(), None);
}
