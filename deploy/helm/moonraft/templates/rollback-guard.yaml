{{- if or .Values.restore.file .Values.restore.to .Values.recovery.survivor }}
# A revision with restore.file or restore.to stops all members, and one with recovery.survivor lets a member drop the others. A rollback runs
# the hooks of its target. This one fails, because it names no command, and so Helm does not roll back to such a revision.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "moonraft.fullname" . }}-no-rollback
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-weight: "-30"
    helm.sh/hook-delete-policy: before-hook-creation,hook-failed
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "moonraft.jobMetadata" (list . "no-rollback") | nindent 6 }}
    spec:
      {{- include "moonraft.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: fail
          {{- include "moonraft.container" . | nindent 10 }}
          command: [moonctl, this-revision-was-for-one-recovery]
{{- end }}
