apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "gregor.name" . }}
  {{- include "gregor.metadata" . | nindent 2 }}
data:
  {{- include "gregor.files" . | nindent 2 }}
