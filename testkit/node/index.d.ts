/**
 * Wraps a test of node:test, Jest or Vitest, which gets the cluster and then the runner's arguments.
 *
 * ```js
 * test('survives a failover', withKafka(async kafka => {
 *   const orders = await kafka.topic('orders')
 *   await kafka.kill(`leader of ${orders}-0`)
 * }))
 * ```
 *
 * The first test starts the cluster, which stops when the process ends. Faults affect the whole cluster, so tests take
 * turns on it. After each test the cluster is healed, and the test fails if one of its faults never fired. A failed
 * test names a directory with the nodes' logs.
 */
export function withKafka<Args extends unknown[] = []>(test: KafkaTest<Args>): (...args: Args) => Promise<void>
export function withKafka<Args extends unknown[] = []>(
  options: ClusterOptions,
  test: KafkaTest<Args>,
): (...args: Args) => Promise<void>

export type KafkaTest<Args extends unknown[]> = (kafka: TestCluster, ...args: Args) => unknown

/**
 * Tests that describe the same cluster share one. Under `gregor test -- npm test`, that command's cluster is used
 * instead: the test fails if it contradicts an option, and `properties` only cause a warning.
 */
export interface ClusterOptions {
  /** The default is 3. */
  nodes?: number
  /** The racks over which the nodes are spread. */
  racks?: readonly string[]
  /** Properties of every node, such as `num.partitions`. */
  properties?: Configs
  tls?: boolean
  sasl?: 'scram' | 'plain'
  /**
   * Gives the brokers a second address, for containers, such as `host.docker.internal`. It is in the cluster's
   * `environment`, as `ADVERTISED_BOOTSTRAP_SERVERS`. A host name opens it to other machines, unless
   * `GREGOR_LISTEN_ADDRESS` names one interface.
   */
  advertisedHost?: string
  /** Also serves broker 1 on this port, and the others on the next ones, at `advertisedHost` or at localhost. */
  advertisedPort?: number
  /** The time after which the test fails and releases the cluster. The default is two minutes. */
  timeoutMs?: number
}

export type Configs = Record<string, string | number | boolean>

/**
 * Node ids, or a selector as a scenario writes it: `all brokers`, `rack a`, `active controller`,
 * `majority of controllers`, `leader of orders-0`, `follower of orders-0`, `group coordinator` and so on.
 */
export type Selector = string | number | readonly number[]

/** The group of `group coordinator`, or the id of `transaction coordinator`. */
export interface SelectorOptions {
  group?: string
  transactionalId?: string
}

/** One test's use of a cluster. A call that fails rejects with a {@link GregorError}. */
export interface TestCluster {
  /** The brokers' addresses, comma-separated. */
  readonly bootstrapServers: string
  /** The brokers' addresses, as a list. */
  readonly brokers: string[]
  /** The URL of the schema registry. With TLS or SASL, it has a user and a password. */
  readonly schemaRegistryUrl: string
  /** Returns the addresses of the cluster and the present state of its nodes. */
  cluster(): Promise<ClusterDescription>
  /** Creates a topic whose name is `prefix` with a unique suffix, waits until it has leaders, and returns the name. */
  topic(prefix: string, options?: TopicOptions): Promise<string>
  /** Returns `prefix` with a unique suffix, as a group id or a transactional id. */
  group(prefix: string): string
  /** Waits until the cluster is in a state. After a node fault, it returns when the failover is complete. */
  ready(state?: Readiness): Promise<void>
  /** Adds a fault. The test fails if the fault never fires. */
  inject(fault: RequestFault): Promise<Fault>
  /** Returns the ids of the nodes that a selector matches now. */
  select(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Sends SIGKILL to nodes, and returns their ids once their ports refuse connections. */
  kill(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Sends SIGSTOP to nodes, and returns their ids. */
  pause(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Shuts nodes down cleanly if they are running, starts them, and returns their ids once they serve. */
  restart(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Restarts nodes one at a time, each once all replicas are in sync, and returns their ids. */
  rollingRestart(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Cuts nodes off from all other nodes, and returns their ids. Clients still reach them. */
  isolate(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Cuts the clients off from nodes, and returns their ids. */
  clientCut(selector: Selector, options?: SelectorOptions): Promise<number[]>
  /** Adds a broker, and returns its id once it serves. The broker stays for later tests. */
  addBroker(options?: { rack?: string }): Promise<number>
  /**
   * Removes members from a group, as a session timeout would, and returns their ids. `member` is a member id, a
   * `group.instance.id` or a `client.id`; the default is all members.
   */
  expire(group: string, options?: { member?: string }): Promise<string[]>
  /** Aborts the open transaction of a transactional id and fences its producer, as a timeout would. */
  abort(transactionalId: string): Promise<void>
  /** Returns the latest requests of clients since the test began, oldest first. */
  requests(filter?: RequestFilter): Promise<ClientRequest[]>
  /** Ends every fault, starts the nodes that are down, and waits until every replica is in its ISR. */
  heal(): Promise<void>
  /** Heals the cluster, and removes all topics, groups, offsets, faults and recorded requests. */
  reset(): Promise<void>
}

/** The defaults are the cluster's. */
export interface TopicOptions {
  partitions?: number
  replicationFactor?: number
  configs?: Configs
}

export interface Readiness {
  /** Every partition has a leader. The default is all topics. */
  topics?: readonly string[]
  /** Each group is stable and has members. */
  groups?: readonly string[]
  /** Each group has at least this many members. */
  members?: number
  /** Each group has committed every record of `topics`. It may then be empty. */
  noLag?: boolean
  /** Every replica is in its ISR. */
  inSync?: boolean
  /** The default is 30 seconds. */
  timeoutMs?: number
}

/** A fault of the requests that match all its filters. */
export type RequestFault = FaultEffect & {
  /** Such as `Produce`. */
  api: string
  topic?: string
  /** Needs `topic`. */
  partition?: number
  group?: string
  clientId?: string
  transactionalId?: string
  /** Whether the fault fires before or after the request has taken effect. The default is `before`. */
  when?: 'before' | 'after'
  /** How often the fault fires; `Infinity` for no limit. The default is once. */
  times?: number
  /** The number of matching requests that pass first. */
  skip?: number
}

/**
 * `error` is the error in the response, such as `NOT_LEADER_OR_FOLLOWER`. `drop` loses the request or the response, and
 * the connection stays silent until the client times out or the fault ends. `close` closes the connection.
 */
export type FaultEffect =
  | { error: string; action?: never; ms?: never }
  | { action: 'drop' | 'close'; error?: never; ms?: never }
  | { action: 'delay'; ms: number; error?: never }

/** An injected {@link RequestFault}. */
export interface Fault {
  /** Identifies the fault in {@link ClientRequest.fault}. */
  readonly id: number
  /** Returns how often the fault has fired. */
  fired(): Promise<number>
  /** Waits until the fault has fired. The defaults are once and 30 seconds. */
  wait(options?: { times?: number; timeoutMs?: number }): Promise<void>
  /** Ends the fault, and returns how often it fired. It then no longer needs to have fired. */
  remove(): Promise<number>
}

export interface RequestFilter {
  api?: string
  topic?: string
  group?: string
  clientId?: string
  transactionalId?: string
  /** The maximum number of requests. The default is 100. */
  last?: number
}

export interface ClientRequest {
  /** Since the Unix epoch. */
  timeMs: number
  node: number
  api: string
  version: number
  clientId: string
  /** The partitions of each topic. */
  topics: Record<string, number[]>
  groups: string[]
  transactionalId?: string | null
  /** The id of the fault that the request got. */
  fault?: number | null
  /** The errors in the response that the client got. */
  errors: string[]
}

export interface ClusterDescription {
  bootstrapServers: string
  /** The URL of the control API. With SASL, it has a user and a password. */
  http: string
  /** The nodes' data and logs. */
  directory: string
  /** Variables for a service in another process. */
  environment: Record<string, string>
  /** With TLS or SASL, the path of a properties file for Java clients. */
  clientProperties: string | null
  /** With TLS or SASL, the path of a file of `key=value` lines for librdkafka. */
  librdkafkaProperties: string | null
  /** The path of a file with the URL of the schema registry. */
  schemaRegistryUrlFile: string
  securityProtocol: 'PLAINTEXT' | 'SSL' | 'SASL_PLAINTEXT' | 'SASL_SSL'
  nodes: NodeDescription[]
}

export interface NodeDescription {
  id: number
  roles: 'broker,controller' | 'broker' | 'controller'
  rack?: string | null
  /** The address for clients. */
  address?: string | null
  pid?: number | null
  state: 'running' | 'paused' | 'isolated' | 'cut-from-clients' | 'down'
}

/** The cluster did not start, a call of the control API failed, or a fault never fired. */
export class GregorError extends Error {
  /** The HTTP status, such as 504 after a timeout. */
  readonly status?: number
  /** With status 400, the bad field as the control API names it. */
  readonly field?: string
}
