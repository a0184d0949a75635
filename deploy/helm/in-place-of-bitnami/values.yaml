# The charts of APISIX and Milvus include Bitnami's etcd chart, and can use Moonraft instead without a change. These values
# are not tested with running pods. To keep the data of an installation, save a snapshot of its etcd and restore it
# (docs/operating/kubernetes.md#restore). Pull Secrets must exist before the installation, because a Job runs first.
#
#   Bitnami                                                  Moonraft
#   replicaCount                                             size
#   persistence.size, persistence.storageClass               storage.size, storage.className
#   auth.rbac.create, auth.rbac.existingSecret               auth.enabled, auth.users.root.passwordSecret with the key password
#   auth.client.secureTransport, auth.peer.secureTransport   tls.clients.source, tls.peers.source
#   autoCompactionMode, autoCompactionRetention              settings.compaction.auto-mode, settings.compaction.auto-retention
#   disasterRecovery                                         backup
#   pdb.create                                               disruptionBudget.enabled

# APISIX gets a user for its prefix, and verifies the store's certificate. Its chart mounts a CA only if ssl.enabled is true.
gateway-store:
  fullnameOverride: gateway-store
  image: {repository: registry.example.com/moonraft}
  auth:
    roles:
      apisix: [{access: readwrite, prefix: /apisix}]
    users:
      apisix: {roles: [apisix]}
  settings:
    compaction: {auto-retention: 1h}

apisix:
  etcd: {enabled: false}
  externalEtcd:
    host: ["https://gateway-store:2379"]
    user: apisix
    existingSecret: gateway-store-user-apisix
    secretPasswordKey: password
  apisix:
    ssl: {enabled: true, existingCASecret: gateway-store-trust, certCAFilename: ca.crt}

# Milvus' chart has no values for etcd's TLS or users, so they are set in its own file and in a variable. Sign a certificate
# for it with the CA in the Secret vector-store-client-ca, and put it with ca.crt into the Secret milvus-store-tls. In
# Milvus' cluster mode, each component needs the extraEnv.
vector-store:
  fullnameOverride: vector-store
  image: {repository: registry.example.com/moonraft}
  auth:
    roles:
      milvus: [{access: readwrite, prefix: by-dev/}]
    users:
      milvus: {roles: [milvus]}
  networkPolicy:
    enabled: true
    clients: [{podSelector: {matchLabels: {app.kubernetes.io/name: milvus}}}]
  settings:
    compaction: {auto-mode: revision, auto-retention: "1000"}
    storage: {quota: 4GiB}

milvus:
  cluster: {enabled: false}
  etcd: {enabled: false}
  externalEtcd: {enabled: true, endpoints: ["vector-store:2379"]}
  extraConfigFiles:
    user.yaml: |
      etcd:
        auth: {enabled: true, userName: milvus}
        ssl: {enabled: true, tlsCert: /store-tls/tls.crt, tlsKey: /store-tls/tls.key, tlsCACert: /store-tls/ca.crt}
  volumes: [{name: store-tls, secret: {secretName: milvus-store-tls}}]
  volumeMounts: [{name: store-tls, mountPath: /store-tls, readOnly: true}]
  standalone:
    extraEnv:
      - name: ETCD_AUTH_PASSWORD
        valueFrom: {secretKeyRef: {name: vector-store-user-milvus, key: password}}
