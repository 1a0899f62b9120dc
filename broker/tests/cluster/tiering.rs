//! Tests of tiered storage that no scenario has: changes of its configuration, and a store that an operator has edited.

use crate::configs::set;
use crate::data::{fetch_request, values};
use crate::logs::{admin, delete};
use crate::support::{
    Cluster, batch, batch_of, connect_to_leader, create_topic, eventually, leader, list_offset, produce, run,
};
use client::{Connection, PartitionName};
use metadata::config::store_id;
use metadata::config::tiering::{RestoreSource, TopicFolder};
use protocol::error_code::ErrorCode;
use protocol::ids::{
    BrokerId, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TermId, TopicId, WallMillis,
};
use protocol::internal::MetadataPosition;
use runtime::objects::{ObjectStore, PutCondition};
use runtime::simulation::disk::SimDisk;
use runtime::simulation::objects::{StoreFault, add_fault, remove_fault};
use runtime::time;
use std::time::Duration;
use storage::remote::OwnerRecord;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const WRITE_WITHOUT_STORE: &str = "gregor.remote.log.write.without.store.enable";
const ALL: [&str; 3] = ["a", "b", "c"];

/// Three brokers with the topic `orders`, whose records are all offloaded.
struct Offloaded {
    cluster: Cluster,
    to_leader: Connection,
    store: ObjectStore,
    folder: TopicFolder,
}

impl Offloaded {
    async fn start() -> Self {
        let cluster = Cluster::start_with(
            3,
            &[
                ("remote.log.storage.system.enable", "true"),
                ("remote.log.manager.task.interval.ms", "500"),
                ("log.retention.check.interval.ms", "1000"),
                ("log.stray.retention.ms", "20000"),
            ],
        );
        let connection = cluster.connect_when_ready().await;
        let topic_id = create_topic(&connection, "orders", 1, 3, &[TIERED, ("local.retention.ms", "1")]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        for value in ALL {
            assert_eq!(produce(&to_leader, "orders", 0, batch(&[value]), -1).await.error_code, 0);
        }
        eventually("an empty local log", async || {
            list_offset(&to_leader, "orders", EARLIEST_LOCAL, 11).await == (0, 3)
        })
        .await;
        time::sleep(Duration::from_secs(2)).await;

        let folder = TopicFolder { quorum_id: cluster.broker(1).image().quorum_id().unwrap(), topic_id, generation: 0 };
        Self { cluster, to_leader, store: ObjectStore::open("").unwrap(), folder }
    }

    async fn offset(&self, timestamp: i64) -> (i16, i64) {
        list_offset(&self.to_leader, "orders", timestamp, 11).await
    }

    async fn set(&self, key: &str, value: &str) {
        assert_eq!(set(&self.to_leader, TOPIC, "orders", key, Some(value)).await, ErrorCode::None);
    }

    async fn objects(&self, folder: TopicFolder) -> Vec<String> {
        self.store.list(&format!("{folder}/0")).await.unwrap().objects
    }

    async fn copy_folder(&self, to: TopicFolder) {
        for name in self.objects(self.folder).await {
            let (contents, _) = self.store.get(&format!("{}/0/{name}", self.folder)).await.unwrap();
            self.store.put(&format!("{to}/0/{name}"), contents, PutCondition::Absent).await.unwrap();
        }
    }

    /// Creates the topic `restored` from a copy in the folder of another cluster, and returns that copy.
    async fn restore_copy(&self) -> TopicFolder {
        let folder = TopicFolder { quorum_id: TermId(1), ..self.folder };
        self.copy_folder(folder).await;
        let source: &str =
            RestoreSource { folder, partition_count: 1, first_epoch: LeaderEpoch(1_000) }.to_string().leak();
        create_topic(&self.to_leader, "restored", 1, 3, &[TIERED, ("gregor.remote.storage.source", source)]).await;
        folder
    }

    async fn set_on_brokers(&self, key: &str, value: Option<&str>) {
        assert_eq!(set(&self.to_leader, BROKER, "", key, value).await, ErrorCode::None);
        time::sleep(Duration::from_secs(2)).await;
    }

    async fn reported_failure(&self) -> Option<String> {
        let leader = BrokerId(leader(&self.to_leader, "orders", 0).await);
        let partitions = [PartitionName::new("orders", PartitionIndex(0))];
        let reports = admin(3).remote_tiers(leader, &partitions).await.unwrap();
        reports.into_iter().find_map(|(_, report)| report.failure)
    }

    async fn take_store(&self) {
        self.set_on_brokers(store_id::KEY, Some(store_id::TAKE_OVER)).await;
    }

    /// Returns once the store has a copy of this record.
    async fn copy(&self, value: &str) {
        let offset = produce(&self.to_leader, "orders", 0, batch(&[value]), -1).await.base_offset;
        // The next record closes the segment.
        time::sleep(Duration::from_secs(2)).await;
        assert_eq!(produce(&self.to_leader, "orders", 0, batch(&["next"]), -1).await.error_code, 0);
        eventually("a copy", async || self.offset(LATEST_TIERED).await.1 >= offset).await;
    }

    async fn delete_objects(&self, prefix: &str) {
        for name in self.objects(self.folder).await.iter().filter(|name| name.starts_with(prefix)) {
            self.store.delete(&format!("{}/0/{name}", self.folder)).await.unwrap();
        }
    }

    fn owner_key(&self) -> String {
        format!("{}/owner", self.folder.quorum_id)
    }

    async fn owner(&self) -> OwnerRecord {
        let (bytes, _) = self.store.get(&self.owner_key()).await.unwrap();
        OwnerRecord::decode(&bytes).unwrap()
    }

    async fn restart_all(&mut self) {
        for id in 1..=3 {
            self.cluster.stop(id).await;
            self.cluster.boot(id);
            time::sleep(Duration::from_secs(15)).await;
        }
        self.to_leader = connect_to_leader(&self.cluster.connect_when_ready().await, "orders").await;
    }

    /// Backs up all disks, copies `d` and `e` to the store, and returns the backup.
    async fn back_up_and_go_on(&mut self) -> Vec<SimDisk> {
        let backup = self.cluster.back_up().await;
        self.reconnect().await;
        self.copy("d").await;
        self.copy("e").await;
        // The owner record must get ahead of the backup's metadata.
        time::sleep(Duration::from_secs(65)).await;
        backup
    }

    async fn reconnect(&mut self) {
        time::sleep(Duration::from_secs(15)).await;
        self.to_leader = connect_to_leader(&self.cluster.connect_when_ready().await, "orders").await;
    }

    async fn write(&self, value: &str) -> ErrorCode {
        ErrorCode::from_wire(produce(&self.to_leader, "orders", 0, batch(&[value]), -1).await.error_code)
    }

    fn break_store(&self, fault: StoreFault) {
        for id in 1..=3 {
            add_fault(self.cluster.host(id), fault);
        }
    }

    async fn fail_over(&mut self) {
        let old = leader(&self.to_leader, "orders", 0).await;
        self.cluster.stop(old).await;
        time::sleep(Duration::from_secs(5)).await;
        self.to_leader = connect_to_leader(&Cluster::connect(old % 3 + 1).await, "orders").await;
    }
}

/// Fetches until a response has no records, or the error of a store that lacks them.
async fn read(connection: &Connection, topic: &str, from: i64) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let request = fetch_request(topic, TopicId::ZERO, from + all.len() as i64, 1, 500);
        let response = connection.call_at(10, &request).await.unwrap();
        if response.responses[0].partitions[0].error_code == ErrorCode::KafkaStorageError.code() {
            return all;
        }
        let found = values(&response);
        if found.is_empty() {
            return all;
        }
        all.extend(found);
    }
}

#[test]
fn new_leader_serves_offloaded_records_while_store_is_full() {
    run(1, || async {
        let mut orders = Offloaded::start().await;
        orders.break_store(StoreFault::Full);
        orders.fail_over().await;

        assert_eq!(read(&orders.to_leader, "orders", 0).await, ALL);
        for (timestamp, offset) in [(EARLIEST, 0), (EARLIEST_LOCAL, 3), (-5, 2), (-6, 3), (1, 0)] {
            assert_eq!(orders.offset(timestamp).await, (0, offset), "{timestamp}");
        }
    });
}

#[test]
fn new_leader_serves_only_local_log_during_outage() {
    run(2, || async {
        let mut orders = Offloaded::start().await;
        orders.break_store(StoreFault::Outage);
        orders.fail_over().await;

        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.base_offset, 3);
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(read(&orders.to_leader, "orders", 3).await, ["d"]);
        assert!(read(&orders.to_leader, "orders", 0).await.is_empty());
        assert_eq!(orders.offset(EARLIEST).await.0, ErrorCode::KafkaStorageError.code());
    });
}

#[test]
fn deleted_remote_records_stay_deleted_after_failover() {
    run(3, || async {
        let mut orders = Offloaded::start().await;
        assert_eq!(delete(&orders.to_leader, "orders", 2).await, ErrorCode::None);
        orders.fail_over().await;
        assert_eq!(orders.offset(EARLIEST).await, (0, 2));
        assert_eq!(read(&orders.to_leader, "orders", 2).await, ["c"]);
    });
}

#[test]
fn leader_neither_replaces_missing_manifest_nor_deletes_its_objects() {
    run(4, || async {
        let mut orders = Offloaded::start().await;
        orders.delete_objects("manifest").await;
        let before = orders.objects(orders.folder).await;
        orders.fail_over().await;

        assert_eq!(orders.offset(EARLIEST).await, (0, 0));
        assert!(orders.reported_failure().await.unwrap().starts_with("offsets 0 to 2 are neither"));
        assert_eq!(orders.objects(orders.folder).await, before);
    });
}

#[test]
fn records_do_not_return_when_tiered_storage_is_disabled_and_enabled_again() {
    run(5, || async {
        let orders = Offloaded::start().await;
        orders.set("remote.log.delete.on.disable", "true").await;
        orders.set("remote.storage.enable", "false").await;
        orders.set("remote.storage.enable", "true").await;

        eventually("an empty folder", async || orders.objects(orders.folder).await.is_empty()).await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
        assert_eq!(orders.offset(EARLIEST).await, (0, 3));
        assert_eq!(read(&orders.to_leader, "orders", 3).await, ["d"]);
    });
}

#[test]
fn folder_of_deleted_topic_goes_at_once_and_unknown_one_after_stray_retention() {
    run(6, || async {
        let orders = Offloaded::start().await;
        let unknown = TopicFolder { generation: 9, ..orders.folder };
        orders.copy_folder(unknown).await;
        admin(3).delete_topics(&["orders".to_owned()]).await.unwrap();

        time::sleep(Duration::from_secs(10)).await;
        assert!(orders.objects(orders.folder).await.is_empty());
        assert!(!orders.objects(unknown).await.is_empty());
        eventually("an empty folder", async || orders.objects(unknown).await.is_empty()).await;
    });
}

#[test]
fn folder_that_restored_metadata_has_forgotten_is_kept_and_reported_until_topic_is_tiered_again() {
    run(16, || async {
        let mut orders = Offloaded::start().await;
        let forgotten = TopicFolder { generation: 1, ..orders.folder };
        orders.copy_folder(forgotten).await;
        orders.set("remote.log.delete.on.disable", "true").await;
        orders.set("remote.storage.enable", "false").await;
        orders.restart_all().await;
        time::sleep(Duration::from_secs(30)).await;
        let failure = orders.reported_failure().await.unwrap();
        assert!(failure.contains(&format!("does not know the records in {forgotten}")), "{failure}");

        // The advice must end with the change, and not with the next listing of the store.
        orders.break_store(StoreFault::Outage);
        orders.set("remote.storage.enable", "true").await;
        time::sleep(Duration::from_secs(1)).await;
        assert!(orders.reported_failure().await.is_none_or(|failure| !failure.contains("restored metadata")));

        for id in 1..=3 {
            remove_fault(orders.cluster.host(id), StoreFault::Outage);
        }
        time::sleep(Duration::from_secs(35)).await;
        eventually("no failure", async || orders.reported_failure().await.is_none()).await;
    });
}

#[test]
fn restored_topic_continues_folder_of_another_cluster() {
    run(7, || async {
        let orders = Offloaded::start().await;
        orders.restore_copy().await;

        let restored = connect_to_leader(&orders.to_leader, "restored").await;
        assert_eq!(produce(&restored, "restored", 0, batch(&["d"]), -1).await.base_offset, 3);
        assert_eq!(read(&restored, "restored", 0).await, ["a", "b", "c", "d"]);
    });
}

/// Produces the first batch of the producer with id 0.
async fn produce_first_batch(to_leader: &Connection, value: &str) {
    let first = batch_of(&[value], ProducerId(0), ProducerEpoch(0), Sequence(0));
    assert_eq!(produce(to_leader, "orders", 0, first, -1).await.error_code, 0);
}

#[test]
fn restored_cluster_takes_no_batch_for_a_retry_from_after_the_backup() {
    run(33, || async {
        let mut orders = Offloaded::start().await;
        let backup = orders.back_up_and_go_on().await;
        produce_first_batch(&orders.to_leader, "old").await;
        orders.copy("f").await;
        orders.cluster.restore(backup).await;
        orders.reconnect().await;
        orders.take_store().await;
        orders.reconnect().await;

        produce_first_batch(&orders.to_leader, "new").await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await.last().unwrap(), "new");
    });
}

#[test]
fn corrected_retention_keeps_what_that_of_the_backup_has_deleted_locally() {
    run(34, || async {
        let mut orders = Offloaded::start().await;
        create_topic(&orders.to_leader, "later", 1, 3, &[("retention.ms", "60000")]).await;
        let connect = async |orders: &Offloaded| connect_to_leader(&orders.to_leader, "later").await;
        let configure = async |orders: &Offloaded| {
            for (key, value) in [("retention.ms", "-1"), TIERED, ("local.retention.ms", "1")] {
                assert_eq!(set(&orders.to_leader, TOPIC, "later", key, Some(value)).await, ErrorCode::None);
            }
        };
        assert_eq!(produce(&connect(&orders).await, "later", 0, batch(&["a"]), -1).await.error_code, 0);
        let backup = orders.cluster.back_up().await;
        orders.reconnect().await;
        configure(&orders).await;
        time::sleep(Duration::from_secs(80)).await;

        orders.cluster.restore(backup).await;
        orders.reconnect().await;
        assert_eq!(list_offset(&connect(&orders).await, "later", EARLIEST, 11).await, (0, 1));
        configure(&orders).await;
        orders.reconnect().await;
        orders.take_store().await;
        orders.reconnect().await;

        // No follower may keep the higher start. Ten minutes after the take-over, a new leader no longer corrects that.
        time::sleep(Duration::from_secs(630)).await;
        orders.to_leader = orders.cluster.connect_when_ready().await;
        orders.reconnect().await;
        let old_leader = leader(&orders.to_leader, "later", 0).await;
        orders.cluster.stop(old_leader).await;
        time::sleep(Duration::from_secs(5)).await;
        orders.to_leader = Cluster::connect(old_leader % 3 + 1).await;
        assert_eq!(read(&connect(&orders).await, "later", 0).await, ["a"]);
    });
}

#[test]
fn folder_of_restored_topic_goes_although_no_broker_remembers_its_deletion() {
    run(14, || async {
        let orders = Offloaded::start().await;
        let folder = orders.restore_copy().await;
        let links = format!("{}/restored", orders.folder.quorum_id);
        time::sleep(Duration::from_secs(5)).await;
        let link = orders.store.list(&links).await.unwrap().objects.remove(0);
        let mut saved = Vec::new();
        for key in [format!("{folder}/0/manifest"), format!("{links}/{link}")] {
            let (contents, _) = orders.store.get(&key).await.unwrap();
            saved.push((key, contents));
        }

        // The brokers forget a folder after they have swept it.
        admin(3).delete_topics(&["orders".to_owned(), "restored".to_owned()]).await.unwrap();
        time::sleep(Duration::from_secs(30)).await;
        for (key, contents) in saved {
            orders.store.put(&key, contents, PutCondition::Absent).await.unwrap();
        }

        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(orders.objects(folder).await, ["manifest"]);
        eventually("no link", async || orders.store.list(&links).await.unwrap().objects.is_empty()).await;
        assert!(orders.objects(folder).await.is_empty());
    });
}

#[test]
fn idle_cluster_leaves_earlier_copies_of_its_metadata_behind() {
    run(8, || async {
        let orders = Offloaded::start().await;
        let copied = orders.cluster.broker(1).image().history();
        assert!(copied.contains(orders.owner().await.position()));

        time::sleep(Duration::from_secs(65)).await;
        let owner = orders.owner().await;
        assert!(!copied.contains(owner.position()));
        assert!(owner.uses(&orders.folder.to_string(), WallMillis(time::wall_now())));
    });
}

#[test]
fn copy_of_cluster_deletes_nothing_until_it_takes_store_over() {
    run(9, || async {
        let mut orders = Offloaded::start().await;
        let position = MetadataPosition { term_id: Some(TermId(1)), ..orders.owner().await.position() };
        let original =
            OwnerRecord::new(orders.owner().await.store_id().to_owned(), position, Vec::new(), WallMillis(0));
        orders.store.put(&orders.owner_key(), original.encode().into(), PutCondition::Always).await.unwrap();
        orders.restart_all().await;
        let before = orders.objects(orders.folder).await;
        orders.set("retention.ms", "1").await;
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await, ALL);

        admin(3).delete_topics(&["orders".to_owned()]).await.unwrap();
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(orders.objects(orders.folder).await, before);

        orders.take_store().await;
        eventually("an empty folder", async || orders.objects(orders.folder).await.is_empty()).await;
    });
}

#[test]
fn request_to_take_over_an_unreachable_store_stops_no_writes() {
    run(35, || async {
        let mut orders = Offloaded::start().await;
        orders.break_store(StoreFault::Outage);
        orders.restart_all().await;
        orders.take_store().await;
        assert_eq!(orders.write("d").await, ErrorCode::None);
    });
}

#[test]
fn restored_leader_refuses_writes_until_it_continues_after_the_store() {
    run(30, || async {
        let mut orders = Offloaded::start().await;
        let backup = orders.back_up_and_go_on().await;
        let stored = read(&orders.to_leader, "orders", 0).await;
        orders.cluster.restore(backup).await;
        orders.reconnect().await;
        let refusal = orders.write("early").await;
        assert!(refusal != ErrorCode::None && refusal.is_retriable(), "{refusal}");

        orders.take_store().await;
        orders.reconnect().await;
        assert_eq!(orders.write("late").await, ErrorCode::None);
        assert_eq!(read(&orders.to_leader, "orders", 0).await, [stored, vec!["late".to_owned()]].concat());
    });
}

#[test]
fn restored_leader_and_its_successor_refuse_writes_while_the_store_is_out_of_reach() {
    run(36, || async {
        let mut orders = Offloaded::start().await;
        let backup = orders.back_up_and_go_on().await;
        let stored = read(&orders.to_leader, "orders", 0).await;
        orders.cluster.restore(backup).await;
        orders.break_store(StoreFault::Outage);
        orders.reconnect().await;
        assert_eq!(orders.write("early").await, ErrorCode::KafkaStorageError);

        let first_leader = leader(&orders.to_leader, "orders", 0).await;
        orders.fail_over().await;
        assert_eq!(orders.write("early").await, ErrorCode::KafkaStorageError);

        orders.cluster.boot(first_leader);
        for id in 1..=3 {
            remove_fault(orders.cluster.host(id), StoreFault::Outage);
        }
        orders.reconnect().await;
        orders.take_store().await;
        orders.reconnect().await;
        assert_eq!(orders.write("late").await, ErrorCode::None);
        assert_eq!(read(&orders.to_leader, "orders", 0).await, [stored, vec!["late".to_owned()]].concat());
    });
}

#[test]
fn write_waits_while_restarted_leader_reads_the_store() {
    run(39, || async {
        let mut orders = Offloaded::start().await;
        let first_leader = leader(&orders.to_leader, "orders", 0).await;
        orders.cluster.back_up().await;
        let connection = orders.cluster.connect_when_ready().await;
        let mut result = ErrorCode::NotLeaderOrFollower;
        while result != ErrorCode::None {
            assert_ne!(result, ErrorCode::KafkaStorageError);
            let elected = Some(leader(&connection, "orders", 0).await).filter(|id| *id > 0);
            orders.to_leader = Cluster::connect(elected.unwrap_or(first_leader)).await;
            result = orders.write("d").await;
        }
    });
}

#[test]
fn followers_of_idle_partition_learn_that_their_leader_has_read_the_store() {
    run(37, || async {
        let mut orders = Offloaded::start().await;
        orders.break_store(StoreFault::Outage);
        orders.cluster.back_up().await;
        orders.reconnect().await;
        let first_leader = leader(&orders.to_leader, "orders", 0).await;
        remove_fault(orders.cluster.host(first_leader), StoreFault::Outage);
        eventually("the leader to read the store", async || orders.offset(LATEST_TIERED).await == (0, 2)).await;
        time::sleep(Duration::from_secs(10)).await;

        orders.fail_over().await;
        assert_eq!(orders.write("d").await, ErrorCode::None);
    });
}

#[test]
fn operator_ends_wait_for_the_store_after_all_replicas_have_crashed() {
    run(38, || async {
        let mut orders = Offloaded::start().await;
        orders.break_store(StoreFault::Outage);
        (1..=3).for_each(|id| orders.cluster.power_off(id));
        time::sleep(Duration::from_millis(100)).await;
        (1..=3).for_each(|id| orders.cluster.boot(id));
        time::sleep(Duration::from_secs(15)).await;
        let elected = leader(&orders.cluster.connect_when_ready().await, "orders", 0).await;
        orders.to_leader = Cluster::connect(elected).await;
        assert_ne!(orders.write("d").await, ErrorCode::None);

        orders.set_on_brokers(WRITE_WITHOUT_STORE, Some("true")).await;
        orders.reconnect().await;
        assert_eq!(orders.write("d").await, ErrorCode::None);
    });
}

#[test]
fn records_at_offsets_of_the_store_are_quarantined_when_it_is_taken_over() {
    run(31, || async {
        let mut orders = Offloaded::start().await;
        let backup = orders.back_up_and_go_on().await;
        let stored = read(&orders.to_leader, "orders", 0).await;
        orders.cluster.restore(backup).await;
        orders.break_store(StoreFault::Outage);
        orders.reconnect().await;
        orders.set_on_brokers(WRITE_WITHOUT_STORE, Some("true")).await;
        eventually("a write without the store", async || orders.write("early").await == ErrorCode::None).await;
        // The log gets longer than the manifest.
        for _ in 0..10 {
            assert_eq!(orders.write("early").await, ErrorCode::None);
        }
        for id in 1..=3 {
            remove_fault(orders.cluster.host(id), StoreFault::Outage);
        }
        time::sleep(Duration::from_secs(40)).await;
        assert_ne!(orders.write("refused").await, ErrorCode::None);

        orders.take_store().await;
        orders.reconnect().await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await, stored);
        let has_strays = |id| orders.cluster.broker(id).partitions().describe_directories()[0].strays > 0;
        assert!((1..=3).any(has_strays));
    });
}

#[test]
fn deleted_topic_leaves_store_that_is_full() {
    run(10, || async {
        let orders = Offloaded::start().await;
        orders.break_store(StoreFault::Full);
        admin(3).delete_topics(&["orders".to_owned()]).await.unwrap();
        eventually("an empty folder", async || orders.objects(orders.folder).await.is_empty()).await;
    });
}

#[test]
fn empty_store_does_not_hide_records_of_topic_that_was_tiered_after_its_creation() {
    run(11, || async {
        let mut orders = Offloaded::start().await;
        orders.set("remote.log.delete.on.disable", "true").await;
        orders.set("remote.storage.enable", "false").await;
        orders.set("remote.storage.enable", "true").await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
        time::sleep(Duration::from_secs(2)).await;

        let folder = TopicFolder { generation: 1, ..orders.folder };
        for name in orders.objects(folder).await {
            orders.store.delete(&format!("{folder}/0/{name}")).await.unwrap();
        }
        orders.restart_all().await;
        assert_eq!(orders.offset(EARLIEST).await, (0, 3));
        let failure = orders.reported_failure().await.unwrap();
        assert!(failure.contains("if you have moved the store, copy it again"), "{failure}");
        assert!(failure.contains("give up the records below 4"), "{failure}");
    });
}

#[test]
fn topic_with_deleted_records_is_tiered_although_brokers_restart_before_store_works() {
    run(15, || async {
        let mut orders = Offloaded::start().await;
        orders.set("remote.log.delete.on.disable", "true").await;
        orders.set("remote.storage.enable", "false").await;
        orders.break_store(StoreFault::Outage);
        orders.set("remote.storage.enable", "true").await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        orders.restart_all().await;
        assert_eq!(orders.offset(EARLIEST).await, (0, 3), "a new consumer must not need the store yet");
        assert_eq!(orders.offset(EARLIEST_LOCAL).await, (0, 3));

        for id in 1..=3 {
            remove_fault(orders.cluster.host(id), StoreFault::Outage);
        }
        time::sleep(Duration::from_secs(300)).await;
        orders.to_leader = connect_to_leader(&orders.to_leader, "orders").await;
        assert_eq!(orders.offset(EARLIEST_LOCAL).await, (0, 4));
        assert_eq!(read(&orders.to_leader, "orders", 3).await, ["d"]);
    });
}

#[test]
fn retention_goes_on_when_topic_is_tiered_while_store_is_down() {
    run(17, || async {
        let orders = Offloaded::start().await;
        orders.set("remote.log.delete.on.disable", "true").await;
        orders.set("remote.storage.enable", "false").await;
        orders.break_store(StoreFault::Outage);
        orders.set("remote.storage.enable", "true").await;
        orders.set("retention.ms", "1").await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        eventually("an empty log", async || orders.offset(EARLIEST).await == (0, 4)).await;
    });
}

#[test]
fn store_without_id_of_cluster_gets_nothing_until_it_is_taken_over() {
    run(18, || async {
        let mut orders = Offloaded::start().await;
        orders.store.delete(&orders.owner_key()).await.unwrap();
        orders.restart_all().await;
        let before = orders.objects(orders.folder).await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        time::sleep(Duration::from_secs(30)).await;
        assert_eq!(orders.offset(EARLIEST_LOCAL).await, (0, 3));
        assert_eq!(orders.objects(orders.folder).await, before);
        let failure = orders.reported_failure().await.unwrap();
        assert!(failure.contains("is not the cluster's object store"), "{failure}");

        orders.take_store().await;
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
        eventually("no failure", async || orders.reported_failure().await.is_none()).await;
    });
}

#[test]
fn old_manifest_is_an_error_until_the_gap_is_deleted() {
    run(19, || async {
        let mut orders = Offloaded::start().await;
        let key = format!("{}/0/manifest", orders.folder);
        let (old, _) = orders.store.get(&key).await.unwrap();
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
        orders.store.put(&key, old.clone(), PutCondition::Always).await.unwrap();
        let before = orders.objects(orders.folder).await;
        orders.restart_all().await;

        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["e"]), -1).await.error_code, 0);
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await, ALL, "a consumer must not skip the gap");
        assert_eq!(orders.objects(orders.folder).await, before);
        assert_eq!(orders.store.get(&key).await.unwrap().0, old);
        let failure = orders.reported_failure().await.unwrap();
        assert!(failure.starts_with("offsets 3 to 3 are neither"), "{failure}");

        assert_eq!(delete(&orders.to_leader, "orders", 4).await, ErrorCode::None);
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 5)).await;
        assert_eq!(read(&orders.to_leader, "orders", 4).await, ["e"]);
        assert_eq!(orders.reported_failure().await, None);
    });
}

#[test]
fn missing_object_is_copied_again_or_else_reported() {
    run(20, || async {
        let mut orders = Offloaded::start().await;
        orders.set("local.retention.ms", "-2").await;
        orders.set("segment.ms", "1000").await;
        orders.copy("d").await;
        orders.delete_objects("0").await;
        orders.fail_over().await;

        orders.set("local.retention.ms", "1").await;
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 5)).await;
        assert_eq!(read(&orders.to_leader, "orders", 3).await, ["d", "next"]);
        let failure = orders.reported_failure().await.unwrap();
        assert!(failure.contains("has lost") && failure.contains("records below 3"), "{failure}");
    });
}

#[test]
fn leader_writes_lost_manifest_again() {
    run(22, || async {
        let mut orders = Offloaded::start().await;
        orders.delete_objects("manifest").await;
        eventually("a manifest", async || orders.objects(orders.folder).await.contains(&"manifest".to_owned())).await;
        orders.fail_over().await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await, ALL);
    });
}

#[test]
fn leader_keeps_local_records_when_bucket_is_emptied() {
    run(23, || async {
        let orders = Offloaded::start().await;
        orders.set("local.retention.ms", "-2").await;
        orders.set("segment.ms", "1000").await;
        orders.copy("d").await;
        orders.store.delete(&orders.owner_key()).await.unwrap();
        orders.delete_objects("").await;
        time::sleep(Duration::from_secs(5)).await;

        orders.set("local.retention.ms", "1").await;
        time::sleep(Duration::from_secs(10)).await;
        assert_eq!(orders.offset(EARLIEST_LOCAL).await, (0, 3));
    });
}

#[test]
fn brokers_copy_nothing_while_that_is_disabled_for_all_topics() {
    run(21, || async {
        let orders = Offloaded::start().await;
        orders.set_on_brokers("gregor.remote.log.copy.disable", Some("true")).await;
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        time::sleep(Duration::from_secs(15)).await;
        assert_eq!(orders.offset(LATEST_TIERED).await, (0, 2));

        orders.set_on_brokers("gregor.remote.log.copy.disable", None).await;
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
    });
}

#[test]
fn partition_without_records_fails_over_while_store_is_down() {
    run(12, || async {
        let mut orders = Offloaded::start().await;
        create_topic(&orders.to_leader, "empty", 1, 3, &[TIERED]).await;
        // A replica that learns of the topic only with its own election cannot tell it from one whose log is missing.
        time::sleep(Duration::from_secs(1)).await;
        let old = leader(&orders.to_leader, "empty", 0).await;
        orders.break_store(StoreFault::Outage);
        orders.cluster.stop(old).await;
        time::sleep(Duration::from_secs(5)).await;

        let to_leader = connect_to_leader(&Cluster::connect(old % 3 + 1).await, "empty").await;
        assert_eq!(produce(&to_leader, "empty", 0, batch(&["a"]), -1).await.error_code, 0);
    });
}

#[test]
fn quotas_hold_transfers_back_until_they_are_lifted() {
    run(13, || async {
        let orders = Offloaded::start().await;
        let keys = ["remote.log.manager.copy.max.bytes.per.second", "remote.log.manager.fetch.max.bytes.per.second"];
        for key in keys {
            orders.set_on_brokers(key, Some("1")).await;
        }
        assert_eq!(produce(&orders.to_leader, "orders", 0, batch(&["d"]), -1).await.error_code, 0);
        time::sleep(Duration::from_secs(15)).await;
        assert_eq!(orders.offset(EARLIEST_LOCAL).await, (0, 3));
        assert!(read(&orders.to_leader, "orders", 0).await.is_empty());

        for key in keys {
            orders.set_on_brokers(key, None).await;
        }
        eventually("an empty local log", async || orders.offset(EARLIEST_LOCAL).await == (0, 4)).await;
        assert_eq!(read(&orders.to_leader, "orders", 0).await, ["a", "b", "c", "d"]);
    });
}
