{{- range $side, $certificates := include "moonraft.certificates" . | fromYaml }}
{{- $tls := get $.Values.tls $side }}
{{- if eq $tls.source "cert-manager" }}
{{- range $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .secret }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "moonraft.labels" $ | nindent 4 }}
spec:
  secretName: {{ .secret }}
  issuerRef: {{- toYaml $tls.issuerRef | nindent 4 }}
  commonName: {{ .commonName }}
  {{- $names := dict }}
  {{- range .names }}
  {{- $field := regexMatch "^[0-9.]+$|:" . | ternary "ipAddresses" "dnsNames" }}
  {{- $_ := set $names $field (append (get $names $field | default list) .) }}
  {{- end }}
  {{- with $names }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  usages: {{- prepend .usages "digital signature" | toYaml | replace "Auth" " auth" | nindent 4 }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
{{- end }}
{{- end }}
