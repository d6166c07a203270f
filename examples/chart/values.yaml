# docs/guides/containers.md shows these values at work. A Secret is named here, and made by you.

# The name of the StatefulSet, which all other names begin with. Choose it before you install.
fullnameOverride: ""  # the release's name; as a subchart, RELEASE-rayft
# The volumes keep this name, and start under no other. Set it to use them in another namespace.
clusterName: ""  # NAME.NAMESPACE
# For the "condition" of a parent chart.
enabled: true

image:
  # The image that you built (examples/Dockerfile). The default is one that you loaded into the nodes. For one in a
  # registry, give its full name, and the policy IfNotPresent.
  repository: rayft
  tag: ""  # the chart's version
  pullPolicy: Never
  pullSecret: ""

# Each needs a node of its own. Their number cannot be changed after the installation.
servers: 3

# Of each server. It derives its limit on memory from the pod's, and its number of processes from the CPU.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# The guide says how to enlarge the volumes. Their class cannot be changed.
storage:
  size: 20Gi
  className: ""  # the cluster's default

passwords:
  # Its key "administrator" has the first administrator, as name:password. Delete it after the first start, if you like.
  administratorSecret: ""  # NAME-administrator
  # Its key "token" has the secret by which the servers know one another.
  tokenSecret: ""  # NAME-ray

# Secrets with tls.crt, tls.key and ca.crt, as cert-manager makes them. One can serve both purposes.
tls:
  clientsSecret: ""
  hostsSecret: ""
  # Also accept connections without TLS, while you switch it on in a running cluster.
  optional: false

backup:
  # A URL such as s3://bucket/rayft. Without it, no backups are made.
  target: ""
  every: 6h
  keep: 14
  # Variables for the command: NEO4J_USERNAME and NEO4J_PASSWORD of a user who may make backups, and the bucket's keys.
  secret: ""  # NAME-backup
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # For access to the bucket without keys. It must exist.
  serviceAccountName: ""  # that of the servers

monitoring:
  # With the keys "username" and "password" of a user, who needs no role. It makes a PodMonitor for Prometheus' operator.
  secret: ""
  # The labels by which your Prometheus selects PodMonitors.
  labels: {}

# The Service NAME-bolt, for clients.
service:
  type: ClusterIP
  annotations: {}
clusterDomain: cluster.local

# Of all pods. Choose the user before you install. On OpenShift, set the three numbers to null.
podSecurityContext:
  runAsUser: 10001
  runAsGroup: 10001
  runAsNonRoot: true
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
podLabels: {}
# It must exist. The pods get no token for Kubernetes' API.
serviceAccountName: ""

# Further flags for each server, such as --slow_query_threshold_ms=200.
flags: []
nodeSelector: {}
tolerations: []
