name: Bug report
description: Something fails, or works differently than on Kafka.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not describe a vulnerability here. Follow SECURITY.md instead.
  - type: textarea
    id: steps
    attributes:
      label: What did you do?
      description: Give the commands and settings, and say whether Anabranch ran in front of Kafka or on its own log.
    validations: { required: true }
  - type: textarea
    id: result
    attributes:
      label: What happened?
    validations: { required: true }
  - type: textarea
    id: expected
    attributes:
      label: What does Kafka do in its place?
      description: If Kafka has no such feature, say what you expected.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `anabranch version`.
    validations: { required: true }
  - type: input
    id: client
    attributes:
      label: Client library and its version
      placeholder: librdkafka 2.12.1
  - type: textarea
    id: bundle
    attributes:
      label: Bundle
      description: >-
        Attach the archive that `anabranch bundle` writes. It has settings, groups, decisions and metrics, but no records
        or secrets. Look through it first, since it names your topics and groups.
