# The number of members. Three survive the loss of one, and five the loss of two. A change restarts no pod.
size: 3

image:
  # `make image` builds the image. Push it to your registry, and name it here.
  # `global.imageRegistry` replaces the registry in it.
  repository: moonraft
  # Empty means the chart's appVersion.
  tag: ""
  # Such as "sha256:…". It takes the place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets, in addition to `global.imagePullSecrets`.
  pullSecrets: []

# The label app.kubernetes.io/name. Empty means the chart's name, or its alias in a parent chart.
nameOverride: ""
# The name of the StatefulSet, and the prefix of all other names. Empty means RELEASE-NAME, or RELEASE if that contains NAME.
fullnameOverride: ""
# The DNS domain of the Kubernetes cluster. Only certificates use it. Empty means `global.clusterDomain`, or cluster.local.
clusterDomain: ""

# The volume of each member. Kubernetes rejects a change after the installation.
# This size fits the default quota; docs/operating/sizing.md has the formula.
storage:
  size: 8Gi
  # Empty means `global.storageClass` or `global.defaultStorageClass`, or else the default class.
  className: ""

# The Service for clients.
service:
  type: ClusterIP
  annotations: {}

# Each `source` is one of:
#   helm          A Job of the chart generates a CA and certificates once, and keeps them in Secrets.
#   secret        `secretName` names your Secret with tls.crt, tls.key and ca.crt.
#   cert-manager  `issuerRef` names your issuer. It must fill in ca.crt.
#   none          No TLS.
tls:
  # A peer certificate authorizes membership. Without TLS, every pod that reaches the peer port can pose as a member.
  # Choose between `none` and the others before the installation, because the scheme is part of a member's identity.
  peers:
    source: helm
    secretName: ""
    issuerRef: {}
  clients:
    source: helm
    secretName: ""
    issuerRef: {}
    # More names or addresses for the certificate, such as that of a load balancer.
    extraNames: []
    # Accepts only clients with a certificate of the same CA.
    requireCertificates: false

# Users and roles. A new cluster gets them before it serves a client. After a change of them or of a password, run
#   kubectl exec FULLNAME-0 -- moonctl auth apply /etc/moonraft-users/users.toml
auth:
  # Enables authentication. With false, the members leave users, roles and authentication as they are.
  enabled: true
  # Deletes all users and roles that are not listed here, also those that were made by hand.
  prune: false
  # For example:
  #   app:
  #     - {access: readwrite, prefix: /app/}
  #     - {access: read, key: /motd}
  roles: {}
  # A Job generates each password once, and keeps it in the Secret FULLNAME-user-NAME. Adding or removing a user with a
  # password restarts the pods, one at a time. For example:
  #   web: {roles: [app]}
  #   shop: {roles: [app], passwordSecret: shop-login}    # your Secret, with the key "password"
  #   batch: {roles: [app], noPassword: true}             # logs in with a certificate
  users:
    root:
      roles: [root]

plugins:
  # The [[plugin]] tables of the configuration. A change restarts no pod. For example:
  #   - name: key-validation
  #     config: {rules: [{prefix: /app/, max_key_bytes: 512}]}
  bindings: []
  # Your own packages, each in a ConfigMap. A change of the ConfigMap restarts no pod. For example:
  #   gate: {configMap: gate-plugin}
  packages: {}

backup:
  enabled: false
  interval: 1h
  keep: 24
  # Public keys of age. The archive is encrypted for each of them.
  recipients: []
  # With a `url` such as s3://BUCKET/PREFIX, the archive is in a bucket, and the members need no volume for it.
  s3:
    url: ""
    # Empty for Amazon S3.
    endpoint: ""
    region: ""
    # A Secret whose key `credentials` holds a shared credentials file of AWS. It may rotate. Leave it empty if the service
    # account has a role, as on EKS.
    credentialsSecret: ""
  # Your claim that all members share, with the access mode ReadWriteMany. If this is empty, each member gets a second
  # volume and keeps its own backups. Kubernetes accepts that only at the installation.
  existingClaim: ""
  size: 16Gi
  className: ""
  # After a restore: the id of the new cluster, which may then write into the archive of the old one.
  allowCluster: ""
  # A CronJob that restores the newest point into a temporary volume. It needs a bucket or `existingClaim`.
  drill:
    # For example "17 3 * * *". Empty for no drills.
    schedule: ""
    # The drill fails if the newest point is older. This must exceed `interval`.
    maxAge: 25h
    # The history, if the archive has several.
    history: ""
    # A Secret whose key `identity` holds secret keys of age.
    identitySecret: ""

# After the loss of the quorum: the name of the pod that continues alone at its next start.
recovery:
  survivor: ""

# Restores a backup into the volume of the first member. No member runs while `file` or `to` is set.
restore:
  # The claim that holds the backup, and the path of the file in it.
  claim: ""
  file: ""
  # Instead of `file`: a point of the archive in that claim, or else in backup.s3. It is "newest", a time or a revision.
  to: ""
  # The history, if the archive has several.
  history: ""
  # A Secret whose key `identity` holds secret keys of age.
  identitySecret: ""

# More settings, by section and key as in docs/generated/settings.md. A change restarts the pods, one at a time. For example:
#   compaction: {auto-retention: 1h}
#   storage: {quota: 4GiB}
settings: {}

# How long a terminating member keeps voting while the quorum needs it. A smaller `size` reaches running pods only at
# the kubelet's next sync, so this must exceed that delay, which is up to 90 seconds by default.
stopWaitSeconds: 120

# Both objects need the Prometheus Operator.
monitoring:
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # The rules cover all clusters that a Prometheus scrapes, so enable them in one release only.
  prometheusRule:
    enabled: false
    labels: {}
    # The address of your copy of the runbook.
    runbookURL: docs/generated/runbook.md

# Whether members run on different nodes and in different zones: required, preferred or none.
spread:
  nodes: preferred
  zones: preferred

# The affinity of the members. A `podAntiAffinity` in it replaces `spread.nodes`.
affinity: {}

# The account of the members. They never call Kubernetes, so it only serves a service mesh or a cloud's workload identity.
serviceAccount:
  create: false
  # Empty means FULLNAME with `create`, otherwise the namespace's default.
  name: ""
  annotations: {}

# Only members may reach the peer port. The lists have peers of a NetworkPolicy, such as {podSelector: {matchLabels: …}}.
# An empty list admits everybody.
networkPolicy:
  enabled: false
  clients: []
  metrics: []

# Lets a drain evict one member at a time.
disruptionBudget:
  enabled: true

resources:
  requests:
    cpu: 100m
    memory: 256Mi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise the kubelet opens the data directory to the group at every start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# These apply to the members and to the Jobs.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# These apply to the members, for example to give a plugin a secret. A drill and a restore get the variables too, and the
# volumes of the kinds secret, configMap and projected.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Sidecars of each member, for example a log shipper. They can mount extraVolumes and the volume "data".
extraContainers: []
