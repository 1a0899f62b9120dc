{{/* The values that the data on the volumes depends on. */}}
{{- define "gregor.identity" -}}
controllers={{ .Values.controllers }},clusterId={{ include "gregor.clusterId" . }}
{{- end }}

{{/* Rejects the mistakes that values.schema.json cannot explain. */}}
{{- define "gregor.validate" -}}
{{- $name := include "gregor.name" . -}}
{{- $brokers := int .Values.replicaCount -}}
{{- $external := include "gregor.externalSecurity" . | fromYaml -}}

{{- if not .Values.image.repository -}}
{{- fail "gregor has no public image: push the result of `make image` to your registry, and set image.repository" -}}
{{- end -}}

{{- /* A Service's name has up to 63 characters, and the longest suffix is -schema-registry. */ -}}
{{- if gt (len $name) 47 -}}
{{- fail (printf "the name %s has more than 47 characters: set a shorter fullnameOverride" $name) -}}
{{- end -}}

{{- if lt $brokers (int .Values.controllers) -}}
{{- fail "replicaCount is less than controllers: raise it, or set controllers=1 for a new cluster" -}}
{{- end -}}

{{- if and .Values.external.addresses (lt (len .Values.external.addresses) $brokers) -}}
{{- fail (printf "external.addresses needs a HOST:PORT for each of the %d brokers" $brokers) -}}
{{- end -}}

{{- $ports := list -}}
{{- range .Values.external.addresses -}}
{{- $ports = append $ports (splitList ":" . | last) -}}
{{- end -}}
{{- if and (eq .Values.external.type "NodePort") (lt (len (uniq $ports)) (len $ports)) -}}
{{- fail "a node port leads to one broker: give each of external.addresses its own port" -}}
{{- end -}}

{{- if not (regexMatch "^[0-9.]+([KMGTP]i|[kMGTP])?$" .Values.persistence.size) -}}
{{- fail (printf "Kubernetes does not understand the persistence.size %s: write it like 100Gi" .Values.persistence.size) -}}
{{- end -}}

{{- /* Source ranges would not be enough: they limit neither the node ports of a load balancer, nor other pods. */ -}}
{{- if and .Values.external.addresses (not (include "gregor.hasLogin" $external)) (ne .Values.external.type "ClusterIP") -}}
{{- fail "the external listener would admit anyone: set external.sasl.existingSecret" -}}
{{- end -}}

{{- if and .Values.external.loadBalancerSourceRanges (ne .Values.external.type "LoadBalancer") -}}
{{- fail "external.loadBalancerSourceRanges limits only load balancers: remove it, or set external.type=LoadBalancer" -}}
{{- end -}}

{{- if and (ne .Values.tls.clientAuth "none") (not .Values.tls.existingSecret) -}}
{{- fail "tls.clientAuth needs TLS: set tls.existingSecret" -}}
{{- end -}}

{{- if and (ne $external.tls.clientAuth "none") (not $external.tls.existingSecret) -}}
{{- fail "client certificates need TLS: set external.tls.existingSecret, or external.tls.clientAuth=none" -}}
{{- end -}}

{{- if and .Values.sasl.superUsers (not .Values.sasl.existingSecret) (not $external.sasl.existingSecret) -}}
{{- fail "sasl.superUsers needs SASL: set sasl.existingSecret" -}}
{{- end -}}

{{- $isSecured := ne (include "gregor.protocol" .Values) "PLAINTEXT" -}}
{{- if and $isSecured .Values.schemaRegistry.enabled (not .Values.schemaRegistry.existingSecret) -}}
{{- fail "with TLS or SASL, the schema registry needs a password: set schemaRegistry.existingSecret" -}}
{{- end -}}
{{- if and .Values.schemaRegistry.enabled (not .Values.schemaRegistry.existingSecret) (not .Values.schemaRegistry.noPassword) -}}
{{- fail "every pod could delete the schemas: set schemaRegistry.existingSecret, or schemaRegistry.noPassword=true" -}}
{{- end -}}

{{- $reserved := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "broker.rack" "log.dir"
      "controller.quorum.bootstrap.servers" "gregor.http.listener" "gregor.log.format" -}}
{{- range include "gregor.fixedProperties" . | splitList "\n" -}}
{{- $reserved = append $reserved (splitList "=" . | first) -}}
{{- end -}}
{{- range $key, $_ := .Values.config -}}
{{- if or (has $key $reserved) (hasSuffix ".plain.sasl.jaas.config" $key) -}}
{{- fail (printf "the chart derives %s from its other values: remove it from config" $key) -}}
{{- end -}}
{{- end -}}

{{- /* The default would cut off the clients in other namespaces, unless the installed policy has that default already. */ -}}
{{- if and .Release.IsUpgrade .Values.networkPolicy.enabled (not .Values.networkPolicy.clients) -}}
{{- $policy := lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace $name -}}
{{- if not (dig "metadata" "annotations" "gregor/clients" "" $policy) -}}
{{- fail (printf "%s\n%s\n%s"
      "this upgrade would cut off clients and Prometheus in other namespaces: set networkPolicy.clients"
      `  to admit this namespace: --set-json 'networkPolicy.clients=[{"podSelector":{}}]'`
      `  to admit all namespaces: --set-json 'networkPolicy.clients=[{"namespaceSelector":{}}]'`) -}}
{{- end -}}
{{- end -}}

{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "gregor/identity" "" -}}
{{- if and $installed (ne $installed (include "gregor.identity" .)) -}}
{{- fail (printf "controllers and clusterId cannot change: set %s, and add brokers with replicaCount" $installed) -}}
{{- end -}}
{{- end }}
