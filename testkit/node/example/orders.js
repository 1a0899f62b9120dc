import { Kafka, Partitioners } from 'kafkajs'

/** Connects a service that publishes orders to a topic. */
export async function connectOrders(brokers, topic) {
  const producer = new Kafka({ brokers }).producer({
    // The broker then recognizes a retry of a batch that it has already written.
    idempotent: true,
    maxInFlightRequests: 1,
    createPartitioner: Partitioners.DefaultPartitioner,
  })
  await producer.connect()
  return {
    place: order => producer.send({ topic, messages: [{ key: order.id, value: JSON.stringify(order) }] }),
    close: () => producer.disconnect(),
  }
}
