{{- if or .Values.restore.file .Values.restore.to }}
{{- $restore := .Values.restore }}
{{- $s3 := .Values.backup.s3 }}
{{- if not (or $restore.claim $s3.url) }}
  {{- fail "restore.to needs restore.claim or backup.s3.url" }}
{{- end }}
{{- $name := include "moonraft.fullname" . }}
{{- $scheme := include "moonraft.scheme" .Values.tls.peers }}
{{- $url := printf "%s://%s-0.%s:2380" $scheme $name (include "moonraft.peerDomain" .) }}

{{- /* Members with old data would continue the old cluster. This also protects a cluster that runs. */}}
{{- range until 9 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
  {{- fail (printf "a restore needs empty volumes, but the claim %s exists" $claim) }}
{{- end }}
{{- end }}
# The StatefulSet finds this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.memberLabels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "moonraft.claim" (list . .Values.storage) | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "moonraft.jobMetadata" (list . "restore") | nindent 6 }}
    spec:
      {{- include "moonraft.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- with include "moonraft.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "moonraft.container" . | nindent 10 }}
          env:
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- if $s3.credentialsSecret }}
            - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/moonraft-s3/credentials}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          args:
            - {{ or $restore.to $restore.identitySecret | empty | ternary "snapshot" "backup" }}
            - restore
            - {{ empty $restore.claim | ternary $s3.url (print "/var/backups/moonraft/" $restore.file) | quote }}
            {{- if or $restore.to $restore.identitySecret }}
            - {{ print "--to=" ($restore.to | default "newest") | quote }}
            {{- end }}
            {{- with $restore.history }}
            - {{ print "--history=" . | quote }}
            {{- end }}
            {{- if $restore.identitySecret }}
            - --identity=/etc/moonraft-identity/identity
            {{- end }}
            {{- with $s3.endpoint }}
            - {{ print "--backup.s3-endpoint=" . | quote }}
            {{- end }}
            {{- with $s3.region }}
            - {{ print "--backup.s3-region=" . | quote }}
            {{- end }}
            - --data-dir=/var/lib/moonraft/data
            - --name={{ $name }}-0
            - --initial-cluster={{ $name }}-0={{ $url }}
            - --initial-advertise-peer-urls={{ $url }}
            - --initial-cluster-token=restored-$(POD_UID)
          volumeMounts:
            - {name: data, mountPath: /var/lib/moonraft}
            {{- if $restore.claim }}
            - {name: backups, mountPath: /var/backups/moonraft, readOnly: true}
            {{- end }}
            {{- if $s3.credentialsSecret }}
            - {name: s3, mountPath: /etc/moonraft-s3, readOnly: true}
            {{- end }}
            {{- if $restore.identitySecret }}
            - {name: identity, mountPath: /etc/moonraft-identity, readOnly: true}
            {{- end }}
            {{- include "moonraft.jobExtras" (list . .Values.extraVolumeMounts) | indent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        {{- with $restore.claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with $s3.credentialsSecret }}
        - name: s3
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with $restore.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- include "moonraft.jobExtras" (list . .Values.extraVolumes) | indent 8 }}
{{- end }}
