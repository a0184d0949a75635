{{/* In a parent chart, .Chart.Name is the alias. So two stores of one release have different labels and names. */}}
{{- define "moonraft.name" -}}
{{- .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" -}}
{{- end -}}

{{/* 48 characters leave room for the longest suffix, and for the revision hash in a pod's label. */}}
{{- define "moonraft.fullname" -}}
{{- $name := include "moonraft.name" . -}}
{{- /* A release's name may contain several aliases, so only the chart's own name is left out in that case. */ -}}
{{- $isImplied := or (eq $name .Release.Name) (and (eq $name "moonraft") (contains $name .Release.Name)) -}}
{{- $default := $isImplied | ternary .Release.Name (print .Release.Name "-" $name) -}}
{{- if and (gt (len $default) 48) (ne .Chart.Name "moonraft") (not .Values.fullnameOverride) -}}
  {{- fail (printf "%s is too long to stay different from the name of another alias; set fullnameOverride" $default) -}}
{{- end -}}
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

{{/* As YAML: for each user with a password, the name of its Secret. */}}
{{- define "moonraft.passwordSecrets" -}}
{{- $secrets := dict -}}
{{- range $user, $fields := .Values.auth.enabled | ternary .Values.auth.users dict -}}
  {{- if $fields.passwordSecret -}}
    {{- $_ := set $secrets $user $fields.passwordSecret -}}
  {{- else if not $fields.noPassword -}}
    {{- if not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $user) -}}
      {{- fail (printf "the user %s needs passwordSecret or noPassword, because a Secret cannot have its name" $user) -}}
    {{- end -}}
    {{- $_ := set $secrets $user (print (include "moonraft.fullname" $) "-user-" $user) -}}
  {{- end -}}
{{- end -}}
{{ toYaml $secrets }}
{{- end -}}

{{/* Empty for the namespace's default. */}}
{{- define "moonraft.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "moonraft.fullname" .) "") }}
{{- end -}}

{{- define "moonraft.image" -}}
{{- $repository := .Values.image.repository -}}
{{- with (.Values.global | default dict).imageRegistry -}}
  {{- /* As for Docker, the first part names a registry if it has a dot or a port, or is localhost. */ -}}
  {{- $repository = print (trimSuffix "/" .) "/" (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") -}}
{{- end -}}
{{- if .Values.image.digest -}}
{{ $repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{- define "moonraft.releaseLabels" -}}
app.kubernetes.io/name: {{ include "moonraft.name" . | quote }}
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
