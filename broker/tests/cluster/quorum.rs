//! Tests of the controller quorum on dedicated nodes: founding, disk loss, slow links, large metadata changes and
//! mixed versions.

mod deadlines;

use crate::groups;
use crate::support::{
    CLUSTER, Cluster, batch, connect_to_leader, create_topic, eventually, produce, run, simulated_node, with_configs,
};
use client::Connection;
use collections::SortedMap;
use controller::Controller;
use metadata::{config::Properties, image::Image};
use node::{FormatOptions, InitialControllers};
use protocol::{
    error_code::ErrorCode,
    ids::BrokerId,
    messages::{
        AlterConfigsRequest, CreateTopicsRequest, DeleteTopicsRequest,
        alter_configs_request::{AlterConfigsResource, AlterableConfig},
        create_topics_request::CreatableTopic,
        topic_name,
    },
};
use runtime::{
    disk::Disk,
    observe::NodeId,
    simulation::{self, CrashKind, disk, dns, net},
    time,
};
use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};
use storage::directory::MetaProperties;

const THREE: &[i32] = &[101, 102, 103];

/// A cluster in which node `n` has the address 10.0.0.n. Broker ids start at 1, controller ids at 101.
#[derive(Default)]
struct QuorumCluster {
    nodes: SortedMap<i32, (NodeId, disk::SimDisk)>,
    /// The voters configured for the processes that start next.
    voters: Vec<i32>,
    configs: Vec<(&'static str, &'static str)>,
    /// How they format an empty disk.
    initial_controllers: Option<InitialControllers>,
    controllers: Arc<Mutex<SortedMap<i32, Weak<Controller>>>>,
    failures: Arc<Mutex<SortedMap<i32, String>>>,
    /// If set, the processes that start next keep the results of their readiness checks here.
    readiness: Option<Readiness>,
}

/// Why each node is not ready, if it is not.
type Readiness = Arc<Mutex<SortedMap<i32, Option<&'static str>>>>;

/// Checks the readiness of a dedicated node periodically, on its own clock.
fn check_readiness(id: i32, running: &node::RunningNode, readiness: Option<Readiness>) {
    let Some(readiness) = readiness else { return };
    let controller = running.controller();
    let broker = running.broker();
    runtime::task::spawn("readiness-check", async move {
        loop {
            let reason = match &controller {
                Some(controller) => controller.upgrade().unwrap().not_ready_reason().await,
                None => broker.as_ref().and_then(Weak::upgrade).unwrap().not_ready_reason().map(|it| it.message()),
            };
            readiness.lock().unwrap().insert(id, reason);
            time::sleep(Duration::from_millis(200)).await;
        }
    });
}

impl QuorumCluster {
    /// Starts the given controllers and broker 1, and creates the topic `orders`.
    async fn start(voters: &[i32], configs: &[(&'static str, &'static str)]) -> Self {
        let mut cluster = Self { voters: voters.to_vec(), configs: configs.to_vec(), ..Self::default() };
        cluster.restart(voters);
        cluster.restart(&[1]);
        create_topic(&Cluster::connect(1).await, "orders", 1, 1, &[]).await;
        // Let the broker write its metadata checkpoint and a lagging voter catch up.
        time::sleep(Duration::from_secs(3)).await;
        cluster
    }

    /// Starts controller 101 with `--standalone` and as the only bootstrap server. The others join it as voters.
    async fn grow_from_standalone(others: &[i32]) -> Self {
        let configs = vec![
            ("controller.quorum.bootstrap.servers", "10.0.0.101:9093"),
            ("controller.quorum.auto.join.enable", "true"),
        ];
        let mut cluster = Self { configs, readiness: Some(Arc::default()), ..Self::default() };
        cluster.initial_controllers = Some(InitialControllers::Standalone);
        cluster.restart(&[101]);
        cluster.initial_controllers = Some(InitialControllers::Joining);
        cluster.restart(&[others, &[1]].concat());
        create_topic(&Cluster::connect(1).await, "orders", 1, 1, &[]).await;
        cluster.await_convergence(&[others, &[101]].concat()).await;
        cluster
    }

    fn disk(&mut self, id: i32) -> Disk {
        Disk::simulated(self.node(id).1.clone())
    }

    fn lose_log(&mut self, id: i32) {
        self.kill(&[id]);
        self.disk(id).remove_directory("__cluster_metadata-0").unwrap();
    }

    async fn assert_never_votes(&self, id: i32) {
        time::sleep(Duration::from_secs(30)).await;
        assert!(!self.controllers.lock().unwrap()[&id].upgrade().unwrap().is_voting());
    }

    /// Checks that these controllers have the first metadata, and that broker 1 follows them.
    async fn assert_intact(&self, ids: &[i32]) {
        self.await_convergence(ids).await;
        create_topic(&Cluster::connect(1).await, "later", 1, 1, &[]).await;
        let image = self.await_convergence(ids).await;
        assert!(image.topic_by_name("orders").is_some() && image.topic_by_name("later").is_some());
        assert_eq!(*self.failures.lock().unwrap(), SortedMap::new());
    }

    fn node(&mut self, id: i32) -> &mut (NodeId, disk::SimDisk) {
        let add = || {
            (simulation::add_node(&format!("node-{id}"), [10, 0, 0, id as u8].into()), disk::SimDisk::new(id as u64))
        };
        self.nodes.entry(id).or_insert_with(add)
    }

    fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            if let Some((node, _)) = self.nodes.get(id) {
                simulation::crash(*node, CrashKind::Process);
            }
            self.controllers.lock().unwrap().remove(id);
            self.failures.lock().unwrap().remove(id);
            self.readiness.iter().for_each(|readiness| _ = readiness.lock().unwrap().remove(id));
        }
    }

    fn replace_disks(&mut self, ids: &[i32]) {
        self.kill(ids);
        ids.iter().for_each(|id| self.node(*id).1 = disk::SimDisk::new(1_000 + *id as u64));
    }

    fn restart(&mut self, ids: &[i32]) {
        self.kill(ids);
        for id in ids.iter().copied() {
            self.boot(id, id);
        }
    }

    /// Starts a process with this `node.id` on the host of node `id`.
    fn boot(&mut self, id: i32, node_id: i32) {
        let (role, listeners) = if id > 100 {
            ("controller", format!("CONTROLLER://{}", Cluster::controller_address(id)))
        } else {
            ("broker", format!("CLIENT://{},PLAINTEXT://{}", Cluster::address(id), Cluster::inter_broker_address(id)))
        };
        let own = [
            ("process.roles", role),
            ("node.id", &node_id.to_string()),
            ("listeners", &listeners),
            ("listener.security.protocol.map", "CLIENT:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ];
        let (host, disk) = self.node(id).clone();
        let properties = with_configs(with_configs(Properties::new(), &own), &self.configs);
        let node = simulated_node(properties, self.voters.iter(), &[&disk]);
        let controllers = self.controllers.clone();
        let failures = self.failures.clone();
        let readiness = self.readiness.clone();
        let format = FormatOptions {
            initial_controllers: self.initial_controllers.clone(),
            ..FormatOptions::unless_formatted()
        };
        let process = async move {
            node.format(CLUSTER, &format).await?;
            let running = node.start().await?;
            controllers.lock().unwrap().extend(running.controller().map(|controller| (id, controller)));
            check_readiness(id, &running, readiness);
            running.run_until(std::future::pending(), |_| ()).await
        };
        simulation::start(host, async move {
            let failure = process.await.unwrap_err();
            failures.lock().unwrap().insert(id, failure.to_string());
        });
    }

    async fn fails_with(&self, id: i32, message: &str) {
        eventually(message, async || self.failures.lock().unwrap().contains_key(&id)).await;
        let failure = &self.failures.lock().unwrap()[&id];
        assert!(failure.contains(message), "{failure}");
    }

    /// Waits until the given controllers are voting, have a leader and have the same image. Returns that image.
    async fn await_convergence(&self, ids: &[i32]) -> Image {
        let image = |id: &i32| {
            let controller = self.controllers.lock().unwrap().get(id)?.upgrade()?;
            (controller.is_voting() && controller.leader().is_some()).then(|| controller.image())
        };
        time::sleep(Duration::from_secs(3)).await;
        let position = |id: &i32| image(id).map(|image| image.history().position());
        eventually("a quorum", async || {
            ids.iter().all(|id| position(id).is_some() && position(id) == position(&ids[0]))
        })
        .await;
        image(&ids[0]).unwrap()
    }

    /// Waits until the nodes are not ready for a reason that contains `reason`, or with `None` until they are ready.
    async fn await_readiness(&self, ids: &[i32], reason: Option<&str>) {
        let matches = |id| match (self.readiness.as_ref().unwrap().lock().unwrap().get(id), reason) {
            (Some(Some(actual)), Some(reason)) => actual.contains(reason),
            (actual, reason) => actual == Some(&None) && reason.is_none(),
        };
        eventually(&format!("{reason:?} on {ids:?}"), async || ids.iter().all(matches)).await;
    }

    fn limit_link(&mut self, from: i32, to: i32, bytes_per_s: u64) {
        let from = self.node(from).0;
        let to = self.node(to).0;
        net::set_link(from, to, net::LinkConfig { bandwidth: Some(bytes_per_s), ..net::link(from, to) });
    }
}

/// Creates `topics` topics, and sets 30 KB of configuration on each in a single request.
async fn write_large_metadata(connection: &Connection, topics: usize) {
    let names = || (0..topics).map(|number| format!("large-{number}"));
    let topic = |name: String| {
        CreatableTopic::default().with_name(topic_name(&name)).with_num_partitions(1).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_topics(names().map(topic).collect()).with_timeout_ms(20_000);
    connection.call(&request).await.unwrap();
    let config = AlterableConfig::default()
        .with_name("leader.replication.throttled.replicas".into())
        .with_value(Some(["1000000:1000000"; 1_900].join(",").into()));
    let resource = |name: String| {
        AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(name.into())
            .with_configs(vec![config.clone()])
    };
    let request = AlterConfigsRequest::default().with_resources(names().map(resource).collect());
    let codes: Vec<i16> = connection.call(&request).await.unwrap().responses.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, vec![0; topics]);
}

#[test]
fn majority_with_empty_disks_waits_for_surviving_voter() {
    run(1, || async {
        let mut cluster = QuorumCluster::start(THREE, &[]).await;
        cluster.kill(&[103]);
        cluster.replace_disks(&[101, 102]);
        cluster.restart(&[101, 102]);
        cluster.assert_never_votes(101).await;
        cluster.restart(&[103]);
        cluster.assert_intact(THREE).await;
    });
}

#[test]
fn standalone_founder_waits_for_its_quorum_when_its_log_is_lost() {
    run(1, || async {
        let mut cluster = QuorumCluster::grow_from_standalone(&[102, 103]).await;
        cluster.kill(THREE);
        cluster.lose_log(101);
        cluster.restart(&[101]);
        cluster.assert_never_votes(101).await;
        cluster.restart(&[102, 103]);
        cluster.assert_intact(THREE).await;
    });
}

#[test]
fn second_quorum_is_ignored_and_not_ready_when_standalone_is_repeated() {
    run(1, || async {
        let mut cluster = QuorumCluster::grow_from_standalone(&[102, 103]).await;
        cluster.kill(THREE);
        cluster.replace_disks(&[101]);
        cluster.initial_controllers = Some(InitialControllers::Standalone);
        cluster.restart(&[101, 1]);
        cluster.await_convergence(&[101]).await;
        cluster.restart(&[102, 103]);
        cluster.assert_intact(&[102, 103]).await;
        cluster.await_readiness(&[101], Some("another quorum")).await;
        cluster.await_readiness(&[102, 103, 1], None).await;
        assert_eq!(cluster.await_convergence(&[101]).await.brokers().count(), 0);
    });
}

#[test]
fn one_of_two_voters_names_its_directory_id_when_that_is_corrupt_with_or_without_log() {
    run(1, || async {
        let mut cluster = QuorumCluster::grow_from_standalone(&[102]).await;
        let disk = cluster.disk(102);
        let sound = MetaProperties::read(&disk).unwrap().unwrap();
        MetaProperties { directory_id: None, ..sound.clone() }.write(&disk).await.unwrap();
        for _ in ["with its log", "without"] {
            cluster.restart(&[102]);
            cluster.fails_with(102, &format!("write directory.id={}", sound.directory_id.unwrap())).await;
            cluster.lose_log(102);
        }
        sound.write(&disk).await.unwrap();
        cluster.restart(&[102]);
        cluster.assert_intact(&[101, 102]).await;
    });
}

#[test]
fn static_voter_refuses_to_start_with_other_voters() {
    run(2, || async {
        let mut cluster = QuorumCluster::start(THREE, &[]).await;
        for voters in [&[103][..], &[102, 103], &[101, 102, 103, 104]] {
            cluster.voters = voters.to_vec();
            cluster.restart(&[103]);
            cluster.fails_with(103, "but the quorum has 101,102,103").await;
        }
    });
}

#[test]
fn controller_writes_its_identity_again_when_file_is_lost() {
    run(2, || async {
        let mut cluster = QuorumCluster::start(&[101], &[]).await;
        cluster.kill(&[101]);
        let disk = cluster.disk(101);
        disk.remove_file(controller::IDENTITY_FILE).unwrap();
        cluster.restart(&[101]);
        cluster.assert_intact(&[101]).await;
        assert!(disk.exists(controller::IDENTITY_FILE));
    });
}

#[test]
fn large_changes_and_snapshots_cross_slow_links_between_controllers() {
    run(3, || async {
        let mut cluster =
            QuorumCluster::start(THREE, &[("metadata.log.max.record.bytes.between.snapshots", "1000000")]).await;
        for from in THREE {
            THREE.iter().filter(|to| *to != from).for_each(|to| cluster.limit_link(*from, *to, 400_000));
        }
        write_large_metadata(&Cluster::connect(1).await, 120).await;
        assert!(cluster.node(101).1.written("__cluster_metadata-0/snapshot").unwrap().len() > 2_500_000);
        // The snapshot is larger than any frame that this controller accepts.
        cluster.configs.push(("socket.request.max.bytes", "100000"));
        cluster.replace_disks(&[103]);
        cluster.restart(&[103]);
        assert!(cluster.await_convergence(THREE).await.encode().len() > 3_600_000);
    });
}

#[test]
fn broker_starts_on_slow_link() {
    run(4, || async {
        let mut cluster = QuorumCluster::start(&[101], &[]).await;
        write_large_metadata(&Cluster::connect(1).await, 60).await;
        cluster.limit_link(101, 2, 400_000);
        cluster.boot(2, 2);
        Cluster::connect(2).await;
    });
}

#[test]
fn broker_gets_metadata_when_round_trip_is_long_but_within_session_timeout() {
    run(10, || async {
        let mut cluster = QuorumCluster::start(&[101], &[("broker.session.timeout.ms", "9000")]).await;
        cluster.restart(&[2]);
        let far = Cluster::connect(2).await;
        let from = cluster.node(101).0;
        let to = cluster.node(2).0;
        let delay = net::LinkDelay::Constant(Duration::from_millis(1_500));
        net::set_link(from, to, net::LinkConfig { delay, ..net::link(from, to) });
        time::sleep(Duration::from_secs(3)).await;
        create_topic(&Cluster::connect(1).await, "later", 1, 1, &[]).await;
        let has_topic = async || !crate::support::metadata(&far, &["later"]).await.topics[0].partitions.is_empty();
        eventually("the new topic", has_topic).await;
    });
}

#[test]
fn broker_that_refuses_controller_connections_is_fenced_only_when_killed() {
    run(5, || async {
        let mut cluster = QuorumCluster::start(&[101], &[("broker.heartbeat.interval.ms", "2000")]).await;
        cluster.configs.push(("advertised.listeners", "CLIENT://10.0.0.2:9092,PLAINTEXT://10.0.0.2:1"));
        cluster.boot(2, 2);
        cluster.configs.pop();
        for _ in 0..8 {
            let before = cluster.await_convergence(&[101]).await.offset();
            cluster.kill(&[101]);
            time::sleep(Duration::from_millis(runtime::rand::range(1..2_000))).await;
            cluster.boot(101, 101);
            assert_eq!(
                cluster.await_convergence(&[101]).await.offset(),
                before.next(),
                "only the new term is recorded"
            );
        }
        let is_active = |cluster: &QuorumCluster| {
            cluster.controllers.lock().unwrap()[&101].upgrade().unwrap().image().is_active(BrokerId(2))
        };
        assert!(is_active(&cluster));
        cluster.kill(&[2]);
        time::sleep(Duration::from_secs(1)).await;
        assert!(!is_active(&cluster));
    });
}

#[test]
fn broker_with_duplicate_id_exits_and_first_stays_registered() {
    run(6, || async {
        let mut cluster = QuorumCluster::start(&[101], &[]).await;
        let first = cluster.await_convergence(&[101]).await;
        cluster.boot(2, 1);
        cluster.fails_with(2, "another running broker has this node.id").await;
        assert_eq!(cluster.await_convergence(&[101]).await, first);
    });
}

#[test]
fn older_nodes_exit_with_error_when_metadata_version_is_too_new() {
    run(7, || async {
        let mut cluster = QuorumCluster::start(THREE, &[]).await;
        cluster.configs.push(("gregor.metadata.version.max", "30"));
        cluster.restart(&[1, 103]);
        for id in [1, 103] {
            cluster.fails_with(id, "needs metadata.version 33, and this node supports 30-30").await;
        }
    });
}

#[test]
fn leader_serves_again_when_its_log_has_later_epoch_than_restored_metadata() {
    run(8, || async {
        let mut cluster = QuorumCluster::start(&[101], &[]).await;
        let backup = cluster.node(101).1.copy();
        let append = async || {
            let leader = connect_to_leader(&Cluster::connect(1).await, "orders").await;
            produce(&leader, "orders", 0, batch(&["a"]), -1).await.base_offset
        };
        for offset in 0..5 {
            cluster.restart(&[1]);
            assert_eq!(append().await, offset);
        }
        cluster.kill(&[1, 101]);
        cluster.node(101).1 = backup;
        // With the metadata checkpoint corrupt, only the partition's log reveals the restore.
        assert!(
            cluster.node(1).1.corrupt("metadata-checkpoint", disk::FileCorruption::FlipBit { position: 0, bit: 0 })
        );
        cluster.restart(&[101, 1]);
        assert_eq!(append().await, 5);
    });
}

#[test]
fn coordinator_removes_offsets_when_one_metadata_update_recreates_their_topic() {
    run(1, || async {
        let configs = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
        let mut cluster = QuorumCluster::start(&[101], &configs).await;
        let (_, connection) = groups::coordinator(1, "g", None).await;
        assert_eq!(groups::commit(&connection, "g", ("", -1), 505, "").await.0, ErrorCode::None);
        cluster.restart(&[2]);
        let other = Cluster::connect(2).await;
        time::sleep(Duration::from_secs(1)).await;
        let coordinator = cluster.node(1).0;
        simulation::pause(coordinator);
        // This ends the paused broker's long poll, so that its next fetch returns both of the following changes.
        create_topic(&other, "audit", 1, 1, &[]).await;
        let deletion =
            DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]).with_timeout_ms(20_000);
        assert_eq!(other.call_at(4, &deletion).await.unwrap().responses[0].error_code, 0);
        create_topic(&other, "orders", 1, 1, &[]).await;
        simulation::resume(coordinator);
        eventually("the offset's removal", async || {
            groups::fetch(&connection, "g", 0).await == Ok((-1, String::new()))
        })
        .await;
    });
}

#[test]
fn no_node_is_ready_without_quorum() {
    // A minority of one has lost its leader or its followers. A minority of two has a leader and a follower.
    for (voters, keeps_leader) in [(3, false), (3, true), (5, true)] {
        run(1, move || async move {
            let voters: Vec<i32> = (101..).take(voters).collect();
            let mut cluster =
                QuorumCluster { voters: voters.clone(), readiness: Some(Arc::default()), ..QuorumCluster::default() };
            let all = [&voters[..], &[1]].concat();
            cluster.restart(&all);
            cluster.await_readiness(&all, None).await;
            let leader = cluster.controllers.lock().unwrap()[&101].upgrade().unwrap().leader().unwrap().0;
            let mut ordered = voters.clone();
            ordered.sort_by_key(|id| (*id == leader) != keeps_leader);
            let (minority, majority) = ordered.split_at(voters.len() / 2);
            cluster.kill(majority);
            cluster.await_readiness(minority, Some("has no leader")).await;
            cluster.await_readiness(&[1], Some("no active controller")).await;
            cluster.restart(&majority[..1]);
            cluster.await_readiness(&[minority, &[majority[0], 1]].concat(), None).await;
        });
    }
}

#[test]
fn restarted_broker_is_ready_only_after_it_rejoins_isr() {
    run(1, || async {
        let configs = vec![("replica.lag.time.max.ms", "2000")];
        let readiness = Some(Arc::default());
        let mut cluster = QuorumCluster { voters: vec![101], configs, readiness, ..QuorumCluster::default() };
        cluster.restart(&[101, 1, 2]);
        cluster.await_readiness(&[1, 2], None).await;
        create_topic(&Cluster::connect(1).await, "orders", 1, 2, &[]).await;
        cluster.kill(&[2]);
        let leader = cluster.node(1).0;
        let follower = cluster.node(2).0;
        net::block(follower, leader);
        time::sleep(Duration::from_secs(5)).await;
        cluster.restart(&[2]);
        cluster.await_readiness(&[2], Some("ISR")).await;
        net::heal(follower, leader);
        cluster.await_readiness(&[1, 2], None).await;

        // Later lag must not take a broker out of its clients' load balancer.
        net::block(follower, leader);
        produce(&Cluster::connect(1).await, "orders", 0, batch(&["a"]), 1).await;
        time::sleep(Duration::from_secs(5)).await;
        let image = cluster.controllers.lock().unwrap()[&101].upgrade().unwrap().image();
        assert!(image.partitions().all(|(_, state)| state.isr == [BrokerId(1)]));
        cluster.await_readiness(&[2], None).await;
    });
}

#[test]
fn restarted_broker_is_ready_only_after_its_name_leads_every_other_broker_to_it() {
    run(1, || async {
        let readiness = Some(Arc::default());
        let mut cluster = QuorumCluster { voters: vec![101], readiness, ..QuorumCluster::default() };
        cluster.restart(&[101, 1, 2, 3]);
        cluster.await_readiness(&[1, 2, 3], None).await;
        let misled = cluster.node(3).0;
        dns::set_answer(misled, "node-2", &[dns::SILENT_ADDRESS]);
        cluster.configs.push(("advertised.listeners", "CLIENT://node-2:9092,PLAINTEXT://node-2:9091"));
        cluster.restart(&[2]);
        time::sleep(Duration::from_secs(30)).await;
        cluster.await_readiness(&[2], Some("advertised address")).await;
        cluster.await_readiness(&[1, 3], None).await;
        dns::set_answer(misled, "node-2", &[]);
        cluster.await_readiness(&[2], None).await;
    });
}
