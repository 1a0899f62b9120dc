//! Tests of SASL on the listeners of brokers and controllers. The simulated network has no TLS.

use crate::{
    acls::{acl, create},
    authorization::{AUTHORIZER, error_codes, generated},
    support::{
        CLUSTER, Cluster, RawConnection, batch, create_topic, default_deadline, eventually, leader, metadata, produce,
        run, text,
    },
};
use client::{ClientError, Connection, ConnectionOptions};
use protocol::{
    acl::{AclOperation, ResourceType},
    api::{self, API_TABLE},
    error_code::ErrorCode,
    frame::decode_response,
    internal::BrokerProbeRequest,
    messages::{alter_user_scram_credentials_request::*, *},
    security::ScramMechanism,
};
use runtime::{net::Stream, time};
use security::{ClientSecurity, SecuritySettings, sasl::scram};
use std::time::Duration;

const SCRAM: &str = "SCRAM-SHA-512";

/// Starts a cluster in which every listener has SASL. The PLAIN users are `admin`, `alice` and `bob`, with their names
/// as passwords, and only `admin` is a super user.
pub async fn start(nodes: i32, configs: &[(&str, &str)]) -> (Cluster, Connection) {
    let sasl = [
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        (
            "sasl.jaas.config",
            "M required username=admin password=admin user_admin=admin user_alice=alice user_bob=bob;",
        ),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
        ("super.users", "User:admin"),
        AUTHORIZER,
    ];
    let cluster = Cluster::start_with(nodes, &[&sasl, configs].concat());
    let admin = connect_as("admin", 1).await;
    eventually("all brokers", async || metadata(&admin, &[]).await.brokers.len() == nodes as usize).await;
    (cluster, admin)
}

fn security(mechanism: &str, user: &str, password: &str) -> Option<std::sync::Arc<ClientSecurity>> {
    let jaas = format!("M required username=\"{user}\" password=\"{password}\";");
    let pairs = [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", mechanism), ("sasl.jaas.config", &jaas)];
    ClientSecurity::for_client(&SecuritySettings::new(pairs)).unwrap()
}

pub async fn login(address: &str, mechanism: &str, user: &str, password: &str) -> Result<Connection, ClientError> {
    let security = security(mechanism, user, password);
    Connection::connect(address, ConnectionOptions { security, ..Default::default() }).await
}

/// Connects as a PLAIN user, and retries until the broker serves clients.
pub async fn connect_as(user: &str, id: i32) -> Connection {
    let deadline = default_deadline();
    loop {
        match login(&Cluster::address(id), "PLAIN", user, user).await {
            Ok(connection) => return connection,
            Err(error) => assert!(error.is_retriable() && time::now() < deadline, "{error}"),
        }
        time::sleep(Duration::from_millis(50)).await;
    }
}

fn upsertion(user: &str, password: &str) -> ScramCredentialUpsertion {
    let salted = scram::salted_password(ScramMechanism::Sha512, password, b"salt", 4_096);
    let upsertion = ScramCredentialUpsertion::default().with_name(text(user)).with_mechanism(2).with_iterations(4_096);
    upsertion.with_salt("salt".into()).with_salted_password(salted.into())
}

async fn alter(admin: &Connection, upsertions: Vec<ScramCredentialUpsertion>, deleted: &[&str]) -> Vec<ErrorCode> {
    let deletions =
        deleted.iter().map(|user| ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(2));
    let request =
        AlterUserScramCredentialsRequest::default().with_upsertions(upsertions).with_deletions(deletions.collect());
    error_codes(&admin.call(&request).await.unwrap())
}

async fn is_served(connection: &Connection) -> bool {
    connection.call(&MetadataRequest::default()).await.is_ok()
}

#[test]
fn listener_closes_connection_on_any_other_request_before_authentication() {
    run(1, || async {
        let _cluster = start(1, &[]).await;
        let allowed = [api::API_VERSIONS, api::SASL_HANDSHAKE, api::SASL_AUTHENTICATE];
        let frames =
            API_TABLE.iter().filter(|api| !allowed.contains(&api.key)).map(|api| generated::frame(api, api.max, true));
        let frames = frames.map(|frame| [&(frame.len() as i32).to_be_bytes()[..], &frame].concat());
        for frame in frames.chain([65_537_i32.to_be_bytes().to_vec()]) {
            for address in [Cluster::address(1), Cluster::controller_address(1)] {
                let mut raw = RawConnection::connect(&address).await;
                let started = time::now();
                raw.send(&frame).await;
                assert_eq!(raw.next().await, None, "{address} {frame:?}");
                assert!(started.elapsed() < Duration::from_secs(1), "{address} {frame:?}");
            }
        }
    });
}

#[test]
fn failed_login_looks_the_same_for_known_and_unknown_user() {
    run(2, || async {
        let (_cluster, admin) = start(1, &[("connection.failed.authentication.delay.ms", "700")]).await;
        assert_eq!(alter(&admin, vec![upsertion("alice", "secret")], &[]).await, []);
        for mechanism in ["PLAIN", SCRAM] {
            let mut errors = Vec::new();
            for user in ["alice", "eve"] {
                let started = time::now();
                errors.push(login(&Cluster::address(1), mechanism, user, "guess").await.unwrap_err());
                assert!(started.elapsed() >= Duration::from_millis(700));
            }
            assert!(matches!(errors[0], ClientError::Authentication { .. }) && errors[0] == errors[1], "{errors:?}");
        }
        let disabled = login(&Cluster::address(1), "SCRAM-SHA-256", "alice", "secret").await.unwrap_err();
        assert!(disabled.to_string().ends_with("use PLAIN or SCRAM-SHA-512"), "{disabled}");
    });
}

#[test]
fn scram_session_survives_new_password_but_not_deletion() {
    run(3, || async {
        let (mut cluster, admin) = start(1, &[("metadata.log.max.record.bytes.between.snapshots", "100")]).await;
        let user = "a,b=c";
        let address = Cluster::address(1);
        assert_eq!(alter(&admin, vec![upsertion(user, "one")], &[]).await, []);
        let busy = login(&address, SCRAM, user, "one").await.unwrap();
        let idle = login(&address, SCRAM, user, "one").await.unwrap();
        alter(&admin, vec![upsertion(user, "two")], &[]).await;
        assert!(is_served(&busy).await && login(&address, SCRAM, user, "one").await.is_err());
        alter(&admin, Vec::new(), &[user]).await;
        assert!(!is_served(&busy).await);
        alter(&admin, vec![upsertion(user, "three")], &[]).await;
        assert!(!is_served(&idle).await, "a new user of the same name does not inherit the session");

        cluster.stop(1).await;
        cluster.boot(1);
        let described =
            connect_as("admin", 1).await.call(&DescribeUserScramCredentialsRequest::default()).await.unwrap();
        assert_eq!(
            (described.results[0].user.as_str(), described.results[0].credential_infos[0].iterations),
            (user, 4_096)
        );
        assert!(is_served(&login(&address, SCRAM, user, "three").await.unwrap()).await);
    });
}

#[test]
fn restarted_controller_admits_no_user_or_acl_that_was_revoked_while_it_was_down() {
    run(10, || async {
        let configs = [("super.users", "User:admin;User:carol"), ("allow.everyone.if.no.acl.found", "true")];
        let (mut cluster, admin) = start(3, &configs).await;
        let address = Cluster::controller_address(3);
        let describes = async |mechanism, user| {
            let Ok(connection) = login(&address, mechanism, user, user).await else { return false };
            let response = connection.call(&DescribeClusterRequest::default().with_endpoint_type(2)).await;
            response.is_ok_and(|response| response.error_code == 0)
        };
        alter(&admin, vec![upsertion("carol", "carol")], &[]).await;
        eventually("both users", async || describes(SCRAM, "carol").await && describes("PLAIN", "bob").await).await;
        cluster.stop(3).await;
        assert_eq!(alter(&admin, Vec::new(), &["carol"]).await, []);
        // The first ACL of the cluster closes it to all other users.
        assert_eq!(create(&admin, vec![acl(AclOperation::Alter, ResourceType::Cluster, "kafka-cluster")]).await, []);
        cluster.power_off(1);
        cluster.power_off(2);
        cluster.boot(3);
        eventually("a super user", async || describes("PLAIN", "admin").await).await;
        assert!(!describes(SCRAM, "carol").await && !describes("PLAIN", "bob").await);
        cluster.boot(1);
        eventually("the new ACL", async || describes("PLAIN", "alice").await).await;
        assert!(!describes(SCRAM, "carol").await && !describes("PLAIN", "bob").await);
    });
}

#[test]
fn client_id_of_node_does_not_let_user_probe_broker() {
    run(11, || async {
        let _cluster = start(1, &[]).await;
        for (user, is_answered) in [("admin", true), ("bob", false)] {
            let client_id = "controller-1-probe".to_owned();
            let security = security("PLAIN", user, user);
            let options = ConnectionOptions { client_id, security, ..Default::default() };
            let connection = Connection::connect(&Cluster::address(1), options).await.unwrap();
            let cluster_id = CLUSTER.to_owned();
            let probe = BrokerProbeRequest { cluster_id, controller_id: protocol::ids::BrokerId(1) };
            assert_eq!(connection.call(&probe).await.is_ok(), is_answered, "{user}");
        }
    });
}

#[test]
fn running_producer_keeps_its_records_while_its_user_is_briefly_deleted() {
    run(9, || async {
        let (_cluster, admin) = start(1, &[("allow.everyone.if.no.acl.found", "true")]).await;
        create_topic(&admin, "orders", 1, 1, &[]).await;
        alter(&admin, vec![upsertion("carol", "secret")], &[]).await;
        let mut options = client::ClusterOptions::new(vec![Cluster::address(1)]);
        options.connection.security = security(SCRAM, "carol", "secret");
        let producer = client::Producer::new(client::Cluster::new(options), Default::default());
        let send = async || producer.send("orders", None, Default::default()).await;
        send().await.unwrap();
        alter(&admin, Vec::new(), &["carol"]).await;
        let restore = async {
            time::sleep(Duration::from_secs(5)).await;
            alter(&admin, vec![upsertion("carol", "secret")], &[]).await
        };
        futures_util::future::join(send(), restore).await.0.unwrap();
    });
}

#[test]
fn controller_rejects_invalid_scram_changes_and_alters_nothing_of_that_user() {
    run(4, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let valid = upsertion("carol", "secret");
        for (upsertions, deleted, error) in [
            (vec![valid.clone().with_name(text(""))], &[][..], ErrorCode::UnacceptableCredential),
            (vec![valid.clone().with_iterations(4_095)], &[], ErrorCode::UnacceptableCredential),
            (vec![valid.clone().with_iterations(16_385)], &[], ErrorCode::UnacceptableCredential),
            (vec![valid.clone().with_mechanism(1)], &[], ErrorCode::UnacceptableCredential),
            (vec![valid.clone(), valid.clone().with_mechanism(3)], &[], ErrorCode::UnsupportedSaslMechanism),
            (vec![valid.clone(), valid.clone()], &[], ErrorCode::DuplicateResource),
            (Vec::new(), &["carol"], ErrorCode::ResourceNotFound),
        ] {
            assert_eq!(alter(&admin, upsertions, deleted).await, [error]);
        }
    });
}

#[test]
fn clients_and_nodes_reauthenticate_without_failing_request() {
    run(5, || async {
        let (_cluster, admin) = start(3, &[("connections.max.reauth.ms", "2000")]).await;
        create_topic(&admin, "orders", 1, 3, &[("min.insync.replicas", "3")]).await;
        let to_leader = connect_as("admin", leader(&admin, "orders", 0).await).await;
        time::sleep(Duration::from_secs(1)).await;
        for offset in 0..200 {
            let response = produce(&to_leader, "orders", 0, batch(&["a"]), -1).await;
            assert_eq!((response.error_code, response.base_offset), (0, offset));
            time::sleep(Duration::from_millis(30)).await;
        }
    });
}

pub async fn authenticate(raw: &mut RawConnection, token: &'static str) -> SaslAuthenticateResponse {
    raw.send_request(1, 1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
    raw.next().await.unwrap();
    raw.send_request(2, 2, &SaslAuthenticateRequest::default().with_auth_bytes(token.into())).await;
    decode_response::<SaslAuthenticateRequest>(2, raw.next().await.unwrap()).unwrap()
}

async fn is_raw_served(raw: &mut RawConnection) -> bool {
    raw.send_request(3, 12, &MetadataRequest::default()).await;
    raw.next().await.is_some()
}

#[test]
fn session_ends_when_it_expires_or_reauthenticates_as_other_user() {
    run(6, || async {
        let _cluster = start(1, &[("listener.name.plaintext.plain.connections.max.reauth.ms", "5000")]).await;
        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        assert_eq!(authenticate(&mut raw, "\0alice\0alice").await.session_lifetime_ms, 5_000);
        assert!(is_raw_served(&mut raw).await);
        time::sleep(Duration::from_secs(5)).await;
        assert!(!is_raw_served(&mut raw).await);

        let mut raw = RawConnection::connect(&Cluster::address(1)).await;
        authenticate(&mut raw, "\0alice\0alice").await;
        assert_eq!(error_codes(&authenticate(&mut raw, "\0admin\0admin").await), [ErrorCode::SaslAuthenticationFailed]);
        assert_eq!(raw.next().await, None);
    });
}

#[test]
fn client_of_handshake_version_0_authenticates_with_bare_tokens() {
    run(7, || async {
        let _cluster = start(1, &[]).await;
        for (token, is_valid) in [("\0\0\0\x08\0bob\0bob", true), ("\0\0\0\x08\0bob\0bad", false)] {
            let mut raw = RawConnection::connect(&Cluster::address(1)).await;
            raw.send_request(1, 0, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
            raw.next().await.unwrap();
            raw.send(token.as_bytes()).await;
            assert_eq!(raw.next().await.is_some() && is_raw_served(&mut raw).await, is_valid);
        }
    });
}

#[test]
fn stalled_handshakes_are_replaced_and_do_not_lock_client_out() {
    run(8, || async {
        let _cluster = start(1, &[]).await;
        let mut oldest = RawConnection::connect(&Cluster::address(1)).await;
        let mut stalled = Vec::new();
        let started = time::now();
        for _ in 0..1_030 {
            stalled.push(Stream::connect(&Cluster::address(1)).await.unwrap());
        }
        assert!(is_served(&login(&Cluster::address(1), "PLAIN", "bob", "bob").await.unwrap()).await);
        assert_eq!(oldest.next().await, None);
        assert!(started.elapsed() < Duration::from_secs(20), "the timeout of 30 s has closed it");
    });
}
