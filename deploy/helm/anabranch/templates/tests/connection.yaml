# `helm test`: the broker is asked as a client asks it, under the name that clients use.
{{- $hasTls := and (include "anabranch.isSecure" .) (eq (include "anabranch.httpScheme" .) "https") }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "anabranch.fullname" . }}-test
  {{- $test := get .Values "test" | default dict }}
  {{- $labels := dict "app.kubernetes.io/name" (printf "%s-test" (include "anabranch.name" .)) "app.kubernetes.io/instance" .Release.Name }}
  {{- $annotations := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  # Not those of the broker's pod: its Services must not lead here.
  labels: {{- merge $labels (get $test "podLabels" | default dict) | toYaml | nindent 4 }}
  annotations: {{- merge $annotations (get $test "podAnnotations" | default dict) | toYaml | nindent 4 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: client
      image: {{ include "anabranch.image" . | quote }}
      command:
        - anabranch
        {{- if include "anabranch.hasLogins" . }}
        # It has no password, so it only asks whether the broker is ready.
        - health
        - --admin
        - {{ include "anabranch.httpUrl" . | quote }}
        {{- else }}
        - topic
        - list
        - --bootstrap
        - {{ printf "%s:%v" (include "anabranch.fullname" .) .Values.kafka.port | quote }}
        {{- end }}
      {{- /* The default is here, since `helm upgrade --reuse-values` does not read a newer values.yaml. */}}
      {{- with get .Values "test" | default dict | dig "resources" dict }}
      resources: {{- toYaml . | nindent 8 }}
      {{- else }}
      {{- $amounts := include "anabranch.test.amounts" . }}
      resources:
        requests: {{ $amounts }}
        limits: {{ $amounts }}
      {{- end }}
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
  {{- if $hasTls }}
      env:
        - {name: SSL_CERT_FILE, value: /etc/anabranch-tls/ca.crt}
      volumeMounts:
        - {name: tls, mountPath: /etc/anabranch-tls, readOnly: true}
  volumes:
    - name: tls
      secret:
        secretName: {{ include "anabranch.tlsSecret" . }}
        items: [{key: ca.crt, path: ca.crt}]
  {{- end }}
