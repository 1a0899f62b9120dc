'use strict'
// Checks of the kafkajs admin API.

const assert = require('assert')
const { ConfigResourceTypes } = require('kafkajs')
const { message } = require('./records')

/** Polls the condition for 10 s, because metadata changes reach the brokers asynchronously. */
const waitUntil = async condition => {
  for (let round = 0; round < 100; round++) {
    if (await condition()) return
    await new Promise(resolve => setTimeout(resolve, 100))
  }
  throw new Error('condition not met within 10 s')
}

const checks = (admin, topic, produce) => {
  const partitionsOf = async () => (await admin.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions
  const resource = { type: ConfigResourceTypes.TOPIC, name: topic, configNames: ['retention.ms'] }
  const retention = async () => {
    const response = await admin.describeConfigs({ includeSynonyms: false, resources: [resource] })
    return response.resources[0].configEntries[0].configValue
  }
  const first = async () => (await admin.fetchTopicOffsets(topic)).find(one => one.partition === 0)

  const create = async () => {
    const configEntries = [{ name: 'retention.ms', value: '-1' }]
    await admin.createTopics({ topics: [{ topic, numPartitions: 3, replicationFactor: 3, configEntries }] })
    await waitUntil(async () => (await admin.listTopics()).includes(topic))
  }
  const alter = async () => {
    const changed = { type: ConfigResourceTypes.TOPIC, name: topic, configEntries: [{ name: 'retention.ms', value: '7200000' }] }
    await admin.alterConfigs({ validateOnly: false, resources: [changed] })
    await waitUntil(async () => (await retention()) === '7200000')
  }
  const createPartitions = async () => {
    await admin.createPartitions({ topicPartitions: [{ topic, count: 5 }] })
    await waitUntil(async () => (await partitionsOf()).length === 5)
  }
  const byTimestamp = async () => {
    const response = await admin.fetchTopicOffsetsByTimestamp(topic, Number(message(9).timestamp))
    assert.equal(response.find(one => one.partition === 0).offset, '3')
  }
  const deleteRecords = async () => {
    await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '7' }] })
    assert.equal((await first()).low, '7')
  }
  const reassign = async () => {
    await admin.alterPartitionReassignments({ topics: [{ topic, partitionAssignment: [{ partition: 0, replicas: [3, 1] }] }] })
    await waitUntil(async () => {
      const ongoing = await admin.listPartitionReassignments({ topics: [{ topic, partitions: [0] }] })
      return ongoing.topics.length === 0 && (await partitionsOf()).find(one => one.partitionId === 0).replicas.length === 2
    })
  }
  const remove = async () => {
    await admin.deleteTopics({ topics: [topic] })
    await waitUntil(async () => !(await admin.listTopics()).includes(topic))
  }

  return [
    ['create topic, list topics', create],
    ['fetch topic metadata', async () => assert.equal((await partitionsOf()).length, 3)],
    ['describe cluster', async () => assert.equal((await admin.describeCluster()).brokers.length, 3)],
    ['describe configs', async () => assert.equal(await retention(), '-1')],
    ['alter configs', alter],
    ['create partitions', createPartitions],
    ['produce to the topic', () => produce(topic)],
    ['fetch topic offsets', async () => assert.equal((await first()).high, '20')],
    ['fetch topic offsets by timestamp', byTimestamp],
    ['delete records', deleteRecords],
    ['alter and list partition reassignments', reassign],
    ['delete topic', remove],
  ]
}

module.exports = { checks }
