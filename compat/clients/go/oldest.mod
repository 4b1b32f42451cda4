module anabranch-compat

go 1.27.0

require (
	github.com/IBM/sarama v1.47.0
	github.com/segmentio/kafka-go v0.4.39
	github.com/twmb/franz-go v1.19.0
	github.com/twmb/franz-go/pkg/kadm v1.16.0
)

require github.com/twmb/franz-go/pkg/kmsg v1.11.2 // indirect
