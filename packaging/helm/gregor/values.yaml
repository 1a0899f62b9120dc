# docs/kubernetes.md has examples.

# The number of pods. Each is a broker, whose id is the number in the pod's name. Drain brokers before you lower it.
replicaCount: 3
# How many of the first pods are also controllers: 1, 3 or 5. With 1, topics have one replica by default.
# It cannot change after the installation.
controllers: 3
# An id from `gregor storage random-uuid`. By default it follows from the namespace and the name. It cannot change.
clusterId: ""

# Kafka's configuration keys, such as `log.retention.hours: 24`. A change restarts one pod after the other.
# Put a number of 16 digits or more in quotes, unless it is 9223372036854775807.
config: {}

logging:
  # Such as `warn` or `gregor_broker=debug,info`. By default a node logs faults, fencings, elections and ISR changes.
  filter: ""
  # text or json
  format: text

image:
  # Required: where you have pushed or loaded the result of `make image`.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

persistence:
  # If false, a pod loses its data when it is deleted.
  enabled: true
  size: 20Gi
  # By default that of the Kubernetes cluster.
  storageClass: ""

# A node fits its budgets to the memory limit, which also bounds its page cache. Raise it together with the request.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

rack:
  # Sets broker.rack to a label of the pod's Kubernetes node. This adds a ClusterRole that may get nodes.
  enabled: false
  topologyKey: topology.kubernetes.io/zone
  # The init container that reads the label needs a shell and curl.
  image: docker.io/curlimages/curl:8.10.1

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns TLS on for all Kafka listeners, unless `external` differs.
  existingSecret: ""
  # Whether clients need a certificate: none, requested or required.
  clientAuth: none

sasl:
  # A Secret whose keys are users and whose values are their passwords. It must have `node` and `admin`.
  # It turns authentication and ACLs on.
  existingSecret: ""
  # Principals beside those two that need no ACLs, such as User:alice.
  superUsers: []

# For clients outside Kubernetes.
external:
  # One HOST:PORT for each broker, which then gets a Service with that port.
  addresses: []
  # LoadBalancer, NodePort or ClusterIP. Node ports require that clients log in.
  type: LoadBalancer
  # For each Service. {host} in a value stands for the host of its address.
  annotations: {}
  # Who reaches the load balancers. Clients must log in all the same.
  loadBalancerSourceRanges: []
  # existingSecret and clientAuth for this listener, if they differ from those in `tls`. An empty name turns TLS off.
  # The Secret needs ca.crt only for client certificates.
  tls: {}
  # existingSecret for this listener, if it differs from that in `sasl`. An empty name turns SASL off.
  # The Secret needs neither `node` nor `admin`.
  sasl: {}

metrics:
  # These two need the Prometheus Operator, and the labels by which your Prometheus selects them. A Prometheus in another
  # namespace must be in networkPolicy.clients.
  podMonitor:
    enabled: false
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for the sidecar of Grafana's chart.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

console:
  # Only `kubectl port-forward` reaches it.
  enabled: false

schemaRegistry:
  enabled: false
  # A Secret with the key `password`, for the user gregor.
  existingSecret: ""
  # Instead, let every client that reaches the registry change the schemas. Not with TLS or SASL.
  noPassword: false

networkPolicy:
  # Admits only the cluster's own pods to the ports for brokers and controllers.
  enabled: true
  # Who reaches the ports for clients, metrics and the schema registry, as in `from` of a NetworkPolicy. By default the pods
  # of this namespace do. `[{namespaceSelector: {}}]` admits all namespaces. It does not limit the port of `external`.
  clients: []

podDisruptionBudget:
  # Lets Kubernetes evict a ready pod only while all others are ready.
  enabled: true

scaleDownCheck:
  # A hook that refuses an upgrade or a rollback to a replicaCount which removes a broker with replicas.
  enabled: true
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 512Mi

# The time in which a stopping node must hand over its partitions and flush its logs.
terminationGracePeriodSeconds: 120

# Whether the pods must (hard) or should (soft) be on different Kubernetes nodes, and spread evenly over the zones.
spread:
  nodes: soft
  zones: soft
nodeAffinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise each start changes the group of every segment.
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

serviceAccount:
  annotations: {}
commonLabels: {}
podLabels: {}
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The name of the StatefulSet and of the Service for clients. By default RELEASE-gregor, or RELEASE if that has "gregor".
fullnameOverride: ""
clusterDomain: cluster.local
