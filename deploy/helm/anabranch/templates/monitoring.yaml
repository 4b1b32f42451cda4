{{- $name := include "anabranch.fullname" . }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "anabranch.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "anabranch.selector" $ | nindent 6 }}
      app.kubernetes.io/component: http
  endpoints:
    {{- $interval := .interval }}
    {{- $login := get . "loginSecret" }}
    {{- range until (int (default 1 $.Values.upstream.shards)) }}
    - port: http{{ include "anabranch.shardSuffix" . }}
      path: /metrics
      interval: {{ $interval }}
      {{- if eq (include "anabranch.httpScheme" $) "https" }}
      scheme: https
      tlsConfig:
        # Prometheus dials the pod's address, which no certificate has.
        serverName: {{ include "anabranch.httpHost" $ }}
        ca:
          secret: {name: {{ include "anabranch.tlsSecret" $ | quote }}, key: ca.crt}
      {{- end }}
      {{- with $login }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
      # The alerts look for this job.
      relabelings:
        - targetLabel: job
          replacement: anabranch
    {{- end }}
---
{{- end }}
{{- end }}
{{- with .Values.metrics.rules }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "anabranch.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get "files/anabranch.rules.yml" | nindent 2 }}
---
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "anabranch.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  anabranch.json: |
    {{- $.Files.Get "files/anabranch.json" | nindent 4 }}
{{- end }}
{{- end }}
