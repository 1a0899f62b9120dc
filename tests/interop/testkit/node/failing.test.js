// The tests that must not pass.

import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { withKafka } from 'gregor-testkit'

test('unfired', withKafka(kafka => kafka.inject({ api: 'Produce', action: 'close' })))

test('refused', withKafka(kafka => kafka.inject({ api: 'Produce', error: 'NO_SUCH_ERROR' })))

test('misconfigured', withKafka({ properties: { 'num.partitions': 'many' } }, () => {}))

const address = { advertisedHost: 'gateway', advertisedPort: 9 }
test('demanding', withKafka({ nodes: 2, racks: ['b'], tls: true, sasl: 'plain', ...address }, () => {}))

const options = { nodes: 1, racks: ['a'], sasl: 'scram', properties: { 'num.partitions': 7 } }
test('innocent', withKafka(options, async kafka => {
  console.log(`requests: ${(await kafka.requests({ api: 'Produce' })).length}`)
}))

test('killed', withKafka(async kafka => {
  await kafka.pause(1)
  console.log(`holding ${process.pid} ${(await kafka.cluster()).directory}`)
  await setTimeout(60_000)
}))
