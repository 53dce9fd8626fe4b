# "The Helm chart" in docs/guides/INSTALLING.md is the guide. To remove a default, set it to null.

# standalone: one server. sentinel: a primary, replicas and sentinels.
architecture: standalone

image:
  repository: basalt
  tag: ""  # the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  enabled: true
  # A Secret with the key `password`. Without one, the chart makes a Secret from the next value, or with a random password.
  existingSecret: ""
  password: ""

tls:
  enabled: false
  # A Secret with the keys tls.crt, tls.key and ca.crt. Servers and sentinels also use the certificate as clients.
  existingSecret: ""
  # Whether clients need a certificate.
  authClients: true

persistence:
  # Keeps an append-only file, and the state of the sentinels, on persistent volumes.
  enabled: true
  storageClass: ""  # the cluster's default

server:
  # The limits, or else the requests, decide the number of shards (rounded up) and the default of `maxmemory`.
  # Kubernetes requests the whole limit of a resource that has no request.
  resources:
    requests: {cpu: 500m}
    limits: {cpu: 2, memory: 2Gi}
  maxmemory: ""  # three quarters of the memory
  storage: 8Gi
  # More lines for the configuration file. They are stored in the pods' annotations, so they must not hold passwords.
  config: ""
  # For the handover to a replica, which takes at most shutdown-timeout, and then the last writes to the disk.
  terminationGracePeriodSeconds: 120
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}  # by default, pods prefer different nodes
  priorityClassName: ""

# Servers besides the primary, with `architecture: sentinel`.
replicas: 2

sentinel:
  count: 3  # the quorum is a majority
  primaryName: mymaster
  # This equals the servers' busy-reply-threshold. If commands can take that long, raise it, or lower the threshold in server.config.
  downAfterMilliseconds: 5000
  failoverTimeoutMilliseconds: 30000
  resources:
    requests: {cpu: 100m}
    limits: {memory: 128Mi}
  storage: 1Gi
  config: ""
  terminationGracePeriodSeconds: 30
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# Before an upgrade changes anything, a pod runs `basalt-server --check-config` with the new image and configuration.
configCheck:
  enabled: true

# With sentinels, evictions take one server and one sentinel at a time.
podDisruptionBudget:
  enabled: true

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

clusterDomain: cluster.local
