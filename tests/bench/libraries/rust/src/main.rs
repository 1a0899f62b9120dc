//! Starts a cluster with the test library for Rust, and creates a topic.

fn main() {
    gregor_testkit::Kafka::acquire().topic("orders");
}
