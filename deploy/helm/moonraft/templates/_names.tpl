{{/* 48 characters leave room for the longest suffix, and for the revision hash in a pod's label. */}}
{{- define "moonraft.fullname" -}}
{{- $default := contains "moonraft" .Release.Name | ternary .Release.Name (print .Release.Name "-moonraft") -}}
{{- .Values.fullnameOverride | default $default | trunc 48 | trimSuffix "-" -}}
{{- end -}}

{{/* A member's host name is its pod's name, a dot, and this domain. */}}
{{- define "moonraft.peerDomain" -}}
{{ include "moonraft.fullname" . }}-peers.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* Takes tls.peers or tls.clients. */}}
{{- define "moonraft.scheme" -}}
{{ eq .source "none" | ternary "http" "https" }}
{{- end -}}

{{- define "moonraft.peerSecret" -}}
{{ .Values.tls.peers.secretName | default (print (include "moonraft.fullname" .) "-peer-tls") }}
{{- end -}}

{{- define "moonraft.serverSecret" -}}
{{ .Values.tls.clients.secretName | default (print (include "moonraft.fullname" .) "-server-tls") }}
{{- end -}}

{{- define "moonraft.rootSecret" -}}
{{- if eq .Values.tls.clients.source "secret" -}}
{{ required "auth needs tls.clients.rootSecretName if clients need certificates" .Values.tls.clients.rootSecretName }}
{{- else -}}
{{ include "moonraft.fullname" . }}-root-tls
{{- end -}}
{{- end -}}

{{- define "moonraft.releaseLabels" -}}
app.kubernetes.io/name: moonraft
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The component keeps the pods of Jobs out of the Services and the disruption budget. */}}
{{- define "moonraft.memberLabels" -}}
{{ include "moonraft.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end -}}

{{- define "moonraft.labels" -}}
{{ include "moonraft.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end -}}
