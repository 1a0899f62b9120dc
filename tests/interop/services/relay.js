// At least once with KafkaJS, which commits a record after its handler has returned. It exits if the consumer crashes.
//
// With --no-await it loses records: the handler returns before the output is acknowledged.
// An argument that is a JSON object has further options of the client.
const { Kafka, Partitioners, logLevel } = require('kafkajs')

async function main() {
  const options = JSON.parse(process.argv.find((word) => word.startsWith('{')) ?? '{}')
  const brokers = process.env.KAFKA_BOOTSTRAP_SERVERS.split(',')
  const kafka = new Kafka({ brokers, logLevel: logLevel.WARN, ...options })
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  const consumer = kafka.consumer({ groupId: 'service' })
  consumer.on(consumer.events.CRASH, () => process.exit(1))
  await producer.connect()
  await consumer.connect()
  await consumer.subscribe({ topic: 'in', fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message }) => {
      const sent = producer.send({ topic: 'out', messages: [{ key: message.key, value: `done ${message.value}` }] })
      if (!process.argv.includes('--no-await')) await sent
    },
  })
}

main()
