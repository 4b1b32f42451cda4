{{- if .Values.networkPolicy.enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
{{- $test := dict "app.kubernetes.io/name" (printf "%s-test" (include "anabranch.name" .)) "app.kubernetes.io/instance" .Release.Name }}
{{- $tester := list (dict "podSelector" (dict "matchLabels" $test)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anabranch.fullname" . }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "anabranch.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # `helm test` comes as a client, whoever else may.
    - from: {{- toYaml (concat $tester (.Values.networkPolicy.kafkaFrom | default $namespace)) | nindent 8 }}
      ports:
        {{- range until (int (default 1 .Values.upstream.shards)) }}
        - {port: kafka{{ include "anabranch.shardSuffix" . }}, protocol: TCP}
        {{- end }}
    - from: {{- toYaml (concat $tester (.Values.networkPolicy.httpFrom | default .Values.networkPolicy.kafkaFrom | default $namespace)) | nindent 8 }}
      ports:
        {{- range until (int (default 1 .Values.upstream.shards)) }}
        - {port: http{{ include "anabranch.shardSuffix" . }}, protocol: TCP}
        {{- end }}
    {{- if .Values.external.enabled }}
    # Who may reach it from outside is the load balancer's matter.
    - ports:
        - {port: external, protocol: TCP}
    {{- end }}
{{- end }}
