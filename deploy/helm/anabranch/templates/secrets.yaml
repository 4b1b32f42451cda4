{{- if include "anabranch.isSecure" . }}
{{- $name := include "anabranch.fullname" . }}
{{- $tls := include "anabranch.tlsSecret" . }}
{{- $oldTls := lookup "v1" "Secret" .Release.Namespace $tls | dig "data" dict }}
{{- if not .Values.security.tlsSecret }}
{{- /* The names of the client Service and the HTTP Service, and the hosts that clients are told. */}}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) "localhost" }}
{{- $names = concat $names (list (printf "%s-http" $name)) (include "anabranch.hosts" . | fromJsonArray) }}
{{- if .Values.upstream.bootstrap }}
{{- $names = append $names (printf "*.%s" (include "anabranch.upstream.domain" .)) }}
{{- end }}
{{- $addresses := list "127.0.0.1" }}
{{- range compact (list .Values.kafka.advertise (ternary .Values.external.advertise "" .Values.external.enabled)) }}
{{- $host := regexReplaceAll ":[0-9]+$" . "" | trimAll "[]" }}
{{- if regexMatch ":|^[0-9.]+$" $host }}
{{- $addresses = append $addresses $host }}
{{- else }}
{{- $names = append $names $host }}
{{- end }}
{{- end }}
{{- $hosts := concat $names $addresses | join "," | b64enc }}
{{- $data := $oldTls }}
{{- /* An upgrade keeps the CA, and the certificate too unless the hosts have changed. */}}
{{- if ne (get $oldTls "hosts") $hosts }}
{{- $ca := dict }}
{{- if hasKey $oldTls "ca.key" }}
{{- $ca = buildCustomCert (get $oldTls "ca.crt") (get $oldTls "ca.key") }}
{{- else }}
{{- $ca = genCA "Anabranch CA" 3650 }}
{{- end }}
{{- $signed := genSignedCert $name $addresses (uniq $names) 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $ca.Key) "tls.crt" (b64enc $signed.Cert) "tls.key" (b64enc $signed.Key) "hosts" $hosts }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $tls }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
---
{{- end }}
{{- if and (include "anabranch.hasUsers" .) (not .Values.security.usersSecret) }}
{{- $users := include "anabranch.usersSecret" . }}
{{- $password := lookup "v1" "Secret" .Release.Namespace $users | dig "data" "password" "" | b64dec | default (randAlphaNum 32) }}
{{- $client := printf "bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n" (include "anabranch.advertise" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $users }}
  labels: {{- include "anabranch.labels" . | nindent 4 }}
  annotations:
    # The volume may outlive the release, and has only this password.
    helm.sh/resource-policy: keep
data:
  password: {{ b64enc $password }}
  users: {{ printf "admin=%s\n" $password | b64enc }}
  client.properties: {{ printf "%sssl.truststore.type=PEM\nssl.truststore.location=ca.crt\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"%s\";\n" $client $password | b64enc }}
  librdkafka.properties: {{ printf "%sssl.ca.location=ca.crt\nsasl.username=admin\nsasl.password=%s\n" $client $password | b64enc }}
{{- end }}
{{- end }}
