# One broker with its data on a persistent volume or, with `upstream`, nodes in front of a Kafka cluster.
# docs/operate/kubernetes.md explains what is not obvious; values.schema.json holds types and ranges.

image:
  # Required: where you pushed the image of deploy/docker/Dockerfile. The chart of a release has it filled in.
  repository: ""
  # Empty: the version of the chart.
  tag: ""
  # sha256:..., stronger than the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
# Only for the name that clients are told.
clusterDomain: cluster.local

# More than 1 needs upstream.bootstrap. 0 stops the pods, and keeps the persistent volume.
replicas: 1

# Parallel lets a rollback replace a pod that is not ready; OrderedReady does not. Kubernetes rejects a later change.
# Empty: Parallel for nodes and for a new broker, while an existing broker keeps its policy.
# Tools that only render the chart, such as Argo CD, cannot see that a broker is new: set Parallel there.
podManagementPolicy: ""

# Upstream mode (docs/upstream.md). The pods have no persistent volume then, and `persistence` does not apply.
upstream:
  # HOST:PORT of Kafka's brokers. Empty: one broker on its own log.
  bootstrap: []
  # Names the topics of the state and the nodes' group in Kafka. Empty: NAMESPACE-RELEASE.
  name: ""
  # 0: the pods share topics and groups at one address.
  # Else a fixed number: shard N is kafka.port and http.port plus N. For more than 7, move these two further apart.
  shards: 0
  # Of each pod, in Mi or Gi. The memory is added to that of `resources`, and the disk is requested as ephemeral storage.
  cache: {memory: 1Gi, disk: 8Gi}
  # Secret with the client properties of the service account. They may name its other keys as files: ssl.ca.location=ca.crt
  configSecret: {name: "", key: client.properties}
  # Required with configSecret or security.enabled.
  #   relay: clients log in with their Kafka users, also at the HTTP port. Set security.enabled: true for TLS, or false.
  #   service: the users and ACLs of security.enabled, within the rights of the service account.
  #   none: Kafka has no logins, and configSecret has only TLS settings.
  auth: ""
  # Of the PodDisruptionBudget, which exists with more than one replica.
  maxUnavailable: 1

kafka:
  port: 9092
  # HOST:PORT that clients are told. Empty: the name of the client Service, which leads to the broker from everywhere in the
  # cluster, and does so after a restart as well.
  advertise: ""
  # Annotations of the client Service.
  annotations: {}

# A second listener, for clients outside of the cluster. A Kafka client connects to the address that the broker tells it, so
# that address must be known here: no chart can find out what a load balancer will be called.
external:
  enabled: false
  port: 9094
  # HOST:PORT as clients outside reach it. Required.
  advertise: ""
  # LoadBalancer or NodePort.
  type: LoadBalancer
  # With NodePort: the port of the nodes, or null for any.
  nodePort: null
  annotations: {}
  loadBalancerSourceRanges: []

# SASL_SSL on every listener, ACLs, and HTTPS with a login for the console. The chart makes a CA, a certificate and the super user `admin`.
security:
  # Unset, nothing is secured. upstream.auth=relay, http.ingress and external need true or false.
  # enabled: true
  # Your own Secrets instead. Tools that only render the chart, such as Argo CD, need both: they would make new ones each time.
  # With tls.crt, tls.key and ca.crt, as cert-manager writes them.
  tlsSecret: ""
  # With the key `users`: lines of NAME=PASSWORD, one of them for `admin`.
  usersSecret: ""

# Console, API, metrics and health. Where clients need no login, any client that reaches this port can read everything, records included.
http:
  port: 9099
  annotations: {}
  # Further names under which browsers may reach the console, beside those of the Service.
  hosts: []
  # Secret with the token for admin requests (split, pause, reset ...) from other machines.
  tokenSecret: {name: "", key: token}
  ingress:
    enabled: false
    className: ""
    host: ""
    annotations: {}
    # Secret of type kubernetes.io/tls; empty: no TLS.
    tlsSecret: ""

# Any setting of `anabranch config list`, by its dotted name, or of Kafka's server.properties as far as it means something:
#   num.partitions: 6
#   log.retention.ms: 86400000
# Nested names mean the same, so `--set settings.elastic.mode=off` works. A name with which another begins, such as
# max.connections, must be dotted: --set 'settings.max\.connections=500'
settings: {}

# The settings of groups, which a hook applies with `anabranch group apply`. No group is split until it is enabled:
#   billing: {elastic.order: key, elastic.slices.max: 8}
groups: {}
groupsHook:
  # Also disable the enabled groups that `groups` lacks.
  prune: false
  # Of the hook's pod. It does not get the brokers', since a mesh's sidecar may keep it from ending.
  podAnnotations: {}
  podLabels: {}
  # Secret with the client properties of its login. Required with upstream.auth=relay or security.usersSecret; else it is `admin`.
  configSecret: {name: "", key: client.properties}

persistence:
  enabled: true
  size: 20Gi
  # Empty: the cluster's default class.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}
  # A claim that exists already, instead of one of the StatefulSet's own.
  existingClaim: ""
  # What becomes of the claim when the release is uninstalled: Retain or Delete.
  whenDeleted: Retain

# Caches, and requests and responses in flight, have bounds (docs/reference/limits.md) that add up to about 1 GiB at their fullest.
resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {memory: 1536Mi}

# The pod of `helm test`.
test:
  podAnnotations: {}
  podLabels: {}
  # Also of the hook for `groups`. Empty: the broker's requests, up to 500m of CPU and 512Mi of memory, as requests and as limits.
  resources: {}

# Longer than shutdown.timeout.ms (10 s): it ends well before, unless clients do not read their responses.
# In upstream mode a pod drains itself within this time: in about 4 s, and up to 10 s more with share groups.
terminationGracePeriodSeconds: 30

# Recovery after a crash reads back what was not sealed: up to startupSeconds until the pod is restarted.
probes:
  startupSeconds: 600

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

serviceAccount:
  create: true
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# Empty in upstream mode: spread over machines and zones where possible.
topologySpreadConstraints: []
extraEnv: []
# Further containers of the pod, such as a local token server. An init container with `restartPolicy: Always` starts before the
# broker and keeps running.
sidecars: []
initContainers: []
# Further volumes of the pod, and their mounts in the broker's container, such as for a token file.
extraVolumes: []
extraVolumeMounts: []

# With this, only the peers named here reach the broker.
networkPolicy:
  enabled: false
  # Empty: every pod in the namespace.
  kafkaFrom: []
  # Empty: as kafkaFrom. Name Prometheus and the ingress controller here.
  httpFrom: []

metrics:
  # For Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 15s
    # Where clients need a login: a Secret with the `username` and `password` of a user who may describe the cluster, all
    # topics and all groups.
    loginSecret: ""
    labels: {}
  # The alerts of deploy/prometheus, for Prometheus Operator.
  rules:
    enabled: false
    labels: {}
  # The dashboard as a ConfigMap that the sidecar of Grafana's chart finds by this label.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# ScaledObjects for Deployments of consumers in this namespace: as many as would help (docs/operate/monitoring.md).
keda:
  prometheusAddress: http://prometheus-operated.monitoring:9090
  consumers: []
  # - deployment: billing
  #   group: billing
  #   min: 1
  #   max: 32
