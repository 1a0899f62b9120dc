{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "gregor.name" . }}
  {{- include "gregor.metadata" . | nindent 2 }}
  {{- if not .Values.networkPolicy.clients }}
  annotations:
    gregor/clients: namespace
  {{- end }}
spec:
  podSelector:
    matchLabels:
      {{- include "gregor.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "gregor.selector" . | nindent 14 }}
    - ports:
        - port: 9092
        - port: 9644
        {{- if .Values.schemaRegistry.enabled }}
        - port: 8081
        {{- end }}
      from:
        {{- .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
    {{- if .Values.scaleDownCheck.enabled }}
    - ports:
        - port: 9092
      from:
        - podSelector:
            matchLabels:
              {{- include "gregor.checkSelector" . | nindent 14 }}
    {{- end }}
    {{- if .Values.external.addresses }}
    - ports:
        - port: 9094
    {{- end }}
{{- end }}
