//! Controllers on machines of their own: lost disks, other voters, slow links, large changes, other versions.

use crate::groups;
use crate::support::{CLUSTER, Cluster, batch, connect_to_leader, create_topic, eventually, produce, run};
use broker::{Broker, BrokerConfig, ListenerConfig};
use client::Connection;
use controller::{Controller, ControllerConfig};
use metadata::{config::Properties, image::Image};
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
    simulation::{self, Crash, disk, net},
    time,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

const THREE: &[i32] = &[101, 102, 103];

/// Machine `n` is at 10.0.0.n: brokers from 1, controllers from 101.
#[derive(Default)]
struct Machines {
    nodes: BTreeMap<i32, (NodeId, disk::Disk)>,
    /// The configuration of the processes that start next.
    voters: Vec<i32>,
    settings: Vec<(&'static str, &'static str)>,
    controllers: Arc<Mutex<BTreeMap<i32, Arc<Controller>>>>,
    failures: Arc<Mutex<BTreeMap<i32, String>>>,
}

impl Machines {
    /// These controllers, and broker 1 with the topic `orders`.
    async fn start(voters: &[i32], settings: &[(&'static str, &'static str)]) -> Self {
        let mut machines = Self { voters: voters.to_vec(), settings: settings.to_vec(), ..Self::default() };
        machines.restart(voters);
        machines.restart(&[1]);
        create_topic(&Cluster::connect(1).await, "orders", 1, 1, &[]).await;
        // The broker writes its checkpoint, and a late voter catches up.
        time::sleep(Duration::from_secs(3)).await;
        machines
    }

    fn machine(&mut self, id: i32) -> &mut (NodeId, disk::Disk) {
        let add =
            || (simulation::add_node(&format!("node-{id}"), [10, 0, 0, id as u8].into()), disk::Disk::new(id as u64));
        self.nodes.entry(id).or_insert_with(add)
    }

    fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            if let Some((node, _)) = self.nodes.get(id) {
                simulation::crash(*node, Crash::Process);
            }
            self.controllers.lock().unwrap().remove(id);
            self.failures.lock().unwrap().remove(id);
        }
    }

    fn replace_disks(&mut self, ids: &[i32]) {
        self.kill(ids);
        ids.iter().for_each(|id| self.machine(*id).1 = disk::Disk::new(1_000 + *id as u64));
    }

    fn restart(&mut self, ids: &[i32]) {
        self.kill(ids);
        for id in ids.iter().copied() {
            if id > 100 { self.start_controller(id) } else { self.start_broker(id, self.broker_config(id)) }
        }
    }

    fn broker_config(&self, id: i32) -> BrokerConfig {
        let listener = |name: &str, port: u16| ListenerConfig {
            name: name.to_owned(),
            bind: format!("10.0.0.{id}:{port}"),
            advertised_host: format!("10.0.0.{id}"),
            advertised_port: port,
        };
        let properties =
            self.settings.iter().fold(Properties::new(), |all, (name, value)| all.with(name, value).unwrap());
        BrokerConfig {
            node_id: BrokerId(id),
            cluster_id: CLUSTER.to_owned(),
            rack: None,
            client_listener: listener("CLIENT", 9092),
            inter_broker_listener: listener("PLAINTEXT", 9091),
            controllers: self.voters.iter().map(|id| (BrokerId(*id), format!("10.0.0.{id}:9093"))).collect(),
            properties: Arc::new(properties),
        }
    }

    fn start_broker(&mut self, id: i32, config: BrokerConfig) {
        let ((node, disk), failures) = (self.machine(id).clone(), self.failures.clone());
        simulation::start(node, async move {
            let broker = Broker::start(config, vec![Disk::simulated(disk)]).await.unwrap();
            let failure = broker.failed().await;
            failures.lock().unwrap().insert(id, failure.to_string());
        });
    }

    fn start_controller(&mut self, id: i32) {
        let BrokerConfig { node_id, controllers: voters, properties, .. } = self.broker_config(id);
        let config = ControllerConfig::new(node_id, CLUSTER, voters[&node_id].clone(), voters, properties);
        let ((node, disk), running, failures) =
            (self.machine(id).clone(), self.controllers.clone(), self.failures.clone());
        simulation::start(node, async move {
            let failure = match Controller::start(config, Disk::simulated(disk)).await.map(Arc::new) {
                Ok(controller) => {
                    running.lock().unwrap().insert(id, controller.clone());
                    controller.failed().await
                }
                Err(error) => error.to_string(),
            };
            failures.lock().unwrap().insert(id, failure);
        });
    }

    async fn fails_with(&self, id: i32, words: &str) {
        eventually(words, async || self.failures.lock().unwrap().contains_key(&id)).await;
        let failure = &self.failures.lock().unwrap()[&id];
        assert!(failure.contains(words), "{failure}");
    }

    /// Waits until these controllers vote, know a leader and have the same image.
    async fn agreed(&self, ids: &[i32]) -> Image {
        let image = |id: &i32| {
            let controller = self.controllers.lock().unwrap().get(id)?.clone();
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

    fn limit_link(&mut self, from: i32, to: i32, bytes_per_s: u64) {
        let (from, to) = (self.machine(from).0, self.machine(to).0);
        net::set_link(from, to, net::LinkSettings { bandwidth: Some(bytes_per_s), ..net::link(from, to) });
    }
}

/// Creates so many topics, and gives each 30 KB of settings in one request.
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
fn nodes_with_the_real_history_refuse_a_quorum_that_started_empty_and_can_bring_it_back() {
    run(1, || async {
        let mut machines = Machines::start(THREE, &[]).await;
        machines.kill(&[103]);
        machines.replace_disks(&[101, 102]);
        machines.restart(&[101, 102]);
        machines.fails_with(1, "the metadata log has diverged").await;
        machines.restart(&[1, 103]);
        machines.fails_with(103, "controllers 101,102 are at offset").await;
        machines.fails_with(1, "started with empty metadata").await;
        assert!(machines.agreed(&[101, 102]).await.topic_by_name("orders").is_none());

        // As the message says.
        machines.replace_disks(&[101, 102]);
        machines.restart(&[103]);
        time::sleep(Duration::from_secs(1)).await;
        machines.restart(&[101, 102, 1]);
        assert!(machines.agreed(THREE).await.topic_by_name("orders").is_some());
        connect_to_leader(&Cluster::connect(1).await, "orders").await;
    });
}

#[test]
fn quorum_grows_and_shrinks_by_restarts_and_refuses_to_drop_a_majority() {
    run(2, || async {
        // With a snapshot after each change, so that the old voters are in one.
        let mut machines = Machines::start(&[101], &[("metadata.log.max.record.bytes.between.snapshots", "1")]).await;
        machines.voters = THREE.to_vec();
        machines.restart(&[102, 103]);
        time::sleep(Duration::from_secs(5)).await;
        machines.restart(&[101, 1]);
        assert!(machines.agreed(THREE).await.topic_by_name("orders").is_some());
        machines.voters = vec![103];
        machines.restart(&[103]);
        machines.fails_with(103, "Remove at most 1 at a time").await;
        for voters in [&[102, 103][..], &[103]] {
            machines.kill(THREE);
            machines.voters = voters.to_vec();
            machines.restart(voters);
            assert!(machines.agreed(voters).await.topic_by_name("orders").is_some());
        }
        create_topic(&Cluster::connect(1).await, "later", 1, 1, &[]).await;
    });
}

#[test]
fn voter_that_lost_its_disk_refuses_the_removal_of_the_voter_that_it_waits_for() {
    run(9, || async {
        let mut machines = Machines::start(THREE, &[]).await;
        machines.kill(&[103]);
        machines.replace_disks(&[102]);
        machines.restart(&[102]);
        time::sleep(Duration::from_secs(2)).await;
        machines.voters = vec![101, 102];
        machines.restart(&[101, 102]);
        machines.fails_with(102, "has not caught up with the voters 101,102,103").await;
    });
}

#[test]
fn large_changes_and_snapshots_cross_slow_links_between_controllers() {
    run(3, || async {
        let mut machines =
            Machines::start(THREE, &[("metadata.log.max.record.bytes.between.snapshots", "1000000")]).await;
        for from in THREE {
            THREE.iter().filter(|to| *to != from).for_each(|to| machines.limit_link(*from, *to, 400_000));
        }
        write_large_metadata(&Cluster::connect(1).await, 120).await;
        assert!(machines.machine(101).1.written("__cluster_metadata-0/snapshot").unwrap().len() > 2_500_000);
        // The snapshot is larger than any frame that this controller accepts.
        machines.settings.push(("socket.request.max.bytes", "100000"));
        machines.replace_disks(&[103]);
        machines.restart(&[103]);
        assert!(machines.agreed(THREE).await.encode().len() > 3_600_000);
    });
}

#[test]
fn broker_starts_on_a_slow_link() {
    run(4, || async {
        let mut machines = Machines::start(&[101], &[]).await;
        write_large_metadata(&Cluster::connect(1).await, 60).await;
        machines.limit_link(101, 2, 400_000);
        machines.start_broker(2, machines.broker_config(2));
        Cluster::connect(2).await;
    });
}

#[test]
fn broker_that_keeps_its_session_over_a_long_round_trip_gets_metadata() {
    run(10, || async {
        let mut machines = Machines::start(&[101], &[("broker.session.timeout.ms", "9000")]).await;
        machines.restart(&[2]);
        let far = Cluster::connect(2).await;
        let (from, to) = (machines.machine(101).0, machines.machine(2).0);
        let delay = net::Delay::Constant(Duration::from_millis(1_500));
        net::set_link(from, to, net::LinkSettings { delay, ..net::link(from, to) });
        time::sleep(Duration::from_secs(3)).await;
        create_topic(&Cluster::connect(1).await, "later", 1, 1, &[]).await;
        let knows = async || !crate::support::metadata(&far, &["later"]).await.topics[0].partitions.is_empty();
        eventually("the new topic", knows).await;
    });
}

#[test]
fn broker_that_refuses_the_controllers_connections_is_fenced_only_when_it_is_killed() {
    run(5, || async {
        let mut machines = Machines::start(&[101], &[("broker.heartbeat.interval.ms", "2000")]).await;
        let mut config = machines.broker_config(2);
        config.inter_broker_listener.advertised_port = 1;
        machines.start_broker(2, config);
        for _ in 0..8 {
            let before = machines.agreed(&[101]).await.offset();
            machines.kill(&[101]);
            time::sleep(Duration::from_millis(runtime::rand::range(1..2_000))).await;
            machines.start_controller(101);
            assert_eq!(machines.agreed(&[101]).await.offset(), before.next(), "only the new term is recorded");
        }
        let is_active = |machines: &Machines| machines.controllers.lock().unwrap()[&101].image().is_active(BrokerId(2));
        assert!(is_active(&machines));
        machines.kill(&[2]);
        time::sleep(Duration::from_secs(1)).await;
        assert!(!is_active(&machines));
    });
}

#[test]
fn second_broker_with_the_same_id_ends_and_the_first_goes_on() {
    run(6, || async {
        let mut machines = Machines::start(&[101], &[]).await;
        let first = machines.agreed(&[101]).await;
        machines.start_broker(2, BrokerConfig { node_id: BrokerId(1), ..machines.broker_config(2) });
        machines.fails_with(2, "another running broker has this node.id").await;
        assert_eq!(machines.agreed(&[101]).await, first);
    });
}

#[test]
fn older_nodes_end_with_a_message_in_a_cluster_of_a_newer_metadata_version() {
    run(7, || async {
        let mut machines = Machines::start(THREE, &[]).await;
        machines.settings.push(("gregor.metadata.version.max", "27"));
        machines.restart(&[1, 103]);
        for id in [1, 103] {
            machines.fails_with(id, "needs metadata.version 30, and this node supports 27-27").await;
        }
    });
}

#[test]
fn leader_whose_log_has_a_later_epoch_than_the_restored_metadata_serves_again() {
    run(8, || async {
        let mut machines = Machines::start(&[101], &[]).await;
        let backup = machines.machine(101).1.copy();
        let append = async || {
            let leader = connect_to_leader(&Cluster::connect(1).await, "orders").await;
            produce(&leader, "orders", 0, batch(&["a"]), -1).await.base_offset
        };
        for offset in 0..5 {
            machines.restart(&[1]);
            assert_eq!(append().await, offset);
        }
        machines.kill(&[1, 101]);
        machines.machine(101).1 = backup;
        // Without the checkpoint only the log shows the restore.
        assert!(machines.machine(1).1.damage("metadata-checkpoint", disk::Damage::FlipBit { position: 0, bit: 0 }));
        machines.restart(&[101, 1]);
        assert_eq!(append().await, 5);
    });
}

#[test]
fn coordinator_removes_offsets_when_one_metadata_update_recreates_their_topic() {
    run(1, || async {
        let settings = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
        let mut machines = Machines::start(&[101], &settings).await;
        let (_, connection) = groups::coordinator(1, "g", None).await;
        assert_eq!(groups::commit(&connection, "g", ("", -1), 505, "").await.0, ErrorCode::None);
        machines.restart(&[2]);
        let other = Cluster::connect(2).await;
        time::sleep(Duration::from_secs(1)).await;
        let coordinator = machines.machine(1).0;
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
