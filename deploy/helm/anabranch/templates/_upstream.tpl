{{/* Upstream mode (docs/upstream.md): the rules across values, and what differs from one broker with a volume. */}}

{{/* The deployment's name in Kafka. Releases that share it form one deployment, so the default has the namespace in it. */}}
{{- define "anabranch.upstream.name" -}}
{{- $name := .Values.upstream.name | default (printf "%s-%s" .Release.Namespace .Release.Name | replace "." "_") -}}
{{- if gt (len $name) 64 -}}
{{- fail (printf "upstream.name is required: the default, %s, is longer than 64 characters" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* A pod's stable name is its own name, a dot, and this. */}}
{{- define "anabranch.upstream.domain" -}}
{{ include "anabranch.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Not empty if the broker has users and ACLs of its own. */}}
{{- define "anabranch.hasUsers" -}}
{{- if and (include "anabranch.isSecure" .) (ne .Values.upstream.auth "relay") }}true{{ end -}}
{{- end -}}

{{/* Takes a shard's index, and returns the end of the names of its ports. */}}
{{- define "anabranch.shardSuffix" -}}
{{- if . }}-{{ . }}{{ end -}}
{{- end -}}

{{/* Takes a Kubernetes quantity, and returns it in MiB, rounded up. */}}
{{- define "anabranch.mebibytes" -}}
{{- $text := kindIs "string" . | ternary . (toJson .) -}}
{{- $number := regexFind "^[0-9]+(\\.[0-9]+)?" $text -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := get $units (trimPrefix $number $text) -}}
{{- if not (and $number $unit) -}}
{{- fail (printf "cannot add upstream.cache.memory to the memory %q of resources; write it like 512Mi" $text) -}}
{{- end -}}
{{- divf (mulf $number $unit) 1048576 | ceil | int64 -}}
{{- end -}}

{{/* The values of `resources`, plus the cache. */}}
{{- define "anabranch.upstream.resources" -}}
{{- $resources := deepCopy (.Values | toJson | fromJson | dig "resources" dict) -}}
{{- $cache := include "anabranch.mebibytes" .Values.upstream.cache.memory -}}
{{- range $kind := list "requests" "limits" -}}
{{- with get (get $resources $kind | default dict) "memory" -}}
{{- $_ := set (get $resources $kind) "memory" (printf "%dMi" (add $cache (include "anabranch.mebibytes" .))) -}}
{{- end -}}
{{- end -}}
{{- $disk := dict "requests" (dict "ephemeral-storage" .Values.upstream.cache.disk) -}}
{{- merge $resources $disk | toYaml -}}
{{- end -}}

{{/* Fails on values that cannot work together. */}}
{{- define "anabranch.upstream.check" -}}
{{- $upstream := .Values.upstream -}}
{{- $shards := int (default 1 $upstream.shards) -}}
{{- if not $upstream.bootstrap -}}
  {{- if gt (int .Values.replicas) 1 -}}
    {{- fail "replicas above 1 needs upstream.bootstrap: on its own log, Anabranch is one broker" -}}
  {{- else if or $upstream.name $upstream.auth $upstream.configSecret.name (gt $shards 1) -}}
    {{- fail "upstream.name, upstream.shards, upstream.auth and upstream.configSecret need upstream.bootstrap" -}}
  {{- end -}}
{{- else -}}
  {{- $low := min .Values.kafka.port .Values.http.port -}}
  {{- $high := max .Values.kafka.port .Values.http.port -}}
  {{- if or (gt (add $low $shards) $high) (gt (add $high $shards) 65536) -}}
    {{- fail (printf "upstream.shards=%d needs %d ports from kafka.port (%d) and as many from http.port (%d), without overlap and up to 65535: move one of them" $shards $shards (int .Values.kafka.port) (int .Values.http.port)) -}}
  {{- else if lt (int (include "anabranch.mebibytes" $upstream.cache.memory)) 16 -}}
    {{- fail "upstream.cache.memory must be at least 16Mi" -}}
  {{- else if or .Values.kafka.advertise .Values.external.enabled -}}
    {{- fail "kafka.advertise and external are one address, and in upstream mode each pod advertises its own: the chart serves only clients that can reach the pods" -}}
  {{- else if .Values.persistence.existingClaim -}}
    {{- fail "persistence.existingClaim has no use in upstream mode: records and state are in Kafka" -}}
  {{- else if and .Values.http.ingress.enabled (gt (int .Values.replicas) 1) $upstream.shards -}}
    {{- fail "http.ingress would spread a console's requests over the owner and its standbys: set upstream.shards to 0, or use kubectl port-forward" -}}
  {{- else if and .Values.http.ingress.enabled (gt (int .Values.replicas) 1) (include "anabranch.hasLogins" .) -}}
    {{- fail "http.ingress would spread a console's requests over the pods, and a login holds at one pod: use kubectl port-forward" -}}
  {{- else if and $upstream.configSecret.name (not $upstream.auth) -}}
    {{- fail "upstream.configSecret needs upstream.auth: relay or service, so that clients do not get the service account's rights; none if the Secret has no login and no client certificate" -}}
  {{- else if and (include "anabranch.isSecure" .) (not (has $upstream.auth (list "relay" "service"))) -}}
    {{- fail "security.enabled needs upstream.auth: relay for Kafka's users, or service for users of this release" -}}
  {{- else if and (eq $upstream.auth "service") (not (include "anabranch.isSecure" .)) -}}
    {{- fail "upstream.auth=service needs security.enabled, for its users and ACLs" -}}
  {{- else if and (eq $upstream.auth "relay") (not $upstream.configSecret.name) -}}
    {{- fail "upstream.auth=relay needs upstream.configSecret, with the SASL login of the service account" -}}
  {{- else if and (eq $upstream.auth "relay") .Values.security.usersSecret -}}
    {{- fail "security.usersSecret has no use with upstream.auth=relay: Kafka has the users" -}}
  {{- end -}}
  {{- range .Values.keda.consumers -}}
    {{- if eq (int .min) 0 -}}
      {{- fail (printf "keda.consumers: %s needs a min of at least 1 in upstream mode, since the metrics have no lag of a group without members" .deployment) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The names are quoted, since TOML would take `upstream` for a table. */}}
{{- define "anabranch.upstream.toml" -}}
{{- $upstream := .Values.upstream -}}
upstream = {{ join "," $upstream.bootstrap | toJson }}
"upstream.name" = {{ include "anabranch.upstream.name" . | toJson }}
{{- if not (hasKey (include "anabranch.settings" . | fromJson) "upstream.start.wait") }}
"upstream.start.wait" = true
{{- end }}
{{- if $upstream.shards }}
"upstream.shards" = {{ int $upstream.shards }}
{{- end }}
"upstream.cache.bytes" = "{{ include "anabranch.mebibytes" $upstream.cache.memory }}MiB"
"upstream.cache.disk.bytes" = "{{ include "anabranch.mebibytes" $upstream.cache.disk }}MiB"
{{- if $upstream.configSecret.name }}
"upstream.config" = "/etc/anabranch-upstream/{{ $upstream.configSecret.key }}"
{{- end }}
{{- if eq $upstream.auth "service" }}
"upstream.auth" = "service"
{{- end }}
{{- end -}}

{{/* The settings that differ from pod to pod, as variables. Kubernetes fills in $(POD_NAME). */}}
{{- define "anabranch.upstream.env" -}}
{{- $host := printf "$(POD_NAME).%s" (include "anabranch.upstream.domain" .) -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- name: ANABRANCH_ADVERTISE
  value: {{ printf "%s:%d" $host (int .Values.kafka.port) | quote }}
- name: ANABRANCH_ADMIN_HOSTS
  value: {{ append (include "anabranch.hosts" . | fromJsonArray) $host | join "," | quote }}
{{- end -}}
