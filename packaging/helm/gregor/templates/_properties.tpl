{{- define "gregor.protocol" -}}
{{ if .Values.sasl.existingSecret }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{- define "gregor.stores" -}}
ssl.keystore.type=PEM
ssl.keystore.location=/mnt/shared/config/node.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/gregor/tls/ca.crt
{{- end }}

{{/* The properties that `config` cannot change. files/start.sh adds those of one pod. */}}
{{- define "gregor.fixedProperties" -}}
{{- $protocol := include "gregor.protocol" . -}}
{{- $voters := list -}}
{{- range $id := until (int .Values.controllers) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id (include "gregor.name" $) $id (include "gregor.podDomain" $)) -}}
{{- end -}}
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=CLIENT:{{ $protocol }},EXTERNAL:{{ $protocol }},BROKER:{{ $protocol }},CONTROLLER:{{ $protocol }}
{{- /* The root of a volume belongs to root, and may have lost+found. */}}
log.dirs=/var/lib/kafka/data/log
{{- if .Values.tls.existingSecret }}
{{ include "gregor.stores" . }}
listener.name.client.ssl.client.auth={{ .Values.tls.clientAuth }}
listener.name.external.ssl.client.auth={{ .Values.tls.clientAuth }}
{{- /* Without a listener's prefix this does not apply to SASL_SSL, where nodes have a password instead. */}}
ssl.client.auth=required
{{- end }}
{{- if .Values.sasl.existingSecret }}
listener.name.broker.sasl.enabled.mechanisms=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ concat (list "User:node" "User:admin") .Values.sasl.superUsers | join ";" }}
{{- end }}
{{- end }}

{{/* The defaults for `config`, as YAML. None depends on replicaCount, so that a new broker restarts no other. */}}
{{- define "gregor.defaultConfig" -}}
{{- $replicas := min 3 .Values.controllers -}}
{{- $inSync := min 2 .Values.controllers -}}
default.replication.factor: {{ $replicas }}
min.insync.replicas: {{ $inSync }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
transaction.state.log.min.isr: {{ $inSync }}
share.coordinator.state.topic.replication.factor: {{ $replicas }}
share.coordinator.state.topic.min.isr: {{ $inSync }}
{{- if .Values.sasl.existingSecret }}
sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
{{- end }}
{{- end }}

{{/* The data of the ConfigMap. */}}
{{- define "gregor.files" -}}
server.properties: |
  {{- include "gregor.fixedProperties" . | nindent 2 }}
  {{- range $key, $value := mergeOverwrite (include "gregor.defaultConfig" . | fromYaml) .Values.config }}
  {{- if kindIs "string" $value }}
  {{ $key }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}
  {{- else }}
  {{- /* A template would print 604800000 as 6.048e+08. */}}
  {{ $key }}={{ toJson $value }}
  {{- end }}
  {{- end }}
client.properties: |
  security.protocol={{ include "gregor.protocol" . }}
  {{- if .Values.tls.existingSecret }}
  {{- include "gregor.stores" . | nindent 2 }}
  {{- end }}
  {{- if .Values.sasl.existingSecret }}
  sasl.mechanism=PLAIN
  {{- end }}
start.sh: |
  {{- .Files.Get "files/start.sh" | trim | nindent 2 }}
rack.sh: |
  {{- .Files.Get "files/rack.sh" | trim | nindent 2 }}
{{- end }}
