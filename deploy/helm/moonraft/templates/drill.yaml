{{- $drill := .Values.backup.drill | default dict }}
{{- if $drill.schedule }}
{{- $s3 := .Values.backup.s3 }}
{{- if not (and .Values.backup.enabled (or $s3.url .Values.backup.existingClaim)) }}
  {{- fail "backup.drill needs backup.enabled, and backup.s3.url or backup.existingClaim" }}
{{- end }}
{{- if and .Values.backup.recipients (not $drill.identitySecret) }}
  {{- fail "the drill of an encrypted archive needs backup.drill.identitySecret" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* The name of a CronJob has at most 52 characters. */}}
  name: {{ include "moonraft.fullname" . | trunc 46 | trimSuffix "-" }}-drill
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $drill.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      # A pod that never starts must fail, or it would block all later drills.
      activeDeadlineSeconds: 21600
      template:
        metadata: {{- include "moonraft.jobMetadata" (list . "drill") | nindent 10 }}
        spec:
          {{- include "moonraft.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          {{- with include "moonraft.serviceAccount" . }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: drill
              {{- include "moonraft.container" . | nindent 14 }}
              env:
                - {name: TMPDIR, value: /var/tmp}
                {{- if $s3.credentialsSecret }}
                - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/moonraft-s3/credentials}
                {{- end }}
                {{- with .Values.extraEnv }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
              args:
                - backup
                - drill
                - {{ $s3.url | default "/var/backups/moonraft" | quote }}
                {{- with $drill.maxAge }}
                - {{ print "--max-age=" . | quote }}
                {{- end }}
                {{- with $drill.history }}
                - {{ print "--history=" . | quote }}
                {{- end }}
                {{- if $drill.identitySecret }}
                - --identity=/etc/moonraft-identity/identity
                {{- end }}
                {{- with $s3.endpoint }}
                - {{ print "--backup.s3-endpoint=" . | quote }}
                {{- end }}
                {{- with $s3.region }}
                - {{ print "--backup.s3-region=" . | quote }}
                {{- end }}
              volumeMounts:
                - {name: scratch, mountPath: /var/tmp}
                {{- if not $s3.url }}
                - {name: backups, mountPath: /var/backups/moonraft, readOnly: true}
                {{- end }}
                {{- if $s3.credentialsSecret }}
                - {name: s3, mountPath: /etc/moonraft-s3, readOnly: true}
                {{- end }}
                {{- if $drill.identitySecret }}
                - {name: identity, mountPath: /etc/moonraft-identity, readOnly: true}
                {{- end }}
                {{- include "moonraft.jobExtras" (list . .Values.extraVolumeMounts) | indent 16 }}
          volumes:
            - name: scratch
              emptyDir: {}
            {{- if not $s3.url }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}
            {{- end }}
            {{- with $s3.credentialsSecret }}
            - name: s3
              secret: {secretName: {{ quote . }}}
            {{- end }}
            {{- with $drill.identitySecret }}
            - name: identity
              secret: {secretName: {{ quote . }}}
            {{- end }}
            {{- include "moonraft.jobExtras" (list . .Values.extraVolumes) | indent 12 }}
{{- end }}
