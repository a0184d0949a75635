{{- /*
The chart renders no key and no password, so every rendering is the same, and no rollback brings an old one back. This Job
creates the Secrets that are missing. They belong to no revision, and survive `helm uninstall` as the volumes do.
Peers and clients have separate CAs, so a client cannot pose as a member.
*/ -}}
{{- $name := include "moonraft.fullname" . }}
{{- $authorities := list }}
{{- $passwords := list }}
{{- $all := list }}
{{- range $side, $certificates := include "moonraft.certificates" . | fromYaml }}
{{- if eq (get $.Values.tls $side).source "helm" }}
  {{- $authority := dict "secret" (printf "%s-%s-ca" $name (trimSuffix "s" $side)) "certificates" $certificates }}
  {{- if eq $side "clients" }}
    {{- $_ := set $authority "trust" (print $name "-trust") }}
  {{- end }}
  {{- $authorities = append $authorities $authority }}
  {{- $all = concat $all (compact (list $authority.secret $authority.trust)) }}
  {{- range $certificates }}
    {{- $all = append $all .secret }}
  {{- end }}
{{- end }}
{{- end }}
{{- range $user, $secret := include "moonraft.passwordSecrets" . | fromYaml }}
{{- if not (get $.Values.auth.users $user).passwordSecret }}
  {{- $passwords = append $passwords $secret }}
{{- end }}
{{- end }}
{{- $all = concat $all $passwords }}

{{- /* Argo CD would otherwise prune Secrets that have the release's label. */}}
{{- $kept := dict "argocd.argoproj.io/compare-options" "IgnoreExtraneous" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
{{- $labels := include "moonraft.releaseLabels" . | fromYaml }}
{{- $metadata := dict "namespace" .Release.Namespace "labels" $labels "annotations" $kept }}

{{- /* Takes the root context and the weight. Helm removes the account and its permissions when the Job has succeeded. */}}
{{- define "moonraft.secretsMetadata" -}}
name: {{ include "moonraft.fullname" (first .) }}-secrets
namespace: {{ (first .).Release.Namespace }}
labels: {{- include "moonraft.labels" (first .) | nindent 2 }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- if $all }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "moonraft.secretsMetadata" (list . -20) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "moonraft.secretsMetadata" (list . -20) | nindent 2 }}
rules:
  # Kubernetes cannot limit `create` to names.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, patch], resourceNames: {{ toJson $all }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "moonraft.secretsMetadata" (list . -15) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-secrets}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-secrets, namespace: {{ .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "moonraft.secretsMetadata" (list . -10) | nindent 2 }}
spec:
  backoffLimit: 4
  # Without Helm, nothing else removes it, and a Job cannot be changed.
  ttlSecondsAfterFinished: 600
  template:
    metadata: {{- include "moonraft.jobMetadata" (list . "secrets") | nindent 6 }}
    spec:
      {{- include "moonraft.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-secrets
      restartPolicy: Never
      containers:
        - name: create
          {{- include "moonraft.container" . | nindent 10 }}
          command: [moonctl, create-secrets]
          args:
            - |
              {{- dict "metadata" $metadata "authorities" $authorities "passwords" $passwords | toPrettyJson | nindent 14 }}
{{- end }}
