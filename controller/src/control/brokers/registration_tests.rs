//! Tests of the validation of broker registrations, and of what they reveal about the metadata log.

use super::*;
use crate::control::fixture::{Fixture, TIMEOUT};
use crate::control::operations::Bootstrap;
use protocol::ids::{ProducerId, TermId};
use protocol::internal::heartbeat_age;
use protocol::messages::StrBytes;
use std::time::Duration;
use uuid::Uuid;

#[test]
fn registration_accepts_broker_zero_unless_directory_is_reserved_or_broker_uses_zookeeper() {
    let mut fixture = Fixture::new(&[]);
    let request = fixture.registration(0, 1, None).with_log_dirs(vec![Uuid::from_u128(100)]);
    for (request, code) in [
        (request.clone().with_is_migrating_zk_broker(true), ErrorCode::BrokerIdNotRegistered),
        (request.clone().with_log_dirs(vec![Uuid::from_u128(99)]), ErrorCode::InvalidRegistration),
        (request, ErrorCode::None),
    ] {
        assert_eq!(fixture.decide(request).error_code, code.code());
    }
}

#[test]
fn repeated_registration_is_recorded_when_rack_directories_or_features_differ() {
    let changes: [fn(&mut BrokerRegistrationRequest); 3] = [
        |request| request.rack = Some(StrBytes::from_static_str("east")),
        |request| request.log_dirs.push(Uuid::from_u128(2_001)),
        |request| request.features[0].max_supported_version += 1,
    ];
    for change in changes {
        let mut fixture = Fixture::with_brokers(&[], 1);
        let mut request = fixture.registration(1, 1, None);
        change(&mut request);
        fixture.decide(request);
        assert_eq!(fixture.records.iter().map(Record::name).collect::<Vec<_>>(), ["RegisterBroker"]);
    }
}

#[test]
fn registration_response_has_heartbeat_age_only_for_duplicate() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.wait(40);
    assert_eq!(heartbeat_age(&fixture.register(1, 2, None)), Some(Duration::from_millis(40)));
    assert_eq!(heartbeat_age(&fixture.register(1, 1, None)), None);
}

/// Returns a checkpoint without a quorum id that is ahead of every fixture's metadata.
fn lost_checkpoint() -> MetadataCheckpoint {
    MetadataCheckpoint { next_producer_id: ProducerId(5_000), ..MetadataCheckpoint::default() }
}

#[test]
fn registration_without_quorum_id_fails_only_when_broker_cannot_have_followed_this_quorum() {
    for (case, broker_id, checkpoint, code) in [
        ("another quorum", 2, lost_checkpoint(), ErrorCode::InconsistentClusterId),
        ("a new broker", 2, MetadataCheckpoint::default(), ErrorCode::None),
        ("a registered directory", 1, lost_checkpoint(), ErrorCode::None),
    ] {
        let mut fixture = Fixture::new(&[]);
        fixture.image = Image::default();
        fixture.control.begin_term(TermId(1));
        fixture.decide(Bootstrap);
        fixture.register(1, 1, None);
        fixture.send_heartbeat(1);
        fixture.topic("orders", &[&[1]], &[]);
        let mut request = fixture.registration(broker_id, 1, None);
        checkpoint.add_to(&mut request);
        assert_eq!(fixture.decide(request).error_code, code.code(), "{case}");
    }
}

#[test]
fn registration_without_quorum_id_starts_restart_grace_period_only_when_accepted() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let mut request = fixture.registration(1, 2, None);
    lost_checkpoint().add_to(&mut request);
    for is_accepted in [false, true] {
        assert_eq!(fixture.decide(request.clone()).error_code == 0, is_accepted);
        assert_eq!(fixture.control.recoveries.are_brokers_restarting(fixture.now), is_accepted);
        fixture.wait(TIMEOUT);
    }
}

#[test]
fn cordon_survives_restart_and_snapshot_until_broker_lifts_it() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    fixture.topic("orders", &[&[2]], &[]);
    let all = fixture.registration(1, 1, None).log_dirs;
    fixture.send(fixture.heartbeat_request(1).with_cordoned_log_dirs(Some(all)));
    fixture.restart(1, 2, None);
    assert_eq!(Image::decode(&fixture.image.encode()).unwrap(), fixture.image);
    assert_eq!(fixture.reassign("orders", Some(&[1]), true).0, ErrorCode::InvalidReplicaAssignment);
    fixture.send(fixture.heartbeat_request(1).with_cordoned_log_dirs(Some(Vec::new())));
    assert_eq!(fixture.reassign("orders", Some(&[1]), true).0, ErrorCode::None);
}

#[test]
fn cordon_is_not_stored_before_its_metadata_version() {
    let mut fixture = Fixture::with_brokers(&[("gregor.metadata.version.max", "31")], 1);
    let all = fixture.registration(1, 1, None).log_dirs;
    let before = fixture.image.offset();
    fixture.send(fixture.heartbeat_request(1).with_cordoned_log_dirs(Some(all)));
    assert_eq!(fixture.image.offset(), before);
}
