//! Tests of which quarantined data counts as possibly the only copy.

use super::*;
use runtime::disk::OpenMode;
use storage::{StrayKind, directory::SubdirectoryKind};

/// Returns a broker with one record in `orders-0`, and the metadata from before that topic.
async fn with_record() -> (Fixture, Image) {
    let mut fixture = Fixture::registered().await;
    let backup = fixture.image.clone();
    fixture.create_topic(1, 1);
    append(&fixture.await_leader(1).await);
    (fixture, backup)
}

/// Asserts that the broker has one quarantined directory, and reports it only if it may be the only copy.
fn assert_stray(fixture: &Fixture, expected: StrayKind) {
    let listed = directory::list(&Disk::simulated(fixture.disk.clone())).unwrap();
    let is_stray = |kind: &SubdirectoryKind| matches!(kind, SubdirectoryKind::Stray(_));
    let strays: Vec<_> = listed.into_iter().map(|(_, kind)| kind).filter(is_stray).collect();
    assert_eq!(strays, [SubdirectoryKind::Stray(expected)]);

    let reported = fixture.partitions().describe_directories()[0].strays;
    assert_eq!(reported, usize::from(expected == StrayKind::OnlyCopy));
}

#[test]
fn torn_tail_is_kept_but_not_reported() {
    run(|| async {
        let (mut fixture, _) = with_record().await;
        let disk = Disk::simulated(fixture.disk.clone());
        let segment = disk.open("orders-0/00000000000000000000.log", OpenMode::Existing).unwrap();
        segment.append(&[0; 100]).unwrap();

        fixture.start().await;
        assert_stray(&fixture, StrayKind::Torn);
    });
}

#[test]
fn log_is_not_reported_when_its_topic_was_deleted_while_broker_was_down() {
    for is_clean in [false, true] {
        run(move || async move {
            let (mut fixture, _) = with_record().await;
            fixture.partitions().checkpoint_topic_ids(0).await;
            fixture.partitions().write_metadata_checkpoint(0).await;
            if is_clean {
                fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            }

            fixture.start().await;
            fixture.delete_topic(1);
            fixture.register();
            assert_stray(&fixture, StrayKind::Leftover);
        });
    }
}

#[test]
fn log_is_reported_when_restored_metadata_lacks_its_topic() {
    run(|| async {
        let (mut fixture, backup) = with_record().await;
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;

        fixture.start().await;
        fixture.image = backup;
        fixture.register();
        assert_stray(&fixture, StrayKind::OnlyCopy);

        fixture.start().await;
        assert_stray(&fixture, StrayKind::OnlyCopy);
    });
}

#[test]
fn log_is_reported_when_operator_has_added_it() {
    // Without a broker epoch, the shutdown writes the checkpoints but no clean shutdown file.
    for broker_epoch in [None, Some(BrokerEpoch(7))] {
        run(move || async move {
            let (mut fixture, _) = with_record().await;
            fixture.partitions().shutdown(broker_epoch).await;
            Disk::simulated(fixture.disk.clone()).rename("orders-0", "imported-0").unwrap();

            fixture.start().await;
            fixture.delete_topic(1);
            fixture.register();
            assert_stray(&fixture, StrayKind::OnlyCopy);
        });
    }
}

#[test]
fn log_is_reported_when_operator_has_put_it_in_place_of_another() {
    run(|| async {
        let (mut fixture, _) = with_record().await;
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        let disk = Disk::simulated(fixture.disk.clone());
        let of_other_cluster = format!("version: 0\ntopic_id: {}\n", topic_id(2));
        disk.write_atomically("orders-0/partition.metadata", of_other_cluster.as_bytes()).await.unwrap();

        fixture.start().await;
        fixture.delete_topic(1);
        fixture.register();
        assert_stray(&fixture, StrayKind::OnlyCopy);
    });
}

#[test]
fn reassigned_log_is_reported_only_after_unclean_election() {
    for (isr, expected) in [(&[2][..], StrayKind::OnlyCopy), (&[1, 2], StrayKind::Leftover)] {
        run(move || async move {
            let (mut fixture, _) = with_record().await;
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;

            fixture.start().await;
            let removal = with_replicas(leader_change(1, Some(2), &[2]), &[2]);
            fixture.publish(&[leader_change(1, Some(isr[0]), isr), removal]);
            fixture.register();
            assert_stray(&fixture, expected);
        });
    }
}
