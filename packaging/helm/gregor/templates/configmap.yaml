apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "gregor.name" . }}
  {{- include "gregor.metadata" . | nindent 2 }}
data:
  {{- include "gregor.files" . | nindent 2 }}
  {{- /* For the hook of the next revision. It is not among the files, because a change of those restarts the pods. */}}
  replicaCount: {{ int .Values.replicaCount | quote }}
