{{- if and (hasKey .Values "enabled") (not (get .Values "enabled")) -}}
{{- fail (printf "enabled=false needs `condition: %s.enabled` in a parent chart's dependency. To stop the pods, set replicas=0" .Chart.Name) -}}
{{- end -}}
{{- $hasClaim := and .Values.persistence.enabled (not .Values.persistence.existingClaim) (not .Values.upstream.bootstrap) -}}
{{- $shards := until (int (default 1 .Values.upstream.shards)) -}}
{{- $scheme := include "anabranch.httpScheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "anabranch.fullname" . }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "anabranch.fullname" . }}-headless
  replicas: {{ int .Values.replicas }}
  {{- if eq (include "anabranch.podManagementPolicy" .) "Parallel" }}
  podManagementPolicy: Parallel
  {{- end }}
  selector:
    matchLabels: {{- include "anabranch.selector" . | nindent 6 }}
  {{- if $hasClaim }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ .Values.persistence.whenDeleted }}
    whenScaled: Retain
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "anabranch.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # Settings are read at the start.
        checksum/config: {{ include "anabranch.toml" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "anabranch.serviceAccount" . }}
      automountServiceAccountToken: false
      # The broker has no use for the variables that Kubernetes sets for each service.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if .Values.upstream.bootstrap }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "anabranch.selector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: anabranch
          image: {{ include "anabranch.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [anabranch, serve, --config, /etc/anabranch/anabranch.toml]
          {{- if or .Values.upstream.bootstrap .Values.extraEnv }}
          env:
            {{- if .Values.upstream.bootstrap }}
            {{- include "anabranch.upstream.env" . | nindent 12 }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          ports:
            {{- range $shards }}
            - name: kafka{{ include "anabranch.shardSuffix" . }}
              containerPort: {{ add $.Values.kafka.port . }}
            {{- end }}
            {{- if .Values.external.enabled }}
            - name: external
              containerPort: {{ .Values.external.port }}
            {{- end }}
            {{- range $shards }}
            - name: http{{ include "anabranch.shardSuffix" . }}
              containerPort: {{ add $.Values.http.port . }}
            {{- end }}
          startupProbe:
            {{- if .Values.upstream.bootstrap }}
            # A node is not ready while Kafka is down, and a restart would not help.
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme -}} }
            {{- else }}
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme -}} }
            {{- end }}
            periodSeconds: 2
            failureThreshold: {{ div (add .Values.probes.startupSeconds 1) 2 }}
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme -}} }
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 2
          # That it lives; a slow disk is no reason to start it anew.
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme -}} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- if .Values.upstream.bootstrap }}
          resources: {{- include "anabranch.upstream.resources" . | nindent 12 }}
          {{- else }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- end }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/anabranch}
            - {name: config, mountPath: /etc/anabranch, readOnly: true}
            {{- if include "anabranch.isSecure" . }}
            - {name: tls, mountPath: /etc/anabranch-tls, readOnly: true}
            {{- end }}
            {{- if include "anabranch.hasUsers" . }}
            - {name: users, mountPath: /etc/anabranch-users, readOnly: true}
            {{- end }}
            {{- if .Values.upstream.configSecret.name }}
            - {name: upstream, mountPath: /etc/anabranch-upstream, readOnly: true}
            {{- end }}
            {{- if .Values.http.tokenSecret.name }}
            - {name: token, mountPath: /etc/anabranch-token, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "anabranch.fullname" . }}
        {{- if include "anabranch.isSecure" . }}
        - name: tls
          secret:
            secretName: {{ include "anabranch.tlsSecret" . }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- if include "anabranch.hasUsers" . }}
        - name: users
          secret:
            secretName: {{ include "anabranch.usersSecret" . }}
            items: [{key: users, path: users}]
        {{- end }}
        {{- if .Values.http.tokenSecret.name }}
        - name: token
          secret:
            secretName: {{ .Values.http.tokenSecret.name }}
        {{- end }}
        {{- with .Values.upstream.configSecret.name }}
        - name: upstream
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- if or .Values.upstream.bootstrap (not .Values.persistence.enabled) }}
        - name: data
          emptyDir: {}
        {{- else if .Values.persistence.existingClaim }}
        - name: data
          persistentVolumeClaim:
            claimName: {{ .Values.persistence.existingClaim }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if $hasClaim }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "anabranch.selector" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
