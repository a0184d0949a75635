{{- if .Values.auth.enabled }}
{{- $name := include "moonraft.fullname" . }}
{{- $tls := .Values.tls.clients }}

{{- /* For each user with a password, the name of its Secret. */}}
{{- $secrets := dict }}
{{- range $user, $fields := .Values.auth.users }}
{{- if $fields.passwordSecret }}
{{- $_ := set $secrets $user $fields.passwordSecret }}
{{- else if not $fields.noPassword }}
{{- if not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $user) }}
  {{- fail (printf "the user %s needs passwordSecret or noPassword, because a Secret cannot have its name" $user) }}
{{- end }}
{{- $secret := print $name "-user-" $user }}
{{- $_ := set $secrets $user $secret }}
{{- $new := dict "password" (randAlphaNum 32 | b64enc) }}
{{- $data := (lookup "v1" "Secret" $.Release.Namespace $secret).data | default $new }}
---
{{ include "moonraft.keptSecret" (dict "root" $ "name" $secret "type" "Opaque" "data" $data) }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-users
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
data:
  users.toml: |
    enabled = true
    {{- range $role, $permissions := .Values.auth.roles }}
    [[role]]
    {{- include "moonraft.toml.table" (dict "name" $role "permissions" $permissions) | trim | nindent 4 }}
    {{- end }}
    {{- range $user, $fields := .Values.auth.users }}
    [[user]]
    {{- include "moonraft.toml.table" (dict "name" $user "roles" ($fields.roles | default list)) | trim | nindent 4 }}
    {{- if hasKey $secrets $user }}
    password-file = "/etc/moonraft-users/passwords/{{ $user }}"
    {{- end }}
    {{- end }}

{{- /* During a recovery or a restore no member is ready, and Helm would wait for the Job in vain. */}}
{{- if not (or .Values.recovery.survivor .Values.restore.file) }}
{{- $endpoints := list }}
{{- range until (int .Values.size) }}
  {{- $host := printf "%s-%d.%s" $name . (include "moonraft.peerDomain" $) }}
  {{- $endpoints = append $endpoints (printf "%s://%s:2379" (include "moonraft.scheme" $tls) $host) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-users
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 6
  template:
    metadata: {{- include "moonraft.jobMetadata" (list . "users") | nindent 6 }}
    spec:
      {{- include "moonraft.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: apply
          {{- include "moonraft.container" . | nindent 10 }}
          command: [moonctl, auth, apply, /etc/moonraft-users/users.toml]
          args:
            - --endpoints={{ join "," $endpoints }}
            - --dial-timeout=30s
            - --command-timeout=30s
            {{- if .Values.auth.prune }}
            - --prune
            {{- end }}
            {{- if ne $tls.source "none" }}
            - --cacert=/etc/moonraft-users/ca.crt
            {{- end }}
            {{- if $tls.requireCertificates }}
            - --cert=/etc/moonraft-users/tls.crt
            - --key=/etc/moonraft-users/tls.key
            {{- end }}
          volumeMounts:
            - {name: users, mountPath: /etc/moonraft-users, readOnly: true}
      volumes:
        - name: users
          projected:
            defaultMode: 288    # 0440
            sources:
              - configMap: {name: {{ $name }}-users}
              {{- range $user, $secret := $secrets }}
              - secret:
                  name: {{ quote $secret }}
                  items: [{key: password, path: "passwords/{{ $user }}"}]
              {{- end }}
              {{- if ne $tls.source "none" }}
              - secret:
                  name: {{ include "moonraft.serverSecret" . }}
                  items: [{key: ca.crt, path: ca.crt}]
              {{- end }}
              {{- if $tls.requireCertificates }}
              - secret:
                  name: {{ include "moonraft.rootSecret" . }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- end }}
{{- end }}
{{- end }}
