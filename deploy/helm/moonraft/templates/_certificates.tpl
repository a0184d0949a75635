{{/* The certificates that the members need, as YAML, grouped by the keys of the value `tls`. */}}
{{- define "moonraft.certificates" -}}
{{- $name := include "moonraft.fullname" . -}}
{{- $members := print "*." (include "moonraft.peerDomain" .) -}}
{{- $service := print $name "." .Release.Namespace -}}
peers:
  - secret: {{ $name }}-peer-tls
    commonName: {{ $name }}-peer
    usages: [server auth, client auth]
    names: ["{{ $members }}"]
clients:
  - secret: {{ $name }}-server-tls
    commonName: {{ $name }}-server
    usages: [server auth]
    names:
      - {{ $name }}
      - {{ $service }}
      - {{ $service }}.svc
      - {{ $service }}.svc.{{ .Values.clusterDomain }}
      - "{{ $members }}"
      - "{{ $members }}.{{ .Values.clusterDomain }}"
      # For `kubectl port-forward`.
      - localhost
      {{- range .Values.tls.clients.extraNames }}
      - {{ quote . }}
      {{- end }}
  {{- if .Values.tls.clients.requireCertificates }}
  - secret: {{ $name }}-root-tls
    commonName: root
    usages: [client auth]
    names: []
  {{- end }}
{{- end -}}

{{/*
A Secret with generated content. Takes the root context, the name, the type and the data. It survives `helm uninstall`
as the volumes do, because their data needs the same passwords, and clients trust the same CA.
*/}}
{{- define "moonraft.keptSecret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  namespace: {{ .root.Release.Namespace }}
  labels: {{- include "moonraft.labels" .root | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: {{ .type }}
data: {{- toYaml .data | nindent 2 }}
{{- end -}}
