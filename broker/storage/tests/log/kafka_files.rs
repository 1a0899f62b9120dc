//! On-disk compatibility tests: gregor reads directories that Kafka 4.1.0 wrote, and writes files with Kafka's names
//! and formats.

use crate::support::*;
use gregor_storage::{Log, LogConfig, RecoveryMode};
use protocol::ids::{LeaderEpoch, Offset, ProducerId, WallMillis};
use runtime::disk::{Disk, OpenMode};

/// Embeds the files of one partition directory from `broker/storage/tests/fixtures`.
macro_rules! fixture {
    ($directory:literal, $($file:literal),* $(,)?) => {
        ($directory, &[$(($file, include_bytes!(concat!("../fixtures/", $directory, "/", $file)).as_slice())),*])
    };
}

type Fixture = (&'static str, &'static [(&'static str, &'static [u8])]);

const T1: Fixture = fixture!(
    "t1-1",
    "00000000000000000000.index",
    "00000000000000000000.log",
    "00000000000000000000.timeindex",
    "00000000000000000002.snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
);

const TRANSACTIONS: Fixture = fixture!(
    "__transaction_state-0",
    "00000000000000000000.index",
    "00000000000000000000.log",
    "00000000000000000000.timeindex",
    "00000000000000000043.snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
);

fn install(disk: &Disk, (directory, files): Fixture) {
    disk.create_directory(directory).expect("created");
    for (name, bytes) in files {
        disk.open(&format!("{directory}/{name}"), OpenMode::CreateNew)
            .expect("created")
            .append(bytes)
            .expect("written");
    }
}

async fn open_fixture(disk: &Disk, fixture: Fixture, recovery: RecoveryMode) -> Log {
    install(disk, fixture);
    Log::open_from(disk, fixture.0, LogConfig::default(), (recovery, Offset::ZERO), WallMillis(1_795_252_300_000))
        .await
        .expect("fixture should open as a log")
}

#[test]
fn log_opens_partition_written_by_kafka() {
    for recovery in [RecoveryMode::Clean, RecoveryMode::Unclean { recovery_point: Offset(0) }] {
        simulated(1, move |disk, _| async move {
            let log = open_fixture(&disk, T1, recovery).await;
            assert_eq!((log.log_start_offset(), log.log_end_offset(), log.size()), (Offset(0), Offset(2), 89));
            assert_eq!((log.latest_epoch(), log.epochs().len()), (Some(LeaderEpoch(0)), 1));
            let producer = log.producers().get(ProducerId(0)).expect("an idempotent producer");
            assert_eq!(producer.last_batch().map(|batch| batch.last_offset), Some(Offset(1)));
            let found = crate::support::search(log.timestamp_lookup(WallMillis(1_795_251_960_960), Offset(2)))
                .expect("log is intact")
                .expect("found");
            assert_eq!(found.offset, Offset(1));
            assert_eq!(LogModel::from_log(&log).bytes(), T1.1[1].1);
        });
    }
}

#[test]
fn rebuilt_indexes_are_identical_to_kafka_indexes() {
    simulated(1, |disk, device| async move {
        let mut log = open_fixture(&disk, TRANSACTIONS, RecoveryMode::Unclean { recovery_point: Offset(0) }).await;
        assert_eq!((log.log_end_offset(), log.size()), (Offset(43), 5150));
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        for (name, bytes) in TRANSACTIONS.1.iter().filter(|(name, _)| !name.ends_with("snapshot")) {
            let actual = device.written(&format!("__transaction_state-0/{name}"));
            assert_eq!(actual.as_deref(), Some(*bytes), "{name}");
        }
    });
}

#[test]
fn partition_directory_matches_kafka_layout() {
    simulated(1, |disk, device| async move {
        let mut log = create(&disk, tiny_config()).await;
        let metadata = device.durable("orders-3/partition.metadata").expect("file should be durable");
        assert!(metadata.starts_with(b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAKg\n"));
        for at in 0..10 {
            leader_append(&mut log, producer_batch((1, 0, at * 3), 3, i64::from(at)), 0).expect("disk is healthy");
        }
        log.close().expect("disk is healthy").await.expect("disk is healthy");
        let files: Vec<String> = device.files().iter().map(|path| path.replace("orders-3/", "")).collect();
        assert_eq!(
            files,
            [
                "00000000000000000000.index",
                "00000000000000000000.log",
                "00000000000000000000.timeindex",
                "00000000000000000015.index",
                "00000000000000000015.log",
                "00000000000000000015.snapshot",
                "00000000000000000015.timeindex",
                "00000000000000000030.snapshot",
                "leader-epoch-checkpoint",
                "partition.metadata",
            ]
        );
    });
}
