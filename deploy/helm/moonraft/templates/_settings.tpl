{{/*
The settings that need a restart, as YAML. The pod template has their checksum. It must not cover the size or the
plugins, which running members read again, nor the survivor, whose pod the operator restarts.
*/}}
{{- define "moonraft.settings" -}}
{{- $settings := include "moonraft.chartSettings" . | fromYaml -}}
{{- range $section, $table := .Values.settings -}}
  {{- $merged := get $settings $section | default dict -}}
  {{- range $key, $value := $table -}}
    {{- $_ := set $merged $key $value -}}
  {{- end -}}
  {{- $_ := set $settings $section $merged -}}
{{- end -}}
{{ toYaml $settings }}
{{- end -}}

{{- define "moonraft.chartSettings" -}}
{{- $domain := include "moonraft.peerDomain" . -}}
{{- $peers := include "moonraft.scheme" .Values.tls.peers -}}
{{- $clients := include "moonraft.scheme" .Values.tls.clients -}}
member:
  # The top of a volume belongs to root, and may contain lost+found.
  data-dir: /var/lib/moonraft/data
cluster:
  peer-pattern: "{{ $peers }}://{name}.{{ $domain }}:2380"
  stop-wait: {{ .Values.stopWaitSeconds }}s
peers:
  listen: ["{{ $peers }}://0.0.0.0:2380"]
clients:
  listen: ["{{ $clients }}://0.0.0.0:2379"]
  advertise: ["{{ $clients }}://{name}.{{ $domain }}:2379"]
  admin-socket: /run/moonraft/admin.sock
metrics:
  listen: ["http://0.0.0.0:2381"]
plugins:
  folder: /usr/share/moonraft/plugins
{{- if .Values.auth.enabled }}
auth:
  users-file: /etc/moonraft-users/users.toml
{{- end }}
{{- if eq $peers "https" }}
peer-tls:
  cert-file: /etc/moonraft-tls/peers/tls.crt
  key-file: /etc/moonraft-tls/peers/tls.key
  trusted-ca-file: /etc/moonraft-tls/peers/ca.crt
  client-cert-auth: true
  # The CA may also sign for others. Only the members' certificate is valid for this name.
  allowed-hostnames: [{{ include "moonraft.fullname" . }}-0.{{ $domain }}]
{{- end }}
{{- if eq $clients "https" }}
client-tls:
  cert-file: /etc/moonraft-tls/clients/tls.crt
  key-file: /etc/moonraft-tls/clients/tls.key
  {{- if .Values.tls.clients.requireCertificates }}
  trusted-ca-file: /etc/moonraft-tls/clients/ca.crt
  client-cert-auth: true
  {{- end }}
{{- end }}
{{- if .Values.backup.enabled }}
backup:
  folder: {{ .Values.backup.s3.url | default "/var/backups/moonraft" | quote }}
  interval: {{ .Values.backup.interval }}
  keep: {{ .Values.backup.keep }}
  every-member: {{ not (or .Values.backup.existingClaim .Values.backup.s3.url) }}
  {{- with .Values.backup.allowCluster }}
  allow-cluster: {{ quote . }}
  {{- end }}
  {{- with .Values.backup.recipients }}
  recipients: {{ toJson . }}
  {{- end }}
  {{- with .Values.backup.s3.endpoint }}
  s3-endpoint: {{ quote . }}
  {{- end }}
  {{- with .Values.backup.s3.region }}
  s3-region: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The whole configuration file. */}}
{{- define "moonraft.configuration" -}}
{{- $settings := include "moonraft.settings" . | fromYaml -}}
{{- $_ := set $settings.cluster "size" .Values.size -}}
{{- with .Values.recovery.survivor -}}
  {{- if not (regexMatch (printf "^%s-[0-8]$" (include "moonraft.fullname" $)) .) -}}
    {{- fail (printf "recovery.survivor must be the name of a pod, such as %s-0" (include "moonraft.fullname" $)) -}}
  {{- end -}}
  {{- $_ := set $settings.cluster "force-new-cluster-on" . -}}
{{- end -}}
{{- range $section, $table := $settings }}
[{{ $section }}]
{{- include "moonraft.toml.table" $table }}
{{- end }}
{{- range $binding := .Values.plugins.bindings }}
{{- if hasKey $.Values.plugins.packages $binding.name }}
{{- $binding = merge (deepCopy $binding) (dict "path" (print "/etc/moonraft-plugins/" $binding.name)) }}
{{- end }}
[[plugin]]
{{- include "moonraft.toml.table" $binding }}
{{- end }}
{{- end -}}
