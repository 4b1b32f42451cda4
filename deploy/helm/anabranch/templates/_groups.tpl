{{/* The value `groupsHook` as JSON. Its defaults are here, since `helm upgrade --reuse-values` does not read a newer values.yaml. */}}
{{- define "anabranch.groups.hook" -}}
{{- $defaults := dict "prune" false "podAnnotations" dict "podLabels" dict "configSecret" (dict "name" "" "key" "client.properties") -}}
{{- mergeOverwrite $defaults (get .Values "groupsHook" | default dict | deepCopy) | toJson -}}
{{- end -}}

{{/* The file for `anabranch group apply`, which checks names and values. JSON's numbers, strings and lists are TOML's as well. */}}
{{- define "anabranch.groups.toml" -}}
[groups]
{{- range $group, $settings := get .Values "groups" | default dict }}
[groups.{{ toJson $group }}]
{{- include "anabranch.groups.lines" (dict "from" ($settings | default dict) "prefix" "" "place" (print "groups." (regexReplaceAll "[.,=[\\\\]" $group "\\${0}"))) }}
{{- end }}
{{- end -}}

{{/* A line for each value in the map `from`. Helm makes nested maps of `--set groups.billing.elastic.slices.max=8`. */}}
{{- define "anabranch.groups.lines" -}}
{{- range $key, $value := .from -}}
  {{- $name := print $.prefix $key -}}
  {{- if and (kindIs "map" $value) $value -}}
    {{- include "anabranch.groups.lines" (dict "from" $value "prefix" (print $name ".") "place" $.place) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- include "anabranch.checkNesting" (dict "place" $.place "prefix" $.prefix "name" $name) -}}
    {{- printf "\n%s = %s" (toJson $name) (include "anabranch.groups.value" (dict "name" $name "value" $value)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* A value with the type of its setting, which `group apply` insists on. YAML and --set choose a type by the spelling. */}}
{{- define "anabranch.groups.value" -}}
{{- $json := toJson .value -}}
{{- $isText := kindIs "string" .value -}}
{{- if and (eq .name "elastic.mode") (eq $json "false") -}}
  {{- /* YAML reads a bare off as false. */ -}}
  "off"
{{- else if and (eq .name "elastic.accept") $isText -}}
  {{- .value | nospace | splitList "," | compact | toJson -}}
{{- else if hasSuffix ".name" .name -}}
  {{- /* A topic's name may look like a number. */ -}}
  {{- regexMatch "^([0-9]+|true|false)$" $json | ternary (quote $json) $json -}}
{{- else if and $isText (regexMatch "^(0|-?[1-9][0-9]*|true|false)$" (toString .value)) -}}
  {{- .value -}}
{{- else -}}
  {{- $json -}}
{{- end -}}
{{- end -}}
