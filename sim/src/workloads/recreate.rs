//! Repeatedly deletes and recreates a topic, and produces to it while it exists.
//!
//! Each incarnation has a new topic id. This client's records have no tags: they exist to expose bugs that confuse
//! incarnations with the same name. The records of other clients are checked by topic id.

use super::{ADMIN_TIMEOUT, ClientSpec, LATE_REQUEST_MAX};
use client::{
    ClientError,
    admin::Admin,
    cluster::Cluster,
    producer::{Producer, ProducerOptions, ProducerRecord},
};
use protocol::ids::PartitionIndex;
use runtime::{mark, time};
use scenario::InternalWorkload;
use std::time::Duration;

/// How long the client produces to each incarnation of the topic.
const TOPIC_LIFETIME: Duration = Duration::from_secs(3);
/// The producer's timeouts. Records still pending after them are abandoned with the topic.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(2);
/// The admin client's shortest retry backoff. A deletion that took longer may have been retried, and the first request
/// may still be in flight.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(40);

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, workload: &InternalWorkload) {
    let topic = &spec.topic;
    let stopping = &spec.signals.stopping;
    let admin = Admin::new(cluster.clone(), ADMIN_TIMEOUT);
    let create = async || {
        crate::operations::topics::create_once_up(&admin, topic)
            .await
            .expect("the cluster has accepted this topic before")
    };
    let pause = Duration::from_nanos(1_000_000_000 / u64::from(workload.rate_per_s.max(1)));
    let names = [topic.name.clone()];
    let mut deletion_may_arrive = false;
    while !stopping.is_requested() {
        // The deletion may have succeeded although its response was lost. The creation handles both cases.
        let sent_at = time::now();
        let deleted = admin.delete_topics(&names).await;
        deletion_may_arrive |= deleted.is_err() || time::now() - sent_at > RETRY_BACKOFF_MIN;
        create().await;
        // Use a new producer for each incarnation: one that has cached the old topic id would wait for that topic.
        let options = ProducerOptions {
            delivery_timeout: PRODUCE_TIMEOUT,
            request_timeout: PRODUCE_TIMEOUT,
            // After a late deletion, a send waits for a topic that only this loop creates again.
            block_max: PRODUCE_TIMEOUT,
            ..spec.options.producer()
        };
        let producer = Producer::new(cluster.clone(), options);
        let until = time::now() + TOPIC_LIFETIME;
        let mut partitions = (0..topic.partitions).cycle().map(PartitionIndex);
        while time::now() < until && !stopping.is_requested() {
            let record = ProducerRecord::value(b"of one life only".to_vec());
            // The outcome of the send is ignored.
            if let Err(error) = producer.enqueue(&topic.name, partitions.next(), record).await {
                mark!(
                    matches!(error.cause, ClientError::UnknownTopic { .. }),
                    "the recreating client gives up a send to its deleted topic"
                );
            }
            runtime::select! {
                () = stopping.requested() => break,
                () = time::sleep(pause) => {}
            }
        }
    }
    // Ensure that the topic exists at the end, even if a deletion was still in flight.
    if deletion_may_arrive {
        time::sleep(LATE_REQUEST_MAX).await;
    }
    create().await;
}
