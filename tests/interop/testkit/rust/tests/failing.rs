//! The tests that must not pass.

use gregor_testkit::{ClusterOptions, Kafka, RequestFault, RequestFilter};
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
fn demanding() {
    let options = ClusterOptions {
        nodes: Some(2),
        racks: &["b"],
        properties: &[],
        tls: true,
        sasl: Some("plain"),
        advertised_host: Some("gateway"),
        advertised_port: Some(9),
    };
    drop(Kafka::acquire_with(options));
}

#[test]
fn innocent() {
    let properties = &[("num.partitions", "7")];
    let options =
        ClusterOptions { nodes: Some(1), racks: &["a"], properties, sasl: Some("scram"), ..Default::default() };
    let kafka = Kafka::acquire_with(options);
    println!("requests: {}", kafka.requests(RequestFilter { api: Some("Produce"), ..Default::default() }).len());
}

#[test]
fn killed() {
    let kafka = Kafka::acquire();
    kafka.pause(1);
    println!("holding {} {}", process::id(), kafka.cluster().directory.display());
    thread::sleep(Duration::from_secs(60));
}
