use super::*;
use crate::Mechanism;
use runtime::task::block_on_real;
use std::{
    io::{Read, Write},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
};

fn plan(spec: ClusterSpec) -> ClusterPlan {
    ClusterPlan {
        spec,
        ports: PortChoice::Free,
        security: SecurityFlags::default(),
        has_proxy: false,
        external: None,
        kafka: None,
    }
}

fn create(plan: &ClusterPlan) -> (tempfile::TempDir, LocalCluster) {
    let folder = tempfile::tempdir().unwrap();
    let cluster = block_on_real(LocalCluster::create(folder.path(), plan)).unwrap();
    (folder, cluster)
}

fn properties(cluster: &LocalCluster, id: i32) -> SortedMap<String, String> {
    cluster.read_properties(id).unwrap().into_iter().collect()
}

#[test]
fn nodes_get_unique_ports() {
    for (brokers, controllers, combined) in [(1, 1, true), (9, 9, true), (3, 3, false), (2, 5, false)] {
        for ports in [PortChoice::Base(9092), PortChoice::Free] {
            let spec = ClusterSpec { brokers, controllers, combined, ..ClusterSpec::default() };
            let nodes = spec.nodes().into_iter().map(|id| LocalNode::of(&spec, id)).collect();
            let mut cluster = LocalCluster { nodes, ..LocalCluster::default() };
            cluster.assign_ports(ports, true).unwrap();
            let all = cluster.nodes.iter().flat_map(|node| node.advertised_ports().chain(node.listening_ports()));
            let all: Vec<u16> =
                all.chain([cluster.control_port, cluster.console_port(), cluster.registry_port()]).collect();
            assert_eq!(SortedSet::from_iter(&all).len(), all.len(), "{all:?}");
            assert_eq!(cluster.shape(), spec);
        }
    }
}

#[test]
fn node_behind_proxy_has_no_tls_and_advertises_ports_of_proxy() {
    let security = SecurityFlags { tls: true, sasl: Some(Mechanism::Plain) };
    let spec = ClusterSpec { brokers: 4, racks: vec!["a".into(), "b".into()], ..ClusterSpec::default() };
    let (_folder, cluster) = create(&ClusterPlan { security, has_proxy: true, ..plan(spec) });
    let first = properties(&cluster, 1);
    let last = properties(&cluster, 4);
    let port = cluster.nodes[0].controller_port;
    let protocols = "SASL_PLAINTEXT:SASL_PLAINTEXT,REPLICATION:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    assert_eq!(first["listener.security.protocol.map"], protocols);
    assert!(first["advertised.listeners"].ends_with(&format!("CONTROLLER://127.0.0.1:{port}")), "{first:?}");
    assert!(first["listeners"].ends_with(&format!("CONTROLLER://127.0.0.1:{}", port + 4)), "{first:?}");
    assert_eq!([&last["process.roles"], &last["broker.rack"]], ["broker", "b"]);
    assert!(!last["controller.quorum.voters"].contains("4@"), "{last:?}");
}

#[test]
fn cluster_leaves_no_file_when_port_is_in_use() {
    let folder = tempfile::tempdir().unwrap();
    // An ephemeral port of macOS may leave no room for the node's higher ports, and its neighbours are often in use.
    let taken = (10_000..11_000).step_by(10).find_map(|port| TcpListener::bind(("127.0.0.1", port)).ok()).unwrap();
    let port = taken.local_addr().unwrap().port();
    let spec = ClusterSpec { brokers: 1, ..ClusterSpec::default() };
    let path = folder.path();
    let plan = ClusterPlan { ports: PortChoice::Base(port), ..plan(spec) };
    let error = block_on_real(LocalCluster::create(path, &plan)).unwrap_err();
    assert!(
        error.message.starts_with(&format!("port {port} of node 1 is in use")) && path.read_dir().unwrap().count() == 0,
        "{error}"
    );
}

#[test]
fn added_broker_has_properties_of_first_and_fills_emptiest_rack() {
    let spec = ClusterSpec { racks: vec!["a".into(), "b".into()], combined: false, ..ClusterSpec::default() };
    let (folder, mut cluster) = create(&plan(spec));
    cluster.set_properties(&[("num.partitions".to_owned(), "7".to_owned())].into()).unwrap();
    cluster.add_broker(None).unwrap();
    let added = properties(&cluster, 4);
    assert_eq!([&added["num.partitions"], &added["broker.rack"], &added["node.id"]], ["7", "b", "4"]);
    let reopened = LocalCluster::open(folder.path()).unwrap();
    assert_eq!(reopened.ids(), [1, 2, 3, 4, 101, 102, 103]);
    assert_eq!(reopened.resolve(&NodeSelector::Rack("b".into()), &ClusterView::default()), Ok(vec![2, 4, 102]));
}

#[test]
fn delete_keeps_files_of_user() {
    let (folder, cluster) = create(&plan(ClusterSpec::default()));
    fs::write(folder.path().join("notes"), "mine").unwrap();
    cluster.delete().unwrap();
    let left: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["notes"]);
}

/// Makes `folder` a repository, and returns the files that `git add` would take.
fn untracked_files(folder: &Path) -> Vec<String> {
    let git = |arguments: &str| {
        let mut git = Command::new("git");
        git.current_dir(folder).env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
        let output = git.args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    git("init --quiet");
    git("ls-files --others --exclude-per-directory=.gitignore").lines().map(str::to_owned).collect()
}

fn create_with_secrets_and_data(folder: &Path) -> LocalCluster {
    let security = SecurityFlags { tls: true, sasl: Some(Mechanism::Plain) };
    let plan = ClusterPlan { security, ..plan(ClusterSpec::default()) };
    let mut cluster = block_on_real(LocalCluster::create(folder, &plan)).unwrap();
    cluster.add_broker(None).unwrap();
    fs::write(folder.join("objects/segment"), "records").unwrap();
    cluster
}

#[test]
fn git_ignores_cluster_but_not_file_that_user_adds() {
    let folder = tempfile::tempdir().unwrap();
    create_with_secrets_and_data(folder.path());
    fs::write(folder.path().join(detached::LOG_FILE), "started").unwrap();
    fs::write(folder.path().join("notes"), "mine").unwrap();
    assert_eq!(untracked_files(folder.path()), ["notes"]);
}

#[test]
fn git_ignores_secrets_and_data_in_directory_of_user() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(".gitignore"), "/target\n").unwrap();
    let cluster = create_with_secrets_and_data(folder.path());
    assert_eq!(untracked_files(folder.path()), [".gitignore", STATE_FILE]);

    cluster.delete().unwrap();
    assert_eq!(fs::read_to_string(folder.path().join(".gitignore")).unwrap(), "/target\n");
}

#[test]
fn paths_of_cluster_are_found_only_with_its_state_file() {
    let (folder, _cluster) = create(&plan(ClusterSpec::default()));
    assert!(LocalCluster::paths_in(folder.path()).contains(&folder.path().join("node-3")));

    fs::write(folder.path().join(STATE_FILE), r#"{"nodes": []}"#).unwrap();
    assert!(LocalCluster::paths_in(folder.path()).is_empty());
}

#[test]
fn cluster_is_not_created_over_directory_that_it_would_delete() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("node-2")).unwrap();
    let error = block_on_real(LocalCluster::create(folder.path(), &plan(ClusterSpec::default()))).unwrap_err();
    assert!(error.message.contains("node-2 is in the way"), "{error}");
}

#[test]
fn paths_follow_moved_cluster_and_keep_directory_that_user_chose() {
    let security = SecurityFlags { tls: true, sasl: None };
    let (old, cluster) = create(&ClusterPlan { security, ..plan(ClusterSpec::default()) });
    let new = tempfile::tempdir();
    let edited = files::read_text(&cluster.properties_file(2)).unwrap() + "log.dirs=/large/disk\n";
    fs::write(cluster.properties_file(2), edited).unwrap();
    let path = new.as_ref().unwrap().path().canonicalize().unwrap().join("moved");
    fs::rename(old.path(), &path).unwrap();
    let mut moved = LocalCluster::open(&path).unwrap();
    moved.set_properties(&[("num.partitions".to_owned(), "7".to_owned())].into()).unwrap();
    moved.move_to(PortChoice::Free, true).unwrap();
    let first = properties(&moved, 1);
    assert!(["log.dirs", "ssl.keystore.location"].iter().all(|key| Path::new(&first[*key]).starts_with(&path)));
    assert_eq!(properties(&moved, 2)["log.dirs"], "/large/disk");
}

#[test]
fn copy_is_refused_while_it_shares_log_directory_with_original() {
    let (old, cluster) = create(&plan(ClusterSpec::default()));
    let new = tempfile::tempdir().unwrap();
    cluster.set_properties(&[("log.dirs".to_owned(), "/large/disk".to_owned())].into()).unwrap();
    let copy = new.path().join("copy");
    for name in (1..=3).map(|id| format!("node-{id}/server.properties")).chain([STATE_FILE.to_owned()]) {
        files::write(&copy.join(&name), &files::read_text(&old.path().join(&name)).unwrap()).unwrap();
    }
    assert!(LocalCluster::open(&copy).unwrap_err().message.contains("uses /large/disk too"));
    drop(old);
    assert!(LocalCluster::open(&copy).is_ok());
}

#[test]
fn no_signal_goes_to_other_process_that_has_pid_of_node_or_supervisor() {
    let (_folder, cluster) = create(&plan(ClusterSpec::default()));
    let mut editor = Command::new("sh");
    editor.args(["-c", "echo; read line"]).arg(cluster.properties_file(1));
    let mut editor = editor.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    editor.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    fs::write(cluster.node_folder(1).join("pid"), editor.id().to_string()).unwrap();
    assert_eq!([cluster.signal(1, rustix::process::Signal::KILL), cluster.resume(1)], [false; 2]);

    // A supervisor in another PID namespace holds the lock, and has the same process id there.
    let mut address = fs::File::create(cluster.folder().join(detached::ADDRESS_FILE)).unwrap();
    address.lock().unwrap();
    write!(address, r#"{{"address":"http://localhost:1","pid":{}}}"#, editor.id()).unwrap();
    let started = block_on_real(detached::ensure_running(&cluster)).map(drop);
    for error in [started.unwrap_err(), detached::stop(&cluster).unwrap_err()] {
        assert!(error.message.contains("in another container"), "{error}");
    }
    editor.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert!(editor.wait().unwrap().success());
}

#[test]
fn cluster_is_neither_started_nor_stopped_while_unseen_node_locks_its_directory() {
    let (_folder, cluster) = create(&plan(ClusterSpec::default()));
    let lock = cluster.lock_node_folder(2).unwrap();
    let started = block_on_real(detached::ensure_running(&cluster)).map(drop);
    for error in [started.unwrap_err(), detached::stop(&cluster).unwrap_err()] {
        assert!(error.message.starts_with("node 2 ") && error.message.contains("in another container"), "{error}");
    }
    drop(lock);
    detached::stop(&cluster).unwrap();
}

#[test]
fn property_is_rejected_when_it_is_managed_mistyped_or_invalid() {
    let error = |key, value| check_property(key, value).unwrap_err().message;
    assert_eq!(error("log.dirs", "/a"), "a local cluster chooses log.dirs for each node: omit it");
    assert!(error("num.partition", "3").ends_with("did you mean 'num.partitions'?"));
    assert!(error("num.partitions", "many").contains("num.partitions"));
}

fn is_private(path: &Path) -> bool {
    path.metadata().unwrap().permissions().mode() & 0o077 == 0
}

fn open_to_all(path: &Path) {
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn directory_is_closed_to_other_users_unless_it_has_files_of_the_user() {
    let (folder, mut cluster) = create(&plan(ClusterSpec::default()));
    let added = cluster.add_broker(None).unwrap().id;
    let data = [cluster.node_folder(1), cluster.node_folder(added), folder.path().join("objects")];
    assert!(is_private(folder.path()) && data.iter().all(|path| is_private(path)));

    for has_other_file in [false, true] {
        open_to_all(folder.path());
        for path in &data {
            open_to_all(path);
        }
        if has_other_file {
            fs::write(folder.path().join("notes.txt"), "").unwrap();
        }
        assert_eq!(cluster.close_to_other_users(), Ok(true));
        assert!(data.iter().all(|path| is_private(path)));
        assert_eq!(is_private(folder.path()), !has_other_file);
    }
}

#[test]
fn nodes_of_stored_cluster_with_sasl_begin_to_log_in_like_those_of_new_one() {
    let security = SecurityFlags { tls: false, sasl: Some(Mechanism::Scram) };
    let (folder, mut cluster) = create(&ClusterPlan { security, has_proxy: true, ..plan(ClusterSpec::default()) });
    let of_new = properties(&cluster, 1);
    let protocols = "SASL_PLAINTEXT:SASL_PLAINTEXT,REPLICATION:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    assert_eq!(of_new["listener.security.protocol.map"], protocols);
    assert_eq!(of_new["super.users"], "User:admin;User:node");

    cluster.nodes_log_in = false;
    for node in &cluster.nodes {
        let mut stored = properties(&cluster, node.id);
        stored.retain(|key, _| !key.contains("controller.sasl") && key != "sasl.mechanism.controller.protocol");
        stored.insert("super.users".into(), "User:admin;User:node;User:ANONYMOUS".into());
        cluster.write_properties(node, stored).unwrap();
    }
    cluster.save().unwrap();
    assert!(properties(&cluster, 1)["listener.security.protocol.map"].ends_with(":PLAINTEXT,CONTROLLER:PLAINTEXT"));

    assert_eq!(LocalCluster::open(folder.path()).unwrap().close_to_other_users(), Ok(true));
    assert_eq!(properties(&cluster, 1), of_new);
    assert!(LocalCluster::open(folder.path()).unwrap().nodes_log_in);
}
