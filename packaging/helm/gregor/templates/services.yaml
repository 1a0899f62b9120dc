{{- $name := include "gregor.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  {{- include "gregor.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes need each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "gregor.selector" . | nindent 4 }}
  ports:
    - {name: tcp-broker, port: 9091, targetPort: broker}
    - {name: tcp-client, port: 9092, targetPort: client}
    - {name: tcp-controller, port: 9093, targetPort: controller}
    - {name: http-metrics, port: 9644, targetPort: metrics}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "gregor.metadata" . | nindent 2 }}
spec:
  # Without a quorum no pod is ready, but the brokers still serve.
  publishNotReadyAddresses: true
  # So some addresses may not work. A client gets all of them, and can try the next.
  clusterIP: None
  selector:
    {{- include "gregor.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
{{- if .Values.schemaRegistry.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-schema-registry
  {{- include "gregor.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "gregor.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8081, targetPort: registry}
{{- end }}
{{- range $id, $address := .Values.external.addresses }}
{{- $host := splitList ":" $address | first }}
{{- $port := splitList ":" $address | last }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  {{- include "gregor.metadata" $ | nindent 2 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- toYaml . | replace "{host}" $host | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  {{- with $.Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: tcp-external
      port: {{ $port }}
      targetPort: external
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
