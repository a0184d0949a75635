{{- if .Values.auth.enabled }}
{{- $secrets := include "moonraft.passwordSecrets" . | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "moonraft.fullname" . }}-users
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
data:
  users.toml: |
    enabled = true
    prune = {{ .Values.auth.prune }}
    {{- range $role, $permissions := .Values.auth.roles }}
    [[role]]
    {{- include "moonraft.toml.table" (dict "name" $role "permissions" $permissions) | trim | nindent 4 }}
    {{- end }}
    {{- range $user, $fields := .Values.auth.users }}
    {{- range $fields.roles }}
      {{- if not (or (eq . "root") (hasKey $.Values.auth.roles .)) }}
        {{- fail (printf "the user %s has the role %s, which auth.roles does not declare" $user .) }}
      {{- end }}
    {{- end }}
    [[user]]
    {{- include "moonraft.toml.table" (dict "name" $user "roles" ($fields.roles | default list)) | trim | nindent 4 }}
    {{- if hasKey $secrets $user }}
    password-file = "passwords/{{ $user }}"
    {{- end }}
    {{- end }}
{{- end }}
