'use strict'
// index.d.ts documents the API.

const { AsyncLocalStorage } = require('node:async_hooks')
const { randomBytes } = require('node:crypto')
const { readFileSync } = require('node:fs')
const { clearTimeout, setTimeout } = require('node:timers')
const { GregorError, camelCase, clusterFor, lock, send } = require('./cluster')

/** The leases of the test that is running, and of the tests around it. */
const enclosing = new AsyncLocalStorage()

/** One test's use of a cluster. */
class Lease {
  needsHeal = false
  ended = false
  /** The ids of the faults that existed when the test began. */
  earlier = []
  /** The statuses of the faults that never fired. */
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

  async begin() {
    await this.call('DELETE', '/v1/requests')
    this.earlier = (await this.call('GET', '/v1/faults')).faults.map(status => status.id)
  }

  recordRemoval({ faults }) {
    for (const status of faults) {
      this.removed.set(status.id, status)
      if (status.fired === 0) this.unfired.push(status)
    }
  }

  /** Restores the cluster, and returns the lines to report. A test that has not `failed` passes if there are none. */
  async finish(failed) {
    this.ended = true
    const lines = []
    const attempt = (method, route, use) =>
      send(this.cluster.http, method, route).then(use, error => lines.push(error.message))
    await attempt('GET', '/v1/cluster', ({ nodes }) => {
      this.needsHeal ||= nodes.some(node => node.state !== 'running')
    })
    if (this.needsHeal) await attempt('POST', '/v1/heal')
    await attempt('DELETE', '/v1/faults', list => this.recordRemoval(list))
    for (const { id, description } of this.unfired) {
      lines.push(`a fault ${this.earlier.includes(id) ? 'that predates this test ' : ''}never fired: ${description}`)
    }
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

  get schemaRegistryUrl() {
    return readFileSync(this.#lease.cluster.schemaRegistryUrlFile, 'utf8')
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

  rollingRestart(selector, query) {
    return this.#nodeFault('rolling-restart', selector, query)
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
    const outer = (enclosing.getStore() ?? []).filter(lease => !lease.ended)
    if (outer.some(lease => lease.cluster.http === cluster.http)) {
      throw new GregorError('this test already holds the cluster: use withKafka once, in the test or in each subtest')
    }
    const unlock = await lock(cluster, signal)
    const lease = new Lease(cluster)
    try {
      await lease.begin()
      signal?.throwIfAborted()
      const run = () => enclosing.run([...outer, lease], test, new TestCluster(lease), ...args)
      await runUntilTimeout(run, signal, timeoutMs)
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
