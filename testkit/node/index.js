'use strict'
// index.d.ts documents the API.

const { randomBytes } = require('node:crypto')
const { clearTimeout, setTimeout } = require('node:timers')
const { GregorError, camelCase, clusterFor, lock, send } = require('./cluster')

/** One test's use of a cluster. */
class Lease {
  needsHeal = false
  ended = false
  /** The descriptions of the faults that never fired. */
  unfired = []
  /** The last status of each removed fault, by id. */
  removed = new Map()

  constructor(cluster) {
    this.cluster = cluster
  }

  async call(method, route, content) {
    // A test that has timed out continues to run, and must not disturb the next one.
    if (this.ended) throw new GregorError('the test has ended, and no longer holds the cluster')
    return send(this.cluster.http, method, route, content)
  }

  recordRemoval({ faults }) {
    for (const status of faults) {
      this.removed.set(status.id, status)
      if (status.fired === 0) this.unfired.push(status.description)
    }
  }

  /** Restores the cluster, and returns the lines to report. A test that has not `failed` passes if there are none. */
  async finish(failed) {
    this.ended = true
    const lines = []
    const attempt = (method, route, use) =>
      send(this.cluster.http, method, route).then(use, error => lines.push(error.message))
    if (this.needsHeal) await attempt('POST', '/v1/heal')
    await attempt('DELETE', '/v1/faults', list => this.recordRemoval(list))
    lines.push(...this.unfired.map(description => `a fault never fired: ${description}`))
    if (failed || lines.length > 0) {
      await attempt('POST', '/v1/logs', ({ directory }) => lines.push(`the cluster's logs are in ${directory}`))
    }
    return lines
  }
}

class Fault {
  #lease

  constructor(lease, id) {
    this.#lease = lease
    this.id = id
  }

  async #call(method, query) {
    return this.#lease.removed.get(this.id) ?? this.#lease.call(method, `/v1/faults/${this.id}`, { query })
  }

  async fired() {
    return (await this.#call('GET')).fired
  }

  async wait({ times = 1, timeoutMs } = {}) {
    const { fired, description } = await this.#call('GET', { fired: times, timeoutMs })
    if (fired < times) throw new GregorError(`the fault was removed after it fired ${fired} times: ${description}`)
  }

  async remove() {
    const status = await this.#call('DELETE')
    this.#lease.removed.set(this.id, status)
    return status.fired
  }
}

class TestCluster {
  #lease

  constructor(lease) {
    this.#lease = lease
    this.bootstrapServers = lease.cluster.bootstrapServers
    this.brokers = this.bootstrapServers.split(',')
  }

  cluster() {
    return this.#lease.call('GET', '/v1/cluster')
  }

  async topic(prefix, { configs = {}, ...options } = {}) {
    const name = this.group(prefix)
    const strings = Object.fromEntries(Object.entries(configs).map(([key, value]) => [key, String(value)]))
    await this.#lease.call('POST', '/v1/topics', { body: { ...options, name, configs: strings } })
    return name
  }

  group(prefix) {
    return `${prefix}-${randomBytes(4).toString('hex')}`
  }

  async ready({ noLag, ...query } = {}) {
    await this.#lease.call('GET', '/v1/ready', { query: { ...query, lag: noLag ? 0 : undefined } })
  }

  async inject(fault) {
    this.#lease.needsHeal = true
    const body = { ...fault, times: fault.times === Infinity ? -1 : fault.times }
    return new Fault(this.#lease, (await this.#lease.call('POST', '/v1/faults', { body })).id)
  }

  async select(selector, query) {
    return (await this.#lease.call('GET', `/v1/nodes/${encodeURIComponent(selector)}`, { query })).nodes
  }

  async #nodeFault(fault, selector, query) {
    this.#lease.needsHeal = true
    return (await this.#lease.call('POST', `/v1/nodes/${encodeURIComponent(selector)}/${fault}`, { query })).nodes
  }

  kill(selector, query) {
    return this.#nodeFault('kill', selector, query)
  }

  pause(selector, query) {
    return this.#nodeFault('pause', selector, query)
  }

  restart(selector, query) {
    return this.#nodeFault('restart', selector, query)
  }

  isolate(selector, query) {
    return this.#nodeFault('isolate', selector, query)
  }

  clientCut(selector, query) {
    return this.#nodeFault('client-cut', selector, query)
  }

  async addBroker(body = {}) {
    return (await this.#lease.call('POST', '/v1/nodes', { body })).nodes[0]
  }

  async expire(group, query) {
    return (await this.#lease.call('POST', `/v1/groups/${encodeURIComponent(group)}/expire`, { query })).members
  }

  async abort(transactionalId) {
    await this.#lease.call('POST', `/v1/transactions/${encodeURIComponent(transactionalId)}/abort`)
  }

  async requests(query) {
    return (await this.#lease.call('GET', '/v1/requests', { query })).requests.map(camelCase)
  }

  async heal() {
    await this.#lease.call('POST', '/v1/heal')
  }

  async reset() {
    this.#lease.recordRemoval(await this.#lease.call('POST', '/v1/reset'))
  }
}

/** Runs a test until it ends or times out. node:test and Vitest report their timeouts by `signal`; Jest does not. */
function runUntilTimeout(test, signal, timeoutMs) {
  let timer
  return new Promise((resolve, reject) => {
    signal?.addEventListener('abort', () => reject(signal.reason))
    const message = `the test has held the cluster for ${timeoutMs} ms: if it needs longer, set timeoutMs`
    timer = setTimeout(() => reject(new GregorError(message)), timeoutMs)
    Promise.resolve().then(test).then(resolve, reject)
  }).finally(() => clearTimeout(timer))
}

function withKafka(first, second) {
  const [{ timeoutMs = 120_000, ...options }, test] = second ? [first, second] : [{}, first]
  // The function declares no parameter, because test runners would take one for a `done` callback.
  return async (...args) => {
    const signal = args[0]?.signal?.throwIfAborted ? args[0].signal : undefined
    const cluster = await clusterFor(options)
    const unlock = await lock(cluster, signal)
    const lease = new Lease(cluster)
    try {
      await runUntilTimeout(() => test(new TestCluster(lease), ...args), signal, timeoutMs)
    } catch (error) {
      // The error stays as it is, because runners build their reports from its type and fields.
      for (const line of await lease.finish(true).finally(unlock)) process.stderr.write(`gregor: ${line}\n`)
      throw error
    }
    const problems = await lease.finish(false).finally(unlock)
    if (problems.length > 0) throw new GregorError(problems.join('\n'))
  }
}

module.exports = { GregorError, withKafka }
