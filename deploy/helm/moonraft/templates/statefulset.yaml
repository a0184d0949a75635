{{- $name := include "moonraft.fullname" . -}}
{{- $pod := include "moonraft.memberPod" . -}}

{{- /* Kubernetes would stop surplus and outdated pods together, before the members learn the size. */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $changesPods := ne (dig "metadata" "annotations" "checksum/pod" "" .) (sha256sum $pod) -}}
  {{- if and $changesPods (lt (int $.Values.size) (int .spec.replicas)) -}}
    {{- fail "this upgrade lowers the size and restarts the pods, which can cost the quorum; make two upgrades" -}}
  {{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ sha256sum $pod | quote }}
spec:
  # Must equal cluster.size in the ConfigMap.
  replicas: {{ empty .Values.restore.file | ternary .Values.size 0 }}
  serviceName: {{ $name }}-peers
  # No member is ready before the others have started.
  podManagementPolicy: Parallel
  # Gives clients time to connect to a restarted member before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "moonraft.memberLabels" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec: {{- include "moonraft.claim" .Values.storage | nindent 8 }}
    {{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: backups
      spec: {{- include "moonraft.claim" .Values.backup | nindent 8 }}
    {{- end }}
