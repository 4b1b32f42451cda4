apiVersion: v2
name: anabranch
description: A Kafka-compatible broker that splits a partition's backlog among consumers, by key. It runs in front of a Kafka cluster, or on its own log.
type: application
# Both are the version of the workspace; a test holds them together.
version: 0.10.0
appVersion: "0.10.0"
# persistentVolumeClaimRetentionPolicy is on by default from here on.
kubeVersion: ">=1.27.0-0"
keywords: [kafka, messaging, broker, queue]
annotations:
  artifacthub.io/license: Apache-2.0
