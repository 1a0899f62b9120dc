'use strict'
// Runs kafkajs on each row of a matrix of logins: `secure_client.js DIR FILE`. ../security.sh describes the checks.

const fs = require('fs')
const { Kafka, Partitioners, logLevel } = require('kafkajs')

const [dir, file] = process.argv.slice(2)

const connect = ({ address, protocol, mechanism, user, secret }, retries, errors = []) => {
  const config = { brokers: [address], logLevel: logLevel.ERROR, connectionTimeout: 30000, retry: { retries } }
  config.logCreator = () => entry => errors.push(entry.log.message)
  if (protocol.endsWith('SSL')) config.ssl = { ca: fs.readFileSync(`${dir}/ca.crt`) }
  if (protocol === 'SSL' && secret) config.ssl.key = config.ssl.cert = fs.readFileSync(`${dir}/${secret}`)
  if (mechanism) {
    const oauthBearerProvider = async () => ({ value: secret })
    config.sasl = { mechanism: mechanism.toLowerCase(), username: user, password: secret, oauthBearerProvider }
  }
  return new Kafka(config)
}

const roundTrip = async (login, row) => {
  const kafka = connect(login, 5)
  const topic = `${login.user}-kafkajs`
  const groupId = `${topic}-${row}`
  const values = [0, 1, 2, 3, 4, 5].map(number => `${groupId} ${number} ${'x'.repeat(number * number * 1000)}`)
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200 })
  let timer
  try {
    await producer.connect()
    await producer.send({ topic, messages: values.map((value, number) => ({ value, partition: number % 3 })) })
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    const missing = new Set(values)
    const offsets = new Map()
    await new Promise((resolve, reject) => {
      timer = setTimeout(() => reject(new Error(`${missing.size} records are missing`)), 60000)
      // kafkajs restarts its consumer after a retriable error, such as that of a coordinator that is still loading.
      consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
      const eachMessage = async ({ partition, message }) => {
        offsets.set(partition, { topic, partition, offset: String(Number(message.offset) + 1) })
        missing.delete(message.value.toString())
        if (missing.size === 0) resolve()
      }
      consumer.run({ autoCommit: false, eachMessage }).catch(reject)
    })
    await consumer.commitOffsets([...offsets.values()])
  } finally {
    clearTimeout(timer)
    await Promise.all([producer.disconnect(), consumer.disconnect()])
  }
}

const isExpected = (login, error, errors) => {
  // The broker reports an invalid token in a challenge (RFC 7628). kafkajs ignores it and sends its first request. The
  // broker closes the connection; Apache Kafka first sends a Metadata response without brokers.
  if (login.mechanism === 'OAUTHBEARER') {
    return [error.message, ...errors].some(message => /Closed connection|No brokers in the broker pool/.test(message))
  }
  if (login.protocol === 'SSL') return /alert/.test(error.message)
  return error.name === 'KafkaJSSASLAuthenticationError' && !/Closed connection|timed out/.test(error.message)
}

const rejected = async login => {
  const errors = []
  const admin = connect(login, 0, errors).admin()
  try {
    await admin.connect()
    await admin.describeCluster()
  } catch (error) {
    if (isExpected(login, error, errors)) return
    throw error
  } finally {
    await admin.disconnect()
  }
  throw new Error('the broker accepted the client')
}

const main = async () => {
  for (const [row, line] of fs.readFileSync(file, 'utf8').trimEnd().split('\n').entries()) {
    const [name, outcome, address, protocol, mechanism, user, secret] = line.split('|')
    const [title, check] = outcome === 'accepted' ? ['produces and consumes', roundTrip] : ['is rejected', rejected]
    try {
      await check({ address, protocol, mechanism, user, secret }, row)
      console.log(`ok    kafkajs ${title}: ${name}`)
    } catch (error) {
      console.log(`FAIL  kafkajs ${title}: ${name}: ${error.name}: ${error.message}`.replace(/\n/g, ' '))
    }
  }
}

main().then(() => process.stdout.write('', () => process.exit(0)))
