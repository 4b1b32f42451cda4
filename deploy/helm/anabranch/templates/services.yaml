# Where clients connect.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.fullname" . }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  {{- with .Values.kafka.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    {{- range until (int (default 1 .Values.upstream.shards)) }}
    - name: tcp-kafka{{ include "anabranch.shardSuffix" . }}
      port: {{ add $.Values.kafka.port . }}
      targetPort: kafka{{ include "anabranch.shardSuffix" . }}
    {{- end }}
---
# The StatefulSet's own, for the names of its pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.fullname" . }}-headless
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    {{- range until (int (default 1 .Values.upstream.shards)) }}
    - name: tcp-kafka{{ include "anabranch.shardSuffix" . }}
      port: {{ add $.Values.kafka.port . }}
      targetPort: kafka{{ include "anabranch.shardSuffix" . }}
    {{- end }}
---
# Console, API, metrics, health.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.fullname" . }}-http
  labels:
    {{- include "anabranch.labels" . | nindent 4 }}
    app.kubernetes.io/component: http
  {{- with .Values.http.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    {{- range until (int (default 1 .Values.upstream.shards)) }}
    - name: http{{ include "anabranch.shardSuffix" . }}
      port: {{ add $.Values.http.port . }}
      targetPort: http{{ include "anabranch.shardSuffix" . }}
      {{- if eq (include "anabranch.httpScheme" $) "https" }}
      appProtocol: https
      {{- end }}
    {{- end }}
{{- if .Values.external.enabled }}
---
# Clients outside of the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anabranch.fullname" . }}-external
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  {{- with .Values.external.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.external.type }}
  # One pod: no second hop, and the broker sees its clients' addresses.
  externalTrafficPolicy: Local
  {{- with .Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector: {{- include "anabranch.selector" . | nindent 4 }}
  ports:
    - name: tcp-kafka
      port: {{ .Values.external.port }}
      targetPort: external
      {{- with .Values.external.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
