//! The tests that must not pass.

use gregor_testkit::{ClusterOptions, Kafka, RequestFault};
use std::{process, thread, time::Duration};

#[test]
fn unfired() {
    Kafka::acquire().inject(RequestFault::close("Produce"));
}

#[test]
fn refused() {
    Kafka::acquire().inject(RequestFault::error("Produce", "NO_SUCH_ERROR"));
}

#[test]
fn misconfigured() {
    drop(Kafka::acquire_with(ClusterOptions { properties: &[("num.partitions", "many")], ..Default::default() }));
}

#[test]
fn killed() {
    let kafka = Kafka::acquire();
    kafka.pause(1);
    println!("holding {} {}", process::id(), kafka.cluster().directory.display());
    thread::sleep(Duration::from_secs(60));
}
