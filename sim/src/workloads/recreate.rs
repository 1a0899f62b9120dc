//! Deletes a topic and creates it again, over and over, and writes to it while it is there.
//!
//! Each time it is another topic. The records that this client writes have no tags, and are there to be mistaken for those of
//! another topic of that name; what other clients write and read is judged by the topic's id.

use super::{ADMIN_TIMEOUT, create};
use crate::scenario::{TopicSpec, Workload};
use client::{
    admin::Admin,
    cluster::Cluster,
    producer::{Producer, ProducerOptions, ProducerRecord},
};
use protocol::ids::PartitionIndex;
use runtime::{sync::Shutdown, time};
use std::time::Duration;

/// How long a life of the topic is written to.
const TOPIC_LIFETIME: Duration = Duration::from_secs(3);
/// For so long after the network has healed a request may still arrive, though its connection is gone.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(11);
/// What is not written by then is given up, with the topic.
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(2);
/// A deletion that took longer may have been sent twice, and the first request may still be on its way. It is the admin
/// client's shortest backoff.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(40);

pub(super) async fn run(cluster: Cluster, workload: &Workload, topic: &TopicSpec, stopping: Shutdown) {
    let admin = Admin::new(cluster.clone(), ADMIN_TIMEOUT);
    let pause = Duration::from_nanos(1_000_000_000 / u64::from(workload.rate_per_s.max(1)));
    let names = [topic.name.clone()];
    let mut deletion_may_arrive = false;
    while !stopping.is_requested() {
        // Whether it was deleted, or a response was lost, the next creation shows.
        let sent_at = time::now();
        let deleted = admin.delete_topics(&names).await;
        deletion_may_arrive |= deleted.is_err() || time::now() - sent_at > RETRY_BACKOFF_MIN;
        create(&admin, topic).await;
        // A producer of its own for each life: one that knows the old life's ids would wait for it.
        let options = ProducerOptions {
            delivery_timeout: PRODUCE_TIMEOUT,
            request_timeout: PRODUCE_TIMEOUT,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(cluster.clone(), options);
        let until = time::now() + TOPIC_LIFETIME;
        let mut partitions = (0..topic.partitions).cycle().map(PartitionIndex);
        while time::now() < until && !stopping.is_requested() {
            let record = ProducerRecord::value(b"of one life only".to_vec());
            // Nobody asks what became of it.
            drop(producer.enqueue(&topic.name, partitions.next(), record).await);
            runtime::select! {
                () = stopping.requested() => break,
                () = time::sleep(pause) => {}
            }
        }
    }
    // In the end the topic is there, whatever was under way.
    if deletion_may_arrive {
        time::sleep(IN_FLIGHT_MAX).await;
    }
    create(&admin, topic).await;
}
