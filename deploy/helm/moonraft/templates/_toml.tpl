{{/* Helm's toToml writes 256 from a values file as 256.0, which is no integer. These templates write 256. */}}

{{- define "moonraft.toml.key" -}}
{{ regexMatch "^[A-Za-z0-9_-]+$" . | ternary . (toRawJson .) }}
{{- end -}}

{{/* Any value, on one line. JSON and TOML agree on strings, numbers and booleans. */}}
{{- define "moonraft.toml.value" -}}
{{- $parts := list -}}
{{- if kindIs "map" . -}}
  {{- range $key, $value := . -}}
    {{- $pair := print (include "moonraft.toml.key" $key) " = " (include "moonraft.toml.value" $value) -}}
    {{- $parts = append $parts $pair -}}
  {{- end -}}
  { {{ join ", " $parts }} }
{{- else if kindIs "slice" . -}}
  {{- range . -}}
    {{- $parts = append $parts (include "moonraft.toml.value" .) -}}
  {{- end -}}
  [{{ join ", " $parts }}]
{{- else -}}
  {{ toRawJson . }}
{{- end -}}
{{- end -}}

{{/* The body of a table. Each line begins with a line break. */}}
{{- define "moonraft.toml.table" -}}
{{- range $key, $value := . }}
{{ include "moonraft.toml.key" $key }} = {{ include "moonraft.toml.value" $value }}
{{- end }}
{{- end -}}
