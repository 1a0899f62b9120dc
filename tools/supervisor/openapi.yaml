openapi: 3.1.0
info:
  title: gregor control API
  version: "1"
  license: { name: Apache-2.0, identifier: Apache-2.0 }
  description: |
    Controls a local cluster of `gregor test` or `gregor cluster start`. It listens on the loopback interface.
    A request whose `Host` is not a loopback name, or whose `Origin` is another site, gets a 403.

    If the cluster has `--sasl`, a request without the API's password gets a 401. The URL in `GREGOR_HTTP` and in the
    cluster's `http` then has the user and the password, which curl sends by itself.

    Every failure has an `Error` as its body: 400 for a bad field, 404 for something that does not exist, 409 for an
    action that the cluster's state does not allow, 504 after a timeout, and 500 for a failure of the host.
servers:
  - url: http://localhost:{port}
    description: The address in `GREGOR_HTTP`.
    variables: { port: { default: "9643" } }
security: [{}, { password: [] }]
paths:
  /v1/cluster:
    get:
      operationId: describeCluster
      summary: The addresses and the state of the nodes
      responses:
        "200": { description: The cluster, content: { application/json: { schema: { $ref: "#/components/schemas/Cluster" } } } }
        default: { $ref: "#/components/responses/Error" }
  /v1/ready:
    get:
      operationId: waitUntilReady
      summary: Wait until the partitions have leaders and the groups are stable
      description: |
        A leader counts once every broker that is neither down, paused nor isolated names it, and it is such a broker
        itself. After a fault, the call therefore returns only when the failover is complete. The members of a share
        group must also have fetched their partitions, because by default it skips the records from before that.
      parameters:
        - { name: topics, in: query, schema: { type: string }, description: "Comma-separated topics, which must exist. The default is all topics." }
        - { name: groups, in: query, schema: { type: string }, description: "Comma-separated groups, which must be stable and have members." }
        - { name: members, in: query, schema: { type: integer, minimum: 1 }, description: The number of members that each group must have at least. }
        - name: lag
          in: query
          schema: { type: integer, enum: [0] }
          description: |
            Waits until each group has committed every record of `topics`, or else of the partitions that it is assigned
            or has committed. Transaction markers do not count. The group may then also be empty. A share group must
            have finished every record.
        - { name: in_sync, in: query, schema: { type: boolean }, description: Also waits until every replica is in its ISR. }
        - { name: timeout_ms, in: query, schema: { type: integer, default: 30000, maximum: 3600000 } }
      responses:
        "200": { $ref: "#/components/responses/Empty" }
        default: { $ref: "#/components/responses/Error" }
  /v1/topics:
    post:
      operationId: createTopic
      summary: Create a topic, and wait until its partitions have leaders
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [name]
              properties:
                name: { type: string }
                partitions: { type: integer, minimum: 1, description: The default is `num.partitions`. }
                replication_factor: { type: integer, minimum: 1, description: The default is `default.replication.factor`. }
                configs: { type: object, additionalProperties: { type: string } }
      responses:
        "200": { $ref: "#/components/responses/Empty" }
        default: { $ref: "#/components/responses/Error" }
  /v1/faults:
    post:
      operationId: addFault
      summary: Inject a fault into the requests of clients
      requestBody:
        required: true
        content: { application/json: { schema: { $ref: "#/components/schemas/RequestFault" } } }
      responses:
        "200": { description: The fault, content: { application/json: { schema: { $ref: "#/components/schemas/FaultStatus" } } } }
        default: { $ref: "#/components/responses/Error" }
    get:
      operationId: listFaults
      summary: The request faults, and how often each has fired
      responses:
        "200": { $ref: "#/components/responses/Faults" }
        default: { $ref: "#/components/responses/Error" }
    delete:
      operationId: removeFaults
      summary: Remove all request faults, and return them
      responses:
        "200": { $ref: "#/components/responses/Faults" }
        default: { $ref: "#/components/responses/Error" }
  /v1/faults/{id}:
    parameters:
      - { name: id, in: path, required: true, schema: { type: integer } }
    get:
      operationId: waitForFault
      summary: One request fault, once it has fired often enough
      parameters:
        - { name: fired, in: query, schema: { type: integer, default: 0 }, description: The count to wait for. }
        - { name: timeout_ms, in: query, schema: { type: integer, default: 30000, maximum: 3600000 } }
      responses:
        "200": { description: The fault, content: { application/json: { schema: { $ref: "#/components/schemas/FaultStatus" } } } }
        default: { $ref: "#/components/responses/Error" }
    delete:
      operationId: removeFault
      summary: Remove one request fault, and return it
      responses:
        "200": { description: The fault, content: { application/json: { schema: { $ref: "#/components/schemas/FaultStatus" } } } }
        default: { $ref: "#/components/responses/Error" }
  /v1/nodes:
    post:
      operationId: addBroker
      summary: Add a broker, and wait until it serves
      requestBody:
        content:
          application/json:
            schema: { type: object, additionalProperties: false, properties: { rack: { type: string } } }
      responses:
        "200": { $ref: "#/components/responses/Nodes" }
        default: { $ref: "#/components/responses/Error" }
  /v1/nodes/{selector}:
    parameters:
      - $ref: "#/components/parameters/Selector"
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/TransactionalId"
    get:
      operationId: selectNodes
      summary: The nodes that a selector matches now
      responses:
        "200": { $ref: "#/components/responses/Nodes" }
        default: { $ref: "#/components/responses/Error" }
  /v1/nodes/{selector}/{fault}:
    parameters:
      - $ref: "#/components/parameters/Selector"
      - name: fault
        in: path
        required: true
        schema: { type: string, enum: [kill, pause, restart, rolling-restart, isolate, client-cut] }
        description: |
          Each has the meaning that it has in a scenario, and lasts until `heal`.

          - `kill`: SIGKILL. Returns when the node's ports refuse connections.
          - `pause`: SIGSTOP.
          - `restart`: shuts the node down cleanly if it is running, starts it, and returns when it serves.
          - `rolling-restart`: restarts one node at a time, each once every replica is in its ISR, and returns when that
            holds after the last. No node may have another fault.
          - `isolate`: cuts the nodes off from all other nodes. Clients still reach them.
          - `client-cut`: cuts the clients off from the nodes.
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/TransactionalId"
    post:
      operationId: injectNodeFault
      summary: Inject a node fault or a network fault
      responses:
        "200": { $ref: "#/components/responses/Nodes" }
        default: { $ref: "#/components/responses/Error" }
  /v1/nodes/{selector}/slow-link:
    parameters:
      - $ref: "#/components/parameters/Selector"
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/TransactionalId"
    post:
      operationId: slowDownLinks
      summary: Delay the traffic from these nodes to others, until `heal`
      description: It replaces an earlier delay of the same link. `slow_links` in `GET /v1/cluster` lists the delays.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [delay_ms]
              additionalProperties: false
              properties:
                delay_ms: { type: integer, minimum: 1, maximum: 3600000 }
                other: { type: string, description: A selector of the nodes that receive. By default the node with the next id. }
      responses:
        "200": { $ref: "#/components/responses/Nodes" }
        default: { $ref: "#/components/responses/Error" }
  /v1/heal:
    post:
      operationId: heal
      summary: End every fault
      description: |
        Ends the network faults and the request faults, resumes paused nodes and starts those that are down. Returns when
        every replica is back in its ISR. The request faults stay in the list, with `active` false.
      responses:
        "200": { $ref: "#/components/responses/Empty" }
        default: { $ref: "#/components/responses/Error" }
  /v1/reset:
    post:
      operationId: reset
      summary: Heal the cluster, and remove all topics, groups, offsets, faults and recorded requests
      description: Aborts open transactions. The ports, the schemas, the users, the ACLs, the quotas and the brokers' configs stay.
      responses:
        "200": { $ref: "#/components/responses/Faults" }
        default: { $ref: "#/components/responses/Error" }
  /v1/groups/{group}/expire:
    post:
      operationId: expireMembers
      summary: Remove members from a group, as a session timeout would
      description: A member learns of it from its next heartbeat or commit, which fails with `UNKNOWN_MEMBER_ID`.
      parameters:
        - { name: group, in: path, required: true, schema: { type: string } }
        - { name: member, in: query, schema: { type: string }, description: "A member id, a `group.instance.id` or a `client.id`. The default is all members." }
      responses:
        "200":
          description: The ids of the removed members
          content:
            application/json:
              schema: { type: object, required: [members], properties: { members: { type: array, items: { type: string } } } }
        default: { $ref: "#/components/responses/Error" }
  /v1/transactions/{id}/abort:
    post:
      operationId: abortTransaction
      summary: Abort the open transaction of a transactional id, and fence its producer
      parameters:
        - { name: id, in: path, required: true, schema: { type: string } }
      responses:
        "200": { $ref: "#/components/responses/Empty" }
        default: { $ref: "#/components/responses/Error" }
  /v1/requests:
    get:
      operationId: listRequests
      summary: The latest requests of clients, oldest first
      description: The proxy keeps the last 1,000 requests of each API.
      parameters:
        - { name: api, in: query, schema: { type: string } }
        - { name: topic, in: query, schema: { type: string } }
        - { name: group, in: query, schema: { type: string } }
        - { name: client_id, in: query, schema: { type: string } }
        - { name: transactional_id, in: query, schema: { type: string } }
        - { name: last, in: query, schema: { type: integer, default: 100 } }
      responses:
        "200":
          description: The requests
          content:
            application/json:
              schema:
                type: object
                required: [requests]
                properties: { requests: { type: array, items: { $ref: "#/components/schemas/Request" } } }
        default: { $ref: "#/components/responses/Error" }
    delete:
      operationId: forgetRequests
      summary: Forget the requests so far
      responses:
        "200": { $ref: "#/components/responses/Empty" }
        default: { $ref: "#/components/responses/Error" }
  /v1/logs:
    post:
      operationId: saveLogs
      summary: Copy the nodes' logs and the latest requests into a new directory, which outlives the cluster
      responses:
        "200":
          description: The directory
          content:
            application/json:
              schema: { type: object, required: [directory], properties: { directory: { type: string } } }
        default: { $ref: "#/components/responses/Error" }
  /v1/openapi.yaml:
    get:
      operationId: describeApi
      summary: This document
      responses:
        "200": { description: The document, content: { application/yaml: {} } }
components:
  securitySchemes:
    password: { type: http, scheme: basic, description: "Only with `--sasl`: the user `gregor`, and the password in the API's URL." }
  parameters:
    Selector:
      name: selector
      in: path
      required: true
      schema: { type: string }
      description: |
        A selector of scenarios, percent-encoded: `2`, `1,2`, `all`, `all brokers`, `all controllers`, `rack a`,
        `active controller`, `majority of controllers`, `leader of orders-0`, `follower of orders-0`,
        `replica 2 of orders-0`, `share coordinator of orders-0`, `group coordinator` or `transaction coordinator`.
    Group:
      { name: group, in: query, schema: { type: string }, description: "The group of `group coordinator` or `share coordinator`, unless there is only one." }
    TransactionalId:
      { name: transactional_id, in: query, schema: { type: string }, description: "The id of `transaction coordinator`, unless there is only one." }
  responses:
    Empty: { description: Done, content: { application/json: { schema: { type: object } } } }
    Error:
      description: The failure
      content: { application/json: { schema: { $ref: "#/components/schemas/Error" } } }
    Nodes:
      description: The ids of the nodes
      content:
        application/json:
          schema: { type: object, required: [nodes], properties: { nodes: { type: array, items: { type: integer } } } }
    Faults:
      description: The request faults
      content:
        application/json:
          schema:
            type: object
            required: [faults]
            properties: { faults: { type: array, items: { $ref: "#/components/schemas/FaultStatus" } } }
  schemas:
    Error:
      type: object
      required: [error]
      properties:
        error: { type: string, description: One line that says what is wrong. }
        field: { type: string, description: "In a 400, the field or parameter." }
    Cluster:
      type: object
      description: Also the line that `gregor test --serve` prints.
      required: [bootstrap_servers, http, directory, environment, client_properties, librdkafka_properties, schema_registry_url_file, nodes]
      properties:
        bootstrap_servers: { type: string, examples: ["localhost:21092,localhost:21099"] }
        http:
          type: string
          description: The URL of this API. With SASL, it has a user and a password.
          examples: ["http://localhost:21090", "http://gregor:PASSWORD@localhost:21090"]
        directory: { type: string }
        environment:
          { type: object, additionalProperties: { type: string }, description: The variables that `gregor test` gives its command. }
        client_properties:
          { type: [string, "null"], description: "With TLS or SASL, the path of a properties file for Java clients." }
        librdkafka_properties:
          { type: [string, "null"], description: "With TLS or SASL, the path of a file of `key=value` lines for librdkafka." }
        schema_registry_url_file:
          type: string
          description: >-
            The path of a file with the URL of the schema registry. With TLS or SASL that URL has a password, so
            `environment` lacks `SCHEMA_REGISTRY_URL`.
        security_protocol: { type: string, enum: [PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL] }
        slow_links:
          type: array
          items:
            type: object
            properties: { from: { type: integer }, to: { type: integer }, delay_ms: { type: integer } }
        nodes:
          type: array
          items:
            type: object
            required: [id, roles, state]
            properties:
              id: { type: integer }
              roles: { type: string, enum: ["broker,controller", broker, controller] }
              rack: { type: [string, "null"] }
              address: { type: [string, "null"], description: The address for clients. }
              pid: { type: [integer, "null"] }
              state: { type: string, enum: [running, paused, isolated, cut-from-clients, down] }
    RequestFault:
      type: object
      additionalProperties: false
      description: |
        Has either `error` or `action`. A request must match every filter, and gets at most one fault:
        the first that strikes before, or else the first that strikes after.
      required: [api]
      properties:
        api: { type: string, examples: [Produce, OffsetCommit] }
        topic: { type: string }
        partition: { type: integer, minimum: 0, description: Needs `topic`. }
        group: { type: string }
        client_id: { type: string }
        transactional_id: { type: string }
        error:
          type: string
          examples: [NOT_LEADER_OR_FOLLOWER]
          description: |
            The error in the response. With `topic` or `partition`, the rest of the request succeeds. A Produce with
            `acks=0` has no response, so its connection closes, as with Kafka.
        action:
          type: string
          enum: [drop, delay, close]
          description: |
            `drop` loses the request or the response. Kafka responds in order, so the connection then stays silent until
            the client times out or the fault is removed. `delay` holds it for `ms`. `close` closes the connection.
        ms: { type: integer, minimum: 1, maximum: 3600000, description: "For `delay`." }
        when:
          type: string
          enum: [before, after]
          default: before
          description: |
            Whether the fault strikes before or after the request has taken effect. A request that the broker rejects has
            no effect, so `after` waits for one that succeeds.
        times: { type: integer, default: 1, description: How often the fault fires; -1 for no limit. }
        skip: { type: integer, minimum: 0, default: 0, description: The number of matching requests that pass first. }
    FaultStatus:
      type: object
      required: [id, fault, description, fired, active]
      properties:
        id: { type: integer }
        fault: { $ref: "#/components/schemas/RequestFault" }
        description: { type: string, examples: ["close the connection after Produce for orders-0"] }
        fired: { type: integer }
        active: { type: boolean, description: Whether it can still fire. }
    Request:
      type: object
      required: [time_ms, node, api, version, client_id, topics, groups, errors]
      properties:
        time_ms: { type: integer, description: Milliseconds since the Unix epoch. }
        node: { type: integer }
        api: { type: string }
        version: { type: integer }
        client_id: { type: string }
        topics: { type: object, additionalProperties: { type: array, items: { type: integer } }, description: The partitions of each topic. }
        groups: { type: array, items: { type: string } }
        transactional_id: { type: [string, "null"] }
        fault: { type: [integer, "null"], description: The id of the fault that it got. }
        errors: { type: array, items: { type: string }, description: The errors in the response that the client got. }
