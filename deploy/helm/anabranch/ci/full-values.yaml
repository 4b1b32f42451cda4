# Everything on.
image: {digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
imagePullSecrets: [{name: registry}]
fullnameOverride: kafka
kafka:
  annotations: {example.com/team: "42"}
external:
  enabled: true
  advertise: kafka.example.com:31092
  type: NodePort
  nodePort: 31092
  annotations: {example.com/a: b}
http:
  hosts: [console.example.org]
  tokenSecret: {name: console, key: token}
  ingress: {enabled: true, className: nginx, host: console.example.com, tlsSecret: console-tls, annotations: {a: b}}
security: {enabled: false}
settings:
  num.partitions: 6
  log.retention.bytes: 107374182400
  log.level: debug
  auto.create.topics.enable: false
  wal.direct.io: true
  durability: durable
persistence:
  size: 100Gi
  storageClass: fast
  annotations: {a: b}
  whenDeleted: Delete
podAnnotations: {a: b}
podLabels: {team: payments}
priorityClassName: high
nodeSelector: {kubernetes.io/arch: amd64}
tolerations: [{key: dedicated, operator: Equal, value: kafka, effect: NoSchedule}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: disk, operator: In, values: [nvme]}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
extraEnv:
  - {name: ANABRANCH_LOG_FORMAT, value: json}
serviceAccount: {annotations: {a: b}}
networkPolicy:
  enabled: true
  kafkaFrom: [{namespaceSelector: {matchLabels: {team: payments}}}]
metrics:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  rules: {enabled: true, labels: {release: prometheus}}
  dashboard: {enabled: true}
keda:
  consumers:
    - {deployment: billing, group: "billing \"two\"", min: 1, max: 32}
    - {deployment: shipping, group: shipping, min: 0, max: 8}
sidecars:
  - name: token-server
    image: registry.example/token-server
    securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
initContainers:
  - {name: first-token, image: registry.example/token-server, volumeMounts: [{name: tokens, mountPath: /tokens}]}
extraVolumes: [{name: tokens, emptyDir: {}}]
extraVolumeMounts: [{name: tokens, mountPath: /var/run/tokens, readOnly: true}]
