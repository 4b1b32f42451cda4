{{- /* Prometheus Operator adds these labels. Another release may have a group of the same name. */}}
{{- $release := "" }}
{{- if .Values.metrics.serviceMonitor.enabled }}
{{- $release = printf ",namespace=%q,service=%q" .Release.Namespace (printf "%s-http" (include "anabranch.fullname" .)) }}
{{- end }}
{{- range .Values.keda.consumers }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ .deployment }}
  labels: {{- include "anabranch.labels" $ | nindent 4 }}
spec:
  scaleTargetRef:
    name: {{ .deployment }}
  minReplicaCount: {{ .min }}
  maxReplicaCount: {{ .max }}
  pollingInterval: 15
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          # Each consumer that leaves costs a hand-over.
          stabilizationWindowSeconds: 120
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ $.Values.keda.prometheusAddress | quote }}
        query: {{ printf "max(anabranch_group_desired_members{consumergroup=%q%s})" .group $release | quote }}
        threshold: "1"
        # A missing metric leaves the consumers as they are.
        ignoreNullValues: "false"
{{- end }}
