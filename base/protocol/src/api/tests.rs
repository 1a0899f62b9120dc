use super::*;
use crate::messages::Request as _;

#[test]
fn api_table_is_sorted_and_searchable_by_key() {
    assert!(API_TABLE.is_sorted_by(|one, other| one.key < other.key));
    for api in API_TABLE {
        assert_eq!(find(api.key).unwrap().name, api.name);
        assert!(api.advertised_min <= api.min && api.min <= api.max, "{}", api.name);
        assert!(!api.planes.is_empty(), "{}", api.name);
    }
    assert!(find(ApiKey(38)).is_none());
}

#[test]
fn client_listener_excludes_internal_and_controller_apis() {
    for api in API_TABLE.iter().filter(|api| api.is_on(Plane::Client)) {
        assert!(api.key.0 < 20_000, "{}", api.name);
        assert!(![52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82].contains(&api.key.0), "{}", api.name);
    }
}

#[test]
fn advertised_apis_have_versions_of_kafka_4_4() {
    // All APIs that a Kafka broker advertises: API key, minimum version, maximum version.
    #[rustfmt::skip]
    let kafka = [
        (0, 0, 13), (1, 4, 18), (2, 1, 11), (3, 0, 13), (8, 2, 10), (9, 1, 10), (10, 0, 6), (11, 0, 9), (12, 0, 4),
        (13, 0, 5), (14, 0, 5), (15, 0, 6), (16, 0, 5), (17, 0, 1), (18, 0, 5), (19, 2, 7), (20, 1, 6), (21, 0, 2),
        (22, 0, 5), (23, 2, 4), (24, 0, 5), (25, 0, 4), (26, 0, 5), (27, 1, 2), (28, 0, 6), (29, 1, 3), (30, 1, 3),
        (31, 1, 3), (32, 1, 4), (33, 0, 2), (34, 1, 2), (35, 1, 5), (36, 0, 2), (37, 0, 3), (38, 1, 3), (39, 1, 2),
        (40, 1, 2), (41, 1, 3), (42, 0, 3), (43, 0, 2), (44, 0, 1), (45, 0, 1), (46, 0, 0), (47, 0, 0), (48, 0, 1),
        (49, 0, 1), (50, 0, 0), (51, 0, 0), (55, 0, 2), (57, 0, 2), (60, 0, 2), (61, 0, 0), (64, 0, 0), (65, 0, 0),
        (66, 0, 2), (68, 0, 1), (69, 0, 1), (74, 0, 1), (75, 0, 0), (76, 1, 1), (77, 1, 1), (78, 1, 2), (79, 1, 2),
        (80, 0, 1), (81, 0, 0), (83, 0, 0), (84, 0, 0), (85, 0, 1), (86, 0, 0), (87, 0, 1), (88, 0, 1), (89, 0, 1),
        (90, 0, 1), (91, 0, 0), (92, 0, 0), (93, 0, 0), (94, 0, 0),
    ];
    let response = api_versions_response(4, Plane::Client, &FinalizedFeatures::default(), &[]);
    let ours: Vec<_> =
        response.api_keys.iter().map(|range| (range.api_key, range.min_version, range.max_version)).collect();
    for (key, min, max) in ours {
        let expected = kafka.iter().find(|expected| expected.0 == key).unwrap();
        assert_eq!(min, expected.1, "the minimum version of API {key} differs from Kafka's");
        assert_eq!(max, expected.2, "the maximum version of API {key} differs from Kafka's");
    }
}

#[test]
fn codec_covers_every_supported_version() {
    fn covers<T: crate::messages::Request>(request: &str) {
        let api = find(ApiKey(T::KEY)).unwrap();
        assert_eq!(format!("{}Request", api.name), request, "the row's key is not that of its request type");
        assert!(T::VERSIONS.min <= api.min && api.max <= T::VERSIONS.max, "{}", api.name);
        for version in api.min..=api.max {
            assert_eq!(T::header_version(version), api.request_header_version(version), "{} v{version}", api.name);
            let response = <T::Response as crate::messages::HeaderVersion>::header_version(version);
            assert_eq!(response, api.response_header_version(version), "{} v{version}", api.name);
        }
    }
    use crate::internal::*;
    use crate::messages::*;
    macro_rules! cover {
        ($($request:ty,)*) => { $(covers::<$request>(stringify!($request));)* };
    }
    with_apis!(all, cover);
}

#[test]
fn controller_dispatch_covers_exactly_controller_apis() {
    use crate::{internal::*, messages::*};
    macro_rules! keys {
        ($([$($name:ident: $request:ty,)*])*) => { [$($(<$request>::KEY,)*)*] };
    }
    let dispatched = with_apis!(controller, keys);
    let forwarded = with_apis!(envelope, keys);
    for api in API_TABLE.iter().filter(|api| !forwarded.contains(&api.key.0)) {
        assert_eq!(dispatched.contains(&api.key.0), api.is_on(Plane::Controller), "{}", api.name);
    }
}

#[test]
fn api_versions_lists_features_from_v3_and_omits_level_zero() {
    let finalized = FinalizedFeatures {
        epoch: 7,
        levels: vec![("metadata.version".to_owned(), 29), ("group.version".to_owned(), 0)],
    };
    let supported = [
        SupportedFeature { name: "metadata.version", min: 7, max: 29 },
        SupportedFeature { name: "group.version", min: 0, max: 1 },
    ];
    let at = |version| api_versions_response(version, Plane::Client, &finalized, &supported);

    assert!(at(2).finalized_features.is_empty() && at(2).supported_features.is_empty());
    assert_eq!(at(3).supported_features.len(), 1, "a minimum of 0 breaks older clients");
    assert_eq!(at(4).supported_features.len(), 2);
    assert_eq!(at(4).finalized_features.len(), 1);
    assert_eq!(at(4).finalized_features[0].max_version_level, 29);
    assert_eq!(at(4).finalized_features_epoch, 7);
    for version in 0..=4 {
        crate::frame::encode_response(1, version, &at(version)).unwrap();
    }
}

#[test]
fn api_versions_requires_valid_client_software_from_v3() {
    let named = |name: &str, version: &str| {
        ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_string(name.to_owned()))
            .with_client_software_version(StrBytes::from_string(version.to_owned()))
    };
    assert_eq!(validate_api_versions(3, &named("apache-kafka-java", "4.3.1")), Ok(()));
    assert_eq!(validate_api_versions(3, &named("a", "1")), Ok(()));
    for (name, version) in [("", "1"), ("a", ""), ("-a", "1"), ("a.", "1"), ("a b", "1"), ("a", "1_2"), ("\u{e9}", "1")]
    {
        let rejected = validate_api_versions(3, &named(name, version));
        assert_eq!(rejected, Err(ErrorCode::InvalidRequest), "{name:?} {version:?}");
        assert_eq!(validate_api_versions(2, &named(name, version)), Ok(()));
    }
    assert_eq!(ApiVersionsRequest::KEY, API_VERSIONS.0);
}
