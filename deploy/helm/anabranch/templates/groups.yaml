{{- $hook := include "anabranch.groups.hook" . | fromJson }}
{{- if and (or (get .Values "groups") $hook.prune) (gt (int .Values.replicas) 0) }}
{{- $name := printf "%s-groups" (include "anabranch.fullname" .) }}
{{- $isSecure := include "anabranch.isSecure" . }}
{{- $isRelayed := eq .Values.upstream.auth "relay" }}
{{- $login := $hook.configSecret }}
{{- if and (not $login.name) (or $isSecure $isRelayed) }}
{{- if or $isRelayed .Values.security.usersSecret }}
{{- fail "groups needs a login, since the chart has made none: name a Secret with its client properties in groupsHook.configSecret" }}
{{- end }}
{{- $login = dict "name" (include "anabranch.usersSecret" .) "key" "librdkafka.properties" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
data:
  groups.toml: |
    {{- include "anabranch.groups.toml" . | nindent 4 }}
---
# Runs `anabranch group apply`. It stays until the next one, so that its log can be read.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # Helm does not wait for the broker. Exit code 4 is a broker that is not there yet, and no other is worth a second try.
  backoffLimit: 8
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [1, 2, 3]}
  template:
    metadata:
      {{- $labels := dict "app.kubernetes.io/name" (printf "%s-test" (include "anabranch.name" .)) "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/component" "groups" }}
      # Those of the pod of `helm test`: no Service leads here, and the NetworkPolicy admits it.
      labels: {{- merge $labels $hook.podLabels | toYaml | nindent 8 }}
      {{- with $hook.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        {{- /* Each fixed shard has settings of its own. */}}
        {{- range $shard := until (int (default 1 .Values.upstream.shards)) }}
        - name: apply{{ include "anabranch.shardSuffix" $shard }}
          image: {{ include "anabranch.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command:
            - anabranch
            - group
            - apply
            - /etc/anabranch-groups/groups.toml
            - --timeout=30s
            {{- if $.Values.upstream.bootstrap }}
            - {{ printf "--bootstrap=%s.%s.svc.%s:%d" (include "anabranch.fullname" $) $.Release.Namespace $.Values.clusterDomain (add $.Values.kafka.port $shard) | quote }}
            {{- else }}
            - {{ printf "--bootstrap=%s" (include "anabranch.advertise" $) | quote }}
            {{- end }}
            {{- if $hook.prune }}
            - --prune
            {{- end }}
            {{- if $login.name }}
            - {{ printf "--command-config=/etc/anabranch-login/%s" $login.key | quote }}
            {{- end }}
            {{- if $isSecure }}
            - -Xsecurity.protocol=SASL_SSL
            - -Xssl.ca.location=/etc/anabranch-tls/ca.crt
            {{- else if $isRelayed }}
            - -Xsecurity.protocol=SASL_PLAINTEXT
            {{- end }}
          env:
            # The checks ask it about the members.
            - name: ANABRANCH_ADMIN
              value: {{ printf "%s://%s:%d" (include "anabranch.httpScheme" $) (include "anabranch.httpHost" $) (add $.Values.http.port $shard) | quote }}
            {{- if and (include "anabranch.hasLogins" $) (eq (include "anabranch.httpScheme" $) "http") }}
            # The values have chosen logins without TLS.
            - name: ANABRANCH_ADMIN_LOGIN
              value: properties
            {{- end }}
          {{- with get $.Values "test" | default dict | dig "resources" dict }}
          resources: {{- toYaml . | nindent 12 }}
          {{- else }}
          {{- $amounts := include "anabranch.test.amounts" $ }}
          resources:
            requests: {{ $amounts }}
            limits: {{ $amounts }}
          {{- end }}
          securityContext: {{- toYaml $.Values.securityContext | nindent 12 }}
          {{- if $login.name }}
          workingDir: /etc/anabranch-login
          {{- end }}
          volumeMounts:
            - {name: groups, mountPath: /etc/anabranch-groups, readOnly: true}
            {{- if $login.name }}
            - {name: login, mountPath: /etc/anabranch-login, readOnly: true}
            {{- end }}
            {{- if $isSecure }}
            - {name: tls, mountPath: /etc/anabranch-tls, readOnly: true}
            {{- end }}
        {{- end }}
      volumes:
        - name: groups
          configMap:
            name: {{ $name }}
        {{- with $login.name }}
        - name: login
          secret:
            secretName: {{ quote . }}
        {{- end }}
        {{- if $isSecure }}
        - name: tls
          secret:
            secretName: {{ include "anabranch.tlsSecret" . }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
{{- end }}
