{{- define "anabranch.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* 50 characters at most: Services and the pod have longer names made of it, and 63 is the limit. */}}
{{- define "anabranch.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- $name := include "anabranch.name" . -}}
{{- if contains $name .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "anabranch.selector" -}}
app.kubernetes.io/name: {{ include "anabranch.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "anabranch.labels" -}}
{{ include "anabranch.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "anabranch.image" -}}
{{- $repository := required "image.repository is required: build deploy/docker/Dockerfile, push the image, and name it here" .Values.image.repository -}}
{{- if .Values.image.digest -}}
{{ $repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ $repository }}:{{ .Values.image.tag | default (printf "v%s" .Chart.AppVersion) }}
{{- end -}}
{{- end -}}

{{- define "anabranch.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{ .Values.serviceAccount.name | default (include "anabranch.fullname" .) }}
{{- else -}}
{{ .Values.serviceAccount.name | default "default" }}
{{- end -}}
{{- end -}}

{{/* What clients in the cluster are told. Not the pod's own name: the client Service's lives as long as the release. */}}
{{- define "anabranch.advertise" -}}
{{- .Values.kafka.advertise | default (printf "%s.%s.svc.%s:%v" (include "anabranch.fullname" .) .Release.Namespace .Values.clusterDomain .Values.kafka.port) -}}
{{- end -}}

{{/* The names of the HTTP Service that have a dot; names without one are always answered. */}}
{{- define "anabranch.hosts" -}}
{{- $service := printf "%s-http.%s" (include "anabranch.fullname" .) .Release.Namespace -}}
{{- $hosts := list $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) -}}
{{- if .Values.http.ingress.enabled -}}
{{- $hosts = append $hosts (required "http.ingress.host: which name does the console have?" .Values.http.ingress.host) -}}
{{- end -}}
{{- concat $hosts .Values.http.hosts | uniq | toJson -}}
{{- end -}}

{{/* Not empty if security.enabled is true. It has no default, so the values may lack it. */}}
{{- define "anabranch.isSecure" -}}
{{- if get .Values.security "enabled" }}true{{ end -}}
{{- end -}}

{{/* Not empty if clients, and so the HTTP port, need a login. */}}
{{- define "anabranch.hasLogins" -}}
{{- if or (include "anabranch.isSecure" .) (eq .Values.upstream.auth "relay") }}true{{ end -}}
{{- end -}}

{{/* http or https. */}}
{{- define "anabranch.httpScheme" -}}
{{- $default := include "anabranch.isSecure" . -}}
{{- $setting := include "anabranch.settings" . | fromJson | dig "admin.tls" $default | trimAll "\"" | lower -}}
{{- has $setting (list "true" "yes" "on" "1") | ternary "https" "http" -}}
{{- end -}}

{{/* The name of the HTTP Service that clients of the chart use, and that a certificate must cover. */}}
{{- define "anabranch.httpHost" -}}
{{ include "anabranch.fullname" . }}-http.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "anabranch.httpUrl" -}}
{{ include "anabranch.httpScheme" . }}://{{ include "anabranch.httpHost" . }}:{{ .Values.http.port }}
{{- end -}}

{{/* Fails if the values would expose something, or shut Prometheus out, without the operator's decision. */}}
{{- define "anabranch.security.check" -}}
{{- if not (kindIs "bool" (get .Values.security "enabled")) -}}
  {{- if eq .Values.upstream.auth "relay" -}}
    {{- fail "upstream.auth=relay needs security.enabled: true for TLS, or false to let Kafka's passwords reach the nodes unencrypted" -}}
  {{- else if .Values.http.ingress.enabled -}}
    {{- fail "http.ingress needs security.enabled: true for a login, or false to publish the console, and all that it shows, without one" -}}
  {{- else if .Values.external.enabled -}}
    {{- fail "external needs security.enabled: true for TLS and logins, or false to let everyone who reaches it read, write and delete everything" -}}
  {{- end -}}
{{- end -}}
{{- $monitor := .Values.metrics.serviceMonitor -}}
{{- $isDecided := or (get $monitor "loginSecret") (include "anabranch.settings" . | fromJson | dig "admin.metrics.open" "" | trimAll "\"" | eq "true") -}}
{{- if and $monitor.enabled (include "anabranch.hasLogins" .) (not $isDecided) -}}
  {{- fail "metrics.serviceMonitor needs a login: name a Secret with `username` and `password` in metrics.serviceMonitor.loginSecret, or show the names of all topics and groups to every pod with settings.admin.metrics.open=true" -}}
{{- end -}}
{{- end -}}

{{- define "anabranch.tlsSecret" -}}
{{- .Values.security.tlsSecret | default (printf "%s-tls" (include "anabranch.fullname" .)) -}}
{{- end -}}

{{- define "anabranch.usersSecret" -}}
{{- .Values.security.usersSecret | default (printf "%s-admin" (include "anabranch.fullname" .)) -}}
{{- end -}}

{{/*
The StatefulSet's policy. Under OrderedReady, Kubernetes never replaces a pod that is not ready, so a rollback cannot
repair a bad upgrade. The field is immutable, so one broker gets Parallel only if its StatefulSet is known to be new.
*/}}
{{- define "anabranch.podManagementPolicy" -}}
{{- if get .Values "podManagementPolicy" -}}
  {{- .Values.podManagementPolicy -}}
{{- else if .Values.upstream.bootstrap -}}
  Parallel
{{- else -}}
  {{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "anabranch.fullname" .) -}}
  {{- if $existing -}}
    {{- dig "spec" "podManagementPolicy" "OrderedReady" $existing -}}
  {{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}
    {{- /* A cluster returns a list object even if it has no items. `helm template` returns nothing. */ -}}
    Parallel
  {{- else -}}
    OrderedReady
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Fails for a name that the broker would reject. In the generated list, a name that ends in a dot is a prefix. */}}
{{- define "anabranch.checkSetting" -}}
{{- $key := last . -}}
{{- $isKnown := false -}}
{{- range (first .).Files.Lines "files/settings.txt" -}}
{{- $name := trim . -}}
{{- $isKnown = or $isKnown (eq $name $key) (and (hasSuffix "." $name) (hasPrefix $name $key)) -}}
{{- end -}}
{{- if not $isKnown -}}
{{- fail (printf "settings.%s: there is no such setting; `anabranch config list` shows all. One that is newer than this chart goes into extraEnv" $key) -}}
{{- end -}}
{{- end -}}

{{/* The file of settings. JSON's numbers, strings and lists are TOML's as well. */}}
{{- define "anabranch.toml" -}}
{{- include "anabranch.upstream.check" . -}}
{{- include "anabranch.security.check" . -}}
{{- $own := list "data" "listen" "advertise" "http" "admin.hosts" "admin.token.file" "upstream" "upstream.name" "upstream.shards" "upstream.config" "upstream.auth" "upstream.cache.bytes" "upstream.cache.disk.bytes" -}}
{{- $isRelayed := eq .Values.upstream.auth "relay" -}}
{{- $settings := include "anabranch.settings" . | fromJson -}}
{{- $defaults := dict -}}
data = "/var/lib/anabranch"
{{- if .Values.upstream.bootstrap }}
{{- /* Pods with one id would fence each other. */}}
{{- $own = concat $own (list "node.id" "broker.id") }}
{{ include "anabranch.upstream.toml" . }}
{{- end }}
{{- if include "anabranch.hasLogins" . }}
{{- $_ := set $defaults "sasl.enabled.mechanisms" "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN" }}
{{- $own = concat $own (list "listener.security.protocol.map" "ssl.keystore.location" "ssl.keystore.key.location" "sasl.initial.users.file" "authorizer.class.name") }}
{{- end }}
{{- if include "anabranch.isSecure" . }}
listener.security.protocol.map = "{{ ternary "CLUSTER:SASL_SSL,EXTERNAL:SASL_SSL" "CLUSTER:SASL_SSL" .Values.external.enabled }}"
ssl.keystore.location = "/etc/anabranch-tls/tls.crt"
ssl.keystore.key.location = "/etc/anabranch-tls/tls.key"
{{- $_ := set $defaults "admin.tls" true }}
{{- else if or .Values.security.tlsSecret .Values.security.usersSecret }}
{{- fail "security.tlsSecret and security.usersSecret secure nothing without security.enabled" }}
{{- else if $isRelayed }}
listener.security.protocol.map = "CLUSTER:SASL_PLAINTEXT"
{{- end }}
{{- if include "anabranch.hasUsers" . }}
sasl.initial.users.file = "/etc/anabranch-users/users"
authorizer.class.name = "StandardAuthorizer"
{{- $_ := set $defaults "super.users" "User:admin" }}
{{- end }}
{{- range $key, $value := $defaults }}
{{- if not (hasKey $settings $key) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if .Values.upstream.bootstrap }}
listen = "{{ if include "anabranch.hasLogins" . }}CLUSTER://{{ end }}0.0.0.0:{{ .Values.kafka.port }}"
{{- else if .Values.external.enabled }}
{{- $outside := required "external.advertise: under which HOST:PORT do clients outside reach the broker? They connect to what it tells them" .Values.external.advertise }}
listen = ["CLUSTER://0.0.0.0:{{ .Values.kafka.port }}", "EXTERNAL://0.0.0.0:{{ .Values.external.port }}"]
advertise = ["CLUSTER://{{ include "anabranch.advertise" . }}", "EXTERNAL://{{ $outside }}"]
{{- else if include "anabranch.isSecure" . }}
listen = "CLUSTER://0.0.0.0:{{ .Values.kafka.port }}"
advertise = "CLUSTER://{{ include "anabranch.advertise" . }}"
{{- else }}
listen = "0.0.0.0:{{ .Values.kafka.port }}"
advertise = "{{ include "anabranch.advertise" . }}"
{{- end }}
http = "0.0.0.0:{{ .Values.http.port }}"
{{- if not .Values.upstream.bootstrap }}
admin.hosts = {{ include "anabranch.hosts" . }}
{{- end }}
{{- if .Values.http.tokenSecret.name }}
admin.token.file = "/etc/anabranch-token/{{ .Values.http.tokenSecret.key }}"
{{- end }}
{{- range $key, $json := $settings }}
{{- if has $key $own }}
{{- fail (printf "settings.%s: the chart sets it from its own values (kafka, external, http, security, upstream)" $key) }}
{{- end }}
{{- include "anabranch.checkSetting" (list $ $key) }}
{{ hasPrefix "upstream." $key | ternary (quote $key) $key }} = {{ $json }}
{{- end }}
{{- end -}}

{{/* A Kubernetes quantity as a plain number. */}}
{{- define "anabranch.quantity" -}}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := regexFind "[A-Za-z]+$" (toString .) -}}
{{- mulf (trimSuffix $unit (toString .) | float64) (get $units $unit | default 1) -}}
{{- end -}}

{{/*
The CPU and memory of the pod of `helm test`, as JSON. They are the broker's requests, which the namespace's LimitRange and
ResourceQuota have admitted, up to their defaults: a large broker must not need its room twice.
*/}}
{{- define "anabranch.test.amounts" -}}
{{- $broker := get .Values "resources" | default dict -}}
{{- $amounts := dict -}}
{{- range $name, $most := dict "cpu" "500m" "memory" "512Mi" -}}
{{- with get (get $broker "requests" | default dict) $name | default (get (get $broker "limits" | default dict) $name) -}}
{{- $isLess := lt (include "anabranch.quantity" . | float64) (include "anabranch.quantity" $most | float64) -}}
{{- $_ := set $amounts $name (ternary (toString .) $most $isLess) -}}
{{- end -}}
{{- end -}}
{{- toJson $amounts -}}
{{- end -}}
