// Copies `in` to `out` with KafkaJS's idempotent producer: sends the records of a batch at once, and waits for them all.
const { Kafka, Partitioners, logLevel } = require('kafkajs')

async function main() {
  const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(','), logLevel: logLevel.ERROR })
  const producer = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner })
  const consumer = kafka.consumer({ groupId: 'service' })
  consumer.on(consumer.events.CRASH, () => process.exit(1))
  await producer.connect()
  await consumer.connect()
  await consumer.subscribe({ topic: 'in', fromBeginning: true })
  const send = ({ key, value }) => producer.send({ topic: 'out', messages: [{ key, value }] })
  await consumer.run({ eachBatch: ({ batch }) => Promise.all(batch.messages.map(send)) })
}

main()
