# Three nodes with two shards, in front of a Kafka without logins.
replicas: 3
upstream:
  bootstrap: ["kafka-0.kafka:9092", "[2001:db8::1]:9092"]
  shards: 2
  cache: {memory: 2Gi, disk: 512Mi}
settings: {upstream.read.bytes.per.second: 100MB}
extraEnv: [{name: ANABRANCH_LOG_FORMAT, value: json}]
networkPolicy: {enabled: true}
metrics: {serviceMonitor: {enabled: true}}
