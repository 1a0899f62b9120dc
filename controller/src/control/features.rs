//! Pure. UpdateFeatures: the cluster's finalized feature levels (`FeatureControlManager.updateFeatures`, KIP-584,
//! KIP-778).

use super::configs::ApiError;
use super::draft::MetadataDraft;
use super::operations::ControllerFeatures;
use collections::SortedMap;
use metadata::image::{
    FIXED_FEATURES, JOURNAL_VERSION, KRAFT_VERSION, METADATA_VERSION, supported_features, supported_metadata_versions,
};
use metadata::record::{FeatureRange, Record};
use protocol::error_code::ErrorCode;
use protocol::error_message;
use protocol::ids::{BrokerId, TermId};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::update_features_response::UpdatableFeatureResult;
use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::security::ClusterSecret;
use runtime::mutant;

/// The upgrade types of the wire protocol (`FeatureUpdate.UpgradeType`).
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;
/// The first version whose response has no per-feature results.
const ONE_RESULT_SINCE: i16 = 2;
/// The limits of one request for ACLs, quotas or users. The first is `QuorumController.MAX_RECORDS_PER_USER_OP`.
const SECURITY_ELEMENTS_MAX: usize = 10_000;
const SECURITY_BYTES_MAX: usize = 2 << 20;

/// The features that each other controller supports; `None` for one that did not respond.
type ControllerVersions = SortedMap<BrokerId, Option<ControllerFeatures>>;

/// Records the active controller's term id once.
pub(super) fn record_term(draft: &mut MetadataDraft<'_>, term_id: Option<TermId>) {
    let new = term_id.filter(|_| draft.image().history().position().term_id != term_id);
    if let Some(term_id) = new {
        draft.push(Record::LeaderChange { term_id });
    }
}

/// Creates the cluster secret once.
pub(super) fn record_secret(draft: &mut MetadataDraft<'_>, secret: Option<ClusterSecret>) {
    if let Some(secret) = secret.filter(|_| draft.image().security.cluster_secret.is_none()) {
        draft.push(Record::ClusterSecret { secret });
    }
}

/// Checks that a request for ACLs, quotas or users fits one decision.
pub(super) fn check_security_request(elements: usize, bytes: usize) -> Result<(), ApiError> {
    if elements > SECURITY_ELEMENTS_MAX || bytes > SECURITY_BYTES_MAX {
        let why = format!(
            "The request has more than {SECURITY_ELEMENTS_MAX} elements or {SECURITY_BYTES_MAX} bytes: split it"
        );
        return Err((ErrorCode::PolicyViolation, why));
    }
    Ok(())
}

/// Finalizes the requested feature levels atomically.
///
/// Fails with INVALID_UPDATE_VERSION (95) for a level that a node does not support, a downgrade without a downgrade
/// type, or any downgrade of `metadata.version` or `kraft.version`, because older nodes could not read the metadata log.
pub(super) fn update(
    draft: &mut MetadataDraft<'_>,
    request: &UpdateFeaturesRequest,
    version: i16,
    controllers: &ControllerVersions,
) -> UpdateFeaturesResponse {
    for update in &request.feature_updates {
        if let Err((code, why)) = update_one(draft, update, controllers) {
            draft.discard();
            let message = format!("The update failed for all features since the following feature had an error: {why}");
            return UpdateFeaturesResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(error_message::truncated(&message)));
        }
    }
    draft.discard_if(request.validate_only);
    let results = match version {
        ONE_RESULT_SINCE.. => Vec::new(),
        _ => {
            let result = |update: &FeatureUpdateKey| {
                UpdatableFeatureResult::default().with_feature(update.feature.clone()).with_error_message(None)
            };
            request.feature_updates.iter().map(result).collect()
        }
    };
    UpdateFeaturesResponse::default().with_error_message(None).with_results(results)
}

#[mutant("finalize-before-upgrade", !own.contains(level) => false)]
#[mutant("finalize-before-upgrade", (min..=max).contains(&level) => true)]
fn update_one(
    draft: &mut MetadataDraft<'_>,
    update: &FeatureUpdateKey,
    controllers: &ControllerVersions,
) -> Result<(), ApiError> {
    let name = update.feature.as_str();
    let level = update.max_version_level;
    let reject = |why: &str| {
        let why = format!("Invalid update version {level} for feature {name}. {why}");
        Err((ErrorCode::InvalidUpdateVersion, why))
    };
    let upgrade_type = if update.allow_downgrade { SAFE_DOWNGRADE } else { update.upgrade_type };
    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&upgrade_type) {
        return reject("The controller does not support the given upgrade type.");
    }
    if level < 0 {
        return reject("A feature version cannot be less than 0.");
    }
    if FIXED_FEATURES.contains(&name) {
        return if level == 1 { Ok(()) } else { reject("The controller only supports versions 1-1") };
    }
    let own = supported_features(supported_metadata_versions(draft.properties()));
    match own.iter().find(|feature| feature.name == name).map(|own| FeatureRange { min: own.min, max: own.max }) {
        Some(own) if !own.contains(level) => {
            let node_id = draft.properties().node_id();
            let controller = node_id.map_or("The controller".to_owned(), |id| format!("Controller {id}"));
            return reject(&format!("{controller} only supports versions {own}"));
        }
        None if level != 0 => return reject("The controller does not support this feature."),
        Some(_) | None => {}
    }
    for (id, broker) in draft.image().brokers() {
        let range = broker.features.get(name).map_or((0, 0), |range| (range.min, range.max));
        match range {
            (min, max) if (min..=max).contains(&level) => {}
            (_, 0) => return reject(&format!("Broker {id} does not support this feature.")),
            (min, max) => return reject(&format!("Broker {id} only supports versions {min}-{max}")),
        }
    }
    let current = draft.image().features.level(name).unwrap_or(0);
    if level < current && upgrade_type == UPGRADE {
        return reject(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.",
        );
    }
    if level > current && upgrade_type != UPGRADE {
        return reject("Can't downgrade to a newer version.");
    }
    if level < current && [METADATA_VERSION, KRAFT_VERSION].contains(&name) {
        return reject("Refusing to perform the requested downgrade because it might delete metadata information.");
    }
    if level < current && name == JOURNAL_VERSION {
        return reject("Refusing to perform the requested downgrade because an earlier build would ignore a journal.");
    }
    if level != current {
        if let Some(why) = controllers.iter().find_map(|(id, features)| objection(*id, *features, name, level)) {
            return reject(&why);
        }
        draft.push(Record::FeatureLevel { name: name.to_owned(), level });
    }
    Ok(())
}

/// Returns why another controller rules out a new level of a feature, if it does.
#[mutant("finalize-before-upgrade", !range.contains(level) => false)]
fn objection(id: BrokerId, features: Option<ControllerFeatures>, name: &str, level: i16) -> Option<String> {
    let range = match (name, features) {
        (METADATA_VERSION | KRAFT_VERSION, None) => {
            return Some(format!("Controller {id} does not respond, and may not support this version."));
        }
        (METADATA_VERSION, Some(features)) => features.metadata_versions,
        (KRAFT_VERSION, Some(features)) => FeatureRange { min: 0, max: features.has_dynamic_quorum.into() },
        // A controller of any build can store the level of another feature.
        _ => return None,
    };
    (!range.contains(level)).then(|| format!("Controller {id} only supports versions {range}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::fixture::Fixture;
    use crate::control::operations::{Bootstrap, UpdateFeatures};
    use metadata::image::{METADATA_VERSION_RANGE, SHARE_VERSION};
    use protocol::messages::StrBytes;
    use protocol::transaction::{TRANSACTION_VERSION, TransactionVersion};

    fn update_features(fixture: &mut Fixture, version: i16, updates: &[(&str, i16, i8)]) -> (ErrorCode, String, usize) {
        update_with(fixture, version, updates, ControllerVersions::new())
    }

    fn update_with(
        fixture: &mut Fixture,
        version: i16,
        updates: &[(&str, i16, i8)],
        controllers: ControllerVersions,
    ) -> (ErrorCode, String, usize) {
        let update = |(name, level, upgrade_type): &(&str, i16, i8)| {
            FeatureUpdateKey::default()
                .with_feature(StrBytes::from_string((*name).to_owned()))
                .with_max_version_level(*level)
                .with_upgrade_type(*upgrade_type)
        };
        let request = UpdateFeaturesRequest::default().with_feature_updates(updates.iter().map(update).collect());
        let response = fixture.decide(UpdateFeatures { request, version, controllers });
        let message = response.error_message.map(|message| message.to_string()).unwrap_or_default();
        let code = ErrorCode::from_code(response.error_code).expect("the error code is known");
        (code, message, response.results.len())
    }

    #[test]
    fn update_features_writes_nothing_when_level_is_unchanged() {
        let mut fixture = Fixture::with_brokers(&[], 2);
        let same = [(METADATA_VERSION, METADATA_VERSION_RANGE.max, UPGRADE)];
        assert_eq!(update_features(&mut fixture, 2, &same), (ErrorCode::None, String::new(), 0));
        assert_eq!(update_features(&mut fixture, 1, &same), (ErrorCode::None, String::new(), 1));
        assert!(fixture.records.is_empty());
    }

    #[test]
    fn upgraded_controller_finalizes_level_only_after_every_node_supports_it() {
        let mut fixture = Fixture::with_brokers(&[("gregor.metadata.version.max", "30")], 1);
        fixture.fail_over(&[]);
        fixture.decide(Bootstrap);
        assert_eq!((fixture.image.features.metadata_version(), fixture.records.len()), (30, 0));
        let mut upgrade = |other: Option<FeatureRange>| {
            let other =
                other.map(|metadata_versions| ControllerFeatures { metadata_versions, has_dynamic_quorum: true });
            update_with(&mut fixture, 2, &[(METADATA_VERSION, 31, UPGRADE)], [(BrokerId(9), other)].into())
        };
        assert!(upgrade(None).1.contains("Controller 9 does not respond"));
        assert!(
            upgrade(Some(FeatureRange { min: 30, max: 30 })).1.ends_with("Controller 9 only supports versions 30-30")
        );
        assert_eq!(upgrade(Some(METADATA_VERSION_RANGE)).0, ErrorCode::None);
        assert_eq!(fixture.records.iter().map(Record::name).collect::<Vec<_>>(), ["FeatureLevel"]);
    }

    #[test]
    fn refusal_names_active_controller_when_it_lacks_level() {
        let mut fixture = Fixture::new(&[("node.id", "7"), ("gregor.metadata.version.max", "30")]);
        let (_, why, _) = update_features(&mut fixture, 2, &[(METADATA_VERSION, 31, UPGRADE)]);
        assert!(why.ends_with("Controller 7 only supports versions 30-30"), "{why}");
    }

    #[test]
    fn update_features_fails_for_all_features_when_one_update_is_invalid() {
        let mut fixture = Fixture::with_brokers(&[], 1);
        let same = (METADATA_VERSION, METADATA_VERSION_RANGE.max, UPGRADE);
        let cases = [
            (METADATA_VERSION, METADATA_VERSION_RANGE.max + 1, UPGRADE),
            (METADATA_VERSION, METADATA_VERSION_RANGE.max - 1, SAFE_DOWNGRADE),
            (METADATA_VERSION, -1, UPGRADE),
            (METADATA_VERSION, METADATA_VERSION_RANGE.max, 0),
            ("unknown.version", 1, UPGRADE),
            ("group.version", 0, SAFE_DOWNGRADE),
        ];
        let all: Vec<String> = cases
            .into_iter()
            .map(|case| {
                let (code, why, results) = update_features(&mut fixture, 1, &[same, case]);
                assert_eq!((code, results), (ErrorCode::InvalidUpdateVersion, 0));
                why.rsplit(": ").next().expect("rsplit yields at least one item").to_owned()
            })
            .collect();
        insta::assert_snapshot!(all.join("\n"), @"
        Invalid update version 34 for feature metadata.version. The controller only supports versions 30-33
        Invalid update version 32 for feature metadata.version. Refusing to perform the requested downgrade because it might delete metadata information.
        Invalid update version -1 for feature metadata.version. A feature version cannot be less than 0.
        Invalid update version 33 for feature metadata.version. The controller does not support the given upgrade type.
        Invalid update version 1 for feature unknown.version. The controller does not support this feature.
        Invalid update version 0 for feature group.version. The controller only supports versions 1-1
        ");
        assert!(fixture.records.is_empty());
    }

    #[test]
    fn transaction_version_moves_both_ways_while_another_controller_is_down() {
        let mut fixture = Fixture::with_brokers(&[("gregor.transaction.version.initial", "1")], 1);
        assert_eq!(fixture.image.features.transaction_version(), TransactionVersion::V1);
        for (level, upgrade_type, code, finalized) in [
            (3, UPGRADE, ErrorCode::InvalidUpdateVersion, 1),
            (2, UPGRADE, ErrorCode::None, 2),
            (0, UPGRADE, ErrorCode::InvalidUpdateVersion, 2),
            (0, SAFE_DOWNGRADE, ErrorCode::None, 0),
        ] {
            let update = [(TRANSACTION_VERSION, level, upgrade_type)];
            assert_eq!(update_with(&mut fixture, 2, &update, [(BrokerId(9), None)].into()).0, code);
            assert_eq!(fixture.image.features.transaction_version().level(), finalized);
        }
    }

    #[test]
    fn update_features_fails_when_registered_broker_lacks_feature() {
        let mut fixture = Fixture::with_brokers(&[("gregor.transaction.version.initial", "0")], 1);
        let mut older = fixture.registration(2, 1, None);
        older.features.retain(|feature| feature.name.as_str() != TRANSACTION_VERSION);
        fixture.decide(older);
        let (_, why, _) = update_features(&mut fixture, 2, &[(TRANSACTION_VERSION, 1, UPGRADE)]);
        assert!(why.ends_with("Broker 2 does not support this feature."), "{why}");
    }

    #[test]
    fn kraft_version_rises_only_when_every_controller_supports_it_and_never_falls() {
        let mut fixture = Fixture::with_brokers(&[], 0);
        let mut update = |level, upgrade_type, other: Option<bool>| {
            let metadata_versions = METADATA_VERSION_RANGE;
            let other = other.map(|has_dynamic_quorum| ControllerFeatures { metadata_versions, has_dynamic_quorum });
            update_with(&mut fixture, 2, &[(KRAFT_VERSION, level, upgrade_type)], [(BrokerId(9), other)].into()).1
        };
        assert!(update(1, UPGRADE, None).contains("Controller 9 does not respond"));
        assert!(update(1, UPGRADE, Some(false)).ends_with("Controller 9 only supports versions 0-0"));
        assert_eq!(update(1, UPGRADE, Some(true)), "");
        assert!(update(0, UNSAFE_DOWNGRADE, Some(true)).contains("Refusing to perform the requested downgrade"));
        assert!(fixture.image.features.has_dynamic_quorum());
    }

    #[test]
    fn new_cluster_starts_with_features_of_its_format() {
        let mut fixture = Fixture::new(&[]);
        let level = |name: &str, level| Record::FeatureLevel { name: name.to_owned(), level };
        fixture.image = metadata::image::Image::default();
        fixture.control.bootstrap_records = vec![
            level(KRAFT_VERSION, 1),
            level(METADATA_VERSION, 30),
            level(TRANSACTION_VERSION, 0),
            level(SHARE_VERSION, 0),
            level(JOURNAL_VERSION, 0),
        ];
        fixture.decide(Bootstrap);
        assert_eq!(fixture.image.features.iter().collect::<Vec<_>>(), [(KRAFT_VERSION, 1), (METADATA_VERSION, 30)]);
    }

    #[test]
    fn bootstrap_records_term_and_secret_once() {
        let mut fixture = Fixture::new(&[]);
        let secret = ClusterSecret([7; 32]);
        fixture.control.begin_term(TermId(7));
        fixture.control.secret = Some(secret);
        for records in [vec![Record::LeaderChange { term_id: TermId(7) }, Record::ClusterSecret { secret }], vec![]] {
            fixture.decide(Bootstrap);
            assert_eq!(fixture.records, records);
        }
    }

    #[test]
    fn update_features_accepts_current_level_with_downgrade_type() {
        let same = [
            (METADATA_VERSION, METADATA_VERSION_RANGE.max, SAFE_DOWNGRADE),
            ("unknown.version", 0, SAFE_DOWNGRADE),
            ("group.version", 1, UPGRADE),
        ];
        assert_eq!(update_features(&mut Fixture::with_brokers(&[], 1), 2, &same).0, ErrorCode::None);
    }

    #[test]
    fn update_features_writes_nothing_when_upgrade_is_rejected_or_validate_only() {
        let mut fixture =
            Fixture::new(&[("gregor.metadata.version.max", "30"), ("gregor.transaction.version.initial", "1")]);
        fixture.fail_over(&[]);
        let mut registration = fixture.registration(1, 1, None);
        registration.features[1].max_supported_version = 1;
        fixture.decide(registration);
        let to = |level| {
            FeatureUpdateKey::default()
                .with_feature(StrBytes::from_static_str(METADATA_VERSION))
                .with_max_version_level(level)
        };
        let unsupported = to(2).with_feature(StrBytes::from_static_str(TRANSACTION_VERSION));
        for (updates, validate_only, error) in [
            (vec![to(31)], true, None),
            (vec![to(31), unsupported], false, Some("Broker 1 only supports versions 0-1")),
            (vec![to(31).with_allow_downgrade(true)], false, Some("Can't downgrade to a newer version.")),
        ] {
            let request =
                UpdateFeaturesRequest::default().with_feature_updates(updates).with_validate_only(validate_only);
            let response = fixture.decide(UpdateFeatures { request, version: 1, controllers: SortedMap::new() });
            assert_eq!(response.error_message.as_ref().and_then(|message| message.rsplit(". ").next()), error);
            assert_eq!(fixture.records, []);
        }
    }
}
