apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "moonraft.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
data:
  moonraft.toml: |
    {{- include "moonraft.configuration" . | trim | nindent 4 }}
