// The tests that must not pass.

import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { withKafka } from 'gregor-testkit'

test('unfired', withKafka(kafka => kafka.inject({ api: 'Produce', action: 'close' })))

test('refused', withKafka(kafka => kafka.inject({ api: 'Produce', error: 'NO_SUCH_ERROR' })))

test('misconfigured', withKafka({ properties: { 'num.partitions': 'many' } }, () => {}))

test('killed', withKafka(async kafka => {
  await kafka.pause(1)
  console.log(`holding ${process.pid} ${(await kafka.cluster()).directory}`)
  await setTimeout(60_000)
}))
