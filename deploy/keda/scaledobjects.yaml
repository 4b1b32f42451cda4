# As many consumers as would help, past the number of partitions: for groups whose partitions are divided
# (elastic.mode=slices). Prometheus scrapes the broker (docs/operate/monitoring.md).
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
spec:
  scaleTargetRef:
    name: billing
  minReplicaCount: 1
  maxReplicaCount: 32
  pollingInterval: 15
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          # Each consumer that leaves costs a hand-over.
          stabilizationWindowSeconds: 120
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus.monitoring:9090
        query: max(anabranch_group_desired_members{consumergroup="billing"})
        threshold: "1"
        # A missing metric leaves the consumers as they are.
        ignoreNullValues: "false"
---
# The same by lag alone, without Prometheus: KEDA stops at the number of partitions unless it may have idle consumers.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shipping
spec:
  scaleTargetRef:
    name: shipping
  minReplicaCount: 1
  maxReplicaCount: 32
  triggers:
    - type: kafka
      metadata:
        bootstrapServers: anabranch:9092
        consumerGroup: shipping
        topic: orders
        lagThreshold: "5000"
        allowIdleConsumers: "true"
---
# Queue mode (elastic.mode=queues): clients see all partitions at all times, so that KEDA's limit is elastic.queues.max.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: thumbnails
spec:
  scaleTargetRef:
    name: thumbnails
  minReplicaCount: 1
  maxReplicaCount: 64
  triggers:
    - type: kafka
      metadata:
        bootstrapServers: anabranch:9092
        consumerGroup: thumbnails
        topic: pictures
        lagThreshold: "1000"
