//! Pure. Broker registration, heartbeats, fencing and controlled shutdown (KIP-631, KIP-841, KIP-903).
//!
//! This module decides the replicated state of brokers; [`BrokerSessions`] tracks their liveness. Source: Kafka's
//! `ClusterControlManager`, `ReplicationControlManager` and `BrokerHeartbeatManager.calculateNextBrokerState`.
//!
//! When a log directory fails, its replicas go offline. The broker is fenced until it registers again if all of its
//! directories have failed, or if it has replicas without an assigned directory.
//!
//! # Broker fencing
//!
//! A fenced broker is in no ISR, leads no partition, and is hidden from clients. The controller fences a broker when no
//! heartbeat arrives for `broker.session.timeout.ms`. Unlike Kafka, it also does so as soon as a probe shows that the
//! process has died. One batch of records removes the broker from all ISRs, elects new leaders and fences it. A later
//! heartbeat unfences a broker that has caught up with the metadata.
//!
//! - `broker/src/lifecycle.rs` registers the broker and sends its heartbeats.
//! - `controller/src/control/sessions.rs` decides when a broker is presumed dead.
//! - `controller/src/server/probe.rs` probes the broker's listener.
//! - `controller/src/control/partitions.rs` changes the ISRs and elects the leaders.
//! - `broker/src/handlers/view.rs` omits fenced brokers from responses to clients.

use super::directories;
use super::draft::MetadataDraft;
use super::partitions::{
    RemovalKind, elect_missing_leaders, has_leaderships, is_metadata_lost, recover_from_restore, recover_if_lost,
    remove_broker, remove_corrupt, remove_offline_from_elr, remove_offline_replicas, reset_only_replicas,
    unassign_replaced_dirs,
};
use super::sessions::BrokerSessions;
use collections::{SortedMap, SortedSet};
use metadata::config::tiering;
use metadata::event::{ChangeCause, ClusterChange, FencingReason, RestartKind};
use metadata::image::{BrokerImage, Image, METADATA_VERSION};
use metadata::record::{Endpoint, FeatureRange, Record, SecurityProtocol};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, MonotonicMillis};
use protocol::internal::{CleanShutdownProof, MetadataCheckpoint, removed_logs};
use protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use runtime::mutant;

/// Returns the finalized level of a feature. The default is 1 for `metadata.version` and 0 for all other features.
fn level_or_default(image: &Image, feature: &str) -> i16 {
    image.features.level(feature).unwrap_or(i16::from(feature == METADATA_VERSION))
}

/// The number of directory ids that Kafka reserves, starting at zero (`DirectoryId.reserved`).
const RESERVED_DIRECTORIES: u128 = 100;

/// Returns the broker's registration if it has this broker epoch (`ClusterControlManager.checkBrokerEpoch`).
///
/// # Errors
/// STALE_BROKER_EPOCH if the broker is not registered, or is registered with another epoch.
pub(super) fn check_epoch(
    image: &Image,
    broker_id: BrokerId,
    broker_epoch: BrokerEpoch,
) -> Result<&BrokerImage, ErrorCode> {
    image.broker(broker_id).filter(|broker| broker.epoch == broker_epoch).ok_or(ErrorCode::StaleBrokerEpoch)
}

/// Registers a broker. The same incarnation keeps its broker epoch. `live` returns whether a registration still has a
/// session.
///
/// Fails with INCONSISTENT_CLUSTER_ID (104) for a broker of another cluster, or of another quorum with the same cluster
/// id; DUPLICATE_BROKER_REGISTRATION (101) while another incarnation has a session and is not in controlled shutdown;
/// INVALID_REGISTRATION (119) for invalid directories or listeners; UNSUPPORTED_VERSION (35) if the broker does not
/// support a finalized feature level, or has no object store although a topic is tiered.
pub(super) fn register(
    draft: &mut MetadataDraft<'_>,
    cluster_id: &str,
    live: impl Fn(BrokerId, BrokerEpoch) -> bool,
    request: &BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let response = BrokerRegistrationResponse::default();
    match check_registration(draft.image(), cluster_id, live, request) {
        Ok(registration) => {
            let broker_epoch = write_registration(draft, request, registration);
            response.with_broker_epoch(broker_epoch.0)
        }
        Err(code) => {
            // The report of a restore cannot wait for the old session to expire, which elects from the restored ISRs.
            if code == ErrorCode::DuplicateBrokerRegistration {
                recover_if_lost(draft, request.broker_id.into(), MetadataCheckpoint::from_request(request));
            }
            response.with_error_code(code as i16).with_broker_epoch(BrokerEpoch::UNKNOWN.0)
        }
    }
}

/// The validated fields of a registration request.
struct Registration {
    listeners: Vec<Endpoint>,
    directories: Vec<DirectoryId>,
    features: SortedMap<String, FeatureRange>,
}

fn check_registration(
    image: &Image,
    cluster_id: &str,
    live: impl Fn(BrokerId, BrokerEpoch) -> bool,
    request: &BrokerRegistrationRequest,
) -> Result<Registration, ErrorCode> {
    let broker_id = BrokerId::from(request.broker_id);
    if request.cluster_id.as_str() != cluster_id || followed_another_quorum(image, request) {
        return Err(ErrorCode::InconsistentClusterId);
    }
    let incarnation_id = IncarnationId(request.incarnation_id);
    let other = image.broker(broker_id).filter(|broker| broker.incarnation_id != incarnation_id);
    if other.is_some_and(|other| live(broker_id, other.epoch) && !other.controlled_shutdown) {
        return Err(ErrorCode::DuplicateBrokerRegistration);
    }
    if request.is_migrating_zk_broker {
        return Err(ErrorCode::BrokerIdNotRegistered);
    }
    if broker_id < BrokerId(0) {
        return Err(ErrorCode::InvalidRegistration);
    }
    Ok(Registration {
        directories: directories(image, broker_id, request)?,
        listeners: listeners(request)?,
        features: features(image, request)?,
    })
}

/// Returns whether the controllers were started with empty disks after the broker last ran. Their metadata has none of
/// the broker's topics, so the broker would quarantine all of its logs.
fn followed_another_quorum(image: &Image, request: &BrokerRegistrationRequest) -> bool {
    let Some(checkpoint) = MetadataCheckpoint::from_request(request) else { return false };
    let has_directory = |broker: &BrokerImage| broker.directories.iter().any(|id| request.log_dirs.contains(&id.0));
    let is_other = match checkpoint.quorum_id.zip(image.history().quorum_id()) {
        Some((followed, own)) => followed != own,
        None => is_metadata_lost(image, &checkpoint),
    };
    is_other && !image.broker(request.broker_id.into()).is_some_and(has_directory)
}

/// Validates the log directories: there is at least one, and none is a duplicate, reserved or registered by another
/// broker.
fn directories(
    image: &Image,
    broker_id: BrokerId,
    request: &BrokerRegistrationRequest,
) -> Result<Vec<DirectoryId>, ErrorCode> {
    let directories: Vec<DirectoryId> = request.log_dirs.iter().map(|id| DirectoryId(*id)).collect();
    let unique: SortedSet<&DirectoryId> = directories.iter().collect();
    let reserved = directories.iter().any(|directory| directory.0.as_u128() < RESERVED_DIRECTORIES);
    let mut others = image.brokers().filter(|(id, _)| *id != broker_id);
    let taken = others.any(|(_, other)| other.directories.iter().any(|directory| unique.contains(directory)));
    if directories.is_empty() || reserved || taken || unique.len() < directories.len() {
        return Err(ErrorCode::InvalidRegistration);
    }
    Ok(directories)
}

fn listeners(request: &BrokerRegistrationRequest) -> Result<Vec<Endpoint>, ErrorCode> {
    let endpoint = |listener: &protocol::messages::broker_registration_request::Listener| {
        let security_protocol = SecurityProtocol::from_code(listener.security_protocol)?;
        Some(Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol,
        })
    };
    let listeners: Option<Vec<Endpoint>> = request.listeners.iter().map(endpoint).collect();
    let listeners = listeners.filter(|listeners| {
        let names: SortedSet<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
        names.len() == listeners.len()
    });
    listeners.ok_or(ErrorCode::InvalidRegistration)
}

/// Validates the broker's feature ranges: each must contain the finalized level. A broker supports only level 0 of a
/// feature that it omits (`ClusterControlManager.processRegistrationFeature`).
fn features(image: &Image, request: &BrokerRegistrationRequest) -> Result<SortedMap<String, FeatureRange>, ErrorCode> {
    let range = |feature: &protocol::messages::broker_registration_request::Feature| {
        let range = FeatureRange { min: feature.min_supported_version, max: feature.max_supported_version };
        (feature.name.to_string(), range)
    };
    let features: SortedMap<String, FeatureRange> = request.features.iter().map(range).collect();
    let supported = features.iter().all(|(name, range)| range.contains(level_or_default(image, name)));
    let named = image.features.iter().all(|(name, _)| features.contains_key(name));
    let serves_all_topics = features.contains_key(tiering::BROKER_FEATURE) || !tiering::is_in_use(image);
    if supported && named && serves_all_topics { Ok(features) } else { Err(ErrorCode::UnsupportedVersion) }
}

/// Writes a validated registration. For a new incarnation, the same batch removes the broker from all ISRs. It also
/// removes the broker from all ELRs, unless the request proves a clean shutdown with the previous broker epoch from the
/// clean shutdown file (KIP-966).
#[mutant("trusted-backup", &lost => &None)]
#[mutant("last-replica-standing", removal => RemovalKind::Clean)]
#[mutant("clean-restart-leaves-elr", removal => RemovalKind::Unclean)]
fn write_registration(
    draft: &mut MetadataDraft<'_>,
    request: &BrokerRegistrationRequest,
    registration: Registration,
) -> BrokerEpoch {
    let broker_id = BrokerId::from(request.broker_id);
    let incarnation_id = IncarnationId(request.incarnation_id);
    let Registration { listeners, directories, features } = registration;
    let rack = request.rack.as_ref().map(ToString::to_string);
    let before = draft.image().broker(broker_id).cloned();
    let directories_before = before.as_ref().map(|before| before.directories.clone()).unwrap_or_default();
    let same = before.as_ref().filter(|before| before.incarnation_id == incarnation_id);
    let record = Record::RegisterBroker {
        broker_id,
        incarnation_id,
        listeners: listeners.clone(),
        rack: rack.clone(),
        directories: directories.clone(),
        fenced: same.is_none_or(|before| before.fenced),
        controlled_shutdown: same.is_some_and(|before| before.controlled_shutdown),
        features: features.clone(),
    };
    let lost =
        MetadataCheckpoint::from_request(request).filter(|checkpoint| is_metadata_lost(draft.image(), checkpoint));
    if let Some(checkpoint) = &lost {
        recover_from_restore(draft, broker_id, checkpoint);
    }
    if let Some(before) = same {
        let unchanged = before.listeners == listeners
            && before.rack == rack
            && before.directories == directories
            && before.features == features;
        if !unchanged {
            draft.push(record);
        }
        return before.epoch;
    }
    let is_restart = before.is_some();
    let proof = CleanShutdownProof::from_request(request)
        .filter(|proof| before.is_some_and(|before| before.epoch == proof.broker_epoch));
    let restart = restart_kind(&directories_before, &directories, proof.is_some());
    draft.report(ClusterChange::Registered(broker_id, is_restart.then_some(restart)));
    draft.set_cause(ChangeCause::Restarted(broker_id, restart));
    let removal = if proof.is_some() { RemovalKind::Clean } else { RemovalKind::Unclean };
    remove_broker(draft, broker_id, removal);
    draft.set_cause(ChangeCause::LogDamaged(broker_id));
    remove_corrupt(draft, broker_id, &proof.map(|proof| proof.corrupt_logs).unwrap_or_default());
    draft.set_cause(ChangeCause::Restarted(broker_id, restart));
    let broker_epoch = BrokerEpoch(draft.next_offset().0);
    draft.push(record);
    directories::mark_unassigned_offline(draft, broker_id, &directories_before);
    if lost.is_some() {
        unassign_replaced_dirs(draft, broker_id);
    }
    remove_offline_from_elr(draft, broker_id);
    reset_only_replicas(draft, broker_id, removed_logs(request));
    broker_epoch
}

fn restart_kind(directories_before: &[DirectoryId], directories: &[DirectoryId], has_proof: bool) -> RestartKind {
    if directories_before.iter().any(|directory| !directories.contains(directory)) {
        RestartKind::LostDirectory
    } else if has_proof {
        RestartKind::CleanShutdown
    } else {
        RestartKind::UncleanShutdown
    }
}

/// The controller's view of a broker's lifecycle. It mirrors the Kafka enum of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl BrokerControlState {
    fn of(broker: &BrokerImage) -> Self {
        match (broker.fenced, broker.controlled_shutdown) {
            (true, _) => Self::Fenced,
            (false, true) => Self::ControlledShutdown,
            (false, false) => Self::Unfenced,
        }
    }
}

/// Handles a heartbeat and applies the requested state transition if it is allowed. Fails with STALE_BROKER_EPOCH (77)
/// if the broker epoch is not the registered one.
pub(super) fn heartbeat(
    draft: &mut MetadataDraft<'_>,
    sessions: &BrokerSessions,
    request: &BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    let broker_id = BrokerId::from(request.broker_id);
    let broker = match check_epoch(draft.image(), broker_id, BrokerEpoch(request.broker_epoch)) {
        Ok(broker) => broker,
        Err(code) => return BrokerHeartbeatResponse::default().with_error_code(code as i16).with_is_fenced(true),
    };
    let is_caught_up = request.current_metadata_offset >= broker.epoch.0;
    let current = BrokerControlState::of(broker);
    let next = next_state(draft.image(), sessions, broker_id, broker, request);
    let remaining = directories::remaining(broker, &request.offline_log_dirs);
    let fencing_reason = if remaining.is_empty() {
        FencingReason::DirectoriesFailed
    } else if request.want_shut_down {
        FencingReason::Shutdown
    } else {
        FencingReason::Requested
    };
    if remaining.len() < broker.directories.len() && !remaining.is_empty() {
        handle_offline_dirs(draft, broker_id, remaining);
    }
    if let Some(reported) = &request.cordoned_log_dirs {
        directories::set_cordoned(draft, broker_id, reported);
    }
    runtime::sometimes!(
        (current, next) == (BrokerControlState::Unfenced, BrokerControlState::ControlledShutdown),
        "controller: a broker with leaderships begins controlled shutdown"
    );
    runtime::sometimes!(
        (current, next) == (BrokerControlState::ControlledShutdown, BrokerControlState::ShutdownNow),
        "controller: a controlled shutdown completes after leaderships moved"
    );
    match (current, next) {
        (BrokerControlState::Fenced, BrokerControlState::Unfenced) => unfence(draft, broker_id),
        (_, BrokerControlState::Fenced | BrokerControlState::ShutdownNow) => fence(draft, broker_id, fencing_reason),
        (BrokerControlState::Unfenced, BrokerControlState::ControlledShutdown) => {
            begin_controlled_shutdown(draft, broker_id)
        }
        (
            BrokerControlState::Unfenced | BrokerControlState::ControlledShutdown | BrokerControlState::ShutdownNow,
            BrokerControlState::Unfenced,
        )
        | (
            BrokerControlState::Fenced | BrokerControlState::ControlledShutdown | BrokerControlState::ShutdownNow,
            BrokerControlState::ControlledShutdown,
        ) => {}
    }
    BrokerHeartbeatResponse::default()
        .with_is_caught_up(is_caught_up)
        .with_is_fenced(matches!(next, BrokerControlState::Fenced | BrokerControlState::ShutdownNow))
        .with_should_shut_down(next == BrokerControlState::ShutdownNow)
}

/// Updates the registration to the remaining `directories`, and removes the broker's replicas in the failed ones from
/// leadership and the ISR.
fn handle_offline_dirs(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, directories: Vec<DirectoryId>) {
    let broker = draft.image().broker(broker_id).expect("the heartbeat's broker epoch was validated").clone();
    draft.report(ClusterChange::DirectoryFailed(broker_id));
    draft.set_cause(ChangeCause::DirectoryFailed(broker_id));
    draft.push(Record::RegisterBroker {
        broker_id,
        incarnation_id: broker.incarnation_id,
        listeners: broker.listeners,
        rack: broker.rack,
        directories,
        fenced: broker.fenced,
        controlled_shutdown: broker.controlled_shutdown,
        features: broker.features,
    });
    directories::mark_unassigned_offline(draft, broker_id, &broker.directories);
    remove_offline_replicas(draft, broker_id);
}

/// Returns the broker's state after this heartbeat (`BrokerHeartbeatManager.calculateNextBrokerState`).
#[mutant("shutdown-precedes-new-leaders", sessions.all_applied(image, offset) => true)]
fn next_state(
    image: &Image,
    sessions: &BrokerSessions,
    broker_id: BrokerId,
    broker: &BrokerImage,
    request: &BrokerHeartbeatRequest,
) -> BrokerControlState {
    let fatal_failure = directories::remaining(broker, &request.offline_log_dirs).is_empty();
    let leads = || has_leaderships(image, broker_id);
    match BrokerControlState::of(broker) {
        BrokerControlState::Fenced => {
            let caught_up = request.current_metadata_offset >= broker.epoch.0;
            if request.want_shut_down {
                BrokerControlState::ShutdownNow
            } else if !request.want_fence && caught_up && !fatal_failure {
                BrokerControlState::Unfenced
            } else {
                BrokerControlState::Fenced
            }
        }
        BrokerControlState::Unfenced => {
            let fence = request.want_fence || fatal_failure;
            if request.want_shut_down && (fence || !leads()) {
                BrokerControlState::ShutdownNow
            } else if request.want_shut_down {
                BrokerControlState::ControlledShutdown
            } else if fence {
                BrokerControlState::Fenced
            } else {
                BrokerControlState::Unfenced
            }
        }
        BrokerControlState::ControlledShutdown => {
            // The new leaders must have applied the leadership changes before this broker shuts down.
            let propagated = broker.controlled_shutdown_offset.is_none_or(|offset| sessions.all_applied(image, offset));
            if propagated && !leads() {
                BrokerControlState::ShutdownNow
            } else {
                BrokerControlState::ControlledShutdown
            }
        }
        BrokerControlState::ShutdownNow => unreachable!("ShutdownNow is never derived from the metadata image"),
    }
}

/// Fences a broker whose session ended, unless it has registered again since.
pub(super) fn fence_registration(
    draft: &mut MetadataDraft<'_>,
    broker_id: BrokerId,
    broker_epoch: BrokerEpoch,
    reason: FencingReason,
) {
    if check_epoch(draft.image(), broker_id, broker_epoch).is_ok() {
        fence(draft, broker_id, reason);
    }
}

/// Removes a broker from all ISRs, then fences it. Does nothing if it is already fenced.
pub(super) fn fence(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, reason: FencingReason) {
    let Some(broker_epoch) = draft.image().broker(broker_id).filter(|broker| !broker.fenced).map(|broker| broker.epoch)
    else {
        return;
    };
    draft.report(ClusterChange::Fenced(broker_id, reason));
    draft.set_cause(ChangeCause::Fenced(broker_id, reason));
    remove_broker(draft, broker_id, RemovalKind::Clean);
    draft.push(Record::FenceBroker { broker_id, broker_epoch });
}

/// Unfences a broker, then runs elections for the leaderless partitions.
fn unfence(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let broker_epoch = draft.image().broker(broker_id).expect("the heartbeat's broker epoch was validated").epoch;
    draft.report(ClusterChange::Unfenced(broker_id));
    draft.set_cause(ChangeCause::Unfenced(broker_id));
    draft.push(Record::UnfenceBroker { broker_id, broker_epoch });
    elect_missing_leaders(draft);
}

/// Begins a controlled shutdown: removes the broker from all ISRs and leaderships, then writes the controlled shutdown
/// record. That record comes last because its offset is the one that the other brokers must reach.
fn begin_controlled_shutdown(draft: &mut MetadataDraft<'_>, broker_id: BrokerId) {
    let broker_epoch = draft.image().broker(broker_id).expect("the heartbeat's broker epoch was validated").epoch;
    draft.report(ClusterChange::ShuttingDown(broker_id));
    draft.set_cause(ChangeCause::ShuttingDown(broker_id));
    remove_broker(draft, broker_id, RemovalKind::Clean);
    draft.push(Record::BrokerControlledShutdown { broker_id, broker_epoch });
}

/// Removes a registration. Returns BROKER_ID_NOT_REGISTERED (102) if there is none. Unlike Kafka, returns
/// INVALID_REQUEST (42) while the broker is running: it would be removed from every ISR and ELR, and then register
/// again.
#[mutant("unregisters-running-broker", !broker.fenced || sessions.heartbeat_age_ms(broker_id, now).is_some() => false)]
pub(super) fn unregister(
    draft: &mut MetadataDraft<'_>,
    sessions: &BrokerSessions,
    broker_id: BrokerId,
    now: MonotonicMillis,
) -> ErrorCode {
    let Some(broker) = draft.image().broker(broker_id).cloned() else { return ErrorCode::BrokerIdNotRegistered };
    if !broker.fenced || sessions.heartbeat_age_ms(broker_id, now).is_some() {
        return ErrorCode::InvalidRequest;
    }
    draft.report(ClusterChange::Unregistered(broker_id));
    draft.set_cause(ChangeCause::Unregistered(broker_id));
    remove_broker(draft, broker_id, RemovalKind::Unclean);
    draft.push(Record::UnregisterBroker { broker_id, broker_epoch: broker.epoch });
    // A different broker may register with this id later.
    directories::mark_unassigned_offline(draft, broker_id, &broker.directories);
    ErrorCode::None
}

#[cfg(test)]
mod registration_tests;
#[cfg(test)]
mod tests;
