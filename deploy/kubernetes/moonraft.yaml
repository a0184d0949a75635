# Rendered from deploy/helm/moonraft by scripts/render-manifests.sh. See docs/operating/kubernetes.md.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.5.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: moonraft
      app.kubernetes.io/instance: "moonraft"
      app.kubernetes.io/component: member
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.5.0"
data:
  moonraft.toml: |
    [clients]
    admin-socket = "/run/moonraft/admin.sock"
    advertise = ["http://{name}.moonraft-peers.moonraft.svc:2379"]
    listen = ["http://0.0.0.0:2379"]
    [cluster]
    peer-pattern = "https://{name}.moonraft-peers.moonraft.svc:2380"
    size = 3
    stop-wait = "150s"
    [member]
    data-dir = "/var/lib/moonraft/data"
    [metrics]
    listen = ["http://0.0.0.0:2381"]
    [peer-tls]
    allowed-hostnames = ["moonraft-0.moonraft-peers.moonraft.svc"]
    cert-file = "/etc/moonraft-tls/peers/tls.crt"
    client-cert-auth = true
    key-file = "/etc/moonraft-tls/peers/tls.key"
    trusted-ca-file = "/etc/moonraft-tls/peers/ca.crt"
    [peers]
    listen = ["https://0.0.0.0:2380"]
    [plugins]
    folder = "/usr/share/moonraft/plugins"
---
# Gives each member a host name. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: moonraft-peers
  namespace: moonraft
  labels:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/component: member
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
# Leads clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.5.0"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/component: member
  ports:
    - {name: client, port: 2379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: moonraft
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.5.0"
  annotations:
    checksum/pod: "951dddc3d22e917d244586603f77a91e2cbc6dbbb9ddd067514ede4f49f04d88"
spec:
  # Must equal cluster.size in the ConfigMap.
  replicas: 3
  serviceName: moonraft-peers
  # No member is ready before the others have started.
  podManagementPolicy: Parallel
  # Gives clients time to connect to a restarted member before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: moonraft
      app.kubernetes.io/instance: "moonraft"
      app.kubernetes.io/component: member
  template:
    metadata:
      labels:
        app.kubernetes.io/name: moonraft
        app.kubernetes.io/instance: "moonraft"
        app.kubernetes.io/component: member
      annotations:
        checksum/settings: "1b220355b9eb2a80d49dc7be52c121be3a4d789e8ec300e098b24a37888ff226"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      # Must exceed cluster.stop-wait in the ConfigMap.
      terminationGracePeriodSeconds: 180
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: moonraft
                    app.kubernetes.io/instance: "moonraft"
                    app.kubernetes.io/component: member
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: moonraft
              app.kubernetes.io/instance: "moonraft"
              app.kubernetes.io/component: member
      containers:
        - name: moonraft
          image: "moonraft:0.5.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args: [--config, /etc/moonraft/moonraft.toml]
          env:
            # With this, `kubectl exec POD -- moonctl` needs no credentials.
            - {name: MOONCTL_ENDPOINTS, value: "unix:/run/moonraft/admin.sock"}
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
            - {name: peer-tls, mountPath: /etc/moonraft-tls/peers, readOnly: true}
      volumes:
        - name: config
          configMap: {name: moonraft}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: peer-tls
          secret: {secretName: moonraft-peer-tls, defaultMode: 288}    # 0440
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
