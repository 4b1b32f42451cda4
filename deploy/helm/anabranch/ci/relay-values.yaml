# Clients log in with their Kafka users, over TLS.
replicas: 2
upstream:
  bootstrap: ["kafka.example.com:9093"]
  name: billing
  configSecret: {name: kafka-login}
  auth: relay
security: {enabled: true}
