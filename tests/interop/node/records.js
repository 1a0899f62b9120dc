'use strict'
// The test records, as specified in ../python/records.py.

const PARTITIONS = 3

const value = number => {
  if (number % 11 === 4 && number % 7 !== 3) return null
  if (number % 11 === 9) return Buffer.alloc(0)
  const result = Buffer.alloc(number % 500 === 499 ? 50000 : (number * 37) % 701 + 1)
  for (let index = 0; index < result.length; index++) result[index] = (number * 131 + index * (number % 17 + 1)) & 255
  return result
}

/** Returns the headers in order. kafkajs takes a map, with a list of values for a repeated name. */
const headers = number => {
  const result = {}
  for (let index = 0; index < number % 4; index++) {
    const name = index === 2 ? 'ключ' : 'h'
    result[name] = [...(result[name] ?? []), Buffer.from(number % 12 === 6 && index === 1 ? '' : `${number}-${index}`)]
  }
  return result
}

const message = number => ({
  key: number % 7 === 3 ? null : Buffer.from(number % 7 === 5 ? '' : `key-${number}`),
  value: value(number),
  headers: headers(number),
  partition: number % PARTITIONS,
  timestamp: String(1700000000000 + number * 137),
})

module.exports = { PARTITIONS, message }
