//! An admin client that keeps setting and removing the byte rate quotas of the application, until the faults end.
//!
//! The lowest quota is below what clients use with one record per request, and above what they use with full batches.
//! They are therefore throttled, and still keep up.

use super::{ADMIN_TIMEOUT, LATE_REQUEST_MAX, tenant::pick};
use crate::{
    access::APPLICATION,
    event::{ClusterEvent, OperatorAction},
    scenario::InternalWorkload,
};
use client::{admin::Admin, cluster::Cluster};
use protocol::quota::{CLIENT_ID, QuotaKind, USER};
use runtime::{observe, rand, sync::Shutdown, time};
use std::time::Duration;

/// The pause between two changes, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 1_000..6_000;
/// The range of a quota, in bytes for each record of `rate_per_s`. A record in a full batch has about 20 bytes.
const BYTES_PER_RECORD: std::ops::Range<u64> = 40..100;
const KINDS: [QuotaKind; 2] = [QuotaKind::ProducerByteRate, QuotaKind::ConsumerByteRate];
/// The application as a whole, and each of its client ids.
const ENTITIES: [&[(&str, Option<&str>)]; 2] =
    [&[(USER, Some(APPLICATION))], &[(USER, Some(APPLICATION)), (CLIENT_ID, None)]];

pub(super) async fn run(cluster: Cluster, workload: &InternalWorkload, stopping: Shutdown) {
    let admin = Admin::new(cluster, ADMIN_TIMEOUT);
    loop {
        runtime::select! {
            () = stopping.requested() => break,
            () = time::sleep(Duration::from_millis(rand::range(PAUSE_MS))) => {}
        }
        let entity = pick(&ENTITIES);
        let key = pick(&KINDS).key();
        let rate =
            (rand::range(0..3) > 0).then(|| u64::from(workload.rate_per_s.max(1)) * rand::range(BYTES_PER_RECORD));
        let clients = if entity.len() > 1 { "each client id of " } else { "" };
        let (verb, object) = match rate {
            Some(rate) => ("set", format!("quota {key}={rate} for {clients}{APPLICATION}")),
            None => ("remove", format!("quota {key} for {clients}{APPLICATION}")),
        };
        observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb, object }));
        // The request may fail under faults.
        drop(admin.alter_client_quotas(entity, &[(key, rate.map(|rate| rate as f64))]).await);
    }
    remove_all(&admin).await;
    // A request that timed out may still set a quota.
    time::sleep(LATE_REQUEST_MAX).await;
    remove_all(&admin).await;
}

async fn remove_all(admin: &Admin) {
    for entity in ENTITIES {
        while admin.alter_client_quotas(entity, &KINDS.map(|kind| (kind.key(), None))).await.is_err() {
            time::sleep(Duration::from_millis(200)).await;
        }
    }
}
