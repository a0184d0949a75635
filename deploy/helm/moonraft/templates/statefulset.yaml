{{- $name := include "moonraft.fullname" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
spec:
  # Must equal cluster.size in the ConfigMap.
  replicas: {{ empty (or .Values.restore.file .Values.restore.to) | ternary .Values.size 0 }}
  serviceName: {{ $name }}-peers
  # No member is ready before the others have started.
  podManagementPolicy: Parallel
  # Gives clients time to connect to a restarted member before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "moonraft.memberLabels" . | nindent 6 }}
  template: {{- include "moonraft.memberPod" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec: {{- include "moonraft.claim" (list . .Values.storage) | nindent 8 }}
    {{- if and .Values.backup.enabled (not (or .Values.backup.existingClaim .Values.backup.s3.url)) }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: backups
      spec: {{- include "moonraft.claim" (list . .Values.backup) | nindent 8 }}
    {{- end }}
