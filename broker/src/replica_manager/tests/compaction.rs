//! Tests of log compaction: the cleaner, its checkpoint and metrics, and recovery after a crash.

use super::*;
use crate::partition::replica::{replicating::LeaderData, transactions::TransactionMarker};
use crate::report;
use metadata::record::ConfigResource;
use protocol::ids::CoordinatorEpoch;
use protocol::internal::{CompactionState, Expiry};
use protocol::record_batch::{HEADER_BYTES, batches, crc32c};
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};

fn set(name: &str, value: &str) -> Record {
    let resource = ConfigResource::Topic("orders".to_owned());
    Record::Config { resource, name: name.to_owned(), value: Some(value.to_owned()) }
}

/// Returns a broker that leads a compacted topic with many small segments and is the only ISR member.
async fn compacted(directories: u64) -> (Fixture, Arc<Partition>) {
    let mut fixture = Fixture::new();
    fixture.other_disks = (2..=directories).map(simulated::SimDisk::new).collect();
    fixture.start().await;
    fixture.register();
    let partition = create_compacted(&mut fixture, 1, "orders").await;
    for at in 0..60 {
        append_keyed(&partition, at % 4);
    }
    (fixture, partition)
}

/// Creates an empty compacted topic with small segments, and returns its partition once this broker leads it.
async fn create_compacted(fixture: &mut Fixture, topic: u128, topic_name: &str) -> Arc<Partition> {
    for (name, value) in
        [("cleanup.policy", "compact"), ("internal.segment.bytes", "400"), ("min.cleanable.dirty.ratio", "0.1")]
    {
        let resource = ConfigResource::Topic(topic_name.to_owned());
        fixture.publish(&[Record::Config { resource, name: name.to_owned(), value: Some(value.to_owned()) }]);
    }
    fixture.create_named(topic, topic_name, 1);
    fixture.await_leader(topic).await
}

fn keyed_batch(key: u8, value: Option<&[u8]>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), Some(&[key]), value, &[]);
    builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec()
}

fn append_keyed(partition: &Arc<Partition>, key: u8) {
    append_batch(partition, keyed_batch(key, Some(b"value")));
}

fn append_batch(partition: &Arc<Partition>, mut batch: Vec<u8>) {
    let header = BatchHeader::parse(&batch).unwrap();
    partition.locked().append_as_leader(&mut batch, &[header], Acks::Leader).unwrap();
}

/// Returns the durable entry of topic 1 in the cleaner checkpoint of the first log directory.
fn cleaner_checkpoint(fixture: &Fixture) -> Option<Offset> {
    let text = String::from_utf8(fixture.disk.durable("cleaner-offset-checkpoint").unwrap_or_default()).unwrap();
    Checkpoint::parse(&text).unwrap().get("orders", PartitionIndex(0))
}

#[test]
fn cleaner_compacts_log_and_checkpoints_first_dirty_offset() {
    run(|| async {
        let (mut fixture, partition) = compacted(1).await;
        let before = partition.status();
        assert!(partition.locked().due_compaction().is_some());
        // The first round of this job visits every replica, and later ones only those that have changed.
        fixture.partitions().refresh_cleaner_offsets(0).await;
        fixture.partitions().compact_due_logs().await;
        let after = partition.status();
        assert!(after.size * 3 < before.size, "{} of {}", after.size, before.size);
        assert_eq!((after.log_start_offset, after.log_end_offset), (before.log_start_offset, before.log_end_offset));
        assert!(partition.locked().due_compaction().is_none());
        let first_dirty = partition.locked().first_dirty_offset().unwrap();
        fixture.partitions().refresh_cleaner_offsets(0).await;
        assert_eq!(cleaner_checkpoint(&fixture), Some(first_dirty));
        assert!(pending_deletions(&fixture) > 0);
        time::sleep(Duration::from_secs(61)).await;
        assert_eq!(pending_deletions(&fixture), 0);

        // After a crash the log is opened before its topic configuration is known.
        fixture.partitions().write_recovery_points(0).await;
        drop(partition);
        fixture.disk.power_loss();
        fixture.start().await;
        let found = fixture.partitions().replicas.lock().unclaimed[&tp(1)].clone();
        assert_eq!(found.locked().first_dirty_offset(), Some(first_dirty));
        assert!(found.status().log_end_offset >= first_dirty);
        drop(found);
        fixture.register();
        fixture.delete_topic(1);
        fixture.create_topic(2, 1);
        let next = fixture.await_leader(2).await;
        assert_eq!(
            (cleaner_checkpoint(&fixture), next.locked().first_dirty_offset()),
            (None, None),
            "the checkpoint belonged to the deleted topic"
        );
    });
}

/// Returns a broker with `count` logs that are due for compaction.
async fn due_together(count: u128) -> (Fixture, Vec<Arc<Partition>>) {
    let mut fixture = Fixture::registered().await;
    let mut logs = Vec::new();
    for topic in 1..=count {
        let partition = create_compacted(&mut fixture, topic, &format!("t{topic}")).await;
        (0..12).for_each(|_| append_keyed(&partition, 0));
        assert!(partition.locked().due_compaction().is_some());
        logs.push(partition);
    }
    (fixture, logs)
}

fn start_round(fixture: &Fixture) -> task::JoinHandle<()> {
    let partitions = fixture.partitions().clone();
    task::spawn("log-cleaner", async move { partitions.compact_due_logs().await })
}

fn is_compacted(partition: &Partition) -> bool {
    partition.locked().first_dirty_offset().is_some()
}

#[test]
fn small_logs_that_are_due_together_share_one_ranking_and_write_no_checkpoint() {
    run(|| async {
        let (fixture, logs) = due_together(20).await;
        let round = start_round(&fixture);
        let mut rankings = SortedSet::new();
        while !round.is_finished() {
            rankings.extend(fixture.partitions().cleaner().checked_at);
            time::sleep(Duration::from_micros(100)).await;
        }
        assert!(logs.iter().all(|partition| is_compacted(partition)));
        assert_eq!(rankings.len(), 1, "each ranking visits all logs");
        assert_eq!(fixture.disk.written("cleaner-offset-checkpoint"), None, "so does each checkpoint");
    });
}

#[test]
fn cleaner_ranks_logs_again_after_slow_compaction() {
    run(|| async {
        let (mut fixture, logs) = due_together(3).await;
        let dirtier = create_compacted(&mut fixture, 4, "t4").await;
        fixture.partitions().compact_due_logs().await;
        for partition in &logs {
            (0..12).for_each(|_| append_keyed(partition, 0));
        }

        fixture.disk.set_faults(simulated::DiskFaults { stalled_sync: true, ..Default::default() });
        let round = start_round(&fixture);
        time::sleep(Duration::from_secs(1)).await;
        (0..12).for_each(|_| append_keyed(&dirtier, 0));
        fixture.disk.set_faults(simulated::DiskFaults::default());
        while !is_compacted(&dirtier) {
            time::sleep(Duration::from_micros(100)).await;
        }
        let waiting = logs.iter().filter(|partition| partition.locked().due_compaction().is_some());
        assert_eq!(waiting.count(), 2, "only the slow one was compacted before the dirtier one");
        round.await.unwrap();
    });
}

#[test]
fn round_goes_on_when_ranked_logs_are_no_longer_compacted() {
    run(|| async {
        let (mut fixture, logs) = due_together(3).await;
        let round = start_round(&fixture);
        while fixture.partitions().cleaner().checked_at.is_none() {
            time::sleep(Duration::from_micros(10)).await;
        }
        let resource = ConfigResource::Topic("t2".to_owned());
        fixture.publish(&[Record::Config { resource, name: "cleanup.policy".to_owned(), value: None }]);
        round.await.unwrap();
        let compacted: Vec<_> = logs.iter().map(|partition| is_compacted(partition)).collect();
        assert_eq!(compacted, [true, false, true]);
    });
}

fn append_aborted_transaction(partition: &Arc<Partition>) {
    let producer = ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(0) };
    let version = TransactionVersion::V0;
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(0), Some(&[0]), Some(b"aborted"), &[]);
    let mut batch = builder.finish(producer.id, producer.epoch, Sequence(0)).to_vec();
    let header = BatchHeader::parse(&batch).unwrap();
    let guard = partition.locked().start_verification(producer).unwrap();
    partition.locked().append_transactional(&mut batch, header, Acks::All, version, Some(&guard)).unwrap();
    let result = TransactionResult::Abort;
    let coordinator_epoch = CoordinatorEpoch(0);
    let marker = TransactionMarker { producer, result, coordinator_epoch, version, decided_at: Some(Offset(0)) };
    let leader_epoch = partition.status().leader_epoch;
    partition.locked().append_marker(leader_epoch, &marker).unwrap();
}

#[test]
fn log_with_lost_marker_does_not_block_compaction_of_less_dirty_log() {
    run(|| async {
        let (mut fixture, blocked) = compacted(1).await;
        let other = create_compacted(&mut fixture, 2, "other").await;
        (0..60).for_each(|key| append_keyed(&other, key));
        fixture.partitions().compact_due_logs().await;
        (0..30).for_each(|key| append_keyed(&other, key));

        // The stored marker becomes that of another producer.
        append_aborted_transaction(&blocked);
        let is_segment = |path: &String| path.starts_with("orders-0/") && path.ends_with(".log");
        let path = fixture.disk.files().into_iter().filter(is_segment).max().unwrap();
        let disk = Disk::simulated(fixture.disk.clone());
        let segment = disk.read(&path).unwrap();
        let mut marker = batches(&segment).last().unwrap().unwrap().1.to_vec();
        marker[43..51].copy_from_slice(&8i64.to_be_bytes());
        let crc = crc32c(&marker[21..]);
        marker[17..21].copy_from_slice(&crc.to_be_bytes());
        let file = disk.open(&path, runtime::disk::OpenMode::Existing).unwrap();
        file.write_at(&marker, (segment.len() - marker.len()) as u64).unwrap();
        (0..60).for_each(|at| append_keyed(&blocked, at % 4));

        assert!(other.locked().due_compaction().is_some());
        fixture.partitions().compact_due_logs().await;
        assert!(other.locked().due_compaction().is_none());
        assert_eq!(blocked.locked().first_dirty_offset(), Some(Offset(60)));
        assert!(metric(&fixture, "max_dirty_percent").unwrap() > 50.0, "the blocked log still counts");
    });
}

#[test]
fn cleaner_compacts_log_after_rebuilding_corrupt_transaction_index() {
    run(|| async {
        let (fixture, partition) = compacted(1).await;
        append_aborted_transaction(&partition);
        (0..20).for_each(|at| append_keyed(&partition, at % 4));
        let index = fixture.disk.files().into_iter().find(|path| path.ends_with(".txnindex")).unwrap();
        assert!(fixture.disk.corrupt(&index, simulated::FileCorruption::FlipBit { position: 9, bit: 0 }));
        for is_compacted in [false, true] {
            fixture.partitions().compact_due_logs().await;
            assert_eq!(partition.locked().first_dirty_offset().is_some(), is_compacted);
            assert!(!partition.locked().is_damaged());
        }
    });
}

#[test]
fn cleaner_task_compacts_log_in_background() {
    run(|| async {
        let (fixture, partition) = compacted(1).await;
        let before = partition.status().size;
        let (trigger, stop) = runtime::sync::shutdown();
        let cleaner = task::spawn("log-cleaner", fixture.partitions().clone().run_cleaner(stop));
        time::sleep(Duration::from_secs(16)).await;
        assert!(partition.status().size * 3 < before);
        trigger.request();
        cleaner.await.unwrap();
    });
}

#[test]
fn retention_deletes_nothing_when_policy_is_compact_only() {
    run(|| async {
        let (mut fixture, partition) = compacted(1).await;
        // The records have timestamp 0, so they are older than the retention time.
        fixture.partitions().delete_old_segments(0, true).await;
        assert_eq!(partition.status().log_start_offset, Offset(0));
        fixture.publish(&[set("cleanup.policy", "compact,delete")]);
        fixture.partitions().delete_old_segments(0, true).await;
        assert_eq!(partition.status().log_start_offset, Offset(60));
    });
}

#[test]
fn compacted_log_with_gaps_moves_to_another_directory() {
    run(|| async {
        let (mut fixture, partition) = compacted(2).await;
        fixture.partitions().compact_due_logs().await;
        // A compacted log keeps its gaps after the cleanup policy changes.
        fixture.publish(&[set("cleanup.policy", "delete"), set("retention.ms", "-1")]);
        let before = partition.status();
        fixture.partitions().start_move(partition.clone(), 1);
        for _ in 0..400 {
            moving::publish_assignments(&mut fixture);
            time::sleep(Duration::from_millis(3)).await;
        }
        assert_eq!(partition.directory(), 1);
        let after = partition.status();
        assert_eq!((after.size, after.log_start_offset), (before.size, before.log_start_offset));
        assert_eq!(after.log_end_offset, before.log_end_offset);
    });
}

#[test]
fn cleaner_pauses_while_log_moves_to_another_directory() {
    run(|| async {
        let (mut fixture, partition) = compacted(2).await;
        moving::publish_assignments(&mut fixture);
        let size = partition.status().size;
        let running = partition.locked().begin_compaction(storage::CleanerConfig::default()).unwrap();
        fixture.partitions().start_move(partition.clone(), 1);
        time::sleep(Duration::from_secs(1)).await;
        assert!(matches!(partition.locked().end_compaction(&running), Err(storage::CleanError::Changed)));
        fixture.partitions().compact_due_logs().await;
        assert_eq!((partition.directory(), partition.status().size), (0, size));
        moving::publish_assignments(&mut fixture);
        time::sleep(Duration::from_secs(1)).await;
        fixture.partitions().compact_due_logs().await;
        assert!(partition.directory() == 1 && partition.status().size < size);
    });
}

/// Returns whether the log has the record of the single-record batch at `offset`.
async fn has_record(partition: &Partition, offset: i64) -> bool {
    let read = partition.read_for_copy(Offset(offset)..Offset(i64::MAX)).await.unwrap();
    let header = BatchHeader::parse(&read.records).unwrap();
    header.base_offset == Offset(offset) && header.record_count == 1
}

#[test]
fn tombstone_expires_only_when_all_replicas_are_in_sync() {
    run(|| async {
        let (mut fixture, partition) = compacted(1).await;
        fixture.publish(&[set("delete.retention.ms", "0")]);
        append_batch(&partition, keyed_batch(9, None));
        for (replicas, is_kept) in [(&[1, 2][..], true), (&[1], false)] {
            fixture.publish(&[with_replicas(leader_change(1, Some(1), &[1]), replicas)]);
            fixture.await_leader(1).await;
            for _ in 0..2 {
                (0..20).for_each(|at| append_keyed(&partition, at % 4));
                fixture.partitions().compact_due_logs().await;
            }
            assert!(!has_record(&partition, 61).await, "a replaced value is removed in any case");
            assert_eq!(has_record(&partition, 60).await, is_kept);
        }
    });
}

#[test]
fn tombstone_stays_while_another_replica_rebuilds_from_this_log() {
    for is_copied in [false, true] {
        run(move || async move {
            let (mut fixture, partition) = compacted(1).await;
            fixture.publish(&[set("delete.retention.ms", "1"), with_replicas(leader_change(1, Some(1), &[1]), &[1])]);
            fixture.await_leader(1).await;
            append_batch(&partition, keyed_batch(9, None));
            if is_copied {
                partition.locked().on_copied();
            }
            for _ in 0..3 {
                (0..30).for_each(|at| append_keyed(&partition, at % 4));
                fixture.partitions().compact_due_logs().await;
                time::sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(has_record(&partition, 60).await, is_copied);
        });
    }
}

/// Answers a follower's fetch with one record at `offset`, and returns the resulting log end offset.
async fn receive(partition: &Arc<Partition>, offset: i64, compaction: CompactionState) -> i64 {
    let leader_epoch = partition.status().leader_epoch;
    let position = partition.locked().follower_position(leader_epoch).unwrap();
    let mut records = keyed_batch(0, Some(b"value"));
    protocol::record_batch::patch(&mut records, Offset(offset), LeaderEpoch(0));
    let data = LeaderData {
        records: &records,
        high_watermark: Offset(60),
        offloaded_start: None,
        log_start_offset: Offset(0),
        compaction: Default::default(),
        sync_request: None,
        awaits_store: false,
    };
    // The first response only makes the follower record the state.
    for _ in 0..2 {
        let _ = partition.locked().append_as_follower(&position, &LeaderData { compaction, ..data });
        time::sleep(Duration::from_secs(1)).await;
    }
    partition.status().log_end_offset.0
}

fn expired(below: i64, id: u64) -> CompactionState {
    CompactionState {
        compacted_below: Offset(50),
        expiry: Expiry { below: Offset(below), id },
        leader_epoch: Some(LeaderEpoch(0)),
        ..CompactionState::default()
    }
}

/// Returns a follower of broker 2 that started empty, is outside the ISR and has fetched offset 0.
async fn copying(leader: CompactionState) -> (Fixture, Arc<Partition>) {
    let mut fixture = Fixture::new();
    fixture.start().await;
    fixture.register();
    fixture.publish(&[set("cleanup.policy", "compact")]);
    fixture.create_topic(1, 2);
    time::sleep(Duration::from_secs(1)).await;
    let partition = fixture.partitions().get(tp(1)).unwrap();
    assert_eq!(receive(&partition, 0, leader).await, 1);
    (fixture, partition)
}

#[test]
fn partial_copy_continues_after_restart_unless_other_tombstones_have_expired_ahead_of_it() {
    for (leader, continues) in
        [(expired(9, 1), true), (expired(1, 2), true), (expired(2, 2), false), (expired(9, 2), false)]
    {
        run(move || async move {
            let (mut fixture, _) = copying(expired(9, 1)).await;
            fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
            fixture.start().await;
            fixture.register();
            let partition = fixture.partitions().get(tp(1)).unwrap();
            assert_eq!(receive(&partition, 20, leader).await, if continues { 21 } else { 1 }, "{leader:?}");
            assert_eq!(partition.locked().needs_repair(), !continues);
        });
    }
}

async fn restart(fixture: &mut Fixture) -> Arc<Partition> {
    fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
    fixture.start().await;
    fixture.register();
    fixture.partitions().get(tp(1)).unwrap()
}

#[test]
fn partial_copy_continues_from_other_leader_when_first_one_had_applied_its_expired_tombstones() {
    for (expired_below, continues) in [(9, true), (30, true), (31, false)] {
        run(move || async move {
            let (mut fixture, _) = copying(CompactionState { clean_below: Offset(30), ..expired(9, 1) }).await;
            let second = expired(expired_below, 2);
            for offset in [3, 5] {
                let partition = restart(&mut fixture).await;
                assert_eq!(receive(&partition, offset, second).await, if continues { offset + 1 } else { 1 });
                assert_eq!(partition.locked().needs_repair(), !continues);
                assert_ne!(partition.locked().move_source().unwrap().log.compaction.expiry, second.expiry);
            }
            let partition = restart(&mut fixture).await;
            receive(&partition, 7, expired(9, 3)).await;
            assert_eq!(partition.locked().needs_repair(), continues, "the second leader has not applied any tombstone");
        });
    }
}

#[test]
fn partial_copy_starts_again_with_other_leader_when_it_ends_inside_transaction() {
    run(|| async {
        let compaction = CompactionState { clean_below: Offset(30), ..expired(9, 1) };
        let (_fixture, partition) = copying(compaction).await;
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(WallMillis(0), Some(b"key"), Some(b"value"), &[]);
        let mut records = builder.transactional().finish(ProducerId(7), ProducerEpoch(0), Sequence(0)).to_vec();
        protocol::record_batch::patch(&mut records, Offset(1), LeaderEpoch(0));
        let data = LeaderData {
            records: &records,
            high_watermark: Offset(60),
            offloaded_start: None,
            log_start_offset: Offset(0),
            compaction,
            sync_request: None,
            awaits_store: false,
        };
        let position = partition.locked().follower_position(LeaderEpoch(0)).unwrap();
        partition.locked().append_as_follower(&position, &data).unwrap();
        assert_eq!(receive(&partition, 20, expired(9, 2)).await, 2);
        assert!(partition.locked().needs_repair());
    });
}

#[test]
fn follower_continues_after_unclean_election_unless_it_may_be_compacted_against_lost_records() {
    let compacted = expired(0, 0);
    let cases = [
        (CompactionState::default(), compacted, true),
        (compacted, compacted, true),
        (compacted, CompactionState { compacted_below: Offset(55), ..compacted }, true),
        (compacted, CompactionState { compacted_below: Offset(45), ..compacted }, false),
        (compacted, CompactionState { leader_epoch: Some(LeaderEpoch(2)), ..compacted }, false),
    ];
    for (before, after, continues) in cases {
        run(move || async move {
            let (mut fixture, _) = copying(before).await;
            fixture.publish(&[leader_change(1, None, &[]), leader_change(1, Some(2), &[2])]);
            for offset in [10, 20] {
                let partition = restart(&mut fixture).await;
                assert_eq!(receive(&partition, offset, after).await, if continues { offset + 1 } else { 1 });
                assert_eq!(partition.locked().needs_repair(), !continues, "{before:?} and {after:?}");
            }
        });
    }
}

#[test]
fn follower_accepts_gap_wider_than_segment_only_below_high_watermark() {
    run(|| async {
        let (_fixture, partition) = copying(expired(9, 1)).await;
        let leader_epoch = partition.status().leader_epoch;
        let position = partition.locked().follower_position(leader_epoch).unwrap();
        let mut records = keyed_batch(0, Some(b"value"));
        let offset = Offset(1 << 40);
        protocol::record_batch::patch(&mut records, offset, LeaderEpoch(0));
        for (high_watermark, end) in [(Offset(60), Offset(1)), (offset, offset.plus(1))] {
            let data = LeaderData {
                records: &records,
                high_watermark,
                offloaded_start: None,
                log_start_offset: Offset(0),
                compaction: Default::default(),
                sync_request: None,
                awaits_store: false,
            };
            let _ = partition.locked().append_as_follower(&position, &LeaderData { compaction: expired(9, 1), ..data });
            assert_eq!(partition.status().log_end_offset, end);
        }
    });
}

#[test]
fn cleaner_skips_records_above_high_watermark() {
    run(|| async {
        let (mut fixture, partition) = compacted(1).await;
        fixture.publish(&[leader_change(1, Some(1), &[1, 2])]);
        let partition = {
            drop(partition);
            fixture.await_leader(1).await
        };
        let high_watermark = partition.status().high_watermark;
        for at in 0..60 {
            append_keyed(&partition, at % 4);
        }
        assert!(partition.status().high_watermark == high_watermark, "broker 2 has not fetched");
        fixture.partitions().compact_due_logs().await;
        assert!(partition.locked().first_dirty_offset().unwrap() <= high_watermark);
        let bytes = partition.status().size;
        assert!(bytes > 60 * 70, "{bytes}: the uncommitted half must not be compacted");
    });
}

/// Returns the value of the cleaner metric whose name ends with `name`.
fn metric(fixture: &Fixture, name: &str) -> Option<f64> {
    let partitions = fixture.partitions().clone();
    let text = socket_server::exposition::encode(move |out| report::cleaner(out, &partitions, &partitions.all()));
    let series = text.lines().filter(|line| line.split(['{', ' ']).next().is_some_and(|metric| metric.ends_with(name)));
    let mut found = series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap());
    found.next().inspect(|_| assert!(found.next().is_none(), "only one log directory reports the metric"))
}

/// Appends a batch with a valid CRC whose records cannot be decompressed.
fn append_unreadable(partition: &Arc<Partition>) {
    let mut builder = BatchBuilder::new(Compression::Gzip);
    builder.push(WallMillis(0), Some(b"key"), Some(&[7; 100]), &[]);
    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
    batch[HEADER_BYTES..].fill(0xee);
    let crc = crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let header = BatchHeader::parse(&batch).unwrap();
    partition.locked().append_as_leader(&mut batch, &[header], Acks::Leader).unwrap();
}

#[test]
fn undecodable_batch_does_not_make_log_uncleanable() {
    run(|| async {
        let (fixture, partition) = compacted(1).await;
        append_unreadable(&partition);
        (0..60).for_each(|at| append_keyed(&partition, at % 4));
        fixture.partitions().compact_due_logs().await;
        assert_eq!(metric(&fixture, "uncleanable_partitions_count"), Some(0.0));
        assert!(partition.locked().due_compaction().is_none() && !partition.locked().is_damaged());
    });
}

#[test]
fn cleaner_reports_uncleanable_log_and_does_not_retry() {
    run(|| async {
        let (fixture, partition) = compacted(1).await;
        assert_eq!((metric(&fixture, "time_since_last_run_ms"), metric(&fixture, "recopy_percent")), (None, None));
        // The cleaner cannot create its output file.
        let blocked = "orders-0/00000000000000000000.log.cleaned";
        runtime::disk::Disk::simulated(fixture.disk.clone()).create_directory(blocked).unwrap();
        for at in 0..60 {
            append_keyed(&partition, at % 4);
        }
        fixture.partitions().compact_due_logs().await;
        assert!(metric(&fixture, "max_dirty_percent").unwrap() > 99.0);
        assert_eq!(metric(&fixture, "uncleanable_partitions_count"), Some(1.0));
        assert!(metric(&fixture, "uncleanable_bytes").unwrap() > 60.0 * 70.0);
        assert!(
            partition.locked().due_compaction().is_some() && !partition.locked().is_damaged(),
            "the replica stays usable"
        );
        time::sleep(Duration::from_secs(2)).await;
        fixture.partitions().compact_due_logs().await;
        assert_eq!((metric(&fixture, "max_dirty_percent"), metric(&fixture, "recopy_percent")), (Some(0.0), None));
        assert_eq!(metric(&fixture, "time_since_last_run_ms"), Some(0.0));
    });
}

#[test]
fn only_compacted_topic_refuses_to_delete_records() {
    for (policy, deletes) in [("compact", false), ("compact,delete", true), ("delete", true), ("", true)] {
        run(move || async move {
            let mut fixture = Fixture::registered().await;
            let resource = ConfigResource::Topic("orders".to_owned());
            let value = Some(policy.to_owned());
            fixture.publish(&[Record::Config { resource, name: "cleanup.policy".to_owned(), value }]);
            fixture.create_named(1, "orders", 1);
            let partition = fixture.await_leader(1).await;
            assert_eq!(partition.locked().delete_records(None).is_ok(), deletes, "{policy:?}");
        });
    }
}

#[test]
fn cleaner_reports_recopy_percent_after_compaction() {
    run(|| async {
        let (fixture, partition) = compacted(1).await;
        fixture.partitions().compact_due_logs().await;
        let recopied = metric(&fixture, "recopy_percent").unwrap();
        assert!(recopied > 0.0 && recopied < 33.0, "{recopied}");
        assert_eq!(metric(&fixture, "uncleanable_partitions_count"), Some(0.0));
        assert!(partition.locked().due_compaction().is_none());
    });
}
