{{- if .Values.restore.file }}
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
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "moonraft.container" . | nindent 10 }}
          env:
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
          args:
            - snapshot
            - restore
            - {{ print "/var/backups/moonraft/" .Values.restore.file | quote }}
            - --data-dir=/var/lib/moonraft/data
            - --name={{ $name }}-0
            - --initial-cluster={{ $name }}-0={{ $url }}
            - --initial-advertise-peer-urls={{ $url }}
            - --initial-cluster-token=restored-$(POD_UID)
          volumeMounts:
            - {name: data, mountPath: /var/lib/moonraft}
            - {name: backups, mountPath: /var/backups/moonraft, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote .Values.restore.claim }}}
{{- end }}
