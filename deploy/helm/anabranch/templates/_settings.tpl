{{/* Returns `settings` as a JSON object by dotted name. Each value is a string of JSON, so that a large integer stays exact. */}}
{{- define "anabranch.settings" -}}
{{- $flat := dict -}}
{{- include "anabranch.flattenSettings" (dict "from" .Values.settings "prefix" "" "into" $flat) -}}
{{- toJson $flat -}}
{{- end -}}

{{/* Adds the map `from` to the map `into`. Helm makes nested maps of `--set settings.elastic.mode=off`. */}}
{{- define "anabranch.flattenSettings" -}}
{{- range $key, $value := .from -}}
  {{- $name := print $.prefix $key -}}
  {{- if kindIs "map" $value -}}
    {{- if not $value -}}
      {{- fail (printf "settings.%s has no value: give it one, or remove it" $name) -}}
    {{- end -}}
    {{- include "anabranch.flattenSettings" (dict "from" $value "prefix" (print $name ".") "into" $.into) -}}
  {{- else -}}
    {{- if and (eq $name "elastic.mode") (kindIs "bool" $value) -}}
      {{- /* YAML reads a bare off as false, and on as true. */ -}}
      {{- if $value -}}
        {{- fail "settings.elastic.mode: expected slices, queues or off" -}}
      {{- end -}}
      {{- $value = "off" -}}
    {{- end -}}
    {{- include "anabranch.checkNesting" (dict "place" "settings" "prefix" $.prefix "name" $name) -}}
    {{- $json := toJson $value -}}
    {{- $other := get $.into $name -}}
    {{- if and $other (ne $other $json) -}}
      {{- fail (printf "settings.%s is both %s and %s, by a nested and a dotted name. Remove one, or override the dotted name with --set 'settings.%s=VALUE'" $name $other $json (replace "." "\\." $name)) -}}
    {{- end -}}
    {{- $_ := set $.into $name $json -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Fails for a nested name with which other names begin. In `--set a.b.c=1 --set a.b=2` Helm replaces the first value before
the chart sees it, so only the dotted name is safe. Longer names that have no effect here do not count.
*/}}
{{- define "anabranch.checkNesting" -}}
{{- $longer := dict "elastic.order" "elastic.order.by" "max.connections" "max.connections.per.ip" -}}
{{- if and .prefix (hasKey $longer .name) -}}
{{- $argument := printf "%s.%s=VALUE" .place (replace "." "\\." .name) | replace "'" "'\\''" -}}
{{- fail (printf "%s.%s is nested, so Helm would drop %s without an error. Write `%s: VALUE` in the values, or --set '%s'" .place .name (get $longer .name) .name $argument) -}}
{{- end -}}
{{- end -}}
