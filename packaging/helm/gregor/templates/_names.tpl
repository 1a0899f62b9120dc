{{- define "gregor.name" -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if contains .Chart.Name .Release.Name -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-{{ .Chart.Name }}
{{- end -}}
{{- end }}

{{/* What follows the name of a Service in DNS. */}}
{{- define "gregor.serviceDomain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* What follows the name of a pod in DNS. */}}
{{- define "gregor.podDomain" -}}
{{ include "gregor.name" . }}-headless.{{ include "gregor.serviceDomain" . }}
{{- end }}

{{- define "gregor.bootstrap" -}}
{{ include "gregor.name" . }}.{{ include "gregor.serviceDomain" . }}:9092
{{- end }}

{{- define "gregor.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* A random id would change whenever a tool such as Argo CD renders the chart, or when a new release finds old volumes. */}}
{{- define "gregor.clusterId" -}}
{{- $hash := printf "%s/%s" .Release.Namespace (include "gregor.name" .) | sha256sum -}}
{{ .Values.clusterId | default ($hash | trunc 16 | b64enc | trimSuffix "==") }}
{{- end }}

{{- define "gregor.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The hooks of scale-down-check.yaml have another name, so that nothing takes them for brokers. */}}
{{- define "gregor.checkSelector" -}}
app.kubernetes.io/name: {{ printf "%s-scale-down-check" .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "gregor.labels" -}}
{{ include "gregor.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The metadata of an object but for its name. More labels can follow. */}}
{{- define "gregor.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "gregor.labels" . | nindent 2 }}
{{- end }}
