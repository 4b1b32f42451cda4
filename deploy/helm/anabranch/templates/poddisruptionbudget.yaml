{{- if gt (int .Values.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "anabranch.fullname" . }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ int .Values.upstream.maxUnavailable }}
  # A node that cannot start, as while Kafka is down, must not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "anabranch.selector" . | nindent 6 }}
{{- end }}
