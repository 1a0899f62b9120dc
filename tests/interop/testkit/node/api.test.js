// Calls every function of the Node.js library.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { GregorError, withKafka } from 'gregor-testkit'
import kafkajs from 'kafkajs'

const client = (kafka, clientId) =>
  new kafkajs.Kafka({ brokers: kafka.brokers, clientId, logLevel: kafkajs.logLevel.NOTHING })
const state = async (kafka, id) => (await kafka.cluster()).nodes.find(node => node.id === id).state

async function connected(t, client) {
  t.after(() => client.disconnect())
  await client.connect()
  return client
}

test('request faults', withKafka(async (kafka, t) => {
  const configs = { 'retention.ms': 3600000 }
  const topic = await kafka.topic('orders', { partitions: 2, replicationFactor: 3, configs })
  const clientId = 'shop & co'
  const producer = await connected(t, client(kafka, clientId).producer())
  const produce = partition => producer.send({ topic, messages: [{ partition, value: 'order' }] })
  const rejection = await kafka.inject({
    api: 'Produce', topic, partition: 0, clientId, error: 'INVALID_RECORD', skip: 1, times: Infinity,
  })
  await produce(0)
  await produce(1)
  assert.equal(await rejection.fired(), 0)
  await assert.rejects(rejection.wait({ timeoutMs: 1 }), error => error instanceof GregorError && error.status === 504)
  await assert.rejects(produce(0), { type: 'INVALID_RECORD' })
  await assert.rejects(produce(0), { type: 'INVALID_RECORD' })
  await rejection.wait({ times: 2 })
  assert.equal(await rejection.remove(), 2)
  assert.equal(await rejection.fired(), 2)
  const requests = await kafka.requests({ api: 'Produce', topic, clientId, last: 1 })
  assert.deepEqual(
    requests.map(request => [request.clientId, request.topics, request.fault, request.errors]),
    [[clientId, { [topic]: [0] }, rejection.id, ['INVALID_RECORD']]],
  )

  const delay = await kafka.inject({ api: 'Produce', action: 'delay', ms: 1 })
  await produce(0)
  await delay.wait()
  assert.equal(await (await kafka.inject({ api: 'Produce', action: 'drop' })).remove(), 0)
  await assert.rejects(kafka.inject({ api: 'Prodcue', action: 'drop' }), { status: 400, field: 'api' })

  await kafka.reset()
  assert.equal(await delay.fired(), 1)
  assert.deepEqual(await kafka.requests({ api: 'Produce' }), [])
}))

test('node faults', withKafka(async kafka => {
  const topic = await kafka.topic('orders')
  const leader = await kafka.select(`leader of ${topic}-0`)
  assert.deepEqual(await kafka.kill(`leader of ${topic}-0`), leader)
  assert.equal(await state(kafka, leader[0]), 'down')
  await kafka.ready({ topics: [topic] })
  assert.notDeepEqual(await kafka.select(`leader of ${topic}-0`), leader)
  assert.deepEqual(await kafka.restart(leader), leader)
  await kafka.ready({ inSync: true, timeoutMs: 60_000 })
  for (const [fault, expected] of [['pause', 'paused'], ['isolate', 'isolated'], ['clientCut', 'cut-from-clients']]) {
    assert.deepEqual(await kafka[fault](2), [2])
    assert.equal(await state(kafka, 2), expected)
    await kafka.heal()
    assert.equal(await state(kafka, 2), 'running')
  }
  assert.deepEqual(await kafka.rollingRestart('1,2'), [1, 2])
  await kafka.kill(3)
}))

test('the next test has all nodes', withKafka(async kafka => assert.equal(await state(kafka, 3), 'running')))

test('groups', withKafka(async (kafka, t) => {
  const [topic, group] = [await kafka.topic('orders'), kafka.group('billing/eu')]
  const producer = await connected(t, client(kafka).producer())
  await producer.send({ topic, messages: [{ value: 'order' }] })
  const options = { groupId: group, heartbeatInterval: 100, maxWaitTimeInMs: 100 }
  const consumer = await connected(t, client(kafka, 'first').consumer(options))
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async () => {} })
  await kafka.ready({ topics: [topic], groups: [group], noLag: true })
  const [commit] = await kafka.requests({ api: 'OffsetCommit', group })
  assert.deepEqual(await kafka.select('group coordinator', { group }), [commit.node])
  const [{ memberId }] = (await consumer.describeGroup()).members
  assert.deepEqual(await kafka.expire(group, { member: 'first' }), [memberId])
  await kafka.ready({ groups: [group], members: 1 })
  assert.equal((await kafka.expire(group)).length, 1)
}))

test('transactions', withKafka(async (kafka, t) => {
  const [topic, transactionalId] = [await kafka.topic('orders'), kafka.group('import')]
  const producer = await connected(t, client(kafka).producer({ transactionalId, idempotent: true }))
  await kafka.inject({ api: 'Produce', transactionalId, action: 'delay', ms: 1 })
  const transaction = await producer.transaction()
  await transaction.send({ topic, messages: [{ value: 'order' }] })
  assert.equal((await kafka.select('transaction coordinator', { transactionalId })).length, 1)
  assert.equal((await kafka.requests({ transactionalId }))[0].transactionalId, transactionalId)
  await kafka.abort(transactionalId)
  await assert.rejects(transaction.commit())
}))

const options = { nodes: 1, racks: ['a'], properties: { 'num.partitions': 7 }, tls: true, sasl: 'scram' }
test('options', withKafka({ ...options, advertisedHost: '127.0.0.2' }, async kafka => {
  const cluster = await kafka.cluster()
  assert.ok(cluster.environment.ADVERTISED_BOOTSTRAP_SERVERS.startsWith('127.0.0.2:'))
  assert.equal(cluster.environment.KAFKA_BOOTSTRAP_SERVERS, kafka.bootstrapServers)
  assert.match(kafka.schemaRegistryUrl, /^http:..gregor:/)
  assert.ok(cluster.clientProperties && cluster.librdkafkaProperties)
  assert.deepEqual(await kafka.select(`leader of ${await kafka.topic('orders')}-6`), await kafka.select('rack a'))
  assert.deepEqual([await kafka.addBroker({ rack: 'b' })], await kafka.select('rack b'))
}))

test('a test that times out loses the cluster', async () => {
  let stale
  const hang = kafka => new Promise(() => (stale = kafka))
  await assert.rejects(withKafka({ timeoutMs: 1 }, hang)(), /has held the cluster for 1 ms/)
  await assert.rejects(stale.kill(1), /the test has ended/)
  const runner = new AbortController()
  await assert.rejects(withKafka(() => new Promise(() => runner.abort()))({ signal: runner.signal }), /aborted/)
})

test('taking the cluster twice fails', withKafka(async () => {
  await assert.rejects(withKafka(() => {})(), /already holds the cluster/)
}))

describe('concurrent tests take turns', { concurrency: true }, () => {
  let holders = 0
  for (const name of ['a', 'b', 'c']) {
    test(name, withKafka(async kafka => {
      assert.equal(++holders, 1)
      await kafka.topic('orders')
      holders--
    }))
  }
})
