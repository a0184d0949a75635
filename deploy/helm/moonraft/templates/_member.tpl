{{/* The pod template of the members. Any change of it restarts them. */}}
{{- define "moonraft.memberPod" -}}
{{- $name := include "moonraft.fullname" . -}}
{{- $peerTLS := ne .Values.tls.peers.source "none" -}}
{{- $backupVolume := and .Values.backup.enabled (not .Values.backup.s3.url) -}}
{{- $bucketSecret := and .Values.backup.enabled .Values.backup.s3.credentialsSecret -}}
{{- $clientTLS := ne .Values.tls.clients.source "none" -}}
{{- $packages := keys .Values.plugins.packages | sortAlpha -}}
metadata:
  labels:
    {{- include "moonraft.memberLabels" . | nindent 4 }}
    {{- with omit .Values.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    checksum/settings: {{ include "moonraft.settings" . | sha256sum | quote }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "moonraft.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  {{- with include "moonraft.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  # Must exceed cluster.stop-wait in the ConfigMap.
  terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 30 }}
  {{- $affinity := deepCopy .Values.affinity }}
  {{- if not (or $affinity.podAntiAffinity (eq .Values.spread.nodes "none")) }}
  {{- $_ := set $affinity "podAntiAffinity" (include "moonraft.antiAffinity" . | fromYaml) }}
  {{- end }}
  {{- with $affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if ne .Values.spread.zones "none" }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector:
        matchLabels: {{- include "moonraft.memberLabels" . | nindent 10 }}
  {{- end }}
  containers:
    - name: moonraft
      {{- include "moonraft.container" . | nindent 6 }}
      args: [--config, /etc/moonraft/moonraft.toml]
      env:
        # With this, `kubectl exec POD -- moonctl` needs no credentials.
        - {name: MOONCTL_ENDPOINTS, value: "unix:/run/moonraft/admin.sock"}
        # The ConfigMap is the one source of the settings.
        - {name: MOONRAFT_CLUSTER_ALLOW_APPLY, value: "false"}
        {{- if $bucketSecret }}
        - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/moonraft-s3/credentials}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # A member with a large database may take ten minutes to start.
      startupProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 1
        timeoutSeconds: 5
        failureThreshold: 600
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 3
      volumeMounts:
        - {name: data, mountPath: /var/lib/moonraft}
        - {name: config, mountPath: /etc/moonraft, readOnly: true}
        - {name: run, mountPath: /run/moonraft}
        {{- if .Values.auth.enabled }}
        - {name: users, mountPath: /etc/moonraft-users, readOnly: true}
        {{- end }}
        {{- if $peerTLS }}
        - {name: peer-tls, mountPath: /etc/moonraft-tls/peers, readOnly: true}
        {{- end }}
        {{- if $clientTLS }}
        - {name: client-tls, mountPath: /etc/moonraft-tls/clients, readOnly: true}
        {{- end }}
        {{- if $backupVolume }}
        - {name: backups, mountPath: /var/backups/moonraft}
        {{- end }}
        {{- if $bucketSecret }}
        - {name: s3, mountPath: /etc/moonraft-s3, readOnly: true}
        {{- end }}
        {{- range $index, $package := $packages }}
        - {name: plugin-{{ $index }}, mountPath: /etc/moonraft-plugins/{{ $package }}, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.extraContainers }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  volumes:
    - name: config
      configMap: {name: {{ $name }}}
    - name: run
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    {{- if .Values.auth.enabled }}
    - name: users
      projected:
        defaultMode: 288    # 0440
        sources:
          - configMap: {name: {{ $name }}-users}
          {{- range $user, $secret := include "moonraft.passwordSecrets" . | fromYaml }}
          - secret:
              name: {{ quote $secret }}
              items: [{key: password, path: "passwords/{{ $user }}"}]
          {{- end }}
    {{- end }}
    {{- if $peerTLS }}
    - name: peer-tls
      secret: {secretName: {{ include "moonraft.peerSecret" . }}, defaultMode: 288}    # 0440
    {{- end }}
    {{- if $clientTLS }}
    - name: client-tls
      secret: {secretName: {{ include "moonraft.serverSecret" . }}, defaultMode: 288}    # 0440
    {{- end }}
    {{- if $bucketSecret }}
    - name: s3
      secret: {secretName: {{ quote $bucketSecret }}}
    {{- end }}
    {{- if and $backupVolume .Values.backup.existingClaim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}
    {{- end }}
    {{- range $index, $package := $packages }}
    {{- $source := get $.Values.plugins.packages $package }}
    - name: plugin-{{ $index }}
      configMap:
        name: {{ quote $source.configMap }}
        {{- with $source.items }}
        items: {{- toYaml . | nindent 10 }}
        {{- end }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{- define "moonraft.antiAffinity" -}}
{{- $selector := dict "matchLabels" (include "moonraft.memberLabels" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector | toJson -}}
{{- if eq .Values.spread.nodes "required" -}}
requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
{{- else -}}
preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ $term }}}]
{{- end -}}
{{- end -}}
