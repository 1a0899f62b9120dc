use gregor_testkit::{Kafka, RequestFault};
use outbox::Outbox;
use rskafka::client::{ClientBuilder, partition::UnknownTopicHandling};

#[tokio::test(flavor = "multi_thread")]
async fn relay_loses_no_event_when_replicas_are_missing() {
    let kafka = Kafka::acquire();
    let topic = kafka.topic("events");
    let client = ClientBuilder::new(kafka.brokers()).build().await.unwrap();
    let partition = client.partition_client(&topic, 0, UnknownTopicHandling::Error).await.unwrap();
    let mut outbox = Outbox::default();
    for event in ["ordered", "paid", "shipped"] {
        outbox.add(event);
    }

    // The broker rejects the second event, as if the ISR had shrunk below `min.insync.replicas`.
    kafka.inject(RequestFault::error("Produce", "NOT_ENOUGH_REPLICAS").topic(&topic).skip(1));
    outbox.relay(&partition).await.expect_err("the relay reports the error");
    outbox.relay(&partition).await.unwrap();

    let (records, _) = partition.fetch_records(0, 1..1_000_000, 1000).await.unwrap();
    let events: Vec<_> = records.into_iter().map(|it| String::from_utf8(it.record.value.unwrap()).unwrap()).collect();
    assert_eq!(events, ["ordered", "paid", "shipped"], "the topic must have every event");
}
