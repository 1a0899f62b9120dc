'use strict'
// Starts or attaches to a cluster, locks it, and calls its control API.

const childProcess = require('node:child_process')
const dgram = require('node:dgram')
const { once } = require('node:events')
const fs = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const path = require('node:path')
// A test may replace the global timers with fake ones.
const { clearTimeout, setTimeout } = require('node:timers')

class GregorError extends Error {
  name = 'GregorError'

  constructor(message, { status, field, ...options } = {}) {
    super(message, options)
    Object.assign(this, { status, field })
  }
}

const mapKeys = (object, rename) =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [rename(key), value]))
const snakeCase = object => mapKeys(object, key => key.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`))
const camelCase = object => mapKeys(object, key => key.replace(/_(.)/g, (_, letter) => letter.toUpperCase()))

/** Calls the control API. The top-level keys of `query`, `body` and the result are in camel case. */
async function send(address, method, route, { query = {}, body } = {}) {
  const url = new URL(route, address)
  for (const [name, value] of Object.entries(snakeCase(query))) {
    if (value !== undefined && String(value) !== '') url.searchParams.set(name, value)
  }
  let response
  let text = ''
  try {
    // Unlike the global agent and fetch, a new agent never uses a proxy.
    const request = http.request(url, { method, agent: false, headers: { 'content-type': 'application/json' } })
    // The API has timeouts of its own, which are shorter.
    request.setTimeout(300_000 + (query.timeoutMs ?? 0), () => request.destroy(new Error('it did not respond')))
    response = await new Promise((resolve, reject) =>
      request.on('response', resolve).on('error', reject).end(body && JSON.stringify(snakeCase(body))))
    for await (const chunk of response.setEncoding('utf8')) text += chunk
  } catch (cause) {
    throw new GregorError(`cannot reach the cluster at ${url.origin}: ${cause.code ?? cause.message}`, { cause })
  }
  const status = response.statusCode
  const result = /json/.test(response.headers['content-type']) ? JSON.parse(text) : { error: text }
  if (status !== 200) {
    throw new GregorError(`${result.error} (${method} ${route}: ${status})`, { status, field: result.field })
  }
  return camelCase(result)
}

function findProgram() {
  const packaged = path.join(__dirname, 'bin', `${os.type()}-${os.machine()}`, 'gregor')
  return process.env.GREGOR || (fs.existsSync(packaged) ? packaged : 'gregor')
}

/** Starts a cluster, which stops when this process ends and thereby closes the cluster's stdin. */
function start(args) {
  const program = findProgram()
  const child = childProcess.spawn(program, args)
  let stdout = ''
  let stderr = ''
  const timer = setTimeout(() => child.kill('SIGKILL'), 120_000)
  return new Promise((resolve, reject) => {
    child.on('error', cause => {
      const advice = 'set GREGOR to the path of gregor, or add it to PATH'
      reject(new GregorError(`cannot run ${program}: ${advice} (${cause.code})`, { cause }))
    })
    child.on('close', (code, signal) => {
      const command = [program, ...args].join(' ')
      reject(new GregorError(`\`${command}\` did not start a cluster (${signal ?? code}): ${stdout}${stderr}`.trim()))
    })
    child.stderr.setEncoding('utf8').on('data', chunk => (stderr += chunk))
    child.stdout.setEncoding('utf8').on('data', chunk => {
      stdout += chunk
      if (!stdout.includes('\n')) return
      try {
        resolve(camelCase(JSON.parse(stdout)))
        for (const handle of [child, ...child.stdio]) handle.unref()
      } catch {
        child.stdin.end()
      }
    })
  }).finally(() => clearTimeout(timer))
}

// Jest loads this module again for each test file, but shares Node's own modules between the files of a process.
const clusters = (childProcess[Symbol.for('gregor-testkit.clusters')] ??= new Map())

/** Returns the cluster at an address, unless it contradicts an option. */
async function attach(address, { nodes, racks = [], tls, sasl, advertisedHost: host, advertisedPort: port }, overrides) {
  const cluster = await send(address, 'GET', '/v1/cluster')
  // The variable lacks the brokers that tests have added.
  const count = (process.env.GREGOR_BOOTSTRAP || cluster.bootstrapServers).split(',').length
  const brokers = cluster.nodes.filter(node => node.address).slice(0, count)
  const properties = cluster.clientProperties ? fs.readFileSync(cluster.clientProperties, 'utf8') : ''
  const [first] = (cluster.environment.ADVERTISED_BOOTSTRAP_SERVERS ?? '').split(',')
  const unmet = [
    nodes !== undefined && nodes !== count && `-n ${nodes}`,
    racks.length > 0 && brokers.some(({ rack }, index) => rack !== racks[index % racks.length]) && `--racks ${racks}`,
    tls && !cluster.securityProtocol.endsWith('SSL') && '--tls',
    sasl && !properties.includes(`sasl.mechanism=${sasl.toUpperCase()}`) && `--sasl ${sasl}`,
    host && !first.startsWith(`${host}:`) && !first.startsWith(`[${host}]`) && `--advertised-host ${host}`,
    port && !first.endsWith(`:${port}`) && `--advertised-port ${port}`,
  ].filter(Boolean)
  const advice = words => `pass \`${words.join(' ')}\` to \`gregor test\``
  if (unmet.length > 0) throw new GregorError(`the cluster in GREGOR_HTTP contradicts the options: ${advice(unmet)}`)
  if (overrides.length > 0) {
    process.stderr.write(`gregor: properties do not change the cluster in GREGOR_HTTP: ${advice(overrides)}\n`)
  }
  return cluster
}

/** Returns the cluster in GREGOR_HTTP, or else this process's cluster with these options. */
function clusterFor(options) {
  const { nodes, racks = [], properties = {}, tls, sasl, advertisedHost, advertisedPort } = options
  const address = process.env.GREGOR_HTTP
  const overrides = Object.keys(properties).sort().flatMap(key => ['--override', `${key}=${properties[key]}`])
  const args = ['test', '--serve', '-n', String(nodes ?? 3), ...overrides]
  if (racks.length > 0) args.push('--racks', racks.join(','))
  if (tls) args.push('--tls')
  if (sasl) args.push('--sasl', sasl)
  if (advertisedHost) args.push('--advertised-host', advertisedHost)
  if (advertisedPort) args.push('--advertised-port', String(advertisedPort))
  const key = JSON.stringify(address ? [address, nodes, args] : args)
  if (!clusters.has(key)) {
    clusters.set(key, address ? attach(address, options, overrides) : start(args))
  }
  return clusters.get(key)
}

/**
 * Waits until no other test holds a cluster, and returns the function that releases it. The lock is the UDP port one
 * above the control API's port: it also excludes the tests of other processes, and the kernel releases it if a process
 * is killed.
 */
async function lock(cluster, signal) {
  const port = Number(new URL(cluster.http).port) + 1
  for (let waitedMs = 0; ; waitedMs += 10) {
    signal?.throwIfAborted()
    const socket = dgram.createSocket('udp4')
    try {
      const bound = once(socket, 'listening')
      socket.bind({ address: '127.0.0.1', port, exclusive: true })
      await bound
      socket.unref()
      return () => socket.close()
    } catch (error) {
      socket.close()
      if (error.code !== 'EADDRINUSE') throw error
    }
    if (waitedMs === 10_000) {
      process.stderr.write(`gregor: waiting for another test to release the cluster (it holds UDP port ${port})\n`)
    }
    await new Promise(resolve => setTimeout(resolve, 10))
  }
}

module.exports = { GregorError, camelCase, clusterFor, lock, send }
