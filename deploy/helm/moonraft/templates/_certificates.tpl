{{/* The certificates that the members need, as YAML, grouped by the keys of the value `tls`. */}}
{{- define "moonraft.certificates" -}}
{{- $name := include "moonraft.fullname" . -}}
{{- $members := print "*." (include "moonraft.peerDomain" .) -}}
{{- $service := print $name "." .Release.Namespace -}}
{{- $domain := coalesce .Values.clusterDomain (.Values.global | default dict).clusterDomain "cluster.local" -}}
peers:
  - secret: {{ $name }}-peer-tls
    commonName: {{ $name }}-peer
    usages: [serverAuth, clientAuth]
    names: ["{{ $members }}"]
clients:
  - secret: {{ $name }}-server-tls
    commonName: {{ $name }}-server
    usages: [serverAuth]
    names:
      - {{ $name }}
      - {{ $service }}
      - {{ $service }}.svc
      - {{ $service }}.svc.{{ $domain }}
      - "{{ $members }}"
      - "{{ $members }}.{{ $domain }}"
      # For `kubectl port-forward`.
      - localhost
      - 127.0.0.1
      {{- range .Values.tls.clients.extraNames }}
      - {{ quote . }}
      {{- end }}
  {{- if .Values.tls.clients.requireCertificates }}
  - secret: {{ $name }}-root-tls
    commonName: root
    usages: [clientAuth]
    names: []
  {{- end }}
{{- end -}}
