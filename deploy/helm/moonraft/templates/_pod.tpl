{{/* The fields that the pods of members and of Jobs share. */}}
{{- define "moonraft.pod" -}}
{{- /* Kubernetes would add variables such as MOONRAFT_PORT, and the server warns about unknown ones. */ -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with concat ((.Values.global | default dict).imagePullSecrets | default list) .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "map" . | ternary . (dict "name" .) | toYaml }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "moonraft.container" -}}
image: {{ include "moonraft.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/*
The extra volumes or mounts that a Job shares with the members, because `extraEnv` can name their files, such as the certificate
authority of a bucket. Other volumes may be bound to one node. Takes the root context and one of the two lists.
*/}}
{{- define "moonraft.jobExtras" -}}
{{- range $item := last . }}
{{- range (first $).Values.extraVolumes }}
{{- if and (eq .name $item.name) (or .secret .configMap .projected) }}
- {{ toJson $item }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The metadata of a Job's pod. Takes the root context and the name of the component. */}}
{{- define "moonraft.jobMetadata" -}}
{{- $root := first . -}}
labels:
  {{- include "moonraft.releaseLabels" $root | nindent 2 }}
  app.kubernetes.io/component: {{ last . }}
  {{- with omit $root.Values.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $root.Values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The specification of a claim. Takes the root context, and the values `storage` or `backup`. */}}
{{- define "moonraft.claim" -}}
{{- $global := (first .).Values.global | default dict -}}
accessModes: [ReadWriteOnce]
{{- with coalesce (last .).className $global.storageClass $global.defaultStorageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ (last .).size }}
{{- end -}}
