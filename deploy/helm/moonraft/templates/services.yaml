# Gives each member a host name. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "moonraft.fullname" . }}-peers
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "moonraft.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "moonraft.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# Leads clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "moonraft.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "moonraft.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "moonraft.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
