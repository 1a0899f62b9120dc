import { withKafka } from 'gregor-testkit'
import { type TestContext, expect, test, vi } from 'vitest'

vi.useFakeTimers()

test('passes', withKafka(async (kafka, { task }: TestContext) => {
  expect(await kafka.topic(task.name)).toMatch(/^passes-/)
  // @ts-expect-error: a delay needs `ms`.
  await expect(kafka.inject({ api: 'Produce', action: 'delay' })).rejects.toMatchObject({ status: 400 })
}))

test('unfired', withKafka({ nodes: 3 }, kafka => kafka.inject({ api: 'Produce', action: 'close' })))
