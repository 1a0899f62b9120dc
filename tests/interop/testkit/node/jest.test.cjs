const { withKafka } = require('gregor-testkit')

jest.useFakeTimers()

test.each(['orders'])('passes with %s', withKafka(async (kafka, prefix) => {
  expect(await kafka.topic(prefix)).toMatch(/^orders-/)
  process.stdout.write(`cluster ${kafka.bootstrapServers}\n`)
}))

test('unfired', withKafka(kafka => kafka.inject({ api: 'Produce', action: 'close' })))
