{{/* The `tls` and `sasl` of the external listener, as YAML. Each value that `external` lacks is the one inside. */}}
{{- define "gregor.externalSecurity" -}}
{{- $security := dict "tls" (dict "existingSecret" "" "clientAuth" "none") "sasl" (dict "existingSecret" "") -}}
{{- if .Values.external.addresses -}}
{{- range $section, $values := $security -}}
{{- range $key := keys $values -}}
{{- $_ := set $values $key (dig $section $key (index $.Values $section $key) $.Values.external) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ toYaml $security }}
{{- end }}

{{/* This and the next one take the values for the listeners inside, or gregor.externalSecurity. */}}
{{- define "gregor.protocol" -}}
{{ if .sasl.existingSecret }}SASL_{{ end }}{{ if .tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Empty unless a client needs a password or a certificate. */}}
{{- define "gregor.hasLogin" -}}
{{ if or .sasl.existingSecret (eq .tls.clientAuth "required") }}true{{ end }}
{{- end }}

{{- define "gregor.stores" -}}
ssl.keystore.type=PEM
ssl.keystore.location=/mnt/shared/config/tls.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/gregor/tls/ca.crt
{{- end }}

{{/* The properties that `config` cannot change. files/start.sh adds those of one pod. */}}
{{- define "gregor.fixedProperties" -}}
{{- $inside := include "gregor.protocol" .Values -}}
{{- $external := include "gregor.externalSecurity" . | fromYaml -}}
{{- $voters := list -}}
{{- range $id := until (int .Values.controllers) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id (include "gregor.name" $) $id (include "gregor.podDomain" $)) -}}
{{- end -}}
controller.quorum.voters={{ join "," $voters }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=CLIENT:{{ $inside }},EXTERNAL:{{ include "gregor.protocol" $external }},BROKER:{{ $inside }},CONTROLLER:{{ $inside }}
{{- /* The root of a volume belongs to root, and may have lost+found. */}}
log.dirs=/var/lib/kafka/data/log
{{- if .Values.tls.existingSecret }}
{{ include "gregor.stores" . }}
listener.name.client.ssl.client.auth={{ .Values.tls.clientAuth }}
{{- /* Without a listener's prefix this does not apply to SASL_SSL, where nodes have a password instead. */}}
ssl.client.auth=required
{{- end }}
{{- if $external.tls.existingSecret }}
listener.name.external.ssl.keystore.type=PEM
listener.name.external.ssl.keystore.location=/mnt/shared/config/external-tls.pem
listener.name.external.ssl.client.auth={{ $external.tls.clientAuth }}
{{- /* The Secret of a public certificate has no ca.crt. */}}
{{- if ne $external.tls.clientAuth "none" }}
listener.name.external.ssl.truststore.type=PEM
listener.name.external.ssl.truststore.location=/etc/gregor/external-tls/ca.crt
{{- end }}
{{- end }}
{{- if .Values.sasl.existingSecret }}
listener.name.broker.sasl.enabled.mechanisms=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
{{- end }}
{{- if or .Values.sasl.existingSecret $external.sasl.existingSecret }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- $superUsers := concat (list "User:node" "User:admin") .Values.sasl.superUsers }}
{{- /* Without SASL inside, ACLs limit only the external listener, where each client has logged in. */}}
{{- if not .Values.sasl.existingSecret }}
{{- $superUsers = append $superUsers "User:ANONYMOUS" }}
{{- /* The chart does not know the subject of the pods' certificate. */}}
{{- if .Values.tls.existingSecret }}
ssl.principal.mapping.rules=RULE:^.*$/ANONYMOUS/
{{- end }}
{{- end }}
super.users={{ join ";" $superUsers }}
{{- end }}
{{- end }}

{{/* The defaults for `config`, as YAML. None depends on replicaCount, so that a new broker restarts no other. */}}
{{- define "gregor.defaultConfig" -}}
{{- $replicas := min 3 .Values.controllers -}}
{{- $inSync := min 2 .Values.controllers -}}
{{- $external := include "gregor.externalSecurity" . | fromYaml -}}
default.replication.factor: {{ $replicas }}
min.insync.replicas: {{ $inSync }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
transaction.state.log.min.isr: {{ $inSync }}
share.coordinator.state.topic.replication.factor: {{ $replicas }}
share.coordinator.state.topic.min.isr: {{ $inSync }}
{{- if or .Values.sasl.existingSecret $external.sasl.existingSecret }}
sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
{{- end }}
{{- end }}

{{/* One entry of `config` as a line of a properties file. It takes a list of the key and the value. */}}
{{- define "gregor.property" -}}
{{- $key := first . -}}
{{- $value := last . -}}
{{- /* Helm reads each number of a values file as a float, which rounds from 2^53 on, and turns Long.MAX_VALUE into 2^63. */ -}}
{{- $isRounded := and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) -}}
{{- if kindIs "string" $value -}}
{{ $key }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- else if not $isRounded -}}
{{- /* A template would print 604800000 as 6.048e+08. */ -}}
{{ $key }}={{ toJson $value }}
{{- else if eq $value 9223372036854775808.0 -}}
{{ $key }}=9223372036854775807
{{- else -}}
{{- fail (printf "Helm rounds a number as large as that of %s in config: put it in quotes" $key) -}}
{{- end -}}
{{- end }}

{{/* How gregor's commands connect. files/credentials.sh adds the login. */}}
{{- define "gregor.clientProperties" -}}
security.protocol={{ include "gregor.protocol" .Values }}
{{- if .Values.tls.existingSecret }}
{{ include "gregor.stores" . }}
{{- end }}
{{- if .Values.sasl.existingSecret }}
sasl.mechanism=PLAIN
{{- end }}
{{- end }}

{{/* The data of the ConfigMap. */}}
{{- define "gregor.files" -}}
server.properties: |
  {{- include "gregor.fixedProperties" . | nindent 2 }}
  {{- range $key, $value := mergeOverwrite (include "gregor.defaultConfig" . | fromYaml) .Values.config }}
  {{ include "gregor.property" (list $key $value) }}
  {{- end }}
client.properties: |
  {{- include "gregor.clientProperties" . | nindent 2 }}
credentials.sh: |
  {{- .Files.Get "files/credentials.sh" | trim | nindent 2 }}
start.sh: |
  {{- .Files.Get "files/start.sh" | trim | nindent 2 }}
rack.sh: |
  {{- .Files.Get "files/rack.sh" | trim | nindent 2 }}
{{- end }}
