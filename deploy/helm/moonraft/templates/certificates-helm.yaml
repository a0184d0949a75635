{{- /*
Peers and clients have separate CAs, so a client cannot pose as a member. An upgrade keeps each Secret that exists. It
signs a new certificate only if the Secret is missing, or if the CA or the names have changed.
*/ -}}
{{- $days := 3650 -}}
{{- range $side, $certificates := include "moonraft.certificates" . | fromYaml }}
{{- if eq (get $.Values.tls $side).source "helm" }}

{{- $name := printf "%s-%s-ca" (include "moonraft.fullname" $) (trimSuffix "s" $side) }}
{{- $authority := (lookup "v1" "Secret" $.Release.Namespace $name).data }}
{{- if not $authority }}
  {{- $new := genCA $name $days }}
  {{- $authority = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}
{{- $trusted := get $authority "tls.crt" }}
---
{{ include "moonraft.keptSecret" (dict "root" $ "name" $name "type" "kubernetes.io/tls" "data" $authority) }}

{{- range $certificates }}
{{- $inputs := toJson (list $trusted .names) | sha256sum | b64enc }}
{{- $data := (lookup "v1" "Secret" $.Release.Namespace .secret).data | default dict }}
{{- if ne (get $data "inputs.sha256") $inputs }}
  {{- $new := genSignedCert .commonName nil .names $days (buildCustomCert $trusted (get $authority "tls.key")) }}
  {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" $trusted "inputs.sha256" $inputs }}
{{- end }}
---
{{ include "moonraft.keptSecret" (dict "root" $ "name" .secret "type" "kubernetes.io/tls" "data" $data) }}
{{- end }}

{{- end }}
{{- end }}
