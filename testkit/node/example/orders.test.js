import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withKafka } from 'gregor-testkit'
import { Kafka } from 'kafkajs'
import { connectOrders } from './orders.js'

test('an order is written once when the response is lost', withKafka(async (kafka, t) => {
  const topic = await kafka.topic('orders', { partitions: 1 })
  const orders = await connectOrders(kafka.brokers, topic)
  t.after(() => orders.close())

  // The broker writes the order, and the connection closes before the response arrives.
  await kafka.inject({ api: 'Produce', topic, action: 'close', when: 'after' })
  await orders.place({ id: 'order-1', total: 100 })

  const admin = new Kafka({ brokers: kafka.brokers }).admin()
  t.after(() => admin.disconnect())
  await admin.connect()
  const [{ high }] = await admin.fetchTopicOffsets(topic)
  assert.equal(Number(high), 1, `the order was written ${high} times`)
}))
