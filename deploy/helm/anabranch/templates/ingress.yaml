{{- if .Values.http.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "anabranch.fullname" . }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  {{- $annotations := deepCopy .Values.http.ingress.annotations }}
  {{- if eq (include "anabranch.httpScheme" .) "https" }}
  {{- $annotations = merge $annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
  {{- end }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.http.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.http.ingress.tlsSecret }}
  tls:
    - hosts: [{{ $.Values.http.ingress.host | quote }}]
      secretName: {{ . }}
  {{- end }}
  rules:
    - host: {{ .Values.http.ingress.host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "anabranch.fullname" . }}-http
                port: {name: http}
{{- end }}
