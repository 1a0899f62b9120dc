//! Tests of client quotas. Their times are simulated, and therefore exact.

use crate::{
    authentication::{connect_as, start},
    authorization::error_codes,
    data::fetch_request,
    support::{Cluster, batch, create_topic, eventually, list_offset, produce, produce_request, run, text},
};
use client::{Connection, ConnectionOptions};
use protocol::{
    error_code::ErrorCode,
    messages::{alter_client_quotas_request::*, describe_client_quotas_request::ComponentData, *},
};
use runtime::time;
use std::time::Duration;

const OPEN: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");
/// A client may use the quota of one second at once.
const SHORT_BURST: (&str, &str) = ("quota.window.num", "2");

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

async fn set(admin: &Connection, entity: Entity<'_>, key: &str, value: Option<f64>) -> Vec<ErrorCode> {
    let part = |(kind, name): &(&str, Option<&str>)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    let operation = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.iter().map(part).collect()).with_ops(vec![operation]);
    error_codes(&admin.call(&AlterClientQuotasRequest::default().with_entries(vec![entry])).await.unwrap())
}

async fn start_with_topic() -> (Cluster, Connection, protocol::ids::TopicId) {
    let (cluster, admin) = start(1, &[OPEN, SHORT_BURST]).await;
    let id = create_topic(&admin, "orders", 1, 1, &[]).await;
    eventually("the leader", async || list_offset(&admin, "orders", -1, 5).await.0 == 0).await;
    (cluster, admin, id)
}

/// Produces about 10,000 bytes, and returns the throttle time in milliseconds.
async fn write(connection: &Connection) -> i32 {
    let response =
        connection.call_at(9, &produce_request("orders", 0, batch(&[&"x".repeat(9_900)]), -1)).await.unwrap();
    assert_eq!(error_codes(&response), []);
    response.throttle_time_ms
}

#[test]
fn producer_that_ignores_throttle_time_is_held_to_its_quota_and_loses_nothing() {
    run(1, || async {
        let (_cluster, admin, _) = start_with_topic().await;
        set(&admin, &[("user", Some("alice"))], "producer_byte_rate", Some(10_000.0)).await;
        let alice = connect_as("alice", 1).await;
        let started = time::now();
        let throttle_times = futures_util::future::join_all((0..12).map(|_| write(&alice))).await;
        assert!((9_500..10_500).contains(&started.elapsed().as_millis()), "{:?}", started.elapsed());
        assert!(throttle_times[2..].iter().all(|millis| (900..1_100).contains(millis)), "{throttle_times:?}");
        assert_eq!((list_offset(&admin, "orders", -1, 5).await, write(&admin).await), ((0, 12), 0));

        set(&admin, &[("user", Some("alice"))], "producer_byte_rate", None).await;
        assert_eq!([write(&alice).await, write(&alice).await, write(&alice).await], [0; 3]);
    });
}

#[test]
fn most_specific_quota_applies_and_default_is_not_shared() {
    run(2, || async {
        let (_cluster, admin, _) = start_with_topic().await;
        let client = ("client-id", Some("gregor"));
        let alice = ("user", Some("alice"));
        let by_precedence: [Entity<'_>; 4] =
            [&[alice, client], &[alice], &[("user", None), ("client-id", None)], &[client]];
        for (seconds, entity) in (2..).zip(by_precedence) {
            assert_eq!(set(&admin, entity, "producer_byte_rate", Some(f64::from(10_000 / seconds))).await, []);
        }
        let users = ComponentData::default().with_entity_type(text("user")).with_match_type(2).with_match(None);
        for (strict, count) in [(false, 3), (true, 1)] {
            let request =
                DescribeClientQuotasRequest::default().with_components(vec![users.clone()]).with_strict(strict);
            assert_eq!(admin.call(&request).await.unwrap().entries.unwrap().len(), count);
        }
        for (seconds, entity) in (2..).zip(by_precedence) {
            if seconds == 4 {
                write(&connect_as("bob", 1).await).await;
            }
            assert_eq!((write(&connect_as("alice", 1).await).await + 500) / 1_000, seconds - 1, "{entity:?}");
            time::sleep(Duration::from_secs(10)).await;
            set(&admin, entity, "producer_byte_rate", None).await;
        }
    });
}

#[test]
fn denied_produce_uses_quota_of_its_user_but_not_that_of_its_client_id() {
    run(10, || async {
        let (_cluster, admin) = start(1, &[SHORT_BURST]).await;
        let request = produce_request("orders", 0, batch(&[&"x".repeat(9_900)]), -1);
        for (entity, is_throttled) in [(("client-id", None), false), (("user", None), true)] {
            set(&admin, &[entity], "producer_byte_rate", Some(1_000.0)).await;
            let response = connect_as("bob", 1).await.call_at(9, &request).await.unwrap();
            assert_eq!(error_codes(&response), [ErrorCode::TopicAuthorizationFailed]);
            assert_eq!(response.throttle_time_ms > 0, is_throttled, "{entity:?}");
        }
    });
}

#[test]
fn throttled_consumer_gets_no_records_from_new_connection() {
    run(3, || async {
        let (_cluster, admin, id) = start_with_topic().await;
        produce(&admin, "orders", 0, batch(&[&"x".repeat(9_900)]), -1).await;
        set(&admin, &[("user", None)], "consumer_byte_rate", Some(1_000.0)).await;
        let fetch = async || {
            let response = connect_as("alice", 1).await.call(&fetch_request("orders", id, 0, 1, 0)).await.unwrap();
            let has_records = response.responses[0].partitions[0].records.as_ref().is_some_and(|it| !it.is_empty());
            (has_records, (response.throttle_time_ms + 500) / 1_000)
        };
        assert_eq!([fetch().await, fetch().await], [(true, 9), (false, 9)]);
        time::sleep(Duration::from_secs(9)).await;
        assert!(fetch().await.0);
    });
}

#[test]
fn request_timeout_starts_after_throttle_time() {
    run(9, || async {
        let (_cluster, admin, _) = start_with_topic().await;
        set(&admin, &[("user", Some("alice"))], "producer_byte_rate", Some(1_000.0)).await;
        let alice = connect_as("alice", 1).await;
        let throttle_time_ms = write(&alice).await;
        let request = MetadataRequest::default();
        let timeout = Duration::from_secs(1);
        assert!(alice.call_with_timeout(&request, timeout).await.is_err(), "the broker has muted the connection");
        alice.throttle(throttle_time_ms);
        alice.call_with_timeout(&request, timeout).await.unwrap();
    });
}

#[test]
fn waiting_fetches_share_one_quota() {
    run(7, || async {
        let (_cluster, admin, id) = start_with_topic().await;
        set(&admin, &[("user", None)], "consumer_byte_rate", Some(1_000.0)).await;
        let request = fetch_request("orders", id, 0, 1, 20_000);
        let mut waiting = Vec::new();
        for _ in 0..5 {
            waiting.push(connect_as("alice", 1).await.submit(13, &request, Duration::from_secs(30)).unwrap().wait());
        }
        time::sleep(Duration::from_secs(1)).await;
        write(&admin).await;
        let responses = futures_util::future::try_join_all(waiting).await.unwrap();
        let records = responses.iter().flat_map(|response| &response.responses[0].partitions[0].records);
        assert_eq!(records.filter(|records| !records.is_empty()).count(), 1);
    });
}

#[test]
fn controller_rejects_topics_beyond_mutation_quota_and_only_throttles_old_client() {
    run(4, || async {
        let (_cluster, admin) = start(1, &[OPEN, ("controller.quota.window.num", "1")]).await;
        set(&admin, &[("user", Some("alice"))], "controller_mutation_rate", Some(1.0)).await;
        let create = async |version, names: [&str; 2]| {
            let topic =
                create_topics_request::CreatableTopic::default().with_num_partitions(4).with_replication_factor(1);
            let request = CreateTopicsRequest::default()
                .with_topics(names.map(|it| topic.clone().with_name(topic_name(it))).into());
            let response = connect_as("alice", 1).await.call_at(version, &request).await.unwrap();
            (error_codes(&response), (response.throttle_time_ms + 500) / 1_000)
        };
        let invalid = ErrorCode::InvalidTopicException;
        assert_eq!(create(5, ["?", "!"]).await, (vec![invalid; 2], 0), "failed creations are not charged");
        assert_eq!(create(7, ["a", "b"]).await, (vec![ErrorCode::ThrottlingQuotaExceeded], 3));
        assert_eq!(create(5, ["b", "c"]).await, (Vec::new(), 11));
        let missing = metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name("missing")));
        let request = MetadataRequest::default().with_topics(Some(vec![missing]));
        assert_eq!(connect_as("alice", 1).await.call(&request).await.unwrap().throttle_time_ms, 0);
    });
}

#[test]
fn creation_that_times_out_stays_charged() {
    run(8, || async {
        let (_cluster, admin) = start(3, &[OPEN, ("controller.quota.window.num", "1")]).await;
        set(&admin, &[("user", Some("alice"))], "controller_mutation_rate", Some(1.0)).await;
        let alice = connect_as("alice", 1).await;
        for (name, timeout_ms, error) in
            [("a", 0, ErrorCode::RequestTimedOut), ("b", 5_000, ErrorCode::ThrottlingQuotaExceeded)]
        {
            let topic = create_topics_request::CreatableTopic::default().with_name(topic_name(name));
            let topics = vec![topic.with_num_partitions(9).with_replication_factor(1)];
            let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms);
            assert_eq!(error_codes(&alice.call(&request).await.unwrap()), [error]);
        }
    });
}

#[test]
fn broker_closes_connections_beyond_rate_of_address() {
    run(5, || async {
        let _cluster = Cluster::start_with(1, &[SHORT_BURST]);
        set(&Cluster::connect(1).await, &[("ip", None)], "connection_creation_rate", Some(2.0)).await;
        let mut accepted = 0;
        for _ in 0..10 {
            accepted +=
                i32::from(Connection::connect(&Cluster::address(1), ConnectionOptions::default()).await.is_ok());
        }
        assert_eq!(accepted, 3);
        time::sleep(Duration::from_secs(1)).await;
        Connection::connect(&Cluster::address(1), ConnectionOptions::default()).await.unwrap();
    });
}

#[test]
fn controller_rejects_invalid_quotas() {
    run(6, || async {
        let _cluster = Cluster::start(1);
        let admin = Cluster::connect(1).await;
        let user = ("user", Some("a"));
        let ip = ("ip", Some("10.0.0.9"));
        let invalid: [(Entity<'_>, &str, f64); 8] = [
            (&[], "producer_byte_rate", 1.0),
            (&[user, user], "producer_byte_rate", 1.0),
            (&[user, ip], "connection_creation_rate", 1.0),
            (&[("ip", Some("host"))], "connection_creation_rate", 1.0),
            (&[ip], "producer_byte_rate", 1.0),
            (&[user], "producer_byte_rate", 1.5),
            (&[user], "request_percentage", 0.0),
            (&[user], "request_percentage", f64::NAN),
        ];
        for (entity, key, value) in invalid {
            assert_eq!(
                set(&admin, entity, key, Some(value)).await,
                [ErrorCode::InvalidRequest],
                "{entity:?} {key} {value}"
            );
        }

        let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("a")));
        let operation = OpData::default().with_key(text("request_percentage")).with_value(9.0);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![operation]);
        let repeated = AlterClientQuotasRequest::default().with_entries(vec![entry; 2]);
        assert_eq!(error_codes(&admin.call(&repeated).await.unwrap()), [ErrorCode::InvalidRequest; 2]);
    });
}
