# A volume that is there already, other ports, clients outside through a load balancer.
nameOverride: broker
clusterDomain: k8s.example
kafka: {port: 19092}
external: {enabled: true, advertise: "[2001:db8::1]:9094", loadBalancerSourceRanges: [203.0.113.0/24]}
security: {enabled: false}
http: {port: 19099}
persistence: {existingClaim: old-data}
metrics: {rules: {enabled: true}}
