{{- include "gregor.validate" . -}}
{{- $name := include "gregor.name" . -}}
{{- $external := include "gregor.externalSecurity" . | fromYaml -}}
{{- $hasRegistryPassword := and .Values.schemaRegistry.enabled .Values.schemaRegistry.existingSecret -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "gregor.metadata" . | nindent 2 }}
  annotations:
    gregor/identity: {{ include "gregor.identity" . }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # No controller of a new cluster is ready until all of them run.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "gregor.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "gregor.selector" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "gregor.files" . | sha256sum }}
        kubectl.kubernetes.io/default-container: gregor
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      # A Service named kafka would set KAFKA_PORT, which the node would take for a configuration key.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- if eq .Values.spread.nodes "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "gregor.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "gregor.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.rack.topologyKey }}
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "hard" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels:
              {{- include "gregor.selector" . | nindent 14 }}
      {{- if .Values.rack.enabled }}
      initContainers:
        - name: rack
          image: {{ .Values.rack.image }}
          command: [sh, /etc/gregor/chart/rack.sh]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: TOPOLOGY_KEY
              value: {{ .Values.rack.topologyKey }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: chart, mountPath: /etc/gregor/chart}
            - {name: account, mountPath: /etc/gregor/account}
            - {name: config, mountPath: /mnt/shared/config}
      {{- end }}
      containers:
        - name: gregor
          image: {{ include "gregor.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [bash, /etc/gregor/chart/start.sh]
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_DOMAIN
              value: {{ include "gregor.podDomain" . }}
            - name: CONTROLLERS
              value: {{ .Values.controllers | quote }}
            - name: CLUSTER_ID
              value: {{ include "gregor.clusterId" . | quote }}
            {{- with .Values.external.addresses }}
            - name: EXTERNAL_ADDRESSES
              value: {{ join " " . | quote }}
            {{- end }}
            {{- with .Values.logging.filter }}
            - name: GREGOR_LOG
              value: {{ . | quote }}
            {{- end }}
            - name: GREGOR_LOG_FORMAT
              value: {{ .Values.logging.format }}
            # For the console, the schema registry and commands in `kubectl exec`.
            - name: GREGOR_BOOTSTRAP
              value: {{ include "gregor.bootstrap" . }}
            - name: GREGOR_COMMAND_CONFIG
              value: /mnt/shared/config/client.properties
            {{- if .Values.console.enabled }}
            - name: GREGOR_CONSOLE_LISTENER
              value: 127.0.0.1:9642
            {{- end }}
            {{- if .Values.schemaRegistry.enabled }}
            - name: SCHEMA_REGISTRY_PORT
              value: "8081"
            - name: GREGOR_SCHEMA_REGISTRY_NO_PASSWORD
              value: {{ .Values.schemaRegistry.noPassword | default false | quote }}
            {{- end }}
            {{- if $hasRegistryPassword }}
            - name: GREGOR_SCHEMA_REGISTRY_PASSWORD_FILE
              value: /etc/gregor/registry/password
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: broker, containerPort: 9091}
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9644}
            {{- if .Values.external.addresses }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- if .Values.schemaRegistry.enabled }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          # This passes during log recovery and without a quorum, where a restart would not help.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # This passes once the node is back in the quorum and in its ISRs, and the others reach its new address.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 3
            timeoutSeconds: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: chart, mountPath: /etc/gregor/chart}
            - {name: config, mountPath: /mnt/shared/config}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/gregor/tls}
            {{- end }}
            {{- if .Values.sasl.existingSecret }}
            - {name: users, mountPath: /etc/gregor/users}
            {{- end }}
            {{- if $external.tls.existingSecret }}
            - {name: external-tls, mountPath: /etc/gregor/external-tls}
            {{- end }}
            {{- if $external.sasl.existingSecret }}
            - {name: external-users, mountPath: /etc/gregor/external-users}
            {{- end }}
            {{- if $hasRegistryPassword }}
            - {name: registry, mountPath: /etc/gregor/registry}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: chart
          configMap:
            name: {{ $name }}
        # It has passwords and the private key.
        - name: config
          emptyDir:
            medium: Memory
        - name: tmp
          emptyDir: {}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with .Values.sasl.existingSecret }}
        - name: users
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with $external.tls.existingSecret }}
        - name: external-tls
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with $external.sasl.existingSecret }}
        - name: external-users
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- if $hasRegistryPassword }}
        - name: registry
          secret:
            secretName: {{ .Values.schemaRegistry.existingSecret }}
        {{- end }}
        {{- if .Values.rack.enabled }}
        # Only the init container gets a token.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # Kubernetes refuses a change here, also from a tool that renders the chart without a look at the cluster.
        annotations:
          gregor/identity: {{ include "gregor.identity" . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
