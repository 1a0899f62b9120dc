# A release with every feature that needs no operator.
rack: {enabled: true}
spread: {zones: hard}
tls: {existingSecret: tls}
sasl: {existingSecret: users}
console: {enabled: true}
schemaRegistry: {enabled: true, existingSecret: registry}
metrics:
  dashboard: {enabled: true}
external:
  addresses:
    - gregor-0-external.kafka.svc.cluster.local:9094
    - gregor-1-external.kafka.svc.cluster.local:9094
    - gregor-2-external.kafka.svc.cluster.local:9094
    - gregor-3-external.kafka.svc.cluster.local:9094
  annotations:
    external-dns.alpha.kubernetes.io/hostname: "{host}"
config:
  log.retention.ms: 604800000
  auto.create.topics.enable: false
  offsets.topic.num.partitions: 3
  transaction.state.log.num.partitions: 3
