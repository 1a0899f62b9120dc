{{- $name := include "gregor.name" . -}}
{{- $brokers := int .Values.replicaCount -}}
{{- /* This is 0 in an installation, and for a tool such as Argo CD that renders the chart without a look at the cluster. */ -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int -}}
{{- $isScaleDown := lt $brokers $running -}}

{{- /* A rollback runs the hooks of the revision that it returns to, when there may be more brokers than now. */ -}}
{{- $hooks := list "pre-rollback" -}}
{{- if or $isScaleDown (eq $running 0) -}}
{{- $hooks = append $hooks "pre-upgrade" -}}
{{- end -}}

{{- range $hook := $hooks }}
{{- /* The loop has replaced the dot. */}}
{{- with $ }}
{{- if .Values.scaleDownCheck.enabled }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-scale-down-check-{{ trimPrefix "pre-" $hook }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (include "gregor.checkSelector" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
{{- /* A hook runs before the other objects of its revision exist, so it needs neither the ConfigMap nor the ServiceAccount. */}}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
  {{- if $value }}
  {{- dict $key $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with .Values.nodeAffinity }}
  affinity:
    nodeAffinity:
      {{- toYaml . | nindent 6 }}
  {{- end }}
  containers:
    - name: check
      image: {{ include "gregor.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command:
        - bash
        - -c
        - |
          {{- .Files.Get "files/credentials.sh" | nindent 10 }}
          {{- .Files.Get "files/check-scale-down.sh" | trim | nindent 10 }}
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        - name: REPLICA_COUNT
          value: {{ $brokers | quote }}
        - name: HOOK
          value: {{ $hook }}
        - name: IS_SCALE_DOWN
          value: {{ and $isScaleDown (eq $hook "pre-upgrade") | quote }}
        # These two are of the revision that is installed, and are unset if there is none.
        - name: INSTALLED_PROPERTIES
          valueFrom:
            configMapKeyRef: {name: {{ $name }}, key: server.properties, optional: true}
        - name: INSTALLED_REPLICA_COUNT
          valueFrom:
            configMapKeyRef: {name: {{ $name }}, key: replicaCount, optional: true}
        - name: FIRST_REMOVED_POD
          value: {{ $name }}-{{ $brokers }}.{{ include "gregor.podDomain" . }}
        - name: CLIENT_PROPERTIES
          value: {{ include "gregor.clientProperties" . | quote }}
        - name: GREGOR_BOOTSTRAP
          value: {{ include "gregor.bootstrap" . }}
        - name: GREGOR_COMMAND_CONFIG
          value: /mnt/shared/config/client.properties
      resources:
        {{- toYaml .Values.scaleDownCheck.resources | nindent 8 }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      volumeMounts:
        - {name: config, mountPath: /mnt/shared/config}
        {{- if .Values.tls.existingSecret }}
        - {name: tls, mountPath: /etc/gregor/tls}
        {{- end }}
        {{- if .Values.sasl.existingSecret }}
        - {name: users, mountPath: /etc/gregor/users}
        {{- end }}
  volumes:
    - name: config
      emptyDir:
        medium: Memory
    {{- /* The Secrets may come with the same revision. */}}
    {{- with .Values.tls.existingSecret }}
    - name: tls
      secret: {secretName: {{ . }}, optional: true}
    {{- end }}
    {{- with .Values.sasl.existingSecret }}
    - name: users
      secret: {secretName: {{ . }}, optional: true}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
