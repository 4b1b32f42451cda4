{{/* The value `groupsHook` as JSON. Its defaults are here, since `helm upgrade --reuse-values` does not read a newer values.yaml. */}}
{{- define "anabranch.groups.hook" -}}
{{- $defaults := dict "prune" false "configSecret" (dict "name" "" "key" "client.properties") -}}
{{- mergeOverwrite $defaults (get .Values "groupsHook" | default dict | deepCopy) | toJson -}}
{{- end -}}

{{/* The file for `anabranch group apply`, which checks names and values. JSON's numbers, strings and lists are TOML's as well. */}}
{{- define "anabranch.groups.toml" -}}
[groups]
{{- range $group, $settings := get .Values "groups" | default dict }}
[groups.{{ toJson $group }}]
{{- include "anabranch.groups.lines" (dict "from" ($settings | default dict) "prefix" "") }}
{{- end }}
{{- end -}}

{{/* A line for each value in the map `from`. Helm makes nested maps of `--set groups.billing.elastic.order=key`. */}}
{{- define "anabranch.groups.lines" -}}
{{- range $key, $value := .from -}}
  {{- $name := print $.prefix $key -}}
  {{- if and (kindIs "map" $value) $value -}}
    {{- include "anabranch.groups.lines" (dict "from" $value "prefix" (print $name ".")) -}}
  {{- else if and (eq $name "elastic.mode") (eq (toJson $value) "false") -}}
    {{- /* YAML reads a bare off as false. */ -}}
    {{- printf "\n%s = \"off\"" (toJson $name) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- printf "\n%s = %s" (toJson $name) (toJson $value) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
