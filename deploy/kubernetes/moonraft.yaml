# Rendered from deploy/helm/moonraft by scripts/render-manifests.sh. See docs/operating/kubernetes.md.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "moonraft"
      app.kubernetes.io/instance: "moonraft"
      app.kubernetes.io/component: member
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: moonraft
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
data:
  moonraft.toml: |
    [auth]
    users-file = "/etc/moonraft-users/users.toml"
    [client-tls]
    cert-file = "/etc/moonraft-tls/clients/tls.crt"
    key-file = "/etc/moonraft-tls/clients/tls.key"
    [clients]
    admin-socket = "/run/moonraft/admin.sock"
    advertise = ["https://{name}.moonraft-peers.moonraft.svc:2379"]
    listen = ["https://0.0.0.0:2379"]
    [cluster]
    peer-pattern = "https://{name}.moonraft-peers.moonraft.svc:2380"
    size = 3
    stop-wait = "120s"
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
apiVersion: v1
kind: ConfigMap
metadata:
  name: moonraft-users
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
data:
  users.toml: |
    enabled = true
    prune = false
    [[user]]
    name = "root"
    roles = ["root"]
    password-file = "passwords/root"
---
# Gives each member a host name. Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: moonraft-peers
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "moonraft"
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
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "moonraft"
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
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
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
      app.kubernetes.io/name: "moonraft"
      app.kubernetes.io/instance: "moonraft"
      app.kubernetes.io/component: member
  template:
    metadata:
      labels:
        app.kubernetes.io/name: "moonraft"
        app.kubernetes.io/instance: "moonraft"
        app.kubernetes.io/component: member
      annotations:
        checksum/settings: "22c490e6cf9d3f5fa88922165fb36db88798228de2b169e10089a91c8d7e8e66"
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # Must exceed cluster.stop-wait in the ConfigMap.
      terminationGracePeriodSeconds: 150
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: member
                  app.kubernetes.io/instance: moonraft
                  app.kubernetes.io/name: moonraft
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "moonraft"
              app.kubernetes.io/instance: "moonraft"
              app.kubernetes.io/component: member
      containers:
        - name: moonraft
          image: "moonraft:0.9.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args: [--config, /etc/moonraft/moonraft.toml]
          env:
            # With this, `kubectl exec POD -- moonctl` needs no credentials.
            - {name: MOONCTL_ENDPOINTS, value: "unix:/run/moonraft/admin.sock"}
            # The ConfigMap is the one source of the settings.
            - {name: MOONRAFT_CLUSTER_ALLOW_APPLY, value: "false"}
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
            - {name: users, mountPath: /etc/moonraft-users, readOnly: true}
            - {name: peer-tls, mountPath: /etc/moonraft-tls/peers, readOnly: true}
            - {name: client-tls, mountPath: /etc/moonraft-tls/clients, readOnly: true}
      volumes:
        - name: config
          configMap: {name: moonraft}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: users
          projected:
            defaultMode: 288    # 0440
            sources:
              - configMap: {name: moonraft-users}
              - secret:
                  name: "moonraft-user-root"
                  items: [{key: password, path: "passwords/root"}]
        - name: peer-tls
          secret: {secretName: moonraft-peer-tls, defaultMode: 288}    # 0440
        - name: client-tls
          secret: {secretName: moonraft-server-tls, defaultMode: 288}    # 0440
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
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: moonraft-secrets
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-20"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: moonraft-secrets
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-20"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  # Kubernetes cannot limit `create` to names.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, patch], resourceNames: ["moonraft-client-ca","moonraft-trust","moonraft-server-tls","moonraft-peer-ca","moonraft-peer-tls","moonraft-user-root"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: moonraft-secrets
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-15"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: moonraft-secrets}
subjects:
  - {kind: ServiceAccount, name: moonraft-secrets, namespace: moonraft}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: moonraft-secrets
  namespace: moonraft
  labels:
    app.kubernetes.io/name: "moonraft"
    app.kubernetes.io/instance: "moonraft"
    app.kubernetes.io/version: "0.9.0"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  # Without Helm, nothing else removes it, and a Job cannot be changed.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: "moonraft"
        app.kubernetes.io/instance: "moonraft"
        app.kubernetes.io/component: secrets
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: moonraft-secrets
      restartPolicy: Never
      containers:
        - name: create
          image: "moonraft:0.9.0"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          command: [moonctl, create-secrets]
          args:
            - |
              {
                "authorities": [
                  {
                    "certificates": [
                      {
                        "commonName": "moonraft-server",
                        "names": [
                          "moonraft",
                          "moonraft.moonraft",
                          "moonraft.moonraft.svc",
                          "moonraft.moonraft.svc.cluster.local",
                          "*.moonraft-peers.moonraft.svc",
                          "*.moonraft-peers.moonraft.svc.cluster.local",
                          "localhost",
                          "127.0.0.1"
                        ],
                        "secret": "moonraft-server-tls",
                        "usages": [
                          "serverAuth"
                        ]
                      }
                    ],
                    "secret": "moonraft-client-ca",
                    "trust": "moonraft-trust"
                  },
                  {
                    "certificates": [
                      {
                        "commonName": "moonraft-peer",
                        "names": [
                          "*.moonraft-peers.moonraft.svc"
                        ],
                        "secret": "moonraft-peer-tls",
                        "usages": [
                          "serverAuth",
                          "clientAuth"
                        ]
                      }
                    ],
                    "secret": "moonraft-peer-ca"
                  }
                ],
                "metadata": {
                  "annotations": {
                    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
                    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"
                  },
                  "labels": {
                    "app.kubernetes.io/instance": "moonraft",
                    "app.kubernetes.io/name": "moonraft"
                  },
                  "namespace": "moonraft"
                },
                "passwords": [
                  "moonraft-user-root"
                ]
              }
