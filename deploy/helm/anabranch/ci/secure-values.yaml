# Security, with all that it changes.
security: {enabled: true}
external: {enabled: true, advertise: "[2001:db8::1]:9094"}
metrics:
  serviceMonitor: {enabled: true, loginSecret: prometheus-login}
