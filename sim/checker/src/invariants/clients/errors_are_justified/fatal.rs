//! Pure. The retriable errors after which a real client stops for good, and which Kafka replaces for that reason.
//!
//! gregor's client repeats a request after every retriable error. A real library expects only some of them from each
//! API, so Kafka replaces the others. These are wrong whatever their cause, and whichever library a workload names.
//!
//! An error that stops a library but that Kafka does return, such as `FENCED_INSTANCE_ID`, needs a cause as usual.

use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
};

/// An error of one API, and the library that it stops.
struct FatalError {
    api: ApiKey,
    code: ErrorCode,
    library: &'static str,
}

/// The table omits the codes that a reference model rejects as unexpected, such as `REQUEST_TIMED_OUT` for JoinGroup.
const FATAL_ERRORS: [FatalError; 2] = [
    // Kafka returns NOT_COORDINATOR instead (`GroupCoordinatorService.handleOffsetFetchException`), except while its
    // coordinator starts or stops. librdkafka gives up after either code, unless a partition has UNSTABLE_OFFSET_COMMIT
    // (`rd_kafka_handle_OffsetFetch`). `group_coordinator_matches_model` requires that of a stable fetch.
    FatalError { api: api::OFFSET_FETCH, code: ErrorCode::CoordinatorNotAvailable, library: "Java before 3.9" },
    // `AbstractCoordinator.joinGroupIfNeeded` throws it to the application. Kafka returns REBALANCE_IN_PROGRESS instead
    // (`GroupCoordinatorService.syncGroup`).
    FatalError { api: api::SYNC_GROUP, code: ErrorCode::CoordinatorLoadInProgress, library: "Java" },
];

/// Returns the library that this error stops, if Kafka replaces the error.
pub(super) fn stopped_library(api: ApiKey, code: ErrorCode) -> Option<&'static str> {
    FATAL_ERRORS.iter().find(|error| error.api == api && error.code == code).map(|error| error.library)
}
