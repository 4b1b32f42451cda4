# One node with users and ACLs of its own.
upstream:
  bootstrap: ["kafka.example.com:9093"]
  configSecret: {name: kafka-login, key: service.properties}
  auth: service
security: {enabled: true}
http: {ingress: {enabled: true, host: console.example.com}}
